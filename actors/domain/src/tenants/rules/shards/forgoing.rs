//! Gives up the work of an imported tenant that the original may have done since the export.
//!
//! As after a restore, occurrences are missed, timers are skipped, and backfills end. Open executions end as lost, so all of
//! it can be seen and retried. Whatever a pause or a hold kept back in the export stays, because it does not run by itself.
//!
//! Invariant: nothing is given up once the tenant has been resumed.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::FIRES_PER_COMMAND_MAX;
use escapement_base::timestamp::Timestamp;

use crate::executions::state::{Execution, Stage};
use crate::messages::command::Due;
use crate::messages::event::{Event, RequeueCause};
use crate::messages::response::Rejection;
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::tasks::decide as task_rules;
use crate::tasks::plan::{self, Timetable};
use crate::tasks::state::Task;
use crate::tenants::shard::{IMPORT_PAUSE_REASON, ImportedWork, ShardStep};

/// Timers that one command skips. Each record has the values of its timer.
const TIMERS_PER_COMMAND_MAX: usize = 256;

/// The first occurrence that was due when the import paused a task.
fn first_due(task: &Task) -> Option<Timestamp> {
    let moved = task.next_moved().map(|(to, _)| to);
    task.next.into_iter().chain(moved).min().filter(|first| *first <= task.updated_at)
}

impl ClusterState {
    fn paused_by_import(&self, tenant: TenantId) -> impl Iterator<Item = &Task> {
        self.tasks_of(tenant, None)
            .filter(|task| task.activity.pause.reason.as_deref() == Some(IMPORT_PAUSE_REASON))
    }

    /// The waiting executions that the original could have started by `until`. A workflow ends with its steps.
    fn due_executions(&self, tenant: TenantId, until: Timestamp) -> impl Iterator<Item = &Arc<Execution>> {
        self.executions.values().filter(move |open| {
            let due = match open.stage {
                Stage::Held | Stage::Queued => {
                    open.options().delay.map_or(until, |delay| open.scheduled_at.plus(delay))
                }
                Stage::Retrying { until: retry_at } => retry_at,
                Stage::Running(_) | Stage::RunningSteps { .. } => return false,
            };
            open.tenant == tenant
                && due <= until
                && !self.task(tenant, open.task).is_some_and(|task| self.is_held(task))
        })
    }

    /// What [`ShardStep::Forgo`] would give up, by task.
    #[must_use]
    pub fn imported_work(&self, tenant: TenantId, until: Timestamp) -> BTreeMap<TaskId, ImportedWork> {
        let mut all = BTreeMap::<TaskId, ImportedWork>::new();
        for task in self.paused_by_import(tenant) {
            let pending = self.pending_timers(tenant, task.id).into_iter().flat_map(|it| it.after(None));
            let timers = pending.take_while(|timer| timer.id().at <= until).count();
            let work = ImportedWork { first_occurrence: first_due(task), timers, executions: 0 };
            if work != ImportedWork::default() {
                all.insert(task.id, work);
            }
        }
        for open in self.due_executions(tenant, until) {
            all.entry(open.task).or_default().executions += 1;
        }
        all
    }

    /// The next [`ShardStep::Forgo`]. Only for proposers, because it reads time zone data.
    #[must_use]
    pub fn plan_forgoing(&self, tenant: TenantId, until: Timestamp) -> ShardStep {
        let due = self.paused_by_import(tenant).filter(|task| first_due(task).is_some());
        let gaps = due.filter_map(|task| {
            let timetable = Timetable::of(task, self.calendars().named_by(task)).ok()?;
            plan::gap(task, self.revision(task), &timetable, task.updated_at)
        });
        ShardStep::Forgo { until, gaps: gaps.take(FIRES_PER_COMMAND_MAX).collect(), since: Since }
    }
}

impl ApplyContext<'_> {
    pub(super) fn forgo_imported_work(
        &mut self,
        name: &Arc<str>,
        until: Timestamp,
        gaps: &[Due],
    ) -> Result<(), Rejection> {
        check_limit("fires in one command", gaps.len(), FIRES_PER_COMMAND_MAX)?;
        let tenant = self.active_number(name)?;
        if !self.replica.queue.is_suspended(tenant) {
            return Ok(());
        }

        // These come first, or else each execution that ends would start the next.
        self.end_backfills_and_dispatches(Some(tenant));
        self.stop_bulk_operations(Some(tenant), "the tenant was imported");

        for gap in gaps {
            let replica = &*self.replica;
            let task =
                replica.tasks.get(gap.slot).filter(|task| task.tenant == tenant && task.paused.is_some());
            let events =
                task.map(|it| task_rules::fire(it, replica.revision(it), &replica.executions, gap, self.at));
            events.into_iter().flatten().for_each(|event| self.record(tenant, event));
        }

        let replica = &*self.replica;
        let moved = replica
            .paused_by_import(tenant)
            .filter_map(|task| Some(task_rules::miss_moved(task, task.next_moved()?.1, task.updated_at)));
        for event in Vec::from_iter(moved.flatten().take(FIRES_PER_COMMAND_MAX)) {
            self.record(tenant, event);
        }

        let mut timers_left = TIMERS_PER_COMMAND_MAX;
        for task in Vec::from_iter(self.replica.paused_by_import(tenant).map(|task| task.id)) {
            while timers_left > 0 && self.skip_first_timer(tenant, task, until) {
                timers_left -= 1;
            }
        }

        let due = self.replica.due_executions(tenant, until).take(FIRES_PER_COMMAND_MAX);
        for id in Vec::from_iter(due.map(|open| open.id)) {
            let Some(open) = self.replica.executions.get(&id).cloned() else { continue };
            let cause = RequeueCause::WorkerLost { token: 0 };
            self.record(tenant, Event::TaskLost { task: open.task, execution: id, cause });
            self.continue_after(&open);
        }
        Ok(())
    }
}
