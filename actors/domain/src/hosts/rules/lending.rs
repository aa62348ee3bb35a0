//! Decisions about [loans](crate::hosts::loan): lending, recording outcomes, recalling and ending.
//!
//! Invariant: outcomes are recorded in the order of the loan, each for its first pending occurrence.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::LENT_OUTCOMES_PER_REQUEST_MAX;
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use crate::encoding::capability::Capability;
use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::{Holder, Occurrence};
use crate::hosts::AgentEvent;
use crate::hosts::loan::{
    CLOCK_ERROR_MAX, Lent, LentDecision, LentOutcome, Loan, LoanChange, LoanEvent, LoanFact, LoanPlan,
    LoanRequest, Resumption,
};
use crate::messages::command::OccurrenceOverride;
use crate::messages::event::{CorrectionEvent, Event, PlacementEvent, RequeueCause, SkipReason};
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::tasks::decide::change_occurrence;
use crate::tasks::state::{Override, Task};

/// A task and its tenant.
type TaskKey = (TenantId, TaskId);

impl ApplyContext<'_> {
    pub(super) fn change_loan(&mut self, request: &LoanRequest) -> Result<Accepted, Rejection> {
        let (tenant, host) = &request.agent;
        let key = (*tenant, request.task);
        let held = self.loan(key).filter(|(_, holder, _)| *holder == host).map(|(.., loan)| loan.id);
        match &request.change {
            LoanChange::Lend(plan) => self.lend(key, host, plan),
            LoanChange::Report { loan, outcomes } if held == Some(*loan) => {
                check_limit("outcomes in one report", outcomes.len(), LENT_OUTCOMES_PER_REQUEST_MAX)?;
                // The host's clock may be ahead. It reports the others again.
                let latest = self.at.plus(CLOCK_ERROR_MAX);
                let settles_early = !self.replica.supports(Capability::AgentInstances);
                for outcome in outcomes.iter().take_while(|outcome| outcome.at <= latest || settles_early) {
                    // A host reports without gaps, unless the cluster was restored from a backup.
                    self.settle_pending(
                        key,
                        Timestamp(outcome.at.0.saturating_sub(1)),
                        LentDecision::Unknown,
                    );
                    self.record_outcome(key, *outcome);
                }
            }
            LoanChange::Return { loan, through, resumption } if held == Some(*loan) => {
                self.take_back(key, *through, resumption);
            }
            LoanChange::Recall { loan, .. } if held == Some(*loan) => self.recall(key),
            LoanChange::Report { .. } | LoanChange::Return { .. } | LoanChange::Recall { .. } => {}
        }
        Ok(Accepted::Done)
    }

    /// Recalls the loans that this command has outdated, and writes off those of revoked agents.
    pub(crate) fn follow_loans(&mut self) {
        if self.replica.agents.loans.is_empty() {
            return;
        }
        let mut affected = BTreeMap::new();
        self.recorded().iter().for_each(|record| self.add_affected_loans(record, &mut affected));
        for (key, is_outdated) in affected {
            let Some((task, host, loan)) = self.loan(key) else { continue };
            if self.replica.agents.get(&(key.0, host.clone())).is_none_or(|agent| agent.is_revoked) {
                self.write_off_loan(key);
            } else if is_outdated
                || loan.revision != self.replica.revision(task)
                || self.replica.loan_obstacle(task).is_some()
            {
                self.recall(key);
            }
        }
    }

    /// Ends a loan whose host will not report. The occurrences that are due are lost.
    pub(crate) fn write_off_loan(&mut self, key: TaskKey) {
        self.settle_pending(key, self.at, LentDecision::Unknown);
        let Some((task, _, loan)) = self.loan(key) else { return };
        let until = loan.until.min(self.at).max(loan.decided.unwrap_or(Timestamp::MIN));
        self.record_loan(key, LoanFact::Ended { until, next: task.next });
    }

    /// Recalls every loan after a restore. The occurrences that are due may have been reported to the original cluster.
    pub(crate) fn recall_restored_loans(&mut self) {
        let keys: Vec<TaskKey> = self.all_loans().collect();
        for key in keys {
            self.settle_pending(key, self.at, LentDecision::Unknown);
            self.recall(key);
        }
    }

    fn all_loans(&self) -> impl Iterator<Item = TaskKey> {
        self.replica.agents.loans.keys().map(|((tenant, _), task)| (*tenant, *task))
    }

    fn loan(&self, (tenant, task): TaskKey) -> Option<(&Task, &Arc<str>, &Arc<Loan>)> {
        let task = self.replica.task(tenant, task)?;
        self.replica.loan_of(task).map(|(host, loan)| (task, host, loan))
    }

    fn record_loan(&mut self, (tenant, task): TaskKey, fact: LoanFact) {
        let Some(slot) =
            self.replica.task(tenant, task).map(|task| task.slot).asserted("a loan ends with its task")
        else {
            return;
        };
        self.record_agent(tenant, AgentEvent::Loan(LoanEvent { slot, task, fact }));
    }

    /// Adds the tasks whose loans a record may concern, each with whether its instants may have changed although its
    /// revision has not.
    fn add_affected_loans(&self, record: &Record, affected: &mut BTreeMap<TaskKey, bool>) {
        let tenant = record.header.tenant;
        let mut add = |key: TaskKey, is_outdated: bool| *affected.entry(key).or_default() |= is_outdated;
        match &record.event {
            Event::TaskUpdated { task, .. }
            | Event::TaskPaused { task, .. }
            | Event::Agent(AgentEvent::Loan(LoanEvent { task, .. }), _) => add((tenant, *task), false),
            Event::TaskOccurrenceChanged { task, .. }
            | Event::TaskReplanned { task, .. }
            | Event::Corrected(CorrectionEvent::Task { task, .. }) => add((tenant, *task), true),
            Event::ZoneDataAdopted(_) | Event::Corrected(CorrectionEvent::Clock { .. }) => {
                self.all_loans().for_each(|key| add(key, true));
            }
            Event::Agent(
                AgentEvent::Drained { name, .. }
                | AgentEvent::Labelled { name, .. }
                | AgentEvent::Revoked { name },
                _,
            ) => self
                .replica
                .loans_of(&(tenant, name.clone()))
                .for_each(|(task, _)| add((tenant, task), false)),
            event @ (Event::CalendarPut { .. }
            | Event::Placement(PlacementEvent::GatePut { .. })
            | Event::Security(_))
                if event.activity().is_none() =>
            {
                self.all_loans().filter(|key| key.0 == tenant).for_each(|key| add(key, false));
            }
            _ => {}
        }
    }

    fn recall(&mut self, key: TaskKey) {
        if self.loan(key).is_some_and(|(.., loan)| loan.recalled_at.is_none()) {
            self.record_loan(key, LoanFact::Recalled);
        }
    }

    fn lend(&mut self, key: TaskKey, host: &Arc<str>, plan: &LoanPlan) {
        let Some(task) = self.replica.task(key.0, key.1) else { return };
        let Some(from) = self.replica.unlent_from(task) else { return };
        let overrides = &task.activity.overrides;
        // The cluster fires a moved occurrence, so a return must never reach back over its instant.
        let moved = overrides.range(from..).find(|(_, change)| matches!(change, Override::Move { .. }));
        let (until, following) = match moved {
            Some((at, _)) if *at <= plan.until => (Timestamp(at.0 - 1), Some(*at)),
            _ => (plan.until, plan.following),
        };
        let is_lent = |at: &Timestamp| (from..=until).contains(at) && !overrides.contains_key(at);
        let instants: Vec<Timestamp> = plan.instants.iter().copied().filter(is_lent).collect();
        let is_plausible = plan.revision == self.replica.revision(task)
            && task.rules.borrower() == Some(host)
            && self.replica.wants_loan(task, self.at)
            && (plan.from..=until).contains(&from)
            && instants.is_sorted_by(|earlier, later| earlier < later)
            && instants.len() <= self.replica.room_in_loan(task);
        if is_plausible && !self.is_outdated {
            let token_offset = self.replica.token_offset(key.0);
            self.record_loan(
                key,
                LoanFact::Lent { host: host.clone(), instants, until, following, token_offset },
            );
        }
    }

    /// Ends a recalled loan. Instants that have passed since the host stopped become due again.
    fn take_back(&mut self, key: TaskKey, through: Timestamp, resumption: &Resumption) {
        let Some((task, _, loan)) = self.loan(key).asserted("only a held loan is returned") else { return };
        let Resumption { revision, after, next, covered } = *resumption;
        let is_plausible = loan.recalled_at.is_some_and(|recalled_at| recalled_at <= through)
            && revision == self.replica.revision(task)
            && after == self.replica.resumes_after(task, through)
            && next.is_none_or(|next| next > after);
        if !is_plausible {
            return;
        }
        // A covered time that has passed stays within the loan, and one that is to come is skipped.
        let after = covered.filter(|at| *at <= self.at).unwrap_or(after);
        let skip = covered
            .filter(|at| !task.activity.overrides.contains_key(at))
            .and_then(|at| change_occurrence(task, at, OccurrenceOverride::Skip, self.at).ok());

        // Once the cluster has settled an instant after the loan, it cannot go back.
        let until = if task.settled > loan.until { loan.until } else { after.min(loan.until) };
        let goes_back = until < task.settled && task.settled <= loan.until;
        let is_dropped = Bug::DroppedReturnedOccurrence.is_planted();
        let next = next.filter(|next| goes_back && *next <= task.settled && !is_dropped).or(task.next);
        self.settle_pending(key, through, LentDecision::Unknown);
        self.settle_pending(key, until, LentDecision::Missed);
        self.record_loan(key, LoanFact::Ended { until, next });
        if let Some(skip) = skip {
            self.record(key.0, skip);
        }
    }

    /// Gives the pending occurrences up to `until` an outcome that no host has reported.
    fn settle_pending(&mut self, key: TaskKey, until: Timestamp, decision: LentDecision) {
        let Some((.., loan)) = self.loan(key) else { return };
        let due: Vec<Timestamp> = loan.pending.iter().map(|it| it.at).take_while(|at| *at <= until).collect();
        for at in due {
            self.record_outcome(key, LentOutcome { at, handled_at: at, decision });
        }
    }

    /// Records the outcome of the first pending occurrence. Any other was recorded before.
    fn record_outcome(&mut self, key: TaskKey, outcome: LentOutcome) {
        let Some((current, host, loan)) = self.loan(key).asserted("only a held loan has outcomes") else {
            return;
        };
        let Some(token) = loan.pending.front().filter(|it| it.at == outcome.at).map(|it| it.token) else {
            return;
        };
        let ((tenant, task), name) = (key, host.clone());
        let (slot, next, task_version) = (current.slot, current.next, loan.task_version);
        let (occurrence, scheduled_at) = (Occurrence::Scheduled(outcome.at), outcome.at);
        let execution = occurrence.execution_id(task, scheduled_at);
        // The host's clock may be wrong.
        let handled_at = outcome.handled_at.max(scheduled_at).min(self.at);
        let lent = Some(Arc::new(Lent { host: name.clone(), token, handled_at }));
        let binding = Some(Arc::new(ExecutionInputs { lent: lent.clone(), ..ExecutionInputs::default() }));
        let held = false;
        let second = match outcome.decision {
            LentDecision::Started => {
                let holder = Holder::Agent { name, lent, since: Since };
                Event::TaskStarted { task, execution, attempt: 1, holder, token_offset: 0 }
            }
            LentDecision::Unknown => {
                Event::TaskLost { task, execution, cause: RequeueCause::WorkerLost { token } }
            }
            decision @ (LentDecision::Overlap | LentDecision::Missed) => {
                let reason =
                    if decision == LentDecision::Overlap { SkipReason::Overlap } else { SkipReason::Missed };
                let skipped = Event::TaskSkipped {
                    slot,
                    task,
                    execution,
                    occurrence,
                    scheduled_at,
                    task_version,
                    next,
                    reason,
                    binding,
                };
                return self.record(tenant, skipped);
            }
        };
        let scheduled = Event::TaskScheduled {
            slot,
            task,
            execution,
            occurrence,
            scheduled_at,
            task_version,
            next,
            held,
            binding,
            number: 0,
        };
        self.record(tenant, scheduled);
        self.record(tenant, second);
    }
}
