//! The pages that create, duplicate, edit and delete a task. The form and the YAML view edit the same draft.

mod original_text;

use std::collections::BTreeSet;

use actix_web::http::StatusCode;
use actix_web::web::Form;
use askama::Template;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chrono_tz::Tz;
use escapement_api::problem::Problem;
use escapement_audit::definition_json;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_formats::json::{self, ValidationError};
use escapement_responses::tasks::task::Task;
use escapement_security::Permission;
use escapement_service::ServiceError;
use escapement_service::tasks::Occasion;
use escapement_service::tasks::listing::TaskFilter;
use escapement_service::tasks::view::TaskView;
use escapement_task_files::tasks::{ValidatedTask, defaults, minimal_fields};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::differences::{Difference, differences};
use super::fields::layout::Layout;
use super::fields::{Context, Draft, Fields};
use super::history::version;
use crate::context::confirm::{Confirmation, dependent_names};
use crate::context::formatting::DisplayTime;
use crate::context::frame::{Frame, Page, PageError, Visitor, see_other};

/// Fires that are shown.
const FIRES: usize = 5;
/// The fields that determine the schedule, and the labels, which a grant may require. The others may still be missing.
const SCHEDULE: [&str; 6] = ["labels", "trigger", "calendars", "start_at", "end_at", "max_runs"];
/// The height of the YAML view in lines. A longer text scrolls and has no line numbers.
const YAML_ROWS_MIN: usize = 16;
const YAML_ROWS_MAX: usize = 3_000;
/// The values of the parameter `view`, and the buttons that they stand for.
const VIEWS: [(&str, &str); 2] = [("form", "view:form"), ("yaml", "view:yaml")];

#[derive(Template)]
#[template(path = "task_form.html")]
struct FormPage {
    frame: Frame,
    /// The task being edited; `None` for a new task.
    task: Option<TaskId>,
    hidden: Fields,
    draft: Draft,
    layout: Layout,
    understood: Option<String>,
    preview: Result<FormPreview, String>,
    warnings: Vec<String>,
    /// What saving would break.
    breakage: Vec<String>,
    /// The differences from the saved task, if the draft is valid.
    changes: Option<Vec<Difference>>,
    is_reviewed: bool,
}

/// The preview of a schedule.
struct FormPreview {
    sentence: String,
    zone: String,
    /// Each fire: its day, its time, and how far ahead it is or a note about it.
    fires: Vec<(String, String, String)>,
}

impl FormPage {
    /// On a narrow screen, the preview follows the trigger.
    const SECTIONS_BEFORE_PREVIEW: usize = 3;

    fn yaml_rows(&self) -> usize {
        (self.draft.yaml.as_deref().unwrap_or_default().lines().count() + 2)
            .clamp(YAML_ROWS_MIN, YAML_ROWS_MAX)
    }

    /// Each line number of the YAML view, and whether the line has an error.
    fn line_numbers(&self) -> Vec<(usize, bool)> {
        let rows = Some(self.yaml_rows()).filter(|rows| *rows < YAML_ROWS_MAX).unwrap_or(0);
        (1..=rows).map(|line| (line, self.layout.errors.iter().any(|error| error.line == line))).collect()
    }
}

/// One request to the form.
struct Editor<'a> {
    visitor: &'a Visitor,
    /// The task being edited; `None` for a new task.
    task: Option<TaskView>,
    /// The JSON of the task that is edited or duplicated.
    original: String,
    /// The values that every submission passes on: `version`, `loaded_state`, `from` and `times_in`.
    hidden: Fields,
}

fn general_error(detail: &str) -> Vec<ValidationError> {
    vec![ValidationError { pointer: String::new(), detail: detail.into() }]
}

fn errors_of(error: ServiceError) -> Vec<ValidationError> {
    match error {
        ServiceError::Invalid { faults: errors } => errors,
        other => general_error(Problem::from(other).detail()),
    }
}

/// Replaces advice for the API or the command line with the page that does the same.
fn for_dashboard(message: &str) -> String {
    if let Some((problem, path)) = message.split_once("create it with PUT /api/") {
        let page = if path.starts_with("pools") { "Limits" } else { "Calendars" };
        return format!("{problem}create it under Settings, {page}");
    }
    message
        .replace("with `escapement secret put NAME`", "under Settings, Secrets,")
        .replace("`escapement agent list` shows the hosts", "see the Hosts page")
}

fn json_of(task: TaskView) -> Result<String, ServiceError> {
    serde_json::to_string(&Task::from(task))
        .map_err(|error| ServiceError::Broken { detail: error.to_string() })
}

fn minimal(task: &Value) -> Value {
    let mut document = Value::from(minimal_fields(task, &defaults()));
    // Even a name that equals the placeholder among the defaults is required.
    document["name"] = task["name"].clone();
    document
}

/// Removes the values that a trigger, or each in a list, gives to parameters. They do not affect its times.
fn remove_values(trigger: &mut Value) {
    match trigger {
        Value::Array(triggers) => triggers.iter_mut().for_each(remove_values),
        Value::Object(fields) => {
            fields.remove("parameters");
            fields.get_mut("schedules").into_iter().for_each(remove_values);
        }
        _ => {}
    }
}

/// Identifies the document whose changes the user has seen.
fn digest(draft: &Draft) -> String {
    URL_SAFE_NO_PAD.encode(Sha256::digest(draft.document.to_string()))
}

/// The task that the path names, if the visitor may change it.
async fn changeable(visitor: &Visitor) -> Result<TaskView, PageError> {
    let task = visitor.call.service.task_service().task(&visitor.caller, visitor.call.task()?).await?;
    visitor.caller.may_change_task(&task)?;
    Ok(task)
}

impl<'a> Editor<'a> {
    fn new(visitor: &'a Visitor, task: Option<TaskView>, posted: &Fields) -> Result<Self, PageError> {
        let names = ["version", "loaded_state", "from", "times_in"].into_iter();
        let mut hidden: Fields =
            names.filter_map(|name| Some((name.into(), posted.get(name)?.clone()))).collect_tree();
        // A change of zone in another tab must not shift the times of an open form.
        hidden.entry("times_in".into()).or_insert_with(|| visitor.zone.name().into());
        let original = match &task {
            Some(task) => json_of(task.clone())?,
            None => posted.get("definition").cloned().unwrap_or_default(),
        };
        Ok(Self { visitor, task, original, hidden })
    }

    fn id(&self) -> Option<TaskId> {
        self.task.as_ref().map(|task| task.id)
    }

    fn original_document(&self) -> Value {
        minimal(&serde_json::from_str(&self.original).unwrap_or_default())
    }

    fn context(&self) -> Context {
        let service = &self.visitor.call.service;
        let mut task_names = Fields::new();
        let original = self.original_document();
        for id in original["trigger"]["tasks"].as_array().into_iter().flatten().filter_map(Value::as_str) {
            if let Ok(task) = id.parse()
                && let Some(name) = service.visible_name(&self.visitor.caller, task)
                && !task_names.values().any(|known| *known == name)
            {
                task_names.insert(id.into(), name);
            }
        }
        Context { now: service.now(), zone: self.hidden["times_in"].parse().unwrap_or(Tz::UTC), task_names }
    }

    /// Validates a document as the API does, for a new or an existing task.
    async fn validate(&self, text: &str) -> Result<ValidatedTask, Vec<ValidationError>> {
        let node = json::parse(text.as_bytes()).map_err(|error| general_error(&error.to_string()))?;
        let service = &self.visitor.call.service;
        let caller = &self.visitor.caller;
        match self.id() {
            None => {
                let names = service.task_service().names_in(caller, &[node]).await.map_err(errors_of)?;
                service.task_service().validate_new(caller, node, "", &names).await
            }
            Some(task) => service
                .task_service()
                .check_replacement(caller, task, node, Occasion::Save)
                .await
                .map_err(errors_of),
        }
    }

    async fn check(&self, draft: &Draft) -> Result<ValidatedTask, Vec<ValidationError>> {
        if !draft.errors.is_empty() {
            return Err(draft.errors.clone());
        }
        let mut checked = self.validate(&original_text::serialize(&draft.document, &self.original)).await?;
        // Pausing and resuming do not change the version, so an untouched state could undo them.
        if self.hidden.get("loaded_state").is_some_and(|state| draft.document["state"] == *state) {
            checked.state = None;
        }
        Ok(checked)
    }

    /// Previews the schedule, even if the rest of the draft is incomplete.
    async fn preview(&self, draft: &Draft) -> Result<FormPreview, Vec<ValidationError>> {
        if !draft.errors.is_empty() {
            return Err(draft.errors.clone());
        }
        let mut schedule = json!({ "name": "?", "action": { "type": "builtin", "operation": "noop" } });
        for name in SCHEDULE {
            schedule[name] = draft.document[name].clone();
        }
        remove_values(&mut schedule["trigger"]);
        let checked = self.validate(&schedule.to_string()).await?;
        let Visitor { call, caller, zone, .. } = self.visitor;
        let preview = call
            .service
            .task_service()
            .preview(caller, &checked.definition, self.id(), FIRES)
            .await
            .map_err(errors_of)?;
        let own_zone =
            definition_json(&checked.definition)["trigger"]["timezone"].as_str().map(str::to_owned);
        let fires = preview.next.into_iter().map(|fire| {
            let local = zone.local(fire.at).filter(|_| own_zone.is_none());
            let (day, time) = DisplayTime::day_and_time(&local.map_or(fire.local, |at| at.to_rfc3339()));
            (day, time, fire.note.unwrap_or_else(|| zone.relative(draft.context.now, fire.at).text))
        });
        Ok(FormPreview {
            sentence: zone.localize(&preview.schedule),
            fires: fires.collect(),
            zone: own_zone.unwrap_or_else(|| zone.name().into()),
        })
    }

    fn changes(&self, draft: &Draft, checked: &ValidatedTask) -> Option<Vec<Difference>> {
        let mut changes = differences(self.visitor, &self.task.as_ref()?.definition, &checked.definition);
        if checked.state.is_some() {
            let before = self.hidden.get("loaded_state").cloned();
            let after = draft.document["state"].as_str().map(str::to_owned);
            changes.push(Difference::new("State".into(), before, after));
        }
        Some(changes)
    }

    /// A preview does not reach the state machine, which refuses a name that is taken.
    async fn namesake_warning(&self, name: &str) -> Option<String> {
        if self.task.as_ref().is_some_and(|task| task.name == name) {
            return None;
        }
        let filter = TaskFilter { name: Some(name.into()), ..TaskFilter::default() };
        let found = self
            .visitor
            .call
            .service
            .task_service()
            .tasks(&self.visitor.caller, &filter, None, None, 1)
            .await
            .ok()?;
        (!found.items.is_empty()).then(|| format!("Another task is named `{name}`. Choose another name."))
    }

    async fn breakage(&self, checked: Option<&ValidatedTask>) -> Vec<String> {
        let Some((id, checked)) = self.id().zip(checked) else { return Vec::new() };
        self.visitor.call.service.task_service().breakage(&self.visitor.caller, id, &checked.definition).await
    }

    async fn show(self, draft: Draft, mut errors: Vec<ValidationError>) -> Page {
        let visitor = self.visitor;
        let checked = self.check(&draft).await.ok();
        let mut warnings = match &checked {
            Some(checked) => {
                visitor.call.service.task_service().warnings(&visitor.caller, &checked.definition).await
            }
            None => Vec::new(),
        };
        if let Some(checked) = &checked {
            warnings.extend(self.namesake_warning(visitor.caller.name_in(&checked.definition)).await);
        }
        warnings.iter_mut().for_each(|warning| *warning = for_dashboard(warning));
        let reworded = |error: &ValidationError| visitor.zone.localize(&for_dashboard(&error.detail));
        errors.iter_mut().for_each(|error| error.detail = reworded(error));
        let status = if errors.is_empty() { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY };
        let first = |errors: Vec<ValidationError>| errors.first().map_or_else(String::new, reworded);
        let title = self.task.as_ref().map_or("New task", |task| &task.name);
        let page = FormPage {
            frame: Frame::new("Tasks", title, visitor),
            task: self.id(),
            layout: Layout::of(&draft, errors),
            understood: draft.understood.as_ref().map(|text| visitor.zone.localize(text)),
            preview: self.preview(&draft).await.map_err(first),
            warnings,
            breakage: self.breakage(checked.as_ref()).await,
            changes: checked.and_then(|checked| self.changes(&draft, &checked)),
            is_reviewed: self.hidden.contains_key("reviewed"),
            hidden: self.hidden,
            draft,
        };
        Ok(visitor.render_with_status(status, &page))
    }

    /// Acts on the button that submitted the form.
    async fn submit(mut self, initial: Draft, mut posted: Fields) -> Page {
        let button = posted.remove("then").unwrap_or_default();
        let reviewed = posted.remove("reviewed");
        let draft = initial.submit(posted);
        if button.contains(':') {
            let draft = draft.navigate(&button);
            let errors = draft.errors.clone();
            return self.show(draft, errors).await;
        }
        // A new task is incomplete for most of the time that its form is previewed.
        if button == "preview" && draft.yaml.is_none() && self.task.is_none() {
            return self.show(draft, Vec::new()).await;
        }
        let checked = match self.check(&draft).await {
            Ok(checked) if button != "preview" => checked,
            other => return self.show(draft, other.err().unwrap_or_default()).await,
        };
        if self.task.is_some()
            && reviewed != Some(digest(&draft))
            && (draft.yaml.is_some() || !self.breakage(Some(&checked)).await.is_empty())
        {
            self.hidden.insert("reviewed".into(), digest(&draft));
            return self.show(draft, Vec::new()).await;
        }
        let Visitor { call, caller, .. } = self.visitor;
        // The version check prevents overwriting a concurrent edit.
        let version = self.hidden.get("version").and_then(|version| version.parse().ok());
        if let Some(task) = &self.task
            && version.is_some_and(|loaded: u32| loaded != task.version)
        {
            self.hidden.insert("version".into(), task.version.to_string());
            self.hidden.insert("reviewed".into(), digest(&draft));
            let detail =
                "The task was changed after you opened this form. Saving again overwrites that change.";
            return self.show(draft, general_error(detail)).await;
        }
        let saved = match self.id() {
            Some(id) => call.service.task_service().update_task(caller, id, version, checked).await,
            None => call.service.task_service().create_task(caller, checked).await,
        };
        match saved {
            Err(error) => self.show(draft, errors_of(error)).await,
            Ok(task) if button != "run" => Ok(see_other(&format!("/tasks/{}", task.id))),
            Ok(task) if crate::runs::run_form::needs_form(&task) => {
                Ok(see_other(&format!("/tasks/{}/run", task.id)))
            }
            Ok(task) => {
                let run = call.service.task_service().start_job(caller, task.id, None).await?.first;
                Ok(see_other(&format!("/executions/{}", run.id)))
            }
        }
    }
}

/// Shows an empty form, one for a monitor, or a copy of the task `from`.
pub(crate) async fn new(visitor: Visitor) -> Page {
    visitor.caller.may_on_some_tasks(Permission::CreateTasks)?;
    let mut parameters = visitor.call.parameters()?;
    let is_monitor = parameters.flag("monitor");
    let source = parameters.id::<TaskId>("from");
    let view = parameters.choice("view", &VIEWS).unwrap_or_default();
    parameters.finish()?;
    let mut editor = Editor::new(&visitor, None, &Fields::new())?;
    let draft = match source {
        None if is_monitor => Draft::monitor(editor.context()),
        None => Draft::fresh(editor.context()),
        Some(id) => {
            let source = visitor.call.service.task_service().task(&visitor.caller, id).await?;
            source.require_exact()?;
            let name = format!("{}-copy", source.name);
            editor.original = json_of(source)?;
            editor.hidden.insert("from".into(), id.to_string());
            let mut document = editor.original_document();
            document["name"] = name.into();
            Draft::of(document, editor.context())
        }
    };
    editor.show(draft.navigate(view), Vec::new()).await
}

pub(crate) async fn create(visitor: Visitor, form: Form<Fields>) -> Page {
    let mut editor = Editor::new(&visitor, None, &form)?;
    // A copy can still be created after its source was deleted.
    if let Some(id) = form.get("from").and_then(|id| id.parse().ok())
        && let Ok(source) = visitor.call.service.task_service().task(&visitor.caller, id).await
    {
        editor.original = json_of(source)?;
    }
    let initial = Draft::fresh(editor.context());
    editor.submit(initial, form.into_inner()).await
}

/// Shows the current definition, or an older version to restore.
pub(crate) async fn edit(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let requested = parameters.number("version", 1..=u64::from(u32::MAX));
    let view = parameters.choice("view", &VIEWS).unwrap_or_default();
    parameters.finish()?;
    let task = changeable(&visitor).await?;
    let hidden = Fields::from([("version".into(), task.version.to_string())]);
    let mut editor = Editor::new(&visitor, Some(task), &hidden)?;
    let mut document = editor.original_document();
    let state = document["state"].as_str().unwrap_or("active").to_owned();
    if let Some(requested) = requested.and_then(|requested| u32::try_from(requested).ok()) {
        document = minimal(&definition_json(&version(&visitor, requested).await?.definition));
        document["state"] = state.clone().into();
    }
    editor.hidden.insert("loaded_state".into(), state);
    let draft = Draft::of(document, editor.context()).navigate(view);
    editor.show(draft, Vec::new()).await
}

pub(crate) async fn save(visitor: Visitor, form: Form<Fields>) -> Page {
    let editor = Editor::new(&visitor, Some(changeable(&visitor).await?), &form)?;
    let initial = Draft::of(editor.original_document(), editor.context());
    editor.submit(initial, form.into_inner()).await
}

pub(crate) async fn confirm_deletion(visitor: Visitor) -> Page {
    let task = changeable(&visitor).await?;
    let name = &task.name;
    let items = dependent_names(&visitor, task.id, &BTreeSet::new());
    let (title, consequence, button) = if items.is_empty() {
        let loss = "The task never runs again, and its open executions are cancelled. This cannot be undone.";
        (format!("Delete {name}?"), loss, "Delete task")
    } else {
        (format!("{name} cannot be deleted"), "These tasks depend on it. Change or delete them first.", "")
    };
    Ok(visitor.show(&Confirmation {
        frame: Frame::new("Tasks", title, &visitor),
        consequence: consequence.into(),
        items,
        button,
        action: format!("/tasks/{}/delete", task.id),
        fields: vec![("version", task.version.to_string())],
        back: format!("/tasks/{}", task.id),
    }))
}

pub(crate) async fn delete(visitor: Visitor, form: Form<Fields>) -> Page {
    let Some(version) = form.get("version").and_then(|version| version.parse().ok()) else {
        return confirm_deletion(visitor).await;
    };
    visitor
        .call
        .service
        .task_service()
        .delete_task(&visitor.caller, visitor.call.task()?, Some(version))
        .await?;
    Ok(see_other("/tasks"))
}
