//! The compressed parts in which a tenant's state travels.
//!
//! Invariant: neither the number of parts nor the state's digest depends on the compressor, so a leader with another
//! release can send the remaining parts.

use std::borrow::Cow;
use std::io::{self, Cursor, Read, Write};

use ring::digest::{Context, SHA256};

use super::PART_BYTES;
use crate::messages::record::Hash;
use crate::tasks::sealed::Sealed;

/// Precedes an LZ4 block. A part without it is not compressed.
const MARKER: &[u8] = b"\xFFstate.lz4";
/// The bytes of the state in one part. Incompressible data grows by less than 1/128.
const CONTENT_BYTES: usize = PART_BYTES - PART_BYTES / 128;

/// Compresses and digests a state while it is written.
pub(crate) struct StateWriter {
    parts: Vec<Sealed>,
    content: Vec<u8>,
    digest: Context,
}

impl StateWriter {
    pub(crate) fn new() -> Self {
        Self { parts: Vec::new(), content: Vec::new(), digest: Context::new(&SHA256) }
    }

    pub(crate) fn finish(mut self) -> (Hash, Vec<Sealed>) {
        self.end_part();
        (Hash::finish(self.digest), self.parts)
    }

    fn end_part(&mut self) {
        self.digest.update(&self.content);
        self.parts.push(Sealed::in_clear([MARKER, &lz4_flex::block::compress(&self.content)].concat()));
        self.content.clear();
    }
}

impl Write for StateWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.content.len() == CONTENT_BYTES {
            self.end_part();
        }
        self.content.write(&bytes[..bytes.len().min(CONTENT_BYTES - self.content.len())])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Decompresses a state, one part at a time.
pub(crate) struct StateReader<'a> {
    parts: std::slice::Iter<'a, Sealed>,
    content: Cursor<Cow<'a, [u8]>>,
}

impl<'a> StateReader<'a> {
    pub(crate) fn new(parts: &'a [Sealed]) -> Self {
        Self { parts: parts.iter(), content: Cursor::default() }
    }

    pub(crate) fn digest(self) -> Hash {
        let mut digest = Context::new(&SHA256);
        self.parts.for_each(|part| digest.update(&decompress_part(part)));
        Hash::finish(digest)
    }
}

impl Read for StateReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.content.position() == self.content.get_ref().len() as u64 {
            let Some(part) = self.parts.next() else { break };
            self.content = Cursor::new(decompress_part(part));
        }
        self.content.read(buffer)
    }
}

/// The bytes of the state in a part. A damaged part has none, so the state does not match its digest.
#[must_use]
pub fn decompress_part(part: &Sealed) -> Cow<'_, [u8]> {
    let bytes = part.open().unwrap_or_default();
    match bytes.strip_prefix(MARKER) {
        Some(block) => lz4_flex::block::decompress(block, CONTENT_BYTES).unwrap_or_default().into(),
        None => bytes.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incompressible_state_fits_into_its_parts() {
        let state: Vec<u8> = (0..15_000_u32).flat_map(|number| Hash::of(&number.to_be_bytes()).0).collect();
        let mut writer = StateWriter::new();
        writer.write_all(&state).unwrap();
        let (digest, parts) = writer.finish();
        assert_eq!((digest, StateReader::new(&parts).digest()), (Hash::of(&state), digest));
        assert_eq!(parts.len(), 2);
        assert!(parts.iter().all(|part| part.open().unwrap().len() <= PART_BYTES));
        let mut read = Vec::new();
        StateReader::new(&parts).read_to_end(&mut read).unwrap();
        assert_eq!(read, state);
    }

    #[test]
    fn a_plain_part_is_read_and_an_oversized_one_is_not() {
        assert_eq!(*decompress_part(&Sealed::in_clear(vec![0, 1])), [0, 1]);
        let oversized = lz4_flex::block::compress(&vec![0; 2 * PART_BYTES]);
        assert!(decompress_part(&Sealed::in_clear([MARKER, &oversized].concat())).is_empty());
    }
}
