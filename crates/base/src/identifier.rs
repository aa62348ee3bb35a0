//! Identifiers of tasks, executions, commands, tenants and nodes.
//!
//! Every identifier is a plain value. The caller supplies the time and entropy for a new one.
//!
//! Does not contain: random or clock-based constructors.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::timestamp::Timestamp;

macro_rules! uuid_identifier {
    ($(#[$documentation:meta])* $name:ident) => {
        $(#[$documentation])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub u128);

        impl $name {
            /// Makes a UUIDv7 (RFC 9562) of an instant in milliseconds since the epoch and 74 bits of
            /// entropy.
            #[must_use]
            pub fn from_parts(unix_millis: u64, entropy: u128) -> Self {
                let mut random = [0_u8; 10];
                random.copy_from_slice(&entropy.to_be_bytes()[..10]);
                Self(
                    uuid::Builder::from_unix_timestamp_millis(unix_millis, &random)
                        .into_uuid()
                        .as_u128(),
                )
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                Uuid::from_u128(self.0).hyphenated().fmt(formatter)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, formatter)
            }
        }

        impl FromStr for $name {
            type Err = uuid::Error;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                Uuid::parse_str(text).map(|uuid| Self(uuid.as_u128()))
            }
        }
    };
}

uuid_identifier! {
    /// Identifies a task across every version of its definition.
    TaskId
}
uuid_identifier! {
    /// Identifies one execution: one occurrence of a task with all of its attempts.
    ExecutionId
}
uuid_identifier! {
    /// Identifies one command of one client, so that a repeated command returns its first outcome.
    CommandId
}
uuid_identifier! {
    /// Identifies one start of one worker process; never used again after it is lost.
    Incarnation
}

const UUID_VERSION_BITS: u128 = 0xf << 76;
const STEP_UUID_VERSION: u128 = 8 << 76;

impl CommandId {
    /// When a node received its request, by the clock of that node.
    pub fn received_at(self) -> Timestamp {
        Timestamp(i64::try_from(self.0 >> 80).unwrap_or(i64::MAX))
    }
}

impl Incarnation {
    /// When it began, by the clock of its node.
    #[must_use]
    pub fn began_at(self) -> Timestamp {
        Timestamp(i64::try_from(self.0 >> 80).unwrap_or(i64::MAX))
    }
}

impl ExecutionId {
    /// The same ID with the version of UUID that marks the execution of a step.
    #[must_use]
    pub const fn for_step(self) -> Self {
        Self(self.0 & !UUID_VERSION_BITS | STEP_UUID_VERSION)
    }

    /// The scheduled time from which it was derived.
    #[must_use]
    pub fn scheduled_at(self) -> Timestamp {
        Timestamp(i64::try_from(self.0 >> 80).unwrap_or(i64::MAX))
    }

    /// Whether it identifies a step of a workflow. Those IDs are UUIDs of version 8, so that any event of an
    /// execution shows whether it concerns the task as a whole.
    #[must_use]
    pub fn is_step(self) -> bool {
        self.0 & UUID_VERSION_BITS == STEP_UUID_VERSION
    }
}

/// Identifies a node of the cluster and its disk; never reused for another disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

/// Identifies a Raft group. There is one today; every key and frame carries it so that tenants can be spread
/// over many.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct GroupId(pub u32);

/// The number under which the replicated state keeps a tenant; 0 is the cluster itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TenantId(pub u32);

impl TenantId {
    /// The tenant to which the cluster's own events belong.
    pub const CLUSTER: Self = Self(0);
}
