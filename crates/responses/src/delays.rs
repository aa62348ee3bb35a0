//! Where the time of an execution went.

use escapement_service::insight::delays;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The time of an execution from its scheduled time to its end, or until now.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct DelayExplanation {
    /// One sentence about its start and its deadline.
    pub summary: String,
    /// From its scheduled time to its first attempt; null if it has not started.
    #[schema(required = true)]
    pub start_delay_ms: Option<u64>,
    /// How long after its deadline it ended, or is still open.
    #[schema(required = true)]
    pub(crate) past_deadline_ms: Option<u64>,
    /// Its longest wait.
    #[schema(required = true)]
    pub first_cause: Option<String>,
    /// Its periods, which add up to the whole time. For a run, they are those of its critical path.
    pub periods: Vec<DelayPeriod>,
}

/// A time in which an execution did one thing.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct DelayPeriod {
    /// When it began.
    pub from: String,
    /// How long it lasted.
    pub duration_ms: u64,
    /// `running`, or what it waited for, such as `pool`, `limit`, `rate`, `breaker`, `hosts_busy`, `approval`, `back_off`,
    /// `outage` or `unknown`. More may be added.
    pub reason: String,
    /// The same as text, after its step.
    pub detail: String,
    /// Up to three executions that held what it waited for.
    pub holders: Vec<String>,
    /// How long those took, and recent changes of the tasks and settings involved.
    pub notes: Vec<String>,
}

impl From<delays::DelayExplanation> for DelayExplanation {
    fn from(explained: delays::DelayExplanation) -> Self {
        let first_cause = explained.first_cause();
        let periods = explained.periods.into_iter().map(|period| DelayPeriod {
            from: period.from.to_string(),
            duration_ms: period.duration.0,
            reason: period.reason.into(),
            detail: period.text(),
            holders: period.holders.iter().map(ToString::to_string).collect(),
            notes: period.notes,
        });
        Self {
            summary: explained.summary,
            start_delay_ms: explained.start_delay.map(|it| it.0),
            past_deadline_ms: explained.past_deadline.map(|it| it.0),
            first_cause,
            periods: periods.collect(),
        }
    }
}
