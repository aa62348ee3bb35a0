//! Tests of the options that change a definition.

use clap::{Command, FromArgMatches as _};

use super::*;

fn parsed(options: &[&str]) -> DefinitionOptions {
    let command = DefinitionOptions::augment_args(Command::new("update").no_binary_name(true));
    let matches = command.try_get_matches_from(options).expect("understood");
    DefinitionOptions::from_arg_matches(&matches).expect("understood")
}

/// A trigger or an action after some options.
fn changed(part: &str, present: &Value, options: &[&str]) -> Result<Value, Failure> {
    let options = parsed(options);
    let mut task = Fields::default();
    task.set(part, present);
    options.put_trigger(&mut task, &options.after.iter().map(ToString::to_string).collect::<Vec<_>>())?;
    options.put_action(&mut task)?;
    options.put_hosts(&mut task)?;
    options.put_durations(&mut task);
    Ok(task.read(part).unwrap_or_default())
}

#[track_caller]
fn check(part: &str, present: &Value, options: &[&str], field: &str, value: Value) {
    let mut expected = present.clone();
    expected[field] = value;
    assert_eq!(changed(part, present, options).expect("accepted"), expected, "{options:?}");
}

#[test]
fn an_option_changes_its_own_field_and_no_other() {
    let call = json!({ "type": "http", "method": "PUT", "url": "a", "headers": { "A": "1" }, "body": [1] });
    check("action", &call, &["--url", "b"], "url", json!("b"));
    check("action", &call, &["--data", "{}"], "body", json!({}));
    check("action", &call, &["--header", "B: 2"], "headers", json!({ "A": "1", "B": "2" }));
    let program = json!({ "type": "process", "program": "/a", "args": [], "env": { "A": "1" }, "user": "u" });
    check("action", &program, &["--", "/b"], "program", json!("/b"));
    check("action", &program, &["--unset-env", "A"], "env", json!({}));
    check("action", &program, &["--directory", "/srv"], "directory", json!("/srv"));
    check("action", &program, &["--env", "B=x=2"], "env", json!({ "A": "1", "B": "x=2" }));
    let shell = json!({ "type": "process", "shell": "b", "env": { "A": "1" }, "user": "u" });
    assert_eq!(changed("action", &program, &["--shell", "b"]).expect("accepted"), shell);
    let queue = json!({ "type": "queue", "queue": "a", "payload": 7 });
    check("action", &queue, &["--queue", "b"], "queue", json!("b"));
    let cron =
        json!({ "type": "cron", "expression": "a", "timezone": "Asia/Tokyo", "dst": { "gap": "skip" } });
    check("trigger", &cron, &["--cron", "b"], "expression", json!("b"));
    check("trigger", &cron, &["--timezone", "UTC"], "timezone", json!("UTC"));
    let event = json!({ "type": "event", "name": "a", "filter": { "/branch": "main" } });
    check("trigger", &event, &["--on-event", "b"], "name", json!("b"));
    let after = json!({ "type": "after", "tasks": ["a"], "condition": "any_failed" });
    check("trigger", &after, &["--after", "b"], "tasks", json!(["b"]));
    check("trigger", &after, &["--condition", "all_done"], "condition", json!("all_done"));
}

#[test]
fn a_rule_keeps_the_zone_and_the_start_unless_it_has_its_own() {
    let rule = json!({ "type": "rrule", "rule": "a", "start": "s", "timezone": "Asia/Tokyo" });
    check("trigger", &rule, &["--rrule", "b"], "rule", json!("b"));
    check("trigger", &rule, &["--start", "t"], "start", json!("t"));
    check("trigger", &rule, &["--timezone", "UTC"], "timezone", json!("UTC"));
    let pasted = "DTSTART;TZID=Europe/Paris:20270101T090000\nRRULE:FREQ=DAILY";
    let found = changed("trigger", &rule, &["--rrule", pasted]).expect("accepted");
    assert_eq!(found, json!({ "type": "rrule", "rule": pasted }));
    let cron = changed("trigger", &rule, &["--cron", "c"]).expect("accepted");
    assert_eq!(cron, json!({ "type": "cron", "expression": "c", "timezone": "Asia/Tokyo" }));
    assert_eq!(changed("trigger", &cron, &["--rrule", "a", "--start", "s"]).expect("accepted"), rule);
    assert!(matches!(changed("trigger", &cron, &["--start", "s"]), Err(Failure::Usage(_))));
}

#[test]
fn hosts_and_lost_after_are_changed_kept_and_removed() {
    let hosts = json!({ "match": {}, "names": ["a"], "run": "one", "if_offline": "skip" });
    check("hosts", &hosts, &["--on", "b"], "names", json!(["b"]));
    check("hosts", &hosts, &["--on-each", "a"], "run", json!("each"));
    assert_eq!(changed("hosts", &hosts, &["--lost-after", "1m"]).expect("accepted"), hosts);
    assert_eq!(changed("hosts", &hosts, &["--on", "none"]).expect("accepted"), Value::Null);
    for (typed, expected) in [("1m", json!("1m")), ("none", Value::Null)] {
        assert_eq!(
            changed("lost_after", &json!("5s"), &["--lost-after", typed]).expect("accepted"),
            expected
        );
    }
}

#[test]
fn offline_is_changed_and_removed() {
    for (typed, expected) in [("2h", json!("2h")), ("none", Value::Null)] {
        assert_eq!(changed("offline", &json!("1h"), &["--offline", typed]).expect("accepted"), expected);
    }
}

#[test]
fn an_action_of_another_type_keeps_nothing() {
    let program = json!({ "type": "process", "program": "/a", "env": {} });
    let call = changed("action", &program, &["--url", "b"]).expect("accepted");
    assert_eq!(call, json!({ "type": "http", "method": "GET", "url": "b" }));
    assert_eq!(changed("action", &call, &["--data", "1"]).expect("accepted")["method"], "POST");
}

#[test]
fn a_typed_date_is_read_in_the_zone_that_is_named() {
    let manual = json!({ "type": "manual" });
    let once = changed("trigger", &manual, &["--at", "2099-01-01", "--timezone", "Asia/Tokyo"]);
    assert_eq!(once.expect("accepted"), json!({ "type": "once", "at": "2098-12-31T15:00:00.000Z" }));
    let wrong: [&[&str]; 5] = [
        &["--directory", "/"],
        &["--at", "soon"],
        &["--at", "8:00", "--timezone", "Mars"],
        &["--condition", "x"],
        &["--grace", "1m"],
    ];
    for options in wrong {
        assert!(matches!(changed("trigger", &manual, options), Err(Failure::Usage(_))), "{options:?}");
    }
}

#[test]
fn one_schedule_inherits_the_settings_on_which_several_agree() {
    let cron = json!({ "type": "cron", "expression": "a", "timezone": "Asia/Tokyo", "dst": { "gap": "skip" }, "syntax": "quartz" });
    let rule = json!({ "type": "rrule", "rule": "r", "start": "s", "timezone": "Asia/Tokyo", "dst": { "gap": "skip" } });
    let interval = json!({ "type": "interval", "every": "1h", "anchor": "t" });
    let list = json!([cron, rule, interval]);
    for several in [json!({ "type": "schedules", "schedules": list }), list] {
        for (options, expected) in
            [(["--cron", "a"], &cron), (["--rrule", "r"], &rule), (["--every", "1h"], &interval)]
        {
            assert_eq!(changed("trigger", &several, &options).expect("accepted"), *expected);
        }
    }

    let differing = json!([cron, { "type": "cron", "expression": "b", "timezone": "UTC" }]);
    assert!(matches!(changed("trigger", &differing, &["--cron", "c"]), Err(Failure::Usage(_))));
    let found = changed("trigger", &differing, &["--cron", "c", "--timezone", "UTC"]).expect("accepted");
    assert_eq!(found, json!({ "type": "cron", "expression": "c", "timezone": "UTC" }));
    let pasted = "DTSTART:20270101T090000Z\nRRULE:FREQ=DAILY";
    assert!(changed("trigger", &differing, &["--rrule", pasted]).is_ok());
}

#[test]
fn a_script_and_a_program_replace_each_other_and_keep_their_settings() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "\u{feff}a\r\nb\r\n").expect("written");
    let new = ["--script", file.path().to_str().expect("UTF-8")];

    let script = json!({ "type": "process", "script": "a\nb\n", "env": { "A": "1" } });
    let shell = json!({ "type": "process", "shell": "c", "env": { "A": "1" } });
    assert_eq!(changed("action", &shell, &new).expect("accepted"), script);
    assert_eq!(changed("action", &script, &["--shell", "c"]).expect("accepted"), shell);
    check("action", &script, &["--user", "u"], "user", json!("u"));

    let container = json!({ "type": "container", "image": "i", "script": "c", "interpreter": ["python3"] });
    check("action", &container, &new, "script", json!("a\nb\n"));
    check("action", &container, &["--env", "A=1"], "env", json!({ "A": "1" }));
    assert!(matches!(changed("action", &container, &["--user", "u"]), Err(Failure::Usage(_))));
}

#[test]
fn a_variable_is_changed_where_it_is_defined() {
    let env = |task: Value, options: &[&str]| {
        let mut task: Fields = serde_json::from_str(&task.to_string()).expect("an object");
        parsed(options).put_action(&mut task)?;
        let task = serde_json::to_value(task).expect("JSON");
        Ok::<_, Failure>(json!([task["env"], task["action"]["env"]]))
    };
    let program = json!({ "env": { "A": "1" }, "action": { "type": "process", "shell": "a" } });
    let steps = json!({ "env": { "A": "1" }, "steps": {} });
    let script = json!({ "env": { "A": "1" }, "script": "a" });
    for (task, expected) in [
        (&program, json!([{ "A": "2" }, { "B": "3" }])),
        (&steps, json!([{ "A": "2", "B": "3" }, null])),
        (&script, json!([null, { "A": "2", "B": "3" }])),
    ] {
        assert_eq!(env(task.clone(), &["--env", "A=2", "--env", "B=3"]).expect("accepted"), expected);
    }
    assert_eq!(env(program, &["--url", "u", "--unset-env", "A"]).expect("accepted"), json!([{}, null]));
    assert!(env(steps, &["--unset-env", "B"]).is_err());
}

#[test]
fn a_default_follows_a_new_retry_policy_and_a_chosen_value_stays() {
    let stored = |timeout: &str| {
        json!({ "action": { "type": "process" }, "timeout": timeout, "delivery": "at_most_once" }).to_string()
    };
    let sent = |options: &[&str], task: String| {
        parsed(options).without_former_defaults(&task, task.clone()).expect("JSON")
    };
    assert_eq!(sent(&["--retry", "3"], stored("6h")), r#"{"action":{"type":"process"}}"#);
    assert_eq!(sent(&["--retry", "3"], stored("5m")), r#"{"action":{"type":"process"},"timeout":"5m"}"#);
    assert_eq!(sent(&["--description", "new"], stored("6h")), stored("6h"));
}
