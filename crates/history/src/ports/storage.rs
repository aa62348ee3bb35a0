//! The ordered store behind the read models.

use std::io;

use futures::future::BoxFuture;

/// An ordered on-disk map of byte strings, divided into named trees.
///
/// A batch becomes visible atomically. Nothing is durable until [`Storage::sync`] returns. A sync covers
/// everything written before it.
pub trait Storage: Send + Sync + 'static {
    /// Writes a batch. A value of `None` removes the key.
    ///
    /// # Errors
    /// Any error is fatal: the node must stop serving from this storage.
    fn write(&self, batch: Vec<Write>) -> io::Result<()>;
    /// Like [`Storage::write`], but on the storage's own thread if it has one, so the caller is not blocked.
    /// The caller waits for the result before submitting the next batch.
    ///
    /// # Errors
    /// As [`Storage::write`].
    fn write_behind(&self, batch: Vec<Write>) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(std::future::ready(self.write(batch)))
    }
    /// Reads one value.
    ///
    /// # Errors
    /// As [`Storage::write`].
    fn get(&self, tree: Tree, key: &[u8]) -> io::Result<Option<Vec<u8>>>;
    /// Reads up to `limit` pairs with `from <= key < to`, in order, or in reverse order from the end.
    ///
    /// # Errors
    /// As [`Storage::write`].
    fn scan(
        &self,
        tree: Tree,
        from: &[u8],
        to: &[u8],
        limit: usize,
        reverse: bool,
    ) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>>;
    /// Removes everything in a tree.
    ///
    /// # Errors
    /// As [`Storage::write`].
    fn clear(&self, tree: Tree) -> io::Result<()>;
    /// Resolves when everything written before the call is durable.
    ///
    /// # Errors
    /// A failed sync is fatal and never retried.
    fn sync(&self) -> BoxFuture<'static, io::Result<()>>;
}

/// One change of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// The tree.
    pub tree: Tree,
    /// The key.
    pub key: Vec<u8>,
    /// The value; `None` removes the key.
    pub value: Option<Vec<u8>>,
}

/// The trees of a node's storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tree {
    /// Blocks of the event log by (tenant, first sequence).
    EventBlocks,
    /// A sparse index of each task's event stream: the sequence of every nth event.
    TaskStreams,
    /// Executions by (tenant, execution).
    Executions,
    /// Executions of a task by (tenant, task, status, execution), with a summary for finished ones.
    TaskExecutions,
    /// The tasks of executions that did not succeed by (tenant, status, execution), with the cause and end of a failure.
    ExecutionStatuses,
    /// Executions that follow others in the run of a chain by (tenant, run, execution), and those of timers by
    /// (tenant, task, key, sequence, execution). No task has the id of a run.
    RunExecutions,
    /// Counts for the statistics.
    Statistics,
    /// Execution outcomes by (tenant, quarter hour), and the caches of reports.
    QuarterHours,
    /// The position of each projection.
    Checkpoints,
    /// Captured output of attempts run on this node, by (execution, attempt, chunk).
    Output,
    /// The scheduled times that a tenant's events refer to, by (tenant, log stride).
    Summaries,
}

impl Tree {
    /// Every tree.
    pub const ALL: [Self; 11] = [
        Self::EventBlocks,
        Self::TaskStreams,
        Self::Executions,
        Self::TaskExecutions,
        Self::ExecutionStatuses,
        Self::RunExecutions,
        Self::Statistics,
        Self::QuarterHours,
        Self::Checkpoints,
        Self::Output,
        Self::Summaries,
    ];

    /// The trees that are derived from the event log alone.
    pub const DERIVED: [Self; 9] = [
        Self::TaskStreams,
        Self::Executions,
        Self::TaskExecutions,
        Self::ExecutionStatuses,
        Self::RunExecutions,
        Self::Statistics,
        Self::QuarterHours,
        Self::Checkpoints,
        Self::Summaries,
    ];

    /// The tree's name in the storage.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::EventBlocks => "event-blocks",
            Self::TaskStreams => "task-streams",
            Self::Executions => "executions",
            Self::TaskExecutions => "task-executions",
            Self::ExecutionStatuses => "execution-statuses",
            Self::RunExecutions => "run-executions",
            Self::Statistics => "statistics",
            Self::QuarterHours => "quarters",
            Self::Checkpoints => "checkpoints",
            Self::Output => "output",
            Self::Summaries => "summaries",
        }
    }
}
