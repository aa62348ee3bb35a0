//! Evaluates alert rules against current metrics, and raises and resolves their alerts.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::executions::state::{Execution, Stage, Status};
use escapement_domain::monitoring::alert::{AlertFinding, AlertRequest};
use escapement_domain::monitoring::rules::alerts::StoredAlert;
use escapement_domain::tasks::scheduling_rules::Requirement;
use escapement_security::{Principal, Role};

use super::service::read_rule;
use super::thresholds::Reading;
use super::{AlertMetric, AlertRule, AlertService, BASELINE_EXECUTIONS, MetricRule};
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::read_models::{
    ExecutionQuery, ExecutionRow, QUARTER_HOUR, RollupCollector, TaskPredicate,
};
use crate::insight::reports::large_ranges::existing_tasks;

/// The actor of the events that evaluations cause.
pub(super) const ALERTS_SUBJECT: &str = "alerts";
pub(super) const PAGE: usize = 1_000;
/// Up to this many executions, a window is measured exactly. With more, it is measured from rollups.
const EXACT_WINDOW_MAX: u64 = 20_000;
/// The exact windows that a round keeps for its later rules.
const SHARED_WINDOWS_MAX: usize = 32;

/// What was measured in a window: the tenant, the metric, and the window's start and end.
type WindowKey = (TenantId, AlertMetric, Timestamp, Timestamp);
/// The task and the value of each execution in a window.
type WindowValues = Arc<[(TaskId, u64)]>;

/// What the rules of one evaluation share, so that rules which differ only in their tasks or thresholds read a window once.
///
/// Invariant: all callers in a round see the same tasks of a tenant.
#[derive(Default)]
pub(super) struct Round {
    /// The end of every rule's current window. The first rule that reads executions sets it.
    now: Option<Timestamp>,
    /// Oldest first.
    windows: VecDeque<(WindowKey, WindowValues)>,
}

/// A period in which a rule would have alerted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BacktestFinding {
    /// The start of the period.
    pub from: Timestamp,
    /// The end of the period.
    pub to: Timestamp,
    /// The first finding in the period.
    pub finding: AlertFinding,
}

/// The caller on whose behalf a rule is evaluated.
pub(super) fn alerts_caller(tenant: &str, name: &str) -> Caller {
    let principal = Principal {
        subject: ALERTS_SUBJECT.into(),
        tenant: tenant.into(),
        roles: vec![Role::Admin],
        limits: None,
    };
    let correlation_id = format!("alert-{name}").into();
    Caller { principal, correlation_id, idempotency: None, consistency: Consistency::Local }
}

impl<'a> AlertService<'a> {
    /// Returns the tenant and name of every alert rule in the cluster.
    pub fn all_alerts(self) -> Vec<(Arc<str>, Arc<str>)> {
        self.deps.replica.read(|state| {
            let named = |(tenant, name, _): (TenantId, &Arc<str>, &StoredAlert)| {
                Some((state.tenants().get(tenant.0 as usize)?.name.clone(), name.clone()))
            };
            state.alerts().all().filter_map(named).collect()
        })
    }

    /// As [`Self::check_alert`], for every rule in the cluster. A rule that cannot be evaluated is left to the next call.
    #[boxed('a)]
    pub async fn check_all_alerts(self) {
        let mut round = Round::default();
        for (tenant, name) in self.all_alerts() {
            if let Err(error) = self.check_in_round(&tenant, &name, &mut round).await {
                tracing::debug!(%tenant, alert = %name, %error, "cannot evaluate alert rule; will retry");
            }
            // A rule that finds its windows in the round waits for nothing.
            tokio::task::coop::consume_budget().await;
        }
    }

    /// Evaluates a rule against current metrics, and raises or resolves its alerts. Rules on results are left to
    /// [`Self::check_results`].
    ///
    /// # Errors
    /// [`ServiceError`]: retry after a short delay.
    #[boxed('a)]
    pub async fn check_alert(self, tenant: &str, name: &str) -> Result<(), ServiceError> {
        self.check_in_round(tenant, name, &mut Round::default()).await
    }

    async fn check_in_round(self, tenant: &str, name: &str, round: &mut Round) -> Result<(), ServiceError> {
        let caller = alerts_caller(tenant, name);
        let Some(stored) = self.find_alert(tenant, name) else { return Ok(()) };
        let rule = read_rule(&stored)?;
        let on_running_time = rule.metric().filter(|rule| rule.figure == AlertMetric::RunningTime);
        let mut text: Option<Arc<str>> = None;
        let found = if let Some(rule) = on_running_time {
            self.slow_executions(&caller, rule).await?
        } else {
            // An unknown value neither raises nor resolves an alert.
            let Some(reading) = self.read_metric(&caller, &rule, !stored.raised.is_empty(), round).await?
            else {
                return Ok(());
            };
            let reason = text.insert(reading.text.into()).clone();
            Vec::from_iter(reading.is_violated.then_some(AlertFinding { about: None, reason }))
        };
        let key = |finding: &AlertFinding| finding.about.map(|(_, execution)| execution);
        let present: BTreeSet<Option<ExecutionId>> = found.iter().map(key).collect_tree();
        let name: Arc<str> = name.into();
        let version = stored.version;
        for finding in found.into_iter().filter(|finding| !stored.raised.contains_key(&key(finding))) {
            let request = AlertRequest::Raise { name: name.clone(), version, finding, since: Since };
            self.submit_alert_request(&caller, request).await?;
        }
        for execution in stored.raised.into_keys().filter(|known| !present.contains(known)) {
            let reason = match execution.zip(on_running_time) {
                Some((execution, rule)) => self.running_time_text(&caller, rule, execution).await?,
                None => text.clone(),
            };
            let request =
                AlertRequest::Settle { name: name.clone(), version, execution, since: Since, reason };
            self.submit_alert_request(&caller, request).await?;
        }
        Ok(())
    }

    /// Selects the tasks that both the rule and the caller cover; `None` if that is all.
    pub(super) fn scope<'s>(self, caller: &'s Caller, rule: &'s MetricRule) -> Option<TaskPredicate<'s>>
    where
        'a: 's,
    {
        (!rule.tasks.is_all() || caller.is_limited()).then(|| {
            existing_tasks(self.0, caller.tenant(), |task| {
                rule.tasks.covers(task, "") && caller.reaches(task)
            })
        })
    }

    /// Reads a metric that has one value per rule; `None` if the value is unknown.
    pub(super) async fn read_metric(
        self,
        caller: &Caller,
        rule: &AlertRule,
        is_raised: bool,
        round: &mut Round,
    ) -> Result<Option<Reading>, ServiceError> {
        let rule = match rule {
            AlertRule::Metric(rule) => rule,
            AlertRule::Host(rule) => return Ok(rule.read(&self.agent_service().samples(caller).await)),
            AlertRule::Result(_) => return Ok(None),
        };
        Ok(match rule.figure {
            AlertMetric::DiskFree => self.read_disk_free(rule).await,
            AlertMetric::DiskFullIn => self.read_disk_forecast(caller, rule, is_raised).await,
            AlertMetric::QueueLength | AlertMetric::QueueAge => Some(self.read_queue(caller, rule)),
            _ => self.read_executions(caller, rule, round).await?,
        })
    }

    async fn read_executions(
        self,
        caller: &Caller,
        rule: &MetricRule,
        round: &mut Round,
    ) -> Result<Option<Reading>, ServiceError> {
        self.await_history(caller.consistency).await?;
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(None) };
        let models = &self.deps.read_models;
        let mut scope = self.scope(caller, rule);
        let mut collector = RollupCollector::totals(self.scope(caller, rule));
        let mut windows = Vec::new();
        let now = *round.now.get_or_insert_with(|| self.now());
        for (from, to) in rule.periods(now) {
            let count: u64 =
                models.quarter_hour_aggregates(tenant, (from, to))?.iter().map(|(_, it)| it.count()).sum();
            if count <= EXACT_WINDOW_MAX {
                let values = self.window_values(caller, tenant, rule, (from, to), round).await?;
                let covered =
                    values.iter().filter(|(task, _)| scope.as_mut().is_none_or(|covers| covers(*task)));
                windows.push(rule.measure(covered.map(|(_, value)| *value).collect()));
                continue;
            }
            // Parts of quarters are read execution by execution, which only the current window is worth.
            let widened = (from.floor(QUARTER_HOUR), to.plus(Span(QUARTER_HOUR.0 - 1)).floor(QUARTER_HOUR));
            models
                .collect(tenant, if windows.is_empty() { (from, to) } else { widened }, &mut collector)
                .await?;
            windows.push(rule.measure_rollups(std::iter::once(&std::mem::take(&mut collector.total))));
        }
        Ok(Some(rule.read_windows(windows)))
    }

    /// The values of a rule's metric in a window, also those of the tasks that the rule does not cover.
    async fn window_values(
        self,
        caller: &Caller,
        tenant: TenantId,
        rule: &MetricRule,
        (from, to): (Timestamp, Timestamp),
        round: &mut Round,
    ) -> Result<WindowValues, ServiceError> {
        let key = (tenant, rule.figure, from, to);
        if let Some((_, values)) = round.windows.iter().find(|(known, _)| *known == key) {
            return Ok(values.clone());
        }

        let query = ExecutionQuery { from: Some(from), to: Some(to), ..ExecutionQuery::newest(PAGE) };
        let rows =
            self.execution_service().latest_executions(caller, query, EXACT_WINDOW_MAX as usize).await?;
        let values: WindowValues =
            rows.iter().filter_map(|row| Some((row.task, rule.value_of(row)?))).collect();

        if round.windows.len() == SHARED_WINDOWS_MAX {
            round.windows.pop_front();
        }
        round.windows.push_back((key, values.clone()));
        Ok(values)
    }

    fn read_queue(self, caller: &Caller, rule: &MetricRule) -> Reading {
        let now = self.now();
        let mut scope = self.scope(caller, rule);
        let waiting: Vec<(TaskId, Span)> = self.deps.replica.read(|state| {
            let Some(tenant) = state.tenant_number(caller.tenant()) else { return Vec::new() };
            let fits = |open: &&Arc<Execution>| {
                let in_queue = |queue: &String| {
                    matches!(&open.rules.requirement, Requirement::Queue(name) if **name == **queue)
                };
                open.tenant == tenant
                    && (open.stage == Stage::Queued || open.options().is_returned) && !state.queue().is_parked(open) && rule.queue.as_ref().is_none_or(in_queue)
            };
            let open = state.executions().values().filter(fits);
            open.map(|open| (open.task, now.since(open.queued_at))).collect()
        });
        let waited =
            waiting.into_iter().filter(|(task, _)| scope.as_mut().is_none_or(|covers| covers(*task)));
        rule.read_queue(&waited.map(|(_, waited)| waited).collect::<Vec<_>>())
    }

    async fn slow_executions(
        self,
        caller: &Caller,
        rule: &MetricRule,
    ) -> Result<Vec<AlertFinding>, ServiceError> {
        let now = self.now();
        let mut scope = self.scope(caller, rule);
        let mut found = Vec::new();
        let running = ExecutionQuery { status: Some(Status::Running), ..ExecutionQuery::newest(PAGE) };
        let mut earlier = BTreeMap::<TaskId, Vec<u64>>::new();
        // All of them, because the slow ones are the oldest. Workers' slots bound their number.
        for row in self.execution_service().latest_executions(caller, running, usize::MAX).await? {
            let is_covered = scope.as_mut().is_none_or(|covers| covers(row.task));
            let Some(duration) = row.duration(now).filter(|_| is_covered) else { continue };
            if rule.limit.is_none() && !earlier.contains_key(&row.task) {
                earlier.insert(row.task, self.earlier_durations(caller, rule, row.task).await?);
            }
            let known = || earlier.get(&row.task).cloned().unwrap_or_default();
            found.extend(rule.evaluate_running_time(duration, known).map(|reason| about(&row, reason)));
        }
        Ok(found)
    }

    pub(super) async fn earlier_durations(
        self,
        caller: &Caller,
        rule: &MetricRule,
        task: TaskId,
    ) -> Result<Vec<u64>, ServiceError> {
        let task = Some(task);
        let status = Some(Status::Succeeded);
        let query = ExecutionQuery { task, status, ..ExecutionQuery::newest(BASELINE_EXECUTIONS) };
        let rows = self.execution_service().latest_executions(caller, query, BASELINE_EXECUTIONS).await?;
        Ok(rows.iter().filter_map(|row| rule.value_of(row)).collect())
    }
}

pub(super) fn about(row: &ExecutionRow, reason: String) -> AlertFinding {
    AlertFinding { about: Some((row.task, row.id)), reason: reason.into() }
}
