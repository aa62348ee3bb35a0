//! What a task inherits from those that it runs after: their zone, and a join by date.

use super::*;

const APPLY: &str = "/api/scheduled-tasks/apply";

fn scheduled(name: &str, expression: &str, zone: &str) -> Value {
    noop(name, &json!({ "type": "cron", "expression": expression, "timezone": zone }))
}

fn after(name: &str, tasks: &[&str], fields: Value) -> Value {
    noop(name, &with(json!({ "type": "after", "tasks": tasks }), fields))
}

fn path(name: &str) -> String {
    format!("/api/scheduled-tasks/by-name/{name}")
}

/// The `by` and the `timezone` of a stored task.
fn inherited(api: &Client, name: &str) -> Value {
    let task = api.get(&path(name));
    json!([task["trigger"]["by"], task["trigger"]["timezone"]])
}

fn planned_change(api: &Client, task: &Value) -> String {
    text(&api.post(&format!("{}/plan", path(&text(task, "name"))), task).expect(200), "change")
}

#[test]
fn an_apply_in_any_order_gives_the_definitions_that_single_saves_give() {
    let api = Client::start();
    let titled = json!({ "title": "{{run.previous_month}}" });
    let tasks = [
        with(after("archive", &["send"], json!({})), titled.clone()),
        after("send", &["convert"], json!({})),
        with(after("summary", &["sales", "rates"], json!({})), titled),
        after("convert", &["sales", "rates"], json!({})),
        scheduled("sales", "0 3 * * *", "Asia/Tokyo"),
        scheduled("rates", "0 4 * * *", "Asia/Tokyo"),
    ];
    for _ in 0..2 {
        api.post(APPLY, &json!({ "tasks": tasks })).expect(200);
    }

    assert_eq!(inherited(&api, "convert"), json!(["date", null]));
    assert_eq!(inherited(&api, "summary"), json!(["date", "Asia/Tokyo"]), "its title needs the zone");
    assert_eq!(inherited(&api, "archive"), json!([null, "Asia/Tokyo"]));
    for task in &tasks {
        let printed = api.get(&path(&text(task, "name")));
        assert_eq!(printed["version"], 1, "{printed}");
        assert_eq!([planned_change(&api, task), planned_change(&api, &printed)], ["none"; 2], "{task}");
    }
}

#[test]
fn a_join_that_cannot_be_by_date_must_say_so_and_a_diamond_need_not() {
    let api = Client::start();
    api.create(&scheduled("daily", "0 3 * * *", "UTC"));
    api.create(&scheduled("nightly", "0 1 * * *", "UTC"));
    api.create(&scheduled("hourly", "0 * * * *", "UTC"));
    api.create(&scheduled("abroad", "0 3 * * *", "Asia/Tokyo"));
    api.create(&noop("unscheduled", &manual()));
    for (other, fields, reason) in [
        ("hourly", json!({}), "more than once a day"),
        ("unscheduled", json!({}), "has no schedule"),
        ("nightly", json!({ "condition": "all_done" }), "`condition`"),
        ("abroad", json!({ "timezone": "UTC" }), "Asia/Tokyo"),
    ] {
        let join = after("join", &["daily", other], fields);
        let error = api.post("/api/scheduled-tasks/", &join).expect(422)["errors"][0].take();
        assert_eq!(error["pointer"], "/trigger/by");
        assert!([reason, "`by: order`"].iter().all(|part| text(&error, "detail").contains(part)), "{error}");
    }

    let zoneless = after("join", &["daily", "abroad"], json!({ "by": "order" }));
    assert_eq!(
        api.post("/api/scheduled-tasks/", &zoneless).expect(422)["errors"][0]["pointer"],
        "/trigger/timezone"
    );
    api.create(&after("join", &["daily", "hourly"], json!({ "by": "order" })));
    api.create(&after("side", &["join"], json!({})));
    api.create(&after("diamond", &["join", "side"], json!({})));
    assert_eq!(inherited(&api, "diamond"), json!(["order", "UTC"]));
}

#[test]
fn a_stored_task_keeps_its_meaning_until_its_old_document_is_saved() {
    let api = Client::start();
    api.create(&scheduled("sales", "0 3 * * *", "Asia/Tokyo"));
    api.create(&scheduled("rates", "0 4 * * *", "Asia/Tokyo"));
    // This is stored as earlier releases stored a join without these fields.
    let stored = api.create(&after("join", &["sales", "rates"], json!({ "by": "order", "timezone": "UTC" })));

    assert_eq!(inherited(&api, "join"), json!(["order", "UTC"]));
    assert_eq!(planned_change(&api, &stored), "none");
    assert_eq!(planned_change(&api, &after("join", &["sales", "rates"], json!({}))), "replace");
}

#[test]
fn a_new_zone_is_refused_unless_the_successors_that_inherited_the_old_one_are_saved_too() {
    let api = Client::start();
    api.create(&scheduled("load", "0 3 * * *", "Asia/Tokyo"));
    api.create(&after("join", &["load"], json!({ "by": "date" })));
    api.create(&after("own", &["load"], json!({ "timezone": "America/Denver" })));
    let send = after("send", &["join"], json!({}));
    api.create(&send);

    let moved = scheduled("load", "0 3 * * *", "Europe/Berlin");
    let refused = api.send("PUT", &path("load"), Some(&moved.to_string())).expect(422);
    assert!(refused.to_string().contains("`send` has inherited the zone"), "{refused}");
    api.post(APPLY, &json!({ "tasks": [moved] })).expect(422);

    api.post(APPLY, &json!({ "tasks": [send, moved] })).expect(200);
    assert_eq!(inherited(&api, "send"), json!([null, "Europe/Berlin"]));
    assert_eq!(inherited(&api, "own"), json!([null, "America/Denver"]));
}

#[test]
fn hidden_tasks_count_but_are_not_named() {
    let admin = Client::start();
    admin.create(&scheduled("payroll", "0 * * * *", "Asia/Tokyo"));
    admin.create(&with(after("shown", &["payroll"], json!({})), qa()));
    admin.create(&with(scheduled("load", "0 3 * * *", "Asia/Tokyo"), qa()));
    let limited = admin.key("qa", "editor", qa());

    let join = with(after("join", &["shown", "load"], json!({})), qa());
    let refused = limited.post("/api/scheduled-tasks/", &join).expect(422).to_string();
    assert!(refused.contains("`by: order`") && !refused.contains("payroll"), "{refused}");

    let own = with(scheduled("own", "0 3 * * *", "Asia/Tokyo"), qa());
    limited.create(&own);
    admin.create(&after("bonuses", &["own"], json!({})));
    let moved = with(scheduled("own", "0 3 * * *", "UTC"), qa()).to_string();
    let refused = limited.send("PUT", &path("own"), Some(&moved)).expect(422).to_string();
    assert!(refused.contains("inherited the zone") && !refused.contains("bonuses"), "{refused}");
}
