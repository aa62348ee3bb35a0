//! Verifies the log and the snapshots of a running node, and repairs them from the state in memory.
//!
//! This needs no peer, so a single node survives damage that it finds while it runs.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use escapement_boxed::boxed;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::notes::{Position, decode_note, encode_note};
use super::volume::{Note, Volume};
use super::{Damage, Recovery, Repaired, StoragePart};
use crate::group::{Group, Inner};
use crate::identity::{LOG, SNAPSHOTS};
use crate::member::NodeId;
use crate::runtime;
use crate::snapshot::{Checked, both_names, check_all, duplicate, ensure_two_copies};

/// How often a repair checks whether the snapshot that it asked for was written.
const SNAPSHOT_POLL: Duration = Duration::from_millis(100);

/// The log of a running node, as far as the integrity checks need it.
pub(crate) trait LiveLog: Send + Sync + 'static {
    /// Resolves when everything written so far is on disk.
    fn sync(&self) -> BoxFuture<'static, io::Result<()>>;

    /// Reads everything written so far back from the disk.
    fn verify(&self) -> BoxFuture<'static, io::Result<Option<Damage>>>;

    /// Quarantines the files and writes new ones. Fails, changing nothing, if an entry is neither cached nor
    /// readable.
    fn rewrite(&self) -> BoxFuture<'static, io::Result<()>>;
}

impl Group {
    /// Verifies the Raft log and the snapshots on disk, and repairs what is damaged. Returns the damage that
    /// remains.
    #[boxed]
    pub async fn verify_storage(&self) -> Vec<Damage> {
        let _one = self.inner.scrubbing.lock().await;
        let mut remaining = self.inner.scrub_snapshots().await;
        remaining.extend(self.scrub_log().await);
        remaining.extend(self.inner.scrub_notes().await);
        remaining
    }

    /// Waits for the next repair of this node's log or snapshots. Each repair is returned once.
    #[boxed]
    pub async fn next_repair(&self) -> Repaired {
        self.inner.guard.next_repair().await
    }

    /// This node's recovery of lost data, while one is under way. The node must not accept work meanwhile.
    #[must_use]
    pub fn recovery(&self) -> watch::Receiver<Option<Recovery>> {
        self.inner.guard.recovery()
    }

    /// The members that are recovering lost data, this node included, as of about a second ago.
    #[must_use]
    pub fn recovering_members(&self) -> BTreeMap<NodeId, Recovery> {
        let mut recovering = self.inner.guard.recovering_peers();
        recovering.extend(self.recovery().borrow().clone().map(|recovery| (self.node(), recovery)));
        recovering
    }

    async fn scrub_log(&self) -> Option<Damage> {
        let inner = &self.inner;
        let log = self.inner.log.upgrade()?;
        let damage = match log.verify().await {
            Ok(found) => found?,
            Err(error) => Damage::in_log(LOG, format!("it cannot be read: {error}")),
        };
        let mut rewritten = log.rewrite().await;
        if rewritten.is_err() {
            // The unreadable entries were applied long ago, so a snapshot can take their place.
            let shorten = async { self.purge(self.trigger_snapshot().await?).await };
            let _ = timeout(inner.options.install_timeout, shorten).await;
            rewritten = log.rewrite().await;
        }
        inner.report_repair(damage, rewritten.as_ref().err())
    }
}

/// Replaces a missing or damaged note with `intact`, and returns the reason.
fn repair_note(volume: &dyn Volume, note: Note, intact: &[u8]) -> io::Result<Option<&'static str>> {
    let is_intact =
        |bytes: &[u8]| bytes == intact || (note == Note::Synced && decode_note::<Position>(bytes).is_some());
    // The sync mark is overwritten in place, so a single read may see half of a write.
    let reason = match [volume.read_note(note)?, volume.read_note(note)?] {
        reads if reads.iter().flatten().any(|bytes| is_intact(bytes)) => return Ok(None),
        [_, None] => "it is missing",
        [_, Some(_)] => volume.quarantine_note(note).map(|()| "its contents are corrupt")?,
    };
    volume.save_note(note, intact).map(|()| Some(reason))
}

impl Inner {
    /// Verifies the snapshots in the background, because a peer refused one.
    pub(crate) fn suspect_snapshots(self: Arc<Self>) {
        runtime::spawn(async move {
            if let Ok(_one) = self.scrubbing.try_lock() {
                self.scrub_snapshots().await;
            }
        });
    }

    /// The note on peers is left out: it is written again whenever anything in it changes.
    async fn scrub_notes(&self) -> Vec<Damage> {
        let mut remaining = Vec::new();
        let mark = encode_note(&self.guard.mark.position()).ok().map(|bytes| (Note::Synced, bytes));
        for (note, intact) in
            self.identity.clone().map(|bytes| (Note::Identity, bytes)).into_iter().chain(mark)
        {
            let volume = self.volume.clone();
            let (reason, failure) =
                match runtime::blocking(move || repair_note(&*volume, note, &intact)).await {
                    Ok(None) => continue,
                    Ok(Some(reason)) => (reason, None),
                    Err(error) => ("it cannot be verified", Some(error)),
                };
            remaining.extend(self.report_repair(Damage::in_log(note.name(), reason), failure.as_ref()));
        }
        remaining
    }

    async fn check_snapshots(&self) -> io::Result<Checked> {
        let snapshots = self.snapshots.clone();
        runtime::blocking(move || check_all(&*snapshots)).await
    }

    async fn scrub_snapshots(&self) -> Vec<Damage> {
        let in_directory =
            |reason| Damage { part: StoragePart::Snapshot, file: SNAPSHOTS.to_owned(), reason };
        let current = self.metrics().snapshot;
        let checked = match self.check_snapshots().await {
            Ok(checked) => checked,
            Err(error) => return vec![in_directory(format!("it cannot be read: {error}"))],
        };
        let is_current = checked.newest.as_ref().and_then(|(_, meta)| meta.last_log_id) >= current;
        let mut found: Vec<Damage> = checked.damaged.iter().map(|damaged| damaged.damage.clone()).collect();
        // A snapshot that is replaced during the check is missing, too.
        if found.is_empty() && !is_current && self.metrics().snapshot == current {
            found.push(in_directory("the newest snapshot is missing".to_owned()));
        }
        let rebuild = !is_current && !found.is_empty();
        let repaired = self.repair_snapshots(checked, rebuild).await;
        found.into_iter().filter_map(|damage| self.report_repair(damage, repaired.as_ref().err())).collect()
    }

    /// A damaged file stays until its replacement exists, because the core must always find a snapshot.
    async fn repair_snapshots(&self, checked: Checked, rebuild: bool) -> io::Result<()> {
        let volume = self.volume.clone();
        let snapshots = self.snapshots.clone();
        let damaged: Vec<String> = checked.damaged.into_iter().map(|damaged| damaged.name).collect();
        let names = damaged.clone();
        runtime::blocking(move || names.iter().try_for_each(|name| volume.quarantine_snapshot(name))).await?;
        let newest = if rebuild { self.rebuild_snapshot().await?.newest } else { checked.newest };
        let Some((newest, _)) = newest else { return Ok(()) };
        runtime::blocking(move || {
            let copies = both_names(&newest.name);
            if damaged.iter().any(|name| copies.contains(name)) {
                duplicate(&*snapshots, &newest)?;
            }
            damaged
                .iter()
                .filter(|name| !copies.contains(name))
                .try_for_each(|name| snapshots.remove(name))?;
            ensure_two_copies(&*snapshots, &newest)
        })
        .await
    }

    /// Writes a snapshot of the state in memory.
    async fn rebuild_snapshot(&self) -> io::Result<Checked> {
        let needed = self.metrics().snapshot;
        let built = self.progress.snapshots_built();
        self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
        let written = async {
            while self.progress.snapshots_built() == built {
                sleep(SNAPSHOT_POLL).await;
            }
        };
        timeout(self.options.install_timeout, written).await?;
        let checked = self.check_snapshots().await?;
        if checked.newest.as_ref().and_then(|(_, meta)| meta.last_log_id) < needed {
            return Err(io::Error::other("the new snapshot is damaged, too"));
        }
        Ok(checked)
    }

    /// Reports the outcome of a repair, and returns the damage if it remains.
    fn report_repair(&self, damage: Damage, failure: Option<&io::Error>) -> Option<Damage> {
        if let Some(error) = failure {
            tracing::error!(file = damage.file, reason = damage.reason, %error, "cannot repair a damaged file");
            return Some(damage);
        }
        tracing::warn!(file = damage.file, reason = damage.reason, "rewrote a damaged or missing file");
        self.guard.add_repair(Repaired { damage, from_peers: false });
        None
    }
}
