//! Offline schedules: a real agent runs lent occurrences while its cluster is down.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::faulty_hosts::{await_message, notified};
use crate::harness::agent::{Agent, join_token, output_lines};
use crate::harness::api::{Api, items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{executions, script, with};
use crate::harness::program::run_cli;
use crate::harness::wait::{instant_in, now_ms, until};

/// The execution of each start, by the job's own record.
fn starts(file: &Path) -> Vec<String> {
    fs::read_to_string(file).unwrap_or_default().lines().map(str::to_owned).collect()
}

#[track_caller]
fn await_starts(file: &Path, more: usize) {
    let goal = starts(file).len() + more;
    until("the job starts again", || starts(file).len() >= goal);
}

#[track_caller]
fn loan(api: &Api, task: &str) -> Value {
    api.get(&format!("/api/scheduled-tasks/{task}"))["loan"].clone()
}

#[test]
fn lent_occurrences_run_once_without_the_cluster_and_are_reported_later() {
    let mut cluster = Cluster::start(1);
    let (api, from) = (cluster.any(), instant_in(0));
    let mut agent = Agent::join(&cluster, "web-1", &join_token(&api));
    let file = cluster.scratch_dir().join("starts");
    let line = format!("echo $ESCAPEMENT_EXECUTION_ID | tee -a {}", file.display());
    let fields = json!({
        "hosts": { "names": ["web-1"] },
        "offline": "10m",
        "overlap": "allow",
        "retry": { "max_attempts": 1 },
    });
    let trigger = json!({ "type": "interval", "every": "1s" });
    let task = api.create_id(&with(script("tick", &trigger, &line), fields));
    until("the host has its loan", || !agent.files_containing("tee -a").is_empty());
    await_starts(&file, 1);

    cluster.kill(1);
    await_starts(&file, 2);
    agent.process.kill();
    agent.restart_as(&cluster, |command| command);
    await_starts(&file, 2);
    let offline_start = starts(&file).pop().expect("started");
    cluster.restart(1);
    cluster.await_ready();

    let to = instant_in(0);
    run_cli(&api, &["task", "pause", &task], None).expect(0);
    until("the loan is returned", || loan(&api, &task).is_null());
    let rows = || items(&api.get(&format!("/api/executions?task_id={task}&limit=500")));
    until("every start has its result", || {
        let ended = rows().into_iter().filter(|row| row["status"] == "succeeded");
        ended.map(|row| text(&row, "id")).collect::<BTreeSet<_>>() == starts(&file).into_iter().collect()
    });
    let started = starts(&file);
    assert_eq!(started.len(), started.iter().collect::<BTreeSet<_>>().len(), "{started:?}");
    assert_eq!(output_lines(&api, &offline_start), Some(vec![offline_start]));
    run_cli(&api, &["audit", "fires", "--from", &from, "--to", &to, "--task", &task], None).expect(0);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_occurrence_that_the_host_missed_is_notified() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let mut agent = Agent::join(&cluster, "web-1", &join_token(&api));
    let receiver = notified(&api);
    let fields = json!({
        "hosts": { "names": ["web-1"] },
        "offline": "10m",
        "misfire": { "policy": "skip", "grace": "2s" },
        "retry": { "max_attempts": 1 },
    });
    let trigger = json!({ "type": "interval", "every": "1s" });
    api.create(&with(script("tick", &trigger, "echo lent; false"), fields));
    until("the host has its loan", || !agent.files_containing("echo lent").is_empty());

    agent.process.kill();
    let too_late = now_ms() + 3_500;
    until("the grace period of an occurrence has passed", || now_ms() > too_late);
    agent.restart_as(&cluster, |command| command);
    await_message(&receiver, "TaskMissed");
}

/// Kills the cluster and then the agent, after starts that the first has and has not recorded. `revert` gets a copy of the
/// ledger from before those starts, and the ledger. Returns the file of starts.
fn revert_host(cluster: &mut Cluster, revert: fn(&Path, &Path)) -> (Agent, PathBuf) {
    let api = cluster.any();
    let mut agent = Agent::join(cluster, "web-1", &join_token(&api));
    let (file, snapshot) = (cluster.scratch_dir().join("starts"), cluster.scratch_dir().join("snapshot"));
    let line = format!("echo $ESCAPEMENT_EXECUTION_ID | tee -a {}", file.display());
    let fields = json!({
        "hosts": { "names": ["web-1"] },
        "offline": "10m",
        "overlap": "allow",
        "misfire": { "policy": "run_all" },
        "retry": { "max_attempts": 1 },
    });
    let task =
        api.create_id(&with(script("tick", &json!({ "type": "interval", "every": "1s" }), &line), fields));
    until("the host has its loan", || !agent.files_containing("tee -a").is_empty());
    let ledger = agent.data().join("loans");
    // A temporary file can vanish during a copy.
    until("the ledger is copied", || {
        Command::new("cp").arg("-aT").args([&ledger, &snapshot]).status().expect("started").success()
    });
    await_starts(&file, 2);
    let last = starts(&file).pop().expect("started");
    until("the start is reported", || executions(&api, &task).iter().any(|row| row["id"] == last));
    cluster.kill(1);
    await_starts(&file, 2);
    agent.process.kill();
    revert(&snapshot, &ledger);
    agent.restart_as(cluster, |command| command);
    (agent, file)
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_host_whose_ledger_is_deleted_or_a_copy_repeats_no_occurrence() {
    let delete: fn(&Path, &Path) = |_, ledger| fs::remove_dir_all(ledger).expect("removed");
    let replace: fn(&Path, &Path) = |snapshot, ledger| {
        fs::remove_dir_all(ledger).and_then(|()| fs::rename(snapshot, ledger)).expect("replaced");
    };
    for revert in [delete, replace] {
        let mut cluster = Cluster::start(1);
        let (_agent, file) = revert_host(&mut cluster, revert);
        cluster.restart(1);
        await_starts(&file, 3);
        let started = starts(&file);
        assert_eq!(started.len(), started.iter().collect::<BTreeSet<_>>().len(), "{started:?}");
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn repetitions_by_a_host_that_was_reverted_in_place_open_an_incident() {
    let mut cluster = Cluster::start(1);
    let receiver = notified(&cluster.any());
    let (_agent, file) = revert_host(&mut cluster, |snapshot, ledger| {
        for file in fs::read_dir(snapshot).expect("listed").flatten() {
            fs::copy(file.path(), ledger.join(file.file_name())).expect("copied");
        }
    });
    await_starts(&file, 2);
    cluster.restart(1);
    assert!(await_message(&receiver, "AgentDuplicated").contains("may have run twice"));
}
