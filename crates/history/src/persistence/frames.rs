//! Frames in append-only files. Each has its own checksums and names the first and last number that it holds.
//!
//! Each append is synced before the next starts, so a crash can tear only the last one. An incomplete frame
//! at the end of a file is therefore truncated, since nothing relied on it. An incomplete frame before a
//! later append is damage. Writes between two syncs count as one append.
//!
//! If the files have a [cipher](Files::cipher), payloads are encrypted. Headers and checksums are plaintext,
//! so frame boundaries and integrity can be checked without a key.

use std::io;

use escapement_base::identifier::TenantId;
use escapement_base::planted::Bug;

use crate::ports::{Cipher, Files};

/// The first byte of a frame with a plaintext payload.
const CLEAR: u8 = 1;
/// The first byte of a frame whose payload is encrypted.
const ENCRYPTED: u8 = 2;
/// Size of the three numbers that follow. They are the payload's encryption context.
const NUMBERS_BYTES: usize = 3 * 8;
/// Header size: encoding byte; first number of the append; first and last number of the frame; length and
/// checksum of the stored payload; checksum of these fields.
const HEADER_BYTES: usize = 1 + NUMBERS_BYTES + 2 * 4 + 4;

/// A frame's header and position in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameHeader {
    /// The first number that it holds.
    pub(crate) first: u64,
    /// The last number that it holds.
    pub(crate) last: u64,
    /// The first number of the append that wrote it.
    begun: u64,
    /// The offset of its header.
    pub(crate) at: u64,
    length: u32,
    sum: u32,
    encrypted: bool,
}

/// Builds the encryption context, which binds a payload to its frame.
fn context(numbers: [u64; 3]) -> [u8; NUMBERS_BYTES] {
    let mut context = [0; NUMBERS_BYTES];
    for (place, number) in context.as_chunks_mut().0.iter_mut().zip(numbers) {
        *place = number.to_be_bytes();
    }
    context
}

impl FrameHeader {
    /// Where the next frame begins.
    pub(crate) fn end(&self) -> u64 {
        self.at + HEADER_BYTES as u64 + u64::from(self.length)
    }
}

/// The cipher for frames, and their owner.
pub(crate) type Encryption<'a> = (Option<&'a dyn Cipher>, Option<TenantId>);

/// Appends a frame to the buffer of an append that started at number `begun`.
///
/// # Errors
/// Any cipher error.
pub(crate) fn put(
    (cipher, owner): Encryption<'_>,
    begun: u64,
    (first, last): (u64, u64),
    payload: &[u8],
    bytes: &mut Vec<u8>,
) -> io::Result<()> {
    let from = bytes.len();
    let context = context([begun, first, last]);
    bytes.push(CLEAR);
    bytes.extend_from_slice(&context);
    bytes.resize(from + HEADER_BYTES, 0);
    bytes.extend_from_slice(payload);
    if let Some(cipher) = cipher.filter(|cipher| cipher.encrypts()) {
        cipher.encrypt(owner, &context, bytes, from + HEADER_BYTES)?;
        bytes[from] = ENCRYPTED;
    }
    let (head, payload) = bytes[from..].split_at_mut(HEADER_BYTES);
    // Nothing that is stored comes near 4 GiB.
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    let (fields, sum) = head.split_at_mut(HEADER_BYTES - 4);
    for (place, number) in
        fields[1 + NUMBERS_BYTES..].as_chunks_mut().0.iter_mut().zip([length, crc32c::crc32c(payload)])
    {
        *place = number.to_be_bytes();
    }
    sum.copy_from_slice(&crc32c::crc32c(fields).to_be_bytes());
    Ok(())
}

/// Parses the frame header at offset `at`, or returns `None` if it is invalid.
fn head(bytes: &[u8], at: u64) -> Option<FrameHeader> {
    let (fields, sum) = bytes.get(..HEADER_BYTES)?.split_last_chunk::<4>()?;
    let encrypted = match *fields.first()? {
        CLEAR => false,
        ENCRYPTED => true,
        _ => return None,
    };
    if u32::from_be_bytes(*sum) != crc32c::crc32c(fields) {
        return None;
    }
    let long = |from: usize| Some(u64::from_be_bytes(*fields.get(from..)?.first_chunk()?));
    let short = |from: usize| Some(u32::from_be_bytes(*fields.get(from..)?.first_chunk()?));
    Some(FrameHeader {
        begun: long(1)?,
        first: long(9)?,
        // Readers compute the number that follows it.
        last: long(17).filter(|last| *last < u64::MAX)?,
        at,
        length: short(25)?,
        sum: short(29)?,
        encrypted,
    })
}

/// Reads the frame header at an offset.
///
/// # Errors
/// Any disk error, or damage, with the file and number.
pub(crate) fn at(files: &dyn Files, file: &str, at: u64, number: u64) -> io::Result<FrameHeader> {
    head(&files.read(file, at, HEADER_BYTES)?, at).ok_or_else(|| damaged(file, number, at))
}

/// Reads a frame's payload.
///
/// # Errors
/// As [`at`], and any cipher error.
pub(crate) fn payload(files: &dyn Files, file: &str, frame: &FrameHeader) -> io::Result<Vec<u8>> {
    let mut payload = stored(files, file, frame)?;
    if frame.encrypted {
        let closed = |reason: &dyn std::fmt::Display| {
            let detail = format!("{file}: record {}, at byte {}, {reason}", frame.first, frame.at);
            io::Error::new(io::ErrorKind::InvalidData, detail)
        };
        let cipher = files.cipher().ok_or_else(|| closed(&"is encrypted, and there is no key"))?;
        let context = context([frame.begun, frame.first, frame.last]);
        cipher.decrypt(&context, &mut payload).map_err(|error| closed(&error))?;
    }
    Ok(payload)
}

/// Reads a frame's raw bytes, including its header.
pub(crate) fn read_raw(files: &dyn Files, file: &str, frame: &FrameHeader) -> io::Result<Vec<u8>> {
    files.read(file, frame.at, HEADER_BYTES + frame.length as usize)
}

/// Reads a frame's stored payload and verifies its checksum.
fn stored(files: &dyn Files, file: &str, frame: &FrameHeader) -> io::Result<Vec<u8>> {
    let payload = files.read(file, frame.at + HEADER_BYTES as u64, frame.length as usize)?;
    let is_whole = payload.len() == frame.length as usize && crc32c::crc32c(&payload) == frame.sum;
    if is_whole || Bug::UncheckedChecksum.is_planted() {
        Ok(payload)
    } else {
        Err(damaged(file, frame.first, frame.at))
    }
}

/// Lists the frames of a finished file, or of its first `length` synced bytes. `first` is the file's first
/// number.
///
/// # Errors
/// As [`at`].
pub(crate) fn all(files: &dyn Files, file: &str, length: u64, first: u64) -> io::Result<Vec<FrameHeader>> {
    let (found, end) = scan_headers(files, file, length)?;
    if end == length {
        return Ok(found);
    }
    Err(damaged(file, found.last().map_or(first, |last| last.last + 1), end))
}

/// Lists the complete frames of a file that a crash may have torn, and returns the offset for the next one.
///
/// # Errors
/// As [`at`]. A torn last append is not an error.
pub(crate) fn whole(
    files: &dyn Files,
    file: &str,
    length: u64,
    first: u64,
) -> io::Result<(Vec<FrameHeader>, u64)> {
    let (mut found, mut end) = scan_headers(files, file, length)?;
    let begun = found.last().map_or(first, |last| last.begun);
    for place in found.partition_point(|frame| frame.begun < begun)..found.len() {
        match stored(files, file, &found[place]) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                end = found[place].at;
                found.truncate(place);
                break;
            }
            outcome => drop(outcome?),
        }
    }
    let next = found.last().map_or(first, |last| last.last + 1);
    if end < length && holds_a_later_append(files, file, end, length, next)? {
        return Err(damaged(file, next, end));
    }
    Ok((found, end))
}

/// Returns the readable frames at the start of a file, and what is wrong with the rest of its first `length`
/// bytes.
///
/// # Errors
/// Any disk error.
pub(crate) fn intact_prefix(
    files: &dyn Files,
    file: &str,
    length: u64,
    first: u64,
) -> io::Result<(Vec<FrameHeader>, Option<io::Error>)> {
    let (mut found, end) = scan_headers(files, file, length)?;
    for place in 0..found.len() {
        match payload(files, file, &found[place]) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                found.truncate(place);
                return Ok((found, Some(error)));
            }
            outcome => drop(outcome?),
        }
    }
    let next = found.last().map_or(first, |last| last.last + 1);
    Ok((found, (end < length).then(|| damaged(file, next, end))))
}

/// Finds every readable frame in the `contents` of a damaged file, including those after the damage.
pub(crate) fn find_readable(files: &dyn Files, file: &str, contents: &[u8]) -> Vec<FrameHeader> {
    let mut found = Vec::new();
    let mut at = 0;
    while at < contents.len() {
        let frame = head(&contents[at..], at as u64).filter(|frame| payload(files, file, frame).is_ok());
        at += frame.map_or(1, |frame| HEADER_BYTES + frame.length as usize);
        found.extend(frame);
    }
    found
}

/// Builds a zero-padded plaintext frame of exactly `length` bytes, or returns `None` if the payload does not
/// fit.
pub(crate) fn filler(number: u64, length: u64, payload: &[u8]) -> Option<Vec<u8>> {
    let zeros = usize::try_from(length).ok()?.checked_sub(HEADER_BYTES + payload.len())?;
    let padded = [payload, &vec![0; zeros]].concat();
    let mut bytes = Vec::new();
    put((None, None), number, (number, number), &padded, &mut bytes).ok()?;
    Some(bytes)
}

/// Scans frame headers from the start of a file, up to the first incomplete frame.
fn scan_headers(files: &dyn Files, file: &str, length: u64) -> io::Result<(Vec<FrameHeader>, u64)> {
    let mut found = Vec::new();
    let mut end = 0;
    while end < length {
        let frame = head(&files.read(file, end, HEADER_BYTES)?, end).filter(|frame| frame.end() <= length);
        let Some(frame) = frame else { break };
        end = frame.end();
        found.push(frame);
    }
    Ok((found, end))
}

/// Copies a file's frames to another file, encrypted. Returns `false` and writes nothing if all are encrypted
/// already.
///
/// # Errors
/// As [`payload`].
pub(crate) fn encrypt(
    files: &dyn Files,
    owner: Option<TenantId>,
    file: &str,
    length: u64,
    to: &str,
) -> io::Result<bool> {
    let (frames, _) = whole(files, file, length, 0)?;
    if frames.iter().all(|frame| frame.encrypted) {
        return Ok(false);
    }
    rewrite(files, owner, file, &frames, to, Ok)?;
    Ok(true)
}

/// Copies frames to another file, passing each payload through `change`. Returns the new length.
///
/// # Errors
/// As [`payload`], and any error from `change`.
pub(crate) fn rewrite(
    files: &dyn Files,
    owner: Option<TenantId>,
    file: &str,
    frames: &[FrameHeader],
    to: &str,
    mut change: impl FnMut(Vec<u8>) -> io::Result<Vec<u8>>,
) -> io::Result<u64> {
    let mut at = 0;
    for frame in frames {
        let numbers = (frame.first, frame.last);
        let payload = change(payload(files, file, frame)?)?;
        let mut bytes = Vec::new();
        put((files.cipher(), owner), frame.begun, numbers, &payload, &mut bytes)?;
        files.append(to, at, &bytes)?;
        at += bytes.len() as u64;
    }
    Ok(at)
}

/// Builds a zero-padded frame of the same size as `frame`, or returns `None` if the payload does not fit. A
/// plaintext frame stays plaintext if the cipher's overhead does not fit.
///
/// # Errors
/// Any cipher error.
pub(crate) fn in_place_of(
    mut encryption: Encryption<'_>,
    frame: &FrameHeader,
    mut payload: Vec<u8>,
) -> io::Result<Option<Vec<u8>>> {
    let length = HEADER_BYTES + frame.length as usize;
    loop {
        let mut bytes = Vec::new();
        put(encryption, frame.begun, (frame.first, frame.last), &payload, &mut bytes)?;
        match length.checked_sub(bytes.len()) {
            Some(0) => return Ok(Some(bytes)),
            // The cipher's overhead is constant.
            Some(missing) => payload.resize(payload.len() + missing, 0),
            None if frame.encrypted || encryption.0.is_none() => return Ok(None),
            None => encryption.0 = None,
        }
    }
}

/// Whether a range of a file contains a complete frame from an append after the number `next`.
fn holds_a_later_append(files: &dyn Files, file: &str, from: u64, to: u64, next: u64) -> io::Result<bool> {
    let region = files.read(file, from, usize::try_from(to - from).unwrap_or(usize::MAX))?;
    for (place, at) in (0..region.len()).zip(from..) {
        let found = head(&region[place..], at).filter(|frame| frame.begun > next && frame.end() <= to);
        if found.is_some_and(|frame| stored(files, file, &frame).is_ok()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Builds the error for a damaged frame.
pub(crate) fn damaged(file: &str, number: u64, at: u64) -> io::Error {
    let detail = format!(
        "{file}: record {number}, at byte {at}, does not match its checksum: the data is corrupt, or a \
         newer version wrote it"
    );
    io::Error::new(io::ErrorKind::InvalidData, detail)
}
