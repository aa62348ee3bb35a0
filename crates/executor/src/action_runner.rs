//! Runs HTTP calls and programs that belong to no execution, such as notifications.
//!
//! They run like attempts, under the same restrictions. Secrets are not expanded here, because user-written
//! text may look like a reference to one. Circuit breakers are replicated state about executions, so these
//! actions neither open one nor wait for one.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use escapement_actors::ports::{
    AttemptEnd, AttemptFailure, AttemptOrder, Clock, Executor as _, OutputChunk, OutputSink,
};
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::limits::RESULT_BYTES_MAX;
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::tasks::action::Action;
use sha2::{Digest as _, Sha256};
use tokio_util::sync::CancellationToken;

use super::secrets::{MaskingExecutor as _, SecretUse};
use super::{HttpExecutor, ProcessExecutor, failure};

/// Counts the programs that were run. The fencing token is part of a working directory's name, and programs
/// with the same key may run at the same time.
static PROGRAMS_RUN: AtomicU64 = AtomicU64::new(0);

/// Runs actions that belong to no execution. Cloning is cheap.
#[derive(Clone)]
pub struct ActionRunner {
    pub(crate) http: HttpExecutor,
    pub(crate) process: ProcessExecutor,
    pub(crate) clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for ActionRunner {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("ActionRunner")
    }
}

/// An output sink that discards everything.
struct DiscardOutput;

impl OutputSink for DiscardOutput {
    fn write(&self, _: OutputChunk) {}
}

impl ActionRunner {
    /// Runs an action for a tenant, and returns its result as JSON text. Calls with the same `key` have the same
    /// `Idempotency-Key`.
    ///
    /// # Errors
    /// The failure, with the target's status and `Retry-After` if it responded.
    #[boxed]
    pub async fn attempt_action(
        &self,
        tenant: &str,
        key: &str,
        action: Action,
        timeout: Span,
    ) -> Result<Option<String>, AttemptFailure> {
        let mut number = [0; 16];
        number.copy_from_slice(&Sha256::digest(key)[..16]);
        let is_call = matches!(action, Action::Http(_));
        let order = AttemptOrder {
            owner: String::new(),
            requested_by: None,
            tenant: tenant.to_owned(),
            task: TaskId(0),
            execution: ExecutionId(u128::from_be_bytes(number)),
            attempt: 1,
            fencing_token: if is_call { 0 } else { PROGRAMS_RUN.fetch_add(1, Ordering::Relaxed) },
            scheduled_at: self.clock.now(),
            action,
            without_cause: false,
            values: None,
            result_bytes_max: RESULT_BYTES_MAX,
            timeout,
            correlation_id: key.to_owned(),
            retry_items: None,
        };
        let output = Arc::new(DiscardOutput);
        let cancel = CancellationToken::new();
        let running = if is_call {
            // The URL of a webhook is usually a credential, whether or not it came from a secret.
            self.http.run_masked(order, SecretUse { in_url: true, ..SecretUse::default() }, output, cancel)
        } else {
            self.process.run(order, output, cancel)
        };
        match running.await.end {
            AttemptEnd::Succeeded { result } => Ok(result),
            AttemptEnd::Failed(failure) => Err(failure),
            AttemptEnd::TimedOut => {
                Err(failure(FailureClass::TimedOut, format!("timed out after {timeout}")))
            }
            AttemptEnd::Cancelled | AttemptEnd::NotStarted => Err(AttemptFailure::new("cancelled")),
        }
    }
}
