//! Streams an execution's output live, across attempts and nodes, until it ends.
//!
//! A follower is woken by new output on this node. Output on other nodes and the execution's end are polled
//! twice a second. Invariant: each line is delivered once, in order, with its cursor. A client that
//! reconnects with the last cursor it saw misses nothing. Cursors are those of the storing node, so when an agent
//! or a worker uploads to another node, the attempt's output starts again after a notice.

use std::sync::Arc;
use std::time::Duration;

use escapement_base::identifier::{ExecutionId, NodeId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Status;
use escapement_domain::tenants::shard::ShardRejection;
use futures::StreamExt as _;
use futures::stream::BoxStream;

use super::ExecutionService;
use super::ping_output::ping_output;
use super::restricted_output::withheld_notice;
use super::service::{end_of_attempt, is_end_of_attempt};
use crate::Service;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{
    AttemptRow, ExecutionRow, HistoryError, LineStream, OutputCursor, OutputLine, OutputQuery,
};

/// The poll interval for anything that is not on this node.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long lines are batched, so that a verbose program does not wake its followers for each one.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// The idle time after which a follower gets a keep-alive.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// Maximum lines per batch.
const LINES_PER_BATCH: usize = 1_000;

/// An item of the output stream.
#[derive(Clone, Debug)]
pub enum OutputUpdate {
    /// Lines, each with its cursor.
    Lines(Vec<(OutputLine, OutputCursor)>),
    /// A keep-alive.
    Quiet,
    /// The execution or the requested attempt has ended. Holds the execution's status.
    Ended(Status),
}

/// A subscription to output, which ends when it is dropped.
pub struct OutputFollower {
    service: Service,
    caller: Caller,
    tenant: TenantId,
    row: Arc<ExecutionRow>,
    /// Only this attempt.
    only: Option<u32>,
    /// Everything up to this cursor was delivered.
    after: Option<OutputCursor>,
    /// Yields when the attempt has written more output on this node.
    growth: Option<((u32, NodeId), BoxStream<'static, ()>)>,
    /// The attempt and node that were read last.
    source: Option<(u32, NodeId)>,
    /// The attempt whose output was read as it was uploaded again after a move of the tenant.
    uploaded_again: Option<u32>,
    /// The attempt whose node was already reported as unreachable.
    unreachable: Option<u32>,
    /// Whether the caller gets a notice in place of the output.
    is_withheld: bool,
    is_finished: bool,
}

impl<'a> ExecutionService<'a> {
    /// Follows the output of an execution, or of one attempt, from a cursor.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn follow_execution(
        self,
        caller: &Caller,
        id: ExecutionId,
        only: Option<u32>,
        after: Option<OutputCursor>,
    ) -> Result<OutputFollower, ServiceError> {
        let row = self.execution(caller, id).await?;
        self.note_execution_read(caller, &row, false);
        let is_withheld = self.is_output_withheld(caller, &row).await?;
        let service = self.0.clone();
        let caller = caller.clone();
        let tenant = row.tenant;
        Ok(OutputFollower {
            service,
            caller,
            tenant,
            row,
            only,
            after,
            growth: None,
            source: None,
            uploaded_again: None,
            unreachable: None,
            is_withheld,
            is_finished: false,
        })
    }
}

impl OutputFollower {
    /// Waits for the next item; `None` after the end.
    ///
    /// # Errors
    /// [`ServiceError`] if this node can no longer serve the output. Another node may.
    #[boxed]
    pub async fn next(&mut self) -> Result<Option<OutputUpdate>, ServiceError> {
        let mut quiet = Box::pin(tokio::time::sleep(KEEP_ALIVE));
        while !self.is_finished {
            self.service.require_still_readable(&self.caller, self.row.task)?;
            let lines = self.read().await?;
            if !lines.is_empty() {
                return Ok(Some(OutputUpdate::Lines(lines)));
            }
            if self.has_ended() {
                self.is_finished = true;
                return Ok(Some(OutputUpdate::Ended(self.row.status)));
            }
            tokio::select! {
                biased;
                () = &mut quiet => return Ok(Some(OutputUpdate::Quiet)),
                () = self.await_output() => {}
            }
            self.refresh()?;
        }
        Ok(None)
    }

    fn wanted(&self) -> impl DoubleEndedIterator<Item = &AttemptRow> {
        self.row.attempts.iter().filter(|attempt| self.only.is_none_or(|only| only == attempt.number))
    }

    fn has_ended(&self) -> bool {
        let is_over = |attempt: &AttemptRow| attempt.outcome.is_some();
        self.row.status.is_final() || self.only.is_some() && self.wanted().any(is_over)
    }

    /// Reads the output after the cursor.
    async fn read(&mut self) -> Result<Vec<(OutputLine, OutputCursor)>, ServiceError> {
        let begin = self.after.map_or(0, |after| after.attempt + u32::from(is_end_of_attempt(after)));
        let attempts: Vec<AttemptRow> =
            self.wanted().filter(|attempt| attempt.number >= begin).cloned().collect();
        for attempt in attempts {
            let number = attempt.number;
            let after = self.after.filter(|after| after.attempt == number);
            let Some(node) = attempt.worker.storing_node() else {
                let page = ping_output(&self.row, &attempt, after, LINES_PER_BATCH);
                if page.lines.is_empty() || self.is_withheld {
                    continue;
                }
                self.after = page.places.last().copied();
                return Ok(page.lines.into_iter().zip(page.places).collect());
            };
            let ended = attempt.outcome.is_some();
            if self.is_withheld {
                self.after = Some(end_of_attempt(number));
                return Ok(vec![(withheld_notice(&attempt), end_of_attempt(number))]);
            }
            if let Some(notice) = self.switch_source(&attempt, node) {
                return Ok(vec![notice]);
            }
            let query =
                OutputQuery { execution: self.row.id, attempt: number, node, after, limit: LINES_PER_BATCH };
            let read =
                match self.service.attempt_file_service().read_output(self.tenant, &attempt, query).await {
                    Ok(found) if found.is_uploaded_again => {
                        if self.uploaded_again.replace(number) != Some(number) && after.is_some() {
                            return Ok(vec![self.restart(number, node)]);
                        }
                        Ok(found.page)
                    }
                    // The cursor does not apply to the part that the source stored.
                    Ok(_) if self.uploaded_again == Some(number) => Err(HistoryError::Elsewhere),
                    read => read.map(|found| found.page),
                };
            match read {
                Ok(page) if !page.lines.is_empty() => {
                    self.after = page.places.last().copied().or(self.after);
                    return Ok(page.lines.into_iter().zip(page.places).collect());
                }
                Ok(_) if ended => {
                    self.after = Some(end_of_attempt(number));
                    let notice =
                        left_behind_notice(&self.service, self.tenant, &attempt).filter(|_| after.is_none());
                    if let Some(notice) = notice {
                        return Ok(vec![(notice, end_of_attempt(number))]);
                    }
                }
                Ok(_) => break,
                Err(HistoryError::Elsewhere) if ended => {
                    self.after = Some(end_of_attempt(number));
                    return Ok(vec![(
                        unreachable_notice(&self.service, self.tenant, &attempt),
                        end_of_attempt(number),
                    )]);
                }
                Err(HistoryError::Elsewhere) if self.unreachable != Some(number) => {
                    self.unreachable = Some(number);
                    let place = after.unwrap_or_else(|| end_of_attempt(number.saturating_sub(1)));
                    return Ok(vec![(unreachable_notice(&self.service, self.tenant, &attempt), place)]);
                }
                Err(HistoryError::Elsewhere) => break,
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Vec::new())
    }

    /// Starts an attempt's output again if the cursor may be that of another node, and returns the notice.
    fn switch_source(&mut self, attempt: &AttemptRow, node: NodeId) -> Option<(OutputLine, OutputCursor)> {
        let number = attempt.number;
        if self.source.replace((number, node)) == Some((number, node)) {
            return None;
        }
        self.unreachable = None;
        if !attempt.worker.has_output_moved() || self.after.is_none_or(|after| after.attempt != number) {
            return None;
        }
        Some(self.restart(number, node))
    }

    /// Moves the cursor back to the start of an attempt, and returns the notice.
    fn restart(&mut self, number: u32, node: NodeId) -> (OutputLine, OutputCursor) {
        let start = end_of_attempt(number.saturating_sub(1));
        self.after = Some(start);
        let text =
            format!("the output of attempt {number} moved to node {node} and is repeated from its start");
        (OutputLine { attempt: number, at: self.service.now(), stream: LineStream::System, text }, start)
    }

    /// Resolves when there may be more output.
    async fn await_output(&mut self) {
        let runs = |attempt: &&AttemptRow| attempt.outcome.is_none();
        let running = self
            .wanted()
            .rfind(runs)
            .and_then(|attempt| Some((attempt.number, attempt.worker.storing_node()?)));
        if let Some((number, node)) = running
            && self.growth.as_ref().is_none_or(|(known, _)| *known != (number, node))
        {
            self.growth = Some(((number, node), self.service.deps.outputs.growth(self.row.id, node)));
        }
        let notified = async {
            match &mut self.growth {
                Some((_, growth)) => drop(growth.next().await),
                None => std::future::pending().await,
            }
            tokio::time::sleep(BATCH_DELAY).await;
        };
        // A timeout is not an error: the caller polls in either case.
        let _ = tokio::time::timeout(POLL_INTERVAL, notified).await;
    }

    /// Reloads the execution's row.
    fn refresh(&mut self) -> Result<(), ServiceError> {
        let deps = &self.service.deps;
        if deps.log.leadership().has_changed().is_err() {
            return Err(ServiceError::Stopped { reason: "the Raft log has shut down".into() });
        }
        // The row no longer changes. The client reconnects, and is forwarded to the tenant's shard.
        if self.service.attempt_file_service().has_departed(self.tenant) {
            return Err(ServiceError::Rejected(ShardRejection::NotHere.into()));
        }
        let found = deps.read_models.execution(self.tenant, self.row.id)?;
        self.row = found.ok_or(ServiceError::NoSuchExecution)?;
        Ok(())
    }
}

/// A placeholder line for an attempt without output, if a restore or an import has left its output behind.
pub(crate) fn left_behind_notice(
    service: &Service,
    tenant: TenantId,
    attempt: &AttemptRow,
) -> Option<OutputLine> {
    service.deps.replica.read(|state| state.lacks_files_of(tenant, attempt.token)).then(|| OutputLine {
        attempt: attempt.number,
        at: attempt.started_at,
        stream: LineStream::System,
        text: format!(
            "the output of attempt {} was not in the backup or export that this tenant came from",
            attempt.number
        ),
    })
}

/// A placeholder line for output that cannot be read.
pub(crate) fn unreachable_notice(service: &Service, tenant: TenantId, attempt: &AttemptRow) -> OutputLine {
    let number = attempt.number;
    let worker = &attempt.worker;
    let node = worker.storing_node().map_or_else(|| worker.to_string(), |node| node.to_string());
    OutputLine {
        attempt: number,
        at: attempt.started_at,
        stream: LineStream::System,
        text: match service.attempt_file_service().is_moved_attempt(tenant, attempt.token) {
            true => format!("the output of attempt {number} may be on a node that does not respond"),
            false => format!("the output of attempt {number} is on node {node}, which does not respond"),
        },
    }
}
