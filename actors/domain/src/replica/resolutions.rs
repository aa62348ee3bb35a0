//! Records that an operator has closed an occurrence. Verdicts are not in the state, so the [ledger](crate::ledger) applies it.

use std::sync::Arc;

use super::apply::{ApplyContext, check_limit};
use crate::codec::Since;
use crate::event::Event;
use crate::extension::EventExtension;
use crate::identifier::TaskId;
use crate::ledger::REASON_BYTES_MAX;
use crate::response::{Accepted, Rejection};
use crate::timestamp::Timestamp;

impl ApplyContext<'_> {
    pub(super) fn resolve_occurrence(
        &mut self,
        task: TaskId,
        at: Timestamp,
        reason: &Arc<str>,
    ) -> Result<Accepted, Rejection> {
        check_limit("bytes in a reason", reason.len(), REASON_BYTES_MAX)?;
        self.record(self.tenant, Event::Extension(EventExtension::Resolved(task, at, reason.clone(), Since)));
        Ok(Accepted::Done)
    }
}
