//! Reduces a large body to the parts that tasks refer to.
//!
//! Invariant: each of the given pointers leads to the same value in the reduced payload as in the body, or
//! to nothing in both.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::collecting::CollectTree as _;
use escapement_base::json::{Json, steps};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::Axis;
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
    let mut into_cause: Vec<&String> = definition.inputs.values().chain(parameters).collect();
    for step in definition.action.steps() {
        into_cause.extend(step.condition.keys());
        into_cause.extend(step.matrix.values().filter_map(|axis| match axis {
            Axis::From(pointer) => Some(pointer),
            Axis::Values(_) => None,
        }));
    }

    let expressions = definition.action.steps().iter().filter_map(|step| step.options.expression.as_ref());
    let pointers = into_cause.into_iter().filter_map(|pointer| within_payload(pointer)).map(str::to_owned);
    pointers.chain(expressions.flat_map(expression_pointers)).collect()
}

/// The pointers into the payload that an expression reads.
fn expression_pointers(expression: &Expression) -> Vec<String> {
    let pointer = |path: &Vec<String>| {
        let into_cause = Vec::from_iter(path.iter().map(|name| escaped(name))).join("/");
        within_payload(&format!("/{into_cause}")).map(str::to_owned)
    };
    expression.paths().iter().filter_map(pointer).collect()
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
    use escapement_domain::tasks::action::Action;
    use escapement_domain::tasks::parameters::Parameter;
    use escapement_domain::workflows::{Approval, Step, StepWork};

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
}
