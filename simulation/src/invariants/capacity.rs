//! Admission control holds. Pools, limits and a task's `max_concurrent` are never exceeded, and a paused
//! queue grants nothing. An open breaker allows no calls, and a half-open one allows one at a time. A breaker
//! opens exactly when its target reaches the failure threshold, and then follows the outcome of its probe.
//! The run of a workflow holds its claims from its first step to its last, and shares its pools with its calls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::messages::event::{AttemptEnded, Event, GiveUpCause, PlacementEvent};
use escapement_domain::messages::record::Record;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::tasks::claims::Claims;
use escapement_domain::tasks::scheduling_rules::Requirement;

use super::opened_rules::OpenedRules;
use super::task_history::TaskHistories;
use crate::evidence::Evidence;

/// An execution's claims on capacity.
#[derive(Clone, Debug)]
struct Claimant {
    tenant: TenantId,
    task: TaskId,
    queue: Option<Arc<str>>,
    claims: Option<Arc<Claims>>,
    /// The run that called it.
    caller: Option<ExecutionId>,
}

impl Claimant {
    /// How much of a pool or limit it uses.
    fn share_of(&self, gate: &ConcurrencyLimit) -> u32 {
        let claims = self.claims.as_ref();
        match gate {
            ConcurrencyLimit::Pool(name) => {
                claims.and_then(|claims| claims.resources.get(name)).copied().unwrap_or(0)
            }
            ConcurrencyLimit::Label(label) => {
                claims.is_some_and(|claims| claims.labels.contains(label)).into()
            }
            ConcurrencyLimit::Queue(queue) => (self.queue.as_ref() == Some(queue)).into(),
            ConcurrencyLimit::Tenant => 1,
        }
    }
}

/// A tenant's target.
type Target = (TenantId, Arc<str>);

/// An open or half-open breaker.
#[derive(Debug)]
struct TrippedBreaker {
    /// When a probe is allowed.
    until: Option<Timestamp>,
    half_open: bool,
    /// The probing execution.
    probe: Option<ExecutionId>,
}

/// The state derived from the records so far.
#[derive(Default)]
struct CapacityModel {
    rules: OpenedRules,
    open: BTreeMap<ExecutionId, Claimant>,
    running: BTreeMap<ExecutionId, Claimant>,
    limits: BTreeMap<(TenantId, ConcurrencyLimit), u32>,
    paused: BTreeSet<(TenantId, Arc<str>)>,
    /// Open and half-open breakers.
    tripped: BTreeMap<Target, TrippedBreaker>,
    /// Consecutive failures of each target with a closed breaker.
    failures: BTreeMap<Target, u32>,
    /// Breakers that must open (`true`) or close in the current entry.
    due: BTreeMap<Target, bool>,
    entry: u64,
    found: Vec<String>,
}

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut model = CapacityModel::default();
    for record in &evidence.records {
        model.advance_to(record.header.log_index);
        model.read(record);
    }
    model.advance_to(u64::MAX);
    model.found
}

/// Whether the end of an attempt shows that its target succeeded or failed, or `None` if it shows neither.
fn target_succeeded(event: &Event) -> Option<bool> {
    let unsent =
        |ended: &AttemptEnded| matches!(ended.failure, Some(FailureClass::Inputs | FailureClass::NotAllowed));
    match event {
        Event::TaskCompleted { .. } => Some(true),
        Event::TaskFailed { ended, .. } | Event::TaskRetry { ended, .. } => (!unsent(ended)).then_some(false),
        Event::TaskTimedOut { ended: Some(ended), cause, .. } => {
            (ended.failure.is_some() && *cause != GiveUpCause::ExecutionTimeout).then_some(false)
        }
        _ => None,
    }
}

/// Whether only a user can cause this event.
fn is_manual(placement: &PlacementEvent) -> bool {
    matches!(
        placement,
        PlacementEvent::GatePut { .. }
            | PlacementEvent::GateDeleted { .. }
            | PlacementEvent::QueuePaused { .. }
            | PlacementEvent::QueueResumed { .. }
            | PlacementEvent::BreakerOpened { execution: None, .. }
            | PlacementEvent::BreakerClosed { execution: None, .. }
    )
}

impl CapacityModel {
    /// Moves to the next entry, and reports breaker changes that were due in the current one.
    fn advance_to(&mut self, entry: u64) {
        if entry == self.entry {
            return;
        }
        let missing = std::mem::take(&mut self.due).into_iter();
        self.found.extend(missing.map(|((_, target), open)| {
            let what = if open { "open" } else { "close" };
            format!("the breaker of {target} did not {what} in entry {}", self.entry)
        }));
        self.entry = entry;
    }

    fn read(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        let opened = self.rules.follow(&record.event);
        match &record.event {
            Event::TaskScheduled { task, execution, binding, .. }
            | Event::TaskReopened { task, execution, binding, .. } => {
                let Some(rules) = opened else { return };
                let queue = match &rules.requirement {
                    Requirement::Queue(queue) => Some(queue.clone()),
                    _ => None,
                };
                let caller = binding.as_ref().and_then(|binding| Some(binding.caller.as_ref()?.run));
                let mut claimant =
                    Claimant { tenant, task: *task, queue, claims: rules.claims.clone(), caller };
                let holder = |run: Option<ExecutionId>| self.running.get(&run?);
                for holder in std::iter::successors(holder(caller), |run| holder(run.caller)) {
                    for (pool, share) in
                        claimant.claims.iter_mut().flat_map(|claims| &mut Arc::make_mut(claims).resources)
                    {
                        *share = share.saturating_sub(holder.share_of(&ConcurrencyLimit::Pool(pool.clone())));
                    }
                }
                self.open.insert(*execution, claimant);
            }
            Event::Placement(placement) => {
                if is_manual(placement) && record.header.command.is_none() {
                    self.found.push(format!("{} happened without a user command", placement.name()));
                }
                self.place(tenant, placement, record.header.at);
            }
            Event::TaskStarted { execution, .. } => {
                let Some(claimant) = self.open.get(execution).cloned() else { return };
                self.running.insert(*execution, claimant.clone());
                self.check_grant(*execution, &claimant);
            }
            Event::TaskRetry { execution, .. }
            | Event::TaskRequeued { execution, .. }
            | Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => {
                self.running.remove(execution);
                self.record_outcome(*execution, target_succeeded(&record.event));
            }
            _ => {}
        }
    }

    fn place(&mut self, tenant: TenantId, placement: &PlacementEvent, now: Timestamp) {
        match placement {
            PlacementEvent::GatePut { gate, capacity, .. } => {
                self.limits.insert((tenant, gate.clone()), *capacity);
            }
            PlacementEvent::GateDeleted { gate } => {
                self.limits.remove(&(tenant, gate.clone()));
            }
            PlacementEvent::QueuePaused { queue } => {
                self.paused.insert((tenant, queue.clone()));
            }
            PlacementEvent::QueueResumed { queue } => {
                self.paused.remove(&(tenant, queue.clone()));
            }
            _ => self.apply_breaker_event(tenant, placement, now),
        }
    }

    fn apply_breaker_event(&mut self, tenant: TenantId, placement: &PlacementEvent, now: Timestamp) {
        match placement {
            PlacementEvent::BreakerOpened { target, until, execution, .. } => {
                let target = (tenant, target.clone());
                if self.due.remove(&target) != Some(true) && execution.is_some() {
                    self.found.push(format!("the breaker of {} opened for no reason", target.1));
                }
                self.tripped.insert(target, TrippedBreaker { until: *until, half_open: false, probe: None });
            }
            PlacementEvent::BreakerHalfOpened { target } => {
                let tripped = self.tripped.get_mut(&(tenant, target.clone()));
                let Some(tripped) = tripped.filter(|tripped| tripped.until.is_some_and(|until| until <= now))
                else {
                    self.found.push(format!("the breaker of {target} half-opened too early, or was closed"));
                    return;
                };
                tripped.half_open = true;
                tripped.probe = None;
            }
            PlacementEvent::BreakerClosed { target, execution } => {
                let target = (tenant, target.clone());
                if self.due.remove(&target) != Some(false) && execution.is_some() {
                    self.found.push(format!("the breaker of {} closed for no reason", target.1));
                }
                self.failures.remove(&target);
                self.tripped.remove(&target);
            }
            _ => {}
        }
    }

    /// Applies an attempt's outcome to its target's breaker.
    fn record_outcome(&mut self, execution: ExecutionId, target_succeeded: Option<bool>) {
        let Some(Claimant { tenant, claims: Some(claims), .. }) = self.open.get(&execution) else { return };
        let Some(guard) = &claims.guard else { return };
        let target = (*tenant, guard.target.clone());
        if let Some(tripped) = self.tripped.get_mut(&target) {
            if tripped.probe == Some(execution) {
                tripped.probe = None;
                target_succeeded.map(|target_succeeded| self.due.insert(target, !target_succeeded));
            }
            return;
        }
        let failures = self.failures.entry(target.clone()).or_default();
        match target_succeeded {
            Some(true) => *failures = 0,
            Some(false) => {
                *failures += 1;
                if *failures >= guard.breaker.failure_threshold {
                    self.due.insert(target, true);
                }
            }
            None => {}
        }
    }

    fn check_grant(&mut self, execution: ExecutionId, claimant: &Claimant) {
        let Claimant { tenant, task, queue, claims, .. } = claimant;
        for ((_, gate), capacity) in self.limits.iter().filter(|((owner, _), _)| owner == tenant) {
            let of_tenant = self.running.values().filter(|other| other.tenant == *tenant);
            let held: u32 = of_tenant.map(|other| other.share_of(gate)).sum();
            if claimant.share_of(gate) > 0 && held > *capacity {
                self.found.push(format!(
                    "with execution {execution}, {gate:?} has {held} in use, above its capacity of {capacity}"
                ));
            }
        }
        if queue.as_ref().is_some_and(|queue| self.paused.contains(&(*tenant, queue.clone()))) {
            self.found.push(format!("execution {execution} was granted from {queue:?}, which is paused"));
        }
        let Some(claims) = claims else { return };
        if let Some(limit) = claims.max_concurrent {
            let beside = self
                .running
                .iter()
                .filter(|(id, other)| !id.is_step() && (other.tenant, other.task) == (*tenant, *task));
            let running = beside.count();
            if running > limit as usize {
                self.found.push(format!("with execution {execution}, task {task} has {running} running, above its limit of {limit}"));
            }
        }
        let Some(guard) = &claims.guard else { return };
        match self.tripped.get_mut(&(*tenant, guard.target.clone())) {
            None => {}
            Some(TrippedBreaker { half_open: true, probe: probe @ None, .. }) => *probe = Some(execution),
            Some(tripped) => {
                let text =
                    format!("execution {execution} calls {}, whose breaker is {tripped:?}", guard.target);
                self.found.push(text);
            }
        }
    }
}
