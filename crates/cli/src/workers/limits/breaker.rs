//! `breaker` and `queue`: commands on circuit breakers and worker queues.

use clap::{Args, Subcommand};
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, exact_time, or_empty, short_time};
use escapement_client::table::{Narrow, Sheet, Table};
use escapement_client::zone::Zone;
use escapement_responses::limits::gate::Breaker;
use escapement_responses::limits::queue::Queue;
use serde_json::json;

use crate::context::listing::ListOptions;

const BREAKER_EXAMPLES: &str = "Examples:
  escapement breaker list
  escapement breaker open http:runner.example      stop calling it until the breaker is closed manually
  escapement breaker close http:runner.example

A task enables a breaker with \"circuit_breaker\": {\"failure_threshold\": 5, \"open_for\": \"1m\"}. The target is `http:` and the host, `process:` and the program, `script:` and the start of its hash, or `queue:` and the queue. A tenant's tasks with the same target share one breaker. While it is open, executions wait and no attempt is made.";

const QUEUE_EXAMPLES: &str = "Examples:
  escapement queue pause ios      workers get no new work from it and finish their current work
  escapement queue list           the queue is drained once nothing is running
  escapement queue resume ios";

/// Commands on circuit breakers.
#[derive(Debug, Subcommand)]
#[command(after_long_help = BREAKER_EXAMPLES)]
pub(crate) enum BreakerCommand {
    /// List the circuit breakers of targets that have failed or were set manually
    List(ListOptions),
    /// Show a target's circuit breaker
    Show(Target),
    /// Open a circuit breaker: stop calling its target
    #[command(after_long_help = BREAKER_EXAMPLES)]
    Open(Target),
    /// Close a circuit breaker: resume calling its target
    #[command(after_long_help = BREAKER_EXAMPLES)]
    Close(Target),
}

/// Commands on queues.
#[derive(Debug, Subcommand)]
#[command(after_long_help = QUEUE_EXAMPLES)]
pub(crate) enum QueueCommand {
    /// List queues that are in use or paused
    List(ListOptions),
    /// Pause a queue: stop handing out its executions
    #[command(after_long_help = QUEUE_EXAMPLES)]
    Pause(QueueName),
    /// Resume a paused queue
    Resume(QueueName),
}

/// Selects a target.
#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The target, such as `http:runner.example`
    #[arg(value_name = "TARGET")]
    target: String,
}

/// Selects a queue.
#[derive(Debug, Args)]
pub(crate) struct QueueName {
    /// The queue's name
    #[arg(value_name = "NAME")]
    name: String,
}

impl Target {
    fn path(&self) -> [&str; 3] {
        ["api", "breakers", &self.target]
    }

    async fn set(&self, state: &str, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let body = json!({ "state": state }).to_string();
        let response = client.execute(&Request::put(self.path()).with_fresh_key()?.body(body)).await?;
        screen.response(&response, |breaker: &Breaker, _| {
            format!("the breaker of {} is {}\n", breaker.key, breaker.state)
        })
    }
}

impl BreakerCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::List(options) => {
                screen.list(&client.execute(&options.request("breakers")).await?, breakers)
            }
            Self::Show(target) => {
                screen.response(&client.execute(&Request::get(target.path())).await?, breaker_sheet)
            }
            Self::Open(target) => target.set("open", client, screen).await,
            Self::Close(target) => target.set("closed", client, screen).await,
        }
    }
}

impl QueueName {
    async fn send_action(
        &self,
        action: &str,
        client: &Client,
        screen: &mut Screen<'_>,
    ) -> Result<(), Failure> {
        let request = Request::post(["api", "queues", &self.name, action]).with_fresh_key()?;
        screen.response(
            &client.execute(&request).await?,
            |Queue { name, paused, waiting, running, .. }: &Queue, _| {
                let state = if *paused { "paused" } else { "active" };
                format!("queue {name} is {state}: {waiting} queued, {running} running\n")
            },
        )
    }
}

impl QueueCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::List(options) => screen.list(&client.execute(&options.request("queues")).await?, queues),
            Self::Pause(queue) => queue.send_action("pause", client, screen).await,
            Self::Resume(queue) => queue.send_action("resume", client, screen).await,
        }
    }
}

fn breakers(breakers: &[Breaker], zone: Zone) -> String {
    if breakers.is_empty() {
        return "no breakers: no target of a task with a circuit_breaker has failed yet\n".into();
    }
    let [until, changed] = ["OPEN UNTIL", "CHANGED"].map(|title| format!("{title} ({})", zone.name()));
    let mut table = Table::new(["TARGET", "STATE", ">FAILURES", ">QUEUED", &until, &changed]).narrowing(&[
        Narrow::Hide("CHANGED"),
        Narrow::NoYear("OPEN UNTIL"),
        Narrow::Cut("TARGET"),
    ]);
    for breaker in breakers {
        table.row([
            breaker.key.clone(),
            breaker.state.to_string(),
            breaker.failures.to_string(),
            breaker.waiting.to_string(),
            short_time(&breaker.open_until, zone),
            short_time(&breaker.changed_at, zone),
        ]);
    }
    table.to_string()
}

fn breaker_sheet(breaker: &Breaker, zone: Zone) -> String {
    let mut sheet = Sheet::default();
    sheet.line("target", &breaker.key);
    sheet.line("state", breaker.state.as_str());
    sheet.line("failures", breaker.failures.to_string());
    sheet.line("queued", breaker.waiting.to_string());
    sheet.line("open until", exact_time(&breaker.open_until, zone));
    sheet.line("probe", or_empty(&breaker.probe));
    sheet.line("changed", exact_time(&breaker.changed_at, zone));
    sheet.to_string()
}

fn queues(queues: &[Queue], _: Zone) -> String {
    if queues.is_empty() {
        return "no queues: none has queued executions or is paused\n".into();
    }
    let mut table = Table::new(["NAME", "STATE", ">QUEUED", ">RUNNING"]);
    for queue in queues {
        let state = match (queue.paused, queue.drained) {
            (true, true) => "drained",
            (true, false) => "paused",
            (false, _) => "active",
        };
        table.row([queue.name.clone(), state.into(), queue.waiting.to_string(), queue.running.to_string()]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use chrono_tz::Tz;
    use escapement_client::fixtures::read;

    use super::*;

    const UTC: Zone = Zone(Tz::UTC);

    #[test]
    fn lists_show_the_current_state() {
        let breaker = json!({ "key": "http:runner.example", "state": "open", "failures": 5, "waiting": 2,
                              "open_until": "2026-03-01T12:01:00.000Z", "probe": null, "changed_at": null });
        let text = breakers(&[read(breaker)], UTC);
        assert!(text.contains("http:runner.example  open          5       2  2026-03-01 12:01:00"), "{text}");
        let queue =
            json!({ "name": "ios", "paused": true, "drained": false, "waiting": 3, "running": 1, "open": 4 });
        assert_eq!(
            queues(&[read(queue)], UTC),
            "NAME  STATE   QUEUED  RUNNING\nios   paused       3        1\n"
        );
    }
}
