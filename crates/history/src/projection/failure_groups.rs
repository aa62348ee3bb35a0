//! Counts the failed executions of a task by cause.
//!
//! The entry of a failure in the index of statuses has its cause and its end. Nothing else is stored, so retries and
//! pruning need no bookkeeping. A release that finds an entry of another length reads the row instead.
//!
//! Invariant: memory does not grow with the number of causes. A first pass selects the frequent ones, and a second counts them
//! exactly.

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::cause::Cause;
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::Status;

use super::candidates::{Indexes, each_row, id_range};
use super::execution::ExecutionRow;
use super::handle::Projections;
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::Tree;

const GROUPS_MAX: usize = 50;
const BUCKETS: usize = 24;
/// The lengths of a bucket in seconds. Longer ones are whole days.
const BUCKET_SECONDS: [u64; 10] = [1, 5, 15, 60, 300, 900, 3_600, 10_800, 21_600, 43_200];
/// Index entries that are read under one lock.
const STRETCH: usize = 1_024;
/// The causes that the first pass keeps. It misses none that has more than one in this many failures.
const CANDIDATES_MAX: usize = if cfg!(test) { 64 } else { 1_024 };
/// Up to this many failures, 32 MB, are kept for the second pass. More are read again.
const BUFFERED_MAX: usize = if cfg!(test) { 100 } else { 1_000_000 };

/// The failures of a task by cause.
#[derive(Debug, Default)]
pub struct CauseCounts {
    /// All failures, including those in no group.
    pub total: u64,
    /// The start of the first bucket, if there are failures.
    pub chart_from: Option<Timestamp>,
    /// The length of a bucket.
    pub bucket: Span,
    /// The most frequent causes, in descending order.
    pub groups: Vec<CauseCount>,
}

/// The failures with one cause.
#[derive(Debug)]
pub struct CauseCount {
    /// The cause.
    pub cause: Cause,
    /// Their number.
    pub count: u64,
    /// When the first one ended.
    pub first_at: Timestamp,
    /// When the last one ended.
    pub last_at: Timestamp,
    /// How many ended in each bucket.
    pub buckets: Vec<u64>,
    /// The last one.
    pub example: ExecutionId,
}

#[derive(Clone, Copy)]
struct FailedExecution {
    id: ExecutionId,
    cause: u64,
    at: Timestamp,
}

impl FailedExecution {
    fn of(row: &ExecutionRow) -> Self {
        let at = row.finished_at.unwrap_or(row.scheduled_at);
        Self { id: row.id, cause: row.cause().into(), at }
    }

    fn in_entry(id: ExecutionId, entry: &[u8]) -> Option<Self> {
        let ([_, _, cause, at], []) = entry.as_chunks() else { return None };
        Some(Self { id, cause: u64::from_be_bytes(*cause), at: Timestamp(i64::from_be_bytes(*at)) })
    }
}

/// The value of an execution in the index of statuses.
pub(super) fn status_entry(row: &ExecutionRow) -> Vec<u8> {
    let task = row.task.0.to_be_bytes();
    if !row.status.is_failure() {
        return task.to_vec();
    }
    let failed = FailedExecution::of(row);
    [&task[..], &failed.cause.to_be_bytes(), &failed.at.0.to_be_bytes()].concat()
}

/// A Misra-Gries summary: pairs of a cause and a lower bound of its count, merged in batches.
#[derive(Default)]
struct FrequentCauses(Vec<[u64; 2]>);

impl FrequentCauses {
    fn add(&mut self, cause: u64) {
        self.0.push([cause, 1]);
        if self.0.len() == 8 * CANDIDATES_MAX {
            self.keep(CANDIDATES_MAX);
        }
    }

    fn sort_by(&mut self, column: usize) {
        self.0.sort_unstable_by_key(|pair| !pair[column]);
    }

    fn keep(&mut self, causes: usize) {
        self.sort_by(0);
        self.0.dedup_by(|[cause, count], [kept, sum]| {
            *sum += if cause == kept { *count } else { 0 };
            cause == kept
        });

        self.sort_by(1);
        let dropped = self.0.get(causes).map_or(0, |[_, count]| *count);
        self.0.truncate(causes);
        self.0.iter_mut().for_each(|[_, count]| *count -= dropped);
    }
}

/// The shortest round length with which the buckets cover a period, wherever in the first one it starts.
fn bucket_for(period: Span) -> Span {
    let needed = period.0.div_ceil(BUCKETS as u64 - 1);
    let round = BUCKET_SECONDS.into_iter().map(Span::seconds).find(|length| length.0 >= needed);
    round.unwrap_or(Span(needed.next_multiple_of(Span::hours(24).0)))
}

impl Projections {
    /// Counts the failures of a filter's task and period by cause. Blocks on the disk.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails or a row cannot be read.
    pub fn count_causes(&self, tenant: TenantId, filter: &ExecutionFilter) -> Result<CauseCounts, Failure> {
        let mut frequent = FrequentCauses::default();
        let mut buffered = Vec::new();
        let mut period = Timestamp::MAX..Timestamp::MIN;
        self.each_failure(tenant, filter, &mut |failed| {
            frequent.add(failed.cause);
            period = period.start.min(failed.at)..period.end.max(failed.at);
            if buffered.len() < BUFFERED_MAX {
                buffered.push(failed);
            }
        })?;
        if buffered.is_empty() {
            return Ok(CauseCounts::default());
        }

        frequent.keep(GROUPS_MAX);
        frequent.sort_by(0);
        let bucket = bucket_for(period.end.since(period.start));
        let chart_from = period.start.floor(bucket);
        let mut counts = CauseCounts { total: 0, chart_from: Some(chart_from), bucket, groups: Vec::new() };
        let mut groups = [const { None }; GROUPS_MAX];
        let mut count = |FailedExecution { id, cause, at }| {
            counts.total += 1;
            let Ok(position) = frequent.0.binary_search_by(|[other, _]| cause.cmp(other)) else { return };
            let group = groups[position].get_or_insert_with(|| {
                let buckets = vec![0; BUCKETS];
                CauseCount { cause: cause.into(), count: 0, first_at: at, last_at: at, buckets, example: id }
            });
            group.count += 1;
            group.buckets[((at.since(chart_from).0 / bucket.0) as usize).min(BUCKETS - 1)] += 1;
            group.first_at = group.first_at.min(at);
            (group.last_at, group.example) = (group.last_at, group.example).max((at, id));
        };
        if buffered.len() < BUFFERED_MAX {
            buffered.into_iter().for_each(count);
        } else {
            self.each_failure(tenant, filter, &mut count)?;
        }

        for group in groups.into_iter().flatten() {
            let position =
                counts.groups.partition_point(|it| (it.count, it.last_at) >= (group.count, group.last_at));
            counts.groups.insert(position, group);
        }
        Ok(counts)
    }

    fn each_failure(
        &self,
        tenant: TenantId,
        filter: &ExecutionFilter,
        visit: &mut dyn FnMut(FailedExecution),
    ) -> Result<(), Failure> {
        let Some(task) = filter.task else { return Ok(()) };
        let mut filter = filter.clone();
        for status in Status::FAILURES {
            filter.statuses = vec![status];
            let index = |tree, prefix| Indexes { tenant, filter: &filter, tree, prefixes: vec![prefix] };
            let of_task = index(Tree::TaskExecutions, keys::task_status(tenant, task, status));
            let of_tenant = index(Tree::ExecutionStatuses, keys::status(tenant, status));

            let mut range = id_range(&filter);
            while !range.is_empty() {
                // Jump over the failures of other tasks.
                range.end = ExecutionId(of_task.newest(self.core(), range.clone(), 1)?.start.0 + 1);
                let stretch = of_tenant.newest(self.core(), range.clone(), STRETCH)?;
                range.end = stretch.start;

                stretch.in_memory.iter().for_each(|row| visit(FailedExecution::of(row)));
                let mut without_cause = Vec::new();
                for (id, entry) in stretch.stored.iter().rev() {
                    if entry.first_chunk().is_none_or(|owner| TaskId(u128::from_be_bytes(*owner)) == task) {
                        FailedExecution::in_entry(*id, entry)
                            .map_or_else(|| without_cause.push(*id), &mut *visit);
                    }
                }
                each_row(self.core(), tenant, &without_cause, &mut |row| {
                    if row.task == task && row.status == status {
                        visit(FailedExecution::of(&row));
                    }
                })?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frequent_cause_is_found_among_any_number_of_others() {
        let mut frequent = FrequentCauses::default();
        for number in 100..20_000 {
            frequent.add(if number > 10_000 && number % 25 == 0 { 7 } else { number / 2 });
            assert!(frequent.0.len() < 8 * CANDIDATES_MAX);
        }
        frequent.keep(1);
        assert_eq!(frequent.0[0][0], 7);
    }
}
