//! Pages stay under 100 KB with large contents, and lead to the parts that they leave out.

use actix_web::http::Method;
use escapement_domain::messages::command::Programs;
use escapement_security::Role::Admin;
use serde_json::{Value, json};

use super::{get_page, submit};
use crate::tests::{Api, ApiRequest, manual, text, with};

fn start() -> Api {
    let api = Api::start_with(None);
    api.node.worker(Programs::Any);
    api.node.outputs.lines.lock().insert(1, vec!["a line of output"; 1_000]);
    api
}

async fn assert_small(api: &Api, path: &str, parts: &[&str]) {
    let page = get_page(api, path, Admin).await;
    assert!(page.text.len() < 100_000, "{path}: {} bytes", page.text.len());
    for part in parts {
        assert!(page.status == 200 && page.text.contains(part), "{part} in {path}: {}", page.text);
    }
}

async fn create(api: &Api, name: &str, fields: Value) -> String {
    text(&api.create(with(manual(name), fields)).await, "id")
}

async fn run(api: &Api, task: &str) -> String {
    text(&api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).await.expect(202), "id")
}

#[actix_web::test]
async fn a_large_definition_is_cut_and_linked() {
    let api = start();
    let action = json!({ "type": "queue", "queue": "q", "payload": { "text": "<".repeat(30_000) } });
    let path = format!("/tasks/{}", create(&api, "large", json!({ "action": action })).await);
    assert_small(&api, &path, &["Show the whole definition"]).await;
    assert_small(&api, &format!("{path}?definition"), &[&"<".repeat(30_000)]).await;
    assert_eq!(submit(&api, &format!("{path}/edit"), Admin, &[("action.payload", "{}")]).await.status, 303);
    assert_small(&api, &format!("{path}/history"), &["Show these changes in full"]).await;
}

#[actix_web::test]
async fn a_long_and_dense_chain_is_paged() {
    let api = start();
    let mut ids = vec![create(&api, "first", json!({})).await];
    for number in 1..100 {
        // A task may have only 64 successors.
        let before = if number < 50 { &ids[..number.min(8)] } else { &ids[8..16] };
        let trigger = json!({ "type": "after", "tasks": before });
        ids.push(create(&api, &format!("{number:x<100}"), json!({ "trigger": trigger })).await);
    }
    let path = format!("/executions/{}", run(&api, &ids[0]).await);
    assert_small(&api, &path, &["Page 1 of 4", "are not drawn", "<li value=\"1000\""]).await;
    assert_small(&api, &format!("{path}?line=500"), &["<li value=\"500\" id=\"linked\""]).await;
    assert_small(&api, &format!("{path}?chain=4"), &["Page 4 of 4", "?chain=3"]).await;
}

#[actix_web::test]
async fn each_of_a_hundred_attempts_can_be_reached() {
    let api = start();
    let id = run(&api, &create(&api, "flaky", json!({})).await).await;
    let path = format!("/executions/{id}");
    for _ in 1..100 {
        api.node.advance(10);
        api.node.fail(id.parse().expect("an id"));
        submit(&api, &format!("{path}/retry"), Admin, &[]).await;
    }
    assert_small(
        &api,
        &format!("{path}?attempt=1"),
        &["Go to attempt", ">Attempt 100</a>", "attempts up to 82"],
    )
    .await;
    assert_small(&api, &format!("{path}?full&attempt=1"), &["history=2"]).await;
    assert_small(&api, &format!("{path}?full&history=99"), &["<b>Attempt 100</b>"]).await;
}

#[actix_web::test]
async fn queues_and_breakers_have_their_own_pages() {
    let api = start();
    for number in 100..250 {
        for change in [format!("queue/q{number}/pause"), format!("breaker/queue:b{number}/open")] {
            assert_eq!(submit(&api, &format!("/limits/{change}"), Admin, &[]).await.status, 303);
        }
    }
    assert_small(&api, "/limits", &["150 queues are paused", "?queues=2", "?breakers=2"]).await;
    assert_small(&api, "/limits?queues=99", &["q249", "b100"]).await;
    assert_small(&api, "/limits?breakers=99", &["q100", "b249"]).await;
}

#[actix_web::test]
async fn a_rule_links_to_the_rest_of_its_alerts() {
    let api = start();
    let rule = json!({ "figure": "running_time", "limit": "1s" });
    api.send_as_admin(ApiRequest::of(Method::PUT, "/api/alerts/slow").json(&rule)).await.expect(201);
    for number in 0..8 {
        run(&api, &create(&api, &format!("job-{number}"), json!({})).await).await;
    }
    api.node.advance(5_000);
    api.node.service.alert_service().check_alert("acme", "slow").await.expect("checked");
    assert_small(&api, "/alerts", &["?rule=slow\">3 more firing"]).await;
    for (path, row, count) in [("/alerts?rule=slow", "began firing", 8), ("/", ">Show the alert<", 8)] {
        assert_eq!(get_page(&api, path, Admin).await.text.matches(row).count(), count, "{path}");
    }
}

#[actix_web::test]
async fn a_calendar_with_thousands_of_errors_shows_the_first_ones() {
    let api = start();
    let days = "25.12.2027\n".repeat(4_000);
    let page = submit(&api, "/settings/calendars/new", Admin, &[("name", "a"), ("days", &days)]).await.text;
    assert!(page.len() < 100_000, "{} bytes", page.len());
    assert!(page.contains(&days) && page.contains("Only the first 20 errors"));
}
