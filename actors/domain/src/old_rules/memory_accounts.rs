//! The memory accounts of format 24, which decide until the cluster adopts [`Capability::CompleteAccounts`].
//!
//! They are kept in every format, so adopting a format counts nothing again.
//!
//! [`Capability::CompleteAccounts`]: crate::encoding::capability::Capability::CompleteAccounts

use escapement_base::identifier::TenantId;
use escapement_base::planted::Bug;

use crate::executions::state::Execution;
use crate::state::ClusterState;
use crate::state::accounts::{Accounts, RUN_BYTES, TASK_BYTES, VALUE_BYTES, size_of_value};
use crate::state::footprint::Account;
use crate::tasks::state::Task;
use crate::tenants::memory::MemoryUsage;

const EXECUTION_BYTES: usize = 1_000;
/// A shorter definition is covered by the fixed cost of its executions.
const COUNTED_DEFINITION_BYTES_MIN: usize = 512;

fn bytes_of(open: &Execution) -> usize {
    let bound = open.binding.as_ref().map_or(0, |binding| {
        let options = &binding.options;
        let of_key = options
            .key
            .as_ref()
            .map_or(0, |key| RUN_BYTES + key.len() + VALUE_BYTES * binding.requesters.len());
        let reason = options.override_reason.as_ref().map_or(0, |reason| reason.len());
        let for_workers = options.headers.as_ref().map_or(0, |headers| RUN_BYTES + headers.size())
            + options.given_defaults.as_ref().map_or(0, |names| RUN_BYTES + VALUE_BYTES * names.len())
            + options.hand_backs.as_ref().map_or(0, |all| RUN_BYTES + all.worker_bytes());
        size_of_value(binding.parameters.as_ref())
            + size_of_value(binding.matrix.as_ref())
            + of_key
            + reason
            + for_workers
    });
    EXECUTION_BYTES + bound + size_of_value(open.cause.as_ref()) + size_of_value(open.retry_items.as_ref())
}

impl Task {
    pub(crate) fn old_account_bytes(&self) -> usize {
        let state = &self.activity.carryover;
        let state_bytes = size_of_value(state.watermarks.as_ref()) + state.exemptions.memory_bytes();
        TASK_BYTES + self.definition.size() + state_bytes
    }
}

impl Accounts {
    pub(crate) fn old_opened(&mut self, open: &Execution) {
        self.executions.add(open.tenant, bytes_of(open));

        let size = open.definition.size();
        if size >= COUNTED_DEFINITION_BYTES_MIN {
            let users =
                self.definitions.entry((open.tenant, open.task, open.task_version, size)).or_default();
            *users += 1;
            if *users == 1 {
                self.executions.add(open.tenant, size);
            }
        }
    }

    pub(crate) fn old_closed(&mut self, open: &Execution) {
        if !Bug::LeakedAccount.is_planted() {
            self.executions.remove(open.tenant, bytes_of(open));
        }

        let size = open.definition.size();
        let key = (open.tenant, open.task, open.task_version, size);
        let Some(users) = self.definitions.get_mut(&key) else { return };
        *users -= 1;
        if *users == 0 {
            self.definitions.remove(&key);
            self.executions.remove(open.tenant, size);
        }
    }
}

impl ClusterState {
    pub(crate) fn old_memory_usage(&self, tenant: Option<TenantId>) -> MemoryUsage {
        let Accounts { tasks, bulks, backfills, executions, .. } = &self.accounts;
        MemoryUsage {
            tasks: tasks.of(tenant) + bulks.of(tenant),
            executions: executions.of(tenant),
            timers: self.timers.held.of(tenant),
            runs: self.workflows.held.of(tenant)
                + self.chains.held.of(tenant)
                + self.publications.held.of(tenant)
                + backfills.of(tenant),
            requests: self.window.held(tenant),
        }
    }
}
