//! Every occurrence of a trigger fires once, and none is omitted.

use super::*;

/// The scheduled times of executions, oldest first.
fn instants(executions: &[Value]) -> Vec<i64> {
    let mut instants: Vec<i64> =
        executions.iter().map(|execution| millis(&execution["scheduled_at"])).collect();
    instants.sort_unstable();
    instants
}

#[test]
fn an_interval_omits_no_occurrence() {
    let api = Client::start();
    let trigger = json!({ "type": "interval", "every": "1s", "anchor": "2026-01-01T00:00:00.250Z" });
    let task = api.create_id(&noop("beat", &trigger));
    let instants = instants(&work_until(&api, &task, 4));
    assert!(instants.iter().all(|instant| instant % 1_000 == 250), "{instants:?}");
    assert!(instants.windows(2).all(|pair| pair[1] - pair[0] == 1_000), "{instants:?}");
}

#[test]
fn a_time_in_the_past_is_rejected_or_run_immediately_as_configured() {
    let api = Client::start();
    let past = |if_past: &str| json!({ "type": "once", "at": api.instant_in(-60_000), "if_past": if_past });
    let refused = api.post("/api/scheduled-tasks/", &noop("late", &past("refuse")));

    assert_eq!(refused.expect(422)["errors"][0]["pointer"], "/trigger/at", "{}", refused.text);
    let task = api.create_id(&noop("late", &past("run")));
    work_until(&api, &task, 1);
}

#[test]
fn a_manual_execution_records_its_trigger_and_timing() {
    let api = Client::start();
    let task = api.create_id(&noop("by-hand", &json!({ "type": "manual" })));
    let first = text(&api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).expect(202), "id");
    api.work(TICK_MS);
    let ended = assert_status(&api, &first, "succeeded");
    assert_eq!((&ended["trigger"], &ended["task_id"]), (&json!("manual"), &json!(task)));
    for field in ["task_version", "fired_at", "started_at", "finished_at", "attempts", "log_index"] {
        assert!(!ended[field].is_null(), "{field} in {ended}");
    }
    assert_eq!(ended["attempts"][0]["outcome"], "succeeded", "{ended}");
}

#[test]
fn a_rule_fires_and_is_reconciled_and_forecast() {
    let api = Client::start();
    let from = api.instant_in(-1_000);
    let trigger = json!({ "type": "rrule", "rule": "FREQ=SECONDLY", "start": "1990-01-01" });
    let task = api.create_id(&noop("beat", &trigger));
    let forecast = api.get("/api/schedules/forecast?horizon=1h&step=1m");
    assert_eq!(forecast["peak"]["fires"], 60, "{forecast}");
    let succeeded = work_until(&api, &task, 2);
    let to = text(&succeeded[0], "scheduled_at");
    let fires = items(&api.get(&format!("/api/audit/fires?from={from}&to={to}")));
    let has_fired = |fire: &Value| fire["status"] == "on_time" || fire["status"] == "late";
    assert!(!fires.is_empty() && fires.iter().all(has_fired), "{fires:?}");
}

#[test]
fn times_that_several_schedules_share_fire_once() {
    let api = Client::start();
    let schedules = ["*/2 * * * * *", "*/3 * * * * *"]
        .map(|expression| json!({ "type": "cron", "expression": expression }));
    let task = api.create_id(&with(
        noop("both", &json!(schedules)),
        json!({ "overlap": "allow", "end_at": api.instant_in(60_000) }),
    ));
    let mut seconds: Vec<u32> = Vec::new();
    for execution in work_until(&api, &task, 5) {
        seconds.push(text(&execution, "scheduled_at")[17..19].parse().expect("seconds"));
    }
    let gaps: Vec<u32> = seconds
        .windows(2)
        .map(|pair| pair[0].abs_diff(pair[1]).min(60 - pair[0].abs_diff(pair[1])))
        .collect();
    assert!(seconds.iter().all(|second| second % 2 == 0 || second % 3 == 0), "{seconds:?}");
    assert!(gaps.contains(&1) && gaps.iter().all(|gap| [1, 2].contains(gap)), "{seconds:?}");
    let range = format!("from={}&to={}", api.instant_in(-60_000), api.instant_in(1));
    let fires = api.all(&format!("/api/audit/fires?{range}"));
    assert!(
        fires.len() == seconds.len() && fires.iter().all(|fire| fire["status"] == "on_time"),
        "{fires:?}"
    );
}

#[test]
fn an_event_that_failed_its_filter_is_retried_only_if_it_passes_the_current_one() {
    let api = Client::start();
    let listener = |filter: &str| {
        with(
            queued("build", "builds"),
            json!({ "trigger": { "type": "event", "name": "push", "filter": filter } }),
        )
    };
    let task = api.create_id(&listener("event.payload.size > 1"));
    let publish =
        |payload| api.post("/api/events", &json!({ "name": "push", "payload": payload })).expect(202);
    assert_eq!(publish(json!({ "size": 0 }))["matched"], 0);

    let published = publish(json!({ "size": "2" }));
    let failed = &published["failed"][0];
    assert_eq!((&failed["task_name"], &published["executions"]), (&json!("build"), &json!([])));
    assert!(text(failed, "reason").contains("event.payload.size"), "{published}");
    let id = text(failed, "execution_id");
    assert_eq!(assert_status(&api, &id, "failed")["error"], failed["reason"]);

    for (filter, status) in [("size > 1", 409), ("size == '1'", 409), ("size == '2'", 202)] {
        let changed = listener(&format!("event.payload.{filter}")).to_string();
        api.send("PUT", &format!("/api/scheduled-tasks/{task}"), Some(&changed)).expect(200);
        api.post(&format!("/api/executions/{id}/retry"), &Value::Null).expect(status);
    }
}

#[test]
fn a_workflow_whose_filter_has_failed_has_no_steps_until_a_forced_retry() {
    let api = Client::start();
    let trigger = json!({ "type": "event", "name": "push", "filter": "event.payload > 1" });
    let steps = json!({ "only": { "action": { "type": "builtin", "operation": "noop" } } });
    api.create(&json!({ "name": "build", "trigger": trigger, "steps": steps }));
    let published = api.post("/api/events", &json!({ "name": "push", "payload": "2" })).expect(202);
    let id = text(&published["failed"][0], "execution_id");
    assert_eq!(api.get(&format!("/api/runs/{id}"))["status"], "failed");

    api.post(&format!("/api/runs/{id}/retry"), &Value::Null).problem(409, "unprepared");
    api.post(&format!("/api/executions/{id}/retry?force=true"), &Value::Null).expect(202);
    api.work(1_000);
    assert_status(&api, &id, "succeeded");
}
