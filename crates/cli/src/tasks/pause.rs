//! `task pause`.

use clap::Args;
use escapement_client::client::Client;
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, short_time};
use escapement_client::zone::Zone;
use escapement_domain::timestamp::Timestamp;
use escapement_responses::received::Task;
use escapement_service::schedules::occurrence_input::Pause;

use super::task::changed;
use super::task_selection::{TaskOperation, TaskSelection};
use super::task_view::recall_notice;
use crate::arguments::time_input::parse_upcoming;

const PAUSE_EXAMPLES: &str = "Examples:
  escapement task pause nightly
  escapement task pause nightly --until 'mon 8:00' --reason 'the test environment moves'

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
}

impl PauseOptions {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let pause = Pause { until: self.until, reason: self.reason };
        self.tasks.run(&TaskOperation::Pause(pause), client, screen).await
    }
}

/// The confirmation of a pause.
pub(crate) fn paused(task: &Task, zone: Zone) -> String {
    let Some(until) = &task.paused_until else { return changed("paused", task, zone) };
    let until = short_time(until, zone);
    let notice = recall_notice(task, zone);
    format!("paused task {} ({}) until {until} ({})\n{notice}", task.id, task.definition.name, zone.name())
}
