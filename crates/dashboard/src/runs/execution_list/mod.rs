//! The list of all executions, with filters by task, status, scheduled time, parameter and error.

pub(crate) mod filters;

use std::collections::BTreeMap;

use actix_web::http::StatusCode;
use askama::Template;
use escapement_base::identifier::TaskId;
use escapement_domain::executions::filter::ExecutionFilter;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::tasks::parameter_kinds::concealed;
use escapement_security::Permission;
use escapement_service::context::read_models::{ExecutionPage, ExecutionQuery, ExecutionRow};
use escapement_service::runs::executions::causes::error_of;
use escapement_service::runs::workflows::step_summary::StepSummary;

use self::filters::{Filters, ResolvedFilters, StatusChoice, status_choices};
use crate::context::formatting::{DisplayTime, StatusIcon, format_duration, grouped_count};
use crate::context::frame::{Frame, Page, PageError, Visitor};
use crate::context::paging::{cut_text, excerpt, shortened};

/// Executions per page.
const ROWS: usize = 50;
/// A page that counts more executions does not update itself.
pub(crate) const LIVE_COUNT_MAX: u64 = 20_000;
/// The HTML of a title, or of the parameters in its place.
const LABEL_BYTES_MAX: usize = 160;
/// The parameters that are shown with an execution, and the HTML of each value.
const PARAMETERS_MAX: usize = 16;
const VALUE_BYTES_MAX: usize = 200;
pub(crate) const WAITING_STATUSES: [Status; 2] = [Status::Queued, Status::Retrying];

#[derive(Template)]
#[template(path = "executions.html")]
struct Executions {
    frame: Frame,
    headline: String,
    fields: Filters,
    /// The error of each field.
    errors: Filters,
    statuses: Vec<StatusChoice>,
    /// The name and query string of each task that an ambiguous name may mean.
    candidates: Vec<(String, String)>,
    /// The pattern of the selected cause.
    cause: Option<String>,
    /// A search or a large count reads many executions, so its page does not update itself.
    is_still: bool,
    /// The label and path of each button.
    actions: Vec<(&'static str, String)>,
    rows: Vec<ListedExecution>,
    newest: Option<String>,
    older: Option<String>,
}

pub(crate) struct ListedExecution {
    pub(crate) id: String,
    pub(crate) name: String,
    /// Its number, step and title, with a leading space.
    pub(crate) number: String,
    pub(crate) icon: StatusIcon,
    pub(crate) detail: String,
    pub(crate) trigger: &'static str,
    pub(crate) at: DisplayTime,
    pub(crate) duration: String,
}

/// The name of a task, or its id if it may be hidden from the user.
pub(crate) fn task_name(visitor: &Visitor, id: TaskId) -> String {
    let name = visitor.call.service.visible_name(&visitor.caller, id);
    let deleted = || visitor.call.service.task_service().visible_name_of_deleted(&visitor.caller, id);
    name.or_else(|| Some(format!("{} (deleted)", deleted()?))).unwrap_or_else(|| {
        if visitor.caller.has_only_grants() { id.to_string() } else { "Deleted task".into() }
    })
}

/// Whether it is a run whose open steps all wait. The API calls that `running`.
fn is_blocked(visitor: &Visitor, row: &ExecutionRow) -> bool {
    row.status == Status::Running && visitor.call.service.task_service().has_wait_reason(row.id)
}

pub(crate) fn status_icon(visitor: &Visitor, row: &ExecutionRow) -> StatusIcon {
    if is_blocked(visitor, row) { StatusIcon::WAITING } else { StatusIcon::of(row.status) }
}

pub(crate) fn trigger_name(row: &ExecutionRow) -> &'static str {
    match row.occurrence {
        Occurrence::Scheduled(_) | Occurrence::Moved(_) => "Schedule",
        Occurrence::Manual(_) => "Manual",
        Occurrence::Backfill { .. } => "Backfill",
        Occurrence::Event(_) => "Event",
        Occurrence::After { .. } | Occurrence::Joined { .. } => "Chain",
        Occurrence::Monitor { .. } => "Monitor",
        Occurrence::Step { .. } => "Workflow",
        Occurrence::Timer { .. } => "Timer",
        Occurrence::Called { .. } => "Call",
    }
}

/// The beginnings of the values with which an execution was started.
pub(crate) fn parameter_values(row: &ExecutionRow) -> Vec<(String, String)> {
    let text = row.binding.as_ref().and_then(|binding| binding.parameters.as_ref()?.text());
    text.map(value_excerpts).unwrap_or_default()
}

/// The beginnings of the first values in a JSON object of parameters, with secret ones masked.
pub(crate) fn value_excerpts(text: &str) -> Vec<(String, String)> {
    let values: BTreeMap<String, serde_json::Value> =
        serde_json::from_str(&concealed(text)).unwrap_or_default();
    let shown = |(name, value): (String, serde_json::Value)| {
        let file_name = value.get("upload").and(value["name"].as_str());
        let mut text = value.as_str().or(file_name).map_or_else(|| value.to_string(), str::to_owned);
        cut_text(&mut text, VALUE_BYTES_MAX);
        (name, text)
    };
    values.into_iter().take(PARAMETERS_MAX).map(shown).collect()
}

/// An execution's number, and its step, title or else parameters, with a leading space.
pub(crate) fn label_of(row: &ExecutionRow) -> String {
    let mut title = match row.step_name().or(row.title()) {
        Some(title) => title.to_owned(),
        None => parameter_values(row).iter().map(|(name, value)| format!("{name}={value} ")).collect(),
    };
    cut_text(&mut title, LABEL_BYTES_MAX);
    let number = row.number.map(|number| format!(" #{number}")).unwrap_or_default();
    if title.is_empty() { number } else { format!("{number} · {}", title.trim_end()) }
}

/// Whether the user may retry and cancel the executions of a task, or else of some tasks.
pub(crate) async fn may_operate(visitor: &Visitor, task: Option<TaskId>) -> bool {
    let Some(id) = task else { return visitor.caller.may_on_some_tasks(Permission::OperateTasks).is_ok() };
    visitor
        .call
        .service
        .task_service()
        .task(&visitor.caller, id)
        .await
        .is_ok_and(|task| visitor.may_operate(&task))
}

/// The pattern of a filter's cause, if an execution still has it.
pub(crate) async fn cause_text(
    visitor: &Visitor,
    filter: &ExecutionFilter,
) -> Result<Option<String>, PageError> {
    if filter.cause.is_none() {
        return Ok(None);
    }
    let executions = visitor.call.service.execution_service();
    let Some(example) = executions.search(&visitor.caller, filter, None, 1).await?.items.pop() else {
        return Ok(None);
    };
    Ok(Some(excerpt(executions.cause_pattern(&visitor.caller, &example).await?)))
}

/// The buttons that apply to the executions that a filter selects.
fn actions(exact: &Filters, filter: &ExecutionFilter, may_operate: bool) -> Vec<(&'static str, String)> {
    let has_failures = filter.statuses.iter().all(|status| status.is_failure());
    let has_open = filter.statuses.iter().all(|status| !status.is_final());
    let [retry, cancel] = if filter.statuses.is_empty() {
        ["Retry all failed…", "Cancel all unfinished…"]
    } else {
        ["Retry all…", "Cancel all…"]
    };

    let mut actions = Vec::new();
    if has_failures && filter.task.is_some() {
        actions.push(("Failures by cause", format!("/failures?task={}", exact.task)));
    }
    if may_operate && exact.host.is_empty() && !exact.is_empty() {
        actions.extend(has_failures.then(|| (retry, format!("/bulk/retry?{}", exact.query()))));
        actions.extend(has_open.then(|| (cancel, format!("/bulk/cancel?{}", exact.query()))));
    }
    actions
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let mut fields = Filters::read(&mut parameters);
    let before = parameters.id("before");
    parameters.finish()?;
    let ResolvedFilters { filter, exact, errors, candidates } = fields.resolve(&visitor).await?;
    let is_valid = errors.is_empty();

    let service = &visitor.call.service;
    let found = match fields.host.as_str() {
        _ if !is_valid => ExecutionPage::default(),
        "" => service.execution_service().search(&visitor.caller, &filter, before, ROWS).await?,
        host => {
            let ExecutionFilter { task, from, to, .. } = filter;
            let query = ExecutionQuery { task, from, to, before, ..ExecutionQuery::newest(ROWS) };
            let mut page =
                service.agent_service().history(&visitor.caller, host, &query, &filter.statuses).await?;
            page.items.retain(|row| service.execution_service().matches_blocked(&filter, row.id));
            page
        }
    };

    let mut count = 0;
    let headline = match (before, found.next) {
        _ if !is_valid => "Executions".into(),
        (None, None) if found.items.is_empty() => "No executions".into(),
        (None, None) => grouped_count(found.items.len(), "execution", "executions"),
        _ if fields.host.is_empty() && !fields.is_empty() => {
            count = service.execution_service().count(&visitor.caller, &filter).await?;
            grouped_count(count, "execution", "executions")
        }
        (Some(_), _) => "Older executions".into(),
        (None, _) => "Latest executions".into(),
    };
    let of_task = filter.task.map(|id| format!(" of {}", task_name(&visitor, id))).unwrap_or_default();
    let has_matches = !found.items.is_empty() || found.next.is_some();
    let page = Executions {
        frame: Frame::new("Executions", "Executions", &visitor),
        headline: format!("{headline}{of_task}"),
        fields,
        errors,
        statuses: status_choices(),
        candidates,
        cause: cause_text(&visitor, &filter).await?.or(filter.cause.map(|cause| cause.to_string())),
        is_still: filter.is_search() || count > LIVE_COUNT_MAX,
        actions: actions(&exact, &filter, has_matches && may_operate(&visitor, filter.task).await),
        rows: rows_of(&visitor, &found).await?,
        older: found.next.map(|next| format!("{}&before={next}", exact.query())),
        newest: before.map(|_| exact.query()),
    };
    Ok(visitor
        .render_with_status(if is_valid { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY }, &page))
}

pub(crate) async fn rows_of(
    visitor: &Visitor,
    page: &ExecutionPage,
) -> Result<Vec<ListedExecution>, PageError> {
    let summaries =
        visitor.call.service.workflow_service().step_summaries(&visitor.caller, &page.items).await?;
    Ok(page.items.iter().zip(&summaries).map(|(row, steps)| listed(visitor, row, steps)).collect())
}

fn listed(visitor: &Visitor, row: &ExecutionRow, steps: &StepSummary) -> ListedExecution {
    let service = &visitor.call.service;
    let detail = service
        .task_service()
        .wait_reason(&visitor.caller, row.id)
        .or_else(|| steps.text())
        .unwrap_or_else(|| error_of(visitor.names(), row));
    ListedExecution {
        id: row.id.to_string(),
        name: task_name(visitor, row.task),
        number: label_of(row),
        icon: status_icon(visitor, row),
        detail: shortened(&visitor.zone.localize(&detail)),
        trigger: trigger_name(row),
        at: visitor.zone.day(escapement_service::workers::agents::history::listed_at(row)),
        duration: row.duration(service.now()).map(format_duration).unwrap_or_default(),
    }
}
