//! Which run counts, and running work again. The clock begins at noon on Sunday, 1 March 2026.

use escapement_actors::intent::Intent;
use escapement_domain::starts::{NewJob, StartRequest};
use escapement_service::testing::caller;

use super::*;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Due at 18:00, with a parameter that has a default.
fn daily(name: &str) -> Value {
    let task = noop(name, &json!({ "type": "cron", "expression": "0 18 * * *" }));
    with(task, json!({ "parameters": { "shop": { "default": "all" } } }))
}

fn post(api: &Client, task: &str, action: &str, body: Value) -> Reply {
    api.post(&format!("/api/scheduled-tasks/{task}/{action}"), &body)
}

fn finish(api: &Client) {
    for _ in 0..4 {
        api.pass(1);
        api.succeed_running();
    }
}

fn running(api: &Client) -> Vec<Value> {
    api.list("/api/executions?status=running")
}

fn fail_running(api: &Client) -> String {
    let id = text(&running(api)[0], "id");
    api.fail(&id);
    id
}

fn verdicts(api: &Client, task: &str, last_day: u8) -> Vec<String> {
    let mut listed = api.list(&format!("/api/ledger?task={task}&from=2026-03-01&to=2026-03-0{last_day}"));
    listed.sort_by_key(|entry| text(entry, "scheduled_at"));
    listed.iter().map(|entry| text(entry, "verdict")).collect()
}

fn resolve(api: &Client, task: &str, day: u8) {
    let at = format!("2026-03-0{day}T18:00:00Z");
    post(api, task, "resolve", json!({ "scheduled_at": at, "reason": "done by hand" })).expect(200);
}

fn left_out(backfill: &Value) -> Vec<String> {
    let listed = backfill["left_out"].as_array().into_iter().flatten();
    listed.map(|it| text(it, "reason")).collect()
}

#[test]
fn a_backfill_runs_only_what_is_open_and_includes_its_last_date() {
    let api = Client::start();
    let task = api.create_id(&daily("billing"));
    api.pass(6 * HOUR_MS);
    finish(&api);
    for _ in 0..3 {
        api.pass(DAY_MS);
        fail_running(&api);
    }
    resolve(&api, &task, 2);

    let week = json!({ "from": "2026-03-01", "to": "2026-03-04" });
    let first = post(&api, &task, "backfill", week.clone()).expect(200);
    assert_eq!((&first["total"], left_out(&first)), (&json!(2), vec!["done".into(), "resolved".into()]));
    let second = post(&api, &task, "backfill", week.clone()).expect(200);
    assert_eq!(left_out(&second), ["done", "resolved", "under_way", "under_way"]);

    finish(&api);
    assert_eq!(verdicts(&api, &task, 4), ["done", "resolved", "late", "done"]);
    assert_eq!(post(&api, &task, "backfill", with(week, json!({ "again": true }))).expect(200)["total"], 4);
}

#[test]
fn a_backfill_repeats_no_date_that_was_done_at_another_time_or_before_the_task_existed() {
    let api = Client::start();
    let task = api.create_id(&daily("billing"));
    api.pass(6 * HOUR_MS);
    finish(&api);
    replace(&api, &task, &noop("billing", &json!({ "type": "cron", "expression": "0 17 * * *" })));

    let range = json!({ "from": "2026-02-27", "to": "2026-03-01" });
    assert_eq!(post(&api, &task, "backfill", range.clone()).expect(200)["total"], 2);
    finish(&api);
    assert_eq!(left_out(&post(&api, &task, "backfill", range).expect(200)), ["done"; 3]);
}

#[test]
fn a_backfill_finds_the_gaps_of_a_frequent_task() {
    let api = Client::start();
    let task = api.create_id(&noop("poll", &json!({ "type": "cron", "expression": "* * * * *" })));
    for minute in 0..30 {
        api.pass(60_000);
        if minute == 27 { drop(fail_running(&api)) } else { api.succeed_running() }
    }

    let range = json!({ "from": "2026-03-01T12:01:00Z", "to": "2026-03-01T12:30:00Z" });
    let started = post(&api, &task, "backfill", range).expect(200);
    assert_eq!((&started["total"], left_out(&started).len()), (&json!(1), 29));
}

#[test]
fn a_run_before_the_occurrence_of_its_date_replaces_it_or_is_extra() {
    let api = Client::start();
    let task = api.create_id(&daily("payroll"));
    let today = |fields| post(&api, &task, "run", with(json!({ "date": "2026-03-01" }), fields));
    assert_eq!(today(json!({})).problem(422, "invalid"), ["/date"]);

    assert_eq!(today(json!({ "again": true })).problem(422, "invalid"), ["/date"]);

    today(json!({ "replace": false })).expect(202);
    finish(&api);
    assert_eq!(verdicts(&api, &task, 1), ["pending"]);

    today(json!({ "replace": true })).expect(202);
    assert_eq!(today(json!({ "replace": true })).problem(422, "invalid"), ["/date"]);
    finish(&api);
    api.pass(7 * HOUR_MS);
    assert_eq!((executions(&api, &task).len(), verdicts(&api, &task, 1)), (2, vec!["done".into()]));
}

#[test]
fn only_a_regular_run_releases_a_join() {
    let api = Client::start();
    let sales = api.create_id(&daily("sales"));
    let close = api.create_id(&noop("close", &json!({ "type": "after", "tasks": ["sales"], "by": "date" })));
    let north = json!({ "date": "2026-02-27", "parameters": { "shop": "north" } });

    post(&api, &sales, "run", north.clone()).expect(202);
    finish(&api);
    assert_eq!(executions(&api, &close).len(), 0);

    post(&api, &sales, "run", with(north, json!({ "regular": true }))).expect(202);
    finish(&api);
    assert_eq!(executions(&api, &close).len(), 1);
    assert_eq!(post(&api, &sales, "run", json!({ "date": "2026-02-27" })).problem(422, "invalid"), ["/date"]);
}

#[test]
fn an_extra_run_does_not_move_a_watermark() {
    let api = Client::start();
    let declared =
        json!({ "shop": { "default": "eu" }, "after": { "default": 0, "from": "/previous/result/passed" } });
    let task =
        api.create_id(&with(noop("load", &json!({ "type": "manual" })), json!({ "parameters": declared })));

    let mut read = Vec::new();
    for shop in ["us", "eu", "eu"] {
        post(&api, &task, "run", json!({ "parameters": { "shop": shop } })).expect(202);
        read.push(running(&api)[0]["parameters"]["after"].clone());
        finish(&api);
    }
    assert_eq!(read, [0, 0, 7]);
}

#[test]
fn a_run_keeps_its_date_when_the_start_of_the_day_changes() {
    let api = Client::start();
    let trades = api.create_id(&daily("trades"));
    let book = api.create_id(&noop("book", &json!({ "type": "after", "tasks": ["trades"], "by": "date" })));
    api.pass(6 * HOUR_MS);

    let later = json!({ "type": "cron", "expression": "0 18 * * *", "day_starts_at": "20:00" });
    replace(&api, &trades, &with(daily("trades"), json!({ "trigger": later })));
    finish(&api);
    assert_eq!(executions(&api, &book)[0]["business_date"], "2026-03-01");
}

#[test]
fn a_retry_leaves_out_the_successors_that_were_resolved() {
    let api = Client::start();
    let prices = api.create_id(&daily("prices"));
    let step = api.create_id(&noop("step", &json!({ "type": "after", "tasks": ["prices"] })));
    let join = api.create_id(&noop("join", &json!({ "type": "after", "tasks": ["prices"], "by": "date" })));
    api.pass(6 * HOUR_MS);
    let failed = fail_running(&api);
    [&step, &join].into_iter().for_each(|task| resolve(&api, task, 1));

    api.post(&format!("/api/executions/{failed}/retry"), &Value::Null).expect(202);
    finish(&api);
    assert_eq!(
        [&prices, &step, &join].map(|task| verdicts(&api, task, 1)),
        [["done"], ["resolved"], ["resolved"]]
    );
    assert_eq!(api.list("/api/executions?status=succeeded").len(), 1);
}

#[test]
fn a_retry_of_a_resolved_occurrence_needs_again() {
    let api = Client::start();
    let task = api.create_id(&daily("payroll"));
    api.pass(6 * HOUR_MS);
    let retry = format!("/api/executions/{}/retry", fail_running(&api));
    resolve(&api, &task, 1);

    let refused = api.post(&retry, &Value::Null);
    assert!(refused.text.contains("ada has resolved this occurrence"), "{}", refused.text);
    api.post(&retry, &json!({ "again": true })).expect(202);
}

#[test]
fn a_secret_value_is_repeated_only_for_the_user_who_gave_it() {
    let api = Client::start();
    let declared = json!({ "password": { "type": "string", "secret": true } });
    let task =
        api.create_id(&with(noop("login", &json!({ "type": "manual" })), json!({ "parameters": declared })));
    post(&api, &task, "run", json!({ "date": "2026-02-27", "parameters": { "password": "opensesame" } }))
        .expect(202);
    let retry = format!("/api/executions/{}/retry", fail_running(&api));

    let bob = api.user("bob", "acme", Role::Admin);
    let rerun = json!({ "date": "2026-02-27", "confirm": [task] });
    assert_eq!(
        [bob.post(&retry, &Value::Null).status, post(&bob, &task, "rerun", rerun.clone()).status],
        [403; 2]
    );

    post(&api, &task, "rerun", rerun).expect(200);
    assert_eq!(running(&api)[0]["requesters"], json!(["ada"]));
}

#[test]
fn the_successors_of_jobs_that_began_together_are_not_one_occurrence() {
    let api = Client::start();
    let job = api.create_id(&with(noop("job", &json!({ "type": "manual" })), json!({ "overlap": "allow" })));
    let after = noop("after", &json!({ "type": "after", "tasks": ["job"] }));
    api.create_id(&with(after, json!({ "overlap": "allow" })));
    post(&api, &job, "runs", json!({ "runs": [{}, {}] })).expect(202);
    running(&api).iter().for_each(|job| api.node().succeed(text(job, "id").parse().expect("an id")));

    let failed = fail_running(&api);
    finish(&api);
    api.post(&format!("/api/executions/{failed}/retry"), &Value::Null).expect(202);
}

#[test]
fn a_chain_leaves_out_a_successor_that_has_run_for_its_date() {
    let api = Client::start();
    let up = api.create_id(&daily("up"));
    let down = api.create_id(&noop("down", &json!({ "type": "after", "tasks": ["up"] })));
    api.pass(6 * HOUR_MS);
    fail_running(&api);

    for task in [&down, &up] {
        post(&api, task, "run", json!({ "date": "2026-03-01" })).expect(202);
        finish(&api);
    }
    assert_eq!(api.list("/api/executions?status=succeeded").len(), 2);
    assert_eq!([&up, &down].map(|task| verdicts(&api, task, 1)), [["done"]; 2]);
}

#[test]
fn dates_from_before_a_task_existed_get_verdicts_and_keep_them_when_its_day_starts_later() {
    let api = Client::start();
    let task = api.create_id(&daily("usage"));
    post(&api, &task, "run", json!({ "date": "2026-02-25" })).expect(202);
    fail_running(&api);
    post(&api, &task, "resolve", json!({ "scheduled_at": "2026-02-25T18:00:00Z", "reason": "gone" }))
        .expect(200);
    post(&api, &task, "run", json!({ "date": "2026-02-27" })).expect(202);
    finish(&api);

    let later = json!({ "type": "cron", "expression": "0 18 * * *", "day_starts_at": "20:00" });
    replace(&api, &task, &with(daily("usage"), json!({ "trigger": later })));
    let started =
        post(&api, &task, "backfill", json!({ "from": "2026-02-25", "to": "2026-02-27" })).expect(200);
    assert_eq!(left_out(&started), ["resolved", "done"]);
    assert_eq!(running(&api)[0]["business_date"], "2026-02-26");
}

#[test]
fn again_does_not_drop_the_values_that_a_date_had() {
    let api = Client::start();
    let task = api.create_id(&daily("sales"));
    post(&api, &task, "run", json!({ "date": "2026-02-27", "parameters": { "shop": "x" }, "regular": true }))
        .expect(202);
    finish(&api);

    let backfill = json!({ "from": "2026-02-27", "to": "2026-02-27", "again": true });
    for (action, body) in [("run", json!({ "date": "2026-02-27", "again": true })), ("backfill", backfill)] {
        assert_eq!(post(&api, &task, action, body).problem(422, "invalid"), ["/again"]);
    }
}

#[test]
fn a_run_with_other_values_from_format_25_does_no_date_from_before_its_task_existed() {
    let api = Client::on(|| Api::in_format(25));
    let task = api.create_id(&daily("sales"));
    let south = json!({ "parameters": { "shop": "south" } });
    let day = json!({ "from": "2026-02-25", "to": "2026-02-25" });
    post(&api, &task, "backfill", with(day, south.clone())).expect(200);
    finish(&api);
    post(&api, &task, "run", with(south, json!({ "date": "2026-02-26" }))).expect(202);
    finish(&api);
    post(&api, &task, "backfill", json!({ "from": "2026-02-27", "to": "2026-02-27" })).expect(200);
    finish(&api);
    api.adopt_newest_format();

    for date in ["2026-02-25", "2026-02-26"] {
        let rerun = post(&api, &task, "rerun", json!({ "date": date, "confirm": [task] }));
        assert_eq!(rerun.problem(422, "invalid"), ["/date"]);
    }
    let range = json!({ "from": "2026-02-25", "to": "2026-02-27" });
    let started = post(&api, &task, "backfill", range).expect(200);
    assert_eq!((&started["total"], left_out(&started)), (&json!(2), vec!["done".into()]));
}

#[test]
fn a_run_that_format_25_put_just_after_an_instant_counts_for_it() {
    let api = Client::on(|| Api::in_format(25));
    let task = api.create_id(&daily("sales"));
    // 0.5.0 gave this time, a millisecond after 18:00 on the day before, to a plain run for that date.
    let job = NewJob { scheduled_at: Some(Timestamp(NOW.0 - 18 * HOUR_MS + 1)), ..NewJob::default() };
    let id = task.parse().expect("an id");
    let request = StartRequest::Run { task: id, jobs: vec![job], override_reason: None }.into();
    let ada = caller("ada", "acme", &[Role::Admin]);
    api.system.block_on(api.node().execute(&ada, Intent::OfTask { task: id, request })).expect("accepted");
    finish(&api);
    api.adopt_newest_format();

    let date = json!({ "date": "2026-02-28" });
    assert_eq!(post(&api, &task, "run", date.clone()).problem(422, "invalid"), ["/date"]);
    let day = json!({ "from": "2026-02-28", "to": "2026-02-28" });
    assert_eq!(left_out(&post(&api, &task, "backfill", day).expect(200)), ["done"]);

    post(&api, &task, "rerun", with(date, json!({ "confirm": [task] }))).expect(200);
    api.pass(1);
    assert_eq!(running(&api)[0]["scheduled_at"], "2026-02-28T18:00:00.000Z");
}
