//! Operations on queues: list them, pause them, and reprioritize waiting executions.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::command::Request;
use escapement_domain::execution::state::Stage;
use escapement_domain::identifier::ExecutionId;
use escapement_domain::replica::Replica;
use escapement_domain::response::Rejection;
use escapement_domain::task::rules::Requirement;
use escapement_security::Permission;

use super::LimitService;
use crate::caller::Caller;
use crate::error::ServiceError;
use crate::read_models::ExecutionRow;

/// A snapshot of a queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueView {
    /// Its name.
    pub name: Arc<str>,
    /// Whether leasing is paused.
    pub paused: bool,
    /// How many executions wait in it.
    pub waiting: usize,
    /// How many of its executions are leased to workers.
    pub running: usize,
}

impl<'a> LimitService<'a> {
    /// Lists the queues that have waiting or running executions, or are paused.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn queues(self, caller: &Caller) -> Result<Vec<QueueView>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let queues = self.find_queues(caller).into_values();
        Ok(queues.filter(|queue| caller.reaches_queue(&queue.name)).collect())
    }

    /// Returns a queue. An unknown queue is empty.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn queue(self, caller: &Caller, name: &str) -> Result<QueueView, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.find_queue(caller, name))
    }

    /// Pauses or resumes a queue. Attempts that are already leased continue.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn pause_queue(
        self,
        caller: &Caller,
        name: &str,
        paused: bool,
    ) -> Result<QueueView, ServiceError> {
        caller.may(Permission::ManageQueues)?;
        self.execute(caller, Intent::Shared(Request::PauseQueue { queue: name.into(), paused })).await?;
        Ok(self.find_queue(caller, name))
    }

    /// Changes the priority of a queued execution.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn set_priority(
        self,
        caller: &Caller,
        id: ExecutionId,
        priority: u8,
    ) -> Result<Arc<ExecutionRow>, ServiceError> {
        let task = self.execution_service().open_task_to_operate(caller, id, false).await?;
        let set = Intent::OfTask(task, Request::SetPriority { execution: id, priority });
        match self.execute(caller, set).await {
            Ok(committed) => self.task_service().recorded_execution(caller, committed.index, id).await,
            Err(ServiceError::NoSuchExecution) => {
                // It ended in the meantime.
                let status = self.execution_service().execution(caller, id).await?.status;
                Err(ServiceError::Rejected(Rejection::WrongStatus { status }))
            }
            Err(error) => Err(error),
        }
    }

    fn find_queue(self, caller: &Caller, name: &str) -> QueueView {
        let found = self.find_queues(caller).remove(name);
        found.unwrap_or_else(|| QueueView { name: name.into(), ..QueueView::default() })
    }

    fn find_queues(self, caller: &Caller) -> BTreeMap<Arc<str>, QueueView> {
        self.deps.machine.read(|replica| queues_of(replica, caller.tenant()))
    }
}

fn queues_of(replica: &Replica, tenant: &str) -> BTreeMap<Arc<str>, QueueView> {
    let mut queues = BTreeMap::<Arc<str>, QueueView>::new();
    let Some(tenant) = replica.tenant_number(tenant) else { return queues };
    let mut named = |name: &Arc<str>, change: fn(&mut QueueView)| {
        let queue = queues.entry(name.clone()).or_default();
        queue.name = name.clone();
        change(queue);
    };
    replica.queue().paused(tenant).for_each(|name| named(name, |queue| queue.paused = true));
    for open in replica.executions().values().filter(|open| open.tenant == tenant) {
        let Requirement::Queue(name) = &open.rules.requirement else { continue };
        match open.stage {
            Stage::Running(_) => named(name, |queue| queue.running += 1),
            // No worker could lease it, so an autoscaler must not start one.
            _ if replica.queue().is_parked(open) => {}
            Stage::Queued => named(name, |queue| queue.waiting += 1),
            Stage::Retrying { .. } if open.options().is_returned => named(name, |queue| queue.waiting += 1),
            Stage::Held | Stage::Retrying { .. } | Stage::RunningSteps { .. } => {}
        }
    }
    queues
}
