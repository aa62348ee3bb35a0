//! Tests of the output of `task`.

use chrono_tz::Tz;
use escapement_client::fixtures;
use serde_json::json;

use super::*;

const UTC: Zone = Zone(Tz::UTC);

fn task() -> Task {
    fixtures::task(json!({
        "id": "01900000-0000-7000-8000-000000000001", "name": "nightly", "description": "", "kind": "report",
        "state": "active", "trigger": {"type": "cron", "expression": "0 2 * * 1-5", "timezone": "Europe/Berlin"},
        "action": {"type": "builtin", "operation": "noop"}, "labels": {"team": "qa", "tier": "1"}, "calendars": [],
        "version": 3, "next_fire_at": "2026-03-02T01:00:00.000Z", "last_execution": null, "max_runs": null
    }))
}

#[test]
fn a_list_shows_what_is_due_when() {
    let expected = "\
ID                                    NAME     STATE   TRIGGER                         NEXT FIRE (Europe/Berlin)  LAST
01900000-0000-7000-8000-000000000001  nightly  active  cron 0 2 * * 1-5 Europe/Berlin  2026-03-02 02:00:00        -
";
    assert_eq!(table(&[task()], &Names::default(), false, Zone(Tz::Europe__Berlin)), expected);
    assert!(table(&[], &Names::default(), false, UTC).contains("escapement apply"));
}

#[test]
fn a_sheet_leaves_out_what_is_not_set() {
    let sheet = sheet(&task(), &Value::Null, &Names::default(), None, UTC);
    assert!(sheet.contains("labels     team=qa,tier=1\n"), "{sheet}");
    assert!(sheet.contains("next fire  2026-03-02 01:00:00.000 +00:00\n"), "{sheet}");
    for absent in ["description", "calendars", "runs at most", "last execution"] {
        assert!(!sheet.contains(absent), "{absent}\n{sheet}");
    }
}

#[test]
fn a_change_is_reported_in_one_line() {
    let expected = "created task 01900000-0000-7000-8000-000000000001 (nightly), version 3, fires next at 2026-03-02 01:00:00 (UTC)\n";
    assert_eq!(changed("created", &task(), UTC), expected);
    assert!(changed("created", &fixtures::task(json!({})), UTC).ends_with("not scheduled\n"));
}

#[test]
fn a_recalled_loan_is_shown_and_follows_the_confirmation_of_a_change() {
    let loan =
        json!({ "host": "db-1", "until": "2026-03-02T01:00:00.000Z", "unreported": 2, "recalled": true });
    let task: Task = fixtures::task(json!({ "offline": "1d", "loan": loan }));
    let sheet = sheet(&task, &Value::Null, &Names::default(), None, UTC);
    assert!(
        sheet.contains("held by db-1 until 2026-03-02 01:00:00, 2 due and not reported, recalled\n"),
        "{sheet}"
    );
    assert!(changed("paused", &task, UTC).contains("\nthis takes effect when db-1 has returned its loan"));
}

#[test]
fn kinds_and_states_are_spelt_as_the_api_spells_them() {
    assert_eq!(value_name(&TaskKindOption::TestExecution), "test_execution");
    assert_eq!(value_name(&TaskStateOption::Finished), "finished");
}
