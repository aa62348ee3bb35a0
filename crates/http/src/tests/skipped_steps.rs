//! Steps of chains that were skipped: the status of their run, and what a retry may do.

use actix_web::http::Method;
use escapement_domain::messages::command::Programs;
use escapement_security::Role;
use serde_json::{Value, json};

use super::{Api, ApiRequest, Reply, items, manual, text, with};

/// `test`, and `deploy` after it with `overlap: skip`.
async fn chain(api: &Api) -> [Value; 2] {
    api.node.worker(Programs::Any);
    let test = api.create(with(manual("test"), json!({ "overlap": "allow" }))).await;
    let trigger = json!({ "type": "after", "tasks": [test["id"]] });
    [test, api.create(with(manual("deploy"), json!({ "trigger": trigger, "overlap": "skip" }))).await]
}

async fn post(api: &Api, path: &str) -> Reply {
    api.send_as_admin(ApiRequest::of(Method::POST, path)).await
}

async fn begin(api: &Api, task: &Value) -> String {
    text(&post(api, &format!("/api/scheduled-tasks/{}/run", text(task, "id"))).await.expect(202), "id")
}

/// The status of a run, and its execution of `deploy`.
async fn run(api: &Api, id: &str) -> (String, String) {
    let run = api.get(&format!("/api/runs/{id}")).await.expect(200);
    (text(&run, "status"), text(&run["steps"][1], "execution_id"))
}

#[actix_web::test]
async fn a_run_whose_step_was_skipped_for_overlap_fails_and_can_be_retried() {
    let api = Api::start_with(None);
    let [test, _] = chain(&api).await;
    let (first, second) = (begin(&api, &test).await, begin(&api, &test).await);
    api.node.advance(5_000);
    for id in [&first, &second] {
        api.node.succeed(id.parse().expect("a UUID"));
    }
    assert_eq!(run(&api, &second).await.0, "failed");
    api.node.succeed(run(&api, &first).await.1.parse().expect("a UUID"));
    post(&api, &format!("/api/runs/{second}/retry")).await.expect(202);
    let deploy = run(&api, &second).await.1;
    api.node.succeed(deploy.parse().expect("a UUID"));
    assert_eq!(run(&api, &second).await.0, "succeeded");
    let began = api.get(&format!("/api/executions/{second}")).await.expect(200);
    let deploy = api.get(&format!("/api/executions/{deploy}")).await.expect(200);
    assert_eq!((&deploy["scheduled_at"], &deploy["lateness_ms"]), (&began["scheduled_at"], &json!(0)));
}

#[actix_web::test]
async fn a_step_that_its_condition_skipped_needs_force_and_the_log_says_who_used_it() {
    let api = Api::start_with(None);
    let [test, _] = chain(&api).await;
    let id = begin(&api, &test).await;
    api.node.fail(id.parse().expect("a UUID"));
    let deploy = run(&api, &id).await.1;
    let retry = format!("/api/executions/{deploy}/retry");
    post(&api, &retry).await.problem(409, "condition_not_met");

    let token = api.token("olga", "acme", &[Role::Operator]);
    let path = format!("/executions/{deploy}");
    let page = ApiRequest::of(Method::GET, &path).header("Cookie", &format!("escapement={token}"));
    let page = api.send(page).await.text;
    let button = page.lines().find(|line| line.contains(&format!("{path}/retry"))).expect("a button");
    assert!(button.contains("retry?force=true") && !button.contains("main"), "{button}");

    let forced = format!("{retry}?force=true");
    api.send(ApiRequest::of(Method::POST, &forced).token(&token)).await.expect(202);
    let events = api.get("/api/audit/events?limit=1000").await.expect(200);
    let event = items(&events).iter().find(|event| event["type"] == "RunTakenUp").expect("recorded");
    assert_eq!(event["data"]["forced"], json!({ "execution_id": deploy, "by": "olga" }));
}
