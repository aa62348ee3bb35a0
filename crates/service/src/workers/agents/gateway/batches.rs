//! Combines the heartbeats and updates of a node's agents: one batch is in flight while the next one gathers.

use std::sync::Arc;
use std::time::Duration;

use escapement_actors::intent::{AgentBatch, AgentBatchReply, SubmitError};
use escapement_actors::ports::Leader;
use escapement_base::codec;
use escapement_base::limits::{COMMAND_BYTES_MAX, RESULTS_PER_COMMAND_MAX};
use escapement_domain::hosts::{AgentId, AgentRequest, AttemptUpdate};
use tokio::sync::{Mutex, mpsc, oneshot};

/// Bytes of the updates in one command. The rest of the command needs far less than the difference.
pub(super) const UPDATES_BYTES_MAX: usize = COMMAND_BYTES_MAX - 4 * 1024;
/// Submissions that may wait for a batch.
const QUEUE_CAPACITY: usize = 65_536;
/// A batch is full once it has this many bytes, or this many commands.
const BATCH_BYTES: usize = 512 * 1024;
const BATCH_COMMANDS: usize = 128;
/// How long heartbeats that nobody waits for are gathered. Each batch costs a read barrier.
const GATHER_PERIOD: Duration = Duration::from_millis(50);

/// One caller's part of a batch.
#[derive(Debug, Default)]
pub(super) struct BatchPart {
    pub(super) heartbeat: Option<AgentId>,
    pub(super) requests: Vec<AgentRequest>,
    pub(super) updates: Vec<AttemptUpdate>,
    /// Whether the caller will wait for news afterwards, so that a short delay costs nothing.
    pub(super) is_idle: bool,
}

impl BatchPart {
    fn has_changes(&self) -> bool {
        !self.requests.is_empty() || !self.updates.is_empty()
    }
}

type Reply = oneshot::Sender<Result<Arc<AgentBatchReply>, SubmitError>>;

/// The queue of a node's batches.
pub(super) struct Batcher {
    sender: mpsc::Sender<(BatchPart, Reply)>,
    receiver: Mutex<mpsc::Receiver<(BatchPart, Reply)>>,
}

impl Default for Batcher {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        Self { sender, receiver: Mutex::new(receiver) }
    }
}

impl Batcher {
    /// Resolves when the leader has acknowledged the heartbeat and committed the changes.
    pub(super) async fn submit(&self, part: BatchPart) -> Result<Arc<AgentBatchReply>, SubmitError> {
        let has_changes = part.has_changes();
        let (reply, response) = oneshot::channel();
        self.sender.try_send((part, reply)).map_err(|_| SubmitError::Busy)?;
        let reply = response.await.unwrap_or(Err(SubmitError::Unknown))?;
        match &reply.uncommitted {
            Some(error) if has_changes => Err(error.clone()),
            _ => Ok(reply),
        }
    }

    /// Sends batches for as long as the node runs.
    pub(super) async fn run(&self, leader: &dyn Leader) {
        let mut receiver = self.receiver.lock().await;
        while let Some(first) = receiver.recv().await {
            let mut builder = BatchBuilder::default();
            builder.add(first);
            if !builder.is_urgent {
                let gather = async {
                    while !builder.is_urgent
                        && !builder.is_full()
                        && let Some(next) = receiver.recv().await
                    {
                        builder.add(next);
                    }
                };
                // Either way the batch is due.
                let _ = tokio::time::timeout(GATHER_PERIOD, gather).await;
            }
            while !builder.is_full()
                && let Ok(next) = receiver.try_recv()
            {
                builder.add(next);
            }
            builder.close_updates();
            if builder.replies.is_empty() {
                continue;
            }
            let outcome = leader.sync_agents(builder.batch).await.map(Arc::new);
            // A caller may have stopped waiting.
            builder.replies.into_iter().for_each(|reply| drop(reply.send(outcome.clone())));
        }
    }
}

#[derive(Default)]
struct BatchBuilder {
    batch: AgentBatch,
    replies: Vec<Reply>,
    bytes: usize,
    is_urgent: bool,
    /// The updates of the command that is being filled, and their size.
    updates: Vec<AttemptUpdate>,
    updates_bytes: usize,
}

impl BatchBuilder {
    fn add(&mut self, (part, reply): (BatchPart, Reply)) {
        // An agent repeats everything from a request that it has abandoned.
        if reply.is_closed() {
            return;
        }
        self.replies.push(reply);
        self.is_urgent |= !part.is_idle || part.has_changes();
        self.bytes += part.heartbeat.as_ref().map_or(0, |(_, name)| name.len() + size_of::<u64>());
        self.bytes += part.requests.iter().map(|request| codec::encode(request).len()).sum::<usize>();
        self.batch.heartbeats.extend(part.heartbeat);
        self.batch.requests.extend(part.requests);
        for update in part.updates {
            let bytes = encoded_bytes(&update);
            if self.updates.len() == RESULTS_PER_COMMAND_MAX || self.updates_bytes + bytes > UPDATES_BYTES_MAX
            {
                self.close_updates();
            }
            self.updates.push(update);
            self.updates_bytes += bytes;
            self.bytes += bytes;
        }
    }

    fn close_updates(&mut self) {
        if !self.updates.is_empty() {
            self.batch.requests.push(AgentRequest::UpdateAttempts(std::mem::take(&mut self.updates)));
            self.updates_bytes = 0;
        }
    }

    fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.batch.requests.len() >= BATCH_COMMANDS
    }
}

/// The size of an update in a command.
pub(super) fn encoded_bytes(update: &AttemptUpdate) -> usize {
    codec::encode_since(codec::VERSION, update).len()
}

#[cfg(test)]
mod tests {
    use escapement_base::identifier::{ExecutionId, TenantId};

    use super::*;

    #[test]
    fn updates_are_split_into_commands_within_the_limits() {
        for (name_bytes, count, commands) in [(1, 1_024, 1), (1, 1_025, 2), (100 * 1024, 5, 3)] {
            let agent: AgentId = (TenantId::CLUSTER, "a".repeat(name_bytes).into());
            let update =
                AttemptUpdate { agent, execution: ExecutionId(1), token: 1, stored_on: None, end: None };
            let (reply, _response) = oneshot::channel();
            let mut builder = BatchBuilder::default();
            builder.add((BatchPart { updates: vec![update; count], ..BatchPart::default() }, reply));
            builder.close_updates();
            assert_eq!(builder.batch.requests.len(), commands);
            assert!(builder.batch.requests.iter().all(|it| codec::encode(it).len() < COMMAND_BYTES_MAX));
        }
    }
}
