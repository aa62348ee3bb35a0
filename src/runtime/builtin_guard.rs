//! Runs a builtin operation only if the owner of its task may.

use std::sync::Arc;

use escapement_actors::ports::{
    AttemptEnd, AttemptFailure, AttemptOrder, Executor, Finished, OutputChunk, OutputSink, OutputStream,
};
use escapement_domain::executions::failure::FailureClass;
use escapement_security::Keys;
use escapement_service::Service;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

/// Wraps the executor of builtin operations.
pub(super) struct BuiltinGuard {
    pub(super) executor: Arc<dyn Executor>,
    pub(super) service: Service,
    /// Has the roles that the configuration defines.
    pub(super) keys: Keys,
}

impl Executor for BuiltinGuard {
    fn run(
        &self,
        order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        let Err(error) = self.service.task_service().authorize_builtin(&order, &self.keys.current_roles())
        else {
            return self.executor.run(order, output, cancel);
        };
        output.write(OutputChunk {
            at: self.service.now(),
            stream: OutputStream::System,
            text: error.clone(),
        });
        let failure = AttemptFailure { class: FailureClass::NotAllowed, ..AttemptFailure::new(error) };
        Box::pin(async { AttemptEnd::Failed(failure).into() })
    }
}
