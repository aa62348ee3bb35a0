//! An execution is retried exactly as often as its task specifies, with the specified delays. Users rely on
//! the maximum, on getting every retry, and on the backoff that protects the target.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::hosts::{AgentEvent, IfOffline};
use escapement_domain::messages::event::{AttemptEnded, Event, GiveUpCause, RequeueCause};
use escapement_domain::placement::lease::LeaseEvent;
use escapement_domain::tasks::definition::{Delivery, Retry};
use escapement_domain::tasks::scheduling_rules::{Requirement, SchedulingRules};

use super::opened_rules::OpenedRules;
use super::task_history::TaskHistories;
use crate::evidence::Evidence;

/// An execution's retry state, derived from the records.
struct RetryState {
    rules: Arc<SchedulingRules>,
    /// Attempts granted in total.
    attempts: u32,
    /// Attempts that failed since it was last opened.
    failures: u32,
    /// When the next retry is due.
    until: Option<Timestamp>,
}

#[derive(Default)]
struct RetryModel {
    rules: OpenedRules,
    open: BTreeMap<ExecutionId, RetryState>,
}

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut model = RetryModel::default();
    let mut found = Vec::new();
    for record in &evidence.records {
        let event = &record.event;
        let at = record.header.at;
        if let (Some(execution), Err(why)) = (event.execution(), model.read(event, at)) {
            found.push(format!("execution {execution}: {} of {at} {why}", event.name()));
        }
    }
    found
}

impl RetryModel {
    fn read(&mut self, event: &Event, now: Timestamp) -> Result<(), String> {
        let rules = self.rules.follow(event);
        match event {
            Event::TaskScheduled { execution, .. } => {
                self.open(*execution, rules, 0);
                Ok(())
            }
            Event::TaskReopened { execution, attempts, .. } => {
                self.open(*execution, rules, *attempts);
                Ok(())
            }
            Event::TaskCompleted { execution, .. } | Event::TaskCancelled { execution, .. } => {
                self.open.remove(execution);
                Ok(())
            }
            event => {
                let Some(state) = event.execution().and_then(|id| self.open.get_mut(&id)) else {
                    return Ok(());
                };
                state.apply(event, now)
            }
        }
    }

    fn open(&mut self, execution: ExecutionId, rules: Option<Arc<SchedulingRules>>, attempts: u32) {
        if let Some(rules) = rules {
            self.open.insert(execution, RetryState { rules, attempts, failures: 0, until: None });
        }
    }
}

impl RetryState {
    fn apply(&mut self, event: &Event, now: Timestamp) -> Result<(), String> {
        let limit = self.rules.retry.max_attempts;
        match event {
            Event::TaskStarted { attempt, .. } => {
                self.attempts += 1;
                let number = self.attempts;
                (*attempt == number)
                    .then_some(())
                    .ok_or_else(|| format!("is attempt {attempt}, not {number}"))
            }
            Event::TaskRetry { until, ended, retry_after, .. } => {
                self.failures += 1;
                self.until = Some(*until);
                let retryable = self.is_retryable(ended) && !self.may_have_been_done(ended);
                let failures = self.failures;
                if failures >= limit || !retryable {
                    return Err(format!(
                        "retries failure {failures} of {limit}, which is final: {:?}",
                        ended.failure
                    ));
                }
                let (shortest, longest) = delay_range(&self.rules.retry, failures);
                let (shortest, longest) = retry_after.map_or((shortest, longest), |asked| (asked.0, asked.0));
                let waited = until.0 - now.0;
                (shortest.cast_signed()..=longest.cast_signed())
                    .contains(&waited)
                    .then_some(())
                    .ok_or_else(|| format!("waits {waited} ms, not {shortest} to {longest}"))
            }
            Event::Agent(AgentEvent::Deferred { until, .. }, _) => {
                self.until = Some(*until);
                Ok(())
            }
            // The invariant `leased` checks that this ends a deferral, and no backoff.
            _ if matches!(event.lease_event(), Some((LeaseEvent::Offered(_), ..))) => {
                self.until = Some(now);
                Ok(())
            }
            Event::TaskRequeued { cause: RequeueCause::RetryDue, .. } => {
                let until = self.until.take();
                until
                    .is_some_and(|until| until <= now)
                    .then_some(())
                    .ok_or_else(|| format!("is too early: the retry was due at {until:?}"))
            }
            Event::TaskRequeued { cause, .. }
                if self.rules.requirement.reboots() && cause.lost_token().is_some() =>
            {
                Err("repeats a reboot".into())
            }
            Event::TaskFailed { ended, cause, .. } => self.give_up(Some(ended), *cause),
            Event::TaskTimedOut { ended, cause, .. } => self.give_up(ended.as_ref(), *cause),
            // The invariants `losses` and `independent` check these.
            Event::TaskLost {
                cause: RequeueCause::TooManyLosses { .. } | RequeueCause::Stalled { .. },
                ..
            } => Ok(()),
            Event::TaskLost { .. } => (self.rules.delivery == Delivery::AtMostOnce)
                .then_some(())
                .ok_or_else(|| "ends an at-least-once execution".to_owned()),
            _ => Ok(()),
        }
    }

    fn give_up(&self, ended: Option<&AttemptEnded>, cause: GiveUpCause) -> Result<(), String> {
        let failures = self.failures + 1;
        let limit = self.rules.retry.max_attempts;
        let fits = match cause {
            GiveUpCause::AttemptsUsedUp => failures == limit,
            GiveUpCause::NotRetried => ended.is_some_and(|ended| !self.is_retryable(ended)),
            GiveUpCause::ExecutionTimeout => self.rules.execution_timeout.is_some(),
            GiveUpCause::QueueTimeout => self.rules.queue_timeout.is_some(),
            // The first step of a rollout, which *host-steps* checks.
            GiveUpCause::HostUnavailable { .. }
                if ended.is_some_and(|ended| ended.failure == Some(FailureClass::Inputs)) =>
            {
                self.failures == 0
            }
            GiveUpCause::HostUnavailable { .. } => self.fails_without_host(),
            GiveUpCause::HostWait { .. } => self.rules.requirement.host().is_some(),
            GiveUpCause::NoPing { .. } => false,
            // *delivered* checks the filter.
            GiveUpCause::FilterFailed { .. } => self.failures == 0,
            GiveUpCause::Deadlock { .. } => self.rules.claims.is_some() || self.rules.is_workflow(),
            GiveUpCause::StepFailed { .. } | GiveUpCause::CalleeFailed { .. } => self.rules.is_workflow(),
            GiveUpCause::Rejected { .. } | GiveUpCause::ApprovalExpired { .. } => {
                matches!(self.rules.requirement, Requirement::Approval { .. })
            }
            // *silent-timeouts* checks when the cluster may do that. A timeout that the host reports is retried as usual.
            GiveUpCause::OutcomeUnknown
                if self.fails_without_host()
                    && ended.is_some_and(|it| it.failure == Some(FailureClass::TimedOut)) =>
            {
                true
            }
            GiveUpCause::OutcomeUnknown => ended.is_some_and(|ended| self.may_have_been_done(ended)),
        };
        fits.then_some(()).ok_or_else(|| format!("gives up for {cause:?} at failure {failures} of {limit}"))
    }

    /// Whether the execution is at-most-once and the attempt may have taken effect without reporting it.
    fn may_have_been_done(&self, ended: &AttemptEnded) -> bool {
        let elsewhere = matches!(self.rules.requirement.work(), Requirement::Http | Requirement::Queue(_));
        let unknown = match ended.failure {
            Some(FailureClass::TimedOut) if self.rules.requirement.reboots() => return true,
            Some(FailureClass::TimedOut | FailureClass::Connection) => elsewhere,
            class => class == Some(FailureClass::Died),
        };
        unknown && self.rules.delivery == Delivery::AtMostOnce
    }

    fn fails_without_host(&self) -> bool {
        self.rules.requirement.host().is_some_and(|needs| needs.if_offline == IfOffline::Fail)
    }

    /// Whether this failure class is retryable.
    fn is_retryable(&self, ended: &AttemptEnded) -> bool {
        match (&self.rules.retry_on, ended.failure) {
            (Some(on), Some(class)) => on.covers(class),
            (_, class) => class != Some(FailureClass::Inputs),
        }
    }
}

/// The minimum and maximum retry delay after this many failures, in ms.
fn delay_range(retry: &Retry, failures: u32) -> (u64, u64) {
    let limit = retry.max_delay.0;
    let grown = |wait: u64, _| (wait * u64::from(retry.multiplier_per_mille) / 1_000).min(limit);
    let wait = (1..failures).fold(retry.initial_delay.0.min(limit), grown);
    let reach = wait * u64::from(retry.jitter_per_mille) / 1_000;
    (wait - reach, (wait + reach).min(limit))
}
