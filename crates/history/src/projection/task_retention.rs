//! Prunes the executions of a task that has its own `keep_executions`, and decides which calls outlast their retention.

use std::collections::BTreeMap;
use std::io;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::event::Event;
use escapement_domain::tasks::change::{ChangeEvent, Saved, Subject};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::sealed::Sealed;

use super::execution::ExecutionRow;
use super::executions::{Executions, load, remove_row};
use super::handle::Projections;
use super::sparse_index::Mark;
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::{Storage, Tree};

/// Executions that are removed without yielding.
const PRUNE_BATCH: usize = 256;

impl Projections {
    /// The periods of the tasks that have their own, and have executions that are older than `default`.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails or a record cannot be read.
    #[boxed]
    pub async fn own_retentions_before(
        &self,
        now: Timestamp,
        default: Span,
    ) -> Result<BTreeMap<(TenantId, TaskId), Span>, Failure> {
        let cutoff = now.minus(default);
        let mut found = BTreeMap::new();
        for tenant in self.log().heads().into_keys() {
            let mut from = keys::scope(tenant);
            let to = keys::end_of(keys::scope(tenant));
            // Each read finds the oldest execution of the next task and status.
            while let Some((key, _)) =
                self.core().storage.scan(Tree::TaskExecutions, &from, &to, 1, false)?.pop()
            {
                let Some((task, group, oldest)) = keys::task_execution_of(&key) else { break };
                from = keys::end_of(group.to_vec());
                if oldest < keys::first_at(cutoff) {
                    found.extend(
                        self.own_retention(tenant, task, default).await?.map(|keep| ((tenant, task), keep)),
                    );
                    from = keys::end_of(keys::stream(tenant, task));
                }
                tokio::task::consume_budget().await;
            }
        }
        Ok(found)
    }

    async fn own_retention(
        &self,
        tenant: TenantId,
        task: TaskId,
        default: Span,
    ) -> Result<Option<Span>, Failure> {
        let replica = &self.core().replica;
        if replica.read(|state| state.task(tenant, task).is_none()) {
            // The state is ahead of the indexes, which may not have the deletion yet.
            self.wait_folded(replica.applied()).await.map_err(|failure| Failure::Files(failure.to_io()))?;
        }
        let Some(definition) = self.last_definition(tenant, task)? else { return Ok(None) };
        // An artifact can be found only through its execution.
        let for_artifacts = definition.keep_artifacts.filter(|keep| *keep > default);
        Ok(definition.keep_executions.or(for_artifacts))
    }

    /// The definition of a task. A deleted task has its last one, for as long as its events are stored.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails or a record cannot be read.
    pub fn last_definition(&self, tenant: TenantId, task: TaskId) -> Result<Option<Definition>, Failure> {
        let unreadable = |error| Failure::Files(io::Error::other(error));
        if let Some(current) =
            self.core().replica.read(|state| Some(state.task(tenant, task)?.definition.clone()))
        {
            return current.open_definition().map(Some).map_err(unreadable);
        }

        let mut records =
            self.marked(tenant, &Mark::ChangeOf(Subject::Task(task)), 0..u64::MAX, true)?.records;
        // A creation has no mark, and a deletion by `delete_after` records no definition.
        if let Some(end) = self.last_of_stream(tenant, task)? {
            records.extend(self.stream(tenant, task, end, 0, 1)?.records);
        }

        let definition = records.iter().find_map(|record| match &record.event {
            Event::TaskCreated { definition, .. } | Event::TaskUpdated { definition, .. } => Some(definition),
            Event::Change(change, _)
                if let ChangeEvent::Replaced { before: Saved::Task(saved), .. } = &**change =>
            {
                Some(&saved.definition)
            }
            _ => None,
        });
        definition.map(Sealed::open_definition).transpose().map_err(unreadable)
    }

    /// Removes a task's executions that ended before `cutoff`, with their steps, and returns their number. Stops
    /// at a legal hold or a move.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails or a row cannot be read.
    #[boxed]
    pub async fn prune_task(
        &self,
        tenant: TenantId,
        task: TaskId,
        cutoff: Timestamp,
    ) -> Result<usize, Failure> {
        let mut removed = 0;
        for status in Status::ALL.into_iter().filter(|status| status.is_final()) {
            let mut from = keys::task_status(tenant, task, status);
            let to = keys::with_execution(from.clone(), keys::first_at(cutoff));
            loop {
                let pairs = self.core().storage.scan(Tree::TaskExecutions, &from, &to, PRUNE_BATCH, false)?;
                let Some((last, _)) = pairs.last() else { break };
                from = [last, &[0][..]].concat();
                let replica = &self.core().replica;
                if replica
                    .read(|state| state.legal_holds().covers_task(tenant, task) || state.is_moving(tenant))
                {
                    return Ok(removed);
                }
                removed += self.remove_ended(tenant, ids_in(&pairs), cutoff)?;
                tokio::task::yield_now().await;
            }
        }
        Ok(removed)
    }

    fn remove_ended(
        &self,
        tenant: TenantId,
        ids: impl Iterator<Item = ExecutionId>,
        cutoff: Timestamp,
    ) -> Result<usize, Failure> {
        // Hold the lock, so that none of these is reopened while it is removed.
        let (memory, storage) = (self.core().models.read(), &*self.core().storage);
        let (mut batch, mut removed) = (Vec::new(), 0);
        for id in ids.filter(|id| memory.executions.get(tenant, *id).is_none()) {
            let row = load(storage, (tenant, id))?.filter(|row| row.status.is_final());
            let Some(row) = row.filter(|row| row.finished_at.is_some_and(|at| at < cutoff)) else { continue };
            if is_kept_for_caller(&row, &memory.executions, storage)? {
                continue;
            }
            for step in steps_of(&row, storage)? {
                load(storage, (tenant, step))?.iter().for_each(|step| remove_row(step, &mut batch));
            }
            remove_row(&row, &mut batch);
            removed += 1;
        }
        storage.write(batch)?;
        Ok(removed)
    }
}

/// Whether an execution is a call that may have artifacts, and its calling run is retained. Later steps and approvals of that
/// run find the artifacts through this row, also after a retry.
pub(super) fn is_kept_for_caller(
    row: &ExecutionRow,
    memory: &Executions,
    storage: &dyn Storage,
) -> Result<bool, Failure> {
    let Some(run) = row.calling_run() else { return Ok(false) };
    if memory.get(row.tenant, run).is_none() && load(storage, (row.tenant, run))?.is_none() {
        return Ok(false);
    }

    let has_files = |row: &ExecutionRow| row.attempts.iter().any(|attempt| !attempt.artifacts.is_empty());
    for step in steps_of(row, storage)? {
        if load(storage, (row.tenant, step))?.is_some_and(|step| has_files(&step) || step.callee().is_some())
        {
            return Ok(true);
        }
    }
    Ok(has_files(row))
}

fn steps_of(row: &ExecutionRow, storage: &dyn Storage) -> Result<Vec<ExecutionId>, Failure> {
    if row.workflow.is_none() {
        return Ok(Vec::new());
    }
    let run = keys::run(row.tenant, row.id);
    let members = storage.scan(Tree::RunExecutions, &run, &keys::end_of(run.clone()), usize::MAX, false)?;
    Ok(ids_in(&members).filter(|id| id.is_step()).collect())
}

fn ids_in(pairs: &[(Vec<u8>, Vec<u8>)]) -> impl Iterator<Item = ExecutionId> {
    pairs.iter().filter_map(|(key, _)| keys::last_execution(key))
}
