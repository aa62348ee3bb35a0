//! Errors that keep a node from running, worded for its operator.

use std::io::ErrorKind;
use std::net::SocketAddr;

use escapement_http::ServeError;
use escapement_node::assembly::AssemblyError;
use escapement_raft::IdentityError;
use escapement_security::{KeyError, MintError, TlsError};
use escapement_store::{EncryptionError, OpenError};
use escapement_telemetry::LoggingError;

use super::port;
use crate::config::{ConfigError, EmailError, MasterKeyError, OidcError};

/// Why a node failed to start, or stopped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RunError {
    /// The configuration.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The token keys.
    #[error(transparent)]
    Keys(#[from] KeyError),
    /// The master key.
    #[error(transparent)]
    MasterKey(#[from] MasterKeyError),
    /// The password of the mail server.
    #[error(transparent)]
    Email(#[from] EmailError),
    /// The identity provider.
    #[error(transparent)]
    Oidc(#[from] OidcError),
    /// The certificates.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The administrator's token.
    #[error(transparent)]
    Token(#[from] MintError),
    /// Logging.
    #[error(transparent)]
    Logging(#[from] LoggingError),
    /// Traces.
    #[error("cannot export traces: {0}")]
    Traces(String),
    /// The data directory.
    #[error(transparent)]
    Directory(#[from] IdentityError),
    /// The keys of the data directory.
    #[error(transparent)]
    Encryption(#[from] EncryptionError),
    /// The read models.
    #[error(transparent)]
    Storage(#[from] OpenError),
    /// The node.
    #[error(transparent)]
    Assembly(#[from] AssemblyError),
    /// The HTTP API.
    #[error(transparent)]
    Http(#[from] ServeError),
    /// An address is already in use.
    #[error("{address} is already in use by {holder}")]
    Taken {
        /// The address.
        address: SocketAddr,
        /// The process that uses it.
        holder: String,
    },
    /// An address cannot be bound.
    #[error("cannot listen on {address}: {source}")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// The cause.
        source: std::io::Error,
    },
    /// The operating system.
    #[error("{what}: {source}")]
    System {
        /// The operation that failed.
        what: &'static str,
        /// The cause.
        source: std::io::Error,
    },
    /// The read models were damaged and moved aside. The next start rebuilds them.
    #[error("the read models were damaged; restart the node to rebuild them")]
    Damaged,
    /// The node can no longer be trusted.
    #[error("this node stopped after a fatal error: {0}")]
    Failed(String),
}

/// Adds the failed operation to a system error.
pub(super) fn system(what: &'static str) -> impl FnOnce(std::io::Error) -> RunError {
    move |source| RunError::System { what, source }
}

/// Converts a bind error, naming the process that holds the port.
pub(super) fn listen_error(address: SocketAddr) -> impl FnOnce(std::io::Error) -> RunError {
    move |source| match source.kind() {
        ErrorKind::AddrInUse => {
            let holder = port::holder(address.port()).unwrap_or_else(|| "a process of another user".into());
            RunError::Taken { address, holder }
        }
        _ => RunError::Listen { address, source },
    }
}
