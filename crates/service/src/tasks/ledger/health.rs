//! The health of scheduled tasks, as the ledger has it. The [list of problems](crate::monitoring::problems) builds on it.

use std::collections::BTreeMap;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::TaskId;
use escapement_boxed::boxed;
use escapement_domain::monitoring::ledger::{LeftOut, Place, Standing};
use escapement_security::Permission;

use super::LedgerService;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;

/// The tasks that may need attention, and are examined.
pub(crate) const UNHEALTHY_TASKS_MAX: usize = 10_000;
/// The marks that are read. A task has one for each day of the last week on which a problem was recorded.
const MARKS_MAX: usize = 10 * UNHEALTHY_TASKS_MAX;
/// Tasks that are read between two yields.
const TASKS_PER_TURN: usize = 256;

/// The tasks that need attention.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Those with an open problem, or that failed or were late within the last day.
    pub tasks: BTreeMap<TaskId, Standing>,
    /// The hosts and steps that each task has left out.
    pub left_out: BTreeMap<TaskId, BTreeMap<Place, LeftOut>>,
    /// Whether there may be more.
    pub is_partial: bool,
}

impl<'a> LedgerService<'a> {
    /// The tasks that the caller may read, and that are unhealthy or were late.
    ///
    /// # Errors
    /// [`ServiceError::History`] while the ledger is catching up: the health is then unknown, and not good.
    #[boxed('a)]
    pub async fn health(self, caller: &Caller) -> Result<Health, ServiceError> {
        caller.may_on_some_tasks(Permission::Read)?;
        self.await_history(caller.consistency).await?;
        let Some(number) = self.tenant_number(caller.tenant()) else { return Ok(Health::default()) };
        let marked = self.deps.read_models.ledger_tasks(number, Some(self.now()), MARKS_MAX)?;
        let mut tasks = Vec::from_iter(marked);
        let mut health = Health { is_partial: tasks.len() >= UNHEALTHY_TASKS_MAX, ..Health::default() };
        tasks.retain(|task| self.reaches_task(caller, *task));
        tasks.truncate(UNHEALTHY_TASKS_MAX);

        // An empty list means nothing while the ledger is catching up.
        self.read(caller.tenant(), |_| ())?;
        for batch in tasks.chunks(TASKS_PER_TURN) {
            let found = self.read(caller.tenant(), |reader| {
                Vec::from_iter(
                    batch.iter().map(|task| (*task, reader.standing(*task), reader.left_out(*task))),
                )
            })?;
            for (task, standing, left_out) in found.into_iter().flatten() {
                if !standing.open.is_empty() || standing.late.is_some() || standing.recent_failure.is_some() {
                    health.tasks.insert(task, standing);
                }
                if !left_out.is_empty() {
                    health.left_out.insert(task, left_out);
                }
            }
            tokio::task::yield_now().await;
        }
        Ok(health)
    }

    /// The health of a few tasks that the caller has already read, as this node knows it.
    ///
    /// # Errors
    /// As [`Self::health`].
    pub fn standings(
        self,
        tenant: &str,
        tasks: &[TaskId],
    ) -> Result<BTreeMap<TaskId, Standing>, ServiceError> {
        let found = self
            .read(tenant, |reader| tasks.iter().map(|task| (*task, reader.standing(*task))).collect_tree());
        Ok(found?.unwrap_or_default())
    }
}
