//! Records repairs of damaged files in the cluster's audit log.
//!
//! Repairs are often made at the start, before there is a leader. Each one is therefore a file in the
//! directory `repairs` until its event is committed. The file's name is the idempotency key, so a repeated
//! submission adds no second event.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use escapement_actors::ports::{Clock as _, Entropy as _};
use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::tenants::activity::ActivityKind;
use escapement_security::write_secret;
use escapement_service::Service;
use serde::{Deserialize, Serialize};

use super::clock::{SystemClock, SystemEntropy};

const DIRECTORY: &str = "repairs";
/// How often pending repairs are submitted.
const SUBMIT_INTERVAL: Duration = Duration::from_secs(1);

/// The kinds of file that can be damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileKind {
    /// The Raft log.
    RaftLog,
    /// A snapshot of the replicated state.
    Snapshot,
    /// The event log.
    EventLog,
    /// The read models.
    ReadModels,
    /// The output of attempts.
    Output,
    /// The keys that encrypt the node's data.
    DataKey,
}

impl FileKind {
    pub(crate) const ALL: [Self; 6] =
        [Self::RaftLog, Self::Snapshot, Self::EventLog, Self::ReadModels, Self::Output, Self::DataKey];

    /// Its name in events and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Self::RaftLog => "raft_log",
            Self::Snapshot => "snapshot",
            Self::EventLog => "event_log",
            Self::ReadModels => "read_models",
            Self::Output => "output",
            Self::DataKey => "data_key",
        }
    }
}

/// A damaged file and its repair.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repair {
    /// The kind of file that was damaged.
    pub kind: FileKind,
    /// Its path in the data directory.
    pub file: String,
    /// The damage that was found.
    pub reason: String,
    /// The action taken, such as "replaced by a verified copy from node 2".
    pub outcome: String,
}

/// A repair on the disk.
#[derive(Debug, Serialize, Deserialize)]
struct Pending {
    repair: Repair,
    at: Timestamp,
    is_finished: bool,
}

/// The repairs that are not in the audit log yet. Instances for the same data directory are interchangeable.
#[derive(Clone, Debug)]
pub struct Repairs {
    data: PathBuf,
}

impl Repairs {
    /// The repairs of a data directory, which this process must hold.
    pub fn of(data: &Path) -> Self {
        Self { data: data.to_owned() }
    }

    /// Logs a finished repair, and keeps it on the disk until its event is committed.
    pub fn record(&self, repair: Repair) {
        self.save(None, &Pending { repair, at: SystemClock.now(), is_finished: true });
    }

    /// Keeps a repair that is under way, also across restarts. It is recorded by [`Repairs::finish`].
    pub(crate) fn begin(&self, repair: Repair) {
        if !self.unfinished(repair.kind).iter().any(|known| known.file == repair.file) {
            self.save(None, &Pending { repair, at: SystemClock.now(), is_finished: false });
        }
    }

    /// The repairs of a kind that were begun and not finished.
    pub(crate) fn unfinished(&self, kind: FileKind) -> Vec<Repair> {
        let begun = self.pending().into_iter().filter(|(_, pending)| !pending.is_finished);
        begun.map(|(_, pending)| pending.repair).filter(|repair| repair.kind == kind).collect()
    }

    /// Records the repairs of a kind that were begun.
    pub(crate) fn finish(&self, kind: FileKind) {
        for (path, pending) in self.pending() {
            if !pending.is_finished && pending.repair.kind == kind {
                self.save(Some(path), &Pending { is_finished: true, ..pending });
            }
        }
    }

    fn save(&self, path: Option<PathBuf>, pending: &Pending) {
        let Repair { kind, file, reason, outcome } = &pending.repair;
        if pending.is_finished {
            tracing::warn!(kind = kind.name(), file, reason, outcome, "repaired damaged data");
        }
        let directory = self.data.join(DIRECTORY);
        let fresh = || directory.join(format!("{:015}-{:032x}.json", pending.at.0, SystemEntropy.bits()));
        let write = || -> io::Result<()> {
            DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
            File::open(&self.data)?.sync_all()?;
            write_secret(&path.unwrap_or_else(fresh), &serde_json::to_vec(pending)?)
        };
        if let Err(error) = write() {
            tracing::error!(file, %error, "the repair cannot be saved, and will be missing from the audit log");
        }
    }

    /// Oldest first. A file that cannot be parsed still says that something was repaired, and is recorded as
    /// that.
    fn pending(&self) -> Vec<(PathBuf, Pending)> {
        let entries = fs::read_dir(self.data.join(DIRECTORY)).into_iter().flatten().flatten();
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        paths.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
        paths.sort();
        let read = |path: PathBuf| {
            let pending = serde_json::from_slice(&fs::read(&path).ok()?).unwrap_or_else(|error| Pending {
                repair: Repair {
                    kind: FileKind::EventLog,
                    file: path.strip_prefix(&self.data).unwrap_or(&path).display().to_string(),
                    reason: format!("the record of an earlier repair cannot be read: {error}"),
                    outcome: "its details are only in the node's log".into(),
                },
                at: SystemClock.now(),
                is_finished: true,
            });
            Some((path, pending))
        };
        paths.into_iter().filter_map(read).collect()
    }

    /// Submits finished repairs for as long as the node runs. They stay pending without a leader.
    #[boxed]
    pub async fn keep_submitting(self, service: Service, node: NodeId) {
        loop {
            for (path, Pending { repair, at, is_finished }) in self.pending() {
                if !is_finished {
                    continue;
                }
                let Repair { kind, file, reason, outcome } = repair;
                let kind = kind.name().into();
                let file = file.into();
                let reason = reason.into();
                let outcome = outcome.into();
                let event = ActivityKind::DataRepaired { node, kind, file, reason, outcome, since: Since };
                let key = path.file_stem().unwrap_or_default().to_string_lossy();
                if let Err(error) = service.record_repair(node, event, at, &key).await {
                    tracing::debug!(%error, "a repair is not in the audit log yet");
                    break;
                }
                let removed =
                    fs::remove_file(&path).and_then(|()| File::open(self.data.join(DIRECTORY))?.sync_all());
                if let Err(error) = removed {
                    tracing::warn!(path = %path.display(), %error, "a recorded repair cannot be removed");
                }
            }
            tokio::time::sleep(SUBMIT_INTERVAL).await;
        }
    }
}
