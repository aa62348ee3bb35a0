//! Worst-case inputs for code that runs on threads which tenants share, each with a budget.

mod combinations;
mod documents;
mod schedules;
mod services;
mod texts;

use escapement_cost::{Budget, Generator, check};

/// Bytes of the largest request body, except for `bulk` and `apply`.
const BODY_BYTES: usize = 1024 * 1024;

/// Wraps a JSON value in `depth` objects whose keys are not sorted.
fn nested(depth: usize, value: &str) -> String {
    format!("{}{value}{}", r#"{"b":"#.repeat(depth), r#","a":0}"#.repeat(depth))
}
