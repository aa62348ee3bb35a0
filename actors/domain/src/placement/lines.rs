//! Lines: the queued executions that wait for the same things, and therefore for the same reason.
//!
//! The reason of a wait is recorded for its line, so a backlog of a million jobs costs as little as one job.

use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use serde::{Deserialize, Serialize};

use super::keys::Key;
use super::limits::ConcurrencyLimit;
use super::queue::Queue;
use super::waits::WaitsFor;
use crate::executions::state::Execution;
use crate::tasks::scheduling_rules::{Requirement, SchedulingRules};

/// The lines of one tenant that are examined, and as many keys.
const LINES_MAX: usize = 500;

/// What the executions in a line have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Line {
    /// What must run them.
    pub requirement: Requirement,
    limits: Vec<ConcurrencyLimit>,
    /// Set if they have `max_concurrent`.
    task: Option<TaskId>,
    target: Option<Arc<str>>,
    /// Set if the limits of their key hold them back.
    key: Option<Key>,
}

/// Why the executions in a line wait, from now until the line's next note.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WaitNote {
    /// The line.
    pub line: Line,
    /// The first execution that waits.
    pub first: ExecutionId,
    /// The reason.
    pub reason: WaitsFor,
    /// Some of the tenant's executions that hold what it needs.
    pub holders: Vec<ExecutionId>,
    /// Some of the hosts that could run it.
    pub hosts: Vec<Arc<str>>,
}

impl Line {
    /// Whether an execution with these rules and values could be in it. Of several such lines, it is in the most
    /// [specific](Self::specificity).
    #[must_use]
    pub fn admits(&self, task: TaskId, rules: &SchedulingRules, parameters: Option<&str>) -> bool {
        let claims = rules.claims.as_deref().cloned().unwrap_or_default();
        let applies = |limit: &ConcurrencyLimit| match limit {
            ConcurrencyLimit::Pool(pool) => claims.resources.contains_key(pool),
            ConcurrencyLimit::Label(label) => claims.labels.contains(label),
            ConcurrencyLimit::Queue(_) | ConcurrencyLimit::Tenant => true,
        };
        self.requirement == rules.requirement
            && self.limits.iter().all(applies)
            && self.task == claims.max_concurrent.map(|_| task)
            && self.target == claims.guard.as_ref().map(|guard| guard.target.clone())
            && self.key.is_none_or(|key| {
                claims.per_key.as_ref().and_then(|it| Key::new(task, it, parameters)) == Some(key)
            })
    }

    /// Whether it has a key, and the number of its limits.
    #[must_use]
    pub fn specificity(&self) -> (bool, usize) {
        (self.key.is_some(), self.limits.len())
    }
}

impl Queue {
    /// The first execution of each line, unless its tenant is suspended.
    pub(crate) fn first_in_lines(&self) -> impl Iterator<Item = (TenantId, Vec<ExecutionId>)> {
        self.tenants.iter().filter(|(_, it)| !it.is_suspended && !it.classes.is_empty()).map(
            |(tenant, queue)| {
                let heads = queue.classes.values().flat_map(|class| class.first_of_each()).take(LINES_MAX);
                (*tenant, heads.chain(queue.first_of_keys(LINES_MAX)).collect())
            },
        )
    }

    /// The line of a queued execution that waits for this reason.
    pub(crate) fn line_of(&self, open: &Execution, reason: &WaitsFor) -> Option<Line> {
        let (class, sub_queue) = self.tenants.get(&open.tenant)?.place_of(open);
        let is_keyed = matches!(reason, WaitsFor::KeySlot(_) | WaitsFor::KeyRate(_));
        Some(Line {
            requirement: class.requirement,
            limits: class.demands.into_iter().map(|(limit, _)| limit).collect(),
            task: sub_queue.task.map(|(task, _)| task),
            target: sub_queue.target,
            key: is_keyed.then(|| Key::of(open)).flatten().map(|(key, _)| key),
        })
    }
}
