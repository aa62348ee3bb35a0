//! Keeps a limited caller from taking the name of a task that is hidden from them.
//!
//! Names need not be unique, but a second task with a name breaks every apply, start and ping that uses it. Does not contain: a
//! rule of the replicated state, so two tasks that are saved at the same moment can still get the same name.

use escapement_domain::identifier::{TaskId, TenantId};
use escapement_domain::monitor::{grace_of, slug_of};
use escapement_domain::replica::Replica;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::rules::Rules;
use escapement_formats::json::{ValidationError, shown};

use super::TaskService;
use super::listing::{SCAN_BATCH, TaskFilter};
use crate::caller::Caller;

impl TaskService<'_> {
    /// Refuses a name that a hidden task has, unless the task `replaced` has it too. For a monitor, the same holds for its slug.
    pub(super) fn refused_name(
        self,
        caller: &Caller,
        replaced: Option<TaskId>,
        definition: &Definition,
        pointer: &str,
    ) -> Option<ValidationError> {
        if !caller.is_limited() {
            return None;
        }

        let tenant = self.tenant_number(caller.tenant())?;
        let name = &definition.name;
        let is_monitor = grace_of(&Rules::of(definition)).is_some();
        let has_hidden_slug = |replica: &Replica| {
            let monitors = Vec::from_iter(replica.monitors().with_slug(tenant, &slug_of(name)));
            replaced.is_none_or(|id| !monitors.contains(&id))
                && monitors
                    .iter()
                    .filter_map(|id| replica.task(tenant, *id))
                    .any(|task| !caller.reaches(task))
        };
        let taken = if self.has_hidden_namesake(caller, tenant, replaced, name) {
            "name"
        } else if is_monitor && self.deps.machine.read(has_hidden_slug) {
            "slug"
        } else {
            return None;
        };

        let detail = format!(
            "`{}` has the same {taken} as a task that you cannot see; choose another name",
            shown(name)
        );
        Some(ValidationError { pointer: format!("{pointer}/name"), detail })
    }

    fn has_hidden_namesake(
        self,
        caller: &Caller,
        tenant: TenantId,
        replaced: Option<TaskId>,
        name: &str,
    ) -> bool {
        let filter = TaskFilter { name: Some(name.to_owned()), ..TaskFilter::default() };
        let replaced = replaced.and_then(|id| self.find_task(caller.tenant(), id));
        if replaced.is_some_and(|task| filter.fits(&task)) {
            return false;
        }

        let mut is_found = false;
        let mut after = None;
        loop {
            after = self.deps.machine.read(|replica| {
                replica.scan_candidates(tenant, after, &filter.wanted(), SCAN_BATCH, |task| {
                    is_found = filter.fits(task) && !caller.reaches(task);
                    !is_found
                })
            });
            if after.is_none() {
                return is_found;
            }
        }
    }
}
