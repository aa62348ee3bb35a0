//! The phases of one execution, from its events or, where those are not needed or not at hand, from its row.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::inputs::StartOptions;
use escapement_domain::executions::state::{Holder, Status};
use escapement_domain::hosts::instance::Acceptance;
use escapement_domain::hosts::{AgentEvent, agent_id};
use escapement_domain::messages::event::{Event, ReleaseCause, RequeueCause};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::change::Subject;
use escapement_domain::tasks::definition::Overlap;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_domain::tasks::state::Task;

use super::DELAY_MIN;
use super::tracer::Tracer;
use crate::context::error::ServiceError;
use crate::context::lookups::first_position;
use crate::context::read_models::ExecutionRow;
use crate::tasks::versions::SHORT_STREAM_MAX;

/// The events of a task that are read at once.
const PAGE: usize = 256;
/// A result that arrives later than this was held up.
const REPORT_DELAY_MAX: Span = Span::seconds(2);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// It waits for an approval, or for this earlier execution.
    Held(Option<ExecutionId>),
    /// The delay with which it was started has not passed.
    Delayed,
    /// A worker has returned it without running it.
    HandedBack,
    /// A step of a rollout waits for the host on whose behalf it would run.
    AbsentHost(String),
    /// The original of a restored host or tenant may still run it.
    Fenced,
    Queued,
    /// It is granted to a worker that has not started it.
    Offered(String),
    Running(String),
    /// An attempt ran until its worker was given up.
    Lost(String),
    BackOff,
    /// Its back-off is over, and no leader has queued it.
    Overdue,
    /// Its last attempt has ended on its worker.
    Unreported,
    Ended,
    Unknown,
}

fn ran(attempt: u32, worker: &dyn std::fmt::Display) -> Phase {
    Phase::Running(if attempt > 1 {
        format!("ran attempt {attempt} on {worker}")
    } else {
        format!("ran on {worker}")
    })
}

fn offered(worker: &dyn std::fmt::Display) -> Phase {
    Phase::Offered(format!("was offered to {worker}, which did not start it"))
}

/// A deferral records no cause, but each cause follows another kind of attempt.
fn deferral(last_holder: Option<&Holder>, behalf: Option<&str>) -> Phase {
    match (last_holder, behalf) {
        (None, Some(host)) => Phase::AbsentHost(host.to_owned()),
        (None | Some(Holder::Agent { .. }), _) => Phase::Fenced,
        (Some(_), _) => Phase::HandedBack,
    }
}

/// When it first left the queue, by the leader's clock. For an attempt that a host accepted, only that time is known.
pub(super) fn first_grant(row: &ExecutionRow) -> Option<Timestamp> {
    let first = row.attempts.first().filter(|it| it.number == 1);
    first
        .filter(|it| row.workflow.is_some() || row.was_returned(it))
        .map(|it| it.started_at)
        .or(row.started_at)
}

/// With `needs_acceptance`, the last attempt has not started unless its host accepted it.
/// `behalf` is the rollout's host, if the step runs elsewhere.
fn from_events(records: &[Record], needs_acceptance: bool, behalf: Option<&str>) -> Vec<(Timestamp, Phase)> {
    let mut phases: Vec<(Timestamp, Phase)> = Vec::new();
    let mut number = 1;
    let mut returned = 0;
    // The position of the last attempt's phase, and its worker.
    let mut granted: Option<(usize, &Holder)> = None;
    let mut is_accepted = false;
    let mut is_lost = false;
    for Record { header, event, .. } in records {
        let last = phases.last_mut().map(|(_, phase)| phase);
        match (event, last) {
            (
                Event::TaskReleased { cause: ReleaseCause::Ended { earlier }, .. },
                Some(Phase::Held(holder)),
            ) => *holder = Some(*earlier),
            (Event::TaskRequeued { cause, .. } | Event::TaskLost { cause, .. }, Some(last))
                if cause.lost_token().is_some() =>
            {
                is_lost = true;
                if let Phase::Running(detail) = last {
                    *last =
                        Phase::Lost(format!("{detail}, until that was lost and the cluster had noticed it"));
                }
            }
            (Event::Agent(AgentEvent::Acceptance { is_overdue: false, name, .. }, _), Some(last)) => {
                *last = Phase::Offered(format!("waited for host {name} to accept it"));
            }
            (Event::TaskRequeued { cause: RequeueCause::NotStarted { .. }, .. }, Some(last))
                if let Some((_, holder)) = granted =>
            {
                *last = offered(holder);
                returned += 1;
            }
            _ => {}
        }
        let phase = match event {
            Event::TaskScheduled { binding: Some(binding), .. } if binding.options.delay.is_some() => {
                Phase::Delayed
            }
            _ if let Some(StartEvent::DelayEnded { .. } | StartEvent::Yielded { .. }) =
                event.start_event() =>
            {
                Phase::Held(None)
            }
            Event::TaskScheduled { held: true, .. } => Phase::Held(None),
            Event::TaskScheduled { .. }
            | Event::TaskReleased { .. }
            | Event::TaskRequeued { .. }
            | Event::TaskReopened { .. } => Phase::Queued,
            Event::TaskStarted { attempt, holder, .. } => {
                // The first attempt that starts is no retry, whatever its number.
                number = if *attempt == returned + 1 { 1 } else { *attempt };
                granted = Some((phases.len(), holder));
                is_accepted = false;
                is_lost = false;
                ran(number, holder)
            }
            Event::Agent(AgentEvent::Acceptance { is_overdue: false, name, .. }, _) => {
                is_accepted = true;
                ran(number, &format_args!("host {name}"))
            }
            Event::TaskRetry { .. } => Phase::BackOff,
            // It waits for an idle worker.
            Event::Agent(AgentEvent::Deferred { .. }, _)
                if is_lost && matches!(granted, Some((_, Holder::Outside { .. }))) =>
            {
                continue;
            }
            Event::Agent(AgentEvent::Deferred { .. }, _) => {
                deferral(granted.map(|(_, holder)| holder), behalf)
            }
            Event::TaskCompleted { .. }
            | Event::TaskFailed { .. }
            | Event::TaskTimedOut { .. }
            | Event::TaskCancelled { .. }
            | Event::TaskLost { .. } => Phase::Ended,
            _ => continue,
        };
        phases.pop_if(|(until, last)| *last == Phase::Overdue && header.at.since(*until) < DELAY_MIN);
        phases.push((header.at, phase));
        if let Event::TaskRetry { until, .. } | Event::Agent(AgentEvent::Deferred { until, .. }, _) = event {
            phases.push((*until, Phase::Overdue));
        }
    }

    if let Some((position, holder)) = granted.filter(|_| needs_acceptance && !is_accepted)
        && let Some((_, phase)) = phases.get_mut(position)
    {
        *phase = offered(holder);
    }
    phases
}

fn from_row(row: &ExecutionRow, fired_at: Timestamp) -> Vec<(Timestamp, Phase)> {
    let mut phases = vec![(fired_at, Phase::Queued)];
    for (position, attempt) in row.attempts.iter().enumerate() {
        if row.was_returned(attempt) {
            phases.push((attempt.started_at, offered(&attempt.worker)));
            phases.extend(attempt.finished_at.map(|end| (end, Phase::Queued)));
            continue;
        }
        // Attempts have the times of their workers' clocks, and the row has those of the leader.
        let first = if attempt.number == 1 { first_grant(row) } else { row.started_at };
        let is_first = attempt.number == 1
            || position > 0 && row.attempts[..position].iter().all(|it| row.was_returned(it));
        let start = first.filter(|_| is_first).unwrap_or(attempt.started_at);
        phases.push((start, ran(if row.retries() == 0 { 1 } else { attempt.number }, &attempt.worker)));
        let is_last = position + 1 == row.attempts.len() && row.status.is_final();
        phases.extend(attempt.finished_at.filter(|_| !is_last).map(|end| (end, Phase::Unknown)));
    }
    phases
}

impl Tracer<'_> {
    /// A task as it was when the explanation began.
    pub(super) fn task(&self, id: TaskId) -> Option<&Task> {
        let slot = self.service.deps.replica.read(|state| Some(state.task(self.tenant, id)?.slot))?;
        self.tasks.get(slot).filter(|task| (task.tenant, task.id) == (self.tenant, id))
    }

    /// Whether its task has so many events that reading those of a whole wait must be avoided.
    fn is_of_busy_task(&self, row: &ExecutionRow) -> bool {
        self.task(row.task).is_some_and(|task| task.stream.length > SHORT_STREAM_MAX)
    }

    /// Whether its last attempt has no result from a host that accepts attempts before it starts them.
    fn may_be_unaccepted(&self, row: &ExecutionRow) -> bool {
        let Some(host) = row.attempts.last().and_then(|last| last.worker.host()) else { return false };
        self.service.deps.replica.read(|state| match state.execution(row.id) {
            Some(open) => state.acceptance(open) == Some(Acceptance::Offered),
            // The cluster has ended it, and so the attempt has the leader's time.
            None => {
                matches!(row.status, Status::Cancelled | Status::TimedOut)
                    && row.attempts.last().is_some_and(|last| last.finished_at == row.finished_at)
                    && state.instances(&agent_id(self.tenant, &host.into())).is_some()
            }
        })
    }

    /// Each phase with its start and its end, without gaps.
    pub(super) fn phases(
        &mut self,
        row: &ExecutionRow,
        rules: Option<&SchedulingRules>,
    ) -> Result<Vec<(Timestamp, Timestamp, Phase)>, ServiceError> {
        let (Some(mut from), end) = (row.fired_at, row.finished_at.unwrap_or(self.now)) else {
            return Ok(Vec::new());
        };
        let options = StartOptions::of(row.binding.as_deref());
        let behalf = options.rollout_host.as_deref().filter(|_| row.bound_host().is_none());
        let may_be_held = row.bound_host().is_some()
            || behalf.is_some()
            || options.key.is_some()
            || options.delay.is_some()
            || !row.id.is_step() && rules.is_none_or(|it| it.overlap != Overlap::Allow && !it.has_timers);
        let has_waited = row.started_at.unwrap_or(end).since(from) >= DELAY_MIN;
        let is_between_attempts =
            !row.status.is_final() && row.attempts.last().is_some_and(|last| last.finished_at.is_some());
        let is_lent = row.binding.as_ref().is_some_and(|binding| binding.lent.is_some());
        let may_be_unaccepted = self.may_be_unaccepted(row);
        let starts_after_grant = row.host().is_some()
            || row.workflow.is_some()
            || rules.is_some_and(|it| it.requirement.host().is_some());
        let needs_events = !is_lent
            && ((may_be_held || starts_after_grant) && has_waited
                || may_be_unaccepted
                || row.attempt > 1
                || is_between_attempts);
        // Unless it can be held, it was queued until its first attempt, while the whole backlog before it ran.
        let queued_until =
            first_grant(row).filter(|_| has_waited && !may_be_held && self.is_of_busy_task(row));
        let records = if needs_events {
            self.events_of(row.task, queued_until.unwrap_or(from), end, &|event| {
                event.execution() == Some(row.id)
            })?
        } else {
            None
        };
        let records = records.filter(|records| {
            records.first().is_some_and(|it| {
                matches!(it.event, Event::TaskScheduled { .. }) || Some(it.header.at) == queued_until
            })
        });
        let mut starts = records
            .map_or_else(|| from_row(row, from), |records| from_events(&records, may_be_unaccepted, behalf));
        if queued_until.is_some() {
            starts.insert(0, (from, Phase::Queued));
        }
        let worker_end = row
            .attempts
            .last()
            .and_then(|it| it.finished_at)
            .filter(|_| !is_lent && matches!(row.status, Status::Succeeded | Status::Failed));
        if let Some(at) = worker_end.filter(|at| end.since(*at) >= REPORT_DELAY_MAX)
            && let Some(position) = starts.iter().rposition(|(_, phase)| matches!(phase, Phase::Running(_)))
        {
            starts.insert(position + 1, (at, Phase::Unreported));
        }
        let ends = starts.iter().skip(1).map(|(at, _)| *at).chain([end]).collect::<Vec<_>>();
        let phases = starts.into_iter().zip(ends).map(|((_, phase), to)| {
            let to = to.min(end).max(from);
            (std::mem::replace(&mut from, to), to, phase)
        });
        Ok(phases.filter(|(from, to, phase)| from < to || matches!(phase, Phase::Running(_))).collect())
    }

    /// Whether its task was resumed between the scheduled time and the fire.
    pub(super) fn pause_ended(
        &mut self,
        row: &ExecutionRow,
        fired_at: Timestamp,
    ) -> Result<bool, ServiceError> {
        if fired_at.since(row.scheduled_at) < DELAY_MIN {
            return Ok(false);
        }

        // A run without a number is older than the index of changes.
        if row.number.is_some() && self.is_of_busy_task(row) {
            let before = self.service.deps.read_models.before(self.tenant, fired_at.plus(Span(1)))? + 1;
            let latest =
                self.service.latest_change_of(self.tenant, Subject::Task(row.task), before, |event| {
                    matches!(event, Event::TaskPaused { .. } | Event::TaskResumed { .. })
                })?;
            // The index lacks the end of a pause that has expired.
            if latest.as_ref().is_none_or(|it| matches!(it.event, Event::TaskResumed { .. })) {
                return Ok(latest.is_some_and(|resumed| resumed.header.at >= row.scheduled_at));
            }
        }

        let resumed = self.events_of(row.task, row.scheduled_at, fired_at, &|event| {
            matches!(event, Event::TaskResumed { .. })
        })?;
        Ok(resumed.is_some_and(|records| !records.is_empty()))
    }

    /// The events of a task in a time range that pass a test; `None` if there are too many to read.
    fn events_of(
        &mut self,
        task: TaskId,
        from: Timestamp,
        to: Timestamp,
        test: &dyn Fn(&Event) -> bool,
    ) -> Result<Option<Vec<Record>>, ServiceError> {
        let (head, tenant, models) =
            (self.task(task).map(|task| task.stream), self.tenant, &self.service.deps.read_models);
        let stream = |after, limit| models.stream(tenant, task, head, after, limit);
        let mut found = Vec::new();
        // Finding the start costs about as much as four pages.
        let Some(left) = self.events_left.checked_sub(4 * PAGE) else { return Ok(None) };
        self.events_left = left;
        let mut after = first_position(|before| {
            Ok(stream(before, 1)?.records.first().is_none_or(|it| it.header.at >= from))
        })?;
        while let Some(left) = self.events_left.checked_sub(PAGE) {
            self.events_left = left;
            let page = stream(after, PAGE)?;
            let next = page.next.filter(|_| page.records.last().is_some_and(|last| last.header.at <= to));
            found.extend(
                page.records.into_iter().filter(|record| record.header.at <= to && test(&record.event)),
            );
            let Some(next) = next else { return Ok(Some(found)) };
            after = next;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::codec::Since;

    use super::*;

    #[test]
    fn a_deferral_for_a_host_is_not_a_hand_back() {
        let agent = Holder::Agent { name: "balancer".into(), lent: None, since: Since };
        assert_eq!(deferral(None, Some("web")), Phase::AbsentHost("web".into()));
        assert_eq!(deferral(Some(&agent), Some("web")), Phase::Fenced);
        assert_eq!(deferral(None, None), Phase::Fenced);
    }
}
