//! Decides whether this node may vote, stand for election and accept entries, from what it knows of its own
//! storage and from the reports of its peers.
//!
//! A node passes through these stages:
//!
//! | stage | votes and stands | accepts entries |
//! | --- | --- | --- |
//! | starting: it has not yet compared its position with its peers' reports | no | no |
//! | lost: it does not know which leaders it had promised to reject | no | no |
//! | catching up: it knows, but lacks entries | no | yes |
//! | healthy | yes | yes |

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, oneshot, watch};

use super::notes::{Loss, Peers, Position, SyncMark};
use super::salvage::Prepared;
use super::{Damage, Recovery, Repaired};
use crate::consensus::{AppendRequest, LogId, StoredMembership, Vote};
use crate::failure::Failure;
use crate::group::Raft;
use crate::identity::LOG;
use crate::member::NodeId;
use crate::wire::VoteRequest;

/// The log state that two nodes exchange periodically.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(super) vote: Vote,
    pub(super) last: Option<LogId>,
    pub(super) leading: bool,
    pub(super) membership: StoredMembership,
    pub(super) recovery: Option<Recovery>,
    /// How far the sender's log is synced. Withheld until the sender has received `seen` from this receiver,
    /// so that the first `seen` after a start can only describe an earlier run.
    synced: Option<Position>,
    /// The highest position that the receiver has reported to the sender.
    seen: Position,
    /// The position that the receiver has acknowledged to the sender, if that is the leader.
    acknowledged: Position,
}

/// This node's consensus state at one moment.
#[derive(Debug, Clone)]
pub(super) struct View {
    pub(super) vote: Vote,
    pub(super) last: Option<LogId>,
    pub(super) leading: bool,
    pub(super) membership: StoredMembership,
}

/// The recovery stage; see the table in the module docs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Starting,
    Lost,
    /// With `indispensable`, no candidate can win without this node, so it votes for one whose log is at
    /// least that long.
    CatchingUp {
        indispensable: Option<LogId>,
    },
    Healthy,
}

pub(super) struct State {
    pub(super) stage: Stage,
    pub(super) loss: Option<Loss>,
    pub(super) peers: Peers,
    /// The position that this node's data had at the start, or at the end of its last recovery.
    pub(super) baseline: Position,
    /// The peers whose `seen` was compared with the baseline.
    compared: BTreeSet<NodeId>,
    /// The peers that are recovering, as they last reported.
    pub(super) recovering: BTreeMap<NodeId, Recovery>,
    /// The longest log among reachable peers, for a short time after the start. A node that was rolled back
    /// to a recent copy may be unknown to have been further; preferring the longest log keeps it from
    /// electing a stale one.
    pub(super) longest: Option<LogId>,
}

/// Decides whether this node may vote, campaign and accept entries.
pub(crate) struct Guard {
    pub(super) local: NodeId,
    pub(super) raft: Raft,
    pub(super) state: Mutex<State>,
    pub(super) recovery: watch::Sender<Option<Recovery>>,
    /// Wakes the survey.
    pub(super) changed: Notify,
    pub(super) mark: SyncMark,
    repairs: watch::Sender<VecDeque<Repaired>>,
}

impl Guard {
    /// Call it before the core runs.
    pub(crate) fn new(local: NodeId, raft: Raft, prepared: Prepared, mark: SyncMark) -> Arc<Self> {
        let Prepared { position, peers, loss, repaired, .. } = prepared;
        let stage = if loss.is_some() {
            Stage::Lost
        } else if peers.membership.nodes().any(|(id, _)| *id != local) {
            Stage::Starting
        } else {
            Stage::Healthy
        };
        raft.runtime_config().elect(stage == Stage::Healthy);
        let recovery =
            loss.as_ref().map(|loss| Recovery { damage: loss.damage.clone(), waiting_for: BTreeSet::new() });
        let compared = BTreeSet::new();
        let recovering = BTreeMap::new();
        let state = State { stage, loss, peers, baseline: position, compared, recovering, longest: None };
        Arc::new(Self {
            local,
            raft,
            state: Mutex::new(state),
            recovery: watch::Sender::new(recovery),
            changed: Notify::new(),
            mark,
            repairs: watch::Sender::new(
                repaired.into_iter().map(|damage| Repaired { damage, from_peers: false }).collect(),
            ),
        })
    }

    /// Whether a candidate's request may be passed to the core.
    pub(crate) fn may_vote_for(&self, request: &VoteRequest) -> bool {
        let state = self.state.lock();
        match state.stage {
            Stage::Healthy => request.leadership_transfer || request.last_log_id >= state.longest,
            Stage::CatchingUp { indispensable: Some(needed) } => request.last_log_id >= Some(needed),
            Stage::Starting | Stage::Lost | Stage::CatchingUp { indispensable: None } => false,
        }
    }

    /// Whether this node may take over from a leader.
    pub(crate) fn may_lead(&self) -> bool {
        self.state.lock().stage == Stage::Healthy
    }

    /// Refuses entries and snapshots while this node does not know whether their sender may still lead.
    pub(crate) fn may_follow(&self) -> Result<(), String> {
        match self.state.lock().stage {
            Stage::Starting => Err(format!("node {} is still starting", self.local)),
            Stage::Lost => Err(format!("node {} has lost data and is waiting for its peers", self.local)),
            Stage::CatchingUp { .. } | Stage::Healthy => Ok(()),
        }
    }

    /// Detects a leader whose log overwrites an entry that is committed here. This happens only if a majority
    /// lost data unnoticed, so this node may hold the only copy.
    pub(crate) fn contradiction(&self, append: &AppendRequest) -> Option<Failure> {
        let committed = self.raft.metrics().borrow_watched().local_committed?;
        let first = append.prev_log_id.into_iter();
        let mut ids = first.chain(append.entries.iter().map(|entry| entry.log_id));
        let other = ids.find(|id| id.index <= committed.index && id.leader_id > committed.leader_id)?;
        let reason = format!(
            "leader {} has a different entry {} than the one that this node has committed: the cluster \
             continued from an older copy of its data. This node may hold the only copy of acknowledged \
             writes, so keep its data directory (docs/operations/damaged-data.md)",
            append.vote.leader_id.node_id, other.index
        );
        Some(Failure::Core { reason })
    }

    /// The recovery of this node, if one is under way.
    pub(crate) fn recovery(&self) -> watch::Receiver<Option<Recovery>> {
        self.recovery.subscribe()
    }

    /// The peers that last reported a recovery.
    pub(crate) fn recovering_peers(&self) -> BTreeMap<NodeId, Recovery> {
        self.state.lock().recovering.clone()
    }

    pub(super) fn add_repair(&self, repair: Repaired) {
        self.repairs.send_modify(|repairs| repairs.push_back(repair));
    }

    /// Waits for the next finished repair. Each is returned once.
    pub(super) async fn next_repair(&self) -> Repaired {
        let mut repairs = self.repairs.subscribe();
        loop {
            let mut next = None;
            self.repairs.send_if_modified(|repairs| {
                next = repairs.pop_front();
                false
            });
            match next {
                Some(repair) => return repair,
                // The sender lives as long as this borrow.
                None => drop(repairs.changed().await),
            }
        }
    }

    /// Queries the core, because its metrics are empty just after startup. `None` when it has stopped.
    pub(super) async fn view(&self) -> Option<View> {
        let (sender, view) = oneshot::channel();
        // `with_raft_state` would log an error when the caller is cancelled, as it is at every stop.
        let asked = self.raft.external_request(|state| {
            drop(sender.send(View {
                vote: *state.vote_ref(),
                last: state.log_ids.last().copied(),
                leading: state.server_state.is_leader(),
                membership: (**state.membership_state.effective()).clone(),
            }));
        });
        asked.await.ok()?;
        view.await.ok()
    }

    /// Processes a peer's report and returns this node's.
    pub(crate) async fn exchange(&self, from: NodeId, report: &Report) -> Option<Box<Report>> {
        let view = self.view().await?;
        self.receive(from, report, &view);
        Some(Box::new(self.report_to(from, &view)))
    }

    pub(super) fn report_to(&self, peer: NodeId, view: &View) -> Report {
        let acknowledged = {
            let metrics = self.raft.metrics();
            let metrics = metrics.borrow_watched();
            let matched = metrics.replication.as_ref().and_then(|progress| *progress.get(&peer)?);
            // The vote in the metrics can lag, which only lowers the position.
            Position { vote: matched.map(|_| metrics.vote), last: matched }
        };
        let state = self.state.lock();
        Report {
            vote: view.vote,
            last: view.last,
            leading: view.leading,
            membership: view.membership.clone(),
            recovery: self.recovery.borrow().clone(),
            synced: state.compared.contains(&peer).then(|| self.mark.position()),
            seen: state.peers.seen.get(&peer).copied().unwrap_or_default(),
            acknowledged,
        }
    }

    /// Records a peer's report. `view` must have been taken after the report arrived.
    pub(super) fn receive(&self, from: NodeId, report: &Report, view: &View) {
        let mut state = self.state.lock();
        if let Some(synced) = report.synced {
            let seen = state.peers.seen.entry(from).or_default();
            *seen = synced.max(*seen);
        }
        match &report.recovery {
            Some(recovery) => drop(state.recovering.insert(from, recovery.clone())),
            None => drop(state.recovering.remove(&from)),
        }
        if state.loss.is_some() && report.membership.log_id() > state.peers.membership.log_id() {
            state.peers.membership = report.membership.clone();
        }
        let now = Position { vote: Some(view.vote), last: view.last };
        let (has, had) = if state.compared.insert(from) && report.seen > state.baseline {
            (state.baseline, report.seen)
        } else if report.acknowledged > now {
            (now, report.acknowledged)
        } else {
            return;
        };
        if let Some(loss) = &mut state.loss {
            loss.reached = loss.reached.max(had);
            return;
        }
        let reason = format!(
            "it ends at {has}, but node {from} saw this node at {had}: the data directory is an older copy"
        );
        let damage = Damage::in_log(LOG, reason);
        self.raft.runtime_config().elect(false);
        self.recovery.send_replace(Some(Recovery { damage: damage.clone(), waiting_for: BTreeSet::new() }));
        state.stage = Stage::Lost;
        state.loss = Some(Loss { damage, reached: had });
        if report.membership.log_id() > state.peers.membership.log_id() {
            state.peers.membership = report.membership.clone();
        }
        self.changed.notify_one();
    }
}
