//! Converts jobs of other schedulers to tasks with the same behaviour, and reports what cannot be converted.
//!
//! Invariant: nothing is skipped silently. Does not contain: storing the definitions.

mod agent_settings;
mod anacrontab;
mod calendar_event;
mod conversion;
mod cron_comparison;
#[cfg(test)]
mod cron_comparison_tests;
mod cron_log;
mod crontab;
mod crontab_checks;
mod crontab_environment;
mod crontab_files;
mod crontab_handover;
mod crontab_scripts;
mod crontab_shell;
mod crontab_syntax;
#[cfg(test)]
mod crontab_tests;
mod dkron;
mod job_fields;
mod kubernetes;
mod naming;
mod origin;
mod recognition;
mod replacements;
mod robfig;
mod source_tree;
mod source_yaml;
mod systemd;
mod validation;

use std::path::Path;

use serde_json::Value;

pub use self::agent_settings::AGENT_PROGRAMS;
pub use self::conversion::{Conversion, ConvertedTask, Location, Note, NoteKind, SourceFile};
pub use self::cron_comparison::{CronComparison, StartDifference};
pub use self::cron_log::{CronLog, CronLogOptions};
pub use self::crontab::CronFormat;
pub use self::crontab_files::CronImport;
pub use self::crontab_handover::Handover;
pub use self::dkron::convert_dkron;
pub use self::kubernetes::{PodAction, convert_kubernetes};
pub use self::origin::ImportScope;
pub(crate) use self::origin::is_imported;
pub use self::systemd::{Unit, convert_systemd, convert_units};
pub use self::validation::{read_task, validate_task};

/// The timeout for jobs without a time limit: the longest that a task allows.
const UNLIMITED: &str = "7d";

fn file_name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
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

/// Whether imported text would be read as a reference to a secret or an ID token.
fn has_secret_reference(text: &str) -> bool {
    !escapement_security::references(text).is_empty()
}
