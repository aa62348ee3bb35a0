//! The page of one execution: its output and its history.

pub(crate) mod history;
pub(crate) mod log;
mod log_reader;
mod log_text;
mod time_bar;

use askama::Template;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Status;
use escapement_domain::messages::event::SkipReason;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameter_kinds::concealed;
use escapement_domain::workflows::item_label;
use escapement_service::context::read_models::{ExecutionQuery, ExecutionRow};
use escapement_service::runs::executions::causes::error_of;
use escapement_service::{Caller, Consistency, Service};

use self::history::ExecutionHistory;
use self::log::{LogRequest, LogView};
use self::time_bar::{TimeBar, expected_end};
use super::chain::Chain;
use super::execution_list::status_icon;
use crate::context::confirm::Confirmation;
use crate::context::csv::{Rows, lines, optional_cell, pages};
use crate::context::formatting::{
    DisplayTime, StatusIcon, counted, format_duration, format_rough_duration, size,
};
use crate::context::frame::{Frame, Page, Visitor, see_other};
use crate::context::paging::{cut_text, shrunk};

/// How much of the parameters and of the result is shown until the user asks for all.
const VALUE_BYTES_MAX: usize = 4 * 1024;
pub(crate) const DELETED_TASK: &str = "A deleted task";
/// Executions read per batch for the CSV.
const PAGE: usize = 1_000;
const CSV_HEAD: &str =
    "run_id,task_id,task,status,scheduled_at,started_at,finished_at,late_ms,attempts,worker,why";

#[derive(Template)]
#[template(path = "run.html")]
struct ExecutionPage {
    frame: Frame,
    id: String,
    task: String,
    name: String,
    due: DisplayTime,
    icon: StatusIcon,
    state: String,
    /// Its longest wait.
    first_cause: Option<String>,
    /// What its program uses while it runs.
    usage: Option<String>,
    members: String,
    business_date: Option<Day>,
    is_extra: bool,
    bar: Option<TimeBar>,
    log: LogView,
    history: ExecutionHistory,
    /// The values of its parameters as indented JSON.
    parameters: Option<String>,
    result: String,
    are_parameters_cut: bool,
    is_result_cut: bool,
    chain: Option<Chain>,
    heading: String,
    /// The page and the label of the run whose step it is, or that called it.
    parent: Option<(String, &'static str)>,
    /// What the buttons call it.
    noun: &'static str,
    has_tests: bool,
    test_notes: crate::runs::test_results::TestNotes,
    has_artifacts: bool,
    awaits_approval: bool,
    has_task: bool,
    may_edit: bool,
    may_cancel: bool,
    may_retry: bool,
    /// Whether it was skipped by its condition, which only a forced retry overrides.
    needs_force: bool,
}

impl ExecutionPage {
    fn address(&self, query: &str) -> String {
        format!("/executions/{}{query}", self.id)
    }
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let row = visitor
        .call
        .service
        .execution_service()
        .execution(&visitor.caller, visitor.call.execution()?)
        .await?;
    if visitor.call.service.workflow_service().is_workflow(&row) {
        return super::workflow_run::show(visitor, &row).await;
    }
    let mut parameters = visitor.call.parameters()?;
    let request = LogRequest::read(&mut parameters);
    let is_full = parameters.flag("full");
    // The history reads its own page number.
    parameters.text("history");
    let chain_page = Chain::requested_page(&mut parameters);
    parameters.finish()?;
    let service = &visitor.call.service;
    let caller = &visitor.caller;
    let log = LogView::of(&visitor, &row, &request, format!("/executions/{}", row.id)).await?;
    let task = service.task_service().task(caller, row.task).await.ok();
    let may_operate = service.execution_service().may_control(caller, &row).is_ok();
    let needs_force = row.skip_reason().is_some_and(SkipReason::is_condition);
    let may_force = caller.may_operate_task(task.as_ref()).is_ok();
    let has_task = task.is_some();
    let may_edit = task.as_ref().is_some_and(|task| caller.may_change_task(task).is_ok());
    let name = task.map_or_else(|| DELETED_TASK.into(), |task| task.name);
    let is_monitor = service.monitor_service().is_monitor(caller, row.task);
    // A monitor's result is the ping's body, which is also its output.
    let repeats_output = is_monitor && log.is_whole();
    let mut result = row.result_text().filter(|_| !repeats_output).map(indented).unwrap_or_default();
    let values = row.binding.as_ref().and_then(|binding| binding.parameters.as_ref()?.text());
    let mut values = values.filter(|text| *text != "{}").map(|text| indented(&concealed(text)));
    let cut = |text: &mut String| !is_full && cut_text(text, VALUE_BYTES_MAX);
    let expected = expected_end(&visitor, &row).await?;
    let is_open = !row.status.is_final();
    // A step is retried with its run, and a called execution with its caller.
    let is_retried_elsewhere = match row.id.is_step() {
        true => {
            let run = service.execution_service().execution(caller, row.run()).await;
            !run.is_ok_and(|run| has_task && run.status.is_final() && run.calling_run().is_none())
        }
        false => row.calling_run().is_some(),
    };
    let page = ExecutionPage {
        has_artifacts: row.attempts.iter().any(|attempt| !attempt.artifacts.is_empty()),
        awaits_approval: service.workflow_service().awaits_approval(row.id),
        noun: noun(service, &row),
        heading: full_name(&visitor, &row)
            + &row.title().map(|title| format!(" · {title}")).unwrap_or_default(),
        parent: match row.calling_run() {
            _ if row.id.is_step() => Some((format!("/executions/{}?select={}", row.run(), row.id), "run")),
            caller => caller.map(|run| (format!("/executions/{run}"), "calling run")),
        },
        frame: Frame::new("Executions", name.clone(), &visitor),
        id: row.id.to_string(),
        task: row.task.to_string(),
        name,
        due: visitor.zone.day(row.scheduled_at),
        icon: status_icon(&visitor, &row),
        state: visitor.zone.localize(&state(&visitor, &row, expected)),
        first_cause: service.delay_service().first_cause(caller, &row).await,
        usage: service.agent_service().usage_now(&row).await.map(|usage| {
            format!(
                "{} of CPU time so far, and {} of memory",
                format_duration(Span(usage.cpu_ms)),
                size(usage.memory_bytes)
            )
        }),
        members: members_text(&row),
        business_date: business_date(&row),
        is_extra: is_extra(&row),
        bar: TimeBar::of(&visitor, &row, expected),
        log,
        history: ExecutionHistory::of(&visitor, &row, is_full).await,
        are_parameters_cut: values.as_mut().is_some_and(cut),
        is_result_cut: cut(&mut result),
        parameters: values,
        result,
        has_task,
        may_edit,
        chain: Chain::of(&visitor, &row, chain_page).await?,
        has_tests: service.test_result_service().may_have_results(caller, &row),
        test_notes: crate::runs::test_results::notes(&visitor, &row).await,
        may_cancel: may_operate && is_open,
        may_retry: may_operate
            && (may_force || !needs_force)
            && !is_open
            && row.status != Status::Succeeded
            && !is_monitor
            && !is_retried_elsewhere,
        needs_force,
    };
    Ok(visitor.show(&shrunk(page, |page| page.log.shrink())))
}

/// The date that a run has recorded. A step has none of its own.
pub(crate) fn business_date(row: &ExecutionRow) -> Option<Day> {
    row.role().dates.map(|dates| dates.business)
}

/// Whether a run counts for nothing.
pub(crate) fn is_extra(row: &ExecutionRow) -> bool {
    !row.role().is_regular()
}

fn members_text(row: &ExecutionRow) -> String {
    let members = row.options().members.iter().flat_map(|members| members.iter());
    Vec::from_iter(members.map(|(pool, member)| format!("{member} of {pool}"))).join(", ")
}

fn noun(service: &Service, row: &ExecutionRow) -> &'static str {
    if row.id.is_step() {
        "step"
    } else if service.workflow_service().is_workflow(row) {
        "run"
    } else {
        "execution"
    }
}

/// The name of a step's execution, such as `test env=dev`.
pub(crate) fn step_heading(row: &ExecutionRow) -> Option<String> {
    let name = row.step_name()?;
    Some(match item_name(row) {
        Some(host) if name == Definition::HOSTS_STEP && row.bound_host().is_some() => host,
        Some(item) => format!("{name} {item}"),
        None => name.to_owned(),
    })
}

/// The hosts to which a start was narrowed, such as `2 hosts: web-1, web-2`.
pub(crate) fn narrowed_hosts(row: &ExecutionRow) -> Option<String> {
    let hosts = row.options().hosts.as_ref().filter(|_| !row.id.is_step())?;
    let names: Vec<&str> = hosts.iter().map(|name| &**name).collect();
    Some(format!("{}: {}", counted(names.len(), "host", "hosts"), names.join(", ")))
}

/// The host or the matrix item of a step's execution.
pub(crate) fn item_name(row: &ExecutionRow) -> Option<String> {
    row.item_host().map(ToString::to_string).or_else(|| row.matrix_text().map(item_label))
}

/// The name of an execution's task, followed by its number or the name of its step.
pub(crate) fn full_name(visitor: &Visitor, row: &ExecutionRow) -> String {
    let task = visitor.call.service.visible_name(&visitor.caller, row.task);
    let step = step_heading(row).map(|step| format!(" / {step}"));
    let step = step.or(row.number.map(|number| format!(" #{number}"))).unwrap_or_default();
    format!("{}{step}", task.as_deref().unwrap_or(DELETED_TASK))
}

fn indented(json: &str) -> String {
    serde_json::from_str::<serde_json::Value>(json)
        .map_or_else(|_| json.to_owned(), |value| format!("{value:#}"))
}

/// The text that follows an execution's status word. It begins with its own space or punctuation.
pub(crate) fn state(visitor: &Visitor, row: &ExecutionRow, expected_end: Option<Timestamp>) -> String {
    let service = &visitor.call.service;
    let lasted = row.duration(service.now()).map(format_duration);
    let progress =
        row.progress.as_ref().map(|progress| format!(" {} %: {}", progress.percent, progress.message));
    match (row.status, lasted) {
        (Status::Succeeded, Some(lasted)) => format!(" after {lasted}."),
        (Status::Running, _)
            if let Some(reason) = service.task_service().wait_reason(&visitor.caller, row.id) =>
        {
            format!(": {reason}")
        }
        (Status::Running, Some(lasted)) if row.workflow.is_some() => format!(" for {lasted}."),
        (Status::Running, Some(lasted)) => {
            let left = expected_end.map(|end| format_rough_duration(end.since(service.now())));
            let left = left.map(|left| format!(", about {left} left")).unwrap_or_default();
            format!(" for {lasted}, attempt {}{left}.{}", row.attempt, progress.unwrap_or_default())
        }
        (status, _) if !status.is_final() => {
            let waits = service
                .execution_service()
                .standing(&visitor.caller, row.id)
                .and_then(|standing| standing.waiting_for);
            waits.map_or_else(String::new, |waits| format!(": {waits}"))
        }
        (_, lasted) => {
            let lasted = lasted.map(|lasted| format!(" after {lasted}")).unwrap_or_default();
            match error_of(visitor.names(), row) {
                why if why.is_empty() => format!("{lasted}."),
                why => format!("{lasted}: {why}"),
            }
        }
    }
}

/// Exports the executions of one task or all tasks in a time range, newest first.
pub(crate) async fn csv(visitor: Visitor) -> Page {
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
            let rows: Rows = page.items.iter().map(|run| cells(&service, &caller, run)).collect();
            Ok((lines(&rows), page.next.map(|next| ExecutionQuery { before: Some(next), ..query })))
        }
    };
    pages("runs", CSV_HEAD, query, read).await
}

fn cells(service: &Service, caller: &Caller, run: &ExecutionRow) -> Vec<String> {
    vec![
        run.id.to_string(),
        run.task.to_string(),
        optional_cell(service.visible_name(caller, run.task)),
        run.status.name().to_owned(),
        run.scheduled_at.to_string(),
        optional_cell(run.started_at),
        optional_cell(run.finished_at),
        optional_cell(run.lateness_ms()),
        run.attempt.to_string(),
        optional_cell(run.attempts.last().map(|attempt| &attempt.worker)),
        error_of(service.names_for(caller), run),
    ]
}

pub(crate) async fn confirm_cancel(visitor: Visitor) -> Page {
    let service = &visitor.call.service;
    let row = service.execution_service().execution(&visitor.caller, visitor.call.execution()?).await?;
    service.execution_service().may_control(&visitor.caller, &row)?;
    let back = format!("/executions/{}", row.id);
    if row.status.is_final() {
        return Ok(see_other(&back));
    }
    let noun = noun(service, &row);
    let button = match noun {
        "step" => "Cancel step",
        "run" => "Cancel run",
        _ => "Cancel execution",
    };
    let effect = match row.status {
        _ if service.monitor_service().is_monitor(&visitor.caller, row.task) => {
            "The monitor stops waiting for this job, but cannot stop the job itself."
        }
        Status::Running if noun == "run" => "Its running steps are stopped. Their work is not undone.",
        Status::Running => "Its running attempt is stopped. Its work is not undone.",
        _ => "It stops waiting, and no further attempt starts.",
    };
    let question = format!("Cancel this {noun} of {}?", full_name(&visitor, &row));
    Ok(visitor.show(&Confirmation {
        frame: Frame::new("Executions", question, &visitor),
        consequence: format!("{effect} The task's schedule does not change."),
        items: Vec::new(),
        button,
        action: format!("{back}/cancel"),
        fields: Vec::new(),
        back,
    }))
}

pub(crate) async fn cancel(visitor: Visitor) -> Page {
    let id = visitor.call.execution()?;
    visitor.call.service.execution_service().cancel_execution(&visitor.caller, id).await?;
    Ok(see_other(&format!("/executions/{id}")))
}

pub(crate) async fn retry(visitor: Visitor) -> Page {
    let id = visitor.call.execution()?;
    let mut parameters = visitor.call.parameters()?;
    let is_forced = parameters.flag("force");
    parameters.finish()?;
    // For a step, this is its run.
    let row =
        visitor.call.service.execution_service().retry_execution(&visitor.caller, id, is_forced).await?;
    Ok(see_other(&format!("/executions/{}", row.id)))
}
