//! Runs on each host: their views, output, retries and reconciliation, and the dashboard's pages of hosts.

mod narrowing;

use std::sync::Arc;

use actix_web::http::Method;
use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_base::timestamp::Span;
use escapement_domain::executions::failure::Failure;
use escapement_domain::executions::state::Execution;
use escapement_domain::hosts::{AgentEnd, AgentId, AgentReport, AgentRequest, AttemptUpdate, JoinToken};
use escapement_domain::messages::command::{
    AttemptOutcome, AttemptResult, Programs, Request, WorkerCapabilities,
};
use escapement_domain::messages::record::Hash;
use escapement_security::Role;
use escapement_service::runs::executions::follow::{OutputFollower, OutputUpdate};
use escapement_service::testing::{NOW, caller};
use serde_json::{Value, json};

use super::{Api, ApiRequest, interval, items, text, with};

const HOUR_MS: i64 = 3_600_000;

pub(super) async fn join(api: &Api, name: &str) {
    let ada = caller("ada", "acme", &[Role::Admin]);
    let labels = Arc::new([("role".into(), "web".into()), ("slot".into(), name.into())].into());
    let digest = Hash::of(name.as_bytes());
    let token = JoinToken {
        names: [name.into()].into(),
        digest,
        labels,
        expires_at: NOW.plus(Span::hours(24)),
        uses: 1,
    };
    let offers =
        WorkerCapabilities { images: Vec::new(), http: true, builtin: false, programs: Programs::Any };
    let report = AgentReport { slots: 2, offers, facts: [("os".into(), "<b>linux".into())].into() };
    for request in [
        AgentRequest::CreateToken { id: name.into(), token },
        AgentRequest::Join { id: name.into(), name: name.into(), key: digest, report },
    ] {
        api.node.execute(&ada, Intent::Shared(Request::Agent(request, Since))).await.expect("accepted");
    }
}

fn agent(api: &Api, name: &str) -> AgentId {
    (api.node.replica.read(|state| state.tenant_number("acme")).expect("it exists"), name.into())
}

fn report(api: &Api, request: AgentRequest) {
    api.node.scheduler(Request::Agent(request, Since)).outcome.expect("accepted");
}

/// Fires a task on `web-1`, `web-2` and `web-3`, which is offline and skipped. Returns the run's id.
async fn start() -> (Api, String) {
    let api = Api::start();
    for name in ["web-1", "web-2", "web-3"] {
        join(&api, name).await;
    }
    report(&api, AgentRequest::SetOnline(vec![(agent(&api, "web-3"), false)]));
    let fields = json!({
        "action": { "type": "http", "url": "https://example.com/patch" },
        "hosts": { "match": { "role": "web" }, "run": "each", "if_offline": "skip" },
    });
    let task = api.create(with(interval("patch", "1h"), fields)).await;
    api.node.advance(HOUR_MS);
    api.node.fire(text(&task, "id").parse().expect("a UUID"), Some(NOW.plus(Span::hours(2))));
    let run = held_by(&api, "web-1").expect("running").run().to_string();
    (api, run)
}

fn held_by(api: &Api, host: &str) -> Option<Arc<Execution>> {
    let id = agent(api, host);
    api.node.replica.read(|state| state.attempts_of(&id).next().cloned())
}

fn update(api: &Api, host: &str, stored_on: Option<u64>, outcome: Option<AttemptOutcome>) {
    let open = held_by(api, host).expect("running");
    let (execution, token) = (open.id, open.grant().expect("running").token);
    let now = api.node.service.now();
    let end = outcome.map(|outcome| {
        AgentEnd::Finished(Box::new(AttemptResult {
            execution,
            tenant: open.tenant,
            token,
            started_at: now,
            finished_at: now,
            outcome,
            usage: None,
            artifacts: Vec::new(),
        }))
    });
    let stored_on = stored_on.map(NodeId);
    let update = AttemptUpdate { agent: agent(api, host), execution, token, stored_on, end };
    report(api, AgentRequest::UpdateAttempts(vec![update]));
}

fn succeed(api: &Api, host: &str) {
    update(api, host, None, Some(AttemptOutcome::Succeeded(None)));
}

fn fail(api: &Api, host: &str) {
    update(api, host, None, Some(AttemptOutcome::Failed(Failure::new("disk full"))));
}

fn statuses(hosts: &Value) -> Vec<String> {
    let hosts = hosts.as_array().expect("a list").iter();
    hosts.map(|host| format!("{} {}", text(host, "host"), text(host, "status"))).collect()
}

async fn audited(api: &Api) -> Value {
    let path = format!("/api/audit/fires?from={NOW}&to={}", NOW.plus(Span::minutes(90)));
    items(&api.get(&path).await.expect(200))[0]["hosts"][0].clone()
}

async fn page(api: &Api, path: &str, role: Role) -> String {
    let cookie = format!("escapement={}", api.token("vera", "acme", &[role]));
    let reply = api.send(ApiRequest::of(Method::GET, path).header("Cookie", &cookie)).await;
    assert_eq!(reply.status, 200, "{path}: {}", reply.text);
    reply.text
}

async fn next_lines(follower: &mut OutputFollower) -> Vec<String> {
    let Ok(Some(OutputUpdate::Lines(lines))) = follower.next().await else { panic!("no lines") };
    lines.into_iter().map(|(line, _)| line.text).collect()
}

#[actix_web::test]
async fn output_is_read_from_the_storing_node_and_starts_again_when_that_changes() {
    let (api, _) = start().await;
    api.node.outputs.lines.lock().insert(1, vec!["one", "two"]);
    let id = held_by(&api, "web-1").expect("running").id;
    let logs = format!("/api/executions/{id}/logs");
    assert!(items(&api.get(&logs).await.expect(200)).is_empty(), "no node stores it yet");
    let ada = caller("ada", "acme", &[Role::Admin]);
    let executions = api.node.service.execution_service();
    let mut follower = executions.follow_execution(&ada, id, None, None).await.expect("it exists");

    update(&api, "web-1", Some(2), None);
    assert_eq!(items(&api.get(&logs).await.expect(200)).len(), 2);
    assert_eq!(next_lines(&mut follower).await, ["one", "two"]);

    update(&api, "web-1", Some(3), None);
    assert!(next_lines(&mut follower).await[0].contains("moved to node 3"));
    assert_eq!(next_lines(&mut follower).await, ["one", "two"]);
}

#[actix_web::test]
async fn an_attempt_shows_its_host_and_whether_that_is_unreachable() {
    let (api, _) = start().await;
    let open = held_by(&api, "web-1").expect("running");
    let attempt = vec![(open.id, open.grant().expect("running").token)];
    let path = format!("/api/executions/{}", open.id);
    report(&api, AgentRequest::SetContact { silent: attempt.clone(), reached: Vec::new() });
    let shown = api.get(&path).await.expect(200);
    assert_eq!(text(&shown, "host"), "web-1");
    assert_eq!(text(&shown["attempts"][0], "host"), "web-1");
    assert_eq!(shown["attempts"][0]["is_unreachable"], true);
    report(&api, AgentRequest::SetContact { silent: Vec::new(), reached: attempt });
    assert!(api.get(&path).await.expect(200)["attempts"][0]["is_unreachable"].is_null());
}

#[actix_web::test]
async fn every_host_is_accounted_for_and_a_retry_repeats_only_those_that_did_not_succeed() {
    let (api, run) = start().await;
    succeed(&api, "web-1");
    assert_eq!(statuses(&audited(&api).await["exceptions"]), ["web-2 pending", "web-3 skipped"]);
    fail(&api, "web-2");
    let hosts = audited(&api).await;
    assert_eq!(["total", "ran", "succeeded"].map(|count| hosts[count].as_u64()), [3, 2, 1].map(Some));
    assert_eq!(statuses(&hosts["exceptions"]), ["web-2 failed", "web-3 skipped"]);
    assert_eq!(hosts["exceptions"][0]["explanation"], "disk full");
    let shown = api.get(&format!("/api/runs/{run}")).await.expect(200);
    let expected = ["web-1 succeeded", "web-2 failed", "web-3 skipped"];
    assert_eq!(statuses(&shown["steps"][0]["matrix"]["items"]), expected);

    join(&api, "web-0").await;
    report(&api, AgentRequest::SetOnline(vec![(agent(&api, "web-3"), true)]));
    let retried = api.send_as_admin(ApiRequest::of(Method::POST, &format!("/api/runs/{run}/retry"))).await;
    assert!(retried.status < 300, "{}", retried.text);
    let running = ["web-0", "web-1", "web-2", "web-3"].map(|host| held_by(&api, host).is_some());
    assert_eq!(running, [false, false, true, true]);
    succeed(&api, "web-2");
    succeed(&api, "web-3");
    let expected = json!({ "step": "hosts", "total": 3, "ran": 3, "succeeded": 3, "exceptions": [] });
    assert_eq!(audited(&api).await, expected);
}

#[actix_web::test]
async fn the_page_of_a_run_lists_its_hosts() {
    let (api, run) = start().await;
    fail(&api, "web-2");
    let shown = page(&api, &format!("/executions/{run}"), Role::Viewer).await;
    for expected in ["<h2>Hosts</h2>", ">web-1</a>", "disk full", "if_offline: skip"] {
        assert!(shown.contains(expected), "{expected}: {shown}");
    }
}

#[actix_web::test]
async fn the_hosts_page_shows_conditions_and_lets_an_operator_drain() {
    assert!(page(&Api::start(), "/hosts", Role::Viewer).await.contains("<h1>No hosts</h1>"));
    let (api, _) = start().await;
    let shown = page(&api, "/hosts", Role::Viewer).await;
    for expected in ["1 of 3 hosts is offline", "role=web", "linux", "1 of 2 slots", ">patch</a>"] {
        assert!(shown.contains(expected), "{expected}: {shown}");
    }
    assert!(!shown.contains("<b>linux") && !shown.contains("/drain"), "{shown}");
    let offline = page(&api, "/hosts?condition=offline&search=role%3Dweb", Role::Operator).await;
    assert!(
        offline.contains("web-3") && !offline.contains("web-1") && offline.contains("/drain"),
        "{offline}"
    );

    let cookie = format!("escapement={}", api.token("op", "acme", &[Role::Operator]));
    for (change, is_drained) in [("drain", true), ("undrain", false)] {
        let path = format!("/hosts/web%2D1/{change}");
        let form =
            ApiRequest::of(Method::POST, &path).header("Cookie", &cookie).header("Host", "node.example");
        assert_eq!(api.send(form.header("Origin", "http://node.example")).await.status, 303);
        assert_eq!(page(&api, "/hosts", Role::Operator).await.contains("/undrain"), is_drained);
    }
}
