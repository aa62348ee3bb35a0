//! Lists and counts the executions that a filter selects.
//!
//! An id orders executions by their scheduled time and then by a hash, which would shuffle the jobs of a bulk start. A list
//! therefore orders them by their [rank], and a page that ends among those of one time has a rank as its cursor.

use std::num::NonZeroU64;

use escapement_base::identifier::ExecutionId;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::Status;
use escapement_history::projection::{Match, Matches, SearchStep};
use escapement_security::Permission;

use super::ExecutionService;
use crate::Service;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{ExecutionPage, ExecutionRow};

/// The executions that one step examines. A search whose client has left ends after its step.
const STEP_MAX: usize = 16_384;
/// A step up to this size costs less than passing it to another thread and waiting there.
const INLINE_STEP_MAX: usize = 1_024;
/// Every page reads all executions of its last scheduled time. If there are more than this many, pages are cut by id.
const RANKED_MAX: usize = if cfg!(test) { 8 } else { 5_000 };

/// An id starts with 48 bits of time and a version. A rank has the highest version, 32 bits of the number, and the id's end.
const TIME_SHIFT: u32 = 80;
const RANK_VERSION: u128 = 0xf << 76;
const NUMBER_SHIFT: u32 = 44;

fn time(id: ExecutionId) -> u128 {
    id.0 >> TIME_SHIFT
}

/// The position of an execution in a list. It is above all ids of its time, so a search from there finds them all.
fn rank((id, number): Match) -> ExecutionId {
    let number = u128::from(number as u32) << NUMBER_SHIFT;
    ExecutionId((time(id) << TIME_SHIFT) | RANK_VERSION | number | (id.0 % (1 << NUMBER_SHIFT)))
}

fn is_rank(cursor: ExecutionId) -> bool {
    cursor.0 & RANK_VERSION == RANK_VERSION
}

/// Gathers matches until a page is certain.
struct Pager {
    after: Option<ExecutionId>,
    limit: usize,
    found: Vec<Match>,
    next: Option<ExecutionId>,
}

impl Pager {
    /// Adds the matches of a step that has searched down to `position`, and returns whether the page is complete.
    fn add(&mut self, mut matches: Vec<Match>, position: Option<ExecutionId>) -> bool {
        if let Some(after) = self.after.filter(|after| is_rank(*after)) {
            matches.retain(|found| rank(*found) < after);
        }
        self.found.append(&mut matches);
        if self.found.len() <= self.limit {
            return position.is_none();
        }

        self.sort(|(id, _)| id);
        let last = time(self.found[self.limit - 1].0);
        let left_over = self.found[self.limit..].partition_point(|(id, _)| time(*id) == last);
        // All pages within one time must use the same order.
        let is_ranked = match self.after.filter(|after| time(*after) == last) {
            Some(after) => is_rank(after),
            None => left_over <= RANKED_MAX,
        };
        if is_ranked && position.is_some_and(|position| time(position) >= last) {
            return false;
        }

        let key: fn(Match) -> ExecutionId = if is_ranked { rank } else { |(id, _)| id };
        self.sort(key);
        self.found.truncate(self.limit);
        // An older node also understands the cursor between two times.
        let is_time_over = is_ranked && left_over == 0;
        self.next = Some(if is_time_over {
            ExecutionId(last << TIME_SHIFT)
        } else {
            key(self.found[self.limit - 1])
        });
        true
    }

    fn sort(&mut self, key: fn(Match) -> ExecutionId) {
        self.found.sort_unstable_by_key(|found| !key(*found).0);
    }
}

impl<'a> ExecutionService<'a> {
    /// A page of the executions that a filter selects: newest first, and by descending number within one scheduled time.
    /// `after` is the `next` of the previous page, which need not be the id of an execution.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn search(
        self,
        caller: &Caller,
        filter: &ExecutionFilter,
        after: Option<ExecutionId>,
        limit: usize,
    ) -> Result<ExecutionPage, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(ExecutionPage::default()) };

        let mut pager = Pager { after, limit: limit.max(1), found: Vec::new(), next: None };
        let mut step = SearchStep::new(after, limit.min(STEP_MAX) + 1);
        step.needs_numbers = true;
        loop {
            let matches = self.search_step(caller, filter, step).await?;
            if pager.add(matches.found, matches.next) {
                break;
            }
            step.before = matches.next;
            step.candidates = STEP_MAX.min(2 * step.candidates);
        }

        let mut items = self.deps.read_models.rows_of(tenant, &pager.found)?;
        items.retain(|row| filter.admits(row.status));
        items.sort_unstable_by_key(|row| !rank((row.id, row.number.map_or(0, NonZeroU64::get))).0);
        Ok(ExecutionPage { items, next: pager.next })
    }

    /// Counts the executions that a filter selects.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn count(self, caller: &Caller, filter: &ExecutionFilter) -> Result<u64, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;

        let mut count = 0;
        let mut step = SearchStep::new(None, INLINE_STEP_MAX);
        loop {
            let matches = self.search_step(caller, filter, step).await?;
            count += matches.found.len() as u64;
            if matches.next.is_none() {
                return Ok(count);
            }
            step = SearchStep::new(matches.next, STEP_MAX);
        }
    }

    /// Whether the cluster writes a format in which a bulk operation can have [`ExecutionFilter::is_blocked`].
    #[must_use]
    pub fn supports_blocked_filter(self) -> bool {
        self.deps.replica.supports(Capability::BlockedRunFilters)
    }

    /// Whether an execution meets [`ExecutionFilter::is_blocked`]. Lists, counts and bulk operations all ask here.
    #[must_use]
    pub fn matches_blocked(self, filter: &ExecutionFilter, id: ExecutionId) -> bool {
        let Some(wants_blocked) = filter.is_blocked else { return true };
        let status = self.deps.replica.read(|state| state.execution(id).map(|open| open.status()));
        status != Some(Status::Running) || self.task_service().has_wait_reason(id) == wants_blocked
    }

    /// Whether an error that matches a filter still does without the names of hidden tasks. Otherwise a search could
    /// spell them out.
    pub(super) fn matches_shown_error(
        self,
        caller: &Caller,
        filter: &ExecutionFilter,
        row: &ExecutionRow,
    ) -> bool {
        filter.error.is_none() || filter.matches_error(&self.names_for(caller).error(&row.filtered_error()))
    }

    async fn search_step(
        self,
        caller: &Caller,
        filter: &ExecutionFilter,
        step: SearchStep,
    ) -> Result<Matches, ServiceError> {
        let Some(tenant) = self.tenant_number(caller.tenant()) else { return Ok(Matches::default()) };
        let is_quick = step.candidates <= INLINE_STEP_MAX && filter.parameters.is_empty();

        let step = SearchStep { reaches_all: !caller.is_limited(), ..step };
        let reader = caller.clone();
        let filter = filter.clone();
        let search = move |service: &Service| {
            let reaches = |task| service.reaches_task(&reader, task);
            service.deps.read_models.search(tenant, &filter, step, &reaches).map(|mut matches| {
                let executions = service.execution_service();
                matches.found.retain(|(id, _)| executions.matches_blocked(&filter, *id));
                if filter.error.is_some() && reader.is_limited() {
                    matches.found.retain(|(id, _)| {
                        let row = executions.find_execution(&reader, *id);
                        row.is_ok_and(|row| executions.matches_shown_error(&reader, &filter, &row))
                    });
                }
                matches
            })
        };
        Ok(if is_quick { search(&self) } else { self.offload(caller.tenant(), search).await }?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers on all pages of 60 jobs, of which `together` share each scheduled time.
    fn listed(together: u64, limit: usize) -> Vec<u64> {
        let hash = |number| u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        let mut jobs =
            Vec::from_iter((0..60).map(|it| (ExecutionId::from_parts(1 + it / together, hash(it)), it)));
        jobs.sort_unstable();

        let mut numbers = Vec::new();
        let mut after = None;
        loop {
            let mut pager = Pager { after, limit, found: Vec::new(), next: None };
            let rest = &jobs[..jobs.partition_point(|(id, _)| after.is_none_or(|after| *id < after))];
            assert!(
                rest.rchunks(3).any(|step| pager.add(step.into(), Some(step[0].0)))
                    || pager.add(Vec::new(), None)
            );
            pager.sort(rank);
            numbers.extend(pager.found.iter().map(|(_, number)| number));
            after = pager.next;
            if after.is_none() {
                return numbers;
            }
        }
    }

    #[test]
    fn pages_have_every_job_once_and_in_order_unless_too_many_share_a_time() {
        for (together, limit) in (1..30).flat_map(|together| (1..12).map(move |limit| (together, limit))) {
            let mut numbers = listed(together, limit);
            numbers.reverse();
            if together > RANKED_MAX as u64 {
                numbers.sort_unstable();
            }
            assert_eq!(numbers, Vec::from_iter(0..60), "{together} together, {limit} on a page");
        }
    }
}
