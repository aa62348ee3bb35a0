//! Metrics of notifications, summed over all tenants. They come from the replicated state, so every node
//! reports the same values.

use std::collections::BTreeMap;

use escapement_base::enum_names::EnumNames as _;
use escapement_domain::monitoring::incident::IncidentKind;
use escapement_domain::monitoring::rules::notifications::Notifications;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct IncidentLabels {
    kind: &'static str,
}

/// Metrics of incidents and outboxes.
#[derive(Clone, Debug, Default)]
pub struct NotificationMetrics {
    incidents: Family<IncidentLabels, Gauge>,
    failing_destinations: Gauge,
    waiting_changes: Gauge,
    undelivered_messages: Gauge,
}

impl NotificationMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let help = "Open and acknowledged incidents of all notifications, by kind";
        registry.register("notification_incidents", help, self.incidents.clone());
        let help = "Channels, escalation steps and mail recipients that do not accept messages";
        registry.register("notification_failing_destinations", help, self.failing_destinations.clone());
        let help = "Changes that wait in outboxes for delivery";
        registry.register("notification_waiting_changes", help, self.waiting_changes.clone());
        let help = "Messages that are no longer retried and can be resent";
        registry.register("notification_undelivered_messages", help, self.undelivered_messages.clone());
        self.set_incidents(&BTreeMap::new());
    }

    /// Sets the gauges from the replicated state.
    pub fn sample(&self, notifications: &Notifications) {
        let mut incidents = BTreeMap::<IncidentKind, usize>::new();
        let mut failing = 0;
        let mut waiting = 0;
        let mut undelivered = 0;
        for (tenant, name, _) in notifications.all() {
            let Some(tracker) = notifications.tracker(tenant, name) else { continue };
            for subject in tracker.incidents().keys() {
                *incidents.entry(subject.kind).or_default() += 1;
            }
            for outbox in tracker.outboxes().values() {
                failing += usize::from(outbox.failing().is_some());
                waiting += outbox.waiting();
                undelivered += outbox.undelivered().len();
            }
        }
        self.set_incidents(&incidents);
        self.failing_destinations.set(gauge_value(failing));
        self.waiting_changes.set(gauge_value(waiting));
        self.undelivered_messages.set(gauge_value(undelivered));
    }

    fn set_incidents(&self, counts: &BTreeMap<IncidentKind, usize>) {
        for &(word, kind) in IncidentKind::NAMES {
            let count = counts.get(&kind).copied().unwrap_or(0);
            self.incidents.get_or_create(&IncidentLabels { kind: word }).set(gauge_value(count));
        }
    }
}

fn gauge_value(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
