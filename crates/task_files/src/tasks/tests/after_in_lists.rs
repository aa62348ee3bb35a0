//! An `after` in a list of triggers.

use escapement_base::identifier::TaskId;
use escapement_domain::tasks::definition::Overlap;
use escapement_domain::tasks::scheduling_rules::SchedulingRules;

use super::*;

fn after(tasks: &[u128]) -> Value {
    json!({ "type": "after", "tasks": Vec::from_iter(tasks.iter().map(|id| TaskId(*id).to_string())) })
}

fn nightly_and(part: Value) -> Value {
    with("/trigger", Value::Array(vec![task()["trigger"].take(), part]))
}

#[test]
fn it_is_stored_and_printed_and_queues_by_default() {
    let mut task = nightly_and(after(&[1]));
    task["parameters"] =
        json!({ "rows": { "from": format!("/tasks/{}/result/rows", TaskId(1)), "default": 0 } });
    let stored = accepted(&task);
    assert!(
        SchedulingRules::of(&stored).after.is_some_and(|after| after.is_listed && after.tasks == [TaskId(1)])
    );
    assert_eq!(stored.overlap, Overlap::QueueAll);
    assert_eq!(accepted(&definition_json(&stored)), stored);

    task["parameters"]["rows"].as_object_mut().expect("an object").remove("default");
    refused(&task, "/parameters/rows", "no predecessors");
}

#[test]
fn its_tasks_can_be_named() {
    let part = json!({ "type": "after", "tasks": ["load"] });
    for trigger in
        [json!([{ "type": "event", "name": "a" }, part]), json!({ "type": "schedules", "schedules": [part] })]
    {
        let text = with("/trigger", trigger).to_string();
        assert_eq!(predecessor_names(json::parse(text.as_bytes()).expect("JSON")), ["load"]);
    }
}

#[test]
fn it_has_no_dates_of_its_own() {
    let mut join = after(&[1, 2]);
    refused(&nightly_and(join.clone()), "/trigger/1/by", "`by: order`");
    join["by"] = "order".into();
    let stored = accepted(&nightly_and(join.clone()));
    assert_eq!(accepted(&definition_json(&stored)), stored);

    join["timezone"] = "UTC".into();
    refused(&nightly_and(join), "/trigger/1/timezone", "leave this out");
    refused(&with("/trigger", json!([after(&[1])])), "/trigger/0", "without a list");
    refused(&with("/trigger", json!([after(&[1]), after(&[2])])), "/trigger/1", "only one");
}
