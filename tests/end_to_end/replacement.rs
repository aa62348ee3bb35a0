//! Any node can go: agents and contexts follow the members, and output and artifacts have a second copy.

use std::fs;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::agents::{fleet, on_web};
use crate::following::nodes_with;
use crate::harness::agent::{Agent, CountingJob, join_token, output_lines};
use crate::harness::api::{Api, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, manual, run, script, with, worker_of};
use crate::harness::program::{CliOutput, command, run_cli, run_to_completion};
use crate::harness::wait::{eventually, until, within};

/// What the jobs print. Their definitions, which every node has, do not contain it.
const PRINTED: &str = "printed-85397212652";
const PRINT: &str = "echo printed-$((271828 * 314159)) | tee file";

fn unencrypted(size: u64) -> Cluster {
    Cluster::start_with(size, Settings { no_master_key: true, ..Settings::slow_elections() })
}

#[track_caller]
fn await_files(api: &Api, id: &str) {
    until("the output is served", || output_lines(api, id).is_some_and(|lines| lines == [PRINTED]));
    let path = format!("/api/executions/{id}/artifacts/content?path=file");
    until("the artifact is served", || api.send("GET", &path, &[], None).body.trim() == PRINTED);
}

fn keeping_file() -> Value {
    json!({ "action": { "type": "process", "shell": format!("set +e; {PRINT}"), "artifacts": ["file"] } })
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_agent_a_context_and_the_files_of_a_job_outlive_every_node() {
    let mut cluster = unencrypted(1);
    let agent = Agent::join(&cluster, "web-1", &join_token(&cluster.any()));
    let task = cluster.any().create_id(&with(
        with(on_web("build", ""), keeping_file()),
        json!({ "hosts": { "names": ["web-1"] } }),
    ));
    let first = run(&cluster.any(), &task);
    await_status(&cluster.any(), &first, "succeeded");

    let job = CountingJob::new();
    let token = join_token(&cluster.any());
    let mut dead = Agent::join(&cluster, "web-2", &token);
    let on_dead_host =
        with(on_web("patch", &job.script("0.1", 1)), json!({ "hosts": { "names": ["web-2"] } }));
    let open = run(&cluster.any(), &cluster.any().create_id(&on_dead_host));
    let has_output = |api: &Api| output_lines(api, &open).is_some_and(|lines| !lines.is_empty());
    until("the open attempt has output", || has_output(&cluster.any()));
    dead.kill_with_supervisors();

    let home = tempfile::tempdir().expect("a directory");
    let in_context = |arguments: &[&str]| -> CliOutput {
        let mut command = command(arguments);
        command.env("ESCAPEMENT_CLI_CONFIG", home.path().join("contexts.json"));
        run_to_completion(command, None)
    };
    let token = home.path().join("token").display().to_string();
    fs::write(&token, cluster.mint("ada", "acme", &["admin"])).expect("written");
    let address = format!("http://{}", cluster.addresses().next().expect("a node").1[0]);
    in_context(&["context", "put", "ops", &address, "--token-file", &token]).expect(0);

    for (old, new) in [(1, 2), (2, 3)] {
        let (api, peer) = cluster.join(new);
        let add = ["cluster", "add-node", &new.to_string(), "--api", &api, "--peer", &peer];
        run_cli(&cluster.api(old), &add, None).expect(0);
        run_cli(&cluster.api(old), &["cluster", "promote", &new.to_string()], None).expect(0);
        in_context(&["task", "list", "--context", "ops"]).expect(0);
        until("the agent knows the new node", || {
            fs::read_to_string(agent.data().join("members.json")).is_ok_and(|known| known.contains(&api))
        });

        let removed =
            run_cli(&cluster.api(new), &["cluster", "remove-node", &old.to_string()], None).expect(0);
        assert!(!removed.err.contains("web-1") && removed.err.contains("web-2"), "{removed:?}");
        cluster.kill(old);
        await_files(&cluster.api(new), &first);
        assert!(has_output(&cluster.api(new)));
    }

    assert!(in_context(&["task", "list", "--context", "ops"]).expect(0).out.contains("build"));
    await_status(&cluster.any(), &run(&cluster.any(), &task), "succeeded");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_files_of_a_dead_node_are_served_and_get_a_new_second_copy_after_its_removal() {
    let mut cluster = unencrypted(3);
    let api = cluster.any();
    let id = run(&api, &api.create_id(&with(script("build", &manual(), ""), keeping_file())));
    let worker = worker_of(&await_status(&api, &id, "succeeded")).expect("a node");
    let holders =
        |cluster: &Cluster| ["output", "artifacts"].map(|it| nodes_with(cluster, it, PRINTED).len());
    until("each file is on two nodes", || holders(&cluster) == [2, 2]);

    let other = cluster.follower_except(worker);
    cluster.make_leader(other);
    cluster.kill(worker);
    cluster.running().into_iter().for_each(|node| await_files(&cluster.api(node), &id));

    let removed =
        run_cli(&cluster.api(other), &["cluster", "remove-node", &worker.to_string()], None).expect(0);
    assert!(removed.err.contains("does not respond"), "{removed:?}");
    until("each file is on two nodes again", || holders(&cluster) == [2, 2]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn damaged_output_is_read_and_repaired_from_its_second_copy() {
    let mut cluster = unencrypted(2);
    let api = cluster.any();
    let id = run(&api, &api.create_id(&with(script("build", &manual(), ""), keeping_file())));
    let worker = worker_of(&await_status(&api, &id, "succeeded")).expect("a node");
    until("both nodes have the output", || nodes_with(&cluster, "output", PRINTED).len() == 2);

    cluster.terminate(worker);
    let mut damage = Command::new("find");
    damage.arg(cluster.data(worker).join("output")).args(["-type", "f", "-exec", "sed", "-i"]);
    assert!(damage.args(["s/printed-8/damaged-8/", "{}", "+"]).status().expect("it runs").success());
    assert_eq!(nodes_with(&cluster, "output", PRINTED).len(), 1);
    cluster.restart(worker);
    cluster.await_ready();

    await_files(&cluster.api(worker), &id);
    until("both nodes have the output again", || nodes_with(&cluster, "output", PRINTED).len() == 2);
}

#[test]
#[ignore = "long"]
fn a_rollout_with_if_offline_fail_ends_after_the_timeout_of_a_dead_host() {
    let (_cluster, api, mut agents) = fleet(1);
    let job = CountingJob::new();
    let fields =
        json!({ "timeout": "10s", "lost_after": "5s", "hosts": { "run": "each", "if_offline": "fail" } });
    let id = run(&api, &api.create_id(&with(on_web("patch", &job.script("0.1", 1)), fields)));
    let steps = || api.all(&format!("/api/executions?run_id={id}"));
    let step = eventually("the step exists", || steps().into_iter().find(|step| step["host"] == "web-1"));
    until("its output arrives", || output_lines(&api, &text(&step, "id")).is_some_and(|it| !it.is_empty()));
    agents[0].kill_with_supervisors();

    let step = within(Duration::from_secs(120), "the step has ended", || {
        steps().into_iter().find(|step| step["host"] == "web-1" && step["status"] == "timed_out")
    });
    assert!(step.to_string().contains("the outcome is unknown"), "{step}");
    await_status(&api, &id, "failed");
    assert_eq!(job.starts().len(), 1);
}
