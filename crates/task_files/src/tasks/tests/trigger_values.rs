//! Lists of schedules and events, and the values that triggers give.

use escapement_base::codec;

use super::*;

fn with_region(trigger: Value) -> Value {
    let mut task = with("/trigger", trigger);
    task["parameters"] = json!({ "region": { "enum": ["north", "south"], "default": "north" } });
    task
}

fn cron(expression: &str, region: &str) -> Value {
    json!({ "type": "cron", "expression": expression, "timezone": "Europe/Berlin", "parameters": { "region": region } })
}

#[test]
fn values_and_listed_events_need_format_24_and_survive_an_export() {
    let push = json!({ "type": "event", "name": "push", "filter": "has(event.payload.a)", "parameters": { "region": "south" } });
    let tag = json!({ "type": "event", "name": "tag" });
    for trigger in [cron("@daily", "south"), json!([cron("@daily", "south"), push, tag]), json!([tag]), push]
    {
        let definition = accepted(&with_region(trigger));
        assert_eq!(codec::encode(&definition)[0], 24);
        assert_eq!(accepted(&minimal_fields(&definition_json(&definition), &defaults()).into()), definition);
    }

    let released = accepted(&with_region(json!([{ "type": "cron", "expression": "@daily" }])));
    assert_eq!(codec::encode(&released)[0], 23);
}

#[test]
fn each_trigger_must_leave_every_parameter_with_a_valid_value() {
    refused(&with_region(json!([cron("@daily", "east")])), "/trigger/0/parameters/region", "north");
    refused(&with("/trigger", cron("@daily", "north")), "/trigger/parameters/region", "unknown parameter");

    let mut task = with("/trigger", json!([{ "type": "event", "name": "push" }, cron("@daily", "north")]));
    task["parameters"] = json!({ "region": { "from": "/event/payload/region" } });
    accepted(&task);
    task["trigger"][1]["parameters"] = json!({});
    refused(&task, "/parameters/region", "`/trigger/1/parameters`");
}

#[test]
fn schedules_with_different_values_must_not_coincide() {
    let pair = |north, south| with_region(json!([cron(north, "north"), cron(south, "south")]));
    for (north, south) in
        [("0 5 * * *", "0 6 * * *"), ("H 5 * * *", "H 6 * * *"), ("H(0-9) * * * *", "10 * * * *")]
    {
        accepted(&pair(north, south));
    }
    for (north, south) in [
        ("0 9 * * 5", "0 9 29 2 *"),
        ("* * * * * *", "@yearly"),
        ("H 5 * * *", "30 5 * * *"),
        ("@daily", "@every 7h"),
        // The clock change moves the first to 03:00.
        ("30 2 * * *", "0 3 * * *"),
    ] {
        refused(&pair(north, south), "/trigger/1", "can coincide");
    }

    accepted(&with_region(json!([cron("@daily", "north"), { "type": "cron", "expression": "@hourly" }])));
}
