//! Notifications, as they are sent and answered.

use std::collections::BTreeMap;

use escapement_domain::notification::Delivery;
use escapement_domain::words::Words as _;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use crate::service::{NotificationView, ProblemView};

/// What a client wants to be told, and how.
#[derive(Debug, Serialize, ToSchema)]
#[allow(dead_code, reason = "the shape of a schema")]
pub(in crate::http) struct NotificationDefinition {
    /// Types of events; what went wrong for good and what is well again if they are left out.
    #[schema(example = json!(["TaskFailed", "TaskRecovered"]))]
    #[serde(default)]
    events: Vec<String>,
    #[serde(default)]
    tasks: Option<TaskScope>,
    /// How often in a row a task fails before that is told; 1 if it is left out.
    #[serde(default)]
    after_failures: Option<u32>,
    /// How long a task goes on failing before that is told again; `1d` if it is left out.
    #[serde(default)]
    #[schema(example = "1d")]
    remind_every: Option<String>,
    /// How long after its instant an execution is late; `1m` if it is left out.
    #[serde(default)]
    #[schema(example = "1m")]
    late_after: Option<String>,
    /// Calendars: what happens while one of them forbids it is told afterwards.
    #[serde(default)]
    #[schema(example = json!(["office-hours"]))]
    calendars: Vec<String>,
    channel: Channel,
    /// Who is told next when nobody looks after a failing task, one after the other; at most 5.
    #[serde(default)]
    escalate: Vec<Escalation>,
}

/// Who is told next.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::http) struct Escalation {
    /// How long after the failure was told.
    #[schema(example = "15m")]
    after: String,
    #[schema(value_type = Channel)]
    channel: Value,
}

/// Which tasks: those that fit everything that is said, and all of them where nothing is.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(in crate::http) struct TaskScope {
    /// Those with one of these names.
    #[serde(default)]
    names: Vec<String>,
    /// Those with all of these labels.
    #[serde(default)]
    labels: BTreeMap<String, String>,
    /// Those of one of these kinds.
    #[serde(default)]
    kinds: Vec<String>,
    /// Only those that name this notification in their `notify`.
    #[serde(default)]
    opt_in: bool,
}

/// By which way messages go. Texts may name secrets as `{{secrets.NAME}}`; what is secret in them is answered as `***`, which may be
/// sent back. Callers without `notifications.manage` see only the scheme, host and port of a URL, and no arguments of a program.
#[derive(Debug, Serialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
#[allow(dead_code, reason = "the shape of a schema")]
pub(in crate::http) enum Channel {
    /// A URL is sent each message as a CloudEvent, signed as Standard Webhooks say if there is a secret.
    Webhook {
        #[schema(example = "https://hooks.example.com/escapement")]
        url: String,
        #[serde(default)]
        secret: Option<String>,
    },
    /// Mail, by the server that the configuration names.
    Email {
        #[schema(example = json!(["ops@example.com"]))]
        to: Vec<String>,
    },
    /// An incoming webhook of Slack.
    Slack { url: String },
    /// A workflow of Microsoft Teams that posts what it is sent.
    Teams { url: String },
    /// Events of PagerDuty: a failure triggers an incident, which ends when the task is well again.
    Pagerduty {
        routing_key: String,
        #[serde(default)]
        url: Option<String>,
    },
    /// A program finds the message on its standard input.
    Program {
        program: String,
        #[serde(default)]
        args: Vec<String>,
    },
    /// Whatever leases from this queue finds the message in `payload.message`.
    Queue { queue: String },
    /// An event is published with the message as its payload: the tasks run that listen to it.
    Event { event: String },
}

/// A notification.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::http) struct Notification {
    /// Its name, from the path.
    #[schema(example = "on-call")]
    name: String,
    /// Types of events.
    events: Vec<String>,
    tasks: TaskScope,
    /// How often in a row a task fails before that is told.
    after_failures: u32,
    /// How long a task goes on failing before that is told again.
    remind_every: String,
    /// How long after its instant an execution is late.
    late_after: String,
    /// Calendars: what happens while one of them forbids it is told afterwards.
    calendars: Vec<String>,
    #[schema(value_type = Channel)]
    channel: Value,
    /// Who is told next when nobody looks after a failing task.
    escalate: Vec<Escalation>,
    /// Counts its changes, from 1.
    version: u32,
    /// When it last changed.
    updated_at: String,
    /// Who changed it.
    updated_by: String,
    /// What it told last.
    #[schema(required = true)]
    last_told: Option<Told>,
    /// Why, and since when, what it has to tell is not taken.
    #[schema(required = true)]
    delayed: Option<Delayed>,
    /// The tasks that fail.
    problems: Vec<FailingTask>,
}

/// What was told.
#[derive(Debug, Serialize, ToSchema)]
struct Told {
    /// When.
    at: String,
    /// How many messages were taken.
    messages: u32,
    /// Why others were given up, if some were.
    #[schema(required = true)]
    error: Option<String>,
}

/// Something that is not taken.
#[derive(Debug, Serialize, ToSchema)]
struct Delayed {
    /// Since when.
    since: String,
    /// Why.
    error: String,
}

/// A failing task.
#[derive(Debug, Serialize, ToSchema)]
struct FailingTask {
    /// The task.
    task_id: String,
    /// The task's name, if it is still there.
    #[schema(required = true)]
    task_name: Option<String>,
    /// How often it has failed in a row.
    failures: u32,
    /// Since when.
    since: String,
    /// Who looks after it, if somebody does.
    #[schema(required = true)]
    acknowledged_by: Option<String>,
    /// Until when that holds; until the task is well again if it is null.
    #[schema(required = true)]
    acknowledged_until: Option<String>,
}

/// Until when somebody looks after a problem.
#[derive(Debug, Serialize, ToSchema)]
#[allow(dead_code, reason = "the shape of a schema")]
pub(in crate::http) struct Acknowledgement {
    /// Until the task is well again if it is left out.
    #[serde(default)]
    until: Option<String>,
}

/// What is told once more.
#[derive(Debug, Serialize, ToSchema)]
#[allow(dead_code, reason = "the shape of a schema")]
pub(in crate::http) struct Replay {
    /// What happened after the event with this `seq`.
    after: u64,
}

impl From<crate::notification::TaskScope> for TaskScope {
    fn from(scope: crate::notification::TaskScope) -> Self {
        let kinds = scope.kinds.into_iter().map(|kind| kind.word().to_owned()).collect();
        Self { names: scope.names, labels: scope.labels, kinds, opt_in: scope.opt_in }
    }
}

impl From<NotificationView> for Notification {
    fn from(view: NotificationView) -> Self {
        let NotificationView { rule, ways, .. } = view;
        // A structure of texts always serialises.
        let shown =
            |channel: &crate::notification::Channel| serde_json::to_value(channel).unwrap_or_default();
        let told = |(at, delivery)| {
            let (messages, error) = match delivery {
                Delivery::Nothing => (0, None),
                Delivery::Sent { messages } => (messages, None),
                Delivery::GivenUp { error, .. } => (0, Some(error.to_string())),
            };
            Told { at: escapement_domain::timestamp::Timestamp::to_string(&at), messages, error }
        };
        Self {
            name: view.name.to_string(),
            events: rule.events,
            tasks: rule.tasks.into(),
            after_failures: rule.after_failures,
            remind_every: rule.remind_every.to_string(),
            late_after: rule.late_after.to_string(),
            calendars: rule.calendars,
            channel: shown(&ways.channel),
            escalate: ways
                .escalate
                .iter()
                .map(|step| Escalation { after: step.after.to_string(), channel: shown(&step.channel) })
                .collect(),
            version: view.version,
            updated_at: view.updated_at.to_string(),
            updated_by: view.updated_by.to_string(),
            last_told: view.last.map(told),
            delayed: view
                .delayed
                .map(|(since, error)| Delayed { since: since.to_string(), error: error.to_string() }),
            problems: view.problems.into_iter().map(FailingTask::from).collect(),
        }
    }
}

impl From<ProblemView> for FailingTask {
    fn from(view: ProblemView) -> Self {
        let (until, by) = view.acknowledged.map_or((None, None), |(until, by)| (until, Some(by.to_string())));
        Self {
            task_id: view.task.to_string(),
            task_name: view.name,
            failures: view.problem.failures,
            since: view.problem.since.to_string(),
            acknowledged_by: by,
            acknowledged_until: until.map(|until| until.to_string()),
        }
    }
}
