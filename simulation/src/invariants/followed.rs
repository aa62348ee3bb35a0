//! A dependent step runs only if its condition holds, once per round of a run. A step whose condition is
//! decided runs or is skipped. It has the scheduled time of its run, and only a forced retry overrides its
//! condition.
//!
//! The conditions are recomputed from the definitions and the recorded outcomes. Steps whose chain changed
//! during the run are checked only for duplicates, and tasks in several chains not at all: the records do not
//! show which outcomes they counted.
//!
//! A task with `after` in a list of triggers is a step of no run. It starts, or is skipped, for each fitting end of its predecessor.
//! Its values have the time of a run of that predecessor.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::{Occurrence, Status};
use escapement_domain::messages::event::{Event, RunEvent, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::counting::RunRole;
use escapement_schedule::trigger::{AfterCondition, Trigger};

use super::run_origins::RunOrigins;
use super::task_history::TaskHistories;
use crate::evidence::Evidence;

/// A task's upstream tasks and condition, and the log index since which they apply.
struct Link {
    awaited: Option<(Vec<TaskId>, AfterCondition)>,
    since: u64,
}

/// A run, as derived from the records.
struct Run {
    tenant: TenantId,
    begun_by: TaskId,
    since: u64,
    cancelled: bool,
    /// The outcome of each step, or `None` while it is unfinished.
    steps: BTreeMap<TaskId, Option<Status>>,
}

/// An `after` with one task in a list of triggers.
struct ListedLink {
    awaited: TaskId,
    condition: AfterCondition,
    /// The successes and failures that it has yet to follow.
    owed: usize,
}

#[derive(Default)]
struct ChainModel {
    listed: BTreeMap<(TenantId, TaskId), ListedLink>,
    /// The times that the runs of each task can pass on.
    passed_times: BTreeSet<(TaskId, Timestamp)>,
    links: BTreeMap<(TenantId, TaskId), Link>,
    runs: BTreeMap<ExecutionId, Run>,
    executions: BTreeMap<ExecutionId, (TaskId, ExecutionId)>,
    decided: BTreeSet<(ExecutionId, u32, TaskId)>,
    origins: RunOrigins,
    /// Steps that were skipped by their condition, and have not been forced.
    unmet: BTreeSet<ExecutionId>,
    found: Vec<String>,
}

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut model = ChainModel::default();
    for record in evidence.records.iter().filter(|record| !record.event.is_of_step()) {
        model.check_time_and_force(record);
        model.check_passed_time(record);
        model.read_listed(record);
        model.read(record);
    }
    model.check_undecided();
    model.found
}

impl ChainModel {
    fn check_time_and_force(&mut self, record: &Record) {
        let event = &record.event;
        if let Event::TaskScheduled { execution, occurrence, scheduled_at, .. }
        | Event::TaskSkipped { execution, occurrence, scheduled_at, .. } = event
            && let Some(expected) = self.origins.scheduled_at(*occurrence)
            && *scheduled_at != expected.min(record.header.at)
        {
            self.found
                .push(format!("step {execution} is scheduled at {scheduled_at}, its run at {expected}"));
        }
        match event {
            Event::TaskSkipped {
                execution,
                reason: SkipReason::Unsuccessful { .. } | SkipReason::NoneFailed,
                ..
            } if self.origins.is_supported() => drop(self.unmet.insert(*execution)),
            Event::Chain(RunEvent::RunTakenUp { forced: Some(forced), .. })
                if forced.by == record.header.actor =>
            {
                self.unmet.remove(&forced.execution);
            }
            Event::TaskReopened { execution, .. } if self.unmet.contains(execution) => {
                self.found.push(format!("step {execution} was retried against its condition without force"));
            }
            _ => {}
        }
        self.origins.follow(event);
    }

    fn check_passed_time(&mut self, record: &Record) {
        let (Event::TaskScheduled { task, execution, occurrence, binding, .. }
        | Event::TaskSkipped { task, execution, occurrence, binding, .. }) = &record.event
        else {
            return;
        };
        let inherited = RunRole::of(binding.as_deref()).predecessor.map(|it| it.scheduled_at);
        if let Some(link) = self.listed.get(&(record.header.tenant, *task))
            && matches!(occurrence, Occurrence::Joined { .. })
            && !inherited.is_some_and(|at| self.passed_times.contains(&(link.awaited, at)))
        {
            self.found
                .push(format!("{execution} has the time {inherited:?}, which no run of its predecessor has"));
        }
        self.passed_times.insert((*task, execution.scheduled_at()));
        self.passed_times.extend(inherited.map(|at| (*task, at)));
    }

    fn read_listed(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        match &record.event {
            Event::TaskCreated { task, rules, .. } | Event::TaskUpdated { task, rules, .. } => {
                self.listed.remove(&(tenant, *task));
                if let Some(after) = rules.after.as_ref().filter(|after| after.is_listed)
                    && let [awaited] = after.tasks[..]
                {
                    self.listed
                        .insert((tenant, *task), ListedLink { awaited, condition: after.condition, owed: 0 });
                }
            }
            Event::TaskDeleted { task, .. } => drop(self.listed.remove(&(tenant, *task))),
            Event::TaskCompleted { task, .. } | Event::TaskFailed { task, .. } => {
                let unmet = match record.event {
                    Event::TaskCompleted { .. } => AfterCondition::AnyFailed,
                    _ => AfterCondition::AllSucceeded,
                };
                for ((owner, _), link) in &mut self.listed {
                    link.owed +=
                        usize::from((*owner, link.awaited) == (tenant, *task) && link.condition != unmet);
                }
            }
            Event::TaskScheduled { task, occurrence, .. } | Event::TaskSkipped { task, occurrence, .. } => {
                let Some(link) = self.listed.get_mut(&(tenant, *task)) else { return };
                match occurrence {
                    // Other ends, such as timeouts, can start it too.
                    Occurrence::Joined { .. } => link.owed = link.owed.saturating_sub(1),
                    Occurrence::After { run, .. } => {
                        self.found
                            .push(format!("task {task} has a list of triggers, but is a step of run {run}"));
                    }
                    _ => {}
                }
            }
            _ => {}
        }
    }

    fn read(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        let index = record.header.log_index;
        match &record.event {
            Event::TaskCreated { task, definition, .. } | Event::TaskUpdated { task, definition, .. } => {
                let trigger = definition.open_definition().ok().map(|definition| definition.trigger);
                let awaited = match trigger {
                    Some(Trigger::After { tasks, condition }) => Some((tasks, condition)),
                    _ => None,
                };
                self.links.insert((tenant, *task), Link { awaited, since: index });
            }
            Event::TaskDeleted { task, .. } => drop(self.links.remove(&(tenant, *task))),
            Event::TaskScheduled { task, execution, occurrence, .. } => {
                self.begin(record, *task, *execution, *occurrence, None);
                self.end(*execution, None);
            }
            Event::TaskSkipped {
                task,
                execution,
                occurrence: occurrence @ Occurrence::After { .. },
                reason,
                ..
            } => {
                self.begin(record, *task, *execution, *occurrence, Some(reason));
                self.end(*execution, Some(Status::Skipped));
            }
            Event::TaskCompleted { execution, .. } => self.end(*execution, Some(Status::Succeeded)),
            Event::TaskFailed { execution, .. } => self.end(*execution, Some(Status::Failed)),
            Event::TaskTimedOut { execution, .. } => self.end(*execution, Some(Status::TimedOut)),
            Event::TaskCancelled { execution, .. } => self.end(*execution, Some(Status::Cancelled)),
            Event::TaskLost { execution, .. } => self.end(*execution, Some(Status::Lost)),
            Event::TaskReopened { execution, .. } => self.end(*execution, None),
            Event::Chain(RunEvent::RunCancelled { run, .. }) => {
                if let Some(run) = self.runs.get_mut(run) {
                    run.cancelled = true;
                }
            }
            Event::Chain(RunEvent::RunTakenUp { run, dropped, .. }) => {
                if let Some(run) = self.runs.get_mut(run) {
                    run.cancelled = false;
                    run.steps.retain(|task, _| !dropped.contains(task));
                }
            }
            _ => {}
        }
    }

    /// Handles a new or skipped execution.
    fn begin(
        &mut self,
        record: &Record,
        task: TaskId,
        execution: ExecutionId,
        occurrence: Occurrence,
        skipped: Option<&SkipReason>,
    ) {
        let tenant = record.header.tenant;
        let since = record.header.log_index;
        let id = occurrence.run_of(execution);
        self.executions.insert(execution, (task, id));
        if let Occurrence::After { round, .. } = occurrence {
            if !self.decided.insert((id, round, task)) {
                self.found.push(format!("step {task} was decided twice in round {round} of run {id}"));
            }
            if self.decision(tenant, id, task).is_some_and(|decision| !decision.allows(skipped)) {
                let what = if skipped.is_some() { "was skipped" } else { "ran" };
                self.found.push(format!("step {task} {what} in run {id}, contrary to its condition"));
            }
        }
        self.runs.entry(id).or_insert(Run {
            tenant,
            begun_by: task,
            since,
            cancelled: false,
            steps: BTreeMap::new(),
        });
    }

    fn end(&mut self, execution: ExecutionId, status: Option<Status>) {
        let Some((task, run)) = self.executions.get(&execution) else { return };
        if let Some(run) = self.runs.get_mut(run) {
            run.steps.insert(*task, status);
        }
    }

    /// The expected decision for a step, or `None` if its chain changed since the run began.
    fn decision(&self, tenant: TenantId, id: ExecutionId, task: TaskId) -> Option<StepDecision> {
        let run = self.runs.get(&id)?;
        let (awaited, condition) = self.links.get(&(tenant, task))?.awaited.as_ref()?;
        (self.root(tenant, task, run.since)? == run.begun_by).then_some(())?;
        let ends = || awaited.iter().map(|task| run.steps.get(task).copied().flatten());
        let ended = ends().flatten();
        let open = ends().any(|end| end.is_none());
        let mut others = 0;
        let mut failures = 0;
        for status in ended {
            others += usize::from(status != Status::Succeeded);
            failures += usize::from(status.is_failure());
        }
        Some(match condition {
            AfterCondition::AllSucceeded if others > 0 => StepDecision::Skip,
            AfterCondition::AnyFailed if failures > 0 => StepDecision::Run,
            _ if open => StepDecision::Wait,
            AfterCondition::AnyFailed => StepDecision::Skip,
            AfterCondition::AllSucceeded | AfterCondition::AllDone => StepDecision::Run,
        })
    }

    /// The root task of a task's chain, unless a link on the path changed since a log index.
    fn root(&self, tenant: TenantId, task: TaskId, since: u64) -> Option<TaskId> {
        let link = self.links.get(&(tenant, task)).filter(|link| link.since < since)?;
        let Some((awaited, _)) = &link.awaited else { return Some(task) };
        let roots: Option<BTreeSet<TaskId>> =
            awaited.iter().map(|task| self.root(tenant, *task, since)).collect();
        let roots = roots?;
        Some(if roots.len() == 1 { *roots.first()? } else { task })
    }

    /// At the end, no step may be left undecided.
    fn check_undecided(&mut self) {
        let mut missing = Vec::new();
        for (id, run) in self.runs.iter().filter(|(_, run)| !run.cancelled) {
            let steps = self.links.range((run.tenant, TaskId(0))..=(run.tenant, TaskId(u128::MAX)));
            for ((tenant, task), _) in steps.filter(|((_, task), _)| !run.steps.contains_key(task)) {
                if matches!(self.decision(*tenant, *id, *task), Some(StepDecision::Run | StepDecision::Skip))
                {
                    missing.push(format!("step {task} of run {id} was never decided"));
                }
            }
        }
        for ((_, task), link) in self.listed.iter().filter(|(_, link)| link.owed > 0) {
            missing.push(format!("task {task} has not followed {} ends of task {}", link.owed, link.awaited));
        }
        self.found.extend(missing);
    }
}

/// The expected decision for a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StepDecision {
    Run,
    Skip,
    Wait,
}

impl StepDecision {
    /// Whether this decision allows the step to run or be skipped for this reason. A step that should run may
    /// still be skipped for a pause or an overlap.
    fn allows(self, skipped: Option<&SkipReason>) -> bool {
        match skipped {
            None => self == Self::Run,
            Some(SkipReason::Unsuccessful { .. } | SkipReason::NoneFailed) => self == Self::Skip,
            Some(_) => self == Self::Run,
        }
    }
}
