//! Checks the steps of a workflow against each other and against the rest of the task.
//!
//! A step may refer only to values that are certain to be known when it is decided: the task's parameters, the
//! run's cause, and its ancestors.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use escapement_base::json::Json;
use escapement_base::limits::CONDITIONAL_APPROVALS_MAX;
use escapement_base::template::as_text;
use escapement_domain::executions::state::Status;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::workflows::Step;
use escapement_formats::json::{Field, ValidationErrors, escaped, nearest, shown, suggestion};
use escapement_schedule::trigger::Trigger;

use super::compiler::Unread;
use super::step_reads::{self, Read, Source};
use super::steps::placed_steps;
use super::{TaskNames, http_call, parameters, predecessors, step_order};

/// The statuses that an ancestor can have when a step is decided.
const ENDED: [Status; 6] =
    [Status::Succeeded, Status::Failed, Status::Cancelled, Status::TimedOut, Status::Lost, Status::Skipped];

/// The values that one step may refer to.
struct StepScope<'a> {
    parameters: &'a BTreeMap<String, Parameter>,
    trigger: &'a Trigger,
    task_names: &'a TaskNames,
    steps: &'a [Step],
    ancestors: &'a BTreeSet<&'a str>,
    /// Whether it is decided for each host of a rollout.
    is_by_host: bool,
    unread: &'a Unread,
}

/// Checks a workflow, and replaces the names of predecessors in its conditions with ids.
pub(super) fn check(
    definition: &mut Definition,
    task: &Field<'_>,
    task_names: &TaskNames,
    unread: &Unread,
    errors: &mut ValidationErrors,
) {
    super::approval::check_names(definition, task, errors);
    super::approval::check_readers(definition, task, errors);
    let steps = definition.action.steps();
    if steps.is_empty() {
        return;
    }
    let ancestors = step_order::ancestors(steps);
    let mut conditions = Vec::with_capacity(steps.len());
    let mut approvals = 0;
    for (place, step) in placed_steps(task, steps) {
        let scope = StepScope {
            parameters: &definition.parameters,
            trigger: &definition.trigger,
            task_names,
            steps,
            ancestors: &ancestors[step.name.as_str()],
            is_by_host: definition.is_rollout() && !step.precedes_rollout() || unread.has(&["hosts"]),
            unread,
        };
        let reads = step_reads::of(step);
        for read in &reads {
            // A suggestion costs a comparison with every name, so none is made that would not be reported.
            if errors.len() == errors.reported().len()
                && let Err(detail) = scope.resolve(step, read, &reads)
            {
                errors.add(format!("{place}/{}", read.field), detail);
            }
        }
        conditions.push(scope.condition(step, &place, errors));
        approvals += usize::from(step.approval().is_some() && step.options.expression.is_some());
        if approvals == CONDITIONAL_APPROVALS_MAX + 1 && step.approval().is_some() {
            errors.add(
                format!("{place}/if"),
                format!("at most {CONDITIONAL_APPROVALS_MAX} approvals may have an expression"),
            );
        }
        for pool in step.resources.keys().filter(|pool| definition.resources.contains_key(*pool)) {
            let detail = format!(
                "the workflow holds `{pool}` until its last step ends, so this step could wait for it for ever; name the pool in only one of the two places"
            );
            errors.add(format!("{place}/resources/{pool}"), detail);
        }
        if let Some(action) = step.action() {
            let timeout = step.timeout.unwrap_or(definition.timeout);
            http_call::check_heartbeat_timeout(action, timeout, &format!("{place}/action"), errors);
        }
    }
    if let Action::Workflow { steps, .. } = &mut definition.action {
        steps.iter_mut().zip(&mut conditions).for_each(|(step, condition)| step.condition = take(condition));
    }
}

impl StepScope<'_> {
    /// Returns the step's condition as it is stored, with the ids of predecessors.
    fn condition(&self, step: &Step, place: &str, errors: &mut ValidationErrors) -> BTreeMap<String, String> {
        let mut condition = BTreeMap::new();
        for (pointer, value) in &step.condition {
            let resolved = match self.trigger.awaited() {
                tasks @ [_, ..] if !self.unread.has(&["trigger"]) => {
                    predecessors::resolve_source(pointer, tasks, self.task_names)
                }
                _ => None,
            };
            let detail = match resolved.unwrap_or_else(|| Ok(pointer.clone())) {
                Ok(resolved) if condition.contains_key(&resolved) => {
                    "this value is compared twice".to_owned()
                }
                Ok(resolved) => {
                    condition.insert(resolved, value.clone());
                    continue;
                }
                Err(detail) => detail,
            };
            errors.add(format!("{place}/if/{}", escaped(pointer)), detail);
        }
        condition
    }

    /// Checks one of the `reads` of a step.
    fn resolve(&self, step: &Step, read: &Read, reads: &[Read]) -> Result<(), String> {
        let path = Vec::from_iter(read.path.iter().map(String::as_str));
        let is_event = self.trigger.event().is_some();
        let is_approval = step.approval().is_some();

        Err(match (&path[..], read.source) {
            (["parameters", _, ..], _) if self.unread.lacks("parameters") => return Ok(()),
            (["parameters", name, ..], _) => return parameters::check_declared(name, self.parameters),
            // Its other values are the same in every task, and were checked when it was read.
            (_, Source::Waiting) => return Ok(()),
            (["steps", name, "result", ..], Source::Expression) if is_approval && self.may_fail_unseen(name, reads) => {
                format!(
                    "`{name}` may fail without a result, which must not waive the approval; begin with \
                     `steps['{name}'].status != 'succeeded' ||`"
                )
            }
            (["steps", name, "result", ..], _) => return self.check_ancestor(name),
            (_, Source::Axis) => "a list comes from a step's result: expected `{{steps.NAME.result…}}`".into(),
            (["steps", name, "status"], _) => {
                return self.check_ancestor(name).and_then(|()| read.compared.as_ref().map_or(Ok(()), check_status));
            }
            (["steps", ..], _) => {
                format!("expected {} or {}", read.spelled("steps.NAME.status"), read.spelled("steps.NAME.result.…"))
            }
            (["event" | "tasks", ..], _) if self.unread.has(&["trigger"]) => return Ok(()),
            // Nothing validates a payload, so a misspelt value in it would waive the approval.
            (["event", ..], Source::Expression) if is_approval => {
                "an approval depends only on validated values; declare a parameter with `from: /event/payload/…` and an `enum`".into()
            }
            (["event", "name" | "payload" | "at", ..], _) if is_event => return Ok(()),
            (["event", ..], _) if is_event => {
                format!("an event has only `name`, `payload` and `at`; try {}", read.spelled("event.payload.…"))
            }
            (["event", ..], _) => format!("{} requires a trigger of type `event`", read.spelled("event")),
            (["tasks", ..], _) if self.trigger.awaited().is_empty() => {
                "`/tasks` requires a trigger of type `after`".into()
            }
            (["tasks", _, ..], _) => return Ok(()),
            (["matrix", "host"], Source::Expression) if self.is_by_host => return Ok(()),
            (["matrix", ..], _) => "`if` is decided once for the whole step; to leave out items, use `exclude`".into(),
            (_, Source::Pointer) => {
                "expected a JSON Pointer that begins with `/parameters/NAME`, `/steps/NAME`, `/event` or `/tasks/TASK`".into()
            }
            _ => format!(
                "`{}` has no value; expected `parameters.NAME`, `steps.NAME.…` or `event.…`, or text in quotes",
                shown(&path.join("."))
            ),
        })
    }

    /// Whether a step has `allow_failure`, and an expression does not read its status.
    fn may_fail_unseen(&self, name: &str, reads: &[Read]) -> bool {
        self.steps.iter().any(|step| step.name == name && step.options.allows_failure)
            && !reads.iter().any(|read| read.path.iter().take(3).eq(["steps", name, "status"]))
    }

    fn check_ancestor(&self, name: &str) -> Result<(), String> {
        if self.ancestors.contains(name) {
            return Ok(());
        }
        let names = Vec::from_iter(self.steps.iter().map(|step| step.name.as_str()));
        if names.contains(&name) && self.unread.has(&["needs"]) {
            Ok(())
        } else if names.contains(&name) {
            Err(format!(
                "the step `{name}` does not end before this one; a step can only read those that it `needs`, directly or through others"
            ))
        } else {
            let advice =
                nearest(name, &names).map(|near| format!("; did you mean `{near}`?")).unwrap_or_default();
            Err(format!("`{}` is not a step of this workflow{advice}", shown(name)))
        }
    }
}

fn check_status(value: &Json) -> Result<(), String> {
    let names = ENDED.map(Status::name);
    let found = as_text(value);
    if names.contains(&&*found) {
        return Ok(());
    }
    Err(format!("`{}` is not the status of a step that ended; {}", shown(&found), suggestion(&found, &names)))
}
