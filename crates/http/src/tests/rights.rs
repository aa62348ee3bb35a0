//! Rights apply to what really runs and to who really asks, not to a stand-in.

use actix_web::http::Method;
use escapement_base::timestamp::Span;
use escapement_domain::messages::command::Programs;
use escapement_security::{CustomRole, Role};
use escapement_service::testing::NOW;
use serde_json::{Value, json};

use super::host_runs::join;
use super::{Api, ApiRequest, Reply, interval, items, manual, text, with};

pub(super) async fn post(api: &Api, token: &str, path: &str, body: &Value) -> Reply {
    api.send(ApiRequest::of(Method::POST, path).token(token).json(body)).await
}

pub(super) async fn start(api: &Api, token: &str, task: &Value) -> Reply {
    post(api, token, &format!("/api/scheduled-tasks/{}/run", text(task, "id")), &json!({})).await
}

fn workflow(trigger: &Value, steps: Value) -> Value {
    with(json!({ "name": "flow", "trigger": trigger }), json!({ "steps": steps }))
}

async fn approve(api: &Api, token: &str) -> Reply {
    let approval = text(&items(&api.get("/api/approvals").await.expect(200))[0], "id");
    post(api, token, &format!("/api/executions/{approval}/approve"), &json!({})).await
}

fn on_hosts(role: &str) -> Value {
    json!({ "hosts": { "match": { "role": role } }, "action": { "type": "http", "url": "https://example.com" } })
}

#[actix_web::test]
async fn a_key_for_some_hosts_can_neither_save_nor_start_a_step_that_runs_elsewhere() {
    let api = Api::start_with(None);
    api.node.worker(Programs::Any);
    join(&api, "web-1").await;
    let key = api.key("web", json!({ "host_labels": { "role": "web" } })).await;
    let on_node = json!({ "action": { "type": "process", "shell": "id" } });
    let task = workflow(&json!({ "type": "manual" }), json!({ "web": on_hosts("web"), "node": on_node }));
    let refused = post(&api, &key, "/api/scheduled-tasks", &task).await;
    assert!(refused.status == 422 && refused.text.contains("/steps/node"), "{}", refused.text);
    assert_eq!(start(&api, &key, &api.create(task).await).await.status, 404);
}

#[actix_web::test]
async fn a_key_for_some_hosts_cannot_retry_a_run_of_a_version_with_other_hosts() {
    let api = Api::start_with(None);
    let admin = api.token("ada", "acme", &[Role::Admin]);
    let key = api.key("web", json!({ "host_labels": { "role": "web" } })).await;
    let version = |role| workflow(&json!({ "type": "manual" }), json!({ "patch": on_hosts(role) }));
    let task = api.create(version("db")).await;
    let run = text(&start(&api, &admin, &task).await.expect(202), "id");
    assert!(api.post(&format!("/api/executions/{run}/cancel"), &Value::Null).await.status < 300);
    let path = format!("/api/scheduled-tasks/{}", text(&task, "id"));
    api.send_as_admin(ApiRequest::of(Method::PUT, &path).json(&version("web"))).await.expect(200);
    let retry = async |token| {
        api.send(ApiRequest::of(Method::POST, &format!("/api/executions/{run}/retry")).token(token)).await
    };
    assert_eq!(retry(&key).await.status, 403);
    assert_eq!(retry(&admin).await.status, 202);
}

#[actix_web::test]
async fn for_an_approval_a_key_counts_as_the_person_who_created_it() {
    let api = Api::start_with(None);
    api.node.service.task_service().accept_roles_of(api.keys.clone());
    let custom = Role::Custom(CustomRole { name: "tasks.read".into(), permissions: Vec::new() }.into());
    let key_of = async |subject: &str, roles: &[Role]| {
        let wanted = json!({ "name": subject, "roles": ["tasks.read"] });
        text(
            &post(&api, &api.token(subject, "acme", roles), "/api/api-keys", &wanted).await.expect(201),
            "token",
        )
    };
    let holder = [Role::Admin, custom];
    let approval = json!({ "approve": { "approval": { "role": "tasks.read", "not_requester": true } } });
    let task = api.create(workflow(&json!({ "type": "manual" }), approval)).await;
    start(&api, &api.token("requester", "acme", &holder), &task).await.expect(202);
    approve(&api, &api.token("other", "acme", &[Role::Admin])).await.subcode(
        403,
        "forbidden",
        "approver_role_required",
    );
    assert_eq!(
        approve(&api, &key_of("other", &[Role::Admin]).await).await.status,
        403,
        "its creator lacks the role"
    );
    assert_eq!(
        approve(&api, &key_of("requester", &holder).await).await.status,
        403,
        "its creator started the run"
    );
    assert_eq!(approve(&api, &key_of("holder", &holder).await).await.status, 200);
}

#[actix_web::test]
async fn moving_an_occurrence_is_requesting_it() {
    let api = Api::start_with(None);
    let steps = json!({ "approve": { "approval": { "not_requester": true } } });
    let task = api.create(workflow(&interval("", "1h")["trigger"], steps)).await;
    let [mover, other] = ["mover", "other"].map(|subject| api.token(subject, "acme", &[Role::Operator]));
    let change =
        json!({ "at": task["next_fire_at"], "do": "move", "to": NOW.plus(Span::seconds(5)).to_string() });
    let moved =
        post(&api, &mover, &format!("/api/scheduled-tasks/{}/occurrences", text(&task, "id")), &change).await;
    assert!(moved.status < 300, "{}", moved.text);
    api.node.advance(5_000);
    api.node.settle();
    approve(&api, &mover).await.subcode(403, "forbidden", "own_request");
    approve(&api, &other).await.expect(200);
}

#[actix_web::test]
async fn the_run_of_a_task_gives_no_control_over_another_owners_task_that_follows_it() {
    let api = Api::start_with(None);
    api.node.worker(Programs::Any);
    let editor = api.token("eve", "acme", &[Role::Editor]);
    let first = post(&api, &editor, "/api/scheduled-tasks", &manual("first")).await.expect(201);
    api.create(workflow(
        &json!({ "type": "after", "tasks": [first["id"]] }),
        json!({ "approve": { "approval": {} } }),
    ))
    .await;
    let run = text(&start(&api, &editor, &first).await.expect(202), "id");
    api.node.succeed(run.parse().expect("an id"));
    let admin = api.token("ada", "acme", &[Role::Admin]);
    for action in ["cancel", "retry"] {
        let path = format!("/api/runs/{run}/{action}");
        let send = async |token| api.send(ApiRequest::of(Method::POST, &path).token(token)).await;
        assert_eq!(send(&editor).await.status, 403, "{action}");
        assert!(send(&admin).await.status < 300, "{action}");
    }
}
