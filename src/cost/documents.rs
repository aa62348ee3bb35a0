//! The cost of validating request bodies.

use chrono_tz::TZ_VARIANTS;
use escapement_base::limits::{INPUTS_MAX, POINTER_BYTES_MAX, WORKFLOW_STEPS_MAX};
use escapement_base::timestamp::Timestamp;
use escapement_executor::ProcessRules;
use escapement_formats::json::{self, Node, ValidationError};
use escapement_schedule::EXPRESSION_BYTES_MAX;
use escapement_service::tasks::schedules::calendar_input;
use escapement_task_files::tasks::{self, ProgramsOffered, Purpose, ValidatedTask, ValidationContext};
use serde_json::json;

use super::{BODY_BYTES, Budget, Generator, check, nested};

/// Leaves room for the rest of the document.
const LIST_BYTES: usize = BODY_BYTES - 8 * 1_024;

fn parse(text: &str) -> Node<'_> {
    json::parse(text.as_bytes()).expect("JSON")
}

pub(super) fn check_task(text: &str) -> Result<ValidatedTask, Vec<ValidationError>> {
    let context = ValidationContext {
        own_name: None,
        format: escapement_base::codec::VERSION,
        now: Timestamp(1_772_366_400_000),
        purpose: Purpose::Create,
        programs: &ProgramsOffered::Unknown,
        tenant: "acme",
        rules: &ProcessRules::default(),
        manages_cluster: false,
        audits: false,
    };
    tasks::check(parse(text), "", &context, &tasks::TaskNames::new())
}

fn event_task(program_fields: &str, task_fields: &str) -> String {
    let action = format!(r#"{{"type":"process","program":"/bin/true",{program_fields}}}"#);
    format!(r#"{{"name":"a","trigger":{{"type":"event","name":"a"}},"action":{action},{task_fields}}}"#)
}

#[test]
fn a_large_workflow_with_the_most_steps() {
    let input = |generator: &mut Generator| {
        let step = |number| {
            let action = json!({ "type": "queue", "queue": "q", "payload": generator.word(500) });
            (format!("s{number}"), json!({ "action": action }))
        };
        let steps: serde_json::Map<_, _> = (0..WORKFLOW_STEPS_MAX).map(step).collect();
        json!({ "name": "a", "trigger": { "type": "manual" }, "steps": steps }).to_string()
    };
    check(Budget::new(200, 32), input, |text| assert!(check_task(text).is_ok()));
}

#[test]
fn a_task_with_many_unknown_fields() {
    let input = |generator: &mut Generator| {
        let fields = generator.items(LIST_BYTES, |generator| format!("\"{}\":0", generator.word(16)));
        event_task(r#""args":[]"#, &fields)
    };
    check(Budget::new(1_800, 40), input, |text| {
        assert_eq!(check_task(text).expect_err("invalid").len(), 200)
    });
}

#[test]
fn a_task_with_too_many_arguments() {
    let input = |generator: &mut Generator| {
        let arguments = generator.items(LIST_BYTES, |generator| generator.below(10).to_string());
        event_task(&format!(r#""args":[{arguments}]"#), r#""priority":1"#)
    };
    check(Budget::new(1_200, 32), input, |text| {
        assert_eq!(check_task(text).expect_err("invalid")[0].pointer, "/action/args");
    });
}

/// The unknown fields fill the list of errors, which must not let the pointer pass as valid: each of its
/// steps nests an object.
#[test]
fn a_task_with_an_overlong_pointer_behind_many_errors() {
    let input = |generator: &mut Generator| {
        let unknown = generator.items(4_096, |generator| format!("\"{}\":0", generator.word(8)));
        event_task(&unknown, &format!(r#""inputs":{{"{}":""}}"#, "/".repeat(LIST_BYTES)))
    };
    check(Budget::new(1_600, 48), input, |text| {
        assert_eq!(check_task(text).expect_err("invalid").len(), 200)
    });
}

#[test]
fn a_valid_task_with_the_deepest_inputs() {
    let input = |generator: &mut Generator| {
        let stdin = nested(127, &format!("[{}]", generator.items(120_000, |_| "0".into())));
        let target = |_| format!("\"/{}{}\":\"\"", generator.word(7), "/".repeat(POINTER_BYTES_MAX - 8));
        let inputs: Vec<String> = (0..INPUTS_MAX).map(target).collect();
        event_task(&format!(r#""stdin":{}"#, json!(stdin)), &format!(r#""inputs":{{{}}}"#, inputs.join(",")))
    };
    check(Budget::new(500, 120), input, |text| drop(check_task(text).expect("valid")));
}

/// The longest expression of each dialect, one that only matches times in a DST gap, and
/// overlong values.
#[test]
fn tasks_with_the_most_expensive_triggers() {
    let input = |generator: &mut Generator| {
        let bytes = EXPRESSION_BYTES_MAX - 16;
        let minutes = generator.items(bytes, |generator| format!("{}-59", generator.below(9)));
        let years = generator.items(bytes, |generator| format!("197{}-2100", generator.below(9)));
        let triggers = [
            json!({ "type": "cron", "expression": format!("{minutes} * * * *") }),
            json!({ "type": "cron", "expression": format!("* * * ? * * {years}"), "syntax": "quartz" }),
            json!({ "type": "cron", "expression": "30 2 * 3 0L", "timezone": "Europe/Berlin", "dst": { "gap": "skip" } }),
            json!({ "type": "cron", "expression": format!("TZ=America/{}", generator.word(8)), "timezone": generator.word(64) }),
            json!({ "type": "cron", "expression": "@daily", "timezone": generator.word(LIST_BYTES) }),
            json!({ "type": "interval", "every": "1s".repeat(LIST_BYTES / 4), "anchor": "1".repeat(LIST_BYTES / 2) }),
        ];
        let task =
            |trigger| json!({ "name": "a", "trigger": trigger, "action": { "type": "queue", "queue": "a" } });
        triggers.map(|trigger| task(trigger).to_string()).join("\n")
    };
    check(Budget::new(200, 40), input, |tasks| {
        let valid: Vec<bool> = tasks.lines().map(|text| check_task(text).is_ok()).collect();
        assert_eq!(valid, [true, true, false, false, false, false]);
    });
}

#[test]
fn a_calendar_with_many_misspelt_zones() {
    let input = |generator: &mut Generator| {
        let window = |generator: &mut Generator| {
            let zone = TZ_VARIANTS[generator.below(TZ_VARIANTS.len())].name();
            format!("\"22:00-04:00 {zone}{}\"", generator.word(2))
        };
        format!(r#"{{"windows":[{}]}}"#, generator.items(LIST_BYTES, window))
    };
    check(Budget::new(200, 32), input, |text| {
        drop(calendar_input::calendar(parse(text)).expect_err("invalid"))
    });
}

#[test]
fn a_notification_with_many_misspelt_events() {
    let input = |generator: &mut Generator| {
        let events = generator.items(LIST_BYTES, |generator| format!("\"Task{}\"", generator.word(10)));
        format!(r#"{{"events":[{events}]}}"#)
    };
    check(Budget::new(2_300, 40), input, |text| {
        assert_eq!(
            escapement_service::monitoring::notifications::input::notification(parse(text))
                .expect_err("invalid")
                .len(),
            200
        );
    });
}
