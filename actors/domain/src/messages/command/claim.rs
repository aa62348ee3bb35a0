//! A claim on one execution that an external worker has already started.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::identifier::ExecutionId;
use crate::base::timestamp::Span;
use crate::encoding::codec::Since;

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
