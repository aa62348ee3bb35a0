//! Translates a container action into a `run` command of Podman or Docker, which the process executor starts
//! like any program.
//!
//! The engine runs as the node's user, and the container as the tenant's. A task's variables reach the
//! container through a pipe: in the engine's arguments other users could read them, and in its environment
//! they would configure the engine.
//!
//! Invariant: the guardian removes the container before it reports the attempt's end, and also when the node
//! is gone. [`ContainerRules::sweep`] covers the death of both.

mod engine;
mod owner;
mod rules;
mod token;

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use escapement_domain::tasks::action::{ContainerAction, ProcessLimits, Pull};
use escapement_domain::tasks::script::Script;
use escapement_formats::container::{
    ATTEMPT_FILES, check_container_variable, check_mount_path, cpu_limit_options,
};
use serde::{Deserialize, Serialize};

use super::launcher::Launch;
use super::script;
use super::test_plan::splitter;
use super::user::RunAs;
use engine::Engine;
use owner::{Owner, scope_label};
pub use rules::ContainerRules;
pub(crate) use token::TOKEN_FILE;

/// Where a container writes the files that it keeps.
const OUTPUT_DIRECTORY: &str = "/run/escapement/output";
/// Where a container finds its workspace.
pub(crate) const WORKSPACE: &str = "/workspace";
/// Where a shard finds `escapement tests split`: on the usual `PATH`, without hiding a binary that the image has installed.
const SPLIT_SCRIPT: &str = "/usr/local/sbin/escapement";
/// The first and the longest delay between tries to remove a container.
const REMOVAL_DELAY_MIN: Duration = Duration::from_millis(250);
const REMOVAL_DELAY_MAX: Duration = Duration::from_secs(10);

/// A container that may exist.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ContainerHandle {
    engine: Engine,
    name: String,
    /// Where the engine writes its id once it has created it.
    id_file: PathBuf,
}

impl ContainerHandle {
    /// Kills and removes the container. If the engine has created it, this blocks until that succeeds, because it may still run.
    /// `report` gets the first failure.
    pub(crate) fn remove(&self, report: impl FnOnce(String)) {
        token::remove(&self.name);
        let Err(error) = self.engine.remove(&self.name) else { return };
        let problem = format!("cannot remove the container {}: {error}", self.name);
        // Otherwise the engine may never have been reachable, and the attempt would hold its slot for ever.
        if !self.id_file.metadata().is_ok_and(|found| found.len() > 0) {
            return report(problem);
        }
        report(format!("{problem}; it may still run, so the attempt ends only once it is removed"));
        let mut delay = REMOVAL_DELAY_MIN;
        loop {
            std::thread::park_timeout(delay);
            if self.engine.remove(&self.name).is_ok() {
                return;
            }
            delay = (delay * 2).min(REMOVAL_DELAY_MAX);
        }
    }
}

/// A container that this host allows.
pub(crate) struct Container<'a> {
    pub(crate) handle: ContainerHandle,
    pub(crate) action: &'a ContainerAction,
    /// The `--mount` options of the task's mounts.
    mounts: Vec<String>,
    user: Option<RunAs>,
}

impl<'a> Container<'a> {
    /// Checks an action against the host's rules. The error names the setting that would allow it.
    pub(crate) fn allowed(
        action: &'a ContainerAction,
        rules: &ContainerRules,
        user: Option<RunAs>,
        attempt: &str,
        directory: &Path,
    ) -> Result<Self, String> {
        if action.kubernetes.is_some() {
            return Err(
                "the action has `kubernetes`, but this host is not an agent with a `[kubernetes]` section"
                    .into(),
            );
        }
        rules.allow_image(&action.image)?;
        let mut in_file = action.env.iter().filter(|(name, _)| !is_input(action, name));
        in_file.try_for_each(|(name, value)| check_container_variable(name, value))?;
        let mut mounts = Vec::new();
        for mount in &action.mounts {
            mounts.push(mount_option(&rules.resolve_mount(&mount.source)?, &mount.target, mount.read_only)?);
        }
        let name = Owner::current()?.container_name(attempt);
        Ok(Self {
            handle: ContainerHandle {
                engine: Engine::of(rules)?,
                name,
                id_file: directory.join("container-id"),
            },
            action,
            mounts,
            user,
        })
    }

    /// Makes `launch` run this container. `own` holds the scheduler's variables.
    pub(crate) fn configure(&self, launch: &mut Launch, mut own: BTreeMap<String, String>) -> io::Result<()> {
        let ContainerAction { image, command, entrypoint, env, limits, pull, .. } = self.action;
        let pull = match pull {
            Pull::Missing => "missing",
            Pull::Always => "always",
            Pull::Never => "never",
        };
        let keeps_files = launch.wanted.is_some();
        let output = if launch.workspace.is_some() { WORKSPACE } else { OUTPUT_DIRECTORY };
        own.extend(keeps_files.then(|| ("ESCAPEMENT_OUTPUT_DIR".to_owned(), output.to_owned())));
        let (inputs, in_file): (BTreeMap<_, _>, BTreeMap<_, _>) =
            env.clone().into_iter().partition(|(name, _)| is_input(self.action, name));
        own.extend(inputs);
        let mut args = vec![
            "run".to_owned(),
            "--rm".to_owned(),
            format!("--name={}", self.handle.name),
            format!("--cidfile={}", self.handle.id_file.display()),
            format!("--label={}", scope_label()),
            format!("--pull={pull}"),
            // The grace period is over by the time that the container is removed.
            "--stop-timeout=0".to_owned(),
            // The engine's log would keep the output with its secrets unmasked.
            "--log-driver=none".to_owned(),
            "--security-opt=no-new-privileges".to_owned(),
            "--env-file=/dev/stdin".to_owned(),
        ];
        args.extend(own.keys().map(|name| format!("--env={name}")));
        args.extend(self.user.map(|user| format!("--user={user}")));
        let sandbox = launch.files.sandbox.take();
        args.extend(sandbox.filter(|sandbox| !sandbox.network).map(|_| "--network=none".to_owned()));
        args.extend(limit_options(limits));
        args.extend(
            self.action.setup.millicpus.into_iter().flat_map(|count| cpu_limit_options(count.into())),
        );
        args.extend(self.mounts.iter().cloned());
        args.extend(share_attempt_files(&launch.directory, keeps_files, self.action)?);
        if let Some(workspace) = launch.workspace.as_deref().map(Path::to_string_lossy) {
            check_mount_path(&workspace).map_err(io::Error::other)?;
            // With `z`, SELinux lets the containers of parallel steps share it.
            args.extend([format!("--volume={workspace}:{WORKSPACE}:z"), format!("--workdir={WORKSPACE}")]);
        }
        if let Some(token) = self.action.setup.workspace.as_ref().and_then(|it| it.token.as_deref()) {
            args.push(token::share(&self.handle.name, token)?);
        }
        let entrypoint = match &self.action.setup.script {
            Some(script) => &self.script_command(script, launch, &own, &mut args)?,
            None => entrypoint,
        };
        // Docker's option takes one word, so the others precede the command.
        args.extend(entrypoint.first().map(|program| format!("--entrypoint={program}")));
        args.push(image.clone());
        args.extend(entrypoint.iter().skip(1).chain(command).cloned());
        let variables = in_file.iter().filter(|(name, _)| !name.starts_with("ESCAPEMENT_"));
        launch.stdin = Some(variables.flat_map(|(name, value)| [name.as_str(), "=", value, "\n"]).collect());
        launch.program = self.handle.engine.program.to_string_lossy().into_owned();
        launch.args = args;
        launch.env = own;
        launch.env.extend(self.handle.engine.env.clone());
        launch.container = Some(self.handle.clone());
        Ok(())
    }

    /// The entry point that runs a script. Adds what that needs to the engine's `options`.
    fn script_command(
        &self,
        script: &Script,
        launch: &Launch,
        variables: &BTreeMap<String, String>,
        options: &mut Vec<String>,
    ) -> io::Result<Vec<String>> {
        let ContainerAction { entrypoint, setup, .. } = self.action;
        let inside = Path::new(ATTEMPT_FILES);
        let mut file = Launch::script(inside);
        let imports = entrypoint.first().is_some_and(|program| script::imports_beside_itself(program));
        if let Some(workspace) = launch.workspace.as_deref().filter(|_| imports) {
            file =
                inside.join(script::link_modules(&launch.directory, [workspace, Path::new(WORKSPACE)], "")?);
            let [source, target] = [&launch.directory, inside].map(|it| it.join(script::MODULES_DIRECTORY));
            options.push(format!("--volume={}:{}:ro,Z", source.display(), target.display()));
        }

        let mut words = Vec::new();
        if !setup.path.is_empty() {
            // Only the image knows its own `PATH`.
            words.extend(["sh", "-c", r#"PATH=$0$PATH; exec "$@""#].map(String::from));
            words.push(crate::process::search_path(&setup.path, variables));
        }
        words.extend(script::script_command(script, entrypoint, &file));
        Ok(words)
    }
}

/// The inputs of a reusable step can have several lines, so they pass through the engine's environment, where they mean nothing.
fn is_input(action: &ContainerAction, name: &str) -> bool {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    action.setup.uses.is_some() && name.starts_with("INPUT_") && is_plain
}

fn mount_option(source: &str, target: &str, read_only: bool) -> Result<String, String> {
    check_mount_path(source)?;
    check_mount_path(target)?;
    let mode = if read_only { ",readonly" } else { "" };
    Ok(format!("--mount=type=bind,source={source},target={target}{mode}"))
}

fn limit_options(limits: &ProcessLimits) -> impl Iterator<Item = String> {
    let cpu_seconds = limits.cpu_time.map(|time| time.0.div_ceil(1_000).max(1));
    let options = [
        limits.memory.map(|bytes| format!("--memory={bytes}")),
        limits.memory.map(|bytes| format!("--memory-swap={bytes}")),
        limits.processes.map(|count| format!("--pids-limit={count}")),
        limits.open_files.map(|count| format!("--ulimit=nofile={count}:{count}")),
        // A second between SIGXCPU and SIGKILL.
        cpu_seconds.map(|seconds| format!("--ulimit=cpu={seconds}:{}", seconds + 1)),
    ];
    options.into_iter().flatten()
}

/// Creates the files for the result and the failed items, and returns the options that mount them and the
/// artifacts of earlier steps. The image chooses its user, so the files are open to all, and their directory
/// keeps the host's users out.
fn share_attempt_files(
    directory: &Path,
    keeps_files: bool,
    action: &ContainerAction,
) -> io::Result<Vec<String>> {
    std::fs::set_permissions(directory, Permissions::from_mode(0o700))?;
    let inside = Path::new(ATTEMPT_FILES);
    let option = |source: &Path, target: &Path, read_only| {
        let (source, mode) = (source.to_string_lossy(), if read_only { "ro," } else { "" });
        check_mount_path(&source).map_err(io::Error::other)?;
        // `Z` labels it for SELinux. Only this option has that in both engines.
        io::Result::Ok(format!("--volume={source}:{}:{mode}Z", target.display()))
    };
    let mut options = Vec::new();
    let mut written: Vec<fn(&Path) -> PathBuf> = vec![Launch::result, Launch::failed_items];
    if let Some(script) = &action.setup.script {
        options.push(option(&script::write(script, directory, inside)?, &Launch::script(inside), true)?);
        written.push(Launch::failed_line);
    }
    for file in written {
        std::fs::File::create(file(directory))?.set_permissions(Permissions::from_mode(0o666))?;
        options.push(option(&file(directory), &file(inside), false)?);
    }
    if keeps_files {
        let output = Launch::working_directory(directory);
        std::fs::set_permissions(&output, Permissions::from_mode(0o777))?;
        options.push(option(&output, Path::new(OUTPUT_DIRECTORY), false)?);
    }
    if splitter::channel(directory).is_dir() {
        // A pipe can be written on a read-only mount.
        options.push(option(&splitter::channel(directory), &splitter::channel(inside), true)?);
        options.push(option(&splitter::script(directory), Path::new(SPLIT_SCRIPT), true)?);
    }
    let artifacts = Launch::artifacts(directory);
    if artifacts.is_dir() {
        make_readable(&artifacts)?;
        options.push(option(&artifacts, &Launch::artifacts(inside), true)?);
    }
    Ok(options)
}

/// Like `chmod -R a+rX`.
fn make_readable(root: &Path) -> io::Result<()> {
    let mut pending = vec![root.to_path_buf()];
    while let Some(path) = pending.pop() {
        let found = std::fs::symlink_metadata(&path)?;
        if found.is_dir() {
            for entry in std::fs::read_dir(&path)? {
                pending.push(entry?.path());
            }
        }
        if !found.is_symlink() {
            let mode = if found.permissions().mode() & 0o100 == 0 { 0o644 } else { 0o755 };
            std::fs::set_permissions(&path, Permissions::from_mode(mode))?;
        }
    }
    Ok(())
}
