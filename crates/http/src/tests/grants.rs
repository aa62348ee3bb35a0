//! Roles that are granted on labels.

use std::time::Duration;

use actix_web::http::Method;
use escapement_security::Role;
use serde_json::{Value, json};

use super::rights::{post, start};
use super::{Api, ApiRequest, Reply, items, manual, text, with};

fn labelled(name: &str, job: &str) -> Value {
    with(manual(name), json!({ "labels": { "job": job }, "overlap": "allow" }))
}

/// Grants a role on `job=patch` to the group `ops`, and returns the token of a member who has no other role.
async fn member(api: &Api, role: &str) -> String {
    let grant = json!({ "subject": "group:ops", "role": role, "labels": { "job": "patch" } });
    api.send_as_admin(ApiRequest::of(Method::PUT, "/api/grants/ops").json(&grant)).await.expect(201);
    let life = Duration::from_secs(3_600);
    api.keys
        .mint_with_groups("rita", "acme", &[], &["ops".into()], life, api.node.service.now())
        .expect("minted")
}

async fn send(api: &Api, token: &str, method: Method, path: &str) -> Reply {
    api.send(ApiRequest::of(method, path).token(token).header("Cookie", &format!("escapement={token}"))).await
}

#[actix_web::test]
async fn a_runner_starts_the_matching_tasks_and_controls_only_their_own_runs() {
    let api = Api::start_with(None);
    let (patch, other) =
        (api.create(labelled("patch", "patch")).await, api.create(labelled("payroll", "pay")).await);
    let (runner, admin) = (member(&api, "runner").await, api.token("ada", "acme", &[Role::Admin]));
    let own = text(&start(&api, &runner, &patch).await.expect(202), "id");
    let admins = text(&start(&api, &admin, &patch).await.expect(202), "id");
    let hidden = text(&start(&api, &admin, &other).await.expect(202), "id");
    assert_eq!(start(&api, &runner, &other).await.status, 404);
    let task = format!("/api/scheduled-tasks/{}", text(&patch, "id"));
    for (method, path, status) in [
        (Method::GET, "/api/scheduled-tasks/by-name/patch".into(), 200),
        (Method::GET, format!("/api/executions/{admins}/logs"), 200),
        (Method::GET, format!("/api/executions/{hidden}/logs"), 404),
        (Method::POST, format!("/api/executions/{admins}/cancel"), 403),
        (Method::POST, format!("/api/executions/{own}/cancel"), 202),
        (Method::POST, format!("/api/executions/{own}/retry"), 202),
        (Method::POST, format!("{task}/pause"), 403),
        (Method::DELETE, task.clone(), 403),
        (Method::GET, "/api/grants".into(), 403),
    ] {
        let reply = send(&api, &runner, method, &path).await;
        assert_eq!(reply.status, status, "{path}: {}", reply.text);
    }
    assert_eq!(items(&send(&api, &runner, Method::GET, "/api/executions").await.expect(200)).len(), 2);
    api.send_as_admin(ApiRequest::of(Method::DELETE, "/api/grants/ops")).await.expect(204);
    assert_eq!(send(&api, &runner, Method::GET, &task).await.status, 403, "the same token");
}

/// Walks the route table, so that a new route cannot forget to filter.
#[actix_web::test]
async fn no_route_shows_another_task_to_a_user_with_only_grants() {
    let api = Api::start_with(None);
    let admin = api.token("ada", "acme", &[Role::Admin]);
    let shown = api.create(labelled("patch", "patch")).await;
    let shown_run = text(&start(&api, &admin, &shown).await.expect(202), "id");
    let mut hidden = Vec::new();
    for fields in [
        json!({ "action": null, "steps": { "approve": { "approval": {} } } }),
        json!({ "trigger": { "type": "after", "tasks": [shown["id"]] } }),
        json!({ "trigger": { "type": "interval", "every": "1m" } }),
        json!({ "trigger": { "type": "timer" } }),
    ] {
        let task = api.create(with(labelled(&super::unique("payroll"), "pay"), fields)).await;
        hidden.push((text(&task, "id"), text(&start(&api, &admin, &task).await.expect(202), "id")));
    }
    let token = member(&api, "admin").await;
    let mut opened = 0;
    let readable =
        super::RESOURCES.iter().filter(|it| it.routes.iter().any(|route| route.method == Method::GET));
    for pattern in readable.map(|resource| resource.pattern.as_str()) {
        for (task, run) in hidden.iter().chain([&(text(&shown, "id"), shown_run.clone())]) {
            let path = super::matrix::path_of(pattern, task, run);
            let reply = send(&api, &token, Method::GET, &path).await;
            assert!(!reply.text.contains("payroll") && reply.status < 500, "{path}: {}", reply.text);
            let is_own = *run == shown_run && pattern.contains("{id}");
            assert!(!(is_own && reply.status == 403 && !path.starts_with("/api/")), "{path}: {}", reply.text);
            opened += usize::from(reply.status == 200 && is_own);
        }
    }
    assert!(opened > 15, "{opened}");
}

#[actix_web::test]
async fn a_granted_editor_writes_only_tasks_that_have_and_keep_the_labels() {
    let api = Api::start_with(None);
    let editor = member(&api, "editor").await;
    let refused = post(&api, &editor, "/api/scheduled-tasks", &labelled("a", "pay")).await;
    assert_eq!(refused.problem(422, "invalid"), ["/labels"]);
    let task = post(&api, &editor, "/api/scheduled-tasks", &labelled("a", "patch")).await.expect(201);
    let path = format!("/api/scheduled-tasks/{}", text(&task, "id"));
    for (job, status) in [("pay", 422), ("patch", 200)] {
        let reply =
            api.send(ApiRequest::of(Method::PUT, &path).token(&editor).json(&labelled("b", job))).await;
        assert_eq!(reply.status, status, "{}", reply.text);
    }
}

#[actix_web::test]
async fn a_key_gets_no_grant_that_its_creator_or_its_limits_exclude() {
    let api = Api::start_with(None);
    let grant = |key: &str| json!({ "subject": format!("key:{key}"), "role": "runner", "labels": { "job": "patch" } });
    api.send_as_admin(ApiRequest::of(Method::PUT, "/api/grants/a").json(&grant("ci"))).await.expect(201);
    let manager = api.key("manager", json!({ "roles": ["tokens.manage"] })).await;
    for (name, status) in [("ci", 403), ("other", 201)] {
        assert_eq!(
            post(&api, &manager, "/api/api-keys", &json!({ "name": name, "roles": [] })).await.status,
            status
        );
    }
    api.key("ci", json!({ "roles": [] })).await;
    api.key("limited", json!({ "labels": { "team": "qa" } })).await;
    let refused =
        api.send_as_admin(ApiRequest::of(Method::PUT, "/api/grants/b").json(&grant("limited"))).await;
    assert_eq!(refused.problem(422, "invalid"), ["/subject"]);
}

#[actix_web::test]
async fn a_grant_shows_the_problems_of_its_tasks_and_no_others() {
    let api = Api::start_with(None);
    api.node.worker(escapement_domain::messages::command::Programs::Any);
    let admin = api.token("ada", "acme", &[Role::Admin]);
    for (name, job) in [("patch-web", "patch"), ("payroll", "pay")] {
        let run = start(&api, &admin, &api.create(labelled(name, job)).await).await.expect(202);
        api.node.fail(text(&run, "id").parse().expect("an id"));
    }

    let viewer = member(&api, "viewer").await;
    for (path, count) in [("/", "One problem needs attention"), ("/api/problems", "\"total\":1")] {
        let shown = send(&api, &viewer, Method::GET, path).await.text;
        assert!(
            shown.contains(count) && shown.contains("patch-web") && !shown.contains("payroll"),
            "{shown}"
        );
    }
}

#[actix_web::test]
async fn a_runner_gets_a_dashboard_with_their_tasks_and_a_button_to_run_them() {
    let api = Api::start_with(None);
    let id = text(&api.create(labelled("patch", "patch")).await, "id");
    let runner = member(&api, "runner").await;
    for path in ["/", "/tasks", "/executions", "/approvals", "/monitors", "/timers"] {
        assert_eq!(send(&api, &runner, Method::GET, path).await.status, 200, "{path}");
    }
    let page = send(&api, &runner, Method::GET, &format!("/tasks/{id}")).await.text;
    assert!(page.contains("Run now") && !page.contains("Pause task") && !page.contains("/edit"), "{page}");
}
