//! Uses the node's schedule index to find the tasks that may have an occurrence in a range.

use std::time::Duration;

use escapement_audit::fires::Range;
use escapement_base::identifier::TenantId;
use escapement_boxed::boxed;
use escapement_domain::state::ClusterState;
use escapement_domain::state::slots::Slots;
use escapement_domain::tasks::rules::schedule_index::Search;
use escapement_domain::tasks::state::Task;

use crate::tasks::schedules::ScheduleService;

/// How often to check for new definitions.
const INDEX_INTERVAL: Duration = Duration::from_secs(2);
/// Chunks processed before yielding.
const CHUNKS_PER_TURN: usize = 256;

impl<'a> ScheduleService<'a> {
    /// Indexes new definitions for as long as it is polled. Otherwise the next proof of schedule indexes
    /// them.
    #[boxed('a)]
    pub async fn keep_schedules_indexed(self) {
        let replica = &self.deps.replica;
        let mut indexed = 0;
        loop {
            tokio::time::sleep(INDEX_INTERVAL).await;
            let revisions = replica.read(ClusterState::revisions);
            if std::mem::replace(&mut indexed, revisions) == revisions {
                continue;
            }
            // Take a few chunks at a time: a chunk that is held here is copied when one of its tasks fires.
            for first in (0..).step_by(CHUNKS_PER_TURN) {
                let chunks: Vec<_> = replica.read(|state| {
                    state.tasks().chunks().iter().skip(first).take(CHUNKS_PER_TURN).cloned().collect()
                });
                if chunks.is_empty() {
                    break;
                }
                for (position, chunk) in (first..).zip(chunks) {
                    let opened = self.schedules.lock().update(position, &chunk);
                    maybe_yield(position, opened).await;
                }
            }
        }
    }

    /// Returns the tenant's tasks that may have an occurrence in a range, by their current definitions.
    pub(super) async fn candidates(self, tasks: &Slots, tenant: TenantId, range: Range) -> Vec<&Task> {
        let mut search = Search::new(range.from..range.to);
        let mut found = Vec::new();
        for (position, chunk) in tasks.chunks().iter().enumerate() {
            let opened = self.schedules.lock().find(position, chunk, &mut search, &mut found);
            maybe_yield(position, opened).await;
        }
        found.retain(|task| task.tenant == tenant);
        found
    }
}

/// Yields after a chunk whose definitions were decoded, and periodically otherwise.
async fn maybe_yield(position: usize, opened: usize) {
    if opened > 0 || (position + 1).is_multiple_of(CHUNKS_PER_TURN) {
        tokio::task::yield_now().await;
    }
}
