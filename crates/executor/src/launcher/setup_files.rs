//! Reads the scripts and the configuration of a test runner that has ended. Runs in the guardian, as the program's user.
//!
//! Invariant: only the names of options, files and programs leave the guardian. Outside the working directory, only programs that the sandbox lists are read.

use std::fs::File;
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{Mode, OFlags};

use super::Launch;
use super::collectable::Collectable;
use crate::junit::Setup;

const FILE_BYTES_MAX: u64 = 256 * 1024;
const EXECUTE_BITS: u32 = 0o111;

pub(super) struct SetupFiles<'a> {
    pub(super) launch: &'a Launch,
    /// The working directory or workspace, without symbolic links.
    pub(super) root: &'a Path,
    pub(super) rules: &'a Collectable,
}

impl SetupFiles<'_> {
    pub(super) fn search(&self, commands: &str) -> Setup {
        let directory = self.root.join(&self.launch.subdirectory);
        Setup::of(commands, &self.launch.env, &directory, &|path| self.read(path))
    }

    fn read(&self, path: &Path) -> Option<String> {
        let found = std::fs::metadata(path).ok().filter(|it| it.is_file() && it.len() <= FILE_BYTES_MAX)?;
        let path = path.canonicalize().ok()?;
        let is_of_host = self.launch.container.is_none()
            && found.mode() & EXECUTE_BITS != 0
            && !self.launch.files.sandbox.as_ref().is_some_and(|sandbox| sandbox.excludes(&path));
        if !(path.starts_with(self.root) || is_of_host) || self.rules.is_private(found.dev(), found.ino()) {
            return None;
        }

        // The file may have been replaced since it was examined.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = File::from(rustix::fs::open(&path, flags, Mode::empty()).ok()?);
        file.metadata().ok().filter(|opened| (opened.dev(), opened.ino()) == (found.dev(), found.ino()))?;

        let mut bytes = Vec::new();
        file.take(FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
        let text = encoding_rs::UTF_8.decode(&bytes).0;
        (!text.contains('\0')).then(|| text.into_owned())
    }
}
