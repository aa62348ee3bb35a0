//! A message about events or incidents, and its identifiers.
//!
//! [`text`] renders it for people and [`document`] for programs. [`detail`] fits either into a size limit.

mod detail;
mod document;
mod text;

use std::collections::BTreeMap;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use sha2::{Digest as _, Sha256};

use super::link::ProblemLink;
pub(super) use detail::{Detail, shortened};

/// The title of a test message, and the name of its subject.
pub(super) const TEST_TITLE: &str = "Test notification from Escapement";

/// One message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// A stable id: a message that is delivered twice has the same one.
    pub id: String,
    /// The tenant whose events it reports.
    pub tenant: String,
    /// The notification that sends it.
    pub notification: String,
    /// The type of the events.
    pub event: String,
    /// When the first of them happened.
    pub at: Timestamp,
    /// How many there are.
    pub count: u64,
    /// The first events: at least one, or none for a report.
    pub subjects: Vec<Subject>,
    /// The report, if the message is one.
    pub report: Option<Box<RenderedReport>>,
    /// What the message means for its subjects' incidents.
    pub phase: Phase,
    /// The subjects after `subjects`, without the details of their executions.
    pub more_subjects: Vec<Subject>,
    /// Sentences about the message itself, such as why it was escalated.
    pub notes: Vec<String>,
}

/// What a message means for its subjects' incidents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    /// The message belongs to no incident.
    #[default]
    Notice,
    /// The incidents were opened.
    Opened,
    /// The incidents were not acknowledged in time.
    Escalated,
    /// The incidents are still open.
    Reminder,
    /// The incidents were resolved.
    Resolved,
}

/// The incident that a subject belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IncidentReference {
    /// Its number within the notification.
    pub number: u64,
    /// The kind of problem, such as `failure`.
    pub kind: &'static str,
    /// Identifies the incident at a paging service.
    pub key: String,
}

/// A rendered report, which is sent unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenderedReport {
    /// A one-line summary.
    pub title: String,
    /// The report as plain text.
    pub text: String,
    /// The report as a self-contained HTML page.
    pub page: String,
}

/// The details of one event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// The task that it is about.
    pub task: Option<TaskId>,
    /// The name of the task, or of the alert rule; empty if it is about neither.
    pub name: String,
    /// The task's labels.
    pub labels: BTreeMap<String, String>,
    /// The execution that it is about.
    pub execution: Option<ExecutionId>,
    /// The execution's scheduled time.
    pub scheduled_at: Option<Timestamp>,
    /// How many attempts were made.
    pub attempts: u32,
    /// Why it happened.
    pub reason: String,
    /// The last lines of the last attempt's output.
    pub output: Vec<String>,
    /// The task's consecutive failures.
    pub failures: u32,
    /// The start of the failure streak.
    pub since: Option<Timestamp>,
    /// When it runs next.
    pub next_fire_at: Option<Timestamp>,
    /// The dashboard page. Relative to the site's root until the message is sent.
    pub url: String,
    /// The acknowledgement link, if the task is failing and the message leaves the cluster.
    pub acknowledge_url: Option<String>,
    /// The incident that it belongs to.
    pub incident: Option<IncidentReference>,
    /// The alert rule, if it is an alert about a task.
    pub alert_rule: Option<String>,
    /// Why its incident was escalated, if the message is an escalation.
    pub escalation: Option<String>,
}

impl Subject {
    /// The reason, followed by why it was escalated.
    pub(super) fn explanation(&self) -> String {
        match &self.escalation {
            None => self.reason.clone(),
            Some(escalation) if self.reason.is_empty() => escalation.clone(),
            Some(escalation) => format!("{}; {escalation}", self.reason),
        }
    }
}

impl Message {
    /// Whether it reports the end of an incident, a recovery or a success.
    #[must_use]
    pub(crate) fn is_resolution(&self) -> bool {
        match self.phase {
            Phase::Notice => matches!(&*self.event, "TaskRecovered" | "AlertSettled" | "TaskCompleted"),
            Phase::Opened | Phase::Escalated | Phase::Reminder => false,
            Phase::Resolved => true,
        }
    }

    /// Makes page URLs absolute and, given a secret, adds signed acknowledgement links.
    pub(super) fn with_links(mut self, site: &str, secret: Option<&[u8; 32]>) -> Self {
        let failing = secret.filter(|_| !self.is_resolution());
        for subject in self.subjects.iter_mut().chain(&mut self.more_subjects) {
            if subject.url.starts_with('/') {
                subject.url.insert_str(0, site);
            }
            if let (Some(secret), Some(task), Some(since)) = (failing, subject.task, subject.since) {
                let tenant = self.tenant.clone();
                let notification = self.notification.clone();
                let path = ProblemLink { tenant, notification, task, since }.path(secret);
                subject.acknowledge_url = path.map(|path| format!("{site}{path}"));
            }
        }
        self
    }

    /// The id as Standard Webhooks allows it: ASCII, and without the dot that separates the signed fields.
    pub(super) fn webhook_id(&self) -> String {
        let is_allowed = |byte: u8| matches!(byte, b' '..=b'~') && byte != b'.';
        // HTTP strips the spaces around a header's value.
        if self.id.bytes().all(is_allowed) && self.id.trim() == self.id {
            return self.id.clone();
        }
        // Cannot collide with an unchanged id, which contains a slash.
        format!("msg_{}", sha256_hex(&self.id))
    }

    /// Whether it is a test message, which has the event type of a failure but no task.
    pub(super) fn is_test(&self) -> bool {
        self.subjects.first().is_some_and(|first| first.task.is_none() && first.name == TEST_TITLE)
    }

    /// The subjects with details, followed by those without.
    pub(super) fn all_subjects(&self) -> impl Iterator<Item = &Subject> {
        self.subjects.iter().chain(&self.more_subjects)
    }

    /// The subject's consecutive failures, or 0 if the message is about another kind of problem.
    fn failures_of(&self, subject: &Subject) -> u32 {
        let is_failure = matches!(&*self.event, "TaskFailed" | "TaskTimedOut" | "TaskLost" | "TaskRecovered")
            || subject.incident.as_ref().is_some_and(|incident| incident.kind == "failure");
        if is_failure { subject.failures } else { 0 }
    }
}

/// The SHA-256 digest of a text, in hexadecimal digits.
pub(super) fn sha256_hex(text: &str) -> String {
    Sha256::digest(text).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
pub(super) mod tests;
