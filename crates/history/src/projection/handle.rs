//! The handle to the read models, shared by all threads of the node.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::pool::Pool;
use escapement_actors::thread::TaskThread;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::record::{ChainHead, Record};
use escapement_domain::tasks::state::Stream;
use futures::future::BoxFuture;

use super::aggregates::ExecutionAggregates;
use super::core::Core;
use super::execution::ExecutionRow;
use super::execution_summary::{ExecutionMetrics, each_of_tasks, failures};
use super::executions::{decode, load, remove_row};
use super::listing::{ExecutionPage, ExecutionQuery, list};
use super::pipeline::Runner;
use super::statistics::Statistics;
use super::streams::{
    StreamPage, first_unpruned, stored_at_or_after, stored_first_after, stored_last, walk_back,
};
use super::task_retention::is_kept_for_caller;
use super::{ledger_follower, parameters, rollup_cache, summaries};
use crate::event_log::{EventLog, EventPage};
use crate::output::CapturedOutput;
use crate::persistence::failure::{Failure, HashChainError};
use crate::persistence::keys::{self, first_at};
use crate::ports::{Files, History, Storage, Tree};

/// Executions per storage scan while pruning.
const PRUNE_BATCH: usize = 256;

/// The read models of a node. Clones are cheap and share their state.
#[derive(Clone, Debug)]
pub struct Projections(Arc<Core>);

/// The counts of items that [`Projections::prune`] removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Ended executions.
    pub executions: usize,
    /// Packs of captured output.
    pub output: usize,
}

impl Projections {
    /// As [`Projections::start_on`], on the caller's thread.
    ///
    /// # Errors
    /// As [`Projections::start_on`].
    pub fn start(
        replica: Arc<LocalReplica>,
        storage: Arc<dyn Storage>,
        files: Arc<dyn Files>,
    ) -> Result<Self, Failure> {
        Self::start_on(Pool::Inline, replica, storage, files)
    }

    /// Opens the read models, the event log and captured output, and starts the tasks that fold what
    /// `replica` publishes from now on. Call it before the log applies anything, or the missed records must
    /// be fetched.
    ///
    /// Must be called in a Tokio `LocalSet`, with which the tasks end.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails or its contents cannot be read.
    pub fn start_on(
        pool: Pool,
        replica: Arc<LocalReplica>,
        storage: Arc<dyn Storage>,
        files: Arc<dyn Files>,
    ) -> Result<Self, Failure> {
        let core = Arc::new(Core::open(replica, storage, files)?);
        let models_thread = TaskThread::start(pool, "models").map_err(Failure::Files)?;
        let ledger_thread = TaskThread::start(pool, "ledger").map_err(Failure::Files)?;

        let runner = Runner::new(core.clone());
        models_thread.spawn(|| runner.run());
        let followed = core.clone();
        ledger_thread.spawn(|| ledger_follower::follow(followed));
        Ok(Self(core))
    }

    pub(super) fn core(&self) -> &Arc<Core> {
        &self.0
    }

    /// Sets the source of missing records. Only the first call has an effect.
    pub fn fetch_from(&self, history: Arc<dyn History>) {
        // Later calls are ignored, as documented.
        let _ = self.0.history.set(history);
    }

    /// Resolves when all records of the entries up to `index` are in the models. Waits while records are
    /// missing.
    pub fn wait_folded(&self, index: u64) -> BoxFuture<'static, Result<(), Arc<Failure>>> {
        let core = self.0.clone();
        core.expedite(index);
        Box::pin(async move { core.until(&core.folded, |folded| *folded >= index).await })
    }

    /// The log index up to which everything is in the models.
    #[must_use]
    pub fn folded(&self) -> u64 {
        *self.0.folded.borrow()
    }

    /// The log index up to which everything is in the models and on the disk.
    #[must_use]
    pub fn on_disk(&self) -> u64 {
        *self.0.synced.borrow()
    }

    /// Flushes and syncs everything up to `index`, and resolves when it is durable.
    ///
    /// # Errors
    /// If the projections failed or stopped.
    pub fn synced(&self, index: u64) -> BoxFuture<'static, io::Result<()>> {
        let core = self.0.clone();
        core.expedite(index);
        core.wanted.send_if_modified(|wanted| index > std::mem::replace(wanted, index.max(*wanted)));
        Box::pin(async move {
            let reached = core.until(&core.synced, |synced| *synced >= index).await;
            reached.map_err(|failure| failure.to_io())
        })
    }

    /// How many entries of the log the models are behind the state.
    #[must_use]
    pub fn lag(&self) -> u64 {
        self.0.replica.applied().saturating_sub(self.folded())
    }

    /// How many records are folded and not written yet. A large record counts as several.
    #[must_use]
    pub fn backlog(&self) -> usize {
        self.0.load.borrow().unflushed
    }

    /// Resolves when the log may apply another entry: the backlog is small, or the projections have failed.
    pub fn ready(&self) -> BoxFuture<'static, ()> {
        let core = self.0.clone();
        let applied = core.replica.applied();
        let recorded = core.replica.weight();
        Box::pin(async move {
            let has_capacity = core.until(&core.load, |load| load.has_capacity(applied, recorded));
            // After a failure the node stops, and blocking here would only delay that.
            let _ = has_capacity.await;
        })
    }

    /// Whether the local history is complete, as far as this node knows.
    #[must_use]
    pub fn complete(&self) -> bool {
        // A history that was complete before a snapshot restore may lack the records leading to the snapshot.
        *self.0.complete.borrow() && self.folded() >= self.0.replica.restored()
    }

    /// Resolves when the local history is complete.
    pub fn wait_complete(&self) -> BoxFuture<'static, Result<(), Arc<Failure>>> {
        let core = self.0.clone();
        Box::pin(async move { core.until(&core.complete, |complete| *complete).await })
    }

    /// Resolves when the projections fail, in which case the node must stop, or when they are stopped.
    pub fn failed(&self) -> BoxFuture<'static, Arc<Failure>> {
        let core = self.0.clone();
        Box::pin(async move {
            let mut failed = core.failed.subscribe();
            let failure = failed.wait_for(Option::is_some).await.ok().and_then(|failure| failure.clone());
            failure.unwrap_or_else(|| Arc::new(Failure::Stopped))
        })
    }

    /// Writes and syncs everything that was published, and stops.
    ///
    /// # Errors
    /// When the projections failed, now or before.
    pub fn stop(&self) -> BoxFuture<'static, io::Result<()>> {
        let core = self.0.clone();
        let failed = self.failed();
        Box::pin(async move {
            core.stopping.cancel();
            match &*failed.await {
                Failure::Stopped => Ok(()),
                failure => Err(failure.to_io()),
            }
        })
    }

    /// Returns the failure that stopped the projections, if any.
    #[must_use]
    pub fn failure(&self) -> Option<Arc<Failure>> {
        self.0.failure()
    }

    /// The event log, to read and to verify.
    #[must_use]
    pub fn log(&self) -> &EventLog {
        &self.0.log
    }

    /// The captured output of this node's attempts, flushed with everything else.
    #[must_use]
    pub fn output(&self) -> &Arc<CapturedOutput> {
        &self.0.output
    }

    /// Blocks of a tenant's records after a sequence, for a peer that lacks them.
    ///
    /// # Errors
    /// [`HashChainError`] when they cannot be read here.
    pub fn blocks_after(
        &self,
        tenant: TenantId,
        sequence: u64,
        max_bytes: usize,
    ) -> Result<Vec<Bytes>, HashChainError> {
        self.0.log.blocks_after(tenant, sequence, max_bytes)
    }

    /// A tenant's records after a sequence; see [`EventLog::after`].
    ///
    /// # Errors
    /// As [`EventLog::after`].
    pub fn events(
        &self,
        tenant: TenantId,
        after: u64,
        limit: usize,
        from: Option<Timestamp>,
        to: Option<Timestamp>,
    ) -> Result<EventPage, HashChainError> {
        self.0.log.after(tenant, after, limit, from, to)
    }

    /// One record of a tenant.
    ///
    /// # Errors
    /// As [`EventLog::record`].
    pub fn record(&self, tenant: TenantId, sequence: u64) -> Result<Option<Record>, HashChainError> {
        self.0.log.record(tenant, sequence)
    }

    /// Returns a task's events after a position, oldest first. `head` is the end of the stream: the task's
    /// [`stream`](escapement_domain::tasks::state::Task::stream), or [`Projections::last_of_stream`] for a
    /// deleted task.
    ///
    /// # Errors
    /// [`Failure`] if a record is corrupt or has not arrived yet, or the storage fails.
    pub fn stream(
        &self,
        tenant: TenantId,
        task: TaskId,
        head: Stream,
        after: u64,
        limit: usize,
    ) -> Result<StreamPage, Failure> {
        let after = after.max(self.last_pruned_position(tenant, task, head)?);
        if after >= head.length || limit == 0 {
            return Ok(StreamPage::default());
        }
        let through = head.length.min(after.saturating_add(limit as u64));
        let pending = self.0.models.read().notes.at_or_after(tenant, task, through);
        let stored = stored_at_or_after(&*self.0.storage, tenant, task, through)?;
        let notes = pending.into_iter().chain(stored).filter(|note| note.length <= head.length);
        let from = notes.min_by_key(|note| note.length).unwrap_or(head);
        let records = walk_back(&self.0.log, tenant, task, from, after, through)?;
        Ok(StreamPage { records, next: (through < head.length).then_some(through) })
    }

    /// Returns the position of the last pruned record in a task's stream.
    fn last_pruned_position(&self, tenant: TenantId, task: TaskId, head: Stream) -> Result<u64, Failure> {
        let begin = self.0.log.begin(tenant).sequence;
        if begin == 0 {
            return Ok(0);
        }
        let pending = self.0.models.read().notes.first_after(tenant, task, begin);
        let stored = stored_first_after(&*self.0.storage, tenant, task, begin)?;
        let notes = pending.into_iter().chain(stored).filter(|note| note.length <= head.length);
        let from = notes.min_by_key(|note| note.length).unwrap_or(head);
        let first = first_unpruned(&self.0.log, tenant, task, from)?;
        Ok(first.map_or(head.length, |position| position - 1))
    }

    /// Returns the last indexed position in a task's stream. For a deleted task that is its deletion, the end
    /// of the stream.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails.
    pub fn last_of_stream(&self, tenant: TenantId, task: TaskId) -> Result<Option<Stream>, Failure> {
        if let Some(last) = self.0.models.read().notes.last(tenant, task) {
            return Ok(Some(last));
        }
        stored_last(&*self.0.storage, tenant, task)
    }

    /// Verifies a tenant's hash chain; see [`EventLog::verify`]. This reads all of it, so on a shared thread
    /// prefer the stepwise [`EventLog::verification`].
    ///
    /// # Errors
    /// The first [`HashChainError`].
    pub fn verify(&self, tenant: TenantId, expected: Option<ChainHead>) -> Result<ChainHead, HashChainError> {
        self.0.log.verify(tenant, expected)
    }

    /// One execution.
    ///
    /// # Errors
    /// [`Failure`] when the storage fails or the row cannot be read.
    pub fn execution(
        &self,
        tenant: TenantId,
        execution: ExecutionId,
    ) -> Result<Option<Arc<ExecutionRow>>, Failure> {
        let Some(mut row) = self.unresolved_execution(tenant, execution)? else { return Ok(None) };
        Ok(parameters::resolve(&self.0.log, &mut row)?.then_some(row))
    }

    /// One execution, which may have a reference in place of its [parameters].
    pub(super) fn unresolved_execution(
        &self,
        tenant: TenantId,
        execution: ExecutionId,
    ) -> Result<Option<Arc<ExecutionRow>>, Failure> {
        if let Some(row) = self.0.models.read().executions.get(tenant, execution) {
            return Ok(Some(row));
        }
        Ok(load(&*self.0.storage, (tenant, execution))?.map(Arc::new))
    }

    /// As [`Projections::executions`], without reading events for their parameters.
    pub(super) fn unresolved_executions(
        &self,
        tenant: TenantId,
        query: &ExecutionQuery,
    ) -> Result<ExecutionPage, Failure> {
        list(&self.0.models, &*self.0.storage, tenant, query, None)
    }

    /// Executions of a tenant, newest first.
    ///
    /// # Errors
    /// As [`Projections::execution`].
    pub fn executions(&self, tenant: TenantId, query: &ExecutionQuery) -> Result<ExecutionPage, Failure> {
        self.executions_where(tenant, query, None)
    }

    /// As [`Projections::executions`], with a further filter, which sees steps too.
    ///
    /// # Errors
    /// As [`Projections::execution`].
    pub fn executions_where(
        &self,
        tenant: TenantId,
        query: &ExecutionQuery,
        only: Option<&dyn Fn(&ExecutionRow) -> bool>,
    ) -> Result<ExecutionPage, Failure> {
        let mut page = list(&self.0.models, &*self.0.storage, tenant, query, only)?;
        for mut row in std::mem::take(&mut page.items) {
            match parameters::resolve(&self.0.log, &mut row) {
                Ok(false) => {}
                // A run is retried from its list. Other lists are still useful while an event file is unreadable.
                Err(failure) if query.run.is_some() => return Err(failure),
                Ok(true) | Err(_) => page.items.push(row),
            }
        }
        Ok(page)
    }

    /// Visits the summary and scheduled time of each execution of the given tasks scheduled in `from..to`.
    ///
    /// # Errors
    /// As [`Projections::execution`].
    pub fn each_of_tasks(
        &self,
        tenant: TenantId,
        tasks: &BTreeSet<TaskId>,
        (from, to): (Timestamp, Timestamp),
        visit: &mut dyn FnMut(TaskId, Timestamp, &ExecutionMetrics),
    ) -> Result<(), Failure> {
        each_of_tasks(&self.0.models, &*self.0.storage, tenant, tasks, first_at(from)..first_at(to), visit)
    }

    /// Returns the newest failed executions scheduled in `from..to` with their tasks, newest first.
    ///
    /// # Errors
    /// As [`Projections::execution`].
    pub fn failures(
        &self,
        tenant: TenantId,
        (from, to): (Timestamp, Timestamp),
        limit: usize,
    ) -> Result<Vec<(ExecutionId, TaskId)>, Failure> {
        failures(&self.0.models, &*self.0.storage, tenant, first_at(from)..first_at(to), limit)
    }

    /// Returns the metrics of a tenant's executions scheduled in `from..to`, per quarter hour with its
    /// start time. The first and last quarter hour are included in full.
    ///
    /// # Errors
    /// As [`Projections::execution`].
    pub fn quarter_hours(
        &self,
        tenant: TenantId,
        from: Timestamp,
        to: Timestamp,
    ) -> Result<Vec<(Timestamp, ExecutionAggregates)>, Failure> {
        self.0.models.read().quarter_hours.between(&*self.0.storage, tenant, from, to)
    }

    /// The statistics of a tenant.
    #[must_use]
    pub fn statistics(&self, tenant: TenantId) -> Statistics {
        self.0.models.read().statistics.get(&tenant).cloned().unwrap_or_default()
    }

    /// Removes executions that ended more than `keep` before `now`, and output older than `keep_output`, up
    /// to about `limit` of each. Executions of `held` tasks and the event log are kept. So is whatever
    /// a legal hold or a move needs. Repeat until nothing is removed.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails or a row cannot be read.
    pub fn prune(
        &self,
        now: Timestamp,
        (keep, keep_output): (Span, Span),
        limit: usize,
        held: impl Fn(TenantId, TaskId) -> bool,
    ) -> Result<Pruned, Failure> {
        let cutoff = now.minus(keep);
        let mut executions = 0;
        for tenant in self.0.log.heads().into_keys() {
            if executions >= limit {
                break;
            }
            executions += self.prune_tenant(tenant, cutoff, limit - executions, |task| held(tenant, task))?;
        }

        // Many attempts share one output file, so any legal hold or move keeps all output.
        let is_output_needed = self.0.replica.read(|state| {
            let mut tenants = (0..).map(TenantId).take(state.tenants().len());
            !state.legal_holds().is_empty() || tenants.any(|tenant| state.is_moving(tenant))
        });
        let keep_output = if is_output_needed { Span(i64::MAX.unsigned_abs()) } else { keep_output };
        let output = self.0.output.prune(now.minus(keep_output), limit).map_err(Failure::Files)?;
        Ok(Pruned { executions, output })
    }

    fn prune_tenant(
        &self,
        tenant: TenantId,
        cutoff: Timestamp,
        limit: usize,
        held: impl Fn(TaskId) -> bool,
    ) -> Result<usize, Failure> {
        let core = &self.0;
        let mut from = keys::with_execution(keys::scope(tenant), ExecutionId(0));
        let to = keys::execution(tenant, first_at(cutoff));
        let mut removed = 0;
        while removed < limit {
            // Read for each batch, so that a legal hold or a move also stops a scan that has begun.
            let legal_holds = core.replica.read(|state| {
                let tasks = state.legal_holds().of(tenant).map(|(_, placed)| placed.hold.task);
                tasks.collect::<Option<Vec<TaskId>>>().filter(|_| !state.is_moving(tenant))
            });
            let Some(held_tasks) = legal_holds else { break };
            let held = |task| held(task) || held_tasks.contains(&task);

            // Hold the lock, so that none of these is reopened while it is removed.
            let memory = core.models.read();
            let pairs = core.storage.scan(Tree::Executions, &from, &to, PRUNE_BATCH, false)?;
            let Some((last, _)) = pairs.last() else { break };
            from.clone_from(last);
            from.push(0);
            let mut batch = Vec::new();
            let is_expired = |row: &ExecutionRow| -> Result<bool, Failure> {
                let ended = row.finished_at.is_some_and(|finished| finished < cutoff) && !held(row.task);
                Ok(ended
                    && row.status.is_final()
                    && memory.executions.get(tenant, row.id).is_none()
                    && !is_kept_for_caller(row, &memory.executions, &*core.storage)?)
            };
            let mut expired_runs = BTreeMap::new();
            for (_, bytes) in pairs {
                let row = decode(&bytes)?;
                let run = row.run();
                if row.id.is_step() && !expired_runs.contains_key(&run) {
                    let is_gone = memory.executions.get(tenant, run).is_none()
                        && load(&*core.storage, (tenant, run))?.map_or(Ok(true), |run| is_expired(&run))?;
                    expired_runs.insert(run, is_gone);
                }
                // A step stays as long as its run, whose retry needs it.
                if is_expired(&row)? && (!row.id.is_step() || expired_runs.get(&run) == Some(&true)) {
                    remove_row(&row, &mut batch);
                    removed += 1;
                }
            }
            core.storage.write(batch)?;
        }
        rollup_cache::remove_before(core, tenant, cutoff)?;
        let memory = core.models.read();
        let mut batch = Vec::new();
        memory.quarter_hours.remove_before(&*core.storage, tenant, cutoff, PRUNE_BATCH, &mut batch)?;
        summaries::remove_through(&*core.storage, tenant, core.log.begin(tenant).sequence, &mut batch)?;
        core.storage.write(batch)?;
        Ok(removed)
    }
}
