//! Tasks with an `rrule` trigger, on a running node.

use serde_json::json;

use crate::harness::api::text;
use crate::harness::development::Development;
use crate::harness::program::{escapement, run_cli};

const FRIDAYS: &str = "FREQ=WEEKLY;INTERVAL=2;BYDAY=FR";

#[test]
fn a_rule_is_previewed_created_exported_and_applied() {
    let development = Development::start();
    let api = development.api();
    let rule =
        ["--rrule", FRIDAYS, "--start", "2100-03-19T09:00", "--timezone", "Europe/Berlin", "-o", "json"];
    let expected = json!(["2100-03-19T08:00:00.000Z", "2100-04-02T07:00:00.000Z"]);
    let preview =
        escapement(&[&["schedule", "preview", "--count", "2"], &rule[..]].concat()).expect(0).json();
    assert_eq!(preview["fires"], expected);

    let create = [&["task", "create", "payroll", "--queue", "payroll"], &rule[..]].concat();
    let task = text(&run_cli(&api, &create, None).expect(0).json(), "id");
    let next = || api.get(&format!("/api/scheduled-tasks/{task}/next?count=2"))["fires"].clone();
    assert_eq!(next(), expected);

    let pasted = format!("DTSTART;TZID=Asia/Tokyo:21000319T090000\nRRULE:{FRIDAYS}\nEXDATE:21000319T090000");
    run_cli(&api, &["task", "update", "payroll", "--rrule", &pasted], None).expect(0);
    assert_eq!(next(), json!(["2100-04-02T00:00:00.000Z", "2100-04-16T00:00:00.000Z"]));
    let exported = run_cli(&api, &["export"], None).expect(0).out;
    assert!(exported.contains("timezone: Asia/Tokyo"), "{exported}");
    let applied = run_cli(&api, &["-o", "json", "apply", "-f", "-"], Some(&exported)).expect(0).json();
    assert_eq!(applied["unchanged"], json!(["payroll"]));
}
