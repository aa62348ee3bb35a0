//! The file that holds one exported tenant: a header, and the steps that the source of a move would send.
//!
//! ```text
//! "ESCTENANT" | version u8 | frame with the header as JSON | one frame for each step | empty frame
//! frame: length u32 BE | content | SHA-256 of the previous checksum and the content
//! ```
//!
//! As in a backup, the steps are encrypted with a key of their own, which the header holds under the master key.
//! Each is bound to the checksum before it, so the encryption also authenticates the header and the order.

use std::io::{self, Read, Write};

use escapement_base::codec::{self, CodecError};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::messages::record::{ChainHead, Hash, link};
use escapement_domain::tenants::shard::{COMMAND_BYTES_MAX, ShardStep, decompress_part};
use escapement_history::ports::Cipher;
use escapement_security::{DataKeys, Vault, WrappedKeys, WrappedKeysError};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

const MAGIC: &[u8] = b"ESCTENANT";
const BACKUP_MAGIC: &[u8] = b"ESCBACKUP";
/// The version of the framing described above.
const VERSION: u8 = 1;
/// The largest step, with room for its encryption.
const FRAME_BYTES_MAX: usize = COMMAND_BYTES_MAX + 1_024;

/// Describes an export. It can be read without a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportHeader {
    /// The tenant's name.
    pub tenant: String,
    /// The cluster that it was exported from.
    pub cluster: String,
    /// The release of the program that wrote the file.
    pub release: String,
    /// The format version of the tenant's data.
    pub format: u8,
    /// The latest leader timestamp in the state.
    pub at: String,
    /// The number of tasks.
    pub tasks: u64,
    /// The number of events.
    pub events: u64,
    /// The key of the steps, wrapped by the master key.
    pub key: Option<String>,
}

/// Why an export cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ExportFileError {
    /// The file is something else.
    #[error("this is not an export of a tenant")]
    NoExport,
    /// The file is a backup.
    #[error("this is a backup of a whole cluster, not an export of a tenant")]
    Backup,
    /// A later release wrote it.
    #[error(
        "it has format version {found}, and this program reads up to {known}: use the release that wrote it"
    )]
    Version {
        /// The version found.
        found: u8,
        /// The newest that this program reads.
        known: u8,
    },
    /// Its end is missing.
    #[error("it is truncated: its end is missing")]
    Truncated,
    /// The frame at this offset does not match its checksum.
    #[error("it is damaged: the data from byte {0} on does not match its checksum")]
    Damaged(u64),
    /// Its frames are intact but inconsistent.
    #[error("it is damaged: {0}")]
    Inconsistent(&'static str),
    /// A step cannot be decoded.
    #[error(transparent)]
    Step(#[from] CodecError),
    /// Its key cannot be used.
    #[error("it is {0}")]
    Locked(#[from] WrappedKeysError),
    /// An I/O error.
    #[error("cannot read the file")]
    Storage(#[from] io::Error),
}

fn checksum(previous: Hash, content: &[u8]) -> Hash {
    Hash(Sha256::new().chain_update(previous.0).chain_update(content).finalize().into())
}

pub(super) fn decode_step(bytes: &[u8]) -> Result<ShardStep, CodecError> {
    codec::decode::<_, COMMAND_BYTES_MAX>("step of an import", bytes)
}

/// Writes an export, each frame with a single write.
pub(super) struct ExportWriter<'a> {
    to: &'a mut dyn Write,
    checksum: Hash,
    keys: Option<DataKeys>,
}

impl<'a> ExportWriter<'a> {
    pub(super) fn begin(
        to: &'a mut dyn Write,
        header: &ExportHeader,
        keys: Option<DataKeys>,
    ) -> io::Result<Self> {
        to.write_all(&[MAGIC, &[VERSION]].concat())?;
        let mut writer = Self { to, checksum: Hash::default(), keys };
        writer.frame(&serde_json::to_vec(header)?)?;
        Ok(writer)
    }

    pub(super) fn step(&mut self, step: &ShardStep) -> io::Result<()> {
        let mut content = codec::encode_since(Capability::Shards.since(), step);
        if content.len() > COMMAND_BYTES_MAX {
            let bytes = content.len();
            let detail = format!("a step takes {bytes} bytes; an import accepts at most {COMMAND_BYTES_MAX}");
            return Err(io::Error::other(detail));
        }
        if let Some(keys) = &self.keys {
            keys.encrypt(None, &self.checksum.0, &mut content, 0)?;
        }
        self.frame(&content)
    }

    pub(super) fn finish(mut self) -> io::Result<()> {
        self.frame(&[])
    }

    fn frame(&mut self, content: &[u8]) -> io::Result<()> {
        let length = u32::try_from(content.len()).map_err(io::Error::other)?;
        self.checksum = checksum(self.checksum, content);
        self.to.write_all(&[length.to_be_bytes().as_slice(), content, &self.checksum.0].concat())
    }
}

/// Reads an export in order, one frame in memory at a time.
#[derive(Debug)]
pub struct ExportReader<R> {
    from: R,
    offset: u64,
    checksum: Hash,
    keys: Option<DataKeys>,
}

impl<R: Read> ExportReader<R> {
    /// Reads the header, and unwraps the file's key if it has one.
    ///
    /// # Errors
    /// [`ExportFileError`].
    pub fn open(from: R, vault: &Vault) -> Result<(ExportHeader, Self), ExportFileError> {
        let (header, mut reader) = Self::begin(from)?;
        if header.format > codec::VERSION {
            return Err(ExportFileError::Version { found: header.format, known: codec::VERSION });
        }
        if let Some(key) = &header.key {
            reader.keys = Some(DataKeys::unwrapped(&key.parse::<WrappedKeys>()?, vault)?);
        }
        Ok((header, reader))
    }

    /// Checks that a file is complete and matches its checksums, which needs no key.
    ///
    /// # Errors
    /// [`ExportFileError`].
    pub fn verify_checksums(from: R) -> Result<ExportHeader, ExportFileError> {
        let (header, mut reader) = Self::begin(from)?;
        while reader.next_step()?.is_some() {}
        Ok(header)
    }

    /// Reads all steps, and verifies their order, the hash chain and the digest of the state.
    ///
    /// # Errors
    /// [`ExportFileError`].
    pub fn verify(mut self, progress: &mut dyn FnMut(u64)) -> Result<(), ExportFileError> {
        use ExportFileError::Inconsistent;
        const DISORDERED: &str = "its steps are out of order";
        let mut next = || -> Result<Option<ShardStep>, ExportFileError> {
            let step = self.next_step()?;
            progress(self.offset);
            Ok(step.as_deref().map(decode_step).transpose()?)
        };
        let Some(ShardStep::Prepare { from: None, begin: mut head, .. }) = next()? else {
            return Err(Inconsistent(DISORDERED));
        };
        let manifest = loop {
            match next()? {
                Some(ShardStep::Copy { after, records }) if after == head => {
                    for record in records {
                        let hash = link(&record.header, record.body.open()?, head.hash);
                        head = ChainHead { sequence: record.header.sequence, hash };
                    }
                }
                Some(ShardStep::Announce(manifest)) if manifest.head == head => break manifest,
                _ => return Err(Inconsistent("its events do not lead to its state")),
            }
        };
        let mut digest = Sha256::new();
        for expected in 0..manifest.parts {
            match next()? {
                Some(ShardStep::Stage { index, part }) if index == expected => {
                    digest.update(decompress_part(&part))
                }
                _ => return Err(Inconsistent(DISORDERED)),
            }
        }
        if Hash(digest.finalize().into()) != manifest.digest {
            return Err(Inconsistent("its state does not match its digest"));
        }
        if next()? == Some(ShardStep::TakeOver) && next()?.is_none() {
            Ok(())
        } else {
            Err(Inconsistent(DISORDERED))
        }
    }

    /// The next step, decrypted but still encoded; `None` at the end.
    ///
    /// # Errors
    /// [`ExportFileError`].
    pub fn next_step(&mut self) -> Result<Option<Vec<u8>>, ExportFileError> {
        let context = self.checksum;
        let mut content = self.frame()?;
        if content.is_empty() {
            return match self.from.read(&mut [0])? {
                0 => Ok(None),
                _ => Err(ExportFileError::Inconsistent("it has trailing data")),
            };
        }
        if let Some(keys) = &self.keys {
            let decrypted = keys.decrypt(&context.0, &mut content);
            decrypted.map_err(|_| ExportFileError::Inconsistent("it was modified after its encryption"))?;
        }
        Ok(Some(content))
    }

    /// The bytes read so far.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    fn begin(mut from: R) -> Result<(ExportHeader, Self), ExportFileError> {
        let mut start = Vec::new();
        let offset = from.by_ref().take(MAGIC.len() as u64 + 1).read_to_end(&mut start)? as u64;
        match start.strip_prefix(MAGIC) {
            Some([VERSION]) => {}
            Some(&[found]) => return Err(ExportFileError::Version { found, known: VERSION }),
            Some(_) => return Err(ExportFileError::Truncated),
            None if start.starts_with(BACKUP_MAGIC) => return Err(ExportFileError::Backup),
            None => return Err(ExportFileError::NoExport),
        }
        let mut reader = Self { from, offset, checksum: Hash::default(), keys: None };
        let header = serde_json::from_slice(&reader.frame()?);
        Ok((header.map_err(|_| ExportFileError::Inconsistent("it has no valid header"))?, reader))
    }

    fn frame(&mut self) -> Result<Vec<u8>, ExportFileError> {
        let damaged = ExportFileError::Damaged(self.offset);
        let mut length = [0; 4];
        self.fill(&mut length)?;
        let length = u32::from_be_bytes(length) as usize;
        if length > FRAME_BYTES_MAX {
            return Err(damaged);
        }
        let mut content = vec![0; length];
        self.fill(&mut content)?;
        let mut stored = Hash::default();
        self.fill(&mut stored.0)?;
        self.checksum = checksum(self.checksum, &content);
        if stored == self.checksum { Ok(content) } else { Err(damaged) }
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), ExportFileError> {
        self.offset += bytes.len() as u64;
        self.from.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => ExportFileError::Truncated,
            _ => error.into(),
        })
    }
}

#[cfg(test)]
mod tests {
    use escapement_domain::state::ClusterState;
    use escapement_domain::tasks::sealed::Sealed;

    use super::*;

    fn steps() -> Vec<ShardStep> {
        let begin = ChainHead { sequence: 7, hash: Hash::of(b"pruned") };
        let (manifest, mut parts) = ClusterState::default().to_parts(begin);
        let prepare = ShardStep::Prepare { from: None, begin, format: Capability::Shards.since() };
        vec![
            prepare,
            ShardStep::Announce(manifest),
            ShardStep::Stage { index: 0, part: parts.remove(0) },
            ShardStep::TakeOver,
        ]
    }

    fn written(format: u8, steps: &[ShardStep]) -> Vec<u8> {
        let (tenant, cluster, release, at) = Default::default();
        let header = ExportHeader { tenant, cluster, release, format, at, tasks: 0, events: 0, key: None };
        let mut bytes = Vec::new();
        let mut writer = ExportWriter::begin(&mut bytes, &header, None).expect("memory");
        steps.iter().try_for_each(|step| writer.step(step)).expect("memory");
        writer.finish().expect("memory");
        bytes
    }

    fn verify(bytes: &[u8]) -> Result<(), ExportFileError> {
        ExportReader::open(bytes, &Vault::default())?.1.verify(&mut |_| {})
    }

    #[test]
    fn every_damaged_byte_and_every_truncation_is_detected() {
        let whole = written(Capability::Shards.since(), &steps());
        verify(&whole).expect("intact");
        for at in 0..whole.len() {
            let mut bytes = whole.clone();
            bytes[at] ^= 0x20;
            assert!(ExportReader::verify_checksums(&bytes[..]).is_err(), "byte {at}");
            assert!(ExportReader::verify_checksums(&whole[..at]).is_err(), "cut at {at}");
        }
    }

    #[test]
    fn steps_that_do_not_fit_together_are_detected_despite_valid_checksums() {
        for (index, step, reason) in [
            (
                0,
                ShardStep::Prepare {
                    from: None,
                    begin: ChainHead::default(),
                    format: Capability::Shards.since(),
                },
                "do not lead",
            ),
            (2, ShardStep::Stage { index: 0, part: Sealed::in_clear(vec![1]) }, "digest"),
            (3, ShardStep::Finish, "out of order"),
        ] {
            let mut steps = steps();
            steps[index] = step;
            let error = verify(&written(Capability::Shards.since(), &steps)).expect_err(reason).to_string();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn a_step_that_no_import_accepts_is_not_written() {
        let mut writer = ExportWriter { to: &mut io::sink(), checksum: Hash::default(), keys: None };
        assert!(
            writer
                .step(&ShardStep::Stage { index: 0, part: Sealed::in_clear(vec![0; COMMAND_BYTES_MAX]) })
                .is_err()
        );
    }

    #[test]
    fn data_of_a_newer_format_are_refused() {
        let newer = written(codec::VERSION + 1, &steps());
        assert!(matches!(verify(&newer), Err(ExportFileError::Version { known: codec::VERSION, .. })));
    }
}
