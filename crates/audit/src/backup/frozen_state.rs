//! The replicated state in the form that Raft snapshots store. A node and a restore both write it.

use std::io::{self, Write};

use escapement_domain::state::snapshot::Snapshot;
use escapement_raft::Frozen;

/// A snapshot of the state at one index, in the form that Raft stores.
pub struct FrozenState {
    /// The index.
    pub index: u64,
    /// The state.
    pub snapshot: Snapshot,
}

impl Frozen for FrozenState {
    fn write_to(&self, to: &mut dyn Write) -> io::Result<()> {
        to.write_all(&self.index.to_be_bytes())?;
        self.snapshot.write_to(to)
    }
}
