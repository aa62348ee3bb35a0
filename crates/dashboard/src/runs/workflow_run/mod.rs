//! The page of a workflow's run: its steps or hosts, and the selected one beside them.

mod grid;
mod host_groups;
mod pane;
pub(crate) mod retry;
mod rollout;
mod steps;
mod timeline;

use std::sync::Arc;

use askama::Template;
use escapement_api::problem::Problem;
use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::state::Status;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::Plan;
use escapement_service::context::read_models::ExecutionRow;
use escapement_service::runs::executions::causes::allows_failure;
use escapement_service::runs::workflows::clean_up::CleanUp;
use escapement_service::runs::workflows::later_runs::LaterRun;
use escapement_service::runs::workflows::steps::{WorkflowStep, WorkflowView};
use escapement_service::{Consistency, LargeRead};

use self::grid::Grid;
use self::host_groups::{HostFacts, HostGroups};
use self::pane::Pane;
use self::rollout::RolloutChart;
use self::steps::{ItemFilter, StepList};
use super::chain::Chain;
use super::execution::history::ExecutionHistory;
use super::execution::{DELETED_TASK, business_date, is_extra, narrowed_hosts, state};
use super::execution_list::{parameter_values, status_icon, trigger_name};
use crate::context::formatting::{DisplayTime, StatusIcon, counted, format_duration};
use crate::context::frame::{Frame, Page, Visitor};
use crate::context::paging::{excerpt, shrunk};

/// The matrix items of a run whose page needs little memory.
const SMALL_RUN_ITEMS_MAX: usize = 1_000;

/// The waiting approvals that get a button.
const APPROVALS_MAX: usize = 5;

#[derive(Template)]
#[template(path = "workflow_run.html")]
struct RunPage {
    frame: Frame,
    id: ExecutionId,
    task: Option<String>,
    name: String,
    /// `#412`, or empty.
    number: String,
    title: String,
    icon: StatusIcon,
    state: String,
    /// The steps that did not succeed, if it did.
    step_summary: Option<String>,
    /// Its longest wait.
    first_cause: Option<String>,
    started: DisplayTime,
    /// Each label with its value, and the path to which that links.
    facts: Vec<(&'static str, String, Option<String>)>,
    parameters: Vec<(String, String)>,
    /// The page and the step's name of each approval that waits.
    approvals: Vec<(String, String)>,
    /// The label of the button that retries the run.
    retry: Option<String>,
    clean_up: Option<CleanUp>,
    later_run: Option<LaterRun>,
    needs_force: bool,
    may_cancel: bool,
    may_edit: bool,
    has_tests: bool,
    test_notes: crate::runs::test_results::TestNotes,
    /// Whether a step has named the cases that a retry could repeat.
    has_failed_cases: bool,
    chart: Option<RolloutChart>,
    hosts: Option<HostGroups>,
    grid: Option<Grid>,
    steps: Option<StepList>,
    pane: Option<Pane>,
    history: ExecutionHistory,
    is_full: bool,
    chain: Option<Chain>,
}

impl RunPage {
    fn shrink(&mut self) -> bool {
        self.steps.as_mut().is_some_and(StepList::shrink)
            || self.hosts.as_mut().is_some_and(HostGroups::shrink)
            || self.chart.take().is_some()
            || self.pane.as_mut().is_some_and(|pane| pane.log.shrink())
    }

    fn address(&self, query: &str) -> String {
        format!("/executions/{}{query}", self.id)
    }
}

/// A run as the parts of its page need it.
struct Run<'a> {
    visitor: &'a Visitor,
    view: WorkflowView,
    /// Absent if its definition was pruned.
    plan: Option<Arc<Plan>>,
    selected: Option<Arc<ExecutionRow>>,
}

impl Run<'_> {
    fn rows(&self) -> impl Iterator<Item = &Arc<ExecutionRow>> {
        self.view.steps.iter().flat_map(WorkflowStep::rows)
    }

    fn awaits_approval(&self, row: &ExecutionRow) -> bool {
        row.status == Status::Queued && self.visitor.call.service.workflow_service().awaits_approval(row.id)
    }

    fn allows_failure(&self, row: &ExecutionRow) -> bool {
        allows_failure(self.plan.as_deref(), row)
    }

    /// Whether a retry would repeat an execution whose failed cases are known.
    fn has_failed_cases(&self) -> bool {
        self.rows().any(|row| {
            row.status != Status::Succeeded && row.retry_items.is_some() && !self.allows_failure(row)
        })
    }

    /// The first failure that is not allowed, else what is running, else an allowed failure, else what ended last.
    fn default_selection(&self) -> Option<&Arc<ExecutionRow>> {
        let failures = self.rows().filter(|row| row.status.is_failure());
        let failed = failures.min_by_key(|row| (self.allows_failure(row), row.finished_at));
        let open = || self.rows().filter(|row| !row.status.is_final()).min_by_key(|row| row.attempt == 0);
        let urgent = failed.filter(|row| !self.allows_failure(row)).or_else(open);
        urgent.or(failed).or_else(|| self.rows().max_by_key(|row| (row.attempt > 0, row.finished_at)))
    }

    fn is_selected(&self, row: &ExecutionRow) -> bool {
        self.selected.as_ref().is_some_and(|selected| selected.id == row.id)
    }

    /// The only step of a task that runs on each host.
    fn hosts_step(&self) -> Option<&WorkflowStep> {
        let [step] = &self.view.steps[..] else { return None };
        Some(step).filter(|step| step.is_on_each_host() && *step.name == *Definition::HOSTS_STEP)
    }

    /// The address of this page with an execution selected. `query` is empty or ends with `&`.
    fn selecting(&self, query: &str, row: &ExecutionRow) -> String {
        format!("/executions/{}?{query}select={}#output", self.view.row.id, row.id)
    }

    fn duration(&self, row: &ExecutionRow) -> String {
        row.duration(self.visitor.call.service.now()).map(format_duration).unwrap_or_default()
    }

    fn facts(&self) -> Vec<(&'static str, String, Option<String>)> {
        let row = &self.view.row;
        let requesters = row.calling_run().is_none().then(|| Vec::from_iter(row.requesters()).join(", "));
        let hosts =
            self.hosts_step().and(self.plan.as_ref()).and_then(|plan| plan.steps.first()?.each_host.as_ref());
        let selector = hosts.map(|hosts| {
            let labels = hosts.selector.labels.iter().map(|(name, value)| format!("{name}={value}"));
            labels.chain(hosts.selector.names.iter().map(ToString::to_string)).collect::<Vec<_>>().join(", ")
        });
        let history = self.view.task_name.as_ref().map(|_| format!("/tasks/{}/history", row.task));
        let extra =
            if is_extra(row) { "Counts for no verdict, join, wait, watermark or incident" } else { "" };
        let facts = [
            ("Started by", excerpt(requesters.unwrap_or_default()), None),
            ("Trigger", trigger_name(row).into(), row.calling_run().map(|run| format!("/executions/{run}"))),
            ("Business date", business_date(row).map(|date| date.to_string()).unwrap_or_default(), None),
            ("Extra run", extra.into(), None),
            ("Duration", self.duration(row), None),
            ("Hosts", excerpt(selector.unwrap_or_default()), None),
            ("Narrowed to", excerpt(narrowed_hosts(row).unwrap_or_default()), None),
            ("Definition", format!("Version {}", row.task_version), history),
        ];
        facts.into_iter().filter(|(_, value, _)| !value.is_empty()).collect()
    }

    fn retry_label(&self) -> String {
        let Some(step) = self.hosts_step() else { return "Retry run".into() };
        let remaining =
            step.not_started() + step.rows().filter(|row| row.status != Status::Succeeded).count();
        format!("Retry on {}", counted(remaining, "remaining host", "remaining hosts"))
    }
}

/// Shows the run of a workflow.
pub(crate) async fn show(mut visitor: Visitor, row: &ExecutionRow) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let filter = ItemFilter::read(&mut parameters);
    let selected: Option<ExecutionId> = parameters.id("select");
    let attempt = crate::runs::execution::log::requested_attempt(&mut parameters);
    let is_full = parameters.flag("full");
    // The history and the grid read their own page numbers.
    let is_grid_paged = parameters.text(grid::PAGE_PARAMETER).is_some();
    parameters.text("history");
    let chain_page = Chain::requested_page(&mut parameters);
    parameters.finish()?;
    // The row was read linearizably, so local reads are fresh enough.
    visitor.caller.consistency = Consistency::Local;
    let (visitor, service, caller) = (&visitor, &visitor.call.service, &visitor.caller);
    let turn = service.take_turn(caller, LargeRead::Run).await;
    let view = service.workflow_service().workflow_run(caller, row.id).await?;
    let view = view.ok_or_else(|| Problem::not_found("the run has been removed"))?;
    // The rest may wait for the output of another node, so a small run lets the next page go ahead.
    let _turn =
        (view.steps.iter().map(|step| step.items.len()).sum::<usize>() > SMALL_RUN_ITEMS_MAX).then_some(turn);
    let row = view.row.clone();
    let mut run =
        Run { visitor, view, plan: service.workflow_service().plan_of(&row).await?, selected: None };
    // A retry replaces executions, so a link may name one that no longer counts.
    let selected =
        run.rows().find(|row| Some(row.id) == selected).or_else(|| run.default_selection()).cloned();
    run.selected = selected;
    let may_operate = service.execution_service().may_control(caller, &row).is_ok();
    let task = service.task_service().task(caller, row.task).await.ok();
    let needs_force = row.skip_reason().is_some_and(|reason| reason.is_condition());
    let may_retry = may_operate
        && (!needs_force || caller.may_operate_task(task.as_ref()).is_ok())
        && row.status.is_final()
        && task.is_some()
        && row.calling_run().is_none();
    let name = run.view.task_name.clone().unwrap_or_else(|| DELETED_TASK.into());
    let number = row.number.map(|number| format!("#{number}")).unwrap_or_default();
    let hosts_step = run.hosts_step().filter(|_| filter.is_empty());
    let host_facts = HostFacts::read(&run).await?;
    let mut approvals = match row.status {
        Status::Running => service.workflow_service().waiting_approvals(caller).await?,
        _ => Vec::new(),
    };
    approvals.retain(|approval| approval.waiting_runs().any(|(run, _)| run == row.id));
    let grid = Grid::of(&run, is_grid_paged);
    let page = RunPage {
        frame: Frame::new("Executions", format!("{name} {number}").trim_end(), visitor),
        id: row.id,
        task: task.as_ref().map(|task| task.id.to_string()),
        title: row.title().unwrap_or(&name).to_owned(),
        name,
        number,
        icon: status_icon(visitor, &row),
        state: excerpt(visitor.zone.localize(&state(visitor, &row, None))),
        started: visitor.zone.day(row.started_at.unwrap_or(row.scheduled_at)),
        step_summary: service.workflow_service().step_summary_text(caller, &row).await,
        first_cause: service.delay_service().first_cause(caller, &row).await,
        facts: run.facts(),
        parameters: parameter_values(&row),
        approvals: approvals
            .iter()
            .take(APPROVALS_MAX)
            .map(|it| (format!("/approvals/{}", it.id), it.step.to_string()))
            .collect(),
        retry: (may_retry && row.status != Status::Succeeded).then(|| run.retry_label()),
        clean_up: service.workflow_service().clean_up_of(caller, &run.view).await.filter(|_| may_retry),
        later_run: service.workflow_service().later_run_of(&run.view).await,
        needs_force,
        may_cancel: may_operate && !row.status.is_final(),
        may_edit: task.is_some_and(|task| caller.may_change_task(&task).is_ok()),
        has_tests: service.test_result_service().may_have_results(caller, &row),
        test_notes: crate::runs::test_results::notes(visitor, &row).await,
        has_failed_cases: run.has_failed_cases(),
        chart: hosts_step.and_then(|step| RolloutChart::of(&run, step)),
        hosts: match hosts_step {
            Some(step) => Some(HostGroups::of(&run, step, &host_facts).await),
            None => None,
        },
        steps: hosts_step.is_none().then(|| StepList::of(&run, &filter, grid.is_some())).transpose()?,
        grid,
        pane: Pane::of(&run, attempt, may_retry, &host_facts).await?,
        history: ExecutionHistory::of(visitor, &row, is_full).await,
        is_full,
        chain: Chain::of(visitor, &row, chain_page).await?,
    };
    Ok(visitor.show(&shrunk(page, RunPage::shrink)))
}
