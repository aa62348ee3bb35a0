//! The index from tenant and task name to slot.
//!
//! An entry has eight bytes: the start of a hash of tenant and name, and then the slot. A lookup compares the names of
//! the few tasks with that hash. The hash is cryptographic, so that no tenant can choose names that make lookups slow.
//! The index is derived from the tasks and is not part of a snapshot.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use escapement_base::identifier::TenantId;

use crate::messages::record::Hash;
use crate::state::slots::Slots;
use crate::tasks::state::Task;

/// Maximum number of entries in one block.
const BLOCK: usize = 256;

/// Sorted entries, in blocks that are keyed by the lowest entry that they may hold. No block is empty. A clone shares the blocks.
#[derive(Clone, Debug, Default)]
pub(crate) struct NameIndex(BTreeMap<u64, Arc<Vec<u64>>>);

/// The lowest entry that a task with this name can have.
fn lowest_entry(tenant: TenantId, name: &str) -> u64 {
    let [first, second, third, fourth, ..] = Hash::of_all(&[&tenant.0.to_be_bytes(), name.as_bytes()]).0;
    u64::from_be_bytes([first, second, third, fourth, 0, 0, 0, 0])
}

/// The entry of a task. An unreadable definition has none.
fn entry_of(task: &Task) -> Option<u64> {
    Some(lowest_entry(task.tenant, task.definition.header().ok()?.name) | u64::from(task.slot))
}

impl NameIndex {
    /// Builds the index from all tasks.
    pub(crate) fn of(tasks: &Slots) -> Self {
        let mut entries: Vec<u64> = tasks.iter().filter_map(entry_of).collect();
        entries.sort_unstable();
        Self(entries.chunks(BLOCK).map(|block| (block[0], Arc::new(block.to_vec()))).collect())
    }

    pub(crate) fn add(&mut self, task: &Task) {
        if let Some(entry) = entry_of(task) {
            self.insert(entry);
        }
    }

    pub(crate) fn remove(&mut self, task: &Task) {
        if let Some(entry) = entry_of(task) {
            self.delete(entry);
        }
    }

    /// The slots of the tasks that may have this name, in ascending order.
    pub(crate) fn candidates(&self, tenant: TenantId, name: &str) -> impl Iterator<Item = u32> + use<'_> {
        let lowest = lowest_entry(tenant, name);
        self.entries_from(lowest).map_while(move |entry| u32::try_from(entry - lowest).ok())
    }

    fn entries_from(&self, lowest: u64) -> impl Iterator<Item = u64> {
        let first: &[u64] = match self.0.range(..=lowest).next_back() {
            Some((_, block)) => &block[block.partition_point(|entry| *entry < lowest)..],
            None => &[],
        };
        // Most lookups end in the first block, so the others are searched for only when they are needed.
        let later = std::iter::once_with(move || self.0.range((Bound::Excluded(lowest), Bound::Unbounded)));
        first.iter().chain(later.flatten().flat_map(|(_, block)| block.as_slice())).copied()
    }

    fn insert(&mut self, entry: u64) {
        let key = self.0.range(..=entry).next_back().map_or(0, |(key, _)| *key);
        let block = Arc::make_mut(self.0.entry(key).or_default());
        let Err(place) = block.binary_search(&entry) else { return };
        if block.len() < BLOCK {
            block.insert(place, entry);
            return;
        }

        let upper = block.split_off(BLOCK / 2);
        self.0.insert(upper[0], Arc::new(upper));
        self.insert(entry);
    }

    fn delete(&mut self, entry: u64) {
        let Some((&key, block)) = self.0.range_mut(..=entry).next_back() else { return };
        let Ok(place) = block.binary_search(&entry) else { return };
        let block = Arc::make_mut(block);
        block.remove(place);
        if block.is_empty() {
            self.0.remove(&key);
        } else if block.len() <= block.capacity() / 4 {
            block.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn the_index_agrees_with_a_plain_set(
            changes in prop::collection::vec((any::<bool>(), 0_u64..2_000), 0..4_000),
            emptied in 0_u64..2_000,
            lowest in 0_u64..2_000,
        ) {
            let mut index = NameIndex::default();
            let mut plain = BTreeSet::new();
            let removals = (0..emptied).map(|entry| (false, entry));
            for (is_added, entry) in changes.into_iter().chain(removals).chain([(true, 7)]) {
                if is_added {
                    index.insert(entry);
                    plain.insert(entry);
                } else {
                    index.delete(entry);
                    plain.remove(&entry);
                }
            }

            prop_assert!(index.entries_from(0).eq(plain.iter().copied()));
            prop_assert!(index.entries_from(lowest).eq(plain.range(lowest..).copied()));
            prop_assert!(index.0.values().all(|block| (1..=BLOCK).contains(&block.len())));
        }
    }
}
