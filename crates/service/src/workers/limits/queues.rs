//! Operations on queues: list them, pause them, and reprioritize waiting executions.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::executions::state::Holder;
use escapement_domain::messages::command::Request;
use escapement_domain::messages::response::Rejection;
use escapement_domain::monitoring::monitor::QUEUE as PING_QUEUE;
use escapement_domain::placement::rules::queue_counts::{QueueMetrics, Traffic};
use escapement_domain::tasks::scheduling_rules::Requirement;
use escapement_security::Permission;

use super::LimitService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::context::read_models::ExecutionRow;
use crate::workers::service::ExternalWorkerView;

/// Executions listed for each worker of a queue.
const HELD_SHOWN_MAX: usize = 3;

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

/// What is read only for a single queue.
#[derive(Debug, Default)]
pub struct QueueDetails {
    /// The traffic by minute, oldest first.
    pub history: Vec<(Timestamp, Traffic)>,
    /// The workers that hold or wait for its executions, by name, each with the first few that it holds.
    pub workers: Vec<ExternalWorkerView>,
}

impl From<&QueueMetrics> for QueueView {
    fn from(QueueMetrics { name, is_paused, depth, .. }: &QueueMetrics) -> Self {
        Self { name: name.clone(), paused: *is_paused, waiting: depth.waiting, running: depth.running }
    }
}

impl<'a> LimitService<'a> {
    /// Lists the queues that have waiting or running executions, or are paused.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn queues(self, caller: &Caller) -> Result<Vec<QueueView>, ServiceError> {
        let queues = self.all_queue_metrics(caller).await?;
        Ok(queues.iter().filter(|queue| queue.is_in_use()).map(QueueView::from).collect())
    }

    /// Lists the queues that have open executions, had some in the last hour, or are paused.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn all_queue_metrics(self, caller: &Caller) -> Result<Vec<QueueMetrics>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let mut queues = self.find_queues(caller, None);
        queues.retain(|queue| caller.reaches_queue(&queue.name));
        Ok(queues)
    }

    /// The queues that a caller may see in this node's metrics, each with its tenant. It needs no quorum.
    #[must_use]
    pub fn scraped_queues(self, caller: &Caller) -> Vec<(Arc<str>, QueueMetrics)> {
        let sees_all = caller.may(Permission::AuditAllTenants).is_ok();
        let sees_own = caller.may(Permission::Read).is_ok();
        let now = self.now();

        let mut found = Vec::new();
        self.deps.replica.read(|state| {
            for (number, tenant) in (0..).zip(state.tenants()) {
                if !(sees_all || (sees_own && *tenant.name == *caller.tenant())) {
                    continue;
                }
                for queue in state.queue_metrics(TenantId(number), None, now) {
                    if *queue.name != *PING_QUEUE && caller.reaches_queue(&queue.name) {
                        found.push((tenant.name.clone(), queue));
                    }
                }
            }
        });
        found
    }

    /// Returns the metrics of a queue. An unknown queue is empty.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn queue_metrics(self, caller: &Caller, name: &str) -> Result<QueueMetrics, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.find_queue(caller, name))
    }

    /// Returns the history and workers of a queue from this node's state. An idle worker is known only to the node that
    /// it called, so those of other nodes are passed in.
    ///
    /// # Errors
    /// [`ServiceError::Denied`].
    pub fn queue_details(
        self,
        caller: &Caller,
        name: &str,
        mut idle: Vec<Arc<str>>,
    ) -> Result<QueueDetails, ServiceError> {
        caller.may(Permission::Read)?;
        idle.append(&mut self.deps.queues.waiting_for(caller.tenant(), name));
        let mut workers = BTreeMap::new();
        for name in idle {
            workers.insert(name.clone(), ExternalWorkerView { name, ..ExternalWorkerView::default() });
        }

        let requirement = Requirement::Queue(name.into());
        let now = self.now();
        let history = self.deps.replica.read(|state| {
            let Some(tenant) = state.tenant_number(caller.tenant()) else { return Vec::new() };
            for open in state.leased() {
                if open.tenant == tenant
                    && open.rules.requirement == requirement
                    && let Some(Holder::Outside { worker, .. }) = open.grant().map(|grant| &grant.holder)
                {
                    let view = workers.entry(worker.clone()).or_default();
                    view.name = worker.clone();
                    view.running += 1;
                    if view.holds.len() < HELD_SHOWN_MAX {
                        view.holds.push((open.id, open.task));
                    }
                }
            }
            state.queue_history(tenant, name, now)
        });
        Ok(QueueDetails { history, workers: workers.into_values().collect() })
    }

    /// Returns a queue. An unknown queue is empty.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn queue(self, caller: &Caller, name: &str) -> Result<QueueView, ServiceError> {
        Ok(QueueView::from(&self.queue_metrics(caller, name).await?))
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
        Ok(QueueView::from(&self.find_queue(caller, name)))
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
        let set = Intent::OfTask { task, request: Request::SetPriority { execution: id, priority } };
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

    fn find_queue(self, caller: &Caller, name: &str) -> QueueMetrics {
        let mut queue = self.find_queues(caller, Some(name)).pop().unwrap_or_default();
        queue.name = name.into();
        queue
    }

    fn find_queues(self, caller: &Caller, only: Option<&str>) -> Vec<QueueMetrics> {
        let now = self.now();
        self.deps.replica.read(|state| {
            let Some(tenant) = state.tenant_number(caller.tenant()) else { return Vec::new() };
            state.queue_metrics(tenant, only, now)
        })
    }
}
