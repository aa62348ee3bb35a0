//! Encrypts plaintext files while the node is stopped.
//!
//! Invariant: a file is replaced atomically by one with the same contents. Output frames then have other
//! offsets, so their index must be [invalidated](invalidate_output_index) first to be rebuilt.

use std::io;
use std::sync::Arc;

use escapement_base::identifier::TenantId;

use crate::event_log::{StoredSnapshot, owner_of};
use crate::persistence::frames;
use crate::persistence::keys;
use crate::ports::{Files, Tree, Write};

/// The folders that contain frames.
const FOLDERS: [&str; 2] = ["events", "output"];
/// The extensions of files with frames.
const EXTENSIONS: [&str; 5] = [".events", ".open", ".tail", ".base", ".output"];
/// The suffix of a file being rewritten.
const REWRITTEN: &str = ".rewritten";

/// Returns the write that makes a node rebuild its output index at the next start.
#[must_use]
pub fn invalidate_output_index() -> Write {
    Write { tree: Tree::Output, key: keys::MARKER.to_vec(), value: None }
}

/// Encrypts every file that contains plaintext, and returns their number.
///
/// # Errors
/// Any disk error, or damage, with the file name.
pub fn encrypt_files(files: &dyn Files) -> io::Result<u64> {
    let mut count = 0;
    for folder in FOLDERS {
        for (name, length) in files.list(folder)? {
            if !EXTENSIONS.iter().any(|kind| name.ends_with(kind)) {
                continue;
            }
            // An output file mixes several tenants, so use the cluster's key, which is never destroyed.
            let owner = owner_of(&name).or(Some(TenantId::CLUSTER));
            let name = format!("{folder}/{name}");
            let new = format!("{name}{REWRITTEN}");
            if frames::encrypt(files, owner, &name, length, &new)? {
                files.sync()?;
                files.rename(&new, &name)?;
                count += 1;
            }
        }
    }
    files.sync()?;
    Ok(count)
}

/// Rewrites the event log's compaction snapshot, if any, with the current key.
///
/// # Errors
/// As [`encrypt_files`].
pub fn rewrite_snapshot(files: &Arc<dyn Files>) -> io::Result<()> {
    StoredSnapshot::newest(files)?.map_or(Ok(()), |snapshot| snapshot.rewrite())
}
