//! Copies of the results of runs that are not yet in the history, so that the loss of the node with a file loses none.
//!
//! Every node fetches the results that other nodes have stored, and holds them in memory until their run is recorded. It
//! fetches them again after a restart.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::sync::Arc;

use escapement_actors::ports::ArtifactReadError;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_boxed::boxed;
use flate2::Compression;
use flate2::read::DeflateDecoder;
use flate2::write::DeflateEncoder;
use parking_lot::Mutex;

use super::TestResultService;
use super::loading::{Budget, ResultFile, files_of};
use crate::context::error::ServiceError;

/// Compressed bytes of one tenant's copies, which is about two million cases, and of all copies.
const TENANT_BYTES_MAX: usize = 32 << 20;
const BYTES_MAX: usize = 256 << 20;

/// A run of a task.
pub(super) type RunKey = (TenantId, TaskId, ExecutionId);

#[derive(Default)]
struct RunCopies {
    /// By execution and attempt.
    files: BTreeMap<(ExecutionId, u32), Arc<[u8]>>,
    bytes: usize,
}

/// The copies of one node.
#[derive(Default)]
pub(crate) struct ResultCopies(Mutex<BTreeMap<RunKey, RunCopies>>);

impl ResultCopies {
    fn compressed(&self, file: &ResultFile) -> Option<Arc<[u8]>> {
        self.0.lock().get(&file.run)?.files.get(&file.attempt()).cloned()
    }

    /// Returns whether there was room.
    fn insert(&self, file: &ResultFile, content: Vec<u8>) -> bool {
        let mut runs = self.0.lock();
        let of_tenant: usize =
            runs.iter().filter(|(key, _)| key.0 == file.run.0).map(|(_, it)| it.bytes).sum();
        let total: usize = runs.values().map(|it| it.bytes).sum();
        let has_room = of_tenant + content.len() <= TENANT_BYTES_MAX && total + content.len() <= BYTES_MAX;
        if has_room {
            let run = runs.entry(file.run).or_default();
            run.bytes += content.len();
            run.files.insert(file.attempt(), content.into());
        }
        has_room
    }
}

impl<'a> TestResultService<'a> {
    pub(super) async fn copy_of(self, tenant: &str, file: &ResultFile) -> Option<Vec<u8>> {
        let compressed = self.result_copies.compressed(file)?;
        let inflate = move |_: &crate::Service| {
            let mut content = Vec::new();
            DeflateDecoder::new(&*compressed).read_to_end(&mut content).ok().map(|_| content)
        };
        self.offload(tenant, inflate).await
    }

    /// Copies the results of an execution, or of all steps of a run. Returns false if a node did not respond.
    #[boxed('a)]
    pub(super) async fn copy_results(self, tenant: TenantId, id: ExecutionId) -> Result<bool, ServiceError> {
        self.await_applied_history().await?;
        let Some(row) = self.deps.read_models.execution(tenant, id)? else { return Ok(true) };
        let name = self.deps.replica.read(|state| state.tenant_name(tenant).cloned()).unwrap_or_default();
        let groups =
            self.groups_of(&name, &row, &mut Budget::for_recording(self.clock().monotonic())).await?;
        for file in files_of(&row, &groups) {
            let is_local = self.stores().is_ok_and(|own| own.node == file.view.node);
            if is_local || self.result_copies.compressed(&file).is_some() || !self.is_unrecorded(file.run) {
                continue;
            }
            let content = match self.read(&name, &file).await {
                Ok(content) => content,
                Err(ArtifactReadError::Unreachable(_)) => return Ok(false),
                Err(_) => continue,
            };
            let deflate = move |_: &crate::Service| {
                let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
                // Writing to memory cannot fail.
                encoder.write_all(&content).and_then(|()| encoder.finish()).unwrap_or_default()
            };
            if !self.result_copies.insert(&file, self.offload(&name, deflate).await) {
                tracing::warn!(execution = %id, "no room for a copy of test results; only their node has them");
                break;
            }
            tracing::debug!(execution = %id, "copied test results");
        }
        Ok(true)
    }

    pub(super) fn is_unrecorded(self, (tenant, task, run): RunKey) -> bool {
        self.deps.replica.read(|state| {
            let head = state.task(tenant, task).and_then(|task| task.activity.tests.as_deref());
            head.is_some_and(|head| head.unrecorded.contains_key(&run))
        })
    }

    pub(super) fn drop_copies_of_recorded_runs(self) {
        self.result_copies.0.lock().retain(|run, _| self.is_unrecorded(*run));
    }
}
