//! The task document of requests and responses: the schema, serialization and validation of each field.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use escapement_base::limits::{
    DESCRIPTION_BYTES_MAX, LABEL_BYTES_MAX, LABELS_MAX, NAME_BYTES_MAX, OPEN_EXECUTIONS_PER_TASK_MAX,
    PRIORITY_MAX, SPAN_MAX, TIMEOUT_MAX,
};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::monitoring::deadline::Deadline;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::state::Phase;
use escapement_domain::tasks::{self, definition as domain};
use escapement_domain::workflows::Workspace;
use escapement_executor::EnvDeny;
use escapement_formats::duration;
use escapement_formats::json::{Encode, Field, ValidationErrors, raw, read, request_body};
use escapement_schedule::LocalClock;
use serde::Serialize;
use utoipa::ToSchema;

use super::action::{self, Action};
use super::enums::{Delivery, Overlap, State, TaskKind};
use super::hosts::{self, LOST_AFTER_MIN, OrderedHosts, TaskHosts};
use super::offline::OFFLINE_RANGE;
use super::parameters::{self, TaskParameters};
use super::policies::{CircuitBreaker, Misfire, Retry};
use super::rates::PerKey;
use super::trigger::{self, Trigger, TriggerWithOptions};
use super::workspace::{self, TaskWorkspace};
use super::{Purpose, READ_ONLY, TaskNames, ValidationContext, inputs, names, program, references, task_env};

request_body! {
    /// The writable fields of a task.
    #[derive(Debug, ToSchema)]
    pub struct TaskDefinition("a task", context: &ValidationContext<'_>, task_names: &TaskNames)
        ignoring READ_ONLY
    {
        /// A human-readable name.
        #[schema(max_length = 256)]
        name: String = required_among(|fields, errors| {
            Some(fields.read_required("name", None, errors, task_name).unwrap_or_default())
        }),
        /// A human-readable description.
        #[schema(max_length = 4096)]
        description: String = optional(description) or String::new(),
        /// The kind of work. Default: `generic`.
        kind: domain::WorkKind as TaskKind = optional(Field::word) or domain::WorkKind::default(),
        /// When it runs. A request may have a list of schedules and events, which is short for a trigger of type `schedules`, or none for a
        /// manual task.
        trigger: TriggerWithOptions as Trigger = required_among(|fields, errors| {
            let written = fields.take("trigger").and_then(|field| trigger::read(&field, context, task_names, errors));
            Some(written.unwrap_or_else(|| escapement_schedule::trigger::Trigger::Manual.into()))
        }),
        /// Values that each execution gets from its requester, its cause or their defaults. The action refers to
        /// them as `{{parameters.NAME}}`.
        #[schema(example = json!({ "database": { "type": "string", "enum": ["shop", "crm"], "default": "shop" } }))]
        parameters: BTreeMap<String, Parameter> as TaskParameters = optional(parameters::read) or BTreeMap::new(),
        /// The title of each run, such as `{{parameters.commit}}`. It may refer to parameters and to the run.
        #[schema(max_length = 256)]
        title: Option<String> = optional(read::line(NAME_BYTES_MAX)),
        /// What it does. A request may have `steps` instead, which is short for an action of type `workflow`, or
        /// `script` or `uses` with the other fields of a `process` or a `container` beside it.
        action: tasks::action::Action as Action =
            required_among(|fields, errors| action::read_of_task(fields, context, task_names, errors).or_else(|| Some(action::placeholder()))),
        /// Environment variables of all its scripts, programs and containers, unless they set the same name.
        #[schema(example = json!({ "DAY": "{{run.date}}" }))]
        env: Option<BTreeMap<String, String>> =
            optional(|field, errors| program::environment(field, &EnvDeny::default(), errors)),
        /// A directory that its scripts, programs and containers share in each run. A request may have `true` for an empty one.
        workspace: Option<Workspace> as Option<TaskWorkspace> | TaskWorkspace::of = optional(workspace::read),
        /// Values to copy from the execution's cause into the action's JSON, as a map from target to source
        /// JSON Pointer. Only with a trigger of type `event` or `after`.
        #[schema(example = json!({ "/commit": "/event/payload/commit" }))]
        inputs: BTreeMap<String, String> = optional(inputs::read) or BTreeMap::new(),
        /// The agents or labelled nodes that run the action. In a workflow, the default of its `http`, `process`
        /// and `container` steps. Default: any node.
        hosts: Option<OrderedHosts> as Option<TaskHosts> = optional(hosts::read_ordered),
        /// How long an attempt may be out of contact with the cluster, at least `5s`. Without `hosts`, it lets an
        /// attempt outlive the restart of its node, except under the packaged service. Default: `10m` with `hosts`.
        lost_after: Option<Span> as Option<String> = optional(read::span(LOST_AFTER_MIN..=SPAN_MAX)),
        /// How long the task's agent keeps to the schedule without the cluster, from `1m` to `31d`. `hosts.names`
        /// must name exactly that agent. Default: it starts nothing without the cluster.
        offline: Option<Span> as Option<String> = optional(read::span(OFFLINE_RANGE)),
        /// How long one attempt may take, at most `7d`. Default: `6h` for a script, program or container, the grace period for a
        /// monitor, and otherwise `5m`.
        timeout: Span as String = optional(read::span(Span(1)..=TIMEOUT_MAX)) or Definition::TIMEOUT,
        /// How long an execution may take in total, from its fire to its end. Default: unlimited.
        execution_timeout: Option<Span> as Option<String> = optional(read::span(Span(1)..=SPAN_MAX)),
        /// How long an execution may wait each time for a worker or for its turn. Default: unlimited.
        queue_timeout: Option<Span> as Option<String> = optional(read::span(Span(1)..=SPAN_MAX)),
        /// When an occurrence must have succeeded: a time of day in the trigger's zone, such as `09:00`, or a
        /// duration after the scheduled time, such as `2h`. A missed deadline raises `TaskOverdue` and stops
        /// nothing.
        #[schema(example = "09:00")]
        deadline: Option<Deadline> as Option<String> = optional(deadline),
        /// How failed attempts are retried. A request may have the number of attempts instead. Default: a single attempt.
        retry: Retry = optional(Retry::read_or_count) or Retry::of(domain::Retry::NONE, None, None),
        /// When to stop calling a target that keeps failing. A target's breaker is shared by all of the
        /// tenant's tasks that set this.
        circuit_breaker: Option<CircuitBreaker> = optional(CircuitBreaker::read),
        /// What happens to occurrences that were not fired in time.
        misfire: Misfire = optional(Misfire::read_or_policy) or domain::Misfire::default().into(),
        /// What happens when it is due while an earlier execution is open. Default: a task whose triggers are all
        /// schedules has `skip`, unless its `misfire` is `run_all`. Any other task has `queue_all`.
        #[schema(required = false)]
        overlap: domain::Overlap as Overlap = required_among(|fields, errors| {
            let default = super::overlap::default(trigger.as_ref().map(|it| &it.trigger), misfire.as_ref().map(|it| it.policy));
            Some(fields.read("overlap", errors, Field::word).unwrap_or(default))
        }),
        /// What happens to an attempt whose worker is lost or whose outcome is unknown. Default: for a script, program or
        /// container without `retry`, `at_most_once`, otherwise `at_least_once`.
        delivery: domain::Delivery as Delivery = optional(Field::word) or domain::Delivery::default(),
        /// From 0 (lowest) to 9. Default: `5`.
        #[schema(minimum = 0, maximum = 9)]
        priority: u8 = optional(read::integer(0..=PRIORITY_MAX)) or Definition::PRIORITY,
        /// Shares of pools that an execution holds while it runs.
        #[schema(example = json!({ "staging": 1 }))]
        resources: BTreeMap<String, u32> = optional(names::resources) or BTreeMap::new(),
        /// The maximum delay added to each occurrence. Default: `0s`.
        jitter: Span as String = optional(read::span(Span::ZERO..=SPAN_MAX)) or Span::ZERO,
        /// Names of calendars that restrict the schedule: an occurrence runs only if all of them allow it.
        /// An enforced calendar restricts every start, with any trigger.
        #[schema(max_items = 16)]
        calendars: Vec<String> = optional(names::calendars) or Vec::new(),
        /// Key-value pairs for organizing and filtering tasks.
        labels: BTreeMap<String, String> = optional(labels) or BTreeMap::new(),
        /// Nothing is due before this time.
        start_at: Option<Timestamp> as Option<String> =
            optional(|field, errors| Some(*instant_or_day(field, trigger.as_ref(), errors)?.start())),
        /// Nothing is due after this time.
        end_at: Option<Timestamp> as Option<String> =
            optional(|field, errors| Some(*instant_or_day(field, trigger.as_ref(), errors)?.end())),
        /// The task is finished after this many fires.
        #[schema(minimum = 1)]
        max_runs: Option<u32> = optional(read::integer(1..=u32::MAX)),
        /// How many of its executions may run at once. Further ones wait in the queue.
        #[schema(minimum = 1, maximum = 1000)]
        max_concurrent: Option<u32> = optional(read::integer(1..=OPEN_EXECUTIONS_PER_TASK_MAX as u32)),
        /// Limits for each value of a parameter, such as one customer. Requires `overlap: allow`, unless the trigger
        /// is `timer`.
        per_key: Option<PerKey> = optional(PerKey::read),
        /// The task is paused after this many consecutive executions have failed permanently.
        #[schema(minimum = 1)]
        pause_after_failures: Option<u32> = optional(read::integer(1..=u32::MAX)),
        /// With a `once` trigger: the task is deleted this long after it has finished. Default: it is kept.
        delete_after: Option<Span> as Option<String> = optional(read::span(Span::ZERO..=SPAN_MAX)),
        /// How long its ended executions are kept. Default: `execution.keep_executions` of each node.
        keep_executions: Option<Span> as Option<String> = optional(read::span(Span::seconds(1)..=SPAN_MAX)),
        /// How long its artifacts are kept. Default: its `keep_executions`, or else `execution.keep_artifacts` of each node.
        keep_artifacts: Option<Span> as Option<String> =
            optional(read::span(Span::seconds(1)..=keep_executions.unwrap_or(SPAN_MAX))),
        /// Notifications that cover this task regardless of their task filter.
        #[schema(max_items = 16, example = json!(["qa"]))]
        notify: Vec<String> = optional(names::notifications) or Vec::new(),
        /// Whether it fires. `active` or `paused` can be requested. Default for a new task: `active`.
        #[schema(required = false)]
        state: Option<Phase> as State =
            optional(|field, errors| state(field, context.purpose, errors)),
    }
    check |object, errors| check_bounds(object, start_at, end_at, errors)
}

impl TaskDefinition {
    /// Builds the document for a definition and its state.
    pub fn of(mut definition: Definition, state: Phase) -> Self {
        references::shorten(&mut definition);
        let order = hosts::order_of(&definition);
        Self {
            env: task_env::of(&definition),
            timeout: super::monitors::shown_timeout(&definition),
            workspace: definition.workspace().cloned(),
            name: definition.name.unscoped().to_owned(),
            description: definition.description,
            kind: definition.kind,
            trigger: TriggerWithOptions { trigger: definition.trigger, options: definition.trigger_options },
            parameters: definition.parameters,
            title: definition.title,
            action: definition.action,
            inputs: definition.inputs,
            hosts: definition.hosts.map(|hosts| OrderedHosts { hosts, order }),
            lost_after: definition.lost_after,
            offline: definition.offline,
            delete_after: definition.delete_after,
            keep_executions: definition.keep_executions,
            keep_artifacts: definition.keep_artifacts,
            execution_timeout: definition.execution_timeout,
            queue_timeout: definition.queue_timeout,
            deadline: definition.deadline,
            retry: Retry::of(definition.retry, definition.retry_on, definition.max_losses),
            circuit_breaker: definition.circuit_breaker.map(Into::into),
            misfire: definition.misfire.into(),
            overlap: definition.overlap,
            delivery: definition.delivery,
            priority: definition.priority,
            resources: definition.resources,
            jitter: definition.jitter,
            calendars: definition.calendars,
            labels: definition.labels,
            start_at: definition.start_at,
            end_at: definition.end_at,
            max_runs: definition.max_runs,
            max_concurrent: definition.max_concurrent,
            per_key: definition.per_key.map(|limits| Arc::unwrap_or_clone(limits).into()),
            pause_after_failures: definition.pause_after_failures,
            notify: definition.notify,
            state: Some(state),
        }
    }

    pub(super) fn into_definition(self) -> Definition {
        let (trigger, trigger_options) = self.trigger.into_stored();
        let host_order = self.hosts.as_ref().and_then(|it| it.order);
        Definition {
            name: self.name.into(),
            description: self.description,
            kind: self.kind,
            trigger,
            action: self.action,
            inputs: self.inputs,
            hosts: self.hosts.map(|it| it.hosts),
            lost_after: self.lost_after,
            offline: self.offline,
            delete_after: self.delete_after,
            keep_executions: self.keep_executions,
            timeout: self.timeout,
            execution_timeout: self.execution_timeout,
            queue_timeout: self.queue_timeout,
            deadline: self.deadline,
            retry: self.retry.backoff(),
            max_losses: self.retry.stored_max_losses(),
            retry_on: self.retry.retry_on,
            circuit_breaker: self.circuit_breaker.map(Into::into),
            misfire: self.misfire.into(),
            overlap: self.overlap,
            delivery: self.delivery,
            priority: self.priority,
            resources: self.resources,
            jitter: self.jitter,
            calendars: self.calendars,
            labels: self.labels,
            start_at: self.start_at,
            end_at: self.end_at,
            max_runs: self.max_runs,
            max_concurrent: self.max_concurrent,
            per_key: self.per_key.map(|limits| Arc::new(limits.into())),
            pause_after_failures: self.pause_after_failures,
            notify: self.notify,
            author: None,
            parameters: self.parameters,
            title: self.title,
            keep_artifacts: self.keep_artifacts,
            host_order,
            has_env: false,
            trigger_options,
            reads_previous: false,
            offsets: None,
            has_special_values: false,
            has_own_run_limit: false,
        }
    }
}

/// For a document whose items are read one by one.
impl Encode<Field<'_>> for TaskDefinition {
    fn encode(field: &Field<'_>) -> impl Serialize {
        raw(field.node.text())
    }
}

impl Encode<Option<Phase>> for State {
    fn encode(state: &Option<Phase>) -> impl Serialize {
        state.map(Self)
    }
}

fn task_name(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    if field.node.string().is_some_and(|name| name.trim().is_empty()) {
        errors.add(&field.pointer, "name is required");
        return None;
    }
    field.line(NAME_BYTES_MAX, errors)
}

fn deadline(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Deadline> {
    let text = field.node.string().unwrap_or_default();
    if duration::parse(&text).is_ok() {
        return field.span(Span(1)..=SPAN_MAX, errors).map(Deadline::After);
    }
    let deadline = Deadline::parse_time_of_day(&text);
    if deadline.is_none() {
        let expected =
            "expected a time of day from `00:00` to `23:59:59`, or a duration such as `2h` or `1h30m`";
        errors.add(&field.pointer, expected);
    }
    deadline
}

/// Reads a description: bounded text that may contain line breaks and tabs.
pub fn description(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let passes = |text: &str| {
        !text.chars().any(|character| character.is_control() && !matches!(character, '\n' | '\r' | '\t'))
    };
    field.text(
        0..=DESCRIPTION_BYTES_MAX,
        passes,
        " without control characters other than line breaks and tabs",
        errors,
    )
}

/// Reads a map of labels, and checks their number, names and values.
pub fn labels(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<BTreeMap<String, String>> {
    let entries = field.entries_up_to(LABELS_MAX, "labels", errors)?;
    let plain = |text: &str| !text.chars().any(char::is_control);
    let mut labels = BTreeMap::new();
    for (name, value) in entries {
        if !(1..=LABEL_BYTES_MAX).contains(&name.len()) || !plain(&name) || name.contains('=') {
            let allowed = format!(
                "a label name must have 1 to {LABEL_BYTES_MAX} bytes without `=` and control characters"
            );
            errors.add(&value.pointer, allowed);
        }
        if let Some(text) = value.text(0..=LABEL_BYTES_MAX, plain, " without control characters", errors) {
            labels.insert(name, text);
        }
    }
    Some(labels)
}

/// Reads an instant, or a date as all instants of that day in the trigger's zone.
fn instant_or_day(
    field: &Field<'_>,
    trigger: Option<&TriggerWithOptions>,
    errors: &mut ValidationErrors,
) -> Option<RangeInclusive<Timestamp>> {
    /// More than any zone is ahead of UTC.
    const LEAD_MS: i64 = 15 * 3_600_000;

    let date = field.node.string().unwrap_or_default();
    let Ok(in_utc) = Timestamp::parse(&format!("{date}T00:00:00Z")) else {
        return field.instant(errors).map(|at| at..=at);
    };

    let clock =
        LocalClock::of(trigger.map_or(&escapement_schedule::trigger::Trigger::Manual, |it| &it.trigger));
    // A day can be reached at the second midnight from here, and a clock change can repeat one.
    let mut midnights = [Timestamp(in_utc.0 - LEAD_MS); 5];
    for index in 1..midnights.len() {
        midnights[index] = clock.next_time_of_day(0, midnights[index - 1]);
    }
    let first_from = |local: &str| midnights.into_iter().find(|at| *clock.show(*at) >= *local);
    let start = first_from(&date).unwrap_or(in_utc);
    let end = first_from(&format!("{date}T24")).map_or(Timestamp::MAX, |next| Timestamp(next.0 - 1));
    Some(start.max(Timestamp::MIN)..=end)
}

fn check_bounds(
    object: &Field<'_>,
    start_at: Option<Timestamp>,
    end_at: Option<Timestamp>,
    errors: &mut ValidationErrors,
) {
    if let (Some(start), Some(end)) = (start_at, end_at)
        && start >= end
    {
        errors.add(object.pointer_to("end_at"), format!("must be later than start_at, which is {start}"));
    }
}

/// A replacement may have the state `finished`, copied from a response. It cannot be requested, so it is
/// ignored.
fn state(field: &Field<'_>, purpose: Purpose, errors: &mut ValidationErrors) -> Option<Phase> {
    let active = ("active", Phase::Active);
    let paused = ("paused", Phase::Paused);
    match purpose {
        Purpose::Create | Purpose::CreateUnderKey => field.choice(&[active, paused], errors),
        Purpose::Replace { .. } => field.choice(&[active, paused, ("finished", Phase::Finished)], errors),
    }
}
