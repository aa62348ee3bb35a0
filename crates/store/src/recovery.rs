//! Recovery of a storage that cannot be opened or returns corrupt data.
//!
//! Leftovers of an interrupted start are removed. A damaged storage is moved into quarantine and rebuilt,
//! provided that its writer has declared all of its content rebuildable.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::Duration;

use super::quarantine;

/// The marker file that declares the storage's content rebuildable.
pub(crate) const DERIVED: &str = "derived";
/// The file in a quarantined storage whose modification time records when it was moved there.
const QUARANTINED_MARKER: &str = "put-aside";
/// A lock can briefly outlive its storage: a process that is being spawned holds a copy of every descriptor.
const LOCK_RETRIES_MAX: u32 = 200;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// Removes leftovers of an interrupted start. sled writes a snapshot of its page table whenever it opens; it
/// would treat a truncated one as the newest, and refuse to open.
pub(crate) fn remove_unfinished(storage: &Path) -> io::Result<()> {
    // sled creates this file first, and holds it locked for as long as it writes anything.
    let database = match File::options().read(true).write(true).open(storage.join("db")) {
        Ok(database) => database,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };

    let mut retries = 0;
    while database.try_lock().is_err() {
        if retries == LOCK_RETRIES_MAX {
            // sled reports the lock conflict.
            return Ok(());
        }
        retries += 1;
        std::thread::sleep(LOCK_RETRY_INTERVAL);
    }

    for entry in fs::read_dir(storage)? {
        let entry = entry?;
        let name = entry.file_name();
        if name.to_str().is_some_and(|name| name.starts_with("snap.") && name.ends_with(".generating")) {
            fs::remove_file(entry.path())?;
        }
    }

    // Closing the file would leave the lock with such a copy, and sled does not wait for it.
    database.unlock()
}

/// Whether an error indicates corruption rather than a transient failure.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    matches!(error.kind(), InvalidData | InvalidInput | UnexpectedEof)
}

/// Declares the storage's content rebuildable.
pub(crate) fn declare_derived(storage: &Path) -> io::Result<()> {
    if is_derived(storage) {
        return Ok(());
    }
    File::create(storage.join(DERIVED))?.sync_all()?;
    File::open(storage)?.sync_all()
}

/// Whether the storage's content is rebuildable.
pub(crate) fn is_derived(storage: &Path) -> bool {
    storage.join(DERIVED).exists()
}

/// Moves a damaged storage into the quarantine beside it. Returns the time since the previous one was moved,
/// if any.
///
/// # Errors
/// File system errors; the storage then stays in place.
pub fn quarantine_storage(storage: &Path) -> io::Result<Option<Duration>> {
    let data = storage.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let name = storage.file_name().ok_or(io::ErrorKind::InvalidFilename)?.to_string_lossy();
    let earlier = quarantine::paths(data, &name).take_while(|path| path.exists());
    let before =
        earlier.filter_map(|path| fs::metadata(path.join(QUARANTINED_MARKER)).ok()?.modified().ok()).max();
    File::create(storage.join(QUARANTINED_MARKER))?;
    quarantine::move_in(data, &name)?;
    Ok(before.map(|at| at.elapsed().unwrap_or_default()))
}
