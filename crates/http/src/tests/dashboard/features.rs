//! The pages of workflows, approvals, artifacts, tests, hosts, incidents, monitors and timers.

use std::time::Duration;

use actix_web::http::Method;
use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_domain::hosts::{AgentReport, AgentRequest, Labels};
use escapement_domain::messages::command::{Programs, Request, WorkerCapabilities};
use escapement_domain::messages::record::Hash;
use escapement_security::Role::{self, Admin, Operator, Viewer};
use escapement_service::testing::caller;
use serde_json::json;

use super::{get_page, submit};
use crate::tests::{Api, ApiRequest, manual, text, with};

fn start() -> Api {
    Api::start_with(None)
}

/// Returns a page, which must contain all of `parts`.
async fn page_with(api: &Api, path: &str, role: Role, parts: &[&str]) -> String {
    let page = get_page(api, path, role).await;
    for part in parts {
        assert!(page.status == 200 && page.text.contains(part), "{part} in {path}: {}", page.text);
    }
    page.text
}

fn between<'a>(page: &'a str, before: &str, after: &str) -> Option<&'a str> {
    Some(page.split_once(before)?.1.split_once(after)?.0)
}

/// Creates a task with timers, and returns their paths in the dashboard and in the API.
async fn timer_paths(api: &Api) -> (String, String) {
    let parameters = json!({ "order": { "type": "integer", "default": 1 }, "note": { "type": "string", "default": "none" } });
    let fields = json!({ "trigger": { "type": "timer" }, "parameters": parameters });
    let id = text(&api.create(with(manual("remind"), fields)).await, "id");
    (format!("/tasks/{id}/timers"), format!("/api/scheduled-tasks/{id}/timers"))
}

async fn ping_path(api: &Api, page: &str) -> String {
    let page = page_with(api, page, Admin, &["ping-url"]).await;
    let url = between(&page, "id=\"ping-url\">", "<").expect("a URL");
    url[url.find("/ping/").expect("a path")..].to_owned()
}

async fn ping(api: &Api, path: &str) -> u16 {
    api.send(ApiRequest::of(Method::POST, path)).await.status
}

/// Creates a monitor, and returns the page of its ping URL.
async fn monitor(api: &Api, name: &str) -> String {
    let fields = json!({ "action": { "type": "queue", "queue": "pings" }, "queue_timeout": "1h" });
    format!("/tasks/{}/ping", text(&api.create(with(manual(name), fields)).await, "id"))
}

#[actix_web::test]
async fn a_timer_is_set_found_and_cancelled_after_a_question() {
    let api = start();
    let (path, in_api) = timer_paths(&api).await;
    page_with(&api, "/timers", Viewer, &["No timer is pending", &path]).await;
    for (when, order, invalid) in
        [("soon", "17", "when"), ("1900-01-01 00:00", "17", "when"), ("in 30m", "soon", "parameter.order")]
    {
        let form =
            submit(&api, &path, Operator, &[("key", "a/b"), ("when", when), ("parameter.order", order)])
                .await;
        assert!(form.status == 422 && form.text.contains(&format!("value=\"{when}\"")), "{}", form.text);
        assert!(form.text.contains(&format!("{invalid}-note\" aria-invalid")), "{}", form.text);
    }
    let set =
        submit(&api, &path, Operator, &[("key", "a/b"), ("when", "in 30m"), ("parameter.order", "17")]).await;
    let found = set.header("location").expect("a redirect");
    assert!(!page_with(&api, found, Viewer, &[">a/b<", "in 30 min"]).await.contains("/timers/cancel"));
    page_with(&api, &format!("{path}?key=a"), Viewer, &["No pending timer has the key"]).await;
    page_with(&api, "/timers", Viewer, &["1 timer is pending"]).await;
    page_with(&api, &format!("{path}/cancel?key=a%2Fb"), Operator, &["Cancel the timer a/b?"]).await;
    let timer = format!("{in_api}/a%2Fb");
    assert_eq!(api.get(&timer).await.expect(200)["parameters"], json!({ "order": 17 }));
    assert_eq!(submit(&api, &format!("{path}/cancel"), Operator, &[("key", "a/b")]).await.status, 303);
    api.get(&timer).await.problem(404, "no_such_timer");
}

#[actix_web::test]
async fn moving_a_timer_keeps_its_values() {
    let api = start();
    let (path, in_api) = timer_paths(&api).await;
    let values = json!({ "order": 17, "note": "" });
    api.post(&format!("{in_api}/bulk"), &json!([{ "key": "a", "in": "1h", "parameters": values }]))
        .await
        .expect(200);
    page_with(&api, &format!("{path}/new?key=a"), Operator, &["value=\"17\""]).await;
    let fields =
        [("key", "a"), ("when", "2027-01-02 03:04"), ("parameter.order", "17"), ("parameter.note", "")];
    assert_eq!(submit(&api, &path, Operator, &fields).await.status, 303);
    page_with(&api, &path, Viewer, &["2 Jan 2027, 03:04:00"]).await;
    assert_eq!(api.get(&format!("{in_api}/a")).await.expect(200)["parameters"], values);
}

#[actix_web::test]
async fn pages_of_long_keys_stay_small_and_list_each_timer_once() {
    let api = start();
    let (path, in_api) = timer_paths(&api).await;
    let timers = (0..70).map(|number| json!({ "key": format!("{}{number};", "<".repeat(250)), "in": "1h" }));
    api.post(&format!("{in_api}/bulk"), &timers.collect()).await.expect(200);
    let mut next = Some(path);
    let mut all = String::new();
    while let Some(path) = next {
        let page = page_with(&api, &path, Operator, &["70 timers are pending"]).await;
        assert!(page.len() < 100_000, "{} bytes", page.len());
        next = between(&page, "rel=\"next\" href=\"", "\"").map(str::to_owned);
        all += &page;
    }
    for number in 0..70 {
        assert_eq!(all.matches(&format!(";{number};</a>")).count(), 1, "timer {number}");
    }
}

#[actix_web::test]
async fn monitors_that_are_down_come_first_and_can_be_filtered() {
    let api = start();
    for (name, signal) in [("archive", ""), ("backup", "/fail")] {
        let path = ping_path(&api, &monitor(&api, name).await).await;
        assert_eq!(ping(&api, &(path + signal)).await, 200);
    }
    let list = page_with(&api, "/monitors", Viewer, &["1 monitor is down", ">backup<", ">archive<"]).await;
    assert!(list.find(">backup<") < list.find(">archive<") && !list.contains("/ping"), "{list}");
    for path in ["/monitors?state=up", "/monitors?search=ARCH"] {
        assert!(!page_with(&api, path, Operator, &[">archive<", "/ping\""]).await.contains(">backup<"));
    }
}

#[actix_web::test]
async fn a_confirmed_rotation_revokes_a_ping_url_or_key() {
    let api = start();
    for page in [monitor(&api, "backup").await, "/monitors/ping-key".into()] {
        let old = ping_path(&api, &page).await.replace("SLUG", "backup");
        page_with(&api, &format!("{page}/rotate"), Admin, &["stops working"]).await;
        assert_eq!(ping(&api, &old).await, 200);
        assert_eq!(submit(&api, &format!("{page}/rotate"), Admin, &[]).await.status, 303);
        assert_eq!(ping(&api, &old).await, 404);
        assert_eq!(ping(&api, &ping_path(&api, &page).await.replace("SLUG", "backup")).await, 200);
    }
}

#[actix_web::test]
async fn a_problem_is_listed_once_and_acknowledged_for_the_chosen_time() {
    let api = start();
    let channel = json!({ "channel": { "type": "email", "to": "ops@example.com" } });
    for path in ["/api/notifications/ops", "/api/notifications/qa"] {
        api.send_as_admin(ApiRequest::of(Method::PUT, path).json(&channel)).await.expect(201);
    }
    let path = ping_path(&api, &monitor(&api, "backup").await).await;
    let opening = async {
        assert_eq!(ping(&api, &format!("{path}/fail")).await, 200);
        for _ in 0..500 {
            if get_page(&api, "/incidents", Viewer).await.text.contains("#1, qa #1") {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        () = opening => {}
        ended = api.node.service.notification_service().notify_next("acme", "ops") => panic!("{ended:?}"),
        ended = api.node.service.notification_service().notify_next("acme", "qa") => panic!("{ended:?}"),
    }
    assert!(!page_with(&api, "/incidents", Viewer, &["Failed 1 time"]).await.contains("/acknowledge"));
    let list = page_with(&api, "/incidents", Operator, &["1 incident needs attention"]).await;
    let action = between(&list, "action=\"/incidents/", "\"").expect("a form");
    assert_eq!(submit(&api, &format!("/incidents/{action}"), Operator, &[("hours", "1")]).await.status, 303);
    page_with(&api, "/incidents", Viewer, &["Acknowledged by ada"]).await;
    page_with(&api, "/incidents?acknowledged=false", Viewer, &["No incident matches"]).await;
    api.node.advance(3_600_001);
    page_with(&api, "/incidents", Viewer, &["1 incident needs attention"]).await;
}

#[actix_web::test]
async fn an_administrator_labels_and_revokes_an_agent() {
    let api = start();
    let token = api.post("/api/agent-tokens", &json!({ "labels": { "role": "web" } })).await.expect(201);
    let offers =
        WorkerCapabilities { http: true, builtin: false, programs: Programs::Any, images: Vec::new() };
    let report = AgentReport { slots: 2, offers, facts: Labels::new() };
    let join = AgentRequest::Join {
        id: text(&token, "id").into(),
        name: "web".into(),
        key: Hash::of(b"key"),
        report,
    };
    api.node
        .execute(&caller("ada", "acme", &[]), Intent::Shared(Request::Agent(join, Since)))
        .await
        .expect("joined");
    assert!(!page_with(&api, "/hosts/web", Operator, &["web is online", "/drain"]).await.contains("/revoke"));
    page_with(&api, "/hosts/web/labels", Admin, &["role=web</textarea>"]).await;
    for labels in ["role=db\nzone", "role=db\nrole=web"] {
        let form = submit(&api, "/hosts/web/labels", Admin, &[("labels", labels)]).await;
        assert!(
            form.status == 422 && form.text.contains("Line 2") && form.text.contains(labels),
            "{}",
            form.text
        );
    }
    submit(&api, "/hosts/web/labels", Admin, &[("labels", "role = db\r\n\r\nzone=b")]).await;
    page_with(&api, "/hosts/web/revoke", Admin, &["Revoke the agent web?"]).await;
    assert_eq!(api.get("/api/agents/web").await.expect(200)["labels"], json!({ "role": "db", "zone": "b" }));
    assert_eq!(submit(&api, "/hosts/web/revoke", Admin, &[]).await.status, 303);
    api.get("/api/agents/web").await.problem(404, "not_found");
}

#[actix_web::test]
async fn a_run_opens_with_its_matrix_and_marks_a_waiting_approval() {
    let api = start();
    let test = json!({ "matrix": { "shard": ["a", "b"] }, "action": { "type": "queue", "queue": "tests" } });
    let action = json!({ "type": "workflow", "steps": { "test": test, "gate": { "approval": {} } } });
    let task = text(&api.create(with(manual("release"), json!({ "action": action }))).await, "id");
    let run = api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).await.expect(202);
    let parts = ["2 items", "shard=b", "Needs approval", "#1 ·"];
    page_with(&api, &format!("/executions/{}", text(&run, "id")), Viewer, &parts).await;
}

#[actix_web::test]
async fn a_failed_run_opens_with_its_cause_and_asks_before_a_retry_discards_an_approval() {
    let api = start();
    api.node.worker(Programs::Any);
    api.node.outputs.lines.lock().insert(1, vec!["error: disk full"]);
    let deploy = json!({ "needs": ["gate"], "action": manual("any")["action"] });
    let action = json!({ "type": "workflow", "steps": { "gate": { "approval": {} }, "deploy": deploy } });
    let task = text(&api.create(with(manual("release"), json!({ "action": action }))).await, "id");
    let id = text(&api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).await.expect(202), "id");
    let run = format!("/executions/{id}");
    let approval = api.get("/api/approvals").await.expect(200)["items"][0].take();
    let fields = [("digest", &*text(&approval, "digest")), ("comment", "go ahead")];
    let decided =
        submit(&api, &format!("/approvals/{}/approve", text(&approval, "id")), Admin, &fields).await;
    assert_eq!(decided.header("location"), Some(&*run));
    let steps = api.get(&format!("/api/runs/{id}")).await.expect(200)["steps"].take();
    api.node.fail(text(&steps[1], "execution_id").parse().expect("an id"));

    page_with(&api, &run, Admin, &["error: disk full", "ada approved it", "go ahead", "Repeats deploy."])
        .await;
    page_with(&api, "/", Viewer, &["error: disk full", "Signed in as <b>vera"]).await;
    page_with(&api, &format!("/tasks/{task}"), Viewer, &["Last run #1 failed", "m-fail", "class=\"graph\""])
        .await;
    let asked = submit(&api, &format!("{run}/steps/gate/retry"), Admin, &[]).await;
    assert!(asked.status == 200 && asked.text.contains("This repeats gate, deploy."), "{}", asked.text);
    assert_eq!(api.get(&format!("/api/runs/{id}")).await.expect(200)["status"], "failed");
    assert_eq!(submit(&api, &format!("{run}/steps/gate/retry?confirmed"), Admin, &[]).await.status, 303);
    page_with(&api, &run, Admin, &["Review approval: gate"]).await;
}

#[actix_web::test]
async fn the_form_of_an_approval_has_its_parameters_and_keeps_them_after_a_mistake() {
    let api = start();
    let parameters =
        json!({ "version": { "type": "string" }, "replicas": { "type": "integer", "default": 2 } });
    let action =
        json!({ "type": "workflow", "steps": { "gate": { "approval": { "parameters": parameters } } } });
    let task = text(&api.create(with(manual("release"), json!({ "action": action }))).await, "id");
    api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).await.expect(202);
    let approval = api.get("/api/approvals").await.expect(200)["items"][0].take();
    let id = text(&approval, "id");
    let digest = text(&approval, "digest");
    page_with(&api, &format!("/approvals/{id}"), Admin, &["parameter.version", "parameter.replicas"]).await;

    let path = format!("/approvals/{id}/approve");
    let fields =
        |replicas| [("digest", &*digest), ("parameter.version", "1.10"), ("parameter.replicas", replicas)];
    let refused = submit(&api, &path, Admin, &fields("many")).await;
    assert!(refused.status == 422 && refused.text.contains("1.10</textarea>"), "{}", refused.text);
    for _ in 0..2 {
        assert_eq!(submit(&api, &path, Admin, &fields("3")).await.status, 303);
    }
    for (verb, replicas) in [("approve", "3"), ("approve", "4"), ("reject", "3")] {
        let late = submit(&api, &format!("/approvals/{id}/{verb}"), Admin, &fields(replicas)).await;
        let page = super::follow(&api, &late).await;
        assert!(page.contains("was not recorded") && page.contains("already approved by ada"), "{page}");
    }
    let step = api.get(&format!("/api/executions/{id}")).await.expect(200);
    assert_eq!(step["result"]["parameters"], json!({ "version": "1.10", "replicas": 3 }));
}

#[actix_web::test]
async fn a_large_workflow_is_shown_in_pages() {
    let api = start();
    let step = json!({ "action": { "type": "queue", "queue": "tests" } });
    let steps: serde_json::Value = (100..300).map(|number| (format!("s{number}"), step.clone())).collect();
    let fields = json!({ "action": { "type": "workflow", "steps": steps } });
    let task = text(&api.create(with(manual("large"), fields)).await, "id");
    let run = api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).await.expect(202);
    let path = format!("/executions/{}?around=s299", text(&run, "id"));
    let page = page_with(&api, &path, Viewer, &[">s299<", "Steps 161 to 200"]).await;
    assert!(page.len() < 100_000 && !page.contains(">s100<"), "{page}");
}

#[actix_web::test]
async fn a_run_that_needs_approval_is_listed_as_waiting() {
    let api = start();
    let action = json!({ "type": "workflow", "steps": { "gate": { "approval": {} } } });
    let task = text(&api.create(with(manual("release"), json!({ "action": action }))).await, "id");
    let run = api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).await.expect(202);
    for path in ["/executions", "/executions?status=waiting"] {
        page_with(&api, path, Viewer, &[" Waiting</td>"]).await;
    }
    page_with(&api, "/executions?status=running", Viewer, &["No executions"]).await;
    page_with(&api, &format!("/executions/{}", text(&run, "id")), Viewer, &["<b>Waiting</b>"]).await;
}

#[actix_web::test]
async fn a_new_monitor_needs_only_a_name() {
    let api = start();
    page_with(&api, "/monitors", Admin, &["/tasks/new?monitor"]).await;
    let form = get_page(&api, "/tasks/new?monitor", Admin).await.text;
    let draft = between(&form, "name=\"definition\" value=\"", "\"").expect("a draft").replace("&#34;", "\"");
    submit(&api, "/tasks/new", Admin, &[("definition", &draft), ("name", "backup")]).await;
    page_with(&api, "/monitors", Viewer, &[">backup<"]).await;
}
