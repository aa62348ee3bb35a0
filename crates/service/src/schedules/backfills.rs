//! Backfills: running the occurrences of a past time range with limited concurrency.

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_documents::tasks::given_values;
use escapement_domain::capability::Capability;
use escapement_domain::command::Request;
use escapement_domain::extension::BackfillExtension;
use escapement_domain::identifier::{CommandId, TaskId};
use escapement_domain::replica::backfills::Backfill;
use escapement_domain::response::Accepted;
use escapement_domain::start::{StartRequest, Way};
use escapement_domain::timestamp::Timestamp;
use escapement_formats::json::Node;
use escapement_security::Permission;

use super::ScheduleService;
use super::occurrence_input::BackfillRange;
use crate::caller::Caller;
use crate::error::ServiceError;

/// A snapshot of a backfill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackfillView {
    /// Its id.
    pub id: CommandId,
    /// The task that is run.
    pub task: TaskId,
    /// Its first scheduled time, or the start of the range if it has ended.
    pub from: Timestamp,
    /// Its last scheduled time, or the end of the range if it has ended.
    pub to: Timestamp,
    /// The number of occurrences.
    pub total: u32,
    /// How many run at once.
    pub concurrency: u32,
    /// When it was requested.
    pub started_at: Timestamp,
    /// How many of its runs are open.
    pub open: u32,
    /// The number of occurrences that have not run yet.
    pub left: u32,
}

impl<'a> ScheduleService<'a> {
    /// Runs the occurrences of a past time range.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn backfill(
        self,
        caller: &Caller,
        task: TaskId,
        range: BackfillRange,
    ) -> Result<BackfillView, ServiceError> {
        self.backfill_with(caller, task, range, None).await
    }

    /// As [`ScheduleService::backfill`], with the `parameters` of the request.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if a value is unknown or rejected by its schema.
    #[boxed('a)]
    pub async fn backfill_with(
        self,
        caller: &Caller,
        task: TaskId,
        range: BackfillRange,
        parameters: Option<Node<'_>>,
    ) -> Result<BackfillView, ServiceError> {
        let BackfillRange { from, to, concurrency } = range;
        if parameters.is_some() {
            // This node may not have applied the change that declared a parameter yet.
            self.barrier().await?;
        }
        let current = self.task_service().require_task(caller, task).await?;
        caller.may_start(Way::Backfill, &current)?;

        let mut values = BackfillExtension::default();
        if let Some(parameters) = parameters {
            let declared = current.definition.open_definition()?.parameters;
            let given =
                self.validate(caller, parameters, true, move |node| given_values(&declared, node)).await;
            values.given = given.map_err(|faults| ServiceError::Invalid { faults })?;
        }
        let intent = if values.given.is_some() {
            self.require(Capability::TriggerValues, "backfills with `parameters`").await?;
            Intent::OfTask(
                task,
                StartRequest::Backfill { task, instants: vec![from, to], concurrency, values }.into(),
            )
        } else {
            Intent::Backfill { task, from, to, concurrency }
        };

        let committed = self.execute(caller, intent).await?;
        let Accepted::Backfill { backfill: id, total } = committed.accepted else {
            return Err(ServiceError::internal("unexpected response to a backfill command"));
        };
        let running = self.find_backfills(task).into_iter().find(|running| running.id == id);
        // A short backfill may have ended already. Its id contains its creation time.
        let started_at = Timestamp(i64::try_from(id.0 >> 80).unwrap_or(0));
        let ended = BackfillView { id, task, from, to, total, concurrency, started_at, open: 0, left: 0 };
        Ok(running.unwrap_or(ended))
    }

    /// Lists the backfills of a task that have not ended, oldest first.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn backfills(self, caller: &Caller, task: TaskId) -> Result<Vec<BackfillView>, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        self.access_service().require_readable(caller, task)?;
        self.task_service().find_task(caller.tenant(), task).ok_or(ServiceError::NoSuchTask)?;
        Ok(self.find_backfills(task))
    }

    /// Cancels a backfill: remaining occurrences are dropped and open executions are cancelled.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn cancel_backfill(
        self,
        caller: &Caller,
        task: TaskId,
        backfill: CommandId,
    ) -> Result<(), ServiceError> {
        self.task_service()
            .operate(caller, task, Intent::OfTask(task, Request::CancelBackfill { task, backfill }))
            .await
            .map(|_| ())
    }

    fn find_backfills(self, task: TaskId) -> Vec<BackfillView> {
        self.deps.machine.read(|replica| {
            replica
                .backfills_of(task)
                .map(|(id, backfill)| BackfillView::of(id, backfill, replica.open_runs_of(id)))
                .collect()
        })
    }
}

impl BackfillView {
    fn of(id: CommandId, backfill: &Backfill, open: u32) -> Self {
        let (from, to) = backfill.range;
        Self {
            id,
            task: backfill.task,
            from,
            to,
            total: backfill.total,
            concurrency: backfill.concurrency,
            started_at: backfill.started_at,
            open,
            left: u32::try_from(backfill.left.len()).unwrap_or(u32::MAX),
        }
    }
}
