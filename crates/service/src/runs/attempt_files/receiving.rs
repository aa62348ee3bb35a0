//! Stores the files that a source sends, on the node that receives them.
//!
//! Invariant: a file is kept only when it is complete, and is on disk before its last piece is acknowledged.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::{ArtifactRange, ArtifactWriter};
use escapement_base::identifier::TenantId;
use escapement_domain::tenants::shard::{Arrival, Place};
use escapement_history::output::OUTPUT_BYTES_MAX;
use parking_lot::Mutex;

use super::{AttemptFileService, OutputOrigin};
use crate::context::ports::GatewayDependencies;
use crate::context::read_models::OutputPage;
use crate::context::shard_messages::{FileId, FileKind, LinkError, Piece};

/// The size of an attempt's encoded output.
const ENCODED_OUTPUT_BYTES_MAX: u64 = 4 * OUTPUT_BYTES_MAX as u64;

/// The unfinished file of each arriving tenant.
#[derive(Default)]
pub(crate) struct IncomingFiles(Mutex<BTreeMap<TenantId, Arc<tokio::sync::Mutex<Option<PartialFile>>>>>);

impl IncomingFiles {
    /// Discards the unfinished files of moves that have ended.
    pub(crate) fn forget_ended(&self, replica: &LocalReplica) {
        self.0.lock().retain(|tenant, _| replica.read(|state| state.is_moving(*tenant)));
    }
}

struct PartialFile {
    id: FileId,
    received: u64,
    destination: Destination,
}

enum Destination {
    /// The first piece decides.
    Unopened,
    Output(Vec<u8>),
    Artifacts(Box<dyn ArtifactWriter>),
    /// The file is stored already, or cannot be stored.
    Discarded,
}

impl PartialFile {
    /// Appends a piece, and returns the output that it completes. After an error, the rest of the file is discarded.
    async fn append(
        &mut self,
        stores: &GatewayDependencies,
        piece: &Piece,
    ) -> io::Result<Option<OutputPage>> {
        self.received = piece.end();
        let mut destination = match std::mem::replace(&mut self.destination, Destination::Discarded) {
            Destination::Unopened => open(stores, piece).await?,
            opened => opened,
        };
        match &mut destination {
            Destination::Output(bytes) => bytes.extend_from_slice(&piece.content),
            Destination::Artifacts(writer) => writer.write(piece.content.to_vec()).await?,
            Destination::Unopened | Destination::Discarded => {}
        }
        match destination {
            _ if self.received < piece.file_bytes => self.destination = destination,
            Destination::Output(bytes) => {
                return OutputPage::decode(&bytes).map(Some).map_err(io::Error::other);
            }
            Destination::Artifacts(writer) => {
                writer.finish().await?;
                // The writer of an interrupted request removes its files, and may have done so late.
                if !has_artifacts(stores, piece).await {
                    return Err(io::Error::other("they cannot be read back"));
                }
            }
            Destination::Unopened | Destination::Discarded => {}
        }
        Ok(None)
    }
}

async fn open(stores: &GatewayDependencies, piece: &Piece) -> io::Result<Destination> {
    match (piece.file.kind, &stores.artifacts) {
        (FileKind::Output, _) if piece.file_bytes > ENCODED_OUTPUT_BYTES_MAX => {
            Err(io::Error::other("the output is too large"))
        }
        (FileKind::Output, _) => Ok(Destination::Output(Vec::new())),
        (FileKind::Artifacts, None) => Err(io::Error::other("it stores no artifacts")),
        // An interrupted repeat would remove the first copy.
        (FileKind::Artifacts, Some(_)) if has_artifacts(stores, piece).await => Ok(Destination::Discarded),
        (FileKind::Artifacts, Some(store)) => Ok(Destination::Artifacts(store.create(piece.file.attempt))),
    }
}

/// Whether this node has both ends of the file that a piece belongs to.
async fn has_artifacts(stores: &GatewayDependencies, piece: &Piece) -> bool {
    let Some(store) = &stores.artifacts else { return false };
    let first = ArtifactRange { node: stores.node, key: piece.file.attempt, offset: 0, bytes: 1 };
    let last = ArtifactRange { offset: piece.file_bytes.saturating_sub(1), ..first };
    store.read(last).await.is_ok() && store.read(first).await.is_ok()
}

impl AttemptFileService<'_> {
    /// Returns a message for each file that cannot be stored.
    pub(super) async fn store_pieces(
        self,
        sender: &str,
        tenant: &str,
        epoch: u64,
        pieces: Vec<Piece>,
    ) -> Result<Vec<String>, LinkError> {
        self.barrier().await?;
        let number = self.deps.replica.read(|state| match state.place(tenant) {
            _ if state.epoch(tenant) != epoch => None,
            Place::Arriving(Arrival { from: Some(from), number, .. }) if **from == *sender => Some(*number),
            Place::Arrived(from) if **from == *sender => state.tenant_number(tenant),
            _ => None,
        });
        // The move was refused or has ended, which the sender learns from its status.
        let Some(number) = number else { return Ok(Vec::new()) };
        let stores = self.stores()?;
        let unfinished = self.attempt_files.incoming.0.lock().entry(number).or_default().clone();
        let mut unfinished = unfinished.lock().await;
        let mut outputs = Vec::new();
        let mut problems = Vec::new();
        for mut piece in pieces {
            piece.file.attempt.tenant = number;
            // It is taken out, so that a request that is dropped during a write starts the file again.
            let continued = unfinished.take().filter(|it| it.id == piece.file && it.received == piece.offset);
            let mut file = match continued {
                Some(file) => file,
                None if piece.offset == 0 => {
                    PartialFile { id: piece.file, received: 0, destination: Destination::Unopened }
                }
                None => return Err(LinkError::Unavailable("the transfer of a file was interrupted".into())),
            };
            let execution = piece.file.attempt.execution;
            match file.append(stores, &piece).await {
                Ok(page) => {
                    outputs.extend(page.map(|page| (OutputOrigin::Copied.stored_id(number, execution), page)))
                }
                Err(error) => problems.push(format!(
                    "node {} of shard `{}` cannot store the files of execution {execution}: {error}",
                    stores.node, self.deps.name
                )),
            }
            *unfinished = (file.received < piece.file_bytes).then_some(file);
        }
        stores.output.store_copies(number, outputs).await;
        Ok(problems)
    }
}
