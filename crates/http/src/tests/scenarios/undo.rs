//! What an undo restores, and which occurrences it catches up.

use escapement_base::timestamp::Span;

use super::*;

const TASKS: &str = "/api/scheduled-tasks";

pub(super) fn last_change(api: &Client) -> Value {
    api.list("/api/changes?limit=1")[0]["id"].clone()
}

pub(super) fn undo(api: &Client, change: &Value, query: &str) -> Reply {
    api.send("POST", &format!("/api/changes/{change}/undo?{query}"), None)
}

fn delete(api: &Client, task: &str) -> Value {
    api.send("DELETE", &format!("{TASKS}/{task}"), None).expect(204);
    last_change(api)
}

fn operate(api: &Client, task: &str, operation: &str, body: &Value) -> Value {
    api.post(&format!("{TASKS}/{task}/{operation}"), body).expect(200);
    last_change(api)
}

fn cron(name: &str, seconds: &str) -> Value {
    noop(name, &json!({ "type": "cron", "expression": format!("{seconds} * * * * *") }))
}

/// The seconds that an undo starts.
#[track_caller]
fn backfill(api: &Client, change: &Value) -> Vec<i64> {
    let undone = undo(api, change, "backfill=true").expect(200);
    assert!(undone["is_backfill_incomplete"].is_null(), "{undone}");
    let times = undone["suppressed"][0]["times"].as_array().into_iter().flatten();
    times.map(|at| (millis(at) - NOW.0) / 1_000).collect()
}

#[test]
fn simultaneous_undos_start_each_occurrence_once_and_in_turn() {
    let api = Client::start();
    let task = api.create_id(&cron("tick", "*"));
    let change = delete(&api, &task);
    api.work(3_000);
    undo(&api, &change, "").expect(200);
    let manual = run(&api, &task);

    let path = format!("/api/changes/{change}/undo?backfill=true");
    let requests =
        (0..4).map(|_| api.api.send_as_admin(ApiRequest::of(actix_web::http::Method::POST, &path)));
    let replies = api.system.block_on(futures::future::join_all(requests));

    assert_eq!(replies.iter().filter(|reply| reply.expect(200)["suppressed"] != json!([])).count(), 1);
    assert_eq!(api.execution_ids("&status=running"), [manual.parse().expect("an id")]);
    api.succeed_running();
    assert_eq!(api.execution_ids("&status=succeeded").len(), 4);
}

#[test]
fn an_occurrence_is_not_repeated_after_its_row_has_expired() {
    let api = Client::start();
    let task = api.create_id(&cron("tick", "1,2"));
    let change = delete(&api, &task);
    api.work(3_000);
    assert_eq!(backfill(&api, &change), [1, 2]);
    api.succeed_running();

    let projections = &api.node().projections;
    api.system.block_on(projections.synced(api.node().replica.applied())).expect("flushed");
    projections.prune(NOW.plus(Span::hours(1)), (Span(1), Span(1)), 100, |_, _| false).expect("pruned");
    assert!(executions(&api, &task).is_empty());
    assert!(backfill(&api, &change).is_empty());
}

#[test]
fn each_deletion_has_its_own_occurrences_and_a_dropped_catch_up_continues() {
    let api = Client::start();
    let task = api.create_id(&cron("tick", "*"));
    let first = delete(&api, &task);
    api.work(3_000);
    assert_eq!(backfill(&api, &first), [1, 2, 3]);

    let second = delete(&api, &task);
    api.work(2_000);
    assert_eq!(backfill(&api, &second), [4, 5]);
    assert_eq!(backfill(&api, &first), [2, 3]);
    assert!(backfill(&api, &first).is_empty() && backfill(&api, &second).is_empty());
}

#[test]
fn what_ran_under_another_name_is_not_repeated() {
    let edited = json!({ "action": { "type": "process", "program": "/bin/true" } });
    let cases = [
        (cron("old", "*"), cron("new", "*"), vec![]),
        (noop("old", &every_second()), noop("new", &every_second()), vec![]),
        (cron("old", "*"), with(cron("new", "*"), edited.clone()), vec![]),
        (cron("old", "*"), cron("new", "*/2"), vec![1, 3]),
        (cron("old", "*"), with(cron("not-due", "30"), edited), vec![1, 2, 3]),
        (cron("old", "*"), with(cron("new", "*"), json!({ "state": "paused" })), vec![1, 2, 3]),
    ];
    for (old, new, expected) in cases {
        let api = Client::start();
        let task = api.create_id(&old);
        api.work(300);
        api.post(&format!("{TASKS}/apply"), &json!({ "tasks": [new], "delete": [task] })).expect(200);
        let change = last_change(&api);
        api.work(2_800);
        assert_eq!(backfill(&api, &change), expected, "{new}");
    }
}

#[test]
fn nothing_is_started_while_another_task_may_have_done_the_work() {
    let edited = |task| with(task, json!({ "action": { "type": "process", "program": "/bin/true" } }));
    // The task that exists first, for how long it runs beside the old one, the task that the deletion creates, and the result.
    let cases = [
        (None, 0, Some(edited(cron("new", "*/2"))), true),
        (Some(cron("new", "*")), 2_000, None, true),
        (Some(edited(cron("new", "*"))), 2_000, None, true),
        (Some(edited(cron("unrelated", "*/2"))), 2_000, None, false),
    ];
    for (earlier, beside, created, is_unknown) in cases {
        let api = Client::start();
        let task = api.create_id(&cron("old", "*"));
        api.work(300);
        earlier.iter().for_each(|task| _ = api.create_id(task));
        api.work(beside);
        let apply = json!({ "tasks": Vec::from_iter(&created), "delete": [task] });
        api.post(&format!("{TASKS}/apply"), &apply).expect(200);
        let change = last_change(&api);
        api.work(2_800);

        let undone = undo(&api, &change, "backfill=true").expect(200);
        assert_eq!(undone["is_backfill_incomplete"] == true, is_unknown, "{undone}");
        assert_eq!(undone["suppressed"] == json!([]), is_unknown, "{undone}");
        assert_eq!(undone["notes"].to_string().contains("`new`"), is_unknown, "{undone}");
    }
}

#[test]
fn skips_moves_and_pauses_on_purpose_stay() {
    let api = Client::start();
    let task = api.create_id(&cron("tick", "*"));
    operate(&api, &task, "occurrences", &json!({ "at": instant(1_000), "do": "skip" }));
    operate(&api, &task, "occurrences", &json!({ "at": instant(2_000), "do": "move", "to": instant(500) }));
    replace(&api, &task, &cron("tick", "30"));
    let change = last_change(&api);
    api.work(3_500);
    operate(&api, &task, "pause", &Value::Null);
    api.work(2_000);
    operate(&api, &task, "resume", &Value::Null);
    api.work(1_000);
    assert_eq!(backfill(&api, &change), [3, 6]);
}

#[test]
fn the_skips_of_a_deleted_task_stay() {
    let api = Client::start();
    let task = api.create_id(&cron("tick", "*"));
    for at in [1_000, 3_000] {
        operate(&api, &task, "occurrences", &json!({ "at": instant(at), "do": "skip" }));
    }
    let change = delete(&api, &task);
    api.work(2_000);
    assert_eq!(backfill(&api, &change), [2]);
    api.work(1_000);
    assert_eq!(executions(&api, &task)[0]["reason"], "it was skipped manually");
}

#[test]
fn undoing_a_pause_catches_up_only_that_pause() {
    let api = Client::start();
    let task = api.create_id(&with(cron("tick", "*"), json!({ "misfire": { "policy": "skip" } })));
    let pauses = [(); 2].map(|()| {
        let change = operate(&api, &task, "pause", &Value::Null);
        api.work(2_500);
        operate(&api, &task, "resume", &Value::Null);
        api.work(500);
        change
    });
    assert_eq!(backfill(&api, &pauses[0]), [1, 2]);

    let lasting = operate(&api, &task, "pause", &Value::Null);
    api.work(1_000);
    assert_eq!(backfill(&api, &lasting), [7]);
}

#[test]
fn undoing_a_calendar_keeps_enforce_and_an_earlier_pause() {
    let api = Client::start();
    api.put("/api/calendars/freeze", &json!({ "days": ["12-25"], "enforce": true }));
    let task = api.create_id(&with(cron("tick", "*"), json!({ "calendars": ["freeze"], "state": "paused" })));
    api.put("/api/calendars/freeze", &json!({ "days": ["03-01"] }));
    let change = last_change(&api);
    api.work(1_500);
    operate(&api, &task, "resume", &Value::Null);
    api.work(1_000);

    let undone = undo(&api, &change, "").expect(200);
    assert_eq!(undone["suppressed"][0]["times"], json!([instant(2_000)]));
    assert_eq!(undone["parts"][0]["after"]["enforce"], true);
    assert_eq!(api.get("/api/calendars/freeze")["enforce"], true);
}

#[test]
fn what_a_host_may_have_run_is_not_started() {
    let api = Client::start();
    let fields = json!({ "hosts": { "names": ["db"] }, "offline": "1h" });
    let task =
        api.create_id(&with(script("tick", &json!({ "type": "interval", "every": "1m" }), "true"), fields));
    let change = delete(&api, &task);
    api.pass(120_000);

    let undone = undo(&api, &change, "backfill=true").expect(200);
    assert_eq!(undone["is_backfill_incomplete"], true, "{undone}");
    assert!(executions(&api, &task).is_empty());
}

#[test]
fn an_undo_loses_no_hold() {
    let api = Client::start();
    let task = api.create_id(&queued("job", "work"));
    let pause = operate(&api, &task, "pause", &Value::Null);
    operate(&api, &task, "pause", &json!({ "hold": true }));
    undo(&api, &pause, "").expect(409);

    undo(&api, &delete(&api, &task), "").expect(200);
    run(&api, &task);
    assert!(lease(&api, "work", &json!({ "worker": "w" })).is_empty());

    undo(&api, &operate(&api, &task, "resume", &Value::Null), "").expect(200);
    assert!(lease(&api, "work", &json!({ "worker": "w" })).is_empty());
    undo(&api, &last_change(&api), "").expect(200);
    assert_eq!(lease(&api, "work", &json!({ "worker": "w" })).len(), 1);
}

#[test]
fn restoring_a_task_needs_the_rights_of_saving_it() {
    let api = Client::start();
    let task =
        api.create_id(&with(script("patch", &manual(), "true"), json!({ "hosts": { "names": ["db"] } })));
    let change = delete(&api, &task);
    let refused = undo(&api.user("ada", "acme", Role::Editor), &change, "").expect(422);
    assert_eq!(refused["errors"][0]["pointer"], "/patch/hosts");
    undo(&api, &change, "").expect(200);
}

#[test]
fn only_an_undo_is_labelled_as_one_and_it_counts_all_cancelled_jobs() {
    let api = Client::start();
    let task = api.create_id(&queued("job", "work"));
    api.post(&format!("{TASKS}/{task}/runs"), &json!({ "runs": vec![json!({}); 150] })).expect(202);
    api.send_with("DELETE", &format!("{TASKS}/{task}"), &[("X-Correlation-Id", "change-undo-1-0")], None)
        .expect(204);
    let change = last_change(&api);

    let notes = undo(&api, &change, "").expect(200)["notes"].to_string();
    assert!(notes.contains(": 150"), "{notes}");
    let changes = api.list("/api/changes");
    assert_eq!([&changes[0]["undoes"], &changes[1]["undoes"]], [&change, &Value::Null]);
}

#[test]
fn changes_that_span_and_share_pages_of_events_are_listed_whole() {
    let api = Client::start();
    for (prefix, count) in [("a", 150), ("b", 1), ("c", 140)] {
        let tasks = Vec::from_iter((0..count).map(|number| noop(&format!("{prefix}{number}"), &manual())));
        api.post(&format!("{TASKS}/bulk"), &json!(tasks)).expect(200);
    }

    let changes = api.list("/api/changes");
    assert_eq!(Value::from_iter(changes.iter().map(|change| change["count"].clone())), json!([140, 1, 150]));
}
