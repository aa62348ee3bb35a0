//! The variants that stored enums have gained since release 0.3.0.
//!
//! A new variant breaks programs that match a released enum exhaustively. Each such enum therefore ends in one variant
//! `Extension`, whose type is here and takes all later additions.

use serde::{Deserialize, Serialize};

use crate::codec::Since;
use crate::memory::{MemoryEvent, MemoryPressure, MemoryRequest};

/// Later variants of [`Request`](crate::command::Request).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum RequestExtension {
    /// A request about memory limits.
    Memory(MemoryRequest, Since<24>),
}

/// Later variants of [`Event`](crate::event::Event).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum EventExtension {
    /// An event about memory limits.
    Memory(Box<MemoryEvent>, Since<24>),
}

impl EventExtension {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Memory(event, _) => event.name(),
        }
    }
}

/// Later variants of [`Rejection`](crate::response::Rejection).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum RejectionExtension {
    /// A memory limit is reached. The request may be repeated with the same idempotency key.
    #[error(
        "{0} of memory; new work is accepted again when other work has ended (`escapement quota memory`)"
    )]
    MemoryFull(MemoryPressure, Since<24>),
}

/// Later variants of [`SkipReason`](crate::event::SkipReason).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SkipReasonExtension {
    /// Its tenant, or the cluster, has reached its memory limit.
    MemoryFull(Since<24>),
}

/// Later variants of [`Kind`](crate::incident::Kind).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KindExtension {
    /// The tenant or the cluster is near its memory limit.
    Memory(Since<24>),
}
