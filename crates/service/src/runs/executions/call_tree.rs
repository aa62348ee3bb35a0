//! Follows the calls of steps through the history, to find their artifacts and test results.
//!
//! Invariant: a tree has either all calls that its reader may see, or none. A step after an approval has all ancestors of
//! that approval, so it never gets a call's files that the limit kept out of the approval's digest.

use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::workflows::approval::{CALL_TREE_ENTRIES_MAX, StepPath};

use super::ExecutionService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;

/// An execution, with its place in the run from which the calls were followed.
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) row: Arc<ExecutionRow>,
    pub(crate) path: StepPath,
    /// The values of the item in `path`.
    pub(crate) matrix: Option<Arc<str>>,
    /// The positions of the run's own step and item that led to it.
    pub(crate) origin: [u32; 2],
    pub(crate) is_called: bool,
}

/// Executions, each followed by those that it has called and their steps.
pub(crate) struct CallTree {
    pub(crate) members: Vec<Member>,
    /// Whether the calls are left out, because they exceed [`CALL_TREE_ENTRIES_MAX`].
    pub(crate) is_cut: bool,
}

impl Member {
    pub(crate) fn of(row: &Arc<ExecutionRow>) -> Self {
        let origin = match row.occurrence {
            Occurrence::Step { step, item, .. } => [step.into(), item.unwrap_or(0)],
            _ => [0, 0],
        };
        let matrix = row.matrix_text().map(Arc::from);
        Self { row: row.clone(), path: row.step_path(), matrix, origin, is_called: false }
    }

    /// The execution that this step has called, or one of its steps.
    fn called(&self, row: &Arc<ExecutionRow>) -> Self {
        let inner = Self::of(row);
        let matrix = if inner.path.step.is_some() { inner.matrix } else { self.matrix.clone() };
        Self {
            row: inner.row,
            path: self.path.join(&inner.path),
            matrix,
            origin: self.origin,
            is_called: true,
        }
    }
}

impl<'a> ExecutionService<'a> {
    /// The steps of a run whose positions `is_wanted` accepts, with their calls. Without a reader, no task is hidden.
    #[boxed('a)]
    pub(crate) async fn tree_of_steps(
        self,
        tenant: TenantId,
        run: ExecutionId,
        is_wanted: &(dyn Fn(usize) -> bool + Sync),
        reader: Option<&Caller>,
    ) -> Result<CallTree, ServiceError> {
        let mut roots = Vec::new();
        for row in &self.workflow_service().read_step_rows(tenant, run).await? {
            if matches!(row.occurrence, Occurrence::Step { step, .. } if is_wanted(step.into())) {
                roots.push(Member::of(row));
            }
        }
        self.follow_calls(tenant, roots, reader).await
    }

    /// The steps of a run, or else the execution itself, with their calls.
    #[boxed('a)]
    pub(crate) async fn tree_of(
        self,
        row: &Arc<ExecutionRow>,
        reader: &Caller,
    ) -> Result<CallTree, ServiceError> {
        if row.workflow.is_some() {
            return self.tree_of_steps(row.tenant, row.id, &|_| true, Some(reader)).await;
        }

        let mut root = Member::of(row);
        // Clients expect the paths of a step's files without that step.
        if row.callee().is_some() {
            root.path = StepPath::default();
            root.matrix = None;
        }
        self.follow_calls(row.tenant, vec![root], Some(reader)).await
    }

    async fn follow_calls(
        self,
        tenant: TenantId,
        roots: Vec<Member>,
        reader: Option<&Caller>,
    ) -> Result<CallTree, ServiceError> {
        if roots.iter().all(|it| it.row.callee().is_none()) {
            return Ok(CallTree { members: roots, is_cut: false });
        }

        let name = self.deps.replica.read(|state| state.tenant_name(tenant).cloned()).unwrap_or_default();
        let reader = reader.cloned();
        self.offload(&name, move |it| it.execution_service().read_calls(roots, reader.as_ref())).await
    }

    fn read_calls(self, roots: Vec<Member>, reader: Option<&Caller>) -> Result<CallTree, ServiceError> {
        let mut members = Vec::new();
        let mut entries = 0;
        let mut pending = roots.clone();
        pending.reverse();

        while let Some(member) = pending.pop() {
            if let Some(id) = member.row.callee()
                && let Some(callee) = self.deps.read_models.execution(member.row.tenant, id)?
                && reader.is_none_or(|reader| self.reaches_task(reader, callee.task))
            {
                let mut rows = self.workflow_service().step_rows(callee.tenant, id)?;
                rows.push(callee);
                while let Some(row) = rows.pop() {
                    entries += 1 + row.attempts.iter().map(|attempt| attempt.artifacts.len()).sum::<usize>();
                    if entries > CALL_TREE_ENTRIES_MAX {
                        return Ok(CallTree { members: roots, is_cut: true });
                    }
                    pending.push(member.called(&row));
                }
            }
            members.push(member);
        }
        Ok(CallTree { members, is_cut: false })
    }
}
