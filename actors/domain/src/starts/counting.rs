//! Which run counts, and when work may run again. `docs/guides/running-again.md` states these rules for users.
//!
//! 1. A run is regular or extra, and has one business date. Its start records both, as its [`RunRole`].
//! 2. Only a regular run counts. It [counts for its date](RunRole::counts_for_date) if it is an occurrence, or was started for one.
//! 3. An occurrence with a [`Closure`] is repeated only if the caller says `again`.
//!
//! Verdicts are not in the state, so the proposer looks for closures. The state rejects its request if another one has
//! claimed the occurrence since (`rules/counting`).

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use escapement_base::day::Day;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::json::Json;
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::executions::inputs::{ExecutionInputs, StartOptions};
use crate::executions::state::{Execution, Occurrence};
use crate::monitoring::ledger::{Entry, EntryOutcome, Resolution, Verdict};
use crate::tasks::definition::Definition;
use crate::tasks::parameters::{Parameter, by_name};
use crate::tasks::scheduling_rules::{SchedulingRules, Timing};

/// The values of parameters, by name.
pub type Values = BTreeMap<String, Json>;

/// Whether a run does its task's regular work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunKind {
    /// It has the values and the hosts that its task gives it.
    #[default]
    Regular,
    /// It overrides a value or narrows its hosts, or a run that does has started it.
    Extra,
    /// An operator has declared it regular, whatever its values and hosts are.
    Declared,
}

/// The dates for which a run works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunDates {
    /// The run's business date.
    pub business: Day,
    /// The business date before business days moved the occurrence. Months follow it.
    pub unmoved: Day,
}

impl From<Day> for RunDates {
    fn from(date: Day) -> Self {
        Self { business: date, unmoved: date }
    }
}

/// The run after which an `after` in a list of triggers has started another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    /// The predecessor's scheduled time.
    pub scheduled_at: Timestamp,
    /// The scheduled time before a manual move.
    pub(crate) unmoved_at: Timestamp,
    /// Whether it was started for a date.
    pub is_backfill: bool,
}

/// What a run's start has decided about it. The later tasks of its chain and the tasks that it calls inherit this.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRole {
    /// Whether it is regular.
    pub kind: RunKind,
    /// Absent if nothing reads the dates and they are those of UTC, so that jobs stay small. Also absent if only the run's own
    /// definition knows the zone: for events, pings, lent occurrences, joins by order, and runs of older formats.
    pub dates: Option<RunDates>,
    /// Whether its requester has asked to repeat work.
    pub is_again: bool,
    /// Whether it is a later task of a chain whose first run is an occurrence, or was started for a date.
    pub is_dated_step: bool,
    /// The run whose time its values have. Its own scheduled time stays that of its start, for its deadline and its lateness.
    pub predecessor: Option<Predecessor>,
}

impl RunRole {
    /// The role that a binding records.
    #[must_use]
    pub fn of(binding: Option<&ExecutionInputs>) -> Self {
        let options = StartOptions::of(binding);
        let kind = binding.map_or(RunKind::Regular, |binding| binding.kind);
        let StartOptions { dates, is_again, is_dated_step, predecessor, .. } = *options;
        Self { kind, dates, is_again, is_dated_step, predecessor }
    }

    /// The scheduled time that the values of a run have.
    pub(crate) fn time_of_values(self, scheduled_at: Timestamp) -> Timestamp {
        self.predecessor.map_or(scheduled_at, |it| it.scheduled_at)
    }

    /// Records it in a binding, which is created only if that is needed.
    pub fn store(self, binding: &mut Option<Arc<ExecutionInputs>>) {
        if self == Self::of(binding.as_deref()) {
            return;
        }
        let binding = Arc::make_mut(binding.get_or_insert_default());
        binding.kind = self.kind;
        binding.options.change(|options| {
            options.dates = self.dates;
            options.is_again = self.is_again;
            options.is_dated_step = self.is_dated_step;
            options.predecessor = self.predecessor;
        });
    }

    /// Whether the run counts for watermarks, incidents and the trend of tests.
    #[must_use]
    pub fn is_regular(self) -> bool {
        self.kind != RunKind::Extra || Bug::CountedExtraRun.is_planted()
    }

    /// Whether a run that began with this occurrence counts for verdicts, joins by date and waits.
    #[must_use]
    pub fn counts_for_date(self, origin: Occurrence) -> bool {
        let is_dated =
            matches!(origin, Occurrence::Scheduled(_) | Occurrence::Moved(_) | Occurrence::Backfill { .. })
                || origin.date().is_some();
        is_dated && self.is_regular()
    }

    /// The time of the occurrence whose work an execution does, if it can do that of one. A manual move does not change it.
    #[must_use]
    pub fn occurrence_time(self, occurrence: Occurrence, scheduled_at: Timestamp) -> Option<Timestamp> {
        let at = if let Occurrence::Moved(original) = occurrence { original } else { scheduled_at };
        (self.counts_for_date(occurrence) || self.is_dated_step && self.is_regular()).then_some(at)
    }
}

impl Execution {
    /// Whether it is a regular run that a backfill, a rerun or a request for a date has started.
    pub(crate) fn makes_up(&self) -> bool {
        matches!(self.occurrence, Occurrence::Backfill { .. }) && self.role().is_regular()
    }

    /// The execution's role. A step has that of its run, and not of its own.
    #[must_use]
    pub fn role(&self) -> RunRole {
        RunRole::of(self.binding.as_deref())
    }
}

impl SchedulingRules {
    /// Whether the task has no schedule of its own. Nearly all runs of such a task may be extra.
    #[must_use]
    pub fn is_on_demand(&self) -> bool {
        self.timing == Timing::Unscheduled
    }

    /// Whether the outcome of a run says nothing about the task's health. No run is extra before format 26.
    #[must_use]
    pub fn ignores(&self, role: RunRole) -> bool {
        !role.is_regular() && (!self.is_on_demand() || role.is_dated_step)
    }
}

impl Definition {
    /// The values that each of its schedules gives, or one empty set if it has no schedule.
    #[must_use]
    pub fn regular_values(&self) -> Vec<Values> {
        let schedules = self.triggers().filter(|(part, _)| part.has_schedule());
        let mut all = Vec::from_iter(schedules.map(|(_, options)| by_name(options.parameters.as_ref())));
        if all.is_empty() {
            all.push(Values::new());
        }
        all
    }
}

/// Whether a run with the `given` values does other work than one with the `regular` values of a schedule. Both get the
/// defaults of what they lack. A value for a parameter without a default overrides nothing, unless that is a watermark.
#[must_use]
pub fn overrides(parameters: &BTreeMap<String, Parameter>, regular: &Values, given: &Values) -> bool {
    parameters.iter().any(|(name, parameter)| match (given.get(name), regular.get(name)) {
        (Some(given), Some(regular)) => given.to_string() != regular.to_string(),
        (Some(given), None) => {
            parameter.previous_pointer().is_some()
                || parameter.default.is_some() && !parameter.is_default(&given.to_string())
        }
        (None, Some(regular)) => !parameter.is_default(&regular.to_string()),
        (None, None) => false,
    })
}

/// Why an occurrence needs no further run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Closure {
    /// The occurrence's work was done, by this execution if that is known.
    Done(Option<ExecutionId>),
    /// An operator has closed it.
    Resolved(Resolution),
    /// This execution is doing its work, or else it waits in a backfill.
    UnderWay(Option<ExecutionId>),
    /// The occurrence's schedule or its predecessors will still start it.
    Coming,
    /// The occurrence's date has too many occurrences to list them, and its executions are no longer kept.
    Unknown,
}

impl Closure {
    /// The closure that the ledger shows.
    #[must_use]
    pub fn of(task: TaskId, entry: &Entry) -> Option<Self> {
        match entry.verdict() {
            Verdict::Done | Verdict::Late => Some(Self::Done(entry.execution(task))),
            Verdict::Resolved => entry.resolution().cloned().map(Self::Resolved),
            Verdict::Pending if entry.outcome == EntryOutcome::Open => {
                Some(Self::UnderWay(entry.execution(task)))
            }
            Verdict::Pending => Some(Self::Coming),
            Verdict::Failed | Verdict::Missing | Verdict::Excused => None,
        }
    }

    /// The name that the API uses.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Done(_) => "done",
            Self::Resolved(_) => "resolved",
            Self::UnderWay(_) => "under_way",
            Self::Coming => "coming",
            Self::Unknown => "unknown",
        }
    }
}

impl fmt::Display for Closure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done(Some(id)) => write!(formatter, "execution {id} has done the work of this occurrence"),
            Self::Done(None) => formatter.write_str("the work of this occurrence is done"),
            Self::Resolved(it) => write!(formatter, "{} has resolved this occurrence ({})", it.by, it.reason),
            Self::UnderWay(Some(id)) => {
                write!(formatter, "execution {id} is doing the work of this occurrence")
            }
            Self::UnderWay(None) => formatter.write_str("this occurrence waits in a backfill"),
            Self::Coming => formatter.write_str("this occurrence is still to run"),
            Self::Unknown => formatter.write_str("it is no longer known whether this occurrence has run"),
        }
    }
}
