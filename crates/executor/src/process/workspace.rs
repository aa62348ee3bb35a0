//! Runs an action in its workspace: creates, finds or replaces the directory.
//!
//! Invariant: only the set-up creates a run's directory. Does not contain: its removal, which needs the outcome of the run.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};

use escapement_actors::ports::{AttemptEnd, AttemptOrder, Finished};
use escapement_base::json::Json;
use escapement_base::template::as_text;
use escapement_base::timestamp::Span;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::tasks::action::Action;
use escapement_domain::workflows::{Workspace, WorkspaceRun};

use super::checkout::{Checkout, Revision};
use super::cleanup::{DirectoryGuard, remove_in_background};
use super::commits::StepCommits;
use super::workspace_directory::{GONE, OpenWorkspace, create, run_of_workspace};
use super::{Context, attempt_name};
use crate::output::Transcript;
use crate::{failure, run_for_tenant};

pub(super) fn is_set_up(order: &AttemptOrder) -> bool {
    order.action.workspace().is_some_and(|workspace| workspace.is_set_up)
}

/// An attempt with a workspace.
pub(super) struct Job<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) order: &'a AttemptOrder,
    pub(super) workspace: &'a Workspace,
    pub(super) transcript: &'a Transcript,
}

/// Runs an attempt with a workspace.
pub(super) async fn run(
    context: &Context<'_>,
    order: &AttemptOrder,
    workspace: &Workspace,
    transcript: &Transcript,
) -> Finished {
    let temporary = context.inner.work.join(attempt_name(order) + ".workspace");
    let guard = DirectoryGuard(Some(&temporary));
    let finished = Job { context, order, workspace, transcript }.run(&temporary).await;
    if temporary.exists() {
        remove_in_background(temporary.clone(), None).await;
    }
    drop(guard);
    finished.unwrap_or_else(Finished::from)
}

impl Job<'_> {
    pub(super) fn fail(&self, class: FailureClass, error: String) -> AttemptEnd {
        let error = self.transcript.mask().text(error);
        self.transcript.system(error.clone());
        failure(class, error).into()
    }

    async fn run(&self, temporary: &Path) -> Result<Finished, AttemptEnd> {
        let Self { context, order, workspace, transcript } = *self;
        let Some((root, run)) = context.rules.files.workspaces.as_ref().zip(workspace.run.as_ref()) else {
            return Err(self.fail(FailureClass::NotAllowed, "this host has no workspaces".into()));
        };
        let prepared = run.prepared.as_deref().and_then(Json::parse).unwrap_or_else(Json::null);
        let field = |name: &str| Some(as_text(prepared.field(name)?).into_owned());
        let revision =
            field("commit").map(|commit| Revision { commit, name: field("ref").unwrap_or_default() });

        if workspace.is_set_up {
            // With the token, a directory of an earlier attempt is never mistaken for this one.
            let lasting = root.join(format!("{}.{}.{}", run.id.1, run.id.0.0, order.fencing_token));
            return self.set_up(if workspace.is_shared { &lasting } else { temporary }, revision).await;
        }

        let lost = |reason| {
            self.fail(FailureClass::Inputs, format!("{}: {reason}. {}", Workspace::LOST, run.remedy))
        };
        let mut loss = None;
        if workspace.is_shared {
            let directory = field("directory").and_then(|path| directory_of(root, run, Path::new(&path)));
            let directory = directory.ok_or_else(|| GONE.to_owned());
            match directory.and_then(|it| OpenWorkspace::open(&it, &run.succeeded, revision.is_some())) {
                Ok(open) => return self.run_in(open, run).await,
                Err(reason) if run.is_finally => loss = Some(reason),
                Err(reason) => return Err(lost(reason)),
            }
            transcript.system(
                "warning: the run's workspace is unavailable, so this step runs in a fresh directory",
            );
        }

        let files = self.create(temporary)?;
        if workspace.git.is_some() && (revision.is_some() || !run.is_finally) {
            // A server that hangs must leave time for a clean-up.
            let timeout = if run.is_finally { Span(order.timeout.0 / 2) } else { order.timeout };
            let job = Job { order: &AttemptOrder { timeout, ..order.clone() }, ..*self };
            match Checkout::new(&job, &files).run(revision).await {
                Err(AttemptEnd::Failed(_)) if run.is_finally => {
                    transcript.system("warning: this step runs without a checkout");
                }
                other => drop(other?),
            }
        }

        let mut finished = context.run(order, Some(&files), transcript).await;
        if let Some(reason) = loss.filter(|_| run.is_successful) {
            finished.end = lost(reason);
        }
        Ok(finished)
    }

    async fn run_in(&self, open: OpenWorkspace, run: &WorkspaceRun) -> Result<Finished, AttemptEnd> {
        let files = open.files.clone();
        let mut commits = self.workspace.git.as_ref().map(|_| StepCommits::new(self, &files, run));
        if let Some(commits) = &mut commits {
            commits.begin(open.is_alone).await?;
        }

        let mut finished = self.context.run(self.order, Some(&files), self.transcript).await;
        if let Some(commits) = commits
            && let Err(end) = commits.end(matches!(finished.end, AttemptEnd::Succeeded { .. }))
        {
            finished.end = end;
        }

        let has_succeeded = matches!(finished.end, AttemptEnd::Succeeded { .. });
        if let Err(error) = open.close(has_succeeded.then_some(run.step)) {
            finished.end = self.unwritten(&error);
        } else if let Err(end) = self.sync(files).await {
            finished.end = end;
        }
        Ok(finished)
    }

    async fn set_up(&self, directory: &Path, earlier: Option<Revision>) -> Result<Finished, AttemptEnd> {
        let mut incomplete = DirectoryGuard(Some(directory));
        let files = self.create(directory)?;

        let mut result = BTreeMap::new();
        if self.workspace.git.is_some() {
            let Revision { commit, name } = Checkout::new(self, &files).run(earlier).await?;
            result.insert("commit".to_owned(), Json::Text(commit));
            result.insert("ref".to_owned(), Json::Text(name));
        }
        if self.workspace.is_shared {
            self.transcript.system(format!("the workspace is {}", files.display()));
            result.insert("directory".to_owned(), Json::Text(files.to_string_lossy().into_owned()));
            self.sync(files).await?;
        }

        incomplete.0 = None;
        Ok(AttemptEnd::Succeeded { result: Some(Json::Object(result).to_string()) }.into())
    }

    /// Creates a workspace for the action's user, and returns the directory for its files.
    fn create(&self, directory: &Path) -> Result<PathBuf, AttemptEnd> {
        let user =
            if let Action::Process(process) = &self.order.action { process.user.as_deref() } else { None };
        let identity = self.context.rules.identities.of(&self.order.tenant, user);
        let identity = identity.map_err(|error| self.fail(FailureClass::NotAllowed, error))?;
        create(directory, identity.run_as).map_err(|error| {
            self.fail(
                FailureClass::Other,
                format!("cannot create the workspace {}: {error}", directory.display()),
            )
        })
    }

    /// Otherwise, a step after a power failure could find the files of a successful one empty.
    async fn sync(&self, files: PathBuf) -> Result<(), AttemptEnd> {
        // The next step reports a directory that is gone.
        let Some(directory) = File::open(files).ok().filter(|_| !self.workspace.is_local) else {
            return Ok(());
        };
        let synced = run_for_tenant(&self.order.tenant, move || rustix::fs::syncfs(directory)).await;
        synced.map_err(|error| self.unwritten(&error.into()))
    }

    pub(super) fn unwritten(&self, error: &std::io::Error) -> AttemptEnd {
        self.fail(FailureClass::Died, format!("cannot write the workspace to disk: {error}"))
    }
}

/// The directory of a run. Only the name in the recorded path counts: another host may have reported it.
fn directory_of(root: &Path, run: &WorkspaceRun, recorded: &Path) -> Option<PathBuf> {
    let name = recorded.parent()?.file_name()?.to_str()?;
    run_of_workspace(name).filter(|(_, id)| *id == run.id.1).map(|_| root.join(name))
}
