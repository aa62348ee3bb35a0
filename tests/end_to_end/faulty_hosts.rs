//! Real agents that are cloned, moved, rebooted, reverted, frozen, dead, or unable to write.

use std::fs;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::agents::{fleet, on_web, start_counting};
use crate::harness::agent::{CountingJob, listed_agent, output_lines};
use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_status, every_second, execution, executions, manual, run, with};
use crate::harness::notice::skip;
use crate::harness::program::{escapement, is_process_alive, prefixed, run_cli};
use crate::harness::target::Target;
use crate::harness::wait::{eventually, until, within};

/// Receives the default events.
pub(crate) fn notified(api: &Api) -> Target {
    let receiver = Target::start();
    let rule = json!({ "channel": { "type": "webhook", "url": receiver.url("/chat") } }).to_string();
    api.send("PUT", "/api/notifications/team", &[], Some(&rule)).expect(201);
    receiver
}

#[track_caller]
pub(crate) fn await_message(receiver: &Target, event: &str) -> String {
    eventually(event, || receiver.calls().into_iter().map(|call| call.body).find(|body| body.contains(event)))
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_copy_of_a_running_agent_is_refused_and_reported() {
    let (cluster, api, agents) = fleet(1);
    let (receiver, job, copy) = (notified(&api), CountingJob::new(), cluster.scratch_dir().join("copy"));
    let id = start_counting(&api, &job);
    // The agent renames files meanwhile, at which `cp` fails.
    until("the directory is copied", || {
        Command::new("cp").arg("-aT").args([&agents[0].data(), &copy]).status().unwrap().success()
    });
    let (_, [address, _]) = cluster.addresses().next().expect("a node");
    let (address, copy) = (format!("http://{address}"), copy.display().to_string());
    let refused =
        escapement(&["agent", "run", "--address", &address, "--allow", "/bin/sh", "--data", &copy]).expect(1);
    let original = agents[0].data().display().to_string();
    assert!(refused.err.contains("already runs as") && refused.err.contains(&original), "{refused:?}");
    let message = await_message(&receiver, "AgentDuplicated");
    assert!(message.contains(&original) && message.contains(&copy), "{message}");
    job.release();
    job.assert_ran_once(&api, &await_status(&api, &id, "succeeded"));
}

#[test]
fn an_attempt_that_a_reverted_host_does_not_know_is_lost_and_never_sent_again() {
    let (cluster, api, mut agents) = fleet(1);
    let job = CountingJob::new();
    let task = with(on_web("once", &job.script("0.1", 1)), json!({ "delivery": "at_most_once" }));
    let id = run(&api, &api.create_id(&task));
    job.await_progress();
    agents[0].kill_with_supervisors();
    for attempt in fs::read_dir(agents[0].data().join("attempts")).unwrap().flatten() {
        fs::remove_file(attempt.path().join("entry")).unwrap();
    }
    agents[0].restart_as(&cluster, |command| command);
    await_status(&api, &id, "lost");
    assert_eq!(job.starts().len(), 1);
}

#[test]
fn a_job_keeps_its_outcome_when_the_data_directory_is_moved_or_restored() {
    let (cluster, api, mut agents) = fleet(1);
    let agent = &mut agents[0];
    let parent = agent.data().with_file_name("");
    let shell = |line| {
        assert!(Command::new("sh").args(["-ec", line]).current_dir(&parent).status().unwrap().success())
    };
    shell("mkdir backup backup/attempts; cp -a data/agent.key backup");

    // The link lets the harness start the agent, whose supervisors know only the real path.
    for (number, (change, restarts, ends_first)) in [
        ("rm -r data/*; cp -a backup/* data", true, false),
        ("rm -r data/*; cp -a backup/* data", true, true),
        ("mv data old; cp -a backup data", false, false),
        ("mv data first; ln -s first data", true, false),
        ("mv first second; ln -sfn second data", true, true),
        ("cp -a second third; rm -r second; ln -sfn third data", true, true),
        ("mv third fourth", false, false),
    ]
    .into_iter()
    .enumerate()
    {
        let job = CountingJob::new();
        let id = run(&api, &api.create_id(&on_web(&format!("job-{number}"), &job.script("0.05", 1))));
        job.await_progress();
        if restarts {
            agent.process.terminate(Duration::from_secs(60));
        }
        shell(change);
        if ends_first {
            job.release();
            until("the job ends", || !is_process_alive(job.starts()[0]));
        }
        if restarts {
            agent.restart_as(&cluster, |command| command);
        }
        if !ends_first {
            let printed = job.printed().len();
            until(change, || output_lines(&api, &id).is_some_and(|lines| lines.len() > printed));
            job.release();
        }
        job.assert_ran_once(&api, &await_status(&api, &id, "succeeded"));
    }
}

#[test]
fn a_restore_keeps_the_outcome_of_a_job_that_ended_while_its_agent_was_stopped() {
    let (cluster, api, mut agents) = fleet(1);
    let job = CountingJob::new();
    let id = start_counting(&api, &job);
    agents[0].process.terminate(Duration::from_secs(60));
    job.release();

    let attempts = fs::read_dir(agents[0].data().join("attempts")).unwrap();
    let attempt = attempts.flatten().map(|entry| entry.path()).find(|path| path.is_dir()).unwrap();
    until("the end is stored", || attempt.join("artifacts.final").exists());
    fs::remove_dir_all(attempt).unwrap();

    agents[0].restart_as(&cluster, |command| command);
    job.assert_ran_once(&api, &await_status(&api, &id, "succeeded"));
}

#[test]
fn a_restore_keeps_an_outcome_that_the_running_agent_has_not_read_yet() {
    let (_cluster, api, agents) = fleet(1);
    let job = CountingJob::new();
    let id = start_counting(&api, &job);
    until("the agent has output", || output_lines(&api, &id).is_some_and(|lines| !lines.is_empty()));
    let attempts = fs::read_dir(agents[0].data().join("attempts")).unwrap();
    let attempt = attempts.flatten().map(|entry| entry.path()).find(|path| path.is_dir()).unwrap();
    let entry: Value = serde_json::from_slice(&fs::read(attempt.join("entry")).unwrap()).unwrap();
    let supervisor = entry["supervisor"]["pid"].to_string().parse().unwrap();

    kill_process(agents[0].process.pid(), Signal::STOP).unwrap();
    job.release();
    until("the supervisor exits", || !is_process_alive(supervisor));
    fs::remove_dir_all(attempt).unwrap();

    kill_process(agents[0].process.pid(), Signal::CONT).unwrap();
    job.assert_ran_once(&api, &await_status(&api, &id, "succeeded"));
}

#[test]
fn a_step_that_reboots_succeeds_only_with_a_new_boot_id_and_is_not_repeated() {
    let (cluster, api, mut agents) = fleet(1);
    let boot = cluster.scratch_dir().join("boot_id");
    let mount = format!("mount --bind {} /proc/sys/kernel/random/boot_id && exec \"$@\"", boot.display());
    let words = ["unshare", "--mount", "sh", "-c", &mount, "sh"];
    fs::write(&boot, "").unwrap();
    if !prefixed(&words, &Command::new("true")).status().is_ok_and(|status| status.success()) {
        return skip("this machine does not allow mounting a file over the boot id");
    }

    let start = |name: &str, line: &str, timeout: &str| {
        let steps = json!([
            { "name": "reboot", "reboots": true, "timeout": timeout, "action": on_web("", line)["action"] },
            { "name": "check", "action": on_web("", "true")["action"] },
        ]);
        let hosts = json!({ "names": ["web-1"], "if_offline": "fail" });
        run(
            &api,
            &api.create_id(&json!({ "name": name, "trigger": manual(), "hosts": hosts, "steps": steps })),
        )
    };
    let step_of = |run: &str| {
        eventually("the step opens", || {
            let steps = items(&api.get(&format!("/api/executions?run_id={run}")));
            steps.iter().find(|step| step["step"] == "reboot").map(|step| text(step, "id"))
        })
    };
    let await_program = |step: &str| {
        until("the host awaits its reboot", || {
            api.send("GET", &format!("/api/executions/{step}/logs"), &[], None)
                .body
                .contains("waiting for the host")
        })
    };

    for (status, line, timeout) in
        [("failed", "exit 3", "1h"), ("timed_out", "true", "1s"), ("cancelled", "true", "1h")]
    {
        let id = start(status, line, timeout);
        if status == "cancelled" {
            await_program(&step_of(&id));
            run_cli(&api, &["execution", "cancel", &id], None).expect(0);
        }
        assert!(await_status(&api, &step_of(&id), status)["attempts"][1].is_null());
    }

    for name in ["exits", "is-killed"] {
        let job = CountingJob::new();
        let id = start(name, &job.script("0.05", 1), "1h");
        job.await_progress();
        if name == "exits" {
            job.release();
            await_program(&step_of(&id));
        }
        agents[0].process.terminate(Duration::from_secs(60));
        agents[0].kill_with_supervisors();
        assert_eq!(execution(&api, &step_of(&id))["status"], "running");

        fs::write(&boot, name).unwrap();
        agents[0].restart_as(&cluster, |command| prefixed(&words, &command));
        await_status(&api, &id, "succeeded");
        assert_eq!(job.starts().len(), 1);
    }
}

#[test]
fn a_host_that_cannot_write_gets_no_work_until_it_can() {
    let (_cluster, api, agents) = fleet(1);
    let (receiver, journal) = (notified(&api), agents[0].data().join("attempts"));
    // Permissions would not stop root.
    fs::remove_dir(&journal).unwrap();
    fs::write(&journal, "").unwrap();
    let id = run(&api, &api.create_id(&on_web("waits", "true")));
    assert!(await_message(&receiver, "AgentBlocked").contains("cannot write to"));
    assert!(listed_agent(&api, "web-1").expect("listed")["problems"]["blocked"].is_string());
    await_status(&api, &id, "queued");
    fs::remove_file(&journal).unwrap();
    fs::create_dir(&journal).unwrap();
    await_status(&api, &id, "succeeded");
    await_message(&receiver, "AgentUnblocked");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_dead_host_holds_up_no_other_and_its_attempt_can_be_ended() {
    let (_cluster, api, mut agents) = fleet(2);
    let job = CountingJob::new();
    let line = format!("[ \"$1\" = web-2 ] || {{ {}; }}", job.script("0.1", 1));
    let action =
        json!({ "type": "process", "program": "/bin/sh", "args": ["-c", line, "sh", "{{matrix.host}}"] });
    let fields = json!({ "trigger": every_second(), "action": action, "hosts": { "run": "each" } });
    let task = api.create_id(&with(on_web("beat", ""), fields));
    job.await_progress();
    agents[0].process.kill();
    let succeeded = || executions(&api, &task).iter().filter(|run| run["status"] == "succeeded").count();
    let before = succeeded();
    until("the other host keeps its schedule", || succeeded() >= before + 3);
    let first = text(executions(&api, &task).iter().min_by_key(|run| text(run, "id")).expect("a run"), "id");
    let steps = items(&api.get(&format!("/api/executions?run_id={first}")));
    let stuck = text(
        steps.iter().find(|step| step["status"] == "running" && step["host"] == "web-1").expect("open"),
        "id",
    );
    run_cli(&api, &["execution", "cancel", &stuck, "--force"], None).expect(0);
    assert_eq!(execution(&api, &stuck)["status"], "cancelled");
    assert_eq!(job.starts().len(), 1);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_dead_host_holds_up_a_workflow_in_batches_only_for_lost_after() {
    let (_cluster, api, mut agents) = fleet(2);
    let job = CountingJob::new();
    let line = format!("[ \"$1\" = web-2 ] || {{ {}; }}", job.script("0.1", 1));
    let action =
        json!({ "type": "process", "program": "/bin/sh", "args": ["-c", line, "sh", "{{matrix.host}}"] });
    let task = api.create_id(&json!({
        "name": "rollout",
        "trigger": every_second(),
        "hosts": { "run": "each", "batch": [1], "order": "by_step", "stop_after_failures": 2 },
        "lost_after": "5s",
        "steps": { "patch": { "action": action }, "check": { "needs": ["patch"], "action": action } },
    }));
    job.await_progress();
    agents[0].process.kill();
    let failed = || executions(&api, &task).into_iter().filter(|run| run["status"] == "failed");
    until("two runs have given up on the dead host", || failed().count() >= 2);
    let first = text(&failed().min_by_key(|run| text(run, "id")).expect("a run"), "id");
    let hosts = items(&api.get(&format!("/api/executions?run_id={first}")));
    let status = |host: &str| hosts.iter().find(|step| step["host"] == host).map(|step| text(step, "status"));
    assert_eq!([status("web-1"), status("web-2")], [Some("lost".into()), Some("succeeded".into())]);
}

#[test]
#[ignore = "long"]
fn the_cluster_ends_an_attempt_whose_supervisor_is_frozen() {
    let (_cluster, api, agents) = fleet(1);
    let job = CountingJob::new();
    let id =
        run(&api, &api.create_id(&with(on_web("stuck", &job.script("0.1", 1)), json!({ "timeout": "5s" }))));
    job.await_progress();
    let attempt =
        fs::read_dir(agents[0].data().join("attempts")).unwrap().flatten().next().expect("an attempt");
    let entry: Value = serde_json::from_slice(&fs::read(attempt.path().join("entry")).unwrap()).unwrap();
    let supervisor = entry["supervisor"]["pid"].as_i64().and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
    kill_process(supervisor.expect("a process"), Signal::STOP).unwrap();
    within(Duration::from_secs(90), "it times out", || {
        (execution(&api, &id)["status"] == "timed_out").then_some(())
    });
    assert!(!is_process_alive(job.starts()[0]));
}
