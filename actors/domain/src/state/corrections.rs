//! Clock corrections: the only case in which logged time goes backwards, after a clock that ran ahead was
//! fixed.
//!
//! Every deadline derived from the wrong time is rewound at once. Tasks follow one by one, because their next
//! instants require time zone data. A command that was stamped with the wrong time and arrives later is
//! applied at the corrected time: its stamp carries the number of corrections known when it was made.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::TenantId;
use escapement_base::limits::{CLOCK_AHEAD_MAX, REPLANS_PER_COMMAND_MAX};
use escapement_base::timestamp::{LogTime, Span, Timestamp};
use serde::{Deserialize, Serialize};

use super::ClusterState;
use super::apply::{ApplyContext, check_limit};
use crate::encoding::capability::Capability;
use crate::executions::state::Stage;
use crate::messages::command::SetBack;
use crate::messages::event::{CorrectionEvent, Event};
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::tasks::decide as task_rules;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;

/// How often logged time went back, and the last time that it did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Corrections {
    /// The number of times.
    pub count: u32,
    /// The logged time before the last correction.
    pub from: Timestamp,
    /// The corrected time.
    pub to: Timestamp,
}

impl ApplyContext<'_> {
    /// Rewinds logged time to `to`, unless it is no longer ahead or was already corrected.
    pub(crate) fn correct_clock(&mut self, to: Timestamp) -> Accepted {
        let from = self.replica.logged;
        if from.since(to) > CLOCK_AHEAD_MAX && !self.is_outdated {
            self.at = to;
            let corrected = CorrectionEvent::Clock { from, to, since: Since };
            self.record(TenantId::CLUSTER, Event::Corrected(corrected));
        }
        Accepted::Done
    }

    pub(crate) fn rewind_tasks(&mut self, items: &[SetBack]) -> Result<Accepted, Rejection> {
        check_limit("tasks set back in one command", items.len(), REPLANS_PER_COMMAND_MAX)?;
        for item in items {
            let Some(task) = self.replica.tasks.get(item.slot) else { continue };
            let tenant = task.tenant;
            if !task.is_ahead(self.at) {
                continue;
            }

            // The task may have fired the proposed instant since, which leaves its revision unchanged.
            let is_unsettled = task.settled > self.at || item.next.is_some_and(|next| next > task.settled);
            let to = if is_unsettled { self.replica.rewind_point(task, self.at) } else { self.at };
            if let Some(event) = task_rules::set_back(task, self.replica.revision(task), item, to) {
                self.record(tenant, event);
            }
        }
        Ok(Accepted::Done)
    }
}

impl ClusterState {
    /// The lower bound for new stamps, and the correction count that they must carry.
    #[must_use]
    pub fn log_time(&self) -> LogTime {
        LogTime { at: self.logged, corrections: self.corrections.count }
    }

    /// How often logged time went back.
    #[must_use]
    pub fn corrections(&self) -> Corrections {
        self.corrections
    }

    /// The time after which a task that is ahead is due again. That is the time of the correction, so that a
    /// task that is rewound a moment later loses no occurrence.
    #[must_use]
    pub fn rewind_point(&self, task: &Task, now: Timestamp) -> Timestamp {
        // The wrong clock explains no timestamp after `from`.
        let is_waiting = now < self.corrections.from && task.next.is_none_or(|next| next > now);
        if is_waiting && self.supports(Capability::GaplessRewinds) { self.corrections.to } else { now }
    }

    pub(crate) fn evolve_correction(&mut self, record: &Record, what: &CorrectionEvent) {
        match what {
            CorrectionEvent::Clock { from, to, .. } => {
                let count = self.corrections.count + 1;
                self.corrections = Corrections { count, from: *from, to: *to };
                self.logged = *to;
                self.rewind_instants(*to, from.since(*to));
            }
            CorrectionEvent::Restored { token_offset, has_files, .. } => {
                self.evolve_restore(record, *token_offset, *has_files)
            }
            CorrectionEvent::Shard { shard, check, .. } => self.restores.note_check(shard, *check),
            CorrectionEvent::Task { slot, next, .. } => {
                self.revisions += 1;
                let revision = self.revisions;
                if let Some(task) = self.tasks.get_mut(*slot) {
                    let changed = next.filter(|_| *next != task.next);
                    task.set_back(CorrectionEvent::rewound_to(changed, record.header.at));
                    task.next = *next;
                    task.revision = revision;
                }
                self.forget_ended_window(*slot);
            }
        }
    }

    /// Rewinds every instant after `to`, with the deadline derived from it, so that each wait keeps its
    /// duration. Deadlines derived from earlier instants are unchanged.
    pub(crate) fn rewind_instants(&mut self, to: Timestamp, by: Span) {
        let back = |at: Timestamp| if at > to { at.minus(by) } else { at };
        self.executions.change_all(|open| {
            let open = Arc::make_mut(open);
            let is_returned = open.options().is_returned;
            match &mut open.stage {
                Stage::Retrying { until } if open.queued_at > to || is_returned => *until = until.minus(by),
                Stage::Running(grant) => grant.since = back(grant.since),
                Stage::Held | Stage::Queued | Stage::Retrying { .. } | Stage::RunningSteps { .. } => {}
            }
            open.fired_at = back(open.fired_at);
            open.queued_at = back(open.queued_at);
        });
        self.recount_queues(to);
        self.reopened.change_all(|(_, at)| *at = back(*at));
        self.gone.values_mut().for_each(|at| *at = back(*at));
        self.bulks.change_all(|bulk| bulk.staged_at = back(bulk.staged_at));
        self.queue.set_back(to, by);
        self.holds.set_back(to);
        self.notifications.rewind(&back);
        self.agents.rewind(&back);
        self.restores.rewind(&back);
        self.deadlines.set_back(to, by);
        self.monitors.set_back(to, by);
        self.window.set_back(back);
    }
}

/// Whether two definitions have the same trigger. An unreadable definition counts as different.
pub(crate) fn same_trigger(one: &Sealed, other: &Sealed) -> bool {
    let trigger = |sealed: &Sealed| sealed.open_definition().ok().map(|definition| definition.trigger);
    trigger(one).is_some_and(|one| Some(one) == trigger(other))
}
