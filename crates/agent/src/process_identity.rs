//! Identifies a process across restarts of the agent, although process ids are reused.

use std::io;

use escapement_executor::procfs::ProcessStat;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};

/// One process of one boot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProcessIdentity {
    pub(crate) boot_id: String,
    pub(crate) pid: u32,
    /// Clock ticks from the boot to the start of the process.
    pub(crate) start_time: u64,
}

impl ProcessIdentity {
    pub(crate) fn of(pid: u32, boot_id: &str) -> io::Result<Self> {
        Ok(Self { boot_id: boot_id.to_owned(), pid, start_time: ProcessStat::of(pid)?.start_time })
    }

    /// Whether the process runs. It is assumed to if that cannot be checked, for example without file descriptors.
    pub(crate) fn is_running(&self, boot_id: &str) -> bool {
        self.boot_id == boot_id
            && match ProcessStat::of(self.pid) {
                Ok(stat) => stat.start_time == self.start_time && !stat.has_exited,
                Err(error) => {
                    !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied)
                }
            }
    }

    /// Kills the process, if it runs.
    pub(crate) fn kill(&self, boot_id: &str) {
        if let Some(pid) = Pid::from_raw(self.pid.cast_signed()).filter(|_| self.is_running(boot_id)) {
            // It may have exited since.
            let _ = kill_process(pid, Signal::KILL);
        }
    }

    /// Whether a process remains in the session that this one led. A guardian stays there until it has killed all
    /// of its program's processes.
    pub(crate) fn has_survivors(&self, boot_id: &str) -> bool {
        let is_reused = ProcessStat::of(self.pid).is_ok_and(|stat| stat.start_time != self.start_time);
        if self.boot_id != boot_id || is_reused {
            return false;
        }
        ProcessStat::all().unwrap_or_default().iter().any(|stat| stat.session == self.pid && !stat.has_exited)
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
}
