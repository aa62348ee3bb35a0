//! Keeps a task that joins scheduled tasks aligned with their schedules.
//!
//! After a failure, a join holds an outcome of every dependency, so that a retry can complete the set. If the
//! schedule comes round first, the old outcomes must go. Otherwise the next success would be paired with them,
//! and every later one with the previous period's.

use escapement_base::identifier::{TaskId, TenantId};
use escapement_schedule::trigger::AfterCondition;

use crate::dependencies::by_date::{RERUN_TASKS_MAX, RerunEntry};
use crate::executions::state::{Occurrence, Status};
use crate::messages::event::RunOrigin;
use crate::state::ClusterState;
use crate::state::assertions::Asserted as _;
use crate::tasks::state::{Phase, Task};

impl ClusterState {
    /// The tasks that the successes of a [rerun](Self::rerun_list) start besides: joins by order, tasks with `after` in a
    /// list of triggers, and their chains. Their runs are no occurrences, so the rerun withdraws none of their results.
    #[must_use]
    pub fn rerun_followers(&self, tenant: TenantId, entries: &[RerunEntry]) -> Vec<RerunEntry> {
        let graph = &self.chains.graph;
        let mut running = Vec::from_iter(entries.iter().map(|entry| entry.task));
        let mut followers = Vec::new();
        let mut position = 0;
        while position < running.len() && running.len() <= RERUN_TASKS_MAX {
            for next in graph.successors(tenant, running[position]) {
                let Some((task, after)) = self.task(tenant, next).zip(graph.after(tenant, next)) else {
                    continue;
                };
                let added = &running[entries.len()..];
                let has_ended = |awaited: &TaskId| {
                    let end = self.chains.uncounted.get(&(tenant, next)).and_then(|ends| ends.get(awaited));
                    end.is_some_and(|it| {
                        it.status == Status::Succeeded || after.condition == AfterCondition::AllDone
                    })
                };
                let is_reached = if graph.joins(tenant, next) {
                    !graph.joins_by_date(tenant, next)
                        && after.tasks.iter().all(|it| running.contains(it) || has_ended(it))
                } else {
                    after.tasks.iter().all(|it| added.contains(it))
                };
                let can_start = after.condition != AfterCondition::AnyFailed
                    && (task.phase() == Phase::Active || self.is_held(task));

                if is_reached && can_start && !added.contains(&next) {
                    let mut entry = RerunEntry { task: next, needs: [].into(), is_chained: true };
                    entry.needs.extend(after.tasks.iter().filter(|it| running.contains(it)));
                    followers.push(entry);
                    running.push(next);
                }
            }
            position += 1;
        }
        followers
    }

    /// Drops the outcomes that a new outcome of `task` makes stale. `own` is set if it begins its run.
    pub(crate) fn expire_join_outcomes(
        &mut self,
        tenant: TenantId,
        task: TaskId,
        occurrence: Occurrence,
        own: Option<RunOrigin>,
    ) {
        let is_retry = matches!(occurrence, Occurrence::After { round: 1.., .. });
        let origin = own.or_else(|| self.chains.origin_of(occurrence)).map(|origin| origin.occurrence);
        if is_retry || !matches!(origin, Some(Occurrence::Scheduled(_) | Occurrence::Moved(_))) {
            return;
        }
        let graph = &self.chains.graph;
        let mut stale = Vec::new();
        for join in graph.successors(tenant, task) {
            let Some(pending) = self.chains.uncounted.get(&(tenant, join)) else { continue };
            let Some(after) = graph.after(tenant, join).asserted("a successor has predecessors") else {
                continue;
            };
            // A complete set is still here only if it has an outcome that is not a success.
            if after.tasks.iter().all(|awaited| pending.contains_key(awaited)) {
                let others = pending.keys().filter(|other| self.is_renewed_within(tenant, **other, task));
                stale.extend(others.map(|other| (join, *other)));
            }
        }
        for (join, other) in stale {
            self.chains.uncounted.entry((tenant, join)).or_default().remove(&other);
        }
    }

    /// Whether `task` gets a new outcome before the next run of `period` is due. A task with a longer period
    /// keeps its outcome, so that a failure of an hourly task does not cost a daily one its day.
    fn is_renewed_within(&self, tenant: TenantId, task: TaskId, period: TaskId) -> bool {
        let root = |task| self.task(tenant, self.chains.graph.root(tenant, task));
        let next = |root: &Task| root.next.filter(|_| root.phase() == Phase::Active);
        let Some((own_root, due)) = root(task).and_then(|root| Some((root, next(root)?))) else {
            return false;
        };
        let is_running =
            !own_root.activity.open.is_empty()
                || self.chains.runs.values().any(|run| {
                    (run.tenant, run.begun_by) == (tenant, own_root.id) && run.end_of(task).is_none()
                });
        is_running || root(period).and_then(next).is_some_and(|limit| due <= limit)
    }
}
