//! Publishes external events, which fire the tasks that listen to them, and looks them up again for retried
//! executions.

use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::command::Request;
use escapement_domain::event::Event;
use escapement_domain::execution::state::Occurrence;
use escapement_domain::identifier::{CommandId, ExecutionId, TenantId};
use escapement_domain::json::Json;
use escapement_domain::replica::causes::event_document;
use escapement_domain::response::Accepted;
use escapement_domain::task::sealed::Sealed;
use escapement_domain::task::state::Phase;
use escapement_domain::timestamp::Timestamp;
use escapement_security::Permission;

use super::WorkflowService;
use super::publication_input::Publication;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::read_models::{EventQuery, ExecutionRow};

/// Log events read per batch.
const PAGE: usize = 256;
/// The listeners of an event whose filters are checked for errors.
const CHECKED_LISTENERS_MAX: usize = 100;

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
        match self.execute(caller, publish).await?.accepted {
            Accepted::Event { event: id, at, met, executions, complete } => {
                Ok(Published { id, at, met, executions, complete })
            }
            _ => Err(ServiceError::internal("unexpected response to a publish command")),
        }
    }

    /// Logs the tasks that an event did not start because their filter cannot be evaluated, and returns the warnings that
    /// the caller may read.
    #[boxed('a)]
    pub async fn report_filter_errors(
        self,
        caller: &Caller,
        name: Arc<str>,
        payload: Arc<str>,
        at: Timestamp,
    ) -> Vec<String> {
        let tenant = caller.tenant();
        let listeners: Vec<_> = self.deps.machine.read(|replica| {
            let Some(tenant) = replica.tenant_number(tenant) else { return Vec::new() };
            let tasks = replica.listeners_of(tenant, &name).take(CHECKED_LISTENERS_MAX);
            let checked = tasks.filter(|task| {
                task.phase() == Phase::Active
                    && task.rules.listens.as_ref().is_some_and(|it| it.has_expression())
            });
            checked.map(|task| (task.id, task.rules.clone())).collect()
        });
        if listeners.is_empty() {
            return Vec::new();
        }

        let event = name.clone();
        let errors = self.offload(tenant, move |_| {
            let payload = Json::parse(&payload).unwrap_or_else(Json::null);
            Vec::from_iter(listeners.into_iter().filter_map(|(task, rules)| {
                Some((task, rules.listens.as_ref()?.filter_error(&event, &payload, at)?))
            }))
        });

        let mut warnings = Vec::new();
        for (task, error) in errors.await {
            let task = self.task_name(tenant, task).unwrap_or_default();
            // The error can quote the payload, which does not belong in a node's log.
            tracing::warn!(
                tenant,
                task,
                event = &*name,
                "an event did not start a task, because a value of its filter is missing or has another type"
            );
            if caller.may(Permission::Read).is_ok() {
                warnings.push(format!("`{task}` was not started, because its filter failed: {error}"));
            }
        }
        warnings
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
