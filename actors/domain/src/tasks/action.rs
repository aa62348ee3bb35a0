//! Actions: the work that a task does when it is due, as the client defined it.
//!
//! JSON values are stored as text, so the log's codec needs no self-describing format.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::codec::Since;
use escapement_base::sparse_box::{Sparse as _, SparseBox};
use escapement_base::timestamp::Span;
use escapement_base::{enum_names, sparse};
use serde::{Deserialize, Serialize};

use super::script::Script;
use crate::workflows::{Step, Workspace};

/// The work of an execution.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Calls a URL.
    Http(HttpAction),
    /// Runs a program on a node that allows it.
    Process(ProcessAction),
    /// Waits in a queue for an external worker.
    Queue {
        /// The queue's name.
        queue: String,
        /// JSON text handed to the worker.
        payload: Option<String>,
    },
    /// Runs a builtin operation.
    Builtin {
        /// The operation.
        operation: Operation,
        /// JSON text of its parameters.
        parameters: Option<String>,
    },
    /// Runs steps.
    Workflow {
        /// The steps; each comes after those that it needs.
        steps: Vec<Step>,
        /// The format version that added this variant.
        since: Since<19>,
    },
    /// Runs a container on a host that allows its image.
    Container(ContainerAction, Since<20>),
}

impl Action {
    /// Whether an agent can run it.
    #[must_use]
    pub fn runs_on_hosts(&self) -> bool {
        matches!(self, Self::Http(_) | Self::Process(_) | Self::Container(..))
    }

    /// The steps of a workflow; none for other actions.
    #[must_use]
    pub fn steps(&self) -> &[Step] {
        match self {
            Self::Workflow { steps, .. } => steps,
            _ => &[],
        }
    }

    /// The actions that workers run: those of a workflow's steps, or else this one.
    pub fn leaves(&self) -> impl Iterator<Item = &Self> {
        let own = Some(self).filter(|own| !matches!(own, Self::Workflow { .. }));
        own.into_iter().chain(self.steps().iter().filter_map(Step::action))
    }
}

/// A call of a URL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HttpAction {
    /// The method in capitals, such as `POST`.
    pub method: String,
    /// An absolute `http` or `https` URL.
    pub url: String,
    /// Headers sent with every attempt, beside the scheduler's own.
    pub headers: BTreeMap<String, String>,
    /// JSON text sent as the body; none if absent.
    pub body: Option<String>,
    /// How the attempt completes.
    pub completion: Completion,
    /// Whether the target delivers a `JUnit` XML report: as its response, or with its callback.
    #[serde(with = "Since::<23>")]
    pub junit: bool,
    /// See [`Action::secrets_in_artifacts`].
    #[serde(with = "Since::<26>")]
    pub secrets_in_artifacts: Vec<String>,
}

/// How an attempt of an HTTP action completes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Completion {
    /// The response: 2xx succeeds, everything else fails.
    #[default]
    Response,
    /// A later call of the target with the attempt's lease token.
    Callback {
        /// How long the target may be silent before the attempt times out. Defaults to the attempt's timeout.
        heartbeat_timeout: Option<Span>,
    },
}

/// A program to run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessAction {
    /// The absolute path of the program. The interpreter of a script may be a name, which its host looks up.
    pub program: String,
    /// The program's arguments.
    pub args: Vec<String>,
    /// Variables set beside the scheduler's own; nothing is inherited.
    pub env: BTreeMap<String, String>,
    /// Text written to its standard input.
    pub stdin: Option<String>,
    /// The program's resource limits.
    pub limits: ProcessLimits,
    /// The user to run as, from those that the node allows for the tenant. Defaults to the first of them.
    #[serde(with = "Since::<10>")]
    pub user: Option<String>,
    /// The program's working directory: an absolute path, or one that begins with `~` for its `HOME`, or one
    /// in its workspace. If absent, the workspace or a temporary one.
    #[serde(with = "Since::<18>")]
    pub directory: Option<String>,
    /// Glob patterns, relative to the working directory, of the files to keep when the program ends.
    #[serde(with = "Since::<19>")]
    pub artifacts: Vec<String>,
    /// A glob pattern, relative to the working directory, of its `JUnit` XML reports. They are kept as
    /// artifacts too.
    #[serde(with = "Since::<19>")]
    pub junit: Option<String>,
    /// The time between SIGTERM and SIGKILL, if not the default.
    #[serde(with = "Since::<23>")]
    pub kill_grace: Option<Span>,
    /// The program's script, its workspace and the rest of its setup.
    #[serde(with = "Since::<24>")]
    pub setup: SparseBox<ProgramSetup>,
}

/// The setup that a [`ProcessAction`] and a [`ContainerAction`] have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramSetup {
    /// The script that the program or the entry point runs.
    pub script: Option<Script>,
    /// The names of the variables that come from its task's `env`.
    pub inherited: BTreeSet<String>,
    /// The directory in which it runs.
    pub workspace: Option<Workspace>,
    /// Whether it is the program of a step that [reboots](crate::hosts::reboot) its host.
    pub reboots: bool,
    /// The name or the file of the reusable step that its script came from.
    #[serde(with = "Since::<25>")]
    pub uses: Option<String>,
    /// The directories before its `PATH`. A relative one is in its workspace.
    #[serde(with = "Since::<25>")]
    pub path: Vec<String>,
    /// How its workspace is checked out.
    #[serde(with = "Since::<25>")]
    pub checkout: Option<Box<crate::workflows::CheckoutOptions>>,
    /// The processors that a container may use, in thousandths.
    #[serde(with = "Since::<25>")]
    pub millicpus: Option<u32>,
    /// See [`Action::secrets_in_artifacts`].
    #[serde(with = "Since::<26>")]
    pub secrets_in_artifacts: Vec<String>,
    /// The inputs that its reusable step declares credentials, besides [those of a standard
    /// step](crate::tasks::texts::standard_credentials).
    #[serde(with = "Since::<26>")]
    pub credentials: BTreeSet<String>,
    /// Whether its standard output is its result, in place of its result file.
    #[serde(with = "Since::<26>")]
    pub has_stdout_result: bool,
}

sparse! {
    ProgramSetup {
        script: None,
        inherited: BTreeSet::new(),
        workspace: None,
        reboots: false,
        uses: None,
        path: Vec::new(),
        checkout: None,
        millicpus: None,
        secrets_in_artifacts: Vec::new(),
        credentials: BTreeSet::new(),
        has_stdout_result: false,
    }
}

impl Action {
    /// The setup of a program or container.
    #[must_use]
    pub fn setup(&self) -> &ProgramSetup {
        match self {
            Self::Process(ProcessAction { setup, .. })
            | Self::Container(ContainerAction { setup, .. }, _) => setup,
            _ => ProgramSetup::NONE,
        }
    }

    /// Changes the setup of a program or container.
    pub fn change_setup(&mut self, change: impl FnOnce(&mut ProgramSetup)) {
        if let Self::Process(ProcessAction { setup, .. })
        | Self::Container(ContainerAction { setup, .. }, _) = self
        {
            setup.change(change);
        }
    }

    /// The script of a program or container.
    #[must_use]
    pub fn script(&self) -> Option<&Script> {
        self.setup().script.as_ref()
    }

    /// The workspace of a program or container.
    #[must_use]
    pub fn workspace(&self) -> Option<&Workspace> {
        self.setup().workspace.as_ref()
    }

    /// The variables of a program or container.
    #[must_use]
    pub fn env(&self) -> Option<&BTreeMap<String, String>> {
        match self {
            Self::Process(ProcessAction { env, .. }) | Self::Container(ContainerAction { env, .. }, _) => {
                Some(env)
            }
            _ => None,
        }
    }

    /// As [`Action::env`].
    pub fn env_mut(&mut self) -> Option<&mut BTreeMap<String, String>> {
        match self {
            Self::Process(ProcessAction { env, .. }) | Self::Container(ContainerAction { env, .. }, _) => {
                Some(env)
            }
            _ => None,
        }
    }

    /// The patterns of the files that a program or container keeps.
    #[must_use]
    pub fn artifacts(&self) -> &[String] {
        match self {
            Self::Process(ProcessAction { artifacts, .. })
            | Self::Container(ContainerAction { artifacts, .. }, _) => artifacts,
            _ => &[],
        }
    }

    /// The secrets that its artifacts may contain: names of secrets, `parameters.NAME` and `id_token`.
    #[must_use]
    pub fn secrets_in_artifacts(&self) -> &[String] {
        match self {
            Self::Http(call) => &call.secrets_in_artifacts,
            _ => &self.setup().secrets_in_artifacts,
        }
    }

    /// The pattern of the test reports of a program or container.
    #[must_use]
    pub fn junit(&self) -> Option<&str> {
        match self {
            Self::Process(process) => process.junit.as_deref(),
            Self::Container(container, _) => container.junit.as_deref(),
            _ => None,
        }
    }

    /// The time between SIGTERM and SIGKILL that a program or container asks for.
    #[must_use]
    pub fn kill_grace(&self) -> Option<Span> {
        match self {
            Self::Process(process) => process.kill_grace,
            Self::Container(container, _) => container.kill_grace,
            _ => None,
        }
    }
}

impl ProcessAction {
    /// The program's `directory`, if that is relative to its workspace.
    #[must_use]
    pub fn subdirectory(&self) -> Option<&str> {
        self.directory.as_deref().filter(|path| !path.starts_with(['/', '~']))
    }

    /// Whether a reference begins its `directory`, which is then below its workspace, or absolute if it has none.
    #[must_use]
    pub fn has_chosen_root(&self) -> bool {
        let first = self.directory.as_deref().and_then(|path| escapement_base::braces::find(path).next());
        first.is_some_and(|found| found.range.start == 0)
    }

    /// The program that its host starts, and must allow. The interpreter of a script with a `path` may be any file that
    /// the task has put there, so a shell looks it up.
    #[must_use]
    pub fn started_program(&self) -> &str {
        let is_looked_up = !self.setup.path.is_empty() && !self.program.starts_with('/');
        if is_looked_up && !self.is_built_in_step() { "bash" } else { &self.program }
    }

    /// Whether it is a built-in step.
    #[must_use]
    pub fn is_built_in_step(&self) -> bool {
        self.setup.script.as_ref().is_some_and(super::script::Script::is_built_in)
    }

    /// A program without arguments, variables or input.
    #[must_use]
    pub fn new(program: impl Into<String>) -> Self {
        Self {
            program: program.into(),
            args: Vec::new(),
            env: BTreeMap::new(),
            stdin: None,
            limits: ProcessLimits::default(),
            user: None,
            directory: None,
            artifacts: Vec::new(),
            junit: None,
            kill_grace: None,
            setup: SparseBox::NONE,
        }
    }
}

/// A container to run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerAction {
    /// The image.
    pub image: String,
    /// The command and its arguments; the image's own if empty.
    pub command: Vec<String>,
    /// Replaces the image's entry point, unless it is empty.
    pub entrypoint: Vec<String>,
    /// Variables set beside the scheduler's own.
    pub env: BTreeMap<String, String>,
    /// Paths of the host that it sees.
    pub mounts: Vec<Mount>,
    /// The container's resource limits.
    pub limits: ProcessLimits,
    /// When the image is downloaded.
    pub pull: Pull,
    /// The time between SIGTERM and SIGKILL, if not the default.
    #[serde(with = "Since::<23>")]
    pub kill_grace: Option<Span>,
    /// Glob patterns, relative to `ESCAPEMENT_OUTPUT_DIR`, of the files to keep when the container ends.
    #[serde(with = "Since::<23>")]
    pub artifacts: Vec<String>,
    /// A glob pattern, relative to the same directory, of its `JUnit` XML reports.
    #[serde(with = "Since::<23>")]
    pub junit: Option<String>,
    /// How it runs as a Kubernetes Job. With this, no other host runs it.
    #[serde(with = "Since::<23>")]
    pub kubernetes: Option<Box<KubernetesJob>>,
    /// The container's script, its workspace and the rest of its setup.
    #[serde(with = "Since::<24>")]
    pub setup: SparseBox<ProgramSetup>,
}

impl ContainerAction {
    /// The first field that it sets and a Kubernetes Job cannot have.
    #[must_use]
    pub fn field_without_job_support(&self) -> Option<&'static str> {
        let fields = [
            ("artifacts", !self.artifacts.is_empty()),
            ("junit", self.junit.is_some()),
            ("limits.cpu_time", self.limits.cpu_time.is_some()),
            ("limits.cpus", self.setup.millicpus.is_some()),
            ("path", !self.setup.path.is_empty()),
            // The log of a Pod mixes both streams.
            ("result", self.setup.has_stdout_result),
            ("limits.open_files", self.limits.open_files.is_some()),
            ("limits.processes", self.limits.processes.is_some()),
        ];
        fields.into_iter().find_map(|(field, is_set)| is_set.then_some(field))
    }
}

/// The settings of a container that runs as a Kubernetes Job.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KubernetesJob {
    /// The Job's namespace; the agent's first if `None`.
    pub namespace: Option<String>,
    /// The container's requests and limits, as JSON text.
    pub resources: Option<String>,
    /// The Pod template, as JSON text.
    pub template: Option<String>,
}

/// A path of the host inside a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mount {
    /// The absolute path on the host.
    pub source: String,
    /// The absolute path in the container.
    pub target: String,
    /// Whether the container can only read it.
    pub read_only: bool,
}

/// When a container's image is downloaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pull {
    /// If the host does not have it.
    #[default]
    Missing,
    /// Before every attempt.
    Always,
    /// Never.
    Never,
}

enum_names!(Pull { "missing" => Missing, "always" => Always, "never" => Never });

/// A program's resource limits. An absent value means the node's default.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ProcessLimits {
    /// Bytes of memory, of all its processes together.
    pub memory: Option<u64>,
    /// Processor time.
    pub cpu_time: Option<Span>,
    /// Open file descriptors.
    pub open_files: Option<u64>,
    /// Concurrent processes of its user.
    pub processes: Option<u64>,
    /// Bytes of output that are kept.
    #[serde(with = "Since::<10>")]
    pub output: Option<u64>,
}

/// A builtin operation of the scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Nothing: succeeds at once.
    Noop,
    /// Removes captured output and finished executions older than the retention from the node that runs it.
    Housekeeping,
    /// Writes a backup of the whole cluster on the node that runs it.
    Backup {
        /// The format version that added this variant.
        since: Since<10>,
    },
    /// Reports on the tenant's work.
    Report {
        /// The format version that added this variant.
        since: Since<13>,
    },
}
