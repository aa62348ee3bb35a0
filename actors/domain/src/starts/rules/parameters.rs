//! Fixes the values of a task's parameters, and a workflow's requesters, in the event that creates or
//! reopens an execution.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::json::{Alteration, Json};
use escapement_base::{braces, template};

use super::run_references::{RunIdentity, fill_defaults};
use crate::encoding::capability::Capability;
use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::Occurrence;
use crate::messages::command::Client;
use crate::messages::event::Event;
use crate::starts::counting::{RunKind, RunRole, Values, overrides};
use crate::state::ClusterState;
use crate::state::budget::JSON_BYTE_COST;
use crate::tasks::definition::Definition;
use crate::tasks::parameters::{self, Parameter};
use crate::tasks::scheduling_rules::Requirement;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;

/// The title of a run with these values of its parameters, and of the run itself.
pub(crate) fn title_of(title: &str, values: &Sealed, run: Option<Json>) -> Arc<str> {
    let values = values.text().and_then(Json::parse).unwrap_or_else(Json::null);
    let mut document = BTreeMap::from([("parameters".to_owned(), values)]);
    document.extend(run.map(|run| ("run".to_owned(), run)));
    template::title(title, &Json::Object(document)).into()
}

/// Whether an event opens an execution that gets its values from its task.
fn takes_values(event: &Event, is_resumed: bool) -> bool {
    match event {
        Event::TaskReopened { binding: Some(binding), .. } if binding.options.is_corrected => true,
        // A step uses the values of its run, and a resumed run keeps its own.
        event if is_resumed || event.execution().is_some_and(|id| id.is_step()) => false,
        // It was lent under an earlier definition.
        event if event.lent().is_some() => false,
        Event::TaskScheduled { .. } | Event::TaskSkipped { .. } | Event::TaskReopened { .. } => true,
        _ => false,
    }
}

/// `None` for a retry.
fn opened_occurrence(event: &Event) -> Option<Occurrence> {
    match event {
        Event::TaskScheduled { occurrence, .. } | Event::TaskSkipped { occurrence, .. } => Some(*occurrence),
        _ => None,
    }
}

/// Whether the given values make a run differ from the regular one of each trigger.
fn is_extra(parameters: &BTreeMap<String, Parameter>, regular: &[Values], given: Option<&Json>) -> bool {
    let none = Values::new();
    let given = if let Some(Json::Object(given)) = given { given } else { &none };
    regular.iter().all(|regular| overrides(parameters, regular, given))
}

impl ClusterState {
    /// Lets the attempts fail instead of running with a default, if the cause's value was masked or cut.
    fn mark_altered_values(&self, parameters: &mut BTreeMap<String, Parameter>, cause: &Json) {
        if !self.supports(Capability::AlteredValues) {
            return;
        }
        for parameter in parameters.values_mut() {
            if let Some(stand_in) = parameter.from.as_ref().and_then(|from| Alteration::stand_in(cause, from))
            {
                parameter.default = Some(stand_in.to_string());
            }
        }
    }

    /// Completes the values in an event of a task with parameters. Values that it already has are kept.
    /// A workflow also gets its requesters, of which `client` is one. Returns the units of work.
    pub(crate) fn bind_parameters(&self, task: &Task, client: Option<&Client>, event: &mut Event) -> usize {
        let resumed = event.execution().and_then(|id| self.workflow_run(id));
        if !takes_values(event, resumed.is_some()) {
            return 0;
        }
        let occurrence = opened_occurrence(event);
        let may_be_rollout = task.rules.is_workflow() && task.definition.may_use(Capability::Scripts);
        let sealed = resumed.map_or(&task.definition, |run| &run.definition);
        let definition =
            (task.rules.has_parameters || task.rules.has_title || may_be_rollout || resumed.is_some())
                .then(|| sealed.open_definition());
        let Ok(definition) = definition.transpose() else { return 0 };
        let mut work = definition.as_ref().map_or(0, |_| sealed.size());
        let reads_previous = definition.as_ref().is_some_and(|it| it.reads_previous);
        let is_exclusive = definition.as_ref().is_some_and(|it| it.is_exclusive());
        let moves_watermarks = reads_previous && self.may_move_watermarks(task, event);
        let run = definition.as_ref().and_then(|it| self.values_of_opened(task, it, event, &mut work));
        let is_requested = matches!(occurrence, Some(Occurrence::Manual(_) | Occurrence::Timer { .. }));
        let is_judged = is_requested && task.rules.has_parameters && self.supports(Capability::RunRoles);
        let regular = definition.as_ref().filter(|_| is_judged).map(Definition::regular_values);
        let (mut parameters, title) = definition.map(|it| (it.parameters, it.title)).unwrap_or_default();
        work += run.as_ref().map_or(0, |run| fill_defaults(&mut parameters, run));
        let reads_cause = parameters.values().any(|parameter| parameter.from.is_some());
        let cause =
            if reads_cause { self.parsed_cause(task, event, &mut work) } else { Json::Object([].into()) };
        let (Event::TaskScheduled { binding, .. }
        | Event::TaskSkipped { binding, .. }
        | Event::TaskReopened { binding, .. }) = event
        else {
            return work;
        };
        let given = binding.as_ref().and_then(|binding| Json::parse(binding.parameters.as_ref()?.text()?));

        let mut kind = binding.as_ref().map_or(RunKind::Regular, |binding| binding.kind);
        if kind == RunKind::Regular && regular.is_some_and(|it| is_extra(&parameters, &it, given.as_ref())) {
            kind = RunKind::Extra;
        }
        let role = RunRole { kind, ..RunRole::of(binding.as_deref()) };

        self.mark_altered_values(&mut parameters, &cause);
        // These are read when the run starts. A retry has them already, unless they were declared since.
        let mut awaits_watermarks = reads_previous && occurrence.is_some();
        for (name, parameter) in &mut parameters {
            if reads_previous && parameter.previous_pointer().is_some() {
                parameter.default = None;
                awaits_watermarks |= given.as_ref().and_then(|given| given.field(name)).is_none();
            }
        }

        let (values, bytes) = parameters::values_and_cost(&parameters, given.as_ref(), &cause);
        let timer = binding.as_ref().and_then(|binding| binding.timer.clone());
        // Older formats keep only those who have joined a job, and the one who has asked for a rerun.
        let is_kept = |given: &&ExecutionInputs| {
            self.supports(Capability::KeptRequesters) || given.options.key.is_some() || role.is_again
        };
        let requesters = if task.rules.is_workflow() || resumed.is_some() {
            self.requesters_of_start(task, client, occurrence, binding.as_deref())
        } else {
            binding.as_deref().filter(is_kept).map(|given| given.requesters.clone()).unwrap_or_default()
        };
        let title = title.map(|title| {
            // A title has few references, each of which may be to all values.
            work += JSON_BYTE_COST * bytes * braces::after_openings(&title).count();
            title_of(&title, &values, run)
        });
        let caller = binding.as_ref().and_then(|binding| binding.caller.clone());
        let is_backlog = binding.as_ref().is_some_and(|binding| binding.is_backlog);
        let mut options = binding.as_ref().map(|binding| binding.options.clone()).unwrap_or_default();
        if is_exclusive {
            options.change(|options| {
                options.is_exclusive = true;
                options.awaits_watermarks |= awaits_watermarks;
                options.moves_watermarks = moves_watermarks && role.is_regular();
            });
        }
        let is_inherited = |name: &str, value: &str| {
            caller.as_ref().is_some_and(|it| self.passes_default(it.step, name, value))
        };
        // A retry gives all of its values, and keeps the names from its start.
        if occurrence.is_some()
            && self.may_lease_values(task)
            && let Some(names) = parameters::given_defaults(&parameters, given.as_ref(), &is_inherited)
        {
            options.change(|options| options.given_defaults = Some(names));
        }
        *binding = Some(Arc::new(ExecutionInputs {
            options,
            parameters: Some(values),
            requesters,
            timer,
            is_backlog,
            title,
            caller,
            kind,
            ..ExecutionInputs::default()
        }));
        work + JSON_BYTE_COST * bytes
    }

    /// The cause of the execution that an event opens, with its scheduled time.
    fn parsed_cause(&self, task: &Task, event: &Event, work: &mut usize) -> Json {
        let mut cause = Json::Object([].into());
        let (text, scheduled_at, binding) = match event {
            Event::TaskReopened { cause, scheduled_at, binding, .. } => {
                (cause.as_ref().and_then(Sealed::text).map(str::to_owned), scheduled_at, binding)
            }
            Event::TaskScheduled { execution, occurrence, scheduled_at, binding, .. }
            | Event::TaskSkipped { execution, occurrence, scheduled_at, binding, .. } => (
                self.cause_of_occurrence(task.id, &task.rules, *execution, *occurrence),
                scheduled_at,
                binding,
            ),
            _ => return cause,
        };

        *work += JSON_BYTE_COST * text.as_ref().map_or(0, String::len);
        cause = text.as_deref().and_then(Json::parse).unwrap_or(cause);
        if let Json::Object(fields) = &mut cause {
            let scheduled_at = RunRole::of(binding.as_deref()).time_of_values(*scheduled_at);
            fields.insert("scheduled_at".into(), Json::Text(scheduled_at.to_string()));
        }
        cause
    }

    fn values_of_opened(
        &self,
        task: &Task,
        definition: &Definition,
        event: &Event,
        work: &mut usize,
    ) -> Option<Json> {
        let (Event::TaskScheduled { execution: id, occurrence, scheduled_at, ref binding, .. }
        | Event::TaskSkipped { execution: id, occurrence, scheduled_at, ref binding, .. }
        | Event::TaskReopened { execution: id, occurrence, scheduled_at, ref binding, .. }) = *event
        else {
            return None;
        };
        let run =
            RunIdentity { tenant: task.tenant, id, occurrence, scheduled_at, binding: binding.as_deref() };
        self.values_of_run(definition, run, work)
    }

    fn may_lease_values(&self, task: &Task) -> bool {
        self.supports(Capability::LeaseRules)
            && (task.rules.is_workflow() || matches!(task.rules.requirement, Requirement::Queue(_)))
    }
}
