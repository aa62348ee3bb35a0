//! Validates alert rules.

use escapement_base::enum_names::EnumNames as _;
use escapement_base::timestamp::Span;
use escapement_formats::json::{
    Encode, Field, Node, ValidationError, ValidationErrors, read, request_body, unknown_name_error,
};
use escapement_task_files::tasks::check_name;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::host_rule::host_rule;
use super::result_input::{duration_rule, judges_each_run, result_rule};
use super::{AlertMetric, AlertRule, HostMetric, MetricRule, ResultRule};
use crate::monitoring::notifications::input::TaskScope;
use crate::workers::limits::gate_input;

/// Response fields that are ignored when a client sends them back.
pub(super) const READ_ONLY: [&str; 5] = ["name", "version", "updated_at", "updated_by", "raised"];
/// With these, the fields that make a rule one of another kind. [`check_metric`] refuses them unless they are unset.
const IGNORED: [&str; 7] = ["name", "version", "updated_at", "updated_by", "raised", "short", "within"];
/// The longest evaluation window.
const WINDOW_MAX: Span = Span::hours(24);
/// Maximum value of `at_least`.
const MIN_EXECUTIONS_MAX: u32 = 10_000;
/// Maximum anomaly threshold, in spreads.
pub(super) const SPREADS_MAX: u32 = 1_000;

request_body! {
    /// The definition of an alert rule.
    #[derive(Debug, ToSchema)]
    pub struct AlertDefinition("an alert rule") ignoring IGNORED {
        /// `failure_rate`, `lateness`, `start_delay`, `duration`, `queue_time`, `running_time`, `disk_free`,
        /// `disk_full_in`, `queue_length`, `queue_age`, `host_load`, `host_memory_free`, `host_disk_free`, or `result` for a number in the results of `tasks`.
        #[schema(example = "failure_rate")]
        figure: AlertMetric as String = required(Field::word),
        /// The threshold: a ratio such as `0.2` for `failure_rate`, the minimum free bytes for disks and memory, a
        /// count for `queue_length`, the load for each processor for `host_load`, and a duration such as `5m` for the others. If omitted, the rule alerts
        /// on values that are unusual for the hour; `disk_full_in` defaults to `1d`. `result` takes `above` and `below` instead.
        limit: Option<AlertLimit> as Option<Value> = optional(|field, errors| limit(figure?, field, errors)),
        /// How far a value must be from the usual level to count as unusual, in multiples of the usual
        /// spread. Default: 5.
        spreads: Option<u32> = optional(read::integer(1..=SPREADS_MAX)),
        /// The evaluation window, ending now. Default: `1h`. `result` has none.
        #[schema(example = "1h")]
        over: Option<Span> as Option<String> = optional(read::span(Span::minutes(1)..=WINDOW_MAX)),
        /// The minimum number of executions in the window for the rule to apply. Default: 10. For `result`, the
        /// minimum number of earlier results, by default 1.
        at_least: Option<u32> = optional(read::integer(1..=MIN_EXECUTIONS_MAX)),
        /// The tasks to watch. Default: all.
        tasks: Option<TaskScope> = optional(scope),
        /// For `queue_length` and `queue_age`: only consider this queue of external workers.
        queue: Option<String> = optional(gate_input::queue_in),
    }
    check |object, errors| check_metric(object, figure, queue.is_some(), errors)
}

/// The limit of an alert rule. Its unit and its JSON type depend on the metric.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AlertLimit {
    /// The metric, which determines the unit.
    pub figure: AlertMetric,
    /// Thousandths for a rate, bytes for a disk, a count for a queue length, and otherwise milliseconds.
    pub value: u64,
}

impl AlertLimit {
    /// A value in its unit.
    pub(crate) fn to_json(self) -> Value {
        let Self { figure: metric, value } = self;
        match metric {
            AlertMetric::FailureRate => (value as f64 / 1_000.0).into(),
            AlertMetric::DiskFree | AlertMetric::QueueLength => value.into(),
            _ => Span(value).to_string().into(),
        }
    }
}

impl Encode<AlertLimit> for Value {
    fn encode(limit: &AlertLimit) -> impl Serialize {
        limit.to_json()
    }
}

impl Encode<AlertMetric> for String {
    fn encode(metric: &AlertMetric) -> impl Serialize {
        metric.word()
    }
}

/// Validates the name of an alert rule.
///
/// # Errors
/// A validation error that says what is allowed.
pub fn alert_name(name: &str) -> Result<(), ValidationError> {
    check_name("an alert rule", name)
}

fn metric_rule(node: Node<'_>) -> Result<MetricRule, Vec<ValidationError>> {
    let body = read::document(node, AlertDefinition::read)?;
    let default = (body.figure == AlertMetric::DiskFullIn).then_some(MetricRule::DEFAULT_DISK_FULL_IN.0);
    Ok(MetricRule {
        figure: body.figure,
        limit: body.limit.map(|limit| limit.value).or(default),
        spreads: body.spreads.unwrap_or(MetricRule::DEFAULT_SPREADS),
        over: body.over.unwrap_or(MetricRule::DEFAULT_WINDOW),
        at_least: body.at_least.unwrap_or(MetricRule::DEFAULT_MIN_EXECUTIONS),
        tasks: body.tasks.map(Into::into).unwrap_or_default(),
        queue: body.queue,
    })
}

/// Parses an alert rule.
///
/// # Errors
/// All validation errors, at least one.
pub fn alert_rule(node: Node<'_>) -> Result<AlertRule, Vec<ValidationError>> {
    let Some(figure) = node.field("figure").and_then(Node::string) else {
        return metric_rule(node).map(AlertRule::Metric);
    };
    if figure == ResultRule::FIGURE {
        return result_rule(node).map(AlertRule::Result);
    }
    if figure == AlertMetric::Duration.word() && judges_each_run(node) {
        return duration_rule(node).map(AlertRule::Result);
    }
    if HostMetric::NAMES.iter().any(|(word, _)| *word == figure) {
        return host_rule(node).map(AlertRule::Host);
    }

    // The figure decides which other fields there are, so they cannot be checked without it.
    let figures: Vec<&str> = AlertRule::figures().collect();
    if !figures.contains(&figure.as_str()) {
        return Err(vec![ValidationError {
            pointer: "/figure".into(),
            detail: unknown_name_error(&figure, &figures),
        }]);
    }
    metric_rule(node).map(AlertRule::Metric)
}

pub(super) fn scope(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<TaskScope> {
    let scope = TaskScope::read(field, errors)?;
    if scope.opt_in {
        errors.add(
            "/tasks/opt_in",
            "tasks opt in to notifications, not alert rules: use `names`, `labels` or `kinds`",
        );
    }
    Some(scope)
}

fn check_metric(
    object: &Field<'_>,
    metric: Option<AlertMetric>,
    has_queue: bool,
    errors: &mut ValidationErrors,
) {
    let Some(metric) = metric else { return };
    if !metric.is_on_record() && metric != AlertMetric::DiskFullIn && !object.has("limit") {
        let what = match metric {
            AlertMetric::QueueLength => "the maximum number of waiting executions, such as 100",
            AlertMetric::QueueAge => "the maximum wait time, such as `10m`",
            _ => "the minimum free bytes, such as 10000000000",
        };
        errors.add("/limit", format!("`limit` is required for `{}`: {what}", metric.word()));
    }
    if judges_each_run(object.node) {
        let name = if object.has("within") { "within" } else { "short" };
        let figures = if object.has("within") { "`duration` and `result`" } else { "`duration`" };
        errors.add(format!("/{name}"), format!("`{name}` is only allowed with {figures}"));
    }
    if has_queue && !metric.is_queue_metric() {
        errors.add("/queue", "`queue` is only allowed with `queue_length` and `queue_age`");
    }
}

fn limit(metric: AlertMetric, field: &Field<'_>, errors: &mut ValidationErrors) -> Option<AlertLimit> {
    Some(AlertLimit { figure: metric, value: value(metric, field, errors)? })
}

/// Parses a metric value, in the metric's unit.
fn value(metric: AlertMetric, field: &Field<'_>, errors: &mut ValidationErrors) -> Option<u64> {
    match metric {
        AlertMetric::FailureRate => field.per_mille(0..=1_000, errors).map(u64::from),
        AlertMetric::DiskFree => field.integer(1..=u64::MAX, errors),
        AlertMetric::QueueLength => field.integer(0..=u64::MAX, errors),
        AlertMetric::DiskFullIn => {
            field.span(Span::minutes(1)..=escapement_base::limits::SPAN_MAX, errors).map(|span| span.0)
        }
        _ => field.span(Span::ZERO..=escapement_base::limits::SPAN_MAX, errors).map(|span| span.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use escapement_formats::json;

    fn read(text: &str) -> Result<MetricRule, Vec<ValidationError>> {
        metric_rule(json::parse(text.as_bytes()).expect("JSON"))
    }

    #[test]
    fn only_the_metric_is_required_and_each_has_its_unit() {
        let rule = read(r#"{"figure": "running_time"}"#).expect("valid");
        assert_eq!((rule.limit, rule.over), (None, MetricRule::DEFAULT_WINDOW));
        for (text, limit) in [
            (r#"{"figure": "failure_rate", "limit": 0.2}"#, 200),
            (r#"{"figure": "lateness", "limit": "5s"}"#, 5_000),
            (r#"{"figure": "disk_free", "limit": 1000}"#, 1_000),
            (r#"{"figure": "disk_full_in"}"#, 86_400_000),
            (r#"{"figure": "queue_length", "limit": 100, "queue": "suites"}"#, 100),
            (r#"{"figure": "queue_age", "limit": "1m"}"#, 60_000),
        ] {
            assert_eq!(read(text).expect(text).limit, Some(limit), "{text}");
        }
        for (text, pointer) in [
            (r#"{"figure": "failure_rate", "limit": "5s"}"#, "/limit"),
            (r#"{"figure": "disk_free"}"#, "/limit"),
            (r#"{"figure": "disk_full_in", "limit": "0s"}"#, "/limit"),
            (r#"{"figure": "queue_length"}"#, "/limit"),
            (r#"{"figure": "queue_age", "limit": 7}"#, "/limit"),
            (r#"{"figure": "duration", "queue": "suites"}"#, "/queue"),
            (r#"{"figure": "speed"}"#, "/figure"),
        ] {
            assert_eq!(read(text).expect_err(text)[0].pointer, pointer, "{text}");
        }
    }
}
