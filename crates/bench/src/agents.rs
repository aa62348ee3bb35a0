//! `bench agents`: measures what idle agents cost the nodes, and how fast one task reaches all of them.
//!
//! The agents join and send heartbeats as real ones do, each on its own connection. They start no process: an
//! attempt is reported as succeeded as soon as its order arrives.

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;

use escapement_base::codec;
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_client::client::Request;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::system::{self, RandomBits, Stopwatch};
use escapement_domain::hosts::protocol::{
    AttemptId, AttemptReport, MESSAGE_BYTES_MAX, Position, SyncRequest, SyncResponse, WAIT_MAX,
};
use escapement_domain::hosts::{AgentEnd, AgentReport, Labels};
use escapement_domain::messages::command::{AttemptOutcome, AttemptResult, Programs, WorkerCapabilities};
use escapement_security::agent_credentials::{AgentKey, JoinTokenText};
use futures::future::try_join_all;
use reqwest::StatusCode;
use serde_json::json;
use tokio::sync::Semaphore;

use super::load::Load;
use super::nodes::Nodes;
use super::programs::PROGRAM;
use super::report::Report;
use super::session::RawConnection;
use super::statistics::as_f64;
use super::workflows;

/// Agents that join at the same time.
const CONCURRENT_JOINS: usize = 64;
/// Time for the nodes to settle before they are sampled.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// Interval for polling how many agents have joined.
const POLL: Duration = Duration::from_millis(50);
/// Time allowed for a response, including the time for which the node holds the request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Delay after a busy response.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// Busy responses to one request before the run fails.
const RETRIES_MAX: u32 = 240;
const BYTES_PER_MIB: f64 = 1_048_576.0;

/// The state that all agents share.
struct Fleet {
    token: String,
    tenant: String,
    joins: Semaphore,
    connected: Cell<u64>,
    /// Agents that have received an order.
    reached: Cell<u64>,
    /// Orders beyond an agent's first.
    doubled: Cell<u64>,
    refused: Cell<u64>,
}

/// Connects `agents` agents, leaves them idle for `seconds`, and then runs one task on each.
pub(crate) async fn measure(
    load: &Load,
    agents: u64,
    seconds: u64,
    nodes: &Nodes,
    report: &mut Report,
) -> Result<(), Failure> {
    let fleet = Fleet::new(load, agents).await?;
    let connections = nodes.connections()?;
    let before = nodes.memory_mib();
    let all = (0..agents).zip(connections.iter().cycle());
    let all = try_join_all(all.map(|(number, node)| fleet.run_agent(number, node.address.authority())));
    let measurement = async {
        fleet.wait_until_connected(agents).await;
        measure_idle(seconds, nodes, report).await;
        run_on_each(load).await
    };
    let milliseconds = tokio::select! {
        Err(failure) = all => return Err(failure),
        milliseconds = measurement => milliseconds?,
    };
    report.clients = Some(agents);
    report.memory_added_mib = before.zip(report.memory_mib).map(|(before, after)| after - before);
    report.bytes_per_client = report.memory_added_mib.map(|mib| mib * BYTES_PER_MIB / as_f64(agents));
    report.seconds = milliseconds / 1_000.0;
    report.per_second = Some(as_f64(agents) / report.seconds);
    report.lost = Some(agents - fleet.reached.get());
    report.doubled = Some(fleet.doubled.get());
    report.refused = Some(fleet.refused.get());
    Ok(())
}

async fn measure_idle(seconds: u64, nodes: &Nodes, report: &mut Report) {
    tokio::time::sleep(SETTLE_TIME).await;
    let (before, watch) = (nodes.cpu_seconds(), Stopwatch::start());
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    let spent = nodes.cpu_seconds().zip(before).map(|(after, before)| after - before);
    report.cpu_percent = spent.map(|spent| spent / watch.elapsed().as_secs_f64() * 100.0);
    report.memory_mib = nodes.memory_mib();
}

/// Returns the duration of the run in milliseconds.
async fn run_on_each(load: &Load) -> Result<f64, Failure> {
    let task = json!({
        "name": format!("bench agents {}", system::fresh_id()),
        "trigger": { "type": "manual" },
        "action": { "type": "process", "program": PROGRAM },
        "hosts": { "match": { "role": "bench" }, "run": "each" },
    });
    let request = Request::post(["api", "scheduled-tasks", ""]).body(task.to_string());
    let task = workflows::post(load, request).await?;
    Ok(workflows::run(load, &task).await?.1)
}

impl Fleet {
    async fn new(load: &Load, agents: u64) -> Result<Self, Failure> {
        let body = json!({ "labels": { "role": "bench" }, "expires": "1h", "uses": agents });
        let request = Request::post(["api", "agent-tokens"]).body(body.to_string());
        let response = load.client().execute(&request).await?.json()?;
        let token = response["token"].as_str().unwrap_or_default().to_owned();
        let parsed = JoinTokenText::parse(&token);
        let tenant = parsed.ok_or_else(|| Failure::stopped("the response has no join token"))?.tenant;
        let [connected, reached, doubled, refused] = [0; 4].map(Cell::new);
        let joins = Semaphore::new(CONCURRENT_JOINS);
        Ok(Self { token, tenant, joins, connected, reached, doubled, refused })
    }

    /// Bounded, because an agent that cannot join fails the run.
    async fn wait_until_connected(&self, agents: u64) {
        let mut progress = Progress::new("agents connected");
        while self.connected.get() < agents {
            progress.show(self.connected.get(), agents);
            tokio::time::sleep(POLL).await;
        }
    }

    /// Runs one agent until it fails or is dropped.
    async fn run_agent(&self, number: u64, address: &str) -> Result<Infallible, Failure> {
        let name = format!("bench-{number}");
        let key = AgentKey::generate(&self.tenant, &name, &RandomBits);
        let permit = self.joins.acquire().await.map_err(Failure::stopped)?;
        let mut connection = RawConnection::open(address).await?;
        let join = json!({ "token": self.token, "name": name, "key_digest": key.digest().to_string() });
        let head =
            format!("POST /api/agent/join HTTP/1.1\r\nhost: {address}\r\ncontent-type: application/json\r\n");
        self.post(&mut connection, &head, join.to_string().as_bytes()).await?;
        let head = format!(
            "POST /api/agent/sync HTTP/1.1\r\nhost: {address}\r\nauthorization: Bearer {}\r\n\
             content-type: application/octet-stream\r\n",
            key.expose()
        );
        let mut request = SyncRequest::new(agent_report(), Vec::new(), Span::ZERO, Vec::new(), Timestamp(0));
        self.sync(&mut connection, &head, &request).await?;
        drop(permit);
        self.connected.update(|count| count + 1);
        let mut is_reached = false;
        loop {
            request.wait = if request.attempts.is_empty() { WAIT_MAX } else { Span::ZERO };
            let held = self.sync(&mut connection, &head, &request).await?.attempts;
            request.attempts.retain(|attempt| held.iter().any(|assignment| assignment.id == attempt.id));
            for assignment in held.iter().filter(|assignment| assignment.order.is_some()) {
                let counter = if is_reached { &self.doubled } else { &self.reached };
                counter.update(|count| count + 1);
                is_reached = true;
                request.attempts.push(succeeded(assignment.id));
            }
        }
    }

    async fn sync(
        &self,
        connection: &mut RawConnection,
        head: &str,
        request: &SyncRequest,
    ) -> Result<SyncResponse, Failure> {
        let body = self.post(connection, head, &codec::encode(request)).await?;
        codec::decode::<_, MESSAGE_BYTES_MAX>("the response to a heartbeat", &body).map_err(Failure::stopped)
    }

    /// Sends a request, again while the node is busy, and returns the body of the response.
    async fn post(
        &self,
        connection: &mut RawConnection,
        head: &str,
        body: &[u8],
    ) -> Result<Vec<u8>, Failure> {
        for _ in 0..RETRIES_MAX {
            match connection.send(head, body, RESPONSE_TIMEOUT).await? {
                (StatusCode::OK, response) => return Ok(response),
                (StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS, _) => {
                    self.refused.update(|count| count + 1);
                    tokio::time::sleep(RETRY_DELAY).await;
                    // A node may close the connection of a request that it rejects.
                    connection.reopen().await?;
                }
                (status, response) => {
                    let response = String::from_utf8_lossy(&response);
                    return Err(Failure::stopped(format!(
                        "an agent's request failed with {status}: {response}"
                    )));
                }
            }
        }
        Err(Failure::stopped(format!("a node was too busy for an agent's request {RETRIES_MAX} times")))
    }
}

fn agent_report() -> AgentReport {
    let programs = Programs::Listed(vec![PROGRAM.into()]);
    let offers = WorkerCapabilities { http: false, builtin: false, programs, images: Vec::new() };
    AgentReport { slots: 1, offers, facts: Labels::new() }
}

fn succeeded(id: AttemptId) -> AttemptReport {
    let now = system::now();
    let result = AttemptResult {
        execution: id.0,
        // The node replaces it with the agent's tenant.
        tenant: TenantId::CLUSTER,
        token: id.1,
        started_at: now,
        finished_at: now,
        outcome: AttemptOutcome::Succeeded(None),
        usage: None,
        artifacts: Vec::new(),
    };
    let from = Position::default();
    let end = Some((AgentEnd::Finished(Box::new(result)), from));
    AttemptReport { id, is_stopping: false, from, output: Vec::new(), artifacts: Vec::new(), end }
}
