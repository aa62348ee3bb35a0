//! Applies [the rules of counting](crate::starts::counting): gives each run its role, and rejects requests that another has overtaken.
//!
//! Invariant: of two requests that have both found an occurrence without a closure, only the first is accepted.

use escapement_base::codec::Since;
use escapement_base::day::Day;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::executions::inputs::StartOptions;
use crate::executions::state::Occurrence;
use crate::messages::command::Reopening;
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::messages::response::Rejection;
use crate::starts::counting::{Closure, RunDates, RunKind, RunRole};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::tasks::scheduling_rules::Timing;
use crate::tasks::state::Task;

/// The key under which `ClusterState::reopened` has the latest claim on an occurrence. No command has this id.
fn claim_of(task: TaskId, at: Timestamp) -> ExecutionId {
    Occurrence::Backfill { backfill: CommandId(0), instant: at }.execution_id(task, at)
}

/// The time under which the ledger lists the occurrence of an execution. For a moved one, that is its new time.
fn claimed_time(role: RunRole, occurrence: Occurrence, scheduled_at: Timestamp) -> Option<Timestamp> {
    role.occurrence_time(occurrence, scheduled_at).map(|_| scheduled_at)
}

impl ClusterState {
    /// Whether the start of a run must have its dates. See [`RunRole::dates`].
    fn records_dates(&self, task: &Task, dates: RunDates, scheduled_at: Timestamp) -> bool {
        let is_needed = dates != Day::in_utc(scheduled_at).into()
            || task.rules.requirement.is_program()
            || task.rules.is_workflow()
            || task.definition.may_use(Capability::Scripts)
            || self.chains.graph().is_awaited(task.tenant, task.id)
            || self.by_date.dependents((task.tenant, task.id)).next().is_some();
        is_needed && self.supports(Capability::RunRoles) && !Bug::UnrecordedDate.is_planted()
    }

    /// Gives the run that a fire opens the dates that its proposer has found.
    pub(crate) fn date_occurrence(&self, task: &Task, dates: RunDates, event: &mut Event) {
        if let Event::TaskScheduled { scheduled_at, binding, .. }
        | Event::TaskSkipped { scheduled_at, binding, .. } = event
            && self.records_dates(task, dates, *scheduled_at)
        {
            RunRole { dates: Some(dates), ..RunRole::of(binding.as_deref()) }.store(binding);
        }
    }

    /// Completes the role of a run that an event opens or skips. Its values are judged when they are bound.
    pub(crate) fn assign_role(&self, task: &Task, event: &mut Event) {
        let (Event::TaskScheduled { execution, occurrence, scheduled_at, binding, .. }
        | Event::TaskSkipped { execution, occurrence, scheduled_at, binding, .. }) = event
        else {
            return;
        };
        if execution.is_step() || !self.supports(Capability::RunRoles) {
            return;
        }

        let mut role = RunRole::of(binding.as_deref());
        let caller = binding.as_ref().and_then(|binding| self.executions.get(&binding.caller.as_ref()?.run));
        if let Some(origin) = self.chains.origin_of(*occurrence) {
            role = RunRole {
                is_dated_step: RunRole::default().counts_for_date(origin.occurrence),
                ..origin.role
            };
        } else if let Some(caller) = caller {
            role = RunRole { is_dated_step: false, ..caller.role() };
        } else if let Some(date) = occurrence.date() {
            role = self.role_of_join((task.tenant, task.id), date);
        } else if let Some(inherited) = self.chains.inherited_role(task.id, *occurrence) {
            role = inherited;
        } else if task.rules.timing == Timing::Unscheduled && task.rules.after.is_none() {
            // Only a schedule or a predecessor can give a task a zone.
            role.dates.get_or_insert(Day::in_utc(*scheduled_at).into());
        }

        if role.kind == RunKind::Regular && StartOptions::of(binding.as_deref()).hosts.is_some() {
            role.kind = RunKind::Extra;
        }
        let is_for_date =
            matches!(occurrence, Occurrence::Backfill { .. }) && !Bug::UnrecordedDate.is_planted();
        role.dates.take_if(|dates| !is_for_date && !self.records_dates(task, *dates, *scheduled_at));
        role.store(binding);
    }

    /// Remembers that a record repeats or resolves an occurrence, for as long as its command is remembered.
    pub(crate) fn note_claim(&mut self, record: &Record) {
        let (task, at) = match &record.event {
            Event::TaskScheduled {
                task,
                occurrence: occurrence @ Occurrence::Backfill { .. },
                scheduled_at,
                binding,
                ..
            }
            | Event::TaskReopened { task, occurrence, scheduled_at, binding, .. } => {
                (*task, claimed_time(RunRole::of(binding.as_deref()), *occurrence, *scheduled_at))
            }
            Event::Resolved { task, at, .. } => (*task, Some(*at)),
            _ => return,
        };
        let Some(at) = at.filter(|_| self.supports(Capability::RunRoles)) else { return };
        self.reopened.insert(claim_of(task, at), (record.header.log_index, record.header.at));

        // A backfill has set its fence when it began. A start for a date has no such record.
        if let Event::TaskScheduled { occurrence: Occurrence::Backfill { backfill, .. }, .. } = &record.event
            && !self.backfills.contains_key(backfill)
        {
            self.fence_catch_ups(task, record);
        }
    }

    fn waits_in_backfill(&self, task: TaskId, at: Timestamp) -> bool {
        self.backfills_of(task)
            .any(|(_, it)| it.values.kind != RunKind::Extra && it.left.binary_search(&at).is_ok())
    }

    /// The regular work on a task's occurrences that is under way, by the time of the occurrence.
    #[must_use]
    pub fn work_under_way(&self, task: &Task) -> Vec<(Timestamp, Closure)> {
        let backfills = self.backfills_of(task.id).filter(|(_, it)| it.values.kind != RunKind::Extra);
        let waiting = backfills.flat_map(|(_, it)| &it.left).map(|at| (*at, Closure::UnderWay(None)));
        let open = self.open_before_backlog(task).filter_map(|id| self.execution(*id)).filter_map(|open| {
            let at = open.role().occurrence_time(open.occurrence, open.scheduled_at)?;
            Some((at, Closure::UnderWay(Some(open.id))))
        });
        waiting.chain(open).collect()
    }

    /// Whether a step of a chain is left out, because it was resolved or a run for its date has done its work or is doing it.
    pub(crate) fn is_step_closed(&self, task: &Task, at: Timestamp) -> bool {
        let mut open = task.activity.open.iter().filter_map(|id| self.execution(*id));
        self.supports(Capability::RunRoles)
            && (self.by_date.is_closed((task.tenant, task.id), at)
                || open.any(|open| open.scheduled_at == at && open.makes_up()))
    }

    fn is_claimed_since(&self, task: TaskId, at: Timestamp, as_of: u64) -> bool {
        let is_claimed = self.reopened.get(&claim_of(task, at)).is_some_and(|(index, _)| *index > as_of);
        (is_claimed || self.waits_in_backfill(task, at)) && !Bug::IgnoredClaim.is_planted()
    }
}

impl ApplyContext<'_> {
    /// Rejects a request whose proposer has found no closure for these occurrences at the log index `as_of`, if one
    /// of them may have one now. The proposer then looks again.
    pub(crate) fn check_unclaimed(
        &self,
        task: TaskId,
        times: &[Timestamp],
        as_of: u64,
    ) -> Result<(), Rejection> {
        match times.iter().any(|at| self.replica.is_claimed_since(task, *at, as_of)) {
            true => Err(Rejection::Overtaken { since: Since }),
            false => Ok(()),
        }
    }

    /// As [`Self::check_unclaimed`], for a retry.
    pub(crate) fn check_retry_unclaimed(&self, ended: &Reopening) -> Result<(), Rejection> {
        let role = RunRole::of(ended.binding.as_deref());
        let at = claimed_time(role, ended.occurrence, ended.scheduled_at);
        let is_guarded = self.replica.supports(Capability::RunRoles) && !role.is_again;
        match at.is_some_and(|at| is_guarded && self.replica.is_claimed_since(ended.task, at, ended.as_of)) {
            true => Err(Rejection::Outdated),
            false => Ok(()),
        }
    }
}
