//! Append-only files that become immutable and are removed whole.

use std::fmt;
use std::io;

use escapement_base::identifier::TenantId;
use futures::future::BoxFuture;

/// A blocking file operation.
pub type FileJob = Box<dyn FnOnce() -> io::Result<()> + Send>;

/// Encrypts data at rest.
pub trait Cipher: fmt::Debug + Send + Sync + 'static {
    /// Whether new data is encrypted. Existing data is decrypted either way.
    fn encrypts(&self) -> bool;
    /// Encrypts `bytes[from..]` in place with a key of the owning tenant. Decryption needs the same
    /// `context`.
    ///
    /// # Errors
    /// If encryption fails. The bytes must not be written then.
    fn encrypt(
        &self,
        owner: Option<TenantId>,
        context: &[u8],
        bytes: &mut Vec<u8>,
        from: usize,
    ) -> io::Result<()>;
    /// Decrypts bytes in place.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`], with the reason, if the bytes were modified or their key is missing.
    fn decrypt(&self, context: &[u8], bytes: &mut Vec<u8>) -> io::Result<()>;
    /// Retires the current key, so that later data is encrypted with a new one.
    ///
    /// # Errors
    /// If the change cannot be persisted. Nothing is changed then.
    fn retire(&self, _owner: Option<TenantId>) -> io::Result<()> {
        Ok(())
    }
    /// Destroys retired keys, which makes their data permanently unreadable.
    ///
    /// # Errors
    /// As [`Cipher::retire`].
    fn destroy_retired(&self, _owner: Option<TenantId>) -> io::Result<()> {
        Ok(())
    }
}

/// Files on a disk, addressed as `folder/name`.
///
/// Nothing is durable until [`Files::sync`] returns. After a power loss, unsynced appends may be partial, and
/// unsynced renames and removals may be undone. So sync before renaming a file, and before removing a file
/// that it supersedes.
pub trait Files: Send + Sync + 'static {
    /// Lists the files of a folder with their lengths in bytes, sorted by name. A missing folder is empty.
    ///
    /// # Errors
    /// Any disk error.
    fn list(&self, folder: &str) -> io::Result<Vec<(String, u64)>>;
    /// Reads up to `max_bytes` bytes from offset `from`, or fewer at the end of the file.
    ///
    /// # Errors
    /// Any disk error, or [`io::ErrorKind::NotFound`] if the file does not exist.
    fn read(&self, file: &str, from: u64, max_bytes: usize) -> io::Result<Vec<u8>>;
    /// Truncates a file to `at` bytes and appends to it. Creates the file if it is missing.
    ///
    /// # Errors
    /// Any error is fatal: the node must stop writing to this disk.
    fn append(&self, file: &str, at: u64, bytes: &[u8]) -> io::Result<()>;
    /// Renames a file within its folder, replacing any file of that name.
    ///
    /// # Errors
    /// As [`Files::append`].
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    /// Removes a file. A missing file is not an error.
    ///
    /// # Errors
    /// As [`Files::append`].
    fn remove(&self, file: &str) -> io::Result<()>;
    /// Moves an immutable file to the archive, where it stays readable under the same name. Returns whether
    /// an archive is configured. A failure never loses the file.
    ///
    /// # Errors
    /// Any archive error. None is fatal.
    fn archive(&self, _file: &str) -> io::Result<bool> {
        Ok(false)
    }
    /// Whether there is an archive.
    fn has_archive(&self) -> bool {
        false
    }
    /// The size at which a file of events is finished, unless it is the default.
    fn event_file_bytes(&self) -> Option<u64> {
        None
    }
    /// The free bytes of the disk, if they are known.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
    /// Whether a file is in the archive, and only there.
    fn is_archived(&self, _file: &str) -> bool {
        false
    }
    /// Whether the archive has a version of a file, which is outdated if the file was rewritten locally.
    ///
    /// # Errors
    /// Any disk error.
    fn has_archived_version(&self, file: &str) -> io::Result<bool> {
        Ok(self.is_archived(file))
    }
    /// Whether damaged files are quarantined and repaired. Otherwise damage is only an error for the reader.
    fn has_quarantine(&self) -> bool {
        false
    }
    /// Keeps a durable copy of a damaged file as evidence, if there is a quarantine and the file exists.
    ///
    /// # Errors
    /// Any disk error. The file must not be changed then.
    fn quarantine(&self, _file: &str) -> io::Result<()> {
        Ok(())
    }
    /// Makes all earlier operations durable.
    ///
    /// # Errors
    /// A failed sync is fatal and never retried.
    fn sync(&self) -> io::Result<()>;
    /// The first fatal error of any caller, if there was one.
    fn fatal_error(&self) -> Option<io::Error> {
        None
    }
    /// Runs a job where blocking on the disk does not stall other tasks. The caller waits for it before
    /// submitting the next.
    ///
    /// # Errors
    /// Any error from the job.
    fn behind(&self, job: FileJob) -> BoxFuture<'static, io::Result<()>>;
    /// Returns the cipher for file contents, or `None` if they are stored in plaintext. Callers apply it
    /// themselves, because only they know the frame boundaries.
    fn cipher(&self) -> Option<&dyn Cipher> {
        None
    }
    /// Destroys [retired](Cipher::retire) keys, including those in the archive.
    ///
    /// # Errors
    /// Any cipher or archive error. Safe to retry.
    fn destroy_retired_keys(&self, owner: Option<TenantId>) -> io::Result<()> {
        self.cipher().map_or(Ok(()), |cipher| cipher.destroy_retired(owner))
    }
}
