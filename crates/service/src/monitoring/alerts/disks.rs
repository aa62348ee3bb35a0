//! The alert metrics of the cluster's disks, and the warnings that need no rule.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_actors::disk_space::Level;
use escapement_base::identifier::{NodeId, TenantId};
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::hosts::node_host;
use escapement_domain::monitoring::rules::alerts::StoredAlert;
use escapement_executor::WORKSPACES_FACT;

use super::disk_forecast::{Forecast, rounded};
use super::evaluation::{ALERTS_SUBJECT, alerts_caller};
use super::service::read_rule;
use super::thresholds::Reading;
use super::{AlertMetric, AlertRule, AlertService, MetricRule};
use crate::context::caller::Caller;
use crate::context::cluster::{ClusterStatus, DiskStatus};
use crate::monitoring::notifications::TaskScope;

/// The name of the rule that the leader adds while a disk is filling.
const AUTOMATIC_RULE: &str = "disk-filling";
/// The status warns of a disk that will be full within this time.
const STATUS_HORIZON: Span = Span::hours(7 * 24);

impl<'a> AlertService<'a> {
    /// Makes [`Self::sample_disks`] report a filling disk even without a rule. Only the first call has an effect.
    pub fn watch_disks(self, history_bytes_max: Option<u64>) {
        self.alert_memory.disk_watch.get_or_init(|| history_bytes_max);
    }

    /// Samples every node's free disk space, if the disks are watched or a rule needs a forecast. Every node
    /// samples, so that each can show the current forecast and a new leader has a history.
    #[boxed('a)]
    pub async fn sample_disks(self) {
        let watch = self.alert_memory.disk_watch.get().copied();
        if watch.is_none()
            && !self.deps.replica.read(|it| it.alerts().all().any(|(.., rule)| is_forecast(rule)))
        {
            return;
        }
        let status = self.deps.cluster.status().await;
        let free = status
            .nodes
            .iter()
            .filter_map(|node| Some((node.id, lasting_free_bytes(node.disk?, watch.flatten())?)));
        self.alert_memory.disks.lock().record(self.deps.clock.monotonic(), free);
        self.sample_writers().await;

        let is_leader = self.deps.log.leadership().borrow().leading;
        if watch.is_some() && is_leader {
            self.update_automatic_rules(&status).await;
        }
    }

    /// Reads the free space of the fullest disk; `None` if no node reports any.
    pub(super) async fn read_disk_free(self, rule: &MetricRule) -> Option<Reading> {
        let status = self.deps.cluster.status().await;
        let (free, node) = status.nodes.iter().filter_map(|node| Some((node.disk?.free?, node.id))).min()?;
        let text = format!("the disk of node {node} has {} left", rule.shown(free));
        Some(Reading { is_violated: free < rule.limit.unwrap_or_default(), text })
    }

    /// Reads the forecast of the disk that will be full first; `None` if there are too few samples to tell.
    pub(super) async fn read_disk_forecast(
        self,
        caller: &Caller,
        rule: &MetricRule,
        is_raised: bool,
    ) -> Option<Reading> {
        let limit = Span(rule.limit.unwrap_or(MetricRule::DEFAULT_DISK_FULL_IN.0));
        let mut reading = self.read_disks(&self.deps.cluster.status().await, limit, is_raised)?;
        if reading.is_violated {
            reading.text += &self.writers_text(caller);
        }
        Some(reading)
    }

    fn read_disks(self, status: &ClusterStatus, limit: Span, is_raised: bool) -> Option<Reading> {
        // A full disk stops filling, which must not look like a recovery.
        let full =
            status.nodes.iter().find(|node| node.disk.is_some_and(|disk| disk.level == Level::Exhausted));
        if let Some(node) = full {
            return Some(Reading {
                is_violated: true,
                text: format!("the disk of node {} is full{}", node.id, self.workspaces_text(node.id)),
            });
        }
        // Hysteresis, because a forecast wavers.
        let bound = if is_raised { limit.0.saturating_add(limit.0 / 4) } else { limit.0 };
        match self.worst_forecast(status)? {
            (Forecast::Unknown, _) => None,
            (Forecast::Steady, _) => Some(Reading { is_violated: false, text: "no disk is filling".into() }),
            (Forecast::Filling { full_in, bytes_per_hour }, node) => {
                let text = filling_text(node, full_in, bytes_per_hour) + &self.workspaces_text(node);
                let text = format!("{text}; the threshold is {limit}");
                Some(Reading { is_violated: full_in.0 < bound, text })
            }
        }
    }

    /// The part of a message with the size of a node's workspaces, if it has any.
    fn workspaces_text(self, node: NodeId) -> String {
        let text = self.deps.replica.read(|state| {
            let host = state.agents().get(&(TenantId::CLUSTER, node_host(node)))?;
            Some(format!(", and has {} of workspaces", host.report.facts.get(WORKSPACES_FACT)?))
        });
        text.unwrap_or_default()
    }

    fn worst_forecast(self, status: &ClusterStatus) -> Option<(Forecast, NodeId)> {
        let history = self.alert_memory.disks.lock();
        status.nodes.iter().map(|node| (history.forecast(node.id), node.id)).min()
    }

    /// The status warning for a disk that will be full soon, or that has little space left and known writers.
    pub(crate) fn disk_warning(self, caller: &Caller, status: &ClusterStatus) -> Option<String> {
        if let Some((Forecast::Filling { full_in, bytes_per_hour }, node)) = self.worst_forecast(status)
            && full_in < STATUS_HORIZON
        {
            let text = filling_text(node, full_in, bytes_per_hour) + &self.workspaces_text(node);
            return Some(text + &self.writers_text(caller));
        }
        status.nodes.iter().find(|node| node.disk.is_some_and(|disk| disk.level != Level::Ample))?;
        let writers = self.writers_text(caller);
        (!writers.is_empty()).then(|| format!("disk space is low{writers}"))
    }

    /// The status warning for a full disk on which a legal hold prevents pruning.
    pub(crate) fn held_disk_warning(self, status: &ClusterStatus) -> Option<String> {
        status.nodes.iter().find(|node| node.disk.is_some_and(|disk| disk.level == Level::Exhausted))?;
        let is_held = self.deps.replica.read(|state| !state.legal_holds().is_empty());
        is_held.then(|| "a legal hold keeps its tenant's events and all output from being pruned: see `escapement legal-hold list`".into())
    }

    /// Only a rule can raise an alert. While a disk is filling, this adds one to each tenant that has a notification
    /// and no such rule of its own, and it deletes the rule once its alert is settled.
    async fn update_automatic_rules(self, status: &ClusterStatus) {
        let limit = MetricRule::DEFAULT_DISK_FULL_IN;
        let is_filling = self.read_disks(status, limit, false).is_some_and(|reading| reading.is_violated);
        let tenants: BTreeSet<Arc<str>> = self.deps.replica.read(|state| {
            let alerts = state.alerts();
            let name_of = |tenant: TenantId| Some(state.tenants().get(tenant.0 as usize)?.name.clone());
            if is_filling {
                let lacks_rule = |tenant: &TenantId| {
                    !alerts.of(*tenant).any(|(name, stored)| &**name == AUTOMATIC_RULE || is_forecast(stored))
                };
                let notified = state.notifications().all().map(|(tenant, ..)| tenant);
                return notified.filter(lacks_rule).filter_map(name_of).collect();
            }
            let settled = alerts.all().filter(|(_, name, stored)| {
                &***name == AUTOMATIC_RULE
                    && &*stored.updated_by == ALERTS_SUBJECT
                    && stored.raised.is_empty()
            });
            settled.filter_map(|(tenant, ..)| name_of(tenant)).collect()
        });

        let rule = MetricRule {
            figure: AlertMetric::DiskFullIn,
            limit: Some(limit.0),
            spreads: MetricRule::DEFAULT_SPREADS,
            over: MetricRule::DEFAULT_WINDOW,
            at_least: MetricRule::DEFAULT_MIN_EXECUTIONS,
            tasks: TaskScope::default(),
            queue: None,
        };
        for tenant in tenants {
            let caller = alerts_caller(&tenant, AUTOMATIC_RULE);
            let updated = if is_filling {
                self.put_alert(&caller, AUTOMATIC_RULE, AlertRule::Metric(rule.clone())).await.map(drop)
            } else {
                self.delete_alert(&caller, AUTOMATIC_RULE).await
            };
            if let Err(error) = updated {
                tracing::warn!(%tenant, %error, "cannot update the alert rule for a filling disk; will retry");
            }
        }
    }
}

fn is_forecast(stored: &StoredAlert) -> bool {
    matches!(read_rule(stored), Ok(AlertRule::Metric(rule)) if rule.figure == AlertMetric::DiskFullIn)
}

/// The space that will be free once the history has grown to its limit, so that this growth is no trend. If the limit
/// does not fit on the disk, the space that is free now.
fn lasting_free_bytes(disk: DiskStatus, history_bytes_max: Option<u64>) -> Option<u64> {
    let history = disk.used.event_log + disk.used.read_models + disk.used.output;
    let growth = history_bytes_max.unwrap_or(0).saturating_sub(history);
    disk.free.map(|free| free.checked_sub(growth).unwrap_or(free))
}

fn filling_text(node: NodeId, full_in: Span, bytes_per_hour: u64) -> String {
    let rounded = rounded(full_in);
    format!(
        "the disk of node {node} will be full in {rounded} at {} MiB per hour",
        bytes_per_hour.div_ceil(1 << 20)
    )
}
