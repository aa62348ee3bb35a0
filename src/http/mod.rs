//! The API over HTTP: thin over [`service`](crate::service).
//!
//! Every request comes through one front door (form of the path, token, correlation id, problems) to a handler that reads
//! the request, calls the service and writes the answer. Invariants: what is not open needs a token; what goes wrong is a
//! problem (RFC 9457) that shows nothing of the node's insides; the shapes of the wire never leave this folder.
//! Absent on purpose: rules, permissions, and everything that a simulated client would miss.

mod admission;
mod alerts;
mod api_keys;
mod applying;
mod audit;
mod backup;
mod breakers;
mod bulk;
mod calendars;
mod cluster;
mod connection;
mod cursor;
mod dashboard;
mod dead_letters;
mod dto;
mod elsewhere;
mod event_feed;
mod executions;
mod following;
mod front;
mod gates;
#[cfg(feature = "oidc")]
mod identity_provider;
mod leasing;
mod legal_holds;
mod limited_keys;
mod named_tasks;
mod notifications;
mod occurrences;
mod openapi;
mod pings;
mod problem;
mod publications;
mod quotas;
mod reports;
mod request;
mod revoked_tokens;
mod routes;
mod runs;
mod schedules;
mod secrets;
mod server;
mod statistics;
mod system;
mod tasks;
mod tenants;
#[cfg(test)]
mod tests;
mod users;

use actix_web::http::header::LOCATION;
use actix_web::{HttpResponse, HttpResponseBuilder};

pub use dashboard::OnceLink;
#[cfg(feature = "oidc")]
pub use identity_provider::IdentityProvider;
pub use openapi::tasks_schema;
pub use server::{ServeError, ServeOptions, ServerHandle, listen, serve};

/// The answer to whoever put something in its place: whether it is new there, and where that is.
fn put_answer(new: bool, location: String) -> HttpResponseBuilder {
    if !new {
        return HttpResponse::Ok();
    }
    let mut created = HttpResponse::Created();
    created.insert_header((LOCATION, location));
    created
}
