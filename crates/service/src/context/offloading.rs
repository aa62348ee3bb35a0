//! Passes work to the [pool](escapement_actors::pool) when user input can make it long: validating documents, searching
//! schedules, and reading large runs.
//!
//! Invariant: a read that keeps much in memory while it waits takes its [turn](Service::take_turn) before it loads anything.

use std::collections::BTreeMap;

use escapement_actors::pool::{Lane, Pool};
use escapement_boxed::boxed;
use escapement_domain::tasks::parameters::Parameter;
use escapement_executor::{is_quick_to_check, turn_for_tenant};
use escapement_formats::json::{self, Node, ValidationError};
use tokio::sync::OwnedSemaphorePermit;

use crate::Service;
use crate::context::caller::Caller;

/// Bytes of a definition whose validation is cheaper than passing it to another thread.
const QUICK_DEFINITION_BYTES_MAX: usize = 8 * 1024;

/// The fields of a task whose validation is linear. A new field is validated in the pool until it is listed here.
const QUICK_FIELDS: [&str; 12] = [
    "name",
    "description",
    "kind",
    "labels",
    "timeout",
    "retry",
    "misfire",
    "overlap",
    "priority",
    "jitter",
    "delete_after",
    "state",
];
/// The same for the types of a trigger and of an action.
const QUICK_TYPES: [&str; 7] = ["manual", "once", "interval", "cron", "http", "queue", "builtin"];

/// Whether validating a definition can take long.
pub(crate) fn is_slow_definition(node: Node<'_>) -> bool {
    let is_quick = |(name, value): &(String, Node<'_>)| match name.as_str() {
        "trigger" | "action" => {
            value.field("type").is_some_and(|it| QUICK_TYPES.contains(&it.text().trim_matches('"')))
        }
        name => QUICK_FIELDS.contains(&name),
    };
    node.text().len() > QUICK_DEFINITION_BYTES_MAX || !node.entries().unwrap_or_default().iter().all(is_quick)
}

/// Whether validating the values in a request can take long.
pub(crate) fn are_slow_values(declared: &BTreeMap<String, Parameter>, body: Node<'_>) -> bool {
    !declared.is_empty() && !is_quick_to_check(declared, body.text().len())
}

/// A kind of read that can load much. A read that has a turn may wait only for one of a later kind, or it could deadlock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LargeRead {
    /// A report.
    Report,
    /// The steps of a run.
    Run,
    /// Test results, which may wait for other nodes.
    Tests,
    /// Test results for a notification, which cannot wait for those of users.
    NotifiedTests,
    /// Statistics, which pages wait for.
    Statistics,
    /// Many events or executions.
    History,
}

/// A tenant's turn at a large read. It ends when this is dropped.
#[derive(Debug)]
#[must_use]
pub struct ReadTurn {
    _permit: Option<OwnedSemaphorePermit>,
}

impl Service {
    /// Waits for the earlier reads of this kind by the caller's tenant, so that memory does not grow with their number.
    #[boxed]
    pub async fn take_turn(&self, caller: &Caller, kind: LargeRead) -> ReadTurn {
        // Simulated nodes share a process, and with it the turns.
        if self.deps.pool == Pool::Inline {
            return ReadTurn { _permit: None };
        }
        ReadTurn { _permit: turn_for_tenant(caller.tenant(), kind as u8).await }
    }

    /// A copy that uses the pool's threads, which the service of a test does not.
    #[cfg(any(test, feature = "testing"))]
    #[must_use]
    pub fn with_threads(&self) -> Self {
        let deps = crate::ServiceDependencies { pool: Pool::Threads, ..(*self.deps).clone() };
        Self { deps: deps.into(), ..self.clone() }
    }

    /// Runs `work` within the share of the caller's tenant.
    pub async fn compute<T: Send + 'static>(
        &self,
        caller: &Caller,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        self.offload(caller.tenant(), |_| work()).await
    }

    /// Runs `work` within the share of a tenant. A run can have millions of rows, so reading them belongs here.
    pub(crate) async fn offload<T: Send + 'static>(
        &self,
        tenant: &str,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let service = self.clone();
        self.deps.pool.run(Lane::Reading, tenant, move || work(&service)).await
    }

    /// Runs work on one definition, schedule or set of values. It does not wait for the tenant's large reads.
    pub(crate) async fn evaluate<T: Send + 'static>(
        &self,
        caller: &Caller,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        self.deps.pool.run(Lane::Checking, caller.tenant(), work).await
    }

    /// Validates a document, on another thread if that is slow.
    pub(crate) async fn validate<T: Send + 'static>(
        &self,
        caller: &Caller,
        node: Node<'_>,
        is_slow: bool,
        check: impl FnOnce(Node<'_>) -> Result<T, Vec<ValidationError>> + Send + 'static,
    ) -> Result<T, Vec<ValidationError>> {
        if !is_slow {
            return check(node);
        }
        let text = node.text().to_owned();
        let unreadable = |error: json::JsonError| {
            vec![ValidationError { pointer: String::new(), detail: error.to_string() }]
        };
        self.evaluate(caller, move || check(json::parse(text.as_bytes()).map_err(unreadable)?)).await
    }
}
