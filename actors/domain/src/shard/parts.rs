//! The compressed parts in which a tenant's state travels.
//!
//! Invariant: neither the number of parts nor the state's digest depends on the compressor, so a leader with another
//! release can send the remaining parts.

use std::borrow::Cow;

use super::PART_BYTES;
use crate::task::sealed::Sealed;

/// Precedes an LZ4 block. A part without it is not compressed.
const MARKER: &[u8] = b"\xFFstate.lz4";
/// The bytes of the state in one part. Incompressible data grows by less than 1/128.
const CONTENT_BYTES: usize = PART_BYTES - PART_BYTES / 128;

pub(crate) fn compress_state(state: &[u8]) -> Vec<Sealed> {
    let compress = |content: &[u8]| Sealed::in_clear([MARKER, &lz4_flex::block::compress(content)].concat());
    state.chunks(CONTENT_BYTES).map(compress).collect()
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
    use crate::record::Hash;

    #[test]
    fn an_incompressible_state_fits_into_its_parts() {
        let state: Vec<u8> = (0..15_000_u32).flat_map(|number| Hash::of(&number.to_be_bytes()).0).collect();
        let parts = compress_state(&state);
        assert_eq!(parts.len(), 2);
        assert!(parts.iter().all(|part| part.open().unwrap().len() <= PART_BYTES));
        assert_eq!(parts.iter().map(decompress_part).collect::<Vec<_>>().concat(), state);
    }

    #[test]
    fn a_plain_part_is_read_and_an_oversized_one_is_not() {
        assert_eq!(*decompress_part(&Sealed::in_clear(vec![0, 1])), [0, 1]);
        let oversized = lz4_flex::block::compress(&vec![0; 2 * PART_BYTES]);
        assert!(decompress_part(&Sealed::in_clear([MARKER, &oversized].concat())).is_empty());
    }
}
