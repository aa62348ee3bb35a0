//! What every command needs: the common options, a client for the API, failures with their exit status, and output
//! for terminals and scripts. The CLI, the agent and the benchmarks build on it.
//!
//! Invariant: text that other users wrote reaches a terminal only through `terminal`. Does not contain: commands.
//!
//! Programs should use the HTTP API or an SDK rather than this crate.

#[doc(hidden)]
pub mod availability;
#[doc(hidden)]
pub mod client;
#[doc(hidden)]
pub mod colour;
#[doc(hidden)]
pub mod connection;
#[doc(hidden)]
pub mod contexts;
#[doc(hidden)]
pub mod discovery;
#[doc(hidden)]
pub mod event_stream;
#[doc(hidden)]
pub mod failure;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod fixtures;
#[doc(hidden)]
pub mod format;
#[doc(hidden)]
pub mod members;
#[doc(hidden)]
pub mod problem;
#[doc(hidden)]
pub mod progress;
#[doc(hidden)]
pub mod response;
#[doc(hidden)]
pub mod screen;
#[doc(hidden)]
pub mod selection;
#[doc(hidden)]
pub mod system;
#[doc(hidden)]
pub mod table;
#[doc(hidden)]
pub mod terminal;
#[doc(hidden)]
pub mod zone;

use std::pin::Pin;

use clap::ValueEnum;

use self::client::Client;
use self::connection::ConnectionOptions;
use self::failure::Failure;

/// Runs a command's `work` with a client for the selected node.
#[doc(hidden)]
pub fn with_node<T>(
    options: &ConnectionOptions,
    work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let work = async { work(Client::selected(options)?.with_status_checks().with_subcodes()).await };
    // Boxed, so that `block_on` is compiled once instead of for each command.
    runtime()?.block_on(Box::pin(work) as Pin<Box<dyn Future<Output = Result<T, Failure>> + '_>>)
}

/// Like [`with_node`], but errors keep their released `code` and lose their subcode.
#[doc(hidden)]
pub fn with_client<T>(
    options: &ConnectionOptions,
    work: impl AsyncFnOnce(Client) -> Result<T, Failure>,
) -> Result<T, Failure> {
    runtime()?.block_on(async { work(Client::selected(options)?.with_status_checks()).await })
}

/// One thread is enough for a client.
#[doc(hidden)]
pub fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::stopped(format!("cannot start: {error}")))
}

/// A value's name on the command line and in the API.
#[doc(hidden)]
pub fn value_name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}
