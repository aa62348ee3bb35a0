//! Proof of schedule from a running node: reconciles every scheduled occurrence against the tenant's event
//! log.
//!
//! It reads a task's or the tenant's events in batches, yielding in between. `from_state` skips events that
//! are irrelevant to the range where it can, but the result is still based on events.

mod candidates;
mod from_state;
mod hosts;
#[cfg(test)]
mod model;
mod task_events;
mod timers;

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::sync::Arc;

use escapement_audit::fires::{
    Fire, FireReconciler, Range, ReconciledTimers, ReconciliationError, Seed, Totals,
};
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::state::Stream;
use escapement_domain::tenants::shard::original_of;
use escapement_history::event_log::PruneGuard;
use escapement_history::persistence::Failure;
use parking_lot::Mutex;

pub(super) use self::from_state::calendars_unchanged_since;
use self::timers::{SnapshotsWithoutTimers, TIMERS_MAX};
use super::ScheduleService;
use crate::context::caller::{Caller, may_audit};
use crate::context::error::ServiceError;
use crate::context::offloading::LargeRead;
use crate::context::read_models::EventQuery;

/// Events read per batch.
const PAGE: usize = 1_000;
/// Reconciliations cached for pagination.
const CACHED_RECONCILIATIONS: usize = 4;
/// Maximum occurrences per range.
pub(super) const FIRES_MAX: usize = 100_000;

/// Selects occurrences.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FiresQuery {
    /// Only those in this range.
    pub range: Range,
    /// Only those of this task.
    pub task: Option<TaskId>,
    /// Only those after this [position](Fire::position).
    pub after: Option<(Timestamp, TaskId)>,
    /// The page size.
    pub limit: usize,
}

/// A page of occurrences, with totals for the whole range.
#[derive(Clone, Debug)]
pub struct FiresPage {
    /// The time of the reconciliation.
    pub as_of: Timestamp,
    /// The page's occurrences, in order.
    pub fires: Vec<Fire>,
    /// Counts by outcome for the whole range.
    pub totals: Totals,
    /// The cursor for the next page; `None` on the last page.
    pub next: Option<(Timestamp, TaskId)>,
}

/// The reconciliation of the scheduled occurrences in a range.
struct Reconciliation {
    as_of: Timestamp,
    fires: Vec<Fire>,
}

/// The scheduled occurrences and the timers in a range.
struct FireListing {
    scheduled: Reconciliation,
    timers: ReconciledTimers,
    totals: Totals,
}

impl FireListing {
    fn page(&self, query: &FiresQuery) -> FiresPage {
        let all = &self.scheduled.fires;
        let begin = all.partition_point(|fire| Some(fire.position()) <= query.after);
        let mut scheduled = all[begin..].iter().cloned().peekable();
        let mut timers = self.timers.after(query.after).peekable();
        let merged = std::iter::from_fn(|| {
            let is_first =
                |timer: &Fire| scheduled.peek().is_none_or(|fire| timer.position() < fire.position());
            timers.next_if(is_first).or_else(|| scheduled.next())
        });
        let mut page =
            FiresPage { as_of: self.scheduled.as_of, fires: Vec::new(), totals: self.totals, next: None };
        for fire in merged {
            let last = page.fires.last().map(Fire::position);
            // An occurrence and one that was moved to its time share a cursor, so they must be on the same page.
            if page.fires.len() >= query.limit && last != Some(fire.position()) {
                page.next = last;
                break;
            }
            page.fires.push(fire);
        }
        page
    }
}

/// The cache key: tenant, range and optional task.
type ReconciliationKey = (String, Range, Option<TaskId>);

/// Recent reconciliations, so that later pages are consistent and do not read the whole log again.
#[derive(Default)]
pub(crate) struct ReconciliationCache {
    listings: Mutex<VecDeque<(ReconciliationKey, Arc<FireListing>)>>,
    snapshots_without_timers: SnapshotsWithoutTimers,
}

impl ReconciliationCache {
    fn find(&self, key: &ReconciliationKey) -> Option<Arc<FireListing>> {
        self.listings.lock().iter().find(|(cached, _)| cached == key).map(|(_, listing)| listing.clone())
    }

    /// Keeps a listing of which a page was served. A large one is released after its last page.
    fn keep(&self, key: ReconciliationKey, listing: Arc<FireListing>, has_more: bool) {
        let mut cached = self.listings.lock();
        cached.retain(|(known, _)| *known != key);
        if has_more || listing.timers.count() <= FIRES_MAX {
            cached.push_front((key, listing));
        }
        cached.truncate(CACHED_RECONCILIATIONS);
        while cached.iter().map(|(_, listing)| listing.timers.count()).sum::<usize>() > TIMERS_MAX {
            cached.pop_back();
        }
    }
}

/// Where events are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// All of the tenant's events.
    Tenant,
    /// One task's events, with the head of its stream.
    Task(TaskId, Option<Stream>),
}

impl<'a> ScheduleService<'a> {
    /// Returns the outcome of every scheduled occurrence and timer in a range. Naming a tenant other than the
    /// caller's requires a cluster-admin.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn audit_fires(
        self,
        caller: &Caller,
        tenant: Option<&str>,
        query: &FiresQuery,
    ) -> Result<FiresPage, ServiceError> {
        let name = may_audit(caller, tenant)?;
        self.await_history(caller.consistency).await?;
        let key = (name.to_owned(), query.range, query.task);
        let cached = query.after.and_then(|_| self.reconciliations.find(&key));
        let listing = match cached {
            Some(listing) => listing,
            None => {
                let _turn = self.take_turn(caller, LargeRead::History).await;
                let mut scheduled = self.reconcile(name, tenant.is_some(), query).await?;
                let mut timers = ReconciledTimers::default();
                if let Some(number) = self.tenant_number(name) {
                    self.reconcile_hosts(number, &mut scheduled.fires).await?;
                    timers = self.reconcile_timers(number, query.task, query.range).await?;
                }
                let mut totals = Totals::of(&scheduled.fires);
                timers.after(None).for_each(|timer| totals.add(&timer));
                Arc::new(FireListing { scheduled, timers, totals })
            }
        };
        let page = listing.page(query);
        self.reconciliations.keep(key, listing, page.next.is_some());
        Ok(page)
    }

    /// Reconciles every occurrence in a range.
    async fn reconcile(
        self,
        name: &str,
        is_named: bool,
        query: &FiresQuery,
    ) -> Result<Reconciliation, ServiceError> {
        let mut ledger = FireReconciler::new(query.range, query.task, FIRES_MAX);
        let number = self.tenant_number(name);
        // The state has no tasks of a copy, and only the whole hash chain shows when the tenant left.
        let is_copy = original_of(name).is_some();
        if let Some(number) = number.filter(|_| !is_copy)
            && let Some(reconciliation) = self.reconcile_from_state(number, query.task, query.range).await?
        {
            return Ok(reconciliation);
        }
        match (number, query.task.filter(|_| !is_copy)) {
            (Some(number), None) => self.feed_tenant_events(&mut ledger, number).await?,
            (Some(number), Some(task)) => self.feed_task_events(&mut ledger, number, task).await?,
            (None, _) if is_named => return Err(ServiceError::NoSuchTenant),
            (None, _) => {}
        }
        let as_of = self.now().max(ledger.last());
        Ok(Reconciliation { as_of, fires: ledger.close(as_of).map_err(refused)? })
    }

    /// Feeds one task's events to the ledger, with those of its calendars. If these cannot be found, it feeds
    /// all of the tenant's.
    async fn feed_task_events(
        self,
        ledger: &mut FireReconciler,
        tenant: TenantId,
        task: TaskId,
    ) -> Result<(), ServiceError> {
        let fresh = ledger.clone();
        if self.deps.read_models.begin(tenant).sequence > 0 {
            return self.feed_tenant_events(ledger, tenant).await;
        }
        let head = self.stream_head(tenant, task).await?;
        let mut known = false;
        let take = |record: &Record| {
            known = true;
            ledger.take(record).map_err(refused).map(ControlFlow::Continue)
        };
        if !self.read_with_calendars(tenant, task, head, take).await? {
            *ledger = fresh;
            return self.feed_tenant_events(ledger, tenant).await;
        }
        if known { Ok(()) } else { Err(ServiceError::NoSuchTask) }
    }

    async fn feed_tenant_events(
        self,
        ledger: &mut FireReconciler,
        tenant: TenantId,
    ) -> Result<(), ServiceError> {
        // Prevents pruning while the records are read.
        let hold = self.deps.read_models.hold();
        let after = self.seed_ledger(ledger, tenant, &hold)?.map_or(0, |seed| seed.after);
        let take = |record: &Record| ledger.take(record).map_err(refused).map(ControlFlow::Continue);
        self.read(tenant, Source::Tenant, after, take).await
    }

    /// Reads events after a position in batches, yielding in between, until `take` breaks.
    pub(crate) async fn read(
        self,
        tenant: TenantId,
        source: Source,
        mut after: u64,
        mut take: impl FnMut(&Record) -> Result<ControlFlow<()>, ServiceError>,
    ) -> Result<(), ServiceError> {
        let models = &self.deps.read_models;
        loop {
            let (records, next) = match source {
                Source::Tenant => {
                    let query = EventQuery { after, limit: PAGE, from: None, to: None };
                    let page = models.events(tenant, &query)?;
                    (page.records, page.next)
                }
                Source::Task(task, head) => {
                    let page = models.stream(tenant, task, head, after, PAGE)?;
                    (page.records, page.next)
                }
            };
            for record in &records {
                if take(record)?.is_break() {
                    return Ok(());
                }
            }
            match next {
                Some(next) => after = next,
                None => return Ok(()),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Seeds a ledger, if events were pruned.
    pub(super) fn seed_ledger(
        self,
        ledger: &mut FireReconciler,
        tenant: TenantId,
        hold: &PruneGuard,
    ) -> Result<Option<Seed>, ServiceError> {
        let Some(seed) = self.find_seed(tenant, hold)? else { return Ok(None) };
        ledger.begin(seed.tenant, &seed.state).map_err(refused)?;
        Ok(Some(seed))
    }

    fn find_seed(self, tenant: TenantId, hold: &PruneGuard) -> Result<Option<Seed>, ServiceError> {
        let models = &self.deps.read_models;
        let pruned_through = models.begin(tenant).sequence;
        let copied_through = self.deps.replica.read(|state| state.copied_through(tenant));
        let records = (copied_through.max(pruned_through)..).map_while(|after| {
            let page = models.events(tenant, &EventQuery { after, limit: 1, from: None, to: None });
            let page = page.map_err(|error| Failure::Files(std::io::Error::other(error.to_string())));
            page.map(|mut page| page.records.pop()).transpose()
        });
        Seed::snapshot_state(hold.compaction_snapshot())
            .and_then(|base| Seed::find(base.as_ref(), tenant, pruned_through, records))
            .map_err(|failure| ServiceError::internal(failure.to_string()))
    }
}

fn refused(error: ReconciliationError) -> ServiceError {
    match error {
        ReconciliationError::TooMany { .. } | ReconciliationError::LetGo { .. } => {
            let pointer = if matches!(error, ReconciliationError::LetGo { .. }) { "?from" } else { "?to" };
            ServiceError::invalid(pointer, error.to_string())
        }
        ReconciliationError::Sealed { .. } => ServiceError::internal(error.to_string()),
    }
}
