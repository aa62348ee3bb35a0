//! The workload of the profile `notifications`: tasks that flap, fail in storms and are deleted, people who
//! acknowledge them, quiet hours, and receivers that break.
//!
//! After the cluster heals, a fixed drill covers the cases that random timing may miss. Then the receivers are
//! repaired and undelivered messages are resent. Does not contain: the checks, which are in
//! `invariants::notified`.

mod receivers;
mod requests;

use std::rc::Rc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Span;
use escapement_domain::messages::event::Event;
use escapement_domain::tasks::definition::Definition;
use escapement_schedule::trigger::{AfterCondition, IfPast, Trigger};
use futures::future::{join_all, join3};
use tokio::task::spawn_local;

pub(super) use self::receivers::Receivers;
use self::requests::{STORM, definition};
use super::World;
use super::clients::TENANTS;
use crate::evidence::ClientRequest;
use crate::notifications::{
    BOTH_CASES, DESTINATIONS, ERRORS, ESCALATION_MS_MAX, JOBS, NOTIFICATIONS, ON_CALL, ONE_CASE, RECOVERED,
    RESUMED, Response, STRANDED, SUITE,
};

/// The name and number of the tasks that fail half of the time.
const FLAPPING: &str = "flapping";
const FLAPPING_TASKS: usize = 4;
/// More than a message describes in full.
const STORM_TASKS: usize = 24;
/// The tasks of the drill.
const DRILL_TASKS: [&str; 6] = ["reopened", RECOVERED, "deleted", "acknowledged", "snoozed", RESUMED];
/// How long the drill's quiet hours last, and then its receiver faults, in ms. Together they exceed the recovery
/// of the cluster, an escalation delay and its tolerance.
const DRILL_QUIET_MS: u64 = 12_000;
const DRILL_REST_MS: u64 = 18_000;
/// How soon after the repair of all receivers everything must be delivered, in ms: the longest retry delay,
/// and a backlog.
const DELIVERED_WITHIN_MS: u64 = 360_000;
const ALWAYS: u64 = 1_000;
const NEVER: u64 = 0;

/// Runs the workload until the cluster has healed and every message is delivered.
pub(super) async fn run(world: Rc<World>) {
    world.insist(world.no_quiet_hours()).await;
    // The checker assumes that the notifications exist before any task does.
    for notification in NOTIFICATIONS {
        while !world.put_notification(notification).await {
            world.pause(500).await;
        }
    }
    let users = [
        spawn_local(flap(world.clone())),
        spawn_local(raise_storms(world.clone())),
        spawn_local(operate(world.clone())),
        spawn_local(change_quiet_hours(world.clone())),
        spawn_local(break_receivers(world.clone())),
    ];
    while world.healed().is_none() {
        world.pause(100).await;
    }
    join_all(users).await;
    drill(&world).await;
    drain(&world).await;
}

/// Waits for a random time in a range of ms. Returns `false` as soon as the world has healed.
async fn next_turn(world: &World, low: u64, high: u64) -> bool {
    let remaining = (world.settings.active_ms + 1).saturating_sub(world.context.now());
    // A run with shards may heal later than planned.
    let remaining = if remaining == 0 && world.healed().is_none() { high } else { remaining };
    world.pause(world.context.draw(|rng| rng.between(low, high)).min(remaining)).await;
    world.healed().is_none()
}

fn random_task(world: &World, name: &str) -> Option<TaskId> {
    let tasks = world.tasks_named(name);
    tasks.get(world.context.draw(|rng| rng.index(tasks.len()))).copied()
}

/// Creates tasks until there are `count` of this name.
async fn replenish(world: &Rc<World>, name: &str, count: usize, fails_per_mille: u64) {
    let missing = count.saturating_sub(world.tasks_named(name).len());
    if missing > 0 {
        world.request(ClientRequest::CreateAll(vec![definition(name, fails_per_mille); missing])).await;
    }
}

/// Runs a task several times within a second, and sometimes deletes it.
async fn flap(world: Rc<World>) {
    while next_turn(&world, 200, 3_000).await {
        replenish(&world, FLAPPING, FLAPPING_TASKS, 500).await;
        let Some(task) = random_task(&world, FLAPPING) else { continue };
        for _ in 0..world.context.draw(|rng| rng.between(1, 4)) {
            if !world.request(ClientRequest::Run(task)).await || !next_turn(&world, 0, 250).await {
                break;
            }
        }
        if world.context.draw(|rng| rng.per_mille(120)) {
            world.request(ClientRequest::Delete(task)).await;
        }
    }
}

/// Makes many tasks fail at once, and later recover at once.
async fn raise_storms(world: Rc<World>) {
    let mut fails_per_mille = ALWAYS;
    loop {
        replenish(&world, STORM, STORM_TASKS, fails_per_mille).await;
        world.insist(ClientRequest::Publish(0)).await;
        if !next_turn(&world, 10_000, 45_000).await {
            return;
        }
        fails_per_mille = ALWAYS - fails_per_mille;
        let update = |task| ClientRequest::Update(task, Box::new(definition(STORM, fails_per_mille)));
        join_all(world.tasks_named(STORM).into_iter().map(|task| world.insist(update(task)))).await;
    }
}

/// Acknowledges and snoozes incidents, resends messages, and stores notifications again, which restarts their
/// delivery.
async fn operate(world: Rc<World>) {
    while next_turn(&world, 500, 4_000).await {
        let (notification, action, name, snooze) = world.context.draw(|rng| {
            let snooze = rng.per_mille(500).then(|| Span(rng.between(2_000, 12_000)));
            (rng.pick(&NOTIFICATIONS), rng.below(8), rng.pick(&[FLAPPING, FLAPPING, STORM]), snooze)
        });
        match (action, random_task(&world, name)) {
            (0, _) => drop(world.put_notification(notification).await),
            (1 | 2, _) | (_, None) => drop(world.resend(notification.name).await),
            (_, Some(task)) => world.acknowledge(notification.name, task, snooze).await,
        }
    }
}

/// Quiet hours begin and end both with a minute and with a change of the calendar.
async fn change_quiet_hours(world: Rc<World>) {
    while next_turn(&world, 5_000, 30_000).await {
        let request = match world.context.draw(|rng| rng.below(4)) {
            0 | 1 => world.quiet_hours(0, 1),
            2 => world.quiet_hours(1, 1),
            _ => world.no_quiet_hours(),
        };
        world.request(request).await;
    }
}

async fn break_receivers(world: Rc<World>) {
    use Response::{Failed, Hung, Lost, Refused, Throttled};
    while next_turn(&world, 1_000, 6_000).await {
        let (name, response, span) = world.context.draw(|rng| {
            let response = rng.pick(&[Failed, Throttled, Hung, Lost, Refused, Refused]);
            (DESTINATIONS[rng.index(DESTINATIONS.len())].name, response, rng.pick(&[1_500, 6_000, 14_000]))
        });
        world.context.note(&[41, response as u64, span], || format!("{name}: {response:?} for {span} ms"));
        world.receivers.set(name, response);
        world.later(span, move |world| {
            if world.healed().is_none() {
                world.receivers.set(name, Response::Accepted);
            }
        });
    }
}

/// Runs the drill's task of this name with a known result.
async fn run_once(world: &Rc<World>, name: &str, fails_per_mille: u64) {
    for task in world.tasks_named(name) {
        world.insist(ClientRequest::Update(task, Box::new(definition(name, fails_per_mille)))).await;
        world.insist(ClientRequest::Run(task)).await;
    }
    world.pause(300).await;
}

/// Creates a task, and runs it with each of these failure rates, one run after the other.
async fn run_series(world: &Rc<World>, name: &str, rates: &[u64]) {
    world.insist(ClientRequest::CreateAll(vec![definition(name, NEVER)])).await;
    let is_running = || {
        let tasks = world.tasks_named(name);
        let ledger = world.holder(TENANTS[0]).ledger.borrow();
        ledger
            .state()
            .for_attempts_of(TENANTS[0])
            .executions()
            .values()
            .any(|open| tasks.contains(&open.task))
    };

    let deadline = world.context.now() + DELIVERED_WITHIN_MS;
    for rate in rates {
        run_once(world, name, *rate).await;
        while is_running() && world.context.now() < deadline {
            world.pause(100).await;
        }
    }
}

/// Creates a join of a task that runs only once, and of one that can always run.
async fn strand_join(world: &Rc<World>) {
    let trigger = Trigger::Once { at: world.context.wall(), if_past: IfPast::Run };
    let predecessors = vec![Definition { trigger, ..definition("once", NEVER) }, definition("idle", NEVER)];
    world.insist(ClientRequest::CreateAll(predecessors)).await;

    let tasks = ["once", "idle"].into_iter().filter_map(|name| world.tasks_named(name).pop()).collect();
    let trigger = Trigger::After { tasks, condition: AfterCondition::AllSucceeded };
    world.insist(ClientRequest::CreateAll(vec![Definition { trigger, ..definition(STRANDED, NEVER) }])).await;
}

/// Takes the problems of [`STRANDED`] and [`RESUMED`] off the list.
async fn end_listed_problems(world: &Rc<World>) {
    for task in world.tasks_named(STRANDED) {
        world.insist(ClientRequest::Update(task, Box::new(definition(STRANDED, NEVER)))).await;
    }
    for task in world.tasks_named(RESUMED) {
        world.insist(ClientRequest::Pause(task)).await;
        world.insist(ClientRequest::Resume(task)).await;
    }
}

/// Tasks fail during quiet hours while a first channel is down, and end in every possible way.
async fn drill(world: &Rc<World>) {
    world.context.note(&[43], || "the notification drill begins".into());
    let receivers = &world.receivers;
    receivers.repair_all();
    receivers.set("team-chat", Response::Throttled);
    receivers.set("bob", Response::Refused);
    world.insist(world.quiet_hours(0, 3)).await;
    world.insist(ClientRequest::CreateAll(DRILL_TASKS.map(|name| definition(name, ALWAYS)).into())).await;
    strand_join(world).await;
    join_all(DRILL_TASKS.map(|name| run_once(world, name, ALWAYS))).await;
    run_once(world, "reopened", NEVER).await;
    run_once(world, "reopened", ALWAYS).await;
    for (name, snooze) in [("acknowledged", None), ("snoozed", Some(Span::seconds(7)))] {
        for task in world.tasks_named(name) {
            world.acknowledge(ON_CALL.name, task, snooze).await;
        }
    }
    world.pause(DRILL_QUIET_MS).await;
    receivers.set("ann", Response::Lost);
    receivers.set("office-chat", Response::Hung);
    world.insist(world.no_quiet_hours()).await;
    world.pause(DRILL_REST_MS / 3).await;
    receivers.set("ann", Response::Accepted);
    receivers.set("office-chat", Response::Accepted);
    join3(
        run_series(world, SUITE, &[BOTH_CASES.0, ONE_CASE.0, BOTH_CASES.0, NEVER]),
        // One notification reports only the second failure in a row.
        run_series(world, JOBS, &[ALWAYS, ALWAYS, NEVER, ALWAYS, ALWAYS, NEVER, ALWAYS]),
        world.pause(DRILL_REST_MS * 2 / 3),
    )
    .await;
    end_listed_problems(world).await;
    for cause in 1..ERRORS.len() as u64 {
        run_once(world, RECOVERED, ALWAYS + cause).await;
    }
    run_once(world, RECOVERED, NEVER).await;
    for task in world.tasks_named("deleted") {
        world.insist(ClientRequest::Delete(task)).await;
    }
    receivers.repair_all();
}

/// Whether a task may still fail, or failed so recently that an escalation may follow.
fn has_recent_failure(world: &World) -> bool {
    let ledger = world.home(TENANTS[0]).ledger.borrow();
    let Some(tenant) = ledger.state().tenant_number(TENANTS[0]) else { return true };
    let since = world.context.wall().minus(Span(ESCALATION_MS_MAX * 2));
    let own = ledger.records().iter().filter(|record| record.header.tenant == tenant);
    let mut recent = own.rev().take_while(|record| record.header.at > since);
    ledger.state().used(tenant).open_executions > 0
        || recent.any(|record| matches!(record.event, Event::TaskFailed { .. } | Event::TaskLost { .. }))
}

/// Resends undelivered messages, as an operator would after a repair, and waits for their delivery.
async fn drain(world: &Rc<World>) {
    world.context.note(&[44], || "all receivers are repaired".into());
    let deadline = world.context.now() + DELIVERED_WITHIN_MS;
    while world.context.now() < deadline {
        world.pause(1_300).await;
        let idle = join_all(NOTIFICATIONS.map(|notification| world.resend(notification.name))).await;
        if !idle.contains(&false) && !has_recent_failure(world) {
            return;
        }
    }
    let detail =
        format!("messages still wait or fail {DELIVERED_WITHIN_MS} ms after all receivers were repaired");
    world.violate("convergence", detail);
}
