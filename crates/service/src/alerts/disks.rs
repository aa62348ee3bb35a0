//! The alert metrics of the cluster's disks.

use escapement_actors::disk_space::Level;
use escapement_boxed::boxed;
use escapement_domain::timestamp::Span;

use super::disk_forecast::Forecast;
use super::service::read_rule;
use super::thresholds::Reading;
use super::{AlertMetric, AlertRule, AlertService};

impl<'a> AlertService<'a> {
    /// Samples every node's free disk space, if any rule needs a forecast. Every node samples, so that each
    /// can show the current forecast and a new leader has a history.
    #[boxed('a)]
    pub async fn sample_disks(self) {
        let is_needed = self.deps.machine.read(|replica| {
            let mut rules = replica.alerts().all().filter_map(|(.., stored)| read_rule(stored).ok());
            rules.any(|rule| rule.figure == AlertMetric::DiskFullIn)
        });
        if is_needed {
            let status = self.deps.cluster.status().await;
            let free = status.nodes.iter().filter_map(|node| Some((node.id, node.disk?.free?)));
            self.alert_memory.disks.lock().record(self.deps.clock.monotonic(), free);
        }
    }

    /// Reads the free space of the fullest disk; `None` if no node reports any.
    pub(super) async fn read_disk_free(self, rule: &AlertRule) -> Option<Reading> {
        let status = self.deps.cluster.status().await;
        let (free, node) = status.nodes.iter().filter_map(|node| Some((node.disk?.free?, node.id))).min()?;
        let text = format!("the disk of node {node} has {} left", rule.shown(free));
        Some(Reading { is_violated: free < rule.limit.unwrap_or_default(), text })
    }

    /// Reads the forecast of the disk that will be full first; `None` if there are too few samples to tell.
    pub(super) async fn read_disk_forecast(self, rule: &AlertRule, is_raised: bool) -> Option<Reading> {
        let status = self.deps.cluster.status().await;
        // A full disk stops filling, which must not look like a recovery.
        let full =
            status.nodes.iter().find(|node| node.disk.is_some_and(|disk| disk.level == Level::Exhausted));
        if let Some(node) = full {
            return Some(Reading {
                is_violated: true,
                text: format!("the disk of node {} is full", node.id),
            });
        }
        let history = self.alert_memory.disks.lock();
        let (forecast, node) = status.nodes.iter().map(|node| (history.forecast(node.id), node.id)).min()?;
        let limit = rule.limit.unwrap_or(AlertRule::DEFAULT_DISK_FULL_IN.0);
        // Hysteresis, because a forecast wavers.
        let bound = if is_raised { limit.saturating_add(limit / 4) } else { limit };
        match forecast {
            Forecast::Unknown => None,
            Forecast::Steady => Some(Reading { is_violated: false, text: "no disk is filling".into() }),
            Forecast::Filling { full_in, bytes_per_hour } => {
                let unit = if full_in < Span::hours(48) { Span::minutes(1) } else { Span::hours(24) };
                let text = format!(
                    "the disk of node {node} will be full in {} at {} MiB per hour; the threshold is {}",
                    Span((full_in.0 / unit.0).max(1) * unit.0),
                    bytes_per_hour.div_ceil(1 << 20),
                    Span(limit),
                );
                Some(Reading { is_violated: full_in.0 < bound, text })
            }
        }
    }
}
