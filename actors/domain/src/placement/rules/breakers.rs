//! Circuit breaker transitions: on attempt results, on timers, and manual ones.

use std::sync::Arc;

use escapement_base::identifier::TenantId;
use escapement_base::limits::{BREAKERS_MAX, BREAKERS_PER_COMMAND_MAX};
use escapement_base::timestamp::Timestamp;

use crate::executions::failure::FailureClass;
use crate::executions::state::Execution;
use crate::messages::event::{Event, GiveUpCause, PlacementEvent};
use crate::messages::response::{Accepted, Rejection};
use crate::placement::BreakerState;
use crate::state::apply::{ApplyContext, check_limit};

/// Whether an event shows that the target succeeded or failed; `None` if it shows neither.
pub(crate) fn target_succeeded(event: &Event) -> Option<bool> {
    match event {
        Event::TaskCompleted { .. } => Some(true),
        Event::TaskFailed { ended, .. } | Event::TaskRetry { ended, .. }
            if ended.failure.is_some_and(FailureClass::is_unsent) =>
        {
            None
        }
        Event::TaskRetry { .. } | Event::TaskFailed { .. } => Some(false),
        // A queue timeout or execution timeout says nothing about the target.
        Event::TaskTimedOut { cause: GiveUpCause::ExecutionTimeout, .. } => None,
        Event::TaskTimedOut { ended: Some(ended), .. } => ended.failure.map(|_| false),
        _ => None,
    }
}

impl ApplyContext<'_> {
    /// Records the end of an attempt and its effect on the target's breaker.
    pub(crate) fn conclude(&mut self, open: &Execution, event: Event) {
        let tenant = open.tenant;
        let event = if open.id.is_step() { self.judge_try(open, event) } else { event };
        let succeeded = target_succeeded(&event);
        let event = self.replica.shard_mismatch(open, &event).unwrap_or(event);
        let guard = open.rules.claims.as_ref().and_then(|claims| claims.guard.as_ref());
        let state = guard
            .and_then(|guard| self.replica.queue.breaker(tenant, &guard.target))
            .map(|known| known.state);
        if matches!(event, Event::TaskCompleted { .. }) && !open.id.is_step() {
            self.record_passed_deadlines(tenant, open.task);
        }
        self.record(tenant, event);
        let (Some(guard), Some(succeeded)) = (guard, succeeded) else { return };
        let target = guard.target.clone();
        let failures = self.replica.queue.breaker(tenant, &target).map_or(0, |known| known.failures);
        let probed = state == Some(BreakerState::HalfOpen { probe: Some(open.id) });
        let closed = matches!(state, None | Some(BreakerState::Closed));
        let execution = Some(open.id);
        let change = if probed && succeeded {
            PlacementEvent::BreakerClosed { target, execution }
        } else if !succeeded && (probed || closed && failures >= guard.breaker.failure_threshold) {
            let until = Some(self.at.plus(guard.breaker.open_for));
            PlacementEvent::BreakerOpened { target, failures, execution, until }
        } else {
            return;
        };
        // The transition is automatic, so it is not attributed to the reporting client.
        self.as_scheduler(|step| step.record(tenant, Event::Placement(change)));
    }

    /// Moves breakers whose open period has ended to half-open.
    pub(crate) fn breakers_due(
        &mut self,
        due: &[(TenantId, Arc<str>, Timestamp)],
    ) -> Result<Accepted, Rejection> {
        check_limit("breakers in one command", due.len(), BREAKERS_PER_COMMAND_MAX)?;
        for (tenant, target, until) in due {
            let state = self.replica.queue.breaker(*tenant, target).map(|known| known.state);
            if state == Some(BreakerState::Open { until: Some(*until) }) && *until <= self.at {
                self.record(
                    *tenant,
                    Event::Placement(PlacementEvent::BreakerHalfOpened { target: target.clone() }),
                );
            }
        }
        Ok(Accepted::Done)
    }

    /// Opens or closes a breaker manually. A manually opened breaker stays open.
    pub(crate) fn set_breaker(&mut self, target: &Arc<str>, open: bool) -> Result<Accepted, Rejection> {
        let known = self.replica.queue.breaker(self.tenant, target);
        let (state, failures) =
            known.map_or((BreakerState::Closed, 0), |known| (known.state, known.failures));
        let target = target.clone();
        let execution = None;
        match (state, open) {
            (BreakerState::Open { until: None }, true) => {}
            (BreakerState::Closed, false) if failures == 0 => {}
            (_, true) => {
                let known = self.replica.queue.breakers_of(self.tenant).count();
                if known >= BREAKERS_MAX && self.replica.queue.breaker(self.tenant, &target).is_none() {
                    let limit = BREAKERS_MAX as u64;
                    return Err(Rejection::TooMany { what: "breakers".into(), limit });
                }
                let event = Event::Placement(PlacementEvent::BreakerOpened {
                    target,
                    failures,
                    execution,
                    until: None,
                });
                self.record(self.tenant, event);
            }
            (_, false) => self
                .record(self.tenant, Event::Placement(PlacementEvent::BreakerClosed { target, execution })),
        }
        Ok(Accepted::Done)
    }
}
