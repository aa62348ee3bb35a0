//! One task: its definition, its state and its decisions.
//!
//! Invariants: at most one execution is ever decided per task and occurrence; the next instant is always
//! later than the last settled one.
//!
//! Does not contain: schedule evaluation (see [`schedule`](escapement_schedule)). Only [`rules`] knows about other tasks.

pub mod action;
pub mod body_format;
pub mod catch_up;
pub mod change;
pub mod claims;
pub mod clock_skew;
pub mod coming;
pub mod date_changes;
mod dates;
pub(crate) mod decide;
pub mod definition;
pub mod forecast;
pub mod inputs;
pub mod listening;
mod misfire;
pub mod name;
pub mod open_failures;
pub mod parameter_kinds;
pub mod parameters;
pub mod plan;
pub mod retry_on;
pub mod rules;
pub mod scheduling_rules;
pub mod script;
pub mod sealed;
pub mod setting_change;
pub mod state;
pub mod texts;
pub mod trigger_options;
pub mod trigger_values;
