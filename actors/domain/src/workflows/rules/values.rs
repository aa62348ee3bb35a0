//! The values that conditions, matrices and the templates of actions refer to.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::json::{Alteration, Json, quoted};
use escapement_base::limits::{
    COMPARED_BYTES_MAX, READ_RESULTS_BYTES_MAX, RESULT_BYTES_MAX, STEP_RESULTS_BYTES_MAX,
};
use escapement_expression::Expression;

use super::run::{StepState, WorkflowRun};
use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Occurrence, Status};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::budget::JSON_BYTE_COST;
use crate::tasks::parameter_kinds::ParameterKind;
use crate::tasks::parameters::Parameter;
use crate::tasks::scheduling_rules::Timing;
use crate::tasks::sealed::Sealed;
use crate::workflows::{Axis, Call, PlannedStep, SkipCause, Wait, result_of_steps};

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

impl ClusterState {
    /// The values of an open execution; `None` unless it has parameters or is a step.
    #[must_use]
    pub fn values_of(&self, execution: &Execution) -> Option<AttemptValues> {
        let Some((whole, run, planned)) = self.step_of(execution) else {
            let definition =
                execution.rules.has_parameters.then(|| execution.definition.open_definition())?;
            let document = format!(r#"{{"parameters":{}}}"#, execution.parameters().unwrap_or("{}"));
            return Some(AttemptValues { document, parameters: definition.ok()?.parameters });
        };
        let document = run.attempt_document(whole, execution, planned, &planned.action_reads);
        // A script gets every parameter, so its attempt must know which ones are secret or files.
        let checked = run.plan.parameters.iter().filter(|(name, parameter)| {
            !planned.unchecked_parameters.contains(*name)
                || ParameterKind::of(parameter) != ParameterKind::Plain
        });
        let parameters = checked.map(|(name, parameter)| (name.clone(), parameter.clone())).collect_tree();
        Some(AttemptValues { document, parameters })
    }

    /// Bytes of the result that an attempt of an open execution may return.
    #[must_use]
    pub fn result_bytes_max(&self, execution: &Execution) -> usize {
        let feeds_matrix = self.step_of(execution).is_some_and(|(.., planned)| planned.feeds_matrix);
        if feeds_matrix { STEP_RESULTS_BYTES_MAX } else { RESULT_BYTES_MAX }
    }

    /// Whether the runs of a workflow keep the results of all steps, for the chains, joins and waits after it.
    #[must_use]
    pub fn is_result_awaited(&self, tenant: TenantId, task: TaskId) -> bool {
        self.supports(Capability::RunRoles)
            && (self.chains.graph().is_awaited(tenant, task) || self.is_awaited_by_date((tenant, task)))
    }

    /// For an open step: the execution of its run, the run, and the step's part of the plan.
    #[must_use]
    pub fn step_of(&self, execution: &Execution) -> Option<(&Execution, &WorkflowRun, &PlannedStep)> {
        let Occurrence::Step { run: id, step, .. } = execution.occurrence else { return None };
        let run = self.workflow_run(id)?;
        Some((self.executions.get(&id)?, run, run.plan.steps.get(usize::from(step))?))
    }

    /// The document into which a step's `if` and `matrix` point: the run's cause, with `parameters` and `steps`.
    /// Of the results, it has those of `results`. Also returns the bytes that were parsed.
    pub(crate) fn decision_values(
        &self,
        whole: &Execution,
        run: &WorkflowRun,
        planned: &PlannedStep,
        results: &BTreeSet<usize>,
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
        let steps = run.steps_document(&planned.decision_reads, results);
        for (name, text) in [("parameters", whole.parameters().unwrap_or("{}")), ("steps", &steps)] {
            bytes += text.len();
            fields.extend(Json::parse(text).map(|value| (name.to_owned(), value)));
        }
        (Json::Object(fields), bytes)
    }
}

impl ApplyContext<'_> {
    /// The values that a step's decision reads, after charging for all that it does with them.
    ///
    /// # Errors
    /// The limit that they exceed. The step then fails. The texts are stored in events.
    pub(super) fn values_for_decision(
        &self,
        whole: &Execution,
        run: &WorkflowRun,
        planned: &PlannedStep,
    ) -> Result<Json, String> {
        if !self.replica.supports(Capability::BoundedDecisions) {
            return Ok(self.old_values_for_decision(whole, run, planned));
        }
        let step = &planned.step;
        let expressions = run.expressions_of_decision(planned);
        if run.stops(planned) || step.condition.is_empty() && step.matrix.is_empty() && expressions.is_empty()
        {
            return Ok(Json::null());
        }

        let sources =
            step.matrix.values().filter_map(|axis| if let Axis::From(it) = axis { Some(it) } else { None });
        let mut references =
            Vec::from_iter(step.condition.keys().chain(sources).map(|it| it.replace('/', ".")));
        if !planned.decision_reads.is_empty() {
            references.extend(expressions.iter().flat_map(|it| it.paths()).map(|path| path.join(".")));
        }
        let results = run.plan.read_results(&planned.decision_reads, &references.join(" "));
        self.charge(expressions.iter().map(|it| JSON_BYTE_COST * it.cost(0)).sum());
        self.check_read_results(run, &results)?;

        let (values, bytes) = self.replica.decision_values(whole, run, planned, &results);
        let expected: usize =
            step.condition.iter().map(|(pointer, value)| pointer.len() + value.len() + bytes / 16).sum();
        let edges: usize = run.plan.steps.iter().map(|step| step.needs.len()).sum();
        let compared = Expression::compared_bytes(&expressions, &values);
        self.charge(JSON_BYTE_COST * (bytes + expected) + edges * expressions.len());
        self.charge(compared.unwrap_or(COMPARED_BYTES_MAX));
        match compared {
            Some(_) => Ok(values),
            // Without values, no step is known to be skipped, so the workspace is prepared.
            None if planned.is_set_up() => Ok(Json::null()),
            None => Err(format!(
                "if: the expressions of this step and of the skipped approvals before it compare more than \
                 {COMPARED_BYTES_MAX} bytes of values; let an earlier step search the data and return the answer"
            )),
        }
    }

    /// Checks that a step's matrix takes no value that was masked or cut.
    pub(super) fn check_axes(&self, planned: &PlannedStep, values: &Json) -> Result<(), String> {
        if !self.replica.supports(Capability::AlteredValues) {
            return Ok(());
        }
        planned.step.matrix.values().try_for_each(|axis| match axis {
            Axis::From(pointer) => {
                Alteration::check(values, pointer).map_err(|error| format!("matrix: {error}"))
            }
            Axis::Values(_) => Ok(()),
        })
    }

    /// The [document](AttemptValues::document) from which the call of an open step takes its values.
    pub(super) fn document_for_call(&self, step: &Execution, call: &Call) -> Result<String, String> {
        let Some((whole, run, planned)) = self.replica.step_of(step) else { return Ok(String::new()) };
        if !self.replica.supports(Capability::BoundedDecisions) {
            return Ok(run.attempt_document(whole, step, planned, &planned.action_reads));
        }

        let templates = Vec::from_iter(call.parameters.values().map(String::as_str)).join(" ");
        let results = run.plan.read_results(&planned.action_reads, &templates);
        self.charge(templates.len());
        self.check_read_results(&run.as_seen_by(step, planned), &results)?;
        Ok(run.attempt_document(whole, step, planned, &results))
    }

    fn check_read_results(&self, run: &WorkflowRun, steps: &BTreeSet<usize>) -> Result<(), String> {
        if run.can_read_results(steps) {
            return Ok(());
        }
        self.charge(READ_RESULTS_BYTES_MAX);
        Err(format!(
            "the steps that this one refers to returned more than {READ_RESULTS_BYTES_MAX} bytes in total; store large \
             data elsewhere and return its key"
        ))
    }
}

impl WorkflowRun {
    /// Whether the results of these steps are within [`READ_RESULTS_BYTES_MAX`].
    pub(crate) fn can_read_results(&self, steps: &BTreeSet<usize>) -> bool {
        let left = |left: usize, step: &usize| left.checked_sub(self.steps[*step].result_size());
        steps.iter().try_fold(READ_RESULTS_BYTES_MAX, left).is_some()
    }

    /// A step of a rollout sees only the steps of its own host.
    fn as_seen_by(&self, step: &Execution, planned: &PlannedStep) -> Cow<'_, Self> {
        match step.occurrence {
            Occurrence::Step { item: Some(item), .. } if planned.is_by_host() => {
                Cow::Owned(self.for_host(item))
            }
            _ => Cow::Borrowed(self),
        }
    }

    fn attempt_document(
        &self,
        whole: &Execution,
        step: &Execution,
        planned: &PlannedStep,
        results: &BTreeSet<usize>,
    ) -> String {
        format!(
            r#"{{"parameters":{},"matrix":{},"steps":{}}}"#,
            whole.parameters().unwrap_or("{}"),
            self.item_of(step.occurrence).as_deref().unwrap_or("{}"),
            self.as_seen_by(step, planned).steps_document(&planned.action_reads, results),
        )
    }

    /// The result of a called or awaited run: an object with the results of its steps, as many as fit. A task without steps has
    /// that of its action.
    pub(super) fn result(&self) -> Option<Sealed> {
        if self.plan.steps.last()?.step.options.is_whole_task {
            return self.steps.last()?.results.get(&0).cloned();
        }

        if self.is_awaited && !self.is_called {
            return self.result_for_dependents();
        }

        let (mut fields, mut bytes) = (Vec::new(), 0);
        for (state, planned) in self
            .steps
            .iter()
            .zip(&self.plan.steps)
            .filter(|(_, planned)| self.is_called && !planned.is_by_host())
        {
            if bytes + state.result_size() > STEP_RESULTS_BYTES_MAX {
                continue;
            }
            let field = state.result_or_mark().map(|result| format!("{}:{result}", quoted(&planned.name)));
            if let Some(field) = field.filter(|field| bytes + field.len() <= STEP_RESULTS_BYTES_MAX) {
                bytes += field.len();
                fields.push(field);
            }
        }
        self.is_called.then(|| Sealed::in_clear(format!("{{{}}}", fields.join(",")).into_bytes()))
    }

    fn result_for_dependents(&self) -> Option<Sealed> {
        // With the result of its previous date, each result would contain all earlier ones.
        let is_included = |(state, planned): &(&StepState, &PlannedStep)| {
            (state.result_bytes > 0 || state.items.is_some() || state.skip_cause == Some(SkipCause::Operator))
                && !planned.is_by_host()
                && !planned.step.wait().is_some_and(Wait::is_for_previous_date)
        };
        let steps = self.steps.iter().zip(&self.plan.steps).filter(is_included);
        let steps = Vec::from_iter(steps.map(|(state, planned)| (&*planned.name, state)));
        result_of_steps(&steps, |state, room| {
            let fits = state.result_size() <= room || state.skip_cause == Some(SkipCause::Operator);
            if fits { state.result_or_mark() } else { None }
        })
    }

    /// The results that the next run reads, by step. An allowed failure has none.
    pub(crate) fn result_for_next_run(&self) -> Json {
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

    /// The status of each of `steps`, and the result of those that are among `results`.
    fn steps_document(&self, steps: &BTreeSet<usize>, results: &BTreeSet<usize>) -> String {
        let entry = |step: &usize| {
            let state = &self.steps[*step];
            let result = results.contains(step).then(|| state.result()).flatten();
            let result = result.map(|result| format!(r#","result":{result}"#)).unwrap_or_default();
            let name = quoted(&self.plan.steps[*step].name);
            Some(format!(r#"{name}:{{"status":"{}"{result}}}"#, state.status?.name()))
        };
        format!("{{{}}}", steps.iter().filter_map(entry).collect::<Vec<_>>().join(","))
    }
}

impl StepState {
    /// The bytes of [`StepState::result`], without building it.
    fn result_size(&self) -> usize {
        if self.has_too_long_results() {
            return 0;
        }
        let items = self.items.unwrap_or(1);
        let mut bytes = "null".len() * items as usize;
        for text in self.results.range(..items).filter_map(|(_, result)| result.text()) {
            bytes = bytes + text.len() - "null".len();
        }
        bytes + self.items.map_or(0, |items| (items as usize + 1).max(2))
    }

    /// The step's part of the run's result. An operator's skip is marked, so that its readers fail and do not take a default.
    fn result_or_mark(&self) -> Option<String> {
        if self.skip_cause == Some(SkipCause::Operator) {
            return Some(Alteration::Skipped.of(Json::null()).to_string());
        }
        self.result()
    }

    fn result(&self) -> Option<String> {
        let of_item = |item: u32| self.results.get(&item).and_then(Sealed::text).unwrap_or("null");
        match self.items {
            _ if self.has_too_long_results() || self.skip_cause == Some(SkipCause::Operator) => None,
            Some(items) => Some(format!("[{}]", (0..items).map(of_item).collect::<Vec<_>>().join(","))),
            None => Some(of_item(0).to_owned()),
        }
    }
}
