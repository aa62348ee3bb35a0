//! The memory that this process can use. In a container, `/proc/meminfo` describes the machine, so the limits of the
//! process's cgroup and its ancestors count too.

use std::path::{Path, PathBuf};

/// The names that one version of cgroups uses.
struct CgroupVersion {
    mount: &'static str,
    limit: &'static str,
    usage: &'static str,
    /// The entries of `memory.stat` for the page cache, with that of the descendants.
    page_cache: [&'static str; 2],
}

const V1: CgroupVersion = CgroupVersion {
    mount: "sys/fs/cgroup/memory",
    limit: "memory.limit_in_bytes",
    usage: "memory.usage_in_bytes",
    page_cache: ["total_active_file", "total_inactive_file"],
};
const V2: CgroupVersion = CgroupVersion {
    mount: "sys/fs/cgroup",
    limit: "memory.max",
    usage: "memory.current",
    page_cache: ["active_file", "inactive_file"],
};

/// A cgroup with a memory limit.
struct LimitedCgroup {
    directory: PathBuf,
    version: &'static CgroupVersion,
    limit_bytes: u64,
}

impl LimitedCgroup {
    /// The page cache counts as available, as it does in `MemAvailable`.
    fn available_bytes(&self) -> u64 {
        let usage = read(&self.directory.join(self.version.usage)).trim().parse::<u64>().unwrap_or(0);
        let statistics = read(&self.directory.join("memory.stat"));
        let cached = self.version.page_cache.iter().filter_map(|name| number_after(name, &statistics)).sum();
        self.limit_bytes.saturating_sub(usage.saturating_sub(cached))
    }
}

/// The bytes of the machine's memory, or the lowest limit of a cgroup. `root` is the directory that contains `proc` and `sys`.
#[must_use]
pub fn memory_total(root: &Path) -> Option<u64> {
    limited_cgroups(root).iter().map(|it| it.limit_bytes).chain(machine_bytes(root, "MemTotal:")).min()
}

/// The bytes that can still be used before the machine or a cgroup runs out.
pub(crate) fn memory_available(root: &Path) -> Option<u64> {
    limited_cgroups(root)
        .iter()
        .map(LimitedCgroup::available_bytes)
        .chain(machine_bytes(root, "MemAvailable:"))
        .min()
}

fn limited_cgroups(root: &Path) -> Vec<LimitedCgroup> {
    let mut found = Vec::new();
    for line in read(&root.join("proc/self/cgroup")).lines() {
        let (version, own) = match line.split_once(':').and_then(|(_, rest)| rest.split_once(":/")) {
            Some(("", own)) => (&V2, own),
            Some(("memory", own)) => (&V1, own),
            _ => continue,
        };
        for cgroup in Path::new(own).ancestors() {
            let directory = root.join(version.mount).join(cgroup);
            if let Ok(limit_bytes) = read(&directory.join(version.limit)).trim().parse() {
                found.push(LimitedCgroup { directory, version, limit_bytes });
            }
        }
    }
    found
}

fn machine_bytes(root: &Path, name: &str) -> Option<u64> {
    number_after(name, &read(&root.join("proc/meminfo")))?.checked_mul(1_024)
}

/// The number in the line that begins with this word.
fn number_after(name: &str, text: &str) -> Option<u64> {
    let line = text.lines().find(|line| line.split_whitespace().next() == Some(name))?;
    line.split_whitespace().nth(1)?.parse().ok()
}

fn read(file: &Path) -> String {
    std::fs::read_to_string(file).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_figure_of_the_machine_and_the_cgroups_counts() {
        let root = tempfile::tempdir().unwrap();
        for (file, text, expected) in [
            ("proc/self/cgroup", "4:memory:/docker/1\n0::/pod/node\n", None),
            ("proc/meminfo", "MemTotal:   8 kB\nMemFree: 1 kB\nMemAvailable:   4 kB\n", Some((8_192, 4_096))),
            ("sys/fs/cgroup/pod/node/memory.max", "max\n", Some((8_192, 4_096))),
            ("sys/fs/cgroup/pod/memory.max", "5000\n", Some((5_000, 4_096))),
            ("sys/fs/cgroup/pod/memory.current", "4000\n", Some((5_000, 1_000))),
            (
                "sys/fs/cgroup/pod/memory.stat",
                "anon 9\ninactive_file 200\nactive_file 30\n",
                Some((5_000, 1_230)),
            ),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "1000\n", Some((1_000, 1_000))),
            ("sys/fs/cgroup/memory/memory.usage_in_bytes", "1100\n", Some((1_000, 0))),
            (
                "sys/fs/cgroup/memory/memory.stat",
                "inactive_file 1\ntotal_inactive_file 300\n",
                Some((1_000, 200)),
            ),
        ] {
            let path = root.path().join(file);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
            assert_eq!(memory_total(root.path()).zip(memory_available(root.path())), expected, "{file}");
        }
    }
}
