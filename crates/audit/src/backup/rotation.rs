//! Scheduled backups: their directory and retention.

use std::fs;
use std::io;
use std::path::PathBuf;

use serde::Deserialize;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::contents::Contents;
use super::file::NewFile;

/// The file name suffix of scheduled backups.
const SUFFIX: &str = ".backup";
/// Length of the timestamp in their names.
const INSTANT_CHARS: usize = 24;

/// The parameters of a backup task, validated when it was created.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Rotation {
    /// Where the backups go, on the node that runs the task.
    directory: PathBuf,
    /// How many of them are kept there.
    #[serde(default = "default_keep")]
    keep: usize,
}

fn default_keep() -> usize {
    7
}

impl Rotation {
    /// Writes and verifies a backup under a name that sorts after earlier ones, removes the oldest backups of the same
    /// cluster, and returns a summary. If `cancelled`, it stops and leaves no file. Blocks, so do not call it
    /// on a shared thread.
    ///
    /// # Errors
    /// File system errors, or those of the contents.
    pub fn take(&self, contents: Contents, cancelled: &CancellationToken) -> io::Result<Value> {
        let manifest = contents.manifest().clone();
        let plain = |char: char| if char.is_alphanumeric() || char == '_' { char } else { '-' };
        let prefix = format!("{}-", manifest.cluster.chars().map(plain).collect::<String>());
        let taken_at = manifest.taken_at.to_string().replace(':', "-");
        let path = self.directory.join(format!("{prefix}{taken_at}{SUFFIX}"));
        fs::create_dir_all(&self.directory)?;
        contents.save(NewFile::begin(&path)?, cancelled)?;
        let removed = self.remove_oldest(&prefix)?;
        Ok(json!({ "file": path, "log_index": manifest.log_index, "removed": removed }))
    }

    fn remove_oldest(&self, prefix: &str) -> io::Result<usize> {
        let length = prefix.len() + INSTANT_CHARS + SUFFIX.len();
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.directory)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if name.starts_with(prefix) && name.ends_with(SUFFIX) && name.len() == length {
                names.push(name);
            }
        }
        names.sort();
        names.truncate(names.len().saturating_sub(self.keep.max(1)));
        names.iter().try_for_each(|name| fs::remove_file(self.directory.join(name)))?;
        Ok(names.len())
    }
}
