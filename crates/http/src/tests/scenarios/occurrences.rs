//! Skipped and moved occurrences as time passes, and invalid backfills.

use super::*;

const DAY_MS: i64 = 86_400_000;

fn nightly(api: &Client) -> String {
    api.create_id(&noop("nightly", &json!({ "type": "cron", "expression": "0 0 * * *" })))
}

#[test]
fn one_occurrence_is_skipped_and_one_is_moved() {
    let api = Client::start();
    let every_other = json!({ "type": "interval", "every": "2s", "anchor": "2026-01-01T00:00:00Z" });
    let task = api.create_id(&noop("beat", &every_other));
    let path = format!("/api/scheduled-tasks/{task}");
    let fires = api.get(&format!("{path}/next?count=8"))["fires"].clone();
    let [skipped, moved, after] =
        [4, 5, 6].map(|place: usize| fires[place].as_str().expect("an instant").to_owned());
    let to = moved.replace(".000Z", ".700Z");
    api.post(&format!("{path}/occurrences"), &json!({ "at": skipped, "do": "skip" })).expect(200);
    let change = json!({ "at": moved, "do": "move", "to": to });
    let response = api.post(&format!("{path}/occurrences"), &change).expect(200);
    assert_eq!((&response["task_id"], &response["to"]), (&json!(task), &json!(to)));
    let listed = api.get(&format!("{path}/occurrences"));
    assert_eq!(items(&listed).len(), 2, "{listed}");
    assert_changes_are_shown(&api, &task, [&skipped, &moved, &after, &to]);

    for _ in 0..14 {
        api.pass(1_000);
        api.succeed_running();
    }
    let report = api.list(&format!("/api/audit/fires?from={to}&to={after}&task={task}"));
    assert_eq!(report[0]["moved_from"], json!(moved), "{report:?}");
    let succeeded = executions(&api, &task);
    assert_eq!(succeeded[0]["scheduled_at"], json!(after));
    let of = |at: &str| succeeded.iter().filter(|one| one["scheduled_at"] == json!(at)).collect::<Vec<_>>();
    let skipped_executions = of(&skipped);
    assert_eq!(
        (skipped_executions.len(), &skipped_executions[0]["status"]),
        (1, &json!("skipped")),
        "{succeeded:?}"
    );
    assert_eq!(skipped_executions[0]["reason"], "it was skipped manually", "{succeeded:?}");
    assert_eq!((of(&moved).len(), of(&to).len()), (0, 1), "it ran once, at its new time: {succeeded:?}");
    assert!(millis(&of(&to)[0]["fired_at"]) >= millis(&json!(to)), "{succeeded:?}");
    assert!(
        items(&api.get(&format!("{path}/occurrences"))).is_empty(),
        "past overrides are no longer listed"
    );
    let events = items(&api.get(&format!("{path}/events?limit=1000")));
    let of = |kind: &str| events.iter().filter(|event| event["type"] == kind).collect::<Vec<_>>();
    assert_eq!(of("TaskOccurrenceChanged").len(), 2, "{events:?}");
    assert_eq!(of("TaskSkipped")[0]["data"]["reason"], "by_hand", "{events:?}");
    assert_eq!(of("TaskMoved")[0]["data"]["to"], json!(to), "{events:?}");
    assert_eq!(api.get(&path)["version"], 1, "the definition is unchanged");
}

/// Asserts that manual changes appear in the upcoming fires and in the explanation.
#[track_caller]
fn assert_changes_are_shown(api: &Client, task: &str, [skipped, moved, after, to]: [&String; 4]) {
    let next = api.get(&format!("/api/scheduled-tasks/{task}/next?count=8"))["fires"].clone();
    let is_upcoming = |at: &String| next.as_array().is_some_and(|fires| fires.contains(&json!(at)));
    assert!(!is_upcoming(skipped) && !is_upcoming(moved) && is_upcoming(to) && is_upcoming(after), "{next}");
    let explained = api.get(&format!("/api/scheduled-tasks/{task}/explain?at={skipped}"));
    let note = |at: &String| {
        let next_fire =
            explained["next"].as_array().into_iter().flatten().find(|next| next["at"] == json!(at));
        next_fire.and_then(|next| next["note"].as_str()).unwrap_or_default().to_owned()
    };
    assert_eq!(note(skipped), "skipped manually", "{explained}");
    assert_eq!(note(moved), format!("moved manually to {to}"), "{explained}");
    assert_eq!(note(to), format!("moved manually from {moved}"), "{explained}");
    let instant = &explained["instant"];
    assert_eq!(
        (&instant["status"], &instant["reason"]),
        (&json!("pending"), &json!("by_hand")),
        "{explained}"
    );
}

/// An occurrence moved into a pause is settled before its task is deleted, so nothing is dropped silently.
#[test]
fn a_moved_occurrence_whose_time_has_come_is_settled_before_its_task_is_deleted() {
    let api = Client::start();
    let task = nightly(&api);
    let path = format!("/api/scheduled-tasks/{task}");
    let at = api.get(&format!("{path}/next?count=1"))["fires"][0].clone();
    let to = instant(1_000);
    api.post(&format!("{path}/occurrences"), &json!({ "at": at, "do": "move", "to": to })).expect(200);
    api.post(&format!("{path}/pause"), &Value::Null).expect(200);
    api.pass(1_001);
    api.send("DELETE", &path, None).expect(204);
    let events = items(&api.get(&format!("/api/audit/events?task={task}&limit=1000")));
    let kinds: Vec<String> = events.iter().map(|event| text(event, "type")).collect();
    let last = &kinds[kinds.len() - 2..];
    assert_eq!(last, ["TaskSkipped", "TaskDeleted"], "{kinds:?}");
    assert_eq!(events[events.len() - 2]["data"]["reason"], "missed", "{events:?}");
}

#[test]
fn each_backfill_validation_error_names_the_allowed_values() {
    let api = Client::start();
    let path = format!("/api/scheduled-tasks/{}/backfill", nightly(&api));
    let past = ["2026-01-01T00:00:00Z", "2026-02-01T00:00:00Z"];
    let future = [instant(DAY_MS), instant(2 * DAY_MS)];
    let range = |from: &str, to: &str| json!({ "from": from, "to": to });
    for (body, expected) in [
        (json!({}), vec![("/from", "or an RFC 3339 time"), ("/to", "or an RFC 3339 time")]),
        (json!([]), vec![("", "expected an object")]),
        (json!({ "from": 1, "to": "noon" }), vec![("/from", "RFC 3339"), ("/to", "RFC 3339")]),
        (range(past[1], past[0]), vec![("/from", "later than `to`")]),
        (range(past[0], &future[0]), vec![("/to", "later than now")]),
        (range(&future[0], &future[1]), vec![("/from", "later than now"), ("/to", "later than now")]),
        (
            range("2026-01-01T01:00:00Z", "2026-01-01T02:00:00Z"),
            vec![("/from", "the next one is 2026-01-02")],
        ),
        (range("1970-01-02T00:00:00Z", past[0]), vec![("/to", "more than the 10000 occurrences")]),
        (
            json!({ "from": past[0], "to": past[1], "concurrency": 0, "rate": 5 }),
            vec![("/concurrency", "1 to 100"), ("/rate", "")],
        ),
        (
            json!({ "from": past[0], "to": past[1], "concurrency": "two" }),
            vec![("/concurrency", "whole number")],
        ),
        (json!({ "from": past[0], "to": past[1], "concurrency": 101 }), vec![("/concurrency", "1 to 100")]),
    ] {
        let problem = api.post(&path, &body).expect(422);
        let errors = problem["errors"].as_array().cloned().unwrap_or_default();
        assert_eq!(errors.len(), expected.len(), "{body}: {problem}");
        for (error, (pointer, expected_detail)) in errors.iter().zip(expected) {
            assert_eq!(error["pointer"], pointer, "{body}: {problem}");
            assert!(
                text(error, "detail").contains(expected_detail),
                "{expected_detail} for {body}: {problem}"
            );
        }
    }
    assert!(items(&api.get(&format!("{path}s"))).is_empty(), "no backfill was started");
}
