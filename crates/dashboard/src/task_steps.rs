//! The list of a workflow's steps on its task's page.

use escapement_documents::tasks::minimal_steps;
use serde_json::Value;

/// One step of a definition.
pub(crate) struct DefinedStep {
    pub(crate) name: String,
    /// What it does, and when.
    pub(crate) summary: String,
}

/// The steps of an action's document, in dependency order; none unless it is a workflow.
pub(crate) fn rows(action: &Value) -> Vec<DefinedStep> {
    let row = |(name, step)| DefinedStep { name, summary: super::paging::excerpt(summary(&step)) };
    minimal_steps(action).into_iter().map(row).collect()
}

fn summary(step: &Value) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let action = &step["action"];
    let mut parts = vec![match action["type"].as_str() {
        Some("http") => format!("{} {}", text(&action["method"]), text(&action["url"])),
        Some("process") => action.get("program").map_or_else(|| "Shell command".into(), text),
        Some("container") => format!("Container {}", text(&action["image"])),
        Some("queue") => format!("Queue {}", text(&action["queue"])),
        Some(_) => format!("Built-in {}", text(&action["operation"])),
        None => step["approval"]
            .get("role")
            .map_or_else(|| "Approval".into(), |role| format!("Approval by {}", text(role))),
    }];
    if let Some(axes) = step["matrix"].as_object() {
        parts.push(format!("for each {}", axes.keys().cloned().collect::<Vec<_>>().join(" and ")));
    }
    if let Some(needs) = step["needs"].as_array() {
        let needs = needs.iter().map(text).collect::<Vec<_>>();
        parts.push(match step["when"].as_str() {
            Some("failed") => format!("if {} failed", needs.join(" or ")),
            Some("always") => format!("always after {}", needs.join(" and ")),
            _ => format!("after {}", needs.join(" and ")),
        });
    }
    let conditions = step["if"].as_object().into_iter().flatten();
    parts.extend(conditions.map(|(pointer, value)| format!("if {pointer} is {value}")));
    parts.join(" · ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn steps_are_described_in_dependency_order() {
        let action = json!({ "type": "workflow", "steps": {
            "test": { "matrix": { "env": ["dev"] }, "action": { "type": "process", "program": "/srv/test" } },
            "approve": { "needs": ["test"], "if": { "/parameters/go": true }, "approval": { "role": "admin" } },
            "alert": { "needs": ["test", "approve"], "when": "failed", "action": { "type": "queue", "queue": "q" } },
        } });
        let lines: Vec<String> =
            rows(&action).iter().map(|row| format!("{}: {}", row.name, row.summary)).collect();
        let expected = [
            "test: /srv/test · for each env",
            "approve: Approval by admin · after test · if /parameters/go is true",
            "alert: Queue q · if test or approve failed",
        ];
        assert_eq!(lines, expected);
    }
}
