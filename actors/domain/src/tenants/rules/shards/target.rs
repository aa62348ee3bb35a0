//! The decisions of the target of a move or import.

use std::sync::Arc;

use escapement_base::codec;
use escapement_base::identifier::TenantId;
use escapement_base::limits::{CLOCK_AHEAD_MAX, RESULTS_PER_COMMAND_MAX, TASKS_MAX};

use super::EXTRACTED;
use crate::executions::decide as execution_rules;
use crate::messages::command::AttemptResult;
use crate::messages::record::{ChainHead, Record, version_of};
use crate::messages::response::Rejection;
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::tenants::shard::{
    Arrival, CopiedRecord, Manifest, PART_BYTES, Place, RECORDS_PER_COMMAND_MAX, RelayedEnd, ShardFact,
    ShardRejection, ShardRequest, ShardStep, copy_name,
};

impl ApplyContext<'_> {
    pub(super) fn prepare_arrival(
        &mut self,
        request: &ShardRequest,
        from: Option<Arc<str>>,
        begin: ChainHead,
        format: u8,
    ) -> Result<(), Rejection> {
        let name = &request.tenant;
        if request.epoch == self.replica.epoch(name) {
            return Ok(());
        }
        if format > self.replica.format {
            return Err(ShardRejection::NewerFormat(format).into());
        }
        let superseded = self.check_vacant(request, from.is_none())?;
        let next = TenantId(u32::try_from(self.replica.tenants.len()).unwrap_or(u32::MAX));
        let number = self.number_of(&copy_name(next, name), None)?;
        superseded.into_iter().for_each(|chain| self.discard_chain(chain));
        self.record_in_epoch(
            TenantId::CLUSTER,
            name,
            request.epoch,
            ShardFact::Prepared { from, number, begin },
        );
        Ok(())
    }

    /// Checks that a tenant may arrive, and returns the hash chain of an unfinished arrival.
    fn check_vacant(
        &self,
        request: &ShardRequest,
        is_import: bool,
    ) -> Result<Option<TenantId>, ShardRejection> {
        let name = &request.tenant;
        // An import skips epochs only to replace a tenant whose return this cluster forgot in a restore.
        let skips_epochs = request.epoch > self.replica.epoch(name).saturating_add(1);
        match self.replica.place(name) {
            _ if self.active_number(name).is_ok() => Err(ShardRejection::NameTaken),
            Place::Elsewhere(_) if is_import && !skips_epochs => Err(ShardRejection::NotHere),
            Place::Here | Place::Elsewhere(_) => Ok(None),
            Place::Arriving(arrival) if arrival.from.is_none() == is_import => Ok(Some(arrival.number)),
            _ => Err(ShardRejection::Moving),
        }
    }

    /// A refusal is recorded even if the arrival was never prepared, because that step may still be on its way.
    pub(super) fn refuse_arrival(
        &mut self,
        request: &ShardRequest,
        from: Option<Arc<str>>,
        reason: &str,
    ) -> Result<(), Rejection> {
        let name = &request.tenant;
        if request.epoch == self.replica.epoch(name)
            && !matches!(self.replica.place(name), Place::Arriving(_))
        {
            return Ok(());
        }
        self.check_vacant(request, from.is_none())?.into_iter().for_each(|chain| self.discard_chain(chain));
        self.record_in_epoch(
            TenantId::CLUSTER,
            name,
            request.epoch,
            ShardFact::Refused { from, reason: reason.into() },
        );
        Ok(())
    }

    fn discard_chain(&mut self, number: TenantId) {
        if self.replica.head(number) != self.replica.chain_begin(number) {
            self.record_deletion(number);
        }
    }

    pub(super) fn target_step(&mut self, request: &ShardRequest) -> Result<(), Rejection> {
        let name = &request.tenant;
        match (&request.step, self.replica.place(name).clone()) {
            (ShardStep::Copy { after, records }, Place::Arriving(Arrival { number, manifest: None, .. })) => {
                self.copy_records(number, *after, records)?;
            }
            (ShardStep::Announce(manifest), Place::Arriving(arrival @ Arrival { manifest: None, .. })) => {
                if let Err(reason) = self.verify_history(&arrival, manifest) {
                    return self.refuse_arrival(request, arrival.from, reason);
                }
                // Time never decreases along a hash chain.
                if manifest.logged > self.at {
                    return Err(ShardRejection::ClockBehind.into());
                }
                self.record_move(TenantId::CLUSTER, name, ShardFact::Announced(*manifest));
            }
            (
                ShardStep::Stage { index, part },
                Place::Arriving(Arrival { number, manifest: Some(manifest), .. }),
            ) => {
                check_limit("bytes in one part", part.open().map_or(usize::MAX, <[u8]>::len), PART_BYTES)?;
                if *index == self.replica.shards.staged_parts(number) && *index < manifest.parts {
                    self.record_move(number, name, ShardFact::StateReceived(part.clone()));
                }
            }
            (
                ShardStep::TakeOver,
                Place::Arriving(Arrival { from, number, manifest: Some(manifest), .. }),
            ) if self.replica.shards.staged_parts(number) == manifest.parts => {
                match self.verify_state(name, number, &manifest) {
                    // The next record takes it from here, which saves decoding it again during the pause.
                    Ok(state) => drop(self.replica.shards.frozen.insert(number, Arc::new(state))),
                    Err(reason) => return self.refuse_arrival(request, from, reason),
                }
                let is_import = from.is_none();
                self.install(name, number);
                self.record_move(number, name, ShardFact::TakenOver { from, digest: manifest.digest });
                if is_import {
                    self.settle_import(number);
                } else {
                    self.suspend_keys_restored_in_transit(number, manifest.logged);
                }
            }
            (ShardStep::Relay(ends), Place::Arrived(_)) => {
                check_limit("results in one report", ends.len(), RESULTS_PER_COMMAND_MAX)?;
                let number = self.active_number(name)?;
                ends.iter().for_each(|end| self.apply_end(number, end));
            }
            (ShardStep::Finish, Place::Arrived(_)) => self.finish_arrival(name),
            // A repeated or overtaken step. Its sender continues from the arrival's status.
            _ => {}
        }
        Ok(())
    }

    fn copy_records(
        &mut self,
        number: TenantId,
        after: ChainHead,
        copies: &[CopiedRecord],
    ) -> Result<(), Rejection> {
        check_limit("records in one command", copies.len(), RECORDS_PER_COMMAND_MAX)?;
        if after.sequence != self.replica.head(number).sequence {
            return Ok(());
        }
        if after != self.replica.head(number) {
            return Err(ShardRejection::BadRecord(after.sequence).into());
        }
        for copy in copies {
            let head = self.replica.head(number);
            let body = copy.body.open().unwrap_or_default();
            // Checked before decoding, which would succeed only on members of a newer release.
            let version = version_of(body);
            if version > self.replica.format {
                return Err(ShardRejection::NewerFormat(version).into());
            }
            let is_next = head.sequence.checked_add(1) == Some(copy.header.sequence);
            let fits_version =
                version > codec::OLDEST || version == codec::OLDEST && copy.header.corrections == 0;
            let record = (is_next && fits_version)
                .then(|| Record::reread(copy.header.clone(), body.into(), head.hash));
            let record =
                record.and_then(Result::ok).ok_or(ShardRejection::BadRecord(copy.header.sequence))?;
            self.record_copy(number, record, self.replica.copied_through(number) == 0);
        }
        Ok(())
    }

    fn verify_history(&self, arrival: &Arrival, manifest: &Manifest) -> Result<(), &'static str> {
        if manifest.head != self.replica.head(arrival.number) {
            Err("the copied hash chain differs from the source's")
        } else if arrival.from.is_some() && arrival.handover != Some(manifest.digest) {
            Err("the hash chain does not end with the handover of this state")
        } else if manifest.format > self.replica.format {
            Err("the source writes a newer format version")
        } else if manifest.logged.since(self.at) > CLOCK_AHEAD_MAX {
            Err("the source's clock is ahead of the target's")
        } else {
            Ok(())
        }
    }

    fn verify_state(
        &self,
        name: &Arc<str>,
        number: TenantId,
        manifest: &Manifest,
    ) -> Result<ClusterState, &'static str> {
        let staged = || self.replica.shards.staged_state(number);
        if staged().digest() != manifest.digest {
            return Err("the state does not match its digest");
        }
        let state = ClusterState::restore_extracted(&mut staged()).map_err(|_| "the state cannot be read")?;
        if state.tenant_name(EXTRACTED) != Some(name) {
            Err("the state belongs to another tenant")
        } else if self.replica.tasks.len() + state.tasks.len() > TASKS_MAX {
            Err("the target would have too many tasks")
        } else if !self.replica.has_memory_for(&state) {
            Err("the tenant would exceed the target's memory limit; see `escapement quota memory`")
        } else if state.executions.keys().any(|id| self.replica.executions.contains_key(id)) {
            Err("another tenant has an open execution with the same ID")
        } else {
            Ok(state)
        }
    }

    /// Ends an attempt as its node's report or loss would have. A repeated end finds no such attempt.
    pub(super) fn apply_end(&mut self, tenant: TenantId, end: &RelayedEnd) {
        let Some(open) = self.replica.executions.get(&end.execution).cloned() else { return };
        let Some(grant) = open.grant().filter(|grant| open.tenant == tenant && grant.token == end.token)
        else {
            return;
        };
        self.as_scheduler(|step| match &end.result {
            Some(result) => {
                let result = AttemptResult { tenant, ..(**result).clone() };
                step.conclude(&open, execution_rules::report(&open, &result, step.at));
            }
            None => step.record(tenant, execution_rules::lose(&open, grant)),
        });
        self.continue_after(&open);
    }

    fn finish_arrival(&mut self, name: &Arc<str>) {
        for open in self.replica.attempts_on_source(name).cloned().collect::<Vec<_>>() {
            let token = open.grant().map_or(0, |grant| grant.token);
            self.apply_end(open.tenant, &RelayedEnd { execution: open.id, token, result: None });
        }
        self.record_move(TenantId::CLUSTER, name, ShardFact::Finished);
    }

    /// After a restore: the sources have sent their results to the original cluster.
    pub(crate) fn finish_arrivals(&mut self) {
        let arrived =
            self.replica.residencies().iter().filter(|(_, it)| matches!(it.place, Place::Arrived(_)));
        for name in arrived.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.finish_arrival(&name);
        }
    }
}
