//! Decisions about timers: setting, cancelling and firing them.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::FIRES_PER_COMMAND_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Stamp, Timestamp};

use crate::messages::event::{Event, SkipReason};
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::starts::StartSource;
use crate::starts::rules::decision::Start;
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;
use crate::timers::{
    DueTime, KEY_BYTES_MAX, NewTimer, PENDING_MAX, SETS_PER_COMMAND_MAX, Timer, TimerEvent, TimerId,
    TimerOrigin, TimerRejection, TimerRequest, TimerResponse,
};

/// Bytes of records after which a command fires no more timers.
const FIRED_BYTES_MAX: usize = 1024 * 1024;

impl ClusterState {
    /// Skips some of the timers that were due before a restore, as the entry at `index`: the original cluster may have
    /// fired or cancelled them. Returns the records; there are none when it is done.
    pub fn skip_overdue_timers(&mut self, index: u64, stamp: Stamp) -> Vec<Record> {
        let mut records = Vec::new();
        let mut step = ApplyContext::new(self, index, stamp, None, &mut records);
        for _ in 0..FIRES_PER_COMMAND_MAX {
            let first = step.replica.unblocked_timers(None).next().filter(|(at, _)| *at < step.at);
            let Some((_, task)) = first else { break };
            let Some(start) = step.replica.first_timer(task).asserted("a listed task has a timer") else {
                break;
            };
            step.record(task.tenant, start.skipped(task, SkipReason::Missed));
        }
        records
    }

    /// The start that a task's first timer requests.
    fn first_timer(&self, task: &Task) -> Option<Start> {
        let timer = self.pending_timers(task.tenant, task.id)?.first()?;
        let mut start = Start::new(StartSource::Timer, task, timer.id().occurrence(), timer.id().at);
        let binding = start.binding_mut();
        binding.parameters = timer.parameters().map(|text| Sealed::in_clear(text.into()));
        binding.timer = Some(TimerOrigin { key: timer.key().into(), set_by: timer.set_by().into() });
        Some(start)
    }
}

impl ApplyContext<'_> {
    pub(crate) fn timer(&mut self, request: &TimerRequest) -> Result<Accepted, Rejection> {
        match request {
            TimerRequest::Set { task, timers } => self.set_timers(*task, timers),
            TimerRequest::Cancel { task, key } => self.cancel_timer(*task, key),
            TimerRequest::Fire { until } => Ok(self.fire_timers(self.at.min(*until))),
            TimerRequest::Change { task, replaces, timer, .. } => self.change_timer(*task, *replaces, timer),
        }
    }

    /// Records a task's first timer as missed if it was due by `until`, and returns whether it was.
    pub(crate) fn skip_first_timer(&mut self, tenant: TenantId, task: TaskId, until: Timestamp) -> bool {
        let first = self.replica.pending_timers(tenant, task).and_then(|pending| pending.first());
        if first.is_none_or(|timer| timer.id().at > until) {
            return false;
        }
        let Some(task) = self.replica.task(tenant, task).asserted("timers end with their task") else {
            return false;
        };
        let Some(start) = self.replica.first_timer(task).asserted("the timer was just found") else {
            return false;
        };
        self.record(tenant, start.skipped(task, SkipReason::Missed));
        true
    }

    /// Rejects an update that would leave pending timers without their trigger.
    pub(crate) fn check_timers_kept(&self, task: TaskId, rules: &SchedulingRules) -> Result<(), Rejection> {
        match self.replica.pending_timers(self.tenant, task) {
            Some(pending) if !rules.has_timers => {
                Err(Rejection::Timer(TimerRejection::Pending { count: pending.count() as u64 }, Since))
            }
            _ => Ok(()),
        }
    }

    fn pending_timer(&self, task: TaskId, key: &str) -> Option<&Timer> {
        self.replica.pending_timers(self.tenant, task)?.get(key)
    }

    fn last_sequence(&self) -> u64 {
        self.replica.tenants.get(self.tenant.0 as usize).map_or(0, |tenant| tenant.head.sequence)
    }

    fn set_timers(&mut self, task: TaskId, timers: &[NewTimer]) -> Result<Accepted, Rejection> {
        if !self.own_task(task)?.rules.has_timers {
            return Err(Rejection::Timer(TimerRejection::WrongTrigger, Since));
        }
        self.require_enabled_owner(task)?;
        check_limit("timers in one command", timers.len(), SETS_PER_COMMAND_MAX)?;
        check_limit("pending timers", self.replica.timers.count + timers.len(), PENDING_MAX)?;
        check_limit("bytes in a subject", self.owner().len(), u16::MAX.into())?;
        timers
            .iter()
            .try_for_each(|new| check_limit("bytes in a timer's key", new.key.len(), KEY_BYTES_MAX))?;
        let mut response = TimerResponse::default();
        for NewTimer { key, due, max_delay, parameters } in timers.iter().cloned() {
            let pending = self.pending_timer(task, &key);
            let (replaces, first_set_at) =
                (pending.map(Timer::id), pending.map_or(self.at, Timer::first_set_at));
            let wanted = match due {
                DueTime::At(at) => at.max(self.at),
                DueTime::In(delay) => self.at.plus(delay),
            };
            let max_delay = max_delay.filter(|_| !Bug::EndlessDebounce.is_planted());
            let at = max_delay.map_or(wanted, |delay| wanted.min(first_set_at.plus(delay)));
            self.record(
                self.tenant,
                Event::Timer(TimerEvent::Set { task, key, at, parameters, replaces }, Since),
            );
            response.replaced += u32::from(replaces.is_some());
            response.last = Some((TimerId { sequence: self.last_sequence(), at }, first_set_at));
        }
        Ok(Accepted::Timers(response, Since))
    }

    fn change_timer(&mut self, task: TaskId, replaces: u64, timer: &NewTimer) -> Result<Accepted, Rejection> {
        self.own_task(task)?;
        if self.pending_timer(task, &timer.key).is_none_or(|pending| pending.id().sequence != replaces) {
            return Err(Rejection::Timer(TimerRejection::NotPending { as_of: self.last_sequence() }, Since));
        }
        self.set_timers(task, std::slice::from_ref(timer))
    }

    fn cancel_timer(&mut self, task: TaskId, key: &Arc<str>) -> Result<Accepted, Rejection> {
        self.own_task(task)?;
        let Some(timer) = self.pending_timer(task, key).map(Timer::id) else {
            return Err(Rejection::Timer(TimerRejection::NotPending { as_of: self.last_sequence() }, Since));
        };
        self.record(
            self.tenant,
            Event::Timer(TimerEvent::Cancelled { task, key: key.clone(), timer }, Since),
        );
        Ok(Accepted::Done)
    }

    fn fire_timers(&mut self, until: Timestamp) -> Accepted {
        let (mut fired, mut bytes, mut position) = (0, 0, None);
        while (fired as usize) < FIRES_PER_COMMAND_MAX && bytes < FIRED_BYTES_MAX {
            // A fire unblocks no task, so the blocked ones are passed only once.
            let mut due = self.replica.unblocked_timers(position).take_while(|(at, _)| *at <= until);
            let first = due.find(|(_, task)| self.can_afford_start(task));
            drop(due);
            let Some((at, task)) = first else { break };
            let Some(start) = self.replica.first_timer(task).asserted("a listed task has a timer") else {
                break;
            };
            position = Some((at, (task.tenant, task.id)));
            let budget = self.replica.start_budget(task);
            self.record_start(task.tenant, budget, self.decide_start(task, start).into_events());
            fired += 1;
            bytes += self.recorded().last().map_or(0, |record| record.body.len());
        }
        Accepted::Settled { fired, passed_over: 0, ignored: 0 }
    }
}
