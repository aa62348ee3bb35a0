//! A sparse index of rare records: changes of tasks and settings, and the reasons of waits.
//!
//! An entry says that a stride of a tenant's records has some with a mark. It is stored like one of a task's stream, under
//! a digest of the mark. Records that an earlier release has folded have no entries.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use escapement_base::codec;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{Hash, Record};
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::change::{GROUP_PREFIX, Subject};
use serde::Serialize;

use super::handle::Projections;
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::Tree;

/// Records per entry.
pub(super) const STRIDE: u64 = 64;
/// The strides of one page.
const PAGE_STRIDES: usize = 16;

/// A kind of record that can be found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Mark {
    /// The reason of a wait.
    Wait,
    /// A part of any change.
    Change,
    /// A change of one task or setting, except the creation of a task.
    ChangeOf(Subject),
    /// A part of the change with this actor and correlation id.
    PartOf(Arc<str>, Arc<str>),
    /// The possible start or end of a hold of one task, or by one calendar.
    Hold(Subject),
    /// An override of calendars for one execution.
    Override(ExecutionId),
}

/// Records with a mark, in the order of the search.
#[derive(Debug, Default)]
pub struct MarkedPage {
    /// The records.
    pub records: Vec<Record>,
    /// The sequences that remain to be searched.
    pub rest: Option<Range<u64>>,
}

impl Mark {
    /// The mark of the other requests of a record's change, if it has several.
    #[must_use]
    pub fn of_group(record: &Record) -> Option<Self> {
        let header = &record.header;
        let is_grouped = header.correlation_id.starts_with(GROUP_PREFIX);
        is_grouped.then(|| Self::PartOf(header.actor.clone(), header.correlation_id.clone()))
    }

    pub(super) fn of(record: &Record) -> Vec<Self> {
        if matches!(record.event, Event::WaitNoted(..)) {
            return vec![Self::Wait];
        }
        let hold = match (&record.event, record.event.start_event()) {
            (Event::TaskResumed { task, .. }, _) | (_, Some(StartEvent::Held(task))) => {
                Some(Self::Hold(Subject::Task(*task)))
            }
            (Event::CalendarPut { name, .. }, _) | (_, Some(StartEvent::Calendar { name, .. })) => {
                Some(Self::Hold(Subject::Calendar(name.clone())))
            }
            (_, Some(StartEvent::Overridden { execution, .. })) => Some(Self::Override(*execution)),
            _ => None,
        };
        let Some(subject) = Subject::changed_by(record) else { return Vec::from_iter(hold) };
        // Tasks are created by the million.
        let own = (!matches!(record.event, Event::TaskCreated { .. })).then_some(Self::ChangeOf(subject));
        [Some(Self::Change), own, Self::of_group(record), hold].into_iter().flatten().collect()
    }

    pub(super) fn key(&self) -> TaskId {
        TaskId(u128::from_be_bytes(
            Hash::of(&codec::encode(self)).0.first_chunk().copied().unwrap_or_default(),
        ))
    }
}

impl Projections {
    /// A page of the records with a mark among a range of sequences.
    ///
    /// # Errors
    /// [`Failure`] if a record is corrupt, or the storage fails.
    pub fn marked(
        &self,
        tenant: TenantId,
        mark: &Mark,
        range: Range<u64>,
        is_newest_first: bool,
    ) -> Result<MarkedPage, Failure> {
        let (core, key) = (self.core(), mark.key());
        let range = range.start.max(core.log.begin(tenant).sequence + 1)..range.end;
        if range.is_empty() {
            return Ok(MarkedPage::default());
        }
        let strides = range.start / STRIDE..range.end.div_ceil(STRIDE);
        // Memory is read first: an entry that is flushed meanwhile is then in the storage.
        let mut found: BTreeSet<u64> =
            core.models.read().notes.positions(tenant, key, strides.clone()).collect();
        let [low, high] = [strides.start, strides.end].map(|stride| keys::position(tenant, key, stride));
        let stored = core.storage.scan(Tree::TaskStreams, &low, &high, PAGE_STRIDES, is_newest_first)?;
        found.extend(stored.iter().filter_map(|(key, _)| key.last_chunk().copied().map(u64::from_be_bytes)));
        let mut found = Vec::from_iter(found);
        if is_newest_first {
            found.reverse();
        }
        let mut page = MarkedPage::default();
        for stride in found.iter().take(PAGE_STRIDES) {
            let sequences = (stride * STRIDE).max(range.start)..((stride + 1) * STRIDE).min(range.end);
            let first = page.records.len();
            for record in core.log.walk_from(tenant, sequences.start).take(sequences.clone().count()) {
                page.records.extend(Some(record?).filter(|record| Mark::of(record).contains(mark)));
            }
            let rest = if is_newest_first { range.start..sequences.start } else { sequences.end..range.end };
            page.rest = (found.len() >= PAGE_STRIDES).then_some(rest);
            if is_newest_first {
                page.records[first..].reverse();
            }
        }
        Ok(page)
    }
}
