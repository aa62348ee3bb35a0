//! Admission and ordering with the real program: pools, limits, circuit breakers, priorities and fair shares.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::breakers::{breaker, breaker_transitions, key_of};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{
    await_status, call, cancel, execution, long, manual, noop, run, unique, with, worker_of,
};
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, queued, succeed};
use crate::harness::metrics::await_metric;
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, millis, until};

#[track_caller]
fn put(api: &Api, path: &str, body: &Value) -> Value {
    let reply = api.send("PUT", path, &[], Some(&body.to_string()));
    assert!([200, 201].contains(&reply.status), "{reply:?}");
    reply.json()
}

fn task_with_breaker(name: &str, url: &str, open_for: &str) -> Value {
    let breaker = json!({ "failure_threshold": 2, "open_for": open_for });
    with(call(name, &manual(), url), json!({ "circuit_breaker": breaker, "overlap": "allow" }))
}

#[test]
fn an_execution_waits_for_an_exhausted_pool_until_a_share_is_released() {
    let development = Development::start();
    let api = development.api();
    run_cli(&api, &["pool", "put", "staging", "--capacity", "1"], None).expect(0);
    let one = api.create_id(&long("one", json!({ "resources": { "staging": 1 } })));
    let two = api.create_id(&long("two", json!({ "resources": { "staging": 1 } })));
    let first = run(&api, &one);
    await_status(&api, &first, "running");
    let second = run(&api, &two);
    assert_eq!(execution(&api, &second)["waiting_for"], "waiting for the pool `staging`");
    let shown = run_cli(&api, &["pool", "show", "staging"], None).expect(0).out;
    assert!(shown.contains(&first) && shown.contains(&second), "{shown}");
    let refused = run_cli(&api, &["pool", "delete", "staging"], None).expect(1).err;
    assert!(refused.contains("is used by 2 tasks"), "{refused}");
    cancel(&api, &first);
    await_status(&api, &second, "running");
    // Deleting a task also releases its shares.
    api.send("DELETE", &format!("/api/scheduled-tasks/{two}"), &[], None).expect(204);
    until("all shares are released", || api.get("/api/pools/staging")["held"] == 0);
    let huge = api.post("/api/scheduled-tasks", &long("huge", json!({ "resources": { "staging": 2 } })));
    assert_eq!(huge.expect(422)["errors"][0]["pointer"], "/resources/staging");
}

#[test]
fn limits_hold_over_labels_tasks_and_the_tenant() {
    let development = Development::start();
    let api = development.api();
    let labelled = api.create_id(&long("labelled", json!({ "labels": { "team": "qa" } })));
    let single = api.create_id(&long("single", json!({ "max_concurrent": 1 })));
    run_cli(&api, &["limit", "put", "label", "team=qa", "--max-concurrent", "1"], None).expect(0);
    let running = [run(&api, &labelled), run(&api, &single)];
    running.iter().for_each(|id| drop(await_status(&api, id, "running")));
    for (task, reason) in [(&labelled, "the label `team=qa`"), (&single, "max_concurrent: 1")] {
        let waits = run(&api, task);
        let message = text(&execution(&api, &waits), "waiting_for");
        assert!(message.contains(reason), "{message}");
    }
    put(&api, "/api/limits/tenant/acme", &json!({ "max_concurrent": 2 }));
    let other = run(&api, &api.create_id(&noop("other", &manual())));
    assert!(text(&execution(&api, &other), "waiting_for").contains("the whole tenant"));
    run_cli(&api, &["limit", "delete", "tenant", "acme"], None).expect(0);
    await_status(&api, &other, "succeeded");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_breaker_opens_blocks_calls_and_closes_after_a_probe() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let failing = api.create_id(&task_with_breaker("failing", &target.url("/status/503"), "2s"));
    let good = api.create_id(&task_with_breaker("good", &target.url("/ok"), "2s"));
    for _ in 0..2 {
        await_status(&api, &run(&api, &failing), "failed");
    }
    let opened = breaker(&api, &target);
    assert_eq!((&opened["state"], &opened["failures"]), (&json!("open"), &json!(2)), "{opened}");
    let waits = run(&api, &good);
    assert!(text(&execution(&api, &waits), "waiting_for").contains("breaker"));
    let done = await_status(&api, &waits, "succeeded");
    assert!(millis(&done["started_at"]) >= millis(&opened["open_until"]), "{done}");
    assert_eq!(done["attempt"], 1, "no attempt was used up");
    assert_eq!(breaker(&api, &target)["state"], "closed");

    assert_eq!(breaker_transitions(&api), ["Opened", "HalfOpened", "Closed"]);
    await_metric(&api, "escapement_breakers{state=\"closed\"} 1");
    // A manually opened breaker stays open.
    run_cli(&api, &["breaker", "open", &key_of(&target)], None).expect(0);
    let waits = run(&api, &good);
    assert_eq!(breaker(&api, &target)["open_until"], Value::Null);
    await_metric(&api, "escapement_breakers{state=\"open\"} 1");
    run_cli(&api, &["breaker", "close", &key_of(&target)], None).expect(0);
    await_status(&api, &waits, "succeeded");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn open_breakers_and_held_shares_survive_a_leader_change() {
    let mut cluster = Cluster::start(3);
    let target = Target::start();
    let api = cluster.any();
    put(&api, "/api/pools/staging", &json!({ "capacity": 2 }));
    let failing = api.create_id(&task_with_breaker("failing", &target.url("/status/503"), "4s"));
    let good = api.create_id(&task_with_breaker("good", &target.url("/ok"), "4s"));
    let fields = json!({ "resources": { "staging": 2 }, "delivery": "at_least_once" });
    let holding = api.create_id(&long("holding", fields));
    let first = run(&api, &holding);
    await_status(&api, &first, "running");
    for _ in 0..2 {
        await_status(&api, &run(&api, &failing), "failed");
    }
    let opened = breaker(&api, &target);
    let waits = run(&api, &good);
    cluster.kill(cluster.leader());
    cluster.leader();
    let api = cluster.any();
    assert_eq!(breaker(&api, &target)["open_until"], opened["open_until"], "the same end");
    let done = await_status(&api, &waits, "succeeded");
    assert!(millis(&done["started_at"]) >= millis(&opened["open_until"]), "{done}");
    until("the running execution holds the pool on any node", || {
        api.get("/api/pools/staging")["held"] == 2 && execution(&api, &first)["status"] == "running"
    });
}

#[test]
fn queued_executions_start_by_priority_which_can_be_changed_manually() {
    let cluster = Cluster::start_with(1, Settings { slots: Some(1), ..Settings::default() });
    let api = cluster.any();
    let blocker = run(&api, &api.create_id(&long("blocker", json!({}))));
    await_status(&api, &blocker, "running");
    let queued: Vec<String> = (0..3)
        .map(|number| {
            run(
                &api,
                &api.create_id(&with(
                    noop(&format!("n{number}"), &manual()),
                    json!({ "priority": 4 + number }),
                )),
            )
        })
        .collect();
    let message = run_cli(&api, &["execution", "priority", &queued[0], "9"], None).expect(0).out;
    assert_eq!(message, format!("execution {} has priority 9 now\n", queued[0]));
    let path = format!("/api/executions/{blocker}");
    api.send("PATCH", &path, &[], Some(r#"{"priority": 1}"#)).expect(409);
    cancel(&api, &blocker);
    let started: Vec<i64> = [&queued[0], &queued[2], &queued[1]]
        .into_iter()
        .map(|id| await_status(&api, id, "succeeded")["log_index"].as_i64().map(|_| id))
        .map(|id| {
            let events = items(&api.get("/api/audit/events?limit=1000"));
            let of =
                |event: &&Value| event["type"] == "TaskStarted" && event["data"]["execution_id"] == json!(id);
            events.iter().find(of).and_then(|event| event["seq"].as_i64()).expect("it was granted")
        })
        .collect();
    assert!(started.is_sorted(), "{started:?}");
}

#[test]
fn a_queue_is_paused_and_resumed_on_the_command_line() {
    let development = Development::start();
    let api = development.api();
    let message = run_cli(&api, &["queue", "pause", "ios"], None).expect(0).out;
    assert_eq!(message, "queue ios is paused: 0 queued, 0 running\n");
    let listed = run_cli(&api, &["queue", "list"], None).expect(0).out;
    assert!(listed.contains("drained"), "{listed}");
    run_cli(&api, &["queue", "resume", "ios"], None).expect(0);
    eventually("no queue is listed", || items(&api.get("/api/queues")).is_empty().then_some(()));
}

#[test]
fn a_breaker_that_one_tenant_opened_holds_up_no_other() {
    let cluster = Cluster::start(1);
    let target = Target::start();
    let acme = cluster.any();
    let rival = acme.with_token(&cluster.mint("bob", "rival", &["admin"]));
    let begin = |api: &Api, path: &str| {
        run(api, &api.create_id(&task_with_breaker(&unique("calls"), &target.url(path), "1h")))
    };
    for _ in 0..2 {
        await_status(&acme, &begin(&acme, "/status/503"), "failed");
    }
    assert_eq!(breaker(&acme, &target)["state"], "open");
    let waits = begin(&acme, "/ok");
    let message = text(&execution(&acme, &waits), "waiting_for");
    assert!(message.contains("breaker"), "{message}");
    let theirs = breaker(&rival, &target);
    assert_eq!((&theirs["state"], &theirs["failures"]), (&json!("closed"), &json!(0)), "{theirs}");
    await_status(&rival, &begin(&rival, "/ok"), "succeeded");
    // Neither the other tenant's success nor its manual close affects this breaker.
    run_cli(&rival, &["breaker", "close", &key_of(&target)], None).expect(0);
    assert_eq!(breaker(&acme, &target)["state"], "open");
    assert_eq!((&execution(&acme, &waits)["attempt"], target.calls_to("/ok").len()), (&json!(0), 1));
    run_cli(&acme, &["breaker", "close", &key_of(&target)], None).expect(0);
    await_status(&acme, &waits, "succeeded");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn pool_shares_are_released_when_their_node_dies() {
    let mut cluster = Cluster::start(3);
    let api = cluster.any();
    put(&api, "/api/pools/staging", &json!({ "capacity": 1 }));
    let claim = json!({ "resources": { "staging": 1 }, "delivery": "at_most_once" });
    let task = api.create_id(&long("holds", claim));
    let holds = run(&api, &task);
    let holder = worker_of(&await_status(&api, &holds, "running")).expect("a node");
    let waits = run(&api, &task);
    assert_eq!(execution(&api, &waits)["waiting_for"], "waiting for the pool `staging`");
    cluster.kill(holder);
    cluster.leader();
    let api = cluster.any();
    let lost = await_status(&api, &holds, "lost");
    assert_eq!(worker_of(&lost), Some(holder), "{lost}");
    let next = worker_of(&await_status(&api, &waits, "running")).expect("a node");
    assert_ne!(next, holder);
    let pool = api.get("/api/pools/staging");
    assert_eq!((&pool["held"], &pool["held_by"][0]["execution_id"]), (&json!(1), &json!(waits)), "{pool}");
}

#[test]
fn manual_changes_are_audited_with_their_author() {
    let cluster = Cluster::start(1);
    let api = cluster.any().with_token(&cluster.mint("olga", "acme", &["admin"]));
    let waits = run(&api, &api.create_id(&queued("suite", "android")));
    let prioritise = format!("execution priority {waits} 9");
    let manual_changes = [
        ("pool put staging --capacity 4", "PoolPut"),
        ("pool delete staging", "PoolDeleted"),
        ("limit put label team=qa --max-concurrent 5", "LimitPut"),
        ("limit delete label team=qa", "LimitDeleted"),
        ("queue pause ios", "QueuePaused"),
        ("queue resume ios", "QueueResumed"),
        (prioritise.as_str(), "TaskPriorityChanged"),
        ("breaker open http:runner.example", "BreakerOpened"),
        ("breaker close http:runner.example", "BreakerClosed"),
    ];
    for (command, _) in manual_changes {
        run_cli(&api, &command.split(' ').collect::<Vec<_>>(), None).expect(0);
    }
    let events = items(&api.get("/api/audit/events?limit=1000"));
    let by = events.iter().map(|event| (text(event, "type"), text(event, "actor")));
    let aside = ["CommandAnswered", "TaskCreated", "TaskScheduled", "PreviousValueKept", "WaitNoted"];
    let by: Vec<(String, String)> = by.filter(|(name, _)| !aside.contains(&name.as_str())).collect();
    assert_eq!(by, manual_changes.map(|(_, name)| (name.to_owned(), "olga".to_owned())));
    let changed =
        events.iter().find(|event| event["type"] == "TaskPriorityChanged").expect("the event exists");
    assert_eq!((&changed["data"]["execution_id"], &changed["data"]["priority"]), (&json!(waits), &json!(9)));
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn rates_of_limits_and_keys_delay_long_polls_and_survive_an_export() {
    let development = Development::start();
    let api = development.api();
    run_cli(&api, &["limit", "put", "label", "api=mail", "--rate", "1/500ms"], None).expect(0);
    assert_eq!(api.get("/api/limits/label/api=mail")["max_concurrent"], 1_000_000);
    let fields = json!({ "labels": { "api": "mail" }, "parameters": { "to": { "type": "string" } },
                         "per_key": { "parameter": "to", "max_concurrent": 1, "rate": "1/h" } });
    let start = format!("/api/scheduled-tasks/{}/run", api.create_id(&with(queued("mail", "mail"), fields)));
    let mail = |to: &str| text(&api.post(&start, &json!({ "parameters": { "to": to } })).expect(202), "id");
    let [ann, again, bob] = ["ann", "ann", "bob"].map(mail);
    let leased = [&ann, &bob].map(|id| {
        let mut leased = lease(&api, "mail", &json!({ "worker": "w", "max": 5, "wait": "20s" }));
        assert_eq!((leased.len(), &text(&leased[0], "id")), (1, id));
        leased.remove(0)
    });
    let reason = || text(&execution(&api, &again), "waiting_for");
    assert!(reason().contains("per_key.max_concurrent: 1"), "{}", reason());
    let [first, second] = leased.map(|leased| millis(&succeed(&api, &leased)["started_at"]));
    assert!((500..10_000).contains(&(second - first)), "the poll ends after one period: {first}, {second}");
    assert!(reason().contains("per_key.rate: 1/h"), "{}", reason());
    let exported = run_cli(&api, &["export", "--all"], None).expect(0).out;
    assert!(exported.contains("1/h") && !exported.contains("1000000"), "{exported}");
    put(&api, "/api/limits/label/api=mail", &json!({ "rate": "9/s" }));
    run_cli(&api, &["apply", "-f", "-"], Some(&exported)).expect(0);
    assert_eq!(api.get("/api/limits/label/api=mail")["rate"], "1/500ms");
}
