//! Identifies the process that started a container: a node or a supervisor.
//!
//! The owner is part of the container's name, so that the engine's own list is the only record.
//!
//! Invariant: an owner counts as exited only on proof. One that this process cannot see is alive.

use std::os::unix::fs::MetadataExt as _;

use rustix::io::Errno;
use rustix::process::{Pid, geteuid, getpid, test_kill_process};
use sha2::{Digest as _, Sha256};

use crate::procfs::{ProcessStat, boot_id};

const NAME_PREFIX: &str = "escapement-";
/// The number of hexadecimal digits of the boot id that are kept.
const BOOT_DIGITS: usize = 8;

/// A process, distinguished from every other that ever ran on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Owner {
    boot: String,
    pid_namespace: u64,
    pid: Pid,
    start_time: u64,
}

impl Owner {
    pub(super) fn current() -> Result<Self, String> {
        let read = || {
            let boot = boot_id().ok()?;
            Some(Self {
                boot: boot.get(..BOOT_DIGITS)?.to_owned(),
                pid_namespace: std::fs::metadata("/proc/self/ns/pid").ok()?.ino(),
                pid: getpid(),
                start_time: stat_of(getpid())?.start_time,
            })
        };
        read().ok_or_else(|| "cannot read this process's boot id and start time from /proc".to_owned())
    }

    pub(super) fn container_name(&self, attempt: &str) -> String {
        let Self { boot, pid_namespace, pid, start_time } = self;
        format!("{NAME_PREFIX}{attempt}.{boot}.{pid_namespace}.{}.{start_time}", pid.as_raw_nonzero())
    }

    pub(super) fn of_container(name: &str) -> Option<Self> {
        let parts: Vec<&str> = name.strip_prefix(NAME_PREFIX)?.split('.').collect();
        let [.., boot, pid_namespace, pid, start_time] = parts[..] else { return None };
        Some(Self {
            boot: boot.to_owned(),
            pid_namespace: pid_namespace.parse().ok()?,
            pid: pid.parse().ok().filter(|pid: &i32| *pid > 0).and_then(Pid::from_raw)?,
            start_time: start_time.parse().ok()?,
        })
    }

    /// `own` is this process.
    pub(super) fn has_exited(&self, own: &Self) -> bool {
        if self.boot != own.boot {
            return true;
        }
        self.pid_namespace == own.pid_namespace
            && (test_kill_process(self.pid) == Err(Errno::SRCH)
                // An orphan stays in the process table until init gets to it.
                || stat_of(self.pid).is_some_and(|found| found.has_exited || found.start_time != self.start_time))
    }
}

fn stat_of(pid: Pid) -> Option<ProcessStat> {
    ProcessStat::of(pid.as_raw_nonzero().get().unsigned_abs()).ok()
}

/// The label of the containers of this machine and user. Machines that share an engine have different boot
/// ids, and would otherwise take each other's containers for leftovers.
pub(super) fn scope_label() -> String {
    let mut digest = Sha256::new();
    for path in ["/etc/machine-id", "/proc/sys/kernel/hostname"] {
        digest.update(std::fs::read(path).unwrap_or_default());
    }
    let machine = digest.finalize().iter().take(8).fold(0_u64, |sum, byte| (sum << 8) | u64::from(*byte));
    format!("escapement.host={machine:016x}-{}", geteuid().as_raw())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_has_exited_only_on_proof() {
        let own = Owner::current().unwrap();
        assert_eq!(Owner::of_container(&own.container_name("7-1-3")).as_ref(), Some(&own));
        assert_eq!(Owner::of_container("escapement-server"), None);
        assert!(!own.has_exited(&own));
        let earlier = Owner { start_time: own.start_time + 1, ..own.clone() };
        assert!(earlier.has_exited(&own), "its process id was reused");
        assert!(Owner { boot: "earlier".into(), ..own.clone() }.has_exited(&own));
        assert!(!Owner { pid_namespace: own.pid_namespace + 1, ..earlier }.has_exited(&own));
    }

    #[test]
    fn an_owner_has_exited_before_it_is_reaped() {
        use rustix::process::{WaitId, WaitIdOptions, waitid};

        let own = Owner::current().expect("readable");
        let mut child = std::process::Command::new("/bin/true").spawn().expect("started");
        let pid = Pid::from_child(&child);
        waitid(WaitId::Pid(pid), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).expect("exited");
        let owner = Owner { pid, start_time: stat_of(pid).expect("listed").start_time, ..own.clone() };
        assert!(owner.has_exited(&own));
        child.wait().expect("reaped");
    }
}
