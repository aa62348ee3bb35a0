//! Reconciles the occurrences that a task lends to its host.
//!
//! A lent occurrence is checked against the definition when it is lent, because a host that is out of contact cannot
//! know later changes. Invariant: it is pending until it has an outcome or its loan ends, whatever time has passed.
//! `OccurrencesLeftToHost` is no outcome, and excuses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::loan::{Lent, Loan, LoanEvent, LoanFact};
use escapement_domain::messages::event::{Event, SkipReason};
use escapement_domain::tasks::definition::Misfire;
use escapement_domain::tasks::state::Task;
use escapement_schedule::jitter_of;

use super::classification::{classified, fired};
use super::timeline::{Scope, TaskTimeline};
use super::{Fire, FireReason, FireStatus, Range, Settled};

/// The loans of one task, as far as they concern the queried range.
#[derive(Clone, Debug, Default)]
pub(super) struct Loans {
    /// The holder and the end of the open loan.
    open: Option<(Arc<str>, Timestamp)>,
    /// The lent occurrences without an outcome.
    pending: BTreeMap<Timestamp, (Arc<str>, Terms)>,
    /// The lent occurrences that had no outcome when their loan ended, although they were not returned.
    abandoned: BTreeMap<Timestamp, Arc<str>>,
    reports: BTreeMap<Timestamp, Report>,
    /// The sequence and the instant of the latest report.
    latest_report: Option<(u64, Timestamp)>,
    handovers: Vec<Handover>,
}

/// What the lent definition says about an occurrence.
#[derive(Clone, Debug)]
struct Terms {
    due: Timestamp,
    /// Its due time at maximum jitter.
    latest: Timestamp,
    misfire: Misfire,
    /// Why it should not have been lent.
    against: Option<FireReason>,
}

/// The recorded outcome of a lent occurrence.
#[derive(Clone, Debug)]
struct Report {
    lent: Lent,
    outcome: LentOutcome,
    settled: Settled,
    /// `None` if no definition called for it.
    terms: Option<Terms>,
}

#[derive(Clone, Debug)]
enum LentOutcome {
    Started,
    Skipped(SkipReason),
    Unknown,
    Duplicate,
}

/// The instants from a recall to the end of the loan. The cluster fires none of them, lent or not.
#[derive(Clone, Debug)]
struct Handover {
    after: Timestamp,
    until: Timestamp,
    /// The holder of the loan, until that has ended.
    host: Option<Arc<str>>,
}

impl Loans {
    /// Starts from a task's state and its open loan.
    pub(super) fn assume(&mut self, task: &Task, loan: Option<&Loan>, range: Range) {
        let Some(window) = task.activity.lent.as_deref() else { return };
        if !window.is_exact {
            self.handovers.push(Handover {
                after: Timestamp::MIN,
                until: window.until,
                host: window.host.clone(),
            });
        }
        let Some((host, loan)) = window.host.as_ref().zip(loan) else { return };
        self.open = Some((host.clone(), loan.until));
        let (jitter, misfire) = (loan.rules.jitter, loan.rules.misfire);
        for at in loan.pending.iter().map(|occurrence| occurrence.at).filter(|at| range.holds(*at)) {
            let due = at.plus(jitter_of(task.id, at, jitter));
            self.pending
                .insert(at, (host.clone(), Terms { due, latest: at.plus(jitter), misfire, against: None }));
        }
    }

    /// The number of outcomes held. Pending occurrences are not counted, because a weight never decreases.
    pub(super) fn weight(&self) -> usize {
        self.reports.len()
    }

    /// Whether no occurrence in the range is lent.
    pub(super) fn is_empty(&self) -> bool {
        self.reports.is_empty() && self.pending.is_empty() && self.abandoned.is_empty()
    }

    /// The lent occurrences in the range.
    pub(super) fn instants(&self) -> BTreeSet<Timestamp> {
        self.reports.keys().chain(self.pending.keys()).chain(self.abandoned.keys()).copied().collect()
    }

    /// Applies `TaskLost`. In place of `TaskStarted`, it says that the start of a lent occurrence is unknown.
    pub(super) fn lose(&mut self, execution: ExecutionId, sequence: u64) {
        if let Some((_, at)) = self.latest_report.filter(|(reported, _)| reported + 1 == sequence)
            && let Some(report) = self.reports.get_mut(&at)
            && report.settled.execution == Some(execution)
            && matches!(report.outcome, LentOutcome::Started)
        {
            report.outcome = LentOutcome::Unknown;
        }
    }

    /// Ends the open loan. Its occurrences after `until` are returned.
    fn end(&mut self, until: Timestamp) {
        self.open = None;
        let kept = std::mem::take(&mut self.pending).into_iter().filter(|(at, _)| *at <= until);
        self.abandoned.extend(kept.map(|(at, (host, _))| (at, host)));
        if let Some(handover) = self.handovers.last_mut().filter(|handover| handover.host.is_some()) {
            handover.until = until;
            handover.host = None;
        }
    }

    fn handover_at(&self, instant: Timestamp) -> Option<&Handover> {
        self.handovers.iter().find(|handover| handover.after < instant && instant <= handover.until)
    }
}

impl TaskTimeline {
    /// Applies an event about the task's loan.
    pub(super) fn apply_loan(&mut self, event: &LoanEvent, scope: Scope<'_>) {
        match &event.fact {
            LoanFact::Lent { host, instants, until, .. } => {
                self.queried.loans.open = Some((host.clone(), *until));
                for at in instants.iter().filter(|at| scope.range.holds(**at)) {
                    if let Some(terms) = self.terms(event.task, *at, scope) {
                        self.queried.loans.pending.insert(*at, (host.clone(), terms));
                    }
                }
            }
            LoanFact::Passed { last, .. } => self.settled = self.settled.max(*last),
            LoanFact::Recalled => {
                let loans = &mut self.queried.loans;
                let open = loans.open.clone().filter(|(_, until)| *until >= scope.range.from);
                if let Some((host, until)) = open.filter(|_| self.settled < scope.range.to) {
                    loans.handovers.push(Handover { after: self.settled, until, host: Some(host) });
                }
            }
            LoanFact::Ended { until, next } => {
                if next.is_some_and(|next| next <= self.settled) {
                    self.settled = self.settled.min(*until);
                }
                self.queried.loans.end(*until);
            }
        }
    }

    /// The terms of an occurrence under the current definition; `None` if that has no such occurrence.
    fn terms(&self, task: TaskId, at: Timestamp, scope: Scope<'_>) -> Option<Terms> {
        let period =
            self.current().filter(|period| period.next(Timestamp(at.0 - 1), scope.range) == Some(at))?;
        let against = self.against(at, scope);
        Some(Terms { due: period.due(task, at), latest: period.latest(at), misfire: period.misfire, against })
    }

    /// Applies the `TaskScheduled` or `TaskSkipped` of a lent occurrence.
    pub(super) fn settle_lent(&mut self, event: &Event, at: Timestamp, settled: Settled, scope: Scope<'_>) {
        let Some((task, lent)) = event.task().zip(event.lent()).filter(|_| scope.range.holds(at)) else {
            return;
        };
        // A ledger that starts from a task's state has not seen every `OccurrencesLent`.
        let pending = self.queried.loans.pending.remove(&at);
        let terms = pending.map(|(_, terms)| terms).or_else(|| self.terms(task, at, scope));
        let loans = &mut self.queried.loans;
        let outcome = match event {
            _ if loans.reports.contains_key(&at) => LentOutcome::Duplicate,
            Event::TaskSkipped { reason, .. } => LentOutcome::Skipped(reason.clone()),
            _ => LentOutcome::Started,
        };
        loans.latest_report = Some((settled.sequence, at));
        loans.reports.insert(at, Report { lent: lent.clone(), outcome, settled, terms });
    }

    /// The occurrence at an instant, if it is or was lent. `is_scheduled` says that the definition in force at that
    /// instant has it too.
    pub(super) fn lent_fire(&self, task: TaskId, at: Timestamp, is_scheduled: bool) -> Option<Fire> {
        let loans = &self.queried.loans;
        let is_settled_by_cluster =
            || self.queried.outcomes.contains_key(&at) || self.skipped_range_at(at).is_some();
        if let Some(report) = loans.reports.get(&at) {
            let (status, reason) = if is_settled_by_cluster() {
                (FireStatus::Unexpected, Some(FireReason::Duplicate))
            } else {
                self.classify_report(at, report, is_scheduled)
            };
            return Some(Fire {
                lent_to: Some(report.lent.host.clone()),
                handled_at: (!matches!(report.outcome, LentOutcome::Unknown))
                    .then_some(report.lent.handled_at),
                ..classified(task, at, (status, reason, Some(report.settled)))
            });
        }
        let (host, status, reason) = match loans.pending.get(&at) {
            Some((host, _)) => (host, FireStatus::Pending, FireReason::Lent { host: host.clone() }),
            None => (loans.abandoned.get(&at)?, FireStatus::Missed, FireReason::Unsettled),
        };
        let fire = Fire { lent_to: Some(host.clone()), ..classified(task, at, (status, Some(reason), None)) };
        (!is_settled_by_cluster()).then_some(fire)
    }

    fn classify_report(
        &self,
        at: Timestamp,
        report: &Report,
        is_scheduled: bool,
    ) -> (FireStatus, Option<FireReason>) {
        let (status, reason) = match (&report.outcome, &report.terms) {
            (LentOutcome::Duplicate, _) => (FireStatus::Unexpected, FireReason::Duplicate),
            (_, None) => return (FireStatus::Unexpected, None),
            (LentOutcome::Started, Some(Terms { against: Some(reason), .. })) => {
                (FireStatus::Unexpected, reason.clone())
            }
            (LentOutcome::Started, Some(terms)) => {
                return fired(false, terms.due, terms.latest, report.lent.handled_at, terms.misfire, false);
            }
            (LentOutcome::Unknown, _) => (FireStatus::Missed, FireReason::OutcomeUnknown),
            (LentOutcome::Skipped(SkipReason::Missed), Some(terms)) => {
                // A later change may have meant it not to run.
                let paused = self.pause_over(terms.due).map(|_| FireReason::Paused);
                match (!is_scheduled).then_some(FireReason::Handover).or_else(|| self.changed(at)).or(paused)
                {
                    Some(reason) => (FireStatus::Skipped, reason),
                    None => (FireStatus::Missed, FireReason::PassedOver(terms.misfire.policy)),
                }
            }
            (LentOutcome::Skipped(reason), _) => (FireStatus::Skipped, FireReason::Skip(reason.clone())),
        };
        (status, Some(reason))
    }

    /// Classifies an occurrence that is not lent and has no record, if a recalled loan keeps the cluster from firing it.
    pub(super) fn classify_in_handover(&self, at: Timestamp) -> Option<(FireStatus, Option<FireReason>)> {
        let (status, reason) = match &self.queried.loans.handover_at(at)?.host {
            Some(host) => (FireStatus::Pending, FireReason::AwaitingReturn { host: host.clone() }),
            None => (FireStatus::Skipped, FireReason::Handover),
        };
        Some((status, self.changed(at).or(Some(reason))))
    }
}
