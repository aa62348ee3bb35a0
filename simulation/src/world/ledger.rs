//! The records that the nodes applied, once per entry, and a check that all nodes agree on them.
//!
//! A reference replica folds the records as they are first seen, and nodes are compared with it. Invariant:
//! an entry's records are the same wherever and whenever it is applied.

use std::collections::BTreeMap;

use escapement_actors::local_replica::Applied;
use escapement_base::identifier::NodeId;
use escapement_domain::messages::record::{Hash, Record};
use escapement_domain::state::ClusterState;

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    state: ClusterState,
    records: Vec<Record>,
    /// For each entry with records: when it was first seen, and a digest of its records.
    entries: BTreeMap<u64, (u64, Hash)>,
}

impl Ledger {
    /// The state that the records fold to.
    pub(super) fn state(&self) -> &ClusterState {
        &self.state
    }

    /// The records, in order.
    pub(super) fn records(&self) -> &[Record] {
        &self.records
    }

    /// The last entry that had records.
    pub(super) fn end(&self) -> u64 {
        self.entries.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Records that a node applied an entry at a simulated time. Returns a description of any disagreement.
    pub(super) fn applied(&mut self, node: NodeId, applied: &Applied, now: u64) -> Option<String> {
        let mut records: Vec<&Record> = applied.copied.iter().chain(applied.records.iter()).collect();
        records.sort_by_key(|record| record.header.ordinal);
        let last = *records.last()?;
        let hashes: Vec<u8> = records.iter().flat_map(|record| record.hash.0).collect();
        let digest = Hash::of(&hashes);
        match self.entries.get(&applied.index) {
            Some((_, known)) if *known == digest => None,
            Some(_) => Some(format!(
                "entry {} produced different records on node {node}; the last of them is {} {}",
                applied.index,
                last.header.sequence,
                last.event.name()
            )),
            None if applied.index < self.end() => Some(format!(
                "entry {} produced records on node {node} but none on other nodes",
                applied.index
            )),
            None => {
                records.iter().for_each(|record| self.state.evolve(record));
                self.records.extend(records.into_iter().cloned());
                self.entries.insert(applied.index, (now, digest));
                None
            }
        }
    }

    /// The records, when each entry was first seen, and the state.
    pub(super) fn close(self) -> (Vec<Record>, BTreeMap<u64, u64>, ClusterState) {
        let committed = self.entries.into_iter().map(|(index, (at, _))| (index, at)).collect();
        (self.records, committed, self.state)
    }
}
