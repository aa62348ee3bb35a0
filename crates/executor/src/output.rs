//! Captures an attempt's output as lines, up to a size limit.
//!
//! Invariant: the lines of one attempt never exceed its limit, except for a few reports of progress. Of longer output, the head is written as it
//! arrives and the tail, where errors usually are, when the output ends. A system line between them says how
//! much was omitted. Excess output is still read, so a program never blocks on a full pipe. Secrets are
//! masked before anything is split or omitted.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use escapement_actors::ports::{Clock, OutputChunk, OutputSink, OutputStream};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::progress;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _};

use super::junit::{Observed, Selection};
use super::mask::{Ending, Mask};

/// Size of the read buffer.
const READ_BYTES: usize = 8 * 1024;
/// Maximum line length in bytes. Longer lines are split.
const LINE_BYTES_MAX: usize = 16 * 1024;
/// Bytes charged per line in addition to its text, so that empty lines count toward the limit too.
const LINE_OVERHEAD_BYTES: usize = 16;
/// The tail gets the limit divided by this. The next constant caps it, because the tail is held in memory.
const TAIL_DIVISOR: usize = 4;
const TAIL_BYTES_MAX: usize = 256 * 1024;
/// Reports of progress are useless at the end, so some are written although the head is full.
const LATE_PROGRESS_INTERVAL: Span = Span::seconds(10);
const LATE_PROGRESS_BYTES_MAX: usize = 64 * 1024;

/// Collects the output of one attempt. Cloning is cheap, and clones share the limit.
#[derive(Clone)]
pub(crate) struct Transcript(Arc<Inner>);

struct Inner {
    sink: Arc<dyn OutputSink>,
    clock: Arc<dyn Clock>,
    bound: usize,
    mask: Mask,
    is_interrupted: AtomicBool,
    watches_runner: AtomicBool,
    has_denial: AtomicBool,
    observed: Mutex<Observed>,
    lines: Mutex<Lines>,
}

#[derive(Default)]
struct Lines {
    /// Bytes of the head, which is already written.
    head_bytes: usize,
    /// The tail so far, and its size in bytes.
    tail: VecDeque<OutputChunk>,
    tail_bytes: usize,
    /// The number of omitted lines, and their size in bytes.
    omitted: u64,
    omitted_bytes: u64,
    /// When a report of progress has last bypassed the tail, and the bytes of all that did.
    progress: (Timestamp, usize),
}

impl Transcript {
    pub(crate) fn new(sink: Arc<dyn OutputSink>, clock: Arc<dyn Clock>, bound: usize) -> Self {
        Self::masked(sink, clock, bound, Mask::default())
    }

    /// A transcript that masks secrets in all output.
    pub(crate) fn masked(sink: Arc<dyn OutputSink>, clock: Arc<dyn Clock>, bound: usize, mask: Mask) -> Self {
        let is_interrupted = AtomicBool::new(false);
        let lines = Mutex::default();
        Self(Arc::new(Inner {
            sink,
            clock,
            bound,
            mask,
            is_interrupted,
            watches_runner: AtomicBool::new(false),
            has_denial: AtomicBool::new(false),
            observed: Mutex::default(),
            lines,
        }))
    }

    pub(crate) fn mask(&self) -> &Mask {
        &self.0.mask
    }

    /// Records that the program is being stopped, so its output may end in the middle of a secret.
    pub(crate) fn interrupt(&self) {
        self.0.is_interrupted.store(true, Ordering::Relaxed);
    }

    /// Starts to search the output for the lines in which the test runner of these commands says what its report leaves out.
    pub(crate) fn watch_runner(&self, commands: &str) {
        self.0.observed.lock().read_command(commands);
        self.0.watches_runner.store(true, Ordering::Relaxed);
    }

    /// Records which cases the runner was told to run, and whether that left it none.
    pub(crate) fn note_selection(&self, selection: Option<Selection>, is_idle: bool) {
        let mut observed = self.0.observed.lock();
        observed.selection = selection;
        observed.is_idle = is_idle;
    }

    /// Whether the program has reported a lack of permission on standard error.
    pub(crate) fn has_denial(&self) -> bool {
        self.0.has_denial.load(Ordering::Relaxed)
    }

    /// What was noted about the test runner.
    pub(crate) fn take_observed(&self) -> Observed {
        std::mem::take(&mut *self.0.observed.lock())
    }

    /// Writes a message from the scheduler. These are few, so they do not count toward the limit.
    pub(crate) fn system(&self, text: impl Into<String>) {
        self.0.system(self.0.mask.text(text.into()));
    }

    /// Writes the buffered tail. Call this before reporting how the attempt ended.
    pub(crate) fn finish(&self) {
        self.0.finish();
    }

    /// Takes a whole line. How it is split does not depend on how it has arrived.
    pub(crate) fn whole_line(&self, stream: OutputStream, bytes: &[u8]) {
        let mut line =
            self.0.mask.bytes(bytes.strip_suffix(b"\n").unwrap_or(bytes).to_vec(), Ending::Complete);
        line.push(b'\n');
        self.0.split(stream, &line, &mut Vec::new());
    }

    /// Reads a pipe to its end, line by line, and returns the first `bytes_max` bytes. They are not masked.
    pub(crate) async fn copy(
        &self,
        stream: OutputStream,
        mut pipe: impl AsyncRead + Unpin,
        bytes_max: usize,
    ) -> Vec<u8> {
        let mut kept = Vec::new();
        let mut masking = self.0.mask.stream();
        let mut masked = Vec::new();
        let mut pending = Vec::new();
        let mut buffer = [0_u8; READ_BYTES];
        let ending = loop {
            match pipe.read(&mut buffer).await {
                Ok(0) if self.0.is_interrupted.load(Ordering::Relaxed) => break Ending::Truncated,
                Ok(0) => break Ending::Complete,
                Ok(read) => {
                    kept.extend_from_slice(&buffer[..read.min(bytes_max - kept.len())]);
                    masking.push(&buffer[..read], &mut masked);
                }
                Err(error) => {
                    self.system(format!("cannot read the output: {error}"));
                    break Ending::Truncated;
                }
            }
            self.0.split(stream, &masked, &mut pending);
            masked.clear();
            if !self.0.mask.is_empty() {
                // A program can write faster than its output is masked, and other attempts share this thread.
                tokio::task::yield_now().await;
            }
        };
        masking.finish(ending, &mut masked);
        self.0.split(stream, &masked, &mut pending);
        if !pending.is_empty() {
            self.0.line(stream, pending.strip_suffix(b"\r").unwrap_or(&pending));
        }
        kept
    }
}

impl Inner {
    fn system(&self, text: String) {
        self.sink.write(OutputChunk { at: self.clock.now(), stream: OutputStream::System, text });
    }

    /// Splits bytes into lines. `pending` holds the incomplete line between calls.
    fn split(&self, stream: OutputStream, bytes: &[u8], pending: &mut Vec<u8>) {
        for piece in bytes.chunks(READ_BYTES).flat_map(|chunk| chunk.split_inclusive(|byte| *byte == b'\n')) {
            pending.extend_from_slice(piece);
            if let Some(line) = pending.strip_suffix(b"\n") {
                self.line(stream, line.strip_suffix(b"\r").unwrap_or(line));
                pending.clear();
            } else if pending.len() >= LINE_BYTES_MAX {
                let broken = split_point(pending);
                self.line(stream, &pending[..broken]);
                pending.drain(..broken);
            }
        }
    }

    /// Writes a line if it fits in the head, and otherwise buffers it in the tail.
    fn line(&self, stream: OutputStream, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes).into_owned();
        // Go and Node.js write the first letter in lower case.
        if stream == OutputStream::Stderr && text.contains("ermission denied") {
            self.has_denial.store(true, Ordering::Relaxed);
        }
        if self.watches_runner.load(Ordering::Relaxed) {
            self.observed.lock().read_line(&text);
        }
        let chunk = OutputChunk { at: self.clock.now(), stream, text };
        let end = (self.bound / TAIL_DIVISOR).min(TAIL_BYTES_MAX);
        let mut lines = self.lines.lock();
        if lines.tail.is_empty() && lines.head_bytes + cost(&chunk) <= self.bound - end {
            lines.head_bytes += cost(&chunk);
            self.sink.write(chunk);
            return;
        }
        let (reported_at, reported_bytes) = lines.progress;
        if progress::parse(&chunk.text).is_some()
            && chunk.at.since(reported_at) >= LATE_PROGRESS_INTERVAL
            && reported_bytes + cost(&chunk) <= LATE_PROGRESS_BYTES_MAX
        {
            lines.progress = (chunk.at, reported_bytes + cost(&chunk));
            self.sink.write(chunk);
            return;
        }
        lines.tail_bytes += cost(&chunk);
        lines.tail.push_back(chunk);
        while lines.tail_bytes > end
            && let Some(oldest) = lines.tail.pop_front()
        {
            if lines.omitted == 0 {
                self.system(format!(
                    "output exceeds {} bytes: the last lines will follow when the output ends",
                    self.bound
                ));
            }
            lines.tail_bytes -= cost(&oldest);
            lines.omitted += 1;
            lines.omitted_bytes += oldest.text.len() as u64 + 1;
        }
    }

    fn finish(&self) {
        let Lines { tail, omitted, omitted_bytes, .. } = std::mem::take(&mut *self.lines.lock());
        if omitted > 0 {
            self.system(format!("{omitted} lines ({omitted_bytes} bytes) omitted"));
        }
        tail.into_iter().for_each(|chunk| self.sink.write(chunk));
    }
}

/// Flushes the tail of an aborted attempt too.
impl Drop for Inner {
    fn drop(&mut self) {
        self.finish();
    }
}

fn cost(chunk: &OutputChunk) -> usize {
    chunk.text.len() + LINE_OVERHEAD_BYTES
}

/// The index at which to split a long line, on a character boundary.
fn split_point(bytes: &[u8]) -> usize {
    let is_inside = |at: &usize| bytes[*at] & 0b1100_0000 == 0b1000_0000;
    let end = bytes.len() - 1;
    (end.saturating_sub(3)..=end).rev().find(|at| !is_inside(at)).filter(|at| *at > 0).unwrap_or(bytes.len())
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{Lines as Captured, clock};
    use super::*;

    /// The lines captured from this text under a limit.
    async fn check(text: &[u8], bound: usize) -> Vec<String> {
        let lines = Captured::new();
        Transcript::new(lines.clone(), clock(), bound).copy(OutputStream::Stdout, text, 0).await;
        lines.all().into_iter().map(|(_, text)| text).collect()
    }

    #[tokio::test]
    async fn output_is_split_at_line_endings() {
        assert_eq!(check(b"a\nb\r\n\nc", 1_000).await, ["a", "b", "", "c"]);
        assert_eq!(check(b"", 1_000).await, [] as [&str; 0]);
        assert_eq!(check(b"\xff!\n", 1_000).await, ["\u{fffd}!"]);
    }

    #[tokio::test]
    async fn a_carriage_return_survives_the_split_of_a_long_line() {
        let text = format!("{}end", "\r".repeat(3 * LINE_BYTES_MAX));
        assert!(check(text.as_bytes(), 1 << 20).await.concat() == text);
    }

    #[tokio::test]
    async fn long_output_keeps_its_head_and_tail() {
        let text: String = (1_000..2_000).map(|number| format!("{number}\n")).collect();
        // A line costs 20: three quarters of the limit are for the head.
        assert_eq!(
            check(text.as_bytes(), 160).await,
            [
                "1000",
                "1001",
                "1002",
                "1003",
                "1004",
                "1005",
                "output exceeds 160 bytes: the last lines will follow when the output ends",
                "992 lines (4960 bytes) omitted",
                "1998",
                "1999",
            ]
        );
        assert_eq!(check(&text.as_bytes()[..40], 160).await.len(), 8, "output within the limit is complete");
    }

    #[tokio::test]
    async fn a_long_line_is_split_at_a_character_boundary() {
        let text = "ä".repeat(20_000);
        let lines = check(text.as_bytes(), 1_000_000).await;
        assert!(lines.len() > 1 && lines.iter().all(|line| line.len() <= LINE_BYTES_MAX + 8 * 1024));
        assert_eq!(lines.concat(), text);
    }
}
