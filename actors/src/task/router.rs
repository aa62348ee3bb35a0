//! The registry of active task actors. It finds or starts a task's actor, and stops idle ones.
//!
//! Invariant: at most one actor per task. Does not contain: waiting. Every submission is forwarded
//! immediately.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use actix::dev::SendError;
use actix::fut::wrap_future;
use actix::{Actor, ActorFutureExt, Addr, AsyncContext, Context, Handler, Message};
use escapement_base::identifier::TaskId;
use escapement_domain::messages::response::CommandResponse;
use tokio::sync::oneshot;

use super::actor::{CHANGES_MAX, COMMANDS_MAX, ExecuteCommand, TaskActor, is_independent};
use super::pairing::LeasePairing;
use super::proposing::{Proposer, execute_idempotently};
use super::{TaskRouterDependencies, bulk};
use crate::intent::{Submission, SubmitError};
use crate::supervisor::Lifeline;

/// Maximum submissions waiting to be routed.
const MAILBOX_CAPACITY: usize = 4_096;
/// Maximum number of task actors. At the limit, idle ones are stopped early.
const ACTORS_MAX: usize = 16_384;
/// Maximum bulk requests in flight.
const BULKS_MAX: usize = 32;
/// Number of sweeps per idle timeout.
const SWEEPS_PER_IDLE: u32 = 6;

/// A client's submission and the channel for its response.
pub(super) struct Submit {
    pub(super) submission: Submission,
    pub(super) reply: oneshot::Sender<Result<CommandResponse, SubmitError>>,
}

impl Message for Submit {
    type Result = ();
}

/// Held by every in-flight command of a task's actor.
#[derive(Clone, Debug, Default)]
pub(super) struct InFlight(Arc<()>);

impl InFlight {
    fn count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }

    fn is_idle(&self) -> bool {
        self.count() == 0
    }
}

/// See the [module](self).
pub(super) struct TaskRouterActor {
    dependencies: TaskRouterDependencies,
    proposer: Proposer,
    pairing: Arc<LeasePairing>,
    tasks: BTreeMap<(Arc<str>, TaskId), Registered>,
    bulks: usize,
    count: Arc<AtomicUsize>,
    _lifeline: Lifeline,
}

struct Registered {
    address: Addr<TaskActor>,
    in_flight: InFlight,
    changes: InFlight,
    used_at: Duration,
}

impl TaskRouterActor {
    pub(super) fn new(
        dependencies: TaskRouterDependencies,
        count: Arc<AtomicUsize>,
        pairing: Arc<LeasePairing>,
        lifeline: Lifeline,
    ) -> Self {
        let proposer = Proposer::new(&dependencies);
        Self { dependencies, proposer, pairing, tasks: BTreeMap::new(), bulks: 0, count, _lifeline: lifeline }
    }

    fn route(&mut self, task: TaskId, submit: Submit) {
        let key = (submit.submission.client.tenant.clone(), task);
        if self.tasks.len() >= ACTORS_MAX && !self.tasks.contains_key(&key) {
            self.tasks.retain(|_, task| !task.in_flight.is_idle());
            if self.tasks.len() >= ACTORS_MAX {
                refuse(submit, SubmitError::Busy);
                return;
            }
        }
        let (proposer, pairing) = (&self.proposer, &self.pairing);
        let now = self.dependencies.clock.monotonic();
        let registered = self.tasks.entry(key).or_insert_with(|| activate(task, proposer, pairing));
        registered.used_at = now;
        let is_change = !is_independent(proposer, &submit.submission);
        // A change is still accepted while starts use up the other limit.
        let (count, count_max) = match is_change {
            true => (registered.changes.count(), CHANGES_MAX),
            false => (registered.in_flight.count(), COMMANDS_MAX - CHANGES_MAX),
        };
        if count >= count_max {
            return refuse(submit, SubmitError::Busy);
        }
        let command_of = |registered: &Registered, submit| ExecuteCommand {
            submit,
            in_flight: registered.in_flight.clone(),
            change: is_change.then(|| registered.changes.clone()),
        };
        let command = command_of(registered, submit);
        match registered.address.try_send(command) {
            Ok(()) => {}
            Err(SendError::Full(command)) => refuse(command.submit, SubmitError::Busy),
            Err(SendError::Closed(ExecuteCommand { submit, .. })) => {
                tracing::error!(%task, "a task's actor died; restarting it from the replicated state");
                *registered = Registered { used_at: now, ..activate(task, proposer, pairing) };
                let command = command_of(registered, submit);
                if let Err(error) = registered.address.try_send(command) {
                    refuse(error.into_inner().submit, SubmitError::Busy);
                }
            }
        }
        self.report_count();
    }

    /// Executes a request that is not about a single task.
    fn execute_shared(&mut self, submit: Submit, ctx: &mut Context<Self>) {
        let Some(submit) = self.pairing.offer(submit) else { return };
        let counted = usize::from(submit.submission.intent.is_bulk());
        if self.bulks + counted > BULKS_MAX {
            refuse(submit, SubmitError::Busy);
            return;
        }
        self.bulks += counted;
        let Submit { submission, reply } = submit;
        // Use a separate Tokio task, so that a panic does not kill the router.
        let proposer = self.proposer.clone();
        let result = tokio::task::spawn_local(async move {
            execute_idempotently(&proposer, submission, |submission| {
                bulk::execute(proposer.clone(), submission)
            })
            .await
        });
        ctx.spawn(wrap_future(result).map(move |result, actor: &mut Self, _| {
            actor.bulks -= counted;
            // The caller may have stopped waiting.
            let _ = reply.send(result.unwrap_or(Err(SubmitError::Unknown)));
        }));
    }

    fn sweep(&mut self, _: &mut Context<Self>) {
        let now = self.dependencies.clock.monotonic();
        let idle = self.dependencies.idle;
        let leading = self.dependencies.log.leadership().borrow().leading;
        self.tasks.retain(|_, task| {
            !task.in_flight.is_idle()
                || (leading && now.saturating_sub(task.used_at) < idle && task.address.connected())
        });
        self.report_count();
    }

    fn report_count(&self) {
        let count = self.tasks.len();
        if self.count.swap(count, Ordering::Relaxed) != count {
            self.dependencies.observer.tasks_in_motion(count);
        }
    }
}

fn activate(task: TaskId, proposer: &Proposer, pairing: &Arc<LeasePairing>) -> Registered {
    let address = TaskActor::activate(task, proposer.clone(), pairing.clone());
    Registered {
        address,
        in_flight: InFlight::default(),
        changes: InFlight::default(),
        used_at: Duration::ZERO,
    }
}

fn refuse(submit: Submit, error: SubmitError) {
    // The caller may have stopped waiting.
    let _ = submit.reply.send(Err(error));
}

impl Actor for TaskRouterActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.set_mailbox_capacity(MAILBOX_CAPACITY);
        ctx.run_interval(self.dependencies.idle / SWEEPS_PER_IDLE, Self::sweep);
    }
}

impl Handler<Submit> for TaskRouterActor {
    type Result = ();

    fn handle(&mut self, submit: Submit, ctx: &mut Self::Context) {
        if let Err(error) = self.proposer.ensure_leader() {
            refuse(submit, error);
            return;
        }
        match submit.submission.intent.task() {
            Some(task) => self.route(task, submit),
            None => self.execute_shared(submit, ctx),
        }
    }
}
