//! Secrets, which only targets and programs receive, and API keys.

use std::fs;
use std::path::Path;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, call, manual, run, script, with};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::until;

const VALUE: &str = "hunter2-of-acme";

#[track_caller]
fn put(api: &Api, name: &str, value: &str) -> u16 {
    let body = json!({ "value": value }).to_string();
    api.send("PUT", &format!("/api/secrets/{name}"), &[("Idempotency-Key", name)], Some(&body)).status
}

/// The files in a directory tree that contain a string.
pub(crate) fn files_with(directory: &Path, needle: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files_with(&path, needle));
        } else {
            // A file that was removed meanwhile counts as empty.
            let bytes = fs::read(&path).unwrap_or_default();
            if bytes.windows(needle.len()).any(|some| some == needle.as_bytes()) {
                found.push(path.display().to_string());
            }
        }
    }
    found
}

#[test]
fn a_secret_reaches_the_target_and_appears_nowhere_else() {
    let mut development = Development::start();
    let target = Target::start();
    let api = development.api();
    assert_eq!(put(&api, "token", VALUE), 201);
    let named = json!({ "headers": { "Authorization": "Bearer {{secrets.token}}" }, "body": { "key": "{{secrets.token}}" } });
    let mut task = call("asks", &manual(), &target.url("/ok"));
    task["action"] = with(task["action"].clone(), named);
    let created = api.create(&task);
    assert_eq!(created["warnings"], Value::Null, "{created}");
    let execution = await_status(&api, &run(&api, &text(&created, "id")), "succeeded");
    let received = &target.calls_to("/ok")[0];
    assert_eq!(received.header("authorization"), format!("Bearer {VALUE}"));
    assert_eq!(received.body, json!({ "key": VALUE }).to_string());
    let echo = script("echoes", &manual(), "echo \"$KEY\"; echo \"{\\\"key\\\": \\\"$KEY\\\"}\" >&2; exit 3");
    let mut echo = with(echo, json!({ "retry": { "max_attempts": 1 } }));
    echo["action"]["env"] = json!({ "KEY": "{{secrets.token}}" });
    let echoed = run(&api, &api.create_id(&echo));
    let failed = await_status(&api, &echoed, "failed");
    let logs = api.send("GET", &format!("/api/executions/{echoed}/logs"), &[], None).body;
    assert!(logs.contains("***"), "{logs}");
    let listed = api.get("/api/secrets/");
    assert_eq!(
        (text(&items(&listed)[0], "name"), &items(&listed)[0]["version"]),
        ("token".into(), &json!(1))
    );
    let events = api.get("/api/audit/events?limit=1000");
    for received in [execution, failed, listed, events, logs.into()] {
        assert!(!received.to_string().contains(VALUE), "{received}");
    }
    // Search the files on disk only after the node has stopped.
    development.node.terminate(Duration::from_secs(30));
    assert_eq!(files_with(&development.scratch_dir(), VALUE), [""; 0]);
    development.restart();
    let again = run(&development.api(), &text(&created, "id"));
    await_status(&development.api(), &again, "succeeded");
    assert_eq!(target.calls_to("/ok")[1].header("authorization"), format!("Bearer {VALUE}"));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn any_node_decrypts_a_secret_and_a_missing_one_prevents_the_call() {
    let cluster = Cluster::start_with(3, Settings::slow_elections());
    let target = Target::start();
    let api = cluster.api(cluster.follower());
    assert_eq!(put(&api, "token", VALUE), 201);
    let mut task = call("asks", &manual(), &target.url("/ok?key={{secrets.token}}&other={{secrets.none}}"));
    task["retry"] = json!({ "max_attempts": 1 });
    let created = api.create(&task);
    assert!(
        created["warnings"][0].as_str().is_some_and(|warning| warning.contains("no secret `none`")),
        "{created}"
    );
    let id = text(&created, "id");
    let failed = await_status(&api, &run(&api, &id), "failed");
    assert!(text(&failed, "error").contains("`none`"), "{failed}");
    assert!(target.calls().is_empty());
    assert_eq!(put(&api, "none", "a b&c"), 201);
    for _ in 0..6 {
        await_status(&api, &run(&api, &id), "succeeded");
    }
    let expected = format!("/ok?key={VALUE}&other=a%20b%26c");
    assert!(target.calls().iter().all(|call| call.path == expected), "{:?}", target.calls());
}

#[test]
fn an_api_key_grants_its_roles_until_it_is_revoked() {
    let development = Development::start();
    let api = development.api();
    let created =
        run_cli(&api, &["token", "create", "--name", "ci", "--role", "editor", "--expires", "90d"], None)
            .expect(0);
    let key = api.with_token(created.out.trim());
    let task = key.create(&with(script("of-ci", &manual(), "true"), json!({})));
    assert_eq!(task["owner"], "key:ci");
    key.send("GET", "/api/secrets", &[], None).expect(403);
    let wrong = api.with_token(&format!("{}x", created.out.trim()));
    wrong.send("GET", "/api/scheduled-tasks", &[], None).expect(401);
    until("its use is noted", || !items(&api.get("/api/api-keys"))[0]["last_used_at"].is_null());
    let shown = run_cli(&api, &["token", "list"], None).expect(0).out;
    assert!(shown.contains("ci") && shown.contains("editor"), "{shown}");
    assert!(
        run_cli(&api, &["token", "create", "--name", "ci", "--role", "viewer"], None)
            .expect(1)
            .err
            .contains("already")
    );
    run_cli(&api, &["token", "revoke", "ci", "--stop-tasks"], None).expect(0);
    key.send("GET", "/api/scheduled-tasks", &[], None).expect(401);
    assert_eq!(files_with(&development.scratch_dir(), created.out.trim()), [""; 0]);
}
