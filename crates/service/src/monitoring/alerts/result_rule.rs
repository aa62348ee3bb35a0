//! Alert rules on a number in the results of tasks, or on the duration of each run: reading the number, and judging it.
//!
//! Invariant: while an alert is raised, results do not enter the baseline, so a wrong value does not become the usual
//! one by recurring. Does not contain: reading executions.

use std::collections::VecDeque;
use std::sync::Arc;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::json::steps;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::item_label;
use escapement_formats::json::{self, Shape};
use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::disk_forecast::{rounded, time_to_limit};
use super::thresholds::Reading;
use crate::context::read_models::ExecutionRow;
use crate::monitoring::notifications::TaskScope;

/// The number of earlier results that form a baseline.
pub(super) const BASELINE_RESULTS: usize = 20;
/// A value within this factor of the median is usual, however small the spread is.
const USUAL_FACTOR: f64 = 2.0;
/// A value this many times below the lower quartile is unusual, however large the spread is.
const COLLAPSE_FACTOR: f64 = 10.0;
/// A duration this close to the median is usual, however short that is.
const DURATION_MARGIN_MIN_SECONDS: f64 = 1.0;
/// The characters of an item of a matrix that a reason names.
const ITEM_CHARACTERS_MAX: usize = 200;

/// A rule on a number in the results of successful executions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "figure", rename = "Result")]
pub struct ResultRule {
    /// A JSON Pointer to the number.
    pub pointer: String,
    /// The step of a workflow that returns the number.
    pub step: Option<String>,
    /// A larger number violates the rule.
    pub above: Option<Number>,
    /// A smaller number violates the rule.
    pub below: Option<Number>,
    /// How many spreads from the baseline a value must be to count as an anomaly.
    pub spreads: u32,
    /// The minimum number of earlier results for a baseline.
    pub at_least: u32,
    /// Results from before this time are not part of the baseline.
    pub since: Option<Timestamp>,
    /// The tasks that must return the number.
    pub tasks: TaskScope,
    /// A trend that will cross a limit within this time violates the rule too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub within: Option<Span>,
    /// Whether the number is the duration of a run, in seconds.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_duration: bool,
}

/// What a rule has read from one successful execution.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) task: TaskId,
    pub(super) execution: ExecutionId,
    /// The workflow's execution if this is a step, or else the execution itself.
    pub(super) run: ExecutionId,
    pub(super) scheduled_at: Timestamp,
    pub(super) finished_at: Timestamp,
    /// Its host or item of a matrix. Each has its own baseline and its own alert.
    pub(super) item: Option<Arc<str>>,
    /// The number, or why there is none.
    pub(super) value: Result<f64, &'static str>,
}

impl Sample {
    pub(super) fn new(row: &ExecutionRow, value: Result<f64, &'static str>) -> Self {
        let item =
            || row.item_host().cloned().or_else(|| row.matrix_text().map(|text| item_label(text).into()));
        let is_step = row.id.is_step();
        Self {
            task: row.task,
            execution: row.id,
            run: if is_step { row.run() } else { row.id },
            scheduled_at: row.scheduled_at,
            finished_at: row.finished_at.unwrap_or(row.scheduled_at),
            item: is_step.then(item).flatten(),
            value,
        }
    }

    /// Whether it can resolve an alert about `raised`. A backfill of an earlier time says nothing about that one.
    pub(super) fn supersedes(&self, raised: &Self) -> bool {
        (self.scheduled_at, self.finished_at) >= (raised.scheduled_at, raised.finished_at)
    }
}

/// The latest earlier values of one task or item, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Baseline {
    /// Each with its scheduled time.
    values: VecDeque<(Timestamp, f64)>,
    /// Whether the rule's alert is raised, so that a forecast must recede before it counts as in order.
    pub(super) is_raised: bool,
    /// Whether the rule has accepted the last value.
    is_last_accepted: bool,
}

impl ResultRule {
    /// The `figure` of such a rule.
    pub const FIGURE: &str = "result";
    /// Its `over` in responses, which must have one: each result is evaluated on its own.
    pub const WINDOW: &str = "0s";
    /// The default of `at_least`.
    pub const DEFAULT_MIN_RESULTS: u32 = 1;

    /// Whether it compares with limits instead of a baseline.
    #[must_use]
    pub(crate) fn has_limits(&self) -> bool {
        self.above.is_some() || self.below.is_some()
    }

    /// Whether it is on runs that are unusually short, which is the rule on durations without a trend.
    #[must_use]
    pub fn is_on_short_runs(&self) -> bool {
        self.is_duration && self.within.is_none()
    }

    /// Whether it compares a number with earlier ones.
    pub(super) fn needs_baseline(&self) -> bool {
        !self.has_limits() || self.is_duration || self.within.is_some()
    }

    /// The limit of a rule on durations.
    #[must_use]
    pub fn longest(&self) -> Option<Span> {
        self.limits()[1].filter(|_| self.is_duration).map(span_of)
    }

    /// The smallest and the largest allowed value.
    #[must_use]
    pub fn limits(&self) -> [Option<f64>; 2] {
        [&self.below, &self.above].map(|limit| limit.as_ref()?.as_f64())
    }

    /// Formats a number for display, with thousands separators.
    #[must_use]
    pub fn shown(value: f64) -> String {
        let size = value.abs();
        if size != 0.0 && !(1e-6..1e18).contains(&size) {
            return format!("{value:e}");
        }
        let text = size.to_string();
        let (whole, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));

        let mut grouped = String::from(if value < 0.0 { "-" } else { "" });
        for (position, digit) in whole.chars().enumerate() {
            if position > 0 && (whole.len() - position).is_multiple_of(3) {
                grouped.push(',');
            }
            grouped.push(digit);
        }
        grouped + fraction
    }

    fn text_of(&self, value: f64) -> String {
        match self.is_duration {
            true if value >= 10.0 => span_of(value.round()).to_string(),
            true => span_of(value).to_string(),
            false => Self::shown(value),
        }
    }

    /// Names the watched number.
    #[must_use]
    pub fn subject(&self, item: Option<&str>) -> String {
        if self.is_duration {
            return "the duration".into();
        }
        let number =
            if self.pointer.is_empty() { "the result".into() } else { format!("`{}`", self.pointer) };
        let step = self.step.as_ref().map(|step| format!(" of step `{step}`")).unwrap_or_default();
        let item = item.map(|item| format!(" ({item:.ITEM_CHARACTERS_MAX$})")).unwrap_or_default();
        format!("{number}{step}{item}")
    }

    /// Whether an execution is the watched step. A task that runs on each host or in a workspace has one that needs no name.
    pub(super) fn watches_step(&self, row: &ExecutionRow) -> bool {
        !self.is_duration
            && (row.step_name() == Some(self.step.as_deref().unwrap_or(Definition::HOSTS_STEP))
                || self.step.is_none() && row.options().is_whole_task)
    }

    pub(super) fn sample(&self, row: &ExecutionRow) -> Sample {
        if self.is_duration {
            return Sample::new(
                row,
                row.final_duration().map(|span| span.0 as f64 / 1_000.0).ok_or("is unknown"),
            );
        }
        Sample::new(row, self.number_in(row.result.as_ref().and_then(Sealed::text).unwrap_or("null")))
    }

    fn number_in(&self, result: &str) -> Result<f64, &'static str> {
        const MISSING: &str = "is missing, although the execution succeeded";
        let mut node = json::parse(result.as_bytes()).map_err(|_| MISSING)?;
        for step in steps(&self.pointer).ok_or(MISSING)? {
            let element = || node.elements()?.get(step.parse::<usize>().ok()?).copied();
            node = node.field(&step).or_else(element).ok_or(MISSING)?;
        }
        if node.shape() == Shape::Null {
            return Err(MISSING);
        }

        // A script's `ratio=0.50` is stored as a string, because JSON would spell it differently.
        let text = node.string().unwrap_or_else(|| node.text().to_owned());
        text.trim().parse::<f64>().ok().filter(|value| value.is_finite()).ok_or("is not a number")
    }

    /// Adds an earlier result to a baseline.
    pub(super) fn remember(&self, baseline: &mut Baseline, sample: &Sample, is_accepted: bool) {
        let Ok(value) = sample.value else { return };
        if self.since.is_some_and(|since| sample.finished_at < since) {
            return;
        }
        if baseline.values.len() == BASELINE_RESULTS {
            baseline.values.pop_front();
        }
        baseline.values.push_back((sample.scheduled_at, value));
        baseline.is_last_accepted = is_accepted;
    }

    /// Whether a sample is a violation that an alert about a forecast or a long run must not hide.
    pub(super) fn is_severe(&self, sample: &Sample, baseline: &Baseline) -> bool {
        let Ok(value) = sample.value else { return self.within.is_some() };
        let [low, high] = self.limits();
        if self.within.is_some() {
            return low.is_some_and(|low| value < low) || high.is_some_and(|high| value > high);
        }
        self.is_duration
            && self.can_compare(baseline)
            && value < self.usual_range(baseline).low
            && self.read(sample, baseline).is_violated
    }

    /// Whether a number can be judged.
    pub(super) fn can_compare(&self, baseline: &Baseline) -> bool {
        self.has_limits() && !self.is_on_short_runs()
            || baseline.values.len() >= self.at_least.max(1) as usize
    }

    pub(super) fn read(&self, sample: &Sample, baseline: &Baseline) -> Reading {
        let subject = self.subject(sample.item.as_deref());
        let value = match sample.value {
            Ok(value) => value,
            Err(problem) => return Reading { is_violated: true, text: format!("{subject} {problem}") },
        };

        let (is_violated, comparison) = match self.limits() {
            [Some(low), _] if value < low => (true, format!("; the minimum is {}", self.text_of(low))),
            [_, Some(high)] if value > high => (true, format!("; the maximum is {}", self.text_of(high))),
            _ if let Some(within) = self.within => {
                self.read_trend((sample.scheduled_at, value), baseline, within)
            }
            _ if self.needs_baseline() && self.can_compare(baseline) => {
                let usual = self.usual_range(baseline);
                let is_unusual = value < usual.low || value > usual.high && !self.is_duration;
                let is_noise = self.is_duration && (value - usual.median).abs() < DURATION_MARGIN_MIN_SECONDS;
                (is_unusual && !is_noise, format!("; the baseline is {}", self.text_of(usual.median)))
            }
            _ => (false, String::new()),
        };
        Reading { is_violated, text: format!("{subject} was {}{comparison}", self.text_of(value)) }
    }

    /// Whether the trend up to the `latest` value crosses a limit in time, and the end of the text that says so.
    fn read_trend(&self, latest: (Timestamp, f64), baseline: &Baseline, within: Span) -> (bool, String) {
        let mut values = Vec::from_iter(baseline.values.iter().copied().chain([latest]));
        values.shared_sort_by_key(|(at, _)| *at);

        let [low, high] = self.limits();
        let crossings =
            [("minimum", low, 1.0), ("maximum", high, -1.0)].into_iter().filter_map(|(name, limit, sign)| {
                let limit = limit?;
                let distances = values.iter().map(|(at, value)| (*at, (sign * (value - limit)).max(0.0)));
                Some((time_to_limit(&Vec::from_iter(distances))?, name, limit))
            });
        let Some((time, name, limit)) = crossings.min_by_key(|(time, ..)| *time) else {
            return (false, "; no trend leads to a limit".into());
        };

        // Hysteresis, because a forecast wavers.
        let bound = within.0.saturating_add(if baseline.is_raised { within.0 / 4 } else { 0 });
        (
            time.0 < bound,
            format!("; at this rate it reaches the {name} of {} in {}", self.text_of(limit), rounded(time)),
        )
    }

    fn usual_range(&self, baseline: &Baseline) -> UsualRange {
        let mut values = Vec::from_iter(baseline.values.iter().map(|(_, value)| *value));
        let range = UsualRange::of(&mut values, self.spreads);

        // After a long alert, most stored results are the wrong ones. The value that resolved it tells them apart.
        // A rule on durations also accepts one slow run, which must not become the baseline.
        match baseline.values.back().filter(|_| !self.is_duration) {
            Some((_, last)) if baseline.is_last_accepted && !range.contains(*last) => {
                values.retain(|value| (value - last).abs() <= (value - range.median).abs());
                UsualRange::of(&mut values, self.spreads)
            }
            _ => range,
        }
    }
}

fn span_of(seconds: f64) -> Span {
    Span((seconds * 1_000.0).round() as u64)
}

struct UsualRange {
    low: f64,
    median: f64,
    high: f64,
}

impl UsualRange {
    /// `values` must not be empty.
    fn of(values: &mut [f64], spreads: u32) -> Self {
        let count = values.len();
        values.sort_unstable_by(f64::total_cmp);
        let median = values[count / 2];

        // The lower median, so that two different values do not make everything usual.
        let mut distances: Vec<f64> = values.iter().map(|value| (value - median).abs()).collect();
        distances.sort_unstable_by(f64::total_cmp);
        let margin = distances[(count - 1) / 2] * f64::from(spreads);

        let scaled = [median / USUAL_FACTOR, median * USUAL_FACTOR];
        let low = scaled.into_iter().fold(median - margin, f64::min);
        let high = scaled.into_iter().fold(median + margin, f64::max);

        // The margin of a size that varies much reaches below zero, and would accept an empty file.
        let quartile = values[(count + 1) / 4];
        let low = if quartile > 0.0 { low.max(quartile / COLLAPSE_FACTOR) } else { low };
        Self { low, median, high }
    }

    fn contains(&self, value: f64) -> bool {
        (self.low..=self.high).contains(&value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::alerts::input::alert_rule;

    const GB: f64 = 1e9;

    /// Reads the last of some nightly values against the earlier ones.
    fn judge_nights(definition: &str, values: &[f64]) -> Reading {
        let node = json::parse(definition.as_bytes()).expect("JSON");
        let rule = crate::monitoring::alerts::input::alert_rule(node)
            .expect("valid")
            .result()
            .expect("on each run")
            .clone();
        let sample = |(night, value): (i64, &f64)| {
            let at = Timestamp(night * 86_400_000);
            let (task, execution) = (TaskId(1), ExecutionId(1));
            Sample {
                task,
                execution,
                run: execution,
                scheduled_at: at,
                finished_at: at,
                item: None,
                value: Ok(*value),
            }
        };
        let mut samples = Vec::from_iter((0..).zip(values).map(sample));
        let latest = samples.pop().expect("a value");

        let mut baseline = Baseline::default();
        samples.iter().for_each(|sample| rule.remember(&mut baseline, sample, true));
        rule.read(&latest, &baseline)
    }

    #[test]
    fn a_run_that_is_far_shorter_than_usual_is_found() {
        let short = r#"{"figure": "duration", "short": true}"#;
        let found = judge_nights(short, &[600.0, 640.0, 590.0, 4.0]).violation();
        assert_eq!(found.as_deref(), Some("the duration was 4s; the baseline is 10m"));
        for usual in [
            &[600.0, 640.0, 590.0, 400.0][..],
            &[600.0, 640.0, 590.0, 5_000.0],
            &[600.0, 640.0, 590.0, 5_000.0, 600.0],
            &[0.5, 0.5, 0.5, 0.01],
            &[600.0, 4.0],
        ] {
            assert!(!judge_nights(short, usual).is_violated, "{usual:?}");
        }
    }

    #[test]
    fn a_trend_violates_a_rule_if_it_crosses_the_limit_in_time() {
        let rule = |limit: &str, within: &str| {
            format!(
                r#"{{"figure": "result", "pointer": "/n", "tasks": {{"names": ["a"]}}, {limit}, "within": "{within}"}}"#
            )
        };
        let rising = Vec::from_iter((0..9).map(|night| f64::from(50 + 5 * night)));
        let found = judge_nights(&rule(r#""above": 116"#, "7d"), &rising).violation();
        assert_eq!(found.as_deref(), Some("`/n` was 90; at this rate it reaches the maximum of 116 in 5d"));
        assert!(!judge_nights(&rule(r#""above": 116"#, "4d"), &rising).is_violated);
        assert!(!judge_nights(&rule(r#""below": 10"#, "7d"), &rising).is_violated);
        assert!(!judge_nights(&rule(r#""above": 116"#, "70d"), &rising[..5]).is_violated, "too few values");
        assert!(!judge_nights(&rule(r#""above": 1000"#, "365d"), &rising).is_violated, "beyond its reach");

        let falling = Vec::from_iter(rising.iter().rev().copied());
        assert!(judge_nights(&rule(r#""below": 30"#, "7d"), &falling).is_violated);
        let one_step = [50.0, 50.0, 50.0, 50.0, 50.0, 50.0, 90.0, 90.0, 90.0];
        assert!(!judge_nights(&rule(r#""above": 100"#, "7d"), &one_step).is_violated);

        let size = |night: u32| if night % 7 < 5 { f64::from(600 + 15 * night) } else { 100.0 };
        let with_weekends = Vec::from_iter((0..23).map(size));
        assert!(judge_nights(&rule(r#""above": 1000"#, "7d"), &with_weekends).is_violated);
    }

    fn rule(fields: &str) -> ResultRule {
        let text = format!(r#"{{"figure": "result", "tasks": {{"names": ["a"]}}, {fields}}}"#);
        let rule = alert_rule(json::parse(text.as_bytes()).expect("JSON")).expect("valid");
        rule.result().expect("a rule on results").clone()
    }

    fn is_violated(rule: &ResultRule, earlier: &[f64], value: f64) -> bool {
        let id = ExecutionId(0);
        let at = Timestamp(0);
        let sample = |value| Sample {
            task: TaskId(0),
            execution: id,
            run: id,
            scheduled_at: at,
            finished_at: at,
            item: None,
            value: Ok(value),
        };
        let mut baseline = Baseline::default();
        earlier.iter().for_each(|value| rule.remember(&mut baseline, &sample(*value), true));
        rule.read(&sample(value), &baseline).is_violated
    }

    #[test]
    fn a_value_is_unusual_in_both_directions_from_the_first_earlier_result_on() {
        let rule = rule(r#""pointer": "/bytes""#);
        let cases: [(&[f64], f64, bool); 13] = [
            (&[], 20.0, false),
            (&[4.0 * GB], 20.0, true),
            (&[4.0 * GB], 4.4 * GB, false),
            (&[4.0 * GB], 9.0 * GB, true),
            (&[3.0 * GB, 4.0 * GB], 20.0, true),
            (&[GB, 2.0 * GB, 3.0 * GB, 4.0 * GB], 20.0, true),
            (&[GB, 2.0 * GB, 3.0 * GB, 4.0 * GB], 7.0 * GB, false),
            (&[4.0 * GB, 20.0, 20.0, 20.0, 4.0 * GB], 4.0 * GB, false),
            (&[4.0 * GB, 20.0, 20.0, 20.0, 4.0 * GB], 20.0, true),
            (&[0.0, 0.0], 1.0, true),
            (&[0.0, 0.0, 3.0, 5.0, 4.0], 0.0, false),
            (&[-10.0], -12.0, false),
            (&[-10.0], 1.0, true),
        ];
        for (earlier, value, expected) in cases {
            assert_eq!(is_violated(&rule, earlier, value), expected, "{value} after {earlier:?}");
        }
    }

    #[test]
    fn limits_are_exclusive_and_replace_the_baseline() {
        let rule = rule(r#""pointer": "/n", "below": -0.5, "above": 1e3"#);
        for (value, expected) in [(-0.6, true), (-0.5, false), (1_000.0, false), (1_001.0, true)] {
            assert_eq!(is_violated(&rule, &[GB], value), expected, "{value}");
        }
    }

    #[test]
    fn only_a_finite_number_is_read() {
        let rule = rule(r#""pointer": "/a~1b/1""#);
        let read = |value: &str| rule.number_in(&format!(r#"{{"a/b": [0, {value}]}}"#)).ok();
        assert_eq!([read("7"), read(r#"" 0.50""#)], [Some(7.0), Some(0.5)]);
        for value in ["null", "true", r#""""#, r#""NaN""#, r#""4G""#, "[1]"] {
            assert_eq!(read(value), None, "{value}");
        }
        let shown = [4e9, -1234.5, 0.0, 1e300].map(ResultRule::shown);
        assert_eq!(shown, ["4,000,000,000", "-1,234.5", "0", "1e300"]);
    }
}
