//! The path parameters of the matched route.
//!
//! Invariant: authorization and handlers decode them with these functions, so both mean the same resource.

use std::str::FromStr;

use actix_web::HttpRequest;
use escapement_base::identifier::{ExecutionId, TaskId};

use super::problem::Problem;

/// The task in the parameter `id`.
pub(crate) fn task_in(request: &HttpRequest) -> Result<TaskId, Problem> {
    parsed_in(request, "id", "there is no such task: the id in the path must be a UUID")
}

/// The execution in the parameter `id`.
pub(crate) fn execution_in(request: &HttpRequest) -> Result<ExecutionId, Problem> {
    parsed_in(request, "id", "there is no such execution: the id in the path must be a UUID")
}

/// Parses an identifier; 404 with the detail `otherwise` if it is malformed.
pub(crate) fn parsed_in<T: FromStr>(
    request: &HttpRequest,
    name: &str,
    otherwise: &str,
) -> Result<T, Problem> {
    request.match_info().get(name).unwrap_or_default().parse().map_err(|_| Problem::not_found(otherwise))
}

/// A name, fully decoded: the router leaves `/`, `+` and `%` encoded.
pub(crate) fn text_in(request: &HttpRequest, name: &str) -> String {
    let written = request.match_info().get(name).unwrap_or_default();
    ["%2F", "%2f"]
        .iter()
        .fold(written.to_owned(), |text, slash| text.replace(slash, "/"))
        .replace("%2B", "+")
        .replace("%2b", "+")
        .replace("%25", "%")
}
