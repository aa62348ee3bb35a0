//! Authorizes and validates starts: the counterpart of [`escapement_domain::starts`].
//!
//! Roles come from each node's configuration, and validators differ between releases, so the replicated state evaluates
//! neither permissions nor JSON Schemas. A request is checked when it arrives. A start without a request opens
//! unchecked, and is checked before each attempt.
//!
//! Does not contain: the check of an attempt's own values, which its executor makes as it substitutes them.

mod attempts;
mod authors;
mod run_values;

use escapement_domain::starts::StartSource;

use crate::admin::access::task_rights::OwnedTask;
use crate::{Caller, ServiceError};

crate::context::feature::feature_service! {
    /// Authorizes and validates starts.
    StartService, start_service
}

impl Caller {
    /// Requires the right to start a task in one way. A `runner` may only start runs, and retry their own.
    pub(crate) fn may_start<'a>(
        &self,
        way: StartSource,
        task: impl Into<OwnedTask<'a>>,
    ) -> Result<(), ServiceError> {
        match way {
            StartSource::Manual | StartSource::Bulk | StartSource::Retry | StartSource::Call => {
                self.may_start_task(task)
            }
            StartSource::Timer | StartSource::Backfill | StartSource::CatchUp => self.may_operate_task(task),
            // Schedules, events and chains start a task because its definition says so.
            _ => self.may_change_task(task),
        }
    }
}
