//! Response types for alert rules.

use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::alert::AlertFinding;
use escapement_service::monitoring::alerts::evaluation::BacktestFinding;
use escapement_service::monitoring::alerts::service::AlertView;
use escapement_service::monitoring::alerts::{MetricRule, ResultRule};
use escapement_service::monitoring::notifications::input::TaskScope;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

/// An alert rule.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[allow(missing_docs, reason = "field comments become part of the OpenAPI document")]
pub struct Alert<Scope = TaskScope> {
    /// The name.
    pub name: String,
    /// The monitored metric.
    #[serde(rename = "figure")]
    pub metric: String,
    /// The threshold; null if the rule alerts on unusual values.
    #[schema(required = true)]
    pub limit: Option<Value>,
    /// The multiple of the usual spread that counts as unusual.
    pub spreads: u32,
    /// The evaluation window; `0s` for `result`.
    pub over: String,
    /// The minimum number of executions for the rule to apply.
    pub at_least: u32,
    #[schema(value_type = TaskScope)]
    pub tasks: Scope,
    /// The monitored queue, if any.
    #[schema(required = true)]
    pub queue: Option<String>,
    /// The version: starts at 1 and increases with each change.
    pub version: u32,
    /// Time of the last change.
    pub updated_at: String,
    /// The subject that made the last change.
    pub updated_by: String,
    /// The active alerts.
    pub raised: Vec<RaisedAlert>,
    /// For `result`, where it is required: a JSON Pointer to the number, such as `/bytes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pointer: Option<String>,
    /// For `result`: the step of a workflow that returns the number.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// For `result`: a larger number raises the alert. Without `above` and `below`, an unusual one does.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>)]
    pub above: Option<Value>,
    /// For `result`: a smaller number raises the alert.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<f64>)]
    pub below: Option<Value>,
    /// For `result`: results from before this time are not compared with, which accepts a new level.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// For `duration` with a `limit`, and `result` with `above` or `below`: a trend that will cross the limit within this
    /// time raises the alert too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub within: Option<String>,
    /// For `duration`: judges each run instead of the median. A run that is unusually short for its task raises the alert.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub short: Option<bool>,
}

/// An active alert.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RaisedAlert {
    /// The start time.
    pub at: String,
    /// A human-readable description, with the current value.
    pub reason: String,
    /// The affected task, if any.
    #[schema(required = true, format = "uuid")]
    pub task_id: Option<String>,
    /// The task's name.
    #[schema(required = true)]
    pub task_name: Option<String>,
    /// The affected execution, if any.
    #[schema(required = true, format = "uuid")]
    pub execution_id: Option<String>,
}

/// The alerts that a rule would have raised.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct AlertTrial {
    /// The start of the tested range.
    pub from: String,
    /// The end of the tested range.
    pub to: String,
    /// The alerts; at most 1000.
    pub items: Vec<PastAlert>,
}

/// An alert that a rule would have raised.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct PastAlert {
    /// The start time.
    pub from: String,
    /// The end time.
    pub to: String,
    /// A human-readable description.
    pub reason: String,
    /// The affected task, if any.
    #[schema(required = true, format = "uuid")]
    pub task_id: Option<String>,
    /// The affected execution, if any.
    #[schema(required = true, format = "uuid")]
    pub execution_id: Option<String>,
}

fn ids(finding: &AlertFinding) -> (Option<String>, Option<String>) {
    finding.about.map(|(task, execution)| (task.to_string(), execution.to_string())).unzip()
}

impl From<AlertView> for Alert {
    fn from(view: AlertView) -> Self {
        let AlertView { name, rule, version, updated_at, updated_by, raised } = view;
        let raise = |(at, finding, task_name): (Timestamp, AlertFinding, Option<String>)| {
            let (task_id, execution_id) = ids(&finding);
            let reason = finding.reason.to_string();
            RaisedAlert { at: at.to_string(), reason, task_id, task_name, execution_id }
        };
        let metric = rule.metric();
        let result = rule.result();

        let of_result = result.filter(|it| !it.is_duration);
        Self {
            name: name.to_string(),
            metric: rule.figure().into(),
            limit: rule.limit(),
            spreads: metric
                .map(|it| it.spreads)
                .or(result.map(|it| it.spreads))
                .unwrap_or(MetricRule::DEFAULT_SPREADS),
            over: metric.map_or_else(|| ResultRule::WINDOW.into(), |it| it.over.to_string()),
            at_least: metric
                .map(|it| it.at_least)
                .or(result.map(|it| it.at_least))
                .unwrap_or(ResultRule::DEFAULT_MIN_RESULTS),
            tasks: rule.tasks().clone().into(),
            queue: metric.and_then(|it| it.queue.clone()),
            version,
            updated_at: updated_at.to_string(),
            updated_by: updated_by.to_string(),
            raised: raised.into_iter().map(raise).collect(),
            pointer: of_result.map(|it| it.pointer.clone()),
            step: result.and_then(|it| it.step.clone()),
            above: of_result.and_then(|it| it.above.clone()).map(Value::from),
            below: result.and_then(|it| it.below.clone()).map(Value::from),
            since: result.and_then(|it| it.since).map(|since| since.to_string()),
            within: result.and_then(|it| it.within).map(|within| within.to_string()),
            short: result.is_some_and(ResultRule::is_on_short_runs).then_some(true),
        }
    }
}

impl AlertTrial {
    /// Converts the findings of a backtest from `from` to `to`.
    pub fn of(from: Timestamp, to: Timestamp, found: Vec<BacktestFinding>) -> Self {
        let past = |BacktestFinding { from, to, finding }: BacktestFinding| {
            let (task_id, execution_id) = ids(&finding);
            let reason = finding.reason.to_string();
            PastAlert { from: from.to_string(), to: to.to_string(), reason, task_id, execution_id }
        };
        Self { from: from.to_string(), to: to.to_string(), items: found.into_iter().map(past).collect() }
    }
}
