//! Reads the numbers that rules on results watch from finished executions: for baselines, backtests and charts.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::monitoring::alert::AlertFinding;
use escapement_domain::monitoring::rules::alerts::StoredAlert;
use escapement_security::Permission;

use super::backtest::FINDINGS_MAX;
use super::evaluation::{BacktestFinding, PAGE};
use super::result_rule::{BASELINE_RESULTS, Baseline, Sample};
use super::{AlertRule, AlertService, ResultRule};
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::offloading::LargeRead;
use crate::context::read_models::{ExecutionQuery, ExecutionRow};
use crate::insight::reports::large_ranges::existing_tasks;
use crate::insight::reports::statistics::EXECUTIONS_MAX;

/// The runs of a workflow that are searched for those that started. The others were skipped or cancelled.
const SEARCHED_RUNS_MAX: usize = 100;
/// The series that are returned for one task.
const SERIES_MAX: usize = 4;

/// The samples of one task by their item, oldest first.
pub(super) type SamplesByItem = BTreeMap<Option<Arc<str>>, Vec<Sample>>;

/// The latest values of a watched number.
#[derive(Clone, Debug)]
pub struct ResultSeries {
    /// Names the number.
    pub subject: String,
    /// The smallest and the largest value that its rule allows.
    pub limits: [Option<f64>; 2],
    /// The reason of its raised alert.
    pub alert: Option<Arc<str>>,
    /// At least one, oldest first.
    pub points: Vec<ResultPoint>,
}

/// One value of a [`ResultSeries`].
#[derive(Clone, Debug)]
pub struct ResultPoint {
    /// The execution that returned it.
    pub execution: ExecutionId,
    /// Its scheduled time.
    pub scheduled_at: Timestamp,
    /// `None` if the execution succeeded without the number.
    pub value: Option<f64>,
    /// Whether it violates the rule, given the earlier points.
    pub is_violation: bool,
}

/// Judges the results of one task or item in order, as if the rule had always existed.
#[derive(Default)]
struct Replay {
    baseline: Baseline,
    /// The position of the finding that is not resolved, and whether it is severe.
    open: Option<(usize, bool)>,
}

impl Replay {
    fn violation(&mut self, rule: &ResultRule, sample: &Sample) -> Option<String> {
        let violation = rule.read(sample, &self.baseline).violation();
        self.baseline.is_raised = violation.is_some();
        if violation.is_none() || rule.within.is_some() {
            rule.remember(&mut self.baseline, sample, true);
        }
        violation
    }
}

impl<'a> AlertService<'a> {
    /// The samples of a run: its own, or those of the watched step. A success has at least one, unless its task ignores it.
    #[boxed('a)]
    pub(super) async fn samples_of_run(
        self,
        rule: &ResultRule,
        run: &ExecutionRow,
    ) -> Result<Vec<Sample>, ServiceError> {
        let mut samples = Vec::new();
        if self.task_service().ignores_run(run) {
            return Ok(samples);
        }
        if run.workflow.is_some() && !rule.is_duration {
            for row in self.workflow_service().read_step_rows(run.tenant, run.id).await? {
                if row.status == Status::Succeeded && rule.watches_step(&row) {
                    samples.push(rule.sample(&row));
                }
            }
        }

        if samples.is_empty() && run.status == Status::Succeeded {
            samples.push(match (&rule.step, &run.workflow) {
                (None, workflow) if workflow.is_none() || rule.is_duration => rule.sample(run),
                (None, _) => Sample::new(run, Err("is missing: the rule must name a `step` of the workflow")),
                (Some(_), _) => Sample::new(run, Err("is missing: the run succeeded without that step")),
            });
        }
        Ok(samples)
    }

    /// The samples of a task's latest runs, or of those that were scheduled before one.
    #[boxed('a)]
    pub(super) async fn latest_samples(
        self,
        caller: &Caller,
        rule: &ResultRule,
        task: TaskId,
        before: Option<ExecutionId>,
    ) -> Result<SamplesByItem, ServiceError> {
        // A step's number counts even if its run fails later.
        let has_steps = self.find_task(caller.tenant(), task).is_some_and(|it| it.rules.is_workflow());
        let count = if has_steps { SEARCHED_RUNS_MAX } else { BASELINE_RESULTS };
        let status = (!has_steps).then_some(Status::Succeeded);
        let query = ExecutionQuery { task: Some(task), status, before, ..ExecutionQuery::newest(count) };
        let mut runs = self.execution_service().latest_executions(caller, query, count).await?;
        runs.retain(|run| run.workflow.is_some() || run.status == Status::Succeeded);
        runs.retain(|run| !self.task_service().ignores_run(run));
        runs.truncate(BASELINE_RESULTS);

        let mut by_item = SamplesByItem::new();
        for run in runs.iter().rev() {
            for sample in self.samples_of_run(rule, run).await? {
                by_item.entry(sample.item.clone()).or_default().push(sample);
            }
        }
        Ok(by_item)
    }

    /// Returns the latest values of the numbers that rules watch in a task's results, those with an alert first.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn result_series(
        self,
        caller: &Caller,
        task: TaskId,
    ) -> Result<Vec<ResultSeries>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        let found = self.find_task(caller.tenant(), task).filter(|it| caller.reaches(it));
        let Some(found) = found else { return Ok(Vec::new()) };
        let mut rules = self.deps.replica.read(|state| {
            let all = state.alerts().of(found.tenant).filter_map(|(_, stored)| {
                let rule = result_rule_of(stored).filter(|rule| rule.tasks.fits(&found))?;
                let findings = stored.raised.values().map(|(_, finding)| finding);
                let own = findings.filter(|finding| finding.about.is_some_and(|(about, _)| about == task));
                Some((rule, own.cloned().collect::<Vec<AlertFinding>>()))
            });
            all.collect::<Vec<_>>()
        });
        if rules.is_empty() {
            return Ok(Vec::new());
        }
        rules.shared_sort_by_key(|(_, raised)| raised.is_empty());

        let caller = Caller { consistency: Consistency::Local, ..caller.clone() };
        let _turn = self.take_turn(&caller, LargeRead::Run).await;
        let mut all = Vec::new();
        for (rule, raised) in rules.iter().take(SERIES_MAX) {
            let mut raised_items = BTreeMap::new();
            for finding in raised {
                let item = self.raised_sample(rule, found.tenant, finding)?.and_then(|sample| sample.item);
                raised_items.insert(item, finding.reason.clone());
            }
            for (item, samples) in self.latest_samples(&caller, rule, task, None).await? {
                let series = series_of(rule, item.as_deref(), &samples, raised_items.remove(&item));
                all.insert(if series.alert.is_some() { 0 } else { all.len() }, series);
                all.truncate(SERIES_MAX);
            }
        }
        Ok(all)
    }

    /// Backtests a rule on results.
    #[boxed('a)]
    pub(super) async fn try_result_rule(
        self,
        caller: &Caller,
        rule: &ResultRule,
        (from, to): (Timestamp, Timestamp),
    ) -> Result<Vec<BacktestFinding>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let caller = &Caller { consistency: Consistency::Local, ..caller.clone() };
        let _turn = self.take_turn(caller, LargeRead::History).await;

        let mut found = Vec::<BacktestFinding>::new();
        let mut earlier = BTreeMap::<TaskId, SamplesByItem>::new();
        let mut replays = BTreeMap::<(TaskId, Option<Arc<str>>), Replay>::new();
        for sample in self.samples_between(caller, rule, from, to).await?.iter().rev() {
            if rule.needs_baseline() && !earlier.contains_key(&sample.task) {
                let samples = self.latest_samples(caller, rule, sample.task, Some(sample.run)).await?;
                earlier.insert(sample.task, samples);
            }
            let replay = replays.entry((sample.task, sample.item.clone())).or_default();
            let before = earlier.get_mut(&sample.task).and_then(|by_item| by_item.remove(&sample.item));
            for old in before.unwrap_or_default() {
                rule.remember(&mut replay.baseline, &old, false);
            }

            let is_severe = rule.is_severe(sample, &replay.baseline);
            let violation = replay.violation(rule, sample);
            if let Some((open, _)) =
                replay.open.take_if(|(_, was_severe)| violation.is_none() || is_severe && !*was_severe)
            {
                found[open].to = sample.finished_at;
            }
            if let Some(reason) = violation.filter(|_| replay.open.is_none() && found.len() < FINDINGS_MAX) {
                let finding =
                    AlertFinding { about: Some((sample.task, sample.execution)), reason: reason.into() };
                replay.open = Some((found.len(), is_severe));
                found.push(BacktestFinding { from: sample.finished_at, to, finding });
            }
        }
        Ok(found)
    }

    /// The samples of the runs that were scheduled in a range, newest first.
    async fn samples_between(
        self,
        caller: &Caller,
        rule: &ResultRule,
        from: Timestamp,
        to: Timestamp,
    ) -> Result<Vec<Sample>, ServiceError> {
        let mut covers = existing_tasks(self.0, caller.tenant(), |task| rule.tasks.fits(task));
        let mut query = ExecutionQuery { from: Some(from), to: Some(to), ..ExecutionQuery::newest(PAGE) };
        let mut samples = Vec::new();
        let mut examined = 0;
        loop {
            let page = self.execution_service().executions(caller, &query).await?;
            for run in &page.items {
                if covers(run.task) {
                    samples.extend(self.samples_of_run(rule, run).await?);
                }
                examined += 1;
                if samples.len().max(examined) > EXECUTIONS_MAX {
                    let detail =
                        format!("the range has more than {EXECUTIONS_MAX} executions: test a shorter one");
                    return Err(ServiceError::invalid("?from", detail));
                }
            }

            let Some(next) = page.next else { return Ok(samples) };
            query.before = Some(next);
            tokio::task::yield_now().await;
        }
    }
}

pub(super) fn result_rule_of(stored: &StoredAlert) -> Option<ResultRule> {
    AlertRule::from_stored(&stored.rule).ok()?.result().cloned()
}

fn series_of(
    rule: &ResultRule,
    item: Option<&str>,
    samples: &[Sample],
    alert: Option<Arc<str>>,
) -> ResultSeries {
    let mut replay = Replay::default();
    let point = |sample: &Sample| ResultPoint {
        execution: sample.execution,
        scheduled_at: sample.scheduled_at,
        value: sample.value.ok(),
        is_violation: replay.violation(rule, sample).is_some(),
    };
    let mut points: Vec<ResultPoint> = samples.iter().map(point).collect();

    // The replay begins without a baseline. If it ends differently from the rule, it began with a wrong value.
    if rule.needs_baseline() && points.last().is_some_and(|last| last.is_violation != alert.is_some()) {
        points.iter_mut().for_each(|point| point.is_violation = point.value.is_none());
    }
    let unit = if rule.is_duration { ", in seconds" } else { "" };
    ResultSeries { subject: rule.subject(item) + unit, limits: rule.limits(), alert, points }
}
