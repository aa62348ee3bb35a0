//! The access to workflows, approvals, artifacts, tests, hosts, incidents, monitors, timers and the ledger.

use super::Needs::{self, NoLimits};
use super::OPERATE;
use super::Reads::{self, Cookie};

pub(super) const EXPECTED: &[(Reads, &str, Needs, &str)] = &[
    (Cookie, "tasks.read", NoLimits, "GET:/incidents GET:/monitors GET:/timers GET:/tasks/{id}/timers"),
    (Cookie, "tasks.read", NoLimits, "GET:/ledger GET:/ledger/evidence"),
    (Cookie, OPERATE, NoLimits, "POST:/tasks/{id}/resolve POST:/tasks/{id}/backfill"),
    (Cookie, "agents.read", NoLimits, "GET:/hosts/{name}"),
    (Cookie, "agents.manage", NoLimits, "GET:/hosts/{name}/labels POST:/hosts/{name}/labels"),
    (Cookie, "agents.manage", NoLimits, "GET:/hosts/{name}/revoke POST:/hosts/{name}/revoke"),
    (
        Cookie,
        "tokens.manage",
        NoLimits,
        "GET:/monitors/ping-key GET:/monitors/ping-key/rotate POST:/monitors/ping-key/rotate",
    ),
    (Cookie, OPERATE, NoLimits, "POST:/incidents/{name}/{number}/acknowledge"),
    (
        Cookie,
        OPERATE,
        NoLimits,
        "GET:/tasks/{id}/ping GET:/tasks/{id}/ping/rotate POST:/tasks/{id}/ping/rotate",
    ),
    (Cookie, OPERATE, NoLimits, "GET:/tasks/{id}/timers/new POST:/tasks/{id}/timers"),
    (Cookie, OPERATE, NoLimits, "GET:/tasks/{id}/timers/cancel POST:/tasks/{id}/timers/cancel"),
    (Cookie, "tasks.read", NoLimits, "GET:/tasks/{id}/tests/quarantine"),
    (Cookie, OPERATE, NoLimits, "POST:/tasks/{id}/tests/quarantine"),
];
