//! Finds the artifacts of a program that has ended, and sends them to the node. Runs in the guardian.
//!
//! Invariants: files are opened with the permissions of the program's user. Every name is opened relative to
//! its directory's descriptor and symbolic links are never followed, so no concurrent change leads outside the
//! working directory. Only regular files and the targets of links are read.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CStr, CString};
use std::fs::File;
use std::io::{self, Read as _, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use escapement_base::limits::{ARTIFACT_LIST_BYTES_MAX, ARTIFACT_PATH_BYTES_MAX, ARTIFACTS_MAX};
use escapement_domain::executions::artifact;
use escapement_formats::pattern::{ArtifactPattern, Positions};
use nix::unistd::{Gid, Uid, setegid, seteuid};
use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags, openat, readlinkat, statat};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::Launch;
use super::collectable::{Collectable, changed_at};
use super::links::leads_to_kept;
use crate::user::set_groups;

/// Maximum directory entries that are examined for one attempt.
const ENTRIES_MAX: usize = 1_000_000;
/// Maximum depth of the search for the other names of a hard link.
const LINK_SEARCH_DEPTH_MAX: usize = 128;

/// The files to keep.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Wanted {
    pub(crate) artifacts: Vec<String>,
    pub(crate) junit: Option<String>,
    pub(crate) bytes_max: u64,
    /// Whether the host allows a shell, with which a task could read any file itself.
    pub(crate) is_shell_allowed: bool,
}

/// A line that the guardian sends after its final [`GuardianMessage`](super::GuardianMessage).
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Collected {
    /// Exactly `bytes` bytes of content follow the line.
    File { path: String, bytes: u64, executable: bool, junit: bool },
    /// A symbolic link to another artifact.
    Link { path: String, target: String },
    /// The first path without wildcards in `artifacts` for which nothing was kept.
    Missing(String),
    /// Something is not kept that the user may have expected.
    Notice(String),
    /// A file that matches cannot be kept.
    Error(String),
    /// Nothing follows.
    End,
}

/// The working directory, opened before the program can replace it.
pub(super) struct WorkingDirectory {
    directory: io::Result<OwnedFd>,
    /// When the attempt's own directory was created, by the clock that dates files.
    started_at: (i64, i64),
}

/// Runs `work` with the effective ids of the program's user. The real ids stay, so that user cannot signal or
/// trace this process.
fn as_user<T>(launch: &Launch, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let Some(run_as) = launch.run_as else { return work() };
    let (own_user, own_group) = (Uid::effective(), Gid::effective());
    let switched = set_groups(&launch.groups)
        .and_then(|()| setegid(Gid::from_raw(run_as.gid)))
        .and_then(|()| seteuid(Uid::from_raw(run_as.uid)));
    let outcome = switched.map_err(io::Error::from).and_then(|()| work());
    seteuid(own_user)?;
    setegid(own_group)?;
    outcome
}

impl WorkingDirectory {
    pub(super) fn open(launch: &Launch) -> Self {
        let temporary = Launch::working_directory(&launch.directory);
        let started_at = std::fs::metadata(&temporary).map(|found| changed_at(&found)).unwrap_or_default();
        let (path, follow): (&Path, _) = match &launch.chosen_directory {
            Some(chosen) => (chosen, OFlags::empty()),
            None => (launch.workspace.as_ref().unwrap_or(&temporary), OFlags::NOFOLLOW),
        };
        let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC | follow;
        let directory = as_user(launch, || Ok(rustix::fs::open(path, flags, Mode::empty())?));
        Self { directory, started_at }
    }

    /// Sends the wanted files, and then [`Collected::End`].
    ///
    /// # Errors
    /// The node is gone, or a file failed after a part of it was sent. The node sees the stream end early.
    pub(super) fn send(self, launch: &Launch, wanted: &Wanted, node: &mut dyn Write) -> io::Result<()> {
        match self
            .directory
            .and_then(|root| Ok((Collectable::of(launch, wanted, &root, self.started_at)?, root)))
        {
            Ok((rules, root)) => as_user(launch, || {
                let mut collector = Collector::new(&root, wanted, rules, node);
                // Reports come first, so that they are kept even if other files exceed a limit.
                let patterns = wanted.junit.iter().map(|text| (text, true));
                let mut patterns = patterns.chain(wanted.artifacts.iter().map(|text| (text, false)));
                match patterns
                    .try_for_each(|(text, junit)| collector.collect(text, junit))
                    .and_then(|()| collector.keep_links())
                    .and_then(|()| collector.report_missing(&wanted.artifacts))
                {
                    Ok(()) => Ok(()),
                    Err(EarlyEnd::Limit(error)) => send(collector.node, &Collected::Error(error)),
                    Err(EarlyEnd::Stream(error)) => Err(error),
                }
            })?,
            Err(error) => {
                send(node, &Collected::Error(format!("cannot collect from the working directory: {error}")))?
            }
        }
        send(node, &Collected::End)
    }
}

fn send(node: &mut dyn Write, message: &Collected) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    node.write_all(&line)
}

/// Why the search ends early.
enum EarlyEnd {
    Limit(String),
    Stream(io::Error),
}

impl From<io::Error> for EarlyEnd {
    fn from(error: io::Error) -> Self {
        Self::Stream(error)
    }
}

/// The search for one pattern.
struct Search {
    pattern: ArtifactPattern,
    junit: bool,
    has_match: bool,
    /// How many matches the attempt did not write, and the first of them.
    foreign: Option<(usize, String)>,
}

struct Collector<'a> {
    root: &'a OwnedFd,
    bytes_max: u64,
    rules: Collectable,
    node: &'a mut dyn Write,
    sent: BTreeSet<String>,
    /// The targets of the symbolic links that match.
    symlinks: BTreeMap<String, String>,
    sent_bytes: u64,
    list_bytes: usize,
    entries: usize,
    /// How many names each file with several has in the working directory, by device and inode. Counted when
    /// the first such file is found.
    links: Option<BTreeMap<(u64, u64), u64>>,
}

fn open_directory(parent: &OwnedFd, name: &CStr) -> Result<OwnedFd, Errno> {
    openat(parent, name, OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

/// The sorted names in a directory, but at most one more than [`ENTRIES_MAX`].
fn list(directory: &OwnedFd) -> Result<Vec<CString>, Errno> {
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let entries = Dir::new(openat(directory, c".", flags, Mode::empty())?)?;
    let names = entries.map(|entry| entry.map(|entry| entry.file_name().to_owned()));
    let names = names.filter(|name| !name.as_ref().is_ok_and(|name| matches!(name.to_bytes(), b"." | b"..")));
    let mut names = names.take(ENTRIES_MAX + 1).collect::<Result<Vec<_>, _>>()?;
    names.sort();
    Ok(names)
}

/// Counts the names of files with several. A name that is missed only makes its file look like a link to the
/// outside.
fn count_links(directory: &OwnedFd, depth: usize, budget: &mut usize, links: &mut BTreeMap<(u64, u64), u64>) {
    for name in list(directory).unwrap_or_default() {
        let Some(left) = budget.checked_sub(1) else { return };
        *budget = left;
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let Ok(entry) = openat(directory, &*name, flags, Mode::empty()).map(File::from) else { continue };
        match entry.metadata() {
            Ok(found) if found.is_dir() && depth < LINK_SEARCH_DEPTH_MAX => {
                count_links(&entry.into(), depth + 1, budget, links);
            }
            Ok(found) if found.is_file() && found.nlink() > 1 => {
                *links.entry((found.dev(), found.ino())).or_default() += 1;
            }
            _ => {}
        }
    }
}

impl<'a> Collector<'a> {
    fn new(root: &'a OwnedFd, wanted: &Wanted, rules: Collectable, node: &'a mut dyn Write) -> Self {
        Self {
            root,
            bytes_max: wanted.bytes_max,
            rules,
            node,
            sent: BTreeSet::new(),
            symlinks: BTreeMap::new(),
            sent_bytes: 0,
            list_bytes: 0,
            entries: 0,
            links: None,
        }
    }

    fn collect(&mut self, text: &str, junit: bool) -> Result<(), EarlyEnd> {
        let field = if junit { "junit" } else { "artifacts" };
        let pattern =
            ArtifactPattern::new(text).map_err(|error| EarlyEnd::Limit(format!("`{text}`: {error}")))?;
        let start = pattern.start();
        let mut search = Search { pattern, junit, has_match: false, foreign: None };
        self.search(self.root, "", &start, &mut search)?;
        if !search.has_match && (junit || !search.pattern.is_literal()) {
            send(self.node, &Collected::Notice(format!("warning: `{text}` in {field} matches no file")))?;
        }
        if let Some((count, first)) = search.foreign {
            let others = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
            let notice = format!(
                "warning: skipped `{first}`{others}: not written by this attempt; to keep such files, list the directory in \
                 execution.artifact_directories of this host"
            );
            send(self.node, &Collected::Notice(notice))?;
        }
        Ok(())
    }

    /// Reports a path that is not kept: as an error if it was asked for, else as a notice.
    fn skip(&mut self, path: &str, is_error: bool, reason: impl std::fmt::Display) -> Result<(), EarlyEnd> {
        let path = path[..path.floor_char_boundary(ARTIFACT_PATH_BYTES_MAX)].escape_debug();
        let message = match is_error {
            true => Collected::Error(format!("cannot keep `{path}`: {reason}")),
            false => Collected::Notice(format!("warning: skipped `{path}`: {reason}")),
        };
        Ok(send(self.node, &message)?)
    }

    /// Searches a directory. `prefix` is its path with a trailing slash, or empty.
    fn search(
        &mut self,
        directory: &OwnedFd,
        prefix: &str,
        positions: &Positions,
        search: &mut Search,
    ) -> Result<(), EarlyEnd> {
        let literals = search.pattern.literals(positions);
        let is_named = literals.is_some();
        let names = match literals {
            Some(names) => Ok(names.into_iter().filter_map(|name| CString::new(name).ok()).collect()),
            None => list(directory),
        };
        let names = match names {
            Ok(names) => names,
            Err(error) => return self.skip(prefix, search.pattern.is_match(positions), error),
        };
        self.entries += names.len();
        if self.entries > ENTRIES_MAX {
            return Err(EarlyEnd::Limit(format!("the patterns search more than {ENTRIES_MAX} files")));
        }
        for name in names {
            let text = name.to_string_lossy();
            let next = search.pattern.advance(positions, &text);
            if next.is_empty() {
                continue;
            }
            let path = format!("{prefix}{text}");
            let is_match = search.pattern.is_match(&next);
            let found = statat(directory, &*name, AtFlags::SYMLINK_NOFOLLOW);
            if found.as_ref().is_ok_and(|found| self.rules.is_private(found.st_dev, found.st_ino)) {
                if is_match || is_named {
                    search.has_match = true;
                    self.skip(&path, false, "the host's own keys, configuration and data are never kept")?;
                }
                continue;
            }
            match found.map(|found| FileType::from_raw_mode(found.st_mode)) {
                Err(Errno::NOENT) => {}
                Err(error) => self.skip(&path, is_match, error)?,
                Ok(FileType::Symlink)
                    if is_match && !search.junit && name.to_str().is_ok() && artifact::is_path(&path) =>
                {
                    search.has_match = true;
                    let target =
                        readlinkat(directory, &*name, Vec::new()).ok().and_then(|it| it.into_string().ok());
                    self.symlinks.insert(path, target.unwrap_or_default());
                }
                Ok(FileType::Symlink) if is_match || is_named => {
                    self.skip(&path, false, "symbolic links are not followed")?;
                }
                Ok(kind) if kind != FileType::Directory && !is_match => {}
                Ok(FileType::Directory | FileType::RegularFile)
                    if name.to_str().is_err() || !artifact::is_path(&path) =>
                {
                    let reason = format!(
                        "a path must be UTF-8 without control characters, of at most {ARTIFACT_PATH_BYTES_MAX} bytes"
                    );
                    self.skip(&path, is_match, reason)?;
                }
                Ok(FileType::Directory) => match open_directory(directory, &name) {
                    Ok(below) => self.search(&below, &format!("{path}/"), &next, search)?,
                    Err(error) => self.skip(&path, is_match, error)?,
                },
                Ok(FileType::RegularFile) => {
                    search.has_match = true;
                    self.keep(directory, &name, path, search)?;
                }
                Ok(_) => self.skip(&path, false, "it is not a regular file")?,
            }
        }
        Ok(())
    }

    fn keep(
        &mut self,
        directory: &OwnedFd,
        name: &CStr,
        path: String,
        search: &mut Search,
    ) -> Result<(), EarlyEnd> {
        let junit = search.junit;
        if self.sent.contains(&path) {
            return Ok(());
        }
        // The file may have been replaced since it was examined, so opening must not block or follow a link.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
        let file = match openat(directory, name, flags, Mode::empty()) {
            Ok(file) => File::from(file),
            Err(error) => return self.skip(&path, true, error),
        };
        let found = file.metadata()?;
        let bytes = found.len();
        if !found.is_file() || self.rules.is_private(found.dev(), found.ino()) {
            return self.skip(&path, false, "it was replaced while it was collected");
        }
        // In a persistent directory, the report of an earlier run would pass for this one's.
        if junit && self.rules.is_older_than_attempt(&found) {
            return self.skip(&path, false, "the test report is older than this attempt");
        }
        if self.rules.is_foreign(&found) {
            search.foreign.get_or_insert((0, path)).0 += 1;
            return Ok(());
        }
        if found.nlink() > 1 && self.links_inside(&found) < found.nlink() {
            return self.skip(
                &path,
                true,
                "it has a hard link outside the working directory; copy it instead",
            );
        }
        if bytes > self.bytes_max - self.sent_bytes {
            let reason = format!(
                "with its {bytes} bytes, the attempt's artifacts exceed {} bytes (execution.artifact_bytes)",
                self.bytes_max
            );
            return self.skip(&path, true, reason);
        }
        self.list_bytes += artifact::entry_bytes(&path);
        self.check_list(self.sent.len() + 1)?;
        let executable = found.mode() & 0o100 != 0;
        send(self.node, &Collected::File { path: path.clone(), bytes, executable, junit })?;
        if io::copy(&mut file.take(bytes), self.node)? < bytes {
            return Err(EarlyEnd::Stream(io::ErrorKind::UnexpectedEof.into()));
        }
        self.sent_bytes += bytes;
        self.sent.insert(path);
        Ok(())
    }

    fn check_list(&self, entries: usize) -> Result<(), EarlyEnd> {
        if entries > ARTIFACTS_MAX || self.list_bytes > ARTIFACT_LIST_BYTES_MAX {
            return Err(EarlyEnd::Limit(format!(
                "too many files: an attempt keeps at most {ARTIFACTS_MAX}, fewer with long paths; put them \
                 into an archive such as a tar file"
            )));
        }
        Ok(())
    }

    /// Links come last, when it is known which files are kept.
    fn keep_links(&mut self) -> Result<(), EarlyEnd> {
        let (symlinks, mut entries) = (std::mem::take(&mut self.symlinks), self.sent.len());
        let mut kept = Vec::new();
        for (path, target) in &symlinks {
            if !leads_to_kept(path, &symlinks, &self.sent) {
                self.skip(
                    path,
                    false,
                    "a symbolic link is kept only if it is relative and leads to another artifact",
                )?;
                continue;
            }
            entries += 1;
            self.list_bytes += artifact::entry_bytes(path) + artifact::entry_bytes(target);
            self.check_list(entries)?;
            send(self.node, &Collected::Link { path: path.clone(), target: target.clone() })?;
            kept.push(path.clone());
        }
        self.sent.extend(kept);
        Ok(())
    }

    /// A path without wildcards names a file that the task relies on, whatever has kept it from being sent.
    fn report_missing(&mut self, patterns: &[String]) -> Result<(), EarlyEnd> {
        let is_missing = |text: &&String| {
            ArtifactPattern::new(text)
                .is_ok_and(|it| it.is_literal() && !self.sent.iter().any(|path| it.matches(path)))
        };
        if let Some(text) = patterns.iter().find(is_missing) {
            send(self.node, &Collected::Missing(text.trim_end_matches('/').to_owned()))?;
        }
        Ok(())
    }

    /// The number of names that a file has in the working directory.
    fn links_inside(&mut self, file: &std::fs::Metadata) -> u64 {
        let root = self.root;
        let links = self.links.get_or_insert_with(|| {
            let mut links = BTreeMap::new();
            count_links(root, 0, &mut { ENTRIES_MAX }, &mut links);
            links
        });
        links.get(&(file.dev(), file.ino())).copied().unwrap_or(0)
    }
}
