//! Holds and enforced calendars. Both park a task's executions outside the queue, where their timeouts do not run.
//!
//! Invariants: an execution is parked exactly while [`ClusterState::hold_on`] names a hold, unless its task awaits a review.
//! Each grant checks that again. A calendar is closed before
//! anything is granted at or after the time until which it is known to be open.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::CalendarState;
use serde::{Deserialize, Serialize};

use crate::encoding::capability::Capability;
use crate::executions::state::Execution;
use crate::messages::event::{Event, PauseCause};
use crate::messages::response::{Accepted, Rejection};
use crate::starts::{Hold, StartEvent};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::footprint::account;
use crate::tasks::state::{PauseTerms, Phase, Task};
use crate::tenants::rules::shards::Transfer;
use crate::timers::rules::TaskKey;

/// The executions after which a record leaves the rest of a review to the next.
const REVIEWED_PER_RECORD: usize = 2_048;

/// The held tasks and the enforced calendars of all tenants.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Holds {
    tasks: BTreeSet<TaskKey>,
    calendars: BTreeMap<(TenantId, Arc<str>), CalendarState>,
    /// The earliest end of an open calendar.
    next_closing: Option<Timestamp>,
    /// The tasks whose holds have changed, each with the last execution of its backlog that has been parked or unparked since.
    reviews: BTreeMap<TaskKey, Option<ExecutionId>>,
}

account! {
    Holds {
        flat: next_closing;
        free:
            tasks = "covered by the fixed cost of a task",
            calendars = "an entry is small beside its calendar",
            reviews = "covered by the fixed cost of a task";
    }
}

impl Holds {
    fn update_next_closing(&mut self) {
        self.next_closing =
            self.calendars.values().filter(|state| state.is_open).map(|state| state.until).min();
    }

    pub(crate) fn forget_task(&mut self, task: TaskKey) {
        self.tasks.remove(&task);
        self.reviews.remove(&task);
    }

    pub(crate) fn has_reviews(&self) -> bool {
        !self.reviews.is_empty()
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.calendars.retain(|(owner, _), _| *owner != tenant);
        self.update_next_closing();
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        self.reviews.extend(transfer.entries(&source.reviews));
        self.tasks.extend(transfer.members(&source.tasks));
        self.calendars.extend(transfer.entries(&source.calendars));
        self.update_next_closing();
    }

    /// Ends the states that were planned under a clock that ran ahead.
    pub(crate) fn set_back(&mut self, to: Timestamp) {
        self.calendars.values_mut().for_each(|state| state.until = state.until.min(to));
        self.update_next_closing();
    }
}

impl ClusterState {
    /// Whether a task is paused with a hold.
    #[must_use]
    pub fn is_held(&self, task: &Task) -> bool {
        task.paused.is_some() && self.holds.tasks.contains(&(task.tenant, task.id))
    }

    /// The enforced calendars of all tenants.
    pub fn enforced_calendars(&self) -> impl Iterator<Item = (TenantId, &Arc<str>, CalendarState)> {
        self.holds.calendars.iter().map(|((tenant, name), state)| (*tenant, name, *state))
    }

    /// The state of a calendar, if it is enforced.
    #[must_use]
    pub fn calendar_state(&self, tenant: TenantId, name: &Arc<str>) -> Option<CalendarState> {
        self.holds.calendars.get(&(tenant, name.clone())).copied()
    }

    /// The enforced calendar that forbids a task for longest, and until when that is known.
    #[must_use]
    pub fn closed_calendar<'t>(&self, task: &'t Task) -> Option<(&'t Arc<str>, Timestamp)> {
        let closed = |name: &'t Arc<str>| {
            let state = self.calendar_state(task.tenant, name)?;
            (!state.is_open).then_some((name, state.until))
        };
        task.rules.calendars.iter().filter_map(closed).max_by_key(|(_, until)| *until)
    }

    pub(crate) fn hold_on_task(&self, task: &Task, overrides: bool) -> Option<Hold> {
        if self.is_held(task) && !Bug::IgnoredHold.is_planted() {
            return Some(Hold::Paused);
        }
        let (name, until) = self.closed_calendar(task).filter(|_| !overrides)?;
        (!Bug::IgnoredCalendar.is_planted()).then(|| Hold::Calendar { name: name.clone(), until })
    }

    /// Why an open execution may not begin, or may not have its next attempt.
    #[must_use]
    pub fn hold_on(&self, open: &Execution) -> Option<Hold> {
        let task = || self.tasks.get(open.slot).filter(|task| task.id == open.task);
        if open.awaits_retry() {
            let is_kept = self.supports(Capability::RetryRules)
                && self.is_held(task()?)
                && !Bug::UnheldRetry.is_planted()
                && (!open.id.is_step() || self.workflow_run(open.run())?.has_implicit_steps());
            return is_kept.then_some(Hold::Paused);
        }
        if open.id.is_step() || open.has_begun() || open.is_delayed() {
            return None;
        }
        self.hold_on_task(task()?, open.options().override_reason.is_some())
    }

    /// Applies the present holds to retries, in the format that introduces that rule.
    pub(crate) fn review_holds_for_retries(&mut self) {
        if self.supports(Capability::RetryRules) {
            self.holds.reviews.extend(self.holds.tasks.iter().map(|task| (*task, None)));
        }
    }

    /// Whether a calendar keeps an execution from beginning.
    pub(super) fn is_frozen(&self, task: &Task, open: &Execution) -> bool {
        self.closed_calendar(task).is_some() && !open.has_begun() && open.options().override_reason.is_none()
    }

    pub(crate) fn set_held(&mut self, task: TaskKey, is_held: bool) {
        let has_changed =
            if is_held { self.holds.tasks.insert(task) } else { self.holds.tasks.remove(&task) };
        if has_changed {
            self.update_parking_of(task);
        }
    }

    /// Sets the state of a calendar; `None` if it is not enforced.
    pub(crate) fn set_calendar_state(
        &mut self,
        tenant: TenantId,
        name: &Arc<str>,
        state: Option<CalendarState>,
    ) {
        let key = (tenant, name.clone());
        let before = match state {
            Some(state) => self.holds.calendars.insert(key, state),
            None => self.holds.calendars.remove(&key),
        };
        self.holds.update_next_closing();
        if before.is_none_or(|it| it.is_open) == state.is_none_or(|it| it.is_open) {
            return;
        }

        let count = usize::try_from(self.calendars.users(tenant, name)).unwrap_or(usize::MAX);
        let users =
            self.tasks_of(tenant, None).filter(|task| task.rules.calendars.contains(name)).take(count);
        let busy: Vec<_> =
            users.filter(|task| self.open_count(task) > 0).map(|task| ((tenant, task.id), None)).collect();
        self.holds.reviews.extend(busy);
        self.review_parking(tenant);
    }

    pub(crate) fn update_parking_of(&mut self, task: TaskKey) {
        if self.has_start_rules() {
            self.holds.reviews.insert(task, None);
            self.review_parking(task.0);
        }
    }

    /// Parks or unparks the next executions of a tenant's tasks whose holds have changed.
    pub(super) fn review_parking(&mut self, tenant: TenantId) {
        let mut reviewed = Vec::new();
        while reviewed.len() < REVIEWED_PER_RECORD
            && let Some((&key, &after)) =
                self.holds.reviews.range((tenant, TaskId(0))..=(tenant, TaskId(u128::MAX))).next()
        {
            if let Some(task) = self.task(key.0, key.1).filter(|_| after.is_none()) {
                let listed = self.open_before_backlog(task).copied();
                reviewed.extend(listed.flat_map(|id| self.retrying_actions(id).chain([id])));
            }
            let batch: Vec<_> = self.backlogs.after(key, after).take(REVIEWED_PER_RECORD).collect();
            if batch.len() == REVIEWED_PER_RECORD {
                self.holds.reviews.insert(key, batch.last().copied());
            } else {
                self.holds.reviews.remove(&key);
            }
            reviewed.extend(batch);
        }
        for id in reviewed {
            self.update_parking(id);
            self.review_held_run(id);
        }
    }

    /// Whether a hold keeps the timeouts of an execution from running.
    #[must_use]
    pub fn are_timeouts_suspended(&self, open: &Execution) -> bool {
        self.queue.is_parked(open) || self.holds.has_reviews() && self.hold_on(open).is_some()
    }

    /// Parks an execution or returns it to the queue, after a change of it or of its holds.
    pub(crate) fn update_parking(&mut self, id: ExecutionId) {
        // Called for every grant, and most clusters hold nothing.
        if self.holds.tasks.is_empty() && self.holds.calendars.is_empty() && !self.queue.has_parked() {
            return;
        }
        let Some(open) = self.executions.get(&id) else { return };

        self.accounts.queues.remove(open, &self.queue);
        if self.hold_on(open).is_some() {
            self.queue.park(open);
        } else if self.queue.unpark(open)
            && let Some(open) = self.executions.get_mut(&id)
        {
            Arc::make_mut(open).restart_timeouts(self.logged);
        }
        if let Some(open) = self.executions.get(&id) {
            self.accounts.queues.add(open, &self.queue);
        }
    }
}

impl ApplyContext<'_> {
    /// Continues the reviews of one tenant.
    pub(crate) fn continue_parking(&mut self) {
        let reviews = &self.replica.holds.reviews;
        let first_from = |tenant| reviews.range((TenantId(tenant), TaskId(0))..).next().map(|(key, _)| key.0);
        let mut tenants: Vec<_> =
            std::iter::successors(first_from(0), |tenant| first_from(tenant.0 + 1)).collect();
        self.rotate(&mut tenants);
        if let Some(tenant) = tenants.first() {
            self.record(*tenant, StartEvent::HoldsApplied(None).into());
        }
    }

    /// Parks an execution whose grant comes before its review. Returns whether it did.
    pub(crate) fn park_if_held(&mut self, id: ExecutionId) -> bool {
        if !self.replica.holds.has_reviews() {
            return false;
        }
        let held = self.replica.executions.get(&id).filter(|open| self.replica.hold_on(open).is_some());
        let Some(tenant) = held.map(|open| open.tenant) else { return false };
        self.as_scheduler(|step| step.record(tenant, StartEvent::HoldsApplied(Some(id)).into()));
        true
    }

    pub(super) fn hold_task(&mut self, task: TaskId, terms: &PauseTerms) -> Result<Accepted, Rejection> {
        let current = self.own_task(task)?;
        // Its last executions may not have begun.
        let accepted = if current.phase() == Phase::Finished && self.replica.open_count(current) > 0 {
            let Task { slot, version, .. } = *current;
            self.record(
                self.tenant,
                Event::TaskPaused { slot, task, cause: PauseCause::Requested, terms: terms.clone() },
            );
            Accepted::Task { task, version }
        } else {
            self.pause(task, terms)?
        };

        if !self.replica.is_held(self.own_task(task)?) {
            self.record(self.tenant, StartEvent::Held(task).into());
        }
        Ok(accepted)
    }

    pub(super) fn plan_calendar(
        &mut self,
        tenant: TenantId,
        name: &Arc<str>,
        version: u32,
        state: CalendarState,
    ) {
        let is_current =
            self.replica.calendars.get(tenant, name).is_some_and(|stored| stored.version == version);
        let differs =
            self.replica.holds.calendars.get(&(tenant, name.clone())).is_some_and(|known| *known != state);
        if is_current && differs && state.until > self.at && !self.is_outdated {
            self.record_calendar_state(tenant, name.clone(), state);
        }
    }

    /// Closes the calendars that are no longer known to be open.
    pub(crate) fn close_calendars(&mut self) {
        if self.replica.holds.next_closing.is_none_or(|closing| closing > self.at) {
            return;
        }
        let ended =
            self.replica.enforced_calendars().filter(|(.., state)| state.is_open && state.until <= self.at);
        for (tenant, name) in Vec::from_iter(ended.map(|(tenant, name, _)| (tenant, name.clone()))) {
            self.record_calendar_state(tenant, name, CalendarState::new(false, self.at));
        }
    }

    fn record_calendar_state(&mut self, tenant: TenantId, name: Arc<str>, state: CalendarState) {
        // A record would extend a hash chain that is moving.
        if self.replica.tenant_name(tenant).is_some_and(|it| self.replica.check_resident(it).is_ok()) {
            self.as_scheduler(|step| {
                step.record(tenant, StartEvent::Calendar { name: name.clone(), state }.into())
            });

            if !state.is_open && self.replica.queue.has_parked() {
                let has_rivals =
                    |task: &&Task| task.activity.open.len() > 1 && task.rules.calendars.contains(&name);
                let tasks = Vec::from_iter(
                    self.replica.tasks_of(tenant, None).filter(has_rivals).map(|task| task.id),
                );
                tasks.into_iter().for_each(|task| self.overtake_parked((tenant, task)));
            }
        }
    }
}
