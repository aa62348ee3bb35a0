//! Delegating a job from the command line, and the record of who read its output.

use serde_json::json;

use crate::harness::api::text;
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{event_log, executions, manual, script, with};
use crate::harness::program::run_cli;
use crate::harness::wait::eventually;

#[test]
fn a_colleague_runs_a_granted_job_by_name_and_their_reads_are_recorded() {
    let cluster = Cluster::start(1);
    let admin = cluster.any();
    let grant = ["access", "grant", "key:rita", "--role", "runner", "--label", "job=patch"];
    run_cli(&admin, &grant, None).expect(0);
    let rita = admin.with_token(
        run_cli(&admin, &["token", "create", "--name", "rita", "--no-role"], None).expect(0).out.trim(),
    );
    let fields = json!({ "labels": { "job": "patch" }, "parameters": { "version": { "type": "string" } } });
    let mut task = with(script("patch", &manual(), "echo patched to $VERSION"), fields);
    task["action"]["env"] = json!({ "VERSION": "{{parameters.version}}" });
    let task = admin.create_id(&task);
    admin.create(&script("payroll", &manual(), "true"));

    assert!(!run_cli(&rita, &["task", "list"], None).expect(0).out.contains("payroll"));
    run_cli(&rita, &["task", "run", "patch", "--param", "version=7", "--wait"], None).expect(0);
    for _ in 0..3 {
        assert!(run_cli(&rita, &["logs", "patch"], None).expect(0).out.contains("patched to 7"));
    }
    run_cli(&rita, &["task", "pause", "patch"], None).expect(1);
    let reads = eventually("the reads are recorded", || {
        let reads: Vec<_> =
            event_log(&admin).into_iter().filter(|event| event["type"] == "OutputRead").collect();
        (!reads.is_empty()).then_some(reads)
    });
    let (execution, read) = (text(&executions(&admin, &task)[0], "id"), reads[0].to_string());
    assert!(reads.len() == 1 && read.contains("key:rita") && read.contains(&execution), "{reads:?}");

    let file = run_cli(&admin, &["export", "--all"], None).expect(0).out;
    run_cli(&admin, &["access", "revoke", "key:rita"], None).expect(0);
    run_cli(&rita, &["task", "show", "patch"], None).expect(1);
    run_cli(&admin, &["apply", "-f", "-"], Some(&file)).expect(0);
    run_cli(&rita, &["task", "show", "patch"], None).expect(0);
    for (file, is_kept) in [("pools: []", true), ("grants: []", false)] {
        run_cli(&admin, &["apply", "-f", "-", "--prune-settings"], Some(file)).expect(0);
        assert_eq!(run_cli(&admin, &["access", "list"], None).expect(0).out.contains("key:rita"), is_kept);
    }
}
