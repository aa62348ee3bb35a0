//! Reads an attempt's output by line number.
//!
//! Stored output can only be read forwards from a cursor. The cursors between batches are therefore cached, so
//! that paging and following read two batches and not the whole log.
//!
//! Invariant: the cache holds no output. Every line comes from the service, read as the signed-in user.

use std::collections::VecDeque;

use escapement_base::identifier::{ExecutionId, NodeId};
use escapement_service::context::read_models::{ExecutionRow, OutputCursor, OutputLine};
use escapement_service::runs::executions::service::LogQuery;
use escapement_service::{Caller, Consistency, Service, ServiceError};
use parking_lot::Mutex;

use crate::context::frame::Visitor;

/// A read decodes whole packs of a mebibyte or more, so small batches would decode each pack many times.
const BATCH_LINES: usize = 20_000;
const CACHED_LOGS_MAX: usize = 256;

/// The most recently extended log is last.
static CURSORS: Mutex<VecDeque<(LogKey, Vec<OutputCursor>)>> = Mutex::new(VecDeque::new());

#[derive(Clone, Copy, PartialEq, Eq)]
struct LogKey {
    execution: ExecutionId,
    attempt: u32,
    /// Cursors are valid only on the node that stores the output.
    node: Option<NodeId>,
}

/// Consecutive lines.
pub(super) struct LineBatch {
    /// The number of the first line, from 1.
    pub(super) first: usize,
    pub(super) lines: Vec<OutputLine>,
}

pub(super) struct LogReader {
    service: Service,
    caller: Caller,
    key: LogKey,
    /// The cursor after each full batch.
    cursors: Vec<OutputCursor>,
    /// The index of the next batch; `None` after the last.
    batch: Option<usize>,
    has_begun: bool,
}

impl LogReader {
    /// Starts at or before a line. For a line beyond the end, it starts at least a batch before the end.
    pub(super) fn new(visitor: &Visitor, row: &ExecutionRow, attempt: u32, line: usize) -> Self {
        let node =
            row.attempts.iter().find(|it| it.number == attempt).and_then(|it| it.worker.storing_node());
        let key = LogKey { execution: row.id, attempt, node };
        let cached = CURSORS.lock().iter().find(|(other, _)| *other == key).map(|(_, all)| all.clone());
        let cursors = cached.unwrap_or_default();
        // The first batch is one whose end is known, which shows whether the cursors still hold.
        let batch = (line.saturating_sub(1) / BATCH_LINES).min(cursors.len().saturating_sub(1));
        Self {
            service: visitor.call.service.clone(),
            // Reading the row has already caught up with the leader.
            caller: Caller { consistency: Consistency::Local, ..visitor.caller.clone() },
            key,
            cursors,
            batch: Some(batch),
            has_begun: false,
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<LineBatch>, ServiceError> {
        while let Some(batch) = self.batch {
            // Local reads never wait, so a long scan would hold up the other requests of this thread.
            tokio::task::yield_now().await;
            let after = batch.checked_sub(1).map(|previous| self.cursors[previous]);
            let query = LogQuery { attempt: Some(self.key.attempt), after, limit: BATCH_LINES };
            let executions = self.service.execution_service();
            let page = executions.execution_logs(&self.caller, self.key.execution, query).await?;
            if self.cursors.get(batch) != page.next.as_ref() {
                if batch > 0 && !self.has_begun {
                    // The output was pruned, is withheld or cannot be reached.
                    self.batch = Some(0);
                    continue;
                }
                self.cursors.truncate(batch);
                self.cursors.extend(page.next);
                self.cache_cursors();
            }
            self.has_begun = true;
            self.batch = page.next.map(|_| batch + 1);
            return Ok(Some(LineBatch { first: batch * BATCH_LINES + 1, lines: page.items }));
        }
        Ok(None)
    }

    fn cache_cursors(&self) {
        let mut cache = CURSORS.lock();
        cache.retain(|(key, _)| *key != self.key);
        if cache.len() == CACHED_LOGS_MAX {
            cache.pop_front();
        }
        cache.push_back((self.key, self.cursors.clone()));
    }
}
