//! Sources of the master key.

use std::path::{Path, PathBuf};

use escapement_formats::text;
use escapement_security::{InvalidMasterKeys, Vault};

use super::key_command::{self, KEY_COMMAND_TIMEOUT};

/// The variable that holds the master key itself.
pub const MASTER_KEY_VARIABLE: &str = "ESCAPEMENT_MASTER_KEY";

/// The source of the master key.
#[derive(Clone, PartialEq, Eq)]
pub enum MasterKeySource {
    /// A file.
    File(PathBuf),
    /// The output of a program, given by path and arguments. This works with any key management service.
    Command(Vec<String>),
    /// The value of an environment variable.
    Text(String),
}

impl std::fmt::Debug for MasterKeySource {
    /// Shows the source, never the key.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(&self.name())
    }
}

/// The master key cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum MasterKeyError {
    /// It cannot be read.
    #[error("{place}: {problem}")]
    Read {
        /// The source.
        place: String,
        /// The reason.
        problem: String,
    },
    /// It is not a valid master key.
    #[error("{place}: {fault}")]
    Fault {
        /// The source.
        place: String,
        /// What is wrong with it.
        #[source]
        fault: InvalidMasterKeys,
    },
}

impl MasterKeySource {
    fn name(&self) -> String {
        match self {
            Self::File(path) => format!("the master key file {}", path.display()),
            Self::Command(words) => {
                format!("storage.master_key_command ({})", words.first().map_or("", String::as_str))
            }
            Self::Text(_) => MASTER_KEY_VARIABLE.to_owned(),
        }
    }

    /// The key file, if the source is a file.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        if let Self::File(path) = self { Some(path) } else { None }
    }

    /// Loads the master keys.
    ///
    /// # Errors
    /// [`MasterKeyError`] with the source and the reason.
    pub fn load(&self) -> Result<Vault, MasterKeyError> {
        let text = match self {
            Self::File(path) => {
                std::fs::File::open(path).and_then(text::read).map_err(|error| error.to_string())
            }
            Self::Command(words) => key_command::run(words, KEY_COMMAND_TIMEOUT),
            Self::Text(text) => Ok(text.clone()),
        };
        let text = text.map_err(|problem| MasterKeyError::Read { place: self.name(), problem })?;
        Vault::parse(&text).map_err(|fault| MasterKeyError::Fault { place: self.name(), fault })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_comes_from_a_file_a_program_or_a_variable() {
        let directory = tempfile::tempdir().expect("temporary directory");
        let path = directory.path().join("master.key");
        let key = "k".repeat(40);
        std::fs::write(&path, &key).expect("written");
        let command = ["/bin/sh", "-c", &format!("echo {key}")].map(str::to_owned);
        for source in [
            MasterKeySource::File(path),
            MasterKeySource::Command(command.into()),
            MasterKeySource::Text(key.clone()),
        ] {
            assert!(source.load().is_ok_and(|vault| vault.has_key()), "{source:?}");
            assert!(!format!("{source:?}").contains(&key));
        }
    }

    #[test]
    fn errors_name_the_source() {
        let error_of = |source: MasterKeySource| source.load().expect_err("no key").to_string();
        let missing = error_of(MasterKeySource::File("/nowhere/master.key".into()));
        assert!(missing.contains("/nowhere/master.key") && missing.contains("No such file"), "{missing}");
        let refused = ["/bin/sh", "-c", "echo sealed >&2; exit 2"].map(str::to_owned);
        let refused = error_of(MasterKeySource::Command(refused.into()));
        assert!(refused.contains("master_key_command") && refused.contains("sealed"), "{refused}");
        assert!(error_of(MasterKeySource::Text("short".into())).contains("at least 32"));
    }
}
