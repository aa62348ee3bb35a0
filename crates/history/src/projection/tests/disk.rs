//! In-memory files that record every operation, so that a crash can be simulated after any of them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use escapement_base::identifier::TenantId;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use crate::ports::{Cipher, FileJob, Files};

type Contents = BTreeMap<String, Vec<u8>>;

/// Files in memory, encrypted or not.
#[derive(Default)]
pub(in super::super) struct FakeFiles(Mutex<State>, Option<Masking>);

/// A trivial cipher for tests that detects a wrong context.
#[derive(Clone, Copy, Debug)]
pub(in super::super) struct Masking;

impl Cipher for Masking {
    fn encrypts(&self) -> bool {
        true
    }

    fn encrypt(
        &self,
        _: Option<TenantId>,
        context: &[u8],
        bytes: &mut Vec<u8>,
        from: usize,
    ) -> io::Result<()> {
        bytes[from..].iter_mut().for_each(|byte| *byte ^= 0x5a);
        bytes.extend(crc32c::crc32c(context).to_be_bytes());
        Ok(())
    }

    fn decrypt(&self, context: &[u8], bytes: &mut Vec<u8>) -> io::Result<()> {
        let in_place = bytes.ends_with(&crc32c::crc32c(context).to_be_bytes());
        bytes.truncate(bytes.len().saturating_sub(4));
        bytes.iter_mut().for_each(|byte| *byte ^= 0x5a);
        if in_place { Ok(()) } else { Err(io::Error::new(io::ErrorKind::InvalidData, "cannot be decrypted")) }
    }
}

#[derive(Clone, Default)]
struct State {
    free_bytes: Option<u64>,
    has_failed: bool,
    after_next_step: Option<Arc<dyn Fn() + Send + Sync>>,
    contents: Contents,
    steps: Vec<FileOperation>,
}

#[derive(Clone)]
enum FileOperation {
    Append(String, usize, Vec<u8>),
    Rename(String, String),
    Remove(String),
    Sync,
}

impl FileOperation {
    fn apply(&self, contents: &mut Contents) {
        match self {
            Self::Append(file, at, bytes) => {
                let written = contents.entry(file.clone()).or_default();
                written.resize(*at, 0);
                written.extend_from_slice(bytes);
            }
            Self::Rename(from, to) => {
                let bytes = contents.remove(from).expect("there");
                contents.insert(to.clone(), bytes);
            }
            Self::Remove(file) => drop(contents.remove(file)),
            Self::Sync => {}
        }
    }
}

impl FakeFiles {
    /// A copy that shares nothing.
    pub(in super::super) fn copy(&self) -> Self {
        Self(Mutex::new(self.0.lock().clone()), self.1)
    }

    /// Returns the same files with later writes encrypted.
    pub(in super::super) fn encrypted(self) -> Self {
        Self(self.0, Some(Masking))
    }

    /// The same files without the key.
    pub(in super::super) fn without_key(&self) -> Self {
        Self(Mutex::new(self.0.lock().clone()), None)
    }

    /// Returns the number of operations so far.
    pub(in super::super) fn steps(&self) -> usize {
        self.0.lock().steps.len()
    }

    /// Returns the files after a crash following `after` operations. Only the last append is torn: it keeps
    /// `torn` eighths of its bytes.
    pub(in super::super) fn crashed(&self, after: usize, torn: usize) -> Self {
        let mut contents = Contents::new();
        let steps: Vec<FileOperation> = self.0.lock().steps.iter().take(after).cloned().collect();
        for (place, step) in steps.iter().enumerate() {
            match step {
                FileOperation::Append(file, at, bytes) if place + 1 == after => {
                    let part = bytes[..bytes.len() * torn / 8].to_vec();
                    FileOperation::Append(file.clone(), *at, part).apply(&mut contents);
                }
                step => step.apply(&mut contents),
            }
        }
        Self(Mutex::new(State { contents, ..State::default() }), self.1)
    }

    /// Modifies files without recording an operation.
    pub(in super::super) fn tamper(&self, change: impl FnOnce(&mut Contents)) {
        change(&mut self.0.lock().contents);
    }

    fn step(&self, step: FileOperation) -> io::Result<()> {
        let mut state = self.0.lock();
        step.apply(&mut state.contents);
        state.steps.push(step);
        if let Some(action) = state.after_next_step.take() {
            action();
        }
        Ok(())
    }
}

impl FakeFiles {
    pub(super) fn after_next_step(&self, action: impl Fn() + Send + Sync + 'static) {
        self.0.lock().after_next_step = Some(Arc::new(action));
    }

    pub(super) fn set_free_bytes(&self, bytes: u64) {
        self.0.lock().free_bytes = Some(bytes);
    }

    /// Makes the files report that a sync has failed.
    pub(super) fn fail(&self) {
        self.0.lock().has_failed = true;
    }
}

impl Files for FakeFiles {
    fn free_bytes(&self) -> Option<u64> {
        self.0.lock().free_bytes
    }

    fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        let state = self.0.lock();
        let within = state.contents.iter().filter_map(|(path, bytes)| {
            let name = path.strip_prefix(folder)?.strip_prefix('/')?;
            Some((name.to_owned(), bytes.len() as u64))
        });
        Ok(within.collect())
    }

    fn read(&self, file: &str, from: u64, max_bytes: usize) -> io::Result<Vec<u8>> {
        let state = self.0.lock();
        let bytes = state.contents.get(file).ok_or(io::ErrorKind::NotFound)?;
        Ok(bytes.iter().skip(usize::try_from(from).expect("small")).take(max_bytes).copied().collect())
    }

    fn append(&self, file: &str, at: u64, bytes: &[u8]) -> io::Result<()> {
        let at = usize::try_from(at).expect("small");
        let written = self.0.lock().contents.get(file).map_or(0, Vec::len);
        assert!(at <= written, "{file} has {written} bytes, and not {at}");
        self.step(FileOperation::Append(file.into(), at, bytes.into()))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.step(FileOperation::Rename(from.into(), to.into()))
    }

    fn remove(&self, file: &str) -> io::Result<()> {
        self.step(FileOperation::Remove(file.into()))
    }

    fn sync(&self) -> io::Result<()> {
        self.step(FileOperation::Sync)
    }

    fn fatal_error(&self) -> Option<io::Error> {
        self.0.lock().has_failed.then(|| io::Error::other("sync failed"))
    }

    fn cipher(&self) -> Option<&dyn Cipher> {
        self.1.as_ref().map(|cipher| cipher as &dyn Cipher)
    }

    fn behind(&self, job: FileJob) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(std::future::ready(job()))
    }
}
