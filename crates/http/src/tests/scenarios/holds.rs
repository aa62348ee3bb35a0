//! Holds and enforced calendars: what they report, who can lift them, and how their waits are explained.

use super::*;

const HOUR_MS: i64 = 3_600_000;

fn act(api: &Client, task: &str, action: &str, body: Value) -> Reply {
    api.post(&format!("/api/scheduled-tasks/{task}/{action}"), &body)
}

/// An enforced calendar that is closed for an hour.
fn freeze(from_ms: i64) -> Value {
    let window = format!("{}/{}", &instant(from_ms)[..16], &instant(from_ms + HOUR_MS)[..16]);
    json!({ "timezone": "UTC", "windows": [window], "enforce": true })
}

fn deploy(trigger: Value) -> Value {
    with(queued("deploy", "deploys"), json!({ "calendars": ["freeze"], "trigger": trigger }))
}

#[track_caller]
fn assert_waits(api: &Client, id: &str, reason: &str) {
    let task = text(&execution(api, id), "task_id");
    let waits = &api.get(&format!("/api/scheduled-tasks/{task}/explain"))["waits_for"];
    let own = waits.as_array().expect("a list").iter().find(|wait| wait["execution_id"] == id);
    assert_eq!(own.expect("its wait")["reason"], reason, "{waits}");
}

/// The time that `why` attributes to a reason.
fn waited_ms(api: &Client, id: &str, reason: &str) -> i64 {
    let why = api.get(&format!("/api/executions/{id}/why"));
    let periods = why["periods"].as_array().expect("a list").iter().filter(|it| it["reason"] == reason);
    periods.filter_map(|it| it["duration_ms"].as_i64()).sum()
}

#[test]
fn a_hold_counts_its_jobs_and_outlasts_a_definition_that_says_active() {
    let api = Client::start();
    let definition = with(queued("mail", "mails"), json!({ "state": "active" }));
    let task = api.create_id(&definition);
    let jobs = [(); 3].map(|()| run(&api, &task));
    let leased = || lease(&api, "mails", &json!({ "worker": "w" })).len();
    assert_eq!(leased(), 1);

    let paused = act(&api, &task, "pause", Value::Null).expect(200);
    assert_eq!(paused["pause_effect"], json!({ "held": 0, "continuing": 3 }));
    let held = act(&api, &task, "pause", json!({ "hold": true })).expect(200);
    assert_eq!(held["pause_effect"], json!({ "held": 2, "continuing": 1 }));

    replace(&api, &task, &held);
    replace(&api, &task, &definition);
    api.pass(5_000);
    assert_eq!(api.list("/api/scheduled-tasks")[0]["hold"]["reason"], "held");
    assert_waits(&api, &jobs[1], "held");
    assert_eq!(leased(), 0);

    assert!(act(&api, &task, "resume", Value::Null).expect(200)["hold"].is_null());
    api.pass(3_000);
    assert_eq!(leased(), 1);
    assert_eq!(waited_ms(&api, &jobs[1], "held"), 5_000);
}

#[test]
fn a_request_gets_the_true_answer_before_the_wheel_has_planned_the_calendar() {
    let api = Client::start();
    api.put("/api/calendars/freeze", &freeze(HOUR_MS));
    let task = api.create_id(&deploy(manual()));
    let job = run(&api, &task);
    api.post(&format!("/api/executions/{job}/cancel"), &Value::Null).expect(202);

    api.node().advance(HOUR_MS);
    act(&api, &task, "run", Value::Null).expect(409);
    api.node().advance(HOUR_MS);
    api.post(&format!("/api/runs/{job}/retry"), &Value::Null).expect(202);
}

#[test]
fn only_an_administrator_gets_work_past_a_freeze() {
    let api = Client::start();
    let editor = api.user("eve", "acme", Role::Editor);
    api.put("/api/calendars/freeze", &freeze(HOUR_MS));
    let task = editor.create_id(&deploy(manual()));
    let [waiting, first, second] = [(); 3].map(|()| run(&api, &task));
    api.pass(HOUR_MS);
    assert_waits(&api, &waiting, "calendar");

    let unfrozen = queued("deploy", "deploys").to_string();
    assert_rejected(&editor, "PUT", &format!("/api/scheduled-tasks/{task}"), &unfrozen, Some("/calendars"));
    for (kind, id) in [("executions", first), ("runs", second)] {
        api.post(&format!("/api/executions/{id}/cancel"), &Value::Null).expect(202);
        let retry = format!("/api/{kind}/{id}/retry");
        api.post(&retry, &Value::Null).expect(409);
        api.post(&retry, &json!({ "override_calendar": " " })).expect(422);
        editor.post(&retry, &json!({ "override_calendar": "hotfix" })).expect(403);
        api.post(&retry, &json!({ "override_calendar": "hotfix" })).expect(202);
        assert_waits(&api, &id, "queue");
    }

    api.pass(5_000);
    let release = format!("/api/executions/{waiting}/override-calendar");
    editor.post(&release, &json!({ "reason": "hotfix" })).expect(403);
    api.post(&release, &json!({ "reason": "hotfix" })).expect(200);
    api.pass(3_000);
    assert_waits(&api, &waiting, "queue");
    assert_eq!(waited_ms(&api, &waiting, "calendar"), 5_000);
    assert_eq!(event_log(&api).iter().filter(|it| it["type"] == "CalendarOverridden").count(), 3);
}

#[test]
fn a_wait_names_the_earlier_run_whose_call_is_frozen() {
    let api = Client::start();
    api.put("/api/calendars/freeze", &freeze(HOUR_MS));
    api.create_id(&deploy(manual()));
    let steps = json!({ "prod": { "call": { "task": "deploy" } } });
    let release = json!({ "name": "release", "trigger": manual(), "overlap": "queue_all", "steps": steps });
    let task = api.create_id(&release);
    api.pass(HOUR_MS);
    let earlier = run(&api, &task);

    let hotfix = act(&api, &task, "run", json!({ "override_calendar": "outage" })).expect(202);
    let wait = text(&hotfix, "waiting_for");
    assert!(wait.contains(&earlier) && wait.contains("override-calendar"), "{wait}");
    api.pass(5_000);
    let why = api.get(&format!("/api/executions/{}/why", text(&hotfix, "id")));
    assert!(why.to_string().contains(&wait), "{why}");
}

#[test]
fn a_task_refuses_a_calendar_without_an_effect_and_a_calendar_warns_of_losing_it() {
    let api = Client::start();
    let put = |calendar: Value| api.send("PUT", "/api/calendars/freeze", Some(&calendar.to_string()));
    put(json!({ "days": ["12-24"] })).expect(201);
    let task = deploy(json!({ "type": "timer" }));
    for (path, body) in [("", &task), ("apply", &json!({ "tasks": [task] }))] {
        let problem = api.post(&format!("/api/scheduled-tasks/{path}"), body).expect(422).to_string();
        assert!(problem.contains("/calendars/0") && problem.contains("`enforce: true`"), "{problem}");
    }
    put(freeze(0)).expect(200);
    api.create(&task);

    assert!(
        put(json!({ "days": ["12-25"] })).expect(200)["warnings"].to_string().contains("`enforce: true`")
    );
    let enforced = put(json!({ "days": ["12-25"], "enforce": true })).expect(200);
    assert!(enforced["warnings"].to_string().contains("UTC"), "{enforced}");
    assert_eq!(put(enforced.clone()).expect(200), enforced, "it can be sent back");
    assert!(put(freeze(0)).expect(200)["warnings"].is_null());
}

#[test]
fn the_waits_for_a_delay_and_a_key_are_explained() {
    let api = Client::start();
    let task = api.create_id(&long("sync", json!({})));
    act(&api, &task, "run", json!({ "key": "k" })).expect(202);
    let job = text(&act(&api, &task, "run", json!({ "key": "k", "delay": "5s" })).expect(202), "id");
    assert_waits(&api, &job, "delay");

    api.pass(5_000);
    api.pass(3_000);
    assert_waits(&api, &job, "key");
    assert_eq!(["delay", "key"].map(|reason| waited_ms(&api, &job, reason)), [5_000, 3_000]);
}
