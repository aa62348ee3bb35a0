//! The identity under which simulated clients call a node.

use std::sync::Arc;

use escapement_domain::messages::command::Idempotency;
use escapement_security::{Principal, Role};
use escapement_service::{Caller, Consistency};

use super::clients::TENANTS;
use crate::evidence::Operation;

/// A caller with all the permissions that an operation needs.
pub(super) fn caller(operation: Option<&Operation>) -> Caller {
    let tenant = operation.map_or(TENANTS[0], |operation| operation.tenant).to_owned();
    let idempotency = operation.and_then(|operation| operation.key).map(|key| {
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&key.to_be_bytes());
        Idempotency { key: Arc::from(key.to_string()), digest }
    });
    Caller {
        principal: Principal {
            subject: "simulated".into(),
            tenant,
            roles: vec![Role::Admin, Role::ClusterAdmin],
            limits: None,
        },
        correlation_id: operation.map_or_else(String::new, |operation| operation.number.to_string()).into(),
        idempotency,
        consistency: Consistency::Linearizable,
    }
}
