//! Join tokens, the administration of agents, the right to use them, and their incidents.

use std::time::Duration;

use actix_web::http::Method;
use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_domain::hosts::{AgentReport, AgentRequest, Labels};
use escapement_domain::messages::command::{Programs, Request, WorkerCapabilities};
use escapement_domain::messages::record::Hash;
use escapement_security::Role;
use escapement_service::testing::caller;
use serde_json::{Value, json};

use super::{Api, ApiRequest, Reply, items, manual, text, with};

const TASKS: &str = "/api/scheduled-tasks/";

fn report() -> AgentReport {
    let offers =
        WorkerCapabilities { http: true, builtin: false, programs: Programs::Any, images: Vec::new() };
    AgentReport { slots: 2, offers, facts: Labels::from([("os".into(), "linux".into())]) }
}

/// A node with the agent `web-1`, which has the label `role=web`.
async fn start() -> Api {
    let api = Api::start_with(None);
    let token = api.post("/api/agent-tokens", &json!({ "labels": { "role": "web" } })).await.expect(201);
    let id = text(&token, "id").into();
    let join = AgentRequest::Join { id, name: "web-1".into(), key: Hash::of(b"key"), report: report() };
    let joined =
        api.node.execute(&caller("ada", "acme", &[]), Intent::Shared(Request::Agent(join, Since))).await;
    joined.expect("joined");
    api
}

fn apply(api: &Api, request: AgentRequest) {
    assert!(api.node.scheduler(Request::Agent(request, Since)).outcome.is_ok());
}

async fn call(api: &Api, method: Method, path: &str) -> Reply {
    api.send_as_admin(ApiRequest::of(method, path)).await
}

async fn post_as(api: &Api, token: &str, path: &str, body: &Value) -> Reply {
    api.send(ApiRequest::of(Method::POST, path).token(token).json(body)).await
}

fn program() -> Value {
    json!({ "type": "process", "program": "/bin/true" })
}

fn on(name: &str, role: &str) -> Value {
    with(manual(name), json!({ "action": program(), "hosts": { "match": { "role": role } } }))
}

#[actix_web::test]
async fn a_join_token_is_shown_once_listed_and_revoked() {
    let api = Api::start_with(None);
    let wanted = json!({ "labels": { "role": "web" }, "expires": "1h", "uses": 50 });
    let created = api.post("/api/agent-tokens", &wanted).await.expect(201);
    assert!(text(&created, "token").starts_with("escj."));
    let listed = api.get("/api/agent-tokens").await.expect(200);
    let expected = json!({ "id": created["id"], "labels": { "role": "web" }, "expires_at": created["expires_at"], "uses": 50, "names": [] });
    assert_eq!(items(&listed), [expected]);
    let path = format!("/api/agent-tokens/{}", text(&created, "id"));
    call(&api, Method::DELETE, &path).await.expect(204);
    call(&api, Method::DELETE, &path).await.problem(404, "not_found");
    assert_eq!(api.post("/api/agent-tokens", &json!({ "uses": 0 })).await.problem(422, "invalid"), ["/uses"]);
}

#[actix_web::test]
async fn an_agent_is_drained_labelled_and_revoked_by_its_tenant_only() {
    let api = start().await;
    let agent = api.get("/api/agents/web-1").await.expect(200);
    assert_eq!((&agent["condition"], &agent["labels"]), (&json!("online"), &json!({ "role": "web" })));
    assert_eq!(agent["facts"], json!({ "os": "linux" }));
    let stranger = api.token("eve", "globex", &[Role::Admin]);
    for method in [Method::GET, Method::DELETE] {
        api.send(ApiRequest::of(method, "/api/agents/web-1").token(&stranger))
            .await
            .problem(404, "not_found");
    }
    assert_eq!(call(&api, Method::POST, "/api/agents/web-1/drain").await.expect(200)["condition"], "drained");
    assert_eq!(
        call(&api, Method::POST, "/api/agents/web-1/undrain").await.expect(200)["condition"],
        "online"
    );
    let labels = json!({ "labels": { "role": "db" } });
    let labelled =
        api.send_as_admin(ApiRequest::of(Method::PUT, "/api/agents/web-1/labels").json(&labels)).await;
    assert_eq!(labelled.expect(200)["labels"], labels["labels"]);
    call(&api, Method::DELETE, "/api/agents/web-1").await.expect(204);
    assert!(items(&api.get("/api/agents").await.expect(200)).is_empty());
    let log = api.get("/api/audit/events?limit=1000").await.text;
    assert!(log.contains("AgentJoined") && !log.contains(&Hash::of(b"key").to_string()), "{log}");
}

#[actix_web::test]
async fn a_node_is_listed_but_cannot_be_changed() {
    let api = start().await;
    apply(&api, AgentRequest::PutNode { node: NodeId(1), labels: Labels::new().into(), report: report() });
    let listed = api.get("/api/agents").await.expect(200);
    let names: Vec<String> = items(&listed).iter().map(|agent| text(agent, "name")).collect();
    assert_eq!(names, ["node-1", "web-1"]);
    assert_eq!(api.get("/api/agents/node-1").await.expect(200)["node"], true);
    call(&api, Method::DELETE, "/api/agents/node-1").await.problem(422, "invalid");
    call(&api, Method::POST, "/api/agents/node-1/drain").await.problem(422, "invalid");
}

#[actix_web::test]
async fn saving_a_task_with_hosts_needs_a_permission() {
    let api = start().await;
    let editor = api.token("edd", "acme", &[Role::Editor]);
    assert_eq!(post_as(&api, &editor, TASKS, &on("patch", "web")).await.problem(422, "invalid"), ["/hosts"]);
    let steps = json!({ "patch": { "action": program(), "hosts": { "names": ["web-1"] } } });
    let workflow = with(manual("flow"), json!({ "action": { "type": "workflow", "steps": steps } }));
    let refused = post_as(&api, &editor, TASKS, &workflow).await;
    assert_eq!(refused.problem(422, "invalid"), ["/action/steps/patch/hosts"]);
    let own = post_as(&api, &editor, TASKS, &manual("patch")).await.expect(201);
    let path = format!("{TASKS}{}", text(&own, "id"));
    let update = api.send(ApiRequest::of(Method::PUT, &path).token(&editor).json(&on("patch", "web"))).await;
    assert_eq!(update.problem(422, "invalid"), ["/hosts"]);
    let operator = api.token("opa", "acme", &[Role::Operator]);
    post_as(&api, &operator, TASKS, &on("other", "web")).await.expect(201);
}

#[actix_web::test]
async fn a_key_with_host_labels_saves_and_runs_only_tasks_on_those_hosts() {
    let api = start().await;
    let key = api.key("patching", json!({ "host_labels": { "role": "web" } })).await;
    let run = |task: &Value| format!("{TASKS}{}/run", text(task, "id"));
    let own = post_as(&api, &key, TASKS, &on("patch", "web")).await.expect(201);
    post_as(&api, &key, &run(&own), &json!({})).await.expect(202);
    assert_eq!(post_as(&api, &key, TASKS, &on("dump", "db")).await.problem(422, "invalid"), ["/hosts/match"]);
    assert_eq!(post_as(&api, &key, TASKS, &manual("anywhere")).await.problem(422, "invalid"), ["/hosts"]);
    let other = api.create(on("dump", "db")).await;
    post_as(&api, &key, &run(&other), &json!({})).await.problem(404, "not_found");
    post_as(&api, &key, "/api/agent-tokens", &json!({})).await.problem(403, "forbidden");
}

#[actix_web::test]
async fn a_key_with_only_task_labels_cannot_choose_hosts() {
    let api = start().await;
    let labels = json!({ "labels": { "team": "qa" } });
    let key = api.key("qa", labels.clone()).await;
    let refused = post_as(&api, &key, TASKS, &with(on("patch", "web"), labels)).await;
    assert_eq!(refused.problem(422, "invalid"), ["/hosts"]);
}

/// Waits until the notification has incidents of exactly these kinds and subjects.
async fn await_incidents(api: &Api, expected: &[&str]) {
    let mut found = Vec::new();
    for _ in 0..3_000 {
        let notification = api.get("/api/notifications/ops").await.expect(200);
        let incidents = notification["incidents"].as_array().into_iter().flatten();
        found = incidents.map(|open| format!("{} {}", text(open, "kind"), text(open, "subject"))).collect();
        if found == expected {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(found, expected);
}

#[actix_web::test]
async fn an_offline_agent_has_an_incident_until_it_is_online_or_revoked() {
    let api = start().await;
    let channel = json!({ "channel": { "type": "email", "to": "ops@example.com" } });
    api.send_as_admin(ApiRequest::of(Method::PUT, "/api/notifications/ops").json(&channel)).await.expect(201);
    let tenant = api.node.replica.read(|state| state.tenant_number("acme")).expect("a tenant");
    let set_online =
        |is_online| apply(&api, AgentRequest::SetOnline(vec![((tenant, "web-1".into()), is_online)]));
    let scenario = async {
        set_online(false);
        await_incidents(&api, &["agent web-1"]).await;
        set_online(true);
        await_incidents(&api, &[]).await;
        call(&api, Method::POST, "/api/agents/web-1/drain").await.expect(200);
        set_online(false);
        await_incidents(&api, &["agent web-1"]).await;
        call(&api, Method::DELETE, "/api/agents/web-1").await.expect(204);
        await_incidents(&api, &[]).await;
    };
    tokio::select! {
        () = scenario => {}
        ended = api.node.service.notification_service().notify_next("acme", "ops") => panic!("{ended:?}"),
    }
}

#[actix_web::test]
async fn a_job_that_is_skipped_for_a_drained_or_unknown_host_has_an_incident() {
    for host in ["web-1", "gone"] {
        let api = start().await;
        let rule =
            json!({ "channel": { "type": "email", "to": "ops@example.com" }, "tasks": { "opt_in": true } });
        api.send_as_admin(ApiRequest::of(Method::PUT, "/api/notifications/ops").json(&rule))
            .await
            .expect(201);
        call(&api, Method::POST, "/api/agents/web-1/drain").await.expect(200);

        let on = |name: &str, host: &str| {
            let hosts = json!({ "names": [host], "if_offline": "skip" });
            with(
                super::interval(name, "1h"),
                json!({ "action": program(), "hosts": hosts, "notify": ["ops"] }),
            )
        };
        let manual = text(&api.create(on("manual", "web-1")).await, "id");
        api.post(&format!("/api/scheduled-tasks/{manual}/run"), &json!({})).await.expect(202);

        let task = api.create(on("due", host)).await;
        api.node.advance(3_600_000);
        api.node.fire(text(&task, "id").parse().expect("a UUID"), None);
        api.node.service.notification_service().observe_now("acme", "ops").await.expect("observed");
        await_incidents(&api, &["missed due", "cancelled manual"]).await;
    }
}

#[actix_web::test]
async fn a_dead_node_has_an_incident_until_it_returns_or_is_removed() {
    let api = start().await;
    api.node.cluster.others.lock().push("127.0.0.1:7071".into());
    let channel = json!({ "channel": { "type": "email", "to": "ops@example.com" } });
    api.send_as_admin(ApiRequest::of(Method::PUT, "/api/notifications/ops").json(&channel)).await.expect(201);
    let scenario = async {
        while !api.get("/api/notifications/ops").await.text.contains("node-2") {
            api.node.advance(15_000);
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        api.node.worker(Programs::Any);
        await_incidents(&api, &["agent node-2"]).await;
        api.node.cluster.others.lock().clear();
        await_incidents(&api, &[]).await;
    };
    tokio::select! {
        done = tokio::time::timeout(Duration::from_secs(60), scenario) => done.expect("an incident"),
        ended = api.node.service.notification_service().notify_next("acme", "ops") => panic!("{ended:?}"),
    }
}

#[actix_web::test]
async fn a_drain_has_an_end_and_a_reason() {
    let api = start().await;
    let path = "/api/agents/web-1/drain";
    let invalid = json!({ "until": "2001-01-01T00:00:00Z", "reason": "a\nb" });
    assert_eq!(api.post(path, &invalid).await.problem(422, "invalid"), ["/until", "/reason"]);

    let terms = json!({ "until": "2090-01-01T00:00:00.000Z", "reason": "new disk" });
    let agent = api.post(path, &terms).await.expect(200);
    assert_eq!((&agent["drained_until"], &agent["drain_reason"]), (&terms["until"], &terms["reason"]));
    assert!(api.get("/api/audit/events?limit=1000").await.text.contains("new disk"));
    assert!(api.post(path, &Value::Null).await.expect(200)["drained_until"].is_null());
}

#[actix_web::test]
async fn a_host_has_the_tasks_and_executions_that_the_reader_may_see() {
    let api = start().await;
    let steps = json!({ "copy": { "action": program(), "hosts": { "names": ["web-1"] } } });
    for task in [
        with(on("patch", "web"), json!({ "labels": { "team": "qa" } })),
        on("dump", "db"),
        manual("anywhere"),
        with(manual("flow"), json!({ "action": { "type": "workflow", "steps": steps } })),
        // Both slots are taken by now, so it has no attempt.
        with(manual("waits"), json!({ "action": program(), "hosts": { "names": ["web-1"] } })),
    ] {
        let id = text(&api.create(task).await, "id");
        api.post(&format!("{TASKS}{id}/run"), &json!({})).await.expect(202);
        api.node.advance(1_000);
    }
    let listed = async |token: &str, path: &str, field: &str| {
        let page = api.send(ApiRequest::of(Method::GET, path).token(token)).await.expect(200);
        items(&page).iter().map(|item| text(item, field)).collect::<Vec<_>>().join(" ")
    };

    for (token, tasks, history) in [
        (api.token("vera", "acme", &[Role::Viewer]), "patch flow waits", "waits flow patch"),
        (api.key("qa", json!({ "labels": { "team": "qa" } })).await, "patch", "patch"),
        (api.token("eve", "globex", &[Role::Admin]), "", ""),
    ] {
        assert_eq!(listed(&token, "/api/scheduled-tasks?host=web-1", "name").await, tasks);
        assert_eq!(listed(&token, "/api/executions?host=web-1", "task_name").await, history);
        assert_eq!(listed(&token, "/api/executions?host=web-2", "task_name").await, "");
    }
    let first = api.get("/api/executions?host=web-1&limit=1").await.expect(200);
    let path = format!("/api/executions?host=web-1&cursor={}", text(&first, "next_cursor"));
    assert_eq!(items(&api.get(&path).await.expect(200))[0]["step"], "copy");
    assert!(api.get("/api/executions?host=role%3Dweb").await.text.contains("an agent's name has"));

    let cookie = format!("escapement={}", api.token("vera", "acme", &[Role::Viewer]));
    for path in ["/hosts/web-1", "/executions?host=web-1"] {
        let page = api.send(ApiRequest::of(Method::GET, path).header("Cookie", &cookie)).await.text;
        assert!(page.contains(">waits<") && page.contains("· copy") && !page.contains(">dump<"), "{page}");
    }
}
