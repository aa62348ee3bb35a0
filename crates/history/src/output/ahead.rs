//! Writes the output of attempts that have ended, before their results are reported, and that of external workers before it
//! is acknowledged.
//!
//! A write to the operating system outlives the process, and costs no sync. The packs stay in the buffer for readers, and the
//! next flush only syncs and indexes them. If the process dies before that, the next start indexes them.
//!
//! Invariant: a pack is appended again only if it has grown. A start looks for missing rows only if the last pack has none,
//! so a repeated pack at the end of a file would hide those before it.

use std::io;

use escapement_base::identifier::{ExecutionId, TenantId};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::packs::Appender;
use super::{CapturedOutput, OutputBuffer, Owners, PackMap};

impl OutputBuffer {
    fn packs_of(&self, executions: &Owners) -> PackMap {
        let mut found = PackMap::new();
        for execution in executions.keys() {
            let keys = (*execution, 0, 0)..=(*execution, u32::MAX, u32::MAX);
            for (key, pack) in self.packs.range(keys.clone()).chain(self.writing.range(keys)) {
                found.insert(*key, pack.clone());
            }
        }
        found
    }
}

/// Appends those of the packs that are not in a file yet.
pub(super) fn append_once(
    appender: &mut Appender<'_>,
    buffer: &Mutex<OutputBuffer>,
    mut packs: PackMap,
    owners: &Owners,
) -> io::Result<()> {
    let before = buffer.lock();
    packs.retain(|key, pack| before.appended.get(key) != Some(&pack.len()));
    drop(before);

    appender.append(&packs, owners)?;
    buffer.lock().appended.extend(packs.iter().map(|(key, pack)| (*key, pack.len())));
    Ok(())
}

impl CapturedOutput {
    /// Resolves once the buffered output of some executions is in a file. Returns `None` if they have none.
    pub(crate) fn write_ahead(
        &self,
        executions: impl Iterator<Item = (ExecutionId, TenantId)>,
    ) -> Option<BoxFuture<'static, io::Result<()>>> {
        let waiting = self.waiting.lock();
        if waiting.packs.is_empty() && waiting.writing.is_empty() {
            return None;
        }
        let owners = Owners::from_iter(executions);
        if waiting.packs_of(&owners).is_empty() {
            return None;
        }
        drop(waiting);

        let packs = self.packs.clone();
        let buffer = self.waiting.clone();
        Some(self.packs.behind(Box::new(move || {
            // Under this lock, no flush can write the packs between their selection and their append.
            let mut appender = packs.appender();
            let buffered = buffer.lock().packs_of(&owners);
            append_once(&mut appender, &buffer, buffered, &owners)
        })))
    }
}
