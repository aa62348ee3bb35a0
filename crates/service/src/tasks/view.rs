//! The client's view of a task.

use std::sync::Arc;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::PauseCause;
use escapement_domain::tasks::coming::Fires;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::name::HIDDEN_NAME;
use escapement_domain::tasks::state::{LastExecution, PauseTerms, Phase, Task};
use escapement_schedule::calendar::Calendar;

use super::TaskService;
pub use super::offline::LoanView;
use super::redaction::conceal;
use crate::context::caller::Caller;
pub use escapement_domain::tasks::state::Phase as TaskState;

use crate::context::error::ServiceError;
use crate::context::task_rights::OwnedTask;

/// A snapshot of a task.
#[derive(Clone, Debug)]
pub struct TaskView {
    /// Its permanent id.
    pub id: TaskId,
    /// Its name.
    pub name: String,
    /// Its tenant.
    pub tenant: Arc<str>,
    /// Who created it.
    pub owner: Arc<str>,
    /// Incremented on each change of its definition, starting at 1.
    pub version: u32,
    /// Whether it fires.
    pub state: TaskState,
    /// Why it is paused, if it is.
    pub paused: Option<PauseCause>,
    /// The pause's end and reason, if given.
    pub pause: PauseTerms,
    /// The number of consecutive executions that failed permanently.
    pub failures: u32,
    /// When it was created.
    pub created_at: Timestamp,
    /// When its definition or state last changed.
    pub updated_at: Timestamp,
    /// The next fire time; `None` unless it is active.
    pub next_fire_at: Option<Timestamp>,
    /// The execution that ended or was skipped last.
    pub last_execution: Option<LastExecution>,
    /// Its open loan.
    pub loan: Option<LoanView>,
    /// Why nothing can be lent, if it has `offline`.
    pub no_loan_reason: Option<String>,
    /// The number of its pending timers and the time of the first, if it has any.
    pub pending_timers: Option<(usize, Timestamp)>,
    /// Its definition.
    pub definition: Definition,
    /// Whether that has masks in place of credentials, which the caller may not see.
    pub is_masked: bool,
    /// Warnings about a definition that was just written.
    pub warnings: Vec<String>,
}

impl TaskView {
    /// Refuses a copy of the definition that would have masks.
    ///
    /// # Errors
    /// [`ServiceError::Forbidden`].
    pub fn require_exact(&self) -> Result<(), ServiceError> {
        if !self.is_masked {
            return Ok(());
        }
        let reason = "this task has literal credentials, which only those who may change it can see, so you cannot copy \
                      it; ask its owner to move them into secrets";
        Err(ServiceError::Forbidden { reason: reason.into() })
    }
}

impl TaskService<'_> {
    fn pending_timers(self, task: &Task) -> Option<(usize, Timestamp)> {
        self.deps.replica.read(|state| {
            let pending = state.pending_timers(task.tenant, task.id)?;
            Some((pending.count(), pending.first()?.id().at))
        })
    }

    /// The number of pending timers of the tasks that a caller may read.
    #[must_use]
    pub fn count_pending_timers(self, caller: &Caller) -> u64 {
        let counts: Vec<(TaskId, usize)> = self.deps.replica.read(|state| {
            let all = state.tenant_number(caller.tenant()).into_iter().flat_map(|it| state.timers_of(it));
            all.map(|(task, pending)| (task, pending.count())).collect()
        });
        let readable = counts.into_iter().filter(|(task, _)| self.require_readable(caller, *task).is_ok());
        readable.map(|(_, count)| count as u64).sum()
    }

    /// Builds a caller's view of a task, masking credentials unless the caller may change it. `calendars` are
    /// the task's calendars.
    ///
    /// # Errors
    /// [`ServiceError::Broken`] if this version cannot decode the definition.
    pub(crate) async fn view_of(
        self,
        task: &Task,
        calendars: Vec<Arc<Calendar>>,
        caller: &Caller,
    ) -> Result<TaskView, ServiceError> {
        let regular = calendars.is_empty() && task.activity.overrides.is_empty();
        let next_fire_at = if regular {
            task.next.filter(|_| task.phase() == Phase::Active)
        } else {
            // Finding the next time that calendars allow can take a long search.
            let task = task.clone();
            self.evaluate(caller, move || Fires::of(&task, calendars).map(|mut fires| fires.next())).await?
        };
        let mut definition = task.definition.open_definition()?;
        let is_masked = caller.may_change_task(task).is_err() && conceal(&mut definition);
        Ok(TaskView {
            id: task.id,
            name: caller.name_of(task).unwrap_or(HIDDEN_NAME).to_owned(),
            tenant: caller.tenant().into(),
            owner: task.owner.clone(),
            version: task.version,
            state: task.phase(),
            paused: task.paused,
            pause: task.activity.pause.clone(),
            failures: task.failures,
            created_at: task.created_at,
            updated_at: task.updated_at,
            next_fire_at,
            last_execution: task.activity.last_execution,
            loan: self.loan(task),
            no_loan_reason: self.no_loan_reason(task),
            pending_timers: task.rules.has_timers.then(|| self.pending_timers(task)).flatten(),
            definition,
            is_masked,
            warnings: Vec::new(),
        })
    }
}

impl<'a> From<&'a TaskView> for OwnedTask<'a> {
    fn from(task: &'a TaskView) -> Self {
        Self::written(&task.owner, &task.definition)
    }
}
