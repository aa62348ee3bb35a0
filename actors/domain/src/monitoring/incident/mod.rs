//! Incidents of a notification, and the outboxes that report them.
//!
//! The leader translates logged events and the list of problems into [`Signal`]s. A [`Tracker`] turns signals and deadlines into
//! [`IncidentEvent`]s, which open, escalate and resolve incidents and queue a change in the outbox of every
//! destination concerned. Escalation is driven by timers, never by delivery, so a dead channel cannot delay it.
//!
//! Invariants: at most one open incident per [`Subject`]; a destination receives the changes of a subject in
//! order; a message is fixed before it is sent, so every retry has the same id and subjects.
//!
//! Does not contain: matching of events, quiet hours (they need time zone data), message texts or channels.

mod causes;
mod decide;
mod event;
mod evolve;
mod nodes;
mod outbox;
mod recoveries;
mod tracker;

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::enum_names;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

pub use causes::ERROR_CHANGED;
pub use event::{IncidentEvent, IncidentRequest, Log, MessageOutcome, Selection};
pub use nodes::{NODE_OFFLINE_AFTER, NodeWatch};
pub use outbox::{Envelope, Item, Outbox, Undelivered};
pub use tracker::{Acknowledgement, ChangedIncident, Incident, MessageEntry, Tracker};

/// The kind of problem that an incident is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub enum IncidentKind {
    /// A task's executions fail.
    Failure,
    /// A task missed a scheduled time.
    Missed,
    /// A task's execution started late.
    Late,
    /// A task's execution is past its deadline.
    Overdue,
    /// An alert rule is violated.
    Alert,
    /// A circuit breaker is open.
    Breaker,
    /// A queue has work and no worker.
    Queue,
    /// A destination of a notification does not accept messages.
    Destination,
    /// An agent or a node is offline.
    Agent(Since<20>),
    /// An attempt that is bound to its host is out of contact.
    Unreachable(Since<20>),
    /// A second instance of an agent was refused.
    Duplicate(Since<23>),
    /// An agent cannot start work.
    Blocked(Since<23>),
    /// The cluster fires without knowing which tenants have moved to a shard.
    Shard(Since<23>),
    /// The tenant or the cluster is near its memory limit.
    Memory(Since<24>),
    /// Workers keep handing back jobs of a task.
    Declined(Since<24>),
    /// Runs have waited too long for the same thing.
    Waiting(Since<26>),
    /// Tasks can no longer run.
    Stopped(Since<26>),
    /// The system has cancelled or skipped a task's latest run.
    Cancelled(Since<26>),
    /// A run has left out hosts.
    LeftOut(Since<26>),
    /// A key, a certificate or a calendar runs out.
    Expiring(Since<26>),
}

enum_names!(IncidentKind {
    "failure" => Failure,
    "missed" => Missed,
    "late" => Late,
    "overdue" => Overdue,
    "alert" => Alert,
    "breaker" => Breaker,
    "queue" => Queue,
    "destination" => Destination,
    "agent" => Agent(Since),
    "unreachable" => Unreachable(Since),
    "duplicate" => Duplicate(Since),
    "blocked" => Blocked(Since),
    "shard" => Shard(Since),
    "memory" => Memory(Since),
    "declined" => Declined(Since),
    "waiting" => Waiting(Since),
    "stopped" => Stopped(Since),
    "cancelled" => Cancelled(Since),
    "left_out" => LeftOut(Since),
    "expiring" => Expiring(Since),
});

impl IncidentKind {
    /// Whether the problem lasts between its events. Otherwise a reminder needs another occurrence of it.
    fn is_ongoing(self) -> bool {
        !matches!(self, Self::Missed | Self::Late | Self::Cancelled(_) | Self::LeftOut(_))
    }
}

/// What an incident is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Subject {
    /// The task, if it is about one.
    pub task: Option<TaskId>,
    /// The kind of problem.
    pub kind: IncidentKind,
    /// The alert rule, breaker target, queue, agent or notification; empty for a problem of a task.
    pub name: Arc<str>,
    /// The execution of an alert or an unreachable attempt, or the destination of a notification; otherwise empty.
    pub part: Arc<str>,
}

impl Subject {
    /// A problem of a task.
    #[must_use]
    pub fn of_task(task: TaskId, kind: IncidentKind) -> Self {
        Self { task: Some(task), kind, name: Arc::default(), part: Arc::default() }
    }

    /// A problem of anything else.
    #[must_use]
    pub fn named(kind: IncidentKind, name: Arc<str>) -> Self {
        Self { task: None, kind, name, part: Arc::default() }
    }
}

/// The parts of a logged event that a message shows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detail {
    /// The type of the event.
    pub event: Arc<str>,
    /// When it happened.
    pub at: Timestamp,
    /// The event's task.
    pub task: Option<TaskId>,
    /// The event's execution.
    pub execution: Option<ExecutionId>,
    /// The display name of its subject, which outlasts a deleted task.
    pub name: Arc<str>,
    /// Why it happened; may be empty.
    pub reason: Arc<str>,
}

/// What a logged event means for a notification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signal {
    /// A problem began or occurred again.
    Problem {
        /// What it is about.
        subject: Subject,
        /// The event.
        detail: Detail,
        /// Whether the notification reports this type of event. If not, the event is only counted.
        announce: bool,
        /// Whether the problem became worse, so that it is reported even if its incident is already open.
        is_worse: bool,
    },
    /// A problem ended.
    Clear {
        /// What it was about.
        subject: Subject,
        /// The event.
        detail: Detail,
        /// Whether the notification reports the end. A pager receives it in any case.
        announce: bool,
    },
    /// An event that has no end.
    Notice {
        /// The event.
        detail: Detail,
        /// The number of events that it stands for.
        count: u64,
        /// Whether it is an old event that is sent again. Pagers do not receive those.
        is_replay: bool,
    },
}

/// The settings of a notification that incidents depend on. The leader derives them from the rule and the
/// channels, which the replicated state cannot read because they may be encrypted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The version of the notification that they were derived from.
    pub version: u32,
    /// Consecutive failures before a task's incident is reported.
    pub after_failures: u32,
    /// The interval between reminders; zero reports every occurrence instead.
    pub remind_every: Span,
    /// For each escalation step, its delay after the incident was reported.
    pub escalate_after: Vec<Span>,
    /// The calendars that define quiet hours.
    pub calendars: Vec<Arc<str>>,
    /// Whether events of the cluster's own log are reported.
    pub reads_cluster_log: bool,
    /// The destinations.
    pub destinations: Vec<Destination>,
}

/// A receiver of messages that has its own outbox.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Destination {
    /// Identifies it within the notification. Contains no credential or address.
    pub id: Arc<str>,
    /// 0 for the first channel, and from 1 the escalation step.
    pub step: u8,
    /// Whether it keeps incidents of its own, and so needs exactly one start and one end for each.
    pub is_pager: bool,
}

/// What a change means for its incident.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It belongs to no incident.
    Notice,
    /// The incident is reported to the first channel.
    Opened,
    /// The incident is reported to an escalation step.
    Escalated,
    /// The incident is still open.
    Reminder,
    /// The incident ended.
    Resolved,
}

enum_names!(Phase {
    "notice" => Notice,
    "opened" => Opened,
    "escalated" => Escalated,
    "reminder" => Reminder,
    "resolved" => Resolved,
});

impl Phase {
    /// Whether it is the first that a destination receives of an incident.
    fn is_start(self) -> bool {
        matches!(self, Self::Opened | Self::Escalated)
    }
}
