//! Rollouts: workflows in which a batch of hosts goes through all steps before the next batch begins.
//!
//! Each of those steps has the same matrix of hosts, so an item is a host. Does not contain: the progress of a run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::enum_names;
use serde::{Deserialize, Serialize};

use super::{KeptStep, Plan, Step, When};
use crate::executions::state::Status;

/// The order in which the hosts of a workflow go through its steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HostOrder {
    /// All hosts finish a step before the next step begins.
    ByStep,
    /// A batch of hosts finishes all steps before the next batch begins.
    ByHost,
}

enum_names!(HostOrder { "by_step" => ByStep, "by_host" => ByHost });

impl Step {
    /// Whether it happens once in a rollout, before any host begins.
    #[must_use]
    pub fn precedes_rollout(&self) -> bool {
        self.approval().is_some() || self.workspace().is_some_and(|workspace| workspace.is_set_up)
    }
}

/// What the retry of a rollout keeps.
///
/// It is stored as [`KeptStep`]s. Each step has the usual one without a status, and one for every other status that hosts keep,
/// with those hosts in `succeeded`. One more has the status [`Status::Retrying`], with the interrupted hosts and all names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptRollout {
    /// The names of the hosts, by item.
    pub hosts: Vec<Arc<str>>,
    /// The outcomes that stay, by item and step.
    pub outcomes: BTreeMap<(u32, u16), Status>,
    /// The hosts that have begun and not finished.
    pub interrupted: BTreeSet<u32>,
}

impl KeptRollout {
    /// Decides what stays of the outcomes so far. `from` applies to the unfinished hosts, or to all if none is.
    /// Without it, a host starts over if a clean-up has followed its failure, because that may have undone its first steps.
    #[must_use]
    pub fn decide(
        plan: &Plan,
        hosts: Vec<Arc<str>>,
        mut outcomes: BTreeMap<(u32, u16), Status>,
        begun: &BTreeSet<u32>,
        from: Option<u16>,
    ) -> Self {
        let steps = || (0..).zip(&plan.steps).filter(|(_, planned)| planned.is_by_host());
        outcomes.retain(|(_, step), status| {
            plan.steps.get(usize::from(*step)).is_some_and(|it| it.step.is_settled_by(*status))
        });

        let items = (0..).take(hosts.len());
        let mut repeated: BTreeSet<u32> = items
            .clone()
            .filter(|item| steps().any(|(step, _)| !outcomes.contains_key(&(*item, step))))
            .collect();
        let interrupted = &repeated & begun;
        if repeated.is_empty() {
            repeated.extend(items);
        }

        let is_clean_up = |step: &Step| step.is_finally || step.when != When::Succeeded;
        for item in repeated {
            let unfinished: BTreeSet<usize> = steps()
                .filter(|(step, it)| !is_clean_up(&it.step) && !outcomes.contains_key(&(item, *step)))
                .map(|(step, _)| step.into())
                .collect();
            // A clean-up without an outcome may have failed halfway, or have run in an earlier round.
            let starts_over = from.is_none()
                && steps().any(|(step, it)| {
                    is_clean_up(&it.step)
                        && outcomes.get(&(item, step)) != Some(&Status::Skipped)
                        && !it.ancestors.is_disjoint(&unfinished)
                });

            let mut is_repeated = vec![false; plan.steps.len()];
            for (step, planned) in steps() {
                if starts_over || from == Some(step) || planned.needs.iter().any(|need| is_repeated[*need]) {
                    outcomes.remove(&(item, step));
                }
                is_repeated[usize::from(step)] = !outcomes.contains_key(&(item, step));
            }
        }
        Self { hosts, outcomes, interrupted }
    }

    /// The rollout's stored form, without results and calls.
    #[must_use]
    pub fn to_steps(&self, plan: &Plan) -> Vec<KeptStep> {
        let entry = |step, status, succeeded| KeptStep {
            step,
            status,
            items: None,
            succeeded,
            results: Vec::new(),
            hosts: Vec::new(),
            calls: Vec::new(),
            retry_items: Vec::new(),
            matrix: None,
            skip_cause: None,
        };

        let mut by_step = vec![Vec::new(); plan.steps.len()];
        for (step, _) in (0..).zip(&plan.steps).filter(|(_, planned)| planned.is_by_host()) {
            by_step[usize::from(step)].push(entry(step, None, Vec::new()));
        }
        for (&(item, step), &status) in &self.outcomes {
            let entries = &mut by_step[usize::from(step)];
            let status = (status != Status::Succeeded).then_some(status);
            match entries.iter_mut().find(|entry| entry.status == status) {
                Some(entry) => entry.succeeded.push(item),
                None => entries.push(entry(step, status, vec![item])),
            }
        }

        let mut steps = by_step.concat();
        let first = steps.first().map_or(0, |first| first.step);
        let interrupted = entry(first, Some(Status::Retrying), self.interrupted.iter().copied().collect());
        steps.push(KeptStep { hosts: self.hosts.clone(), ..interrupted });
        steps
    }

    /// Reads the stored form. Returns `None` unless the steps continue a rollout.
    #[must_use]
    pub fn of_steps(steps: &[KeptStep]) -> Option<Self> {
        let interrupted = steps.iter().find(|kept| kept.status == Some(Status::Retrying))?;
        let mut outcomes = BTreeMap::new();
        for kept in steps.iter().filter(|kept| kept.status != Some(Status::Retrying)) {
            for item in &kept.succeeded {
                outcomes.insert((*item, kept.step), kept.status.unwrap_or(Status::Succeeded));
            }
        }
        Some(Self {
            hosts: interrupted.hosts.clone(),
            outcomes,
            interrupted: interrupted.succeeded.iter().copied().collect(),
        })
    }
}
