//! The parts of a snapshot: each is a length and a validated encoding.
//!
//! From format 24, a long value continues over several parts, so neither side holds its whole encoding. Earlier formats have
//! one part for each value.
//!
//! Invariant: a part of any length can be read.

use std::io::{self, BufReader, Read, Write};

use escapement_base::codec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::snapshot::SnapshotError;
use crate::encoding::capability::Capability;

/// The longest part of those formats.
pub(crate) const PART_BYTES: usize = 1024 * 1024;
/// The bit of a length which says that the value continues in the next part.
pub(crate) const CONTINUES: u64 = 1 << 63;

/// Writes values as parts.
pub(crate) struct PartWriter<'a> {
    pub(crate) stream: &'a mut dyn Write,
    format: u8,
    part_bytes: usize,
    part: Vec<u8>,
}

impl<'a> PartWriter<'a> {
    pub(crate) fn new(stream: &'a mut dyn Write, format: u8, part_bytes: usize) -> Self {
        Self { stream, format, part_bytes, part: Vec::new() }
    }

    pub(crate) fn put<T: Serialize>(&mut self, value: &T) -> io::Result<()> {
        if !Capability::BoundedSnapshots.is_in(self.format) {
            self.part = codec::encode(value);
        } else {
            codec::encode_to(self.format, value, self)?;
        }
        self.end_part(0)
    }

    fn end_part(&mut self, flag: u64) -> io::Result<()> {
        self.stream.write_all(&(self.part.len() as u64 | flag).to_be_bytes())?;
        self.stream.write_all(&self.part)?;
        self.part.clear();
        Ok(())
    }
}

impl Write for PartWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    fn write_all(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while self.part.len() + bytes.len() > self.part_bytes {
            let (fitting, rest) = bytes.split_at(self.part_bytes - self.part.len());
            self.part.extend_from_slice(fitting);
            self.end_part(CONTINUES)?;
            bytes = rest;
        }
        self.part.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads an optional part, which is written only if it is not empty.
pub(crate) fn read_part_if<T: DeserializeOwned + Default>(
    is_present: bool,
    what: &'static str,
    reader: &mut dyn Read,
) -> Result<T, SnapshotError> {
    if is_present { read_part(what, reader) } else { Ok(T::default()) }
}

pub(crate) fn read_part<T: DeserializeOwned>(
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
    continues: bool,
    /// Why the bytes ended early. The decoder would report that as malformed data.
    failure: Option<SnapshotError>,
}

impl<'a> PartReader<'a> {
    fn open(reader: &'a mut dyn Read) -> io::Result<Self> {
        let mut parts = Self { part: reader.take(0), length: 0, continues: false, failure: None };
        parts.begin_part()?;
        Ok(parts)
    }

    fn begin_part(&mut self) -> io::Result<()> {
        let mut prefix = [0_u8; 8];
        self.part.get_mut().read_exact(&mut prefix)?;
        let prefix = u64::from_be_bytes(prefix);
        self.length = prefix & !CONTINUES;
        self.continues = prefix & CONTINUES != 0;
        self.part.set_limit(self.length);
        Ok(())
    }

    /// All bytes, if they are few: a slice is decoded faster than a stream.
    fn read_short(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.continues || self.length > PART_BYTES as u64 {
            return Ok(None);
        }
        let mut bytes = vec![0; self.length as usize];
        self.part.read_exact(&mut bytes)?;
        Ok(Some(bytes))
    }

    fn read_some(&mut self, buffer: &mut [u8]) -> Result<usize, SnapshotError> {
        while self.continues && self.part.limit() == 0 {
            self.begin_part()?;
        }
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
    use crate::tasks::sealed::Sealed;

    #[test]
    fn a_part_beyond_the_limit_of_earlier_releases_is_read() {
        // The longest part that releases up to 0.3.0 could read.
        const SNAPSHOT_PART_BYTES_MAX: usize = 256 * 1024 * 1024;
        let items = vec![Sealed::in_clear(vec![7; PART_BYTES]); SNAPSHOT_PART_BYTES_MAX / PART_BYTES + 1];
        let mut bytes = Vec::new();
        PartWriter::new(&mut bytes, codec::OLDEST, PART_BYTES).put(&items).expect("memory");

        assert!(read_part::<Vec<Sealed>>("items", &mut &bytes[..]).expect("readable") == items);
        let truncated = read_part::<Vec<Sealed>>("items", &mut &bytes[..3 * PART_BYTES]);
        assert!(matches!(truncated, Err(SnapshotError::PartTooLong(_))));
    }
}
