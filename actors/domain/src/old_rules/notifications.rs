//! Notifications below format 17, which have no incidents and outboxes. A cursor moves over the tenant's events in batches.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::limits::PROBLEMS_MAX;
use escapement_base::timestamp::Timestamp;

use crate::messages::record::RecordHeader;
use crate::messages::response::Rejection;
use crate::monitoring::notification::{Delivery, NotificationEvent, NotificationRequest, Settlement};
use crate::monitoring::rules::notifications::StoredNotification;
use crate::state::apply::check_limit;

impl StoredNotification {
    /// Decides a request about the cursor. A repeated or outdated request has no event.
    pub(crate) fn old_decide_cursor(
        &self,
        name: &Arc<str>,
        request: &NotificationRequest,
    ) -> Result<Option<NotificationEvent>, Rejection> {
        let name = name.clone();
        let since = Since;
        Ok(match *request {
            NotificationRequest::Begin { version, up_to, .. } => {
                let is_next = self.begun.is_none() && up_to > self.settled;
                (self.version == version && is_next).then_some(NotificationEvent::Begun {
                    name,
                    up_to,
                    since,
                })
            }
            NotificationRequest::Settle { version, ref settlement, .. } => {
                check_limit("tasks in one settlement", settlement.problems.len(), 2 * PROBLEMS_MAX)?;
                let is_next = match self.begun {
                    Some(begun) => settlement.up_to == begun,
                    None => settlement.delivery == Delivery::Nothing && settlement.up_to > self.settled,
                };
                (self.version == version && is_next).then(|| NotificationEvent::Settled {
                    name,
                    settlement: settlement.clone(),
                    since,
                })
            }
            NotificationRequest::Delay { version, ref error, .. } => (self.version == version
                && self.begun.is_some())
            .then(|| NotificationEvent::Delayed { name, error: error.clone(), since }),
            NotificationRequest::Acknowledge { task, until, .. } => {
                if !self.problems.contains_key(&task) {
                    return Err(Rejection::NoSuchProblem { since: Since });
                }
                Some(NotificationEvent::Acknowledged { name, task, until, since })
            }
            NotificationRequest::Escalate { version, task, escalated, .. } => (self.version == version
                && self.problems.contains_key(&task))
            .then_some(NotificationEvent::Escalated { name, task, escalated, since }),
            _ => None,
        })
    }

    /// Applies an event about the cursor.
    pub(crate) fn old_evolve_cursor(&mut self, header: &RecordHeader, event: &NotificationEvent) {
        match event {
            NotificationEvent::Begun { up_to, .. } => self.begun = Some(*up_to),
            NotificationEvent::Settled { settlement, .. } => self.old_settle(header.at, settlement),
            NotificationEvent::Acknowledged { task, until, .. } => {
                self.acknowledged.insert(*task, (*until, header.actor.clone()));
            }
            NotificationEvent::Escalated { task, escalated, .. } => {
                if let Some(problem) = self.problems.get_mut(task) {
                    problem.escalated = *escalated;
                }
            }
            NotificationEvent::Replayed { after, .. } => {
                self.settled = *after;
                self.begun = None;
                self.problems.clear();
                self.acknowledged.clear();
            }
            _ => debug_assert!(false, "{} is not about a cursor", event.name()),
        }
    }

    fn old_settle(&mut self, at: Timestamp, settlement: &Settlement) {
        self.settled = settlement.up_to;
        self.begun = None;
        self.delayed = None;
        for (task, problem) in &settlement.problems {
            match problem {
                Some(problem) => drop(self.problems.insert(*task, *problem)),
                None => {
                    self.problems.remove(task);
                    self.acknowledged.remove(task);
                }
            }
        }
        if settlement.delivery != Delivery::Nothing {
            self.last = Some((at, settlement.delivery.clone()));
        }
    }
}
