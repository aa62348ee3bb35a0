//! `TaskOverdue` is recorded exactly once and on time if, and only if, an occurrence has no success by its
//! deadline. A prediction comes at most once, before the deadline, for an execution that can still succeed.
//!
//! The instant of a time of day is taken from `DeadlinePlanned`; its arithmetic has its own tests.

use std::collections::BTreeMap;

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::{Event, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::deadline::{Deadline, DeadlineEvent};

use super::run_origins::RunOrigins;
use super::task_history::TaskHistories;
use crate::evidence::Evidence;
use crate::profile::{LATENESS_MS, LATENESS_WITH_QUORUM_MS};

/// An occurrence that must succeed or become overdue.
struct Obligation {
    scheduled_at: Timestamp,
    due: Option<Timestamp>,
    /// When it was recorded, in simulated ms.
    recorded: u64,
    is_open: bool,
    was_predicted: bool,
}

#[derive(Default)]
struct TaskDeadlines {
    deadline: Option<Deadline>,
    /// Occurrences up to this time were due during a pause.
    paused_until: Timestamp,
    planned_resume: Option<Timestamp>,
    scheduled: BTreeMap<ExecutionId, Timestamp>,
    pending: BTreeMap<ExecutionId, Obligation>,
}

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut tasks: BTreeMap<_, TaskDeadlines> = BTreeMap::new();
    let mut found = Vec::new();
    let mut origins = RunOrigins::default();
    let mut format = 0;
    for record in evidence.records.iter().filter(|record| !record.event.is_of_step()) {
        origins.follow(&record.event);
        if let Event::FormatAdopted(version, _) = record.event {
            format = version;
        }
        let Some(task) = record.event.task() else { continue };
        if let Err(why) =
            tasks.entry((record.header.tenant, task)).or_default().read(evidence, &origins, format, record)
        {
            found.push(format!("task {task}: {} of {} {why}", record.event.name(), record.header.at));
        }
    }
    let end = evidence.records.last().map_or(0, |record| evidence.committed_at(record));
    for (execution, obligation) in tasks.values().flat_map(|task| &task.pending) {
        if let Some(late) = obligation.lateness(evidence, end) {
            found.push(format!("execution {execution} is not recorded as overdue after {late} ms"));
        }
    }
    found
}

impl Obligation {
    /// How late the leader is at a simulated time, if no fault excuses that.
    fn lateness(&self, evidence: &Evidence, at: u64) -> Option<i64> {
        let due = evidence.world_time(self.due.unwrap_or(self.scheduled_at)).max(self.recorded.cast_signed());
        let at = at.cast_signed();
        let late = at - due;
        let is_late = (late > LATENESS_MS && !evidence.disturbed(due, at))
            || (late > LATENESS_WITH_QUORUM_MS && evidence.had_quorum(due, at));
        is_late.then_some(late)
    }
}

impl TaskDeadlines {
    fn read(
        &mut self,
        evidence: &Evidence,
        origins: &RunOrigins,
        format: u8,
        record: &Record,
    ) -> Result<(), String> {
        let recorded = evidence.committed_at(record);
        // A call or a step of a chain has the scheduled time of its run, but a duration counts from its own start.
        let start = |occurrence: &Occurrence, scheduled_at: Timestamp| match occurrence {
            Occurrence::After { .. } | Occurrence::Called { .. } => record.header.at,
            _ => scheduled_at,
        };
        match &record.event {
            Event::TaskCreated { rules, .. } | Event::TaskUpdated { rules, .. } => {
                self.deadline = rules.deadline.as_ref().map(|rule| rule.deadline);
                if self.deadline.is_none() {
                    self.pending.clear();
                }
                if matches!(record.event, Event::TaskCreated { paused: true, .. }) {
                    self.paused_until = Timestamp::MAX;
                }
            }
            Event::TaskDeleted { .. } => *self = Self::default(),
            Event::TaskPaused { terms, .. } => {
                self.paused_until = Timestamp::MAX;
                self.planned_resume = terms.until;
            }
            Event::TaskResumed { .. } => {
                let planned = self.planned_resume.take().filter(|_| Capability::PunctualPauses.is_in(format));
                self.paused_until = record.header.at.min(planned.unwrap_or(Timestamp::MAX));
            }
            Event::TaskScheduled { execution, occurrence, scheduled_at, .. } => {
                self.scheduled.insert(*execution, *scheduled_at);
                if !matches!(occurrence, Occurrence::Backfill { .. })
                    && !origins.is_backfill_step(*occurrence)
                {
                    self.expect(*execution, *scheduled_at, start(occurrence, *scheduled_at), recorded, true);
                }
            }
            Event::TaskSkipped { execution, occurrence, scheduled_at, reason, .. } => {
                use SkipReason::{ByHand, Exhausted, Forbidden, NoneFailed, Paused};
                let is_intended =
                    matches!(reason, Forbidden { .. } | ByHand | Paused | Exhausted | NoneFailed);
                if !is_intended
                    && !matches!(occurrence, Occurrence::Manual(_))
                    && !origins.is_backfill_step(*occurrence)
                {
                    self.expect(*execution, *scheduled_at, start(occurrence, *scheduled_at), recorded, false);
                }
            }
            Event::TaskMissed { task, first, last, .. } => {
                for at in [*first, *last] {
                    self.expect(Occurrence::Scheduled(at).execution_id(*task, at), at, at, recorded, false);
                }
            }
            Event::TaskReopened { execution, scheduled_at, .. } => {
                self.scheduled.insert(*execution, *scheduled_at);
                self.pending.entry(*execution).and_modify(|obligation| obligation.is_open = true);
            }
            Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => {
                self.pending.entry(*execution).and_modify(|obligation| obligation.is_open = false);
            }
            Event::TaskCompleted { execution, .. } => return self.succeed(*execution, record.header.at),
            Event::Deadline(event) => return self.verify(evidence, record, event),
            _ => {}
        }
        Ok(())
    }

    fn expect(
        &mut self,
        execution: ExecutionId,
        scheduled_at: Timestamp,
        start: Timestamp,
        recorded: u64,
        is_open: bool,
    ) {
        let due = match self.deadline.filter(|_| is_open || start > self.paused_until) {
            None => return,
            Some(Deadline::After(span)) => Some(start.plus(span)),
            Some(Deadline::TimeOfDay(_)) => None,
        };
        self.pending
            .insert(execution, Obligation { scheduled_at, due, recorded, is_open, was_predicted: false });
    }

    fn succeed(&mut self, execution: ExecutionId, at: Timestamp) -> Result<(), String> {
        let scheduled_at = self.scheduled.remove(&execution).unwrap_or(Timestamp::MIN);
        let mut outcome = Ok(());
        self.pending.retain(|other, obligation| {
            let is_satisfied =
                *other == execution || (!obligation.is_open && obligation.scheduled_at <= scheduled_at);
            if is_satisfied && obligation.due.is_some_and(|due| due <= at) {
                outcome = Err(format!("is too late for execution {other}, which is not recorded as overdue"));
            }
            !is_satisfied
        });
        outcome
    }

    fn verify(&mut self, evidence: &Evidence, record: &Record, event: &DeadlineEvent) -> Result<(), String> {
        let (DeadlineEvent::Planned { execution, due, .. } | DeadlineEvent::Overdue { execution, due, .. }) =
            event;
        let obligation = self.pending.get_mut(execution).ok_or("is about no pending occurrence")?;
        let DeadlineEvent::Overdue { prediction, .. } = event else {
            let is_first = obligation.due.replace(*due).is_none();
            return ensure(
                is_first && *due > obligation.scheduled_at,
                "is repeated, or not after the occurrence",
            );
        };
        ensure(obligation.due == Some(*due), "states another deadline than the task")?;
        if let Some(prediction) = prediction {
            ensure(!std::mem::replace(&mut obligation.was_predicted, true), "is predicted twice")?;
            let is_justified = obligation.is_open && record.header.at < *due && prediction.ends_at > *due;
            return ensure(is_justified, "is predicted without a reason");
        }
        let late = obligation.lateness(evidence, evidence.committed_at(record));
        self.pending.remove(execution);
        ensure(record.header.at >= *due, "is early")?;
        late.map_or(Ok(()), |late| Err(format!("is {late} ms late")))
    }
}

fn ensure(holds: bool, otherwise: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| otherwise.to_owned())
}
