//! A backup of a stopped node, made from its event log and the readable part of its Raft log.
//!
//! The state is a fold over the events, so this needs no snapshot and no intact Raft log. It is the recovery
//! path for a single node whose Raft log is damaged. After a crash the event log lags by a moment; the Raft
//! log supplies those last entries.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;

use escapement_actors::local_replica::LocalReplica;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::record::Record;
use escapement_history::event_log::EventLog;
use escapement_history::persistence::Failure;
use escapement_history::projection::{Until, replay_with};
use escapement_raft::RescuedLog;

use super::contents::{Contents, Events};
use crate::{Archive, AuditError};

/// Records per read.
const PAGE_RECORDS: usize = 4_096;

/// The data recovered from a stopped node.
#[derive(Debug)]
pub struct Rescued {
    /// The backup.
    pub contents: Contents,
    /// Entries that the node had, may have acknowledged, and that are not in the backup.
    pub missing: Option<RangeInclusive<u64>>,
}

/// Rebuilds the state of a stopped node. `read_log` returns its Raft log from an index on. `progress`
/// receives the number of replayed events, and their total.
///
/// # Errors
/// [`AuditError`] when the event log is damaged, or a file cannot be read.
pub fn rescue(
    archive: Archive,
    read_log: impl FnOnce(u64) -> io::Result<RescuedLog>,
    cluster: &str,
    now: Timestamp,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<Rescued, AuditError> {
    let last_derived = last_entry(archive.log());
    let log = read_log(last_derived).map_err(Failure::Files)?;
    // The records of the last entry may be incomplete, so it is applied again where that is possible.
    let is_repeatable = log.entries.contains_key(&last_derived) && last_derived > archive.let_go_through();
    let replayed_through = last_derived - u64::from(is_repeatable);
    let mut done = 0;
    let total = archive.log().heads().values().map(|head| head.sequence).sum();
    let until = is_repeatable.then_some(Until::LogIndex(replayed_through));
    let replayed = replay_with(archive.log(), until, |_, _| {
        done += 1;
        progress(done, total);
    });
    let replayed =
        replayed.map_err(|error| AuditError::Broken { tenant: archive.name(error.tenant), fault: error })?;
    let replica = LocalReplica::default();
    replica.replace(replayed_through, replayed.state);
    let (later, next) = apply_entries(&replica, &log)?;
    let hold = archive.log().hold();
    let events: Events = Box::new(move |tenant, after| {
        let later = later.get(&tenant).map_or(&[][..], Vec::as_slice);
        let first_later = later.first().map_or(u64::MAX, |record| record.header.sequence);
        if after + 1 >= first_later {
            return Ok(later.iter().filter(|record| record.header.sequence > after).cloned().collect());
        }
        let page = archive.log().after(tenant, after, PAGE_RECORDS, None, None);
        let mut records = page.map_err(|error| error.to_string())?.records;
        records.retain(|record| record.header.sequence < first_later);
        Ok(records)
    });
    let contents = Contents::freeze(cluster, now, &replica, events, hold);
    Ok(Rescued { contents, missing: (next <= log.last).then_some(next..=log.last) })
}

/// The last log entry that has a record in the event log. An error in a hash chain is reported by the replay.
fn last_entry(log: &EventLog) -> u64 {
    let last = log.heads().into_iter().filter_map(|(tenant, head)| log.record(tenant, head.sequence).ok()?);
    let of_snapshot = log.compaction_snapshot().map(|snapshot| snapshot.header().log_index);
    last.map(|record| record.header.log_index).chain(of_snapshot).max().unwrap_or(0)
}

type RecordsByTenant = BTreeMap<TenantId, Vec<Record>>;

/// Applies the entries that follow without a gap. Returns their records, and the first index that was not
/// applied.
fn apply_entries(replica: &LocalReplica, log: &RescuedLog) -> Result<(RecordsByTenant, u64), Failure> {
    let ((), mut applied) = replica.subscribe(|_, _| ());
    let mut next = (replica.applied() + 1).max(log.first_kept);
    // Entries that were purged later are applied too, if they are still in the file.
    if log.entries.contains_key(&(replica.applied() + 1)) {
        next = replica.applied() + 1;
    }
    while let Some(commands) = log.entries.get(&next) {
        replica.apply(next, commands).map_err(|error| Failure::Files(io::Error::other(error)))?;
        next += 1;
    }
    let mut later = RecordsByTenant::new();
    while let Ok(entry) = applied.try_recv() {
        for record in entry.copied.iter().chain(entry.records.iter()) {
            later.entry(record.header.tenant).or_default().push(record.clone());
        }
    }
    Ok((later, next))
}
