//! Steps that are written as a list, in which each follows the one before it.

use escapement_domain::workflow::{Step, When};
use escapement_formats::json::{Field, Node, Shape, ValidationErrors};

/// The steps of a map or a list, each with its name.
pub(super) fn named_steps<'a>(
    field: &Field<'a>,
    most: usize,
    what: &str,
    errors: &mut ValidationErrors,
) -> Option<Vec<(String, Field<'a>)>> {
    if field.node.shape() != Shape::List {
        return field.entries_up_to(most, what, errors);
    }

    let before = errors.len();
    let mut named = Vec::new();
    for element in field.elements_up_to(most, what, errors)? {
        let hint = Some("each step of a list has one");
        let name = element
            .object(errors)
            .and_then(|mut fields| fields.read_required("name", hint, errors, Field::string));
        named.extend(name.map(|name| (name, element)));
    }
    (errors.len() == before).then_some(named)
}

/// The keys of the steps in a map or a list, each with the step's name.
pub(super) fn keys_and_names(steps: Node<'_>) -> Vec<(String, String)> {
    if let Some(entries) = steps.entries() {
        return entries.into_iter().map(|(name, _)| (name.clone(), name)).collect();
    }
    let elements = steps.elements().into_iter().flatten().enumerate();
    elements.filter_map(|(index, step)| Some((index.to_string(), step.field("name")?.string()?))).collect()
}

/// Makes a step follow the `earlier` ones of its list. `field` is the step as it was written.
pub(super) fn follow(step: &mut Step, earlier: &[Step], field: &Field<'_>, errors: &mut ValidationErrors) {
    if field.has("needs") {
        let detail = "each step of a list follows the one before it; to choose the order, write `steps` as a map by name";
        return errors.add(field.pointer_to("needs"), detail);
    }

    let mut peers = earlier.iter().filter(|other| other.is_finally == step.is_finally).collect::<Vec<_>>();
    let Some(previous) = peers.pop() else {
        if step.when == When::Failed && !step.is_finally {
            errors.add(
                field.pointer_to("when"),
                "no step is before this one, so with `when: failed` it would never run",
            );
        }
        return;
    };
    if step.when == When::Failed && !step.is_finally {
        // A failure further back has only skipped the previous step. An approval that fails stops this step anyway,
        // and an allowed failure further back is no reason to roll back.
        step.needs.extend(
            peers
                .iter()
                .filter(|other| other.approval().is_none() && !other.extension.allows_failure)
                .map(|other| other.name.clone()),
        );
    } else if !field.has("when") && !step.is_finally {
        step.extension.change(|extension| extension.is_join = true);
    }
    step.needs.push(previous.name.clone());
}
