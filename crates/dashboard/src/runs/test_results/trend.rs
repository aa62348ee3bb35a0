//! The page of a task's tests: its trends, and a grid of cases by run.

use askama::Template;
use escapement_api::handlers::runs::test_results::group;
use escapement_api::request::Parameters;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_formats::csv::{self, Quoting};
use escapement_service::runs::test_results::{
    CaseGroup, CaseStatus, CaseTrend, NEW_FAILURE_RUNS, QuarantinedCase, TestRun, TestTrend,
};

use super::charts::{Charts, date};
use super::{icon, link, quarantine_path, retry_label};
use crate::context::formatting::{StatusIcon, counted};
use crate::context::frame::{Frame, Page, Visitor};
use crate::context::paging::{excerpt, fitted};
use crate::runs::execution::DELETED_TASK;

/// The cases of each group on the page of all groups.
const CASES_PER_GROUP_MAX: usize = 15;
/// With more columns, a cell is too narrow for a mark or a title.
const MARKED_COLUMNS_MAX: usize = 100;

#[derive(Template)]
#[template(path = "test_trend.html")]
struct TrendPage<'a> {
    frame: Frame,
    task: TaskId,
    name: &'a str,
    headline: String,
    trend: &'a TestTrend,
    executions: usize,
    /// The name of the group, if the page lists only one.
    only: Option<&'static str>,
    /// The latest run with results.
    latest: Option<(RunLink, StatusIcon, String)>,
    retry: Option<&'a (ExecutionId, String)>,
    charts: &'a Charts,
    period: String,
    /// The width of a column, in per cent.
    column: f64,
    groups: Vec<Group>,
    /// The runs with notes, the latest first.
    noted: Vec<(RunLink, String)>,
    /// The quarantined cases, the stable ones first, each with the date of its end.
    quarantined: Vec<(&'a QuarantinedCase, String)>,
    may_operate: bool,
    next: Option<String>,
}

struct RunLink {
    /// Absent if retention has removed the execution.
    id: Option<ExecutionId>,
    text: String,
}

struct Group {
    name: &'static str,
    icon: StatusIcon,
    heading: &'static str,
    about: String,
    count: usize,
    has_more: bool,
    cases: Vec<GridRow>,
}

struct GridRow {
    /// The name in two parts, of which the first is dimmed, and the path of its history.
    prefix: String,
    name: String,
    history: String,
    place: String,
    /// Whether another row has the same name, so that only the place tells them apart.
    has_namesake: bool,
    cells: Vec<Cell>,
    alt_text: String,
    summary: String,
    /// The start of the sentence that names `run`, and the run's title.
    lead: &'static str,
    run: RunLink,
    title: String,
    log: Option<ExecutionId>,
    message: String,
    commits: Option<String>,
    /// The path of the form that quarantines it, unless it is quarantined.
    quarantine: Option<String>,
}

/// A result other than a success.
struct Cell {
    x: f64,
    class: &'static str,
    mark: Option<StatusIcon>,
    title: String,
}

impl RunLink {
    fn of(visitor: &Visitor, run: &TestRun) -> Self {
        let text = run
            .number
            .map_or_else(|| format!("the run of {}", date(visitor.zone, run)), |it| format!("#{it}"));
        Self { id: run.is_retained.then_some(run.id), text }
    }
}

impl GridRow {
    fn of(visitor: &Visitor, task: TaskId, trend: &TestTrend, case: &CaseTrend) -> Self {
        let runs = &trend.runs;
        let ((failure, failed_in), since) = (&case.failure, &runs[case.since]);
        let cell = |(column, status): (usize, &Option<CaseStatus>)| {
            let is_retried = case.retried.contains(&column);
            let (class, word) = match status {
                Some(status) if (is_retried || status.has_failed()) && runs[column].exclusion.is_some() => {
                    ("m-skip", "failed in an excluded run")
                }
                _ if is_retried => ("m-flaky", "failed, and passed on a manual retry"),
                Some(CaseStatus::Passed) => return None,
                Some(CaseStatus::Failed) => ("m-fail", "failed"),
                Some(CaseStatus::Flaky) => ("m-flaky", "passed on retry"),
                Some(CaseStatus::Skipped) => ("m-skip", "skipped"),
                None => ("m-none", "no result"),
            };
            let is_marked = runs.len() <= MARKED_COLUMNS_MAX && status.is_some();
            let title = if is_marked {
                format!("{}: {word}", date(visitor.zone, &runs[column]))
            } else {
                String::new()
            };
            Some(Cell {
                x: column as f64 * 100.0 / runs.len() as f64,
                class,
                mark: status
                    .filter(|_| is_marked)
                    .map(|it| icon(if is_retried { CaseStatus::Failed } else { it })),
                title,
            })
        };
        let count = |status| case.results.iter().filter(|it| **it == Some(status)).count();
        let [passed, flaky, failed] = [CaseStatus::Passed, CaseStatus::Flaky, CaseStatus::Failed].map(count);
        let (lead, summary) = match case.group {
            CaseGroup::Flaky => ("Last flaky in", format!("{} of {} runs", case.flaky_runs(), case.runs())),
            CaseGroup::Fixed => ("Passing since", format!("fixed on {}", date(visitor.zone, since))),
            _ if case.since == 0 && runs.len() > 1 => ("Already failed in", "in every run".into()),
            _ => ("First failed in", format!("since {}", date(visitor.zone, since))),
        };
        let full_name = excerpt(failure.full_name.clone());
        let own = &full_name[..full_name.find(['[', '(']).unwrap_or(full_name.len())];
        let split =
            [own.rfind("::").map(|at| at + 2), own.rfind(" > ").map(|at| at + 3)].into_iter().flatten().max();
        let (prefix, name) = full_name.split_at(split.unwrap_or(0));
        Self {
            prefix: prefix.into(),
            name: name.into(),
            history: link(task, &failure.full_name).1,
            place: excerpt(failure.source.label()),
            has_namesake: trend
                .cases
                .iter()
                .filter(|it| it.failure.0.full_name == failure.full_name)
                .nth(1)
                .is_some(),
            cells: case.results.iter().enumerate().filter_map(cell).collect(),
            alt_text: format!(
                "Passed in {}, flaky in {flaky}, failed in {failed}",
                counted(passed, "run", "runs")
            ),
            summary,
            lead,
            run: RunLink::of(visitor, since),
            title: since.title.clone().unwrap_or_default(),
            log: runs[*failed_in].is_retained.then_some(failure.source.execution),
            message: excerpt(failure.message.clone().unwrap_or_default()),
            commits: case.commits_text(),
            quarantine: (!case.is_quarantined).then(|| quarantine_path(task, &failure.full_name)),
        }
    }
}

fn describe(group: CaseGroup) -> (CaseStatus, &'static str, String) {
    match group {
        CaseGroup::NewlyFailing => (
            CaseStatus::Failed,
            "Newly failing",
            format!("Started to fail in the last {NEW_FAILURE_RUNS} runs"),
        ),
        CaseGroup::StillFailing => {
            (CaseStatus::Failed, "Still failing", "Started to fail before that".into())
        }
        CaseGroup::Flaky => {
            (CaseStatus::Flaky, "Flaky", "Passed on a retry, or keeps changing between runs".into())
        }
        _ => (CaseStatus::Passed, "Fixed", "Failed before, now passing".into()),
    }
}

/// The count includes quarantined cases, as those of the groups and the runs do.
fn cases_are(state: &str, count: usize, quarantined: usize) -> String {
    let text = format!("{} {state}", counted(count, "test case is", "test cases are"));
    match quarantined {
        0 => text,
        _ if quarantined == count => format!("{text} in quarantine"),
        _ => format!("{text}, {quarantined} of them in quarantine"),
    }
}

fn headline(trend: &TestTrend, latest: Option<&TestRun>) -> String {
    let new = trend.cases.iter().filter(|case| case.group == CaseGroup::NewlyFailing);
    let quarantined = new.clone().filter(|case| case.is_quarantined).count();
    match (latest.and_then(|run| run.counts), new.count()) {
        (None, _) => "No test results".into(),
        (_, new) if new > quarantined => cases_are("newly failing", new, quarantined),
        _ if latest.is_some_and(|run| run.usual_cases.is_some() && !run.is_incomplete) => {
            "Far fewer test cases ran than usual".into()
        }
        (Some(counts), _) if counts.failed > 0 => {
            cases_are("failing", counts.failed, latest.map_or(0, |run| run.quarantined_failures))
        }
        _ if latest.is_some_and(|run| run.is_incomplete) => "The last run's results are incomplete".into(),
        _ => "No test case is failing".into(),
    }
}

fn noted_runs(visitor: &Visitor, trend: &TestTrend) -> Vec<(RunLink, String)> {
    let mut noted = Vec::new();
    for run in trend.runs.iter().rev() {
        let notes = run.notes();
        if !notes.is_empty() && noted.len() < CASES_PER_GROUP_MAX {
            let text = format!("on {}: {}", date(visitor.zone, run), notes.join("; "));
            noted.push((RunLink::of(visitor, run), excerpt(text)));
        }
    }
    noted
}

fn quarantined<'t>(visitor: &Visitor, trend: &'t TestTrend) -> Vec<(&'t QuarantinedCase, String)> {
    let mut cases = Vec::new();
    for is_stable in [true, false] {
        for case in trend.quarantined.iter().filter(|case| case.is_stable() == is_stable) {
            cases.push((case, visitor.zone.format_local(case.until, "%-d %b %H:%M")));
        }
    }
    cases.truncate(CASES_PER_GROUP_MAX);
    cases
}

fn as_csv(trend: &TestTrend, only: Option<CaseGroup>) -> String {
    let dates = trend.runs.iter().map(|run| run.scheduled_at.to_string());
    let header: Vec<String> = ["case", "step", "group"].map(str::to_owned).into_iter().chain(dates).collect();
    let row = |case: &CaseTrend| {
        let own = [case.failure.0.full_name.clone(), case.failure.0.source.label(), case.group.name().into()];
        let results = case.results.iter().map(|status| status.map_or("", CaseStatus::name).to_owned());
        csv::line(&own.into_iter().chain(results).collect::<Vec<_>>(), Quoting::Text)
    };
    let cases = trend.cases.iter().filter(|case| only.is_none_or(|only| only == case.group));
    std::iter::once(csv::line(&header, Quoting::Text)).chain(cases.map(row)).collect()
}

pub(super) async fn show(
    visitor: &Visitor,
    mut parameters: Parameters,
    executions: usize,
    start: usize,
) -> Page {
    let (only, is_csv) = (group(&mut parameters), parameters.flag("csv"));
    parameters.finish()?;
    let (service, caller, task) = (&visitor.call.service, &visitor.caller, visitor.call.task()?);
    let trend = service.test_result_service().trend(caller, task, executions).await?;
    if is_csv {
        return Ok(crate::context::csv::file("tests")
            .body(service.compute(caller, move || as_csv(&trend, only)).await));
    }
    let name = service.visible_name(caller, task).unwrap_or_else(|| DELETED_TASK.into());
    let latest = trend.runs.iter().rfind(|run| run.counts.is_some());
    let mut retry = None;
    let mut may_operate = false;
    if let Some((run, counts)) = latest.filter(|run| run.is_retained).and_then(|run| Some((run, run.counts?)))
    {
        let row = service.execution_service().execution(caller, run.id).await?;
        may_operate = service.execution_service().may_control(caller, &row).is_ok();
        retry = retry_label(visitor, &row, counts).await.map(|label| (run.id, label));
    }
    let charts = Charts::of(&trend.runs, visitor.zone);
    let group = |group: CaseGroup, limit: usize| {
        let cases = trend.cases.iter().filter(|case| case.group == group);
        let ((status, heading, about), count) = (describe(group), cases.clone().count());
        let limit = if only.is_some() { limit } else { limit.min(CASES_PER_GROUP_MAX) };
        let cases =
            cases.skip(start).take(limit).map(|case| GridRow::of(visitor, task, &trend, case)).collect();
        let has_more = count > start + limit;
        (count > 0).then_some(Group {
            name: group.name(),
            icon: icon(status),
            heading,
            about,
            count,
            has_more,
            cases,
        })
    };
    let sentence = |run: &TestRun| {
        let counts = run.counts.unwrap_or_default();
        let day = visitor.zone.format_local(run.scheduled_at, "%a %-d %b");
        let gap = if run.is_incomplete { " Some results are missing." } else { "" };
        let skipped =
            if counts.skipped > 0 { format!(", {} more skipped", counts.skipped) } else { String::new() };
        format!(
            "on {day}: {} of {} cases passed{skipped}.{gap}",
            counts.passed,
            counts.passed + counts.failed
        )
    };
    let period = trend.runs.first().zip(trend.runs.last()).map(|(first, last)| {
        let mut dates = vec![date(visitor.zone, first), date(visitor.zone, last)];
        dates.dedup();
        format!("{}, {}", counted(trend.runs.len(), "run", "runs"), dates.join(" to "))
    });
    Ok(visitor.show(&fitted(|limit| {
        let shown = CaseGroup::ALL.into_iter().filter(|it| only.is_none_or(|only| only == *it));
        let groups: Vec<Group> = shown.filter_map(|it| group(it, limit)).collect();
        let continued = groups.first().filter(|group| only.is_some() && group.has_more);
        TrendPage {
            frame: Frame::new("Tasks", format!("Tests of {name}"), visitor),
            task,
            name: &name,
            headline: headline(&trend, latest),
            trend: &trend,
            executions,
            only: only.map(CaseGroup::name),
            latest: latest.map(|run| (RunLink::of(visitor, run), StatusIcon::of(run.status), sentence(run))),
            retry: retry.as_ref(),
            charts: &charts,
            period: period.clone().unwrap_or_default(),
            column: 100.0 / trend.runs.len().max(1) as f64,
            next: continued.map(|it| {
                format!(
                    "/tasks/{task}/tests?executions={executions}&group={}&start={}",
                    it.name,
                    start + limit
                )
            }),
            groups,
            noted: noted_runs(visitor, &trend),
            quarantined: quarantined(visitor, &trend),
            may_operate,
        }
    })))
}
