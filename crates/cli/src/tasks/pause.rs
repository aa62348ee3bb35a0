//! `task pause`.

use clap::Args;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::Client;
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, short_time};
use escapement_client::zone::Zone;
use escapement_responses::received::Task;
use serde_json::json;

use super::task::changed;
use super::task_selection::{TaskOperation, TaskSelection};
use super::task_view::recall_notice;
use crate::context::time_input::parse_upcoming;

const PAUSE_EXAMPLES: &str = "Examples:
  escapement task pause nightly
  escapement task pause nightly --until 'mon 8:00' --reason 'the test environment moves'
  escapement task pause --label team=billing --hold

Occurrences missed during the pause are handled by the task's misfire policy.";

/// Pause a task until it is resumed, or until a given time
#[derive(Debug, Args)]
#[command(after_long_help = PAUSE_EXAMPLES)]
pub(crate) struct PauseOptions {
    #[command(flatten)]
    tasks: TaskSelection,
    /// Resume automatically at this time, such as `mon 8:00`, `18:00` or `in 2h`
    #[arg(long, value_name = "TIME", value_parser = parse_upcoming)]
    until: Option<Timestamp>,
    /// The reason, for the record
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// Also keep queued jobs, their retries, and the work after an approval or a wait from running
    #[arg(long)]
    hold: bool,
}

impl PauseOptions {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let until = self.until.map(|until| until.to_string());
        let body = json!({ "until": until, "reason": self.reason, "hold": self.hold });
        self.tasks.run(&TaskOperation::Pause { body, holds: self.hold }, client, screen).await
    }
}

/// The confirmation of a pause.
pub(crate) fn paused(paused: &Task, zone: Zone) -> String {
    let hint = if paused.is_held() { "" } else { "; --hold keeps those that have not started from running" };
    let effect = paused.pause_effect.and_then(|effect| effect.sentence(paused.is_held()));
    let warnings = paused.warnings.iter().map(|warning| format!("warning: {warning}\n"));

    let mut text = headline(paused, zone);
    text.extend(effect.map(|effect| format!("{effect}{hint}\n")).into_iter().chain(warnings));
    text
}

fn headline(task: &Task, zone: Zone) -> String {
    let Some(until) = &task.paused_until else { return changed("paused", task, zone) };
    let until = short_time(until, zone);
    let notice = recall_notice(task, zone);
    format!("paused task {} ({}) until {until} ({})\n{notice}", task.id, task.definition.name, zone.name())
}
