//! Artifacts: listing them from the history, and reading their content from any node.
//!
//! Invariant: a reader gets the last bytes of a file only after the whole file has matched the digest in the
//! log. Does not contain: storage, or which files an attempt keeps.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::ports::{ARTIFACT_CHUNK_BYTES, ArtifactKey, ArtifactRange, ArtifactReadError};
use escapement_base::identifier::{ExecutionId, NodeId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::artifact::Artifact;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::record::Hash;
use escapement_executor::retry_input;
use escapement_formats::json::shown;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use sha2::{Digest as _, Sha256};

use super::ExecutionService;
use super::call_tree::Member;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{AttemptRow, ExecutionRow, HistoryError};

/// Chunks of one file that are requested at once. They share a connection with the node's lease renewals.
const CHUNKS_IN_FLIGHT: usize = 2;
/// How long a step waits for the node that has one of its inputs. That node may never return.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The content of an artifact. It ends with an error unless it matches the digest in the log.
pub type ArtifactContent = BoxStream<'static, Result<Bytes, ArtifactReadError>>;

/// An artifact with its place in the history and in storage.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArtifactView {
    /// The file.
    pub artifact: Artifact,
    /// The number of the attempt that kept it.
    pub attempt: u32,
    /// Whether that is the execution's latest attempt.
    pub is_latest: bool,
    /// The step's name, in a workflow, after the steps and items that called that workflow.
    pub step: Option<Arc<str>>,
    /// The item's position in the step's matrix, from 0.
    pub item: Option<u32>,
    /// That item as a JSON object.
    pub matrix: Option<Arc<str>>,
    /// The node that stored it when its attempt ended.
    pub node: NodeId,
    /// The attempt.
    pub key: ArtifactKey,
    /// When it expires. Only a listing has it.
    pub expires_at: Option<Timestamp>,
    /// The position of its first byte among those of the attempt.
    offset: u64,
    /// Its place in a listing.
    cursor: ArtifactCursor,
}

/// A place in a listing: the step, the item, the attempt, and the position in the attempt's list. The files of a
/// call are numbered consecutively, as its step's attempt 0.
pub type ArtifactCursor = [u32; 4];

/// Selects artifacts of an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ArtifactQuery {
    /// Only those of attempts with this number.
    pub attempt: Option<u32>,
    /// The cursor returned with the previous page.
    pub after: Option<ArtifactCursor>,
    /// The page size.
    pub limit: usize,
}

/// A page of artifacts.
#[derive(Clone, Debug, Default)]
pub struct ArtifactPage {
    /// The artifacts, by step, item and attempt.
    pub items: Vec<ArtifactView>,
    /// The cursor for the next page; `None` after the last.
    pub next: Option<ArtifactCursor>,
}

impl ArtifactView {
    /// The artifacts of one attempt of an execution.
    #[must_use]
    pub fn of_attempt(row: &ExecutionRow, attempt: &AttemptRow) -> Vec<Self> {
        let Some(node) = attempt.artifact_node() else { return Vec::new() };
        let key = ArtifactKey { tenant: row.tenant, task: row.task, execution: row.id, token: attempt.token };
        let (position, item) = match row.occurrence {
            Occurrence::Step { step, item, .. } => (u32::from(step), item),
            _ => (0, None),
        };
        let mut views = Self::of_list(node, key, attempt.number, &attempt.artifacts);
        let matrix = row.matrix_text().filter(|_| !views.is_empty()).map(Arc::from);
        for view in &mut views {
            view.is_latest = attempt.number == row.attempt;
            view.step = row.step_path().step;
            view.item = item;
            view.matrix.clone_from(&matrix);
            view.cursor[..2].copy_from_slice(&[position, item.unwrap_or(0)]);
        }
        views
    }

    /// As [`Self::of_attempt`], at the member's place.
    pub(super) fn of_member(member: &Member, attempt: &AttemptRow) -> Vec<Self> {
        let mut views = Self::of_attempt(&member.row, attempt);
        for view in &mut views {
            view.step.clone_from(&member.path.step);
            view.item = member.path.item;
            view.matrix.clone_from(&member.matrix);
        }
        views
    }

    /// The artifacts of an attempt that may not be in the history yet, from its complete list.
    #[must_use]
    pub(crate) fn of_list(node: NodeId, key: ArtifactKey, attempt: u32, artifacts: &[Artifact]) -> Vec<Self> {
        let node = artifacts.first().and_then(|first| first.stored_on).unwrap_or(node);
        let mut end = 0_u64;
        let view = |(index, artifact): (u32, &Artifact)| {
            let offset = end;
            end = end.saturating_add(artifact.bytes);
            let cursor = [0, 0, attempt, index];
            Self {
                artifact: artifact.clone(),
                attempt,
                is_latest: true,
                step: None,
                item: None,
                matrix: None,
                node,
                key,
                expires_at: None,
                offset,
                cursor,
            }
        };
        (0..).zip(artifacts).map(view).collect()
    }

    /// Its path among the artifacts of a workflow: `STEP/PATH`, or `STEP/ITEM/PATH` in a matrix.
    #[must_use]
    pub fn path_in_run(&self) -> String {
        let path = &self.artifact.path;
        match (&self.step, self.item) {
            (Some(step), Some(item)) => format!("{step}/{item}/{path}"),
            (Some(step), None) => format!("{step}/{path}"),
            (None, _) => path.to_string(),
        }
    }

    /// The reads that cover the file.
    fn ranges(&self) -> impl Iterator<Item = ArtifactRange> + use<> {
        let Self { node, key, mut offset, .. } = *self;
        let end = offset.saturating_add(self.artifact.bytes);
        let chunk = u64::from(ARTIFACT_CHUNK_BYTES);
        std::iter::from_fn(move || {
            let bytes =
                u32::try_from((end - offset).min(chunk - offset % chunk)).ok().filter(|bytes| *bytes > 0)?;
            let range = ArtifactRange { node, key, offset, bytes };
            offset += u64::from(bytes);
            Some(range)
        })
    }

    /// Nothing is read until the stream is polled.
    fn content<F>(&self, read_range: impl Fn(ArtifactRange) -> F + Send + 'static) -> ArtifactContent
    where
        F: Future<Output = Result<Vec<u8>, ArtifactReadError>> + Send + 'static,
    {
        let Artifact { bytes, sha256, .. } = self.artifact;
        let node = self.node;
        let mut digest = Sha256::new();
        let mut received = 0;
        let mut verified = move |(range, chunk): (ArtifactRange, Vec<u8>)| {
            digest.update(&chunk);
            received += u64::from(range.bytes);
            if received == bytes && Hash(digest.finalize_reset().into()) != sha256 {
                let detail = format!("its copy on node {node} does not match the digest in the log");
                return Err(ArtifactReadError::Failed(detail));
            }
            Ok(Bytes::from(chunk))
        };
        let read = move |range| {
            let reading = read_range(range);
            async move { Ok((range, reading.await?)) }
        };
        let chunks = stream::iter(self.ranges()).map(read).buffered(CHUNKS_IN_FLIGHT);
        chunks.map(move |chunk: Result<_, ArtifactReadError>| chunk.and_then(&mut verified)).boxed()
    }

    fn unavailable(&self, error: ArtifactReadError) -> ServiceError {
        match error {
            ArtifactReadError::Gone(_) => ServiceError::NoSuchArtifact {
                reason: format!("the artifact `{}` is unavailable: {error}", shown(&self.artifact.path)),
            },
            ArtifactReadError::Unreachable(_) => HistoryError::Elsewhere.into(),
            ArtifactReadError::Failed(detail) => {
                tracing::error!(execution = %self.key.execution, %detail, "cannot read an artifact");
                ServiceError::DamagedArtifact { path: Arc::from(&*self.artifact.path), node: self.node }
            }
        }
    }
}

impl<'a> ExecutionService<'a> {
    /// Lists the artifacts of an execution. Those of a workflow's execution are those of its steps, and of the
    /// called tasks that the caller may read.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn artifacts(
        self,
        caller: &Caller,
        id: ExecutionId,
        query: ArtifactQuery,
    ) -> Result<ArtifactPage, ServiceError> {
        let row = self.execution(caller, id).await?;
        let mut items: Vec<ArtifactView> = Vec::new();
        let mut files_of_call = 0;
        let retention =
            self.attempt_files.copier.retention().map(|node| self.artifact_retention(node.artifacts));

        for member in &self.tree_of(&row, caller).await?.members {
            if !member.is_called {
                files_of_call = 0;
            }
            for attempt in
                member.row.attempts.iter().filter(|it| query.attempt.is_none_or(|only| only == it.number))
            {
                for mut view in ArtifactView::of_member(member, attempt) {
                    if member.is_called {
                        view.cursor = [member.origin[0], member.origin[1], 0, files_of_call];
                        files_of_call += 1;
                    }
                    if Some(view.cursor) <= query.after {
                        continue;
                    }
                    if items.len() == query.limit {
                        return Ok(ArtifactPage { next: items.last().map(|last| last.cursor), items });
                    }
                    let keep = retention.as_ref().map(|it| it.of_execution(&member.row)).transpose()?;
                    view.expires_at = attempt.finished_at.zip(keep).map(|(at, keep)| at.plus(keep));
                    items.push(view);
                }
            }
        }
        Ok(ArtifactPage { items, next: None })
    }

    /// Opens an artifact of an execution: that of the given attempt, or else of the latest that kept the path.
    /// The first chunk is read already, so a file that is unavailable is an error here.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn open_artifact(
        self,
        caller: &Caller,
        id: ExecutionId,
        attempt: Option<u32>,
        path: &str,
    ) -> Result<(ArtifactView, ArtifactContent), ServiceError> {
        let mut row = self.execution(caller, id).await?;
        // A plain task with a workspace runs as a workflow, in which one step has its files.
        if row.workflow.is_some() {
            let steps = self.workflow_service().read_step_rows(row.tenant, id).await?;
            row = steps.iter().find(|step| step.step_path().step.is_none()).cloned().unwrap_or(row);
        }

        let attempts = row.attempts.iter().rev().filter(|one| attempt.is_none_or(|only| only == one.number));
        let mut views = attempts.flat_map(|attempt| ArtifactView::of_attempt(&row, attempt));
        let Some(view) = views.find(|view| *view.artifact.path == *path) else {
            let reason = format!(
                "there is no artifact `{}`; the list of artifacts gives the execution and attempt of each",
                shown(path)
            );
            return Err(ServiceError::NoSuchArtifact { reason });
        };
        let mut content = self.artifact_content(&view);
        let first = content.try_next().await.map_err(|error| view.unavailable(error))?;
        self.note_execution_read(caller, &row, true);
        Ok((view, stream::iter(first.map(Ok)).chain(content).boxed()))
    }

    /// Streams an artifact from the node that has it. The caller checks permissions.
    pub(crate) fn artifact_content(self, view: &ArtifactView) -> ArtifactContent {
        let service = self.0.clone();
        view.content(move |range| {
            let service = service.clone();
            async move { service.attempt_file_service().read_artifacts(range).await }
        })
    }

    /// As [`Self::artifact_content`], but waits for a node that is unreachable. Every worker and host gets its inputs this way.
    pub(super) fn input_content(self, view: &ArtifactView) -> ArtifactContent {
        let service = self.0.clone();
        view.content(move |range| {
            let service = service.clone();
            async move {
                let now = || service.clock().monotonic();
                read_with_retries(|| service.attempt_file_service().read_artifacts(range), now).await
            }
        })
    }

    /// Reads a whole artifact into memory. The caller checks permissions and the size.
    ///
    /// # Errors
    /// [`ArtifactReadError`].
    #[boxed('a)]
    pub async fn artifact_bytes(self, view: &ArtifactView) -> Result<Vec<u8>, ArtifactReadError> {
        let chunks: Vec<Bytes> = self.artifact_content(view).try_collect().await?;
        Ok(chunks.concat())
    }
}

async fn read_with_retries<F: Future<Output = Result<Vec<u8>, ArtifactReadError>>>(
    read: impl Fn() -> F,
    now: impl Fn() -> Duration,
) -> Result<Vec<u8>, ArtifactReadError> {
    let deadline = now() + UNREACHABLE_TIMEOUT;
    retry_input(read, |error| matches!(error, ArtifactReadError::Unreachable(_)) && now() < deadline).await
}

#[cfg(test)]
mod tests {
    use escapement_base::identifier::{TaskId, TenantId};
    use futures::future::{Ready, ready};

    use super::*;

    /// Reads the stored bytes of one attempt.
    fn reader(stored: Vec<u8>) -> impl Fn(ArtifactRange) -> Ready<Result<Vec<u8>, ArtifactReadError>> {
        move |range| {
            let chunk = u64::from(ARTIFACT_CHUNK_BYTES);
            assert!(range.offset % chunk + u64::from(range.bytes) <= chunk, "{range:?}");
            let from = usize::try_from(range.offset).expect("small");
            ready(Ok(stored[from..from + range.bytes as usize].to_vec()))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_input_is_read_again_only_while_its_node_may_return() {
        let [unreachable, gone] =
            [ArtifactReadError::Unreachable, ArtifactReadError::Gone].map(|it| it(NodeId(2)));
        for (error, failures, expected) in [
            (&unreachable, 6, Ok(vec![7])),
            (&unreachable, 60, Err(unreachable.clone())),
            (&gone, 1, Err(gone.clone())),
        ] {
            // Each read takes a second.
            let reads = std::cell::Cell::new(0);
            let read = || {
                ready(if reads.replace(reads.get() + 1) < failures {
                    Err(error.clone())
                } else {
                    Ok(vec![7])
                })
            };
            assert_eq!(read_with_retries(read, || Duration::from_secs(reads.get())).await, expected);
        }
    }

    #[tokio::test]
    async fn the_last_chunk_is_withheld_unless_the_file_matches_its_digest() {
        let files = [b"first".to_vec(), Vec::new(), vec![7; 600_000]];
        let list = files.each_ref().map(|file| Artifact::new("file", file.len() as u64, Hash::of(file)));
        let key = ArtifactKey { tenant: TenantId(0), task: TaskId(1), execution: ExecutionId(2), token: 3 };
        let views = ArtifactView::of_list(NodeId(1), key, 1, &list);
        let mut stored = files.concat();
        for (view, file) in views.iter().zip(&files) {
            let chunks: Vec<Bytes> =
                view.content(reader(stored.clone())).try_collect().await.expect("intact");
            assert!(chunks.concat() == *file);
        }
        stored[100] = 0;
        let chunks: Vec<_> = views[2].content(reader(stored)).collect().await;
        assert!(matches!(&chunks[..], [Ok(_), Ok(_), Err(error)] if error.to_string().contains("digest")));
        let error = views[2].unavailable(ArtifactReadError::Failed("bad checksum".into())).to_string();
        assert!(error.starts_with("the artifact `file` is damaged or missing on node 1"), "{error}");
    }
}
