//! One due occurrence, and the function that judges it.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use escapement_base::codec::Since;
pub(super) use escapement_base::day::DAY_MILLIS;
pub use escapement_base::day::Day;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};

use crate::executions::state::{Occurrence, Status};
use crate::messages::event::SkipReason;
use crate::tasks::definition::MisfirePolicy;
use crate::workflows::StepSkip;

/// Whether the work of an occurrence was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// It succeeded in time.
    Done,
    /// It succeeded after its deadline or, without one, was made up after the next occurrence was due.
    Late,
    /// It ended without success.
    Failed,
    /// It did not run, and nobody chose that.
    Missing,
    /// Somebody chose that it does not run.
    Excused,
    /// It had failed or was missing, and an operator has closed it.
    Resolved,
    /// It is still to come, or under way.
    Pending,
}

impl Verdict {
    /// Every verdict.
    pub const ALL: [Self; 7] =
        [Self::Done, Self::Late, Self::Failed, Self::Missing, Self::Excused, Self::Resolved, Self::Pending];
    const WORST_FIRST: [Self; 7] =
        [Self::Failed, Self::Missing, Self::Late, Self::Resolved, Self::Excused, Self::Pending, Self::Done];

    /// The name that the API uses.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Late => "late",
            Self::Failed => "failed",
            Self::Missing => "missing",
            Self::Excused => "excused",
            Self::Resolved => "resolved",
            Self::Pending => "pending",
        }
    }
}

/// Why an occurrence did not run, although nobody chose that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// It could not be fired in time.
    Misfire,
    /// An earlier execution had not ended.
    Overlap,
    /// A quota or another limit was reached.
    Limit,
    /// The task's owner was disabled.
    OwnerDisabled,
    /// The task was paused after repeated failures.
    AutomaticPause,
    /// No host or worker took it, or the earlier run that it was skipped for.
    NoHost,
    /// The monitored job sent no ping.
    NoPing,
    /// A predecessor did not succeed.
    Predecessor,
    /// An overlap in a task with `misfire: run_all`, for which no occurrence stands in for another.
    Dropped,
}

impl Cause {
    /// The cause of a skip; `None` if somebody chose the skip, or the occurrence was not due.
    #[must_use]
    pub fn of_skip(reason: &SkipReason) -> Option<Self> {
        match reason {
            SkipReason::Overlap | SkipReason::OverlapQueueFull => Some(Self::Overlap),
            SkipReason::TooManyOpen | SkipReason::QuotaReached { .. } | SkipReason::MemoryFull(_) => {
                Some(Self::Limit)
            }
            SkipReason::Missed => Some(Self::Misfire),
            SkipReason::OwnerDisabled { .. } => Some(Self::OwnerDisabled),
            SkipReason::HostUnavailable { .. } => Some(Self::NoHost),
            SkipReason::Unsuccessful { .. } => Some(Self::Predecessor),
            SkipReason::Forbidden { .. }
            | SkipReason::ByHand
            | SkipReason::Closed(_)
            | SkipReason::Paused
            | SkipReason::Exhausted
            | SkipReason::NoneFailed => None,
            // Only the steps of workflows have these.
            SkipReason::NeedUnsuccessful { .. }
            | SkipReason::ValuesDiffer { .. }
            | SkipReason::NotApproved { .. }
            | SkipReason::RunStopped { .. }
            | SkipReason::FailureLimit { .. }
            | SkipReason::RunOutcome { .. }
            | SkipReason::ExpressionFalse(..)
            | SkipReason::NoWorkspace(_) => None,
        }
    }

    /// The cause in a task with this policy.
    #[must_use]
    pub fn under(self, misfire: MisfirePolicy) -> Self {
        if self == Self::Overlap && misfire == MisfirePolicy::RunAll { Self::Dropped } else { self }
    }

    /// A human-readable message.
    #[must_use]
    pub fn explanation(self) -> &'static str {
        match self {
            Self::Misfire => "it could not be started on time (misfire)",
            Self::Overlap => "an earlier execution had not ended (overlap)",
            Self::Dropped => {
                "an earlier execution had not ended (overlap); `misfire: run_all` needs `overlap: queue_all`"
            }
            Self::Limit => "a quota or a limit was reached",
            Self::OwnerDisabled => "the task's owner was disabled",
            Self::AutomaticPause => "the task was paused after repeated failures (pause_after_failures)",
            Self::NoHost => "no host, worker or slot was available",
            Self::NoPing => "the monitored job sent no ping",
            Self::Predecessor => "a predecessor did not succeed",
        }
    }
}

/// Who chose that an occurrence does not run, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excuse {
    /// What the person did, such as `paused`.
    pub action: Arc<str>,
    /// The person. Empty if the event that names them is gone.
    pub by: Arc<str>,
    /// The reason that they gave.
    pub why: Option<Arc<str>>,
}

impl Excuse {
    pub(super) fn outcome(action: &str, by: &Arc<str>, why: Option<Arc<str>>) -> EntryOutcome {
        EntryOutcome::Withheld(Arc::new(Self { action: action.into(), by: by.clone(), why }))
    }
}

impl fmt::Display for Excuse {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.action)?;
        if !self.by.is_empty() {
            write!(formatter, " by {}", self.by)?;
        }
        self.why.iter().try_for_each(|why| write!(formatter, ": {why}"))
    }
}

/// What became of an occurrence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryOutcome {
    /// It has no execution yet.
    Awaited,
    /// The occurrence's execution has not ended.
    Open,
    /// It succeeded in time.
    Succeeded,
    /// It succeeded this long after its deadline.
    Overdue(Span),
    /// It has no deadline, and a retry or a backfill succeeded after the next occurrence was due.
    MadeUp,
    /// The occurrence's execution ended with this status.
    Ended(Status),
    /// It did not run.
    NotRun(Cause),
    /// Somebody chose that it does not run.
    Withheld(Arc<Excuse>),
}

impl EntryOutcome {
    pub(super) fn is_success(&self) -> bool {
        matches!(self, Self::Succeeded | Self::Overdue(_) | Self::MadeUp)
    }
}

/// An operator's closing of an occurrence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resolution {
    /// The operator.
    pub by: Arc<str>,
    /// The operator's reason.
    pub reason: Arc<str>,
    /// When they closed it.
    pub at: Timestamp,
}

/// The execution of an entry. Most are derived from the scheduled time, and need no space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Link {
    None,
    Scheduled,
    Other(ExecutionId),
}

/// A step that an operator has skipped in a run for the occurrence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SkippedStep {
    pub(super) run: ExecutionId,
    pub(super) by: Arc<str>,
    pub(super) skip: StepSkip,
}

/// The facts that an ordinary success does not need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Notes {
    pub(super) deadline: Option<Timestamp>,
    /// The task from which it has its outcome.
    pub(super) predecessor: Option<TaskId>,
    pub(super) resolution: Option<Resolution>,
    #[serde(with = "Since::<26>")]
    pub(super) skipped_steps: Vec<SkippedStep>,
}

/// One due occurrence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The occurrence's scheduled time.
    pub at: Timestamp,
    /// The occurrence's date in the zone of its trigger. A successor has the date of its predecessor.
    pub day: Day,
    /// What became of it.
    pub outcome: EntryOutcome,
    pub(super) link: Link,
    pub(super) notes: Option<Box<Notes>>,
}

impl Entry {
    /// Describes a run that has ended without success and is no occurrence, so that no ledger has it.
    #[must_use]
    pub fn of_run(run: ExecutionId, at: Timestamp, status: Status, resolution: Option<Resolution>) -> Self {
        let notes = resolution.map(|it| Box::new(Notes { resolution: Some(it), ..Notes::default() }));
        Self { at, day: Day::in_utc(at), outcome: EntryOutcome::Ended(status), link: Link::Other(run), notes }
    }

    /// The occurrence's verdict.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        match self.outcome {
            EntryOutcome::Awaited | EntryOutcome::Open => Verdict::Pending,
            EntryOutcome::Succeeded => Verdict::Done,
            EntryOutcome::Overdue(_) | EntryOutcome::MadeUp => Verdict::Late,
            EntryOutcome::Withheld(_) => Verdict::Excused,
            EntryOutcome::Ended(_) | EntryOutcome::NotRun(_) if self.resolution().is_some() => {
                Verdict::Resolved
            }
            EntryOutcome::Ended(_) => Verdict::Failed,
            EntryOutcome::NotRun(_) => Verdict::Missing,
        }
    }

    /// Whether it affects health, incidents and exit codes: it failed or is missing, and is no mere overlap.
    #[must_use]
    pub fn is_problem(&self) -> bool {
        matches!(self.verdict(), Verdict::Failed | Verdict::Missing) && !self.is_tolerated()
    }

    /// Whether it is missing for an overlap, and has no deadline.
    pub(super) fn is_tolerated(&self) -> bool {
        self.outcome == EntryOutcome::NotRun(Cause::Overlap)
            && self.deadline().is_none()
            && self.resolution().is_none()
    }

    /// The occurrence's latest execution, or the one that succeeded.
    #[must_use]
    pub fn execution(&self, task: TaskId) -> Option<ExecutionId> {
        match self.link {
            Link::None => None,
            Link::Scheduled => Some(Occurrence::Scheduled(self.at).execution_id(task, self.at)),
            Link::Other(execution) => Some(execution),
        }
    }

    /// The occurrence's deadline, until it has succeeded.
    #[must_use]
    pub fn deadline(&self) -> Option<Timestamp> {
        self.notes.as_ref()?.deadline
    }

    /// The task from which it has its outcome.
    #[must_use]
    pub fn predecessor(&self) -> Option<TaskId> {
        self.notes.as_ref()?.predecessor
    }

    /// Who closed it, and why.
    #[must_use]
    pub fn resolution(&self) -> Option<&Resolution> {
        self.notes.as_ref()?.resolution.as_ref()
    }

    /// Explains its verdict; `None` if nothing needs explaining. `name_of` names the tasks that the reader may see.
    #[must_use]
    pub fn reason(&self, name_of: &dyn Fn(TaskId) -> Option<String>) -> Option<String> {
        let mut parts = Vec::from_iter(self.reason_of_outcome(name_of));
        for SkippedStep { by, skip, .. } in self.notes.iter().flat_map(|notes| &notes.skipped_steps) {
            parts.push(format!("step `{}` was skipped by {by}: {}", skip.name, skip.reason));
        }
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    fn reason_of_outcome(&self, name_of: &dyn Fn(TaskId) -> Option<String>) -> Option<String> {
        let predecessor = self.predecessor().map(name_of);
        let reason = match (&self.outcome, predecessor) {
            (EntryOutcome::Awaited | EntryOutcome::Open | EntryOutcome::Succeeded, _) => return None,
            (EntryOutcome::Overdue(by), _) => format!("it succeeded {} after its deadline", by.rough()),
            (EntryOutcome::MadeUp, _) => {
                "a retry or a backfill succeeded after the next occurrence was due".into()
            }
            (EntryOutcome::Ended(Status::TimedOut), _) => "it timed out".into(),
            (EntryOutcome::Ended(Status::Cancelled), _) => "it was cancelled".into(),
            (EntryOutcome::Ended(Status::Lost), _) => "it was lost with its worker".into(),
            (EntryOutcome::Ended(_), _) => "it failed".into(),
            (EntryOutcome::NotRun(Cause::Overlap), Some(Some(name))) => {
                format!("its predecessor `{name}` was skipped for an overlap")
            }
            (EntryOutcome::NotRun(_), Some(Some(name))) => {
                format!("its predecessor `{name}` did not succeed")
            }
            (EntryOutcome::NotRun(_), Some(None)) => Cause::Predecessor.explanation().into(),
            (EntryOutcome::NotRun(cause), None) => cause.explanation().into(),
            (EntryOutcome::Withheld(excuse), Some(Some(name))) => {
                format!("its predecessor `{name}` was {excuse}")
            }
            (EntryOutcome::Withheld(_), Some(None)) => "a predecessor was excused".into(),
            (EntryOutcome::Withheld(excuse), None) => excuse.to_string(),
        };
        Some(match self.resolution().filter(|_| self.verdict() == Verdict::Resolved) {
            Some(resolution) => format!("{reason}; resolved by {}: {}", resolution.by, resolution.reason),
            None => reason,
        })
    }

    pub(super) fn notes_mut(&mut self) -> &mut Notes {
        self.notes.get_or_insert_default()
    }

    /// Gives it an outcome of its own.
    pub(super) fn set_outcome(&mut self, outcome: EntryOutcome) {
        self.outcome = outcome;
        self.notes.iter_mut().for_each(|notes| notes.predecessor = None);
    }
}

/// The number of occurrences with each verdict.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    verdicts: [u64; Verdict::ALL.len()],
    /// The missing occurrences that are no problem.
    tolerated: u64,
}

impl Counts {
    /// The number with a verdict.
    #[must_use]
    pub fn of(&self, verdict: Verdict) -> u64 {
        self.verdicts[verdict as usize]
    }

    /// The number with any verdict.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.verdicts.iter().sum()
    }

    /// The number that were due, which leaves out the pending ones.
    #[must_use]
    pub fn due(&self) -> u64 {
        self.total() - self.of(Verdict::Pending)
    }

    /// The number of [problems](Entry::is_problem).
    #[must_use]
    pub fn problems(&self) -> u64 {
        self.of(Verdict::Failed) + self.of(Verdict::Missing) - self.tolerated
    }

    /// The worst verdict among them.
    #[must_use]
    pub fn worst(&self) -> Option<Verdict> {
        Verdict::WORST_FIRST.into_iter().find(|verdict| self.of(*verdict) > 0)
    }

    /// Counts `count` occurrences like this one.
    pub fn add(&mut self, entry: &Entry, count: u64) {
        self.verdicts[entry.verdict() as usize] += count;
        self.tolerated += if entry.is_tolerated() { count } else { 0 };
    }

    /// Adds other counts.
    pub fn merge(&mut self, other: &Self) {
        self.verdicts.iter_mut().zip(other.verdicts).for_each(|(own, other)| *own += other);
        self.tolerated += other.tolerated;
    }

    /// Takes back up to `count` occurrences like this one.
    pub(super) fn remove(&mut self, entry: &Entry, count: u64) {
        let own = &mut self.verdicts[entry.verdict() as usize];
        *own = own.saturating_sub(count);
        self.tolerated = self.tolerated.min(self.of(Verdict::Missing));
    }
}
