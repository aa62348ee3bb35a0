//! Links with 200 ms latency each way and 5 % packet loss.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};

use crate::campaign::Campaign;
use crate::harness::cluster::{Hosts, Settings};
use crate::harness::ports::free_port;
use crate::harness::wait::until;
use crate::proxy::Proxy;

/// Raft timeouts that suit these links: a vote takes a 400 ms round trip, and longer if a packet is lost.
const RAFT: &str = "heartbeat = \"900ms\"\nelection = [\"3s\", \"6s\"]\n";
/// How long tasks keep falling due. Kept short because settling takes long.
const SECONDS: i64 = 15;

/// Nodes that listen on a different address than their peers connect to.
#[derive(Debug, Default)]
struct ProxiedHosts(Mutex<BTreeMap<u64, SocketAddr>>);

impl Hosts for ProxiedHosts {
    fn wrap_command(&self, node: u64, mut command: Command) -> Command {
        if let Some(address) = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&node) {
            command.env(format!("ESCAPEMENT__NODE__{node}__PEER"), address.to_string());
        }
        command
    }
}

#[test]
#[ignore = "long"]
fn links_are_slow_and_lossy() {
    let behind = Arc::new(ProxiedHosts::default());
    let settings = Settings { raft: RAFT.into(), hosts: Some(behind.clone()), ..Settings::default() };
    let mut campaign = Campaign::start("200 ms and 5 % loss on every link", settings, SECONDS);
    campaign.disturb_throughout();
    // From now on, the peer addresses that the members know lead to the lossy proxies.
    (1..=3).for_each(|id| campaign.cluster.kill(id));
    let mut links = Vec::new();
    for id in 1..=3 {
        let listens = SocketAddr::from(([127, 0, 0, 1], free_port()));
        behind.0.lock().unwrap_or_else(PoisonError::into_inner).insert(id, listens);
        links.push(Proxy::start(campaign.cluster.peer(id), listens, id));
        campaign.cluster.restart(id);
    }
    campaign.cluster.await_ready();
    until("everything has fallen due", || !campaign.has_tasks_due());
    let losses: Vec<(usize, usize)> = links.iter().map(Proxy::losses).collect();
    eprintln!("lost chunks and reset connections per link: {losses:?}");
    assert!(losses.iter().all(|(lost, _)| *lost > 0), "{losses:?}");
    campaign.finish();
}
