//! Tasks that may have taken over from a deleted task, although the log does not show that they do its work.
//!
//! A rename leaves no link between two tasks, and it can change everything else too. `undo` starts nothing while such a task has run.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::change::{Saved, Subject};
use escapement_domain::tasks::name::TaskName;
use escapement_domain::tasks::sealed::Sealed;
use escapement_task_files::tasks::definition_json;

use super::LoggedChange;
use super::sequel::STAND_INS_MAX;
use crate::context::error::ServiceError;

/// What a task shares with a deleted one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Shared {
    /// The action, on the same hosts and with the same parameters.
    Work(String),
    Name(TaskName),
    Action(String),
    Trigger(String),
}

/// The name and the traits of a definition. The work comes first.
fn traits_of(definition: &Sealed) -> Result<(TaskName, [Shared; 4]), ServiceError> {
    let definition = definition.open_definition()?;
    let json = definition_json(&definition);
    let traits = [
        Shared::Work(format!("{} {} {}", json["action"], json["hosts"], json["parameters"])),
        Shared::Name(definition.name.clone()),
        Shared::Action(json["action"].to_string()),
        Shared::Trigger(json["trigger"].to_string()),
    ];
    Ok((definition.name, traits))
}

/// The possible successors of the tasks that one change has deleted.
#[derive(Default)]
pub(super) struct Successors {
    deleted: BTreeMap<TaskId, [Shared; 4]>,
    /// For each trait of a deleted task: the other tasks that have it, by their time of creation.
    sharing: BTreeMap<Shared, BTreeSet<(Timestamp, TaskId)>>,
    /// The tasks that the change has created, resumed, or given another action or trigger.
    started: BTreeSet<TaskId>,
    names: BTreeMap<TaskId, TaskName>,
}

impl Successors {
    /// `present` has the current definitions of the tenant's tasks, with their times of creation.
    pub(super) fn of(
        change: &LoggedChange,
        present: &BTreeMap<TaskId, (Timestamp, Sealed)>,
    ) -> Result<Self, ServiceError> {
        let mut successors = Self::default();
        for part in &change.parts {
            let Subject::Task(id) = part.subject else { continue };
            let [before, after] = [&part.before, &part.after].map(|saved| {
                saved.as_ref().and_then(Saved::task).map(|task| traits_of(&task.definition)).transpose()
            });
            match (before?, after?) {
                (Some((_, traits)), _) if part.action == "deleted" => {
                    successors.sharing.extend(traits.iter().map(|it| (it.clone(), BTreeSet::new())));
                    successors.deleted.insert(id, traits);
                }
                (before, after) => {
                    let [was, is] = [&before, &after]
                        .map(|it| it.as_ref().map(|(_, [work, .., trigger])| [work, trigger]));
                    if part.pause == Some(false) || was != is {
                        successors.started.insert(id);
                        successors.names.extend(after.map(|(name, _)| (id, name)));
                    }
                }
            }
        }

        for (id, (created_at, definition)) in present {
            successors.add(*id, *created_at, definition)?;
        }
        Ok(successors)
    }

    /// Adds a definition that a task has had since the change.
    pub(super) fn add(
        &mut self,
        task: TaskId,
        created_at: Timestamp,
        definition: &Sealed,
    ) -> Result<(), ServiceError> {
        if self.deleted.is_empty() || self.deleted.contains_key(&task) {
            return Ok(());
        }

        let (name, traits) = traits_of(definition)?;
        let mut is_needed = self.started.contains(&task);
        for shared in &traits {
            if let Some(tasks) = self.sharing.get_mut(shared) {
                tasks.insert((created_at, task));
                is_needed = true;
            }
        }
        if is_needed {
            self.names.insert(task, name);
        }
        Ok(())
    }

    /// Leaves out a task of the change that is known to replace a particular task.
    pub(super) fn explain(&mut self, task: TaskId) {
        self.started.remove(&task);
    }

    /// The possible successors of a task, with their names; more than [`STAND_INS_MAX`] if there are too many.
    ///
    /// `is_new` says whether a task that was created at a time is recent enough to replace it. Many unrelated tasks share a
    /// trigger, so an older task counts only if it does the same work.
    pub(super) fn of_task(
        &self,
        task: TaskId,
        is_new: &dyn Fn(Timestamp) -> bool,
    ) -> BTreeMap<TaskId, TaskName> {
        let Some(traits) = self.deleted.get(&task) else { return BTreeMap::new() };
        let mut found = Vec::from_iter(self.started.iter().take(STAND_INS_MAX + 1));
        for shared in traits {
            let newest_first = self.sharing[shared].iter().rev().take(STAND_INS_MAX + 1);
            let counts = |created_at: Timestamp| matches!(shared, Shared::Work(_)) || is_new(created_at);
            found.extend(newest_first.take_while(|(created_at, _)| counts(*created_at)).map(|(_, id)| id));
        }
        found
            .into_iter()
            .map(|id| (*id, self.names.get(id).cloned().unwrap_or_else(|| id.to_string().into())))
            .collect_tree()
    }
}
