//! The graph of the run that an execution belongs to. Each task is drawn to the right of the tasks it waits
//! for.

use std::collections::BTreeMap;

use escapement_api::request::Parameters;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Status;
use escapement_service::ServiceError;
use escapement_service::context::read_models::ExecutionRow;
use escapement_service::runs::workflows::runs::{RunStatus, RunView, StepView};

use crate::context::formatting::{StatusIcon, counted, format_duration};
use crate::context::frame::{PageError, Visitor};
use crate::context::paging::{Pager, cut_text};

/// Tasks of a chain that a page draws and lists.
const TASKS_PER_PAGE: usize = 30;
/// In a graph with more edges, each box gets an equal share of them.
const WIRES_MAX: usize = 120;
/// The HTML of a box's name, and of the names of those that it waits for.
const NAMES_BYTES_MAX: usize = 120;
/// The size of a task's box, and how far apart columns and rows are.
const WIDTH: usize = 148;
const HEIGHT: usize = 48;
const COLUMN: usize = 178;
const ROW: usize = 61;

/// The layout of a chain, in pixels.
pub(crate) struct Chain {
    pub(crate) state: &'static str,
    pub(crate) width: usize,
    pub(crate) height: usize,
    pub(crate) steps: Vec<ChainStep>,
    /// The edges between tasks, and whether the downstream task was reached.
    pub(crate) wires: Vec<(String, bool)>,
    pub(crate) hidden_wires: usize,
    pub(crate) pager: Pager,
}

/// A task of the chain.
pub(crate) struct ChainStep {
    pub(crate) page: String,
    pub(crate) name: String,
    pub(crate) icon: StatusIcon,
    /// The duration, or what the task is waiting for.
    pub(crate) status_text: String,
    /// The upstream tasks.
    pub(crate) after: String,
    pub(crate) is_here: bool,
    pub(crate) is_reached: bool,
    pub(crate) x: usize,
    pub(crate) y: usize,
}

impl ChainStep {
    /// Where its texts begin, in pixels: after its icon, if it has one.
    pub(crate) fn indent(&self) -> usize {
        if self.icon.shape.is_empty() { 11 } else { 30 }
    }

    /// The text alternative for screen readers.
    pub(crate) fn alt_text(&self) -> String {
        let here = if self.is_here { ", the current execution" } else { "" };
        let after = if self.after.is_empty() { String::new() } else { format!(", after {}", self.after) };
        format!("{}: {} {}{after}{here}", self.name, self.icon.label, self.status_text)
    }
}

impl Chain {
    pub(crate) fn requested_page(parameters: &mut Parameters) -> Option<usize> {
        usize::try_from(parameters.number("chain", 1..=u64::from(u32::MAX))?).ok()
    }

    /// Lays out the chain of an execution; `None` if it is not part of one. The default page is the one
    /// with the execution.
    pub(crate) async fn of(
        visitor: &Visitor,
        row: &ExecutionRow,
        page: Option<usize>,
    ) -> Result<Option<Self>, PageError> {
        if row.id.is_step() {
            return Ok(None);
        }
        let service = &visitor.call.service;
        let run = match service.workflow_service().run_of_chain(&visitor.caller, row.run()).await {
            // The execution that started the run has been pruned.
            Err(ServiceError::NoSuchRun) => return Ok(None),
            run => run?,
        };
        Ok((run.steps.len() > 1).then(|| Self::draw(&run, row.id, page, service.now())))
    }

    fn draw(run: &RunView, here: ExecutionId, page: Option<usize>, now: Timestamp) -> Self {
        let is_here = |step: &StepView| step.row.as_ref().is_some_and(|row| row.id == here);
        let pages = run.steps.len().div_ceil(TASKS_PER_PAGE);
        let own_page = run.steps.iter().position(is_here).unwrap_or(0) / TASKS_PER_PAGE + 1;
        let page = page.unwrap_or(own_page).min(pages);
        let first = (page - 1) * TASKS_PER_PAGE;
        let name = |step: &StepView| step.name.clone().unwrap_or_else(|| "A deleted task".into());
        let positions: BTreeMap<TaskId, usize> =
            run.steps.iter().map(|step| step.task).zip(0..).collect_tree();
        let node = |step: &StepView| {
            let (icon, status_text) = step_status(run, step, now);
            let before: Vec<usize> =
                step.after.iter().filter_map(|task| positions.get(task).copied()).collect();
            let after: Vec<String> = before.iter().map(|position| name(&run.steps[*position])).collect();
            let node = ChainStep {
                page: match &step.row {
                    Some(row) => format!("/executions/{}", row.id),
                    None => format!("/tasks/{}", step.task),
                },
                name: name(step),
                icon,
                status_text,
                after: after.join(" and "),
                is_here: is_here(step),
                is_reached: step.row.is_some(),
                x: 0,
                y: 0,
            };
            (node, before.iter().filter_map(|position| position.checked_sub(first)).collect())
        };
        let nodes = run.steps.iter().skip(first).take(TASKS_PER_PAGE).map(node).collect();
        Self { pager: Pager { parameter: "chain", page, pages }, ..Self::lay_out(run.status.name(), nodes) }
    }

    /// Places steps that are in dependency order. Each comes with the positions of those that it waits for.
    pub(crate) fn lay_out(state: &'static str, nodes: Vec<(ChainStep, Vec<usize>)>) -> Self {
        let edges: usize = nodes.iter().map(|(_, before)| before.len()).sum();
        let wires_per_box = if edges > WIRES_MAX { WIRES_MAX / nodes.len() } else { edges };
        let mut cells: Vec<(usize, usize)> = Vec::new();
        let mut columns: Vec<usize> = Vec::new();
        for (_, before) in &nodes {
            let before = before.iter().filter_map(|position| cells.get(*position));
            let column = before.map(|(column, _)| column + 1).max().unwrap_or(0);
            columns.resize(columns.len().max(column + 1), 0);
            cells.push((column, columns[column]));
            columns[column] += 1;
        }
        let rows = columns.iter().copied().max().unwrap_or(0);
        // Shorter columns are centred vertically.
        let corner = |position: usize| {
            let (column, row) = cells.get(position)?;
            Some((1 + column * COLUMN, 1 + (2 * row + rows - columns[*column]) * ROW / 2))
        };
        let mut steps = Vec::new();
        let mut wires = Vec::new();
        for (position, (mut step, mut before)) in nodes.into_iter().enumerate() {
            cut_text(&mut step.name, NAMES_BYTES_MAX);
            cut_text(&mut step.after, NAMES_BYTES_MAX);
            before.sort_unstable();
            let (x, y) = corner(position).unwrap_or_default();
            for (from_x, from_y) in before.into_iter().rev().take(wires_per_box).filter_map(corner) {
                let begin = from_x + WIDTH;
                let from = from_y + HEIGHT / 2;
                let to = y + HEIGHT / 2;
                // An edge that skips columns bends only in the last gap, so it does not curve into another box.
                let bend = x.saturating_sub(COLUMN - WIDTH);
                let middle = usize::midpoint(bend, x);
                let path = format!("M{begin} {from}H{bend}C{middle} {from} {middle} {to} {x} {to}");
                wires.push((path, step.is_reached));
            }
            steps.push(ChainStep { x, y, ..step });
        }
        Self {
            state,
            width: columns.len().saturating_sub(1) * COLUMN + WIDTH + 2,
            height: rows.saturating_sub(1) * ROW + HEIGHT + 2,
            steps,
            hidden_wires: edges - wires.len(),
            wires,
            pager: Pager { parameter: "chain", page: 1, pages: 1 },
        }
    }
}

/// Returns the status icon and detail text of a step.
fn step_status(run: &RunView, step: &StepView, now: Timestamp) -> (StatusIcon, String) {
    let Some(row) = &step.row else {
        if run.status != RunStatus::Running {
            return (StatusIcon::of(Status::Skipped), "not reached".into());
        }
        let has_ended = |task: &&TaskId| {
            let before = run.steps.iter().find(|other| other.task == **task);
            before.and_then(|before| before.row.as_ref()).is_some_and(|row| row.status.is_final())
        };
        let open = step.after.iter().filter(|task| !has_ended(task)).count();
        return (StatusIcon::SOON, format!("waiting for {}", counted(open, "task", "tasks")));
    };
    let lasted = row.duration(now).map(format_duration);
    (StatusIcon::of(row.status), lasted.unwrap_or_default())
}
