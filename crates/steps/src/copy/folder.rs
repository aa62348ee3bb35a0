//! The files of the job's host.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write as _};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};

use super::paths::{Target, split};
use super::place::{CHUNK_BYTES, Entry, EntryKind, Place, Waiter};

pub(super) struct Folder<'a> {
    pub(super) waiter: &'a Waiter,
}

impl Place for Folder<'_> {
    fn show(&self, path: &str) -> String {
        format!("{path:?}")
    }

    fn names(&self, folder: &str, _prefix: &str) -> io::Result<Vec<Vec<u8>>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(format!("{folder}."))? {
            names.push(entry?.file_name().into_vec());
        }
        Ok(names)
    }

    fn entry(&self, path: &str) -> io::Result<Option<Entry>> {
        let found = match fs::metadata(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            found => found?,
        };
        let kind = match found.file_type() {
            it if it.is_file() => EntryKind::File,
            it if it.is_dir() => EntryKind::Folder,
            _ => EntryKind::Other,
        };
        // A writer can set the modification time back, but not the change time.
        let times = [found.mtime(), found.mtime_nsec(), found.ctime(), found.ctime_nsec()];
        let version = format!("file {} {} {times:?}", found.dev(), found.ino());
        Ok(Some(Entry { kind, size: found.len(), mode: Some(found.mode() & 0o777), version }))
    }

    fn open(&self, path: &str) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(File::open(path)?))
    }

    fn stage(&self, target: &Target, content: &mut dyn Read) -> io::Result<()> {
        fs::create_dir_all(split(&target.path).0)?;
        for leftover in [&target.abandoned, &target.temporary] {
            // It rarely exists.
            let _ = fs::remove_file(leftover);
        }
        let mode = target.mode.unwrap_or(0o666);
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&target.temporary)?;

        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            self.waiter.check_stop()?;
            match content.read(&mut chunk)? {
                0 => return file.sync_all(),
                bytes => file.write_all(&chunk[..bytes])?,
            }
        }
    }

    fn publish(&self, target: &Target) -> io::Result<()> {
        use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};

        fs::rename(&target.temporary, &target.path)?;
        match File::open(format!("{}.", split(&target.path).0)).and_then(|folder| folder.sync_all()) {
            // A drop box cannot be opened, and some network file systems cannot sync a folder.
            Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput | Unsupported) => Ok(()),
            synced => synced,
        }
    }

    fn discard(&self, target: &Target) -> io::Result<()> {
        fs::remove_file(&target.temporary)
    }
}
