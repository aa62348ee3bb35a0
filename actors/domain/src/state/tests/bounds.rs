//! Invariants of pools, limits, breakers, timeouts and pauses.

use std::collections::{BTreeMap, BTreeSet};

use super::moves::QUEUE;
use super::*;
use crate::executions::state::Stage;
use crate::messages::event::{GiveUpCause, PauseCause, PlacementEvent};
use crate::placement::{ConcurrencyLimit, WaitsFor, Worker};

/// The usage of every limit equals what is running, and nothing is granted beyond its capacity.
pub(super) fn held_in_bounds(
    world: &World,
    before: &BTreeMap<ConcurrencyLimit, u64>,
) -> BTreeMap<ConcurrencyLimit, u64> {
    let mut now = BTreeMap::new();
    let Some(tenant) = world.replica.tenant_number("acme") else { return now };
    for (gate, limit_state) in world.replica.queue().limits(tenant) {
        let running = world.open();
        let running = running.iter().filter(|open| open.grant().is_some());
        let held: u64 = running.filter_map(|open| gate.share_of(open)).map(u64::from).sum();
        assert_eq!(limit_state.held(), held, "{gate:?}");
        let most = u64::from(limit_state.capacity).max(before.get(gate).copied().unwrap_or(held));
        assert!(held <= most, "{gate:?}: {held} of {most}");
        now.insert(gate.clone(), held);
    }
    for open in world.open().iter().filter(|open| open.grant().is_some()) {
        let claims = open.rules.claims.as_ref();
        let Some(most) = claims.and_then(|claims| claims.max_concurrent) else { continue };
        let limited = |other: &&Arc<Execution>| {
            other.task == open.task && other.grant().is_some() && other.rules == open.rules
        };
        assert!(world.open().iter().filter(limited).count() <= most as usize);
    }
    now
}

/// No execution waits for its turn while a capable worker is free.
pub(super) fn nothing_idles(world: &World) {
    for open in world.open().iter().filter(|open| open.stage == Stage::Queued) {
        if world.replica.queue().waits_for(open) == Some(WaitsFor::Turn) {
            let free =
                |worker: &Worker| worker.free() > 0 && worker.offers.satisfies(&open.rules.requirement);
            assert!(!world.replica.workers().values().any(free), "{open:?} waits");
        }
    }
}

/// Workers waiting at a queue are woken when it has a runnable execution.
pub(super) fn runnable_queues_are_listed(world: &World) {
    let Some(tenant) = world.replica.tenant_number("acme") else { return };
    let queue = world.replica.queue();
    let name = QUEUE.into();
    let listed = queue.runnable_queues().any(|(of, listed)| of == tenant && *listed == name);
    assert_eq!(
        (listed, listed),
        (queue.waiting_in(tenant, &name) > 0, queue.next_of(tenant, &name).is_some())
    );
    let unattended = queue.is_blocked(tenant, &name) && queue.attendance(tenant, &name).is_none();
    assert_eq!(queue.is_unattended(tenant, &name), unattended);
    let attended: BTreeSet<_> = queue.attended().map(|(_, queue, until)| (queue.clone(), until)).collect();
    assert_eq!(attended, queue.attendance(tenant, &name).map(|until| (name, until)).into_iter().collect());
}

/// Nothing is granted while a breaker is open, and one at a time while it is half open.
pub(super) fn probed_once(world: &World) {
    let mut state = "closed";
    let mut guards = BTreeMap::new();
    let mut guarded = BTreeSet::new();
    let mut probing = None;
    for record in &world.records {
        match &record.event {
            Event::TaskCreated { task, rules, .. } | Event::TaskUpdated { task, rules, .. } => {
                let guard = rules.claims.as_ref().and_then(|claims| claims.guard.as_ref());
                guards.insert(*task, guard.is_some());
            }
            Event::TaskScheduled { task, execution, .. } | Event::TaskReopened { task, execution, .. }
                if guards.get(task) == Some(&true) =>
            {
                guarded.insert(*execution);
            }
            Event::TaskStarted { execution, .. } if guarded.contains(execution) => match state {
                "closed" => {}
                "half open" => assert_eq!(probing.replace(*execution), None, "two probes"),
                _ => panic!("granted while it is open"),
            },
            Event::Placement(PlacementEvent::BreakerOpened { .. }) => state = "open",
            Event::Placement(PlacementEvent::BreakerClosed { .. }) => state = "closed",
            Event::Placement(PlacementEvent::BreakerHalfOpened { .. }) => {
                (state, probing) = ("half open", None)
            }
            Event::TaskResultRefused { .. } | Event::TaskCancelRequested { .. } => {}
            other if other.execution().is_some() && other.execution() == probing => probing = None,
            _ => {}
        }
    }
}

/// No execution times out before its execution timeout or queue timeout has elapsed.
pub(super) fn in_time(world: &World) {
    let mut fired = BTreeMap::new();
    let mut queued = BTreeMap::new();
    for record in &world.records {
        let at = record.header.at;
        match &record.event {
            Event::TaskScheduled { execution, .. } | Event::TaskReopened { execution, .. } => {
                fired.insert(*execution, at);
                queued.insert(*execution, at);
            }
            Event::TaskRequeued { execution, .. } => drop(queued.insert(*execution, at)),
            Event::TaskStarted { execution, .. } => drop(queued.remove(execution)),
            Event::TaskTimedOut { execution, ended, cause: GiveUpCause::QueueTimeout, .. } => {
                let since = queued.remove(execution).expect("it waited for a worker");
                assert!(at.since(since) >= Span(700) && ended.is_none());
            }
            Event::TaskTimedOut { execution, cause: GiveUpCause::ExecutionTimeout, .. } => {
                assert!(at.since(fired[execution]) >= Span(3_000));
            }
            _ => {}
        }
    }
}

/// A task is paused automatically only after its configured number of consecutive failures.
pub(super) fn paused_for_a_cause(world: &World) {
    let mut failures: BTreeMap<TaskId, u32> = BTreeMap::new();
    let mut own = BTreeSet::new();
    for record in &world.records {
        let event = &record.event;
        let (Some(task), execution) = (event.task(), event.execution()) else { continue };
        let counted = execution.is_some_and(|execution| own.contains(&(task, execution)));
        match event {
            Event::TaskCreated { .. } => {
                own.retain(|(other, _)| *other != task);
                failures.insert(task, 0);
            }
            Event::TaskScheduled { execution, .. } => drop(own.insert((task, *execution))),
            Event::TaskResumed { .. } => drop(failures.insert(task, 0)),
            Event::TaskCompleted { .. } if counted => drop(failures.insert(task, 0)),
            Event::TaskFailed { .. } | Event::TaskTimedOut { .. } | Event::TaskLost { .. } if counted => {
                *failures.entry(task).or_default() += 1;
            }
            Event::TaskPaused { cause: PauseCause::Failures { count }, .. } => {
                assert_eq!((*count >= 2, Some(count)), (true, failures.get(&task)));
            }
            _ => {}
        }
    }
}
