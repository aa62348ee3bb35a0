//! The steps of a workflow: schema, serialization and validation of each step.
//!
//! Does not contain: the order of steps (see `step_order`), or checks that need other fields of the task (see
//! `step_references`).

use std::collections::BTreeMap;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::limits::{MATRIX_PARALLEL_MAX, TIMEOUT_MAX, WORKFLOW_STEPS_MAX};
use escapement_base::timestamp::Span;
use escapement_domain::tasks::action::Action as DomainAction;
use escapement_domain::workflows::{self as domain, StepOptions, StepWork, When, WorkspaceUse};
use escapement_expression::Expression;
use escapement_formats::json::{Field, Fields, Node, Shape, ValidationErrors, raw, read, shown, string_enum};
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::action::{self, Action};
use super::approval::{self, StepApproval};
use super::call::{self, StepCall};
use super::enums::{Delivery, StepWorkspace};
use super::hosts::{self, TaskHosts};
use super::policies::Retry;
use super::task_env::Inherited;
use super::waiting::{self, StepPoll, StepWait};
use super::{TaskNames, ValidationContext, expression, inputs, matrix, names, step_lists, step_order};

/// Maximum length of the name of a step or of an axis, in bytes.
const STEP_NAME_BYTES_MAX: usize = 64;
/// One step of a workflow. It has one of `action`, `approval`, `call` and `wait`. A request may have `script` or `uses` instead, as for a task.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct WorkflowStep {
    /// A human-readable description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    description: String,
    /// The steps that must end first. A request may have a single name.
    #[serde(default)]
    needs: Vec<String>,
    /// Which outcomes of those steps make it run. In a list, a step without it has `none_failed`. Default: `succeeded`.
    #[schema(required = false)]
    when: StepWhen,
    /// It runs only if each JSON Pointer leads to the given value. Pointers begin with `/parameters`, `/steps`,
    /// `/event` or `/tasks`.
    #[serde(rename = "if", default)]
    #[schema(value_type = BTreeMap<String, serde_json::Value>)]
    condition: BTreeMap<String, Option<Box<RawValue>>>,
    /// It runs only if this CEL expression is true. A request may have it as `if`.
    #[serde(skip_serializing_if = "Option::is_none")]
    expression: Option<String>,
    /// Whether its failure counts as a success, except for steps with `when: failed`. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    allow_failure: bool,
    /// Whether its program reboots its host. It then succeeds when the host is back with a new boot id. Default: false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    reboots: bool,
    /// Combinations that its matrix leaves out, each with values for some of the axes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<BTreeMap<String, serde_json::Value>>, max_items = 64)]
    exclude: Vec<BTreeMap<String, Option<Box<RawValue>>>>,
    /// It runs once for each combination of the values of these axes. An axis is a list, or a reference to one
    /// such as `{{steps.plan.result.shards}}`.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, serde_json::Value>)]
    matrix: BTreeMap<String, Option<Box<RawValue>>>,
    /// It runs as this many shards, in each combination of its matrix. `escapement tests split` prints the tests of each.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 256)]
    split: Option<u32>,
    /// How many items of its matrix may be open at once. Default: 1000.
    #[schema(minimum = 1, maximum = 1000)]
    max_parallel: Option<u32>,
    /// How long one attempt may take. Default: that of the task.
    timeout: Option<String>,
    /// How failed attempts are retried. Default: that of the task.
    retry: Option<Retry>,
    /// What happens to an attempt whose worker is lost or whose outcome is unknown. Default: that of the task.
    #[serde(skip_serializing_if = "Option::is_none")]
    delivery: Option<Delivery>,
    /// Shares of pools that the step, or each item of its matrix, holds while it runs.
    #[serde(default)]
    resources: BTreeMap<String, u32>,
    /// The hosts that run its action. Default: those of the task.
    #[serde(skip_serializing_if = "Option::is_none")]
    hosts: Option<TaskHosts>,
    /// Its directory in a task with `workspace`: the run's, a fresh one with the same commit, or none. Default: `shared`.
    #[serde(skip_serializing_if = "Option::is_none")]
    workspace: Option<StepWorkspace>,
    /// What it does: any action except a workflow.
    #[schema(no_recursion)]
    action: Option<Action>,
    /// Makes it wait for a person instead of running an action.
    approval: Option<StepApproval>,
    /// Makes it start another task, wait for it and take its result.
    #[serde(skip_serializing_if = "Option::is_none")]
    call: Option<StepCall>,
    /// Makes it wait for a time, an event or another task, without a worker.
    #[serde(skip_serializing_if = "Option::is_none")]
    wait: Option<StepWait>,
    /// Repeats its action until that succeeds and a condition holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    poll: Option<StepPoll>,
    /// Whether it runs last, after every outcome. Its `when` then refers to the run, and is `always` by default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    finally: bool,
}

string_enum! {
    /// Which outcomes of the steps that it needs make a step run.
    #[derive(Debug, Serialize, ToSchema)]
    pub(crate) enum StepWhen {
        Succeeded = "succeeded",
        Failed = "failed",
        Always = "always",
        NoneFailed = "none_failed",
    }
}

/// Steps by name, which serialize as an object in dependency order.
#[derive(Debug)]
pub(crate) struct OrderedSteps(Vec<(String, WorkflowStep)>);

impl Serialize for OrderedSteps {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, step)| (name, step)))
    }
}

impl From<Vec<domain::Step>> for OrderedSteps {
    fn from(steps: Vec<domain::Step>) -> Self {
        Self(steps.into_iter().map(|step| (step.name.clone(), step.into())).collect())
    }
}

impl From<domain::Step> for WorkflowStep {
    fn from(step: domain::Step) -> Self {
        let reboots = step.action().is_some_and(|action| action.setup().reboots);
        let (action, approval, call) = match step.work {
            _ if step.options.wait.is_some() => (None, None, None),
            StepWork::Action(action) => (Some(action.into()), None, None),
            StepWork::Approval(approval) => (None, Some(approval.into()), None),
            StepWork::Call(call, _) => (None, None, Some(call.into())),
        };
        Self {
            description: step.options.description.clone(),
            needs: step.needs,
            when: match step.when {
                _ if step.options.is_join => StepWhen::NoneFailed,
                When::Succeeded => StepWhen::Succeeded,
                When::Failed => StepWhen::Failed,
                When::Always => StepWhen::Always,
            },
            expression: step.options.expression.as_ref().map(|expression| expression.text().to_owned()),
            allow_failure: step.options.allows_failure,
            reboots,
            exclude: step
                .options
                .exclude
                .iter()
                .map(|values| values.iter().map(|(axis, value)| (axis.clone(), raw(value))).collect_tree())
                .collect(),
            condition: step
                .condition
                .into_iter()
                .map(|(pointer, value)| (pointer, raw(&value)))
                .collect_tree(),
            matrix: step
                .matrix
                .into_iter()
                .map(|(name, axis)| (name, matrix::written_axis(&axis)))
                .collect_tree(),
            split: step.options.split,
            max_parallel: step.max_parallel,
            timeout: step.timeout.map(|timeout| timeout.to_string()),
            retry: step.retry.map(|retry| Retry::of(retry, step.retry_on, step.max_losses)),
            delivery: step.options.delivery.map(Delivery),
            resources: step.resources,
            hosts: step.hosts.as_deref().map(Into::into),
            workspace: Some(step.options.workspace)
                .filter(|it| *it != WorkspaceUse::Shared)
                .map(StepWorkspace),
            action,
            approval,
            call,
            wait: step.options.wait.as_deref().map(Into::into),
            poll: step.options.poll.as_deref().map(Into::into),
            finally: step.is_finally,
        }
    }
}

/// Where a task's document has its steps: `/steps` in the short form, and otherwise `/action/steps`.
#[must_use]
pub(crate) fn steps_pointer(task: Node<'_>) -> &'static str {
    let is_short = task.field("steps").is_some_and(|steps| steps.shape() != Shape::Null);
    if is_short { "/steps" } else { "/action/steps" }
}

/// Where a task's document has each of its steps.
pub(super) fn step_pointers(task: Node<'_>) -> BTreeMap<String, String> {
    let mut pointers = BTreeMap::new();
    for group in [steps_pointer(task), "/finally"] {
        let steps = group.split('/').skip(1).try_fold(task, Node::field);
        for (key, name) in steps.map(|it| step_lists::keys_and_names(it, group)).unwrap_or_default() {
            pointers.insert(name, format!("{group}/{key}"));
        }
    }
    pointers
}

/// The steps of a task, each with its JSON Pointer.
pub(super) fn placed_steps<'a>(
    task: &Field<'_>,
    steps: &'a [domain::Step],
) -> Vec<(String, &'a domain::Step)> {
    if steps.is_empty() {
        return Vec::new();
    }
    let pointers = step_pointers(task.node);
    let place = |name: &str| format!("{}{}", task.pointer, pointers.get(name).map_or("", String::as_str));
    steps.iter().map(|step| (place(&step.name), step)).collect()
}

/// The actions that workers run, each with its JSON Pointer in the task's document as responses have it.
pub fn placed_actions(action: &DomainAction) -> impl Iterator<Item = (String, &DomainAction)> {
    let own = Some(action).filter(|own| !matches!(own, DomainAction::Workflow { .. }));
    let steps = action.steps().iter().filter(|step| step.wait().is_none());
    let steps =
        steps.filter_map(|step| Some((format!("/action/steps/{}/action", step.name), step.action()?)));
    own.map(|own| ("/action".to_owned(), own)).into_iter().chain(steps)
}

/// Reads a map or a list of steps, and the task's `finally`. Returns `None` if two steps have one name.
pub(super) fn read(
    field: &Field<'_>,
    finally: Option<&Field<'_>>,
    inherited: Inherited<'_>,
    context: &ValidationContext<'_>,
    names: &TaskNames,
    errors: &mut ValidationErrors,
) -> Option<DomainAction> {
    let entries = step_lists::named_steps(field, WORKFLOW_STEPS_MAX, "steps", errors)?;
    if entries.is_empty() {
        errors.add(&field.pointer, "a workflow needs at least one step");
        return None;
    }
    let room = WORKFLOW_STEPS_MAX - entries.len();
    let last = finally
        .and_then(|field| step_lists::named_steps(field, room, "further steps", errors))
        .unwrap_or_default();
    approval::check_totals(&mut entries.iter().chain(&last).map(|(_, step)| step), errors)?;
    let known: Vec<&str> = entries.iter().chain(&last).map(|(name, _)| name.as_str()).collect();
    let are_lists =
        [Some(field), finally].map(|group| group.is_some_and(|it| it.node.shape() == Shape::List));
    let mut steps = Vec::new();
    let mut has_duplicate = false;
    for (position, (name, field)) in entries.iter().chain(&last).enumerate() {
        if known[..position].contains(&name.as_str()) {
            errors.add(&field.pointer, format!("`{}` is already the name of a step", shown(name)));
            has_duplicate = true;
        }
        let is_finally = position >= entries.len();
        let is_listed = are_lists[usize::from(is_finally)];
        let scope = StepContext { known: &known, is_finally, is_listed, inherited, context, names };
        let unread = || domain::Step {
            is_finally,
            ..domain::Step::new(name, StepWork::Action(action::placeholder()))
        };
        let mut step = step(name, field, &scope, errors).unwrap_or_else(unread);
        if is_listed {
            step_lists::follow(&mut step, &steps, field, errors);
        }
        steps.push(step);
    }

    let fields = Vec::from_iter(entries.iter().chain(&last).map(|(_, field)| field));
    step_order::drop_needs_of_finally(&mut steps, &fields, errors);
    if has_duplicate {
        return None;
    }
    let steps = step_order::sorted(steps, &mut |cycle| {
        for (_, field) in entries.iter().chain(&last).filter(|(name, _)| Some(name) == cycle.first()) {
            errors
                .add(field.pointer_to("needs"), format!("the steps form a cycle: {}", cycle.join(" needs ")));
        }
    });
    Some(DomainAction::Workflow { steps, since: Since })
}

/// What the reader of one step knows about its task.
struct StepContext<'a> {
    /// The names of all steps.
    known: &'a [&'a str],
    /// Whether it is listed under `finally`.
    is_finally: bool,
    /// Whether it is an element of a list.
    is_listed: bool,
    inherited: Inherited<'a>,
    context: &'a ValidationContext<'a>,
    names: &'a TaskNames,
}

fn step(
    name: &str,
    field: &Field<'_>,
    scope: &StepContext<'_>,
    errors: &mut ValidationErrors,
) -> Option<domain::Step> {
    let StepContext { known, context, names, .. } = *scope;
    check_name("a step", name, field, errors);
    let mut fields = field.object(errors)?;
    if scope.is_listed {
        fields.take("name");
    }
    let before = errors.len();
    let needs = fields.read("needs", errors, |field, errors| needs(field, known, errors)).unwrap_or_default();
    let has_no_needs = needs.is_empty() && errors.len() == before && !scope.is_listed;
    let is_finally = scope.is_finally || fields.read("finally", errors, Field::boolean).unwrap_or(false);
    let written_when = fields.read("when", errors, Field::word);
    let when = match written_when {
        Some(StepWhen::Failed) => When::Failed,
        Some(StepWhen::Always) => When::Always,
        None if is_finally => When::Always,
        Some(StepWhen::Succeeded | StepWhen::NoneFailed) | None => When::Succeeded,
    };
    if when == When::Failed && has_no_needs && !is_finally {
        let detail = "with `when: failed` and no `needs`, the step would never run; list the steps to watch in `needs`";
        errors.add(field.pointer_to("when"), detail);
    }
    let (condition, expression) = read_condition(&mut fields, errors);
    let before = errors.len();
    let matrix = fields.read("matrix", errors, matrix::read).unwrap_or_default();
    let has_no_matrix = matrix.is_empty() && errors.len() == before;
    let max_parallel = fields.read("max_parallel", errors, read::integer(1..=MATRIX_PARALLEL_MAX));
    let split = fields.take("split");
    if max_parallel.is_some() && has_no_matrix && split.is_none() {
        errors
            .add(field.pointer_to("max_parallel"), "`max_parallel` is only allowed with `matrix` or `split`");
    }
    let timeout = fields.read("timeout", errors, read::span(Span(1)..=TIMEOUT_MAX));
    let retry = fields.read("retry", errors, Retry::read_or_count);
    let resources = fields.read("resources", errors, names::resources).unwrap_or_default();
    let hosts = fields.read("hosts", errors, hosts::read);
    let mut options = StepOptions {
        description: fields.read("description", errors, super::description).unwrap_or_default(),
        is_join: written_when == Some(StepWhen::NoneFailed),
        allows_failure: fields.read("allow_failure", errors, Field::boolean).unwrap_or(false),
        expression,
        delivery: fields.read("delivery", errors, Field::word),
        split: split.and_then(|field| read::integer(1..=domain::split::SHARDS_MAX)(&field, errors)),
        workspace: fields.read("workspace", errors, Field::word).unwrap_or_default(),
        ..StepOptions::default()
    };
    // An invalid matrix has been reported.
    let exclude = fields.take("exclude").filter(|_| has_no_matrix || !matrix.is_empty());
    options.exclude =
        exclude.and_then(|field| matrix::exclusions(&field, &matrix, errors)).unwrap_or_default();
    options.poll = fields.read("poll", errors, waiting::read_poll);
    let mut work = match fields.take("wait") {
        Some(wait) => waiting::read_wait(&wait, &mut fields, context.own_name, names, errors).map(|wait| {
            options.wait = Some(wait);
            domain::Wait::WORK
        }),
        None => work(&mut fields, scope.inherited, &hosts::context_of(field, context), names, errors),
    };
    if fields.read("reboots", errors, Field::boolean) == Some(true) {
        match &mut work {
            Some(StepWork::Action(action @ DomainAction::Process(_))) => {
                action.change_setup(|setup| setup.reboots = true);
            }
            Some(_) => errors.add(
                field.pointer_to("reboots"),
                "`reboots` requires a script or a program that runs on the host itself, outside a container",
            ),
            None => {}
        }
    }
    fields.finish("a step", errors);
    let step = domain::Step {
        name: name.to_owned(),
        work: work.unwrap_or_else(|| StepWork::Action(action::placeholder())),
        needs,
        when,
        condition: condition.into_iter().map(|(pointer, value)| (pointer, canonical(value))).collect_tree(),
        matrix,
        max_parallel,
        timeout,
        retry: retry.as_ref().map(Retry::backoff),
        max_losses: retry.as_ref().and_then(Retry::stored_max_losses),
        retry_on: retry.and_then(|retry| retry.retry_on),
        resources,
        hosts,
        is_finally,
        options: options.into(),
    };
    check_fields_of_actions(&step, field, errors);
    waiting::check_step(&step, field, errors);
    Some(step)
}

/// Reads `if`, which has pointers or is an expression. Responses have the latter in a field of its own.
fn read_condition(
    fields: &mut Fields<'_>,
    errors: &mut ValidationErrors,
) -> (BTreeMap<String, String>, Option<Expression>) {
    let written = fields.take("if").filter(|field| field.node.compact() != "{}");
    match (written, fields.take("expression")) {
        (Some(_), Some(text)) => {
            errors
                .add(&text.pointer, "a step has either `if` or `expression`; join the conditions with `&&`");
            (BTreeMap::new(), None)
        }
        (Some(pointers), None) if pointers.node.shape() != Shape::Text => {
            (inputs::filter(&pointers, errors).unwrap_or_default(), None)
        }
        (written, text) => {
            (BTreeMap::new(), written.or(text).and_then(|text| expression::read(&text, errors)))
        }
    }
}

/// Sorts the keys, so that a definition does not depend on the client that sent it.
pub(super) fn canonical(text: String) -> String {
    escapement_formats::json::parse(text.as_bytes()).map(Node::canonical).unwrap_or(text)
}

pub(super) fn check_name(what: &str, name: &str, field: &Field<'_>, errors: &mut ValidationErrors) {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
    if !(1..=STEP_NAME_BYTES_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
        let allowed = format!("1 to {STEP_NAME_BYTES_MAX} ASCII letters, digits, `-` or `_`");
        let joined = name.to_ascii_lowercase().replace(' ', "-");
        let is_usable = (1..=STEP_NAME_BYTES_MAX).contains(&joined.len()) && joined.bytes().all(is_allowed);
        let advice = if is_usable {
            format!(", such as `{joined}`; a step's `description` takes any text")
        } else {
            String::new()
        };
        errors.add(&field.pointer, format!("the name of {what} must have {allowed}{advice}"));
    }
}

fn needs(field: &Field<'_>, known: &[&str], errors: &mut ValidationErrors) -> Option<Vec<String>> {
    let mut needs = Vec::new();
    let elements = match field.node.shape() {
        Shape::Text => vec![field.clone()],
        _ => field.elements_up_to(WORKFLOW_STEPS_MAX, "steps", errors)?,
    };
    for element in elements {
        let Some(name) = element.string(errors) else { continue };
        if !known.contains(&name.as_str()) {
            // A suggestion costs a comparison with every step, so the first mistake is enough.
            element.unknown(&name, "a step of this workflow", known, errors);
            return None;
        }
        if needs.contains(&name) {
            errors.add(&element.pointer, format!("`{}` is listed twice", shown(&name)));
        }
        needs.push(name);
    }
    Some(needs)
}

fn work(
    fields: &mut Fields<'_>,
    inherited: Inherited<'_>,
    context: &ValidationContext<'_>,
    names: &TaskNames,
    errors: &mut ValidationErrors,
) -> Option<StepWork> {
    let others = (fields.take("action"), fields.take("approval"), fields.take("call"));
    let script = fields.take("script");
    if let Some(field) = script.as_ref().map(|_| "script").or(fields.has("uses").then_some("uses")) {
        if !matches!(others, (None, None, None)) {
            let detail = format!("a step with `{field}` has no `action`, `approval` or `call`");
            errors.add(fields.pointer_to(field), detail);
        }
        return action::read_script(script.as_ref(), fields, inherited, context, errors)
            .map(StepWork::Action);
    }
    // It may be null, and an unknown field may be a misspelling of it.
    fields.take("uses");

    match others {
        (Some(action), None, None) => {
            action::read_of_step(&action, inherited.interpreter, context, errors).map(StepWork::Action)
        }
        (None, Some(approval), None) if approval.node.shape() == Shape::Bool => {
            errors.add(
                &approval.pointer,
                "expected an object; write `approval: {}`, or `approval: {role: NAME}`",
            );
            None
        }
        (None, Some(approval), None) => Some(StepWork::Approval(approval::read(&approval, errors)?)),
        (None, None, Some(call)) => Some(StepWork::Call(call::read(&call, names, errors)?, Since)),
        (.., Some(call)) => {
            errors.add(&call.pointer, "a step with `call` has neither `action` nor `approval`");
            None
        }
        (Some(_), Some(approval), None) => {
            let detail =
                "a step has either `action` or `approval`; make the approval a step that this one needs";
            errors.add(&approval.pointer, detail);
            None
        }
        (None, None, None) => action::missing_work(
            fields,
            "a step requires `script`, `uses`, `action`, `approval`, `call` or `wait`",
            errors,
        ),
    }
}

/// Refuses the fields that only apply to an action.
fn check_fields_of_actions(step: &domain::Step, field: &Field<'_>, errors: &mut ValidationErrors) {
    if step.is_finally && step.approval().is_some() {
        errors.add(
            field.pointer_to("approval"),
            "a `finally` step must run after every outcome, so it cannot be an approval",
        );
    }
    if step.is_finally && step.options.is_join {
        errors.add(
            field.pointer_to("when"),
            "the `when` of a `finally` step refers to the run; write `succeeded`",
        );
    }
    if step.options.delivery.is_some() && (step.action().is_none() || step.wait().is_some()) {
        errors.add(field.pointer_to("delivery"), "`delivery` requires a step with a script or an action");
    }
    let of_attempts = [
        ("timeout", step.timeout.is_some()),
        ("retry", step.retry.is_some()),
        ("resources", !step.resources.is_empty()),
    ];
    for (name, _) in of_attempts.into_iter().filter(|(_, is_set)| *is_set && step.call().is_some()) {
        errors.add(field.pointer_to(name), format!("a call cannot have `{name}`; set it in the called task"));
    }
    let fields = [
        ("matrix", !step.matrix.is_empty(), "leave it out"),
        ("timeout", step.timeout.is_some(), "use `approval.expires`"),
        ("retry", step.retry.is_some(), "leave it out"),
        ("allow_failure", step.options.allows_failure, "to make it optional, give it an `if`"),
        ("resources", !step.resources.is_empty(), "put them on the workflow to hold them while it waits"),
    ];
    for (name, is_set, advice) in fields {
        if is_set && step.approval().is_some() {
            errors.add(field.pointer_to(name), format!("an approval cannot have `{name}`; {advice}"));
        }
    }
}
