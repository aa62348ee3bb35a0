//! The error of a download that ends early.

use escapement_client::failure::Failure;

/// The failure of a download that ended early.
pub fn interruption(what: &str, reason: &str) -> Failure {
    Failure::stopped(format!("the {what} was interrupted: {reason}"))
        .advise("retry, or use another node with --address; see the node's log for details")
}
