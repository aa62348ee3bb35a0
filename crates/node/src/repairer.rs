//! Drives the repair of damaged event files and output, and says what an unfinished repair waits for.
//!
//! A node without peers cannot fetch anything. It refuses to start on damage that it cannot rebuild, but
//! keeps running on damage that it finds later: its tasks do not depend on old events.
//!
//! A replacement is installed only if its last hash is the one from which the local hash chain continues. `repairs`
//! records each repair in the audit log.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::concurrency::join_few;
use escapement_actors::local_replica::LocalReplica;
use escapement_actors::ports::Log as _;
use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_boxed::boxed;
use escapement_history::persistence::{DamagedFile, DamagedPart};
use escapement_history::ports::History;
use escapement_history::projection::{Projections, Repaired};
use escapement_raft::{Group, Transport};
use escapement_service::Service;
use escapement_telemetry::Metrics;
use tokio::time::{sleep, timeout};

use super::assembly::{AssemblyError, Node};
use super::history::PeerHistory;
use super::log::GroupLog;
use super::peer::{PeerRequest, Reply};
use super::repairs::{FileKind, Repair, Repairs};

/// Interval between checks for new damage.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of polls between two attempts at a failing repair.
const RETRY_POLLS_MAX: u32 = 32;
/// How long a peer may take to show that it is up, or to report its damage.
const PEER_TIMEOUT: Duration = Duration::from_millis(500);
/// Bytes of finished event files whose checksums are verified at the start. The scrub covers the rest.
const VERIFIED_AT_START_BYTES: u64 = 64 * 1024 * 1024;
/// Number and interval of the polls with which a starting node waits for Raft to publish its members.
const MEMBERS_POLLS: u32 = 200;
const MEMBERS_INTERVAL: Duration = Duration::from_millis(5);
const REMEDY: &str =
    "put back an intact copy of the file, or restore a backup (docs/operations/damaged-data.md)";

fn is_alone(group: &Group) -> bool {
    group.status().members.len() == 1
}

fn describe(damaged: &DamagedFile) -> String {
    format!("{} is damaged ({})", damaged.file, damaged.reason)
}

fn refusal(damaged: &[DamagedFile]) -> String {
    let files: Vec<String> = damaged.iter().map(describe).collect();
    format!("{}. This node has no peer to fetch it from: {REMEDY}", files.join("; "))
}

/// Refuses to start a node without peers whose event log lacks events that the Raft log no longer holds.
pub(crate) async fn check_ends(
    group: &Group,
    replica: &LocalReplica,
    projections: &Projections,
) -> Result<(), AssemblyError> {
    for _ in 0..MEMBERS_POLLS {
        if replica.applied() == 0 || !group.status().members.is_empty() {
            break;
        }
        sleep(MEMBERS_INTERVAL).await;
    }
    if !is_alone(group) {
        return Ok(());
    }
    // A failure of the projections stops the node with its own message.
    let missing = projections.missing_ends().await.unwrap_or_default();
    if missing.is_empty() {
        return Ok(());
    }
    group.shutdown().await;
    Err(AssemblyError::DamagedEvents(refusal(&missing)))
}

/// The warnings of every member about damaged data and failed pruning.
pub(crate) async fn damage_warnings(
    transport: &dyn Transport,
    projections: &Projections,
    here: NodeId,
    members: Vec<NodeId>,
) -> Vec<String> {
    let queries = members.into_iter().map(|node| async move {
        let warnings = if node == here {
            projections.warnings()
        } else {
            match (PeerRequest::Damage { since: Since }).send(transport, node, PEER_TIMEOUT).await {
                Some(Reply::Damage { warnings, .. }) => warnings,
                _ => Vec::new(),
            }
        };
        warnings.into_iter().map(move |warning| format!("node {node}: {warning}"))
    });
    join_few(queries).await.into_iter().flatten().collect()
}

/// Repairs the damage that readers and the scrub report.
pub struct Repairer {
    node: NodeId,
    group: Group,
    log: Arc<GroupLog>,
    transport: Arc<dyn Transport>,
    projections: Projections,
    service: Service,
    repairs: Repairs,
    metrics: Metrics,
    /// The files at which hash chains were cut back, until the chains are complete again.
    cuts: Vec<DamagedFile>,
}

/// The other members.
#[derive(Default, PartialEq, Eq)]
struct Peers {
    up: Vec<u64>,
    down: Vec<u64>,
}

impl Peers {
    fn needed(&self) -> String {
        let list =
            |nodes: &[u64]| nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(" or ");
        match (&self.up[..], &self.down[..]) {
            ([], []) => format!("this node has no peer to fetch it from; {REMEDY}"),
            (up, []) => format!("waiting for an intact copy from {}; if none has one, {REMEDY}", list(up)),
            (_, down) => format!("waiting for an intact copy from {}, which does not respond", list(down)),
        }
    }
}

impl Repairer {
    /// Takes over the damage that was found at the start. It does not yield, so a node that it refuses has
    /// run no task.
    pub fn new(
        node: &Node,
        data: &Path,
        metrics: Metrics,
        allow_damage: bool,
    ) -> Result<Self, AssemblyError> {
        let projections = node.projections.clone();
        let repairs = Repairs::of(data);
        projections.verify_newest_files(VERIFIED_AT_START_BYTES).map_err(AssemblyError::EventLog)?;
        let open = projections.open_damage().into_iter();
        let events = open.filter(|(part, _)| kind_of(*part) == FileKind::EventLog);
        let damaged: Vec<DamagedFile> = events.map(|(_, damaged)| damaged).collect();
        if !damaged.is_empty() && is_alone(&node.group) && !allow_damage {
            let bypass = "To run with these events unreadable, set storage.allow_damaged_events = true";
            return Err(AssemblyError::DamagedEvents(format!("{}. {bypass}", refusal(&damaged))));
        }
        for DamagedFile { file, reason } in projections.log().damage().cuts() {
            tracing::error!(
                file,
                reason,
                "an event file is damaged; its events are restored from the Raft log or a peer"
            );
            let outcome = "restored from the Raft log or a peer".into();
            repairs.begin(Repair { kind: FileKind::EventLog, file, reason, outcome });
        }
        let begun = repairs.unfinished(FileKind::EventLog).into_iter();
        let cuts = begun.map(|repair| DamagedFile { file: repair.file, reason: repair.reason }).collect();
        for kind in FileKind::ALL {
            metrics.damage.set_damaged(kind.name(), 0);
        }
        let group = node.group.clone();
        let log = node.log.clone();
        let transport = node.transport.clone();
        let service = node.service.clone();
        Ok(Self { node: node.id, group, log, transport, projections, service, repairs, metrics, cuts })
    }

    /// Repairs for as long as the node runs. Returns, with the reason, only when the node cannot work without
    /// an operator's help.
    #[boxed]
    pub async fn run(mut self) -> String {
        let mut delay = 1_u32;
        let mut waited = 0_u32;
        let mut tried = (Peers::default(), Vec::new());
        loop {
            sleep(POLL_INTERVAL).await;
            self.record_lost_output();
            let open = self.projections.open_damage();
            if open.is_empty() && self.cuts.is_empty() {
                tried.1.clear();
                self.publish(&Peers::default());
                continue;
            }
            let now = (self.peers().await, open);
            waited += 1;
            // New damage, or a peer that is reachable again, triggers an immediate attempt.
            if now != tried || waited >= delay {
                delay = if now == tried { (2 * delay).min(RETRY_POLLS_MAX) } else { 1 };
                waited = 0;
                for (part, damaged) in &now.1 {
                    self.repair(*part, damaged, &now.0).await;
                }
            }
            self.finish_cuts().await;
            self.publish(&now.0);
            let left: Vec<_> =
                self.projections.open_damage().into_iter().map(|(_, damaged)| damaged).collect();
            if self.projections.waits_for_repair() && is_alone(&self.group) && !left.is_empty() {
                return format!("the read models cannot be built: {}", refusal(&left));
            }
            tried = now;
        }
    }

    async fn peers(&self) -> Peers {
        let others = self.group.status().members.into_keys().filter(|peer| *peer != self.node.0);
        let queries = others.map(|peer| async move {
            (peer, PeerRequest::Clock.send(&*self.transport, NodeId(peer), PEER_TIMEOUT).await.is_some())
        });
        let mut peers = Peers::default();
        for (peer, is_up) in join_few(queries).await {
            if is_up { &mut peers.up } else { &mut peers.down }.push(peer);
        }
        peers
    }

    /// Tries the node's own memory, then each peer that is up.
    async fn repair(&self, part: DamagedPart, damaged: &DamagedFile, peers: &Peers) {
        for peer in [None].into_iter().chain(peers.up.iter().copied().map(Some)) {
            let history =
                peer.map(|peer| PeerHistory::of_peer(self.node, peer, &self.group, &self.transport));
            let outcome = match (
                self.projections.repair(part, history.as_ref().map(|peer| peer as &dyn History)).await,
                peer,
            ) {
                (Ok(Repaired::Unneeded), _) => return,
                (Ok(Repaired::Superseded), _) => "superseded by an intact file".into(),
                (Ok(Repaired::Replaced), Some(peer)) => {
                    format!("replaced by a verified copy from node {peer}")
                }
                (Ok(Repaired::Replaced), None) => "written again from memory".into(),
                (Err(error), Some(peer)) => {
                    tracing::warn!(file = damaged.file, peer, %error, "cannot repair the file from this peer");
                    continue;
                }
                (Err(error), None) => {
                    tracing::debug!(file = damaged.file, %error, "cannot repair the file without a peer");
                    continue;
                }
            };
            let DamagedFile { file, reason } = damaged.clone();
            return self.repairs.record(Repair { kind: kind_of(part), file, reason, outcome });
        }
    }

    fn record_lost_output(&self) {
        for DamagedFile { file, reason } in self.projections.log().damage().take_lost_output() {
            self.service.attempt_file_service().repair_output();
            let outcome = if is_alone(&self.group) {
                "the damaged output is lost; the rest was kept".into()
            } else {
                "the rest was kept, and the damaged output is fetched from its second copies".into()
            };
            self.repairs.record(Repair { kind: FileKind::Output, file, reason, outcome });
        }
    }

    /// The chains are complete when everything that the cluster has committed is on this node's disk.
    async fn finish_cuts(&mut self) {
        if self.cuts.is_empty() || !self.projections.complete() {
            return;
        }
        let synced = async { self.projections.synced(self.log.read_barrier().await.ok()?).await.ok() };
        if let Ok(Some(())) = timeout(POLL_INTERVAL * 4, synced).await {
            self.repairs.finish(FileKind::EventLog);
            self.cuts.clear();
        }
    }

    /// Updates the metrics and the warnings of `cluster status`, and logs new warnings.
    fn publish(&self, peers: &Peers) {
        let open = self.projections.open_damage();
        let count = |kind| open.iter().filter(|(part, _)| kind_of(*part) == kind).count();
        self.metrics
            .damage
            .set_damaged(FileKind::EventLog.name(), count(FileKind::EventLog) + self.cuts.len());
        self.metrics.damage.set_damaged(FileKind::Output.name(), count(FileKind::Output));
        let events = open.iter().filter(|(part, _)| kind_of(*part) == FileKind::EventLog);
        let waiting = events.map(|(_, damaged)| damaged).chain(&self.cuts);
        // Damage that was reported a moment ago has not been compared with the peers yet.
        let waiting = waiting.filter(|_| *peers != Peers::default() || is_alone(&self.group));
        let warnings: Vec<String> =
            waiting.map(|file| format!("{}: {}", describe(file), peers.needed())).collect();
        let list = self.projections.log().damage();
        let known = list.warnings();
        for warning in warnings.iter().filter(|warning| !known.contains(warning)) {
            tracing::error!("{warning}");
        }
        list.set_warnings(warnings);
    }
}

fn kind_of(part: DamagedPart) -> FileKind {
    match part {
        DamagedPart::Output { .. } => FileKind::Output,
        DamagedPart::Events { .. } | DamagedPart::CompactionSnapshot => FileKind::EventLog,
    }
}
