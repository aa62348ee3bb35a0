//! `bench reads`: linearizable reads of one task over many connections.

use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::system;

use super::clients;
use super::creates::definition;
use super::load::Load;
use super::report::Report;
use super::session::{Call, Session};

/// Runs the benchmark.
pub(crate) async fn measure(
    load: &Load,
    clients: u64,
    seconds: u64,
    report: &mut Report,
) -> Result<(), Failure> {
    let request = Request::post(["api", "scheduled-tasks", ""])
        .with_fresh_key()?
        .body(definition(&format!("bench reads {}", system::fresh_id())));
    let created = load.client().execute(&request).await?.json()?;
    let task = created["id"].as_str().ok_or_else(|| Failure::stopped("a task was created without an id"))?;
    report.tasks = Some(1);
    let read = async |session: &mut Session, _, _| session.call(Call::Read(task)).await;
    clients::run(load, clients, seconds, report, read).await
}
