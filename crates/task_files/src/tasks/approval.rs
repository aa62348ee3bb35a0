//! The field `approval` of a step, the values that an approver gives, and the references to them.

use std::collections::BTreeMap;

use escapement_base::braces;
use escapement_base::collecting::CollectTree as _;
use escapement_base::json::Json;
use escapement_base::limits::{APPROVAL_VALUES_BYTES_MAX, NAME_BYTES_MAX, PARAMETERS_MAX, SPAN_MAX};
use escapement_base::template::value_references;
use escapement_base::timestamp::Span;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameter_kinds::ParameterKind;
use escapement_domain::tasks::parameters::{Parameter, values};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::texts::References;
use escapement_domain::workflows::Approval;
use escapement_formats::json::{
    Field, Node, ValidationError, ValidationErrors, escaped, raw, read, shown, suggestion,
};
use escapement_formats::schema::count_patterns;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::parameters::{self, PATTERNS_MAX};
use super::step_reads;
use super::steps::placed_steps;

/// The fields of an approval's result besides `parameters`.
const DECISION_FIELDS: [&str; 6] = ["decision", "approver", "decided_at", "comment", "digest", "audit_seq"];

/// Who may approve a step, for how long, and with which values.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct StepApproval {
    /// The role that the approver needs. Default: anyone who may operate the task.
    role: Option<String>,
    /// Whether those who started or retried the run may not approve.
    #[schema(required = false)]
    not_requester: bool,
    /// The step times out if nobody has decided after this long. Default: never.
    expires: Option<String>,
    /// The values that the approver gives, each declared like a task's parameter, but without `from`, `secret` or
    /// `type: file`. Later steps read `steps.NAME.result.parameters`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, Object>)]
    parameters: BTreeMap<String, Box<RawValue>>,
}

impl From<Approval> for StepApproval {
    fn from(Approval { role, not_requester, expires, parameters }: Approval) -> Self {
        let expires = expires.map(|span| span.to_string());
        Self { role, not_requester, expires, parameters: written_parameters(&parameters) }
    }
}

/// Parameters as their author wrote them.
#[must_use]
pub fn written_parameters(declared: &BTreeMap<String, Parameter>) -> BTreeMap<String, Box<RawValue>> {
    declared
        .iter()
        .filter_map(|(name, it)| Some((name.clone(), raw(&parameters::written(it))?)))
        .collect_tree()
}

/// Reads `approval`.
pub(super) fn read(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<Approval> {
    let mut fields = field.object(errors)?;
    let approval = Approval {
        role: fields.read("role", errors, read::line(NAME_BYTES_MAX)),
        not_requester: fields.read("not_requester", errors, Field::boolean).unwrap_or(false),
        expires: fields.read("expires", errors, read::span(Span(1)..=SPAN_MAX)),
        parameters: fields.read("parameters", errors, read_parameters).unwrap_or_default(),
    };
    fields.finish("an approval", errors);
    Some(approval)
}

fn read_parameters(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<BTreeMap<String, Parameter>> {
    let declared = parameters::read(field, errors)?;
    for (name, parameter) in &declared {
        let (keyword, detail) = match ParameterKind::of(parameter) {
            ParameterKind::Secret => (
                "secret",
                "an approval cannot ask for a secret, because its values are recorded in plain text; use a stored \
                 secret, or a secret parameter of the task",
            ),
            ParameterKind::File => (
                "type",
                "an approval cannot ask for a file; make it a parameter of the task, or ask for its URL",
            ),
            ParameterKind::Plain if parameter.from.is_some() => {
                ("from", "the approver gives this value, so it has no `from`; use `default` to propose one")
            }
            ParameterKind::Plain if parameter.default.as_deref().is_some_and(braces::occur_in) => (
                "default",
                "the default of an approval's parameter is a constant, and cannot have a reference",
            ),
            ParameterKind::Plain => continue,
        };
        errors.add(format!("{}/{}/{keyword}", field.pointer, escaped(name)), detail);
    }
    if let Err(detail) = with_defaults(&declared, None) {
        errors.add(&field.pointer, detail);
    }
    Some(declared)
}

/// Limits the parameters of all approvals together, before any of their schemas is compiled.
pub(super) fn check_totals(
    steps: &mut dyn Iterator<Item = &Field<'_>>,
    errors: &mut ValidationErrors,
) -> Option<()> {
    let mut count = 0;
    let mut patterns = 0;
    for step in steps {
        let declared = step.node.field("approval").and_then(|it| it.field("parameters")?.entries());
        for (_, schema) in declared.unwrap_or_default() {
            count += 1;
            patterns += count_patterns(&schema.compact());
            if count > PARAMETERS_MAX || patterns > PATTERNS_MAX {
                let detail = format!(
                    "a task's approvals may have at most {PARAMETERS_MAX} parameters and {PATTERNS_MAX} patterns in total"
                );
                errors.add(format!("{}/approval/parameters", step.pointer), detail);
                return None;
            }
        }
    }
    Some(())
}

/// Validates the field `parameters` of a grant. Returns all values of the approval, unless it has no parameters.
///
/// # Errors
/// All validation errors, at least one.
pub fn approval_values(
    declared: &BTreeMap<String, Parameter>,
    given: Option<Node<'_>>,
) -> Result<Option<Sealed>, Vec<ValidationError>> {
    let invalid = |detail: String| vec![ValidationError { pointer: "/parameters".into(), detail }];
    if declared.is_empty() {
        return match given.map(Node::compact).as_deref() {
            None | Some("{}") => Ok(None),
            Some(_) => Err(invalid("this approval asks for no parameters".into())),
        };
    }
    let given = parameters::parameter_values(declared, given)?;
    with_defaults(declared, given.as_deref()).map(Some).map_err(invalid)
}

fn with_defaults(declared: &BTreeMap<String, Parameter>, given: Option<&str>) -> Result<Sealed, String> {
    let all = values(declared, given.and_then(Json::parse).as_ref(), &Json::null());
    let bytes = all.text().map_or(0, str::len);
    if bytes > APPROVAL_VALUES_BYTES_MAX {
        return Err(format!(
            "the values of an approval may have at most {APPROVAL_VALUES_BYTES_MAX} bytes of JSON in total, got {bytes}"
        ));
    }
    Ok(all)
}

/// Refuses a name that the task has too. Its variable `PARAM_…` would have the task's value, whatever the approver gives.
pub(super) fn check_names(definition: &Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    for (place, step) in placed_steps(task, definition.action.steps()) {
        for name in step.approval().into_iter().flat_map(|it| it.parameters.keys()) {
            if let Some(shared) = definition.parameters.keys().find(|it| it.eq_ignore_ascii_case(name)) {
                let detail = format!(
                    "the task has the parameter `{shared}` too, and the approver's value would not replace it; rename \
                     or remove one of them. Later steps read this one as `steps.{}.result.parameters.NAME`",
                    step.name
                );
                errors.add(format!("{place}/approval/parameters/{}", escaped(name)), detail);
            }
        }
    }
}

/// Refuses each reference to a field that the result of an approval with parameters never has.
pub(super) fn check_readers(definition: &mut Definition, task: &Field<'_>, errors: &mut ValidationErrors) {
    let mut asked: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for step in definition.action.steps() {
        if let Some(approval) = step.approval().filter(|it| !it.parameters.is_empty()) {
            asked.insert(step.name.clone(), approval.parameters.keys().cloned().collect());
        }
    }
    if asked.is_empty() {
        return;
    }

    let mut check = |path: &[&str], place: &dyn Fn() -> String| {
        // A suggestion costs a comparison with every name, so none is made that would not be reported.
        if errors.len() == errors.reported().len()
            && let Some(detail) = misreading(path, &asked)
        {
            errors.add(place(), detail);
        }
    };
    for (place, step) in placed_steps(task, definition.action.steps()) {
        for read in step_reads::of(step) {
            check(&Vec::from_iter(read.path.iter().map(String::as_str)), &|| {
                format!("{place}/{}", read.field)
            });
        }
    }
    definition.visit_texts(&mut |text| {
        if matches!(text.references, References::Literal | References::Refused) {
            return;
        }
        for path in value_references(text.value).into_iter().filter_map(|(_, reference)| reference.path()) {
            check(&path, &|| format!("{}{}", task.pointer, text.pointer()));
        }
    });
}

/// What is wrong with a path into the result of an approval. `asked` has the names of each approval's parameters.
fn misreading(path: &[&str], asked: &BTreeMap<String, Vec<String>>) -> Option<String> {
    let ["steps", step, "result", rest @ ..] = path else { return None };
    let names = Vec::from_iter(asked.get(*step)?.iter().map(String::as_str));
    match rest {
        ["parameters", name, ..] if !names.contains(name) => Some(format!(
            "the approval `{step}` has no parameter `{}`; {}",
            shown(name),
            suggestion(name, &names)
        )),
        [field, ..] if *field != "parameters" && !DECISION_FIELDS.contains(field) => Some(format!(
            "the result of an approval has no `{}`; its values are in `steps.{step}.result.parameters`",
            shown(field)
        )),
        _ => None,
    }
}
