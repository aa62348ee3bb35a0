//! The API over HTTP: thin over [`service`](escapement_service).
//!
//! A request passes `middleware::entry` (path normalization, correlation id, problem details), the router and
//! `middleware::authorization`, and reaches a handler that reads it, calls the service and writes a type of
//! [`escapement_responses`].
//!
//! Invariants: every route declares its access in `routes`; an error is a problem (RFC 9457) that shows no
//! internals. Does not contain: rules, or any behaviour that a simulated client would miss.

mod access;
mod api;
mod connection;
mod control;
mod cursor;
mod dashboard;
#[cfg(feature = "oidc")]
mod identity_provider;
mod middleware;
mod openapi;
mod path_parameters;
mod problem;
mod request;
mod router;
mod routes;
pub mod server;
mod shards;
mod site;
#[cfg(test)]
mod tests;

use actix_web::http::header::LOCATION;
use actix_web::{HttpResponse, HttpResponseBuilder};

pub use control::ServerControl;
pub use dashboard::OnceLink;
#[cfg(feature = "oidc")]
pub use identity_provider::IdentityProvider;
pub use openapi::tasks_schema;
pub use server::{ServeError, ServeOptions, ServerHandle, listen, serve, serve_linked};
pub use shards::link::HttpShardLink;

/// Starts the response to a `PUT`: 201 with `Location` for a new resource, otherwise 200.
fn put_response(new: bool, location: String) -> HttpResponseBuilder {
    if !new {
        return HttpResponse::Ok();
    }
    let mut created = HttpResponse::Created();
    created.insert_header((LOCATION, location));
    created
}
