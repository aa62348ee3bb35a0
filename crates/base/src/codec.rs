//! Binary encoding of commands, event bodies and snapshot parts: a version byte, then bincode.
//!
//! This is the only module of the crate that uses bincode. Decoding allocates only for bytes that the input has, so
//! stored data needs no limit that its writer does not enforce.
//!
//! **Evolving the formats.** A value is written in the oldest version that can represent it, so older
//! releases can read anything that uses no newer feature, and two releases write the same bytes for the same
//! value. A new field goes at the end of its struct with `#[serde(with = "Since::<N>")]` and has its default
//! when read from an older version. A new variant goes at the end of its enum and has a field `since:
//! Since<N>`. `N` is the new [`VERSION`], which is raised once per release. Nothing else about an encoded
//! type may ever change.
//!
//! **Evolving the rules.** Commands are decided again whenever a node starts, and concurrently by nodes of
//! other releases, and all must produce the same records. A rule that decides differently from the previous
//! release must therefore check a new `Capability` of the domain, and keep the old
//! behaviour without it. Values that only the proposer computes may change freely.
//!
//! A node that encounters a version that it cannot read stops with an error. Rejecting the command instead would
//! make it diverge from the nodes that understand it.

mod decoder;
mod since;

use std::io::{self, Read, Write};

use bincode::config::standard;
use bincode::enc::write::Writer;
use bincode::error::EncodeError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::decoder::{Decoder, Input};
pub use self::since::Since;
pub use self::since::require_version;

/// The newest version that this program reads and writes.
pub const VERSION: u8 = 26;
/// The newest version of the last release. Clusters upgrade from it, so tests also cover its rules.
pub const LAST_RELEASED: u8 = 25;
/// The oldest version that this program reads: that of the first release.
pub const OLDEST: u8 = 9;

/// Initial buffer capacity. Most events and rows fit without reallocation.
const INITIAL_CAPACITY_BYTES: usize = 192;

/// The limit for decoding a value whose size no writer checks.
pub const UNLIMITED: usize = usize::MAX;

/// Why bytes could not be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The input is empty.
    #[error("the {what} is empty")]
    Empty {
        /// The kind of value being decoded.
        what: &'static str,
    },
    /// Written by a program of a newer version, or by one from before the first release.
    #[error("the {what} has format version {found}; this program reads versions {OLDEST} to {VERSION}")]
    UnknownVersion {
        /// The kind of value being decoded.
        what: &'static str,
        /// The version found.
        found: u8,
    },
    /// Longer than anything that this program writes.
    #[error("the {what} has {found} bytes; at most {limit} are allowed")]
    TooLong {
        /// The kind of value being decoded.
        what: &'static str,
        /// Its length in bytes.
        found: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The bytes are malformed.
    #[error("the {what} cannot be read: {detail}")]
    Malformed {
        /// The kind of value being decoded.
        what: &'static str,
        /// The decoder's error.
        detail: String,
    },
}

/// Returns the version byte and the encoding of `value`, in the oldest version that can hold it.
#[must_use]
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_since(OLDEST, value)
}

/// As [`encode`], in no older version than `oldest`.
#[must_use]
pub fn encode_since<T: Serialize>(oldest: u8, value: &T) -> Vec<u8> {
    let mut version = oldest;
    loop {
        let mut bytes = Vec::with_capacity(INITIAL_CAPACITY_BYTES);
        bytes.push(version);
        match since::with_version(version, || write(value, &mut bytes)) {
            Some(newer) if newer > version => version = newer,
            _ => return bytes,
        }
    }
}

/// Appends the encoding of `value` in one version, without a version byte, to `bytes`.
///
/// The caller must ensure that the version can represent the value; [`encode`] determines that itself.
pub fn encode_into<T: Serialize>(version: u8, value: &T, bytes: &mut Vec<u8>) {
    let missing = since::with_version(version, || write(value, bytes));
    debug_assert_eq!(missing, None, "version {version} cannot hold this value");
}

/// Writes the version byte and the encoding of `value` in a version that can represent it, without holding the bytes.
pub fn encode_to<T: Serialize>(version: u8, value: &T, stream: &mut dyn Write) -> io::Result<()> {
    stream.write_all(&[version])?;
    let write = || bincode::serde::encode_into_writer(value, Output::Stream(stream), standard());
    since::with_version(version, write).map_err(into_io_error)
}

fn into_io_error(error: EncodeError) -> io::Error {
    match error {
        EncodeError::Io { inner, .. } => inner,
        other => io::Error::other(other),
    }
}

fn write<T: Serialize>(value: &T, bytes: &mut Vec<u8>) {
    let written = bincode::serde::encode_into_writer(value, Output::Memory(bytes), standard());
    debug_assert!(written.is_ok(), "serializing these types to memory cannot fail");
}

/// One type for both destinations, because `Serialize` is compiled again for each type of writer.
enum Output<'a> {
    Memory(&'a mut Vec<u8>),
    Stream(&'a mut dyn Write),
}

impl Writer for Output<'_> {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        match self {
            Self::Memory(all) => {
                all.extend_from_slice(bytes);
                Ok(())
            }
            Self::Stream(stream) => {
                stream.write_all(bytes).map_err(|inner| EncodeError::Io { inner, index: 0 })
            }
        }
    }
}

/// Decodes the output of [`encode`] from this or an older release. Rejects more than `LIMIT` bytes, and
/// trailing bytes.
///
/// # Errors
/// [`CodecError`], which names `what`.
pub fn decode<T: DeserializeOwned, const LIMIT: usize>(
    what: &'static str,
    bytes: &[u8],
) -> Result<T, CodecError> {
    let (&version, body) = bytes.split_first().ok_or(CodecError::Empty { what })?;
    decode_body::<T, LIMIT>(what, version, body)
}

/// Decodes the output of [`encode_into`].
///
/// # Errors
/// [`CodecError`], which names `what`.
pub fn decode_body<T: DeserializeOwned, const LIMIT: usize>(
    what: &'static str,
    version: u8,
    body: &[u8],
) -> Result<T, CodecError> {
    check_version(what, version)?;
    if body.len() > LIMIT {
        return Err(CodecError::TooLong { what, found: body.len(), limit: LIMIT });
    }
    read(what, version, Input::Slice(body))
}

/// As [`decode`], from a stream of any length. An error of the stream counts as its end.
pub fn decode_from<T: DeserializeOwned>(what: &'static str, stream: &mut dyn Read) -> Result<T, CodecError> {
    let mut version = [0];
    if stream.read_exact(&mut version).is_err() {
        return Err(CodecError::Empty { what });
    }
    check_version(what, version[0])?;
    read(what, version[0], Input::Stream(stream))
}

fn check_version(what: &'static str, found: u8) -> Result<(), CodecError> {
    if (OLDEST..=VERSION).contains(&found) { Ok(()) } else { Err(CodecError::UnknownVersion { what, found }) }
}

fn read<T: DeserializeOwned>(what: &'static str, version: u8, input: Input<'_>) -> Result<T, CodecError> {
    let mut decoder = Decoder::new(input);
    let detail = match since::with_version(version, || T::deserialize(&mut decoder)) {
        Ok(value) if decoder.is_at_end() => return Ok(value),
        Ok(_) => "trailing bytes".into(),
        Err(error) => error.to_string(),
    };
    Err(CodecError::Malformed { what, detail })
}

/// Decodes the leading fields of a value written by [`encode`], borrowing strings from the input.
///
/// # Errors
/// [`CodecError`], which names `what`.
pub fn decode_prefix<'b, T: Deserialize<'b>>(what: &'static str, bytes: &'b [u8]) -> Result<T, CodecError> {
    let (&version, body) = bytes.split_first().ok_or(CodecError::Empty { what })?;
    check_version(what, version)?;
    let read = since::with_version(version, || bincode::serde::borrow_decode_from_slice(body, standard()));
    read.map(|(value, _)| value).map_err(|error| CodecError::Malformed { what, detail: error.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_version_is_refused_by_name() {
        for found in [OLDEST - 1, VERSION + 1] {
            let error = decode::<u32, 16>("command", &[found, 1]).expect_err("an unknown version");
            let expected = format!(
                "the command has format version {found}; this program reads versions {OLDEST} to {VERSION}"
            );
            assert_eq!(error.to_string(), expected);
        }
    }

    #[test]
    fn a_hostile_length_is_refused_before_it_is_allocated() {
        let hostile = [VERSION, 253, 0, 0, 0, 0, 0, 0, 0, 16];
        assert!(matches!(decode::<Vec<u8>, 1024>("command", &hostile), Err(CodecError::Malformed { .. })));
        assert!(matches!(decode::<String, 1024>("command", &hostile), Err(CodecError::Malformed { .. })));
        assert!(matches!(
            decode_from::<String>("part", &mut &hostile[..]),
            Err(CodecError::Malformed { .. })
        ));
    }

    #[test]
    fn bytes_after_the_end_are_refused() {
        let mut bytes = encode(&7_u32);
        bytes.push(0);
        assert!(decode::<u32, 64>("command", &bytes).is_err());
    }
}
