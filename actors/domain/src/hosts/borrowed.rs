//! A host's side of one [loan](super::loan). The agent stores it before it acts on a change.
//!
//! Invariant: no occurrence at or before `handled` ever starts, and `handled` decreases only when the host's clock was
//! ahead. The occurrences that may have started by that clock never start again.
//!
//! After a restart, the entry may be from a snapshot of the host. New outcomes are therefore withheld until the cluster has
//! responded: if it already has one of them, another instance has reported it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use escapement_base::codec::{self, Since};
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_schedule::jitter_of;
use serde::{Deserialize, Serialize};

use super::instance::LentStarts;
use super::loan::{CLOCK_ERROR_MAX, LentDecision, LentOccurrence, LentOutcome};
use super::protocol::{AttemptId, EncodedOrder, LoanAssignment, LoanReport, MESSAGE_BYTES_MAX, Order};
use crate::executions::state::Occurrence;
use crate::starts::run_values::RunValues;
use crate::tasks::definition::Misfire;

/// How long after its time the cluster may still offer an occurrence that started early.
const EARLY_START_KEPT: Span = Span::hours(31 * 24);

/// A loan as its host has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Borrowed {
    task: TaskId,
    /// The loan's identifier; 0 if the entry was damaged or the loan has ended.
    loan: u64,
    until: Timestamp,
    following: Option<Timestamp>,
    misfire: Misfire,
    jitter: Span,
    is_exclusive: bool,
    order: Option<EncodedOrder>,
    recalled_at: Option<Timestamp>,
    /// The last occurrence that this host may have started, under this loan or an earlier one.
    handled: Timestamp,
    pending: VecDeque<LentOccurrence>,
    /// The outcomes that the cluster has not acknowledged, each with its fencing token.
    outcomes: VecDeque<(LentOutcome, u64)>,
    /// The task's attempts that may be running here, lent or not.
    pub attempts: BTreeSet<AttemptId>,
    /// The pending occurrences that may have started early, each with its decision and fencing token.
    #[serde(with = "Since::<23>")]
    early: BTreeMap<Timestamp, (LentDecision, u64)>,
    /// From a restart until the cluster responds: the first occurrence that was pending, and the time of the restart.
    #[serde(with = "Since::<23>")]
    unconfirmed: Option<(Timestamp, Timestamp)>,
    /// Instants between pending occurrences that the cluster has handled, because the loan had run out.
    #[serde(with = "Since::<24>")]
    gaps: BTreeSet<Timestamp>,
}

/// The start of a lent occurrence.
#[derive(Clone, Debug)]
pub struct LentStart {
    /// The attempt.
    pub id: AttemptId,
    /// The start's order.
    pub order: EncodedOrder,
}

impl Borrowed {
    /// An entry without a loan, under which occurrences up to `handled` may have started.
    #[must_use]
    pub fn empty(task: TaskId, handled: Timestamp) -> Self {
        Self {
            task,
            loan: 0,
            until: Timestamp::MIN,
            following: None,
            misfire: Misfire::default(),
            jitter: Span::ZERO,
            is_exclusive: false,
            order: None,
            recalled_at: None,
            handled,
            pending: VecDeque::new(),
            outcomes: VecDeque::new(),
            attempts: BTreeSet::new(),
            early: BTreeMap::new(),
            unconfirmed: None,
            gaps: BTreeSet::new(),
        }
    }

    /// Marks an entry that was read from the ledger. [`Borrowed::confirm`] must precede the next [`Borrowed::follow`].
    pub fn restart(&mut self, now: Timestamp) {
        let first = self.unconfirmed.map(|(first, _)| first).or(self.pending.front().map(|it| it.at));
        self.unconfirmed = first.map(|first| (first, now));
    }

    /// Compares the entry with the cluster's. If it is outdated, returns the starts that may have been repetitions.
    pub fn confirm(&mut self, assignment: &LoanAssignment, now: Timestamp) -> Option<LentStarts> {
        // The clock may have been ahead at the restart.
        let (first, restarted_at) = self.unconfirmed.take().map(|(first, at)| (first, at.min(now)))?;
        let is_settled =
            |at| assignment.loan != self.loan || assignment.first_pending.is_none_or(|pending| at < pending);
        if !is_settled(first) {
            return None;
        }
        let is_repeated = |at: &Timestamp| *at >= first && (*at <= restarted_at || is_settled(*at));
        let repeated = self.summary(self.started().map(|(at, _)| at).filter(is_repeated));
        // The other instance may have started what this one has skipped.
        for (outcome, _) in self.outcomes.iter_mut().filter(|(it, _)| (first..=restarted_at).contains(&it.at))
        {
            if outcome.decision != LentDecision::Started {
                outcome.decision = LentDecision::Unknown;
            }
        }
        self.assume_started(restarted_at);
        repeated
    }

    /// Treats the occurrences up to `until` as ones that another instance may have started.
    pub fn assume_started(&mut self, until: Timestamp) {
        self.handled = self.handled.max(until);
    }

    /// Applies what the cluster says about the task's loan. Returns whether the change must be stored.
    pub fn follow(&mut self, assignment: LoanAssignment) -> bool {
        let LoanAssignment { loan, until, first_pending, recalled_at, terms, .. } = assignment;
        let is_changed = self.loan != loan || self.recalled_at != recalled_at || terms.is_some();
        if self.loan != loan {
            self.change_loan(loan);
        }
        if let Some(terms) = terms {
            self.pending.extend(terms.occurrences.into_iter().filter(|it| it.at > self.until));
            let is_gap = |at: &Timestamp| *at <= until && self.pending.iter().all(|it| it.at != *at);
            self.gaps.extend(self.following.filter(is_gap));
            self.until = self.until.max(until);
            self.following = terms.following;
            self.misfire = terms.misfire;
            self.jitter = terms.jitter;
            self.is_exclusive = terms.is_exclusive;
            self.order = terms.order.or(self.order.take());
        }
        self.recalled_at = recalled_at;
        let is_open = |at: Timestamp| first_pending.is_some_and(|first| at >= first);
        self.outcomes.retain(|(outcome, _)| is_open(outcome.at));
        self.pending
            .retain(|it| is_open(it.at) && recalled_at.is_none_or(|recalled_at| it.at <= recalled_at));
        self.gaps.retain(|gap| self.pending.front().is_some_and(|first| first.at < *gap));
        is_changed
    }

    fn change_loan(&mut self, loan: u64) {
        let attempts = std::mem::take(&mut self.attempts);
        let early = self.early.keys().map(|at| (*at, (LentDecision::Unknown, 0))).collect_tree();
        *self = Self { loan, attempts, early, ..Self::empty(self.task, self.handled) };
    }

    /// The entry that remains when the cluster has ended the loan: one that remembers the early starts, if there are any.
    #[must_use]
    pub fn ended(mut self, now: Timestamp) -> Option<Self> {
        self.change_loan(0);
        self.early.retain(|at, _| at.plus(EARLY_START_KEPT) > now);
        (!self.early.is_empty()).then_some(self)
    }

    /// Whether it has a loan to report.
    #[must_use]
    pub fn has_loan(&self) -> bool {
        self.loan != 0
    }

    /// Whether an execution may have started here before it was due.
    #[must_use]
    pub fn started_early(&self, execution: ExecutionId) -> bool {
        self.early.keys().any(|at| self.attempt(*at, 0).0 == execution)
    }

    /// Reopens the occurrences that the host has decided, but that are not due by the cluster's clock. Returns whether
    /// there were any.
    pub fn rewind(&mut self, now: Timestamp) -> bool {
        let first = self.outcomes.partition_point(|(outcome, _)| outcome.at <= now.plus(CLOCK_ERROR_MAX));
        let reopened = self.outcomes.split_off(first);
        for (LentOutcome { at, decision, .. }, token) in reopened.iter().rev() {
            if matches!(decision, LentDecision::Started | LentDecision::Unknown) {
                self.early.insert(*at, (*decision, *token));
            }
            if self.recalled_at.is_none() {
                self.pending.push_front(LentOccurrence { at: *at, token: *token });
            }
            self.handled = Timestamp(at.0 - 1);
        }
        !reopened.is_empty()
    }

    /// The report of the loan, with at most `outcomes_max` outcomes.
    #[must_use]
    pub fn report(&self, outcomes_max: usize) -> LoanReport {
        let is_done = self.pending.is_empty() && self.outcomes.is_empty();
        let outcomes = self.outcomes.iter().take(outcomes_max).map(|(outcome, _)| *outcome);
        LoanReport {
            task: self.task,
            loan: self.loan,
            until: self.until,
            is_recalled: self.recalled_at.is_some(),
            outcomes: outcomes
                .take_while(|it| self.unconfirmed.is_none_or(|(first, _)| it.at < first))
                .collect(),
            // Without terms, it may lack occurrences from before the recall.
            returned: self
                .recalled_at
                .filter(|_| is_done && self.until > Timestamp::MIN)
                .map(|recalled_at| recalled_at.max(self.handled)),
        }
    }

    /// Whether the cluster lacks one of its outcomes.
    #[must_use]
    pub fn has_outcomes(&self) -> bool {
        !self.outcomes.is_empty()
    }

    /// The attempts whose start the cluster has not acknowledged.
    pub fn unreported_starts(&self) -> impl Iterator<Item = AttemptId> {
        self.started().map(|(at, token)| self.attempt(at, token))
    }

    /// A summary of those starts, if there are any.
    #[must_use]
    pub fn lent_starts(&self) -> Option<LentStarts> {
        self.summary(self.started().map(|(at, _)| at))
    }

    fn summary(&self, mut starts: impl Iterator<Item = Timestamp>) -> Option<LentStarts> {
        let first = starts.next()?;
        let (last, count) = starts.fold((first, 1), |(_, count), at| (at, count + 1));
        Some(LentStarts { task: self.task, first, last, count })
    }

    fn started(&self) -> impl Iterator<Item = (Timestamp, u64)> {
        let decided = self.outcomes.iter().map(|(outcome, token)| (outcome.at, outcome.decision, *token));
        let early = self.early.iter().map(|(at, (decision, token))| (*at, *decision, *token));
        let started = decided.chain(early).filter(|(_, decision, _)| *decision == LentDecision::Started);
        started.map(|(at, _, token)| (at, token))
    }

    /// When the next occurrence is due.
    #[must_use]
    pub fn next_due(&self) -> Option<Timestamp> {
        self.pending.front().map(|it| it.at.plus(jitter_of(self.task, it.at, self.jitter)))
    }

    /// Decides the next occurrence, if it is due. `is_running` says that one of [`Borrowed::attempts`] runs.
    #[must_use]
    pub fn decide(&self, now: Timestamp, is_running: bool) -> Option<LentDecision> {
        let at = self.pending.front().filter(|_| self.next_due().is_some_and(|due| due <= now))?.at;
        let next_lent = self.pending.get(1).map(|it| it.at).or(self.following);
        let following = self.gaps.range(at..).next().copied().into_iter().chain(next_lent).min();
        let late = now.since(at.plus(self.jitter));
        Some(if let Some((decision, _)) = self.early.get(&at) {
            *decision
        } else if at <= self.handled {
            LentDecision::Unknown
        } else if self.order.is_none() || !self.misfire.runs_lent(late, following.is_none_or(|it| it > now)) {
            LentDecision::Missed
        } else if self.is_exclusive && is_running {
            LentDecision::Overlap
        } else {
            LentDecision::Started
        })
    }

    /// Records the decision on the next occurrence, and returns its start if it has one.
    pub fn record(&mut self, decision: LentDecision, now: Timestamp) -> Option<LentStart> {
        let LentOccurrence { at, token } = self.pending.pop_front()?;
        self.handled = self.handled.max(at);
        self.outcomes.push_back((LentOutcome { at, handled_at: now, decision }, token));
        let has_started = self.early.contains_key(&at);
        self.early.retain(|early, _| *early > at);
        let template = self.order.as_ref().filter(|_| decision == LentDecision::Started && !has_started)?;
        let id = self.attempt(at, token);
        // The supervisor fails an order of a newer release with the reason.
        let order = codec::decode::<Order, MESSAGE_BYTES_MAX>("an order", &template.0).map_or_else(
            |_| template.clone(),
            |order| {
                let mut order = Order { scheduled_at: at, correlation_id: id.0.to_string(), ..order };
                RunValues::complete_loan(&mut order, id.0);
                EncodedOrder(codec::encode(&order))
            },
        );
        self.attempts.insert(id);
        Some(LentStart { id, order })
    }

    fn attempt(&self, at: Timestamp, token: u64) -> AttemptId {
        (Occurrence::Scheduled(at).execution_id(self.task, at), token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hosts::protocol::LoanTerms;
    use crate::tasks::definition::MisfirePolicy;

    const TASK: TaskId = TaskId(1);
    const HOUR: i64 = 3_600_000;

    fn hour(number: i64) -> Timestamp {
        Timestamp(number * HOUR)
    }

    /// A loan of the hours 1 to 3.
    fn assignment(loan: u64) -> LoanAssignment {
        let terms = LoanTerms {
            occurrences: (1..=3).map(|number| LentOccurrence { at: hour(number), token: loan }).collect(),
            following: Some(hour(4)),
            misfire: Misfire::default(),
            jitter: Span::ZERO,
            is_exclusive: true,
            order: Some(EncodedOrder(Vec::new())),
        };
        let first_pending = Some(hour(1));
        LoanAssignment {
            task: TASK,
            loan,
            until: hour(3),
            first_pending,
            recalled_at: None,
            terms: Some(terms),
        }
    }

    fn borrowed() -> Borrowed {
        let mut borrowed = Borrowed::empty(TASK, Timestamp::MIN);
        assert!(borrowed.follow(assignment(7)));
        borrowed
    }

    fn decide_due(borrowed: &mut Borrowed, now: Timestamp, is_running: bool) -> Vec<LentDecision> {
        let next = || {
            let decision = borrowed.decide(now, is_running)?;
            assert_eq!(borrowed.record(decision, now).is_some(), decision == LentDecision::Started);
            Some(decision)
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn an_occurrence_before_a_gap_in_the_loan_is_not_the_latest() {
        let lend = |first: i64| {
            let mut assignment = LoanAssignment { until: hour(first), ..assignment(7) };
            let terms = assignment.terms.as_mut().expect("terms");
            terms.occurrences = vec![LentOccurrence { at: hour(first), token: 7 }];
            terms.following = Some(hour(first + 1));
            terms.misfire.policy = MisfirePolicy::RunLatest;
            terms.misfire.window = Span::hours(24);
            assignment
        };
        for (now, decision) in [(HOUR + HOUR / 2, LentDecision::Started), (2 * HOUR, LentDecision::Missed)] {
            let mut borrowed = Borrowed::empty(TASK, Timestamp::MIN);
            borrowed.follow(lend(1));
            borrowed.follow(lend(3));
            assert_eq!(decide_due(&mut borrowed, Timestamp(now), false), [decision]);
        }
    }

    #[test]
    fn an_occurrence_starts_once_even_if_its_terms_arrive_again() {
        let mut borrowed = borrowed();
        assert_eq!(decide_due(&mut borrowed, Timestamp(HOUR - 1), false), []);
        assert_eq!(decide_due(&mut borrowed, hour(1), false), [LentDecision::Started]);
        borrowed.follow(assignment(7));
        assert_eq!(decide_due(&mut borrowed, hour(1), false), []);
        borrowed.follow(assignment(8));
        assert_eq!(decide_due(&mut borrowed, hour(1), false), [LentDecision::Unknown]);
    }

    #[test]
    fn the_host_applies_the_misfire_and_overlap_policies() {
        let mut borrowed = borrowed();
        let decided = decide_due(&mut borrowed, Timestamp(2 * HOUR + HOUR / 2), false);
        assert_eq!(decided, [LentDecision::Missed, LentDecision::Started]);
        assert_eq!(decide_due(&mut borrowed, hour(3), true), [LentDecision::Overlap]);
    }

    #[test]
    fn occurrences_that_were_decided_early_are_due_again_and_none_starts_twice() {
        let mut borrowed = borrowed();
        let decided = decide_due(&mut borrowed, hour(2), false);
        assert_eq!(decided, [LentDecision::Missed, LentDecision::Started]);
        assert!(borrowed.rewind(hour(0)) && !borrowed.has_outcomes());
        assert_eq!(decide_due(&mut borrowed, hour(1), false), [LentDecision::Started]);
        assert_eq!(borrowed.decide(hour(2), false), Some(LentDecision::Started));
        assert!(borrowed.record(LentDecision::Started, hour(2)).is_none());
        assert_eq!(borrowed.unreported_starts().count(), 2);
    }

    #[test]
    fn an_early_start_is_remembered_after_its_loan_has_ended() {
        let mut early = borrowed();
        decide_due(&mut early, hour(2), false);
        early.rewind(hour(0));
        let ended = early.ended(hour(0)).unwrap();
        let started = [1, 2, 3].map(|number| ended.started_early(ended.attempt(hour(number), 0).0));
        assert_eq!((started, ended.has_loan()), ([false, true, false], false));
        assert_eq!(ended.ended(hour(2).plus(EARLY_START_KEPT)), None);
        assert_eq!(borrowed().ended(hour(0)), None);
    }

    #[test]
    fn an_entry_that_is_behind_the_cluster_reports_its_repetitions_and_claims_no_skip() {
        use LentDecision::{Missed, Started, Unknown};
        let restarted_at = Timestamp(3 * HOUR + 1);
        for (first_pending, repeated, decisions) in
            [(1, None, vec![Missed, Missed, Started]), (2, Some(hour(3)), vec![Unknown, Started])]
        {
            let mut borrowed = borrowed();
            borrowed.restart(restarted_at);
            decide_due(&mut borrowed, restarted_at, false);
            assert_eq!(borrowed.report(8).outcomes, []);
            let response =
                LoanAssignment { first_pending: Some(hour(first_pending)), terms: None, ..assignment(7) };
            assert_eq!(borrowed.confirm(&response, restarted_at).map(|it| it.first), repeated);
            borrowed.follow(response);
            assert_eq!(Vec::from_iter(borrowed.report(8).outcomes.iter().map(|it| it.decision)), decisions);
        }
    }

    #[test]
    fn a_recalled_loan_is_returned_once_its_outcomes_are_acknowledged() {
        let mut borrowed = borrowed();
        decide_due(&mut borrowed, hour(1), false);
        let recalled = LoanAssignment { recalled_at: Some(hour(0)), terms: None, ..assignment(7) };
        borrowed.follow(recalled.clone());
        assert_eq!((borrowed.next_due(), borrowed.report(8).returned), (None, None));
        assert_eq!(borrowed.unreported_starts().count(), 1);
        borrowed.follow(LoanAssignment { first_pending: Some(hour(2)), ..recalled });
        assert_eq!(borrowed.report(8).returned, Some(hour(1)));
    }
}
