//! Applies the records of a move.

use std::ops::Range;
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::planted::Bug;

use super::{EXTRACTED, Transfer};
use crate::messages::event::Event;
use crate::messages::record::{ChainHead, Record};
use crate::placement::Condition;
use crate::state::ClusterState;
use crate::tenants::shard::{
    Arrival, DepartedAttempt, Departure, MoveFailure, Place, Residency, ShardEvent, ShardFact, original_of,
};

impl ClusterState {
    /// A copied record only extends its hash chain. Its effects arrive with the state.
    pub(crate) fn evolve_copy(&mut self, record: &Record) {
        let number = record.header.tenant;
        self.shards.copied.entry(number).or_default().1 = record.header.sequence;
        if let Event::Shard(event, _) = &record.event {
            self.note_takeover(number, event);
        }
        let name = self.tenants.get(number.0 as usize).and_then(|tenant| original_of(&tenant.name));
        if let Some(residency) = name.and_then(|name| self.shards.residencies.get_mut(name))
            && let Place::Arriving(arrival) = &mut residency.place
        {
            arrival.handover = match &record.event {
                Event::Shard(event, _) if event.epoch == residency.epoch => match event.fact {
                    ShardFact::HandedOver { digest, .. } => Some(digest),
                    _ => None,
                },
                _ => None,
            };
        }
    }

    pub(crate) fn evolve_shard(&mut self, record: &Record, event: &ShardEvent) {
        let chain = record.header.tenant;
        let name = &event.tenant;
        self.note_takeover(chain, event);
        match &event.fact {
            ShardFact::Renamed { number, name: new } => {
                if let Some(tenant) = self.tenants.get_mut(number.0 as usize) {
                    self.tenant_numbers.remove(&std::mem::replace(&mut tenant.name, new.clone()));
                    self.tenant_numbers.insert(new.clone(), *number);
                }
            }
            ShardFact::Frozen { number, copied } => self.freeze_tenant(name, *number, *copied),
            ShardFact::Relocated(_) => {
                self.tenant_number(name).into_iter().for_each(|it| self.forget_departed(it))
            }
            ShardFact::Completed => {
                if let Place::HandedOver(departure) = self.place(name) {
                    self.shards.forget(departure.number);
                }
            }
            ShardFact::Prepared { number, begin, .. } => {
                self.shards.copied.insert(*number, (*begin, 0));
                self.tenants.get_mut(number.0 as usize).into_iter().for_each(|tenant| tenant.head = *begin);
            }
            // Records are ordered by this count before their time, so it must not decrease along a hash chain.
            ShardFact::Announced(manifest) if manifest.corrections.count > self.corrections.count => {
                self.corrections = manifest.corrections;
            }
            ShardFact::StateReceived(part) => self.shards.staged.entry(chain).or_default().push(part.clone()),
            ShardFact::Installed { number, slots } => {
                self.install_tenant(name, *number, slots, record.header.log_index)
            }
            ShardFact::AttemptEnded(end) => self.release_departed(end.execution),
            ShardFact::TakenOver { from: None, .. } => self.queue.set_suspended(chain, true),
            ShardFact::Resumed => self.queue.set_suspended(chain, false),
            _ => {}
        }
        let residency = self.shards.residencies.entry(name.clone()).or_default();
        if event.epoch > residency.epoch {
            residency.epoch = event.epoch;
            (residency.failure, residency.stall, residency.is_forced) = (None, None, false);
        }
        evolve_residency(residency, record, &event.fact);
    }

    fn note_takeover(&mut self, chain: TenantId, event: &ShardEvent) {
        let all = &mut self.shards.former_shards;
        match &event.fact {
            ShardFact::TakenOver { from: Some(source), .. } => {
                all.entry(chain).or_default().insert(source.clone(), event.epoch);
            }
            // An import is a copy, which must not displace its original.
            ShardFact::TakenOver { from: None, .. } => drop(all.remove(&chain)),
            _ => {}
        }
    }

    fn forget_departed(&mut self, number: TenantId) {
        self.forget_tenant(number);
        self.security.forget_revocations(number);
        self.legal_holds.forget(number);
    }

    fn freeze_tenant(&mut self, name: &Arc<str>, number: TenantId, copied: u64) {
        let Place::Copying(to) = self.place(name).clone() else { return };
        let state = self.extract(number);
        let on_nodes =
            state.executions.values().filter(|open| open.grant().is_some_and(|it| it.of_node().is_some()));
        let mut attempts = on_nodes.map(|open| (open.id, DepartedAttempt::default())).collect_tree();
        if Bug::SourceKeepsFiring.is_planted() {
            attempts = [].into();
        } else {
            // The attempts on nodes continue, and keep their slots.
            let workers = self.workers.clone();
            self.forget_departed(number);
            self.workers = workers;
        }
        self.shards.frozen.insert(number, Arc::new(state));
        let departure =
            Departure { to, number, copied, head: ChainHead::default(), is_confirmed: false, attempts };
        self.shards.residencies.entry(name.clone()).or_default().place = Place::HandedOver(departure);
    }

    fn install_tenant(&mut self, name: &str, number: TenantId, slots: &[Range<u32>], log_index: u64) {
        let staged = || Self::restore_extracted(&mut self.shards.staged_state(number)).ok().map(Arc::new);
        let state = self.shards.frozen.get(&number).cloned().or_else(staged);
        self.shards.forget(number);
        // The parts are missing in a fold over a log from which the tenant was erased.
        let Some(mut state) = state else { return };
        // Logged time was corrected while the tenant was in transit.
        if state.logged > self.logged {
            let (from, to) = (self.corrections.from, self.corrections.to);
            Arc::make_mut(&mut state).rewind_instants(to, from.since(to));
        }
        let transfer = Transfer { from: EXTRACTED, to: number, log_index };
        // Executions that nothing else refers to are changed in place, so they are never in memory twice.
        let executions = match Arc::get_mut(&mut state) {
            Some(state) => std::mem::take(&mut state.executions),
            None => state.executions.clone(),
        };
        let own = executions.into_map().into_values().filter(|open| open.tenant == EXTRACTED);
        self.transfer(&state, own.collect(), transfer, slots.iter().cloned().flatten());
        let installed = self.index.after(number, None).filter_map(|slot| self.tasks.get(slot));
        installed.for_each(|task| self.bloom_index.put(task));
        // The leader replans all tasks if these were planned with older time zone data.
        self.zone_data = self.zone_data.clone().min(state.zone_data.clone());
        if let Some(deleted) = self.tenant_number(name) {
            self.security.inherit_revocations(Transfer { from: deleted, ..transfer });
        }
    }

    fn release_departed(&mut self, execution: ExecutionId) {
        self.workers.retain(|_, worker| {
            let was_last = worker.held.remove(&execution) && worker.held.is_empty();
            !was_last || worker.condition != Condition::Lost
        });
    }
}

fn evolve_residency(residency: &mut Residency, record: &Record, fact: &ShardFact) {
    let Residency { place, failure, stall, is_forced, .. } = residency;
    match (fact, &mut *place) {
        (ShardFact::Assigned(shard), _) => *place = Place::Elsewhere(shard.clone()),
        (ShardFact::Relocated(shard), _) => {
            *place = Place::Elsewhere(shard.clone());
            *failure = None;
        }
        (ShardFact::Started(to), _) => *place = Place::Copying(to.clone()),
        (ShardFact::Aborted(reason), before) => {
            let uninformed = if let Place::Copying(to) = before { Some(to.clone()) } else { None };
            *failure = Some(MoveFailure { reason: reason.clone(), uninformed });
            *place = Place::Here;
        }
        (ShardFact::HandedOver { .. }, Place::HandedOver(departure)) => {
            departure.head = ChainHead { sequence: record.header.sequence, hash: record.hash };
        }
        (ShardFact::Confirmed, Place::HandedOver(departure)) => departure.is_confirmed = true,
        (ShardFact::AttemptEnded(end), Place::HandedOver(departure)) => {
            departure.attempts.entry(end.execution).or_default().end = Some(end.clone());
        }
        (ShardFact::AttemptStopped(execution), Place::HandedOver(departure)) => {
            departure.attempts.entry(*execution).or_default().is_stopped = true;
        }
        (ShardFact::Completed, Place::HandedOver(departure)) => {
            *place = Place::Elsewhere(departure.to.clone())
        }
        (ShardFact::Completed, _) => failure.iter_mut().for_each(|failure| failure.uninformed = None),
        (ShardFact::Prepared { from, number, .. }, _) => {
            *place = Place::Arriving(Arrival {
                from: from.clone(),
                number: *number,
                handover: None,
                manifest: None,
            });
        }
        (ShardFact::Announced(manifest), Place::Arriving(arrival)) => arrival.manifest = Some(*manifest),
        (ShardFact::Refused { from, reason }, _) => {
            *place = from.clone().map_or(Place::Here, Place::Elsewhere);
            *failure = Some(MoveFailure { reason: reason.clone(), uninformed: None });
        }
        (ShardFact::Installed { .. }, Place::Arriving(arrival)) => {
            *place = arrival.from.clone().map_or(Place::Here, Place::Arrived)
        }
        (ShardFact::Stalled(reason, _), _) => stall.clone_from(reason),
        (ShardFact::Forced(_), _) => (*stall, *is_forced) = (None, true),
        (ShardFact::Finished, _) => *place = Place::Here,
        _ => {}
    }
}
