//! Encryption at rest: no file contains user data in plaintext, and everything works as it does without
//! encryption.

use std::fs;
use std::time::Duration;

use serde_json::json;

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_count, await_status, call, manual, run, script, with};
use crate::harness::development::Development;
use crate::harness::program::{escapement, run_cli};
use crate::harness::target::Target;
use crate::harness::wait::until;
use crate::secrets::files_with;

/// A marker that is planted in every field that users can write.
pub(crate) const PLANTED: &str = "hippopotamus";

/// Creates tasks that contain the marker wherever possible, runs them to completion, and returns their ids.
#[track_caller]
pub(crate) fn plant(api: &Api, target: &Target) -> Vec<String> {
    let marker = |kind: &str| format!("{PLANTED}-{kind}");
    let mut calls = call(&marker("call"), &manual(), &target.url("/ok"));
    let headers = json!({ "headers": { "X-Note": marker("header") }, "body": { "note": marker("body") } });
    calls["action"] = with(calls["action"].clone(), headers);
    let labels = json!({ "labels": { "animal": PLANTED }, "description": marker("description") });
    let source = format!("echo {PLANTED}-output; echo {PLANTED}-error >&2; cat; exit 1");
    let mut prints =
        with(script(&marker("script"), &manual(), &source), json!({ "retry": { "max_attempts": 1 } }));
    prints["action"]["env"] = json!({ "NOTE": marker("variable") });
    let tasks = [api.create_id(&with(calls, labels)), api.create_id(&prints)];
    await_status(api, &run(api, &tasks[0]), "succeeded");
    await_status(api, &run(api, &tasks[1]), "failed");
    tasks.into()
}

/// Asserts that every task and its execution exist, including the output.
#[track_caller]
fn assert_data_is_readable(api: &Api, tasks: &[String]) {
    for (task, status) in tasks.iter().zip(["succeeded", "failed"].into_iter().cycle()) {
        let definition = api.get(&format!("/api/scheduled-tasks/{task}"));
        assert!(text(&definition, "name").starts_with(PLANTED), "{definition}");
        await_count(api, task, status, 1);
    }
    let failed = text(&await_count(api, &tasks[1], "failed", 1)[0], "id");
    let logs = api.send("GET", &format!("/api/executions/{failed}/logs"), &[], None).body;
    assert!(logs.contains(&format!("{PLANTED}-output")), "{logs}");
}

#[test]
fn no_node_file_or_backup_contains_user_data_in_plaintext() {
    let mut development = Development::start();
    let target = Target::start();
    let api = development.api();
    let tasks = plant(&api, &target);
    let place = development.scratch_dir();
    let backup = place.join("one.backup").display().to_string();
    until("the newest format is adopted", || {
        let events = items(&api.get("/api/audit/events?tenant=%24cluster&limit=1000"));
        events.iter().any(|event| event["type"] == "FormatAdopted")
    });
    run_cli(&api, &["backup", "create", &backup], None).expect(0);
    assert_eq!(development.node.terminate(Duration::from_secs(10)), Some(0));
    assert_eq!(files_with(&place, PLANTED), [""; 0], "after a stop");
    development.restart();
    assert_data_is_readable(&development.api(), &tasks);
    development.node.kill();
    assert_eq!(files_with(&place, PLANTED), [""; 0], "after a crash");

    let data = development.data();
    let named = data.display().to_string();
    escapement(&["audit", "verify", "--data", &named]).expect(0);
    let exported = escapement(&["audit", "export", "--format", "jsonl", "--data", &named]).expect(0).out;
    assert!(exported.contains(PLANTED), "an auditor reads them");
    // Move the master key out of the data directory.
    let key = place.join("kept.key").display().to_string();
    fs::rename(data.join("master.key"), &key).expect("moved");
    let closed = escapement(&["audit", "verify", "--data", &named]).expect(1);
    assert!(
        closed.err.contains("there is no master key") && closed.err.contains("--master-key-file"),
        "{}",
        closed.err
    );
    escapement(&["audit", "verify", "--data", &named, "--master-key-file", &key]).expect(0);

    let checked = escapement(&["backup", "verify", &backup]).expect(1);
    assert!(checked.err.contains("--master-key-file"), "{}", checked.err);
    let verified = ["--output", "json", "backup", "verify", &backup, "--master-key-file", &key];
    assert_eq!(escapement(&verified).expect(0).json()["tasks"], 2);
    let restored = place.join("restored").display().to_string();
    let closed = escapement(&["backup", "restore", &backup, "--data", &restored]).expect(1);
    assert!(closed.err.contains("there is no master key"), "{}", closed.err);
    escapement(&["backup", "restore", &backup, "--data", &restored, "--master-key-file", &key]).expect(0);
    assert_eq!(files_with(&place, PLANTED), [""; 0], "in what was restored");
    fs::rename(&data, place.join("old")).expect("moved");
    fs::rename(&restored, &data).expect("moved");
    development.restart();
    let api = development.api();
    assert!(text(&api.get(&format!("/api/scheduled-tasks/{}", tasks[0])), "name").starts_with(PLANTED));
}

/// Writes the cluster's master keys, and does a rolling restart.
#[track_caller]
fn restart_with_master_key(cluster: &mut Cluster, master_key: Option<&str>) {
    let path = cluster.scratch_dir().join("master.key");
    let configuration = cluster.configuration();
    let text = fs::read_to_string(&configuration).expect("readable");
    let text = text.replace("#master_key_file", "master_key_file");
    let text = match master_key {
        Some(keys) => {
            fs::write(path, keys).expect("written");
            text
        }
        None => text.replace("master_key_file", "#master_key_file"),
    };
    fs::write(configuration, text).expect("written");
    for id in 1..=3 {
        assert_eq!(cluster.terminate(id), Some(0));
        cluster.restart(id);
        cluster.await_ready();
    }
}

fn files_with_marker(cluster: &Cluster) -> Vec<String> {
    (1..=3).flat_map(|id| files_with(&cluster.data(id), PLANTED)).collect()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_master_key_of_a_cluster_is_changed_and_the_old_one_forgotten() {
    let mut cluster = Cluster::start_steady();
    let target = Target::start();
    let tasks = plant(&cluster.any(), &target);
    let old = "o".repeat(40);
    let new = "n".repeat(40);
    let first = fs::read_to_string(cluster.scratch_dir().join("master.key")).expect("readable");
    restart_with_master_key(&mut cluster, Some(&format!("{old}\n{first}\n")));
    restart_with_master_key(&mut cluster, Some(&format!("{new}\n{old}\n")));
    restart_with_master_key(&mut cluster, Some(&new));
    assert_data_is_readable(&cluster.any(), &tasks);
    assert_eq!(files_with_marker(&cluster), [""; 0]);
    cluster.kill(2);
    fs::write(cluster.scratch_dir().join("master.key"), &old).expect("written");
    cluster.restart(2);
    assert_eq!(cluster.await_exit(2), Some(1));
    let log = fs::read_to_string(cluster.scratch_dir().join("node-2.log")).expect("readable");
    assert!(
        log.contains("encrypted under the master key") && log.contains("a different key is configured"),
        "{log}"
    );
}

/// Existing plaintext data stays readable, and new data is encrypted.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_cluster_gets_a_master_key_while_it_runs() {
    let mut cluster = Cluster::start_steady();
    let target = Target::start();
    let key = fs::read_to_string(cluster.scratch_dir().join("master.key")).expect("readable");
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=3).for_each(|id| fs::remove_dir_all(cluster.data(id)).expect("removed"));
    let configuration = fs::read_to_string(cluster.configuration()).expect("readable");
    let without = configuration.replace("master_key_file", "#master_key_file");
    fs::write(cluster.configuration(), without).expect("written");
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.await_ready();
    let clear = plant(&cluster.any(), &target);
    assert!(!files_with_marker(&cluster).is_empty(), "the search finds unencrypted data");
    restart_with_master_key(&mut cluster, Some(&key));
    assert_data_is_readable(&cluster.any(), &clear);
    let later = cluster.any().create(&call("rhinoceros", &manual(), &target.url("/ok")));
    assert_eq!(later["name"], "rhinoceros");
    (1..=3).for_each(|id| assert_eq!(cluster.terminate(id), Some(0)));
    let found: Vec<String> = (1..=3).flat_map(|id| files_with(&cluster.data(id), "rhinoceros")).collect();
    assert_eq!(found, [""; 0]);
    assert!(!files_with_marker(&cluster).is_empty(), "older data is unchanged");
    for id in 1..=3 {
        let data = cluster.data(id).display().to_string();
        escapement(&["storage", "seal", "--data", &data]).expect(0);
        escapement(&["audit", "verify", "--data", &data]).expect(0);
    }
    assert_eq!(files_with_marker(&cluster), [""; 0]);
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.await_ready();
    assert_data_is_readable(&cluster.any(), &clear);
}
