//! Prints the causes of a run's failed cases, and the notes on its results.

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::table::{Narrow, Table, visible};
use escapement_responses::test_trend::TestSummary;

fn request(execution: &str) -> Request {
    Request::get(["api", "executions", execution, "tests", "summary"])
}

/// `None` after an error, because the summary only adds remarks.
pub(super) async fn fetch(execution: &str, client: &Client) -> Option<TestSummary> {
    client.execute(&request(execution)).await.ok()?.parse().ok()
}

/// The notes as a section of a run's sheet; empty if there are none.
pub(crate) async fn tests_section(execution: &str, client: &Client) -> String {
    let mut section = String::new();
    for note in fetch(execution, client).await.map(|summary| summary.notes).unwrap_or_default() {
        section += &format!("  {}\n", visible(&note));
    }
    if section.is_empty() { section } else { format!("\ntests:\n{section}") }
}

pub(super) async fn print_causes(
    execution: &str,
    client: &Client,
    screen: &mut Screen<'_>,
) -> Result<(), Failure> {
    let response = client.execute(&request(execution).query("causes", Some(true))).await?;
    let summary: TestSummary = response.parse()?;

    let mut table = Table::new(["CAUSE", ">FAILED", ">FLAKY", "EXAMPLE", "MESSAGE"])
        .narrowing(&[Narrow::Below("MESSAGE")]);
    for it in summary.causes {
        let message = if it.pattern.is_empty() { "-".into() } else { it.pattern };
        table.row([it.cause, it.failed.to_string(), it.flaky.to_string(), it.example, message]);
    }
    let footer = match table.is_empty() {
        true => "no test case is reported as failed or flaky".into(),
        false => format!("`escapement tests list {execution} --cause CAUSE` lists the cases"),
    };
    super::print(screen, &response, &table, &footer, &summary.notes)
}
