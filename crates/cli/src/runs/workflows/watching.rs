//! `event watch`: streams a tenant's events live.

use std::time::Duration;

use clap::Args;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::response::ApiResponse;
use escapement_client::screen::{Screen, short_time};
use escapement_client::table::visible;
use escapement_responses::audit::event::Event;
use serde_json::Value;

use crate::context::completion::task_names;
use crate::context::task_ref::{TaskRef, find_any};

const WATCH_EXAMPLES: &str = "Examples:
  escapement event watch
  escapement event watch --type TaskFailed,TaskTimedOut --label team=qa
  escapement event watch --after 0 --output json | jq .type      from the oldest retained event

Each line is one event. If the connection is lost, the command reconnects and resumes where it stopped.";

/// Delay before reconnecting an interrupted stream.
const RECONNECT_DELAY: Duration = Duration::from_secs(1);
/// Maximum consecutive failed reconnects.
const RECONNECTS_MAX: u32 = 30;

/// Print events as they happen
#[derive(Debug, Args)]
#[command(after_long_help = WATCH_EXAMPLES)]
pub(crate) struct WatchOptions {
    /// Only these event types, separated by commas
    #[arg(long = "type", value_name = "TYPES")]
    kinds: Option<String>,
    /// Only events of this task
    #[arg(long, value_name = "TASK", add = task_names())]
    task: Option<TaskRef>,
    /// Only events of tasks with this label
    #[arg(long, value_name = "NAME=VALUE")]
    label: Option<String>,
    /// Start after the event with this sequence number [default: only new events]
    #[arg(long, value_name = "SEQ")]
    after: Option<u64>,
}

impl WatchOptions {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let task = find_any(self.task.as_ref(), client).await?;
        let mut after = self.after;
        let mut tries = 0;
        loop {
            let request = Request::get(["api", "events", "stream"])
                .query("type", self.kinds.as_ref())
                .query("task", task)
                .query("label", self.label.as_ref())
                .query("after", after);
            match client.open(&request).await {
                Ok(mut events) => {
                    while let Some(event) = events.next().await {
                        tries = 0;
                        after = event.id.and_then(|id| id.parse().ok()).or(after);
                        show(&request.response(event.data), screen)?;
                    }
                }
                Err(error) if error.is_unauthenticated() => return Err(error),
                Err(error) if tries == 0 && after == self.after || tries >= RECONNECTS_MAX => {
                    return Err(error);
                }
                Err(_) => {}
            }
            tries += 1;
            tokio::time::sleep(RECONNECT_DELAY).await;
        }
    }
}

fn show(response: &ApiResponse, screen: &mut Screen<'_>) -> Result<(), Failure> {
    if screen.output == Output::Json {
        return screen.line(&response.body);
    }
    let event: Event = response.parse()?;
    let about = ["task_id", "execution_id", "error", "explanation"].map(|name| match &event.data[name] {
        // A line break in an error could pass for another event.
        Value::String(text) if screen.style.is_terminal => format!("  {}", visible(text)),
        Value::String(text) => format!("  {text}"),
        _ => String::new(),
    });
    let at = short_time(&event.at, screen.zone);

    screen.line(&format!("{:>7}  {at}  {:<20}{}", event.seq, event.kind, about.concat()))
}
