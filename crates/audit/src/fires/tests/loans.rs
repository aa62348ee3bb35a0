//! Reconciliation of occurrences that are lent to a host.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::executions::state::Holder;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::hosts::loan::{Lent, LentDecision, LoanEvent, LoanFact};
use escapement_domain::messages::event::RequeueCause;

use super::*;

const HOST: &str = "edge-1";

impl SyntheticLog {
    fn loan(&mut self, at: i64, fact: LoanFact) {
        self.add(minute(at), Event::Agent(AgentEvent::Loan(LoanEvent { slot: 0, task: TASK, fact }), Since));
    }

    fn lends(&mut self, at: i64, instants: &[i64], until: i64) {
        let instants = instants.iter().copied().map(minute).collect();
        self.loan(
            at,
            LoanFact::Lent {
                host: HOST.into(),
                instants,
                until: minute(until),
                following: FOLLOWING,
                token_offset: 0,
            },
        );
    }

    fn passes(&mut self, first: i64, last: i64) {
        self.loan(
            last,
            LoanFact::Passed { first: minute(first), last: minute(last), count: 1, next: FOLLOWING },
        );
    }

    fn ends_loan(&mut self, at: i64, until: i64, next: i64) {
        self.loan(at, LoanFact::Ended { until: minute(until), next: Some(minute(next)) });
    }

    /// Records at minute `at` what the host decided 5 ms after the instant.
    fn reports(&mut self, at: i64, instant: i64, decision: LentDecision) {
        let (task, scheduled_at) = (TASK, minute(instant));
        let occurrence = Occurrence::Scheduled(scheduled_at);
        let execution = occurrence.execution_id(task, scheduled_at);
        let lent =
            Some(Arc::new(Lent { host: HOST.into(), token: 2, handled_at: scheduled_at.plus(Span(5)) }));
        let binding = Some(Arc::new(ExecutionInputs { lent: lent.clone(), ..ExecutionInputs::default() }));
        let (slot, task_version, next, held) = (0, 1, FOLLOWING, false);
        let second = match decision {
            LentDecision::Started => {
                let holder = Holder::Agent { name: HOST.into(), lent, since: Since };
                Event::TaskStarted { task, execution, attempt: 1, holder, token_offset: 0 }
            }
            LentDecision::Unknown => {
                Event::TaskLost { task, execution, cause: RequeueCause::WorkerLost { token: 2 } }
            }
            LentDecision::Overlap | LentDecision::Missed => {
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
                return self.add(minute(at), skipped);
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
        self.add(minute(at), scheduled);
        self.add(minute(at), second);
    }
}

/// A task that fires every ten minutes, and has lent its occurrences up to minute 45.
fn lending(from: i64, to: i64) -> SyntheticLog {
    let mut log = SyntheticLog::of(&every(10), from, to);
    log.lends(1, &[10, 20, 30, 40], 45);
    log
}

/// The same task, changed at minute 12 to fire every 15 minutes while its host is out of contact.
fn changed(from: i64, to: i64) -> SyntheticLog {
    let mut log = lending(from, to);
    log.passes(10, 10);
    log.changes(&every(15), 12);
    log.loan(12, LoanFact::Recalled);
    log
}

#[test]
fn an_unreported_occurrence_waits_for_its_host() {
    let mut log = lending(0, 55);
    log.reports(10, 10, LentDecision::Started);
    log.passes(10, 40);
    log.fires(50, 0);
    let fires = log.check(600, "10 on_time, 20 pending lent, 30 pending lent, 40 pending lent, 50 on_time");
    assert_eq!(fires[1].reason, Some(FireReason::Lent { host: HOST.into() }));
    assert!(!fires.iter().any(Fire::is_discrepancy));
}

#[test]
fn a_late_report_is_judged_by_the_time_on_the_host() {
    let mut log = lending(0, 45);
    log.passes(10, 40);
    log.fires(50, 0);
    log.reports(600, 10, LentDecision::Started);
    log.reports(600, 20, LentDecision::Overlap);
    log.reports(600, 30, LentDecision::Missed);
    log.reports(600, 40, LentDecision::Unknown);
    let fires =
        log.check(600, "10 on_time, 20 skipped overlap, 30 missed passed_over, 40 missed outcome_unknown");
    assert_eq!((fires[0].lateness(), fires[0].lent_to.as_deref()), (Some(Span(5)), Some(HOST)));
    assert_eq!(fires[3].handled_at, None);
}

#[test]
fn an_attempt_that_is_lost_after_its_start_has_fired() {
    let mut log = lending(0, 15);
    log.reports(10, 10, LentDecision::Started);
    let execution = Occurrence::Scheduled(minute(10)).execution_id(TASK, minute(10));
    log.add(
        minute(11),
        Event::TaskLost { task: TASK, execution, cause: RequeueCause::WorkerLost { token: 2 } },
    );
    log.check(11, "10 on_time");
}

#[test]
fn a_recalled_loan_keeps_the_occurrences_of_both_definitions_pending() {
    let mut log = changed(0, 50);
    log.passes(15, 45);
    let expected = "10 pending lent, 15 pending awaiting_return, 20 pending lent, 30 pending lent, \
                    40 pending lent, 45 pending awaiting_return";
    log.check(600, expected);
    changed(18, 22).check(600, "20 pending lent");
}

#[test]
fn a_change_takes_effect_where_the_loan_ends() {
    let mut log = changed(0, 50);
    log.passes(15, 30);
    log.reports(30, 10, LentDecision::Started);
    log.reports(30, 20, LentDecision::Started);
    log.ends_loan(30, 29, 30);
    log.fires(30, 0);
    log.lends(31, &[45], 50);
    log.check(600, "10 on_time, 15 skipped handover, 20 on_time, 30 on_time, 45 pending lent");
}

#[test]
fn a_returned_occurrence_must_be_settled_by_the_cluster() {
    let mut log = changed(25, 35);
    log.passes(15, 30);
    log.ends_loan(30, 29, 30);
    log.check(600, "30 missed unsettled");
}

#[test]
fn a_host_runs_lent_occurrences_until_it_learns_of_a_pause() {
    let mut log = lending(0, 45);
    log.pauses(5);
    log.loan(5, LoanFact::Recalled);
    log.reports(25, 10, LentDecision::Started);
    log.reports(25, 20, LentDecision::Missed);
    log.ends_loan(25, 25, 10);
    log.check(600, "10 on_time, 20 skipped paused, 30 pending paused, 40 pending paused");
}

#[test]
fn two_outcomes_of_a_lent_occurrence_are_a_discrepancy() {
    let mut log = lending(0, 45);
    log.fires(10, 0);
    log.misses(30, 30, 35);
    for instant in [10, 20, 20, 30, 40] {
        log.reports(41, instant, LentDecision::Started);
    }
    log.fires(40, 60_000);
    let expected =
        "10 unexpected duplicate, 20 unexpected duplicate, 30 unexpected duplicate, 40 unexpected duplicate";
    assert!(log.check(45, expected).iter().all(Fire::is_discrepancy));
}

#[test]
fn a_loan_excuses_neither_an_omitted_nor_an_invented_occurrence() {
    let mut log = SyntheticLog::of(&every(10), 0, 25);
    log.lends(1, &[13, 20], 25);
    log.passes(10, 20);
    log.reports(21, 13, LentDecision::Started);
    log.ends_loan(25, 25, 30);
    log.check(25, "10 missed unsettled, 13 unexpected, 20 missed unsettled");
}
