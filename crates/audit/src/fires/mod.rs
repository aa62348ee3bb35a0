//! Proof of schedule: every occurrence that a task should have fired, and its outcome, from the event log
//! alone.
//!
//! The definitions, calendars, manual overrides, pauses and deletions in the log determine the expected
//! occurrences; its fires, skips and misses give their outcomes. Invariant: each occurrence of a definition
//! during its validity is reported once, whatever the log contains or omits; so is each time that an
//! occurrence was moved to, and each fire that no definition called for.
//!
//! Does not contain: the scheduler's logic for what is due. No code is shared with the timing wheel or with
//! proposed plans, except the domain's *semantics* of triggers and calendars. The `next` field of events is
//! not trusted, except after a time zone data update.
//!
//! On a running node, two indexes narrow what is read: `tasks/rules/schedule_index` (which triggers may be due in a
//! range) and `projection/summaries` (which parts of the log are relevant). Both may return false positives, never
//! false negatives.

mod archived;
mod classification;
mod hosts;
mod loans;
mod period;
mod reconciler;
mod seed;
#[cfg(test)]
mod tests;
mod timeline;
mod timers;

use std::sync::Arc;

use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::messages::event::SkipReason;
use escapement_domain::tasks::definition::MisfirePolicy;

pub use self::archived::{FiresOptions, TenantFires, archived_fires};
pub use self::hosts::{HostException, HostLedger, HostOutcome, StepHosts};
pub use self::reconciler::{FireReconciler, InitialTaskState, ReconciliationError};
pub use self::seed::Seed;
pub use self::timers::{FireTimer, ReconciledTimers, TimerLedger, TimerReason};

/// A fire at most this long after its due time is on time. This allows for a leader change.
pub const ON_TIME: Span = Span::seconds(1);

/// A half-open time range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    /// The start, inclusive.
    pub from: Timestamp,
    /// The end, exclusive.
    pub to: Timestamp,
}

impl Range {
    /// Whether the instant is at or after `from` and before `to`.
    pub fn holds(self, instant: Timestamp) -> bool {
        (self.from..self.to).contains(&instant)
    }
}

/// The outcome of an occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FireStatus {
    /// It fired when it was due.
    OnTime,
    /// It fired later than [`ON_TIME`] after that.
    Late,
    /// It fired, and its execution had to wait for an earlier one.
    DelayedByOverlap,
    /// It was skipped for a valid reason.
    Skipped,
    /// It should have fired and did not.
    Missed,
    /// It is in the future, or not settled yet.
    Pending,
    /// It fired although no definition called for it, or it should have been skipped.
    Unexpected,
}

impl FireStatus {
    /// Every status.
    pub const ALL: [Self; 7] = [
        Self::OnTime,
        Self::Late,
        Self::DelayedByOverlap,
        Self::Skipped,
        Self::Missed,
        Self::Pending,
        Self::Unexpected,
    ];

    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::OnTime => "on_time",
            Self::Late => "late",
            Self::DelayedByOverlap => "delayed_by_overlap",
            Self::Skipped => "skipped",
            Self::Missed => "missed",
            Self::Pending => "pending",
            Self::Unexpected => "unexpected",
        }
    }
}

/// The reason for an occurrence's status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FireReason {
    /// The recorded skip reason: an overlap, a calendar or a manual skip.
    Skip(SkipReason),
    /// It was moved manually.
    Moved {
        /// The new time, which is reported separately.
        to: Timestamp,
    },
    /// The task was paused.
    Paused,
    /// It was not fired within its grace period, and its misfire policy caught it up.
    MadeGood(MisfirePolicy),
    /// It was not fired within its grace period, and its misfire policy skipped it.
    PassedOver(MisfirePolicy),
    /// It fired early by a clock that was ahead and has since been corrected.
    ClockAhead,
    /// It can no longer fire, and the log has no record of it.
    Unsettled,
    /// The log cites a calendar or manual override that it does not contain.
    Groundless,
    /// It is lent to a host, which has not reported it.
    Lent {
        /// The host.
        host: Arc<str>,
    },
    /// A change of the task came after the loan, and the host has not returned the loan.
    AwaitingReturn {
        /// The host.
        host: Arc<str>,
    },
    /// It was skipped, because its host still held a loan of the task's previous definition.
    Handover,
    /// It was lent, and whether its host started it is unknown.
    OutcomeUnknown,
    /// It was lent or is a timer, and the log has more than one outcome for it.
    Duplicate,
    /// A reason that only a timer can have.
    Timer(TimerReason),
}

impl FireReason {
    pub(crate) fn forbidden(calendar: Arc<str>) -> Self {
        Self::Skip(SkipReason::Forbidden { calendar })
    }

    /// The name that the API uses.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Skip(reason) => reason.name(),
            Self::Moved { .. } => "moved",
            Self::Paused => "paused",
            Self::MadeGood(_) => "made_good",
            Self::PassedOver(_) => "passed_over",
            Self::ClockAhead => "clock_ahead",
            Self::Unsettled => "unsettled",
            Self::Groundless => "groundless",
            Self::Lent { .. } => "lent",
            Self::AwaitingReturn { .. } => "awaiting_return",
            Self::Handover => "handover",
            Self::OutcomeUnknown => "outcome_unknown",
            Self::Duplicate => "duplicate",
            Self::Timer(reason) => reason.name(),
        }
    }

    /// A human-readable explanation.
    #[must_use]
    pub fn explanation(&self) -> String {
        match self {
            Self::Skip(reason) => reason.explanation().into(),
            Self::Paused => "the task was paused at this instant".into(),
            Self::Moved { to } => format!("it was moved manually to {to}"),
            Self::MadeGood(policy) => {
                format!(
                    "it could not be fired within its grace period; misfire: {} caught it up",
                    policy.word()
                )
            }
            Self::PassedOver(policy) => {
                format!(
                    "it could not be fired within its grace period; misfire: {} skipped it",
                    policy.word()
                )
            }
            Self::ClockAhead => {
                "the cluster's clock was ahead and has since been corrected, so it fired early and does not fire again"
                    .into()
            }
            Self::Unsettled => "its grace period is over, and the log records neither a fire nor a skip for it".into(),
            Self::Groundless => {
                "the log attributes it to a calendar or a manual change, but contains no such calendar or change".into()
            }
            Self::Lent { host } => format!("it is lent to host {host}, which has not reported it yet"),
            Self::AwaitingReturn { host } => {
                format!("host {host} has not returned the task's recalled loan, so the cluster cannot fire it yet")
            }
            Self::Handover => "it fell between a change of the task and the end of its host's loan".into(),
            Self::OutcomeUnknown => "it was lent to a host, and whether that host started it is unknown".into(),
            Self::Duplicate => "the log records more than one outcome for it".into(),
            Self::Timer(reason) => reason.explanation().into(),
        }
    }
}

/// One occurrence of a task, and its outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fire {
    /// The scheduled time, or the time that the occurrence was moved to.
    pub at: Timestamp,
    /// The original time, if the occurrence was moved here.
    pub moved_from: Option<Timestamp>,
    /// The task.
    pub task: TaskId,
    /// Its outcome.
    pub status: FireStatus,
    /// The reason, unless the outcome is the normal one.
    pub reason: Option<FireReason>,
    /// The event that settled it, if there is one.
    pub settled: Option<Settled>,
    /// `None` unless it has an execution and a definition of its task runs on each host. A [`HostLedger`] adds
    /// the steps that did.
    pub hosts: Option<Vec<StepHosts>>,
    /// The host to which it is or was lent.
    pub lent_to: Option<Arc<str>>,
    /// When that host started or skipped it, which may be long before the event that settled it.
    pub handled_at: Option<Timestamp>,
    /// The timer, if it is one.
    pub timer: Option<FireTimer>,
}

/// The event that settled an occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settled {
    /// Its timestamp.
    pub at: Timestamp,
    /// The index of its log entry.
    pub log_index: u64,
    /// Its position in its tenant's hash chain.
    pub sequence: u64,
    /// The execution that it created or skipped.
    pub execution: Option<ExecutionId>,
}

impl Fire {
    /// Its position in a listing. A task can have many timers at one time, so a timer has its sequence in place of
    /// the task, whose id is always greater.
    #[must_use]
    pub fn position(&self) -> (Timestamp, TaskId) {
        (self.at, self.timer.as_ref().map_or(self.task, |timer| TaskId(timer.sequence.into())))
    }

    /// The delay between the scheduled time and the fire.
    #[must_use]
    pub fn lateness(&self) -> Option<Span> {
        let fired = !matches!(self.status, FireStatus::Skipped | FireStatus::Missed | FireStatus::Pending);
        self.settled.filter(|_| fired).map(|settled| self.handled_at.unwrap_or(settled.at).since(self.at))
    }

    /// Whether the log is inconsistent about this occurrence.
    #[must_use]
    pub fn is_discrepancy(&self) -> bool {
        let is_unexplained = matches!(
            self.reason,
            Some(FireReason::Unsettled | FireReason::Groundless | FireReason::Timer(TimerReason::Overtaken))
        );
        self.status == FireStatus::Unexpected || is_unexplained
    }
}

/// The number of occurrences with each status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals([u64; FireStatus::ALL.len()]);

impl Totals {
    /// Counts occurrences by status.
    #[must_use]
    pub fn of(fires: &[Fire]) -> Self {
        let mut totals = Self::default();
        fires.iter().for_each(|fire| totals.add(fire));
        totals
    }

    /// Counts one more.
    pub fn add(&mut self, fire: &Fire) {
        self.0[fire.status as usize] += 1;
    }

    /// The number with this status.
    #[must_use]
    pub fn count(&self, status: FireStatus) -> u64 {
        self.0[status as usize]
    }
}
