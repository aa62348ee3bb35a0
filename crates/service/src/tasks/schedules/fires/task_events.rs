//! Reads the events that determine one task's occurrences: its own, and those of the calendars that it names.
//!
//! A task's stream lacks the events of calendars, so they come from the index of changes. That index lacks the records
//! that an earlier release has folded, but it has all records after any that it has.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::change::Subject;
use escapement_domain::tasks::state::Stream;

use super::Source;
use crate::context::error::ServiceError;
use crate::context::read_models::Mark;
use crate::tasks::schedules::ScheduleService;

impl ScheduleService<'_> {
    /// Reads a task's events from its first, in order with those of its calendars, until `take` breaks. Returns false if
    /// the index lacks a calendar. The caller must then start again, with all of the tenant's events.
    pub(crate) async fn read_with_calendars(
        self,
        tenant: TenantId,
        task: TaskId,
        head: Option<Stream>,
        mut take: impl FnMut(&Record) -> Result<ControlFlow<()>, ServiceError>,
    ) -> Result<bool, ServiceError> {
        let mut named = BTreeSet::new();
        let mut pending: BTreeMap<u64, Record> = BTreeMap::new();
        let mut is_complete = true;
        let mut flow = ControlFlow::Continue(());
        self.read(tenant, Source::Task(task, head), 0, |record| {
            let sequence = record.header.sequence;
            if let Event::TaskCreated { rules, .. } | Event::TaskUpdated { rules, .. } = &record.event {
                for name in rules.calendars.iter().filter(|name| named.insert(Arc::clone(name))) {
                    let changes = self.indexed_changes(tenant, name)?;
                    if changes.keys().next().is_none_or(|first| *first > sequence) {
                        is_complete = false;
                        return Ok(ControlFlow::Break(()));
                    }
                    pending.extend(changes);
                }
            }

            while let Some(earlier) = pending.first_entry().filter(|change| *change.key() < sequence) {
                flow = take(&earlier.remove())?;
                if flow.is_break() {
                    return Ok(flow);
                }
            }
            flow = take(record)?;
            Ok(flow)
        })
        .await?;

        for later in pending.values() {
            if !is_complete || flow.is_break() {
                break;
            }
            flow = take(later)?;
        }
        Ok(is_complete)
    }

    /// Whether the index has each of these calendars from its creation.
    pub(super) fn are_indexed(self, tenant: TenantId, calendars: &[Arc<str>]) -> Result<bool, ServiceError> {
        for name in calendars {
            let changes = self.indexed_changes(tenant, name)?;
            if !changes.values().any(|record| matches!(record.event, Event::CalendarPut { version: 1, .. })) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The indexed records that set or delete a calendar, by sequence.
    fn indexed_changes(
        self,
        tenant: TenantId,
        name: &Arc<str>,
    ) -> Result<BTreeMap<u64, Record>, ServiceError> {
        let subject = Subject::Calendar(name.clone());
        let mut changes = BTreeMap::new();
        // `Mark::Hold` indexes every new version, regardless of its author. `Mark::ChangeOf` adds the deletions.
        for mark in [Mark::Hold(subject.clone()), Mark::ChangeOf(subject)] {
            self.each_marked(tenant, &mark, 0..u64::MAX, false, &mut |record| {
                if matches!(record.event, Event::CalendarPut { .. } | Event::CalendarDeleted { .. }) {
                    changes.insert(record.header.sequence, record);
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(changes)
    }
}
