//! Monitors: the state of jobs that run elsewhere and report by pings.
//!
//! A monitor belongs to a task whose action is the queue [`QUEUE`] and that has a queue timeout, its grace
//! period. The task's occurrences create no executions. Pings and missed pings do, so history, reports and
//! notifications treat a monitor like any other task.
//!
//! Invariants: every ping is accepted; a ping never counts for a later period; a monitor goes down only when a
//! job reports a failure or a deadline passes. Does not contain: ping URLs, of which the state holds only
//! digests.

pub(crate) mod decide;
mod messages;
mod state;

pub use self::messages::{
    KeyDigest, MonitorEvent, MonitorRequest, MonitorTimer, Ping, PingKind, PingOutcome,
};
pub use self::state::{Expectation, Monitor, MonitorRun, MonitorSettings, MonitorState, slug_of};

use escapement_base::timestamp::Span;

use crate::tasks::scheduling_rules::{Requirement, SchedulingRules};

/// The queue that marks a task as a monitor. No worker serves it.
pub const QUEUE: &str = "pings";
/// The worker name recorded for pings.
pub const WORKER: &str = "ping";
/// How early a ping may be for a scheduled time, since the job's clock may be ahead.
pub const EARLY_PING_MAX: Span = Span::seconds(30);
/// The most runs of one monitor whose ends are awaited at once.
pub const RUNS_MAX: usize = 64;
/// The most monitors that one command migrates or checks for expired deadlines.
pub(crate) const MONITORS_PER_COMMAND_MAX: usize = 256;
/// The most digests kept for one task or tenant. Each signing key adds up to two.
pub(crate) const KEY_DIGESTS_MAX: usize = 16;

/// The grace period of a task that is a monitor; `None` for any other task.
#[must_use]
pub fn grace_of(rules: &SchedulingRules) -> Option<Span> {
    rules.queue_timeout.filter(|_| matches!(&rules.requirement, Requirement::Queue(name) if **name == *QUEUE))
}
