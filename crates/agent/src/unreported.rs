//! Writes an attempt's outcome again if a restore erases it under a running agent, before the cluster has it.
//!
//! Invariant: nothing is written while the supervisor runs, which repairs its own files.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use escapement_base::codec;
use escapement_domain::hosts::AgentEnd;
use escapement_domain::hosts::protocol::MESSAGE_BYTES_MAX;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::journal::{AttemptFiles, with_checksum};
use super::relocation::move_file;
use super::supervisor::ENDED;

/// How long one side waits for the other, which may be frozen.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends the end to the agent, because a restore can remove its file before the agent reads that.
pub(crate) async fn send_end(agent: OwnedFd, end: &AgentEnd) -> io::Result<()> {
    let message = [&[ENDED][..], &with_checksum(&codec::encode(end))].concat();
    let mut agent = UnixStream::from_std(agent.into())?;
    timeout(TRANSFER_TIMEOUT, agent.write_all(&message)).await?
}

/// Receives an end, of which `bytes` have already arrived.
pub(crate) async fn receive_end(supervisor: &mut UnixStream, mut bytes: Vec<u8>) -> Option<AgentEnd> {
    // The checksum shows whether it is complete.
    let _ = timeout(TRANSFER_TIMEOUT, supervisor.read_to_end(&mut bytes)).await;
    let encoded = bytes.get(size_of::<u32>()..).filter(|encoded| with_checksum(encoded) == bytes)?;
    codec::decode::<_, MESSAGE_BYTES_MAX>("the end of an attempt", encoded).ok()
}

/// What the agent has of an attempt outside the journal.
#[derive(Default)]
pub(crate) struct Unreported {
    pub(crate) end: Option<AgentEnd>,
    /// The output and the artifacts, which stay readable after their removal.
    open: [Option<File>; 2],
}

fn bytes_at(path: &Path) -> u64 {
    path.metadata().map_or(0, |found| found.len())
}

fn bytes_of(file: &File) -> u64 {
    file.metadata().map_or(0, |found| found.len())
}

impl Unreported {
    /// Opens the files. They only grow, so the longer version is the later one.
    pub(crate) fn hold(&mut self, files: &AttemptFiles) {
        for (open, path) in self.open.iter_mut().zip([files.output(), files.artifacts()]) {
            if bytes_at(&path) > open.as_ref().map_or(0, bytes_of) {
                *open = File::open(path).ok();
            }
        }
    }

    /// Writes what the journal lacks. The entry is last, because one without an end is a lost attempt.
    pub(crate) fn rewrite(&mut self, files: &AttemptFiles) -> io::Result<()> {
        let Some(end @ AgentEnd::Finished(_)) = &self.end else { return Ok(()) };
        files.create_if_missing()?;
        for (open, path) in self.open.iter_mut().zip([files.output(), files.artifacts()]) {
            if let Some(file) = open.as_mut().filter(|file| bytes_of(file) > bytes_at(&path)) {
                move_file(file, &path)?;
            }
        }

        if !files.has_end() {
            files.write_end(end)?;
        }
        if files.entry().exists() { Ok(()) } else { files.commit(None) }
    }
}
