//! The service's interfaces to the read models and to attempt output.
//!
//! They are traits so that tests and simulations can replace them. Does not contain: folding and storage.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use escapement_actors::ports::{ArtifactRange, ArtifactReadError};
use escapement_base::identifier::{ExecutionId, NodeId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::messages::record::ChainHead;
use escapement_domain::monitoring::ledger::Reader;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::state::Stream;
use escapement_history::event_log::PruneGuard;
use escapement_history::output::{OutputBatch, OutputPosition};
use escapement_history::persistence::{DamagedPart, Failure, HashChainError, HashChainErrorKind};
use escapement_history::projection::{CauseCounts, Match, Matches, Projections, SearchStep};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::BoxStream;

use crate::context::ports::{FileCopy, StoredFile};

pub use escapement_history::event_log::EventPage;
pub use escapement_history::output::{LineStream, OutputCursor, OutputLine, OutputPage};
pub use escapement_history::projection::{
    AttemptEnding, AttemptRow, AttemptWorker, DIGEST_EVENTS, EventDigest, ExecutionAggregates,
    ExecutionMetrics, ExecutionPage, ExecutionQuery, ExecutionRow, LIVE_ROLLUP_TASKS_MAX, Mark, MarkedPage,
    MillisHistogram, Percentiles, QUARTER, ROLLUP_TASKS_MAX, Rollup, RollupCollector, Statistics, StepRounds,
    StreamPage, TaskPredicate, UNDIGESTED_EVENTS_MAX, WorkflowRow,
};

/// Why this node cannot read history. Use another node.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// It is still being fetched.
    #[error("this node is still fetching its history")]
    Incomplete,
    /// The node that has it cannot be reached.
    #[error("the node that holds the data cannot be reached")]
    Elsewhere,
    /// It cannot be read.
    #[error("history cannot be read: {detail}")]
    Failed {
        /// Why; not for clients.
        detail: String,
    },
    /// An event file is damaged. A node with peers repairs it.
    #[error("the event log of this node is damaged: {detail}")]
    Damaged {
        /// The file, and what is wrong with it.
        detail: String,
    },
}

/// This node's history.
pub trait ReadModels: Send + Sync + 'static {
    /// Whether the history is complete. Until it is, requests go to other nodes.
    fn complete(&self) -> bool;
    /// Resolves when the records of every entry up to `index` are folded.
    fn wait_folded(&self, index: u64) -> BoxFuture<'static, Result<(), HistoryError>>;
    /// One execution.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn execution(
        &self,
        tenant: TenantId,
        execution: ExecutionId,
    ) -> Result<Option<Arc<ExecutionRow>>, HistoryError>;
    /// The definition of a task, or the last one of a deleted task.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn last_definition(&self, tenant: TenantId, task: TaskId) -> Result<Option<Definition>, HistoryError>;
    /// Executions, newest first.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn executions(&self, tenant: TenantId, query: &ExecutionQuery) -> Result<ExecutionPage, HistoryError>;
    /// The executions and steps that also pass a filter, newest first.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn executions_where(
        &self,
        _tenant: TenantId,
        _query: &ExecutionQuery,
        _only: &dyn Fn(&ExecutionRow) -> bool,
    ) -> Result<ExecutionPage, HistoryError> {
        Err(HistoryError::Incomplete)
    }
    /// See [`Projections::search`].
    ///
    /// # Errors
    /// [`HistoryError`].
    fn search(
        &self,
        _tenant: TenantId,
        _filter: &ExecutionFilter,
        _step: SearchStep,
        _reaches: &dyn Fn(TaskId) -> bool,
    ) -> Result<Matches, HistoryError> {
        Err(HistoryError::Incomplete)
    }
    /// See [`Projections::scan_executions`].
    ///
    /// # Errors
    /// [`HistoryError`].
    fn scan_executions(
        &self,
        _tenant: TenantId,
        _filter: &ExecutionFilter,
        _before: Option<ExecutionId>,
        _reaches: &dyn Fn(TaskId) -> bool,
    ) -> Result<ExecutionPage, HistoryError> {
        Err(HistoryError::Incomplete)
    }
    /// See [`Projections::scan_oldest`].
    ///
    /// # Errors
    /// [`HistoryError`].
    fn scan_oldest(
        &self,
        _tenant: TenantId,
        _filter: &ExecutionFilter,
        _after: Option<ExecutionId>,
        _candidates: usize,
        _reaches: &dyn Fn(TaskId) -> bool,
    ) -> Result<ExecutionPage, HistoryError> {
        Err(HistoryError::Incomplete)
    }
    /// See [`Projections::rows_of`].
    ///
    /// # Errors
    /// [`HistoryError`].
    fn rows_of(&self, _tenant: TenantId, _matches: &[Match]) -> Result<Vec<Arc<ExecutionRow>>, HistoryError> {
        Err(HistoryError::Incomplete)
    }
    /// See [`Projections::count_causes`].
    ///
    /// # Errors
    /// [`HistoryError`].
    fn count_causes(
        &self,
        _tenant: TenantId,
        _filter: &ExecutionFilter,
    ) -> Result<CauseCounts, HistoryError> {
        Err(HistoryError::Incomplete)
    }
    /// The execution of the last timer with a key that fired, among those set up to the tenant's record `as_of`.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn fired_timer(
        &self,
        _tenant: TenantId,
        _task: TaskId,
        _key: &str,
        _as_of: u64,
    ) -> Result<Option<ExecutionId>, HistoryError> {
        Err(HistoryError::Incomplete)
    }
    /// See [`Projections::read_ledger`].
    ///
    /// # Errors
    /// [`HistoryError`], also while the ledger is catching up.
    fn read_ledger(
        &self,
        _tenant: TenantId,
        _now: Timestamp,
        _read: &mut dyn FnMut(Reader<'_>),
    ) -> Result<(), HistoryError> {
        Err(HistoryError::Incomplete)
    }

    /// See [`Projections::ledger_tasks`].
    ///
    /// # Errors
    /// [`HistoryError`].
    fn ledger_tasks(
        &self,
        _tenant: TenantId,
        _attention_at: Option<Timestamp>,
        _limit: usize,
    ) -> Result<BTreeSet<TaskId>, HistoryError> {
        Err(HistoryError::Incomplete)
    }

    /// Counts of a tenant's executions.
    fn statistics(&self, tenant: TenantId) -> Statistics;
    /// Returns execution statistics for each quarter of an hour that overlaps the range, with its start time.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn quarter_hour_aggregates(
        &self,
        tenant: TenantId,
        range: TimeWindow,
    ) -> Result<Vec<(Timestamp, ExecutionAggregates)>, HistoryError>;
    /// Calls the visitor with the scheduled time and summary of each execution of these tasks in the range.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn each_of_tasks(
        &self,
        tenant: TenantId,
        tasks: &BTreeSet<TaskId>,
        range: TimeWindow,
        visit: &mut dyn FnMut(TaskId, Timestamp, &ExecutionMetrics),
    ) -> Result<(), HistoryError>;
    /// Adds the executions scheduled in the range to a collector. The default reads each of them.
    fn collect<'a>(
        &'a self,
        tenant: TenantId,
        (from, to): TimeWindow,
        collector: &'a mut RollupCollector<'_>,
    ) -> BoxFuture<'a, Result<(), HistoryError>> {
        async move {
            let mut query =
                ExecutionQuery { from: Some(from), to: Some(to), ..ExecutionQuery::newest(1_000) };
            loop {
                let page = self.executions(tenant, &query)?;
                page.items.iter().for_each(|row| collector.add(row));
                let Some(next) = page.next else { return Ok(()) };
                query.before = Some(next);
            }
        }
        .boxed()
    }
    /// Whether these tasks are known to have more than `limit` executions in the range.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn has_more_executions(
        &self,
        _tenant: TenantId,
        _tasks: &BTreeSet<TaskId>,
        _range: TimeWindow,
        _limit: usize,
    ) -> Result<bool, HistoryError> {
        Ok(false)
    }
    /// Returns the digest of the `length` events after a sequence; `None` if they must be read individually.
    fn event_digest(
        &self,
        _tenant: TenantId,
        _after: u64,
        _length: u64,
    ) -> BoxFuture<'_, Result<Option<EventDigest>, HistoryError>> {
        async { Ok(None) }.boxed()
    }
    /// Returns the failed executions in the range, newest first, each with its task.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn failures(
        &self,
        tenant: TenantId,
        range: TimeWindow,
        limit: usize,
    ) -> Result<Vec<(ExecutionId, TaskId)>, HistoryError>;
    /// Returns a task's events after a position in its stream, oldest first. `head` is the stream's head in
    /// the state, or `None` for a deleted or unknown task.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn stream(
        &self,
        tenant: TenantId,
        task: TaskId,
        head: Option<Stream>,
        after: u64,
        limit: usize,
    ) -> Result<StreamPage, HistoryError>;
    /// A tenant's events, oldest first.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn events(&self, tenant: TenantId, query: &EventQuery) -> Result<EventPage, HistoryError>;
    /// Returns a page of the events with a mark in a range of sequences.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn marked(
        &self,
        _tenant: TenantId,
        _mark: &Mark,
        _range: Range<u64>,
        _is_newest_first: bool,
    ) -> Result<MarkedPage, HistoryError> {
        Err(HistoryError::Incomplete)
    }
    /// Returns a sequence number, as high as possible, up to which all of a tenant's events are older than
    /// the given time.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn before(&self, _tenant: TenantId, _at: Timestamp) -> Result<u64, HistoryError> {
        Ok(0)
    }
    /// Returns ordered ranges of sequence numbers that contain all of a tenant's events after `after` that
    /// settle an occurrence in the range or change a schedule. They also contain the records of timers that are due in
    /// the range, even before `after`.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn bearing_on(
        &self,
        _tenant: TenantId,
        after: u64,
        _range: TimeWindow,
    ) -> Result<Vec<Range<u64>>, HistoryError> {
        Ok(std::iter::once(after + 1..u64::MAX).collect())
    }
    /// Resolves when the records of every entry up to `index` are on disk in their final form.
    fn synced(&self, index: u64) -> BoxFuture<'static, Result<(), HistoryError>>;
    /// Returns a tenant's event blocks as stored, undecoded, each with its sequence number. Starts at or
    /// after `from`, and stops once their size exceeds `most` bytes.
    ///
    /// # Errors
    /// [`HistoryError`].
    fn blocks(&self, tenant: TenantId, from: u64, most: usize) -> Result<Vec<StoredBlock>, HistoryError>;
    /// Bytes of a tenant's events on the disk of this node.
    fn stored_bytes(&self, tenant: TenantId) -> u64;
    /// The tenant's last pruned event; the empty head if nothing was pruned.
    fn begin(&self, tenant: TenantId) -> ChainHead;
    /// Prevents pruning while the returned guard is held. The guard gives access to the compaction snapshot.
    fn hold(&self) -> PruneGuard;
    /// The error for a reader of all events while an event file is known to be damaged.
    fn damage(&self) -> Option<HistoryError> {
        None
    }
}

/// A half-open time range.
pub type TimeWindow = (Timestamp, Timestamp);

/// A stored block of events, with its sequence number.
pub type StoredBlock = (u64, Vec<u8>);

/// Selects events of a tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventQuery {
    /// Only those after this sequence.
    pub after: u64,
    /// The page size.
    pub limit: usize,
    /// Only those stamped at or after this instant.
    pub from: Option<Timestamp>,
    /// Only those stamped before this instant.
    pub to: Option<Timestamp>,
}

/// Selects an attempt's output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutputQuery {
    /// The execution.
    pub execution: ExecutionId,
    /// Which attempt.
    pub attempt: u32,
    /// The node that ran it.
    pub node: NodeId,
    /// Only output after this cursor.
    pub after: Option<OutputCursor>,
    /// Maximum number of lines.
    pub limit: usize,
}

/// The output and artifacts that each node stores.
pub trait Outputs: Send + Sync + 'static {
    /// Reads one attempt's output, locally or from the node that ran it.
    fn read(&self, query: OutputQuery) -> BoxFuture<'static, Result<OutputPage, HistoryError>>;
    /// Yields when an execution may have written more output since this call. Never yields for a remote node.
    fn growth(&self, execution: ExecutionId, node: NodeId) -> BoxStream<'static, ()>;
    /// Reads a part of an attempt's artifacts: locally, from the node that ran it, or from the archive.
    fn read_artifacts(&self, range: ArtifactRange) -> BoxFuture<'static, Result<Vec<u8>, ArtifactReadError>> {
        async move { Err(ArtifactReadError::Gone(range.node)) }.boxed()
    }
    /// The members of the cluster. Any of them may store the files of a tenant that came from another shard.
    fn nodes(&self) -> Vec<NodeId> {
        Vec::new()
    }
    /// Reads the output of many attempts from one node; `None` if it does not respond.
    fn read_batch(&self, _node: NodeId, _from: Vec<OutputPosition>) -> BoxFuture<'_, Option<OutputBatch>> {
        async { None }.boxed()
    }
    /// Whether a node did not respond to the last request for artifacts.
    fn is_unresponsive(&self, _node: NodeId) -> bool {
        false
    }
    /// How much a node has of each file, where 0 is none. With `is_read`, it verifies its output. `None` if it does not respond.
    fn extents(
        &self,
        _node: NodeId,
        _files: Vec<StoredFile>,
        _is_read: bool,
    ) -> BoxFuture<'_, Option<Vec<u32>>> {
        async { None }.boxed()
    }
    /// Has a node fetch files from others, and resolves when they are on its disk.
    fn fetch(&self, _node: NodeId, _copies: Vec<FileCopy>) -> BoxFuture<'_, Result<(), String>> {
        async { Err("it keeps no copies".into()) }.boxed()
    }
}

impl ReadModels for Projections {
    fn complete(&self) -> bool {
        Projections::complete(self)
    }

    fn wait_folded(&self, index: u64) -> BoxFuture<'static, Result<(), HistoryError>> {
        let folded = Projections::wait_folded(self, index);
        async move { folded.await.map_err(|failure| failed(&failure)) }.boxed()
    }

    fn execution(
        &self,
        tenant: TenantId,
        execution: ExecutionId,
    ) -> Result<Option<Arc<ExecutionRow>>, HistoryError> {
        Projections::execution(self, tenant, execution).map_err(|failure| failed(&failure))
    }

    fn last_definition(&self, tenant: TenantId, task: TaskId) -> Result<Option<Definition>, HistoryError> {
        Projections::last_definition(self, tenant, task).map_err(|failure| failed(&failure))
    }

    fn executions(&self, tenant: TenantId, query: &ExecutionQuery) -> Result<ExecutionPage, HistoryError> {
        Projections::executions(self, tenant, query).map_err(|failure| failed(&failure))
    }

    fn executions_where(
        &self,
        tenant: TenantId,
        query: &ExecutionQuery,
        only: &dyn Fn(&ExecutionRow) -> bool,
    ) -> Result<ExecutionPage, HistoryError> {
        Projections::executions_where(self, tenant, query, Some(only)).map_err(|failure| failed(&failure))
    }

    fn bearing_on(
        &self,
        tenant: TenantId,
        after: u64,
        (from, to): TimeWindow,
    ) -> Result<Vec<Range<u64>>, HistoryError> {
        Projections::ranges_affecting(self, tenant, after, &(from..to)).map_err(|failure| failed(&failure))
    }

    fn search(
        &self,
        tenant: TenantId,
        filter: &ExecutionFilter,
        step: SearchStep,
        reaches: &dyn Fn(TaskId) -> bool,
    ) -> Result<Matches, HistoryError> {
        Projections::search(self, tenant, filter, step, reaches).map_err(|failure| failed(&failure))
    }

    fn scan_executions(
        &self,
        tenant: TenantId,
        filter: &ExecutionFilter,
        before: Option<ExecutionId>,
        reaches: &dyn Fn(TaskId) -> bool,
    ) -> Result<ExecutionPage, HistoryError> {
        Projections::scan_executions(self, tenant, filter, before, reaches)
            .map_err(|failure| failed(&failure))
    }

    fn scan_oldest(
        &self,
        tenant: TenantId,
        filter: &ExecutionFilter,
        after: Option<ExecutionId>,
        candidates: usize,
        reaches: &dyn Fn(TaskId) -> bool,
    ) -> Result<ExecutionPage, HistoryError> {
        Projections::scan_oldest(self, tenant, filter, after, candidates, reaches)
            .map_err(|failure| failed(&failure))
    }

    fn rows_of(&self, tenant: TenantId, matches: &[Match]) -> Result<Vec<Arc<ExecutionRow>>, HistoryError> {
        Projections::rows_of(self, tenant, matches).map_err(|failure| failed(&failure))
    }

    fn count_causes(&self, tenant: TenantId, filter: &ExecutionFilter) -> Result<CauseCounts, HistoryError> {
        Projections::count_causes(self, tenant, filter).map_err(|failure| failed(&failure))
    }

    fn before(&self, tenant: TenantId, at: Timestamp) -> Result<u64, HistoryError> {
        Ok(self.log().first_at(tenant, at.into()).map_err(|error| failed(&error.into()))? - 1)
    }

    fn marked(
        &self,
        tenant: TenantId,
        mark: &Mark,
        range: Range<u64>,
        is_newest_first: bool,
    ) -> Result<MarkedPage, HistoryError> {
        Projections::marked(self, tenant, mark, range, is_newest_first).map_err(|failure| failed(&failure))
    }

    fn read_ledger(
        &self,
        tenant: TenantId,
        now: Timestamp,
        read: &mut dyn FnMut(Reader<'_>),
    ) -> Result<(), HistoryError> {
        let is_current =
            Projections::read_ledger(self, tenant, now, read).map_err(|failure| failed(&failure))?;
        if is_current { Ok(()) } else { Err(HistoryError::Incomplete) }
    }

    fn ledger_tasks(
        &self,
        tenant: TenantId,
        attention_at: Option<Timestamp>,
        limit: usize,
    ) -> Result<BTreeSet<TaskId>, HistoryError> {
        Projections::ledger_tasks(self, tenant, attention_at, limit).map_err(|failure| failed(&failure))
    }

    fn statistics(&self, tenant: TenantId) -> Statistics {
        Projections::statistics(self, tenant)
    }

    fn quarter_hour_aggregates(
        &self,
        tenant: TenantId,
        (from, to): TimeWindow,
    ) -> Result<Vec<(Timestamp, ExecutionAggregates)>, HistoryError> {
        Projections::quarters(self, tenant, from, to).map_err(|failure| failed(&failure))
    }

    fn each_of_tasks(
        &self,
        tenant: TenantId,
        tasks: &BTreeSet<TaskId>,
        range: TimeWindow,
        visit: &mut dyn FnMut(TaskId, Timestamp, &ExecutionMetrics),
    ) -> Result<(), HistoryError> {
        Projections::each_of_tasks(self, tenant, tasks, range, visit).map_err(|failure| failed(&failure))
    }

    fn collect<'a>(
        &'a self,
        tenant: TenantId,
        range: TimeWindow,
        collector: &'a mut RollupCollector<'_>,
    ) -> BoxFuture<'a, Result<(), HistoryError>> {
        async move {
            Projections::collect(self, tenant, range, collector).await.map_err(|failure| failed(&failure))
        }
        .boxed()
    }

    fn has_more_executions(
        &self,
        tenant: TenantId,
        tasks: &BTreeSet<TaskId>,
        range: TimeWindow,
        limit: usize,
    ) -> Result<bool, HistoryError> {
        Projections::has_more_executions(self, tenant, tasks.iter().copied(), range, limit)
            .map_err(|failure| failed(&failure))
    }

    fn event_digest(
        &self,
        tenant: TenantId,
        after: u64,
        length: u64,
    ) -> BoxFuture<'_, Result<Option<EventDigest>, HistoryError>> {
        async move {
            Projections::event_digest(self, tenant, after, length).await.map_err(|failure| failed(&failure))
        }
        .boxed()
    }

    fn failures(
        &self,
        tenant: TenantId,
        range: TimeWindow,
        limit: usize,
    ) -> Result<Vec<(ExecutionId, TaskId)>, HistoryError> {
        Projections::failures(self, tenant, range, limit).map_err(|failure| failed(&failure))
    }

    fn stream(
        &self,
        tenant: TenantId,
        task: TaskId,
        head: Option<Stream>,
        after: u64,
        limit: usize,
    ) -> Result<StreamPage, HistoryError> {
        let head = match head {
            Some(head) => Some(head),
            None => self.last_of_stream(tenant, task).map_err(|failure| failed(&failure))?,
        };
        let Some(head) = head else { return Ok(StreamPage::default()) };
        Projections::stream(self, tenant, task, head, after, limit).map_err(|failure| failed(&failure))
    }

    fn events(&self, tenant: TenantId, query: &EventQuery) -> Result<EventPage, HistoryError> {
        let EventQuery { after, limit, from, to } = *query;
        Projections::events(self, tenant, after, limit, from, to).map_err(|error| damaged(&error))
    }

    fn synced(&self, index: u64) -> BoxFuture<'static, Result<(), HistoryError>> {
        let synced = Projections::synced(self, index);
        async move { synced.await.map_err(|error| HistoryError::Failed { detail: error.to_string() }) }
            .boxed()
    }

    fn blocks(&self, tenant: TenantId, from: u64, most: usize) -> Result<Vec<StoredBlock>, HistoryError> {
        let blocks = self.log().stored_blocks(tenant, from, most);
        blocks.map_err(|error| unreadable(&error))
    }

    fn stored_bytes(&self, tenant: TenantId) -> u64 {
        self.log().bytes_of(tenant)
    }

    fn begin(&self, tenant: TenantId) -> ChainHead {
        self.log().begin(tenant)
    }

    fn hold(&self) -> PruneGuard {
        self.log().hold()
    }

    fn damage(&self) -> Option<HistoryError> {
        let mut open = self.open_damage().into_iter();
        let (_, found) = open.find(|(part, _)| !matches!(part, DamagedPart::Output { .. }))?;
        Some(HistoryError::Damaged { detail: format!("{}: {}", found.file, found.reason) })
    }

    fn fired_timer(
        &self,
        tenant: TenantId,
        task: TaskId,
        key: &str,
        as_of: u64,
    ) -> Result<Option<ExecutionId>, HistoryError> {
        Projections::fired_timer(self, tenant, task, key, as_of).map_err(|failure| failed(&failure))
    }
}

/// The error for a failed read of an event file.
pub(crate) fn unreadable(error: &io::Error) -> HistoryError {
    let detail = error.to_string();
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::NotFound => HistoryError::Damaged { detail },
        _ => HistoryError::Failed { detail },
    }
}

fn failed(failure: &Failure) -> HistoryError {
    match failure {
        Failure::Damaged(error) => damaged(error),
        other => HistoryError::Failed { detail: other.to_string() },
    }
}

/// A missing record is still being fetched. Any other error is damage.
fn damaged(error: &HashChainError) -> HistoryError {
    match error.kind {
        HashChainErrorKind::Missing => HistoryError::Incomplete,
        _ => HistoryError::Damaged { detail: error.to_string() },
    }
}
