//! Validates hooks.

use std::collections::BTreeMap;

use escapement_base::braces;
use escapement_base::enum_names::EnumNames as _;
use escapement_base::limits::{EVENT_NAME_BYTES_MAX, POINTER_BYTES_MAX};
use escapement_domain::starts::hook::Verification;
use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors, read, request_body};
use escapement_security::secrets_named;
use escapement_security::webhook::check_secret;
use escapement_task_files::tasks::check_name;
use utoipa::ToSchema;

use crate::tasks::relations::TYPE_PLACEHOLDER;

/// Stands for the stored secret, in responses and requests.
pub const MASK: &str = "***";
/// The length of a sender's event type, in bytes.
pub(super) const TYPE_BYTES_MAX: usize = 128;
const TYPES_MAX: usize = 100;
const SUBJECTS_MAX: usize = 500;
/// The length of a sender's name and of its subject, in bytes.
pub(super) const SENDER_BYTES_MAX: usize = 200;
const SECRET_BYTES_MAX: usize = 1_024;
/// Response fields that are ignored when a client sends them back.
const READ_ONLY: [&str; 8] =
    ["name", "url", "problem", "version", "updated_at", "updated_by", "deliveries", "last_delivery_at"];

request_body! {
    /// The definition of a hook.
    #[derive(ToSchema)]
    pub struct HookDefinition("a hook") ignoring READ_ONLY {
        /// How the sender is authenticated: `github`, `gitlab`, `bitbucket`, `slack`, `stripe`, `standard` (Standard Webhooks), or
        /// `none` for the URL alone.
        #[schema(example = "github")]
        verify: String = required(verification),
        /// The secret that the sender has, or `{{secrets.NAME}}`. If omitted or `***`, the stored one is kept.
        #[schema(max_length = 1024)]
        secret: Option<String> = optional(read::line(SECRET_BYTES_MAX)),
        /// The name of the published event. `{type}` in it stands for the sender's event type.
        #[schema(max_length = 256, example = "github.{type}")]
        event: String = required(event_name),
        /// The sender's event types to publish; others are ignored. If empty, all except GitHub's `ping`.
        types: Vec<String> = optional(types) or Vec::new(),
        /// A JSON Pointer to the field of the body that names the person who caused a delivery. That person counts as a
        /// requester of its runs.
        #[schema(example = "/sender/login")]
        sender: Option<String> = optional(sender),
        /// The subjects of those names. Any other name is its own subject.
        subjects: BTreeMap<String, String> = optional(subjects) or BTreeMap::new(),
    }
    check |object, errors| if !subjects.as_ref().is_none_or(BTreeMap::is_empty) { object.require("sender", errors) }
}

impl HookDefinition {
    /// The value of `verify`; `None` if that is not valid.
    pub(super) fn verification(&self) -> Option<Verification> {
        Verification::NAMES.iter().find(|(word, _)| *word == self.verify).map(|(_, value)| *value)
    }

    /// The secret, unless the stored one is to be kept.
    #[must_use]
    pub fn new_secret(&self) -> Option<&str> {
        self.secret.as_deref().filter(|secret| *secret != MASK)
    }

    fn secret_error(&self) -> Option<String> {
        let secret = self.secret.as_deref()?;
        match self.verification()? {
            Verification::None => Some("`verify: none` checks no secret: the URL is the credential".into()),
            _ if secret == MASK || referenced_secret(secret).is_some() => None,
            _ if braces::occur_in(secret) && secret.contains("secrets.") => {
                Some("a reference must be the whole value, written as `{{secrets.NAME}}`".into())
            }
            verify => check_secret(verify, secret).err().map(|error| error.to_string()),
        }
    }
}

/// The name in a value that is exactly `{{secrets.NAME}}`.
#[must_use]
pub fn referenced_secret(value: &str) -> Option<&str> {
    let name = braces::enclosed(value)?.strip_prefix("secrets.")?;
    secrets_named(value).into_iter().eq([name]).then_some(name)
}

/// Validates the name of a hook.
///
/// # Errors
/// A validation error that says what is allowed.
pub fn hook_name(name: &str) -> Result<(), ValidationError> {
    check_name("a hook", name)
}

/// Parses a hook.
///
/// # Errors
/// The validation errors, at least one.
pub fn hook(node: Node<'_>) -> Result<HookDefinition, Vec<ValidationError>> {
    let hook = read::document(node, HookDefinition::read)?;
    match hook.secret_error() {
        Some(detail) => Err(vec![ValidationError { pointer: "/secret".into(), detail }]),
        None => Ok(hook),
    }
}

fn sender(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let pointer = field.line(POINTER_BYTES_MAX, errors)?;
    if escapement_base::json::steps(&pointer).is_none() {
        errors.add(&field.pointer, "expected a JSON Pointer into the body, such as `/sender/login`");
    }
    Some(pointer)
}

fn subjects(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<BTreeMap<String, String>> {
    let mut subjects = BTreeMap::new();
    for (name, subject) in field.entries_up_to(SUBJECTS_MAX, "subjects", errors)? {
        if name.len() > SENDER_BYTES_MAX {
            errors.add(&subject.pointer, format!("a name may have at most {SENDER_BYTES_MAX} bytes"));
        }
        subjects.extend(subject.line(SENDER_BYTES_MAX, errors).map(|subject| (name, subject)));
    }
    Some(subjects)
}

fn verification(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    field.word::<Verification>(errors).map(|verify| verify.word().to_owned())
}

fn event_name(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let name = field.line(EVENT_NAME_BYTES_MAX, errors)?;
    let fixed = name.replacen(TYPE_PLACEHOLDER, "", 1);
    let bytes_max = EVENT_NAME_BYTES_MAX - TYPE_BYTES_MAX;
    if fixed.contains(['{', '}']) {
        errors.add(&field.pointer, "the only placeholder is `{type}`, and it can be used once");
    } else if fixed != name && fixed.len() > bytes_max {
        errors.add(&field.pointer, format!("at most {bytes_max} bytes are allowed besides `{{type}}`"));
    }
    Some(name)
}

fn types(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<String>> {
    if field.element_count() > TYPES_MAX {
        errors.add(&field.pointer, format!("at most {TYPES_MAX} types are allowed"));
        return None;
    }
    let mut types = Vec::new();
    for element in field.elements(errors)? {
        let Some(name) = element.line(TYPE_BYTES_MAX, errors) else { continue };
        if name.contains('*') {
            errors.add(&element.pointer, "wildcards are not supported: list each type, or omit `types`");
        }
        types.push(name);
    }
    Some(types)
}
