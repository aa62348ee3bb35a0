//! What happens to open executions when their task, a limit or their priority changes.

use super::*;

fn task_path(task: &str) -> String {
    format!("/api/scheduled-tasks/{task}")
}

#[track_caller]
fn assert_cancelled(api: &Client, id: &str) {
    let ended = assert_status(api, id, "cancelled");
    assert!(text(&ended, "reason").contains("deleted"), "{ended}");
}

#[test]
fn deleting_a_task_cancels_its_waiting_and_leased_executions() {
    let api = Client::start();
    let delete = |task: &str| drop(api.send("DELETE", &task_path(task), None).expect(204));

    let leasing = api.create_id(&with(queued("leasing", "suites"), json!({ "overlap": "queue_all" })));
    let [leased, held] = [run(&api, &leasing), run(&api, &leasing)];
    let mine = lease(&api, "suites", &json!({ "worker": "w" })).remove(0);
    assert_eq!((text(&mine, "id"), &execution(&api, &held)["attempt"]), (leased.clone(), &json!(0)));
    delete(&leasing);
    assert_cancelled(&api, &held);
    let beat =
        api.post(&path(&mine, "heartbeat"), &json!({ "lease_token": mine["lease_token"] })).expect(200);
    assert_eq!(beat["cancel"], true, "{beat}");
    let stopped = json!({ "lease_token": mine["lease_token"], "outcome": "failed" });
    api.post(&path(&mine, "complete"), &stopped).expect(200);
    assert_cancelled(&api, &leased);

    let waiting = api.create_id(&queued("waiting", "nobody"));
    let queued = run(&api, &waiting);
    delete(&waiting);
    assert_cancelled(&api, &queued);
    assert!(lease(&api, "nobody", &json!({ "worker": "w" })).is_empty());

    let retry = json!({ "retry": { "max_attempts": 5, "initial_delay": "1h", "max_delay": "1h" } });
    let failing = api.create_id(&with(noop("failing", &manual()), retry));
    let retrying = run(&api, &failing);
    api.fail(&retrying);
    assert_status(&api, &retrying, "retrying");
    delete(&failing);
    assert_cancelled(&api, &retrying);
    assert_eq!(execution(&api, &retrying)["attempt"], 1);
}

#[test]
fn a_queued_execution_keeps_its_definition_and_the_next_uses_the_new_one() {
    let api = Client::start();
    let before = with(queued("suite", "old"), json!({ "overlap": "queue_all" }));
    let task = api.create_id(&before);
    let [running, held] = [run(&api, &task), run(&api, &task)];
    let first = lease(&api, "old", &json!({ "worker": "w" })).remove(0);
    assert_eq!(text(&first, "id"), running);
    replace(&api, &task, &with(queued("suite", "new"), json!({ "overlap": "queue_all" })));
    let next = run(&api, &task);
    assert_eq!(succeed(&api, &first)["status"], "succeeded", "its lease holds");
    let mut seen = Vec::new();

    for queue in ["old", "new"] {
        for mine in lease(&api, queue, &json!({ "worker": "w" })) {
            succeed(&api, &mine);
            seen.push((queue, text(&mine, "id"), mine["task_version"].clone()));
        }
    }

    assert_eq!(seen, [("old", held, json!(1)), ("new", next, json!(2))]);
}

#[test]
fn lowering_a_limit_preempts_nothing_and_deleting_it_releases_everything() {
    let api = Client::start();
    let limit = |most: u32| api.put("/api/limits/label/team=qa", &json!({ "max_concurrent": most }));
    limit(2);
    let task = api.create_id(&long("long", json!({ "labels": { "team": "qa" } })));
    let ids: Vec<String> = (0..4).map(|_| run(&api, &task)).collect();
    let running = |expected: &[usize]| {
        for place in expected {
            assert_status(&api, &ids[*place], "running");
        }
        let all = ids.iter().filter(|id| execution(&api, id)["status"] == "running").count();
        assert_eq!(all, expected.len());
    };
    running(&[0, 1]);
    limit(1);
    running(&[0, 1]);
    cancel(&api, &ids[0]);
    running(&[1]);
    assert!(text(&execution(&api, &ids[2]), "waiting_for").contains("team=qa"));
    cancel(&api, &ids[1]);
    running(&[2]);
    api.send("DELETE", "/api/limits/label/team=qa", None).expect(204);
    running(&[2, 3]);
}

#[test]
fn a_held_execution_has_its_new_priority_when_it_is_released() {
    let api = Client::start();
    let task = api.create_id(&with(queued("one", "suites"), json!({ "overlap": "queue_all" })));
    let rival = api.create_id(&with(queued("rival", "suites"), json!({ "priority": 8 })));
    let [first, held] = [run(&api, &task), run(&api, &task)];
    let next = || {
        let mine = lease(&api, "suites", &json!({ "worker": "w" })).remove(0);
        (text(&mine, "id"), mine)
    };
    let (leased, mine) = next();
    assert_eq!(leased, first);
    api.send("PATCH", &format!("/api/executions/{held}"), Some(r#"{"priority": 9}"#)).expect(200);
    assert_eq!(execution(&api, &held)["priority"], 9);
    let rival = run(&api, &rival);
    succeed(&api, &mine);
    assert_eq!([next().0, next().0], [held, rival]);
}

#[test]
fn the_execution_timeout_cancels_a_workers_attempt_without_a_retry() {
    let api = Client::start();
    let fields =
        json!({ "execution_timeout": "2s", "retry": { "max_attempts": 9, "initial_delay": "50ms" } });
    let id = run(&api, &api.create_id(&with(queued("long", "suites"), fields)));
    let mine = lease(&api, "suites", &json!({ "worker": "w", "lease": "30s" })).remove(0);
    let beat =
        || api.post(&path(&mine, "heartbeat"), &json!({ "lease_token": mine["lease_token"] })).expect(200);
    api.pass(1_999);
    assert_eq!(beat()["cancel"], false);
    api.pass(1);
    assert_eq!(beat()["cancel"], true);
    let stopped = json!({ "lease_token": mine["lease_token"], "outcome": "failed" });
    api.post(&path(&mine, "complete"), &stopped).expect(200);
    let ended = assert_status(&api, &id, "timed_out");
    assert!(text(&ended, "reason").contains("execution_timeout"), "{ended}");
    assert!(lease(&api, "suites", &json!({ "worker": "w" })).is_empty(), "no further attempt");
    let events = items(&api.get(&format!("{}/events", task_path(&text(&ended, "task_id")))));
    let types: Vec<&str> = events.iter().filter_map(|event| event["type"].as_str()).collect();
    assert_eq!(types, ["TaskCreated", "TaskScheduled", "TaskStarted", "TaskCancelRequested", "TaskTimedOut"]);
}

/// An execution uses the pool shares of the definition that created it, even if the current definition has
/// none.
#[test]
fn pool_shares_are_released_after_the_definition_drops_them() {
    let api = Client::start();
    api.put("/api/pools/staging", &json!({ "capacity": 1 }));
    let task = api.create_id(&long("long", json!({ "resources": { "staging": 1 } })));
    let [holds, waits] = [run(&api, &task), run(&api, &task)];
    assert_status(&api, &holds, "running");
    replace(&api, &task, &long("long", json!({})));
    let free = run(&api, &task);
    assert_status(&api, &free, "running");
    assert_eq!(execution(&api, &waits)["waiting_for"], "waiting for the pool `staging`");
    for id in [&holds, &waits] {
        assert_status(&api, id, "running");
        assert_eq!(api.get("/api/pools/staging")["held"], 1);
        cancel(&api, id);
    }
    assert_eq!(api.get("/api/pools/staging")["held"], 0);
    api.send("DELETE", "/api/pools/staging", None).expect(204);
    assert_status(&api, &run(&api, &task), "running");
}

/// The data of an execution's events of one type.
#[track_caller]
fn event_data(api: &Client, kind: &str, execution: &str) -> Vec<Value> {
    let mut log = event_log(api);
    log.retain(|event| event["type"] == kind && event["data"]["execution_id"] == execution);
    log.into_iter().map(|event| event["data"].clone()).collect()
}

/// Creates a task with one running execution and one queued behind it.
#[track_caller]
fn one_waits_for_another(api: &Client, name: &str) -> (String, [String; 2]) {
    let task = api.create_id(&long(name, json!({ "overlap": "queue_all" })));
    let first = run(api, &task);
    assert_status(api, &first, "running");
    let second = run(api, &task);
    (task, [first, second])
}

#[test]
fn an_execution_that_waited_for_another_records_why_it_was_released() {
    let api = Client::start();
    let (_, [first, second]) = one_waits_for_another(&api, "in turn");
    assert!(event_data(&api, "TaskReleased", &second).is_empty(), "it waits");
    cancel(&api, &first);
    assert_status(&api, &second, "running");
    let [released] = &event_data(&api, "TaskReleased", &second)[..] else {
        panic!("expected exactly one release")
    };
    assert_eq!(
        (&released["cause"], &released["earlier_execution_id"]),
        (&json!("earlier_ended"), &json!(first))
    );
    cancel(&api, &second);

    let (task, [first, second]) = one_waits_for_another(&api, "side by side");
    replace(&api, &task, &long("side by side", json!({ "overlap": "allow" })));
    assert_status(&api, &second, "running");
    let [released] = &event_data(&api, "TaskReleased", &second)[..] else {
        panic!("expected exactly one release")
    };
    assert_eq!(released["cause"], "overlap_allowed", "{released}");
    [first, second].iter().for_each(|id| cancel(&api, id));
}
