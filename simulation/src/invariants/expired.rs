//! The cluster deletes a task only if it has `delete_after`, and only that long after its occurrence has ended. No such
//! task is left at the end.

use std::collections::BTreeMap;

use escapement_domain::messages::event::Event;

use super::task_history::TaskHistories;
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let (mut delays, mut due, mut found) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
    for record in &evidence.records {
        let at = record.header.at;
        match &record.event {
            Event::TaskCreated { task, rules, .. } => {
                delays.extend(rules.delete_after.map(|delay| (task, delay)))
            }
            Event::TaskCompleted { task, .. }
            | Event::TaskFailed { task, .. }
            | Event::TaskTimedOut { task, .. }
            | Event::TaskLost { task, .. }
            | Event::TaskSkipped { task, .. } => {
                due.extend(delays.get(task).map(|delay| (task, at.plus(*delay))))
            }
            Event::TaskMissed { task, last, .. } => {
                due.extend(delays.get(task).map(|delay| (task, last.plus(*delay))))
            }
            Event::TaskDeleted { task, .. } => {
                let due = due.remove(task);
                if record.header.command.is_none() && due.is_none_or(|due| at < due) {
                    found.push(format!("task {task} was deleted at {at}, but expires at {due:?}"));
                }
            }
            _ => {}
        }
    }
    found.extend(due.iter().map(|(task, due)| format!("task {task} expired at {due}, but was not deleted")));
    found
}
