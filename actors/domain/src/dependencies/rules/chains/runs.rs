//! How ended executions update runs and determine the following steps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::planted::Bug;
use escapement_schedule::trigger::AfterCondition;
use serde::{Deserialize, Serialize};

use super::Chains;
use super::condition::{Unmet, verdict};
use crate::executions::state::{Execution, Occurrence, Status};
use crate::messages::event::{EndedStep, RunEvent, RunOrigin, SkipReason};
use crate::starts::counting::{Predecessor, RunRole};
use crate::starts::rules::business_dates::dated_time;
use crate::state::accounts::{RUN_BYTES, VALUE_BYTES, size_of_value};
use crate::state::assertions::Asserted as _;
use crate::state::footprint::Tally;
use crate::tasks::scheduling_rules::After;
use crate::tasks::sealed::Sealed;

/// A run with open or undecided steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub(crate) tenant: TenantId,
    /// The task whose execution began it.
    pub(crate) begun_by: TaskId,
    pub(crate) round: u32,
    cancelled: bool,
    /// The correlation ID of all of its executions.
    pub(crate) correlation_id: Arc<str>,
    /// The run's open executions that were started or reopened after its first step ended.
    pub(crate) open: BTreeSet<ExecutionId>,
    /// The steps that have been decided.
    pub(crate) steps: BTreeMap<TaskId, RunStep>,
    /// The outcomes that triggered its first execution.
    causes: BTreeMap<TaskId, StepOutcome>,
    /// How it began, from the end of its first execution on.
    #[serde(with = "Since::<19>")]
    pub(crate) origin: Option<RunOrigin>,
    /// Who has retried it, and who has asked for its steps that have ended.
    #[serde(with = "Since::<19>")]
    pub(crate) requesters: BTreeSet<Arc<str>>,
    /// What it counts in its tenant's account.
    #[serde(skip)]
    pub(crate) counted_bytes: usize,
}

footprint! {
    Run, 208 {
        tenant: tenant;
        heap: correlation_id, open, steps, causes, requesters;
        flat: begun_by, round, cancelled, origin, counted_bytes;
    }
}

/// One task of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunStep {
    pub(crate) execution: ExecutionId,
    pub(crate) end: Option<StepOutcome>,
}

footprint! {
    RunStep, 64 {
        heap: end;
        flat: execution;
    }
}

/// The outcome of an execution that other tasks may depend on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepOutcome {
    /// The execution, or the one that it would have been.
    pub execution: ExecutionId,
    /// How it ended.
    pub status: Status,
    /// The step's result as JSON text.
    pub result: Option<Sealed>,
}

footprint! {
    StepOutcome, 48 {
        heap: result;
        flat: execution, status;
    }
}

/// A step that is to be started or skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DueStep {
    pub(crate) tenant: TenantId,
    /// Why it is skipped, if its condition cannot be met.
    pub(crate) unmet: Option<SkipReason>,
    /// The step's correlation ID.
    pub(crate) correlation_id: Arc<str>,
    /// The outcomes that triggered it, from tasks whose runs it does not belong to.
    pub(crate) causes: BTreeMap<TaskId, StepOutcome>,
    /// Who caused those outcomes.
    #[serde(with = "Since::<23>")]
    pub(crate) requesters: BTreeSet<Arc<str>>,
    /// What it inherits from the last of those outcomes, if its `after` is in a list of triggers.
    #[serde(with = "Since::<26>")]
    pub(crate) role: Option<RunRole>,
}

footprint! {
    DueStep, 112 {
        tenant: tenant;
        heap: unmet, correlation_id, causes, requesters;
        flat: role;
    }
}

/// The record that ends or skips an execution.
#[derive(Clone, Copy)]
pub(crate) struct EndRecord {
    pub(crate) sequence: u64,
    /// Whether its format lets a join inherit the requesters of the run.
    pub(crate) passes_requesters: bool,
}

/// An execution's outcome with the context that its successors need.
struct OutcomeContext<'a> {
    tenant: TenantId,
    task: TaskId,
    end: &'a StepOutcome,
    /// The sequence of its record.
    sequence: u64,
    correlation_id: &'a Arc<str>,
    requesters: &'a BTreeSet<Arc<str>>,
    origin: Option<RunOrigin>,
}

impl OutcomeContext<'_> {
    /// The role of a run that follows it through an `after` in a list of triggers.
    fn passed_role(&self) -> RunRole {
        let role = self.origin.map(|origin| origin.role).unwrap_or_default();
        let scheduled_at = self.end.execution.scheduled_at();
        let own = Predecessor {
            scheduled_at,
            unmoved_at: self.origin.map_or(scheduled_at, |it| dated_time(it.occurrence, scheduled_at)),
            is_backfill: self.origin.is_some_and(|origin| origin.backfill().is_some()),
        };
        RunRole { dates: role.dates, predecessor: role.predecessor.or(Some(own)), ..RunRole::default() }
    }
}

impl Run {
    fn new(tenant: TenantId, begun_by: TaskId, correlation_id: Arc<str>) -> Self {
        Self {
            tenant,
            begun_by,
            round: 0,
            cancelled: false,
            correlation_id,
            open: BTreeSet::new(),
            steps: BTreeMap::new(),
            causes: BTreeMap::new(),
            origin: None,
            requesters: BTreeSet::new(),
            counted_bytes: 0,
        }
    }

    /// Must follow every change of its steps.
    pub(crate) fn recount(&mut self, held: &mut Tally) {
        let ends = self.steps.values().filter_map(|step| step.end.as_ref()).chain(self.causes.values());
        let bytes =
            RUN_BYTES + ends.map(|end| VALUE_BYTES + size_of_value(end.result.as_ref())).sum::<usize>();
        held.replace(self.tenant, std::mem::replace(&mut self.counted_bytes, bytes), bytes);
    }

    /// How a step of it ended, if it did.
    #[must_use]
    pub fn end_of(&self, task: TaskId) -> Option<&StepOutcome> {
        self.steps.get(&task)?.end.as_ref()
    }

    /// The tasks whose steps have been decided.
    pub fn tasks(&self) -> impl Iterator<Item = TaskId> {
        self.steps.keys().copied()
    }

    /// The outcomes that triggered its first execution.
    pub fn causes(&self) -> impl Iterator<Item = (TaskId, &StepOutcome)> {
        self.causes.iter().map(|(task, end)| (*task, end))
    }

    /// The decision for a step: `None` if undecided, `Some(None)` if it starts, `Some(Some(why))` if it is
    /// skipped.
    fn verdict(&self, after: &After) -> Option<Option<SkipReason>> {
        let ends = after.tasks.iter().map(|task| (*task, self.end_of(*task).map(|end| end.status)));
        Some(verdict(after.condition, ends)?.map(|unmet| match unmet {
            Unmet::Unsuccessful { step: task, status } => SkipReason::Unsuccessful { task, status },
            Unmet::NoneFailed => SkipReason::NoneFailed,
        }))
    }
}

impl StepOutcome {
    /// The outcome as JSON text.
    pub(crate) fn to_json(&self) -> String {
        let result = self.result.as_ref().and_then(Sealed::text);
        let execution = self.execution;
        let status = self.status.name();
        let result = result.unwrap_or("null");
        format!(r#"{{"execution_id":"{execution}","status":"{status}","result":{result}}}"#)
    }
}

impl Chains {
    /// Replaces a task's dependencies. Outcomes and due steps that it no longer waits for are dropped.
    pub(crate) fn link(&mut self, tenant: TenantId, task: TaskId, after: Option<(&Arc<After>, bool)>) {
        if after.is_none() && self.graph.after(tenant, task).is_none() {
            return;
        }
        self.graph.link(tenant, task, after);
        match after {
            Some((after, is_by_date)) => {
                if let Some(uncounted) = self.uncounted.get_mut(&(tenant, task)) {
                    uncounted.retain(|awaited, _| after.tasks.contains(awaited) && !is_by_date);
                }
            }
            None => {
                self.uncounted.remove(&(tenant, task));
                self.join_requesters.remove(&(tenant, task));
                let obsolete: Vec<_> = self.due.keys().filter(|(_, of)| *of == task).copied().collect();
                for key in obsolete {
                    self.due.remove(&key);
                    self.settle(key.0);
                }
            }
        }
    }

    /// An execution was opened.
    pub(crate) fn began(&mut self, execution: &Execution) {
        let id = execution.id;
        let task = execution.task;
        let occurrence = execution.occurrence;
        let due = match occurrence {
            Occurrence::After { .. } | Occurrence::Joined { .. } => self.due.remove(&(occurrence, task)),
            _ => None,
        };
        if let (Occurrence::Joined { .. }, Some(due)) = (occurrence, due) {
            let DueStep { causes, requesters, correlation_id, .. } = due;
            let run = Run { causes, requesters, ..Run::new(execution.tenant, task, correlation_id) };
            if let Some(replaced) = self.runs.insert(id, run) {
                self.held.remove(replaced.tenant, replaced.counted_bytes);
            }
        }
        let Some(run) = self.runs.get_mut(&execution.run()) else { return };
        run.open.insert(id);
        run.steps.insert(task, RunStep { execution: id, end: None });
        run.recount(&mut self.held);
    }

    /// The run of an execution, which is created when its first execution ends.
    pub(crate) fn run_of(&mut self, open: &Execution) -> &mut Run {
        self.runs.entry(open.run()).or_insert_with(|| Run::new(open.tenant, open.task, open.correlation()))
    }

    /// Handles the end of an execution.
    pub(crate) fn ended(
        &mut self,
        open: &Execution,
        origin: Option<RunOrigin>,
        status: Status,
        result: Option<&Sealed>,
        record: EndRecord,
    ) {
        let tenant = open.tenant;
        let task = open.task;
        let id = open.run();
        let awaited = self.graph.is_awaited(tenant, task);
        let run = self.run_of(open);
        run.open.remove(&open.id);
        let end = StepOutcome { execution: open.id, status, result: result.filter(|_| awaited).cloned() };
        run.steps.insert(task, RunStep { execution: open.id, end: Some(end.clone()) });
        self.set_origin(id, origin);
        self.report(id, task, &end, record);
    }

    fn set_origin(&mut self, id: ExecutionId, origin: Option<RunOrigin>) {
        let Some((run, origin)) = self.runs.get_mut(&id).zip(origin) else { return };
        run.origin = Some(origin);
        self.backfilled.extend(origin.backfill().map(|backfill| (backfill, id)));
    }

    /// Handles a skipped step. For successors it counts as ended, neither succeeded nor failed.
    pub(crate) fn skipped(
        &mut self,
        task: TaskId,
        execution: ExecutionId,
        occurrence: Occurrence,
        record: EndRecord,
    ) {
        if !matches!(occurrence, Occurrence::After { .. } | Occurrence::Joined { .. }) {
            return;
        }
        self.due.remove(&(occurrence, task));
        let Occurrence::After { run: id, .. } = occurrence else { return };
        let Some(run) = self.runs.get_mut(&id) else { return };
        let end = StepOutcome { execution, status: Status::Skipped, result: None };
        run.steps.insert(task, RunStep { execution, end: Some(end.clone()) });
        self.report(id, task, &end, record);
    }

    /// Marks the steps that an outcome determines as due, and removes the run if nothing remains.
    fn report(&mut self, id: ExecutionId, task: TaskId, end: &StepOutcome, record: EndRecord) {
        let Some(run) = self.runs.get_mut(&id).asserted("an outcome is reported to an open run") else {
            return;
        };
        run.recount(&mut self.held);
        let tenant = run.tenant;
        let correlation_id = run.correlation_id.clone();
        let requesters = if record.passes_requesters { run.requesters.clone() } else { BTreeSet::new() };
        let report = OutcomeContext {
            tenant,
            task,
            end,
            sequence: record.sequence,
            correlation_id: &correlation_id,
            requesters: &requesters,
            origin: run.origin,
        };
        let followers = Vec::from_iter(
            self.graph.successors(tenant, task).filter(|it| !self.graph.joins_by_date(tenant, *it)),
        );
        for follower in followers {
            if self.graph.joins(tenant, follower) {
                self.count(follower, &report);
            } else {
                self.evaluate_step(id, follower);
            }
        }
        self.settle(Occurrence::After { run: id, round: 0 });
    }

    /// Marks an undecided step as due if its condition can now be evaluated.
    fn evaluate_step(&mut self, id: ExecutionId, task: TaskId) {
        let Some(run) = self.runs.get(&id).asserted("only an open run has steps to evaluate") else { return };
        let tenant = run.tenant;
        let forgotten = Bug::ForgottenStep.is_planted() && task.0.is_multiple_of(4);
        let decided = run.cancelled || run.steps.contains_key(&task) || forgotten;
        if decided || !self.graph.is_member(tenant, run.begun_by, task) {
            return;
        }
        let Some(unmet) = self.graph.after(tenant, task).and_then(|after| run.verdict(after)) else { return };
        let correlation_id = run.correlation_id.clone();
        let due = DueStep {
            tenant,
            unmet,
            correlation_id,
            causes: BTreeMap::new(),
            requesters: BTreeSet::new(),
            role: None,
        };
        let key = (Occurrence::After { run: id, round: run.round }, task);
        // A step that is already due keeps its decision.
        if !self.due.contains_key(&key) {
            self.due.insert(key, due);
        }
    }

    /// Counts an end for a task that waits for several chains, or has `after` in a list of triggers.
    fn count(&mut self, task: TaskId, report: &OutcomeContext<'_>) {
        let key = (report.tenant, task);
        let Some(after) = self.graph.after(report.tenant, task).asserted("a successor has predecessors")
        else {
            return;
        };
        if after.is_listed && Bug::IgnoredListedAfter.is_planted() {
            return;
        }
        let causes = if after.condition == AfterCondition::AnyFailed {
            if !report.end.status.is_failure() {
                return;
            }
            BTreeMap::from([(report.task, report.end.clone())])
        } else {
            let succeeded = after.condition == AfterCondition::AllSucceeded;
            let counted = |end: &StepOutcome| !succeeded || end.status == Status::Succeeded;
            let uncounted = self.uncounted.entry(key).or_default();
            uncounted.insert(report.task, report.end.clone());
            if !after.tasks.iter().all(|task| uncounted.get(task).is_some_and(counted)) {
                if !report.requesters.is_empty() {
                    self.join_requesters.entry(key).or_default().extend(report.requesters.iter().cloned());
                }
                return;
            }
            self.uncounted.remove(&key).unwrap_or_default()
        };
        let correlation_id = report.correlation_id.clone();
        let mut requesters = self.join_requesters.remove(&key).unwrap_or_default();
        requesters.extend(report.requesters.iter().cloned());
        let role = after.is_listed.then(|| report.passed_role());
        let due = DueStep { tenant: report.tenant, unmet: None, correlation_id, causes, requesters, role };
        self.due.insert((Occurrence::Joined { end: report.sequence }, task), due);
    }

    /// Makes a join due for a date.
    pub(crate) fn make_due(
        &mut self,
        (tenant, task): (TenantId, TaskId),
        occurrence: Occurrence,
        causes: BTreeMap<TaskId, StepOutcome>,
        requesters: BTreeSet<Arc<str>>,
    ) {
        let latest = causes.values().map(|cause| cause.execution).max();
        let correlation_id = latest.map(|id| id.to_string().into()).unwrap_or_default();
        let due = DueStep { tenant, unmet: None, correlation_id, causes, requesters, role: None };
        self.due.insert((occurrence, task), due);
    }

    /// Applies a manual action on a run. `open` is the run's first execution, if it is open.
    pub(crate) fn decided(&mut self, tenant: TenantId, run_event: &RunEvent, open: Option<&Execution>) {
        match run_event {
            RunEvent::RunCancelled { task, run: id } => {
                let fresh = || Run::new(tenant, *task, open.map(Execution::correlation).unwrap_or_default());
                let run = self.runs.entry(*id).or_insert_with(fresh);
                run.cancelled = true;
                run.recount(&mut self.held);
                run.open.extend(open.map(|open| open.id));
                self.forget_due(*id);
                self.settle(Occurrence::After { run: *id, round: 0 });
            }
            RunEvent::RunTakenUp {
                task,
                run: id,
                round,
                correlation_id,
                recalled,
                dropped,
                reopened,
                origin,
                requesters,
                ..
            } => {
                let run =
                    self.runs.entry(*id).or_insert_with(|| Run::new(tenant, *task, correlation_id.clone()));
                run.round = *round;
                run.cancelled = false;
                run.requesters.extend(requesters.iter().cloned());
                for EndedStep { task, execution, status, result } in recalled {
                    let execution = *execution;
                    let status = *status;
                    let result = result.clone();
                    let end = Some(StepOutcome { execution, status, result });
                    run.steps.insert(*task, RunStep { execution, end });
                }
                run.steps.retain(|task, _| !dropped.contains(task));
                for (task, execution) in reopened {
                    run.steps.insert(*task, RunStep { execution: *execution, end: None });
                }
                run.recount(&mut self.held);
                self.set_origin(*id, origin.as_deref().copied());
                self.forget_due(*id);
                for member in self.graph.members(tenant, *task) {
                    self.evaluate_step(*id, member);
                }
                if reopened.is_empty() {
                    self.settle(Occurrence::After { run: *id, round: 0 });
                }
            }
        }
    }

    fn due_of(&self, run: ExecutionId) -> impl Iterator<Item = &(Occurrence, TaskId)> {
        let first = (Occurrence::After { run, round: 0 }, TaskId(0));
        let last = (Occurrence::After { run, round: u32::MAX }, TaskId(u128::MAX));
        self.due.range(first..=last).map(|(key, _)| key)
    }

    fn forget_due(&mut self, run: ExecutionId) {
        let due: Vec<_> = self.due_of(run).copied().collect();
        for key in due {
            self.due.remove(&key);
        }
    }

    /// Removes the run of an occurrence if it has no open or undecided steps.
    fn settle(&mut self, occurrence: Occurrence) {
        let Occurrence::After { run: id, .. } = occurrence else { return };
        let over = self.runs.get(&id).is_some_and(|run| run.open.is_empty());
        if over
            && self.due_of(id).next().is_none()
            && let Some(run) = self.runs.remove(&id)
        {
            self.held.remove(run.tenant, run.counted_bytes);
            let backfill = run.origin.and_then(|origin| origin.backfill());
            backfill.into_iter().for_each(|backfill| _ = self.backfilled.remove(&(backfill, id)));
        }
    }
}
