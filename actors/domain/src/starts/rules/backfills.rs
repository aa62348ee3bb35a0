//! Backfills: past instants that run in order, with limited concurrency. The remaining instants are in the
//! state, and the end of one run, with all steps of its chain, starts the next.
//!
//! A catch-up is a backfill of occurrences that have never run. Only the log knows which those are, so the proposer reads it.
//! Invariant: a catch-up is accepted only if its proposer has read the start of every backfill of its task.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::{CommandId, TaskId, TenantId};
use escapement_base::limits::{BACKFILL_CONCURRENCY_MAX, BACKFILL_INSTANTS_MAX, BACKFILLS_PER_TASK_MAX};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::state::{CancelCause, Execution, Occurrence};
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::starts::counting::{RunKind, RunRole};
use crate::starts::{BackfillValues, StartEvent, StartSource};
use crate::state::ClusterState;
use crate::state::accounts::{RUN_BYTES, size_of_value};
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::state::budget::Work;
use crate::state::evolve::not_handled;
use crate::state::footprint::{Counted, account};
use crate::tasks::parameters;
use crate::tasks::sealed::Sealed;
use crate::tenants::rules::shards::Transfer;
use crate::timers::rules::TaskKey;

/// One backfill that has not ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backfill {
    /// The backfill's tenant.
    pub tenant: TenantId,
    /// The task that is run.
    pub task: TaskId,
    /// The task's slot.
    pub slot: u32,
    /// When it was requested.
    pub started_at: Timestamp,
    /// The backfill's first and its last instant.
    pub range: (Timestamp, Timestamp),
    /// How many instants it has.
    pub total: u32,
    /// The maximum number of concurrent executions.
    pub concurrency: u32,
    /// How many of its executions are open.
    pub open: u32,
    /// Instants that are not run yet, oldest first.
    pub left: VecDeque<Timestamp>,
    /// The correlation ID of all of its executions.
    pub correlation_id: Arc<str>,
    /// Who started it.
    #[serde(with = "Since::<23>")]
    pub requested_by: Option<Arc<str>>,
    /// The values of its runs.
    #[serde(with = "Since::<24>")]
    pub values: BackfillValues,
}

footprint! {
    Backfill, 192 {
        tenant: tenant;
        heap: correlation_id, requested_by, values;
        flat: task, slot, started_at, range, concurrency, open;
        estimated: total = *total as usize * Timestamp::SIZE;
        free: left = "it keeps the room of `total` instants";
    }
}

impl Backfill {
    pub(crate) fn bytes(&self) -> usize {
        let BackfillValues { given, of_schedules, positions, dates, kind: _, is_again: _ } = &self.values;
        let values: usize = of_schedules.iter().map(|values| size_of_value(values.as_ref())).sum();
        RUN_BYTES
            + self.total as usize * size_of::<Timestamp>()
            + size_of_value(given.as_ref())
            + values
            + positions.len()
            + size_of_val(&dates[..])
    }

    fn started(&self) -> usize {
        (self.total as usize).saturating_sub(self.left.len())
    }

    /// The role of its next instant.
    pub(crate) fn next_role(&self) -> RunRole {
        let BackfillValues { ref dates, kind, is_again, .. } = self.values;
        RunRole { kind, dates: dates.get(self.started()).copied(), is_again, ..RunRole::default() }
    }

    /// The values of its next instant: those of the request, and then those of the instant's schedule.
    pub(crate) fn next_values(&self) -> Option<Sealed> {
        let BackfillValues { given, of_schedules, positions, .. } = &self.values;
        let position = positions.get(if Bug::MixedUpSchedules.is_planted() { 0 } else { self.started() });
        let of_schedule = position.and_then(|position| of_schedules.get(usize::from(*position))?.as_ref());

        let mut values = parameters::by_name(of_schedule);
        values.extend(parameters::by_name(given.as_ref()));
        parameters::sealed(values)
    }
}

/// The state of catch-ups, beyond that of their backfills.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CatchUps {
    /// The backfills that are catch-ups.
    running: BTreeSet<(TenantId, CommandId)>,
    /// The sequence at which each task last started a backfill or was restored.
    fences: Counted<TaskKey, u64>,
}

account! {
    CatchUps {
        counted: fences;
        free: running = "an entry is small beside its backfill";
    }
}

impl CatchUps {
    pub(crate) fn mark(&mut self, tenant: TenantId, backfill: CommandId) {
        self.running.insert((tenant, backfill));
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        self.running.extend(transfer.members(&source.running));
        self.fences.extend(transfer.entries(&source.fences));
    }

    fn source_of(&self, tenant: TenantId, backfill: CommandId) -> StartSource {
        if self.running.contains(&(tenant, backfill)) { StartSource::CatchUp } else { StartSource::Backfill }
    }
}

impl ClusterState {
    /// Invalidates the catch-ups of a task that were planned before a record.
    pub(crate) fn fence_catch_ups(&mut self, task: TaskId, record: &Record) {
        if self.has_start_rules() {
            self.catch_ups.fences.insert((record.header.tenant, task), record.header.sequence);
        }
    }

    /// Forgets the backfills of a deleted task. Its restoration sets a new fence.
    pub(crate) fn forget_backfills(&mut self, tenant: TenantId, task: TaskId) {
        for id in Vec::from_iter(self.backfills_of(task).map(|(id, _)| id)) {
            self.remove_backfill(id);
        }
        self.catch_ups.fences.remove(&(tenant, task));
    }

    pub(crate) fn insert_backfill(&mut self, id: CommandId, backfill: Backfill) {
        self.remove_backfill(id);
        self.accounts.backfills.add(backfill.tenant, backfill.bytes());
        self.backfills.insert(id, backfill);
    }

    pub(crate) fn set_backfill_values(&mut self, id: CommandId, values: &BackfillValues) {
        let Some(backfill) = self.backfills.get_mut(&id) else { return };
        let before = backfill.bytes();
        backfill.values = values.clone();
        self.accounts.backfills.replace(backfill.tenant, before, backfill.bytes());
    }

    fn remove_backfill(&mut self, id: CommandId) {
        if let Some(backfill) = self.backfills.remove(&id) {
            self.accounts.backfills.remove(backfill.tenant, backfill.bytes());
            self.catch_ups.running.remove(&(backfill.tenant, id));
        }
    }

    /// The backfills of a task that have not ended, oldest first.
    pub fn backfills_of(&self, task: TaskId) -> impl Iterator<Item = (CommandId, &Backfill)> {
        let of_task = move |(_, backfill): &(&CommandId, &Backfill)| backfill.task == task;
        self.backfills.iter().filter(of_task).map(|(id, backfill)| (*id, backfill))
    }

    /// How many runs of a backfill have not ended.
    #[must_use]
    pub fn open_runs_of(&self, id: CommandId) -> u32 {
        let in_steps = self.chains.runs_of_backfill(id).filter(|run| !self.executions.contains_key(run));
        let first = self.backfills.get(&id).map_or(0, |backfill| backfill.open);
        first.saturating_add(u32::try_from(in_steps.count()).unwrap_or(u32::MAX))
    }

    /// The backfills that can start an instant or end, because a run of a chain has ended.
    pub(crate) fn ready_backfills(&self) -> impl Iterator<Item = CommandId> {
        let is_ready = |(id, backfill): &(&CommandId, &Backfill)| {
            let allowed = if backfill.left.is_empty() { 1 } else { backfill.concurrency };
            self.supports(Capability::RunOrigins)
                && backfill.open < allowed
                && self.open_runs_of(**id) < allowed
                && !self.is_deferred(**id, backfill)
        };
        self.backfills.iter().filter(is_ready).map(|(id, _)| *id)
    }

    fn is_deferred(&self, id: CommandId, backfill: &Backfill) -> bool {
        let task =
            self.tasks.get(backfill.slot).filter(|_| self.has_start_rules() && !backfill.left.is_empty());
        task.is_some_and(|task| self.deferral(task, self.catch_ups.source_of(backfill.tenant, id)).is_some())
    }

    pub(crate) fn evolve_backfill(&mut self, record: &Record) {
        match &record.event {
            Event::BackfillStarted { slot, task, backfill, instants, concurrency } => {
                let Some((first, last)) =
                    instants.first().zip(instants.last()).asserted("a backfill has instants")
                else {
                    return;
                };
                let started = Backfill {
                    tenant: record.header.tenant,
                    task: *task,
                    slot: *slot,
                    started_at: record.header.at,
                    range: (*first, *last),
                    total: u32::try_from(instants.len()).unwrap_or(u32::MAX),
                    concurrency: *concurrency,
                    open: 0,
                    left: instants.iter().copied().collect(),
                    correlation_id: record.header.correlation_id.clone(),
                    requested_by: (self.supports(Capability::DeferredRequesters))
                        .then(|| record.header.actor.clone()),
                    values: BackfillValues::default(),
                };
                self.insert_backfill(*backfill, started);
                self.fence_catch_ups(*task, record);
            }
            Event::BackfillEnded { backfill, .. } => self.remove_backfill(*backfill),
            other => not_handled(other),
        }
    }

    /// Updates the backfill, if any, of an execution that was opened.
    pub(crate) fn backfill_execution_opened(&mut self, occurrence: Occurrence) {
        let Occurrence::Backfill { backfill, instant } = occurrence else { return };
        let Some(backfill) = self.backfills.get_mut(&backfill) else { return };
        backfill.open += 1;
        // A manually retried instant is not among the remaining ones.
        if backfill.left.front() == Some(&instant) {
            backfill.left.pop_front();
        }
    }

    /// An execution ended.
    pub(crate) fn backfill_execution_ended(&mut self, occurrence: Occurrence) {
        let Occurrence::Backfill { backfill, .. } = occurrence else { return };
        if let Some(backfill) = self.backfills.get_mut(&backfill) {
            backfill.open =
                backfill.open.checked_sub(1).asserted("an open execution is counted").unwrap_or(0);
        }
    }
}

impl ApplyContext<'_> {
    pub(crate) fn catch_up(
        &mut self,
        task: TaskId,
        instants: &[Timestamp],
        concurrency: u32,
        as_of: u64,
        values: &BackfillValues,
    ) -> Result<Accepted, Rejection> {
        let fence = self.replica.catch_ups.fences.get(&(self.tenant, task));
        if fence.is_some_and(|fence| *fence > as_of) && !Bug::RepeatedCatchUp.is_planted() {
            return Err(Rejection::Overtaken { since: Since });
        }
        self.backfill(StartSource::CatchUp, task, instants, concurrency, values)
    }

    /// The arguments are those of [`StartRequest::MakeUp`](crate::starts::StartRequest::MakeUp).
    pub(crate) fn make_up(
        &mut self,
        task: TaskId,
        instants: &[Timestamp],
        concurrency: u32,
        as_of: u64,
        values: &BackfillValues,
    ) -> Result<Accepted, Rejection> {
        check_limit("instants in one backfill", instants.len(), BACKFILL_INSTANTS_MAX)?;
        self.own_task(task)?;
        if values.kind != RunKind::Extra && !values.is_again {
            self.check_unclaimed(task, instants, as_of)?;
        }
        match self.client {
            Some(client) if instants.is_empty() => {
                Ok(Accepted::Backfill { backfill: client.command, total: 0 })
            }
            _ => self.backfill(StartSource::Backfill, task, instants, concurrency, values),
        }
    }

    pub(crate) fn backfill(
        &mut self,
        source: StartSource,
        task: TaskId,
        instants: &[Timestamp],
        concurrency: u32,
        values: &BackfillValues,
    ) -> Result<Accepted, Rejection> {
        check_limit("instants in one backfill", instants.len(), BACKFILL_INSTANTS_MAX)?;
        check_limit(
            "executions of a backfill at once",
            concurrency as usize,
            BACKFILL_CONCURRENCY_MAX as usize,
        )?;
        let slot = self.own_task(task)?.slot;
        self.check_start(self.own_task(task)?, StartSource::Retry, 1)?;
        let backfill = self.client.map(|client| client.command).ok_or(Rejection::NoSuchTask)?;
        let running = self.replica.backfills_of(task).count();
        check_limit("backfills of one task at a time", running + 1, BACKFILLS_PER_TASK_MAX)?;
        let total = u32::try_from(instants.len()).unwrap_or(u32::MAX);
        let ordered = instants.is_sorted_by(|one, next| one < next);
        let past = instants.last().is_some_and(|last| *last <= self.at);
        if !ordered || !past || concurrency == 0 {
            return Err(Rejection::Unreadable {
                detail: "a backfill is of instants of the past, in order".into(),
            });
        }
        if values.positions.is_empty() && self.own_task(task)?.definition_with_schedule_values().is_some() {
            // Its schedules got values after this was proposed, so the proposer repeats it.
            return Err(Rejection::Overdue { due: self.at });
        }

        let instants = instants.to_vec();
        self.record(self.tenant, Event::BackfillStarted { slot, task, backfill, instants, concurrency });
        if source == StartSource::CatchUp {
            self.record(self.tenant, StartEvent::CatchUp { task, backfill }.into());
        }
        if *values != BackfillValues::default() {
            self.record(
                self.tenant,
                StartEvent::BackfillValues { task, backfill, values: values.clone() }.into(),
            );
        }
        self.continue_backfill(backfill);
        Ok(Accepted::Backfill { backfill, total })
    }

    pub(crate) fn cancel_backfill(
        &mut self,
        task: TaskId,
        backfill: CommandId,
    ) -> Result<Accepted, Rejection> {
        self.own_task(task)?;
        let running = self.replica.backfills.get(&backfill).filter(|running| running.task == task);
        let left_out = running.ok_or(Rejection::NoSuchBackfill)?.left.len();
        let left_out = u32::try_from(left_out).unwrap_or(u32::MAX);
        let of_backfill = |open: &&Arc<Execution>| match open.occurrence {
            Occurrence::Backfill { backfill: other, .. } => other == backfill,
            _ => false,
        };
        let stopped: Vec<Event> = self
            .own_task(task)?
            .activity
            .open
            .iter()
            .filter_map(|id| self.replica.executions.get(id))
            .filter(of_backfill)
            .filter_map(|open| execution_rules::stop(open, CancelCause::Requested))
            .collect();
        self.record(self.tenant, Event::BackfillEnded { task, backfill, left_out });
        self.record_decision(self.tenant, stopped);
        for run in self.replica.chains.runs_of_backfill(backfill).collect::<Vec<_>>() {
            self.cancel_run(run).is_ok().asserted("an open run can be cancelled");
        }
        Ok(Accepted::Done)
    }

    /// Continues the backfills whose runs have ended.
    pub(crate) fn continue_backfills(&mut self) {
        if self.budget_left(Work::Backfills) == 0 {
            return;
        }
        let mut ready: Vec<CommandId> = self.replica.ready_backfills().collect();
        self.rotate(&mut ready);
        ready.into_iter().for_each(|id| self.continue_backfill(id));
    }

    /// Runs the next instants of a backfill up to its concurrency, and ends it when none is left.
    pub(crate) fn continue_backfill(&mut self, id: CommandId) {
        while let Some(backfill) = self.replica.backfills.get(&id)
            && self.budget_left(Work::Backfills) > 0
        {
            let tenant = backfill.tenant;
            let task = backfill.task;
            let open = self.replica.open_runs_of(id);
            let events = match backfill.left.front() {
                Some(instant) if open < backfill.concurrency => {
                    let Some(current) =
                        self.replica.tasks.get(backfill.slot).asserted("a backfill ends with its task")
                    else {
                        return;
                    };
                    self.decide_backfilled(
                        current,
                        self.replica.catch_ups.source_of(tenant, id),
                        id,
                        *instant,
                    )
                }
                None if open == 0 => vec![Event::BackfillEnded { task, backfill: id, left_out: 0 }],
                Some(_) | None => return,
            };
            if events.is_empty() {
                return;
            }
            self.metered(Work::Backfills, |step| step.record_decision(tenant, events));
        }
    }
}
