//! `alert`: rules that watch a tenant's metrics and can be tested against history before they notify anyone.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use escapement_base::collecting::CollectTree as _;
use escapement_base::enum_names::EnumNames as _;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, json_text, note, or_empty, short_time};
use escapement_client::table::{Narrow, Table};
use escapement_client::zone::Zone;
use escapement_responses::alerts::AlertTrial;
use escapement_responses::received::Alert;
use escapement_service::monitoring::alerts::{AlertMetric, AlertRule};
use serde_json::{Map, Value, json};

use crate::context::completion::task_names;
use crate::context::date_range::{RangeEnd, parse_range_end, utc_days};
use crate::context::listing::ListOptions;
use crate::context::parameters::parse_label;
use crate::context::time_input::parse_instant;
use crate::tasks::document::read_json;

/// Testing a rule against many tasks or a long range is slow.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The flag for each field of a request. A longer pointer precedes its prefix.
const FLAGS: [(&str, &str); 18] = [
    ("/figure", "--metric"),
    ("/limit", "--threshold"),
    ("/spreads", "--deviations"),
    ("/over", "--window"),
    ("/at_least", "--min-executions"),
    ("/tasks/names", "--task"),
    ("/tasks/labels", "--label"),
    ("/tasks", "--task or --label"),
    ("/queue", "--queue"),
    ("/pointer", "--pointer"),
    ("/step", "--step"),
    ("/above", "--above"),
    ("/below", "--below"),
    ("/since", "--since"),
    ("/within", "--within"),
    ("/short", "--short"),
    ("?from", "--from"),
    ("?to", "--to"),
];

const PUT_EXAMPLES: &str = "Examples:
  escapement alert put slow --metric running_time      executions that take far longer than usual
  escapement alert put failures --metric failure_rate --threshold 0.2 --window 30m
  escapement alert put imports --metric duration --label team=data      unusual for this hour of the day
  escapement alert put disks --metric disk_free --threshold 10000000000
  escapement alert put filling --metric disk_full_in      a disk will be full within a day at its current rate
  escapement alert put runners --metric queue_age --threshold 10m --queue suites      no worker leases from the queue
  escapement alert put dump-size --metric result --pointer /bytes --task dump      far from the task's earlier results
  escapement alert put rows --metric result --pointer /rows --step load --below 1 --task import
  escapement alert put too-fast --metric duration --short --task dump      a run far shorter than the task's earlier ones
  escapement alert put growing --metric duration --threshold 2h --within 14d --task close
  escapement alert put hosts --metric host_disk_free --threshold 5000000000

Without --threshold, a rule detects anomalies: values far from the median of the same hour over the previous 14 days. Test it first: `escapement alert test` takes the same options. Notifications include alerts unless they select other events.";

const TEST_EXAMPLES: &str = "Examples:
  escapement alert test slow                                                an existing rule
  escapement alert test failures --metric failure_rate --threshold 0.1      a rule that is not saved
  escapement alert test slow --from 2026-03-01T00:00:00Z";

/// Commands on alert rules.
#[derive(Debug, Subcommand)]
pub(crate) enum AlertCommand {
    /// Create or replace an alert rule
    #[command(after_long_help = PUT_EXAMPLES)]
    Put {
        #[command(flatten)]
        alert: AlertName,
        #[command(flatten)]
        rule: Box<RuleOptions>,
    },
    /// List alert rules and the alerts that are firing
    List(ListOptions),
    /// Show when a rule would have fired, without notifying anyone
    #[command(after_long_help = TEST_EXAMPLES)]
    Test {
        #[command(flatten)]
        alert: AlertName,
        #[command(flatten)]
        rule: Box<RuleOptions>,
        /// Start of the range: its first day in UTC, or a time [default: 7 days ago]
        #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
        from: Option<RangeEnd>,
        /// End of the range: its last day in UTC, or a time [default: now]
        #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
        to: Option<RangeEnd>,
    },
    /// Delete an alert rule
    Delete(AlertName),
}

/// Selects a rule.
#[derive(Debug, Args)]
pub(crate) struct AlertName {
    /// The rule's name: letters, digits, `-`, `_` and `.`
    #[arg(value_name = "NAME")]
    name: String,
}

/// A rule's definition.
#[derive(Debug, Args)]
pub(crate) struct RuleOptions {
    /// The rule in JSON; - for standard input
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["metric", "threshold", "deviations", "window", "min_executions", "task", "label", "queue", "pointer", "step", "above", "below", "since", "within", "short"])]
    file: Option<PathBuf>,
    /// The metric to watch
    #[arg(long = "figure", visible_alias = "metric", value_parser = metric_parser())]
    metric: Option<String>,
    /// Threshold: 0.2 for a rate, 5m for a duration, a number for a queue length or a load, bytes for disks and memory
    #[arg(long = "limit", visible_alias = "threshold", value_name = "VALUE", requires = "metric")]
    threshold: Option<String>,
    /// Anomaly threshold, as a multiple of the usual spread [default: 5]
    #[arg(
        long = "spreads",
        visible_alias = "deviations",
        value_name = "N",
        requires = "metric",
        conflicts_with = "threshold"
    )]
    deviations: Option<u32>,
    /// The time window to evaluate [default: 1h]
    #[arg(long = "over", visible_alias = "window", value_name = "DURATION", requires = "metric")]
    window: Option<String>,
    /// Minimum number of executions in the window [default: 10], or of earlier results [default: 1]
    #[arg(long = "at-least", visible_alias = "min-executions", value_name = "N", requires = "metric")]
    min_executions: Option<u32>,
    /// Only the task with this name
    #[arg(long, value_name = "NAME", requires = "metric", add = task_names())]
    task: Vec<String>,
    /// Only tasks with this label, such as team=qa
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_label, requires = "metric")]
    label: Vec<(String, String)>,
    /// Only executions waiting in this worker queue
    #[arg(long, value_name = "QUEUE", requires = "metric")]
    queue: Option<String>,
    /// For `result`: a JSON Pointer to the number, such as /bytes
    #[arg(long, value_name = "POINTER", requires = "metric")]
    pointer: Option<String>,
    /// For `result`: the step of a workflow that returns the number
    #[arg(long, value_name = "NAME", requires = "pointer")]
    step: Option<String>,
    /// For `result`: alert on a larger number
    #[arg(long, value_name = "NUMBER", requires = "pointer", allow_negative_numbers = true)]
    above: Option<String>,
    /// For `result`: alert on a smaller number
    #[arg(long, value_name = "NUMBER", requires = "pointer", allow_negative_numbers = true)]
    below: Option<String>,
    /// For `result`: compare only with results from this time on, which accepts a new level
    #[arg(long, value_name = "TIME", value_parser = parse_instant, requires = "metric", allow_hyphen_values = true)]
    since: Option<Timestamp>,
    /// For `duration` and `result`: also alert if the trend will cross the limit within this time
    #[arg(long, value_name = "DURATION", requires = "metric")]
    within: Option<String>,
    /// For `duration`: judge each run instead of the median, and alert on one that is unusually short for its task
    #[arg(long, requires = "metric")]
    short: bool,
}

fn metric_parser() -> clap::builder::PossibleValuesParser {
    AlertRule::figures().collect::<Vec<_>>().into()
}

/// Numbers are sent as JSON numbers. The node validates the type for the metric.
fn limit_json(limit: &str) -> Value {
    limit.parse().map_or_else(|_| limit.into(), Value::Number)
}

impl RuleOptions {
    /// The rule as a request body, or `None` if no rule option was given.
    fn body(&self) -> Result<Option<String>, Failure> {
        if let Some(file) = &self.file {
            return read_json(file, "run `put` once for each, with its own name").map(Some);
        }
        let Some(metric) = &self.metric else { return Ok(None) };
        let limit = self.threshold.as_deref().map(limit_json);
        let labels: Map<String, Value> =
            self.label.iter().map(|(name, value)| (name.clone(), value.as_str().into())).collect_tree();
        let mut rule = json!({
            "figure": metric, "limit": limit, "spreads": self.deviations, "over": self.window,
            "at_least": self.min_executions,
            "tasks": { "names": self.task, "labels": labels }, "queue": self.queue,
        });

        // Other metrics reject these fields even if they are null.
        for (name, value) in [
            ("pointer", self.pointer.as_deref().map(Value::from)),
            ("step", self.step.as_deref().map(Value::from)),
            ("above", self.above.as_deref().map(limit_json)),
            ("below", self.below.as_deref().map(limit_json)),
            ("since", self.since.map(|since| since.to_string().into())),
            ("within", self.within.as_deref().map(Value::from)),
            ("short", self.short.then_some(true.into())),
        ] {
            if let Some(value) = value {
                rule[name] = value;
            }
        }
        Ok(Some(rule.to_string()))
    }

    /// Makes a rejection name flags instead of JSON fields, unless the rule was given as JSON.
    fn with_flags(&self, mut failure: Failure) -> Failure {
        let Failure::Refused(problem) = &mut failure else { return failure };
        if self.file.is_some() || problem.errors.is_empty() {
            return failure;
        }
        for error in &mut problem.errors {
            if let Some((pointer, flag)) =
                FLAGS.iter().find(|(pointer, _)| error.pointer.starts_with(pointer))
            {
                // Only at the start, because a quoted value further on is the user's text.
                if let Some(rest) = error.detail.strip_prefix(&format!("`{}` is ", &pointer[1..])) {
                    error.detail = rest.to_owned();
                }
                error.pointer = (*flag).to_owned();
            }
        }
        // It only repeats or counts the errors.
        problem.detail.clear();
        failure
    }
}

impl AlertName {
    fn path(&self) -> [&str; 3] {
        ["api", "alerts", &self.name]
    }
}

impl AlertCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Put { alert, rule } => {
                let body = rule.body()?.ok_or_else(|| {
                    Failure::stopped("no metric was given").advise("add --metric, or --file")
                })?;
                let request = Request::put(alert.path()).with_fresh_key()?.body(body);
                let response = client.execute(&request).await.map_err(|failure| rule.with_flags(failure))?;
                screen.response(&response, |saved: &Alert, _| {
                    let name = &saved.name;
                    let is_testable = |(metric_name, known): &(&str, AlertMetric)| {
                        *metric_name == saved.metric && known.is_on_record()
                    };
                    let hint = if saved.pointer.is_some() || AlertMetric::NAMES.iter().any(is_testable) {
                        format!("; test it against history: escapement alert test {name}")
                    } else {
                        String::new()
                    };
                    format!("saved alert {name}: {}{hint}\n", condition(saved))
                })
            }
            Self::List(options) => screen.list(&client.execute(&options.request("alerts")).await?, table),
            Self::Test { alert, rule, from, to } => {
                let [api, alerts, name] = alert.path();
                // The rest of today would look like a time without executions.
                let end = |to: RangeEnd| match to {
                    RangeEnd::Instant(at) => at,
                    date => date.end(utc_days()).min(escapement_client::system::now()),
                };
                let mut request = Request::post([api, alerts, name, "test"])
                    .without_effect()
                    .query("from", from.map(|from| from.start(utc_days())))
                    .query("to", to.map(end));
                if let Some(body) = rule.body()? {
                    request = request.body(body);
                }
                let response = client.execute(&request.timeout(TEST_TIMEOUT)).await;
                screen.response(&response.map_err(|failure| rule.with_flags(failure))?, backtest)
            }
            Self::Delete(alert) => {
                client.execute(&Request::delete(alert.path()).with_fresh_key()?).await?;
                note(&format!("deleted alert {}", alert.name));
                Ok(())
            }
        }
    }
}

/// Describes a rule's metric and threshold.
fn condition(rule: &Alert) -> String {
    let bound = bound(rule);
    match &rule.within {
        Some(within) => format!("{bound} within {within}"),
        None if rule.short == Some(true) && rule.limit.is_none() => "short duration".into(),
        None if rule.short == Some(true) => format!("{bound}, or short"),
        None => bound,
    }
}

fn bound(alert: &Alert) -> String {
    if let Some(pointer) = &alert.pointer {
        let step = alert.step.as_ref().map(|step| format!(" of {step}")).unwrap_or_default();
        let number = format!("result {pointer}{step}");
        return match (&alert.below, &alert.above) {
            (Some(below), Some(above)) => format!("{number} < {below} or > {above}"),
            (Some(below), None) => format!("{number} < {below}"),
            (None, Some(above)) => format!("{number} > {above}"),
            (None, None) => format!("unusual {number}"),
        };
    }

    match &alert.limit {
        Some(limit) if alert.metric.ends_with("_free") || alert.metric == "disk_full_in" => {
            format!("{} < {}", alert.metric, json_text(limit))
        }
        Some(limit) => format!("{} > {}", alert.metric, json_text(limit)),
        None => format!("unusual {}", alert.metric),
    }
}

fn table(alerts: &[Alert], zone: Zone) -> String {
    if alerts.is_empty() {
        return "no alert rules; to alert on slow executions, run `escapement alert put slow --metric running_time`\n".into();
    }
    let since = format!("SINCE ({})", zone.name());
    let mut table = Table::new(["NAME", "CONDITION", &since, "TASK", "REASON"]).narrowing(&[
        Narrow::Below("REASON"),
        Narrow::NoYear("SINCE"),
        Narrow::Cut("CONDITION"),
        Narrow::Cut("TASK"),
    ]);
    for alert in alerts {
        let name = &alert.name;
        let condition = condition(alert);
        if alert.raised.is_empty() {
            table.row([name.clone(), condition.clone(), "-".into(), String::new(), String::new()]);
        }
        for raised in &alert.raised {
            let since = short_time(&raised.at, zone);
            let task = or_empty(&raised.task_name);
            table.row([name.clone(), condition.clone(), since, task, raised.reason.clone()]);
        }
    }
    table.to_string()
}

fn backtest(backtest: &AlertTrial, zone: Zone) -> String {
    let found = &backtest.items;
    let [from, to] = [&backtest.from, &backtest.to].map(|at| short_time(at, zone));
    if found.is_empty() {
        return format!("the rule would not have fired from {from} to {to} ({})\n", zone.name());
    }
    let [begins, ends] = ["FROM", "TO"].map(|title| format!("{title} ({})", zone.name()));
    let mut table = Table::new([&*begins, &ends, "REASON"]).narrowing(&[Narrow::Below("REASON")]);
    for item in found {
        table.row([short_time(&item.from, zone), short_time(&item.to, zone), item.reason.clone()]);
    }
    table.to_string()
}
