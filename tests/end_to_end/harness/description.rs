//! Lists the API's endpoints from its OpenAPI document, so that tests also cover endpoints added later.

use super::api::Api;

/// An id that matches no task, execution or backfill.
pub(crate) const UNKNOWN_ID: &str = "01900000-0000-7000-8000-000000000000";
/// Paths that need no token.
pub(crate) const PUBLIC_PATHS: [&str; 5] =
    ["/", "/healthz", "/readyz", "/openapi.json", "/.well-known/jwks.json"];

/// Every endpoint, as its method and path pattern.
#[track_caller]
pub(crate) fn calls(api: &Api) -> Vec<(String, String)> {
    let description = api.get("/openapi.json");
    let mut calls = Vec::new();
    for (pattern, operations) in description["paths"].as_object().expect("paths") {
        for method in ["get", "put", "post", "delete", "patch", "head", "options"] {
            if operations[method].is_object() {
                calls.push((method.to_uppercase(), pattern.clone()));
            }
        }
    }
    assert!(calls.len() > 60, "they are all there: {calls:?}");
    calls
}

/// Fills in a path pattern with the given task or execution, the calendar `closed`, the pool `staging` or the
/// queue `suites`. Node ids, backfill ids and task names get values that do not exist.
#[track_caller]
pub(crate) fn path_of(pattern: &str, task: &str, execution: &str) -> String {
    let (id, name) = match pattern.split('/').nth(2) {
        Some("scheduled-tasks" | "monitors") => (task, "unheard-of"),
        Some("calendars") => ("", "closed"),
        Some("pools") => ("", "staging"),
        Some("cluster") => ("9", ""),
        _ => (execution, "suites"),
    };
    let path = pattern.replace("{id}", id).replace("{name}", name).replace("{backfill}", UNKNOWN_ID);
    let path = path.replace("{kind}", "queue").replace("{queue}", "suites").replace("{number}", "1");
    let path = path.replace("{key}", "queue:suites").replace("{signal}", "start").replace("{slug}", "job");
    let path = path.replace("{step}", "test").replace("{change}", "999999");
    assert!(!path.contains('{') && !path.contains("//"), "all of {pattern} is known: {path}");
    path
}
