//! The current text of raised alerts.
//!
//! The replicated state keeps the text from when an alert was raised, because replicating every change of a
//! metric would flood the log. The node that shows an alert measures it again.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::alert::AlertFinding;
use escapement_domain::monitoring::rules::alerts::StoredAlert;
use parking_lot::Mutex;

use super::disk_forecast::DiskHistory;
use super::disk_writers::WriterSamples;
use super::evaluation::{Round, alerts_caller};
use super::service::read_rule;
use super::{AlertMetric, AlertRule, AlertService, MetricRule};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// A text is reused for this many times as long as it took to measure, which bounds the load from readers.
const REUSE_FACTOR: u32 = 20;
/// The longest time for which a text is reused.
const REUSE_MAX: Duration = Duration::from_secs(30);
/// A measurement that is faster than this is not reused.
const REUSED_FROM: Duration = Duration::from_millis(50);

/// A tenant, a rule's name, and when the rule last changed.
type RuleKey = (String, String, Timestamp);

/// The alert service's state that is local to a node.
#[derive(Debug, Default)]
pub(crate) struct AlertMemory {
    pub(super) disks: Mutex<DiskHistory>,
    pub(super) writers: Mutex<WriterSamples>,
    /// Set if the disks are watched without a rule: the limit of a node's history in bytes, if it has one.
    pub(super) disk_watch: OnceLock<Option<u64>>,
    /// Texts that were slow to measure, each with its expiry on the monotonic clock.
    texts: Mutex<BTreeMap<RuleKey, (Duration, Arc<str>)>>,
}

impl AlertService<'_> {
    /// Returns the current text of a rule's oldest raised alert about a task, or about no task. `None` if
    /// there is no such alert.
    pub(crate) async fn current_alert_reason(
        self,
        tenant: &str,
        name: &str,
        task: Option<TaskId>,
    ) -> Option<String> {
        let stored = self.find_alert(tenant, name)?;
        let is_about =
            |(_, finding): &&(Timestamp, AlertFinding)| finding.about.map(|(task, _)| task) == task;
        let (_, finding) = stored.raised.values().filter(is_about).min_by_key(|(at, _)| *at)?;
        Some(self.current_text(tenant, name, &stored, finding).await.to_string())
    }

    /// Measures a raised alert again. If this node cannot, or the rule is on results, it returns
    /// the text from when it was raised.
    pub(crate) async fn current_text(
        self,
        tenant: &str,
        name: &str,
        stored: &StoredAlert,
        finding: &AlertFinding,
    ) -> Arc<str> {
        let Ok(rule) = read_rule(stored) else { return finding.reason.clone() };
        let caller = alerts_caller(tenant, name);
        let text = match finding.about.zip(rule.metric()) {
            Some(((_, execution), rule)) => self.running_time_text(&caller, rule, execution).await,
            None => self.metric_text(&caller, &rule, (tenant.into(), name.into(), stored.updated_at)).await,
        };
        text.ok().flatten().unwrap_or_else(|| finding.reason.clone())
    }

    async fn metric_text(
        self,
        caller: &Caller,
        rule: &AlertRule,
        key: RuleKey,
    ) -> Result<Option<Arc<str>>, ServiceError> {
        let started = self.deps.clock.monotonic();
        let cached = {
            let mut texts = self.alert_memory.texts.lock();
            texts.retain(|_, (expiry, _)| started < *expiry);
            texts.get(&key).map(|(_, text)| text.clone())
        };
        if cached.is_some() {
            return Ok(cached);
        }
        let mut round = Round::default();
        let Some(reading) = self.read_metric(caller, rule, true, &mut round).await? else { return Ok(None) };
        let text: Arc<str> = reading.text.into();
        let ended = self.deps.clock.monotonic();
        let took = ended.saturating_sub(started);
        if took >= REUSED_FROM {
            let expiry = ended + REUSE_MAX.min(took * REUSE_FACTOR);
            self.alert_memory.texts.lock().insert(key, (expiry, text.clone()));
        }
        Ok(Some(text))
    }

    /// Describes how long an execution has run, or ran; `None` if it is unknown here.
    pub(super) async fn running_time_text(
        self,
        caller: &Caller,
        rule: &MetricRule,
        execution: ExecutionId,
    ) -> Result<Option<Arc<str>>, ServiceError> {
        debug_assert_eq!(rule.figure, AlertMetric::RunningTime);
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(None) };
        let Some(row) = self.deps.read_models.execution(tenant, execution)? else { return Ok(None) };
        let Some(ran) = row.duration(self.now()) else { return Ok(None) };
        let earlier = match rule.limit {
            Some(_) => Vec::new(),
            None => self.earlier_durations(caller, rule, row.task).await?,
        };
        Ok(Some(rule.read_running_time(ran, || earlier).text.into()))
    }
}
