//! The actor of one task. It executes changes one at a time, and starts and workers' reports concurrently.
//!
//! Invariant: a change is proposed after all earlier commands have their responses, and before any later one. Does not contain: attempt results
//! (which reach the log in batched reports), timers, or any state that cannot be dropped.

use std::sync::Arc;

use actix::fut::wrap_future;
use actix::{Actor, Addr, AsyncContext, Context, Handler, Message};
use escapement_base::identifier::TaskId;
use escapement_domain::messages::command::{Client, Origin, Request};
use escapement_domain::messages::response::{CommandResponse, Rejection};
use escapement_domain::starts::StartRequest;
use futures::future::join;
use tokio::sync::RwLock;

use super::bulk::propose_once;
use super::drafting::{ExistingTask, SubmissionTimes, new_task, update};
use super::occurrences::TaskSchedule;
use super::pairing::LeasePairing;
use super::proposing::{Proposer, execute_idempotently, is_manual_start, refusal};
use super::router::{InFlight, Submit};
use crate::intent::{Intent, Submission, SubmitError};

/// Maximum commands per task that are queued or in flight.
pub(super) const COMMANDS_MAX: usize = 4_096;
/// How many of them may have to wait for each other.
pub(super) const CHANGES_MAX: usize = 64;
/// Maximum retries of a command because an occurrence became due meanwhile.
pub(super) const ROUNDS_MAX: usize = 16;

/// A command for this task.
pub(super) struct ExecuteCommand {
    pub(super) submit: Submit,
    pub(super) in_flight: InFlight,
    /// Present unless it [is independent](is_independent).
    pub(super) change: Option<InFlight>,
}

impl Message for ExecuteCommand {
    type Result = ();
}

/// See the [module](self).
pub(super) struct TaskActor {
    task: TaskId,
    proposer: Proposer,
    pairing: Arc<LeasePairing>,
    /// Independent commands share it, and a change has it alone.
    turn: Arc<RwLock<()>>,
}

impl TaskActor {
    /// Starts the actor with its full mailbox capacity, because commands may arrive before it first runs.
    pub(super) fn activate(task: TaskId, proposer: Proposer, pairing: Arc<LeasePairing>) -> Addr<Self> {
        Self::create(|ctx| {
            ctx.set_mailbox_capacity(COMMANDS_MAX);
            Self { task, proposer, pairing, turn: Arc::default() }
        })
    }
}

impl Actor for TaskActor {
    type Context = Context<Self>;
}

impl Handler<ExecuteCommand> for TaskActor {
    type Result = ();

    fn handle(
        &mut self,
        ExecuteCommand { submit, in_flight, change }: ExecuteCommand,
        ctx: &mut Self::Context,
    ) {
        let Submit { submission, reply } = submit;
        if reply.is_closed() {
            // The caller is gone and may retry with the same id.
            return;
        }
        let (proposer, pairing) = (self.proposer.clone(), self.pairing.clone());
        let task = self.task;
        // No change is under way, or this message would still be in the mailbox.
        let shared = change.is_none().then(|| self.turn.clone().try_read_owned().ok()).flatten();
        let respond = async move {
            let lease = if change.is_none() { pairing.lease_for(&proposer, &submission).await } else { None };
            // The callers may have stopped waiting.
            let command = async {
                let execute = |submission| execute(proposer.clone(), task, submission);
                let _ = reply.send(execute_idempotently(&proposer, submission, execute).await);
            };
            let lease = async {
                if let Some(Submit {
                    submission: Submission { client, intent: Intent::Shared(request) },
                    reply,
                }) = lease
                {
                    let _ = reply.send(propose_once(&proposer, client, request).await);
                }
            };
            join(command, lease).await;
            drop((in_flight, change));
        };
        if let Some(shared) = shared {
            // The actor's own futures would stand still while it waits for a change.
            tokio::task::spawn_local(async move {
                respond.await;
                drop(shared);
            });
        } else {
            let turn = self.turn.clone();
            ctx.wait(wrap_future(async move {
                let _alone = turn.write().await;
                respond.await;
            }));
        }
    }
}

/// Whether a command need not wait for the response to an earlier one, so that both can share a log entry. The starts of a
/// metered task would only compete for the entry's budget.
pub(super) fn is_independent(proposer: &Proposer, Submission { client, intent }: &Submission) -> bool {
    match intent {
        Intent::OfTask {
            request:
                Request::CompleteAttempt { .. }
                | Request::CompleteWithArtifacts(..)
                | Request::ReportProgress { .. },
            ..
        } => true,
        Intent::OfTask { task, request } if is_manual_start(request) => proposer.replica().read(|replica| {
            let task = replica.tenant_number(&client.tenant).and_then(|tenant| replica.task(tenant, *task));
            task.is_some_and(|task| task.takes_jobs() && !task.is_metered())
        }),
        _ => false,
    }
}

/// Executes a request about one task.
pub(super) async fn execute(
    proposer: Proposer,
    task: TaskId,
    submission: Submission,
) -> Result<CommandResponse, SubmitError> {
    let Submission { client, intent } = submission;
    if let Some(response) = respond_locally(&proposer, &client, &intent) {
        return Ok(response);
    }
    let mut settles_first = matches!(
        intent,
        Intent::UpdateTask { .. }
            | Intent::OfTask { request: Request::PauseTask { .. } | Request::DeleteTask { .. }, .. }
    ) || matches!(&intent, Intent::OfTask { request, .. } if matches!(request.start_request(), Some(StartRequest::Hold { .. })));
    for _ in 0..ROUNDS_MAX {
        if settles_first && proposer.settle(&client.tenant, task).await? {
            continue;
        }
        let response = propose(&proposer, &client, &intent).await?;
        // An occurrence became due between the check and the commit, or the state of a calendar has ended. The command
        // was neither applied nor remembered.
        if !matches!(response.outcome, Err(Rejection::Overdue { .. })) {
            return Ok(response);
        }
        // Only the rejection shows that the task is paused. Settling an active task would waive its jitter.
        settles_first |= matches!(intent, Intent::OfTask { request: Request::ResumeSkipping { .. }, .. });
        proposer.plan_calendars(&client.tenant).await?;
    }
    Err(SubmitError::Busy)
}

/// Responds without the log if possible: with the original response to a repeated command, or with a
/// permanent rejection.
fn respond_locally(proposer: &Proposer, client: &Client, intent: &Intent) -> Option<CommandResponse> {
    if let Some(response) = proposer.recall(client) {
        return Some(response);
    }
    let (task, expected) = match intent {
        Intent::UpdateTask { task, expected_version, .. }
        | Intent::OfTask { request: Request::DeleteTask { task, expected_version }, .. } => {
            (*task, (*expected_version)?)
        }
        _ => return None,
    };
    let index = proposer.replica().applied();
    proposer.replica().read(|state| {
        let current = state.task(state.tenant_number(&client.tenant)?, task)?.version;
        // Versions only grow, so an older expected version can never match.
        (current > expected).then(|| refusal(index, Rejection::VersionMismatch { current }))
    })
}

async fn propose(
    proposer: &Proposer,
    client: &Client,
    intent: &Intent,
) -> Result<CommandResponse, SubmitError> {
    let mut stamp = proposer.stamp()?;
    let request = match intent {
        Intent::CreateTask(draft) => {
            let times = SubmissionTimes { issued_at: client.issued_at, at: stamp.at };
            Request::CreateTasks(vec![new_task((**draft).clone(), times)?])
        }
        Intent::UpdateTask { task, expected_version, definition, covers } => {
            let mut present = present(proposer, client, *task);
            if present.is_none() {
                // This node may not have applied what an earlier leader acknowledged.
                proposer.catch_up().await?;
                present = self::present(proposer, client, *task);
                stamp = proposer.stamp()?;
            }
            update(
                *task,
                *expected_version,
                definition,
                covers.clone(),
                present,
                SubmissionTimes { issued_at: client.issued_at, at: stamp.at },
            )?
        }
        Intent::OfTask { task, request }
            if let Some(StartRequest::Backfill { instants, concurrency, values, .. }) =
                request.start_request()
                && let [from, to] = instants[..] =>
        {
            let planned = planned(proposer, client, *task).await?;
            let instants = planned.map_or(Ok(Vec::new()), |planned| planned.backfill(from, to, stamp.at))?;
            StartRequest::Backfill {
                task: *task,
                instants,
                concurrency: *concurrency,
                values: values.clone(),
            }
            .into()
        }
        Intent::OfTask { task, request } => {
            if let Request::ChangeOccurrence { at: instant, change, .. } = request {
                let planned = planned(proposer, client, *task).await?;
                planned.map_or(Ok(()), |planned| planned.can_change(*instant, *change, stamp.at))?;
            }
            request.clone()
        }
        Intent::Backfill { task, from, to, concurrency } => {
            let planned = planned(proposer, client, *task).await?;
            let instants =
                planned.map_or(Ok(Vec::new()), |planned| planned.backfill(*from, *to, stamp.at))?;
            Request::Backfill { task: *task, instants, concurrency: *concurrency }
        }
        Intent::CreateTasks(_) | Intent::StageTasks { .. } | Intent::Shared(_) | Intent::ChangeTasks(_) => {
            debug_assert!(false, "only single-task requests have an actor");
            return Err(SubmitError::Stopped { reason: "internal error: the request was misrouted".into() });
        }
    };
    proposer.propose_at(stamp, Origin::Client(client.clone()), request).await
}

/// Returns a task's schedule, or `None` if the task does not exist, in which case the log rejects the
/// request.
async fn planned(
    proposer: &Proposer,
    client: &Client,
    task: TaskId,
) -> Result<Option<TaskSchedule>, SubmitError> {
    let read_schedule = || {
        proposer.replica().read(|state| {
            let task = state.task(state.tenant_number(&client.tenant)?, task)?;
            Some(TaskSchedule::of(task, state))
        })
    };
    let mut planned = read_schedule();
    if planned.is_none() {
        // This node may not have applied what an earlier leader acknowledged.
        proposer.catch_up().await?;
        planned = read_schedule();
    }
    planned.transpose()
}

fn present(proposer: &Proposer, client: &Client, task: TaskId) -> Option<ExistingTask> {
    proposer.replica().read(|state| {
        let task = state.task(state.tenant_number(&client.tenant)?, task)?;
        Some(ExistingTask { created_at: task.created_at, timing: task.rules.timing })
    })
}
