//! The tries of a step with `poll`. One that is repeated is no failure, and a row keeps only the latest.

use escapement_domain::messages::event::AttemptEnded;
use escapement_domain::tasks::name::StoredError;

use super::execution::{AttemptEnding, AttemptRow, ExecutionRow};

impl AttemptRow {
    /// Whether it is a try of a `poll` that had to be repeated.
    #[must_use]
    pub fn is_try(&self) -> bool {
        self.outcome == Some(AttemptEnding::Failed) && self.failure.is_none()
    }

    /// Its outcome as the API names it.
    #[must_use]
    pub fn outcome_name(&self) -> Option<&'static str> {
        self.outcome.map(|outcome| if self.is_try() { "not_yet" } else { outcome.name() })
    }
}

impl ExecutionRow {
    /// The error of an end. A poll that gives up between two tries also gets that of the last one, which says why.
    pub(super) fn error_with_last_try(&self, ended: &AttemptEnded) -> Option<StoredError> {
        let error = ended.error.clone()?;
        let last_try = self.attempts.last().filter(|last| last.is_try() && ended.failure.is_some());
        match last_try.and_then(|last| last.error.as_ref()) {
            Some(cause) => Some(format!("{error}; the last try: {}", cause.unscoped()).as_str().into()),
            None => Some(error.into()),
        }
    }
}
