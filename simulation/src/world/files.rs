//! A simulated disk for a node's files, behind the actors' port.
//!
//! A crash can happen in the middle of a job. Everything before the last sync survives, and any part of the
//! rest, with directory changes in their original order. Clones share the disk, which outlives its node.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use escapement_history::ports::{FileJob, Files};
use futures::future::BoxFuture;
use parking_lot::{Mutex, MutexGuard};

use crate::rng::SimRng;

type Contents = BTreeMap<String, Vec<u8>>;

/// A disk with files.
#[derive(Clone, Default)]
pub(super) struct FileDisk(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// The contents that survive any crash.
    durable: Contents,
    /// The contents visible to the node.
    live: Contents,
    /// Operations that are not durable yet, in order.
    pending: Vec<FileOperation>,
    /// Whether a job is in progress. The delay of its syncs is applied when it ends.
    working: bool,
    /// The crash count. Handles from an earlier generation cannot read or write.
    generation: u64,
    sync: Duration,
    failing: bool,
    failed: bool,
    full: bool,
    /// For each flipped bit, the contents of its file just after the flip, and its position.
    flips: Vec<(Vec<u8>, usize)>,
}

#[derive(Clone)]
enum FileOperation {
    Append { file: String, at: usize, bytes: Vec<u8> },
    Rename { from: String, to: String },
    Remove { file: String },
    Sync,
}

impl FileOperation {
    fn apply(self, contents: &mut Contents) {
        match self {
            Self::Append { file, at, bytes } => {
                let written = contents.entry(file).or_default();
                written.resize(at, 0);
                written.extend_from_slice(&bytes);
            }
            Self::Rename { from, to } => {
                if let Some(bytes) = contents.remove(&from) {
                    contents.insert(to, bytes);
                }
            }
            Self::Remove { file } => drop(contents.remove(&file)),
            Self::Sync => {}
        }
    }
}

impl State {
    /// Makes all synced operations durable.
    fn persist_synced(&mut self) {
        let covered = self
            .pending
            .iter()
            .rposition(|step| matches!(step, FileOperation::Sync))
            .map_or(0, |last| last + 1);
        self.pending.drain(..covered).for_each(|step| step.apply(&mut self.durable));
    }
}

impl FileDisk {
    /// Opens a handle for the current generation.
    pub(super) fn open(&self) -> OpenFiles {
        OpenFiles { disk: self.clone(), generation: self.0.lock().generation }
    }

    /// Crashes at a random point in the unacknowledged operations. Returns whether an append was torn.
    pub(super) fn crash(&self, rng: &mut SimRng) -> bool {
        let mut state = self.0.lock();
        state.generation += 1;
        state.failing = false;
        state.failed = false;
        state.working = false;
        let reached = rng.index(state.pending.len() + 1);
        state.pending.truncate(reached);
        state.persist_synced();
        let mut torn = false;
        let mut names_survive = true;
        for step in std::mem::take(&mut state.pending) {
            match step {
                FileOperation::Append { file, at, mut bytes } => {
                    names_survive &= state.durable.contains_key(&file) || rng.per_mille(700);
                    if !names_survive && !state.durable.contains_key(&file) {
                        continue;
                    }
                    let kept = rng.index(bytes.len() + 1);
                    torn |= 0 < kept && kept < bytes.len();
                    if rng.per_mille(500) {
                        bytes.truncate(kept);
                    } else {
                        // The file's length was written, but not all of its data.
                        bytes[kept..].fill(0);
                    }
                    FileOperation::Append { file, at, bytes }.apply(&mut state.durable);
                }
                step => {
                    names_survive &= rng.per_mille(700);
                    if names_survive {
                        step.apply(&mut state.durable);
                    }
                }
            }
        }
        state.live = state.durable.clone();
        torn
    }

    /// How long a sync takes from now on.
    pub(super) fn set_sync(&self, duration: Duration) {
        self.0.lock().sync = duration;
    }

    /// Makes every sync fail until the next crash.
    pub(super) fn fail_syncs(&self) {
        self.0.lock().failing = true;
    }

    /// Whether a sync failed since the last crash.
    pub(super) fn sync_failed(&self) -> bool {
        self.0.lock().failed
    }

    /// Rejects every write while the disk is full.
    pub(super) fn set_full(&self, full: bool) {
        self.0.lock().full = full;
    }

    /// Flips one bit of one file. Returns whether there was a file.
    pub(super) fn flip_bit(&self, which: u64, bit: u64) -> bool {
        let mut state = self.0.lock();
        let files: Vec<String> = state
            .durable
            .iter()
            .filter(|(_, bytes)| !bytes.is_empty())
            .map(|(file, _)| file.clone())
            .collect();
        let Some(file) = files.get(usize::try_from(which).unwrap_or(0) % files.len().max(1)) else {
            return false;
        };
        let State { durable, live, flips, .. } = &mut *state;
        let bits = durable.get(file).map_or(0, Vec::len) * 8;
        let bit = usize::try_from(bit).unwrap_or(0) % bits;
        for side in [&mut *durable, live] {
            if let Some(byte) = side.get_mut(file).and_then(|bytes| bytes.get_mut(bit / 8)) {
                *byte ^= 1 << (bit % 8);
            }
        }
        flips.extend(durable.get(file).map(|damaged| (damaged.clone(), bit)));
        true
    }

    /// Undoes the flips, also in files that have grown or been renamed. A real node would fetch such a file from a peer.
    pub(super) fn repair(&self) {
        let State { durable, live, flips, .. } = &mut *self.0.lock();
        for (damaged, bit) in flips.drain(..).rev() {
            let files = durable.values_mut().chain(live.values_mut());
            for bytes in files.filter(|bytes| bytes.starts_with(&damaged)) {
                bytes[bit / 8] ^= 1 << (bit % 8);
            }
        }
    }

    /// A copy of the disk, for inspection.
    pub(super) fn copy(&self) -> Self {
        let live = self.0.lock().live.clone();
        Self(Arc::new(Mutex::new(State { durable: live.clone(), live, ..State::default() })))
    }
}

/// A handle to the disk for one generation of a node.
#[derive(Clone)]
pub(super) struct OpenFiles {
    disk: FileDisk,
    generation: u64,
}

impl OpenFiles {
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.0.lock();
        if state.generation == self.generation {
            Ok(state)
        } else {
            Err(io::Error::other("the disk is gone"))
        }
    }

    fn step(&self, step: FileOperation) -> io::Result<()> {
        let mut state = self.state()?;
        if state.full && matches!(step, FileOperation::Append { .. }) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        step.clone().apply(&mut state.live);
        state.pending.push(step);
        Ok(())
    }
}

impl Files for OpenFiles {
    fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        let state = self.state()?;
        let within = state.live.iter().filter_map(|(path, bytes)| {
            let name = path.strip_prefix(folder)?.strip_prefix('/')?;
            Some((name.to_owned(), bytes.len() as u64))
        });
        Ok(within.collect())
    }

    fn read(&self, file: &str, from: u64, most: usize) -> io::Result<Vec<u8>> {
        let state = self.state()?;
        let bytes = state.live.get(file).ok_or(io::ErrorKind::NotFound)?;
        let from = usize::try_from(from).unwrap_or(usize::MAX).min(bytes.len());
        Ok(bytes[from..].iter().take(most).copied().collect())
    }

    fn append(&self, file: &str, at: u64, bytes: &[u8]) -> io::Result<()> {
        let written = self.state()?.live.get(file).map_or(0, Vec::len);
        let at = usize::try_from(at).ok().filter(|at| *at <= written).ok_or(io::ErrorKind::InvalidData)?;
        self.step(FileOperation::Append { file: file.into(), at, bytes: bytes.into() })
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.step(FileOperation::Rename { from: from.into(), to: to.into() })
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        self.step(FileOperation::Remove { file: file.into() })
    }

    fn sync(&self) -> io::Result<()> {
        self.step(FileOperation::Sync)?;
        let mut state = self.state()?;
        if state.failing {
            state.failed = true;
            return Err(io::Error::other("the disk reported an error"));
        }
        if !state.working {
            state.persist_synced();
        }
        Ok(())
    }

    fn fatal_error(&self) -> Option<io::Error> {
        self.state().ok()?.failed.then(|| io::Error::other("the disk reported an error"))
    }

    fn behind(&self, job: FileJob) -> BoxFuture<'static, io::Result<()>> {
        let this = self.clone();
        Box::pin(async move {
            this.state()?.working = true;
            let outcome = job();
            let duration = {
                let state = this.state()?;
                let syncs = state.pending.iter().filter(|step| matches!(step, FileOperation::Sync)).count();
                state.sync * u32::try_from(syncs).unwrap_or(u32::MAX)
            };
            if !duration.is_zero() {
                tokio::time::sleep(duration).await;
            }
            let mut state = this.state()?;
            state.working = false;
            if outcome.is_ok() {
                state.persist_synced();
            }
            outcome
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_conforms_to_the_port() {
        escapement_store::files_conformance(&FileDisk::default().open());
    }

    #[test]
    fn a_crash_keeps_synced_data_and_any_part_of_the_rest() {
        let mut rng = SimRng::new(7);
        let mut torn = 0;
        let mut gone = 0;
        for _ in 0..100 {
            let disk = FileDisk::default();
            let before = disk.open();
            before.append("folder/file", 0, b"synced").unwrap();
            before.sync().unwrap();
            before.append("folder/file", 6, b", and not").unwrap();
            before.append("folder/new", 0, b"not").unwrap();
            torn += u32::from(disk.crash(&mut rng));
            assert!(before.read("folder/file", 0, 100).is_err(), "a handle from before the crash");
            let after = disk.open();
            assert!(after.read("folder/file", 0, 100).unwrap().starts_with(b"synced"));
            gone += u32::from(after.read("folder/new", 0, 1).is_err());
        }
        assert!(torn > 10 && gone > 10, "{torn} {gone}");
    }

    #[test]
    fn a_flipped_bit_stays_until_it_is_repaired() {
        let disk = FileDisk::default();
        assert!(!disk.flip_bit(0, 0), "there is no file");
        disk.open().append("folder/file", 0, &[0]).unwrap();
        disk.open().sync().unwrap();
        assert!(disk.flip_bit(0, 3));
        assert_eq!(disk.open().read("folder/file", 0, 1).unwrap(), [8]);
        disk.crash(&mut SimRng::new(1));
        assert_eq!(disk.open().read("folder/file", 0, 1).unwrap(), [8]);

        disk.open().rename("folder/file", "folder/other").unwrap();
        disk.repair();
        assert_eq!(disk.open().read("folder/other", 0, 1).unwrap(), [0]);
    }
}
