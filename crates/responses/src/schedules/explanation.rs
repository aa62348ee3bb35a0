//! When a task fires next, and why it fired or did not.

use escapement_base::enum_names::EnumNames as _;
use escapement_base::identifier::TaskId;
use escapement_schedule::{DisplayedInstant, LocalClock};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Upcoming fires.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Fires {
    /// The fire times, in order.
    pub fires: Vec<String>,
    /// The task's IANA time zone.
    pub timezone: String,
    /// The same times in that time zone.
    pub occurrences: Vec<Occurrence>,
}

/// A scheduled time in a task's time zone.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Occurrence {
    /// The scheduled time.
    pub at: String,
    /// The local time, with its offset from UTC.
    #[schema(example = "2026-03-29T03:00:00.000+02:00")]
    pub local: String,
    /// Any clock change since the previous occurrence, and any manual change to this one.
    #[schema(required = true, example = "clocks forward 1h on Mar 29 at 02:00")]
    pub note: Option<String>,
}

/// An explanation of a task's schedule and state.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Explanation {
    /// The task.
    pub task_id: String,
    /// When it fires, in English.
    #[schema(example = "at 02:00 from Monday to Friday, Berlin time; not on de-holidays")]
    pub schedule: String,
    /// The task's IANA time zone.
    pub timezone: String,
    /// When its business dates begin. Absent in the response of an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub business_day: Option<BusinessDay>,
    /// `active`, `paused`, `finished` or `deleted`.
    pub state: String,
    /// The next fires, if nothing changes. A manual skip or move is mentioned in `note`.
    pub next: Vec<Occurrence>,
    /// What the task is currently waiting for.
    pub waits_for: Vec<Wait>,
    /// The explanation of the time given in `at`.
    #[schema(required = true)]
    pub instant: Option<Instant>,
}

/// When the business dates of a task begin.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct BusinessDay {
    /// Their IANA time zone. A task that runs after others has that of its predecessors.
    pub timezone: String,
    /// The seconds from local midnight to the beginning of a date.
    pub starts_at_second: u32,
}

/// A reason for waiting.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Wait {
    /// `instant`, `due`, `trigger`, `suppressed`, `paused`, `finished`, `no_worker` or `owner_disabled`; for
    /// an execution, `overlap`, `queued`, `workers_busy`, `no_worker`, `retry` or `running`. With
    /// `hosts`, also `host_unknown`, `host_offline`, `host_drained`, `host_not_allowed` or `hosts_busy`.
    /// Both can wait for `held` or `calendar`, and a job for `delay`, `key` or `handed_back`.
    /// A step can have `wait` or `poll`, and a join by date or a task of a rerun `date`.
    pub reason: String,
    /// A human-readable description.
    pub detail: String,
    /// The execution that waits, or is waited for.
    #[schema(required = true)]
    pub execution_id: Option<String>,
}

/// What happened to a task at a given time, and why.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Instant {
    /// The time.
    pub at: String,
    /// The local time.
    pub local: String,
    /// The original time of an occurrence that was manually moved to this time.
    #[schema(required = true)]
    pub moved_from: Option<String>,
    /// `on_time`, `late`, `delayed_by_overlap`, `skipped`, `missed`, `pending`, `unexpected`, or
    /// `not_an_instant` if the task has no occurrence at this time.
    pub status: String,
    /// A reason code, if there is one.
    #[schema(required = true)]
    pub reason: Option<String>,
    /// A human-readable explanation.
    pub explanation: String,
    /// The leader's timestamp on the log entry that settled the occurrence.
    #[schema(required = true)]
    pub(crate) settled_at: Option<String>,
    /// Milliseconds from the scheduled time to that timestamp, if the occurrence fired.
    #[schema(required = true)]
    pub lateness_ms: Option<u64>,
    /// The execution that was created or skipped.
    #[schema(required = true)]
    pub execution_id: Option<String>,
    /// The execution's status.
    #[schema(required = true)]
    pub(crate) execution_status: Option<String>,
    /// The index of the log entry that settled the occurrence.
    #[schema(required = true)]
    pub log_index: Option<u64>,
}

impl Fires {
    /// Converts occurrences in a time zone.
    pub fn of(clock: LocalClock, instants: Vec<DisplayedInstant>) -> Self {
        let fires = instants.iter().map(|instant| instant.at.to_string()).collect();
        let occurrences = instants.into_iter().map(Occurrence::from).collect();
        Self { fires, timezone: clock.name().into(), occurrences }
    }
}

impl From<DisplayedInstant> for Occurrence {
    fn from(instant: DisplayedInstant) -> Self {
        Self { at: instant.at.to_string(), local: instant.local, note: instant.note }
    }
}

impl Explanation {
    /// Converts a task's explanation.
    pub fn of(
        task: TaskId,
        explanation: escapement_service::tasks::schedules::explanation::Explanation,
    ) -> Self {
        Self {
            task_id: task.to_string(),
            schedule: explanation.schedule,
            timezone: explanation.clock.name().into(),
            business_day: Some(BusinessDay {
                timezone: explanation.business_clock.local_clock().name().into(),
                starts_at_second: explanation.business_clock.day_starts_at(),
            }),
            state: explanation
                .state
                .map_or("deleted", escapement_service::tasks::view::TaskState::word)
                .into(),
            next: explanation.next.into_iter().map(Occurrence::from).collect(),
            waits_for: explanation.waits_for.into_iter().map(Wait::from).collect(),
            instant: explanation.instant.map(Instant::from),
        }
    }
}

impl From<escapement_service::tasks::wait_reasons::Wait> for Wait {
    fn from(wait: escapement_service::tasks::wait_reasons::Wait) -> Self {
        let execution_id = wait.execution.map(|execution| execution.to_string());
        Self { reason: wait.reason.into(), detail: wait.detail, execution_id }
    }
}

impl From<escapement_service::tasks::schedules::explanation::ExplainedOccurrence> for Instant {
    fn from(explained: escapement_service::tasks::schedules::explanation::ExplainedOccurrence) -> Self {
        let fire = explained.fire.as_ref();
        let settled = fire.and_then(|fire| fire.settled);
        Self {
            at: explained.at.at.to_string(),
            local: explained.at.local,
            moved_from: fire.and_then(|fire| fire.moved_from).map(|from| from.to_string()),
            status: fire.map_or("not_an_instant", |fire| fire.status.name()).into(),
            reason: fire.and_then(|fire| fire.reason.as_ref()).map(|reason| reason.name().into()),
            explanation: explained.explanation,
            settled_at: settled.map(|settled| settled.at.to_string()),
            lateness_ms: fire.and_then(|fire| fire.lateness()).map(|lateness| lateness.0),
            execution_id: settled.and_then(|settled| settled.execution).map(|id| id.to_string()),
            execution_status: explained.execution.map(|row| row.status.name().into()),
            log_index: settled.map(|settled| settled.log_index),
        }
    }
}
