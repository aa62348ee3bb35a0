//! `notification`: configures who is notified of what.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use escapement_base::collecting::CollectTree as _;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::problem::Subcode;
use escapement_client::screen::{Screen, note};
use escapement_client::table::visible;
use escapement_client::zone::Zone;
use escapement_responses::received::Notification;
use escapement_service::monitoring::notifications::Channel;
use escapement_service::monitoring::notifications::input::{Acknowledgement, Replay};
use serde_json::{Map, Value, json};

use super::notification_view::{describe, show, table, undelivered_count, undelivered_table};
use crate::context::completion::task_names;
use crate::context::listing::ListOptions;
use crate::context::parameters::parse_label;
use crate::context::task_ref::TaskRef;
use crate::context::time_input::parse_instant;
use crate::tasks::document::read_json;

/// Longer than the timeouts of any channel, so that the error names the channel and not the node.
const TEST_TIMEOUT: Duration = Duration::from_secs(120);

const PUT_EXAMPLES: &str = "Examples:
  escapement notification put on-call --email ops@example.com
  escapement notification put qa --slack '{{secrets.slack-url}}' --label team=qa --after-failures 3
  escapement notification put audit --webhook https://hooks.example.com/x --secret '{{secrets.hook}}' --event TaskPaused
  escapement notification put on-call -f on-call.json

Without --event, one message is sent when a task fails permanently, times out, is lost or is missed, and one when it recovers. A file allows more settings:
  { \"events\": [\"TaskFailed\", \"TaskLate\"], \"tasks\": {\"labels\": {\"team\": \"qa\"}}, \"after_failures\": 2,
    \"remind_every\": \"4h\", \"channel\": {\"type\": \"program\", \"program\": \"/usr/local/bin/page\"} }

Email requires `email.server` in the configuration (`escapement dev --config FILE` for a development node). An existing notification with this name is replaced.";

/// Commands on notifications.
#[derive(Debug, Subcommand)]
pub(crate) enum NotificationCommand {
    /// Create or replace a notification
    #[command(after_long_help = PUT_EXAMPLES)]
    Put(Box<PutOptions>),
    /// List notifications with their numbers of incidents, failing destinations and undelivered messages
    List(ListOptions),
    /// Show a notification, its incidents and its destinations
    Show(NotificationName),
    /// Send a test message to every destination, including the escalation steps
    Test(NotificationName),
    /// Acknowledge one incident, or all of a task: stop reminders and escalations until it is resolved
    Acknowledge {
        #[command(flatten)]
        notification: NotificationName,
        /// The task's name or id
        #[arg(value_name = "TASK", add = task_names(), required_unless_present = "incident")]
        task: Option<TaskRef>,
        /// The incident's number, as `notification show` lists it
        #[arg(long, value_name = "N", conflicts_with = "task")]
        incident: Option<u64>,
        /// Resume reminders and escalations at this time if the incident is still open
        #[arg(long, value_name = "TIME", value_parser = parse_instant, allow_hyphen_values = true)]
        until: Option<Timestamp>,
    },
    /// List the messages that a destination refused or did not accept within a day
    Undelivered {
        #[command(flatten)]
        notification: NotificationName,
        #[command(flatten)]
        page: ListOptions,
    },
    /// Send undelivered messages again
    Resend {
        #[command(flatten)]
        notification: NotificationName,
        /// The message's number, as `notification undelivered` lists it [default: all]
        #[arg(value_name = "NUMBER")]
        message: Option<u64>,
    },
    /// Discard undelivered messages without sending them
    Discard {
        #[command(flatten)]
        notification: NotificationName,
        /// The message's number, as `notification undelivered` lists it [default: all]
        #[arg(long, value_name = "N")]
        message: Option<u64>,
    },
    /// Resend the notifications for everything after an event
    Replay {
        #[command(flatten)]
        notification: NotificationName,
        /// The event's `seq`, as `event watch` and `audit export` show it
        #[arg(long, value_name = "SEQ")]
        after: u64,
    },
    /// Delete a notification
    Delete(NotificationName),
}

/// A notification's definition.
#[derive(Debug, Args)]
pub(crate) struct PutOptions {
    #[command(flatten)]
    notification: NotificationName,
    /// The notification in JSON; - for standard input
    #[arg(short, long, value_name = "FILE", conflicts_with_all = ["event", "task", "label", "after_failures", "calendar"])]
    file: Option<PathBuf>,
    #[command(flatten)]
    channel: ChannelOptions,
    /// Notify about events of this type, such as TaskFailed [default: permanent failures, missed
    /// occurrences, recoveries and alerts]
    #[arg(long, value_name = "TYPE")]
    event: Vec<String>,
    /// Only the task with this name
    #[arg(long, value_name = "NAME", add = task_names())]
    task: Vec<String>,
    /// Only tasks with this label, such as team=qa
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_label)]
    label: Vec<(String, String)>,
    /// Notify only after this many consecutive failures
    #[arg(long, value_name = "N")]
    after_failures: Option<u32>,
    /// Notify only when this calendar allows it; other messages are held until then
    #[arg(long, value_name = "NAME")]
    calendar: Vec<String>,
}

/// The delivery channel.
#[derive(Debug, Args)]
// A derived group would contain every field, `secret` included.
#[group(skip)]
#[command(group = clap::ArgGroup::new("destination").required(true).args(["file", "email", "slack", "teams", "webhook"]))]
struct ChannelOptions {
    /// Send email to this address
    #[arg(long, value_name = "ADDRESS")]
    email: Vec<String>,
    /// Post to this Slack incoming webhook
    #[arg(long, value_name = "URL")]
    slack: Option<String>,
    /// Post to this Microsoft Teams workflow
    #[arg(long, value_name = "URL")]
    teams: Option<String>,
    /// Post a CloudEvent to this URL
    #[arg(long, value_name = "URL")]
    webhook: Option<String>,
    /// Sign webhook requests with this secret, following Standard Webhooks
    #[arg(long, value_name = "TEXT", requires = "webhook", conflicts_with_all = ["file", "email", "slack", "teams"])]
    secret: Option<String>,
}

/// Selects a notification.
#[derive(Debug, Args)]
pub(crate) struct NotificationName {
    /// The notification's name: letters, digits, `-`, `_` and `.`
    #[arg(value_name = "NAME")]
    name: String,
}

impl NotificationName {
    fn path(&self) -> [&str; 3] {
        ["api", "notifications", &self.name]
    }

    fn subpath<'a>(&'a self, step: &'a str) -> [&'a str; 4] {
        ["api", "notifications", &self.name, step]
    }

    /// If an incident or a message was not found, points to the subcommand that lists them.
    fn advise(&self, failure: Failure) -> Failure {
        let Failure::Refused(problem) = &failure else { return failure };
        let subcommand = match problem.subcode {
            Some(Subcode::NoSuchIncident) => "show",
            Some(Subcode::NoSuchMessage) => "undelivered",
            _ => return failure,
        };
        Failure::stopped(problem.reason())
            .advise(format!("see what exists with `escapement notification {subcommand} {}`", self.name))
    }

    /// Reads the notification to word a confirmation. A key may be allowed to change it but not to read it.
    async fn try_fetch(&self, client: &Client) -> Option<Notification> {
        client.fetch(&Request::get(self.path())).await.ok()
    }

    async fn test(&self, client: &Client) -> Result<(), Failure> {
        client.execute(&Request::post(self.subpath("test")).timeout(TEST_TIMEOUT)).await?;
        note("the test message was accepted");
        let Some(tested) = self.try_fetch(client).await.filter(|one| one.destinations.len() > 1) else {
            return Ok(());
        };
        for destination in &tested.destinations {
            note(&format!("  {}: accepted", visible(&destination.label())));
        }
        Ok(())
    }

    /// Resends or discards one undelivered message, or all of them.
    async fn settle_undelivered(
        &self,
        client: &Client,
        screen: &mut Screen<'_>,
        action: UndeliveredAction,
        message: Option<u64>,
    ) -> Result<(), Failure> {
        // The response shows only the state afterwards.
        let is_empty =
            message.is_none() && self.try_fetch(client).await.is_some_and(|one| undelivered_count(&one) == 0);
        let verb = match action {
            UndeliveredAction::Resend => "resend",
            UndeliveredAction::Discard => "discard",
        };
        let number = message.map(|number| number.to_string());
        let path = self.subpath("undelivered").into_iter().chain(number.as_deref()).chain([verb]);
        let request = Request::post(path).with_fresh_key()?;
        let response = client.execute(&request).await.map_err(|failure| self.advise(failure))?;
        let what =
            message.map_or_else(|| "all undelivered messages".into(), |number| format!("message {number}"));
        let line = match action {
            _ if is_empty => format!("no undelivered messages: nothing to {verb}"),
            UndeliveredAction::Resend => {
                format!("queued {what} again; check the delivery: escapement notification show {}", self.name)
            }
            UndeliveredAction::Discard => format!("discarded {what}"),
        };
        screen.confirmation(&response, &line)
    }
}

/// What to do with undelivered messages.
#[derive(Clone, Copy)]
enum UndeliveredAction {
    Resend,
    Discard,
}

impl ChannelOptions {
    fn channel(&self) -> Channel {
        let Self { email, slack, teams, webhook, secret } = self;
        match (slack, teams, webhook) {
            (Some(url), ..) => Channel::Slack { url: url.clone() },
            (_, Some(url), _) => Channel::Teams { url: url.clone() },
            (.., Some(url)) => Channel::Webhook { url: url.clone(), secret: secret.clone() },
            _ => Channel::Email { to: email.clone() },
        }
    }
}

impl PutOptions {
    fn body(&self) -> Result<String, Failure> {
        if let Some(file) = &self.file {
            return read_json(file, "run `put` once for each, with its own name");
        }
        let mut definition = Map::from_iter([("channel".to_owned(), json!(self.channel.channel()))]);
        if !self.event.is_empty() {
            definition.insert("events".into(), json!(self.event));
        }
        let labels: Map<String, Value> =
            self.label.iter().map(|(name, value)| (name.clone(), value.as_str().into())).collect_tree();
        definition.insert("tasks".into(), json!({ "names": self.task, "labels": labels }));
        definition.insert("after_failures".into(), json!(self.after_failures));
        if !self.calendar.is_empty() {
            definition.insert("calendars".into(), json!(self.calendar));
        }
        Ok(Value::Object(definition).to_string())
    }
}

impl NotificationCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Put(options) => {
                let request =
                    Request::put(options.notification.path()).with_fresh_key()?.body(options.body()?);
                let response = client.execute(&request).await?;
                for warning in response.parse::<Notification>()?.warnings {
                    note(&format!("warning: {}", visible(&warning)));
                }
                screen.response(&response, put)
            }
            Self::List(options) => {
                screen.list(&client.execute(&options.request("notifications")).await?, table)
            }
            Self::Show(notification) => {
                screen.response(&client.execute(&Request::get(notification.path())).await?, show)
            }
            Self::Test(notification) => notification.test(client).await,
            Self::Acknowledge { notification, task, incident, until } => {
                let (collection, id) = match (task, incident) {
                    (Some(task), _) => ("problems", task.find(client).await?.to_string()),
                    (None, Some(number)) => ("incidents", number.to_string()),
                    (None, None) => return Err(Failure::Usage("give a task or --incident".into())),
                };
                let path = ["api", "notifications", &notification.name, collection, &id, "acknowledge"];
                let request = Request::post(path).with_fresh_key()?.json(&Acknowledgement { until })?;
                let response = client.execute(&request).await;
                screen.response(&response.map_err(|failure| notification.advise(failure))?, show)
            }
            Self::Undelivered { notification, page } => {
                let request = page.page(Request::get(notification.subpath("undelivered")));
                screen.list(&client.execute(&request).await?, undelivered_table)
            }
            Self::Resend { notification, message } => {
                notification.settle_undelivered(client, screen, UndeliveredAction::Resend, message).await
            }
            Self::Discard { notification, message } => {
                notification.settle_undelivered(client, screen, UndeliveredAction::Discard, message).await
            }
            Self::Replay { notification, after } => {
                let request = Request::post(notification.subpath("replay"))
                    .with_fresh_key()?
                    .json(&Replay { after })?;
                screen.response(&client.execute(&request).await?, show)
            }
            Self::Delete(notification) => {
                client.execute(&Request::delete(notification.path()).with_fresh_key()?).await?;
                note(&format!("deleted notification {}", notification.name));
                Ok(())
            }
        }
    }
}

fn put(notification: &Notification, _: Zone) -> String {
    let name = &notification.name;
    format!(
        "saved notification {name} ({}); test it: escapement notification test {name}\n",
        describe(&notification.channel)
    )
}
