//! Response types for jobs that run elsewhere and report by pings.

use escapement_domain::monitoring::monitor::{MonitorState, PingKind};
use escapement_service::monitoring::monitors::MonitorView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::OpenEnum;

/// The ping URL of a job that runs elsewhere.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct PingAddress {
    /// Call this URL when the job succeeds. Append `/start` when it starts, and `/fail` or its exit code
    /// otherwise.
    #[schema(
        example = "https://scheduler.example/ping/0190f5a40b7c7d3e8f1a2b3c4d5e6f70a1b2c3d4e5f6a7b8c9d0e1f2"
    )]
    pub url: String,
    /// An equivalent URL that ends in a UUID, for Healthchecks clients; null until every node supports it.
    #[schema(
        required = true,
        example = "https://scheduler.example/ping/6c1f0b0e-3d5a-4b7e-9a42-0f8d2c7e5b19"
    )]
    pub uuid_url: Option<String>,
}

/// A tenant's ping key.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct PingKey {
    /// The key. It can ping every monitor of the tenant, and create monitors.
    pub ping_key: String,
    /// The start of the tenant's slug URLs. Append `/` and a monitor's slug.
    pub url: String,
}

/// The state of a job that runs elsewhere and reports by pings.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Monitor {
    /// The monitor's task.
    #[schema(format = "uuid")]
    pub id: String,
    /// The task's name.
    pub name: String,
    /// The name in slug URLs.
    pub slug: String,
    /// `new`, `up`, `late`, `down` or `paused`.
    #[schema(value_type = String, example = "up")]
    pub state: OpenEnum<MonitorState>,
    /// When it entered that state.
    pub state_since: String,
    /// The time from one ping to the next; null if the task's schedule decides.
    #[schema(required = true)]
    pub period: Option<String>,
    /// How late a ping may be.
    pub grace: String,
    /// The longest time from a start to its end.
    pub run_limit: String,
    /// When the last ping arrived, other than a log message.
    #[schema(required = true)]
    pub last_ping_at: Option<String>,
    /// The kind of that ping: `start`, `success` or `fail`.
    #[schema(required = true, value_type = Option<String>)]
    pub last_ping: Option<OpenEnum<PingKind>>,
    /// When the next ping is due, or when the overdue one was.
    #[schema(required = true)]
    pub expected_at: Option<String>,
    /// The number of runs that have started and not ended.
    pub running: u64,
}

impl From<MonitorView> for Monitor {
    fn from(view: MonitorView) -> Self {
        let MonitorView { task, name, monitor, expected_at } = view;
        Self {
            id: task.to_string(),
            name,
            slug: monitor.settings.slug.to_string(),
            state: monitor.state.into(),
            state_since: monitor.state_since.to_string(),
            period: monitor.settings.period.map(|period| period.to_string()),
            grace: monitor.settings.grace.to_string(),
            run_limit: monitor.settings.run_limit.to_string(),
            last_ping_at: monitor.last_ping.map(|(at, _)| at.to_string()),
            last_ping: monitor.last_ping.map(|(_, kind)| kind.into()),
            expected_at: expected_at.map(|at| at.to_string()),
            running: monitor.runs.len() as u64,
        }
    }
}
