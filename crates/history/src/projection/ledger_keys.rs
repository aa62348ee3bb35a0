//! The keys of the ledgers' rows. A burst keeps hundreds of thousands in a map, so they need no allocation.

use std::ops::Range;

use escapement_base::identifier::{TaskId, TenantId};
use escapement_domain::monitoring::ledger::Key;

const PREFIX: &[u8] = b"ledger";
/// The bytes of the longest key.
const BYTES_MAX: usize = 31;

/// The bytes of a key, padded with zeros and followed by their number. It is ordered like those bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RowKey(u128, u128);

impl RowKey {
    pub(super) fn of(tenant: TenantId, key: Key) -> Self {
        Self::joined(&[PREFIX, &tenant.0.to_be_bytes(), &key.to_bytes()])
    }

    /// All keys of a tenant.
    pub(super) fn all(tenant: TenantId) -> Range<Self> {
        Self::of(tenant, Key::Folded)..Self::joined(&[PREFIX, &tenant.0.to_be_bytes(), &[u8::MAX]])
    }

    pub(super) fn joined(parts: &[&[u8]]) -> Self {
        let mut bytes = [[0; 16]; 2];
        let flat = bytes.as_flattened_mut();
        let mut length = 0;
        for part in parts {
            debug_assert!(length + part.len() <= BYTES_MAX);
            let end = (length + part.len()).min(BYTES_MAX);
            flat[length..end].copy_from_slice(&part[..end - length]);
            length = end;
        }
        flat[BYTES_MAX] = length as u8;
        Self(u128::from_be_bytes(bytes[0]), u128::from_be_bytes(bytes[1]))
    }

    pub(super) fn to_bytes(self) -> Vec<u8> {
        let bytes = [self.0, self.1].map(u128::to_be_bytes);
        let flat = bytes.as_flattened();
        flat[..usize::from(flat[BYTES_MAX])].to_vec()
    }

    /// The task whose row it is, if it is one of a task.
    pub(super) fn task(self) -> Option<TaskId> {
        self.to_bytes().last_chunk().map(|task| TaskId(u128::from_be_bytes(*task)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_ordered_like_their_bytes() {
        let tasks = [TaskId(0), TaskId(256), TaskId(u128::MAX)];
        let keys = tasks.into_iter().flat_map(|it| {
            [Key::Task(it), Key::Block { period: 0, task: it }, Key::Deleted { period: u32::MAX, task: it }]
        });
        let keys = Vec::from_iter(keys.chain([Key::Folded, Key::Calendars]));
        let mut all = Vec::new();
        for tenant in [TenantId(0), TenantId(u32::MAX)] {
            for key in &keys {
                let row = RowKey::of(tenant, *key);
                assert_eq!(row.to_bytes(), [PREFIX, &tenant.0.to_be_bytes(), &key.to_bytes()].concat());
                assert!(RowKey::all(tenant).contains(&row) && !RowKey::all(TenantId(1)).contains(&row));
                all.push(row);
            }
        }
        all.sort();
        assert!(all.is_sorted_by_key(|row| row.to_bytes()));
    }
}
