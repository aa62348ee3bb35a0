//! The master key is changed on a running cluster, as `docs/operations/encryption.md` describes it.

use std::fs;

use serde_json::{Value, json};

use crate::harness::api::{Api, items};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, event_log, manual, run, script};
use crate::harness::program::{escapement, run_cli};
use crate::harness::target::Target;
use crate::harness::wait::{eventually, until};

const NEW: &str = "the new master key, of more than thirty-two bytes";
const ROTATE: [&str; 4] = ["cluster", "rotate-key", "--output", "json"];

#[track_caller]
fn put(api: &Api, path: &str, body: &Value) {
    let reply = api.send("PUT", path, &[], Some(&body.to_string()));
    assert!([200, 201].contains(&reply.status), "{reply:?}");
}

#[track_caller]
fn put_hook(api: &Api, name: &str, target: &Target) {
    let channel = json!({ "type": "webhook", "url": target.url("/ok") });
    put(api, &format!("/api/notifications/{name}"), &json!({ "events": ["TaskFailed"], "channel": channel }));
}

#[track_caller]
fn fail_a_task(api: &Api, name: &str) {
    await_status(api, &run(api, &api.create_id(&script(name, &manual(), "exit 1"))), "failed");
}

/// Writes the master key file, and returns its previous contents.
fn write_keys(cluster: &Cluster, keys: &[&str]) -> String {
    let file = cluster.scratch_dir().join("master.key");
    let before = fs::read_to_string(&file).unwrap_or_default();
    fs::write(file, keys.join("\n")).expect("written");
    before
}

#[track_caller]
fn reload(cluster: &Cluster, nodes: &[u64]) {
    for id in nodes {
        let out = run_cli(&cluster.api(*id), &["config", "reload"], None).expect(0).out;
        assert!(out.contains("storage.master_key_file"), "{out}");
    }
}

#[track_caller]
fn restart(cluster: &mut Cluster, id: u64) {
    assert_eq!(cluster.terminate(id), Some(0));
    cluster.restart(id);
    cluster.await_ready();
}

fn warnings(cluster: &Cluster) -> String {
    cluster.status(1)["warnings"].to_string()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn secrets_and_channels_of_all_tenants_survive_the_removal_of_the_old_key() {
    let mut cluster = Cluster::start_steady();
    let target = Target::start();
    let api = cluster.api(1);
    let globex = api.with_token(&cluster.mint("gil", "globex", &["admin"]));
    put(&globex, "/api/secrets/db", &json!({ "value": "hunter2", "allow": { "owners": ["gil"] } }));
    // Together they exceed one command.
    (0..7)
        .for_each(|n| put(&api, &format!("/api/secrets/large{n}"), &json!({ "value": "x".repeat(45_000) })));
    put_hook(&globex, "hook", &target);
    fail_a_task(&globex, "before");
    until("the incident was sent", || !globex.get("/api/notifications/hook")["last_told"].is_null());
    let visible = || [globex.get("/api/secrets"), globex.get("/api/notifications/hook")];
    let before = visible();

    let old = write_keys(&cluster, &[NEW]);
    let refused = run_cli(&api, &["config", "reload"], None).expect(1).err;
    assert!(refused.contains("still needed for 8 secrets and 1 notification channel"), "{refused}");
    write_keys(&cluster, &[NEW, &old]);
    reload(&cluster, &[1, 2]);
    let refused = run_cli(&api, &ROTATE, None).expect(1).err;
    assert!(refused.contains("is not the first key on node 3"), "{refused}");
    cluster.kill(3);
    let refused = run_cli(&api, &ROTATE, None).expect(1).err;
    assert!(refused.contains("no response from node 3"), "{refused}");
    cluster.restart(3);
    cluster.await_ready();
    assert!(warnings(&cluster).contains("still needed for 8 secrets and 1 notification channel"));

    let rotated = eventually("node 3 responds", || {
        Some(run_cli(&api, &ROTATE, None)).filter(|output| output.code == 0)
    })
    .json();
    assert_eq!([&rotated["secrets"], &rotated["channels"], &rotated["remaining"]], [8, 1, 0]);
    assert_eq!(run_cli(&cluster.api(2), &ROTATE, None).expect(0).json()["secrets"], 0);
    let repeated = run_cli(&api, &["cluster", "rotate-key"], None).expect(0).out;
    assert!(repeated.contains("only the first key encrypts"), "{repeated}");
    assert_eq!(visible(), before, "versions, authors, scopes and incidents are unchanged");
    assert!(!warnings(&cluster).contains("master key"), "{}", warnings(&cluster));
    let audited =
        event_log(&globex).into_iter().filter(|event| event["data"]["master_key"] == rotated["master_key"]);
    let audited: Vec<Value> = audited.map(|event| json!([event["type"], event["actor"]])).collect();
    assert_eq!(audited, [json!(["SecretReencrypted", "ann"]), json!(["ChannelReencrypted", "ann"])]);
    until("the rotation is audited", || {
        let events = items(&api.get("/api/audit/events?tenant=$cluster&limit=1000"));
        events.iter().any(|event| event["type"] == "MasterKeyRotated" && event["data"]["secrets"] == 8)
    });

    write_keys(&cluster, &[NEW]);
    (1..=3).for_each(|id| cluster.await_caught_up(id));
    reload(&cluster, &[1, 2, 3]);
    (1..=3).for_each(|id| restart(&mut cluster, id));
    let mut uses = script("uses", &manual(), "test \"$DB\" = hunter2");
    uses["action"]["env"] = json!({ "DB": "{{secrets.db}}" });
    await_status(&globex, &run(&globex, &globex.create_id(&uses)), "succeeded");
    fail_a_task(&globex, "after");
    until("the notification works", || target.calls().iter().any(|call| call.body.contains("\"after\"")));
    assert_eq!(cluster.terminate(1), Some(0));
    escapement(&["audit", "verify", "--data", &cluster.data(1).display().to_string()]).expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_channel_whose_key_is_missing_is_reported_and_loses_no_message() {
    let mut cluster = Cluster::start(1);
    let target = Target::start();
    let api = cluster.any();
    for name in ["hook", "replaced", "deleted"] {
        put_hook(&api, name, &target);
    }
    let old = write_keys(&cluster, &[]);
    write_keys(&cluster, &[NEW, &old]);
    restart(&mut cluster, 1);
    write_keys(&cluster, &[NEW]);
    restart(&mut cluster, 1);
    let status = run_cli(&api, &["cluster", "status"], None).expect(0).out;
    assert!(
        status.contains("is missing on node 1, so 3 notification channels cannot be decrypted"),
        "{status}"
    );

    put_hook(&api, "replaced", &target);
    run_cli(&api, &["notification", "delete", "deleted"], None).expect(0);
    fail_a_task(&api, "nightly");
    until("the delivery fails", || {
        event_log(&api).iter().any(|event| event["type"] == "NotificationDelayed")
    });
    let received = |event: &str| target.calls().iter().filter(|call| call.body.contains(event)).count();
    until("the replaced channel works", || received("TaskFailed") == 1);
    until("it reports the other channel", || received("DestinationFailing") > 0);
    let listed = items(&api.get("/api/notifications"));
    assert!(listed[0]["delayed"]["error"].to_string().contains("cannot be decrypted"), "{listed:?}");
    let log = cluster.node(1).printed();
    assert!(log.lines().any(|line| line.contains("ERROR") && line.contains("cannot be decrypted")), "{log}");
    let incomplete = run_cli(&api, &["cluster", "rotate-key", "--output", "table"], None).expect(1);
    assert!(incomplete.out.contains("cannot decrypt notification hook of acme"), "{incomplete:?}");

    write_keys(&cluster, &[NEW, &old]);
    reload(&cluster, &[1]);
    until("the held message is delivered", || received("TaskFailed") == 2);
    until("the failure is cleared", || api.get("/api/notifications/hook")["delayed"].is_null());
}

#[test]
fn a_channel_from_before_the_master_key_is_encrypted() {
    let mut cluster = Cluster::start_with(1, Settings { no_master_key: true, ..Settings::default() });
    let api = cluster.any();
    let target = Target::start();
    put_hook(&api, "hook", &target);
    assert!(run_cli(&api, &ROTATE, None).expect(1).err.contains("has no master key"));
    let text = fs::read_to_string(cluster.configuration()).expect("readable");
    fs::write(cluster.configuration(), text + "[storage]\nmaster_key_file = \"master.key\"\n")
        .expect("written");
    restart(&mut cluster, 1);
    assert!(warnings(&cluster).contains("not encrypted yet: 1 notification channel"));
    assert_eq!(run_cli(&api, &ROTATE, None).expect(0).json()["channels"], 1);
    assert_eq!(cluster.status(1)["master_keys"][0]["channels"], 1);
    run_cli(&api, &["notification", "test", "hook"], None).expect(0);
}
