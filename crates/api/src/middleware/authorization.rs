//! The authorization decision: made once per request, after routing and before the body is read.
//!
//! Its inputs are the matched route's [`Access`], the credential, and the path parameters as the handler
//! decodes them. Invariant: the spelling of a path cannot change the decision, because nothing here reads the
//! path.

use actix_web::dev::{Service as _, ServiceRequest, ServiceResponse};
use actix_web::http::StatusCode;
use actix_web::http::header::{ACCEPT, AUTHORIZATION, Allow};
use actix_web::web::Data;
use actix_web::{Error, HttpMessage as _, HttpRequest, HttpResponse};
use escapement_security::{Principal, TokenError};
use escapement_service::ServiceError;

use super::entry::Shared;
use super::revocation::Credential;
use super::{limited_keys, turns};
use crate::access::Access;
use crate::handlers::workers::agent_protocol;
use crate::pages::token_in;
use crate::problem::Problem;
use crate::router::{HandlerService, Resource, Route};
use crate::shards::{proxy, routing};

/// The resources that a node serves in any format, so that an operator can find out why it serves no others.
const DIAGNOSTICS: [&str; 5] = ["/assets/{name}", "/healthz", "/readyz", "/metrics", "/api/cluster/status"];

/// Serves a request to a resource. `handlers` has one handler for each of its routes, in their order.
pub(crate) async fn guard(
    resource: &'static Resource,
    request: ServiceRequest,
    handlers: &[HandlerService],
) -> Result<ServiceResponse, Error> {
    request.extensions_mut().insert(resource);
    let Some(shared) = request.app_data::<Data<Shared>>().cloned() else {
        return Ok(request.into_response(HttpResponse::InternalServerError().finish()));
    };
    let mut routes = resource.routes.iter().zip(handlers);
    let Some((route, next)) = routes.find(|(route, _)| route.method == *request.method()) else {
        return Ok(match unknown_method(resource, request.request(), &shared).await {
            // `into_response` would drop the error from which a page is made.
            Ok(response) => ServiceResponse::new(request.into_parts().0, response),
            Err(problem) => request.error_response(problem),
        });
    };
    if shared.service.has_outdated_state()
        && !DIAGNOSTICS.contains(&resource.pattern.as_str())
        && let Err(reason) = shared.service.await_current_format().await
    {
        return Ok(request.error_response(refusal(&shared, route.entry.access, Problem::not_ready(reason))));
    }

    let handler = async |request| serve_here(route, request, &shared, next).await;
    match &shared.shards {
        // Boxed, so that a cluster without shards does not pay for the size of this future.
        Some(link) => Ok(Box::pin(routing::serve(route, request, &shared, link, handler)).await),
        None => match proxy::refuse_if_forwarded(request.request()) {
            Ok(()) => handler(request).await,
            Err(problem) => Ok(request.error_response(problem)),
        },
    }
}

async fn serve_here(
    route: &Route,
    request: ServiceRequest,
    shared: &Data<Shared>,
    next: &HandlerService,
) -> Result<ServiceResponse, Error> {
    let access = route.entry.access;
    let (principal, credential) = match authenticate(access, request.request(), shared).await {
        Ok(caller) => caller.unzip(),
        Err(error) => return Ok(request.error_response(error)),
    };
    let serve = async |request: ServiceRequest| {
        let response = match authorize(route, principal, request.request(), shared).await {
            Ok(()) => {
                let head = request.request().clone();
                let is_form = access.is_page() && !request.method().is_safe();
                let handler =
                    if is_form { shared.pages.submit(shared, request, next) } else { next.call(request) };
                match turns::serve(shared.service.clock(), &head, handler).await {
                    Some(response) => response?,
                    None => {
                        ServiceResponse::from_err(refusal(shared, access, ServiceError::Busy.into()), head)
                    }
                }
            }
            Err(problem) => request.error_response(refusal(shared, access, problem)),
        };
        let response = if response.status() == StatusCode::SERVICE_UNAVAILABLE {
            // Boxed, so that no other request pays for the size of this future.
            Box::pin(explain_unformed(response, shared)).await
        } else {
            response
        };
        Ok::<_, Error>(shared.forwarder.complete(&shared.service, response).await)
    };
    match credential {
        Some(credential) => {
            credential.supervise(request, serve, |error| refusal(shared, access, error.into())).await
        }
        None => serve(request).await,
    }
}

/// Replaces "no leader" with its cause while the cluster has not formed, because waiting may then not help.
async fn explain_unformed(response: ServiceResponse, shared: &Shared) -> ServiceResponse {
    let problem = response.response().error().and_then(Error::as_error::<Problem>);
    if !problem.is_some_and(Problem::is_no_leader) {
        return response;
    }
    match shared.service.why_unformed().await {
        Some(cause) => response.error_response(Problem::no_leader(cause)),
        None => response,
    }
}

/// The response to a browser that has navigated to an address without a page; `None` for any other client.
async fn missing_page(request: &HttpRequest, shared: &Data<Shared>) -> Option<HttpResponse> {
    let headers = request.headers();
    let wants_page =
        headers.get(ACCEPT).is_some_and(|accepted| accepted.as_bytes().starts_with(b"text/html"));
    if !wants_page || headers.contains_key(AUTHORIZATION) || request.path().contains("/api/") {
        return None;
    }

    // A signed-in user gets the menu. Boxed, so that no other request pays for the size of this future.
    let refusal = match Box::pin(session(Access::OptionalSession, request, shared)).await {
        Ok(_) => shared.pages.refusal(Problem::not_found("There is no page at this address.")),
        Err(refusal) => refusal,
    };
    Some(HttpResponse::from_error(refusal))
}

/// Responds to a path that is not in the table.
pub(crate) async fn unknown_path(
    request: HttpRequest,
    shared: Data<Shared>,
) -> Result<HttpResponse, Problem> {
    if let Some(page) = missing_page(&request, &shared).await {
        return Ok(page);
    }
    let headers = request.headers();
    // A browser has no bearer token to send. Its cookie is not checked, so that `/favicon.ico` counts against
    // no limit.
    if headers.contains_key(AUTHORIZATION) || token_in(headers).is_none() {
        bearer(&request, &shared).await?;
    }
    Ok(HttpResponse::NotFound().finish())
}

async fn unknown_method(
    resource: &Resource,
    request: &HttpRequest,
    shared: &Data<Shared>,
) -> Result<HttpResponse, Problem> {
    if request.method().is_safe()
        && resource.routes.iter().all(|route| route.entry.access.is_page())
        && let Some(page) = missing_page(request, shared).await
    {
        return Ok(page);
    }
    let reads_token =
        |route: &Route| matches!(route.entry.access, Access::Token(..) | Access::TokenOrLeaseToken(..));
    if resource.routes.iter().any(reads_token) {
        bearer(request, shared).await?;
    }
    let allowed = Allow(resource.routes.iter().map(|route| route.method.clone()).collect());
    Ok(HttpResponse::MethodNotAllowed().insert_header(allowed).finish())
}

/// Identifies the caller by the credential that the route reads; `None` if there is no caller.
async fn authenticate(
    access: Access,
    request: &HttpRequest,
    shared: &Data<Shared>,
) -> Result<Option<(Principal, Credential)>, Error> {
    if access.is_page() && !request.method().is_safe() && !shared.site.is_same_origin(request) {
        let detail = "this form was not submitted from a page of this site; behind a proxy, the node's \
                      public_url must be the address in the browser";
        return Err(Problem::bad_header(detail).into());
    }
    match access {
        Access::Public | Access::PublicPage => Ok(None),
        Access::AgentKey => Ok(agent_protocol::authenticate(request, shared).await.map(|()| None)?),
        Access::TokenOrLeaseToken(..) if !request.headers().contains_key(AUTHORIZATION) => Ok(None),
        Access::Token(..) | Access::TokenOrLeaseToken(..) => Ok(Some(bearer(request, shared).await?)),
        Access::OptionalSession | Access::Session(_) => session(access, request, shared).await,
    }
}

async fn bearer(request: &HttpRequest, shared: &Data<Shared>) -> Result<(Principal, Credential), Problem> {
    let token = shared.admission.bearer_token(request)?;
    let principal = shared.admission.identify(token, request).await?;
    shared.admission.count_request(&principal, request)?;
    request.extensions_mut().insert(principal.clone());
    let credential = Credential::new(shared, token).held_by(&principal);
    Ok((principal, credential))
}

async fn session(
    access: Access,
    request: &HttpRequest,
    shared: &Data<Shared>,
) -> Result<Option<(Principal, Credential)>, Error> {
    let Some(token) = token_in(request.headers()).filter(|token| !token.is_empty()) else {
        return Ok(None);
    };
    let principal = match shared.admission.identify(token, request).await {
        Ok(principal) => principal,
        Err(problem) if problem.status == StatusCode::UNAUTHORIZED => return Ok(None),
        // Others at the same address may have used up the limit, and this user must still be able to sign in.
        Err(problem) if access == Access::OptionalSession => {
            return Err(shared.pages.sign_in_refusal(shared, problem));
        }
        Err(problem) => return Err(refusal(shared, access, problem)),
    };
    // This comes first, so that the page which reports the rate limit has the user's menu.
    if principal.limits.is_none() {
        request.extensions_mut().insert(principal.clone());
    }
    shared
        .admission
        .count_request(&principal, request)
        .map_err(|problem| refusal(shared, access, problem))?;
    if principal.limits.is_some() {
        return Ok(None);
    }
    let credential = Credential::new(shared, token).held_by(&principal);
    Ok(Some((principal, credential)))
}

/// Decides whether the caller may use the route with these path parameters.
async fn authorize(
    route: &Route,
    principal: Option<Principal>,
    request: &HttpRequest,
    shared: &Shared,
) -> Result<(), Problem> {
    if let (Access::Token(..) | Access::Session(_), Some(principal)) = (route.entry.access, &principal) {
        routing::refuse_if_importing(&principal.tenant, request, shared)?;
    }
    match (route.entry.access, principal) {
        (Access::Public | Access::PublicPage | Access::OptionalSession | Access::AgentKey, _)
        | (Access::TokenOrLeaseToken(..), None) => Ok(()),
        (Access::Token(..) | Access::Session(_), None) => Err(TokenError::Missing.into()),
        (Access::Session(requirement), Some(principal)) => {
            Ok(requirement.check(&principal).map_err(ServiceError::from)?)
        }
        (
            Access::Token(requirement, scope) | Access::TokenOrLeaseToken(requirement, scope),
            Some(principal),
        ) => {
            requirement.check(&principal).map_err(ServiceError::from)?;
            let operation = route.operation_id().unwrap_or_default();
            limited_keys::check(&shared.service, principal, operation, scope, request).await
        }
    }
}

/// A problem in the form that the route's clients read.
pub(crate) fn refusal(shared: &Shared, access: Access, problem: Problem) -> Error {
    if access.is_page() { shared.pages.refusal(problem) } else { problem.into() }
}
