//! Executes the runbooks in `docs` exactly as they are written.

use std::fs;
use std::path::Path;

use serde_json::json;

use crate::harness::breakers::key_of;
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{await_status, call, long, manual, noop, run, script, with};
use crate::harness::program::run_cli;
use crate::harness::runbook::follow_runbook;
use crate::harness::target::Target;

/// Three nodes, with node 1 as the leader.
#[track_caller]
fn cluster() -> Cluster {
    let cluster = Cluster::start(3);
    cluster.make_leader(1);
    cluster
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_node_that_is_down_is_started_or_replaced() {
    let mut cluster = cluster();
    cluster.kill(2);
    follow_runbook("operations/node-down.md", "A node is down", &mut cluster, &[]);
    follow_runbook("operations/node-down.md", "Start the node", &mut cluster, &[]);
    cluster.kill(2);
    follow_runbook("operations/node-down.md", "Replace the node", &mut cluster, &[]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_lost_quorum_is_restored() {
    let mut cluster = cluster();
    [1, 2].into_iter().for_each(|id| cluster.kill(id));
    follow_runbook("operations/no-leader.md", "No leader or lost quorum", &mut cluster, &[]);
    follow_runbook("operations/no-leader.md", "Start a stopped node", &mut cluster, &[]);
    cluster.kill(1);
    follow_runbook("operations/no-leader.md", "Recover from the last copy", &mut cluster, &[]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn leadership_is_transferred_and_nodes_are_reconfigured_moved_and_upgraded() {
    let mut cluster = cluster();
    follow_runbook("operations/slow-disk.md", "A disk is slow", &mut cluster, &[]);
    cluster.make_leader(1);
    follow_runbook("operations/leader-changes.md", "The leader changes frequently", &mut cluster, &[]);
    follow_runbook("operations/upgrading.md", "Rolling upgrade", &mut cluster, &[]);
    cluster.make_leader(1);
    follow_runbook("operations/moving.md", "Moving to other machines", &mut cluster, &[]);
    cluster.relocate(2);
    follow_runbook("operations/moving.md", "Start the node on the new machine", &mut cluster, &[]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_backup_is_restored() {
    let mut cluster = cluster();
    cluster.any().create(&noop("nightly", &manual()));
    let file = cluster.scratch_dir().join("monday.escapement").display().to_string();
    run_cli(&cluster.any(), &["backup", "create", &file], None).expect(0);
    follow_runbook("operations/restore.md", "Restoring a backup", &mut cluster, &[]);
}

#[test]
fn waiting_failing_and_late_executions_are_diagnosed() {
    let settings = Settings { slots: Some(1), ..Settings::default() };
    let mut cluster = Cluster::start_with(1, settings);
    let target = Target::start();
    let api = cluster.any();
    let failing = script("nightly", &json!({ "type": "cron", "expression": "0 2 * * *" }), "exit 3");
    let nightly = api.create_id(&failing);
    await_status(&api, &run(&api, &nightly), "failed");
    follow_runbook("operations/fires-late.md", "Tasks fire late", &mut cluster, &[]);
    follow_runbook("operations/executions-fail.md", "Many executions fail", &mut cluster, &[]);

    let rule = json!({ "circuit_breaker": { "failure_threshold": 1, "open_for": "1h" } });
    let calls = api.create_id(&with(call("calls", &manual(), &target.url("/status/503")), rule));
    await_status(&api, &run(&api, &calls), "failed");
    let key = key_of(&target);
    let words = [("http:runner.example", key.as_str())];
    follow_runbook("operations/breakers-open.md", "A circuit breaker is open", &mut cluster, &words);

    let busy = run(&api, &api.create_id(&long("busy", json!({}))));
    await_status(&api, &busy, "running");
    run(&api, &nightly);
    follow_runbook("operations/queue-waits.md", "Executions stay queued", &mut cluster, &[]);
}

#[test]
fn a_failing_destination_is_found_and_corrected() {
    const PAGE: &str = "operations/notifications-fail.md";
    let mut cluster = Cluster::start(1);
    let target = Target::start();
    crate::destinations::fail_to_deliver(&cluster.any(), &target);
    follow_runbook(PAGE, "Notifications cannot be delivered", &mut cluster, &[]);
    crate::destinations::repair(&cluster.any(), &target);
    follow_runbook(PAGE, "Check the delivery", &mut cluster, &[]);
}

#[test]
fn a_certificate_is_renewed() {
    let mut cluster = Cluster::start_with(2, Settings::slow_elections());
    let file = cluster.configuration().display().to_string();
    run_cli(&cluster.any(), &["cluster", "certificates", "--config", &file], None).expect(0);
    let certificate = cluster.scratch_dir().join("tls/node-2.pem");
    let before = fs::read(&certificate).expect("made");
    let place = cluster.scratch_dir().display().to_string();
    let words = [("/etc/escapement/tls", &*format!("{place}/tls"))];
    follow_runbook("operations/certificate-expired.md", "A certificate has expired", &mut cluster, &words);
    assert_ne!(fs::read(&certificate).expect("renewed"), before);
}

/// Every alert links to a runbook, and every runbook is listed in the overview table.
#[test]
fn every_alert_has_a_runbook() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let rules = fs::read_to_string(root.join("packaging/prometheus/rules.yaml")).expect("readable");
    let table = fs::read_to_string(root.join("docs/operations/README.md")).expect("readable");
    let alerts: Vec<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    let pages: Vec<&str> =
        rules.lines().filter_map(|line| line.trim().strip_prefix("runbook: docs/")).collect();
    assert_eq!((alerts.len(), alerts.is_empty()), (pages.len(), false));
    for (alert, page) in alerts.iter().zip(pages) {
        let text = fs::read_to_string(root.join("docs").join(page)).expect(page);
        assert!(text.contains(&format!("`{alert}`")), "{page} names {alert}");
        assert!(
            table.contains(&format!("({})", page.trim_start_matches("operations/")))
                && table.contains(&format!("`{alert}`")),
            "{alert}"
        );
    }
}
