//! What the audit page says about whom, and the facts beside a decision.

use actix_web::http::Method;
use escapement_domain::messages::command::Programs;
use escapement_security::Role::{self, Admin, Viewer};
use serde_json::{Value, json};

use super::{get_page, submit};
use crate::tests::{Api, ApiRequest, items, manual, text, with};

fn start() -> Api {
    let api = Api::start_with(None);
    api.node.worker(Programs::Any);
    api
}

/// The text of a page without its tags.
async fn words(api: &Api, path: &str, role: Role) -> String {
    let page = get_page(api, path, role).await;
    assert_eq!(page.status, 200, "{path}: {}", page.text);
    page.text.split('<').filter_map(|piece| Some(piece.split_once('>')?.1)).collect()
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part} in {text}");
    }
}

/// Creates a task, and returns its path in the API.
async fn create(api: &Api, task: Value) -> String {
    format!("/api/scheduled-tasks/{}", text(&api.create(task).await, "id"))
}

async fn replace(api: &Api, path: &str, task: &Value) {
    api.send_as_admin(ApiRequest::of(Method::PUT, path).json(task)).await.expect(200);
}

#[actix_web::test]
async fn the_audit_page_finds_a_task_by_any_name_and_uses_that_of_the_time() {
    let api = start();
    api.create(manual("bystander")).await;
    let path = create(&api, manual("draft")).await;
    replace(&api, &path, &with(manual("final"), json!({ "timeout": "7m" }))).await;
    let page = words(&api, "/audit?task=draft", Admin).await;
    assert_has(&page, &["created the task draft (now final)."]);
    assert_has(&page, &["changed the task final, which was called draft (Attempt timeout)."]);

    api.send_as_admin(ApiRequest::of(Method::DELETE, &path)).await.expect(204);
    for name in ["draft", "final"] {
        let page = words(&api, &format!("/audit?task={name}"), Admin).await;
        assert_has(&page, &["created the task draft.", "deleted the task final."]);
        assert!(!page.contains("bystander"), "{page}");
        let csv = get_page(&api, &format!("/audit/csv?view=people&task={name}"), Admin).await.text;
        assert_eq!(csv.lines().count(), 4, "{csv}");
    }
}

#[actix_web::test]
async fn the_audit_page_tells_people_from_programs_and_starts_from_skips() {
    let api = start();
    let fields = json!({ "overlap": "skip", "action": { "type": "queue", "queue": "mail" } });
    let path = create(&api, with(manual("send"), fields)).await;
    for status in [202, 409] {
        api.post(&format!("{path}/run"), &json!({})).await.expect(status);
    }
    let key = api.key("deploy", json!({})).await;
    let as_key = |path| ApiRequest::of(Method::POST, path).token(&key);
    api.send(as_key("/api/scheduled-tasks").json(&manual("deployed"))).await.expect(201);
    api.send(as_key("/api/workers/mail/lease").json(&json!({ "worker": "w1", "max": 1 }))).await.expect(200);

    let people = words(&api, "/audit", Admin).await;
    assert_has(&people, &["started send #1.", "tried to start send, but the start was skipped: "]);
    assert_has(&people, &["created the API key deploy with the roles admin."]);
    assert!(!people.contains("key:deploy "), "{people}");
    for query in ["view=programs", "person=key:deploy"] {
        let programs = words(&api, &format!("/audit?{query}"), Admin).await;
        assert_has(&programs, &["key:deploy created the task deployed."]);
        assert_eq!(programs.matches("key:deploy ").count(), 1, "a lease is no action: {programs}");
    }
}

#[actix_web::test]
async fn the_history_names_a_changed_argument_that_it_may_not_show() {
    let api = start();
    let task = |password: &str| {
        let action = json!({ "type": "process", "program": "/bin/true", "args": ["--password", password] });
        with(manual("dump"), json!({ "action": action }))
    };
    let path = create(&api, task("made-up-1")).await;
    replace(&api, &path, &task("made-up-2")).await;

    let history = path.replace("/api/scheduled-tasks", "/tasks") + "/history";
    let page = words(&api, &history, Viewer).await;
    assert_has(&page, &["Arguments: a hidden credential changed"]);
    assert!(!page.contains("made-up") && !page.contains("No visible changes"), "{page}");
    assert_has(&words(&api, &history, Admin).await, &["--password, made-up-2"]);
}

/// Starts two runs of a workflow that begins with an approval, and returns the approvals.
async fn two_releases(api: &Api) -> Vec<Value> {
    let steps = json!({
        "confirm": { "description": "Check the replica first.", "approval": {} },
        "deploy": { "needs": ["confirm"], "action": manual("any")["action"], "retry": { "max_attempts": 1 } },
    });
    let task = json!({
        "name": "release", "trigger": { "type": "manual" }, "overlap": "allow", "steps": steps,
        "title": "Ship {{parameters.version}}", "parameters": { "version": { "type": "string" } },
    });
    let path = create(api, task).await;
    for version in ["1.4", "1.5"] {
        api.post(&format!("{path}/run"), &json!({ "parameters": { "version": version } })).await.expect(202);
        api.node.advance(1_000);
    }
    items(&api.get("/api/approvals").await.expect(200)).to_vec()
}

#[actix_web::test]
async fn an_approval_shows_the_number_title_and_values_of_its_run_and_its_description() {
    let api = start();
    let approvals = two_releases(&api).await;
    let second = &approvals[1];
    assert_eq!((&second["run_number"], &second["title"]), (&json!(2), &json!("Ship 1.5")));
    assert_eq!(second["description"], "Check the replica first.");

    let list = words(&api, "/approvals", Viewer).await;
    assert_has(
        &list,
        &["release #1 · Ship 1.4", "release #2 · Ship 1.5", "version=1.5", "Check the replica"],
    );
    let page = words(&api, &format!("/approvals/{}", text(second, "id")), Viewer).await;
    assert_has(&page, &["release #2 · Ship 1.5", "Check the replica first."]);
}

#[actix_web::test]
async fn a_retry_after_an_overtaken_approval_asks_before_it_discards_the_approval() {
    let api = start();
    let approvals = two_releases(&api).await;
    api.post(&format!("/api/executions/{}/approve", text(&approvals[0], "id")), &json!({})).await.expect(200);
    let id = text(&approvals[0], "run_id");
    let run = async || api.get(&format!("/api/runs/{id}")).await.expect(200);
    api.node.fail(text(&run().await["steps"][1], "execution_id").parse().expect("an id"));

    let page = words(&api, &format!("/executions/{id}"), Admin).await;
    assert_has(&page, &["Repeats deploy.", "Discards the approval of confirm."]);
    let retry = format!("/executions/{id}/steps/deploy/retry");
    submit(&api, &retry, Admin, &[]).await;
    assert_eq!(run().await["status"], "failed");

    submit(&api, &format!("{retry}?confirmed"), Admin, &[]).await;
    assert_eq!(items(&api.get(&format!("/api/approvals?run_id={id}")).await.expect(200)).len(), 1);
}
