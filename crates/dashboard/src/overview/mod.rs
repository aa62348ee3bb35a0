//! The home page: the list of problems, running executions and upcoming fires.

pub(crate) mod chart;
mod problems;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use askama::Template;
use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use escapement_domain::monitoring::ledger::Entry;
use escapement_domain::placement::BreakerState;
use escapement_security::Permission;
use escapement_service::context::read_models::{ExecutionQuery, ExecutionRow};
use escapement_service::monitoring::problems::Problems;
use escapement_service::tasks::listing::TaskFilter;
use escapement_service::tasks::view::TaskState;
use escapement_service::{Consistency, ServiceError};

use self::chart::{ChartRange, ExecutionChart, RANGES};
use self::problems::ProblemRow;
use crate::context::formatting::{DisplayTime, StatusIcon, counted, format_duration, grouped};
use crate::context::frame::{Frame, Page, PageError, Visitor};
use crate::context::paging::{excerpt, first_row, shrunk};
use crate::runs::execution_list::{WAITING_STATUSES, task_name};
use crate::tasks::ledger::grid::{LedgerGrid, icon};
use crate::tasks::ledger::reason;

/// Number of executions used to estimate a task's typical duration.
const DURATION_SAMPLES: usize = 20;
/// Rows per section.
const ROWS: usize = 6;
/// Problems on a page, unless they are unusually large.
const PROBLEMS_MAX: usize = 10;
/// Running executions that are checked for workflows whose steps all wait.
const RUNNING_INSPECTED_MAX: usize = 500;
/// Number of upcoming fires searched for each task's next one.
const FIRES: usize = 200;
/// The days of the ledger that are shown.
const LEDGER_DAYS: i32 = 14;

#[derive(Template)]
#[template(path = "now.html")]
struct Overview {
    frame: Frame,
    headline: String,
    ranges: [ChartRange; 3],
    may_create: bool,
    /// The chart. It sums up the whole tenant, as `facts`, `open` and `next` do, so a user with only grants gets none of them.
    chart: Option<ExecutionChart>,
    is_new: bool,
    facts: Vec<(&'static str, String, &'static str)>,
    /// How many approvals wait, as a sentence; empty if there is none.
    approvals: String,
    problems: Vec<ProblemRow>,
    /// The number of problems before this page, and on all pages.
    skipped_problems: usize,
    problem_count: usize,
    is_healthy: bool,
    /// Whether the ledger is catching up.
    is_unknown: bool,
    last_day: [RecentSection; 2],
    ledger: Option<LedgerGrid>,
    open: Vec<OpenSection>,
    next: Vec<(String, String, DisplayTime)>,
}

impl Overview {
    /// The position of the first problem after this page, if there is one.
    fn next_problem(&self) -> Option<usize> {
        Some(self.skipped_problems + self.problems.len()).filter(|next| *next < self.problem_count)
    }

    fn shrink(&mut self) -> bool {
        self.problems.len() > 1 && self.problems.pop().is_some()
    }
}

/// The running or the waiting executions.
struct OpenSection {
    title: &'static str,
    /// The filter of the task list.
    show: &'static str,
    count: String,
    rows: Vec<OpenExecutionRow>,
}

/// The tasks that failed or were late within the last day, but need nobody any more.
struct RecentSection {
    title: &'static str,
    count: String,
    rows: Vec<RecentTask>,
}

struct RecentTask {
    id: TaskId,
    name: String,
    icon: StatusIcon,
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
    let mut parameters = visitor.call.parameters()?;
    let chosen = parameters.choice("range", &RANGES.map(|range| (range.key, range)));
    let start = first_row(&mut parameters);

    let list = match service.problem_service().problems(&visitor.caller).await {
        Err(ServiceError::History(_)) => None,
        list => Some(list?),
    };
    // The first read was linearizable, so local reads are fresh enough.
    visitor.caller.consistency = Consistency::Local;
    let is_unknown = list.is_none();
    let list = list.unwrap_or_default();
    // The list may shrink while a later page is open.
    let skipped_problems = if start < list.items.len() { start } else { 0 };
    let mut problems = Vec::new();
    for problem in list.items.iter().skip(skipped_problems).take(PROBLEMS_MAX) {
        problems.push(ProblemRow::of(&visitor, problem).await?);
    }

    let mut page = Overview {
        frame: Frame::new("Overview", "Overview", &visitor),
        headline: String::new(),
        ranges: RANGES,
        may_create: visitor.may_create(),
        chart: None,
        is_new: false,
        facts: Vec::new(),
        approvals: crate::runs::approvals::summary(&visitor).await?,
        problems,
        skipped_problems,
        problem_count: list.items.len(),
        is_healthy: !is_unknown && list.is_healthy(),
        is_unknown,
        last_day: [
            recent_section(
                &visitor,
                "Failed or missed in the last day, and a later run has succeeded",
                &list.recently_failed,
            ),
            recent_section(&visitor, "Late in the last day", &list.recently_late),
        ],
        ledger: LedgerGrid::of_tasks(&visitor, &notable_tasks(&visitor, &list).await?, LEDGER_DAYS).await?,
        open: Vec::new(),
        next: Vec::new(),
    };
    if visitor.caller.may(Permission::Read).is_ok() {
        page.chart = Some(ExecutionChart::read(&visitor, chosen, now).await?);
        page.facts = facts(&visitor).await?;
        page.open = open_sections(&visitor, now).await?.into();
        page.next = next_fires(&visitor, now).await?;
    }

    let quiet_period = page.chart.as_ref().filter(|it| it.columns.is_empty()).map(|it| it.range.period);
    if quiet_period.is_some() && list.items.is_empty() {
        let first =
            service.task_service().tasks(&visitor.caller, &TaskFilter::default(), None, None, 1).await?;
        page.is_new = first.items.is_empty();
    }
    page.headline = if service.shard_service().is_paused(visitor.caller.tenant()) {
        "This tenant is paused after an import".into()
    } else if page.is_new {
        "Nothing is scheduled yet".into()
    } else {
        headline(list.items.len(), list.is_partial || is_unknown, quiet_period)
    };
    Ok(visitor.show(&shrunk(page, Overview::shrink)))
}

/// The next fire of each of the first tasks.
async fn next_fires(
    visitor: &Visitor,
    now: Timestamp,
) -> Result<Vec<(String, String, DisplayTime)>, PageError> {
    let upcoming = visitor.call.service.schedule_service().upcoming(&visitor.caller, FIRES).await?;
    let mut seen = BTreeSet::new();
    let next = upcoming.into_iter().filter(|fire| seen.insert(fire.task)).take(ROWS);
    Ok(next.map(|fire| (fire.task.to_string(), fire.name, visitor.zone.relative(now, fire.at))).collect())
}

/// Lists the latest occurrences first.
fn recent_section(visitor: &Visitor, title: &'static str, entries: &[(TaskId, Entry)]) -> RecentSection {
    let mut latest = Vec::from_iter(entries);
    latest.shared_sort_by_key(|(_, entry)| Reverse(entry.at));
    let row = |(id, entry): &(TaskId, Entry)| RecentTask {
        id: *id,
        name: task_name(visitor, *id),
        icon: icon(entry.verdict()),
        at: visitor.zone.day(entry.at),
        reason: reason(visitor, entry),
    };
    RecentSection {
        title,
        count: grouped(entries.len()),
        rows: latest.into_iter().take(ROWS).map(row).collect(),
    }
}

/// The tasks whose days are shown: those with a problem, then those that failed or were late, then paused ones.
async fn notable_tasks(visitor: &Visitor, list: &Problems) -> Result<Vec<TaskId>, PageError> {
    let filter = TaskFilter { state: Some(TaskState::Paused), ..TaskFilter::default() };
    let paused =
        visitor.call.service.task_service().tasks(&visitor.caller, &filter, None, None, ROWS).await?.items;

    // Only tasks with occurrences have days, so those with an open one come first.
    let (dated, others): (Vec<_>, Vec<_>) = list.items.iter().partition(|it| !it.occurrences.is_empty());
    let troubled = dated.into_iter().chain(others).flat_map(|problem| &problem.tasks).copied();
    let recent = list.recently_failed.iter().chain(&list.recently_late).map(|(task, _)| *task);
    let all = troubled.chain(recent).chain(paused.iter().map(|task| task.id));
    let mut seen = BTreeSet::new();
    Ok(all.filter(|task| seen.insert(*task)).take(ROWS).collect())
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
        started.into_iter().partition(|row| service.task_service().has_wait_reason(row.id));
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

async fn open_execution(visitor: &Visitor, row: &Row, now: Timestamp) -> Result<OpenExecutionRow, PageError> {
    let service = &visitor.call.service;
    if let Some(reason) = service.task_service().wait_reason(&visitor.caller, row.id) {
        return Ok(OpenExecutionRow {
            id: row.id.to_string(),
            name: task_name(visitor, row.task),
            icon: if row.status == Status::Retrying {
                StatusIcon::of(row.status)
            } else {
                StatusIcon::WAITING
            },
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

fn headline(problems: usize, may_be_more: bool, quiet_period: Option<&str>) -> String {
    match (problems, may_be_more) {
        (0, true) => "The health of the tasks is not known yet".into(),
        (0, false) if let Some(period) = quiet_period => format!("Nothing has run in {period}"),
        (0, false) => "All tasks are healthy".into(),
        (1, false) => "One problem needs attention".into(),
        (1, true) => "At least one problem needs attention".into(),
        (_, false) => format!("{} problems need attention", grouped(problems)),
        (_, true) => format!("At least {} problems need attention", grouped(problems)),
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
    fn the_headline_says_when_it_has_not_counted_every_problem() {
        assert_eq!(headline(100, false, None), "100 problems need attention");
        assert_eq!(headline(10_000, true, None), "At least 10,000 problems need attention");
        assert!(!headline(0, true, None).contains("healthy"));
    }
}
