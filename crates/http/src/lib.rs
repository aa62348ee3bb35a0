//! The HTTP server: it accepts connections, and serves [the API](escapement_api) and the dashboard.
//!
//! Does not contain: handlers or middleware. The tests of both are here, because they need the whole application.

mod application;
mod connection;
mod control;
mod http2;
pub(crate) mod server;
#[cfg(test)]
mod tests;

pub use control::ServerControl;
#[cfg(feature = "oidc")]
pub use escapement_api::IdentityProvider;
pub use escapement_api::problem::Problem;
pub use escapement_api::{HttpShardLink, OnceLink, tasks_schema};
pub use server::{ServeError, ServeOptions, ServerHandle, listen, serve};
