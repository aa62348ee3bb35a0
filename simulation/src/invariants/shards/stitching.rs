//! Joins the logs of two clusters into the evidence that one cluster would have left.
//!
//! The records come from the cluster that created them, never from a copy, so a decision that a move loses or that both
//! clusters make is visible to the checks.

use std::collections::BTreeMap;

use escapement_base::identifier::{NodeId, TenantId};
use escapement_domain::executions::state::Holder;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::tenants::shard::original_of;

use crate::evidence::{Attempt, Counts, Evidence};
use crate::notifications::{NotificationEvidence, Receipt};
use crate::shards::ShardEvidence;

/// Added to the node ids of the second cluster, because both count from 1.
const NODE_OFFSET: u64 = 1_000;

/// The entries of both logs, numbered in the order of their commits.
pub(super) struct MergedLog {
    /// Each record with the number of its cluster.
    pub(super) records: Vec<(usize, Record)>,
    /// When each entry was committed, in simulated ms.
    pub(super) committed: BTreeMap<u64, u64>,
}

impl MergedLog {
    pub(super) fn of(both: &ShardEvidence) -> Self {
        let mut entries = Vec::new();
        for (side, cluster) in both.clusters.iter().enumerate() {
            let own = cluster.records.chunk_by(|one, next| one.header.log_index == next.header.log_index);
            entries.extend(own.map(|records| (cluster.committed_at(&records[0]), side, records)));
        }
        // A message on the link takes at least a millisecond, so this order is causal.
        entries.sort_by_key(|(at, ..)| *at);
        let mut merged = Self { records: Vec::new(), committed: BTreeMap::new() };
        for (index, (at, side, records)) in (1..).zip(entries) {
            merged.committed.insert(index, at);
            for mut record in records.iter().cloned() {
                record.header.log_index = index;
                merged.records.push((side, record));
            }
        }
        merged
    }
}

/// The tenant to which a hash chain belongs or belonged.
pub(super) fn owner(cluster: &Evidence, chain: TenantId) -> &str {
    cluster.last.tenant_name(chain).map_or("", |name| original_of(name).unwrap_or(name))
}

/// Each tenant gets the number that it has on the first cluster at the end. One that is not there is left out.
pub(super) fn stitch(both: &ShardEvidence, log: &MergedLog) -> Evidence {
    let [east, west] = &both.clusters;
    let created = log.records.iter().filter(|(_, record)| {
        record.header.origin.is_none() && !matches!(record.event, Event::Shard(..)) && !record.ends_tenant()
    });
    let records = created.filter_map(|(side, record)| {
        let mut record = record.clone();
        record.header.tenant = east.last.tenant_number(owner(&both.clusters[*side], record.header.tenant))?;
        if let (1, Event::TaskStarted { holder: Holder::Node { node, .. }, .. }) = (*side, &mut record.event)
        {
            *node = shifted(*node);
        }
        Some(record)
    });
    let mut stitched = Evidence {
        records: records.collect(),
        committed: log.committed.clone(),
        counts: sum(east.counts, west.counts),
        ..east.clone()
    };
    stitched.attempts.extend(
        west.attempts.iter().map(|attempt| Attempt { node: shifted(attempt.node), ..attempt.clone() }),
    );
    stitched.attempts.sort_by_key(|attempt| attempt.started);
    stitched.frozen.extend(west.frozen.iter().map(|(node, from, until)| (shifted(*node), *from, *until)));
    stitched.disturbances.extend(west.disturbances.iter().chain(&both.link_faults));
    stitched.disturbances.sort_unstable();
    stitched.without_quorum.extend(west.without_quorum.iter().chain(&both.link_faults));
    stitched.without_quorum.sort_unstable();
    stitched.seen.extend(west.seen.iter().cloned());
    stitched
}

/// The notifications of both clusters, in the order of their arrival.
pub(crate) fn stitch_notifications(both: &ShardEvidence) -> NotificationEvidence {
    let [mut all, west] = both.received.clone();
    all.receipts
        .extend(west.receipts.into_iter().map(|receipt| Receipt { node: shifted(receipt.node), ..receipt }));
    all.receipts.sort_by_key(|receipt| receipt.at);
    all
}

fn shifted(node: NodeId) -> NodeId {
    NodeId(node.0 + NODE_OFFSET)
}

fn sum(east: Counts, west: Counts) -> Counts {
    Counts {
        crashes: east.crashes + west.crashes,
        torn: east.torn + west.torn,
        freezes: east.freezes + west.freezes,
        short_freezes: east.short_freezes + west.short_freezes,
        cuts_one_way: east.cuts_one_way + west.cuts_one_way,
        cuts_both_ways: east.cuts_both_ways + west.cuts_both_ways,
        storms: east.storms + west.storms,
        lost: east.lost + west.lost,
        late: east.late + west.late,
        overtaking: east.overtaking + west.overtaking,
        repeated: east.repeated + west.repeated,
        jumps: east.jumps + west.jumps,
        stalls: east.stalls + west.stalls,
        failed_syncs: east.failed_syncs + west.failed_syncs,
        full: east.full + west.full,
        flips: east.flips + west.flips,
        damaged_logs: east.damaged_logs + west.damaged_logs,
        lost_disks: east.lost_disks + west.lost_disks,
        stops: east.stops + west.stops,
        failures: east.failures + west.failures,
        added: east.added + west.added,
        removed: east.removed + west.removed,
        outages: east.outages + west.outages,
        elections: east.elections + west.elections,
        changes: east.changes + west.changes,
        restores: east.restores + west.restores,
        entries: east.entries + west.entries,
        lies: east.lies + west.lies,
        world_ms: east.world_ms,
    }
}
