//! Counts the jobs of each external queue as they change, so that reading a queue's depth and age visits none of them.
//!
//! Invariant: [`QueueDepth`] is a function of the state, so a replica that is restored from a snapshot has the same.
//! [`Traffic`] is not: it begins at the snapshot. No decision reads either.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;

use crate::executions::state::{Execution, Stage, Status};
use crate::placement::Queue;
use crate::state::ClusterState;
use crate::tasks::scheduling_rules::Requirement;

const MINUTE_MS: i64 = 60_000;
const HISTORY_MS: i64 = 60 * MINUTE_MS;
/// The resolution of the last minute's traffic.
const SLICE_MS: i64 = 5_000;

/// The open jobs of a queue. Each has one of the five counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueDepth {
    /// Waiting for a worker or a limit, including those that were handed back.
    pub waiting: usize,
    /// Leased to workers.
    pub running: usize,
    /// Waiting for the end of their delay.
    pub delayed: usize,
    /// Waiting for their next attempt.
    pub retrying: usize,
    /// Waiting for a hold, an enforced calendar or an earlier execution.
    pub held: usize,
    /// Since when the oldest of the `waiting` jobs has waited.
    pub oldest: Option<Timestamp>,
}

/// The jobs that entered and left a queue in a period.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// Started, or retried manually.
    pub added: usize,
    /// Succeeded.
    pub succeeded: usize,
    /// Failed, timed out or lost, with no attempt left.
    pub failed: usize,
}

/// The metrics of a queue at one time.
#[derive(Debug, Default)]
pub struct QueueMetrics {
    /// The queue's name.
    pub name: Arc<str>,
    /// Whether leasing is paused.
    pub is_paused: bool,
    /// The queue's open jobs.
    pub depth: QueueDepth,
    /// The waiting jobs that the limits would let start now, given enough workers.
    pub ready: usize,
    /// The traffic of the last minute.
    pub last_minute: Traffic,
}

impl QueueMetrics {
    /// The number of worker slots that the queue can use now.
    #[must_use]
    pub fn demand(&self) -> usize {
        self.ready + self.depth.running
    }

    /// Whether it has waiting or running jobs, or is paused.
    #[must_use]
    pub fn is_in_use(&self) -> bool {
        self.is_paused || self.depth.waiting + self.depth.running > 0
    }
}

/// Traffic by the start of its period, oldest first, without empty periods.
type Series = Vec<(Timestamp, Traffic)>;

#[derive(Clone, Debug, Default)]
struct Counts {
    depth: QueueDepth,
    /// Waiting jobs by `queued_at`. The head of the queue need not be the oldest: a lost job keeps its turn.
    waiting_since: BTreeMap<Timestamp, usize>,
    minutes: Series,
    slices: Series,
}

/// The queues with open jobs or recent traffic.
#[derive(Clone, Debug, Default)]
pub(crate) struct QueueCounts {
    queues: BTreeMap<(TenantId, Arc<str>), Counts>,
    /// The time before which traffic is unknown.
    since: Option<Timestamp>,
    swept_minute: i64,
}

impl Counts {
    fn is_idle(&self, now: Timestamp) -> bool {
        self.depth == QueueDepth::default()
            && self.minutes.last().is_none_or(|(at, _)| at.0 + HISTORY_MS <= now.0)
    }
}

impl Traffic {
    fn add(&mut self, other: Self) {
        self.added += other.added;
        self.succeeded += other.succeeded;
        self.failed += other.failed;
    }

    fn append_to(self, series: &mut Series, now: Timestamp, period_ms: i64, kept_ms: i64) {
        let start = Timestamp(now.0 - now.0 % period_ms);
        match series.last_mut() {
            Some((at, traffic)) if *at >= start => traffic.add(self),
            _ => {
                series.retain(|(at, _)| at.0 + kept_ms >= start.0);
                series.push((start, self));
            }
        }
    }
}

impl QueueCounts {
    fn of(&mut self, open: &Execution) -> Option<&mut Counts> {
        let Requirement::Queue(name) = &open.rules.requirement else { return None };
        Some(self.queues.entry((open.tenant, name.clone())).or_default())
    }

    /// Counts a job. It must be [removed](Self::remove) before its stage, options, `queued_at` or parking change.
    pub(crate) fn add(&mut self, open: &Execution, queue: &Queue) {
        self.count(open, queue, 1);
    }

    pub(crate) fn remove(&mut self, open: &Execution, queue: &Queue) {
        self.count(open, queue, -1);
    }

    fn count(&mut self, open: &Execution, queue: &Queue, by: isize) {
        let Some(Counts { depth, waiting_since, .. }) = self.of(open) else { return };
        let change = |count: &mut usize| {
            debug_assert!(by > 0 || *count > 0, "only a job that was counted is removed");
            *count = count.saturating_add_signed(by);
        };

        match open.stage {
            Stage::Running(_) | Stage::RunningSteps { .. } => change(&mut depth.running),
            _ if queue.is_parked(open) => change(&mut depth.held),
            Stage::Held if open.is_delayed() => change(&mut depth.delayed),
            Stage::Held => change(&mut depth.held),
            Stage::Retrying { .. } if !open.options().is_returned => change(&mut depth.retrying),
            Stage::Queued | Stage::Retrying { .. } => {
                change(&mut depth.waiting);
                let of_instant = waiting_since.entry(open.queued_at).or_default();
                change(of_instant);
                if *of_instant == 0 {
                    waiting_since.remove(&open.queued_at);
                }
                depth.oldest = waiting_since.first_key_value().map(|(at, _)| *at);
            }
        }
    }

    pub(crate) fn opened(&mut self, open: &Execution, queue: &Queue) {
        self.add(open, queue);
        self.record(open, open.fired_at, Traffic { added: 1, ..Traffic::default() });
    }

    pub(crate) fn closed(&mut self, open: &Execution, queue: &Queue, status: Status, now: Timestamp) {
        self.remove(open, queue);
        let succeeded = usize::from(status == Status::Succeeded);
        self.record(open, now, Traffic { added: 0, succeeded, failed: usize::from(status.is_failure()) });
    }

    fn record(&mut self, open: &Execution, now: Timestamp, traffic: Traffic) {
        let Some(counts) = self.of(open) else { return };
        traffic.append_to(&mut counts.minutes, now, MINUTE_MS, HISTORY_MS);
        traffic.append_to(&mut counts.slices, now, SLICE_MS, MINUTE_MS);

        if self.swept_minute != now.0 / MINUTE_MS {
            self.swept_minute = now.0 / MINUTE_MS;
            self.retain(&|_, counts| !counts.is_idle(now));
        }
    }

    pub(crate) fn forget(&mut self, tenant: TenantId) {
        self.retain(&|owner, _| owner != tenant);
    }

    fn retain(&mut self, keeps: &dyn Fn(TenantId, &Counts) -> bool) {
        self.queues.retain(|(tenant, _), counts| keeps(*tenant, counts));
    }
}

impl ClusterState {
    /// Counts all jobs again, and forgets the traffic before `now`.
    pub(crate) fn recount_queues(&mut self, now: Timestamp) {
        self.accounts.queues = QueueCounts { since: Some(now), ..QueueCounts::default() };
        for open in self.executions.values() {
            self.accounts.queues.add(open, &self.queue);
        }
    }

    /// A tenant's queues that have open jobs, had traffic in the last hour, or are paused, by name; or `only` one of them.
    #[must_use]
    pub fn queue_metrics(&self, tenant: TenantId, only: Option<&str>, now: Timestamp) -> Vec<QueueMetrics> {
        let is_wanted = |name: &str| only.is_none_or(|only| only == name);
        let readiness = self.queue.readiness(tenant, now);
        let mut found = Vec::new();
        for ((owner, name), counts) in
            self.accounts.queues.queues.range((tenant, only.unwrap_or_default().into())..)
        {
            if *owner != tenant || !is_wanted(name) {
                break;
            }
            if counts.is_idle(now) {
                continue;
            }

            let mut last_minute = Traffic::default();
            for (at, traffic) in &counts.slices {
                // A slice counts while its middle is in the minute, so that rates are right on average.
                if at.0 + SLICE_MS / 2 + MINUTE_MS > now.0 {
                    last_minute.add(*traffic);
                }
            }
            let ready = readiness.as_ref().map_or(0, |readiness| readiness.of(name));
            found.push(QueueMetrics {
                name: name.clone(),
                is_paused: false,
                depth: counts.depth,
                ready,
                last_minute,
            });
        }

        for name in self.queue.paused(tenant).filter(|name| is_wanted(name)) {
            match found.binary_search_by(|queue| queue.name.cmp(name)) {
                Ok(place) => found[place].is_paused = true,
                Err(place) => found.insert(
                    place,
                    QueueMetrics { name: name.clone(), is_paused: true, ..QueueMetrics::default() },
                ),
            }
        }
        found
    }

    /// A queue's traffic in each of the last 60 minutes, oldest first, except those before this replica's snapshot.
    #[must_use]
    pub fn queue_history(&self, tenant: TenantId, name: &str, now: Timestamp) -> Vec<(Timestamp, Traffic)> {
        let QueueCounts { queues, since, .. } = &self.accounts.queues;
        let minutes = queues.get(&(tenant, name.into())).map_or(&[][..], |counts| &counts.minutes);
        let first = (now.0 - HISTORY_MS + MINUTE_MS).max(since.map_or(0, |since| since.0.min(now.0)));

        let mut history = Vec::new();
        for minute in first / MINUTE_MS..=now.0 / MINUTE_MS {
            let start = Timestamp(minute * MINUTE_MS);
            history.push(
                minutes.iter().find(|(at, _)| *at == start).copied().unwrap_or((start, Traffic::default())),
            );
        }
        history
    }
}
