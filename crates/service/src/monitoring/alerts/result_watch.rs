//! Follows the event log for the rules on results, and raises and resolves their alerts.
//!
//! Invariants: every success is evaluated, so a later one cannot hide it. A result raises an alert at most once: the
//! correlation id of `AlertRaised` and `AlertSettled` is the execution that decided it, which tells a new leader how
//! far its predecessor had come.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::alert::{AlertEvent, AlertFinding, AlertRequest};

use super::evaluation::{PAGE, alerts_caller};
use super::result_history::{SamplesByItem, result_rule_of};
use super::result_rule::{Baseline, Sample};
use super::{AlertService, ResultRule};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::EventQuery;

/// A new leader reads this many of a tenant's events again. An outage adds none, so time would be no measure.
const REREAD_EVENTS: u64 = 20_000;
/// The events of one tenant that one check reads.
const CHECKED_EVENTS_MAX: u64 = 100_000;
/// Up to this many new results each get their baseline from the history, which is right for backfills too. More are
/// taken to be in order.
const OWN_BASELINES_MAX: usize = 100;

/// How far a leader has read each tenant's events. It is valid for one term.
#[derive(Debug, Default)]
pub struct ResultWatch {
    positions: BTreeMap<TenantId, u64>,
}

/// One version of a rule.
struct WatchedRule {
    name: Arc<str>,
    version: u32,
    updated_at: Timestamp,
    rule: ResultRule,
}

/// What a range of a tenant's events means for its rules.
#[derive(Default)]
struct Batch {
    /// Whether an earlier leader may have read these events.
    is_reread: bool,
    has_changed_tasks: bool,
    /// Each task's successful executions, with the sequences of their events.
    successes: BTreeMap<TaskId, Vec<(u64, ExecutionId)>>,
    /// The sequence at which each rule was last saved.
    saved_at: BTreeMap<Arc<str>, u64>,
    /// For each rule, the executions that have already raised or resolved an alert.
    decided: BTreeMap<Arc<str>, BTreeSet<ExecutionId>>,
}

impl Batch {
    fn add(&mut self, record: &Record) {
        let sequence = record.header.sequence;
        match &record.event {
            Event::TaskCompleted { task, execution, .. } => {
                self.successes.entry(*task).or_default().push((sequence, *execution));
            }
            Event::TaskUpdated { task, .. } | Event::TaskDeleted { task, .. } => {
                self.has_changed_tasks = true;
                // Before the change, a rule may not have covered the task.
                if self.is_reread {
                    self.successes.remove(task);
                }
            }
            Event::Alert(AlertEvent::Put { name, .. }) => {
                self.saved_at.insert(name.clone(), sequence);
            }
            Event::Alert(AlertEvent::Raised { name, .. } | AlertEvent::Settled { name, .. }) => {
                let execution = record.header.correlation_id.parse::<ExecutionId>().ok();
                self.decided.entry(name.clone()).or_default().extend(execution);
            }
            _ => {}
        }
    }
}

impl<'a> AlertService<'a> {
    /// Evaluates all rules on results against the executions that have succeeded since the last call. A tenant
    /// for which that fails is logged, and the next call tries again.
    #[boxed('a)]
    pub async fn check_results(self, watch: &mut ResultWatch) {
        // The rules and the end of the log are read together, so that no rule sees the results of its successor.
        let tenants = self.deps.replica.read(|state| {
            let mut tenants = BTreeMap::<TenantId, (Arc<str>, u64, Vec<WatchedRule>)>::new();
            for (tenant, name, stored) in state.alerts().all() {
                let Some(owner) = state.tenants().get(tenant.0 as usize) else { continue };
                let end = owner.head.sequence;
                let (.., rules) =
                    tenants.entry(tenant).or_insert_with(|| (owner.name.clone(), end, Vec::new()));
                if watch.positions.get(&tenant) != Some(&end)
                    && let Some(rule) = result_rule_of(stored)
                {
                    let version = stored.version;
                    rules.push(WatchedRule {
                        name: name.clone(),
                        version,
                        updated_at: stored.updated_at,
                        rule,
                    });
                }
            }
            tenants
        });
        watch.positions.retain(|tenant, _| tenants.contains_key(tenant));

        for (tenant, (name, end, rules)) in tenants {
            let position = watch.positions.get(&tenant).copied().filter(|position| *position <= end);
            let checked = if rules.is_empty() {
                Ok(end)
            } else {
                self.check_tenant(tenant, &name, &rules, position, end).await
            };
            match checked {
                Ok(position) => drop(watch.positions.insert(tenant, position)),
                Err(error) => {
                    tracing::warn!(tenant = %name, %error, "cannot evaluate alert rules on results; will retry")
                }
            }
        }
    }

    /// Returns the sequence of the last event that it has read.
    async fn check_tenant(
        self,
        tenant: TenantId,
        tenant_name: &str,
        rules: &[WatchedRule],
        position: Option<u64>,
        end: u64,
    ) -> Result<u64, ServiceError> {
        self.await_applied_history().await?;
        let mut after = position.unwrap_or(end.saturating_sub(REREAD_EVENTS));
        let end = end.min(after + CHECKED_EVENTS_MAX);
        let is_reread = position.is_none();
        let mut batch = Batch { is_reread, has_changed_tasks: is_reread, ..Batch::default() };
        while after < end {
            let query = EventQuery { after, limit: PAGE, from: None, to: None };
            let page = self.deps.read_models.events(tenant, &query)?;
            page.records
                .iter()
                .filter(|record| record.header.sequence <= end)
                .for_each(|record| batch.add(record));
            after = page.next.unwrap_or(end);
            tokio::task::yield_now().await;
        }

        for watched in rules {
            let caller = alerts_caller(tenant_name, &watched.name);
            let check = RuleCheck { service: self, tenant, caller, watched, batch: &batch };
            if batch.has_changed_tasks {
                check.settle_unwatched().await?;
            }
            for task in batch.successes.keys() {
                if check.covers(*task) {
                    check.check_task(*task).await?;
                }
            }
        }
        Ok(end)
    }

    /// The result that raised an alert, unless retention has removed it.
    pub(super) fn raised_sample(
        self,
        rule: &ResultRule,
        tenant: TenantId,
        finding: &AlertFinding,
    ) -> Result<Option<Sample>, ServiceError> {
        let Some((_, execution)) = finding.about else { return Ok(None) };
        Ok(self.deps.read_models.execution(tenant, execution)?.map(|row| rule.sample(&row)))
    }
}

/// A raised alert: its execution, and that execution's result if it is still known.
type OpenAlert = (ExecutionId, Option<Sample>);
/// The earlier samples of one task, by the run that they precede. The items of a run share them.
type EarlierSamples = BTreeMap<ExecutionId, SamplesByItem>;

/// Evaluates one rule against one batch.
struct RuleCheck<'c> {
    service: AlertService<'c>,
    tenant: TenantId,
    caller: Caller,
    watched: &'c WatchedRule,
    batch: &'c Batch,
}

impl RuleCheck<'_> {
    fn covers(&self, task: TaskId) -> bool {
        let task = self.service.find_task(self.caller.tenant(), task);
        task.is_some_and(|task| self.watched.rule.tasks.fits(&task))
    }

    /// The rule's alerts about one task, or about all.
    fn raised(&self, only: Option<TaskId>) -> Vec<AlertFinding> {
        self.service.deps.replica.read(|state| {
            let stored = state.alerts().get(self.tenant, &self.watched.name);
            let all =
                stored.into_iter().flat_map(|stored| stored.raised.values()).map(|(_, finding)| finding);
            all.filter(|finding| only.is_none() || finding.about.map(|(task, _)| task) == only)
                .cloned()
                .collect()
        })
    }

    async fn settle_unwatched(&self) -> Result<(), ServiceError> {
        for finding in self.raised(None) {
            if let Some((task, execution)) = finding.about
                && !self.covers(task)
            {
                let reason = "the task was deleted, or the rule no longer selects it";
                self.submit(execution, self.settlement(execution, reason)).await?;
            }
        }
        Ok(())
    }

    async fn check_task(&self, task: TaskId) -> Result<(), ServiceError> {
        let rule = &self.watched.rule;
        let mut open = BTreeMap::<Option<Arc<str>>, OpenAlert>::new();
        for finding in self.raised(Some(task)) {
            let sample = self.service.raised_sample(rule, self.tenant, &finding)?;
            let item = sample.as_ref().and_then(|sample| sample.item.clone());
            open.extend(finding.about.map(|(_, execution)| (item, (execution, sample))));
        }

        let mut earlier = EarlierSamples::new();
        for (item, samples) in self.new_samples(task).await? {
            let Some(last) = samples.last() else { continue };
            let mut alert = match open.remove(&item) {
                None => self.raise_first_violation(&samples, &mut earlier).await?,
                raised => raised,
            };
            if let Some(raised) = alert {
                alert = self.replace_if_severe(raised, &samples, &mut earlier).await?;
            }
            // Only the last result resolves, so a task that alternates quickly causes few events.
            if let Some(alert) = alert
                && !self.resolve(&alert, last, &mut earlier).await?
            {
                open.insert(item.clone(), alert);
            }

            // An alert about a run without the step is resolved by any item of that step.
            if item.is_some()
                && let Some(alert) = open.get(&None)
                && self.resolve(alert, last, &mut earlier).await?
            {
                open.remove(&None);
            }
        }
        Ok(())
    }

    /// The results of a task that the rule has not evaluated, in the order in which they arrived.
    async fn new_samples(&self, task: TaskId) -> Result<SamplesByItem, ServiceError> {
        let WatchedRule { name, rule, .. } = self.watched;
        let saved_at = self.batch.saved_at.get(name).copied().unwrap_or_default();
        let successes = self.batch.successes.get(&task).map(Vec::as_slice).unwrap_or_default();

        let mut by_item = SamplesByItem::new();
        for (sequence, execution) in successes {
            if *sequence < saved_at {
                continue;
            }
            let Some(row) = self.service.deps.read_models.execution(self.tenant, *execution)? else {
                continue;
            };
            let sample = if execution.is_step() {
                let is_watched = rule.watches_step(&row)
                    && !self.service.task_service().ignores_run_with_id(self.tenant, row.run());
                is_watched.then(|| rule.sample(&row))
            } else {
                // Its steps were evaluated when they ended, which may be long before the run ends.
                self.service.samples_of_run(rule, &row).await?.pop().filter(|it| it.execution == *execution)
            };
            let Some(sample) = sample else { continue };

            let samples = by_item.entry(sample.item.clone()).or_default();
            if self.batch.decided.get(name).is_some_and(|decided| decided.contains(execution)) {
                samples.clear();
            } else {
                samples.push(sample);
            }
        }
        Ok(by_item)
    }

    async fn raise_first_violation(
        &self,
        samples: &[Sample],
        earlier: &mut EarlierSamples,
    ) -> Result<Option<OpenAlert>, ServiceError> {
        let WatchedRule { name, version, rule, .. } = self.watched;
        let mut baseline = Baseline::default();
        for (position, sample) in samples.iter().enumerate() {
            if position == 0 || samples.len() <= OWN_BASELINES_MAX {
                baseline = self.baseline_before(sample, &sample.item, earlier).await?;
            }
            let Some(reason) = rule.read(sample, &baseline).violation() else {
                rule.remember(&mut baseline, sample, true);
                continue;
            };
            let finding =
                AlertFinding { about: Some((sample.task, sample.execution)), reason: reason.into() };
            let request =
                AlertRequest::Raise { name: name.clone(), version: *version, finding, since: Since };
            self.submit(sample.execution, request).await?;
            return Ok(Some((sample.execution, Some(sample.clone()))));
        }
        Ok(None)
    }

    /// A forecast must not hide the event of which it warned, nor a long run a short one. Returns the alert that is raised now.
    async fn replace_if_severe(
        &self,
        alert: OpenAlert,
        samples: &[Sample],
        earlier: &mut EarlierSamples,
    ) -> Result<Option<OpenAlert>, ServiceError> {
        let rule = &self.watched.rule;
        let (execution, Some(raised)) = &alert else { return Ok(Some(alert)) };
        let baseline = self.baseline_before(raised, &raised.item, earlier).await?;
        let severe = samples.iter().position(|it| rule.is_severe(it, &baseline));
        let Some(severe) = severe.filter(|_| !rule.is_severe(raised, &baseline)) else {
            return Ok(Some(alert));
        };

        let reason = match rule.within {
            Some(_) => "the forecast is replaced by a new alert, because the limit is violated now",
            None => "the alert is replaced by a new one, because a later run was too short",
        };
        self.submit(*execution, self.settlement(*execution, reason)).await?;
        self.raise_first_violation(&samples[severe..], earlier).await
    }

    /// Resolves an alert if a result is in order again, and returns whether it did.
    async fn resolve(
        &self,
        (execution, raised): &OpenAlert,
        sample: &Sample,
        earlier: &mut EarlierSamples,
    ) -> Result<bool, ServiceError> {
        let rule = &self.watched.rule;
        if raised
            .as_ref()
            .is_some_and(|raised| raised.execution == sample.execution || !sample.supersedes(raised))
        {
            return Ok(false);
        }

        // The baseline from before the alert, for as long as retention keeps it.
        // A trend is that of the latest values, whatever they are.
        let first = raised.as_ref().filter(|_| rule.within.is_none()).unwrap_or(sample);
        let mut baseline = self.baseline_before(first, &sample.item, earlier).await?;
        if !rule.can_compare(&baseline) {
            baseline = self.baseline_before(sample, &sample.item, earlier).await?;
        }

        baseline.is_raised = true;
        let reading = rule.read(sample, &baseline);
        if !reading.is_violated {
            self.submit(sample.execution, self.settlement(*execution, &reading.text)).await?;
        }
        Ok(!reading.is_violated)
    }

    async fn baseline_before(
        &self,
        sample: &Sample,
        item: &Option<Arc<str>>,
        earlier: &mut EarlierSamples,
    ) -> Result<Baseline, ServiceError> {
        let WatchedRule { rule, updated_at, .. } = self.watched;
        let mut baseline = Baseline::default();
        if !rule.needs_baseline() {
            return Ok(baseline);
        }
        if let Entry::Vacant(entry) = earlier.entry(sample.run) {
            let samples =
                self.service.latest_samples(&self.caller, rule, sample.task, Some(sample.run)).await?;
            entry.insert(samples);
        }

        // An overlapping run that ended later is left out, so that reading the events again has the same outcome.
        let samples = earlier.get(&sample.run).and_then(|by_item| by_item.get(item)).into_iter().flatten();
        for old in samples.filter(|old| old.finished_at <= sample.finished_at) {
            rule.remember(&mut baseline, old, old.finished_at >= *updated_at);
        }
        Ok(baseline)
    }

    fn settlement(&self, execution: ExecutionId, reason: &str) -> AlertRequest {
        AlertRequest::Settle {
            name: self.watched.name.clone(),
            version: self.watched.version,
            execution: Some(execution),
            since: Since,
            reason: Some(reason.into()),
        }
    }

    async fn submit(&self, decided_by: ExecutionId, request: AlertRequest) -> Result<(), ServiceError> {
        let caller = Caller { correlation_id: decided_by.to_string().into(), ..self.caller.clone() };
        self.service.submit_alert_request(&caller, request).await
    }
}
