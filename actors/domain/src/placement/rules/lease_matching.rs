//! Decides which worker gets a job that was handed back, or lost twice.
//!
//! A job that was handed back waits outside the queue, and any worker that has not tried it yet takes it from there. An idle old
//! worker therefore cannot keep it from a busy new one.
//!
//! A job that was lost twice may be the one that crashes its workers, so it goes to an idle worker. Busy ones drain for it briefly.
//! If none becomes idle, it is set aside, so that the jobs behind it continue.
//!
//! Invariant: a worker that holds a job that was lost twice gets no other job of that queue.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::limits::LEASES_PER_COMMAND_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};

use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Holder, Stage};
use crate::placement::lease::{LeaseEvent, worker_digest};
use crate::state::ClusterState;
use crate::tasks::definition::{Definition, Delivery};
use crate::tasks::scheduling_rules::Requirement;

/// The losses after which a job runs alone.
const ISOLATING_LOSSES: u32 = 2;
/// How long after its last lease a busy worker drains for such a job.
const DRAIN: Span = Span::seconds(10);
/// After this wait, workers drain for longer, and the job then runs beside what they still hold.
const ISOLATION_WAIT_MAX: Span = Span::minutes(10);
const LAST_DRAIN: Span = Span::minutes(1);

/// Why a job is indexed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum IndexKey {
    /// It runs alone, leased from this queue by this worker.
    Alone {
        /// The queue's name.
        queue: Arc<str>,
        /// The worker that holds the lease.
        worker: u64,
    },
    /// It waits outside this queue, with this turn.
    Aside {
        /// The queue's name.
        queue: Arc<str>,
        /// The job's turn.
        turn: u64,
    },
    /// Workers keep handing back this job of the task.
    Declined(TaskId),
}

/// The few jobs that need a particular worker. It is derived from the open executions.
#[derive(Clone, Debug, Default)]
pub(crate) struct JobIndex(BTreeSet<(TenantId, IndexKey, ExecutionId)>);

impl JobIndex {
    pub(crate) fn add(&mut self, open: &Execution) {
        for key in index_keys(open).into_iter().flatten() {
            self.0.insert((open.tenant, key, open.id));
        }
    }

    pub(crate) fn remove(&mut self, open: &Execution) {
        for key in index_keys(open).into_iter().flatten() {
            let was_indexed = self.0.remove(&(open.tenant, key, open.id));
            debug_assert!(was_indexed, "a job leaves the index before it changes");
        }
    }

    fn between(
        &self,
        tenant: TenantId,
        first: IndexKey,
        last: IndexKey,
    ) -> impl Iterator<Item = ExecutionId> {
        self.0.range((tenant, first, ExecutionId(0))..=(tenant, last, ExecutionId(u128::MAX))).map(|it| it.2)
    }

    fn alone(&self, tenant: TenantId, queue: &Arc<str>) -> impl Iterator<Item = ExecutionId> {
        self.between(
            tenant,
            IndexKey::Alone { queue: queue.clone(), worker: 0 },
            IndexKey::Alone { queue: queue.clone(), worker: u64::MAX },
        )
    }

    fn has(&self, tenant: TenantId, key: IndexKey) -> bool {
        self.between(tenant, key.clone(), key).next().is_some()
    }
}

fn index_keys(open: &Execution) -> [Option<IndexKey>; 2] {
    let Requirement::Queue(queue) = &open.rules.requirement else { return [None, None] };
    let options = open.options();
    let is_suspect = open.losses >= ISOLATING_LOSSES;

    let place = match open.stage {
        Stage::Running(_) if is_suspect => {
            worker_of(open).map(|it| IndexKey::Alone { queue: queue.clone(), worker: worker_digest(it) })
        }
        // A step of a rollout may be waiting for its host instead.
        Stage::Retrying { .. } if options.is_returned && options.rollout_host.is_none() => (is_suspect
            || options.hand_backs.is_some())
        .then(|| IndexKey::Aside { queue: queue.clone(), turn: open.turn }),
        _ => None,
    };
    let is_declined = options.hand_backs.as_ref().is_some_and(|it| it.is_declined);
    [place, is_declined.then_some(IndexKey::Declined(open.task))]
}

pub(crate) fn worker_of(open: &Execution) -> Option<&Arc<str>> {
    match &open.grant()?.holder {
        Holder::Outside { worker, .. } => Some(worker),
        _ => None,
    }
}

/// The jobs that a worker holds from one queue.
#[derive(Clone, Copy, Default)]
pub(crate) struct Load {
    /// When the newest was leased; `None` if the worker is idle.
    newest: Option<Timestamp>,
    /// When the newest job was leased that a loss would end.
    newest_fragile: Option<Timestamp>,
}

/// What a worker's request does with a job that runs alone.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    Lease,
    Drain,
    SetAside,
}

impl ClusterState {
    /// Whether a job was lost so often that it needs a worker for itself.
    #[must_use]
    pub fn runs_alone(&self, open: &Execution) -> bool {
        open.losses >= ISOLATING_LOSSES
            && matches!(open.rules.requirement, Requirement::Queue(_))
            && self.supports(Capability::LeaseRules)
            && !Bug::SharedSuspect.is_planted()
    }

    /// Whether a task has open jobs that workers kept handing back.
    #[must_use]
    pub fn has_declined_jobs(&self, tenant: TenantId, task: TaskId) -> bool {
        self.accounts.job_index.has(tenant, IndexKey::Declined(task))
    }

    /// The open jobs of a tenant that workers kept handing back.
    pub fn declined_jobs(&self, tenant: TenantId) -> impl Iterator<Item = ExecutionId> {
        self.accounts.job_index.between(
            tenant,
            IndexKey::Declined(TaskId(0)),
            IndexKey::Declined(TaskId(u128::MAX)),
        )
    }

    /// Whether a worker gets nothing now, because it runs a job alone or drains for one.
    #[must_use]
    pub fn withholds_from(&self, tenant: TenantId, queue: &Arc<str>, worker: &str, now: Timestamp) -> bool {
        self.is_reserved(tenant, queue, worker)
            || self.next_suspect(tenant, queue).is_some_and(|open| {
                self.isolation(open, queue, self.load(tenant, queue, worker), now) == Isolation::Drain
            })
    }

    /// Whether a worker's request may have an effect that no wake-up announces.
    #[must_use]
    pub fn awaits_request(&self, tenant: TenantId, queue: &Arc<str>, worker: &str) -> bool {
        self.next_suspect(tenant, queue).is_some() || !self.offers(tenant, queue, worker, 1).is_empty()
    }

    /// An upper bound on the waiting workers that cannot take the next job of a queue.
    #[must_use]
    pub fn unavailable_workers(&self, tenant: TenantId, queue: &Arc<str>) -> usize {
        match self.next_suspect(tenant, queue) {
            Some(_) => self.leased.len(),
            None => self.accounts.job_index.alone(tenant, queue).count(),
        }
    }

    fn next_suspect(&self, tenant: TenantId, queue: &Arc<str>) -> Option<&Arc<Execution>> {
        self.executions.get(&self.queue.next_of(tenant, queue)?).filter(|open| self.runs_alone(open))
    }

    /// Whether a worker holds a job that runs alone.
    pub(crate) fn is_reserved(&self, tenant: TenantId, queue: &Arc<str>, worker: &str) -> bool {
        let index = &self.accounts.job_index;
        !index.0.is_empty()
            && self.supports(Capability::LeaseRules)
            && !Bug::SharedSuspect.is_planted()
            && index.has(tenant, IndexKey::Alone { queue: queue.clone(), worker: worker_digest(worker) })
    }

    /// Reads every lease, so it is called only for jobs that run alone.
    pub(crate) fn load(&self, tenant: TenantId, queue: &Arc<str>, worker: &str) -> Load {
        let requirement = Requirement::Queue(queue.clone());
        let mut load = Load::default();
        for open in self.leased() {
            if open.tenant == tenant
                && open.rules.requirement == requirement
                && worker_of(open).is_some_and(|it| **it == *worker)
            {
                let since = open.grant().map(|grant| grant.since);
                load.newest = load.newest.max(since);
                if open.rules.delivery == Delivery::AtMostOnce
                    || open.losses + 1 >= open.rules.max_losses.unwrap_or(Definition::MAX_LOSSES)
                {
                    load.newest_fragile = load.newest_fragile.max(since);
                }
            }
        }
        load
    }

    pub(crate) fn isolation(
        &self,
        open: &Execution,
        queue: &Arc<str>,
        load: Load,
        now: Timestamp,
    ) -> Isolation {
        let Some(newest) = load.newest else { return Isolation::Lease };
        let overdue_at = open.queued_at.plus(ISOLATION_WAIT_MAX);
        // Earlier fragile jobs end without stalling the queue. Later ones could overlap for ever.
        if load.newest_fragile >= Some(overdue_at) {
            return Isolation::Drain;
        }
        if now >= overdue_at && load.newest_fragile.is_none() {
            return if now.since(newest) < LAST_DRAIN { Isolation::Drain } else { Isolation::Lease };
        }

        // A worker that runs one job alone is idle afterwards, and takes the next.
        let has_taker = self.accounts.job_index.alone(open.tenant, queue).next().is_some();
        if now.since(newest) < DRAIN && !has_taker { Isolation::Drain } else { Isolation::SetAside }
    }

    /// The jobs outside a queue that a worker may have now.
    pub(crate) fn offers(
        &self,
        tenant: TenantId,
        queue: &Arc<str>,
        worker: &str,
        most: usize,
    ) -> Vec<Arc<Execution>> {
        let index = &self.accounts.job_index;
        let mut offers = Vec::new();
        if index.0.is_empty() || Bug::WithheldOffer.is_planted() {
            return offers;
        }

        let digest = worker_digest(worker);
        let is_idle = LazyCell::new(|| self.load(tenant, queue, worker).newest.is_none());
        let aside = index.between(
            tenant,
            IndexKey::Aside { queue: queue.clone(), turn: 0 },
            IndexKey::Aside { queue: queue.clone(), turn: u64::MAX },
        );
        // A job gets a new turn whenever its delay passes, so the first ones do not hide the others for long.
        for id in aside.take(LEASES_PER_COMMAND_MAX) {
            let Some(open) = self.executions.get(&id).filter(|_| offers.len() < most) else { break };
            if open.options().hand_backs.as_ref().is_some_and(|it| !it.is_untried(digest)) {
                continue;
            }
            if !self.runs_alone(open) {
                offers.push(open.clone());
            } else if offers.is_empty() && *is_idle {
                return vec![open.clone()];
            }
        }
        offers
    }

    pub(crate) fn evolve_lease(&mut self, id: ExecutionId, event: &LeaseEvent) {
        let now = self.logged;
        self.change_execution(id, |open| {
            let held_for = open.grant().map_or(Span::ZERO, |grant| now.since(grant.since));
            open.change_options(|options| match event {
                LeaseEvent::HandedBack { worker, error } => {
                    options.hand_backs.get_or_insert_default().add(
                        worker_digest(worker),
                        error.is_some(),
                        held_for,
                    );
                }
                LeaseEvent::Overran(token) => options.overrun_token = Some(*token),
                LeaseEvent::Declined(_) | LeaseEvent::Offered(_) => {}
            });
        });
    }
}
