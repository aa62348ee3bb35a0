//! The files that a host's programs may use, and those that may become their artifacts.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::launcher::check_sandbox_support;
use super::user::ProgramUser;

/// The fact of an agent whose kernel cannot enforce its sandbox, and which therefore offers no program.
pub const NO_SANDBOX_FACT: &str = "sandbox_error";
/// The `PATH` of programs on a host without `execution.path`.
pub(crate) const STANDARD_PATH: &str = "/usr/local/bin:/usr/bin:/bin";
const TURN_SANDBOX_OFF: &str =
    "to run programs unconfined, set `sandbox = false` in a node's [execution], or remove it from an agent's";

/// A host's rules for files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileRules {
    /// Confines programs, if set.
    pub sandbox: Option<Sandbox>,
    /// Directories in which any file may be an artifact, not only those that the attempt wrote.
    pub artifact_directories: Vec<PathBuf>,
    /// The host's own keys, configuration and data. They are never artifacts, and lie outside the sandbox.
    pub private: Vec<PathBuf>,
    /// Where the workspaces of runs are stored. Of the nodes' own workers, only that of `try` has such a directory.
    pub workspaces: Option<PathBuf>,
    /// The users whose programs have their supplementary groups.
    #[serde(default)]
    pub users_with_groups: Vec<ProgramUser>,
    /// The users whose programs may gain privileges from setuid files, such as `sudo`.
    #[serde(default)]
    pub users_with_setuid: Vec<ProgramUser>,
    /// The directories that precede the standard ones in the `PATH` of programs.
    #[serde(default)]
    pub path: Vec<PathBuf>,
}

/// What confined programs may use, in addition to their attempt's directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Sandbox {
    /// Files and directories that they may read and execute.
    pub read: Vec<PathBuf>,
    /// Files and directories that they may also change.
    pub write: Vec<PathBuf>,
    /// Whether they may use the network.
    pub network: bool,
}

impl Default for Sandbox {
    fn default() -> Self {
        Self { read: Vec::new(), write: Vec::new(), network: true }
    }
}

impl Sandbox {
    /// The sandbox of a node whose configuration names none: the system's programs, shared memory and the network.
    #[must_use]
    pub fn standard() -> Self {
        let read = ["/usr", "/bin", "/lib", "/etc", "/proc"].map(PathBuf::from).into();
        Self { read, write: vec!["/dev/shm".into()], network: true }
    }

    /// The paths that programs may read.
    pub fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        self.read.iter().chain(&self.write)
    }

    /// Whether an absolute path exists on this machine, and is not listed.
    #[must_use]
    pub fn excludes(&self, path: &Path) -> bool {
        path.is_absolute() && path.canonicalize().is_ok_and(|path| !is_within(&path, self.paths()))
    }
}

impl FileRules {
    /// Parses a path of these rules.
    ///
    /// # Errors
    /// A message, if it is not absolute or has a wildcard.
    pub fn parse_path(text: &str) -> Result<PathBuf, String> {
        if !text.starts_with('/') || text.contains(['*', '\0']) {
            return Err(format!(
                "`{text}` is not an absolute path without `*`; a directory includes everything below it"
            ));
        }
        Ok(text.into())
    }

    /// Parses an entry of `path`.
    ///
    /// # Errors
    /// A message, if it is not one absolute directory.
    pub fn parse_path_entry(text: &str) -> Result<PathBuf, String> {
        if !text.starts_with('/') || text.contains([':', '*', '$', '\0']) {
            return Err(format!(
                "`{text}` is not an absolute path without `:`, `*` and `$`; list each directory"
            ));
        }
        Ok(text.into())
    }

    /// The `PATH` of a program whose task sets none.
    pub(crate) fn default_path(&self) -> String {
        let mut directories: Vec<&str> = self.path.iter().filter_map(|path| path.to_str()).collect();
        for standard in STANDARD_PATH.split(':') {
            if !directories.contains(&standard) {
                directories.push(standard);
            }
        }
        directories.join(":")
    }

    /// Looks a program's name up on the default `PATH` of this machine's programs.
    #[must_use]
    pub fn find_program(&self, name: &str) -> Option<String> {
        crate::script::on_path(name, &self.default_path())
    }

    /// Parses an entry of `users_with_setuid`.
    ///
    /// # Errors
    /// A message, if it is not among `users` or the sandbox would defeat it.
    pub fn parse_setuid_user(&self, text: &str, users: &[ProgramUser]) -> Result<ProgramUser, String> {
        if self.sandbox.is_some() {
            return Err(format!(
                "no program can gain privileges under execution.sandbox; {TURN_SANDBOX_OFF}"
            ));
        }
        ProgramUser::among(text, users)
    }

    /// Checks that this machine can enforce the sandbox, if there is one.
    ///
    /// # Errors
    /// A message that says why no program runs, and the remedy.
    pub fn check_enforceable(&self) -> Result<(), String> {
        self.sandbox.as_ref().map_or(Ok(()), check_sandbox_support).map_err(|reason| {
            format!("no program runs on this host, because its kernel cannot enforce execution.sandbox: {reason}; {TURN_SANDBOX_OFF}")
        })
    }

    /// The settings that have no effect on this machine.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let in_sandbox = self.sandbox.iter().flat_map(Sandbox::paths).map(|path| ("sandbox", path));
        let listed =
            in_sandbox.chain(self.artifact_directories.iter().map(|path| ("artifact_directories", path)));
        let private = resolved(&self.private);
        let problems = listed.filter_map(|(key, path)| {
            let problem = match path.canonicalize() {
                Ok(found) => private
                    .contains(&found)
                    .then(|| "it holds the host's own keys, configuration or data".to_owned())?,
                Err(error) => error.to_string(),
            };
            Some(format!("execution.{key}: {} has no effect: {problem}", path.display()))
        });
        let is_defeated =
            !self.users_with_setuid.is_empty() && nix::sys::prctl::get_no_new_privs() == Ok(true);
        let defeated = is_defeated.then(|| {
            "execution.users_with_setuid has no effect: this process itself runs with NoNewPrivileges"
                .to_owned()
        });

        let mut warnings: Vec<String> = problems.chain(defeated).collect();
        for directory in &self.path {
            if let Err(problem) = self.check_searchable(directory) {
                warnings
                    .push(format!("execution.path: programs cannot use {}: {problem}", directory.display()));
            }
        }
        warnings
    }

    fn check_searchable(&self, directory: &Path) -> Result<(), String> {
        let found = directory.canonicalize().map_err(|error| error.to_string())?;
        if !found.is_dir() {
            return Err("it is not a directory".into());
        }
        if self.sandbox.as_ref().is_some_and(|sandbox| !is_within(&found, sandbox.paths())) {
            return Err("add it, and the libraries of its programs, to `read` in execution.sandbox".into());
        }
        Ok(())
    }
}

/// The paths that exist, without symbolic links.
pub(crate) fn resolved<'a>(paths: impl IntoIterator<Item = &'a PathBuf>) -> Vec<PathBuf> {
    paths.into_iter().filter_map(|path| path.canonicalize().ok()).collect()
}

/// Whether a resolved path is one of `directories`, or below one.
pub(crate) fn is_within<'a>(path: &Path, directories: impl IntoIterator<Item = &'a PathBuf>) -> bool {
    resolved(directories).iter().any(|directory| path.starts_with(directory))
}
