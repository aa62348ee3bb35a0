//! Executes or dry-runs atomic changes to several tasks.
//!
//! Does not contain: the task actors. Each change names the version that it expects, and the log rejects it
//! after a concurrent change.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::limits::FIRES_PER_COMMAND_MAX;
use escapement_base::timestamp::{Stamp, Timestamp};
use escapement_domain::messages::command::{Client, Command, Origin, Request, TaskChange, TaskChanges};
use escapement_domain::messages::response::{CommandResponse, Rejection};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::Task;
use futures::future::{join, join_all};

use super::drafting::{ExistingTask, SubmissionTimes, new_task, replacement, restored, unschedulable};
use super::proposing::{Proposer, overdue};
use crate::intent::{SubmitError, TaskChangeRequest, TaskChangeRequests};
use crate::local_replica::LocalReplica;

/// Maximum retries because an occurrence became due meanwhile.
const ROUNDS_MAX: usize = 16;

pub(super) async fn execute(
    proposer: &Proposer,
    client: Client,
    changes: TaskChangeRequests,
) -> Result<CommandResponse, SubmitError> {
    if let Some(response) = proposer.recall(&client) {
        return Ok(response);
    }
    if proposer.replica().read(ClusterState::revisions) < changes.seen {
        // This node has not applied what an earlier leader acknowledged.
        proposer.catch_up().await?;
    }
    for _ in 0..ROUNDS_MAX {
        let stamp = proposer.stamp()?;
        let (settling, present) =
            proposer.replica().read(|state| inspect(state, &client, &changes, stamp.at));
        let request = request(&client, &changes, &present, stamp.at)?;
        // Propose these with one timestamp and without waiting in between. With many tasks, another
        // occurrence would be due by then.
        let settled = settling.into_iter().map(|due| proposer.propose_at(stamp, Origin::Scheduler, due));
        let changed = proposer.propose_at(stamp, Origin::Client(client.clone()), request);
        // Anything that could not be settled is still overdue, and the response says so.
        let (_, response) = join(join_all(settled), changed).await;
        let response = response?;
        if !matches!(response.outcome, Err(Rejection::Overdue { .. })) {
            return Ok(response);
        }
    }
    Err(SubmitError::Busy)
}

/// A copy of this node's state, on which changes are tried one after the other.
#[derive(Debug)]
pub struct DryRun {
    state: ClusterState,
    index: u64,
}

impl DryRun {
    /// Copies the state.
    #[must_use]
    pub fn of(replica: &LocalReplica) -> Self {
        replica.read(|state| Self { state: state.fork(), index: replica.applied() })
    }

    /// Returns the response that the changes would get after the earlier ones.
    ///
    /// # Errors
    /// [`SubmitError::Unschedulable`], as from the leader.
    pub fn change(
        &mut self,
        client: &Client,
        changes: &TaskChangeRequests,
    ) -> Result<CommandResponse, SubmitError> {
        self.index += 1;
        let Self { state, index } = self;
        let logged = state.log_time();
        let stamp =
            Stamp { at: client.issued_at.max(logged.at), ahead_ms: 0, corrections: logged.corrections };
        for _ in 0..ROUNDS_MAX {
            let (settling, present) = inspect(state, client, changes, stamp.at);
            if settling.is_empty() {
                let request = request(client, changes, &present, stamp.at)?;
                let command = Command { stamp, origin: Origin::Client(client.clone()), request };
                return Ok(state.apply(*index, &command, &mut Vec::new()));
            }
            for request in settling {
                state.apply(*index, &Command { stamp, origin: Origin::Scheduler, request }, &mut Vec::new());
            }
        }
        Err(SubmitError::Busy)
    }
}

/// Returns the requests that settle the tasks' overdue occurrences, and the current state of each task.
fn inspect(
    state: &ClusterState,
    client: &Client,
    changes: &TaskChangeRequests,
    at: Timestamp,
) -> (Vec<Request>, Vec<Option<ExistingTask>>) {
    let tenant = state.tenant_number(&client.tenant);
    let find = |task: TaskId| state.task(tenant?, task);
    let tasks: Vec<Option<&Task>> =
        changes.items.iter().map(|(_, requested)| find(requested.task())).collect();
    let mut settling = Vec::new();
    let mut due = Vec::new();
    for request in tasks.iter().flatten().filter_map(|task| overdue(task, state, at)) {
        match request {
            Request::Fire(items) => due.extend(items),
            moved => settling.push(moved),
        }
    }
    settling.extend(due.chunks(FIRES_PER_COMMAND_MAX).map(|items| Request::Fire(items.to_vec())));
    let present = |task: &Task| ExistingTask { created_at: task.created_at, timing: task.rules.timing };
    (settling, tasks.into_iter().map(|task| task.map(present)).collect())
}

fn request(
    client: &Client,
    changes: &TaskChangeRequests,
    present: &[Option<ExistingTask>],
    at: Timestamp,
) -> Result<Request, SubmitError> {
    let times = SubmissionTimes { issued_at: client.issued_at, at };
    let mut items = Vec::with_capacity(present.len());
    for ((pointer, requested), present) in changes.items.iter().zip(present) {
        let change =
            change(requested, *present, times).map_err(|error| with_pointer_prefix(pointer, error))?;
        items.push((Arc::clone(pointer), change));
    }
    Ok(Request::ChangeTasks(TaskChanges { items, seen: changes.seen, since: Since }))
}

fn change(
    requested: &TaskChangeRequest,
    present: Option<ExistingTask>,
    times: SubmissionTimes,
) -> Result<TaskChange, SubmitError> {
    Ok(match requested {
        TaskChangeRequest::Create(draft) => TaskChange::Create(new_task((**draft).clone(), times)?),
        TaskChangeRequest::Restore { draft, lineage, .. } => TaskChange::Restore {
            new: restored(draft, lineage.created_at, times.at)?,
            lineage: lineage.clone(),
            since: Since,
        },
        TaskChangeRequest::Update { task, version, definition, paused, covers } => {
            let (rules, definition, next) = replacement(*task, definition, present, times)?;
            TaskChange::Update {
                task: *task,
                version: *version,
                rules,
                definition,
                next,
                paused: *paused,
                covers: covers.clone(),
            }
        }
        TaskChangeRequest::Delete { task, version } => TaskChange::Delete { task: *task, version: *version },
    })
}

fn with_pointer_prefix(place: &str, error: SubmitError) -> SubmitError {
    match error {
        SubmitError::Unschedulable { pointer, detail } => unschedulable(format!("{place}{pointer}"), detail),
        other => other,
    }
}
