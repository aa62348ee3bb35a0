//! The master key for offline encrypted data: a stopped node's directory, a copy of it, or a backup.

use std::path::{Path, PathBuf};

use clap::Args;
use escapement_client::failure::Failure;
use escapement_security::{DataKeys, Vault};
use escapement_store::{MASTER_KEY_VARIABLE, MasterKeySource, keys_at_rest, master_key_of};

/// The location of the master key.
#[derive(Debug, Args)]
pub struct MasterKeyOptions {
    /// The master key for encrypted data [default: ESCAPEMENT_MASTER_KEY, or the file that the node used]
    #[arg(long, value_name = "FILE")]
    pub master_key_file: Option<PathBuf>,
}

impl MasterKeyOptions {
    /// The master keys given by option or environment variable, if any.
    pub fn named(&self) -> Result<Option<Vault>, Failure> {
        let variable = std::env::var_os(MASTER_KEY_VARIABLE);
        let file = self.master_key_file.clone().map(MasterKeySource::File);
        file.or(variable.map(|key| MasterKeySource::Text(key.to_string_lossy().into_owned())))
            .as_ref()
            .map(loaded)
            .transpose()
    }

    /// The master keys for a data directory: the given ones, or else those of the node that used it.
    pub fn of(&self, data: &Path) -> Result<Vault, Failure> {
        if let Some(named) = self.named()? {
            return Ok(named);
        }
        let found = master_key_of(data).map_err(|error| Failure::caused_by(&error))?;
        found.map_or_else(|| Ok(Vault::default()), |file| loaded(&MasterKeySource::File(file)))
    }

    /// The keys that decrypt a data directory, or `None` if it is not encrypted.
    pub fn data_keys(&self, data: &Path) -> Result<Option<DataKeys>, Failure> {
        keys_at_rest(data, &self.of(data)?).map_err(|error| Failure::caused_by(&error).advise(ADVICE))
    }
}

/// What to do when encrypted data cannot be read.
pub const ADVICE: &str = "pass the cluster's master key with --master-key-file or ESCAPEMENT_MASTER_KEY";

fn loaded(source: &MasterKeySource) -> Result<Vault, Failure> {
    source.load().map_err(|error| Failure::caused_by(&error))
}
