//! Gives the output and the artifacts of each ended attempt a second copy, on another node.
//!
//! Any node can check a batch of attempts: it asks the members what they have, and has one of them fetch what only one
//! has. The choice of that member depends only on the file, so concurrent checks make one copy.
//!
//! Invariant: a copy of output has its own id, so it never mixes with a partial upload that an agent left on that node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_actors::concurrency::join_few;
use escapement_actors::ports::ArtifactKey;
use escapement_base::identifier::NodeId;
use escapement_base::timestamp::Span;
use escapement_domain::messages::record::Hash;

use super::{AttemptFileService, OutputOrigin, total_bytes, uploads_output};
use crate::context::ports::{FileCopy, StoredFile};
use crate::context::read_models::{AttemptRow, ExecutionRow};
use crate::runs::executions::artifact_retention::ArtifactRetention;
use crate::tasks::uploads::{upload_key, uploads_of};

/// The files in one request to a node.
const FILES_PER_REQUEST: usize = 1_024;

/// How long nodes keep files. An older file gets no copy, or copies would keep each other alive.
#[derive(Clone, Copy, Debug)]
pub struct FileRetention {
    /// `execution.keep_output`.
    pub output: Span,
    /// `execution.keep_artifacts`, for the tasks without a period of their own.
    pub artifacts: Span,
}

/// A file that may exist.
#[derive(Clone, Copy)]
struct File {
    key: ArtifactKey,
    /// The node that first stored it, and how.
    home: Option<(NodeId, StoredFile)>,
    /// How every other node stores it.
    copy: StoredFile,
}

impl File {
    fn on(self, node: NodeId) -> StoredFile {
        self.home.filter(|(home, _)| *home == node).map_or(self.copy, |(_, file)| file)
    }
}

/// One pass over some attempts.
pub(super) struct CopyCheck<'a> {
    service: AttemptFileService<'a>,
    retention: FileRetention,
    artifact_retention: ArtifactRetention,
    /// The members that respond.
    pub(super) nodes: Vec<NodeId>,
    /// Only the files that no node but this one has are copied.
    pub(super) leaving: Option<NodeId>,
    /// This node reads its output instead of trusting its index.
    pub(super) damaged: Option<NodeId>,
    /// The number of files that were copied.
    pub(super) copied: u64,
}

impl<'a> CopyCheck<'a> {
    pub(super) async fn start(service: AttemptFileService<'a>, retention: FileRetention) -> Self {
        let outputs = &service.deps.outputs;
        let probe = async |node| outputs.extents(node, Vec::new(), false).await.map(|_| node);
        let nodes = join_few(outputs.nodes().into_iter().map(probe)).await.into_iter().flatten().collect();
        let artifact_retention = service.execution_service().artifact_retention(retention.artifacts);
        Self { service, retention, artifact_retention, nodes, leaving: None, damaged: None, copied: 0 }
    }

    /// Copies the files of these executions that only one node has.
    pub(super) async fn check(&mut self, rows: &[Arc<ExecutionRow>]) -> Result<(), String> {
        let mut files = Vec::new();
        for row in rows {
            for upload in uploads_of(row) {
                let key = upload_key(row.tenant, upload);
                files.push(File { key, home: None, copy: StoredFile::Artifacts(key, upload.bytes) });
            }
            for attempt in &row.attempts {
                files.extend(self.unfinished_output(row, attempt));
                if attempt.outcome.is_some() {
                    self.add_files(row, attempt, &mut files);
                }
            }
        }
        for batch in files.chunks(FILES_PER_REQUEST) {
            self.check_files(batch).await?;
        }
        Ok(())
    }

    /// The output so far of an attempt whose node leaves or has left. It is all there is if its host never returns.
    fn unfinished_output(&self, row: &ExecutionRow, attempt: &AttemptRow) -> Option<File> {
        let node = attempt.worker.storing_node()?;
        let is_leaving = attempt.outcome.is_none() && self.leaving == Some(node);
        let has_left = !self.nodes.contains(&node) && self.service.has_left(node);
        (is_leaving || has_left && self.is_kept(attempt, self.retention.output)).then(|| File {
            key: ArtifactKey { tenant: row.tenant, task: row.task, execution: row.id, token: attempt.token },
            home: Some((node, StoredFile::Output(row.id, attempt.number))),
            copy: StoredFile::Output(OutputOrigin::Unfinished.stored_id(row.tenant, row.id), attempt.number),
        })
    }

    fn is_kept(&self, attempt: &AttemptRow, keep: Span) -> bool {
        let ended_at = attempt.finished_at.unwrap_or(attempt.started_at);
        self.service.now().since(ended_at) < keep
            || self.service.deps.replica.read(|state| !state.legal_holds().is_empty())
    }

    fn add_files(&self, row: &ExecutionRow, attempt: &AttemptRow, files: &mut Vec<File>) {
        let key = ArtifactKey { tenant: row.tenant, task: row.task, execution: row.id, token: attempt.token };
        let is_moved = self.service.is_moved_attempt(row.tenant, attempt.token);
        let is_kept = |keep| self.is_kept(attempt, keep);

        if let Some(node) = attempt.worker.storing_node().filter(|_| is_kept(self.retention.output)) {
            let output = |origin: OutputOrigin| {
                StoredFile::Output(origin.stored_id(row.tenant, row.id), attempt.number)
            };
            let home = (!is_moved).then_some((node, StoredFile::Output(row.id, attempt.number)));
            files.push(File { key, home, copy: output(OutputOrigin::Copied) });
            if is_moved && uploads_output(&attempt.worker) {
                let home = Some((node, output(OutputOrigin::Uploaded)));
                files.push(File { key, home, copy: output(OutputOrigin::CopiedUpload) });
            }
        }

        let bytes = total_bytes(&attempt.artifacts);
        if bytes > 0
            && (self.artifact_retention.of_execution(row).ok().is_none_or(is_kept)
                || self.is_in_open_run(row))
        {
            let copy = StoredFile::Artifacts(key, bytes);
            files.push(File { key, home: attempt.artifact_node().map(|node| (node, copy)), copy });
        }
    }

    fn is_in_open_run(&self, row: &ExecutionRow) -> bool {
        let deps = &self.service.deps;
        let run = row.outermost_run(|id| deps.read_models.execution(row.tenant, id));
        run.is_ok_and(|run| deps.replica.read(|state| state.execution(run).is_some()))
    }

    async fn check_files(&mut self, files: &[File]) -> Result<(), String> {
        let mut pending = self.single_files(files).await?;

        // A node that fails, as with a full disk, is passed over for the rest of the batch.
        let mut failures = BTreeMap::<NodeId, String>::new();
        while !pending.is_empty() {
            let mut by_target = BTreeMap::<NodeId, Vec<(File, NodeId)>>::new();
            for (file, source) in pending.drain(..) {
                let Some(target) = self.target_of(file, source, &failures) else {
                    let reasons = failures.iter().map(|(node, reason)| format!("; node {node}: {reason}"));
                    return Err(format!("no other node can take a copy{}", reasons.collect::<String>()));
                };
                by_target.entry(target).or_default().push((file, source));
            }

            for (target, batch) in by_target {
                let copy = |&(file, source): &(File, NodeId)| FileCopy {
                    key: file.key,
                    source,
                    from: file.on(source),
                    to: file.on(target),
                };
                match self.service.deps.outputs.fetch(target, batch.iter().map(copy).collect()).await {
                    Ok(()) => self.copied += batch.len() as u64,
                    Err(reason) => {
                        failures.insert(target, reason);
                        pending.extend(batch);
                    }
                }
            }
        }
        Ok(())
    }

    /// The files that only one node has in full, each with that node.
    async fn single_files(&self, files: &[File]) -> Result<Vec<(File, NodeId)>, String> {
        let ask = async |node: &NodeId| {
            let stored = files.iter().map(|file| file.on(*node)).collect();
            let extents = self.service.deps.outputs.extents(*node, stored, self.damaged == Some(*node)).await;
            extents
                .filter(|it| it.len() == files.len())
                .ok_or_else(|| format!("node {node} does not respond"))
        };
        let extents =
            join_few(self.nodes.iter().map(ask)).await.into_iter().collect::<Result<Vec<_>, _>>()?;

        let mut single = Vec::new();
        for (position, file) in files.iter().enumerate() {
            let full = extents.iter().map(|of_node| of_node[position]).max().filter(|full| *full > 0);
            let holders =
                self.nodes.iter().zip(&extents).filter(|(_, of_node)| Some(of_node[position]) == full);
            if let [(holder, _)] = Vec::from_iter(holders)[..]
                && self.leaving.is_none_or(|leaving| leaving == *holder)
            {
                single.push((*file, *holder));
            }
        }
        Ok(single)
    }

    /// Prefers the file's first node, whose damage is then repaired in place, and avoids drained nodes.
    fn target_of(&self, file: File, source: NodeId, failures: &BTreeMap<NodeId, String>) -> Option<NodeId> {
        let drained: BTreeSet<NodeId> =
            self.service.deps.replica.read(|state| state.drained().iter().copied().collect());
        let rank = |node: &NodeId| {
            let is_home = file.home.is_some_and(|(home, _)| home == *node);
            let seed = [&file.key.execution.0.to_be_bytes()[..], &node.0.to_be_bytes()].concat();
            (!is_home, drained.contains(node), Hash::of(&seed).0)
        };
        self.nodes
            .iter()
            .copied()
            .filter(|node| *node != source && !failures.contains_key(node))
            .min_by_key(rank)
    }
}
