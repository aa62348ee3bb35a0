//! The rule that a task cannot get a name that another task of its tenant has.
//!
//! It applies when a task is created, renamed, or restored after its deletion. Tasks that shared a name before the
//! rule keep it, and a tenant that is moved or restored from a backup is not checked.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::planted::Bug;

use crate::encoding::capability::Capability;
use crate::messages::response::Rejection;
use crate::state::ClusterState;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;

fn name_in(definition: &Sealed) -> Option<&str> {
    Some(definition.header().ok()?.name)
}

impl ClusterState {
    /// The tasks of a tenant that have this name. Only an older format can have created several.
    pub fn tasks_named<'a>(&'a self, tenant: TenantId, name: &'a str) -> impl Iterator<Item = &'a Task> {
        let candidates = self.name_index.candidates(tenant, name).filter_map(|slot| self.tasks.get(slot));
        candidates.filter(move |task| task.tenant == tenant && name_in(&task.definition) == Some(name))
    }

    /// Whether a task exists and has the name in this definition.
    pub(crate) fn keeps_name(&self, tenant: TenantId, task: TaskId, definition: &Sealed) -> bool {
        self.task(tenant, task).is_some_and(|task| name_in(&task.definition) == name_in(definition))
    }
}

/// Checks the names that one command gives to tasks.
pub(crate) struct NameCheck<'c> {
    tenant: TenantId,
    /// The command's names that are promised to tasks which do not have them yet.
    promised: BTreeMap<&'c str, TaskId>,
    /// The tasks that the command deletes or renames.
    released: BTreeSet<TaskId>,
}

impl<'c> NameCheck<'c> {
    /// Prepares the check of these definitions. A committed bulk cannot fail any more, so its names are taken even
    /// before its tasks are created.
    pub(crate) fn new(
        replica: &ClusterState,
        tenant: TenantId,
        definitions: impl IntoIterator<Item = &'c Sealed>,
    ) -> Self {
        let mut promised = BTreeMap::new();
        let mut pending = replica.pending_tasks(tenant).peekable();
        if pending.peek().is_some() {
            let wanted: BTreeSet<&str> = definitions.into_iter().filter_map(name_in).collect();
            for new in pending {
                let name = name_in(&new.definition).and_then(|name| wanted.get(name));
                promised.extend(name.map(|name| (*name, new.task)));
            }
        }
        Self { tenant, promised, released: BTreeSet::new() }
    }

    /// Frees the present name of a task for the other tasks of the command.
    pub(crate) fn release(&mut self, task: TaskId) {
        self.released.insert(task);
    }

    /// Rejects a definition whose name is new to its task and belongs to another.
    pub(crate) fn check(
        &self,
        replica: &ClusterState,
        task: TaskId,
        definition: &Sealed,
    ) -> Result<(), Rejection> {
        if !replica.supports(Capability::UniqueNames)
            || replica.keeps_name(self.tenant, task, definition)
            || Bug::SharedName.is_planted()
        {
            return Ok(());
        }

        let Some(name) = name_in(definition) else { return Ok(()) };
        let present = replica.tasks_named(self.tenant, name).map(|other| other.id);
        let mut holders =
            present.filter(|other| !self.released.contains(other)).chain(self.promised.get(name).copied());
        match holders.find(|holder| *holder != task) {
            Some(holder) => Err(Rejection::NameTaken { name: name.into(), holder, since: Since }),
            None => Ok(()),
        }
    }

    /// As [`NameCheck::check`], for a command that is checked before any of its tasks is stored. The name is then taken.
    pub(crate) fn claim(
        &mut self,
        replica: &ClusterState,
        task: TaskId,
        definition: &'c Sealed,
    ) -> Result<(), Rejection> {
        self.check(replica, task, definition)?;
        self.promised.extend(name_in(definition).map(|name| (name, task)));
        Ok(())
    }
}
