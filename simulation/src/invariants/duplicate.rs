//! Nothing happens twice: one occurrence is one execution, and one grant is one attempt.
//!
//! An execution is granted only while it is queued: not while it is held, running or waiting for a retry, and
//! not after it has ended unless it was reopened. Only a workflow that repeats a step is reopened after a success.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_domain::executions::state::{Holder, Occurrence};
use escapement_domain::hosts::AgentEvent;
use escapement_domain::messages::event::{Event, GiveUpCause, RequeueCause};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::definition::Delivery;
use escapement_domain::workflows::WorkflowEvent;

use super::opened_rules::OpenedRules;
use super::task_history::TaskHistories;
use crate::evidence::Evidence;

/// The state of an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// It waits for an earlier one of its task.
    Held,
    /// It waits for a worker.
    Queued,
    /// It was lent, and the next record says whether its host started it.
    Lent,
    /// It is granted to a worker.
    Granted,
    /// It waits for the time of its next attempt.
    Retrying,
    /// It has ended.
    Ended { succeeded: bool },
}

/// The state derived from the records so far.
#[derive(Default)]
struct ExecutionModel {
    rules: OpenedRules,
    /// The run that is about to be reopened from a step.
    repeated: Option<ExecutionId>,
    occurrences: BTreeSet<(TenantId, TaskId, Occurrence)>,
    executions: BTreeMap<ExecutionId, (Stage, Option<Delivery>)>,
    /// Grants that were reported as never started.
    not_started: BTreeSet<(ExecutionId, u64)>,
    found: Vec<String>,
}

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut model = ExecutionModel::default();
    for record in &evidence.records {
        model.read(record);
    }
    let ExecutionModel { not_started, mut found, .. } = model;
    let mut started = BTreeSet::new();
    for attempt in &evidence.attempts {
        let execution = attempt.execution;
        let token = attempt.token;
        if !started.insert((execution, token)) {
            found.push(format!("execution {execution} was started twice under token {token}"));
        }
        if not_started.contains(&(execution, token)) {
            found.push(format!(
                "execution {execution} started under token {token}, but was reported as not started"
            ));
        }
    }
    found
}

impl ExecutionModel {
    fn read(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        let event = &record.event;
        let delivery = self.rules.follow(event).map(|rules| rules.delivery);
        match event {
            Event::Workflow(WorkflowEvent::WorkflowResumed { run, from, .. }, _) => {
                self.repeated = from.map(|_| *run);
            }
            Event::TaskScheduled { task, execution, occurrence, held, .. } => {
                // A moved occurrence is the occurrence of its instant.
                let once = match occurrence {
                    Occurrence::Moved(at) => Occurrence::Scheduled(*at),
                    other => *other,
                };
                if !self.occurrences.insert((tenant, *task, once)) {
                    self.found.push(format!("{occurrence:?} of task {task} fired twice"));
                }
                let stage = match event.lent() {
                    Some(_) => Stage::Lent,
                    None if *held => Stage::Held,
                    None => Stage::Queued,
                };
                if self.open(*execution, stage, delivery).is_some() {
                    self.found.push(format!("execution {execution} was scheduled twice"));
                }
            }
            // A skipped execution can be reopened manually, like any other that has ended.
            Event::TaskSkipped { execution, .. } => {
                self.open(*execution, Stage::Ended { succeeded: false }, None);
            }
            Event::TaskReopened { execution, .. } => {
                let before = self.open(*execution, Stage::Queued, delivery);
                let is_repeated = self.repeated.take() == Some(*execution);
                if !matches!(before, Some(Stage::Ended { succeeded }) if !succeeded || is_repeated) {
                    self.found.push(format!("execution {execution} was reopened in state {before:?}"));
                }
            }
            _ => self.transition(record),
        }
    }

    fn open(&mut self, execution: ExecutionId, stage: Stage, delivery: Option<Delivery>) -> Option<Stage> {
        self.executions.insert(execution, (stage, delivery)).map(|(before, _)| before)
    }

    /// Applies a state transition, and reports it if it is illegal.
    fn transition(&mut self, record: &Record) {
        let Some(execution) = record.event.execution() else { return };
        let Some((stage, delivery)) = self.executions.get_mut(&execution) else { return };
        let before = *stage;
        let is_granted = before == Stage::Granted;
        // A held step of a workflow, such as an approval, ends without a worker.
        let may_end = is_granted || before == Stage::Held && execution.is_step();
        // A step that calls a task never waits in the queue.
        let is_call = before == Stage::Held
            && execution.is_step()
            && matches!(record.event, Event::TaskStarted { holder: Holder::Cluster { .. }, .. });
        let (next, is_legal) = match &record.event {
            Event::TaskReleased { .. } => (Stage::Queued, before == Stage::Held),
            event if matches!(event.start_event(), Some(StartEvent::Yielded { .. })) => {
                (Stage::Held, before == Stage::Queued)
            }
            Event::TaskStarted { holder, .. } if holder.lent().is_some() => {
                (Stage::Granted, before == Stage::Lent)
            }
            Event::TaskLost { .. } if before == Stage::Lent => (Stage::Ended { succeeded: false }, true),
            Event::TaskStarted { .. } => (Stage::Granted, before == Stage::Queued || is_call),
            Event::TaskRetry { .. } => (Stage::Retrying, is_granted),
            Event::Agent(AgentEvent::Deferred { .. }, _) => (Stage::Retrying, before == Stage::Queued),
            Event::TaskRequeued { cause: RequeueCause::RetryDue, .. } => {
                (Stage::Queued, before == Stage::Retrying)
            }
            Event::TaskRequeued { cause, .. } => {
                if let RequeueCause::NotStarted { token } = cause {
                    self.not_started.insert((execution, *token));
                } else if *delivery == Some(Delivery::AtMostOnce) {
                    let why = format!("execution {execution} is at-most-once but was requeued: {cause:?}");
                    self.found.push(why);
                }
                (Stage::Queued, is_granted)
            }
            Event::TaskCompleted { .. } => (Stage::Ended { succeeded: true }, may_end),
            Event::TaskFailed {
                cause: GiveUpCause::HostUnavailable { .. } | GiveUpCause::FilterFailed { .. },
                ..
            } => (Stage::Ended { succeeded: false }, before == Stage::Queued),
            Event::TaskFailed { cause: GiveUpCause::Deadlock { .. }, .. } => {
                (Stage::Ended { succeeded: false }, matches!(before, Stage::Queued | Stage::Held))
            }
            Event::TaskFailed { .. } | Event::TaskLost { .. } => (Stage::Ended { succeeded: false }, may_end),
            Event::TaskTimedOut { .. } | Event::TaskCancelled { .. } => {
                (Stage::Ended { succeeded: false }, !matches!(before, Stage::Ended { .. }))
            }
            _ => return,
        };
        *stage = next;
        if !is_legal {
            let event = record.event.name();
            self.found.push(format!("execution {execution} got {event} in state {before:?}"));
        }
    }
}
