//! Waits for, lists and kills the descendants of a program.
//!
//! The guardian is their subreaper, so an orphan becomes its child. Does not contain: grace periods.

use std::collections::HashSet;
use std::io;
use std::time::Duration;

use rustix::io::Errno;
use rustix::process::{self, Pid, Signal, WaitId, WaitIdOptions, WaitOptions, WaitStatus};

use crate::procfs::ProcessStat;

/// Poll interval while killed processes exit, before scanning for others. The next constant is the number of
/// polls.
const KILL_POLL_INTERVAL: Duration = Duration::from_millis(2);
const KILL_POLLS: u32 = 10;

/// A program and its descendants.
pub(super) struct ProcessTree {
    leader: Pid,
    /// The program's exit status, once it has been reaped.
    status: Option<WaitStatus>,
}

impl ProcessTree {
    pub(super) fn of(leader: Pid) -> Self {
        Self { leader, status: None }
    }

    /// Reaps children until none remains, and returns whether that happened. When none has exited, it calls
    /// `may_wait`, which sleeps and says whether to continue.
    pub(super) fn reap_all(&mut self, mut may_wait: impl FnMut() -> bool) -> io::Result<bool> {
        loop {
            match process::wait(WaitOptions::NOHANG) {
                Ok(Some((pid, ended))) if pid == self.leader => self.status = Some(ended),
                Ok(Some(_)) | Err(Errno::INTR) => {}
                Ok(None) if may_wait() => {}
                Ok(None) => return Ok(false),
                Err(Errno::CHILD) => return Ok(true),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Kills the program's process group, then every other descendant until none remains.
    pub(super) fn kill(&mut self) -> io::Result<()> {
        // The group id cannot be reused until the leader is reaped.
        if self.status.is_none() {
            let _ = process::kill_process_group(self.leader, Signal::KILL);
            // Give the group time to exit first: finding other descendants means scanning every process on
            // the machine.
            let mut polls = 0..KILL_POLLS;
            let all_gone = self.reap_all(|| {
                polls.next().inspect(|_| std::thread::park_timeout(KILL_POLL_INTERVAL)).is_some()
            })?;
            if all_gone {
                return Ok(());
            }
        }
        while !self.reap_all(|| false)? {
            // Orphans become our children, so each round reaches one more generation.
            for child in children()?.iter().filter_map(|child| Pid::from_raw(child.pid.try_into().ok()?)) {
                let _ = process::kill_process(child, Signal::KILL);
            }
            let _ = process::waitid(WaitId::All, WaitIdOptions::EXITED | WaitIdOptions::NOWAIT);
        }
        Ok(())
    }

    /// The program's exit status.
    pub(super) fn status(&self) -> io::Result<WaitStatus> {
        self.status.ok_or_else(|| io::Error::other("the program was never reaped"))
    }
}

/// Whether a child has exited. It is not reaped, because the zombie keeps its id from being reused.
pub(super) fn has_exited(child: Pid) -> io::Result<bool> {
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT | WaitIdOptions::NOHANG;
    Ok(process::waitid(WaitId::Pid(child), options)?.is_some())
}

fn id_of(pid: Pid) -> u32 {
    pid.as_raw_nonzero().get().unsigned_abs()
}

/// Whether processes remain in a group whose leader has exited. Orphans are children of this process.
pub(super) fn has_running_members(group: Pid) -> bool {
    children()
        .is_ok_and(|children| children.iter().any(|child| child.group == id_of(group) && !child.has_exited))
}

/// Lists the running descendants of this process by name and id.
pub(super) fn running() -> io::Result<Vec<String>> {
    let all = ProcessStat::all()?;
    let mut family = HashSet::from([std::process::id()]);
    loop {
        let known = family.len();
        let found: Vec<u32> = all
            .iter()
            .filter(|process| family.contains(&process.parent))
            .map(|process| process.pid)
            .collect();
        family.extend(found);
        if family.len() == known {
            break;
        }
    }
    family.remove(&std::process::id());
    let running = all.into_iter().filter(|process| family.contains(&process.pid) && !process.has_exited);
    Ok(running.map(|process| format!("{} ({})", process.name, process.pid)).collect())
}

/// Lists the children of this process, including adopted orphans.
fn children() -> io::Result<Vec<ProcessStat>> {
    Ok(ProcessStat::all()?.into_iter().filter(|process| process.parent == std::process::id()).collect())
}
