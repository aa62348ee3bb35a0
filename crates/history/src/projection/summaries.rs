//! A min-max index of the event log: for each stride of a tenant's records, the earliest and latest scheduled
//! time that they affect.
//!
//! Invariant: a summary may give false positives, never false negatives. A stride without a summary, as left
//! by earlier releases, matches every time and has no timers.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as Slot;
use std::ops::Range;

use escapement_base::codec::{self, Since};
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::hosts::loan::LoanFact;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::monitor::MonitorEvent;
use escapement_domain::timers::TimerEvent;
use serde::{Deserialize, Serialize};

use super::execution_summary::instant_of;
use super::handle::Projections;
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::{Storage, Tree, Write};

/// Records per summary.
const STRIDE: u64 = 512;
/// Rows per storage scan.
const SCAN_BATCH: usize = 4_096;

/// A tenant and the number of a stride.
type Key = (TenantId, u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Summary {
    first: Timestamp,
    last: Timestamp,
    /// The earliest and latest due time of the timers that the records set or end.
    #[serde(with = "Since::<21>")]
    timers: Option<(Timestamp, Timestamp)>,
}

impl Summary {
    const NOTHING: Self = Self::between(Timestamp(i64::MAX), Timestamp(i64::MIN));
    const EVERYTHING: Self = Self::between(Timestamp(i64::MIN), Timestamp(i64::MAX));

    const fn between(first: Timestamp, last: Timestamp) -> Self {
        Self { first, last, timers: None }
    }

    fn of_timer(at: Timestamp) -> Self {
        Self { timers: Some((at, at)), ..Self::NOTHING }
    }

    fn union(self, other: Self) -> Self {
        let timers = self.timers.into_iter().chain(other.timers);
        let timers = timers.reduce(|left, right| (left.0.min(right.0), left.1.max(right.1)));
        Self { first: self.first.min(other.first), last: self.last.max(other.last), timers }
    }

    fn of(event: &Event) -> Self {
        match event {
            Event::Timer(TimerEvent::Set { at, replaces, .. }, _) => {
                Self::of_timer(*at).union(replaces.map_or(Self::NOTHING, |timer| Self::of_timer(timer.at)))
            }
            Event::Timer(TimerEvent::Cancelled { timer, .. }, _) => Self::of_timer(timer.at),
            Event::TaskScheduled { occurrence: Occurrence::Timer { .. }, scheduled_at, .. }
            | Event::TaskSkipped { occurrence: Occurrence::Timer { .. }, scheduled_at, .. } => {
                Self::of_timer(*scheduled_at)
            }
            // The pause delays timers of any time.
            Event::TaskCreated { rules, paused: true, .. } if rules.has_timers => Self::EVERYTHING,
            Event::TaskScheduled { occurrence, .. }
            | Event::TaskSkipped { occurrence, .. }
            | Event::Monitor(MonitorEvent::Due { occurrence, .. }) => match occurrence {
                Occurrence::Scheduled(at) => Self::between(*at, *at),
                Occurrence::Moved(_) => Self::EVERYTHING,
                _ => Self::NOTHING,
            },
            Event::TaskMissed { first, last, .. } | Event::TaskSuppressed { first, last, .. } => {
                Self::between(*first, *last)
            }
            // It may say that the outcome of a lent occurrence is unknown.
            Event::TaskLost { execution, .. } => {
                Self::between(instant_of(*execution), instant_of(*execution))
            }
            Event::Agent(AgentEvent::Loan(event), _) => match &event.fact {
                LoanFact::Lent { instants, .. } => match instants.first().zip(instants.last()) {
                    Some((first, last)) => Self::between(*first, *last),
                    None => Self::NOTHING,
                },
                LoanFact::Passed { .. } => Self::NOTHING,
                LoanFact::Recalled | LoanFact::Ended { .. } => Self::EVERYTHING,
            },
            Event::TaskUpdated { .. }
            | Event::TaskPaused { .. }
            | Event::TaskResumed { .. }
            | Event::TaskDeleted { .. }
            | Event::TaskOccurrenceChanged { .. }
            | Event::TaskMoved { .. }
            | Event::TaskReplanned { .. }
            | Event::CalendarPut { .. }
            | Event::CalendarDeleted { .. }
            | Event::Corrected(_) => Self::EVERYTHING,
            Event::Change(..) if event.task().is_some() => Self::EVERYTHING,
            _ => Self::NOTHING,
        }
    }

    fn overlaps(self, instants: &Range<Timestamp>) -> bool {
        self.first < instants.end && instants.start <= self.last
    }

    fn has_timers_in(self, instants: &Range<Timestamp>) -> bool {
        self.timers.is_some_and(|(first, last)| Self::between(first, last).overlaps(instants))
    }

    fn decode(bytes: &[u8]) -> Result<Self, Failure> {
        codec::decode::<_, 64>("summary", bytes)
            .map_err(|error| Failure::Row { tree: Tree::Summaries.name(), detail: error.to_string() })
    }
}

/// Whether an event settles or lends an occurrence in the time range, or changes a schedule. Creating a task does
/// neither, unless it has timers and is paused.
#[must_use]
pub fn affects_range(event: &Event, instants: &Range<Timestamp>) -> bool {
    Summary::of(event).overlaps(instants)
}

/// The summaries that changed since they were written.
#[derive(Debug, Default)]
pub(super) struct Summaries(BTreeMap<Key, Summary>);

/// The summaries that went into a batch.
#[derive(Debug)]
pub(super) struct SummariesFlush(BTreeMap<Key, Summary>);

impl Summaries {
    pub(super) fn fold(&mut self, record: &Record, storage: &dyn Storage) -> Result<(), Failure> {
        let tenant = record.header.tenant;
        let before = record.header.sequence - 1;
        if record.ends_tenant() {
            // The tenant's events are erased, so their summaries must go too.
            self.0.extend((0..=before / STRIDE).map(|stride| ((tenant, stride), Summary::EVERYTHING)));
        }
        let summary = match self.0.entry((tenant, before / STRIDE)) {
            Slot::Occupied(known) => known.into_mut(),
            Slot::Vacant(vacant) if before.is_multiple_of(STRIDE) => vacant.insert(Summary::NOTHING),
            Slot::Vacant(vacant) => {
                let stored = storage.get(Tree::Summaries, &keys::numbered(tenant, before / STRIDE))?;
                vacant.insert(stored.map_or(Ok(Summary::EVERYTHING), |bytes| Summary::decode(&bytes))?)
            }
        };
        *summary = summary.union(Summary::of(&record.event));
        Ok(())
    }

    pub(super) fn flush_into(&self, batch: &mut Vec<Write>) -> SummariesFlush {
        batch.extend(self.0.iter().map(|((tenant, stride), summary)| Write {
            tree: Tree::Summaries,
            key: keys::numbered(*tenant, *stride),
            value: (*summary != Summary::EVERYTHING).then(|| codec::encode(summary)),
        }));
        SummariesFlush(self.0.clone())
    }

    /// Evicts written summaries that have not changed since.
    pub(super) fn flushed(&mut self, flush: &SummariesFlush) {
        self.0.retain(|key, summary| flush.0.get(key) != Some(summary));
    }
}

/// Adds to a batch the removal of the summaries of pruned records, up to a sequence.
pub(super) fn remove_through(
    storage: &dyn Storage,
    tenant: TenantId,
    sequence: u64,
    batch: &mut Vec<Write>,
) -> Result<(), Failure> {
    let [low, high] = [0, sequence / STRIDE].map(|stride| keys::numbered(tenant, stride));
    let old = storage.scan(Tree::Summaries, &low, &high, usize::MAX, false)?;
    batch.extend(old.into_iter().map(|(key, _)| Write { tree: Tree::Summaries, key, value: None }));
    Ok(())
}

impl Projections {
    /// Returns ordered sequence ranges that contain all of a tenant's folded records after `after` that
    /// [affect](affects_range) the time range. They also contain every record that sets or ends a timer that is
    /// due in it, even before `after`, because a timer can be set at any earlier time.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails or a row cannot be read.
    pub fn ranges_affecting(
        &self,
        tenant: TenantId,
        after: u64,
        instants: &Range<Timestamp>,
    ) -> Result<Vec<Range<u64>>, Failure> {
        let core = self.core();
        let head = core.models.read().folded(tenant).sequence;
        let mut found = Vec::<Range<u64>>::new();
        let end = head.div_ceil(STRIDE);
        for low in (0..end).step_by(SCAN_BATCH) {
            let high = end.min(low + SCAN_BATCH as u64);
            // Hold the lock, so that nothing is evicted between the two reads.
            let models = core.models.read();
            let [from, to] = [low, high].map(|stride| keys::numbered(tenant, stride));
            let stored = core.storage.scan(Tree::Summaries, &from, &to, SCAN_BATCH, false)?;
            let mut stored = stored.iter().peekable();
            for stride in low..high {
                let row = stored.next_if(|(key, _)| keys::number_of(key) == Some(stride));
                let row = row.map_or(Ok(Summary::EVERYTHING), |(_, bytes)| Summary::decode(bytes))?;
                let summary = *models.summaries.0.get(&(tenant, stride)).unwrap_or(&row);
                let has_timers = summary.has_timers_in(instants);
                let before = if has_timers { stride * STRIDE } else { after.max(stride * STRIDE) };
                let records = before + 1..head.min((stride + 1) * STRIDE) + 1;
                if records.is_empty() || !(has_timers || summary.overlaps(instants)) {
                    continue;
                }
                match found.last_mut() {
                    Some(last) if last.end == records.start => last.end = records.end,
                    _ => found.push(records),
                }
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod pins {
    use super::*;

    escapement_pins::pin!("summaries": Summary);
}
