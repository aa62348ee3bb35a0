//! Moves work off the calling thread when user input can make it long: validating documents, and reading large runs.
//!
//! Invariant: a read that keeps much in memory while it waits takes its [turn](Service::take_turn) before it loads anything.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use escapement_boxed::boxed;
use escapement_domain::task::parameters::Parameter;
use escapement_executor::{is_quick_to_check, run_for_tenant, turn_for_tenant};
use escapement_formats::json::{self, Node, ValidationError};
use tokio::sync::OwnedSemaphorePermit;

use crate::Service;
use crate::caller::Caller;

/// Bytes of a definition whose validation is cheaper than passing it to another thread.
const QUICK_DEFINITION_BYTES_MAX: usize = 8 * 1024;

/// Whether validating a definition can take long. Its parameters' schemas are compiled, and check their defaults.
pub(crate) fn is_slow_definition(node: Node<'_>) -> bool {
    let text = node.text();
    // A key may be spelled with escapes.
    text.len() > QUICK_DEFINITION_BYTES_MAX || text.contains("parameters") || text.contains("\\u")
}

/// Whether validating the values in a request can take long.
pub(crate) fn are_slow_values(declared: &BTreeMap<String, Parameter>, body: Node<'_>) -> bool {
    !declared.is_empty() && !is_quick_to_check(declared, body.text().len())
}

/// A kind of read that can load much. A read that has a turn may wait only for one of a later kind, or it could deadlock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
        if !self.has_threads.load(Ordering::Relaxed) {
            return ReadTurn { _permit: None };
        }
        ReadTurn { _permit: turn_for_tenant(caller.tenant(), kind as u8).await }
    }

    /// Lets validation use other threads from now on. The simulator does not call it, because it has only one.
    pub fn validate_in_background(&self) {
        self.has_threads.store(true, Ordering::Relaxed);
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
        if !self.has_threads.load(Ordering::Relaxed) {
            return work(self);
        }
        let service = self.clone();
        run_for_tenant(tenant, move || work(&service)).await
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
        self.compute(caller, move || check(json::parse(text.as_bytes()).map_err(unreadable)?)).await
    }
}
