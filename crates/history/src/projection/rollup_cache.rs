//! Stored rollups: each task's metrics per quarter hour, hour, four hours and day.
//!
//! A time range is covered by the longest rollups that fit in it, so reading it costs the same however many
//! executions ran. Rollups are a cache, built in the background or by their first reader, so data of any
//! release needs no migration. Those of recent quarter hours are [kept up to date](super::live_rollups).
//!
//! Invariant: a rollup stores the sum of the [quarter hours](super::quarter_hours) that it was built from, and is used
//! only while they still have that sum. An execution that ends late, is retried or is pruned changes it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use escapement_base::codec;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::aggregates::ExecutionAggregates;
use super::core::Core;
use super::execution::ExecutionRow;
use super::handle::Projections;
use super::listing::ExecutionQuery;
use super::quarter_hours::QUARTER_HOUR;
use super::rollup::{Rollup, RollupCollector};
use crate::persistence::failure::Failure;
use crate::persistence::keys::{self, first_at};
use crate::ports::{Storage, Tree, Write};

/// The lengths of rollups, longest first. Each is a multiple of the next.
const LEVELS: [Span; 4] = [Span::hours(24), Span::hours(4), Span::hours(1), QUARTER_HOUR];
const QUARTER_HOUR_LEVEL: usize = LEVELS.len() - 1;
/// A period with fewer executions has no rollup, because reading them is as cheap.
const EXECUTIONS_MIN: u64 = 256;
/// A tenant with fewer executions gets no rollups in the background, because no reader needs them.
const TENANT_EXECUTIONS_MIN: u64 = 20_000;
/// Executions read before yielding.
const PAGE: usize = 1_000;
/// Tasks per stored row.
const TASKS_PER_CHUNK: usize = 256;
/// Maximum size of a decoded value.
const BYTES_MAX: usize = 16 << 20;
/// Caches share the tree of the quarter hours, under a prefix that no tenant's key has. A release without them
/// never reads those keys, whereas it would reject a journal that names an unknown tree.
const TREE: Tree = Tree::QuarterHours;
const KEY_PREFIX: &[u8] = b"cache";

type Window = (Timestamp, Timestamp);
/// A rollup's header, and the chunks of its tasks.
type StoredRollup = (Header, Vec<Vec<u8>>);

/// The first row of a rollup. The rows of its tasks follow.
#[derive(Debug, Serialize, Deserialize)]
struct Header {
    quarter_hours: ExecutionAggregates,
    total: Rollup,
    /// Whether the tasks are stored. They are not if there were too many.
    has_tasks: bool,
}

/// A part of a time range.
#[derive(Debug)]
enum Piece {
    /// Executions that are read individually.
    Rows(Window),
    Period(Box<Period>),
}

/// A period that has a rollup.
#[derive(Debug)]
struct Period {
    level: usize,
    from: Timestamp,
    /// The sum of its quarter hours now.
    quarter_hours: ExecutionAggregates,
}

impl Period {
    fn window(&self) -> Window {
        (self.from, self.from.plus(LEVELS[self.level]))
    }

    fn key(&self, tenant: TenantId) -> Vec<u8> {
        rollup_key(tenant, self.level, self.from)
    }
}

fn rollup_key(tenant: TenantId, level: usize, from: Timestamp) -> Vec<u8> {
    let mut key = cache_key(tenant, level as u8, from.0.max(0).unsigned_abs());
    key.push(0);
    key
}

fn cache_scope(tenant: TenantId) -> Vec<u8> {
    [KEY_PREFIX, &keys::scope(tenant)].concat()
}

/// The key of a cached item. `kind` is a rollup's level, or identifies another cache.
pub(super) fn cache_key(tenant: TenantId, kind: u8, number: u64) -> Vec<u8> {
    [&cache_scope(tenant)[..], &[kind], &number.to_be_bytes()].concat()
}

/// Removes the cached rows in a range of keys.
pub(super) fn remove_cached(core: &Core, keys: Range<Vec<u8>>) -> Result<(), Failure> {
    loop {
        let _cache = core.cache.lock();
        let rows = core.storage.scan(TREE, &keys.start, &keys.end, TASKS_PER_CHUNK, false)?;
        if rows.is_empty() {
            return Ok(());
        }
        core.storage
            .write(rows.into_iter().map(|(key, _)| Write { tree: TREE, key, value: None }).collect())?;
    }
}

/// Removes everything that is cached for a tenant.
pub(super) fn forget(core: &Core, tenant: TenantId) -> Result<(), Failure> {
    remove_cached(core, cache_scope(tenant)..keys::end_of(cache_scope(tenant)))
}

/// Removes the rollups that ended before a cutoff.
pub(super) fn remove_before(core: &Core, tenant: TenantId, cutoff: Timestamp) -> Result<(), Failure> {
    (0..).zip(LEVELS).try_for_each(|(level, length)| {
        let end = cutoff.floor(length).0.max(0).unsigned_abs();
        remove_cached(core, cache_key(tenant, level, 0)..cache_key(tenant, level, end))
    })
}

pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Failure> {
    codec::decode::<_, BYTES_MAX>("rollup", bytes)
        .map_err(|error| Failure::Row { tree: TREE.name(), detail: error.to_string() })
}

fn sum(quarter_hours: &[(Timestamp, ExecutionAggregates)]) -> ExecutionAggregates {
    let mut sum = ExecutionAggregates::default();
    quarter_hours.iter().for_each(|(_, quarter_hour)| sum.join(quarter_hour));
    sum
}

/// Covers a range with rollups of this level and shorter ones, and the rest with rows.
fn plan(
    (from, to): Window,
    level: usize,
    quarter_hours: &[(Timestamp, ExecutionAggregates)],
    pieces: &mut Vec<Piece>,
) {
    if from >= to {
        return;
    }
    let Some(&length) = LEVELS.get(level) else { return pieces.push(Piece::Rows((from, to))) };
    let place = |instant: Timestamp| quarter_hours.partition_point(|(at, _)| *at < instant);
    let mut covered = from;
    for group in quarter_hours[place(from)..place(to)].chunk_by(|a, b| a.0.floor(length) == b.0.floor(length))
    {
        let begin = group[0].0.floor(length);
        let count: u64 = group.iter().map(|(_, quarter_hour)| quarter_hour.count()).sum();
        if begin >= from && begin.plus(length) <= to && count >= EXECUTIONS_MIN {
            plan((covered, begin), level + 1, quarter_hours, pieces);
            pieces.push(Piece::Period(Box::new(Period { level, from: begin, quarter_hours: sum(group) })));
            covered = begin.plus(length);
        }
    }
    plan((covered, to), level + 1, quarter_hours, pieces);
}

/// Encodes a rollup's tasks. Each is encoded separately, so that a reader can skip those it does not select.
fn chunks_of(tasks: &BTreeMap<TaskId, Rollup>) -> Vec<Vec<u8>> {
    let mut chunks = vec![Vec::new(); tasks.len().div_ceil(TASKS_PER_CHUNK)];
    for (place, (task, rollup)) in tasks.iter().enumerate() {
        let bytes = codec::encode(rollup);
        let chunk = &mut chunks[place / TASKS_PER_CHUNK];
        chunk.extend_from_slice(&task.0.to_be_bytes());
        chunk.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
        chunk.extend_from_slice(&bytes);
    }
    chunks
}

/// Splits a chunk into its first task, that task's encoded metrics, and the rest.
fn first_task(chunk: &[u8]) -> Option<(TaskId, &[u8], &[u8])> {
    let (task, rest) = chunk.split_first_chunk::<16>()?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let (bytes, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
    Some((TaskId(u128::from_be_bytes(*task)), bytes, rest))
}

fn rows_of(key: &[u8], header: &Header, chunks: &[Vec<u8>]) -> Vec<Write> {
    let chunks =
        (0_u32..).zip(chunks).map(|(place, chunk)| ([key, &place.to_be_bytes()].concat(), chunk.clone()));
    let rows = std::iter::once((key.to_vec(), codec::encode(header))).chain(chunks);
    rows.map(|(key, value)| Write { tree: TREE, key, value: Some(value) }).collect()
}

/// The rows of a quarter hour's rollup, unless it is too small to have one.
pub(super) fn rows_of_quarter_hour(
    tenant: TenantId,
    from: Timestamp,
    quarter_hour: &ExecutionAggregates,
    tasks: &BTreeMap<TaskId, Rollup>,
) -> Vec<Write> {
    if quarter_hour.count() < EXECUTIONS_MIN {
        return Vec::new();
    }
    let mut header =
        Header { quarter_hours: quarter_hour.clone(), total: Rollup::default(), has_tasks: true };
    tasks.values().for_each(|task| header.total.join(task));
    // A quarter hour only gains tasks, so this overwrites every chunk of an earlier rollup.
    rows_of(&rollup_key(tenant, QUARTER_HOUR_LEVEL, from), &header, &chunks_of(tasks))
}

/// Reads a rollup's header, unless it is missing or outdated.
fn load_header(
    storage: &dyn Storage,
    key: &[u8],
    quarter_hours: &ExecutionAggregates,
) -> Result<Option<Header>, Failure> {
    // A header that cannot be decoded is from another release, and is replaced.
    let header = storage.get(TREE, key)?.and_then(|bytes| decode::<Header>(&bytes).ok());
    Ok(header.filter(|header| header.quarter_hours == *quarter_hours))
}

/// Reads the tasks of a quarter hour's rollup, if it is current and has at most `tasks_max`.
pub(super) fn load_quarter_hour(
    storage: &dyn Storage,
    tenant: TenantId,
    from: Timestamp,
    quarter_hour: &ExecutionAggregates,
    tasks_max: usize,
) -> Result<Option<BTreeMap<TaskId, Rollup>>, Failure> {
    let key = rollup_key(tenant, QUARTER_HOUR_LEVEL, from);
    if load_header(storage, &key, quarter_hour)?.is_none() {
        return Ok(None);
    }

    let mut found = RollupCollector::by_task(None);
    let rows_max = 1 + tasks_max.div_ceil(TASKS_PER_CHUNK);
    for (_, chunk) in storage.scan(TREE, &key, &keys::end_of(key.clone()), rows_max, false)?.iter().skip(1) {
        // An unreadable cache must not stop the folding.
        if collect_chunk(chunk, &mut found).is_err() {
            return Ok(None);
        }
    }
    let is_whole = found.total.metrics.count() == quarter_hour.count();
    Ok((is_whole && found.tasks.len() <= tasks_max).then_some(found.tasks))
}

fn collect_chunk(mut chunk: &[u8], collector: &mut RollupCollector<'_>) -> Result<(), Failure> {
    while let Some((task, bytes, rest)) = first_task(chunk) {
        if collector.selects(task) {
            collector.join(task, &decode(bytes)?);
        }
        chunk = rest;
    }
    Ok(())
}

impl Projections {
    /// Adds a tenant's executions scheduled in `from..to` to a collector. Parts of quarter hours are
    /// read individually; missing and outdated rollups are built.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails or a row cannot be read.
    #[boxed]
    pub async fn collect(
        &self,
        tenant: TenantId,
        range: (Timestamp, Timestamp),
        collector: &mut RollupCollector<'_>,
    ) -> Result<(), Failure> {
        self.collect_from_level(tenant, self.widened(tenant, range)?, 0, collector).await
    }

    /// Extends a range to the end of its last quarter hour if that adds no execution, as when it includes the present.
    fn widened(&self, tenant: TenantId, (from, to): Window) -> Result<Window, Failure> {
        let is_empty = |from, to| {
            let query = ExecutionQuery { from: Some(from), to: Some(to), ..ExecutionQuery::newest(1) };
            self.unresolved_executions(tenant, &query).map(|page| page.items.is_empty())
        };
        let last = to.floor(QUARTER_HOUR);
        let end = last.plus(QUARTER_HOUR);
        // The rest of a pruned quarter hour only seems empty: its rollup still counts the executions.
        let adds_none = from <= last && last < to && is_empty(to, end)? && !is_empty(last, to)?;
        Ok((from, if adds_none { end } else { to }))
    }

    fn collect_from_level<'a>(
        &'a self,
        tenant: TenantId,
        range: Window,
        level: usize,
        collector: &'a mut RollupCollector<'_>,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        async move {
            let mut pieces = Vec::new();
            plan(range, level, &self.quarter_hours(tenant, range.0, range.1)?, &mut pieces);
            for piece in pieces {
                match piece {
                    Piece::Rows(range) => self.collect_rows(tenant, range, collector).await?,
                    Piece::Period(period) => self.collect_period(tenant, &period, collector).await?,
                }
            }
            Ok(())
        }
        .boxed()
    }

    async fn collect_rows(
        &self,
        tenant: TenantId,
        (from, to): Window,
        collector: &mut RollupCollector<'_>,
    ) -> Result<(), Failure> {
        let mut query = ExecutionQuery { from: Some(from), to: Some(to), ..ExecutionQuery::newest(PAGE) };
        loop {
            let page = self.unresolved_executions(tenant, &query)?;
            page.items.iter().for_each(|row| collector.add(row));
            tokio::task::yield_now().await;
            let Some(next) = page.next else { return Ok(()) };
            query.before = Some(next);
        }
    }

    async fn collect_period(
        &self,
        tenant: TenantId,
        period: &Period,
        collector: &mut RollupCollector<'_>,
    ) -> Result<(), Failure> {
        if period.level == QUARTER_HOUR_LEVEL {
            // It is copied, because a filter takes other locks.
            let live = self.core().models.read().quarter_hours.live.tasks((tenant, period.from)).cloned();
            if let Some(tasks) = live {
                for (task, rollup) in &tasks {
                    if collector.selects(*task) {
                        collector.join(*task, rollup);
                    }
                }
                return Ok(());
            }
        }

        let (header, chunks) = match self.load_rollup(tenant, period, collector.needs_tasks())? {
            Some(stored) => stored,
            None => self.build_rollup(tenant, period).await?,
        };
        if !header.has_tasks {
            if collector.is_filtered() {
                return self.collect_from_level(tenant, period.window(), period.level + 1, collector).await;
            }
            collector.overflow();
        }
        if !collector.needs_tasks() {
            collector.total.join(&header.total);
            tokio::task::yield_now().await;
            return Ok(());
        }
        for chunk in &chunks {
            collect_chunk(chunk, collector)?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Reads a rollup, unless it is missing or outdated.
    fn load_rollup(
        &self,
        tenant: TenantId,
        period: &Period,
        with_tasks: bool,
    ) -> Result<Option<StoredRollup>, Failure> {
        let core = self.core();
        let key = period.key(tenant);
        // Hold the lock, so that the header and the chunks are from the same build.
        let _cache = core.cache.lock();
        let Some(header) = load_header(&*core.storage, &key, &period.quarter_hours)? else {
            return Ok(None);
        };
        let mut chunks = Vec::new();
        if with_tasks {
            let rows = core.storage.scan(TREE, &key, &keys::end_of(key.clone()), usize::MAX, false)?;
            chunks.extend(rows.into_iter().skip(1).map(|(_, chunk)| chunk));
        }
        Ok(Some((header, chunks)))
    }

    /// Builds a rollup from the shorter ones, and stores it unless its executions changed meanwhile.
    async fn build_rollup(&self, tenant: TenantId, period: &Period) -> Result<StoredRollup, Failure> {
        let (from, to) = period.window();
        let mut built = RollupCollector::by_task(None);
        self.collect_from_level(tenant, (from, to), period.level + 1, &mut built).await?;
        let chunks = chunks_of(&built.tasks);
        let header = Header {
            quarter_hours: period.quarter_hours.clone(),
            total: built.total,
            has_tasks: !built.overflowed,
        };
        let core = self.core();
        let _cache = core.cache.lock();
        if sum(&self.quarter_hours(tenant, from, to)?) == period.quarter_hours {
            let key = period.key(tenant);
            let mut batch = rows_of(&key, &header, &chunks);
            let old = core.storage.scan(TREE, &key, &keys::end_of(key.clone()), usize::MAX, false)?;
            let surplus = old.into_iter().skip(batch.len());
            batch.extend(surplus.map(|(key, _)| Write { tree: TREE, key, value: None }));
            core.storage.write(batch)?;
        }
        Ok((header, chunks))
    }

    /// Builds the missing and outdated rollups and event digests of busy tenants, so that readers need not.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails, or a row or an event cannot be read.
    #[boxed]
    pub async fn roll_up(&self, now: Timestamp) -> Result<(), Failure> {
        if !self.complete() {
            return Ok(());
        }
        for tenant in self.core().log.heads().into_keys() {
            let statistics = self.statistics(tenant);
            let count: u64 = Status::ALL.into_iter().map(|status| statistics.count(status)).sum();
            if count >= TENANT_EXECUTIONS_MIN {
                let past = (Timestamp(0), now.floor(QUARTER_HOUR));
                let mut pieces = Vec::new();
                plan(past, 0, &self.quarter_hours(tenant, past.0, past.1)?, &mut pieces);
                for piece in pieces {
                    if let Piece::Period(period) = piece {
                        self.collect_period(tenant, &period, &mut RollupCollector::default()).await?;
                    }
                }
            }
            self.digest_events(tenant).await?;
        }
        Ok(())
    }

    /// Whether these tasks have more than `limit` executions scheduled in `from..to`, in memory or in the storage.
    /// Reads at most that many index entries.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails.
    pub fn has_more_executions(
        &self,
        tenant: TenantId,
        tasks: impl Iterator<Item = TaskId>,
        (from, to): (Timestamp, Timestamp),
        mut limit: usize,
    ) -> Result<bool, Failure> {
        let tasks: BTreeSet<TaskId> = tasks.collect();
        let is_selected = |row: &ExecutionRow| tasks.contains(&row.task) && !row.id.is_step();
        let range = first_at(from)..first_at(to);
        if self.core().models.read().executions.newest(tenant, range, is_selected, limit + 1).len() > limit {
            return Ok(true);
        }

        for (task, status) in tasks.into_iter().flat_map(|task| Status::ALL.map(|status| (task, status))) {
            let key = |at| keys::with_execution(keys::task_status(tenant, task, status), first_at(at));
            let found =
                self.core().storage.scan(Tree::TaskExecutions, &key(from), &key(to), limit + 1, false)?;
            let Some(left) = limit.checked_sub(found.len()) else { return Ok(true) };
            limit = left;
        }
        Ok(false)
    }

    /// For tests at sizes that cannot be executed: stores the quarter hours and rollups of whole days in which
    /// every quarter hour had the executions of `quarter hour`.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails.
    pub fn store_synthetic_days(
        &self,
        tenant: TenantId,
        (from, to): (Timestamp, Timestamp),
        quarter_hour: &RollupCollector<'_>,
    ) -> Result<(), Failure> {
        let mut batch = Vec::new();
        for (level, length) in LEVELS.into_iter().enumerate() {
            let mut built = RollupCollector::by_task(None);
            for _ in 0..length.0 / QUARTER_HOUR.0 {
                quarter_hour.tasks.iter().for_each(|(task, rollup)| built.join(*task, rollup));
            }
            let chunks = chunks_of(&built.tasks);
            let header =
                Header { quarter_hours: built.total.metrics.clone(), total: built.total, has_tasks: true };
            for from in
                std::iter::successors(Some(from), |at| Some(at.plus(length))).take_while(|at| *at < to)
            {
                let period = Period { level, from, quarter_hours: ExecutionAggregates::default() };
                batch.extend(rows_of(&period.key(tenant), &header, &chunks));
                if length == QUARTER_HOUR {
                    let key = keys::numbered(tenant, from.0.unsigned_abs() / QUARTER_HOUR.0);
                    batch.push(Write { tree: TREE, key, value: Some(header.quarter_hours.encode()) });
                }
            }
        }
        Ok(self.core().storage.write(batch)?)
    }
}

#[cfg(test)]
mod pins {
    use super::*;

    escapement_pins::pin!("rollups": Header, Rollup);
}
