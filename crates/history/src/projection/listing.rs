//! Execution lists, newest first, merged from memory and the storage.
//!
//! They are ordered by id, a UUIDv7 of the scheduled time.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::Status;
use parking_lot::RwLock;

use super::execution::ExecutionRow;
use super::executions::{decode, is_indexed, load};
use super::models::Models;
use crate::persistence::failure::Failure;
use crate::persistence::keys::{self, first_at};
use crate::ports::{Storage, Tree};

/// Maximum stored executions scanned for one page before it ends early.
const SCANNED_MAX: usize = 20_000;
/// Entries per storage scan.
const SCAN_BATCH: usize = 256;
/// From this many steps in a batch, one scan for their rows is cheaper than a lookup for each.
const SCANNED_STEPS_MIN: usize = 8;
/// Bytes of a UUID after the byte whose upper half is its version.
const ID_BYTES_AFTER_VERSION: usize = 9;

/// A condition that no index covers. With one, steps are listed too.
type RowFilter<'f> = &'f dyn Fn(&ExecutionRow) -> bool;

/// A filter for executions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExecutionQuery {
    /// Only those of this task.
    pub task: Option<TaskId>,
    /// Only those of this run. The steps of a workflow are listed only with this filter.
    pub run: Option<ExecutionId>,
    /// Only those with this status.
    pub status: Option<Status>,
    /// Only those scheduled at or after this time.
    pub from: Option<Timestamp>,
    /// Only those scheduled before this time.
    pub to: Option<Timestamp>,
    /// Only those older than this one, the end of the previous page.
    pub before: Option<ExecutionId>,
    /// Maximum number of results.
    pub limit: usize,
}

/// Some executions, newest first.
#[derive(Clone, Debug, Default)]
pub struct ExecutionPage {
    /// The executions. A short page does not mean that there are no more: see `next`.
    pub items: Vec<Arc<ExecutionRow>>,
    /// The cursor for the next page, or `None` if there is none.
    pub next: Option<ExecutionId>,
}

impl ExecutionQuery {
    /// A query for the newest `limit` executions.
    #[must_use]
    pub fn newest(limit: usize) -> Self {
        Self { task: None, run: None, status: None, from: None, to: None, before: None, limit }
    }

    /// Gives a filter this query's task, period and status, or `statuses` if the query has none.
    #[must_use]
    pub fn narrow(&self, mut filter: ExecutionFilter, statuses: &[Status]) -> ExecutionFilter {
        filter.task = self.task;
        filter.statuses = self.status.map_or_else(|| statuses.to_vec(), |status| vec![status]);
        filter.from = self.from;
        filter.to = self.to;
        filter
    }

    fn matches(&self, row: &ExecutionRow, only: Option<RowFilter<'_>>) -> bool {
        self.task.is_none_or(|task| task == row.task)
            && self.run.map_or(only.is_some() || !row.id.is_step(), |run| run == row.run())
            && self.status.is_none_or(|status| status == row.status)
            && only.is_none_or(|only| only(row))
    }

    fn range(&self) -> Range<ExecutionId> {
        let low = self.from.map_or(ExecutionId(0), first_at);
        let high = self.to.map_or(ExecutionId(u128::MAX), first_at);
        low..self.before.map_or(high, |before| before.min(high))
    }

    /// Selects the narrowest indexes that cover every candidate, each as a tree and a key prefix.
    fn lists(&self, tenant: TenantId, has_steps: bool) -> Vec<(Tree, Vec<u8>)> {
        if let Some(run) = self.run {
            return vec![(Tree::RunExecutions, keys::run(tenant, run))];
        }
        match (self.task, self.status) {
            _ if has_steps => vec![(Tree::Executions, keys::scope(tenant))],
            (Some(task), status) => {
                let wanted = Status::ALL.into_iter().filter(|one| status.is_none_or(|only| only == *one));
                wanted.map(|one| (Tree::TaskExecutions, keys::task_status(tenant, task, one))).collect()
            }
            (None, Some(status)) if is_indexed(status) => {
                vec![(Tree::ExecutionStatuses, keys::status(tenant, status))]
            }
            (None, _) => vec![(Tree::Executions, keys::scope(tenant))],
        }
    }
}

/// A cursor over one storage index, newest execution first.
struct Candidates {
    tree: Tree,
    low: Vec<u8>,
    high: Vec<u8>,
    /// Entries read but not yet consumed, each with its row if that was read too.
    pairs: VecDeque<(ExecutionId, Option<Vec<u8>>)>,
    is_read: bool,
    skips_steps: bool,
}

impl Candidates {
    fn of((tree, prefix): (Tree, Vec<u8>), range: &Range<ExecutionId>, has_steps: bool) -> Self {
        let low = keys::with_execution(prefix.clone(), range.start);
        let high = keys::with_execution(prefix, range.end);
        Self {
            tree,
            low,
            high,
            pairs: VecDeque::new(),
            is_read: false,
            skips_steps: tree == Tree::Executions && !has_steps,
        }
    }

    /// Buffers the next entry, if there is one.
    fn fill(&mut self, storage: &dyn Storage, tenant: TenantId) -> Result<(), Failure> {
        let has_rows = self.tree == Tree::Executions;
        let skips_steps = self.skips_steps;
        while !self.is_read && self.pairs.is_empty() {
            let pairs = storage.scan(self.tree, &self.low, &self.high, SCAN_BATCH, true)?;
            self.is_read = pairs.len() < SCAN_BATCH;
            if let Some((oldest, _)) = pairs.last() {
                self.high.clone_from(oldest);
                if skips_steps && keys::last_execution(oldest).is_some_and(ExecutionId::is_step) {
                    // The steps with one scheduled time are adjacent, so a large matrix is passed in one jump.
                    self.high.truncate(self.high.len() - ID_BYTES_AFTER_VERSION);
                    self.high.last_mut().into_iter().for_each(|version| *version &= 0xf0);
                    self.is_read |= self.high <= self.low;
                }
            }
            let named =
                |(key, value): (Vec<u8>, _)| Some((keys::last_execution(&key)?, has_rows.then_some(value)));
            let pairs = pairs.into_iter().filter_map(named);
            self.pairs.extend(pairs.filter(|(id, _)| !(skips_steps && id.is_step())));
            if !has_rows {
                self.read_steps(storage, tenant)?;
            }
        }
        Ok(())
    }

    /// Reads the rows of the buffered steps in one scan, because each lookup decodes a whole leaf of the storage.
    fn read_steps(&mut self, storage: &dyn Storage, tenant: TenantId) -> Result<(), Failure> {
        let steps: Vec<_> = self.pairs.iter().map(|(id, _)| *id).filter(|id| id.is_step()).collect();
        let (true, [newest, .., oldest]) = (steps.len() >= SCANNED_STEPS_MIN, &steps[..]) else {
            return Ok(());
        };
        let low = keys::execution(tenant, *oldest);
        let high = keys::execution(tenant, ExecutionId(newest.0 + 1));
        // Other runs with the same scheduled time lie in between. Rows beyond the limit are looked up.
        for (key, row) in storage.scan(Tree::Executions, &low, &high, 4 * SCAN_BATCH, true)? {
            let Some(id) = keys::last_execution(&key) else { continue };
            if let Ok(position) = self.pairs.binary_search_by(|(other, _)| id.cmp(other)) {
                self.pairs[position].1 = Some(row);
            }
        }
        Ok(())
    }
}

/// Lists executions of a tenant.
pub(super) fn list(
    models: &RwLock<Models>,
    storage: &dyn Storage,
    tenant: TenantId,
    query: &ExecutionQuery,
    only: Option<RowFilter<'_>>,
) -> Result<ExecutionPage, Failure> {
    let wanted = query.limit.saturating_add(1);
    let mut range = query.range();
    let mut found = BTreeMap::new();
    let in_memory = models.read().executions.newest_with_status(
        tenant,
        range.clone(),
        query.status,
        &|row| query.matches(row, only),
        wanted,
    );
    if in_memory.len() == wanted {
        // Anything older than these cannot be on the page.
        range.start = in_memory.last().map_or(range.start, |row| row.id);
    }
    found.extend(in_memory.into_iter().map(|row| (row.id, row)));
    if let Some(first) = query.run.filter(|first| range.contains(first)) {
        // The execution that started the run is not in the run's index.
        let row = newest_row(&models.read(), storage, tenant, first, None)?;
        found.extend(row.filter(|row| query.matches(row, only)).map(|row| (row.id, row)));
    }
    let scanned_through = scan_storage(models, storage, tenant, query, only, range, &mut found)?;
    if let Some(end) = scanned_through {
        found = found.split_off(&end);
    }
    let more = found.len() > query.limit;
    let items: Vec<_> = found.into_values().rev().take(query.limit).collect();
    let next = if more { items.last().map(|row| row.id) } else { scanned_through };
    Ok(ExecutionPage { items, next })
}

/// Adds matching stored executions until the page is full. Returns the position at which the scan limit was
/// hit, if it was.
fn scan_storage(
    models: &RwLock<Models>,
    storage: &dyn Storage,
    tenant: TenantId,
    query: &ExecutionQuery,
    only: Option<RowFilter<'_>>,
    range: Range<ExecutionId>,
    found: &mut BTreeMap<ExecutionId, Arc<ExecutionRow>>,
) -> Result<Option<ExecutionId>, Failure> {
    let mut lists: Vec<Candidates> = query
        .lists(tenant, only.is_some())
        .into_iter()
        .map(|list| Candidates::of(list, &range, only.is_some()))
        .collect();
    let mut matching = 0;
    let mut scanned = 0;
    loop {
        // Hold the lock, so that nothing is evicted between reading the storage and reading memory.
        let memory = models.read();
        // A changing execution moves between indexes, and a scan of both could miss it. A run or a filter has one index.
        if only.is_none() && (query.run.is_none() || query.status.is_some()) {
            let changed = memory.executions.newest_with_status(
                tenant,
                range.clone(),
                query.status,
                &|row| query.matches(row, only),
                query.limit + 1,
            );
            found.extend(changed.into_iter().map(|row| (row.id, row)));
        }
        for _ in 0..SCAN_BATCH {
            lists.iter_mut().try_for_each(|list| list.fill(storage, tenant))?;
            let newest = lists.iter_mut().max_by_key(|list| list.pairs.front().map(|(id, _)| *id));
            let Some((id, stored)) = newest.and_then(|list| list.pairs.pop_front()) else { return Ok(None) };
            let row = newest_row(&memory, storage, tenant, id, stored)?;
            if let Some(row) = row.filter(|row| query.matches(row, only)) {
                found.insert(id, row);
                matching += 1;
            }
            scanned += 1;
            if matching > query.limit {
                return Ok(None);
            }
            if scanned >= SCANNED_MAX {
                return Ok(Some(id));
            }
        }
    }
}

/// Returns an execution from memory, or else from the storage. `stored` is its row if that was already read.
fn newest_row(
    memory: &Models,
    storage: &dyn Storage,
    tenant: TenantId,
    id: ExecutionId,
    stored: Option<Vec<u8>>,
) -> Result<Option<Arc<ExecutionRow>>, Failure> {
    if let Some(row) = memory.executions.get(tenant, id) {
        return Ok(Some(row));
    }
    match stored {
        Some(bytes) => Ok(Some(Arc::new(decode(&bytes)?))),
        None => Ok(load(storage, (tenant, id))?.map(Arc::new)),
    }
}
