//! Narrow reads for pages that do not need whole notifications.

use std::sync::Arc;

use escapement_boxed::boxed;
use escapement_security::Permission;

use super::{IncidentView, NotificationService, ProblemLink};
use crate::caller::Caller;
use crate::error::ServiceError;

impl<'a> NotificationService<'a> {
    /// Returns the names of the notifications that have a failing destination.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn failing_notifications(self, caller: &Caller) -> Result<Vec<Arc<str>>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.deps.machine.read(|replica| {
            let Some(tenant) = replica.tenant_number(caller.tenant()) else { return Vec::new() };
            let all = replica.notifications();
            let failing = all.of(tenant).filter(|(name, stored)| match all.tracker(tenant, name) {
                Some(tracker) => tracker.outboxes().values().any(|outbox| outbox.failing().is_some()),
                None => stored.delayed.is_some(),
            });
            failing.map(|(name, _)| name.clone()).collect()
        }))
    }

    /// Returns the open incident that a link refers to, from this node's state. Always `None` below format 17.
    #[must_use]
    pub fn linked_incident(self, link: &ProblemLink) -> Option<IncidentView> {
        let tracker = self.tracker(&link.tenant, &link.notification)?;
        let mut incidents = self.incident_views(&link.tenant, &tracker).into_iter();
        incidents.find(|incident| incident.task == Some(link.task) && incident.since == link.since)
    }
}
