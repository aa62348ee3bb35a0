//! Executor for HTTP actions.
//!
//! The node has one pooled client, which does not follow redirects: the configured URL is called once and its
//! response is reported.
//!
//! With the completion mode `callback`, an attempt whose target responds with 202 continues until the target
//! reports the outcome.

mod connection;
mod connector;
mod encoding;
mod keep_alive;
mod pool;
mod proxy;
mod report;
mod request;
mod response;
mod server;
mod target;

use std::error::Error;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, UNIX_EPOCH};

use connector::Connector;
use escapement_actors::ports::{AttemptEnd, AttemptFailure, AttemptOrder, Clock, Finished, OutputSink};
use escapement_base::limits::RETRY_AFTER_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::executions::test_history::{has_results, names_cases};
use escapement_domain::tasks::action::{Action, Completion, HttpAction};
use escapement_history::output::OUTPUT_BYTES;
use escapement_security::reloadable::Reloadable;
use futures::future::{BoxFuture, Either};
use hyper::StatusCode;
use hyper::header::{self, HeaderMap};
use pool::{Pool, SendFailure};
use tokio::sync::oneshot;
use tokio::time::error::Elapsed;
use tokio_util::sync::CancellationToken;

use self::response::Body;
use super::callbacks::{CallbackGuard, Callbacks};
use super::egress::{EgressRefused, EgressRule};
use super::output::Transcript;
use super::secrets::{MaskingExecutor, SecretUse};
use super::test_plan::TestPlan;
use super::{ArtifactExchange, AttemptFiles, ExecutorError, failed, failure};
pub use proxy::Route;
use request::request;
use server::Server;
use target::{Target, Targets};

/// How long a callback target has to confirm a cancellation.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs [`Action::Http`].
#[derive(Clone)]
pub struct HttpExecutor(pub(crate) Reloadable<Client>);

pub(crate) struct Client {
    pool: Pool,
    targets: Targets,
    callbacks: Callbacks,
    clock: Arc<dyn Clock>,
    /// Stores the responses that are test reports.
    pub(crate) exchange: Arc<OnceLock<Arc<dyn ArtifactExchange>>>,
}

impl std::fmt::Debug for HttpExecutor {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("HttpExecutor").finish_non_exhaustive()
    }
}

impl HttpExecutor {
    /// Creates a node's executor and its client.
    ///
    /// # Errors
    /// [`ExecutorError::Authorities`] if the certificates of `route` cannot be used.
    pub fn new(
        egress: EgressRule,
        route: &Route,
        callbacks: Callbacks,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, ExecutorError> {
        Client::new(egress, route, callbacks, clock).map(Reloadable::new).map(Self)
    }

    /// Builds a client for new rules. It has its own pool, because a pooled connection would bypass a
    /// stricter rule.
    pub(crate) fn prepare(&self, egress: EgressRule, route: &Route) -> Result<Client, ExecutorError> {
        let current = self.0.get();
        let client = Client::new(egress, route, current.callbacks.clone(), current.clock.clone())?;
        Ok(Client { exchange: current.exchange.clone(), ..client })
    }

    /// Uses this client for attempts that start from now on.
    pub(crate) fn apply(&self, client: Client) {
        self.0.set(client);
    }
}

impl Client {
    fn new(
        egress: EgressRule,
        route: &Route,
        callbacks: Callbacks,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, ExecutorError> {
        let pool = Pool::new(Connector::new(egress, route)?, clock.clone());
        Ok(Self { pool, targets: Targets::default(), callbacks, clock, exchange: Arc::default() })
    }

    /// Calls the target and waits until the attempt ends, either with the response or with the heartbeat
    /// timeout of a callback target.
    async fn attempt(
        &self,
        order: &AttemptOrder,
        action: &HttpAction,
        url_has_secret: bool,
        expected: Option<&CallbackGuard>,
        transcript: &Transcript,
        received: &OnceLock<StatusCode>,
    ) -> Finished {
        // The cache outlives the attempt.
        let target = if url_has_secret {
            Target::parse(&action.url).map(Arc::new)
        } else {
            self.targets.get(&action.url)
        };
        let target = match target {
            Ok(target) => target,
            Err(error) => return fail_attempt(transcript, FailureClass::Other, error).into(),
        };
        let server = self.pool.server(target.pool_key);
        let destination = Destination { action, target: &target, server: &server };
        // Boxed, so that calls take little memory while they wait.
        let call = || Box::pin(self.call(order, destination, expected, transcript, received));
        let expected = match server.in_turn(call).await {
            CallOutcome::End(finished) => return finished,
            CallOutcome::Later(expected) => expected,
        };
        transcript.system("waiting for the target's callback");
        expected.start_heartbeat_timer();
        expected.heartbeat_expired().await;
        fail_attempt(
            transcript,
            FailureClass::TimedOut,
            "heartbeat timeout: the target stopped sending heartbeats".into(),
        )
        .into()
    }

    async fn call<'e>(
        &self,
        order: &AttemptOrder,
        Destination { action, target, server }: Destination<'_>,
        expected: Option<&'e CallbackGuard>,
        transcript: &Transcript,
        received: &OnceLock<StatusCode>,
    ) -> CallOutcome<'e> {
        let request = match request(order, action, target, expected, transcript) {
            Ok(request) => request,
            Err(error) => return fail_attempt(transcript, FailureClass::Other, error).into(),
        };
        transcript.system([request.method().as_str(), &target.display_url].join(" "));
        let started = self.clock.monotonic();
        let (response, mut connection) = match self.pool.send(server, target, request).await {
            Ok(received) => received,
            Err(send_error) => {
                let (class, error) = match send_error {
                    SendFailure::Unconnected(error) => explain(&*error, true),
                    SendFailure::Broken(error) => explain(&error, false),
                };
                return fail_attempt(transcript, class, error).into();
            }
        };
        let idle_timeout = keep_alive::idle_timeout(response.headers());
        let status = *received.get_or_init(|| response.status());
        let retry_after = if status.is_success() { None } else { self.retry_after(response.headers()) };
        let is_accepted = expected.is_some() && status == StatusCode::ACCEPTED;
        let mut report = None;
        let reading = if action.junit && !is_accepted && report::is_report(&response) {
            let writer = self.exchange.get().ok_or("this node cannot store artifacts".into());
            let files = match writer.and_then(|exchange| exchange.create(order)) {
                Ok(writer) => report.insert(AttemptFiles::new(writer, transcript)),
                Err(error) => return fail_attempt(transcript, FailureClass::Other, error).into(),
            };
            Either::Left(Box::pin(report::read(response, files, order.result_bytes_max)))
        } else {
            Either::Right(Body::read(response, order.result_bytes_max, transcript))
        };
        let body = match connection.drive(reading).await {
            Ok(body) => body,
            Err(error) => {
                let (class, error) = explain(&error, false);
                let error = format!("received {status}, but cannot read the response body: {error}");
                return fail_attempt(transcript, class, error).into();
            }
        };
        let now = self.clock.monotonic();
        server.keep(connection, now + idle_timeout);
        let elapsed_ms = now.saturating_sub(started).as_millis();
        transcript.system(format!("{status} after {elapsed_ms} ms, {} bytes", body.length()));
        if let Some(expected) = expected.filter(|_| is_accepted) {
            return CallOutcome::Later(expected);
        }
        let end = end_of_call(status, body, retry_after, transcript);
        let Some((mut files, exchange)) = report.zip(self.exchange.get()) else { return end.into() };

        let time_left = std::time::Duration::from(order.timeout).saturating_sub(now.saturating_sub(started));
        let plan = Box::pin(TestPlan::of_call(&**exchange, order, time_left, transcript)).await;
        files.expect(plan.expectations);
        CallOutcome::End(files.conclude(end, order.retry_items.as_deref()).await)
    }

    /// Parses `Retry-After`, given in seconds or as an HTTP date.
    fn retry_after(&self, headers: &HeaderMap) -> Option<Span> {
        let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?.trim();
        if let Ok(seconds) = text.parse() {
            // Clamp first, so that the span cannot overflow.
            let most = RETRY_AFTER_MAX.0 / 1_000;
            return Some(Span::seconds(most.min(seconds)));
        }
        let until = httpdate::parse_http_date(text).ok()?.duration_since(UNIX_EPOCH).ok()?;
        let until = Timestamp(i64::try_from(until.as_millis()).ok()?);
        Some(until.since(self.clock.now()).min(RETRY_AFTER_MAX))
    }
}

fn end_of_call(
    status: StatusCode,
    body: Body,
    retry_after: Option<Span>,
    transcript: &Transcript,
) -> AttemptEnd {
    if status.is_success() {
        return AttemptEnd::Succeeded { result: Some(body.into_result(status, transcript.mask())) };
    }
    if let Some(wait) = retry_after {
        transcript.system(format!("the target asked to retry after {wait}"));
    }
    let not_followed = if status.is_redirection() { "; redirects are not followed" } else { "" };
    let start = body.start(transcript.mask());
    let separator = if start.is_empty() { "" } else { ": " };
    let error = format!("the target responded with {status}{not_followed}{separator}{start}");
    if !start.is_empty() {
        transcript.system(format!("the response begins: {start}"));
    }
    AttemptEnd::Failed(AttemptFailure {
        retry_after,
        failed_items: body.failed_items(transcript),
        result: Some(body.into_result(status, transcript.mask())),
        ..failure(FailureClass::HttpStatus(status.as_u16()), error)
    })
}

impl MaskingExecutor for HttpExecutor {
    fn run_masked(
        &self,
        order: AttemptOrder,
        secrets: SecretUse,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        let client = self.0.get();
        let SecretUse { mask, in_url, .. } = secrets;
        let transcript = Transcript::masked(output, Arc::clone(&client.clock), OUTPUT_BYTES, mask);
        Box::pin(async move {
            let Action::Http(action) = &order.action else {
                return failed("this executor runs HTTP actions only").into();
            };
            let (expected, ended) = match action.completion {
                Completion::Response => (None, None),
                Completion::Callback { heartbeat_timeout } => {
                    let (expected, ended) = client.callbacks.expect(&order, heartbeat_timeout);
                    expected.mask_progress(transcript.mask().clone());
                    (Some(expected), Some(ended))
                }
            };
            let received = OnceLock::new();
            let mut ended = std::pin::pin!(reported(ended, &transcript));
            let mut finished = tokio::select! {
                biased;
                () = cancel.cancelled() => {
                    // A target that sends heartbeats is asked to stop, and gets time to confirm.
                    if expected.as_ref().is_some_and(CallbackGuard::stop) {
                        transcript.system("cancelled: the target will be asked to stop at its next heartbeat");
                        tokio::time::timeout(CANCEL_TIMEOUT, ended).await.unwrap_or(AttemptEnd::Cancelled.into())
                    } else {
                        transcript.system("cancelled: request aborted");
                        AttemptEnd::Cancelled.into()
                    }
                }
                end = &mut ended => end,
                end = client.attempt(&order, action, in_url, expected.as_ref(), &transcript, &received) => end,
                () = tokio::time::sleep(order.timeout.into()) => {
                    fail_attempt(&transcript, FailureClass::TimedOut, match received.get() {
                        Some(status) if expected.is_none() => {
                            format!("received {status}, but the response body did not end within {}", order.timeout)
                        }
                        _ if expected.is_some() => format!("no completion callback within {}", order.timeout),
                        _ => format!("no response within {}", order.timeout),
                    }).into()
                }
            };
            if (action.junit || order.retry_items.as_deref().is_some_and(names_cases))
                && !has_results(&finished.artifacts)
                && let AttemptEnd::Succeeded { result } = &mut finished.end
            {
                let failed = failure(
                    FailureClass::Other,
                    "reported as succeeded, but the callback had no test report",
                );
                finished.end = AttemptFailure { result: result.take(), ..failed }.into();
            }
            finished
        })
    }
}

/// The action to call, with its parsed URL and the server's pooled connections.
#[derive(Clone, Copy)]
struct Destination<'a> {
    action: &'a HttpAction,
    target: &'a Target,
    server: &'a Arc<Server>,
}

/// The outcome of a call.
enum CallOutcome<'e> {
    /// The attempt has ended.
    End(Finished),
    /// The target will report the outcome by callback.
    Later(&'e CallbackGuard),
}

impl From<AttemptEnd> for CallOutcome<'_> {
    fn from(end: AttemptEnd) -> Self {
        Self::End(end.into())
    }
}

/// Waits for the outcome from a callback. Never resolves if no callback is expected.
async fn reported(ended: Option<oneshot::Receiver<Finished>>, transcript: &Transcript) -> Finished {
    if let Some(ended) = ended
        && let Ok(end) = ended.await
    {
        transcript.system("received the completion callback");
        return end;
    }
    std::future::pending().await
}

fn fail_attempt(transcript: &Transcript, class: FailureClass, error: String) -> AttemptEnd {
    // Masked here, because `failure` truncates it.
    let error = transcript.mask().text(error);
    transcript.system(error.clone());
    failure(class, error).into()
}

/// Returns the failure class and a one-line message for a request without a response.
fn explain(error: &(dyn Error + 'static), is_connect: bool) -> (FailureClass, String) {
    let (what, class) = if is_connect {
        ("cannot connect to the target", FailureClass::Unconnected)
    } else {
        // No timeout applies to the call here, so a timeout means that the connection was declared dead.
        ("connection lost", FailureClass::Connection)
    };
    let mut deepest = error;
    for cause in std::iter::successors(Some(error), |cause| (*cause).source()) {
        deepest = cause;
        if let Some(refused) = cause.downcast_ref::<EgressRefused>() {
            return (FailureClass::NotAllowed, refused.to_string());
        }
        if cause.is::<Elapsed>() {
            return (class, format!("{what}: timed out"));
        }
    }
    (class, format!("{what}: {deepest}"))
}

#[cfg(test)]
mod tests;
