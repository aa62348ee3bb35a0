//! The settings forms, checked against what the API returns.

use actix_web::http::Method;
use escapement_security::Role;
use escapement_service::monitoring::notifications::DeliveryFailure;
use serde_json::{Value, json};

use super::{get_page, submit};
use crate::tests::{Api, ApiRequest, Reply, manual, with};

/// Submits fields that are written as an unencoded query.
async fn post(api: &Api, path: &str, fields: &str) -> Reply {
    let fields: Vec<_> = fields.split('&').filter_map(|field| field.split_once('=')).collect();
    submit(api, &format!("/settings/{path}"), Role::Admin, &fields).await
}

async fn put(api: &Api, path: &str, document: &Value) -> Value {
    api.send_as_admin(ApiRequest::of(Method::PUT, &format!("/api/{path}")).json(document)).await.expect(201)
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

/// The fields that a browser would send from an untouched edit form.
async fn untouched(api: &Api, path: &str) -> String {
    let page = get_page(api, &format!("/settings/{path}/edit"), Role::Admin).await.text;
    let mut fields = Vec::new();
    let mut name = "";
    for tag in between(&page, "<main", "</main>").expect("a page").split('<') {
        name = between(tag, " name=\"", "\"").unwrap_or(name);
        let is_chosen = tag.contains(" checked>") || tag.contains(" selected>");
        let value = if tag.starts_with("textarea") {
            tag.split_once('>').map(|(_, text)| text)
        } else {
            between(tag, " value=\"", "\"")
                .filter(|_| is_chosen || tag.starts_with("input") && !tag.contains("checkbox"))
        };
        fields.extend(value.map(|value| format!("{name}={}", value.replace('\n', "\r\n"))));
    }
    fields.join("&")
}

#[track_caller]
fn assert_error(reply: &Reply, field: &str) {
    let note = format!("id=\"note.{field}\"><small class=\"bad\">");
    assert!(reply.status == 422 && reply.text.contains(&note), "{field}: {}", reply.text);
}

#[actix_web::test]
async fn a_setting_is_created_once_and_deleted_after_a_question() {
    let api = Api::start_with(None);
    for (kind, fields, pointer, expected) in [
        ("pools", "capacity=3", "/capacity", json!(3)),
        ("calendars", "days=12-25\r\n\r\n12-26", "/days", json!(["12-25", "12-26"])),
        ("alerts", "figure=failure_rate&limit.failure_rate=0.2&limit.duration=5m", "/limit", json!(0.2)),
        ("hooks", "verify=none&event=deploy", "/event", json!("deploy")),
        ("notifications", "channel.type=event&channel.event.event=page", "/channel/event", json!("page")),
    ] {
        let new = format!("{kind}/new");
        let stored = format!("/api/{kind}/one");
        assert_error(&post(&api, &new, &format!("name=a b&{fields}")).await, "name");
        post(&api, &new, &format!("name=one&{fields}")).await;
        assert_error(&post(&api, &new, &format!("name=one&{fields}")).await, "name");
        let question = get_page(&api, &format!("/settings/{kind}/one/delete"), Role::Admin).await;
        assert!(question.text.contains("one?</h1>"), "{}", question.text);
        assert_eq!(api.get(&stored).await.expect(200).pointer(pointer), Some(&expected));
        let deleted = post(&api, &format!("{kind}/one/delete"), "").await;
        let list = deleted.header("location").expect("a redirect");
        let shown = get_page(&api, list, Role::Admin).await.text;
        assert!(shown.contains("was deleted.") && shown.contains(&new), "{shown}");
        assert!(!get_page(&api, list, Role::Viewer).await.text.contains(&new));
        api.get(&stored).await.expect(404);
    }
}

#[actix_web::test]
async fn saving_an_untouched_form_loses_nothing() {
    let api = Api::start_with(None);
    let tasks = json!({ "names": ["a", "b"], "labels": { "team": "q=a" }, "kinds": ["report"] });
    let program = json!({ "type": "program", "program": "/bin/true", "args": [" a ", "b\nc"] });
    let notification = json!({
        "channel": { "type": "slack", "url": "https://slack.example/hunter2" },
        "escalate": vec![json!({ "after": "5m", "channel": program }); 5],
        "events": ["TaskLate", "TaskFailed"], "tasks": tasks, "calendars": ["one"],
        "after_failures": 3, "remind_every": "2h", "late_after": "7m",
    });
    let calendar = json!({
        "description": "x", "mode": "only", "timezone": "Asia/Tokyo", "days": ["12-25"],
        "windows": ["22:00-04:00"], "enforce": true,
    });
    let alert = json!({
        "figure": "queue_age", "limit": "3m", "queue": "q", "spreads": 2, "over": "2h", "at_least": 4,
        "tasks": tasks,
    });
    for (path, document) in [
        ("calendars/one", calendar),
        ("notifications/one", notification),
        ("alerts/one", alert),
        ("alerts/short", json!({ "figure": "duration", "short": true, "tasks": { "names": ["a"] } })),
        ("alerts/load", json!({ "figure": "host_load", "limit": 1.5 })),
        (
            "alerts/size",
            json!({ "figure": "result", "pointer": "/n", "step": "a", "below": -0.5, "tasks": tasks }),
        ),
        ("hooks/one", json!({ "verify": "gitlab", "secret": "hunter2", "event": "e", "types": ["a", "b"] })),
        ("limits/label:team=a%2Fb", json!({ "rate": "5/10m", "max_concurrent": 2 })),
    ] {
        let in_api = path.replace(':', "/");
        let before = put(&api, &in_api, &document).await;
        let fields = untouched(&api, path).await;
        assert!(!fields.contains("hunter2"), "{fields}");
        let saved = post(&api, &format!("{path}/edit"), &fields).await;
        assert_eq!(saved.status, 303, "{}", saved.text);
        let after = api.get(&format!("/api/{in_api}")).await.expect(200);
        for field in document.as_object().expect("an object").keys() {
            assert_eq!(before[field], after[field], "{field} of {path}");
        }
    }
}

#[actix_web::test]
async fn editing_one_line_of_a_list_never_alters_another() {
    let api = Api::start_with(None);
    for (name, argument, status) in [("plain", "a b", 303), ("lines", "a\nb", 422), ("spaces", "a ", 422)] {
        let path = format!("notifications/{name}");
        let channel = json!({ "type": "program", "program": "/bin/true", "args": [argument, "old"] });
        put(&api, &path, &json!({ "channel": channel })).await;
        let fields = untouched(&api, &path).await.replace("\nold", "\nnew");
        assert_eq!(post(&api, &format!("{path}/edit"), &fields).await.status, status, "{name}");
        assert_eq!(api.get(&format!("/api/{path}")).await.expect(200)["channel"]["args"][0], argument);
    }
}

#[actix_web::test]
async fn a_field_that_would_not_be_saved_is_hidden() {
    let api = Api::start_with(None);
    let styles = get_page(&api, "/assets/style.css", Role::Admin).await.text;
    let mut count = 0;
    for kind in
        "agent-tokens alerts api-keys calendars grants hooks limits notifications pools secrets".split(' ')
    {
        let page = get_page(&api, &format!("/settings/{kind}/new"), Role::Admin).await;
        assert_eq!(page.status, 200, "{kind}");
        for variant in page.text.split('<').filter_map(|tag| between(tag, "data-variant=\"", "\"")) {
            let rule = format!(":not(:has([value={variant}]:checked)) > [data-variant={variant}]");
            assert!(styles.contains(&rule), "{variant} of {kind}");
            count += 1;
        }
    }
    assert!(count > 20, "only {count} fields were checked");
}

#[actix_web::test]
async fn an_api_key_may_have_no_role() {
    let api = Api::start_with(None);
    post(&api, "api-keys/new", "name=ci").await;
    assert_eq!(api.get("/api/api-keys").await.expect(200)["items"][0]["roles"], json!([]));
}

#[actix_web::test]
async fn a_secret_is_not_echoed_and_a_stale_form_does_not_replace_its_scope() {
    let api = Api::start_with(None);
    let refused = post(&api, "secrets/new", "name=db&value=hunter2&allow.labels=typo").await;
    assert_error(&refused, "allow.labels");
    assert!(refused.text.contains(">typo</textarea>") && !refused.text.contains("hunter2"));
    assert_eq!(post(&api, "secrets/new", "name=db&value=hunter2").await.status, 303);
    let stale = untouched(&api, "secrets/db").await;
    post(&api, "secrets/db/edit", "allow.owners=bob").await;
    assert!(post(&api, "secrets/db/edit", &stale).await.text.contains("changed after you opened"));
    assert_eq!(api.get("/api/secrets").await.expect(200)["items"][0]["allow"]["owners"], json!(["bob"]));
    post(&api, "secrets/db/edit", "allow.owners=").await;
    let secret = &api.get("/api/secrets").await.expect(200)["items"][0];
    assert_eq!((&secret["allow"], &secret["version"]), (&Value::Null, &json!(1)));
}

#[actix_web::test]
async fn a_credential_is_shown_once_and_can_be_revoked() {
    let api = Api::start_with(None);
    assert!(!get_page(&api, "/settings/api-keys/new", Role::Admin).await.text.contains("cluster-admin"));
    assert_error(&post(&api, "api-keys/new", "name=ci&roles=viewer&calls=typo").await, "calls");
    for (kind, fields, status) in [("api-keys", "name=ci&roles=viewer", 200), ("agent-tokens", "uses=2", 401)]
    {
        let created = post(&api, &format!("{kind}/new"), fields).await.text;
        let token = between(&created, "class=\"copy\"><code>", "<").expect("a credential");
        api.send(ApiRequest::of(Method::GET, "/api/pools").token(token)).await.expect(status);
        let list = get_page(&api, &format!("/settings/{kind}"), Role::Admin).await.text;
        assert!(!list.contains(token));
        let name = between(&list, "aria-label=\"Revoke ", "\"").expect("a row");
        post(&api, &format!("{kind}/{name}/delete"), "").await;
        assert_eq!(api.get(&format!("/api/{kind}")).await.expect(200)["items"], json!([]));
    }
}

#[actix_web::test]
async fn an_api_key_is_confirmed_rotated_and_revoked_with_a_choice_about_its_tasks() {
    let api = Api::start_with(None);
    let ann = api.token("ann", "acme", &[Role::Admin]);
    let send = async |token: &str, path: &str, body: Value| {
        api.send(ApiRequest::of(Method::POST, path).token(token).json(&body)).await
    };
    let status =
        async |token: &str| api.send(ApiRequest::of(Method::GET, "/api/pools").token(token)).await.status;
    let created = send(&ann, "/api/api-keys", json!({ "name": "ci", "roles": ["editor"] })).await.expect(201);
    let old = created["token"].as_str().expect("a key");
    send(old, "/api/scheduled-tasks", manual("nightly")).await.expect(201);

    api.post("/api/disabled-users", &json!({ "subject": "ann" })).await.expect(204);
    assert!(get_page(&api, "/settings/api-keys", Role::Admin).await.text.contains(">suspended with ann</a>"));
    assert_error(&post(&api, "api-keys/confirm", "").await, "names");
    assert_eq!(post(&api, "api-keys/confirm", "names=ci").await.status, 303);
    assert_eq!(status(old).await, 200);

    assert_error(&post(&api, "api-keys/ci/rotate", "overlap=soon").await, "overlap");
    let rotated = post(&api, "api-keys/ci/rotate", "overlap=0s").await.text;
    let new = between(&rotated, "class=\"copy\"><code>", "<").expect("a key");
    assert_eq!([status(old).await, status(new).await], [401, 200]);

    assert!(get_page(&api, "/settings/api-keys/ci/delete", Role::Admin).await.text.contains("nightly"));
    assert_eq!(post(&api, "api-keys/ci/delete", "tasks=").await.status, 409);
    api.key("cd", json!({})).await;
    assert_eq!(post(&api, "api-keys/ci/delete", "tasks=to:key:cd").await.status, 303);
    assert_eq!(status(new).await, 401);
    assert_eq!(api.get("/api/scheduled-tasks").await.expect(200)["items"][0]["owner"], "key:cd");
}

#[actix_web::test]
async fn an_escalation_step_never_inherits_the_credential_of_a_removed_one() {
    let api = Api::start_with(None);
    let step = |url: &str| json!({ "after": "5m", "channel": { "type": "slack", "url": url } });
    let steps = ["https://a.example/1", "https://a.example/2"].map(step);
    let document = json!({ "channel": { "type": "event", "event": "e" }, "escalate": steps });
    put(&api, "notifications/one", &document).await;
    let fields =
        untouched(&api, "notifications/one").await.replace("0.channel.type=slack", "0.channel.type=");
    let save = async |url: &str| post(&api, "notifications/one/edit", &fields.replace("***", url)).await;
    assert_error(&save("***").await, "escalate.1.channel.type");
    let refused = save("hunter2").await;
    assert_error(&refused, "escalate.1.channel.url.slack");
    assert!(!refused.text.contains("hunter2"), "{}", refused.text);
    assert_eq!(save("https://a.example/2").await.status, 303);
}

#[actix_web::test]
async fn a_test_message_reports_its_result() {
    let api = Api::start_with(None);
    let channel = json!({ "type": "webhook", "url": "https://a.example/" });
    put(&api, "notifications/one", &json!({ "channel": channel })).await;
    let sent = submit(&api, "/notifications/one/test", Role::Admin, &[]).await;
    let page = get_page(&api, sent.header("location").expect("a redirect"), Role::Admin).await;
    assert!(page.text.contains("every destination of one accepted it"), "{}", page.text);
    *api.node.messages.refuses.lock() = Some(DeliveryFailure::temporary("the pager is down"));
    let failed = super::follow(&api, &submit(&api, "/notifications/one/test", Role::Admin, &[]).await).await;
    assert!(failed.contains("<code>one</code> failed") && failed.contains("the pager is down"), "{failed}");
}

#[actix_web::test]
async fn a_long_list_is_divided_into_pages() {
    let api = Api::start_with(None);
    for number in 0..51 {
        put(&api, &format!("calendars/c{number:02}"), &json!({ "days": ["12-25"] })).await;
    }
    let first = get_page(&api, "/settings/calendars", Role::Viewer).await.text;
    let second = get_page(&api, "/settings/calendars?page=2", Role::Viewer).await.text;
    assert!(first.contains(">c49<") && !first.contains(">c50<") && first.contains("?page=2"));
    assert!(second.contains(">c50<") && !second.contains(">c49<"));
}

#[actix_web::test]
async fn reloading_a_new_agent_token_does_not_issue_another() {
    let api = Api::start_with(None);
    for count in 1..=2 {
        let form = get_page(&api, "/settings/agent-tokens/new", Role::Admin).await.text;
        let fields =
            format!("form_key={}", between(&form, "name=\"form_key\" value=\"", "\"").expect("a key"));
        let issue = async || {
            let page = post(&api, "agent-tokens/new", &fields).await.text;
            between(&page, "class=\"copy\"><code>", "<").expect("a token").to_owned()
        };
        assert_eq!(issue().await, issue().await);
        assert_eq!(
            api.get("/api/agent-tokens").await.expect(200)["items"].as_array().map(Vec::len),
            Some(count)
        );
    }
}

#[actix_web::test]
async fn deleting_a_secret_or_notification_names_the_tasks_that_use_it() {
    let api = Api::start_with(None);
    post(&api, "secrets/new", "name=db&value=hunter2").await;
    put(&api, "notifications/ops", &json!({ "channel": { "type": "event", "event": "e" } })).await;
    let action =
        json!({ "type": "http", "url": "https://a.example/", "headers": { "X-Key": "{{secrets.db}}" } });
    api.create(with(manual("nightly"), json!({ "action": action, "notify": ["ops"] }))).await;
    api.create(manual("unrelated")).await;
    for setting in ["secrets/db", "notifications/ops"] {
        let page = get_page(&api, &format!("/settings/{setting}/delete"), Role::Admin).await.text;
        assert!(page.contains("nightly") && !page.contains("unrelated"), "{page}");
    }
}
