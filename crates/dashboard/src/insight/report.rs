//! The report page: task statistics for a day, week or month, compared with the previous period. Printable,
//! and available as CSV.

use askama::Template;
use escapement_api::problem::Problem;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::monitoring::ledger::Counts;
use escapement_formats::json::ValidationError;
use escapement_service::insight::reports::statistics::{
    EXECUTIONS_MAX, ExecutionAggregates, Statistics, StatisticsQuery,
};
use escapement_service::insight::reports::verdicts::{beside, summary};

use crate::context::csv::file;
use crate::context::formatting::{counted, format_duration, size};
use crate::context::frame::{Frame, Page, PageError, Visitor, encoded};
use crate::context::zone::Zone;

/// The report periods: URL value, label, length and step.
const PERIODS: [(&str, &str, Span, Span); 3] = [
    ("1d", "Day", Span::hours(24), Span::hours(1)),
    ("7d", "Week", Span::hours(7 * 24), Span::hours(24)),
    ("30d", "Month", Span::hours(30 * 24), Span::hours(24)),
];
/// Tasks per page; the CSV has all of them.
const ROWS: usize = 100;
/// The chart's height above and below its axis.
const ABOVE: u64 = 90;
const BELOW: u64 = 30;

#[derive(Template)]
#[template(path = "report.html")]
struct ReportPage {
    frame: Frame,
    headline: String,
    about: String,
    label: String,
    period: &'static str,
    periods: Vec<(&'static str, String, bool)>,
    csv: String,
    columns: Vec<Column>,
    width: String,
    lines: Vec<Line>,
    /// The note about omitted tasks.
    left_out: String,
}

/// One time step of the chart.
struct Column {
    title: String,
    label: String,
    x: String,
    middle: String,
    top: u64,
    succeeded_height: u64,
    failed: u64,
}

/// The statistics of one task, or of all tasks.
struct Line {
    page: String,
    name: String,
    has_failed: bool,
    /// The number that was due, and the verdicts.
    due: String,
    cells: [String; 11],
}

/// The selected period and label, and their statistics.
struct ReportData {
    /// The index into [`PERIODS`].
    index: usize,
    label: String,
    selector: Option<(String, Option<String>)>,
    now: Statistics,
    before: Statistics,
}

fn format_rate(success: Option<u64>) -> String {
    success.map_or_else(String::new, |rate| format!("{}.{} %", rate / 10, rate % 10))
}

/// Computes the statistics, with details for up to `tasks` tasks, or for all if `None`.
async fn count(visitor: &Visitor, tasks: Option<usize>) -> Result<ReportData, PageError> {
    let service = &visitor.call.service;
    let mut parameters = visitor.call.parameters()?;
    let requested = parameters.text("range").unwrap_or_default();
    let label = parameters.label().filter(|(name, _)| !name.is_empty());
    parameters.finish()?;
    let index = PERIODS.iter().position(|(name, ..)| *name == requested).unwrap_or(1);
    let (.., span, step) = PERIODS[index];
    // Whole steps in the user's time zone, including the current one.
    let into = (service.now().0 + visitor.zone.utc_offset_ms(service.now()))
        .rem_euclid(i64::try_from(step.0).unwrap_or(i64::MAX));
    let to = Timestamp(service.now().0 - into).plus(step);
    let query = |to: Timestamp, step, tasks| StatisticsQuery {
        from: to.minus(span),
        to,
        step,
        task: None,
        label: label.clone(),
        tasks,
    };
    let now = service.report_service().statistics(&visitor.caller, &query(to, Some(step), tasks)).await?;
    let before =
        service.report_service().statistics(&visitor.caller, &query(to.minus(span), None, Some(0))).await?;
    let (Some(now), Some(before)) = (now, before) else {
        let detail = format!("there are more than {EXECUTIONS_MAX} executions: choose a shorter period");
        return Err(Problem::bad_parameters(vec![ValidationError { pointer: "range".into(), detail }]).into());
    };
    let selector = label.clone();
    let label = match label {
        None => String::new(),
        Some((name, None)) => name,
        Some((name, Some(value))) => format!("{name}={value}"),
    };
    Ok(ReportData { index, label, selector, now, before })
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let found = count(&visitor, Some(ROWS)).await?;
    let (name, unit, _, step) = PERIODS[found.index];
    let of_label =
        if found.label.is_empty() { String::new() } else { format!("&label={}", encoded(&found.label)) };
    let total = &found.now.total;
    let reports = visitor.call.service.report_service();
    let (verdicts, earlier) = reports
        .compare_verdicts(&visitor.caller, found.now.range, found.before.range, found.selector.clone())
        .await?;
    let headline: String = match total.success_rate() {
        None => "No executions finished".into(),
        rate => format!(
            "{} of {} succeeded",
            format_rate(rate),
            counted((total.succeeded() + total.failed()) as usize, "execution", "executions")
        ),
    };
    let before = match found.before.total.success_rate() {
        None => String::new(),
        rate => {
            format!(" It was {} the {} before{}.", format_rate(rate), unit.to_lowercase(), beside(&earlier))
        }
    };
    let tasks = found.now.tasks.iter().map(|(task, ..)| *task).collect();
    let before_by_task = reports.statistics_of(&visitor.caller, &tasks, found.before.range).await?;
    let mut lines = vec![Line::of(
        "/tasks".into(),
        "All".into(),
        total,
        found.before.total.success_rate(),
        &verdicts.total,
    )];
    let absent =
        verdicts.tasks.iter().filter(|(task, (_, counts))| counts.problems() > 0 && !tasks.contains(*task));
    // If tasks are left out, an absent one may have run.
    let absent_max = if found.now.left_out == Some(0) { ROWS } else { 0 };
    let left_out = match found.now.left_out {
        Some(0) => Some(absent.clone().count().saturating_sub(absent_max)),
        other => other,
    };
    lines.extend(absent.take(absent_max).map(|(task, (name, counts))| {
        Line::of(format!("/tasks/{task}"), name.to_string(), &ExecutionAggregates::default(), None, counts)
    }));
    lines.extend(found.now.tasks.iter().map(|(task, name, metrics)| {
        let name = name.clone().unwrap_or_else(|| task.to_string());
        let before = before_by_task.get(task).and_then(ExecutionAggregates::success_rate);
        Line::of(format!("/tasks/{task}"), name, metrics, before, &verdicts.of(*task))
    }));
    let caveat = verdicts.caveat.as_ref().map(|caveat| format!(" Note: {caveat}.")).unwrap_or_default();
    let page = ReportPage {
        frame: Frame::new("Report", "Report", &visitor),
        headline: format!("{headline}{}", beside(&verdicts.total)),
        about: format!("Since {}.{before}{caveat}", visitor.zone.day(found.now.range.0).text),
        periods: PERIODS
            .map(|(key, label, ..)| (label, format!("/report?range={key}{of_label}"), key == name))
            .into(),
        csv: format!("/report/csv?range={name}{of_label}"),
        period: name,
        label: found.label,
        width: format!("{:.2}%", 80.0 / found.now.steps.len().max(1) as f64),
        columns: columns(&found.now.steps, step, visitor.zone),
        left_out: match left_out {
            Some(0) => String::new(),
            Some(1) => "One more task is in the CSV.".into(),
            Some(more) => format!("{more} more tasks are in the CSV."),
            None => "Tasks with the most recent failures come first; there may be more.".into(),
        },
        lines,
    };
    Ok(visitor.show(&page))
}

fn columns(steps: &[(Timestamp, ExecutionAggregates)], step: Span, zone: Zone) -> Vec<Column> {
    let most =
        steps.iter().map(|(_, metrics)| metrics.succeeded().max(metrics.failed())).max().unwrap_or(0).max(1);
    let share = 100.0 / steps.len().max(1) as f64;
    let column = |(index, (at, metrics)): (usize, &(Timestamp, ExecutionAggregates))| {
        let succeeded = metrics.succeeded();
        let failed = metrics.failed();
        let day = zone.day(*at).text;
        let (date, time) = day.split_once(", ").unwrap_or((&day, ""));
        let is_daily = step >= Span::hours(24);
        let label =
            if is_daily { date.split(' ').nth(1).unwrap_or(date) } else { &time[..time.len().min(2)] };
        // A non-zero count is always visible.
        let height =
            |count: u64, max_height: u64| if count == 0 { 0 } else { (count * max_height / most).max(3) };
        let succeeded_height = height(succeeded, ABOVE);
        Column {
            title: format!("{}: {succeeded} succeeded, {failed} failed", if is_daily { date } else { &day }),
            label: label.to_owned(),
            x: format!("{:.2}%", index as f64 * share),
            middle: format!("{:.2}%", (index as f64 + 0.4) * share),
            top: ABOVE - succeeded_height,
            succeeded_height,
            failed: height(failed, BELOW),
        }
    };
    steps.iter().enumerate().map(column).collect()
}

impl Line {
    fn of(
        page: String,
        name: String,
        metrics: &ExecutionAggregates,
        before: Option<u64>,
        counts: &Counts,
    ) -> Self {
        let duration = metrics.duration();
        let lateness = metrics.lateness();
        let duration_cell =
            |span: Option<u64>| span.map_or_else(String::new, |span| format_duration(Span(span)));
        let cells = [
            metrics.count().to_string(),
            metrics.failed().to_string(),
            format_rate(metrics.success_rate()),
            format_rate(before),
            metrics.retries.to_string(),
            duration_cell(duration.map(|duration| duration.p50)),
            duration_cell(duration.map(|duration| duration.p90)),
            duration_cell(lateness.map(|lateness| lateness.p99)),
            duration_cell(metrics.start_delay().map(|delay| delay.p99)),
            duration_cell(metrics.usage.map(|used| used.cpu_ms)),
            metrics.usage.map_or_else(String::new, |used| size(used.peak_memory_bytes)),
        ];
        Self { page, name, has_failed: metrics.failed() > 0, due: summary(counts), cells }
    }
}

pub(crate) async fn csv(visitor: Visitor) -> Page {
    let found = count(&visitor, None).await?;
    let reports = visitor.call.service.report_service();
    let table = reports.csv(&visitor.caller, found.now, found.selector).await?;
    Ok(file(PERIODS[found.index].0).body(table))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failure_is_not_rounded_away() {
        assert_eq!(format_rate(Some(9_998 * 1_000 / 9_999)), "99.9 %");
        assert_eq!(format_rate(Some(1_000)), "100.0 %");
        assert_eq!(format_rate(None), "");
    }
}
