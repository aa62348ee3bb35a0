//! Reads processes from `/proc`.
//!
//! A process chooses its own name, and the kernel cuts it off after 15 bytes, even inside a character. No file with the name can be
//! read as UTF-8, or the process could hide from its limits.

use std::{fs, io};

/// Fields of `/proc/PID/stat`; see proc_pid_stat(5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessStat {
    /// Its id.
    pub pid: u32,
    /// Its name, with invalid bytes replaced.
    pub name: String,
    /// Whether it only waits to be reaped.
    pub has_exited: bool,
    /// The id of its parent.
    pub parent: u32,
    /// The id of its process group.
    pub group: u32,
    /// The id of its session.
    pub session: u32,
    /// Clock ticks in user and system mode.
    pub cpu_ticks: u64,
    /// Clock ticks from the boot to its start.
    pub start_time: u64,
}

fn read(pid: u32, file: &str) -> io::Result<String> {
    Ok(String::from_utf8_lossy(&fs::read(format!("/proc/{pid}/{file}"))?).into_owned())
}

impl ProcessStat {
    /// Reads one process.
    ///
    /// # Errors
    /// It is gone, or its file cannot be read.
    pub fn of(pid: u32) -> io::Result<Self> {
        Self::parse(pid, &read(pid, "stat")?).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    /// Lists the processes of this machine, without those that end meanwhile.
    ///
    /// # Errors
    /// `/proc` cannot be listed.
    pub fn all() -> io::Result<Vec<Self>> {
        let entries = fs::read_dir("/proc")?.flatten();
        Ok(entries.filter_map(|entry| Self::of(entry.file_name().to_str()?.parse().ok()?).ok()).collect())
    }

    fn parse(pid: u32, text: &str) -> Option<Self> {
        // The name may contain spaces and parentheses.
        let (name, rest) = text.split_once('(')?.1.rsplit_once(')')?;
        let fields: Vec<&str> = rest.split_whitespace().collect();
        let number = |position: usize| fields.get(position)?.parse::<u64>().ok();
        // A process that is being reaped has -1 here.
        let id = |position: usize| number(position).and_then(|id| u32::try_from(id).ok()).unwrap_or(0);
        Some(Self {
            pid,
            name: name.to_owned(),
            has_exited: matches!(*fields.first()?, "Z" | "X"),
            parent: id(1),
            group: id(2),
            session: id(3),
            cpu_ticks: number(11)? + number(12)?,
            start_time: number(19)?,
        })
    }
}

/// Sums lines such as `RssAnon:  120 kB` of a process's `status` or `smaps_rollup`, in bytes. Returns `None` if the process is gone
/// or the lines are missing.
#[must_use]
pub fn memory_bytes(pid: u32, file: &str, names: &[&str]) -> Option<u64> {
    let value = |line: &str| {
        let (name, value) = line.split_once(char::is_whitespace)?;
        names.contains(&name).then(|| value.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()).flatten()
    };
    let found: Vec<u64> = read(pid, file).ok()?.lines().filter_map(value).collect();
    (!found.is_empty()).then(|| found.iter().sum::<u64>() * 1_024)
}

/// A process's memory, with shared pages counted in full.
pub(crate) fn resident_bytes(pid: u32) -> Option<u64> {
    memory_bytes(pid, "status", &["RssAnon:", "RssShmem:", "VmSwap:"])
}

/// The children of all threads of a process.
pub(crate) fn children(pid: u32) -> Vec<u32> {
    let mut children = Vec::new();
    for thread in fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten() {
        let listed = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(listed.split_whitespace().filter_map(|child| child.parse::<u32>().ok()));
    }
    children
}

/// Clock ticks in user and system mode.
pub(crate) struct CpuTicks {
    pub(crate) own: u64,
    /// Those of the descendants that have ended.
    pub(crate) reaped: u64,
}

pub(crate) fn cpu_ticks(pid: u32) -> Option<CpuTicks> {
    let text = read(pid, "stat").ok()?;
    let mut ticks =
        text.rsplit_once(')')?.1.split_whitespace().skip(11).map(|field| field.parse::<u64>().ok());
    let mut pair = || Some(ticks.next()?? + ticks.next()??);
    Some(CpuTicks { own: pair()?, reaped: pair()? })
}

/// The id of this boot of the machine.
///
/// # Errors
/// `/proc` is not available.
pub fn boot_id() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_shift_the_fields() {
        let stat =
            ProcessStat::parse(7, "7 (a) Z (b) S 1 6 5 0 -1 0 0 0 0 0 2 3 0 0 20 0 1 0 4242 9 9").unwrap();
        assert_eq!(
            (&*stat.name, stat.has_exited, stat.parent, stat.group, stat.session),
            ("a) Z (b", false, 1, 6, 5)
        );
        assert_eq!((stat.cpu_ticks, stat.start_time), (5, 4242));
    }
}
