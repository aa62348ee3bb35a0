//! How long artifacts are kept. Their removal, their second copies and their list all ask here.

use std::collections::BTreeMap;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::timestamp::Span;
use parking_lot::Mutex;

use super::ExecutionService;
use crate::context::read_models::{ExecutionRow, HistoryError, ReadModels};

/// The periods for one pass over many artifacts. Each task is looked up once.
pub struct ArtifactRetention {
    read_models: ReadModels,
    /// `execution.keep_artifacts`.
    default: Span,
    known: Mutex<BTreeMap<(TenantId, TaskId), Span>>,
}

impl std::fmt::Debug for ArtifactRetention {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("ArtifactRetention").field("default", &self.default).finish_non_exhaustive()
    }
}

impl ExecutionService<'_> {
    /// The periods of artifacts, on a node that keeps them for `default`.
    #[must_use]
    pub fn artifact_retention(self, default: Span) -> ArtifactRetention {
        ArtifactRetention { read_models: self.deps.read_models.clone(), default, known: Mutex::default() }
    }
}

impl ArtifactRetention {
    /// The task's `keep_artifacts`, or else its `keep_executions`, or else the node's setting.
    ///
    /// # Errors
    /// [`HistoryError`].
    pub fn of_task(&self, tenant: TenantId, task: TaskId) -> Result<Span, HistoryError> {
        if let Some(keep) = self.known.lock().get(&(tenant, task)) {
            return Ok(*keep);
        }
        let definition = self.read_models.last_definition(tenant, task)?;
        let own = definition.and_then(|it| it.keep_artifacts.or(it.keep_executions));
        Ok(*self.known.lock().entry((tenant, task)).or_insert(own.unwrap_or(self.default)))
    }

    /// The period of an execution's task. That of a calling run applies if it is longer, because the run lists the files of
    /// its calls, and its retry needs them.
    ///
    /// # Errors
    /// [`HistoryError`].
    pub fn of_execution(&self, row: &ExecutionRow) -> Result<Span, HistoryError> {
        let find = |id| self.read_models.execution(row.tenant, id);
        let own = self.of_task(row.tenant, row.task)?;
        let run = find(row.outermost_run(find)?)?;
        // The run of a chained task is that of its first task, which does not call it.
        match run.filter(|run| run.workflow.is_some() && (row.id.is_step() || row.calling_run().is_some())) {
            Some(run) => Ok(own.max(self.of_task(run.tenant, run.task)?)),
            None => Ok(own),
        }
    }
}
