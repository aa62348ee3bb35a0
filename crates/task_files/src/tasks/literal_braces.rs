//! Names in double braces that are text. A document writes them as `{{!NAME}}`, and a definition without the `!`.
//!
//! Invariant: reading and printing are inverse, so a stored task that is read and saved again keeps its texts. A name
//! without the `!` is either substituted or refused.

use escapement_base::braces::{self, Braces};
use escapement_domain::starts::run_values;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::texts::{References, WORKSPACE};
use escapement_formats::json::{Field, ValidationErrors, escaped, nearest, shown};
use escapement_security::is_secret_name;
use serde_json::Value;

use super::compiler::Unread;

const ESCAPE: char = '!';
const OPENING_BYTES: usize = 2;
/// The names that are reported for one text.
const ERRORS_PER_TEXT_MAX: usize = 5;
const ID_TOKEN: &str = "id_token:";
const ROOTS: [&str; 7] = ["parameters", "steps", "matrix", "run", "task", "secrets", "vars"];

/// Where a text stands.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Field(References),
    Workspace(References),
    Default,
    TriggerValue,
}

/// The kinds of references that the runs of a definition substitute.
#[derive(Clone, Copy, Default)]
struct Substituted {
    values: bool,
    run_in_actions: bool,
    run_in_records: bool,
}

impl Substituted {
    fn of(definition: &Definition) -> Self {
        let has_shards = definition.action.steps().iter().any(|step| step.options.split.is_some());
        let run_in_actions = definition.has_run_references() || has_shards;
        Self {
            values: run_in_actions || definition.has_steps() || !definition.parameters.is_empty(),
            run_in_actions,
            run_in_records: definition.offsets.is_some(),
        }
    }

    /// Whether a name is a reference in a place. The checks of references then decide whether it is a valid one.
    fn has(self, name: &str, place: Place) -> bool {
        let (root, path) = split_root(name);
        let references = match place {
            Place::Field(references) | Place::Workspace(references) => references,
            Place::Default => {
                return self.run_in_records && name.strip_prefix("run.").is_some_and(run_values::is_recorded);
            }
            Place::TriggerValue => return false,
        };
        match root {
            _ if name.starts_with(ID_TOKEN) => {
                matches!(references, References::Secrets | References::Recorded)
            }
            _ if !path.is_empty() && !path.starts_with(['.', '[']) => false,
            "parameters" | "matrix" | "steps" => self.values || references == References::Recorded,
            "run" if place == Place::Field(References::Recorded) => self.run_in_records,
            "run" => self.run_in_actions,
            "secrets" if references == References::Secrets => {
                path.strip_prefix('.').is_some_and(is_secret_name)
            }
            "secrets" => references == References::Recorded && path.starts_with('.'),
            _ => false,
        }
    }
}

fn split_root(name: &str) -> (&str, &str) {
    let is_word = |it: char| it.is_ascii_alphanumeric() || it == '_' || it == '-';
    name.split_at(name.find(|it| !is_word(it)).unwrap_or(name.len()))
}

/// The name in some braces, and whether it is escaped. `{{.Id}}` and `{{json .}}` have none.
fn name_in<'a>(text: &'a str, found: &Braces<'_>) -> Option<(&'a str, bool)> {
    let written = braces::enclosed(&text[found.range.clone()])?;
    let name = written.trim_start_matches(ESCAPE).trim_matches(' ');
    let (root, path) = split_root(name);
    let is_name = root.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && (path.is_empty() || path.starts_with(['.', '[', '(']) || path.trim_start().starts_with('|'));
    (is_name || name.starts_with(ID_TOKEN)).then_some((name, written.starts_with(ESCAPE)))
}

/// Visits the texts that have braces, outside scripts and the constants of steps, each with its JSON Pointer.
fn visit(definition: &mut Definition, visitor: &mut dyn FnMut(&mut String, Place, &str)) {
    definition.visit_texts(&mut |text| {
        if text.references != References::Literal && braces::occur_in(text.value) {
            let pointer = text.pointer();
            let place = if text.owner == WORKSPACE { Place::Workspace } else { Place::Field };
            visitor(text.value, place(text.references), &pointer);
        }
    });
    for (name, parameter) in &mut definition.parameters {
        if let Some(default) = parameter.default.as_mut().filter(|default| braces::occur_in(default)) {
            visitor(default, Place::Default, &format!("/parameters/{}/default", escaped(name)));
        }
    }
}

/// Removes the escapes of a definition, and refuses each other name that nothing would substitute.
pub(super) fn read(
    definition: &mut Definition,
    task: &Field<'_>,
    unread: &Unread,
    errors: &mut ValidationErrors,
) {
    let mut substituted = Substituted::of(definition);
    substituted.values |= unread.has(&["parameters", "hosts", "script", "matrix", "split"]);
    visit(definition, &mut |text, place, pointer| {
        *text = read_text(text, substituted, place, &format!("{}{pointer}", task.pointer), errors);
    });
}

/// The same for the values of a trigger.
pub(super) fn read_trigger_values(values: Sealed, pointer: &str, errors: &mut ValidationErrors) -> Sealed {
    let Some(text) = values.text() else { return values };
    Sealed::in_clear(read_text(text, Substituted::default(), Place::TriggerValue, pointer, errors).into())
}

fn read_text(
    text: &str,
    substituted: Substituted,
    place: Place,
    pointer: &str,
    errors: &mut ValidationErrors,
) -> String {
    let mut plain = String::new();
    let mut from = 0;
    let errors_max = errors.len() + ERRORS_PER_TEXT_MAX;
    for found in braces::find(text) {
        let Some((name, is_escaped)) = name_in(text, &found) else { continue };
        let is_reference = substituted.has(name, place);
        let written = &text[found.range.clone()];
        let inside = found.range.start + OPENING_BYTES;

        // `${{parameters.price}}` is an amount, and `${{ parameters.price }}` is the syntax of GitHub Actions.
        let has_foreign_dollar = text[..found.range.start].ends_with('$')
            && (text[inside..].starts_with(' ') || name.starts_with("secrets."));
        let is_escaped_twice = is_escaped && text[inside + 1..].starts_with(ESCAPE);
        let detail = match (is_escaped, is_reference) {
            (true, _) if !is_reference || is_escaped_twice => {
                plain.push_str(&text[from..inside]);
                from = inside + ESCAPE.len_utf8();
                continue;
            }
            _ if errors.len() >= errors_max => continue,
            (true, _) => {
                "cannot be text here; make it the `default` of a parameter, and refer to that".to_owned()
            }
            (false, true) if has_foreign_dollar && name.starts_with("secrets.") => {
                "would keep the `$` before it; remove the `$`, or make it part of the secret".to_owned()
            }
            (false, true) if has_foreign_dollar => {
                "would keep the `$` before it; remove the `$`, or to keep it, the spaces in the braces"
                    .to_owned()
            }
            (false, true) => continue,
            (false, false) => {
                let literal = shown(&with_escapes(written, &|_| false));
                format!("{}; to keep the braces as text, write `{literal}`", why_no_reference(name, place))
            }
        };
        errors.add(pointer, format!("`{}` {detail}", shown(written)));
    }
    plain + &text[from..]
}

fn why_no_reference(name: &str, place: Place) -> String {
    let (root, path) = split_root(name);
    let reason = match (root, place) {
        _ if name.starts_with(ID_TOKEN) => "this field takes no secrets and no tokens",
        _ if !ROOTS.contains(&root) => {
            return match nearest(root, &ROOTS).filter(|_| path.starts_with('.')) {
                Some(near) => format!("is not a reference, but `{{{{{near}{}}}}}` would be", shown(path)),
                None => format!("is not a reference, which begins with one of {}", ROOTS.join(", ")),
            };
        }
        ("vars", _) => "the command line fills it in only if the file declares `vars`",
        ("task", _) if path != ".name" => "a task has only `task.name`",
        (_, Place::Default) => {
            "a default can refer only to the task's name, and to the id, number and time of its run"
        }
        (_, Place::TriggerValue) => {
            "the values of a trigger take no references, but the `default` of a parameter can refer to the run"
        }
        ("secrets", Place::Field(References::Secrets) | Place::Workspace(References::Secrets)) => {
            "the name of a secret has only letters, digits, `-`, `_` and `.`"
        }
        ("secrets", _) => "this field takes no secrets",
        (_, Place::Field(References::Refused)) => "this field takes no references",
        _ if path.contains(['(', '|']) => "a reference cannot have a function or a filter",
        (_, Place::Workspace(_)) => "a checkout can refer only to parameters",
        _ => "the task has neither `parameters` nor `steps`",
    };
    format!("has no value: {reason}")
}

/// Escapes the names that are text in a definition, for its document.
pub(super) fn print(definition: &mut Definition) {
    let substituted = Substituted::of(definition);
    visit(definition, &mut |text, place, _| *text = with_escapes(text, &|name| substituted.has(name, place)));

    for values in definition.trigger_options.iter_mut().filter_map(|trigger| trigger.parameters.as_mut()) {
        if let Some(text) = values.text() {
            *values = Sealed::in_clear(with_escapes(text, &|_| false).into());
        }
    }
}

/// Escapes the names in the task that another scheduler's job has become. Secrets remain references.
pub(crate) fn escape_imported(task: &mut Value) {
    for field in ["action", "steps", "env"] {
        task.get_mut(field).into_iter().for_each(escape_part);
    }
}

fn escape_part(part: &mut Value) {
    match part {
        Value::String(text) => {
            *text = with_escapes(text, &|name| {
                Substituted::default().has(name, Place::Field(References::Secrets))
            });
        }
        Value::Array(items) => items.iter_mut().for_each(escape_part),
        Value::Object(fields) => {
            fields.iter_mut().filter(|(name, _)| *name != "script").for_each(|(_, field)| escape_part(field));
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn with_escapes(text: &str, is_reference: &dyn Fn(&str) -> bool) -> String {
    let mut written = String::new();
    let mut from = 0;
    for found in braces::find(text) {
        if name_in(text, &found).is_some_and(|(name, is_escaped)| is_escaped || !is_reference(name)) {
            let inside = found.range.start + OPENING_BYTES;
            written.push_str(&text[from..inside]);
            written.push(ESCAPE);
            from = inside;
        }
    }
    written + &text[from..]
}
