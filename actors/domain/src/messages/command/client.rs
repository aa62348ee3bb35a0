//! The external client that sent a command.

use std::sync::Arc;

use escapement_base::identifier::CommandId;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};

/// An authenticated client and one of its requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Client {
    /// The command: repeated under the same id, it returns its first outcome.
    pub command: CommandId,
    /// When the command was first issued. It is rejected if this is before the deduplication window.
    pub issued_at: Timestamp,
    /// The key that the client gave to the request, if any.
    pub idempotency: Option<Idempotency>,
    /// The client's tenant.
    pub tenant: Arc<str>,
    /// The authenticated subject.
    pub subject: Arc<str>,
    /// The correlation ID of everything that results from the command.
    pub correlation_id: Arc<str>,
}

/// A client's own key for a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idempotency {
    /// The key.
    pub key: Arc<str>,
    /// A digest of the request.
    pub digest: [u8; 32],
}
