//! The state of one task.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::planted::Bug;
use escapement_base::sparse_box::{Sparse, SparseBox};
use escapement_base::timestamp::Timestamp;
use escapement_base::{enum_names, sparse};
use serde::{Deserialize, Serialize};

use super::clock_skew::ClockSkew;
use super::open_failures::OpenFailures;
use super::scheduling_rules::{SchedulingRules, Timing};
use super::sealed::Sealed;
use crate::encoding::capability::Capability;
use crate::executions::state::Status;
use crate::executions::test_exemption::Exemptions;
use crate::hosts::HostSelector;
use crate::hosts::loan::LentWindow;
use crate::messages::event::PauseCause;

/// One task as every replica holds it: its rules and its encoded definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    /// The task's permanent identifier.
    pub id: TaskId,
    /// The task's slot in the replica.
    pub slot: u32,
    /// The task's tenant.
    pub tenant: TenantId,
    /// Who created it.
    pub owner: Arc<str>,
    /// Counts the changes of its definition, from 1.
    pub version: u32,
    /// Changes with every change of the definition, and is never the same for two tasks that follow each
    /// other in a slot.
    pub revision: u64,
    /// Why it is paused, if it is.
    pub paused: Option<PauseCause>,
    /// The last instant that was fired, skipped or missed; at first the instant of its creation.
    pub settled: Timestamp,
    /// The first instant that is not settled, if any.
    pub next: Option<Timestamp>,
    /// How often it was fired by its schedule.
    pub runs: u32,
    /// The task's consecutive failed executions, up to the one that ended last.
    pub failures: u32,
    /// When it was created.
    pub created_at: Timestamp,
    /// When its definition or phase last changed.
    pub updated_at: Timestamp,
    /// The rules derived from its definition.
    pub rules: Arc<SchedulingRules>,
    /// The task's definition.
    #[serde(serialize_with = "Sealed::serialize_definition")]
    pub definition: Sealed,
    /// The task's current and most recent activity.
    pub activity: SparseBox<Activity>,
    /// Where its events are in its tenant's log.
    pub stream: Stream,
}

// There are millions of tasks, so rarely used fields are boxed.
const _: () = assert!(size_of::<Task>() == 160);

/// Task state that exists only after it has run or an occurrence was overridden.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Activity {
    /// The task's executions that have not ended, oldest first.
    pub open: Vec<ExecutionId>,
    /// Manually skipped or moved future occurrences, by instant.
    pub overrides: SparseBox<BTreeMap<Timestamp, Override>>,
    /// The execution that ended or was skipped last.
    pub last_execution: Option<LastExecution>,
    /// When it was last resumed; instants due by then were withheld. [`Timestamp::MIN`] if never.
    #[serde(with = "Since::<10>")]
    pub resumed_at: Timestamp,
    /// The history needed to correct a clock that ran ahead.
    #[serde(with = "Since::<10>")]
    pub clock_skew: Option<Box<ClockSkew>>,
    /// The duration and reason of its pause, if given.
    #[serde(with = "Since::<12>")]
    pub pause: PauseTerms,
    /// The instants that are or were lent to its host.
    #[serde(with = "Since::<20>")]
    pub lent: Option<Box<LentWindow>>,
    /// Who moved each of the moved occurrences.
    #[serde(with = "Since::<23>")]
    pub(crate) moved_by: SparseBox<BTreeMap<Timestamp, Arc<str>>>,
    /// The number of its latest run; 0 before the first.
    #[serde(with = "Since::<23>")]
    pub last_number: u64,
    /// The history of its test results, once an attempt has kept any.
    #[serde(with = "Since::<23>")]
    pub tests: Option<Box<crate::executions::test_history::TestHistoryHead>>,
    /// What its earlier runs leave for later ones.
    #[serde(with = "Since::<24>")]
    pub carryover: SparseBox<Carryover>,
}

/// What a task carries over from its earlier runs to later ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Carryover {
    /// The values that parameters take from earlier results, as a JSON object by pointer. `null` stands for one that
    /// was too long.
    pub watermarks: Option<Sealed>,
    /// The run whose success moves them.
    pub latest_run: Option<ExecutionId>,
    /// The task's quarantined test cases and excluded runs.
    pub exemptions: Exemptions,
    /// The failures that no success has made up for, if the task runs on demand or a run without a verdict has failed.
    #[serde(with = "Since::<26>")]
    pub open_failures: Option<Box<OpenFailures>>,
}

sparse! {
    Carryover { watermarks: None, latest_run: None, exemptions: Exemptions::NONE, open_failures: None }
}

/// The duration and reason of a task's pause.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PauseTerms {
    /// When it resumes automatically. If absent, it must be resumed manually.
    pub until: Option<Timestamp>,
    /// A human-readable message.
    pub reason: Option<Arc<str>>,
}

impl PauseTerms {
    /// An indefinite pause without a reason.
    pub const NONE: Self = Self { until: None, reason: None };
}

impl Sparse for Activity {
    const NONE: &'static Self = &Self {
        open: Vec::new(),
        overrides: SparseBox::NONE,
        last_execution: None,
        resumed_at: Timestamp::MIN,
        clock_skew: None,
        pause: PauseTerms::NONE,
        lent: None,
        moved_by: SparseBox::NONE,
        last_number: 0,
        tests: None,
        carryover: SparseBox::NONE,
    };

    fn is_none(&self) -> bool {
        *self == *Self::NONE
    }
}

impl Task {
    /// The task's phase. A scheduled task is finished when no instant remains, and an event-triggered one
    /// when it reaches `max_runs`. A pause takes effect again if an update gives the task new instants.
    #[must_use]
    pub fn phase(&self) -> Phase {
        let scheduled = self.rules.timing != Timing::Unscheduled && !self.has_causes();
        let over = scheduled && self.next.is_none() && self.next_moved().is_none();
        if over || self.is_exhausted() {
            Phase::Finished
        } else if self.paused.is_some() {
            Phase::Paused
        } else {
            Phase::Active
        }
    }

    /// Whether it is triggered by events or other tasks and has reached `max_runs`.
    fn is_exhausted(&self) -> bool {
        self.has_causes() && self.rules.max_runs.is_some_and(|most| self.runs >= most)
    }

    fn has_causes(&self) -> bool {
        self.rules.listens.is_some() || self.rules.after.is_some()
    }

    /// The lent window, if it covers an instant.
    #[must_use]
    pub fn lent_at(&self, instant: Timestamp) -> Option<&LentWindow> {
        let window = self.activity.lent.as_deref().filter(|window| instant <= window.until);
        window.filter(|_| !Bug::FiredLentOccurrence.is_planted())
    }

    /// Drops the overrides of settled instants. An occurrence moved to a later time has not run yet.
    pub(crate) fn drop_settled_overrides(&mut self) {
        let settled = self.settled;
        if !self.activity.overrides.is_empty() {
            self.change_overrides(|overrides| {
                overrides.retain(|at, change| {
                    *at > settled || matches!(change, Override::Move { done: false, .. })
                });
            });
        }
    }

    /// Mutates the occurrence overrides.
    pub(crate) fn change_overrides<R>(
        &mut self,
        change: impl FnOnce(&mut BTreeMap<Timestamp, Override>) -> R,
    ) -> R {
        self.activity.change(|Activity { overrides, moved_by, .. }| {
            let changed = overrides.change(change);
            if !moved_by.is_empty() {
                let is_moved = |at: &Timestamp| matches!(overrides.get(at), Some(Override::Move { .. }));
                moved_by.change(|all| all.retain(|at, _| is_moved(at)));
            }
            changed
        })
    }

    /// Visits the selectors in the `hosts` of the task and of its steps. It may decode a workflow's definition.
    pub fn visit_selectors(&self, visit: &mut dyn FnMut(&HostSelector)) {
        if !self.rules.is_workflow() {
            if let Some(selector) = self.rules.requirement.host().and_then(|needs| needs.selector.as_ref()) {
                visit(selector);
            }
        } else if self.definition.may_use(Capability::Agents)
            && let Ok(definition) = self.definition.open_definition()
        {
            let of_steps = definition.action.steps().iter().filter_map(|step| step.hosts.as_ref());
            for hosts in definition.hosts.iter().chain(of_steps) {
                visit(&hosts.selector);
            }
        }
    }

    /// The hosts that the task or one of its steps selects by name.
    pub(crate) fn named_hosts(&self) -> BTreeSet<Arc<str>> {
        let mut names = BTreeSet::new();
        self.visit_selectors(&mut |selector| names.extend(selector.names.iter().cloned()));
        names
    }

    /// Counts a run. The last allowed run also drops pending moved occurrences.
    pub(crate) fn count_runs(&mut self, runs: u32) {
        self.runs = self.runs.saturating_add(runs);
        if runs > 0 && self.rules.max_runs.is_some_and(|most| self.runs >= most) {
            self.drop_moves();
        }
    }

    /// Drops moved occurrences that have not run. Completed moves and skips are kept, so that they do not run
    /// if `max_runs` is raised later.
    pub(crate) fn drop_moves(&mut self) {
        if !self.activity.overrides.is_empty() {
            self.change_overrides(|overrides| {
                overrides.retain(|_, change| !matches!(change, Override::Move { done: false, .. }));
            });
        }
    }

    /// The moved occurrences that have not run: when each runs, and its own instant.
    pub fn moved(&self) -> impl Iterator<Item = (Timestamp, Timestamp)> {
        self.activity.overrides.iter().filter_map(|(at, change)| match change {
            Override::Move { to, done: false } => Some((*to, *at)),
            Override::Move { .. } | Override::Skip => None,
        })
    }

    /// The first of the [moved](Self::moved) occurrences.
    #[must_use]
    pub fn next_moved(&self) -> Option<(Timestamp, Timestamp)> {
        self.moved().min()
    }

    /// The earliest time at which the task can fire, before calendars apply. A moved occurrence may run before the next instant.
    #[must_use]
    pub fn earliest_fire(&self) -> Option<Timestamp> {
        self.next.into_iter().chain(self.next_moved().map(|(to, _)| to)).min()
    }

    /// Whether it records somebody other than its owner as its author, or as the author of a call. It may decode the definition.
    pub(crate) fn has_other_author(&self) -> bool {
        // The first version was saved by the owner. A transfer renews the author, but keeps the authors of calls.
        let may_have = self.version > 1 || self.rules.is_workflow();
        if !may_have || !self.definition.may_use(Capability::OwnerEnforcement) {
            return false;
        }

        let Ok(definition) = self.definition.open_definition() else { return false };
        let mut of_calls = definition.action.steps().iter().filter_map(|step| step.call()?.author.as_ref());
        definition.author.as_ref().is_some_and(|author| author.subject != self.owner)
            || of_calls.any(|author| author.subject.as_str() != &*self.owner)
    }

    /// Whether the task is failing, has paused itself, or had its last execution cancelled or skipped.
    pub(crate) fn is_troubled(&self) -> bool {
        let is_dropped = |last: LastExecution| matches!(last.status, Status::Cancelled | Status::Skipped);
        self.is_failing()
            || matches!(self.paused, Some(PauseCause::Failures { .. }))
            || self.activity.last_execution.is_some_and(is_dropped)
    }
}

/// A manual override of one future occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Override {
    /// It is not run.
    Skip,
    /// It is run at another time.
    Move {
        /// The new time.
        to: Timestamp,
        /// Whether it was moved earlier and has already run.
        done: bool,
    },
}

/// Whether a task fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It fires.
    Active,
    /// It does not, until it is resumed.
    Paused,
    /// It has no future instant.
    Finished,
}

enum_names!(Phase { "active" => Active, "paused" => Paused, "finished" => Finished });

/// The execution of a task that ended last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastExecution {
    /// The execution.
    pub id: ExecutionId,
    /// How it ended.
    pub status: Status,
    /// The execution's scheduled time.
    pub scheduled_at: Timestamp,
    /// When it ended.
    pub finished_at: Timestamp,
}

/// The events of one task: a list threaded through its tenant's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Stream {
    /// How many there are.
    pub length: u64,
    /// The sequence, in the tenant's log, of the last one; 0 if there is none.
    pub last: u64,
}
