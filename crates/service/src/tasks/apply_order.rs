//! Orders task changes so that no intermediate state has a cycle or a missing task that the final state does
//! not have.
//!
//! A task is written after all its transitive predecessors, including those reached through unchanged tasks.
//! The tasks that it calls or waits for count as predecessors. Deletions come last, and a task is deleted before its predecessors.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_actors::intent::TaskChangeRequest;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::Task;
use escapement_formats::json::ValidationError;
use escapement_schedule::trigger::Trigger;
use escapement_task_files::tasks::placed_calls;

use crate::Caller;

type Item = (Arc<str>, TaskChangeRequest);

/// The tasks as they will be after the changes.
struct PlannedState<'a> {
    changes: BTreeMap<TaskId, Item>,
    state: &'a ClusterState,
    caller: &'a Caller,
}

/// Orders the changes, or reports a cycle that they would create.
pub(crate) fn ordered(
    items: Vec<Item>,
    state: &ClusterState,
    caller: &Caller,
) -> Result<Vec<Item>, ValidationError> {
    let tasks: Vec<TaskId> = items.iter().map(|(_, change)| change.task()).collect();
    let mut planned =
        PlannedState { changes: tasks.iter().copied().zip(items).collect_tree(), state, caller };
    let by_trigger =
        predecessors_first(&tasks, |task| planned.after(task)).map_err(|it| planned.cycle_error(it))?;
    let has_other_links =
        |task: &TaskId| !planned.calls(*task).is_empty() || !planned.waits(*task).is_empty();
    let order = if by_trigger.iter().any(has_other_links) {
        predecessors_first(&tasks, |task| planned.calls(task))
            .map_err(|cycle| planned.call_cycle_error(&cycle))?;
        // A task may run after one that calls it, if both exist already.
        predecessors_first(&tasks, |task| {
            [planned.after(task), planned.calls(task), planned.waits(task)].concat()
        })
        .unwrap_or(by_trigger)
    } else {
        by_trigger
    };
    let items = order.iter().filter_map(|task| planned.changes.remove(task));
    let (mut written, deleted): (Vec<Item>, Vec<Item>) =
        items.partition(|(_, change)| change.definition().is_some());
    written.extend(deleted.into_iter().rev());
    Ok(written)
}

impl PlannedState<'_> {
    fn present(&self, task: TaskId) -> Option<&Task> {
        self.state.task(self.state.tenant_number(self.caller.tenant())?, task)
    }

    fn after(&self, task: TaskId) -> Vec<TaskId> {
        let written = self.changes.get(&task).and_then(|(_, change)| change.definition());
        match written.map(|definition| &definition.trigger) {
            Some(trigger) => trigger.awaited().to_vec(),
            None => {
                let after = self.present(task).and_then(|task| task.rules.after.as_ref());
                after.map_or_else(Vec::new, |after| after.tasks.to_vec())
            }
        }
    }

    fn calls(&self, task: TaskId) -> Vec<TaskId> {
        match self.changes.get(&task).and_then(|(_, change)| change.definition()) {
            Some(definition) => placed_calls(definition).map(|(_, call)| call.task).collect(),
            None => self.present(task).iter().flat_map(|task| &task.rules.calls).copied().collect(),
        }
    }

    fn waits(&self, task: TaskId) -> Vec<TaskId> {
        let mut awaited: Vec<_> = match self.changes.get(&task).and_then(|(_, change)| change.definition()) {
            Some(definition) => definition.awaited_tasks().collect(),
            None => self.present(task).iter().flat_map(|task| self.state.awaited_by_date(task)).collect(),
        };
        awaited.retain(|other| *other != task);
        awaited
    }

    fn call_cycle_error(&self, cycle: &[TaskId]) -> ValidationError {
        let mut written = cycle.iter().filter_map(|task| self.changes.get(task));
        let pointer = written.find_map(|(pointer, change)| {
            let (place, _) =
                placed_calls(change.definition()?).find(|(_, call)| cycle.contains(&call.task))?;
            Some(format!("{pointer}{place}/task"))
        });
        let names: Vec<String> = cycle.iter().chain(cycle.first()).map(|task| self.name(*task)).collect();
        let detail = format!("the calls form a cycle: {}", names.join(" calls "));
        ValidationError { pointer: pointer.unwrap_or_default(), detail }
    }

    /// The task's name, if the caller may see it.
    fn name(&self, task: TaskId) -> String {
        let written = self.changes.get(&task).and_then(|(_, change)| change.definition());
        let present = self.present(task).and_then(|task| self.caller.name_of(task));
        let name = written.map(|definition| self.caller.name_in(definition)).or(present);
        name.map_or_else(|| "a task that you may not read".into(), |name| format!("`{name}`"))
    }

    /// Reports a cycle at the first written task in it. The existing state has no cycles, so there is one.
    fn cycle_error(&self, mut cycle: Vec<TaskId>) -> ValidationError {
        let written =
            |task: &TaskId| self.changes.get(task).filter(|(_, change)| change.definition().is_some());
        let first = cycle.iter().position(|task| written(task).is_some());
        cycle.rotate_left(first.unwrap_or(0));
        cycle.extend(cycle.first().copied());
        let pointer = match &cycle[..] {
            [first, next, ..] => {
                let place = self.after(*first).iter().position(|task| task == next).unwrap_or(0);
                written(first).map(|(pointer, change)| {
                    let is_list =
                        change.definition().is_some_and(|it| matches!(it.trigger, Trigger::Schedules { .. }));
                    format!("{pointer}{}", super::references::awaited_pointer(is_list, place))
                })
            }
            _ => None,
        };
        let names: Vec<String> = cycle.iter().map(|task| self.name(*task)).collect();
        let detail = format!("the tasks form a dependency cycle: {}", names.join(" after "));
        ValidationError { pointer: pointer.unwrap_or_default(), detail }
    }
}

/// Sorts `tasks` and their transitive predecessors topologically, or returns a cycle in which each task runs
/// after the next.
pub(super) fn predecessors_first(
    tasks: &[TaskId],
    after: impl Fn(TaskId) -> Vec<TaskId>,
) -> Result<Vec<TaskId>, Vec<TaskId>> {
    let mut order = Vec::new();
    let mut begun = BTreeSet::new();
    let mut done = BTreeSet::new();
    for first in tasks {
        // The depth-first stack: each task with its unvisited predecessors.
        let mut stack: Vec<(TaskId, Vec<TaskId>)> = Vec::new();
        let mut next = Some(*first);
        loop {
            match next {
                Some(task) if done.contains(&task) => {}
                Some(task) if begun.insert(task) => stack.push((task, after(task))),
                Some(task) => {
                    return Err(stack.iter().map(|(met, _)| *met).skip_while(|met| *met != task).collect());
                }
                None => {
                    let finished = stack.pop().map(|(task, _)| task);
                    done.extend(finished);
                    order.extend(finished);
                }
            }
            let Some((_, left)) = stack.last_mut() else { break };
            next = left.pop();
        }
    }
    Ok(order)
}
