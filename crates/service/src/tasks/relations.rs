//! Checks a definition that is being saved against other tasks and against settings.
//!
//! These checks come after those of the definition itself, because they need every change of the request. An undo
//! restores earlier definitions, and does not make them.

use std::collections::BTreeSet;

use escapement_base::identifier::TaskId;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::listening::Listening;
use escapement_domain::workflows::{Approval, Step};
use escapement_formats::json::ValidationError;
use escapement_schedule::FindCalendar;
use escapement_task_files::tasks::{
    errors_among_others, fleets_of, placed_calls, repeated_fleet_error, repeats_fleet,
};

use super::TaskService;
use crate::context::caller::Caller;
use crate::context::setting_rights::{has_all, label_list};
use crate::tasks::date_checks::PlannedTasks;

/// The direct and indirect callers of a task that are searched for a rollout.
const CALLERS_MAX: usize = 1_000;

/// Returns a task's definition, if it exists.
type FindTask<'a> = &'a dyn Fn(TaskId) -> Option<Definition>;

/// A hook without `sender`, whose deliveries have no requester.
#[derive(Debug)]
pub struct AnonymousHook {
    /// Its name.
    pub name: String,
    /// The event that it publishes, which may have a placeholder.
    pub event: String,
}

/// The errors of a definition among the tasks, calendars and hooks of its files or its cluster.
pub fn relation_errors(
    definition: &Definition,
    find: FindTask<'_>,
    find_calendar: FindCalendar<'_>,
    hooks: &[AnonymousHook],
) -> Vec<ValidationError> {
    let mut errors = errors_among_others(definition, find_calendar, find);
    errors.extend(hooks.iter().filter_map(|hook| {
        let step = step_defeated_by(&hook.event, definition, find)?;
        let detail = format!(
            "despite `not_requester`, the author of a delivery could approve it, because the hook `{}` has no `sender`; \
             set one, such as `/sender/login`",
            hook.name
        );
        Some(ValidationError { pointer: format!("/action/steps/{}", step.name), detail })
    }));
    errors
}

/// The step whose `not_requester` would exclude nobody if a hook without `sender` published this event.
fn step_defeated_by<'d>(event: &str, definition: &'d Definition, find: FindTask<'_>) -> Option<&'d Step> {
    Listening::of(definition)?.all().find(|listening| may_publish(event, &listening.name))?;
    definition.action.steps().iter().find(|step| leads_to_approval(step, |it| it.not_requester, find))
}

fn leads_to_approval(step: &Step, test: fn(&Approval) -> bool, find: FindTask<'_>) -> bool {
    let mut pending = Vec::from_iter(step.call().map(|call| call.task));
    let mut seen = BTreeSet::new();
    while let Some(id) = pending.pop() {
        let Some(called) = seen.insert(id).then(|| find(id)).flatten() else { continue };
        if called.action.steps().iter().filter_map(Step::approval).any(test) {
            return true;
        }
        pending.extend(placed_calls(&called).map(|(_, call)| call.task));
    }
    step.approval().is_some_and(test)
}

impl TaskService<'_> {
    /// The errors of the definition at `pointer`, with the tasks as they will be after the `planned` changes. A task that
    /// is created by itself has no `id` yet.
    pub(super) fn relation_errors(
        self,
        caller: &Caller,
        id: Option<TaskId>,
        definition: &Definition,
        planned: &PlannedTasks<'_>,
        pointer: &str,
    ) -> Vec<ValidationError> {
        let find = |id| match planned.get(&id) {
            Some(definition) => definition.cloned(),
            None => self.stored_definition(caller, id),
        };
        let has_steps = !definition.action.steps().is_empty();
        let hooks = if has_steps { self.anonymous_hooks(caller) } else { Vec::new() };
        let find_calendar = |name: &str| self.schedule_service().stored_calendar(caller, name);
        let mut errors = relation_errors(definition, &find, &find_calendar, &hooks);
        if let Some(rollout) = id.and_then(|id| self.repeating_rollout(caller, id, planned, &find)) {
            let field = if definition.hosts.is_some() { "/hosts" } else { "/action/steps" };
            let detail = repeated_fleet_error(caller.name_in(&rollout), caller.name_in(definition));
            errors.push(ValidationError { pointer: field.into(), detail });
        }

        for (place, name) in definition.notify.iter().enumerate() {
            let detail = match self.notification_labels(caller.tenant(), name) {
                Some(labels) if has_all(&label_list(&definition.labels), &labels) => continue,
                Some(_) => format!(
                    "the notification `{name}` reports only tasks that have its labels; give them to this task, or use \
                     another notification"
                ),
                None => format!(
                    "there is no notification `{name}`, so nobody would be notified; declare it under `notifications:` in \
                     the file, or run `escapement notification put {name}` first"
                ),
            };
            errors.push(ValidationError { pointer: format!("/notify/{place}"), detail });
        }
        errors.iter_mut().for_each(|error| error.pointer.insert_str(0, pointer));
        errors
    }

    /// A stored rollout that calls a task, directly or not, and would repeat its work on all hosts for each host.
    fn repeating_rollout(
        self,
        caller: &Caller,
        task: TaskId,
        planned: &PlannedTasks<'_>,
        find: FindTask<'_>,
    ) -> Option<Definition> {
        let tenant = self.tenant_number(caller.tenant())?;
        let callers_of = |called: TaskId| -> Vec<TaskId> {
            self.deps
                .replica
                .read(|state| state.calling_tasks(tenant, called).take(CALLERS_MAX).map(|it| it.id).collect())
        };
        let mut pending = Vec::from_iter(callers_of(task).into_iter().map(|id| (id, task)));
        if pending.is_empty() {
            return None;
        }
        let fleets = fleets_of(task, find);
        if fleets.is_empty() {
            return None;
        }

        let mut seen = BTreeSet::new();
        for _ in 0..CALLERS_MAX {
            let (id, called) = pending.pop()?;
            let Some(definition) = find(id) else { continue };
            let calls = Vec::from_iter(
                placed_calls(&definition).map(|(_, call)| call).filter(|it| it.task == called),
            );
            // A rollout that the same request saves reports its own calls.
            if !planned.contains_key(&id)
                && calls.iter().any(|call| repeats_fleet(&definition, call, &fleets))
            {
                return Some(definition);
            }
            if !calls.is_empty() && seen.insert(id) {
                pending.extend(callers_of(id).into_iter().map(|outer| (outer, id)));
            }
        }
        None
    }

    /// Whether a step is an approval that passes `test`, or leads to one through calls.
    #[must_use]
    pub fn leads_to_approval(self, caller: &Caller, step: &Step, test: fn(&Approval) -> bool) -> bool {
        leads_to_approval(step, test, &|id| self.stored_definition(caller, id))
    }

    /// The name of a task whose `not_requester` a hook would defeat if it published this event without `sender`.
    pub(crate) async fn task_needing_sender(self, caller: &Caller, event: &str) -> Option<String> {
        let tenant = self.tenant_number(caller.tenant())?;
        let prefix = event.split_once(TYPE_PLACEHOLDER).map_or(event, |(before, _)| before);
        let mut started: Vec<TaskId> = self.deps.replica.read(|state| {
            let listeners = state.listeners_by_prefix(tenant, prefix);
            listeners.filter(|(name, _)| may_publish(event, name)).map(|(_, task)| task).collect()
        });
        started.sort_unstable();
        started.dedup();

        for task in started {
            if let Some(definition) = self.stored_definition(caller, task)
                && step_defeated_by(event, &definition, &|id| self.stored_definition(caller, id)).is_some()
            {
                return Some(caller.name_in(&definition).to_owned());
            }
            // Other requests share this thread.
            tokio::task::coop::consume_budget().await;
        }
        None
    }

    pub(super) fn stored_definition(self, caller: &Caller, id: TaskId) -> Option<Definition> {
        caller.definition_for_checks(&self.find_task(caller.tenant(), id)?)
    }

    fn anonymous_hooks(self, caller: &Caller) -> Vec<AnonymousHook> {
        self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            let hooks = tenant.into_iter().flat_map(|tenant| state.hooks().of(tenant));
            let anonymous = hooks.filter(|(_, stored)| stored.hook.sender.is_none());
            anonymous
                .map(|(name, stored)| AnonymousHook {
                    name: name.to_string(),
                    event: stored.hook.event.to_string(),
                })
                .collect()
        })
    }
}

/// Stands for the sender's event type in the name of the event.
pub(crate) const TYPE_PLACEHOLDER: &str = "{type}";

/// Whether a hook with this `event` can publish an event of this name.
#[must_use]
pub(crate) fn may_publish(pattern: &str, event: &str) -> bool {
    match pattern.split_once(TYPE_PLACEHOLDER) {
        Some((before, after)) => event.strip_prefix(before).is_some_and(|rest| rest.ends_with(after)),
        None => pattern == event,
    }
}
