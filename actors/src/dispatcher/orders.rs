//! Converts an incarnation's grants into orders for executors.
//!
//! Does not contain: whether and when an order is executed.

use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, Incarnation, NodeId, TenantId};
use escapement_domain::dependencies::rules::chains::AttemptValues;
use escapement_domain::executions::failure::{Failure, FailureClass};
use escapement_domain::executions::state::Execution;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::action::{Action, Operation};
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::inputs;
use escapement_domain::tasks::sealed::Sealed;

use crate::ports::AttemptOrder;

/// An attempt granted to this node.
pub(super) struct Granted {
    pub(super) tenant: TenantId,
    pub(super) execution: ExecutionId,
    pub(super) token: u64,
    /// Whether it was cancelled before it started.
    pub(super) cancelling: bool,
    pub(super) work: Work,
}

/// The work of a granted attempt.
pub(super) enum Work {
    /// A no-op that succeeds immediately.
    Nothing,
    /// An order for an executor.
    Order(Box<AttemptOrder>),
    /// The action cannot be read or prepared.
    Impossible(Failure),
}

/// Returns the execution's attempt if it is granted to this incarnation.
pub(super) fn granted(
    state: &ClusterState,
    execution: ExecutionId,
    node: NodeId,
    incarnation: Incarnation,
) -> Option<Granted> {
    let attempt = state.attempt(execution).filter(|it| it.grant.of_node() == Some((node, incarnation)))?;
    let token = attempt.grant.token;
    let work = work_of(attempt.state, attempt.open, token);
    Some(Granted { tenant: attempt.tenant, execution, token, cancelling: attempt.is_cancelled, work })
}

/// Returns the fencing token under which an incarnation holds an execution.
pub(super) fn token_of(
    state: &ClusterState,
    execution: ExecutionId,
    worker: (NodeId, Incarnation),
) -> Option<u64> {
    let grant = state.attempt(execution)?.grant;
    (grant.of_node() == Some(worker)).then_some(grant.token)
}

/// Returns all executions granted to an incarnation.
pub(super) fn held(state: &ClusterState, node: NodeId, incarnation: Incarnation) -> Vec<ExecutionId> {
    let worker = state.workers().get(&(node, incarnation));
    worker.map(|worker| worker.held.iter().copied().collect()).unwrap_or_default()
}

fn work_of(state: &ClusterState, open: &Execution, token: u64) -> Work {
    let definition = match open.definition.open_definition() {
        Ok(definition) => definition,
        Err(error) => return Work::Impossible(Failure::new(error.to_string())),
    };
    let values = state.values_of(open);
    // Even a no-op fails if its values are invalid or missing, or if its call is refused.
    if let Action::Builtin { operation: Operation::Noop, parameters } = &definition.action
        && state.step_of(open).map_or(open, |(whole, ..)| whole).caller().is_none()
        && values.as_ref().is_none_or(|values| values.parameters.is_empty() && parameters.is_none())
    {
        return Work::Nothing;
    }
    match build_order(state, open, token, definition, values) {
        Ok(order) => Work::Order(Box::new(order)),
        Err(failure) => Work::Impossible(failure),
    }
}

/// Builds the order of an execution's attempt, for a node or an agent.
///
/// # Errors
/// The failure of an attempt whose action cannot be read or prepared.
pub fn order_of(state: &ClusterState, open: &Execution, token: u64) -> Result<AttemptOrder, Failure> {
    let definition = open.definition.open_definition().map_err(|error| Failure::new(error.to_string()))?;
    build_order(state, open, token, definition, state.values_of(open))
}

fn build_order(
    state: &ClusterState,
    open: &Execution,
    token: u64,
    definition: Definition,
    values: Option<AttemptValues>,
) -> Result<AttemptOrder, Failure> {
    let cause = state.cause_of(open);
    let without_cause = cause.is_none() && !definition.inputs.is_empty();
    let action = inputs::action_of(definition, cause.as_deref())
        .map_err(|error| Failure { class: FailureClass::Inputs, ..Failure::new(error.to_string()) })?;
    let task = state.tasks().get(open.slot).filter(|task| task.id == open.task);
    Ok(AttemptOrder {
        tenant: state.tenant_name(open.tenant).map(|name| name.to_string()).unwrap_or_default(),
        task: open.task,
        owner: task.map(|task| task.owner.to_string()).unwrap_or_default(),
        requested_by: open.requested_by.as_ref().map(ToString::to_string),
        execution: open.id,
        attempt: open.attempts,
        fencing_token: token,
        scheduled_at: open.scheduled_at,
        action,
        without_cause,
        values: values.map(Arc::new),
        result_bytes_max: state.result_bytes_max(open),
        timeout: open.rules.timeout,
        correlation_id: open.correlation().to_string(),
        retry_items: open.retry_items.as_ref().and_then(Sealed::text).map(str::to_owned),
    })
}
