//! The invariants of a run with two clusters.
//!
//! Those about a log are checked for each cluster, and those about tasks on the stitched history. Moves add four:
//! *one-home*, *handed-over*, *continued* and *move-ends*.

mod stitching;

use std::collections::BTreeMap;

use escapement_base::identifier::TenantId;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{Hash, Record};
use escapement_domain::tenants::shard::{ShardEvent, ShardFact, original_of};

pub(crate) use self::stitching::stitch_notifications;
use self::stitching::{MergedLog, owner, stitch};
use super::task_history::TaskHistories;
use super::{Check, Judgement, chain, fold, judge_except, linearizable, memory};
use crate::evidence::{Evidence, Violation};
use crate::shards::{LeaderLoss, NAMES, ShardEvidence};

const PER_CLUSTER: [(&str, Check); 3] =
    [("chain", chain::check), ("fold", fold::check), ("memory", memory::check)];

/// Checks a run, and returns its stitched history with the result.
pub(crate) fn judge(both: &ShardEvidence) -> (Evidence, Judgement) {
    let log = MergedLog::of(both);
    let mut violations = check_moves(both, &log);
    for (name, cluster) in NAMES.into_iter().zip(&both.clusters) {
        for (invariant, check) in PER_CLUSTER {
            let found = check(cluster, &TaskHistories::new()).into_iter();
            violations
                .extend(found.map(|detail| Violation { invariant, detail: format!("{name}: {detail}") }));
        }
    }
    let stitched = stitch(both, &log);
    // These three need the records as they are in each cluster's log.
    let mut judgement = judge_except(&stitched, &["chain", "fold", "linearizable"]);
    violations.append(&mut judgement.violations);
    let found = linearizable::check_logs(&stitched, log.records.iter().map(|(side, record)| (*side, record)));
    violations.extend(found.into_iter().map(|detail| Violation { invariant: "linearizable", detail }));
    (stitched, Judgement { violations, ..judgement })
}

/// The losses of a leader that the run missed.
pub(crate) fn shortfalls(both: &ShardEvidence) -> Vec<String> {
    let describe = |LeaderLoss { step, is_recorder }: &LeaderLoss| {
        format!("no loss of the {} leader after {step}", if *is_recorder { "recording" } else { "other" })
    };
    both.uncovered.iter().map(describe).collect()
}

/// A cluster, and the number of a hash chain in it.
type ChainId = (usize, TenantId);

#[derive(Default)]
struct MoveModel<'a> {
    /// The hash chain in which each tenant is active.
    homes: BTreeMap<&'a str, ChainId>,
    hashes: BTreeMap<ChainId, Vec<Hash>>,
    /// For each tenant in transit: the epoch, the digest of the state, and the hashes up to the handover.
    handovers: BTreeMap<&'a str, (u64, Hash, Vec<Hash>)>,
    /// The epoch of each cluster's unfinished move of a tenant.
    unfinished: BTreeMap<(usize, &'a str), u64>,
}

fn check_moves(both: &ShardEvidence, log: &MergedLog) -> Vec<Violation> {
    let mut model = MoveModel::default();
    let mut found = Vec::new();
    for (side, record) in &log.records {
        let header = &record.header;
        let tenant = owner(&both.clusters[*side], header.tenant);
        if let Err(Violation { invariant, detail }) = model.read((*side, header.tenant), tenant, record) {
            let (name, event, at) = (NAMES[*side], record.event.name(), log.committed[&header.log_index]);
            let detail =
                format!("{name}: {event} in record {} of {tenant} at {at} ms {detail}", header.sequence);
            found.push(Violation { invariant, detail });
        }
    }
    found.extend(model.unfinished.iter().map(|((side, tenant), epoch)| Violation {
        invariant: "move-ends",
        detail: format!("{}: move {epoch} of {tenant} never ended", NAMES[*side]),
    }));
    found
}

fn ensure(holds: bool, invariant: &'static str, otherwise: &str) -> Result<(), Violation> {
    holds.then_some(()).ok_or_else(|| Violation { invariant, detail: otherwise.into() })
}

impl<'a> MoveModel<'a> {
    fn read(&mut self, chain: ChainId, tenant: &str, record: &'a Record) -> Result<(), Violation> {
        self.hashes.entry(chain).or_default().push(record.hash);
        match &record.event {
            _ if record.header.origin.is_some() => Ok(()),
            Event::Shard(event, _) => self.follow_move(chain, event),
            Event::TenantAdded { number, name } if original_of(name).is_none() => {
                self.activate(name, (chain.0, *number))
            }
            // A target deletes the copy of a tenant that it has refused.
            _ if chain.1 == TenantId::CLUSTER || record.ends_tenant() => Ok(()),
            _ => ensure(
                self.homes.get(tenant) == Some(&chain),
                "handed-over",
                "follows the handover, or precedes the takeover",
            ),
        }
    }

    fn follow_move(&mut self, chain: ChainId, event: &'a ShardEvent) -> Result<(), Violation> {
        let tenant = &*event.tenant;
        match &event.fact {
            ShardFact::Started(_) | ShardFact::Prepared { .. } => {
                self.unfinished.insert((chain.0, tenant), event.epoch);
            }
            ShardFact::Completed | ShardFact::Finished | ShardFact::Refused { .. } => {
                self.unfinished.remove(&(chain.0, tenant));
            }
            ShardFact::HandedOver { digest, .. } => {
                self.handovers.insert(tenant, (event.epoch, *digest, self.hashes[&chain].clone()));
                ensure(
                    self.homes.remove(tenant) == Some(chain),
                    "one-home",
                    "hands over a tenant that is not active there",
                )?;
            }
            ShardFact::TakenBack(_) => self.activate(tenant, chain)?,
            ShardFact::TakenOver { digest, .. } => {
                self.activate(tenant, chain)?;
                let is_continued = self.handovers.remove(tenant).is_some_and(|(epoch, frozen, hashes)| {
                    epoch == event.epoch && frozen == *digest && self.hashes[&chain].starts_with(&hashes)
                });
                ensure(is_continued, "continued", "has another epoch, state or history than the handover")?;
            }
            _ => {}
        }
        Ok(())
    }

    fn activate(&mut self, tenant: &'a str, chain: ChainId) -> Result<(), Violation> {
        ensure(
            self.homes.insert(tenant, chain).is_none(),
            "one-home",
            &format!("activates {tenant}, which is active already"),
        )
    }
}
