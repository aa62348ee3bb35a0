//! The state equals a fold over the records, so an audit replay reproduces it.

use escapement_domain::state::ClusterState;

use super::task_history::TaskHistories;
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut folded = ClusterState::default();
    evidence.records.iter().for_each(|record| folded.evolve(record));
    let expected = evidence.last.state_hash();
    let found = folded.state_hash();
    if expected == found { Vec::new() } else { vec![format!("the records fold to {found}, not {expected}")] }
}
