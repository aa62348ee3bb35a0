//! Carries out what is not about one task: lists of new tasks, bulks of which all or none is created, leases, and what a
//! tenant's tasks share: calendars, pools, limits, breakers, queues.
//!
//! Absent on purpose: single tasks, which have actors, and lists that do not fit into one command.

use std::sync::Arc;
use std::time::Duration;

use escapement_domain::answer::{Accepted, Answer};
use escapement_domain::command::{Client, Origin, Request};
use escapement_domain::identifier::CommandId;
use escapement_domain::limits::CREATES_PER_COMMAND_MAX;
use escapement_domain::timestamp::Span;

use super::changing;
use super::drafting::{Moments, each, new_task, planned, unschedulable};
use super::proposing::Proposer;
use crate::intent::{Draft, Intent, Submission, SubmitError};

/// How long a committed bulk is waited for.
const BULK_WAIT: Duration = Duration::from_secs(10);

/// Carries a submission out that is not about one task.
pub(super) async fn carry(proposer: Proposer, submission: Submission) -> Result<Answer, SubmitError> {
    let Submission { client, intent } = submission;
    match intent {
        Intent::CreateTasks(drafts) => create(&proposer, client, drafts).await,
        Intent::StageTasks { bulk, part, tasks } => stage(&proposer, client, bulk, part, tasks).await,
        Intent::ChangeTasks(wishes) => changing::carry(&proposer, client, wishes).await,
        Intent::Shared(Request::CommitStaged { bulk, parts }) => commit(&proposer, client, bulk, parts).await,
        Intent::Shared(Request::Lease { queue, wait, .. })
            if !concerns_the_log(&proposer, &client, &queue, wait)? =>
        {
            let index = proposer.machine().applied();
            Ok(Answer { index, outcome: Ok(Accepted::Leased(Vec::new())) })
        }
        Intent::Shared(request) => put_once(&proposer, client, request).await,
        Intent::CreateTask(_) | Intent::UpdateTask { .. } | Intent::Backfill { .. } | Intent::OfTask(..) => {
            debug_assert!(false, "what is about one task goes to its actor");
            Err(SubmitError::Stopped { reason: "the request went astray".into() })
        }
    }
}

/// Proposes what needs nothing of the state, unless it has its answer from before.
async fn put_once(proposer: &Proposer, client: Client, request: Request) -> Result<Answer, SubmitError> {
    match proposer.recall(&client) {
        Some(answer) => Ok(answer),
        None => proposer.propose(Origin::Client(client), request).await,
    }
}

/// Whether the log has to know that a worker asks for what waits in a queue: there is something to take, or gates hold it up and
/// the worker has a place in their lines to claim.
fn concerns_the_log(
    proposer: &Proposer,
    client: &Client,
    queue: &Arc<str>,
    wait: Span,
) -> Result<bool, SubmitError> {
    let machine = proposer.machine();
    let tenant = machine.read(|replica| replica.tenant_number(&client.tenant));
    let Some(tenant) = tenant else { return Ok(false) };
    if machine.read(|replica| replica.queue().waiting_in(tenant, queue) > 0)
        || proposer.recall(client).is_some()
    {
        return Ok(true);
    }
    if !machine.read(|replica| replica.queue().is_held_up(tenant, queue)) {
        return Ok(false);
    }
    let until = proposer.stamp()?.at.plus(wait);
    Ok(machine.read(|replica| replica.queue().wants_attendance(tenant, queue, until)))
}

async fn create(proposer: &Proposer, client: Client, drafts: Vec<Draft>) -> Result<Answer, SubmitError> {
    fits(&drafts)?;
    if let Some(answer) = proposer.recall(&client) {
        return Ok(answer);
    }
    let stamp = proposer.stamp()?;
    let tasks = each(drafts, Moments { issued_at: client.issued_at, at: stamp.at }, planned)?;
    proposer.propose_at(stamp, Origin::Client(client), Request::CreateTasks(tasks)).await
}

fn fits(drafts: &[Draft]) -> Result<(), SubmitError> {
    if drafts.len() <= CREATES_PER_COMMAND_MAX {
        return Ok(());
    }
    let detail =
        format!("a part holds {} tasks; at most {CREATES_PER_COMMAND_MAX} are allowed", drafts.len());
    Err(unschedulable("", detail))
}

async fn stage(
    proposer: &Proposer,
    client: Client,
    bulk: CommandId,
    part: u32,
    drafts: Vec<Draft>,
) -> Result<Answer, SubmitError> {
    fits(&drafts)?;
    if let Some(answer) = proposer.recall(&client) {
        return Ok(answer);
    }
    let stamp = proposer.stamp()?;
    let tasks = each(drafts, Moments { issued_at: client.issued_at, at: stamp.at }, new_task)?;
    proposer.propose_at(stamp, Origin::Client(client), Request::StageTasks { bulk, part, tasks }).await
}

async fn commit(
    proposer: &Proposer,
    client: Client,
    bulk: CommandId,
    parts: u32,
) -> Result<Answer, SubmitError> {
    let answer = proposer.propose(Origin::Client(client), Request::CommitStaged { bulk, parts }).await?;
    if answer.outcome.is_ok() {
        let ended = tokio::time::timeout(BULK_WAIT, ended(proposer, bulk)).await;
        ended.map_err(|_| SubmitError::Unknown)?;
    }
    Ok(answer)
}

/// Resolves when every task of a committed bulk is created.
async fn ended(proposer: &Proposer, bulk: CommandId) {
    let mut applied = proposer.machine().watch_applied();
    loop {
        applied.mark_unchanged();
        if !proposer.machine().read(|replica| replica.has_bulk(bulk)) {
            return;
        }
        if applied.changed().await.is_err() {
            return;
        }
    }
}
