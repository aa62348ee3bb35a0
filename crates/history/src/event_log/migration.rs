//! Migrates the event log from the read model storage, where the first release kept it, into files.
//!
//! Blocks are copied tenant by tenant, and an interrupted migration resumes where it stopped. The rows are
//! removed only when the files are complete.

use std::io;
use std::sync::Arc;

use escapement_base::identifier::TenantId;

use super::EventLog;
use super::segments::{FullBlock, OpenBlockWrite, PendingWrite, Segments};
use super::stored::BlockStore;
use crate::persistence::failure::Failure;
use crate::ports::{Files, Storage, Tree};

/// Bytes of blocks that are copied and synced together.
const COPY_BATCH_BYTES: usize = 4 * 1024 * 1024;

impl EventLog {
    /// Opens the log in a node's files, first migrating any blocks from the read model storage.
    ///
    /// # Errors
    /// As [`EventLog::open`].
    pub(crate) fn open_and_migrate(
        storage: &Arc<dyn Storage>,
        files: &Arc<dyn Files>,
    ) -> Result<Self, Failure> {
        let mut log = Self::open(files.clone())?;
        let before = Self::found(BlockStore::Rows(storage.clone()))?;
        let heads = before.heads();
        if heads.is_empty() {
            return Ok(log);
        }
        if !log.has_all_of(&before) {
            tracing::info!("migrating the event log of an earlier release to segment files");
            let segments = Segments::open(files.clone()).map_err(Failure::Files)?;
            for (tenant, head) in heads {
                let from = log.head(tenant).sequence;
                copy(&before.stored, &segments, tenant, head.sequence, from).map_err(Failure::Files)?;
            }
            log = Self::open(files.clone())?;
            for (tenant, head) in before.heads() {
                log.compare(tenant, head)?;
            }
            tracing::info!("migrated the event log");
        }
        storage.clear(Tree::EventBlocks)?;
        Ok(log)
    }
}

/// Copies a tenant's blocks that start after a record. The last one stays open.
fn copy(before: &BlockStore, segments: &Segments, tenant: TenantId, head: u64, from: u64) -> io::Result<()> {
    let mut full = Vec::new();
    let mut taken = 0;
    let mut block = before.block_after(tenant, from)?;
    while let Some((first, bytes)) = block {
        let next = before.block_after(tenant, first)?;
        let mut open = None;
        taken += bytes.len();
        match &next {
            // Take its end from the next block, so that any corruption is preserved for verification to
            // report.
            Some((next, _)) => {
                full.push(FullBlock {
                    first,
                    last: next - 1,
                    bytes: bytes.into(),
                    packed: None,
                    found: true,
                    ends_tenant: false,
                });
            }
            None => open = Some(OpenBlockWrite { block: first, records: (first, head), bytes }),
        }
        if open.is_some() || taken >= COPY_BATCH_BYTES {
            segments.write(&[PendingWrite { tenant, full: std::mem::take(&mut full), open }])?;
            taken = 0;
        }
        block = next;
    }
    Ok(())
}
