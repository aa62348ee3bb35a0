//! Validates the names that tasks refer to: calendars, pools, queues, workers. Whether they exist is not
//! checked here.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::limits::{
    CALENDARS_PER_TASK_MAX, CAPACITY_MAX, NOTIFY_PER_TASK_MAX, RESOURCES_PER_TASK_MAX, WORKER_NAME_BYTES_MAX,
};
use escapement_formats::json::{Field, ValidationError, ValidationErrors};

/// Maximum length of a calendar name, in bytes.
pub(super) const CALENDAR_NAME_BYTES_MAX: usize = 128;
/// Describes the allowed characters of a name, for error messages.
pub(crate) const NAMES_ALLOWED: &str = "letters, digits, `-`, `_` or `.`, not only dots";
/// Describes the allowed characters of worker and queue names, for error messages.
pub const WORKER_NAMES_ALLOWED: &str = " of printable ASCII without spaces and `/`";

/// Validates the name of a tenant's object.
pub fn check_name(what: &str, name: &str) -> Result<(), ValidationError> {
    if (1..=CALENDAR_NAME_BYTES_MAX).contains(&name.len()) && is_name(name) {
        return Ok(());
    }
    let detail = format!("{what}'s name must have 1 to {CALENDAR_NAME_BYTES_MAX} {NAMES_ALLOWED}");
    Err(ValidationError { pointer: String::new(), detail })
}

pub(crate) fn is_name(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    name.bytes().all(allowed) && name.bytes().any(|byte| byte != b'.')
}

/// Reads a task's calendar names.
pub fn calendars(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<String>> {
    names(field, "calendars", CALENDARS_PER_TASK_MAX, errors)
}

/// Reads a task's notification names.
pub(super) fn notifications(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Vec<String>> {
    names(field, "notifications", NOTIFY_PER_TASK_MAX, errors)
}

fn names(field: &Field<'_>, of: &str, max: usize, errors: &mut ValidationErrors) -> Option<Vec<String>> {
    let elements = field.elements_up_to(max, of, errors)?;
    let mut seen = BTreeSet::new();
    let mut names = Vec::with_capacity(elements.len());
    for element in elements {
        let allowed = format!(" of {NAMES_ALLOWED}");
        let name = element.text(1..=CALENDAR_NAME_BYTES_MAX, is_name, &allowed, errors);
        let Some(name) = name else { continue };
        if seen.insert(name.clone()) {
            names.push(name);
        } else {
            errors.add(&element.pointer, format!("`{name}` is listed twice"));
        }
    }
    Some(names)
}

/// Reads the shares of pools that a task requests.
pub(crate) fn resources(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<BTreeMap<String, u32>> {
    let entries = field.entries_up_to(RESOURCES_PER_TASK_MAX, "pools", errors)?;
    let mut resources = BTreeMap::new();
    for (name, share) in entries {
        if name.len() > CALENDAR_NAME_BYTES_MAX || !is_name(&name) {
            let allowed = format!("a pool's name must have 1 to {CALENDAR_NAME_BYTES_MAX} {NAMES_ALLOWED}");
            errors.add(&share.pointer, allowed);
        }
        if let Some(share) = share.integer(1..=u64::from(CAPACITY_MAX), errors) {
            resources.insert(name, u32::try_from(share).unwrap_or(CAPACITY_MAX));
        }
    }
    Some(resources)
}

/// Reads a worker or queue name.
pub fn worker_name(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    field.text(1..=WORKER_NAME_BYTES_MAX, is_worker_name, WORKER_NAMES_ALLOWED, errors)
}

/// Whether a text has only characters allowed in worker and queue names. Does not check its length.
pub fn is_worker_name(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/')
}
