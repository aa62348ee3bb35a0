//! A run as a grid of hosts by steps.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::collecting::SharedSort as _;
use escapement_domain::executions::state::Status;
use escapement_domain::workflows::Plan;

use super::steps::{WorkflowStep, WorkflowView};
use crate::context::read_models::ExecutionRow;
use crate::runs::executions::causes::allows_failure;

/// The steps of a run that have an item for each host, and the hosts that the run has reached.
#[derive(Debug)]
pub struct HostGrid<'a> {
    /// The columns, in dependency order.
    pub steps: Vec<&'a WorkflowStep>,
    /// The rows: failed hosts, then those in progress, then the others from the fewest successful steps.
    pub hosts: Vec<HostRow<'a>>,
    /// The hosts that no step has reached.
    pub not_started: usize,
}

/// One host of a [`HostGrid`].
#[derive(Debug)]
pub struct HostRow<'a> {
    /// Its name.
    pub name: &'a Arc<str>,
    /// Its execution of each step, or that of a step that was decided for all hosts at once.
    pub cells: Vec<Option<&'a ExecutionRow>>,
    /// The execution that best explains why not all steps have succeeded.
    pub cause: Option<&'a ExecutionRow>,
}

impl<'a> HostGrid<'a> {
    /// `None` until a step has reached a host. Without the plan, steps that were not reached have no column.
    #[must_use]
    pub fn of(run: &'a WorkflowView, plan: Option<&Plan>) -> Option<Self> {
        let is_column = |step: &&WorkflowStep| {
            let planned = plan.and_then(|plan| plan.steps.get(usize::from(step.position)));
            step.is_on_each_host()
                || planned.is_some_and(|planned| planned.each_host.is_some() || planned.is_by_host())
        };
        let steps: Vec<&WorkflowStep> = run.steps.iter().filter(is_column).collect();
        let shared: Vec<_> = steps.iter().map(|step| step.row.as_deref()).collect();

        let mut cells_by_host = BTreeMap::new();
        for (column, step) in steps.iter().enumerate() {
            for row in step.items.values() {
                let Some(host) = row.item_host() else { continue };
                cells_by_host.entry(host).or_insert_with(|| shared.clone())[column] = Some(&**row);
            }
        }

        let urgency = |row: &ExecutionRow| match row.status {
            status if status.is_failure() && !allows_failure(plan, row) => 0,
            status if !status.is_final() => 1,
            Status::Cancelled => 2,
            _ => 3,
        };
        let mut hosts = Vec::new();
        for (name, cells) in cells_by_host {
            let unsuccessful = cells.iter().flatten().copied().filter(|row| row.status != Status::Succeeded);
            hosts.push(HostRow { name, cause: unsuccessful.min_by_key(|row| urgency(row)), cells });
        }
        hosts.shared_sort_by_cached_key(|host| {
            let successes = host.cells.iter().flatten().filter(|row| row.status == Status::Succeeded);
            (host.cause.map_or(u8::MAX, urgency), successes.count())
        });

        let total = steps.iter().filter_map(|step| step.total).max().unwrap_or(0) as usize;
        (!hosts.is_empty()).then(|| Self { steps, not_started: total.saturating_sub(hosts.len()), hosts })
    }
}
