//! The `hosts` of a task or a step: schema, serialization and validation.
//!
//! Does not contain: checks that need the replicated state, such as whether a host matches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::limits::{AGENT_NAME_BYTES_MAX, INHERITED_HOST_NAMES_MAX, MATRIX_ITEMS_MAX, SPAN_MAX};
use escapement_base::timestamp::Span;
use escapement_domain::hosts::{self as domain, BatchSize, HostSelector, Hosts};
use escapement_domain::tasks::action::{Action, Completion};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::{HostOrder, Step, When};
use escapement_formats::json::{Encode, Field, ValidationErrors, read};
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::enums::{IfOffline, RunOn};
use super::names::{NAMES_ALLOWED, is_name};
use super::steps::placed_steps;
use super::{ProgramsOffered, ValidationContext, labels};

/// The shortest `lost_after`. Anything shorter would expire during an ordinary election.
pub(super) const LOST_AFTER_MIN: Span = Span(5_000);
/// The axis of the matrix of a step that runs on each host.
pub(super) const HOST_AXIS: &str = "host";
/// Maximum number of batch sizes.
const BATCH_SIZES_MAX: usize = 32;
/// A `stop_after_failures` that stops no run, because none has more hosts.
const NO_FAILURE_LIMIT: u32 = MATRIX_ITEMS_MAX as u32;
const ACTIONS_ALLOWED: &str = "an action of type `http`, `process` or `container`";

/// The hosts that run an action. Without `match` and `names`, every agent matches.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct TaskHosts {
    /// The labels that a host must have.
    #[serde(rename = "match", default)]
    #[schema(example = json!({ "role": "web" }))]
    labels: BTreeMap<String, String>,
    /// The names that a host may have. A node is named `node-ID`. With `batch`, they must be sorted. Default: any.
    #[schema(min_items = 1)]
    names: Option<Vec<String>>,
    /// Whether the least busy matching host runs the action, or each of them. Default: `one`.
    #[schema(required = false)]
    run: RunOn,
    /// For a task with `run: each`: whether all hosts finish a step before the next step begins (`by_step`), or a batch finishes
    /// all steps before the next batch begins (`by_host`). Default: with `batch` and steps, `by_host`, otherwise `by_step`.
    #[serde(skip_serializing_if = "Option::is_none")]
    order: Option<super::enums::HostOrder>,
    /// With `run: each`, the sizes of consecutive batches, as numbers of hosts or percentages such as `25%`. The
    /// last size repeats. Default: all hosts at once.
    #[schema(value_type = Option<Vec<serde_json::Value>>, example = json!([1, "25%"]))]
    batch: Option<Vec<Value>>,
    /// With `run: each`, no further host starts after this many have failed. Default: `1` with `batch`, otherwise no limit.
    #[schema(minimum = 1)]
    stop_after_failures: Option<u32>,
    /// What happens when the host is offline, drained or unknown. Default: `wait`.
    #[schema(required = false)]
    if_offline: IfOffline,
    /// With `if_offline: wait`, how long an execution waits for its host. Default: `queue_timeout`, or else `1h`
    /// with `run: each` and unlimited with `run: one`.
    wait: Option<String>,
}

impl From<&Hosts> for TaskHosts {
    fn from(hosts: &Hosts) -> Self {
        let HostSelector { labels, names } = &hosts.selector;
        let size = |size: &BatchSize| match size {
            BatchSize::Hosts(count) => json!(count),
            BatchSize::Percent(percent) => json!(format!("{percent}%")),
        };
        Self {
            labels: labels.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect_tree(),
            names: (!names.is_empty()).then(|| names.iter().map(ToString::to_string).collect()),
            run: RunOn(hosts.run),
            order: None,
            batch: (!hosts.batch.is_empty()).then(|| hosts.batch.iter().map(size).collect()),
            // Batches that were stored without a limit must not get the default when the document is saved again.
            stop_after_failures: hosts
                .stop_after_failures
                .or((!hosts.batch.is_empty()).then_some(NO_FAILURE_LIMIT)),
            if_offline: IfOffline(hosts.if_offline),
            wait: hosts.wait.map(|wait| wait.to_string()),
        }
    }
}

/// The `hosts` of a task, with the `order` that a definition has beside them.
#[derive(Debug)]
pub(crate) struct OrderedHosts {
    pub(super) hosts: Box<Hosts>,
    pub(super) order: Option<HostOrder>,
}

impl Encode<OrderedHosts> for TaskHosts {
    fn encode(value: &OrderedHosts) -> impl Serialize {
        Self { order: value.order.map(super::enums::HostOrder), ..Self::from(&*value.hosts) }
    }
}

/// Whether a workflow goes host by host unless it has an `order`.
fn is_batched_workflow(definition: &Definition) -> bool {
    definition.hosts.as_ref().is_some_and(|hosts| !hosts.batch.is_empty())
        && !definition.action.steps().is_empty()
}

/// Writes the default order into a definition.
pub(super) fn fill_order(definition: &mut Definition) {
    if definition.host_order.is_none() && is_batched_workflow(definition) {
        definition.host_order = Some(HostOrder::ByHost);
    }
}

/// The order for a document. A definition that was stored without one goes step by step, whatever the default is.
pub(super) fn order_of(definition: &Definition) -> Option<HostOrder> {
    definition.host_order.or(is_batched_workflow(definition).then_some(HostOrder::ByStep))
}

/// The context for the action of a task or a step. If it has `hosts`, they decide on programs and users.
pub(super) fn context_of<'a>(owner: &Field<'_>, context: &ValidationContext<'a>) -> ValidationContext<'a> {
    let programs = if owner.has("hosts") { &ProgramsOffered::ByHosts } else { context.programs };
    ValidationContext { programs, ..context.clone() }
}

/// Reads the `hosts` of a step. Returns `None` if any field is invalid.
pub(super) fn read(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Box<Hosts>> {
    let OrderedHosts { hosts, order } = read_ordered(field, errors)?;
    if order.is_some() {
        errors.add(field.pointer_to("order"), "`order` applies to all steps; put it in the task's `hosts`");
    }
    Some(hosts)
}

/// Reads the `hosts` of a task.
pub(super) fn read_ordered(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<OrderedHosts> {
    let before = errors.len();
    let mut fields = field.object(errors)?;
    let labels = fields.read("match", errors, labels).unwrap_or_default();
    let labels = labels.into_iter().map(|(name, value)| (name.into(), value.into())).collect_tree();
    let names = fields.read("names", errors, names).unwrap_or_default();
    let is_sorted = names.is_sorted();
    let mut hosts = Hosts {
        selector: HostSelector { labels, names: names.into_iter().collect() },
        run: fields.read("run", errors, Field::word).unwrap_or_default(),
        batch: fields.read("batch", errors, batch).unwrap_or_default(),
        stop_after_failures: fields.read("stop_after_failures", errors, read::integer(1..=u32::MAX)),
        if_offline: fields.read("if_offline", errors, Field::word).unwrap_or_default(),
        wait: fields.read("wait", errors, read::span(Span(1)..=SPAN_MAX)),
    };
    let order = fields.read("order", errors, Field::word);
    fields.finish("`hosts`", errors);
    if errors.len() > before {
        return None;
    }
    for name in ["order", "batch", "stop_after_failures"] {
        if field.has(name) && !hosts.is_each() {
            errors.add(field.pointer_to(name), format!("`{name}` is only allowed with `run: each`"));
        }
    }
    if hosts.wait.is_some() && hosts.if_offline != domain::IfOffline::Wait {
        errors.add(field.pointer_to("wait"), "`wait` is only allowed with `if_offline: wait`");
    }
    if !hosts.batch.is_empty() {
        hosts.stop_after_failures.get_or_insert(1);
        if let Some(first) = hosts.selector.names.first().filter(|_| !is_sorted) {
            let detail = format!(
                "batches take the hosts in alphabetical order, beginning with `{first}`; sort the list, or start with other \
                 hosts by `task run --on`"
            );
            errors.add(field.pointer_to("names"), detail);
        }
    }
    (errors.len() == before).then(|| OrderedHosts { hosts: Box::new(hosts), order })
}

/// The names in the order in which they are written.
fn names(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<Arc<str>>> {
    let elements = field.elements_up_to(MATRIX_ITEMS_MAX, "hosts", errors)?;
    if elements.is_empty() {
        // A generated list that turns out empty must not select every agent.
        errors.add(&field.pointer, "at least one name is required; leave `names` out to allow any");
    }
    let allowed = format!(" of {NAMES_ALLOWED}");
    let mut names = Vec::new();
    let mut seen = BTreeSet::new();
    for element in elements {
        let Some(name) = element.text(1..=AGENT_NAME_BYTES_MAX, is_name, &allowed, errors) else { continue };
        names.push(name.as_str().into());
        if !seen.insert(name.clone()) {
            errors.add(&element.pointer, format!("`{name}` is listed twice"));
        }
    }
    Some(names)
}

fn batch(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<BatchSize>> {
    if !field.node.text().starts_with('[') {
        return batch_size(field, errors).map(|size| vec![size]);
    }

    let elements = field.elements_up_to(BATCH_SIZES_MAX, "sizes", errors)?;
    if elements.is_empty() {
        errors.add(
            &field.pointer,
            "at least one size is required; leave `batch` out to start all hosts at once",
        );
    }
    Some(elements.iter().filter_map(|element| batch_size(element, errors)).collect())
}

fn batch_size(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<BatchSize> {
    let size = match field.node.string() {
        Some(text) => {
            let percent = text.strip_suffix('%').and_then(|number| number.parse().ok());
            percent.filter(|percent| (1..=100).contains(percent)).map(BatchSize::Percent)
        }
        None => field.node.text().parse().ok().filter(|count| *count > 0).map(BatchSize::Hosts),
    };
    if size.is_none() {
        errors.add(&field.pointer, "expected a number of hosts from 1, or a percentage from `1%` to `100%`");
    }
    size
}

/// Checks `hosts` and `lost_after` against the actions to which they apply.
pub(super) fn check(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let steps = definition.action.steps();
    let is_used = definition.action.leaves().any(Action::runs_on_hosts);
    let fields = [("hosts", definition.hosts.is_some()), ("lost_after", definition.lost_after.is_some())];
    for (name, _) in fields.into_iter().filter(|(_, is_set)| *is_set && !is_used) {
        let what = if steps.is_empty() { "" } else { "a step with " };
        errors.add(task.pointer_to(name), format!("`{name}` requires {what}{ACTIONS_ALLOWED}"));
    }
    if steps.is_empty() {
        let place = task.pointer_to("action");
        check_completion(&definition.action, definition.hosts.as_deref(), definition, &place, errors);
        super::kubernetes::check(&definition.action, definition.hosts.as_deref(), &place, errors);
    }
    let names = definition.hosts.as_ref().map_or(0, |hosts| hosts.selector.names.len());
    let heirs =
        steps.iter().filter(|step| step.hosts.is_none() && definition.hosts_of(step).is_some()).count();
    if names * heirs > INHERITED_HOST_NAMES_MAX {
        let detail = format!(
            "{names} names in each of {heirs} steps exceed the limit of {INHERITED_HOST_NAMES_MAX} in total; select the hosts \
             with `match`"
        );
        errors.add(format!("{}/hosts/names", task.pointer), detail);
    }
    if definition.is_rollout() && !is_batched_workflow(definition) {
        let detail = "without `batch`, all hosts would go through the steps at once; set `batch: 1`, or `batch: 100%` if that is meant";
        errors.add(format!("{}/hosts/order", task.pointer), detail);
    }
    for (place, step) in placed_steps(task, steps) {
        check_step(step, definition, &place, errors);
        check_step_by_step(step, definition, &place, errors);
    }
}

fn check_step(step: &Step, definition: &Definition, place: &str, errors: &mut ValidationErrors) {
    let hosts = definition.hosts_of(step);
    if step.hosts.is_some() && hosts.is_none() {
        errors.add(format!("{place}/hosts"), format!("`hosts` requires {ACTIONS_ALLOWED}"));
    }
    if let Some(detail) = super::matrix::conflict_with_split(step, definition) {
        errors.add(format!("{place}/split"), detail);
    }
    // `max_parallel` without a matrix has been refused already.
    if let Some((field, detail)) = conflict_with_rollout(step, definition) {
        errors.add(
            format!("{place}/{field}"),
            format!("in a rollout, {detail}, or set `order: by_step` in the task's `hosts`"),
        );
    } else if hosts.is_some_and(Hosts::is_each) && !step.matrix.is_empty() {
        let detail = "a step that runs on each host cannot have `matrix` or `max_parallel`; use `hosts.batch`, \
                      or give the step `hosts` with `run: one`";
        errors.add(format!("{place}/matrix"), detail);
    }
    if let Some(action) = step.action() {
        if action.setup().reboots && hosts.is_none() {
            errors.add(format!("{place}/reboots"), "`reboots` requires `hosts`, in the step or in its task");
        }
        check_completion(action, hosts, definition, &format!("{place}/action"), errors);
        super::kubernetes::check(action, hosts, &format!("{place}/action"), errors);
    }
}

/// The field of a step that a rollout does not allow, and the remedy.
fn conflict_with_rollout(step: &Step, definition: &Definition) -> Option<(&'static str, &'static str)> {
    if !definition.is_rollout() {
        return None;
    }
    let mut needs = definition.action.steps().iter().filter(|other| step.needs.contains(&other.name));
    Some(match step.hosts.as_deref() {
        _ if step.approval().is_some()
            && (step.is_finally || needs.any(|need| need.approval().is_none())) =>
        {
            (
                "approval",
                "an approval is for all hosts and must come first; to approve each host, `call` a task with the approval",
            )
        }
        _ if !step.matrix.is_empty() => {
            ("matrix", "a step runs once for each host; `call` a task that has the matrix")
        }
        Some(hosts) if hosts.is_each() => {
            ("hosts/run", "a step runs once for each host; `call` a task that runs on each of these hosts")
        }
        Some(hosts) if hosts.if_offline == domain::IfOffline::Skip => {
            ("hosts/if_offline", "a step cannot skip its host; use `if_offline: fail` and `allow_failure`")
        }
        Some(_) if step.shares_workspace() => {
            ("workspace", "steps share no directory; use `workspace: own` or `workspace: none`")
        }
        _ => return None,
    })
}

/// Refuses a step that seems to follow each host on its own, although all of its hosts finish the earlier steps first.
fn check_step_by_step(step: &Step, definition: &Definition, place: &str, errors: &mut ValidationErrors) {
    let each_host = |step| definition.hosts_of(step).filter(|hosts| hosts.is_each());
    let Some(hosts) = each_host(step).filter(|_| !definition.is_rollout()) else { return };
    let earlier = definition.action.steps().iter().take_while(|other| other.name != step.name);
    let on_same_hosts =
        earlier.filter(|other| each_host(other).is_some_and(|it| it.selector == hosts.selector));
    let is_batched = |step| each_host(step).is_some_and(|hosts| !hosts.batch.is_empty());
    let is_watched =
        |other: &Step| if step.is_finally { !other.is_finally } else { step.needs.contains(&other.name) };

    if step.when == When::Failed
        && let Some(Step { name, .. }) = on_same_hosts.clone().find(|other| is_watched(other))
    {
        let detail = format!(
            "after `{name}` has failed on one host, this step would run on all of them; to run it only where a step has failed, \
             give the task `hosts` with a `batch` such as `1` or `100%`, and no `order`; to run it everywhere, write \
             `when: always` and `if: steps.{name}.status != 'succeeded'`"
        );
        errors.add(format!("{place}/when"), detail);
    } else if definition.host_order.is_none()
        && is_batched(step)
        && let Some(Step { name, .. }) = on_same_hosts.clone().find(|other| is_batched(other))
    {
        let detail = format!(
            "all hosts would finish `{name}` before any begins this step; move `hosts` to the task, which then takes each batch \
             through all steps unless it has `order: by_step`"
        );
        errors.add(format!("{place}/hosts/batch"), detail);
    }
}

/// A callback goes to the cluster, so it could not end an attempt that a host supervises.
fn check_completion(
    action: &Action,
    hosts: Option<&Hosts>,
    definition: &Definition,
    place: &str,
    errors: &mut ValidationErrors,
) {
    let is_callback =
        matches!(action, Action::Http(call) if matches!(call.completion, Completion::Callback { .. }));
    let conflict = hosts
        .map(|_| "hosts")
        .or(definition.lost_after.filter(|_| !definition.is_rollout()).map(|_| "lost_after"));
    if let Some(name) = conflict.filter(|_| is_callback) {
        errors.add(format!("{place}/completion"), format!("`callback` is not allowed with `{name}`"));
    }
}

/// Removes default values from the document of `hosts`.
pub(super) fn shorten(hosts: &mut Value) {
    let Some(fields) = hosts.as_object_mut() else { return };
    let mut default_values = json!({ "match": {}, "run": "one", "if_offline": "wait" });
    if fields.get("batch").is_some_and(Value::is_array) {
        default_values["order"] = "by_host".into();
        default_values["stop_after_failures"] = 1.into();
    }
    fields.retain(|name, value| !value.is_null() && default_values.get(name) != Some(value));
}
