//! `escapement dev --demo`: the examples run, and existing items stay as they are.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_count, executions, manual, noop};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::wait::until;

#[track_caller]
fn restart_with_demo(development: &mut Development, added: usize) -> Api {
    development.restart_as(|mut command| {
        command.arg("--demo");
        command
    });
    await_demo(development, added)
}

#[track_caller]
fn await_demo(development: &Development, added: usize) -> Api {
    let ready = format!("The demo is ready (tasks added: {added})");
    until(&ready, || {
        let printed = development.node.printed();
        assert!(!printed.contains("is incomplete") && !printed.contains("has no history"), "{printed}");
        printed.contains(&ready)
    });
    development.api()
}

#[track_caller]
fn task_named(api: &Api, name: &str) -> Value {
    let mut found = items(&api.get(&format!("/api/scheduled-tasks?name={name}")));
    assert_eq!(found.len(), 1, "{name}");
    found.remove(0)
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_demo_runs_its_examples_once_and_changes_no_existing_item() {
    let mut development = Development::start();
    let api = development.api();
    let own = api.create(&noop("backup-database", &manual()));
    api.send("PUT", "/api/pools/demo-database", &[], Some(r#"{"capacity": 7}"#));

    let api = restart_with_demo(&mut development, 14);
    let id = |name: &str| text(&task_named(&api, name), "id");
    assert_eq!(task_named(&api, "backup-database")["action"], own["action"]);
    assert!(executions(&api, &text(&own, "id")).is_empty());
    assert_eq!(api.get("/api/pools/demo-database")["capacity"], 7);
    for task in items(&api.get("/api/scheduled-tasks")).iter().filter(|task| task["id"] != own["id"]) {
        assert_eq!(task["labels"]["demo"], "true", "{task}");
        assert!(text(task, "description").starts_with("Demo: "), "{task}");
    }
    for (name, status) in [
        ("check-storefront", "succeeded"),
        ("import-orders", "failed"),
        ("send-invoices", "failed"),
        ("rebuild-search-index", "running"),
        ("transcode-videos", "queued"),
        ("checkout-tests", "succeeded"),
        ("remind-unpaid-order", "succeeded"),
        ("offsite-backup", "succeeded"),
        ("open-ticket", "succeeded"),
        ("patch-hosts", "failed"),
    ] {
        await_count(&api, &id(name), status, 1);
    }
    assert_eq!(await_count(&api, &id("sync-exchange-rates"), "succeeded", 1)[0]["attempt"], 2);
    assert_eq!(task_named(&api, "send-newsletter")["state"], "paused");
    let flaky = format!("/api/scheduled-tasks/{}/tests/flaky", id("checkout-tests"));
    for (path, pointer, expected) in [
        (flaky.as_str(), "/items/0/name", "checkout::pays_by_card"),
        ("/api/notifications", "/items/0/incidents/0/state", "open"),
        ("/api/approvals", "/items/0/artifacts/0/path", "release-notes.txt"),
    ] {
        until(path, || api.get(path).pointer(pointer) == Some(&json!(expected)));
    }
    until("the alert is raised", || api.get("/api/alerts")["items"][0]["raised"][0].is_object());
    let release = id("release-shop");
    run_cli(&api, &["approve", "release-shop", "--yes"], None).expect(0);
    await_count(&api, &release, "succeeded", 1);
    let decided = run_cli(&api, &["approval", "show", "release-shop"], None).expect(0).out;
    assert!(decided.contains("2.4.0"), "{decided}");

    // The chain was left out because of the user's task, and is all that the next start adds.
    api.send("DELETE", &format!("/api/scheduled-tasks/{}", text(&own, "id")), &[], None);
    let api = restart_with_demo(&mut development, 2);
    await_count(&api, &text(&task_named(&api, "verify-backup"), "id"), "succeeded", 1);
    assert_eq!(task_named(&api, "release-shop")["version"], 1);
    assert_eq!(executions(&api, &release).len(), 1);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_new_directory_gets_a_week_of_history() {
    let mut development = Development::start_as(|mut command| {
        command.arg("--demo");
        command
    });
    let api = await_demo(&development, 16);
    let printed = |arguments: &[&str]| run_cli(&api, arguments, None).expect(0).out;
    let id = |name: &str| text(&task_named(&api, name), "id");

    let reports = await_count(&api, &id("sales-report"), "succeeded", 6);
    let late = text(&reports[1], "id");
    let why = printed(&["why", &late]);
    assert!(why.contains("demo-database") && why.contains("rebuild-search-index"), "{why}");
    let log = printed(&["logs", &late]);
    assert!(log.contains("demo history") && log.contains("1204 orders"), "{log}");

    let changes = printed(&["changes"]);
    assert!(changes.contains("import-orders") && changes.contains("demo"), "{changes}");
    let flaky = format!("/api/scheduled-tasks/{}/tests/flaky", id("checkout-tests"));
    until("several nights are flaky", || api.get(&flaky)["items"][0]["flaky"].as_u64() > Some(3));
    let rollout = await_count(&api, &id("patch-hosts"), "failed", 1);
    assert!(text(&rollout[0], "error").contains("1 of 2 hosts: demo-web-2"), "{rollout:?}");
    printed(&["audit", "verify"]);

    let api = restart_with_demo(&mut development, 0);
    assert!(items(&api.get("/api/agents")).iter().all(|agent| agent["online"] == true));
}
