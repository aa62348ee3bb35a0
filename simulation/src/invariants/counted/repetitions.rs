//! *not-repeated* and *same-values*: when work may run again, and with which inputs.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::json::Json;
use escapement_base::timestamp::Timestamp;
use escapement_domain::dependencies::by_date::Rerun;
use escapement_domain::executions::inputs::ExecutionInputs;

use super::roles::date_at;
use super::{Case, Inputs, PendingRerun, Progress, Run, Witness};
use crate::world::repeated_work::{Order, OrderKind, SHOP};

/// Whether `other` has done the work of a run, or is doing it.
fn closes(other: &Run, run: &Run) -> bool {
    let is_same = other.task == run.task
        && other.role.dates.business == run.role.dates.business
        && (other.due == run.due || other.scheduled_at == run.scheduled_at);
    // Its requester has asked for a second run while this one was owed, and that has merely come first.
    let is_overtaking = other.role.is_again && other.opened_at >= run.role.owed_since;
    is_same
        && other.counts_for_date()
        && matches!(other.progress, Progress::Open | Progress::Succeeded)
        && !is_overtaking
}

impl Witness<'_> {
    pub(super) fn check_repetition(&mut self, id: ExecutionId, run: &Run) {
        if !run.counts_for_date() {
            return;
        }

        let other = self.runs.iter().find(|(other, it)| **other != id && closes(it, run));
        let other = other.map(|(other, it)| (*other, it.progress));
        let resolution = self.resolved.get_mut(&(run.task, run.scheduled_at));
        let is_resolved = resolution.is_some_and(|has_started| !std::mem::replace(has_started, true));

        if is_resolved || other.is_some() {
            self.coverage.add(Case::Again);
            self.require("not-repeated", run.role.is_again, || {
                format!("{id} repeats {other:?} without `again`; resolved: {is_resolved}; {run:?}")
            });
        }
    }

    /// A regular run for a date must replace its coming occurrence. `next` is the task's next instant.
    pub(super) fn check_coming(&mut self, id: ExecutionId, run: &Run, next: Option<Timestamp>) {
        // A change of `day_starts_at` can give a date a second occurrence.
        let Some(&start) = self.day_starts[&run.task].first() else { return };
        if self.day_starts[&run.task].len() > 1 || !run.counts_for_date() {
            return;
        }

        let is_replaced = |at| self.runs.values().any(|other| other.task == run.task && other.due == at);
        let is_coming = next.is_some_and(|at| {
            at > run.opened_at && date_at(at, start) == run.role.dates.business && !is_replaced(at)
        });
        self.require("not-repeated", !is_coming, || {
            format!("{id} is a regular run beside the coming occurrence at {next:?}: {run:?}")
        });
    }

    pub(super) fn read_retry(
        &mut self,
        id: ExecutionId,
        binding: Option<&ExecutionInputs>,
        order: Option<Order>,
        now: Timestamp,
    ) {
        let Some(mut run) = self.runs.get(&id).cloned() else { return };
        self.coverage.add(Case::Retry);
        if let Some(order) = order.filter(|order| order.kind == OrderKind::Retry(id)) {
            run.role.is_again |= order.is_again;
            if let Some(shop) = order.shop {
                run.inputs.values.insert(SHOP.into(), Json::Text(shop.into()));
                self.coverage.add(Case::CorrectedRetry);
            }
        }
        run.role.owed_since = now;
        run.opened_at = now;
        run.last_record = self.position;
        run.progress = Progress::Open;

        let found = Inputs::of(binding);
        self.require("same-values", found == run.inputs, || {
            format!("the retry of {id} has {found:?} instead of {:?}", run.inputs)
        });
        self.check_role(id, &run, binding);
        self.check_repetition(id, &run);
        self.runs.insert(id, run);
    }

    pub(super) fn read_resolution(&mut self, task: TaskId, at: Timestamp) {
        self.resolved.insert((task, at), false);
        self.pending.retain(|(other, _), rerun| (*other, rerun.scheduled_at) != (task, at));
        self.coverage.add(if self.is_monitor(task) { Case::ResolvedPing } else { Case::Resolved });
    }

    pub(super) fn read_rerun(&mut self, rerun: &Rerun, withdraws: bool, order: Order) {
        for start in &rerun.starts {
            let is_of_date = |run: &Run| run.task == start.task && run.role.dates.business == rerun.date;
            let earlier =
                Vec::from_iter(self.runs.values().filter(|it| is_of_date(it) && it.counts_for_date()));

            // The latest run is the one that began last, or the one that was retried last.
            let latest = [
                earlier.iter().max_by_key(|run| run.first_record),
                earlier.iter().max_by_key(|run| run.last_record),
            ];
            let mut inputs = Vec::from_iter(latest.into_iter().flatten().map(|run| run.inputs.clone()));
            if earlier.iter().any(|run| run.last_record >= order.records_before) {
                inputs.clear();
            }
            self.pending
                .insert((start.task, rerun.date), PendingRerun { scheduled_at: start.scheduled_at, inputs });

            for run in self.runs.values_mut() {
                let is_same =
                    is_of_date(run) || (run.task, run.scheduled_at) == (start.task, start.scheduled_at);
                if withdraws && is_same && run.progress == Progress::Succeeded {
                    run.progress = Progress::Withdrawn;
                }
            }
        }
    }

    /// Checks a start of a rerun that is neither a join nor a step of a chain.
    pub(super) fn check_rerun(&mut self, run: &Run) {
        let Some(PendingRerun { inputs, .. }) = self.pending.remove(&(run.task, run.role.dates.business))
        else {
            return;
        };
        let default = Json::Text("all".into());
        if inputs.first().and_then(|it| it.values.get(SHOP)).is_some_and(|shop| *shop != default) {
            self.coverage.add(Case::RerunWithValues);
        }
        self.require("same-values", inputs.is_empty() || inputs.contains(&run.inputs), || {
            format!("a rerun has none of {inputs:?}: {run:?}")
        });
    }
}
