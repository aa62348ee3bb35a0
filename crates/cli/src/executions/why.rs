//! `why`: where the time of an execution went.

use clap::Args;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::table::visible;
use escapement_domain::timestamp::Span;
use escapement_responses::delays::DelayExplanation;

use super::execution_ref::ExecutionRef;

/// Explain where the time of an execution went, and who held it up
#[derive(Debug, Args)]
#[command(
    after_long_help = "Examples:\n  escapement why payroll          its latest run\n  escapement why payroll#88"
)]
pub(crate) struct WhyCommand {
    /// An execution's id, TASK#NUMBER, or a task for its latest run
    execution: ExecutionRef,
}

impl WhyCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let id = self.execution.find(client).await?.to_string();
        let response = client.execute(&Request::get(["api", "executions", &id, "why"]).slow()).await?;
        screen.response(&response, |explained: &DelayExplanation, _| {
            let durations: Vec<String> =
                explained.periods.iter().map(|it| Span(it.duration_ms).rough().to_string()).collect();
            let width = durations.iter().map(String::len).max().unwrap_or(0);
            let mut text = format!("{}\n", visible(&explained.summary));
            for (period, duration) in explained.periods.iter().zip(durations) {
                text += &format!("  {duration:>width$}  {}\n", visible(&period.detail));
                text.extend(period.notes.iter().map(|note| format!("  {:width$}  {}\n", "", visible(note))));
            }
            text
        })
    }
}
