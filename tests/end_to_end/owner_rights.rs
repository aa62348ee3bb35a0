//! Work runs with the rights of the task's owner, for as long as the owner has them.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_status, call, manual, noop, replace, run, script, with};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::target::Target;

/// Creates an API key; `limits` are further fields of the request.
#[track_caller]
pub(crate) fn key(admin: &Api, name: &str, role: &str, limits: Value) -> Api {
    let request = with(json!({ "name": name, "roles": [role] }), limits);
    admin.with_token(&text(&admin.post("/api/api-keys", &request).expect(201), "token"))
}

/// The field `labels` of a task, an API key or a scope.
pub(crate) fn qa() -> Value {
    json!({ "labels": { "team": "qa" } })
}

fn builtin(name: &str, operation: &str, parameters: Value) -> Value {
    let action = json!({ "type": "builtin", "operation": operation, "parameters": parameters });
    json!({ "name": name, "trigger": manual(), "action": action })
}

/// The task, started by an event of its name whose payload is put at `target` in the parameters.
fn with_input(task: Value, target: &str) -> Value {
    let trigger = json!({ "type": "event", "name": task["name"] });
    with(task, json!({ "trigger": trigger, "inputs": { target: "/event/payload" } }))
}

/// Publishes an event, and returns the execution that it starts.
#[track_caller]
fn publish(api: &Api, name: &str, payload: Value) -> String {
    let published = api.post("/api/events", &json!({ "name": name, "payload": payload })).json();
    published["executions"][0].as_str().unwrap_or_else(|| panic!("nothing started: {published}")).into()
}

#[track_caller]
pub(crate) fn assert_fails(api: &Api, execution: &str, expected: &str) {
    let error = text(&await_status(api, execution, "failed"), "error");
    assert!(error.contains(expected), "{error}");
}

#[track_caller]
fn output(api: &Api, execution: &str) -> String {
    api.get(&format!("/api/executions/{execution}/logs")).to_string()
}

fn put_event_notification(admin: &Api, name: &str) {
    let notification = json!({ "events": ["AlertRaised"], "channel": { "type": "event", "event": name } });
    admin
        .send("PUT", &format!("/api/notifications/{name}"), &[], Some(&notification.to_string()))
        .expect(201);
}

#[test]
fn the_report_of_a_label_key_covers_only_its_tasks() {
    let cluster = Cluster::start(1);
    let admin = cluster.any();
    for task in [noop("payroll", &manual()), with(noop("smoke", &manual()), qa())] {
        await_status(&admin, &run(&admin, &admin.create_id(&task)), "succeeded");
    }
    let limited = key(&admin, "qa", "admin", qa());
    let report = with(builtin("report", "report", json!({ "objective": 1 })), qa());
    let own = limited.create_id(&report);
    // Editing the task of an unrestricted owner grants no extra access either.
    let report = with(report, json!({ "name": "edited" }));
    let edited = admin.create_id(&report);
    replace(&limited, &edited, &with(report.clone(), json!({ "description": "edited" })));
    for task in [own, edited] {
        let execution = run(&limited, &task);
        await_status(&limited, &execution, "succeeded");
        let text = output(&limited, &execution);
        assert!(text.contains("smoke") && !text.contains("payroll"), "{text}");
    }
    let compliance = with(builtin("audit", "report", json!({ "compliance": true })), qa());
    let refused = limited.post("/api/scheduled-tasks", &compliance).expect(422);
    assert_eq!(refused["errors"][0]["pointer"], "/action/parameters/compliance");
}

#[test]
fn inputs_and_edits_by_an_admin_do_not_raise_an_editors_rights() {
    let cluster = Cluster::start(1);
    let admin = cluster.any();
    let editor = admin.with_token(&cluster.mint("edd", "acme", &["editor"]));
    put_event_notification(&admin, "deploy");
    let sending = builtin("sending", "report", json!({ "notification": "deploy" }));
    let refused = editor.post("/api/scheduled-tasks", &sending).expect(422);
    assert_eq!(refused["errors"][0]["pointer"], "/action/parameters/notification");

    let task = with_input(builtin("sly", "report", json!({})), "");
    let id = editor.create_id(&task);
    for is_edited in [false, true] {
        if is_edited {
            replace(&admin, &id, &with(task.clone(), json!({ "timeout": "1m" })));
        }
        assert_fails(&admin, &publish(&admin, "sly", json!({ "compliance": true })), "audit.read");
        assert_fails(
            &admin,
            &publish(&admin, "sly", json!({ "notification": "deploy" })),
            "notifications.manage",
        );
    }
    assert_fails(&admin, &publish(&admin, "sly", json!([null, null, true, "deploy", null])), "an object");
    assert_fails(&admin, &publish(&admin, "sly", json!({ "period": "9000d" })), "period");
    let plain = publish(&admin, "sly", json!({ "period": "1d" }));
    await_status(&admin, &plain, "succeeded");
    assert!(!output(&editor, &plain).contains("withheld"));

    admin.create_id(&with_input(builtin("audit", "report", json!({})), "/compliance"));
    await_status(&admin, &publish(&admin, "audit", json!(true)), "succeeded");
}

#[test]
fn a_builtin_has_the_current_rights_of_its_api_key() {
    let cluster = Cluster::start(1);
    let admin = cluster.any();
    let audit = builtin("audit", "report", json!({ "compliance": true }));
    let task = key(&admin, "ci", "admin", json!({})).create_id(&audit);
    await_status(&admin, &run(&admin, &task), "succeeded");
    admin.send("DELETE", "/api/api-keys/ci?stop_tasks=true", &[], None).expect(204);
    key(&admin, "ci", "editor", json!({}));
    assert_fails(&admin, &run(&admin, &task), "audit.read");
}

#[test]
fn a_viewer_cannot_read_a_compliance_report_as_output() {
    let cluster = Cluster::start(1);
    let admin = cluster.any();
    let viewer = admin.with_token(&cluster.mint("vic", "acme", &["viewer"]));
    let task = admin.create_id(&builtin("audit", "report", json!({ "compliance": true })));
    let execution = run(&admin, &task);
    await_status(&admin, &execution, "succeeded");
    let check = || {
        assert!(output(&admin, &execution).contains("TaskCreated"));
        let followed = run_cli(&viewer, &["execution", "logs", &execution, "--follow"], None).expect(0);
        let page = viewer.send("GET", &format!("/api/executions/{execution}/logs"), &[], None).body;
        for seen in [followed.out + &followed.err, page] {
            assert!(seen.contains("output withheld") && !seen.contains("TaskCreated"), "{seen}");
        }
    };
    check();
    replace(&admin, &task, &noop("audit", &manual()));
    check();
    admin.send("DELETE", &format!("/api/scheduled-tasks/{task}"), &[], None).expect(204);
    check();
}

#[test]
fn an_input_cannot_move_a_backup_out_of_its_directory() {
    let development = Development::start();
    let admin = development.api();
    let directory = development.scratch_dir().join("backups");
    admin
        .create_id(&with_input(builtin("backup", "backup", json!({ "directory": directory })), "/directory"));
    let outside = development.scratch_dir().join("backups-elsewhere");
    for path in [directory.join("../backups-elsewhere"), outside.clone()] {
        assert_fails(&admin, &publish(&admin, "backup", json!(path)), "/action/parameters/directory");
    }
    assert!(!outside.exists());
    await_status(&admin, &publish(&admin, "backup", json!(directory.join("weekly"))), "succeeded");
    assert_eq!(std::fs::read_dir(directory.join("weekly")).expect("it exists").count(), 1);
}

#[test]
fn nothing_is_retried_or_started_for_a_disabled_owner() {
    let cluster = Cluster::start(1);
    let target = Target::start();
    let admin = cluster.any();
    let editor = admin.with_token(&cluster.mint("edd", "acme", &["editor"]));
    let retry = json!({ "retry": { "max_attempts": 100, "initial_delay": "1s", "max_delay": "1s" } });
    let retrying = run(&editor, &editor.create_id(&with(script("fails", &manual(), "exit 1"), retry)));
    let mut signed = call("signed", &manual(), &target.url("/ok"));
    signed["action"]["headers"] = json!({ "Authorization": "Bearer {{id_token:https://billing.example}}" });
    let signed = editor.create_id(&signed);
    await_status(&admin, &retrying, "retrying");

    run_cli(&admin, &["user", "disable", "edd"], None).expect(0);
    let cancelled = await_status(&admin, &retrying, "cancelled");
    assert!(text(&cancelled, "reason").contains("owner is disabled"), "{cancelled}");
    for path in [format!("/api/scheduled-tasks/{signed}/run"), format!("/api/executions/{retrying}/retry")] {
        assert_eq!(admin.send("POST", &path, &[], None).expect(409)["code"], "owner_disabled");
    }
    assert!(run_cli(&admin, &["task", "explain", &signed], None).expect(0).out.contains("`edd` is disabled"));
    assert!(items(&admin.get(&format!("/api/executions?task_id={signed}"))).is_empty());
    assert!(target.calls().is_empty());
}

#[test]
fn the_commands_suspend_rotate_and_revoke_the_keys_of_a_disabled_user() {
    let development = Development::start();
    let admin = development.api();
    let ada = key(&admin, "ada", "admin", json!({}));
    let [spare, kept] = ["spare", "kept"].map(|name| key(&ada, name, "admin", json!({})));
    let task = spare.create_id(&noop("nightly", &manual()));
    let status = |api: &Api| api.send("GET", "/api/pools", &[], None).status;

    let notes = run_cli(&admin, &["user", "disable", "key:ada", "--keep-key", "kept"], None).expect(0).err;
    assert!(notes.contains("  spare\n") && !notes.contains("kept"), "{notes}");
    assert_eq!([status(&spare), status(&kept)], [401, 200]);

    let rotated = admin.with_token(run_cli(&admin, &["token", "rotate", "spare"], None).expect(0).out.trim());
    assert_eq!([status(&spare), status(&rotated)], [401, 200]);

    let refusal = run_cli(&admin, &["token", "revoke", "spare"], None).expect(1).err;
    assert!(refusal.contains("nightly") && refusal.contains("--transfer-to"), "{refusal}");
    run_cli(&admin, &["token", "revoke", "spare", "--transfer-to", "key:kept"], None).expect(0);
    assert_eq!(status(&rotated), 401);
    await_status(&admin, &run(&admin, &task), "succeeded");
}
