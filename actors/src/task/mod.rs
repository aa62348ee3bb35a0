//! Client command handling on the leader, with one actor per active task.
//!
//! A [`TaskRouter`] accepts submissions from any thread. A request about an existing task goes to that task's
//! actor, which starts on demand and executes commands from a bounded mailbox. Requests about
//! many tasks are prepared outside the actors. This module does the proposer's work: stamping, compiling
//! schedules, computing the first occurrence, and settling overdue occurrences under the old definition
//! before replacing it.
//!
//! Invariants: a command id or key that has a response gets that response, even if it was still in flight on
//! this leader when retried; a rejection made without the log is one that the log would always make. Does not
//! contain: authoritative state. An idle actor is dropped, and a panicked one is restarted.

mod actor;
mod batches;
mod bulk;
mod drafting;
pub(crate) mod first_instants;
mod occurrences;
mod pairing;
pub mod parts;
mod proposing;
mod router;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use escapement_domain::messages::command::{Origin, Report, Request};
use escapement_domain::messages::response::CommandResponse;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::oneshot;

use self::actor::execute;
pub use self::batches::DryRun;
use self::pairing::LeasePairing;
pub(crate) use self::proposing::overdue;
use self::proposing::{Proposer, execute_idempotently};
use self::router::{Submit, TaskRouterActor};
use crate::disk_space::DiskSpaceWatch;
use crate::intent::{Intent, Submission, SubmitError};
use crate::local_replica::LocalReplica;
use crate::ports::{Clock, Log, Observer};
use crate::queue_watch::QueueWatch;
use crate::supervisor::Supervised;
use crate::worker::clocks::ClockWatch;

/// How long a task's actor outlives its last command.
pub const IDLE: Duration = Duration::from_secs(30);

/// Dependencies of the router.
#[derive(Clone)]
pub struct TaskRouterDependencies {
    /// The log of this node.
    pub log: Arc<dyn Log>,
    /// The replicated state.
    pub replica: Arc<LocalReplica>,
    /// This node's clock.
    pub clock: Arc<dyn Clock>,
    /// Whether this node may stamp.
    pub clocks: Arc<ClockWatch>,
    /// Checks for enough free disk space for new work.
    pub disk_space: Arc<DiskSpaceWatch>,
    /// Receives the number of active task actors.
    pub observer: Arc<dyn Observer>,
    /// How long a task's actor outlives its last command, such as [`IDLE`].
    pub idle: Duration,
}

/// Routes client requests to the leader's task actors. Cheap to clone and usable from any thread.
#[derive(Clone)]
pub struct TaskRouter {
    actor: Supervised<TaskRouterActor>,
    proposer: Proposer,
    pairing: Arc<LeasePairing>,
    active_tasks: Arc<AtomicUsize>,
}

impl fmt::Debug for TaskRouter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("TaskRouter")
            .field("active_tasks", &self.active_tasks())
            .finish_non_exhaustive()
    }
}

impl TaskRouter {
    /// Starts the router on the current `LocalSet`.
    #[must_use]
    pub fn start(dependencies: TaskRouterDependencies) -> Self {
        let active_tasks = Arc::new(AtomicUsize::new(0));
        let pairing = Arc::<LeasePairing>::default();
        let shared = (active_tasks.clone(), pairing.clone());
        let proposer = Proposer::new(&dependencies);
        let actor = Supervised::start("front", move |lifeline| {
            TaskRouterActor::new(dependencies.clone(), shared.0.clone(), shared.1.clone(), lifeline)
        });
        Self { actor, proposer, pairing, active_tasks }
    }

    /// Lets the workers that wait in `queues` lease a job in the log entry that starts it. Only the first call has an effect.
    pub fn pair_leases_from(&self, queues: QueueWatch) {
        self.pairing.queues.get_or_init(|| queues);
    }

    /// Executes a client's request, if this node is the leader.
    ///
    /// # Errors
    /// [`SubmitError`], which says what the caller should do.
    pub fn submit(&self, submission: Submission) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        if let Intent::CreateTask(draft) = &submission.intent {
            // No other client knows the new id yet, so there are no concurrent commands. It needs neither an
            // actor nor the actors' thread.
            let proposer = self.proposer.clone();
            let task = draft.task;
            return async move {
                proposer.ensure_leader()?;
                execute_idempotently(&proposer, submission, |submission| {
                    execute(proposer.clone(), task, submission)
                })
                .await
            }
            .boxed();
        }
        let (reply, response) = oneshot::channel();
        let sent = self.actor.address().try_send(Submit { submission, reply });
        async move {
            match sent {
                Ok(()) => response.await.unwrap_or(Err(SubmitError::Unknown)),
                Err(_) => Err(SubmitError::Busy),
            }
        }
        .boxed()
    }

    /// Proposes a worker's report, if this node leads. Repeated with the same content, it changes nothing.
    ///
    /// # Errors
    /// [`SubmitError`], which says what the worker should do.
    pub fn report(&self, report: Report) -> BoxFuture<'static, Result<CommandResponse, SubmitError>> {
        let proposer = self.proposer.clone();
        async move { proposer.propose(Origin::Scheduler, Request::Report(report)).await }.boxed()
    }

    /// How many tasks have an actor now.
    #[must_use]
    pub fn active_tasks(&self) -> usize {
        self.active_tasks.load(Ordering::Relaxed)
    }
}
