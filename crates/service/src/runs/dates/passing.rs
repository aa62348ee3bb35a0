//! Ends the waits for a date on which a task is due several times, or not at all, once the ledger shows it finished.
//!
//! The state lists those waits, so any leader continues where another has stopped.

use std::collections::BTreeSet;
use std::time::Duration;

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::limits::BACKFILL_INSTANTS_MAX;
use escapement_base::timestamp::Span;
use escapement_boxed::boxed;
use escapement_domain::dependencies::by_date::{DateNeed, DateRequest, PassableDate};
use escapement_domain::executions::state::Status;
use escapement_domain::monitoring::ledger::Reader;
use escapement_domain::starts::counting::Closure;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::state::Task;

use super::DateService;
use crate::Service;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionQuery;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// How often the dates are judged while the log stands still. The occurrences of a pause are excused without a record.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The executions that are read for a date that the ledger does not have.
const EXAMINED_MAX: usize = 1_000;

/// Returns when the node stops.
#[boxed(?Send)]
pub async fn pass_waits_while_leading(service: Service) {
    let mut leadership = service.deps.log.leadership();
    let mut judged = None;
    while leadership.wait_for(|now| now.leading).await.is_ok() {
        let applied = service.deps.replica.applied();
        let now = service.deps.clock.monotonic();
        if judged.is_none_or(|(index, until)| index != applied || now >= until) {
            if service.date_service().pass_finished_dates().await {
                judged = Some((applied, now + IDLE_INTERVAL));
            } else {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl<'a> DateService<'a> {
    /// Ends the waits for all dates that are finished. Returns whether no attempt to do so has failed.
    #[boxed('a)]
    pub async fn pass_finished_dates(self) -> bool {
        let mut is_done = true;
        for date in self.deps.replica.read(ClusterState::passable_dates) {
            if let Err(error) = self.pass_if_finished(&date).await {
                let task = date.awaited.task;
                tracing::warn!(%task, %error, "cannot check whether an awaited date is finished; will retry");
                is_done = false;
            }
            tokio::task::yield_now().await;
        }
        is_done
    }

    async fn pass_if_finished(self, date: &PassableDate) -> Result<(), ServiceError> {
        let task = date.awaited.task;
        let day = date.awaited.date;
        let Some(caller) = self.history_caller(date.tenant, task) else { return Ok(()) };

        // The history must have the end of all work that the state no longer has.
        self.await_applied_history().await?;
        let read = |ledger: Reader<'_>| ledger.days(task, day..=day, &|_, _| true);
        let is_finished = match self.ledger_service().read(caller.tenant(), read)?.flatten() {
            Some(occurrences) => date.is_finished(&occurrences),
            None => !self.has_failed_run(date)?,
        };

        if is_finished && !self.lacks_earlier_instants(caller.tenant(), date)? {
            let request = DateRequest::Pass(date.awaited, Since);
            self.execute_with_key(&caller, None, Intent::Shared(request.into())).await?;
        }
        Ok(())
    }

    /// Whether a date from before its task existed has several instants, and a backfill has not done all of them.
    fn lacks_earlier_instants(self, tenant: &str, date: &PassableDate) -> Result<bool, ServiceError> {
        let found = self.deps.replica.read(|state| {
            let task = state.task(date.tenant, date.awaited.task).filter(|it| it.created_at > date.span.1)?;
            Some((task.clone(), state.calendars().named_by(task)))
        });
        let is_needed =
            |(task, _): &(Task, _)| date.awaited.need == DateNeed::AllDue && task.rules.chained().is_none();
        let Some((task, calendars)) = found.filter(is_needed) else { return Ok(false) };

        let timetable = Timetable::of(&task, calendars)?;
        let instants = Vec::from_iter(timetable.instants_on(date.awaited.date).take(BACKFILL_INSTANTS_MAX));
        let judged = self.ledger_service().judge_instants(tenant, &task, &timetable, &instants)?;
        Ok(judged
            .iter()
            .any(|it| !matches!(it.closure, Some(Closure::Done(_))) && !date.continued.contains(&it.at)))
    }

    /// Whether a run for a date on which its task was not due has failed, and no other has made up for it.
    fn has_failed_run(self, date: &PassableDate) -> Result<bool, ServiceError> {
        let task = self.deps.replica.read(|state| state.task(date.tenant, date.awaited.task).cloned());
        // A task that was just deleted must not pass the wait.
        let Some(task) = task else { return Ok(true) };

        let query = ExecutionQuery {
            task: Some(date.awaited.task),
            from: Some(date.span.0),
            to: Some(date.span.1.plus(Span(1))),
            ..ExecutionQuery::newest(EXAMINED_MAX)
        };
        let mut failed = BTreeSet::new();
        let mut succeeded = BTreeSet::new();
        for row in self.deps.read_models.executions(date.tenant, &query)?.items {
            let at = self.ledger_service().occurrence_time(&task, &row)?;
            if row.status == Status::Succeeded {
                succeeded.extend(at);
            } else if row.status.is_failure() {
                failed.extend(at);
            }
        }
        Ok(!failed.is_subset(&succeeded))
    }
}
