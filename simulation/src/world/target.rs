//! The simulated target of attempts. It is also the external witness, which records every attempt and its
//! outcome.
//!
//! Invariant: a target works only while the calling node is running. When the node dies, its work ends.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::ports::{
    AttemptEnd, AttemptFailure, AttemptOrder, Executor, Finished, OutputChunk, OutputSink, OutputStream,
};
use escapement_base::identifier::{ExecutionId, NodeId, TaskId};
use escapement_base::timestamp::Timestamp;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::context::SimContext;
use crate::definitions::Behaviour;
use crate::evidence::{Attempt, Ended};
use crate::notifications::error_of;

/// The maximum time that a target takes to stop gracefully, in ms.
const STOPS_WITHIN_MS: u64 = 40;

/// The target of all attempts of one run. Clones share it.
#[derive(Clone)]
pub(super) struct Target {
    context: SimContext,
    witnessed: Arc<Mutex<WitnessLog>>,
}

#[derive(Default)]
struct WitnessLog {
    attempts: Vec<Attempt>,
    /// The values that each attempt on a node received.
    values: Vec<(ExecutionId, String)>,
    /// Nodes whose process is being killed.
    dying: BTreeSet<NodeId>,
}

impl Target {
    pub(super) fn new(context: &SimContext) -> Self {
        Self { context: context.clone(), witnessed: Arc::default() }
    }

    /// An executor through which a node calls this target.
    pub(super) fn called_by(&self, node: NodeId) -> Arc<dyn Executor> {
        Arc::new(TargetExecutor { node, target: self.clone() })
    }

    /// Sets whether a node's attempts are ending because it crashed.
    pub(super) fn set_dying(&self, node: NodeId, dying: bool) {
        let mut witnessed = self.witnessed.lock();
        if dying {
            witnessed.dying.insert(node);
        } else {
            witnessed.dying.remove(&node);
        }
    }

    /// Takes all recorded attempts. Those that are still running end now.
    pub(super) fn take(&self) -> Vec<Attempt> {
        let mut attempts = std::mem::take(&mut self.witnessed.lock().attempts);
        let now = self.context.now();
        attempts
            .iter_mut()
            .filter(|attempt| attempt.ended == u64::MAX)
            .for_each(|attempt| attempt.ended = now);
        attempts
    }

    /// Takes the values that attempts on nodes received, each as a JSON document or empty.
    pub(super) fn take_values(&self) -> Vec<(ExecutionId, String)> {
        std::mem::take(&mut self.witnessed.lock().values)
    }

    /// Records the start of an attempt on a node or an external worker.
    pub(super) fn begin(&self, node: NodeId, start: AttemptStart) -> AttemptGuard {
        let now = self.context.now();
        let mut witnessed = self.witnessed.lock();
        let number = witnessed.attempts.len();
        witnessed.attempts.push(Attempt {
            task: start.task,
            execution: start.execution,
            scheduled_at: start.scheduled_at,
            number: start.attempt,
            token: start.token,
            node,
            started: now,
            ended: u64::MAX,
            exited: None,
            how: Ended::Not,
        });
        let execution = start.execution;
        let token = start.token;
        self.context.note(&[2, node.0, number as u64, token], || {
            format!("node {node} begins attempt {number} of {execution} under {token}")
        });
        AttemptGuard { target: self.clone(), node, number }
    }
}

/// The identity of a starting attempt.
#[derive(Clone, Copy)]
pub(super) struct AttemptStart {
    pub(super) task: TaskId,
    pub(super) execution: ExecutionId,
    pub(super) scheduled_at: Timestamp,
    pub(super) attempt: u32,
    pub(super) token: u64,
}

impl From<&AttemptOrder> for AttemptStart {
    fn from(order: &AttemptOrder) -> Self {
        Self {
            task: order.task,
            execution: order.execution,
            scheduled_at: order.scheduled_at,
            attempt: order.attempt,
            token: order.fencing_token,
        }
    }
}

/// A guard for one attempt at the target. Dropping it ends the attempt.
pub(super) struct AttemptGuard {
    target: Target,
    node: NodeId,
    number: usize,
}

impl AttemptGuard {
    /// Records that the program has exited, although the attempt stays open.
    pub(super) fn exit(&self) {
        let now = self.target.context.now();
        if let Some(attempt) = self.target.witnessed.lock().attempts.get_mut(self.number) {
            attempt.exited = Some(now);
        }
    }

    /// Ends the attempt. Only the first call counts.
    pub(super) fn end(&self, how: Ended) {
        let now = self.target.context.now();
        let mut witnessed = self.target.witnessed.lock();
        let Some(attempt) = witnessed.attempts.get_mut(self.number) else { return };
        if attempt.how == Ended::Not {
            attempt.how = how;
            attempt.ended = now;
            let number = self.number;
            self.target
                .context
                .note(&[3, number as u64, how as u64], || format!("attempt {number} ends: {how:?}"));
        }
    }
}

impl Drop for AttemptGuard {
    fn drop(&mut self) {
        let dying = self.target.witnessed.lock().dying.contains(&self.node);
        self.end(if dying { Ended::Died } else { Ended::Killed });
    }
}

/// The executor of one node.
struct TargetExecutor {
    node: NodeId,
    target: Target,
}

impl Executor for TargetExecutor {
    fn run(
        &self,
        order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        let guard = self.target.begin(self.node, AttemptStart::from(&order));
        let values = order.values.as_ref().map(|values| values.document.clone()).unwrap_or_default();
        self.target.witnessed.lock().values.push((order.execution, values));
        let context = self.target.context.clone();
        let Behaviour { takes_ms, fails_per_mille } = Behaviour::of(&order.action);
        let (fails, stops) = context.draw(|rng| (rng.per_mille(fails_per_mille), rng.below(STOPS_WITHIN_MS)));
        let result = crate::workflows::result_of(&order.action, order.execution);
        let artifacts =
            result.as_ref().map(|_| super::test_results::artifacts(order.execution, order.fencing_token));
        let artifacts = artifacts.or_else(|| super::test_results::of_suite(fails_per_mille));
        let result = result.or_else(|| super::repeated_work::result_of(&order.action, order.execution));
        Box::pin(async move {
            output.write(OutputChunk {
                at: context.wall(),
                stream: OutputStream::Stdout,
                text: format!("working for {takes_ms} ms"),
            });
            let end = tokio::select! {
                biased;
                () = cancel.cancelled() => {
                    tokio::time::sleep(Duration::from_millis(stops)).await;
                    guard.end(Ended::Stopped);
                    AttemptEnd::Cancelled
                }
                () = tokio::time::sleep(order.timeout.into()) => {
                    guard.end(Ended::Failed);
                    AttemptEnd::TimedOut
                }
                () = tokio::time::sleep(Duration::from_millis(takes_ms)) => {
                    if fails {
                        guard.end(Ended::Failed);
                        AttemptEnd::Failed(AttemptFailure::new(&*error_of(fails_per_mille, stops)))
                    } else {
                        guard.end(Ended::Succeeded);
                        AttemptEnd::Succeeded { result }
                    }
                }
            };
            Finished { artifacts: artifacts.unwrap_or_default(), ..end.into() }
        })
    }
}
