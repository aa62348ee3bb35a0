//! Commands on runs: start and skip due steps, cancel, and retry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::limits::{CHAIN_TASKS_MAX, RETRIED_DEFINITIONS_BYTES_MAX};

use super::Chains;
use super::due::StepKey;
use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::rules::commands::require_uncalled;
use crate::executions::state::{CancelCause, Execution, Occurrence, Status};
use crate::messages::command::{RecalledRun, RecalledStep, Reopening};
use crate::messages::event::{EndedStep, Event, ForcedStep, RunEvent, RunOrigin};
use crate::messages::response::{Accepted, Rejection};
use crate::starts::StartSource;
use crate::starts::counting::RunRole;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::state::budget::{VISIT_COST, Work};
use crate::tasks::scheduling_rules::SchedulingRules;

impl ApplyContext<'_> {
    /// Rejects dependencies on missing tasks, cycles, and chains that exceed the limits.
    pub(crate) fn check_dependencies(
        &self,
        tenant: TenantId,
        task: TaskId,
        rules: &SchedulingRules,
    ) -> Result<(), Rejection> {
        let Some(after) = &rules.after else { return Ok(()) };
        let missing = |awaited: &&TaskId| self.replica.task(tenant, **awaited).is_none() && **awaited != task;
        let tasks: Vec<TaskId> = after.tasks.iter().filter(missing).copied().collect();
        if !tasks.is_empty() {
            return Err(Rejection::MissingTasks { tasks });
        }
        self.replica.chains.graph.check(tenant, task, after)
    }

    /// Rejects deleting a task that existing or pending tasks depend on.
    pub(crate) fn check_no_dependents(&self, task: TaskId) -> Result<(), Rejection> {
        let tasks = self.replica.dependents(self.tenant, task);
        if tasks.is_empty() { Ok(()) } else { Err(Rejection::TaskAwaited { tasks }) }
    }

    /// Starts or skips the steps that are due, up to the bound.
    pub(crate) fn follow(&mut self) {
        self.follow_dates();
        self.follow_workflows();
        self.follow_chains();
        self.continue_backfills();
    }

    fn follow_chains(&mut self) {
        if !self.replica.is_metered() {
            return self.old_follow_chains();
        }
        self.take_turns(Work::Chains, self.replica.chains.due.tenants(), |step, tenant| {
            step.replica.chains.due.first_of(tenant).is_some_and(|key| step.follow_step(key))
        });
    }

    /// Starts or skips a due step. Returns whether it did.
    pub(crate) fn follow_step(&mut self, (occurrence, task): StepKey) -> bool {
        let Some(due) = self.replica.chains.due.get(&(occurrence, task)) else { return false };
        let Some(current) = self.replica.task(due.tenant, task).asserted("a deleted task has no due steps")
        else {
            return false;
        };
        self.charge(VISIT_COST * (1 + current.activity.open.len()));

        if self.replica.has_start_rules() {
            self.record_decision(due.tenant, self.decide_chained(current, occurrence, due.unmet.clone()));
        } else {
            self.old_follow_step(current.slot, occurrence, due.unmet.clone());
        }
        true
    }

    pub(crate) fn cancel_run(&mut self, id: ExecutionId) -> Result<Accepted, Rejection> {
        let first = self.replica.executions.get(&id).filter(|open| open.tenant == self.tenant);
        if first.is_some_and(|open| open.rules.is_workflow() && open.run() != id) {
            // The workflow is itself a step of a chain, which goes on.
            return self.cancel(id).map(|_| Accepted::Done);
        }
        let first = first.filter(|open| open.run() == id).cloned();
        let run = self.replica.chains.runs.get(&id).filter(|run| run.tenant == self.tenant);
        let task = match (run, &first) {
            (Some(run), _) => run.begun_by,
            (None, Some(first)) => first.task,
            (None, None) => return Err(Rejection::NoSuchRun),
        };
        let mut open: Vec<Arc<Execution>> = run
            .into_iter()
            .flat_map(|run| &run.open)
            .filter_map(|open| self.replica.executions.get(open).cloned())
            .collect();
        open.extend(first.filter(|first| open.iter().all(|other| other.id != first.id)));
        self.record(self.tenant, Event::Chain(RunEvent::RunCancelled { task, run: id }));
        for open in open {
            if let Some(event) = execution_rules::stop(&open, CancelCause::Requested) {
                self.record(self.tenant, event);
                self.continue_after(&open);
            }
        }
        Ok(Accepted::Done)
    }

    /// Retries an ended run: the first failed step on each path is reopened, and later steps are decided
    /// again. So is a step that was dropped, because reopening it would bypass its overlap policy.
    pub(crate) fn retry_run(&mut self, recalled: &RecalledRun) -> Result<Accepted, Rejection> {
        check_limit("steps of one run", recalled.steps.len(), CHAIN_TASKS_MAX)?;
        let id = recalled.run;
        if self.replica.chains.runs.contains_key(&id) || self.replica.executions.contains_key(&id) {
            return Err(Rejection::RunOpen);
        }
        self.check_recalled_run(recalled)?;
        let retried = |status: Status| status.is_failure() || status == Status::Cancelled;
        let ended = recalled.steps.iter().map(|step| &step.ended).filter(|ended| retried(ended.status));
        let unsuccessful: Vec<&Reopening> = ended.collect();
        let is_dropped =
            |ended: &&Reopening| ended.skip.as_ref().is_some_and(|skip| skip.reason.drops_work());
        let dropped = recalled.steps.iter().map(|step| &step.ended).filter(is_dropped);
        let mut dropped: Vec<TaskId> = dropped.map(|ended| ended.task).collect();
        if unsuccessful.is_empty() && dropped.is_empty() && !recalled.cancelled {
            return Err(Rejection::NothingToRetry);
        }
        let graph = &self.replica.chains.graph;
        dropped.retain(|task| graph.chained(self.tenant, *task).is_some());
        let causes = unsuccessful.iter().map(|ended| ended.task).chain(dropped.iter().copied());
        let behind = graph.followers(self.tenant, causes);
        let first = unsuccessful.into_iter().filter(|ended| !behind.contains(&ended.task));
        let first: Vec<&Reopening> =
            first.filter(|ended| self.replica.task(self.tenant, ended.task).is_some()).collect();
        if first.is_empty() && dropped.is_empty() && !recalled.cancelled {
            return Err(Rejection::NoSuchTask);
        }
        first.iter().try_for_each(|ended| require_uncalled(ended))?;
        first.iter().try_for_each(|ended| self.check_retry_unclaimed(ended))?;
        for ended in &first {
            if self.replica.has_start_rules() {
                self.check_start(self.own_task(ended.task)?, StartSource::Retry, 1)?;
            } else {
                self.require_enabled_owner(ended.task)?;
            }
        }

        self.metered(Work::ChainRetries, |step| {
            step.check_retry_cost(&first)?;
            first.iter().try_for_each(|ended| step.check_resumable(ended))?;
            step.resume_run(id, Some(recalled), &first, &dropped);
            Ok(Accepted::Done)
        })
    }

    /// One record names all steps that a retry reopens, so they cannot be left to later entries.
    fn check_retry_cost(&self, reopened: &[&Reopening]) -> Result<(), Rejection> {
        if !self.replica.supports(Capability::BoundedDecisions) {
            return Ok(());
        }
        if self.budget_left(Work::ChainRetries) == 0 {
            return Err(Rejection::Overdue { due: self.at });
        }

        let tasks = reopened.iter().filter_map(|ended| self.replica.task(self.tenant, ended.task));
        let starts = Vec::from_iter(tasks.filter(|task| task.is_read_by_starts()).map(|task| (task, 1)));
        check_limit(
            "bytes of definitions in one retry of a chain (retry its executions singly)",
            starts.iter().map(|(task, _)| task.definition.size()).sum(),
            RETRIED_DEFINITIONS_BYTES_MAX,
        )?;
        self.check_defaults(
            "JSON tokens of defaults in one retry of a chain (retry its executions singly)",
            &starts,
        )
    }

    /// Reopens an execution together with the run that it belongs to. Returns whether it belongs to one.
    pub(crate) fn reopen_in_run(&mut self, reopening: &Reopening) -> Result<bool, Rejection> {
        let id = reopening.occurrence.run_of(reopening.execution);
        let present = match (self.replica.chains.runs.get(&id), &reopening.run) {
            (Some(run), _) => run.steps.get(&reopening.task).map(|step| step.execution),
            (None, Some(recalled)) => {
                check_limit("steps of one run", recalled.steps.len(), CHAIN_TASKS_MAX)?;
                if recalled.run != id {
                    return Err(Rejection::Outdated);
                }
                self.check_recalled_run(recalled)?;
                let mut steps = recalled.steps.iter().map(|step| &step.ended);
                steps.find(|ended| ended.task == reopening.task).map(|ended| ended.execution)
            }
            (None, None) => {
                let graph = &self.replica.chains.graph;
                let alone = id == reopening.execution && !graph.is_awaited(self.tenant, reopening.task);
                return if alone { Ok(false) } else { Err(Rejection::Outdated) };
            }
        };
        let follows = matches!(reopening.occurrence, Occurrence::After { .. });
        match present {
            Some(execution) if execution != reopening.execution => Err(Rejection::Superseded { execution }),
            // The run was retried from an earlier step and will decide this one again.
            None if follows && self.replica.chains.runs.contains_key(&id) => Err(Rejection::RunOpen),
            _ if reopening
                .skip
                .as_ref()
                .is_some_and(|skip| skip.reason.is_condition() && !skip.is_forced) =>
            {
                Err(Rejection::ConditionNotMet { since: Since })
            }
            _ => {
                self.resume_run(id, reopening.run.as_deref(), &[reopening], &[]);
                Ok(true)
            }
        }
    }

    /// Rejects a run loaded from the read models if it is inconsistent or has been retried since.
    fn check_recalled_run(&self, recalled: &RecalledRun) -> Result<(), Rejection> {
        let of_run = |step: &RecalledStep| {
            let ended = &step.ended;
            ended.status.is_final()
                && ended.occurrence.run_of(ended.execution) == recalled.run
                && ended.occurrence.execution_id(ended.task, ended.scheduled_at) == ended.execution
        };
        if !recalled.steps.iter().all(of_run) {
            return Err(Rejection::NoSuchRun);
        }
        let since = |id| self.replica.reopened.get(id).is_some_and(|(index, _)| *index > recalled.as_of);
        let ends = recalled.steps.iter().map(|step| &step.ended.execution);
        if since(&recalled.run) || ends.into_iter().any(since) { Err(Rejection::Outdated) } else { Ok(()) }
    }

    /// Reopens `first`, and has the steps `again` and the unsuccessful ones after both decided again.
    fn resume_run(
        &mut self,
        id: ExecutionId,
        recalled: Option<&RecalledRun>,
        first: &[&Reopening],
        again: &[TaskId],
    ) {
        let chains = &self.replica.chains;
        let Some(retried_run) = RetriedRun::of(chains, id, recalled) else { return };
        let reopened: BTreeSet<TaskId> = first.iter().map(|ended| ended.task).collect();
        let mut behind = chains.graph.followers(self.tenant, reopened.iter().chain(again).copied());
        behind.extend(again);
        let is_forced =
            |ended: &&&Reopening| ended.skip.as_ref().is_some_and(|skip| skip.reason.is_condition());
        let forced = first.iter().find(is_forced);
        let forced =
            forced.map(|ended| Box::new(ForcedStep { execution: ended.execution, by: self.owner() }));
        let is_decided_again = |task: &TaskId| {
            let ended = retried_run.ends.get(task).copied().flatten();
            ended.is_some_and(|status| status != Status::Succeeded) && !reopened.contains(task)
        };
        let event = Event::Chain(RunEvent::RunTakenUp {
            task: retried_run.begun_by,
            run: id,
            round: retried_run.round.saturating_add(1),
            correlation_id: retried_run.correlation_id.clone(),
            recalled: retried_run.recalled.clone(),
            dropped: behind.into_iter().filter(is_decided_again).collect(),
            reopened: first.iter().map(|ended| (ended.task, ended.execution)).collect(),
            origin: retried_run
                .origin
                .filter(|_| self.replica.supports(Capability::RunOrigins))
                .map(Box::new),
            forced,
            requesters: self.replica.requesters_of_retry(self.client, recalled).into(),
        });
        self.record(self.tenant, event);
        for ended in first {
            self.record_reopened(ended);
        }
    }
}

/// The state of a run that is retried, from the replicated state or else from the read models.
struct RetriedRun {
    begun_by: TaskId,
    round: u32,
    correlation_id: Arc<str>,
    ends: BTreeMap<TaskId, Option<Status>>,
    recalled: Vec<EndedStep>,
    origin: Option<RunOrigin>,
}

impl RetriedRun {
    fn of(chains: &Chains, id: ExecutionId, recalled: Option<&RecalledRun>) -> Option<Self> {
        if let Some(run) = chains.runs.get(&id) {
            let ends = run.steps.iter().map(|(task, step)| (*task, step.end.as_ref().map(|end| end.status)));
            return Some(Self {
                begun_by: run.begun_by,
                round: run.round,
                correlation_id: run.correlation_id.clone(),
                ends: ends.collect_tree(),
                recalled: Vec::new(),
                origin: run.origin,
            });
        }
        let recalled = recalled?;
        let to_ended_step = |step: &RecalledStep| EndedStep {
            task: step.ended.task,
            execution: step.ended.execution,
            status: step.ended.status,
            result: step.result.clone(),
        };
        let first = recalled.steps.iter().map(|step| &step.ended).find(|ended| ended.execution == id);
        Some(Self {
            origin: first.map(|first| RunOrigin {
                occurrence: first.occurrence,
                scheduled_at: first.scheduled_at,
                role: RunRole::of(first.binding.as_deref()),
            }),
            begun_by: recalled.task,
            round: recalled.round,
            correlation_id: recalled.correlation_id.clone(),
            ends: recalled.steps.iter().map(|step| (step.ended.task, Some(step.ended.status))).collect_tree(),
            recalled: recalled.steps.iter().map(to_ended_step).collect(),
        })
    }
}

impl Chains {
    /// The correlation ID of a step that is not yet part of its run.
    pub(crate) fn correlation_of(&self, event: &Event) -> Option<Arc<str>> {
        let (task, occurrence) = match event {
            Event::TaskScheduled { task, occurrence, .. } | Event::TaskSkipped { task, occurrence, .. } => {
                (*task, *occurrence)
            }
            _ => return None,
        };
        match occurrence {
            Occurrence::After { .. } | Occurrence::Joined { .. } => {
                self.due.get(&(occurrence, task)).map(|due| due.correlation_id.clone())
            }
            _ => None,
        }
    }
}
