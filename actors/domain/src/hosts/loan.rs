//! Loans: the coming occurrences of a task with `offline`, which its host runs without the cluster.
//!
//! While a loan is open, the cluster fires none of the task's instants up to the loan's end. The host decides each
//! lent occurrence and reports it, in order. Only the host can say which ones it has not started, so a change of the
//! task recalls the loan, and the cluster takes over when the host has returned it.
//!
//! Invariant: a lent occurrence gets exactly one outcome, or is returned without having started.
//!
//! 1. On a heartbeat, the node proposes a loan of the coming instants (the service's `agents/gateway/loans`), and
//!    responds with them and the order.
//! 2. The agent stores the loan in its ledger. When an instant is due, it stores its decision, and then starts a
//!    supervisor.
//! 3. The wheel passes the same instant without firing it.
//! 4. A later heartbeat reports the decision, and `apply` records the execution or the skip. Output and result
//!    follow as for any attempt.

use std::collections::VecDeque;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::AgentId;
use crate::tasks::scheduling_rules::SchedulingRules;

/// How far a host's clock may differ from the cluster's. Beyond that, nothing is lent and no outcome is settled early.
pub const CLOCK_ERROR_MAX: Span = Span::seconds(30);

/// An open loan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loan {
    /// The fencing token of the record that opened it.
    pub id: u64,
    /// The version of the lent definition.
    pub task_version: u32,
    /// The task's revision when it was lent.
    pub revision: u64,
    /// The rules of the lent definition.
    pub rules: Arc<SchedulingRules>,
    /// The loan's end.
    pub until: Timestamp,
    /// The first occurrence after its end.
    pub following: Option<Timestamp>,
    /// The occurrences without an outcome, in order.
    pub pending: VecDeque<LentOccurrence>,
    /// The last occurrence with an outcome, or else the end of the previous loan. A host's clock may be ahead, so it
    /// may be in the future.
    pub decided: Option<Timestamp>,
    /// When it was recalled. Occurrences up to then remain the host's.
    pub recalled_at: Option<Timestamp>,
}

/// An occurrence in a loan.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LentOccurrence {
    /// The occurrence's instant.
    pub at: Timestamp,
    /// The fencing token of its attempt: that of the record that lent it.
    pub token: u64,
}

/// The instants of a task that the cluster does not fire.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LentWindow {
    /// The last such instant.
    pub until: Timestamp,
    /// The holder of the loan, until that has ended.
    pub host: Option<Arc<str>>,
    /// Whether the loan has exactly the instants that would fire. The cluster then still records the forbidden and
    /// the skipped ones.
    pub is_exact: bool,
}

/// Marks the records of a lent occurrence, which may be written long after it ran.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lent {
    /// The host.
    pub host: Arc<str>,
    /// The fencing token under which it was lent.
    pub token: u64,
    /// When the host started or skipped it. If that is unknown, its instant.
    pub handled_at: Timestamp,
}

/// What a host did with a lent occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LentOutcome {
    /// The occurrence's instant.
    pub at: Timestamp,
    /// When the host decided it.
    pub handled_at: Timestamp,
    /// The decision.
    pub decision: LentDecision,
}

/// A host's decision on a lent occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LentDecision {
    /// It was journaled to start.
    Started,
    /// An earlier attempt of the task was running.
    Overlap,
    /// It was too late for the misfire policy.
    Missed,
    /// It may or may not have started.
    Unknown,
}

/// A request about the loan of one task, from the node that its agent is connected to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoanRequest {
    /// The agent.
    pub agent: AgentId,
    /// The task.
    pub task: TaskId,
    /// The change. One that is stale or repeated has no effect.
    pub change: LoanChange,
}

/// A change of a loan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoanChange {
    /// Opens or extends it.
    Lend(LoanPlan),
    /// Records outcomes.
    Report {
        /// The loan's identifier.
        loan: u64,
        /// The outcomes, in order.
        outcomes: Vec<LentOutcome>,
    },
    /// Ends a recalled loan.
    Return {
        /// The loan's identifier.
        loan: u64,
        /// The host has started nothing after this instant, and never will.
        through: Timestamp,
        /// Where the schedule continues.
        resumption: Resumption,
    },
    /// Recalls it, because its host has decided occurrences that are not due.
    Recall {
        /// The loan's identifier.
        loan: u64,
        /// The format version that added this variant.
        since: Since<23>,
    },
}

/// The instants to lend, as the proposer computed them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoanPlan {
    /// The task's revision.
    pub revision: u64,
    /// The start of the planned period.
    pub from: Timestamp,
    /// The loan's end.
    pub until: Timestamp,
    /// The loan's instants that no calendar forbids, in order.
    pub instants: Vec<Timestamp>,
    /// The first such instant after it.
    pub following: Option<Timestamp>,
}

/// Where a schedule continues after a loan, as the proposer computed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resumption {
    /// The task's revision.
    pub revision: u64,
    /// The latest of the return, the loan's last outcome and the task's last change.
    pub after: Timestamp,
    /// The first instant after that, other than a covered one.
    pub next: Option<Timestamp>,
    /// The time at which a new schedule would repeat a date that the host has settled under the old one.
    #[serde(with = "Since::<26>")]
    pub covered: Option<Timestamp>,
}

/// A fact about the loan of a task.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoanEvent {
    /// The task's slot.
    pub slot: u32,
    /// The task.
    pub task: TaskId,
    /// The fact.
    pub fact: LoanFact,
}

/// What happened to a loan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LoanFact {
    /// It was opened or extended. The record's sequence plus `token_offset` is the fencing token of these occurrences.
    Lent {
        /// The host.
        host: Arc<str>,
        /// The added occurrences, in order.
        instants: Vec<Timestamp>,
        /// The loan's end now.
        until: Timestamp,
        /// The first occurrence after that.
        following: Option<Timestamp>,
        /// 0 unless the tenant was restored or imported.
        #[serde(with = "Since::<23>")]
        token_offset: u64,
    },
    /// Instants passed that the cluster does not fire. This is no outcome: the host's reports bring those.
    Passed {
        /// The first of them.
        first: Timestamp,
        /// The last of them.
        last: Timestamp,
        /// How many.
        count: u32,
        /// The instant that follows.
        next: Option<Timestamp>,
    },
    /// The host must return it.
    Recalled,
    /// It was returned or written off. Every lent occurrence up to `until` has an outcome, and no later one has.
    Ended {
        /// The cluster fires the instants after this one, even those that have passed.
        until: Timestamp,
        /// The task's first instant that is not settled.
        next: Option<Timestamp>,
    },
}

impl LoanFact {
    /// The name of the event in the log, streams and notifications.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Self::Lent { .. } => "OccurrencesLent",
            Self::Passed { .. } => "OccurrencesLeftToHost",
            Self::Recalled => "LoanRecalled",
            Self::Ended { .. } => "LoanEnded",
        }
    }
}

/// Why the occurrences of a task with `offline` cannot be lent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoanObstacle {
    /// The task is paused or finished, or its tenant is paused.
    #[error("the task is not active")]
    NotActive,
    /// No agent matches.
    #[error("its host has not joined, was revoked, lacks the labels, or is too old for this task")]
    NoHost,
    /// The agent is drained.
    #[error("its host is drained")]
    Drained,
    /// The owner is disabled.
    #[error("its owner is disabled")]
    OwnerDisabled,
    /// Only the cluster can enforce a limit.
    #[error("the limit on {0} applies to it")]
    Limited(String),
}
