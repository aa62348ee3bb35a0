//! Deadlines: the time by which an occurrence of a task must have succeeded.
//!
//! A [`Watch`] follows one occurrence from its fire until it succeeds or is overdue. A time of day needs time
//! zone data, which applying a command may not read, so the leader computes that instant and proposes it.
//!
//! Invariant: a watch warns at most once, and ends when it is overdue.
//!
//! Does not contain: which occurrences are watched, which is in [`rules::deadlines`](crate::monitoring::rules::deadlines).

use std::fmt;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::LocalClock;
use serde::{Deserialize, Serialize};

use crate::dependencies::by_date::DateEvent;
use crate::executions::state::Status;
use crate::messages::event::Event;
use crate::tasks::definition::Definition;

/// A task's deadline, as a client wrote it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Deadline {
    /// This long after the scheduled time.
    After(Span),
    /// The first time after the scheduled time at which the trigger's clock shows this second of the day.
    TimeOfDay(u32),
}

impl Deadline {
    /// Parses a time of day such as `09:00` or `23:59:30`; `None` for any other text.
    #[must_use]
    pub fn parse_time_of_day(text: &str) -> Option<Self> {
        let number = |digits: &str, shortest: usize, bound: u32| {
            let is_plain =
                (shortest..=2).contains(&digits.len()) && digits.bytes().all(|byte| byte.is_ascii_digit());
            digits.parse::<u32>().ok().filter(|number| is_plain && *number < bound)
        };
        let mut parts = text.splitn(3, ':');
        let hour = number(parts.next()?, 1, 24)?;
        let minute = number(parts.next()?, 2, 60)?;
        let second = parts.next().map_or(Some(0), |digits| number(digits, 2, 60))?;
        Some(Self::TimeOfDay(hour * 3_600 + minute * 60 + second))
    }
}

impl fmt::Display for Deadline {
    /// Writes the form that the API reads back.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After(span) => span.fmt(formatter),
            Self::TimeOfDay(second) => {
                write!(formatter, "{:02}:{:02}", second / 3_600, second / 60 % 60)?;
                if second % 60 == 0 { Ok(()) } else { write!(formatter, ":{:02}", second % 60) }
            }
        }
    }
}

/// A deadline with the zone of its task's trigger.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct DeadlineRule {
    /// The deadline.
    pub deadline: Deadline,
    /// The IANA name of the zone.
    pub zone: Arc<str>,
}

impl DeadlineRule {
    /// The rule of a definition that has a deadline.
    #[must_use]
    pub fn of(definition: &Definition) -> Option<Self> {
        let deadline = definition.deadline?;
        Some(Self { deadline, zone: definition.clock().name().into() })
    }

    /// The deadline of an occurrence. Only for proposers, because it reads time zone data.
    #[must_use]
    pub fn plan(&self, scheduled_at: Timestamp) -> Timestamp {
        match self.deadline {
            Deadline::After(span) => scheduled_at.plus(span),
            Deadline::TimeOfDay(second) => {
                LocalClock::named(&self.zone).next_time_of_day(second, scheduled_at)
            }
        }
    }
}

/// How far a watched occurrence has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// The occurrence's execution waits for a worker or for its turn.
    Queued,
    /// An attempt is running.
    Running {
        /// When the attempt was granted.
        since: Timestamp,
    },
    /// The occurrence's execution waits for the next attempt.
    Retrying {
        /// When that attempt is due.
        until: Timestamp,
    },
    /// The occurrence's execution was skipped, or ended without success.
    Ended(Status),
    /// It was missed, and has no execution.
    Missed,
}

impl Progress {
    /// Whether its execution can still succeed without a manual retry.
    #[must_use]
    pub fn is_open(self) -> bool {
        !matches!(self, Self::Ended(_) | Self::Missed)
    }

    /// The status of its execution as the API names it, or `missed`.
    #[must_use]
    pub fn status(self) -> &'static str {
        match self {
            Self::Queued => Status::Queued.name(),
            Self::Running { .. } => Status::Running.name(),
            Self::Retrying { .. } => Status::Retrying.name(),
            Self::Ended(status) => status.name(),
            Self::Missed => "missed",
        }
    }

    fn explanation(self) -> &'static str {
        match self {
            Self::Queued => "the execution is still queued",
            Self::Running { .. } => "the execution is still running",
            Self::Retrying { .. } => "the execution is waiting for its next attempt",
            Self::Ended(Status::Skipped) => "the occurrence was skipped",
            Self::Ended(Status::Cancelled) => "the execution was cancelled",
            Self::Ended(Status::TimedOut) => "the execution timed out",
            Self::Ended(Status::Lost) => "the execution was lost with its worker",
            Self::Ended(_) => "the execution failed",
            Self::Missed => "the occurrence was missed",
        }
    }
}

/// An occurrence that has neither succeeded nor reached its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Watch {
    /// The occurrence's scheduled time.
    pub scheduled_at: Timestamp,
    /// Whether that time comes from the schedule rather than from the leader's clock.
    pub is_from_schedule: bool,
    /// The occurrence's deadline; `None` until the leader has computed it.
    pub due: Option<Timestamp>,
    /// How far it has come.
    pub progress: Progress,
    /// The task's usual duration when it was fired; `None` if that was unknown, and after the warning.
    pub usual: Option<Span>,
}

impl Watch {
    /// When the leader must check it next.
    #[must_use]
    pub fn timer(&self) -> Timestamp {
        let Some(due) = self.due else { return Timestamp::MIN };
        let Some(usual) = self.usual else { return due };
        let too_late = due.minus(usual).plus(Span(1));
        match self.progress {
            Progress::Running { since: start } | Progress::Retrying { until: start } if start >= too_late => {
                Timestamp::MIN
            }
            Progress::Queued | Progress::Retrying { .. } => too_late.min(due),
            Progress::Running { .. } | Progress::Ended(_) | Progress::Missed => due,
        }
    }

    /// Decides whether the occurrence is overdue at `now`, or is expected to be.
    #[must_use]
    pub fn decide(&self, task: TaskId, execution: ExecutionId, now: Timestamp) -> Option<DeadlineEvent> {
        let due = self.due.filter(|_| self.timer() <= now)?;
        let start = match self.progress {
            Progress::Running { since } => since,
            Progress::Retrying { until } => until.max(now),
            Progress::Queued | Progress::Ended(_) | Progress::Missed => now,
        };
        let prediction =
            self.usual.filter(|_| now < due).map(|usual| Prediction { usual, ends_at: start.plus(usual) });
        let Self { scheduled_at, progress, .. } = *self;
        Some(DeadlineEvent::Overdue {
            task,
            execution,
            scheduled_at,
            due,
            progress,
            prediction,
            since: Since,
        })
    }
}

/// Why an execution is expected to miss its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prediction {
    /// The usual duration of a successful attempt.
    pub usual: Span,
    /// The earliest end of an attempt of that duration.
    pub ends_at: Timestamp,
}

/// A watch whose timer has expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadlineCheck {
    /// The tenant.
    pub tenant: TenantId,
    /// The task.
    pub task: TaskId,
    /// The execution that the occurrence has, or would have had.
    pub execution: ExecutionId,
    /// The scheduled time from which `due` was computed.
    pub scheduled_at: Timestamp,
    /// The deadline. It is used only if the watch has none yet.
    pub due: Timestamp,
}

/// A change to a watch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeadlineEvent {
    /// The leader converted a deadline that is a time of day to an instant, for one occurrence.
    Planned {
        /// The task.
        task: TaskId,
        /// The execution that the occurrence has, or would have had.
        execution: ExecutionId,
        /// The occurrence's scheduled time.
        scheduled_at: Timestamp,
        /// The occurrence's deadline.
        due: Timestamp,
        /// The format version that added this variant.
        since: Since<17>,
    },
    /// An occurrence has not succeeded by its deadline or, with `predicted`, is not expected to.
    Overdue {
        /// The task.
        task: TaskId,
        /// The execution that the occurrence has, or would have had.
        execution: ExecutionId,
        /// The occurrence's scheduled time.
        scheduled_at: Timestamp,
        /// The occurrence's deadline.
        due: Timestamp,
        /// How far it has come.
        progress: Progress,
        /// Present if this is a warning before the deadline.
        prediction: Option<Prediction>,
        /// The format version that added this variant.
        since: Since<17>,
    },
}

impl DeadlineEvent {
    /// The name of the event in the log, streams and notifications.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Planned { .. } => "DeadlinePlanned",
            Self::Overdue { .. } => "TaskOverdue",
        }
    }

    /// The task.
    #[must_use]
    pub fn task(&self) -> TaskId {
        let (Self::Planned { task, .. } | Self::Overdue { task, .. }) = self;
        *task
    }

    /// The overdue execution; `None` for a missed occurrence.
    #[must_use]
    pub fn execution(&self) -> Option<ExecutionId> {
        match self {
            Self::Planned { .. } | Self::Overdue { progress: Progress::Missed, .. } => None,
            Self::Overdue { execution, .. } => Some(*execution),
        }
    }

    /// See [`Event::overdue`].
    #[must_use]
    pub fn overdue(&self) -> Option<(String, bool)> {
        let Self::Overdue { task, execution, scheduled_at, due, progress, prediction, .. } = self else {
            return None;
        };
        let state = match *execution == crate::dependencies::by_date::unstarted_join(*task, *scheduled_at) {
            true => "its predecessors have not all succeeded for its date",
            false => progress.explanation(),
        };
        let reason = match prediction {
            None => format!("no success by the deadline {due}: {state}"),
            Some(Prediction { usual, .. }) => {
                // Milliseconds are noise in an estimate of minutes.
                let usual = if *usual >= Span::minutes(1) { Span::seconds(usual.0 / 1_000) } else { *usual };
                format!("expected to miss the deadline {due}: {state}, and an attempt usually takes {usual}")
            }
        };
        Some((reason, prediction.is_some()))
    }
}

impl Event {
    /// For `TaskOverdue`: a readable reason, and whether it is a prediction made before the deadline.
    #[must_use]
    pub fn overdue(&self) -> Option<(String, bool)> {
        match self {
            Self::Deadline(event) => event.overdue(),
            _ if let Some(DateEvent::AtRisk(risk)) = self.date_event() => {
                Some((risk.explanation.to_string(), true))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(time: &str, zone: &str, scheduled_at: &str, expected: &str) {
        let deadline = Deadline::parse_time_of_day(time).expect("a time of day");
        let instant = |text| Timestamp::parse(text).expect("an instant");
        assert_eq!(
            DeadlineRule { deadline, zone: zone.into() }.plan(instant(scheduled_at)),
            instant(expected)
        );
    }

    #[test]
    fn a_time_of_day_is_the_first_one_after_the_scheduled_time() {
        check("09:00", "Asia/Kolkata", "2026-01-05T02:00:00+05:30", "2026-01-05T09:00:00+05:30");
        check("09:00", "UTC", "2026-01-05T22:00:00Z", "2026-01-06T09:00:00Z");
        check("09:00", "UTC", "2026-01-05T09:00:00Z", "2026-01-06T09:00:00Z");
        check("09:00", "UTC", "2026-01-05T08:59:59.999Z", "2026-01-05T09:00:00Z");
    }

    #[test]
    fn a_time_of_day_follows_clock_changes() {
        let berlin = "Europe/Berlin";
        check("09:00", berlin, "2026-03-28T23:00:00+01:00", "2026-03-29T09:00:00+02:00");
        check("09:00", berlin, "2026-10-24T23:00:00+02:00", "2026-10-25T09:00:00+01:00");
        // A time that the change skips is the end of the gap.
        check("02:30", berlin, "2026-03-29T01:00:00+01:00", "2026-03-29T03:00:00+02:00");
        // A time that exists twice is the first one that follows.
        check("02:30", berlin, "2026-10-25T01:00:00+02:00", "2026-10-25T02:30:00+02:00");
        check("02:30", berlin, "2026-10-25T02:45:00+02:00", "2026-10-25T02:30:00+01:00");
    }

    #[test]
    fn a_time_of_day_is_read_strictly_and_written_back() {
        for (text, written) in [("9:00", "09:00"), ("00:00:00", "00:00"), ("23:59:59", "23:59:59")] {
            assert_eq!(Deadline::parse_time_of_day(text).expect("valid").to_string(), written);
        }
        for text in
            ["", "9", "24:00", "09:60", "09:0", "+9:00", "09:00:", "09:00:60", "09:00:00:00", "9:00pm"]
        {
            assert_eq!(Deadline::parse_time_of_day(text), None, "{text}");
        }
    }
}
