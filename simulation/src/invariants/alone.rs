//! A task that forbids overlap has at most one execution running, because its author relies on that.
//!
//! The records show which execution started too early, and the witness shows whether two overlapped.
//! Exceptions: timers and concurrent backfills never wait, executions created while overlap was allowed
//! continue, and held executions are released once it is allowed. The recorded cause of each release is
//! checked too. A host reports lent occurrences in its own time, so *lent-alone* checks those by the witness alone.
//!
//! From format 24, calls and catch-ups take turns too. Turns go by priority and arrival, and only a call, an execution with an
//! override, or one that has begun may overtake. From format 25, manual retries take turns, and so do the runs with a watermark,
//! whatever their task has become. From format 26, so do the runs of a backfill with a concurrency of 1, and the retries of any backfill.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::messages::event::{Event, ReleaseCause};
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::definition::Overlap;

use super::overlap::ran_until;
use super::task_history::TaskHistories;
use super::task_model::{OpenExecution, TaskModels};
use crate::evidence::{Attempt, Evidence};

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut found = Vec::new();
    let mut models = TaskModels::default();
    let mut running: BTreeMap<TaskId, BTreeMap<ExecutionId, OpenExecution>> = BTreeMap::new();
    let mut grants: BTreeMap<(ExecutionId, u64), OpenExecution> = BTreeMap::new();
    // The log entries in which executions ended, and in which tasks last had another reason for a release.
    let mut ended: BTreeMap<ExecutionId, (TaskId, u64)> = BTreeMap::new();
    let mut changed: BTreeMap<TaskId, u64> = BTreeMap::new();
    for record in &evidence.records {
        match &record.event {
            Event::TaskStarted { task, execution, holder, .. } => {
                let open = models.of(record).and_then(|model| model.open.get(execution)).cloned();
                let Some(open) = open else { continue };
                let beside = running.entry(*task).or_default();
                let are_loads =
                    |other: &OpenExecution| models.has_retry_rules() && open.is_load() && other.is_load();
                for (other, held) in beside.iter().filter(|(_, held)| exclude(&open, held) || are_loads(held))
                {
                    found.push(format!(
                        "execution {execution} of task {task} started while {other} was running: {open:?}, {held:?}"
                    ));
                }
                beside.insert(*execution, open.clone());
                grants.insert((*execution, holder.token(record.header.sequence)), open);
            }
            Event::TaskReleased { execution, task, cause } => {
                let entry = record.header.log_index;
                let is_justified = match cause {
                    ReleaseCause::Ended { earlier } => ended.get(earlier) == Some(&(*task, entry)),
                    ReleaseCause::OverlapAllowed => changed.get(task) == Some(&entry),
                };
                if !is_justified {
                    found.push(format!(
                        "execution {execution} of task {task} was released with the wrong cause {cause:?}"
                    ));
                }
                let model = models.of(record);
                let under_way = |(other, open): (&ExecutionId, &OpenExecution)| {
                    other != execution && !open.held && !open.backfill
                };
                let excluded =
                    model.filter(|model| model.rules.overlap != Overlap::Allow && !execution.is_step());
                if excluded.is_some_and(|model| model.open.iter().any(under_way)) {
                    found.push(format!("execution {execution} of task {task} was released too early"));
                }
            }
            Event::TaskRetry { task, execution, .. } | Event::TaskRequeued { task, execution, .. } => {
                running.entry(*task).or_default().remove(execution);
            }
            Event::TaskCompleted { task, execution, .. }
            | Event::TaskFailed { task, execution, .. }
            | Event::TaskTimedOut { task, execution, .. }
            | Event::TaskCancelled { task, execution, .. }
            | Event::TaskLost { task, execution, .. } => {
                running.entry(*task).or_default().remove(execution);
                ended.insert(*execution, (*task, record.header.log_index));
            }
            Event::TaskUpdated { task, rules, .. } if rules.overlap == Overlap::Allow => {
                changed.insert(*task, record.header.log_index);
            }
            event
                if let Some(StartEvent::Yielded { task, .. } | StartEvent::DelayEnded { task, .. }) =
                    event.start_event() =>
            {
                changed.insert(*task, record.header.log_index);
            }
            _ => {}
        }
        models.follow(record);
    }
    found.extend(overlapping_attempts(evidence, &grants));
    found.extend(wrong_turns(evidence));
    found
}

/// Finds the releases that are out of order, and the executions that yield for no reason.
fn wrong_turns(evidence: &Evidence) -> Vec<String> {
    let mut found = Vec::new();
    let mut models = TaskModels::default();
    for neighbours in evidence.records.windows(2) {
        let [previous, record] = neighbours else { continue };
        models.follow(previous);
        let Some((task, id)) = models.of(record).zip(record.event.execution()) else { continue };
        let Some(open) = task.open.get(&id) else { continue };

        let yields = |event: &Event| matches!(event.start_event(), Some(StartEvent::Yielded { .. }));
        let is_exclusive = task.rules.overlap != Overlap::Allow;
        let rank = |it: &OpenExecution| {
            (it.has_begun(), it.options.priority.unwrap_or(task.rules.priority), Reverse(it.arrival))
        };
        let may_overtake = |it: &OpenExecution| {
            models.has_start_rules()
                && (it.is_call() || !it.obeys_calendars() && models.is_frozen(record.header.tenant, task))
        };
        let is_ahead = |other: &OpenExecution| !other.held && other.turn != open.turn;
        let is_right = match (&previous.event, &record.event) {
            (before, Event::TaskReleased { .. }) if is_exclusive => {
                may_overtake(open)
                    || !yields(before) && task.competing().all(|other| rank(other) <= rank(open))
            }
            (_, event) if !yields(event) => true,
            (Event::TaskReopened { execution, .. }, _) if *execution == id => {
                task.with_key_of(&open.options).any(is_ahead)
                    || is_exclusive
                        && (open.is_call()
                            || open.options.is_exclusive
                            || models.has_retry_rules() && open.takes_turns())
                        && task.competing().any(is_ahead)
                    || open.is_load() && task.competing().any(|other| other.is_load() && is_ahead(other))
            }
            _ => is_exclusive && task.competing().any(|other| other.held && may_overtake(other)),
        };
        if !is_right {
            found.push(format!("execution {id} got {} out of turn: {:?}", record.event.name(), task.open));
        }
    }
    found
}

/// Whether two executions of one task must not overlap, because the later one had to wait for the other.
fn exclude(one: &OpenExecution, other: &OpenExecution) -> bool {
    let later = if one.turn > other.turn { one } else { other };
    later.alone && !one.backfill && !other.backfill && one.turn != other.turn
}

/// Finds overlapping attempts of different executions of one task.
fn overlapping_attempts(
    evidence: &Evidence,
    grants: &BTreeMap<(ExecutionId, u64), OpenExecution>,
) -> Vec<String> {
    let mut by_task: BTreeMap<TaskId, Vec<(&Attempt, &OpenExecution)>> = BTreeMap::new();
    for attempt in &evidence.attempts {
        if let Some(open) = grants.get(&(attempt.execution, attempt.token)) {
            by_task.entry(attempt.task).or_default().push((attempt, open));
        }
    }
    let mut found = Vec::new();
    for (task, mut attempts) in by_task {
        attempts.sort_by_key(|(attempt, _)| (attempt.started, attempt.token));
        for (place, (first, one)) in attempts.iter().enumerate() {
            let until = ran_until(evidence, first);
            let meeting = attempts[place + 1..].iter().take_while(|(second, _)| second.started < until);
            for (second, _) in meeting.filter(|(_, other)| exclude(one, other)) {
                found.push(format!(
                    "executions {} and {} of task {task} overlapped at {} ms",
                    first.execution, second.execution, second.started
                ));
            }
        }
    }
    found
}
