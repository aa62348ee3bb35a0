//! *requesters*: a workflow excludes from its approvals everybody who has asked for its run, or for the chain that leads to it.
//!
//! The model reads only the actors of records, and never the requesters that they name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{CommandId, ExecutionId};
use escapement_domain::executions::state::{Holder, Occurrence};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::workflows::WorkflowEvent;

use crate::evidence::Violation;

type Users = BTreeSet<Arc<str>>;

/// Checks each start of a workflow.
pub(super) fn violations(records: &[Record]) -> Vec<Violation> {
    let mut senders: BTreeMap<CommandId, Arc<str>> = BTreeMap::new();
    let mut expected: BTreeMap<ExecutionId, Users> = BTreeMap::new();
    let mut recorded: BTreeMap<ExecutionId, Users> = BTreeMap::new();
    let mut found = Vec::new();

    for record in records {
        let actor = Some(record.header.actor.clone()).filter(|actor| !actor.is_empty());
        senders.extend(record.header.command.zip(actor.clone()));
        match &record.event {
            event if event.execution().is_some_and(|id| id.is_step()) => {}
            Event::TaskScheduled { execution, occurrence, binding, .. }
            | Event::TaskSkipped { execution, occurrence, binding, .. } => {
                let mut users = Users::from_iter(actor);
                match occurrence {
                    Occurrence::After { run, .. } => {
                        users.extend(expected.get(run).into_iter().flatten().cloned())
                    }
                    Occurrence::Event(command) | Occurrence::Backfill { backfill: command, .. } => {
                        users.extend(senders.get(command).cloned());
                    }
                    _ => {}
                }
                expected.insert(*execution, users);
                if matches!(record.event, Event::TaskScheduled { .. }) {
                    recorded.insert(
                        *execution,
                        binding.as_ref().map(|it| it.requesters.clone()).unwrap_or_default(),
                    );
                }
            }
            Event::TaskReopened { execution, binding, .. } => {
                expected.entry(*execution).or_default().extend(actor);
                // A run that has begun before takes its requesters from the record of its resumption.
                let bound = binding.iter().flat_map(|it| &it.requesters).cloned();
                recorded.entry(*execution).or_insert_with(|| bound.collect());
            }
            Event::Workflow(WorkflowEvent::WorkflowResumed { run, requesters, .. }, _) => {
                recorded.insert(*run, requesters.iter().cloned().collect());
            }
            Event::TaskStarted { execution, holder: Holder::Cluster { .. }, .. } => {
                let excluded = recorded.remove(execution).unwrap_or_default();
                let missing =
                    expected.get(execution).into_iter().flatten().find(|user| !excluded.contains(*user));
                found.extend(missing.map(|user| Violation {
                    invariant: "requesters",
                    detail: format!("{user} has asked for run {execution}, and could approve it"),
                }));
            }
            Event::TaskCancelled { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. } => drop(recorded.remove(execution)),
            _ => {}
        }
    }
    found
}
