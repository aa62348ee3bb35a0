//! Watermarks: the values that parameters take `from: /previous/result/…`.
//!
//! A run lacks these parameters until it starts, because the run before it may still move them. Its retries keep them.
//!
//! Invariant: a watermark moves only to a value in the result of the successful run that started last. Extra runs,
//! backfills and retries of older runs do not count as starts.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::braces;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::ExecutionId;
use escapement_base::json::{Alteration, Json};
use escapement_base::limits::PARAMETER_VALUES_BYTES_MAX;
use escapement_base::planted::Bug;

use super::parameters::title_of;
use super::run_references::fill_defaults;
use crate::encoding::capability::Capability;
use crate::executions::inputs::{ExecutionInputs, StartOptions};
use crate::executions::state::{Execution, Occurrence};
use crate::messages::event::Event;
use crate::starts::StartEvent;
use crate::state::ClusterState;
use crate::state::accounts::size_of_value;
use crate::state::apply::ApplyContext;
use crate::state::budget::JSON_BYTE_COST;
use crate::tasks::parameters::{self, Parameter};
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;

/// A script's result has no types, so a cursor that happens to consist of digits arrives as a number.
fn in_declared_type(value: &Json, parameter: &Parameter) -> Json {
    let is_string = |schema: Json| matches!(schema.field("type"), Some(Json::Text(name)) if name == "string");
    match value {
        Json::Plain(text) if Json::parse(&parameter.schema).is_some_and(is_string) => {
            Json::Text(text.clone())
        }
        _ => value.clone(),
    }
}

impl ApplyContext<'_> {
    /// Completes the parameters of an execution that is about to start.
    pub(crate) fn read_watermarks(&mut self, id: ExecutionId) {
        let Some(open) = self.replica.executions.get(&id).filter(|open| open.options().awaits_watermarks)
        else {
            return;
        };
        let Some(task) = self.replica.task(open.tenant, open.task) else { return };
        let Ok(mut definition) = open.definition.open_definition() else { return };
        let mut binding = open.binding.as_deref().cloned().unwrap_or_default();

        let mut work = 0;
        let run = self.replica.values_of_run(&definition, (&**open).into(), &mut work);
        work += run.as_ref().map_or(0, |run| fill_defaults(&mut definition.parameters, run));

        let watermarks = parameters::by_name(task.activity.carryover.watermarks.as_ref());
        let mut given = parameters::by_name(binding.parameters.as_ref());
        for (name, parameter) in &mut definition.parameters {
            match parameter.previous_pointer().map(|pointer| watermarks.get(pointer)) {
                Some(None) => {}
                Some(Some(value)) if *value != Json::null() && !given.contains_key(name) => {
                    given.insert(name.clone(), in_declared_type(value, parameter));
                }
                // A value that was too long stays missing, so that the attempt fails.
                _ => parameter.default = None,
            }
        }

        let (values, bytes) =
            parameters::values_and_cost(&definition.parameters, Some(&Json::Object(given)), &Json::null());
        self.charge(work + open.definition.size() + JSON_BYTE_COST * bytes);
        binding.title = definition.title.map(|title| {
            self.charge_if_bounded(JSON_BYTE_COST * bytes * braces::after_openings(&title).count());
            title_of(&title, &values, run)
        });
        binding.parameters = Some(values);
        binding.options.change(|options| options.awaits_watermarks = false);
        self.record(
            open.tenant,
            StartEvent::PreviousRead { task: open.task, execution: id, inputs: Arc::new(binding) }.into(),
        );
    }
}

impl ClusterState {
    /// Whether the run that an event opens may move its task's watermarks.
    pub(crate) fn may_move_watermarks(&self, task: &Task, event: &Event) -> bool {
        match event {
            _ if Bug::BackfilledWatermark.is_planted() => true,
            Event::TaskScheduled { occurrence, binding, .. }
            | Event::TaskSkipped { occurrence, binding, .. } => {
                !matches!(occurrence, Occurrence::Backfill { .. })
                    && !self.chains.is_backfill_step(*occurrence)
                    && StartOptions::of(binding.as_deref()).predecessor.is_none_or(|it| !it.is_backfill)
                    && !binding.as_ref().is_some_and(|binding| self.is_called_by_backfill(binding))
            }
            Event::TaskReopened { execution, binding, .. } => {
                let options = StartOptions::of(binding.as_deref());
                let is_newest = match options.number {
                    Some(number) => number == task.activity.last_number,
                    // A skipped run has no number. Identifiers begin with the scheduled time.
                    None => task.activity.carryover.latest_run <= Some(*execution),
                };
                options.moves_watermarks && is_newest
            }
            _ => false,
        }
    }

    pub(crate) fn evolve_previous_read(&mut self, id: ExecutionId, binding: &Arc<ExecutionInputs>) {
        let Some(open) = self.executions.get_mut(&id).map(Arc::make_mut) else { return };
        self.quotas.closed(open);
        self.accounts.closed(open);
        open.binding = Some(binding.clone());
        self.quotas.opened(open);
        self.accounts.opened(open);

        if binding.options.moves_watermarks
            && let Some(task) = self.tasks.get_mut(open.slot)
        {
            task.activity.change(|activity| activity.carryover.change(|it| it.latest_run = Some(id)));
        }
    }

    /// Takes the watermarks from a run that has succeeded. A workflow must still have its steps.
    pub(crate) fn move_watermarks(&mut self, ended: &Execution, result: Option<&Sealed>) {
        let is_latest = |task: &&Task| task.activity.carryover.latest_run == Some(ended.id);
        let Some(task) = self.tasks.get(ended.slot).filter(is_latest) else { return };
        let Ok(definition) = ended.definition.open_definition() else { return };
        let run = self.workflow_run(ended.id).filter(|_| !definition.action.steps().is_empty());
        let is_too_long = self.supports(Capability::BoundedDecisions)
            && run.is_some_and(|run| !run.can_read_results(&run.plan().read_by_next_run()));
        if is_too_long {
            let pointers = definition.parameters.values().filter_map(Parameter::previous_pointer);
            let missing = pointers.map(|pointer| (pointer.to_owned(), Json::null())).collect_tree();
            return self.set_watermarks(ended.slot, parameters::sealed(missing));
        }
        let result = match run {
            Some(run) => run.result_for_next_run(),
            None => result.and_then(Sealed::text).and_then(Json::parse).unwrap_or_else(Json::null),
        };

        let before = parameters::by_name(task.activity.carryover.watermarks.as_ref());
        let mut after = BTreeMap::new();
        let mut bytes = 0;
        for pointer in definition.parameters.values().filter_map(Parameter::previous_pointer) {
            // The maximum of no rows is NULL, which a script prints as nothing.
            let found =
                result.at(pointer).filter(|it| **it != Json::null() && **it != Json::Text(String::new()));
            // The next run fails, instead of repeating the work of this one.
            let passes_cut = self.supports(Capability::AlteredValues) && !Bug::IgnoredCut.is_planted();
            let stand_in = if passes_cut { Alteration::stand_in(&result, pointer) } else { None };
            let Some(value) = found.or(stand_in.as_ref()).or(before.get(pointer)) else { continue };
            if bytes <= PARAMETER_VALUES_BYTES_MAX {
                bytes += value.to_string().len();
            }
            let value = if bytes <= PARAMETER_VALUES_BYTES_MAX { value.clone() } else { Json::null() };
            after.insert(pointer.to_owned(), value);
        }
        self.set_watermarks(ended.slot, parameters::sealed(after));
    }

    pub(crate) fn set_watermarks(&mut self, slot: u32, watermarks: Option<Sealed>) {
        let Some(task) = self.tasks.get_mut(slot) else { return };
        let before = size_of_value(task.activity.carryover.watermarks.as_ref());
        self.accounts.tasks.replace(task.tenant, before, size_of_value(watermarks.as_ref()));
        task.activity.change(|activity| activity.carryover.change(|it| it.watermarks = watermarks));
    }
}
