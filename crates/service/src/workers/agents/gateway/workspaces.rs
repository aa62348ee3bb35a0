//! Tells a host which of its workspaces belong to runs that have ended, and which of those no retry can need.

use std::time::Duration;

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_domain::executions::state::Status;
use escapement_domain::hosts::protocol::WORKSPACES_MAX;

use super::identity::AuthenticatedAgent;
use crate::workers::agents::AgentService;

/// How long a response waits for the outcomes of runs.
const HISTORY_TIMEOUT: Duration = Duration::from_millis(200);

impl AgentService<'_> {
    /// Those of a host's workspaces whose runs have ended, each with whether to remove it at once: the run has succeeded, or
    /// it cannot be retried because it, its task or its tenant was deleted.
    pub(super) async fn ended_runs(
        self,
        agent: &AuthenticatedAgent,
        mut runs: Vec<(TenantId, ExecutionId)>,
    ) -> Vec<(ExecutionId, bool)> {
        // A node serves all tenants. An agent has one, whose number changes when it moves.
        let tenant_of = |named| if agent.id.0 == TenantId::CLUSTER { named } else { agent.id.0 };
        let replica = &self.deps.replica;
        runs.truncate(WORKSPACES_MAX);
        runs.retain(|(tenant, run)| {
            replica.read(|state| state.execution(*run).is_none_or(|it| it.tenant != tenant_of(*tenant)))
        });
        if runs.is_empty() {
            return Vec::new();
        }

        let history = &self.deps.read_models;
        let folded = tokio::time::timeout(HISTORY_TIMEOUT, history.wait_folded(replica.applied())).await;
        let is_current = matches!(folded, Ok(Ok(())));
        let outcome = |(tenant, run)| {
            let tenant = tenant_of(tenant);
            let row = history.execution(tenant, run).ok()?;
            if !is_current {
                // Keeping a workspace is always safe. About the others, the host asks again.
                return row
                    .filter(|row| row.status.is_final() && row.status != Status::Succeeded)
                    .map(|_| (run, false));
            }

            let is_complete = history.complete();
            let is_deleted = replica.read(|state| {
                // The tasks and runs of a tenant that moves are missing from the state, although they exist.
                let is_settled =
                    agent.is_current(state) && !state.is_moving(tenant) && state.execution(run).is_none();
                is_settled && row.as_ref().map_or(is_complete, |row| state.task(tenant, row.task).is_none())
            });
            Some((run, is_deleted || row.is_some_and(|row| row.status == Status::Succeeded)))
        };
        runs.into_iter().filter_map(outcome).collect()
    }
}
