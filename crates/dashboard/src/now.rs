//! The home page: failures that need attention, running executions and upcoming fires.

use std::collections::BTreeSet;
use std::sync::Arc;

use askama::Template;
use escapement_domain::execution::state::Status;
use escapement_domain::identifier::TaskId;
use escapement_domain::ledger::{Entry, Standing, Verdict};
use escapement_domain::replica::placement::BreakerState;
use escapement_domain::timestamp::{Span, Timestamp};
use escapement_service::executions::causes::error_of;
use escapement_service::ledger::Health;
use escapement_service::read_models::{ExecutionQuery, ExecutionRow};
use escapement_service::tasks::survey::{SURVEYED_TASKS_MAX, TaskOrder, TaskSurvey};
use escapement_service::{Consistency, ServiceError, TaskFilter, TaskState, TaskView};

use super::alerts::{ActiveAlert, raised};
use super::execution_list::{WAITING_STATUSES, task_name};
use super::formatting::{DisplayTime, StatusIcon, counted, format_duration};
use super::frame::{Frame, Page, PageError, Visitor};
use super::ledger::grid::{LedgerGrid, icon};
use super::ledger::reason;
use super::output::Line;
use super::paging::excerpt;
use super::runs::log::last_lines;
use super::strip::{ChartRange, RANGES, Strip};
use super::tasks::{WAITING, grouped};

/// Number of executions used to estimate a task's typical duration.
const DURATION_SAMPLES: usize = 20;
/// Rows per section.
const ROWS: usize = 6;
/// Running executions that are checked for workflows whose steps all wait.
const RUNNING_INSPECTED_MAX: usize = 500;
/// The last lines of each failure.
const LINES: usize = 3;
/// Number of upcoming fires searched for each task's next one.
const FIRES: usize = 200;
/// The days of the ledger that are shown.
const LEDGER_DAYS: i32 = 14;

#[derive(Template)]
#[template(path = "now.html")]
struct Now {
    frame: Frame,
    headline: String,
    ranges: [ChartRange; 3],
    may_create: bool,
    strip: Strip,
    is_new: bool,
    facts: Vec<(&'static str, String, &'static str)>,
    alerts: Vec<ActiveAlert>,
    alert_count: usize,
    /// The names of the notifications that have a failing destination; empty if there is none.
    failing_notifications: String,
    /// How many approvals wait, as a sentence; empty if there is none.
    approvals: String,
    failures: Vec<FailedExecution>,
    failing_count: String,
    /// Whether the ledger is catching up.
    is_unknown: bool,
    late: Vec<LateTask>,
    late_count: String,
    ledger: Option<LedgerGrid>,
    open: [OpenSection; 2],
    next: Vec<(String, String, DisplayTime)>,
}

/// The running or the waiting executions.
struct OpenSection {
    title: &'static str,
    /// The filter of the task list.
    show: &'static str,
    count: String,
    rows: Vec<OpenExecutionRow>,
}

struct FailedExecution {
    /// The execution's page, or the task's if the execution was retried or pruned.
    path: String,
    has_execution: bool,
    /// Whether its latest verdict is a problem.
    is_in_ledger: bool,
    task: String,
    name: String,
    icon: StatusIcon,
    at: DisplayTime,
    reason: String,
    /// Further ways in which its steps or hosts failed.
    causes: Vec<String>,
    lines: Vec<Line>,
    may_retry: bool,
}

struct LateTask {
    id: TaskId,
    name: String,
    at: DisplayTime,
    reason: String,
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

pub(crate) async fn show(mut visitor: Visitor) -> Page {
    let service = visitor.call.service.clone();
    let now = service.now();
    // Other parameters are ignored, because sign-in links lead here.
    let chosen = visitor.call.parameters()?.choice("range", &RANGES.map(|range| (range.key, range)));
    let strip = Strip::read(&visitor, chosen, now).await?;
    // The first read was linearizable, so local reads are fresh enough.
    visitor.caller.consistency = Consistency::Local;
    let caller = &visitor.caller;
    let survey = service
        .task_service()
        .survey(caller, &TaskFilter::default(), TaskOrder::LastRun, SURVEYED_TASKS_MAX)
        .await?;
    let failing: Vec<_> = survey.tasks.iter().filter(|task| task.condition.is_failing).collect();
    let health = match service.ledger_service().health(caller).await {
        Err(ServiceError::History(_)) => None,
        health => Some(health?),
    };
    let is_unknown = health.is_none();
    let health = health.unwrap_or_default();
    let mut failures = Vec::new();
    for task in failing.iter().take(ROWS) {
        let problem = health.tasks.get(&task.id).and_then(Standing::problem);
        match service.task_service().task(caller, task.id).await {
            Err(ServiceError::NoSuchTask) => {}
            task => failures.push(failure(&visitor, task?, problem, now).await?),
        }
    }
    let upcoming = service.schedule_service().upcoming(caller, FIRES).await?;
    let mut seen = BTreeSet::new();
    let next = upcoming.into_iter().filter(|fire| seen.insert(fire.task)).take(ROWS);
    let next: Vec<_> =
        next.map(|fire| (fire.task.to_string(), fire.name, visitor.zone.relative(now, fire.at))).collect();
    let quiet_period = strip.columns.is_empty().then_some(strip.range.period);
    let is_new = quiet_period.is_some() && survey.tasks.is_empty();
    let alerts = raised(&visitor).await?;
    let failing_notifications =
        service.notification_service().failing_notifications(caller).await?.join(", ");
    let page = Now {
        frame: Frame::new("Overview", "Overview", &visitor),
        headline: match is_new {
            _ if service.shard_service().is_paused(&caller.principal.tenant) => {
                "This tenant is paused after an import".into()
            }
            true => "Nothing is scheduled yet".into(),
            false if is_unknown && failing.is_empty() => "The health of the tasks is not known yet".into(),
            false => headline(failing.len(), survey.omits_failing, alerts.len(), quiet_period),
        },
        ranges: RANGES,
        may_create: visitor.may_create(),
        strip,
        is_new,
        facts: facts(&visitor).await?,
        alert_count: alerts.len(),
        alerts: alerts.into_iter().take(ROWS).collect(),
        failing_notifications: excerpt(failing_notifications),
        approvals: super::approvals::summary(&visitor).await?,
        failures,
        failing_count: grouped(failing.len()) + if survey.omits_failing { "+" } else { "" },
        is_unknown,
        late: late_tasks(&visitor, &health),
        late_count: grouped(health.tasks.values().filter(|standing| standing.late.is_some()).count()),
        ledger: LedgerGrid::of_tasks(&visitor, &notable_tasks(&survey, &health), LEDGER_DAYS).await?,
        open: open_sections(&visitor, now).await?,
        next,
    };
    Ok(visitor.show(&page))
}

/// The tasks that were late within the last day, the latest first.
fn late_tasks(visitor: &Visitor, health: &Health) -> Vec<LateTask> {
    let mut late: Vec<_> =
        health.tasks.iter().filter_map(|(id, it)| Some((*id, it.late.as_ref()?))).collect();
    late.sort_by_key(|(_, entry)| std::cmp::Reverse(entry.at));
    let row = |(id, entry): (TaskId, &Entry)| LateTask {
        id,
        name: task_name(visitor, id),
        at: visitor.zone.day(entry.at),
        reason: match entry.verdict() {
            Verdict::Pending => format!("Pending: {}.", Standing::OVERDUE),
            _ => reason(visitor, entry),
        },
    };
    late.into_iter().take(ROWS).map(row).collect()
}

/// The tasks whose days are shown: unhealthy ones, then late ones, then paused ones.
fn notable_tasks(survey: &TaskSurvey, health: &Health) -> Vec<TaskId> {
    let mut notable: Vec<_> = survey
        .tasks
        .iter()
        .filter(|it| health.tasks.contains_key(&it.id) || it.state == TaskState::Paused)
        .collect();
    notable.sort_by_key(|it| (!it.condition.is_failing, !health.tasks.contains_key(&it.id)));
    notable.into_iter().take(ROWS).map(|task| task.id).collect()
}

async fn open_sections(visitor: &Visitor, now: Timestamp) -> Result<[OpenSection; 2], PageError> {
    let service = &visitor.call.service;
    let executions = service.execution_service();
    let caller = &visitor.caller;
    let counts = executions.execution_counts(caller).await?.by_status;
    let count = |of: &[Status]| -> usize {
        counts.iter().filter(|(status, _)| of.contains(status)).map(|(_, count)| *count as usize).sum()
    };
    let query = ExecutionQuery::newest(RUNNING_INSPECTED_MAX);
    let started = executions.executions_by_status(caller, &query, &[Status::Running]).await?.items;
    let (mut waiting, running): (Vec<Row>, Vec<Row>) =
        started.into_iter().partition(|row| service.task_service().wait_reason(row.id).is_some());
    let blocked = waiting.len();
    waiting.extend(
        executions
            .executions_by_status(caller, &ExecutionQuery::newest(ROWS), &WAITING_STATUSES)
            .await?
            .items,
    );
    let section = |title, show, count| OpenSection { title, show, count: grouped(count), rows: Vec::new() };
    let mut sections = [
        section("Running", "running", count(&[Status::Running]).saturating_sub(blocked)),
        section("Waiting", "waiting", count(&WAITING_STATUSES) + blocked),
    ];
    for (section, rows) in sections.iter_mut().zip([running, waiting]) {
        for row in rows.iter().take(ROWS) {
            section.rows.push(open_execution(visitor, row, now).await?);
        }
    }
    Ok(sections)
}

/// The median duration of a task's latest successful executions.
async fn median_duration(visitor: &Visitor, task: TaskId) -> Result<Option<Span>, PageError> {
    let task = Some(task);
    let status = Some(Status::Succeeded);
    let query = ExecutionQuery { task, status, ..ExecutionQuery::newest(DURATION_SAMPLES) };
    let rows = visitor.call.service.execution_service().executions(&visitor.caller, &query).await?.items;
    let taken = rows.iter().filter_map(|row| row.final_duration());
    let mut taken: Vec<Span> = taken.collect();
    taken.sort_unstable();
    Ok(taken.get(taken.len() / 2).copied())
}

async fn failure(
    visitor: &Visitor,
    task: TaskView,
    problem: Option<&Entry>,
    now: Timestamp,
) -> Result<FailedExecution, PageError> {
    let service = &visitor.call.service;
    let query = ExecutionQuery { task: Some(task.id), ..ExecutionQuery::newest(1) };
    let latest =
        service.execution_service().executions_by_status(&visitor.caller, &query, &Status::FAILURES).await?;
    let may_operate = visitor.may_operate(&task);
    let name = task.definition.name;
    // An older failure does not explain an occurrence that is missing or was cancelled.
    let explains = |row: &&Row| problem.is_none_or(|entry| entry.execution(task.id) == Some(row.id));
    let Some(row) = latest.items.first().filter(explains) else {
        let last_run = task.last_execution.map_or(task.updated_at, |last| last.finished_at);
        return Ok(FailedExecution {
            path: format!("/tasks/{}", task.id),
            has_execution: false,
            is_in_ledger: problem.is_some(),
            task: task.id.to_string(),
            name,
            icon: icon(problem.map_or(Verdict::Failed, Entry::verdict)),
            at: visitor.zone.relative(now, problem.map_or(last_run, |entry| entry.at)),
            reason: match problem {
                Some(entry) => reason(visitor, entry),
                None => "It has not succeeded since its last failure.".into(),
            },
            causes: Vec::new(),
            lines: Vec::new(),
            may_retry: false,
        });
    };
    let causes = match row.workflow {
        None if row.attempt <= 1 => Vec::new(),
        _ => service.execution_service().failure_causes(&visitor.caller, row.id).await?,
    };
    let first = causes.first().map_or(row, |cause| &cause.rows[0]);
    let lines = last_lines(visitor, first, LINES).await?;
    // The run's error names the first failure.
    let is_news = causes.len() > 1 || causes.iter().any(|cause| cause.rows.len() > 1);
    let headings = causes.iter().filter(|_| is_news).map(|cause| cause.heading());
    let first_causes = causes.iter().filter_map(|cause| cause.first_cause.clone());
    Ok(FailedExecution {
        path: format!("/executions/{}", row.id),
        has_execution: true,
        is_in_ledger: problem.is_some(),
        task: task.id.to_string(),
        name,
        icon: StatusIcon::of(row.status),
        at: visitor.zone.relative(now, row.finished_at.unwrap_or(row.scheduled_at)),
        reason: excerpt(visitor.zone.localize(&error_of(row))),
        causes: headings.chain(first_causes).take(LINES).map(excerpt).collect(),
        lines: lines.iter().map(|line| Line::of(line, visitor.zone)).collect(),
        may_retry: may_operate
            && row.calling_run().is_none()
            && !service.monitor_service().is_monitor(&visitor.caller, row.task),
    })
}

async fn open_execution(visitor: &Visitor, row: &Row, now: Timestamp) -> Result<OpenExecutionRow, PageError> {
    let service = &visitor.call.service;
    if let Some(reason) = service.task_service().wait_reason(row.id) {
        return Ok(OpenExecutionRow {
            id: row.id.to_string(),
            name: task_name(visitor, row.task),
            icon: if row.status == Status::Retrying { StatusIcon::of(row.status) } else { WAITING },
            since: format_duration(now.since(row.fired_at.unwrap_or(row.scheduled_at))),
            detail: visitor.zone.localize(&reason),
            bar: None,
        });
    }
    let lasted = row.duration(now);
    let typical = median_duration(visitor, row.task).await?.filter(|typical| typical.0 > 0);
    let text = row.progress.as_ref().map(|progress| format!("{} % {}", progress.percent, progress.message));
    let share = match (&row.progress, lasted, typical) {
        (Some(progress), ..) => Some(f64::from(progress.percent)),
        // The typical duration is at two thirds of the bar, which leaves room for overruns.
        (None, Some(lasted), Some(typical)) => Some(lasted.0 as f64 * 66.0 / typical.0 as f64),
        _ => None,
    };
    let detail =
        text.or_else(|| typical.map(|typical| format!("Usually takes {}", format_duration(typical))));
    Ok(OpenExecutionRow {
        id: row.id.to_string(),
        name: task_name(visitor, row.task),
        icon: StatusIcon::of(row.status),
        since: lasted.map_or_else(|| "queued".into(), format_duration),
        detail: detail.unwrap_or_default(),
        bar: share.map(|share| (format!("{:.0}%", share.min(100.0)), share > 66.0 && row.progress.is_none())),
    })
}

fn headline(failing: usize, is_partial: bool, alerts: usize, quiet_period: Option<&str>) -> String {
    let raised = counted(alerts, "alert is raised", "alerts are raised");
    let tasks = format!("{}{}", if is_partial { "At least " } else { "" }, grouped(failing));
    match (failing, alerts) {
        (0, 0) if let Some(period) = quiet_period => format!("Nothing has run in {period}"),
        (0, 0) if is_partial => "No failures among the tasks checked".into(),
        (0, 0) => "All tasks are healthy".into(),
        (0, _) => raised,
        (1, 0) => "One task needs attention".into(),
        (_, 0) => format!("{tasks} tasks need attention"),
        (1, _) => format!("One task needs attention, and {raised}"),
        _ => format!("{tasks} tasks need attention, and {raised}"),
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
        count => (format!("{count} open: {}", excerpt(open.join(", "))), "wait"),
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
        assert_eq!(headline(100, false, 0, None), "100 tasks need attention");
        assert_eq!(headline(10_000, true, 0, None), "At least 10,000 tasks need attention");
    }
}
