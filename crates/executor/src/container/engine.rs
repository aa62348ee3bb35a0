//! Lists and removes containers through the engine's command line. Every call blocks.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use escapement_boxed::boxed;
use rustix::process::{Pid, Signal, kill_process_group};
use serde::{Deserialize, Serialize};

use super::ContainerRules;
use super::owner::{Owner, scope_label};
use crate::user::UserAccount;

/// Includes `sbin`, where Podman finds its network tools.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const RUNTIME_DIRECTORY: &str = "XDG_RUNTIME_DIR";
/// How long the engine may take to list or remove containers.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);

/// Podman or Docker, run as this process's user.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Engine {
    pub(super) program: PathBuf,
    /// Its complete environment. Nothing in it comes from a task.
    pub(super) env: BTreeMap<String, String>,
}

impl Engine {
    pub(super) fn of(rules: &ContainerRules) -> Result<Self, String> {
        let UserAccount { name, home } = UserAccount::of(None);
        let mut env = BTreeMap::from([("PATH".to_owned(), PATH.to_owned()), ("USER".to_owned(), name)]);
        env.extend(home.map(|home| ("HOME".to_owned(), home.to_string_lossy().into_owned())));
        // Rootless Podman keeps its state there.
        env.extend(std::env::var(RUNTIME_DIRECTORY).ok().map(|path| (RUNTIME_DIRECTORY.to_owned(), path)));
        Ok(Self { program: rules.find_engine()?, env })
    }

    /// The names of the containers that pass a filter, whether or not they run.
    fn list(&self, filter: &str) -> Result<Vec<String>, String> {
        let names = self.call(&["ps", "--all", "--filter", filter, "--format", "{{.Names}}"])?;
        Ok(names.lines().map(str::to_owned).collect())
    }

    /// Kills and removes a container, if it exists.
    pub(super) fn remove(&self, name: &str) -> Result<(), String> {
        let Err(error) = self.call(&["rm", "--force", "--volumes", name]) else { return Ok(()) };
        // Engines differ in whether a missing container is an error.
        match self.list(&format!("name={name}")) {
            Ok(names) if !names.iter().any(|found| found == name) => Ok(()),
            _ => Err(error),
        }
    }

    /// Removes the containers whose owner has exited, and returns their number.
    pub(super) fn sweep(&self) -> Result<usize, String> {
        let own = Owner::current()?;
        super::token::sweep(&own);
        let mut names = self.list(&format!("label={}", scope_label()))?;
        names.retain(|name| Owner::of_container(name).is_some_and(|owner| owner.has_exited(&own)));
        let errors: Vec<String> = names.iter().filter_map(|name| self.remove(name).err()).collect();
        errors.into_iter().next().map_or(Ok(names.len()), Err)
    }

    fn call(&self, arguments: &[&str]) -> Result<String, String> {
        let verb = arguments.first().copied().unwrap_or_default();
        let failed = |problem: String| format!("`{} {verb}` failed: {problem}", self.program.display());
        let child = Command::new(&self.program)
            .args(arguments)
            .env_clear()
            .envs(&self.env)
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()
            .map_err(|error| failed(error.to_string()))?;
        let group = Pid::from_child(&child);
        let (sender, receiver) = mpsc::channel();
        std::thread::Builder::new()
            .spawn(move || drop(sender.send(child.wait_with_output())))
            .map_err(|error| failed(error.to_string()))?;
        let Ok(output) = receiver.recv_timeout(COMMAND_TIMEOUT) else {
            let _ = kill_process_group(group, Signal::KILL);
            return Err(failed(format!("it did not exit within {} s", COMMAND_TIMEOUT.as_secs())));
        };
        let output = output.map_err(|error| failed(error.to_string()))?;
        if !output.status.success() {
            return Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

impl ContainerRules {
    /// Removes, in the background, the containers that were left behind by a reboot or by a node or
    /// supervisor that was killed together with its guardian. Containers of running processes are not
    /// touched. Does nothing if no image is allowed.
    pub fn sweep(&self) {
        drop(self.start_sweep());
    }

    /// As [`ContainerRules::sweep`], and waits until the containers are removed.
    #[boxed]
    pub async fn sweep_and_wait(&self) {
        // The sender only signals by being dropped.
        let _ = self.start_sweep().await;
    }

    fn start_sweep(&self) -> tokio::sync::oneshot::Receiver<()> {
        let (running, ended) = tokio::sync::oneshot::channel();
        if self.images.is_empty() {
            return ended;
        }
        let rules = self.clone();
        let sweep = move || {
            match Engine::of(&rules).and_then(|engine| engine.sweep()) {
                Ok(0) => {}
                Ok(containers) => tracing::info!(containers, "removed containers that were left behind"),
                Err(error) => tracing::warn!(%error, "cannot remove containers that were left behind"),
            }
            drop(running);
        };
        if let Err(error) = std::thread::Builder::new().spawn(sweep) {
            tracing::warn!(%error, "cannot remove containers that were left behind");
        }
        ended
    }
}
