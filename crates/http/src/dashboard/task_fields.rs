//! Maps between the task form's fields and the JSON document, and merges edits to either.
//!
//! Invariant: an untouched field changes nothing, and anything the form has no field for stays as written.

use std::collections::BTreeMap;

use escapement_formats::json;
use serde_json::{Map, Value, json};

/// The fields of the form by their names.
pub(super) type Fields = BTreeMap<String, String>;

/// The form value for an action or trigger that the form has no field for.
pub(super) const OTHER: &str = "other";
/// The actions: form value, API type, and the JSON key that the form field maps to.
const ACTIONS: [(&str, &str, &str); 3] =
    [("shell", "process", "shell"), ("http", "http", "url"), ("queue", "queue", "queue")];
/// The triggers: type, and the JSON key that the form field maps to.
const TRIGGERS: [(&str, &str); 5] =
    [("cron", "expression"), ("interval", "every"), ("once", "at"), ("event", "name"), ("manual", "")];

/// A task being edited, as form fields and as a document.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Draft {
    /// The document as it is shown.
    pub(super) text: String,
    /// The current field values.
    pub(super) fields: Fields,
    /// The field values when the page was rendered. A difference is an edit by the user.
    before: Fields,
    /// The parsed document, or the parse error.
    pub(super) document: Result<Value, String>,
}

impl Draft {
    /// The initial draft for a document.
    pub(super) fn of(document: Value) -> Self {
        let fields = fields_of(&document);
        Self { text: format!("{document:#}"), before: fields.clone(), fields, document: Ok(document) }
    }

    /// The initial draft for a new task.
    pub(super) fn fresh() -> Self {
        Self::of(json!({
            "name": "",
            "trigger": { "type": "cron", "expression": "0 2 * * *", "timezone": "UTC" },
            "action": { "type": "process", "shell": "" },
        }))
    }

    /// Reads a submitted form. Edited fields override the document.
    pub(super) fn sent(mut posted: Fields) -> Self {
        let text = posted.remove("definition").filter(|text| !text.trim().is_empty());
        let before = posted.remove("before").and_then(|before| serde_json::from_str::<Fields>(&before).ok());
        let draft = match text.as_deref().map(object) {
            None => Self::fresh(),
            Some(Ok(document)) => Self { text: text.unwrap_or_default(), ..Self::of(document) },
            Some(Err(problem)) => {
                let before = before.unwrap_or_default();
                let fields = before.clone().into_iter().chain(posted).collect();
                return Self { text: text.unwrap_or_default(), fields, before, document: Err(problem) };
            }
        };
        let before = before.unwrap_or_else(|| draft.fields.clone());
        // Browsers submit line breaks as CRLF.
        let plain = |(name, value): (String, String)| (name, value.replace("\r\n", "\n").trim().to_owned());
        let is_changed = |(name, value): &(String, String)| {
            before.get(name).is_some_and(|before| before.trim() != value.as_str())
        };
        let changed: Fields = posted.into_iter().map(plain).filter(is_changed).collect();
        match draft.document {
            Ok(mut document) if !changed.is_empty() => {
                put(&mut document, &changed);
                Self::of(document)
            }
            document => Self { document, ..draft },
        }
    }

    /// A field's value; empty if it is missing.
    pub(super) fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }

    /// The original field values, to be sent with the next submission.
    pub(super) fn before(&self) -> String {
        json!(self.before).to_string()
    }
}

fn object(text: &str) -> Result<Value, String> {
    json::parse(text.as_bytes()).map_err(|error| error.to_string())?;
    match serde_json::from_str(text) {
        Ok(document @ Value::Object(_)) => Ok(document),
        Ok(_) => Err("a task is a JSON object: `{ … }`".into()),
        Err(error) => Err(error.to_string()),
    }
}

fn fields_of(document: &Value) -> Fields {
    let text = |pointer: &str| match document.pointer(pointer) {
        Some(Value::String(text)) => text.clone(),
        Some(Value::Null) | None => String::new(),
        Some(other) => other.to_string(),
    };
    let or = |pointer: &str, default_value: &str| match text(pointer) {
        found if found.is_empty() && document.pointer(pointer).is_none() => default_value.to_owned(),
        found => found,
    };
    let action = text("/action/type");
    let trigger = text("/trigger/type");
    let action = ACTIONS.iter().find(|(_, kind, key)| {
        // A program with its own arguments is not a shell command.
        *kind == action && (*key != "shell" || document.pointer("/action/shell").is_some())
    });
    let trigger = TRIGGERS.iter().find(|(kind, _)| *kind == trigger);
    let fields = [
        ("name", text("/name")),
        ("action", action.map_or(OTHER, |(word, ..)| word).to_owned()),
        ("work", action.map_or_else(String::new, |(.., key)| text(&format!("/action/{key}")))),
        ("trigger", trigger.map_or(OTHER, |(kind, _)| kind).to_owned()),
        ("when", trigger.map_or_else(String::new, |(_, key)| text(&format!("/trigger/{key}")))),
        ("timezone", or("/trigger/timezone", "UTC")),
        ("overlap", or("/overlap", "skip")),
        ("attempts", or("/retry/max_attempts", "1")),
        ("timeout", or("/timeout", "5m")),
        ("deadline", text("/deadline")),
    ];
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Returns the object in a field, replacing any other value there.
fn part<'d>(document: &'d mut Value, name: &str) -> Option<&'d mut Map<String, Value>> {
    let part = document.as_object_mut()?.entry(name).or_insert_with(|| json!({}));
    if !part.is_object() {
        *part = json!({});
    }
    part.as_object_mut()
}

/// Changes an object's type if it differs, dropping the old type's fields. Returns whether it changed.
fn retype(part: &mut Map<String, Value>, kind: &str) -> bool {
    let is_other = part.get("type").and_then(Value::as_str) != Some(kind);
    if is_other {
        part.clear();
        part.insert("type".into(), kind.into());
    }
    is_other
}

fn put(document: &mut Value, changed: &Fields) {
    let mut fields = fields_of(document);
    fields.extend(changed.clone());
    let has = |names: &[&str]| names.iter().any(|name| changed.contains_key(*name));
    for name in ["name", "overlap", "timeout"].into_iter().filter(|name| has(&[name])) {
        document[name] = fields[name].clone().into();
    }
    if has(&["deadline"]) {
        document["deadline"] = Some(fields["deadline"].clone()).filter(|text| !text.is_empty()).into();
    }
    if has(&["attempts"])
        && let Some(retry) = part(document, "retry")
    {
        let attempts = &fields["attempts"];
        let count = attempts.parse::<u32>().map_or_else(|_| attempts.clone().into(), Value::from);
        retry.insert("max_attempts".into(), count);
    }
    if has(&["action", "work"])
        && let Some((_, kind, key)) = ACTIONS.iter().find(|(word, ..)| *word == fields["action"])
        && let Some(action) = part(document, "action")
    {
        if retype(action, kind) && *kind == "http" {
            action.insert("method".into(), "GET".into());
        }
        if *kind == "process" {
            action.retain(|name, _| name != "program" && name != "args");
        }
        action.insert((*key).into(), fields["work"].clone().into());
        document.as_object_mut().and_then(|task| task.remove("steps"));
    }
    // A recurrence rule can have several lines, so only its zone has a field.
    if has(&["timezone"]) && document["trigger"]["type"] == "rrule" {
        document["trigger"]["timezone"] = fields["timezone"].clone().into();
    }
    if has(&["trigger", "when", "timezone"])
        && let Some((kind, key)) = TRIGGERS.iter().find(|(kind, _)| *kind == fields["trigger"])
        && let Some(trigger) = part(document, "trigger")
    {
        retype(trigger, kind);
        if *kind == "cron" {
            trigger.insert("timezone".into(), fields["timezone"].clone().into());
        }
        if !key.is_empty() {
            trigger.insert((*key).into(), fields["when"].clone().into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A document that the form covers only in part.
    fn known() -> Value {
        json!({
            "name": "nightly",
            "trigger": { "type": "cron", "expression": "0 2 * * *", "timezone": "Europe/Berlin", "dst": { "gap": "skip" } },
            "action": { "type": "http", "method": "PUT", "url": "https://a.example/", "body": { "empty": "", "none": null } },
            "labels": { "team": "qa" },
            "retry": { "max_attempts": 3, "max_losses": 2, "max_delay": "1m" },
        })
    }

    /// Submits the form of [`known`] with some fields edited, and optionally the document too.
    fn send(changed: &[(&str, &str)], text: Option<&str>) -> Draft {
        let page = Draft::of(known());
        let mut posted = page.fields.clone();
        posted.insert("before".into(), page.before());
        posted.insert("definition".into(), text.map_or(page.text, str::to_owned));
        posted.extend(changed.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())));
        Draft::sent(posted)
    }

    #[test]
    fn a_recurrence_rule_is_kept_and_its_zone_can_be_edited() {
        let mut document = known();
        document["trigger"] = json!({ "type": "rrule", "rule": "DTSTART:20270101\nRRULE:FREQ=DAILY" });
        let page = Draft::of(document.clone());
        let mut posted = page.fields.clone();
        posted.extend([("before".into(), page.before()), ("definition".into(), page.text)]);
        posted.insert("timezone".into(), "Asia/Tokyo".into());
        document["trigger"]["timezone"] = "Asia/Tokyo".into();
        assert_eq!(Draft::sent(posted).document, Ok(document));
    }

    #[test]
    fn a_deadline_is_set_kept_and_removed() {
        let set = send(&[("deadline", "09:00")], None);
        let edit = |name: &str, value: &str| {
            let mut posted = set.fields.clone();
            posted.extend([("before".into(), set.before()), ("definition".into(), set.text.clone())]);
            posted.insert(name.into(), value.into());
            Draft::sent(posted).document.expect("valid")["deadline"].clone()
        };
        assert_eq!(edit("name", "renamed"), "09:00");
        assert_eq!(edit("deadline", ""), Value::Null);
    }

    #[test]
    fn fields_unknown_to_the_form_are_kept() {
        assert_eq!(send(&[], None), Draft::of(known()));
        let changed = [("when", "30 4 * * *"), ("work", "https://b.example/"), ("attempts", "5")];
        let mut expected = known();
        expected["trigger"]["expression"] = "30 4 * * *".into();
        expected["action"]["url"] = "https://b.example/".into();
        expected["retry"]["max_attempts"] = 5.into();
        assert_eq!(send(&changed, None).document, Ok(expected));
    }

    #[test]
    fn fields_and_document_are_changed_at_once() {
        let text = known().to_string().replace("\"qa\"", "\"web\"").replace("nightly", "daily");
        let draft = send(&[("timezone", "UTC")], Some(&text));
        let document = draft.document.clone().expect("a document");
        assert_eq!((&document["labels"]["team"], &document["name"]), (&json!("web"), &json!("daily")));
        assert_eq!((draft.field("name"), &document["trigger"]["timezone"]), ("daily", &json!("UTC")));
        let broken = send(&[("name", "weekly")], Some("{"));
        assert!(broken.document.is_err() && broken.text == "{" && broken.field("name") == "weekly");
        // No edit is lost once the document is fixed.
        let mut posted = broken.fields.clone();
        posted.insert("before".into(), broken.before());
        posted.insert("definition".into(), known().to_string());
        assert_eq!(Draft::sent(posted).document.expect("valid again")["name"], "weekly");
    }

    #[test]
    fn changing_the_type_resets_the_object_and_unsupported_types_are_kept() {
        let document = send(&[("action", "shell"), ("work", "ls\r\ndate")], None).document.expect("one");
        assert_eq!(document["action"], json!({ "type": "process", "shell": "ls\ndate" }));
        let program = json!({ "type": "process", "program": "/usr/bin/true", "env": { "A": "" } });
        let draft = Draft::of(json!({ "action": program, "trigger": { "type": "after", "tasks": [] } }));
        assert_eq!((draft.field("action"), draft.field("trigger")), (OTHER, OTHER));
        let mut document = draft.document.expect("one");
        put(&mut document, &Fields::from([("work".into(), "x".into()), ("when".into(), "x".into())]));
        assert_eq!(document["action"], program);
    }
}
