//! The fields and sections of the task form.
//!
//! Invariant: every field in the schema of a task has a control. The schema gives its type, its choices and the kinds that have it.

use std::sync::LazyLock;

use serde_json::Value;

use super::control::Control;
use super::labels::{self, Label, Placement};

static SCHEMAS: LazyLock<Value> = LazyLock::new(|| escapement_api::tasks_schema()["$defs"].take());
pub(super) static TASK: LazyLock<Vec<Section>> =
    LazyLock::new(|| sections(labels::TASK, &SCHEMAS["TaskDefinition"]));
pub(super) static STEP: LazyLock<Vec<Section>> =
    LazyLock::new(|| sections(labels::STEP, &SCHEMAS["WorkflowStep"]));

/// One field of a task or of a step.
#[derive(Clone, Copy)]
pub(super) struct Field {
    /// The keys that lead to it, separated by dots.
    pub(super) path: &'static str,
    pub(super) control: Control,
    pub(super) label: &'static str,
    pub(super) hint: &'static str,
    /// The kinds of action or trigger that have it, separated by spaces; empty for all.
    pub(super) kinds: &'static str,
}

impl Field {
    pub(super) fn applies_to(&self, kind: &str) -> bool {
        self.kinds.is_empty() || self.kinds.split(' ').any(|known| known == kind)
    }

    /// The name of its control.
    pub(super) fn name(&self, prefix: &str) -> String {
        let name = match self.path {
            "action.shell" => "work",
            "action.junit" if self.kinds == "http" => "action.has_report",
            "trigger.expression" if self.kinds == "event" => "trigger.filter_expression",
            "trigger.expression" => "when",
            "trigger.timezone" if self.kinds == "after" => "trigger.successor_timezone",
            "trigger.timezone" => "timezone",
            "retry.max_attempts" => "attempts",
            path => path,
        };
        format!("{prefix}{name}")
    }

    pub(super) fn pointer(&self) -> String {
        format!("/{}", self.path.replace('.', "/"))
    }
}

/// Fields that are shown together.
pub(super) struct Section {
    pub(super) title: &'static str,
    /// The object whose kind is chosen here: `action`, `trigger`, or empty.
    pub(super) selector: &'static str,
    pub(super) kinds: &'static [(&'static str, &'static str)],
    pub(super) main: Vec<Field>,
    pub(super) folded_title: &'static str,
    folded: Vec<Field>,
}

impl Section {
    pub(super) fn fields(&self) -> impl Iterator<Item = &Field> {
        self.main.iter().chain(&self.folded)
    }
}

/// Arranges the fields of an object. Its texts are leaked, because the result lives as long as the process.
pub(super) fn sections(placements: &[Placement], schema: &'static Value) -> Vec<Section> {
    let mut declared = Vec::new();
    collect(schema, "", "", &mut declared);

    let mut sections = Vec::new();
    for &Placement { title, selector, kinds, main, folded_title, folded } in placements {
        let main = main.iter().filter_map(|label| labelled(label, &declared)).collect();
        let folded =
            folded.iter().copied().flatten().filter_map(|label| labelled(label, &declared)).collect();
        sections.push(Section { title, selector, kinds, main, folded_title, folded });
    }

    let root = |field: &Field| field.path.split('.').next();
    for field in declared {
        if sections.iter().flat_map(Section::fields).any(|it| it.path == field.path) {
            continue;
        }
        let beside = sections.iter().position(|it| it.fields().any(|it| root(it) == root(&field)));
        let index = beside.unwrap_or(sections.len() - 1);
        sections[index].folded.push(field);
    }
    sections
}

/// The field of a label, if the object has it.
fn labelled(label: &Label, declared: &[Field]) -> Option<Field> {
    // `shell` is a short form, which only requests have.
    let path = if label.path == "action.shell" { "action.program" } else { label.path };
    let is_meant = |it: &&Field| label.kinds.split_whitespace().all(|kind| it.applies_to(kind));
    let field = declared.iter().filter(|it| it.path == path).find(is_meant)?;
    Some(Field {
        path: label.path,
        control: label.control.unwrap_or(field.control),
        label: label.text,
        hint: label.hint,
        kinds: if label.kinds.is_empty() { field.kinds } else { label.kinds },
    })
}

/// Adds the fields of an object, and those of the objects in it.
fn collect(object: &'static Value, prefix: &str, kinds: &'static str, fields: &mut Vec<Field>) {
    for (name, schema) in object["properties"].as_object().into_iter().flatten() {
        let path: &str = format!("{prefix}{name}").leak();
        // The kind has a selector, and steps have their own editor.
        if name == "type" || path == "action.steps" {
            continue;
        }

        let options = alternatives(schema);
        let mut described = [schema].into_iter().chain(schema["oneOf"].as_array().into_iter().flatten());
        let hint = described.find_map(|it| it["description"].as_str()).unwrap_or_default();
        let is_object = options.iter().any(|it| it["properties"].is_object());
        if is_object {
            for option in &options {
                let inner = match (option["properties"]["type"]["enum"][0].as_str(), path) {
                    (Some("process"), _) => "script shell process",
                    (Some(kind), _) | (None, kind @ ("approval" | "call" | "wait")) => kind,
                    (None, _) => kinds,
                };
                collect(option, &format!("{path}."), inner, fields);
            }
        }

        let control = match options.first() {
            // These have a meaning even without fields.
            Some(_) if is_object && ["hosts", "workspace"].contains(&path) => Control::Presence,
            Some(option) if !is_object => control_of(option, hint, schema["oneOf"].is_array()),
            _ => continue,
        };
        // Two kinds share a control, unless the name has another meaning in each.
        let is_shared = |it: &&mut Field| it.path == path && it.control == control && name != "expression";
        match fields.iter_mut().find(is_shared) {
            Some(field) => field.kinds = format!("{} {kinds}", field.kinds).leak(),
            None => fields.push(Field { path, control, label: path, hint, kinds }),
        }
    }
}

/// The schemas that a value may match, without references, `null` and deprecated ones.
fn alternatives(schema: &'static Value) -> Vec<&'static Value> {
    if let Some(reference) = schema["$ref"].as_str() {
        return alternatives(&SCHEMAS[reference.trim_start_matches("#/$defs/")]);
    }
    match schema["oneOf"].as_array().or(schema["anyOf"].as_array()) {
        Some(list) => list.iter().flat_map(alternatives).collect(),
        None if schema["type"] == "null" || schema["deprecated"] == true => Vec::new(),
        None => vec![schema],
    }
}

fn control_of(schema: &Value, description: &str, is_nullable: bool) -> Control {
    if let Some(words) = schema["enum"].as_array() {
        // The state `finished` cannot be requested.
        let mut words = Vec::from_iter(words.iter().filter_map(Value::as_str).filter(|it| *it != "finished"));
        let default = words.iter().position(|word| description.contains(&format!("Default: `{word}`")));
        // A default that is not one of the words depends on other fields.
        let may_be_unset = is_nullable || description.contains("Default: ");
        let first = default.map(|index| words.remove(index)).or(may_be_unset.then_some(""));
        return Control::Choice(Vec::from_iter(first.into_iter().chain(words)).join(" ").leak());
    }

    // A nullable type is a list such as `["string", "null"]`.
    match schema["type"].as_str().or(schema["type"][0].as_str()) {
        Some("string") => Control::Text,
        Some("integer" | "number") => Control::Number,
        Some("boolean") => Control::Flag,
        Some("array") if schema["items"]["type"] == "string" => Control::Lines,
        Some("object") if schema["additionalProperties"]["type"] == "string" => Control::Pairs,
        _ => Control::Yaml,
    }
}
