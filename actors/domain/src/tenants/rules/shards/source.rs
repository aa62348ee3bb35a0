//! The decisions of the source of a move.

use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TenantId};

use super::EXTRACTED;
use crate::executions::state::Execution;
use crate::messages::command::AttemptResult;
use crate::messages::response::Rejection;
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::tasks::action::{Action, Operation};
use crate::tasks::scheduling_rules::Requirement;
use crate::tenants::shard::{Departure, Place, RelayedEnd, ShardFact, ShardRejection, ShardStep};

impl ClusterState {
    /// An execution whose attempt cannot continue after a handover, because it calls this cluster as its tenant.
    #[must_use]
    pub fn pinned_execution(&self, tenant: TenantId) -> Option<ExecutionId> {
        let mut running =
            self.executions.values().filter(|open| open.tenant == tenant && open.grant().is_some());
        running.find(|open| is_pinned(open)).map(|open| open.id)
    }
}

fn is_pinned(open: &Execution) -> bool {
    let is_noop = || {
        let action = open.definition.open_definition().map(|definition| definition.action);
        matches!(action, Ok(Action::Builtin { operation: Operation::Noop, .. }))
    };
    open.agent().is_some_and(|(owner, _)| owner == TenantId::CLUSTER)
        || open.rules.requirement == Requirement::Builtin && !is_noop()
}

impl ApplyContext<'_> {
    pub(super) fn start_move(&mut self, name: &Arc<str>, epoch: u64, to: &Arc<str>) -> Result<(), Rejection> {
        self.active_number(name)?;
        let current = self.replica.epoch(name);
        match self.replica.place(name) {
            Place::Copying(target) if target == to => {}
            Place::Here if epoch > current => {
                self.record_in_epoch(TenantId::CLUSTER, name, epoch, ShardFact::Started(to.clone()))
            }
            Place::Here => return Err(ShardRejection::WrongEpoch(current).into()),
            _ => return Err(ShardRejection::Moving.into()),
        }
        Ok(())
    }

    pub(super) fn source_step(&mut self, name: &Arc<str>, step: &ShardStep) -> Result<(), Rejection> {
        let residency = self.replica.residencies().get(name).cloned().unwrap_or_default();
        let is_uninformed = residency.failure.is_some_and(|failure| failure.uninformed.is_some());
        let fact = match (step, residency.place) {
            (ShardStep::Abort(reason), Place::Copying(_)) => ShardFact::Aborted(reason.clone()),
            (ShardStep::Abort(_), Place::HandedOver(_) | Place::Elsewhere(_)) => {
                return Err(ShardRejection::HandedOver.into());
            }
            (ShardStep::HandOver { copied }, Place::Copying(to)) => return self.hand_over(name, to, *copied),
            (ShardStep::Confirm, Place::HandedOver(departure)) if !departure.is_confirmed => {
                ShardFact::Confirmed
            }
            (ShardStep::TakeBack(reason), Place::HandedOver(departure)) if !departure.is_confirmed => {
                self.take_tenant_back(name, departure, reason);
                return Ok(());
            }
            (ShardStep::StopAttempts(executions), Place::HandedOver(departure)) => {
                for id in
                    executions.iter().filter(|id| departure.attempts.get(id).is_some_and(|it| !it.is_stopped))
                {
                    self.record_move(departure.number, name, ShardFact::AttemptStopped(*id));
                }
                return Ok(());
            }
            (ShardStep::Complete, Place::HandedOver(departure))
                if departure.is_confirmed
                    && departure.attempts.values().all(|attempt| attempt.end.is_some()) =>
            {
                ShardFact::Completed
            }
            (ShardStep::Stall(reason, since), Place::Copying(_) | Place::HandedOver(_))
                if !residency.is_forced && residency.stall != *reason =>
            {
                ShardFact::Stalled(reason.clone(), *since)
            }
            (ShardStep::Force(since), Place::Copying(_) | Place::HandedOver(_)) if !residency.is_forced => {
                ShardFact::Forced(*since)
            }
            (ShardStep::Stall(..) | ShardStep::Force(_), _) => return Ok(()),
            (ShardStep::Complete, Place::Here) if is_uninformed => ShardFact::Completed,
            (ShardStep::Abort(_) | ShardStep::TakeBack(_) | ShardStep::Complete, Place::Here)
            | (ShardStep::HandOver { .. } | ShardStep::Confirm, Place::HandedOver(_))
            | (ShardStep::Complete, Place::Elsewhere(_)) => return Ok(()),
            _ => return Err(ShardRejection::WrongStep.into()),
        };
        self.record_move(TenantId::CLUSTER, name, fact);
        Ok(())
    }

    fn hand_over(&mut self, name: &Arc<str>, to: Arc<str>, copied: u64) -> Result<(), Rejection> {
        let number = self.active_number(name)?;
        if let Some(execution) = self.replica.pinned_execution(number) {
            return Err(ShardRejection::Pinned(execution).into());
        }
        self.record_move(TenantId::CLUSTER, name, ShardFact::Frozen { number, copied });
        let digest = self
            .replica
            .frozen(name)
            .map(|state| state.state_hash())
            .asserted("the tenant was just frozen")
            .unwrap_or_default();
        self.record_move(number, name, ShardFact::HandedOver { to, digest });
        self.retire_chain(name, number);
        Ok(())
    }

    fn take_tenant_back(&mut self, name: &Arc<str>, departure: Departure, reason: &Arc<str>) {
        let handed_over_at = self.replica.frozen(name).map_or(self.at, |state| state.logged);
        self.install(name, departure.number);
        self.record_move(TenantId::CLUSTER, name, ShardFact::Aborted(reason.clone()));
        self.record_move(departure.number, name, ShardFact::TakenBack(reason.clone()));
        self.suspend_keys_restored_in_transit(departure.number, handed_over_at);
        for end in departure.attempts.into_values().filter_map(|attempt| attempt.end) {
            self.apply_end(departure.number, &end);
        }
    }

    /// Keeps the end of an attempt for the target, which decides what follows from it.
    pub(crate) fn end_departed_attempt(&mut self, execution: ExecutionId, result: Option<&AttemptResult>) {
        let Some(attempt) = self.replica.attempt(execution) else { return };
        let Some(name) =
            attempt.state.tenant_name(EXTRACTED).cloned().asserted("a frozen state has its tenant")
        else {
            return;
        };
        let end = RelayedEnd { execution, token: attempt.grant.token, result: result.cloned().map(Box::new) };
        self.record_move(attempt.tenant, &name, ShardFact::AttemptEnded(end));
    }
}
