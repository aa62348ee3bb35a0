//! The index from event name to listening tasks. It is derived from the tasks and is not part of a snapshot.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};

use crate::state::footprint::{Counted, account};
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::state::Task;

/// The tasks that listen, with their slots, by tenant and by the name of the event.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listeners(Counted<(TenantId, Arc<str>), BTreeMap<TaskId, u32>>);

account! {
    Listeners {
        counted: 0;
    }
}

impl Listeners {
    /// Builds the index from all tasks.
    pub(crate) fn of<'a>(tasks: impl Iterator<Item = &'a Task>) -> Self {
        let mut listeners = Self::default();
        tasks.for_each(|task| listeners.add(task));
        listeners
    }

    /// Adds a listening task.
    pub(crate) fn add(&mut self, task: &Task) {
        let Some(listens) = &task.rules.listens else { return };
        for listening in listens.all() {
            let key = (task.tenant, listening.name.clone());
            self.0.entry(key).or_default().insert(task.id, task.slot);
        }
    }

    /// Removes a task that listened under these rules.
    pub(crate) fn remove(&mut self, tenant: TenantId, task: TaskId, rules: &SchedulingRules) {
        let Some(listens) = &rules.listens else { return };
        for listening in listens.all() {
            let key = (tenant, listening.name.clone());
            let Some(tasks) = self.0.get_mut(&key) else { continue };
            tasks.remove(&task);
            if tasks.is_empty() {
                self.0.remove(&key);
            }
        }
    }

    /// The tasks that listen to an event, after one of them, with their slots.
    pub(crate) fn after(
        &self,
        tenant: TenantId,
        name: &Arc<str>,
        after: Option<TaskId>,
    ) -> impl Iterator<Item = (TaskId, u32)> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let listening = self.0.get(&(tenant, name.clone()));
        let tasks = listening.into_iter().flat_map(move |tasks| tasks.range((from, Bound::Unbounded)));
        tasks.map(|(task, slot)| (*task, *slot))
    }
}
