//! What happens to leased jobs besides results: hand-backs, attempts that outlast their timeout, and repeated losses.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Span;
use serde::{Deserialize, Serialize};

use crate::executions::state::Execution;
use crate::messages::event::Event;
use crate::messages::record::Hash;

/// How long after its timeout heartbeats can keep an attempt. A handler that hangs must not block its retry for ever.
pub const OVERRUN_MAX: Span = Span::minutes(5);
/// The hand-backs of one job that open an incident.
const REPORTED_HAND_BACKS_MIN: u32 = 5;
/// A later hand-back without a reason does not count: its worker had prefetched the job and was busy. The SDKs of release 0.3.0
/// return unknown jobs at once, and give no reason.
const PROMPT_HAND_BACK: Span = Span(400);
/// The workers that a job remembers. After that many, it waits for its delay and forgets them.
const REMEMBERED_WORKERS_MAX: usize = 256;

/// An event about a leased job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseEvent {
    /// A worker returned a job without starting it.
    HandedBack {
        /// The worker's name.
        worker: Arc<str>,
        /// The error that the worker reported, if any.
        error: Option<Arc<str>>,
    },
    /// Workers keep handing back a job. It is recorded again for the task only after all such jobs have ended.
    Declined(Arc<str>),
    /// A job that was handed back or set aside is queued early, for a worker that may be able to run it.
    Offered(Arc<str>),
    /// A leased attempt has timed out. Its retry, or the next execution, waits until it has stopped or its lease has ended.
    Overran(u64),
}

impl LeaseEvent {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::HandedBack { .. } => "AttemptHandedBack",
            Self::Declined(_) => "TaskDeclined",
            Self::Offered(_) => "TaskOffered",
            Self::Overran(_) => "AttemptOverran",
        }
    }

    pub(crate) fn about(self, open: &Execution) -> Event {
        Event::Lease { event: Box::new(self), task: open.task, execution: open.id, since: Since }
    }
}

impl Event {
    /// The fact and its subject, if the event is about a leased job.
    #[must_use]
    pub fn lease_event(&self) -> Option<(&LeaseEvent, TaskId, ExecutionId)> {
        match self {
            Self::Lease { event, task, execution, .. } => Some((event, *task, *execution)),
            _ => None,
        }
    }
}

/// The hand-backs of an open job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandBacks {
    count: u32,
    /// The workers' [digests](worker_digest).
    workers: Vec<u64>,
    /// Whether the job keeps its task's incident open.
    pub(crate) is_declined: bool,
}

footprint! {
    HandBacks, 32 {
        heap: workers;
        flat: count, is_declined;
    }
}

/// Stands for a worker's name, which may be long.
pub(crate) fn worker_digest(worker: &str) -> u64 {
    Hash::of(worker.as_bytes()).0.first_chunk().map_or(0, |start| u64::from_be_bytes(*start))
}

impl HandBacks {
    pub(crate) fn add(&mut self, worker: u64, has_reason: bool, held_for: Span) {
        self.count = self.count.saturating_add(u32::from(has_reason || held_for < PROMPT_HAND_BACK));
        // While each hand-back is by another worker, the job is still on its way to a newer one.
        self.is_declined |= self.count >= REPORTED_HAND_BACKS_MIN && !self.is_untried(worker);

        if self.workers.len() == REMEMBERED_WORKERS_MAX {
            self.workers.clear();
        }
        if !self.workers.contains(&worker) {
            self.workers.push(worker);
        }
    }

    /// Whether a worker may get the job before its delay has passed.
    pub(crate) fn is_untried(&self, worker: u64) -> bool {
        self.workers.len() < REMEMBERED_WORKERS_MAX && !self.workers.contains(&worker)
    }

    pub(crate) fn worker_bytes(&self) -> usize {
        size_of_val(&self.workers[..])
    }
}

impl Execution {
    /// Whether its running attempt has timed out, and is kept only so that no other attempt runs beside it.
    #[must_use]
    pub fn has_overrun(&self) -> bool {
        self.grant().is_some_and(|grant| self.options().overrun_token == Some(grant.token))
    }
}
