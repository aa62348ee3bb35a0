//! Lists and starts the rerun of a date.

use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::dependencies::by_date::{
    DateRequest, KEPT_DAYS, RERUN_TASKS_MAX, Rerun, RerunEntry, RerunRejection, RerunStart, is_forgotten,
};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::response::Rejection;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::starts::StartSource;
use escapement_domain::starts::counting::RunRole;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::tasks::state::{Phase, Task};

use super::{DateService, reads_result};
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::runs::executions::retry_dates::refuse_foreign_secret;
use crate::tasks::dated_start::sealed_values;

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
        let first = self.require_task(caller, request.task).await?;
        caller.may_start(StartSource::Manual, &first)?;
        self.check_age(&first, request)?;
        self.await_history(caller.consistency).await?;

        let (entries, own_count) = self.deps.replica.read(|state| {
            let own = state.rerun_list(first.tenant, first.id, date, is_downstream);
            let followers = state.rerun_followers(first.tenant, &own);
            ([&own[..], &followers].concat(), own.len())
        });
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
            let task = self.find_task(caller.tenant(), entry.task).filter(|task| caller.reaches(task));
            let task = task.ok_or_else(|| {
                ServiceError::invalid("/downstream", "a task that you cannot see would run again too".into())
            })?;
            let name = caller.name_in(&task.definition.open_definition()?).to_owned();
            if listed.len() >= own_count {
                listed.push(ListedRerun { name, entry, parameters: None });
                continue;
            }
            if !entry.is_chained {
                caller.may_start(StartSource::Manual, &task)?;
            } else if task.phase() == Phase::Paused && !self.deps.replica.read(|state| state.is_held(&task)) {
                return Err(ServiceError::invalid(
                    "/date",
                    format!("`{name}` is paused, so its chain would skip it; resume it first"),
                ));
            }
            let start = self.start_of(caller, &task, date, entry.is_chained)?;
            listed.push(ListedRerun { name, entry, parameters: start.parameters.clone() });
            starts.push(start);
        }

        let Some(confirmed) = &request.confirmed else { return Ok(listed) };
        if !confirmed.iter().eq(listed.iter().map(|it| &it.entry.task)) {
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
            && definition.tasks_by_date().any(|it| reads_result(task.id, &definition, it))
        {
            "the results that this task reads are no longer known"
        } else {
            return Ok(());
        };
        Err(ServiceError::invalid("/date", format!("is more than {KEPT_DAYS} days ago, so {lost}")))
    }

    fn start_of(
        self,
        caller: &Caller,
        task: &Task,
        date: Day,
        is_chained: bool,
    ) -> Result<RerunStart, ServiceError> {
        let definition = task.definition.open_definition()?;
        let work = self.task_service().date_of_task(caller, task, &definition, date)?;
        let mut start = RerunStart {
            task: task.id,
            day: work.span,
            scheduled_at: work.at,
            parameters: sealed_values(work.values.clone()),
            hosts: None,
            role: RunRole { dates: Some(work.dates), is_again: true, ..RunRole::default() },
        };

        // The others get their values from their predecessors.
        let has_own_start = !is_chained && !definition.joins_by_date();
        if has_own_start && work.at > self.now() {
            let detail = format!(
                "`{}` is still to run for this date, at {}; `task run --date {date} --replace` runs it now",
                caller.name_in(&definition),
                work.at
            );
            return Err(ServiceError::invalid("/date", detail));
        }
        if has_own_start && let Some(latest) = self.latest_run(caller, task, &definition, &work)? {
            refuse_foreign_secret(caller, &latest)?;
            // A run from before format 26 may be a millisecond after the occurrence for which it counts.
            if latest.scheduled_at != work.at.plus(Span(1)) {
                start.scheduled_at = latest.scheduled_at;
            }
            start.parameters =
                sealed_values(self.given_values(caller, task, &definition, &latest)?).or(start.parameters);
            start.hosts.clone_from(&latest.options().hosts);
            start.role.kind = latest.role().kind;
        }

        if !self.deps.replica.supports(Capability::RunRoles) {
            if start.hosts.is_some() {
                return Err(ServiceError::invalid(
                    "/date",
                    "its run was narrowed to some hosts, which a rerun keeps only from format 26 on".into(),
                ));
            }
            start.role = RunRole::default();
        }
        Ok(start)
    }
}
