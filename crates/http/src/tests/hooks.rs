//! Hooks and their deliveries. `tests/webhooks/check.py` signs deliveries with the senders' libraries.

use actix_web::http::Method;
use escapement_domain::messages::record::Hash;
use escapement_security::Role;
use serde_json::{Value, json};

use super::{Api, ApiRequest, Reply, items, manual, text, with};

const SITE: &str = "https://ops.example/scheduler";
const TOKEN: &str = "geheimes Wört";

fn start() -> Api {
    Api::behind(SITE)
}

async fn put(api: &Api, hook: &Value) -> Reply {
    api.send_as_admin(ApiRequest::of(Method::PUT, "/api/hooks/ci").json(hook)).await
}

fn path_of(hook: &Value) -> String {
    text(hook, "url").strip_prefix(SITE).expect("the public URL").to_owned()
}

/// Creates a hook for GitLab, and returns its path.
async fn gitlab(api: &Api, fields: Value) -> String {
    let hook = with(json!({ "verify": "gitlab", "secret": TOKEN, "event": "push" }), fields);
    path_of(&put(api, &hook).await.expect(201))
}

async fn deliver(api: &Api, path: &str, id: &str, body: &Value) -> Reply {
    let request = ApiRequest::of(Method::POST, path).header("X-Gitlab-Token", TOKEN);
    api.send(request.header("Idempotency-Key", id).json(body)).await
}

async fn listen(api: &Api, filter: Value, inputs: Value) {
    let fields = json!({
        "trigger": { "type": "event", "name": "push", "filter": filter },
        "action": { "type": "queue", "queue": "builds" }, "inputs": inputs, "overlap": "allow",
    });
    api.create(with(manual(&super::unique("build")), fields)).await;
}

async fn events(api: &Api) -> Vec<Value> {
    items(&api.get("/api/audit/events?limit=1000").await.expect(200)).to_vec()
}

#[actix_web::test]
async fn the_secret_is_never_returned_and_the_url_only_to_administrators() {
    let api = start();
    let path = gitlab(&api, json!({})).await;
    let stored = api.get("/api/hooks/ci").await.expect(200);
    assert_eq!(stored["secret"], "***");
    assert_eq!(put(&api, &stored).await.expect(200), stored, "the same again changes nothing");
    let changed = put(&api, &json!({ "verify": "gitlab", "event": "other" })).await.expect(200);
    assert_eq!((&changed["url"], &changed["version"]), (&stored["url"], &json!(2)));
    deliver(&api, &path, "1", &json!({})).await.expect(202);

    let viewer = api.token("vera", "acme", &[Role::Viewer]);
    let listed = api.send(ApiRequest::of(Method::GET, "/api/hooks").token(&viewer)).await.expect(200);
    assert_eq!((&listed["items"][0]["url"], &listed["items"][0]["deliveries"]), (&Value::Null, &json!(1)));
    let cookie = format!("escapement={}", api.token("ada", "acme", &[Role::Admin]));
    let page = api.send(ApiRequest::of(Method::GET, "/hooks").header("Cookie", &cookie)).await.text;
    let log = json!(events(&api).await).to_string();
    assert!(page.contains("<h1>1 hook</h1>") && log.contains("HookPut"), "{page}{log}");
    for shown in [page, log] {
        assert!(!shown.contains(TOKEN) && !shown.contains(&path["/hooks/".len()..]), "{shown}");
    }
    let stranger = api.token("gil", "globex", &[Role::Admin]);
    api.send(ApiRequest::of(Method::GET, "/api/hooks/ci").token(&stranger)).await.problem(404, "not_found");
}

#[actix_web::test]
async fn an_invalid_hook_is_refused_with_the_field() {
    let api = start();
    for (fields, pointer) in [
        (json!({ "verify": "gitub" }), "/verify"),
        (json!({ "secret": "***" }), "/secret"),
        (json!({ "secret": "" }), "/secret"),
        (json!({ "secret": "x{{secrets.a}}" }), "/secret"),
        (json!({ "verify": "none" }), "/secret"),
        (json!({ "verify": "standard", "secret": "whsec_!" }), "/secret"),
        (json!({ "event": "a.{typ}" }), "/event"),
        (json!({ "types": ["invoice.*"] }), "/types/0"),
    ] {
        let hook = with(json!({ "verify": "github", "secret": "s", "event": "push" }), fields);
        assert_eq!(put(&api, &hook).await.expect(422)["errors"][0]["pointer"], pointer, "{hook}");
    }
}

#[actix_web::test]
async fn refused_and_repeated_deliveries_write_nothing() {
    let api = start();
    let path = gitlab(&api, json!({})).await;
    let first = deliver(&api, &path, "1", &json!({})).await.expect(202);
    let before = events(&api).await;
    let again = deliver(&api, &path, "1", &json!({})).await.expect(200);
    assert_eq!((&again["status"], &again["event_id"]), (&json!("duplicate"), &first["event_id"]));
    let post = |token, body: Vec<u8>| {
        ApiRequest::of(Method::POST, &path).header("X-Gitlab-Token", token).bytes(body)
    };
    api.send(post("wrong", b"{}".into())).await.problem(401, "unauthenticated");
    api.send(post(TOKEN, b"{".into())).await.problem(400, "malformed_json");
    api.send(post(TOKEN, vec![b' '; 1024 * 1024 + 1])).await.problem(413, "too_large");
    deliver(&api, "/hooks/unknown", "2", &json!({})).await.problem(404, "not_found");
    assert_eq!(events(&api).await, before);
}

#[actix_web::test]
async fn types_select_and_name_events() {
    let api = start();
    let path = gitlab(&api, json!({ "event": "gitlab.{type}", "types": ["push", "tag_push"] })).await;
    let tag = deliver(&api, &path, "1", &json!({ "object_kind": "tag_push" })).await.expect(202);
    assert_eq!(tag["event"]["name"], "gitlab.tag_push");
    assert_eq!(
        deliver(&api, &path, "2", &json!({ "object_kind": "note" })).await.expect(200)["status"],
        "ignored"
    );
    put(&api, &json!({ "verify": "gitlab", "event": "gitlab.{type}" })).await.expect(200);
    deliver(&api, &path, "2", &json!({ "object_kind": "note" })).await.expect(202);
    deliver(&api, &path, "3", &json!({})).await.expect(422);
}

#[actix_web::test]
async fn tasks_read_any_part_of_a_large_body_and_only_those_parts_are_kept() {
    let api = start();
    let path = gitlab(&api, json!({})).await;
    listen(&api, json!({ "/ref": "main" }), json!({ "/last": "/event/payload/commits/999/id" })).await;
    listen(&api, json!({ "/ref": "next" }), json!({ "/all": "/event/payload/commits" })).await;
    let commits: Vec<Value> =
        (0..1_000).map(|id| json!({ "id": id, "message": "x".repeat(1_020) })).collect();
    let body = json!({ "ref": "main", "commits": commits });
    let delivered = deliver(&api, &path, "1", &body).await.expect(202);
    assert_eq!(delivered["kept"], json!(["/commits/999/id", "/ref"]));
    let leased = api.post("/api/workers/builds/lease", &json!({ "worker": "w", "max": 9 })).await.expect(200);
    assert_eq!((items(&leased).len(), &leased["items"][0]["payload"]), (1, &json!({ "last": 999 })));
    let log = events(&api).await;
    let receipt = &log.iter().find(|event| event["type"] == "HookDelivered").expect("a record")["data"];
    let sent = body.to_string();
    assert_eq!((&receipt["body_bytes"], &receipt["reduced"]), (&json!(sent.len()), &json!(true)));
    assert_eq!(receipt["body_sha256"], Hash::of(sent.as_bytes()).to_string());
    assert!(json!(log).to_string().len() < 50_000);

    let refused = deliver(&api, &path, "2", &with(body, json!({ "ref": "next" }))).await.expect(422);
    assert!(refused.to_string().contains("`/event/payload/commits`"), "{refused}");
    let medium = json!({ "ref": "next", "commits": "x".repeat(60_000) });
    assert_eq!(deliver(&api, &path, "2", &medium).await.expect(202)["event"]["matched"], 1);
}

#[actix_web::test]
async fn an_expression_decides_on_a_reduced_body_as_on_the_whole() {
    let api = start();
    let path = gitlab(&api, json!({})).await;
    listen(&api, json!("event.payload.ref.startsWith('refs/tags/v')"), json!({})).await;
    listen(&api, json!("!has(event.payload.text.length)"), json!({})).await;

    let body = json!({ "ref": "refs/tags/v1", "text": "x".repeat(100_000) });
    let delivered = deliver(&api, &path, "1", &body).await.expect(202);
    assert_eq!(delivered["kept"], json!(["/ref", "/text/length"]));
    assert_eq!(delivered["event"]["executions"].as_array().map(Vec::len), Some(1));

    // A sender may not read tasks, so it learns neither their names nor their filters.
    let failed = &delivered["event"]["failed"][0];
    assert!(failed["task_name"].is_null() && !text(failed, "reason").contains("payload"), "{delivered}");
    let execution = api.get(&format!("/api/executions/{}", text(failed, "execution_id"))).await.expect(200);
    assert!(text(&execution, "error").contains("event.payload.text"), "{execution}");
}

#[actix_web::test]
async fn a_referenced_secret_is_read_for_each_delivery() {
    let api = start();
    let path = gitlab(&api, json!({ "secret": "{{secrets.gitlab}}" })).await;
    assert!(text(&api.get("/api/hooks/ci").await.expect(200), "problem").contains("`gitlab` does not exist"));
    deliver(&api, &path, "1", &json!({})).await.problem(503, "not_ready");
    for (value, status) in [("another", 401), (TOKEN, 202)] {
        api.send_as_admin(
            ApiRequest::of(Method::PUT, "/api/secrets/gitlab").json(&json!({ "value": value })),
        )
        .await;
        deliver(&api, &path, "1", &json!({})).await.expect(status);
    }
}

#[actix_web::test]
async fn referring_to_a_secret_needs_the_permission_to_manage_secrets() {
    let api = Api::start_with(None);
    let role = escapement_security::CustomRole { name: "hooks.manage".into(), permissions: Vec::new() };
    let token = api.token("hal", "acme", &[Role::Custom(role.into())]);
    for (secret, status) in [("{{secrets.a}}", 403), ("own", 201)] {
        let hook = json!({ "verify": "github", "secret": secret, "event": "push" });
        api.send(ApiRequest::of(Method::PUT, "/api/hooks/ci").token(&token).json(&hook)).await.expect(status);
    }
}

#[actix_web::test]
async fn a_plain_form_becomes_an_object() {
    let api = start();
    let path = path_of(&put(&api, &json!({ "verify": "none", "event": "push" })).await.expect(201));
    let request =
        ApiRequest::of(Method::POST, &path).header("Content-Type", "application/x-www-form-urlencoded");
    api.send(request.bytes(b"ref=a+b&tag=1&tag=%C3%A4".to_vec())).await.expect(202);
    let published =
        events(&api).await.into_iter().find(|event| event["type"] == "EventPublished").expect("an event");
    assert_eq!(published["data"]["payload"], json!({ "ref": "a b", "tag": ["1", "ä"] }));
}
