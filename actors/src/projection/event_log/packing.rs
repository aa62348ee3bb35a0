//! How a block lies in a segment: its headers with digests of the bodies, and its bodies, each a [part](super::super::parts)
//! of its own.
//!
//! So the chain can be proved without the bodies. The hashes of the records follow from the one before the
//! block; of each only the beginning is kept, by which a record that was changed is named.

use escapement_domain::limits::EVENT_BYTES_MAX;
use escapement_domain::record::{Hash, digest_of, link_encoded, version_of};

use super::super::block::{self, BLOCK_BYTES_MAX, Frame};
use super::super::parts;

/// A block that is no sequence of whole records, as it is.
const VERBATIM: u8 = 0;
/// A block in two parts.
const PARTED: u8 = 1;
/// Bytes of a record's hash that are kept.
const KEPT: usize = 4;
/// Bytes before each header: two lengths and a version.
const BEFORE_HEADER: usize = 9;
/// Bytes of one part in clear: a record that has a block to itself, and its header.
const PART_BYTES_MAX: usize = 2 * EVENT_BYTES_MAX;

const _: () = assert!(BLOCK_BYTES_MAX <= EVENT_BYTES_MAX, "a part holds the longest record, and so a block");

/// Returns a block as it lies in a segment.
pub(super) fn pack(block: &[u8]) -> Vec<u8> {
    parted(block).unwrap_or_else(|| verbatim(block))
}

/// As [`pack`], for a block that another program stored: it comes back as it was, whatever is wrong with it.
pub(super) fn pack_found(block: &[u8]) -> Vec<u8> {
    let packed = parted(block).filter(|packed| unpack(packed).is_ok_and(|unpacked| unpacked == block));
    packed.unwrap_or_else(|| verbatim(block))
}

fn verbatim(block: &[u8]) -> Vec<u8> {
    let mut bytes = vec![VERBATIM];
    parts::put(block, &mut bytes);
    bytes
}

fn parted(block: &[u8]) -> Option<Vec<u8>> {
    let (previous, frames) = block::open(block).ok()?;
    let (mut count, mut header_bytes, mut body_bytes) = (0, 0, 0);
    for frame in frames.clone() {
        let Frame { header, body, .. } = frame?;
        (count, header_bytes, body_bytes) = (count + 1, header_bytes + header.len(), body_bytes + body.len());
    }
    let mut headers = Vec::with_capacity(count * BEFORE_HEADER + header_bytes);
    let mut digests = Vec::with_capacity(count * (size_of::<Hash>() + KEPT));
    let mut bodies = Vec::with_capacity(body_bytes);
    for frame in frames {
        let Frame { header, body, hash } = frame?;
        for length in [header.len(), body.len()] {
            headers.extend_from_slice(&u32::try_from(length).ok()?.to_be_bytes());
        }
        // The version in which the record was written: its hash depends on it.
        headers.push(version_of(body));
        headers.extend_from_slice(header);
        digests.extend_from_slice(&digest_of(body).0);
        digests.extend_from_slice(&hash.0[..KEPT]);
        bodies.extend_from_slice(body);
    }
    let (count, mut bytes) = (u32::try_from(count).ok()?, Vec::with_capacity(block.len()));
    bytes.push(PARTED);
    let proof = [&previous.0[..], &count.to_be_bytes(), &digests, &headers].concat();
    parts::put(&proof, &mut bytes);
    parts::put(&bodies, &mut bytes);
    Some(bytes)
}

/// Returns the block that was packed.
///
/// # Errors
/// Why it cannot be read, in words.
pub(super) fn unpack(packed: &[u8]) -> Result<Vec<u8>, String> {
    let (form, mut rest) = packed.split_first().ok_or("the block is empty")?;
    match *form {
        VERBATIM => parts::take(&mut rest, usize::MAX),
        PARTED => {
            let proof = parts::take(&mut rest, PART_BYTES_MAX)?;
            let bodies = parts::take(&mut rest, PART_BYTES_MAX)?;
            joined(&proof, &bodies).ok_or_else(|| "the block is cut off".into())
        }
        other => Err(format!("the block is packed in form {other}, which this program does not know")),
    }
}

fn joined(proof: &[u8], mut bodies: &[u8]) -> Option<Vec<u8>> {
    let (previous, rest) = proof.split_first_chunk::<32>()?;
    let (count, rest) = rest.split_first_chunk::<4>()?;
    let digests = (u32::from_be_bytes(*count) as usize).checked_mul(32 + KEPT)?;
    let (digests, mut headers) = rest.split_at_checked(digests)?;
    let mut previous = Hash(*previous);
    let mut block = block::begin(previous);
    for digest in digests.chunks_exact(32 + KEPT) {
        let (digest, kept) = digest.split_first_chunk::<32>()?;
        let header_bytes = take(&mut headers, 4)?.first_chunk().map(|length| u32::from_be_bytes(*length))?;
        let body_bytes = take(&mut headers, 4)?.first_chunk().map(|length| u32::from_be_bytes(*length))?;
        let version = *take(&mut headers, 1)?.first()?;
        let header = take(&mut headers, header_bytes as usize)?;
        let body = take(&mut bodies, body_bytes as usize)?;
        previous = link_encoded(version, header, Hash(*digest), previous);
        let mut hash = previous;
        // Where it differs the record was changed, and whoever verifies it finds that its hash does not fit.
        hash.0[..KEPT].copy_from_slice(kept);
        Frame { header, body, hash }.put(&mut block);
    }
    (headers.is_empty() && bodies.is_empty()).then_some(block)
}

fn take<'a>(bytes: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, rest) = bytes.split_at_checked(count)?;
    *bytes = rest;
    Some(taken)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_block_comes_back_as_it_was() {
        for strange in [&b""[..], b"\x01", b"nonsense", &[1; 40]] {
            assert_eq!(unpack(&pack(strange)).as_deref(), Ok(strange));
            assert_eq!(unpack(&pack_found(strange)).as_deref(), Ok(strange));
        }
        assert!(unpack(b"\x07").expect_err("unknown").contains("form 7"));
    }
}
