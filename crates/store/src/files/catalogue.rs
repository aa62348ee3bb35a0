//! A local list of archived files, so that a node can start and list its files while the archive is
//! unreachable.
//!
//! One line per file: its length, a space, and its folder and name. Lines are only appended, because files
//! are never removed from an archive.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// Its name in the directory of the files.
const NAME: &str = "archived";

/// The list of archived files.
#[derive(Debug)]
pub(super) struct Catalogue(PathBuf);

impl Catalogue {
    pub(super) fn below(root: &Path) -> Self {
        Self(root.join(NAME))
    }

    /// The files of a folder and their lengths; `None` if the catalogue does not exist.
    pub(super) fn of(&self, folder: &str) -> io::Result<Option<BTreeMap<String, u64>>> {
        let text = match std::fs::read_to_string(&self.0) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        // A line truncated by a crash is written again the next time the archive is listed.
        let lines = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        let file = |line: &str| {
            let (length, file) = line.split_once(' ')?;
            let (within, name) = file.rsplit_once('/')?;
            if within == folder { Some((name.to_owned(), length.parse().ok()?)) } else { None }
        };
        Ok(Some(lines.filter_map(file).collect()))
    }

    /// Records files of a folder.
    pub(super) fn add(&self, folder: &str, files: &BTreeMap<String, u64>) -> io::Result<()> {
        let lines: String =
            files.iter().map(|(name, length)| format!("{length} {folder}/{name}\n")).collect();
        let mut open = OpenOptions::new().append(true).create(true).mode(0o600).open(&self.0)?;
        // Start a new line, in case a crash truncated the last one.
        open.write_all(if lines.is_empty() { "" } else { "\n" }.as_bytes())?;
        open.write_all(lines.as_bytes())?;
        open.sync_all()
    }
}
