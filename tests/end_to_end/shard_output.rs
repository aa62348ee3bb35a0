//! Output and artifacts move with their tenant.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::harness::agent::{Agent, CountingJob, join_token, output_lines};
use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_status, manual, run, script, with, worker_of};
use crate::harness::external_worker::{lease, path, queued, succeed};
use crate::harness::program::{run_cli, watch};
use crate::harness::shards::{EAST, Shards, WEST, await_phase, move_tenant, start_move};
use crate::harness::wait::{eventually, until};

const TENANT: &str = "acme";

fn tenant_api(cluster: &Cluster) -> Api {
    cluster.any().with_token(&cluster.mint("gil", TENANT, &["admin"]))
}

fn keeping_file(script: &str) -> Value {
    json!({ "type": "process", "shell": format!("set +e; {script}"), "artifacts": ["file"] })
}

#[track_caller]
fn download(api: &Api, id: &str) -> String {
    let reply = api.send("GET", &format!("/api/executions/{id}/artifacts/content?path=file"), &[], None);
    assert_eq!(reply.status, 200, "{}", reply.body);
    reply.body
}

fn stdout(api: &Api, id: &str) -> String {
    let lines = api.all(&format!("/api/executions/{id}/logs?limit=1000"));
    lines.iter().filter(|line| line["stream"] == "stdout").map(|line| text(line, "text") + "\n").collect()
}

/// Runs a job whose output and artifact each take several batches. Returns its execution and their content.
fn run_large_job(api: &Api) -> (Value, String) {
    let mut action = keeping_file("seq -f %01000g 2500 | tee file");
    action["limits"] = json!({ "output": 4_000_000 });
    let id = run(api, &api.create_id(&json!({ "name": "large", "trigger": manual(), "action": action })));
    let content = (1..=2_500).map(|number| format!("{number:01000}") + "\n").collect();
    (await_status(api, &id, "succeeded"), content)
}

/// The number of attempts whose artifacts are in a data directory.
fn stored_attempts(data: &Path) -> usize {
    let files = fs::read_dir(data.join("artifacts")).into_iter().flatten().flatten();
    files.filter(|file| file.path().extension().is_some_and(|it| it == "index")).count()
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_move_waits_for_the_node_with_the_files_and_every_target_node_serves_them() {
    let mut shards = Shards::start(3);
    let (execution, content) = run_large_job(&tenant_api(&shards.east));
    let id = text(&execution, "id");
    let node = worker_of(&execution).expect("a node");
    shards.east.terminate(node);
    let leader = shards.east.leader();
    start_move(&shards.east.api(leader), TENANT, WEST);
    until("the move waits", || shards.east.node(leader).printed().contains("may have output or artifacts"));
    shards.east.restart(node);
    await_phase(&shards.east.api(leader), TENANT, "completed");
    shards.east.running().into_iter().for_each(|node| shards.east.kill(node));

    let token = shards.west.mint("gil", TENANT, &["viewer"]);
    for node in shards.west.running() {
        let api = shards.west.api(node).with_token(&token);
        assert!(stdout(&api, &id) == content, "the output on node {node}");
        assert!(download(&api, &id) == content, "the artifact on node {node}");
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn files_that_move_back_are_not_doubled_and_outlive_the_old_copy() {
    let shards = Shards::start(1);
    let (admin, api) = (shards.east.any(), tenant_api(&shards.east));
    let (execution, content) = run_large_job(&api);
    let id = text(&execution, "id");
    let data = shards.east.data(1);
    let file =
        fs::read_dir(data.join("artifacts")).expect("listed").flatten().next().expect("a file").file_name();
    let number = file.to_str().and_then(|name| name.split('-').next()).expect("the tenant's number");
    move_tenant(&admin, TENANT, WEST);
    move_tenant(&admin, TENANT, EAST);
    assert!(stdout(&api, &id) == content);
    assert_eq!(stored_attempts(&data), 2);

    admin.send("DELETE", &format!("/api/tenants/$copy:{number}:{TENANT}"), &[], None).expect(204);
    until("the old output is erased", || {
        shards.east.node(1).printed().contains("erased the data of a deleted tenant")
    });
    until("the old artifacts are erased", || stored_attempts(&data) == 1);
    assert!(stdout(&api, &id) == content);
    assert!(download(&api, &id) == content);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_step_that_runs_during_the_handover_is_followed_and_passes_its_artifacts_on() {
    let mut shards = Shards::start(1);
    let (admin, api) = (shards.east.any(), tenant_api(&shards.east));
    let job = CountingJob::new();
    let steps = json!({
        "before": { "action": keeping_file("echo before > file") },
        "during": { "needs": ["before"], "action": keeping_file(&(job.script("0.1", 1) + "; echo during > file")) },
        "after": { "needs": ["during"], "action": keeping_file("cat $ESCAPEMENT_ARTIFACTS/*/file > file") },
    });
    let id = run(&api, &api.create_id(&json!({ "name": "release", "trigger": manual(), "steps": steps })));
    let step = |api: &Api, name: &str| {
        let executions = items(&api.get(&format!("/api/executions?run_id={id}")));
        executions.iter().find(|it| it["step"] == name).map(|it| text(it, "id"))
    };
    let during = eventually("the second step exists", || step(&api, "during"));
    let mut followed = Vec::new();
    let mut printed_at_takeover = None;
    watch(&api, &["execution", "logs", &during, "--follow"], |line| {
        followed.extend(line.split_once("stdout ").map(|(_, number)| number.to_owned()));
        let printed = *printed_at_takeover.get_or_insert_with(|| {
            start_move(&admin, TENANT, WEST);
            await_phase(&admin, TENANT, "draining");
            job.printed().len()
        });
        // The source's own stream has ended by then, so these lines came through the target.
        if followed.len() > printed + 10 {
            job.release();
        }
    });
    assert_eq!(followed, job.printed());
    await_phase(&admin, TENANT, "completed");
    shards.east.kill(1);

    let api = tenant_api(&shards.west);
    await_status(&api, &id, "succeeded");
    assert_eq!(output_lines(&api, &during), Some(job.printed()));
    assert_eq!(download(&api, &during), "during\n");
    assert_eq!(download(&api, &step(&api, "after").expect("a step")), "before\nduring\n");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn uploads_that_span_two_moves_end_complete() {
    let shards = Shards::start(1);
    let (admin, api) = (shards.east.any(), tenant_api(&shards.east));
    let _agent = Agent::join(&shards.east, "web-1", &join_token(&api));
    let job = CountingJob::new();
    let mut task = with(script("count", &manual(), ""), json!({ "hosts": { "match": { "role": "web" } } }));
    task["action"] = keeping_file(&(job.script("0.1", 1) + "; echo kept > file"));
    let on_agent = run(&api, &api.create_id(&task));
    until("the agent uploads", || output_lines(&api, &on_agent).is_some_and(|it| !it.is_empty()));

    let upload = |leased: &Value, from: u64, lines: &[&str]| {
        let lines: Value = lines.iter().map(|line| json!({ "stream": "stdout", "text": line })).collect();
        let body = json!({ "lease_token": leased["lease_token"], "from": from, "lines": lines });
        api.post(&path(leased, "output"), &body).expect(200)["stored"].take()
    };
    let [quiet, verbose] = ["quiet", "verbose"].map(|name| {
        run(&api, &api.create_id(&queued(name, "jobs")));
        let leased = lease(&api, "jobs", &json!({ "worker": name, "lease": "10m" })).remove(0);
        assert_eq!(upload(&leased, 0, &["one"]), 1);
        leased
    });
    move_tenant(&admin, TENANT, WEST);
    assert_eq!(upload(&verbose, 1, &["two"]), 0);
    assert_eq!(upload(&verbose, 0, &["one", "two"]), 2);
    move_tenant(&admin, TENANT, EAST);

    job.release();
    job.assert_ran_once(&api, &await_status(&api, &on_agent, "succeeded"));
    assert_eq!(download(&api, &on_agent), "kept\n");
    for (leased, output) in [(quiet, "one\n"), (verbose, "one\ntwo\n")] {
        succeed(&api, &leased);
        assert_eq!(stdout(&api, &text(&leased, "id")), output);
    }
}

#[test]
fn a_move_needs_the_artifacts_of_an_open_run_unless_it_is_forced_and_warns_of_tasks_on_nodes() {
    assert_move_waits_for(&json!({ "action": keeping_file("echo built > file") }));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_move_needs_the_artifacts_of_a_call_while_its_caller_is_open() {
    assert_move_waits_for(&json!({ "call": { "task": "build" } }));
}

fn assert_move_waits_for(build: &Value) {
    let shards = Shards::start(1);
    let (admin, api) = (shards.east.any(), tenant_api(&shards.east));
    api.create(&json!({ "name": "build", "trigger": manual(), "action": keeping_file("echo built > file") }));
    let steps = json!({
        "build": build,
        "approve": { "needs": ["build"], "approval": { "role": "admin" } },
    });
    let id = run(&api, &api.create_id(&json!({ "name": "release", "trigger": manual(), "steps": steps })));
    api.create(&with(script("local", &manual(), "true"), json!({ "hosts": { "names": ["node-1"] } })));
    until("the approval waits", || items(&api.get(&format!("/api/executions?run_id={id}"))).len() == 3);
    for file in fs::read_dir(shards.east.data(1).join("artifacts"))
        .expect("a directory")
        .flatten()
        .map(|it| it.path())
    {
        if file.is_file() && file.extension().is_none_or(|it| it != "index") {
            fs::write(&file, vec![0; fs::read(&file).expect("read").len()]).expect("written");
        }
    }
    let started = run_cli(&admin, &["tenant", "move", TENANT, "--to", WEST, "--no-wait"], None).expect(0);
    assert!(started.err.contains("choose nodes of `east`") && started.err.contains(": local"), "{started:?}");
    until("the move waits", || {
        await_phase(&admin, TENANT, "copying")["problem"]
            .as_str()
            .is_some_and(|it| it.contains("an open run needs"))
    });
    run_cli(&admin, &["tenant", "move", TENANT, "--to", WEST, "--force"], None).expect(0);
}
