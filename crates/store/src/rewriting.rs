//! Rewrites the data of a stopped node, either to encrypt its plaintext, or to remove residual data of
//! deleted tenants from its log, snapshots and read models.
//!
//! Invariant: after any interruption the node can start, and the rewrite can be repeated.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use escapement_boxed::boxed;
use escapement_history::ports::{Cipher as _, Files, Storage as _, Tree, Write};
use escapement_history::projection::{encrypt_files, invalidate_output_index, rewrite_snapshot};
use escapement_raft::DataDirectory;
use escapement_security::DataKeys;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use super::files::encrypt_artifacts;
use super::recovery::{declare_derived, is_derived};
use super::{DiskFiles, OpenError, SledStorage, StorageOptions, erase_quarantine};

/// Rows that are copied at once.
const ROWS_PER_BATCH: usize = 1_000;
/// The directories of the read models, of their replacement, and of damaged ones that an earlier release
/// quarantined.
const STORE: [&str; 3] = ["store", "store.new", "store.damaged"];
/// The marker file for residual data of deleted tenants.
const RESIDUAL_DATA_MARKER: &str = "remains";

/// Why a rewrite failed.
#[derive(Debug, thiserror::Error)]
pub enum RewriteError {
    /// The read models cannot be opened.
    #[error(transparent)]
    Storage(#[from] OpenError),
    /// An I/O error.
    #[error("{what} cannot be rewritten")]
    Disk {
        /// What was being rewritten.
        what: &'static str,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

fn disk_error(what: &'static str) -> impl Fn(io::Error) -> RewriteError {
    move |source| RewriteError::Disk { what, source }
}

/// Encrypts everything in the directory of a stopped node.
///
/// # Errors
/// [`RewriteError`].
#[boxed]
pub async fn encrypt_at_rest(directory: DataDirectory, keys: &DataKeys) -> Result<(), RewriteError> {
    let data = directory.path().to_owned();
    let directory = directory.encrypted_with(DataKeys::of_log(Some(keys)));
    directory.rewrite(exchange).await.map_err(disk_error("the replicated log"))?;
    // Frames of output are longer when they are encrypted.
    rewrite_storage(&data, Some(keys), vec![invalidate_output_index()]).await?;
    let files = DiskFiles::below(&data).encrypted_with(Some(keys.clone()));
    encrypt_files(&files).map_err(disk_error("the event log or captured output"))?;
    encrypt_artifacts(&data, keys).map_err(disk_error("the artifacts"))
}

/// Records that the log, snapshots and read models in a directory may hold residual data of deleted tenants.
///
/// # Errors
/// I/O errors.
pub fn mark_residual_data(data: &Path) -> io::Result<()> {
    File::create(data.join(RESIDUAL_DATA_MARKER))?.sync_all()?;
    File::open(data)?.sync_all()
}

/// Removes that residual data before the node starts, and destroys the keys that encrypt other copies of it.
///
/// # Errors
/// [`RewriteError`]; the marker then stays.
#[boxed]
pub async fn remove_residual_data(
    directory: &DataDirectory,
    keys: Option<&DataKeys>,
) -> Result<(), RewriteError> {
    let data = directory.path();
    if !data.join(RESIDUAL_DATA_MARKER).exists() {
        return Ok(());
    }
    tracing::info!("removing residual data of deleted tenants from the log and the read models");
    let failed = disk_error("files with residual data of deleted tenants");
    keys.map_or(Ok(()), |keys| keys.retire(None)).map_err(&failed)?;
    directory.rewrite(exchange).await.map_err(disk_error("the replicated log"))?;
    rewrite_storage(data, keys, Vec::new()).await?;
    let files: Arc<dyn Files> = Arc::new(DiskFiles::below(data).encrypted_with(keys.cloned()));
    rewrite_snapshot(&files).and_then(|()| files.destroy_retired_keys(None)).map_err(&failed)?;
    erase_quarantine(data).map_err(&failed)?;
    fs::remove_file(data.join(RESIDUAL_DATA_MARKER)).map_err(&failed)
}

/// Atomically swaps two directories.
pub(crate) fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
}

/// Copies the read models into a new storage, because the old one keeps deleted data in its free space.
async fn rewrite_storage(
    data: &Path,
    keys: Option<&DataKeys>,
    changes: Vec<Write>,
) -> Result<(), RewriteError> {
    let [store, new, damaged] = STORE.map(|name| data.join(name));
    let failed = disk_error("the read models");
    for left in [&new, &damaged].into_iter().filter(|left| left.exists()) {
        fs::remove_dir_all(left).map_err(&failed)?;
    }
    if !store.exists() {
        return Ok(());
    }
    let options = StorageOptions { keys: keys.cloned(), ..StorageOptions::default() };
    let copied = {
        let from = SledStorage::open(&store, &options)?;
        let to = SledStorage::open(&new, &options)?;
        copy(&from, &to).map_err(&failed)?;
        to.write(changes).map_err(&failed)?;
        to.sync().await
    };
    let replaced = copied.and_then(|()| {
        if is_derived(&store) {
            declare_derived(&new)?;
        }
        exchange(&new, &store)?;
        File::open(data)?.sync_all()?;
        fs::remove_dir_all(&new)
    });
    replaced.map_err(failed)
}

fn copy(from: &SledStorage, to: &SledStorage) -> io::Result<()> {
    for tree in Tree::ALL {
        let mut begin = Vec::new();
        loop {
            // No key starts with these bytes.
            let rows = from.scan(tree, &begin, &[0xff; 64], ROWS_PER_BATCH, false)?;
            let Some((last, _)) = rows.last() else { break };
            begin.clone_from(last);
            begin.push(0);
            let rows = rows.into_iter().map(|(key, value)| Write { tree, key, value: Some(value) });
            to.write(rows.collect())?;
        }
    }
    Ok(())
}
