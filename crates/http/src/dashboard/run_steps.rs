//! The steps of a workflow's run on the page of the run or of one of its steps, with the items of one matrix.

use std::sync::Arc;

use escapement_domain::execution::state::Status;
use escapement_domain::task::definition::Definition;
use escapement_domain::timestamp::Timestamp;
use escapement_responses::workflows::steps::{host_reason, item_label};
use escapement_service::ServiceError;
use escapement_service::read_models::ExecutionRow;
use escapement_service::workflows::steps::{WorkflowStep, WorkflowView};

use super::chain::{Chain, ChainStep};
use super::formatting::{StatusIcon, format_duration};
use super::frame::{Page, PageError, Visitor, encoded, see_other};
use super::now::why;
use crate::problem::Problem;
use crate::request::Parameters;

/// Items of a matrix that a page shows.
const ITEMS_PER_PAGE: usize = 100;

/// Which items of which matrix a page lists.
pub(super) struct ItemFilter {
    step: Option<String>,
    status: Option<Status>,
    /// The position of the first item.
    start: u32,
}

impl ItemFilter {
    pub(super) fn read(parameters: &mut Parameters) -> Self {
        let start = parameters.number("start", 0..=u64::from(u32::MAX));
        Self {
            step: parameters.text("step"),
            status: parameters.choice("status", &Status::ALL.map(|status| (status.name(), status))),
            start: start.and_then(|start| u32::try_from(start).ok()).unwrap_or(0),
        }
    }
}

/// The steps of a run.
pub(super) struct RunSteps {
    /// The page of the run.
    pub(super) page: String,
    pub(super) graph: Chain,
    pub(super) steps: Vec<StepLine>,
    pub(super) matrix: Option<MatrixPage>,
    /// The page and the step's name of each approval that waits.
    pub(super) approvals: Vec<(String, String)>,
    pub(super) may_retry: bool,
}

/// One step or matrix item.
pub(super) struct StepLine {
    /// The page with its output, or with its items.
    pub(super) page: String,
    pub(super) name: String,
    pub(super) icon: StatusIcon,
    pub(super) duration: String,
    /// Why it has its status, or the counts of its items.
    pub(super) detail: String,
}

/// Some items of a matrix.
pub(super) struct MatrixPage {
    pub(super) heading: String,
    /// The filters by status: address, label, and whether it is the current one.
    pub(super) tabs: Vec<(String, String, bool)>,
    pub(super) items: Vec<StepLine>,
    /// The address of the next items.
    pub(super) next: Option<String>,
}

impl RunSteps {
    /// The steps of the workflow that an execution is the run or a step of, if any.
    pub(super) async fn of(
        visitor: &Visitor,
        row: &ExecutionRow,
        filter: &ItemFilter,
        may_operate: bool,
    ) -> Result<Option<Self>, PageError> {
        let service = visitor.call.service.workflow_service();
        if !row.id.is_step() && !service.is_workflow(row) {
            return Ok(None);
        }
        let id = if row.id.is_step() { row.run() } else { row.id };
        let run = match service.workflow_run(&visitor.caller, id).await {
            // Retention removes a run just before its steps.
            Ok(None) | Err(ServiceError::NoSuchRun) => return Ok(None),
            Ok(Some(run)) => run,
            Err(error) => return Err(error.into()),
        };
        let steps: Vec<StepLine> = run.steps.iter().map(|step| step_line(visitor, &run, step)).collect();
        let node = |(step, line): (&WorkflowStep, &StepLine)| {
            let position = |name: &Arc<str>| run.steps.iter().position(|other| other.name == *name);
            let node = ChainStep {
                page: line.page.clone(),
                name: line.name.clone(),
                icon: line.icon,
                status_text: if step.status.is_some() { line.duration.clone() } else { line.detail.clone() },
                after: step.needs.join(" and "),
                is_here: step.rows().any(|own| own.id == row.id),
                is_reached: step.status.is_some(),
                x: 0,
                y: 0,
            };
            (node, step.needs.iter().filter_map(position).collect())
        };
        let nodes = run.steps.iter().zip(&steps).map(node).collect();
        let listed = match &filter.step {
            Some(name) => Some(run.step(name).ok_or_else(|| Problem::not_found("the run has no such step"))?),
            // The hosts are what a visitor looks for in a run on each host.
            None => run.steps.iter().find(|step| step.is_on_each_host()).filter(|_| !row.id.is_step()),
        };
        let approval = |step: &WorkflowStep| {
            let held = step.row.as_ref()?.id;
            let is_waiting = visitor.call.service.workflow_service().awaits_approval(held);
            is_waiting.then(|| (format!("/approvals/{held}"), step.name.to_string()))
        };
        Ok(Some(Self {
            page: format!("/executions/{id}"),
            graph: Chain::lay_out(id, run.row.status.name(), nodes),
            steps,
            matrix: listed.map(|step| matrix_page(visitor, &run, step, filter)),
            approvals: run.steps.iter().filter_map(approval).collect(),
            may_retry: may_operate
                && run.row.status.is_final()
                && run.row.workflow.is_some()
                && run.task_name.is_some(),
        }))
    }
}

fn items_address(run: &WorkflowView, step: &WorkflowStep, status: Option<Status>, start: u32) -> String {
    let status = status.map(|status| format!("&status={}", status.name())).unwrap_or_default();
    let start = if start > 0 { format!("&start={start}") } else { String::new() };
    format!("/executions/{}?step={}{status}{start}#items", run.row.id, encoded(&step.name))
}

fn step_line(visitor: &Visitor, run: &WorkflowView, step: &WorkflowStep) -> StepLine {
    let service = &visitor.call.service;
    let is_run_open = !run.row.status.is_final();
    let (page, detail) = match (&step.row, step.status) {
        (Some(row), _) => {
            let waits = service.execution_service().standing(row.id).and_then(|open| open.waiting_for);
            (format!("/executions/{}", row.id), waits.unwrap_or_else(|| why(row)))
        }
        (None, Some(_)) => (items_address(run, step, None, 0), item_counts(step)),
        (None, None) => (
            format!("/executions/{}", run.row.id),
            if is_run_open { "waiting" } else { "not reached" }.into(),
        ),
    };
    let unreached = if is_run_open { StatusIcon::SOON } else { StatusIcon::of(Status::Skipped) };
    let has_ended = step.status.is_some_and(Status::is_final);
    let finished = step.rows().filter_map(|row| row.finished_at).max().filter(|_| has_ended);
    StepLine {
        page,
        name: step.name.to_string(),
        icon: step.status.map_or(unreached, StatusIcon::of),
        duration: duration(step.rows().filter_map(|row| row.started_at).min(), finished, service.now()),
        detail,
    }
}

fn duration(started: Option<Timestamp>, finished: Option<Timestamp>, now: Timestamp) -> String {
    started.map(|started| format_duration(finished.unwrap_or(now).since(started))).unwrap_or_default()
}

fn counted_status((status, count): (Status, usize)) -> String {
    format!("{count} {}", status.name().replace('_', " "))
}

fn item_counts(step: &WorkflowStep) -> String {
    let mut counts: Vec<String> = step.counts().into_iter().map(counted_status).collect();
    if step.not_started() > 0 {
        counts.push(format!("{} not started", step.not_started()));
    }
    if counts.is_empty() { "no items".into() } else { counts.join(", ") }
}

/// Why a host has its status.
fn host_detail(visitor: &Visitor, row: &ExecutionRow) -> String {
    let waits = || visitor.call.service.execution_service().standing(row.id)?.waiting_for;
    host_reason(row).filter(|_| row.is_unreachable()).or_else(waits).unwrap_or_else(|| why(row))
}

fn matrix_page(
    visitor: &Visitor,
    run: &WorkflowView,
    step: &WorkflowStep,
    filter: &ItemFilter,
) -> MatrixPage {
    let now = visitor.call.service.now();
    let tab = |status, label| (items_address(run, step, status, 0), label, status == filter.status);
    let by_status = step.counts().into_iter().map(|counted| tab(Some(counted.0), counted_status(counted)));
    let matches = |row: &ExecutionRow| filter.status.is_none_or(|only| only == row.status);
    let mut rows = step.items.range(filter.start..).filter(|(_, row)| matches(row));
    let line = |row: &ExecutionRow| StepLine {
        page: format!("/executions/{}", row.id),
        name: item_name(row).unwrap_or_default(),
        icon: StatusIcon::of(row.status),
        duration: duration(row.started_at, row.finished_at, now),
        detail: if row.bound_host().is_some() { host_detail(visitor, row) } else { why(row) },
    };
    MatrixPage {
        heading: match (step.is_on_each_host(), run.steps.len()) {
            (true, 1) => "Hosts".into(),
            (true, _) => format!("Hosts of {}", step.name),
            (false, _) => format!("Items of {}", step.name),
        },
        tabs: std::iter::once(tab(None, "All".to_owned())).chain(by_status).collect(),
        items: rows.by_ref().take(ITEMS_PER_PAGE).map(|(_, row)| line(row)).collect(),
        next: rows.next().map(|(index, _)| items_address(run, step, filter.status, *index)),
    }
}

/// The heading of a step's page after the task's name, such as `test env=dev`.
pub(super) fn step_heading(row: &ExecutionRow) -> Option<String> {
    let name = row.step_name()?;
    Some(match item_name(row) {
        Some(host) if name == Definition::HOSTS_STEP && row.bound_host().is_some() => host,
        Some(item) => format!("{name} {item}"),
        None => name.to_owned(),
    })
}

/// The host or the matrix item of a step's execution.
fn item_name(row: &ExecutionRow) -> Option<String> {
    row.bound_host().map(ToString::to_string).or_else(|| row.matrix_text().map(item_label))
}

/// Repeats a step and those that follow it.
pub(super) async fn retry_from(visitor: Visitor) -> Page {
    let (id, step) = (visitor.call.execution()?, visitor.call.segment("step"));
    visitor.call.service.workflow_service().retry_whole_run(&visitor.caller, id, Some(step)).await?;
    Ok(see_other(&format!("/executions/{id}")))
}
