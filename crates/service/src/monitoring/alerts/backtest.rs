//! Backtests: when a rule would have alerted.
//!
//! Up to [`EXECUTIONS_MAX`] executions are examined individually. A larger range is examined in rollups, so
//! windows are whole quarters of an hour or hours, and memory does not depend on the number of executions.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::monitoring::alert::AlertFinding;
use escapement_security::Permission;

use super::evaluation::{BacktestFinding, PAGE, about};
use super::{AlertMetric, AlertRule, AlertService, BASELINE_DAYS, BASELINE_EXECUTIONS, MetricRule, Samples};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::offloading::LargeRead;
use crate::context::read_models::{
    ExecutionQuery, ExecutionRow, QUARTER_HOUR, ROLLUP_TASKS_MAX, Rollup, RollupCollector, TimeWindow,
};
use crate::insight::reports::statistics::EXECUTIONS_MAX;

/// Maximum evaluation points when executions are examined individually.
const POINTS_MAX: u64 = 2_000;
/// Maximum findings of a backtest.
pub(super) const FINDINGS_MAX: usize = 1_000;
const HOUR: Span = Span::hours(1);
const DAY: Span = Span::hours(24);

fn instants(from: Timestamp, step: Span) -> impl Iterator<Item = Timestamp> {
    std::iter::successors(Some(from), move |at| Some(at.plus(step)))
}

impl<'a> AlertService<'a> {
    /// Backtests a rule: returns when it would have alerted.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if its figure has no history.
    #[boxed('a)]
    pub async fn try_alert(
        self,
        caller: &Caller,
        rule: &AlertRule,
        range: TimeWindow,
    ) -> Result<Vec<BacktestFinding>, ServiceError> {
        match rule {
            AlertRule::Metric(rule) => self.try_metric_rule(caller, rule, range).await,
            AlertRule::Result(rule) => self.try_result_rule(caller, rule, range).await,
            AlertRule::Host(_) => Err(ServiceError::invalid(
                "/figure",
                format!("`{}` cannot be backtested: its history is not recorded", rule.figure()),
            )),
        }
    }

    async fn try_metric_rule(
        self,
        caller: &Caller,
        rule: &MetricRule,
        (from, to): (Timestamp, Timestamp),
    ) -> Result<Vec<BacktestFinding>, ServiceError> {
        if !rule.figure.is_on_record() {
            let metric = rule.figure.word();
            let detail = format!("`{metric}` cannot be backtested: its history is not recorded");
            return Err(ServiceError::invalid("/figure", detail));
        }
        caller.may(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(Vec::new()) };
        let _turn = self.take_turn(caller, LargeRead::History).await;
        let baseline = if rule.limit.is_some() { Span::ZERO } else { Span::hours(24 * (BASELINE_DAYS + 1)) };
        let since = from.minus(rule.over.max(baseline));
        let quarter_hours = self.deps.read_models.quarter_hour_aggregates(tenant, (since, to))?;
        let count: u64 = quarter_hours.iter().map(|(_, quarter)| quarter.count()).sum();
        let recorded = quarter_hours
            .first()
            .zip(quarter_hours.last())
            .map(|(first, last)| (first.0, last.0.plus(QUARTER_HOUR)));
        drop(quarter_hours);
        if let Some((first, last)) = recorded.filter(|_| count > EXECUTIONS_MAX as u64) {
            let tested = (from, to.min(last.plus(rule.over).plus(HOUR)));
            return match rule.figure {
                AlertMetric::RunningTime => self.try_longest(caller, tenant, rule, first, tested).await,
                _ => self.try_rollups(caller, tenant, rule, first, tested).await,
            };
        }
        let query = ExecutionQuery { from: Some(since), to: Some(to), ..ExecutionQuery::newest(PAGE) };
        let mut rows = self.execution_service().latest_executions(caller, query, usize::MAX).await?;
        if let Some(mut covers) = self.scope(caller, rule) {
            rows.retain(|row| covers(row.task));
        }
        rows.reverse();
        if rule.figure == AlertMetric::RunningTime {
            return Ok(slow_executions(rule, &rows, from));
        }
        let values = rows.iter().filter_map(|row| Some((row.scheduled_at, rule.value_of(row)?)));
        let samples = Samples::new(values.collect());
        let step = Span::minutes(1).max(Span(to.since(from).0.div_ceil(POINTS_MAX)));
        Ok(violations(instants(from, step).take_while(|at| *at <= to), |at| rule.evaluate(&samples, at)))
    }

    /// Evaluates a rule at the end of each rollup. `first` is the time of the first execution that matters.
    async fn try_rollups(
        self,
        caller: &Caller,
        tenant: TenantId,
        rule: &MetricRule,
        first: Timestamp,
        (from, to): TimeWindow,
    ) -> Result<Vec<BacktestFinding>, ServiceError> {
        let scope = self.scope(caller, rule);
        // A scope reads every task's part of each rollup, so it uses fewer rollups where the window allows.
        let step = if scope.is_some() && rule.over.0.is_multiple_of(HOUR.0) { HOUR } else { QUARTER_HOUR };
        let steps = rule.over.0.div_ceil(step.0);
        let rule = &MetricRule { over: Span(steps * step.0), ..rule.clone() };
        let mut collector = RollupCollector::totals(scope);
        let mut window = VecDeque::new();
        let mut by_end = BTreeMap::new();
        for begin in instants(first.floor(step), step).take_while(|begin| *begin < to) {
            self.deps.read_models.collect(tenant, (begin, begin.plus(step)), &mut collector).await?;
            window.push_back(std::mem::take(&mut collector.total));
            if window.len() as u64 > steps {
                window.pop_front();
            }
            by_end.insert(begin.plus(step), rule.measure_rollups(window.iter()));
        }
        let ends = by_end.keys().copied().filter(|end| *end >= from);
        let mut found = violations(ends, |at| {
            let windows = rule.periods(at).into_iter().map(|(_, end)| by_end.get(&end).copied().flatten());
            rule.read_windows(windows.collect()).violation()
        });
        for finding in &mut found {
            (finding.from, finding.to) = (finding.from.min(to), finding.to.min(to));
        }
        Ok(found)
    }

    /// Examines the longest execution of each task and day, against the task's durations on earlier days.
    async fn try_longest(
        self,
        caller: &Caller,
        tenant: TenantId,
        rule: &MetricRule,
        first: Timestamp,
        (from, to): TimeWindow,
    ) -> Result<Vec<BacktestFinding>, ServiceError> {
        let mut collector = RollupCollector::by_task(self.scope(caller, rule));
        let mut earlier = BTreeMap::<TaskId, VecDeque<u64>>::new();
        let mut found = Vec::new();
        let mut begin = first;
        while begin < to && found.len() < FINDINGS_MAX {
            let end = begin.floor(DAY).plus(DAY).min(if begin < from { from } else { to });
            self.deps.read_models.collect(tenant, (begin, end), &mut collector).await?;
            if collector.overflowed {
                let detail = format!("more than {ROLLUP_TASKS_MAX} tasks ran on one day: select fewer tasks");
                return Err(ServiceError::invalid("/tasks", detail));
            }
            for (task, rollup) in std::mem::take(&mut collector.tasks) {
                let known = || earlier.get(&task).into_iter().flatten().copied().collect();
                if let Some(longest) = rollup.longest.filter(|_| begin >= from)
                    && let Some(reason) = rule.evaluate_running_time(longest.ran, known)
                {
                    let finding = AlertFinding { about: Some((task, longest.id)), reason: reason.into() };
                    let from = longest.started_at;
                    found.push(BacktestFinding { from, to: from.plus(longest.ran), finding });
                }
                if rule.limit.is_none() {
                    remember(earlier.entry(task).or_default(), typical_durations(&rollup));
                }
            }
            begin = end;
        }
        found.sort_by_key(|finding| finding.from);
        found.truncate(FINDINGS_MAX);
        Ok(found)
    }
}

/// Evenly spaced quantiles, which stand in for the durations of the last executions.
fn typical_durations(rollup: &Rollup) -> impl Iterator<Item = u64> {
    let durations = rollup.metrics.durations();
    let count = durations.count().min(BASELINE_EXECUTIONS as u64);
    (0..count).filter_map(move |place| durations.quantile((2 * place + 1) * 500 / count))
}

fn remember(known: &mut VecDeque<u64>, durations: impl IntoIterator<Item = u64>) {
    known.extend(durations);
    known.drain(..known.len().saturating_sub(BASELINE_EXECUTIONS));
}

/// Evaluates a rule at each instant, and returns each period in which it was violated.
fn violations(
    instants: impl Iterator<Item = Timestamp>,
    evaluate: impl Fn(Timestamp) -> Option<String>,
) -> Vec<BacktestFinding> {
    let mut found = Vec::<BacktestFinding>::new();
    let mut is_raised = false;
    for at in instants {
        let reason = evaluate(at);
        match (found.last_mut().filter(|_| is_raised), &reason) {
            (Some(last), _) => last.to = at,
            (None, Some(reason)) => {
                let finding = AlertFinding { about: None, reason: reason.as_str().into() };
                found.push(BacktestFinding { from: at, to: at, finding });
            }
            (None, None) => {}
        }
        is_raised = reason.is_some();
    }
    found.truncate(FINDINGS_MAX);
    found
}

/// Returns each execution that ran too long compared with its task's earlier ones. `rows` must be oldest
/// first.
fn slow_executions(rule: &MetricRule, rows: &[Arc<ExecutionRow>], from: Timestamp) -> Vec<BacktestFinding> {
    let mut found = Vec::new();
    let mut earlier = BTreeMap::<TaskId, VecDeque<u64>>::new();
    for row in rows {
        let known = earlier.entry(row.task).or_default();
        if let (Some(began), Some(ended)) = (row.started_at, row.finished_at)
            && row.scheduled_at >= from
            && let Some(reason) =
                rule.evaluate_running_time(ended.since(began), || known.iter().copied().collect())
        {
            found.push(BacktestFinding { from: began, to: ended, finding: about(row, reason) });
        }
        remember(known, rule.value_of(row));
    }
    found.truncate(FINDINGS_MAX);
    found
}
