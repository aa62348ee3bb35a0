//! The notifications of the profile `notifications`, and what their receivers and readers observe.
//!
//! The workload and the checker share these settings, so the checker need not read them from the cluster.

use escapement_base::identifier::{NodeId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_service::monitoring::notifications::{Message, Phase, Subject};

/// The settings of a notification.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Notification {
    pub(crate) name: &'static str,
    pub(crate) after_failures: usize,
    pub(crate) remind_every: &'static str,
    pub(crate) has_quiet_hours: bool,
}

pub(crate) const ON_CALL: Notification =
    Notification { name: "on-call", after_failures: 1, remind_every: "1d", has_quiet_hours: false };
/// Its reminders are more frequent than its escalation delay.
pub(crate) const OFFICE: Notification =
    Notification { name: "office", after_failures: 1, remind_every: "7s", has_quiet_hours: true };
pub(crate) const PAGING: Notification =
    Notification { name: "paging", after_failures: 2, remind_every: "1d", has_quiet_hours: false };
pub(crate) const NOTIFICATIONS: [&Notification; 3] = [&ON_CALL, &OFFICE, &PAGING];

/// The type of a destination's channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Medium {
    Chat,
    Mail,
    Pager,
}

/// A destination of a notification.
#[derive(Debug)]
pub(crate) struct Destination {
    /// The last part of its URL, its routing key, or the local part of its mail address.
    pub(crate) name: &'static str,
    pub(crate) notification: &'static Notification,
    pub(crate) medium: Medium,
    /// The delay of its escalation step in ms; 0 for the first channel.
    pub(crate) after_ms: u64,
}

/// Every destination. Those of a notification are in the order of their steps.
pub(crate) const DESTINATIONS: [Destination; 7] = [
    Destination { name: "team-chat", notification: &ON_CALL, medium: Medium::Chat, after_ms: 0 },
    Destination { name: "duty-pager", notification: &ON_CALL, medium: Medium::Pager, after_ms: 4_000 },
    Destination {
        name: "manager",
        notification: &ON_CALL,
        medium: Medium::Mail,
        after_ms: ESCALATION_MS_MAX,
    },
    Destination { name: "ann", notification: &OFFICE, medium: Medium::Mail, after_ms: 0 },
    Destination { name: "bob", notification: &OFFICE, medium: Medium::Mail, after_ms: 0 },
    Destination { name: "office-chat", notification: &OFFICE, medium: Medium::Chat, after_ms: 8_000 },
    Destination { name: "first-pager", notification: &PAGING, medium: Medium::Pager, after_ms: 0 },
];
/// The longest escalation delay, in ms.
pub(crate) const ESCALATION_MS_MAX: u64 = 9_000;

/// The causes with which targets fail.
pub(crate) const ERRORS: [&str; 4] = ["the target says no", "no such order", "out of stock", "card declined"];
/// The task of the drill that fails with each of them, and then recovers.
pub(crate) const RECOVERED: &str = "recovered";

/// The task of the drill with test results.
pub(crate) const SUITE: &str = "suite";
/// The failure rates with which its first case fails, and both, each with its error.
pub(crate) const ONE_CASE: (u64, &str) = (2_001, "1 of 2 test cases failed: a");
pub(crate) const BOTH_CASES: (u64, &str) = (2_002, "2 of 2 test cases failed: a, b");
/// The task of the drill whose jobs have a partial outage.
pub(crate) const JOBS: &str = "jobs";

/// The tasks of the drill whose problems end without an event that closes an incident: a join whose predecessor has ended for good
/// becomes a manual task, and a failed task is paused and resumed.
pub(crate) const STRANDED: &str = "stranded";
pub(crate) const RESUMED: &str = "resumed";

/// The error of an attempt. A flapping task has any cause, and a rate above 1,000 selects one.
pub(crate) fn error_of(fails_per_mille: u64, random: u64) -> String {
    if let Some((_, error)) = [ONE_CASE, BOTH_CASES].iter().find(|(rate, _)| *rate == fails_per_mille) {
        return (*error).into();
    }
    let choice = if fails_per_mille == 500 { random } else { fails_per_mille.saturating_sub(1_000) };
    match choice as usize % ERRORS.len() {
        0 => ERRORS[0].into(),
        cause => format!("{}: {random}", ERRORS[cause]),
    }
}

/// How a receiver responds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Response {
    /// It accepts the message.
    #[default]
    Accepted,
    /// It returns a temporary error.
    Failed,
    /// It returns a temporary error, and says when to retry.
    Throttled,
    /// It stays silent until the sender's timeout.
    Hung,
    /// It accepts the message, but the response is lost.
    Lost,
    /// It refuses the message permanently.
    Refused,
}

/// One delivery attempt, as its receiver saw it.
#[derive(Clone, Debug)]
pub(crate) struct Receipt {
    /// The receiver's name.
    pub(crate) destination: String,
    /// The sending node.
    pub(crate) node: NodeId,
    /// When it arrived, in simulated ms.
    pub(crate) at: u64,
    /// The wall clock of the sending node, which may be wrong.
    pub(crate) sender_clock: Timestamp,
    /// The message.
    pub(crate) message: Message,
    /// The response.
    pub(crate) response: Response,
}

impl Receipt {
    /// Whether the receiver has the message, whatever the sender knows.
    pub(crate) fn is_accepted(&self) -> bool {
        matches!(self.response, Response::Accepted | Response::Lost)
    }

    pub(crate) fn is_start(&self) -> bool {
        matches!(self.message.phase, Phase::Opened | Phase::Escalated)
    }

    pub(crate) fn is_end(&self) -> bool {
        self.message.phase == Phase::Resolved
    }

    pub(crate) fn subjects(&self) -> impl Iterator<Item = &Subject> {
        self.message.subjects.iter().chain(&self.message.more_subjects)
    }
}

/// A request to acknowledge an incident, as its client saw it. There is at most one for each incident.
#[derive(Clone, Debug)]
pub(crate) struct Acknowledgement {
    /// The notification.
    pub(crate) notification: &'static str,
    /// The failing task.
    pub(crate) task: TaskId,
    /// When its failures began.
    pub(crate) since: Timestamp,
    /// The end of a snooze; absent if it lasts until the task recovers.
    pub(crate) until: Option<Timestamp>,
    /// When it was issued, in simulated ms.
    pub(crate) issued: u64,
    /// When it was confirmed, in simulated ms; absent if the outcome is unknown.
    pub(crate) confirmed: Option<u64>,
}

/// The observations about notifications in a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct NotificationEvidence {
    /// All delivery attempts, in order.
    pub(crate) receipts: Vec<Receipt>,
    /// All acknowledgements.
    pub(crate) acknowledgements: Vec<Acknowledgement>,
}
