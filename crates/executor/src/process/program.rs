//! Checks an attempt against this host's rules, and builds the request for its guardian.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use escapement_actors::ports::AttemptOrder;
use escapement_domain::tasks::action::{Action, ProcessAction};
use escapement_domain::tasks::script::InterpreterSource;
use escapement_domain::tasks::texts::JSON_INPUTS;

use super::environment::{TEMP_VARIABLE, chosen_directory, environment, own_variables, search_path};
use super::fork_client::GuardianOwner;
use super::git_access::{add_ssh_command, add_variables};
use super::workspace::is_set_up;
use super::{Inner, ResolvedRules, millis};
use crate::ATTEMPT_FILES;
use crate::container::{Container, ContainerHandle, WORKSPACE};
use crate::launcher::{GuardianMessage, Launch, Limits, RUN_STEP, SELF_EXE, StablePath, Wanted};
use crate::mask::SecretSearch;
use crate::output::Transcript;
use crate::test_plan::{SCRIPT_VARIABLE, splitter};
use crate::users::Identity;
use crate::{ProcessPolicy, descriptors, script, umask};

/// The exit code of a shell that has not found a command.
const NOT_FOUND: i32 = 127;
/// The directory for temporary files, below that of its attempt.
const TEMP_DIRECTORY: &str = "tmp";

/// A program that this host allows, with its user and the attempt's directory.
pub(super) struct Program<'a> {
    pub(super) order: &'a AttemptOrder,
    pub(super) identity: &'a Identity,
    pub(super) directory: &'a Path,
    /// The directory of its workspace, once that is prepared.
    pub(super) workspace: Option<&'a Path>,
    /// Whether its action contains a secret or a token.
    pub(super) has_secrets: bool,
    /// The secrets that its artifacts must not contain.
    pub(super) search: SecretSearch,
    work: Work<'a>,
    rules: &'a ResolvedRules,
}

enum Work<'a> {
    /// With the path of its program.
    Process(&'a ProcessAction, String),
    Container(Container<'a>),
}

impl<'a> Program<'a> {
    /// `attempt` is a name that is unique on this host. The error names the setting that would allow it.
    pub(super) fn allowed(
        order: &'a AttemptOrder,
        rules: &'a ResolvedRules,
        attempt: &str,
        directory: &'a Path,
    ) -> Result<Self, String> {
        let (work, identity) = match &order.action {
            Action::Process(action) => {
                let program = if action.is_built_in_step() {
                    rules.policy.check_built_in_steps().map(|()| SELF_EXE.to_owned())?
                } else if action.setup.script.is_some() || is_set_up(order) {
                    let own_path = action.env.get("PATH").map(String::as_str);
                    script::find_interpreter(
                        action.started_program(),
                        own_path,
                        &rules.files.default_path(),
                        &rules.policy,
                    )?
                } else {
                    rules.policy.check(&action.program).map(|()| action.program.clone())?
                };
                rules.enforceable.clone()?;
                let mut variables = action.env.keys().filter(|name| !name.starts_with("ESCAPEMENT_"));
                variables.try_for_each(|name| rules.env_deny.check(name))?;
                action.setup.path.first().map_or(Ok(()), |_| rules.env_deny.check("PATH"))?;
                (Work::Process(action, program), rules.identities.of(&order.tenant, action.user.as_deref())?)
            }
            Action::Container(action, _) => {
                let user = rules.identities.of(&order.tenant, None)?.run_as;
                let container = Container::allowed(action, &rules.containers, user, attempt, directory)?;
                (Work::Container(container), rules.identities.node())
            }
            _ => return Err("this executor runs programs and containers only".into()),
        };
        Ok(Self {
            order,
            identity,
            directory,
            workspace: None,
            has_secrets: false,
            search: SecretSearch::default(),
            work,
            rules,
        })
    }

    /// Whose programs it may share a guardian with. A secret would stay in the guardian's memory, and a container's
    /// engine leaves processes behind.
    pub(super) fn guardian_owner(&self) -> Option<GuardianOwner> {
        let may_share = !self.has_secrets && matches!(self.work, Work::Process(..));
        may_share.then(|| GuardianOwner { tenant: self.order.tenant.clone(), user: self.identity.run_as })
    }

    pub(super) fn container(&self) -> Option<ContainerHandle> {
        match &self.work {
            Work::Process(..) => None,
            Work::Container(container) => Some(container.handle.clone()),
        }
    }

    pub(super) fn wanted(&self) -> Option<Wanted> {
        let (artifacts, junit) = match &self.work {
            Work::Process(action, _) => (&action.artifacts, &action.junit),
            Work::Container(container) => (&container.action.artifacts, &container.action.junit),
        };
        let bytes_max = self.rules.artifact_bytes;
        (!artifacts.is_empty() || junit.is_some()).then(|| Wanted {
            artifacts: artifacts.clone(),
            junit: junit.clone(),
            bytes_max,
            is_shell_allowed: self.rules.policy.allows_shell(),
        })
    }

    /// The `PATH` of a script. A development node passes its own on, as `try` does.
    fn script_path(&self, action: &ProcessAction) -> String {
        let ResolvedRules { policy, files, .. } = self.rules;
        if let Some(own) = action.env.get("PATH") {
            return own.clone();
        }

        let mut files = files.clone();
        if *policy == ProcessPolicy::Any && files.path.is_empty() {
            let inherited = std::env::var_os("PATH").unwrap_or_default();
            files.path.extend(std::env::split_paths(&inherited).filter(|path| path.is_absolute()));
        }
        files.default_path()
    }

    /// Says where a script has looked for a command that it did not find, and names the sandbox after a denial.
    pub(super) fn explain_exit(&self, last: Option<&GuardianMessage>, transcript: &Transcript) {
        if matches!((&self.work, last), (Work::Process(..), Some(GuardianMessage::Exited(1..))))
            && self.rules.files.sandbox.is_some()
            && transcript.has_denial()
        {
            transcript.system("this host's execution.sandbox denies access to whatever it does not list");
        }
        if let (Work::Process(action, _), Some(GuardianMessage::Exited(NOT_FOUND))) = (&self.work, last)
            && action.setup.script.is_some()
        {
            transcript.system(transcript.mask().text(format!(
                "the script started with PATH={}{}; the task's `path` and the host's `execution.path` add directories",
                action.setup.path.iter().flat_map(|directory| [directory, ":"]).collect::<String>(),
                self.script_path(action)
            )));
        }
    }

    /// Creates the directory for temporary files of a script, or of a program that the sandbox keeps out of `/tmp`.
    fn add_temp_directory(
        &self,
        launch: &mut Launch,
        action: &ProcessAction,
        seen_as: &Path,
    ) -> io::Result<()> {
        let is_script = action.setup.script.is_some();
        let is_confined = launch.files.sandbox.is_some();
        if !is_script && !is_confined {
            return Ok(());
        }
        let path = self.directory.join(TEMP_DIRECTORY);
        DirBuilder::new().mode(0o700).create(&path)?;
        self.identity.run_as.map_or(Ok(()), |user| user.own(&path))?;

        launch.short_temp = is_confined.then(|| StablePath::short(&path)).flatten();
        let seen =
            launch.short_temp.as_ref().map_or_else(|| seen_as.join(TEMP_DIRECTORY), |it| it.path.clone());
        let seen = seen.display().to_string();
        if is_confined {
            let chosen = launch.env.entry("TMPDIR".into()).or_insert_with(|| seen.clone()).clone();
            // Java ignores `TMPDIR`. The task's own options come later, so they take precedence.
            let options = launch.env.entry("JAVA_TOOL_OPTIONS".into()).or_default();
            *options = format!("-Djava.io.tmpdir=\"{chosen}\" {options}").trim_end().to_owned();
        }
        launch.env.extend(is_script.then(|| (TEMP_VARIABLE.to_owned(), seen)));
        Ok(())
    }

    /// The request for the guardian. The attempt's directory must exist.
    pub(super) fn launch(&self, inner: &Inner, last_resort: Duration) -> io::Result<Launch> {
        let name = self.directory.file_name().and_then(|name| name.to_str());
        let mut launch = Launch {
            program: String::new(),
            is_built_in_step: false,
            args: Vec::new(),
            env: BTreeMap::new(),
            stdin: None,
            limits: Limits::default(),
            open_files: descriptors::original_limit(),
            umask: umask::original_umask(),
            run_as: self.identity.run_as,
            groups: self.identity.groups.clone(),
            allows_setuid: self.identity.allows_setuid,
            memory_group: inner.groups.as_ref().zip(name).map(|(groups, name)| groups.of(name)),
            directory: self.directory.to_path_buf(),
            stable_path: None,
            stable_workspace: None,
            short_temp: None,
            chosen_directory: None,
            subdirectory: String::new(),
            workspace: self.workspace.map(Path::to_path_buf),
            last_resort_ms: millis(last_resort),
            wanted: self.wanted(),
            files: self.rules.files.clone(),
            container: None,
            allows_reuse: self.guardian_owner().is_some(),
        };
        match &self.work {
            Work::Process(action, program) => self.configure(&mut launch, action, program)?,
            Work::Container(container) => {
                let mut variables = own_variables(self.order, Path::new(ATTEMPT_FILES));
                add_variables(&self.order.action, Path::new(WORKSPACE), &mut variables);
                if splitter::is_offered(&self.order.action) {
                    variables.insert(
                        SCRIPT_VARIABLE.into(),
                        splitter::write_script(self.directory, Path::new(ATTEMPT_FILES))?,
                    );
                }
                container.configure(&mut launch, variables)?;
            }
        }
        Ok(launch)
    }

    /// Makes `launch` run a program.
    fn configure(&self, launch: &mut Launch, action: &ProcessAction, program: &str) -> io::Result<()> {
        // The programs of a node, which has no workspaces, do not outlive a restart with another directory.
        if launch.files.workspaces.is_some() {
            launch.stable_path = StablePath::of_attempt(self.directory);
            let is_of_host = self.order.action.workspace().is_some_and(|it| !it.is_local);
            launch.stable_workspace =
                self.workspace.filter(|_| is_of_host).and_then(StablePath::of_workspace);
        }
        let linked = launch.stable_path.as_ref().map(|link| link.path.clone());
        let seen_as = linked.as_deref().unwrap_or(self.directory);

        launch.env = environment(self.order, action, &self.identity.account, seen_as, &launch.files);
        self.add_temp_directory(launch, action, seen_as)?;
        if action.setup.script.is_some() {
            launch.env.insert("PATH".into(), self.script_path(action));
        }
        self.workspace.iter().for_each(|path| add_variables(&self.order.action, path, &mut launch.env));
        add_ssh_command(action, self.directory, seen_as, launch)?;
        match action.subdirectory().filter(|_| self.workspace.is_some()) {
            Some(path) => path.clone_into(&mut launch.subdirectory),
            None => launch.chosen_directory = chosen_directory(action, &launch.env),
        }
        add_stable_variables(launch);

        let mut first = search_path(&action.setup.path, &launch.env);
        if splitter::is_offered(&self.order.action) {
            launch.env.insert(SCRIPT_VARIABLE.into(), splitter::write_script(self.directory, seen_as)?);
            first.insert_str(0, &format!("{}:", splitter::channel(seen_as).display()));
        }
        launch.env.entry("PATH".into()).or_default().insert_str(0, &first);

        program.clone_into(&mut launch.program);
        if action.started_program() != action.program {
            launch.args.extend(["-c", r#"exec "$0" "$@""#, &action.program].map(String::from));
        }
        launch.args.extend_from_slice(&action.args);
        if let Some(step) = action.setup.script.as_ref().filter(|script| script.is_built_in()) {
            launch.is_built_in_step = true;
            if self.workspace.is_none() && action.directory.is_none() && action.artifacts.is_empty() {
                launch.env.insert("ESCAPEMENT_DISCARDS_FILES".into(), "true".into());
            }
            launch.args.extend([RUN_STEP.to_owned(), step.text.clone()]);
            launch.env.insert(JSON_INPUTS.into(), action.env.get(JSON_INPUTS).cloned().unwrap_or_default());
        } else if let Some(script) = &action.setup.script {
            if script.interpreter == InterpreterSource::Default {
                launch.args.extend(script::BASH_OPTIONS.map(String::from));
            }
            script::write(script, self.directory, seen_as)?;
            let mut file = Launch::script(seen_as);
            if let Some(chosen) = &launch.chosen_directory {
                script::add_python_path(&action.program, chosen, &mut launch.env);
            }
            if let Some(workspace) = self.workspace.filter(|_| script::imports_beside_itself(&action.program))
            {
                let seen = launch.stable_workspace.as_ref().map_or(workspace, |link| &link.path);
                file = seen_as.join(script::link_modules(
                    self.directory,
                    [workspace, seen],
                    &launch.subdirectory,
                )?);
            }
            launch.args.push(file.to_string_lossy().into_owned());
        }

        launch.stdin.clone_from(&action.stdin);
        launch.limits = Limits {
            memory: action.limits.memory,
            cpu_seconds: action.limits.cpu_time.map(|time| time.0.div_ceil(1_000).max(1)),
            open_files: action.limits.open_files,
            processes: action.limits.processes,
        };
        Ok(())
    }
}

/// Names the workspace and the working directory by their links. A shell keeps a `PWD` that leads to its working directory.
fn add_stable_variables(launch: &mut Launch) {
    let workspace = launch.stable_workspace.as_ref().map(|link| &link.path);
    if let Some(path) = workspace {
        launch.env.insert("ESCAPEMENT_WORKSPACE".into(), path.to_string_lossy().into_owned());
    }

    let attempt = launch.stable_path.as_ref().map(|link| link.path.as_path());
    let start = match &launch.chosen_directory {
        Some(chosen) => attempt.filter(|path| chosen.starts_with(path)).map(|_| chosen.clone()),
        None if launch.workspace.is_some() => workspace.map(|path| path.join(&launch.subdirectory)),
        None => attempt.map(Launch::working_directory),
    };
    if let Some(start) = start {
        let normalized: PathBuf = start.components().collect();
        launch.env.entry("PWD".into()).or_insert(normalized.to_string_lossy().into_owned());
    }
}
