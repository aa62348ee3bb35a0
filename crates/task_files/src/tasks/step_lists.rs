//! Steps that are written as a list, in which each follows the one before it.

use escapement_domain::workflows::{Step, When};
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

    let mut named = Vec::new();
    for (index, element) in field.elements_up_to(most, what, errors)?.into_iter().enumerate() {
        let hint = Some("each step of a list has one");
        let name = element
            .object(errors)
            .and_then(|mut fields| fields.read_required("name", hint, errors, Field::string));
        named.push((name.unwrap_or_else(|| placeholder_name(&field.pointer, index)), element));
    }
    Some(named)
}

/// Stands in for the missing name of a step, so that its other mistakes are found. `list` is the pointer of its list.
fn placeholder_name(list: &str, index: usize) -> String {
    let kind = if list.ends_with("/finally") { "finally-step" } else { "step" };
    format!("unnamed-{kind}-{}", index + 1)
}

/// The keys of the steps in the map or the list at a pointer, each with the step's name.
pub(super) fn keys_and_names(steps: Node<'_>, pointer: &str) -> Vec<(String, String)> {
    if let Some(entries) = steps.entries() {
        return entries.into_iter().map(|(name, _)| (name.clone(), name)).collect();
    }
    let named = |(index, step): (usize, Node<'_>)| {
        let name = step.field("name").and_then(Node::string);
        (index.to_string(), name.unwrap_or_else(|| placeholder_name(pointer, index)))
    };
    steps.elements().into_iter().flatten().enumerate().map(named).collect()
}

/// What the order of a list depends on.
pub(super) struct Listed<'a> {
    pub(super) name: &'a str,
    pub(super) is_finally: bool,
    /// Whether it is an approval, or has `allow_failure`.
    pub(super) is_optional: bool,
    pub(super) has_when: bool,
    pub(super) runs_on_failure: bool,
}

impl<'a> Listed<'a> {
    fn of(step: &'a Step, has_when: bool) -> Self {
        let is_optional = step.approval().is_some() || step.options.allows_failure;
        Self {
            name: &step.name,
            is_finally: step.is_finally,
            is_optional,
            has_when,
            runs_on_failure: step.when == When::Failed,
        }
    }

    /// The `needs` that a step gets from the `earlier` ones of its list, and whether it gets `when: none_failed`.
    pub(super) fn implied(&self, earlier: &[Self]) -> (Vec<String>, bool) {
        let mut peers = earlier.iter().filter(|other| other.is_finally == self.is_finally);
        let Some(previous) = peers.next_back() else { return (Vec::new(), false) };

        // A failure further back has only skipped the previous step. An approval that fails stops this step anyway,
        // and an allowed failure further back is no reason to roll back.
        let watched = peers.filter(|other| self.runs_on_failure && !self.is_finally && !other.is_optional);
        (
            watched.chain([previous]).map(|other| other.name.to_owned()).collect(),
            !self.has_when && !self.is_finally,
        )
    }
}

/// Makes a step follow the `earlier` ones of its list. `field` is the step as it was written.
pub(super) fn follow(step: &mut Step, earlier: &[Step], field: &Field<'_>, errors: &mut ValidationErrors) {
    if field.has("needs") {
        let detail = "each step of a list follows the one before it; to choose the order, write `steps` as a map by name";
        errors.add(field.pointer_to("needs"), detail);
    }

    let earlier = Vec::from_iter(earlier.iter().map(|other| Listed::of(other, true)));
    let (needs, is_join) = Listed::of(step, field.has("when")).implied(&earlier);
    if needs.is_empty() && step.when == When::Failed && !step.is_finally && !field.has("needs") {
        errors.add(
            field.pointer_to("when"),
            "no step is before this one, so with `when: failed` it would never run",
        );
    }
    step.needs = needs;
    step.options.change(|options| options.is_join |= is_join);
}
