//! Two linked clusters with the same keys, and moves of a tenant between them.

use std::fs;

use serde_json::{Value, json};

use super::api::Api;
use super::cluster::{Cluster, Settings};
use super::wait::{eventually, until};

/// The name of the shard that is the directory.
pub(crate) const EAST: &str = "east";
/// The name of the other shard.
pub(crate) const WEST: &str = "west";
const LINK_KEY: &str = "the key of the link between shards, for tests only";

/// Two shards. Each accepts the other's tokens.
#[derive(Debug)]
pub(crate) struct Shards {
    pub(crate) east: Cluster,
    pub(crate) west: Cluster,
}

impl Shards {
    /// Starts two linked clusters of `size` nodes each. New tenants are created on the east.
    #[track_caller]
    pub(crate) fn start(size: u64) -> Self {
        Self::start_with(size, Settings::default(), "")
    }

    /// The same, with settings and with more lines for the section `[shards]`.
    #[track_caller]
    pub(crate) fn start_with(size: u64, settings: Settings, lines: &str) -> Self {
        let mut shards = Self::prepare(size, settings);
        shards.link(lines);
        shards.launch();
        shards.await_linked();
        shards
    }

    /// Two clusters that are neither linked nor started.
    #[track_caller]
    pub(crate) fn prepare(size: u64, settings: Settings) -> Self {
        let east = Cluster::prepare(EAST, size, settings.clone());
        Self { east, west: Cluster::prepare(WEST, size, settings) }
    }

    /// Writes `link.key` and the section `[shards]` with these additional lines, for nodes started from now on.
    pub(crate) fn link(&mut self, lines: &str) {
        let [east, west] = [&self.east, &self.west].map(|cluster| {
            cluster.addresses().map(|(_, [api, _])| format!("http://{api}")).collect::<Value>()
        });
        for cluster in [&mut self.east, &mut self.west] {
            let key = cluster.scratch_dir().join("link.key");
            fs::write(&key, LINK_KEY).expect("written");
            cluster.set_extra_sections(&format!(
                "[shards]\ndirectory = \"{EAST}\"\nkey_file = \"{}\"\n{lines}\n\
                 [shards.clusters]\n{EAST} = {east}\n{WEST} = {west}\n",
                key.display()
            ));
        }
    }

    /// Starts every node that is not running, and waits until all are ready.
    #[track_caller]
    pub(crate) fn launch(&mut self) {
        self.east.launch_stopped();
        self.west.launch_stopped();
        self.east.await_ready();
        self.west.await_ready();
    }

    /// Waits until every running node reaches the other shard.
    #[track_caller]
    pub(crate) fn await_linked(&self) {
        for cluster in [&self.east, &self.west] {
            for id in cluster.running() {
                until("the shards are linked", || {
                    let list = cluster.api(id).send("GET", "/api/tenants", &[], None).json();
                    list["shards"].as_array().is_some_and(|all| all.iter().all(|it| it["problem"].is_null()))
                });
            }
        }
    }
}

/// Starts a move through any shard, without waiting for it.
#[track_caller]
pub(crate) fn start_move(api: &Api, tenant: &str, to: &str) {
    let body = json!({ "to": to }).to_string();
    let reply = eventually("the move is accepted", || {
        let reply = api.send("PUT", &format!("/api/tenants/{tenant}/move"), &[], Some(&body));
        (reply.status != 503).then_some(reply)
    });
    reply.expect(200);
}

/// Waits until a move is in a phase, such as `copying`, `draining`, `completed` or `aborted`, and returns it.
#[track_caller]
pub(crate) fn await_phase(api: &Api, tenant: &str, phase: &str) -> Value {
    eventually(&format!("the move of {tenant} is {phase}"), || {
        let status = api.send("GET", &format!("/api/tenants/{tenant}/move"), &[], None).json();
        assert!(status["phase"] != "aborted" || phase == "aborted", "{status}");
        (status["phase"] == phase).then_some(status)
    })
}

/// Moves a tenant through any shard, and waits until its last attempt on the source has ended.
#[track_caller]
pub(crate) fn move_tenant(api: &Api, tenant: &str, to: &str) {
    start_move(api, tenant, to);
    assert_eq!(await_phase(api, tenant, "completed")["shard"], to);
}
