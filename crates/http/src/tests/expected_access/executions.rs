//! The access to an execution and its log.

use super::Needs::{self, NoLimits};
use super::Reads::{self, Cookie};

pub(super) const EXPECTED: &[(Reads, &str, Needs, &str)] = &[
    (Cookie, "tasks.read", NoLimits, "GET:/executions/{id}/log GET:/executions/{id}/log/download"),
    (Cookie, super::OPERATE, NoLimits, "GET:/executions/{id}/cancel"),
];
