//! Callbacks from targets that report an attempt's result later, authenticated only by the attempt's lease
//! token.
//!
//! A token is valid for one attempt of one execution, and is checked by the node that waits for the attempt.
//! A callback is forwarded to that node, whichever node or shard receives it. A completion is acknowledged once it is
//! in the log. Invariant: an invalid token changes nothing and gets no explanation. A late completion with a
//! once-valid token is recorded, even if the waiting node is gone.
//!
//! Callback secrets are kept only in the memory of the waiting node, never in the log.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::executions::state::Execution;
use escapement_domain::messages::command::{AttemptOutcome, Request};
use escapement_domain::messages::response::Rejection;
use escapement_domain::tenants::shard::original_of;
use escapement_executor::{CallbackMessage, CallbackResponse, CallbackStatus, LeaseToken};

use crate::context::caller::{Caller, Consistency};
use crate::context::consistency::CONSISTENCY_TIMEOUT;
use crate::context::error::ServiceError;
use crate::context::read_models::{AttemptEnding, ExecutionRow};
use crate::workers::agents::gateway::{Delivered, Delivery};
use crate::workers::leasing::{LeaseRenewal, ProgressReport};

/// The subject of callbacks in the audit log.
const SUBJECT: &str = "callback";

crate::context::feature::feature_service! {
    /// Callbacks from targets that report the result of an attempt later.
    CallbackService, callback_service
}

impl<'a> CallbackService<'a> {
    /// Handles a target's heartbeat.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`] if the attempt has ended or the token does not belong to it.
    #[boxed('a)]
    pub async fn target_lives(
        self,
        execution: ExecutionId,
        token: LeaseToken,
    ) -> Result<LeaseRenewal, ServiceError> {
        let now = self.now();
        let status = self.deliver_heartbeat(execution, token).await?;
        Ok(LeaseRenewal { holds: status.holds, until: now.plus(status.holds), cancel: status.cancel })
    }

    /// Records a target's progress, which also counts as a heartbeat.
    ///
    /// # Errors
    /// As [`CallbackService::target_lives`].
    #[boxed('a)]
    pub async fn target_progresses(
        self,
        correlation_id: Arc<str>,
        execution: ExecutionId,
        token: LeaseToken,
        report: ProgressReport,
    ) -> Result<(Arc<ExecutionRow>, Caller), ServiceError> {
        let ProgressReport { percent, message } = report;
        let progress =
            |message: &str| CallbackMessage::Progress { message: message.to_owned(), since: Since };
        let (status, message) = match self
            .deliver_callback(execution, token, message.as_deref().map_or(CallbackMessage::Alive, progress))
            .await?
            .0
        {
            CallbackResponse::Progress { told: status, message, .. } => (status, Some(message.into())),
            CallbackResponse::Told(status) => (status, message),
            CallbackResponse::TooLate { .. } | CallbackResponse::Unknown => {
                return Err(Rejection::StaleLease.into());
            }
        };
        let caller = target(status.tenant, correlation_id);
        let task = status.task;
        let token = token.fencing;
        let intent = Intent::OfTask {
            task,
            request: Request::ReportProgress { execution, token, percent, message, of_node: true },
        };
        let committed = self.execute(&caller, intent).await?;
        Ok((self.task_service().recorded_execution(&caller, committed.index, execution).await?, caller))
    }

    /// Starts receiving the files of a target; `None` if the token's attempt is not running.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn begin_target_delivery(
        self,
        execution: ExecutionId,
        token: LeaseToken,
    ) -> Result<Option<Delivery>, ServiceError> {
        match self.deliver_heartbeat(execution, token).await {
            Err(ServiceError::Rejected(Rejection::StaleLease)) => Ok(None),
            status => {
                status?;
                self.barrier().await?;
                self.agent_service().begin_delivery(execution, token.fencing).await
            }
        }
    }

    /// Completes an attempt, with the files of `delivery`, and waits until that is in the log. A repeated call gets the
    /// same response.
    ///
    /// # Errors
    /// [`Rejection::StaleLease`], also if the attempt ended in another way at the same time. A late result is
    /// logged as refused.
    #[boxed('a)]
    pub async fn target_completes(
        self,
        correlation_id: Arc<str>,
        execution: ExecutionId,
        token: LeaseToken,
        outcome: AttemptOutcome,
        delivery: Option<Delivery>,
    ) -> Result<(Arc<ExecutionRow>, Caller), ServiceError> {
        let (message, _turn) = match delivery {
            None => (CallbackMessage::Ended(outcome.clone()), None),
            Some(delivery) => {
                let Delivered { outcome: judged, artifacts, turn } = delivery.finish(outcome.clone()).await;
                (CallbackMessage::delivered(&outcome, judged, artifacts), Some(turn))
            }
        };
        let timed_out = matches!(&outcome, AttemptOutcome::Failed(of) if of.class == FailureClass::TimedOut);
        let (response, applied) = self.deliver_callback(execution, token, message).await?;
        let caller = match response {
            CallbackResponse::Told(status) | CallbackResponse::Progress { told: status, .. } => {
                target(status.tenant, correlation_id)
            }
            CallbackResponse::TooLate { tenant, task } => {
                // An external caller cannot complete a node's attempt, so this is refused, and the refusal is
                // logged.
                let token = token.fencing;
                let intent =
                    Intent::OfTask { task, request: Request::CompleteAttempt { execution, token, outcome } };
                self.execute(&target(tenant, correlation_id), intent).await?;
                return Err(Rejection::StaleLease.into());
            }
            CallbackResponse::Unknown => return Err(Rejection::StaleLease.into()),
        };
        self.await_applied(applied).await?;
        let index = self.await_end(execution, token).await?;
        let row = self.task_service().recorded_execution(&caller, index, execution).await?;
        let attempt = row.attempts.iter().find(|attempt| attempt.token == token.fencing);
        // An attempt that was asked to stop ends as cancelled, whatever it reports.
        match attempt.and_then(|attempt| attempt.outcome) {
            Some(AttemptEnding::Succeeded | AttemptEnding::Failed | AttemptEnding::Cancelled) => {
                Ok((row, caller))
            }
            Some(AttemptEnding::TimedOut) if timed_out => Ok((row, caller)),
            _ => Err(Rejection::StaleLease.into()),
        }
    }

    async fn deliver_heartbeat(
        self,
        execution: ExecutionId,
        token: LeaseToken,
    ) -> Result<CallbackStatus, ServiceError> {
        match self.deliver_callback(execution, token, CallbackMessage::Alive).await? {
            (CallbackResponse::Told(status), _) => Ok(status),
            _ => Err(Rejection::StaleLease.into()),
        }
    }

    async fn deliver_callback(
        self,
        execution: ExecutionId,
        token: LeaseToken,
        report_body: CallbackMessage,
    ) -> Result<(CallbackResponse, u64), ServiceError> {
        let response = self.shard_service().pass_callback(execution, token, report_body).await;
        let is_unresponsive = response.is_none();
        let was_good = self.deps.callbacks.was_good(execution, token);
        match response {
            // A restarted node has forgotten the attempts that it was waiting for.
            Some((CallbackResponse::Unknown, _)) if was_good => {}
            Some(response) => return Ok(response),
            None => {}
        }
        self.await_readable(Consistency::Linearizable).await?;
        // The node may have received the callback and may still respond.
        if is_unresponsive && self.is_held(execution, token) {
            return Err(ServiceError::Unknown);
        }
        let locate_execution = if was_good { self.locate_execution(execution).await? } else { None };
        Ok((
            locate_execution.map_or(CallbackResponse::Unknown, |(tenant, task)| CallbackResponse::TooLate {
                tenant,
                task,
            }),
            0,
        ))
    }

    /// Finds the tenant and task of an execution, searching all tenants.
    async fn locate_execution(
        self,
        execution: ExecutionId,
    ) -> Result<Option<(Arc<str>, TaskId)>, ServiceError> {
        let (open, tenants) = self.deps.replica.read(|state| {
            let open = state.execution(execution);
            let of_tenant =
                |open: &Arc<Execution>| Some((state.tenant_name(open.tenant)?.clone(), open.task));
            let names: Vec<Arc<str>> = state.tenants().iter().map(|tenant| tenant.name.clone()).collect();
            (open.and_then(of_tenant), names)
        });
        if open.is_some() {
            return Ok(open);
        }
        self.await_history(Consistency::Linearizable).await?;
        for (number, name) in (0..).map(TenantId).zip(tenants).filter(|(_, name)| original_of(name).is_none())
        {
            if let Some(row) = self.deps.read_models.execution(number, execution)? {
                return Ok(Some((name, row.task)));
            }
        }
        Ok(None)
    }

    /// Waits until an attempt known to this node has ended in its state, and returns the log index at that
    /// point.
    async fn await_end(self, execution: ExecutionId, token: LeaseToken) -> Result<u64, ServiceError> {
        let mut applied = self.deps.replica.watch_applied();
        let ended = async {
            loop {
                applied.mark_unchanged();
                if !self.is_held(execution, token) {
                    // An index read before the state could precede the entry that ended the attempt.
                    return Ok(self.deps.replica.applied());
                }
                let ended = |_| ServiceError::Stopped { reason: "the Raft log has shut down".into() };
                applied.changed().await.map_err(ended)?;
            }
        };
        tokio::time::timeout(CONSISTENCY_TIMEOUT, ended).await.unwrap_or(Err(ServiceError::Unknown))
    }

    /// Whether the node named in the token still holds the token's attempt.
    fn is_held(self, execution: ExecutionId, token: LeaseToken) -> bool {
        self.deps.replica.read(|state| {
            let grant = state.execution(execution).and_then(|open| open.grant());
            grant.is_some_and(|grant| {
                grant.token == token.fencing && grant.of_node().is_some_and(|(node, _)| node == token.node)
            })
        })
    }
}

/// The caller that represents a target.
fn target(tenant: Arc<str>, correlation_id: Arc<str>) -> Caller {
    Caller::internal(SUBJECT.into(), &tenant, correlation_id, Consistency::Linearizable)
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::{Arc, Barrier};
    use std::time::Duration;

    use escapement_domain::messages::command::Programs;
    use escapement_domain::state::ClusterState;
    use escapement_security::Role;

    use crate::testing::{TestNode, caller};
    use crate::tests::noop;

    /// The response is read from the read models at that index. At an earlier one, the attempt has no outcome.
    #[actix_web::test]
    async fn the_index_of_an_end_includes_the_entry_that_was_being_applied() {
        let node = TestNode::newest();
        node.worker(Programs::Any);
        let (ada, tasks) = (caller("ada", "acme", &[Role::Editor]), node.service.task_service());
        let task = tasks.create_task(&ada, noop(&node.service)).await.expect("created");
        let without_attempt = node.replica.read(ClusterState::fork);
        let run = tasks.start_job(&ada, task.id, None).await.expect("started").first;
        let token = format!("cb-1-{}-{:032x}", run.attempts[0].token, 0).parse().expect("a lease token");
        let callbacks = node.service.callback_service();
        assert!(callbacks.is_held(run.id, token));

        let (replica, locked) = (node.replica.clone(), Arc::new(Barrier::new(2)));
        let applying = locked.clone();
        #[expect(
            clippy::disallowed_methods,
            reason = "the entry must hold the state's lock on another thread"
        )]
        let applier = std::thread::spawn(move || {
            replica.settle(|state, _| {
                applying.wait();
                // Lets the reader reach the lock. A slower reader passes too.
                std::thread::sleep(Duration::from_millis(50));
                *state = without_attempt;
                Ok::<_, Infallible>(Vec::new())
            })
        });
        locked.wait();
        let index = callbacks.await_end(run.id, token).await.expect("ended");
        let Ok(()) = applier.join().expect("applied");
        assert_eq!(index, node.replica.applied());
    }
}
