//! Every tenant's monitors, their deadlines, and the digests of their ping keys.
//!
//! Invariant: after each command, every task that [is a monitor](crate::monitoring::monitor::grace_of) has one or awaits
//! its migration, and its recorded state is current.

mod following;
mod keys;
mod pings;

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub use self::keys::PingKeys;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};

use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Status};
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::monitoring::monitor::{
    self, KeyDigest, MONITORS_PER_COMMAND_MAX, Monitor, MonitorEvent, MonitorTimer, PingKind,
};
use crate::state::ClusterState;
use crate::state::assertions::Asserted as _;
use crate::state::footprint::{Counted, account};
use crate::tasks::plan::Timetable;
use crate::tenants::rules::shards::Transfer;

/// What a monitor's deadline and slug count for in their indexes.
const INDEX_BYTES: usize = 144;

/// Every tenant's monitors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Monitors {
    by_task: Counted<(TenantId, TaskId), Arc<Monitor>, INDEX_BYTES>,
    deadlines: BTreeSet<(Timestamp, TenantId, TaskId)>,
    slugs: BTreeSet<(TenantId, Arc<str>, TaskId)>,
    /// Tasks from before the format with monitors that are not migrated yet.
    unmigrated: BTreeSet<(TenantId, TaskId)>,
    keys: PingKeys,
}

account! {
    Monitors {
        counted: by_task, keys;
        free:
            deadlines = "counted with `by_task`",
            slugs = "counted with `by_task`",
            unmigrated = "covered by the fixed cost of a task";
    }
}

impl Monitors {
    /// The monitor of a task.
    #[must_use]
    pub fn get(&self, tenant: TenantId, task: TaskId) -> Option<&Arc<Monitor>> {
        self.by_task.get(&(tenant, task))
    }

    /// A tenant's monitors from a task on, in the order of their tasks' identifiers.
    pub fn of(&self, tenant: TenantId, from: TaskId) -> impl Iterator<Item = (TaskId, &Arc<Monitor>)> {
        let found = self.by_task.range((tenant, from)..=(tenant, TaskId(u128::MAX)));
        found.map(|((_, task), monitor)| (*task, monitor))
    }

    /// The monitors of all tenants that were migrated from an older format.
    pub fn migrated(&self) -> impl Iterator<Item = (TenantId, TaskId)> {
        self.by_task.iter().filter(|(_, monitor)| monitor.settings.is_migrated).map(|(key, _)| *key)
    }

    /// The tasks of a tenant whose monitors have this slug.
    pub fn with_slug(&self, tenant: TenantId, slug: &str) -> impl Iterator<Item = TaskId> + use<'_> {
        let slug: Arc<str> = slug.into();
        let found = self.slugs.range((tenant, slug.clone(), TaskId(0))..=(tenant, slug, TaskId(u128::MAX)));
        found.map(|(.., task)| *task)
    }

    /// The digests of ping keys.
    #[must_use]
    pub fn keys(&self) -> &PingKeys {
        &self.keys
    }

    /// Whether tasks still await their migration.
    #[must_use]
    pub fn is_migrating(&self) -> bool {
        !self.unmigrated.is_empty()
    }

    /// Whether an execution is a monitor's run, which has the monitor's deadline and no lease.
    #[must_use]
    pub fn is_run(&self, open: &Execution) -> bool {
        let monitor = self.get(open.tenant, open.task);
        monitor.is_some_and(|monitor| monitor.runs.iter().any(|run| run.execution == open.id))
    }

    /// The earliest timer.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Timestamp> {
        self.deadlines.first().map(|(at, ..)| *at)
    }

    fn take(&mut self, tenant: TenantId, task: TaskId) -> Option<Arc<Monitor>> {
        let monitor = self.by_task.remove(&(tenant, task))?;
        self.slugs
            .remove(&(tenant, monitor.settings.slug.clone(), task))
            .asserted("every monitor has a slug");
        if let Some(at) = monitor.deadline() {
            self.deadlines.remove(&(at, tenant, task)).asserted("every deadline is indexed");
        }
        Some(monitor)
    }

    fn put(&mut self, tenant: TenantId, task: TaskId, monitor: Arc<Monitor>) {
        self.slugs.insert((tenant, monitor.settings.slug.clone(), task));
        self.deadlines.extend(monitor.deadline().map(|at| (at, tenant, task)));
        self.by_task.insert((tenant, task), monitor);
    }

    fn change(&mut self, tenant: TenantId, task: TaskId, change: impl FnOnce(&mut Monitor)) {
        if let Some(mut monitor) = self.take(tenant, task) {
            change(Arc::make_mut(&mut monitor));
            self.put(tenant, task, monitor);
        }
    }

    /// Forgets the monitor and keys of a task or, for `None`, the tenant's own key.
    pub(crate) fn forget(&mut self, tenant: TenantId, task: Option<TaskId>) {
        self.keys.revoke(tenant, task);
        if let Some(task) = task {
            self.take(tenant, task);
            self.unmigrated.remove(&(tenant, task));
        }
    }

    pub(crate) fn restore_keys(
        &mut self,
        tenant: TenantId,
        task: TaskId,
        generation: u32,
        digests: &[KeyDigest],
    ) {
        self.keys.issue(tenant, Some(task), generation, digests);
    }

    pub(crate) fn set_back(&mut self, to: Timestamp, by: Span) {
        for (tenant, task) in self.by_task.keys().copied().collect::<Vec<_>>() {
            self.change(tenant, task, |monitor| monitor.set_back(to, by));
        }
    }

    pub(crate) fn transfer(&mut self, source: &Self, transfer: Transfer) {
        for ((tenant, task), monitor) in transfer.entries(&source.by_task) {
            self.put(tenant, task, monitor);
        }
        self.unmigrated.extend(transfer.members(&source.unmigrated));
        self.keys.transfer(&source.keys, transfer);
    }
}

impl ClusterState {
    /// The monitors.
    #[must_use]
    pub fn monitors(&self) -> &Monitors {
        &self.monitors
    }

    /// The expired timers that fit into one command. For the proposer, because it reads time zone data.
    #[must_use]
    pub fn expired_monitor_timers(&self, now: Timestamp) -> Vec<MonitorTimer> {
        let expired = self.monitors.deadlines.iter().take_while(|(at, ..)| *at <= now);
        let timer =
            |&(_, tenant, task)| MonitorTimer { tenant, task, postponed: self.postponed(tenant, task) };
        expired.take(MONITORS_PER_COMMAND_MAX).map(timer).collect()
    }

    /// If a calendar forbids the time of the expected ping: that time, and the end of the next allowed period.
    fn postponed(&self, tenant: TenantId, id: TaskId) -> Option<(Timestamp, Timestamp)> {
        let task = self.task(tenant, id).filter(|task| !task.rules.calendars.is_empty())?;
        let monitor = self.monitors.get(tenant, id)?;
        let period = monitor.settings.period?;
        let expected = monitor.expectation?.at;
        let timetable = Timetable::of(task, self.calendars.named_by(task)).ok()?;
        timetable.forbidden_by(expected)?;
        let allowed = timetable.next_allowed_after(expected).unwrap_or(expected);
        Some((expected, allowed.plus(period)))
    }

    /// Applies any record to the monitors, before the rest of the state.
    pub(crate) fn evolve_monitors(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        let at = record.header.at;
        match &record.event {
            Event::FormatAdopted(version, _)
                if (self.format + 1..=*version).contains(&Capability::Monitors.since()) =>
            {
                let tasks = self.tasks.iter().filter(|task| monitor::grace_of(&task.rules).is_some());
                self.monitors.unmigrated = tasks.map(|task| (task.tenant, task.id)).collect();
            }
            Event::Monitor(MonitorEvent::Configured { task, settings, .. })
                if self.monitors.get(tenant, *task).is_none() =>
            {
                let mut monitor = Monitor::new(settings.clone(), at);
                let last = self.task(tenant, *task).and_then(|task| task.activity.last_execution);
                match last.filter(|_| settings.is_migrated) {
                    Some(last) if last.status == Status::Succeeded => {
                        monitor.succeeded = Some(true);
                        monitor.last_ping = Some((last.finished_at, PingKind::Success));
                    }
                    Some(last) if last.status.is_failure() => monitor.succeeded = Some(false),
                    _ => {}
                }
                self.monitors.unmigrated.remove(&(tenant, *task));
                self.monitors.put(tenant, *task, Arc::new(monitor));
            }
            Event::Monitor(MonitorEvent::Removed { task, .. }) => {
                self.monitors.unmigrated.remove(&(tenant, *task));
                self.monitors.take(tenant, *task);
            }
            Event::Monitor(MonitorEvent::Due { slot, occurrence, next, .. }) => {
                self.settle_occurrence(*slot, *occurrence, *next, 1);
            }
            Event::Monitor(MonitorEvent::KeysIssued { task, generation, digests, .. }) => {
                self.monitors.keys.issue(tenant, *task, *generation, digests);
            }
            _ => {}
        }
        if !self.monitors.by_task.is_empty()
            && let Some(task) = record.event.task()
        {
            self.monitors.change(tenant, task, |monitor| monitor.evolve(&record.event, at));
        }
    }
}
