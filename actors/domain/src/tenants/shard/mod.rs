//! Moving a tenant between clusters, which are then called shards.
//!
//! The source copies the tenant's hash chain to the target while it keeps working. It then freezes the tenant's
//! state and records the handover with a digest of that state. The target receives the rest of the hash chain and
//! the state, verifies both, and records the takeover. An import is the target's half of this, fed from a file.
//!
//! Invariants: the target takes over only with the source's handover record, and the source takes a tenant back only
//! after the target has recorded a refusal, so a tenant is never active twice. Each move has its own epoch, and steps
//! of other epochs are rejected. Repeating a step changes nothing.

mod event;
mod parts;
mod request;
mod residency;

use std::sync::Arc;

pub use self::event::{ShardEvent, ShardFact};
pub use self::parts::decompress_part;
pub(crate) use self::parts::{StateReader, StateWriter};
pub use self::request::{CopiedRecord, Manifest, RelayedEnd, ShardRejection, ShardRequest, ShardStep};
pub use self::residency::{
    Arrival, ArrivalStatus, DepartedAttempt, Departure, Location, MoveFailure, Place, Residency,
};
use escapement_base::identifier::TenantId;
use escapement_base::timestamp::Timestamp;

/// The size of one part of a tenant's state, and of one batch of records unless a single record is larger.
pub const PART_BYTES: usize = 384 * 1024;
/// A command of a move, which must hold the largest record.
pub const COMMAND_BYTES_MAX: usize = 768 * 1024;
/// Records in one command.
pub const RECORDS_PER_COMMAND_MAX: usize = 4_096;
/// Tasks that one command resumes after an import.
pub(crate) const RESUMES_PER_COMMAND_MAX: usize = 4_096;
/// The reason of the pauses that an import starts.
pub(crate) const IMPORT_PAUSE_REASON: &str = "the tenant was imported";

/// The work of an imported task that the original may have done since the export.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImportedWork {
    /// The first occurrence that was due at the import.
    pub first_occurrence: Option<Timestamp>,
    /// The number of its timers that were due.
    pub timers: usize,
    /// The number of its open executions and steps.
    pub executions: usize,
}

const COPY_PREFIX: &str = "$copy:";

/// The name of a hash chain whose tenant is not active under it: one that is arriving, or that a move left behind.
#[must_use]
pub fn copy_name(number: TenantId, tenant: &str) -> Arc<str> {
    format!("{COPY_PREFIX}{}:{tenant}", number.0).into()
}

/// The tenant in a [`copy_name`]. No client may carry such a name.
#[must_use]
pub fn original_of(name: &str) -> Option<&str> {
    Some(name.strip_prefix(COPY_PREFIX)?.split_once(':')?.1)
}
