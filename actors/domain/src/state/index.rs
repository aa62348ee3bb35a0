//! The index from tenant and task ID to slot.
//!
//! IDs are stored in sorted blocks, and new ones are usually appended. With a million tasks, each takes 20
//! bytes, less than half of what a tree of single IDs needs. The index is derived from the tasks and is not
//! part of a snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::identifier::{TaskId, TenantId};

use super::slots::Slots;
use crate::state::assertions::Asserted as _;

/// Maximum number of IDs in one block.
const BLOCK: usize = 256;

/// Slots by tenant and task.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index(BTreeMap<TenantId, TenantIndex>);

impl Index {
    /// Builds the index from all tasks.
    pub(crate) fn of(tasks: &Slots) -> Self {
        let mut index = Self::default();
        tasks.iter().for_each(|task| index.insert(task.tenant, task.id, task.slot));
        index
    }

    pub(crate) fn insert(&mut self, tenant: TenantId, task: TaskId, slot: u32) {
        self.0.entry(tenant).or_default().insert(task, slot);
    }

    pub(crate) fn remove(&mut self, tenant: TenantId, task: TaskId) {
        let Some(names) = self.0.get_mut(&tenant) else { return };
        names.remove(task);
        if names.is_empty() {
            self.0.remove(&tenant);
        }
    }

    /// The slot of a task.
    pub(crate) fn get(&self, tenant: TenantId, task: TaskId) -> Option<u32> {
        let (_, block) = self.0.get(&tenant)?.0.range(..=task).next_back()?;
        let place = block.tasks.binary_search(&task).ok()?;
        block.slots.get(place).copied()
    }

    /// The slots of a tenant's tasks in ID order, starting after `after`.
    pub(crate) fn after(&self, tenant: TenantId, after: Option<TaskId>) -> impl Iterator<Item = u32> {
        self.named_after(tenant, after).map(|(_, slot)| slot)
    }

    /// The same, with their IDs.
    pub(crate) fn named_after(
        &self,
        tenant: TenantId,
        after: Option<TaskId>,
    ) -> impl Iterator<Item = (TaskId, u32)> {
        self.0.get(&tenant).into_iter().flat_map(move |names| {
            let first = after.and_then(|after| names.0.range(..=after).next_back());
            let first = first.map_or(TenantIndex::LOWEST, |(first, _)| *first);
            names.0.range(first..).flat_map(move |(_, block)| {
                let from = after.map_or(0, |after| block.tasks.partition_point(|task| *task <= after));
                block.tasks[from..].iter().copied().zip(block.slots[from..].iter().copied())
            })
        })
    }
}

/// The tasks of one tenant, in blocks keyed by the lowest ID they may hold. The first block has the lowest
/// possible key and is the only one that may be empty. A clone shares the blocks.
#[derive(Clone, Debug, Default)]
struct TenantIndex(BTreeMap<TaskId, Arc<Block>>);

/// Sorted IDs and the slot of each.
#[derive(Clone, Debug, Default)]
struct Block {
    tasks: Vec<TaskId>,
    slots: Vec<u32>,
}

impl TenantIndex {
    const LOWEST: TaskId = TaskId(0);

    fn is_empty(&self) -> bool {
        self.0.len() <= 1 && self.0.values().all(|block| block.tasks.is_empty())
    }

    fn insert(&mut self, task: TaskId, slot: u32) {
        if self.0.is_empty() {
            self.0.insert(Self::LOWEST, Arc::default());
        }
        let Some((_, block)) =
            self.0.range_mut(..=task).next_back().asserted("the first block has the lowest key")
        else {
            return;
        };
        let block = Arc::make_mut(block);
        match block.tasks.binary_search(&task) {
            Ok(place) => block.slots[place] = slot,
            Err(place) if block.tasks.len() < BLOCK => {
                block.tasks.insert(place, task);
                block.slots.insert(place, slot);
            }
            // An ID after a full block starts a new block, so ascending inserts fill blocks completely.
            Err(BLOCK) => drop(self.0.insert(task, Block { tasks: vec![task], slots: vec![slot] }.into())),
            Err(_) => {
                let tasks = block.tasks.split_off(BLOCK / 2);
                let slots = block.slots.split_off(BLOCK / 2);
                self.0.insert(tasks[0], Block { tasks, slots }.into());
                self.insert(task, slot);
            }
        }
    }

    fn remove(&mut self, task: TaskId) {
        let Some((first, block)) = self.0.range_mut(..=task).next_back() else { return };
        let Ok(place) = block.tasks.binary_search(&task) else { return };
        let block = Arc::make_mut(block);
        block.tasks.remove(place);
        block.slots.remove(place);
        if block.tasks.is_empty() && *first != Self::LOWEST {
            let first = *first;
            self.0.remove(&first);
        } else if block.tasks.len() <= block.tasks.capacity() / 4 {
            block.shrink();
        }
    }
}

impl Block {
    /// Releases unused capacity.
    fn shrink(&mut self) {
        self.tasks.shrink_to_fit();
        self.slots.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TENANT: TenantId = TenantId(1);

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        /// For any sequence of inserts and removals, the index agrees with a plain map.
        #[test]
        fn the_index_agrees_with_a_plain_map(
            ascending in 0_u32..1_500,
            changes in prop::collection::vec((any::<bool>(), 0_u32..3_000), 0..2_000),
            after in 0_u128..3_000,
        ) {
            let mut index = Index::default();
            let mut plain = BTreeMap::new();
            let coming = (0..ascending).map(|name| (true, 2 * name)).chain(changes);
            for (slot, (comes, name)) in (0_u32..).zip(coming) {
                let name = TaskId(name.into());
                if comes {
                    index.insert(TENANT, name, slot);
                    plain.insert(name, slot);
                } else {
                    index.remove(TENANT, name);
                    plain.remove(&name);
                }
            }
            for name in (0..3_000).map(TaskId) {
                prop_assert_eq!(index.get(TENANT, name), plain.get(&name).copied());
            }
            let all: Vec<u32> = plain.values().copied().collect();
            prop_assert_eq!(index.after(TENANT, None).collect::<Vec<_>>(), all);
            let later: Vec<u32> = plain.range(TaskId(after + 1)..).map(|(_, slot)| *slot).collect();
            prop_assert_eq!(index.after(TENANT, Some(TaskId(after))).collect::<Vec<_>>(), later);
            prop_assert_eq!(index.0.is_empty(), plain.is_empty());
        }
    }
}
