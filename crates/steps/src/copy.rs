//! The step `copy`: files between the job's host and a folder, an SFTP server or an S3 bucket.
//!
//! A copy has four phases: find the files and wait until they are stable, stage each one where no reader sees it, check
//! that none has changed, and publish them. A failure before the last phase leaves the target's files as they were.

mod folder;
mod paths;
mod place;
mod s3;
mod sftp;
#[cfg(test)]
mod tests;

use std::io::{self, Read as _, Write as _};
use std::time::Duration;

use serde_json::json;
use url::Url;

use self::folder::Folder;
use self::paths::{Selection, Target, check_target, split};
use self::place::{Entry, EntryKind, Place, Waiter};
use crate::attempt::{Attempt, Failure};
use crate::inputs::Inputs;

/// The exit code if the files are missing or have changed, so that `fail_if` can tell that from an error.
const NOT_DELIVERED_EXIT_CODE: i32 = 3;
/// The longest time between two checks of the files. Servers close a session that is idle for minutes.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(10);
const STABLE_FOR_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Each kind of server, and the inputs that only it reads.
const LOGIN_INPUTS: [(&str, &[&str]); 2] =
    [("sftp", &["key", "password", "known_hosts"]), ("s3", &["access_key_id", "secret_access_key"])];

#[derive(Debug)]
enum CopyError {
    NotDelivered(String),
    Failed(Failure),
}

impl From<Failure> for CopyError {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// A file to copy, as it was last seen.
#[derive(PartialEq)]
struct Source {
    path: String,
    entry: Entry,
}

pub(crate) fn run(inputs: &Inputs, attempt: &Attempt) -> Result<(), Failure> {
    match connect_and_copy(inputs, attempt) {
        Ok(()) => Ok(()),
        Err(CopyError::Failed(failure)) => Err(failure),
        Err(CopyError::NotDelivered(message)) => {
            let _ = writeln!(io::stderr(), "copy: {message}");
            std::process::exit(NOT_DELIVERED_EXIT_CODE)
        }
    }
}

/// Prints a line. A closed output must not interrupt the copy.
fn log(line: &str) {
    let _ = writeln!(io::stdout(), "{line}");
}

fn read_stable_for(text: &str) -> Result<Duration, Failure> {
    match humantime::parse_duration(text) {
        _ if text.is_empty() => Ok(Duration::ZERO),
        Ok(duration) if duration <= STABLE_FOR_MAX => Ok(duration),
        _ => Err(Failure(format!(
            "stable_for: {text:?} is not a duration of up to a day, such as `30s` or `5m`"
        ))),
    }
}

/// Reads the step's server, if it has one. No message repeats the URL, because it may have a password by mistake.
fn read_server(inputs: &Inputs) -> Result<Option<Url>, Failure> {
    let mut server = None;
    for input in ["from_server", "to_server"] {
        let text = inputs.text(input)?;
        if text.is_empty() {
            continue;
        }
        let refused = |reason: &str| Failure(format!("{input}: {reason}"));
        if server.is_some() {
            return Err(refused("a step can have only one server; copy through the workspace, in two steps"));
        }

        let url = Url::parse(&text).ok();
        let url =
            url.filter(|it| matches!(it.scheme(), "sftp" | "s3") && it.has_host() && it.fragment().is_none());
        let url = url.ok_or_else(|| refused("expected `sftp://USER@HOST:PORT` or `s3://BUCKET`"))?;
        if url.password().is_some() {
            return Err(refused("the URL cannot have a password; use `password` or `secret_access_key`"));
        }
        if !matches!(url.path(), "" | "/") {
            return Err(refused("the URL cannot have a path; write the whole path in `from` or `to`"));
        }
        server = Some(url);
    }

    // A task that has forgotten its server would otherwise copy on the host, and succeed.
    for (scheme, names) in LOGIN_INPUTS {
        for name in names {
            if server.as_ref().map(Url::scheme) != Some(scheme) && !inputs.text(name)?.is_empty() {
                return Err(Failure(format!(
                    "`{name}` needs an {scheme}:// URL in `from_server` or `to_server`"
                )));
            }
        }
    }
    Ok(server)
}

fn connect_and_copy(inputs: &Inputs, attempt: &Attempt) -> Result<(), CopyError> {
    let selection = Selection::parse(&inputs.text("from")?)?;
    let to = inputs.text("to")?;
    check_target(&to)?;
    if attempt.discards_files && !to.starts_with('/') && inputs.text("to_server")?.is_empty() {
        let remedy = "write an absolute path, or give the task a `workspace`, a `directory` or `artifacts`";
        return Err(Failure(format!("to: {to:?} would be removed when the step ends; {remedy}")).into());
    }
    let stable_for = read_stable_for(&inputs.text("stable_for")?)?;
    let server = read_server(inputs)?;

    let waiter =
        Waiter::new(attempt.stop.clone()).map_err(|error| Failure(format!("cannot start: {error}")))?;
    let host = Folder { waiter: &waiter };
    let other: Box<dyn Place> = match &server {
        None => Box::new(Folder { waiter: &waiter }),
        Some(url) if url.scheme() == "s3" => Box::new(s3::Bucket::open(url, inputs, &waiter)?),
        Some(url) => Box::new(sftp::Server::connect(url, inputs, &attempt.temp_dir, &waiter)?),
    };

    let is_upload = inputs.text("from_server")?.is_empty();
    let (source, target): (&dyn Place, &dyn Place) =
        if is_upload { (&host, &*other) } else { (&*other, &host) };
    Transfer { source, target, waiter: &waiter, attempt }.run(&selection, &to, stable_for)
}

struct Transfer<'a> {
    source: &'a dyn Place,
    target: &'a dyn Place,
    waiter: &'a Waiter,
    attempt: &'a Attempt,
}

impl Transfer<'_> {
    fn run(&self, selection: &Selection, to: &str, stable_for: Duration) -> Result<(), CopyError> {
        let sources = self.find_stable(selection, stable_for)?;
        let targets = self.targets_of(&sources, to)?;

        let mut begun = 0;
        let staged = self.stage(&sources, &targets, &mut begun);

        // From here on, a signal would leave temporary files, or only some of the copies.
        self.waiter.set_stoppable(false);
        if let Err(error) = staged {
            self.discard(&targets[..begun]);
            return Err(error);
        }
        for (index, (source, target)) in sources.iter().zip(&targets).enumerate() {
            let shown = self.target.show(&target.path);
            if let Err(error) = self.target.publish(target) {
                self.discard(&targets[index..]);
                return Err(Failure(format!("cannot complete {shown}: {error}")).into());
            }
            log(&format!("copied {} to {shown} ({} bytes)", self.source.show(&source.path), target.size));
        }
        Ok(())
    }

    fn source_entry(&self, path: &str) -> Result<Option<Entry>, Failure> {
        self.source
            .entry(path)
            .map_err(|error| Failure(format!("cannot read {}: {error}", self.source.show(path))))
    }

    /// Returns the selected files, sorted by name. There is at least one.
    fn find(&self, selection: &Selection) -> Result<Vec<Source>, CopyError> {
        let shown = self.source.show(&selection.path);
        let mut sources = Vec::new();
        for path in selection.paths(self.source)? {
            match self.source_entry(&path)? {
                Some(entry) if entry.kind == EntryKind::File => sources.push(Source { path, entry }),
                Some(_) if !selection.has_wildcards() => {
                    return Err(Failure(format!(
                        "{shown} is not a file; for the files of a folder, add `/*`"
                    ))
                    .into());
                }
                _ => {}
            }
        }

        if sources.is_empty() {
            let hint =
                if selection.path.contains(['[', '{']) { "; only `*` and `?` are wildcards" } else { "" };
            return Err(CopyError::NotDelivered(format!("there is no file {shown}{hint}")));
        }
        Ok(sources)
    }

    /// Waits until the selection has been the same for `stable_for`. That time is measured here, because the clock of
    /// the other side may be wrong, and an upload may set an old modification time.
    fn find_stable(&self, selection: &Selection, stable_for: Duration) -> Result<Vec<Source>, CopyError> {
        let mut sources = self.find(selection)?;
        let mut unchanged_for = Duration::ZERO;
        while unchanged_for < stable_for {
            if unchanged_for.is_zero() {
                let shown = self.source.show(&selection.path);
                let bytes = sources.iter().fold(0, |sum: u64, source| sum.saturating_add(source.entry.size));
                let duration = humantime::format_duration(stable_for);
                log(&format!("{shown} has {bytes} bytes; waiting until it is unchanged for {duration}"));
            }

            let pause = stable_for.saturating_sub(unchanged_for).min(CHECK_INTERVAL_MAX);
            self.waiter.sleep(pause).map_err(|error| Failure(error.to_string()))?;
            let current = self.find(selection)?;
            unchanged_for = if current == sources { unchanged_for + pause } else { Duration::ZERO };
            sources = current;
        }
        Ok(sources)
    }

    fn target_entry(&self, path: &str) -> Result<Option<Entry>, Failure> {
        match self.target.entry(path) {
            Err(error) if matches!(error.kind(), io::ErrorKind::TimedOut | io::ErrorKind::NotConnected) => {
                Err(Failure(format!("cannot write {}: {error}", self.target.show(path))))
            }
            // A drop box allows only writing. Any other cause also fails the write.
            found => Ok(found.ok().flatten()),
        }
    }

    fn targets_of(&self, sources: &[Source], to: &str) -> Result<Vec<Target>, Failure> {
        let is_folder = matches!(split(to).1, "" | ".")
            || self.target_entry(to)?.is_some_and(|entry| entry.kind == EntryKind::Folder);
        if !is_folder && sources.len() > 1 {
            let count = sources.len();
            return Err(Failure(format!(
                "`from` matches {count} files, so `to` must be a folder; end it with `/`"
            )));
        }

        let separator = if to.ends_with('/') { "" } else { "/" };
        let attempt =
            std::env::var("ESCAPEMENT_ATTEMPT").ok().and_then(|it| it.parse().ok()).unwrap_or(1_u64);
        let mut targets = Vec::new();
        for (index, source) in sources.iter().enumerate() {
            let path =
                if is_folder { format!("{to}{separator}{}", split(&source.path).1) } else { to.to_owned() };
            let replaced = self.target_entry(&path)?;
            if let Some(replaced) = &replaced {
                let shown = self.target.show(&path);
                if replaced.kind != EntryKind::File {
                    return Err(Failure(format!("{shown} exists, and is not a file")));
                }
                if *replaced == source.entry {
                    return Err(Failure(format!("`from` and `to` are the same file, {shown}")));
                }
            }

            let folder = split(&path).0;
            let temporary =
                |attempt| format!("{folder}.escapement-{}-{attempt}-{index}.part", self.attempt.execution_id);
            targets.push(Target {
                temporary: temporary(attempt),
                abandoned: temporary(attempt.saturating_sub(1)),
                size: source.entry.size,
                mode: replaced.and_then(|entry| entry.mode).or(source.entry.mode),
                path,
            });
        }
        Ok(targets)
    }

    /// Does everything that can fail before the first file is published. `begun` counts the files to discard if it does.
    fn stage(&self, sources: &[Source], targets: &[Target], begun: &mut usize) -> Result<(), CopyError> {
        let changed = |source: &Source| {
            let shown = self.source.show(&source.path);
            CopyError::NotDelivered(format!("{shown} changed during the copy, so nothing was copied"))
        };

        for (source, target) in sources.iter().zip(targets) {
            let shown = self.source.show(&source.path);
            let content = self.source.open(&source.path);
            let content = content.map_err(|error| Failure(format!("cannot read {shown}: {error}")))?;

            // One more byte shows that the file has grown, even if its attributes come from a cache.
            let mut content = content.take(target.size.saturating_add(1));
            *begun += 1;
            if let Err(error) = self.target.stage(target, &mut content) {
                let target = self.target.show(&target.path);
                return Err(Failure(format!("cannot copy {shown} to {target}: {error}")).into());
            }
            if content.limit() != 1 {
                return Err(changed(source));
            }
        }

        for source in sources {
            if self.source_entry(&source.path)?.as_ref() != Some(&source.entry) {
                return Err(changed(source));
            }
        }
        self.store_result(sources, targets)?;
        Ok(self.waiter.check_stop().map_err(|error| Failure(error.to_string()))?)
    }

    fn store_result(&self, sources: &[Source], targets: &[Target]) -> Result<(), Failure> {
        let mut files = Vec::new();
        let mut paths = Vec::new();
        for (source, target) in sources.iter().zip(targets) {
            files.push(json!({ "name": split(&source.path).1, "size": target.size }));
            paths.push(json!(target.path));
        }

        let mut result = json!({ "count": sources.len(), "files": files, "paths": paths }).to_string();
        if result.len() > self.attempt.result_bytes_max {
            log("the result has only `count`, because the list of files is too long for it");
            result = json!({ "count": sources.len() }).to_string();
        }
        self.attempt.store_result(result.as_bytes())
    }

    fn discard(&self, targets: &[Target]) {
        for target in targets {
            match self.target.discard(target) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    log(&format!(
                        "cannot remove the unfinished copy of {}: {error}",
                        self.target.show(&target.path)
                    ));
                    if error.kind() == io::ErrorKind::TimedOut {
                        return;
                    }
                }
                _ => {}
            }
        }
    }
}
