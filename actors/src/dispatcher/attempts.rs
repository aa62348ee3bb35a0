//! The attempts of this incarnation: pending a valid lease, running, or ended but still open in the state.
//!
//! Invariant: a fencing token is started at most once. Does not contain: starting attempts, or the log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::failure::{Failure, FailureClass};
use escapement_domain::messages::command::{AttemptOutcome, AttemptResult};

use super::outbox::outcome_of;
use crate::attempt::AttemptHandle;
use crate::ports::{AttemptEnd, Finished, Observer, OutputChunk, OutputSink, OutputStream};

/// A running attempt.
pub(super) struct Running {
    pub(super) tenant: TenantId,
    pub(super) token: u64,
    pub(super) started_at: Timestamp,
    pub(super) result_bytes_max: usize,
    pub(super) handle: AttemptHandle,
    pub(super) output: Arc<dyn OutputSink>,
    pub(super) _running_guard: RunningGuard,
    /// Cancelled on request.
    pub(super) cancelled: bool,
    /// Cancelled because this node is shutting down.
    pub(super) handing_back: bool,
}

impl Running {
    /// Adds a line from the scheduler to the attempt's log.
    pub(super) fn log(&self, at: Timestamp, text: String) {
        self.output.write(OutputChunk { at, stream: OutputStream::System, text });
    }

    /// Builds the result of an attempt that just ended.
    pub(super) fn result(
        &self,
        execution: ExecutionId,
        mut finished: Option<Finished>,
        now: Timestamp,
    ) -> AttemptResult {
        let usage = finished.as_ref().and_then(|finished| finished.usage);
        let artifacts = finished.as_mut().map(|finished| std::mem::take(&mut finished.artifacts));
        let outcome = match finished.map(|finished| finished.end) {
            Some(AttemptEnd::Cancelled) if self.handing_back && !self.cancelled => AttemptOutcome::HandedBack,
            Some(end) => outcome_of(end, self.result_bytes_max),
            None => AttemptOutcome::Failed(Failure {
                class: FailureClass::Died,
                ..Failure::new("the attempt died on its worker")
            }),
        };
        AttemptResult {
            execution,
            tenant: self.tenant,
            token: self.token,
            started_at: self.started_at,
            finished_at: now,
            outcome,
            usage,
            artifacts: artifacts.unwrap_or_default(),
        }
    }
}

/// Reports an attempt as running to the observer until dropped, however the attempt ends.
pub(super) struct RunningGuard(Arc<dyn Observer>);

impl RunningGuard {
    /// Reports the start of an attempt.
    pub(super) fn begin(observer: &Arc<dyn Observer>) -> Self {
        observer.attempt_started();
        Self(observer.clone())
    }
}

impl Drop for RunningGuard {
    fn drop(&mut self) {
        self.0.attempt_over();
    }
}

/// The attempts of one incarnation.
#[derive(Default)]
pub(super) struct Attempts {
    /// Granted but not started, because the lease was not valid.
    pub(super) pending: BTreeSet<ExecutionId>,
    /// Running attempts.
    pub(super) running: BTreeMap<ExecutionId, Running>,
    /// Ended, but not yet recorded in this node's state.
    ended: BTreeMap<ExecutionId, u64>,
}

impl Attempts {
    /// Whether the attempt was already started.
    pub(super) fn was_started(&self, execution: ExecutionId, token: u64) -> bool {
        self.running.get(&execution).is_some_and(|running| running.token == token)
            || self.ended.get(&execution) == Some(&token)
    }

    /// Remembers that an attempt ended, until the state records it.
    pub(super) fn record_end(&mut self, execution: ExecutionId, token: u64) {
        self.ended.insert(execution, token);
    }

    /// Kills and forgets an execution's attempt if its fencing token is below `end`. A later
    /// attempt may already be running, because attempts are started from the state, which is ahead of the
    /// records.
    pub(super) fn drop_granted_before(&mut self, execution: ExecutionId, end: u64) {
        if self.running.get(&execution).is_some_and(|running| running.token < end) {
            self.running.remove(&execution);
        }
        if self.ended.get(&execution).is_some_and(|token| *token < end) {
            self.ended.remove(&execution);
        }
    }

    /// Kills and forgets every attempt that the state does not grant under the same token.
    pub(super) fn drop_unless_granted(&mut self, token_of: impl Fn(ExecutionId) -> Option<u64>) {
        self.running.retain(|execution, running| token_of(*execution) == Some(running.token));
        self.ended.retain(|execution, token| token_of(*execution) == Some(*token));
    }

    /// Drops everything, which kills running attempts. Returns how many were killed.
    pub(super) fn kill_all(&mut self) -> usize {
        let killed = self.running.len();
        *self = Self::default();
        killed
    }
}
