//! `report`: a tenant's results over a period, as text, HTML or CSV.

use clap::Args;
use escapement_base::timestamp::Span;
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_formats::duration;

use crate::context::date_range::{RangeEnd, parse_range_end, utc_days};

const EXAMPLES: &str = "Examples:
  escapement report                                            the last 7 days, as text
  escapement report --period 30d --label team=qa --html > month.html
  escapement report --period 30d --csv > month.csv              one line per task, for spreadsheets
  escapement report --objective 0.99                           also list the tasks that miss the objective
  escapement report --compliance --html > audit.html           permissions, user activity and evidence; requires audit.read

To send a report on a schedule through a notification's channel, create a task with the operation `report`.";

/// Report on task results over a period
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct ReportOptions {
    /// The length of the period
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = duration::parse)]
    period: Span,
    /// End of the period: its last day in UTC, or a time [default: now]
    #[arg(long, value_name = "DATE|TIME", value_parser = parse_range_end, allow_hyphen_values = true)]
    to: Option<RangeEnd>,
    /// Only tasks with this label, such as team=qa
    #[arg(long, value_name = "NAME=VALUE")]
    label: Option<String>,
    /// List the tasks whose success rate is below this objective, such as 0.99
    #[arg(long, value_name = "RATIO")]
    objective: Option<f64>,
    /// Include permissions, user activity and audit evidence
    #[arg(long)]
    compliance: bool,
    /// Print a self-contained HTML page
    #[arg(long)]
    html: bool,
    /// Print CSV, one line per task
    #[arg(long, conflicts_with = "html")]
    csv: bool,
}

impl ReportOptions {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let format = match (self.html, self.csv) {
            (true, _) => "html",
            (_, true) => "csv",
            _ => "text",
        };
        let request = Request::get(["api", "report"])
            .query("period", Some(self.period))
            .query("to", self.to.map(|to| to.end(utc_days())))
            .query("label", self.label)
            .query("objective", self.objective)
            .query("compliance", self.compliance.then_some(true))
            .query("format", Some(format))
            .slow();
        screen.text(&client.execute(&request).await?.body)
    }
}
