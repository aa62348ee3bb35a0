//! External events: each fires its listening tasks once, and the tasks take inputs from it.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader};
use std::process::Stdio;
use std::thread;

use escapement_base::limits::LISTENERS_PER_COMMAND_MAX;
use serde_json::{Value, json};

use crate::harness::api::{Api, Reply, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{
    all_executions, await_count, await_status, await_successes, call, executions, manual, noop, run, script,
    with,
};
use crate::harness::development::Development;
use crate::harness::program::{command, run_cli};
use crate::harness::target::Target;
use crate::harness::wait::eventually;

fn finished(filter: Value) -> Value {
    json!({ "type": "event", "name": "build.finished", "filter": filter })
}

fn publish(api: &Api, payload: &Value) -> Value {
    api.post("/api/events/", &json!({ "name": "build.finished", "payload": payload })).expect(202)
}

#[test]
fn an_event_calls_its_listeners_targets_with_inputs_from_it() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let inputs = json!({ "inputs": {
        "/commit": "/event/payload/commit", "/build/number": "/event/payload/number", "/why": "/event/name" } });
    let main = api
        .create_id(&with(call("main", &finished(json!({ "/branch": "main" })), &target.url("/ok")), inputs));
    let next = api.create_id(&noop("next", &finished(json!({ "/branch": "next" }))));
    let payload = r#"{"branch": "main", "commit": "4f2a91c", "number": 7.50}"#;
    let printed =
        run_cli(&api, &["event", "publish", "build.finished", "--payload", payload], None).expect(0);
    assert!(printed.out.contains(": 1 task matched\n"), "{}", printed.out);
    let execution = await_count(&api, &main, "succeeded", 1).remove(0);
    assert_eq!((&execution["trigger"], &execution["task_id"]), (&json!("event"), &json!(main)));
    let called = target.calls_to("/ok").remove(0);
    let body = r#"{"build":{"number":7.50},"commit":"4f2a91c","from":"main","why":"build.finished"}"#;
    assert_eq!(called.body, body, "numbers keep their exact form");
    assert!(executions(&api, &next).is_empty());

    // A manual start has no event to take inputs from, and the attempt's log says so.
    let id = run(&api, &main);
    await_status(&api, &id, "succeeded");
    assert_eq!(target.calls_to("/ok").remove(1).body, r#"{"from":"main"}"#);
    let lines = eventually("the attempt's log is stored", || {
        Some(items(&api.get(&format!("/api/executions/{id}/logs")))).filter(|lines| !lines.is_empty())
    });
    assert!(text(&lines[0], "text").contains("no cause"), "{lines:?}");

    let events = items(&api.get("/api/audit/events?limit=1000"));
    let published = events.iter().find(|event| event["type"] == "EventPublished").expect("it is in the log");
    assert_eq!(published["data"]["payload"]["commit"], "4f2a91c", "{published}");
    let fired = events.iter().find(|event| event["type"] == "TaskScheduled").expect("it fired");
    assert_eq!(
        (&fired["correlation_id"], &fired["data"]["trigger"]),
        (&published["correlation_id"], &json!("event"))
    );
    let explained = run_cli(&api, &["task", "explain", &main], None).expect(0);
    assert!(
        explained.out.contains("when an event `build.finished` arrives whose /branch is \"main\""),
        "{}",
        explained.out
    );
    run_cli(&api, &["audit", "verify"], None).expect(0);
    run_cli(&api, &["audit", "replay"], None).expect(0);
}

#[test]
fn programs_and_external_workers_receive_event_inputs() {
    let development = Development::start();
    let api = development.api();
    let program = script("program", &finished(json!({})), "cat");
    let program = api.create_id(&with(program, json!({ "inputs": { "": "/event/payload" } })));
    let action = json!({ "type": "queue", "queue": "suites", "payload": { "suite": 7 } });
    let queued = with(noop("queued", &finished(json!({}))), json!({ "action": action }));
    let queued = api.create_id(&with(queued, json!({ "inputs": { "/cases": "/event/payload/cases" } })));
    let published = publish(&api, &json!({ "cases": ["a", "b"] }));
    assert_eq!((&published["matched"], &published["complete"]), (&json!(2), &json!(true)));
    let execution = await_count(&api, &program, "succeeded", 1).remove(0);
    let lines = eventually("the output is stored", || {
        let lines = items(&api.get(&format!("/api/executions/{}/logs", text(&execution, "id"))));
        Some(lines).filter(|lines| !lines.is_empty())
    });
    assert_eq!(text(&lines[0], "text").trim(), r#"{"cases":["a","b"]}"#);

    let lease = || {
        let leased =
            api.post("/api/workers/suites/lease", &json!({ "worker": "w", "wait": "20s" })).expect(200);
        items(&leased).remove(0)
    };
    let leased = lease();
    let payload = json!({ "cases": ["a", "b"], "suite": 7 });
    assert_eq!((&leased["task_id"], &leased["payload"]), (&json!(queued), &payload));
    let path = format!("/api/executions/{}", text(&leased, "id"));
    let failed = json!({ "lease_token": leased["lease_token"], "outcome": "failed" });
    api.post(&format!("{path}/complete"), &failed).expect(200);
    api.post(&format!("{path}/retry"), &Value::Null).expect(202);
    assert_eq!(lease()["payload"], payload, "a manual retry gets the same payload");
}

/// Publishes with an idempotency key, to a node that may be down.
fn publish_keyed(api: &Api) -> std::io::Result<Reply> {
    let body = json!({ "name": "build.finished", "payload": { "n": 1 } }).to_string();
    api.try_send("POST", "/api/events/", &[("Idempotency-Key", "build-7")], Some(&body))
}

/// There are more listeners than one command processes, and the leader dies while the event is in flight.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_event_whose_leader_dies_fires_each_task_once_when_it_is_published_again_under_its_key() {
    const LISTENERS: usize = LISTENERS_PER_COMMAND_MAX + 50;
    let mut cluster = Cluster::start_steady();
    let tasks: Vec<Value> =
        (0..LISTENERS).map(|n| noop(&format!("t{n}"), &finished(json!({ "/n": 1 })))).collect();
    cluster.any().post("/api/scheduled-tasks/bulk?atomic=true", &json!(tasks)).expect(200);
    let leader = cluster.leader();
    let first = thread::spawn({
        let api = cluster.api(leader);
        move || publish_keyed(&api)
    });
    cluster.kill(leader);
    let first = first.join().expect("the publishing thread finishes");
    let api = cluster.any();
    let again = eventually("it is in the log", || {
        publish_keyed(&api).ok().filter(|reply| reply.status == 202).map(|reply| reply.json())
    });
    if let Some(first) = first.ok().filter(|reply| reply.status == 202) {
        assert_eq!(first.json()["id"], again["id"], "the event is the same");
    }
    // A node that is still working through the burst may time out the linearizable requests below.
    for id in cluster.running() {
        await_successes(&cluster.api(id), LISTENERS);
    }
    assert_eq!(publish_keyed(&api).expect("answered").json(), again);
    let all_started = all_executions(&api);
    let tasks: BTreeSet<String> = all_started.iter().map(|execution| text(execution, "task_id")).collect();
    assert_eq!((all_started.len(), tasks.len()), (LISTENERS, LISTENERS), "each task ran once");
    cluster.restart(leader);
    cluster.await_ready();
    await_successes(&cluster.api(leader), LISTENERS);
    assert_eq!(all_executions(&cluster.api(leader)).len(), LISTENERS);
}

#[test]
fn the_event_stream_delivers_past_and_live_events() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let task = api.create_id(&with(noop("beat", &manual()), json!({ "labels": { "team": "qa" } })));
    let other = api.create_id(&noop("other", &manual()));
    for task in [&task, &other] {
        await_status(&api, &run(&api, task), "succeeded");
    }
    let streamed_types = |api: &Api, query: &str| {
        let path = format!("/api/events/stream?after=0&follow=false{query}");
        let body = api.send("GET", &path, &[], None).body;
        let names = body.lines().filter_map(|line| line.strip_prefix("event: ").map(str::to_owned));
        names.collect::<Vec<String>>()
    };
    let of_task = streamed_types(&api, &format!("&task={task}"));
    assert_eq!(of_task, ["TaskCreated", "TaskScheduled", "TaskStarted", "TaskCompleted"]);
    assert_eq!(streamed_types(&api, "&label=team=qa&type=TaskCompleted,TaskFailed"), ["TaskCompleted"]);
    assert!(streamed_types(&api, "").contains(&"CommandAnswered".to_owned()));
    let viewer = api.with_token(&cluster.mint("vera", "acme", &["viewer"]));
    assert!(
        streamed_types(&viewer, "").iter().all(|kind| kind.starts_with("Task")),
        "{:?}",
        streamed_types(&viewer, "")
    );
    let address = format!("http://{}", api.address);
    let mut watching = command(&["event", "watch", "--after", "0", "--type", "TaskCompleted"]);
    watching.args(["--output", "json", "--address", &address]);
    watching.args(["--token", api.token.as_deref().expect("a token")]).stdout(Stdio::piped());
    let mut child = watching.spawn().expect("it starts");
    let mut lines = BufReader::new(child.stdout.take().expect("piped")).lines().map_while(Result::ok);
    assert!(lines.next().is_some_and(|line| line.contains("TaskCompleted")), "past events are streamed");
    let again = run(&api, &task);
    assert!(lines.any(|line| line.contains(&again)), "new events are streamed");
    child.kill().expect("it runs");
    child.wait().expect("it ends");
}
