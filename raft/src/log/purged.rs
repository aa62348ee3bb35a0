//! Frees the space of purged log files on another thread.
//!
//! The log's writer unlinks purged files between two syncs. Freeing a file takes milliseconds, and a large
//! snapshot purges hundreds. An open file is freed only when it is closed, so unlinking it is quick.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// The pause before each file is freed, and between checks whether it is unlinked.
const PAUSE: Duration = Duration::from_millis(10);
/// A log that has failed never unlinks its files.
const CHECKS_MAX: u32 = 1_000;

/// Keeps the files open until they are unlinked, and closes them one by one. If that fails, the writer frees them.
pub(super) fn free_later(paths: impl Iterator<Item = PathBuf>) -> Option<JoinHandle<()>> {
    let files: Vec<File> = paths.filter_map(|path| File::open(path).ok()).collect();
    if files.is_empty() {
        return None;
    }
    let free = move || {
        let mut checks = 0..CHECKS_MAX;
        for file in files {
            thread::park_timeout(PAUSE);
            while file.metadata().is_ok_and(|found| found.nlink() > 0) && checks.next().is_some() {
                thread::park_timeout(PAUSE);
            }
        }
    };
    thread::Builder::new().name("log-purge".into()).spawn(free).ok()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_file_is_held_until_it_is_unlinked() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("purged");
        let is_open = || {
            let descriptors = fs::read_dir("/proc/self/fd").unwrap().flatten();
            descriptors
                .filter_map(|entry| fs::read_link(entry.path()).ok())
                .any(|target| target.starts_with(directory.path()))
        };
        fs::write(&path, "entries").unwrap();
        let freeing = free_later([path.clone()].into_iter()).unwrap();
        assert!(is_open());
        fs::remove_file(path).unwrap();
        freeing.join().unwrap();
        assert!(!is_open());
    }
}
