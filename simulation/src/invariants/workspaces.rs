//! The invariants of workspaces.
//!
//! *one-directory*: a step that shares the workspace starts only on the host on which the set-up last succeeded, and no set-up
//! discards the files of a step that a retry keeps. A `finally` step goes elsewhere, and a step fails for a lost workspace, only
//! while that host is offline. *one-commit*: all steps of a run have the same commit, in every round.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::state::{Holder, Occurrence};
use escapement_domain::hosts::AgentEvent;
use escapement_domain::messages::event::Event;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::{Step, WorkflowEvent, Workspace};

use super::opened_rules::OpenedRules;
use super::workflows::{Checked, ensure};
use crate::evidence::{Evidence, Violation};

#[derive(Default)]
struct Run {
    /// The host of the set-up's latest attempt, and whether that has succeeded.
    host: Arc<str>,
    is_prepared: bool,
    commit: Option<Sealed>,
    /// The steps that have succeeded in the directory, and still count.
    writers: BTreeSet<u16>,
}

#[derive(Default)]
struct Checker {
    definitions: OpenedRules,
    offline: BTreeSet<Arc<str>>,
    steps: BTreeMap<ExecutionId, (ExecutionId, u16, Step)>,
    runs: BTreeMap<ExecutionId, Run>,
}

pub(super) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let mut checker = Checker::default();
    let found = evidence.records.iter().filter_map(|record| checker.read(&record.event).err());
    found.map(|(invariant, detail)| Violation { invariant, detail }).collect()
}

impl Checker {
    fn read(&mut self, event: &Event) -> Checked {
        self.definitions.follow(event);
        match event {
            Event::Agent(AgentEvent::Connection { name, is_online: true }, _) => {
                _ = self.offline.remove(name)
            }
            Event::Agent(AgentEvent::Connection { name, .. }, _) => _ = self.offline.insert(name.clone()),
            Event::TaskScheduled {
                task,
                task_version,
                execution,
                occurrence: Occurrence::Step { run, step, .. },
                ..
            } => {
                if let Some(task) =
                    self.definitions.definition(*task, *task_version).filter(|it| it.workspace().is_some())
                {
                    self.steps.insert(*execution, (*run, *step, task.steps()[usize::from(*step)].clone()));
                }
            }
            Event::Workflow(WorkflowEvent::WorkflowResumed { run, kept, .. }, _) => {
                self.runs
                    .entry(*run)
                    .or_default()
                    .writers
                    .retain(|step| kept.iter().any(|it| it.step == *step));
            }
            _ => {}
        }
        self.check_step(event)
    }

    fn check_step(&mut self, event: &Event) -> Checked {
        let Some((id, position, step)) = event.execution().and_then(|it| self.steps.get(&it)) else {
            return Ok(());
        };
        let run = self.runs.entry(*id).or_default();
        let is_lost = !run.is_prepared || self.offline.contains(&run.host);

        match event {
            Event::TaskScheduled { .. } if *position == 0 => {
                run.is_prepared = false;
                ensure(run.writers.is_empty(), "one-directory", || {
                    format!("run {id} discards the files of {:?}", run.writers)
                })
            }
            Event::TaskStarted { holder: Holder::Agent { name, .. }, .. } if *position == 0 => {
                run.host = name.clone();
                Ok(())
            }
            Event::TaskStarted { holder: Holder::Agent { name, .. }, .. } => {
                let is_placed = run.is_prepared && (*name == run.host || !step.shares_workspace());
                ensure(is_placed || step.is_finally && is_lost, "one-directory", || {
                    format!(
                        "`{}` of run {id} starts on {name}, without the workspace on {}",
                        step.name, run.host
                    )
                })
            }
            Event::TaskFailed { ended, .. }
                if ended.error.as_ref().is_some_and(|it| it.starts_with(Workspace::LOST)) =>
            {
                ensure(is_lost, "one-directory", || {
                    format!("run {id} gives up on {}, which is online", run.host)
                })
            }
            Event::TaskCompleted { result, .. } => {
                run.is_prepared |= *position == 0;
                run.writers.extend((step.shares_workspace() && !step.is_finally).then_some(*position));
                run.commit = run.commit.take().or_else(|| result.clone());
                ensure(*result == run.commit || !run.is_prepared, "one-commit", || {
                    format!("`{}` of run {id} has another commit", step.name)
                })
            }
            _ => Ok(()),
        }
    }
}
