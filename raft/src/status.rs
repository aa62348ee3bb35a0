//! A node's view of its group.
//!
//! A status is a point-in-time view and guarantees nothing; only a proposal's result or a read barrier does.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::{Instant as _, ServerState};

use crate::change::{lag, silent, voters};
use crate::consensus::{Metrics, ServerMetrics};
use crate::group::Group;
use crate::member::{Member, NodeId};

/// A leader has lost its quorum when no majority has responded for this many of the longest election
/// timeouts: one for its lease to expire, and one for the others to elect a successor.
const QUORUM_TIMEOUT_ELECTIONS: u32 = 2;

/// A node's role in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Receives the log and does not vote, or is not a member.
    Learner,
    /// Follows a leader, or waits for one.
    Follower,
    /// Stands for election.
    Candidate,
    /// Leads.
    Leader,
    /// Has stopped.
    Stopped,
}

impl Role {
    /// The role's lower-case name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Learner => "learner",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Stopped => "stopped",
        }
    }
}

/// A node's view of the leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// The leader. Two nodes can differ for a while.
    pub leader: Option<NodeId>,
    /// The term.
    pub term: u64,
    /// Whether this node leads. A read barrier proves it.
    pub leading: bool,
}

/// One member, as seen by the reporting node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    /// Where it is.
    pub member: Member,
    /// Whether it votes.
    pub voter: bool,
    /// The last entry that it is known to hold; only the leader knows.
    pub matched: Option<u64>,
    /// How many entries it is behind; only the leader knows.
    pub lag: Option<u64>,
    /// Time since its last heartbeat response; known only on the leader.
    pub silent: Option<Duration>,
}

/// A node's point-in-time view of its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The reporting node.
    pub node: NodeId,
    /// Its role.
    pub role: Role,
    /// Its term.
    pub term: u64,
    /// The leader, as far as it knows.
    pub leader: Option<NodeId>,
    /// The last entry it applied.
    pub applied: u64,
    /// The last entry of its log.
    pub last: Option<u64>,
    /// The last entry it knows to be committed.
    pub committed: Option<u64>,
    /// The last entry that its current snapshot covers.
    pub snapshot: Option<u64>,
    /// The last entry that is gone from its log.
    pub purged: Option<u64>,
    /// All members, including learners.
    pub members: BTreeMap<NodeId, MemberStatus>,
    /// Whether a change of the membership is not finished.
    pub changing: bool,
}

impl Group {
    /// Whether this node is the leader and a majority of the voters has responded to it recently.
    ///
    /// A leader that is cut off keeps [`Role::Leader`] until it learns of a later term, so health signals
    /// must use this instead.
    #[must_use]
    pub fn leads_with_quorum(&self) -> bool {
        let timeout = self.inner.options.election_max * QUORUM_TIMEOUT_ELECTIONS;
        let metrics = self.inner.raft.metrics();
        let now = metrics.borrow_watched();
        // A sole voter is its own majority, and may have no peer whose response would be recorded.
        let is_sole_voter = now.membership_config.voter_ids().eq([now.id]);
        let is_acknowledged = now.last_quorum_acked.as_ref().is_some_and(|at| at.elapsed() <= timeout);
        now.state.is_leader() && (is_sole_voter || is_acknowledged)
    }
}

pub(crate) fn leadership(metrics: &ServerMetrics) -> Leadership {
    let leading = metrics.state.is_leader() && metrics.current_leader == Some(metrics.id);
    Leadership { leader: metrics.current_leader, term: metrics.vote.leader_id.term, leading }
}

pub(crate) fn status(metrics: &Metrics, applied: u64) -> Status {
    let leading = metrics.state.is_leader();
    let voters = voters(metrics);
    let member = |(id, member): (&NodeId, &Member)| {
        let matched = metrics.replication.as_ref().and_then(|progress| progress.get(id).copied().flatten());
        let matched = if *id == metrics.id { metrics.last_log_index } else { matched.map(|id| id.index) };
        let status = MemberStatus {
            member: member.clone(),
            voter: voters.contains(id),
            matched: matched.filter(|_| leading),
            lag: leading.then(|| lag(metrics, *id)),
            silent: silent(metrics, *id).filter(|_| leading),
        };
        (*id, status)
    };
    Status {
        node: metrics.id,
        role: match metrics.state {
            ServerState::Learner => Role::Learner,
            ServerState::Follower => Role::Follower,
            ServerState::Candidate => Role::Candidate,
            ServerState::Leader => Role::Leader,
            ServerState::Shutdown => Role::Stopped,
        },
        term: metrics.current_term,
        leader: metrics.current_leader,
        applied,
        last: metrics.last_log_index,
        committed: metrics.local_committed.map(|id| id.index),
        snapshot: metrics.snapshot.map(|id| id.index),
        purged: metrics.purged.map(|id| id.index),
        members: metrics.membership_config.nodes().map(member).collect(),
        changing: metrics.membership_config.get_joint_config().len() > 1
            || metrics.membership_config.log_id() != metrics.committed_membership_config.log_id(),
    }
}
