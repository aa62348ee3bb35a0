//! Executions that a hold or an enforced calendar keeps out of the queue. They keep their turns.

use super::queue::Queue;
use crate::executions::state::{Execution, Stage};

impl Queue {
    /// Whether a hold or an enforced calendar keeps an execution from beginning.
    #[must_use]
    pub fn is_parked(&self, open: &Execution) -> bool {
        self.has_parked() && self.parked.contains(&(open.tenant, open.id))
    }

    pub(crate) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    pub(crate) fn park(&mut self, open: &Execution) {
        if self.parked.insert((open.tenant, open.id)) && open.stage == Stage::Queued {
            self.remove(open);
        }
    }

    /// Returns whether it was parked.
    pub(crate) fn unpark(&mut self, open: &Execution) -> bool {
        let was_parked = self.forget_parked(open);
        if was_parked && open.stage == Stage::Queued {
            self.push(open);
        }
        was_parked
    }

    pub(crate) fn forget_parked(&mut self, open: &Execution) -> bool {
        self.has_parked() && self.parked.remove(&(open.tenant, open.id))
    }
}
