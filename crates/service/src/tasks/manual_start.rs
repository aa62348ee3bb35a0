//! Starts a task manually, singly or in bulk, with values for its parameters and with options.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Accepted;
use escapement_domain::starts::counting::RunKind;
use escapement_domain::starts::rules::backlog::job_occurrence;
use escapement_domain::starts::{StartRequest, StartSource};
use escapement_domain::tasks::parameter_kinds::ParameterKind;
use escapement_domain::tasks::parameters::Parameter;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::Task;
use escapement_domain::workflows::WorkflowRequest;
use escapement_formats::json::{Node, ValidationError};
use escapement_task_files::tasks::ManualStart;

use super::TaskService;
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::offloading::are_slow_values;
use crate::context::read_models::ExecutionRow;
use crate::tasks::ledger::closures::until_unclaimed;

/// The executions of a manual or bulk start.
#[derive(Debug)]
pub struct StartedJobs {
    /// The first of them.
    pub first: Arc<ExecutionRow>,
    /// Their IDs, in the order of the request.
    pub ids: Vec<ExecutionId>,
    /// Whether each was already waiting with its key. Empty for a start without options.
    pub joined: Vec<bool>,
}

/// A single start that is valid.
struct CheckedStart<'c> {
    start: ManualStart,
    /// The caller as the log may record it.
    caller: Cow<'c, Caller>,
    /// Why it must not run, because it would repeat the work of its date.
    repetition: Option<ValidationError>,
}

impl<'a> TaskService<'a> {
    /// Starts a task. `body` is the request, such as `{"parameters": {"database": "crm"}, "key": "crm"}`.
    /// The task's overlap policy decides whether the job starts, waits or is skipped.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if an option is invalid, or a value is missing, unknown or rejected by its schema, and
    /// [`ServiceError::StartSkipped`].
    #[boxed('a)]
    pub async fn start_job(
        self,
        caller: &Caller,
        id: TaskId,
        body: Option<Node<'_>>,
    ) -> Result<StartedJobs, ServiceError> {
        until_unclaimed(|| self.try_start_job(caller, id, body)).await
    }

    async fn try_start_job(
        self,
        caller: &Caller,
        id: TaskId,
        body: Option<Node<'_>>,
    ) -> Result<StartedJobs, ServiceError> {
        let mut checked = self.check_run(caller, id, body).await;
        // This node may not have applied the change that declared a parameter yet.
        if matches!(checked, Err(ServiceError::Invalid { .. }))
            && caller.consistency == Consistency::Linearizable
        {
            self.barrier().await?;
            checked = self.check_run(caller, id, body).await;
        }
        let CheckedStart { start, caller, repetition } = checked?;
        self.submit_start(&caller, id, start, StartSource::Manual, repetition).await
    }

    /// Starts all jobs of a request or none. `body` is such as `{"runs": [{"parameters": {"to": "ann"}}]}`.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if an option or a value is invalid, or if the task does not take jobs.
    #[boxed('a)]
    pub async fn start_jobs(
        self,
        caller: &Caller,
        id: TaskId,
        body: Node<'_>,
    ) -> Result<StartedJobs, ServiceError> {
        self.barrier().await?;
        let task = self.require_task(caller, id).await?;
        caller.may_start(StartSource::Bulk, &task)?;
        if !task.takes_jobs() || task.is_metered() {
            let detail = match task.takes_jobs() {
                true => "the task's definition is too large for a bulk start: start its jobs singly",
                false => "a bulk start needs a task with `overlap: allow` and without steps",
            };
            return Err(ServiceError::invalid("", detail.into()));
        }

        let declared = task.definition.open_definition()?.parameters;
        let special = special_parameters(&declared);
        let start = self.validate(caller, body, true, move |body| ManualStart::bulk(&declared, body)).await;
        let start = start.map_err(|faults| ServiceError::Invalid { faults })?;
        let mut start =
            self.narrow(caller, &task, authorized(caller, &task, start)?, StartSource::Bulk).await?;
        let caller = self.prepare_values(caller, &task, special, &mut start).await?;
        self.date_jobs(&task, &mut start.jobs)?;
        self.submit_start(&caller, id, start, StartSource::Bulk, None).await
    }

    /// Checks the files of a start, and encrypts its secret values. `declared` is what they were validated against, so
    /// that a concurrent change of the task cannot leave one in plain text.
    async fn prepare_values<'c>(
        self,
        caller: &'c Caller,
        task: &Task,
        declared: Option<BTreeMap<String, Parameter>>,
        start: &mut ManualStart,
    ) -> Result<Cow<'c, Caller>, ServiceError> {
        let Some(declared) = declared else { return Ok(Cow::Borrowed(caller)) };
        Box::pin(self.check_files(caller, task, &declared, &start.jobs)).await?;
        Box::pin(self.encrypt_values(caller, task.id, &declared, &mut start.jobs)).await.map(Cow::Owned)
    }

    async fn check_run<'c>(
        self,
        caller: &'c Caller,
        id: TaskId,
        body: Option<Node<'_>>,
    ) -> Result<CheckedStart<'c>, ServiceError> {
        let task = self.require_task(caller, id).await?;
        caller.may_start(StartSource::Manual, &task)?;

        let definition = task.rules.has_parameters.then(|| task.definition.open_definition()).transpose()?;
        let parameters = definition.map(|definition| definition.parameters).unwrap_or_default();
        let special = special_parameters(&parameters);
        let start = match body {
            None => ManualStart::single(&parameters, None),
            Some(body) => {
                let is_slow = are_slow_values(&parameters, body);
                self.validate(caller, body, is_slow, move |body| ManualStart::single(&parameters, Some(body)))
                    .await
            }
        };
        let start = authorized(caller, &task, start.map_err(|faults| ServiceError::Invalid { faults })?)?;
        let mut start = self.narrow(caller, &task, start, StartSource::Manual).await?;
        if start.jobs.iter().any(|job| job.role.kind == RunKind::Declared) {
            self.require(Capability::RunRoles, "starts with `regular`").await?;
        }
        self.date_jobs(&task, &mut start.jobs)?;
        let mut repetition = None;
        if start.date.is_some() {
            repetition = Box::pin(self.prepare_date(caller, &task, &mut start)).await?;
        }
        let caller = self.prepare_values(caller, &task, special, &mut start).await?;
        Ok(CheckedStart { start, caller, repetition })
    }

    async fn submit_start(
        self,
        caller: &Caller,
        task: TaskId,
        start: ManualStart,
        way: StartSource,
        repetition: Option<ValidationError>,
    ) -> Result<StartedJobs, ServiceError> {
        let count = start.jobs.len();
        let request = if start.has_options() {
            StartRequest::Run { task, jobs: start.jobs, override_reason: start.override_reason }.into()
        } else {
            plain_request(task, start, way)
        };
        let committed = match repetition {
            // The date may be done by an earlier try of this request, whose response is then repeated.
            Some(error) => self.refuse(caller, vec![error]).await?,
            None => self.execute(caller, Intent::OfTask { task, request }).await?,
        };

        let unexpected = || ServiceError::internal("unexpected response to a run command");
        let (mut ids, joined): (Vec<_>, Vec<_>) = match committed.accepted {
            Accepted::Execution { execution, .. } => (vec![execution], Vec::new()),
            Accepted::Started(jobs, _) => jobs.iter().map(|job| (job.execution, job.is_joined)).unzip(),
            _ => return Err(unexpected()),
        };
        let first =
            self.recorded_execution(caller, committed.index, *ids.first().ok_or_else(unexpected)?).await?;
        // A bulk start is all or none, so only a single one can be skipped.
        if let Some(reason) = first.skip_reason() {
            return Err(ServiceError::StartSkipped { execution: first.id, reason: reason.clone() });
        }

        // Without options, the response names only the first job. Its command may be an earlier one with the same idempotency key.
        if let Occurrence::Manual(command) = first.occurrence {
            let rest = ids.len()..count;
            ids.extend(rest.map(|it| job_occurrence(command, it).execution_id(task, first.scheduled_at)));
        }
        Ok(StartedJobs { first, ids, joined })
    }
}

/// A copy of some parameters, if one of them is secret or a file.
fn special_parameters(declared: &BTreeMap<String, Parameter>) -> Option<BTreeMap<String, Parameter>> {
    declared.values().any(|it| ParameterKind::of(it) != ParameterKind::Plain).then(|| declared.clone())
}

/// Checks the options of a caller who may start the task.
fn authorized(caller: &Caller, task: &Task, mut start: ManualStart) -> Result<ManualStart, ServiceError> {
    if start.override_reason.is_some() {
        caller.may_override_calendars()?;
    }
    let is_runner = caller.may_operate_task(task).is_err();
    if is_runner && start.jobs.iter().any(|job| job.role.kind == RunKind::Declared) {
        let reason = "a runner cannot declare a run regular: ask an operator".into();
        return Err(ServiceError::Forbidden { reason });
    }
    let priority = task.rules.priority;
    if is_runner && start.jobs.iter().any(|job| job.priority > Some(priority)) {
        let reason = format!("a runner cannot start a job above its task's priority, which is {priority}");
        return Err(ServiceError::Forbidden { reason });
    }

    // The history names the requester of an execution that has values, and a runner may retry only their own.
    if is_runner || start.override_reason.is_some() {
        for job in &mut start.jobs {
            job.parameters.get_or_insert_with(|| Sealed::in_clear(b"{}".to_vec()));
        }
    }
    Ok(start)
}

/// The request of a start without options.
fn plain_request(task: TaskId, start: ManualStart, way: StartSource) -> Request {
    let mut values = start.jobs.into_iter().map(|job| job.parameters);
    if way == StartSource::Bulk {
        return Request::Workflow(
            WorkflowRequest::RunMany { task, parameters: values.collect(), since: Since },
            Since,
        );
    }
    match values.next().flatten() {
        Some(parameters) => Request::Workflow(WorkflowRequest::Run { task, parameters }, Since),
        None => Request::RunTask { task },
    }
}
