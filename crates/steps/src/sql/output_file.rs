//! The file that `csv` or `json` names.
//!
//! It is written under a temporary name, and put in place before the commit, because a rename can fail. The earlier
//! file keeps a second name until the commit has succeeded, so that a failed attempt can put it back.

use std::fs::{self, File};
use std::io::{self, Seek as _, Write as _};
use std::path::{Path, PathBuf};

use crate::attempt::Failure;

pub(super) struct OutputFile {
    /// As the task wrote it, for errors.
    name: String,
    file: File,
    /// `None` for a device or a pipe, which is written directly, and after `keep`.
    replacement: Option<Replacement>,
}

struct Replacement {
    target: PathBuf,
    temporary: PathBuf,
    earlier: PathBuf,
    is_in_place: bool,
}

impl OutputFile {
    pub(super) fn create(name: String, execution_id: &str) -> Result<Self, Failure> {
        let (file, replacement) =
            open(Path::new(&name), execution_id).map_err(|error| failure(&name, &error))?;
        Ok(Self { name, file, replacement })
    }

    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.file.write_all(bytes).map_err(|error| failure(&self.name, &error))
    }

    pub(super) fn clear(&mut self) -> Result<(), Failure> {
        self.file.rewind().and_then(|()| self.file.set_len(0)).map_err(|error| failure(&self.name, &error))
    }

    /// Syncs the file and gives it its name. Dropping it without `keep` undoes that.
    pub(super) fn put_in_place(&mut self) -> Result<(), Failure> {
        match &mut self.replacement {
            Some(replacement) => {
                replacement.put_in_place(&self.file).map_err(|error| failure(&self.name, &error))
            }
            None => Ok(()),
        }
    }

    pub(super) fn keep(mut self) {
        if let Some(replacement) = self.replacement.take() {
            let _ = fs::remove_file(replacement.earlier);
        }
    }
}

impl Drop for OutputFile {
    fn drop(&mut self) {
        let Some(replacement) = &self.replacement else { return };
        let _ = fs::remove_file(&replacement.temporary);
        if fs::rename(&replacement.earlier, &replacement.target).is_err() && replacement.is_in_place {
            let _ = fs::remove_file(&replacement.target);
        }
        // Renaming one link of a file to another leaves both.
        let _ = fs::remove_file(&replacement.earlier);
    }
}

impl Replacement {
    fn put_in_place(&mut self, file: &File) -> io::Result<()> {
        file.sync_all()?;

        // With a link, the name never disappears. Some file systems have no links.
        if self.target.exists() && fs::hard_link(&self.target, &self.earlier).is_err() {
            fs::rename(&self.target, &self.earlier)?;
        }
        fs::rename(&self.temporary, &self.target)?;
        self.is_in_place = true;

        // A drop folder cannot be opened, and some network file systems cannot sync a directory.
        if let Some(Ok(directory)) = self.target.parent().map(File::open) {
            let _ = directory.sync_all();
        }
        Ok(())
    }
}

fn open(path: &Path, execution_id: &str) -> io::Result<(File, Option<Replacement>)> {
    let existing = fs::metadata(path).ok();
    // `/dev/stdout` can lead to a regular file, which must not be replaced.
    let is_stream = path.parent() == Some(Path::new("/dev")) || path.starts_with("/dev/fd");
    if is_stream || existing.as_ref().is_some_and(|it| !it.is_file()) {
        return Ok((File::options().append(true).open(path)?, None));
    }

    // A symbolic link stays, and its target is replaced.
    let target = fs::canonicalize(path).or_else(|_| std::path::absolute(path))?;
    let sibling = |suffix: &str| {
        let name = target.file_name().unwrap_or_default().to_string_lossy();
        let path = target.with_file_name(format!(".{name:.40}.{execution_id}.{suffix}"));
        // An attempt that was killed has left it behind.
        let _ = fs::remove_file(&path);
        path
    };
    let temporary = sibling("part");
    let earlier = sibling("old");

    let file = File::create_new(&temporary)?;
    if let Some(existing) = existing {
        // A file system without permissions refuses this.
        let _ = file.set_permissions(existing.permissions());
    }
    Ok((file, Some(Replacement { target, temporary, earlier, is_in_place: false })))
}

fn failure(name: &str, error: &io::Error) -> Failure {
    Failure(format!("cannot write the file '{name}': {error}"))
}
