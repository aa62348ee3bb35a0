//! Reads the matrix of a step: its axes, the combinations that it excludes, and its shards.

use std::collections::BTreeMap;

use escapement_base::braces;
use escapement_base::collecting::CollectTree as _;
use escapement_base::json::{self, Json};
use escapement_base::limits::{EXCLUSIONS_MAX, MATRIX_ITEMS_MAX, POINTER_BYTES_MAX};
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::workflows::{Axis, Exclusion, Matrix, MatrixError, Step, split};
use escapement_formats::json::{Field, Shape, ValidationErrors, escaped, raw, shown};
use serde_json::value::RawValue;

use super::steps::check_name;

/// Maximum number of axes of one matrix.
const AXES_MAX: usize = 16;
const AXIS_EXPECTED: &str =
    "expected a list, or a reference to one such as `{{steps.plan.result.shards}}` or `{{parameters.hosts}}`";

pub(super) fn written_axis(axis: &Axis) -> Option<Box<RawValue>> {
    match axis {
        Axis::Values(list) => raw(list),
        Axis::From(pointer) => {
            let path = json::steps(pointer)?.join(".");
            serde_json::value::to_raw_value(&format!("{{{{{path}}}}}")).ok()
        }
    }
}

pub(super) fn read(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<BTreeMap<String, Axis>> {
    let mut axes = BTreeMap::new();
    for (name, values) in field.entries_up_to(AXES_MAX, "axes", errors)? {
        check_name("an axis", &name, &values, errors);
        axes.extend(axis(&values, errors).map(|axis| (name, axis)));
    }
    if let Err(error) = of_listed_axes(&axes) {
        errors.add(&field.pointer, error.to_string());
    }
    Some(axes)
}

fn of_listed_axes(axes: &BTreeMap<String, Axis>) -> Result<Matrix, MatrixError> {
    let mut listed = axes.clone();
    listed.retain(|_, axis| matches!(axis, Axis::Values(_)));
    Matrix::of(&listed, &Json::null())
}

/// Why a step cannot have its `split`.
pub(super) fn conflict_with_split(step: &Step, definition: &Definition) -> Option<String> {
    let count = step.options.split?;
    let detail = if !matches!(step.action(), Some(Action::Process(_) | Action::Container(..))) {
        "`split` requires a script, a program or a container; use `matrix` for other steps"
    } else if step.matrix.keys().any(|axis| axis.eq_ignore_ascii_case(split::AXIS)) {
        "`split` adds the axis `shard`; remove or rename that axis of `matrix`"
    } else if definition.has_host_axis(step) {
        "a step that runs on each host cannot have `split`; with `run: one`, its shards are spread over the hosts"
    } else if step.shares_workspace() && count > 1 && step.max_parallel != Some(1) {
        "the shards would run on one host and overwrite each other's reports; give the step `workspace: own`"
    } else {
        of_listed_axes(&step.matrix).ok()?.split(Some(count)).err()?;
        return Some(format!("with its shards, the matrix has more than {MATRIX_ITEMS_MAX} items"));
    };
    Some(detail.into())
}

fn axis(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Axis> {
    if field.element_count() > 0 {
        return Some(Axis::Values(field.node.canonical()));
    }
    let pointer = field.node.string().as_deref().and_then(pointer_of_reference);
    if pointer.is_none() {
        let is_empty = field.node.shape() == Shape::List;
        errors.add(&field.pointer, if is_empty { "an axis needs at least one value" } else { AXIS_EXPECTED });
    }
    pointer.map(Axis::From)
}

/// Turns `{{steps.plan.result}}` into `/steps/plan/result`.
fn pointer_of_reference(text: &str) -> Option<String> {
    let path = braces::enclosed(text)?.trim();
    let path = super::references::with_dotted_indexes(path).unwrap_or_else(|| path.to_owned());
    let is_plain = |char: char| !char.is_whitespace() && !char.is_control() && !matches!(char, '{' | '}');
    let is_valid = path.len() < POINTER_BYTES_MAX
        && (path.starts_with("steps.") || path.starts_with("parameters."))
        && path.split('.').all(|part| !part.is_empty() && part.chars().all(is_plain));
    is_valid.then(|| path.split('.').flat_map(|part| ["/".to_owned(), escaped(part)]).collect())
}

/// Reads `exclude`. It must remove something from `axes`, but not everything.
pub(super) fn exclusions(
    field: &Field<'_>,
    axes: &BTreeMap<String, Axis>,
    errors: &mut ValidationErrors,
) -> Option<Vec<Exclusion>> {
    if axes.is_empty() {
        errors.add(&field.pointer, "`exclude` is only allowed with `matrix`");
        return None;
    }

    let before = errors.len();
    let names: Vec<&str> = axes.keys().map(String::as_str).collect();
    let listed = |axis: &Axis| if let Axis::Values(text) = axis { Json::parse(text) } else { None };
    let lists: Vec<Option<Json>> = axes.values().map(listed).collect();
    let mut exclusions = Vec::new();
    for element in field.elements_up_to(EXCLUSIONS_MAX, "combinations", errors)? {
        let Some(entries) = element.entries_up_to(AXES_MAX, "axes", errors) else { continue };
        for (name, value) in &entries {
            let Some(axis) = names.iter().position(|known| known == name) else {
                value.unknown(name, "an axis of the matrix", &names, errors);
                continue;
            };
            if let (Some(Json::List(values)), Some(wanted)) = (&lists[axis], Json::parse(value.node.text()))
                && !values.iter().any(|value| value.equals(&wanted))
            {
                errors.add(
                    &value.pointer,
                    format!("the axis `{name}` has no value `{}`", shown(value.node.text())),
                );
            }
        }
        exclusions
            .push(entries.into_iter().map(|(name, value)| (name, value.node.canonical())).collect_tree());
    }

    let is_empty =
        Matrix::of(axes, &Json::null()).is_ok_and(|matrix| matrix.without(&exclusions).items() == 0);
    if errors.len() == before && (is_empty || exclusions.iter().any(Exclusion::is_empty)) {
        errors
            .add(&field.pointer, "this removes every combination, so the step would succeed without running");
    }
    Some(exclusions)
}
