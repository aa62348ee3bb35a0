//! The pages of test results: an execution's cases, a task's flakiest cases, and the history of one case.

use askama::Template;
use escapement_domain::execution::state::Status;
use escapement_domain::identifier::{ExecutionId, TaskId};
use escapement_domain::timestamp::Span;
use escapement_service::test_results::{CaseCounts, CaseStatus, FlakyCase, MergedCase};

use super::formatting::{DisplayTime, StatusIcon, counted, format_duration};
use super::frame::{Frame, Page, Visitor, encoded};
use crate::api::test_results::{executions, status};

/// Rows per page.
const ROWS: usize = 200;

#[derive(Template)]
#[template(path = "test_results.html", config = "src/dashboard/askama.toml")]
struct TestsPage {
    frame: Frame,
    task: TaskId,
    /// The path and the text of the link after the task's.
    parent: Option<(String, &'static str)>,
    headline: String,
    about: String,
    problems: Vec<String>,
    /// The text and the path of each filter, and whether it is selected.
    filters: Vec<(String, String, bool)>,
    rows: Vec<CaseRow>,
    /// The path of the next page.
    next: Option<String>,
}

struct CaseRow {
    icon: StatusIcon,
    /// The case's name and the path of its history. Absent in the history itself.
    case: Option<(String, String)>,
    execution: ExecutionId,
    at: DisplayTime,
    step: String,
    detail: String,
    message: String,
}

impl TestsPage {
    fn new(visitor: &Visitor, task: TaskId, headline: String, problems: Vec<String>) -> Self {
        let name = visitor.call.service.workflow_service().task_name(visitor.caller.tenant(), task);
        Self {
            frame: Frame::new("Tasks", name.unwrap_or_else(|| "A deleted task".into()), visitor),
            task,
            parent: None,
            headline,
            about: String::new(),
            problems,
            filters: Vec::new(),
            rows: Vec::new(),
            next: None,
        }
    }
}

/// The cases of an execution or a workflow run.
pub(super) async fn of_execution(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let only = status(&mut parameters);
    let start = parameters.number("start", 0..=u64::from(u32::MAX));
    parameters.finish()?;
    let start = start.and_then(|start| usize::try_from(start).ok()).unwrap_or(0);
    let service = &visitor.call.service;
    let row = service.execution_service().execution(&visitor.caller, visitor.call.execution()?).await?;
    let tests = service.test_result_service().execution_tests(&visitor.caller, row.id).await?;
    let counts = tests.counts();
    let path = |status: Option<CaseStatus>, start: usize| {
        let filter = status.map(|status| format!("&status={}", status.name())).unwrap_or_default();
        format!("/executions/{}/tests?start={start}{filter}", row.id)
    };
    let filter = |status: CaseStatus| {
        let count = tests.cases.iter().filter(|case| case.status == status).count();
        // The headline counts flaky cases as passed.
        let label = if status == CaseStatus::Passed { "Passed, not flaky" } else { icon(status).label };
        let text = format!("{label} ({count})");
        (count > 0).then(|| (text, path(Some(status), 0), only == Some(status)))
    };
    let all = (format!("All ({})", counts.total()), path(None, 0), only.is_none());
    let filters = std::iter::once(all).chain(CaseStatus::ALL.into_iter().filter_map(filter)).collect();
    let mut cases =
        tests.cases.into_iter().filter(|case| only.is_none_or(|only| only == case.status)).skip(start);
    let named =
        |case: MergedCase| CaseRow { case: Some(link(row.task, &case.name)), ..case_row(&visitor, case) };
    let rows = cases.by_ref().take(ROWS).map(named).collect();
    let headline = if counts.total() == 0 { "No test results".into() } else { counts.to_string() };
    let about = if row.status.is_final() {
        "The results of all attempts, merged."
    } else {
        "The execution has not ended. Results appear after each attempt."
    };
    Ok(visitor.show(&TestsPage {
        parent: Some((format!("/executions/{}", row.id), "execution")),
        about: about.into(),
        filters,
        rows,
        next: cases.next().map(|_| path(only, start + ROWS)),
        ..TestsPage::new(&visitor, row.task, headline, tests.problems)
    }))
}

/// The flakiest cases of a task, or with `case` the history of one.
pub(super) async fn of_task(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let name = parameters.text("case");
    let executions = executions(&mut parameters);
    parameters.finish()?;
    let task = visitor.call.task()?;
    let service = visitor.call.service.test_result_service();
    let latest =
        |count: usize| format!("the latest {} with test results", counted(count, "execution", "executions"));
    let shown =
        |count: usize| if count > ROWS { format!(" The first {ROWS} are shown.") } else { String::new() };
    let Some(name) = name else {
        let found = service.flaky_cases(&visitor.caller, task, executions).await?;
        let count = found.cases.len();
        let headline = match count {
            0 => "No flaky test cases".into(),
            _ => counted(count, "flaky test case", "flaky test cases"),
        };
        return Ok(visitor.show(&TestsPage {
            about: format!(
                "Cases that failed and then passed, in {}.{}",
                latest(found.executions),
                shown(count)
            ),
            rows: found.cases.into_iter().take(ROWS).map(|case| flaky_row(&visitor, task, case)).collect(),
            ..TestsPage::new(&visitor, task, headline, found.problems)
        }));
    };
    let history = service.case_history(&visitor.caller, task, &name, executions).await?;
    let counts: CaseCounts = history.results.iter().map(|case| case.status).collect();
    Ok(visitor.show(&TestsPage {
        parent: Some((format!("/tasks/{task}/tests"), "flaky tests")),
        about: format!("{counts} in {}.{}", latest(history.executions), shown(counts.total())),
        rows: history.results.into_iter().take(ROWS).map(|case| case_row(&visitor, case)).collect(),
        ..TestsPage::new(&visitor, task, name, history.problems)
    }))
}

fn link(task: TaskId, name: &str) -> (String, String) {
    (name.to_owned(), format!("/tasks/{task}/tests?case={}", encoded(name)))
}

fn case_row(visitor: &Visitor, case: MergedCase) -> CaseRow {
    let duration = case.duration_ms.map(|millis| format_duration(Span(millis)));
    let attempts = (case.attempts > 1).then(|| format!("{} attempts", case.attempts));
    CaseRow {
        icon: icon(case.status),
        case: None,
        execution: case.source.execution,
        at: visitor.zone.day(case.source.scheduled_at),
        step: case.source.label(),
        detail: attempts.into_iter().chain(duration).collect::<Vec<_>>().join(", "),
        message: case.message.unwrap_or_default(),
    }
}

fn flaky_row(visitor: &Visitor, task: TaskId, case: FlakyCase) -> CaseRow {
    CaseRow {
        icon: icon(CaseStatus::Flaky),
        case: Some(link(task, &case.name)),
        execution: case.last.execution,
        at: visitor.zone.day(case.last.scheduled_at),
        step: case.last.label(),
        detail: format!("flaky in {} of {}, failed in {}", case.flaky, case.results, case.failed),
        message: case.message.unwrap_or_default(),
    }
}

fn icon(status: CaseStatus) -> StatusIcon {
    match status {
        CaseStatus::Failed => StatusIcon::of(Status::Failed),
        CaseStatus::Flaky => StatusIcon { label: "Flaky", ..StatusIcon::of(Status::Retrying) },
        CaseStatus::Passed => StatusIcon { label: "Passed", ..StatusIcon::of(Status::Succeeded) },
        CaseStatus::Skipped => StatusIcon::of(Status::Skipped),
    }
}
