//! The parts of a snapshot: each is a length and a validated encoding.

use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::snapshot::SnapshotError;
use crate::codec;
use crate::limits::SNAPSHOT_PART_BYTES_MAX;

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
    let mut length = [0_u8; 8];
    reader.read_exact(&mut length)?;
    let length = u64::from_be_bytes(length);
    if length > SNAPSHOT_PART_BYTES_MAX as u64 {
        return Err(SnapshotError::PartTooLong(length));
    }
    let mut bytes = Vec::new();
    reader.take(length).read_to_end(&mut bytes)?;
    Ok(codec::decode::<_, SNAPSHOT_PART_BYTES_MAX>(what, &bytes)?)
}
