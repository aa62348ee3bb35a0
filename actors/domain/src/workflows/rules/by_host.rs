//! The progress of a [rollout](crate::workflows::HostOrder::ByHost), in which each host goes through the steps on its own.
//!
//! Invariants: a host begins only when all hosts of earlier batches have ended their last step. The failure limit never stops a
//! host that has begun, which would leave it drained. A host that does not begin runs no step, not even `finally`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::footprint::{Footprint, tree};
use escapement_base::planted::Bug;
use serde::{Deserialize, Serialize};

use super::moves::position;
use super::rollout::Rollout;
use super::run::{Move, StepState, WorkflowRun};
use crate::executions::state::Status;
use crate::messages::event::SkipReason;
use crate::state::accounts::VALUE_BYTES;
use crate::state::assertions::Asserted as _;
use crate::workflows::{KeptRollout, Plan};

/// The hosts of one round, by their items.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HostProgress {
    batches: Rollout,
    /// The hosts that have not begun in this round, in their order.
    pending: VecDeque<u32>,
    /// The pending ones that an earlier round interrupted. They come first, and share no batch with others.
    interrupted: u32,
    /// The pending ones that keep outcomes of an earlier round.
    kept: BTreeMap<u32, HostSteps>,
    active: BTreeMap<u32, HostSteps>,
    /// The undecided steps of active hosts whose needs have ended.
    ready: BTreeSet<(u32, u16)>,
}

footprint! {
    HostProgress, 152 {
        heap: batches, pending, ready;
        flat: interrupted;
        estimated: kept = bytes_of_hosts(kept), active = bytes_of_hosts(active);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct HostSteps {
    steps: Vec<HostStep>,
    /// Why it does not take part. Each of its steps is skipped with this reason.
    exclusion: Option<SkipReason>,
}

footprint! {
    HostSteps, 64 {
        heap: steps;
        free: exclusion = "hosts share the text of a reason";
    }
}

/// All hosts have the same steps, so one is measured for all.
fn bytes_of_hosts(hosts: &BTreeMap<u32, HostSteps>) -> usize {
    let each = hosts.values().next().map_or(0, Footprint::heap);
    tree(hosts.len(), u32::SIZE + HostSteps::SIZE) + hosts.len() * each
}

/// One step of one host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum HostStep {
    Undecided,
    Open,
    Ended(Status),
    /// It failed for lack of a valid value, which `allow_failure` does not cover.
    LackedInputs,
}

footprint! { flat HostStep: 1, }

impl HostStep {
    fn status(self) -> Option<Status> {
        match self {
            Self::Undecided | Self::Open => None,
            Self::Ended(status) => Some(status),
            Self::LackedInputs => Some(Status::Failed),
        }
    }
}

impl HostSteps {
    fn new(plan: &Plan) -> Self {
        let steps = plan
            .steps
            .iter()
            .map(|it| if it.is_by_host() { HostStep::Undecided } else { HostStep::Ended(Status::Skipped) });
        Self { steps: steps.collect(), exclusion: None }
    }

    fn has_ended(&self) -> bool {
        self.steps.iter().all(|step| step.status().is_some())
    }

    fn has_failed(&self, plan: &Plan) -> bool {
        let mut steps = self.steps.iter().zip(&plan.steps);
        !steps.all(
            |(step, planned)| matches!(step, HostStep::Ended(status) if planned.step.is_settled_by(*status)),
        )
    }
}

impl HostProgress {
    /// The first round, with this many hosts.
    pub(super) fn new(hosts: u32) -> Self {
        let mut progress = Self { pending: (0..hosts).collect(), ..Self::default() };
        progress.batches.total = hosts;
        progress
    }

    /// A later round, with the unfinished hosts.
    pub(super) fn resumed(plan: &Plan, rollout: &KeptRollout) -> Self {
        let mut progress = Self::default();
        for (&(item, step), status) in &rollout.outcomes {
            let host = progress.kept.entry(item).or_insert_with(|| HostSteps::new(plan));
            if let Some(step) = host.steps.get_mut(usize::from(step)) {
                *step = HostStep::Ended(*status);
            }
        }

        for is_interrupted in [true, false] {
            for item in (0..).take(rollout.hosts.len()) {
                if rollout.interrupted.contains(&item) == is_interrupted
                    && !progress.kept.get(&item).is_some_and(HostSteps::has_ended)
                {
                    progress.pending.push_back(item);
                    progress.batches.total += 1;
                    progress.interrupted += u32::from(is_interrupted);
                }
            }
        }
        progress.kept.retain(|_, host| !host.has_ended());
        if Bug::PostponedFailedHost.is_planted() {
            progress.pending.rotate_left(progress.interrupted as usize);
        }
        progress
    }

    pub(super) fn has_ended(&self) -> bool {
        self.pending.is_empty() && self.active.is_empty()
    }

    pub(super) fn bytes(&self, steps: usize) -> usize {
        4 * self.pending.len() + (self.kept.len() + self.active.len()) * (2 * VALUE_BYTES + steps)
    }
}

impl WorkflowRun {
    /// The next move of a rollout whose approvals and set-up have none.
    pub(super) fn next_rollout_move(&self) -> Option<Move> {
        let (first, hosts) = self.plan.rollout()?;
        let mut steps = self.steps.iter().zip(&self.plan.steps);
        if steps.any(|(state, planned)| !planned.is_by_host() && state.status.is_none()) {
            return None;
        }
        if let Some(step) = self.steps.iter().position(|state| !state.is_decided) {
            return Some(Move::Decide(step));
        }

        let progress = self.hosts.as_ref().filter(|_| self.steps[first].matrix.is_some())?;
        if let Some(&(item, step)) = progress.ready.first() {
            return Some(Move::StartItem { step: step.into(), item });
        }

        let item = *progress.pending.front()?;
        let in_progress = match Bug::BatchesByStep.is_planted() {
            true => self.steps[first].open.len(),
            false => progress.active.len(),
        };
        let is_due = self.stopped.is_some()
            || progress.batches.has_reached_limit(hosts)
            || progress.batches.may_start(in_progress);
        let step = progress
            .kept
            .get(&item)
            .and_then(|host| host.steps.iter().position(|it| *it == HostStep::Undecided));
        is_due.then_some(Move::StartItem { step: step.unwrap_or(first), item })
    }

    /// Why no host of a rollout begins.
    pub(super) fn reason_to_skip_rollout(&self) -> Option<SkipReason> {
        if self.stopped.is_some() {
            return Some(SkipReason::RunStopped { since: Since });
        }
        if self.lacks_workspace() {
            return Some(SkipReason::NoWorkspace(Since));
        }

        // Only an approval can have ended like this, or the first step if no host matched.
        let (status, planned) = self.steps.iter().zip(&self.plan.steps).find_map(|(state, planned)| {
            Some((state.status.filter(|it| !matches!(it, Status::Succeeded | Status::Skipped))?, planned))
        })?;
        let step = planned.name.clone();
        Some(match planned.step.approval() {
            Some(_) => SkipReason::NotApproved { step, since: Since },
            None => SkipReason::NeedUnsuccessful { step, status, since: Since },
        })
    }

    /// Why an active host, or the next pending one, takes no part.
    pub(super) fn reason_to_exclude(&self, item: u32, is_skipped: bool) -> Option<SkipReason> {
        let progress = self.hosts.as_ref()?;
        if let Some(host) = progress.active.get(&item) {
            host.exclusion.clone()
        } else if self.stopped.is_some() {
            Some(SkipReason::RunStopped { since: Since })
        } else if progress.batches.has_reached_limit(self.plan.rollout()?.1) {
            Some(SkipReason::FailureLimit { since: Since })
        } else {
            // Skipping an interrupted host would let the run succeed with that host half done.
            (progress.interrupted == 0 && is_skipped).then_some(SkipReason::HostUnavailable { since: Since })
        }
    }

    /// Whether a host has only skipped steps so far, apart from open ones.
    pub(super) fn is_untouched(&self, item: u32) -> bool {
        let mut steps = self.steps_of_host(item).into_iter().flat_map(|host| &host.steps);
        steps.all(|step| step.status().is_none_or(|status| status == Status::Skipped))
    }

    /// Skips the further steps of a host that was unavailable for its first one. A parallel step may need `finally`.
    pub(super) fn exclude_absent_host(&mut self, item: u32) {
        if let Some(host) = self.hosts.as_mut().and_then(|it| it.active.get_mut(&item))
            && host.steps.iter().filter(|step| **step == HostStep::Open).count() == 1
        {
            host.exclusion = Some(SkipReason::HostUnavailable { since: Since });
        }
    }

    /// Whether it is a rollout in which no host has begun, in any round.
    pub(super) fn has_skipped_all_hosts(&self) -> bool {
        let all = self.plan.rollout().and_then(|(first, _)| self.steps[first].items);
        self.hosts.as_ref().is_some_and(|it| it.batches.batches == 0 && Some(it.batches.total) == all)
    }

    fn steps_of_host(&self, item: u32) -> Option<&HostSteps> {
        self.hosts.as_ref().and_then(|it| it.active.get(&item).or(it.kept.get(&item)))
    }

    /// The run as if it had only this host, for conditions and references to other steps.
    pub(super) fn for_host(&self, item: u32) -> Self {
        let host = self.steps_of_host(item);
        let mut view =
            Self::new(self.tenant, self.version, self.definition.clone(), self.plan.clone(), Vec::new());
        view.stopped = self.stopped;
        view.is_workspace_unused = self.is_workspace_unused;

        for (position, (own, all)) in view.steps.iter_mut().zip(&self.steps).enumerate() {
            if !self.plan.steps[position].is_by_host() {
                own.clone_from(all);
            } else if let Some(step) = host.and_then(|host| host.steps.get(position)) {
                own.status = step.status();
                own.lacked_inputs = *step == HostStep::LackedInputs;
                own.results.extend(all.results.get(&item).map(|result| (0, result.clone())));
                own.result_bytes = all.result_bytes;
            }
        }
        view
    }

    /// Records that a host has opened, skipped or ended a step. Does nothing unless the run is a rollout.
    pub(super) fn advance_host(
        &mut self,
        item: u32,
        step: usize,
        state: HostStep,
        skip: Option<&SkipReason>,
    ) {
        let Some(progress) = self.hosts.as_deref_mut() else { return };
        let Some((_, hosts)) = self.plan.rollout().asserted("only a rollout tracks hosts") else { return };
        if progress.pending.pop_front_if(|next| *next == item).is_some() {
            let mut host = progress.kept.remove(&item).unwrap_or_else(|| HostSteps::new(&self.plan));
            host.exclusion = skip.filter(|reason| reason.excludes_host()).cloned();
            if host.exclusion.is_none() {
                progress.batches.host_began(hosts);
            }
            if progress.interrupted == 1 {
                progress.batches.close_batch();
            }
            progress.interrupted = progress.interrupted.saturating_sub(1);
            progress.active.insert(item, host);
        }

        let Some(host) = progress.active.get_mut(&item).filter(|host| step < host.steps.len()) else {
            return;
        };
        host.steps[step] = state;
        progress.ready.remove(&(item, position(step)));
        for (later, planned) in self.plan.steps.iter().enumerate() {
            if host.steps[later] == HostStep::Undecided
                && planned.needs.iter().all(|need| host.steps[*need].status().is_some())
            {
                progress.ready.insert((item, position(later)));
            }
        }

        if host.has_ended() {
            progress.batches.failures += u32::from(host.has_failed(&self.plan));
            progress.active.remove(&item);
            let is_idle = progress.active.is_empty() && progress.kept.is_empty();
            for (state, _) in self.steps.iter_mut().zip(&self.plan.steps).filter(|(_, it)| it.is_by_host()) {
                state.forget_result(item, is_idle);
            }
        }
    }
}

impl StepState {
    /// Only its own host reads a result, so the limit of a step's results applies to one batch.
    fn forget_result(&mut self, item: u32, is_last: bool) {
        let bytes = self.results.remove(&item).map_or(0, |result| result.open().map_or(0, <[u8]>::len));
        self.result_bytes = if is_last { 0 } else { self.result_bytes.saturating_sub(bytes as u64) };
    }
}

impl SkipReason {
    /// Whether a rollout has left a host's step undone, as opposed to deciding that it is not needed.
    #[must_use]
    pub fn excludes_host(&self) -> bool {
        matches!(self, Self::RunStopped { .. } | Self::FailureLimit { .. } | Self::HostUnavailable { .. })
    }
}
