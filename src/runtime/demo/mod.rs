//! `dev --demo`: a past for a new node, two agents inside its process, and the examples.

mod attempts;
mod history;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use escapement_actors::concurrency;
use escapement_actors::ports::ArtifactStore;
use escapement_base::codec;
use escapement_cli::tasks::demo::{UNSTARTED_FILE, fill};
use escapement_node::simulated_past::SimulatedPast;
use futures::FutureExt as _;

use self::attempts::Scripts;
use crate::config::Config;

/// The demo of one node.
pub(crate) struct Demo {
    /// The node's loopback address.
    address: SocketAddr,
}

impl Demo {
    /// For the status of the node.
    pub(super) const WARNING: &str =
        "this is a demo: the past of the tasks with the label demo=true may be simulated";

    pub(crate) fn new(address: SocketAddr) -> Self {
        Self { address }
    }

    /// Makes the history. There is none if the configuration holds the format back.
    pub(super) fn simulated_past(
        config: &Config,
        data: &Path,
        artifacts: Arc<dyn ArtifactStore>,
    ) -> Option<SimulatedPast> {
        let (rules, work) = (config.execution.programs.clone(), data.join("work"));
        let unstarted = data.join(UNSTARTED_FILE);
        let simulated_past: SimulatedPast = Box::new(move |outputs| {
            async move {
                tracing::info!("making a week of history for the demo");
                let made = async { history::make(Scripts::new(rules, work, artifacts, outputs)?).await };
                let leader = made.await.inspect_err(|error| tracing::warn!(error, "the demo has no history"));
                if leader.is_ok()
                    && let Err(error) = std::fs::write(unstarted, "")
                {
                    tracing::warn!(%error, "the demo's scheduled tasks will wait for their schedules");
                }
                leader.ok()
            }
            .boxed_local()
        });
        (config.storage.format == codec::VERSION).then_some(simulated_past)
    }

    /// Adds the hosts and examples to a node that is ready.
    pub(super) fn start(self, data: &Path) {
        let (address, hosts) = (self.address, data.join("demo-hosts"));
        let start_host = move |name: &str, token: Option<String>| {
            escapement_agent::run_on_thread(address, name, hosts.join(name), token);
        };
        concurrency::spawn_local(fill(address, data.to_owned(), Box::new(start_host)));
    }
}
