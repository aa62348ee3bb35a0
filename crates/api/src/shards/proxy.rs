//! Sends a client's request to another shard, and relays the response.
//!
//! The receiver authenticates the client itself. Invariant: a request that may have had an effect on one node is not
//! sent to another.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use actix_web::body::SizedStream;
use actix_web::dev::Payload;
use actix_web::http::StatusCode;
use actix_web::http::header::AUTHORIZATION;
use actix_web::web::Bytes;
use actix_web::{HttpMessage as _, HttpRequest, HttpResponse};
use escapement_actors::concurrency;
use escapement_domain::messages::record::Hash;
use escapement_service::ServiceError;
use escapement_service::admin::shards::HOPS_MAX;
use escapement_telemetry::CorrelationId;
use futures::channel::mpsc;
use futures::{SinkExt as _, StreamExt as _, stream};
use parking_lot::Mutex;
use reqwest::{Body, RequestBuilder, Response, Url};

use super::addressee::is_ping;
use super::link::{HttpShardLink, root_cause};
use crate::middleware::entry::{CORRELATION_ID, Shared};
use crate::middleware::forwarding::{Relayed, target};
use crate::problem::Problem;
use crate::request::IDEMPOTENCY_KEY;
use crate::streaming::{StreamedBody, content_length};

/// The header with a signed [`RoutingHistory`].
const JOURNEY: &str = "escapement-shard";
/// The time limit for the head of a response, which is longer than any long poll.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(300);
/// Headers that describe one connection.
const HOP_BY_HOP: [&str; 9] = [
    "connection",
    "content-length",
    "expect",
    "keep-alive",
    "proxy-authorization",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// What has happened to a request before its handler runs. It is one of the request's extensions.
#[derive(Clone, Debug)]
pub(crate) struct RoutingHistory {
    /// The address of the client.
    pub(crate) client: IpAddr,
    /// How often it was forwarded.
    pub(super) hops: u8,
    /// The time that it has already waited, which a long poll must not wait again.
    pub(crate) waited: Duration,
    /// The idempotency key that this node gave it.
    pub(crate) idempotency_key: Option<String>,
}

/// Includes the credential, so that the signature is useless with any other.
fn context_of(request: &HttpRequest) -> String {
    let credential = request.headers().get(AUTHORIZATION).map(AsRef::<[u8]>::as_ref).unwrap_or_default();
    format!("forwarded {} {}", request.method(), Hash::of(credential))
}

impl RoutingHistory {
    pub(super) fn of(request: &HttpRequest, shared: &Shared, link: &HttpShardLink) -> Result<Self, Problem> {
        let Some(signature) = request.headers().get(JOURNEY) else {
            let client = shared.admission.client_address(request);
            return Ok(Self { client, hops: 0, waited: Duration::ZERO, idempotency_key: None });
        };
        let journey = link.verify(&context_of(request), signature.as_bytes()).and_then(|(_, claim)| {
            let mut parts = claim.split(' ');
            Some(Self {
                client: parts.next()?.parse().ok()?,
                hops: parts.next()?.parse().ok()?,
                waited: Duration::from_millis(parts.next()?.parse().ok()?),
                idempotency_key: None,
            })
        });
        journey.ok_or_else(|| Problem::shard_unavailable("the request was not forwarded by a linked shard"))
    }
}

/// Refuses a request that a shard has forwarded to a node without `[shards]`, which would create its tenant.
pub(crate) fn refuse_if_forwarded(request: &HttpRequest) -> Result<(), Problem> {
    if request.headers().contains_key(JOURNEY) {
        return Err(Problem::shard_unavailable(
            "the request was forwarded to a node without a [shards] section",
        ));
    }
    Ok(())
}

/// The body of a request on its way to another shard.
pub(super) enum OutgoingBody {
    Whole(Bytes),
    /// A try that cannot connect takes nothing from it, so the next node still gets all of it.
    Streamed(Arc<Mutex<mpsc::Receiver<io::Result<Bytes>>>>),
}

impl OutgoingBody {
    /// Passes a body on while it arrives. The client needs a stream that is `Send`, and the payload is not.
    pub(super) fn streamed(request: &HttpRequest, payload: Payload) -> Self {
        // The other shard enforces the limit of the route.
        let mut body = StreamedBody::new(request.headers(), payload, usize::MAX, "");
        let (mut sender, chunks) = mpsc::channel(0);
        concurrency::spawn_local(async move {
            while let Some(chunk) = body.chunk().await.transpose() {
                let has_failed = chunk.is_err();
                let chunk = chunk.map_err(|problem| io::Error::other(problem.detail().to_owned()));
                if sender.send(chunk).await.is_err() || has_failed {
                    break;
                }
            }
        });
        Self::Streamed(Arc::new(Mutex::new(chunks)))
    }
}

/// A request on its way to another shard.
pub(super) struct ForwardedRequest<'a> {
    pub(super) shared: &'a Shared,
    pub(super) link: &'a HttpShardLink,
    pub(super) request: &'a HttpRequest,
    pub(super) journey: &'a RoutingHistory,
    pub(super) body: OutgoingBody,
}

impl ForwardedRequest<'_> {
    pub(super) async fn send(&self, shard: &str) -> Result<HttpResponse, Problem> {
        if self.journey.hops >= HOPS_MAX {
            tracing::warn!(
                shard,
                "a request reached the hop limit: the shards disagree on where its tenant is"
            );
            return Err(Problem::shard_unavailable("the shards disagree on where the tenant is"));
        }
        self.shared.service.shard_service().require_link(shard).await?;
        let is_read = self.request.method().is_safe() && !is_ping(self.request);
        for (index, url) in self.link.urls(shard) {
            let outgoing = self.build(shard, url).ok_or_else(|| Problem::not_found("no such endpoint"))?;
            let may_have_arrived = match tokio::time::timeout(RESPONSE_TIMEOUT, outgoing.send()).await {
                Ok(Ok(response)) => {
                    // The client cannot choose another node for its retry.
                    if response.status() == reqwest::StatusCode::SERVICE_UNAVAILABLE {
                        self.link.prefer(shard, index + 1);
                    }
                    return Ok(relay(response));
                }
                Ok(Err(error)) => {
                    // The URL of a ping or hook is its credential.
                    let error = error.without_url();
                    tracing::info!(shard, url, error = root_cause(&error), "cannot forward a request");
                    !error.is_connect()
                }
                Err(_) => true,
            };
            self.link.prefer(shard, index + 1);
            if may_have_arrived && !is_read {
                return Err(ServiceError::Unknown.into());
            }
        }
        Err(ServiceError::ShardUnavailable { shard: shard.into(), is_refused: false }.into())
    }

    fn build(&self, shard: &str, origin: &str) -> Option<RequestBuilder> {
        let Self { shared, link, request, journey, body } = self;
        // An idempotency key is bound to the spelling of the path, so that is kept unless parsing would change it.
        let verbatim = Url::parse(&format!("{origin}{}", request.uri().path_and_query()?)).ok();
        let url = verbatim.filter(|url| url.path() == request.path());
        let url = url.or_else(|| Url::parse(&format!("{origin}{}", target(request)?)).ok())?;
        let method = reqwest::Method::from_bytes(request.method().as_str().as_bytes()).ok()?;
        let claim = format!("{} {} {}", journey.client, journey.hops + 1, journey.waited.as_millis());
        let scheme =
            if shared.site.requested_origin(request).starts_with("https:") { "https" } else { "http" };
        let correlation = CORRELATION_ID;
        let own = [
            (JOURNEY, Some(link.sign(shard, &context_of(request), &claim))),
            ("host", request.uri().authority().map(ToString::to_string)),
            ("x-forwarded-proto", Some(scheme.to_owned())),
            (correlation.as_str(), request.extensions().get::<CorrelationId>().map(ToString::to_string)),
            (IDEMPOTENCY_KEY, journey.idempotency_key.clone()),
        ];
        let own: Vec<(&str, String)> =
            own.into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
        let (body, length) = match body {
            OutgoingBody::Whole(bytes) => (Body::from(bytes.clone()), Some(bytes.len() as u64)),
            OutgoingBody::Streamed(chunks) => {
                let chunks = chunks.clone();
                let chunks = stream::poll_fn(move |context| chunks.lock().poll_next_unpin(context));
                (Body::wrap_stream(chunks), content_length(request.headers()))
            }
        };
        let mut outgoing = link.client.request(method, url).body(body);
        for (name, value) in request.headers() {
            if !HOP_BY_HOP.contains(&name.as_str()) && own.iter().all(|(other, _)| name != *other) {
                outgoing = outgoing.header(name.as_str(), value.as_bytes());
            }
        }
        if !request.method().is_safe()
            && let Some(length) = length
        {
            outgoing = outgoing.header("content-length", length);
        }
        Some(own.into_iter().fold(outgoing, |outgoing, (name, value)| outgoing.header(name, value)))
    }
}

fn relay(response: Response) -> HttpResponse {
    let status = StatusCode::from_u16(response.status().as_u16()).unwrap_or(StatusCode::BAD_GATEWAY);
    let mut relayed = HttpResponse::build(status);
    for (name, value) in response.headers().iter().filter(|(name, _)| !HOP_BY_HOP.contains(&name.as_str())) {
        relayed.append_header((name.as_str(), value.as_bytes()));
    }
    let mut relayed = match response.content_length() {
        Some(0) => relayed.finish(),
        Some(length) => relayed.body(SizedStream::new(length, response.bytes_stream())),
        None => relayed.streaming(response.bytes_stream()),
    };
    relayed.extensions_mut().insert(Relayed);
    relayed
}
