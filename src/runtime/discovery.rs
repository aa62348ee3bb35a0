//! Lets the user's commands find a development node.

use escapement_cli::tasks::demo::local_address;
use escapement_client::contexts::{self, Contexts};
use escapement_client::discovery;
use tokio::runtime::Handle;

use crate::config::NodeConfig;

/// Announces a node that listens on loopback, until `runtime` ends.
pub(super) fn announce(node: &NodeConfig, runtime: &Handle) {
    let Some(file) = contexts::file() else { return };
    let Ok(address) = local_address(node.listen.0) else { return };

    if let Err(error) = discovery::announce(&file, address, &node.data.join("admin.token"), runtime) {
        tracing::warn!(%error, "commands cannot find this node: give them --address and --token-file");
    } else if let Ok(Contexts { current: Some(name), .. }) = Contexts::load(Some(&file)) {
        tracing::warn!(
            "the current context is {name}: to reach this node from anywhere, run `escapement context use dev`"
        );
    }
}
