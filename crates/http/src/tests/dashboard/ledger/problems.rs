//! The overview, the API and the pages of tasks show the one list of problems.

use escapement_base::identifier::ExecutionId;
use escapement_security::Role::{Admin, Viewer};
use serde_json::{Value, json};

use super::{disable_owner, nightly, page_with, reach, resolve, start};
use crate::tests::{Api, items, manual, text, with};

async fn run(api: &Api, task: &str) -> ExecutionId {
    let started = api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).await.expect(202);
    text(&started, "id").parse().expect("an id")
}

async fn problems(api: &Api) -> Value {
    api.get("/api/problems").await.expect(200)
}

#[actix_web::test]
async fn earlier_nights_stay_as_one_problem_until_each_is_resolved() {
    let api = start();
    let task = nightly(&api, "backup", json!({})).await;
    api.node.fail(reach(&api, task, 1));
    api.node.fail(reach(&api, task, 2));
    api.node.succeed(reach(&api, task, 3));

    let dates = "2 occurrences were not done: 2026-03-02, 2026-03-03; a later one has succeeded";
    page_with(&api, "/", Admin, &["One problem needs attention", dates, "Run again or resolve"]).await;
    let list = problems(&api).await;
    assert_eq!((&list["healthy"], &list["items"][0]["is_recovered"]), (&json!(false), &json!(true)));
    assert_eq!(list["items"][0]["tasks"], json!([{ "id": task.to_string(), "name": "backup" }]));

    assert_eq!(resolve(&api, task, 2, Admin).await, 303);
    page_with(&api, "/", Viewer, &["1 occurrence was not done: 2026-03-02;"]).await;
    assert_eq!(resolve(&api, task, 1, Admin).await, 303);
    page_with(&api, "/", Viewer, &["All tasks are healthy"]).await;
    assert_eq!(problems(&api).await["healthy"], true);
}

#[actix_web::test]
async fn a_failed_manual_run_after_a_failed_night_keeps_its_error_and_its_output() {
    let api = start();
    let task = nightly(&api, "backup", json!({})).await;
    api.node.outputs.lines.lock().insert(1, vec!["disk full"]);
    api.node.fail(reach(&api, task, 1));
    api.node.advance(1_000);
    let again = run(&api, &task.to_string()).await;
    api.node.fail(again);

    let retry = format!("/executions/{again}/retry");
    page_with(&api, "/", Admin, &["One problem needs attention", "exit code 1", "disk full", &retry]).await;
}

#[actix_web::test]
async fn a_frequent_task_that_has_recovered_is_named_but_is_no_problem() {
    let api = start();
    let trigger = json!({ "type": "cron", "expression": "0 * * * *", "timezone": "UTC" });
    nightly(&api, "sync", json!({ "trigger": trigger })).await;
    for succeeds in [false, true] {
        api.node.advance(3_600_000);
        api.node.settle();
        let running = api.get("/api/executions?status=running").await.expect(200);
        let id = text(&running["items"][0], "id").parse().expect("an id");
        if succeeds {
            api.node.succeed(id);
        } else {
            api.node.fail(id);
        }
    }

    page_with(
        &api,
        "/",
        Viewer,
        &["All tasks are healthy", "Failed or missed in the last day, and a later run has succeeded"],
    )
    .await;
    assert_eq!(problems(&api).await["recently_failed"][0]["task_name"], "sync");
}

#[actix_web::test]
async fn a_run_that_waits_for_a_worker_has_its_command() {
    let api = start();
    let action = json!({ "action": { "type": "queue", "queue": "mail", "payload": {} } });
    run(&api, &text(&api.create(with(manual("send"), action)).await, "id")).await;
    api.node.advance(16 * 60_000);

    page_with(&api, "/", Viewer, &["One problem needs attention", "escapement queue list", "Show the run"])
        .await;
}

#[actix_web::test]
async fn a_task_that_its_failures_have_paused_can_be_resumed() {
    let api = start();
    let task = nightly(&api, "backup", json!({ "pause_after_failures": 1 })).await;
    api.node.fail(reach(&api, task, 1));

    let resume = format!("/tasks/{task}/resume");
    page_with(&api, "/", Admin, &["pause_after_failures", &resume]).await;
    assert!(!page_with(&api, "/", Viewer, &["pause_after_failures"]).await.contains(&resume));
}

#[actix_web::test]
async fn the_pages_of_the_list_have_each_problem_once() {
    let api = start();
    for number in 0..12 {
        let task = text(&api.create(manual(&format!("job-{number}"))).await, "id");
        api.node.fail(run(&api, &task).await);
    }

    let first = api.get("/api/problems?limit=7").await.expect(200);
    let rest = api.get(&format!("/api/problems?cursor={}", text(&first, "next_cursor"))).await.expect(200);
    assert_eq!([items(&first), items(&rest)].concat(), items(&problems(&api).await));
    assert_eq!((&rest["total"], &rest["healthy"]), (&json!(12), &json!(false)));

    page_with(&api, "/", Viewer, &["12 problems need attention", "/?start=10"]).await;
    let last = page_with(&api, "/?start=10", Viewer, &["First problems"]).await;
    assert_eq!((last.matches("class=\"fail\"").count(), last.contains("More problems")), (2, false));
}

#[actix_web::test]
async fn a_task_of_a_disabled_owner_says_that_it_cannot_run() {
    let api = start();
    let task = nightly(&api, "backup", json!({})).await;
    disable_owner(&api).await;

    let shown = api.get(&format!("/api/scheduled-tasks/{task}")).await.expect(200);
    assert_eq!(shown["cannot_run"], "its owner `olga` is disabled or revoked");
    page_with(&api, &format!("/tasks/{task}"), Viewer, &["Cannot run:", "None while the task cannot run"])
        .await;
    page_with(&api, "/tasks", Viewer, &[">cannot run<"]).await;
    page_with(&api, "/", Viewer, &["escapement user transfer olga"]).await;
}

#[actix_web::test]
async fn a_join_whose_predecessor_has_ended_says_that_it_cannot_run() {
    let api = start();
    let ending = nightly(&api, "orders", json!({ "max_runs": 1 })).await;
    let lasting = nightly(&api, "prices", json!({})).await;
    let trigger =
        json!({ "type": "after", "by": "order", "tasks": [ending.to_string(), lasting.to_string()] });
    let join = nightly(&api, "report", json!({ "trigger": trigger })).await;
    let path = format!("/api/scheduled-tasks/{join}");
    assert_eq!(api.get(&path).await.expect(200)["cannot_run"], Value::Null);

    for task in [ending, lasting] {
        api.node.succeed(reach(&api, task, 1));
    }
    api.node.settle();
    let running = api.get("/api/executions?status=running").await.expect(200);
    api.node.succeed(text(&running["items"][0], "id").parse().expect("an id"));
    assert_eq!(api.get(&path).await.expect(200)["cannot_run"], "its predecessor `orders` will not run again");
}

#[actix_web::test]
async fn why_names_the_cause_of_a_run_that_the_system_has_cancelled() {
    let api = start();
    let step = json!({ "action": manual("any")["action"] });
    let steps = json!({ "build": step, "deploy": with(step.clone(), json!({ "needs": ["build"] })) });
    let task = nightly(&api, "release", json!({ "action": { "type": "workflow", "steps": steps } })).await;
    let id = reach(&api, task, 1);
    let build = text(&api.get(&format!("/api/runs/{id}")).await.expect(200)["steps"][0], "execution_id");
    disable_owner(&api).await;
    api.node.succeed(build.parse().expect("an id"));

    let why = api.get(&format!("/api/executions/{id}/why")).await.expect(200);
    assert_eq!(
        why["summary"],
        "release#1 was cancelled by the system, because the task's owner was disabled"
    );
}
