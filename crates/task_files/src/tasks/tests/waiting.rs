//! Steps that wait or poll, and joins by date.

use super::compiler::{definition, pointers};
use super::*;

fn workflow(step: Value) -> Value {
    let mut first = json!({ "name": "a" });
    first.as_object_mut().expect("an object").extend(step.as_object().expect("an object").clone());
    json!({ "name": "job", "steps": [first, { "name": "b", "script": "ls" }] })
}

#[test]
fn waits_and_polls_are_printed_and_read_again_unchanged() {
    let filter = "event.payload.date == run.business_date";
    let poll = json!({ "every": "1m", "within": "6h", "until": "result.ready", "fail_if": "failure.exit_code == 2" });
    for step in [
        json!({ "wait": "10m" }),
        json!({ "wait": "06:00" }),
        json!({ "wait": { "event": "paid", "filter": filter, "within": "1h" } }),
        json!({ "wait": { "event": "paid", "filter": { "/kind": "card" }, "within": "1h" } }),
        json!({ "wait": { "task": "other", "within": "1h" } }),
        json!({ "script": "ls", "poll": poll }),
    ] {
        let stored = definition(&workflow(step));
        let printed = definition_json(&stored);
        assert_eq!(definition(&printed), stored);
        assert_eq!(definition(&minimal_fields(&printed, &defaults()).into()), stored);
    }
}

#[test]
fn what_cannot_work_is_refused_at_its_field() {
    let poll = json!({ "every": "1m", "within": "1h" });
    for (step, field) in [
        (json!({ "wait": { "event": "paid" } }), "wait/within"),
        (json!({ "wait": { "task": "other" } }), "wait/within"),
        (json!({ "wait": { "duration": "1m", "until": "06:00" } }), "wait"),
        (json!({ "wait": { "event": "paid", "filter": "run.month == '1'", "within": "1h" } }), "wait/filter"),
        (json!({ "wait": "25:00" }), "wait"),
        (json!({ "wait": "1m", "script": "ls" }), "script"),
        (json!({ "wait": "1m", "timeout": "1h" }), "timeout"),
        (json!({ "script": "ls", "poll": poll, "retry": 3 }), "poll"),
        (json!({ "approval": {}, "poll": poll }), "poll"),
        (json!({ "uses": "copy", "with": { "from": "/srv/a", "to": "/a" }, "poll": poll }), "poll"),
        (json!({ "script": "ls", "poll": { "every": "2h", "within": "1h" } }), "poll/every"),
    ] {
        assert_eq!(pointers(&workflow(step.clone())), [format!("/steps/0/{field}")], "{step}");
    }

    let of = |step| pointers(&workflow(step));
    assert_eq!(of(json!({ "wait": 10, "retry": 2 })), ["/steps/0/retry", "/steps/0/wait"]);
    assert_eq!(
        of(json!({ "script": "ls", "retry": 2, "poll": {"within": "1h"} })),
        ["/steps/0/poll", "/steps/0/poll/every"]
    );
    assert_eq!(of(json!({ "script": "ls", "if": "parameters.a && parameters.b" })), ["/steps/0/if"; 2]);

    let mut once = workflow(json!({ "script": "ls", "poll": poll }));
    once["delivery"] = json!("at_most_once");
    assert_eq!(pointers(&once), ["/steps/0/poll"]);
}

#[test]
fn a_join_by_date_needs_no_zone() {
    let trigger = json!({ "type": "after", "tasks": [TaskId(7).to_string()], "by": "date" });
    let join = definition(&json!({ "name": "job", "trigger": trigger, "deadline": "06:00", "script": "ls" }));
    assert!(named_warnings(&join, None).is_empty());
}
