//! Identifies a process across restarts of the agent, although process ids are reused.

use std::{fs, io};

use serde::{Deserialize, Serialize};

/// One process of one boot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessIdentity {
    pub(crate) boot_id: String,
    pub(crate) pid: u32,
    /// Clock ticks from the boot to the start of the process.
    pub(crate) start_time: u64,
}

/// Fields of `/proc/PID/stat`; see proc_pid_stat(5).
struct Stat {
    has_exited: bool,
    session: u32,
    start_time: u64,
}

impl Stat {
    fn read(pid: u32) -> io::Result<Self> {
        let bytes = fs::read(format!("/proc/{pid}/stat"))?;
        Self::parse(&String::from_utf8_lossy(&bytes)).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    fn parse(text: &str) -> Option<Self> {
        // The program's name comes before, and may contain spaces and parentheses.
        let mut fields = text.rsplit_once(')')?.1.split_whitespace();
        Some(Self {
            has_exited: matches!(fields.next()?, "Z" | "X"),
            session: fields.nth(2)?.parse().ok()?,
            start_time: fields.nth(15)?.parse().ok()?,
        })
    }
}

pub(crate) fn boot_id() -> io::Result<String> {
    Ok(fs::read_to_string("/proc/sys/kernel/random/boot_id")?.trim().to_owned())
}

impl ProcessIdentity {
    pub(crate) fn of(pid: u32, boot_id: &str) -> io::Result<Self> {
        Ok(Self { boot_id: boot_id.to_owned(), pid, start_time: Stat::read(pid)?.start_time })
    }

    /// Whether the process runs. It is assumed to if that cannot be checked, for example without file descriptors.
    pub(crate) fn is_running(&self, boot_id: &str) -> bool {
        self.boot_id == boot_id
            && match Stat::read(self.pid) {
                Ok(stat) => stat.start_time == self.start_time && !stat.has_exited,
                Err(error) => {
                    !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied)
                }
            }
    }

    /// Whether a process remains in the session that this one led. A guardian stays there until it has killed all
    /// of its program's processes.
    pub(crate) fn has_survivors(&self, boot_id: &str) -> bool {
        let is_reused = Stat::read(self.pid).is_ok_and(|stat| stat.start_time != self.start_time);
        if self.boot_id != boot_id || is_reused {
            return false;
        }
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        entries
            .filter_map(|entry| Stat::read(entry.file_name().to_str()?.parse().ok()?).ok())
            .any(|stat| stat.session == self.pid && !stat.has_exited)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_recognized_only_with_its_boot_and_start_time() {
        let own = ProcessIdentity::of(std::process::id(), "first").unwrap();
        assert!(own.is_running("first") && !own.is_running("second"));
        assert!(!ProcessIdentity { start_time: own.start_time + 1, ..own }.is_running("first"));
    }

    #[test]
    fn a_program_name_cannot_shift_the_fields() {
        let stat = Stat::parse("7 (a) Z (b) S 1 7 5 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 4242 9 9").unwrap();
        assert_eq!((stat.has_exited, stat.session, stat.start_time), (false, 5, 4242));
    }
}
