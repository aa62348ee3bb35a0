//! The exemptions of a task's tests: cases that are quarantined, and runs that are excluded from flakiness.
//!
//! They are state of the task and not part of its definition, so an update keeps them. A quarantine expires without an
//! event, because its readers compare its end with their time.
//!
//! Invariant: a quarantine that is in force ends only by request, or with its task.

use std::fmt;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::footprint;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

use crate::messages::command::Request;

/// The quarantined cases of a task.
pub(crate) const QUARANTINES_MAX: usize = 200;
/// The excluded runs of a task. A further one replaces the oldest.
pub const EXCLUSIONS_MAX: usize = 100;
/// The text of a task's exemptions. They must fit beside its definition into the command that restores it.
pub(crate) const EXEMPTIONS_BYTES_MAX: usize = 40 * 1024;

/// The case or run that is exempt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Target {
    /// The case with this full name, in every step, matrix item and shard.
    Case(Arc<str>),
    /// A run.
    Run(ExecutionId),
}

/// The quarantine of a case, or the exclusion of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exemption {
    /// The case or run.
    pub target: Target,
    /// The number of the run, which may outlast its execution.
    pub number: Option<u64>,
    /// When a quarantine expires.
    pub until: Option<Timestamp>,
    /// A human-readable reason.
    pub reason: Arc<str>,
    /// Who last set it.
    pub by: Arc<str>,
    /// Since when it has been in force without a break.
    pub since: Timestamp,
}

/// A change of a task's exemptions, as a request and as an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExemptionChange {
    /// Adds or replaces an exemption.
    Set(Exemption),
    /// Removes an exemption.
    End(Target),
}

/// The exemptions of one task, ordered by target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exemptions(Option<Arc<Vec<Exemption>>>);

footprint! {
    match Exemptions, 8 {
        Self(all) => [all],
    }
}

impl Target {
    /// The full name, if it is a case.
    #[must_use]
    pub fn case(&self) -> Option<&str> {
        if let Self::Case(name) = self { Some(name) } else { None }
    }

    /// The execution, if it is a run.
    #[must_use]
    pub fn run(&self) -> Option<ExecutionId> {
        if let Self::Run(run) = self { Some(*run) } else { None }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Case(name) => name.fmt(formatter),
            Self::Run(run) => run.fmt(formatter),
        }
    }
}

impl Exemption {
    /// An exemption to request. The state machine fills in `by` and `since`.
    #[must_use]
    pub fn new(target: Target, until: Option<Timestamp>, reason: &str) -> Self {
        Self { target, number: None, until, reason: reason.into(), by: Arc::default(), since: Timestamp(0) }
    }

    /// Whether it has not expired.
    #[must_use]
    pub fn is_in_force(&self, now: Timestamp) -> bool {
        self.until.is_none_or(|until| now < until)
    }

    /// The full name of its case, or the number of its run, such as `#86`.
    #[must_use]
    pub fn label(&self) -> String {
        self.number.map_or_else(|| self.target.to_string(), |number| format!("#{number}"))
    }
}

impl ExemptionChange {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Set(Exemption { target: Target::Case(_), .. }) => "TestQuarantined",
            Self::Set(_) => "TestRunExcluded",
            Self::End(Target::Case(_)) => "TestQuarantineEnded",
            Self::End(_) => "TestRunIncluded",
        }
    }

    /// The case or run that it concerns.
    #[must_use]
    pub fn target(&self) -> &Target {
        let (Self::Set(Exemption { target, .. }) | Self::End(target)) = self;
        target
    }

    /// The exemption afterwards.
    #[must_use]
    pub fn exemption(&self) -> Option<&Exemption> {
        if let Self::Set(exemption) = self { Some(exemption) } else { None }
    }

    /// The request that applies it to a task.
    #[must_use]
    pub fn request(self, task: TaskId) -> Request {
        Request::Exemption { change: Box::new(self), task, since: Since }
    }
}

impl Exemptions {
    pub(crate) const NONE: Self = Self(None);

    /// All of them, including expired quarantines.
    #[must_use]
    pub fn all(&self) -> &[Exemption] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }

    /// The exemption of a target, even if it has expired.
    #[must_use]
    pub fn get(&self, target: &Target) -> Option<&Exemption> {
        self.all().iter().find(|it| it.target == *target)
    }

    /// The quarantines that are in force, each with the full name of its case.
    pub fn quarantined(&self, now: Timestamp) -> impl Iterator<Item = (&str, &Exemption)> {
        self.all().iter().filter_map(move |it| it.is_in_force(now).then_some((it.target.case()?, it)))
    }

    /// The quarantine of a case, if it is in force.
    #[must_use]
    pub fn quarantine(&self, full_name: &str, now: Timestamp) -> Option<&Exemption> {
        let at = self.all().partition_point(|it| it.target.case().is_some_and(|name| name < full_name));
        self.all().get(at).filter(|it| it.target.case() == Some(full_name) && it.is_in_force(now))
    }

    /// The exclusion of a run from flakiness.
    #[must_use]
    pub fn exclusion(&self, run: ExecutionId) -> Option<&Exemption> {
        self.get(&Target::Run(run))
    }

    /// The exemptions after a change, which may exceed the limits.
    pub(crate) fn after(&self, change: &ExemptionChange, now: Timestamp) -> Self {
        let mut all = self.all().to_vec();
        all.retain(|it| it.target != *change.target());

        if let Some(new) = change.exemption() {
            let cases = count_cases(&all);
            if new.target.run().is_some() && all.len() - cases >= EXCLUSIONS_MAX {
                all.remove(cases);
            }
            all.insert(all.partition_point(|it| it.target < new.target), new.clone());
        }

        // An expired quarantine explains why its case fails runs again, so it stays until its place is needed.
        if count_cases(&all) > QUARANTINES_MAX || text_bytes(&all) > EXEMPTIONS_BYTES_MAX {
            all.retain(|it| it.is_in_force(now));
        }
        all.shrink_to_fit();
        Self((!all.is_empty()).then(|| Arc::new(all)))
    }

    /// The share of these exemptions in the tenant's memory account.
    pub(crate) fn memory_bytes(&self) -> usize {
        const ENTRY_BYTES: usize = 160;
        self.all().len() * ENTRY_BYTES + text_bytes(self.all())
    }
}

pub(crate) fn count_cases(all: &[Exemption]) -> usize {
    all.partition_point(|it| it.target.case().is_some())
}

pub(crate) fn text_bytes(all: &[Exemption]) -> usize {
    all.iter().map(|it| it.target.case().map_or(0, str::len) + it.reason.len() + it.by.len()).sum()
}
