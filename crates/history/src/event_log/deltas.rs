//! Encodes the records of a block by their differences, which leaves less for the compression than it finds itself.
//!
//! A header is compared with the previous header, and the start of a body with that of the previous body of the same
//! event type. Two streams result. The *shapes* repeat and compress well: lengths, and one bit for each byte that
//! differs. The *literals* are those bytes, and the rest of long bodies. An identifier in hexadecimal, such as a
//! correlation id or an idempotency key, is first reduced to its 16 bytes.

use std::collections::BTreeMap;

/// Bytes at the start of a value that are compared. The rest is mostly user data, which the compression handles better.
const COMPARED_BYTES: usize = 160;
/// Bytes of an identifier.
const ID_BYTES: usize = 16;
/// The spellings of an identifier. A shape names one by its position here plus one, or has zero.
const SPELLINGS: [&[u8]; 2] = [b"xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx", b"xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"];
const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// The start of the previous value of each kind: `None` for headers, and the event type for bodies.
#[derive(Default)]
struct Previous(BTreeMap<Option<u8>, [u8; COMPARED_BYTES]>);

impl Previous {
    fn of(&mut self, kind: Option<u8>) -> &mut [u8; COMPARED_BYTES] {
        self.0.entry(kind).or_insert([0; COMPARED_BYTES])
    }
}

/// Writes the two streams.
#[derive(Default)]
pub(super) struct DeltaWriter {
    pub(super) shapes: Vec<u8>,
    pub(super) literals: Vec<u8>,
    previous: Previous,
    /// A buffer for the start of a value.
    start: Vec<u8>,
}

impl DeltaWriter {
    /// Adds a record; `None` if it is too long.
    pub(super) fn put(&mut self, header: &[u8], body: &[u8]) -> Option<()> {
        // The type follows the format version. Any other byte would only compress worse.
        let event_type = body.get(1).copied().unwrap_or(0);
        self.shapes.push(event_type);
        self.put_value(None, header)?;
        self.put_value(Some(event_type), body)
    }

    fn put_value(&mut self, kind: Option<u8>, value: &[u8]) -> Option<()> {
        let (start, rest) = value.split_at(value.len().min(COMPARED_BYTES));
        start.clone_into(&mut self.start);
        let id = reduce_id(&mut self.start).unwrap_or_default();
        self.shapes.extend_from_slice(&u32::try_from(rest.len()).ok()?.to_be_bytes());
        self.shapes.extend_from_slice(&[self.start.len() as u8, id[0], id[1]]);

        let previous = &mut self.previous.of(kind)[..self.start.len()];
        for (new, old) in self.start.chunks(8).zip(previous.chunks(8)) {
            let mut mask = 0;
            if new != old {
                for bit in 0..new.len() {
                    if new[bit] != old[bit] {
                        mask |= 1 << bit;
                        self.literals.push(new[bit]);
                    }
                }
            }
            self.shapes.push(mask);
        }
        previous.copy_from_slice(&self.start);
        self.literals.extend_from_slice(rest);
        Some(())
    }
}

/// Replaces the first identifier by its bytes, and returns its spelling and position.
fn reduce_id(bytes: &mut Vec<u8>) -> Option<[u8; 2]> {
    let mut at = 0;
    loop {
        // No identifier spans a foreign byte, so searching backwards skips most of the input.
        let window = bytes.get(at..at + 2 * ID_BYTES)?;
        if let Some(foreign) =
            window.iter().rposition(|byte| !matches!(byte, b'0'..=b'9' | b'a'..=b'f' | b'-'))
        {
            at += foreign + 1;
            continue;
        }
        for (number, spelling) in (1..).zip(SPELLINGS) {
            if let Some(id) = parse_id(&bytes[at..], spelling) {
                bytes[at..at + ID_BYTES].copy_from_slice(&id.to_be_bytes());
                bytes.drain(at + ID_BYTES..at + spelling.len());
                return Some([number, at as u8]);
            }
        }
        at += 1;
    }
}

fn parse_id(text: &[u8], spelling: &[u8]) -> Option<u128> {
    let mut id = 0;
    for (byte, expected) in text.get(..spelling.len())?.iter().zip(spelling) {
        match (expected, byte) {
            (b'-', b'-') => {}
            (b'x', b'0'..=b'9') => id = (id << 4) | u128::from(byte - b'0'),
            (b'x', b'a'..=b'f') => id = (id << 4) | u128::from(byte - b'a' + 10),
            _ => return None,
        }
    }
    Some(id)
}

fn write_id(mut id: u128, spelling: &[u8], text: &mut Vec<u8>) {
    for expected in spelling {
        if *expected == b'-' {
            text.push(b'-');
        } else {
            id = id.rotate_left(4);
            text.push(DIGITS[id as usize & 0xf]);
        }
    }
}

/// Reads the two streams.
pub(super) struct DeltaReader<'a> {
    shapes: &'a [u8],
    literals: &'a [u8],
    previous: Previous,
}

impl<'a> DeltaReader<'a> {
    pub(super) fn new(shapes: &'a [u8], literals: &'a [u8]) -> Self {
        Self { shapes, literals, previous: Previous::default() }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.shapes.is_empty() && self.literals.is_empty()
    }

    /// Reads the next record into two buffers; `None` if it is malformed.
    pub(super) fn take(&mut self, header: &mut Vec<u8>, body: &mut Vec<u8>) -> Option<()> {
        let event_type = *self.shapes.split_off_first()?;
        self.take_value(None, header)?;
        self.take_value(Some(event_type), body)
    }

    /// As [`Self::take`], for a reader that needs no header of the block.
    pub(super) fn take_body(&mut self, body: &mut Vec<u8>) -> Option<()> {
        let (&[event_type, ref rest_bytes @ .., start_bytes, _, _], mut shapes) =
            self.shapes.split_first_chunk::<8>()?;
        let masks = shapes.split_off(..usize::from(start_bytes).div_ceil(8))?;
        let changed_bytes: u32 = masks.iter().map(|mask| mask.count_ones()).sum();
        self.shapes = shapes;
        self.literals.split_off(..changed_bytes as usize + u32::from_be_bytes(*rest_bytes) as usize)?;

        self.take_value(Some(event_type), body)
    }

    fn take_value(&mut self, kind: Option<u8>, value: &mut Vec<u8>) -> Option<()> {
        let (&[ref rest_bytes @ .., start_bytes, spelling, id_at], shapes) =
            self.shapes.split_first_chunk::<7>()?;
        self.shapes = shapes;

        let start = self.previous.of(kind).get_mut(..usize::from(start_bytes))?;
        for bytes in start.chunks_mut(8) {
            let mut mask = *self.shapes.split_off_first()?;
            while mask != 0 {
                *bytes.get_mut(mask.trailing_zeros() as usize)? = *self.literals.split_off_first()?;
                mask &= mask - 1;
            }
        }

        value.clear();
        let mut start = &*start;
        if let Some(spelling) = usize::from(spelling).checked_sub(1) {
            value.extend_from_slice(start.split_off(..usize::from(id_at))?);
            let id = start.split_off(..ID_BYTES)?.try_into().ok()?;
            write_id(u128::from_be_bytes(id), SPELLINGS.get(spelling)?, value);
        }
        value.extend_from_slice(start);
        value.extend_from_slice(self.literals.split_off(..u32::from_be_bytes(*rest_bytes) as usize)?);
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: [&str; 5] = [
        "25c6754b7d65200cd846ae534b2597f6",
        "dd66081c-9ecc-4294-945f-d74f4ea77bfd",
        "dd66081c-9ecc-4294-945f-d74f4ea77bFD",
        "-0000000000000000000000000000000000",
        "",
    ];

    #[test]
    fn records_round_trip_wherever_an_identifier_is() {
        let padded = |padding| IDS.map(|id| [&vec![padding as u8; padding], id.as_bytes()].concat());
        let values: Vec<_> = (0..COMPARED_BYTES + 2).flat_map(padded).collect();
        let mut writer = DeltaWriter::default();
        values.windows(2).for_each(|pair| writer.put(&pair[0], &pair[1]).expect("short"));

        let mut reader = DeltaReader::new(&writer.shapes, &writer.literals);
        let [mut header, mut body] = [Vec::new(), Vec::new()];
        for pair in values.windows(2) {
            reader.take(&mut header, &mut body).expect("a record");
            assert_eq!((&header, &body), (&pair[0], &pair[1]));
        }
        assert!(reader.is_at_end());
    }

    #[test]
    fn identifiers_take_their_bytes_once_and_a_changed_shape_never_panics() {
        let mut writer = DeltaWriter::default();
        for _ in 0..2 {
            writer.put(IDS[0].as_bytes(), IDS[1].as_bytes()).expect("short");
        }
        assert_eq!(writer.literals.len(), 2 * ID_BYTES);

        for bit in 0..writer.shapes.len() * 8 {
            let mut shapes = writer.shapes.clone();
            shapes[bit / 8] ^= 1 << (bit % 8);
            let mut reader = DeltaReader::new(&shapes, &writer.literals);
            while reader.take(&mut Vec::new(), &mut Vec::new()).is_some() {}
        }
    }
}
