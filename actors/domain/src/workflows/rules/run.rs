//! The state of one run of a workflow, and what it does next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::limits::{CALLS_PARALLEL, MATRIX_PARALLEL_MAX, STEP_RESULTS_BYTES_MAX};
use escapement_base::planted::Bug;
use escapement_base::template::first_line;
use serde::{Deserialize, Serialize};

use super::by_host::{HostProgress, HostStep};
use super::calls::{CallMove, error_in, error_line_in};
use super::reach::Reach;
use super::rollout::Rollout;
use super::undone_hosts::UndoneHosts;
use crate::executions::error_line::LineDigest;
use crate::executions::state::{CancelCause, Execution, Occurrence, Status};
use crate::messages::command::Reopening;
use crate::messages::event::{Event, SkipReason};
use crate::messages::record::Hash;
use crate::state::accounts::{RUN_BYTES, VALUE_BYTES};
use crate::state::assertions::Asserted as _;
use crate::state::footprint::Counted;
use crate::tasks::sealed::Sealed;
use crate::workflows::split::SplitState;
use crate::workflows::{KeptRollout, KeptStep, Matrix, Plan, PlannedStep, RetryFrom, SkipCause, item_label};

/// Bytes of an item and of its error in the error of the run.
const ITEM_BYTES_MAX: usize = 100;
const ERROR_BYTES_MAX: usize = 400;

/// An open run of a workflow.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WorkflowRun {
    pub(super) tenant: TenantId,
    pub(crate) version: u32,
    #[serde(serialize_with = "Sealed::serialize_definition")]
    pub(crate) definition: Sealed,
    /// The attempt of its execution; 0 while a retried run waits for its resources.
    pub(super) round: u32,
    /// Who started it or retried it.
    pub(super) requesters: Vec<Arc<str>>,
    /// The step that runs regardless of its conditions.
    pub(super) forced: Option<u16>,
    /// Why it is being stopped.
    pub(super) stopped: Option<CancelCause>,
    /// Open steps that have yet to be cancelled.
    to_stop: BTreeSet<ExecutionId>,
    pub(super) steps: Vec<StepState>,
    /// Whether a step has called it, and so takes its results.
    #[serde(with = "Since::<23>")]
    pub(super) is_called: bool,
    /// The moves that are due for calls, by the execution of their step.
    #[serde(with = "Since::<23>")]
    pub(super) calls: Counted<ExecutionId, CallMove>,
    /// The step that failed first, and its host or item with the error.
    #[serde(with = "Since::<23>")]
    pub(super) first_failure: Option<(u16, Arc<str>)>,
    /// Whether it does not [lead](super::lead), and so needs capacity even for its only step.
    #[serde(with = "Since::<24>")]
    pub(super) is_trailing: bool,
    /// The called run that it last gave the lead.
    #[serde(with = "Since::<24>")]
    pub(super) leading_call: Option<ExecutionId>,
    /// Whether it was called, and an action of it or of its calls may have run in this round.
    #[serde(with = "Since::<24>")]
    pub has_acted: bool,
    /// The host on which the set-up of its workspace has succeeded.
    #[serde(with = "Since::<24>")]
    pub(super) workspace_host: Option<Arc<str>>,
    /// Whether that set-up was skipped, because no step needs it.
    #[serde(with = "Since::<24>")]
    pub(super) is_workspace_unused: bool,
    /// If it is a rollout: its hosts, once they are chosen.
    #[serde(with = "Since::<24>")]
    pub(super) hosts: Option<Box<HostProgress>>,
    #[serde(with = "Since::<24>")]
    pub(super) reach: Reach,
    /// Present from its start if it has a `wait` step, and from its creation if that waits for an event.
    #[serde(with = "Since::<25>")]
    pub(super) waits: Option<Box<super::waits::RunWaits>>,
    /// Whether its next steps wait for the end of a [hold](super::holds).
    #[serde(with = "Since::<25>")]
    pub(super) is_held: bool,
    /// Whether a chain, a join or a wait took the results of its task when this round began.
    #[serde(with = "Since::<26>")]
    pub(super) is_awaited: bool,
    /// The last line on standard error of the step that failed first.
    #[serde(with = "Since::<26>")]
    pub(super) error_line: Option<LineDigest>,
    #[serde(with = "Since::<26>")]
    pub(crate) undone: UndoneHosts,
    /// Derived from the definition.
    #[serde(skip)]
    pub(super) plan: Arc<Plan>,
    /// What it counts in its tenant's account.
    #[serde(skip)]
    pub(super) counted_bytes: usize,
}

footprint! {
    WorkflowRun, 336 {
        tenant: tenant;
        heap: definition, requesters, to_stop, steps, calls, first_failure, workspace_host, hosts, waits, undone;
        flat: version, round, forced, stopped, is_called, is_trailing, leading_call, has_acted,
            is_workspace_unused, reach, is_held, is_awaited, error_line, counted_bytes;
        free: plan = "counted in `Workflows::plan_users`";
    }
}

/// The progress of one step.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct StepState {
    pub(super) is_decided: bool,
    /// How it ended.
    pub(super) status: Option<Status>,
    pub(super) open: BTreeSet<ExecutionId>,
    /// The step's matrix, while items remain.
    pub(super) matrix: Option<Arc<Matrix>>,
    /// The number of items of its matrix.
    pub(super) items: Option<u32>,
    next_item: u32,
    /// Items that succeeded before the run was retried.
    pub(super) kept_items: BTreeSet<u32>,
    /// The status that its items give it so far, unless all succeeded.
    unsuccessful: Option<Status>,
    /// The step's results by item, if a later step reads them. Empty once they are too long.
    pub(super) results: Counted<u32, Sealed>,
    pub(super) result_bytes: u64,
    #[serde(with = "Since::<20>")]
    pub(super) rollout: Rollout,
    /// The sequence of the record that has its matrix.
    #[serde(with = "Since::<23>")]
    pub(super) matrix_record: Option<u64>,
    /// The called executions that a retry continues, by item.
    #[serde(with = "Since::<23>")]
    pub(super) kept_calls: Counted<u32, Arc<Reopening>>,
    /// The retry items with which a retry starts its executions, by item.
    #[serde(with = "Since::<23>")]
    pub(super) retry_items: BTreeMap<u32, Sealed>,
    /// The digest of the matrix to which the kept items belong, if it may have changed since.
    #[serde(with = "Since::<23>")]
    kept_matrix: Option<Hash>,
    /// Whether it could not start for lack of a valid value, its workspace or an approval. `allow_failure` does not cover that.
    #[serde(with = "Since::<24>")]
    pub(super) lacked_inputs: bool,
    #[serde(with = "Since::<24>")]
    pub(super) split: Option<Box<SplitState>>,
    /// Whether it is an approval or a wait that has passed, and no work after it has begun.
    #[serde(with = "Since::<25>")]
    pub(super) is_unchecked: bool,
    /// Why it was skipped. An operator's skip is set while the step's execution is still open.
    #[serde(with = "Since::<26>")]
    pub(super) skip_cause: Option<SkipCause>,
    /// The bytes of its matrix and its retry items, which are too many to measure after each change.
    #[serde(skip)]
    value_bytes: usize,
}

footprint! {
    StepState, 424 {
        heap: open, matrix, kept_items, results, rollout, kept_calls, split;
        flat: is_decided, status, items, next_item, unsuccessful, result_bytes, matrix_record, kept_matrix,
            lacked_inputs, is_unchecked, skip_cause;
        estimated: value_bytes = value_bytes;
        free: retry_items = "`value_bytes` measures it";
    }
}

/// What a run does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Move {
    /// Cancels an open step.
    Stop(ExecutionId),
    /// Starts or skips a step whose needs have ended.
    Decide(usize),
    /// Starts an item of a step's matrix, or skips a host.
    StartItem {
        /// The index of the step.
        step: usize,
        /// The index of the item or host.
        item: u32,
    },
    /// Stops the call of a step, or ends the step.
    Call(ExecutionId),
    /// Ends a step whose event has arrived.
    EndWait,
    /// Ends the run.
    Finish,
}

impl Move {
    /// The step that it may start.
    pub(super) fn step(self) -> Option<usize> {
        match self {
            Self::Decide(step) | Self::StartItem { step, .. } => Some(step),
            Self::Stop(_) | Self::Call(_) | Self::EndWait | Self::Finish => None,
        }
    }
}

/// Where a run of one step stands with a host.
#[derive(Clone, Copy, Debug)]
pub(super) enum HostItem {
    /// It may get an execution.
    Pending,
    /// It got this execution, or was skipped.
    Begun(Occurrence),
    /// The run has nothing more for it.
    Absent,
}

impl WorkflowRun {
    pub(super) fn new(
        tenant: TenantId,
        version: u32,
        definition: Sealed,
        plan: Arc<Plan>,
        requesters: Vec<Arc<str>>,
    ) -> Self {
        Self {
            tenant,
            version,
            definition,
            round: 0,
            requesters,
            forced: None,
            stopped: None,
            to_stop: BTreeSet::new(),
            is_called: false,
            calls: Counted::default(),
            first_failure: None,
            is_trailing: false,
            leading_call: None,
            has_acted: false,
            workspace_host: None,
            is_workspace_unused: false,
            hosts: None,
            reach: Reach::default(),
            waits: None,
            is_held: false,
            is_awaited: false,
            error_line: None,
            undone: UndoneHosts::default(),
            steps: vec![StepState::default(); plan.steps.len()],
            plan,
            counted_bytes: 0,
        }
    }

    pub(super) fn measure_values(&mut self) {
        self.steps.iter_mut().for_each(StepState::measure_values);
    }

    /// The definition stands for the plan.
    pub(super) fn bytes(&self) -> usize {
        // A backlog must not throttle the steps of the runs that have started.
        if self.is_unstarted() {
            return 0;
        }

        let mut bytes = RUN_BYTES + self.definition.size();
        bytes += self.hosts.as_ref().map_or(0, |hosts| hosts.bytes(self.steps.len()));
        for step in &self.steps {
            bytes += RUN_BYTES + step.value_bytes;
            bytes += step.split.as_ref().map_or(0, |split| VALUE_BYTES * split.receipts.len());
            if step.result_bytes > 0 && !step.has_too_long_results() {
                bytes += VALUE_BYTES * step.results.len() + step.result_bytes as usize;
            }
        }
        bytes
    }

    /// Rebuilds what a snapshot omits.
    pub(super) fn replan(&mut self, plan: Arc<Plan>) {
        self.plan = plan;
        self.steps.resize(self.plan.steps.len(), StepState::default());
    }

    /// The workflow as it was when the run started.
    #[must_use]
    pub fn plan(&self) -> &Arc<Plan> {
        &self.plan
    }

    /// The definition with which it started.
    #[must_use]
    pub fn definition(&self) -> &Sealed {
        &self.definition
    }

    /// Who started it or retried it.
    #[must_use]
    pub fn requesters(&self) -> &[Arc<str>] {
        &self.requesters
    }

    /// The item of one of its open steps as JSON text, if the step has a matrix.
    #[must_use]
    pub(crate) fn item_of(&self, occurrence: Occurrence) -> Option<String> {
        let Occurrence::Step { step, item, .. } = occurrence else { return None };
        Some(self.steps.get(usize::from(step))?.matrix.as_ref()?.item(item?))
    }

    /// The open executions of its steps.
    pub fn open_steps(&self) -> impl Iterator<Item = ExecutionId> {
        self.steps.iter().flat_map(|step| &step.open).copied()
    }

    /// The item of a host in the first step. `run` is the run's execution.
    pub(super) fn item_on(&self, run: ExecutionId, host: &str) -> HostItem {
        let Some(state) = self.steps.first().filter(|state| state.is_decided) else {
            return HostItem::Pending;
        };
        match state.matrix.as_ref().and_then(|matrix| matrix.position_of_host(host)) {
            Some(item) if item >= state.next_item => HostItem::Pending,
            Some(item) => HostItem::Begun(Occurrence::Step {
                run,
                round: self.round,
                step: 0,
                item: Some(item),
                since: Since,
            }),
            None => HostItem::Absent,
        }
    }

    pub(super) fn next_move(&self) -> Option<Move> {
        if self.round == 0 {
            return None;
        }
        if let Some((step, _)) = self.calls.first_key_value() {
            return Some(Move::Call(*step));
        }
        if let Some(execution) = self.to_stop.first() {
            return Some(Move::Stop(*execution));
        }
        if self.satisfied_wait().is_some() {
            return Some(Move::EndWait);
        }
        let mut is_rollout = false;
        let has_ended = |step: &usize| self.steps[*step].status.is_some();
        for (position, (state, planned)) in self.steps.iter().zip(&self.plan.steps).enumerate() {
            if planned.is_by_host() {
                is_rollout = true;
                continue;
            }
            if self.is_withheld(position) {
                continue;
            }
            let is_early = Bug::EarlyStep.is_planted() && planned.needs.iter().any(has_ended);
            if !state.is_decided
                && (planned.needs.iter().all(has_ended) || is_early)
                && (has_ended(&0) || !self.plan.follows_set_up(position))
                && !self.lacks_date(position)
                && (!self.awaits_approval(planned) || is_early)
            {
                return Some(Move::Decide(position));
            }
            if self.has_items_to_start(state, planned) && self.has_room(state, planned) {
                return Some(Move::StartItem { step: position, item: state.next_item });
            }
        }
        if is_rollout && let Some(next) = self.next_rollout_move() {
            return Some(next).filter(|next| next.step().is_none_or(|step| !self.is_withheld(step)));
        }
        self.steps.iter().all(|step| step.status.is_some()).then_some(Move::Finish)
    }

    /// A retry can ask for an approval again, and keep the steps between that and this one.
    fn awaits_approval(&self, planned: &PlannedStep) -> bool {
        let is_open =
            |it: &usize| self.steps[*it].status.is_none() && self.plan.steps[*it].step.approval().is_some();
        planned.ancestors.iter().any(is_open)
    }

    /// The hosts of a stopped run remain to be skipped, so that each has an outcome.
    fn has_items_to_start(&self, state: &StepState, planned: &PlannedStep) -> bool {
        if let Some(hosts) = &self.hosts {
            // The first step keeps its matrix until the others have copied it.
            return planned.is_by_host()
                && (!hosts.has_ended() || self.steps.iter().any(|it| !it.is_decided));
        }
        state.matrix.is_some()
            && Some(state.next_item) < state.items
            && (!self.stops(planned) || planned.each_host.is_some())
    }

    fn has_room(&self, state: &StepState, planned: &PlannedStep) -> bool {
        let Some(hosts) = &planned.each_host else {
            let default = planned.step.call().map_or(u32::MAX, |_| CALLS_PARALLEL);
            let parallel = planned.step.max_parallel.unwrap_or(default).clamp(1, MATRIX_PARALLEL_MAX);
            return state.open.len() < parallel as usize;
        };
        self.stops(planned)
            || state.rollout.has_reached_limit(hosts)
            || state.rollout.may_start(state.open.len())
    }

    /// Whether a step has reached its `stop_after_failures`.
    pub(super) fn has_reached_failure_limit(&self, step: usize) -> bool {
        let hosts = self.plan.steps.get(step).and_then(|planned| planned.each_host.as_ref());
        self.hosts.is_none() && hosts.is_some_and(|hosts| self.steps[step].rollout.has_reached_limit(hosts))
    }

    /// Cancels the open hosts of a step that `has_started` does not name.
    pub(super) fn stop_waiting_hosts(&mut self, step: usize, has_started: impl Fn(&ExecutionId) -> bool) {
        let waiting = self.steps.get(step).into_iter().flat_map(|state| &state.open);
        self.to_stop.extend(waiting.filter(|id| !has_started(id)));
    }

    /// Whether the run's cancellation applies to a step. Nothing runs for a deleted task.
    pub(super) fn stops(&self, planned: &PlannedStep) -> bool {
        let cleans_up = planned.step.cleans_up() && !Bug::SkippedCleanUp.is_planted();
        self.stopped.is_some_and(|cause| cause == CancelCause::TaskDeleted || !cleans_up)
    }

    pub(super) fn stop(&mut self, cause: CancelCause, is_stopping: impl Fn(&ExecutionId) -> bool) {
        self.stopped = Some(cause);
        let stopped = self.steps.iter().zip(&self.plan.steps).filter(|(_, planned)| self.stops(planned));
        let open = stopped.flat_map(|(state, _)| &state.open);
        self.to_stop = open.filter(|id| !is_stopping(id)).copied().collect();
    }

    pub(super) fn step_is_stopping(&mut self, execution: ExecutionId) {
        self.to_stop.remove(&execution);
    }

    pub(super) fn expanded(&mut self, step: usize, matrix: &Arc<Matrix>, sequence: Option<u64>) {
        let Some(state) = self.steps.get_mut(step).asserted("the step is in the plan") else { return };
        // Items are kept by their positions, which mean nothing in another matrix.
        if state.kept_matrix.take().is_some_and(|kept| kept != matrix.digest()) {
            *state = StepState::default();
        }
        state.is_decided = true;
        state.items = Some(matrix.items());
        state.matrix = Some(matrix.clone());
        state.matrix_record = sequence;
        state.measure_values();
        state.continue_from(0);
        if self.plan.steps[step].is_by_host() {
            self.hosts.get_or_insert_with(|| Box::new(HostProgress::new(matrix.items())));
        }
        if self.plan.steps[step].each_host.is_some() {
            let kept = u32::try_from(state.kept_items.len()).unwrap_or(u32::MAX);
            state.rollout = Rollout::default();
            state.rollout.total = matrix.items().saturating_sub(kept);
        }
    }

    pub(super) fn began(&mut self, step: usize, item: Option<u32>, execution: ExecutionId) {
        let Some(state) = self.steps.get_mut(step).asserted("the step is in the plan") else { return };
        state.is_decided = true;
        state.open.insert(execution);
        item.into_iter().for_each(|item| state.continue_from(item + 1));
        if let Some(hosts) = self.plan.steps[step].each_host.as_ref().filter(|_| item.is_some()) {
            state.rollout.host_began(hosts);
        }
        if let Some(item) = item {
            self.advance_host(item, step, HostStep::Open, None);
        }
        self.note_work(step);
    }

    /// Handles a host that never got an execution.
    pub(super) fn host_skipped(&mut self, step: usize, item: u32, reason: &SkipReason) {
        self.note_reach(step, Some(reason));
        self.advance_host(item, step, HostStep::Ended(Status::Skipped), Some(reason));
        let Some(state) = self.steps.get_mut(step).asserted("the step is in the plan") else { return };
        state.continue_from(item + 1);
        if matches!(reason, SkipReason::RunStopped { .. }) {
            state.unsuccessful.get_or_insert(Status::Cancelled);
        }
    }

    pub(super) fn note_failure(&mut self, step: usize, open: &Execution, end: &Event) {
        if self.first_failure.is_some() || self.allows_failure(step) {
            return;
        }
        let item = open
            .host()
            .or(open.options().rollout_host.as_ref())
            .map(ToString::to_string)
            .or_else(|| Some(item_label(&self.item_of(open.occurrence)?)));
        let item = item.map(|item| first_line(&item, ITEM_BYTES_MAX) + ": ").unwrap_or_default();
        let error = item + &first_line(&error_in(end), ERROR_BYTES_MAX);
        self.first_failure = Some((super::moves::position(step), error.into()));
        self.error_line = error_line_in(end);
    }

    pub(super) fn ended(
        &mut self,
        step: usize,
        item: Option<u32>,
        execution: ExecutionId,
        status: Status,
        result: Option<&Sealed>,
    ) {
        self.to_stop.remove(&execution);
        self.calls.remove(&execution);
        if let Some(waits) = &mut self.waits {
            waits.received.remove(&super::moves::position(step));
        }
        let Some((state, planned)) =
            self.steps.get_mut(step).zip(self.plan.steps.get(step)).asserted("the step is in the plan")
        else {
            return;
        };
        state.is_decided = true;
        state.open.remove(&execution);
        if let Some(result) = result.filter(|_| planned.is_read || self.is_called || self.is_awaited) {
            state.add_result(item.unwrap_or(0), result);
        }
        state.rollout.failures += u32::from(status.is_failure() && planned.each_host.is_some());
        match item {
            None => state.status = Some(status),
            Some(_) if status.is_failure() && !Bug::ForgottenItemFailure.is_planted() => {
                state.unsuccessful = Some(Status::Failed);
            }
            Some(_) if status == Status::Cancelled => drop(state.unsuccessful.get_or_insert(status)),
            Some(_) => {}
        }
    }

    /// Ends the matrix steps that have no open item and start no further one.
    pub(super) fn end_matrices(&mut self) {
        for position in 0..self.steps.len() {
            let state = &self.steps[position];
            let is_idle = state.matrix.is_some() && state.open.is_empty();
            if is_idle && !self.has_items_to_start(state, &self.plan.steps[position]) {
                let state = &mut self.steps[position];
                let is_cut_short = self.hosts.is_none() && Some(state.next_item) < state.items;
                let otherwise = if is_cut_short { Status::Cancelled } else { Status::Succeeded };
                state.status = Some(state.unsuccessful.unwrap_or(otherwise));
                state.matrix = None;
                state.measure_values();
                state.kept_items.clear();
            }
        }
    }

    /// Takes over what the run had achieved before it was retried.
    pub(super) fn keep(&mut self, kept: &[KeptStep], from: Option<RetryFrom>) {
        self.forced = from.filter(|from| from.is_forced).map(|from| from.step);
        for step in kept {
            let Some(state) = self.steps.get_mut(usize::from(step.step)) else { continue };
            if step.status.is_some() && self.plan.steps[usize::from(step.step)].is_by_host() {
                continue;
            }
            state.is_decided = step.status.is_some();
            state.status = step.status;
            state.skip_cause = step.skip_cause;
            if step.step == 0 && self.plan.has_workspace() {
                self.workspace_host = step.hosts.first().cloned();
            }
            state.rollout.kept_hosts.clone_from(&step.hosts);
            state.kept_calls.extend(step.calls.iter().map(|(item, call)| (*item, Arc::new(call.clone()))));
            state.kept_matrix = step.matrix;
            state.retry_items.extend(step.retry_items.iter().cloned());
            state.items = step.items.filter(|_| state.is_decided);
            if !Bug::RepeatedItem.is_planted() {
                state.kept_items = step.succeeded.iter().copied().collect();
            }
            for (item, result) in step.item_results() {
                state.add_result(*item, result);
            }
            if let Some(count) = self.plan.steps[usize::from(step.step)].step.options.split {
                state.keep_split(step, count);
            }
        }

        if let Some((rollout, (first, _))) = KeptRollout::of_steps(kept).zip(self.plan.rollout()) {
            self.hosts = Some(Box::new(HostProgress::resumed(&self.plan, &rollout)));
            self.steps.iter_mut().for_each(|state| state.kept_items.clear());
            self.steps[first].rollout.kept_hosts = rollout.hosts;
        }
    }
}

impl StepState {
    fn measure_values(&mut self) {
        let values =
            self.matrix.iter().flat_map(|matrix| matrix.all_values()).chain(self.retry_items.values());
        self.value_bytes = values.map(|value| VALUE_BYTES + value.size()).sum();
    }

    fn continue_from(&mut self, item: u32) {
        self.next_item = (item..u32::MAX).find(|item| !self.kept_items.contains(item)).unwrap_or(item);
    }

    fn add_result(&mut self, item: u32, result: &Sealed) {
        self.result_bytes += result.open().map_or(0, |bytes| bytes.len() as u64);
        if self.has_too_long_results() {
            self.results = Counted::default();
        } else {
            self.results.insert(item, result.clone());
        }
    }

    pub(super) fn has_too_long_results(&self) -> bool {
        self.result_bytes > STEP_RESULTS_BYTES_MAX as u64
    }
}
