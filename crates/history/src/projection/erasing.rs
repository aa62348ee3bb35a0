//! Erases a deleted tenant's output, rows and event bodies from this node.
//!
//! Invariant: events are erased last, and a marker file records completion. Until it exists, an interrupted
//! erasure is repeated in full.
//!
//! The deletion is the last record in the tenant's hash chain, and ends its block. The segments are rewritten with
//! digests in place of the bodies. A fold skips erased records, which affect no other tenant, but its counters then
//! differ from those of the replicas. sled and the Raft log can keep deleted data in unused space, so the store
//! rewrites them at the next start.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::state::Deletion;

use super::compaction::CompactionSnapshot;
use super::core::Core;
use super::executions::{decode, remove_row};
use super::handle::Projections;
use super::rollup_cache;
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::{Tree, Write};

/// Rows per storage scan.
const SCAN_BATCH: usize = 256;
/// Delay before retrying to rewrite the compaction snapshot while the log is held.
const RETRY_DELAY: Duration = Duration::from_secs(1);

impl Projections {
    /// Whether a deleted tenant's data is fully erased on this node. Waits until the events up to the
    /// deletion are durable.
    ///
    /// # Errors
    /// [`Failure`] if the events cannot be written.
    #[boxed]
    pub async fn is_erased(&self, tenant: TenantId, deletion: Deletion) -> Result<bool, Failure> {
        self.synced(deletion.log_index).await.map_err(Failure::Files)?;
        Ok(self.core().log.is_erased(tenant, deletion.sequence))
    }

    /// Erases a deleted tenant's data on this node, except what is needed to verify its hash chain. Returns
    /// whether there was anything to erase. Repeated calls are cheap.
    ///
    /// # Errors
    /// [`Failure`] if a read or write fails. Safe to retry.
    #[boxed]
    pub async fn erase(&self, tenant: TenantId, deletion: Deletion) -> Result<bool, Failure> {
        let core = self.core();
        let is_done = self.is_erased(tenant, deletion).await?;
        if !is_done {
            self.erase_output(tenant, deletion).await?;
            while !remove_rows(core, tenant, deletion)? {
                tokio::task::yield_now().await;
            }
            rollup_cache::forget(core, tenant)?;
            while !erase_in_snapshot(core, tenant, deletion)? {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            let log = core.clone();
            let erase = move || log.log.erase(tenant, deletion.sequence).map_err(|failure| failure.to_io());
            core.files.behind(Box::new(erase)).await.map_err(Failure::Files)?;
        }
        let keys = core.clone();
        let destroy = move || keys.log.with_writes_paused(|| destroy_keys(&keys, tenant, deletion));
        core.files.behind(Box::new(destroy)).await.map_err(Failure::Files)?;
        Ok(!is_done)
    }

    async fn erase_output(&self, tenant: TenantId, deletion: Deletion) -> Result<(), Failure> {
        let this = self.clone();
        let output = self.output().clone();
        let is_gone = move |execution: ExecutionId, owner: Option<TenantId>| -> io::Result<bool> {
            let known = this.unresolved_execution(tenant, execution).map_err(|failure| failure.to_io())?;
            // If the execution was already removed, its owner is enough to decide.
            Ok(known.map_or(owner == Some(tenant), |row| row.log_index <= deletion.log_index))
        };
        let erase = move || output.erase(tenant, &is_gone);
        self.core().files.behind(Box::new(erase)).await.map_err(Failure::Files)
    }
}

/// Destroys the keys from before the deletion, unless the tenant was deleted again. The data in between must
/// then be rewritten first, and its keys may also be retired.
fn destroy_keys(core: &Core, tenant: TenantId, deletion: Deletion) -> io::Result<()> {
    let is_last = core.replica.read(|state| state.deletions().get(&tenant) == Some(&deletion));
    if is_last { core.files.destroy_retired_keys(Some(tenant)) } else { Ok(()) }
}

/// Removes a batch of rows from before the deletion. Returns whether none remained.
fn remove_rows(core: &Core, tenant: TenantId, deletion: Deletion) -> Result<bool, Failure> {
    // Hold the lock, so that a flush cannot write these rows.
    let _memory = core.models.read();
    let mut batch = old_rows(core, Tree::Executions, tenant, |_, value, batch| {
        let row = decode(value)?;
        if row.log_index <= deletion.log_index {
            remove_row(&row, batch);
        }
        Ok(())
    })?;
    if batch.is_empty() {
        batch = old_rows(core, Tree::TaskStreams, tenant, |key, value, batch| {
            if value.try_into().map_or(0, u64::from_be_bytes) <= deletion.sequence {
                batch.push(Write { tree: Tree::TaskStreams, key, value: None });
            }
            Ok(())
        })?;
    }
    let is_over = batch.is_empty();
    core.storage.write(batch)?;
    Ok(is_over)
}

/// Returns the first non-empty batch of changes that `take` produces from a tenant's rows, or an empty one.
fn old_rows(
    core: &Core,
    tree: Tree,
    tenant: TenantId,
    mut take: impl FnMut(Vec<u8>, &[u8], &mut Vec<Write>) -> Result<(), Failure>,
) -> Result<Vec<Write>, Failure> {
    let mut from = keys::scope(tenant);
    let to = keys::end_of(keys::scope(tenant));
    let mut batch = Vec::new();
    while batch.is_empty() {
        let pairs = core.storage.scan(tree, &from, &to, SCAN_BATCH, false)?;
        let Some((last, _)) = pairs.last() else { break };
        from.clone_from(last);
        from.push(0);
        pairs.into_iter().try_for_each(|(key, value)| take(key, &value, &mut batch))?;
    }
    Ok(batch)
}

/// Rewrites the compaction snapshot without the tenant, if it predates the deletion. Returns `false` while
/// the log is held.
pub(super) fn erase_in_snapshot(
    core: &Arc<Core>,
    tenant: TenantId,
    deletion: Deletion,
) -> Result<bool, Failure> {
    let known = core.log.compaction_snapshot().filter(|known| known.header().log_index < deletion.log_index);
    let Some(known) = known else { return Ok(true) };
    core.log.replace_snapshot(|| {
        let mut snapshot = CompactionSnapshot::open(&known)?.limit_ledgers(core)?;
        snapshot.forget(tenant)?;
        let begins = (0..).map(TenantId).zip(known.header().chains.iter().map(|chain| chain.begin));
        let staged = snapshot.stage(core.files.clone(), &begins.collect_tree::<BTreeMap<_, _>>());
        staged.and_then(|staged| staged.publish()).map_err(Failure::Files)
    })
}
