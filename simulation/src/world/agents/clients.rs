//! The clients of the profiles `agents` and `offline`, which create and operate the tasks on hosts.

use std::rc::Rc;

use escapement_base::identifier::{ExecutionId, TaskId};

use super::TENANT;
use crate::evidence::{ClientRequest, ClientResponse, OperationOutcome};
use crate::hosts::{draw, fixed};
use crate::offline;
use crate::rng::SimRng;
use crate::world::World;
use crate::world::job_client::insist;

/// The number of tasks, including the fixed ones.
const TASKS: usize = 16;
/// The mean pause between two requests, in ms.
const PAUSE_MS: u64 = 400;

/// Runs the client of `agents` until the world heals.
pub(super) async fn operate(world: Rc<World>) {
    let (fixed, mut tasks) = (fixed(), Vec::new());
    while world.healed().is_none() {
        let request = world.context.draw(|rng| match fixed.get(tasks.len()) {
            Some(definition) => ClientRequest::Create(vec![definition.clone()]),
            None if tasks.len() < TASKS => ClientRequest::Create(vec![draw(rng)]),
            None => {
                world.random_host_request(rng, &tasks[fixed.len()..], &tasks[fixed.len() - 2..fixed.len()])
            }
        });
        let number = world.issue(TENANT, request, None);
        world.execute(number).await;
        if let OperationOutcome::Done(ClientResponse::Tasks(created)) = world.outcome(number) {
            tasks.extend(created);
        }
        let longest = if tasks.len() < TASKS { PAUSE_MS / 2 } else { 2 * PAUSE_MS };
        world.pause(world.context.draw(|rng| rng.between(1, longest))).await;
    }
}

/// Runs the client of `offline` until the world heals.
pub(super) async fn operate_offline(world: Rc<World>) {
    let mut tasks = Vec::new();
    while world.healed().is_none() {
        let request = world.context.draw(|rng| random_offline_request(rng, &tasks));
        let number = world.issue(TENANT, request, None);
        world.execute(number).await;
        if let OperationOutcome::Done(ClientResponse::Tasks(created)) = world.outcome(number) {
            tasks.extend(created);
        }
        let longest = if tasks.len() < offline::TASKS { PAUSE_MS / 2 } else { 2 * world.settings.pause_ms };
        world.pause(world.context.draw(|rng| rng.between(1, longest))).await;
    }
}

/// Keeps one host of `offline` busy with jobs from the cluster, once.
pub(super) async fn start_burst(world: Rc<World>) {
    world.pause(world.context.draw(|rng| rng.between(1, world.settings.active_ms / 2))).await;
    let created = insist(&world, TENANT, ClientRequest::Create(vec![offline::burst()])).await;
    if let OperationOutcome::Done(ClientResponse::Tasks(tasks)) = created {
        insist(&world, TENANT, ClientRequest::RunMany(tasks[0], offline::BURST_JOBS)).await;
    }
}

fn random_offline_request(rng: &mut SimRng, tasks: &[TaskId]) -> ClientRequest {
    if tasks.len() < offline::TASKS {
        return ClientRequest::Create(vec![offline::draw(rng, tasks.len())]);
    }
    // The first task is never changed, so that its loan is extended, and runs out in a long partition.
    let index = 1 + rng.index(tasks.len() - 1);
    match rng.below(12) {
        0 | 1 => ClientRequest::Update(tasks[index], Box::new(offline::draw(rng, index))),
        2 => ClientRequest::Pause(tasks[index]),
        3 | 4 => ClientRequest::Run(rng.pick(tasks)),
        _ => ClientRequest::Resume(tasks[index]),
    }
}

impl World {
    fn last_run(&self, task: TaskId) -> Option<ExecutionId> {
        let ledger = self.home(TENANT).ledger.borrow();
        let task = ledger.state().task(ledger.state().tenant_number(TENANT)?, task)?;
        Some(task.activity.last_execution.as_ref()?.id)
    }

    fn random_host_request(&self, rng: &mut SimRng, tasks: &[TaskId], workflows: &[TaskId]) -> ClientRequest {
        let task = rng.pick(tasks);
        let request = match rng.below(14) {
            0 => self.random_execution(TENANT, rng, true).map(ClientRequest::Cancel),
            1 | 2 => self.random_execution(TENANT, rng, false).map(ClientRequest::Retry),
            3 => Some(ClientRequest::Pause(task)),
            4 | 5 => Some(ClientRequest::Run(task)),
            6..=9 => self.last_run(rng.pick(workflows)).map(ClientRequest::Retry),
            _ => None,
        };
        request.unwrap_or(ClientRequest::Resume(task))
    }
}
