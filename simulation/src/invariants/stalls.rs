//! The invariant *independent* for rollouts in batches: a silent host makes no occurrence skip, and its attempt is given up
//! only while a run is held.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::hosts::AgentEvent;
use escapement_domain::messages::event::{Event, RequeueCause, SkipReason};
use escapement_domain::starts::StartEvent;

use crate::evidence::{Evidence, Violation};

/// The open executions of one task.
#[derive(Default)]
struct OpenWork {
    held_runs: BTreeSet<ExecutionId>,
    /// The other runs.
    runs: BTreeSet<ExecutionId>,
    /// The steps, each with whether it is unreachable.
    steps: BTreeMap<ExecutionId, bool>,
}

impl OpenWork {
    /// Returns the problem of an event, if it has one.
    fn read(&mut self, event: &Event) -> Option<String> {
        let execution = event.execution()?;
        match event {
            Event::TaskScheduled { .. } if execution.is_step() => drop(self.steps.insert(execution, false)),
            Event::TaskScheduled { held: true, .. } => drop(self.held_runs.insert(execution)),
            Event::TaskScheduled { .. } | Event::TaskReopened { .. } | Event::TaskReleased { .. }
                if !execution.is_step() =>
            {
                self.held_runs.remove(&execution);
                self.runs.insert(execution);
            }
            _ if matches!(event.start_event(), Some(StartEvent::Yielded { .. })) => {
                self.runs.remove(&execution);
                self.held_runs.insert(execution);
            }
            Event::Agent(AgentEvent::Contact { is_reachable, .. }, _) => {
                self.steps.entry(execution).and_modify(|it| *it = !is_reachable);
            }
            Event::TaskSkipped { reason: SkipReason::Overlap, .. } if !execution.is_step() => {
                let is_stalled = !self.steps.is_empty() && self.steps.values().all(|it| *it);
                return (is_stalled && self.runs.len() == 1 && self.held_runs.is_empty())
                    .then(|| format!("{execution} is skipped because of a silent host"));
            }
            Event::TaskLost { cause: RequeueCause::Stalled { .. }, .. } => {
                let is_unreachable = self.steps.remove(&execution) == Some(true);
                return (!is_unreachable || self.held_runs.is_empty())
                    .then(|| format!("{execution} is given up although it holds up no run"));
            }
            Event::TaskCompleted { .. }
            | Event::TaskFailed { .. }
            | Event::TaskTimedOut { .. }
            | Event::TaskCancelled { .. }
            | Event::TaskLost { .. } => {
                self.steps.remove(&execution);
                self.runs.remove(&execution);
                self.held_runs.remove(&execution);
            }
            _ => {}
        }
        None
    }
}

/// Checks every task with batches.
pub(super) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let mut tasks: BTreeMap<TaskId, OpenWork> = BTreeMap::new();
    let mut found = Vec::new();
    for event in evidence.records.iter().map(|record| &record.event) {
        if let Event::TaskCreated { task, definition, .. } = event
            && definition
                .open_definition()
                .is_ok_and(|it| it.hosts.is_some_and(|hosts| !hosts.batch.is_empty()))
        {
            tasks.insert(*task, OpenWork::default());
        }
        let problem = event.task().and_then(|task| tasks.get_mut(&task)?.read(event));
        found.extend(problem.map(|detail| Violation { invariant: "independent", detail }));
    }
    found
}
