//! Says in the schemas that a step cannot be a workflow. This also keeps them free of cycles, which some client
//! generators cannot follow.

use serde_json::Value;

const WORKFLOW: &str = "#/components/schemas/WorkflowAction";

/// Adds `StepAction`, which is `Action` without workflows, and uses it for the action of a step.
pub(super) fn forbid_nesting(schemas: &mut Value) {
    let mut action = schemas["Action"].clone();
    action["description"] = "What a step does.".into();
    if let Some(variants) = action["oneOf"].as_array_mut() {
        variants.retain(|variant| variant["$ref"] != WORKFLOW);
    }
    if let Some(mapping) = action["discriminator"]["mapping"].as_object_mut() {
        mapping.retain(|_, target| *target != WORKFLOW);
    }
    schemas["StepAction"] = action;
    let alternatives = schemas["WorkflowStep"]["properties"]["action"]["oneOf"].as_array_mut();
    for target in alternatives.into_iter().flatten().filter_map(|one| one.get_mut("$ref")) {
        *target = "#/components/schemas/StepAction".into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_has_every_action_except_a_workflow() {
        let document: Value = serde_json::from_str(&crate::openapi::served()).expect("JSON");
        let schemas = &document["components"]["schemas"];
        assert!(schemas["Action"].to_string().contains(WORKFLOW));
        assert!(schemas["WorkflowStep"].to_string().contains("schemas/StepAction"));
        assert!(!schemas["WorkflowStep"].to_string().contains("schemas/Action"));
        assert!(!schemas["StepAction"].to_string().contains(WORKFLOW));
        assert_eq!(schemas["StepAction"]["oneOf"].as_array().map(Vec::len), Some(5));
        assert!(schemas["WorkflowStep"]["required"].is_null());
    }
}
