//! The pages of test results: an execution's cases, and the history of one case.

mod charts;
mod trend;

use std::time::Duration;

use askama::Template;
use escapement_api::handlers::runs::test_results::{cause, executions, respond_with_report, status};
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Span;
use escapement_domain::executions::state::Status;
use escapement_service::context::read_models::ExecutionRow;
use escapement_service::runs::test_results::{CaseCause, CaseCounts, CaseStatus, MergedCase};

use crate::context::formatting::{DisplayTime, StatusIcon, counted, format_duration};
use crate::context::frame::{Frame, Page, Visitor, encoded, see_other};
use crate::context::paging::{first_row, fitted};

/// The causes above the cases of a run.
const CAUSES_MAX: usize = 10;
/// How long the page of a run waits for the notes on its tests.
const NOTES_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Template)]
#[template(path = "test_results.html")]
struct TestsPage {
    frame: Frame,
    task: TaskId,
    /// The path and the text of the link after the task's.
    parent: Option<(String, &'static str)>,
    headline: String,
    about: String,
    /// The path of the page, if its cases can be searched.
    search_path: Option<String>,
    search: String,
    /// The label of the button that retries the failed cases.
    retry: Option<String>,
    /// The run, if the user can exclude it from flakiness.
    excludable: Option<ExecutionId>,
    test_notes: TestNotes,
    causes: Vec<CaseCause>,
    has_one_cause: bool,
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
    /// Absent if retention has removed it.
    execution: Option<ExecutionId>,
    at: DisplayTime,
    step: String,
    detail: String,
    message: String,
    is_quarantined: bool,
    /// The path of the form that quarantines it.
    quarantine: Option<String>,
}

impl TestsPage {
    fn new(visitor: &Visitor, task: TaskId, headline: String, problems: Vec<String>) -> Self {
        let name = visitor.call.service.visible_name(&visitor.caller, task);
        Self {
            frame: Frame::new("Tasks", name.unwrap_or_else(|| "A deleted task".into()), visitor),
            task,
            parent: None,
            headline,
            about: String::new(),
            search_path: None,
            search: String::new(),
            retry: None,
            excludable: None,
            test_notes: TestNotes::default(),
            causes: Vec::new(),
            has_one_cause: false,
            problems,
            filters: Vec::new(),
            rows: Vec::new(),
            next: None,
        }
    }
}

/// The cases of an execution or a workflow run.
pub(crate) async fn of_execution(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let only = status(&mut parameters);
    let cause = cause(&mut parameters);
    let search = parameters.text("search").unwrap_or_default();
    let start = first_row(&mut parameters);
    parameters.finish()?;
    let service = &visitor.call.service;
    let row = service.execution_service().execution(&visitor.caller, visitor.call.execution()?).await?;
    let tests = service.test_result_service().execution_tests(&visitor.caller, row.id).await?;
    let counts = tests.counts();
    let remarks = service.test_result_service().remarks(&visitor.caller, &row).await?;
    let may_operate = service.execution_service().may_control(&visitor.caller, &row).is_ok();
    let excludable = remarks.run.as_ref().filter(|run| {
        may_operate && run.status.is_final() && run.exclusion.is_none() && counts.failed + counts.flaky > 0
    });
    let mut causes = tests.causes();
    // A cause of one case says no more than the list.
    causes.retain(|it| cause.map_or(it.failed + it.flaky > 1, |only| only == it.cause));
    causes.truncate(CAUSES_MAX);

    let path = |status: Option<CaseStatus>, start: usize| {
        let filter = status.map(|status| format!("&status={}", status.name())).unwrap_or_default();
        let cause = cause.map(|cause| format!("&cause={cause}")).unwrap_or_default();
        format!("/executions/{}/tests?start={start}{filter}{cause}&search={}", row.id, encoded(&search))
    };
    let part = search.trim().to_lowercase();
    let mut cases: Vec<&MergedCase> = tests
        .cases
        .iter()
        .filter(|case| [&case.name, &case.full_name].iter().any(|name| name.to_lowercase().contains(&part)))
        .collect();
    cases.retain(|case| cause.is_none() || case.cause() == cause);
    let filter = |status: CaseStatus| {
        let count = cases.iter().filter(|case| case.status == status).count();
        // The headline counts flaky cases as passed.
        let label = if status == CaseStatus::Passed { "Passed, not flaky" } else { icon(status).label };
        let text = format!("{label} ({count})");
        (count > 0).then(|| (text, path(Some(status), 0), only == Some(status)))
    };
    let all = (format!("All ({})", cases.len()), path(None, 0), only.is_none());
    let filters: Vec<_> =
        std::iter::once(all).chain(CaseStatus::ALL.into_iter().filter_map(filter)).collect();
    cases.retain(|case| only.is_none_or(|only| only == case.status));

    let named = |case: &&MergedCase| {
        let name = &case.full_name;
        let task = service.test_result_service().task_of(&visitor.caller, case).unwrap_or(row.task);
        let is_now = task == row.task && remarks.quarantined.iter().any(|it| it.full_name == *name);
        let was = task == row.task && remarks.run.as_ref().is_some_and(|run| run.quarantined.contains(name));
        CaseRow {
            case: Some(link(task, name)),
            is_quarantined: is_now || was,
            quarantine: (may_operate && case.status.has_failed() && !is_now)
                .then(|| quarantine_path(task, name)),
            ..case_row(&visitor, case)
        }
    };
    let headline = if counts.total() == 0 { "No test results".into() } else { counts.to_string() };
    let retry = retry_label(&visitor, &row, counts).await;
    let about = if service.workflow_service().awaits_approval(row.id) {
        "The results of the steps before this approval."
    } else if row.status.is_final() {
        "The results of all attempts, merged."
    } else {
        "The execution has not ended. Results appear after each attempt."
    };
    Ok(visitor.show(&fitted(|limit| TestsPage {
        parent: Some((format!("/executions/{}", row.id), "execution")),
        about: about.into(),
        search_path: (counts.total() > 0).then(|| format!("/executions/{}/tests", row.id)),
        search: search.clone(),
        retry: retry.clone(),
        excludable: excludable.map(|run| run.id),
        test_notes: TestNotes { totals: None, notes: remarks.notes() },
        causes: causes.clone(),
        has_one_cause: cause.is_some(),
        filters: filters.clone(),
        rows: cases.iter().skip(start).take(limit).map(named).collect(),
        next: (cases.len() > start + limit).then(|| path(only, start + limit)),
        ..TestsPage::new(&visitor, row.task, headline.clone(), tests.problems.clone())
    })))
}

/// The lines on a run's tests above its page.
#[derive(Default)]
pub(crate) struct TestNotes {
    pub(crate) totals: Option<(ExecutionId, CaseCounts)>,
    pub(crate) notes: Vec<String>,
}

/// The notes on the tests of a run that has ended. If they take too long, only the page of its results has them.
pub(crate) async fn notes(visitor: &Visitor, row: &ExecutionRow) -> TestNotes {
    if !row.status.is_final() || row.id.is_step() {
        return TestNotes::default();
    }
    let remarks = visitor.call.service.test_result_service().remarks(&visitor.caller, row);
    match actix_web::rt::time::timeout(NOTES_TIMEOUT, remarks).await {
        Ok(Ok(remarks)) => TestNotes {
            notes: remarks.notes(),
            totals: remarks.run.and_then(|run| Some((run.id, run.counts?))),
        },
        _ => TestNotes::default(),
    }
}

/// The label of the button that retries the failed cases, if the user can.
async fn retry_label(visitor: &Visitor, row: &ExecutionRow, counts: CaseCounts) -> Option<String> {
    let service = &visitor.call.service;
    let is_possible = row.status.is_failure()
        && counts.failed > 0
        && !row.id.is_step()
        && row.calling_run().is_none()
        && service.execution_service().may_control(&visitor.caller, row).is_ok()
        && service.workflow_service().knows_failed_cases(row).await.ok()?;
    is_possible.then(|| format!("Retry {}", counted(counts.failed, "failed case", "failed cases")))
}

pub(crate) async fn retry(visitor: Visitor) -> Page {
    let id = visitor.call.execution()?;
    visitor.call.service.workflow_service().retry_failed_cases(&visitor.caller, id, None).await?;
    Ok(see_other(&format!("/executions/{id}")))
}

pub(crate) async fn export(visitor: Visitor) -> Page {
    Ok(respond_with_report(&visitor.call, &visitor.caller).await?)
}

/// The trend of a task, or with `case` the history of the cases that match.
pub(crate) async fn of_task(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let executions = executions(&mut parameters);
    let start = first_row(&mut parameters);
    let Some(name) = parameters.text("case").filter(|name| !name.trim().is_empty()) else {
        return trend::show(&visitor, parameters, executions, start).await;
    };
    parameters.finish()?;
    let task = visitor.call.task()?;
    let service = visitor.call.service.test_result_service();
    let history = service.search_history(&visitor.caller, task, &name, executions).await?;
    let counts: CaseCounts = history.results.iter().map(|case| case.status).collect();
    let first = history.results.first().map(|case| &case.full_name);
    let only = first.filter(|first| history.results.iter().all(|case| case.full_name == **first));
    let row = |case: &MergedCase| CaseRow {
        case: only.is_none().then(|| link(task, &case.full_name)),
        ..case_row(&visitor, case)
    };
    let next =
        |start| format!("/tasks/{task}/tests?executions={executions}&start={start}&case={}", encoded(&name));
    let latest = counted(history.executions, "execution", "executions");
    Ok(visitor.show(&fitted(|limit| TestsPage {
        parent: Some((format!("/tasks/{task}/tests"), "Tests")),
        about: format!("{counts} in the latest {latest} with test results."),
        rows: history.results.iter().skip(start).take(limit).map(row).collect(),
        next: (history.results.len() > start + limit).then(|| next(start + limit)),
        ..TestsPage::new(&visitor, task, only.unwrap_or(&name).clone(), history.problems.clone())
    })))
}

fn link(task: TaskId, name: &str) -> (String, String) {
    (name.to_owned(), format!("/tasks/{task}/tests?case={}", encoded(name)))
}

fn quarantine_path(task: TaskId, name: &str) -> String {
    format!("/tasks/{task}/tests/quarantine?case={}", encoded(name))
}

fn case_row(visitor: &Visitor, case: &MergedCase) -> CaseRow {
    let duration = case.duration_ms.map(|millis| format_duration(Span(millis)));
    let attempts = (case.attempts > 1).then(|| format!("{} attempts", case.attempts));
    CaseRow {
        icon: icon(case.status),
        case: None,
        execution: Some(case.source.execution)
            .filter(|id| visitor.call.service.execution_service().is_retained(&visitor.caller, *id)),
        at: visitor.zone.day(case.source.scheduled_at),
        step: case.source.label(),
        detail: attempts.into_iter().chain(duration).collect::<Vec<_>>().join(", "),
        message: case.message.clone().unwrap_or_default(),
        is_quarantined: false,
        quarantine: None,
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
