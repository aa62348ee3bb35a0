//! Finds the executions that a filter selects, in steps of bounded time and memory.
//!
//! Parameters and errors have no index, because it would cost every job a write. Rows are read in the order of their ids,
//! and the records that hold their [parameters](super::parameters) in the order of the log. The index of a task names
//! those records, so a search by parameters alone skips most rows.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::ops::Range;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_domain::executions::cause::Cause;
use escapement_domain::executions::error_line::LineDigest;
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::record::event_in;
use escapement_domain::tasks::name::StoredError;
use escapement_domain::tasks::sealed::Sealed;

use super::candidates::{Indexes, SCANNED_ROWS_MAX, each_row, id_range, is_candidate};
use super::execution::ExecutionRow;
use super::execution_summary::TaskEntry;
use super::executions::{decode, is_indexed};
use super::handle::Projections;
use super::listing::ExecutionPage;
use super::parameters::{parameters_in, resolve};
use super::reason::Reason;
use crate::persistence::failure::Failure;
use crate::persistence::keys;
use crate::ports::Tree;

/// Index entries that are read under one lock.
const STRETCH_MAX: usize = 2_048;
/// The words of a value that are searched for in an encoded record.
const WORDS_MAX: usize = 4;
/// The bits of an id after its time and version.
const HASH_BITS: u32 = 76;

/// One step of a search, which goes from the highest id to the lowest.
#[derive(Clone, Copy, Debug)]
pub struct SearchStep {
    /// Only executions with a lower id.
    pub before: Option<ExecutionId>,
    /// About how many executions are examined.
    pub candidates: usize,
    /// Whether the matches need their numbers. Otherwise an index may be enough.
    pub needs_numbers: bool,
    /// Whether the reader may see every task. Otherwise only a row or the filter tells the task of an execution.
    pub reaches_all: bool,
}

impl SearchStep {
    /// A step that needs no numbers.
    #[must_use]
    pub fn new(before: Option<ExecutionId>, candidates: usize) -> Self {
        Self { before, candidates, needs_numbers: false, reaches_all: false }
    }
}

/// The id of an execution and its number, or 0.
pub type Match = (ExecutionId, u64);

/// The result of a [`SearchStep`].
#[derive(Debug, Default)]
pub struct Matches {
    /// The matches, in no order.
    pub found: Vec<Match>,
    /// The next step's `before`, unless this was the last.
    pub next: Option<ExecutionId>,
}

impl ExecutionRow {
    /// The error that filters and groups use. A lost execution has only that of an earlier attempt, so its reason counts.
    #[must_use]
    pub fn filtered_error(&self) -> StoredError {
        StoredError::from(&*self.error_text())
    }

    fn error_text(&self) -> Cow<'_, str> {
        let error = self.error.as_ref().map_or("", StoredError::unscoped);
        match &self.reason {
            Some(Reason::GivenUp(cause)) if self.status == Status::TimedOut && error.is_empty() => {
                cause.timeout_explanation().into()
            }
            Some(reason) if self.status == Status::Lost || error.is_empty() && self.status.is_failure() => {
                reason.explanation()
            }
            _ => error.into(),
        }
    }

    /// The line on standard error that is a part of its cause. If it was lost or timed out, the line is that of an earlier attempt.
    #[must_use]
    pub fn line_of_cause(&self) -> Option<LineDigest> {
        if self.status == Status::Failed { self.error_line } else { None }
    }

    /// The cause by which failures are grouped.
    #[must_use]
    pub fn cause(&self) -> Cause {
        let cause = Cause::of(&self.error_text());
        self.line_of_cause().map_or(cause, |line| cause.with_line(line))
    }
}

fn indexes(tenant: TenantId, filter: &ExecutionFilter) -> Indexes<'_> {
    let mut prefixes = Vec::new();
    for status in Status::ALL.into_iter().filter(|status| filter.admits(*status)) {
        prefixes.push(match filter.task {
            Some(task) => keys::task_status(tenant, task, status),
            None if is_indexed(status) => keys::status(tenant, status),
            None => {
                return Indexes {
                    tenant,
                    filter,
                    tree: Tree::Executions,
                    prefixes: vec![keys::scope(tenant)],
                };
            }
        });
    }
    let tree = if filter.task.is_some() { Tree::TaskExecutions } else { Tree::ExecutionStatuses };
    Indexes { tenant, filter, tree, prefixes }
}

/// The matches of one step.
struct Collector<'a> {
    filter: &'a ExecutionFilter,
    reaches: &'a dyn Fn(TaskId) -> bool,
    /// The last pruned record. A row that refers to one has expired.
    pruned: u64,
    found: Vec<Match>,
    /// The executions that match if their parameters do, each with the record that has those.
    undecided: Vec<(u64, Match)>,
}

impl Collector<'_> {
    fn has_values(&self, parameters: Option<&Sealed>) -> bool {
        self.filter.matches_parameters(parameters.and_then(Sealed::text).unwrap_or_default())
    }

    fn examine(&mut self, row: &ExecutionRow) {
        let filter = self.filter;
        let is_reached = filter.task.is_some() || (self.reaches)(row.task);
        if !(is_reached && is_candidate(filter, row) && filter.matches_error(&row.error_text())) {
            return;
        }
        if filter.cause.is_some_and(|cause| cause != row.cause()) {
            return;
        }

        let found = (row.id, row.number.map_or(0, NonZeroU64::get));
        match row.parameters_record().map(NonZeroU64::get) {
            Some(record) if record <= self.pruned => {}
            _ if filter.parameters.is_empty() => self.found.push(found),
            Some(record) => self.undecided.push((record, found)),
            None if self.has_values(row.parameters()) => self.found.push(found),
            None => {}
        }
    }

    fn decide(&mut self, projections: &Projections, tenant: TenantId) -> Result<(), Failure> {
        // JSON encoders escape no letter or digit, so most records are ruled out before they are decoded.
        let mut words = Vec::new();
        for (_, value) in self.filter.parameters.iter().filter(|(_, value)| !value.contains('\\')) {
            let all = value.as_bytes().split(|byte| !byte.is_ascii_alphanumeric());
            words.extend(all.filter(|word| !word.is_empty()).take(WORDS_MAX));
        }

        let mut undecided = std::mem::take(&mut self.undecided);
        undecided.sort_unstable_by_key(|(record, _)| *record);
        let records: Vec<u64> = undecided.iter().map(|(record, _)| *record).collect();
        Ok(projections.log().each_body(tenant, &records, &mut |position, body| {
            let occurs = |word: &&[u8]| body.windows(word.len()).any(|it| it[0] == word[0] && it == *word);
            if words.iter().all(occurs)
                && event_in(body).is_ok_and(|event| self.has_values(parameters_in(&event)))
            {
                self.found.push(undecided[position].1);
            }
        })?)
    }
}

impl Projections {
    /// Takes one step of a search among the tasks that `reaches` accepts. Blocks on the disk.
    ///
    /// # Errors
    /// [`Failure`] if the storage fails, or a row or a record cannot be read.
    pub fn search(
        &self,
        tenant: TenantId,
        filter: &ExecutionFilter,
        step: SearchStep,
        reaches: &dyn Fn(TaskId) -> bool,
    ) -> Result<Matches, Failure> {
        self.search_range(tenant, filter, id_range(filter), step, reaches)
    }

    fn search_range(
        &self,
        tenant: TenantId,
        filter: &ExecutionFilter,
        mut range: Range<ExecutionId>,
        step: SearchStep,
        reaches: &dyn Fn(TaskId) -> bool,
    ) -> Result<Matches, Failure> {
        if filter.task.is_some_and(|task| !reaches(task)) {
            return Ok(Matches::default());
        }
        let indexes = indexes(tenant, filter);
        let has_rows = indexes.tree == Tree::Executions;
        let pruned = self.log().begin(tenant).sequence;
        // Only its row shows that an execution has expired with the record of its parameters.
        let sees_every_row = step.reaches_all && pruned == 0;
        let needs_rows = step.needs_numbers
            || filter.is_search()
            || (filter.task.is_none() && !sees_every_row)
            || (has_rows && !filter.statuses.is_empty());
        let skips_rows = filter.task.is_some()
            && !filter.parameters.is_empty()
            && filter.error.is_none()
            && filter.cause.is_none();
        let limit = step.candidates.clamp(1, if has_rows { SCANNED_ROWS_MAX } else { STRETCH_MAX });
        range.end = step.before.map_or(range.end, |before| before.min(range.end));

        let mut collector = Collector { filter, reaches, pruned, found: Vec::new(), undecided: Vec::new() };
        let mut examined = 0;
        while examined < step.candidates && !range.is_empty() {
            let stretch = indexes.newest(self.core(), range.clone(), limit)?;
            stretch.in_memory.iter().for_each(|row| collector.examine(row));
            let mut ids = Vec::new();
            for (id, value) in stretch.stored {
                if has_rows && needs_rows {
                    collector.examine(&decode(&value)?);
                } else if skips_rows
                    && let Ok(entry) = TaskEntry::decode(&value)
                    && entry.parameters_record > pruned
                {
                    collector.undecided.push((entry.parameters_record, (id, 0)));
                } else if needs_rows {
                    ids.push(id);
                } else {
                    collector.found.push((id, 0));
                }
            }
            ids.sort_unstable();
            each_row(self.core(), tenant, &ids, &mut |row| collector.examine(&row))?;

            // The steps with one scheduled time are adjacent, so a large matrix is passed in one jump.
            let skipped_bits = if stretch.start.is_step() { HASH_BITS } else { 0 };
            range.end = ExecutionId(stretch.start.0 >> skipped_bits << skipped_bits);
            examined += limit;
        }

        collector.decide(self, tenant)?;
        if skips_rows && step.needs_numbers {
            self.add_numbers(tenant, &mut collector.found)?;
        }
        Ok(Matches { found: collector.found, next: (!range.is_empty()).then_some(range.end) })
    }

    /// Completes the matches that were found without their rows.
    fn add_numbers(&self, tenant: TenantId, found: &mut [Match]) -> Result<(), Failure> {
        found.sort_unstable();
        let ids: Vec<_> = found.iter().filter(|(_, number)| *number == 0).map(|(id, _)| *id).collect();
        each_row(self.core(), tenant, &ids, &mut |row| {
            let position = found.partition_point(|(id, _)| *id < row.id);
            found[position].1 = row.number.map_or(0, NonZeroU64::get);
        })
    }

    /// As [`Self::search`], and returns the rows by descending id. They may only refer to their parameters.
    ///
    /// # Errors
    /// As [`Self::search`].
    pub fn scan_executions(
        &self,
        tenant: TenantId,
        filter: &ExecutionFilter,
        before: Option<ExecutionId>,
        reaches: &dyn Fn(TaskId) -> bool,
    ) -> Result<ExecutionPage, Failure> {
        let Matches { found, next } =
            self.search(tenant, filter, SearchStep::new(before, STRETCH_MAX), reaches)?;
        let mut items = self.unresolved_rows(tenant, &found)?;
        items.retain(|row| filter.admits(row.status));
        Ok(ExecutionPage { items, next })
    }

    /// As [`Self::scan_executions`] for ended executions, by ascending id. A page examines about `candidates` executions
    /// of each status, and its `next` is the following page's `after`.
    ///
    /// # Errors
    /// As [`Self::search`].
    pub fn scan_oldest(
        &self,
        tenant: TenantId,
        filter: &ExecutionFilter,
        after: Option<ExecutionId>,
        candidates: usize,
        reaches: &dyn Fn(TaskId) -> bool,
    ) -> Result<ExecutionPage, Failure> {
        let mut range = id_range(filter);
        range.start = after.map_or(range.start, |after| ExecutionId(after.0 + 1).max(range.start));
        let next = indexes(tenant, filter).last_of_oldest(self.core(), range.clone(), candidates.max(1))?;

        // The page is searched to its end, so a change of status since its bound was chosen cannot hide an execution.
        let step = SearchStep::new(next.map(|last| ExecutionId(last.0 + 1)), usize::MAX);
        let matches = self.search_range(tenant, filter, range, step, reaches)?;
        let mut items = self.unresolved_rows(tenant, &matches.found)?;
        items.retain(|row| filter.admits(row.status));
        items.reverse();
        Ok(ExecutionPage { items, next })
    }

    /// The rows of the matches that are still retained, by descending id.
    ///
    /// # Errors
    /// As [`Self::execution`].
    pub fn rows_of(&self, tenant: TenantId, matches: &[Match]) -> Result<Vec<Arc<ExecutionRow>>, Failure> {
        let mut rows = self.unresolved_rows(tenant, matches)?;
        // A list is still useful while an event file is unreadable.
        rows.retain_mut(|row| resolve(self.log(), row).unwrap_or(true));
        Ok(rows)
    }

    fn unresolved_rows(
        &self,
        tenant: TenantId,
        matches: &[Match],
    ) -> Result<Vec<Arc<ExecutionRow>>, Failure> {
        let mut rows = BTreeMap::new();
        let mut stored = Vec::new();
        let memory = self.core().models.read();
        for (id, _) in matches {
            match memory.executions.get(tenant, *id) {
                Some(row) => drop(rows.insert(*id, row)),
                None => stored.push(*id),
            }
        }
        drop(memory);

        stored.sort_unstable();
        each_row(self.core(), tenant, &stored, &mut |row| drop(rows.insert(row.id, Arc::new(row))))?;
        Ok(rows.into_values().rev().collect())
    }
}
