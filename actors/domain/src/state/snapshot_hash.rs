//! The hash of a snapshot, computed while it is written, so that its bytes are never held in memory.

use std::io::{self, Write};

use ring::digest::{Context, SHA256};

use super::snapshot::Snapshot;
use crate::messages::record::Hash;

impl Snapshot {
    /// The hash of the state.
    #[must_use]
    pub fn state_hash(&self) -> Hash {
        struct Digesting(Context);
        impl Write for Digesting {
            fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
                self.0.update(bytes);
                Ok(bytes.len())
            }
            fn flush(&mut self) -> io::Result<()> {
                Ok(())
            }
        }
        let mut digesting = Digesting(Context::new(&SHA256));
        let written = self.write_to(&mut digesting);
        debug_assert!(written.is_ok(), "digesting cannot fail");
        Hash::finish(digesting.0)
    }
}
