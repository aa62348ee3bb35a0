//! An attempt's output and artifacts on disk, from when its supervisor writes them until the cluster has them.
//!
//! Output is a sequence of frames: a length, a CRC-32C and an encoded chunk. The executors bound its size.
//! Invariant: a reader sees only whole frames, in order, so a chunk's number never changes.

use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use escapement_actors::ports::{ArtifactWriter, Clock as _, OutputChunk, OutputSink, OutputStream};
use escapement_base::codec;
use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::protocol::{Chunk, Stream, UPLOAD_BYTES_MAX};
use escapement_node::clock::SystemClock;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::relocation::{create_readable, create_unnamed, move_file};

const HEADER_BYTES: usize = 8;
const REPAIR_BLOCK_BYTES: usize = 64 * 1024;
/// The largest encoded chunk. The executors split lines far below it.
const FRAME_BYTES_MAX: usize = UPLOAD_BYTES_MAX;
/// Bytes that a chunk takes in a request in addition to its text.
const CHUNK_OVERHEAD_BYTES: usize = 16;

/// Appends an attempt's output.
pub(crate) struct SpoolWriter {
    tail: Mutex<Tail>,
    /// Notified after each chunk.
    pub(crate) written: Notify,
}

struct Tail {
    file: File,
    /// The same frames in a file without a name. Copying a backup over `file` truncates it, but cannot reach this one.
    spare: Option<File>,
    /// The end of the last whole frame. The next one overwrites what a failed write has left.
    offset: u64,
    /// The chunks that could not be written since the last one that could, and the reason.
    dropped: Option<(u64, io::Error)>,
}

impl Tail {
    fn append(&mut self, chunk: &Chunk) -> io::Result<()> {
        let body = codec::encode(chunk);
        let length = u32::try_from(body.len()).ok().filter(|_| body.len() <= FRAME_BYTES_MAX);
        let length = length.ok_or_else(|| io::Error::other("a line is too long"))?;
        let frame = [&length.to_le_bytes()[..], &crc32c::crc32c(&body).to_le_bytes(), &body].concat();

        if self.spare.is_some() && self.file.metadata()?.len() < self.offset {
            self.repair()?;
        }
        let written =
            self.spare.iter().chain([&self.file]).try_for_each(|file| file.write_all_at(&frame, self.offset));
        if written.is_err() {
            // On a full disk, the output itself needs the space.
            self.spare = None;
            self.file.write_all_at(&frame, self.offset)?;
        }
        self.offset += frame.len() as u64;
        Ok(())
    }

    /// Rewrites the blocks that differ from the spare. A backup is a prefix of it, so a restore may still be writing.
    fn repair(&self) -> io::Result<()> {
        let Some(spare) = &self.spare else { return Ok(()) };
        for offset in (0..self.offset).step_by(REPAIR_BLOCK_BYTES) {
            let left = usize::try_from(self.offset - offset).unwrap_or(usize::MAX);
            let mut expected = vec![0; left.min(REPAIR_BLOCK_BYTES)];
            let mut found = expected.clone();
            spare.read_exact_at(&mut expected, offset)?;
            if self.file.read_exact_at(&mut found, offset).is_err() || found != expected {
                self.file.write_all_at(&expected, offset)?;
            }
        }
        Ok(())
    }

    fn note_dropped(&mut self, at: Timestamp) -> io::Result<()> {
        let Some((count, error)) = &self.dropped else { return Ok(()) };
        let text = format!("{count} lines of output could not be stored on the host: {error}");
        self.append(&Chunk { at, stream: Stream::System, text })?;
        self.dropped = None;
        Ok(())
    }
}

impl SpoolWriter {
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let tail = Tail { file: create_readable(path)?, spare: None, offset: 0, dropped: None };
        Ok(Self { tail: Mutex::new(tail), written: Notify::new() })
    }

    /// Creates a spool that survives being overwritten, at twice the disk space.
    pub(crate) fn with_spare(path: &Path) -> io::Result<Self> {
        let writer = Self::create(path)?;
        writer.tail.lock().spare = Some(create_unnamed(&path.with_extension("spare"))?);
        Ok(writer)
    }

    /// Continues at a path, with all output so far.
    pub(crate) fn move_to(&self, path: &Path) -> io::Result<()> {
        let mut tail = self.tail.lock();
        tail.repair()?;
        move_file(&mut tail.file, path)
    }

    /// Makes the output durable.
    pub(crate) fn finish(&self, at: Timestamp) -> io::Result<()> {
        let mut tail = self.tail.lock();
        tail.note_dropped(at)?;
        tail.repair()?;
        tail.file.sync_data()
    }
}

impl OutputSink for SpoolWriter {
    fn write(&self, OutputChunk { at, stream, text }: OutputChunk) {
        let stream = match stream {
            OutputStream::Stdout => Stream::Stdout,
            OutputStream::Stderr => Stream::Stderr,
            OutputStream::System => Stream::System,
        };
        let mut tail = self.tail.lock();
        if let Err(error) = tail.note_dropped(at).and_then(|()| tail.append(&Chunk { at, stream, text })) {
            tail.dropped.get_or_insert((0, error)).0 += 1;
        }
        self.written.notify_one();
    }
}

/// A place between two frames.
#[derive(Clone, Copy, Debug, Default)]
struct Cursor {
    chunks: u64,
    offset: u64,
}

/// Reads an attempt's output while it grows.
#[derive(Debug)]
pub(crate) struct SpoolReader {
    path: PathBuf,
    end: Cursor,
    /// Where the last read began. The next one starts there or later, unless the agent has changed nodes.
    last_read: Cursor,
}

/// Returns `None` at the end of the file, and at a frame that is incomplete or was torn by a power failure.
fn next_frame(file: &mut BufReader<File>, cursor: &mut Cursor) -> io::Result<Option<Vec<u8>>> {
    let mut read = |bytes: &mut [u8]| match file.read_exact(bytes) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(false),
        result => result.map(|()| true),
    };
    let (mut length, mut checksum) = ([0; 4], [0; 4]);
    if !(read(&mut length)? && read(&mut checksum)?) {
        return Ok(None);
    }
    let length = u32::from_le_bytes(length) as usize;
    if !(1..=FRAME_BYTES_MAX).contains(&length) {
        return Ok(None);
    }
    let mut body = vec![0; length];
    if !read(&mut body)? || crc32c::crc32c(&body) != u32::from_le_bytes(checksum) {
        return Ok(None);
    }
    cursor.chunks += 1;
    cursor.offset += (HEADER_BYTES + length) as u64;
    Ok(Some(body))
}

impl SpoolReader {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, end: Cursor::default(), last_read: Cursor::default() }
    }

    /// The number of chunks at the last [`Self::refresh`].
    pub(crate) fn chunks(&self) -> u64 {
        self.end.chunks
    }

    fn open_at(&self, cursor: Cursor) -> io::Result<BufReader<File>> {
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(cursor.offset))?;
        Ok(BufReader::new(file))
    }

    /// Counts the chunks that were appended.
    pub(crate) fn refresh(&mut self) -> io::Result<()> {
        let mut file = match self.open_at(self.end) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            file => file?,
        };
        while next_frame(&mut file, &mut self.end)?.is_some() {}
        Ok(())
    }

    /// Call it while the supervisor runs, which rewrites a file that a restore has removed or truncated.
    pub(crate) fn forget_if_truncated(&mut self) {
        if self.path.metadata().map_or(0, |found| found.len()) < self.end.offset {
            self.end = Cursor::default();
        }
    }

    /// Call it after the supervisor has exited. Replaces a damaged rest of the output, and adds notes of other damage.
    pub(crate) fn note_damage(&mut self, at: Timestamp, mut notes: Vec<&str>) -> io::Result<()> {
        self.refresh()?;
        if self.path.metadata().is_ok_and(|found| found.len() > self.end.offset) {
            notes.insert(0, "the rest of the output was damaged on the host, and is lost");
        }
        if notes.is_empty() {
            return Ok(());
        }
        let file = File::options().write(true).create(true).truncate(false).open(&self.path)?;
        file.set_len(self.end.offset)?;
        let mut tail = Tail { file, spare: None, offset: self.end.offset, dropped: None };
        notes
            .into_iter()
            .try_for_each(|text| tail.append(&Chunk { at, stream: Stream::System, text: text.into() }))
    }

    /// Reads chunks until they fill `room`, which is reduced by their size.
    pub(crate) fn read(&mut self, from: u64, room: &mut usize) -> io::Result<Vec<Chunk>> {
        let mut chunks = Vec::new();
        if from >= self.end.chunks {
            return Ok(chunks);
        }
        let mut cursor = if self.last_read.chunks <= from { self.last_read } else { Cursor::default() };
        let mut file = match self.open_at(cursor) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            file => Some(file?),
        };
        while cursor.chunks < self.end.chunks && (*room > 0 || chunks.is_empty()) {
            if cursor.chunks == from {
                self.last_read = cursor;
            }
            let Some(body) = file.as_mut().map_or(Ok(None), |file| next_frame(file, &mut cursor))? else {
                // These chunks were counted, so a note takes the number of each.
                let text = "a line is lost: its file on the host was damaged or overwritten";
                let note = Chunk { at: SystemClock.now(), stream: Stream::System, text: text.into() };
                for _ in cursor.chunks.max(from)..self.end.chunks {
                    chunks.push(note.clone());
                    *room = room.saturating_sub(text.len() + CHUNK_OVERHEAD_BYTES);
                    if *room == 0 {
                        break;
                    }
                }
                break;
            };
            if cursor.chunks > from {
                let chunk = codec::decode::<Chunk, FRAME_BYTES_MAX>("a chunk of output", &body);
                let chunk = chunk.map_err(|error| io::Error::other(error.to_string()))?;
                *room = room.saturating_sub(chunk.text.len() + CHUNK_OVERHEAD_BYTES);
                chunks.push(chunk);
            }
        }
        Ok(chunks)
    }
}

/// Appends an attempt's artifacts. The file counts only as far as the attempt's end lists them.
pub(crate) struct ArtifactSpool(pub(crate) File);

impl ArtifactWriter for ArtifactSpool {
    fn write(&mut self, bytes: Vec<u8>) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(std::future::ready(self.0.write_all(&bytes)))
    }

    fn take_back(&mut self, bytes: u64) -> BoxFuture<'_, io::Result<()>> {
        let back = SeekFrom::Current(0_i64.saturating_sub_unsigned(bytes));
        Box::pin(std::future::ready(self.0.seek(back).and_then(|kept| self.0.set_len(kept))))
    }

    fn finish(self: Box<Self>) -> BoxFuture<'static, io::Result<()>> {
        Box::pin(async move { tokio::fs::File::from_std(self.0).sync_data().await })
    }
}

/// Reads up to `room` of the first `total` bytes of an attempt's artifacts.
pub(crate) fn read_artifacts(path: &Path, from: u64, total: u64, room: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(total.saturating_sub(from)).unwrap_or(usize::MAX).min(room)];
    if !bytes.is_empty() {
        File::open(path)?.read_exact_at(&mut bytes, from)?;
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spool(directory: &Path, lines: &[&str]) -> (SpoolWriter, SpoolReader) {
        let path = directory.join("output");
        let writer = SpoolWriter::with_spare(&path).unwrap();
        lines.iter().for_each(|line| write(&writer, line));
        let mut reader = SpoolReader::new(path);
        reader.refresh().unwrap();
        (writer, reader)
    }

    fn write(writer: &SpoolWriter, text: &str) {
        writer.write(OutputChunk { at: Timestamp(1), stream: OutputStream::Stdout, text: text.into() });
    }

    fn texts(reader: &mut SpoolReader, from: u64, mut room: usize) -> Vec<String> {
        reader.read(from, &mut room).unwrap().into_iter().map(|chunk| chunk.text).collect()
    }

    #[test]
    fn output_is_read_from_any_position_in_any_order() {
        let directory = tempfile::tempdir().unwrap();
        let (writer, mut reader) = spool(directory.path(), &["a", "", "c"]);
        assert_eq!(texts(&mut reader, 2, 1_000), ["c"]);
        assert_eq!(texts(&mut reader, 0, 1_000), ["a", "", "c"]);
        assert_eq!(texts(&mut reader, 1, 1), [""], "at least one chunk");
        assert!(texts(&mut reader, 9, 1_000).is_empty());
        write(&writer, "d");
        reader.refresh().unwrap();
        assert_eq!(texts(&mut reader, 3, 1_000), ["d"]);
    }

    #[test]
    fn output_survives_a_backup_that_is_copied_over_it() {
        let directory = tempfile::tempdir().unwrap();
        let (writer, mut reader) = spool(directory.path(), &["a"]);
        let backup = std::fs::read(&reader.path).unwrap();
        write(&writer, "b");

        std::fs::write(&reader.path, &backup).unwrap();
        write(&writer, "c");
        reader.refresh().unwrap();
        assert_eq!(texts(&mut reader, 0, 1_000), ["a", "b", "c"]);

        std::fs::write(&reader.path, &backup).unwrap();
        assert!(matches!(&texts(&mut reader, 2, 1_000)[..], [note] if note.contains("lost")));
        writer.finish(Timestamp(2)).unwrap();
        assert_eq!(texts(&mut reader, 0, 1_000), ["a", "b", "c"]);
    }

    #[test]
    fn output_is_awaited_while_its_file_is_missing() {
        let directory = tempfile::tempdir().unwrap();
        let (writer, mut reader) = spool(directory.path(), &["a"]);
        std::fs::remove_file(&reader.path).unwrap();
        reader.forget_if_truncated();
        assert!(texts(&mut reader, 0, 1_000).is_empty());

        writer.move_to(&reader.path).unwrap();
        reader.refresh().unwrap();
        assert_eq!(texts(&mut reader, 0, 1_000), ["a"]);
    }

    #[test]
    fn a_torn_tail_is_not_output() {
        let directory = tempfile::tempdir().unwrap();
        let (_, whole) = spool(directory.path(), &["first", "second"]);
        let bytes = std::fs::read(&whole.path).unwrap();
        let cut = &bytes[..bytes.len() - 1];
        for (content, chunks) in
            [(cut.to_vec(), 1), ([cut, b"?"].concat(), 1), ([&bytes[..], &[0; 64]].concat(), 2)]
        {
            std::fs::write(&whole.path, content).unwrap();
            let mut reader = SpoolReader::new(whole.path.clone());
            reader.refresh().unwrap();
            assert_eq!(reader.chunks(), chunks);
        }
    }

    #[test]
    fn output_that_cannot_be_stored_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let (_, mut reader) = spool(directory.path(), &[&"x".repeat(FRAME_BYTES_MAX), "next"]);
        let texts = texts(&mut reader, 0, 1_000);
        assert!(texts[0].contains("could not be stored") && texts[1] == "next", "{texts:?}");
    }

    #[test]
    fn artifacts_are_read_only_as_far_as_they_are_listed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("artifacts");
        assert_eq!(read_artifacts(&path, 0, 0, 10).unwrap(), b"");
        std::fs::write(&path, "abcdef").unwrap();
        assert_eq!(read_artifacts(&path, 1, 4, 10).unwrap(), b"bcd");
        assert_eq!(read_artifacts(&path, 1, 4, 2).unwrap(), b"bc");
    }
}

#[cfg(test)]
mod pins {
    use super::*;

    escapement_pins::pin!("spool": Chunk);
}
