//! Serves a request on its tenant's shard, also while the tenant moves.
//!
//! To a handler, a tenant that was handed over looks empty. So the tenant's stay is checked again after the handler,
//! and if it has ended, the response is discarded and the request is repeated. While a move is under way, writes get an
//! idempotency key for that. A large upload is not held in memory, so only its client can repeat it.
//!
//! Invariant: a request is repeated only if that cannot apply a command twice.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use actix_web::body::{BodySize, BodyStream, BoxBody, MessageBody as _};
use actix_web::dev::{Payload, ServiceRequest, ServiceResponse};
use actix_web::http::StatusCode;
use actix_web::http::header::{CONTENT_TYPE, HeaderMap};
use actix_web::web::{Bytes, BytesMut};
use actix_web::{Error, HttpMessage as _, HttpRequest};
use escapement_domain::tenants::shard::Location;
use escapement_security::Principal;
use escapement_service::admin::shards::Stay;
use escapement_service::context::effects::RequestEffects;
use escapement_service::monitoring::monitors::PING_BODY_BYTES_MAX;
use escapement_service::{Service, ServiceError};
use futures::{FutureExt as _, StreamExt as _, stream};
use tokio::time::{sleep, timeout};

use super::addressee::{self, is_ping};
use super::link::HttpShardLink;
use super::proxy::{ForwardedRequest, OutgoingBody, RoutingHistory};
use crate::access::Access;
use crate::handlers::monitoring::monitors::body::BODY_TIMEOUT as PING_BODY_TIMEOUT;
use crate::handlers::workers::agent_protocol::SYNC_PATH;
use crate::middleware::authorization::refusal;
use crate::middleware::entry::Shared;
use crate::problem::Problem;
use crate::request::{BODY_TIMEOUT, IDEMPOTENCY_KEY};
use crate::router::{BODY_BYTES_MAX, Route, matched, route_label};

/// How long a request waits for a tenant in transit. The response must come before the CLI's timeout.
const HOLD_MAX: Duration = Duration::from_secs(8);
/// How often one node routes a request. One move takes up to four rounds.
const ROUNDS_MAX: usize = 16;
/// How often a handler with a command in flight is checked for whether it can be interrupted.
const INTERRUPT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Passes a request to `handler` if its tenant is here, and otherwise to the tenant's shard.
pub(crate) async fn serve(
    route: &Route,
    request: ServiceRequest,
    shared: &Shared,
    link: &HttpShardLink,
    handler: impl AsyncFn(ServiceRequest) -> Result<ServiceResponse, Error>,
) -> ServiceResponse {
    let (request, payload) = request.into_parts();
    let mut routed =
        RoutedRequest { route, shared, link, request, payload, body: None, may_have_applied: false };
    let mut outcome = routed.serve(handler).await;
    // Any other error would tell the client that nothing was done.
    if routed.may_have_applied && !outcome.as_ref().is_ok_and(is_success) {
        outcome = Err(ServiceError::Unknown.into());
    }
    match outcome {
        Ok(response) => response,
        Err(problem) => {
            ServiceResponse::from_err(refusal(shared, route.entry.access, problem), routed.request)
        }
    }
}

/// Refuses a request for a tenant that is being imported, which would look empty. This applies without shards too.
pub(crate) fn refuse_if_importing(
    tenant: &str,
    request: &HttpRequest,
    shared: &Shared,
) -> Result<(), Problem> {
    let is_refused = shared.service.shard_service().is_importing(tenant)
        && !addressee::is_cluster_route(request)
        && addressee::beyond_own_tenant(request).is_none();
    if is_refused { Err(Problem::tenant_moving()) } else { Ok(()) }
}

fn is_success(response: &ServiceResponse) -> bool {
    response.status().is_success() || response.status().is_redirection()
}

struct RoutedRequest<'a> {
    route: &'a Route,
    shared: &'a Shared,
    link: &'a HttpShardLink,
    request: HttpRequest,
    payload: Payload,
    /// The payload as far as it is read, and the limit up to which that is.
    body: Option<(Bytes, usize)>,
    /// Whether a try that the handover overtook may have had an effect.
    may_have_applied: bool,
}

impl RoutedRequest<'_> {
    async fn serve(
        &mut self,
        handler: impl AsyncFn(ServiceRequest) -> Result<ServiceResponse, Error>,
    ) -> Result<ServiceResponse, Problem> {
        let Self { shared, link, .. } = *self;
        let (service, access) = (&shared.service, self.route.entry.access);
        let request = self.request.clone();
        let handler = async |local| {
            handler(local).await.unwrap_or_else(|error| ServiceResponse::from_err(error, request.clone()))
        };
        let mut journey = RoutingHistory::of(&request, shared, link)?;
        request.extensions_mut().insert(journey.clone());
        // An unknown sender gets no more than the usual size.
        let body = if addressee::has_credential_in_body(access, &request) {
            self.body_up_to(BODY_BYTES_MAX).await?
        } else {
            Bytes::new()
        };
        let Some(addressee) = addressee::find(access, &request, &body, shared).await? else {
            return match addressee::shard_of_tenant_file(&request, journey.hops > 0, shared).await? {
                Some(shard) => self.forward(&shard, &journey).await,
                None => Ok(handler(self.local()).await),
            };
        };
        // An agent's key is not verified yet, and its heartbeat is never repeated.
        if access != Access::AgentKey {
            self.body().await?;
        }
        let (shards, tenant) = (service.shard_service(), &addressee.tenant);
        let (began, waited_before) = (service.clock().monotonic(), journey.waited);
        for _ in 0..ROUNDS_MAX {
            let location = shards.route(tenant, addressee.may_create, journey.hops > 0).await?;
            journey.waited = waited_before + service.clock().monotonic().saturating_sub(began);
            match (location, shards.stay(tenant)) {
                (Location::At(shard), _) => return self.forward(&shard, &journey).await,
                (Location::Here | Location::Unknown, Some(stay)) => {
                    let visit = TenantStay { tenant: tenant.clone(), stay };
                    if let Some(response) = self.serve_here(visit, &mut journey, &handler).await? {
                        return Ok(response);
                    }
                    if self.is_streamed() {
                        break;
                    }
                    request.extensions_mut().remove::<Principal>();
                }
                _ if shards.is_importing(tenant) => break,
                _ => timeout(HOLD_MAX, shards.await_transit(tenant))
                    .await
                    .map_err(|_| Problem::tenant_moving())?,
            }
        }
        Err(Problem::tenant_moving())
    }

    async fn forward(&mut self, shard: &str, journey: &RoutingHistory) -> Result<ServiceResponse, Problem> {
        let start = self.body().await?;
        let body = match self.is_streamed() {
            true => OutgoingBody::streamed(&self.request.clone(), self.take_payload()),
            false => OutgoingBody::Whole(start),
        };
        let outgoing =
            ForwardedRequest { shared: self.shared, link: self.link, request: &self.request, journey, body };
        Ok(ServiceResponse::new(self.request.clone(), outgoing.send(shard).await?))
    }

    /// Returns `None` if the request has to be repeated.
    async fn serve_here(
        &mut self,
        visit: TenantStay,
        journey: &mut RoutingHistory,
        handler: &impl AsyncFn(ServiceRequest) -> ServiceResponse,
    ) -> Result<Option<ServiceResponse>, Problem> {
        let service = &self.shared.service;
        let shards = service.shard_service();
        let mut has_key =
            journey.idempotency_key.is_some() || self.request.headers().contains_key(IDEMPOTENCY_KEY);
        if !has_key && !self.request.method().is_safe() && shards.is_leaving(&visit.tenant) {
            journey.idempotency_key = Some(format!("move-{:032x}", service.entropy().bits()));
            has_key = true;
        }
        self.request.extensions_mut().insert(journey.clone());
        // A lease that began before the move starts again, with a key.
        let needs_key =
            !has_key && matches!(self.route.operation_id(), Some("lease_executions" | "exchange_work"));
        let effects = RequestEffects::new(has_key);
        let response = {
            let handling = pin!(effects.clone().track(handler(self.local())));
            let interruption = async {
                shards
                    .await_move_step(|| {
                        visit.has_ended(service) || needs_key && shards.is_leaving(&visit.tenant)
                    })
                    .await;
                while effects.may_have_applied() {
                    sleep(INTERRUPT_POLL_INTERVAL).await;
                }
            };
            tokio::select! {
                biased;
                response = handling => Some(response),
                () = interruption => None,
            }
        };
        let has_ended = visit.has_ended(service);
        self.may_have_applied |= has_ended && effects.may_have_applied();
        match response {
            Some(response) if !has_ended => Ok(Some(visit.guard_stream(service, response))),
            Some(response) if !effects.is_repeatable() => Ok(Some(response)),
            // Nothing was read back that the handover could have falsified.
            Some(response) if effects.may_have_applied() && response.status() == StatusCode::NO_CONTENT => {
                Ok(Some(response))
            }
            // The time and the deadline in a heartbeat are out of date by now. The agent sends a new one.
            _ if route_label(&self.request) == SYNC_PATH => Err(Problem::tenant_moving()),
            _ => Ok(None),
        }
    }

    fn local(&mut self) -> ServiceRequest {
        ServiceRequest::from_parts(self.request.clone(), self.take_payload())
    }

    /// Whether the body has files, and only its start was read.
    fn is_streamed(&self) -> bool {
        self.route.entry.is_streamed && self.body.as_ref().is_some_and(|(start, limit)| start.len() > *limit)
    }

    /// The body from its beginning. A streamed one can be taken only once.
    fn take_payload(&mut self) -> Payload {
        match self.body.clone() {
            Some((start, _)) if self.is_streamed() => {
                Payload::from(stream::iter([Ok(start)]).chain(Payload::take(&mut self.payload)).boxed_local())
            }
            Some((body, _)) => Payload::from(body),
            None => Payload::take(&mut self.payload),
        }
    }

    /// Reads the body. An oversized one is cut just above the limit, and its handler refuses or streams it.
    async fn body(&mut self) -> Result<Bytes, Problem> {
        let routes = matched(&self.request).into_iter().flat_map(|resource| &resource.routes);
        let bytes_max = routes.map(|route| route.entry.body_bytes_max).max().unwrap_or(BODY_BYTES_MAX);
        self.body_up_to(bytes_max).await
    }

    async fn body_up_to(&mut self, bytes_max: usize) -> Result<Bytes, Problem> {
        let mut body = match &self.body {
            Some((body, limit)) if body.len() <= *limit || bytes_max <= *limit => return Ok(body.clone()),
            Some((start, _)) => BytesMut::from(&start[..]),
            None => BytesMut::new(),
        };
        let is_ping = is_ping(&self.request);
        let read = async {
            while body.len() <= bytes_max
                && let Some(chunk) = self.payload.next().await
            {
                body.extend_from_slice(&chunk.map_err(|_| StatusCode::BAD_REQUEST)?);
                if is_ping {
                    drop(body.split_to(body.len().saturating_sub(PING_BODY_BYTES_MAX)));
                }
            }
            Ok(())
        };
        let outcome = timeout(if is_ping { PING_BODY_TIMEOUT } else { BODY_TIMEOUT }, read).await;
        match outcome.unwrap_or(Err(StatusCode::REQUEST_TIMEOUT)) {
            // A ping keeps the end of its body, however long or incomplete that is.
            Err(status) if !is_ping => Err(Problem::of_status(status, &HeaderMap::new())),
            _ => Ok(self.body.insert((body.freeze(), bytes_max)).0.clone()),
        }
    }
}

/// The stay of a tenant during which a handler started.
#[derive(Clone)]
struct TenantStay {
    tenant: Arc<str>,
    stay: Stay,
}

impl TenantStay {
    fn has_ended(&self, service: &Service) -> bool {
        service.shard_service().stay(&self.tenant) != Some(self.stay)
    }

    /// Ends a stream that reads the tenant's state when the tenant leaves. A file is sent to its end.
    fn guard_stream(self, service: &Service, response: ServiceResponse) -> ServiceResponse {
        let is = |kind: &str| response.headers().get(CONTENT_TYPE).is_some_and(|found| found == kind);
        if response.response().body().size() != BodySize::Stream || is("application/octet-stream") {
            return response;
        }
        // The client of an endless stream reconnects. Any other stream must not look complete.
        let is_endless =
            is("text/event-stream") && !response.request().query_string().contains("follow=false");
        let (watcher, visit, service) = (service.clone(), self.clone(), service.clone());
        let ended =
            async move { watcher.shard_service().await_move_step(|| visit.has_ended(&watcher)).await };
        let mut ended = ended.boxed_local().fuse();
        response.map_body(|_, mut body| {
            BoxBody::new(BodyStream::new(stream::poll_fn(move |context| {
                let chunk = Pin::new(&mut body).poll_next(context);
                if ended.poll_unpin(context).is_ready() || self.has_ended(&service) {
                    return Poll::Ready((!is_endless).then(|| Err("the tenant has moved".into())));
                }
                chunk
            })))
        })
    }
}
