//! The CLI as a new user meets it, and its errors when the cluster is unavailable.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::api::{Api, items};
use crate::harness::cluster::Cluster;
use crate::harness::development::Development;
use crate::harness::program::{CliOutput, command, escapement, run_cli, run_to_completion};
use crate::harness::wait::until;

/// A node times out a request after 5 s, so a command that ends sooner did not wait for that.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);

fn run_line(api: &Api, line: &str) -> CliOutput {
    run_cli(api, &line.split(' ').collect::<Vec<_>>(), None)
}

/// Runs a command that must fail before the node's timeout, and returns its standard error.
#[track_caller]
fn fails_fast(api: &Api, line: &str) -> String {
    let started = Instant::now();
    let stderr = run_line(api, line).expect(1).err;
    assert!(started.elapsed() < NODE_TIMEOUT, "{:?}: {stderr}", started.elapsed());
    stderr
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn without_quorum_commands_name_the_missing_nodes() {
    let mut cluster = Cluster::start(3);
    cluster.make_leader(3);
    [1, 2].into_iter().for_each(|id| cluster.kill(id));
    let api = cluster.api(3);
    let missing = "no quorum: nodes 1 and 2 are unreachable";
    let status = run_line(&api, "cluster status").expect(0).out;
    assert!(status.starts_with(missing), "{status}");
    let stderr = fails_fast(&api, "task create a --queue q");
    assert!(stderr.contains(missing) && stderr.contains("outcome is unknown"), "{stderr}");
    assert!(!stderr.contains("nothing was done"), "{stderr}");
    let stderr = fails_fast(&api, "task list");
    assert!(stderr.contains(missing) && !stderr.contains("outcome"), "{stderr}");
}

#[test]
fn a_command_outlasts_an_election() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let api = cluster.api(cluster.follower());
    cluster.kill(leader);
    run_line(&api, "task create a --queue q").expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_node_that_removed_itself_reports_it_to_every_command() {
    let cluster = Cluster::start(3);
    let api = cluster.api(1);
    run_line(&api, "cluster remove-node 1").expect(0);
    let removed = "node 1 is no longer a member of the cluster";
    for line in ["task create a --queue q", "task list"] {
        let stderr = fails_fast(&api, line);
        assert!(stderr.contains(removed) && stderr.contains("--address: 127.0.0.1:"), "{stderr}");
    }
    let status = run_line(&api, "cluster status").expect(0).out;
    assert!(status.starts_with(removed) && status.contains("stop it, and use 127.0.0.1:"), "{status}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_removed_node_reports_its_removal_under_a_new_leader_and_after_a_restart() {
    let mut cluster = Cluster::start(3);
    cluster.make_leader(2);
    run_line(&cluster.api(2), "cluster remove-node 1").expect(0);
    run_line(&cluster.api(2), "cluster transfer-leadership 3").expect(0);
    let removed = "node 1 is no longer a member of the cluster";
    assert!(fails_fast(&cluster.api(1), "task list").contains(removed));
    cluster.kill(1);
    cluster.restart(1);
    until("the restarted node still reports its removal", || {
        run_line(&cluster.api(1), "cluster status").out.starts_with(removed)
    });
}

#[test]
fn the_cli_accepts_task_names_and_common_command_aliases() {
    let development = Development::start();
    let api = development.api();
    let out = |line: &str| run_line(&api, line).expect(0).out;
    out("task create first --at +2h --queue q");
    out("task create second --after first --queue q");
    for line in ["task show second", "task list", "task list --name second", "get", "get tasks"] {
        assert!(out(line).contains("after first (all_succeeded)"), "{line}");
    }
    assert!(out("audit export --format jsonl --task first --from -2h").contains("TaskCreated"));
    out("pool put staging --capacity 1");
    assert_eq!([out("pool ls -q"), out("get pools -q")], ["staging\n", "staging\n"]);
    out("task create pools --queue q");
    assert!(out("get pools").contains("manual"), "a task of that name comes first");
    out("pool rm staging");
    assert!(run_line(&api, "secret get a").expect(2).err.contains("put, scope, list, delete"));
    assert_eq!(out("cluster status -q"), "1\n");

    for option in [["create", "--after"], ["list", "--task"]] {
        let group = if option[0] == "create" { "task" } else { "execution" };
        let mut shell = command(&["--", "escapement", group, option[0], option[1], "fi"]);
        shell.env("COMPLETE", "fish").env("ESCAPEMENT_ADDRESS", api.address.to_string());
        shell.env("ESCAPEMENT_TOKEN", api.token.clone().expect("a token"));
        assert_eq!(run_to_completion(shell, None).out.trim(), "first");
    }
}

#[test]
fn a_second_crontab_leaves_the_jobs_of_the_first_alone() {
    let development = Development::start();
    let api = development.api();
    let import = |text: &str, flags: &[&str], code| {
        run_cli(&api, &[&["import", "crontab", "-", "--apply"], flags].concat(), Some(text)).expect(code).err
    };
    let one = "0 1 * * * /bin/echo one\n";
    let two = "0 5 * * * /bin/echo two\n61 * * * * /bin/bad\n";
    import(one, &[], 0);
    let stderr = import(two, &[], 1);
    assert!(stderr.contains("beside the task `echo`") && stderr.contains("--prefix"), "{stderr}");

    let prefix = ["--prefix", "second-"];
    let stderr = import(two, &prefix, 0);
    assert!(stderr.contains("crontab:2: not imported"), "{stderr}");
    import(one, &[], 0);
    import(two, &prefix, 0);
    let tasks = items(&api.get("/api/scheduled-tasks/"));
    let found: Vec<_> = tasks.iter().map(|task| json!([task["name"], task["version"]])).collect();
    assert_eq!(found, [json!(["echo", 1]), json!(["second-echo", 1])]);
}

#[test]
fn an_example_in_the_help_stays_on_one_line() {
    let example = "  escapement task create nightly --cron '0 2 * * *' --timezone Europe/Berlin -- /usr/local/bin/backup --all";
    for arguments in [["help", "task", "create"], ["task", "create", "-h"]] {
        let help = escapement(&arguments).expect(0).out;
        assert!(help.lines().any(|line| line == example), "{help}");
    }
}
