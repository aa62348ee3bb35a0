//! Converts jobs of other schedulers to tasks with the same behaviour, and reports what cannot be converted.
//!
//! One file per format. Invariant: nothing is skipped silently. Does not contain: storing the definitions.

mod calendar_event;
mod conversion;
mod crontab;
mod dkron;
mod kubernetes;
mod naming;
mod systemd;

use std::collections::BTreeSet;

use serde_json::{Value, json};

pub use self::conversion::{Conversion, ConvertedTask, Location, Note, NoteKind, SourceFile};
pub use self::crontab::Crontab;
pub use self::crontab::crontab;
pub use self::dkron::dkron;
pub use self::kubernetes::kubernetes;
pub use self::naming::assign_names;
pub use self::naming::search_terms;
pub use self::systemd::Unit;
pub use self::systemd::systemd;

/// The timeout for jobs without a time limit: the longest that a task allows.
const UNLIMITED: &str = "7d";

/// The result of an import.
#[derive(Debug, Default, PartialEq)]
pub struct Imported {
    /// Task definitions in the API's format.
    pub tasks: Vec<Value>,
    /// Warnings about anything that was not imported or needs review, each with its location.
    pub notes: Vec<String>,
}

impl Imported {
    /// Adds a task under a unique name.
    fn add(&mut self, mut task: Value) {
        let taken: BTreeSet<&str> = self.tasks.iter().filter_map(|task| task["name"].as_str()).collect();
        let name = task["name"].as_str().unwrap_or_default().to_owned();
        let numbered = (2..).map(|number| format!("{name}-{number}"));
        let free = std::iter::once(name.clone()).chain(numbered).find(|name| !taken.contains(name.as_str()));
        task["name"] = json!(free);
        self.tasks.push(task);
    }

    fn note(&mut self, place: impl std::fmt::Display, note: impl std::fmt::Display) {
        self.notes.push(format!("{place}: {note}"));
    }
}

/// Sets a task field unless the value is null or empty.
fn put(task: &mut Value, name: &str, value: Value) {
    let is_empty = match &value {
        Value::Null => true,
        Value::Object(fields) => fields.is_empty(),
        Value::Array(items) => items.is_empty(),
        _ => false,
    };
    if !is_empty {
        task[name] = value;
    }
}
