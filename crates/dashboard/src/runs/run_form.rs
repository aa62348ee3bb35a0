//! Starts a task manually, with a form for its hosts and parameters.

use std::collections::BTreeMap;

use actix_web::http::StatusCode;
use actix_web::web::{Form, Payload};
use actix_web::{FromRequest as _, HttpMessage as _, HttpRequest};
use askama::Template;
use escapement_api::problem::Problem;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_base::json::Json;
use escapement_domain::tasks::parameter_kinds::ParameterKind;
use escapement_domain::tasks::parameters::Parameter;
use escapement_formats::json::{self, ValidationError, read};
use escapement_responses::tasks::uploaded_file::UploadedFile;
use escapement_service::ServiceError;
use escapement_service::tasks::view::TaskView;
use escapement_task_files::tasks::{host_terms, is_required_parameter, typed_value};
use serde_json::Value;

use crate::context::formatting::counted;
use crate::context::forms::{ChosenFile, FormWithFiles, ReceivedForm};
use crate::context::frame::{Frame, Page, Visitor, see_other};
use crate::context::host_state::condition;

/// Keeps the names of inputs apart from the page's own ids.
const INPUT_PREFIX: &str = "parameter.";
/// The form's own inputs have the prefix too, with names that no parameter can have.
const HOSTS_INPUT: &str = "parameter..on";
const PREVIEW_BUTTON: &str = "parameter..preview";
const HOSTS_SHOWN_MAX: usize = 100;
const LOST_VALUE: &str = "enter it again: secret values and files are never sent back to the browser";

pub(crate) type Entries = Vec<(String, String)>;

#[derive(Template)]
#[template(path = "run_form.html")]
struct RunFormPage {
    frame: Frame,
    id: TaskId,
    name: String,
    description: String,
    hosts: Option<HostsInput>,
    inputs: Vec<ParameterInput>,
    /// The errors that belong to no input.
    errors: Vec<String>,
}

impl RunFormPage {
    fn has_files(&self) -> bool {
        self.inputs.iter().any(|input| input.private_type == Some("file"))
    }
}

struct HostsInput {
    sentence: String,
    /// The first hosts, each with its condition unless it is online.
    shown: Vec<(String, Option<&'static str>)>,
    more: usize,
    value: String,
    error: String,
}

/// A control in `parameter_inputs.html`.
pub(crate) struct ParameterInput {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) value: String,
    /// The allowed values, if there is a list of them.
    pub(crate) choices: Vec<String>,
    pub(crate) is_multiline: bool,
    /// The `type` of an input whose value is never sent back: `password` or `file`.
    pub(crate) private_type: Option<&'static str>,
    pub(crate) hint: String,
    pub(crate) error: String,
}

/// A value as the user would type it.
fn typed_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), unix_lines)
}

/// Browsers send every line break as CRLF, whatever the page had.
pub(crate) fn unix_lines(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Whether a parameter needs a `textarea`. An `input` turns pasted line breaks into spaces, so only a value that cannot
/// have any gets one.
pub(crate) fn may_have_lines(schema: &Value) -> bool {
    !matches!(schema["type"].as_str(), Some("integer" | "number" | "boolean"))
}

fn schema_of(parameter: &Parameter) -> Value {
    let mut schema: Value = serde_json::from_str(&parameter.schema).unwrap_or_default();
    let default = parameter.default.as_deref().and_then(|default| serde_json::from_str(default).ok());
    if let (Some(keywords), Some(default)) = (schema.as_object_mut(), default) {
        keywords.insert("default".into(), default);
    }
    schema
}

/// The text that the form starts with. It is empty if the scheduled time or the previous result takes precedence over the default.
fn initial_text(parameter: &Parameter) -> Option<String> {
    let is_scheduled_time = parameter.from.as_deref() == Some("/scheduled_at");
    schema_of(parameter)
        .get("default")
        .filter(|_| !is_scheduled_time && parameter.previous_pointer().is_none())
        .map(typed_text)
}

impl ParameterInput {
    pub(crate) fn has_choice(&self) -> bool {
        self.choices.contains(&self.value)
    }

    /// Takes its own error out of `errors`.
    pub(crate) fn new(
        name: &str,
        parameter: &Parameter,
        entered: &Entries,
        errors: &mut Vec<ValidationError>,
    ) -> Self {
        let schema = schema_of(parameter);
        let id = format!("{INPUT_PREFIX}{name}");
        let private_type = match ParameterKind::of(parameter) {
            ParameterKind::Secret => Some("password"),
            ParameterKind::File => Some("file"),
            ParameterKind::Plain => None,
        };
        let is_submitted = !entered.is_empty();
        let entered = entered.iter().find(|(input, _)| *input == id).map(|(_, text)| unix_lines(text));
        // A chosen file has no entry, and an input without a file has an empty one.
        let is_lost = private_type.is_some() && is_submitted && entered.as_deref() != Some("");
        let value = entered.or_else(|| initial_text(parameter)).unwrap_or_default();
        let choices = match schema["enum"].as_array() {
            Some(allowed) => allowed.iter().map(typed_text).collect(),
            None if schema["type"] == "boolean" => vec!["true".into(), "false".into()],
            None => Vec::new(),
        };
        let is_json = schema["type"] == "array" || schema["type"] == "object";
        let is_required = is_required_parameter(parameter);
        let fallback = match parameter.previous_pointer() {
            Some(_) => "Default: from the last successful run",
            None => "Default: the current time",
        };
        let hints = [
            schema["description"].as_str().or(schema["title"].as_str()),
            is_json.then_some("JSON"),
            is_required.then_some("Required"),
            (!is_required && initial_text(parameter).is_none()).then_some(fallback),
        ];
        let pointer = format!("/parameters/{name}");
        let is_own = |error: &ValidationError| {
            error.pointer.strip_prefix(&pointer).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        let error = errors.iter().position(is_own).map(|at| errors.remove(at));
        let error = error.map(|error| format!("{} {}", &error.pointer[pointer.len()..], error.detail));
        let error = error.or_else(|| is_lost.then(|| LOST_VALUE.to_owned()));
        Self {
            id,
            name: name.to_owned(),
            is_multiline: may_have_lines(&schema),
            private_type,
            value,
            choices,
            hint: hints.into_iter().flatten().collect::<Vec<_>>().join(" · "),
            error: error.unwrap_or_default().trim_start().to_owned(),
        }
    }
}

pub(crate) fn entry<'a>(entered: &'a Entries, name: &str) -> &'a str {
    entered.iter().find(|(input, _)| input == name).map_or("", |(_, text)| text.trim())
}

/// The `on` of the request as JSON, unless its input is empty.
fn entered_hosts(entered: &Entries) -> Option<String> {
    let text = entry(entered, HOSTS_INPUT);
    let terms = text.split(',').map(str::trim).filter(|term| !term.is_empty());
    (!text.is_empty()).then(|| Value::from_iter(terms).to_string())
}

impl HostsInput {
    /// `None` if the task has no hosts that a start can narrow.
    async fn of(
        visitor: &Visitor,
        task: &TaskView,
        entered: &Entries,
        errors: &mut Vec<ValidationError>,
    ) -> Option<Self> {
        let tasks = visitor.call.service.task_service();
        let mut hosts = tasks.hosts_of_start(&visitor.caller, task, None).ok()?;
        let total = hosts.len();
        if let Some(terms) = entered_hosts(entered) {
            let on = read::document(json::parse(terms.as_bytes()).ok()?, host_terms);
            match on.map(|on| tasks.hosts_of_start(&visitor.caller, task, Some(&on))) {
                Ok(Ok(narrowed)) => hosts = narrowed,
                Err(faults) | Ok(Err(ServiceError::Invalid { faults })) => {
                    errors.extend(
                        faults.into_iter().map(|fault| ValidationError { pointer: "/on".into(), ..fault }),
                    );
                }
                Ok(Err(_)) => return None,
            }
        }
        let error =
            errors.iter().find(|error| error.pointer.starts_with("/on")).map(|error| error.detail.clone());
        errors.retain(|error| !error.pointer.starts_with("/on"));

        let how = if task.definition.hosts.as_ref()?.is_each() { "each" } else { "one" };
        let narrowed = if hosts.len() < total { format!(", narrowed from {total}") } else { String::new() };
        let sentence = match hosts.len() {
            0 => "No host matches this task.".into(),
            _ if error.is_some() => format!("This task has {}:", counted(total, "host", "hosts")),
            1 => format!("Runs on 1 host{narrowed}:"),
            count => format!("Runs on {how} of {count} hosts{narrowed}:"),
        };

        // The user may lack the right to read agents.
        let agents = visitor.call.service.agent_service().agents(&visitor.caller).await.unwrap_or_default();
        let shown = hosts.iter().take(HOSTS_SHOWN_MAX).map(|name| {
            let agent = agents.iter().find(|agent| agent.name == *name);
            (name.to_string(), agent.map(condition).filter(|condition| *condition != "online"))
        });
        Some(Self {
            sentence,
            shown: shown.collect(),
            more: hosts.len().saturating_sub(HOSTS_SHOWN_MAX),
            value: entry(entered, HOSTS_INPUT).to_owned(),
            error: error.unwrap_or_default(),
        })
    }
}

/// Whether a start leaves the user something to choose: values, or one of several hosts.
pub(crate) fn needs_form(task: &TaskView) -> bool {
    let hosts = task.definition.hosts.as_ref();
    !task.definition.parameters.is_empty() || hosts.is_some_and(|hosts| hosts.selector.names.len() != 1)
}

async fn page(
    visitor: &Visitor,
    task: TaskView,
    entered: &Entries,
    mut errors: Vec<ValidationError>,
) -> Page {
    visitor.caller.may_start_task(&task)?;
    let status = if errors.is_empty() { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY };
    let hosts = HostsInput::of(visitor, &task, entered, &mut errors).await;
    let parameters = task.definition.parameters.iter();
    let inputs =
        parameters.map(|(name, parameter)| ParameterInput::new(name, parameter, entered, &mut errors));
    let page = RunFormPage {
        frame: Frame::new("Tasks", format!("Run {}", task.name), visitor),
        id: task.id,
        inputs: inputs.collect(),
        name: task.name,
        description: task.definition.description,
        hosts,
        errors: errors.into_iter().map(|error| error.detail).collect(),
    };
    Ok(visitor.render_with_status(status, &page))
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let task = visitor.call.service.task_service().task(&visitor.caller, visitor.call.task()?).await?;
    page(&visitor, task, &Entries::new(), Vec::new()).await
}

/// Reads a form with or without files.
async fn read_form(request: &HttpRequest, payload: Payload) -> Result<ReceivedForm, String> {
    let with_files = request.extensions_mut().remove::<FormWithFiles>();
    if let Some(form) = with_files {
        return form.map_err(|problem| problem.detail().to_owned());
    }
    match Form::<Entries>::from_request(request, &mut payload.into_inner()).await {
        Ok(form) => Ok(ReceivedForm { texts: form.into_inner(), files: Vec::new() }),
        // A button without inputs may send no body at all.
        Err(error) if error.as_response_error().status_code() == StatusCode::UNSUPPORTED_MEDIA_TYPE => {
            Ok(ReceivedForm::default())
        }
        Err(error) => Err(format!("cannot read the form: {error}")),
    }
}

/// Starts the task. If it [needs its form](needs_form), other buttons lead there.
pub(crate) async fn start(visitor: Visitor, request: HttpRequest, payload: Payload) -> Page {
    let service = visitor.call.service.task_service();
    let task = service.task(&visitor.caller, visitor.call.task()?).await?;
    let ReceivedForm { texts: entered, files } = match read_form(&request, payload).await {
        Ok(form) => form,
        Err(detail) => {
            return page(
                &visitor,
                task,
                &Vec::new(),
                vec![ValidationError { pointer: String::new(), detail }],
            )
            .await;
        }
    };
    if entered.is_empty() && files.is_empty() && needs_form(&task) {
        return Ok(see_other(&format!("/tasks/{}/run", task.id)));
    }
    if !entry(&entered, PREVIEW_BUTTON).is_empty() {
        return page(&visitor, task, &entered, Vec::new()).await;
    }

    // No file is kept unless all are accepted.
    let mut accepted = Vec::new();
    let mut errors = Vec::new();
    for ChosenFile { input, name, content } in files {
        let Some(parameter) = input.strip_prefix(INPUT_PREFIX) else { continue };
        match content {
            Err(error) => {
                let faults = error.into_faults()?;
                let pointer = format!("/parameters/{parameter}");
                errors
                    .extend(faults.into_iter().map(|it| ValidationError { pointer: pointer.clone(), ..it }));
            }
            Ok(content) => accepted.push((parameter.to_owned(), name, content)),
        }
    }
    if !errors.is_empty() {
        return page(&visitor, task, &entered, errors).await;
    }

    let mut uploads = Vec::new();
    for (parameter, name, content) in accepted {
        let upload = service.finish_upload(content).await?;
        let value = serde_json::to_string(&UploadedFile::new(&name, upload)).unwrap_or_default();
        uploads.push((parameter, Json::Plain(value)));
    }

    // Finding a value's type can match its patterns.
    let form = (task.clone(), entered.clone());
    let body =
        visitor.call.service.compute(&visitor.caller, move || request_body(&form.0, &form.1, uploads)).await;
    let node = json::parse(body.as_bytes()).map_err(Problem::from)?;
    match service.start_job(&visitor.caller, task.id, Some(node)).await {
        Ok(started) => Ok(see_other(&format!("/executions/{}", started.first.id))),
        Err(error) => page(&visitor, task, &entered, error.into_faults()?).await,
    }
}

/// An unchanged input gives no value. Nor does an empty one, unless the user has cleared a default text.
pub(crate) fn entered_values(
    declared: &BTreeMap<String, Parameter>,
    entered: &Entries,
) -> BTreeMap<String, Json> {
    let values = entered.iter().filter_map(|(input, text)| {
        let name = input.strip_prefix(INPUT_PREFIX).filter(|_| input != HOSTS_INPUT)?;
        let parameter = declared.get(name);
        let schema = parameter.map(schema_of).unwrap_or_default();
        let initial = parameter.and_then(initial_text);
        let text = unix_lines(text);
        let is_cleared = initial.is_some() && schema["default"].is_string();
        let is_given = initial.as_ref() != Some(&text) && (!text.is_empty() || is_cleared);
        is_given.then(|| (name.to_owned(), Json::Plain(typed_value(&schema, &text))))
    });
    values.collect_tree()
}

fn request_body(task: &TaskView, entered: &Entries, uploads: Vec<(String, Json)>) -> String {
    let mut values = entered_values(&task.definition.parameters, entered);
    values.extend(uploads);
    let on = entered_hosts(entered).map(|terms| format!(r#","on":{terms}"#)).unwrap_or_default();
    format!(r#"{{"parameters":{}{on}}}"#, Json::Object(values))
}
