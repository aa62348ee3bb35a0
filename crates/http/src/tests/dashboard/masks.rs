//! A copy of a task is exact or is refused, and a mask is never stored.

use actix_web::http::Method;
use escapement_domain::messages::command::Programs;
use escapement_security::Role;
use serde_json::{Value, json};

use super::{get_page, submit};
use crate::tests::{Api, ApiRequest, text};

const TASKS: &str = "/api/scheduled-tasks";
const DUMP: &str = "pg_dump --no-password --format custom";

/// Creates a task for any host, and returns its id.
async fn create(api: &Api, mut task: Value) -> String {
    task["hosts"] = json!({});
    text(&api.create(task).await, "id")
}

#[actix_web::test]
async fn a_task_without_literal_credentials_is_copied_exactly_by_anybody() {
    let api = Api::start();
    let dump = create(&api, json!({ "name": "dump", "script": DUMP })).await;
    for path in [format!("/tasks/{dump}"), format!("/tasks/{dump}?yaml")] {
        let page = get_page(&api, &path, Role::Viewer).await.text;
        assert!(page.contains(DUMP) && !page.contains("***"), "{page}");
    }

    let with = json!({ "url": "sqlite:app.db", "query": "select 1" });
    // An editor may not use hosts, so this one runs on the node.
    api.node.worker(Programs::Any);
    let id = text(&api.create(json!({ "name": "query", "uses": "sql", "with": with })).await, "id");
    let editor = api.token("edd", "acme", &[Role::Editor]);
    let original = api.get(&format!("{TASKS}/{id}")).await.expect(200);
    let seen = api.send(ApiRequest::of(Method::GET, &format!("{TASKS}/{id}")).token(&editor)).await;
    assert_eq!(seen.expect(200), original);

    let form = get_page(&api, &format!("/tasks/new?from={id}"), Role::Editor).await.text;
    assert!(!form.contains("***"), "{form}");
    let definition = super::editing::hidden(&form, "definition");
    let created =
        submit(&api, "/tasks/new", Role::Editor, &[("definition", &definition), ("from", &id)]).await;
    let copy = created.header("location").expect("the copy's page").replace("/tasks", TASKS);
    assert_eq!(api.get(&copy).await.expect(200)["action"], original["action"]);
}

#[actix_web::test]
async fn a_private_key_is_masked_where_it_is_read_and_copied_only_by_those_who_may_see_it() {
    let api = Api::start();
    let with =
        json!({ "host": "deploy@host.example", "key": "BEGIN\nnot-a-real-key\nEND", "script": "uptime" });
    let created = api.create(json!({ "name": "remote", "hosts": {}, "uses": "ssh", "with": with })).await;
    assert!(created["warnings"].to_string().contains("INPUT_KEY"), "{created}");
    let id = text(&created, "id");

    for (page, role) in
        [("", Role::Viewer), ("", Role::Admin), ("?definition", Role::Viewer), ("/history", Role::Viewer)]
    {
        let page = get_page(&api, &format!("/tasks/{id}{page}"), role).await.text;
        assert!(page.contains("masked") && !page.contains("not-a-real-key"), "{page}");
    }
    for path in [format!("/tasks/{id}?yaml"), format!("/tasks/new?from={id}")] {
        assert_eq!(get_page(&api, &path, Role::Editor).await.status, 403, "{path}");
        assert!(get_page(&api, &path, Role::Admin).await.text.contains("not-a-real-key"), "{path}");
    }
}

#[actix_web::test]
async fn a_mask_gets_its_stored_value_or_is_refused() {
    let api = Api::start();
    let id = create(&api, json!({ "name": "a", "script": "TOKEN=hunter2 run" })).await;
    let path = format!("{TASKS}/{id}");
    let viewer = api.token("vera", "acme", &[Role::Viewer]);
    let mut seen = api.send(ApiRequest::of(Method::GET, &path).token(&viewer)).await.expect(200);
    assert_eq!(seen["masked"], true);

    let admin = api.token("ada", "acme", &[Role::Admin]);
    let send = async |method, path: &str, task: &Value| {
        api.send(ApiRequest::of(method, path).token(&admin).json(task)).await
    };
    assert_eq!(send(Method::PUT, &path, &seen).await.expect(200)["action"]["script"], "TOKEN=hunter2 run");

    let refused = async |method, path: &str, task: &Value| {
        send(method, path, task).await.expect(422)["errors"][0]["pointer"].clone()
    };
    seen["name"] = json!("copy");
    assert_eq!(refused(Method::POST, TASKS, &seen).await, "/action/script");
    for script in ["TOKEN=*** walk", "pg_dump --no-password *** custom"] {
        seen["action"]["script"] = json!(script);
        assert_eq!(refused(Method::PUT, &path, &seen).await, "/action/script");
        let changes = json!({ "tasks": [{ "name": "a", "hosts": {}, "script": script }] });
        assert_eq!(refused(Method::POST, &format!("{TASKS}/apply"), &changes).await, "/tasks/0/script");
    }
}
