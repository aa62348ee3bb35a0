//! `cluster`: status, leadership and membership changes.
//!
//! Does not contain: safety checks for changes, which the cluster makes. This module sends requests and waits
//! for them to take effect.

pub mod download;
mod handover;
mod history_pace;

use std::time::Duration;

use clap::{Args, Subcommand};
use escapement_boxed::boxed;
use escapement_client::availability::Obstacle;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::screen::{Screen, note, or_dash};
use escapement_client::system::Stopwatch;
use escapement_client::table::{Narrow, Table, fits};
use escapement_responses::cluster::{Cluster, Disk, Node};
use escapement_service::admin::cluster::input::{NewNode, Successor};
use serde_json::{Value, json};

use self::history_pace::HistoryPace;

/// Interval for polling a new node while it catches up.
const POLL: Duration = Duration::from_millis(250);
/// How long to wait for a new node that makes no progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the progress of a node that fetches the history is shown.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// A learner at most this many entries behind counts as caught up. The rest arrives during promotion.
const CAUGHT_UP_LAG: u64 = 100;

const ADD_EXAMPLES: &str = "Examples:
  escapement server --config cluster.toml --node 4 --join          on the new machine, first
  escapement cluster add-node 4 --api 10.0.0.4:7070 --peer 10.0.0.4:7170
  escapement cluster promote 4

The node becomes a learner: it receives the log but does not vote. This command waits until it has caught up with the state and the event history; then promote it. A node id can never be reused for another disk.";

const REMOVE_EXAMPLES: &str = "Examples:
  escapement cluster remove-node 2

The other nodes first fetch the output and artifacts that only this node has, and a warning names the agents that know no other member. To replace a node whose disk is lost: remove it, start a new node with a new id and --join, add it and promote it. A node that has more event history than all others cannot be removed until another node has copied it.";

const DRAIN_EXAMPLES: &str = "Examples:
  escapement cluster drain 2 --wait      then stop the node, do the maintenance and restart it
  escapement cluster undrain 2

A drained node starts no new attempts and finishes the running ones. --wait shows how many remain and returns when none do. The node stays drained across restarts and leader changes until you undrain it. A drained leader remains leader; use `escapement cluster transfer-leadership` to change that. If no node accepts work, due tasks wait.";

const UNDRAIN_EXAMPLES: &str = "\
Examples:
  escapement cluster undrain 2";

const TRANSFER_EXAMPLES: &str = "Examples:
  escapement cluster transfer-leadership        to the most up-to-date node
  escapement cluster transfer-leadership 3";

/// Commands on the cluster.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the nodes, their roles and their replication lag
    Status,
    /// Add a node as a learner and wait until it has caught up
    #[command(after_long_help = ADD_EXAMPLES)]
    AddNode(AddOptions),
    /// Change a node's addresses; not needed if the node is restarted with its new addresses
    SetAddress(AddressOptions),
    /// Promote a learner that has caught up to a voter
    Promote {
        /// The node's id
        id: u64,
    },
    /// Remove a node from the cluster
    #[command(after_long_help = REMOVE_EXAMPLES)]
    RemoveNode {
        /// The node's id
        id: u64,
    },
    /// Let a node finish its running work and give it no new work
    #[command(after_long_help = DRAIN_EXAMPLES)]
    Drain {
        /// The node's id
        id: u64,
        /// Wait until nothing is running on the node
        #[arg(long)]
        wait: bool,
    },
    /// Let a drained node take work again
    #[command(after_long_help = UNDRAIN_EXAMPLES)]
    Undrain {
        /// The node's id
        id: u64,
    },
    /// Re-encrypt secrets and notification channels with the current master key
    #[command(after_long_help = crate::admin::key_rotation::EXAMPLES)]
    RotateKey,
    /// Transfer leadership to another node
    #[command(after_long_help = TRANSFER_EXAMPLES)]
    TransferLeadership {
        /// The new leader [default: the most up-to-date voter]
        id: Option<u64>,
    },
}

/// A node and its addresses.
#[derive(Debug, Args)]
pub(crate) struct AddressOptions {
    /// The node's id; a new node needs one that has never been used
    id: u64,
    /// The address of its HTTP API
    #[arg(long, value_name = "HOST:PORT")]
    api: String,
    /// The address at which the other nodes reach it
    #[arg(long, value_name = "HOST:PORT")]
    peer: String,
}

/// The node to add.
#[derive(Debug, Args)]
pub(crate) struct AddOptions {
    #[command(flatten)]
    node: AddressOptions,
    /// Do not wait until it has caught up
    #[arg(long)]
    no_wait: bool,
}

fn nodes_path(rest: &[String]) -> Vec<String> {
    ["api".to_owned(), "cluster".to_owned(), "nodes".to_owned()]
        .into_iter()
        .chain(rest.iter().cloned())
        .collect()
}

impl ClusterCommand {
    #[boxed(?Send)]
    pub async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Status => {
                let response = client.execute(&Request::get(["api", "cluster", "status"])).await?;
                if screen.style.is_terse {
                    return screen.line(&json!({ "items": response.parse::<Value>()?["nodes"] }).to_string());
                }
                screen.response(&response, |cluster, _| status(cluster))
            }
            Self::AddNode(options) => options.run(client, screen).await,
            Self::SetAddress(node) => {
                let done = format!("node {} is at {} now", node.id, node.peer);
                change(client, screen, node.request()?, &done).await
            }
            Self::Promote { id } => {
                let path = nodes_path(&[id.to_string(), "promote".into()]);
                change(client, screen, Request::post(path).idempotent(), &format!("node {id} is a voter now"))
                    .await
            }
            Self::Drain { id, wait } => {
                let path = nodes_path(&[id.to_string(), "drain".into()]);
                let done = format!("node {id} accepts no new work");
                change(client, screen, Request::post(path).idempotent(), &done).await?;
                if wait { await_idle(client, id).await } else { Ok(()) }
            }
            Self::Undrain { id } => {
                let path = nodes_path(&[id.to_string(), "undrain".into()]);
                change(
                    client,
                    screen,
                    Request::post(path).idempotent(),
                    &format!("node {id} accepts work again"),
                )
                .await
            }
            Self::RemoveNode { id } => {
                handover::hand_over(client, id).await?;
                let path = nodes_path(&[id.to_string()]);
                change(
                    client,
                    screen,
                    Request::delete(path),
                    &format!("node {id} is no longer part of the cluster"),
                )
                .await
            }
            Self::RotateKey => crate::admin::key_rotation::run(client, screen).await,
            Self::TransferLeadership { id } => {
                let request = Request::post(["api", "cluster", "leader"]).json(&Successor { to: id })?;
                let done = id.map_or_else(
                    || "another node is now the leader".to_owned(),
                    |id| format!("node {id} is now the leader"),
                );
                change(client, screen, request, &done).await
            }
        }
    }
}

/// Requests a membership change and, in table output, prints `done`.
async fn change(
    client: &Client,
    screen: &mut Screen<'_>,
    request: Request,
    done: &str,
) -> Result<(), Failure> {
    let response = client.execute(&request.timeout(STALL_TIMEOUT)).await?;
    match screen.output {
        Output::Table => screen.line(done),
        Output::Json if response.body.trim().is_empty() => Ok(()),
        Output::Json => screen.line(response.body.trim_end()),
    }
}

impl AddressOptions {
    fn request(&self) -> Result<Request, Failure> {
        Request::post(nodes_path(&[])).json(&NewNode {
            id: self.id,
            api: self.api.clone(),
            peer: self.peer.clone(),
        })
    }
}

impl AddOptions {
    async fn run(&self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let done = format!("node {} is a learner now", self.node.id);
        change(client, screen, self.node.request()?, &done).await?;
        if !self.no_wait {
            self.wait(client).await?;
            note(&format!(
                "node {0} has caught up: make it a voter with `escapement cluster promote {0}`",
                self.node.id
            ));
        }
        Ok(())
    }

    /// Waits until the learner has caught up. Fails if it stops making progress.
    async fn wait(&self, client: &Client) -> Result<(), Failure> {
        let mut progress = Progress::new(format!("node {} catching up", self.node.id));
        let mut best = None;
        let mut moved = Stopwatch::start();
        loop {
            let status = leaders_status(client).await?;
            let behind = position(&status, self.node.id);
            if let Some((applied, target)) = behind {
                progress.show(applied, target);
                if applied.saturating_add(CAUGHT_UP_LAG) >= target {
                    progress.show(target, target);
                    return self.await_history(client).await;
                }
            }
            let applied = behind.map(|(applied, _)| applied);
            if applied > best {
                (best, moved) = (applied, Stopwatch::start());
            } else if moved.elapsed() > STALL_TIMEOUT {
                progress.finish();
                let message =
                    format!("node {} has received nothing for {} s", self.node.id, STALL_TIMEOUT.as_secs());
                let advice =
                    format!("is it running with --join, and can the leader reach {}?", self.node.peer);
                return Err(Failure::stopped(message).advise(advice));
            }
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits, without a time limit, until the learner also has the event history on its disk, as `promote` requires.
    async fn await_history(&self, client: &Client) -> Result<(), Failure> {
        let mut pace = HistoryPace::default();
        let mut notified = false;
        let mut unreported = Stopwatch::start();
        let mut unshown = Stopwatch::start();
        let mut shown = Vec::new();
        loop {
            // The pause comes first, so that the sync that the previous request began can end.
            tokio::time::sleep(POLL).await;
            let status = leaders_status(client).await?;
            let keeps_up = pace.keeps_up(&status, self.node.id);

            match has_history(&status, self.node.id) {
                Some(true) if keeps_up => return Ok(()),
                // No node can provide it, so there is no reason to wait.
                Some(false) if no_node_has_history(&status) => {
                    note("no member has the complete event history any more");
                    return Ok(());
                }
                Some(is_complete) => {
                    if !is_complete && !std::mem::replace(&mut notified, true) {
                        note(&format!(
                            "node {} has the state and is fetching the event history",
                            self.node.id
                        ));
                    }
                    // The warnings say how far it has come, or what holds it up.
                    if unshown.elapsed() > PROGRESS_INTERVAL {
                        if is_complete {
                            note(&format!("node {} has received the log and is applying it", self.node.id));
                        }
                        let news = status.warnings.iter().filter(|warning| !shown.contains(*warning));
                        news.for_each(|warning| note(warning));
                        shown.clone_from(&status.warnings);
                        unshown = Stopwatch::start();
                    }
                    unreported = Stopwatch::start();
                }
                None if unreported.elapsed() > STALL_TIMEOUT => {
                    let id = self.node.id;
                    let message = format!("node {id} does not report whether it has the event history");
                    return Err(
                        Failure::stopped(message).advise("check that it is running and has this version")
                    );
                }
                None => {}
            }
        }
    }
}

/// Waits, without a time limit, until nothing runs on a drained node. Fails if the node is undrained.
async fn await_idle(client: &Client, id: u64) -> Result<(), Failure> {
    let mut progress = Progress::new(format!("node {id} draining"));
    let mut most = 0;
    loop {
        let status: Cluster = client.fetch(&Request::get(["api", "cluster", "status"])).await?;
        let running = attempts_on_drained(&status, id).ok_or_else(|| {
            let message = format!("node {id} is no longer drained: it was undrained or removed");
            Failure::stopped(message).advise("check `escapement cluster status`")
        })?;
        most = running.max(most);
        progress.show(most - running, most);
        if running == 0 {
            progress.finish();
            note(&format!("nothing runs on node {id}"));
            return Ok(());
        }
        tokio::time::sleep(POLL).await;
    }
}

fn member(status: &Cluster, id: u64) -> Option<&Node> {
    status.nodes.iter().find(|node| node.id == id)
}

/// Returns the number of attempts running on a drained node, or `None` if it is not drained.
fn attempts_on_drained(status: &Cluster, id: u64) -> Option<u64> {
    member(status, id).filter(|node| node.drained).map(|node| node.running as u64)
}

/// Returns the leader's status, because only the leader knows the other nodes' lag. Falls back to the queried
/// node's status if the leader is unreachable.
async fn leaders_status(client: &Client) -> Result<Cluster, Failure> {
    let request = Request::get(["api", "cluster", "status"]);
    let status: Cluster = client.fetch(&request).await?;
    let leader = status.leader.and_then(|id| member(&status, id));
    let Some(leader) = leader.filter(|leader| Some(leader.id) != status.node) else { return Ok(status) };
    // A context's token goes only to its own addresses. A follower relays the leader's view if it can.
    let Some(leader) = client.at(&leader.api) else { return Ok(status) };
    match leader.execute(&request).await {
        Ok(response) => response.parse(),
        Err(_) => Ok(status),
    }
}

/// Returns the applied index of the node and of the most advanced node, or `None` until the node has
/// responded.
fn position(status: &Cluster, id: u64) -> Option<(u64, u64)> {
    let node = member(status, id)?;
    let furthest = status.nodes.iter().filter_map(|node| node.applied).max()?;
    let own = node.applied?;
    // A node without a reported lag has not responded yet.
    let lag = node.lag?;
    (own > 0).then(|| (own, furthest.max(own.saturating_add(lag))))
}

/// Whether a member reports that it has the complete event history; `None` if it does not report.
fn has_history(status: &Cluster, id: u64) -> Option<bool> {
    member(status, id)?.history_complete
}

/// Whether every member reports an incomplete event history.
fn no_node_has_history(status: &Cluster) -> bool {
    status.nodes.iter().all(|node| node.history_complete == Some(false))
}

fn status(status: &Cluster) -> String {
    let leader = match (Obstacle::of(status), status.leader) {
        // A leader without a majority cannot commit anything.
        (Some(obstacle), _) => obstacle.description(),
        (None, Some(leader)) => format!("node {leader} is the leader in term {}", status.term),
        (None, None) => "there is no leader: nothing can be changed until one is elected".into(),
    };
    let mut table = Table::new([
        ">NODE",
        "ROLE",
        "API",
        "WORK",
        ">RUNNING",
        ">APPLIED",
        ">LAG",
        "VERSION",
        "ZONE DATA",
        ">CLOCK",
        ">DATA",
        ">DISK FREE",
    ])
    .narrowing(&[
        Narrow::Hide("APPLIED"),
        Narrow::Hide("ZONE DATA"),
        Narrow::Hide("CLOCK"),
        Narrow::Hide("DATA"),
        Narrow::Hide("VERSION"),
        Narrow::Below("API"),
    ]);
    let mut workspaces = Vec::new();
    for node in &status.nodes {
        let bytes = node.disk.as_ref().and_then(|disk| disk.workspaces);
        if bytes >= Some(1 << 20) {
            workspaces.push(format!("{} on node {}", mebibytes(bytes), node.id));
        }
        let zone_data = match &node.zone_data_source {
            Some(source) => {
                format!("{} ({})", or_dash(&node.zone_data), zone_source_label(source))
            }
            None => or_dash(&node.zone_data),
        };
        table.row([
            node.id.to_string(),
            if node.is_reachable { node.role.clone() } else { "unreachable".into() },
            node.api.clone(),
            or_dash(&node.work),
            node.running.to_string(),
            or_dash(&node.applied),
            or_dash(&node.lag),
            or_dash(&node.version),
            zone_data,
            or_dash(&node.clock_offset_ms.map(|offset| format!("{offset:+} ms"))),
            mebibytes(node.disk.as_ref().map(used_bytes)),
            mebibytes(node.disk.as_ref().and_then(|disk| disk.free)),
        ]);
    }
    let warnings: String = status.warnings.iter().map(|warning| format!("\nwarning: {warning}\n")).collect();
    let zone_data = or_dash(&status.zone_data);
    let reported_by = match status.node {
        Some(node) => format!("; reported by node {node} (process {})", status.process),
        None => String::new(),
    };
    let version = &status.version;
    let head = format!("{leader}; version {version}, zone data {zone_data}{reported_by}");
    let head = if fits(&head) { head } else { head.replacen("; ", "\n", 1) };
    let workspaces = if workspaces.is_empty() {
        String::new()
    } else {
        format!("\nworkspaces take {}\n", workspaces.join(", "))
    };
    format!("{head}\n\n{table}{workspaces}{warnings}")
}

fn used_bytes(disk: &Disk) -> u64 {
    let Disk { free: _, raft_log, snapshots, event_log, read_models, output, workspaces, other } = disk;
    raft_log + snapshots + event_log + read_models + output + workspaces.unwrap_or(0) + other.unwrap_or(0)
}

fn mebibytes(bytes: Option<u64>) -> String {
    or_dash(&bytes.map(|bytes| format!("{} MiB", bytes.div_ceil(1 << 20))))
}

/// The display name of a source of time zone data. The API reports the original values, which clients may compare.
pub fn zone_source_label(source: &str) -> &str {
    match source {
        "the program" => "built-in",
        "the system" => "system",
        directory => directory,
    }
}

#[cfg(test)]
mod tests {
    use escapement_client::fixtures;

    use super::*;

    fn cluster() -> Cluster {
        fixtures::cluster(
            json!({"leader": 2, "term": 7, "version": "0.1.0", "zone_data": "2025b", "warnings": ["they differ"], "nodes": [
            {"id": 1, "role": "follower", "api": "127.0.0.1:7070", "applied": 120, "lag": 3, "zone_data": "2026f", "zone_data_source": "the system",
             "clock_offset_ms": -12, "work": "draining", "running": 3, "drained": true,
             "disk": {"free": 5000000000u64, "raft_log": 33000000, "snapshots": 1, "event_log": 2, "read_models": 3, "output": 4}},
            {"id": 2, "role": "leader", "api": "127.0.0.1:7071", "applied": 123, "lag": 0, "version": "0.2.0", "zone_data": "2025b",
             "clock_offset_ms": 3600000, "work": "ready", "running": 0, "drained": false},
            {"id": 4, "role": "learner", "api": "127.0.0.1:7073", "applied": null, "lag": null}]}),
        )
    }

    #[test]
    fn the_status_shows_the_leader_and_lag() {
        let expected = "\
node 2 is the leader in term 7; version 0.1.0, zone data 2025b

NODE  ROLE      API             WORK      RUNNING  APPLIED  LAG  VERSION  ZONE DATA             CLOCK    DATA  DISK FREE
   1  follower  127.0.0.1:7070  draining        3      120    3  -        2026f (system)       -12 ms  32 MiB   4769 MiB
   2  leader    127.0.0.1:7071  ready           0      123    0  0.2.0    2025b           +3600000 ms       -          -
   4  learner   127.0.0.1:7073  -               0        -    -  -        -                         -       -          -

warning: they differ
";
        assert_eq!(status(&cluster()), expected);
        assert!(status(&fixtures::cluster(json!({"nodes": []}))).starts_with("there is no leader"));

        let mut cluster = cluster();
        let disk = cluster.nodes[0].disk.as_mut().expect("a disk");
        disk.workspaces = Some(20 << 20);
        disk.other = Some(8 << 20);
        let text = status(&cluster);
        assert!(text.contains(" 60 MiB ") && text.contains("\nworkspaces take 20 MiB on node 1\n"), "{text}");
    }

    #[test]
    fn a_learner_has_the_history_only_if_it_reports_that() {
        let status = fixtures::cluster(
            json!({"nodes": [{"id": 4, "history_complete": false}, {"id": 5, "history_complete": true},
            {"id": 6, "history_complete": null}, {"id": 7}]}),
        );
        let reported = [4, 5, 6, 7, 8].map(|id| has_history(&status, id));
        assert_eq!(reported, [Some(false), Some(true), None, None, None]);
        assert!(!no_node_has_history(&status));
        assert!(no_node_has_history(&fixtures::cluster(
            json!({"nodes": [{"id": 4, "history_complete": false}]})
        )));
    }

    #[test]
    fn remaining_attempts_are_reported_only_for_a_drained_node() {
        assert_eq!([1, 2, 4, 9].map(|id| attempts_on_drained(&cluster(), id)), [Some(3), None, None, None]);
    }

    #[test]
    fn a_learner_is_measured_against_the_furthest_node() {
        assert_eq!(position(&cluster(), 1), Some((120, 123)));
        assert_eq!(position(&cluster(), 4), None);
        assert_eq!(position(&cluster(), 9), None);
    }
}
