//! Statistics for ranges with too many executions to count individually. They are summed from rollups, so
//! time and memory depend on the number of tasks and steps, not of executions.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{TaskId, TenantId};
use escapement_domain::tasks::state::Task;

use super::ReportService;
use super::statistics::{Statistics, StatisticsQuery, Tally};
use crate::Service;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{RollupCollector, TaskPredicate};
use crate::tasks::listing::TaskFilter;

/// How many tasks are listed when there are too many to count each.
const LISTED_TASKS_MAX: usize = 1_000;
/// Maximum decisions that a task predicate remembers.
const REMEMBERED_TASKS_MAX: usize = 250_000;

/// Selects the tenant's existing tasks that fit. Each task is looked up once.
pub(crate) fn existing_tasks<'f>(
    service: &'f Service,
    tenant: &'f str,
    fits: impl Fn(&Task) -> bool + Send + 'f,
) -> TaskPredicate<'f> {
    let mut known = BTreeMap::<TaskId, bool>::new();
    Box::new(move |task| {
        if known.len() >= REMEMBERED_TASKS_MAX {
            known.clear();
        }
        let look_up = || service.find_task(tenant, task).is_some_and(|task| fits(&task));
        *known.entry(task).or_insert_with(look_up)
    })
}

impl ReportService<'_> {
    /// Sums rollups for a query whose steps are whole quarters of an hour. `chosen` are the tasks
    /// that it selects, if they are known.
    pub(super) async fn sum_rollups(
        self,
        caller: &Caller,
        tenant: TenantId,
        query: &StatisticsQuery,
        chosen: Option<&BTreeSet<TaskId>>,
    ) -> Result<Statistics, ServiceError> {
        let models = &self.deps.read_models;
        let range = (query.from, query.to);
        let filter = TaskFilter { label: query.label.clone(), ..TaskFilter::default() };
        let is_of_all = chosen.is_none() && query.label.is_none() && !caller.is_limited();
        let predicate = || -> Option<TaskPredicate<'_>> {
            match chosen {
                Some(chosen) => Some(Box::new(|task| chosen.contains(&task))),
                None if is_of_all => None,
                None => Some(existing_tasks(self.0, caller.tenant(), |task| {
                    filter.fits(task) && caller.reaches(task)
                })),
            }
        };
        let lists_tasks = query.tasks != Some(0);
        let mut whole = if lists_tasks {
            RollupCollector::by_task(predicate())
        } else {
            RollupCollector::totals(predicate())
        };
        models.collect(tenant, range, &mut whole).await?;
        if is_of_all
            && lists_tasks
            && whole.overflowed
            && let Some(query) = &query.by_quarters()
        {
            let limit = query.tasks.unwrap_or(LISTED_TASKS_MAX);
            return self
                .add_up(caller, tenant, query, models.quarter_hour_aggregates(tenant, range)?, limit)
                .await;
        }
        let mut tally = Tally::new(query);
        if let Some(step) = query.step {
            let mut of_step = RollupCollector::totals(predicate());
            let mut from = query.from;
            while from < query.to {
                let to = from.plus(step).min(query.to);
                models.collect(tenant, (from, to), &mut of_step).await?;
                let metrics = std::mem::take(&mut of_step.total).metrics;
                tally.step_of(from).into_iter().for_each(|step| step.join(&metrics));
                from = to;
            }
        }
        tally.total = whole.total.metrics;
        tally.tasks = whole.tasks.into_iter().map(|(task, rollup)| (task, rollup.metrics)).collect();
        let counted = tally.close(|task| self.visible_name(caller, task));
        let left_out = counted.left_out.filter(|_| lists_tasks && !whole.overflowed);
        Ok(Statistics { left_out, ..counted })
    }
}
