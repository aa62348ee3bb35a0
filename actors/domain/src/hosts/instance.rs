//! Instances: the processes that run as one agent, and the attempts that the current one has accepted.
//!
//! A copy of a data directory has the agent's key, so the key does not identify a process. Each start of an agent is an
//! instance, and the cluster serves only the current one. Another instance replaces it at once if the current one is
//! known to have ended. Otherwise it claims the agent, and both get a probe to repeat in their next request. A request
//! may be delayed, but one that repeats a probe was sent after it. If both repeat it, both are alive and the claimant is
//! refused. If only the claimant does, it takes over after [`RESPONSE_TIMEOUT`].
//!
//! Invariants: only the current instance accepts attempts, and an accepted attempt is never sent again.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::footprint;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::AgentId;
use super::protocol::AttemptId;

/// How long an instance has to accept an attempt or to repeat a probe.
pub const RESPONSE_TIMEOUT: Span = Span::seconds(10);
/// How much longer than `timeout` and `kill_grace` a supervisor gets to end its attempt by itself.
pub const TIMEOUT_MARGIN: Span = Span::seconds(20);
/// How long a host has to kill an overdue attempt.
pub const KILL_TIMEOUT: Span = Span::seconds(10);
/// The tasks for which a refused instance reports its lent starts.
pub const LENT_STARTS_MAX: usize = 16;
/// The stalled runs that one command ends. Each may have many hosts.
pub const STALLS_PER_COMMAND_MAX: usize = 8;
/// The claims of one agent. Further claimants wait.
const CLAIMS_MAX: usize = 16;
/// How long a claim is kept when its instance does not return.
const CLAIM_LIFETIME: Span = Span::minutes(1);
/// How long an agent counts as duplicated after a refusal. A service manager restarts a refused instance sooner.
const DUPLICATE_LIFETIME: Span = Span::minutes(5);

/// One start of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// A random number.
    pub id: u64,
    /// Identifies the lock of its data directory in the current boot of its machine.
    pub lock: Option<u64>,
    /// Identifies its data directory and its machine across boots.
    pub origin: Option<u64>,
    /// The time from that boot to its start.
    pub started: Span,
    /// Where an administrator finds it.
    pub description: Arc<str>,
}

impl Instance {
    /// An instance with these fields, and without an origin.
    #[must_use]
    pub fn new(id: u64, lock: Option<u64>, started: Span, description: Arc<str>) -> Self {
        Self { id, lock, origin: None, started, description }
    }

    /// Whether it has acquired the lock that `earlier` held, which has therefore ended.
    fn follows(&self, earlier: &Self) -> bool {
        self.lock.is_some() && self.lock == earlier.lock && self.started > earlier.started
    }
}

/// What an instance says about itself in each request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceReport {
    /// The instance.
    pub instance: Instance,
    /// The probe of the last response; 0 if it had none.
    pub probe: u64,
    /// Whether this is its last request.
    pub is_stopping: bool,
    /// Why it cannot start work.
    pub obstacle: Option<Arc<str>>,
    /// The lent occurrences that it has started and the cluster has not acknowledged.
    pub lent_starts: Vec<LentStarts>,
    /// The lent occurrences that it has started from an outdated ledger.
    pub repeated: Vec<LentStarts>,
}

impl InstanceReport {
    /// The report of an instance that has nothing more to say.
    #[must_use]
    pub fn of(instance: Instance) -> Self {
        Self {
            instance,
            probe: 0,
            is_stopping: false,
            obstacle: None,
            lent_starts: Vec::new(),
            repeated: Vec::new(),
        }
    }
}

/// Lent occurrences of one task that an instance has started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LentStarts {
    /// The task.
    pub task: TaskId,
    /// The first of them.
    pub first: Timestamp,
    /// The last of them.
    pub last: Timestamp,
    /// How many.
    pub count: u32,
}

/// A request about the instances of an agent and their attempts. One that is stale or repeated has no effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InstanceRequest {
    /// An instance has sent a request.
    Report {
        /// The agent.
        agent: AgentId,
        /// The instance's report, or `None` if its release is older than format 23.
        report: Option<InstanceReport>,
    },
    /// The instance with this identifier is about to start attempts.
    Accept {
        /// The agent.
        agent: AgentId,
        /// The identifier of the instance.
        instance: u64,
        /// The attempts that it is about to start.
        attempts: Vec<AttemptId>,
    },
    /// Attempts run past their timeout.
    Overdue {
        /// The agent.
        agent: AgentId,
        /// Each attempt, and whether its host has been asked to kill it.
        attempts: Vec<(AttemptId, bool)>,
    },
    /// Attempts were not accepted in time.
    Withdraw(Vec<AttemptId>),
    /// An administrator cancels an execution without waiting for its hosts.
    Abandon(ExecutionId),
    /// Runs hold up others while they wait only for silent hosts, or for those runs.
    EndStalls(Vec<ExecutionId>),
}

/// What happened to the instances of an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum InstanceFact {
    /// This instance is the current one, or one of an older release is.
    Started(Option<Instance>),
    /// The current instance has stopped.
    Stopped,
    /// The instance with this identifier waits to replace the current one. The record's sequence is its probe.
    Claimed(u64),
    /// The current instance did not accept an attempt. The record's sequence is its probe.
    Unresponsive,
    /// The current instance has repeated this probe.
    Responded(u64),
    /// A claimant was refused because the current instance is alive, or the current one started from outdated data.
    Duplicated(Duplicate),
    /// No claimant has been refused for some time.
    Unique,
    /// The current instance cannot start work for this reason, or can again.
    Obstacle(Option<Arc<str>>),
}

impl InstanceFact {
    /// The name of the event in the log, streams and notifications.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Started(_) => "AgentStarted",
            Self::Stopped => "AgentStopped",
            Self::Claimed(_) => "AgentClaimed",
            Self::Unresponsive => "AgentUnresponsive",
            Self::Responded(_) => "AgentResponded",
            Self::Duplicated(_) => "AgentDuplicated",
            Self::Unique => "AgentUnique",
            Self::Obstacle(Some(_)) => "AgentBlocked",
            Self::Obstacle(None) => "AgentUnblocked",
        }
    }
}

/// Two instances that started from the same data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Duplicate {
    /// The description of the one that continues.
    pub current: Arc<str>,
    /// The other one, unless it has ended.
    pub refused: Option<Instance>,
    /// The lent occurrences that may have run twice.
    pub lent_starts: Vec<LentStarts>,
}

impl std::fmt::Display for Duplicate {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { current, refused, lent_starts } = self;
        match refused {
            Some(refused) => {
                write!(formatter, "it runs as {current}, so {} was refused", refused.description)?
            }
            None => write!(formatter, "{current} started from an older copy of its data directory")?,
        }
        for LentStarts { task, first, last, count } in lent_starts {
            match count {
                1 => write!(formatter, "; the occurrence of task {task} at {first}")?,
                _ => write!(formatter, "; {count} occurrences of task {task} from {first} to {last}")?,
            }
            formatter.write_str(" may have run twice")?;
        }
        Ok(())
    }
}

/// How far an agent has come with an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Acceptance {
    /// It has not started, and will not unless it is accepted.
    Offered,
    /// It may have started.
    Accepted {
        /// When.
        at: Timestamp,
        /// The only instance that may start it; 0 if it is lent.
        instance: u64,
    },
    /// At this time, its host was asked to kill it for its timeout.
    Overdue(Timestamp),
}

/// An instance's standing with the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Standing {
    /// The cluster's format has no instances, so attempts start without an acceptance.
    Untracked,
    /// It is the current instance.
    Current,
    /// It must start nothing, and repeat its request.
    Waiting,
    /// It must stop, because the instance with this description is alive.
    Refused(Arc<str>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Claim {
    probe: u64,
    at: Timestamp,
    is_refused: bool,
}

footprint! { flat Claim: 24, }

/// The current instance of an agent, and its claimants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instances {
    current: Instance,
    is_stopped: bool,
    obstacle: Option<Arc<str>>,
    /// The last probe of the current instance, and the last that it has repeated.
    probe: u64,
    responded: u64,
    /// The probe that it must repeat before it gets work again.
    unresponsive: u64,
    claims: BTreeMap<u64, Claim>,
    duplicate: Option<(Timestamp, Duplicate)>,
    /// When an instance last replaced one of another data directory or boot.
    taken_over_at: Option<Timestamp>,
    /// When an instance last replaced one of another origin, whose supervisors may still run.
    copied_at: Option<Timestamp>,
}

footprint! {
    Instances, 280 {
        heap: current, obstacle, claims, duplicate;
        flat: is_stopped, probe, responded, unresponsive, taken_over_at, copied_at;
    }
}

impl Instances {
    /// The current instance.
    #[must_use]
    pub fn current(&self) -> &Instance {
        &self.current
    }

    /// Why the current instance cannot start work.
    #[must_use]
    pub fn obstacle(&self) -> Option<&Arc<str>> {
        self.obstacle.as_ref()
    }

    /// When an instance last replaced one whose attempts it may not know.
    pub(crate) fn taken_over_at(&self) -> Option<Timestamp> {
        self.taken_over_at
    }

    /// Whether an instance of another boot or data directory has made contact since this time.
    pub(crate) fn has_arrival_since(&self, since: Timestamp) -> bool {
        self.taken_over_at > Some(since) || self.claims.values().any(|claim| claim.at > since)
    }

    /// When an instance last replaced one whose machine or data directory it does not have.
    pub(crate) fn copied_at(&self) -> Option<Timestamp> {
        self.copied_at
    }

    /// The last refusal, if it is recent.
    #[must_use]
    pub fn duplicate(&self) -> Option<&Duplicate> {
        self.duplicate.as_ref().map(|(_, duplicate)| duplicate)
    }

    /// Whether the current instance has been silent since it failed to accept an attempt.
    #[must_use]
    pub fn is_unresponsive(&self) -> bool {
        self.responded < self.unresponsive
    }

    /// Whether attempts may be offered.
    #[must_use]
    pub fn takes_work(&self) -> bool {
        !self.is_stopped
            && !self.is_unresponsive()
            && (self.obstacle.is_none() || Bug::IgnoredObstacle.is_planted())
    }

    /// An instance's standing, and the probe that it must repeat.
    #[must_use]
    pub fn standing_of(&self, id: u64) -> (Standing, u64) {
        match self.claims.get(&id) {
            _ if id == self.current.id || Bug::ServedClone.is_planted() => (Standing::Current, self.probe),
            Some(claim) if claim.is_refused => (Standing::Refused(self.current.description.clone()), 0),
            claim => (Standing::Waiting, claim.map_or(0, |claim| claim.probe)),
        }
    }

    /// Decides what a report changes. `is_exclusive` says that the agent cannot run twice, as is true of a node.
    #[must_use]
    pub fn decide(
        known: Option<&Self>,
        report: Option<&InstanceReport>,
        is_exclusive: bool,
        now: Timestamp,
    ) -> Vec<InstanceFact> {
        let Some(report) = report else {
            return known.map(|_| InstanceFact::Started(None)).into_iter().collect();
        };
        let Some(known) = known else { return Self::replacement(None, report) };
        let id = report.instance.id;
        if id == known.current.id {
            return known.changes(report, now);
        }
        let claim = known.claims.get(&id);
        if claim.is_some_and(|claim| claim.is_refused) {
            return Vec::new();
        }
        if is_exclusive || known.is_stopped || report.instance.follows(&known.current) {
            return Self::replacement(Some(known), report);
        }
        match claim {
            None if known.recent_claims(now) < CLAIMS_MAX => vec![InstanceFact::Claimed(id)],
            Some(claim) if claim.probe == report.probe && known.responded >= claim.probe => {
                vec![InstanceFact::Duplicated(Duplicate {
                    current: known.current.description.clone(),
                    refused: Some(report.instance.clone()),
                    lent_starts: report.lent_starts.clone(),
                })]
            }
            Some(claim) if claim.probe == report.probe && now.since(claim.at) >= RESPONSE_TIMEOUT => {
                Self::replacement(Some(known), report)
            }
            Some(_) | None => Vec::new(),
        }
    }

    fn recent_claims(&self, now: Timestamp) -> usize {
        self.claims.values().filter(|claim| now.since(claim.at) < CLAIM_LIFETIME).count()
    }

    /// The obstacle is recorded with the start, so that no attempt is offered in between.
    fn replacement(known: Option<&Self>, report: &InstanceReport) -> Vec<InstanceFact> {
        let mut facts = vec![InstanceFact::Started(Some(report.instance.clone()))];
        if known.and_then(Self::obstacle) != report.obstacle.as_ref() {
            facts.push(InstanceFact::Obstacle(report.obstacle.clone()));
        }
        facts.extend(report.is_stopping.then_some(InstanceFact::Stopped));
        facts
    }

    fn changes(&self, report: &InstanceReport, now: Timestamp) -> Vec<InstanceFact> {
        // Its earlier requests may arrive after its last one.
        if self.is_stopped {
            return Vec::new();
        }
        if report.is_stopping {
            return vec![InstanceFact::Stopped];
        }
        let has_responded = report.probe > self.responded && report.probe <= self.probe;
        let is_unique = self.duplicate.as_ref().is_some_and(|(at, _)| now.since(*at) >= DUPLICATE_LIFETIME);
        let repeated = Duplicate {
            current: self.current.description.clone(),
            refused: None,
            lent_starts: report.repeated.clone(),
        };
        let has_repeated = !report.repeated.is_empty() && self.duplicate() != Some(&repeated);
        let facts = [
            (report.obstacle != self.obstacle).then(|| InstanceFact::Obstacle(report.obstacle.clone())),
            has_responded.then_some(InstanceFact::Responded(report.probe)),
            is_unique.then_some(InstanceFact::Unique),
            has_repeated.then_some(InstanceFact::Duplicated(repeated)),
        ];
        facts.into_iter().flatten().collect()
    }

    /// The state after the record with this sequence and time.
    pub(crate) fn evolve(
        known: Option<Self>,
        fact: &InstanceFact,
        sequence: u64,
        at: Timestamp,
    ) -> Option<Self> {
        if let InstanceFact::Started(instance) = fact {
            let current = instance.clone()?;
            let taken_over_at = known
                .as_ref()
                .and_then(|it| if current.follows(&it.current) { it.taken_over_at } else { Some(at) });
            let copied_at = known.as_ref().and_then(|it| {
                let origins = current.origin.zip(it.current.origin);
                if origins.is_some_and(|(new, old)| new != old) { Some(at) } else { it.copied_at }
            });
            // Their incidents stay open until their own ends are recorded.
            let (obstacle, duplicate) = known.map(|it| (it.obstacle, it.duplicate)).unwrap_or_default();
            return Some(Self {
                current,
                taken_over_at,
                copied_at,
                is_stopped: false,
                obstacle,
                probe: 0,
                responded: 0,
                unresponsive: 0,
                claims: BTreeMap::new(),
                duplicate,
            });
        }
        let mut known = known?;
        match fact {
            InstanceFact::Started(_) => {}
            InstanceFact::Stopped => known.is_stopped = true,
            InstanceFact::Claimed(id) => {
                known.claims.retain(|_, claim| at.since(claim.at) < CLAIM_LIFETIME);
                known.claims.insert(*id, Claim { probe: sequence, at, is_refused: false });
                known.probe = sequence;
            }
            InstanceFact::Unresponsive => (known.probe, known.unresponsive) = (sequence, sequence),
            InstanceFact::Responded(probe) => known.responded = *probe,
            InstanceFact::Duplicated(duplicate) => {
                if let Some(claim) = duplicate.refused.as_ref().and_then(|it| known.claims.get_mut(&it.id)) {
                    claim.is_refused = true;
                }
                known.duplicate = Some((at, duplicate.clone()));
            }
            InstanceFact::Unique => known.duplicate = None,
            InstanceFact::Obstacle(obstacle) => known.obstacle.clone_from(obstacle),
        }
        Some(known)
    }

    /// Applies a correction of the clock.
    pub(crate) fn rewind(&mut self, back: &impl Fn(Timestamp) -> Timestamp) {
        self.claims.values_mut().for_each(|claim| claim.at = back(claim.at));
        self.duplicate.iter_mut().for_each(|(at, _)| *at = back(*at));
        self.taken_over_at = self.taken_over_at.map(back);
        self.copied_at = self.copied_at.map(back);
    }
}
