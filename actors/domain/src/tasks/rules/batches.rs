//! Atomic changes to several tasks in one command.
//!
//! Each change is decided on the result of the previous ones, by the same rules as on its own. After a
//! rejection the state is restored from a copy and the records are dropped. The copy shares the tasks but not
//! their indexes, so its cost grows with the number of tasks; a single change needs no copy.
//!
//! Does not contain: ordering of the changes, which the proposer determines.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::limits::CHANGES_PER_COMMAND_MAX;

use super::names::NameCheck;
use crate::messages::command::{Changed, TaskChange, TaskChanges};
use crate::messages::event::{Event, PauseCause};
use crate::messages::response::{Accepted, Rejection};
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::tasks::decide as task_rules;
use crate::tasks::state::{PauseTerms, Phase};

type Item = (Arc<str>, TaskChange);

impl ApplyContext<'_> {
    pub(crate) fn change_tasks(&mut self, changes: &TaskChanges) -> Result<Accepted, Rejection> {
        let TaskChanges { items, seen, .. } = changes;
        check_limit("changes in one step", items.len(), CHANGES_PER_COMMAND_MAX)?;
        if self.is_any_name_taken(items, *seen) || items.iter().any(|(_, change)| self.is_stale(change)) {
            return Err(Rejection::Overtaken { since: Since });
        }
        self.check_names(items)?;
        self.check_task_quota(items)?;
        let restored = items.iter().filter_map(|(_, change)| match change {
            TaskChange::Restore { new, .. } => Some(new.task),
            _ => None,
        });
        self.check_ended(&restored.collect())?;
        // A single rejected change has recorded nothing, so it needs no rollback.
        let changed = if items.len() > 1 {
            self.atomically(|step| step.apply_changes(items))
        } else {
            self.apply_changes(items)
        };
        Ok(Accepted::Changed(Box::new(changed?)))
    }

    /// Whether a task that was created or changed since `seen` has the name of a new one.
    fn is_any_name_taken(&self, items: &[Item], seen: u64) -> bool {
        let names = items.iter().filter_map(|(_, change)| match change {
            TaskChange::Create(new) | TaskChange::Restore { new, .. } => {
                Some(new.definition.header().ok()?.name)
            }
            TaskChange::Update { .. } | TaskChange::Delete { .. } => None,
        });
        let names: BTreeSet<&str> = names.collect();
        if names.is_empty() || self.replica.revisions <= seen {
            return false;
        }
        let chunks = self.replica.tasks.chunks().iter().filter(|chunk| chunk.revision() > seen);
        chunks
            .flat_map(|chunk| chunk.0.iter().flatten())
            .filter(|task| task.tenant == self.tenant && task.revision > seen)
            .any(|task| task.definition.header().is_ok_and(|header| names.contains(header.name)))
    }

    /// Rejects the first change that gives a task the name of another. The names after all changes count, so that a
    /// task can take the name of one that is deleted or renamed with it.
    fn check_names(&self, items: &[Item]) -> Result<(), Rejection> {
        let written = || {
            items.iter().filter_map(|(pointer, change)| match change {
                TaskChange::Create(new) | TaskChange::Restore { new, .. } => {
                    Some((pointer, new.task, &new.definition))
                }
                TaskChange::Update { task, definition, .. } => Some((pointer, *task, definition)),
                TaskChange::Delete { .. } => None,
            })
        };
        let mut names =
            NameCheck::new(self.replica, self.tenant, written().map(|(.., definition)| definition));
        for (_, change) in items {
            match change {
                TaskChange::Update { task, definition, .. }
                    if !self.replica.keeps_name(self.tenant, *task, definition) =>
                {
                    names.release(*task);
                }
                TaskChange::Delete { task, .. } => names.release(*task),
                _ => {}
            }
        }

        for (pointer, task, definition) in written() {
            names.claim(self.replica, task, definition).map_err(|cause| refused(pointer, cause))?;
        }
        Ok(())
    }

    /// Whether the task has changed since the change was planned.
    fn is_stale(&self, change: &TaskChange) -> bool {
        match change {
            TaskChange::Create(_) => false,
            TaskChange::Restore { new, .. } => self.replica.task(self.tenant, new.task).is_some(),
            TaskChange::Update { task, version, .. } | TaskChange::Delete { task, version } => {
                self.replica.task(self.tenant, *task).is_none_or(|present| present.version != *version)
            }
        }
    }

    /// Rejects the first new task that exceeds the quota. Deleted tasks are credited, although they are
    /// deleted last.
    fn check_task_quota(&self, items: &[Item]) -> Result<(), Rejection> {
        let freed = items.iter().filter(|(_, change)| matches!(change, TaskChange::Delete { .. })).count();
        let new = items
            .iter()
            .filter(|(_, change)| matches!(change, TaskChange::Create(_) | TaskChange::Restore { .. }));
        for (before, (pointer, _)) in new.skip(freed).enumerate() {
            self.check_tasks_quota(self.tenant, before + 1).map_err(|cause| refused(pointer, cause))?;
        }
        Ok(())
    }

    fn apply_changes(&mut self, items: &[Item]) -> Result<Changed, Rejection> {
        let mut changed = Changed::default();
        for (pointer, change) in items {
            self.apply_change(change, &mut changed).map_err(|cause| refused(pointer, cause))?;
        }
        Ok(changed)
    }

    fn apply_change(&mut self, change: &TaskChange, changed: &mut Changed) -> Result<(), Rejection> {
        match change {
            TaskChange::Create(new) => {
                task_rules::is_ever_due(new, self.at)?;
                self.check_references(self.tenant, new.task, &new.rules)?;
                let tenant = self.tenant;
                let owner = self.owner();
                changed.created.push(self.create_validated(tenant, &owner, new)?);
            }
            TaskChange::Restore { new, lineage, .. } => {
                changed.created.push(self.restore_task(new, lineage)?)
            }
            TaskChange::Update { task, rules, definition, next, paused, covers, .. } => {
                self.update(*task, None, rules, definition, *next)?;
                self.cover(*task, covers);
                self.apply_paused_state(*task, *paused);
                changed.updated.push(*task);
            }
            TaskChange::Delete { task, .. } => {
                self.delete(*task, None)?;
                changed.deleted.push(*task);
            }
        }
        Ok(())
    }

    /// Pauses or resumes a task that was just updated, just as a task may be created paused. A finished task
    /// stays finished.
    fn apply_paused_state(&mut self, task: TaskId, paused: Option<bool>) {
        let Some(present) = self.own_task(task).ok().asserted("the task was just updated") else { return };
        let slot = present.slot;
        let event = match (paused, present.phase()) {
            (Some(true), Phase::Active) => {
                Event::TaskPaused { slot, task, cause: PauseCause::Requested, terms: PauseTerms::NONE }
            }
            (Some(false), Phase::Paused) => Event::TaskResumed { slot, task },
            _ => return,
        };
        self.record(self.tenant, event);
    }
}

/// Attributes a rejection to one change. `Overdue` is passed through, because the proposer settles the
/// occurrence and retries.
fn refused(pointer: &Arc<str>, cause: Rejection) -> Rejection {
    match cause {
        Rejection::Overdue { .. } => cause,
        cause => Rejection::ChangeRefused { pointer: pointer.clone(), cause: Box::new(cause), since: Since },
    }
}
