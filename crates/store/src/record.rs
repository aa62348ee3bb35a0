//! The on-disk format of a value: a version byte, a CRC-32C over tree, key and value, then the value.
//!
//! The checksum covers the tree and key too, so a value under the wrong key is detected like a flipped bit.
//! An encrypted value has its own version byte and needs no checksum: it decrypts only unmodified and under
//! its own tree and key.

use std::{fmt, io};

use escapement_base::planted::Bug;
use escapement_history::ports::{Cipher, Tree};

/// The first byte of an unencrypted value.
const VERSION: u8 = 1;
/// The first byte of an encrypted value.
const ENCRYPTED: u8 = 2;
/// Bytes before the value: version and checksum.
const HEADER_BYTES: usize = 1 + 4;
/// An upper bound on the bytes that a header or encryption adds to a value.
pub(crate) const ADDED_BYTES: usize = 128;
/// How many bytes of a key an error shows.
const KEY_BYTES_SHOWN: usize = 64;

/// Why a record is invalid.
#[derive(Debug, thiserror::Error)]
#[error("record in tree `{tree}` under key {key} {fault}")]
pub struct RecordError {
    tree: &'static str,
    key: ShownKey,
    fault: RecordErrorKind,
}

#[derive(Debug, thiserror::Error)]
enum RecordErrorKind {
    #[error("is only {0} bytes long: shorter than its header")]
    Short(usize),
    #[error("has version {0}, which this program does not know")]
    Version(u8),
    #[error("does not match its checksum: the disk returned different data than was written")]
    Checksum,
    #[error("is encrypted, and there is no key")]
    NoKey,
    #[error("{0}")]
    Closed(io::Error),
}

/// Displays a key in hexadecimal, truncated if it is long.
#[derive(Debug)]
struct ShownKey(Vec<u8>);

impl fmt::Display for ShownKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("0x")?;
        for byte in self.0.iter().take(KEY_BYTES_SHOWN) {
            write!(formatter, "{byte:02x}")?;
        }
        if self.0.len() > KEY_BYTES_SHOWN { formatter.write_str("…") } else { Ok(()) }
    }
}

impl From<RecordError> for io::Error {
    fn from(error: RecordError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

fn checksum(tree: Tree, key: &[u8], value: &[u8]) -> u32 {
    let sum = crc32c::crc32c(tree.name().as_bytes());
    let sum = crc32c::crc32c_append(sum, key);
    crc32c::crc32c_append(sum, value)
}

fn header(tree: Tree, key: &[u8], value: &[u8]) -> [u8; HEADER_BYTES] {
    let mut header = [VERSION; HEADER_BYTES];
    header[1..].copy_from_slice(&checksum(tree, key, value).to_le_bytes());
    header
}

/// The encryption context of a value.
fn context(tree: Tree, key: &[u8]) -> Vec<u8> {
    [tree.name().as_bytes(), &[0], key].concat()
}

/// Encodes a value for the disk, encrypted if there is a cipher. Does not allocate if the value has spare
/// capacity for [`ADDED_BYTES`].
pub(crate) fn write_record(
    cipher: Option<&dyn Cipher>,
    tree: Tree,
    key: &[u8],
    mut value: Vec<u8>,
) -> io::Result<Vec<u8>> {
    let Some(cipher) = cipher.filter(|cipher| cipher.encrypts()) else {
        value.splice(..0, header(tree, key, &value));
        return Ok(value);
    };
    value.insert(0, ENCRYPTED);
    cipher.encrypt(None, &context(tree, key), &mut value, 1)?;
    Ok(value)
}

/// Decodes a stored value, encrypted or not.
pub(crate) fn read_record(
    cipher: Option<&dyn Cipher>,
    tree: Tree,
    key: &[u8],
    record: &[u8],
) -> Result<Vec<u8>, RecordError> {
    let Some((&ENCRYPTED, encrypted)) = record.split_first() else {
        return decode_plain_record(tree, key, record);
    };
    let invalid = |fault| RecordError { tree: tree.name(), key: ShownKey(key.to_vec()), fault };
    let cipher = cipher.ok_or_else(|| invalid(RecordErrorKind::NoKey))?;
    let mut value = encrypted.to_vec();
    cipher
        .decrypt(&context(tree, key), &mut value)
        .map_err(|error| invalid(RecordErrorKind::Closed(error)))?;
    Ok(value)
}

/// Encodes a value as a plaintext record.
#[must_use]
pub fn encode_plain_record(tree: Tree, key: &[u8], value: &[u8]) -> Vec<u8> {
    [&header(tree, key, value), value].concat()
}

/// Decodes a plaintext record.
///
/// # Errors
/// [`RecordError`] when it is too short, has an unknown version, or fails its checksum.
pub fn decode_plain_record(tree: Tree, key: &[u8], record: &[u8]) -> Result<Vec<u8>, RecordError> {
    let error = |kind| RecordError { tree: tree.name(), key: ShownKey(key.to_vec()), fault: kind };
    let Some((&[version, ref sum @ ..], value)) = record.split_first_chunk::<HEADER_BYTES>() else {
        return Err(error(RecordErrorKind::Short(record.len())));
    };
    let is_as_written = u32::from_le_bytes(*sum) == checksum(tree, key, value);
    match (version == VERSION, is_as_written || Bug::UncheckedChecksum.is_planted()) {
        (true, true) => Ok(value.to_vec()),
        // If only the version is wrong, that byte was corrupted. A later version must therefore compute its
        // checksum differently.
        (false, true) | (true, false) => Err(error(RecordErrorKind::Checksum)),
        (false, false) => Err(error(RecordErrorKind::Version(version))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use escapement_security::DataKeys;
    use escapement_security::testing::{Counting, vault};

    /// Flips one bit of a record and returns the decoding error.
    #[track_caller]
    fn check_flipped(byte: usize) -> String {
        let mut record = encode_plain_record(Tree::Executions, b"\x01\xff", b"value");
        record[byte] ^= 0x10;
        decode_plain_record(Tree::Executions, b"\x01\xff", &record).expect_err("a flipped bit").to_string()
    }

    #[test]
    fn a_record_round_trips() {
        let record = encode_plain_record(Tree::Executions, b"key", b"value");
        assert_eq!(decode_plain_record(Tree::Executions, b"key", &record).expect("intact"), b"value");
    }

    #[test]
    fn any_flipped_bit_is_reported_with_its_tree_and_key() {
        for byte in 0..HEADER_BYTES + 5 {
            let message = check_flipped(byte);
            assert!(
                message.starts_with("record in tree `executions` under key 0x01ff does not match"),
                "{message}"
            );
        }
    }

    #[test]
    fn an_unknown_record_version_is_reported() {
        let message =
            decode_plain_record(Tree::Executions, b"key", &[17, 1, 2, 3, 4, 5]).expect_err("new").to_string();
        assert!(message.contains("has version 17, which this program does not know"), "{message}");
    }

    #[test]
    fn a_value_under_another_key_or_in_another_tree_is_detected() {
        let record = encode_plain_record(Tree::Executions, b"key", b"value");
        assert!(decode_plain_record(Tree::Executions, b"kez", &record).is_err());
        assert!(decode_plain_record(Tree::Output, b"key", &record).is_err());
    }

    #[test]
    fn a_record_shorter_than_its_header_is_an_error() {
        let message = decode_plain_record(Tree::Output, &[0; 100], &[1, 2]).expect_err("short").to_string();
        assert!(message.contains("only 2 bytes") && message.contains('…'), "{message}");
    }

    #[test]
    fn an_encrypted_value_decrypts_only_under_its_tree_and_key() {
        let (keys, _) = DataKeys::fresh(&vault("a"), &Counting::default()).expect("a master key");
        let cipher = Some(&keys as &dyn Cipher);
        let record = write_record(cipher, Tree::Executions, b"key", b"value".into()).expect("encrypted");
        assert!(!record.windows(5).any(|some| some == b"value"));
        assert_eq!(read_record(cipher, Tree::Executions, b"key", &record).expect("intact"), b"value");
        let clear = encode_plain_record(Tree::Executions, b"key", b"value");
        assert_eq!(read_record(cipher, Tree::Executions, b"key", &clear).expect("older"), b"value");
        for (cipher, tree, key) in [
            (None, Tree::Executions, b"key"),
            (cipher, Tree::Output, b"key"),
            (cipher, Tree::Executions, b"kez"),
        ] {
            let message = read_record(cipher, tree, key, &record).expect_err("another location").to_string();
            assert!(message.contains("under key 0x6b65") && message.contains("crypted"), "{message}");
        }
    }
}
