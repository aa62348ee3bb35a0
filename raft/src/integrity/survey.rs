//! Exchanges reports with every peer, and drives the recovery of a node that lost data.
//!
//! Every committed entry or winning vote that this node acknowledged is held by a majority. So the node first
//! needs reports from enough healthy voters that every majority contains one of them: both peers in a cluster
//! of three. It adopts their highest vote, which keeps it from following a deposed leader. It then follows
//! the leader until it has applied and synced the highest entry that any of them, or the leader, reported.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::async_runtime::WatchReceiver as _;
use tokio::time::sleep;

use super::guard::{Guard, Report, Stage, View};
use super::notes::{Loss, Peers, Position, encode_note};
use super::scrub::LiveLog;
use super::volume::{Note, Volume};
use super::{Recovery, Repaired};
use crate::consensus::{LogId, StoredMembership, Vote, VoteRequest};
use crate::failure::{Failure, Latch};
use crate::member::NodeId;
use crate::options::Options;
use crate::runtime::{self, Instant};
use crate::server_watch::ServerWatch;
use crate::transport::{Lane, Peer, Transport};
use crate::wire::{self, Request, Response};

/// The time between two rounds of a healthy node.
const INTERVAL: Duration = Duration::from_secs(1);
/// For how many election timeouts after its start a node prefers the longest log among its peers.
const CAUTIOUS_TIMEOUTS: u32 = 10;

/// The background task that exchanges reports and drives recovery.
pub(crate) struct Survey {
    pub(crate) guard: Arc<Guard>,
    pub(crate) options: Arc<Options>,
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) volume: Arc<dyn Volume>,
    pub(crate) log: Arc<dyn LiveLog>,
    pub(crate) latch: Latch,
}

/// State carried between rounds.
#[derive(Default)]
struct Progress {
    saved_peers: Option<(Peers, usize)>,
    peers_failing: bool,
    loss_is_saved: bool,
    logged: Option<Recovery>,
    /// The entry that this node must reach, and whether a leader's report has gone into it.
    target: (Option<LogId>, bool),
}

type Reports = BTreeMap<NodeId, Report>;

impl Survey {
    /// Runs until the core stops.
    pub(crate) async fn run(self) {
        let cautious_until = runtime::now() + self.options.election_max * CAUTIOUS_TIMEOUTS;
        let mut progress = Progress::default();
        let mut server = ServerWatch::new(&self.guard.raft);
        while let Some(is_settled) = self.round(&mut progress, cautious_until).await {
            let pause = if is_settled { INTERVAL } else { self.options.election_min / 2 };
            tokio::select! {
                biased;
                () = self.guard.changed.notified() => {}
                // New members must be noted at once: without its log, the node knows them from the note
                // alone.
                Ok(()) = server.changed() => {}
                () = sleep(pause) => {}
            }
        }
    }

    /// Returns whether the next round can wait.
    async fn round(&self, progress: &mut Progress, cautious_until: Instant) -> Option<bool> {
        // Only reports that were requested after a loss was found can bound it.
        let loss = self.guard.state.lock().loss.clone();
        let reports = self.request_reports().await?;
        let view = self.guard.view().await?;
        for (from, report) in &reports {
            self.guard.receive(*from, report, &view);
        }
        let is_cautious = runtime::now() < cautious_until;
        self.update(&reports, &view, is_cautious);
        self.save_peers(progress).await;
        if let Some(loss) = loss
            && let Err(error) = self.recover(loss, &reports, &view, progress).await
        {
            self.latch.fail(Failure::Log { reason: format!("recovering lost data: {error}") });
            return None;
        }
        Some(!is_cautious && self.guard.may_lead())
    }

    async fn request_reports(&self) -> Option<Reports> {
        let view = self.guard.view().await?;
        let membership = {
            let mut state = self.guard.state.lock();
            if state.stage == Stage::Healthy || view.membership.log_id() > state.peers.membership.log_id() {
                state.peers.membership = view.membership.clone();
            }
            state.peers.membership.clone()
        };
        let peers = membership.nodes().filter(|(id, _)| **id != self.guard.local);
        let requests =
            peers.map(|(id, member)| self.request_report(Peer { node: *id, member: member.clone() }, &view));
        Some(join_all(requests).await.into_iter().flatten().collect())
    }

    /// A peer of a release that does not know reports counts as unreachable.
    async fn request_report(&self, peer: Peer, view: &View) -> Option<(NodeId, Report)> {
        let request = wire::encode(&Request::Report(Box::new(self.guard.report_to(peer.node, view)))).ok()?;
        let Options { group, election_max, .. } = *self.options;
        let response = self.transport.call(&peer, Lane::Control, group, request, election_max).await;
        match wire::decode(&response.ok()?).ok()? {
            Response::Report(report) => Some((peer.node, *report)),
            _ => None,
        }
    }

    /// Applies the results of a round that do not depend on a recovery.
    fn update(&self, reports: &Reports, view: &View, is_cautious: bool) {
        let mut state = self.guard.state.lock();
        let members = state.peers.membership.clone();
        state.peers.seen.retain(|id, _| members.get_node(id).is_some());
        state.recovering.retain(|id, _| reports.contains_key(id));
        // A leader knows exactly what this node acknowledged, so its log needs no preference.
        let candidates = healthy_voters(reports, &members).filter(|(_, report)| !report.leading);
        state.longest = candidates.filter(|_| is_cautious).filter_map(|(_, report)| report.last).max();
        if state.stage == Stage::Starting {
            state.stage = Stage::Healthy;
        }
        self.guard.raft.runtime_config().elect(state.stage == Stage::Healthy && view.last >= state.longest);
    }

    /// The note only adds a check, so a failure to write it does not stop the node.
    async fn save_peers(&self, progress: &mut Progress) {
        let peers = self.guard.state.lock().peers.clone();
        let before = progress.saved_peers.take();
        if before.as_ref().is_some_and(|(saved, _)| *saved == peers) {
            progress.saved_peers = before;
            return;
        }
        let volume = self.volume.clone();
        let saved = runtime::blocking(move || {
            let bytes = encode_note(&peers)?;
            // Positions change all the time and are not worth a sync.
            if before
                .is_some_and(|(saved, length)| saved.membership == peers.membership && length == bytes.len())
            {
                volume.update_note(Note::Peers, &bytes)?;
            } else {
                volume.save_note(Note::Peers, &bytes)?;
            }
            Ok((peers, bytes.len()))
        });
        let saved = saved.await;
        if let (Err(error), false) = (&saved, progress.peers_failing) {
            tracing::warn!(file = Note::Peers.name(), %error, "cannot record the positions of peers");
        }
        progress.peers_failing = saved.is_err();
        progress.saved_peers = saved.ok();
    }

    async fn recover(
        &self,
        loss: Loss,
        reports: &Reports,
        view: &View,
        progress: &mut Progress,
    ) -> io::Result<()> {
        if !progress.loss_is_saved {
            let volume = self.volume.clone();
            let bytes = encode_note(&loss)?;
            runtime::blocking(move || volume.save_note(Note::Recovering, &bytes)).await?;
            progress.loss_is_saved = true;
        }
        if view.leading {
            return Err(io::Error::other(format!(
                "this node was elected, but {}; start it again",
                loss.damage
            )));
        }
        let (stage, members) = {
            let state = self.guard.state.lock();
            (state.stage, state.peers.membership.clone())
        };
        let healthy: BTreeSet<NodeId> = healthy_voters(reports, &members).map(|(id, _)| *id).collect();
        let is_bounded = !has_majority(&members, |voter| !healthy.contains(&voter));
        let waiting_for = members.voter_ids().filter(|id| *id != self.guard.local && !healthy.contains(id));
        let has_leader = reports.values().any(|report| report.leading);
        let is_waiting = !has_leader || (stage == Stage::Lost && !is_bounded);
        let waiting_for = waiting_for.filter(|_| is_waiting).collect();
        self.announce(Recovery { damage: loss.damage.clone(), waiting_for }, progress);
        if stage != Stage::Lost {
            self.catch_up(loss, reports, progress).await?;
        } else if is_bounded && self.adopt_highest_vote(&loss, reports, view).await {
            let longest = healthy_voters(reports, &members).filter_map(|(_, report)| report.last).max();
            let can_elect = |voter| voter != self.guard.local && !is_recovering(reports, voter);
            let indispensable = longest.filter(|_| !has_majority(&members, can_elect));
            progress.target = (longest.max(loss.reached.last), false);
            self.guard.state.lock().stage = Stage::CatchingUp { indispensable };
        }
        Ok(())
    }

    fn announce(&self, recovery: Recovery, progress: &mut Progress) {
        if progress.logged.as_ref() != Some(&recovery) {
            tracing::warn!("this node {recovery}");
            self.guard.recovery.send_replace(Some(recovery.clone()));
            progress.logged = Some(recovery);
        }
    }

    /// Returns whether this node now rejects every leader that it may have rejected before.
    async fn adopt_highest_vote(&self, loss: &Loss, reports: &Reports, view: &View) -> bool {
        let votes = reports.values().map(|report| report.vote).chain(loss.reached.vote);
        let Some(leader_id) = votes.map(|vote| vote.leader_id).max() else { return true };
        if view.vote.leader_id >= leader_id {
            return true;
        }
        // The core can only be given a vote by granting a request. The response goes to no candidate, so it
        // elects no leader.
        let request = VoteRequest::new(Vote { leader_id, committed: false }, view.last);
        self.guard.raft.vote(request).await.is_ok_and(|response| response.vote.leader_id >= leader_id)
    }

    async fn catch_up(&self, loss: Loss, reports: &Reports, progress: &mut Progress) -> io::Result<()> {
        let (applied, vote) = {
            let metrics = self.guard.raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.last_applied, metrics.vote)
        };
        // The leader may still count an acknowledgement from before the loss, of an entry that no other peer
        // had yet.
        let leader = reports.values().find(|report| report.leading && report.vote == vote);
        if let (Some(leader), (target, false)) = (leader, progress.target) {
            progress.target = (target.max(leader.last), true);
        }
        if !matches!(progress.target, (target, true) if applied >= target) {
            return Ok(());
        }
        self.log.sync().await?;
        let volume = self.volume.clone();
        runtime::blocking(move || volume.remove_note(Note::Recovering)).await?;
        {
            let mut state = self.guard.state.lock();
            state.baseline = Position { vote: Some(vote), last: applied };
            state.stage = Stage::Healthy;
            state.loss = None;
            self.guard.raft.runtime_config().elect(true);
            self.guard.recovery.send_replace(None);
        }
        progress.loss_is_saved = false;
        progress.logged = None;
        tracing::info!(file = loss.damage.file, "recovered the lost data from peers; this node votes again");
        self.guard.add_repair(Repaired { damage: loss.damage, from_peers: true });
        self.guard.changed.notify_one();
        Ok(())
    }
}

fn is_recovering(reports: &Reports, node: NodeId) -> bool {
    reports.get(&node).is_some_and(|report| report.recovery.is_some())
}

fn healthy_voters<'a>(
    reports: &'a Reports,
    members: &'a StoredMembership,
) -> impl Iterator<Item = (&'a NodeId, &'a Report)> {
    reports
        .iter()
        .filter(|(id, report)| report.recovery.is_none() && members.voter_ids().any(|voter| voter == **id))
}

/// Whether the chosen voters can decide on their own. During a change of members that takes both majorities.
fn has_majority(members: &StoredMembership, is_chosen: impl Fn(NodeId) -> bool) -> bool {
    let is_majority = |voters: &BTreeSet<NodeId>| {
        voters.iter().filter(|voter| is_chosen(**voter)).count() > voters.len() / 2
    };
    members.membership().get_joint_config().iter().all(is_majority)
}
