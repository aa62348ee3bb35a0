//! Reads and stores the output of many attempts at once, for second copies and when their tenant moves to another shard.
//!
//! Invariant: a copied line keeps its cursor, so a reader can continue on the target, and a repeated copy replaces
//! the first.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_boxed::boxed;
use serde::{Deserialize, Serialize};

use super::{CapturedOutput, ENCODED_LINE_BYTES, OutputCursor, OutputLine, OutputPage, Pack, PackKey};

/// The size at which a batch ends.
const BATCH_BYTES: usize = 1024 * 1024;

/// Where a read of one attempt's output starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputPosition {
    /// The ID under which the output is stored.
    pub execution: ExecutionId,
    /// The attempt's number.
    pub attempt: u32,
    /// The last line that was read.
    pub after: Option<OutputCursor>,
}

/// For the first positions of a request: the output, or why it cannot be read. Only the last page can be partial.
pub type OutputBatch = Vec<Result<OutputPage, String>>;

impl CapturedOutput {
    /// Reads from each position in turn, up to about 1 MiB in total.
    pub fn read_batch(&self, positions: &[OutputPosition]) -> OutputBatch {
        let mut bytes = 0;
        let read = |position: &OutputPosition| {
            (bytes < BATCH_BYTES).then(|| self.read_counted(*position, &mut bytes))
        };
        positions.iter().map_while(read).collect()
    }

    /// Takes the ids and the tenants of the executions whose output was flushed since the last call.
    pub fn take_flushed(&self) -> BTreeMap<ExecutionId, TenantId> {
        self.flushed_executions.lock().replace(BTreeMap::new()).unwrap_or_default()
    }

    /// The number of an attempt's packs, or 0 if some are known to be lost. Only `is_read` finds all damage.
    #[must_use]
    pub fn intact_packs(&self, execution: ExecutionId, attempt: u32, is_read: bool) -> u32 {
        let keys = (execution, attempt, 0)..=(execution, attempt, u32::MAX);
        let buffered = {
            let buffer = self.waiting.lock();
            buffer
                .packs
                .range(keys.clone())
                .chain(buffer.writing.range(keys.clone()))
                .map(|(key, _)| key.2)
                .max()
        };
        let last = buffered.max(self.packs.last(*keys.start(), *keys.end()).ok().flatten());

        let is_intact = |pack| {
            let found = self.pack_from((execution, attempt, pack), attempt);
            found.is_ok_and(|found| !found.is_some_and(|(_, lines)| lines.iter().any(OutputLine::marks_loss)))
        };
        last.filter(|last| !is_read || (0..=*last).all(is_intact)).map_or(0, |last| last.saturating_add(1))
    }

    fn read_counted(&self, position: OutputPosition, bytes: &mut usize) -> Result<OutputPage, String> {
        let OutputPosition { execution, attempt, after } = position;
        let mut page = OutputPage::default();
        let mut place = (execution, attempt, after.map_or(0, |after| after.pack));
        while let Some((key, pack)) = self.pack_from(place, attempt).map_err(|error| error.to_string())? {
            let cursors = (0..).map(|line| OutputCursor { attempt, pack: key.2, line });
            for (line, cursor) in pack.iter().zip(cursors).filter(|(_, cursor)| Some(*cursor) > after) {
                if *bytes >= BATCH_BYTES {
                    page.next = page.places.last().copied();
                    return Ok(page);
                }
                *bytes += line.text.len() + ENCODED_LINE_BYTES;
                page.lines.push(line.clone());
                page.places.push(cursor);
            }
            place.2 = key.2.saturating_add(1);
        }
        Ok(page)
    }

    /// Stores the whole output of each of some attempts, and resolves once it is on disk.
    #[boxed]
    pub async fn store_copies(&self, tenant: TenantId, copies: Vec<(ExecutionId, OutputPage)>) {
        let mut packs: BTreeMap<PackKey, Pack> = BTreeMap::new();
        for (execution, page) in copies {
            for (line, cursor) in page.lines.into_iter().zip(page.places) {
                packs.entry((execution, cursor.attempt, cursor.pack)).or_default().push(line);
            }
        }
        // One flush takes all of them, so any of the keys shows when they are written.
        let Some(first) = packs.keys().next().copied() else { return };
        {
            let mut buffer = self.waiting.lock();
            buffer.owners.extend(packs.keys().map(|key| (key.0, tenant)));
            buffer.packs.extend(packs.into_iter().map(|(key, pack)| (key, Arc::new(pack))));
        }
        let is_buffered = || {
            let buffer = self.waiting.lock();
            buffer.packs.contains_key(&first) || buffer.writing.contains_key(&first)
        };
        loop {
            let flushed = self.written.notified();
            if !is_buffered() {
                return;
            }
            self.wake.notify_one();
            flushed.await;
        }
    }
}
