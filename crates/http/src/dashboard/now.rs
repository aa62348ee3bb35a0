//! The home page: failures that need attention, running executions and upcoming fires.

use std::collections::BTreeSet;
use std::sync::Arc;

use askama::Template;
use escapement_domain::execution::state::Status;
use escapement_domain::identifier::TaskId;
use escapement_domain::replica::placement::BreakerState;
use escapement_domain::timestamp::{Span, Timestamp};
use escapement_service::executions::service::LogQuery;
use escapement_service::read_models::{ExecutionAggregates, ExecutionQuery, ExecutionRow};
use escapement_service::{Caller, Consistency};

use super::alerts::{ActiveAlert, raised};
use super::formatting::{DisplayTime, StatusIcon, counted, format_duration};
use super::frame::{Frame, Page, PageError, Visitor};
use super::output::Line;
use super::strip::{DAY, Strip};

/// Output lines read to find the last ones.
const PAGE: usize = 1_000;
/// Number of executions used to estimate a task's typical duration.
const DURATION_SAMPLES: usize = 20;
/// Rows per section.
const ROWS: usize = 6;
/// The most failing tasks that the headline counts.
const FAILING_TASKS_MAX: usize = 100;
/// Number of failures whose last output lines are shown, and number of lines.
const FAILURES_WITH_OUTPUT: usize = 3;
const LINES: usize = 3;
/// Number of upcoming fires searched for each task's next one.
const FIRES: usize = 200;

#[derive(Template)]
#[template(path = "now.html", config = "src/dashboard/askama.toml")]
struct Now {
    frame: Frame,
    headline: String,
    summary: String,
    strip: Strip,
    is_new: bool,
    facts: Vec<(&'static str, String, &'static str)>,
    alerts: Vec<ActiveAlert>,
    /// The names of the notifications that have a failing destination; empty if there is none.
    failing_notifications: String,
    /// How many approvals wait, as a sentence; empty if there is none.
    approvals: String,
    failures: Vec<FailedExecution>,
    running: Vec<OpenExecutionRow>,
    next: Vec<(String, String, DisplayTime)>,
}

struct FailedExecution {
    id: String,
    name: String,
    icon: StatusIcon,
    at: DisplayTime,
    reason: String,
    lines: Vec<Line>,
    may_retry: bool,
}

struct OpenExecutionRow {
    id: String,
    name: String,
    icon: StatusIcon,
    since: String,
    detail: String,
    /// The progress bar's width, and whether the execution has exceeded its typical duration.
    bar: Option<(String, bool)>,
}

type Row = Arc<ExecutionRow>;

pub(super) async fn show(visitor: Visitor) -> Page {
    let service = visitor.call.service.clone();
    let caller = &visitor.caller;
    let now = service.now();
    let day = (Strip::begin(now), now.plus(DAY));
    let quarters = service.execution_service().quarters(caller, day).await?;
    let mut metrics = ExecutionAggregates::default();
    quarters.iter().for_each(|(_, of_quarter)| metrics.join(of_quarter));
    // The first read was linearizable, so local reads are fresh enough.
    let caller = &Caller { consistency: Consistency::Local, ..caller.clone() };
    let mut failures = Vec::new();
    let failing = service.execution_service().failing(caller, day, FAILING_TASKS_MAX + 1).await?;
    for (place, row) in failing.iter().take(ROWS).enumerate() {
        failures.push(failure(&visitor, row, now, place < FAILURES_WITH_OUTPUT).await?);
    }
    let mut running = Vec::new();
    for row in service.execution_service().open_executions(caller, ROWS).await? {
        running.push(open_execution(&visitor, &row, now).await?);
    }
    let upcoming = service.schedule_service().upcoming(caller, FIRES).await?;
    let mut seen = BTreeSet::new();
    let next = upcoming.into_iter().filter(|fire| seen.insert(fire.task)).take(ROWS);
    let next: Vec<_> =
        next.map(|fire| (fire.task.to_string(), fire.name, visitor.zone.relative(now, fire.at))).collect();
    let is_quiet = metrics.count() == 0;
    let is_new = is_quiet && next.is_empty();
    let alerts = raised(&visitor).await?;
    let failing_notifications =
        service.notification_service().failing_notifications(caller).await?.join(", ");
    let page = Now {
        frame: Frame::new("Overview", "Overview", &visitor),
        headline: headline(failing.len(), alerts.len(), is_quiet, is_new),
        summary: summary(&metrics),
        strip: Strip::of(&quarters, now, visitor.zone),
        is_new,
        facts: facts(&visitor).await?,
        alerts,
        failing_notifications,
        approvals: super::approvals::summary(&visitor).await?,
        failures,
        running,
        next,
    };
    Ok(visitor.show(&page))
}

/// The median duration of a task's latest successful executions.
async fn median_duration(visitor: &Visitor, task: TaskId) -> Result<Option<Span>, PageError> {
    let task = Some(task);
    let status = Some(Status::Succeeded);
    let query = ExecutionQuery { task, status, ..ExecutionQuery::newest(DURATION_SAMPLES) };
    let rows = visitor.call.service.execution_service().executions(&visitor.caller, &query).await?.items;
    let taken = rows.iter().filter_map(|row| Some(row.finished_at?.since(row.started_at?)));
    let mut taken: Vec<Span> = taken.collect();
    taken.sort_unstable();
    Ok(taken.get(taken.len() / 2).copied())
}

async fn failure(
    visitor: &Visitor,
    row: &Row,
    now: Timestamp,
    with_lines: bool,
) -> Result<FailedExecution, PageError> {
    let service = &visitor.call.service;
    let task = service.task_service().task(&visitor.caller, row.task).await;
    let (name, may_operate) = task.map_or_else(
        |_| (row.task.to_string(), false),
        |task| (task.definition.name, visitor.may_operate(&task.owner)),
    );
    let mut lines = Vec::new();
    if with_lines {
        let query = LogQuery { attempt: Some(row.attempt), after: None, limit: PAGE };
        let page = service.execution_service().execution_logs(&visitor.caller, row.id, query).await?;
        let begin = page.items.len().saturating_sub(LINES);
        let text = |line| Line::of(line, visitor.zone);
        // For longer output, the end is on the execution's page.
        lines = page.items[begin..].iter().filter(|_| page.next.is_none()).map(text).collect();
    }
    Ok(FailedExecution {
        id: row.id.to_string(),
        name,
        icon: StatusIcon::of(row.status),
        at: visitor.zone.relative(now, row.finished_at.unwrap_or(row.scheduled_at)),
        reason: why(row),
        lines,
        may_retry: may_operate && !service.monitor_service().is_monitor(&visitor.caller, row.task),
    })
}

/// The error or reason with which an execution ended.
pub(super) fn why(row: &ExecutionRow) -> String {
    let error = row.error.as_ref().map(ToString::to_string);
    let reason = || row.reason.as_ref().map(|reason| reason.explanation().into_owned());
    error.or_else(reason).unwrap_or_default()
}

async fn open_execution(visitor: &Visitor, row: &Row, now: Timestamp) -> Result<OpenExecutionRow, PageError> {
    let service = &visitor.call.service;
    let lasted = row.started_at.map(|began| now.since(began));
    let typical = median_duration(visitor, row.task).await?.filter(|typical| typical.0 > 0);
    let text = row.progress.as_ref().map(|progress| format!("{} % {}", progress.percent, progress.message));
    let waits = || service.execution_service().standing(row.id)?.waiting_for;
    let share = match (&row.progress, lasted, typical) {
        (Some(progress), ..) => Some(f64::from(progress.percent)),
        // The typical duration is at two thirds of the bar, which leaves room for overruns.
        (None, Some(lasted), Some(typical)) => Some(lasted.0 as f64 * 66.0 / typical.0 as f64),
        _ => None,
    };
    let detail = text
        .or_else(waits)
        .or_else(|| typical.map(|typical| format!("Usually takes {}", format_duration(typical))));
    let name = service.workflow_service().task_name(visitor.caller.tenant(), row.task);
    Ok(OpenExecutionRow {
        id: row.id.to_string(),
        name: name.unwrap_or_else(|| row.task.to_string()),
        icon: StatusIcon::of(row.status),
        since: lasted.map_or_else(|| "queued".into(), format_duration),
        detail: detail.unwrap_or_default(),
        bar: share.map(|share| (format!("{:.0}%", share.min(100.0)), share > 66.0 && row.progress.is_none())),
    })
}

fn headline(failing: usize, alerts: usize, is_quiet: bool, is_new: bool) -> String {
    let raised = counted(alerts, "alert is raised", "alerts are raised");
    let tasks = if failing > FAILING_TASKS_MAX {
        format!("More than {FAILING_TASKS_MAX}")
    } else {
        failing.to_string()
    };
    match (failing, alerts) {
        _ if is_new => "Nothing is scheduled yet".into(),
        (0, 0) if is_quiet => "Nothing has run in 24 hours".into(),
        (0, 0) => "All tasks are healthy".into(),
        (0, _) => raised,
        (1, 0) => "One task needs attention".into(),
        (_, 0) => format!("{tasks} tasks need attention"),
        (1, _) => format!("One task needs attention, and {raised}"),
        _ => format!("{tasks} tasks need attention, and {raised}"),
    }
}

fn summary(metrics: &ExecutionAggregates) -> String {
    let count = |of: &[Status]| of.iter().map(|status| metrics.of_status(*status)).sum::<u64>();
    let parts = [
        (count(&[Status::Succeeded]), "succeeded"),
        (count(&Status::FAILURES), "failed"),
        (count(&[Status::Skipped]), "skipped"),
        (count(&[Status::Cancelled]), "cancelled"),
        (count(&[Status::Running]), "running"),
        (count(&[Status::Queued, Status::Retrying]), "queued"),
    ];
    let parts: Vec<String> =
        parts.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{count} {what}")).collect();
    match metrics.count() {
        0 => "Each execution appears as a mark on this line.".into(),
        all => {
            format!("{} in 24 hours: {}.", counted(all as usize, "execution", "executions"), parts.join(", "))
        }
    }
}

async fn facts(visitor: &Visitor) -> Result<Vec<(&'static str, String, &'static str)>, PageError> {
    let service = &visitor.call.service;
    let caller = &visitor.caller;
    let status = service.cluster_service().cluster_status(caller).await?;
    let responding = status.nodes.len() - status.silent.len();
    let leader = status.leader.map_or("no leader".into(), |leader| format!("leader is node {leader}"));
    let nodes = format!("{responding} of {}, {leader}", counted(status.nodes.len(), "node", "nodes"));
    let tone = if status.silent.is_empty() && status.leader.is_some() { "" } else { "bad" };
    let counts = service.execution_service().execution_counts(caller).await?;
    let lateness = match (counts.lateness_p50_ms, counts.lateness_p99_ms) {
        (Some(p50), Some(p99)) => {
            // Round the bound up to a whole unit, so that it still holds as displayed.
            let unit = Span(if p99 < 1_000 { 1 } else { 1_000 });
            let bound = Span((p99 / unit.0 + 1) * unit.0);
            format!("median {}, p99 under {}", format_duration(Span(p50)), format_duration(bound))
        }
        _ => "no fires in the last hour".into(),
    };
    let waiting: u64 =
        counts.by_status.iter().filter(|(status, _)| *status == Status::Queued).map(|(_, count)| count).sum();
    let workers = service.worker_service().workers(caller).await?;
    let (taken, slots) =
        workers.iter().fold((0, 0), |(taken, slots), worker| (taken + worker.running, slots + worker.slots));
    let breakers = service.limit_service().breakers(caller).await?;
    let open: Vec<&str> = breakers
        .iter()
        .filter(|breaker| matches!(breaker.state, BreakerState::Open { .. }))
        .map(|breaker| &*breaker.target)
        .collect();
    let (text, breaker_tone) = match open.len() {
        0 => ("all closed".into(), ""),
        count => (format!("{count} open: {}", open.join(", ")), "wait"),
    };
    Ok(vec![
        ("Cluster", nodes, tone),
        ("Lateness", lateness, ""),
        ("Queue", if waiting == 0 { "empty".into() } else { format!("{waiting} queued") }, ""),
        ("Workers", format!("{taken} of {slots} slots in use"), ""),
        ("Breakers", text, breaker_tone),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_headline_says_when_it_has_not_counted_every_failing_task() {
        assert_eq!(headline(100, 0, false, false), "100 tasks need attention");
        assert_eq!(headline(101, 0, false, false), "More than 100 tasks need attention");
    }
}
