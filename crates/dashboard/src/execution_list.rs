//! The list of all executions, with filters by task, status and scheduled time.

use std::collections::BTreeMap;

use actix_web::http::StatusCode;
use askama::Template;
use escapement_domain::execution::state::{Occurrence, Status};
use escapement_domain::identifier::TaskId;
use escapement_service::TaskFilter;
use escapement_service::agents::check_name;
use escapement_service::executions::causes::error_of;
use escapement_service::read_models::{ExecutionPage, ExecutionQuery, ExecutionRow};
use escapement_service::workflows::step_summary::StepSummary;

use super::formatting::{DisplayTime, StatusIcon, counted, format_duration};
use super::frame::{Frame, Page, PageError, Visitor, encoded};
use super::paging::cut_text;
use super::tasks::{WAITING, shortened};

/// Executions per page.
const ROWS: usize = 50;
/// Tasks offered when a name is ambiguous.
const CANDIDATES: usize = 10;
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
    rows: Vec<ListedExecution>,
    newest: Option<String>,
    older: Option<String>,
}

#[derive(Clone, Default, PartialEq, Eq)]
struct Filters {
    task: String,
    host: String,
    status: String,
    from: String,
    to: String,
}

struct StatusChoice {
    value: &'static str,
    label: &'static str,
    statuses: Vec<Status>,
    is_on: bool,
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

impl Filters {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn query(&self) -> String {
        let fields = [("task", &self.task), ("status", &self.status), ("from", &self.from), ("to", &self.to)];
        let query = fields.map(|(name, value)| format!("{name}={}", encoded(value))).join("&");
        if self.host.is_empty() { query } else { format!("{query}&host={}", encoded(&self.host)) }
    }
}

fn status_choices(chosen: &str) -> Vec<StatusChoice> {
    let choice = |value: &'static str, label, statuses: &[Status]| StatusChoice {
        value,
        label,
        statuses: statuses.to_vec(),
        is_on: value == chosen,
    };
    let mut choices = vec![
        choice("", "Any", &[]),
        choice("failures", "Failed, timed out or lost", &Status::FAILURES),
        choice("waiting", "Waiting for any reason", &[Status::Queued, Status::Retrying, Status::Running]),
    ];
    choices.extend(Status::ALL.map(|status| choice(status.name(), StatusIcon::of(status).label, &[status])));
    choices
}

/// The name of a task, or its id if it may be hidden from the user.
pub(crate) fn task_name(visitor: &Visitor, id: TaskId) -> String {
    let name = visitor.call.service.access_service().visible_name(&visitor.caller, id);
    name.unwrap_or_else(
        || if visitor.caller.has_only_grants() { id.to_string() } else { "Deleted task".into() },
    )
}

/// Whether it is a run whose open steps all wait. The API calls that `running`.
fn is_blocked(visitor: &Visitor, row: &ExecutionRow) -> bool {
    row.status == Status::Running && visitor.call.service.task_service().wait_reason(row.id).is_some()
}

pub(crate) fn status_icon(visitor: &Visitor, row: &ExecutionRow) -> StatusIcon {
    if is_blocked(visitor, row) { WAITING } else { StatusIcon::of(row.status) }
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
    let values: BTreeMap<String, serde_json::Value> =
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    let shown = |(name, value): (String, serde_json::Value)| {
        let mut text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        cut_text(&mut text, VALUE_BYTES_MAX);
        (name, text)
    };
    values.into_iter().take(PARAMETERS_MAX).map(shown).collect()
}

/// Finds tasks by id, by name, or else by a part of the name.
async fn find_tasks(visitor: &Visitor, text: &str) -> Result<Vec<TaskId>, PageError> {
    if let Ok(id) = text.parse() {
        return Ok(vec![id]);
    }
    let exact = TaskFilter { name: Some(text.into()), ..TaskFilter::default() };
    for filter in [exact, TaskFilter { search: Some(text.into()), ..TaskFilter::default() }] {
        let found =
            visitor.call.service.task_service().tasks(&visitor.caller, &filter, None, CANDIDATES).await?;
        if !found.items.is_empty() {
            return Ok(found.items.iter().map(|task| task.id).collect());
        }
    }
    Ok(Vec::new())
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let mut text = |name| parameters.text(name).unwrap_or_default().trim().to_owned();
    let mut fields = Filters {
        task: text("task"),
        host: text("host"),
        status: text("status"),
        from: text("from"),
        to: text("to"),
    };
    let mut query = ExecutionQuery { before: parameters.id("before"), ..ExecutionQuery::newest(ROWS) };
    parameters.finish()?;
    let first_page = fields.query();
    let mut errors = Filters::default();
    let read_time = |text: &mut String, error: &mut String| {
        let at = visitor.zone.read(text);
        match at {
            Some(at) => *text = visitor.zone.field(at),
            None if text.is_empty() => {}
            None => *error = format!("“{text}” is not a date and time in {}.", visitor.zone.name()),
        }
        at
    };
    query.from = read_time(&mut fields.from, &mut errors.from);
    query.to = read_time(&mut fields.to, &mut errors.to);
    if query.to.is_some() && query.to <= query.from {
        errors.to = "“To” must be later than “From”.".into();
    }
    if !fields.host.is_empty() && check_name(&fields.host).is_err() {
        errors.host = "This is not the name of a host.".into();
    }
    let mut candidates = Vec::new();
    if !fields.task.is_empty() {
        match find_tasks(&visitor, &fields.task).await?.as_slice() {
            [] => errors.task = "No task has this name.".into(),
            [id] => {
                query.task = Some(*id);
                let name = task_name(&visitor, *id);
                if find_tasks(&visitor, &name).await? == [*id] {
                    fields.task = name;
                }
            }
            several => {
                errors.task = "Several tasks match. Choose one below.".into();
                let link = |id: &TaskId| Filters { task: id.to_string(), ..fields.clone() }.query();
                candidates.extend(several.iter().map(|id| (task_name(&visitor, *id), link(id))));
            }
        }
    }
    let statuses = status_choices(&fields.status);
    let mut found = ExecutionPage::default();
    match statuses.iter().find(|choice| choice.is_on) {
        None => errors.status = format!("There is no status “{}”.", fields.status),
        Some(choice) if errors.is_empty() => {
            let service = &visitor.call.service;
            found = match fields.host.as_str() {
                "" => {
                    service
                        .execution_service()
                        .executions_by_status(&visitor.caller, &query, &choice.statuses)
                        .await?
                }
                host => {
                    service.agent_service().history(&visitor.caller, host, &query, &choice.statuses).await?
                }
            };
            if !choice.statuses.is_empty() {
                let wants_waiting = choice.value == "waiting";
                found.items.retain(|row| {
                    row.status != Status::Running || is_blocked(&visitor, row) == wants_waiting
                });
            }
        }
        Some(_) => {}
    }
    let is_valid = errors.is_empty();
    let headline = match found.items.len() {
        _ if !is_valid => "Executions".into(),
        _ if query.before.is_some() => "Older executions".into(),
        _ if found.next.is_some() => "Latest executions".into(),
        0 => "No executions".into(),
        count => counted(count, "execution", "executions"),
    };
    let of_task = query.task.map(|id| format!(" of {}", task_name(&visitor, id))).unwrap_or_default();
    let page = Executions {
        frame: Frame::new("Executions", "Executions", &visitor),
        headline: format!("{headline}{of_task}"),
        fields,
        errors,
        statuses,
        candidates,
        rows: rows_of(&visitor, &found).await?,
        older: found.next.map(|next| format!("{first_page}&before={next}")),
        newest: query.before.map(|_| first_page),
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
    let detail =
        service.task_service().wait_reason(row.id).or_else(|| steps.text()).unwrap_or_else(|| error_of(row));
    ListedExecution {
        id: row.id.to_string(),
        name: task_name(visitor, row.task),
        number: row
            .number
            .into_iter()
            .map(|number| format!(" #{number}"))
            .chain(row.step_name().or(row.title()).map(|it| format!(" · {}", shortened(it))))
            .collect(),
        icon: status_icon(visitor, row),
        detail: shortened(&visitor.zone.localize(&detail)),
        trigger: trigger_name(row),
        at: visitor.zone.day(escapement_service::agents::history::listed_at(row)),
        duration: row.duration(service.now()).map(format_duration).unwrap_or_default(),
    }
}
