//! Bulk retries and cancellations.

use actix_web::http::Method;
use escapement_base::identifier::ExecutionId;
use escapement_domain::messages::command::Programs;
use escapement_security::Role;
use serde_json::{Value, json};

use super::{Api, ApiRequest, items, manual, text, with};

const RETRY: &str = "/api/bulk-operations?action=retry";
const CANCEL: &str = "/api/bulk-operations?action=cancel";

fn post(path: &str) -> ApiRequest<'_> {
    ApiRequest::of(Method::POST, path)
}

fn path_of(operation: &Value, rest: &str) -> String {
    format!("/api/bulk-operations/{}{rest}", text(operation, "id"))
}

async fn api_with_task() -> (Api, Value) {
    let api = Api::start();
    let task = api.create(with(manual("one"), json!({ "overlap": "allow" }))).await;
    (api, task)
}

async fn run(api: &Api, task: &Value) -> ExecutionId {
    api.node.advance(10);
    let path = format!("/api/scheduled-tasks/{}/run", text(task, "id"));
    text(&api.send_as_admin(post(&path)).await.expect(202), "id").parse().expect("a UUID")
}

/// Does the leader's work, and returns the operation's state and its counts.
async fn finish(api: &Api, operation: &Value) -> Value {
    while api.node.service.execution_service().advance_bulk_operations().await {}
    let ended = api.get(&path_of(operation, "")).await.expect(200);
    json!([ended["state"], ended["done"], ended["refused"], ended["left"]])
}

#[actix_web::test]
async fn a_bulk_retry_covers_only_the_failures_that_it_counted() {
    let (api, task) = api_with_task().await;
    api.node.worker(Programs::Any);
    let mut failed = Vec::new();
    for _ in 0..6 {
        let job = run(&api, &task).await;
        api.node.fail(job);
        failed.push(job);
    }
    let request = || post(RETRY).header("Idempotency-Key", "k");
    let operation = api.send_as_admin(request()).await.expect(202);
    assert_eq!(api.send_as_admin(request()).await.expect(202), operation);

    api.node.fail(run(&api, &task).await);
    api.send_as_admin(post(&format!("/api/executions/{}/retry", failed[0]))).await.expect(202);
    api.node.fail(failed[0]);

    assert_eq!(finish(&api, &operation).await, json!(["completed", 5, 0, 1]));
    assert_eq!(items(&api.get("/api/dead-letters").await.expect(200)).len(), 2);
}

#[actix_web::test]
async fn a_bulk_retry_keeps_the_order_of_its_jobs_across_batches() {
    let (api, task) = api_with_task().await;
    api.node.worker(Programs::Any);
    let mut failed = Vec::new();
    for _ in 0..4 {
        let job = run(&api, &task).await;
        api.node.fail(job);
        failed.push(job.to_string());
    }

    let operation = api.send_as_admin(post(RETRY)).await.expect(202);
    assert_eq!(finish(&api, &operation).await, json!(["completed", 4, 0, 0]));
    let last_batch = api.get(&path_of(&operation, "/outcomes")).await.expect(200);
    assert_eq!(last_batch["done"], json!([failed[2], failed[3]]));
}

#[actix_web::test]
async fn executions_beyond_the_requesters_rights_are_counted_and_named() {
    let (api, task) = api_with_task().await;
    let jobs = [run(&api, &task).await, run(&api, &task).await, run(&api, &task).await];
    let editor = api.token("eve", "acme", &[Role::Editor]);
    let operation = api.send(post(CANCEL).token(&editor)).await.expect(202);
    assert_eq!(finish(&api, &operation).await, json!(["completed", 0, 3, 0]));

    let last = api.get(&path_of(&operation, "/outcomes")).await.expect(200);
    assert_eq!(last["refused"][0]["execution_id"], jobs[0].to_string());
    assert_eq!(last["refused"][0]["code"], "forbidden");
    let first = api
        .get(&path_of(&operation, &format!("/outcomes?cursor={}", text(&last, "next_cursor"))))
        .await
        .expect(200);
    assert_eq!(first["refused"][1]["execution_id"], jobs[1].to_string());
    assert_eq!(first["next_cursor"], Value::Null);

    let operation = api.send_as_admin(post(&format!("{CANCEL}&status=queued"))).await.expect(202);
    assert_eq!(finish(&api, &operation).await, json!(["completed", 3, 0, 0]));
}

#[actix_web::test]
async fn an_operation_ends_when_an_operator_stops_it_or_its_requester_is_disabled() {
    let (api, task) = api_with_task().await;
    run(&api, &task).await;
    let olga = api.token("olga", "acme", &[Role::Operator]);
    let operation = api.send(post(CANCEL).token(&olga)).await.expect(202);
    for (tenant, role, status) in
        [("rival", Role::Admin, 404), ("acme", Role::Editor, 403), ("acme", Role::Operator, 200)]
    {
        let stop = path_of(&operation, "/stop");
        api.send(post(&stop).token(&api.token("eve", tenant, &[role]))).await.expect(status);
    }
    assert_eq!(finish(&api, &operation).await, json!(["stopped", 0, 0, 1]));

    let operation = api.send(post(CANCEL).token(&olga)).await.expect(202);
    let admin = escapement_service::testing::caller("ada", "acme", &[Role::Admin]);
    api.node.service.access_service().disable_user(&admin, "olga", Vec::new()).await.expect("disabled");
    assert_eq!(finish(&api, &operation).await, json!(["stopped", 0, 0, 1]));
}

#[actix_web::test]
async fn an_unclear_selection_is_refused() {
    let (api, _) = api_with_task().await;
    for query in
        ["", "action=delete", "action=cancel&status=failed", "action=cancel&error=", "action=cancel&task_id="]
    {
        api.send_as_admin(post(&format!("/api/bulk-operations?{query}")))
            .await
            .problem(400, "invalid_parameter");
    }
}
