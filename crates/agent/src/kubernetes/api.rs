//! Requests to the Kubernetes API server, with JSON bodies. Decision 32 says why no client library is used.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use escapement_actors::ports::{Clock as _, Entropy as _};
use escapement_client::failure::{Failure, with_causes};
use escapement_node::clock::{SystemClock, SystemEntropy};
use reqwest::header::{CONTENT_TYPE, HOST, RETRY_AFTER};
use reqwest::{Method, Response};
use serde_json::Value;
use tokio::sync::{Mutex, Semaphore};

use super::KubernetesSettings;
use super::credentials::Credentials;
use crate::cluster::body_of;

/// Bytes of a line in a stream. The rest of a longer one is dropped.
pub(super) const LINE_BYTES_MAX: usize = 4 << 20;
const BODY_BYTES_MAX: usize = 64 << 20;
/// The requests that wait for their response at once.
const REQUESTS_MAX: usize = 16;
/// How long a request for a log counts towards its own such limit, so that a silent node does not hold up the logs of others.
const LOG_TURN_MAX: Duration = Duration::from_secs(1);
/// A quota is full, or its use is not counted yet. A server that has just started denies everything until it has read its roles
/// and filled the caches of its admission plugins.
const TRANSIENT_DENIALS: [&str; 4] =
    ["exceeded quota", "status unknown for quota", "is forbidden: User ", "not yet ready to handle request"];
/// How long after an outage the nodes of Kubernetes may take to report on their Pods.
const RECOVERY: Duration = Duration::from_secs(45);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long credentials are used before they are read again, and how long once they have been rejected.
const CREDENTIALS_AGE_MAX: Duration = Duration::from_secs(300);
const CREDENTIALS_AGE_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// Why a request failed.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub(super) struct ApiError {
    /// `None` without a response.
    pub(super) status: Option<u16>,
    pub(super) message: String,
    pub(super) retry_after: Duration,
    pub(super) is_timeout: bool,
}

impl ApiError {
    pub(super) fn unanswered(message: impl Into<String>) -> Self {
        Self { status: None, message: message.into(), retry_after: Duration::ZERO, is_timeout: false }
    }

    pub(super) fn timeout(message: &str) -> Self {
        Self { is_timeout: true, ..Self::unanswered(message) }
    }

    fn of(error: reqwest::Error) -> Self {
        Self::unanswered(format!(
            "cannot reach the Kubernetes API server: {}",
            with_causes(&error.without_url())
        ))
    }

    pub(super) fn is_not_found(&self) -> bool {
        self.status == Some(404)
    }

    /// Whether the same request may succeed later.
    pub(super) fn is_transient(&self) -> bool {
        match self.status {
            None | Some(401 | 408 | 409 | 429 | 500..) => true,
            Some(403) => TRANSIENT_DENIALS.iter().any(|it| self.message.contains(it)),
            Some(_) => false,
        }
    }
}

/// The delays between the tries of one request.
#[derive(Default)]
pub(super) struct Backoff(Duration);

impl Backoff {
    pub(super) async fn wait(&mut self, error: &ApiError) {
        self.0 = (self.0 * 2).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
        let per_mille = u32::try_from(SystemEntropy.bits() % 500).unwrap_or(0) + 500;
        tokio::time::sleep(error.retry_after + self.0 * per_mille / 1_000).await;
    }
}

/// The path of a namespace's objects of one kind, such as `jobs`.
pub(super) fn collection(namespace: &str, kind: &str) -> String {
    let group = if kind == "jobs" { "apis/batch/v1" } else { "api/v1" };
    format!("{group}/namespaces/{namespace}/{kind}")
}

/// The API server.
pub(crate) struct Api {
    pub(super) settings: KubernetesSettings,
    /// With the times at which they were read and expire.
    credentials: Mutex<(Credentials, Duration, Duration)>,
    requests: Semaphore,
    log_requests: Semaphore,
    /// Until when the status of Pods may be out of date because of an outage. It is the maximum during one.
    recovers_at: parking_lot::Mutex<Duration>,
}

impl Api {
    /// Reads the credentials. It sends no request.
    pub(crate) async fn new(settings: KubernetesSettings) -> Result<Self, Failure> {
        let (credentials, now) =
            (Credentials::load(&settings).await.map_err(Failure::stopped)?, SystemClock.monotonic());
        let credentials = Mutex::new((credentials, now, now + CREDENTIALS_AGE_MAX));
        Ok(Self {
            settings,
            credentials,
            requests: Semaphore::new(REQUESTS_MAX),
            log_requests: Semaphore::new(REQUESTS_MAX),
            recovers_at: Default::default(),
        })
    }

    pub(super) fn is_recovering(&self) -> bool {
        SystemClock.monotonic() < *self.recovers_at.lock()
    }

    /// Whether the server itself serves this agent, and has had no recent outage.
    pub(super) async fn is_healthy(&self) -> bool {
        let probe = self.call(Method::GET, "version", &[], None).await;
        !probe.is_err_and(|error| error.is_transient()) && !self.is_recovering()
    }

    fn note_contact(&self, is_reached: bool) {
        let mut recovers_at = self.recovers_at.lock();
        *recovers_at =
            if is_reached { (*recovers_at).min(SystemClock.monotonic() + RECOVERY) } else { Duration::MAX };
    }

    async fn credentials(&self) -> Credentials {
        let mut current = self.credentials.lock().await;
        if SystemClock.monotonic() >= current.2 {
            match Credentials::load(&self.settings).await {
                Ok(loaded) => current.0 = loaded,
                Err(error) => tracing::warn!(error, "cannot renew the Kubernetes credentials"),
            }
            current.1 = SystemClock.monotonic();
            current.2 = current.1 + CREDENTIALS_AGE_MAX;
        }
        current.0.clone()
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Option<&Value>,
    ) -> Result<Response, ApiError> {
        // A log also fails to arrive if only its node is down.
        let is_log = path.ends_with("/log");
        let turn = if is_log { &self.log_requests } else { &self.requests }.acquire().await;

        let Credentials { client, server: mut url, host, token } = self.credentials().await;
        url.set_path(&format!("{}/{path}", url.path().trim_end_matches('/')));
        url.query_pairs_mut().extend_pairs(query.iter().filter(|(_, value)| !value.is_empty()));
        let kind = match (&method, body) {
            (&Method::PATCH, Some(Value::Array(_))) => "application/json-patch+json",
            (&Method::PATCH, _) => "application/merge-patch+json",
            _ => "application/json",
        };
        let mut request = client.request(method, url);
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        if let Some(body) = body {
            request = request.header(CONTENT_TYPE, kind).body(body.to_string());
        }
        if let Some(host) = host {
            request = request.header(HOST, host);
        }

        let mut sending = pin!(within_timeout(request.send()));
        let sent = tokio::select! {
            sent = &mut sending => sent,
            () = tokio::time::sleep(LOG_TURN_MAX), if is_log => {
                drop(turn);
                sending.await
            }
        };
        let sent = sent.and_then(|sent| sent.map_err(ApiError::of));
        if sent.is_ok() || !is_log {
            self.note_contact(sent.is_ok());
        }

        let error = match sent {
            Ok(response) if response.status().is_success() => return Ok(response),
            Ok(response) => refusal(response).await,
            Err(error) => error,
        };
        // A token, a certificate or the server's authority may have been rotated.
        if matches!(error.status, None | Some(401)) {
            let mut current = self.credentials.lock().await;
            current.2 = current.1 + CREDENTIALS_AGE_MIN;
        }
        Err(error)
    }

    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Option<&Value>,
    ) -> Result<Value, ApiError> {
        let body =
            within_timeout(body_of(self.send(method, path, query, body).await?, BODY_BYTES_MAX)).await?;
        serde_json::from_slice(&body.map_err(ApiError::unanswered)?)
            .map_err(|_| ApiError::unanswered("the response is not JSON"))
    }

    /// Repeats a request until it succeeds. Returns `None` if the object does not exist.
    pub(super) async fn insist(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        body: Option<&Value>,
        report: &(dyn Fn(&str) + Sync),
    ) -> Option<Value> {
        let mut backoff = Backoff::default();
        loop {
            match self.call(method.clone(), path, query, body).await {
                Err(error) if !error.is_not_found() => {
                    report(&error.message);
                    backoff.wait(&error).await;
                }
                outcome => return outcome.ok(),
            }
        }
    }

    pub(super) async fn stream(&self, path: &str, query: &[(&str, &str)]) -> Result<Lines, ApiError> {
        Ok(Lines { response: self.send(Method::GET, path, query, None).await?, unread: Bytes::new() })
    }
}

async fn within_timeout<T>(work: impl Future<Output = T>) -> Result<T, ApiError> {
    tokio::time::timeout(RESPONSE_TIMEOUT, work)
        .await
        .map_err(|_| ApiError::timeout("the Kubernetes API server does not respond"))
}

async fn refusal(response: Response) -> ApiError {
    let status = response.status();
    let seconds = response.headers().get(RETRY_AFTER).and_then(|it| it.to_str().ok()?.parse().ok());
    let body =
        within_timeout(body_of(response, LINE_BYTES_MAX)).await.ok().and_then(Result::ok).unwrap_or_default();
    let message =
        serde_json::from_slice::<Value>(&body).ok().and_then(|it| Some(it["message"].as_str()?.to_owned()));
    ApiError {
        status: Some(status.as_u16()),
        message: message.unwrap_or_else(|| format!("the Kubernetes API server responds with {status}")),
        retry_after: Duration::from_secs(seconds.unwrap_or(0)).min(RETRY_AFTER_MAX),
        is_timeout: false,
    }
}

/// The lines of a watch or a log.
pub(super) struct Lines {
    response: Response,
    unread: Bytes,
}

impl Lines {
    /// The next line with its line feed, which only the last can lack. It is not cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<u8>>, ApiError> {
        let mut line = Vec::new();
        loop {
            let end = self.unread.iter().position(|byte| *byte == b'\n');
            let piece = self.unread.split_to(end.map_or(self.unread.len(), |at| at + 1));
            line.extend_from_slice(&piece);
            if line.len() > LINE_BYTES_MAX {
                line.truncate(LINE_BYTES_MAX);
                line.extend(end.map(|_| b'\n'));
            }
            if end.is_some() {
                return Ok(Some(line));
            }
            let Some(chunk) = self.response.chunk().await.map_err(ApiError::of)? else {
                return Ok((!line.is_empty()).then_some(line));
            };
            self.unread = chunk;
        }
    }
}
