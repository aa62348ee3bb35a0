//! Artifacts on a node's disk and in its archive.
//!
//! An attempt's bytes are split into frames, which are grouped into segment files of 8 MiB, so that
//! neither reading nor uploading needs more memory than that. An empty index file is created last. Its name has
//! all that retention needs, and it stays on the disk when the segments move to the archive.
//!
//! Invariants: segments without an index file were never reported, and are removed at startup. A failed write
//! fails only its attempt. Does not contain: file names or digests, which are in the log.

mod frames;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use escapement_actors::disk_space::DiskSpaceWatch;
use escapement_actors::ports::{
    ARTIFACT_CHUNK_BYTES, ArtifactKey, ArtifactRange, ArtifactReadError, ArtifactStore, ArtifactWriter, Clock,
};
use escapement_base::identifier::{ExecutionId, NodeId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::tasks::parameter_kinds::Upload;
use escapement_security::{DataKeys, Vault};
use frames::{FramePosition, SegmentWriter};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::archive::{Archive, ArchiveLocation, read_part};
use crate::encryption::{DATA_KEY, keys_in_text};

/// The folder in the data directory and in the archive.
const FOLDER: &str = "artifacts";
/// The archive's copy of the node's data keys, with which other nodes read its artifacts.
const ARCHIVED_KEYS: &str = "artifacts/data.key";

/// The settings and dependencies of [`DiskArtifacts`].
pub struct ArtifactStoreOptions {
    /// This node.
    pub node: NodeId,
    /// Its data directory.
    pub data: PathBuf,
    /// Its data keys, if it has any.
    pub keys: Option<DataKeys>,
    /// The master keys, which unwrap the data keys of other nodes.
    pub vault: Vault,
    /// The cluster's archive, with one directory per node.
    pub archive: Option<ArchiveLocation>,
    /// Stops writes before they use the disk's reserve.
    pub disk_space: Arc<DiskSpaceWatch>,
    /// Dates the artifacts, for retention.
    pub clock: Arc<dyn Clock>,
}

impl std::fmt::Debug for ArtifactStoreOptions {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ArtifactStoreOptions").field("data", &self.data).finish_non_exhaustive()
    }
}

/// The artifacts of a node's attempts. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct DiskArtifacts(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    options: ArtifactStoreOptions,
    /// The archives of the nodes, opened on first use.
    archives: Mutex<BTreeMap<NodeId, Arc<dyn Archive>>>,
    /// The data keys of other nodes, as last read from the archive.
    peer_keys: Mutex<BTreeMap<NodeId, DataKeys>>,
    /// The attempts whose segments are still to be moved to the archive.
    unarchived: Mutex<BTreeSet<Index>>,
    /// The key file as it was last uploaded; `None` if this node has no artifacts to decrypt.
    archived_keys: Mutex<Option<Vec<u8>>>,
    /// The complete uploads of each tenant, so that a quota is checked without listing the folder.
    uploads: Mutex<BTreeMap<TenantId, BTreeSet<ArtifactKey>>>,
}

/// The fields in the name of an index file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Index {
    stored_at: Timestamp,
    key: ArtifactKey,
    segments: u64,
}

fn stem(key: ArtifactKey) -> String {
    format!("{}-{}-{:x}-{:x}", key.tenant.0, key.token, key.task.0, key.execution.0)
}

fn segment_file(key: ArtifactKey, segment: u64) -> String {
    format!("{FOLDER}/{}-{segment}", stem(key))
}

impl Index {
    fn file(self) -> String {
        format!("{FOLDER}/{}-{}-{}.index", stem(self.key), self.segments, self.stored_at.0)
    }

    fn parse(name: &str) -> Option<Self> {
        let fields: Vec<&str> = name.strip_suffix(".index")?.splitn(6, '-').collect();
        let [tenant, token, task, execution, segments, stored_at] = fields[..] else { return None };
        let key = ArtifactKey {
            tenant: TenantId(tenant.parse().ok()?),
            task: TaskId(u128::from_str_radix(task, 16).ok()?),
            execution: ExecutionId(u128::from_str_radix(execution, 16).ok()?),
            token: token.parse().ok()?,
        };
        Some(Self { stored_at: Timestamp(stored_at.parse().ok()?), key, segments: segments.parse().ok()? })
    }

    fn segment_files(self) -> impl Iterator<Item = String> {
        (0..self.segments).map(move |segment| segment_file(self.key, segment))
    }
}

/// The names of the artifact files in a data directory.
fn names(data: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(data.join(FOLDER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// Encrypts the artifacts that a stopped node stored in the clear, except those in the archive.
pub(crate) fn encrypt_artifacts(data: &Path, keys: &DataKeys) -> io::Result<()> {
    // Without an index file, so the next start removes it after an interruption.
    let temporary = data.join(FOLDER).join("encrypting");
    for index in names(data)?.iter().filter_map(|name| Index::parse(name)) {
        for segment in 0..index.segments {
            let path = data.join(segment_file(index.key, segment));
            let stored = match fs::read(&path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                stored => stored?,
            };
            if !frames::is_encrypted(&stored) {
                frames::write_encrypted(&temporary, &stored, index.key, segment, keys)?;
                fs::rename(&temporary, &path)?;
                File::open(data.join(FOLDER))?.sync_all()?;
            }
        }
    }
    Ok(())
}

/// Passes the files of a tenant's parameters on a stopped node to `sink`, in parts with their offsets. `archive` is the
/// node's own. Returns the files that cannot be read, of which `sink` has not received the last part.
///
/// # Errors
/// Those of `sink`, or if the files cannot be listed.
pub fn read_uploads(
    data: &Path,
    archive: Option<&ArchiveLocation>,
    keys: Option<&DataKeys>,
    tenant: TenantId,
    sink: &mut dyn FnMut(ArtifactKey, u64, Vec<u8>) -> io::Result<()>,
) -> io::Result<Vec<(ArtifactKey, io::Error)>> {
    let archive = archive.map(ArchiveLocation::open).transpose()?;
    let read = |position: FramePosition, key| {
        let file = segment_file(key, position.segment());
        let (from, max_bytes) = position.in_segment();
        let stored = match (read_part(&data.join(&file), from, max_bytes), &archive) {
            (Err(error), Some(archive)) if error.kind() == io::ErrorKind::NotFound => {
                archive.read_range(&file, from, max_bytes)?
            }
            (local, _) => local?,
        };
        position.decode(&stored, keys)
    };

    let mut unreadable = Vec::new();
    for key in stored_uploads(data, tenant)? {
        let bytes = Upload::bytes_of_token(key.token).unwrap_or_default();
        for offset in (0..bytes).step_by(ARTIFACT_CHUNK_BYTES as usize) {
            match read(FramePosition::of(key, offset), key) {
                Ok(content) => sink(key, offset, content)?,
                Err(error) => {
                    unreadable.push((key, error));
                    break;
                }
            }
        }
    }
    Ok(unreadable)
}

fn stored_uploads(data: &Path, tenant: TenantId) -> io::Result<Vec<ArtifactKey>> {
    let keys = names(data)?.into_iter().filter_map(|name| Index::parse(&name)).map(|index| index.key);
    Ok(keys.filter(|key| key.tenant == tenant && Upload::bytes_of_token(key.token).is_some()).collect())
}

fn remove_if_present(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

async fn in_background<T: Send + 'static>(
    job: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    #[expect(clippy::disallowed_methods, reason = "this is the adapter that such work goes through")]
    let running = tokio::task::spawn_blocking(job);
    running.await.map_err(io::Error::other)?
}

impl DiskArtifacts {
    /// Opens a node's artifacts, and removes those that a crash left incomplete.
    ///
    /// # Errors
    /// Any disk error.
    pub fn open(options: ArtifactStoreOptions) -> io::Result<Self> {
        let (archives, peer_keys, unarchived, archived_keys, uploads) = Default::default();
        let inner = Inner { options, archives, peer_keys, unarchived, archived_keys, uploads };
        let names = names(&inner.options.data)?;
        let indexes: Vec<Index> = names.iter().filter_map(|name| Index::parse(name)).collect();
        let by_stem: BTreeMap<String, Index> =
            indexes.iter().map(|index| (stem(index.key), *index)).collect();
        for name in names.iter().filter(|name| Index::parse(name).is_none()) {
            match name.rsplit_once('-').and_then(|(stem, _)| by_stem.get(stem)) {
                Some(index) => inner.queue_for_archive(*index),
                None => remove_if_present(&inner.options.data.join(FOLDER).join(name))?,
            }
        }
        indexes.iter().for_each(|index| inner.count_if_upload(index.key));
        *inner.archived_keys.lock() = (!indexes.is_empty()).then(Vec::new);
        Ok(Self(Arc::new(inner)))
    }

    /// Moves new artifacts to the archive, if there is one, and updates its copy of the data keys. Must not run
    /// concurrently with [`DiskArtifacts::prune`].
    ///
    /// # Errors
    /// Any disk or archive error. The artifacts stay readable, and the call can be repeated.
    #[boxed]
    pub async fn move_to_archive(&self) -> io::Result<()> {
        if self.0.options.archive.is_none() {
            return Ok(());
        }
        let inner = self.0.clone();
        in_background(move || inner.move_to_archive()).await
    }

    /// Removes the artifacts for which `is_expired` returns true, given the time at which they were stored.
    /// Returns the number of attempts whose artifacts were removed.
    ///
    /// # Errors
    /// Any disk or archive error. The call can be repeated.
    pub async fn prune(
        &self,
        is_expired: impl Fn(ArtifactKey, Timestamp) -> bool + Send + 'static,
    ) -> io::Result<usize> {
        let inner = self.0.clone();
        in_background(move || {
            let names = names(&inner.options.data)?;
            let indexes = names.iter().filter_map(|name| Index::parse(name));
            let expired: Vec<Index> =
                indexes.filter(|index| is_expired(index.key, index.stored_at)).collect();
            // The disk comes first, so that an archive outage does not fill it.
            expired.iter().try_for_each(|index| inner.remove_local(*index))?;
            expired.iter().try_for_each(|index| inner.remove_archived(*index))?;
            Ok(expired.len())
        })
        .await
    }
}

impl Inner {
    fn path(&self, file: &str) -> PathBuf {
        self.options.data.join(file)
    }

    fn create_folder(&self) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(self.path(FOLDER)) {
            Ok(()) => File::open(&self.options.data)?.sync_all(),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            Err(error) => Err(error),
        }
    }

    fn archive_of(&self, node: NodeId) -> io::Result<Option<Arc<dyn Archive>>> {
        let Some(location) = &self.options.archive else { return Ok(None) };
        let mut archives = self.archives.lock();
        if let Some(archive) = archives.get(&node) {
            return Ok(Some(archive.clone()));
        }
        let archive = location.below(&format!("node-{node}")).open()?;
        archives.insert(node, archive.clone());
        Ok(Some(archive))
    }

    fn count_if_upload(&self, key: ArtifactKey) {
        if Upload::bytes_of_token(key.token).is_some() {
            self.uploads.lock().entry(key.tenant).or_default().insert(key);
        }
    }

    fn queue_for_archive(&self, index: Index) {
        if self.options.archive.is_some() {
            self.unarchived.lock().insert(index);
            self.archived_keys.lock().get_or_insert_default();
        }
    }

    fn move_to_archive(&self) -> io::Result<()> {
        let Some(archive) = self.archive_of(self.options.node)? else { return Ok(()) };
        // Taken first, so that the uploaded keys are at least as new as these segments.
        let unarchived = self.unarchived.lock().clone();
        self.upload_keys(&*archive)?;
        for index in unarchived {
            for file in index.segment_files().filter(|file| self.path(file).exists()) {
                archive.put(&file, &self.path(&file))?;
                remove_if_present(&self.path(&file))?;
            }
            self.unarchived.lock().remove(&index);
        }
        Ok(())
    }

    /// Replaces the archive's copy of the keys if they have changed. This also removes destroyed keys from it.
    fn upload_keys(&self, archive: &dyn Archive) -> io::Result<()> {
        let uploaded = self.archived_keys.lock().clone();
        let (Some(uploaded), Some(_)) = (uploaded, &self.options.keys) else { return Ok(()) };
        let current = fs::read(self.path(DATA_KEY))?;
        if current != uploaded {
            archive.put(ARCHIVED_KEYS, &self.path(DATA_KEY))?;
            *self.archived_keys.lock() = Some(current);
        }
        Ok(())
    }

    fn remove_local(&self, index: Index) -> io::Result<()> {
        self.unarchived.lock().remove(&index);
        if let Some(uploads) = self.uploads.lock().get_mut(&index.key.tenant) {
            uploads.remove(&index.key);
        }
        index.segment_files().try_for_each(|file| remove_if_present(&self.path(&file)))
    }

    /// The index file is removed last, so that a failed removal is repeated.
    fn remove_archived(&self, index: Index) -> io::Result<()> {
        if let Some(archive) = self.archive_of(self.options.node)? {
            index.segment_files().try_for_each(|file| archive.remove(&file))?;
        }
        remove_if_present(&self.path(&index.file()))
    }

    fn read(&self, range: ArtifactRange) -> io::Result<Vec<u8>> {
        let position = FramePosition::of(range.key, range.offset);
        let file = segment_file(range.key, position.segment());
        let (from, max_bytes) = position.in_segment();
        let is_own = range.node == self.options.node;
        let local = is_own.then(|| read_part(&self.path(&file), from, max_bytes));
        let stored = match local {
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Some(Ok(stored)) => stored,
            _ => self
                .archive_of(range.node)?
                .ok_or(io::ErrorKind::NotFound)?
                .read_range(&file, from, max_bytes)?,
        };
        let keys =
            if is_own { self.options.keys.clone() } else { self.peer_keys.lock().get(&range.node).cloned() };
        let mut frame = position.decode(&stored, keys.as_ref());
        if frame.is_err() && !is_own && frames::is_encrypted(&stored) {
            frame = position.decode(&stored, Some(&self.load_peer_keys(range.node)?));
        }
        frames::slice(&frame?, range)
    }

    fn load_peer_keys(&self, node: NodeId) -> io::Result<DataKeys> {
        let archive = self.archive_of(node)?.ok_or(io::ErrorKind::NotFound)?;
        let text = archive.read_range(ARCHIVED_KEYS, 0, u32::MAX as usize)?;
        let keys = keys_in_text(&String::from_utf8_lossy(&text), &self.options.vault)
            .map_err(|error| io::Error::other(format!("the archived keys of node {node} are {error}")))?;
        self.peer_keys.lock().insert(node, keys.clone());
        Ok(keys)
    }
}

impl ArtifactStore for DiskArtifacts {
    fn create(&self, key: ArtifactKey) -> Box<dyn ArtifactWriter> {
        Box::new(BackgroundWriter(Some(SegmentWriter::new(self.0.clone(), key))))
    }

    fn read(&self, range: ArtifactRange) -> BoxFuture<'static, Result<Vec<u8>, ArtifactReadError>> {
        let inner = self.0.clone();
        let node = range.node;
        let read = in_background(move || inner.read(range));
        read.map(move |read| {
            read.map_err(|error| match error.kind() {
                io::ErrorKind::NotFound => ArtifactReadError::Gone(node),
                _ => ArtifactReadError::Failed(format!("its copy on node {node} cannot be read: {error}")),
            })
        })
        .boxed()
    }

    fn stored(&self, keys: BTreeSet<ArtifactKey>) -> BoxFuture<'static, io::Result<BTreeSet<ArtifactKey>>> {
        let inner = self.0.clone();
        Box::pin(in_background(move || {
            let indexes = names(&inner.options.data)?.into_iter().filter_map(|name| Index::parse(&name));
            Ok(indexes.map(|index| index.key).filter(|key| keys.contains(key)).collect())
        }))
    }

    fn uploads(&self, tenant: TenantId) -> BoxFuture<'static, io::Result<Vec<ArtifactKey>>> {
        let keys = self.0.uploads.lock().get(&tenant).into_iter().flatten().copied().collect();
        Box::pin(async { Ok(keys) })
    }
}

/// Runs a [`SegmentWriter`] where it may block. Empty after a failure.
struct BackgroundWriter(Option<SegmentWriter>);

impl BackgroundWriter {
    fn take(&mut self) -> io::Result<SegmentWriter> {
        self.0.take().ok_or_else(|| io::Error::other("an earlier write failed"))
    }
}

impl ArtifactWriter for BackgroundWriter {
    fn write(&mut self, bytes: Vec<u8>) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let mut writer = self.take()?;
            self.0 = Some(in_background(move || writer.write(&bytes).map(|()| writer)).await?);
            Ok(())
        })
    }

    fn take_back(&mut self, bytes: u64) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async move {
            let mut writer = self.take()?;
            self.0 = Some(in_background(move || writer.take_back(bytes).map(|()| writer)).await?);
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move {
            let writer = self.take()?;
            in_background(move || writer.finish()).await
        })
    }

    fn finish_as(mut self: Box<Self>, key: ArtifactKey) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move {
            let mut source = self.take()?;
            let mut target = source.sibling(key);
            // One segment at a time, because other files wait for the same thread.
            for segment in 0..source.segments() {
                let moving = move || source.move_segment(segment, &mut target).map(|()| (source, target));
                (source, target) = in_background(moving).await?;
            }
            in_background(move || source.finish_in(target)).await
        })
    }
}
