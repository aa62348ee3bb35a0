//! The files of parameters: stores an upload on a majority of the nodes, and finds those that are still needed.
//!
//! An upload is stored like the artifacts of an attempt, and only the values of executions refer to it (decision 41).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use escapement_actors::ports::{ARTIFACT_CHUNK_BYTES, ArtifactKey};
use escapement_boxed::boxed;
use escapement_domain::identifier::{ExecutionId, NodeId, TaskId, TenantId};
use escapement_domain::record::Hash;
use escapement_domain::start::{NewJob, Way};
use escapement_domain::task::parameter_kinds::{FILE_BYTES_MAX, ParameterKind, Upload};
use escapement_domain::task::parameters::{Parameter, by_name};
use escapement_domain::task::sealed::Sealed;
use escapement_domain::task::state::Task;
use escapement_domain::timestamp::Span;
use escapement_formats::json::ValidationError;
use futures::future::join_all;

use super::TaskService;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::read_models::{ExecutionQuery, ExecutionRow};
use crate::shards::{FileCopy, StoredFile};

/// How long after its upload a file can be given to a start.
const UPLOAD_VALIDITY: Span = Span::hours(12);
/// How long a file is kept that no execution has. The margin covers clocks that differ, and nodes that lag.
pub const UNUSED_UPLOAD_RETENTION: Span = Span::hours(24);
/// Executions per read.
const PAGE_ROWS: usize = 1_000;
/// The bits of an id that follow its time.
const RANDOM_ID_BITS: u32 = 80;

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

impl<'a> TaskService<'a> {
    /// Stores a file that a start of this task can then give to a parameter.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if the task takes no file or the file is too large, and [`ServiceError::Unprepared`]
    /// unless a majority of the nodes has stored it.
    #[doc(hidden)]
    #[boxed('a)]
    pub async fn upload_file(
        self,
        caller: &Caller,
        id: TaskId,
        content: Bytes,
    ) -> Result<Upload, ServiceError> {
        self.barrier().await?;
        let task = self.require_task(caller, id).await?;
        caller.may_start(Way::Manual, &task)?;
        if ParameterKind::File.names(&task.definition.open_definition()?.parameters).next().is_none() {
            return Err(invalid(String::new(), "the task has no parameter of `type: file`".into()));
        }
        if content.len() > FILE_BYTES_MAX {
            return Err(invalid(
                String::new(),
                format!("a file may have at most {} MiB", FILE_BYTES_MAX >> 20),
            ));
        }
        let bytes = content.len() as u64;
        self.limit_service().check_stored_bytes(caller, bytes, self.uploaded_bytes(task.tenant).await?)?;

        let hashed = content.clone();
        let sha256 = self.offload(caller.tenant(), move |_| Hash::of(&hashed)).await;
        let upload = Upload { task: id, id: ExecutionId(self.fresh_command().0), bytes, sha256 };
        if content.is_empty() {
            return Ok(upload);
        }

        let stores = self.gateway.dependencies()?;
        let store = stores.artifacts.as_ref().ok_or_else(|| unstored("this node stores no artifacts"))?;
        let key = upload_key(task.tenant, upload);
        let mut writer = store.create(key);
        for chunk in content.chunks(ARTIFACT_CHUNK_BYTES as usize) {
            writer.write(chunk.to_vec()).await.map_err(unstored)?;
        }
        writer.finish().await.map_err(unstored)?;
        self.replicate(key, bytes, &[stores.node]).await?;
        Ok(upload)
    }

    async fn uploaded_bytes(self, tenant: TenantId) -> Result<u64, ServiceError> {
        let has_quota = self.deps.machine.read(|replica| replica.quota(tenant).stored_bytes.is_some());
        let Some(store) = self.gateway.dependencies()?.artifacts.as_ref().filter(|_| has_quota) else {
            return Ok(0);
        };
        let keys = store.uploads(tenant).await.map_err(unstored)?;
        Ok(keys.iter().filter_map(|key| Upload::bytes_of_token(key.token)).sum())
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
        let failures = Vec::from_iter(join_all(others.map(fetch)).await.into_iter().filter_map(Result::err));
        if failures.is_empty() || 2 * failures.len() < members.len() {
            return Ok(());
        }
        Err(unstored(format!("a majority of the nodes must have it, but {}", failures.join(", and "))))
    }

    async fn has_file(self, node: NodeId, file: StoredFile) -> bool {
        self.deps.outputs.extents(node, vec![file], false).await.is_some_and(|it| it.first() > Some(&0))
    }

    /// Checks that the files of new jobs were uploaded for their task, and that a majority has each.
    pub(super) async fn check_files(
        self,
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
                let key = upload_key(task.tenant, upload);
                if upload.bytes == 0 || !checked.insert(key) {
                    continue;
                }

                let mut holders = Vec::new();
                let members = self.deps.outputs.nodes();
                let file = StoredFile::Artifacts(key, upload.bytes);
                let found = join_all(members.iter().map(|node| self.has_file(*node, file))).await;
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
    #[doc(hidden)]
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
