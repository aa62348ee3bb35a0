//! A step that calls another task: schema and validation.

use std::collections::BTreeMap;

use escapement_domain::collecting::CollectTree as _;
use escapement_domain::limits::PARAMETERS_MAX;
use escapement_domain::workflow::Call;
use escapement_formats::json::{Field, ValidationErrors, raw};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::{TaskNames, predecessors};

/// The task that a step starts and waits for.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct StepCall {
    /// Its id or name. Responses contain the id.
    task: String,
    /// Values for its parameters. Their strings may refer to `parameters`, `matrix` and `steps`.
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
    let mut fields = field.object(errors)?;
    let task = fields.required("task", errors).and_then(|task| {
        let found = predecessors::resolve(&task.string(errors)?, names);
        found.map_err(|detail| errors.add(&task.pointer, detail)).ok()
    });
    let given =
        fields.take("parameters").and_then(|given| given.entries_up_to(PARAMETERS_MAX, "parameters", errors));
    let parameters =
        given.into_iter().flatten().map(|(name, value)| (name, value.node.canonical())).collect_tree();
    fields.finish("a call", errors);
    Some(Call::new(task?, parameters))
}
