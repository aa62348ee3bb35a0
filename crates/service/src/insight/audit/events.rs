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
use crate::context::read_models::{EventPage, EventQuery, STREAM_COST, StreamPage};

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

    /// A page of a task's events after a sequence, and the sequence up to which the task has no others. Returns `None`
    /// if the task is deleted, or if reading the tenant's events costs less.
    pub(super) async fn task_backlog(
        self,
        tenant: TenantId,
        task: TaskId,
        after: u64,
        limit: usize,
    ) -> Result<Option<(Vec<Record>, u64)>, ServiceError> {
        let replica = &self.deps.replica;
        let (head, last, applied) = replica.read(|state| {
            let last = state.tenants().get(tenant.0 as usize).map_or(0, |tenant| tenant.head.sequence);
            (state.task(tenant, task).map(|task| task.stream), last, replica.applied())
        });
        let backlog = last.saturating_sub(after);
        if backlog <= limit as u64 || head.is_none_or(|head| head.length >= backlog / STREAM_COST) {
            return Ok(None);
        }

        self.await_folded(applied).await?;
        let page = self.events_of(tenant, task, head, &EventQuery { after, limit, from: None, to: None })?;
        Ok(Some((page.records, page.next.unwrap_or(last))))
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

#[cfg(test)]
mod tests {
    use escapement_security::Role;
    use serde_json::json;

    use super::*;
    use crate::insight::audit::event_feed::FeedFilter;
    use crate::testing::{TestNode, caller};

    async fn create(node: &TestNode, author: &Caller, name: &str) -> TaskId {
        let trigger = json!({ "type": "interval", "every": "1h" });
        let action = json!({ "type": "builtin", "operation": "noop" });
        let task = json!({ "name": name, "trigger": trigger, "action": action }).to_string();
        let tasks = node.service.task_service();
        let checked = tasks.check_new(author, escapement_formats::json::parse(task.as_bytes()).unwrap(), "");
        tasks.create_task(author, checked.unwrap()).await.unwrap().id
    }

    #[actix_web::test]
    async fn a_feed_catches_up_with_one_task_through_its_stream() {
        let node = TestNode::newest();
        let ada = caller("ada", "acme", &[Role::Admin]);
        let task = create(&node, &ada, "wanted").await;
        for number in 0..1_200 {
            if number == 600 {
                node.advance(3_600_000);
                node.fire(task, None);
            }
            create(&node, &ada, &format!("other-{number}")).await;
        }
        let audit = node.service.audit_service();
        let own = audit.task_events(&ada, task, 0, 100).await.unwrap().records;
        assert!(own.len() > 1, "{own:?}");

        let filter = FeedFilter { task: Some(task), ..FeedFilter::default() };
        let mut feed = audit.event_feed(&ada, filter, Some(0)).await.unwrap();
        let (received, _) = feed.read().await.unwrap();
        assert_eq!(Vec::from_iter(received.into_iter().map(Arc::unwrap_or_clone)), own);
        assert_eq!(feed.seen(), audit.last_event("acme"));
        assert_eq!(feed.read().await.unwrap(), (Vec::new(), false));
    }
}
