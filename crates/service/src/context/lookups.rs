//! Lookups in the replicated state that every feature needs.

use std::time::Duration;

use escapement_domain::base::identifier::{TaskId, TenantId};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::state::Stream;

use crate::context::read_models::EventQuery;
use crate::{Service, ServiceError};

/// How long a new cluster may take to learn that all members support a format.
const ADOPTION_WAIT: Duration = Duration::from_secs(2);

impl Service {
    /// Returns the head of a task's stream once the read models have reached it; `None` for an unknown task.
    pub(crate) async fn stream_head(
        &self,
        tenant: TenantId,
        task: TaskId,
    ) -> Result<Option<Stream>, ServiceError> {
        let machine = &self.deps.machine;
        let (head, applied) =
            machine.read(|replica| (replica.task(tenant, task).map(|task| task.stream), machine.applied()));
        self.await_folded(applied).await?;
        Ok(head)
    }

    /// One event, unless it has been pruned.
    pub(crate) fn event_at(&self, tenant: TenantId, sequence: u64) -> Result<Option<Record>, ServiceError> {
        let Some(after) = sequence.checked_sub(1) else { return Ok(None) };
        let page =
            self.deps.read_models.events(tenant, &EventQuery { after, limit: 1, from: None, to: None })?;
        Ok(page.records.into_iter().next().filter(|record| record.header.sequence == sequence))
    }

    /// Requires every member to support a capability. Waits briefly, because a new leader has to find
    /// that out first.
    pub(crate) async fn require(&self, capability: Capability, what: &str) -> Result<(), ServiceError> {
        let machine = &self.deps.machine;
        let mut applied = machine.watch_applied();
        let known = async {
            while !machine.supports(capability) {
                if applied.changed().await.is_err() {
                    return;
                }
            }
        };
        let _ = tokio::time::timeout(ADOPTION_WAIT, known).await;
        if machine.supports(capability) {
            return Ok(());
        }
        if machine.applied() == 0 {
            let status = self.deps.cluster.status().await;
            if let ([], [cause, ..]) = (&status.nodes[..], &status.own_warnings[..]) {
                return Err(ServiceError::Unprepared { reason: cause.clone() });
            }
        }
        let reason =
            format!("not every node supports {what} yet: upgrade the others first, and see storage.format");
        Err(ServiceError::Unprepared { reason })
    }

    pub(crate) fn tenant_number(&self, name: &str) -> Option<TenantId> {
        self.deps.machine.read(|replica| replica.tenant_number(name))
    }
}
