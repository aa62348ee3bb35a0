//! An offline event log: the data directory of a stopped node, a copy of it, or blocks fetched from a running
//! node.
//!
//! The same code verifies, exports and replays all of them. Invariant: a directory locked by a running
//! process is rejected, and the lock is held while the directory is read. Opening the storage may complete
//! crash recovery; nothing else is written.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::{fmt, io};

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{ChainHead, Hash};
use escapement_domain::state::CLUSTER_TENANT;
use escapement_domain::tenants::shard::{ShardFact, original_of};
use escapement_history::event_log::{EventLog, StoredSnapshot};
use escapement_history::persistence::{Failure, HashChainError};
use escapement_history::ports::{Files, Storage};
use escapement_history::projection::checkpoints;
use escapement_security::DataKeys;
use escapement_store::{
    ArchiveLocation, DiskFiles, OpenError, SledStorage, StorageOptions, keys_from_recorded_master_key,
};

use super::fires::ReconciliationError;
use super::interruption;

/// The file that a running node holds locked.
const LOCK: &str = "LOCK";
/// The directory of the storage.
const STORE: &str = "store";

/// Why an event log could not be read completely.
#[derive(Debug, thiserror::Error)]
pub enum AuditError {
    /// The directory holds no node data.
    #[error("no node data found in {}: it has no directory `{STORE}`", path.display())]
    NoData {
        /// The directory.
        path: PathBuf,
    },
    /// A running process has locked the directory.
    #[error("{} is in use by a running node: query the node, or stop it first", path.display())]
    Running {
        /// The directory.
        path: PathBuf,
    },
    /// The storage cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The storage failed, or the log's end cannot be read.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// A record is damaged or was modified.
    #[error("record {} of tenant {tenant}: {}", .fault.sequence, .fault.kind)]
    Broken {
        /// The tenant's name, if known.
        tenant: String,
        /// The error and its position.
        fault: HashChainError,
    },
    /// Each hash chain is valid, but an event is missing between them: one of them was truncated.
    #[error("{}", describe_truncation(*.log_index, *.ordinal, .ends))]
    CutOff {
        /// The log entry.
        log_index: u64,
        /// The event's zero-based position in the entry.
        ordinal: u32,
        /// The tenants whose hash chains end before the event, each with its first missing sequence. The
        /// event is one of these.
        ends: Vec<(String, u64)>,
    },
    /// The hash chain is valid, but does not match the checkpoint.
    #[error(
        "record {sequence} of tenant {tenant} does not match the checkpoint: found {found}, expected {expected}"
    )]
    Rewritten {
        /// The tenant's name.
        tenant: String,
        /// The event's position in its hash chain.
        sequence: u64,
        /// The hash in the checkpoint.
        expected: String,
        /// The hash in the log.
        found: String,
    },
    /// A record cannot be proved by a checkpoint.
    #[error("the record cannot be proved: {reason}")]
    Unprovable {
        /// The reason.
        reason: String,
    },
    /// Only some tenants' events are available, but the state depends on all.
    #[error("rebuilding the state requires the events of every tenant, but only some are available")]
    Partial,
    /// The events are valid, but replay to a different state than that of the node they were fetched from.
    #[error("replaying the events gives the state {found}, but the node has the state {expected}")]
    OtherState {
        /// The hash of the node's state.
        expected: Hash,
        /// The hash of the state that was rebuilt.
        found: Hash,
    },
    /// There is no such tenant.
    #[error("there is no tenant `{name}` in this event log")]
    NoSuchTenant {
        /// The requested name.
        name: String,
    },
    /// There is no such task.
    #[error("there is no task {task} in this event log")]
    NoSuchTask {
        /// The requested task.
        task: TaskId,
    },
    /// A sequence identifies a record only within a tenant.
    #[error("sequence numbers are per tenant, and there are {tenants} tenants: specify a tenant or a task")]
    WhichTenant {
        /// How many tenants there are.
        tenants: usize,
    },
    /// The occurrences cannot be reconciled.
    #[error(transparent)]
    Unaccountable(#[from] ReconciliationError),
    /// The output could not be written.
    #[error("the output cannot be written")]
    Write(#[from] io::Error),
}

/// An offline event log.
pub struct Archive {
    log: EventLog,
    names: BTreeMap<TenantId, Arc<str>>,
    whole: bool,
    state: Option<Hash>,
    let_go_through: u64,
    /// Whether the read models record how far each hash chain had been written.
    has_checkpoints: bool,
    /// The first log entry whose events the node had written only in part.
    pub(crate) incomplete_entry: OnceLock<u64>,
    // Keeps the storage's lock or directory alive until the archive is dropped.
    _place: Option<Box<dyn Send>>,
}

/// A tenant's hash chain, according to the replicated state of a running node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownChain {
    /// The tenant's number.
    pub tenant: TenantId,
    /// Its name.
    pub name: Arc<str>,
    /// Its last pruned event; the default if none was pruned.
    pub begin: ChainHead,
    /// The head of the hash chain.
    pub head: ChainHead,
}

/// Metadata from a running node's replicated state about the events fetched from it.
#[derive(Clone, Copy, Debug)]
pub struct FetchedLogInfo<'a> {
    /// The hash chains.
    pub chains: &'a [KnownChain],
    /// Whether every tenant is included.
    pub whole: bool,
    /// The hash of the resulting state, if requested.
    pub state: Option<Hash>,
    /// The log index up to which events may have been pruned.
    pub let_go_through: u64,
}

impl fmt::Debug for Archive {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Archive").field("tenants", &self.names).finish_non_exhaustive()
    }
}

impl Archive {
    /// Opens the data directory of a stopped node, or a copy of it. If it is encrypted, the node's master key
    /// file must still exist.
    ///
    /// # Errors
    /// [`AuditError`] when it is not a data directory, is in use, or its log cannot be read.
    pub fn open(data: &Path) -> Result<Self, AuditError> {
        let keys =
            keys_from_recorded_master_key(data).map_err(|error| Failure::Files(io::Error::other(error)))?;
        Self::open_encrypted(data, None, keys)
    }

    /// Like [`Archive::open`], with the location of archived events, and the directory's keys if it is encrypted.
    ///
    /// # Errors
    /// The same.
    pub fn open_encrypted(
        data: &Path,
        archived: Option<&ArchiveLocation>,
        keys: Option<DataKeys>,
    ) -> Result<Self, AuditError> {
        let store = data.join(STORE);
        if !store.is_dir() {
            return Err(AuditError::NoData { path: data.to_path_buf() });
        }
        let lock = lock_directory(data)?;
        let options = StorageOptions { keys: keys.clone(), ..StorageOptions::default() };
        let storage = SledStorage::open(&store, &options)?;
        let files = DiskFiles::below(data).encrypted_with(keys);
        let files = files.with_archive(archived).map_err(Failure::Files)?;
        let mut archive = Self::of(Arc::new(storage), Arc::new(files))?;
        archive._place = lock.map(|lock| Box::new(lock) as Box<dyn Send>);
        Ok(archive)
    }

    /// Reads the event log in a node's files. Each hash chain ends at its last block, excluding a write
    /// interrupted by a crash, or at the position that the read models recorded if that is later.
    ///
    /// # Errors
    /// [`AuditError`] when it cannot be read.
    pub fn of(storage: Arc<dyn Storage>, files: Arc<dyn Files>) -> Result<Self, AuditError> {
        let log = EventLog::at_rest(storage.clone(), files)?;
        let reached = checkpoints(&*storage)?;
        let has_checkpoints = reached.is_some();
        let whole =
            reached.as_ref().and_then(|reached| interruption::heads_before_interruption(&log, reached).ok());
        // An error in a hash chain is reported when it is read.
        let mut heads = whole.unwrap_or_else(|| log.heads());
        for (tenant, reached) in reached.into_iter().flatten() {
            let head = heads.entry(tenant).or_default();
            if head.sequence < reached.sequence {
                *head = ChainHead { sequence: reached.sequence, ..ChainHead::default() };
            }
        }
        let log = log.known_to_end_at(heads);
        let mut names = BTreeMap::from([(TenantId::CLUSTER, Arc::from(CLUSTER_TENANT))]);
        if let Some(snapshot) = log.compaction_snapshot() {
            names.extend(
                (0..).map(TenantId).zip(snapshot.header().chains.iter().map(|chain| chain.tenant.clone())),
            );
        }
        // An error in the cluster's hash chain is reported when it is read; tenants added after it are shown
        // by number.
        for record in log.walk_from(TenantId::CLUSTER, 1).map_while(Result::ok) {
            if let Some(ShardFact::Renamed { number, name }) = record.event.shard_fact() {
                names.insert(*number, name.clone());
            } else if let Event::TenantAdded { number, name } = record.event {
                names.insert(number, name);
            }
        }
        let let_go_through = log.compaction_snapshot().map_or(0, |snapshot| snapshot.header().log_index);
        let incomplete_entry = OnceLock::new();
        Ok(Self {
            log,
            names,
            whole: true,
            state: None,
            let_go_through,
            has_checkpoints,
            incomplete_entry,
            _place: None,
        })
    }

    /// Reads blocks fetched from a running node into a storage at `place`, which is dropped with the archive.
    /// `snapshot` is the node's compaction snapshot, if older events were pruned.
    #[must_use]
    pub fn fetched(
        storage: Arc<dyn Storage>,
        known: &FetchedLogInfo<'_>,
        snapshot: Option<StoredSnapshot>,
        place: Box<dyn Send>,
    ) -> Self {
        let chains =
            known.chains.iter().map(|chain| (chain.tenant, (chain.begin, chain.head))).collect_tree();
        let names = known.chains.iter().map(|chain| (chain.tenant, chain.name.clone())).collect_tree();
        let log = EventLog::between(storage, chains, snapshot);
        let FetchedLogInfo { whole, state, let_go_through, .. } = *known;
        let has_checkpoints = false;
        let incomplete_entry = OnceLock::new();
        Self {
            log,
            names,
            whole,
            state,
            let_go_through,
            has_checkpoints,
            incomplete_entry,
            _place: Some(place),
        }
    }

    /// The event log.
    #[must_use]
    pub fn log(&self) -> &EventLog {
        &self.log
    }

    /// The tenants that have events, and their names.
    pub fn tenants(&self) -> impl Iterator<Item = (TenantId, String)> + '_ {
        self.log.heads().into_keys().map(|tenant| (tenant, self.name(tenant)))
    }

    /// Every tenant that has events or a name.
    pub(crate) fn named(&self) -> impl Iterator<Item = TenantId> + '_ {
        self.names.keys().copied().chain(self.log.heads().into_keys()).collect::<BTreeSet<_>>().into_iter()
    }

    /// The name of a tenant; its number where the name is not known.
    #[must_use]
    pub fn name(&self, tenant: TenantId) -> String {
        self.names.get(&tenant).map_or_else(|| format!("#{}", tenant.0), ToString::to_string)
    }

    /// Whether the events of every tenant are available.
    #[must_use]
    pub fn whole(&self) -> bool {
        self.whole
    }

    /// The state hash reported by the node that the events were fetched from.
    #[must_use]
    pub fn state(&self) -> Option<Hash> {
        self.state
    }

    /// The log index up to which events may have been pruned; all later events are present.
    #[must_use]
    pub fn let_go_through(&self) -> u64 {
        self.let_go_through
    }

    /// Whether each chain is known to end where the node had last written it.
    pub(crate) fn has_checkpoints(&self) -> bool {
        self.has_checkpoints
    }

    /// The first log entry whose events the node had not all written or fetched when it stopped, if a
    /// verification found one.
    #[must_use]
    pub fn incomplete_entry(&self) -> Option<u64> {
        self.incomplete_entry.get().copied()
    }

    /// The number of a tenant. For one that has moved away, it is that of the newest copy.
    ///
    /// # Errors
    /// [`AuditError::NoSuchTenant`].
    pub fn number(&self, name: &str) -> Result<TenantId, AuditError> {
        let found = self.names.iter().find(|(_, known)| &***known == name);
        let copy = || self.chains_of(name).max_by_key(|copy| !self.is_deleted(*copy));
        found
            .map(|(number, _)| *number)
            .or_else(copy)
            .ok_or_else(|| AuditError::NoSuchTenant { name: name.into() })
    }

    /// The hash chains with records of a tenant: its own, and the copies that moves have made.
    pub(crate) fn chains_of<'a>(&'a self, tenant: &'a str) -> impl Iterator<Item = TenantId> + 'a {
        let named = self.names.iter().filter(move |(_, name)| original_of(name).unwrap_or(name) == tenant);
        named.map(|(number, _)| *number).filter(|number| self.log.head(*number) != self.log.begin(*number))
    }

    /// Whether a hash chain is arriving, or was left behind by a move or import.
    pub(crate) fn is_copy(&self, tenant: TenantId) -> bool {
        self.names.get(&tenant).is_some_and(|name| original_of(name).is_some())
    }

    /// Whether a hash chain ends with the deletion of its tenant.
    pub(crate) fn is_deleted(&self, tenant: TenantId) -> bool {
        matches!(self.log.record(tenant, self.log.head(tenant).sequence), Ok(Some(last)) if last.ends_tenant())
    }

    /// Adds the tenant's name to a hash chain error.
    pub fn broken(&self, error: HashChainError) -> AuditError {
        AuditError::Broken { tenant: self.name(error.tenant), fault: error }
    }
}

/// Describes an event that is missing because a hash chain was truncated.
fn describe_truncation(log_index: u64, ordinal: u32, ends: &[(String, u64)]) -> String {
    match ends {
        [(tenant, sequence)] => format!(
            "record {sequence} of tenant {tenant}: it is missing, with event {ordinal} of log entry \
             {log_index}: the hash chain was truncated"
        ),
        ends => {
            let ends: Vec<String> = ends
                .iter()
                .map(|(tenant, sequence)| format!("record {sequence} of tenant {tenant}"))
                .collect();
            format!(
                "event {ordinal} of log entry {log_index} is missing: a hash chain was truncated, from {}",
                ends.join(" or from ")
            )
        }
    }
}

struct DirectoryLock(File);

impl Drop for DirectoryLock {
    fn drop(&mut self) {
        // A process that is being spawned holds a copy of the descriptor, and so of the lock. If unlocking fails,
        // the lock ends with the last copy.
        let _ = self.0.unlock();
    }
}

/// Takes the lock that a running node would hold; none if the copy came without the file.
fn lock_directory(data: &Path) -> Result<Option<DirectoryLock>, AuditError> {
    let path = data.join(LOCK);
    let file = match File::open(&path) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(OpenError::Failed { path, source }.into()),
    };
    match file.try_lock() {
        Ok(()) => Ok(Some(DirectoryLock(file))),
        Err(TryLockError::WouldBlock) => Err(AuditError::Running { path: data.to_path_buf() }),
        Err(TryLockError::Error(source)) => Err(OpenError::Failed { path, source }.into()),
    }
}
