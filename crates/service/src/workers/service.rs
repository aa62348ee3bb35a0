//! Workers and the attempts that they hold.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, Incarnation, NodeId, TaskId};
use escapement_boxed::boxed;
use escapement_domain::executions::state::Holder;
use escapement_domain::messages::command::Programs;
use escapement_security::Permission;

use super::WorkerService;
use crate::context::caller::Caller;
use crate::context::cluster::{NodeWork, WorkerState};
use crate::context::error::ServiceError;

/// Maximum executions listed per worker.
const HELD_SHOWN_MAX: usize = 1_000;

/// One worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WorkerView {
    /// Its node.
    pub node: NodeId,
    /// Its incarnation, which changes with each start.
    pub incarnation: Incarnation,
    /// Whether it accepts new work.
    pub state: WorkerState,
    /// Maximum concurrent attempts.
    pub slots: u32,
    /// Its running attempts, across all tenants.
    pub running: usize,
    /// Its attempts for the caller's tenant: execution and task.
    pub holds: Vec<(ExecutionId, TaskId)>,
    /// Whether it runs HTTP actions.
    pub http: bool,
    /// Whether it runs builtin operations.
    pub builtin: bool,
    /// The programs that it runs; `None` means any.
    pub programs: Option<Vec<Arc<str>>>,
}

/// An external worker that holds leases or is waiting for work.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExternalWorkerView {
    /// Its self-chosen name.
    pub name: Arc<str>,
    /// How many executions of the caller's tenant it holds.
    pub running: usize,
    /// Those executions, each with its task.
    pub holds: Vec<(ExecutionId, TaskId)>,
}

impl<'a> WorkerService<'a> {
    /// Lists the workers by node, with the attempts that they hold for the caller's tenant.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn workers(self, caller: &Caller) -> Result<Vec<WorkerView>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        Ok(self.deps.replica.read(|cluster_state| {
            let tenant = cluster_state.tenant_number(caller.tenant());
            let held = |id: &ExecutionId| {
                let open = cluster_state.execution(*id)?;
                (Some(open.tenant) == tenant).then_some((*id, open.task))
            };
            let workers = cluster_state.workers().iter().map(|((node, incarnation), worker)| WorkerView {
                node: *node,
                incarnation: *incarnation,
                state: worker.condition.into(),
                slots: worker.slots,
                running: worker.held.len(),
                holds: worker.held.iter().filter_map(held).take(HELD_SHOWN_MAX).collect(),
                http: worker.offers.http,
                builtin: worker.offers.builtin,
                programs: match &worker.offers.programs {
                    Programs::Any => None,
                    Programs::Listed(listed) => Some(listed.clone()),
                },
            });
            workers.collect()
        }))
    }

    /// Lists by name the external workers that hold leases or wait for work in the caller's tenant. A waiting
    /// worker is only known to the node that it called, so the others are passed in as
    /// `waiting_on_other_nodes`.
    ///
    /// # Errors
    /// [`ServiceError`].
    #[boxed('a)]
    pub async fn outside_workers(
        self,
        caller: &Caller,
        waiting_on_other_nodes: Vec<Arc<str>>,
    ) -> Result<Vec<ExternalWorkerView>, ServiceError> {
        caller.may(Permission::Read)?;
        self.await_readable(caller.consistency).await?;
        let mut workers = BTreeMap::<Arc<str>, ExternalWorkerView>::new();
        for name in self.deps.queues.waiting(caller.tenant()).into_iter().chain(waiting_on_other_nodes) {
            let idle = ExternalWorkerView { name: name.clone(), ..ExternalWorkerView::default() };
            workers.insert(name, idle);
        }
        self.deps.replica.read(|state| {
            let tenant = state.tenant_number(caller.tenant());
            for open in state.leased().filter(|open| Some(open.tenant) == tenant) {
                let Some(Holder::Outside { worker, .. }) = open.grant().map(|grant| &grant.holder) else {
                    continue;
                };
                let view = workers.entry(worker.clone()).or_default();
                view.name = worker.clone();
                view.running += 1;
                if view.holds.len() < HELD_SHOWN_MAX {
                    view.holds.push((open.id, open.task));
                }
            }
        });
        Ok(workers.into_values().collect())
    }

    /// Returns the worker status, across all tenants, of each node that has a worker or was drained.
    pub(crate) fn node_work(self) -> BTreeMap<NodeId, NodeWork> {
        self.deps.replica.read(|state| {
            let mut work = BTreeMap::<NodeId, NodeWork>::new();
            for ((node, _), worker) in state.workers() {
                let of_node = work.entry(*node).or_default();
                of_node.state = Some(worker.condition.into());
                of_node.running += worker.held.len();
            }
            for node in state.drained() {
                work.entry(*node).or_default().drained = true;
            }
            work
        })
    }
}
