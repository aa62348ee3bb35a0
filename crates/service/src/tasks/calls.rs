//! Checks a definition against the tasks that its steps call, and against the hooks that start it.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_actors::intent::TaskChangeRequest;
use escapement_documents::tasks::{Lint, TaskNames, Warning, zone_warning};
use escapement_domain::braces;
use escapement_domain::identifier::TaskId;
use escapement_domain::start::Way;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::listening::Listening;
use escapement_domain::task::parameter_kinds::ParameterKind;
use escapement_domain::workflow::{Approval, Call, Step};
use escapement_formats::json::{ValidationError, escaped};

use super::TaskService;
use crate::caller::Caller;
use crate::hooks::input::{blind_approval, may_publish};

/// The calls of a definition, each with its JSON Pointer.
pub(super) fn placed_calls(definition: &Definition) -> impl Iterator<Item = (String, &Call)> {
    let steps = definition.action.steps().iter();
    steps.filter_map(|step| Some((format!("/action/steps/{}/call", step.name), step.call()?)))
}

/// Why a task cannot be called, if it has a secret parameter.
fn secret_of_called(called: &Definition) -> Option<String> {
    let name = ParameterKind::Secret.names(&called.parameters).next()?;
    Some(format!(
        "the values of a call are recorded in plain text, so it cannot give `{}` the secret parameter `{name}`",
        called.name
    ))
}

/// Refuses the calls of tasks to which the same request gives a secret parameter.
pub(super) fn secret_calls_among(
    changes: &[(Arc<str>, TaskChangeRequest)],
) -> impl Iterator<Item = ValidationError> {
    let planned = crate::dates::planned_tasks(changes);
    let definitions = changes.iter().filter_map(|(pointer, change)| Some((pointer, change.definition()?)));
    let calls = definitions.flat_map(|(pointer, it)| placed_calls(it).map(move |(_, call)| (pointer, call)));
    calls.filter_map(move |(pointer, call)| {
        Some(ValidationError {
            pointer: pointer.to_string(),
            detail: secret_of_called(planned.get(&call.task).copied()??)?,
        })
    })
}

/// Warns of values that do not match the parameters of a called task, which `find` returns if it exists.
pub fn call_mismatches(definition: &Definition, find: &dyn Fn(TaskId) -> Option<Definition>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (place, call) in placed_calls(definition) {
        let Some(called) = find(call.task) else { continue };
        for name in call.parameters.keys().filter(|name| !called.parameters.contains_key(*name)) {
            let (task, step) = (&called.name, escaped(name));
            warnings.push(format!(
                "{place}/parameters/{step}: `{task}` has no such parameter yet, so the call fails"
            ));
        }
        warnings.extend(secret_of_called(&called).map(|detail| format!("{place}: {detail}")));
        // Only a task that refers to its own run stores its zone for the tasks that it calls.
        let takes_zone = called.extension.offsets.is_some() && !called.has_zone();
        let lacks_zone = takes_zone && definition.extension.offsets.is_none() && !definition.is_in_utc();
        for (name, parameter) in
            called.parameters.iter().filter(|(name, _)| !call.parameters.contains_key(*name))
        {
            if parameter.default.is_none() && parameter.from.as_deref() != Some("/scheduled_at") {
                warnings.push(format!("{place}: `{}` needs a value for its parameter `{name}`", called.name));
            } else if lacks_zone && parameter.default.as_deref().is_some_and(braces::occur_in) {
                warnings.push(format!(
                    "{place}: the default of `{name}` in `{}` cannot have a date in the zone of this task; pass the value, as in \
                     `{name}: \"{{{{run.date}}}}\"`",
                    called.name
                ));
            }
        }
    }
    warnings
}

impl TaskService<'_> {
    /// A call lets everyone who may start this task start the other one, so its author must be allowed to.
    pub(super) fn refused_calls(
        self,
        caller: &Caller,
        definition: &Definition,
        pointer: &str,
        names: &TaskNames,
    ) -> Vec<ValidationError> {
        let refused = |(place, call): (String, &Call)| {
            let detail = match self.find_task(caller.tenant(), call.task).filter(|task| caller.reaches(task))
            {
                Some(task) => match caller.may_start(Way::Call, &task) {
                    Err(error) => format!("you may not start the called task: {error}"),
                    Ok(()) => secret_of_called(&task.definition.open_definition().ok()?)?,
                },
                // The same request creates it.
                None if names.values().any(|tasks| tasks.contains(&call.task)) => return None,
                None => format!("there is no task {}", call.task),
            };
            Some(ValidationError { pointer: format!("{pointer}{place}/task"), detail })
        };
        placed_calls(definition).filter_map(refused).collect()
    }

    /// Warns of values that do not match the parameters of a called task. That task may be about to change too.
    pub(crate) fn call_warnings(self, caller: &Caller, definition: &Definition) -> Vec<String> {
        call_mismatches(definition, &|id| {
            self.find_task(caller.tenant(), id)?.definition.open_definition().ok()
        })
    }

    /// Warns if a task has its dates in another zone than a predecessor.
    pub(crate) fn predecessor_warnings(self, caller: &Caller, definition: &Definition) -> Vec<Warning> {
        let find = |id| {
            self.find_task(caller.tenant(), id)
                .filter(|task| caller.reaches(task))?
                .definition
                .open_definition()
                .ok()
        };
        Lint::TimeZone.each(zone_warning(definition, &find))
    }

    /// Whether a step is an approval that passes `test`, or leads to one through calls.
    #[must_use]
    pub fn leads_to_approval(self, caller: &Caller, step: &Step, test: fn(&Approval) -> bool) -> bool {
        let (mut pending, mut seen) = (Vec::from_iter(step.call().map(|call| call.task)), BTreeSet::new());
        while let Some(id) = pending.pop() {
            let task = seen.insert(id).then(|| self.find_task(caller.tenant(), id)).flatten();
            let Some(Ok(called)) = task.map(|task| task.definition.open_definition()) else { continue };
            if called.action.steps().iter().filter_map(Step::approval).any(test) {
                return true;
            }
            pending.extend(placed_calls(&called).map(|(_, call)| call.task));
        }
        step.approval().is_some_and(test)
    }

    /// Warns that `not_requester` cannot work, because a hook that starts the task does not name its sender.
    pub(crate) fn requester_warning(self, caller: &Caller, definition: &Definition) -> Option<String> {
        let listening = Listening::of(definition)?;
        let step = definition
            .action
            .steps()
            .iter()
            .find(|step| self.leads_to_approval(caller, step, |it| it.not_requester))?;
        let hook = self.deps.machine.read(|replica| {
            let mut hooks = replica.hooks().of(replica.tenant_number(caller.tenant())?);
            let blind = hooks.find(|(_, it)| {
                it.hook.sender.is_none()
                    && listening.all().any(|event| may_publish(&it.hook.event, &event.name))
            });
            blind.map(|(name, _)| name.clone())
        })?;
        Some(blind_approval(&step.name, &hook))
    }
}
