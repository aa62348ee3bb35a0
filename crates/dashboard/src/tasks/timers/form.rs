//! The form that sets a timer, or changes a pending one.
//!
//! Invariant: a change replaces a timer that is still pending, so it never adds a run.

use std::collections::BTreeMap;

use actix_web::http::StatusCode;
use actix_web::web::Form;
use askama::Template;
use escapement_api::problem::Problem;
use escapement_base::collecting::CollectTree as _;
use escapement_base::json::Json;
use escapement_domain::messages::response::Rejection;
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::timers::{Timer, TimerRejection};
use escapement_formats::json::{self, ValidationError};
use escapement_service::ServiceError;
use escapement_service::tasks::view::TaskView;
use escapement_task_files::tasks::{is_required_parameter, typed_value};
use serde_json::Value;
use serde_json::value::RawValue;

use super::timer_task;
use crate::context::frame::{Frame, Page, Visitor, encoded, see_other};
use crate::context::zone::Zone;
use crate::runs::run_form::{may_have_lines, unix_lines};

/// The hidden input with the sequence of the timer that the form changes.
const REPLACES_INPUT: &str = "replaces";

/// The text of each input, by name.
type TimerEntries = BTreeMap<String, String>;

#[derive(Template)]
#[template(path = "timer_form.html")]
struct TimerFormPage<'a> {
    frame: Frame,
    task: &'a TaskView,
    /// The sequence of the timer that is changed; `None` for a new timer.
    replaces: Option<u64>,
    /// The legend and the inputs of each group.
    groups: [(&'static str, Vec<TimerInput>); 2],
    /// The errors that belong to no input.
    errors: Vec<ValidationError>,
}

struct TimerInput {
    name: String,
    label: String,
    value: String,
    is_multiline: bool,
    is_read_only: bool,
    hint: String,
    error: String,
}

fn replaced_sequence(entered: &TimerEntries) -> Option<u64> {
    entered.get(REPLACES_INPUT)?.parse().ok()
}

fn schema_of(parameter: &Parameter) -> Value {
    serde_json::from_str(&parameter.schema).unwrap_or_default()
}

fn hint_of(parameter: &Parameter) -> String {
    let schema = schema_of(parameter);
    let default = parameter
        .default
        .as_deref()
        .map(str::to_owned)
        .or_else(|| schema.get("default").map(Value::to_string));
    let hints = [
        schema["description"].as_str().map(str::to_owned),
        is_required_parameter(parameter).then(|| "Required".into()),
        schema["type"].as_str().map(|kind| format!("Type: {kind}")),
        schema.get("enum").map(|choices| format!("One of `{choices}`")),
        default.map(|default| format!("Default: `{default}`")),
    ];
    hints.into_iter().flatten().collect::<Vec<_>>().join(" · ")
}

fn page(
    visitor: &Visitor,
    task: &TaskView,
    entered: &TimerEntries,
    mut errors: Vec<ValidationError>,
) -> Page {
    visitor.caller.may_operate_task(task)?;
    let status = if errors.is_empty() { StatusCode::OK } else { StatusCode::UNPROCESSABLE_ENTITY };
    // One input stands for both `in` and `at`, so the API's message about either may not fit.
    for error in errors.iter_mut().filter(|error| error.pointer == "/in" || error.pointer == "/at") {
        error.pointer = "/in".into();
        let text = entered.get("when").map_or("", |text| text.trim());
        if text.is_empty() {
            error.detail = "a delay or a time is required".into();
        } else if text.contains(':') {
            error.detail = format!("`{text}` is not a valid date and time in {}", visitor.zone.name());
        }
    }
    let mut input = |name: &str, pointer: &str, label: &str, hint: &str| {
        let own =
            errors.iter().position(|error| format!("{}/", error.pointer).starts_with(&format!("{pointer}/")));
        TimerInput {
            name: name.into(),
            label: label.into(),
            value: entered.get(name).cloned().unwrap_or_default(),
            is_multiline: false,
            is_read_only: false,
            hint: hint.into(),
            error: own.map(|at| errors.remove(at).detail).unwrap_or_default(),
        }
    };
    let now = visitor.zone.field(visitor.call.service.now()).replace('T', " ");
    let when = format!("A delay such as `in 30m`, or a time in {} such as `{now}`.", visitor.zone.name());
    let replaces = replaced_sequence(entered);
    let key = match replaces {
        Some(_) => "The key cannot be changed. For another key, cancel this timer and set a new one.",
        None => "Such as `order-17`. A pending timer with the same key is replaced.",
    };
    let timer = vec![
        TimerInput { is_read_only: replaces.is_some(), ..input("key", "/key", "Key", key) },
        input("when", "/in", "When", &when),
        input(
            "max_delay",
            "/max_delay",
            "Maximum delay",
            "Optional. It fires at most this long after its key was first set.",
        ),
    ];
    let parameters = task.definition.parameters.iter().map(|(name, parameter)| TimerInput {
        is_multiline: may_have_lines(&schema_of(parameter)),
        ..input(&format!("parameter.{name}"), &format!("/parameters/{name}"), name, &hint_of(parameter))
    });
    let groups = [("Timer", timer), ("Parameters", parameters.collect())];
    let action = if replaces.is_some() { "Change a timer of" } else { "Set a timer for" };
    let frame = Frame::new("Timers", format!("{action} {}", task.name), visitor);
    Ok(visitor.render_with_status(status, &TimerFormPage { frame, task, replaces, groups, errors }))
}

fn values_of(timer: &Timer) -> BTreeMap<String, &RawValue> {
    timer.parameters().and_then(|values| serde_json::from_str(values).ok()).unwrap_or_default()
}

/// A value as a browser returns it from the form, with LF for each line break.
fn text_of(value: &RawValue) -> String {
    unix_lines(&serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned()))
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let key = parameters.text("key").unwrap_or_default();
    parameters.finish()?;
    let (task, _) = timer_task(&visitor).await?;
    let mut entered = TimerEntries::new();
    if !key.is_empty() {
        // The list that led here may be outdated.
        let Some(timer) = visitor.call.service.timer_service().timer(&visitor.caller, task.id, &key).await?
        else {
            return Ok(see_other(&format!("/tasks/{}/timers?key={}&done=missing", task.id, encoded(&key))));
        };
        entered.insert(REPLACES_INPUT.into(), timer.id().sequence.to_string());
        entered.insert("when".into(), visitor.zone.field(timer.id().at).replace('T', " "));
        entered.extend(
            values_of(&timer).into_iter().map(|(name, value)| (format!("parameter.{name}"), text_of(value))),
        );
    }
    entered.insert("key".into(), key);
    page(&visitor, &task, &entered, Vec::new())
}

/// The API's request for a form. Unchanged inputs keep the exact time and values of the pending timer, which
/// their text cannot always express.
fn request_body(task: &TaskView, entered: &TimerEntries, pending: Option<&Timer>, zone: Zone) -> String {
    let field = |name: &str| entered.get(name).map_or("", |text| text.trim());
    let local = field("when").replacen(' ', "T", 1);
    let unchanged = pending.map(|timer| timer.id().at).filter(|at| zone.field(*at) == local);
    let (name, due) = match unchanged.or_else(|| zone.read(&local)) {
        Some(at) => ("at", at.to_string()),
        None => ("in", field("when").trim_start_matches("in ").trim_start_matches('+').to_owned()),
    };
    let stored = pending.map(values_of).unwrap_or_default();
    let values = task.definition.parameters.iter().filter_map(|(name, parameter)| {
        let text = unix_lines(entered.get(&format!("parameter.{name}"))?);
        let value = match stored.get(name) {
            Some(value) if text_of(value) == text => value.get().to_owned(),
            _ if text.is_empty() => return None,
            _ => typed_value(&schema_of(parameter), &text),
        };
        Some((name.clone(), Json::Plain(value)))
    });
    let max_delay = Value::from(Some(field("max_delay")).filter(|text| !text.is_empty()));
    let values = Json::Object(values.collect_tree());
    format!(r#"{{"{name}":{},"max_delay":{max_delay},"parameters":{values}}}"#, Value::from(due))
}

pub(crate) async fn set(visitor: Visitor, form: Form<TimerEntries>) -> Page {
    let (task, _) = timer_task(&visitor).await?;
    let service = visitor.call.service.timer_service();
    let key = form.get("key").map_or("", String::as_str);
    let pending = service.timer(&visitor.caller, task.id, key).await?;
    // Finding a value's type can match its patterns.
    let (own_task, entered, zone) = (task.clone(), form.0.clone(), visitor.zone);
    let body = visitor
        .call
        .service
        .compute(&visitor.caller, move || request_body(&own_task, &entered, pending.as_ref(), zone))
        .await;
    let node = json::parse(body.as_bytes()).map_err(Problem::from)?;
    let done = match replaced_sequence(&form) {
        Some(replaces) => {
            service.change_timer(&visitor.caller, task.id, key, replaces, node).await.map(|()| "changed")
        }
        None => {
            let set = service.set_timer(&visitor.caller, task.id, key, node).await;
            set.map(|(is_new, _)| if is_new { "set" } else { "replaced" })
        }
    };
    match done {
        Ok(done) => Ok(see_other(&format!("/tasks/{}/timers?key={}&done={done}", task.id, encoded(key)))),
        Err(ServiceError::Rejected(Rejection::Timer(TimerRejection::NotPending { .. }, _))) => {
            let current = service.timer(&visitor.caller, task.id, key).await?;
            outdated_page(&visitor, &task, form.0.clone(), current.as_ref())
        }
        Err(error) => page(&visitor, &task, &form, error.into_faults()?),
    }
}

/// Shows a change again whose timer has ended. `current` is the timer that has its key now.
fn outdated_page(
    visitor: &Visitor,
    task: &TaskView,
    mut entered: TimerEntries,
    current: Option<&Timer>,
) -> Page {
    let detail = match current {
        Some(timer) => {
            entered.insert(REPLACES_INPUT.into(), timer.id().sequence.to_string());
            format!(
                "{} set this timer again after you opened the form. Saving again overwrites that change.",
                timer.set_by()
            )
        }
        None => "Nothing was saved, because the timer has fired or was cancelled after you opened the form. \
                 To run the task again, set a new timer."
            .into(),
    };
    page(visitor, task, &entered, vec![ValidationError { pointer: String::new(), detail }])
}
