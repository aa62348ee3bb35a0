//! Every hash chain verifies: it has no gaps, and each record's hash covers the previous one. Otherwise the
//! audit log proves nothing.

use std::collections::BTreeMap;

use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{ChainHead, link};

use super::task_history::TaskHistories;
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let mut found = Vec::new();
    let mut heads: BTreeMap<_, ChainHead> = BTreeMap::new();
    let mut streams = BTreeMap::new();
    let mut gone = BTreeMap::new();
    for record in &evidence.records {
        let header = &record.header;
        let head = heads.entry(header.tenant).or_default();
        let hash = link(header, &record.body, head.hash);
        if header.sequence != head.sequence + 1 || record.previous_hash != head.hash || record.hash != hash {
            found.push(format!(
                "record {} of tenant {:?} does not link to its predecessor",
                header.sequence, header.tenant
            ));
        }
        *head = ChainHead { sequence: header.sequence, hash: record.hash };
        if let (Some(stream), Some(task)) = (header.stream, record.event.task()) {
            // A deleted task's stream position is forgotten, so later events of its executions start a new
            // stream. A restored task continues the stream from its deletion.
            if matches!(record.event, Event::TaskCreated { .. }) {
                streams.extend(gone.remove_entry(&(header.tenant, task)));
            }
            let before = streams.get(&(header.tenant, task)).copied();
            let expected = before.map_or((1, 0), |(position, sequence)| (position + 1, sequence));
            if (stream.position, stream.previous) != expected {
                found.push(format!("the stream of task {task} breaks at record {}", header.sequence));
            }
            if matches!(record.event, Event::TaskDeleted { .. }) {
                gone.insert((header.tenant, task), (stream.position, header.sequence));
            }
            if gone.contains_key(&(header.tenant, task)) {
                streams.remove(&(header.tenant, task));
            } else {
                streams.insert((header.tenant, task), (stream.position, header.sequence));
            }
        }
    }
    for (number, tenant) in (0..).zip(evidence.last.tenants()) {
        let head = heads.get(&escapement_base::identifier::TenantId(number)).copied().unwrap_or_default();
        if head != tenant.head {
            found.push(format!(
                "the hash chain of {} ends at {}, which differs from the state's head",
                tenant.name, head.sequence
            ));
        }
    }
    found
}
