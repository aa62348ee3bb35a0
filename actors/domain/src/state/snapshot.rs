//! The replicated state as a stream of bytes, and its hash.
//!
//! A snapshot is a header followed by parts, each a length and a validated encoding. Derived data is omitted:
//! the queue and the indexes are rebuilt. The hash covers the same bytes, so two replicas with equal hashes
//! would write the same snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::sync::Arc;

use escapement_base::codec::{self, CodecError, Since};
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{CommandId, ExecutionId, Incarnation, NodeId, TenantId};
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::accounts::Accounts;
use super::budget::Budget;
use super::corrections::Corrections;
use super::deduplication::Window;
use super::fencing::Restores;
use super::index::Index;
use super::interning::Interned;
use super::slots::{CHUNK, Chunk, Slots};
use super::snapshot_executions::{read_executions, write_executions};
use super::snapshot_parts::{PART_BYTES, PartWriter, read_part, read_part_if};
use super::snapshot_timers::{TIMERS_PER_PART, read_timers, write_timers};
use super::{ClusterState, Deletion, Tenant};
use crate::dependencies::rules::by_date::ByDate;
use crate::dependencies::rules::chains::{self, Chains, WorkflowRun, Workflows};
use crate::encoding::capability::Capability;
use crate::executions::inputs::ExecutionInputs;
use crate::executions::rules::bulk_operations::BulkOperations;
use crate::executions::state::Execution;
use crate::hosts::rules::Agents;
use crate::messages::record::Hash;
use crate::monitoring::rules::alerts::Alerts;
use crate::monitoring::rules::deadlines::{Deadlines, DeadlinesSnapshot};
use crate::monitoring::rules::monitors::Monitors;
use crate::monitoring::rules::notifications::Notifications;
use crate::placement::configuration::Settings;
use crate::placement::{self, Queue, Workers};
use crate::starts::rules::backfills::{Backfill, CatchUps};
use crate::starts::rules::backlog::Backlogs;
use crate::starts::rules::decision::Holds;
use crate::starts::rules::hooks::Hooks;
use crate::starts::rules::listeners::Listeners;
use crate::starts::rules::publications::{Publication, Publications};
use crate::tasks::rules::bloom_index::BloomIndex;
use crate::tasks::rules::bulk::Bulk;
use crate::tasks::rules::calendars::{Calendars, CalendarsSnapshot};
use crate::tasks::rules::name_index::NameIndex;
use crate::tasks::rules::reference_counts::UsageCounts;
use crate::tasks::sealed::Sealed;
use crate::tenants::quota::Quota;
use crate::tenants::rules::legal_holds::LegalHolds;
use crate::tenants::rules::memory_limits::MemoryState;
use crate::tenants::rules::quotas::Quotas;
use crate::tenants::rules::security::Security;
use crate::tenants::rules::shards::Shards;
use crate::timers::PendingTimers;
use crate::timers::rules::{TaskKey, Timers};
use crate::workflows::rules::callers::CallAuthors;

/// A consistent copy of the state that shares its tasks with it.
#[derive(Clone, Debug)]
pub struct Snapshot {
    logged: Timestamp,
    tenants: Vec<Tenant>,
    tasks: Slots,
    executions: BTreeMap<ExecutionId, Arc<Execution>>,
    reopened: BTreeMap<ExecutionId, (u64, Timestamp)>,
    workers: Workers,
    gone: BTreeMap<(NodeId, Incarnation), Timestamp>,
    drained: BTreeSet<NodeId>,
    window: Window,
    bulks: BTreeMap<CommandId, Bulk>,
    backfills: BTreeMap<CommandId, Backfill>,
    catch_ups: CatchUps,
    bulk_operations: BulkOperations,
    publications: Vec<(CommandId, Arc<Publication>)>,
    calendars: Calendars,
    chains: chains::ChainsSnapshot,
    by_date: ByDate,
    workflows: Vec<(ExecutionId, Arc<WorkflowRun>)>,
    queue: placement::QueueSnapshot,
    zone_data: Arc<str>,
    format: u8,
    corrections: Corrections,
    security: Security,
    notifications: Notifications,
    legal_holds: LegalHolds,
    hooks: Hooks,
    timers: BTreeMap<TaskKey, Arc<PendingTimers>>,
    agents: Agents,
    restores: Restores,
    alerts: Alerts,
    monitors: Monitors,
    settings: BTreeMap<NodeId, Settings>,
    node_lease: Option<Span>,
    quotas: BTreeMap<TenantId, Quota>,
    deletions: BTreeMap<TenantId, Deletion>,
    deadlines: DeadlinesSnapshot,
    shards: Shards,
    memory: MemoryState,
    holds: Holds,
    call_authors: CallAuthors,
    turns: u64,
    revisions: u64,
}

/// The first part of a snapshot.
#[derive(Serialize, Deserialize)]
struct Header {
    logged: Timestamp,
    turns: u64,
    revisions: u64,
    chunks: u64,
    executions: u64,
    publications: u64,
    /// The version of the formats that was adopted; 0 if none was.
    #[serde(with = "Since::<10>")]
    format: u8,
    #[serde(with = "Since::<10>")]
    corrections: Corrections,
    /// Whether a part with secrets and API keys follows the mandatory parts.
    #[serde(with = "Since::<11>")]
    has_security: bool,
    /// Whether a part with notifications comes last.
    #[serde(with = "Since::<11>")]
    has_notifications: bool,
    #[serde(with = "Since::<12>")]
    legal_holds: LegalHolds,
    #[serde(with = "Since::<12>")]
    settings: BTreeMap<NodeId, Settings>,
    /// Whether a part with alert rules comes after that with notifications.
    #[serde(with = "Since::<13>")]
    has_alerts: bool,
    #[serde(with = "Since::<13>")]
    quotas: BTreeMap<TenantId, Quota>,
    #[serde(with = "Since::<13>")]
    deletions: BTreeMap<TenantId, Deletion>,
    #[serde(with = "Since::<16>")]
    node_lease: Option<Span>,
    /// The number of parts with incidents, which follow the part with notifications.
    #[serde(with = "Since::<17>")]
    trackers: u64,
    #[serde(with = "Since::<17>")]
    deadlines: DeadlinesSnapshot,
    #[serde(with = "Since::<17>")]
    monitors: Monitors,
    /// The number of parts with runs of workflows, which follow the part with alert rules.
    #[serde(with = "Since::<19>")]
    workflows: u64,
    /// The number of parts with hooks, which follow those with runs of workflows.
    #[serde(with = "Since::<19>")]
    hooks: u64,
    #[serde(with = "Since::<20>")]
    agents: Agents,
    /// The number of parts with timers, which follow those with hooks.
    #[serde(with = "Since::<21>")]
    timers: u64,
    /// Whether the parts about shards follow those with timers.
    #[serde(with = "Since::<22>")]
    has_shards: bool,
    #[serde(with = "Since::<23>")]
    restores: Restores,
    #[serde(with = "Since::<24>")]
    memory: MemoryState,
    #[serde(with = "Since::<24>")]
    holds: Holds,
    #[serde(with = "Since::<24>")]
    call_authors: CallAuthors,
    #[serde(with = "Since::<24>")]
    catch_ups: CatchUps,
    #[serde(with = "Since::<24>")]
    bulk_operations: BulkOperations,
    #[serde(with = "Since::<25>")]
    by_date: ByDate,
}

/// Why a snapshot cannot be restored.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The stream ended or failed.
    #[error("the snapshot cannot be read")]
    Read(#[from] io::Error),
    /// A part is malformed.
    #[error("the snapshot cannot be used: {0}")]
    Damaged(#[from] CodecError),
    /// A part claims to be longer than the rest of the snapshot.
    #[error("a part of the snapshot claims {0} bytes")]
    PartTooLong(u64),
}

impl ClusterState {
    /// Takes a consistent copy, cheap while few executions are open.
    #[must_use]
    pub fn freeze(&self) -> Snapshot {
        Snapshot {
            logged: self.logged,
            tenants: self.tenants.clone(),
            tasks: self.tasks.clone(),
            executions: (*self.executions).clone(),
            reopened: (*self.reopened).clone(),
            workers: self.workers.clone(),
            gone: self.gone.clone(),
            drained: self.drained.clone(),
            window: self.window.clone(),
            bulks: (*self.bulks).clone(),
            backfills: (*self.backfills).clone(),
            publications: self.publications.kept().collect(),
            calendars: self.calendars.clone(),
            chains: self.chains.to_snapshot(),
            by_date: self.by_date.clone(),
            workflows: self.workflows.to_snapshot(),
            queue: self.queue.keep(),
            zone_data: self.zone_data.clone(),
            format: self.format,
            corrections: self.corrections,
            security: self.security.clone(),
            notifications: self.notifications.clone(),
            legal_holds: self.legal_holds.clone(),
            hooks: self.hooks.clone(),
            timers: (*self.timers.pending).clone(),
            agents: self.agents.clone(),
            restores: self.restores.clone(),
            alerts: self.alerts.clone(),
            monitors: self.monitors.clone(),
            settings: self.settings.clone(),
            node_lease: self.node_lease,
            quotas: self.quotas.set.clone(),
            deadlines: self.deadlines.to_snapshot(),
            shards: self.shards.clone(),
            memory: self.memory.clone(),
            holds: self.holds.clone(),
            catch_ups: self.catch_ups.clone(),
            bulk_operations: (*self.bulk_operations).clone(),
            call_authors: self.call_authors.clone(),
            deletions: self.deletions.clone(),
            turns: self.turns,
            revisions: self.revisions,
        }
    }

    /// Restores the state from the output of [`Snapshot::write_to`].
    ///
    /// # Errors
    /// [`SnapshotError`]; nothing of a damaged snapshot is used.
    pub fn restore(reader: &mut dyn Read) -> Result<Self, SnapshotError> {
        let mut state = Self::restore_after(read_part("snapshot header", reader)?, reader)?;
        state.bloom_index = BloomIndex::of(&state.tasks);
        Ok(state)
    }

    /// Restores the state of a single tenant. It contains no further states, which bounds the recursion.
    pub(crate) fn restore_extracted(reader: &mut dyn Read) -> Result<Self, SnapshotError> {
        Self::restore_after(Header { has_shards: false, ..read_part("snapshot header", reader)? }, reader)
    }

    fn restore_after(header: Header, reader: &mut dyn Read) -> Result<Self, SnapshotError> {
        let tenants: Vec<Tenant> = read_part("snapshot tenants", reader)?;
        let (tasks, interned) = read_tasks(&header, reader)?;
        let index = Index::of(&tasks);
        let mut accounts = Accounts::default();
        let executions =
            read_executions(header.format, header.executions, &tasks, &index, &mut accounts.sources, reader)?;
        let publications = read_publications(header.publications, reader)?;
        let reopened = read_part("snapshot retries", reader)?;
        let workers: Vec<_> = read_part("snapshot workers", reader)?;
        let (gone, drained) = read_part("snapshot absent workers", reader)?;
        let window = read_part("snapshot window", reader)?;
        let bulks: Vec<(CommandId, Bulk)> = read_part("snapshot bulks", reader)?;
        let backfills: Vec<(CommandId, Backfill)> = read_part("snapshot backfills", reader)?;
        let calendars: CalendarsSnapshot = read_part("snapshot calendars", reader)?;
        let chains = read_part("snapshot chains", reader)?;
        let queue = read_queue(reader)?;
        let zone_data = read_part("snapshot zone data", reader)?;
        let security = read_part_if(header.has_security, "snapshot secrets", reader)?;
        let notifications = read_notifications(&header, reader)?;
        let alerts = read_part_if(header.has_alerts, "snapshot alerts", reader)?;
        let workflows = read_workflows(header.workflows, reader)?;
        let hooks = read_hooks(header.hooks, reader)?;
        let timers = Timers::restore(read_timers(header.timers, reader)?, executions.values());
        let outside = |open: &Execution| open.grant().is_some_and(|grant| grant.is_leased());
        let leased = executions.values().filter(|open| outside(open)).map(|open| open.id).collect();
        let mut pool_users = UsageCounts::default();
        let mut named_hosts = UsageCounts::default();
        for task in tasks.iter() {
            pool_users.add(task.tenant, task.rules.pools());
            named_hosts.add(task.tenant, &task.named_hosts());
        }
        let numbered =
            tenants.iter().zip(0..).map(|(tenant, number)| (tenant.name.clone(), TenantId(number)));
        let workers: Workers = workers.into_iter().collect();
        let mut queue = Queue::restore(queue, &workers, executions.values().map(|open| &**open));
        queue.adopt_format(header.format);
        Ok(Self {
            logged: header.logged,
            tenant_numbers: numbered.collect_tree(),
            name_index: NameIndex::of(&tasks),
            tenants,
            calendars: Calendars::restore(calendars, tasks.iter()),
            chains: Chains::restore(chains, tasks.iter()),
            workflows,
            backfills: backfills.into_iter().collect(),
            listeners: Listeners::of(tasks.iter()),
            callers: crate::workflows::rules::callers::Callers::of(tasks.iter()),
            publications,
            zone_data,
            index,
            bloom_index: BloomIndex::default(),
            format: header.format.max(codec::OLDEST),
            corrections: header.corrections,
            security,
            notifications,
            legal_holds: header.legal_holds,
            hooks,
            timers,
            backlogs: Backlogs::of_all(&executions, &tasks),
            alerts,
            agents: header.agents,
            restores: header.restores,
            monitors: header.monitors,
            settings: header.settings,
            node_lease: header.node_lease,
            quotas: Quotas::of(header.quotas, &tasks, &executions),
            deletions: header.deletions,
            accounts,
            memory: header.memory,
            holds: header.holds,
            catch_ups: header.catch_ups,
            bulk_operations: header.bulk_operations.into(),
            call_authors: header.call_authors,
            by_date: header.by_date,
            deadlines: Deadlines::restore(header.deadlines),
            shards: if header.has_shards { Shards::restore(reader)? } else { Shards::default() },
            tasks,
            executions: executions.into(),
            reopened,
            queue,
            leased,
            interned,
            pool_users,
            named_hosts,
            workers,
            gone,
            drained,
            window,
            bulks: bulks.into_iter().collect(),
            turns: header.turns,
            revisions: header.revisions,
            budget: Budget::default(),
        }
        .with_hosts()
        .with_accounts())
    }

    /// The hash of the whole state: equal exactly when the states are.
    #[must_use]
    pub fn state_hash(&self) -> Hash {
        self.freeze().state_hash()
    }
}

impl Snapshot {
    /// The newest version of the [formats](codec) that every member reads.
    #[must_use]
    pub fn format(&self) -> u8 {
        self.format
    }

    /// The latest instant that a leader had stamped.
    #[must_use]
    pub fn logged(&self) -> Timestamp {
        self.logged
    }

    /// The tenants, with the heads of their hash chains.
    #[must_use]
    pub fn tenants(&self) -> &[Tenant] {
        &self.tenants
    }

    /// The tasks.
    #[must_use]
    pub fn tasks(&self) -> &Slots {
        &self.tasks
    }

    /// Writes the snapshot.
    ///
    /// # Errors
    /// Any error from the writer.
    pub fn write_to(&self, writer: &mut dyn Write) -> io::Result<()> {
        self.write_parts(&mut PartWriter::new(writer, self.format, PART_BYTES))
    }

    pub(crate) fn write_parts(&self, writer: &mut PartWriter<'_>) -> io::Result<()> {
        let header = Header {
            logged: self.logged,
            turns: self.turns,
            revisions: self.revisions,
            chunks: self.tasks.chunks().len() as u64,
            executions: self.executions.len() as u64,
            publications: self.publications.len() as u64,
            format: if self.format == codec::OLDEST { 0 } else { self.format },
            corrections: self.corrections,
            has_security: self.security != Security::default(),
            has_notifications: self.notifications != Notifications::default(),
            legal_holds: self.legal_holds.clone(),
            settings: self.settings.clone(),
            node_lease: self.node_lease,
            trackers: self.notifications.trackers.len() as u64,
            workflows: self.workflows.len() as u64,
            hooks: self.hooks.all.len() as u64,
            timers: self.timers.values().map(|it| it.count().div_ceil(TIMERS_PER_PART) as u64).sum(),
            agents: self.agents.clone(),
            restores: self.restores.clone(),
            has_alerts: self.alerts != Alerts::default(),
            monitors: self.monitors.clone(),
            quotas: self.quotas.clone(),
            deadlines: self.deadlines.clone(),
            has_shards: !self.shards.is_empty(),
            memory: self.memory.clone(),
            holds: self.holds.clone(),
            catch_ups: self.catch_ups.clone(),
            bulk_operations: self.bulk_operations.clone(),
            by_date: self.by_date.clone(),
            call_authors: self.call_authors.clone(),
            deletions: self.deletions.clone(),
        };
        writer.put(&header)?;
        writer.put(&self.tenants)?;
        for chunk in self.tasks.chunks() {
            writer.put(&**chunk)?;
        }
        if Capability::BoundedSnapshots.is_in(self.format) {
            write_executions(&self.executions, &self.tasks, writer)?;
        } else {
            for execution in self.executions.values() {
                writer.put(self.with_item(execution).as_ref().unwrap_or(execution))?;
            }
        }
        for publication in &self.publications {
            writer.put(publication)?;
        }
        writer.put(&self.reopened)?;
        writer.put(&self.workers.iter().collect::<Vec<_>>())?;
        writer.put(&(&self.gone, &self.drained))?;
        writer.put(&self.window)?;
        writer.put(&self.bulks.iter().collect::<Vec<_>>())?;
        writer.put(&self.backfills.iter().collect::<Vec<_>>())?;
        writer.put(&self.calendars.to_snapshot())?;
        writer.put(&self.chains)?;
        writer.put(&self.queue)?;
        self.queue.key_windows.iter().try_for_each(|window| writer.put(window))?;
        writer.put(&self.zone_data)?;
        if header.has_security {
            writer.put(&self.security)?;
        }
        if header.has_notifications {
            writer.put(&self.notifications)?;
            self.notifications.trackers.iter().try_for_each(|tracker| writer.put(&tracker))?;
        }
        if header.has_alerts {
            writer.put(&self.alerts)?;
        }
        self.workflows.iter().try_for_each(|run| writer.put(run))?;
        self.hooks.all.iter().try_for_each(|hook| writer.put(&hook))?;
        self.timers.iter().try_for_each(|(task, pending)| write_timers(*task, pending, writer))?;
        if header.has_shards { self.shards.write_to(writer) } else { Ok(()) }
    }

    /// The execution with the large item that the state leaves out, if the format needs it in the snapshot.
    fn with_item(&self, open: &Execution) -> Option<Execution> {
        let binding = open
            .binding
            .as_ref()
            .filter(|it| !Capability::Metering.is_in(self.format) && it.matrix.is_none())?;
        let run = self.workflows.binary_search_by_key(&open.run(), |(id, _)| *id).ok()?;
        let matrix = Some(Sealed::in_clear(self.workflows[run].1.item_of(open.occurrence)?.into_bytes()));
        Some(Execution {
            binding: Some(Arc::new(ExecutionInputs { matrix, ..(**binding).clone() })),
            ..open.clone()
        })
    }
}

fn read_queue(reader: &mut dyn Read) -> Result<placement::QueueSnapshot, SnapshotError> {
    let mut queue: placement::QueueSnapshot = read_part("snapshot queue", reader)?;
    for _ in 0..queue.key_window_count {
        queue.key_windows.push(read_part("snapshot rate of a key", reader)?);
    }
    Ok(queue)
}

fn read_publications(count: u64, reader: &mut dyn Read) -> Result<Publications, SnapshotError> {
    let mut publications = Publications::default();
    for _ in 0..count {
        let (id, publication) = read_part("snapshot event", reader)?;
        publications.keep(id, publication);
    }
    Ok(publications)
}

fn read_workflows(count: u64, reader: &mut dyn Read) -> Result<Workflows, SnapshotError> {
    let mut workflows = Workflows::default();
    for _ in 0..count {
        let (id, run) = read_part("snapshot workflow", reader)?;
        workflows.restore(id, run);
    }
    Ok(workflows)
}

fn read_hooks(count: u64, reader: &mut dyn Read) -> Result<Hooks, SnapshotError> {
    let mut hooks = Hooks::default();
    for _ in 0..count {
        let (id, stored) = read_part("snapshot hook", reader)?;
        hooks.insert(id, stored);
    }
    Ok(hooks)
}

fn read_tasks(header: &Header, reader: &mut dyn Read) -> Result<(Slots, Interned), SnapshotError> {
    let mut chunks = Vec::new();
    let mut interned = Interned::default();
    for _ in 0..header.chunks {
        let mut chunk: Chunk = read_part("snapshot tasks", reader)?;
        // Indexes are sized by the slots that tasks claim.
        let mut slots = chunk.0.iter().zip(chunks.len() * CHUNK..);
        if slots.any(|(task, slot)| task.as_ref().is_some_and(|task| task.slot as usize != slot)) {
            let detail = "a task is not in its own slot".into();
            return Err(CodecError::Malformed { what: "snapshot tasks", detail }.into());
        }
        chunk.0.iter_mut().flatten().for_each(|task| interned.share(task));
        chunk.pack();
        chunks.push(chunk);
    }
    Ok((Slots::from_chunks(chunks), interned))
}

fn read_notifications(header: &Header, reader: &mut dyn Read) -> Result<Notifications, SnapshotError> {
    let mut all: Notifications = read_part_if(header.has_notifications, "snapshot notifications", reader)?;
    all.trackers =
        (0..header.trackers).map(|_| read_part("snapshot incidents", reader)).collect::<Result<_, _>>()?;
    Ok(all)
}

#[cfg(test)]
mod pins {
    use super::*;
    use crate::monitoring::incident::Tracker;
    use crate::placement::rates::KeyWindow;
    use crate::starts::rules::hooks::StoredHook;
    use crate::tenants::shard::Residency;

    escapement_pins::pin!("snapshot": Header, Tenant, Chunk, Execution, placement::Worker, Window, Bulk, Backfill, CalendarsSnapshot,
        chains::ChainsSnapshot, placement::QueueSnapshot, KeyWindow, Security, Notifications, Tracker, Alerts, WorkflowRun,
        Publication, StoredHook, Residency);
}
