//! External workers lease from queues through any node, and an expired lease goes to the next worker.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::cluster::{Cluster, Settings};
use crate::harness::definitions::{
    await_status, call, cancel, event_log, execution, manual, refused_tokens, run, script, with,
};
use crate::harness::description::UNKNOWN_ID;
use crate::harness::development::Development;
use crate::harness::external_worker::{lease, path, queued, reports, succeed};
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, millis, now_ms, until};

fn fencing(execution: &Value) -> u64 {
    text(execution, "lease_token")
        .parse()
        .expect("the token is a number, although the API does not promise that")
}

#[test]
fn a_worker_waits_is_woken_works_and_reports() {
    let development = Development::start();
    let api = development.api();
    let task = api.create_id(&queued("suite-7", "suites"));
    let waits = {
        let api = api.clone();
        thread::spawn(move || lease(&api, "suites", &json!({ "worker": "runner-1", "wait": "30s" })))
    };
    let id = run(&api, &task);
    let leased = waits.join().expect("the worker got a response");
    assert_eq!((leased.len(), text(&leased[0], "id")), (1, id.clone()));
    let mine = &leased[0];
    assert_eq!((&mine["payload"], &mine["status"]), (&json!({ "suite": "suite-7" }), &json!("running")));
    let beat = api.post(&path(mine, "heartbeat"), &json!({ "lease_token": mine["lease_token"] })).expect(200);
    assert!(millis(&beat["lease_until"]) >= millis(&mine["lease_until"]), "{beat}");
    let progress = json!({ "lease_token": mine["lease_token"], "percent": 66, "message": "2 of 3" });
    api.post(&path(mine, "progress"), &progress).expect(200);
    assert_eq!(execution(&api, &id)["progress"], json!({ "percent": 66, "message": "2 of 3" }));
    let holder = items(&api.get("/api/workers")).into_iter().find(|worker| worker["id"] == "runner-1");
    assert_eq!(holder.expect("it has something")["holds"][0]["execution_id"], json!(id));
    assert_eq!(succeed(&api, mine)["result"], json!({ "passed": 3 }));
    let again = json!({ "lease_token": mine["lease_token"], "outcome": "failed" });
    assert_eq!(api.post(&path(mine, "complete"), &again).status, 409, "it has ended");
    let events = items(&api.get(&format!("/api/scheduled-tasks/{task}/events")));
    let types: Vec<&str> = events.iter().filter_map(|event| event["type"].as_str()).collect();
    assert_eq!(types, ["TaskCreated", "TaskScheduled", "TaskStarted", "TaskProgress", "TaskCompleted"]);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_waiting_worker_leases_a_job_in_the_entry_that_starts_it() {
    let development = Development::start();
    let api = development.api();
    let task = api.create_id(&with(queued("job", "suites"), json!({ "overlap": "allow" })));
    // On a busy machine, the worker's request may come too late.
    until("a start and its lease share an entry", || {
        let id = thread::scope(|scope| {
            scope
                .spawn(|| succeed(&api, &lease(&api, "suites", &json!({ "worker": "w", "wait": "30s" }))[0]));
            thread::sleep(Duration::from_millis(50));
            run(&api, &task)
        });
        let events = event_log(&api).into_iter().filter(|event| event["data"]["execution_id"] == id);
        let entries: Vec<_> = events.map(|event| event["log_index"].as_u64().expect("an index")).collect();
        entries[0] == entries[1]
    });
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_silent_worker_loses_its_attempt_to_the_next_under_a_higher_token() {
    let development = Development::start();
    let api = development.api();
    let request = |worker: &str| json!({ "worker": worker, "lease": "1s", "wait": "20s" });
    let often = api.create_id(&queued("often", "flaky"));
    let id = run(&api, &often);
    let first = lease(&api, "flaky", &request("dies")).remove(0);
    let second = lease(&api, "flaky", &with(request("lives"), json!({ "lease": "5m" }))).remove(0);
    assert_eq!(text(&second, "id"), id);
    assert!(fencing(&second) > fencing(&first));
    let late = millis(&second["attempts"][1]["started_at"]) - millis(&first["lease_until"]);
    assert!((0..=1_000).contains(&late), "it was granted {late} ms after the end of the first lease");
    let late = json!({ "lease_token": first["lease_token"], "outcome": "succeeded" });
    assert_eq!(api.post(&path(&first, "complete"), &late).status, 409);
    succeed(&api, &second);
    assert_eq!(api.post(&path(&first, "complete"), &late).status, 409);
    assert_eq!(refused_tokens(&api, &id), [fencing(&first); 2], "while another has it, and after the end");
    let ended = await_status(&api, &id, "succeeded");
    let outcomes: Vec<&Value> =
        ended["attempts"].as_array().expect("a list").iter().map(|attempt| &attempt["outcome"]).collect();
    assert_eq!(outcomes, ["lost", "succeeded"]);

    let once = with(queued("once", "flaky"), json!({ "delivery": "at_most_once" }));
    let id = run(&api, &api.create_id(&once));
    lease(&api, "flaky", &request("dies"));
    let lost = await_status(&api, &id, "lost");
    assert!(text(&lost, "reason").contains("before the lease expired"), "{lost}");
    assert_eq!(lease(&api, "flaky", &json!({ "worker": "lives" })).len(), 0, "never a second attempt");
}

/// Even the attempt's real token is rejected if a node runs the attempt.
#[test]
fn reports_on_queued_node_run_and_unknown_executions_are_rejected() {
    let development = Development::start();
    let api = development.api();
    let waits = run(&api, &api.create_id(&queued("waits", "suites")));
    let token_file = development.scratch_dir().join("token");
    let write_token =
        format!("echo $ESCAPEMENT_FENCING_TOKEN > {0}.new; mv {0}.new {0}", token_file.display());
    let works = script("works", &manual(), &format!("{write_token}; exec sleep 600"));
    let works = run(&api, &api.create_id(&works));
    let token = eventually("the program writes its token", || std::fs::read_to_string(&token_file).ok());
    let token = token.trim();
    assert!(token.parse::<u64>().is_ok(), "{token}");
    let known = [&waits, &works].map(|id| execution(&api, id));
    assert_eq!((&known[0]["status"], &known[1]["status"]), (&json!("queued"), &json!("running")));
    let guesses = ["0", "1", "999999", "18446744073709551616", "-1", "", "rubbish", token];
    for id in [&waits, &works] {
        for guess in guesses {
            for (what, report) in reports(&json!(guess)) {
                let refused = api.post(&format!("/api/executions/{id}/{what}"), &report);
                assert_eq!(refused.status, 409, "{what} of {id} under {guess}: {}", refused.body);
            }
        }
        assert_eq!(
            refused_tokens(&api, id).len(),
            2 * guesses.len(),
            "rejected reports that would have changed the state are recorded"
        );
    }
    assert_eq!([&waits, &works].map(|id| execution(&api, id)), known);
    for (what, report) in reports(&json!(token)) {
        let refused = api.post(&format!("/api/executions/{UNKNOWN_ID}/{what}"), &report);
        assert_eq!(refused.status, 404, "{what}: {}", refused.body);
        let refused = api.anonymous().post(&format!("/api/executions/{works}/{what}"), &report);
        assert_eq!(refused.status, 401, "{what}: {}", refused.body);
    }
    let mine = lease(&api, "suites", &json!({ "worker": "w" })).remove(0);
    assert_eq!((text(&mine, "id"), &mine["attempt"]), (waits, &json!(1)));
    cancel(&api, &works);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_worker_that_waits_is_listed_by_every_node_until_it_leaves() {
    let cluster = Cluster::start_with(3, Settings::slow_elections());
    let waits = {
        let api = cluster.api(1);
        thread::spawn(move || lease(&api, "suites", &json!({ "worker": "idle", "wait": "60s" })))
    };
    let listed = |node: u64| {
        let workers = items(&cluster.api(node).get("/api/workers"));
        let running =
            workers.iter().filter(|worker| worker["id"] == "idle").map(|worker| worker["running"].clone());
        running.collect::<Vec<_>>()
    };
    until("each node lists it", || (1..=3).all(|node| listed(node) == [0]));
    let api = cluster.api(2);
    run(&api, &api.create_id(&queued("suite", "suites")));
    let leased = waits.join().expect("the worker got a response").remove(0);
    assert_eq!((1..=3).map(listed).collect::<Vec<_>>(), [[1]; 3]);
    succeed(&api, &leased);
    assert!((1..=3).all(|node| listed(node).is_empty()), "the worker no longer polls");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_waiting_worker_is_not_starved_of_a_pool_by_nodes() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    run_cli(&api, &["pool", "put", "staging", "--capacity", "1"], None).expect(0);
    let shared = json!({ "resources": { "staging": 1 }, "overlap": "allow" });
    let busy = api.create_id(&with(call("busy", &manual(), &target.url("/slow/500")), shared.clone()));
    let suite = api.create_id(&with(with(queued("suite", "ios"), shared), json!({ "priority": 9 })));
    let waits = {
        let api = api.clone();
        thread::spawn(move || lease(&api, "ios", &json!({ "worker": "w", "wait": "30s" })))
    };
    until("a worker waits", || items(&api.get("/api/workers")).iter().any(|one| one["id"] == "w"));
    let before: Vec<String> = (0..40).map(|_| run(&api, &busy)).collect();
    let id = run(&api, &suite);
    let leased = waits.join().expect("the worker got a response");
    assert_eq!(leased.iter().map(|leased| text(leased, "id")).collect::<Vec<_>>(), [id]);
    let left = before.iter().filter(|id| execution(&api, id)["status"] == "queued").count();
    assert!(left >= 20, "{left} executions for nodes are still queued");
    let events = items(&api.get("/api/audit/events?limit=1000"));
    assert!(events.iter().any(|event| event["type"] == "QueueAttended" && event["data"]["queue"] == "ios"));
}

/// Forty executions, four workers on two nodes, and the leader dies while they work. Each execution is
/// completed once, by its lease holder.
#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn leases_outlive_the_leader_that_granted_them() {
    let mut cluster = Cluster::start(3);
    let leader = cluster.leader();
    let followers: Vec<u64> = cluster.running().into_iter().filter(|id| *id != leader).collect();
    let api = cluster.api(followers[0]);
    let task = api.create_id(&queued("suite", "suites"));
    for _ in 0..40 {
        run(&api, &task);
    }
    let request_for =
        |worker: usize| json!({ "worker": format!("w{worker}"), "max": 5, "lease": "30s", "wait": "1s" });
    let mut held: Vec<(Api, Value)> = Vec::new();
    for worker in 0..4 {
        let api = cluster.api(followers[worker % 2]);
        held.extend(
            lease(&api, "suites", &request_for(worker)).into_iter().map(|execution| (api.clone(), execution)),
        );
    }
    assert_eq!(held.len(), 20);
    cluster.kill(leader);
    until("a new leader receives heartbeats", || {
        held.iter().all(|(api, mine)| {
            let body = json!({ "lease_token": mine["lease_token"] }).to_string();
            let beat = api.try_send("POST", &path(mine, "heartbeat"), &[], Some(&body));
            beat.is_ok_and(|beat| beat.status == 200)
        })
    });
    for (api, mine) in &held {
        succeed(api, mine);
    }
    let mut completed: BTreeSet<String> = held.iter().map(|(_, mine)| text(mine, "id")).collect();
    assert_eq!(completed.len(), 20, "no two workers share an execution");
    eventually("the remaining executions are completed", || {
        for mine in lease(&api, "suites", &request_for(9)) {
            succeed(&api, &mine);
            assert!(completed.insert(text(&mine, "id")), "it was completed before");
        }
        (completed.len() == 40).then_some(())
    });
    let counts = api.get("/api/executions/status");
    assert_eq!(counts["counts"]["succeeded"], 40, "{counts}");
}

/// A waiting worker is woken by anything that unblocks an execution, not only by a new one.
#[test]
fn a_waiting_worker_is_woken_when_its_queue_is_resumed_or_a_pool_share_is_released() {
    let development = Development::start();
    let api = development.api();
    api.send("PUT", "/api/pools/devices", &[], Some(r#"{"capacity": 1}"#)).expect(201);
    let task = api.create_id(&with(queued("suite", "suites"), json!({ "resources": { "devices": 1 } })));
    api.post("/api/queues/suites/pause", &Value::Null).expect(200);
    let first = run(&api, &task);
    let second = run(&api, &task);
    assert!(lease(&api, "suites", &json!({ "worker": "w0" })).is_empty(), "a paused queue leases nothing");
    assert!(text(&execution(&api, &first), "waiting_for").contains("to be resumed"));
    let wait = |worker: &'static str| {
        let api = api.clone();
        thread::spawn(move || lease(&api, "suites", &json!({ "worker": worker, "max": 5, "wait": "60s" })))
    };
    let waits = wait("w1");
    let started_ms = now_ms();
    api.post("/api/queues/suites/resume", &Value::Null).expect(200);
    let leased = waits.join().expect("the worker got a response");
    assert_eq!((leased.len(), text(&leased[0], "id")), (1, first), "one device, one suite");
    assert_eq!(api.get("/api/pools/devices")["held"], 1);
    assert_eq!(execution(&api, &second)["waiting_for"], "waiting for the pool `devices`");
    let waits = wait("w2");
    succeed(&api, &leased[0]);
    let leased = waits.join().expect("the worker got a response");
    assert_eq!((leased.len(), text(&leased[0], "id")), (1, second));
    assert!(now_ms() - started_ms < 30_000, "no lease request waited until its timeout");
    api.post("/api/queues/suites/pause", &Value::Null).expect(200);
    let queue = api.get("/api/queues/suites");
    assert_eq!(
        (&queue["running"], &queue["drained"]),
        (&json!(1), &json!(false)),
        "it is finished meanwhile"
    );
    succeed(&api, &leased[0]);
    until("the queue is drained", || api.get("/api/queues/suites")["drained"] == true);
}

#[test]
fn a_lease_has_the_task_name_the_parameters_and_the_timer_key() {
    let development = Development::start();
    let api = development.api();
    let fields = json!({ "trigger": { "type": "timer" }, "parameters": { "order": { "type": "integer" } } });
    let task = api.create_id(&with(queued("remind", "shop"), fields));
    let next = || {
        let leased = lease(&api, "shop", &json!({ "worker": "w", "wait": "30s" })).remove(0);
        json!(["task_name", "parameters", "timer_key"].map(|field| leased.get(field).expect(field)))
    };
    let timers = json!([{ "key": "order-7", "in": "1s", "parameters": { "order": 7 } }]);
    assert_eq!(api.post(&format!("/api/scheduled-tasks/{task}/timers/bulk"), &timers).json()["created"], 1);
    assert_eq!(next(), json!(["remind", { "order": 7 }, "order-7"]));
    run(&api, &api.create_id(&queued("plain", "shop")));
    assert_eq!(next(), json!(["plain", null, null]));
}

#[test]
fn an_id_token_has_the_fencing_token_of_its_attempt() {
    let cluster = Cluster::start(1);
    let (api, target) = (cluster.any(), Target::start());
    let mut definition = call("signed", &manual(), &target.url("/ok"));
    definition["action"]["headers"] = json!({ "Authorization": "Bearer {{id_token:billing}}" });
    await_status(&api, &run(&api, &api.create_id(&definition)), "succeeded");
    let received = target.calls().remove(0);
    let claims = received.header("Authorization").split('.').nth(1).expect("a JWT");
    let claims: Value =
        serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(claims).expect("Base64")).expect("JSON");
    assert_eq!(claims["fencing_token"], received.fencing());
}

/// Neither with the token of its own lease, nor with the correct token from another tenant.
#[test]
fn a_report_on_another_workers_attempt_changes_nothing() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let stranger = api.with_token(&cluster.mint("eve", "rival", &["operator"]));
    let honest = api.create_id(&queued("honest", "one"));
    let lying = api.create_id(&queued("lying", "two"));
    let id = run(&api, &honest);
    run(&api, &lying);
    let theirs = lease(&api, "one", &json!({ "worker": "honest" })).remove(0);
    let own = lease(&api, "two", &json!({ "worker": "liar" })).remove(0);
    let events = || items(&api.get(&format!("/api/scheduled-tasks/{honest}/events")));
    let before = events();
    for (what, report) in reports(&own["lease_token"]) {
        let refused = api.post(&path(&theirs, what), &report);
        assert_eq!(refused.status, 409, "{what}: {}", refused.body);
    }
    for (what, report) in reports(&theirs["lease_token"]) {
        let refused = stranger.post(&path(&theirs, what), &report);
        assert_eq!(refused.status, 404, "{what}: {}", refused.body);
    }
    assert_eq!(events(), before);
    assert_eq!(
        refused_tokens(&api, &id),
        [fencing(&own); 2],
        "rejected reports that would have changed the state are recorded"
    );
    assert_eq!(execution(&api, &id)["progress"], Value::Null);
    assert_eq!(succeed(&api, &theirs)["status"], "succeeded", "its worker has it still");
}

#[test]
fn repeated_hand_backs_are_notified_with_their_reason_until_the_job_has_run() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let receiver = Target::start();
    let rule = json!({ "channel": { "type": "webhook", "url": receiver.url("/chat") } });
    api.send("PUT", "/api/notifications/team", &[], Some(&rule.to_string())).expect(201);
    let is_notified = |words: &str| receiver.calls().iter().any(|call| call.body.contains(words));
    let take = |worker: &str| {
        eventually("a job", || lease(&api, "shop", &json!({ "worker": worker, "wait": "2s" })).pop())
    };

    // A start with headers waits for the format that records hand-backs.
    let task = api.create_id(&queued("refund", "shop"));
    api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({ "headers": { "a": "b" } })).expect(202);
    for worker in ["a", "b", "c", "d", "a"] {
        let job = take(worker);
        let report =
            json!({ "lease_token": job["lease_token"], "outcome": "not_started", "error": "no cents" });
        api.post(&path(&job, "complete"), &report).expect(200);
    }
    until("the incident opens", || is_notified("worker a: no cents"));

    succeed(&api, &take("new"));
    until("the incident ends", || is_notified("IncidentResolved"));
}
