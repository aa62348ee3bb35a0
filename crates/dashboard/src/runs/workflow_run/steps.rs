//! The steps of a run as a timeline, with the items of one matrix.

use escapement_api::problem::Problem;
use escapement_api::request::Parameters;
use escapement_base::timestamp::Span;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_responses::workflows::steps::host_reason;
use escapement_service::context::error::RecordedDecision;
use escapement_service::context::read_models::ExecutionRow;
use escapement_service::runs::executions::causes::error_of;
use escapement_service::runs::workflows::steps::WorkflowStep;

use super::Run;
use super::timeline::{Bar, TimeAxis};
use crate::context::formatting::{StatusIcon, counted, counted_status, format_duration};
use crate::context::frame::encoded;
use crate::context::paging::excerpt;
use crate::runs::execution::item_name;

const ITEMS_PER_PAGE: usize = 50;
const STEPS_PER_PAGE: usize = 40;
/// Shorter waits are drawn, but not mentioned.
const WAIT_MIN: Span = Span(5_000);

/// Which items of which matrix a page lists.
pub(super) struct ItemFilter {
    step: Option<String>,
    status: Option<Status>,
    /// The position of the first item.
    start: u32,
    /// A step that the page must show.
    around: Option<String>,
}

impl ItemFilter {
    pub(super) fn read(parameters: &mut Parameters) -> Self {
        let start = parameters.number("start", 0..=u64::from(u32::MAX));
        Self {
            step: parameters.text("step"),
            around: parameters.text("around"),
            status: parameters.choice("status", &Status::ALL.map(|status| (status.name(), status))),
            start: start.and_then(|start| u32::try_from(start).ok()).unwrap_or(0),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.step.is_none()
    }
}

pub(super) struct StepList {
    pub(super) summary: String,
    /// The labels at the middle and the end of the time axis.
    pub(super) axis: [String; 2],
    pub(super) steps: Vec<(StepLine, Option<ItemList>)>,
    /// The pages of a large workflow: address, label, and whether it is the current one.
    pub(super) pages: Vec<(String, String, bool)>,
}

/// One step or matrix item.
pub(super) struct StepLine {
    /// The page on which it is selected, or its items are listed. A step that was not reached has none.
    pub(super) page: Option<String>,
    pub(super) name: String,
    pub(super) description: String,
    pub(super) tag: String,
    pub(super) icon: StatusIcon,
    pub(super) bars: Vec<Bar>,
    pub(super) duration: String,
    /// Why it has its status, who decided it, or the counts of its items.
    pub(super) detail: String,
    pub(super) is_selected: bool,
    pub(super) is_finally: bool,
}

/// Some items of a matrix.
pub(super) struct ItemList {
    /// The filters by status: address, label, and whether it is the current one.
    pub(super) tabs: Vec<(String, String, bool)>,
    /// Each item, with the address of the page that starts with it.
    pub(super) items: Vec<(StepLine, String)>,
    /// The address of the next items.
    pub(super) next: Option<String>,
}

impl StepList {
    /// Moves half of the listed items to the next page. Returns false if there are too few.
    pub(super) fn shrink(&mut self) -> bool {
        let list = self.steps.iter_mut().find_map(|(_, list)| list.as_mut());
        let Some(list) = list.filter(|list| list.items.len() > 1) else { return false };
        list.next = list.items.drain(list.items.len() / 2..).next().map(|(_, address)| address);
        true
    }

    /// Beside a grid, hosts are listed only on request.
    pub(super) fn of(run: &Run<'_>, filter: &ItemFilter, has_grid: bool) -> Result<Self, Problem> {
        let all = &run.view.steps;
        let selected = run.selected.as_ref().and_then(|row| row.step_name());
        let listed = match &filter.step {
            Some(name) => {
                Some(run.view.step(name).ok_or_else(|| Problem::not_found("the run has no such step"))?)
            }
            None => all
                .iter()
                .filter(|step| !(step.items.is_empty() || has_grid && step.is_on_each_host()))
                .min_by_key(|step| Some(&*step.name) != selected),
        };
        let focus = filter.around.as_deref().or(filter.step.as_deref()).or(selected);
        let current = all.iter().position(|step| Some(&*step.name) == focus).unwrap_or(0) / STEPS_PER_PAGE;
        let pages = all.chunks(STEPS_PER_PAGE).enumerate().map(|(number, steps)| {
            let before = number * STEPS_PER_PAGE;
            let address = format!("/executions/{}?around={}", run.view.row.id, encoded(&steps[0].name));
            (address, format!("Steps {} to {}", before + 1, before + steps.len()), number == current)
        });
        let axis = TimeAxis::of(run);
        let line = |step: &WorkflowStep| {
            let is_listed = listed.is_some_and(|listed| listed.position == step.position);
            (step_line(run, &axis, step), is_listed.then(|| item_list(run, &axis, step, filter)))
        };
        let count = |status| (status, all.iter().filter(|step| step.status == Some(status)).count());
        let counts = Status::ALL.into_iter().map(count).filter(|(_, count)| *count > 0);
        Ok(Self {
            summary: counts.map(counted_status).collect::<Vec<_>>().join(", "),
            axis: [Span(axis.length.0 / 2), axis.length].map(format_duration),
            steps: all.iter().skip(current * STEPS_PER_PAGE).take(STEPS_PER_PAGE).map(line).collect(),
            pages: pages.collect(),
        })
    }
}

/// The query of a page of a step's items, followed by `&`.
fn items_query(step: &WorkflowStep, status: Option<Status>, start: u32) -> String {
    let status = status.map(|status| format!("status={}&", status.name())).unwrap_or_default();
    let start = if start > 0 { format!("start={start}&") } else { String::new() };
    format!("step={}&{status}{start}", encoded(&step.name))
}

pub(super) fn items_address(
    run: &Run<'_>,
    step: &WorkflowStep,
    status: Option<Status>,
    start: u32,
) -> String {
    format!(
        "/executions/{}?{}#items",
        run.view.row.id,
        items_query(step, status, start).trim_end_matches('&')
    )
}

/// Why an execution has its status, who decided it, or how long it waited.
pub(super) fn explain(run: &Run<'_>, row: &ExecutionRow) -> String {
    if let Occurrence::Step { step, .. } = row.occurrence
        && let Some(skip) = run.view.row.workflow.as_ref().and_then(|workflow| workflow.skip_of(step))
    {
        return skip;
    }

    let is_approval = row.attempts.is_empty();
    let decision = row.result_text().filter(|_| is_approval).and_then(|text| serde_json::from_str(text).ok());
    let waits =
        || run.visitor.call.service.execution_service().standing(&run.visitor.caller, row.id)?.waiting_for;
    let waited = row.fired_at.zip(row.started_at).map(|(fired, started)| started.since(fired));
    let text = match (decision, &row.progress) {
        (Some(RecordedDecision { approver, decision, decided_at, comment, parameters, .. }), _) => {
            let values = parameters
                .map(|it| format!(" with {}", crate::context::paging::excerpt(it.get().to_owned())));
            let comment = comment.map(|comment| format!(": “{comment}”")).unwrap_or_default();
            format!("{approver} {decision} it on {decided_at}{}{comment}", values.unwrap_or_default())
        }
        _ if row.is_unreachable() => host_reason(row).unwrap_or_default(),
        (_, Some(progress)) if row.status == Status::Running => {
            format!("{} % {}", progress.percent, progress.message)
        }
        _ if !row.status.is_final() => waits().unwrap_or_default(),
        _ if row.status != Status::Succeeded => error_of(run.visitor.names(), row),
        _ if row.retries() > 0 => format!("Succeeded in attempt {}.", row.attempt),
        _ => waited
            .filter(|it| *it >= WAIT_MIN)
            .map(|it| format!("Waited {}.", format_duration(it)))
            .unwrap_or_default(),
    };
    excerpt(run.visitor.zone.localize(&text))
}

pub(super) fn icon_of(run: &Run<'_>, row: &ExecutionRow) -> StatusIcon {
    let icon = StatusIcon::of(row.status);
    if run.awaits_approval(row) { StatusIcon { label: "Needs approval", ..icon } } else { icon }
}

fn execution_line(run: &Run<'_>, axis: &TimeAxis, row: &ExecutionRow, query: &str) -> StepLine {
    let open_for = || Some(format_duration(row.finished_at?.since(row.fired_at?)));
    StepLine {
        page: Some(run.selecting(query, row)),
        name: excerpt(item_name(row).unwrap_or_default()),
        description: String::new(),
        tag: if row.callee().is_some() { "call".into() } else { String::new() },
        icon: icon_of(run, row),
        bars: axis.bars(row),
        duration: match row.status {
            Status::Skipped => "skipped".into(),
            _ if row.attempt == 0 => open_for().unwrap_or_default(),
            _ => run.duration(row),
        },
        detail: explain(run, row),
        is_selected: run.is_selected(row),
        is_finally: false,
    }
}

fn step_line(run: &Run<'_>, axis: &TimeAxis, step: &WorkflowStep) -> StepLine {
    let planned = run.plan.as_ref().and_then(|plan| plan.steps.get(usize::from(step.position)));
    let is_finally = planned.is_some_and(|planned| planned.step.is_finally);
    let mut line = match &step.row {
        Some(row) => execution_line(run, axis, row, ""),
        None => matrix_line(run, axis, step),
    };
    if is_finally {
        line.tag = "finally".into();
    }
    if planned.is_some_and(|planned| planned.step.options.allows_failure) {
        line.tag += if line.tag.is_empty() { "may fail" } else { ", may fail" };
    }
    let description =
        planned.map(|planned| excerpt(planned.step.options.description.clone())).unwrap_or_default();
    StepLine { name: step.name.to_string(), description, is_finally, ..line }
}

/// The line of a step that has no execution of its own: a matrix, or one that was not reached.
fn matrix_line(run: &Run<'_>, axis: &TimeAxis, step: &WorkflowStep) -> StepLine {
    let is_run_open = !run.view.row.status.is_final();
    let unreached = if is_run_open { StatusIcon::SOON } else { StatusIcon::of(Status::Skipped) };
    let from = step.rows().filter_map(|row| row.fired_at).min();
    let to = step
        .rows()
        .filter_map(|row| row.finished_at)
        .max()
        .filter(|_| step.status.is_some_and(Status::is_final));
    let mut counts: Vec<String> = step.counts().into_iter().map(counted_status).collect();
    counts.extend((step.not_started() > 0).then(|| format!("{} not started", step.not_started())));
    let (one, many) = if step.is_on_each_host() { ("host", "hosts") } else { ("item", "items") };
    let bars = from.map(|from| axis.bar("m-span", from, to));
    // The bar leaves out the time before a retry.
    let lasted = bars.as_ref().map(|bar| Span((bar.width * axis.length.0 as f64 / 100.0).round() as u64));
    StepLine {
        page: step.status.map(|_| items_address(run, step, None, 0)),
        name: String::new(),
        description: String::new(),
        tag: step.total.map(|total| counted(total as usize, one, many)).unwrap_or_default(),
        icon: step.status.map_or(unreached, StatusIcon::of),
        bars: bars.into_iter().collect(),
        duration: lasted.map(format_duration).unwrap_or_default(),
        detail: match step.status {
            Some(_) => counts.join(", "),
            None if is_run_open && !step.needs.is_empty() => {
                excerpt(format!("After {}.", step.needs.join(" and ")))
            }
            None => String::new(),
        },
        is_selected: false,
        is_finally: false,
    }
}

fn item_list(run: &Run<'_>, axis: &TimeAxis, step: &WorkflowStep, filter: &ItemFilter) -> ItemList {
    let is_long = step.items.len() > ITEMS_PER_PAGE;
    // A long matrix opens at the selected item, among those with its status.
    let selected =
        step.items.iter().find(|(_, row)| run.is_selected(row)).filter(|_| is_long && filter.is_empty());
    let (status, start) =
        selected.map_or((filter.status, filter.start), |(item, row)| (Some(row.status), *item));
    let tab = |only, label| (items_address(run, step, only, 0), label, only == status);
    let by_status = step.counts().into_iter().map(|counted| tab(Some(counted.0), counted_status(counted)));
    let tabs = std::iter::once(tab(None, "All".to_owned())).chain(by_status);
    let mut rows = step.items.range(start..).filter(|(_, row)| status.is_none_or(|only| only == row.status));
    let query = items_query(step, status, start);
    let item = |(index, row): (&u32, &std::sync::Arc<ExecutionRow>)| {
        (execution_line(run, axis, row, &query), items_address(run, step, status, *index))
    };
    ItemList {
        tabs: tabs.filter(|_| is_long || status.is_some()).collect(),
        items: rows.by_ref().take(ITEMS_PER_PAGE).map(item).collect(),
        next: rows.next().map(|(index, _)| items_address(run, step, status, *index)),
    }
}
