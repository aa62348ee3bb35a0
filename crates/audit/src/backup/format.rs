//! The backup file format: a header, then sections.
//!
//! ```text
//! "ESCBACKUP" | version u8 | section …
//! section: kind u8 | length u32 BE | content | crc32c u32 BE
//! ```
//!
//! Each checksum covers the whole file up to it, so a modified, missing or reordered section is detected at
//! its position. A reader skips an unknown section if its kind is `OPTIONAL` or above, and rejects the file
//! otherwise.
//!
//! After a key section, the content of all sections is encrypted, except for the header of each event block.
//! Does not contain: the contents of the sections.

use std::io::{self, Read, Write};

use escapement_history::ports::Cipher;
use escapement_security::{DataKeys, WrappedKeys};

use super::reading::BackupError;

const MAGIC: &[u8; 9] = b"ESCBACKUP";
/// The version of the framing described above. New section kinds do not change it.
const VERSION: u8 = 1;
/// Unknown kinds from this value on may be skipped.
const OPTIONAL: u8 = 128;
/// Maximum content size of a section; a single record can be large.
pub(super) const CONTENT_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Bytes of a section before its content: kind and length.
const HEAD: usize = 5;
/// Bytes that encryption may add to a content.
const ENCRYPTION_BYTES_MAX: usize = 1_024;

/// The type of a section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum SectionKind {
    /// The manifest; the first section.
    Manifest = 1,
    /// The next piece of the state.
    State = 2,
    /// A block of one tenant's events.
    Events = 3,
    /// Empty; the last section.
    End = 4,
    /// The next piece of the compaction snapshot, if older events were pruned.
    CompactionSnapshot = 5,
    /// The key that encrypts the following sections, wrapped by the master key.
    Key = 6,
    /// Empty; the backup has the output and artifacts of attempts.
    HasFiles = OPTIONAL,
    /// A file of an attempt, or a part of one.
    File = OPTIONAL + 1,
}

/// Size of an event block's header: its tenant, and the sequence of its first record.
pub(super) const EVENTS_HEAD: usize = 12;

impl SectionKind {
    const ALL: [Self; 8] = [
        Self::Manifest,
        Self::State,
        Self::Events,
        Self::End,
        Self::CompactionSnapshot,
        Self::Key,
        Self::HasFiles,
        Self::File,
    ];

    /// The encryption context of this kind of section.
    pub(super) fn context(self) -> [u8; 1] {
        [self as u8]
    }
}

/// Writes sections, each with a single write.
pub struct Writer<'a> {
    to: &'a mut dyn Write,
    checksum: u32,
    keys: Option<DataKeys>,
}

impl<'a> Writer<'a> {
    /// Starts a backup by writing the file's header.
    pub fn begin(to: &'a mut dyn Write) -> io::Result<Self> {
        let header = [MAGIC.as_slice(), &[VERSION]].concat();
        to.write_all(&header)?;
        Ok(Self { to, checksum: crc32c::crc32c(&header), keys: None })
    }

    /// Encrypts all following sections.
    pub(super) fn encrypt(&mut self, keys: DataKeys, wrapped: &WrappedKeys) -> io::Result<()> {
        self.section(SectionKind::Key, &[wrapped.to_string().as_bytes()])?;
        self.keys = Some(keys);
        Ok(())
    }

    /// Writes one section, whose content is the concatenation of the given parts.
    pub fn section(&mut self, kind: SectionKind, content: &[&[u8]]) -> io::Result<()> {
        let length: usize = content.iter().map(|part| part.len()).sum();
        if length > CONTENT_BYTES_MAX {
            return Err(io::Error::other(format!("a section of {length} bytes cannot be written")));
        }
        let mut bytes = Vec::with_capacity(length + HEAD + ENCRYPTION_BYTES_MAX);
        bytes.extend_from_slice(&[kind as u8, 0, 0, 0, 0]);
        content.iter().for_each(|part| bytes.extend_from_slice(part));
        if let Some(keys) = self.keys.as_ref().filter(|_| kind != SectionKind::End) {
            let clear = if kind == SectionKind::Events { EVENTS_HEAD } else { 0 };
            Cipher::encrypt(keys, None, &kind.context(), &mut bytes, HEAD + clear)?;
        }
        let counted = u32::try_from(bytes.len() - HEAD).map_err(io::Error::other)?;
        bytes[1..HEAD].copy_from_slice(&counted.to_be_bytes());
        self.checksum = crc32c::crc32c_append(self.checksum, &bytes);
        bytes.extend_from_slice(&self.checksum.to_be_bytes());
        self.to.write_all(&bytes)
    }
}

/// A section that was read, with the offset of its content.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Section {
    pub(super) kind: SectionKind,
    pub(super) at: u64,
    pub(super) content: Vec<u8>,
}

/// Reads sections in order and verifies their checksums.
pub(super) struct Reader<R> {
    from: R,
    checksum: u32,
    at: u64,
}

impl<R: Read> Reader<R> {
    /// Reads the file header.
    pub(super) fn begin(from: R) -> Result<Self, BackupError> {
        let mut reader = Self { from, checksum: 0, at: 0 };
        let mut header = [0; MAGIC.len() + 1];
        let whole = reader.take(&mut header);
        if !header.starts_with(MAGIC) {
            return Err(match whole {
                Err(BackupError::Storage(error)) => BackupError::Storage(error),
                _ => BackupError::NoBackup,
            });
        }
        whole?;
        match header[MAGIC.len()] {
            VERSION => Ok(reader),
            found => Err(BackupError::Version { found, known: VERSION }),
        }
    }

    /// Reads the next section that this program knows.
    pub(super) fn section(&mut self) -> Result<Section, BackupError> {
        loop {
            let mut head = [0; HEAD];
            self.take(&mut head)?;
            let [kind, length @ ..] = head;
            let length = u32::from_be_bytes(length) as usize;
            if length > CONTENT_BYTES_MAX + ENCRYPTION_BYTES_MAX {
                return Err(BackupError::Damaged { at: self.at });
            }
            let at = self.at;
            let mut content = vec![0; length];
            self.take(&mut content)?;
            let expected = self.checksum;
            let mut checksum = [0; 4];
            self.take(&mut checksum)?;
            if checksum != expected.to_be_bytes() {
                return Err(BackupError::Damaged { at });
            }
            self.checksum = expected;
            match SectionKind::ALL.into_iter().find(|known| *known as u8 == kind) {
                Some(kind) => return Ok(Section { kind, at, content }),
                None if kind >= OPTIONAL => {}
                None => return Err(BackupError::UnknownSection { kind }),
            }
        }
    }

    /// Whether the end of the file is reached.
    pub(super) fn is_at_end(&mut self) -> io::Result<bool> {
        Ok(self.from.read(&mut [0])? == 0)
    }

    fn take(&mut self, bytes: &mut [u8]) -> Result<(), BackupError> {
        self.from.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => BackupError::CutShort,
            _ => BackupError::Storage(error),
        })?;
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        self.at += bytes.len() as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written() -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = Writer::begin(&mut bytes).expect("memory");
        writer.section(SectionKind::State, &[b"one", b" and two"]).expect("memory");
        writer.section(SectionKind::End, &[]).expect("memory");
        bytes
    }

    fn read(bytes: &[u8]) -> Result<Vec<u8>, BackupError> {
        let mut reader = Reader::begin(bytes)?;
        let section = reader.section()?;
        assert_eq!(
            section.content,
            bytes[usize::try_from(section.at).expect("small")..][..section.content.len()]
        );
        let end = reader.section()?;
        assert_eq!((end.kind, reader.is_at_end().expect("memory")), (SectionKind::End, true));
        Ok(section.content)
    }

    #[test]
    fn sections_round_trip() {
        assert_eq!(read(&written()).expect("whole"), b"one and two");
    }

    #[test]
    fn every_damaged_byte_and_every_truncation_is_detected() {
        let whole = written();
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 0x20;
            assert!(read(&bytes).is_err(), "byte {at}");
            assert!(read(&whole[..at]).is_err(), "cut at {at}");
        }
        assert!(matches!(read(b"{\"name\": \"x\"}"), Err(BackupError::NoBackup)));
        assert!(matches!(read(b""), Err(BackupError::NoBackup)));
    }

    /// A well-framed section of an unknown kind.
    fn with(kind: u8) -> Vec<u8> {
        let mut bytes = Vec::new();
        let writer = Writer::begin(&mut bytes).expect("memory");
        let checksum = writer.checksum;
        let section = [kind, 0, 0, 0, 0];
        bytes.extend_from_slice(&section);
        let checksum = crc32c::crc32c_append(checksum, &section);
        bytes.extend_from_slice(&checksum.to_be_bytes());
        Writer { to: &mut bytes, checksum, keys: None }.section(SectionKind::End, &[]).expect("memory");
        bytes
    }

    #[test]
    fn an_unknown_section_is_skipped_only_if_optional() {
        let next = |kind| Reader::begin(&with(kind)[..]).expect("a beginning").section();
        assert_eq!(next(u8::MAX).expect("skipped").kind, SectionKind::End);
        assert!(matches!(next(OPTIONAL - 1), Err(BackupError::UnknownSection { kind: 127 })));
    }
}
