//! The API's operational surface: metrics and health checks.

use crate::harness::definitions::{await_count, await_status, every_second, manual, noop, run};
use crate::harness::development::Development;
use crate::harness::wait::until;

#[test]
fn metrics_count_what_matters() {
    let development = Development::start();
    let api = development.api();
    let task = api.create_id(&noop("counted", &manual()));
    let beat = api.create_id(&noop("beat", &every_second()));
    let id = run(&api, &task);
    await_status(&api, &id, "succeeded");
    await_count(&api, &beat, "succeeded", 1);
    let read = || api.send("GET", "/metrics", &[], None);
    let counted = [
        "escapement_fires_total ",
        "escapement_lateness_seconds_count ",
        "escapement_executions_total{outcome=\"succeeded\"} ",
        "escapement_commit_latency_seconds_count ",
        "escapement_leader_changes_total ",
        "escapement_raft_applied_index ",
    ];
    for name in counted {
        until(&format!("{name}counts"), || {
            read().body.lines().filter_map(|line| line.strip_prefix(name)).any(|count| count != "0")
        });
    }
    let metrics = read();
    assert_eq!(metrics.status, 200);
    for name in
        ["escapement_queue_depth ", "escapement_read_model_lag_entries ", "escapement_ledger_lag_events "]
    {
        assert!(metrics.body.contains(name), "{name}in\n{}", metrics.body);
    }
    let shaped = |line: &str| line.starts_with('#') || line.is_empty() || line.starts_with("escapement_");
    assert!(metrics.body.lines().all(shaped), "{}", metrics.body);
}

#[test]
fn the_front_page_and_health_are_open() {
    let development = Development::start();
    let api = development.api().anonymous();
    let page = api.send("GET", "/", &[], None);
    assert_eq!(page.status, 200);
    assert!(page.header("Content-Type").is_some_and(|kind| kind.starts_with("text/html")), "{page:?}");
    for path in ["/healthz", "/readyz", "/healthz/"] {
        assert_eq!(api.send("GET", path, &[], None).status, 200, "{path}");
    }
}
