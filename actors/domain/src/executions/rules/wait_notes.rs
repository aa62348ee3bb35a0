//! Records why queued executions wait, so that a delay can be explained after it is over.
//!
//! The leader chooses when. Invariant: a note changes no state, and none is recorded for an execution that is not queued.

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Stage, Status};
use crate::hosts::AgentId;
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::placement::{WaitNote, WaitsFor};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};

/// The notes of one command.
pub const WAIT_NOTES_PER_COMMAND_MAX: usize = 256;
/// The holders and the hosts that a note names.
const NAMED_MAX: usize = 3;
/// The open executions of a task among which holders are searched.
const SEARCHED_MAX: usize = 200;

impl ClusterState {
    /// A note for each line whose first execution was queued no later than `since`.
    pub fn wait_notes(&self, since: Timestamp) -> impl Iterator<Item = (TenantId, WaitNote)> {
        let firsts = self.queue.first_in_lines().flat_map(|(_, firsts)| firsts);
        let waiting =
            firsts.filter_map(|id| self.executions.get(&id)).filter(move |open| open.queued_at <= since);
        waiting.filter_map(|open| Some((open.tenant, self.wait_note(open)?)))
    }

    fn wait_note(&self, open: &Execution) -> Option<WaitNote> {
        self.check_resident(self.tenant_name(open.tenant)?).ok()?;
        let mut reason = self.queue.waits_for(open).filter(|_| open.stage == Stage::Queued)?;
        let needs = open.rules.requirement.host().filter(|_| reason == WaitsFor::Turn);
        let hosts = needs.into_iter().flat_map(|needs| self.queue.available_hosts(open.tenant, needs));
        let checked = needs.filter(|_| self.supports(Capability::Scripts));
        let suits = |id: &&AgentId| {
            checked
                .zip(self.agents.get(id))
                .is_none_or(|(needs, agent)| self.suits(id, agent, open.tenant, needs))
        };
        let hosts: Vec<_> = hosts.filter(suits).take(NAMED_MAX).cloned().collect();
        if checked.is_some() && hosts.is_empty() {
            reason = WaitsFor::Worker;
        }

        let holders = match &reason {
            WaitsFor::Gate(limit) => {
                self.queue.limit(open.tenant, limit)?.holders.keys().copied().take(NAMED_MAX).collect()
            }
            WaitsFor::Task(_) => {
                let own = self.open_executions_of(self.task(open.tenant, open.task)?).take(SEARCHED_MAX);
                let is_running = |id: &ExecutionId| {
                    self.executions.get(id).is_some_and(|it| it.status() == Status::Running)
                };
                own.copied().filter(is_running).take(NAMED_MAX).collect()
            }
            _ => {
                let attempts = hosts.iter().flat_map(|host| self.attempts_of(host));
                attempts.filter(|it| it.tenant == open.tenant).map(|it| it.id).take(NAMED_MAX).collect()
            }
        };
        let hosts = hosts.into_iter().map(|(_, name)| name).collect();
        Some(WaitNote { line: self.queue.line_of(open, &reason)?, first: open.id, reason, holders, hosts })
    }
}

impl ApplyContext<'_> {
    pub(crate) fn note_waits(&mut self, firsts: &[ExecutionId]) -> Result<Accepted, Rejection> {
        check_limit("waits in one command", firsts.len(), WAIT_NOTES_PER_COMMAND_MAX)?;
        for id in firsts {
            let open = self.replica.executions.get(id);
            if let Some((tenant, note)) =
                open.and_then(|open| Some((open.tenant, self.replica.wait_note(open)?)))
            {
                self.record(tenant, Event::WaitNoted(Box::new(note), Since));
            }
        }
        Ok(Accepted::Done)
    }
}
