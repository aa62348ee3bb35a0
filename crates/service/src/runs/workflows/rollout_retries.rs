//! Recalls how far each host of a rollout has got, for a retry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::messages::event::SkipReason;
use escapement_domain::workflows::{KeptRollout, KeptStep, Matrix, Plan, SkipCause, StepEnd};

use super::WorkflowService;
use super::step_retries::{history_is_gone, results};
use super::steps::WorkflowStep;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;
use crate::runs::executions::causes::lacked_inputs;

impl WorkflowService<'_> {
    /// The stored form of a [`KeptRollout`], without calls. It is empty if the hosts are chosen again.
    pub(super) fn recalled_rollout(
        self,
        run: &ExecutionRow,
        plan: &Plan,
        steps: &[WorkflowStep],
        from: Option<u16>,
    ) -> Result<Vec<KeptStep>, ServiceError> {
        let Some((workflow, (first, _))) = run.workflow.as_ref().zip(plan.rollout()) else {
            return Ok(Vec::new());
        };
        if from.is_some_and(|from| !plan.steps[usize::from(from)].is_by_host()) {
            return Ok(Vec::new());
        }

        // The last round may have been stopped before it reached a host that an earlier one interrupted.
        let first = &steps[first];
        let mut names = BTreeMap::new();
        let mut begun = BTreeSet::new();
        self.visit_rows(run, |row| {
            if let Occurrence::Step { round, item: Some(item), .. } = row.occurrence
                && let Some(name) = &row.options().rollout_host
                && round >= workflow.step(first.position).first
            {
                names.insert(item, name.clone());
                begun.extend((row.status != Status::Skipped).then_some(item));
            }
        })?;
        let hosts: Vec<Arc<str>> = names.into_values().collect();

        // A missing row would repeat a step that has succeeded, or assign outcomes to other hosts.
        let is_complete = steps.iter().all(|step| step.not_started() == 0)
            && steps.iter().map(|step| step.items.len()).sum::<usize>() >= workflow.kept_outcomes()
            && Matrix::of_hosts(&hosts)
                .ok()
                .zip(workflow.matrices.get(&first.position))
                .is_none_or(|(matrix, digest)| matrix.digest() == *digest);
        if !is_complete {
            return Err(history_is_gone(first));
        }
        if hosts.is_empty() {
            return Ok(Vec::new());
        }

        let mut outcomes = BTreeMap::new();
        for step in steps {
            for (item, row) in &step.items {
                if !row.skip_reason().is_some_and(SkipReason::excludes_host) && !lacked_inputs(row) {
                    outcomes.insert((*item, step.position), row.status);
                }
            }
        }
        forget_outdated_skips(plan, steps, &mut outcomes);
        let rollout = KeptRollout::decide(plan, hosts, outcomes, &begun, from);

        let is_kept = |item: u32, step: u16| rollout.outcomes.contains_key(&(item, step));
        let mut kept = rollout.to_steps(plan);
        for kept in kept.iter_mut().filter(|kept| kept.status.is_none()) {
            let position = usize::from(kept.step);
            let readers = (0..).zip(&plan.steps).filter(|(_, it)| {
                it.action_reads.contains(&position) || it.decision_reads.contains(&position)
            });
            let rows = steps[position].items.iter().map(|(item, row)| (*item, row));
            kept.results = results(rows.filter(|(item, _)| {
                is_kept(*item, kept.step) && readers.clone().any(|(reader, _)| !is_kept(*item, reader))
            }));
        }
        Ok(kept)
    }
}

/// Forgets the skips whose cause a correction has removed, so that their hosts are unfinished.
fn forget_outdated_skips(plan: &Plan, steps: &[WorkflowStep], outcomes: &mut BTreeMap<(u32, u16), Status>) {
    let mut outdated = Vec::new();
    for &(item, position) in outcomes.keys() {
        let end_of = |step: usize| {
            if !plan.steps[step].is_by_host() {
                return Some(StepEnd { status: steps[step].status?, skip_cause: None });
            }
            let status = *outcomes.get(&(item, steps[step].position))?;
            let skip_cause = steps[step].items.get(&item)?.skip_reason().and_then(SkipCause::of);
            Some(StepEnd { status, skip_cause })
        };
        if plan.is_skip_outdated(position.into(), &end_of) {
            outdated.push((item, position));
        }
    }
    for key in &outdated {
        outcomes.remove(key);
    }
}
