//! The built-in steps `sql`, `mail` and `copy`.
//!
//! A host starts each attempt of such a step as a process of our own binary, so it has the job's user, sandbox, limits
//! and masks. The step reads its inputs from the environment, and knows nothing about tasks or nodes.

mod attempt;
mod copy;
mod inputs;
mod mail;
mod sql;

use std::process::ExitCode;

use attempt::{Attempt, Failure};
use inputs::Inputs;

/// Runs the step with this name as the whole process.
pub fn run(name: &str) -> ExitCode {
    let step: fn(&Inputs, &Attempt) -> Result<(), Failure> = match name {
        "copy" => copy::run,
        "mail" => mail::run,
        "sql" => sql::run,
        _ => |_, _| Err(Failure("this host's release has no such step; upgrade it".to_owned())),
    };
    attempt::run_as_program(name, step)
}
