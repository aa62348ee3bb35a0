//! Tenant events as readable JSON.

use escapement_domain::tenants::deletion::TenantEvent;
use serde_json::{Value, json};

pub(crate) fn tenant_data(event: &TenantEvent) -> Value {
    match event {
        TenantEvent::Emptied { tasks, .. } => json!({ "tasks": tasks }),
        TenantEvent::Deleted { tenant, tasks, executions, .. } => {
            json!({ "tenant": tenant, "tasks": tasks, "open_executions": executions })
        }
        TenantEvent::Erased { event, .. } => json!({ "type": event }),
    }
}
