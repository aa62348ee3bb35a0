//! Snapshots stored as files in one directory.
//!
//! A snapshot is written under a temporary name, synced and renamed, and then the directory is synced, so
//! after a crash it is either complete or absent. Leftover temporary files are removed on opening. With an
//! encrypting cipher, new files are encrypted; readers get the plaintext either way. Does not contain: the
//! file format, see `format`.

use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::encrypted::{Decrypting, Encrypting, MAGIC, TAIL};
use super::paced::{self, PacedFile};
use super::{Draft, SnapshotStore, Stored, Unpublished};
use crate::cipher::Cipher;
use crate::identity::SNAPSHOTS;
use crate::limits::SNAPSHOTS_KEPT;

const SUFFIX: &str = ".snapshot";
const TEMPORARY: &str = ".temporary";

/// The path of a snapshot below the data directory.
pub(crate) fn file_name(name: &str) -> String {
    format!("{SNAPSHOTS}/{name}{SUFFIX}")
}

/// Removes a file unless a concurrent repair or installation has done so.
fn remove(path: &Path) -> io::Result<()> {
    paced::remove(path)
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// The snapshots of one directory.
#[derive(Debug)]
pub(crate) struct FileSnapshots {
    directory: PathBuf,
    cipher: Option<Arc<dyn Cipher>>,
    serial: AtomicU64,
}

impl FileSnapshots {
    /// Opens or creates the directory and removes unfinished files.
    ///
    /// # Errors
    /// Any disk error.
    pub(crate) fn open(directory: impl Into<PathBuf>, cipher: Option<Arc<dyn Cipher>>) -> io::Result<Self> {
        let directory = directory.into();
        fs::create_dir_all(&directory)?;
        for entry in fs::read_dir(&directory)? {
            let path = entry?.path();
            if path.to_string_lossy().ends_with(TEMPORARY) {
                fs::remove_file(path)?;
            }
        }
        Ok(Self { directory, cipher, serial: AtomicU64::new(0) })
    }

    /// The names of the published snapshots, oldest first.
    fn published(directory: &Path) -> io::Result<Vec<String>> {
        let mut found = Vec::new();
        for entry in fs::read_dir(directory)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            found.extend(name.strip_suffix(SUFFIX).map(str::to_owned));
        }
        found.sort();
        Ok(found)
    }

    /// Rewrites the newest snapshot with the current cipher, and removes the older ones.
    pub(crate) fn rewrite(&self) -> io::Result<()> {
        let mut published = Self::published(&self.directory)?;
        let Some(name) = published.pop() else { return Ok(()) };
        let mut draft = self.create()?;
        io::copy(&mut read(&self.path(&name), self.cipher.clone())?, &mut draft)?;
        draft.sync()?.publish(&name)?;
        published.iter().try_for_each(|old| fs::remove_file(self.path(old)))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}{SUFFIX}"))
    }
}

/// Whether a file is encrypted. If so, the cursor is left after the magic.
fn is_encrypted(file: &mut File) -> io::Result<bool> {
    let mut begin = Vec::new();
    Read::take(&mut *file, MAGIC.len() as u64).read_to_end(&mut begin)?;
    let is_encrypted = begin == MAGIC;
    if !is_encrypted {
        file.rewind()?;
    }
    Ok(is_encrypted)
}

/// Reads the content of a file.
fn read(path: &Path, cipher: Option<Arc<dyn Cipher>>) -> io::Result<Box<dyn Read + Send>> {
    let mut file = paced::open(path)?;
    Ok(if is_encrypted(&mut file)? { Box::new(Decrypting::new(file, cipher)) } else { Box::new(file) })
}

/// The plaintext size of a file, in bytes.
fn bytes(path: &Path) -> io::Result<u64> {
    let mut file = paced::open(path)?;
    let length = file.metadata()?.len();
    if !is_encrypted(&mut file)? || length < (MAGIC.len() + TAIL) as u64 {
        return Ok(length);
    }
    let mut content = [0; 8];
    file.seek(SeekFrom::End(-8))?;
    file.read_exact(&mut content)?;
    Ok(u64::from_le_bytes(content))
}

impl SnapshotStore for FileSnapshots {
    fn names(&self) -> io::Result<Vec<String>> {
        Self::published(&self.directory)
    }

    fn find(&self, name: &str) -> io::Result<Stored> {
        Ok(Stored { bytes: bytes(&self.path(name))?, name: name.to_owned() })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        remove(&self.path(name))?;
        File::open(&self.directory)?.sync_all()
    }

    fn create(&self) -> io::Result<Box<dyn Draft>> {
        let serial = self.serial.fetch_add(1, Ordering::Relaxed);
        let path = self.directory.join(format!("{serial}{TEMPORARY}"));
        let file = BufWriter::with_capacity(1 << 20, PacedFile::create(&path)?);
        let temporary = Temporary { directory: self.directory.clone(), path, cipher: self.cipher.clone() };
        let content = match self.cipher.clone().filter(|cipher| cipher.encrypts()) {
            Some(cipher) => Content::Encrypted(Encrypting::begin(file, cipher)?),
            None => Content::Clear(file),
        };
        Ok(Box::new(DraftFile { content, temporary }))
    }

    fn open(&self, stored: &Stored) -> io::Result<Box<dyn Read + Send>> {
        read(&self.path(&stored.name), self.cipher.clone())
    }
}

/// A temporary file, removed on drop.
struct Temporary {
    directory: PathBuf,
    path: PathBuf,
    cipher: Option<Arc<dyn Cipher>>,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        // Gone already when it was published; otherwise the next start removes it too.
        let _ = fs::remove_file(&self.path);
    }
}

struct DraftFile {
    content: Content,
    temporary: Temporary,
}

/// Where the content of a draft goes.
enum Content {
    Clear(BufWriter<PacedFile>),
    Encrypted(Encrypting<BufWriter<PacedFile>>),
}

impl Write for DraftFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.content {
            Content::Clear(file) => file.write(bytes),
            Content::Encrypted(file) => file.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.content {
            Content::Clear(file) => file.flush(),
            Content::Encrypted(file) => file.flush(),
        }
    }
}

impl Draft for DraftFile {
    fn sync(self: Box<Self>) -> io::Result<Box<dyn Unpublished>> {
        let Self { content, temporary } = *self;
        let mut file = match content {
            Content::Clear(file) => file,
            Content::Encrypted(file) => file.finish()?,
        };
        file.flush()?;
        file.get_ref().sync_all()?;
        Ok(Box::new(temporary))
    }
}

impl Unpublished for Temporary {
    fn open(&self) -> io::Result<Box<dyn Read + Send>> {
        read(&self.path, self.cipher.clone())
    }

    fn publish(self: Box<Self>, name: &str) -> io::Result<Stored> {
        let path = |name: &str| self.directory.join(format!("{name}{SUFFIX}"));
        let bytes = bytes(&self.path)?;
        fs::rename(&self.path, path(name))?;
        File::open(&self.directory)?.sync_all()?;
        let mut published = FileSnapshots::published(&self.directory)?;
        published.truncate(published.len().saturating_sub(SNAPSHOTS_KEPT));
        for old in published.into_iter().filter(|old| old != name) {
            remove(&path(&old))?;
        }
        Ok(Stored { name: name.to_owned(), bytes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cipher::tests::Masking;

    fn latest(store: &FileSnapshots) -> Option<Stored> {
        store.names().unwrap().pop().map(|name| store.find(&name).unwrap())
    }

    fn write(store: &FileSnapshots, name: &str) -> Box<dyn Unpublished> {
        let mut draft = store.create().unwrap();
        draft.write_all(name.as_bytes()).unwrap();
        draft.sync().unwrap()
    }

    #[test]
    fn the_last_two_are_kept_and_the_unfinished_removed() {
        let directory = tempfile::tempdir().unwrap();
        let store = FileSnapshots::open(directory.path(), None).unwrap();
        assert_eq!(latest(&store), None);
        for name in ["1", "2", "3"] {
            write(&store, name).publish(name).unwrap();
        }
        std::mem::forget(write(&store, "4"));
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 3);
        let store = FileSnapshots::open(directory.path(), None).unwrap();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
        let latest = latest(&store).unwrap();
        let mut content = String::new();
        store.open(&latest).unwrap().read_to_string(&mut content).unwrap();
        assert_eq!((latest.name.as_str(), content.as_str()), ("3", "3"));
    }

    #[test]
    fn an_unpublished_snapshot_leaves_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let store = FileSnapshots::open(directory.path(), None).unwrap();
        drop(write(&store, "1"));
        assert_eq!(latest(&store), None);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }

    #[test]
    fn encrypted_and_clear_files_have_the_same_content() {
        let directory = tempfile::tempdir().unwrap();
        let contents = |store: &FileSnapshots| {
            let mut content = String::new();
            let latest = latest(store).unwrap();
            store.open(&latest).unwrap().read_to_string(&mut content).map(|_| (latest, content))
        };
        let clear = FileSnapshots::open(directory.path(), None).unwrap();
        write(&clear, "first").publish("first").unwrap();
        let store = FileSnapshots::open(directory.path(), Some(Arc::new(Masking))).unwrap();
        assert_eq!(contents(&store).unwrap().1, "first");
        let stored = write(&store, "second").publish("second").unwrap();
        assert_eq!(stored.bytes, 6);
        assert_eq!(contents(&store).unwrap(), (stored, "second".to_owned()));
        let bytes = fs::read(store.path("second")).unwrap();
        assert!(!bytes.windows(6).any(|some| some == b"second"));
        let refused = contents(&clear).unwrap_err().to_string();
        assert_eq!(refused, "piece 0 of the snapshot is encrypted, and there is no key");
    }
}
