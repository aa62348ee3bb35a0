//! The clients of the profile `timers`: applications that compete for a few keys, and an operator who changes a rate
//! and creates tasks that delete themselves.

use std::collections::BTreeMap;
use std::rc::Rc;

use escapement_base::identifier::TaskId;
use escapement_base::rate::Rate;
use escapement_base::timestamp::Span;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::response::Rejection;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::tasks::claims::label;
use escapement_domain::timers::{DueTime, TimerEvent, TimerId, TimerRejection};
use escapement_formats::json;
use escapement_service::{Caller, Service, ServiceError};

use super::World;
use super::admission_changes::random_in;
use super::clients::TENANTS;
use crate::definitions::LABEL;
use crate::evidence::{AdmissionChange, ClientRequest, ClientResponse, OperationOutcome};
use crate::timers::{TimerCall, TimerKey, TimerReply, draw_call, draw_expiring, timer_tasks};

const TENANT: &str = TENANTS[0];
const APPLICATIONS: usize = 8;
const KEYS_PER_TASK: u64 = 5;
/// The mean pause between two requests of an application, in ms.
const PAUSE_MS: u64 = 400;
/// How often a request with an idempotency key is sent.
const TRIES: usize = 4;

/// Creates the tasks, starts the applications, and runs the operator until the world heals.
pub(super) async fn operate(world: Rc<World>) {
    while world.healed().is_none() {
        let created = perform(&world, ClientRequest::CreateAll(timer_tasks().into()), None).await;
        if let OperationOutcome::Done(ClientResponse::Tasks(tasks)) = created {
            for _ in 0..APPLICATIONS {
                tokio::task::spawn_local(run_application(world.clone(), tasks.clone()));
            }
            break;
        }
    }
    while world.healed().is_none() {
        let (change, expiring) = world.context.draw(|rng| {
            let rate = Rate { count: random_in(rng, (2, 6)), period: Span::seconds(1) };
            let limit = ConcurrencyLimit::Label(label(LABEL.0, LABEL.1));
            (
                AdmissionChange::PutRate(limit, random_in(rng, (3, 9)), rate),
                draw_expiring(rng, world.context.wall()),
            )
        });
        perform(&world, ClientRequest::Hold(change), None).await;
        perform(&world, ClientRequest::Create(vec![expiring]), None).await;
        world.pause(10 * PAUSE_MS).await;
    }
}

async fn run_application(world: Rc<World>, tasks: Vec<TaskId>) {
    while world.healed().is_none() {
        let (request, idempotency) = world.context.draw(|rng| {
            // External workers are slow, so their task gets few timers.
            let task = tasks[rng.pick(&[0, 0, 0, 0, 1, 1, 1, 1, 2])];
            let key = format!("order-{}", rng.below(KEYS_PER_TASK)).into();
            let request = ClientRequest::Timer((task, key), draw_call(rng, world.context.wall()));
            (request, rng.per_mille(500).then(|| rng.below(u64::MAX)))
        });
        perform(&world, request, idempotency).await;
    }
}

/// Sends a request and pauses. With an idempotency key, repeats it while its outcome is unknown.
async fn perform(world: &Rc<World>, request: ClientRequest, idempotency: Option<u64>) -> OperationOutcome {
    let number = world.issue(TENANT, request, idempotency);
    for _ in 0..TRIES {
        world.execute(number).await;
        world.pause(world.context.draw(|rng| rng.between(1, 2 * PAUSE_MS))).await;
        if idempotency.is_none() || !matches!(world.outcome(number), OperationOutcome::Unknown) {
            break;
        }
    }
    world.outcome(number)
}

/// Calls the service, as the HTTP handlers do.
pub(super) async fn serve(
    service: &Service,
    caller: &Caller,
    (task, key): TimerKey,
    call: TimerCall,
) -> Result<ClientResponse, ServiceError> {
    let timers = service.timer_service();
    Ok(ClientResponse::Timer(match call {
        TimerCall::Set { due, max_delay, parameters } => {
            let due = match due {
                DueTime::At(at) => format!(r#""at":"{at}""#),
                DueTime::In(delay) => format!(r#""in":"{delay}""#),
            };
            let max_delay = max_delay.map(|delay| format!(r#","max_delay":"{delay}""#)).unwrap_or_default();
            let body = format!(r#"{{{due}{max_delay},"parameters":{parameters}}}"#);
            let body =
                json::parse(body.as_bytes()).map_err(|_| ServiceError::Invalid { faults: Vec::new() })?;
            let (is_new, timer) = timers.set_timer(caller, task, &key, body).await?;
            if is_new { TimerReply::Created(timer.id()) } else { TimerReply::Replaced(timer.id()) }
        }
        TimerCall::Cancel => match timers.cancel_timer(caller, task, &key).await {
            Err(ServiceError::Rejected(Rejection::Timer(TimerRejection::Fired { execution }, _))) => {
                TimerReply::Fired(execution)
            }
            Err(ServiceError::Rejected(Rejection::Timer(TimerRejection::NotPending { .. }, _))) => {
                TimerReply::Unknown
            }
            outcome => outcome.map(|()| TimerReply::Cancelled)?,
        },
        TimerCall::Read => TimerReply::Read(timers.timer(caller, task, &key).await?.map(|timer| timer.id())),
    }))
}

impl World {
    /// Checks that every attempt of a timer on a node received the values with which the timer was set.
    pub(super) fn check_timer_values(&self) {
        let mut expected = BTreeMap::new();
        for record in self.ledger.borrow().records() {
            if let Event::Timer(TimerEvent::Set { task, at, parameters: Some(values), .. }, _) = &record.event
            {
                let execution = TimerId { sequence: record.header.sequence, at: *at }.execution(*task);
                expected
                    .insert(execution, format!(r#"{{"parameters":{}}}"#, values.text().unwrap_or_default()));
            }
        }
        for (execution, received) in self.target.take_values() {
            if let Some(set) = expected.get(&execution).filter(|set| **set != received) {
                self.violate(
                    "timer-values",
                    format!("execution {execution} received `{received}`, not {set}"),
                );
            }
        }
    }
}
