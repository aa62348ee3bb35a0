//! Writes and removes large files in small steps.
//!
//! A sync of the log waits for the file system's other work. Writing or freeing a gigabyte at once would delay
//! every commit, and so every fire, by hundreds of milliseconds.
//!
//! Invariant: a file is never truncated while it has a name, or a reader from [`open`].

use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

const STEP_BYTES: u64 = 4 << 20;

/// A new file that is synced after every [`STEP_BYTES`].
pub(super) struct PacedFile {
    file: File,
    unsynced_bytes: u64,
}

impl PacedFile {
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        Ok(Self { file: File::create(path)?, unsynced_bytes: 0 })
    }

    pub(super) fn sync_all(&self) -> io::Result<()> {
        self.file.sync_all()
    }
}

impl Write for PacedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced_bytes >= STEP_BYTES {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        let written = self.file.write(bytes)?;
        self.unsynced_bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// Opens a file that stays whole even if it is [removed](remove) meanwhile.
pub(super) fn open(path: &Path) -> io::Result<File> {
    let file = File::open(path)?;
    // Where locks are not supported, `remove` gets none either, and does not truncate.
    let is_locked = matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
    let found = file.metadata()?;
    if found.nlink() == 0 && (is_locked || !path.exists()) {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(file)
}

/// Removes a file, and frees its space in steps unless it is still in use.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    let file = File::options().write(true).open(path);
    fs::remove_file(path)?;
    // After a failure, closing the file frees the rest at once.
    let _ = file.and_then(|file| shrink(&file, path));
    Ok(())
}

fn shrink(file: &File, path: &Path) -> io::Result<()> {
    let found = file.metadata()?;
    if found.len() <= STEP_BYTES || found.nlink() > 0 {
        return Ok(());
    }
    file.try_lock()?;
    // Otherwise a crash could restore the name of a truncated file.
    File::open(path.parent().unwrap_or(path))?.sync_all()?;
    for steps in (0..found.len() / STEP_BYTES).rev() {
        file.set_len(steps * STEP_BYTES)?;
        file.sync_data()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: u64 = 2 * STEP_BYTES + 1;

    /// The length that a file has after its removal, seen through the handle that `hold` returns.
    fn length_after_removal(hold: impl FnOnce(&Path) -> io::Result<File>) -> u64 {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("large");
        io::copy(&mut io::Read::take(io::repeat(7), BYTES), &mut PacedFile::create(&path).unwrap()).unwrap();
        let held = hold(&path).unwrap();
        remove(&path).unwrap();
        assert_eq!(open(&path).unwrap_err().kind(), io::ErrorKind::NotFound);
        held.metadata().unwrap().len()
    }

    #[test]
    fn a_removed_file_is_truncated_unless_it_has_a_reader_or_another_name() {
        assert_eq!(length_after_removal(|path| File::open(path)), 0);
        assert_eq!(length_after_removal(open), BYTES);
        let link =
            |path: &Path| fs::hard_link(path, path.with_extension("link")).and_then(|()| File::open(path));
        assert_eq!(length_after_removal(link), BYTES);
    }
}
