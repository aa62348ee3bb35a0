//! The form for creating and editing a task, with a live preview of the schedule.

use actix_web::http::StatusCode;
use actix_web::web::Form;
use askama::Template;
use escapement_audit::definition_json;
use escapement_documents::tasks::{ValidatedTask, defaults, minimal_fields};
use escapement_domain::identifier::TaskId;
use escapement_domain::task::action::Action;
use escapement_domain::workflow::{Step, StepWork};
use escapement_formats::json::{self, ValidationError};
use escapement_responses::tasks::task::Task;
use escapement_security::Permission;
use escapement_service::{ServiceError, TaskView};
use serde_json::{Value, json};

use super::formatting::DisplayTime;
use super::frame::{Frame, Page, PageError, Visitor, see_other};
use super::task_fields::{Draft, Fields, OTHER};
use super::task_history::version;
use crate::problem::Problem;

/// Fires that are shown.
const FIRES: usize = 5;
/// The actions that the form offers: value and label.
const ACTIONS: &[(&str, &str)] = &[
    ("shell", "runs a command"),
    ("http", "calls a URL"),
    ("queue", "puts work in a queue"),
    (OTHER, "as defined in the JSON"),
];
/// The triggers that the form offers.
const TRIGGERS: &[(&str, &str)] = &[
    ("cron", "cron schedule"),
    ("interval", "fixed interval"),
    ("once", "once"),
    ("event", "on an event"),
    ("manual", "manual"),
    (OTHER, "as defined in the JSON"),
];
/// The overlap policies.
const OVERLAPS: &[(&str, &str)] = &[
    ("skip", "skip this one"),
    ("queue_one", "queue at most one"),
    ("queue_all", "queue all"),
    ("allow", "run both"),
    ("cancel_running", "cancel the running one"),
];
/// The form field for each JSON pointer. Errors at other pointers are shown above the fields.
const FIELD_POINTERS: [(&str, &str); 8] = [
    ("/name", "name"),
    ("/action", "work"),
    ("/trigger/timezone", "timezone"),
    ("/trigger", "when"),
    ("/overlap", "overlap"),
    ("/retry/max_attempts", "attempts"),
    ("/timeout", "timeout"),
    ("/deadline", "deadline"),
];
/// The fields that determine the schedule. The others may still be missing.
const SCHEDULE: [&str; 5] = ["trigger", "calendars", "start_at", "end_at", "max_runs"];
/// Maximum visible lines of the document and of a command.
const LINES_MAX: usize = 28;
const COMMAND_LINES_MAX: usize = 12;

#[derive(Template)]
#[template(path = "task_form.html", config = "src/dashboard/askama.toml")]
struct FormPage {
    frame: Frame,
    /// The task being edited: its id, its name and the version that the user loaded; `None` for a new task.
    task: Option<(TaskId, String, String)>,
    draft: Draft,
    errors: Vec<ValidationError>,
    preview: Result<FormPreview, String>,
}

/// The preview of a document.
struct FormPreview {
    sentence: String,
    /// Each fire: its day, its time, and how far ahead it is or a note about it.
    fires: Vec<(String, String, String)>,
    warnings: Vec<String>,
}

type Choices = Vec<(&'static str, &'static str, bool)>;

/// The form field that a validation error belongs to.
fn field_of(error: &ValidationError) -> Option<&'static str> {
    FIELD_POINTERS.iter().find(|(place, _)| error.pointer.starts_with(place)).map(|(_, field)| *field)
}

impl FormPage {
    /// A field's error message; empty if it is valid.
    fn error_of(&self, field: &str) -> &str {
        let found = self.errors.iter().find(|error| field_of(error) == Some(field));
        found.map_or("", |error| &error.detail)
    }

    /// The errors that belong to no form field.
    fn other_errors(&self) -> Vec<&ValidationError> {
        self.errors.iter().filter(|error| field_of(error).is_none()).collect()
    }

    fn choices(&self, all: &[(&'static str, &'static str)], field: &str) -> Choices {
        let chosen = self.draft.field(field);
        let offered = all.iter().filter(|(value, _)| *value != OTHER || chosen == OTHER);
        offered.map(|(value, label)| (*value, *label, *value == chosen)).collect()
    }

    fn lines(&self) -> usize {
        (self.draft.text.lines().count() + 1).min(LINES_MAX)
    }

    fn command_lines(&self) -> usize {
        self.draft.field("work").lines().count().clamp(1, COMMAND_LINES_MAX)
    }
}

/// The task that the path names, if the visitor may change it.
async fn changeable(visitor: &Visitor) -> Result<TaskView, PageError> {
    let task = visitor.call.service.task_service().task(&visitor.caller, visitor.call.task()?).await?;
    visitor.caller.may_change(&task.owner)?;
    Ok(task)
}

fn errors_of(error: ServiceError) -> Vec<ValidationError> {
    match error {
        ServiceError::Invalid { faults: errors } => errors,
        other => {
            vec![ValidationError { pointer: String::new(), detail: Problem::from(other).detail().to_owned() }]
        }
    }
}

/// Validates a document as the API does, for a new or an existing task.
async fn check(
    visitor: &Visitor,
    task: Option<TaskId>,
    text: &str,
) -> Result<ValidatedTask, Vec<ValidationError>> {
    let node = json::parse(text.as_bytes())
        .map_err(|error| vec![ValidationError { pointer: String::new(), detail: error.to_string() }])?;
    match task {
        None => {
            let names = visitor
                .call
                .service
                .task_service()
                .names_in(&visitor.caller, &[node])
                .await
                .map_err(errors_of)?;
            visitor.call.service.task_service().check_new_among(&visitor.caller, node, "", &names)
        }
        Some(task) => visitor
            .call
            .service
            .task_service()
            .check_replacement(&visitor.caller, task, node)
            .await
            .map_err(errors_of),
    }
}

/// Previews a draft: its schedule, even if the rest is invalid, and its warnings once it is complete.
async fn preview(visitor: &Visitor, task: Option<TaskId>, draft: &Draft) -> Result<FormPreview, String> {
    let document = draft.document.as_ref().map_err(|problem| format!("invalid JSON: {problem}"))?;
    let mut schedule = json!({ "name": "?", "action": { "type": "builtin", "operation": "noop" } });
    for name in SCHEDULE {
        schedule[name] = document.get(name).cloned().unwrap_or_default();
    }
    let first = |errors: Vec<ValidationError>| {
        errors.into_iter().next().map_or_else(String::new, |error| error.detail)
    };
    let checked = check(visitor, task, &schedule.to_string()).await.map_err(first)?;
    let service = &visitor.call.service;
    let caller = &visitor.caller;
    let preview = service.task_service().preview(caller, &checked.definition, task, FIRES);
    let preview = preview.map_err(|error| first(errors_of(error)))?;
    let whole = check(visitor, task, &draft.text).await.ok();
    let now = service.now();
    let fires = preview.next.into_iter().map(|fire| {
        let (day, time) = DisplayTime::day_and_time(&fire.local);
        (day, time, fire.note.unwrap_or_else(|| visitor.zone.relative(now, fire.at).text))
    });
    Ok(FormPreview {
        sentence: preview.schedule,
        fires: fires.collect(),
        warnings: whole
            .map_or_else(Vec::new, |whole| service.secret_service().warnings(caller, &whole.definition)),
    })
}

async fn page(
    visitor: &Visitor,
    task: Option<(TaskView, String)>,
    draft: Draft,
    errors: Vec<ValidationError>,
) -> Page {
    let task = task.map(|(task, version)| (task.id, task.definition.name, version));
    let title = task.as_ref().map_or("New task", |(_, name, _)| name);
    let page = FormPage {
        frame: Frame::new("Tasks", title, visitor),
        preview: preview(visitor, task.as_ref().map(|(id, ..)| *id), &draft).await,
        task,
        draft,
        errors,
    };
    let status = if page.errors.is_empty() { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY };
    Ok(visitor.render_with_status(status, &page))
}

pub(super) async fn new(visitor: Visitor) -> Page {
    visitor.caller.may(Permission::CreateTasks)?;
    page(&visitor, None, Draft::fresh(), Vec::new()).await
}

pub(super) async fn create(visitor: Visitor, form: Form<Fields>) -> Page {
    let posted = form.into_inner();
    let then = posted.get("then").cloned().unwrap_or_default();
    let draft = Draft::sent(posted);
    if then == "preview" {
        return page(&visitor, None, draft, Vec::new()).await;
    }
    let service = &visitor.call.service;
    let created = match check(&visitor, None, &draft.text).await {
        Ok(checked) => service.task_service().create_task(&visitor.caller, checked).await.map_err(errors_of),
        Err(errors) => Err(errors),
    };
    match created {
        Err(errors) => page(&visitor, None, draft, errors).await,
        Ok(task) if then == "run" && !task.definition.parameters.is_empty() => {
            Ok(see_other(&format!("/tasks/{}/run", task.id)))
        }
        Ok(task) if then == "run" => {
            let run = service.task_service().run_task(&visitor.caller, task.id).await?;
            Ok(see_other(&format!("/executions/{}", run.id)))
        }
        Ok(task) => Ok(see_other(&format!("/tasks/{}", task.id))),
    }
}

/// Shows the current definition, or an older version to restore.
pub(super) async fn edit(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let requested = parameters.number("version", 1..=u64::from(u32::MAX));
    parameters.finish()?;
    let task = changeable(&visitor).await?;
    let document = match requested.and_then(|requested| u32::try_from(requested).ok()) {
        Some(requested) => definition_json(&version(&visitor, requested).await?.definition),
        None => serde_json::to_value(Task::from(task.clone()))
            .map_err(|error| ServiceError::Broken { detail: error.to_string() })?,
    };
    let present = task.version.to_string();
    let draft = Draft::of(Value::from(minimal_fields(&document, &defaults())));
    page(&visitor, Some((task, present)), draft, Vec::new()).await
}

/// The user-supplied JSON payload of an action, as written.
fn text_of(action: &mut Action) -> Option<&mut String> {
    match action {
        Action::Http(call) => call.body.as_mut(),
        Action::Queue { payload, .. } => payload.as_mut(),
        Action::Builtin { parameters, .. } => parameters.as_mut(),
        Action::Process(_) | Action::Container(..) | Action::Workflow { .. } => None,
    }
}

/// Keeps the original text of JSON whose value is unchanged: the form preserves neither key order nor the
/// digits of long numbers.
fn keep_text(action: &mut Action, mut present: Action) {
    if let Action::Workflow { steps, .. } = action {
        for step in steps {
            let before =
                present.steps().iter().find(|before| before.name == step.name).and_then(Step::action);
            if let (StepWork::Action(action), Some(before)) = (&mut step.work, before) {
                keep_text(action, before.clone());
            }
        }
    }
    let value = |text: &str| serde_json::from_str::<Value>(text).ok();
    if let (Some(text), Some(before)) = (text_of(action), text_of(&mut present))
        && value(text) == value(before)
    {
        text.clone_from(before);
    }
}

pub(super) async fn save(visitor: Visitor, form: Form<Fields>) -> Page {
    let task = changeable(&visitor).await?;
    let posted = form.into_inner();
    let then = posted.get("then").cloned().unwrap_or_default();
    // The version check prevents overwriting a concurrent edit.
    let version = posted.get("version").cloned().unwrap_or_default();
    let draft = Draft::sent(posted);
    if then == "preview" {
        return page(&visitor, Some((task, version)), draft, Vec::new()).await;
    }
    let service = &visitor.call.service;
    let caller = &visitor.caller;
    let saved = match check(&visitor, Some(task.id), &draft.text).await {
        Ok(mut checked) => {
            keep_text(&mut checked.definition.action, task.definition.action.clone());
            service
                .task_service()
                .update_task(caller, task.id, version.parse().ok(), checked)
                .await
                .map_err(errors_of)
        }
        Err(errors) => Err(errors),
    };
    match saved {
        Ok(task) => Ok(see_other(&format!("/tasks/{}", task.id))),
        Err(errors) => page(&visitor, Some((task, version)), draft, errors).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_that_was_not_changed_keeps_its_text() {
        let queue = |text: &str| Action::Queue { queue: "q".into(), payload: Some(text.into()) };
        let before = queue(r#"{"z":1.50,"a":12345678901234567890123}"#);
        for (sent, expected) in [
            (r#"{"a":1.2345678901234568e22,"z":1.5}"#, before.clone()),
            (r#"{"a":1,"z":1.5}"#, queue(r#"{"a":1,"z":1.5}"#)),
        ] {
            let mut action = queue(sent);
            keep_text(&mut action, before.clone());
            assert_eq!(action, expected);
        }
    }
}
