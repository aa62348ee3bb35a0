//! The storage's write-ahead log: batches that are not in the leaves yet, in numbered files.
//!
//! A frame is its length, a CRC-32C, and one batch as a [record](super::record). Invariants: a file is synced
//! before the next one begins, so only the newest can end in a torn frame; nothing from the newest file is in
//! the leaves.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use bincode::config;
use escapement_history::ports::{Cipher, Tree};

use super::memtable::Batch;
use super::record::{ADDED_BYTES, read_record, write_record};
use super::run::Run;
use super::syncer::Poison;

/// The file name prefix; the generation follows.
pub(crate) const PREFIX: &str = "journal.";
/// Records are bound to a tree and a key. No row has these.
const RECORD_BINDING: (Tree, &[u8]) = (Tree::Checkpoints, b"journal");

/// The file that is appended to.
pub(crate) struct Journal {
    directory: PathBuf,
    generation: u64,
    file: File,
    /// After a failure the file's state is unknown, so all later calls from any thread fail.
    poison: Poison,
}

fn damaged(detail: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, detail)
}

fn path_of(directory: &Path, generation: u64) -> PathBuf {
    directory.join(format!("{PREFIX}{generation}"))
}

/// The numbers that follow a prefix in the names of files, ascending.
pub(crate) fn numbered_files(directory: &Path, prefix: &str) -> io::Result<Vec<u64>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        found.extend(name.to_str().and_then(|name| name.strip_prefix(prefix)?.parse::<u64>().ok()));
    }
    found.sort_unstable();
    Ok(found)
}

/// Removes the files up to a generation that is durable in the leaves.
pub(crate) fn remove_through(directory: &Path, merged: u64) -> io::Result<()> {
    let mut old = numbered_files(directory, PREFIX)?.into_iter().filter(|generation| *generation <= merged);
    old.try_for_each(|generation| fs::remove_file(path_of(directory, generation)))
}

impl Journal {
    /// Replays the batches after the generation `merged`, in order, and truncates a torn frame.
    ///
    /// # Errors
    /// [`io::ErrorKind::InvalidData`] when synced data is missing.
    pub(crate) fn open(
        directory: &Path,
        merged: u64,
        cipher: Option<&dyn Cipher>,
        mut take: impl FnMut(Batch),
    ) -> io::Result<Self> {
        let mut found = numbered_files(directory, PREFIX)?;
        found.retain(|generation| *generation > merged);
        let newest = found.last().copied().unwrap_or(1);
        if newest != merged + found.len().max(1) as u64 {
            return Err(damaged(format!(
                "a journal file is missing after {PREFIX}{merged}, the last one that was merged"
            )));
        }
        let journal = Self::of_generation(directory, newest)?;
        for generation in found {
            let bytes = fs::read(path_of(directory, generation))?;
            let mut rest = bytes.as_slice();
            while let Some(record) = take_frame(&mut rest) {
                let content = read_record(cipher, RECORD_BINDING.0, RECORD_BINDING.1, record)?;
                let unknown = || damaged(format!("{PREFIX}{generation} was written by another version"));
                take(decode(&content).ok_or_else(unknown)?);
            }
            let whole = bytes.len() - rest.len();
            if rest.is_empty() {
                continue;
            } else if generation < newest {
                return Err(damaged(format!(
                    "{PREFIX}{generation} does not match its checksum at byte {whole}"
                )));
            }
            journal.file.set_len(whole as u64)?;
        }
        journal.file.sync_data()?;
        Ok(journal)
    }

    fn of_generation(directory: &Path, generation: u64) -> io::Result<Self> {
        let file = File::options().create(true).append(true).open(path_of(directory, generation))?;
        File::open(directory)?.sync_all()?;
        Ok(Self { directory: directory.to_owned(), generation, file, poison: Poison::default() })
    }

    /// Appends a batch. It is durable after the next sync.
    pub(crate) fn append(&mut self, batch: &Batch, cipher: Option<&dyn Cipher>) -> io::Result<()> {
        let named: Vec<_> = batch.iter().map(|(tree, run)| (tree.name(), run.as_bytes())).collect();
        // When many tasks fire at once, batches have megabytes, and allocating memory costs more than filling
        // it. This is the only copy.
        let capacity = named.iter().map(|(_, bytes)| bytes.len() + ADDED_BYTES).sum::<usize>() + ADDED_BYTES;
        let mut content = Vec::with_capacity(capacity);
        bincode::encode_into_std_write(named, &mut content, config::standard()).map_err(io::Error::other)?;
        let record = write_record(cipher, RECORD_BINDING.0, RECORD_BINDING.1, content)?;
        let length = u32::try_from(record.len()).map_err(io::Error::other)?;
        let header = [length, crc32c::crc32c(&record)].map(u32::to_le_bytes);
        self.guarded(|mut file| file.write_all(header.as_flattened()).and_then(|()| file.write_all(&record)))
    }

    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.guarded(File::sync_data)
    }

    /// Runs a file operation. A failure poisons the journal and is never retried.
    fn guarded(&self, work: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
        self.poison.check()?;
        work(&self.file).inspect_err(|error| drop(self.poison.set("the journal", error)))
    }

    /// Syncs the file and starts the next one. Returns the finished generation.
    pub(crate) fn rotate(&mut self) -> io::Result<u64> {
        self.sync()?;
        let finished = self.generation;
        *self = Self::of_generation(&self.directory, finished + 1)?;
        Ok(finished)
    }
}

/// Takes the record of the first frame, if the frame is intact.
pub(crate) fn take_frame<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, rest) = bytes.split_first_chunk()?;
    let (sum, rest) = rest.split_first_chunk()?;
    let (record, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
    // Zeros, as a power cut leaves them, would pass for an empty record.
    if record.is_empty() || crc32c::crc32c(record) != u32::from_le_bytes(*sum) {
        return None;
    }
    *bytes = rest;
    Some(record)
}

pub(crate) fn decode(content: &[u8]) -> Option<Batch> {
    // Through serde, because bincode's own decoder allocates whatever length a list claims.
    let (named, _): (Vec<(&str, &[u8])>, _) =
        bincode::serde::borrow_decode_from_slice(content, config::standard()).ok()?;
    let tree = |name| Tree::ALL.into_iter().find(|tree| tree.name() == name);
    named.into_iter().map(|(name, bytes)| Some((tree(name)?, Run::from_bytes(bytes.to_vec())?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(number: u8) -> Batch {
        vec![
            (Tree::Executions, Run::sorted(vec![(&[number], Some(b"row")), (b"old", None)])),
            (Tree::Checkpoints, Run::sorted(vec![(b"", Some(&[number]))])),
        ]
    }

    fn open(directory: &Path, merged: u64) -> io::Result<(Journal, Vec<Batch>)> {
        let mut found = Vec::new();
        Ok((Journal::open(directory, merged, None, |batch| found.push(batch))?, found))
    }

    /// Batch 1 in the first file, 2 and 3 in the second one.
    fn written() -> tempfile::TempDir {
        let directory = tempfile::tempdir().unwrap();
        let (mut journal, _) = open(directory.path(), 0).unwrap();
        journal.append(&batch(1), None).unwrap();
        assert_eq!(journal.rotate().unwrap(), 1);
        (2..=3).for_each(|number| journal.append(&batch(number), None).unwrap());
        directory
    }

    #[test]
    fn a_torn_batch_is_discarded_and_the_journal_stays_usable() {
        let directory = written();
        let path = path_of(directory.path(), 2);
        let whole = fs::read(&path).unwrap();
        for (kept, zeros) in (whole.len() / 2..whole.len()).flat_map(|kept| [(kept, 0), (kept, 200)]) {
            fs::write(&path, [&whole[..kept], &vec![0; zeros]].concat()).unwrap();
            open(directory.path(), 0).unwrap().0.append(&batch(4), None).unwrap();
            assert_eq!(open(directory.path(), 0).unwrap().1, [1, 2, 4].map(batch), "{kept} bytes");
        }
    }

    #[test]
    fn merged_batches_are_not_replayed() {
        assert_eq!(open(written().path(), 1).unwrap().1, [2, 3].map(batch));
    }

    #[test]
    fn losing_synced_data_is_damage() {
        let directory = written();
        let kind = |merged| open(directory.path(), merged).err().map(|error| error.kind());
        let path = path_of(directory.path(), 1);
        let mut bytes = fs::read(&path).unwrap();
        bytes[20] ^= 1;
        fs::write(&path, bytes).unwrap();
        assert_eq!(kind(0), Some(io::ErrorKind::InvalidData), "a flipped bit");
        remove_through(directory.path(), 1).unwrap();
        assert_eq!(kind(0), Some(io::ErrorKind::InvalidData), "the leaves lost a merge");
        assert_eq!(kind(1), None);
        remove_through(directory.path(), 2).unwrap();
        assert_eq!(kind(1), Some(io::ErrorKind::InvalidData), "no journal");
    }

    #[test]
    fn a_batch_that_claims_more_trees_than_it_has_bytes_is_rejected() {
        assert_eq!(decode(&[253, 255, 255, 255, 255, 255, 255, 255, 255]), None);
    }
}
