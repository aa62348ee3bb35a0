//! Fixes the values of a task's parameters, and a workflow's requesters, in the event that creates or
//! reopens an execution.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Replica;
use crate::command::Client;
use crate::event::Event;
use crate::execution::binding::Binding;
use crate::execution::state::Occurrence;
use crate::json::Json;
use crate::task::parameters;
use crate::task::sealed::Sealed;
use crate::task::state::Task;

impl Replica {
    /// Completes the values in an event of a task with parameters. Values that it already has are kept.
    /// A workflow also gets its requesters, of which `client` is one.
    pub(super) fn bind_parameters(&self, task: &Task, client: Option<&Client>, event: &mut Event) {
        let mut requesters = BTreeSet::from_iter(client.map(|client| client.subject.clone()));
        if let Event::TaskScheduled { occurrence, .. } | Event::TaskSkipped { occurrence, .. } = event {
            requesters.extend(self.indirect_requesters(*occurrence));
        }
        let (cause, scheduled_at, binding) = match event {
            // A step uses the values of its run, and a resumed run keeps its own.
            event if event.execution().is_some_and(|id| id.is_step() || self.workflow_run(id).is_some()) => {
                return;
            }
            // It was lent under an earlier definition.
            event if event.lent().is_some() => return,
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
        if let Json::Object(fields) = &mut cause
            && definition.parameters.values().any(|parameter| parameter.from.is_some())
        {
            fields.insert("scheduled_at".into(), Json::Text(scheduled_at.to_string()));
        }
        let given = binding.as_ref().and_then(|binding| Json::parse(binding.parameters.as_ref()?.text()?));
        let values = parameters::values(&definition.parameters, given.as_ref(), &cause);
        requesters.extend(binding.iter().flat_map(|binding| &binding.requesters).cloned());
        let timer = binding.as_ref().and_then(|binding| binding.timer.clone());
        requesters.extend(timer.iter().map(|timer| timer.set_by.clone()));
        requesters.retain(|_| task.rules.is_workflow());
        *binding =
            Some(Arc::new(Binding { parameters: Some(values), requesters, timer, ..Binding::default() }));
    }

    /// Who published the event of an occurrence, or started or retried an earlier step of its chain.
    pub(super) fn indirect_requesters(&self, occurrence: Occurrence) -> Vec<Arc<str>> {
        match occurrence {
            Occurrence::Event(event) => {
                self.publications.get(event).and_then(|event| event.publisher.clone()).into_iter().collect()
            }
            Occurrence::After { run, .. } => {
                self.chains.run(run).into_iter().flat_map(|run| &run.requesters).cloned().collect()
            }
            _ => Vec::new(),
        }
    }
}
