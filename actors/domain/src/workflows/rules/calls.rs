//! Steps that call a task: they start its execution, pass on a cancellation, and end with its outcome.
//!
//! Invariant: a step that has called an execution ends only after it, so a run holds its pools while they are shared.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::json::Json;
use escapement_base::limits::{CALL_DEPTH_MAX, PARAMETER_VALUES_BYTES_MAX, STEP_RESULTS_BYTES_MAX};
use escapement_base::planted::Bug;
use escapement_base::template::{self, SubstitutionError};
use escapement_base::{braces, footprint};
use serde::{Deserialize, Serialize};

use super::moves::ended_without_worker;
use super::run::WorkflowRun;
use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::error_line::LineDigest;
use crate::executions::failure::FailureClass;
use crate::executions::inputs::{Caller, ExecutionInputs};
use crate::executions::state::{CancelCause, Execution, Holder, Occurrence, Status};
use crate::messages::command::Reopening;
use crate::messages::event::{Event, GiveUpCause};
use crate::messages::response::Rejection;
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::state::budget::JSON_BYTE_COST;
use crate::state::evolve::result_in;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;
use crate::workflows::Call;

/// What a run must do next for one of its calls.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum CallMove {
    /// Cancel the called execution.
    Stop,
    /// End the step as the called execution has ended.
    Return {
        status: Status,
        result: Option<Sealed>,
        error: Arc<str>,
        #[serde(with = "Since::<24>")]
        was_refused: bool,
        #[serde(with = "Since::<26>")]
        error_line: Option<LineDigest>,
    },
}

footprint! {
    match CallMove, 40 {
        Self::Stop => [],
        Self::Return { status: _, result, error, was_refused: _, error_line: _ } => [result, error],
    }
}

/// Why an execution did not succeed, from its last event. The texts are stored in events.
pub(super) fn error_in(event: &Event) -> Arc<str> {
    match event {
        Event::TaskFailed { ended, .. } => ended.error.clone().unwrap_or_else(|| "it failed".into()),
        Event::TaskTimedOut { cause: GiveUpCause::ApprovalExpired { .. }, .. } => {
            "nobody approved in time".into()
        }
        Event::TaskTimedOut { cause: GiveUpCause::HostWait { .. }, .. } => {
            "no host was available in time".into()
        }
        Event::TaskTimedOut { .. } => "it timed out".into(),
        Event::TaskLost { .. } => "its worker was lost".into(),
        _ => Arc::default(),
    }
}

/// The line on standard error that belongs to [`error_in`].
pub(super) fn error_line_in(event: &Event) -> Option<LineDigest> {
    match event {
        Event::TaskFailed { ended, .. } => ended.error_line,
        _ => None,
    }
}

impl ClusterState {
    /// Whether the value that a step's call gives a parameter is merely a default of the step's run.
    pub(crate) fn passes_default(&self, step: ExecutionId, name: &str, value: &str) -> bool {
        let Some(step) = self.executions.get(&step) else { return false };
        let Some((whole, run, planned)) = self.step_of(step) else { return false };
        let template = planned.step.call().and_then(|call| call.parameters.get(name));
        let source = template.and_then(|it| {
            braces::enclosed(it.strip_prefix('"')?.strip_suffix('"')?)?.trim().strip_prefix("parameters.")
        });
        source.is_some_and(|source| {
            run.plan.parameters.get(source).is_some_and(|it| it.is_default(value))
                && whole.options().given_defaults.as_ref().is_none_or(|given| !given.contains(source))
        })
    }

    /// Passes the end of an execution on to the step that waits for it.
    pub(crate) fn callee_ended(&mut self, open: &Execution, status: Status, event: &Event) {
        let Some(caller) = open.caller().filter(|caller| self.executions.contains_key(&caller.step)) else {
            return;
        };
        self.note_action(caller.run, open, event);
        let was_refused = self.supports(Capability::Scripts)
            && (self.workflow_run(open.id).is_some_and(WorkflowRun::was_refused)
                || matches!(event, Event::TaskFailed { ended, .. } if ended.failure == Some(FailureClass::Inputs)));
        let end = CallMove::Return {
            status,
            result: result_in(event).cloned(),
            error: error_in(event),
            was_refused,
            error_line: error_line_in(event),
        };
        self.workflows.change(caller.run, |run| drop(run.calls.insert(caller.step, end)));
    }

    /// Notes in a run and its callers that they have something to clean up, unless the execution that has ended never ran.
    pub(super) fn note_action(&mut self, run: ExecutionId, open: &Execution, event: &Event) {
        if !self.has_start_rules() || self.workflow_run(run).is_none_or(|run| !run.is_called || run.has_acted)
        {
            return;
        }
        let last_attempt_ran = match event {
            Event::TaskCompleted { ended, .. }
            | Event::TaskFailed { ended, .. }
            | Event::TaskTimedOut { ended: Some(ended), .. }
            | Event::TaskCancelled { ended: Some(ended), .. } => {
                ended.token != 0 && ended.failure != Some(FailureClass::Inputs)
            }
            other => matches!(other, Event::TaskLost { .. }),
        };
        if !last_attempt_ran && open.failures == 0 && open.losses == 0 {
            return;
        }

        let callers = self.callers_from(self.executions.get(&run).and_then(|whole| whole.caller()));
        for id in Vec::from_iter(callers.map(|whole| whole.id).chain([run])) {
            self.workflows.change(id, |run| run.has_acted = run.is_called);
        }
    }

    /// Passes the cancellation of a step on to the execution that it called, and notes when that has received one.
    pub(super) fn call_is_stopping(&mut self, id: ExecutionId) {
        let Some(open) = self.executions.get(&id) else { return };
        let callee = open.callee().and_then(|callee| self.executions.get(&callee));
        if callee.is_some_and(|it| it.cancelling.is_none()) && !Bug::UncancelledCall.is_planted() {
            self.workflows.change(open.run(), |run| _ = run.calls.entry(id).or_insert(CallMove::Stop));
        }
        if let Some(caller) = open.caller().filter(|caller| self.executions.contains_key(&caller.step)) {
            self.workflows.change(caller.run, |run| drop(run.calls.remove(&caller.step)));
        }
    }
}

impl ApplyContext<'_> {
    /// The execution that a retried step continues, unless it has been reopened since.
    pub(super) fn resumable_call(
        &self,
        whole: &Execution,
        step: usize,
        item: Option<u32>,
    ) -> Option<&Reopening> {
        let kept = self.replica.workflow_run(whole.id)?.steps[step].kept_calls.get(&item.unwrap_or(0))?;
        let is_outdated =
            self.replica.reopened.get(&kept.execution).is_some_and(|(index, _)| *index > kept.as_of);
        (!is_outdated && !self.replica.executions.contains_key(&kept.execution)).then_some(&**kept)
    }

    /// Starts the call of a step that was just opened, or fails the step.
    pub(super) fn start_call(&mut self, whole: &Execution, id: ExecutionId) {
        let Some(step) = self.replica.executions.get(&id).cloned().asserted("the step was just opened")
        else {
            return;
        };
        let Occurrence::Step { step: position, item, .. } = step.occurrence else { return };
        let Some(call) = self
            .replica
            .step_of(&step)
            .and_then(|(.., planned)| planned.step.call())
            .cloned()
            .asserted("only a call step has a callee")
        else {
            return;
        };
        let resumed = self.resumable_call(whole, position.into(), item).cloned();
        self.record_attempt(step.tenant, step.task, id, 1, Holder::Cluster { since: Since });
        let caller = Some(Box::new(Caller { run: whole.id, step: id }));
        let started = match (self.callable(whole, &call), resumed) {
            (Err(error), _) => Err(error),
            (Ok(task), Some(Reopening { workflow: None, binding, .. }))
                if let Err(Rejection::LostValue(name, _)) =
                    self.check_values_kept(task, binding.as_deref()) =>
            {
                Err(format!("the called task has no parameter `{name}`"))
            }
            (Ok(_), Some(mut reopening)) => {
                let mut binding =
                    ExecutionInputs { caller, ..reopening.binding.as_deref().cloned().unwrap_or_default() };
                binding.requesters.extend(
                    self.replica.workflow_run(whole.id).iter().flat_map(|run| &run.requesters).cloned(),
                );
                reopening.binding = Some(Arc::new(binding));
                // The command that makes this move may be another tenant's.
                let tenant = std::mem::replace(&mut self.tenant, whole.tenant);
                self.record_reopened(&reopening);
                self.tenant = tenant;
                Ok(Vec::new())
            }
            (Ok(task), None) => self.values_of_call(whole, &step, &call, task).map(|parameters| {
                let binding = ExecutionInputs { parameters, caller, ..ExecutionInputs::default() };
                self.decide_call(whole, id, task, binding).into_events()
            }),
        };
        let events = started.unwrap_or_else(|error| {
            let ended = ended_without_worker(self.at, self.at, Some((FailureClass::Inputs, error)));
            vec![Event::TaskFailed {
                task: step.task,
                execution: id,
                ended,
                result: None,
                cause: GiveUpCause::NotRetried,
            }]
        });
        self.record_decision(whole.tenant, events);

        if let Some(called) = step.callee().filter(|_| self.replica.has_start_rules()) {
            self.admit_call(whole, called);
            // Otherwise further calls would take the capacity that its steps need.
            if self.replica.queue.next_workflow_of(whole.tenant) == Some(called) {
                self.start_workflow(called);
            }
        }
    }

    fn callable(&self, whole: &Execution, call: &Call) -> Result<&Task, String> {
        let task = self.replica.task(whole.tenant, call.task).ok_or("the called task was deleted")?;
        if self.replica.callers_from(whole.caller()).count() >= CALL_DEPTH_MAX {
            return Err(format!("more than {CALL_DEPTH_MAX} calls would be nested"));
        }
        self.check_call(whole, task)?;
        Ok(task)
    }

    /// The service validates these values, and those of the calling run, before each attempt of the called task.
    fn values_of_call(
        &self,
        whole: &Execution,
        step: &Execution,
        call: &Call,
        task: &Task,
    ) -> Result<Option<Sealed>, String> {
        if call.parameters.is_empty() {
            return Ok(None);
        }
        let document = self.document_for_call(step, call)?;
        let templates: usize = call.parameters.values().map(String::len).sum();
        self.charge(task.definition.size() + JSON_BYTE_COST * (document.len() + templates));
        let mut document = Json::parse(&document).unwrap_or_else(Json::null);
        if let Json::Object(fields) = &mut document
            && whole.definition.may_use(Capability::RunReferences)
            && let Ok(definition) = whole.definition.open_definition()
        {
            let mut work = whole.definition.size();
            let run = self.replica.values_of_run(&definition, whole.into(), &mut work);
            fields.extend(run.map(|run| ("run".to_owned(), run)));
            self.charge(work);
        }

        let declared = task.definition.open_definition().map(|it| it.parameters).unwrap_or_default();
        let refuses_altered = self.replica.supports(Capability::AlteredValues);
        let (mut values, mut bytes_left) = (std::collections::BTreeMap::new(), PARAMETER_VALUES_BYTES_MAX);
        for (name, text) in &call.parameters {
            if !declared.contains_key(name) {
                return Err(format!("the called task has no parameter `{name}`"));
            }
            let mut value = Json::parse(text).unwrap_or_else(Json::null);
            template::substitute(&mut value, &document, &mut bytes_left, refuses_altered)
                .map_err(|error| self.unpassable(step, name, error))?;
            values.insert(name.clone(), value);
        }
        Ok(Some(Sealed::in_clear(Json::Object(values).to_string().into_bytes())))
    }

    /// Why a call cannot pass a parameter. The texts are stored in events.
    fn unpassable(&self, step: &Execution, parameter: &str, error: SubstitutionError) -> String {
        let (mut text, missing) = match error {
            SubstitutionError::Missing(reference) => {
                (format!("`{{{{{reference}}}}}` has no value"), Some(reference))
            }
            SubstitutionError::Altered(error) => return error,
            SubstitutionError::TooLong => {
                (format!("the values exceed {PARAMETER_VALUES_BYTES_MAX} bytes"), None)
            }
        };
        let explained =
            self.replica.step_of(step).filter(|_| self.replica.supports(Capability::StartRemedies));
        let Some((_, run, planned)) = explained else { return text };
        let mut sources = planned.action_reads.iter().map(|it| (&*run.plan.steps[*it].name, &run.steps[*it]));
        let remedy = "Store large data elsewhere and pass its key, or use fewer items in a run";

        let Some(reference) = missing else {
            text.push_str(&format!(" at `{parameter}`"));
            if let Some((name, state)) = sources.max_by_key(|(_, state)| state.result_bytes) {
                text.push_str(&format!("; step `{name}` returned {} bytes", state.result_bytes));
            }
            return format!("{text}. {remedy}");
        };
        match sources.find(|(name, _)| reference.contains(&format!("steps.{name}.result"))) {
            Some((name, state)) if state.has_too_long_results() => format!(
                "{text}: step `{name}` returned {} bytes, but a run keeps at most {STEP_RESULTS_BYTES_MAX} for a step, and a call \
                 passes at most {PARAMETER_VALUES_BYTES_MAX}. {remedy}",
                state.result_bytes
            ),
            _ => text,
        }
    }

    /// Makes the move that is due for the call of a step.
    pub(super) fn continue_call(&mut self, id: ExecutionId, next: CallMove) {
        let Some(step) =
            self.replica.executions.get(&id).cloned().asserted("a step that ends has no further moves")
        else {
            return;
        };
        let CallMove::Return { status, result, error, was_refused, error_line } = next else {
            let Some(callee) = step
                .callee()
                .and_then(|it| self.replica.executions.get(&it))
                .cloned()
                .asserted("a callee that ends replaces the move")
            else {
                return;
            };
            if let Some(event) = execution_rules::stop(&callee, CancelCause::CallerStopped { since: Since }) {
                self.record(step.tenant, event);
            }
            return self.continue_after(&callee);
        };
        let (task, execution) = (step.task, id);
        let ended = |failure| ended_without_worker(step.queued_at, self.at, failure);
        let event = match (status, step.cancelling) {
            (Status::Succeeded, _) => Event::TaskCompleted { task, execution, ended: ended(None), result },
            (_, Some(cause)) => execution_rules::stopped(&step, cause, Some(ended(None))),
            (Status::Cancelled, None) => execution_rules::stopped(
                &step,
                CancelCause::CalleeCancelled { since: Since },
                Some(ended(None)),
            ),
            _ => {
                let class = if was_refused { FailureClass::Inputs } else { FailureClass::Other };
                let mut ended = ended(Some((class, error.to_string())));
                ended.error_line = error_line;
                Event::TaskFailed {
                    task,
                    execution,
                    ended,
                    result,
                    cause: GiveUpCause::CalleeFailed { since: Since },
                }
            }
        };
        self.record(step.tenant, event);
    }
}
