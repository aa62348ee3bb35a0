//! Returns the refs and the tracked files of a checkout to what they were before a step's first attempt, when it is repeated.
//!
//! Otherwise, `git checkout -b` would fail in every further attempt, and `git commit || exit 0; git push` would succeed
//! after a rejected push, without pushing. A script that appends to a file would push its line twice.
//!
//! Invariants: untracked files are never changed. Commits that the remote has stay, and so do refs and files that another step
//! may have changed.
//! A step whose commits were undone succeeds only if it commits again.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hasher as _};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use escapement_actors::ports::AttemptEnd;
use escapement_base::json::Json;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::tasks::action::Action;
use escapement_domain::workflows::WorkspaceRun;
use rustix::fs::{Mode, OFlags};
use serde::{Deserialize, Serialize};

use super::checkout::{Checkout, is_whole_commit};
use super::workspace::Job;

const LOCAL_REFS: [&str; 2] = ["refs/heads", "refs/tags"];
const FILE_BYTES_MAX: u64 = 8 << 20;
const LOOSE_REFS_MAX: usize = 10_000;
/// Has a line with the name of its mark for each attempt during which a ref moved.
const MOVES: &str = "moves";
/// Has a line for each attempt: the name of its mark, and the tracked files that it found.
const ATTEMPTS: &str = "attempts";
/// Stands for those files if the attempt could not save them, or another step was running.
const UNKNOWN: &str = "-";

/// The branches and tags of a checkout.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Refs {
    /// The branch that is checked out, or else a commit.
    head: String,
    objects: BTreeMap<String, String>,
}

impl Refs {
    fn of(files: &Path) -> Self {
        // A step may have replaced a file with a pipe.
        let read = |name: &str| {
            let flags = OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let file = rustix::fs::open(files.join(".git").join(name), flags, Mode::empty()).ok();
            file.and_then(|file| io::read_to_string(File::from(file).take(FILE_BYTES_MAX)).ok())
                .unwrap_or_default()
        };
        let mut objects = BTreeMap::new();
        for (object, name) in read("packed-refs").lines().filter_map(|line| line.split_once(' ')) {
            objects.insert(name.to_owned(), object.to_owned());
        }

        let mut pending = LOCAL_REFS.map(String::from).to_vec();
        for _ in 0..LOOSE_REFS_MAX {
            let Some(name) = pending.pop() else { break };
            match fs::read_dir(files.join(".git").join(&name)) {
                Ok(entries) => {
                    pending.extend(entries.flatten().map(|it| format!("{name}/{}", it.file_name().display())))
                }
                Err(_) => drop(objects.insert(name.clone(), read(&name).trim().to_owned())),
            }
        }
        objects.retain(|name, object| {
            LOCAL_REFS.iter().any(|it| name.starts_with(it)) && is_whole_commit(object)
        });

        let head = read("HEAD").trim().trim_start_matches("ref: ").to_owned();
        Self {
            head: Some(head)
                .filter(|it| is_whole_commit(it) || it.starts_with(LOCAL_REFS[0]))
                .unwrap_or_default(),
            objects,
        }
    }

    fn commit(&self) -> Option<&str> {
        self.objects
            .get(&self.head)
            .map(String::as_str)
            .or(Some(&*self.head).filter(|it| is_whole_commit(it)))
    }
}

/// What is kept from a step's first attempt until it succeeds.
#[derive(Serialize, Deserialize)]
struct FirstAttemptState {
    refs: Refs,
    /// The lines that [`MOVES`] had then.
    moves: usize,
    has_undone: bool,
    /// The index and the tracked files at that time, if they could be saved.
    #[serde(default)]
    trees: Option<String>,
    /// The lines that [`ATTEMPTS`] had before the step's latest attempt.
    #[serde(default)]
    attempts: Option<usize>,
    /// Whether another step may have changed the tracked files since they were saved.
    #[serde(default)]
    is_mixed: bool,
}

/// The refs of one step or matrix item.
pub(super) struct StepCommits<'a> {
    job: &'a Job<'a>,
    files: &'a Path,
    remedy: &'a str,
    /// The file that has the mark.
    name: String,
    mark: FirstAttemptState,
    attempt_start: Refs,
}

impl<'a> StepCommits<'a> {
    pub(super) fn new(job: &'a Job<'a>, files: &'a Path, run: &'a WorkspaceRun) -> Self {
        let mut item = DefaultHasher::new();
        let values = job.order.values.as_ref().and_then(|values| Json::parse(&values.document));
        if let Some(matrix) = values.as_ref().and_then(|values| values.field("matrix")) {
            item.write(matrix.to_string().as_bytes());
        }
        let name = format!("refs-{}-{:x}", run.step, item.finish());

        let attempt_start = Refs::of(files);
        let stored =
            fs::read(files.with_file_name(&name)).ok().and_then(|it| serde_json::from_slice(&it).ok());
        let mark = stored.unwrap_or_else(|| FirstAttemptState {
            refs: attempt_start.clone(),
            moves: moves(files).lines().count(),
            has_undone: false,
            trees: None,
            attempts: None,
            is_mixed: false,
        });
        Self { job, files, remedy: &run.remedy, name, mark, attempt_start }
    }

    /// Prepares the checkout for an attempt. `is_alone` says that no other step is running in it.
    pub(super) async fn begin(&mut self, is_alone: bool) -> Result<(), AttemptEnd> {
        // Git runs commands from the checkout's configuration, which must not let a container or a listed program reach the host.
        let action = &self.job.order.action;
        let is_host_script = matches!(action, Action::Process(_)) && action.script().is_some();
        let has_changed_files = self.compare_files(is_host_script, is_alone).await?;

        let first = self.mark.refs.clone();
        let has_moved = first != self.attempt_start;
        let Some(base) = first.commit().filter(|_| has_moved || has_changed_files) else { return Ok(()) };

        let has_other_moves = moves(self.files).lines().skip(self.mark.moves).any(|name| name != self.name);
        if has_moved && (!is_host_script || !is_alone || has_other_moves) {
            self.job.transcript.system(format!(
                "warning: the workspace keeps the commits, branches and tags that were made since this step's first attempt, \
                 and they may not be pushed. {}",
                self.remedy
            ));
            return Ok(());
        }

        let checkout = Checkout::new(self.job, self.files);
        if has_moved && self.attempt_start.commit().is_some() {
            self.undo_commits(&checkout, base).await?;
        }
        if has_moved {
            self.restore_refs(&checkout, &first).await?;
            self.attempt_start = Refs::of(self.files);
        }
        self.restore_files(&checkout, base).await
    }

    /// Records the start of an attempt, and returns whether the tracked files differ from those before the first.
    async fn compare_files(&mut self, may_run_git: bool, is_alone: bool) -> Result<bool, AttemptEnd> {
        // This is read first, because a parallel step may begin while git runs.
        let attempts = fs::read_to_string(self.path(ATTEMPTS)).unwrap_or_default();
        let mut trees = None;
        if may_run_git && self.mark.refs.commit().is_some() {
            trees = Checkout::new(self.job, self.files).save_files(&self.name).await?;
        }
        let found = if is_alone { trees.as_deref().unwrap_or(UNKNOWN) } else { UNKNOWN };
        self.append(ATTEMPTS, &format!("{} {found}", self.name))?;

        match self.mark.attempts {
            // The mark of an older release has no files from before the commits that it undoes.
            None if self.mark.refs != self.attempt_start => {}
            None => self.mark.trees.clone_from(&trees),
            // Other steps have changed nothing if each of them found what is here now.
            Some(known) => {
                let mut since = attempts.lines().skip(known).filter_map(|line| line.split_once(' '));
                self.mark.is_mixed |=
                    since.any(|(name, theirs)| name != self.name && (theirs == UNKNOWN || theirs != found));
            }
        }
        let has_changed = self.mark.trees.is_some() && self.mark.trees != trees;
        self.mark.is_mixed = !is_alone || self.mark.is_mixed && has_changed;
        self.mark.attempts = Some(attempts.lines().count());
        self.write_mark()?;
        Ok(has_changed)
    }

    async fn restore_files(&self, checkout: &Checkout<'_>, base: &str) -> Result<(), AttemptEnd> {
        let Some(trees) = &self.mark.trees else { return Ok(()) };
        if !self.mark.is_mixed && checkout.restore_files(base, trees).await? {
            self.job
                .transcript
                .system("returned the tracked files to their state before this step's first attempt");
            return Ok(());
        }

        let problem = "the tracked files keep the changes of this step's earlier attempts, because those cannot be \
                       told from the changes of other steps or of pulled commits";
        // This attempt would commit its changes on top of those, and push both.
        if self.mark.has_undone {
            return Err(self.job.fail(FailureClass::Inputs, format!("{problem}. {}", self.remedy)));
        }
        self.job.transcript.system(format!("warning: {problem}"));
        Ok(())
    }

    /// The step's commits are counted, because a rebase also rewrites those of earlier steps.
    async fn undo_commits(&mut self, checkout: &Checkout<'_>, base: &str) -> Result<(), AttemptEnd> {
        let unpushed = async |commit: &str| {
            let count = checkout
                .git(&["rev-list", "--first-parent", "--count", commit, "--not", "--remotes", "--"])
                .await?;
            Ok::<usize, AttemptEnd>(count.first().and_then(|it| it.parse().ok()).unwrap_or(0))
        };
        let own = unpushed("HEAD").await?.saturating_sub(unpushed(base).await?);
        if own == 0 {
            return Ok(());
        }

        self.mark.has_undone = true;
        self.write_mark()?;
        checkout
            .git(&["reset", "--quiet", "--mixed", "--intent-to-add", &format!("HEAD~{own}"), "--"])
            .await?;
        self.job.transcript.system(format!("undid the unpushed commits of an earlier attempt ({own})"));
        Ok(())
    }

    async fn restore_refs(&self, checkout: &Checkout<'_>, first: &Refs) -> Result<(), AttemptEnd> {
        let mut now = Refs::of(self.files);
        // Leaving another commit would change the files.
        let leaves_branch = now.head != first.head && now.commit() == first.commit();
        if leaves_branch {
            let command = if is_whole_commit(&first.head) {
                ["update-ref", "--no-deref"].as_slice()
            } else {
                &["symbolic-ref"]
            };
            checkout.git(&[command, &["HEAD", &first.head]].concat()).await?;
            now.head.clear();
        }

        let added = now.objects.keys().filter(|name| !first.objects.contains_key(*name));
        let moved = first.objects.keys().filter(|name| now.objects.get(*name) != first.objects.get(*name));
        for name in added.chain(moved).filter(|name| **name != now.head) {
            match first.objects.get(name) {
                Some(object) => checkout.git(&["update-ref", name, object]).await?,
                None => checkout.git(&["update-ref", "-d", name]).await?,
            };
            self.job.transcript.system(format!("undid what an earlier attempt did to {name}"));
        }
        Ok(())
    }

    /// Records the end of an attempt. An error replaces its outcome.
    pub(super) fn end(&self, has_succeeded: bool) -> Result<(), AttemptEnd> {
        let now = Refs::of(self.files);
        if now != self.attempt_start {
            self.append(MOVES, &self.name)?;
        }
        if !has_succeeded {
            return Ok(());
        }

        let is_known = |commit: &str| {
            self.attempt_start.commit() == Some(commit)
                || self.attempt_start.objects.values().any(|it| it == commit)
        };
        if self.mark.has_undone && now.objects.values().map(String::as_str).chain(now.commit()).all(is_known)
        {
            let error = format!(
                "an earlier attempt made a commit that was not pushed, and this one did not commit again. {}",
                self.remedy
            );
            return Err(self.job.fail(FailureClass::Inputs, error));
        }
        // The next step reports a directory that is gone.
        let _ = fs::remove_file(self.path(&self.name));
        Ok(())
    }

    fn append(&self, name: &str, line: &str) -> Result<(), AttemptEnd> {
        let file = File::options().create(true).append(true).open(self.path(name));
        let written = file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()));
        written.map_err(|error| self.job.unwritten(&error))
    }

    fn write_mark(&self) -> Result<(), AttemptEnd> {
        let text = serde_json::to_vec(&self.mark).unwrap_or_default();
        fs::write(self.path(&self.name), text).map_err(|error| self.job.unwritten(&error))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.files.with_file_name(name)
    }
}

fn moves(files: &Path) -> String {
    fs::read_to_string(files.with_file_name(MOVES)).unwrap_or_default()
}
