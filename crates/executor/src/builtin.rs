//! Executor for built-in operations.

use std::sync::Arc;

use escapement_actors::ports::{
    AttemptEnd, AttemptOrder, Clock, Executor, Finished, OutputSink, OutputStream,
};
use escapement_domain::tasks::action::{Action, Operation};
use escapement_history::output::OUTPUT_BYTES;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::failed;
use super::output::Transcript;

/// Prunes data older than the retention period from this node. Returns a JSON summary or an error message.
pub type Housekeeping = Arc<dyn Fn() -> BoxFuture<'static, Result<String, String>> + Send + Sync>;

/// Writes a backup with the task's parameters. Returns a JSON summary or an error message.
pub type Backups = Arc<dyn Fn(String) -> BoxFuture<'static, Result<String, String>> + Send + Sync>;

/// Builds a report from a tenant name, an execution id and the task's parameters. Returns a JSON summary and
/// the report text, or an error message.
pub type Reports =
    Arc<dyn Fn(String, String, String) -> BoxFuture<'static, Result<(String, String), String>> + Send + Sync>;

/// Runs [`Action::Builtin`].
pub(crate) struct BuiltinExecutor {
    housekeeping: Housekeeping,
    backups: Backups,
    reports: Reports,
    clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for BuiltinExecutor {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("BuiltinExecutor")
    }
}

impl BuiltinExecutor {
    /// Creates a node's executor.
    #[must_use]
    pub(crate) fn new(
        housekeeping: Housekeeping,
        backups: Backups,
        reports: Reports,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self { housekeeping, backups, reports, clock }
    }
}

impl Executor for BuiltinExecutor {
    fn run(
        &self,
        order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        let Action::Builtin { operation, parameters } = order.action else {
            return Box::pin(async { failed("this executor runs built-in operations only").into() });
        };
        let transcript = Transcript::new(output, Arc::clone(&self.clock), OUTPUT_BYTES);
        let (name, work) = match operation {
            Operation::Noop => return Box::pin(async { AttemptEnd::Succeeded { result: None }.into() }),
            Operation::Housekeeping => ("housekeeping", (self.housekeeping)()),
            Operation::Backup { .. } => ("backup", (self.backups)(parameters.unwrap_or_default())),
            Operation::Report { .. } => {
                let id = order.execution.to_string();
                let parameters = parameters.unwrap_or_else(|| "{}".into());
                let building = (self.reports)(order.tenant, id, parameters);
                let transcript = transcript.clone();
                let written = async move {
                    let (result, text) = building.await?;
                    transcript.copy(OutputStream::Stdout, text.as_bytes(), 0).await;
                    transcript.finish();
                    Ok::<_, String>(result)
                };
                ("report", written.boxed())
            }
        };
        Box::pin(async move {
            let outcome = tokio::select! {
                biased;
                () = cancel.cancelled() => return AttemptEnd::Cancelled.into(),
                () = tokio::time::sleep(order.timeout.into()) => return AttemptEnd::overran(order.timeout).into(),
                outcome = work => outcome,
            };
            let end = match outcome {
                Ok(result) => {
                    transcript.system(format!("{name}: {result}"));
                    AttemptEnd::Succeeded { result: Some(result) }
                }
                Err(error) => failed(error),
            };
            end.into()
        })
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::timestamp::Span;

    use super::super::fixtures::{Lines, clock, order};
    use super::*;

    async fn run(operation: Operation, housekeeping: Housekeeping) -> AttemptEnd {
        let backups: Backups = Arc::new(|parameters| Box::pin(async move { Ok(parameters) }));
        let reports: Reports = Arc::new(|_, _, text| Box::pin(async move { Ok(("{}".to_owned(), text)) }));
        let executor = BuiltinExecutor::new(housekeeping, backups, reports, clock());
        let order =
            AttemptOrder { timeout: Span(50), ..order(Action::Builtin { operation, parameters: None }) };
        executor.run(order, Lines::new(), CancellationToken::new()).await.end
    }

    #[tokio::test]
    async fn a_noop_succeeds_at_once() {
        let never: Housekeeping = Arc::new(|| Box::pin(std::future::pending()));
        assert_eq!(run(Operation::Noop, never).await, AttemptEnd::Succeeded { result: None });
    }

    #[tokio::test]
    async fn housekeeping_reports_what_it_did_and_ends_by_its_timeout() {
        let done: Housekeeping = Arc::new(|| Box::pin(async { Ok(r#"{"removed":3}"#.to_owned()) }));
        let expected = AttemptEnd::Succeeded { result: Some(r#"{"removed":3}"#.into()) };
        assert_eq!(run(Operation::Housekeeping, done).await, expected);
        let refused: Housekeeping = Arc::new(|| Box::pin(async { Err("the disk failed".to_owned()) }));
        assert_eq!(run(Operation::Housekeeping, refused).await, failed("the disk failed"));
        let never: Housekeeping = Arc::new(|| Box::pin(std::future::pending()));
        assert_eq!(run(Operation::Housekeeping, never).await, AttemptEnd::overran(Span(50)));
    }
}
