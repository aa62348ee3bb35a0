//! Keys in the storage. They are big endian, so that byte order matches logical order.
//!
//! Every key of a tenant starts with its group and tenant id.

use escapement_base::identifier::{ExecutionId, GroupId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::state::Status;

/// The only Raft group.
pub(crate) const GROUP: GroupId = GroupId(0);
/// Length of a tenant's key prefix.
pub(crate) const SCOPE_BYTES: usize = 8;
/// The key under which each read model stores its format version.
pub(crate) const MARKER: &[u8] = b"";

/// The key prefix of a tenant.
pub(crate) fn scope(tenant: TenantId) -> Vec<u8> {
    let mut key = Vec::with_capacity(48);
    key.extend_from_slice(&GROUP.0.to_be_bytes());
    key.extend_from_slice(&tenant.0.to_be_bytes());
    key
}

/// Splits a key into its tenant and the rest.
pub(crate) fn tenant_of(key: &[u8]) -> Option<(TenantId, &[u8])> {
    let (scope, rest) = key.split_first_chunk::<SCOPE_BYTES>()?;
    let (_, tenant) = scope.split_last_chunk::<4>()?;
    Some((TenantId(u32::from_be_bytes(*tenant)), rest))
}

/// A key greater than every key with this prefix.
pub(crate) fn end_of(mut prefix: Vec<u8>) -> Vec<u8> {
    prefix.extend_from_slice(&[0xff; 48]);
    prefix
}

/// A block of the event log.
pub(crate) fn block(tenant: TenantId, first: u64) -> Vec<u8> {
    let mut key = scope(tenant);
    key.extend_from_slice(&first.to_be_bytes());
    key
}

/// The first sequence that the key of a block names.
pub(crate) fn first_of_block(key: &[u8]) -> Option<(TenantId, u64)> {
    let (tenant, first) = tenant_of(key)?;
    Some((tenant, u64::from_be_bytes(first.try_into().ok()?)))
}

/// A tenant's key for a numbered item: a quarter hour, or a log stride.
pub(crate) fn numbered(tenant: TenantId, number: u64) -> Vec<u8> {
    let mut key = scope(tenant);
    key.extend_from_slice(&number.to_be_bytes());
    key
}

/// The number in a [`numbered`] key.
pub(crate) fn number_of(key: &[u8]) -> Option<u64> {
    key.split_last_chunk::<8>().map(|(_, number)| u64::from_be_bytes(*number))
}

/// The key prefix of a task.
pub(crate) fn stream(tenant: TenantId, task: TaskId) -> Vec<u8> {
    let mut key = scope(tenant);
    key.extend_from_slice(&task.0.to_be_bytes());
    key
}

/// A position in a task's stream.
pub(crate) fn position(tenant: TenantId, task: TaskId, position: u64) -> Vec<u8> {
    let mut key = stream(tenant, task);
    key.extend_from_slice(&position.to_be_bytes());
    key
}

/// An execution.
pub(crate) fn execution(tenant: TenantId, execution: ExecutionId) -> Vec<u8> {
    with_execution(scope(tenant), execution)
}

/// The key prefix of a task's executions with a status.
pub(crate) fn task_status(tenant: TenantId, task: TaskId, status: Status) -> Vec<u8> {
    let mut key = stream(tenant, task);
    key.push(status as u8);
    key
}

/// Splits a key that starts with [`task_status`] into the task, that prefix and the execution.
pub(crate) fn task_execution_of(key: &[u8]) -> Option<(TaskId, &[u8], ExecutionId)> {
    let task = TaskId(u128::from_be_bytes(*tenant_of(key)?.1.first_chunk()?));
    Some((task, key.split_last_chunk::<16>()?.0, last_execution(key)?))
}

/// The key prefix of executions with a status.
pub(crate) fn status(tenant: TenantId, status: Status) -> Vec<u8> {
    let mut key = scope(tenant);
    key.push(status as u8);
    key
}

/// The key prefix of the executions of a run.
pub(crate) fn run(tenant: TenantId, run: ExecutionId) -> Vec<u8> {
    with_execution(scope(tenant), run)
}

/// The key prefix of the execution of a timer. A timer's key contains no zero byte.
pub(crate) fn timer(tenant: TenantId, task: TaskId, timer_key: &str, sequence: u64) -> Vec<u8> {
    [&stream(tenant, task)[..], timer_key.as_bytes(), &[0], &sequence.to_be_bytes()].concat()
}

/// Appends an execution id to a prefix.
pub(crate) fn with_execution(mut prefix: Vec<u8>, execution: ExecutionId) -> Vec<u8> {
    prefix.extend_from_slice(&execution.0.to_be_bytes());
    prefix
}

/// Returns the smallest id of an execution scheduled at this time.
pub(crate) fn first_at(instant: Timestamp) -> ExecutionId {
    ExecutionId(u128::from(u64::try_from(instant.0).unwrap_or(0)) << 80)
}

/// The execution that a key ends with.
pub(crate) fn last_execution(key: &[u8]) -> Option<ExecutionId> {
    key.split_last_chunk::<16>().map(|(_, execution)| ExecutionId(u128::from_be_bytes(*execution)))
}
