//! Reduces a large body to the parts that tasks refer to.
//!
//! Invariant: each of the given pointers leads to the same value in the reduced payload as in the body, or
//! to nothing in both.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::codec;
use escapement_base::collecting::CollectTree as _;
use escapement_base::json::{Json, steps};
use escapement_base::template::value_references;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::{Axis, Step};
use escapement_expression::Expression;
use escapement_formats::json::escaped;
use escapement_schedule::trigger::Trigger;

/// The pointers into the payload that a task's filter compares.
pub(super) fn filter_pointers(definition: &Definition) -> Vec<String> {
    let mut pointers = Vec::new();
    for (part, options) in definition.triggers() {
        let Trigger::Event { filter, .. } = part else { continue };
        pointers.extend(filter.keys().cloned());
        pointers.extend(options.filter.iter().flat_map(expression_pointers));
    }
    pointers
}

/// The pointers into the payload that a task's executions read.
pub(super) fn execution_pointers(definition: &Definition) -> Vec<String> {
    let parameters = definition.parameters.values().filter_map(|parameter| parameter.from.as_ref());
    let mut into_cause = Vec::from_iter(definition.inputs.values().chain(parameters).cloned());
    into_cause.extend(definition.action.steps().iter().flat_map(decision_pointers));
    into_cause.iter().filter_map(|pointer| within_payload(pointer)).map(str::to_owned).collect()
}

/// The pointers into the payload that a workflow's waits for an event compare, or that are read from their results.
pub(super) fn wait_pointers(definition: &Definition, event: &str) -> Vec<String> {
    let mut pointers = Vec::new();
    let mut waits = BTreeSet::new();
    for step in definition.action.steps() {
        let Some(awaited) = step.awaited_event().filter(|awaited| awaited.name == event) else { continue };
        pointers.extend(awaited.filter.keys().cloned());
        pointers.extend(awaited.expression.iter().flat_map(expression_pointers));
        waits.insert(step.name.as_str());
    }
    if waits.is_empty() {
        return pointers;
    }

    // The result of a wait has the same fields as `event` in a cause.
    for read in read_values(definition) {
        let Some(path) = read.strip_prefix("/steps/") else { continue };
        let (step, rest) = path.split_at(path.find('/').unwrap_or(path.len()));
        let in_result = if rest.is_empty() { Some("") } else { rest.strip_prefix("/result") };
        if let Some(in_result) = in_result
            && waits.contains(step)
        {
            pointers.extend(within_payload(&format!("/event{in_result}")).map(str::to_owned));
        }
    }
    pointers
}

/// The pointers into a run's values that its steps and its next run read.
fn read_values(definition: &Definition) -> Vec<String> {
    let mut pointers = Vec::new();
    for step in definition.action.steps() {
        pointers.extend(decision_pointers(step));
        let of_poll = step.poll().into_iter().flat_map(|poll| poll.until.iter().chain(&poll.fail_if));
        pointers.extend(of_poll.flat_map(Expression::paths).map(|path| pointer_of(&path)));

        // Every text of the action is in its encoding, whichever fields actions gain.
        let encoded = codec::encode(&step.work);
        let text = String::from_utf8_lossy(&encoded);
        for (_, reference) in value_references(&text) {
            pointers.extend(reference.path().map(|path| pointer_of(&path)));
        }
    }

    for parameter in definition.parameters.values() {
        let Some((pointer, step)) = parameter.previous_pointer().zip(parameter.previous_step()) else {
            continue;
        };
        let rest = pointer.get(1 + step.len()..).unwrap_or_default();
        pointers.push(format!("/steps/{step}/result{rest}"));
    }
    pointers
}

/// The pointers of a step's `if` and `matrix`.
fn decision_pointers(step: &Step) -> Vec<String> {
    let mut pointers = Vec::from_iter(step.condition.keys().cloned());
    pointers.extend(step.matrix.values().filter_map(|axis| match axis {
        Axis::From(pointer) => Some(pointer.clone()),
        Axis::Values(_) => None,
    }));
    pointers.extend(step.options.expression.iter().flat_map(Expression::paths).map(|path| pointer_of(&path)));
    pointers
}

/// The pointers into the payload that an expression reads.
fn expression_pointers(expression: &Expression) -> Vec<String> {
    let pointer = |path: &Vec<String>| within_payload(&pointer_of(path)).map(str::to_owned);
    expression.paths().iter().filter_map(pointer).collect()
}

fn pointer_of<T: AsRef<str>>(path: &[T]) -> String {
    format!("/{}", Vec::from_iter(path.iter().map(|name| escaped(name.as_ref()))).join("/"))
}

/// The part of the payload that a pointer into the cause covers.
fn within_payload(pointer: &str) -> Option<&str> {
    if matches!(pointer, "" | "/event") {
        return Some("");
    }
    pointer.strip_prefix("/event/payload").filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the values at the pointers, in their places. Other elements of a list become `null`.
pub(super) fn reduce(body: &Json, pointers: &BTreeSet<String>) -> Json {
    let paths: Vec<Vec<String>> = pointers.iter().filter_map(|pointer| steps(pointer)).collect();
    select(body, &paths.iter().map(Vec::as_slice).collect::<Vec<_>>())
}

fn select(value: &Json, paths: &[&[String]]) -> Json {
    let mut children: BTreeMap<&str, Vec<&[String]>> = BTreeMap::new();
    for path in paths {
        let Some((first, rest)) = path.split_first() else { return value.clone() };
        children.entry(first).or_default().push(rest);
    }
    match value {
        Json::Object(fields) => {
            let kept = children
                .iter()
                .filter_map(|(name, paths)| Some(((*name).to_owned(), select(fields.get(*name)?, paths))));
            Json::Object(kept.collect_tree())
        }
        Json::List(elements) => {
            let mut kept = Vec::new();
            for (step, paths) in &children {
                // `01` is no index, and must not replace the selection of `1`.
                let index = step.parse::<usize>().ok().filter(|index| index.to_string() == *step);
                let Some((index, element)) = index.and_then(|index| Some((index, elements.get(index)?)))
                else {
                    continue;
                };
                kept.resize(kept.len().max(index + 1), Json::null());
                kept[index] = select(element, paths);
            }
            Json::List(kept)
        }
        // `has` is false for a field of `null`, but fails for one of another scalar.
        Json::Text(_) => Json::Text(String::new()),
        Json::Plain(_) => value.clone(),
    }
}

#[cfg(test)]
mod tests {
    use escapement_base::codec::Since;
    use escapement_base::timestamp::Span;
    use escapement_domain::tasks::action::Action;
    use escapement_domain::tasks::parameters::Parameter;
    use escapement_domain::workflows::{Approval, AwaitedEvent, StepWork, Wait};

    use super::*;

    #[test]
    fn every_set_of_pointers_reads_the_same_from_the_reduced_payload() {
        let body =
            Json::parse(r#"{"a":{"b":1.50,"c":"x"},"l":[0,{"m":1,"n":2},2],"s/t":null}"#).expect("JSON");
        let all = ["", "/a", "/a/b", "/a/c/d", "/l/1/m", "/l/01", "/l/0", "/l/2", "/l/9", "/s~1t", "/none/x"];
        for mask in 0..1_u32 << all.len() {
            let chosen = all.iter().enumerate().filter(|(bit, _)| mask >> bit & 1 == 1);
            let pointers: BTreeSet<String> = chosen.map(|(_, pointer)| (*pointer).to_owned()).collect();
            let reduced = reduce(&body, &pointers);
            for pointer in &pointers {
                assert_eq!(reduced.at(pointer), body.at(pointer), "{pointer} of {pointers:?}");
            }
        }
        assert_eq!(reduce(&body, &["/l/1/m".into()].into()).to_string(), r#"{"l":[null,{"m":1}]}"#);
    }

    #[test]
    fn inputs_parameters_conditions_and_axes_are_kept() {
        let mut step = Step::new("a", StepWork::Approval(Approval::default()));
        step.condition = ["/event/payload/if", "/steps/b/status"].map(|at| (at.into(), "1".into())).into();
        step.matrix.insert("x".into(), Axis::From("/event/payload/axis".into()));
        let expression = Expression::parse("has(event.payload['a/b'][0].c) && event.name == ''", &["event"]);
        step.options.change(|options| options.expression = expression.ok());
        let mut definition =
            Definition::new("t", Trigger::Manual, Action::Workflow { steps: vec![step], since: Since });
        definition.inputs = [("/a".into(), "/event".into()), ("/b".into(), "/event/name".into())].into();
        let from = Some("/event/payload/from".into());
        definition.parameters.insert("p".into(), Parameter { schema: "{}".into(), default: None, from });
        assert_eq!(execution_pointers(&definition), ["", "/from", "/if", "/axis", "/a~1b/0/c"]);
    }

    #[test]
    fn the_filter_of_a_wait_and_the_values_that_are_read_from_its_result_are_kept() {
        let expression = |text: &str| Expression::parse(text, &["event", "steps"]).ok();
        let event = AwaitedEvent {
            name: "paid".into(),
            filter: [("/kind".into(), "1".into())].into(),
            expression: expression("event.payload.id == 1"),
        };
        let mut wait = Step::new("a", Wait::WORK);
        let awaited = Wait::Event { event, within: Span::hours(1) };
        wait.options.change(|options| options.wait = Some(Box::new(awaited)));

        let queue = "{{steps.a.result.payload.to.0}} {{steps.a.status}} {{steps.ab.result.payload.other}}";
        let mut ship = Step::new("b", StepWork::Action(Action::Queue { queue: queue.into(), payload: None }));
        ship.matrix.insert("x".into(), Axis::From("/steps/a/result/payload/axis".into()));
        ship.options.change(|options| options.expression = expression("steps.a.result.payload.sum > 0"));

        let action = Action::Workflow { steps: vec![wait, ship], since: Since };
        let mut definition = Definition::new("t", Trigger::Manual, action);
        let from = Some("/previous/result/a/payload/last".into());
        definition.parameters.insert("p".into(), Parameter { schema: "{}".into(), default: None, from });
        assert_eq!(wait_pointers(&definition, "paid"), ["/kind", "/id", "/axis", "/sum", "/to/0", "/last"]);
        assert!(wait_pointers(&definition, "other").is_empty());
    }
}
