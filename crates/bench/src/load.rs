//! Requests shared by all benchmarks: creating tasks in bulk, listing executions and polling progress.
//!
//! Invariant: every loop is bounded by a count or a timeout.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use escapement_base::identifier::TaskId;
use escapement_base::limits::BULK_TASKS_MAX;
use escapement_base::timestamp::Timestamp;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Connection;
use escapement_client::failure::Failure;
use escapement_client::progress::Progress;
use escapement_client::system::{self, Stopwatch};
use serde::Deserialize;
use serde_json::Value;

use super::session::Session;
use super::statistics::as_f64;

/// Timeout of one bulk request.
pub(crate) const BULK_TIMEOUT: Duration = Duration::from_secs(120);
/// Timeout for one page of a list.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Page size.
pub(crate) const PAGE: usize = 1_000;
/// Assumed minimum rate of bulk creation.
const CREATES_PER_SECOND: u64 = 3_000;
/// Time allowed for creating even a few tasks.
const CREATION_MIN: Duration = Duration::from_secs(5);

/// Clients for the nodes, used round-robin.
pub(crate) struct Load {
    clients: Vec<Client>,
    /// The same nodes, if the bench started them.
    own: Vec<Connection>,
    turn: AtomicUsize,
}

/// The fields of an execution that benchmarks use.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct Execution {
    task_id: String,
    timer_key: Option<String>,
    status: String,
    scheduled_at: String,
    fired_at: Option<String>,
    finished_at: Option<String>,
    attempts: Vec<Attempt>,
}

#[derive(Clone, Debug, Deserialize)]
struct Attempt {
    started_at: String,
}

/// An execution of a task of this run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fire {
    pub(crate) task: TaskId,
    /// The key of its timer. Benchmarks number their timers.
    pub(crate) timer: Option<u64>,
    pub(crate) scheduled_at: Timestamp,
    /// The timestamp that the leader set when it proposed the fire.
    pub(crate) fired_at: Timestamp,
    /// When the first attempt started, by the worker's clock. Never before the fire was committed.
    pub(crate) begun_at: Option<Timestamp>,
    pub(crate) finished_at: Option<Timestamp>,
}

impl Load {
    /// Connects to nodes.
    pub(crate) fn new(connections: Vec<Connection>) -> Result<Self, Failure> {
        let clients = connections.iter().map(Client::new).collect::<Result<_, _>>()?;
        Ok(Self { clients, own: Vec::new(), turn: AtomicUsize::new(0) })
    }

    /// Connects to nodes that the bench started.
    pub(crate) fn for_local_nodes(connections: Vec<Connection>) -> Result<Self, Failure> {
        Ok(Self { own: connections.clone(), ..Self::new(connections)? })
    }

    /// Opens a connection to the next node.
    pub(crate) async fn session(&self) -> Result<Session, Failure> {
        let next = self.turn.fetch_add(1, Ordering::Relaxed) % self.clients.len();
        match self.own.get(next) {
            Some(connection) => Session::plain(connection).await,
            None => Ok(Session::Full(self.clients[next].clone())),
        }
    }

    /// Returns the next node's client.
    pub(crate) fn client(&self) -> &Client {
        &self.clients[self.turn.fetch_add(1, Ordering::Relaxed) % self.clients.len()]
    }

    /// Returns how many nodes the cluster has.
    pub(crate) async fn node_count(&self) -> Result<u64, Failure> {
        let status = self.client().execute(&Request::get(["api", "cluster", "status"])).await?.json()?;
        Ok(status["nodes"].as_array().map_or(0, Vec::len) as u64)
    }

    /// Creates `count` tasks in bulk, building each definition from its number. Returns tasks per second.
    pub(crate) async fn create_all(
        &self,
        label: &str,
        count: u64,
        definition: impl Fn(u64) -> Value,
    ) -> Result<f64, Failure> {
        let mut progress = Progress::new(label);
        let whole = Stopwatch::start();
        // Names are unique, and a cluster that the bench did not start may have the tasks of an earlier run.
        let run = system::fresh_id().0 as u32;
        let definition = |number| {
            let mut task = definition(number);
            if self.own.is_empty() {
                task["name"] = format!("{} {run:x}", task["name"].as_str().unwrap_or_default()).into();
            }
            task
        };
        let mut created = 0;
        while created < count {
            let some = (count - created).min(BULK_TASKS_MAX as u64);
            let tasks: Vec<Value> = (created..created + some).map(&definition).collect();
            self.create_some(&tasks).await?;
            created += some;
            progress.show(created, count);
        }
        Ok(as_f64(count) / whole.elapsed().as_secs_f64())
    }

    async fn create_some(&self, tasks: &[Value]) -> Result<(), Failure> {
        let body = Value::from(tasks).to_string();
        let request = Request::post(["api", "scheduled-tasks", "bulk"]).with_fresh_key()?;
        let response = self.client().execute(&request.body(body).timeout(BULK_TIMEOUT)).await?.json()?;
        let results =
            response["items"].as_array().ok_or_else(|| Failure::stopped("the bulk response has no items"))?;
        match results.iter().find(|result| result["status"].as_u64().is_some_and(|status| status >= 400)) {
            Some(refused) => {
                Err(Failure::stopped(format!("a task in the bulk request was rejected: {refused}")))
            }
            None if results.len() == tasks.len() => Ok(()),
            None => Err(Failure::stopped(format!(
                "the bulk response has results for {} of {} tasks",
                results.len(),
                tasks.len()
            ))),
        }
    }

    /// Returns the total number of executions and the number of finished ones.
    pub(crate) async fn execution_counts(&self) -> Result<(u64, u64), Failure> {
        let status = self.client().execute(&Request::get(["api", "executions", "status"])).await?.json()?;
        let counts = status["counts"]
            .as_object()
            .ok_or_else(|| Failure::stopped("the execution status response has no counts"))?;
        let all: u64 = counts.values().filter_map(Value::as_u64).sum();
        let open: u64 =
            counts.iter().filter(|(name, _)| is_open(name)).filter_map(|(_, count)| count.as_u64()).sum();
        Ok((all, all - open))
    }

    /// Waits until `count` more executions than `before` have finished. Returns `false` on timeout.
    pub(crate) async fn wait_for_finished(
        &self,
        before: u64,
        count: u64,
        timeout: Duration,
        poll: Duration,
    ) -> Result<bool, Failure> {
        let mut progress = Progress::new("executions ended");
        let waited = Stopwatch::start();
        while waited.elapsed() < timeout {
            let (_, ended) = self.execution_counts().await?;
            progress.show(ended.saturating_sub(before), count);
            if ended >= before + count {
                return Ok(true);
            }
            tokio::time::sleep(poll).await;
        }
        Ok(false)
    }

    /// Returns every execution scheduled from `from` up to and including `to`; at most about twice as many as
    /// expected.
    pub(crate) async fn fires(
        &self,
        from: Timestamp,
        to: Timestamp,
        expected: u64,
    ) -> Result<Vec<Fire>, Failure> {
        let mut progress = Progress::new("executions read");
        let mut fires = Vec::new();
        let mut cursor: Option<String> = None;
        let pages_max = expected * 2 / PAGE as u64 + 10;
        for _ in 0..pages_max {
            let request = Request::get(["api", "executions", ""])
                .query("limit", Some(PAGE))
                .query("from", Some(from))
                .query("to", Some(Timestamp(to.0 + 1)))
                .query("cursor", cursor.as_ref())
                .timeout(PAGE_TIMEOUT);
            let page: Page = serde_json::from_str(&self.client().execute(&request).await?.body)
                .map_err(|error| Failure::stopped(format!("cannot parse the execution list: {error}")))?;
            for execution in &page.items {
                fires.extend(execution.fire()?.filter(|fire| (from..=to).contains(&fire.scheduled_at)));
            }
            progress.show(fires.len() as u64, expected);
            cursor = page.next_cursor;
            if cursor.is_none() {
                break;
            }
        }
        Ok(fires)
    }
}

#[derive(Debug, Deserialize)]
struct Page {
    items: Vec<Execution>,
    next_cursor: Option<String>,
}

fn is_open(status: &str) -> bool {
    matches!(status, "queued" | "running" | "retrying")
}

impl Execution {
    /// Parses the timestamps. Returns `None` for a recorded skip.
    fn fire(&self) -> Result<Option<Fire>, Failure> {
        let invalid = |what: &str| Failure::stopped(format!("cannot parse an execution's {what}"));
        let instant = |text: &str, what: &str| Timestamp::parse(text).map_err(|_| invalid(what));
        let Some(fired_at) = self.fired_at.as_deref().filter(|_| self.status != "skipped") else {
            return Ok(None);
        };
        let finished_at = self.finished_at.as_deref().map(|text| instant(text, "finished_at")).transpose()?;
        let begun = self.attempts.first().map(|attempt| attempt.started_at.as_str());
        Ok(Some(Fire {
            task: self.task_id.parse().map_err(|_| invalid("task_id"))?,
            timer: self.timer_key.as_deref().and_then(|key| key.parse().ok()),
            scheduled_at: instant(&self.scheduled_at, "scheduled_at")?,
            fired_at: instant(fired_at, "fired_at")?,
            begun_at: begun.map(|text| instant(text, "attempt")).transpose()?,
            finished_at,
        }))
    }
}

/// Time allowed for creating `tasks` tasks. Their due time is set this far ahead.
pub(crate) fn creation_time(tasks: u64) -> Duration {
    Duration::from_secs(tasks / CREATES_PER_SECOND) + CREATION_MIN
}

/// Returns the current time plus `by`.
pub(crate) fn from_now(by: Duration) -> Timestamp {
    Timestamp(system::now().0.saturating_add(i64::try_from(by.as_millis()).unwrap_or(i64::MAX)))
}

/// Waits until an instant.
pub(crate) async fn sleep_until(instant: Timestamp) {
    tokio::time::sleep(instant.since(system::now()).into()).await;
}
