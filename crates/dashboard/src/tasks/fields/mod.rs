//! Maps between the task form's fields and the task's document.
//!
//! A form carries the document that it was rendered from, and only controls whose text differs from that
//! document are applied. Invariant: an untouched control changes nothing.

mod catalog;
mod control;
mod labels;
pub(crate) mod layout;
mod phrases;
mod steps;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use catalog::{Field, Section, TASK};
use chrono_tz::Tz;
use escapement_base::timestamp::Timestamp;
use escapement_formats::json::ValidationError;
use escapement_formats::yaml;
use escapement_task_files::files;
use escapement_task_files::tasks::written;
use serde_json::{Value, json};

/// The fields of the form by their names.
pub(crate) type Fields = BTreeMap<String, String>;

/// For a selector and a kind: its main control, and the name that a client may use in its place.
const MAIN_CONTROLS: [(&str, &str, &str, &str); 6] = [
    ("action", "http", "action.url", "work"),
    ("action", "queue", "action.queue", "work"),
    ("trigger", "cron", "when", "when"),
    ("trigger", "interval", "trigger.every", "when"),
    ("trigger", "once", "trigger.at", "when"),
    ("trigger", "event", "trigger.name", "when"),
];

/// The inputs for showing and reading values, apart from the document.
#[derive(Clone)]
pub(crate) struct Context {
    pub(crate) now: Timestamp,
    /// The zone of the times in the form, and the default of a new schedule.
    pub(crate) zone: Tz,
    /// The names of the preceding tasks by id. No name occurs twice.
    pub(crate) task_names: Fields,
}

/// A task being edited.
pub(crate) struct Draft {
    pub(crate) context: Context,
    /// The document that the controls were rendered from. Always an object.
    pub(crate) base: Value,
    /// The base with the edits applied. Always an object.
    pub(crate) document: Value,
    /// The text of the YAML view, if that view is shown.
    pub(crate) yaml: Option<String>,
    /// The step of the base whose controls are shown.
    pub(crate) step: Option<String>,
    /// How a schedule in words was read.
    pub(crate) understood: Option<String>,
    /// The input that could not be applied to the document.
    pub(crate) errors: Vec<ValidationError>,
    syntax_error_line: Option<usize>,
    typed: Fields,
}

impl Draft {
    /// The initial draft for a document.
    pub(crate) fn of(mut document: Value, context: Context) -> Self {
        if let Some(steps) = document.pointer_mut("/action/steps").map(Value::take) {
            set(&mut document, "action", Value::Null);
            set(&mut document, "steps", steps);
        }
        written::expand(&mut document);
        Self {
            context,
            base: document.clone(),
            document,
            yaml: None,
            step: None,
            understood: None,
            errors: Vec::new(),
            syntax_error_line: None,
            typed: Fields::new(),
        }
    }

    /// The initial draft for a new task.
    pub(crate) fn fresh(context: Context) -> Self {
        let document = json!({
            "name": "",
            "trigger": { "type": "cron", "expression": "0 2 * * *", "timezone": context.zone.name() },
            "action": { "type": "process", "shell": "" },
        });
        Self::of(document, context)
    }

    /// The initial draft for a new monitor.
    pub(crate) fn monitor(context: Context) -> Self {
        let Self { mut document, context, .. } = Self::fresh(context);
        document["action"] = json!({ "type": "queue", "queue": "pings" });
        document["queue_timeout"] = "10m".into();
        Self::of(document, context)
    }

    /// Applies a submitted form to the document that it carries, or else to this draft's.
    pub(crate) fn submit(mut self, mut posted: Fields) -> Self {
        if let Some(text) = posted.remove("yaml") {
            return self.with_yaml(text.replace("\r\n", "\n"));
        }
        if let Some(text) = posted.remove("definition").filter(|text| !text.trim().is_empty()) {
            match serde_json::from_str(&text) {
                Ok(document @ Value::Object(_)) => self = Self::of(document, self.context),
                _ => return self.with_yaml(text),
            }
        }
        // A client that edits `definition` itself sends the initial texts of its controls as `before`.
        let before = posted.remove("before").and_then(|text| serde_json::from_str::<Fields>(&text).ok());
        let before = before.unwrap_or_default();
        posted.retain(|name, text| {
            before.get(name).is_none_or(|old| old.trim() != text.replace("\r\n", "\n").trim())
        });
        for (selector, kind, name, alias) in MAIN_CONTROLS {
            if posted.get(selector).map_or(kind_of(&self.base, selector), String::as_str) == kind
                && !posted.contains_key(name)
                && let Some(text) = posted.remove(alias)
            {
                posted.insert(name.into(), text);
            }
        }
        self.typed = posted.clone();
        let phrase = self.read_phrase(&mut posted).transpose();
        let retry = json!({ "max_attempts": 1 });
        let scope = Scope { base: &self.base, prefix: "", typed: &posted, context: &self.context };
        self.errors = scope.apply(&TASK, &mut self.document, &retry);
        match phrase {
            Ok(understood) => self.understood = understood,
            Err(error) => self.errors.push(error),
        }
        // The error of the cron parser would not help with a phrase.
        let expression = self.document["trigger"]["expression"].as_str().unwrap_or_default();
        if expression.chars().take_while(|letter| letter.is_alphabetic()).any(char::is_lowercase)
            && self.document["trigger"]["type"] != "event"
            && self.base["trigger"]["expression"] != expression
        {
            let detail = "not understood; write a cron expression, `weekdays at 2:30` or `in 30m`".into();
            self.errors.push(ValidationError { pointer: "/trigger/expression".into(), detail });
        }
        // The form's default is one attempt, but that of a `retry` object is five.
        if self.document["retry"].is_object()
            && self.document["retry"]["max_attempts"].is_null()
            && !self.base["retry"]["max_attempts"].is_null()
        {
            set(&mut self.document, "retry.max_attempts", 1.into());
        }
        let inherited = self.document.get("retry").cloned().unwrap_or(retry);
        self.apply_step(&inherited);
        self
    }

    fn with_yaml(mut self, text: String) -> Self {
        match files::read_task(&text) {
            Ok(document @ Value::Object(_)) => self.document = document,
            other => {
                let (line, detail) = other.err().unwrap_or((
                    1,
                    "a task is a mapping with `name`, and `script`, `action` or `steps`".into(),
                ));
                self.syntax_error_line = Some(line);
                self.errors.push(ValidationError { pointer: String::new(), detail });
            }
        }
        Self { yaml: Some(text), ..self }
    }

    /// Replaces a schedule in words with the controls that it stands for, and describes the result. A phrase is
    /// refused if its kind of trigger lacks a setting that the form shows.
    fn read_phrase(&self, posted: &mut Fields) -> Option<Result<String, ValidationError>> {
        let scope = self.scope();
        let section = TASK.iter().find(|section| section.selector == "trigger")?;
        let chosen = scope.kind(section);
        let field = section.fields().find(|field| field.applies_to(chosen))?;
        let text = scope.edit(section, field).filter(|_| ["cron", "interval", "once"].contains(&chosen))?;
        let zone =
            posted.get("timezone").filter(|_| chosen == "cron").and_then(|name| name.trim().parse().ok());
        let zone = zone.unwrap_or(self.context.zone);
        let (kind, value) = phrases::schedule(&text, self.context.now, zone)?;
        let (_, _, name, _) = MAIN_CONTROLS.iter().find(|(_, known, ..)| *known == kind)?;
        let meaning = match kind {
            "cron" => format!("the cron expression `{value}`"),
            "interval" => format!("an interval of `{value}`"),
            _ => format!("once, at {value}"),
        };

        // The phrase replaces the expression and its syntax, and has been read in the zone.
        let is_replaced = |path: &str| [field.path, "trigger.syntax", "trigger.timezone"].contains(&path);
        let mut lacking = section
            .fields()
            .filter(|it| it.applies_to(chosen) && !it.applies_to(kind) && !is_replaced(it.path));
        if let Some(dropped) = lacking.find(|it| scope.is_set(section, it)) {
            posted.remove(&field.name(""));
            let detail = format!(
                "`{text}` means {meaning}, which cannot have the setting “{}”. Clear that setting, or write another schedule",
                dropped.label
            );
            return Some(Err(ValidationError { pointer: field.pointer(), detail }));
        }

        posted.insert("trigger".into(), kind.into());
        posted.insert("trigger.syntax".into(), "crontab".into());
        posted.insert((*name).into(), value);
        Some(Ok(format!("Understood `{text}` as {meaning}.")))
    }

    /// Switches the view or the open step, unless that would lose input that could not be applied.
    pub(crate) fn navigate(mut self, button: &str) -> Self {
        if !self.errors.is_empty() {
            return self;
        }
        let renamed = self.step_name().to_owned();
        let mut next = Self::of(self.document.clone(), self.context.clone());
        // The controls edit steps by name, and would discard a list that could not be converted.
        if next.document["steps"].is_array() && self.yaml.is_some() {
            let detail = "each step of a list needs a `name` of its own, and has no `needs`".into();
            self.errors.push(ValidationError { pointer: "/steps".into(), detail });
            return self;
        }
        match button.split_once(':') {
            Some(("add", _)) => next.add_step(),
            Some(("open", name)) => next.open_step(name),
            Some(("remove", _)) => next.move_step(&renamed, None),
            Some(("view", "yaml")) => {
                next.yaml = Some(yaml::write(&written::with_short_scripts(next.document.clone())));
            }
            _ => {}
        }
        next.base = next.document.clone();
        next
    }

    fn scope(&self) -> Scope<'_> {
        Scope { base: &self.base, prefix: "", typed: &self.typed, context: &self.context }
    }
}

/// The controls of the task, or of one step.
struct Scope<'a> {
    base: &'a Value,
    /// The prefix of the controls' names.
    prefix: &'static str,
    typed: &'a Fields,
    context: &'a Context,
}

impl Scope<'_> {
    /// The chosen kind of action or trigger.
    fn kind(&self, section: &Section) -> &str {
        let typed = self.typed.get(&format!("{}{}", self.prefix, section.selector));
        let typed = typed.filter(|typed| section.kinds.iter().any(|(kind, _)| kind == typed));
        typed.map_or(kind_of(self.base, section.selector), String::as_str)
    }

    /// A field's value in the base, or the one that it starts with when its kind is chosen.
    fn initial(&self, section: &Section, field: &Field) -> Value {
        match field.path {
            _ if field.applies_to(kind_of(self.base, section.selector)) => {
                self.base.pointer(&field.pointer()).cloned().unwrap_or_default()
            }
            // A successor inherits its zone, so it does not start with the viewer's.
            "trigger.timezone" if field.kinds != "after" => {
                let mut schedules = self.base["trigger"]["schedules"].as_array().into_iter().flatten();
                schedules.find_map(|it| it["timezone"].as_str()).unwrap_or(self.context.zone.name()).into()
            }
            "action.method" => "GET".into(),
            "action.operation" => "noop".into(),
            _ => Value::Null,
        }
    }

    fn initial_text(&self, section: &Section, field: &Field) -> String {
        let mut value = self.initial(section, field);
        if field.path == "trigger.tasks" {
            self.context.task_names.iter().for_each(|(id, name)| replace_item(&mut value, id, name));
        }
        field.control.normalize(&field.control.show(&value, self.context))
    }

    /// The text of a control, if the user changed it.
    fn edit(&self, section: &Section, field: &Field) -> Option<String> {
        let typed = field.control.normalize(self.typed.get(&field.name(self.prefix))?);
        (typed != self.initial_text(section, field)).then_some(typed)
    }

    /// The text that a control shows.
    fn text(&self, section: &Section, field: &Field) -> String {
        self.edit(section, field).unwrap_or_else(|| self.initial_text(section, field))
    }

    /// Whether a control shows something other than the field's default.
    fn is_set(&self, section: &Section, field: &Field) -> bool {
        self.text(section, field) != field.control.show(&Value::Null, self.context)
    }

    /// Applies the edits to a copy of the base. `retry` is the policy that holds while it has none of its own.
    fn apply(&self, sections: &[Section], target: &mut Value, retry: &Value) -> Vec<ValidationError> {
        let mut errors = Vec::new();
        for section in sections {
            let kind = self.kind(section);
            if kind != kind_of(self.base, section.selector) {
                self.change_kind(section, target);
            }
            for field in section.fields().filter(|field| field.applies_to(kind)) {
                let Some(text) = self.edit(section, field) else { continue };
                match field.control.read(&text, self.context) {
                    Ok(mut value) => {
                        if field.path == "trigger.tasks" {
                            self.context
                                .task_names
                                .iter()
                                .for_each(|(id, name)| replace_item(&mut value, name, id));
                        }
                        if field.path.starts_with("retry.") && target["retry"].is_null() && !value.is_null() {
                            set(target, "retry", retry.clone());
                        }
                        set(target, field.path, value);
                    }
                    Err(detail) => errors.push(ValidationError { pointer: field.pointer(), detail }),
                }
            }
        }
        errors
    }

    /// Replaces the action or the trigger, and keeps the fields that both kinds have.
    fn change_kind(&self, section: &Section, target: &mut Value) {
        if section.selector == "action" {
            ["action", "steps", "approval", "call", "wait"]
                .into_iter()
                .for_each(|key| set(target, key, Value::Null));
        }
        let kind = self.kind(section);
        match kind {
            "workflow" => set(target, "steps", json!({})),
            "approval" | "call" | "wait" => set(target, kind, json!({})),
            "shell" | "script" => set(target, "action", json!({ "type": "process", kind: "" })),
            _ => set(target, section.selector, json!({ "type": kind })),
        }
        for field in section.fields().filter(|field| field.applies_to(kind)) {
            let value = self.initial(section, field);
            if !value.is_null() {
                set(target, field.path, value);
            }
        }
    }
}

fn kind_of<'a>(document: &'a Value, selector: &str) -> &'a str {
    match (selector, document[selector]["type"].as_str().unwrap_or_default()) {
        ("action", _) if document["steps"].is_object() => "workflow",
        ("action", _) if document["approval"].is_object() => "approval",
        ("action", _) if document["call"].is_object() => "call",
        ("action", _) if document["wait"].is_object() => "wait",
        ("action", "process") if ["script", "uses"].iter().any(|it| !document["action"][it].is_null()) => {
            "script"
        }
        ("action", "process") if document["action"]["program"].is_null() => "shell",
        ("trigger", _) if document["trigger"].is_null() => "manual",
        (_, kind) => kind,
    }
}

fn replace_item(list: &mut Value, old: &str, new: &str) {
    for item in list.as_array_mut().into_iter().flatten().filter(|item| item.as_str() == Some(old)) {
        *item = new.into();
    }
}

/// Sets the value at a dotted path. Null removes it, and with it the objects that are left without a setting.
fn set(target: &mut Value, path: &str, value: Value) {
    if !target.is_object() && !value.is_null() {
        *target = json!({});
    }
    let Some(fields) = target.as_object_mut() else { return };
    let (key, rest) = path.split_once('.').unwrap_or((path, ""));
    let child = fields.entry(key).or_insert(Value::Null);
    let mut is_emptied = false;
    if rest.is_empty() {
        *child = value;
    } else {
        // These have a meaning even without fields.
        let may_vanish =
            value.is_null() && !["hosts", "workspace", "approval", "call", "wait"].contains(&key);
        set(child, rest, value);
        let is_unset = |value: &Value| value.is_null() || *value == false || *value == json!([]);
        is_emptied = may_vanish && child.as_object().is_some_and(|child| child.values().all(is_unset));
    }
    if is_emptied || child.is_null() {
        fields.remove(key);
    }
}
