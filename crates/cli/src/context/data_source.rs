//! The options with which a command reads a stopped node's data instead of calling a running node.

use std::convert::Infallible;
use std::path::{Path, PathBuf};

use clap::Args;
use escapement_client::failure::Failure;
use escapement_store::ArchiveLocation;

use crate::context::master_key::MasterKeyOptions;

/// Where a command reads the cluster's data.
#[derive(Debug, Args)]
pub struct DataSource {
    /// Read a stopped node's data directory, or a copy of it, instead of calling a running node
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// The stopped node's event archive: `storage.archive` plus the node's subdirectory, such as
    /// `/mnt/archive/node-1`
    #[arg(long, value_name = "DIR|URL", requires = "data", value_parser = parse_archive)]
    pub archive: Option<ArchiveLocation>,
    #[command(flatten)]
    pub master_key: MasterKeyOptions,
}

impl DataSource {
    /// The stopped node's data directory, or `None` for a running node.
    ///
    /// # Errors
    /// [`Failure::Usage`] if a master key is given without a directory.
    pub fn directory(&self) -> Result<Option<&Path>, Failure> {
        if self.data.is_none() && self.master_key.master_key_file.is_some() {
            let problem = "--master-key-file requires --data: a running node decrypts its data itself";
            return Err(Failure::Usage(problem.into()));
        }
        Ok(self.data.as_deref())
    }
}

fn parse_archive(text: &str) -> Result<ArchiveLocation, Infallible> {
    Ok(ArchiveLocation::named(text, Path::new("")))
}
