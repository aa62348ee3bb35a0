//! The output of external workers: its positions, and how it is read through any node.

use serde_json::{Value, json};

use crate::harness::agent::output_lines;
use crate::harness::api::{Api, Reply, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::run;
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, path, queued, succeed};
use crate::harness::program::{run_cli, watch};
use crate::harness::wait::until;

fn lease_one(api: &Api) -> Value {
    run(api, &api.create_id(&queued("job", "jobs")));
    lease(api, "jobs", &json!({ "worker": "runner-1", "lease": "10m" })).remove(0)
}

/// Leases an execution, and waits until the new cluster accepts output.
fn start_job(api: &Api) -> Value {
    let leased = lease_one(api);
    until("the newest format is adopted", || send(api, &leased, 0, &[]).status == 200);
    leased
}

fn send(api: &Api, leased: &Value, from: u64, lines: &[&str]) -> Reply {
    let lines: Value = lines.iter().map(|line| json!({ "stream": "stdout", "text": line })).collect();
    api.post(
        &path(leased, "output"),
        &json!({ "lease_token": leased["lease_token"], "from": from, "lines": lines }),
    )
}

#[track_caller]
fn stored(api: &Api, leased: &Value, from: u64, lines: &[&str]) -> Value {
    send(api, leased, from, lines).expect(200)["stored"].take()
}

#[test]
fn each_line_is_stored_once_and_only_under_the_current_lease() {
    let development = Development::start();
    let api = development.api();
    let mine = start_job(&api);
    assert_eq!(stored(&api, &mine, 0, &["one", "two"]), 2);
    assert_eq!(stored(&api, &mine, 3, &["after a gap"]), 2);
    assert_eq!(stored(&api, &mine, 1, &["two", "three"]), 3);
    let report = |line: Value| {
        api.post(
            &path(&mine, "output"),
            &json!({ "lease_token": mine["lease_token"], "from": 3, "lines": [line] }),
        )
    };
    let refused = report(json!({ "stream": "system", "text": "forged" }));
    assert!(refused.status == 422 && refused.body.contains("/lines/0/stream"), "{refused:?}");
    let at = "2026-03-01T02:00:00.120Z";
    report(json!({ "stream": "stderr", "text": "four", "at": at })).expect(200);
    assert_eq!(send(&api, &mine, 4, &["many"; 1_001]).status, 422);
    assert_eq!(send(&api, &json!({ "id": mine["id"], "lease_token": "1" }), 4, &["stale"]).status, 409);
    assert_eq!(succeed(&api, &mine)["attempts"][0]["worker"], "runner-1");
    assert_eq!(send(&api, &mine, 4, &["too late"]).status, 409);

    assert_eq!(output_lines(&api, &text(&mine, "id")).expect("served"), ["one", "two", "three", "four"]);
    let last = items(&api.get(&path(&mine, "logs"))).remove(3);
    assert_eq!(last, json!({ "stream": "stderr", "text": "four", "at": at, "attempt": 1 }));
    assert!(run_cli(&api, &["logs", "job"], None).expect(0).out.contains("stdout three\n"));
    let events = items(&api.get(&format!("/api/scheduled-tasks/{}/events", text(&mine, "task_id"))));
    assert_eq!(events.iter().filter(|event| event["type"] == "AttemptOutputStored").count(), 1);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn output_is_followed_from_another_node_and_moves_with_its_worker() {
    let cluster = Cluster::start_with(3, Settings::slow_elections());
    let [first, second, reader] = [1, 2, 3].map(|id| cluster.api(id));
    let mine = start_job(&first);
    let id = text(&mine, "id");
    assert_eq!(stored(&first, &mine, 0, &["one"]), 1);
    let stranger = first.with_token(&cluster.mint("eve", "other", &["operator"]));
    assert_eq!(send(&stranger, &mine, 1, &["foreign"]).status, 404);
    assert_eq!(stored(&second, &mine, 1, &["two"]), 0);
    assert_eq!(output_lines(&reader, &id).expect("served"), ["one"], "a gap moves nothing");
    let mut followed = Vec::new();
    watch(&reader, &["logs", "job", "--follow", "--output", "json"], |line| {
        followed.push(text(&serde_json::from_str(line).expect("JSON"), "text"));
        if followed.len() == 1 {
            assert_eq!(stored(&second, &mine, 0, &["one", "two"]), 2);
            succeed(&second, &mine);
        }
    });
    let notice = "the output of attempt 1 moved to node 2 and is repeated from its start";
    assert_eq!(followed, ["one", notice, "one", "two"]);
    assert_eq!(output_lines(&first, &id).expect("served"), ["one", "two"]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_page_of_long_lines_is_read_through_another_node() {
    let cluster = Cluster::start_with(2, Settings::slow_elections());
    let api = cluster.api(1);
    let leased = start_job(&api);
    let line = "x".repeat(16_000);
    for from in (0..300).step_by(30) {
        stored(&api, &leased, from, &[line.as_str(); 30]);
    }
    for node in [1, 2] {
        let lines = cluster.api(node).all(&format!("{}?limit=1000", path(&leased, "logs")));
        assert_eq!(lines.iter().filter(|it| it["text"] == line).count(), 300);
    }
}
