//! Checks the argument `--host`.

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::note;

/// Warns of a misspelt `--host`. It is no error, because a revoked agent still has tasks and a history.
pub(crate) async fn note_unknown(host: Option<&str>, client: &Client) {
    if let Some(host) = host.filter(|host| !escapement_domain::hosts::is_node_host(host))
        && let Err(Failure::Refused(problem)) = client.execute(&Request::get(["api", "agents", host])).await
        && problem.status == 404
    {
        note(&format!("warning: there is no agent {host} now; `escapement agent list` shows the hosts"));
    }
}
