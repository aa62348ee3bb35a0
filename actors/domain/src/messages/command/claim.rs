//! A claim on one execution that an external worker has already started.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::Span;
use serde::{Deserialize, Serialize};

/// The worker and its lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecutionClaim {
    /// The execution, which is in a queue for external workers.
    pub execution: ExecutionId,
    /// The worker's self-reported name.
    pub worker: Arc<str>,
    /// The lease duration.
    pub lease: Span,
    /// The format version that added this type.
    pub since: Since<11>,
}
