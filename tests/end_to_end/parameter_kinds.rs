//! Files and secrets as the values of parameters: on other hosts, and after losses, restores, moves and key rotations.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use crate::backups::{backup, restore};
use crate::harness::agent::{Agent, join_token, output_lines};
use crate::harness::api::{Api, Reply, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, event_log, execution, run, with};
use crate::harness::program::{escapement, run_cli};
use crate::harness::shards::{Shards, WEST, move_tenant};
use crate::harness::wait::{eventually, until};

const PASSWORD: &str = "correct horse";

/// A task that prints its file, its password and the password's length, and then fails.
fn printing(name: &str) -> Value {
    json!({
        "name": name,
        "parameters": { "orders": { "type": "file" }, "password": { "type": "string", "secret": true } },
        "interpreter": "/bin/sh -e",
        "script": r#"echo "$(cat "$PARAM_ORDERS") $PARAM_PASSWORD ${#PARAM_PASSWORD}"; exit 1"#,
    })
}

fn upload(api: &Api, task: &str, content: &str) -> Reply {
    let path = format!("/api/scheduled-tasks/{task}/files?filename=orders.csv");
    api.send("POST", &path, &[("content-type", "application/octet-stream")], Some(content))
}

fn start(api: &Api, task: &str, file: &Value) -> Reply {
    let values = json!({ "parameters": { "orders": file, "password": PASSWORD } });
    api.post(&format!("/api/scheduled-tasks/{task}/run"), &values)
}

/// Waits until this attempt of a [`printing`] task has printed its values.
#[track_caller]
fn await_printed(api: &Api, id: &str, attempt: usize) {
    until("the attempt has failed", || {
        let found = execution(api, id);
        found["status"] == "failed" && found["attempts"].as_array().is_some_and(|all| all.len() == attempt)
    });
    let path = format!("/api/executions/{id}/logs?attempt={attempt}");
    let lines = eventually("the output has ended", || {
        Some(items(&api.get(&path))).filter(|lines| lines.iter().any(|line| line["stream"] == "system"))
    });
    let printed = lines.iter().filter(|line| line["stream"] == "stdout").map(|line| text(line, "text"));
    assert_eq!(Vec::from_iter(printed), ["tea,2 *** 13"], "{lines:?}");
}

#[track_caller]
fn run_once(api: &Api, task: &str) -> String {
    let id = text(&start(api, task, &upload(api, task, "tea,2").expect(201)).expect(202), "id");
    await_printed(api, &id, 1);
    id
}

#[track_caller]
fn retry(api: &Api, id: &str, attempt: usize) {
    run_cli(api, &["execution", "retry", id], None).expect(0);
    await_printed(api, id, attempt);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_agent_gets_both_values_after_the_loss_of_the_node_that_took_them() {
    let mut cluster = Cluster::start_steady();
    let _agent = Agent::join(&cluster, "web-1", &join_token(&cluster.any()));
    let receiver = cluster.follower();
    let api = cluster.api(receiver);
    let task = api.create_id(&with(printing("load"), json!({ "hosts": { "names": ["web-1"] } })));
    let id = run_once(&api, &task);
    let spare = upload(&api, &task, "tea,2").expect(201);

    cluster.kill(receiver);
    let api = cluster.api(cluster.leader());
    retry(&api, &id, 2);
    await_printed(&api, &text(&start(&api, &task, &spare).expect(202), "id"), 1);

    let shown = execution(&api, &id)["parameters"].clone();
    assert_eq!([&shown["password"], &shown["orders"]["name"]], ["***", "orders.csv"]);
    assert!(!json!(event_log(&api)).to_string().contains(PASSWORD));

    let other = api.create_id(&printing("other"));
    assert!(start(&api, &other, &spare).body.contains("an upload for this task"));
    assert_eq!(start(&api, &task, &json!("/etc/passwd")).status, 422);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_retry_has_both_values_after_a_new_master_key_and_a_restore_without_files() {
    let mut cluster = Cluster::start(1);
    let api = cluster.any();
    let id = run_once(&api, &api.create_id(&printing("load")));

    let keys = cluster.scratch_dir().join("master.key");
    let new = "the new master key, of more than thirty-two bytes";
    fs::write(&keys, format!("{new}\n{}", fs::read_to_string(&keys).expect("read"))).expect("written");
    run_cli(&api, &["config", "reload"], None).expect(0);
    run_cli(&api, &["cluster", "rotate-key"], None).expect(0);
    assert_eq!(items(&api.get("/api/secrets")), [] as [Value; 0]);

    let file = cluster.scratch_dir().join("backup").display().to_string();
    backup(&api, &file).expect(0);
    cluster.kill(1);
    fs::write(&keys, new).expect("written");
    restore(&mut cluster, &file, &[]);
    retry(&cluster.any(), &id, 2);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn scheduled_backups_and_those_of_a_stopped_node_have_the_file() {
    let mut cluster = Cluster::start(1);
    let api = cluster.any();
    let id = run_once(&api, &api.create_id(&printing("load")));

    let folder = cluster.scratch_dir().join("backups");
    let action = json!({ "type": "builtin", "operation": "backup", "parameters": { "directory": folder } });
    let task = api.create_id(&json!({ "name": "backup", "action": action }));
    await_status(&api, &run(&api, &task), "succeeded");
    let scheduled =
        fs::read_dir(&folder).expect("it exists").next().expect("a backup").expect("listed").path();

    cluster.kill(1);
    let rescued = cluster.scratch_dir().join("rescued").display().to_string();
    let data = cluster.data(1).display().to_string();
    let created = escapement(&["backup", "create", &rescued, "--data", &data]).expect(0);
    assert!(!created.err.contains("uploaded"), "{}", created.err);

    for file in [scheduled.display().to_string(), rescued] {
        restore(&mut cluster, &file, &[]);
        retry(&cluster.any(), &id, 2);
        cluster.kill(1);
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn both_values_move_with_their_tenant() {
    let mut shards = Shards::start(1);
    let tenant_api = |cluster: &Cluster| cluster.any().with_token(&cluster.mint("gil", "acme", &["admin"]));
    let api = tenant_api(&shards.east);
    let id = run_once(&api, &api.create_id(&printing("load")));

    move_tenant(&shards.east.any(), "acme", WEST);
    shards.east.kill(1);
    retry(&tenant_api(&shards.west), &id, 2);
}

#[test]
fn a_caller_passes_an_artifact_or_its_own_file() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let shell = |script: &str| json!({ "interpreter": "/bin/sh -e", "script": script });
    let file = json!({ "orders": { "type": "file" } });
    let callee = with(
        shell(r#"echo "$(cat "$PARAM_ORDERS") ${PARAM_ORDERS##*/}""#),
        json!({ "name": "print", "parameters": file }),
    );
    let callee = api.create_id(&callee);
    let calling = |needs: &str, orders: Value| json!({ "needs": needs, "call": { "task": callee, "parameters": { "orders": orders } } });
    let steps = json!({
        "fetch": with(shell("echo fetched > new.csv"), json!({ "artifacts": ["new.csv"] })),
        "first": calling("fetch", json!({ "artifact": "fetch/new.csv" })),
        "second": calling("first", json!("{{parameters.orders}}")),
    });
    api.create(&json!({ "name": "caller", "parameters": file, "steps": steps }));

    let path = cluster.scratch_dir().join("given.csv");
    fs::write(&path, "given\n").expect("written");
    let value = format!("orders={}", path.display());
    run_cli(&api, &["task", "run", "caller", "--param", &value, "--wait"], None).expect(0);

    let calls = items(&api.get(&format!("/api/executions?task_id={callee}")));
    let printed = calls.iter().map(|call| {
        let id = text(&await_status(&api, &text(call, "id"), "succeeded"), "id");
        eventually("there is output", || output_lines(&api, &id)?.pop())
    });
    assert_eq!(Vec::from_iter(printed), ["given given.csv", "fetched new.csv"]);

    // No start has checked who uploaded a file that is named in a plain value.
    let plain = json!({ "orders": { "type": "object" } });
    let call = json!({ "call": { "task": callee, "parameters": { "orders": "{{parameters.orders}}" } } });
    let relay = api.create_id(&json!({ "name": "relay", "parameters": plain, "steps": { "pass": call } }));
    let values = json!({ "parameters": { "orders": upload(&api, &callee, "private").expect(201) } });
    let started = api.post(&format!("/api/scheduled-tasks/{relay}/run"), &values).expect(202);
    await_status(&api, &text(&started, "id"), "failed");
    let call = items(&api.get(&format!("/api/executions?task_id={callee}"))).remove(0);
    assert!(text(&call, "error").contains("not uploaded for this run"), "{call}");
}

#[test]
fn a_task_gets_an_artifact_of_its_predecessor_and_of_no_other_task() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let shell = |name: &str, script: &str, more: Value| {
        with(json!({ "name": name, "interpreter": "/bin/sh -e", "script": script }), more)
    };
    let keeping =
        json!({ "interpreter": "/bin/sh -e", "script": "echo step > b.csv", "artifacts": ["b.csv"] });
    let plain =
        api.create_id(&shell("plain", "mkdir d; echo plain > d/a.csv", json!({ "artifacts": ["d"] })));
    let workflow = api.create_id(&json!({ "name": "flow", "steps": { "make": keeping } }));
    let reader = |name: &str, before: &str, path: &str| {
        let orders = json!({ "type": "file", "from": format!("/tasks/{before}/artifacts/{path}") });
        let more =
            json!({ "trigger": { "type": "after", "tasks": [before] }, "parameters": { "orders": orders } });
        api.create_id(&shell(name, r#"cat "$PARAM_ORDERS""#, more))
    };
    let readers = [reader("a", "plain", "d/a.csv"), reader("b", "flow", "make/b.csv")];
    // Saving accepts this path, because an item of a matrix or a host can add a directory.
    let misspelled = reader("c", "flow", "make/0/b.csv");
    let only_execution = |task: &str, status: &str| {
        let list = format!("/api/executions?task_id={task}");
        await_status(
            &api,
            &text(&eventually("it has started", || items(&api.get(&list)).pop()), "id"),
            status,
        )
    };

    let kept = run(&api, &plain);
    run(&api, &workflow);
    let printed = readers.map(|task| {
        let id = text(&only_execution(&task, "succeeded"), "id");
        eventually("there is output", || output_lines(&api, &id)?.pop())
    });
    assert_eq!(printed, ["plain", "step"]);
    let failed = only_execution(&misspelled, "failed").to_string();
    assert!(failed.contains("its predecessor has not kept the file `make/0/b.csv`"), "{failed}");

    let path = format!("/api/scheduled-tasks/{misspelled}");
    let mut corrected = api.get(&path);
    corrected["parameters"]["orders"]["from"] = format!("/tasks/{workflow}/artifacts/make/b.csv").into();
    api.send("PUT", &path, &[], Some(&corrected.to_string())).expect(200);
    let id = text(&only_execution(&misspelled, "failed"), "id");
    run_cli(&api, &["execution", "retry", &id], None).expect(0);
    only_execution(&misspelled, "succeeded");

    let callee =
        api.create_id(&shell("print", "true", json!({ "parameters": { "orders": { "type": "file" } } })));
    let forged = json!({ "orders": { "artifact": "d/a.csv", "execution_id": kept } });
    let steps = json!({ "take": { "call": { "task": callee, "parameters": forged } } });
    run(&api, &api.create_id(&json!({ "name": "stranger", "steps": steps })));
    let failed = only_execution(&callee, "failed").to_string();
    assert!(failed.contains("of a predecessor"), "{failed}");
}

#[test]
fn no_call_can_give_a_secret_value() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let task = |schema: Value| json!({ "name": "inner", "parameters": { "word": schema }, "interpreter": "/bin/sh", "script": "true" });
    let secret = task(json!({ "type": "string", "secret": true }));
    let caller = json!({ "name": "outer", "steps": { "a": { "call": { "task": "inner", "parameters": { "word": "a" } } } } });
    let apply = |tasks: Value| api.post("/api/scheduled-tasks/apply", &json!({ "tasks": tasks }));
    assert!(apply(json!([secret, caller])).body.contains("cannot give `inner` the secret parameter"));

    apply(json!([task(json!({ "type": "string" })), caller])).expect(200);
    apply(json!([secret])).expect(200);
    let failed = run_cli(&api, &["task", "run", "outer", "--wait"], None).expect(1);
    assert!(failed.out.contains("recorded in plain text"), "{}", failed.out);
}

#[test]
fn without_a_master_key_a_secret_value_is_refused_and_never_stored() {
    let cluster = Cluster::start_with(1, Settings { no_master_key: true, ..Settings::default() });
    let api = cluster.any();
    let task = api.create_id(&printing("load"));

    let refused = start(&api, &task, &upload(&api, &task, "tea,2").expect(201));
    assert!(refused.status >= 400 && refused.body.contains("master key"), "{refused:?}");
    let search = Command::new("grep").args(["-rq", PASSWORD]).arg(cluster.data(1)).status().expect("grep");
    assert_eq!(search.code(), Some(1));
}
