//! The events of tasks and tenants.

use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::LogTime;
use escapement_boxed::boxed;
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::state::Stream;
use escapement_security::Permission;

use super::AuditService;
use crate::context::caller::{Caller, may_audit};
use crate::context::error::ServiceError;
use crate::context::lookups::first_position;
use crate::context::read_models::{EventPage, EventQuery, StreamPage};

impl<'a> AuditService<'a> {
    /// Returns a task's events after a position in its stream, oldest first. Also works for deleted tasks.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn task_events(
        self,
        caller: &Caller,
        task: TaskId,
        after: u64,
        limit: usize,
    ) -> Result<StreamPage, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.require_readable(caller, task)?;
        let tenant = self.tenant_number(caller.tenant()).ok_or(ServiceError::NoSuchTask)?;
        let head = self.stream_head(tenant, task).await?;
        let mut page = self.deps.read_models.stream(tenant, task, head, after, limit)?;
        for record in &mut page.records {
            if let Some(redacted) = self.names_for(caller).redacted(record) {
                *record = redacted;
            }
        }
        let unknown = page.records.is_empty() && after == 0 && head.is_none();
        if unknown { Err(ServiceError::NoSuchTask) } else { Ok(page) }
    }

    /// Whether the caller may see the secrets in a task's definitions. This requires the right to change the
    /// task or, if it was deleted, all tasks.
    #[must_use]
    pub fn may_see_secrets(self, caller: &Caller, task: TaskId) -> bool {
        caller.may_change_task(self.find_task(caller.tenant(), task).as_ref()).is_ok()
    }

    /// Returns a tenant's events, oldest first. Naming a tenant other than the caller's requires a
    /// cluster-admin.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn audit_events(
        self,
        caller: &Caller,
        tenant: Option<&str>,
        task: Option<TaskId>,
        query: &EventQuery,
    ) -> Result<EventPage, ServiceError> {
        let name = may_audit(caller, tenant)?;
        self.await_history(caller.consistency).await?;
        match (self.tenant_number(name), task) {
            (Some(number), None) => Ok(self.deps.read_models.events(number, query)?),
            (Some(number), Some(task)) => {
                let head = self.stream_head(number, task).await?;
                self.events_of(number, task, head, query)
            }
            (None, _) if tenant.is_none() => Ok(EventPage::default()),
            (None, _) => Err(ServiceError::NoSuchTenant),
        }
    }

    /// Applies a query of the tenant's log to one task's events.
    fn events_of(
        self,
        tenant: TenantId,
        task: TaskId,
        head: Option<Stream>,
        query: &EventQuery,
    ) -> Result<EventPage, ServiceError> {
        let stream = |after, limit| self.deps.read_models.stream(tenant, task, head, after, limit);
        let corrections = self.deps.replica.read(|state| state.corrections().count);
        let begun = |record: &Record| {
            let header = &record.header;
            header.sequence > query.after && query.from.is_none_or(|from| header.log_time() >= from.into())
        };
        let before = first_position(|before| Ok(stream(before, 1)?.records.first().is_none_or(begun)))?;
        let StreamPage { mut records, next } = stream(before, query.limit)?;
        // Timestamps only go back with a clock correction, so nothing matches once the range has ended after
        // the latest correction.
        let end = query.to.map(|at| LogTime { corrections, at });
        let ended = records.last().is_some_and(|last| end.is_some_and(|end| last.header.log_time() >= end));
        let next = records.last().map(|last| last.header.sequence).filter(|_| !ended && next.is_some());
        records.retain(|record| {
            let at = record.header.at;
            query.from.is_none_or(|from| at >= from) && query.to.is_none_or(|to| at < to)
        });
        Ok(EventPage { records, next })
    }

    /// The name of a tenant in the replicated state.
    #[must_use]
    pub fn tenant_name(self, number: TenantId) -> Arc<str> {
        let name = self.deps.replica.read(|state| state.tenant_name(number).cloned());
        name.unwrap_or_default()
    }
}
