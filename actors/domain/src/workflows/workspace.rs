//! Workspaces: a directory that the programs of a run share, optionally with a checkout.
//!
//! A run with a workspace begins with an implicit step, its *set-up*, which creates the directory and resolves the ref. The
//! host and the result of that step are all that later steps and retries need (decision 35).

use escapement_base::enum_names;
use escapement_base::identifier::{ExecutionId, TenantId};
use serde::{Deserialize, Serialize};

use super::{Step, StepWork};
use crate::hosts::{Hosts, RunOn};
use crate::tasks::action::{Action, ProcessAction};
use crate::tasks::definition::Definition;
use crate::tasks::scheduling_rules::Requirement;

/// The workspace of a program or container. Each has a copy of its task's, so that the checks of secrets apply to the token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workspace {
    /// The repository to check out.
    pub git: Option<String>,
    /// A branch, a tag, a full ref or a commit; the default branch if `None`.
    pub reference: Option<String>,
    /// A reference to the secret with the repository's password.
    pub token: Option<String>,
    /// The number of commits to fetch, or 0 for all; one if `None`.
    pub depth: Option<u32>,
    /// Whether the action uses the run's directory, and not a fresh one.
    pub is_shared: bool,
    /// Whether the action only prepares the directory.
    pub is_set_up: bool,
    /// Whether a node's own worker may run it, because the cluster has no other machine.
    pub is_local: bool,
    /// Only in a step of a plan, where it is never empty: the programs and images that its host must allow.
    pub needs: Vec<Requirement>,
    /// Only in the order of an attempt.
    pub run: Option<WorkspaceRun>,
}

/// What a checkout includes, and how it signs in with SSH.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckoutOptions {
    /// Whether it fetches the files of Git LFS. If that is left open, it does if there are any.
    pub lfs: Option<bool>,
    /// Whether it fetches submodules. If that is left open, it notes that there are some.
    pub submodules: Option<bool>,
    /// A reference to the secret with a private key.
    pub ssh_key: Option<String>,
    /// The only host keys that it accepts.
    pub known_hosts: Option<String>,
}

/// What an attempt must know about its run's workspace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkspaceRun {
    /// The run and its tenant.
    pub id: (TenantId, ExecutionId),
    /// The result of the set-up as JSON text, with `directory`, `commit` and `ref`.
    pub prepared: Option<String>,
    /// Whether it runs in a fresh directory if the run's is lost.
    pub is_finally: bool,
    /// Whether nothing has failed or stopped the run so far. A `finally` step must then report the loss.
    pub is_successful: bool,
    /// The position of the attempt's step.
    pub step: usize,
    /// The positions of the steps that have succeeded in the directory. A copy without their files is out of date.
    pub succeeded: Vec<usize>,
    /// What the user can do if it is lost.
    pub remedy: String,
}

/// The directory in which a step of a task with a workspace runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkspaceUse {
    /// The workspace of the run.
    #[default]
    Shared,
    /// A fresh one with the run's commit, on any host.
    Own,
    /// As in a task without a workspace.
    None,
}

enum_names!(WorkspaceUse { "shared" => Shared, "own" => Own, "none" => None });

impl Workspace {
    /// The name of the set-up step.
    pub const SET_UP_STEP: &'static str = "workspace";
    /// The name of the step with the action of a task that has a workspace but no steps.
    pub(crate) const MAIN_STEP: &'static str = "main";
    /// The program that checks out.
    pub const GIT: &'static str = "git";
    /// The error of a step without its directory begins with this.
    pub const LOST: &'static str = "the workspace is lost";

    /// Git with the user of an action, and with those of its variables that say how to reach a repository.
    #[must_use]
    pub fn git_for(&self, action: &Action) -> ProcessAction {
        let mut git = ProcessAction::new(Self::GIT);
        git.setup.change(|setup| {
            setup.workspace = Some(Self { is_set_up: true, ..self.clone() });
            setup.checkout.clone_from(&action.setup().checkout);
        });

        // The variables of a container describe its image, and not the host.
        if let Action::Process(process) = action {
            git.user.clone_from(&process.user);
            git.env.clone_from(&process.env);
            git.env.retain(|name, _| {
                ["GIT_SSH", "GIT_SSL_", "GIT_CONFIG_", "SSL_CERT_"].iter().any(|it| name.starts_with(it))
                    || ["HOME", "PATH", "SSH_AUTH_SOCK"].contains(&name.as_str())
                    || name.to_ascii_lowercase().ends_with("_proxy")
            });
        }
        git
    }

    /// Whether a text can be a `ref`. Git reads no such text as an option, a refspec or a revision expression.
    #[must_use]
    pub fn is_ref(text: &str) -> bool {
        let is_special = |char: char| char.is_control() || char.is_whitespace() || "~^:?*[\\".contains(char);
        !text.starts_with(['-', '+'])
            && !text.contains(is_special)
            && !text.contains("..")
            && !text.contains("@{")
            && !text.split('/').any(str::is_empty)
    }
}

impl Step {
    /// The workspace of its action.
    #[must_use]
    pub fn workspace(&self) -> Option<&Workspace> {
        self.action()?.workspace()
    }

    /// Whether it runs in the directory that the set-up has prepared.
    #[must_use]
    pub fn shares_workspace(&self) -> bool {
        self.workspace().is_some_and(|workspace| workspace.is_shared && !workspace.is_set_up)
    }
}

/// Puts the set-up before the steps of a task. It runs where, and as whom, the steps that share the directory do.
pub(crate) fn add_set_up(definition: &Definition, steps: &mut Vec<Step>) -> Option<()> {
    let model = steps.iter().find(|step| step.shares_workspace());
    let model = model.or_else(|| steps.iter().find(|step| step.workspace().is_some()))?;

    let mut git = model.workspace()?.git_for(model.action()?);
    // No step has run yet.
    git.env.retain(|_, value| {
        let mut references = escapement_base::template::value_references(value).into_iter();
        references.all(|(_, reference)| reference.text().starts_with("parameters"))
    });
    let mut set_up = Step::new(Workspace::SET_UP_STEP, StepWork::Action(Action::Process(git)));
    set_up.hosts = definition.hosts_of(model).map(|hosts| {
        let wait = hosts.wait.or(definition.queue_timeout).or(hosts.is_each().then_some(Hosts::WAIT_OF_EACH));
        Box::new(Hosts { run: RunOn::One, wait, ..hosts.clone() })
    });

    for step in steps.iter_mut().filter(|step| {
        step.needs.is_empty() && !step.is_finally && step.options.workspace != WorkspaceUse::None
    }) {
        step.needs.push(set_up.name.clone());
    }
    steps.insert(0, set_up);
    note_needs(steps);
    Some(())
}

/// The set-up chooses the host of all steps that share the directory, so it needs what they do. If none
/// does, it runs where the first step can.
fn note_needs(steps: &mut [Step]) {
    let mut of_sharers = Vec::new();
    let mut of_first = Vec::new();
    for step in steps.iter_mut().rev() {
        let StepWork::Action(action) = &mut step.work else { continue };
        let own = Requirement::of_action(action);
        action.change_setup(|setup| {
            let Some(workspace) = &mut setup.workspace else { return };
            if workspace.is_shared && !workspace.is_set_up && !of_sharers.contains(&own) {
                of_sharers.push(own.clone());
            }
            if !workspace.is_set_up {
                of_first = vec![own];
            }
            workspace.needs.clone_from(if workspace.is_set_up && workspace.is_shared {
                &of_sharers
            } else {
                &of_first
            });
            workspace
                .needs
                .extend(workspace.git.as_ref().map(|_| Requirement::Process(Workspace::GIT.into())));
        });
    }
}
