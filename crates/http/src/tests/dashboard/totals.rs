//! A total covers its period, and an action or an export covers the rows that its page lists.

use std::time::Duration;

use actix_web::http::Method;
use escapement_base::identifier::ExecutionId;
use escapement_domain::messages::command::Programs;
use escapement_security::Role::Admin;
use serde_json::{Value, json};

use super::{get_page, submit};
use crate::tests::{Api, ApiRequest, manual, text, with};

async fn page(api: &Api, path: &str) -> String {
    let page = get_page(api, path, Admin).await;
    assert_eq!(page.status, 200, "{path}: {}", page.text);
    page.text
}

/// Creates a task whose jobs overlap, and returns its path in the API.
async fn create(api: &Api, name: &str, fields: Value) -> String {
    let task = api.create(with(with(manual(name), json!({ "overlap": "allow" })), fields)).await;
    format!("/api/scheduled-tasks/{}", text(&task, "id"))
}

async fn run(api: &Api, task: &str) -> ExecutionId {
    api.node.advance(1);
    text(&api.post(&format!("{task}/run"), &json!({})).await.expect(202), "id").parse().expect("an id")
}

fn on_queue() -> Value {
    json!({ "action": { "type": "queue", "queue": "mail" } })
}

/// Returns the action of the form that confirms a bulk operation.
async fn ask(api: &Api, path: &str, question: &str) -> String {
    let page = page(api, path).await;
    assert!(page.contains(question), "{question}: {page}");
    page.split('"').find(|part| part.starts_with("/bulk/")).expect("a form").replace("&#38;", "&")
}

async fn confirm(api: &Api, action: &str) {
    assert_eq!(submit(api, action, Admin, &[]).await.status, 303);
    while api.node.service.execution_service().advance_bulk_operations().await {}
}

async fn status(api: &Api, id: ExecutionId) -> String {
    text(&api.get(&format!("/api/executions/{id}")).await.expect(200), "status")
}

/// Starts a run that waits for an approval, a job that runs, and a job that is queued.
async fn start_three(api: &Api) -> [ExecutionId; 3] {
    let action = json!({ "type": "workflow", "steps": { "gate": { "approval": {} } } });
    let blocked = run(api, &create(api, "release", json!({ "action": action })).await).await;
    let task = create(api, "send", on_queue()).await;
    let running = run(api, &task).await;
    api.post("/api/workers/mail/lease", &json!({ "worker": "w1" })).await.expect(200);
    [blocked, running, run(api, &task).await]
}

#[actix_web::test]
async fn the_charts_count_failures_that_are_older_than_the_latest_executions() {
    let api = Api::start();
    api.node.worker(Programs::Any);
    let nightly = create(&api, "nightly", json!({})).await;
    let mut failed = Vec::new();
    for _ in 0..3 {
        let id = run(&api, &nightly).await;
        api.node.fail(id);
        failed.push(id);
    }
    let frequent = format!("{}/runs", create(&api, "frequent", on_queue()).await);
    for _ in 0..2 {
        api.node.advance(1_000);
        api.post(&frequent, &json!({ "runs": vec![json!({}); 1_000] })).await.expect(202);
    }
    api.node.fail(run(&api, &nightly).await);

    let timeline = page(&api, "/timeline?range=1d").await;
    for part in ["<h1>4 executions failed</h1>", "only failures are shown", &failed[0].to_string()] {
        assert!(timeline.contains(part), "{part}: {timeline}");
    }
    for range in ["1h", "1d"] {
        let home = page(&api, &format!("/?range={range}")).await;
        assert!(home.contains("2,000 unfinished, 4 failed"), "{home}");
    }
}

#[actix_web::test]
async fn cancel_all_covers_exactly_the_listed_executions() {
    for (filter, expected, question) in [
        ("running", [false, true, false], "Cancel 1 execution?"),
        ("waiting", [true, false, true], "Cancel 2 executions?"),
    ] {
        let api = Api::start();
        let ids = start_three(&api).await;
        let list = page(&api, &format!("/executions?status={filter}")).await;
        assert_eq!(ids.map(|id| list.contains(&id.to_string())), expected, "{filter}");

        confirm(&api, &ask(&api, &format!("/bulk/cancel?status={filter}"), question).await).await;
        let operation = &api.get("/api/bulk-operations").await.expect(200)["items"][0];
        assert_eq!(operation["done"], expected.iter().filter(|is_listed| **is_listed).count(), "{filter}");
        // The running job ends only when its worker reports.
        for place in [0, 2] {
            assert_eq!(status(&api, ids[place]).await == "cancelled", expected[place], "{filter}");
        }
    }
}

#[actix_web::test]
async fn in_an_older_format_the_list_and_the_operation_both_go_by_status() {
    let api = Api::in_format(25);
    let ids = start_three(&api).await;
    for (filter, expected, question) in [
        ("running", [true, true, false], "Cancel 2 executions?"),
        ("waiting", [false, false, true], "Cancel 1 execution?"),
    ] {
        let list = page(&api, &format!("/executions?status={filter}")).await;
        assert_eq!(ids.map(|id| list.contains(&id.to_string())), expected, "{filter}");
        confirm(&api, &ask(&api, &format!("/bulk/cancel?status={filter}"), question).await).await;
    }
}

#[actix_web::test]
async fn retry_all_leaves_out_an_execution_that_fails_after_the_question() {
    let api = Api::start();
    api.node.worker(Programs::Any);
    let task = create(&api, "send", json!({})).await;
    let counted = run(&api, &task).await;
    api.node.fail(counted);
    let later = run(&api, &task).await;
    let action = ask(&api, "/bulk/retry?task=send", "Retry 1 execution?").await;

    api.node.advance(1_000);
    api.node.fail(later);
    confirm(&api, &action).await;
    assert_ne!(status(&api, counted).await, "failed");
    assert_eq!(status(&api, later).await, "failed");
}

#[actix_web::test]
async fn the_exports_of_alerts_and_incidents_have_the_rows_of_their_pages() {
    let api = Api::start();
    let rule = json!({ "figure": "queue_length", "limit": 0 });
    let channel = json!({ "channel": { "type": "email", "to": "ops@example.com" } });
    for (path, body) in [("notifications/ops", &channel), ("alerts/crowded", &rule), ("alerts/other", &rule)]
    {
        api.send_as_admin(ApiRequest::of(Method::PUT, &format!("/api/{path}")).json(body)).await.expect(201);
    }
    run(&api, &create(&api, "nightly", json!({})).await).await;
    let opening = async {
        api.node.service.alert_service().check_alert("acme", "crowded").await.expect("checked");
        while !page(&api, "/notifications").await.contains("Alert raised") {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        opened = tokio::time::timeout(Duration::from_secs(30), opening) => opened.expect("an incident"),
        ended = api.node.service.notification_service().notify_next("acme", "ops") => panic!("{ended:?}"),
    }

    let incidents = page(&api, "/notifications/csv").await;
    assert!(incidents.contains("\"crowded\",\"Alert raised\""), "{incidents}");
    assert!(page(&api, "/alerts?rule=crowded").await.contains("/alerts/csv?rule=crowded"));
    let alerts = page(&api, "/alerts/csv?rule=crowded").await;
    assert!(alerts.contains("crowded") && !alerts.contains("other"), "{alerts}");
}
