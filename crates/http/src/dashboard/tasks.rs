//! The task list and the page of one task.

use actix_web::web::Form;
use askama::Template;
use escapement_audit::definition_json;
use escapement_documents::tasks::{defaults, minimal_fields};
use escapement_domain::deadline::{Deadline, DeadlineRule};
use escapement_domain::execution::state::Status;
use escapement_domain::identifier::TaskId;
use escapement_domain::schedule::DisplayedInstant;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::trigger::Trigger;
use escapement_domain::timestamp::Timestamp;
use escapement_domain::words::Words as _;
use escapement_formats::json;
use escapement_service::read_models::{ExecutionQuery, ExecutionRow};
use escapement_service::schedules::occurrence_input::pause_terms;
use escapement_service::tasks::redaction::conceal_json;
use escapement_service::{TaskFilter, TaskState, TaskView};
use serde::Deserialize;
use serde_json::Value;

use super::csv::{optional_cell, pages};
use super::formatting::{DisplayTime, StatusIcon, counted, format_duration};
use super::frame::{Frame, Page, PageError, Visitor, encoded, see_other};
use super::monitor::MonitorSection;
use super::now::why;
use super::zone::Zone;
use crate::problem::Problem;
use crate::request::Parameters;

/// Tasks per page.
const ROWS: usize = 50;
/// Tasks read per batch for the CSV.
const CSV_PAGE: usize = 1_000;
const CSV_HEAD: &str =
    "task_id,task,state,schedule,labels,owner,next_fire_at,last_status,last_finished_at,failures_in_a_row";
/// Executions shown as marks in a row.
const MARKED: usize = 20;
/// Executions and upcoming fires on a task's page.
const EXECUTIONS: usize = 30;
const FIRES: usize = 5;
/// The width of a mark, including the gap after it.
const MARK_WIDTH: usize = 6;

#[derive(Template)]
#[template(path = "tasks.html", config = "src/dashboard/askama.toml")]
struct Tasks {
    frame: Frame,
    headline: String,
    may_create: bool,
    search: String,
    csv: String,
    /// Each filter: its name, its query, and whether it is on.
    filters: Vec<(&'static str, String, bool)>,
    rows: Vec<TaskRow>,
    next: Option<String>,
}

struct TaskRow {
    id: String,
    name: String,
    labels: String,
    icon: Option<StatusIcon>,
    schedule: String,
    marks: Marks,
    next: Result<DisplayTime, &'static str>,
}

/// The latest executions, oldest first, as SVG paths: succeeded, failed, unfinished, and skipped or
/// cancelled.
struct Marks {
    title: String,
    succeeded: String,
    failed: String,
    open: String,
    skipped: String,
}

#[derive(Template)]
#[template(path = "task.html", config = "src/dashboard/askama.toml")]
struct TaskPage {
    frame: Frame,
    id: String,
    name: String,
    description: String,
    deadline: String,
    loan: String,
    icon: Option<StatusIcon>,
    state: String,
    schedule: String,
    /// Each upcoming fire in the schedule's time zone, with a note.
    next: Vec<(DisplayTime, String)>,
    monitor: Option<MonitorSection>,
    steps: Vec<super::task_steps::DefinedStep>,
    runs: Vec<ExecutionListRow>,
    definition: String,
    /// The label of the button that starts the task. A scheduled monitor has none, because a start would make it
    /// expect a ping that its job does not send.
    run_label: Option<&'static str>,
    may_operate: bool,
    may_change: bool,
    has_tests: bool,
    is_paused: bool,
    /// The time that the user asked about, and its explanation.
    requested_time: String,
    explanation: String,
}

struct ExecutionListRow {
    id: String,
    icon: StatusIcon,
    at: DisplayTime,
    lasted: String,
    why: String,
}

/// Returns the search text as typed, and the resulting filter.
fn read_filter(parameters: &mut Parameters) -> (String, TaskFilter) {
    let search = parameters.text("name").unwrap_or_default();
    let state = parameters.choice("state", TaskState::WORDS);
    let label = search.split_once('=').map(|(name, value)| (name.to_owned(), Some(value.to_owned())));
    let part = Some(search.clone()).filter(|part| !part.is_empty() && label.is_none());
    (search, TaskFilter { state, label, search: part, ..TaskFilter::default() })
}

/// Exports every matching task.
pub(super) async fn csv(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let (_, filter) = read_filter(&mut parameters);
    parameters.finish()?;
    let service = visitor.call.service.clone();
    let caller = visitor.caller;
    let read = move |after: Option<TaskId>| {
        let service = service.clone();
        let caller = caller.clone();
        let filter = filter.clone();
        async move {
            let page = service.task_service().tasks(&caller, &filter, after, CSV_PAGE).await?;
            let cells = |task: &TaskView| {
                cells(task, service.schedule_service().describe_schedule(&caller, &task.definition))
            };
            Ok((page.items.iter().map(cells).collect(), page.next.map(Some)))
        }
    };
    pages("tasks", CSV_HEAD, None, read).await
}

fn cells(task: &TaskView, schedule: String) -> Vec<String> {
    let labels = task.definition.labels.iter().map(|(name, value)| format!("{name}={value}"));
    vec![
        task.id.to_string(),
        task.definition.name.clone(),
        task.state.word().to_owned(),
        schedule,
        labels.collect::<Vec<_>>().join(" "),
        task.owner.to_string(),
        optional_cell(task.next_fire_at),
        optional_cell(task.last_execution.map(|last| last.status.name())),
        optional_cell(task.last_execution.map(|last| last.finished_at)),
        task.failures.to_string(),
    ]
}

pub(super) async fn list(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let (search, filter) = read_filter(&mut parameters);
    let after: Option<TaskId> = parameters.id("after");
    parameters.finish()?;
    let state = filter.state;
    let service = &visitor.call.service;
    let now = service.now();
    let found = service.task_service().tasks(&visitor.caller, &filter, after, ROWS).await?;
    let more = if found.next.is_some() { " or more" } else { "" };
    let headline = format!("{}{more}", counted(found.items.len(), "task", "tasks"));
    let all = |page: &str, state: Option<&str>| {
        let state = state.map(|state| format!("state={state}&")).unwrap_or_default();
        format!("{page}?{state}name={}", encoded(&search))
    };
    let query = |state: Option<&str>| all("/tasks", state);
    let csv = all("/tasks/csv", state.map(TaskState::word));
    let is_on = |wanted: Option<TaskState>| state == wanted;
    let filters = vec![
        ("All", query(None), is_on(None)),
        ("Active", query(Some("active")), is_on(Some(TaskState::Active))),
        ("Paused", query(Some("paused")), is_on(Some(TaskState::Paused))),
        ("Finished", query(Some("finished")), is_on(Some(TaskState::Finished))),
    ];
    let next = found.next.map(|next| format!("{}&after={next}", query(state.map(TaskState::word))));
    let mut rows = Vec::new();
    for task in found.items {
        rows.push(row(&visitor, task, now).await?);
    }
    let frame = Frame::new("Tasks", "Tasks", &visitor);
    let may_create = visitor.may_create();
    Ok(visitor.show(&Tasks { frame, headline, may_create, search, csv, filters, rows, next }))
}

/// The status icon of a paused or failing task.
fn icon_of(task: &TaskView) -> Option<StatusIcon> {
    let failed = task.last_execution.filter(|last| Status::FAILURES.contains(&last.status));
    match task.state {
        TaskState::Paused => Some(StatusIcon::PAUSED),
        _ => failed.map(|last| StatusIcon::of(last.status)),
    }
}

async fn runs(
    visitor: &Visitor,
    task: TaskId,
    count: usize,
) -> Result<Vec<std::sync::Arc<ExecutionRow>>, PageError> {
    let query = ExecutionQuery { task: Some(task), ..ExecutionQuery::newest(count) };
    Ok(visitor.call.service.execution_service().executions(&visitor.caller, &query).await?.items)
}

async fn row(visitor: &Visitor, task: TaskView, now: Timestamp) -> Result<TaskRow, PageError> {
    let runs = runs(visitor, task.id, MARKED).await?;
    let labels = task.definition.labels.iter().map(|(name, value)| format!("{name}={value}"));
    Ok(TaskRow {
        icon: icon_of(&task),
        labels: labels.collect::<Vec<_>>().join(" · "),
        schedule: escapement_domain::schedule::describe(&task.definition.trigger),
        marks: Marks::of(&runs),
        next: match (task.next_fire_at, task.state) {
            (Some(at), _) => Ok(visitor.zone.relative(now, at)),
            (None, TaskState::Active) if matches!(task.definition.trigger, Trigger::Timer { .. }) => {
                Err("by timer")
            }
            (None, TaskState::Active) => Err("manual"),
            (None, state) => Err(state.word()),
        },
        id: task.id.to_string(),
        name: task.definition.name,
    })
}

impl Marks {
    fn of(runs: &[std::sync::Arc<ExecutionRow>]) -> Self {
        let mut succeeded = String::new();
        let mut failed = String::new();
        let mut open = String::new();
        let mut skipped = String::new();
        let mut counts = [0_usize; 4];
        for (place, run) in runs.iter().take(MARKED).enumerate() {
            let x = (MARKED - 1 - place) * MARK_WIDTH;
            let (kind, path, mark) = match run.status {
                Status::Succeeded => (0, &mut succeeded, format!("M{x} 3h4v8h-4z")),
                Status::Failed | Status::TimedOut | Status::Lost => {
                    (1, &mut failed, format!("M{x} 12h4v9h-4z"))
                }
                Status::Queued | Status::Running | Status::Retrying => {
                    (2, &mut open, format!("M{x} 3h4v8h-4z"))
                }
                Status::Cancelled | Status::Skipped => (3, &mut skipped, format!("M{x}.5 13.5h3v4h-3z")),
            };
            counts[kind] += 1;
            path.push_str(&mark);
        }
        let labels = ["succeeded", "failed", "unfinished", "skipped or cancelled"];
        let count_texts: Vec<String> = counts
            .iter()
            .zip(labels)
            .filter(|(count, _)| **count > 0)
            .map(|(count, what)| format!("{count} {what}"))
            .collect();
        let title = match runs.len() {
            0 => "No executions yet".into(),
            1 => format!("Last execution: {}", count_texts.join(", ")),
            count => {
                format!("Last {}: {}", counted(count, "execution", "executions"), count_texts.join(", "))
            }
        };
        Self { title, succeeded, failed, open, skipped }
    }
}

pub(super) async fn show(visitor: Visitor) -> Page {
    let service = &visitor.call.service;
    let id = visitor.call.task()?;
    let task = service.task_service().task(&visitor.caller, id).await?;
    let mut parameters = visitor.call.parameters()?;
    let requested_time = parameters.text("at").unwrap_or_default();
    parameters.finish()?;
    let at = visitor.zone.read(&requested_time);
    let explained = service.schedule_service().explain(&visitor.caller, id, at, FIRES).await?;
    let now = service.now();
    let last = runs(&visitor, id, EXECUTIONS).await?;
    let run = |row: &std::sync::Arc<ExecutionRow>| ExecutionListRow {
        id: row.id.to_string(),
        icon: StatusIcon::of(row.status),
        at: visitor.zone.day(row.scheduled_at),
        lasted: row
            .started_at
            .map_or_else(String::new, |began| format_duration(row.finished_at.unwrap_or(now).since(began))),
        why: why(row),
    };
    let mut definition = definition_json(&task.definition);
    conceal_json(&mut definition["action"]);
    let steps = super::task_steps::rows(&definition["action"]);
    let definition = Value::from(minimal_fields(&definition, &defaults()));
    // The upcoming fires already show that the task is waiting for its scheduled time.
    let waits = explained.waits_for.first().filter(|wait| !["instant", "due"].contains(&wait.reason));
    let monitor = service.monitor_service().monitor(&visitor.caller, id).await?;
    let page = TaskPage {
        frame: Frame::new("Tasks", task.definition.name.clone(), &visitor),
        id: id.to_string(),
        steps,
        icon: icon_of(&task),
        state: match task.pause.until.filter(|_| task.state == TaskState::Paused) {
            Some(until) => paused_until(&visitor.zone.day(until), task.pause.reason.as_deref()),
            None => waits.map_or_else(String::new, |wait| wait.detail.clone()),
        },
        schedule: explained.schedule,
        next: explained.next.into_iter().map(|next| fire(visitor.zone, next)).collect(),
        run_label: (monitor.is_none() || matches!(task.definition.trigger, Trigger::Manual))
            .then_some("Run now"),
        monitor: monitor.map(|view| MonitorSection::of(&view, visitor.zone)),
        runs: last.iter().map(run).collect(),
        definition: format!("{definition:#}"),
        may_operate: visitor.may_operate(&task.owner),
        may_change: visitor.caller.may_change(&task.owner).is_ok(),
        has_tests: escapement_service::test_results::has_junit(&task.definition.action),
        requested_time,
        explanation: explained.instant.map_or_else(String::new, |instant| instant.explanation),
        is_paused: task.state == TaskState::Paused,
        deadline: deadline_sentence(&task.definition),
        loan: loan_sentences(&task, visitor.zone),
        description: task.definition.description,
        name: task.definition.name,
    };
    Ok(visitor.show(&page))
}

/// An upcoming fire in the schedule's time zone, with the user's local time if it differs.
fn fire(zone: Zone, next: DisplayedInstant) -> (DisplayTime, String) {
    let shown = zone.by_schedule(next.at, &next.local);
    let own = zone.field(next.at);
    let is_own = next.local.starts_with(&own);
    let by_own = (!is_own).then(|| format!("{} {}", zone.weekday(next.at), zone.name()));
    (shown, by_own.into_iter().chain(next.note).collect::<Vec<_>>().join("; "))
}

fn paused_until(until: &DisplayTime, reason: Option<&str>) -> String {
    let why = reason.map_or_else(String::new, |reason| format!(": {reason}"));
    format!("paused until {}{why}", until.full)
}

fn back(id: TaskId) -> actix_web::HttpResponse {
    see_other(&format!("/tasks/{id}"))
}

/// The pause form: end time and reason, both optional.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Pause {
    until: String,
    reason: String,
}

pub(super) async fn pause(visitor: Visitor, form: Form<Pause>) -> Page {
    let id = visitor.call.task()?;
    let Pause { until, reason } = form.into_inner();
    let non_blank = |text: String| Some(text).filter(|text| !text.trim().is_empty());
    let until =
        non_blank(until).map(|until| visitor.zone.read(&until).map_or(until, |until| until.to_string()));
    let text = serde_json::json!({ "until": until, "reason": non_blank(reason) }).to_string();
    let node = json::parse(text.as_bytes()).map_err(Problem::from)?;
    let terms = pause_terms(node, visitor.call.service.now()).map_err(Problem::invalid)?;
    visitor.call.service.task_service().pause_task(&visitor.caller, id, terms).await?;
    Ok(back(id))
}

pub(super) async fn resume(visitor: Visitor) -> Page {
    let id = visitor.call.task()?;
    visitor.call.service.task_service().resume_task(&visitor.caller, id).await?;
    Ok(back(id))
}

/// Describes a task's loan, and why nothing can be lent; empty without `offline` and a loan.
fn loan_sentences(task: &TaskView, zone: Zone) -> String {
    let mut sentences = Vec::new();
    if let Some(loan) = &task.loan {
        sentences.push(format!("Occurrences are lent to {} until {}.", loan.host, zone.day(loan.until).full));
        if loan.unreported > 0 {
            let due = counted(loan.unreported, "due occurrence", "due occurrences");
            sentences.push(format!("It has not reported {due}."));
        }
        if loan.is_recalled {
            sentences.push("The loan is recalled: changes take effect when the host has returned it.".into());
        }
    }
    sentences.extend(task.no_loan_reason.iter().map(|reason| format!("Nothing can be lent: {reason}.")));
    sentences.join(" ")
}

/// Describes a task's deadline; empty if it has none.
fn deadline_sentence(definition: &Definition) -> String {
    DeadlineRule::of(definition).map_or_else(String::new, |DeadlineRule { deadline, zone }| match deadline {
        Deadline::After(_) => format!("Deadline: {deadline} after the scheduled time"),
        Deadline::TimeOfDay(_) => format!("Deadline: {deadline} ({zone})"),
    })
}
