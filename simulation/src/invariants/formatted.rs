//! The invariant *formatted*: a cluster records nothing before it has adopted the format of the last release, or a newer one.

use escapement_base::codec::LAST_RELEASED;
use escapement_domain::messages::event::Event;

use super::task_history::TaskHistories;
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let Some(first) = evidence.records.first() else { return Vec::new() };
    let mut first_entry =
        evidence.records.iter().take_while(|record| record.header.log_index == first.header.log_index);
    if first_entry.any(|record| matches!(record.event, Event::FormatAdopted(LAST_RELEASED.., _))) {
        return Vec::new();
    }
    vec![format!("entry {} has records, but no format is adopted yet", first.header.log_index)]
}
