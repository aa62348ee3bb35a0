//! `storage`: the data of a stopped node.

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Args, Subcommand};
use escapement_cli::context::master_key::{ADVICE, MasterKeyOptions};
use escapement_client::failure::Failure;
use escapement_client::runtime;
use escapement_client::screen::Screen;
use escapement_client::system::RandomBits;
use escapement_executor::keep_files_private;
use escapement_raft::DataDirectory;
use escapement_store::{EncryptionError, encrypt_at_rest, keys_of_node, master_key_of};

const ENCRYPT_EXAMPLES: &str = "Examples:
  escapement storage encrypt --data /var/lib/escapement/2
  escapement storage encrypt --data /var/lib/escapement/2 --master-key-file /etc/escapement/master.key

Encrypts the data that a node wrote without a master key or under an earlier release. Stop the node first and restart it afterwards. This needs disk space for a second copy of the read models. Archived events are not changed.";

/// Commands on the data of a stopped node.
#[derive(Debug, Subcommand)]
pub(super) enum StorageCommand {
    /// Encrypt a stopped node's remaining unencrypted data
    #[command(after_long_help = ENCRYPT_EXAMPLES, name = "seal", visible_alias = "encrypt")]
    Encrypt(EncryptOptions),
}

/// What to encrypt.
#[derive(Debug, Args)]
pub(super) struct EncryptOptions {
    /// The data directory of the stopped node
    #[arg(long, value_name = "DIR")]
    data: PathBuf,
    #[command(flatten)]
    master_key: MasterKeyOptions,
}

impl StorageCommand {
    pub(super) fn run(self, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let Self::Encrypt(EncryptOptions { data, master_key }) = self;
        keep_files_private();
        let directory = DataDirectory::reopen(&data).map_err(|error| Failure::caused_by(&error))?;
        let vault = master_key.of(&data)?;
        let locked = |error: EncryptionError| Failure::caused_by(&error).advise(ADVICE);
        let origin = match master_key.master_key_file {
            None => master_key_of(&data).map_err(locked)?,
            named => named,
        };
        let keys = keys_of_node(&data, (&vault, origin.as_deref()), Arc::new(RandomBits)).map_err(locked)?;
        let keys = keys.ok_or_else(|| Failure::stopped("there is no master key").advise(ADVICE))?;
        runtime()?.block_on(encrypt_at_rest(directory, &keys)).map_err(|error| Failure::caused_by(&error))?;
        screen.text(&format!("everything in {} is encrypted\n", data.display()))
    }
}
