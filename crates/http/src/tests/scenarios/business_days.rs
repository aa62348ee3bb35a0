//! Schedules on business days, and starts for a date. The clock begins on Sunday, 1 March 2026.

use super::*;

const HOUR_MS: i64 = 3_600_000;
const BANK: &str = "/api/calendars/bank";

fn on_business_days(name: &str, expression: &str, rule: Value, fields: Value) -> Value {
    let rule = with(json!({ "calendar": "bank" }), rule);
    noop(name, &with(json!({ "type": "cron", "expression": expression, "business_days": rule }), fields))
}

fn pass_days(api: &Client, days: i64) {
    for _ in 0..days * 4 {
        api.pass(6 * HOUR_MS);
        api.succeed_running();
    }
}

/// The date and the verdict of each of a task's occurrences in the first week.
fn ledger(api: &Client, task: &str) -> String {
    let entries = api.list(&format!("/api/ledger?task={task}&from=2026-03-01&to=2026-03-08"));
    Vec::from_iter(entries.iter().map(|it| format!("{} {}", &text(it, "date")[8..], text(it, "verdict"))))
        .join(", ")
}

#[test]
fn the_ledger_the_proof_and_a_backfill_agree_after_an_edit_of_the_calendar() {
    let api = Client::start();
    api.put(BANK, &json!({ "days": ["Sat", "Sun"] }));
    let closing =
        api.create_id(&on_business_days("close", "0 18 6 * *", json!({ "roll": "previous" }), json!({})));
    let nightly =
        api.create_id(&on_business_days("load", "0 6 * * *", json!({}), json!({ "day_starts_at": "07:00" })));
    pass_days(&api, 2);

    api.put(BANK, &json!({ "days": ["Sat", "Sun", "2026-03-06"] }));
    api.pass(0);
    let next = &api.get(&format!("/api/scheduled-tasks/{closing}/explain"))["next"][0];
    assert_eq!(
        (&next["at"], &next["note"]),
        (&json!("2026-03-05T18:00:00.000Z"), &json!("moved from Fri 6 Mar"))
    );
    pass_days(&api, 6);

    assert_eq!(ledger(&api, &closing), "05 done");
    assert_eq!(ledger(&api, &nightly), "02 done, 03 done, 04 done, 05 done");
    let fires = api.list("/api/audit/fires?from=2026-03-01T12:00:00Z&to=2026-03-09T12:00:00Z");
    assert!(fires.len() == 5 && fires.iter().all(|fire| fire["status"] == "on_time"), "{fires:?}");

    let range = json!({ "from": "2026-03-01T00:00:00Z", "to": "2026-03-08T00:00:00Z", "again": true });
    api.post(&format!("/api/scheduled-tasks/{closing}/backfill"), &range).expect(200);
    api.succeed_running();
    let times =
        Vec::from_iter(executions(&api, &closing).iter().map(|it| text(it, "scheduled_at").to_owned()));
    assert_eq!(times, ["2026-03-05T18:00:00.000Z"; 2]);
}

#[test]
fn an_occurrence_that_was_moved_manually_runs_once_wherever_the_calendar_moves_it() {
    let api = Client::start();
    api.put(BANK, &json!({ "days": ["Sat", "Sun"] }));
    let tasks = ["previous", "next"].map(|roll| {
        let task = api.create_id(&on_business_days(roll, "0 18 5 * *", json!({ "roll": roll }), json!({})));
        let change = json!({ "at": "2026-03-05T18:00:00Z", "do": "move", "to": "2026-03-02T06:00:00Z" });
        api.post(&format!("/api/scheduled-tasks/{task}/occurrences"), &change).expect(200);
        task
    });
    pass_days(&api, 2);

    api.put(BANK, &json!({ "days": ["Sat", "Sun", "2026-03-05"] }));
    pass_days(&api, 6);
    for task in tasks {
        let statuses = Vec::from_iter(executions(&api, &task).iter().map(|it| text(it, "status").to_owned()));
        assert_eq!(statuses.iter().filter(|it| *it == "succeeded").count(), 1, "{statuses:?}");
    }
    let fires = api.list("/api/audit/fires?from=2026-03-01T12:00:00Z&to=2026-03-09T00:00:00Z");
    assert!(
        fires.iter().all(|fire| fire["status"] != "missed" && fire["status"] != "unexpected"),
        "{fires:?}"
    );
}

#[test]
fn a_start_for_a_past_date_makes_up_for_its_occurrence_and_suppresses_none() {
    let api = Client::start();
    let task = api.create_id(&with(
        noop("load", &json!({ "type": "cron", "expression": "0 18 * * *" })),
        json!({ "misfire": "skip", "parameters": { "table": { "default": "all" } } }),
    ));
    let start = |body: Value| api.post(&format!("/api/scheduled-tasks/{task}/run"), &body);
    api.pass(48 * HOUR_MS);

    assert_eq!(start(json!({ "date": "2026-03-03" })).problem(422, "invalid"), ["/date"], "still to come");
    for body in [
        json!({ "date": "2026-03-01" }),
        json!({ "date": "2026-03-02", "parameters": { "table": "one" } }),
        json!({ "date": "2026-03-03", "replace": false }),
    ] {
        start(body).expect(202);
        api.succeed_running();
    }
    assert!(ledger(&api, &task).starts_with("01 late, 02 missing, 03 pending"), "{}", ledger(&api, &task));
    assert_eq!(start(json!({ "date": "2026-03-04" })).problem(422, "invalid"), ["/date"]);

    api.pass(6 * HOUR_MS);
    api.succeed_running();
    assert!(ledger(&api, &task).contains("03 done"));
}

#[test]
fn business_days_need_an_existing_calendar_of_whole_days() {
    let api = Client::start();
    let task = on_business_days("close", "0 18 L * *", json!({ "roll": "skip" }), json!({}));
    let pointer = ["/trigger/business_days/calendar"];
    assert_eq!(api.post("/api/scheduled-tasks", &task).problem(422, "invalid"), pointer);

    let windows = json!({ "windows": ["22:00-04:00"] });
    api.put(BANK, &windows);
    assert_eq!(api.post("/api/scheduled-tasks", &task).problem(422, "invalid"), pointer);

    api.put(BANK, &json!({ "days": ["Sat/Sun"] }));
    api.create(&task);
    api.send("PUT", BANK, Some(&windows.to_string())).expect(422);
    api.send("DELETE", BANK, None).expect(409);
}

#[test]
fn a_rare_schedule_says_what_happens_on_a_closed_day() {
    let api = Client::start();
    api.put(BANK, &json!({ "days": ["Sat/Sun"] }));
    let refused = |expression, rule| {
        let task = on_business_days("close", expression, rule, json!({}));
        api.post("/api/scheduled-tasks", &task).problem(422, "invalid")
    };
    assert_eq!(refused("0 18 1,15 * *", json!({})), ["/trigger/business_days"]);
    assert_eq!(refused("0 18 31 * *", json!({ "roll": "previous" })), ["/trigger/expression"]);

    api.create(&on_business_days("weekly", "0 18 * * 5", json!({}), json!({})));
    api.create(&on_business_days("meant", "0 18 31 * *", json!({ "roll": "skip" }), json!({})));
}

/// Makes a task put some values of its run into the queue `work`.
fn reporting(task: Value) -> Value {
    let payload = "{{run.business_date}} {{run.month}} {{run.previous_month}} {{run.previous_scheduled_at}}";
    with(task, json!({ "action": { "type": "queue", "queue": "work", "payload": { "seen": payload } } }))
}

/// Completes the only job in that queue, and returns its values.
fn reported(api: &Client) -> String {
    let job = lease(api, "work", &json!({ "worker": "w" })).remove(0);
    succeed(api, &job);
    text(&job["payload"], "seen")
}

#[test]
fn months_and_the_interval_follow_the_occurrence_also_in_a_successor() {
    let rolled = on_business_days("close", "0 6 L * *", json!({ "roll": "next" }), json!({}));
    let early =
        noop("close", &json!({ "type": "cron", "expression": "0 6 1 * *", "day_starts_at": "07:00" }));
    for (task, expected) in [
        (rolled, "2026-04-01 2026-03 2026-02 2026-02-28T06:00:00.000Z"),
        (early, "2026-03-31 2026-03 2026-02 2026-03-01T06:00:00.000Z"),
    ] {
        let api = Client::start();
        api.put(BANK, &json!({ "days": ["2026-03-31"] }));
        let close = api.create_id(&reporting(task));
        api.create(&reporting(noop("send", &json!({ "type": "after", "tasks": [close] }))));

        // From noon on 1 March to 06:00 on 1 April.
        api.pass((30 * 24 + 18) * HOUR_MS);
        assert_eq!([reported(&api), reported(&api)], [expected; 2]);
    }
}

#[test]
fn an_interval_includes_the_days_that_a_calendar_excludes() {
    let api = Client::start();
    api.put(BANK, &json!({ "days": ["Sat", "Sun"] }));
    let daily = noop("load", &json!({ "type": "cron", "expression": "0 6 * * *" }));
    api.create(&with(reporting(daily), json!({ "calendars": ["bank"] })));
    api.pass(18 * HOUR_MS);
    assert_eq!(reported(&api), "2026-03-02 2026-03 2026-02 2026-02-27T06:00:00.000Z");
}

#[test]
fn the_ledger_has_each_date_once_across_a_clock_change() {
    let api = Client::start();
    let trigger = json!({ "type": "cron", "expression": "15 2 * * *", "timezone": "America/Chicago", "day_starts_at": "02:45" });
    let task = api.create_id(&noop("cut-off", &trigger));
    let dates = || {
        let entries = api.list(&format!("/api/ledger?task={task}&from=2026-03-06&to=2026-03-08"));
        Vec::from_iter(entries.iter().map(|it| text(it, "date")))
    };
    assert_eq!(dates(), ["2026-03-06", "2026-03-07", "2026-03-08"]);
    pass_days(&api, 9);
    assert_eq!(dates(), ["2026-03-06", "2026-03-07", "2026-03-08"]);
}

#[test]
fn an_occurrence_that_is_moved_far_keeps_its_date_in_the_ledger() {
    let api = Client::start();
    let task = api.create_id(&noop("close", &json!({ "type": "cron", "expression": "0 18 3 * *" })));
    let next = api.create_id(&noop("send", &json!({ "type": "after", "tasks": [task] })));
    let change = json!({ "at": "2026-03-03T18:00:00Z", "do": "move", "to": "2026-03-28T18:00:00Z" });
    api.post(&format!("/api/scheduled-tasks/{task}/occurrences"), &change).expect(200);
    assert_eq!([ledger(&api, &task), ledger(&api, &next)], ["03 pending"; 2]);

    pass_days(&api, 28);
    assert_eq!([ledger(&api, &task), ledger(&api, &next)], ["03 done"; 2]);
}

#[test]
fn a_join_after_runs_for_a_date_is_listed_under_that_date() {
    let api = Client::start();
    let daily = |name| api.create_id(&noop(name, &json!({ "type": "cron", "expression": "0 18 * * *" })));
    let tasks = [daily("prices"), daily("trades")];
    let join = api.create_id(&noop("settle", &json!({ "type": "after", "tasks": tasks, "by": "order" })));
    pass_days(&api, 3);

    // Only the second rerun completes the join.
    for (task, listed) in [(&tasks[0], json!([tasks[0]])), (&tasks[1], json!([tasks[1], join]))] {
        let order = json!({ "date": "2026-03-01", "confirm": listed });
        api.post(&format!("/api/scheduled-tasks/{task}/rerun"), &order).expect(200);
        api.succeed_running();
    }
    assert!(ledger(&api, &join).matches("01 done").count() == 2, "{}", ledger(&api, &join));
}

fn with_day_start(at: &str) -> Value {
    noop("load", &json!({ "type": "cron", "expression": "0 18 * * *", "day_starts_at": at }))
}

/// Fails the occurrence at 18:00 on 1 March, and returns the task and the path of the retry.
fn fail_with_day_start(api: &Client, at: &str) -> (String, String) {
    let task = api.create_id(&with_day_start(at));
    api.pass(7 * HOUR_MS);
    let run = text(&executions(api, &task)[0], "id");
    api.fail(&run);
    (task, format!("/api/executions/{run}/retry"))
}

#[test]
fn a_retry_keeps_its_recorded_date_when_the_day_starts_at_another_time() {
    let api = Client::start();
    let (task, retry) = fail_with_day_start(&api, "23:00");

    replace(&api, &task, &with_day_start("07:00"));
    api.post(&retry, &Value::Null).expect(202);
    let reopened =
        event_log(&api).into_iter().find(|event| event["type"] == "TaskReopened").expect("recorded");
    assert_eq!(reopened["data"]["business_date"], "2026-02-28", "{reopened}");
}

#[test]
fn a_retry_without_a_recorded_date_is_refused_while_it_would_work_for_another() {
    // Format 25 records no dates.
    let api = Client::on(|| Api::in_format(25));
    let (task, path) = fail_with_day_start(&api, "23:00");
    api.adopt_newest_format();
    let retry = || api.post(&path, &Value::Null);

    replace(&api, &task, &with_day_start("07:00"));
    assert!(retry().text.contains("--date 2026-02-28"), "{}", retry().text);
    replace(&api, &task, &with_day_start("22:00"));
    retry().expect(202);
}

#[test]
fn another_calendar_warns_of_the_occurrence_that_it_repeats_or_loses() {
    for (roll, days, expected) in
        [("previous", 2, "task skip --at 2026-03-03T18"), ("next", 3, "--date 2026-03-03")]
    {
        let api = Client::start();
        api.put(BANK, &json!({ "days": ["2026-03-03"] }));
        api.put("/api/calendars/other", &json!({ "days": ["12-25"] }));
        let on = |name| {
            on_business_days("close", "0 18 3 * *", json!({ "calendar": name, "roll": roll }), json!({}))
        };
        api.create(&on("bank"));
        let warnings = || {
            api.post("/api/scheduled-tasks/by-name/close/plan", &on("other")).expect(200)["warnings"]
                .to_string()
        };
        assert!(!warnings().contains("occurrence"), "{}", warnings());

        pass_days(&api, days);
        assert!(warnings().contains(expected), "{}", warnings());
    }
}
