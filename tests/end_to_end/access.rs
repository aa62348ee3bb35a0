//! Access control of the real program: encoded paths, open streams, and the cost of a refused request.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{execution, manual, noop, run, with};
use crate::harness::development::Development;
use crate::harness::external_worker::queued;
use crate::harness::program::{command_to, run_cli};
use crate::harness::wait::within;

#[track_caller]
fn admin_key(api: &Api, name: &str, limits: &[&str]) -> Api {
    let create = [&["token", "create", "--name", name, "--role", "admin"], limits].concat();
    api.with_token(run_cli(api, &create, None).expect(0).out.trim())
}

#[test]
fn percent_encoding_does_not_bypass_the_scope_of_a_key() {
    let cluster = Cluster::start(1);
    let admin = cluster.any();
    let task = admin.create_id(&with(queued("release", "ios"), json!({ "labels": { "team": "release" } })));
    let waiting = run(&admin, &task);

    let lister = admin_key(&admin, "lister", &["--call", "list_tasks"]);
    lister.post("/api/%61pi-keys", &json!({ "name": "free", "roles": ["admin"] })).expect(403);

    let qa = admin_key(&admin, "qa", &["--label", "team=qa"]);
    let path = format!("/api/scheduled-tasks/%{:02x}{}", task.as_bytes()[0], &task[1..]);
    qa.send("GET", &path, &[], None).expect(404);
    qa.post(&format!("{path}/run"), &Value::Null).expect(404);

    let android = admin_key(&admin, "android", &["--queue", "android"]);
    android.post("/api/%77orkers/ios/lease", &json!({ "worker": "w" })).expect(403);
    assert_eq!(execution(&admin, &waiting)["status"], "queued");
}

#[test]
fn a_command_that_follows_a_stream_ends_when_its_key_is_revoked() {
    let cluster = Cluster::start(1);
    let admin = cluster.any();
    let key = admin_key(&admin, "ci", &[]);
    let mut command = command_to(&key, &["event", "watch", "--after", "0"]);
    let mut watch =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program starts");
    let mut lines = BufReader::new(watch.stdout.take().expect("piped")).lines();
    assert!(lines.next().is_some(), "the stream is open");
    run_cli(&admin, &["token", "revoke", "ci"], None).expect(0);
    let status = within(Duration::from_secs(10), "the command ends", || {
        watch.try_wait().expect("it can be waited for")
    });
    let error = String::from_utf8(watch.wait_with_output().expect("it has ended").stderr).expect("UTF-8");
    assert!(!status.success() && error.contains("revoked"), "{error}");
}

/// The node's peak resident memory, in MiB.
fn peak_memory(cluster: &Cluster) -> u64 {
    let path = format!("/proc/{}/status", cluster.node(1).pid().as_raw_nonzero());
    let status = fs::read_to_string(path).expect("the node runs");
    let kibibytes = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
    kibibytes.and_then(|number| number.parse::<u64>().ok()).expect("a peak") / 1024
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_rejected_batch_uses_little_memory() {
    let cluster = Cluster::start(1);
    let [viewer, editor] =
        ["viewer", "editor"].map(|role| cluster.any().with_token(&cluster.mint("eve", "acme", &[role])));
    let before = peak_memory(&cluster);
    let many = format!("[{}{{}}]", "{},".repeat(1_000_000));
    let one_large = format!(r#"[{{"calendars":[{}1]}}]"#, "1,".repeat(1_500_000));
    for (list, reason) in [(many, "10000"), (one_large, "an item has")] {
        for (call, body) in [("bulk", list.clone()), ("apply", format!(r#"{{"tasks":{list}}}"#))] {
            let path = format!("/api/scheduled-tasks/{call}");
            viewer.send("POST", &path, &[], Some(&body)).expect(403);
            let refused = editor.send("POST", &path, &[], Some(&body)).expect(422);
            let grown = peak_memory(&cluster) - before;
            assert!(grown < 100, "{call}: the node grew by {grown} MiB");
            assert!(text(&refused, "detail").contains(reason), "{refused}");
        }
    }
}

#[test]
fn a_body_that_is_too_large_is_refused_unread() {
    let development = Development::start();
    let api = development.api();
    let large = with(noop("large", &manual()), json!({ "description": "x".repeat(2 << 20) })).to_string();
    let reply = api.send("POST", "/api/scheduled-tasks/", &[], Some(&large));
    assert_eq!(reply.expect(413)["status"], 413);
    let many: Vec<Value> = (0..10_001).map(|n| noop(&format!("m{n}"), &manual())).collect();
    let reply = api.post("/api/scheduled-tasks/bulk", &json!(many));
    assert!([400, 413, 422].contains(&reply.status), "{}", reply.status);
    assert_eq!(items(&api.get("/api/scheduled-tasks/")), Vec::<Value>::new(), "nothing was written");
}
