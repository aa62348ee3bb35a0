//! Storage formats and errors shared by the event log, the output store and the read models.
//!
//! Does not contain: anything specific to the contents of one of them, except the layout of their keys.

pub(crate) mod damage;
pub(crate) mod failure;
pub(crate) mod frames;
pub(crate) mod keys;
pub(crate) mod parts;

pub use damage::{DamageList, DamagedFile, DamagedPart};
pub use failure::{Failure, HashChainError, HashChainErrorKind};

/// The decoding limit for a stored value whose writer has none. Its bytes are in memory and have passed their
/// checksum, so a limit could only make intact data unreadable.
pub(crate) const ANY_SIZE: usize = usize::MAX;
