//! The cgroup of one program. The kernel enforces the memory limit on the whole process tree and kills it as
//! a unit.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

/// Poll interval while a cgroup empties after its processes were reaped. The next constant is the number of
/// polls.
const REMOVE_POLL_INTERVAL: Duration = Duration::from_millis(10);
const REMOVE_POLLS: u32 = 50;

/// A cgroup that is removed on drop.
pub(super) struct Group(PathBuf);

impl Group {
    /// Creates a cgroup with this memory limit in bytes.
    pub(super) fn create(path: &Path, memory: u64) -> io::Result<Self> {
        fs::create_dir(path)?;
        let group = Self(path.to_path_buf());
        fs::write(path.join("memory.max"), memory.to_string())?;
        // Best effort: the first file is missing without swap, and older kernels kill processes one by one.
        let _ = fs::write(path.join("memory.swap.max"), "0");
        let _ = fs::write(path.join("memory.oom.group"), "1");
        Ok(group)
    }

    /// Moves this process into the cgroup.
    pub(super) fn join(&self) -> io::Result<()> {
        fs::write(self.0.join("cgroup.procs"), "0")
    }

    /// Whether the OOM killer has killed a process in the cgroup.
    pub(super) fn was_oom_killed(&self) -> bool {
        let events = fs::read_to_string(self.0.join("memory.events")).unwrap_or_default();
        let killed = |line: &str| line.strip_prefix("oom_kill ").is_some_and(|count| count.trim() != "0");
        events.lines().any(killed)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        for _ in 0..REMOVE_POLLS {
            match fs::remove_dir(&self.0) {
                Err(error) if error.kind() == io::ErrorKind::ResourceBusy => {
                    std::thread::park_timeout(REMOVE_POLL_INTERVAL)
                }
                // A cgroup that cannot be removed is empty, and disappears with the node's own cgroup.
                _ => return,
            }
        }
    }
}
