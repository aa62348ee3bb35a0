//! The task document: its schema, serialization and validation, field by field.
//!
//! Everything that accepts or returns tasks uses this: the API and its OpenAPI description, task files, the
//! dashboard and audit exports. Validation is pure: the current time and the workers' capabilities are passed
//! in as [`ValidationContext`]. All errors are collected, each with a JSON Pointer and a message that says what is
//! allowed, so one response reports them all. Does not contain: authorization, or checks that need the
//! replicated state, such as which calendars exist.

mod action;
mod approval;
mod attempt_defaults;
mod built_in_step;
mod call;
mod call_values;
mod coincidence;
mod compiler;
mod conditions;
mod container;
mod dates;
mod definition;
mod dropped_occurrences;
mod enums;
mod expression;
mod fleet_calls;
mod hosts;
mod http_body;
mod http_call;
mod inputs;
mod item_files;
mod joins;
mod kubernetes;
mod lints;
mod literal_braces;
mod manual_start;
mod matrix;
mod minimal;
mod mistakes;
mod monitors;
mod names;
mod offline;
mod older_format;
mod operation;
mod overlap;
mod parameter_commands;
mod parameter_kinds;
mod parameter_references;
mod parameters;
mod policies;
mod predecessors;
mod program;
mod program_limits;
mod rates;
mod references;
mod reusable;
mod script;
mod script_checks;
mod short_forms;
mod ssh_step;
mod standard_steps;
mod step_lists;
mod step_order;
mod step_reads;
mod step_references;
mod steps;
mod successors;
mod task_env;
#[cfg(test)]
mod tests;
mod trigger;
mod trigger_settings;
mod trigger_values;
mod unreachable_steps;
mod waiting;
mod warnings;
mod watermarks;
mod without_cluster;
mod workspace;
pub mod written;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::scheduling_rules::{SchedulingRules, Timing};
use escapement_domain::tasks::state::Phase;
use serde_json::Value;

pub use self::approval::{approval_values, written_parameters};
pub(crate) use self::built_in_step::written_value;
pub use self::call_values::placed_calls;
pub use self::compiler::Compiled;
pub use self::dates::{business_calendar_pointer, unfit_calendars};
pub use self::definition::TaskDefinition;
pub use self::definition::description;
pub use self::definition::labels;
pub use self::enums::State;
pub use self::enums::TaskKind;
pub use self::fleet_calls::{fleets_of, repeated_fleet_error, repeats_fleet};
pub use self::http_call::url_error;
pub use self::joins::date_errors;
pub(crate) use self::lints::silenced_in;
pub use self::lints::{Lint, Warning};
pub(crate) use self::literal_braces::escape_imported;
pub use self::manual_start::{BulkRunRequest, ManualStart, RunRequest, host_terms};
pub use self::minimal::defaults;
pub use self::minimal::minimal_steps;
pub use self::minimal::{lift_finally, minimal_fields};
pub use self::mistakes::errors_among_others;
pub use self::names::WORKER_NAMES_ALLOWED;
pub use self::names::calendars;
pub use self::names::check_name;
pub use self::names::is_worker_name;
pub use self::names::worker_name;
pub use self::operation::REPORT_PERIODS;
pub use self::parameters::{given_values, is_required_parameter, parameter_values, typed_value};
pub use self::predecessors::TaskNames;
pub use self::predecessors::predecessor_names;
pub use self::predecessors::written_name;
pub use self::program::PROGRAMS_ALLOWED;
pub use self::program::ProgramsOffered;
pub use self::program::is_program;
pub use self::rates::{parse_rate, read_rate};
pub(crate) use self::reusable::step_file_errors;
pub use self::reusable::{is_file as is_step_file, new_step_versions};
pub use self::script_checks::is_shell_command;
pub use self::short_forms::{SCRIPT_FIELDS, written_pointer};
pub use self::standard_steps::{StandardStep, standard_step, standard_steps};
pub use self::steps::placed_actions;
pub use self::successors::{
    complete_successor, keep_stored_utc, loses_inherited_zone, written_predecessors, zone_of,
};
pub use self::trigger::relative_time_error;
pub use self::warnings::named_warnings;
pub use self::without_cluster::validate_without_cluster;
pub use self::without_cluster::{compile_without_cluster, errors_beside};
use escapement_executor::ProcessRules;
use escapement_formats::json::{Node, ValidationError};
pub use program_limits::{memory_size, storage_size};

/// Response fields that are ignored when a client sends them back.
pub(crate) const READ_ONLY: [&str; 22] = [
    "id",
    "tenant",
    "owner",
    "version",
    "pause_reason",
    "paused_until",
    "failures_in_a_row",
    "created_at",
    "updated_at",
    "next_fire_at",
    "last_execution",
    "loan",
    "no_loan_reason",
    "pending_timers",
    "next_timer_at",
    "hold",
    "pause_effect",
    "resume_effect",
    "verdict",
    "cannot_run",
    "masked",
    "warnings",
];

/// The context that validation needs.
#[derive(Clone, Debug)]
pub struct ValidationContext<'a> {
    /// The format version that the cluster writes.
    pub format: u8,
    /// The current time.
    pub now: Timestamp,
    /// Why the task is being validated.
    pub purpose: Purpose,
    /// Which programs the workers run.
    pub programs: &'a ProgramsOffered,
    /// The task's tenant.
    pub tenant: &'a str,
    /// This node's rules for running programs.
    pub rules: &'a ProcessRules,
    /// Whether the author manages the cluster.
    pub manages_cluster: bool,
    /// Whether the author may read the tenant's audit log.
    pub audits: bool,
    /// The name in the document, by which a step can refer to its own task. The compiler sets it.
    pub own_name: Option<&'a str>,
}

/// Why a task is being validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// To create it.
    Create,
    /// To create it, unless a request with the same idempotency key already did. The leader, which knows the
    /// key, decides whether its time has passed.
    CreateUnderKey,
    /// To replace the definition of an existing task.
    Replace {
        /// The current time of its `once` trigger, which may have passed.
        once_at: Option<Timestamp>,
        /// Whether the new definition is one that was stored earlier, as in a rollback or an undo.
        is_restored: bool,
    },
}

/// A task that passed every check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatedTask {
    /// The definition.
    pub definition: Definition,
    /// The requested state, if any.
    pub state: Option<RequestedState>,
}

/// The state that a client requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestedState {
    /// It fires.
    Active,
    /// It does not fire until it is resumed.
    Paused,
}

/// Validates a task. `pointer` is its position in the document, or empty if it is the whole document.
/// The task may refer to its predecessors by `task_names`.
///
/// # Errors
/// All validation errors, at least one.
pub fn check(
    node: Node<'_>,
    pointer: &str,
    context: &ValidationContext<'_>,
    task_names: &TaskNames,
) -> Result<ValidatedTask, Vec<ValidationError>> {
    let mut compiled = compiler::compile(node, pointer, context, task_names);
    if matches!(context.purpose, Purpose::Replace { is_restored: true, .. }) {
        without_cluster::waive_later_refusals(&mut compiled, node, pointer, task_names, context.now);
    }
    compiled.into_valid()
}

/// Returns an error if a scheduled task has no future occurrence. Unscheduled tasks always pass. `place` is
/// its position in the document.
#[must_use]
pub fn no_occurrence_error(definition: &Definition, place: &str, now: Timestamp) -> Option<ValidationError> {
    let timing = SchedulingRules::of(definition).timing;
    let timetable = Timetable::compile(definition, TaskId(0), now, Vec::new()).ok()?;
    if timing == Timing::Unscheduled || timetable.first(timing, now).is_some() {
        return None;
    }
    let (field, detail) = match definition.end_at {
        Some(end) => {
            ("/end_at", format!("the trigger has no occurrence between now and {end}; choose a later end"))
        }
        None => ("/trigger", "the trigger has no future occurrence".to_owned()),
    };
    Some(ValidationError { pointer: format!("{place}{field}"), detail })
}

/// A definition as a client would write it, with every default filled in.
#[must_use]
pub fn definition_json(definition: &Definition) -> Value {
    let mut document =
        serde_json::to_value(TaskDefinition::of(definition.clone(), Phase::Active)).unwrap_or_default();
    if let Value::Object(fields) = &mut document {
        fields.remove("state");
    }
    document
}

/// The names of the fields in which two definitions differ, including those that only one of them has.
#[must_use]
pub fn changed_fields(before: &Value, after: &Value) -> Vec<String> {
    let names = [before, after].into_iter().filter_map(Value::as_object).flat_map(|fields| fields.keys());
    let mut changed: Vec<String> = names.filter(|name| before[name] != after[name]).cloned().collect();
    changed.sort();
    changed.dedup();
    changed
}

/// How a warning about broken callers, pending timers or queued jobs begins.
pub const BREAKING_CHANGE: &str = "breaking change: ";
