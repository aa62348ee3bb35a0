//! The steps of a workflow's run on the page of the run or of one of its steps, with the items of one matrix.

use std::sync::Arc;

use escapement_api::problem::Problem;
use escapement_api::request::Parameters;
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
use super::paging::excerpt;

/// Items of a matrix that a page shows.
const ITEMS_PER_PAGE: usize = 50;
/// Steps that a page draws and lists.
const STEPS_PER_PAGE: usize = 40;

/// Which items of which matrix a page lists.
pub(crate) struct ItemFilter {
    step: Option<String>,
    status: Option<Status>,
    /// The position of the first item.
    start: u32,
    /// A step that the page must show.
    around: Option<String>,
}

impl ItemFilter {
    pub(crate) fn read(parameters: &mut Parameters) -> Self {
        let start = parameters.number("start", 0..=u64::from(u32::MAX));
        Self {
            step: parameters.text("step"),
            around: parameters.text("around"),
            status: parameters.choice("status", &Status::ALL.map(|status| (status.name(), status))),
            start: start.and_then(|start| u32::try_from(start).ok()).unwrap_or(0),
        }
    }
}

/// The steps of a run.
pub(crate) struct RunSteps {
    /// The page of the run.
    pub(crate) page: String,
    pub(crate) graph: Chain,
    pub(crate) steps: Vec<StepLine>,
    /// The pages of a large workflow: address, label, and whether it is the current one.
    pub(crate) pages: Vec<(String, String, bool)>,
    pub(crate) matrix: Option<MatrixPage>,
    /// The page and the step's name of each approval that waits.
    pub(crate) approvals: Vec<(String, String)>,
    pub(crate) may_retry: bool,
}

/// One step or matrix item.
pub(crate) struct StepLine {
    /// The page with its output, or with its items.
    pub(crate) page: String,
    pub(crate) name: String,
    pub(crate) icon: StatusIcon,
    pub(crate) duration: String,
    /// Why it has its status, or the counts of its items.
    pub(crate) detail: String,
    /// The steps that it waits for.
    pub(crate) after: String,
    /// The bar of a matrix: the tone of each status, with its offset and width in per cent.
    pub(crate) shares: Vec<(&'static str, usize, usize)>,
}

/// Some items of a matrix.
pub(crate) struct MatrixPage {
    pub(crate) heading: String,
    /// The filters by status: address, label, and whether it is the current one.
    pub(crate) tabs: Vec<(String, String, bool)>,
    pub(crate) items: Vec<StepLine>,
    /// For each item, the address of the page that starts with it.
    addresses: Vec<String>,
    /// The address of the next items.
    pub(crate) next: Option<String>,
}

impl RunSteps {
    /// Moves half of the listed items to the next page. Returns false if there are too few.
    pub(crate) fn shrink(&mut self) -> bool {
        let Some(matrix) = self.matrix.as_mut().filter(|matrix| matrix.items.len() > 1) else { return false };
        matrix.items.truncate(matrix.items.len() / 2);
        matrix.next = matrix.addresses.get(matrix.items.len()).cloned();
        true
    }

    /// The steps of the workflow that an execution is the run or a step of, if any.
    pub(crate) async fn of(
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
        let current = focused_step(&run, row, filter) / STEPS_PER_PAGE;
        let shown = run.steps.chunks(STEPS_PER_PAGE).nth(current).unwrap_or_default();
        let pages = run.steps.chunks(STEPS_PER_PAGE).enumerate().map(|(number, steps)| {
            let before = number * STEPS_PER_PAGE;
            let address = format!("/executions/{id}?around={}", encoded(&steps[0].name));
            (address, format!("Steps {} to {}", before + 1, before + steps.len()), number == current)
        });
        let steps: Vec<StepLine> = shown.iter().map(|step| step_line(visitor, &run, step)).collect();
        let node = |(step, line): (&WorkflowStep, &StepLine)| {
            let position = |name: &Arc<str>| shown.iter().position(|other| other.name == *name);
            let node = ChainStep {
                page: line.page.clone(),
                name: line.name.clone(),
                icon: line.icon,
                status_text: node_text(step, line),
                after: line.after.clone(),
                is_here: step.rows().any(|own| own.id == row.id),
                is_reached: step.status.is_some(),
                x: 0,
                y: 0,
            };
            (node, step.needs.iter().filter_map(position).collect())
        };
        let nodes = shown.iter().zip(&steps).map(node).collect();
        let listed = match &filter.step {
            Some(name) => Some(run.step(name).ok_or_else(|| Problem::not_found("the run has no such step"))?),
            None => default_matrix(&run).filter(|_| !row.id.is_step()),
        };
        let approval = |step: &WorkflowStep| {
            let held = step.row.as_ref()?.id;
            let is_waiting = visitor.call.service.workflow_service().awaits_approval(held);
            is_waiting.then(|| (format!("/approvals/{held}"), step.name.to_string()))
        };
        Ok(Some(Self {
            page: format!("/executions/{id}"),
            graph: Chain::lay_out(run.row.status.name(), nodes),
            steps,
            pages: pages.collect(),
            matrix: listed.map(|step| matrix_page(visitor, &run, step, filter)),
            approvals: run.steps.iter().filter_map(approval).collect(),
            may_retry: may_operate
                && run.row.status.is_final()
                && run.row.workflow.is_some()
                && run.task_name.is_some(),
        }))
    }
}

/// The position of the requested step, else of the execution's own, the first failed or the first active one.
fn focused_step(run: &WorkflowView, row: &ExecutionRow, filter: &ItemFilter) -> usize {
    let name = filter.around.as_deref().or(filter.step.as_deref()).or(row.step_name());
    let first = |test: fn(Status) -> bool| run.steps.iter().position(|step| step.status.is_some_and(test));
    let named = run.steps.iter().position(|step| Some(&*step.name) == name);
    named.or_else(|| first(is_failure)).or_else(|| first(|status| !status.is_final())).unwrap_or(0)
}

fn is_failure(status: Status) -> bool {
    matches!(status, Status::Failed | Status::Lost | Status::TimedOut)
}

fn failed_items(step: &WorkflowStep) -> usize {
    step.items.values().filter(|row| is_failure(row.status)).count()
}

/// The matrix that a run's page opens with: one with failures, else an unfinished one, else one of hosts.
fn default_matrix(run: &WorkflowView) -> Option<&WorkflowStep> {
    let matrices = run.steps.iter().filter(|step| !step.items.is_empty());
    matrices.min_by_key(|step| {
        (failed_items(step) == 0, step.status.is_some_and(Status::is_final), !step.is_on_each_host())
    })
}

/// The second line of a step's box in the graph.
fn node_text(step: &WorkflowStep, line: &StepLine) -> String {
    if step.status.is_none() {
        return line.detail.clone();
    }
    let total = step.items.len() + step.not_started();
    let ended = step.items.values().filter(|row| row.status.is_final()).count();
    match (total, failed_items(step)) {
        (0, _) if line.duration.is_empty() => line.icon.label.to_lowercase(),
        (0, _) => line.duration.clone(),
        (_, 0) => format!("{ended} of {total} done"),
        (_, failed) => format!("{failed} of {total} failed"),
    }
}

/// Each status gets at least one per cent, so that a single failure stays visible.
fn shares(step: &WorkflowStep) -> Vec<(&'static str, usize, usize)> {
    let counts = step.counts();
    let total = step.items.len() + step.not_started();
    let mut shares = Vec::new();
    let (mut items, mut offset) = (0, 0);
    for (number, (status, count)) in (1..).zip(&counts) {
        items += count;
        let end = number + items * (100 - counts.len()) / total;
        shares.push((StatusIcon::of(*status).tone, offset, end - offset));
        offset = end;
    }
    shares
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
    let awaits_approval =
        step.row.as_ref().is_some_and(|row| service.workflow_service().awaits_approval(row.id));
    let icon = match awaits_approval {
        true => StatusIcon { label: "Needs approval", ..StatusIcon::of(Status::Queued) },
        false => step.status.map_or(unreached, StatusIcon::of),
    };
    StepLine {
        page,
        name: step.name.to_string(),
        icon,
        duration: duration(step.rows().filter_map(|row| row.started_at).min(), finished, service.now()),
        detail: excerpt(visitor.zone.localize(&detail)),
        after: step.needs.join(" and "),
        shares: shares(step),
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
        name: excerpt(item_name(row).unwrap_or_default()),
        icon: StatusIcon::of(row.status),
        duration: duration(row.started_at, row.finished_at, now),
        detail: excerpt(visitor.zone.localize(&if row.bound_host().is_some() {
            host_detail(visitor, row)
        } else {
            why(row)
        })),
        after: String::new(),
        shares: Vec::new(),
    };
    MatrixPage {
        heading: match (step.is_on_each_host(), run.steps.len()) {
            (true, 1) => "Hosts".into(),
            (true, _) => format!("Hosts of {}", step.name),
            (false, _) => format!("Items of {}", step.name),
        },
        tabs: std::iter::once(tab(None, "All".to_owned())).chain(by_status).collect(),
        addresses: rows
            .clone()
            .take(ITEMS_PER_PAGE)
            .map(|(index, _)| items_address(run, step, filter.status, *index))
            .collect(),
        items: rows.by_ref().take(ITEMS_PER_PAGE).map(|(_, row)| line(row)).collect(),
        next: rows.next().map(|(index, _)| items_address(run, step, filter.status, *index)),
    }
}

/// The heading of a step's page after the task's name, such as `test env=dev`.
pub(crate) fn step_heading(row: &ExecutionRow) -> Option<String> {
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
pub(crate) async fn retry_from(visitor: Visitor) -> Page {
    let (id, step) = (visitor.call.execution()?, visitor.call.segment("step"));
    visitor.call.service.workflow_service().retry_whole_run(&visitor.caller, id, Some(step)).await?;
    Ok(see_other(&format!("/executions/{id}")))
}
