//! The values that conditions, matrices and the templates of actions refer to.

use std::collections::{BTreeMap, BTreeSet};

use super::run::{StepState, WorkflowRun};
use crate::execution::state::{Execution, Occurrence, Status};
use crate::json::{Json, quoted};
use crate::limits::{RESULT_BYTES_MAX, STEP_RESULTS_BYTES_MAX};
use crate::replica::Replica;
use crate::task::parameters::Parameter;
use crate::task::rules::Timing;
use crate::task::sealed::Sealed;
use crate::workflow::PlannedStep;

/// The values that an attempt's action may refer to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttemptValues {
    /// JSON text of `{"parameters": {…}, "matrix": {…}, "steps": {NAME: {"status": …, "result": …}}}`.
    ///
    /// Only steps that the action refers to are present. The result of a matrix is the list of its items' results,
    /// and is absent if they are too long.
    pub document: String,
    /// The parameters that the values must satisfy.
    pub parameters: BTreeMap<String, Parameter>,
}

impl Replica {
    /// The values of an open execution; `None` unless it has parameters or is a step.
    #[must_use]
    pub fn values_of(&self, execution: &Execution) -> Option<AttemptValues> {
        let Some((whole, run, planned)) = self.step_of(execution) else {
            let definition =
                execution.rules.has_parameters.then(|| execution.definition.open_definition())?;
            let document = format!(r#"{{"parameters":{}}}"#, execution.parameters().unwrap_or("{}"));
            return Some(AttemptValues { document, parameters: definition.ok()?.parameters });
        };
        let matrix = run.item_of(execution.occurrence);
        let steps = match execution.occurrence {
            Occurrence::Step { item: Some(item), .. } if planned.is_by_host() => {
                run.for_host(item).steps_document(&planned.action_reads)
            }
            _ => run.steps_document(&planned.action_reads),
        };
        let document = format!(
            r#"{{"parameters":{},"matrix":{},"steps":{steps}}}"#,
            whole.parameters().unwrap_or("{}"),
            matrix.as_deref().unwrap_or("{}"),
        );
        let checked =
            run.plan.parameters.iter().filter(|(name, _)| !planned.unchecked_parameters.contains(*name));
        let parameters = checked.map(|(name, parameter)| (name.clone(), parameter.clone())).collect();
        Some(AttemptValues { document, parameters })
    }

    /// Bytes of the result that an attempt of an open execution may return.
    #[must_use]
    pub fn result_bytes_max(&self, execution: &Execution) -> usize {
        let feeds_matrix = self.step_of(execution).is_some_and(|(.., planned)| planned.feeds_matrix);
        if feeds_matrix { STEP_RESULTS_BYTES_MAX } else { RESULT_BYTES_MAX }
    }

    /// For an open step: the execution of its run, the run, and the step's part of the plan.
    #[must_use]
    pub fn step_of(&self, execution: &Execution) -> Option<(&Execution, &WorkflowRun, &PlannedStep)> {
        let Occurrence::Step { run: id, step, .. } = execution.occurrence else { return None };
        let run = self.workflow_run(id)?;
        Some((self.executions.get(&id)?, run, run.plan.steps.get(usize::from(step))?))
    }

    /// The document into which a step's `if` and `matrix` point: the run's cause, with `parameters` and `steps`.
    /// Also returns the bytes that were parsed.
    pub(super) fn decision_values(
        &self,
        whole: &Execution,
        run: &WorkflowRun,
        planned: &PlannedStep,
    ) -> (Json, usize) {
        let cause = self.cause_of(whole);
        let mut bytes = cause.as_ref().map_or(0, String::len);
        let mut fields = match cause.as_deref().and_then(Json::parse) {
            Some(Json::Object(fields)) => fields,
            _ => BTreeMap::new(),
        };
        // With schedules beside events, `has(event.name)` tells their runs apart.
        if fields.is_empty() && whole.rules.listens.is_some() && whole.rules.timing == Timing::Recurring {
            fields.insert("event".into(), Json::Object(BTreeMap::new()));
        }
        let steps = run.steps_document(&planned.decision_reads);
        for (name, text) in [("parameters", whole.parameters().unwrap_or("{}")), ("steps", &steps)] {
            bytes += text.len();
            fields.extend(Json::parse(text).map(|value| (name.to_owned(), value)));
        }
        (Json::Object(fields), bytes)
    }
}

impl WorkflowRun {
    /// The result of a called run: an object with the results of its steps, as many as fit. A task without steps has
    /// that of its action.
    pub(super) fn result(&self) -> Option<Sealed> {
        if self.plan.steps.last()?.step.extension.is_whole_task {
            return self.steps.last()?.results.get(&0).cloned();
        }

        let (mut fields, mut bytes) = (Vec::new(), 0);
        for (state, planned) in self
            .steps
            .iter()
            .zip(&self.plan.steps)
            .filter(|(_, planned)| self.is_called && !planned.is_by_host())
        {
            let field = state.result().map(|result| format!("{}:{result}", quoted(&planned.name)));
            if let Some(field) = field.filter(|field| bytes + field.len() <= STEP_RESULTS_BYTES_MAX) {
                bytes += field.len();
                fields.push(field);
            }
        }
        self.is_called.then(|| Sealed::in_clear(format!("{{{}}}", fields.join(",")).into_bytes()))
    }

    /// The results that the next run reads, by step. An allowed failure has none.
    pub(in crate::replica) fn result_for_next_run(&self) -> Json {
        let mut results = BTreeMap::new();
        for step in self.plan.read_by_next_run() {
            if self.steps[step].status == Some(Status::Succeeded)
                && let Some(result) = self.steps[step].result().as_deref().and_then(Json::parse)
            {
                results.insert(self.plan.steps[step].name.to_string(), result);
            }
        }
        Json::Object(results)
    }

    fn steps_document(&self, steps: &BTreeSet<usize>) -> String {
        let entry = |step: &usize| {
            let state = &self.steps[*step];
            let result = state.result().map(|result| format!(r#","result":{result}"#)).unwrap_or_default();
            let name = quoted(&self.plan.steps[*step].name);
            Some(format!(r#"{name}:{{"status":"{}"{result}}}"#, state.status?.name()))
        };
        format!("{{{}}}", steps.iter().filter_map(entry).collect::<Vec<_>>().join(","))
    }
}

impl StepState {
    fn result(&self) -> Option<String> {
        let of_item = |item: u32| self.results.get(&item).and_then(Sealed::text).unwrap_or("null");
        match self.items {
            _ if self.has_too_long_results() => None,
            Some(items) => Some(format!("[{}]", (0..items).map(of_item).collect::<Vec<_>>().join(","))),
            None => Some(of_item(0).to_owned()),
        }
    }
}
