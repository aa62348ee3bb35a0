//! A client that starts jobs in bulk, and deletes their task while most of them are in its backlog.
//! Another starts jobs that are hard on their workers.

use std::rc::Rc;

use escapement_base::identifier::TaskId;
use escapement_base::limits::OPEN_EXECUTIONS_PER_TASK_MAX;
use escapement_base::timestamp::Span;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::{Definition, Overlap, Retry};
use escapement_formats::json;
use escapement_schedule::trigger::Trigger;
use escapement_service::{Caller, Service, ServiceError};

use super::World;
use super::clients::TENANTS;
use crate::definitions::{Behaviour, QUEUE};
use crate::evidence::{ClientRequest, ClientResponse, OperationOutcome};

const TENANT: &str = TENANTS[1];
/// The small bulk starts of one task. A large one follows them.
const STARTS: usize = 12;
/// More jobs than a task lists.
const LARGE_START: usize = OPEN_EXECUTIONS_PER_TASK_MAX / 2 + 20;
/// The longest pause between two requests, in ms.
const PAUSE_MS: u64 = 1_200;

pub(super) const SLOW_JOB: &str = "slow-job";
pub(super) const CRASHING_JOB: &str = "crashing-job";
pub(super) const NEW_JOB: &str = "new-job";

/// Starts jobs that outlast their timeout, are lost twice, or are handed back.
pub(super) async fn trouble_workers(world: Rc<World>) {
    let tasks = [(CRASHING_JOB, 600, 60), (SLOW_JOB, 4_000, 1), (NEW_JOB, 50, 60)].map(
        |(name, takes_ms, timeout)| {
            let payload = Behaviour { takes_ms, fails_per_mille: 0 }.text().map(|text| format!("\"{text}\""));
            Definition {
                overlap: Overlap::Allow,
                // Behind the backlog, a retry would start long after the attempt before it.
                priority: if name == SLOW_JOB { 9 } else { Definition::PRIORITY },
                timeout: Span::seconds(timeout),
                retry: Retry { max_attempts: 2, initial_delay: Span(100), ..Retry::DEFAULT },
                ..Definition::new(name, Trigger::Manual, Action::Queue { queue: QUEUE.into(), payload })
            }
        },
    );
    let created = insist(&world, TENANT, ClientRequest::Create(tasks.into())).await;
    let OperationOutcome::Done(ClientResponse::Tasks(tasks)) = created else { return };
    for task in tasks {
        insist(&world, TENANT, ClientRequest::RunMany(task, 3)).await;
    }
}

/// Fills and deletes one task.
pub(super) async fn operate(world: Rc<World>) {
    let behaviour = Behaviour { takes_ms: 50, fails_per_mille: 100 };
    let action =
        Action::Queue { queue: QUEUE.into(), payload: behaviour.text().map(|text| format!("\"{text}\"")) };
    let definition = Definition {
        overlap: Overlap::Allow,
        retry: Retry::NONE,
        ..Definition::new("job", Trigger::Manual, action)
    };
    let OperationOutcome::Done(ClientResponse::Tasks(tasks)) =
        insist(&world, TENANT, ClientRequest::Create(vec![definition])).await
    else {
        return;
    };
    for _ in 0..STARTS {
        let count = world.context.draw(|rng| 1 + rng.index(3));
        insist(&world, TENANT, ClientRequest::RunMany(tasks[0], count)).await;
    }
    insist(&world, TENANT, ClientRequest::RunMany(tasks[0], LARGE_START)).await;
    // The workers would not finish the jobs before the run ends.
    while matches!(
        insist(&world, TENANT, ClientRequest::Delete(tasks[0])).await,
        OperationOutcome::Refused(_)
    ) {}
}

/// Repeats a request under one idempotency key while its outcome is unknown. It gives up when the world heals, except on a deletion.
pub(super) async fn insist(
    world: &Rc<World>,
    tenant: &'static str,
    request: ClientRequest,
) -> OperationOutcome {
    let is_optional = !matches!(request, ClientRequest::Delete(_));
    if is_optional && world.healed().is_some() {
        return OperationOutcome::Unknown;
    }
    let number = world.issue(tenant, request, Some(world.context.draw(|rng| rng.below(u64::MAX))));
    loop {
        world.execute(number).await;
        world.pause(world.context.draw(|rng| rng.between(1, PAUSE_MS))).await;
        if !matches!(world.outcome(number), OperationOutcome::Unknown)
            || (is_optional && world.healed().is_some())
        {
            return world.outcome(number);
        }
    }
}

/// Calls the service, as the HTTP handler does.
pub(super) async fn serve(
    service: &Service,
    caller: &Caller,
    task: TaskId,
    count: usize,
) -> Result<ClientResponse, ServiceError> {
    let body = format!(r#"{{"runs":[{}]}}"#, vec!["{}"; count].join(","));
    let body = json::parse(body.as_bytes()).map_err(|_| ServiceError::Invalid { faults: Vec::new() })?;
    Ok(ClientResponse::Executions(service.task_service().start_jobs(caller, task, body).await?.ids))
}
