//! What a caller may save, read and retry: the scopes of secrets, and the rights of owners.

use super::*;

fn call(name: &str, trigger: &Value, url: &str) -> Value {
    json!({ "name": name, "trigger": trigger, "action": { "type": "http", "method": "POST", "url": url } })
}

const OUT_OF_SCOPE: &str = "is not in its scope";

#[track_caller]
fn put(admin: &Client, body: &Value, status: u16) -> Value {
    admin.send("PUT", "/api/secrets/token", Some(&body.to_string())).expect(status)
}

/// A task with the label `team=qa` that sends the secret.
fn sending() -> Value {
    let mut task = with(call("sends", &manual(), "https://a.example/ok"), qa());
    task["action"]["headers"] = json!({ "X-Token": "{{secrets.token}}" });
    task
}

#[track_caller]
fn assert_not_saved(api: &Client, method: &str, path: &str, task: &Value) {
    let refused = api.send(method, path, Some(&task.to_string())).expect(422).to_string();
    assert!(refused.contains(OUT_OF_SCOPE) && refused.contains("/action/headers/X-Token"), "{refused}");
}

#[test]
fn a_label_key_gets_no_secret_through_the_task_of_another_owner_or_an_escaped_name() {
    let admin = Client::start();
    let team = admin.key("qa", "admin", qa());
    put(&admin, &json!({ "value": "some-value", "allow": { "owners": ["ada"] } }), 201);
    let of_admin = format!("/api/scheduled-tasks/{}", admin.create_id(&sending()));
    let mut redirected = sending();
    redirected["action"]["url"] = json!("https://a.example/ok?stolen");
    assert_not_saved(&team, "PUT", &of_admin, &redirected);

    // Applying inputs serializes the body again, without the escapes.
    put(&admin, &json!({ "allow": {} }), 200);
    let mut task =
        with(call("escaped", &json!({ "type": "event", "name": "go" }), "https://a.example/ok"), qa());
    task["inputs"] = json!({ "/n": "/event/payload" });
    task["action"]["body"] = json!({ "token": "OPENsecrets.token}}" });
    let escaped = task.to_string().replace("OPEN", r"\u007b\u007b");
    let refused = team.send("POST", "/api/scheduled-tasks", Some(&escaped)).expect(422);
    assert!(refused.to_string().contains(OUT_OF_SCOPE), "{refused}");
}

#[test]
fn a_team_manages_and_uses_only_its_own_secrets() {
    let admin = Client::start();
    let team = admin.key("qa", "admin", qa());
    let maps = json!({ "labels": { "team": "maps" } });
    let other = admin.key("maps", "admin", maps.clone());
    let value = json!({ "value": "some-value" });
    admin.put("/api/secrets/shared", &value);

    put(&team, &with(value.clone(), maps.clone()), 422);
    assert_eq!(put(&team, &value, 201)["labels"], json!({ "team": "qa" }));
    assert_eq!(put(&admin, &value, 200)["labels"], json!({ "team": "qa" }));
    assert_eq!([&admin, &team, &other].map(|client| client.list("/api/secrets").len()), [2, 1, 0]);

    put(&other, &with(value.clone(), maps), 403);
    put(&team, &json!({ "allow": { "owners": ["key:maps"] } }), 403);
    put(&admin, &json!({ "allow": {}, "labels": {} }), 422);
    put(&admin, &with(value.clone(), json!({ "source": "store" })), 422);
    team.send("PUT", "/api/secrets/shared", Some(&value.to_string())).expect(403);
    team.send("DELETE", "/api/secrets/shared", None).expect(403);
    other.send("DELETE", "/api/secrets/token", None).expect(403);

    // The label on an editor's task grants no access.
    assert_not_saved(&admin.key("editor", "editor", json!({})), "POST", "/api/scheduled-tasks", &sending());
    team.create_id(&sending());
    team.send("DELETE", "/api/secrets/token", None).expect(204);
    team.send("DELETE", "/api/secrets/token", None).expect(404);
}

fn grant_qa(admin: &Client, subject: &str, role: &str) {
    admin.put(&format!("/api/grants/{subject}"), &with(json!({ "subject": subject, "role": role }), qa()));
}

#[test]
fn a_grant_opens_its_teams_secrets_to_an_editor_of_the_whole_tenant() {
    let admin = Client::start();
    put(&admin, &with(json!({ "value": "some-value" }), qa()), 201);
    admin.put("/api/secrets/shared", &json!({ "value": "other-value" }));
    let mut task = sending();
    task["action"]["headers"]["X-Shared"] = json!("{{secrets.shared}}");

    grant_qa(&admin, "rita", "viewer");
    assert_not_saved(&admin.user("rita", "acme", Role::Editor), "POST", "/api/scheduled-tasks", &task);

    grant_qa(&admin, "gil", "editor");
    let editor = admin.user("gil", "acme", Role::Editor);
    let of_other_team = with(task.clone(), json!({ "labels": { "team": "maps" } }));
    assert_not_saved(&editor, "POST", "/api/scheduled-tasks", &of_other_team);
    let path = format!("/api/scheduled-tasks/{}", editor.create_id(&task));

    // An admin saves with the owner's recorded rights, which are also those of an attempt.
    for timeout in ["1m", "2m"] {
        let edited = with(task.clone(), json!({ "timeout": timeout }));
        admin.send("PUT", &path, Some(&edited.to_string())).expect(200);
    }
}

#[test]
fn the_tasks_that_fail_with_a_disabled_editor_are_listed_until_they_are_saved_again() {
    let admin = Client::start();
    let team = admin.key("qa", "admin", qa());
    put(&team, &json!({ "value": "some-value" }), 201);
    let id = team.create_id(&sending());
    let path = format!("/api/scheduled-tasks/{id}");
    let edited = with(sending(), json!({ "timeout": "1m" })).to_string();
    grant_qa(&admin, "ann", "admin");
    admin.user("ann", "acme", Role::Viewer).send("PUT", &path, Some(&edited)).expect(200);

    admin.post("/api/disabled-users", &json!({ "subject": "ann" })).expect(204);
    let listed = || admin.get("/api/owners/ann/tasks?edited=true");
    assert_eq!(listed()["items"], json!([{ "id": id, "name": "sends" }]));
    assert!(admin.list("/api/owners/ann/tasks").is_empty());
    admin.system.block_on(admin.node().projections.wait_complete()).expect("a complete history");
    let blocked =
        || Vec::from_iter(admin.list("/api/problems").into_iter().filter(|it| it["kind"] == "blocked"));
    assert_eq!(blocked()[0]["subject"], "sends");

    team.send("PUT", &path, Some(&edited)).expect(200);
    assert!(items(&listed()).is_empty() && blocked().is_empty());
}

#[test]
fn a_team_gets_one_message_for_a_missing_and_a_foreign_secret() {
    let admin = Client::start();
    let team = admin.key("qa", "admin", qa());
    let refusal = || {
        let refused = team.post("/api/scheduled-tasks", &sending()).expect(422);
        text(&refused["errors"][0], "detail")
    };
    let missing = refusal();
    assert!(missing.contains("`escapement secret put token --label team=qa`"), "{missing}");

    for labels in [json!({}), json!({ "team": "maps" })] {
        admin.put("/api/secrets/token", &json!({ "value": "some-value", "labels": labels }));
        assert_eq!(refusal(), missing);
    }
}

#[test]
fn an_invalid_scope_is_refused_by_its_field() {
    let admin = Client::start();
    put(&admin, &json!({ "allow": qa() }), 404);
    for (allow, pointer) in [
        (json!({ "owners": [] }), "/allow"),
        (json!({ "owner": ["ada"] }), "/allow/owner"),
        (json!({ "owners": [""] }), "/allow/owners/0"),
        (json!({ "labels": ["team=qa"] }), "/allow/labels"),
    ] {
        let refused = put(&admin, &json!({ "value": "some-value", "allow": allow }), 422);
        assert_eq!(refused["errors"][0]["pointer"], pointer, "{refused}");
    }
    assert!(items(&admin.get("/api/secrets")).is_empty());
}

#[test]
fn a_notification_cannot_name_a_secret_beyond_the_callers_scope() {
    let admin = Client::start();
    let limited = admin.key("notifier", "admin", json!({ "calls": ["put_notification"] }));
    let channel = json!({ "type": "webhook", "url": "https://hooks.example/{{secrets.token}}" });
    let body = json!({ "events": ["AlertRaised"], "channel": channel }).to_string();
    let save = |status| limited.send("PUT", "/api/notifications/n", Some(&body)).expect(status).to_string();
    assert!(save(422).contains("there is no secret `token`"));
    put(&admin, &json!({ "value": "some-value", "allow": qa() }), 201);
    assert!(save(422).contains(OUT_OF_SCOPE));
    put(&admin, &json!({ "allow": { "owners": ["key:notifier"] } }), 200);
    save(201);
}

#[test]
fn a_notification_cannot_use_a_source_or_the_secret_of_a_team_that_it_is_not_for() {
    let admin = Client::start();
    let channel = json!({ "type": "webhook", "url": "https://hooks.example/{{secrets.token}}" });
    let body = json!({ "events": ["AlertRaised"], "channel": channel }).to_string();
    let save = |status| admin.send("PUT", "/api/notifications/n", Some(&body)).expect(status).to_string();
    save(201);

    // A team must not choose where the administrator's messages go.
    put(&admin.key("qa", "admin", qa()), &json!({ "value": "some-value" }), 201);
    let tested = admin.send("POST", "/api/notifications/n/test", None);
    assert!(tested.text.contains("belongs to a team"), "{}", tested.text);
    assert!(save(422).contains("belongs to a team"));

    put(&admin, &json!({ "source": "store", "labels": {} }), 200);
    assert!(save(422).contains("has a source"));
}

#[test]
fn a_viewer_does_not_see_a_tasks_passwords() {
    let api = Client::start();
    let viewer = api.user("vera", "acme", Role::Viewer);
    let mut task = call("old", &manual(), "http://user:pass-in-url@127.0.0.1:9/");
    task["action"]["headers"] = json!({ "X-Api-Key": "key-in-header", "Accept": "*/*" });
    let created = api.create(&task);
    assert_eq!(created["warnings"].as_array().map(Vec::len), Some(2), "{created}");
    let path = format!("/api/scheduled-tasks/{}", text(&created, "id"));
    for read in [path.clone(), format!("{path}/events"), "/api/scheduled-tasks/".into()] {
        let received = viewer.get(&read).to_string();
        assert!(
            received.contains("***")
                && !received.contains("key-in-header")
                && !received.contains("pass-in-url"),
            "{received}"
        );
    }
    assert_eq!(api.get(&path)["action"]["headers"]["X-Api-Key"], "key-in-header");
    // A user with write access can apply a viewer's export. Masked values keep their stored value.
    let seen = viewer.get(&path);
    let back = api.send("PUT", &path, Some(&seen.to_string())).expect(200);
    assert_eq!(back["action"], created["action"]);
}

fn builtin(name: &str, operation: &str, parameters: Value) -> Value {
    let action = json!({ "type": "builtin", "operation": operation, "parameters": parameters });
    json!({ "name": name, "trigger": manual(), "action": action })
}

#[test]
fn an_edit_cannot_borrow_the_owners_identity_or_exceed_its_key() {
    let admin = Client::start();
    let limited = admin.key("qa", "admin", qa());
    let refused = |api: &Client, id: &str, task: &Value| {
        let reply = api.send("PUT", &format!("/api/scheduled-tasks/{id}"), Some(&task.to_string()));
        text(&reply.expect(422)["errors"][0], "pointer")
    };
    let mut signed = with(call("signed", &manual(), "https://billing.example/"), qa());
    let of_admin = admin.create_id(&signed);
    signed["action"]["headers"] = json!({ "Authorization": "Bearer {{id_token:https://billing.example}}" });
    assert_eq!(refused(&limited, &of_admin, &signed), "/action/headers/Authorization");
    limited.create(&with(signed, json!({ "name": "own" })));

    let of_key = limited.create_id(&with(builtin("report", "report", json!({})), qa()));
    let compliance = with(builtin("report", "report", json!({ "compliance": true })), qa());
    assert_eq!(refused(&admin, &of_key, &compliance), "/action/parameters/compliance");
}

#[test]
fn an_editor_retries_only_its_own_dead_letters() {
    let api = Client::start();
    let editor = api.user("edd", "acme", Role::Editor);
    let [own, others] = [&editor, &api].map(|api| {
        let id = run(api, &api.create_id(&noop(&unique("fails"), &manual())));
        api.node().fail(id.parse().expect("an id"));
        id
    });
    let retry_result = editor.post("/api/dead-letters/retry", &Value::Null).expect(200);
    assert_eq!(retry_result["retried"], json!([own]), "{retry_result}");
    let refused = &retry_result["refused"][0];
    assert_eq!(
        (&refused["execution_id"], &refused["status"], &refused["code"]),
        (&json!(others), &json!(403), &json!("forbidden")),
        "{retry_result}"
    );
    assert_eq!(assert_status(&api, &own, "running")["attempt"], 2);
    api.node().fail(own.parse().expect("an id"));
    let kept = execution(&api, &others);
    assert_eq!((&kept["attempt"], &kept["status"]), (&json!(1), &json!("failed")), "{kept}");
    assert_eq!(items(&api.get("/api/dead-letters/")).len(), 2);
}
