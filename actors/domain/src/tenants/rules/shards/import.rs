//! Pauses an imported tenant, and resumes it.
//!
//! The original continued after the export, so open work is settled as after a restore.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TenantId;

use crate::executions::decide as execution_rules;
use crate::executions::state::Stage;
use crate::hosts::AgentEvent;
use crate::messages::event::{Event, PauseCause, RequeueCause};
use crate::messages::response::Rejection;
use crate::state::apply::ApplyContext;
use crate::tasks::definition::Delivery;
use crate::tasks::state::{PauseTerms, Phase, Task};
use crate::tenants::shard::{IMPORT_PAUSE_REASON, RESUMES_PER_COMMAND_MAX, ShardFact};

impl ApplyContext<'_> {
    pub(super) fn settle_import(&mut self, tenant: TenantId) {
        self.record_restore(tenant, false);
        self.suspend_restored_keys(tenant);
        self.withdraw_keys_of_disabled_users(tenant);
        // They may have been used up or revoked since.
        for id in self.replica.agents.tokens_of(tenant).map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.record(tenant, Event::Agent(AgentEvent::TokenRevoked { id }, Since));
        }
        let terms = PauseTerms { until: None, reason: Some(IMPORT_PAUSE_REASON.into()) };
        let active = self.replica.tasks_of(tenant, None).filter(|task| task.phase() == Phase::Active);
        for (slot, task) in active.map(|task| (task.slot, task.id)).collect::<Vec<_>>() {
            self.write_off_loan((tenant, task));
            self.record(
                tenant,
                Event::TaskPaused { slot, task, cause: PauseCause::Requested, terms: terms.clone() },
            );
        }
        let open = self.replica.executions.values().filter(|open| open.tenant == tenant);
        for id in open.map(|open| open.id).collect::<Vec<_>>() {
            let Some(open) = self.replica.executions.get(&id).cloned() else { continue };
            let is_revoked = match open.stage {
                // A workflow ends with its steps, and a monitor's run with the pause.
                Stage::RunningSteps { .. } => false,
                Stage::Running(_) => !self.replica.monitors.is_run(&open),
                Stage::Held | Stage::Queued | Stage::Retrying { .. } => {
                    open.rules.delivery == Delivery::AtMostOnce
                }
            };
            if is_revoked {
                let cause = RequeueCause::WorkerLost { token: open.grant().map_or(0, |grant| grant.token) };
                self.record(tenant, execution_rules::revoked(&open, cause));
                self.continue_after(&open);
            }
        }
    }

    pub(super) fn resume_import(&mut self, name: &Arc<str>, with_tasks: bool) -> Result<(), Rejection> {
        let tenant = self.active_number(name)?;
        if !self.replica.queue.is_suspended(tenant) {
            return Ok(());
        }
        let is_imported =
            |task: &&Task| with_tasks && task.activity.pause.reason.as_deref() == Some(IMPORT_PAUSE_REASON);
        let paused = self.replica.tasks_of(tenant, None).filter(is_imported).take(RESUMES_PER_COMMAND_MAX);
        let events: Vec<Event> =
            paused.map(|task| Event::TaskResumed { slot: task.slot, task: task.id }).collect();
        let is_last = events.len() < RESUMES_PER_COMMAND_MAX;
        events.into_iter().for_each(|event| self.record(tenant, event));
        if is_last {
            self.record_move(tenant, name, ShardFact::Resumed);
        }
        Ok(())
    }
}
