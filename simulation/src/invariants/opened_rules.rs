//! The rules under which each execution is opened, derived from the definitions in the records.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::hosts::{Hosts, RunOn};
use escapement_domain::messages::event::Event;
use escapement_domain::tasks::definition::{Definition, Delivery};
use escapement_domain::tasks::scheduling_rules::{Requirement, SchedulingRules};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::{Step, StepWork};
use escapement_schedule::trigger::Trigger;

/// Every version of every task.
#[derive(Default)]
pub(super) struct OpenedRules {
    versions: BTreeMap<TaskId, BTreeMap<u32, (Arc<SchedulingRules>, Sealed)>>,
}

impl OpenedRules {
    /// Reads the next event. Returns the rules of the execution that it opens, if it opens one.
    pub(super) fn follow(&mut self, event: &Event) -> Option<Arc<SchedulingRules>> {
        match event {
            Event::TaskCreated { task, rules, definition, .. } => self.add(*task, 1, rules, definition),
            Event::TaskUpdated { task, version, rules, definition, .. } => {
                self.add(*task, *version, rules, definition);
            }
            Event::TaskScheduled {
                task, task_version, occurrence: Occurrence::Step { step, .. }, ..
            } => {
                let workflow = self.definition(*task, *task_version)?;
                return Some(Arc::new(of_step(&workflow, workflow.steps().get(usize::from(*step))?)));
            }
            // A lent occurrence has the rules under which it was lent, and is never repeated.
            Event::TaskScheduled { task, task_version, .. } if event.lent().is_some() => {
                let (rules, _) = self.versions.get(task)?.get(task_version)?;
                return Some(Arc::new(SchedulingRules {
                    delivery: Delivery::AtMostOnce,
                    ..SchedulingRules::clone(rules)
                }));
            }
            Event::TaskScheduled { task, task_version, .. }
            | Event::TaskReopened { task, task_version, .. } => {
                // Only a retried workflow keeps the definition that it had.
                let versions = self.versions.get(task)?;
                let kept = versions.get(task_version).filter(|(rules, _)| rules.is_workflow());
                return kept.or(versions.values().next_back()).map(|(rules, _)| rules.clone());
            }
            _ => {}
        }
        None
    }

    /// A version of a task's definition.
    pub(super) fn definition(&self, task: TaskId, version: u32) -> Option<Definition> {
        self.versions.get(&task)?.get(&version)?.1.open_definition().ok()
    }

    fn add(&mut self, task: TaskId, version: u32, rules: &SchedulingRules, definition: &Sealed) {
        self.versions.entry(task).or_default().insert(version, (Arc::new(rules.clone()), definition.clone()));
    }
}

/// A step has its own claims, and the workflow's retry policy unless it has one.
fn of_step(workflow: &Definition, step: &Step) -> SchedulingRules {
    match &step.work {
        StepWork::Approval(approval) => SchedulingRules {
            requirement: Requirement::Approval { since: Since },
            execution_timeout: approval.expires,
            claims: None,
            ..SchedulingRules::of(workflow)
        },
        StepWork::Call(..) => {
            SchedulingRules { execution_timeout: None, claims: None, ..SchedulingRules::of(workflow) }
        }
        StepWork::Action(action) => SchedulingRules::of(&Definition {
            retry: step.retry.unwrap_or(workflow.retry),
            max_losses: if step.retry.is_some() { step.max_losses } else { workflow.max_losses },
            delivery: step.options.delivery.unwrap_or(workflow.delivery),
            timeout: step.timeout.unwrap_or(workflow.timeout),
            resources: step.resources.clone(),
            // The step is the execution on one host, not the run on each.
            hosts: workflow.hosts_of(step).map(|hosts| Box::new(Hosts { run: RunOn::One, ..hosts.clone() })),
            ..Definition::new("step", Trigger::Manual, action.clone())
        }),
    }
}
