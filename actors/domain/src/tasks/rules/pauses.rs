//! Pausing tasks: manually, until a given time, or after repeated failures.

use escapement_base::identifier::TaskId;
use escapement_base::limits::PAUSES_PER_COMMAND_MAX;
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::messages::event::{Event, PauseCause};
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};
use crate::tasks::decide as task_rules;
use crate::tasks::state::{PauseTerms, Phase};

impl ApplyContext<'_> {
    pub(crate) fn pause(&mut self, task: TaskId, terms: &PauseTerms) -> Result<Accepted, Rejection> {
        let current = self.own_task(task)?;
        let slot = current.slot;
        let version = current.version;
        match current.phase() {
            // Pausing again without new terms changes nothing.
            Phase::Paused if *terms == PauseTerms::NONE || *terms == current.activity.pause => {}
            Phase::Finished => return Err(Rejection::WrongPhase { phase: "finished".into() }),
            phase @ (Phase::Active | Phase::Paused) => {
                if phase == Phase::Active {
                    task_rules::nothing_overdue(current, self.at)?;
                }
                let cause = PauseCause::Requested;
                let terms = terms.clone();
                self.record(self.tenant, Event::TaskPaused { slot, task, cause, terms });
            }
        }
        Ok(Accepted::Task { task, version })
    }

    pub(crate) fn resume(&mut self, task: TaskId) -> Result<Accepted, Rejection> {
        let current = self.own_task(task)?;
        let slot = current.slot;
        let version = current.version;
        match current.phase() {
            Phase::Active => {}
            // The work that it holds may be its last.
            Phase::Finished if !self.replica.is_held(current) => {
                return Err(Rejection::WrongPhase { phase: "finished".into() });
            }
            Phase::Paused | Phase::Finished => self.record(self.tenant, Event::TaskResumed { slot, task }),
        }
        Ok(Accepted::Task { task, version })
    }

    /// Resumes a task only when nothing is due, so that nothing is caught up. The proposer settles what is due, and retries.
    pub(crate) fn resume_skipping(&mut self, task: TaskId) -> Result<Accepted, Rejection> {
        let current = self.own_task(task)?;
        if current.paused.is_none() {
            return self.resume(task);
        }
        task_rules::nothing_overdue(current, self.at)?;

        // Skipping its last occurrence may have finished it, which is no reason to refuse.
        let slot = current.slot;
        let version = current.version;
        self.record(self.tenant, Event::TaskResumed { slot, task });
        Ok(Accepted::Task { task, version })
    }

    /// Resumes tasks whose timed pause has ended.
    pub(crate) fn end_pauses(&mut self, items: &[(u32, Timestamp)]) -> Result<Accepted, Rejection> {
        check_limit("pauses in one command", items.len(), PAUSES_PER_COMMAND_MAX)?;
        for (slot, until) in items {
            let Some(task) = self.replica.tasks.get(*slot) else { continue };
            let is_over = task.activity.pause.until == Some(*until) && *until <= self.at;
            if is_over && (task.phase() == Phase::Paused || self.replica.is_held(task)) {
                let event = Event::TaskResumed { slot: *slot, task: task.id };
                self.record(task.tenant, event);
            }
        }
        Ok(Accepted::Done)
    }
}

impl ClusterState {
    pub(crate) fn set_paused(&mut self, slot: u32, pause: Option<(PauseCause, &PauseTerms)>, at: Timestamp) {
        let Some(task) = self.tasks.get_mut(slot) else { return };
        let (cause, terms) = pause.map_or((None, &PauseTerms::NONE), |(cause, terms)| (Some(cause), terms));
        // After an outage, the end of a timed pause is recorded late. The occurrences since then were missed, and not paused.
        let until = task.activity.pause.until.filter(|_| Capability::PunctualPauses.is_in(self.format));
        let resumed_at = until.map_or(at, |until| until.min(at));

        task.paused = cause;
        if task.activity.pause != *terms {
            task.activity.change(|activity| activity.pause = terms.clone());
        }
        task.updated_at = at;
        if cause.is_none() {
            // Resuming a task acknowledges its failures.
            task.forget_failures();
            // Until every member can store this field, all of them settle paused occurrences without it.
            if Capability::HistoryFields.is_in(self.format) {
                task.activity.change(|activity| activity.resumed_at = resumed_at);
            }
        }
    }
}
