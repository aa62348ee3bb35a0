//! Reads the output and artifacts of all attempts for a backup, from the nodes that have them.
//!
//! Invariant: a file is left out only if no node has it any more. One that cannot be read fails the backup.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use escapement_actors::ports::{ARTIFACT_CHUNK_BYTES, ArtifactKey, ArtifactRange, ArtifactReadError};
use escapement_audit::backup::{AttemptFile, FileSink, FileSource};
use escapement_base::identifier::{ExecutionId, NodeId, TaskId, TenantId};
use escapement_domain::tasks::parameter_kinds::ParameterKind;
use escapement_domain::tasks::sealed::Sealed;
use futures::executor::block_on;
use futures::future::join_all;

use super::{AttemptFileService, OutputOrigin, total_bytes};
use crate::Service;
use crate::context::read_models::{AttemptRow, ExecutionQuery, ExecutionRow, OutputPage, OutputQuery};
use crate::tasks::uploads::upload_key;

/// Executions, and lines of output, per read.
const PAGE_ITEMS: usize = 1_000;
/// Attempts whose output is read at a time. Each may have 16 MiB.
const READS_IN_FLIGHT: usize = 8;

fn unreadable(key: ArtifactKey, node: NodeId, error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("cannot read the files of execution {} on node {node}: {error}", key.execution))
}

/// The files of a backup. The source blocks, so it needs a thread of its own.
pub(crate) fn files_for_backup(service: Service) -> FileSource {
    Box::new(move |tenant, sink| service.attempt_file_service().write_files(tenant, None, sink))
}

/// The files of parameters, for every backup of a running node. The source blocks too.
pub fn uploads_for_backup(service: Service) -> FileSource {
    Box::new(move |tenant, sink| service.attempt_file_service().write_uploads(tenant, sink))
}

fn takes_files(definition: &Sealed) -> bool {
    definition.open_definition().is_ok_and(|it| ParameterKind::File.names(&it.parameters).next().is_some())
}

impl AttemptFileService<'_> {
    /// Writes the uploads that a tenant's executions have. It reads only the history of tasks that take or took files.
    fn write_uploads(self, tenant: TenantId, sink: &mut FileSink<'_>) -> io::Result<()> {
        let Ok(stores) = self.stores() else { return Ok(()) };
        let Some(store) = &stores.artifacts else { return Ok(()) };
        let mut tasks = BTreeSet::from_iter(block_on(store.uploads(tenant))?.iter().map(|key| key.task));

        // This node may have been down during an upload.
        let mut after: Option<TaskId> = None;
        loop {
            let page: Vec<_> = self.deps.replica.read(|state| {
                state
                    .tasks_of(tenant, after)
                    .take(PAGE_ITEMS)
                    .map(|it| (it.id, it.definition.clone()))
                    .collect()
            });
            tasks.extend(page.iter().filter(|(_, definition)| takes_files(definition)).map(|(id, _)| *id));
            let Some((last, _)) = page.last() else { break };
            after = Some(*last);
        }

        for task in tasks {
            let found = self.task_service().uploads_in_use(tenant, task);
            let uploads = found
                .ok_or_else(|| io::Error::other("cannot read the history of a task that takes files"))?;
            for upload in uploads.into_values() {
                self.write_artifacts(upload_key(tenant, upload), stores.node, upload.bytes, sink)?;
            }
        }
        Ok(())
    }

    /// Writes the files of a tenant's executions, or of the steps of one run.
    fn write_files(
        self,
        tenant: TenantId,
        run: Option<ExecutionId>,
        sink: &mut FileSink<'_>,
    ) -> io::Result<()> {
        let mut query = ExecutionQuery {
            task: None,
            run,
            status: None,
            from: None,
            to: None,
            before: None,
            limit: PAGE_ITEMS,
        };
        loop {
            let mut page = self.deps.read_models.executions(tenant, &query).map_err(io::Error::other)?;
            page.items.retain(|row| row.id.is_step() == run.is_some());
            self.write_rows(&page.items, sink)?;
            for row in page.items.iter().filter(|row| run.is_none() && row.workflow.is_some()) {
                self.write_files(tenant, Some(row.id), sink)?;
            }
            let Some(next) = page.next else { return Ok(()) };
            query.before = Some(next);
        }
    }

    fn write_rows(self, rows: &[Arc<ExecutionRow>], sink: &mut FileSink<'_>) -> io::Result<()> {
        let attempts = rows.iter().flat_map(|row| row.attempts.iter().map(move |attempt| (row, attempt)));
        let stored = attempts.filter_map(|(row, attempt)| {
            let key =
                ArtifactKey { tenant: row.tenant, task: row.task, execution: row.id, token: attempt.token };
            Some((key, attempt.worker.storing_node().or(attempt.artifact_node())?, attempt))
        });
        let read =
            async |(key, node, attempt)| (key, node, attempt, self.whole_output(key, node, attempt).await);
        // Each group is read to its end, because a read that is not polled while the sink blocks would time out.
        let stored: Vec<_> = stored.collect();
        let groups = stored.chunks(READS_IN_FLIGHT).map(|group| join_all(group.iter().copied().map(read)));
        for (key, node, attempt, output) in groups.flat_map(block_on) {
            if let Some(page) = Some(output?).filter(|page| !page.lines.is_empty()) {
                // A restored cluster searches for it as for the output of a tenant that has moved there.
                let stored_id = OutputOrigin::Copied.stored_id(key.tenant, key.execution);
                sink(AttemptFile::Output { key, stored_id, page })?;
            }
            let node = attempt.artifact_node().unwrap_or(node);
            self.write_artifacts(key, node, total_bytes(&attempt.artifacts), sink)?;
        }
        Ok(())
    }

    async fn whole_output(
        self,
        key: ArtifactKey,
        node: NodeId,
        attempt: &AttemptRow,
    ) -> io::Result<OutputPage> {
        let mut query = OutputQuery {
            execution: key.execution,
            attempt: attempt.number,
            node,
            after: None,
            limit: PAGE_ITEMS,
        };
        let mut whole = OutputPage::default();
        loop {
            let found = self.read_output(key.tenant, attempt, query).await;
            let page = found.map_err(|error| unreadable(key, node, error))?.page;
            whole.lines.extend(page.lines);
            whole.places.extend(page.places);
            let Some(next) = page.next else { return Ok(whole) };
            query.after = Some(next);
        }
    }

    fn write_artifacts(
        self,
        key: ArtifactKey,
        node: NodeId,
        total: u64,
        sink: &mut FileSink<'_>,
    ) -> io::Result<()> {
        for offset in (0..total).step_by(ARTIFACT_CHUNK_BYTES as usize) {
            let bytes = u32::try_from(total - offset).unwrap_or(u32::MAX).min(ARTIFACT_CHUNK_BYTES);
            match block_on(self.read_artifacts(ArtifactRange { node, key, offset, bytes })) {
                Ok(content) => {
                    let is_last = offset + u64::from(bytes) == total;
                    sink(AttemptFile::Artifacts { key, offset, is_last, content: content.into() })?;
                }
                // They have expired. A restore drops a file without its last part.
                Err(ArtifactReadError::Gone(_)) => break,
                Err(error) => return Err(unreadable(key, node, error)),
            }
        }
        Ok(())
    }
}
