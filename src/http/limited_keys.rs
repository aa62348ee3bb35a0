//! API keys that are limited to queues, labels or calls: what they may call, and about what.
//!
//! Invariant: such a key makes no call that is not listed here, so that one that is added later is closed to it. What lists tell is
//! narrowed by the service.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use actix_web::dev::ServiceRequest;
use escapement_domain::identifier::{ExecutionId, TaskId};
use escapement_domain::security::KeyLimits;

use super::openapi::operation_ids;
use super::problem::Problem;
use crate::json::{nearest, shown};
use crate::security::Principal;
use crate::service::{Caller, Consistency, Service};

/// About what a call is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum About {
    /// Tasks within reach: the service sees to it.
    Tasks,
    /// The task in the path.
    Task,
    /// The execution in the path.
    Execution,
    /// Queues within reach: the service sees to it.
    Queues,
    /// The queue in the path.
    Queue,
    /// The execution in the path, for whoever works on it.
    Work,
}

/// The calls that a key can make which is limited to labels or queues, by their operation ids.
const OPEN: [(About, &[&str]); 6] = [
    (
        About::Tasks,
        &[
            "list_tasks",
            "create_task",
            "create_tasks",
            "apply_tasks",
            "get_task_by_name",
            "put_task_by_name",
            "plan_task_by_name",
            "delete_task_by_name",
            "list_executions",
            "list_dead_letters",
            "retry_dead_letters",
            "stream_events",
        ],
    ),
    (
        About::Task,
        &[
            "get_task",
            "update_task",
            "delete_task",
            "run_task",
            "pause_task",
            "resume_task",
            "list_next_fires",
            "explain_task",
            "list_task_events",
            "list_changed_occurrences",
            "change_occurrence",
            "backfill_task",
            "list_backfills",
            "cancel_backfill",
            "get_ping_address",
        ],
    ),
    (
        About::Execution,
        &["get_execution", "list_execution_logs", "change_execution", "cancel_execution", "retry_execution"],
    ),
    (About::Queues, &["list_queues"]),
    (About::Queue, &["get_queue", "pause_queue", "resume_queue", "lease_executions"]),
    (About::Work, &["extend_lease", "report_progress", "complete_attempt"]),
];

/// The name of each call, by its method and the pattern of its path.
static NAMES: LazyLock<BTreeMap<(&'static str, String), String>> = LazyLock::new(operation_ids);

/// Checks the names of calls to which a key is to be limited.
///
/// # Errors
/// The place of the first that there is not, and which may be meant.
pub(super) fn check_names(calls: &[Arc<str>]) -> Result<(), (usize, String)> {
    let known: Vec<&str> = NAMES.values().map(String::as_str).collect();
    let unknown = calls.iter().position(|call| !known.contains(&&**call));
    let Some(place) = unknown else { return Ok(()) };
    let meant =
        nearest(&calls[place], &known).map_or_else(String::new, |name| format!("; did you mean `{name}`?"));
    Err((place, format!("`{}` is no `operationId` of /openapi.json{meant}", shown(&calls[place]))))
}

/// Refuses a request of a limited key that goes beyond what it is limited to.
pub(super) async fn check(
    service: &Service,
    principal: &Principal,
    request: &ServiceRequest,
) -> Result<(), Problem> {
    let Some(limits) = &principal.limits else { return Ok(()) };
    let Some(pattern) = request.match_pattern() else { return Ok(()) };
    let Some(name) = NAMES.get(&(super::routes::method_name(request.method()), pattern.clone())) else {
        return Ok(());
    };
    let is_named = limits.calls.is_empty() || limits.calls.iter().any(|call| **call == **name);
    // Another key would not have its limits.
    if !is_named || name == "create_api_key" {
        return Err(refused(limits, name));
    }
    if !limits.bounds_reach() {
        return Ok(());
    }
    let about = OPEN.iter().find(|(_, names)| names.contains(&name.as_str())).map(|(about, _)| *about);
    let caller = Caller {
        principal: principal.clone(),
        correlation_id: "".into(),
        idempotency: None,
        consistency: Consistency::Linearizable,
    };
    let named = |part: &str| segment(&pattern, request.path(), part);
    match about {
        Some(About::Tasks) if !limits.labels.is_empty() => Ok(()),
        Some(About::Queues) if !limits.queues.is_empty() => Ok(()),
        Some(About::Queue) if limits.reaches_queue(named("{name}").or(named("{queue}")).unwrap_or("")) => {
            Ok(())
        }
        // What is no identifier names nothing, as the handler says.
        Some(About::Task) => match named("{id}").and_then(|id| id.parse::<TaskId>().ok()) {
            Some(id) if !limits.labels.is_empty() => Ok(service.reach_task(&caller, id).await?),
            None => Ok(()),
            Some(_) => Err(refused(limits, name)),
        },
        Some(about @ (About::Execution | About::Work)) => {
            match named("{id}").and_then(|id| id.parse::<ExecutionId>().ok()) {
                Some(id) if about == About::Work => Ok(service.reach_work(&caller, id).await?),
                Some(id) => Ok(service.reach_execution(&caller, id).await?),
                None => Ok(()),
            }
        }
        _ => Err(refused(limits, name)),
    }
}

/// What stands in a path where its pattern has this part.
fn segment<'p>(pattern: &str, path: &'p str, part: &str) -> Option<&'p str> {
    pattern.split('/').zip(path.split('/')).find(|(name, _)| *name == part).map(|(_, found)| found)
}

fn refused(limits: &KeyLimits, name: &str) -> Problem {
    let sorts = [("queues", &limits.queues), ("labels", &limits.labels), ("calls", &limits.calls)];
    let told = sorts.iter().filter(|(_, names)| !names.is_empty());
    let told: Vec<String> = told.map(|(sort, names)| format!("the {sort} {}", names.join(", "))).collect();
    Problem::forbidden(format!(
        "this API key is limited to {}: that does not include {name}",
        told.join(" and ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_call_that_is_open_to_limited_keys_is_one_of_the_api() {
        let names: Vec<Arc<str>> =
            OPEN.iter().flat_map(|(_, names)| names.iter()).map(|name| Arc::from(*name)).collect();
        assert_eq!(check_names(&names), Ok(()));
        let (place, told) = check_names(&["run_task".into(), "run_tsk".into()]).expect_err("there is none");
        assert!(place == 1 && told.contains("run_task"), "{told}");
        assert!(!names.iter().any(|name| &**name == "create_api_key"));
    }

    #[test]
    fn a_path_names_what_its_pattern_says() {
        let found = segment("/api/workers/{queue}/lease", "/api/workers/ios/lease", "{queue}");
        assert_eq!(found, Some("ios"));
        assert_eq!(segment("/api/queues", "/api/queues", "{name}"), None);
    }
}
