//! Forwards requests to other nodes: a query for history that this node lacks goes to a node that has it, and
//! a query about per-node state goes to all nodes.
//!
//! A node restored from a snapshot fetches its history from its peers. Until it is done, it forwards such
//! requests with the caller's own token and relays the response unchanged. A forwarded request is never
//! forwarded again.
//!
//! Only requests without a body are forwarded, and writes only with an idempotency key, so that they apply
//! once however often they arrive.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use actix_web::body::BoxBody;
use actix_web::dev::ServiceResponse;
use actix_web::http::StatusCode;
use actix_web::http::header::{ACCEPT, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, ETAG, TRANSFER_ENCODING};
use actix_web::web::Data;
use actix_web::{HttpRequest, HttpResponse};
use escapement_actors::concurrency::join_few;
use escapement_security::certificates;
use escapement_security::reloadable::Reloadable;
use escapement_service::workers::limits::queues::QueueDetails;
use escapement_service::{Caller, Consistency, Service, ServiceError};
use escapement_telemetry::keepalive::with_keepalive;
use futures::future::LocalBoxFuture;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Client, RequestBuilder, Response, redirect, retry};
use serde::Deserialize;
use tokio::time::timeout;

use super::client_address::{self, SIGNED_CLIENT};
use super::entry::{CORRELATION_ID, Shared};
use crate::pages::token_in;
use crate::path_parameters::text_in;
use crate::problem::Problem;
use crate::request::{Call, IDEMPOTENCY_KEY};
use crate::{ServeError, router};

/// The header that marks a forwarded request.
const FORWARDED_HEADER: &str = "Escapement-Sent-On";
/// Timeout for connecting to a node.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for a node's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a streamed response of unknown length, such as a backup over a slow link.
const STREAM_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// Timeout for a node's optional contribution to a response.
const FAN_OUT_TIMEOUT: Duration = Duration::from_secs(1);
/// Characters that are percent-encoded in a path parameter: all but the unreserved ones of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Forwards requests to other nodes.
pub struct Forwarder {
    client: Reloadable<Client>,
    scheme: &'static str,
}

impl Forwarder {
    /// Creates a client for other nodes. With `authorities`, it uses TLS and trusts the certificates in that
    /// file.
    ///
    /// # Errors
    /// The file is unusable, or the HTTP client cannot be built, for example for lack of entropy.
    pub fn new(authorities: Option<&Path>) -> Result<Self, ServeError> {
        let scheme = if authorities.is_some() { "https" } else { "http" };
        Ok(Self { client: Reloadable::new(Self::client(authorities)?), scheme })
    }

    /// Trusts the certificates in this file from now on.
    pub fn trust(&self, authorities: &Path) -> Result<(), ServeError> {
        self.client.set(Self::client(Some(authorities))?);
        Ok(())
    }

    fn client(authorities: Option<&Path>) -> Result<Client, ServeError> {
        let found = authorities.map(certificates).transpose()?.unwrap_or_default();
        let trusted: Result<Vec<_>, _> =
            found.iter().map(|certificate| reqwest::Certificate::from_der(certificate)).collect();
        // A crypto provider that is already installed works just as well.
        escapement_security::install_tls_provider();
        let client = with_keepalive(Client::builder())
            .tls_certs_only(trusted?)
            .no_proxy()
            .redirect(redirect::Policy::none())
            .retry(retry::never())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(RESPONSE_TIMEOUT);
        Ok(client.build()?)
    }

    /// Replaces an incomplete-history error with another node's response. Other responses pass through.
    pub async fn complete(
        &self,
        service: &Service,
        response: ServiceResponse<BoxBody>,
    ) -> ServiceResponse<BoxBody> {
        let missing = response.response().error().and_then(|error| error.as_error::<Problem>());
        if !missing.is_some_and(Problem::is_incomplete_history) || !may_be_forwarded(response.request()) {
            return response;
        }
        for api in service.cluster_service().apis().await {
            if let Some(peer_response) = self.forward(&api, response.request()).await {
                let (request, _) = response.into_parts();
                return ServiceResponse::new(request, peer_response);
            }
        }
        response
    }

    /// The idle external workers on the nodes that respond promptly. A forwarded request is not fanned out
    /// again.
    pub async fn workers(&self, service: &Service, request: &HttpRequest) -> Vec<Arc<str>> {
        if !may_be_forwarded(request) {
            return Vec::new();
        }
        idle_workers(service, &|api| self.build_request(api, request)).await
    }

    /// Returns a node's response; `None` if it cannot serve the request either.
    async fn forward(&self, api: &str, request: &HttpRequest) -> Option<HttpResponse> {
        let outgoing = self.build_request(api, request)?.timeout(STREAM_TIMEOUT).send();
        match timeout(RESPONSE_TIMEOUT, outgoing).await {
            Ok(Ok(peer_response)) if peer_response.status() != reqwest::StatusCode::SERVICE_UNAVAILABLE => {
                relay(peer_response).await
            }
            Ok(Ok(_)) | Err(_) => None,
            Ok(Err(error)) => {
                tracing::debug!(%api, %error, "a node did not respond to a forwarded history request");
                None
            }
        }
    }

    /// Builds the same request for another node.
    pub fn build_request(&self, api: &str, request: &HttpRequest) -> Option<RequestBuilder> {
        let url = format!("{}://{api}{}", self.scheme, target(request)?);
        let method = reqwest::Method::from_bytes(request.method().as_str().as_bytes()).ok()?;
        let mut outgoing = self.client.get().request(method, url).header(FORWARDED_HEADER, "1");
        for name in
            [AUTHORIZATION.as_str(), ACCEPT.as_str(), CORRELATION_ID.as_str(), "traceparent", IDEMPOTENCY_KEY]
        {
            if let Some(value) = request.headers().get(name) {
                outgoing = outgoing.header(name, value.as_bytes());
            }
        }
        let admission = &request.app_data::<Data<Shared>>()?.admission;
        let client = admission.client_address(request);
        let secret = admission.secret_for(client_address::PURPOSE);
        if let Some(signed) =
            secret.and_then(|secret| client_address::sign(client, request.headers(), &secret))
        {
            outgoing = outgoing.header(SIGNED_CLIENT, signed);
        }
        // For nodes that share no secret, and list each other as trusted proxies.
        Some(outgoing.header("x-forwarded-for", client.to_string()))
    }
}

/// Sends a request to every node, and returns the idle external workers in the responses.
async fn idle_workers(service: &Service, request: &dyn Fn(&str) -> Option<RequestBuilder>) -> Vec<Arc<str>> {
    let outgoing = service.cluster_service().apis().await.into_iter().map(|api| async move {
        let peer_response = request(&api)?.timeout(FAN_OUT_TIMEOUT).send().await.ok()?;
        serde_json::from_slice::<Workers>(&peer_response.bytes().await.ok()?).ok()
    });
    let listed = join_few(outgoing).await.into_iter().flatten().flat_map(|workers| workers.items);
    listed.filter(|worker| worker.node.is_none() && worker.running == 0).map(|worker| worker.id).collect()
}

/// The history and workers of a queue, with the idle workers of the nodes that respond promptly. They are asked with the
/// caller's own token, which a page has in its cookie.
pub fn queue_details<'a>(
    call: &'a Call,
    caller: &'a Caller,
    queue: &'a str,
    is_page: bool,
) -> LocalBoxFuture<'a, Result<QueueDetails, ServiceError>> {
    let request = move |api: &str| {
        let Forwarder { client, scheme } = &call.shared()?.forwarder;
        let name = utf8_percent_encode(queue, RESERVED);
        let url = format!("{scheme}://{api}/api/queues/{name}?details=true&consistency=local");
        let outgoing = client.get().get(url).header(FORWARDED_HEADER, "1");
        Some(match call.headers().get(AUTHORIZATION).filter(|_| !is_page) {
            Some(value) => outgoing.header(AUTHORIZATION.as_str(), value.as_bytes()),
            None => outgoing.bearer_auth(token_in(call.headers())?),
        })
    };
    Box::pin(async move {
        let is_alone = call.service.cluster_service().known_apis().len() <= 1;
        let idle = match caller.consistency {
            Consistency::Linearizable if !is_alone => idle_workers(&call.service, &request).await,
            _ => Vec::new(),
        };
        call.service.limit_service().queue_details(caller, queue, idle)
    })
}

/// The fields needed from a list of workers, or from a queue.
#[derive(Deserialize)]
struct Workers {
    #[serde(alias = "workers")]
    items: Vec<Worker>,
}

#[derive(Deserialize)]
struct Worker {
    id: Arc<str>,
    node: Option<u64>,
    running: usize,
}

/// Whether a response was relayed from another node, and so already has its problem details.
pub(crate) fn is_relayed(response: &ServiceResponse<BoxBody>) -> bool {
    response.response().extensions().contains::<Relayed>()
}

/// Marks a response relayed from another node.
pub(crate) struct Relayed;

/// The path and query for another node, built from the matched route. The client's own spelling could reach
/// another route there: a URL parser resolves dot segments and reads `\` as `/`.
pub fn target(request: &HttpRequest) -> Option<String> {
    let mut target = String::new();
    for segment in router::matched(request)?.pattern.split('/').skip(1) {
        target.push('/');
        let Some(name) = segment.strip_prefix('{').and_then(|rest| rest.strip_suffix('}')) else {
            target.push_str(segment);
            continue;
        };
        let value = text_in(request, name);
        // No encoding keeps these from being resolved.
        if value == "." || value == ".." {
            return None;
        }
        target.extend(utf8_percent_encode(&value, RESERVED));
    }
    if let Some(query) = request.uri().query() {
        target.extend(["?", query]);
    }
    Some(target)
}

fn may_be_forwarded(request: &HttpRequest) -> bool {
    let headers = request.headers();
    let empty = headers.get(CONTENT_LENGTH).is_none_or(|length| length == "0");
    // A write may be applied, lose its response, and then be sent to the next node.
    let is_idempotent = request.method().is_safe() || headers.contains_key(IDEMPOTENCY_KEY);
    empty
        && is_idempotent
        && !headers.contains_key(TRANSFER_ENCODING)
        && !headers.contains_key(FORWARDED_HEADER)
}

async fn relay(peer_response: Response) -> Option<HttpResponse> {
    let status = StatusCode::from_u16(peer_response.status().as_u16()).ok()?;
    let mut relayed = HttpResponse::build(status);
    for name in [CONTENT_TYPE.as_str(), ETAG.as_str(), "x-accel-buffering"] {
        if let Some(value) = peer_response.headers().get(name) {
            relayed.insert_header((name, value.as_bytes()));
        }
    }
    let mut relayed = match peer_response.content_length() {
        Some(_) => relayed.body(timeout(RESPONSE_TIMEOUT, peer_response.bytes()).await.ok()?.ok()?),
        None => relayed.streaming(peer_response.bytes_stream()),
    };
    relayed.extensions_mut().insert(Relayed);
    Some(relayed)
}
