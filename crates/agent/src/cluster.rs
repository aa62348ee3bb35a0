//! The cluster as an agent reaches it: over HTTP, through one of several nodes.
//!
//! The agent stays with a node until a request fails or times out, because that node has its uploads.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use escapement_actors::agent::{Cluster, SyncError};
use escapement_actors::ports::{Clock as _, Entropy as _};
use escapement_base::codec;
use escapement_client::connection::is_loopback;
use escapement_client::failure::{Failure, with_causes};
use escapement_client::members::{KnownMembers, MEMBERS_HEADER};
use escapement_client::problem::{self, Subcode};
use escapement_client::release::{OlderNode, ReleaseCheck, check_version};
use escapement_domain::hosts::protocol::{MESSAGE_BYTES_MAX, SyncRequest, SyncResponse};
use escapement_node::clock::{SystemClock, SystemEntropy};
use escapement_security::agent_credentials::AgentKey;
use escapement_security::certificates;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use reqwest::header::CONTENT_TYPE;
use reqwest::{Client, RequestBuilder, Response, StatusCode, Url};
use serde::Deserialize;
use tokio::sync::Notify;

use super::rotation::Rotation;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// A waiting request gets no new work from a node that is cut off, so the kernel probes it.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// How long a node may leave probes or data unacknowledged before the agent turns to another.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(4);
/// The kernel of a frozen node still answers probes. An agent that has had work this recently expects more, so it also
/// probes the node's process.
const BUSY_PERIOD: Duration = Duration::from_secs(10);
/// How long that process may take to respond.
const PROCESS_PROBE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// A request that is abandoned this long after its `wait` counts as failed. The agent's loop allows a second or more.
const OVERDUE: Duration = Duration::from_millis(900);
/// Bytes of an error response that are read.
const PROBLEM_BYTES_MAX: usize = 64 * 1024;

/// The members that the agent has learned, in its data directory.
const MEMBERS_FILE: &str = "members.json";

/// The nodes that an agent was given, and those that it has learned.
pub(crate) struct Nodes {
    endpoints: Mutex<(Client, Rotation)>,
    releases: ReleaseCheck,
    /// The end of the [`BUSY_PERIOD`].
    busy_until: Mutex<Duration>,
    /// Signalled when the [authorities](Self::authorities) may have changed.
    pub(crate) addresses_changed: Notify,
}

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// Try again; the next request goes to another node.
    #[error("{0}")]
    Unavailable(String),
    /// A node refused the request. Do not repeat it.
    #[error("{reason}")]
    Refused {
        /// The status of the response.
        status: StatusCode,
        /// The subcode of the error.
        subcode: Option<Subcode>,
        /// The node's explanation.
        reason: String,
    },
}

impl RequestError {
    /// Classifies a node's error by its HTTP status, also for the host inside that node.
    pub fn of(status: u16, subcode: Option<Subcode>, reason: String) -> Self {
        match StatusCode::from_u16(status) {
            Ok(status) if status.is_client_error() && !matches!(status.as_u16(), 408 | 429) => {
                Self::Refused { status, subcode, reason }
            }
            _ => Self::Unavailable(reason),
        }
    }
}

#[derive(Deserialize)]
struct Problem {
    title: String,
    #[serde(default)]
    detail: String,
    #[serde(default)]
    code: String,
}

impl Nodes {
    /// `addresses` must not be empty.
    pub(crate) fn new(addresses: Vec<Url>, ca_file: Option<&Path>, data: &Path) -> Result<Self, Failure> {
        // This fails only if a provider is already installed, which then stays.
        escapement_security::install_tls_provider();
        let builder = Client::builder()
            .tcp_keepalive(PROBE_INTERVAL)
            .tcp_keepalive_interval(PROBE_INTERVAL)
            .tcp_user_timeout(SILENCE_TIMEOUT)
            .connect_timeout(CONNECT_TIMEOUT)
            .redirect(reqwest::redirect::Policy::none())
            .retry(reqwest::retry::never());
        let builder = if addresses.iter().all(is_loopback) { builder.no_proxy() } else { builder };
        let builder = match ca_file {
            Some(path) => {
                let found = certificates(path).map_err(|error| Failure::caused_by(&error))?;
                let found: Result<Vec<_>, _> =
                    found.iter().map(|certificate| reqwest::Certificate::from_der(certificate)).collect();
                builder.tls_certs_merge(found.map_err(|error| Failure::caused_by(&error))?)
            }
            None if addresses.iter().all(|address| address.scheme() == "http") => builder.tls_certs_only([]),
            None => builder,
        };
        for address in addresses.iter().filter(|address| address.scheme() == "http" && !is_loopback(address))
        {
            tracing::warn!(%address, "the agent's key and the secrets of its jobs are sent unencrypted; use https");
        }
        let client = builder.build().map_err(|error| Failure::caused_by(&error))?;
        let known = KnownMembers::load(data.join(MEMBERS_FILE), addresses, ca_file.is_some());
        let rotation = Rotation::new(known, usize::from(SystemEntropy.bits() as u16));
        let endpoints = Mutex::new((client, rotation));
        Ok(Self {
            endpoints,
            releases: ReleaseCheck::default(),
            busy_until: Mutex::default(),
            addresses_changed: Notify::new(),
        })
    }

    /// Uses the addresses and certificates of `other` from the next request on.
    pub(crate) fn replace(&self, other: Self) {
        let (client, mut rotation) = other.endpoints.into_inner();
        let mut endpoints = self.endpoints.lock();
        // The node that has the uploads stays in use, if it still may.
        if rotation.known.members().contains(&endpoints.1.current) {
            rotation.current = endpoints.1.current.clone();
        }
        *endpoints = (client, rotation);
        self.addresses_changed.notify_one();
    }

    fn turn(&self) -> usize {
        self.endpoints.lock().1.turn
    }

    fn fail_over(&self, turn: usize) {
        self.endpoints.lock().1.fail_over(turn);
    }

    /// Resolves if the agent is busy, has another node to turn to, and the current one does not respond.
    async fn until_frozen(&self) -> SyncError {
        loop {
            tokio::time::sleep(PROBE_INTERVAL).await;
            let (client, address, count) = {
                let (client, rotation) = &*self.endpoints.lock();
                (client.clone(), rotation.current.clone(), rotation.known.all().len())
            };
            if count < 2 || SystemClock.monotonic() >= *self.busy_until.lock() {
                return std::future::pending().await;
            }

            let mut url = address.clone();
            if let Ok(mut segments) = url.path_segments_mut() {
                segments.pop_if_empty().push("healthz");
            }
            let probe = client.head(url).timeout(PROCESS_PROBE_TIMEOUT).send().await;
            if probe.is_err_and(|error| error.is_timeout()) {
                return SyncError::Unavailable(format!(
                    "{address}: no response within {PROCESS_PROBE_TIMEOUT:?}"
                ));
            }
        }
    }

    /// The host and the port of each address.
    pub(crate) fn authorities(&self) -> Vec<String> {
        let authority = |url: &Url| Some(format!("{}:{}", url.host_str()?, url.port_or_known_default()?));
        self.endpoints.lock().1.known.all().iter().filter_map(authority).collect()
    }

    fn note_success(&self, address: &Url, response: &Response) {
        let rotation = &mut self.endpoints.lock().1;
        rotation.failures = 0;
        let learned = rotation.known.learn(address, response.headers());
        if learned != Ok(false) {
            self.addresses_changed.notify_one();
        }
        match learned {
            Ok(false) => {}
            Ok(true) => {
                let members = Vec::from_iter(rotation.known.members().iter().map(Url::authority)).join(", ");
                tracing::info!(members, "learned the members of the cluster");
            }
            Err(error) => tracing::warn!(error, "the members of the cluster will be forgotten at a restart"),
        }
    }

    /// Sends a request for a path below `/api/agent` to the current node, and returns a successful response.
    pub(crate) async fn send(
        &self,
        path: &[&str],
        build: impl FnOnce(&Client, Url) -> RequestBuilder,
    ) -> Result<Response, RequestError> {
        let turn = self.turn();
        let sent = self.send_once(path, build).await;
        if let Err(RequestError::Unavailable(_)) = sent {
            self.fail_over(turn);
        }
        sent
    }

    /// As [`Nodes::send`], but stays with a node that fails.
    pub(crate) async fn send_once(
        &self,
        path: &[&str],
        build: impl FnOnce(&Client, Url) -> RequestBuilder,
    ) -> Result<Response, RequestError> {
        let (client, address) = {
            let endpoints = self.endpoints.lock();
            (endpoints.0.clone(), endpoints.1.current.clone())
        };
        let mut url = address.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(["api", "agent"]).extend(path);
        }
        // An older node counts as unavailable, so running attempts continue.
        let unavailable =
            |older: OlderNode| RequestError::Unavailable(format!("{address}: {older}; {}", older.remedy()));

        // A join uses up its token, and its response does not show the release.
        let is_join = path == ["join"];
        if is_join {
            check_version(&client, &address).await.map_err(unavailable)?;
        }
        let sent = build(&client, url).header(MEMBERS_HEADER, "?").send().await;
        if let Ok(response) = &sent
            && !is_join
        {
            self.releases.check(&client, &address, response).await.map_err(unavailable)?;
        }

        let error = match sent {
            Ok(response) if response.status().is_success() => {
                self.note_success(&address, &response);
                return Ok(response);
            }
            Ok(response) => {
                let status = response.status();
                let body = body_of(response, PROBLEM_BYTES_MAX).await.unwrap_or_default();
                // A proxy's error is no problem document, and says nothing about the agent's key.
                match serde_json::from_slice(&body) {
                    Ok(Problem { title, detail, code }) => {
                        let reason = if detail.is_empty() { title } else { format!("{title}: {detail}") };
                        let text = String::from_utf8_lossy(&body);
                        let subcode = problem::Problem::read(status.as_u16(), &text).subcode;
                        match RequestError::of(status.as_u16(), subcode, reason) {
                            // Only a cluster that had the agent can revoke it.
                            refused @ RequestError::Refused { .. } if code != "unknown_agent" => {
                                return Err(refused);
                            }
                            other => other.to_string(),
                        }
                    }
                    Err(_) => format!("status {status}"),
                }
            }
            Err(error) => with_causes(&error.without_url()),
        };
        let advice = if error.ends_with("UnknownIssuer") {
            "; name the cluster's CA with --ca-file or `ca_file`"
        } else {
            ""
        };
        Err(RequestError::Unavailable(format!("{address}: {error}{advice}")))
    }
}

pub(crate) async fn body_of(mut response: Response, bytes_max: usize) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(bytes) = response.chunk().await.map_err(|error| with_causes(&error))? {
        if body.len() + bytes.len() > bytes_max {
            return Err(format!("the response is longer than {bytes_max} bytes"));
        }
        body.extend_from_slice(&bytes);
    }
    Ok(body)
}

/// The [`Cluster`] of an agent that has joined.
#[derive(Clone)]
pub(crate) struct HttpCluster {
    pub(crate) nodes: Arc<Nodes>,
    pub(crate) key: Arc<AgentKey>,
}

/// Fails over when it is dropped after `at`. The agent's loop drops a request that has timed out, but also one that
/// it replaces because it has news.
struct FailOverGuard<'a> {
    nodes: &'a Nodes,
    turn: usize,
    at: Option<Duration>,
}

impl Drop for FailOverGuard<'_> {
    fn drop(&mut self) {
        if self.at.is_some_and(|at| SystemClock.monotonic() >= at) {
            self.nodes.fail_over(self.turn);
        }
    }
}

impl HttpCluster {
    async fn post(&self, body: Vec<u8>) -> Result<Response, RequestError> {
        let build = |client: &Client, url: Url| {
            let builder = client.post(url).bearer_auth(self.key.expose());
            builder.header(CONTENT_TYPE, "application/octet-stream").body(body)
        };
        self.nodes.send(&["sync"], build).await
    }

    async fn send(&self, request: &SyncRequest) -> Result<SyncResponse, SyncError> {
        let response = self.post(codec::encode(request)).await.map_err(|error| match error {
            RequestError::Refused { status: StatusCode::UNAUTHORIZED, reason, .. } => {
                SyncError::Rejected(reason)
            }
            other => SyncError::Unavailable(other.to_string()),
        })?;
        let body = body_of(response, MESSAGE_BYTES_MAX).await.map_err(SyncError::Unavailable)?;
        codec::decode::<_, MESSAGE_BYTES_MAX>("a node's response", &body)
            .map_err(|error| SyncError::Unavailable(error.to_string()))
    }
}

impl Cluster for HttpCluster {
    fn sync(&self, request: SyncRequest) -> BoxFuture<'static, Result<SyncResponse, SyncError>> {
        let this = self.clone();
        Box::pin(async move {
            let at = Some(SystemClock.monotonic() + Duration::from(request.wait) + OVERDUE);
            let turn = this.nodes.turn();
            let mut guard = FailOverGuard { nodes: &this.nodes, turn, at };
            // An upload can fill a slow link, so that a probe would time out.
            let uploads = request.attempts.iter().any(|it| !it.output.is_empty() || !it.artifacts.is_empty());
            let response = tokio::select! {
                biased;
                response = this.send(&request) => response,
                error = this.nodes.until_frozen(), if !uploads => Err(error),
            };
            if response.as_ref().is_ok_and(|response| !response.attempts.is_empty()) {
                *this.nodes.busy_until.lock() = SystemClock.monotonic() + BUSY_PERIOD;
            }
            guard.at = response.is_err().then_some(Duration::ZERO);
            response
        })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn an_older_node_is_unavailable_and_named_with_its_version() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let data = tempfile::tempdir().unwrap();
        let nodes = Nodes::new(vec![address], None, data.path()).unwrap();
        let serve = async {
            for body in ["", r#"{"info": {"version": "0.4.0"}}"#] {
                let (mut stream, _) = listener.accept().await.unwrap();
                assert!(stream.read(&mut [0; 4_096]).await.unwrap() > 0);
                let response =
                    format!("HTTP/1.1 200 OK\r\nx-correlation-id: c\r\nconnection: close\r\n\r\n{body}");
                stream.write_all(response.as_bytes()).await.unwrap();
            }
        };

        let (sent, ()) = tokio::join!(nodes.send(&["sync"], |client, url| client.post(url)), serve);
        let Err(RequestError::Unavailable(error)) = sent else { panic!("{sent:?}") };
        assert!(error.contains("runs release 0.4.0") && error.contains("upgrade the cluster"), "{error}");
    }
}
