//! The record that an attempt [reboots](escapement_domain::hosts::reboot) this host.
//!
//! Invariant: it is durable before the program starts, because nothing may reach the disk after that.

use std::io;

use escapement_actors::ports::{AttemptEnd, Clock as _};
use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::protocol::AttemptId;
use escapement_domain::hosts::{AgentEnd, reboot};
use escapement_domain::messages::command::AttemptResult;
use escapement_executor::procfs::boot_id;
use escapement_node::clock::SystemClock;
use escapement_security::write_secret;

use super::journal::{AttemptFiles, read_checked, with_checksum};
use super::origin::origin_of;
use super::supervisor::end_of;

const FILE: &str = "reboot";

/// Records the boot in which an attempt has started.
pub(crate) fn expect(files: &AttemptFiles, started_at: Timestamp) -> io::Result<()> {
    let text = format!("{} {} {}", boot_id()?, origin_of(&files.directory).unwrap_or(0), started_at.0);
    write_secret(&files.directory.join(FILE), &with_checksum(text.as_bytes()))
}

/// The state of an attempt that reboots this host, once its supervisor has exited.
pub(crate) enum Reboot {
    /// The host is still in the same boot. The attempt has this end if it is cancelled.
    Awaited(AgentEnd),
    /// With a note for its output.
    Ended(AgentEnd, Option<&'static str>),
}

impl Reboot {
    /// `None` for other attempts. `program` is the end that the supervisor has written.
    pub(crate) fn of(
        id: AttemptId,
        files: &AttemptFiles,
        program: Option<&AgentEnd>,
        boot_id: &str,
    ) -> Option<Self> {
        let lost = |note| Some(Self::Ended(AgentEnd::Lost, Some(note)));
        let record = match read_checked(&files.directory.join(FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            record => String::from_utf8(record.unwrap_or_default()).unwrap_or_default(),
        };
        let [boot, origin, started_at, ..] = record.split(' ').collect::<Vec<_>>()[..] else {
            return lost("cannot read the earlier boot id; check the host's disk");
        };

        let has_rebooted = boot != boot_id;
        if has_rebooted && origin.parse() != Ok(origin_of(&files.directory).unwrap_or(0)) {
            return lost("the agent runs from a copy of its data directory, so its boot id proves no reboot");
        }

        let cancelled =
            end_of(id, Timestamp(started_at.parse().unwrap_or(0)), AttemptEnd::Cancelled.into(), 0);
        let AgentEnd::Finished(result) = program.unwrap_or(&cancelled) else { return None };
        let Some(outcome) = reboot::outcome(program.map(|_| result.outcome.clone()), has_rebooted) else {
            return Some(Self::Awaited(cancelled));
        };
        let finished_at = if has_rebooted { SystemClock.now() } else { result.finished_at };
        let end = AgentEnd::Finished(Box::new(AttemptResult { outcome, finished_at, ..(**result).clone() }));
        Some(Self::Ended(end, has_rebooted.then_some("the host is back with a new boot id")))
    }
}
