//! The pending timers in a snapshot.

use std::collections::BTreeMap;
use std::io::{self, Read};

use super::snapshot::SnapshotError;
use super::snapshot_parts::{PartWriter, read_part};
use crate::timers::rules::TaskKey;
use crate::timers::{PendingTimers, Timer};

pub(crate) const TIMERS_PER_PART: usize = 1_024;

/// The parts have a fixed size, because the chunks in memory differ between replicas.
pub(crate) fn write_timers(
    task: TaskKey,
    pending: &PendingTimers,
    writer: &mut PartWriter<'_>,
) -> io::Result<()> {
    let mut timers = pending.by_key().peekable();
    while timers.peek().is_some() {
        writer.put(&(task, Vec::from_iter(timers.by_ref().take(TIMERS_PER_PART))))?;
    }
    Ok(())
}

pub(crate) fn read_timers(
    parts: u64,
    reader: &mut dyn Read,
) -> Result<BTreeMap<TaskKey, Vec<Timer>>, SnapshotError> {
    let mut all = BTreeMap::<TaskKey, Vec<Timer>>::new();
    for _ in 0..parts {
        let (task, timers): (TaskKey, Vec<Timer>) = read_part("snapshot timers", reader)?;
        all.entry(task).or_default().extend(timers);
    }
    Ok(all)
}
