//! Publishes external events, which fire the tasks that listen to them, and looks them up again for retried
//! executions.

use escapement_actors::intent::Intent;
use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId, TenantId};
use escapement_base::json::Json;
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::event::{Event, GiveUpCause};
use escapement_domain::messages::response::Accepted;
use escapement_domain::starts::rules::causes::event_document;
use escapement_domain::starts::{Unstarted, UnstartedCause};
use escapement_domain::tasks::sealed::Sealed;
use escapement_history::projection::Reason;
use escapement_security::Permission;

use super::WorkflowService;
use super::publication_input::Publication;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::{EventQuery, ExecutionRow};

/// Log events read per batch.
const PAGE: usize = 256;
const FILTER_FAILED: GiveUpCause = GiveUpCause::FilterFailed { since: Since };

/// An event that was published.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published {
    /// Its id in the log.
    pub id: CommandId,
    /// When it was published.
    pub at: Timestamp,
    /// How many tasks it had matched at the time of the response.
    pub met: u32,
    /// The first executions that it had created by then.
    pub executions: Vec<ExecutionId>,
    /// Whether it had been matched against every task that listens to it.
    pub complete: bool,
    /// The first tasks whose filters could not be evaluated.
    pub failed: Vec<UnstartedTask>,
    /// The first tasks that have skipped it.
    pub skipped: Vec<UnstartedTask>,
}

/// A task that an event has reached, but not started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnstartedTask {
    /// The task.
    pub task: TaskId,
    /// Its name, if the publisher may read the task.
    pub name: Option<String>,
    /// The execution that records the failure or the skip.
    pub execution: ExecutionId,
    /// Why it did not start.
    pub reason: String,
}

impl<'a> WorkflowService<'a> {
    /// Publishes an event: it fires the tasks of the caller's tenant that listen to it.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn publish(self, caller: &Caller, event: Publication) -> Result<Published, ServiceError> {
        caller.may(Permission::PublishEvents)?;
        let Publication { name, payload } = event;
        let payload = Sealed::in_clear(payload.as_bytes().to_vec());
        let publish = Intent::Shared(Request::PublishEvent { name, payload });
        self.describe_publication(caller, self.execute(caller, publish).await?.accepted)
    }

    /// Converts the response to a command that has published an event.
    pub(crate) fn describe_publication(
        self,
        caller: &Caller,
        accepted: Accepted,
    ) -> Result<Published, ServiceError> {
        let Accepted::Event { event: id, at, met, executions, complete, unstarted } = accepted else {
            return Err(ServiceError::internal("unexpected response to a publish command"));
        };

        let mut failed = Vec::new();
        let mut skipped = Vec::new();
        for Unstarted { task, execution, cause } in unstarted {
            let name = caller.may(Permission::Read).ok().and_then(|()| self.visible_name(caller, task));
            let (list, reason) = match cause {
                UnstartedCause::Skipped(reason) => (&mut skipped, reason.explanation().into_owned()),
                // The error quotes the task's filter.
                UnstartedCause::Failed(error) if name.is_some() => (&mut failed, error.to_string()),
                UnstartedCause::Failed(_) => (&mut failed, FILTER_FAILED.explanation().to_owned()),
            };
            list.push(UnstartedTask { task, name, execution, reason });
        }
        Ok(Published { id, at, met, executions, complete, failed, skipped })
    }

    /// Refuses to retry an event that has never passed its task's filter, unless it passes the current one.
    pub(crate) fn refuse_unfiltered(self, caller: &Caller, row: &ExecutionRow) -> Result<(), ServiceError> {
        if !matches!(row.occurrence, Occurrence::Event(_)) || row.attempt > 0 {
            return Ok(());
        }
        let task = self.find_task(caller.tenant(), row.task).ok_or(ServiceError::NoSuchTask)?;
        let cause = self.cause_of(row)?.and_then(|cause| Json::parse(cause.text()?));
        let result = task.rules.listens.as_ref().zip(cause.as_ref()).and_then(|(listens, cause)| {
            let Json::Text(name) = cause.at("/event/name")? else { return None };
            Some(listens.evaluate(name, cause.at("/event/payload")?, row.scheduled_at))
        });

        let has_failed = row.reason == Some(Reason::GivenUp(FILTER_FAILED));
        let obstacle = match result {
            Some(Err(_)) => "the task's filter cannot be evaluated for this event",
            Some(Ok(None)) | None if has_failed => "this event does not match the task's current trigger",
            _ => return Ok(()),
        };
        let remedy = "correct the filter and retry, or run it regardless with `execution retry --force`";
        Err(ServiceError::Unprepared { reason: format!("{obstacle}: {remedy}") })
    }

    /// Returns the document that triggered an execution, for its next attempt; `None` if there was none or it
    /// was pruned.
    pub(crate) fn cause_of(self, row: &ExecutionRow) -> Result<Option<Sealed>, ServiceError> {
        let document = match row.occurrence {
            Occurrence::Event(event) => self.published(row.tenant, event, row.scheduled_at)?,
            Occurrence::Joined { .. } => self.joined_ends(row)?,
            // The run carries the predecessors' results.
            Occurrence::After { .. } | Occurrence::Step { .. } => None,
            Occurrence::Scheduled(_)
            | Occurrence::Manual(_)
            | Occurrence::Monitor { .. }
            | Occurrence::Timer { .. }
            | Occurrence::Called { .. }
            | Occurrence::Moved(_)
            | Occurrence::Backfill { .. } => None,
        };
        Ok(document.map(|document| Sealed::in_clear(document.into_bytes())))
    }

    /// Finds a published event in the log by its id and time.
    fn published(
        self,
        tenant: TenantId,
        id: CommandId,
        at: Timestamp,
    ) -> Result<Option<String>, ServiceError> {
        let mut query = EventQuery { after: 0, limit: PAGE, from: Some(at), to: Some(Timestamp(at.0 + 1)) };
        loop {
            let page = self.deps.read_models.events(tenant, &query)?;
            let found = page.records.iter().find_map(|record| match &record.event {
                Event::EventPublished { event, name, payload, .. } if *event == id => Some((name, payload)),
                _ => None,
            });
            if let Some((name, payload)) = found {
                return Ok(payload.text().map(|payload| event_document(name, payload, at)));
            }
            match page.next {
                Some(next) => query.after = next,
                None => return Ok(None),
            }
        }
    }
}
