//! A step that calls another task: schema and validation.

use std::collections::BTreeMap;

use escapement_base::collecting::CollectTree as _;
use escapement_base::limits::PARAMETERS_MAX;
use escapement_domain::workflows::Call;
use escapement_formats::json::{Field, ValidationErrors, raw};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::{TaskNames, predecessors};

/// The task that a step starts and waits for. A request may have only its name.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct StepCall {
    /// Its id or name. Responses contain the id.
    task: String,
    /// Values for its parameters. Their strings may refer to `parameters`, `matrix`, `steps` and `run`.
    #[serde(default)]
    #[schema(value_type = BTreeMap<String, serde_json::Value>)]
    parameters: BTreeMap<String, Option<Box<RawValue>>>,
}

impl From<Call> for StepCall {
    fn from(call: Call) -> Self {
        let parameters = call.parameters.into_iter().map(|(name, value)| (name, raw(&value))).collect_tree();
        Self { task: call.task.to_string(), parameters }
    }
}

pub(super) fn read(field: &Field<'_>, names: &TaskNames, errors: &mut ValidationErrors) -> Option<Call> {
    let resolve = |task: &Field<'_>, errors: &mut ValidationErrors| {
        let found = predecessors::resolve(&task.string(errors)?, names);
        found.map_err(|detail| errors.add(&task.pointer, detail)).ok()
    };
    if field.node.string().is_some() {
        return Some(Call::new(resolve(field, errors)?, BTreeMap::new()));
    }

    let mut fields = field.object(errors)?;
    let task = fields.read_required("task", None, errors, resolve);
    let given =
        fields.take("parameters").and_then(|given| given.entries_up_to(PARAMETERS_MAX, "parameters", errors));
    let parameters =
        given.into_iter().flatten().map(|(name, value)| (name, value.node.canonical())).collect_tree();
    fields.finish("a call", errors);
    Some(Call::new(task?, parameters))
}
