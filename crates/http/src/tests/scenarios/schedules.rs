//! Schedule semantics, as returned by `next`: cron expressions, time zones and DST transitions.

use super::*;

/// A cron trigger.
fn cron(expression: &str, timezone: &str, dst: &Value) -> Value {
    json!({ "type": "cron", "expression": expression, "timezone": timezone, "dst": dst })
}

/// Creates a task with this trigger and start time, and returns its first `count` fires.
#[track_caller]
fn fires(api: &Client, trigger: &Value, start: &str, count: usize) -> Vec<String> {
    let task = api.create_id(&with(noop(&unique("some"), trigger), json!({ "start_at": start })));
    let upcoming = api.get(&format!("/api/scheduled-tasks/{task}/next?count={count}"));
    let instants = upcoming["fires"].as_array().expect("a list").iter();
    instants.map(|fire| fire.as_str().expect("an instant").to_owned()).collect()
}

/// Asserts the first fires of a trigger, to the minute. `expected` lists them as `MM-DD HH:MM` in UTC.
#[track_caller]
fn check(api: &Client, trigger: &Value, start: &str, expected: &str) {
    let count = expected.split(", ").count();
    let found: Vec<String> =
        fires(api, trigger, start, count).iter().map(|fire| fire[5..16].replace('T', " ")).collect();
    assert_eq!(found.join(", "), expected, "{trigger}");
}

#[test]
fn each_form_of_an_expression_fires_when_its_manual_says() {
    let api = Client::start();
    for (expression, expected) in [
        // crontab(5) syntax. Both 0 and 7 are Sunday.
        ("0 12 * * 0", "01-04 12:00, 01-11 12:00"),
        ("0 12 * * 7", "01-04 12:00, 01-11 12:00"),
        ("0 12 * * FRI-SUN", "01-02 12:00, 01-03 12:00, 01-04 12:00, 01-09 12:00"),
        ("0 0 1,15 jan-mar/2 *", "01-01 00:00, 01-15 00:00, 03-01 00:00"),
        ("1-10/3,40 0 1 * *", "01-01 00:01, 01-01 00:04, 01-01 00:07, 01-01 00:10, 01-01 00:40, 02-01 00:01"),
        // If both day fields are restricted, either may match. If one begins with a star, both must match.
        ("0 2 13 * FRI", "01-02 02:00, 01-09 02:00, 01-13 02:00"),
        ("0 2 */2 * MON", "01-05 02:00, 01-19 02:00, 02-09 02:00"),
        // Quartz syntax.
        ("0 0 L * *", "01-31 00:00, 02-28 00:00"),
        ("0 0 L-3 * *", "01-28 00:00, 02-25 00:00"),
        ("0 9 LW * *", "01-30 09:00, 02-27 09:00"),
        ("0 9 15W 2 *", "02-16 09:00"),
        ("0 9 * * 5L", "01-30 09:00, 02-27 09:00"),
        ("0 9 * * FRI#3", "01-16 09:00, 02-20 09:00"),
        ("0 9 ? * MON", "01-05 09:00, 01-12 09:00"),
        // Named schedules.
        ("@yearly", "01-01 00:00"),
        ("@annually", "01-01 00:00"),
        ("@monthly", "01-01 00:00, 02-01 00:00"),
        ("@weekly", "01-04 00:00, 01-11 00:00"),
        ("@daily", "01-01 00:00, 01-02 00:00"),
        ("@midnight", "01-01 00:00, 01-02 00:00"),
        ("@hourly", "01-01 00:00, 01-01 01:00"),
        ("@at 2037-03-01T02:00:00+01:00", "03-01 01:00"),
        ("CRON_TZ=Asia/Tokyo 0 9 * * *", "01-01 00:00, 01-02 00:00"),
        ("TZ=Asia/Kolkata 0 9 * * *", "01-01 03:30, 01-02 03:30"),
    ] {
        check(&api, &json!({ "type": "cron", "expression": expression }), "2037-01-01T00:00:00Z", expected);
    }
    let leap = json!({ "type": "cron", "expression": "0 0 29 2 *" });
    assert_eq!(fires(&api, &leap, "2037-01-01T00:00:00Z", 1), ["2040-02-29T00:00:00.000Z"]);
    let seconds = json!({ "type": "cron", "expression": "*/30 15 10 1 1 *" });
    let expected = ["2037-01-01T10:15:00.000Z", "2037-01-01T10:15:30.000Z"];
    assert_eq!(fires(&api, &seconds, "2037-01-01T00:00:00Z", 2), expected);
    let every =
        fires(&api, &json!({ "type": "cron", "expression": "@every 10m" }), "2037-01-01T00:00:00Z", 2);
    assert_eq!(millis(&json!(every[1])) - millis(&json!(every[0])), 600_000);
}

#[test]
fn a_hashed_field_is_stable_per_task_and_stays_within_its_range() {
    let api = Client::start();
    let trigger = json!({ "type": "cron", "expression": "H H(0-6) * * *" });
    let mut minutes: Vec<i64> = (0..12)
        .map(|_| {
            let fires = fires(&api, &trigger, "2037-01-01T00:00:00Z", 3);
            let fires: Vec<i64> = fires.iter().map(|fire| millis(&json!(fire)) / 60_000).collect();
            assert!(fires.windows(2).all(|pair| pair[1] - pair[0] == 1_440), "the same each day: {fires:?}");
            fires[0] % 1_440
        })
        .collect();
    assert!(minutes.iter().all(|minute| *minute < 7 * 60), "{minutes:?}");
    minutes.sort_unstable();
    minutes.dedup();
    assert!(minutes.len() > 6, "twelve tasks are spread over the hour: {minutes:?}");
}

#[test]
fn each_task_chooses_its_dst_gap_policy() {
    let api = Client::start();
    let gap = |gap: &str| json!({ "gap": gap });
    // In Berlin 02:00 becomes 03:00, at 01:00 UTC.
    let berlin = |expression: &str, choice: &str, expected: &str| {
        check(&api, &cron(expression, "Europe/Berlin", &gap(choice)), "2037-03-28T12:00:00Z", expected);
    };
    berlin("30 2 * * *", "cron", "03-29 01:00, 03-30 00:30");
    berlin("*/30 2 * * *", "cron", "03-30 00:00, 03-30 00:30");
    berlin("30 2 * * *", "skip", "03-30 00:30");
    berlin("30 2 * * *", "shift", "03-29 01:30, 03-30 00:30");
    // On Lord Howe Island 02:00 becomes 02:30, at 15:30 UTC.
    let howe = |choice: &str, expected: &str| {
        let trigger = cron("15 2 * * *", "Australia/Lord_Howe", &gap(choice));
        check(&api, &trigger, "2037-10-03T00:00:00Z", expected);
    };
    howe("cron", "10-03 15:30, 10-04 15:15");
    howe("skip", "10-04 15:15");
    howe("shift", "10-03 15:45, 10-04 15:15");
    // In Beirut midnight becomes 01:00, at 22:00 UTC.
    let beirut = |choice: &str, expected: &str| {
        check(&api, &cron("30 0 * * *", "Asia/Beirut", &gap(choice)), "2037-03-28T12:00:00Z", expected);
    };
    beirut("cron", "03-28 22:00, 03-29 21:30");
    beirut("skip", "03-29 21:30");
    beirut("shift", "03-28 22:30, 03-29 21:30");
}

#[test]
fn each_task_chooses_its_dst_fold_policy() {
    let api = Client::start();
    let fold = |fold: &str| json!({ "fold": fold });
    // In Berlin 03:00 becomes 02:00, at 01:00 UTC.
    let berlin = |expression: &str, choice: &str, expected: &str| {
        check(&api, &cron(expression, "Europe/Berlin", &fold(choice)), "2037-10-24T12:00:00Z", expected);
    };
    berlin("30 2 * * *", "cron", "10-25 00:30, 10-26 01:30");
    berlin("*/30 2 * * *", "cron", "10-25 00:00, 10-25 00:30, 10-25 01:00, 10-25 01:30, 10-26 01:00");
    berlin("30 2 * * *", "first", "10-25 00:30, 10-26 01:30");
    berlin("30 2 * * *", "second", "10-25 01:30, 10-26 01:30");
    berlin("30 2 * * *", "both", "10-25 00:30, 10-25 01:30, 10-26 01:30");
    // On Lord Howe Island 02:00 becomes 01:30, at 15:00 UTC.
    let howe = |choice: &str, expected: &str| {
        let trigger = cron("45 1 * * *", "Australia/Lord_Howe", &fold(choice));
        check(&api, &trigger, "2037-04-04T00:00:00Z", expected);
    };
    howe("cron", "04-04 14:45, 04-05 15:15");
    howe("first", "04-04 14:45, 04-05 15:15");
    howe("second", "04-04 15:15, 04-05 15:15");
    howe("both", "04-04 14:45, 04-04 15:15, 04-05 15:15");
    // In Beirut midnight becomes 23:00 of the day before, at 21:00 UTC.
    let beirut = |choice: &str, expected: &str| {
        check(&api, &cron("30 23 * * *", "Asia/Beirut", &fold(choice)), "2037-10-24T00:00:00Z", expected);
    };
    beirut("second", "10-24 21:30, 10-25 21:30");
    beirut("both", "10-24 20:30, 10-24 21:30, 10-25 21:30");
}

#[test]
fn each_invalid_cron_field_is_reported_with_its_column_and_allowed_values() {
    let api = Client::start();
    let refused = |trigger: &Value| -> Vec<(String, String)> {
        let problem = api.post("/api/scheduled-tasks/", &noop("bad", trigger)).expect(422);
        let errors = problem["errors"].as_array().cloned().unwrap_or_default();
        let field_of = |error: &Value, part: &str| error[part].as_str().expect("a string").to_owned();
        errors.iter().map(|error| (field_of(error, "pointer"), field_of(error, "detail"))).collect()
    };
    let by = |expression: &str| refused(&json!({ "type": "cron", "expression": expression }));
    let all_wrong = [
        "column 1: second: `60` is out of range; expected 0 to 59",
        "column 4: minute: `61` is out of range; expected 0 to 59",
        "column 7: hour: `24` is out of range; expected 0 to 23",
        "column 10: day of month: `32` is out of range; expected 1 to 31",
        "column 13: month: `13` is out of range; expected 1 to 12 or JAN to DEC",
        "column 16: day of week: `8` is out of range; expected 0 to 7 or SUN to SAT",
    ];
    let errors = by("60 61 24 32 13 8");
    assert_eq!(errors.len(), all_wrong.len(), "{errors:?}");
    for ((pointer, detail), expected) in errors.iter().zip(all_wrong) {
        assert!(pointer == "/trigger/expression" && detail.starts_with(expected), "{expected}: {errors:?}");
    }
    for (expression, expected) in [
        ("0 0 30 2 *", "column 5: it can never fire"),
        ("0 0 31 2,4,6 ?", "column 5: it can never fire"),
        ("* * *", "five (minute, hour, day of month, month, day of week) or six (second first)"),
        ("1-70 * * * *", "column 3: minute: `70` is out of range"),
        ("*/0 * * * *", "column 3: minute: `0` is not a step"),
        ("0 0 * * MON#6", "column 13: day of week: `6` is not a week of 1 to 5"),
        ("@reboot", "`@reboot` is not supported"),
        ("@every 5ms", "an interval must be at least 1s"),
    ] {
        let errors = by(expression);
        assert!(errors.len() == 1 && errors[0].1.contains(expected), "{expression}: {errors:?}");
    }
    let both = refused(&cron("CRON_TZ=Asia/Tokyo 0 9 * * *", "Europe/Berlin", &json!({})));
    assert_eq!(both[0].0, "/trigger/timezone", "{both:?}");
    let dst = refused(&cron("@daily", "UTC", &json!({ "gap": "jump", "fold": 2 })));
    let pointers: Vec<&str> = dst.iter().map(|(pointer, _)| pointer.as_str()).collect();
    assert_eq!(pointers, ["/trigger/dst/gap", "/trigger/dst/fold"], "{dst:?}");
    assert!(dst[0].1.contains("cron") && dst[0].1.contains("skip") && dst[0].1.contains("shift"), "{dst:?}");
}
