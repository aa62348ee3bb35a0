//! A byte stream stored in chunks.

use std::io::{self, Read, Write};

/// Reads chunks as one stream, holding one in memory at a time.
#[derive(Debug)]
pub struct PieceReader<F> {
    next: F,
    piece: Vec<u8>,
    read: usize,
}

impl<F: FnMut() -> io::Result<Option<Vec<u8>>>> PieceReader<F> {
    /// Reads the chunks that `next` returns until it returns `None`.
    pub fn new(next: F) -> Self {
        Self { next, piece: Vec::new(), read: 0 }
    }
}

impl<F: FnMut() -> io::Result<Option<Vec<u8>>>> Read for PieceReader<F> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        while self.read == self.piece.len() {
            let Some(piece) = (self.next)()? else { return Ok(0) };
            self.piece = piece;
            self.read = 0;
        }
        let left = &self.piece[self.read..];
        let taken = left.len().min(to.len());
        to[..taken].copy_from_slice(&left[..taken]);
        self.read += taken;
        Ok(taken)
    }
}

/// Splits written bytes into fixed-size chunks. Only the last may be shorter.
#[derive(Debug)]
pub struct PieceWriter<F> {
    put: F,
    length: usize,
    buffer: Vec<u8>,
}

impl<F: FnMut(&[u8]) -> io::Result<()>> PieceWriter<F> {
    /// Passes chunks of this length to `put`.
    pub fn new(length: usize, put: F) -> Self {
        Self { put, length, buffer: Vec::with_capacity(length) }
    }

    /// Writes the remaining bytes.
    ///
    /// # Errors
    /// Any error from `put`.
    pub fn finish(mut self) -> io::Result<()> {
        self.write_buffer()
    }

    fn write_buffer(&mut self) -> io::Result<()> {
        if !self.buffer.is_empty() {
            (self.put)(&self.buffer)?;
            self.buffer.clear();
        }
        Ok(())
    }
}

impl<F: FnMut(&[u8]) -> io::Result<()>> Write for PieceWriter<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = bytes.len().min(self.length - self.buffer.len());
        self.buffer.extend_from_slice(&bytes[..taken]);
        if self.buffer.len() == self.length {
            self.write_buffer()?;
        }
        Ok(taken)
    }

    /// Does nothing: a chunk is written when it is full, and the last one by [`PieceWriter::finish`].
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_round_trips_through_chunks() {
        let mut pieces = Vec::new();
        let mut writer = PieceWriter::new(4, |piece: &[u8]| {
            pieces.push(piece.to_vec());
            Ok(())
        });
        for part in ["a", "bcdefgh", "", "ij"] {
            writer.write_all(part.as_bytes()).expect("memory");
        }
        writer.finish().expect("memory");
        assert_eq!(pieces, [b"abcd".to_vec(), b"efgh".to_vec(), b"ij".to_vec()]);
        let mut stored = pieces.into_iter();
        let mut text = String::new();
        PieceReader::new(|| Ok(stored.next())).read_to_string(&mut text).expect("memory");
        assert_eq!(text, "abcdefghij");
    }
}
