//! Keeps a limited caller from taking the name of a task that is hidden from them.
//!
//! The state machine refuses a taken name too, but its rejection names the task. Slugs of monitors need not be unique, and a second
//! monitor with a slug breaks every ping that uses it.

use escapement_base::identifier::TaskId;
use escapement_domain::monitoring::monitor::{grace_of, slug_of};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;
use escapement_formats::json::{ValidationError, shown};

use super::TaskService;
use crate::context::caller::Caller;

impl TaskService<'_> {
    /// Refuses a name that a hidden task has, unless the task `replaced` has it too. For a monitor, the same holds for its slug.
    pub(super) fn refused_name(
        self,
        caller: &Caller,
        replaced: Option<TaskId>,
        name: &str,
        definition: &Definition,
        pointer: &str,
    ) -> Option<ValidationError> {
        if !caller.is_limited() {
            return None;
        }

        let tenant = self.tenant_number(caller.tenant())?;
        let is_monitor = grace_of(&SchedulingRules::of(definition)).is_some();
        let has_hidden_slug = |state: &ClusterState| {
            let monitors = Vec::from_iter(state.monitors().with_slug(tenant, &slug_of(name)));
            replaced.is_none_or(|id| !monitors.contains(&id))
                && monitors.iter().filter_map(|id| state.task(tenant, *id)).any(|task| !caller.reaches(task))
        };
        let has_hidden_namesake = |state: &ClusterState| {
            replaced.is_none_or(|id| !state.tasks_named(tenant, name).any(|task| task.id == id))
                && state.tasks_named(tenant, name).any(|task| !caller.reaches(task))
        };
        let taken = if self.deps.replica.read(has_hidden_namesake) {
            "name"
        } else if is_monitor && self.deps.replica.read(has_hidden_slug) {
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
}
