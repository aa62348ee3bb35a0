//! Hooks on real nodes: deliveries as GitHub sends them, the CLI, `apply` and key rotation.

use std::fs;

use escapement_domain::messages::record::Hash;
use ring::hmac;
use serde_json::json;

use crate::harness::api::{Api, Reply, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_count, event_log, noop};
use crate::harness::development::Development;
use crate::harness::program::run_cli;

const SECRET: &str = "a webhook secret";

/// The path of the URL that a `hook` command prints.
fn hook_path(api: &Api, arguments: &[&str], input: Option<&str>) -> String {
    let hook = run_cli(api, &[&["hook"], arguments, &["--output", "json"]].concat(), input).expect(0).json();
    format!("/hooks/{}", text(&hook, "url").rsplit('/').next().expect("a key"))
}

fn from_github(api: &Api, path: &str, event: &str, id: &str, body: &str) -> Reply {
    let code = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes()), body.as_bytes());
    let signature = format!("sha256={}", Hash(code.as_ref().try_into().expect("32 bytes")));
    let headers =
        [("X-Hub-Signature-256", &*signature), ("X-GitHub-Event", event), ("X-GitHub-Delivery", id)];
    api.anonymous().send("POST", path, &headers, Some(body))
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_delivery_is_published_once_across_nodes_restarts_and_key_rotation() {
    let mut cluster = Cluster::start_steady();
    let api = cluster.api(1);
    let task = api.create_id(&noop(
        "release",
        &json!({ "type": "event", "name": "push", "filter": { "/ref": "a b" } }),
    ));
    let put = ["put", "ci", "--verify", "github", "--event", "push", "--secret-file", "-"];
    let path = hook_path(&api, &put, Some(SECRET));
    assert_eq!(from_github(&api, &path, "ping", "0", "{}").expect(200)["status"], "ignored");

    let form = "payload=%7B%22ref%22%3A%22a+b%22%7D";
    let nodes = [1, 2, 3].map(|id| cluster.api(id));
    for node in &nodes {
        node.get("/api/hooks/ci");
    }
    let mut statuses = std::thread::scope(|scope| {
        let sent =
            nodes.each_ref().map(|node| scope.spawn(|| from_github(node, &path, "push", "1", form).status));
        sent.map(|thread| thread.join().expect("a response"))
    });
    statuses.sort_unstable();
    assert_eq!(statuses, [200, 200, 202]);
    await_count(&api, &task, "succeeded", 1);

    let file = cluster.scratch_dir().join("master.key");
    let new = "the new master key, of more than thirty-two bytes";
    fs::write(&file, format!("{new}\n{}", fs::read_to_string(&file).expect("a key"))).expect("written");
    for node in &nodes {
        run_cli(node, &["config", "reload"], None).expect(0);
    }
    run_cli(&api, &["cluster", "rotate-key"], None).expect(0);
    assert!(event_log(&api).iter().any(|event| event["type"] == "HookReencrypted"));
    fs::write(&file, new).expect("written");
    let follower = cluster.follower();
    cluster.kill(follower);
    cluster.restart(follower);
    cluster.await_ready();
    let api = cluster.api(follower);
    assert_eq!(from_github(&api, &path, "push", "1", form).expect(200)["status"], "duplicate");

    let rotated = hook_path(&api, &["rotate", "ci"], None);
    from_github(&api, &path, "push", "2", "{}").expect(404);
    from_github(&api, &rotated, "push", "2", "{}").expect(202);
    api.anonymous().send("POST", &rotated, &[], Some("{}")).expect(401);
    api.anonymous().send("POST", &format!("/prefix{rotated}"), &[], Some("{}"));
    let metrics = api.send("GET", "/metrics", &[], None);
    let seen = format!("{}{metrics:?}", cluster.node(follower).printed());
    assert!(seen.contains("/hooks/{key}") && !seen.contains(&path) && !seen.contains(&rotated), "{seen}");
}

#[test]
fn hooks_are_applied_exported_and_pruned() {
    let development = Development::start();
    let api = development.api();
    let apply =
        |text: &str, options: &[&str]| run_cli(&api, &[&["apply", "-f", "-"], options].concat(), Some(text));
    let file = format!(
        "hooks:\n- {{name: ci, verify: github, secret: {SECRET}, event: push, types: [push]}}\n\
         - {{name: open, verify: none, event: deploy}}"
    );
    assert!(apply(&file, &[]).expect(0).err.contains("escapement hook show ci"));
    let path = hook_path(&api, &["show", "ci"], None);
    let exported = run_cli(&api, &["export", "--all"], None).expect(0).out;
    assert!(!exported.contains(SECRET) && !exported.contains("/hooks/"), "{exported}");
    apply(&exported, &["--dry-run", "--check"]).expect(0);
    assert!(!apply(&file, &[]).expect(0).out.contains(SECRET));
    assert_eq!(api.get("/api/hooks/ci")["version"], 1);
    from_github(&api, &path, "push", "1", "{}").expect(202);
    assert!(run_cli(&api, &["hook", "list"], None).expect(0).out.contains("github"));

    apply("hooks: [{name: open, verify: none, event: deploy}]", &["--prune-settings"]).expect(0);
    from_github(&api, &path, "push", "2", "{}").expect(404);
    assert!(apply(&exported, &[]).expect(1).err.contains("hook `ci`: /secret"));
    run_cli(&api, &["hook", "delete", "open"], None).expect(0);
    assert!(items(&api.get("/api/hooks")).is_empty());
}
