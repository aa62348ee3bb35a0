//! Checks the steps of a workflow against each other and against the rest of the task.
//!
//! A step may refer only to values that are certain to be known when it is decided: the task's parameters, the
//! run's cause, and its ancestors.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use escapement_domain::execution::state::Status;
use escapement_domain::json::{self, quoted};
use escapement_domain::limits::CONDITIONAL_APPROVALS_MAX;
use escapement_domain::task::action::Action;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::parameters::Parameter;
use escapement_domain::task::trigger::Trigger;
use escapement_domain::workflow::{Axis, Step};
use escapement_formats::json::{Field, ValidationErrors, escaped, nearest, shown, suggestion};

use super::compiler::Unread;
use super::steps::placed_steps;
use super::{TaskNames, http_call, predecessors, step_order};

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
            trigger: definition.trigger.event().unwrap_or(&definition.trigger),
            task_names,
            steps,
            ancestors: &ancestors[step.name.as_str()],
            is_by_host: definition.is_rollout() && !step.precedes_rollout() || unread.has(&["hosts"]),
            unread,
        };
        conditions.push(scope.condition(step, &place, errors));
        if let Err(detail) = scope.check_expression(step) {
            errors.add(format!("{place}/if"), detail);
        }
        approvals += usize::from(step.approval().is_some() && step.extension.expression.is_some());
        if approvals == CONDITIONAL_APPROVALS_MAX + 1 && step.approval().is_some() {
            errors.add(
                format!("{place}/if"),
                format!("at most {CONDITIONAL_APPROVALS_MAX} approvals may have an expression"),
            );
        }
        for (name, axis) in &step.matrix {
            if let Axis::From(pointer) = axis
                && let Err(detail) = scope.check_axis(pointer)
            {
                errors.add(format!("{place}/matrix/{name}"), detail);
            }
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
    /// Returns the step's condition as it is stored.
    fn condition(&self, step: &Step, place: &str, errors: &mut ValidationErrors) -> BTreeMap<String, String> {
        let mut condition = BTreeMap::new();
        for (pointer, value) in &step.condition {
            let detail = match self.resolve(pointer, value) {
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

    fn check_expression(&self, step: &Step) -> Result<(), String> {
        let Some(expression) = &step.extension.expression else { return Ok(()) };
        for (path, value) in expression.comparisons() {
            if let [root, name, field] = &path[..]
                && root == "steps"
                && field == "status"
            {
                self.resolve(&format!("/steps/{}/status", escaped(name)), &value.to_string())?;
            }
        }

        let paths = expression.paths();
        let reads =
            |name: &str, field: &str| paths.iter().any(|path| path.iter().take(3).eq(["steps", name, field]));
        let mut tolerated =
            self.steps.iter().filter(|other| other.extension.allows_failure && step.approval().is_some());
        if let Some(Step { name, .. }) =
            tolerated.find(|it| reads(&it.name, "result") && !reads(&it.name, "status"))
        {
            return Err(format!(
                "`{name}` may fail without a result, which must not waive the approval; begin with \
                 `steps['{name}'].status != 'succeeded' ||`"
            ));
        }

        for path in &paths {
            let path: Vec<&str> = path.iter().map(String::as_str).collect();
            match (&path[..], self.trigger) {
                (["event", ..], _) if self.unread.has(&["trigger"]) => {}
                (["parameters", name, ..], _) => self.check_parameter(name)?,
                (["steps", name, "status"] | ["steps", name, "result", ..], _) => {
                    self.check_ancestor(name)?
                }
                (["steps", ..], _) => {
                    return Err("expected `steps.NAME.status` or `steps.NAME.result`".into());
                }
                // Nothing validates a payload, so a misspelt value in it would waive the approval.
                (["event", ..], _) if step.approval().is_some() => {
                    return Err("an approval depends only on validated values; declare a parameter with `from: /event/payload/…` \
                                and an `enum`"
                        .into());
                }
                (["event", "name" | "payload" | "at", ..], Trigger::Event { .. }) => {}
                (["event", ..], Trigger::Event { .. }) => {
                    return Err("an event has only `name`, `payload` and `at`; try `event.payload.…`".into());
                }
                (["event", ..], _) => return Err("`event` requires a trigger of type `event`".into()),
                (["matrix", "host"], _) if self.is_by_host => {}
                (["matrix", ..], _) => {
                    return Err(
                        "`if` is decided once for the whole step; to leave out items, use `exclude`".into()
                    );
                }
                _ => {
                    let path = shown(&path.join("."));
                    return Err(format!(
                        "`{path}` has no value; expected `parameters.NAME`, `steps.NAME.…` or `event.…`, or text in quotes"
                    ));
                }
            }
        }
        Ok(())
    }

    /// Checks one comparison, and returns its pointer as it is stored.
    fn resolve(&self, pointer: &str, value: &str) -> Result<String, String> {
        let path = json::steps(pointer).unwrap_or_default();
        let path: Vec<&str> = path.iter().map(String::as_str).collect();
        match (path.as_slice(), self.trigger) {
            (["event" | "tasks", ..], _) if self.unread.has(&["trigger"]) => {}
            (["parameters", name, ..], _) => self.check_parameter(name)?,
            (["steps", name, "status"], _) => {
                self.check_ancestor(name)?;
                if !ENDED.iter().any(|status| quoted(status.name()) == value) {
                    let found = value.trim_matches('"');
                    let advice = suggestion(found, &ENDED.map(Status::name));
                    return Err(format!(
                        "`{}` is not the status of a step that ended; {advice}",
                        shown(found)
                    ));
                }
            }
            (["steps", name, "result", ..], _) => self.check_ancestor(name)?,
            (["steps", ..], _) => {
                return Err("expected `/steps/NAME/status` or `/steps/NAME/result/…`".into());
            }
            (["event", "name" | "payload" | "at", ..], Trigger::Event { .. }) => {}
            (["event", ..], Trigger::Event { .. }) => {
                return Err("an event has only `name`, `payload` and `at`; try `/event/payload/…`".into());
            }
            (["event", ..], _) => return Err("`/event` requires a trigger of type `event`".into()),
            (["tasks", ..], Trigger::After { tasks, .. }) => {
                return predecessors::resolve_source(pointer, tasks, self.task_names)
                    .unwrap_or_else(|| Err("expected `/tasks/TASK/…`".into()));
            }
            (["tasks", ..], _) => return Err("`/tasks` requires a trigger of type `after`".into()),
            (["matrix", ..], _) => {
                return Err("`if` is decided once for the whole step, so it cannot refer to `/matrix`".into());
            }
            _ => {
                let roots = "`/parameters/NAME`, `/steps/NAME`, `/event` or `/tasks/TASK`";
                return Err(format!("expected a JSON Pointer that begins with {roots}"));
            }
        }
        Ok(pointer.to_owned())
    }

    fn check_axis(&self, pointer: &str) -> Result<(), String> {
        let path = json::steps(pointer).unwrap_or_default();
        match path.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
            ["parameters", name, ..] => self.check_parameter(name),
            ["steps", name, "result", ..] => self.check_ancestor(name),
            _ => Err("a list comes from a step's result: expected `{{steps.NAME.result…}}`".into()),
        }
    }

    fn check_parameter(&self, name: &str) -> Result<(), String> {
        if self.parameters.contains_key(name) || self.unread.lacks("parameters") {
            return Ok(());
        }
        let declared: Vec<&str> = self.parameters.keys().map(String::as_str).collect();
        let advice = if declared.is_empty() {
            "declare it in `parameters`".into()
        } else {
            suggestion(name, &declared)
        };
        Err(format!("`{}` is not a parameter of this task; {advice}", shown(name)))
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
