//! Schedules and zone data, as the CLI shows them.

use serde_json::{Value, json};

use crate::harness::definitions::{noop, with};
use crate::harness::development::Development;
use crate::harness::program::{escapement, run_cli};

/// A cron trigger.
fn cron(expression: &str, timezone: &str, dst: &Value) -> Value {
    json!({ "type": "cron", "expression": expression, "timezone": timezone, "dst": dst })
}

/// Samoa had no 30 December 2011.
#[test]
fn a_day_that_a_zone_left_out_is_a_gap_too() {
    for (gap, expected) in [
        ("cron", ["2011-12-29T22:00:00.000Z", "2011-12-30T10:00:00.000Z", "2011-12-30T22:00:00.000Z"]),
        ("skip", ["2011-12-29T22:00:00.000Z", "2011-12-30T22:00:00.000Z", "2011-12-31T22:00:00.000Z"]),
        ("shift", ["2011-12-29T22:00:00.000Z", "2011-12-30T22:00:00.000Z", "2011-12-31T22:00:00.000Z"]),
    ] {
        let from = ["--from", "2011-12-29T12:00:00Z", "--count", "3", "--gap", gap];
        let schedule = ["schedule", "preview", "--cron", "0 12 * * *", "--timezone", "Pacific/Apia"];
        let shown = escapement(&[&schedule[..], &from].concat()).expect(0).out;
        let found: Vec<&str> = shown.lines().skip(2).filter_map(|line| line.split("  ").next()).collect();
        assert_eq!(found, expected, "{gap}: {shown}");
        assert!(shown.contains("clocks forward 1d on Dec 30 at 00:00"), "{shown}");
    }
}

#[test]
fn a_schedule_is_described_in_words_with_its_calendars() {
    let development = Development::start();
    let api = development.api();
    run_cli(&api, &["calendar", "put", "de-holidays", "-f", "-"], Some(r#"{"days": ["12-25"]}"#)).expect(0);
    let trigger = cron("0 2 * * 1-5", "Europe/Berlin", &json!({}));
    let task = api.create_id(&with(noop("nightly", &trigger), json!({ "calendars": ["de-holidays"] })));
    let explained = api.get(&format!("/api/scheduled-tasks/{task}/explain"));
    assert_eq!(
        explained["schedule"], "at 02:00 from Monday to Friday, Berlin time; not on de-holidays",
        "{explained}"
    );
    let shown = run_cli(&api, &["task", "explain", &task], None).expect(0).out;
    assert!(shown.contains("at 02:00 from Monday to Friday, Berlin time; not on de-holidays"), "{shown}");
}

#[test]
fn the_status_shows_the_zone_data_version() {
    let development = Development::start();
    let api = development.api();
    let status = api.get("/api/cluster/status");
    let version = status["nodes"][0]["zone_data"].as_str().expect("a version").to_owned();
    assert!(version.len() == 5 && version.starts_with("20"), "such as 2025b: {status}");
    assert_eq!(status["zone_data"], json!(version), "{status}");
    let shown = run_cli(&api, &["cluster", "status"], None).expect(0).out;
    assert!(shown.contains(&format!("zone data {version}")), "{shown}");
}
