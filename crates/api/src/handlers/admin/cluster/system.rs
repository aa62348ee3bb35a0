//! Handlers for this node: health, metrics and metadata.

use std::sync::OnceLock;

use actix_web::http::header::CONTENT_TYPE;
use actix_web::{HttpRequest, HttpResponse, web};
use escapement_telemetry::Metrics;
use serde::Serialize;
use serde_json::json;
use utoipa::ToSchema;

use crate::middleware::entry::Shared;
use crate::openapi::served;
use crate::problem::Problem;
use crate::request::{Call, HandlerResult};
use crate::site;

/// A node's health.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Health {
    /// `ok` or `ready`.
    status: &'static str,
}

/// Liveness check: succeeds if the process responds.
#[utoipa::path(get, path = "/healthz", operation_id = "get_health", tag = "system", responses((status = 200, description = "The process is alive", body = Health)))]
pub(crate) async fn healthz() -> HttpResponse {
    HttpResponse::Ok().json(Health { status: "ok" })
}

/// Readiness check: succeeds if the node reaches a majority and has its history.
#[utoipa::path(
    get, path = "/readyz", operation_id = "get_readiness", tag = "system",
    responses(
        (status = 200, description = "The node is ready", body = Health),
        (status = 503, description = "The node is not ready"),
    )
)]
pub(crate) async fn readyz(shared: web::Data<Shared>) -> HandlerResult {
    shared.service.ready().await.map_err(Problem::not_ready)?;
    Ok(HttpResponse::Ok().json(Health { status: "ready" }))
}

/// Returns this node's metrics for Prometheus.
#[utoipa::path(get, path = "/metrics", operation_id = "get_metrics", tag = "system", responses((status = 200, description = "OpenMetrics text", body = String, content_type = "application/openmetrics-text")))]
pub(crate) async fn metrics(call: Call, shared: web::Data<Shared>) -> HandlerResult {
    let queues = call.service.limit_service().scraped_queues(&call.reader(&mut call.parameters()?));
    let text = shared.metrics.encode_with_queues(&queues, call.service.now());
    Ok(HttpResponse::Ok().insert_header((CONTENT_TYPE, Metrics::content_type())).body(text))
}

/// Returns the OpenAPI document of this API.
#[utoipa::path(get, path = "/openapi.json", operation_id = "get_openapi", tag = "system", responses((status = 200, description = "OpenAPI 3.1", body = serde_json::Value)))]
pub(crate) async fn openapi() -> Result<HttpResponse, actix_web::Error> {
    static DOCUMENT: OnceLock<String> = OnceLock::new();
    let document = DOCUMENT.get_or_init(served);
    let base = site::base();
    if base.is_empty() {
        return Ok(HttpResponse::Ok().content_type("application/json").body(document.as_str()));
    }
    let mut document: serde_json::Value = serde_json::from_str(document)?;
    document["servers"] = json!([{ "url": &*base }]);
    Ok(HttpResponse::Ok().json(document))
}

/// Returns the public key with which the cluster signs event log checkpoints and tokens for task targets.
#[utoipa::path(get, path = "/.well-known/jwks.json", operation_id = "get_key_set", tag = "system", responses((status = 200, description = "A JSON Web Key Set; empty if the nodes share no key", body = serde_json::Value)))]
pub(crate) async fn key_set(shared: web::Data<Shared>) -> HttpResponse {
    let key = shared.admission.cluster_key();
    HttpResponse::Ok().json(key.map_or_else(|| json!({ "keys": [] }), |key| key.key_set()))
}

/// The dashboard: the overview for a signed-in user, otherwise the sign-in page.
#[utoipa::path(get, path = "/", operation_id = "get_sign_in_page", tag = "system", responses((status = 200, description = "An HTML page", body = String, content_type = "text/html")))]
pub(crate) async fn home(request: HttpRequest, shared: web::Data<Shared>) -> HttpResponse {
    shared.pages.home(request, shared.clone()).await
}
