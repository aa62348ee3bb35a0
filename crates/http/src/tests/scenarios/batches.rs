//! Joins, waits and reruns by date. The clock begins at noon on Sunday, 1 March 2026.

use super::*;

const HOUR_MS: i64 = 3_600_000;

fn daily(name: &str, hour: u8) -> Value {
    noop(name, &json!({ "type": "cron", "expression": format!("0 {hour} * * *") }))
}

fn join() -> Value {
    noop("settle", &json!({ "type": "after", "tasks": ["prices", "orders"], "by": "date" }))
}

fn waiting(name: &str, task: &str) -> Value {
    let steps = json!([{ "name": "settled", "wait": { "task": task, "within": "12h" } }]);
    json!({ "name": name, "trigger": { "type": "cron", "expression": "0 20 * * *" }, "steps": steps })
}

/// Does the leader's work on dates, and lets all attempts succeed.
fn follow(api: &Client) {
    for _ in 0..4 {
        api.system.block_on(api.node().service.date_service().recall_all());
        api.system.block_on(api.node().service.date_service().pass_finished_dates());
        api.pass(0);
        api.succeed_running();
    }
}

/// Returns the ids of `prices`, `orders`, `settle` and `statements`.
fn night(api: &Client) -> [String; 4] {
    let tasks = [daily("prices", 18), daily("orders", 19), join(), waiting("statements", "settle")];
    tasks.map(|task| api.create_id(&task))
}

fn statuses(api: &Client, task: &str) -> Vec<String> {
    let runs = executions(api, task).into_iter().filter(|it| it["step"].is_null());
    runs.map(|it| text(&it, "status")).collect()
}

fn verdict(api: &Client, task: &str) -> String {
    text(&api.list(&format!("/api/ledger?task={task}&from=2026-03-01&to=2026-03-01"))[0], "verdict")
}

#[test]
fn a_failed_load_holds_its_date_until_an_operator_continues() {
    let api = Client::start();
    let [prices, _, settle, statements] = night(&api);
    api.pass(6 * HOUR_MS);
    api.fail(&text(&executions(&api, &prices)[0], "id"));
    for _ in 0..2 {
        api.pass(HOUR_MS);
        follow(&api);
    }
    assert_eq!(
        (verdict(&api, &settle), statuses(&api, &statements)),
        ("missing".into(), vec!["running".into()])
    );

    let path = format!("/api/scheduled-tasks/{prices}/resolve");
    let body = json!({ "scheduled_at": "2026-03-01T18:00:00Z", "reason": "closed", "release": true });
    let reading = json!({ "parameters": { "all": { "from": "/tasks/prices/result" } } });
    replace(&api, &settle, &with(join(), reading));
    assert_eq!(api.post(&path, &body).problem(422, "invalid"), ["/release"]);
    assert_eq!(verdict(&api, &prices), "failed");

    replace(&api, &settle, &join());
    for _ in 0..2 {
        api.post(&path, &body).expect(200);
        follow(&api);
    }
    assert_eq!([statuses(&api, &settle), statuses(&api, &statements)], [["succeeded"]; 2]);
    assert_eq!([verdict(&api, &prices), verdict(&api, &settle)], ["resolved", "done"]);
}

#[test]
fn a_rerun_starts_only_the_list_that_was_confirmed() {
    let api = Client::start();
    let ids = night(&api);
    for hours in [6, 1, 1] {
        api.pass(hours * HOUR_MS);
        follow(&api);
    }
    let [prices, _, settle, statements] = &ids;
    let path = format!("/api/scheduled-tasks/{prices}/rerun");
    let order = json!({ "date": "2026-03-01", "downstream": true });
    let confirmed = |tasks: Value| api.post(&path, &with(order.clone(), json!({ "confirm": tasks })));

    let listed = api.post(&path, &order).expect(200);
    assert_eq!(
        listed["tasks"][2],
        json!({ "task_id": statements, "task_name": "statements", "after": ["settle"] })
    );
    confirmed(json!([prices, settle])).problem(409, "rerun_refused");
    confirmed(json!([prices, settle, statements])).expect(200);
    confirmed(json!([prices, settle, statements])).problem(409, "rerun_refused");

    follow(&api);
    assert_eq!(ids.each_ref().map(|task| statuses(&api, task).len()), [2, 1, 2, 2]);
    assert_eq!(event_log(&api).iter().filter(|event| event["type"] == "RerunStarted").count(), 1);
    api.post(&format!("/api/scheduled-tasks/{settle}/run"), &json!({ "date": "2026-03-01" }))
        .problem(422, "invalid");
}

#[test]
fn a_rerun_keeps_the_given_values_and_a_retry_is_refused_with_outdated_ones() {
    let api = Client::start();
    let declared = json!({ "mode": { "default": "delta" }, "table": { "default": "all" } });
    let prices = api.create_id(&with(daily("prices", 18), json!({ "parameters": declared })));
    let trigger = json!({ "type": "after", "tasks": ["prices"], "by": "date" });
    let reading = json!({ "parameters": { "load": { "from": "/tasks/prices/execution_id" } } });
    let settle = api.create_id(&with(noop("settle", &trigger), reading));
    let load = |body: Value| {
        let started = api.post(&format!("/api/scheduled-tasks/{prices}/run"), &body).expect(202);
        api.node().succeed(text(&started, "id").parse().expect("an id"));
        api.pass(1);
    };
    load(json!({ "date": "2026-02-27" }));
    let failed = text(&executions(&api, &settle)[0], "id");
    api.fail(&failed);

    load(json!({ "date": "2026-02-27", "parameters": { "mode": "full" }, "regular": true, "again": true }));
    let refused = api.post(&format!("/api/executions/{failed}/retry"), &Value::Null);
    assert!(refused.text.contains("the earlier value of `load`"), "{}", refused.text);

    let order = json!({ "date": "2026-02-27", "confirm": [prices] });
    let started = api.post(&format!("/api/scheduled-tasks/{prices}/rerun"), &order).expect(200);
    assert_eq!(started["tasks"][0]["parameters"], json!({ "mode": "full" }));
    let running = api.list("/api/executions?status=running");
    assert_eq!(running[0]["parameters"], json!({ "mode": "full", "table": "all" }));
}

#[test]
fn a_run_for_its_date_makes_up_for_a_task_after_a_join_and_a_bulk_retry_does_not_repeat_it() {
    let api = Client::start();
    api.create_id(&daily("prices", 18));
    api.create_id(&noop(
        "orders",
        &json!({ "type": "cron", "expression": "0 1 * * *", "day_starts_at": "07:00" }),
    ));
    api.create_id(&join());
    let send = api.create_id(&noop("send", &json!({ "type": "after", "tasks": ["settle"] })));
    api.pass(6 * HOUR_MS);
    follow(&api);
    api.pass(7 * HOUR_MS);
    while executions(&api, &send).is_empty() {
        let running = api.list("/api/executions?status=running");
        api.node().succeed(text(&running[0], "id").parse().expect("an id"));
        api.pass(1);
    }
    api.fail(&text(&executions(&api, &send)[0], "id"));
    assert_eq!(verdict(&api, &send), "failed");

    api.post(&format!("/api/scheduled-tasks/{send}/run"), &json!({ "date": "2026-03-01" })).expect(202);
    follow(&api);
    assert_eq!(verdict(&api, &send), "done");

    let operation = text(&api.post("/api/bulk-operations?action=retry", &Value::Null).expect(202), "id");
    while api.system.block_on(api.node().service.execution_service().advance_bulk_operations()) {}
    let outcomes = api.get(&format!("/api/bulk-operations/{operation}/outcomes")).to_string();
    assert!(outcomes.contains("has done the work of this occurrence"), "{outcomes}");
    assert!(statuses(&api, &send).contains(&"failed".into()));
}

#[test]
fn a_date_that_is_made_up_or_resolved_is_repeated_only_on_purpose() {
    let api = Client::start();
    let steps = json!([{ "name": "pay", "action": daily("a", 18)["action"] }]);
    let workflow = json!({ "name": "flow", "trigger": daily("a", 18)["trigger"], "steps": steps });
    let tasks = [daily("made-up", 18), daily("resolved", 18), workflow].map(|task| api.create_id(&task));
    api.pass(6 * HOUR_MS);
    let attempts = api.node().replica.read(|state| {
        Vec::from_iter(
            state.executions().values().filter_map(|open| open.grant()?.of_node().map(|_| open.id)),
        )
    });
    attempts.into_iter().for_each(|id| api.node().fail(id));
    let failed =
        tasks.each_ref().map(|task| text(&api.list(&format!("/api/ledger?task={task}"))[0], "execution_id"));

    let date = json!({ "date": "2026-03-01" });
    let start = |task: &str| api.post(&format!("/api/scheduled-tasks/{task}/run"), &date);
    let retry = |path: &str| api.post(path, &Value::Null);
    let body = json!({ "scheduled_at": "2026-03-01T18:00:00Z", "reason": "paid by hand" });
    api.post(&format!("/api/scheduled-tasks/{}/resolve", tasks[1]), &body).expect(200);
    for task in [&tasks[0], &tasks[2]] {
        api.pass(1);
        start(task).expect(202);
        assert_eq!(start(task).problem(422, "invalid"), ["/date"], "while it runs");
        follow(&api);
    }

    for (task, id) in tasks.iter().zip(&failed) {
        assert_eq!(start(task).problem(422, "invalid"), ["/date"]);
        retry(&format!("/api/executions/{id}/retry")).problem(409, "unprepared");
        retry(&format!("/api/runs/{id}/retry")).problem(409, "unprepared");
        retry(&format!("/api/executions/{id}/retry?force=true")).expect(202);
    }
}

#[test]
fn a_missing_night_stays_in_the_overview_after_the_next_has_succeeded() {
    let api = Client::start();
    let task = api.create_id(&daily("pay", 18));
    api.pass(30 * HOUR_MS);
    follow(&api);

    let health = api.get("/api/ledger/health");
    assert_eq!((&health["unhealthy"], &health["missing"][0]["date"]), (&json!([]), &json!("2026-03-01")));
    api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({ "date": "2026-03-01" })).expect(202);
    follow(&api);
    assert_eq!(api.get("/api/ledger/health")["missing"], json!([]));
}

#[test]
fn a_new_wait_passes_for_a_success_from_before_it_existed() {
    let api = Client::start();
    api.create(&daily("prices", 18));
    api.pass(6 * HOUR_MS);
    follow(&api);

    let statements = api.create_id(&waiting("statements", "prices"));
    api.pass(2 * HOUR_MS);
    follow(&api);
    assert_eq!(statuses(&api, &statements), ["succeeded"]);
}

#[test]
fn the_tasks_of_a_join_keep_one_zone_and_one_occurrence_a_day() {
    let api = Client::start();
    let [prices, _, settle, _] = night(&api);
    for trigger in [
        json!({ "type": "cron", "expression": "0 18 * * *", "timezone": "Asia/Tokyo" }),
        json!({ "type": "cron", "expression": "0 6,18 * * *" }),
    ] {
        let changed = noop("prices", &trigger).to_string();
        let reply = api.send("PUT", &format!("/api/scheduled-tasks/{prices}"), Some(&changed));
        assert_eq!(reply.problem(422, "invalid"), ["/trigger"]);
    }

    let circle = waiting("prices", "statements").to_string();
    api.send("PUT", &format!("/api/scheduled-tasks/{prices}"), Some(&circle)).problem(422, "invalid");
    api.send("DELETE", &format!("/api/scheduled-tasks/{settle}"), None).problem(409, "task_awaited");
}

#[test]
fn the_ledger_expects_an_end_from_the_usual_durations() {
    let api = Client::start();
    let [_, orders, settle, _] = night(&api);
    replace(&api, &settle, &with(join(), json!({ "deadline": "21:00" })));
    api.pass(6 * HOUR_MS);
    follow(&api);
    api.pass(HOUR_MS);
    api.pass(HOUR_MS / 2);
    assert_eq!(statuses(&api, &orders), ["running"]);
    follow(&api);

    api.pass(22 * HOUR_MS + HOUR_MS / 2);
    follow(&api);
    let tonight = &api.list(&format!("/api/ledger?task={settle}&from=2026-03-02&to=2026-03-02"))[0];
    assert_eq!(tonight["deadline"], "2026-03-02T21:00:00.000Z", "{tonight}");
    assert!(text(tonight, "expected_end").starts_with("2026-03-02T19:"), "{tonight}");
}

#[test]
fn a_wait_for_a_frequent_task_passes_when_all_of_its_date_is_done() {
    let api = Client::start();
    let prices = api.create_id(&noop("prices", &json!({ "type": "cron", "expression": "0 19,21,22 * * *" })));
    let statements = api.create_id(&waiting("statements", "prices"));
    for hours in [7, 1] {
        api.pass(hours * HOUR_MS);
        follow(&api);
    }
    api.pass(HOUR_MS);
    let failed = text(&api.list(&format!("/api/executions?task_id={prices}&status=running"))[0], "id");
    api.fail(&failed);
    api.pass(HOUR_MS);
    follow(&api);
    assert_eq!(statuses(&api, &statements), ["running"]);

    let body = json!({ "scheduled_at": "2026-03-01T21:00:00Z", "reason": "closed", "release": true });
    api.post(&format!("/api/scheduled-tasks/{prices}/resolve"), &body).expect(200);
    follow(&api);
    assert_eq!(statuses(&api, &statements), ["succeeded"]);
}

#[test]
fn a_task_that_waits_for_itself_must_allow_overlap_and_its_first_date_passes() {
    let api = Client::start();
    let mut books = waiting("books", "books");
    books["steps"][0]["wait"]["date"] = "previous".into();
    api.post("/api/scheduled-tasks", &books).problem(422, "invalid");

    let books = api.create_id(&with(books, json!({ "overlap": "allow" })));
    api.pass(8 * HOUR_MS);
    follow(&api);
    assert_eq!(statuses(&api, &books), ["succeeded"]);
}

#[test]
fn the_result_of_a_workflow_reaches_a_join_also_from_before_the_join_existed() {
    let api = Client::start();
    let steps = json!([{ "name": "load", "action": { "type": "builtin", "operation": "noop" } }]);
    let trigger = json!({ "type": "cron", "expression": "0 18 * * *" });
    let prices = api.create_id(&json!({ "name": "prices", "trigger": trigger, "steps": steps }));
    api.create_id(&daily("orders", 19));
    let load_after = |hours: i64| {
        api.pass(hours * HOUR_MS);
        let run = api.get(&format!("/api/runs/{}", text(&executions(&api, &prices)[0], "id")));
        api.node().succeed(text(&run["steps"][0], "execution_id").parse().expect("an id"));
        follow(&api);
    };
    load_after(6);

    let reading = |step: &str| {
        let from = format!("/tasks/prices/result/{step}/passed");
        with(join(), json!({ "parameters": { "rows": { "from": from, "default": 0 } } }))
    };
    let refused = api.post("/api/scheduled-tasks", &reading("lode"));
    assert_eq!(refused.problem(422, "invalid"), ["/parameters/rows/from"]);
    let settle = api.create_id(&reading("load"));
    api.pass(HOUR_MS);
    follow(&api);
    load_after(23);
    api.pass(HOUR_MS);
    follow(&api);

    let rows =
        |run: &Value| api.get(&format!("/api/executions/{}", text(run, "id")))["parameters"]["rows"].clone();
    assert_eq!(Vec::from_iter(executions(&api, &settle).iter().map(rows)), [7, 7]);
}
