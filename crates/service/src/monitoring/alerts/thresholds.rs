//! Evaluates alert rules against samples.
//!
//! The baseline is the median of the same window on previous days, and its spread is the median absolute
//! deviation (MAD). A single bad day changes neither.

use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use escapement_history::projection::{ExecutionRow, MillisHistogram, Rollup};

use super::rule::{AlertMetric, MetricRule};

/// Number of previous days that form the baseline.
pub(crate) const BASELINE_DAYS: u64 = 14;
/// Number of previous executions that form a task's baseline duration.
pub(crate) const BASELINE_EXECUTIONS: usize = 50;
/// Minimum number of days, or previous executions, needed for a baseline.
const BASELINE_SAMPLES_MIN: usize = 3;
/// Minimum excess over the baseline for a rate to be anomalous, in thousandths, however small the spread is.
const RATE_MARGIN_MIN: u64 = 50;
/// Minimum excess for durations, in ms. The excess must also exceed half the baseline.
const TIME_MARGIN_MIN_MS: u64 = 1_000;
/// Minimum excess for an execution to count as slow, in ms.
const SLOW_MARGIN_MIN_MS: u64 = 10_000;

/// A rule's metric over one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Measurement {
    value: u64,
    executions: u64,
}

/// The result of evaluating a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Reading {
    pub(super) is_violated: bool,
    /// Describes the value and what it is compared with, whether or not it violates the rule.
    pub(super) text: String,
}

impl Reading {
    pub(super) fn violation(self) -> Option<String> {
        self.is_violated.then_some(self.text)
    }
}

/// Metric values of executions, ordered by scheduled time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Samples(Vec<(Timestamp, u64)>);

impl Samples {
    /// Accepts values in any order.
    #[must_use]
    pub fn new(mut values: Vec<(Timestamp, u64)>) -> Self {
        values.sort_unstable();
        Self(values)
    }

    fn between(&self, from: Timestamp, to: Timestamp) -> Vec<u64> {
        let place = |instant: Timestamp| self.0.partition_point(|(at, _)| *at < instant);
        self.0[place(from)..place(to)].iter().map(|(_, value)| *value).collect()
    }
}

/// Returns the median and the median absolute deviation.
fn baseline(mut values: Vec<u64>) -> Option<(u64, u64)> {
    if values.len() < BASELINE_SAMPLES_MIN {
        return None;
    }
    let median = median_of(&mut values);
    let mut distances: Vec<u64> = values.iter().map(|value| value.abs_diff(median)).collect();
    Some((median, median_of(&mut distances)))
}

fn median_of(values: &mut [u64]) -> u64 {
    values.sort_unstable();
    values[values.len() / 2]
}

impl MetricRule {
    /// Returns the execution's value for the rule's metric, if it has one.
    #[must_use]
    pub fn value_of(&self, row: &ExecutionRow) -> Option<u64> {
        match self.figure {
            AlertMetric::FailureRate if row.status.is_failure() => Some(1_000),
            AlertMetric::FailureRate => (row.status == Status::Succeeded).then_some(0),
            AlertMetric::Lateness => row.lateness_ms(),
            AlertMetric::StartDelay => row.start_delay_ms(),
            AlertMetric::Duration | AlertMetric::RunningTime if row.status != Status::Succeeded => None,
            AlertMetric::Duration | AlertMetric::RunningTime => Some(row.final_duration()?.0),
            AlertMetric::QueueTime => row.queue_time_ms(),
            AlertMetric::DiskFree
            | AlertMetric::DiskFullIn
            | AlertMetric::QueueLength
            | AlertMetric::QueueAge => None,
        }
    }

    /// Returns the windows needed to evaluate the rule at `at`.
    #[must_use]
    pub fn periods(&self, at: Timestamp) -> Vec<(Timestamp, Timestamp)> {
        let days = if self.limit.is_some() { 0 } else { BASELINE_DAYS };
        let ends = (0..=days).map(|day| at.minus(Span::hours(24 * day)));
        ends.map(|end| (end.minus(self.over), end)).collect()
    }

    /// Evaluates the window that ends at `at`, and describes the violation, if any.
    #[must_use]
    pub fn evaluate(&self, samples: &Samples, at: Timestamp) -> Option<String> {
        let windows = self.periods(at).into_iter().map(|(from, to)| self.measure(samples.between(from, to)));
        self.read_windows(windows.collect()).violation()
    }

    /// Measures a window from the values of its executions; `None` if there are none.
    pub(super) fn measure(&self, mut values: Vec<u64>) -> Option<Measurement> {
        values.sort_unstable();
        let count = values.len();
        let value = match self.figure {
            _ if count == 0 => return None,
            AlertMetric::FailureRate => values.iter().sum::<u64>() / count as u64,
            AlertMetric::Lateness | AlertMetric::StartDelay | AlertMetric::QueueTime => {
                values[(count * 9).div_ceil(10) - 1]
            }
            _ => values[(count - 1) / 2],
        };
        Some(Measurement { value, executions: count as u64 })
    }

    /// Measures a window from its rollups. Times are overestimated by at most 1/32.
    pub(super) fn measure_rollups<'r>(
        &self,
        rollups: impl Iterator<Item = &'r Rollup>,
    ) -> Option<Measurement> {
        let mut times = MillisHistogram::default();
        let mut failed = 0;
        let mut succeeded = 0;
        for rollup in rollups {
            match self.figure {
                AlertMetric::FailureRate => {
                    failed += rollup.metrics.failed();
                    succeeded += rollup.metrics.succeeded();
                }
                AlertMetric::Lateness => times.join(rollup.metrics.latenesses()),
                AlertMetric::StartDelay => times.join(rollup.metrics.start_delays()),
                AlertMetric::QueueTime => times.join(rollup.queue_times()),
                _ => times.join(rollup.metrics.durations()),
            }
        }
        let (value, executions) = match self.figure {
            AlertMetric::FailureRate => {
                ((failed * 1_000).checked_div(failed + succeeded)?, failed + succeeded)
            }
            AlertMetric::Lateness | AlertMetric::StartDelay | AlertMetric::QueueTime => {
                (times.quantile(900)?, times.count())
            }
            _ => (times.quantile(500)?, times.count()),
        };
        Some(Measurement { value, executions })
    }

    /// Evaluates the measurements of the rule's [periods](Self::periods), in their order.
    pub(super) fn read_windows(&self, windows: Vec<Option<Measurement>>) -> Reading {
        let needed = u64::from(self.at_least.max(1));
        let count = windows.first().copied().flatten().map_or(0, |current| current.executions);
        let mut values =
            windows.into_iter().map(|window| window.filter(|it| it.executions >= needed).map(|it| it.value));
        let Some(found) = values.next().flatten() else {
            let text =
                format!("too few executions in the last {}: {count} of the required {needed}", self.over);
            return Reading { is_violated: false, text };
        };
        let (is_violated, allowed) = match (self.limit, baseline(values.flatten().collect())) {
            (Some(limit), _) => (found > limit, format!("the threshold is {}", self.shown(limit))),
            (None, Some((median, spread))) => {
                let min_margin = match self.figure {
                    AlertMetric::FailureRate => RATE_MARGIN_MIN,
                    _ => TIME_MARGIN_MIN_MS.max(median / 2),
                };
                let margin = spread.saturating_mul(self.spreads.into()).max(min_margin);
                (found > median.saturating_add(margin), format!("the baseline is {}", self.shown(median)))
            }
            (None, None) => (false, "too few days are known for a baseline".into()),
        };
        let found = self.shown(found);
        let message = match self.figure {
            AlertMetric::FailureRate => format!("{found} of {count} executions failed"),
            AlertMetric::Lateness => format!("lateness p90 of {count} executions was {found}"),
            AlertMetric::StartDelay => format!("start delay p90 of {count} executions was {found}"),
            AlertMetric::QueueTime => format!("queue time p90 of {count} executions was {found}"),
            _ => format!("median duration of {count} executions was {found}"),
        };
        Reading { is_violated, text: format!("{message} in the last {}; {allowed}", self.over) }
    }

    /// Reads the queue length or age, given how long each execution has waited.
    pub(super) fn read_queue(&self, waited: &[Span]) -> Reading {
        let limit = self.limit.unwrap_or(u64::MAX);
        let place = self.queue.as_ref().map(|queue| format!(" in queue {queue}")).unwrap_or_default();
        let (found, message) = match (self.figure, waited.iter().max()) {
            (AlertMetric::QueueLength, _) => {
                let count = waited.len() as u64;
                (count, format!("executions waiting for a worker{place}: {count}"))
            }
            (_, Some(Span(longest))) => {
                let message = self.shown(*longest);
                (*longest, format!("an execution has been waiting for a worker{place} for {message}"))
            }
            (_, None) => (0, format!("no execution is waiting for a worker{place}")),
        };
        Reading {
            is_violated: found > limit,
            text: format!("{message}; the threshold is {}", self.shown(limit)),
        }
    }

    /// Checks whether an execution has run too long, given the durations of its task's previous executions.
    #[must_use]
    pub(crate) fn evaluate_running_time(
        &self,
        ran: Span,
        earlier: impl FnOnce() -> Vec<u64>,
    ) -> Option<String> {
        // Most executions are short, and need neither a baseline nor a text.
        let may_be_slow = self.limit.map_or(ran.0 >= SLOW_MARGIN_MIN_MS, |limit| ran.0 > limit);
        may_be_slow.then(|| self.read_running_time(ran, earlier))?.violation()
    }

    pub(super) fn read_running_time(&self, ran: Span, earlier: impl FnOnce() -> Vec<u64>) -> Reading {
        let shown = self.shown(ran.0);
        if let Some(limit) = self.limit {
            let text = format!("ran for {shown}; the threshold is {}", self.shown(limit));
            return Reading { is_violated: ran.0 > limit, text };
        }
        let Some((median, spread)) = baseline(earlier()) else {
            return Reading { is_violated: false, text: format!("ran for {shown}") };
        };
        let margin = spread.saturating_mul(self.spreads.into()).max(median).max(SLOW_MARGIN_MIN_MS);
        let text = format!("ran for {shown}, but usually takes {}", self.shown(median));
        Reading { is_violated: ran.0 > median.saturating_add(margin), text }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::monitoring::notifications::TaskScope;

    const DAY: i64 = 86_400_000;
    const NOW: Timestamp = Timestamp(20 * DAY);

    fn rule(metric: AlertMetric, limit: Option<u64>) -> MetricRule {
        let spreads = MetricRule::DEFAULT_SPREADS;
        let over = MetricRule::DEFAULT_WINDOW;
        let at_least = 10;
        MetricRule {
            figure: metric,
            limit,
            spreads,
            over,
            at_least,
            tasks: TaskScope::default(),
            queue: None,
        }
    }

    /// Ten executions in the last hour of each day. The last day ends now.
    fn days(values: &[u64]) -> Samples {
        let all = (0_i64..).zip(values.iter().rev());
        let ten = all.flat_map(|(day, value)| {
            (1..=10).map(move |n| (Timestamp(NOW.0 - day * DAY - n * 60_000), *value))
        });
        Samples::new(ten.collect())
    }

    #[track_caller]
    fn check(rule: &MetricRule, values: &[u64], expected: Option<&str>) {
        assert_eq!(rule.evaluate(&days(values), NOW).as_deref(), expected, "{values:?}");
    }

    #[test]
    fn a_value_above_the_limit_alerts() {
        let rule = rule(AlertMetric::Duration, Some(60_000));
        check(&rule, &[60_000], None);
        check(
            &rule,
            &[61_000],
            Some("median duration of 10 executions was 1m1s in the last 1h; the threshold is 1m"),
        );
        let few = MetricRule { at_least: 11, ..rule };
        check(&few, &[61_000], None);
    }

    #[test]
    fn an_anomaly_is_far_from_the_same_hour_of_previous_days() {
        let slow = rule(AlertMetric::Duration, None);
        check(&slow, &[20_000, 22_000, 900_000, 21_000, 24_000], None);
        let message = "median duration of 10 executions was 5m in the last 1h; the baseline is 22s";
        check(&slow, &[20_000, 22_000, 900_000, 21_000, 300_000], Some(message));
        check(&slow, &[20_000, 22_000, 300_000], None);
        let failing = rule(AlertMetric::FailureRate, None);
        check(
            &failing,
            &[0, 0, 0, 0, 1_000],
            Some("100.0 % of 10 executions failed in the last 1h; the baseline is 0.0 %"),
        );
    }

    #[test]
    fn a_queue_is_too_long_or_its_head_too_old() {
        let waited = [Span::seconds(5), Span::seconds(90), Span::seconds(7)];
        let long = MetricRule { queue: Some("suites".into()), ..rule(AlertMetric::QueueLength, Some(2)) };
        let message = "executions waiting for a worker in queue suites: 3; the threshold is 2";
        assert_eq!(long.read_queue(&waited).violation().as_deref(), Some(message));
        assert_eq!(long.read_queue(&waited[1..]).violation(), None);
        let old = rule(AlertMetric::QueueAge, Some(60_000));
        let message = "an execution has been waiting for a worker for 1m30s; the threshold is 1m";
        assert_eq!(old.read_queue(&waited).violation().as_deref(), Some(message));
        assert_eq!(old.read_queue(&[]).violation(), None);
    }

    #[test]
    fn an_execution_is_slow_relative_to_its_baseline() {
        let rule = rule(AlertMetric::RunningTime, None);
        let finding =
            |ran, earlier: &[u64]| rule.evaluate_running_time(Span::seconds(ran), || earlier.to_vec());
        assert_eq!(finding(39, &[20_000, 19_000, 21_000]), None);
        assert_eq!(
            finding(41, &[20_000, 19_000, 21_000]).as_deref(),
            Some("ran for 41s, but usually takes 20s")
        );
        assert_eq!(finding(41, &[20_000, 19_000]), None, "too few samples for a baseline");
        assert_eq!(finding(9, &[5, 5, 5]), None, "a few seconds do not trigger an alert");
    }
}
