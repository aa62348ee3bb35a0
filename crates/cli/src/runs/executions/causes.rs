//! Prints why an execution or a run has failed.

use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::table::visible;
use escapement_responses::List;
use escapement_responses::causes::FailureCause;

use super::log_renderer::LogRenderer;
use crate::runs::test_results::remarks::tests_section;

/// Groups of failures, each with its last lines of output. Empty if the node is too old to know them, or refuses.
pub(crate) async fn causes_of(
    execution: &str,
    causes_max: usize,
    lines_max: usize,
    client: &Client,
) -> String {
    render(&fetch(execution, client).await, execution, causes_max, lines_max)
}

/// As [`causes_of`], after an empty line and a title. `others` are the causes in the tasks that follow it.
pub(crate) async fn causes_section(execution: &str, others: &str, client: &Client) -> String {
    let causes = fetch(execution, client).await;
    let text = render(&causes, execution, 10, 8) + others;
    if text.is_empty() {
        return text;
    }

    let are_allowed = others.is_empty() && causes.iter().all(|cause| cause.is_allowed);
    format!("\n{}:\n{text}", if are_allowed { "allowed failures" } else { "why it failed" })
}

/// Prints the causes and the notes on tests that follow the sheet of an execution.
pub(super) async fn print_sections(
    execution: &str,
    has_failures: bool,
    client: &Client,
    screen: &mut Screen<'_>,
) -> Result<(), Failure> {
    if screen.output != Output::Table {
        return Ok(());
    }
    let causes = if has_failures { causes_section(execution, "", client).await } else { String::new() };
    screen.text(&(causes + &tests_section(execution, client).await))
}

async fn fetch(execution: &str, client: &Client) -> Vec<FailureCause> {
    let request = Request::get(["api", "executions", execution, "causes"]);
    client.fetch::<List<FailureCause>>(&request).await.map(|list| list.items).unwrap_or_default()
}

fn render(causes: &[FailureCause], execution: &str, causes_max: usize, lines_max: usize) -> String {
    let mut text = String::new();
    for cause in causes.iter().take(causes_max) {
        // The error of a plain execution has been printed already.
        if cause.execution_id != execution {
            text += &format!("  {}\n", visible(&cause.summary));
        }
        for line in &cause.output[cause.output.len().saturating_sub(lines_max)..] {
            let mut renderer = LogRenderer::new(false);
            text += &renderer.push(&Default::default(), "    | ", line);
            text += &renderer.finish();
        }
        text.extend(cause.first_cause.iter().map(|first| format!("    {}\n", visible(first))));
    }
    if causes.len() > causes_max {
        text += &format!("  and {} more kinds of failure\n", causes.len() - causes_max);
    }
    text
}
