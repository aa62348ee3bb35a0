//! Tenant quotas, as seen by the administrator who sets them and the tenant that reaches them.

use serde_json::json;

use crate::harness::api::{items, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_status, cancel, execution, manual, noop, run, unique, with};
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::until;

#[test]
fn a_tenant_cannot_exceed_its_quota_and_can_read_its_usage() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let theirs = api.with_token(&cluster.mint("bob", "globex", &["admin"]));
    assert!(items(&theirs.get("/api/quotas")).is_empty(), "there is no quota by default");
    let set = ["--tasks", "1", "--fires-per-minute", "2", "--open-executions", "4"];
    let printed = run_cli(&api, &[&["quota", "put", "globex"], &set[..]].concat(), None).expect(0).out;
    assert!(printed.contains("0 of 1") && printed.contains("0 of 2"), "{printed}");

    let task = theirs.create_id(&with(noop("beat", &manual()), json!({ "overlap": "allow" })));
    let refused = theirs.post("/api/scheduled-tasks/", &noop("more", &manual())).expect(422);
    assert_eq!(refused["code"], "quota_reached", "{refused}");
    assert!(text(&refused, "detail").contains("1 of 1 tasks"), "{refused}");
    api.create(&noop("of-another", &manual()));

    let runs: Vec<String> = (0..3).map(|_| run(&theirs, &task)).collect();
    runs[..2].iter().for_each(|id| drop(await_status(&theirs, id, "succeeded")));
    let waiting = execution(&theirs, &runs[2]);
    assert!(text(&waiting, "waiting_for").contains("fires_per_minute"), "{waiting}");
    let quota = items(&theirs.get("/api/quotas")).remove(0);
    let used = json!([1, 2, 1]);
    let found = ["tasks", "fires_this_minute", "open_executions"].map(|name| quota["used"][name].clone());
    assert_eq!(json!(found), used, "{quota}");
    let bounded = theirs.send("PUT", "/api/quotas/globex", &[], Some(r#"{"tasks": 9}"#));
    assert_eq!(bounded.status, 403, "tenants do not set their own");

    run_cli(&api, &["quota", "delete", "globex"], None).expect(0);
    await_status(&theirs, &runs[2], "succeeded");
    assert!(items(&theirs.get("/api/quotas")).is_empty());
    for (bounds, pointer) in [("{}", ""), (r#"{"fires_per_minute": 0}"#, "/fires_per_minute")] {
        let refused = api.send("PUT", "/api/quotas/globex", &[], Some(bounds)).expect(422);
        assert_eq!(refused["errors"][0]["pointer"], pointer, "{refused}");
    }
}

#[test]
fn a_tenant_over_its_storage_quota_cannot_create_tasks_but_existing_ones_run() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let task = api.create_id(&noop("beat", &manual()));
    run_cli(&api, &["quota", "put", "acme", "--stored-bytes", "1"], None).expect(0);
    let id = run(&api, &task);
    await_status(&api, &id, "succeeded");
    crate::harness::wait::until("the events are on the disk", || {
        let refused = api.post("/api/scheduled-tasks/", &noop(&unique("more"), &manual()));
        refused.status == 422
            && refused.body.contains("stored_bytes")
            && refused.body.contains("quota_reached")
    });
    await_status(&api, &run(&api, &task), "succeeded");

    // The refusal is logged under its key, so a repeated request gets it even without the quota.
    let body = noop("keyed", &manual()).to_string();
    let create =
        || api.send("POST", "/api/scheduled-tasks/", &[("Idempotency-Key", "k")], Some(&body)).expect(422);
    let first = create();
    assert_eq!(first["code"], "quota_reached");
    assert_eq!(first["errors"], json!([{ "pointer": "", "detail": first["detail"] }]));
    run_cli(&api, &["quota", "put", "acme", "--stored-bytes", "1GB"], None).expect(0);
    let repeated = create();
    assert_eq!((&repeated["code"], &repeated["errors"]), (&first["code"], &first["errors"]));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_tenant_at_its_memory_limit_is_refused_and_notified_until_its_jobs_end() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let receiver = Target::start();
    let rule = json!({ "channel": { "type": "webhook", "url": receiver.url("/chat") } });
    api.send("PUT", "/api/notifications/team", &[], Some(&rule.to_string())).expect(201);
    let is_notified = |event: &str| receiver.calls().iter().any(|call| call.body.contains(event));
    assert!(api.get("/api/cluster/memory")["cluster_bytes"].is_u64(), "a ready node has a limit");
    run_cli(&api, &["quota", "memory", "--tenant-bytes", "1MiB"], None).expect(0);

    let task = api.create_id(&json!({
        "name": "job", "trigger": manual(), "overlap": "allow", "action": { "type": "queue", "queue": "jobs" },
        "parameters": { "text": { "type": "string" } },
    }));
    let body = json!({ "parameters": { "text": "x".repeat(59_000) } }).to_string();
    let path = format!("/api/scheduled-tasks/{task}/run");
    let start = |key: u32| api.send("POST", &path, &[("Idempotency-Key", &key.to_string())], Some(&body));
    let jobs: Vec<String> = (0..18).map(|key| text(&start(key).json(), "id")).collect();

    assert_eq!(start(18).expect(422)["code"], "quota_reached");
    assert_eq!(text(&start(0).json(), "id"), jobs[0], "a repeated request gets its first response");
    let status = run_cli(&api, &["status", "--output", "json"], None).expect(0).json();
    assert!(status["memory"]["used_bytes"].as_u64() > Some(1 << 20), "{status}");
    assert!(status["cluster"]["warnings"].to_string().contains("quota memory"), "{status}");
    until("the incident opens", || is_notified("MemoryHigh"));

    let theirs = api.with_token(&cluster.mint("bob", "globex", &["admin"]));
    theirs.create(&noop("unaffected", &manual()));
    assert!(!theirs.get("/api/cluster/memory").to_string().contains("acme"));

    jobs.iter().for_each(|job| cancel(&api, job));
    until("the incident ends", || is_notified("MemoryRecovered"));
    assert_eq!(start(18).json()["status"], "queued");
}
