//! Starts on some of a task's hosts, and the grid of hosts by steps.

use std::time::Duration;

use actix_web::http::Method;
use escapement_domain::hosts::AgentRequest;
use escapement_security::Role;
use serde_json::{Value, json};

use super::{agent, fail, held_by, join, page, report, succeed};
use crate::tests::dashboard::submit;
use crate::tests::{Api, ApiRequest, interval, text, with};

const HOSTS: [&str; 4] = ["web-1", "web-2", "web-3", "other"];

/// Creates a task that selects all hosts but `other`, and returns its id.
async fn fleet(hosts: Value, action: Value) -> (Api, String) {
    fleet_of(interval("patch", "1h"), hosts, action).await
}

async fn fleet_of(task: Value, hosts: Value, action: Value) -> (Api, String) {
    let api = Api::start();
    for name in HOSTS {
        join(&api, name).await;
    }
    let hosts = with(json!({ "names": HOSTS[..3] }), hosts);
    let fields =
        json!({ "description": "Patches the fleet", "overlap": "allow", "hosts": hosts, "action": action });
    let task = api.create(with(task, fields)).await;
    (api, text(&task, "id"))
}

fn program() -> Value {
    json!({ "type": "process", "program": "/bin/true" })
}

fn busy(api: &Api) -> Vec<&'static str> {
    HOSTS.into_iter().filter(|host| held_by(api, host).is_some()).collect()
}

async fn start_on(api: &Api, task: &str, on: Value, status: u16) -> Value {
    api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({ "on": on })).await.expect(status)
}

#[actix_web::test]
async fn a_start_and_its_retry_run_only_on_the_chosen_hosts() {
    for (run, on, expected) in [
        ("each", json!(["web-3", "web-2"]), &HOSTS[1..3]),
        ("each", json!(["role=web"]), &HOSTS[..3]),
        ("one", json!(["role=web", "slot=web-2"]), &HOSTS[1..2]),
    ] {
        let (api, task) = fleet(json!({ "run": run }), program()).await;
        let started = start_on(&api, &task, on, 202).await;
        assert_eq!(started["narrowed_to"], json!(expected));
        assert_eq!(busy(&api), expected);

        let path = format!("/executions/{}", text(&started, "id"));
        expected.iter().for_each(|host| fail(&api, host));
        api.post(&format!("/api{path}/retry"), &json!({})).await.expect(202);
        assert_eq!(busy(&api), expected);
        assert!(page(&api, &path, Role::Viewer).await.contains("Narrowed"));
    }
}

#[actix_web::test]
async fn a_selection_that_widens_is_empty_or_has_no_effect_is_refused() {
    let (api, task) = fleet(json!({}), program()).await;
    for (on, pointer) in [
        (json!(["web-1", "other"]), "/on"),
        (json!(["slot=other"]), "/on"),
        (json!(["web-1", "web-2", "slot=web-2"]), "/on"),
        (json!(["slot=web-1", "slot=web-2"]), "/on/1"),
        (json!([""]), "/on/0"),
        (json!([]), "/on"),
    ] {
        assert_eq!(start_on(&api, &task, on, 422).await["errors"][0]["pointer"], pointer);
    }

    let own = json!({ "type": "workflow", "steps": { "a": { "hosts": { "names": ["other"] }, "action": program() } } });
    for task in [interval("plain", "1h"), with(interval("own", "1h"), json!({ "hosts": {}, "action": own }))]
    {
        start_on(&api, &text(&api.create(task).await, "id"), json!(["web-1"]), 422).await;
    }
    assert!(busy(&api).is_empty());
}

#[actix_web::test]
async fn a_start_is_refused_if_a_call_or_a_step_could_reach_a_host_that_it_leaves_out() {
    let (api, everywhere) = fleet(json!({ "run": "each" }), program()).await;
    let calling = |task: &str| json!({ "call": { "task": task } });
    let indirect = api.create(json!({ "name": "indirect", "steps": { "a": calling(&everywhere) } })).await;
    let apart =
        api.create(json!({ "name": "apart", "hosts": { "names": ["other"] }, "action": program() })).await;

    for (name, step, status) in [
        ("direct-call", calling(&everywhere), 422),
        ("nested-call", calling(&text(&indirect, "id")), 422),
        ("own-hosts", json!({ "hosts": { "run": "each" }, "action": program() }), 422),
        ("other-hosts", calling(&text(&apart, "id")), 202),
    ] {
        let steps = json!({ "first": { "action": program() }, "second": step });
        let hosts = json!({ "names": HOSTS[..3], "run": "each" });
        let task = api.create(json!({ "name": name, "hosts": hosts, "steps": steps })).await;
        let response = start_on(&api, &text(&task, "id"), json!(["web-1"]), status).await;
        assert_eq!(
            response.to_string().contains("`second` could still run on `web-2`"),
            status == 422,
            "{response}"
        );
    }
}

#[actix_web::test]
async fn a_rollout_cannot_call_a_task_that_runs_on_each_of_its_hosts() {
    let api = Api::start();
    let on_each = |role: &str| {
        let hosts = json!({ "match": { "role": role }, "run": "each" });
        json!({ "name": role, "parameters": { "host": { "default": "" } }, "hosts": hosts, "action": program() })
    };
    let rollout = |name: &str, call: Value| {
        let hosts = json!({ "match": { "role": "web" }, "run": "each", "batch": 2 });
        let steps = json!({ "first": { "action": program() }, "second": { "call": call } });
        json!({ "name": name, "hosts": hosts, "steps": steps })
    };
    let calling =
        |name: &str, task: &str| json!({ "name": name, "steps": { "a": { "call": { "task": task } } } });
    api.create(on_each("web")).await;
    let balancers = api.create(on_each("balancer")).await;
    api.create(calling("via-web", "web")).await;
    api.create(calling("via-balancer", "balancer")).await;

    for task in ["web", "via-web"] {
        let refusal =
            api.post("/api/scheduled-tasks", &rollout("twice", json!({ "task": task }))).await.expect(422);
        assert_eq!(refusal["errors"][0]["pointer"], "/steps/second/call/task");
    }
    api.create(rollout("told", json!({ "task": "web", "parameters": { "host": "{{matrix.host}}" } }))).await;
    api.create(rollout("apart", json!({ "task": "via-balancer" }))).await;

    let path = format!("/api/scheduled-tasks/{}", text(&balancers, "id"));
    let moved = with(on_each("web"), json!({ "name": "balancer" }));
    let refusal = api.send_as_admin(ApiRequest::of(Method::PUT, &path).json(&moved)).await.expect(422);
    assert_eq!(refusal["errors"][0]["pointer"], "/hosts");
}

#[actix_web::test]
async fn each_job_of_a_bulk_start_has_its_own_hosts() {
    let (api, task) = fleet(json!({}), program()).await;
    let path = format!("/api/scheduled-tasks/{task}/runs");
    let jobs = |second| json!({ "runs": [{ "on": ["web-3"] }, { "on": [second] }] });
    assert_eq!(api.post(&path, &jobs("other")).await.expect(422)["errors"][0]["pointer"], "/runs/1/on");
    api.post(&path, &jobs("web-2")).await.expect(202);
    assert_eq!(busy(&api), ["web-2", "web-3"]);
}

#[actix_web::test]
async fn the_form_previews_and_narrows_the_hosts() {
    let (api, task) = fleet(json!({ "run": "each" }), program()).await;
    let path = format!("/tasks/{task}/run");
    let shown = page(&api, &path, Role::Operator).await;
    let places = ["Patches the fleet", "<li>web-3", "Parameters"].map(|part| shown.find(part).expect(part));
    assert!(places.is_sorted() && !shown.contains("<li>other"), "{shown}");

    let on = ("parameter..on", "web-1, web-3");
    let preview = submit(&api, &path, Role::Operator, &[on, ("parameter..preview", "true")]).await.text;
    assert!(preview.contains("<li>web-3") && !preview.contains("<li>web-2"), "{preview}");
    for wrong in ["other", ","] {
        assert_eq!(submit(&api, &path, Role::Operator, &[(on.0, wrong)]).await.status, 422);
    }
    assert_eq!(submit(&api, &path, Role::Operator, &[]).await.status, 303);
    assert!(busy(&api).is_empty());

    assert_eq!(submit(&api, &path, Role::Operator, &[on]).await.status, 303);
    assert_eq!(busy(&api), ["web-1", "web-3"]);
}

#[actix_web::test]
async fn the_grid_begins_with_failures_and_has_steps_that_were_not_reached() {
    let steps = json!({ "a": { "action": program() }, "b": { "needs": ["a"], "action": program() } });
    let (api, task) = fleet(json!({ "run": "each" }), json!({ "type": "workflow", "steps": steps })).await;
    let run = text(&start_on(&api, &task, json!(["role=web"]), 202).await, "id");
    fail(&api, "web-3");

    let shown = api.get(&format!("/api/runs/{run}")).await.expect(200);
    assert_eq!(shown["host_steps"], json!(["a", "b"]));
    let expected = json!([
        { "hosts": ["web-3"], "statuses": ["failed", "none"], "reason": shown["steps"][0]["matrix"]["items"][2]["error"] },
        { "hosts": ["web-1", "web-2"], "statuses": ["running", "none"] },
    ]);
    assert_eq!(shown["host_grid"], expected);

    succeed(&api, "web-1");
    let shown = page(&api, &format!("/executions/{run}?hosts=1"), Role::Viewer).await;
    assert!(["web-3</th>", "web-2</th>", "web-1</th>"].map(|row| shown.find(row).expect(row)).is_sorted());
}

#[actix_web::test]
async fn a_step_that_runs_elsewhere_is_named_after_the_host_of_the_rollout() {
    let steps = json!({
        "drain": { "hosts": { "names": ["other"] }, "action": program() },
        "patch": { "needs": ["drain"], "action": program() },
    });
    let hosts = json!({ "run": "each", "batch": ["100%"] });
    let (api, task) = fleet(hosts, json!({ "type": "workflow", "steps": steps })).await;
    let run = text(&start_on(&api, &task, json!(["web-2"]), 202).await, "id");
    fail(&api, "other");

    let shown = api.get(&format!("/api/runs/{run}")).await.expect(200);
    let error = &shown["steps"][0]["matrix"]["items"][0]["error"];
    assert_eq!(
        shown["host_grid"],
        json!([{ "hosts": ["web-2"], "statuses": ["failed", "skipped"], "reason": error }])
    );
    assert_eq!(shown["steps"][0]["matrix"]["items"][0]["host"], "web-2");
    let causes = api.get(&format!("/api/executions/{run}/causes")).await.text;
    assert!(causes.contains("\"web-2\""), "{causes}");
    assert!(page(&api, &format!("/executions/{run}"), Role::Viewer).await.contains("drain web-2"));
}

#[actix_web::test]
async fn the_grid_of_a_large_run_groups_its_hosts_until_a_page_is_chosen() {
    let names = Vec::from_iter((1..=100).map(|number| format!("web-{number}")));
    let hosts = json!({ "names": names, "run": "each", "if_offline": "skip" });
    let (api, task) =
        fleet(hosts, json!({ "type": "workflow", "steps": { "a": { "action": program() } } })).await;
    let run = text(&start_on(&api, &task, json!(names), 202).await, "id");
    for (query, rows) in [("", 2), ("?hosts=2", 50)] {
        let shown = page(&api, &format!("/executions/{run}{query}"), Role::Viewer).await;
        assert_eq!(shown.matches("scope=\"row\"").count(), rows, "{shown}");
    }
}

fn set_online(api: &Api, hosts: &[&str], is_online: bool) {
    report(api, AgentRequest::SetOnline(hosts.iter().map(|host| (agent(api, host), is_online)).collect()));
}

async fn post(api: &Api, path: &str) -> Value {
    api.send_as_admin(ApiRequest::of(Method::POST, path)).await.expect(202)
}

#[actix_web::test]
async fn a_run_that_found_no_host_is_cancelled_and_its_retry_does_the_work() {
    let steps = json!({ "a": { "action": program() }, "b": { "needs": ["a"], "action": program() } });
    for (run, action, hosts) in
        [("each", program(), 3), ("one", json!({ "type": "workflow", "steps": steps }), 1)]
    {
        let (api, task) = fleet(json!({ "run": run, "if_offline": "skip" }), action).await;
        set_online(&api, &HOSTS, false);
        let id = text(&post(&api, &format!("/api/scheduled-tasks/{task}/run")).await, "id");
        assert_eq!(api.get(&format!("/api/executions/{id}")).await.expect(200)["status"], "cancelled");

        set_online(&api, &HOSTS, true);
        post(&api, &format!("/api/runs/{id}/retry")).await;
        assert_eq!(busy(&api).len(), hosts);
    }
}

#[actix_web::test]
async fn partial_runs_resolve_an_incident_only_when_all_failed_hosts_have_succeeded() {
    let on_demand = json!({ "name": "patch", "trigger": { "type": "manual" } });
    let (api, task) = fleet_of(on_demand, json!({ "run": "each", "if_offline": "skip" }), program()).await;
    let path = "/api/notifications/ops";
    let channel = json!({ "channel": { "type": "email", "to": "ops@example.com" } });
    api.send_as_admin(ApiRequest::of(Method::PUT, path).json(&channel)).await.expect(201);
    let run = async |on: &[&str], failing: &str| {
        api.node.advance(1_000);
        start_on(&api, &task, json!(on), 202).await;
        for host in on {
            if *host == failing { fail(&api, host) } else { succeed(&api, host) }
        }
    };
    let run_without = async |absent: &str| {
        api.node.advance(1_000);
        set_online(&api, &[absent], false);
        post(&api, &format!("/api/scheduled-tasks/{task}/run")).await;
        for host in busy(&api) {
            succeed(&api, host);
        }
        set_online(&api, &[absent], true);
    };
    let await_count = async |count: Value| {
        loop {
            // A skipped host has an incident of its own, as soon as the next list of problems is computed.
            let incidents = api.get(path).await.expect(200)["incidents"].take();
            let failure = incidents.as_array().into_iter().flatten().find(|it| it["kind"] != "left_out");
            if failure.map_or(Value::Null, |it| it["count"].clone()) == count {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };

    // A wrong recovery would start the count over.
    let scenario = async {
        run(&HOSTS[..3], "web-2").await;
        await_count(json!(1)).await;
        run(&["web-1"], "").await;
        run(&["web-1"], "web-1").await;
        run(&["web-1"], "").await;
        run(&["web-2"], "web-2").await;
        await_count(json!(3)).await;
        run(&["web-2"], "").await;
        await_count(Value::Null).await;

        run(&HOSTS[..3], "web-2").await;
        run_without("web-2").await;
        run(&["web-2"], "web-2").await;
        await_count(json!(2)).await;
        run_without("web-3").await;
        await_count(Value::Null).await;
    };
    tokio::select! {
        done = tokio::time::timeout(Duration::from_secs(60), scenario) => done.expect("the counts"),
        ended = api.node.service.notification_service().notify_next("acme", "ops") => panic!("{ended:?}"),
    }
}

#[actix_web::test]
async fn a_failure_stays_listed_while_later_runs_skip_its_host() {
    let on_demand = json!({ "name": "patch", "trigger": { "type": "manual" } });
    let (api, task) = fleet_of(on_demand, json!({ "run": "each", "if_offline": "skip" }), program()).await;
    let channel = json!({ "channel": { "type": "email", "to": "ops@example.com" } });
    api.send_as_admin(ApiRequest::of(Method::PUT, "/api/notifications/ops").json(&channel)).await.expect(201);
    api.node.projections.wait_complete().await.expect("a complete history");

    for (is_online, failing, expected) in
        [(true, "web-2", true), (false, "", true), (true, "", false), (false, "", false)]
    {
        api.node.advance(1_000);
        set_online(&api, &["web-2"], is_online);
        post(&api, &format!("/api/scheduled-tasks/{task}/run")).await;
        for host in busy(&api) {
            if host == failing { fail(&api, host) } else { succeed(&api, host) }
        }
        api.node.service.notification_service().observe_now("acme", "ops").await.expect("observed");

        let list = api.get("/api/problems").await.expect(200);
        let has_failed = list["items"].as_array().into_iter().flatten().any(|it| it["kind"] == "failed");
        assert_eq!(has_failed, expected, "{list}");
    }
}

#[actix_web::test]
async fn an_approval_names_the_hosts_and_a_hosts_history_is_ordered_by_time() {
    let steps = json!({
        "a": { "action": program() },
        "b": { "needs": ["a"], "action": program() },
        "c": { "needs": ["b"], "action": program() },
        "d": { "needs": ["c"], "action": program() },
        "gate": { "needs": ["d"], "approval": {} },
    });
    let (api, task) = fleet(json!({ "run": "each" }), json!({ "type": "workflow", "steps": steps })).await;
    start_on(&api, &task, json!(["web-2"]), 202).await;
    for _ in 0..4 {
        api.node.advance(1_000);
        succeed(&api, "web-2");
    }

    let history = api.get("/api/executions?host=web-2").await.expect(200);
    assert_eq!([0, 1, 2, 3].map(|row| text(&history["items"][row], "step")), ["d", "c", "b", "a"]);
    let id = text(&api.get("/api/approvals").await.expect(200)["items"][0], "id");
    assert!(page(&api, &format!("/approvals/{id}"), Role::Viewer).await.contains("1 host: web-2"));
}
