//! Calendars, manually skipped or moved occurrences, and backfills, on the real clock.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{
    await_count, await_status, call, every_second, execution, executions, manual, noop, run, with,
};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, instant_in, millis, until};

const DAY_MS: i64 = 86_400_000;

/// Creates or replaces a calendar.
#[track_caller]
fn put(api: &Api, name: &str, calendar: &Value) -> Value {
    let reply = api.send("PUT", &format!("/api/calendars/{name}"), &[], Some(&calendar.to_string()));
    assert!([200, 201].contains(&reply.status), "{reply:?}");
    reply.json()
}

/// A calendar that covers today and tomorrow, in UTC.
fn now_covered() -> Value {
    let day = |ms| instant_in(ms)[..10].to_owned();
    json!({ "days": [format!("{}/{}", day(0), day(DAY_MS))] })
}

#[test]
fn a_calendar_skips_occurrences_and_is_recorded_as_the_reason() {
    let development = Development::start();
    let api = development.api();
    put(&api, "closed", &now_covered());
    let task = api.create_id(&with(noop("beat", &every_second()), json!({ "calendars": ["closed"] })));
    let path = format!("/api/scheduled-tasks/{task}");
    let skips = eventually("two occurrences were skipped", || {
        let events = items(&api.get(&format!("{path}/events")));
        let skips: Vec<Value> = events.into_iter().filter(|event| event["type"] == "TaskSkipped").collect();
        let count: u64 = skips.iter().filter_map(|skip| skip["data"]["count"].as_u64()).sum();
        (count >= 2).then_some(skips)
    });
    for skip in &skips {
        let data = &skip["data"];
        assert_eq!((&data["reason"], &data["calendar"]), (&json!("calendar"), &json!("closed")), "{skip}");
        assert!(millis(&data["first"]) <= millis(&data["last"]), "{skip}");
    }
    assert!(executions(&api, &task).is_empty(), "an excluded occurrence creates no execution");
    let refused = run_cli(&api, &["calendar", "delete", "closed"], None).expect(1).err;
    assert!(refused.contains("1 task references the calendar `closed`"), "{refused}");
    let listed =
        run_cli(&api, &["task", "list", "--calendar", "closed", "--output", "json"], None).expect(0).json();
    assert_eq!(items(&listed)[0]["id"], json!(task));
    // Changing a calendar affects every task that references it.
    assert_eq!(put(&api, "closed", &json!({ "days": ["2020-01-01"] }))["version"], 2);
    await_count(&api, &task, "succeeded", 1);
    let freed = with(noop("beat", &every_second()), json!({ "calendars": [] }));
    api.send("PUT", &path, &[], Some(&freed.to_string())).expect(200);
    run_cli(&api, &["calendar", "delete", "closed"], None).expect(0);
    assert_eq!(api.send("GET", "/api/calendars/closed", &[], None).status, 404);
}

#[test]
fn a_calendar_is_put_and_shown_on_the_command_line() {
    let development = Development::start();
    let api = development.api();
    let calendar = r#"{"windows": ["Sat 22:00-Sun 04:00 Europe/Paris"], "days": ["12-25"]}"#;
    let printed = run_cli(&api, &["calendar", "put", "blackout", "-f", "-"], Some(calendar)).expect(0).out;
    assert_eq!(printed, "calendar blackout, version 1, not used by any task yet\n");
    let shown = run_cli(&api, &["calendar", "show", "blackout"], None).expect(0).out;
    assert!(shown.contains("Sat 22:00-Sun 04:00 Europe/Paris") && shown.contains("12-25"), "{shown}");
    let listed = run_cli(&api, &["calendar", "list"], None).expect(0).out;
    assert!(listed.lines().nth(1).is_some_and(|line| line.starts_with("blackout")), "{listed}");
    let wrong =
        run_cli(&api, &["calendar", "put", "x", "-f", "-"], Some(r#"{"days": ["12-32"]}"#)).expect(1).err;
    assert!(wrong.contains("/days/0"), "{wrong}");
    run_cli(&api, &["calendar", "delete", "blackout"], None).expect(0);
    assert!(
        run_cli(&api, &["calendar", "show", "blackout"], None)
            .expect(1)
            .err
            .contains("no calendar `blackout`")
    );
}

/// Creates a task that calls a URL every midnight.
fn nightly(api: &Api, url: &str) -> String {
    api.create_id(&call("nightly", &json!({ "type": "cron", "expression": "0 0 * * *" }), url))
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_backfill_runs_each_past_occurrence_once_within_its_concurrency() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let task = nightly(&api, &target.url("/slow/700"));
    let range = ["--from", "2026-01-01T00:00:00Z", "--to", "2026-01-05T12:00:00Z", "--concurrency", "2"];
    let mut arguments = vec!["task", "backfill", &task, "--follow", "--output", "json"];
    arguments.extend(range);
    let output = run_cli(&api, &arguments, None).expect(0);
    let started = output.json();
    assert_eq!((&started["total"], &started["concurrency"]), (&json!(5), &json!(2)), "{started}");
    assert!(output.err.contains("the backfill has ended: 5 succeeded"), "{}", output.err);
    let ended = await_count(&api, &task, "succeeded", 5);
    assert!(ended.iter().all(|one| one["trigger"] == "backfill"), "{ended:?}");
    let mut instants: Vec<String> =
        ended.iter().map(|one| text(one, "scheduled_at")[..10].to_owned()).collect();
    instants.sort_unstable();
    assert_eq!(instants, (1..=5).map(|day| format!("2026-01-0{day}")).collect::<Vec<_>>());
    let mut calls: Vec<i64> = target.calls().iter().map(|call| call.at_ms).collect();
    calls.sort_unstable();
    assert_eq!(calls.len(), 5, "each once");
    assert!(calls.windows(3).all(|three| three[2] - three[0] >= 600), "never three at once: {calls:?}");

    assert!(!output.err.contains("warning"), "{}", output.err);
    let overlapping = |more: &[&str]| {
        let range = ["--from", "2026-01-05", "--to", "2026-01-06", "--output", "json"];
        let arguments = [&["task", "backfill", &task], &range[..], more].concat();
        run_cli(&api, &arguments, None).expect(0).json()
    };
    let rest = overlapping(&[]);
    let done =
        json!([{ "scheduled_at": "2026-01-05T00:00:00.000Z", "date": "2026-01-05", "reason": "done" }]);
    assert_eq!((&rest["total"], &rest["left_out"]), (&json!(1), &done), "{rest}");
    assert_eq!(overlapping(&["--again"])["total"], 2);
}

#[test]
fn a_cancelled_backfill_runs_no_more() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let task = nightly(&api, &target.url("/slow/20000"));
    let path = format!("/api/scheduled-tasks/{task}");
    let range = json!({ "from": "2026-01-01T00:00:00Z", "to": "2026-03-01T00:00:00Z" });
    let started = api.post(&format!("{path}/backfill"), &range).expect(200);
    until("the first one runs", || !target.calls().is_empty());
    let shown = run_cli(&api, &["task", "backfills", &task], None).expect(0).out;
    assert!(shown.contains(&text(&started, "id")), "{shown}");
    run_cli(&api, &["task", "cancel-backfill", &task, &text(&started, "id")], None).expect(0);
    assert!(items(&api.get(&format!("{path}/backfills"))).is_empty());
    let first = text(&executions(&api, &task)[0], "id");
    await_status(&api, &first, "cancelled");
    // Once a later execution has run, any remaining backfill occurrence would have run too.
    let later = api.create_id(&noop("later", &manual()));
    await_status(&api, &run(&api, &later), "succeeded");
    assert_eq!((executions(&api, &task).len(), target.calls().len()), (1, 1));
    assert_eq!(execution(&api, &first)["trigger"], "backfill");
}

#[test]
fn an_occurrence_is_skipped_and_listed_on_the_command_line() {
    let development = Development::start();
    let api = development.api();
    let task = api.create_id(&noop("daily", &json!({ "type": "interval", "every": "1d" })));
    let at = text(&api.get(&format!("/api/scheduled-tasks/{task}")), "next_fire_at");

    let printed = run_cli(&api, &["task", "skip", &task, "--at", &at], None).expect(0).out;
    assert!(printed.ends_with("is skipped\n"), "{printed}");
    let listed = run_cli(&api, &["task", "occurrences", &task, "--output", "json"], None).expect(0).json();
    assert_eq!(listed["items"], json!([{ "at": at, "do": "skip", "to": null, "done": false }]));
    let explained = run_cli(&api, &["task", "explain", &task, "--at", &at], None).expect(0).out;
    assert!(explained.contains("skipped manually"), "{explained}");
}

#[test]
fn a_freeze_and_a_hold_outlast_an_unchanged_file() {
    let development = Development::start();
    let api = development.api();
    let cli = |line: &str| run_cli(&api, &Vec::from_iter(line.split(' ')), None).expect(0).out;
    let window = "2020-01-01T18:00/2200-01-01T06:00";
    let fields =
        json!({ "calendars": ["freeze"], "labels": { "team": "ops" }, "state": "active", "overlap": "skip" });
    let file = json!({
        "calendars": [{ "name": "freeze", "timezone": "UTC", "windows": [window, "22:00-23:00"], "enforce": true }],
        "tasks": [with(noop("deploy", &json!({ "type": "event", "name": "push" })), fields)],
    });
    let apply = |flags: &[&str]| {
        run_cli(&api, &[&["apply", "-f", "-"], flags].concat(), Some(&file.to_string())).expect(0)
    };
    // The same apply enforces the calendar, and gives it to a task without a schedule.
    run_cli(&api, &["apply", "-f", "-"], Some("calendars: [{name: freeze, days: [12-25]}]")).expect(0);
    apply(&[]);
    assert!(run_cli(&api, &["task", "run", "deploy"], None).expect(1).err.contains("`freeze`"));
    assert!(cli("task list").contains("frozen"));

    cli("event publish push");
    assert!(cli("task pause deploy").contains("1 job will still run"));
    assert!(cli("task pause --label team=ops --hold").contains("holding 1 job"));
    apply(&["--dry-run", "--check"]);
    apply(&[]);
    assert!(cli("execution override-calendar deploy --reason hotfix").contains("held"));

    cli("task resume deploy");
    await_status(&api, &text(&items(&api.get("/api/executions"))[0], "id"), "succeeded");

    let notes = |line: &str| run_cli(&api, &Vec::from_iter(line.split(' ')), None).expect(0).err;
    cli("event publish push");
    assert!(notes("task run deploy --override-calendar outage --wait").contains("1 older execution "));
    cli("task pause deploy --hold");
    assert!(notes("task run deploy --override-calendar outage").contains("held until"));
    let skipped = run_cli(&api, &["task", "run", "deploy", "--override-calendar", "outage"], None).expect(1);
    assert!(skipped.err.contains("overlap"), "{}", skipped.err);
}
