//! What programs and hosts use, alerts on that, and the members of pools.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::agents::{fleet, on_web};
use crate::harness::agent::{CountingJob, listed_agent, output_lines};
use crate::harness::api::{Api, text};
use crate::harness::definitions::{await_status, event_log, execution, manual, run, script};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::wait::{eventually, until};

#[track_caller]
fn cli(api: &Api, line: &str) -> String {
    run_cli(api, &Vec::from_iter(line.split(' ')), None).expect(0).out
}

#[track_caller]
fn await_alert(api: &Api, name: &str) -> String {
    let raised = || api.get(&format!("/api/alerts/{name}"))["raised"].get(0).cloned();
    text(&eventually("the alert is raised", raised), "reason")
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn hosts_and_running_programs_report_what_they_use_outside_the_log() {
    let (_cluster, api, _agents) = fleet(1);
    let job = CountingJob::new();
    let line = format!("held=$(yes | head -c 30000000); {}", job.script("0.1", 1));
    for task in [on_web("on-agent", &line), script("on-node", &manual(), &line)] {
        let id = run(&api, &api.create_id(&task));
        let sampled = eventually("its memory is sampled", || {
            Some(execution(&api, &id)).filter(|it| it["running_memory_bytes"].as_u64() > Some(25_000_000))
        });
        assert!(sampled["running_cpu_seconds"].as_f64() > Some(0.0), "{sampled}");
        assert!(cli(&api, &format!("execution show {id}")).contains("of CPU time so far"));
    }
    job.release();

    let host = listed_agent(&api, "web-1").expect("listed");
    assert!(["load", "memory_free_bytes", "disk_free_bytes"].iter().all(|it| host[it].is_number()), "{host}");
    assert!(!json!(event_log(&api)).to_string().contains("memory_free"));

    cli(&api, "alert put disks --metric host_disk_free --threshold 1000000000000000");
    let reason = await_alert(&api, "disks");
    assert!(reason.starts_with("the free disk space is") && reason.contains("on web-1"), "{reason}");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_run_that_ends_unusually_early_raises_an_alert() {
    let development = Development::start();
    let api = development.api();
    let parameters = json!({ "seconds": { "default": "3" } });
    let task = json!({ "name": "dump", "parameters": parameters, "script": "sleep \"$PARAM_SECONDS\"" });
    let task = api.create_id(&task);
    cli(&api, "alert put early --metric duration --short --min-executions 1 --task dump");
    await_status(&api, &run(&api, &task), "succeeded");

    cli(&api, "task run dump --param seconds=0");
    let reason = await_alert(&api, "early");
    assert!(reason.contains("the duration was") && reason.contains("the baseline is"), "{reason}");
}

#[test]
fn each_run_keeps_one_member_of_a_pool_through_its_steps() {
    let development = Development::start();
    let api = development.api();
    cli(&api, "pool put staging --members staging-1,staging-2");
    let gate = development.scratch_dir().join("gate");
    let task = api.create_id(&json!({
        "name": "test", "overlap": "allow", "resources": { "staging": 1 },
        "env": { "GATE": gate, "TARGET": "https://{{run.member.staging}}" },
        "steps": [
            { "name": "deploy", "script": "echo \"$TARGET\"; until [ -e \"$GATE\" ]; do sleep 0.05; done" },
            { "name": "check", "script": "echo \"https://$ESCAPEMENT_RUN_MEMBER_STAGING\"" },
        ],
    }));
    let runs = [(); 3].map(|()| run(&api, &task));

    let member_of = |id: &str| text(&execution(&api, id)["members"], "staging");
    runs[..2].iter().for_each(|id| drop(await_status(&api, id, "running")));
    let held = BTreeSet::from_iter(runs[..2].iter().map(|id| member_of(id)));
    assert_eq!(held, ["staging-1", "staging-2"].map(String::from).into());
    assert_eq!(api.get("/api/pools/staging")["members_held"][member_of(&runs[0])], runs[0]);
    assert_eq!(execution(&api, &runs[2])["members"], Value::Null);

    std::fs::write(gate, "").expect("written");
    for id in &runs {
        await_status(&api, id, "succeeded");
        let mut steps = api.all(&format!("/api/executions?run_id={id}"));
        steps.retain(|it| it["step"].is_string());
        let printed =
            steps.iter().map(|it| eventually("it has output", || output_lines(&api, &text(it, "id"))?.pop()));
        assert_eq!(Vec::from_iter(printed), vec![format!("https://{}", member_of(id)); 2]);
    }

    let refused = run_cli(&api, &["pool", "put", "staging", "--capacity", "3"], None).expect(1);
    assert!(refused.err.contains("number of its members"), "{refused:?}");

    cli(&api, "pool put a-b --members x");
    let refused = run_cli(&api, &["pool", "put", "a_b", "--members", "y"], None).expect(1);
    assert!(refused.err.contains("share the variable `ESCAPEMENT_RUN_MEMBER_A_B`"), "{refused:?}");
}

#[test]
fn a_call_that_needs_more_shares_keeps_the_member_of_its_caller() {
    let development = Development::start();
    let api = development.api();
    cli(&api, "pool put staging --members a,b,c");
    let script = "test \"$ESCAPEMENT_RUN_MEMBER_STAGING\" = a";
    api.create(&json!({ "name": "load", "resources": { "staging": 2 }, "script": script }));
    let steps = json!([{ "name": "deploy", "script": script }, { "name": "test", "call": "load" }]);
    api.create(&json!({ "name": "release", "resources": { "staging": 1 }, "steps": steps }));

    cli(&api, "task run release --wait");
    assert!(cli(&api, "run show release").contains("staging=a"));
}

#[test]
fn new_members_do_not_end_a_drain() {
    let development = Development::start();
    let api = development.api();
    for (options, capacity) in
        [("--members a,b", 2), ("--members a,b,c", 3), ("--capacity 0", 0), ("--members a,c", 0)]
    {
        cli(&api, &format!("pool put staging {options}"));
        assert_eq!(api.get("/api/pools/staging")["capacity"], capacity, "{options}");
    }
}

#[test]
fn status_warns_of_a_rule_on_hosts_without_any_host() {
    let development = Development::start();
    let api = development.api();
    cli(&api, "alert put memory --metric host_memory_free --threshold 1");
    let status = run_cli(&api, &["status"], None);
    assert!(format!("{status:?}").contains("has no agents: memory"), "{status:?}");
}

#[test]
fn a_retry_that_keeps_a_step_is_refused_while_its_member_is_taken() {
    let development = Development::start();
    let api = development.api();
    let gate = development.scratch_dir().join("gate");
    let steps = json!([
        { "name": "deploy", "env": { "TARGET": "{{run.member.staging}}" }, "script": "echo \"$TARGET\"" },
        { "name": "check", "env": { "GATE": gate }, "script": "test -e \"$GATE\"" },
    ]);
    let file = json!({
        "pools": [{ "name": "staging", "members": ["a", "b"] }],
        "tasks": [
            { "name": "test", "resources": { "staging": 1 }, "steps": steps },
            { "name": "hold", "resources": { "staging": 1 }, "script": "sleep 300" },
        ],
    });
    run_cli(&api, &["apply", "-f", "-"], Some(&file.to_string())).expect(0);
    let start =
        |name: &str| run(&api, &text(&api.get(&format!("/api/scheduled-tasks/by-name/{name}")), "id"));
    let failed = start("test");
    await_status(&api, &failed, "failed");
    let holder = start("hold");
    await_status(&api, &holder, "running");

    let refused = run_cli(&api, &["run", "retry", &failed], None).expect(1);
    assert!(refused.err.contains("have worked on `a`"), "{refused:?}");
    std::fs::write(gate, "").expect("written");
    cli(&api, &format!("run retry {failed} --from deploy"));
    assert_eq!(await_status(&api, &failed, "succeeded")["members"]["staging"], "b");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_forecast_is_replaced_when_its_limit_is_crossed() {
    let development = Development::start();
    let api = development.api();
    let script = "echo \"used=$PARAM_USED\" >> \"$ESCAPEMENT_RESULT_FILE\"";
    api.create(
        &json!({ "name": "usage", "parameters": { "used": { "type": "integer" } }, "script": script }),
    );
    cli(&api, "alert put quota --metric result --pointer /used --above 950 --within 1d --task usage");
    for used in (100..=800).step_by(100) {
        cli(&api, &format!("task run usage --wait --param used={used}"));
    }
    assert!(await_alert(&api, "quota").contains("at this rate it reaches the maximum of 950"));

    cli(&api, "task run usage --wait --param used=990");
    until("the crossing is reported", || await_alert(&api, "quota") == "`/used` was 990; the maximum is 950");
}
