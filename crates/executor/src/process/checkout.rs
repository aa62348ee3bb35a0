//! Checks a repository out with the host's git. Each command runs like a program of the job: as its user, in its sandbox, and
//! within its timeout.

use std::path::Path;
use std::sync::Arc;

use escapement_actors::ports::{AttemptEnd, AttemptOrder, OutputChunk, OutputSink, OutputStream};
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::tasks::action::Action;
use escapement_domain::workflows::{CheckoutOptions, Workspace};
use escapement_formats::json::shown;
use parking_lot::Mutex;

use super::workspace::Job;
use crate::output::Transcript;

/// Bytes of one command's output that are read.
const OUTPUT_BYTES_MAX: usize = 64 * 1024;
/// The hexadecimal digits of a commit: abbreviated, with SHA-1 and with SHA-256.
const DIGITS_MIN: usize = 7;
const SHA1_DIGITS: usize = 40;
const SHA256_DIGITS: usize = 64;
/// The pathspec of the files that Git LFS stores.
const LARGE_FILES: &str = ":(attr:filter=lfs)";

/// A resolved ref.
pub(super) struct Revision {
    pub(super) commit: String,
    /// The full name, such as `refs/heads/main`; empty if a commit was given.
    pub(super) name: String,
}

fn is_commit(text: &str) -> bool {
    (DIGITS_MIN..=SHA256_DIGITS).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

pub(super) fn is_whole_commit(text: &str) -> bool {
    is_commit(text) && matches!(text.len(), SHA1_DIGITS | SHA256_DIGITS)
}

#[derive(Default)]
struct CapturedOutput(Mutex<Vec<OutputChunk>>);

impl OutputSink for CapturedOutput {
    fn write(&self, chunk: OutputChunk) {
        self.0.lock().push(chunk);
    }
}

/// A checkout into an empty directory.
pub(super) struct Checkout<'a> {
    job: &'a Job<'a>,
    files: &'a Path,
    url: &'a str,
}

impl<'a> Checkout<'a> {
    pub(super) fn new(job: &'a Job<'a>, files: &'a Path) -> Self {
        Self { job, files, url: job.workspace.git.as_deref().unwrap_or_default() }
    }

    /// Checks out the run's revision, or else resolves the ref first.
    pub(super) async fn run(&self, known: Option<Revision>) -> Result<Revision, AttemptEnd> {
        let Job { workspace, transcript, .. } = self.job;
        let mut revision = match known {
            Some(known) => known,
            None => self.resolve(workspace.reference.as_deref().unwrap_or("HEAD")).await?,
        };
        let Revision { commit, name } = &revision;
        // A server, or another host, has chosen both.
        if !is_commit(commit) || !name.is_empty() && !Workspace::is_ref(name) {
            let error = format!("cannot check out the commit `{}` of `{}`", shown(commit), shown(name));
            return Err(self.job.fail(FailureClass::Inputs, error));
        }

        let needs_files = workspace.is_shared || !workspace.is_set_up;
        if needs_files || !is_whole_commit(commit) {
            self.fetch(&revision).await?;
            revision.commit = self.git(&["rev-parse", "HEAD"]).await?.concat();
        }
        if needs_files {
            self.fetch_submodules().await?;
            self.fetch_large_files().await?;
        }
        transcript.system(format!("{} is at {} {}", self.url, revision.commit, revision.name).trim_end());
        Ok(revision)
    }

    async fn resolve(&self, reference: &str) -> Result<Revision, AttemptEnd> {
        if !Workspace::is_ref(reference) {
            let error = format!("workspace.ref: `{}` is not a valid branch, tag or commit", shown(reference));
            return Err(self.job.fail(FailureClass::Inputs, error));
        }
        let as_commit = || Revision { commit: reference.to_ascii_lowercase(), name: String::new() };
        if is_whole_commit(reference) {
            return Ok(as_commit());
        }

        let lines = self
            .git(&["ls-remote", "--symref", "--", self.url, reference, &format!("{reference}^{{}}")])
            .await?;
        advertised(&lines, reference).or_else(|| is_commit(reference).then(as_commit)).ok_or_else(|| {
            let error = format!("workspace.ref: {} has no branch or tag `{}`", self.url, shown(reference));
            self.job.fail(FailureClass::Other, error)
        })
    }

    async fn fetch(&self, Revision { commit, name }: &Revision) -> Result<(), AttemptEnd> {
        let format =
            if commit.len() == SHA256_DIGITS { "--object-format=sha256" } else { "--object-format=sha1" };
        self.git(&["init", "--quiet", "--initial-branch=main", format]).await?;
        self.git(&["remote", "add", "--", "origin", self.url]).await?;

        // A server does not look up an abbreviated commit.
        let depth = if is_whole_commit(commit) { self.job.workspace.depth.unwrap_or(1) } else { 0 };
        let mut options = vec!["fetch", "--quiet", "--no-auto-gc"];
        if depth == 0 {
            self.git(&[&options[..], &["--tags", "origin"]].concat()).await?;
        }

        let branch = name.strip_prefix("refs/heads/");
        // With a destination, git also fetches the tags of the commit.
        let local =
            branch.map_or("refs/escapement/run".into(), |branch| format!("refs/remotes/origin/{branch}"));
        if is_whole_commit(commit) {
            let limit = format!("--depth={depth}");
            let wanted = format!("+{commit}:{local}");
            options.extend((depth > 0).then_some(&*limit));
            options.extend(["origin", &wanted]);
            match self.git(&options).await {
                // Before version 2 of the protocol, a server may send only the commits at the tips of its refs.
                Err(AttemptEnd::Failed(failure)) if failure.error.contains("unadvertised object") => {
                    self.job.transcript.system("fetching the whole history instead");
                    self.git(&["fetch", "--quiet", "--no-auto-gc", "--tags", "origin"]).await?;
                    self.git(&["update-ref", &local, commit]).await?;
                }
                other => drop(other?),
            }
        }

        // On a branch with an upstream, a plain `git push` works.
        let target = match branch {
            Some(branch) => vec!["checkout", "--quiet", "--track", "-B", branch, &local, "--"],
            None => vec!["checkout", "--quiet", "--detach", commit, "--"],
        };
        self.git(&target).await.map(drop)
    }

    fn options(&self) -> CheckoutOptions {
        self.job.order.action.setup().checkout.as_deref().cloned().unwrap_or_default()
    }

    async fn fetch_submodules(&self) -> Result<(), AttemptEnd> {
        match self.options().submodules {
            Some(true) => {
                let depth = self.job.workspace.depth.unwrap_or(1);
                let limit = format!("--depth={depth}");
                let mut arguments = vec!["submodule", "--quiet", "update", "--init", "--recursive"];
                arguments.extend((depth > 0).then_some(&*limit));
                self.git(&arguments).await?;
            }
            None if self.files.join(".gitmodules").symlink_metadata().is_ok() => {
                self.job
                    .transcript
                    .system("the repository's submodules are empty; `workspace.submodules` fetches them");
            }
            _ => {}
        }
        Ok(())
    }

    async fn fetch_large_files(&self) -> Result<(), AttemptEnd> {
        let CheckoutOptions { lfs, submodules, .. } = self.options();
        let has_submodules = submodules == Some(true);
        let is_wanted = match lfs {
            Some(is_wanted) => is_wanted,
            None => self.has_large_files(has_submodules).await?,
        };
        if !is_wanted {
            return Ok(());
        }

        // The filters also turn the files of later commits into pointers, and the hook pushes their content.
        self.git(&["lfs", "install", "--local"]).await?;
        self.git(&["lfs", "pull"]).await?;
        if has_submodules {
            self.in_submodules("git lfs install --local && git lfs pull").await?;
        }
        Ok(())
    }

    async fn has_large_files(&self, has_submodules: bool) -> Result<bool, AttemptEnd> {
        let mut tracked = self.git(&["ls-files", "--", LARGE_FILES]).await?;
        if has_submodules {
            tracked.extend(self.in_submodules(&format!("git ls-files -- '{LARGE_FILES}'")).await?);
        }
        Ok(!tracked.is_empty())
    }

    async fn in_submodules(&self, command: &str) -> Result<Vec<String>, AttemptEnd> {
        self.git(&["submodule", "--quiet", "foreach", "--recursive", command]).await
    }

    /// Explains why git could not sign in, from its errors and those of ssh.
    fn explain(&self, errors: &str) -> Option<&'static str> {
        let CheckoutOptions { ssh_key, known_hosts, .. } = self.options();
        let has = |text| errors.contains(text);
        Some(if has("terminal prompts disabled") && self.job.workspace.token.is_some() {
            "the token is sent only to the host in `workspace.git`, and needs git 2.31"
        } else if has("terminal prompts disabled") {
            "the repository needs `workspace.token`"
        } else if has("Host key verification failed") && known_hosts.is_some() {
            "the server's host key is not in `workspace.known_hosts`"
        } else if has("Host key verification failed") {
            "the server's host key is unknown or has changed; list it in `workspace.known_hosts`"
        } else if has("Load key ") && ssh_key.is_some() {
            "`workspace.ssh_key` is not a private key without a passphrase"
        } else if has("Permission denied (") && ssh_key.is_some() {
            "the server refused `workspace.ssh_key`"
        } else if has("Permission denied (") {
            "the server refused the keys of the job's user; `workspace.ssh_key` gives git another"
        } else if has("'lfs' is not a git command") {
            "the files of Git LFS need git-lfs on the PATH of this host; `workspace.lfs: false` leaves them as pointers"
        } else if self.job.context.rules.files.sandbox.as_ref().is_some_and(|sandbox| !sandbox.network) {
            "execution.sandbox of this host allows no network"
        } else {
            return None;
        })
    }

    /// Runs a command, and returns the lines of its standard output.
    pub(super) async fn git(&self, arguments: &[&str]) -> Result<Vec<String>, AttemptEnd> {
        let Job { context, order, workspace, transcript } = *self.job;
        let mut git = workspace.git_for(&order.action);
        git.args = arguments.iter().map(|argument| (*argument).to_owned()).collect();
        let order = AttemptOrder { action: Action::Process(git), ..order.clone() };

        let output = Arc::new(CapturedOutput::default());
        let captured = Transcript::new(output.clone(), context.inner.clock.clone(), OUTPUT_BYTES_MAX);
        let end = Box::pin(context.run(&order, Some(self.files), &captured)).await.end;

        let mut lines = Vec::new();
        let mut cause = None;
        let mut errors = String::new();
        for OutputChunk { stream, text, .. } in output.0.lock().drain(..) {
            if stream == OutputStream::Stdout {
                lines.push(text);
            } else if stream == OutputStream::Stderr {
                transcript.whole_line(stream, text.as_bytes());
                errors += &text;
                cause = cause.or_else(|| {
                    text.strip_prefix("fatal: ").or(text.strip_prefix("error: ")).map(str::to_owned)
                });
            }
        }

        let AttemptEnd::Failed(failure) = end else {
            return if matches!(end, AttemptEnd::Succeeded { .. }) { Ok(lines) } else { Err(end) };
        };
        let mut cause = cause.unwrap_or(failure.error);
        if let Some(explanation) = self.explain(&errors) {
            cause = format!("{}; {explanation}", cause.trim_end_matches('.'));
        }
        Err(self
            .job
            .fail(failure.class, format!("cannot check out {}: git {}: {cause}", self.url, arguments[0])))
    }
}

/// Finds a ref in the output of `ls-remote --symref`, which also has all refs that end in its name. A branch precedes a tag.
fn advertised(lines: &[String], reference: &str) -> Option<Revision> {
    let value_of = |name: &str, is_symbolic: bool| {
        let mut values = lines.iter().filter_map(|line| line.strip_suffix(name)?.strip_suffix('\t'));
        values.find(|value| value.starts_with("ref: ") == is_symbolic)
    };
    ["", "refs/heads/", "refs/tags/"].iter().find_map(|prefix| {
        let name = format!("{prefix}{reference}");
        // An annotated tag is an object of its own.
        let commit = value_of(&format!("{name}^{{}}"), false).or_else(|| value_of(&name, false))?;
        let target = value_of(&name, true).and_then(|value| value.strip_prefix("ref: "));
        Some(Revision { commit: commit.to_owned(), name: target.unwrap_or(&name).to_owned() })
    })
}
