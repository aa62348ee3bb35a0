//! Pools, limits on queues, circuit breakers, and pausing after failures.

use super::*;

#[test]
fn a_limit_on_a_queue_holds_over_all_of_its_workers() {
    let api = Client::start();
    api.put("/api/limits/queue/ios", &json!({ "max_concurrent": 1 }));
    let task = api.create_id(&queued("suite", "ios"));
    let first = run(&api, &task);
    let second = run(&api, &task);
    let ids = |leased: &[Value]| leased.iter().map(|leased| text(leased, "id")).collect::<Vec<_>>();
    let leased = lease(&api, "ios", &json!({ "worker": "w1", "max": 5 }));
    assert_eq!(ids(&leased), [first]);
    assert!(lease(&api, "ios", &json!({ "worker": "w2" })).is_empty());
    let message = text(&execution(&api, &second), "waiting_for");
    assert!(message.contains("the limit on the queue `ios`"), "{message}");
    let limit = api.get("/api/limits/queue/ios");
    assert_eq!((&limit["running"], &limit["waiting"]), (&json!(1), &json!(1)), "{limit}");
    let elsewhere = run(&api, &api.create_id(&queued("other-suite", "android")));
    assert_eq!(ids(&lease(&api, "android", &json!({ "worker": "w2" }))), [elsewhere]);
    succeed(&api, &leased[0]);
    assert_eq!(ids(&lease(&api, "ios", &json!({ "worker": "w2" }))), [second]);
}

#[test]
fn breakers_also_protect_queues_and_programs() {
    let api = Client::start();
    let breaker =
        json!({ "circuit_breaker": { "failure_threshold": 2, "open_for": "4s" }, "overlap": "allow" });
    let request = json!({ "worker": "w1", "max": 5 });
    let fail = |leased: &Value| {
        let body = json!({ "lease_token": leased["lease_token"], "outcome": "failed", "error": "no device" });
        api.post(&path(leased, "complete"), &body).expect(200);
    };
    let suite = api.create_id(&with(queued("suite", "ios"), breaker.clone()));
    for _ in 0..2 {
        run(&api, &suite);
        fail(&lease(&api, "ios", &request)[0]);
    }
    let state = |key: &str| text(&api.get(&format!("/api/breakers/{key}")), "state");
    assert_eq!(state("queue:ios"), "open");
    let waits = [run(&api, &suite), run(&api, &suite)];
    assert!(lease(&api, "ios", &request).is_empty(), "nothing is leased while the breaker is open");
    let message = text(&execution(&api, &waits[1]), "waiting_for");
    assert!(message.contains("breaker"), "{message}");
    api.pass(4_000);
    let probe = lease(&api, "ios", &request);
    assert_eq!(
        probe.iter().map(|leased| text(leased, "id")).collect::<Vec<_>>(),
        [waits[0].clone()],
        "one tries"
    );
    assert_eq!(state("queue:ios"), "half_open");
    succeed(&api, &probe[0]);
    assert_eq!(state("queue:ios"), "closed");
    assert_eq!(text(&lease(&api, "ios", &request)[0], "id"), waits[1]);

    let program =
        |name: &str, code: &str| api.create_id(&with(script(name, &manual(), code), breaker.clone()));
    let broken = program("broken", "exit 7");
    let healthy = program("sound", "exit 0");
    for _ in 0..2 {
        api.fail(&run(&api, &broken));
    }
    let opened = api.get("/api/breakers/process:%2Fbin%2Fsh");
    assert_eq!((&opened["state"], &opened["key"]), (&json!("open"), &json!("process:/bin/sh")), "{opened}");
    let waits = run(&api, &healthy);
    api.pass(3_999);
    assert_status(&api, &waits, "queued");
    api.pass(1);
    api.succeed_running();
    let done = assert_status(&api, &waits, "succeeded");
    assert_eq!((&done["attempt"], state("process:%2Fbin%2Fsh").as_str()), (&json!(1), "closed"));
}

#[test]
fn a_pool_can_be_resized_while_executions_wait_for_it() {
    let api = Client::start();
    let resize = |capacity: u32| api.put("/api/pools/staging", &json!({ "capacity": capacity }));
    resize(1);
    let task = api.create_id(&long("holds", json!({ "resources": { "staging": 1 } })));
    let ids: Vec<String> = (0..6).map(|_| run(&api, &task)).collect();
    let running = || -> Vec<usize> {
        let runs = |id: &String| execution(&api, id)["status"] == "running";
        ids.iter().enumerate().filter(|(_, id)| runs(id)).map(|(place, _)| place).collect()
    };
    let settled = |expected: &[usize]| {
        assert_eq!(running(), expected);
        assert_eq!(api.get("/api/pools/staging")["held"], expected.len());
    };
    settled(&[0]);
    resize(3);
    settled(&[0, 1, 2]);
    // Held shares are not revoked, and nothing new is granted until it fits.
    resize(1);
    settled(&[0, 1, 2]);
    cancel(&api, &ids[1]);
    settled(&[0, 2]);
    cancel(&api, &ids[0]);
    settled(&[2]);
    cancel(&api, &ids[2]);
    settled(&[3]);
    resize(0);
    cancel(&api, &ids[3]);
    settled(&[]);
    let message = text(&execution(&api, &ids[4]), "waiting_for");
    assert_eq!(message, "waiting for 1 of the pool `staging`, which exceeds the total capacity");
    resize(2);
    settled(&[4, 5]);
}

#[test]
fn an_execution_gets_all_of_its_pools_or_none_in_its_turn() {
    let api = Client::start();
    for pool in ["staging", "licence"] {
        api.put(&format!("/api/pools/{pool}"), &json!({ "capacity": 1 }));
    }
    let begin =
        |name: &str, pools: Value| run(&api, &api.create_id(&long(name, json!({ "resources": pools }))));
    let both = json!({ "staging": 1, "licence": 1 });
    let holds = begin("holds", json!({ "staging": 1 }));
    assert_status(&api, &holds, "running");
    let first = begin("first", both.clone());
    let second = begin("second", both);
    let pool = |name: &str, of: &str| -> (Value, Vec<String>) {
        let pool = api.get(&format!("/api/pools/{name}"));
        let claims = pool[of].as_array().expect("a list");
        (pool["held"].clone(), claims.iter().map(|claim| text(claim, "execution_id")).collect())
    };
    assert_eq!(pool("licence", "waiting_by"), (json!(0), vec![first.clone(), second.clone()]), "none of it");
    cancel(&api, &holds);
    assert_status(&api, &first, "running");
    for name in ["staging", "licence"] {
        assert_eq!(
            pool(name, "held_by"),
            (json!(1), vec![first.clone()]),
            "one execution holds the whole pool"
        );
        assert_eq!(pool(name, "waiting_by").1, vec![second.clone()]);
    }
    cancel(&api, &first);
    assert_status(&api, &second, "running");
}

#[test]
fn a_success_resets_the_failure_count_and_pausing_is_off_by_default() {
    let api = Client::start();
    let poison = api.create_id(&with(noop("poison", &manual()), json!({ "pause_after_failures": 3 })));
    let never_paused = api.create_id(&noop("test", &manual()));

    let state = |task: &str| text(&api.get(&format!("/api/scheduled-tasks/{task}")), "state");
    for _ in 0..2 {
        api.fail(&run(&api, &poison));
    }
    run(&api, &poison);
    api.succeed_running();
    for _ in 0..2 {
        api.fail(&run(&api, &poison));
    }
    assert_eq!(state(&poison), "active", "two, one success, two");
    api.fail(&run(&api, &poison));
    assert_eq!(state(&poison), "paused");
    for _ in 0..5 {
        api.fail(&run(&api, &never_paused));
    }
    assert_eq!(state(&never_paused), "active");
}
