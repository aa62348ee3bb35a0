//! Checks the calls that lead to an attempt or an approval: the values of each calling run, and the rights of each author.
//!
//! Invariant: nodes, agents and external workers get an attempt only after this check. A refusal has the class
//! `inputs`, by which the state knows that nothing ran and that no retry would help.

use std::sync::Arc;

use escapement_actors::ports::{
    AttemptEnd, AttemptFailure, AttemptOrder, Executor, Executors, Finished, OutputChunk, OutputSink,
    OutputStream,
};
use escapement_base::identifier::ExecutionId;
use escapement_domain::dependencies::rules::chains::AttemptValues;
use escapement_domain::executions::failure::{Failure, FailureClass};
use escapement_domain::executions::state::Execution;
use escapement_domain::state::ClusterState;
use escapement_domain::workflows::When;
use escapement_executor::{check_values, is_quick_to_check};
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::StartService;
use crate::{Service, ServiceError};

/// The values that remain to be validated outside the state's lock, each with its run.
struct PendingValues {
    tenant: Arc<str>,
    runs: Vec<(ExecutionId, AttemptValues)>,
}

impl PendingValues {
    fn add(&mut self, state: &ClusterState, step: &Execution) {
        if state.step_of(step).is_some_and(|(_, run, _)| !run.plan().parameters.is_empty()) {
            self.runs.extend(state.values_of(step).map(|values| (step.run(), values)));
        }
    }

    /// Starts with the outermost run, where an invalid value came in. Its task's name may be hidden from the reader.
    fn check(&self) -> Result<(), String> {
        let mut runs = self.runs.iter().rev();
        runs.try_for_each(|(run, values)| {
            check_values(values).map_err(|error| format!("{error} (in run {run})"))
        })
    }
}

impl StartService<'_> {
    /// Makes a node's executors check each attempt before it runs.
    pub fn guard(self, Executors { http, process, builtin }: Executors) -> Executors {
        let guarded = |executor| Arc::new(StartGuard { executor, service: Service::clone(&self) });
        Executors { http: guarded(http), process: guarded(process), builtin: guarded(builtin) }
    }

    /// Checks an attempt before an agent or an external worker gets it.
    pub(crate) async fn check_attempt(self, id: ExecutionId) -> Result<(), Failure> {
        let checked = self.validate_pending(self.authorize_attempt(id)).await;
        checked.map_err(|error| Failure { class: FailureClass::Inputs, ..Failure::new(error) })
    }

    /// Checks an approval before it is granted. It has no attempt, and its run may have no other step.
    pub(crate) async fn check_approval(self, id: ExecutionId) -> Result<(), ServiceError> {
        let pending = self.deps.replica.read(|state| {
            let open = state.execution(id)?;
            Some(self.authorize_calls(state, open).map(|mut pending| {
                pending.add(state, open);
                pending
            }))
        });
        // The state machine rejects the decision on an approval that has ended.
        let Some(pending) = pending else { return Ok(()) };

        let checked = self.validate_pending(pending).await;
        checked.map_err(|error| ServiceError::Forbidden {
            reason: format!("this approval can only be rejected: {error}"),
        })
    }

    fn authorize_attempt(self, id: ExecutionId) -> Result<PendingValues, String> {
        self.deps.replica.read(|state| {
            let attempt = state.attempt(id).ok_or("the attempt has ended")?;
            self.authorize_calls(attempt.state, attempt.open)
        })
    }

    /// Checks the authors of the calls that lead to an execution, and returns the values of the calling steps.
    fn authorize_calls(self, state: &ClusterState, open: &Execution) -> Result<PendingValues, String> {
        let tenant = state.tenant_name(open.tenant).cloned().unwrap_or_default();
        let mut pending = PendingValues { tenant, runs: Vec::new() };
        let path = std::iter::successors(Some(open), |inner| {
            let called = state.step_of(inner).map_or(*inner, |(whole, ..)| whole);
            state.execution(called.caller()?.step).map(|step| &**step)
        });

        let mut is_clean_up = false;
        for step in path {
            let Some((_, run, planned)) = state.step_of(step) else { continue };
            if let Some(call) = planned.step.call() {
                pending.add(state, step);
                if !is_clean_up {
                    self.task_service().check_author(state, &pending.tenant, call)?;
                }
            }
            // A run that has acted was allowed to, and cleans up whatever has become of its callers' rights.
            is_clean_up |= run.has_acted && (planned.step.is_finally || planned.step.when != When::Succeeded);
        }
        Ok(pending)
    }

    async fn validate_pending(self, pending: Result<PendingValues, String>) -> Result<(), String> {
        let pending = pending?;
        if pending.runs.iter().all(|(_, values)| is_quick_to_check(&values.parameters, values.document.len()))
        {
            return pending.check();
        }
        let tenant = pending.tenant.clone();
        self.offload(&tenant, move |_| pending.check()).await
    }
}

struct StartGuard {
    executor: Arc<dyn Executor>,
    service: Service,
}

impl Executor for StartGuard {
    fn run(
        &self,
        mut order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        let starts = self.service.start_service();
        starts.deps.replica.read(|state| starts.add_run_values(state, &mut order));
        let decrypted = self.service.task_service().decrypt_values(&mut order);
        let pending = decrypted.and_then(|()| starts.authorize_attempt(order.execution));
        if pending.as_ref().is_ok_and(|pending| pending.runs.is_empty()) {
            return self.executor.run(order, output, cancel);
        }

        let service = self.service.clone();
        let executor = self.executor.clone();
        Box::pin(async move {
            let Err(error) = service.start_service().validate_pending(pending).await else {
                return executor.run(order, output, cancel).await;
            };
            output.write(OutputChunk {
                at: service.now(),
                stream: OutputStream::System,
                text: error.clone(),
            });
            AttemptEnd::Failed(AttemptFailure { class: FailureClass::Inputs, ..AttemptFailure::new(error) })
                .into()
        })
    }
}
