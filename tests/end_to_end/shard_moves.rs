//! Moves of a tenant between two clusters, and the list and deletion of tenants across them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Stdio;

use escapement_base::timestamp::Timestamp;
use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{
    await_count, await_pid_and_token, await_status, call, cancel, event_log, execution, manual, noop,
    reporting_script, run, script, with,
};
use crate::harness::external_worker::queued;
use crate::harness::program::{CliOutput, command_to, escapement, is_process_alive, run_cli};
use crate::harness::shards::{EAST, Shards, WEST, await_phase, move_tenant, start_move};
use crate::harness::target::{Call, Target};
use crate::harness::wait::{eventually, instant_in, now_ms, until};
use crate::retention::{SHORT_RETENTION, prune_events};

/// Runs the CLI, and asserts its exit code and a part of its output.
#[track_caller]
fn cli(api: &Api, line: &str, code: i32, expected: &str) -> CliOutput {
    let output = run_cli(api, &Vec::from_iter(line.split(' ')), None).expect(code);
    assert!(output.out.contains(expected) || output.err.contains(expected), "{expected}: {output:?}");
    output
}

#[track_caller]
fn listed(api: &Api, tenant: &str) -> Value {
    let mut found = items(&api.get(&format!("/api/tenants?name={tenant}")));
    assert!(found.len() <= 1, "{found:?}");
    found.pop().unwrap_or_default()
}

/// Counts the calls of tasks that each fire every second. No two have the same scheduled time.
struct Witness {
    target: Target,
    spacing_ms: usize,
    from: i64,
}

fn scheduled_at(call: &Call) -> i64 {
    Timestamp::parse(call.header("Escapement-Scheduled-At")).expect("a time").0
}

impl Witness {
    fn start(api: &Api, per_second: usize) -> Self {
        let target = Target::start();
        let spacing_ms = 1_000 / per_second;
        let tasks = (0..1_000).step_by(spacing_ms).map(|offset| {
            let trigger =
                json!({ "type": "interval", "every": "1s", "anchor": Timestamp(offset).to_string() });
            let task = call(&format!("tick-{offset}"), &trigger, &target.url(&format!("/ok/{offset}")));
            with(task, json!({ "overlap": "allow" }))
        });
        let created = api.post("/api/scheduled-tasks/bulk", &tasks.collect());
        assert!(created.status < 300, "{}", created.body);
        Self { target, spacing_ms, from: (now_ms() / 1_000 + 1) * 1_000 }
    }

    /// Waits for every occurrence up to a second from now, and returns all calls.
    #[track_caller]
    fn await_all(&self) -> Vec<Call> {
        let end = now_ms().max(self.from) + 1_000;
        let mut missing: BTreeSet<i64> = (self.from..end).step_by(self.spacing_ms).collect();
        let mut calls = Vec::new();
        until("no occurrence is lost", || {
            for call in self.target.calls_after(calls.len()) {
                missing.remove(&scheduled_at(&call));
                calls.push(call);
            }
            missing.is_empty()
        });
        calls
    }
}

/// A program that runs until a file appears.
struct Program {
    execution: String,
    pid: u32,
    token: u64,
    gate: PathBuf,
}

impl Program {
    fn start(cluster: &Cluster, name: &str) -> Self {
        let directory = cluster.scratch_dir().join(name);
        fs::create_dir(&directory).expect("created");
        let gate = directory.join("gate");
        let wait = format!(
            "while [ -d {} ] && [ ! -e {} ]; do sleep 0.1; done",
            directory.display(),
            gate.display()
        );
        let api = cluster.any();
        let task = api.create_id(&script(name, &manual(), &reporting_script(&directory, &wait)));
        let execution = run(&api, &task);
        let (pid, token) = await_pid_and_token(&directory, 1);
        Self { execution, pid, token, gate }
    }
}

#[test]
#[ignore = "long"]
fn a_tenant_that_fires_200_times_a_second_moves_there_and_back_with_none_lost_or_doubled() {
    // A busy node that lost its lease would repeat its attempts, with or without a move.
    let variables = vec![("ESCAPEMENT__EXECUTION__LEASE", "30s")];
    let shards = Shards::start_with(1, Settings { variables, ..Settings::slow_elections() }, "");
    let api = shards.east.any();
    let witness = Witness::start(&api, 200);
    let mut calls = witness.await_all();
    for to in [WEST, EAST] {
        let highest = calls.iter().map(Call::fencing).max();
        cli(&api, &format!("tenant move acme --to {to}"), 0, &format!("moved tenant acme to {to}"));
        let moved_at = now_ms();
        calls = witness.await_all();
        let lowest = calls.iter().filter(|call| scheduled_at(call) > moved_at).map(Call::fencing).min();
        assert!(lowest > highest, "tokens grow: {lowest:?} after {highest:?}");
    }
    assert_eq!(BTreeSet::from_iter(calls.iter().map(scheduled_at)).len(), calls.len(), "none is doubled");
    assert_eq!(BTreeSet::from_iter(calls.iter().map(Call::fencing)).len(), calls.len(), "tokens differ");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn programs_on_the_source_finish_or_are_cancelled_through_a_target_that_crashes() {
    let mut shards = Shards::start(1);
    let [east, west] = [shards.east.any(), shards.west.any()];
    let [finishing, cancelled] = ["finishing", "cancelled"].map(|name| Program::start(&shards.east, name));
    cli(&west, "tenant move acme --to west --no-wait", 0, "moving tenant acme to west");
    for api in [&east, &west] {
        assert_eq!(await_phase(api, "acme", "draining")["attempts_on_source"], 2);
        cli(api, "tenant move acme --abort", 1, "can only be completed");
        cli(api, "tenant move acme --to east", 1, "has not ended");
        cli(api, "tenant delete acme --yes", 1, "has not ended");
    }
    cancel(&west, &cancelled.execution);
    assert!(!is_process_alive(cancelled.pid) && is_process_alive(finishing.pid));

    shards.west.kill(1);
    fs::write(&finishing.gate, "").expect("written");
    until("the program ends", || east.get("/api/tenants/acme/move")["attempts_on_source"] == 0);
    shards.east.kill(1);
    shards.launch();
    cli(&east, "tenant move acme --to west", 0, "west");
    let attempts = await_status(&west, &finishing.execution, "succeeded")["attempts"].take();
    assert!(attempts[1].is_null(), "{attempts}");
    let mut events = event_log(&west).into_iter().map(|mut event| event["data"].take());
    let end = events.rfind(|data| data["execution_id"] == finishing.execution).expect("an event");
    assert_eq!(end["ended"]["fencing_token"], finishing.token, "{end}");
}

#[test]
fn secrets_timers_and_an_open_workflow_arrive_and_both_audit_logs_verify() {
    let mut shards = Shards::start(1);
    let [east, west] = [shards.east.any(), shards.west.any()];
    let target = Target::start();
    east.send("PUT", "/api/secrets/token", &[], Some(r#"{"value": "hunter2"}"#)).expect(201);
    let action = json!({ "type": "http", "method": "GET", "url": target.url("/ok"), "headers": { "Key": "{{secrets.token}}" } });
    let deploy = json!({ "needs": ["approve"], "action": action });
    let steps = json!({ "approve": { "approval": { "role": "operator" } }, "deploy": deploy });
    let release =
        run(&east, &east.create_id(&json!({ "name": "release", "trigger": manual(), "steps": steps })));
    let approval = eventually("an approval waits", || items(&east.get("/api/approvals")).pop());
    let remind = east.create_id(&noop("remind", &json!({ "type": "timer" })));
    // The pause holds the timer back until the tenant has arrived.
    cli(&east, "task pause remind", 0, "");
    let timer = json!({ "at": instant_in(0) }).to_string();
    east.send("PUT", &format!("/api/scheduled-tasks/{remind}/timers/due"), &[], Some(&timer)).expect(201);
    let checkpoint = shards.east.scratch_dir().join("checkpoint.json");
    fs::write(&checkpoint, cli(&east, "audit checkpoint --tenant acme", 0, "").out).expect("written");

    let line = format!("tenant move acme --to http://{}", west.address);
    cli(&east, &line, 0, "moved tenant acme to west");
    for api in [&east, &west] {
        cli(api, &line, 0, "already on west");
        let tenant = listed(api, "acme");
        assert!(tenant["shard"] == WEST && tenant["copies_on"] == json!([EAST]), "{tenant}");
        assert_eq!([&tenant["load"]["tasks"], &tenant["load"]["timers"]], [2, 1]);
    }
    cli(&west, "task resume remind", 0, "");
    assert_eq!(await_count(&west, &remind, "succeeded", 1)[0]["timer_key"], "due");
    let bob = west.with_token(&shards.west.mint("bob", "acme", &["operator"]));
    bob.post(&format!("/api/executions/{}/approve", text(&approval, "id")), &json!({})).expect(200);
    await_status(&west, &release, "succeeded");
    assert_eq!(target.calls()[0].header("Key"), "hunter2");

    for (api, next) in [(&west, EAST), (&east, WEST)] {
        let verify = format!("audit verify --checkpoint {}", checkpoint.display());
        cli(api, &verify, 0, "1 of the checkpoint's 1");
        cli(api, "audit replay", 0, "acme");
        move_tenant(api, "acme", next);
    }
    for cluster in [&mut shards.east, &mut shards.west] {
        assert_eq!(cluster.terminate(1), Some(0));
        for verb in ["verify", "replay"] {
            escapement(&["audit", verb, "--data", &cluster.data(1).display().to_string()]).expect(0);
        }
    }
}

#[test]
#[ignore = "long"]
fn a_move_and_the_command_that_follows_it_survive_the_loss_of_the_leader() {
    let mut shards = Shards::start_with(3, Settings::slow_elections(), "");
    let leader = shards.east.leader();
    let api = shards.east.api(leader);
    let witness = Witness::start(&api, 5);
    // The move cannot end before the kill while its target is down.
    (1..=3).for_each(|id| shards.west.kill(id));
    let log = shards.east.scratch_dir().join("move.log");
    let printed = || fs::read_to_string(&log).expect("readable");
    let mut command = command_to(&api, &["tenant", "move", "acme", "--to", WEST]);
    command.stdout(Stdio::null()).stderr(File::create(&log).expect("created"));
    let mut child = command.spawn().expect("started");
    until("the command names the obstacle", || printed().contains("waiting: shard `west`"));
    shards.east.kill(leader);
    shards.west.launch_stopped();
    assert!(child.wait().expect("it ends").success(), "{}", printed());
    shards.launch();
    assert_eq!(listed(&api, "acme")["shard"], WEST);

    // An attempt on the killed node may be repeated, but only within its execution.
    let mut keys = BTreeMap::new();
    for call in witness.await_all() {
        assert_eq!(*keys.entry(scheduled_at(&call)).or_insert_with(|| call.key()), call.key());
    }
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_aborted_move_leaves_the_tenant_working_and_a_lost_source_can_be_abandoned() {
    let mut shards = Shards::start(1);
    let [east, west] = [shards.east.any(), shards.west.any()];
    let program = Program::start(&shards.east, "long");
    cli(&west, "tenant move acme --abort", 1, "no move is in progress");
    cli(&west, "tenant move acme --to north", 1, "the shards are west, east");
    cli(&west, "tenant move nobody --to west", 1, "no such tenant");
    shards.west.kill(1);
    std::thread::scope(|scope| {
        scope
            .spawn(|| cli(&east, "tenant move acme --to west", 1, "is on east, not on west: aborted by ann"));
        await_phase(&east, "acme", "copying");
        cli(&east, "tenant move acme --abort", 0, "aborted");
    });
    await_status(&east, &run(&east, &east.create_id(&noop("after", &manual()))), "succeeded");

    shards.launch();
    start_move(&west, "acme", WEST);
    assert_eq!(await_phase(&west, "acme", "draining")["epoch"], 2);
    shards.east.kill(1);
    cli(&west, "tenant move acme --abandon-source", 0, "ended");
    assert_eq!(listed(&west, "acme")["phase"], "completed");
    assert_eq!(execution(&west, &program.execution)["attempts"][0]["outcome"], "lost");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_target_refuses_a_tenant_whose_handover_waits_for_an_attempt_on_a_node_host() {
    let shards = Shards::start(1);
    let [east, west] = [shards.east.any(), shards.west.any()];
    let task = call("pinned", &manual(), &Target::start().url("/held/0"));
    let pinned = run(&east, &east.create_id(&with(task, json!({ "hosts": { "names": ["node-1"] } }))));
    await_status(&east, &pinned, "running");
    start_move(&east, "acme", WEST);
    until("the history is copied", || await_phase(&west, "acme", "copying")["copied_events"] != 0);
    assert!(text(&await_phase(&west, "acme", "copying"), "problem").contains(&pinned));
    cli(&west, "tenant list", 0, "copying to west");
    cli(&west, "tenant move acme --abort", 0, "aborted");
    assert_eq!(await_phase(&east, "acme", "aborted")["problem"], "aborted by ann");
    assert_eq!(listed(&east, "acme")["copies_on"], json!([]));
    cancel(&east, &pinned);
    move_tenant(&west, "acme", WEST);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_deletion_respects_legal_holds_and_reaches_the_copies_on_other_shards() {
    let mut shards = Shards::start(1);
    let [east, west] = [shards.east.any(), shards.west.any()];
    east.create(&noop("stays", &manual()));
    let theirs = east.with_token(&shards.east.mint("bob", "globex", &["admin"]));
    theirs.send("PUT", "/api/legal-holds/case", &[], Some(r#"{"reason": "a lawsuit"}"#)).expect(201);
    move_tenant(&east, "globex", WEST);
    assert!(!east.get("/api/quotas").to_string().contains("$copy"));
    cli(&east, "tenant delete globex --yes", 1, "case");
    assert_eq!(listed(&east, "globex")["copies_on"], json!([EAST]));
    theirs.send("DELETE", "/api/legal-holds/case", &[], None).expect(204);

    shards.west.kill(1);
    assert!(cli(&east, "tenant list", 0, "shard west is unreachable").out.contains("unknown"));
    shards.launch();
    shards.await_linked();
    shards.east.kill(1);
    cli(&west, "tenant delete globex --yes", 1, "deleted on shard `west`, but its data may remain on `east`");
    shards.launch();
    shards.await_linked();
    assert_eq!(listed(&west, "globex")["phase"], "deleted");
    cli(&west, "tenant delete globex --yes", 0, "deleted tenant globex");
    assert_eq!(listed(&east, "globex"), Value::Null);
    east.send("DELETE", "/api/tenants/globex", &[], None).expect(404);
    cli(&east, "tenant move globex --to west", 1, "no such tenant");
}

#[test]
fn a_cluster_without_shards_lists_its_tenants_and_moves_none() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    await_status(&api, &run(&api, &api.create_id(&noop("once", &manual()))), "succeeded");
    let tenant = listed(&api, "acme");
    assert_eq!([&tenant["shard"], &tenant["phase"]], ["end-to-end", "unmoved"]);
    assert!(matches!(tenant["load"]["fires_per_hour"].as_u64(), Some(2..=4)), "{tenant}");
    cli(&api, "tenant list", 0, "acme");
    cli(&api, "tenant move acme --to west", 1, "add [shards]");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn an_open_or_held_execution_whose_events_were_pruned_survives_a_crash_and_prevents_a_move() {
    let mut shards =
        Shards::start_with(1, Settings { variables: SHORT_RETENTION.to_vec(), ..Settings::default() }, "");
    let east = shards.east.any();
    let old = run(&east, &east.create_id(&queued("old", "suites")));
    prune_events(&east);
    shards.east.kill(1);
    shards.launch();
    assert_eq!(execution(&east, &old)["status"], "queued");
    cli(&east, "tenant move acme --to west", 1, &format!("execution {old} is open"));
    east.send("PUT", "/api/legal-holds/case", &[], Some(r#"{"reason": "a lawsuit"}"#)).expect(201);
    cancel(&east, &old);
    cli(&east, "tenant move acme --to west", 1, &format!("`case` covers execution {old}"));
    east.send("DELETE", "/api/legal-holds/case", &[], None).expect(204);
    cli(&east, "tenant move acme --to west", 0, "moved tenant acme to west");
    cli(&shards.west.any(), "audit verify", 0, "intact");
}

#[test]
fn a_reload_keeps_a_master_key_that_another_shard_uses_and_reports_a_new_link_key() {
    let shards = Shards::start(1);
    let east = shards.east.any();
    let write = |cluster: &Cluster, name, text: &str| {
        fs::write(cluster.scratch_dir().join(name), text).expect("written")
    };
    let old = fs::read_to_string(shards.east.scratch_dir().join("master.key")).expect("readable");
    let new = "ab".repeat(32);
    write(&shards.east, "master.key", &format!("{new}\n{old}"));
    cli(&east, "config reload", 0, "master_key_file");
    write(&shards.east, "master.key", &new);
    cli(&east, "config reload", 1, "shard `west` still uses it");

    write(&shards.west, "link.key", &new);
    assert_eq!(
        cli(&shards.west.any(), "--output json config reload", 0, "").json()["needs_restart"],
        json!(["shards.key_file"])
    );
}
