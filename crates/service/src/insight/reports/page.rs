//! A report as a standalone HTML page, for archiving, sending and printing.

use askama::Template;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::monitoring::ledger::Counts;

use super::statistics::ExecutionAggregates;
use super::verdicts::summary;
use super::{Report, format_duration, format_rate};
use crate::context::wording::format_time;

/// The chart's width, and its height above and below the axis.
const WIDTH: u64 = 1_000;
const ABOVE: u64 = 160;
const BELOW: u64 = 60;
/// Maximum number of labelled steps.
const LABELS: usize = 8;

#[derive(Template)]
#[template(path = "report.html", config = "src/insight/reports/askama.toml")]
struct ReportPage {
    title: String,
    about: String,
    columns: Vec<Column>,
    width: u64,
    rows: Vec<[String; 10]>,
    findings: Vec<(String, Vec<String>)>,
}

/// One time step of the chart.
struct Column {
    title: String,
    x: u64,
    top: u64,
    succeeded_height: u64,
    failed: u64,
    /// The day or hour; empty if the step has no label.
    label: String,
}

impl Report {
    /// The report as a page.
    #[must_use]
    pub fn page(&self) -> String {
        let period = format!("{} to {}", format_time(self.now.range.0), format_time(self.now.range.1));
        let about = std::iter::once(period).chain(self.comparison()).collect::<Vec<_>>().join("; ");
        let mut rows = vec![row("All".into(), &self.now.total, &self.verdicts.total)];
        rows.extend(self.tasks().into_iter().map(|(name, metrics, counts)| row(name, &metrics, &counts)));
        let steps = &self.now.steps;
        let page = ReportPage {
            title: self.title(),
            about,
            columns: columns(steps, self.query.step()),
            width: (WIDTH / steps.len().max(1) as u64 * 4 / 5).max(1),
            rows,
            findings: self.sections(),
        };
        // Rendering a compiled template into a string cannot fail.
        page.render().unwrap_or_default()
    }
}

fn row(name: String, metrics: &ExecutionAggregates, counts: &Counts) -> [String; 10] {
    let duration = metrics.duration();
    let lateness = metrics.lateness();
    [
        name,
        metrics.count().to_string(),
        metrics.failed().to_string(),
        metrics.success_rate().map_or_else(String::new, format_rate),
        summary(counts),
        metrics.retries.to_string(),
        format_duration(duration.map(|duration| duration.p50)),
        format_duration(duration.map(|duration| duration.p90)),
        format_duration(lateness.map(|lateness| lateness.p99)),
        format_duration(metrics.start_delay().map(|delay| delay.p99)),
    ]
}

fn columns(steps: &[(Timestamp, ExecutionAggregates)], step: Span) -> Vec<Column> {
    let most = steps.iter().map(|(_, metrics)| metrics.succeeded().max(metrics.failed())).max();
    let most = most.unwrap_or(0).max(1);
    // A non-zero count is always visible.
    let height =
        |count: u64, max_height: u64| if count == 0 { 0 } else { (count * max_height / most).max(4) };
    // The day or the hour within a timestamp such as 2026-03-01T02:00:00.000Z.
    let label_range = if step < Span::hours(24) { 11..16 } else { 5..10 };
    let label_of = |at: Timestamp| at.to_string().get(label_range.clone()).unwrap_or_default().to_owned();
    let every = steps.len().div_ceil(LABELS).max(1) as u64;
    let column = |(index, (at, metrics)): (u64, &(Timestamp, ExecutionAggregates))| {
        let succeeded = metrics.succeeded();
        let failed = metrics.failed();
        let succeeded_height = height(succeeded, ABOVE);
        Column {
            title: format!("{at}: {succeeded} succeeded, {failed} failed"),
            x: index * WIDTH / steps.len().max(1) as u64,
            top: ABOVE - succeeded_height,
            succeeded_height,
            failed: height(failed, BELOW),
            label: if index % every == 0 { label_of(*at) } else { String::new() },
        }
    };
    (0..).zip(steps).map(column).collect()
}
