//! Lists and starts the rerun of a date.

use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::by_date::{
    DateRequest, KEPT_DAYS, RERUN_TASKS_MAX, Rerun, RerunEntry, RerunRejection, RerunStart, is_forgotten,
};
use escapement_domain::capability::Capability;
use escapement_domain::identifier::TaskId;
use escapement_domain::json::Json;
use escapement_domain::ledger::Day;
use escapement_domain::response::Rejection;
use escapement_domain::start::{NewJob, Way};
use escapement_domain::task::sealed::Sealed;
use escapement_domain::task::state::{Phase, Task};
use escapement_domain::timestamp::Span;

use super::{DateService, invalid, reads_result};
use crate::caller::Caller;
use crate::error::ServiceError;

/// How often a rerun is submitted while a success is about to get its date.
const TRIES_MAX: usize = 10;
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Asks for a rerun.
#[derive(Clone, Debug)]
pub struct RerunRequest {
    /// The task that it begins with.
    pub task: TaskId,
    /// The business date.
    pub date: Day,
    /// Whether it includes what has consumed the task's result.
    pub is_downstream: bool,
    /// The tasks as an earlier response has listed them. Without them, nothing starts.
    pub confirmed: Option<Vec<TaskId>>,
}

/// A task of a rerun.
#[derive(Clone, Debug)]
pub struct ListedRerun {
    /// Its name.
    pub name: String,
    /// Its place in the rerun.
    pub entry: RerunEntry,
    /// The values that it gets in place of its defaults, as a JSON object.
    pub parameters: Option<Sealed>,
}

impl<'a> DateService<'a> {
    /// Returns the tasks of a rerun in order, and starts it if they are those that were confirmed.
    ///
    /// # Errors
    /// [`ServiceError`] if the caller may not start one of them, or a run of one for that date is open.
    #[boxed('a)]
    pub async fn rerun(
        self,
        caller: &Caller,
        request: &RerunRequest,
    ) -> Result<Vec<ListedRerun>, ServiceError> {
        let RerunRequest { date, is_downstream, .. } = *request;
        self.barrier().await?;
        let first = self.task_service().require_task(caller, request.task).await?;
        caller.may_start(Way::Manual, &first)?;
        self.require(Capability::DateDependencies, "reruns").await?;
        self.check_age(&first, request)?;
        self.await_history(caller.consistency).await?;

        let entries =
            self.deps.machine.read(|replica| replica.rerun_list(first.tenant, first.id, date, is_downstream));
        if entries.len() > RERUN_TASKS_MAX {
            return Err(Rejection::TooMany {
                what: "tasks in one rerun".into(),
                limit: RERUN_TASKS_MAX as u64,
            }
            .into());
        }
        let mut listed = Vec::new();
        let mut starts = Vec::new();
        for entry in entries {
            let task = self
                .task_service()
                .find_task(caller.tenant(), entry.task)
                .filter(|task| caller.reaches(task));
            let task = task.ok_or_else(|| {
                invalid("/downstream", "a task that you cannot see would run again too".into())
            })?;
            let name = task.definition.open_definition()?.name;
            if !entry.is_chained {
                caller.may_start(Way::Manual, &task)?;
            } else if task.phase() == Phase::Paused
                && !self.deps.machine.read(|replica| replica.is_held(&task))
            {
                return Err(invalid(
                    "/date",
                    format!("`{name}` is paused, so its chain would skip it; resume it first"),
                ));
            }
            let start = self.start_of(caller, &task, date).await?;
            listed.push(ListedRerun { name, entry, parameters: start.parameters.clone() });
            starts.push(start);
        }

        let Some(confirmed) = &request.confirmed else { return Ok(listed) };
        if !confirmed.iter().eq(starts.iter().map(|start| &start.task)) {
            return Err(Rejection::from(RerunRejection::ListChanged).into());
        }
        let rerun = DateRequest::Rerun(Rerun { date, is_downstream, starts });
        for _ in 0..TRIES_MAX {
            match self.execute(caller, Intent::Shared(rerun.clone().into())).await {
                Err(ServiceError::Busy) => tokio::time::sleep(RETRY_DELAY).await,
                other => return other.map(|_| listed),
            }
        }
        Err(ServiceError::Busy)
    }

    /// The state has forgotten the results of an old date, and what has consumed them.
    fn check_age(self, task: &Task, request: &RerunRequest) -> Result<(), ServiceError> {
        if !is_forgotten(request.date, self.now()) {
            return Ok(());
        }
        let definition = task.definition.open_definition()?;
        let lost = if request.is_downstream {
            "the tasks that have used it are no longer known; rerun them one by one"
        } else if definition.joins_by_date()
            && definition.tasks_by_date().any(|it| reads_result(&definition, it))
        {
            "the results that this task reads are no longer known"
        } else {
            return Ok(());
        };
        Err(invalid("/date", format!("is more than {KEPT_DAYS} days ago, so {lost}")))
    }

    async fn start_of(self, caller: &Caller, task: &Task, date: Day) -> Result<RerunStart, ServiceError> {
        let definition = task.definition.open_definition()?;
        let clock = self.deps.machine.read(|replica| replica.dating_clock(task.tenant, &definition));
        let (first, end) = (clock.first_instant(date), clock.first_instant(Day(date.0 + 1)));
        let day = (first, end.minus(Span(1)));
        if let Some((scheduled_at, values)) = self.given_values(task, first, end)? {
            let parameters = Some(Sealed::in_clear(Json::Object(values).to_string().into_bytes()));
            return Ok(RerunStart { task: task.id, day, scheduled_at, parameters });
        }

        let scheduled_at = self.task_service().time_for_date(caller, task, &NewJob::default(), date).await?;
        let positions = definition.schedules_at(task.id, task.created_at, &[scheduled_at]);
        let parameters = positions.first().and_then(|position| definition.values_of_trigger(*position));
        Ok(RerunStart { task: task.id, day, scheduled_at, parameters })
    }
}
