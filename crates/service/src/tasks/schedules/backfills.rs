//! Backfills: running the occurrences of a past time range with limited concurrency.

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Accepted;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::starts::counting::{Closure, RunKind, Values, overrides};
use escapement_domain::starts::rules::backfills::Backfill;
use escapement_domain::starts::{BackfillValues, StartRequest, StartSource};
use escapement_domain::tasks::parameters::by_name;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::state::Task;
use escapement_formats::json::Node;
use escapement_security::Permission;
use escapement_task_files::tasks::given_values;

use super::ScheduleService;
use super::occurrence_input::{BackfillRange, RangeEnd};
use crate::context::caller::{Caller, Consistency};
use crate::context::error::ServiceError;
use crate::context::submit::Committed;
use crate::tasks::ledger::closures::{JudgedInstant, until_unclaimed};

/// A snapshot of a backfill.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// Whether its runs are extra.
    pub is_extra: bool,
    /// The occurrences of the range that it does not run. Only the response to its request has them.
    pub left_out: Vec<LeftOut>,
}

/// An occurrence that a backfill does not run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftOut {
    /// Its scheduled time.
    pub at: Timestamp,
    /// Its business date.
    pub date: Day,
    /// Why it needs no run.
    pub closure: Closure,
}

/// What a request for a backfill comes to.
struct BackfillPlan {
    span: (Timestamp, Timestamp),
    instants: Vec<Timestamp>,
    values: BackfillValues,
    left_out: Vec<LeftOut>,
}

/// The first and the last time of a range. Today's date ends now.
fn span_of(
    range: BackfillRange,
    timetable: &Timetable,
    now: Timestamp,
) -> Result<(Timestamp, Timestamp), ServiceError> {
    let span = |pointer, end| match end {
        RangeEnd::Instant(at) => Ok((at, at)),
        RangeEnd::Date(date) => match timetable.span_of(date) {
            (first, last) if first <= now => Ok((first, last.min(now))),
            _ => Err(ServiceError::invalid(
                pointer,
                format!("the task's business date {date} has not begun: future occurrences run on schedule"),
            )),
        },
    };
    let from = span("/from", range.from)?.0;
    let to = span("/to", range.to)?.1;
    if from > to {
        Err(ServiceError::invalid("/from", "must not be later than `to`".into()))
    } else {
        Ok((from, to))
    }
}

impl<'a> ScheduleService<'a> {
    /// Runs the occurrences of a past time range that have no [closure](Closure), with the values of `parameters`.
    ///
    /// # Errors
    /// [`ServiceError::Invalid`] if a value is unknown or rejected by its schema.
    #[boxed('a)]
    pub async fn backfill(
        self,
        caller: &Caller,
        task: TaskId,
        range: BackfillRange,
        parameters: Option<Node<'_>>,
    ) -> Result<BackfillView, ServiceError> {
        if parameters.is_some() {
            // This node may not have applied the change that declared a parameter yet.
            self.barrier().await?;
        }
        let current = self.require_task(caller, task).await?;
        caller.may_start(StartSource::Backfill, &current)?;

        let mut values = BackfillValues::default();
        if let Some(parameters) = parameters {
            let declared = current.definition.open_definition()?.parameters;
            let given =
                self.validate(caller, parameters, true, move |node| given_values(&declared, node)).await;
            values.given = given.map_err(|faults| ServiceError::Invalid { faults })?;
        }
        if range.regular {
            caller.may_operate_task(&current)?;
            self.require(Capability::RunRoles, "backfills with `regular`").await?;
        }
        until_unclaimed(|| self.start_backfill(caller, task, range, values.clone())).await
    }

    async fn start_backfill(
        self,
        caller: &Caller,
        task: TaskId,
        range: BackfillRange,
        values: BackfillValues,
    ) -> Result<BackfillView, ServiceError> {
        let as_of = self.await_history(Consistency::Linearizable).await?;
        let current = self.require_task(caller, task).await?;
        let tenant = caller.tenant().to_owned();
        let plan = self.offload(caller.tenant(), move |service| {
            service.schedule_service().plan_backfill(&tenant, &current, range, values)
        });
        let BackfillPlan { span: (from, to), instants, values, left_out } = match plan.await {
            // An earlier try with the same key may have been accepted, before the schedule changed.
            Err(ServiceError::Invalid { faults }) => {
                let earlier = self.refuse(caller, faults).await?;
                return self.started_backfill(task, earlier, (self.now(), self.now()), range.concurrency);
            }
            plan => plan?,
        };

        let is_extra = values.kind == RunKind::Extra;
        let concurrency = range.concurrency;
        let request = if self.deps.replica.supports(Capability::RunRoles) {
            StartRequest::MakeUp { task, instants, concurrency, as_of, values, since: Since }.into()
        } else if values.given.is_some() {
            let given = values.given;
            let values = BackfillValues { given, ..BackfillValues::default() };
            StartRequest::Backfill { task, instants: vec![from, to], concurrency, values }.into()
        } else if instants.is_empty() {
            return Err(ServiceError::invalid(
                "/from",
                "all occurrences of the range are done, resolved or under way".into(),
            ));
        } else {
            Request::Backfill { task, instants, concurrency }
        };
        let committed = self.execute(caller, Intent::OfTask { task, request }).await?;
        Ok(BackfillView {
            is_extra,
            left_out,
            ..self.started_backfill(task, committed, (from, to), concurrency)?
        })
    }

    fn plan_backfill(
        self,
        tenant: &str,
        task: &Task,
        range: BackfillRange,
        mut values: BackfillValues,
    ) -> Result<BackfillPlan, ServiceError> {
        let now = self.now();
        let definition = task.definition.open_definition()?;
        let timetable =
            Timetable::of(task, self.deps.replica.read(|state| state.calendars().named_by(task)))?;
        let (from, to) = span_of(range, &timetable, now)?;
        let all = timetable
            .backfill(from, to, now)
            .map_err(|(pointer, detail)| ServiceError::invalid(pointer, detail))?;

        let is_overridden = |regular: &Values| {
            let mut given = regular.clone();
            given.extend(by_name(values.given.as_ref()));
            overrides(&definition.parameters, regular, &given)
        };
        values.kind = match definition.regular_values().iter().any(is_overridden) {
            true if range.regular => RunKind::Declared,
            true => RunKind::Extra,
            false => RunKind::Regular,
        };
        values.is_again = range.again;

        let mut plan = BackfillPlan { span: (from, to), instants: Vec::new(), values, left_out: Vec::new() };
        for JudgedInstant { at, dates, closure } in
            self.ledger_service().judge_instants(tenant, task, &timetable, &all)?
        {
            if range.again
                && !range.regular
                && plan.values.kind == RunKind::Regular
                && let Some(detail) = self.ledger_service().other_values(task, closure.as_ref())?
            {
                return Err(ServiceError::invalid("/again", detail));
            }
            let is_wanted = range.again || plan.values.kind == RunKind::Extra;
            match closure {
                // An occurrence that was moved beyond the present cannot run yet.
                Some(closure) if !is_wanted || at > now => {
                    plan.left_out.push(LeftOut { at, date: dates.business, closure })
                }
                _ => {
                    plan.instants.push(at);
                    plan.values.dates.push(dates);
                }
            }
        }
        Ok(plan)
    }

    fn started_backfill(
        self,
        task: TaskId,
        committed: Committed,
        (from, to): (Timestamp, Timestamp),
        concurrency: u32,
    ) -> Result<BackfillView, ServiceError> {
        let Accepted::Backfill { backfill: id, total } = committed.accepted else {
            return Err(ServiceError::internal("unexpected response to a backfill command"));
        };
        let running = self.find_backfills(task).into_iter().find(|running| running.id == id);
        // A short backfill may have ended already. Its id contains its creation time.
        let started_at = Timestamp(i64::try_from(id.0 >> 80).unwrap_or(0));
        let left_out = Vec::new();
        let ended = BackfillView {
            id,
            task,
            from,
            to,
            total,
            concurrency,
            started_at,
            open: 0,
            left: 0,
            is_extra: false,
            left_out,
        };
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
        self.require_readable(caller, task)?;
        self.find_task(caller.tenant(), task).ok_or(ServiceError::NoSuchTask)?;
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
            .operate(
                caller,
                task,
                Intent::OfTask { task, request: Request::CancelBackfill { task, backfill } },
            )
            .await
            .map(|_| ())
    }

    fn find_backfills(self, task: TaskId) -> Vec<BackfillView> {
        self.deps.replica.read(|state| {
            state
                .backfills_of(task)
                .map(|(id, backfill)| BackfillView::of(id, backfill, state.open_runs_of(id)))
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
            is_extra: backfill.values.kind == RunKind::Extra,
            left_out: Vec::new(),
        }
    }
}
