//! Events of pools, limits, queues, breakers and drained nodes as readable JSON.

use escapement_domain::messages::event::PlacementEvent;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::placement::configuration::SettingChange;
use escapement_domain::tenants::memory::MemoryEvent;
use serde_json::{Value, json};

use super::definition::instant;

pub(crate) fn placement_data(event: &PlacementEvent) -> Value {
    match event {
        PlacementEvent::GatePut { gate: ConcurrencyLimit::Pool(name), version, capacity, .. } => {
            json!({ "pool": name, "version": version, "capacity": capacity })
        }
        PlacementEvent::GateDeleted { gate: ConcurrencyLimit::Pool(name) } => json!({ "pool": name }),
        PlacementEvent::GatePut { gate, version, capacity, rate } => {
            let (kind, name) = limit_name(gate);
            let mut data =
                json!({ "kind": kind, "name": name, "version": version, "max_concurrent": capacity });
            if let Some(rate) = rate {
                data["rate"] = rate.to_string().into();
            }
            data
        }
        PlacementEvent::GateDeleted { gate } => {
            let (kind, name) = limit_name(gate);
            json!({ "kind": kind, "name": name })
        }
        PlacementEvent::QueuePaused { queue }
        | PlacementEvent::QueueResumed { queue }
        | PlacementEvent::QueueAttendanceExpired { queue, .. }
        | PlacementEvent::QueueUnattended { queue } => json!({ "queue": queue }),
        PlacementEvent::QueueAttended { queue, until } => {
            json!({ "queue": queue, "until": instant(Some(*until)) })
        }
        PlacementEvent::BreakerOpened { target, failures, execution, until } => json!({
            "breaker": target,
            "failures": failures,
            "execution_id": execution.map(|execution| execution.to_string()),
            "until": instant(*until),
        }),
        PlacementEvent::NodeDrained { node } | PlacementEvent::NodeUndrained { node } => {
            json!({ "node": node.0 })
        }
        PlacementEvent::NodeLeaseChanged { lease, .. } => json!({ "lease": lease.to_string() }),
        PlacementEvent::NodeConfigured { node, changes, .. } => {
            let change =
                |change: &SettingChange| json!({ "key": change.key, "from": change.from, "to": change.to });
            json!({ "node": node.0, "changes": changes.iter().map(change).collect::<Vec<_>>() })
        }
        PlacementEvent::QuotaPut { quota, .. } => json!({
            "tasks": quota.tasks,
            "fires_per_minute": quota.fires_per_minute,
            "open_executions": quota.open_executions,
            "stored_bytes": quota.stored_bytes,
        }),
        PlacementEvent::WorkerReconfigured { node, incarnation, slots, offers, .. } => json!({
            "worker": node.0,
            "incarnation": incarnation.to_string(),
            "slots": slots,
            "offers": super::event::offered(offers),
        }),
        PlacementEvent::QuotaRenewed { .. } | PlacementEvent::RatesRenewed { .. } => json!({}),
        PlacementEvent::BreakerHalfOpened { target } => json!({ "breaker": target }),
        PlacementEvent::BreakerClosed { target, execution } => {
            json!({ "breaker": target, "execution_id": execution.map(|execution| execution.to_string()) })
        }
    }
}

pub(super) fn memory_data(event: &MemoryEvent) -> Value {
    match event {
        MemoryEvent::LimitsSet { settings, limits, node } => json!({
            "enforced": settings.is_enforced,
            "cluster_bytes": limits.cluster_bytes,
            "tenant_bytes": limits.tenant_bytes,
            "node": node.map(|(node, _)| node.0),
            "node_bytes": node.and_then(|(_, bytes)| bytes),
        }),
        MemoryEvent::High(pressure) => json!({
            "account": if pressure.is_cluster { "cluster" } else { "tenant" },
            "used_bytes": pressure.used_bytes,
            "limit_bytes": pressure.limit_bytes,
        }),
        _ => json!({}),
    }
}

fn limit_name(gate: &ConcurrencyLimit) -> (&'static str, &str) {
    match gate {
        ConcurrencyLimit::Pool(name) => ("pool", name),
        ConcurrencyLimit::Label(label) => ("label", label),
        ConcurrencyLimit::Queue(queue) => ("queue", queue),
        ConcurrencyLimit::Tenant => ("tenant", ""),
    }
}
