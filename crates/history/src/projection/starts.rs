//! The part of an execution's row that tells how it was started: its key, delay, requesters and override.

use std::collections::BTreeSet;
use std::sync::Arc;

use escapement_base::timestamp::Timestamp;
use escapement_domain::executions::inputs::{ExecutionInputs, StartOptions};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::record::RecordHeader;
use escapement_domain::placement::lease::LeaseEvent;
use escapement_domain::placement::rules::pool_members::Members;
use escapement_domain::starts::StartEvent;
use escapement_domain::starts::counting::RunRole;

use super::execution::ExecutionRow;

impl ExecutionRow {
    /// The options with which it was started. Unlike the state, the row keeps a delay that has passed.
    #[must_use]
    pub fn options(&self) -> &StartOptions {
        StartOptions::of(self.binding.as_deref())
    }

    /// The role that its start has recorded. A step has that of its run, and not of its own.
    #[must_use]
    pub fn role(&self) -> RunRole {
        RunRole::of(self.binding.as_deref())
    }

    /// The host whose item it is, in a step that runs on each host or on a host's behalf.
    #[must_use]
    pub fn item_host(&self) -> Option<&Arc<str>> {
        self.options().rollout_host.as_ref().or(self.bound_host())
    }

    /// The end of its delay, if it was started with one.
    #[must_use]
    pub fn delayed_until(&self) -> Option<Timestamp> {
        Some(self.scheduled_at.plus(self.options().delay?))
    }

    /// When it was meant to start. A call has the scheduled time of its run, but is due only when it is made.
    #[must_use]
    pub fn due_at(&self) -> Timestamp {
        let called_at = self.fired_at.filter(|_| matches!(self.occurrence, Occurrence::Called { .. }));
        called_at.or(self.delayed_until()).unwrap_or(self.scheduled_at)
    }

    /// Milliseconds that it waited for its first attempt, after its delay.
    #[must_use]
    pub fn queue_time_ms(&self) -> Option<u64> {
        Some(self.started_at?.since(self.delayed_until().or(self.fired_at)?).0)
    }

    /// Who started or last retried it, if that is recorded, and all whose starts share it by its key.
    #[must_use]
    pub fn requesters(&self) -> BTreeSet<&str> {
        let keyed = self.binding.iter().filter(|binding| binding.options.key.is_some());
        keyed.flat_map(|binding| &binding.requesters).chain(&self.requested_by).map(|name| &**name).collect()
    }

    pub(super) fn evolve_start(&mut self, event: &StartEvent, header: &RecordHeader) {
        match event {
            StartEvent::Joined { .. } => {
                // A retry replaces `requested_by`, and keeps the binding.
                let first = self.requested_by.clone();
                self.binding_mut().requesters.extend(first.into_iter().chain([header.actor.clone()]));
            }
            StartEvent::PreviousRead { inputs: read, .. } => {
                let binding = self.binding_mut();
                binding.parameters.clone_from(&read.parameters);
                binding.title.clone_from(&read.title);
                binding.options.change(|options| options.awaits_watermarks = false);
            }
            StartEvent::Overridden { reason, .. } => {
                self.binding_mut().options.change(|options| options.override_reason = Some(reason.clone()));
            }
            _ => {}
        }
    }

    pub(super) fn assign(&mut self, members: &Arc<Members>) {
        let members = (!members.is_empty()).then(|| members.clone());
        self.binding_mut().options.change(|options| options.members = members);
    }

    /// Takes what another version of its task has changed. The row keeps its own record of the start.
    pub(super) fn redefine(&mut self, version: u32, binding: Option<&ExecutionInputs>) {
        self.task_version = version;
        let Some(new) = binding else { return };
        let own = self.binding_mut();
        own.parameters.clone_from(&new.parameters);
        own.title.clone_from(&new.title);
        own.requesters.clone_from(&new.requesters);
        own.options.change(|options| {
            options.is_exclusive = new.options.is_exclusive;
            options.awaits_watermarks = new.options.awaits_watermarks;
            options.moves_watermarks = new.options.moves_watermarks;
        });
    }

    pub(super) fn evolve_lease(&mut self, event: &LeaseEvent) {
        if let LeaseEvent::HandedBack { error: Some(error), .. } = event
            && let Some(attempt) = self.running()
        {
            attempt.error = Some(error.clone().into());
            self.error = Some(error.clone().into());
        }
    }

    /// The reason of a hand-back is the job's error only until the next attempt.
    pub(super) fn forget_hand_back(&mut self) {
        let last = self.attempts.last().filter(|last| last.error.is_some());
        if last.is_some_and(|last| last.outcome == Some(super::execution::AttemptEnding::HandedBack)) {
            self.error = None;
        }
    }

    /// Takes the binding of a retry. That has no delay, so the row keeps the part of its own that has passed.
    pub(super) fn rebind(&mut self, binding: Option<&Arc<ExecutionInputs>>, header: &RecordHeader) {
        let delay = self.options().delay.map(|delay| delay.min(header.at.since(self.scheduled_at)));
        self.bind(binding, header);
        if delay.is_some() {
            self.binding_mut().options.change(|options| options.delay = delay);
        }
    }

    fn binding_mut(&mut self) -> &mut ExecutionInputs {
        Arc::make_mut(self.binding.get_or_insert_default())
    }
}
