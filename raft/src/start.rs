//! Starts a group: checks and opens its storage, builds the core, and starts the tasks around it.

use std::io;
use std::sync::{Arc, OnceLock};

use escapement_boxed::boxed;
use openraft::storage::RaftLogStorage as _;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::barrier::Barrier;
use crate::disk::Disk;
use crate::failure::{Failure, Latch};
use crate::group::{Group, Inner, Raft, StartError};
use crate::identity::{DataDirectory, Open};
use crate::inbound::Inbound;
use crate::integrity::{DirectoryVolume, Guard, LiveLog, Note, Prepared, Survey, SyncMark, Volume, prepare};
use crate::log::{LiveFiles, LogBackend, LogStore, PendingSyncs};
use crate::machine::{Progress, StateMachineAdapter};
use crate::memory::MemoryDisk;
use crate::network::Network;
use crate::options::Options;
use crate::proposer::Proposer;
use crate::replicated::Replicated;
use crate::snapshot::{FileSnapshots, SnapshotStore};
use crate::status::Leadership;
use crate::supervisor::Supervisor;
use crate::transport::Transport;
use crate::{consensus, runtime};

/// A checked and opened disk.
struct Storage {
    log: LogBackend,
    live: Arc<dyn LiveLog>,
    volume: Arc<dyn Volume>,
    snapshots: Arc<dyn SnapshotStore>,
    prepared: Prepared,
    mark: SyncMark,
    open: Open,
    latch: Latch,
    pending_syncs: PendingSyncs,
}

fn opening(error: &io::Error) -> Failure {
    Failure::Log { reason: format!("opening: {error}") }
}

fn open_directory(
    directory: DataDirectory,
    options: &Arc<Options>,
    replicated: &dyn Replicated,
) -> Result<Storage, Failure> {
    let snapshots = FileSnapshots::open(directory.snapshots(), directory.cipher())
        .map_err(|error| Failure::Snapshot { reason: format!("opening the directory: {error}") })?;
    let volume = Arc::new(DirectoryVolume::open(&directory).map_err(|error| opening(&error))?);
    let prepared = prepare(directory.node(), &*volume, &snapshots, || replicated.last_derived())?;
    let latch = Latch::new();
    let mark = SyncMark::new(volume.clone(), prepared.synced);
    let path = directory.log();
    let open = Open::new(Some(directory));
    let log = LogStore::open(&path, options, latch.clone(), open.clone()).map_err(|error| opening(&error))?;
    let log = log.with_mark(mark.clone());
    let live = Arc::new(LiveFiles { store: log.clone(), volume: volume.clone(), options: options.clone() });
    let snapshots = Arc::new(snapshots);
    let pending_syncs = log.pending_syncs();
    let log = LogBackend::Files(log);
    Ok(Storage { log, live, volume, snapshots, prepared, mark, open, latch, pending_syncs })
}

fn open_memory(
    disk: MemoryDisk,
    transport: &dyn Transport,
    replicated: &dyn Replicated,
) -> Result<Storage, Failure> {
    let prepared = prepare(transport.local().node, &disk, &disk.snapshots, || replicated.last_derived())?;
    let snapshots = Arc::new(disk.snapshots.clone());
    let volume = Arc::new(disk);
    let latch = Latch::new();
    let mark = SyncMark::new(volume.clone(), prepared.synced);
    let log = volume.log(latch.clone(), mark.clone()).map_err(|error| opening(&error))?;
    let live = Arc::new(log.clone());
    let open = Open::new(None);
    let pending_syncs = PendingSyncs::default();
    let log = LogBackend::Memory(log);
    Ok(Storage { log, live, volume, snapshots, prepared, mark, open, latch, pending_syncs })
}

impl Group {
    /// Starts a group on a disk: restores the newest snapshot, applies the later entries known to be
    /// committed, and starts Raft.
    ///
    /// Damaged files are moved into quarantine. If they held data that this node acknowledged, it starts in
    /// [recovery](Self::recovery).
    ///
    /// # Errors
    /// [`StartError`], also for damage that no peer can repair. The files are left unchanged.
    pub async fn start(
        options: Options,
        disk: impl Into<Disk>,
        replicated: Arc<dyn Replicated>,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        Self::start_on_disk(options, disk.into(), replicated, transport).await
    }

    #[boxed]
    async fn start_on_disk(
        options: Options,
        disk: Disk,
        replicated: Arc<dyn Replicated>,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        options.validate()?;
        let local = transport.local().clone();
        if let Disk::Directory(directory) = &disk
            && directory.local() != local
        {
            let found = format!("{local:?}");
            let wanted = format!("{:?}", directory.local());
            return Err(StartError::Mismatch { what: "transport", found, wanted });
        }
        if local.cluster != options.cluster {
            let found = local.cluster;
            let wanted = options.cluster;
            return Err(StartError::Mismatch { what: "data directory", found, wanted });
        }
        let options = Arc::new(options);
        let storage = match disk {
            Disk::Directory(directory) => {
                let given = options.clone();
                let application = replicated.clone();
                let opened = runtime::blocking(move || Ok(open_directory(directory, &given, &*application)));
                opened.await.map_err(|error| opening(&error))??
            }
            Disk::Memory(disk) => open_memory(disk, &*transport, &*replicated)?,
        };
        Self::start_on_storage(options, storage, replicated, transport).await
    }

    async fn start_on_storage(
        options: Arc<Options>,
        storage: Storage,
        replicated: Arc<dyn Replicated>,
        transport: Arc<dyn Transport>,
    ) -> Result<Self, StartError> {
        let Storage { mut log, live, volume, snapshots, prepared, mark, open, latch, pending_syncs } =
            storage;
        let local = transport.local().node;
        let config = Arc::new(consensus::configuration(&options)?);
        if let Some(vote) = prepared.lost_vote() {
            log.save_vote(&vote).await.map_err(|error| opening(&error))?;
        }
        let progress = Progress::new();
        let watched_storage = open.watch();
        let application = Arc::downgrade(&replicated);
        let machine =
            StateMachineAdapter::new(replicated, snapshots.clone(), progress.clone(), latch.clone(), open);
        let group = Arc::new(OnceLock::new());
        let stop = CancellationToken::new();
        let network = Network {
            local,
            options: options.clone(),
            transport: transport.clone(),
            group: group.clone(),
            stop: stop.clone(),
        };
        let raft = Raft::build(local, config, network, log, machine).await.map_err(|error| {
            latch.fail(Failure::Core { reason: error.to_string() });
            latch.get().unwrap_or(Failure::Core { reason: error.to_string() })
        })?;
        let guard = Guard::new(local, raft.clone(), prepared, mark);
        raft.run();
        let (leadership, watched) = watch::channel(Leadership::default());
        let inner = Arc::new(Inner {
            local,
            proposer: Proposer::start(raft.clone(), options.clone(), latch.clone()),
            barrier: Barrier::start(raft.clone()),
            options,
            raft,
            transport,
            progress,
            latch,
            replicated: application,
            changing: tokio::sync::Mutex::default(),
            guard,
            identity: volume.read_note(Note::Identity).ok().flatten(),
            volume,
            snapshots,
            log: Arc::downgrade(&live),
            scrubbing: tokio::sync::Mutex::default(),
            leadership: watched,
            stop,
            pending_syncs,
            open: watched_storage,
        });
        group.get_or_init(|| Arc::downgrade(&inner));
        start_tasks(&inner, leadership, live);
        Ok(Self { inner })
    }
}

fn start_tasks(inner: &Arc<Inner>, leadership: watch::Sender<Leadership>, log: Arc<dyn LiveLog>) {
    let supervisor = Supervisor {
        raft: inner.raft.clone(),
        options: inner.options.clone(),
        transport: inner.transport.clone(),
        progress: inner.progress.clone(),
        latch: inner.latch.clone(),
        leadership,
        stop: inner.stop.clone(),
    };
    runtime::spawn(supervisor.run());
    let survey = Survey {
        guard: inner.guard.clone(),
        options: inner.options.clone(),
        transport: inner.transport.clone(),
        volume: inner.volume.clone(),
        log,
        latch: inner.latch.clone(),
    };
    runtime::spawn(inner.stop.clone().run_until_cancelled_owned(survey.run()));
    let inbound = Inbound::new(inner.raft.clone(), inner.snapshots.clone(), inner);
    inner.transport.serve(inner.options.group, Arc::new(inbound));
}
