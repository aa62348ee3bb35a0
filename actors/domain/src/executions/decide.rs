//! Decisions about an execution: finish, retry, cancel, or revoke it from a lost worker.

use escapement_base::codec::Since;
use escapement_base::limits::RETRY_AFTER_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use super::retry::backoff;
use super::state::{CancelCause, Execution, Grant, Stage};
use super::waits::Wait;
use crate::executions::failure::{Failure, FailureClass};
use crate::messages::command::{AttemptOutcome, AttemptResult};
use crate::messages::event::{AttemptEnded, Event, GiveUpCause, RequeueCause};
use crate::tasks::definition::{Definition, Delivery};
use crate::tasks::scheduling_rules::Requirement;

/// Decides the outcome of a finished attempt.
///
/// A result under a fencing token that is not the running attempt's is refused, and the refusal is recorded.
#[must_use]
pub(crate) fn report(execution: &Execution, result: &AttemptResult, now: Timestamp) -> Event {
    let current = execution.grant().map(|grant| grant.token);
    if current != Some(result.token) {
        return Event::TaskResultRefused { execution: execution.id, token: result.token, current };
    }
    let ended = |failure| AttemptEnded {
        token: result.token,
        started_at: result.started_at,
        finished_at: result.finished_at,
        failure,
        error: None,
        failed_items: None,
        usage: result.usage,
        artifacts: result.artifacts.clone(),
        error_line: None,
    };
    let task = execution.task;
    let id = execution.id;
    match &result.outcome {
        AttemptOutcome::Succeeded(value) => {
            Event::TaskCompleted { task, execution: id, ended: ended(None), result: value.clone() }
        }
        AttemptOutcome::Cancelled => {
            let cause = execution.cancelling.unwrap_or(CancelCause::Requested);
            stopped(execution, cause, Some(ended(None)))
        }
        AttemptOutcome::HandedBack => revoked(execution, RequeueCause::HandedBack { token: result.token }),
        // An attempt that never started can be requeued under any delivery guarantee.
        AttemptOutcome::NotStarted => match execution.cancelling {
            Some(cause) => stopped(execution, cause, None),
            None => {
                let cause = RequeueCause::NotStarted { token: result.token };
                Event::TaskRequeued { task, execution: id, cause }
            }
        },
        AttemptOutcome::Failed(failure) => {
            let ended = AttemptEnded {
                error: Some(failure.error.clone()),
                failed_items: failure.failed_items.clone(),
                error_line: failure.error_line,
                ..ended(Some(failure.class))
            };
            failed(execution, ended, failure, now)
        }
        AttemptOutcome::TimedOut => {
            let failure = Failure { class: FailureClass::TimedOut, ..Failure::new("") };
            failed(execution, ended(Some(failure.class)), &failure, now)
        }
    }
}

/// Decides what follows a failed attempt: cancellation if it was requested, otherwise a retry if attempts
/// remain and the failure class is retryable.
fn failed(execution: &Execution, ended: AttemptEnded, failure: &Failure, now: Timestamp) -> Event {
    let task = execution.task;
    let id = execution.id;
    if let Some(cause) = execution.cancelling {
        return stopped(execution, cause, Some(ended));
    }
    let give_up = |ended, cause| match failure.class {
        FailureClass::TimedOut => Event::TaskTimedOut { task, execution: id, ended: Some(ended), cause },
        _ => Event::TaskFailed { task, execution: id, ended, result: failure.result.clone(), cause },
    };
    let retried = match &execution.rules.retry_on {
        Some(on) => on.covers(failure.class),
        None => !matches!(failure.class, FailureClass::Inputs | FailureClass::Permanent(_)),
    };
    if !retried {
        return give_up(ended, GiveUpCause::NotRetried);
    }
    let nth = execution.failures.saturating_add(1);
    if nth >= execution.rules.retry.max_attempts {
        return give_up(ended, GiveUpCause::AttemptsUsedUp);
    }
    if execution.rules.delivery == Delivery::AtMostOnce && !is_known_to_have_failed(execution, failure.class)
    {
        return give_up(ended, GiveUpCause::OutcomeUnknown);
    }
    let wait = backoff(&execution.rules.retry, id, nth);
    let retry_after = failure
        .retry_after
        .map(|requested| requested.min(RETRY_AFTER_MAX))
        .filter(|requested| *requested > wait);
    let until = now.plus(retry_after.unwrap_or(wait));
    Event::TaskRetry { task, execution: id, ended, until, retry_after }
}

/// Whether an attempt with this failure class certainly had no effect and is no longer running. A program was
/// killed, but a target that did not respond may still be working, and the outcome of an attempt that died is
/// unknown.
fn is_known_to_have_failed(execution: &Execution, class: FailureClass) -> bool {
    let is_remote = matches!(execution.rules.requirement.work(), Requirement::Http | Requirement::Queue(_));
    match class {
        // The host may be rebooting, or about to.
        FailureClass::TimedOut if execution.rules.requirement.reboots() => false,
        FailureClass::TimedOut | FailureClass::Connection => !is_remote,
        FailureClass::Died => false,
        _ => true,
    }
}

/// The final event of an execution whose cancellation was requested.
pub(crate) fn stopped(execution: &Execution, cause: CancelCause, ended: Option<AttemptEnded>) -> Event {
    let task = execution.task;
    let id = execution.id;
    match cause {
        CancelCause::OutOfTime if matches!(execution.rules.requirement, Requirement::Approval { .. }) => {
            Event::TaskTimedOut {
                task,
                execution: id,
                ended,
                cause: GiveUpCause::ApprovalExpired { since: Since },
            }
        }
        CancelCause::OutOfTime => {
            Event::TaskTimedOut { task, execution: id, ended, cause: GiveUpCause::ExecutionTimeout }
        }
        _ => Event::TaskCancelled { task, execution: id, cause, ended },
    }
}

/// Decides the outcome of an attempt whose worker is lost.
#[must_use]
pub(crate) fn lose(execution: &Execution, grant: &Grant) -> Event {
    revoked(execution, RequeueCause::WorkerLost { token: grant.token })
}

/// Decides the outcome of an attempt that was revoked from its worker or returned by it.
#[must_use]
pub(crate) fn revoked(execution: &Execution, cause: RequeueCause) -> Event {
    let task = execution.task;
    let id = execution.id;
    if let Some(cause) = execution.cancelling {
        return stopped(execution, cause, None);
    }
    let is_lent = execution.grant().is_some_and(|grant| grant.holder.lent().is_some());
    if execution.rules.delivery == Delivery::AtMostOnce || is_lent {
        return Event::TaskLost { task, execution: id, cause };
    }
    // Below format 16 no losses are counted and no definition has a limit of its own, so the limit is never
    // reached there.
    let losses = execution.losses.saturating_add(1);
    let limit = execution.rules.max_losses.unwrap_or(Definition::MAX_LOSSES);
    match cause.lost_token() {
        Some(token) if losses >= limit && !Bug::UnlimitedLosses.is_planted() => {
            let cause = RequeueCause::TooManyLosses { token, losses, since: Since };
            Event::TaskLost { task, execution: id, cause }
        }
        _ => Event::TaskRequeued { task, execution: id, cause },
    }
}

/// Cancels an execution: immediately if no worker holds it, otherwise once its worker confirms or its steps have ended. Returns
/// `None` if cancellation was already requested.
#[must_use]
pub(crate) fn stop(execution: &Execution, cause: CancelCause) -> Option<Event> {
    let task = execution.task;
    let id = execution.id;
    match &execution.stage {
        Stage::Running(_) | Stage::RunningSteps { .. } if execution.cancelling.is_some() => None,
        Stage::Running(_) | Stage::RunningSteps { .. } => {
            Some(Event::TaskCancelRequested { task, execution: id, cause })
        }
        Stage::Held | Stage::Queued | Stage::Retrying { .. } => Some(stopped(execution, cause, None)),
    }
}

/// Decides the effect of an expired timer. A proposal for an earlier wait, or one that comes too soon,
/// changes nothing.
#[must_use]
pub(crate) fn timer_expired(execution: &Execution, wait: Wait, now: Timestamp) -> Option<Event> {
    execution.waits().find(|(until, waits_for)| *waits_for == wait && *until <= now)?;
    let task = execution.task;
    let id = execution.id;
    match wait {
        Wait::Retry { .. } => {
            Some(Event::TaskRequeued { task, execution: id, cause: RequeueCause::RetryDue })
        }
        Wait::Queue { .. } => {
            let has_hosts = execution.rules.requirement.host().is_some_and(|needs| needs.selector.is_some());
            let cause =
                if has_hosts { GiveUpCause::HostWait { since: Since } } else { GiveUpCause::QueueTimeout };
            Some(Event::TaskTimedOut { task, execution: id, ended: None, cause })
        }
        Wait::Whole => stop(execution, CancelCause::OutOfTime),
    }
}
