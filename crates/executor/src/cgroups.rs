//! Memory limits through cgroup v2, if a subtree is delegated to this node (systemd's `Delegate=yes`). The
//! kernel then enforces each program's limit, including its child processes.
//!
//! A cgroup with children cannot contain processes, so the node moves itself into a child. Does not contain:
//! support for cgroup v1, or for cgroups that were not delegated, whose owner would interfere.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// Extended attributes that systemd sets on a delegated cgroup. Which one depends on the user it is delegated
/// to.
const DELEGATE_XATTRS: [&str; 2] = ["user.delegate", "trusted.delegate"];
/// The child cgroup of the node process.
const NODE: &str = "node";
const MEMORY: &str = "memory";

/// The cgroup subtree delegated to this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cgroups(PathBuf);

impl Cgroups {
    /// Takes over this process's cgroup, if it was delegated. That moves the process, so it is done once.
    pub(crate) fn take_over() -> Option<Self> {
        static TAKEN: std::sync::OnceLock<Option<Cgroups>> = std::sync::OnceLock::new();
        TAKEN.get_or_init(Self::adopt_own).clone()
    }

    fn adopt_own() -> Option<Self> {
        let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
        let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own = own_group(&mounts, &groups)?;
        let own_id = std::process::id();
        // PID 1 of a container owns the whole tree, if it is writable.
        if !is_delegated(&own) && own_id != 1 {
            return None;
        }
        match adopt(&own, own_id) {
            Ok(groups) => {
                tracing::info!(group = %own.display(), "memory limits of programs are enforced by cgroups");
                Some(groups)
            }
            Err(error) => {
                tracing::debug!(group = %own.display(), %error, "cannot use the cgroup for memory limits");
                None
            }
        }
    }

    /// The path of an attempt's cgroup.
    pub(crate) fn of(&self, attempt: &str) -> PathBuf {
        self.0.join(format!("run-{attempt}"))
    }
}

/// The directory of this process's cgroup, if cgroup v2 is mounted.
fn own_group(mounts: &str, groups: &str) -> Option<PathBuf> {
    // `36 35 0:30 ROOT POINT options - cgroup2 …`: the mount may be a subtree.
    let mount = mounts.lines().find(|line| line.contains(" - cgroup2 "))?;
    let mut fields = mount.split(' ').skip(3);
    let root = fields.next()?;
    let point = fields.next()?;
    let own = groups.lines().find_map(|line| line.strip_prefix("0::"))?;
    let below = Path::new(own).strip_prefix(root).ok()?;
    Some(Path::new(point).join(below))
}

fn is_delegated(group: &Path) -> bool {
    DELEGATE_XATTRS.into_iter().any(|mark| {
        let mut value = [0_u8; 8];
        rustix::fs::getxattr(group, mark, &mut value)
            .is_ok_and(|length| value.starts_with(b"1") && length == 1)
    })
}

fn adopt(own: &Path, own_id: u32) -> io::Result<Cgroups> {
    let other = |why: &str| Err(io::Error::other(why.to_owned()));
    let processes = fs::read_to_string(own.join("cgroup.procs"))?;
    if processes.split_whitespace().any(|id| id.parse() != Ok(own_id)) {
        return other("the cgroup contains other processes");
    }
    if !fs::read_to_string(own.join("cgroup.controllers"))?.split_whitespace().any(|name| name == MEMORY) {
        return other("the memory controller is not available");
    }
    let node = own.join(NODE);
    fs::create_dir_all(&node)?;
    fs::write(node.join("cgroup.procs"), own_id.to_string())?;
    fs::write(own.join("cgroup.subtree_control"), format!("+{MEMORY}"))?;
    Ok(Cgroups(own.to_path_buf()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "25 1 0:22 / /proc rw - proc proc rw\n\
        31 24 0:27 / /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n";

    #[test]
    fn the_cgroup_of_this_process_is_found_under_its_mount_point() {
        let service = "0::/system.slice/escapement.service\n";
        let expected = Path::new("/sys/fs/cgroup/system.slice/escapement.service");
        assert_eq!(own_group(MOUNTS, service).as_deref(), Some(expected));
        assert_eq!(own_group("25 1 0:22 / /proc rw - proc proc rw\n", service), None, "version 1 only");
        assert_eq!(own_group(MOUNTS, "4:memory:/x\n"), None);
    }

    #[test]
    fn a_cgroup_is_adopted_only_with_no_other_process_and_a_memory_controller() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let own = directory.path();
        let write = |name: &str, text: &str| {
            fs::write(directory.path().join(name), text).expect("written");
        };
        write("cgroup.controllers", "cpu memory pids\n");
        write("cgroup.procs", "7\n8\n");
        adopt(own, 7).expect_err("another process is there");
        write("cgroup.procs", "7\n");
        write("cgroup.controllers", "cpu pids\n");
        adopt(own, 7).expect_err("no memory controller");
        write("cgroup.controllers", "cpu memory pids\n");
        let groups = adopt(own, 7).expect("taken over");
        assert_eq!(fs::read_to_string(own.join("node/cgroup.procs")).expect("it exists"), "7");
        assert_eq!(fs::read_to_string(own.join("cgroup.subtree_control")).expect("it exists"), "+memory");
        assert_eq!(groups.of("a"), own.join("run-a"));
    }
}
