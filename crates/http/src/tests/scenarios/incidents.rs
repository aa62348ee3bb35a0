//! The incidents that follow from verdicts, for a notification with the default events.

mod listed;
mod teams;

use escapement_service::testing::caller;

use super::*;

const ON_CALL: &str = "on-call";

fn put_notification(api: &Client, name: &str, fields: Value) {
    let channel = json!({ "channel": { "type": "slack", "url": "https://hooks.example/x" } });
    api.put(&format!("/api/notifications/{name}"), &with(channel, fields));
}

/// The open incidents of a notification, once it has read the events so far and the list of problems.
fn observed(api: &Client, name: &str) -> Vec<Value> {
    api.system.block_on(api.node().projections.wait_complete()).expect("a complete history");
    let observing = api.node().service.notification_service().observe_now("acme", name);
    api.system.block_on(observing).expect("observed");
    api.get(&format!("/api/notifications/{name}"))["incidents"].as_array().cloned().unwrap_or_default()
}

/// The open incidents of a notification, as subject and kind.
fn incidents_of(api: &Client, name: &str) -> Vec<String> {
    let describe = |it: &Value| format!("{} {}", text(it, "subject"), text(it, "kind"));
    let mut open = Vec::from_iter(observed(api, name).iter().map(describe));
    open.sort();
    open
}

fn incidents(api: &Client) -> Vec<String> {
    incidents_of(api, ON_CALL)
}

fn start() -> Client {
    let api = Client::start();
    put_notification(&api, ON_CALL, json!({}));
    assert!(incidents(&api).is_empty());
    api
}

/// Lets the next occurrence fail, and returns its scheduled time.
fn fail_next(api: &Client, task: &str) -> Timestamp {
    api.pass(1_000);
    let execution = executions(api, task).remove(0);
    api.fail(&text(&execution, "id"));
    Timestamp(millis(&execution["scheduled_at"]))
}

fn resolve(api: &Client, task: &str, at: Timestamp) {
    let ada = caller("ada", "acme", &[Role::Admin]);
    let ledger = api.node().service.ledger_service();
    api.system
        .block_on(ledger.resolve(&ada, task.parse().expect("an id"), at, "restored"))
        .expect("resolved");
}

#[test]
fn a_disabled_owner_opens_one_incident_for_a_chain() {
    let api = start();
    let edd = api.user("edd", "acme", Role::Editor);
    let first = edd.create_id(&noop("first", &every_second()));
    edd.create(&noop("second", &json!({ "type": "after", "tasks": [first] })));
    api.post("/api/disabled-users", &json!({ "subject": "edd" })).expect(204);
    api.pass(1_000);
    assert_eq!(incidents(&api), ["first, second stopped"]);
}

#[test]
fn an_overlap_opens_an_incident_only_with_a_deadline() {
    let api = start();
    api.create(&with(noop("free", &every_second()), json!({ "overlap": "skip" })));
    api.create(&with(noop("bound", &every_second()), json!({ "overlap": "skip", "deadline": "1h" })));
    api.pass(1_000);
    api.pass(1_000);
    assert_eq!(incidents(&api), ["bound missed"]);
}

#[test]
fn a_misfire_opens_an_incident_and_a_manual_pause_does_not() {
    let api = start();
    let misfire = json!({ "misfire": { "policy": "skip", "grace": "500ms" } });
    let paused = api.create_id(&with(noop("paused", &every_second()), misfire.clone()));
    api.create(&with(noop("stalled", &every_second()), misfire));
    api.post(&format!("/api/scheduled-tasks/{paused}/pause"), &Value::Null).expect(200);
    api.node().advance(3_700);
    api.post(&format!("/api/scheduled-tasks/{paused}/resume"), &Value::Null).expect(200);
    api.pass(0);
    assert_eq!(incidents(&api), ["stalled missed"]);
}

#[test]
fn the_incidents_of_an_automatic_pause_last_until_the_task_is_resumed() {
    let api = start();
    let task = api.create_id(&with(noop("beat", &every_second()), json!({ "pause_after_failures": 1 })));
    let at = fail_next(&api, &task);
    assert_eq!(incidents(&api), ["beat failure", "beat missed"]);
    resolve(&api, &task, at);
    assert_eq!(incidents(&api), ["beat failure", "beat missed"]);
    api.post(&format!("/api/scheduled-tasks/{task}/resume"), &Value::Null).expect(200);
    assert!(incidents(&api).is_empty());
}

#[test]
fn only_skip_missed_excuses_the_occurrences_of_an_automatic_pause() {
    for (query, verdict) in [("", "missing"), ("?skip_missed=true", "excused")] {
        let api = start();
        let fields = json!({ "pause_after_failures": 1, "misfire": { "policy": "skip" } });
        let task = api.create_id(&with(noop("beat", &every_second()), fields));
        fail_next(&api, &task);
        api.pass(3_500);
        let resumed =
            api.post(&format!("/api/scheduled-tasks/{task}/resume{query}"), &Value::Null).expect(200);
        api.pass(0);

        assert_eq!(resumed["resume_effect"]["others_excused"], verdict == "excused");
        let entries = api.list(&format!("/api/ledger?task={task}"));
        assert_eq!(entries.iter().filter(|entry| entry["verdict"] == verdict).count(), 3, "{entries:?}");
    }
}

#[test]
fn a_repeated_resume_does_not_take_over_a_later_automatic_pause() {
    let api = start();
    let task = api.create_id(&with(noop("beat", &every_second()), json!({ "pause_after_failures": 1 })));
    let path = format!("/api/scheduled-tasks/{task}/resume?skip_missed=true");
    let resume = || api.send_with("POST", &path, &[("Idempotency-Key", "k")], None).expect(200);
    fail_next(&api, &task);
    assert_eq!(resume()["state"], "active");

    fail_next(&api, &task);
    let paused = api.get(&format!("/api/scheduled-tasks/{task}"));
    assert_eq!(paused["state"], "paused");
    assert_eq!(resume()["pause_reason"], paused["pause_reason"]);
}

#[test]
fn resolving_ends_an_incident_unless_a_later_occurrence_has_failed() {
    let api = start();
    let task = api.create_id(&noop("beat", &every_second()));
    let first = fail_next(&api, &task);
    let second = fail_next(&api, &task);
    resolve(&api, &task, first);
    assert_eq!(incidents(&api), ["beat failure"]);
    resolve(&api, &task, second);
    assert!(incidents(&api).is_empty());
}

#[test]
fn only_a_manual_run_with_the_values_of_the_schedule_ends_its_incident() {
    let api = start();
    let trigger = with(every_second(), json!({ "parameters": { "suite": "full" } }));
    let parameters = json!({
        "ref": { "type": "string", "default": "main" },
        "suite": { "type": "string", "default": "quick" },
    });
    let task = api.create_id(&with(noop("nightly", &trigger), json!({ "parameters": parameters })));
    fail_next(&api, &task);

    for (values, open) in [
        (json!({ "suite": "full", "ref": "v1" }), 1),
        (json!({ "suite": "quick" }), 1),
        (json!({ "suite": "full", "ref": "main" }), 0),
    ] {
        api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({ "parameters": values })).expect(202);
        api.succeed_running();
        assert_eq!(incidents(&api).len(), open, "{values}");
    }
}

#[test]
fn only_a_backfill_of_the_latest_failure_without_values_ends_the_incident() {
    let api = start();
    let parameters = json!({ "ref": { "type": "string", "default": "main" } });
    let task = api.create_id(&with(noop("nightly", &every_second()), json!({ "parameters": parameters })));
    let first = fail_next(&api, &task);
    let second = fail_next(&api, &task);
    api.pass(10);

    for (at, values, open) in
        [(first, json!({}), 1), (second, json!({ "parameters": { "ref": "v1" } }), 1), (second, json!({}), 0)]
    {
        let range = json!({ "from": at.to_string(), "to": Timestamp(at.0 + 1).to_string() });
        api.post(&format!("/api/scheduled-tasks/{task}/backfill"), &with(range, values.clone())).expect(200);
        api.succeed_running();
        assert_eq!(incidents(&api).len(), open, "{at} {values}");
    }
}

/// Starts a task with a value of `ref`, and ends that run.
fn run_with_ref(api: &Client, task: &str, value: &str, succeeds: bool) {
    let body = json!({ "parameters": { "ref": value } });
    let id = text(&api.post(&format!("/api/scheduled-tasks/{task}/run"), &body).expect(202), "id");
    if succeeds {
        api.succeed_running();
    } else {
        api.fail(&id);
    }
    api.pass(10);
}

#[test]
fn an_extra_run_of_a_scheduled_task_opens_no_incident_and_does_not_pause_it() {
    let api = start();
    let yearly = json!({ "type": "cron", "expression": "0 0 1 7 *" });
    let fields = json!({
        "parameters": { "ref": { "type": "string", "default": "main" } },
        "pause_after_failures": 2,
        "deadline": "1m",
    });
    let task = api.create_id(&with(noop("nightly", &yearly), fields));
    let failures = || api.get(&format!("/api/scheduled-tasks/{task}"))["failures_in_a_row"].clone();

    run_with_ref(&api, &task, "v1", false);
    api.pass(120_000);
    assert!(incidents(&api).is_empty());
    assert_eq!(failures(), 0);

    run_with_ref(&api, &task, "main", false);
    run_with_ref(&api, &task, "v1", true);
    assert_eq!(failures(), 1);
    api.pass(120_000);
    assert!(incidents(&api).contains(&"nightly failure".to_owned()));
}

#[test]
fn on_demand_an_extra_success_ends_only_an_incident_of_extra_failures() {
    let api = start();
    let parameters = json!({ "ref": { "type": "string", "default": "main" } });
    let task = api.create_id(&with(noop("deploy", &manual()), json!({ "parameters": parameters })));

    for (value, succeeds, open) in [
        ("v1", false, 1),
        ("v2", true, 0),
        ("main", false, 1),
        ("v1", false, 1),
        ("v2", true, 1),
        ("main", true, 0),
    ] {
        run_with_ref(&api, &task, value, succeeds);
        assert_eq!(incidents(&api).len(), open, "{value} {succeeds}");
        assert_eq!(api.list("/api/problems").len(), open, "{value} {succeeds}");
    }
}

#[test]
fn only_the_newest_failed_manual_run_or_a_later_one_ends_its_incident_and_its_problem() {
    for remedy in ["retry", "run", "resolve"] {
        let api = start();
        let task = api.create_id(&noop("nightly", &manual()));
        let run = || {
            api.pass(10);
            api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).expect(202)
        };
        let retry = |id: &str| {
            api.pass(10);
            api.post(&format!("/api/executions/{id}/retry"), &Value::Null).expect(202);
        };
        let older = text(&run(), "id");
        api.fail(&older);
        let newer = run();
        api.fail(&text(&newer, "id"));

        // The older run is then also the last one that has failed.
        retry(&older);
        api.fail(&older);
        retry(&older);
        api.succeed_running();
        assert_eq!(incidents(&api), ["nightly failure"]);
        assert_eq!(api.list("/api/problems")[0]["execution_id"], newer["id"]);

        match remedy {
            "retry" => retry(&text(&newer, "id")),
            "run" => drop(run()),
            _ => resolve(&api, &task, Timestamp(millis(&newer["scheduled_at"]))),
        }
        api.succeed_running();
        assert!(incidents(&api).is_empty(), "{remedy}");
        assert!(api.list("/api/problems").is_empty(), "{remedy}");
    }
}
