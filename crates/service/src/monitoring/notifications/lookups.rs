//! Narrow reads for pages that do not need whole notifications.

use super::{IncidentView, NotificationService, ProblemLink};

impl NotificationService<'_> {
    /// Returns the open incident that a link refers to, from this node's state.
    #[must_use]
    pub fn linked_incident(self, link: &ProblemLink) -> Option<IncidentView> {
        let tracker = self.tracker(&link.tenant, &link.notification)?;
        let mut incidents = self.incident_views(&tracker, &|_| None).into_iter();
        incidents.find(|incident| incident.task == Some(link.task) && incident.since == link.since)
    }
}
