//! The openraft state machine adapter: applies entries, builds and installs snapshots.
//!
//! Invariants: between restarts, each entry is applied once, in order; every command gets a response or the
//! node stops; a snapshot is published only after everything derived from the entries it covers is on disk.
//! The disk ID of every past member is kept, here and in every snapshot. Does not contain: the meaning of
//! commands.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{OptionalSend, RaftSnapshotBuilder};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::consensus::{
    self, Consensus, Entry, LeaderId, LogId, Membership, Payload, Responses, Snapshot, SnapshotMeta,
    StoredMembership,
};
use crate::failure::{Failure, Latch};
use crate::identity::Open;
use crate::log::payload_bytes;
use crate::member::NodeId;
use crate::options::Options;
use crate::replicated::{CommittedEntry, Frozen, Replicated};
use crate::runtime;
use crate::snapshot::{
    Content, Handle, Head, Reader, SnapshotError, SnapshotStore, Stored, Writer, both_names, duplicate,
};

/// The weight of an entry beside its commands, when the log is compared with a snapshot. Even an empty entry
/// takes memory in the log's index, and time at a restart.
const ENTRY_WEIGHT_BYTES: u64 = 1_024;

/// The state machine's progress, shared with the rest of the group.
pub(crate) struct Progress {
    applied: watch::Sender<u64>,
    /// Bytes of commands applied since the last snapshot began.
    unsaved_bytes: AtomicU64,
    unsaved_entries: AtomicU64,
    /// The size of the last snapshot that was built or installed.
    snapshot_bytes: AtomicU64,
    snapshots_built: AtomicU64,
    disks: Mutex<BTreeMap<NodeId, u128>>,
}

impl Progress {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            applied: watch::channel(0).0,
            unsaved_bytes: AtomicU64::new(0),
            unsaved_entries: AtomicU64::new(0),
            snapshot_bytes: AtomicU64::new(0),
            snapshots_built: AtomicU64::new(0),
            disks: Mutex::new(BTreeMap::new()),
        })
    }

    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// Whether the supervisor should trigger a snapshot. Without amortization, openraft counts the entries.
    pub(crate) fn is_snapshot_due(&self, options: &Options) -> bool {
        let bytes = self.unsaved_bytes.load(Ordering::Relaxed);
        if !options.snapshot_amortized {
            return bytes > options.snapshot_bytes;
        }
        let entries = self.unsaved_entries.load(Ordering::Relaxed);
        // This makes the cost per command independent of the state's size, and keeps a restart linear in it.
        let is_amortized =
            bytes + entries * ENTRY_WEIGHT_BYTES >= self.snapshot_bytes.load(Ordering::Relaxed) / 2;
        is_amortized && (bytes > options.snapshot_bytes || entries >= options.snapshot_entries)
    }

    fn reset_unsaved(&self) {
        self.unsaved_bytes.store(0, Ordering::Relaxed);
        self.unsaved_entries.store(0, Ordering::Relaxed);
    }

    /// How many snapshots this node has written since it started.
    pub(crate) fn snapshots_built(&self) -> u64 {
        self.snapshots_built.load(Ordering::Acquire)
    }

    /// The disk of every node that was ever a member.
    pub(crate) fn disks(&self) -> BTreeMap<NodeId, u128> {
        self.disks.lock().clone()
    }
}

/// Adapts the application to openraft's state machine trait.
pub(crate) struct StateMachineAdapter {
    replicated: Arc<dyn Replicated>,
    snapshots: Arc<dyn SnapshotStore>,
    progress: Arc<Progress>,
    latch: Latch,
    applied: Option<LogId>,
    membership: StoredMembership,
    _open: Open,
}

impl StateMachineAdapter {
    pub(crate) fn new(
        replicated: Arc<dyn Replicated>,
        snapshots: Arc<dyn SnapshotStore>,
        progress: Arc<Progress>,
        latch: Latch,
        open: Open,
    ) -> Self {
        let membership = StoredMembership::default();
        Self { replicated, snapshots, progress, latch, applied: None, membership, _open: open }
    }

    async fn apply_entry(&mut self, entry: &Entry) -> io::Result<Responses> {
        let LogId { leader_id: LeaderId { term, .. }, index } = entry.log_id;
        match &entry.payload {
            Payload::Blank => Ok(Responses::default()),
            Payload::Membership(membership) => {
                self.membership = StoredMembership::new(Some(entry.log_id), membership.clone());
                self.notify_membership(index, membership);
                Ok(Responses::default())
            }
            Payload::Normal(commands) => {
                self.replicated.ready().await;
                let entry = CommittedEntry { index, term, commands: &commands.0 };
                let panic_guard = PanicGuard { latch: &self.latch, index };
                let responses = self.replicated.apply(&entry);
                drop(panic_guard);
                let responses = responses.map_err(|error| self.stop(error.to_string()))?;
                if responses.len() == commands.0.len() {
                    return Ok(Responses(responses));
                }
                let given = responses.len();
                let expected = commands.0.len();
                Err(self.stop(format!(
                    "it returned {given} responses for the {expected} commands of entry {index}"
                )))
            }
        }
    }

    fn notify_membership(&self, index: u64, membership: &Membership) {
        let members = consensus::members(membership);
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        self.progress.disks.lock().extend(members.iter().map(|(id, member)| (*id, member.disk)));
        self.replicated.membership_changed(index, &members, &voters);
    }

    fn stop(&self, reason: String) -> io::Error {
        let failure = Failure::Application { reason };
        self.latch.fail(failure.clone());
        failure.to_io()
    }

    fn applied_through(&mut self, log_id: Option<LogId>) {
        self.applied = log_id;
        self.progress.applied.send_replace(log_id.map_or(0, |id| id.index));
    }
}

/// Records an application panic as a failure before it unwinds into openraft, which would not report the
/// cause.
struct PanicGuard<'a> {
    latch: &'a Latch,
    index: u64,
}

impl Drop for PanicGuard<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let reason = format!("it panicked while applying entry {}", self.index);
            self.latch.fail(Failure::Application { reason });
        }
    }
}

impl RaftStateMachine<Consensus> for StateMachineAdapter {
    type SnapshotData = Handle;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Consensus>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let responses = self.apply_entry(&entry).await?;
            self.progress.unsaved_bytes.fetch_add(payload_bytes(&entry.payload), Ordering::Relaxed);
            self.progress.unsaved_entries.fetch_add(1, Ordering::Relaxed);
            self.applied_through(Some(entry.log_id));
            if let Some(responder) = responder {
                responder.send(responses);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Builder> {
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        self.progress.reset_unsaved();
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        Builder {
            head: Head { meta, disks: self.progress.disks() },
            frozen: Mutex::new(Some(self.replicated.freeze())),
            replicated: self.replicated.clone(),
            snapshots: self.snapshots.clone(),
            progress: self.progress.clone(),
            latch: self.latch.clone(),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: Handle) -> io::Result<()> {
        let work = Installation {
            replicated: self.replicated.clone(),
            snapshots: self.snapshots.clone(),
            name: name(meta.last_log_id),
            content: snapshot.content().clone(),
        };
        let installed = runtime::blocking(move || Ok(work.run())).await?;
        let (head, bytes) = installed.map_err(|error| self.install_failed(error))?;
        self.progress.snapshot_bytes.store(bytes, Ordering::Relaxed);
        *self.progress.disks.lock() = head.disks;
        self.membership = head.meta.last_membership;
        let index = head.meta.last_log_id.map_or(0, |id| id.index);
        let membership = self.membership.membership().clone();
        self.notify_membership(index, &membership);
        self.progress.reset_unsaved();
        self.applied_through(head.meta.last_log_id);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let snapshots = self.snapshots.clone();
        let read = runtime::blocking(move || Ok(current(&snapshots)));
        let found = read.await.map_err(SnapshotError::Storage).and_then(|found| found);
        match found {
            Ok(found) => Ok(found.map(|(meta, snapshot)| Snapshot { meta, snapshot })),
            Err(error) => Err(snapshot_failed(&self.latch, error)),
        }
    }
}

/// The newest snapshot whose head can be read: the other copy if one is damaged.
fn current(snapshots: &Arc<dyn SnapshotStore>) -> Result<Option<(SnapshotMeta, Handle)>, SnapshotError> {
    let open = |name: &str| {
        let stored = snapshots.find(name)?;
        let meta = Reader::new(name, snapshots.open(&stored)?)?.head().meta.clone();
        if !both_names(&self::name(meta.last_log_id)).contains(&stored.name) {
            return Err(SnapshotError::Corrupt {
                name: stored.name,
                reason: "its head is damaged".to_owned(),
            });
        }
        Ok(Some((meta, Handle::published(snapshots.clone(), stored))))
    };
    loop {
        let Some(newest) = snapshots.names()?.pop() else { return Ok(None) };
        let [original, _] = both_names(&newest);
        let opened = open(&newest).or_else(|error| open(&original).map_err(|_: SnapshotError| error));
        // A newer snapshot may have replaced both copies meanwhile.
        if opened.is_ok() || snapshots.names()?.last() == Some(&newest) {
            return opened;
        }
    }
}

impl StateMachineAdapter {
    fn install_failed(&self, error: InstallError) -> io::Error {
        match error {
            InstallError::Snapshot(error) => snapshot_failed(&self.latch, error),
            InstallError::Application(reason) => self.stop(reason),
        }
    }
}

/// Records that a snapshot could not be built or stored, or is damaged.
pub(crate) fn snapshot_failed(latch: &Latch, error: SnapshotError) -> io::Error {
    let reason = match &error {
        SnapshotError::Storage(error) => error.to_string(),
        SnapshotError::Corrupt { .. } => error.to_string(),
    };
    latch.fail(Failure::Snapshot { reason });
    error.into_io()
}

/// A snapshot's name: fixed widths, so that names sort by age.
pub(crate) fn name(last: Option<LogId>) -> String {
    match last {
        None => "-".to_owned(),
        Some(LogId { leader_id: LeaderId { term, node_id }, index }) => {
            format!("{index:020}-{term:020}-{node_id:020}")
        }
    }
}

enum InstallError {
    Snapshot(SnapshotError),
    Application(String),
}

impl<E: Into<SnapshotError>> From<E> for InstallError {
    fn from(error: E) -> Self {
        Self::Snapshot(error.into())
    }
}

/// The blocking half of installing a snapshot.
struct Installation {
    replicated: Arc<dyn Replicated>,
    snapshots: Arc<dyn SnapshotStore>,
    name: String,
    content: Content,
}

impl Installation {
    /// Returns the snapshot's head and its size in bytes.
    fn run(self) -> Result<(Head, u64), InstallError> {
        match &self.content {
            Content::Published { store, stored } => {
                if !Arc::ptr_eq(store, &self.snapshots) {
                    self.copy(store, stored)?;
                }
                Ok((self.restore(store.open(stored)?)?, stored.bytes))
            }
            Content::Received(cell) => {
                let Some(unpublished) = cell.lock().take() else {
                    return Err(io::Error::other("a received snapshot was installed twice").into());
                };
                let head = self.restore(unpublished.open()?)?;
                let stored = unpublished.publish(&self.name)?;
                duplicate(&*self.snapshots, &stored)?;
                Ok((head, stored.bytes))
            }
        }
    }

    /// Copies a snapshot from another node's store, which only happens within one process.
    fn copy(&self, store: &Arc<dyn SnapshotStore>, stored: &Stored) -> Result<(), InstallError> {
        let mut draft = self.snapshots.create()?;
        io::copy(&mut store.open(stored)?, &mut draft)?;
        draft.sync()?.publish(&self.name)?;
        Ok(())
    }

    fn restore(&self, from: Box<dyn io::Read + Send>) -> Result<Head, InstallError> {
        let mut reader = Reader::new(&self.name, from)?;
        let head = reader.head().clone();
        let restored = self.replicated.restore(&mut reader);
        // Report a damaged file as such, in preference to any error from the application.
        reader.finish()?;
        restored.map_err(|error| InstallError::Application(format!("{error} ({})", self.name)))?;
        Ok(head)
    }
}

/// Writes one snapshot while the state machine keeps running.
pub(crate) struct Builder {
    head: Head,
    frozen: Mutex<Option<Box<dyn Frozen>>>,
    replicated: Arc<dyn Replicated>,
    snapshots: Arc<dyn SnapshotStore>,
    progress: Arc<Progress>,
    latch: Latch,
}

impl RaftSnapshotBuilder<Consensus> for Builder {
    type SnapshotData = Handle;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let Some(frozen) = self.frozen.get_mut().take() else {
            return Err(io::Error::other("a snapshot is built once"));
        };
        let snapshots = self.snapshots.clone();
        let head = self.head.clone();
        let written = runtime::blocking(move || {
            let mut draft = snapshots.create()?;
            let mut writer = Writer::new(&mut draft, &head)?;
            frozen.write_to(&mut writer)?;
            writer.finish()?;
            draft.sync()
        });
        let failed = |error: io::Error| snapshot_failed(&self.latch, error.into());
        let unpublished = written.await.map_err(failed)?;
        let index = self.head.meta.last_log_id.map_or(0, |id| id.index);
        self.replicated.derived_synced(index).await.map_err(|error| {
            let failure = Failure::Application {
                reason: format!("syncing the data derived from entry {index}: {error}"),
            };
            self.latch.fail(failure.clone());
            failure.to_io()
        })?;
        let name = name(self.head.meta.last_log_id);
        let snapshots = self.snapshots.clone();
        let published = runtime::blocking(move || {
            let stored = unpublished.publish(&name)?;
            duplicate(&*snapshots, &stored).map(|()| stored)
        });
        let stored = published.await.map_err(failed)?;
        self.progress.snapshot_bytes.store(stored.bytes, Ordering::Relaxed);
        self.progress.snapshots_built.fetch_add(1, Ordering::Release);
        let snapshot = Handle::published(self.snapshots.clone(), stored);
        Ok(Snapshot { meta: self.head.meta.clone(), snapshot })
    }
}
