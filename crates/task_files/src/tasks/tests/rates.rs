//! Validation of rates and of `per_key`.

use super::*;

fn keyed(per_key: Value) -> Value {
    let mut task = with("/per_key", per_key);
    task["parameters"] = json!({ "customer": { "type": "string", "default": "none" } });
    task["overlap"] = "allow".into();
    task
}

#[test]
fn a_rate_is_written_as_it_is_read() {
    for text in ["100/s", "1/m", "1000000/h", "3/d", "5/10m", "2/100ms", "7/1m30s"] {
        assert_eq!(parse_rate(text).expect(text).to_string(), text);
    }
    for text in
        ["", "100", "100/", "/s", "0/s", "-1/s", "1.5/s", "1000001/s", "1/0s", "1/ms", "1/2d", "1/s/s"]
    {
        assert!(parse_rate(text).is_err(), "{text}");
    }
}

#[test]
fn per_key_survives_a_response_and_an_export() {
    let per_key = json!({ "parameter": "customer", "rate": "10/s" });
    let definition = accepted(&keyed(per_key.clone()));
    let response = definition_json(&definition);
    assert_eq!(accepted(&response), definition);
    assert_eq!(minimal_fields(&response, &defaults())["per_key"], per_key);
}

#[test]
fn per_key_needs_a_parameter_a_limit_and_overlapping_executions() {
    for (per_key, pointer, detail) in [
        (json!({ "parameter": "custommer", "rate": "1/s" }), "/per_key/parameter", "`customer`"),
        (json!({ "parameter": "customer" }), "/per_key", "`rate` or both"),
        (json!({ "parameter": "customer", "rate": 5 }), "/per_key/rate", "`100/s`"),
        (json!({ "parameter": "customer", "max_concurrent": 0 }), "/per_key/max_concurrent", "from 1"),
    ] {
        refused(&keyed(per_key), pointer, detail);
    }
    let mut task = keyed(json!({ "parameter": "customer", "max_concurrent": 1 }));
    task["overlap"] = "skip".into();
    refused(&task, "/overlap", "must be `allow`");
    task["trigger"] = json!({ "type": "timer" });
    accepted(&task);
}
