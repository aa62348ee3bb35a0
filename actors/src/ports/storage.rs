//! The ordered store behind the read models.

use std::io;

use futures::future::BoxFuture;

/// An ordered map of byte strings on a disk, cut into named trees.
///
/// Writes of one batch become visible together. Nothing is safe from a power cut before [`Storage::sync`] returned;
/// what a later sync covers includes everything written before it.
pub trait Storage: Send + Sync + 'static {
    /// Writes a batch: `None` removes the key.
    ///
    /// # Errors
    /// Any error is final: the node must stop serving from this storage.
    fn write(&self, batch: Vec<Write>) -> io::Result<()>;
    /// Writes a batch like [`Storage::write`], on a thread of the storage's own if it has one, so that the caller's goes
    /// on meanwhile. The caller waits for the answer before it hands in the next batch.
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
    /// Resolves when everything written before the call is on the disk for good.
    ///
    /// # Errors
    /// A failed sync is final: it is never tried again.
    fn sync(&self) -> BoxFuture<'static, io::Result<()>>;
}

/// One change of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    /// Where.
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
    /// Every so many events of a task's stream, its sequence.
    TaskStreams,
    /// Executions by (tenant, execution).
    Executions,
    /// Executions of a task by (tenant, task, status, execution), those that ended in brief.
    TaskExecutions,
    /// The tasks of executions that did not succeed by (tenant, status, execution).
    ExecutionStatuses,
    /// Executions that follow others in the run of a chain by (tenant, run, execution).
    RunExecutions,
    /// Counts for the statistics.
    Statistics,
    /// What became of executions by (tenant, quarter of an hour).
    Quarters,
    /// How far each projection has come.
    Checkpoints,
    /// Captured output by (execution, attempt, chunk), of attempts made on this node.
    Output,
    /// Which instants of schedules the events of a tenant tell of, by (tenant, stride of its log).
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
        Self::Quarters,
        Self::Checkpoints,
        Self::Output,
        Self::Summaries,
    ];

    /// The trees that are made from the event log alone.
    pub const DERIVED: [Self; 9] = [
        Self::TaskStreams,
        Self::Executions,
        Self::TaskExecutions,
        Self::ExecutionStatuses,
        Self::RunExecutions,
        Self::Statistics,
        Self::Quarters,
        Self::Checkpoints,
        Self::Summaries,
    ];

    /// The name under which a storage keeps the tree.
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
            Self::Quarters => "quarters",
            Self::Checkpoints => "checkpoints",
            Self::Output => "output",
            Self::Summaries => "summaries",
        }
    }
}
