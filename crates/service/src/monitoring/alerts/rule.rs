//! Alert rules: a metric and its threshold.

use std::collections::BTreeMap;

use escapement_base::enum_names::EnumNames as _;
use escapement_base::timestamp::Span;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::input::AlertLimit;
use super::{HostMetric, HostRule, ResultRule};
use crate::monitoring::notifications::{TaskScope, input};

/// A metric that a rule can watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlertMetric {
    /// Share of executions that failed permanently, in thousandths.
    FailureRate,
    /// 90th percentile of the delay between the scheduled time and the fire, in ms.
    Lateness,
    /// Median duration of successful executions, in ms.
    Duration,
    /// 90th percentile of the wait for the first attempt, in ms.
    QueueTime,
    /// How long an execution has been running, in ms.
    RunningTime,
    /// Free bytes on the fullest disk of any node.
    DiskFree,
    /// Number of executions waiting for a worker.
    QueueLength,
    /// Wait time of the oldest queued execution, in ms.
    QueueAge,
    /// Time until the first disk of any node is full at its current rate, in ms.
    DiskFullIn,
    /// 90th percentile of the time from being due to the first attempt, in ms.
    StartDelay,
}

impl AlertMetric {
    /// Whether the metric has a history, which backtests and anomaly detection need.
    #[must_use]
    pub fn is_on_record(self) -> bool {
        !matches!(self, Self::DiskFree | Self::DiskFullIn | Self::QueueLength | Self::QueueAge)
    }

    /// Whether the metric describes a queue.
    #[must_use]
    pub fn is_queue_metric(self) -> bool {
        matches!(self, Self::QueueLength | Self::QueueAge)
    }
}

escapement_base::enum_names!(AlertMetric {
    "failure_rate" => FailureRate,
    "lateness" => Lateness,
    "start_delay" => StartDelay,
    "duration" => Duration,
    "queue_time" => QueueTime,
    "running_time" => RunningTime,
    "disk_free" => DiskFree,
    "disk_full_in" => DiskFullIn,
    "queue_length" => QueueLength,
    "queue_age" => QueueAge,
});

/// A rule on a metric of executions, queues or the disks of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MetricRule {
    /// The metric to watch.
    pub figure: AlertMetric,
    /// The threshold, in the metric's unit. Without one, the rule detects anomalies.
    pub limit: Option<u64>,
    /// How many spreads above the baseline a value must be to count as an anomaly.
    pub spreads: u32,
    /// The evaluation window, which ends now.
    pub over: Span,
    /// Minimum number of executions in the window for the rule to be evaluated.
    pub at_least: u32,
    /// The tasks whose executions count.
    pub tasks: TaskScope,
    /// Restricts the rule to this queue of external workers.
    #[serde(default)]
    pub queue: Option<String>,
}

impl MetricRule {
    /// Default evaluation window.
    pub(crate) const DEFAULT_WINDOW: Span = Span::hours(1);
    /// Default minimum number of executions.
    pub(crate) const DEFAULT_MIN_EXECUTIONS: u32 = 10;
    /// Default anomaly threshold, in spreads.
    pub const DEFAULT_SPREADS: u32 = 5;
    /// Default threshold of [`AlertMetric::DiskFullIn`].
    pub(crate) const DEFAULT_DISK_FULL_IN: Span = Span::hours(24);

    /// Formats a value of the rule's metric for display.
    #[must_use]
    pub fn shown(&self, value: u64) -> String {
        match self.figure {
            AlertMetric::FailureRate => format!("{}.{} %", value / 10, value % 10),
            AlertMetric::DiskFree => format!("{} MiB", value >> 20),
            AlertMetric::QueueLength => value.to_string(),
            // Drop the milliseconds of long durations.
            _ if value >= 10_000 => Span(value / 1_000 * 1_000).to_string(),
            _ => Span(value).to_string(),
        }
    }

    fn into_json(self) -> Value {
        json!({
            "figure": self.figure.word(),
            "limit": self.limit.map(|value| AlertLimit { figure: self.figure, value }.to_json()),
            "spreads": self.spreads,
            "over": self.over.to_string(),
            "at_least": self.at_least,
            "tasks": input::TaskScope::from(self.tasks),
            "queue": self.queue,
        })
    }
}

/// The condition that raises an alert.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlertRule {
    /// A rule on a metric.
    Metric(MetricRule),
    /// A rule on a number in the results of tasks.
    Result(ResultRule),
    /// A rule on hosts.
    Host(HostRule),
}

/// The scope of a rule that is not about tasks.
static ALL_TASKS: TaskScope =
    TaskScope { names: Vec::new(), labels: BTreeMap::new(), kinds: Vec::new(), opt_in: false };

impl AlertRule {
    /// The values of `figure`.
    pub fn figures() -> impl Iterator<Item = &'static str> {
        AlertMetric::NAMES
            .iter()
            .map(|(word, _)| *word)
            .chain([ResultRule::FIGURE])
            .chain(HostMetric::NAMES.iter().map(|(word, _)| *word))
    }

    /// The rule, if it is on a metric.
    #[must_use]
    pub fn metric(&self) -> Option<&MetricRule> {
        if let Self::Metric(rule) = self { Some(rule) } else { None }
    }

    /// The rule, if it is on results.
    #[must_use]
    pub fn result(&self) -> Option<&ResultRule> {
        if let Self::Result(rule) = self { Some(rule) } else { None }
    }

    /// Its `figure`.
    #[must_use]
    pub fn figure(&self) -> &'static str {
        match self {
            Self::Metric(rule) => rule.figure.word(),
            Self::Result(rule) if rule.is_duration => AlertMetric::Duration.word(),
            Self::Result(_) => ResultRule::FIGURE,
            Self::Host(rule) => rule.figure.word(),
        }
    }

    /// Its `limit`, as the API has it.
    #[must_use]
    pub fn limit(&self) -> Option<Value> {
        match self {
            Self::Metric(rule) => Some(AlertLimit { figure: rule.figure, value: rule.limit? }.to_json()),
            Self::Result(rule) => Some(rule.longest()?.to_string().into()),
            Self::Host(rule) => Some(rule.limit.clone().into()),
        }
    }

    /// The tasks that it watches.
    #[must_use]
    pub fn tasks(&self) -> &TaskScope {
        match self {
            Self::Metric(rule) => &rule.tasks,
            Self::Result(rule) => &rule.tasks,
            Self::Host(_) => &ALL_TASKS,
        }
    }

    /// The rule as a file has it, with all defaults.
    #[must_use]
    pub fn into_json(self) -> Value {
        let mut all = json!({
            "figure": self.figure(), "limit": self.limit(), "spreads": MetricRule::DEFAULT_SPREADS,
            "over": ResultRule::WINDOW, "at_least": ResultRule::DEFAULT_MIN_RESULTS, "queue": null,
            "tasks": input::TaskScope::from(self.tasks().clone()),
        });
        let rule = match self {
            Self::Metric(rule) => return rule.into_json(),
            Self::Result(rule) => rule,
            Self::Host(_) => return all,
        };

        all["spreads"] = rule.spreads.into();
        all["at_least"] = rule.at_least.into();
        all["since"] = json!(rule.since.map(|since| since.to_string()));
        all["within"] = json!(rule.within.map(|within| within.to_string()));
        if rule.is_duration {
            all["short"] = json!(rule.is_on_short_runs().then_some(true));
        } else {
            all["pointer"] = rule.pointer.into();
            all["step"] = rule.step.into();
            all["above"] = json!(rule.above);
            all["below"] = json!(rule.below);
        }
        all
    }

    pub(crate) fn to_stored(&self) -> serde_json::Result<String> {
        match self {
            Self::Metric(rule) => serde_json::to_string(rule),
            Self::Result(rule) => serde_json::to_string(rule),
            Self::Host(rule) => serde_json::to_string(rule),
        }
    }

    pub(crate) fn from_stored(text: &str) -> serde_json::Result<Self> {
        serde_json::from_str(text)
            .map(Self::Metric)
            .or_else(|_| serde_json::from_str(text).map(Self::Result))
            .or_else(|_| serde_json::from_str(text).map(Self::Host))
    }
}
