//! A section of stored data, compressed and in future optionally encrypted, each by a scheme that the part
//! names.
//!
//! Layout: scheme, key number, decoded length, stored length, then the bytes. Integers are big endian.

/// Uncompressed.
const PLAIN: u8 = 0;
/// Compressed as one block of LZ4.
const LZ4: u8 = 1;
/// LZ4 expands its input by at most this factor.
const LZ4_RATIO_MAX: usize = 255;
/// Not encrypted.
const NO_KEY: u32 = 0;

/// Appends a part.
pub(crate) fn put(clear: &[u8], bytes: &mut Vec<u8>) {
    let compressed = lz4_flex::block::compress(clear);
    let (scheme, packed) =
        if compressed.len() < clear.len() { (LZ4, compressed.as_slice()) } else { (PLAIN, clear) };
    bytes.push(scheme);
    for number in [NO_KEY, length(clear), length(packed)] {
        bytes.extend_from_slice(&number.to_be_bytes());
    }
    bytes.extend_from_slice(packed);
}

fn length(bytes: &[u8]) -> u32 {
    // Blocks and attempt output are bounded far below 4 GiB.
    u32::try_from(bytes.len()).unwrap_or(u32::MAX)
}

/// Reads the next part. Its stored bytes bound what is allocated.
///
/// # Errors
/// A description of why it cannot be read.
pub(crate) fn take(bytes: &mut &[u8]) -> Result<Vec<u8>, String> {
    let (scheme, rest) = bytes.split_first().ok_or("a part is missing")?;
    let mut rest = rest;
    let mut number = || -> Result<u32, String> {
        let (number, behind) = rest.split_first_chunk::<4>().ok_or("a part is truncated")?;
        rest = behind;
        Ok(u32::from_be_bytes(*number))
    };
    let key = number()?;
    let clear = number()? as usize;
    let packed = number()? as usize;
    if key != NO_KEY {
        return Err(format!("a part is encrypted with key {key}, which this program does not have"));
    }
    let (packed, rest) = rest.split_at_checked(packed).ok_or("a part is truncated")?;
    *bytes = rest;
    let opened = match *scheme {
        PLAIN => packed.to_vec(),
        LZ4 if clear / LZ4_RATIO_MAX > packed.len() => {
            return Err(format!("a part claims {clear} bytes, more than {} can hold", packed.len()));
        }
        LZ4 => lz4_flex::block::decompress(packed, clear).map_err(|error| error.to_string())?,
        other => return Err(format!("a part is packed by scheme {other}, which this program does not know")),
    };
    if opened.len() == clear { Ok(opened) } else { Err("a part does not have its declared length".into()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_parts_round_trip() {
        let like = vec![7; 10_000];
        let unlike = b"\x01\xfe\x33".to_vec();
        let mut bytes = Vec::new();
        [&like, &unlike, &Vec::new()].into_iter().for_each(|part| put(part, &mut bytes));
        assert!(bytes.len() < 200, "{}", bytes.len());
        let mut rest = bytes.as_slice();
        for part in [like, unlike, Vec::new()] {
            assert_eq!(take(&mut rest), Ok(part));
        }
        assert_eq!(take(&mut rest), Err("a part is missing".into()));
    }

    #[test]
    fn unreadable_parts_give_a_reason() {
        let refused = |scheme: u8, key: u8| {
            let mut bytes = Vec::new();
            put(b"part", &mut bytes);
            bytes[0] = scheme;
            bytes[4] = key;
            take(&mut bytes.as_slice()).expect_err("unreadable")
        };
        assert_eq!(refused(0, 3), "a part is encrypted with key 3, which this program does not have");
        assert_eq!(refused(9, 0), "a part is packed by scheme 9, which this program does not know");
    }

    #[test]
    fn a_length_that_compression_cannot_reach_is_not_allocated() {
        let mut bytes = Vec::new();
        put(&vec![0; 1 << 20], &mut bytes);
        assert!(take(&mut bytes.as_slice()).is_ok(), "the maximum compression ratio");
        bytes[5..9].fill(0xff);
        let error = take(&mut bytes.as_slice()).expect_err("impossible");
        assert!(error.contains("claims 4294967295 bytes"), "{error}");
    }
}
