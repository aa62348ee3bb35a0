//! The parts of a snapshot: each is a length and a validated encoding.
//!
//! Invariant: a part of any length can be read.

use std::io::{self, BufReader, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::snapshot::SnapshotError;
use crate::codec;

/// A longer part is decoded while it is read.
const PART_BYTES: usize = 1024 * 1024;

pub(super) fn write_part<T: Serialize>(part: &T, writer: &mut dyn Write) -> io::Result<()> {
    let bytes = codec::encode(part);
    writer.write_all(&(bytes.len() as u64).to_be_bytes())?;
    writer.write_all(&bytes)
}

/// Reads an optional part, which is written only if it is not empty.
pub(super) fn read_part_if<T: DeserializeOwned + Default>(
    is_present: bool,
    what: &'static str,
    reader: &mut dyn Read,
) -> Result<T, SnapshotError> {
    if is_present { read_part(what, reader) } else { Ok(T::default()) }
}

pub(super) fn read_part<T: DeserializeOwned>(
    what: &'static str,
    reader: &mut dyn Read,
) -> Result<T, SnapshotError> {
    let mut parts = PartReader::open(reader)?;
    let decoded = match parts.read_short()? {
        Some(bytes) => codec::decode::<_, PART_BYTES>(what, &bytes),
        None => codec::decode_from(what, &mut BufReader::new(&mut parts)),
    };
    match parts.failure {
        Some(failure) => Err(failure),
        None => Ok(decoded?),
    }
}

/// Reads the bytes of one value.
struct PartReader<'a> {
    part: io::Take<&'a mut dyn Read>,
    length: u64,
    /// Why the bytes ended early. The decoder would report that as malformed data.
    failure: Option<SnapshotError>,
}

impl<'a> PartReader<'a> {
    fn open(reader: &'a mut dyn Read) -> io::Result<Self> {
        let mut parts = Self { part: reader.take(0), length: 0, failure: None };
        parts.begin_part()?;
        Ok(parts)
    }

    fn begin_part(&mut self) -> io::Result<()> {
        let mut prefix = [0_u8; 8];
        self.part.get_mut().read_exact(&mut prefix)?;
        self.length = u64::from_be_bytes(prefix);
        self.part.set_limit(self.length);
        Ok(())
    }

    /// All bytes, if they are few: a slice is decoded faster than a stream.
    fn read_short(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.length > PART_BYTES as u64 {
            return Ok(None);
        }
        let mut bytes = vec![0; self.length as usize];
        self.part.read_exact(&mut bytes)?;
        Ok(Some(bytes))
    }

    fn read_some(&mut self, buffer: &mut [u8]) -> Result<usize, SnapshotError> {
        match self.part.read(buffer)? {
            0 if self.part.limit() > 0 && !buffer.is_empty() => Err(SnapshotError::PartTooLong(self.length)),
            read => Ok(read),
        }
    }
}

impl Read for PartReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_some(buffer).or_else(|failure| {
            self.failure.get_or_insert(failure);
            Ok(0)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::SNAPSHOT_PART_BYTES_MAX;
    use crate::task::sealed::Sealed;

    #[test]
    fn a_part_beyond_the_limit_of_earlier_releases_is_read() {
        let items = vec![Sealed::in_clear(vec![7; PART_BYTES]); SNAPSHOT_PART_BYTES_MAX / PART_BYTES + 1];
        let mut bytes = Vec::new();
        write_part(&items, &mut bytes).expect("memory");

        assert!(read_part::<Vec<Sealed>>("items", &mut &bytes[..]).expect("readable") == items);
        let truncated = read_part::<Vec<Sealed>>("items", &mut &bytes[..3 * PART_BYTES]);
        assert!(matches!(truncated, Err(SnapshotError::PartTooLong(_))));
    }
}
