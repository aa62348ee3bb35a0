//! The one list of what needs a person.
//!
//! `status`, the overview, the metric of unhealthy tasks and the incidents all read [`ProblemService::problems`]. A tenant is
//! healthy if its list is empty. The list is derived from the state and the ledger on each read, so nothing has to close an entry.
//!
//! Invariant: a problem names only tasks that the caller may read. Does not contain: when and to whom a problem is reported.

mod candidates;
mod conditions;
mod counts;
mod editors;
mod expiries;
mod hosts;
mod left_out;
mod onsets;
mod recent;
mod remedies;
mod suspended_keys;
mod tasks;
#[cfg(test)]
mod tests;
mod unrecovered;
mod waits;

use std::sync::Arc;

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_boxed::boxed;
use escapement_domain::monitoring::ledger::Entry;
use escapement_formats::shell;

use self::conditions::AlertText;
pub use self::counts::ProblemCounts;
pub(crate) use self::hosts::hosts_of_task;
pub(crate) use self::onsets::Onsets;
pub(crate) use self::waits::is_waiting_long;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::monitoring::notifications::service::notifier;

/// The names that one sentence lists.
const NAMES_SHOWN_MAX: usize = 3;

crate::context::feature::feature_service! {
    /// The list of open problems.
    ProblemService, problem_service
}

/// What kind of thing is wrong. The list has them in this order, so that a cause comes before its effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// A host or a node is offline, or cannot start work.
    Host,
    /// A bound attempt is out of contact.
    Unreachable,
    /// A memory limit is almost reached.
    Memory,
    /// Another shard has not responded since this one started.
    Shard,
    /// An API key or an invited user is suspended.
    Suspended,
    /// Workers keep handing back a task's jobs.
    Declined,
    /// Runs have waited too long for the same thing.
    Waiting,
    /// Tasks can no longer run.
    Blocked,
    /// A task's newest problem is a failed occurrence or run.
    Failed,
    /// A task's newest problem is a missing occurrence.
    Missing,
    /// A run has not succeeded by its deadline, or is not expected to.
    Overdue,
    /// The system has cancelled or skipped a task's latest run, which was no occurrence.
    Cancelled,
    /// A run has left out hosts.
    LeftOut,
    /// An alert fires.
    Alert,
    /// A destination of a notification does not accept messages.
    Destination,
    /// A key, a certificate or a calendar runs out.
    Expiring,
}

impl ProblemKind {
    /// Every kind.
    pub const ALL: [Self; 16] = [
        Self::Host,
        Self::Unreachable,
        Self::Memory,
        Self::Shard,
        Self::Suspended,
        Self::Declined,
        Self::Waiting,
        Self::Blocked,
        Self::Failed,
        Self::Missing,
        Self::Overdue,
        Self::Cancelled,
        Self::LeftOut,
        Self::Alert,
        Self::Destination,
        Self::Expiring,
    ];

    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Host => "host",
            Self::Unreachable => "unreachable",
            Self::Memory => "memory",
            Self::Shard => "shard",
            Self::Suspended => "suspended",
            Self::Declined => "declined",
            Self::Waiting => "waiting",
            Self::Blocked => "blocked",
            Self::Failed => "failed",
            Self::Missing => "missing",
            Self::Overdue => "overdue",
            Self::Cancelled => "cancelled",
            Self::LeftOut => "left_out",
            Self::Alert => "alert",
            Self::Destination => "destination",
            Self::Expiring => "expiring",
        }
    }
}

/// One way to deal with a problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remedy {
    /// What the command does, such as `run it again`.
    pub purpose: &'static str,
    /// The command line. A word in capitals stands for the operator's own value.
    pub command: String,
}

impl Remedy {
    /// The purpose of the command that resolves a problem without doing the work.
    pub const CLOSE: &str = "close it";

    /// A command of `escapement`. Each word is quoted for a shell, because names are user text.
    fn of(purpose: &'static str, arguments: &[&str]) -> Self {
        let arguments = Vec::from_iter(arguments.iter().map(|argument| shell::quote(argument)));
        Self { purpose, command: format!("escapement {}", arguments.join(" ")) }
    }
}

/// Something that needs a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Its kind.
    pub kind: ProblemKind,
    /// Identifies it among those of its kind, for as long as it lasts.
    pub key: Arc<str>,
    /// The name of the task, host or other object that it is about.
    pub subject: String,
    /// What is wrong, and why.
    pub cause: String,
    /// When it began.
    pub since: Timestamp,
    /// The ways to deal with it, the usual one first.
    pub remedies: Vec<Remedy>,
    /// The tasks that it affects.
    pub tasks: Vec<TaskId>,
    /// The unavailable hosts that it is about, waits for, or has left out.
    pub hosts: Vec<Arc<str>>,
    /// The execution that shows it best.
    pub execution: Option<ExecutionId>,
    /// A task's open failed and missing occurrences, oldest first.
    pub occurrences: Vec<Entry>,
    /// Whether the task has succeeded since, so that only the earlier work is left to do.
    pub is_recovered: bool,
    /// Whether another problem in the tenant's list has caused it.
    pub(crate) is_effect: bool,
}

impl Problem {
    fn new(kind: ProblemKind, key: Arc<str>, subject: String, cause: String, since: Timestamp) -> Self {
        Self {
            kind,
            key,
            subject,
            cause,
            since,
            remedies: Vec::new(),
            tasks: Vec::new(),
            hosts: Vec::new(),
            execution: None,
            occurrences: Vec::new(),
            is_recovered: false,
            is_effect: false,
        }
    }

    /// A problem of one task.
    fn of_task(kind: ProblemKind, task: TaskId, name: &str, cause: String, since: Timestamp) -> Self {
        Self { tasks: vec![task], ..Self::new(kind, task.to_string().into(), name.into(), cause, since) }
    }
}

/// The open problems of a tenant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems {
    /// The problems, by kind and then oldest first.
    pub items: Vec<Problem>,
    /// Frequent tasks that have succeeded after a failed or missing occurrence of the last day, with that occurrence.
    pub recently_failed: Vec<(TaskId, Entry)>,
    /// Tasks that have succeeded late within the last day, with that occurrence.
    pub recently_late: Vec<(TaskId, Entry)>,
    /// Whether a limit was reached, so that there may be more.
    pub is_partial: bool,
}

impl Problems {
    /// Whether nothing needs a person.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.items.is_empty() && !self.is_partial
    }
}

impl<'a> ProblemService<'a> {
    /// The open problems that the caller may see.
    ///
    /// # Errors
    /// [`ServiceError::History`] while the ledger is catching up: the health is then unknown, and not good.
    #[boxed('a)]
    pub async fn problems(self, caller: &Caller) -> Result<Problems, ServiceError> {
        let mut list = self.list(caller, AlertText::Current).await?;
        self.list_recent_jobs(caller, &mut list).await?;
        self.list_unrecovered(caller, &mut list).await;
        Ok(list)
    }

    async fn list(self, caller: &Caller, text: AlertText) -> Result<Problems, ServiceError> {
        let health = self.ledger_service().health(caller).await?;
        let mut list = Problems { is_partial: health.is_partial, ..Problems::default() };

        if let Some(tenant) = self.tenant_number(caller.tenant()) {
            // Waits come first, because an occurrence that is missing behind one is only its effect.
            self.list_waits(caller, tenant, &mut list).await;
            self.list_tasks(caller, tenant, health, &mut list).await?;
            self.list_disabled_editors(caller, tenant, &mut list).await;
        }
        self.onsets.prune(self.now());
        self.list_conditions(caller, text, &mut list).await;

        list.items.shared_sort_by_key(|problem| (problem.kind, problem.since));
        Ok(list)
    }

    /// All open problems of a tenant, as this node knows them. An alert has the text from when it was raised.
    ///
    /// # Errors
    /// As [`Self::problems`].
    #[boxed('a)]
    pub(crate) async fn problems_of_tenant(self, tenant: &str) -> Result<Problems, ServiceError> {
        let caller = notifier(tenant, "problems".into());
        let mut list = self.problems_to_notify(&caller).await?;
        self.list_recent_jobs(&caller, &mut list).await?;
        self.list_unrecovered(&caller, &mut list).await;
        Ok(list)
    }

    /// The same, as the caller of a notification sees them. It lacks the failures that only an open incident remembers, which
    /// would otherwise keep that incident open after a resolution.
    #[boxed('a)]
    pub(crate) async fn problems_to_notify(self, notifier: &Caller) -> Result<Problems, ServiceError> {
        self.list(notifier, AlertText::Raised).await
    }
}
