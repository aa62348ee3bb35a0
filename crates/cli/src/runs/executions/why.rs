//! `why`: where the time of an execution went.

use clap::Args;
use escapement_base::timestamp::Span;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::table::visible;
use escapement_responses::delays::DelayExplanation;

use super::execution_ref::ExecutionRef;

/// Explain where the time of an execution went, and who held it up
#[derive(Debug, Args)]
#[command(
    after_long_help = "Examples:\n  escapement why payroll          its latest run\n  escapement why payroll#88"
)]
pub(crate) struct WhyCommand {
    /// An execution's id, TASK#NUMBER, or a task for its latest run and a skip after it
    execution: ExecutionRef,
}

impl WhyCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let mut is_explained = false;
        if screen.output != Output::Json
            && let Some(lacking) = self.execution.lacking_predecessors(client).await
        {
            screen.line(&visible(&format!("{} is {lacking}", self.execution)))?;
            is_explained = true;
        }

        let selected = match self.execution.select(client).await {
            // It may never have run.
            Err(_) if is_explained => return Ok(()),
            other => other?,
        };
        selected.name(client).await?;
        // The run may be the cause of the skip, so both are shown. JSON output remains one document.
        let count = if screen.output == Output::Json { 1 } else { 2 };
        for id in selected.skip.into_iter().chain(selected.run).take(count) {
            let request = Request::get(["api", "executions", &id.to_string(), "why"]).slow();
            let response = client.execute(&request).await?;
            screen.response(&response, |explained, _| describe(explained))?;
        }
        Ok(())
    }
}

fn describe(explained: &DelayExplanation) -> String {
    let durations: Vec<String> =
        explained.periods.iter().map(|it| Span(it.duration_ms).rough().to_string()).collect();
    let width = durations.iter().map(String::len).max().unwrap_or(0);
    let mut text = format!("{}\n", visible(&explained.summary));
    for (period, duration) in explained.periods.iter().zip(durations) {
        text += &format!("  {duration:>width$}  {}\n", visible(&period.detail));
        text.extend(period.notes.iter().map(|note| format!("  {:width$}  {}\n", "", visible(note))));
    }
    text
}
