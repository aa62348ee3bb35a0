//! The jobs that wait with an older version of their task: counts them, and gives them the current one.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::capability::Capability;
use escapement_domain::codec::Since;
use escapement_domain::command::Request;
use escapement_domain::execution::state::{Execution, Status};
use escapement_domain::extension::RequestExtension;
use escapement_domain::identifier::TaskId;
use escapement_domain::limits::REDEFINED_BYTES_MAX;
use escapement_domain::replica::Replica;
use escapement_domain::start::Way;
use escapement_domain::task::parameters::by_name;
use escapement_domain::task::state::Task;

use super::TaskService;
use super::view::TaskView;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::executions::corrections::misfit;

/// Says that `count` jobs keep an older version; `None` if there are none.
pub(super) fn older_version_warning(count: usize) -> Option<String> {
    let (jobs, them) = if count == 1 { ("job keeps", "it") } else { ("jobs keep", "them") };
    (count > 0).then(|| {
        format!("{count} waiting {jobs} an older version of the task; `task resume --latest` gives {them} the current one, until an attempt begins")
    })
}

impl<'a> TaskService<'a> {
    pub(super) fn older_jobs(self, task: &Task) -> Vec<Arc<Execution>> {
        self.deps.machine.read(|replica| {
            let Some(task) = replica.task(task.tenant, task.id) else { return Vec::new() };
            let open = replica.open_executions_of(task).filter_map(|id| replica.executions().get(id));
            open.filter(|open| replica.keeps_older_version(open, task)).cloned().collect()
        })
    }

    /// Refuses to release the retry of a workflow with an older version. Its kept steps belong to that version.
    fn check_no_older_retry(self, task: &Task) -> Result<(), ServiceError> {
        let found = self.deps.machine.read(|replica| {
            let mut open = replica.open_executions_of(task).filter_map(|id| replica.executions().get(id));
            let is_older_retry = |open: &&Arc<Execution>| {
                open.task_version != task.version
                    && open.status() != Status::Running
                    && replica.workflow_run(open.id).is_some()
            };
            open.find(is_older_retry).map(|open| (open.id, open.task_version))
        });
        let Some((run, version)) = found else { return Ok(()) };
        let reason = format!(
            "the task was not resumed, because the retry of run {run} would still use version {version}. Cancel that run and use `run retry {run} --latest`, or resume without `--latest`"
        );
        Err(ServiceError::Unprepared { reason })
    }

    /// Gives the waiting jobs of a task its current definition, and then resumes it.
    ///
    /// # Errors
    /// [`ServiceError`], before any change, if a job cannot get that definition.
    #[doc(hidden)]
    #[boxed('a)]
    pub async fn resume_with_latest(self, caller: &Caller, id: TaskId) -> Result<TaskView, ServiceError> {
        self.barrier().await?;
        let task = self.require_task(caller, id).await?;
        caller.may_operate_task(&task)?;
        caller.may_start(Way::Manual, &task)?;
        self.require(Capability::RetryRules, "changes of waiting jobs").await?;
        self.check_no_older_retry(&task)?;

        let declared = task.definition.open_definition()?.parameters;
        let own = task.clone();
        let checked = self.offload(caller.tenant(), move |service| {
            let jobs = service.task_service().older_jobs(&own);
            let values =
                |open: &Execution| by_name(open.binding.as_ref().and_then(|it| it.parameters.as_ref()));
            let unfit = jobs.iter().find_map(|open| Some((open.id, misfit(&declared, values(open))?)));
            unfit.map_or(Ok(jobs), Err)
        });
        let jobs = checked.await.map_err(|(job, problem)| ServiceError::Unprepared {
            reason: format!(
                "the task was not resumed, because job {job} cannot use version {}: {problem}. Cancel that job, or resume without `--latest`",
                task.version
            ),
        })?;

        let mut jobs = jobs.into_iter().peekable();
        while let Some(first) = jobs.next() {
            let mut bytes = Replica::redefinition_bytes(&first, &task);
            let mut batch = vec![first.id];
            while let Some(next) =
                jobs.next_if(|next| bytes + Replica::redefinition_bytes(next, &task) <= REDEFINED_BYTES_MAX)
            {
                bytes += Replica::redefinition_bytes(&next, &task);
                batch.push(next.id);
            }
            let request = Request::Extension(RequestExtension::Redefine(id, task.version, batch, Since));
            self.execute_with_key(caller, None, Intent::Shared(request)).await?;
        }
        self.resume_task(caller, id).await
    }
}
