//! The output of attempts on agents and external workers, whose upload may continue after this node has restarted.

use std::io;
use std::sync::Arc;

use escapement_actors::ports::{OutputChunk, OutputSink as _, OutputStream};
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::error_line::LineDigest;
use futures::future::BoxFuture;

use super::{
    CapturedOutput, LINE_OVERHEAD_BYTES, LineStream, OUTPUT_BYTES_MAX, OVERRUN_NOTICE, SYSTEM_BYTES_MAX,
    Sink, SinkState, TRUNCATED_NOTICE, WAITING_BYTES_MAX,
};

/// More chunks than fit into the limits of one attempt, even if all are empty.
const CHUNKS_MAX: u64 = ((OUTPUT_BYTES_MAX + SYSTEM_BYTES_MAX) / LINE_OVERHEAD_BYTES + 2) as u64;
const GAP_NOTICE: &str =
    "lines may be missing here: the log was rotated, deleted or unavailable when the agent read it again";

/// A place in a log that does not depend on where the log starts.
#[derive(Clone, Copy, Default)]
struct LogMark {
    /// The latest time of any line. The times of two streams can be out of order.
    latest: Timestamp,
    /// The first line with that time, and all that follow it.
    lines: u64,
}

impl LogMark {
    fn advance(&mut self, at: Timestamp) {
        if at > self.latest {
            *self = Self { latest: at, lines: 0 };
        }
        self.lines += 1;
    }
}

/// Appends to the output of one attempt, and counts its chunks.
pub struct UploadedOutput {
    sink: Sink,
    chunks: u64,
    stored: LogMark,
    /// How far an upload has come since it was rewound, while it repeats stored lines.
    repeated: Option<LogMark>,
}

impl std::fmt::Debug for UploadedOutput {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("UploadedOutput").field("chunks", &self.chunks).finish_non_exhaustive()
    }
}

impl UploadedOutput {
    /// Continues after whatever this node has of the attempt. Each chunk is stored as one line, and a crash loses
    /// only the last lines, so their number is the position.
    ///
    /// # Errors
    /// Any storage or disk error.
    pub fn resume(
        output: Arc<CapturedOutput>,
        tenant: TenantId,
        execution: ExecutionId,
        attempt: u32,
    ) -> io::Result<Self> {
        let (mut state, mut chunks) = (SinkState::default(), 0);
        let mut stored = LogMark::default();
        let mut place = (execution, attempt, 0);
        while let Some((key, pack)) = output.pack_from(place, attempt)? {
            for line in pack.iter() {
                let is_system = line.stream == LineStream::System;
                if is_system && [TRUNCATED_NOTICE, OVERRUN_NOTICE].contains(&line.text.as_str()) {
                    state.cut = true;
                    continue;
                }
                let bytes = if is_system { &mut state.system_bytes } else { &mut state.bytes };
                *bytes += line.text.len() + LINE_OVERHEAD_BYTES;
                if line.stream == LineStream::Stderr {
                    state.error_line.push(&line.text);
                }
                chunks += 1;
                stored.advance(line.at);
            }
            state.open_pack = Some(key.2);
            place.2 = key.2.saturating_add(1);
        }
        let sink = Sink { output, tenant, execution, attempt, state: state.into() };
        Ok(Self { sink, chunks, stored, repeated: None })
    }

    /// Returns to position 0, for a log that is read again and may have lost its start. Lines that are already stored
    /// are recognized by their times.
    pub fn rewind(&mut self) {
        self.chunks = 0;
        self.repeated = (self.stored.lines > 0).then(LogMark::default);
    }

    /// Whether the next chunk is already stored. Notes a gap if the log starts after the stored lines.
    fn skip_repeat(&mut self, at: Timestamp) -> bool {
        let Some(repeated) = &mut self.repeated else { return false };
        repeated.advance(at);
        if (repeated.latest, repeated.lines) <= (self.stored.latest, self.stored.lines) {
            return true;
        }

        self.repeated = None;
        if self.chunks == 0 {
            // With the time of the next line, the notice would count as a line of the log.
            let at = self.stored.latest;
            self.sink.write(OutputChunk { at, stream: OutputStream::System, text: GAP_NOTICE.into() });
        }
        false
    }

    /// The number of chunks that were accepted.
    #[must_use]
    pub fn chunks(&self) -> u64 {
        self.chunks
    }

    /// The last line of standard error among them.
    #[must_use]
    pub fn error_line(&self) -> Option<LineDigest> {
        self.sink.error_line()
    }

    /// Whether the backlog of unwritten output leaves room for an upload. An agent can send it again later, so its
    /// output need not be cut off.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.sink.output.waiting.lock().bytes < WAITING_BYTES_MAX / 2
    }

    /// Resolves once every accepted chunk is written to disk, so that the agent can delete its copy.
    pub async fn written(&self) {
        let Sink { output, execution, attempt, .. } = &self.sink;
        let keys = (*execution, *attempt, 0)..=(*execution, *attempt, u32::MAX);
        let is_buffered = || {
            let buffer = output.waiting.lock();
            buffer.packs.range(keys.clone()).chain(buffer.writing.range(keys.clone())).next().is_some()
        };
        loop {
            let flushed = output.written.notified();
            if !is_buffered() {
                return;
            }
            output.wake.notify_one();
            flushed.await;
        }
    }

    /// Resolves once every accepted chunk would outlive this process. Returns `None` if none is buffered.
    #[must_use]
    pub fn write_ahead(&self) -> Option<BoxFuture<'static, io::Result<()>>> {
        self.sink.output.write_ahead(std::iter::once((self.sink.execution, self.sink.tenant)))
    }

    /// Accepts the next chunk. Beyond the limits of an attempt, it is counted but not stored.
    pub fn append(&mut self, chunk: OutputChunk) {
        if self.chunks < CHUNKS_MAX && !self.skip_repeat(chunk.at) {
            self.stored.advance(chunk.at);
            self.sink.write(chunk);
        }
        self.chunks += 1;
    }
}
