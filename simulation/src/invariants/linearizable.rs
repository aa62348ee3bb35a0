//! Reads and writes of a task are linearizable: each takes effect at one moment between its call and its
//! response.
//!
//! The log gives the order of all writes. A write must be committed between its call and its response. A
//! returned task state must match an entry that was committed by the time of the response, and is no older
//! than any entry that was applied before the call.

use std::collections::BTreeMap;

use escapement_base::identifier::TaskId;
use escapement_domain::messages::record::Record;
use escapement_domain::state::ClusterState;
use escapement_service::tasks::view::TaskState;

use super::effects::effects;
use super::task_history::TaskHistories;
use crate::evidence::{ClientRequest, ClientResponse, Evidence, ObservedTask, Operation, OperationOutcome};

/// A task's state from a log index on, or `None` if it did not exist.
type TaskVersionAt = (u64, Option<(u32, TaskState)>);

pub(super) fn check(evidence: &Evidence, _histories: &TaskHistories) -> Vec<String> {
    check_logs(evidence, evidence.records.iter().map(|record| (0, record)))
}

/// Checks against the interleaved logs of several clusters. Each record comes with the number of its cluster.
pub(super) fn check_logs<'a>(
    evidence: &Evidence,
    logs: impl Iterator<Item = (usize, &'a Record)>,
) -> Vec<String> {
    let mut found = Vec::new();
    let effects = effects(evidence);
    let histories = histories(logs);
    for operation in &evidence.operations {
        let OperationOutcome::Done(done) = &operation.knowledge else { continue };
        let of = effects.get(&operation.number.to_string()).map_or(&[][..], Vec::as_slice);
        // A bulk takes effect with its first entry. The rest of a large one is applied after the response.
        let first = of.first().map(|record| record.header.log_index);
        let is_all = operation.wish.entries().is_none();
        let decides = |record: &&&Record| !is_all || Some(record.header.log_index) == first;
        found.extend(of.iter().filter(decides).filter_map(|record| check_write(evidence, operation, record)));
        let seen = match done {
            ClientResponse::Task(ObservedTask { task, version, state }) => {
                Some((*task, Some((*version, *state))))
            }
            ClientResponse::Absent => match operation.wish {
                ClientRequest::Read(task) => Some((task, None)),
                _ => None,
            },
            _ => None,
        };
        if let Some((task, observed)) = seen {
            let history = histories.get(&task).map_or(&[][..], Vec::as_slice);
            found.extend(check_read(evidence, operation, task, observed, history));
        }
    }
    found
}

fn check_write(evidence: &Evidence, operation: &Operation, record: &Record) -> Option<String> {
    let at = evidence.committed_at(record);
    let within = operation.issued <= at && at <= operation.answered;
    (!within).then(|| {
        format!(
            "operation {} was called at {} ms, returned at {} ms and committed at {at} ms",
            operation.number, operation.issued, operation.answered
        )
    })
}

fn check_read(
    evidence: &Evidence,
    operation: &Operation,
    task: TaskId,
    observed: Option<(u32, TaskState)>,
    history: &[TaskVersionAt],
) -> Option<String> {
    // The last entries that were applied on any node before the call, and by the response.
    let upto = |time: u64| {
        let last = evidence.committed.iter().take_while(|(_, at)| **at <= time).last();
        last.map_or(0, |(index, _)| *index)
    };
    let from = before(evidence, operation.issued);
    let to = upto(operation.answered);
    let first = history.iter().rposition(|(index, _)| *index <= from);
    let possible = history
        .iter()
        .enumerate()
        .filter(|(place, (index, _))| first.is_none_or(|first| *place >= first) && *index <= to);
    let absent_at_first = first.is_none() && observed.is_none();
    let fits = absent_at_first || possible.into_iter().any(|(_, (_, held))| *held == observed);
    (!fits).then(|| {
        format!(
            "operation {} read task {task} as {observed:?}, but from entry {from} to {to} it was {history:?}",
            operation.number
        )
    })
}

/// The last entry that was applied on any node before a simulated time.
fn before(evidence: &Evidence, time: u64) -> u64 {
    let last = evidence.committed.iter().take_while(|(_, at)| **at < time).last();
    last.map_or(0, |(index, _)| *index)
}

/// The state history of every task.
fn histories<'a>(logs: impl Iterator<Item = (usize, &'a Record)>) -> BTreeMap<TaskId, Vec<TaskVersionAt>> {
    let mut histories: BTreeMap<TaskId, Vec<TaskVersionAt>> = BTreeMap::new();
    let mut replicas: BTreeMap<usize, ClusterState> = BTreeMap::new();
    for (cluster, record) in logs {
        let state = replicas.entry(cluster).or_default();
        state.evolve(record);
        let Some(task) = record.event.task().filter(|_| record.header.origin.is_none()) else { continue };
        let held = state.task(record.header.tenant, task);
        let now = held.map(|task| (task.version, task.phase()));
        let history = histories.entry(task).or_default();
        if history.last().map(|(_, held)| held) != Some(&now) {
            history.push((record.header.log_index, now));
        }
    }
    histories
}
