//! Finds runs that wait for each other, and fails the steps or calls that close the cycle.
//!
//! A run holds its pools and its places under limits while its steps, calls and waits wait for others. The leader checks for a
//! cycle every second, so that no other command pays for the search.
//!
//! Invariant: an execution is failed only if no order of ends admits it. Whatever does not wait is assumed to end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::day::Day;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::limits::STEPS_PER_COMMAND_MAX;
use escapement_base::planted::Bug;

use super::ended_without_worker;
use crate::dependencies::by_date::AwaitedDate;
use crate::encoding::capability::Capability;
use crate::executions::failure::FailureClass;
use crate::executions::state::{Execution, Stage};
use crate::messages::event::ReleaseCause;
use crate::messages::event::{Event, GiveUpCause};
use crate::placement::{ConcurrencyLimit, Demand, Resource};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::tasks::decide::overlapping;

/// Bounds the search. A longer chain of waits hides a cycle only until the chain has become shorter.
const ROUNDS_MAX: usize = 64;

/// An open execution that may be part of a cycle.
struct Candidate<'a> {
    open: &'a Execution,
    /// The run that ends only after it.
    parent: Option<ExecutionId>,
    /// The runs with a `wait` that only its success can end.
    awaited_by: Vec<ExecutionId>,
    needs: Vec<Demand>,
    holds: Vec<Demand>,
}

/// The execution that another waits for, and the resource unless it is a step or call of the other.
type Blocker = (ExecutionId, Option<Resource>);

/// The run whose waiting steps and calls must fail.
struct Deadlock {
    run: ExecutionId,
    /// The resource that they wait for; `None` if its `wait` for a task gives way.
    resource: Option<Resource>,
    /// The execution that the victim waits for.
    blocker: ExecutionId,
    /// What the queued execution that has their turn waits for. The error names it, because it is the cause.
    needed_ahead: Option<Resource>,
    /// A call that ends the cycle by overtaking, so that nothing must fail.
    overtaking: Option<(TaskId, ExecutionId)>,
}

fn parent_of(open: &Execution) -> Option<ExecutionId> {
    if open.id.is_step() { Some(open.run()) } else { open.caller().map(|caller| caller.run) }
}

/// The blocker of each candidate that cannot end unless one of the others does.
fn blockers(candidates: &[Candidate<'_>]) -> BTreeMap<ExecutionId, Blocker> {
    let mut blockers = BTreeMap::new();
    let mut held: BTreeMap<&Resource, (u64, Vec<ExecutionId>)> = BTreeMap::new();
    for candidate in candidates {
        let runs = candidate.parent.iter().chain(&candidate.awaited_by);
        blockers.extend(runs.map(|run| (*run, (candidate.open.id, None))));
        for demand in &candidate.holds {
            let (sum, holders) = held.entry(&demand.resource).or_default();
            *sum += u64::from(demand.amount);
            holders.push(candidate.open.id);
        }
    }
    for candidate in candidates {
        let blocker = candidate.needs.iter().find_map(|demand| {
            let (sum, holders) = held.get(&demand.resource)?;
            let is_reserved = candidate.holds.iter().any(|own| own.resource == demand.resource);
            let needed = sum + if is_reserved { 0 } else { u64::from(demand.amount) };
            // The newest, so that the cycle has the run that has done the least.
            let holder = holders.iter().rev().find(|holder| **holder != candidate.open.id)?;
            (needed > u64::from(demand.capacity)).then(|| (*holder, Some(demand.resource.clone())))
        });
        blockers.extend(blocker.map(|blocker| (candidate.open.id, blocker)));
    }
    blockers
}

impl ClusterState {
    /// One run of each tenant that has a deadlock.
    pub(super) fn deadlocked_runs(&self) -> impl Iterator<Item = ExecutionId> {
        self.runs_by_tenant().into_iter().filter_map(|(tenant, runs)| Some(self.deadlock(tenant, &runs)?.run))
    }

    fn runs_by_tenant(&self) -> BTreeMap<TenantId, Vec<ExecutionId>> {
        let mut runs: BTreeMap<_, Vec<_>> = BTreeMap::new();
        if self.supports(Capability::RunNumbers) && !Bug::UndetectedDeadlock.is_planted() {
            for id in &self.workflows.waits.active {
                self.workflow_run(*id)
                    .into_iter()
                    .for_each(|run| runs.entry(run.tenant).or_default().push(*id));
            }
            self.workflows.awaited_dates().for_each(|(tenant, ..)| _ = runs.entry(tenant).or_default());
        }
        runs
    }

    /// The open execution without which a task cannot succeed for a date: its own, or else that of a predecessor.
    fn needed_for(&self, tenant: TenantId, task: TaskId, date: Day) -> Option<&Execution> {
        let mut seen = BTreeSet::from([task]);
        let mut found = vec![task];
        while let Some(task) = found.pop() {
            let Some(task) =
                self.task(tenant, task).filter(|_| self.outcome_for_date(tenant, task, date).is_none())
            else {
                continue;
            };
            // The state knows the date of only some runs. Another one has the same needs as that of this date.
            let may_count = |open: &&Arc<Execution>| {
                let origin = self.origin_of_run(open);
                let own = self
                    .workflow_run(open.id)
                    .and_then(|run| run.date())
                    .or(origin.and_then(|origin| origin.occurrence.date()))
                    .or(origin.and_then(|origin| Some(origin.role.dates?.business)));
                origin.is_some_and(|origin| origin.counts_for_date()) && own.is_none_or(|own| own == date)
            };
            if let Some(open) = task.activity.open.iter().filter_map(|id| self.execution(*id)).find(may_count)
            {
                return Some(open);
            }
            found.extend(
                task.rules
                    .chained()
                    .into_iter()
                    .flat_map(|after| &after.tasks)
                    .filter(|it| seen.insert(**it)),
            );
        }
        None
    }

    /// The executions that a tenant's waits depend on, with the task and the date of those waits.
    fn awaited_executions(&self, tenant: TenantId) -> Vec<(&Execution, TaskId, Day)> {
        let dates = self.workflows.awaited_dates().filter(|(owner, ..)| *owner == tenant);
        let needed = |it: AwaitedDate| Some((self.needed_for(tenant, it.task, it.date)?, it.task, it.date));
        dates.filter_map(|(_, awaited)| needed(awaited)).collect()
    }

    /// The open step of a run that waits for what `blocker` does.
    fn wait_behind(&self, run: ExecutionId, blocker: ExecutionId) -> Option<&Execution> {
        let steps = self.workflow_run(run)?.open_steps().filter_map(|id| self.execution(id));
        steps.map(|step| &**step).find(|step| {
            let needed =
                self.awaited_outcome(step).and_then(|(task, date)| self.needed_for(step.tenant, task, date));
            needed.is_some_and(|open| open.id == blocker)
        })
    }

    /// The steps of a run that may wait for a resource, and its calls. The items of a step all have the same needs, so
    /// `items_max` can be 1 for a search.
    fn dependants(&self, run: ExecutionId, items_max: usize) -> Vec<&Execution> {
        let (mut found, Some(run)) = (Vec::new(), self.workflow_run(run)) else { return Vec::new() };
        for (state, planned) in run.steps.iter().zip(&run.plan.steps) {
            let open = state.open.iter().filter_map(|id| self.execution(*id));
            if planned.step.call().is_some() {
                found.extend(open.filter_map(|step| self.execution(step.callee()?)).map(|it| &**it));
            } else if planned.rules.claims.is_some() {
                let count = if planned.each_host.is_some() { usize::MAX } else { items_max };
                let waiting = open.filter(|step| matches!(step.stage, Stage::Queued | Stage::Held));
                found.extend(waiting.take(count).map(|it| &**it));
            }
        }
        found
    }

    /// What an execution needs to start, and what it keeps from others, including the shares that are reserved for it.
    fn candidate<'a>(&self, open: &'a Execution, reserved: &[(ExecutionId, Demand)]) -> Candidate<'a> {
        let has_turn = open.host().is_some() || !open.id.is_step();
        let turn = (has_turn && open.takes_turns()).then(|| Demand {
            resource: Resource::Turn { task: open.task, host: open.host().cloned() },
            amount: 1,
            capacity: 1,
        });
        let (needs, mut holds) = match open.stage {
            Stage::Held => (Vec::from_iter(turn), Vec::new()),
            Stage::Queued => (self.queue.demands_of(open), Vec::from_iter(turn)),
            Stage::RunningSteps { .. } => {
                (Vec::new(), self.queue.demands_of(open).into_iter().chain(turn).collect())
            }
            Stage::Running(_) | Stage::Retrying { .. } => Default::default(),
        };
        holds.extend(reserved.iter().filter(|(id, _)| *id == open.id).map(|(_, demand)| demand.clone()));
        Candidate { open, parent: parent_of(open), awaited_by: Vec::new(), needs, holds }
    }

    fn candidates(&self, tenant: TenantId, runs: &[ExecutionId]) -> Vec<Candidate<'_>> {
        let awaited = self.awaited_executions(tenant);
        let mut dependants: Vec<_> = runs.iter().flat_map(|run| self.dependants(*run, 1)).collect();
        dependants.extend(awaited.iter().map(|(open, ..)| *open));
        let waits_itself = |open: &Execution| {
            let mut steps = self.workflow_run(open.id).into_iter().flat_map(|run| run.open_steps());
            steps.any(|id| self.execution(id).is_some_and(|step| self.awaited_outcome(step).is_some()))
        };
        if dependants
            .iter()
            .all(|open| !matches!(open.stage, Stage::Queued | Stage::Held) && !waits_itself(open))
        {
            return Vec::new();
        }

        let mut awaited_by = BTreeMap::<_, Vec<_>>::new();
        for (open, task, date) in awaited {
            let steps = self.workflows.waiting_for(tenant, task, date).filter_map(|id| self.execution(id));
            awaited_by.entry(open.id).or_default().extend(steps.map(|step| step.run()));
        }
        let reserved = self.queue.reserved_shares(tenant);
        let held = dependants.iter().filter(|open| open.stage == Stage::Held && !open.id.is_step());
        let tasks: BTreeSet<_> = held.map(|open| open.task).collect();
        let earlier =
            tasks.into_iter().filter_map(|id| self.task(tenant, id)).flat_map(|it| &it.activity.open);
        let mut ids: BTreeSet<_> =
            runs.iter().chain(earlier).chain(awaited_by.values().flatten()).copied().collect();
        ids.extend(dependants.iter().map(|open| open.id).chain(reserved.iter().map(|(id, _)| *id)));
        let candidate = |id| {
            let awaited_by = awaited_by.remove(&id).unwrap_or_default();
            Some(Candidate { awaited_by, ..self.candidate(self.execution(id)?, &reserved) })
        };
        ids.into_iter().filter_map(candidate).collect()
    }

    /// The executions that must end before a held call can overtake the rest of its task. `None` if it could not start even
    /// with its task's turn, because it would then be overtaken in turn.
    fn awaited_before_overtaking(&self, open: &Execution) -> Option<Vec<ExecutionId>> {
        let fits = |demand: &Demand| match &demand.resource {
            Resource::Limit(limit) => {
                self.queue.limit(open.tenant, limit).is_none_or(|it| it.has(demand.amount.into()))
            }
            _ => true,
        };
        let could_start = self.has_start_rules()
            && open.stage == Stage::Held
            && open.caller().is_some()
            && self.queue.demands_of(open).iter().all(fits);
        if !could_start {
            return None;
        }

        let others = self
            .task(open.tenant, open.task)
            .into_iter()
            .flat_map(|task| overlapping(task, &self.executions));
        let ahead = others.filter(|other| other.stage != Stage::Held);
        let gives_way = |other: &Execution| {
            other.stage == Stage::Queued
                && (other.caller().is_none() || !self.queue.demands_of(other).iter().all(fits))
        };
        Some(ahead.filter(|other| !gives_way(other)).map(|other| other.id).collect())
    }

    /// Whether a held call must wait before it overtakes, but only for executions that can end.
    fn overtakes_later(&self, open: &Execution, blockers: &BTreeMap<ExecutionId, Blocker>) -> bool {
        self.supports(Capability::DeferredOvertaking)
            && self
                .awaited_before_overtaking(open)
                .is_some_and(|ids| !ids.is_empty() && ids.iter().all(|id| !blockers.contains_key(id)))
    }

    fn is_clean_up(&self, open: &Execution) -> bool {
        let run = parent_of(open).and_then(|run| self.workflow_run(run));
        let mut steps = run.iter().flat_map(|run| run.steps.iter().zip(&run.plan.steps));
        let is_own = |id: &ExecutionId| {
            *id == open.id || self.execution(*id).and_then(|it| it.callee()) == Some(open.id)
        };
        steps.any(|(state, planned)| planned.step.is_finally && state.open.iter().any(is_own))
    }

    fn deadlock(&self, tenant: TenantId, runs: &[ExecutionId]) -> Option<Deadlock> {
        let mut candidates = self.candidates(tenant, runs);
        let blockers = (0..ROUNDS_MAX).find_map(|_| {
            let (blockers, count) = (blockers(&candidates), candidates.len());
            candidates.retain(|candidate| blockers.contains_key(&candidate.open.id));
            // It visits all executions of each call's task, so it waits until nothing else can be ruled out.
            if candidates.len() == count {
                candidates.retain(|candidate| !self.overtakes_later(candidate.open, &blockers));
            }
            (candidates.len() == count).then_some(blockers)
        })?;
        // Each that remains has a blocker among the others, so a walk of this length ends within a cycle.
        let walk = |from| std::iter::successors(Some(from), |id| Some(blockers.get(id)?.0));
        let cycle = walk(walk(candidates.first()?.open.id).nth(candidates.len())?).take(candidates.len());
        let waiting = cycle.filter_map(|id| {
            let open = self.execution(id)?;
            let can_overtake = self.awaited_before_overtaking(open).is_some_and(|ids| ids.is_empty());
            let overtaking = can_overtake.then_some((open.task, id));
            let (holder, resource) = blockers.get(&id)?.clone();
            let ahead = blockers.get(&holder).filter(|_| self.has_start_rules() && open.stage == Stage::Held);
            let needed_ahead = ahead.and_then(|(_, needed)| needed.clone());
            let run = match resource {
                Some(_) => parent_of(open)?,
                None => self.wait_behind(id, holder)?.run(),
            };
            // A clean-up gives way only to another.
            Some((
                (overtaking.is_some(), !self.is_clean_up(open), open.turn),
                Deadlock { run, resource, blocker: holder, needed_ahead, overtaking },
            ))
        });
        waiting.max_by_key(|(turn, _)| *turn).map(|(_, deadlock)| deadlock)
    }
}

/// The text is stored in events.
fn error_of(resource: &Resource) -> String {
    let (needed, advice) = match resource {
        Resource::Limit(ConcurrencyLimit::Pool(name)) => {
            (format!("the pool `{name}`"), "let the outermost run claim all that its steps and calls need")
        }
        Resource::Limit(ConcurrencyLimit::Label(name) | ConcurrencyLimit::Queue(name)) => {
            (format!("the limit on `{name}`"), "raise it, or give the outermost run the same label")
        }
        _ => ("other runs of its task".to_owned(), "let the called task claim the pools that its steps need"),
    };
    format!("deadlock: it waited for {needed}, and thereby for its own run to end; {advice}")
}

impl ApplyContext<'_> {
    /// Fails the steps and calls of a run that wait in a cycle, if it still is the one that must give way.
    pub(super) fn break_deadlock(&mut self, run: ExecutionId) {
        let replica = &*self.replica;
        let Some(tenant) = replica.workflow_run(run).map(|run| run.tenant) else { return };
        let deadlock = replica.runs_by_tenant().get(&tenant).and_then(|runs| replica.deadlock(tenant, runs));
        let Some(Deadlock { resource, blocker, needed_ahead, overtaking, .. }) =
            deadlock.filter(|deadlock| deadlock.run == run)
        else {
            return;
        };
        if let Some((task, call)) = overtaking {
            return self.give_turn((tenant, task), call, ReleaseCause::OverlapAllowed);
        }

        let (victims, error): (Vec<_>, _) = if let Some(resource) = resource {
            let waits = |open: &&Execution| {
                replica.candidate(open, &[]).needs.iter().any(|it| it.resource == resource)
            };
            let victims = replica.dependants(run, usize::MAX).into_iter().filter(waits);
            (
                victims.take(STEPS_PER_COMMAND_MAX).cloned().collect(),
                error_of(needed_ahead.as_ref().unwrap_or(&resource)),
            )
        } else {
            let Some(step) = replica.wait_behind(run, blocker) else { return };
            let error = format!(
                "deadlock: it waited {}, but {blocker} cannot proceed before this run has ended; claim pools in the steps after the wait",
                replica.awaited_by(step, &|task| replica.name_of(tenant, task)).unwrap_or_default()
            );
            (vec![step.clone()], error)
        };
        for open in &victims {
            let ended = ended_without_worker(self.at, self.at, Some((FailureClass::Other, error.clone())));
            let (task, execution, cause) = (open.task, open.id, GiveUpCause::Deadlock { since: Since });
            self.record(tenant, Event::TaskFailed { task, execution, ended, result: None, cause });
        }
        victims.iter().for_each(|open| self.continue_after(open));
    }
}
