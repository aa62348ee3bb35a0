//! The access to the lists of tasks and executions, and the page of a task.

use super::Needs::{self, NoLimits};
use super::Reads::{self, Cookie};

pub(super) const EXPECTED: &[(Reads, &str, Needs, &str)] = &[
    (Cookie, "tasks.read", NoLimits, "GET:/executions GET:/failures GET:/queues GET:/queues/{name}"),
    (Cookie, "tasks.read", NoLimits, "GET:/bulk-operations GET:/bulk-operations/{operation}"),
    (Cookie, super::OPERATE, NoLimits, "GET:/bulk/{action} POST:/bulk/{action}"),
    (Cookie, super::OPERATE, NoLimits, "POST:/bulk-operations/{operation}/stop"),
    (Cookie, super::OPERATE, NoLimits, "POST:/task-selection"),
    (Cookie, super::CHANGE, NoLimits, "POST:/task-selection/delete"),
];
