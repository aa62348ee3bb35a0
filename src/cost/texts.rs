//! The cost of references, JSON, event filters, expressions and inputs.

use escapement_base::json::Json;
use escapement_base::limits::{
    AWAITED_PER_TASK_MAX, DEFINITION_BYTES_MAX, EVENT_PAYLOAD_BYTES_MAX, FILTER_VALUE_BYTES_MAX,
    FILTER_VALUES_MAX, INPUTS_MAX, LISTENERS_PER_COMMAND_MAX, RESULT_BYTES_MAX,
};
use escapement_base::timestamp::Timestamp;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::inputs::{InputsError, action_of};
use escapement_domain::tasks::listening::Listening;
use escapement_expression::{EXPRESSION_BYTES_MAX, EXPRESSION_PATHS_MAX, Expression};
use escapement_formats::json::{self, DEPTH_MAX};
use escapement_schedule::trigger::Trigger;
use escapement_security::references;

use super::{BODY_BYTES, Budget, Generator, check, nested};

#[test]
fn references_among_many_opening_braces() {
    let input = |generator: &mut Generator| {
        let bytes = DEFINITION_BYTES_MAX;
        let openings = ["{{secrets.", "{{ ", "{", "{{id_token", "} "];
        let mixed = generator.items(bytes, |generator| openings[generator.below(openings.len())].into());
        let trailing_spaces = "{".repeat(bytes / 2) + &" ".repeat(bytes / 2);
        ["{".repeat(bytes), trailing_spaces, mixed].map(|text| text + "}}{{secrets.a}}").join("\n")
    };
    check(Budget::new(600, 16), input, |texts| {
        texts.lines().for_each(|text| assert_eq!(references(text).len(), 1));
    });
}

#[test]
fn deeply_nested_json() {
    let input = |generator: &mut Generator| {
        let strings = generator.items(BODY_BYTES - 1_024, |generator| format!("\"{}\"", generator.word(12)));
        nested(DEPTH_MAX - 1, &format!("[{strings}]"))
    };
    check(Budget::new(600, 24), input, |text| {
        let node = json::parse(text.as_bytes()).expect("JSON");
        assert_eq!((node.compact().len(), node.canonical().len()), (text.len(), text.len()));
    });
}

#[test]
fn json_with_many_keys() {
    let input = |generator: &mut Generator| {
        format!(
            "{{{}}}",
            generator.items(BODY_BYTES - 2, |generator| format!("\"{}\":0", generator.word(20)))
        )
    };
    check(Budget::new(1_600, 24), input, |text| {
        assert_eq!(json::parse(text.as_bytes()).expect("JSON").canonical().len(), text.len());
    });
}

fn queue_task(trigger: Trigger) -> Definition {
    Definition::new("a", trigger, Action::Queue { queue: "a".into(), payload: None })
}

/// The listeners of one command, each with the largest filter, all of which match.
#[test]
fn event_filters() {
    let input = |generator: &mut Generator| {
        let bytes = FILTER_VALUE_BYTES_MAX.min(EVENT_PAYLOAD_BYTES_MAX / FILTER_VALUES_MAX - 1);
        format!("{}\"{}\"{}", "[".repeat(60), generator.word(bytes - 122), "]".repeat(60))
    };
    check(Budget::new(3_600, 16), input, |value| {
        let filter = (0..FILTER_VALUES_MAX).map(|index| (format!("/{index}"), value.to_owned())).collect();
        let listening = Listening::of(&queue_task(Trigger::Event { name: "a".into(), filter }));
        let listening = listening.expect("an event trigger");
        let payload = Json::parse(&format!("[{}]", [value; FILTER_VALUES_MAX].join(","))).expect("JSON");
        assert!((0..LISTENERS_PER_COMMAND_MAX).all(|_| listening.is_met_by(&payload, Timestamp(0))));
    });
}

/// The longest text, with the most paths, on the largest event. A long number among many short ones would be
/// quadratic if it were read for each.
#[test]
fn expressions() {
    let input = |_: &mut Generator| {
        let half = EVENT_PAYLOAD_BYTES_MAX / 2;
        format!(r#"{{"v":[{},[{}]]}}"#, "1".repeat(half), vec!["1"; half / 2].join(","))
    };
    check(Budget::new(480, 16), input, |values| {
        let values = Json::parse(values).expect("JSON");
        let mut text = ["v[0] in v[1]"; EXPRESSION_PATHS_MAX / 2].join("||");
        text += &"||1<1".repeat((EXPRESSION_BYTES_MAX - text.len()) / 5);
        assert_eq!(Expression::parse(&text, &["v"]).expect("valid").evaluate(&values), Ok(false));
    });
}

/// Every input copies the results of all awaited tasks.
#[test]
fn inputs_that_copy_the_whole_cause() {
    let input = |generator: &mut Generator| {
        let mut result = || nested(60, &format!("\"{}\"", generator.word(RESULT_BYTES_MAX - 1_024)));
        format!("[{}]", [(); AWAITED_PER_TASK_MAX].map(|()| result()).join(","))
    };
    check(Budget::new(150, 24), input, |cause| {
        let inputs = (0..INPUTS_MAX).map(|index| (format!("/{index:02}"), String::new())).collect();
        let definition = Definition { inputs, ..queue_task(Trigger::Manual) };
        let found = INPUTS_MAX * (cause.len() + r#""00":,"#.len()) + 1;
        assert_eq!(
            action_of(definition, Some(cause)),
            Err(InputsError::TooLong { what: "the payload", found })
        );
    });
}
