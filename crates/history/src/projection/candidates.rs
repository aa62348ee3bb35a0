//! Reads the executions that a filter may select from indexes and from memory, one stretch of ids at a time.
//!
//! Invariant: a stretch has each of them once, even while executions change their status.

use std::ops::Range;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::Status;

use super::core::Core;
use super::execution::ExecutionRow;
use super::executions::decode;
use crate::persistence::failure::Failure;
use crate::persistence::keys::{self, first_at};
use crate::ports::Tree;

/// Rows that one scan reads at most.
pub(super) const SCANNED_ROWS_MAX: usize = 256;
/// A lookup decodes a leaf of the storage, which costs about as much as scanning this many rows.
const ROWS_PER_LOOKUP: usize = 16;

/// The candidates from an id upwards.
pub(super) struct Stretch {
    /// Index entries with their values, newest first for each prefix.
    pub(super) stored: Vec<(ExecutionId, Vec<u8>)>,
    pub(super) in_memory: Vec<Arc<ExecutionRow>>,
    pub(super) start: ExecutionId,
}

/// The ids of the executions in a filter's period.
pub(super) fn id_range(filter: &ExecutionFilter) -> Range<ExecutionId> {
    filter.from.map_or(ExecutionId(0), first_at)..filter.to.map_or(ExecutionId(u128::MAX), first_at)
}

/// Whether an execution has the task and a status of a filter.
pub(super) fn is_candidate(filter: &ExecutionFilter, row: &ExecutionRow) -> bool {
    filter.task.is_none_or(|task| task == row.task) && filter.admits(row.status) && !row.id.is_step()
}

/// The indexes that cover a filter.
pub(super) struct Indexes<'a> {
    pub(super) tenant: TenantId,
    pub(super) filter: &'a ExecutionFilter,
    pub(super) tree: Tree,
    pub(super) prefixes: Vec<Vec<u8>>,
}

impl Indexes<'_> {
    /// The newest stretch of a range, with up to `limit` candidates from each source.
    pub(super) fn newest(
        &self,
        core: &Core,
        mut range: Range<ExecutionId>,
        limit: usize,
    ) -> Result<Stretch, Failure> {
        // An execution that moves between indexes is in memory, and stays there while the lock is held.
        let memory = &core.models.read().executions;
        let mut stored = Vec::with_capacity(limit);
        for prefix in &self.prefixes {
            let [low, high] = [range.start, range.end].map(|id| keys::with_execution(prefix.clone(), id));
            let pairs = core.storage.scan(self.tree, &low, &high, limit, true)?;
            let is_full = pairs.len() == limit;
            for (key, value) in pairs {
                let Some(id) = keys::last_execution(&key) else { continue };
                range.start = if is_full { id } else { range.start };
                stored.push((id, value));
            }
        }

        let may_be_open =
            Status::ALL.into_iter().any(|status| !status.is_final() && self.filter.admits(status));
        let ended = (!may_be_open).then_some(Status::Failed);
        let is_wanted = |row: &ExecutionRow| is_candidate(self.filter, row);
        let in_memory = memory.newest_with_status(self.tenant, range.clone(), ended, &is_wanted, limit);

        let start = in_memory.get(limit - 1).map_or(range.start, |row| row.id);
        stored.retain(|(id, _)| *id >= start && !id.is_step() && memory.get(self.tenant, *id).is_none());
        Ok(Stretch { stored, in_memory, start })
    }

    /// The id at which the oldest `limit` ended candidates of some source end; `None` if every source has fewer.
    pub(super) fn last_of_oldest(
        &self,
        core: &Core,
        range: Range<ExecutionId>,
        limit: usize,
    ) -> Result<Option<ExecutionId>, Failure> {
        let memory = &core.models.read().executions;
        let is_wanted = |row: &ExecutionRow| is_candidate(self.filter, row);
        let in_memory = memory.newest_with_status(
            self.tenant,
            range.clone(),
            Some(Status::Failed),
            &is_wanted,
            usize::MAX,
        );
        let mut last = in_memory.iter().nth_back(limit - 1).map(|row| row.id);

        for prefix in &self.prefixes {
            let [low, high] =
                [range.start, last.unwrap_or(range.end)].map(|id| keys::with_execution(prefix.clone(), id));
            if low < high {
                let pairs = core.storage.scan(self.tree, &low, &high, limit, false)?;
                last = pairs.get(limit - 1).and_then(|(key, _)| keys::last_execution(key)).or(last);
            }
        }
        Ok(last)
    }
}

/// Visits the stored rows with these ascending ids. The closer together they are, the more rows each scan reads.
pub(super) fn each_row(
    core: &Core,
    tenant: TenantId,
    mut ids: &[ExecutionId],
    visit: &mut dyn FnMut(ExecutionRow),
) -> Result<(), Failure> {
    let mut limit = ROWS_PER_LOOKUP;
    while let Some((first, last)) = ids.first().zip(ids.last()) {
        let [low, high] = [*first, ExecutionId(last.0 + 1)].map(|id| keys::execution(tenant, id));
        let pairs = core.storage.scan(Tree::Executions, &low, &high, limit, false)?;
        let mut used = 0;
        for (key, bytes) in &pairs {
            let found = keys::last_execution(key);
            while let Some((id, rest)) = ids.split_first().filter(|(id, _)| Some(**id) <= found) {
                if Some(*id) == found {
                    visit(decode(bytes)?);
                    used += 1;
                }
                ids = rest;
            }
        }

        if pairs.len() < limit {
            break;
        }
        limit = (used * ROWS_PER_LOOKUP / 2).clamp(1, SCANNED_ROWS_MAX);
    }
    Ok(())
}
