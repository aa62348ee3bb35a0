//! The files of parameters: stores an upload on a majority of the nodes, and finds those that are still needed.
//!
//! An upload is stored like the artifacts of an attempt, and only the values of executions refer to it (decision 41).

use std::collections::{BTreeMap, BTreeSet};

use escapement_actors::concurrency::join_few;
use escapement_actors::ports::{ArtifactKey, ArtifactWriter};
use escapement_base::identifier::{ExecutionId, NodeId, TaskId, TenantId};
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::messages::record::Hash;
use escapement_domain::starts::{NewJob, StartSource};
use escapement_domain::tasks::parameter_kinds::{FILE_BYTES_MAX, ParameterKind, Upload};
use escapement_domain::tasks::parameters::{Parameter, by_name};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::Task;
use escapement_formats::json::ValidationError;
use sha2::{Digest as _, Sha256};

use super::TaskService;
use crate::context::caller::{Caller, fingerprint};
use crate::context::error::ServiceError;
use crate::context::ports::{FileCopy, StoredFile};
use crate::context::read_models::{ExecutionQuery, ExecutionRow};
use crate::context::reservations::{ReservedSpace, UploadSize};

/// How long after its upload a file can be given to a start.
const UPLOAD_VALIDITY: Span = Span::hours(12);
/// How long a file is kept that no execution has. The margin covers clocks that differ, and nodes that lag.
pub const UNUSED_UPLOAD_RETENTION: Span = Span::hours(24);
/// Executions per read.
const PAGE_ROWS: usize = 1_000;
/// The bits of an id that follow its time.
const RANDOM_ID_BITS: u32 = 80;
/// The last of those bits, which tie an upload to its user.
const USER_ID_BITS: u32 = 48;

/// The first bits of a hash of a user and a number.
fn hash_bits(subject: &str, number: u128, bits: u32) -> u128 {
    let digest = fingerprint(subject, &[&number.to_string()]);
    u128::from_be_bytes(digest.first_chunk().copied().unwrap_or_default()) >> (u128::BITS - bits)
}

/// An id that begins with `serial` and belongs to a user. It names the stored file, so nobody can alter it to claim that.
fn id_of_user(serial: u128, subject: &str) -> ExecutionId {
    ExecutionId((serial << USER_ID_BITS) | hash_bits(subject, serial, USER_ID_BITS))
}

fn new_upload_id(fresh: u128, subject: &str) -> ExecutionId {
    let bits = RANDOM_ID_BITS - USER_ID_BITS;
    id_of_user(((fresh >> RANDOM_ID_BITS) << bits) | hash_bits(subject, fresh, bits), subject)
}

fn is_uploaded_by(upload: Upload, subject: &str) -> bool {
    id_of_user(upload.id.0 >> USER_ID_BITS, subject) == upload.id
}

/// Where an upload is stored.
pub(crate) fn upload_key(tenant: TenantId, upload: Upload) -> ArtifactKey {
    ArtifactKey { tenant, task: upload.task, execution: upload.id, token: upload.token() }
}

/// The uploads among some values.
pub(crate) fn uploads_in(values: Option<&Sealed>) -> Vec<Upload> {
    values.and_then(Sealed::text).map(Upload::all_in).unwrap_or_default()
}

/// The uploads that were given to an execution itself.
pub(crate) fn uploads_of(row: &ExecutionRow) -> impl Iterator<Item = Upload> {
    let values = row.binding.as_ref().and_then(|binding| binding.parameters.as_ref());
    uploads_in(values).into_iter().filter(|upload| upload.task == row.task)
}

fn invalid(pointer: String, detail: String) -> ServiceError {
    ServiceError::Invalid { faults: vec![ValidationError { pointer, detail }] }
}

fn unstored(reason: impl std::fmt::Display) -> ServiceError {
    ServiceError::Unprepared { reason: format!("cannot store the file: {reason}") }
}

/// Why a file is refused for its size.
#[must_use]
pub fn file_too_large() -> String {
    format!(
        "a file may have at most {} MiB; pass a URL, and let the script fetch the file",
        FILE_BYTES_MAX >> 20
    )
}

/// A file on its way to this node's disk. If it is dropped, nothing is kept and its quota is free again.
pub struct IncomingFile {
    tenant: TenantId,
    /// It has the size that was reserved, and no digest yet.
    announced: Upload,
    bytes: u64,
    digest: Sha256,
    /// Dropped before `space`, so that the quota covers the file for as long as it exists.
    writer: Box<dyn ArtifactWriter>,
    space: ReservedSpace,
}

impl IncomingFile {
    /// Appends content.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if the file outgrows its limit, [`ServiceError::StorageQuota`] if it outgrows the
    /// quota, and [`ServiceError::Unprepared`] if the disk fails.
    #[boxed]
    pub async fn write(&mut self, content: &[u8]) -> Result<(), ServiceError> {
        self.bytes += content.len() as u64;
        if self.bytes > FILE_BYTES_MAX as u64 {
            return Err(invalid(String::new(), file_too_large()));
        }
        if self.bytes > self.space.bytes() {
            return Err(self.space.refusal());
        }
        self.digest.update(content);
        self.writer.write(content.to_vec()).await.map_err(unstored)
    }

    /// Notes that all content has arrived, which frees the quota that the file does not need.
    pub fn end(&mut self) {
        self.space.shrink_to(self.bytes);
    }
}

impl<'a> TaskService<'a> {
    /// Reserves the quota for a file that a start of this task can later give to a parameter.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if the task takes no file, or the file is too large, and
    /// [`ServiceError::StorageQuota`] if it does not fit into the quota.
    #[boxed('a)]
    pub async fn begin_upload(
        self,
        caller: &Caller,
        id: TaskId,
        size: UploadSize,
    ) -> Result<IncomingFile, ServiceError> {
        self.barrier().await?;
        let task = self.require_task(caller, id).await?;
        caller.may_start(StartSource::Manual, &task)?;
        if ParameterKind::File.names(&task.definition.open_definition()?.parameters).next().is_none() {
            return Err(invalid(String::new(), "the task has no parameter of `type: file`".into()));
        }
        let size = match size {
            UploadSize::Exactly(bytes) if bytes > FILE_BYTES_MAX as u64 => {
                return Err(invalid(String::new(), file_too_large()));
            }
            UploadSize::Exactly(_) => size,
            UploadSize::AtMost(bytes) => UploadSize::AtMost(bytes.min(FILE_BYTES_MAX as u64)),
        };
        let stores = self.stores()?;
        let store = stores.artifacts.as_ref().ok_or_else(|| unstored("this node stores no artifacts"))?;

        let upload_id = new_upload_id(self.fresh_command().0, &caller.principal.subject);
        let space = self.reserve(task.tenant, upload_id, size).await?;
        let announced = Upload { task: id, id: upload_id, bytes: space.bytes(), sha256: Hash::default() };
        let writer = store.create(upload_key(task.tenant, announced));
        Ok(IncomingFile { tenant: task.tenant, announced, bytes: 0, digest: Sha256::new(), writer, space })
    }

    /// Keeps a file that has arrived completely.
    ///
    /// # Errors
    /// [`ServiceError::Unprepared`] unless a majority of the nodes has stored it.
    #[boxed('a)]
    pub async fn finish_upload(self, mut file: IncomingFile) -> Result<Upload, ServiceError> {
        file.end();
        // The reservation lasts until the other nodes count the file themselves.
        let IncomingFile { tenant, announced, bytes, digest, writer, space: _reserved } = file;
        let upload = Upload { bytes, sha256: Hash(digest.finalize().into()), ..announced };
        if bytes == 0 {
            return Ok(upload);
        }

        let key = upload_key(tenant, upload);
        let stored = if bytes == announced.bytes { writer.finish() } else { writer.finish_as(key) };
        stored.await.map_err(unstored)?;
        self.replicate(key, bytes, &[self.stores()?.node]).await?;
        Ok(upload)
    }

    /// Has every other member fetch a file, so that each can count the quota. A majority must succeed.
    async fn replicate(self, key: ArtifactKey, bytes: u64, holders: &[NodeId]) -> Result<(), ServiceError> {
        let members = self.deps.outputs.nodes();
        let file = StoredFile::Artifacts(key, bytes);
        let fetch = async |node: NodeId| {
            let outputs = &self.deps.outputs;
            // A fetch would wait much longer for a node that is down.
            outputs.extents(node, Vec::new(), false).await.ok_or(format!("node {node} does not respond"))?;
            let copy = FileCopy { key, source: holders[0], from: file, to: file };
            outputs.fetch(node, vec![copy]).await.map_err(|reason| format!("node {node}: {reason}"))?;
            // A fetch passes over a file that it cannot read.
            if self.has_file(node, file).await {
                Ok(())
            } else {
                Err(format!("node {node} could not read it"))
            }
        };

        let others = members.iter().copied().filter(|node| !holders.contains(node));
        let failures = Vec::from_iter(join_few(others.map(fetch)).await.into_iter().filter_map(Result::err));
        if failures.is_empty() || 2 * failures.len() < members.len() {
            return Ok(());
        }
        Err(unstored(format!("a majority of the nodes must have it, but {}", failures.join(", and "))))
    }

    async fn has_file(self, node: NodeId, file: StoredFile) -> bool {
        self.deps.outputs.extents(node, vec![file], false).await.is_some_and(|it| it.first() > Some(&0))
    }

    /// Checks that the files of new jobs were uploaded by the caller for their task, and that a majority has each.
    pub(super) async fn check_files(
        self,
        caller: &Caller,
        task: &Task,
        declared: &BTreeMap<String, Parameter>,
        jobs: &[NewJob],
    ) -> Result<(), ServiceError> {
        let names = Vec::from_iter(ParameterKind::File.names(declared));
        let mut checked = BTreeSet::new();
        for job in jobs.iter().filter(|_| !names.is_empty()) {
            let values = by_name(job.parameters.as_ref());
            for name in &names {
                let refusal = |detail: &str| invalid(format!("/parameters/{name}"), detail.into());
                let upload = values.get(*name).and_then(Upload::of).filter(|upload| upload.task == task.id);
                let upload =
                    upload.ok_or_else(|| refusal("expected the response to an upload for this task"))?;
                // Every reader of an execution sees the reference.
                if !is_uploaded_by(upload, &caller.principal.subject) {
                    return Err(refusal(
                        "only the user who uploaded a file can start a run with it; upload the file yourself",
                    ));
                }
                let key = upload_key(task.tenant, upload);
                if upload.bytes == 0 || !checked.insert(key) {
                    continue;
                }

                let mut holders = Vec::new();
                let members = self.deps.outputs.nodes();
                let file = StoredFile::Artifacts(key, upload.bytes);
                let found = join_few(members.iter().map(|node| self.has_file(*node, file))).await;
                holders
                    .extend(members.iter().zip(found).filter(|(_, has_it)| *has_it).map(|(node, _)| *node));

                let age = u128::from(self.unix_millis()).saturating_sub(upload.id.0 >> RANDOM_ID_BITS);
                if holders.is_empty() || age > u128::from(UPLOAD_VALIDITY.0) {
                    return Err(refusal(&format!(
                        "this upload is unknown or older than {UPLOAD_VALIDITY}; upload the file again"
                    )));
                }
                if 2 * holders.len() <= members.len() {
                    self.replicate(key, upload.bytes, &holders).await?;
                }
            }
        }
        Ok(())
    }

    /// The uploads that the executions of a task have, by id. `None` while this node cannot tell.
    #[must_use]
    pub fn uploads_in_use(self, tenant: TenantId, task: TaskId) -> Option<BTreeMap<ExecutionId, Upload>> {
        let mut query = ExecutionQuery { task: Some(task), ..ExecutionQuery::newest(PAGE_ROWS) };
        let mut found = BTreeMap::new();
        while self.deps.read_models.complete() {
            let page = self.deps.read_models.executions(tenant, &query).ok()?;
            found.extend(page.items.iter().flat_map(|row| uploads_of(row)).map(|upload| (upload.id, upload)));
            let Some(next) = page.next else { return Some(found) };
            query.before = Some(next);
        }
        None
    }
}
