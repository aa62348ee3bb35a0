//! Alert rules on a number in the results of tasks: reading the number, and judging it.
//!
//! Invariant: while an alert is raised, results do not enter the baseline, so a wrong value does not become the usual
//! one by recurring. Does not contain: reading executions.

use std::collections::VecDeque;
use std::sync::Arc;

use escapement_domain::identifier::{ExecutionId, TaskId};
use escapement_domain::json::steps;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::sealed::Sealed;
use escapement_domain::timestamp::Timestamp;
use escapement_domain::workflow::item_label;
use escapement_formats::json::{self, Shape};
use serde::{Deserialize, Serialize};
use serde_json::Number;

use super::thresholds::Reading;
use crate::notifications::TaskScope;
use crate::read_models::ExecutionRow;

/// The number of earlier results that form a baseline.
pub(super) const BASELINE_RESULTS: usize = 20;
/// A value within this factor of the median is usual, however small the spread is.
const USUAL_FACTOR: f64 = 2.0;
/// A value this many times below the lower quartile is unusual, however large the spread is.
const COLLAPSE_FACTOR: f64 = 10.0;
/// The characters of an item of a matrix that a reason names.
const ITEM_CHARACTERS_MAX: usize = 200;

/// A rule on a number in the results of successful executions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "figure", rename = "Result")]
#[non_exhaustive]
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
    values: VecDeque<f64>,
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
    pub fn has_limits(&self) -> bool {
        self.above.is_some() || self.below.is_some()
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

    /// Names the watched number.
    #[must_use]
    pub fn subject(&self, item: Option<&str>) -> String {
        let number =
            if self.pointer.is_empty() { "the result".into() } else { format!("`{}`", self.pointer) };
        let step = self.step.as_ref().map(|step| format!(" of step `{step}`")).unwrap_or_default();
        let item = item.map(|item| format!(" ({item:.ITEM_CHARACTERS_MAX$})")).unwrap_or_default();
        format!("{number}{step}{item}")
    }

    /// Whether an execution is the watched step. A task that runs on each host or in a workspace has one that needs no name.
    pub(super) fn watches_step(&self, row: &ExecutionRow) -> bool {
        row.step_name() == Some(self.step.as_deref().unwrap_or(Definition::HOSTS_STEP))
            || self.step.is_none() && row.options().is_whole_task
    }

    pub(super) fn sample(&self, row: &ExecutionRow) -> Sample {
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
        baseline.values.push_back(value);
        baseline.is_last_accepted = is_accepted;
    }

    /// Whether a number can be judged.
    pub(super) fn can_compare(&self, baseline: &Baseline) -> bool {
        self.has_limits() || baseline.values.len() >= self.at_least.max(1) as usize
    }

    pub(super) fn read(&self, sample: &Sample, baseline: &Baseline) -> Reading {
        let subject = self.subject(sample.item.as_deref());
        let value = match sample.value {
            Ok(value) => value,
            Err(problem) => return Reading { is_violated: true, text: format!("{subject} {problem}") },
        };

        let (is_violated, comparison) = match self.limits() {
            [Some(low), _] if value < low => (true, format!("; the minimum is {}", Self::shown(low))),
            [_, Some(high)] if value > high => (true, format!("; the maximum is {}", Self::shown(high))),
            [None, None] if self.can_compare(baseline) => {
                let usual = self.usual_range(baseline);
                (!usual.contains(value), format!("; the baseline is {}", Self::shown(usual.median)))
            }
            _ => (false, String::new()),
        };
        Reading { is_violated, text: format!("{subject} was {}{comparison}", Self::shown(value)) }
    }

    fn usual_range(&self, baseline: &Baseline) -> UsualRange {
        let mut values = Vec::from(baseline.values.clone());
        let range = UsualRange::of(&mut values, self.spreads);

        // After a long alert, most stored results are the wrong ones. The value that resolved it tells them apart.
        match baseline.values.back() {
            Some(last) if baseline.is_last_accepted && !range.contains(*last) => {
                values.retain(|value| (value - last).abs() <= (value - range.median).abs());
                UsualRange::of(&mut values, self.spreads)
            }
            _ => range,
        }
    }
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
    use crate::alerts::input::any_alert;

    const GB: f64 = 1e9;

    fn rule(fields: &str) -> ResultRule {
        let text = format!(r#"{{"figure": "result", "tasks": {{"names": ["a"]}}, {fields}}}"#);
        let rule = any_alert(json::parse(text.as_bytes()).expect("JSON")).expect("valid");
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
