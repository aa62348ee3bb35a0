//! Fixes the values of a task's parameters in the event that creates or reopens an execution.

use std::sync::Arc;

use super::Replica;
use crate::event::Event;
use crate::execution::binding::Binding;
use crate::json::Json;
use crate::task::parameters;
use crate::task::sealed::Sealed;
use crate::task::state::Task;

impl Replica {
    /// Completes the values in an event of a task with parameters. Values that it already has are kept.
    /// A workflow always gets values, by which the read models know to record who started it.
    pub(super) fn bind_parameters(&self, task: &Task, event: &mut Event) {
        let (cause, scheduled_at, binding) = match event {
            // A step uses the values of its run, and a resumed run keeps its own.
            event if event.execution().is_some_and(|id| id.is_step() || self.workflow_run(id).is_some()) => {
                return;
            }
            Event::TaskScheduled { execution, occurrence, scheduled_at, binding, .. }
            | Event::TaskSkipped { execution, occurrence, scheduled_at, binding, .. } => (
                self.cause_of_occurrence(task.id, &task.rules, *execution, *occurrence),
                *scheduled_at,
                binding,
            ),
            Event::TaskReopened { cause, scheduled_at, binding, .. } => {
                (cause.as_ref().and_then(Sealed::text).map(str::to_owned), *scheduled_at, binding)
            }
            _ => return,
        };
        let Ok(definition) = task.definition.open_definition() else { return };
        let mut cause = cause.as_deref().and_then(Json::parse).unwrap_or_else(|| Json::Object([].into()));
        if let Json::Object(fields) = &mut cause {
            fields.insert("scheduled_at".into(), Json::Text(scheduled_at.to_string()));
        }
        let given = binding.as_ref().and_then(|binding| Json::parse(binding.parameters.as_ref()?.text()?));
        let values = parameters::values(&definition.parameters, given.as_ref(), &cause);
        *binding = Some(Arc::new(Binding { parameters: Some(values), ..Binding::default() }));
    }
}
