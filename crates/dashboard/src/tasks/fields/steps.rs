//! Edits the steps of a workflow. Only one step has controls at a time, which bounds the size of the page.

use escapement_formats::json::{ValidationError, escaped};
use escapement_task_files::tasks::minimal_steps;
use serde_json::{Value, json};

use super::catalog::STEP;
use super::{Draft, Scope, kind_of, replace_item, set};

/// The pointer of an error in the open step's name, which is a key and so has no pointer in the document.
pub(super) const NAME_POINTER: &str = "step.name";

impl Draft {
    /// Each step's name and summary, in dependency order.
    pub(crate) fn steps(&self) -> Vec<(String, String)> {
        let summarize = |(name, step): (String, Value)| {
            let needs: Vec<_> =
                step["needs"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
            let after = if needs.is_empty() { "" } else { ", after " };
            let summary =
                format!("{}{after}{}", kind_of(&self.base["steps"][&name], "action"), needs.join(", "));
            (name, summary)
        };
        minimal_steps(&self.base).into_iter().map(summarize).collect()
    }

    /// The name of the open step, as typed.
    pub(crate) fn step_name(&self) -> &str {
        self.typed.get("step.name").or(self.step.as_ref()).map_or("", |name| name.trim())
    }

    pub(super) fn step_pointer(&self) -> String {
        format!("/steps/{}", escaped(self.step_name()))
    }

    /// The field that an error is about. Those of an expression point to `if`, where people write it.
    pub(super) fn edited_pointer(&self, pointer: &str) -> String {
        let expression = pointer.strip_suffix("/if").map(|step| format!("{step}/expression"));
        expression.filter(|it| self.document.pointer(it).is_some()).unwrap_or_else(|| pointer.to_owned())
    }

    pub(super) fn step_scope(&self) -> Option<Scope<'_>> {
        Some(Scope { base: &self.base["steps"][self.step.as_ref()?], prefix: "step.", ..self.scope() })
    }

    pub(super) fn open_step(&mut self, name: &str) {
        self.step = self.document["steps"][name].is_object().then(|| name.to_owned());
    }

    pub(super) fn apply_step(&mut self, retry: &Value) {
        let Some(name) = self.typed.get("step").cloned() else { return };
        self.open_step(&name);
        let Some(scope) = self.step_scope() else { return };
        let mut step = scope.base.clone();
        for error in scope.apply(&STEP, &mut step, retry) {
            self.errors.push(ValidationError { pointer: self.step_pointer() + &error.pointer, ..error });
        }
        self.document["steps"][&name] = step;
        let new = self.step_name().to_owned();
        if new.is_empty() || (new != name && self.document["steps"].get(&new).is_some()) {
            let detail = "a step needs a name that no other step has".into();
            self.errors.push(ValidationError { pointer: NAME_POINTER.into(), detail });
        } else {
            self.move_step(&name, Some(&new));
        }
    }

    pub(super) fn add_step(&mut self) {
        let Some(steps) = self.document["steps"].as_object() else { return };
        let mut names = (steps.len()..=2 * steps.len()).map(|count| format!("step{}", count + 1));
        self.step = names.find(|name| !steps.contains_key(name));
        if let Some(name) = &self.step {
            set(
                &mut self.document,
                &format!("steps.{name}.action"),
                json!({ "type": "process", "shell": "" }),
            );
        }
    }

    /// Renames or removes a step, also in the `needs` of the others. They inherit the `needs` of a removed step.
    pub(super) fn move_step(&mut self, old: &str, new: Option<&str>) {
        let Some(steps) = self.document.get_mut("steps").and_then(Value::as_object_mut) else { return };
        let inherited = steps.get(old).and_then(|step| step["needs"].as_array()).cloned().unwrap_or_default();
        if let (Some(step), Some(new)) = (steps.remove(old), new) {
            steps.insert(new.into(), step);
        }
        for needs in steps.values_mut().filter_map(|step| step.get_mut("needs")) {
            match (new, needs) {
                (Some(new), needs) => replace_item(needs, old, new),
                (None, Value::Array(needs)) if needs.iter().any(|need| need == old) => {
                    needs.retain(|need| need != old && !inherited.contains(need));
                    needs.extend_from_slice(&inherited);
                }
                _ => {}
            }
        }
    }
}
