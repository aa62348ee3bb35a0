//! The output and artifacts in a backup. Their sections are optional, so older releases restore the rest.

use std::io;

use bytes::Bytes;
use escapement_actors::ports::{ArtifactKey, ArtifactStore, ArtifactWriter};
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_history::output::{CapturedOutput, OutputPage};
use serde::{Deserialize, Serialize};

use super::reading::Backup;
use super::restoration::RestoreError;

/// Bytes of output that a restore syncs together.
const OUTPUT_BATCH_BYTES: usize = 4 * 1024 * 1024;

/// A file of an attempt, or a part of one.
#[derive(Debug, Serialize, Deserialize)]
pub enum AttemptFile {
    /// All its output.
    Output {
        /// The attempt.
        key: ArtifactKey,
        /// The ID under which a restore stores it.
        stored_id: ExecutionId,
        /// The output.
        page: OutputPage,
    },
    /// A part of its artifacts. The parts are consecutive.
    Artifacts {
        /// The attempt.
        key: ArtifactKey,
        /// The position of the part.
        offset: u64,
        /// Whether it is the last one.
        is_last: bool,
        /// The bytes.
        content: Bytes,
    },
}

/// Writes a file to a backup.
pub type FileSink<'a> = dyn FnMut(AttemptFile) -> io::Result<()> + 'a;
/// Passes all files of a tenant to a sink.
pub type FileSource = Box<dyn Fn(TenantId, &mut FileSink<'_>) -> io::Result<()> + Send>;

/// Stores the files of the attempts that `is_restored` selects.
pub(super) async fn restore_files(
    backup: &Backup,
    is_restored: impl Fn(ArtifactKey) -> bool,
    output: &CapturedOutput,
    artifacts: &dyn ArtifactStore,
) -> Result<(), RestoreError> {
    let (mut batch, mut batch_tenant, mut batch_bytes) = (Vec::new(), TenantId::CLUSTER, 0);
    let mut writer: Option<Box<dyn ArtifactWriter>> = None;
    for file in backup.attempt_files() {
        match file? {
            AttemptFile::Output { key, stored_id, page } if is_restored(key) => {
                if key.tenant != batch_tenant || batch_bytes >= OUTPUT_BATCH_BYTES {
                    output.store_copies(batch_tenant, std::mem::take(&mut batch)).await;
                    (batch_tenant, batch_bytes) = (key.tenant, 0);
                }
                batch_bytes +=
                    page.lines.iter().map(|line| size_of_val(line) + line.text.len()).sum::<usize>();
                batch.push((stored_id, page));
            }
            AttemptFile::Artifacts { key, offset, is_last, content } if is_restored(key) => {
                let mut open = writer.take().filter(|_| offset > 0).unwrap_or_else(|| artifacts.create(key));
                open.write(content.into()).await?;
                if is_last {
                    open.finish().await?;
                } else {
                    writer = Some(open);
                }
            }
            AttemptFile::Output { .. } | AttemptFile::Artifacts { .. } => {}
        }
    }
    output.store_copies(batch_tenant, batch).await;
    Ok(())
}
