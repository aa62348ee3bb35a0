//! The page of one execution: its output and its history.

use askama::Template;
use escapement_domain::event::SkipReason;
use escapement_domain::execution::state::Status;
use escapement_service::executions::service::LogQuery;
use escapement_service::read_models::{AttemptRow, ExecutionQuery, ExecutionRow};
use escapement_service::{Caller, Consistency, Service};

use super::chain::Chain;
use super::csv::{optional_cell, pages};
use super::formatting::{DisplayTime, StatusIcon, format_duration};
use super::frame::{Frame, Page, Visitor, see_other};
use super::now::why;
use super::output::Line;
use super::run_steps::{ItemFilter, RunSteps, step_heading};
use super::zone::Zone;

/// Lines that a page shows.
const LINES: usize = 1_000;
/// Executions read per batch for the CSV.
const PAGE: usize = 1_000;
const CSV_HEAD: &str =
    "run_id,task_id,task,status,scheduled_at,started_at,finished_at,late_ms,attempts,worker,why";

#[derive(Template)]
#[template(path = "run.html", config = "src/dashboard/askama.toml")]
struct ExecutionPage {
    frame: Frame,
    id: String,
    task: String,
    name: String,
    due: DisplayTime,
    icon: StatusIcon,
    state: String,
    /// Each attempt: its number, and whether it is the one whose output is shown.
    attempts: Vec<(u32, bool)>,
    lines: Vec<Line>,
    has_more: bool,
    history: Vec<(DisplayTime, String, String)>,
    /// The values of its parameters as indented JSON.
    parameters: Option<String>,
    result: String,
    chain: Option<Chain>,
    /// The steps of its workflow.
    run_steps: Option<RunSteps>,
    /// Its name in its workflow, if it is a step.
    step: Option<String>,
    /// What the buttons call it.
    noun: &'static str,
    has_tests: bool,
    has_artifacts: bool,
    awaits_approval: bool,
    may_cancel: bool,
    may_retry: bool,
    /// Whether it was skipped by its condition, which only a forced retry overrides.
    needs_force: bool,
}

pub(super) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let requested = parameters.number("attempt", 1..=u64::from(u32::MAX));
    let items = ItemFilter::read(&mut parameters);
    parameters.finish()?;
    let service = &visitor.call.service;
    let caller = &visitor.caller;
    let row = service.execution_service().execution(caller, visitor.call.execution()?).await?;
    let attempt = requested.and_then(|requested| u32::try_from(requested).ok()).unwrap_or(row.attempt);
    let query = LogQuery { attempt: Some(attempt), after: None, limit: LINES };
    let output = service.execution_service().execution_logs(caller, row.id, query).await?;
    let task = service.task_service().task(caller, row.task).await.ok();
    let may_operate = visitor.may_operate(task.as_ref().map_or("", |task| &task.owner));
    let name = task.map_or_else(|| "A deleted task".into(), |task| task.definition.name);
    let is_monitor = service.monitor_service().is_monitor(caller, row.task);
    // A monitor's result is the ping's body, which is also its output.
    let repeats_output = is_monitor && !output.items.is_empty() && output.next.is_none();
    let result = row.result_text().filter(|_| !repeats_output).map(indented);
    let is_open = !row.status.is_final();
    let run_steps = RunSteps::of(&visitor, &row, &items, may_operate).await?;
    let step = step_heading(&row);
    let may_retry_step = step.is_none() || run_steps.as_ref().is_some_and(|run| run.may_retry);
    let page = ExecutionPage {
        has_artifacts: row.attempts.iter().any(|attempt| !attempt.artifacts.is_empty())
            || step.is_none() && run_steps.is_some(),
        awaits_approval: service.workflow_service().awaits_approval(row.id),
        noun: match (&step, &run_steps) {
            (Some(_), _) => "step",
            (None, Some(_)) => "run",
            (None, None) => "execution",
        },
        run_steps,
        step,
        frame: Frame::new("Tasks", name.clone(), &visitor),
        id: row.id.to_string(),
        task: row.task.to_string(),
        name,
        due: visitor.zone.day(row.scheduled_at),
        icon: StatusIcon::of(row.status),
        state: state(&visitor, &row),
        attempts: row.attempts.iter().map(|one| (one.number, one.number == attempt)).collect(),
        lines: output.items.iter().map(|line| Line::of(line, visitor.zone)).collect(),
        has_more: output.next.is_some(),
        history: history(&row, visitor.zone),
        parameters: row
            .binding
            .as_ref()
            .and_then(|binding| binding.parameters.as_ref()?.text())
            .filter(|text| *text != "{}")
            .map(indented),
        result: result.unwrap_or_default(),
        chain: Chain::of(&visitor, &row).await?,
        has_tests: service.test_result_service().may_have_results(caller, &row),
        may_cancel: may_operate && is_open,
        may_retry: may_operate
            && !is_open
            && row.status != Status::Succeeded
            && !is_monitor
            && may_retry_step,
        needs_force: row.skip_reason().is_some_and(SkipReason::is_condition),
    };
    Ok(visitor.show(&page))
}

fn indented(json: &str) -> String {
    serde_json::from_str::<serde_json::Value>(json)
        .map_or_else(|_| json.to_owned(), |value| format!("{value:#}"))
}

/// The text that follows an execution's status word. It begins with its own space or punctuation.
fn state(visitor: &Visitor, row: &ExecutionRow) -> String {
    let service = &visitor.call.service;
    let lasted = row
        .started_at
        .map(|began| format_duration(row.finished_at.unwrap_or_else(|| service.now()).since(began)));
    let progress =
        row.progress.as_ref().map(|progress| format!(" {} %: {}", progress.percent, progress.message));
    match (row.status, lasted) {
        (Status::Succeeded, Some(lasted)) => format!(" after {lasted}."),
        (Status::Running, Some(lasted)) => {
            format!(" for {lasted}, attempt {}.{}", row.attempt, progress.unwrap_or_default())
        }
        (status, _) if !status.is_final() => {
            let waits =
                service.execution_service().standing(row.id).and_then(|standing| standing.waiting_for);
            waits.map_or_else(String::new, |waits| format!(": {waits}"))
        }
        (_, lasted) => {
            let lasted = lasted.map(|lasted| format!(" after {lasted}")).unwrap_or_default();
            match why(row) {
                why if why.is_empty() => format!("{lasted}."),
                why => format!("{lasted}: {why}"),
            }
        }
    }
}

/// The execution's history: time, heading and the rest of the sentence, with its leading space or colon.
fn history(row: &ExecutionRow, zone: Zone) -> Vec<(DisplayTime, String, String)> {
    let fired = row.fired_at.map(|at| {
        let late = format_duration(at.since(row.scheduled_at));
        let due = if row.follows() { "its run" } else { "it" };
        (zone.clock(at), "Fired".to_owned(), format!(" {late} after {due} was due"))
    });
    let begun = |attempt: &AttemptRow| {
        let heading = format!("Attempt {}", attempt.number);
        (zone.clock(attempt.started_at), heading, format!(" started on {}", attempt.worker))
    };
    let ended = |attempt: &AttemptRow| {
        let outcome = attempt.outcome?.name().replace('_', " ");
        let error = attempt.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
        Some((zone.clock(attempt.finished_at?), format!("Attempt {} {outcome}", attempt.number), error))
    };
    let attempts =
        row.attempts.iter().flat_map(|attempt| std::iter::once(begun(attempt)).chain(ended(attempt)));
    fired.into_iter().chain(attempts).collect()
}

/// Exports the executions of one task or all tasks in a time range, newest first.
pub(super) async fn csv(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let mut query = ExecutionQuery::newest(PAGE);
    query.task = parameters.id("task_id");
    query.from = parameters.instant("from");
    query.to = parameters.instant("to");
    parameters.finish()?;
    let service = visitor.call.service.clone();
    let caller = visitor.caller;
    let read = move |query: ExecutionQuery| {
        let service = service.clone();
        let mut caller = caller.clone();
        if query.before.is_some() {
            // The first read was linearizable, so local reads are fresh enough.
            caller.consistency = Consistency::Local;
        }
        async move {
            let page = service.execution_service().executions(&caller, &query).await?;
            let rows = page.items.iter().map(|run| cells(&service, &caller, run)).collect();
            Ok((rows, page.next.map(|next| ExecutionQuery { before: Some(next), ..query })))
        }
    };
    pages("runs", CSV_HEAD, query, read).await
}

fn cells(service: &Service, caller: &Caller, run: &ExecutionRow) -> Vec<String> {
    vec![
        run.id.to_string(),
        run.task.to_string(),
        optional_cell(service.workflow_service().task_name(caller.tenant(), run.task)),
        run.status.name().to_owned(),
        run.scheduled_at.to_string(),
        optional_cell(run.started_at),
        optional_cell(run.finished_at),
        optional_cell(run.lateness_ms()),
        run.attempt.to_string(),
        optional_cell(run.attempts.last().map(|attempt| &attempt.worker)),
        why(run),
    ]
}

pub(super) async fn cancel(visitor: Visitor) -> Page {
    let id = visitor.call.execution()?;
    visitor.call.service.execution_service().cancel_execution(&visitor.caller, id).await?;
    Ok(see_other(&format!("/executions/{id}")))
}

pub(super) async fn retry(visitor: Visitor) -> Page {
    let id = visitor.call.execution()?;
    let mut parameters = visitor.call.parameters()?;
    let is_forced = parameters.flag("force");
    parameters.finish()?;
    // For a step, this is its run.
    let row =
        visitor.call.service.execution_service().retry_execution_with(&visitor.caller, id, is_forced).await?;
    Ok(see_other(&format!("/executions/{}", row.id)))
}
