//! A run of a workflow as the manual describes it: the status of each step, what a step must do next, and what a
//! retry keeps.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::json::Json;
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::{CancelCause, Status};
use escapement_domain::messages::event::SkipReason;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::by_name;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::{Axis, RetryFrom, Step, When};

/// One run, over all of its retries.
pub(super) struct RunModel {
    pub(super) task: TaskId,
    pub(super) version: u32,
    definition: Definition,
    pub(super) scheduled_at: Timestamp,
    /// Its current or last attempt; 0 before the first.
    pub(super) round: u32,
    pub(super) is_running: bool,
    /// Why it is being cancelled.
    pub(super) stopped: Option<CancelCause>,
    pub(super) is_deleted: bool,
    /// Who started or retried it.
    pub(super) requesters: Vec<Arc<str>>,
    forced: Option<usize>,
    pub(super) steps: Vec<StepModel>,
}

/// What counts of a step, from this round or an earlier one.
#[derive(Clone, Default)]
pub(super) struct StepModel {
    /// The status of its own execution and of its items, `None` while they are open.
    pub(super) executions: BTreeMap<Option<u32>, Option<Status>>,
    /// The number of items, once its matrix is expanded.
    pub(super) total: Option<u32>,
    /// Its last result as JSON text.
    pub(super) result: Option<String>,
    /// Whether it was skipped because the run was stopped.
    pub(super) was_stopped: bool,
    /// Whether it failed for lack of a value or an approval, which `allow_failure` does not cover.
    pub(super) lacked_inputs: bool,
    /// Its executions whose cancellation has been checked.
    pub(super) stopping: Vec<ExecutionId>,
    /// Its status at the end of the round that decided it.
    settled: Option<Status>,
    /// Whether an operator has skipped it.
    is_left_out: bool,
}

/// What must happen to an undecided step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    Wait,
    Start,
    RunStopped,
    NotApproved,
    WhenUnmet,
    OutcomeDiffers,
    IfUnmet,
    /// Its condition has no value, so it fails without an attempt.
    IfFails,
}

impl Expected {
    pub(super) fn allows(self, reason: &SkipReason) -> bool {
        matches!(
            (self, reason),
            (Self::RunStopped, SkipReason::RunStopped { .. })
                | (Self::NotApproved, SkipReason::NotApproved { .. })
                | (Self::WhenUnmet, SkipReason::NeedUnsuccessful { .. } | SkipReason::NoneFailed)
                | (Self::OutcomeDiffers, SkipReason::RunOutcome { .. })
                | (Self::IfUnmet, SkipReason::ValuesDiffer { .. })
                | (Self::IfUnmet, SkipReason::ExpressionFalse(..))
        )
    }
}

impl RunModel {
    pub(super) fn new(task: TaskId, version: u32, definition: Definition, scheduled_at: Timestamp) -> Self {
        Self {
            task,
            version,
            steps: vec![StepModel::default(); definition.action.steps().len()],
            definition,
            scheduled_at,
            round: 0,
            is_running: false,
            stopped: None,
            is_deleted: false,
            requesters: Vec::new(),
            forced: None,
        }
    }

    pub(super) fn step(&self, step: usize) -> &Step {
        &self.definition.action.steps()[step]
    }

    fn needs(&self, step: usize) -> impl Iterator<Item = usize> {
        let own = self.step(step);
        let is_needed = |other: &Step| own.needs.contains(&other.name) || own.is_finally && !other.is_finally;
        (0..step).filter(move |earlier| is_needed(self.step(*earlier)))
    }

    pub(super) fn start(&mut self, round: u32) {
        (self.round, self.is_running, self.stopped) = (round, true, None);
    }

    /// Ends the round. For a retry, a step that the stop prevented counts as cancelled, and so does a failure that
    /// its `allow_failure` does not cover.
    pub(super) fn finish(&mut self) {
        for step in 0..self.steps.len() {
            let model = &self.steps[step];
            let status = if model.was_stopped || model.lacked_inputs && self.step(step).options.allows_failure
            {
                Some(Status::Cancelled)
            } else {
                self.status(step)
            };
            self.steps[step].settled = status;
        }
        self.is_running = false;
    }

    /// Continues with another version, which has the same steps. The run keeps its values.
    pub(super) fn redefine(&mut self, version: u32, definition: Definition) {
        self.version = version;
        self.definition.action = definition.action;
    }

    pub(super) fn set_values(&mut self, values: &Sealed) {
        for (name, value) in by_name(Some(values)) {
            self.definition.parameters.entry(name).and_modify(|it| it.default = Some(value.to_string()));
        }
    }

    /// Notes an operator's skip. A step of an open run ends with its execution.
    pub(super) fn skip(&mut self, step: usize) {
        let model = &mut self.steps[step];
        model.is_left_out = true;
        if !self.is_running {
            model.settled = Some(Status::Skipped);
        }
    }

    /// Forgets the skipped steps that a retry decides again. Whether it keeps too many shows when the run succeeds.
    pub(super) fn forget_skips(&mut self, is_dropped: impl Fn(usize) -> bool) {
        for step in 0..self.steps.len() {
            let model = &self.steps[step];
            if model.settled == Some(Status::Skipped) && !model.is_left_out && is_dropped(step) {
                self.steps[step] = StepModel::default();
            }
        }
    }

    /// A skipped step that would start if it were decided now.
    pub(super) fn unfinished_step(&self) -> Option<usize> {
        (0..self.steps.len()).find(|step| {
            self.status(*step) == Some(Status::Skipped)
                && !self.steps[*step].is_left_out
                && self.expected(*step) == Expected::Start
        })
    }

    /// Whether a pointer leads into the result of a step that an operator has skipped.
    fn is_left_out(&self, pointer: &str) -> bool {
        let mut left_out = (0..self.steps.len()).filter(|step| self.steps[*step].is_left_out);
        left_out.any(|step| pointer.starts_with(&format!("/steps/{}/result", self.step(step).name)))
    }

    /// Forgets what a retry repeats: the chosen step or else the unsuccessful ones, and all that follow them.
    pub(super) fn retry(&mut self, from: Option<RetryFrom>) {
        let chosen = from.map(|from| usize::from(from.step));
        self.forced = chosen.filter(|_| from.is_some_and(|from| from.is_forced));
        // A retry that is cancelled in the queue leaves a matrix with only its succeeded items, as one that had started would.
        for model in self.steps.iter_mut().filter(|model| !model.executions.is_empty()) {
            model.settled.get_or_insert(Status::Cancelled);
        }

        for step in 0..self.steps.len() {
            let starts_over =
                chosen == Some(step) || self.needs(step).any(|need| self.steps[need].settled.is_none());
            let has_ended = matches!(self.outcome(step), Some(Status::Succeeded | Status::Skipped));
            let model = &mut self.steps[step];
            if starts_over {
                *model = StepModel::default();
            } else if chosen.is_none() && (model.settled.is_none() || !has_ended) {
                let mut executions = std::mem::take(&mut model.executions);
                executions.retain(|item, status| item.is_some() && *status == Some(Status::Succeeded));
                *model = StepModel { executions, ..StepModel::default() };
            }
        }
    }

    /// Forgets the granted approvals that a retry has dropped, and keeps the steps after them. Returns whether there are any.
    pub(super) fn ask_again(&mut self, is_dropped: impl Fn(usize) -> bool) -> bool {
        let is_granted = |step: &usize| {
            self.step(*step).approval().is_some() && self.status(*step) == Some(Status::Succeeded)
        };
        let dropped =
            Vec::from_iter((0..self.steps.len()).filter(is_granted).filter(|step| is_dropped(*step)));
        dropped.iter().for_each(|step| self.steps[*step] = StepModel::default());
        !dropped.is_empty()
    }

    pub(super) fn is_decided(&self, step: usize) -> bool {
        let model = &self.steps[step];
        model.settled.is_some() || model.total.is_some() || model.executions.contains_key(&None)
    }

    /// Whether the stop of the run applies to a step.
    pub(super) fn stops(&self, step: usize) -> bool {
        self.is_deleted || self.stopped.is_some() && !self.cleans_up(step)
    }

    pub(super) fn cleans_up(&self, step: usize) -> bool {
        let step = self.step(step);
        step.is_finally || step.when == When::Always && step.approval().is_none()
    }

    /// Whether the steps before the `finally` steps have succeeded.
    fn has_succeeded(&self) -> bool {
        let mut steps = (0..self.steps.len()).filter(|step| !self.step(*step).is_finally);
        self.stopped.is_none()
            && steps.all(|step| matches!(self.outcome(step), Some(Status::Succeeded | Status::Skipped)))
    }

    /// How a step ended, if it did.
    pub(super) fn status(&self, step: usize) -> Option<Status> {
        let model = &self.steps[step];
        if let Some(status) = model.settled.map(Some).or_else(|| model.executions.get(&None).copied()) {
            return status.map(|status| if model.is_left_out { Status::Skipped } else { status });
        }
        let items: Vec<Status> = model.executions.values().copied().collect::<Option<_>>()?;
        let is_complete = items.len() >= model.total? as usize;
        (is_complete || self.stops(step)).then(|| {
            if items.iter().any(|status| status.is_failure()) {
                Status::Failed
            } else if !is_complete || items.contains(&Status::Cancelled) {
                Status::Cancelled
            } else {
                Status::Succeeded
            }
        })
    }

    /// Its status, with an allowed failure and an operator's skip as a success.
    pub(super) fn outcome(&self, step: usize) -> Option<Status> {
        let is_allowed = |status: Status| {
            status.is_failure() && self.step(step).options.allows_failure && !self.steps[step].lacked_inputs
        };
        let has_passed = |status| is_allowed(status) || self.steps[step].is_left_out;
        self.status(step).map(|status| if has_passed(status) { Status::Succeeded } else { status })
    }

    /// `is_joined` says that a join lies on the path that has led here.
    fn lacks_approval(&self, step: usize, is_joined: bool) -> bool {
        let is_joined = is_joined || self.step(step).options.is_join;
        self.needs(step).any(|need| {
            let is_ungranted =
                self.step(need).approval().is_some() && self.status(need) != Some(Status::Succeeded);
            let is_waived =
                self.status(need) == Some(Status::Skipped) && self.expression(need) == Some(false);
            is_ungranted && !(is_joined && is_waived) || self.lacks_approval(need, is_joined)
        })
    }

    fn follows_failure(&self, step: usize) -> bool {
        self.needs(step).any(|need| {
            !matches!(self.outcome(need), Some(Status::Succeeded | Status::Skipped))
                || self.follows_failure(need)
        })
    }

    /// The value of a step's expression, which is always `PATH == 1`; `None` if the path leads nowhere.
    fn expression(&self, step: usize) -> Option<bool> {
        let Some(expression) = &self.step(step).options.expression else { return Some(true) };
        let path = expression.text().strip_suffix(" == 1")?;
        Some(self.value(&format!("/{}", path.replace('.', "/")))?.to_string() == "1")
    }

    pub(super) fn expected(&self, step: usize) -> Expected {
        let Some(needs) = self.needs(step).map(|need| self.status(need)).collect::<Option<Vec<_>>>() else {
            return Expected::Wait;
        };
        let is_finally = self.step(step).is_finally;
        let when_holds = match self.step(step).when {
            When::Succeeded if is_finally => self.has_succeeded(),
            When::Failed if is_finally => !self.has_succeeded(),
            When::Succeeded if self.step(step).options.is_join => !self.follows_failure(step),
            When::Succeeded => self.needs(step).all(|need| self.outcome(need) == Some(Status::Succeeded)),
            When::Failed => needs.iter().any(|status| status.is_failure()),
            When::Always => true,
        };
        let differs = |(pointer, value): (&String, &String)| self.value(pointer) != Json::parse(value);
        if self.stops(step) {
            Expected::RunStopped
        } else if !is_finally && self.lacks_approval(step, false) {
            Expected::NotApproved
        } else if self.forced == Some(step) {
            Expected::Start
        } else if !when_holds {
            if is_finally { Expected::OutcomeDiffers } else { Expected::WhenUnmet }
        } else if self.step(step).condition.keys().any(|pointer| self.is_left_out(pointer)) {
            Expected::IfFails
        } else if self.step(step).condition.iter().any(differs) || self.expression(step) == Some(false) {
            Expected::IfUnmet
        } else if self.expression(step).is_none() {
            Expected::IfFails
        } else {
            Expected::Start
        }
    }

    /// The number of items that a step's matrix must have.
    pub(super) fn items_of(&self, step: usize) -> Option<u32> {
        let length = |axis: &Axis| {
            let values = match axis {
                Axis::Values(text) => Json::parse(text),
                Axis::From(pointer) => self.value(pointer),
            };
            // A step with exclusions has one axis.
            let Json::List(mut values) = values? else { return None };
            let excluded = || self.step(step).options.exclude.iter().flat_map(BTreeMap::values);
            values.retain(|value| excluded().all(|other| *other != value.to_string()));
            u32::try_from(values.len()).ok()
        };
        self.step(step).matrix.values().map(length).chain(self.step(step).options.split.map(Some)).product()
    }

    /// The value at a pointer into a parameter, or into the result of a step without a matrix.
    fn value(&self, pointer: &str) -> Option<Json> {
        if let Some(name) = pointer.strip_prefix("/parameters/") {
            return Json::parse(self.definition.parameters.get(name)?.default.as_ref()?);
        }
        let (name, rest) = pointer.strip_prefix("/steps/")?.split_once("/result")?;
        let step = self.definition.action.steps().iter().position(|step| step.name == name)?;
        Json::parse(self.steps[step].result.as_ref()?)?.at(rest).cloned()
    }
}
