//! What has become of a task's occurrences since a change, read from its events. Rows of executions expire too early for that.

use std::collections::BTreeSet;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::command::OccurrenceOverride as OccurrenceChange;
use escapement_domain::messages::event::{Event, PauseCause};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::counting::RunRole;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::change::Subject;
use escapement_domain::tasks::state::Stream;

use super::{ChangeService, LoggedChange};
use crate::context::error::ServiceError;
use crate::context::lookups::first_position;

/// The events that one search for suppressed occurrences reads.
pub(super) const EVENTS_MAX: usize = 1_000_000;
const PAGE_EVENTS: usize = 1_024;

/// Why it is unknown which occurrences have run.
pub(super) type Unknown = &'static str;

/// What the state says about a task's occurrences. It is empty for a deleted task.
#[derive(Clone, Default)]
pub(super) struct Present {
    head: Option<Stream>,
    pub(super) is_paused: bool,
    /// The instants that wait in its backfills, or are skipped or moved.
    claimed: BTreeSet<Timestamp>,
    /// The first instant that its schedule or its host may still run.
    pub(super) unsettled_from: Option<Timestamp>,
}

impl Present {
    pub(super) fn of(state: &ClusterState, tenant: TenantId, id: TaskId) -> Self {
        let Some(task) = state.task(tenant, id) else { return Self::default() };
        let pending = state.work_under_way(task).into_iter().map(|(at, _)| at);
        let lent = state.loan_of(task).and_then(|(_, loan)| loan.pending.iter().map(|it| it.at).min());
        Self {
            head: Some(task.stream),
            is_paused: task.paused.is_some(),
            claimed: pending.chain(task.activity.overrides.keys().copied()).collect(),
            unsettled_from: task.next.into_iter().chain(lent).min(),
        }
    }
}

/// A fold over the events of one task.
#[derive(Default)]
pub(super) struct Outcomes {
    /// The instants that have an execution or a recorded skip, or will get one.
    pub(super) settled: BTreeSet<Timestamp>,
    /// The instants that somebody has skipped or moved.
    overridden: BTreeSet<Timestamp>,
    /// The pauses that were requested apart from the change, in order. Each excludes its start.
    pauses: Vec<(Timestamp, Timestamp)>,
    paused_since: Option<Timestamp>,
    /// Whether its first pause or resumption since the change was a resumption.
    was_paused: Option<bool>,
    /// When it was first resumed since the change.
    pub(super) resumed_at: Option<Timestamp>,
}

impl Outcomes {
    /// Whether an instant has run, or was left out on purpose.
    pub(super) fn covers(&self, instant: Timestamp) -> bool {
        let pause = self.pauses.get(self.pauses.partition_point(|(_, until)| *until < instant));
        let paused_since = pause.map(|(since, _)| *since).or(self.paused_since);
        self.settled.contains(&instant)
            || self.overridden.contains(&instant)
            || paused_since.is_some_and(|since| since < instant)
    }

    fn read_occurrence(&mut self, record: &Record) {
        match &record.event {
            Event::TaskScheduled { binding, .. } | Event::TaskSkipped { binding, .. }
                if !RunRole::of(binding.as_deref()).is_regular() => {}
            Event::TaskScheduled { occurrence, scheduled_at, .. }
            | Event::TaskSkipped { occurrence, scheduled_at, .. } => match occurrence {
                Occurrence::Moved(at) => _ = self.settled.insert(*at),
                Occurrence::Manual(_) | Occurrence::Step { .. } => {}
                // A call or a step of a chain has the scheduled time of its run, which may have replaced the schedule.
                _ => _ = self.settled.insert(*scheduled_at),
            },
            Event::TaskOccurrenceChanged { at, change: OccurrenceChange::Restore, .. } => {
                _ = self.overridden.remove(at)
            }
            Event::TaskOccurrenceChanged { at, .. } | Event::TaskMoved { at, .. } => {
                _ = self.overridden.insert(*at)
            }
            _ => {}
        }
    }

    fn read_pause(&mut self, record: &Record) {
        let at = record.header.at;
        match &record.event {
            Event::TaskPaused { cause: PauseCause::Requested, .. }
            | Event::TaskCreated { paused: true, .. } => {
                self.was_paused.get_or_insert(false);
                self.paused_since.get_or_insert(at);
            }
            // The change may have caused the failures.
            Event::TaskPaused { .. } => _ = self.was_paused.get_or_insert(false),
            Event::TaskResumed { .. } | Event::TaskCreated { .. } => {
                self.was_paused.get_or_insert(matches!(record.event, Event::TaskResumed { .. }));
                self.resumed_at.get_or_insert(at);
                self.pauses.extend(self.paused_since.take().map(|since| (since, at)));
            }
            _ => {}
        }
    }

    /// Adds the pause that was in effect at the change.
    fn begin_paused(&mut self) {
        match self.resumed_at {
            Some(until) => self.pauses.insert(0, (Timestamp::MIN, until)),
            None => self.paused_since = Some(Timestamp::MIN),
        }
    }
}

impl ChangeService<'_> {
    /// Reads a task's events up to the state in `present`, and deducts them from `events_left`.
    pub(super) fn outcomes(
        self,
        tenant: TenantId,
        change: &LoggedChange,
        task: TaskId,
        present: &Present,
        events_left: &mut usize,
    ) -> Result<Result<Outcomes, Unknown>, ServiceError> {
        let models = &self.deps.read_models;
        let part = change.part(&Subject::Task(task));
        let before = part.and_then(|part| part.before.as_ref()?.task());
        let mut outcomes = Outcomes { settled: present.claimed.clone(), ..Outcomes::default() };
        outcomes
            .overridden
            .extend(before.iter().flat_map(|it| &it.lineage.overrides).flat_map(|all| all.keys()));

        // Before format 24 a change did not record skips and moves, so they can be anywhere in the stream.
        let needs_all = before.is_some_and(|before| before.lineage.overrides.is_none());
        let has_begun = |after| {
            let page = models.stream(tenant, task, present.head, after, 1)?;
            Ok(page.records.first().is_none_or(|record| record.header.sequence >= change.id))
        };
        let mut next = Some(if needs_all { 0 } else { first_position(has_begun)? });
        let mut has_gap = false;
        while let Some(after) = next {
            if *events_left == 0 {
                return Ok(Err("there are too many events to read"));
            }
            let page = models.stream(tenant, task, present.head, after, PAGE_EVENTS)?;
            *events_left = events_left.saturating_sub(page.records.len());
            has_gap |= page
                .records
                .first()
                .and_then(|it| it.header.stream)
                .is_none_or(|link| link.position != after + 1);
            for record in &page.records {
                outcomes.read_occurrence(record);
                if record.header.sequence > part.map_or(change.id, |part| part.last) {
                    outcomes.read_pause(record);
                }
            }
            next = page.next;
        }
        // This comes last, because pruning does not wait for readers.
        if needs_all && has_gap || models.begin(tenant).sequence >= change.id {
            return Ok(Err("some of its events have been pruned"));
        }

        let was_paused = match (before, part) {
            (Some(before), _) => before.is_paused,
            (None, Some(part)) => part.only_pauses() && self.has_earlier_pause(tenant, change, task)?,
            (None, None) => {
                outcomes.was_paused.unwrap_or(present.is_paused)
                    || self.has_earlier_pause(tenant, change, task)?
            }
        };
        if was_paused {
            outcomes.begin_paused();
        }
        Ok(Ok(outcomes))
    }

    /// Whether a requested pause lasted until the change. Later events cannot tell, because a paused task can be paused again.
    fn has_earlier_pause(
        self,
        tenant: TenantId,
        change: &LoggedChange,
        task: TaskId,
    ) -> Result<bool, ServiceError> {
        let is_pause = |event: &Event| matches!(event, Event::TaskPaused { .. } | Event::TaskResumed { .. });
        let latest = self.latest_change_of(tenant, Subject::Task(task), change.id, is_pause)?;
        Ok(
            matches!(latest.map(|it| it.event), Some(Event::TaskPaused { terms, .. }) if terms.until.is_none_or(|until| until > change.at)),
        )
    }
}
