//! `tenant move`: starts a move between shards and shows its progress.
//!
//! The source's leader drives the move, so this command can be interrupted and repeated at any time.

use std::collections::VecDeque;
use std::time::Duration;

use clap::{ArgGroup, Args};
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::response::ApiResponse;
use escapement_client::screen::{Screen, note};
use escapement_client::system::Stopwatch;
use escapement_responses::OpenEnum;
use escapement_responses::cluster::Cluster;
use escapement_responses::tenants::{TenantMove, TenantPhase};
use escapement_service::admin::shards::MoveTarget;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the command retries while nodes are unavailable.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(120);
const CONFLICT_ADVICE: &str = "see `escapement tenant list`";

const EXAMPLES: &str = "Examples:
  escapement tenant move acme --to west
  escapement tenant move acme --to https://west-1.example.com:7070 --no-wait
  escapement tenant move acme --abort

The tenant keeps working while its history is copied, and pauses only while its state is sent. The move continues if this command is interrupted: repeat the command to see the progress. The exit status is 1 if the move ends without the tenant on the target.";

/// The arguments of `tenant move`.
#[derive(Debug, Args)]
#[command(after_long_help = EXAMPLES, group(ArgGroup::new("operation").required(true)))]
pub(crate) struct MoveCommand {
    /// The tenant's name, as it appears in tokens
    #[arg(value_name = "TENANT")]
    tenant: String,
    /// The target: the name of a shard, or one of its configured URLs
    #[arg(long, value_name = "SHARD", group = "operation")]
    to: Option<String>,
    /// Return as soon as the move has started
    #[arg(long, conflicts_with_all = ["abort", "abandon_source"])]
    no_wait: bool,
    /// Continue without the artifacts that open runs need, if they cannot be sent; also for a move in progress
    #[arg(long, requires = "to")]
    force: bool,
    /// Abort the move before the handover; on the target, refuse the tenant before the takeover
    #[arg(long, group = "operation")]
    abort: bool,
    /// After the takeover, stop waiting for a source that is gone; attempts there are lost
    #[arg(long, group = "operation")]
    abandon_source: bool,
}

impl MoveCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let tenant = self.tenant.as_str();
        let path = ["api", "tenants", tenant, "move"];
        let Some(to) = self.to else {
            let request = Request::delete(path).query("abandon_source", self.abandon_source.then_some(true));
            client.execute(&request).await.map_err(|failure| failure.advise_on_conflict(CONFLICT_ADVICE))?;
            note(&format!(
                "{} of tenant {tenant}",
                if self.abort { "aborted the move or import" } else { "ended the move" }
            ));
            return Ok(());
        };
        let mut nodes = Nodes::of(client).await?;
        let response = nodes
            .execute(&Request::put(path).query("force", self.force.then_some(true)).json(&MoveTarget { to })?)
            .await?;
        let started: TenantMove = response.parse()?;
        started.warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
        let target = started.target.as_deref().unwrap_or_default();
        if has_ended(&started) && started.shard == target {
            return screen.confirmation(&response, &format!("tenant {tenant} is already on {target}"));
        }
        let moving = format!("moving tenant {tenant} to {target}");
        if self.no_wait && !has_ended(&started) {
            return screen.confirmation(&response, &moving);
        }
        note(&moving);
        let response = await_end(&mut nodes, &Request::get(path), started.epoch).await?;
        let ended: TenantMove = response.parse()?;
        if ended.shard == target {
            return screen.confirmation(&response, &format!("moved tenant {tenant} to {target}"));
        }
        let reason = ended.problem.filter(|_| ended.epoch == started.epoch);
        let reason = reason.as_deref().unwrap_or("another move has started");
        Err(Failure::stopped(format!("tenant {tenant} is on {}, not on {target}: {reason}", ended.shard)))
    }
}

fn has_ended(status: &TenantMove) -> bool {
    matches!(
        status.phase,
        OpenEnum::Known(TenantPhase::Unmoved | TenantPhase::Completed | TenantPhase::Aborted)
    )
}

/// Shows the progress of the move with this epoch, and returns the first status after it.
async fn await_end(nodes: &mut Nodes, request: &Request, epoch: u64) -> Result<ApiResponse, Failure> {
    let mut progress = Progress::new("events copied");
    let mut shown = None;
    let mut is_copying = true;
    loop {
        let response = nodes.execute(request).await?;
        let status: TenantMove = response.parse()?;
        // The last events are copied between two polls.
        if is_copying
            && [TenantPhase::HandedOver, TenantPhase::Draining, TenantPhase::Completed]
                .into_iter()
                .any(|it| status.phase == it)
        {
            is_copying = false;
            progress.show(status.events, status.events);
        }
        if has_ended(&status) || status.epoch > epoch {
            return Ok(response);
        }
        let line = progress_line(&status);
        match &line {
            None => progress.show(status.copied_events, status.events),
            Some(text) if line != shown => {
                progress.finish();
                note(text);
            }
            Some(_) => {}
        }
        shown = line;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The text that replaces the progress bar.
fn progress_line(status: &TenantMove) -> Option<String> {
    match (&status.phase, &status.problem) {
        (phase, Some(problem)) => Some(format!("{phase}, waiting: {problem}")),
        (OpenEnum::Known(TenantPhase::HandedOver), _) => Some("handed over: sending the state".into()),
        (OpenEnum::Known(TenantPhase::Draining), _) => Some(format!(
            "{} has taken over; attempts still running on the source: {}",
            status.shard, status.attempts_on_source
        )),
        _ => None,
    }
}

/// Clients for the nodes of one cluster. The first is in use.
struct Nodes(VecDeque<Client>);

impl Nodes {
    async fn of(client: &Client) -> Result<Self, Failure> {
        let request = Request::get(["api", "cluster", "status"]).query("consistency", Some("local"));
        let cluster: Cluster = client.fetch(&request).await?;
        let members = cluster.nodes.iter().filter_map(|node| client.at(&node.api));
        Ok(Self(std::iter::once(client.clone()).chain(members).collect()))
    }

    /// Sends an idempotent request, and tries one node after another during an outage.
    async fn execute(&mut self, request: &Request) -> Result<ApiResponse, Failure> {
        let mut outage: Option<Stopwatch> = None;
        loop {
            let failure = match self.0[0].execute(request).await {
                Err(failure) if is_transient(&failure) => failure,
                outcome => return outcome.map_err(|failure| failure.advise_on_conflict(CONFLICT_ADVICE)),
            };
            if outage.is_none() {
                note(&format!("retrying: {failure}"));
            }
            if outage.get_or_insert_with(Stopwatch::start).elapsed() > OUTAGE_TIMEOUT {
                return Err(Failure::stopped(failure)
                    .advise("a move that has started continues: repeat this command"));
            }
            self.0.rotate_left(1);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

fn is_transient(failure: &Failure) -> bool {
    match failure {
        Failure::Refused(problem) => problem.status > 500 || problem.status == 429,
        // The client reports a missing majority as `Stopped`.
        Failure::Unreachable { .. }
        | Failure::NoResponse { .. }
        | Failure::Abandoned { .. }
        | Failure::Stopped { .. } => true,
        _ => false,
    }
}
