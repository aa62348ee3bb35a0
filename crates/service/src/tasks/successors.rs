//! Completes the `after` triggers that a request saves, and keeps a change of zone from leaving a successor behind.
//!
//! Invariant: a definition does not depend on which tasks its author can see. Only the wording of an error does.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::TaskId;
use escapement_domain::tasks::definition::Definition;
use escapement_formats::json::{Node, ValidationError};
use escapement_task_files::tasks::{TaskNames, complete_successor, loses_inherited_zone, zone_of};

use super::TaskService;
use crate::context::caller::Caller;
use crate::tasks::date_checks::PlannedTasks;

/// The definitions that a request has planned so far; `None` for a task that is invalid, or whose turn has not come.
pub(crate) type EarlierTasks = BTreeMap<TaskId, Option<Definition>>;

/// What a request knows about the tasks that a definition refers to.
#[derive(Clone, Copy)]
pub(crate) struct OtherTasks<'a> {
    pub(crate) names: &'a TaskNames,
    pub(crate) earlier: &'a EarlierTasks,
}

impl TaskService<'_> {
    /// Fills in the defaults that come from predecessors. `replaced` is the task itself, if it exists.
    pub(super) fn complete_trigger(
        self,
        caller: &Caller,
        replaced: Option<TaskId>,
        definition: &mut Definition,
        node: Node<'_>,
        pointer: &str,
        earlier: &EarlierTasks,
    ) -> Result<(), Vec<ValidationError>> {
        let has_read_hidden = Cell::new(false);
        let find = |id| {
            // Such a cycle is refused later, with its path.
            if Some(id) == replaced {
                return None;
            }
            if let Some(planned) = earlier.get(&id) {
                return planned.clone();
            }
            let task = self.find_task(caller.tenant(), id)?;
            has_read_hidden.set(has_read_hidden.get() || !caller.reaches(&task));
            caller.definition_for_checks(&task)
        };

        // A predecessor that does not exist is refused later too.
        let Err(mut errors) = complete_successor(definition, node, &find, self.now()) else { return Ok(()) };
        for error in &mut errors {
            if has_read_hidden.get() {
                error.detail = if error.pointer.ends_with("/by") {
                    "these tasks cannot be joined by date. To pair their outcomes in the order in which they arrive, \
                     write `by: order`"
                        .into()
                } else {
                    "this task cannot inherit a zone; name one with `timezone`".into()
                };
            }
            error.pointer.insert_str(0, pointer);
        }
        Err(errors)
    }

    /// Refuses a new zone for the task `id` if a successor has inherited the old one. The successors that are `saved`
    /// with it have just been completed, so they have followed or named their own.
    pub(super) fn stale_zone_error(
        self,
        caller: &Caller,
        id: TaskId,
        planned: &PlannedTasks<'_>,
        saved: &dyn Fn(TaskId) -> bool,
        pointer: &str,
    ) -> Option<ValidationError> {
        let successors = |id| {
            self.deps.replica.read(|state| {
                let tenant = state.tenant_number(caller.tenant());
                Vec::from_iter(tenant.into_iter().flat_map(|it| state.chains().graph().successors(it, id)))
            })
        };
        let mut pending = successors(id);
        if pending.is_empty() {
            return None;
        }

        let before = |id| self.stored_definition(caller, id);
        let after = |id| planned.get(&id).map_or_else(|| before(id), |definition| definition.cloned());
        let zone = zone_of(&after(id)?, &after)?;
        if zone_of(&before(id)?, &before) == Some(zone) {
            return None;
        }

        // A join by date passes the new zone on, so the direct successors are not enough.
        let mut seen = BTreeSet::from_iter(pending.iter().copied());
        while let Some(next) = pending.pop() {
            pending.extend(successors(next).into_iter().filter(|it| seen.insert(*it)));
            let Some(task) = self.find_task(caller.tenant(), next) else { continue };
            let Ok(successor) = task.definition.open_definition() else { continue };
            if saved(next) || !loses_inherited_zone(&successor, &before, &after) {
                continue;
            }

            let detail = if let Some(name) = caller.name_of(&task) {
                format!(
                    "`{name}` has inherited the zone of this task, and would keep its dates in {}; save both in one `apply`, \
                     or first give it `timezone: {zone}`",
                    successor.clock().name()
                )
            } else {
                format!(
                    "a task that you may not read has inherited the zone of this task; ask an administrator to give it \
                     `timezone: {zone}` first"
                )
            };
            return Some(ValidationError { pointer: format!("{pointer}/trigger"), detail });
        }
        None
    }
}
