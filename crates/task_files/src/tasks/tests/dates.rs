//! Business days, the start of the day, and the zone of a task after others.

use super::compiler::{definition, pointers};
use super::*;

fn task(trigger: Value) -> Value {
    json!({ "name": "job", "trigger": trigger, "script": "ls" })
}

#[test]
fn the_fields_about_dates_are_printed_as_they_are_written() {
    let rule = json!({ "calendar": "bank", "roll": "next", "offset": -2 });
    let cron = json!({ "type": "cron", "expression": "@monthly", "timezone": "UTC", "business_days": rule, "day_starts_at": "07:00" });
    let after = json!({ "type": "after", "tasks": [TaskId(7).to_string()], "timezone": "Asia/Tokyo" });
    let list = json!({ "type": "schedules", "schedules": [{ "type": "event", "name": "push" }, cron] });
    for trigger in [cron, after, list] {
        let stored = definition(&task(trigger.clone()));
        let printed = definition_json(&stored);
        assert_eq!(minimal_fields(&printed, &defaults())["trigger"], trigger);
        assert_eq!(definition(&printed), stored);
    }
}

#[test]
fn their_mistakes_are_reported_together() {
    let rule = json!({ "calendar": "a b", "roll": "back", "offset": 101 });
    let wrong = json!({ "type": "cron", "expression": "soon", "business_days": rule, "day_starts_at": 7 });
    let expected = "/trigger/business_days/calendar /trigger/business_days/offset /trigger/business_days/roll \
                    /trigger/day_starts_at /trigger/expression";
    assert_eq!(pointers(&task(wrong)).join(" "), expected);

    let rule = json!({ "calendar": "bank" });
    let daily = json!({ "type": "cron", "expression": "@daily" });
    for (trigger, pointer) in [
        (
            json!({ "type": "cron", "expression": "@every 1h", "business_days": rule }),
            "/trigger/business_days",
        ),
        (json!({ "type": "interval", "every": "1h", "business_days": rule }), "/trigger/business_days"),
        (
            json!([daily, { "type": "cron", "expression": "@hourly", "day_starts_at": "07:00" }]),
            "/trigger/0/day_starts_at",
        ),
        (json!({ "type": "after", "tasks": ["other"], "timezone": "Tokio" }), "/trigger/timezone"),
    ] {
        assert_eq!(pointers(&task(trigger)), [pointer]);
    }
}

#[test]
fn a_field_about_dates_counts_if_its_key_has_escapes() {
    let plain = task(json!({ "type": "cron", "expression": "@daily", "day_starts_at": "07:00" }));
    let text = plain.to_string().replace("day_", r"d\u0061y_");
    let node = escapement_formats::json::parse(text.as_bytes()).expect("JSON");
    let escaped = validate_without_cluster(node, &TaskNames::new(), NOW).expect("valid");
    assert_eq!(escaped.definition.day_starts_at(), 7 * 3_600);
}
