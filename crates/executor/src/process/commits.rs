//! Undoes the unpushed commits of a failed attempt before its step is repeated in the same checkout.
//!
//! Otherwise, `git commit || exit 0; git push` would succeed after a rejected push, without pushing. The length of the reflog
//! shows during which attempts a commit was made, so git runs only if there may be something to undo.
//!
//! Invariants: files are never changed. A commit that another step may have made stays. A step whose commits were undone
//! succeeds only if it commits again.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hasher as _};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use escapement_actors::ports::AttemptEnd;
use escapement_domain::execution::failure::FailureClass;
use escapement_domain::json::Json;
use escapement_domain::task::action::Action;
use escapement_domain::workflow::WorkspaceRun;
use rustix::fs::{Mode, OFlags};

use super::checkout::{Checkout, is_whole_commit};
use super::workspace::Job;

const REFLOG: &str = ".git/logs/HEAD";
/// Bytes of a step's entries in the reflog that are read.
const REFLOG_BYTES_MAX: usize = 256 * 1024;
/// Has a line for each attempt during which the reflog grew: the name of its mark, and the length at its end.
const MOVES: &str = "moves";
/// Ends a mark if commits were undone.
const UNDONE: &str = " undone";

/// The commits of one step or matrix item.
pub(super) struct StepCommits<'a> {
    job: &'a Job<'a>,
    files: &'a Path,
    remedy: &'a str,
    /// The file that keeps `step_start` and `has_undone` until the step succeeds.
    mark: String,
    /// Where the entries of the step begin in the reflog, and those of this attempt.
    step_start: u64,
    attempt_start: u64,
    has_undone: bool,
}

impl<'a> StepCommits<'a> {
    pub(super) fn new(job: &'a Job<'a>, files: &'a Path, run: &'a WorkspaceRun) -> Self {
        let mut item = DefaultHasher::new();
        let values = job.order.values.as_ref().and_then(|values| Json::parse(&values.document));
        if let Some(matrix) = values.as_ref().and_then(|values| values.field("matrix")) {
            item.write(matrix.to_string().as_bytes());
        }
        let mark = format!("commits-{}-{:x}", run.step, item.finish());

        let stored = fs::read_to_string(files.with_file_name(&mark)).unwrap_or_default();
        let attempt_start = reflog_length(files);
        let step_start = stored.trim_end_matches(UNDONE).parse().unwrap_or(attempt_start);
        let has_undone = stored.ends_with(UNDONE);
        Self { job, files, remedy: &run.remedy, mark, step_start, attempt_start, has_undone }
    }

    /// Prepares the checkout for an attempt. `is_alone` says that no other step is running in it.
    pub(super) async fn begin(&mut self, is_alone: bool) -> Result<(), AttemptEnd> {
        let parents = self.parents();
        let Some(base) = parents.first() else { return self.write_mark() };

        // Git runs commands from the checkout's configuration, which must not let a container or a listed program reach the host.
        let action = &self.job.order.action;
        let is_host_script = matches!(action, Action::Process(_)) && action.script().is_some();
        if !is_host_script || !is_alone || self.may_be_of_other_steps() {
            self.job.transcript.system(format!(
                "warning: the workspace keeps commits that were made since this step's first attempt, and may not be pushed. {}",
                self.remedy
            ));
            return Ok(());
        }

        // A rebase also rewrites the commits of earlier steps.
        let limit = format!("--max-count={}", parents.len());
        let checkout = Checkout::new(self.job, self.files);
        let unpushed = checkout
            .git(&["rev-list", "--first-parent", &limit, "HEAD", "--not", base, "--remotes", "--"])
            .await?;
        let Some(oldest) = unpushed.last() else { return Ok(()) };

        self.step_start = self.attempt_start;
        self.has_undone = true;
        self.write_mark()?;
        checkout
            .git(&["reset", "--quiet", "--mixed", "--intent-to-add", &format!("{oldest}^"), "--"])
            .await?;
        self.job.transcript.system(format!(
            "undid the unpushed commits of an earlier attempt, up to {}, and kept their files",
            unpushed[0]
        ));
        Ok(())
    }

    /// Records the end of an attempt. An error replaces its outcome.
    pub(super) fn end(&self, has_succeeded: bool) -> Result<(), AttemptEnd> {
        if reflog_length(self.files) > self.attempt_start {
            self.record_move().map_err(|error| self.job.unwritten(&error))?;
        }
        if !has_succeeded {
            return Ok(());
        }

        if self.has_undone && self.parents().is_empty() {
            let error = format!(
                "an earlier attempt made a commit that was not pushed, and this one did not commit again. {}",
                self.remedy
            );
            return Err(self.job.fail(FailureClass::Inputs, error));
        }
        // The next step reports a directory that is gone.
        let _ = fs::remove_file(self.path(&self.mark));
        Ok(())
    }

    /// The parents of the commits since the step's start, oldest first.
    fn parents(&self) -> Vec<String> {
        // A step may have replaced the file with a pipe.
        let flags = OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let Ok(reflog) = rustix::fs::open(self.files.join(REFLOG), flags, Mode::empty()) else {
            return Vec::new();
        };
        let mut bytes = vec![0; REFLOG_BYTES_MAX];
        let length = File::from(reflog).read_at(&mut bytes, self.step_start).unwrap_or(0);

        let mut parents = Vec::new();
        for entry in String::from_utf8_lossy(&bytes[..length]).lines() {
            if let Some((parent, rest)) = entry.split_once(' ')
                && is_whole_commit(parent)
                && rest.contains("\tcommit:")
            {
                parents.push(parent.to_owned());
            }
        }
        parents
    }

    fn may_be_of_other_steps(&self) -> bool {
        let moves = fs::read_to_string(self.path(MOVES)).unwrap_or_default();
        let mut moves = moves.lines().filter_map(|line| line.split_once(' '));
        moves.any(|(mark, end)| mark != self.mark && end.parse().unwrap_or(u64::MAX) > self.step_start)
    }

    fn record_move(&self) -> io::Result<()> {
        let line = format!("{} {}\n", self.mark, reflog_length(self.files));
        File::options().create(true).append(true).open(self.path(MOVES))?.write_all(line.as_bytes())
    }

    fn write_mark(&self) -> Result<(), AttemptEnd> {
        let text = format!("{}{}", self.step_start, if self.has_undone { UNDONE } else { "" });
        fs::write(self.path(&self.mark), text).map_err(|error| self.job.unwritten(&error))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.files.with_file_name(name)
    }
}

fn reflog_length(files: &Path) -> u64 {
    files.join(REFLOG).symlink_metadata().map_or(0, |found| found.len())
}
