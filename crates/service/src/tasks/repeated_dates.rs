//! Keeps a new schedule from repeating a date that has had its occurrence, whatever became of that.
//!
//! Only the ledger has the occurrences, so the update carries the times that must not run, as [`Cover`]s.

use std::ops::RangeInclusive;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::command::Cover;
use escapement_domain::monitoring::ledger::Verdict;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::{SchedulingRules, Timing};
use escapement_domain::tasks::state::Task;

use super::TaskService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

impl<'a> TaskService<'a> {
    /// The times that must not run if `new` replaces a task's definition.
    #[boxed('a)]
    pub(super) async fn covers(
        self,
        caller: &Caller,
        id: TaskId,
        new: &Definition,
    ) -> Result<Vec<Cover>, ServiceError> {
        let Some((task, before, after)) = self.rescheduled(caller, id, new) else { return Ok(Vec::new()) };
        let now = self.now();
        let find = move || {
            let due = before.dates_due_again(&after, now);
            Vec::from_iter(due.map(|(date, cover)| (date, before.span_of(date), cover)))
        };

        let mut covers = Vec::new();
        for (date, (first, last), cover) in self.evaluate(caller, find).await {
            self.await_applied_history().await?;
            let entries = self.ledger_service().verdicts(caller.tenant(), id, date..=date)?.entries;
            let listed = entries.iter().find(|it| it.at <= now && it.verdict() != Verdict::Excused);
            let undecided = || self.deps.replica.read(|state| undecided(state, &task, first..=last));
            covers.extend(listed.map(|it| it.at).or_else(undecided).map(|by| Cover { by, ..cover }));
        }
        Ok(covers)
    }

    /// A task with its present and its new schedule, if `new` changes its recurring trigger.
    fn rescheduled(
        self,
        caller: &Caller,
        id: TaskId,
        new: &Definition,
    ) -> Option<(Task, Timetable, Timetable)> {
        let (task, calendars) = self.find_task_with_calendars(caller.tenant(), id)?;
        if task.rules.timing != Timing::Recurring
            || !self.deps.replica.supports(Capability::RunRoles)
            || task.definition.open_definition().ok()?.trigger == new.trigger
        {
            return None;
        }

        // A monitor's job runs elsewhere, so it is expected at its new time.
        let is_monitor = self.deps.replica.read(|state| state.monitors().get(task.tenant, id).is_some());
        let rules = SchedulingRules::of(new);
        if is_monitor || rules.timing != Timing::Recurring {
            return None;
        }

        let new_calendars = self.deps.replica.read(|state| {
            let stored = rules.calendars.iter().map(|name| state.calendars().get(task.tenant, name));
            stored.map(|it| Some(it?.calendar.clone())).collect::<Option<Vec<_>>>()
        })?;
        let before = Timetable::of(&task, calendars).ok()?;
        let after = Timetable::compile(new, id, task.created_at, new_calendars).ok()?;
        Some((task, before, after))
    }
}

/// An occurrence that may have started on a host that has not reported it, or that can start before the update applies.
fn undecided(state: &ClusterState, task: &Task, times: RangeInclusive<Timestamp>) -> Option<Timestamp> {
    let lent = state.loan_of(task).into_iter().flat_map(|(_, loan)| &loan.pending).map(|it| it.at);
    let next = task.next.filter(|at| task.paused.is_none() && !task.activity.overrides.contains_key(at));
    lent.chain(next).find(|at| times.contains(at))
}
