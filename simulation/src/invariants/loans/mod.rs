//! The invariants of occurrences that are lent to a host, derived from the records and the witness.
//!
//! *lent-once*: a lent occurrence starts at most once, on its host and by the cluster together. *lent-outcome*: it gets
//! exactly one outcome, which agrees with the witness, or is returned without having started. *lent-returned*: nothing
//! starts under a loan that has ended, and no instant is dropped at its end. *lent-alone*: a task that skips overlaps
//! has one attempt at a time on its host. *lent-reported*: a busy host does not keep a lent start to itself.
//! *lent-decision* is in [`decisions`].

mod decisions;
mod model;

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::hosts::loan::{LoanEvent, LoanFact};
use escapement_domain::messages::event::Event;
use escapement_domain::tasks::definition::Overlap;

use self::model::{LentModel, LoanModel, TaskLoans, task_loans};
use super::task_history::{Settlement, TaskHistories, TaskHistory};
use crate::evidence::{Attempt, Evidence, Violation};
use crate::hosts::witnessed_host;
use crate::offline::CLOCK_OFFSET_MAX_MS;

/// How many attempts that started after a lent one on its host may have their result before its start is recorded.
const OVERTAKING_RESULTS_MAX: usize = 64;

/// The violations so far.
#[derive(Default)]
struct Findings(Vec<Violation>);

impl Findings {
    fn require(&mut self, holds: bool, invariant: &'static str, detail: impl FnOnce() -> String) {
        self.0.extend((!holds).then(|| Violation { invariant, detail: detail() }));
    }
}

/// Checks every task that had a loan.
pub(super) fn violations(evidence: &Evidence, histories: &TaskHistories) -> Vec<Violation> {
    let mut found = Findings::default();
    let tasks = task_loans(&evidence.records, &mut found);
    for ((_, id), history) in histories {
        let Some(task) = tasks.get(id) else { continue };
        let attempts: Vec<&Attempt> = evidence.attempts.iter().filter(|it| it.task == *id).collect();
        for loan in &task.loans {
            for occurrence in &loan.occurrences {
                check_occurrence(evidence, task, loan, occurrence, &attempts, &mut found);
            }
            decisions::check(evidence, history, loan, &attempts, &mut found);
        }
        check_nothing_dropped(*id, task, history, &mut found);
        check_alone(task, history, &attempts, &mut found);
    }
    check_reported(evidence, &mut found);
    found.0
}

/// Counts in results and not in time, so that it holds during every fault.
fn check_reported(evidence: &Evidence, found: &mut Findings) {
    let attempts: BTreeMap<_, _> =
        evidence.attempts.iter().map(|it| ((it.execution, it.token), it)).collect();
    let mut reported: Vec<&Attempt> = Vec::new();
    for record in &evidence.records {
        match (&record.event, record.event.lent()) {
            (Event::TaskCompleted { execution, ended, .. }, _) => {
                reported.extend(attempts.get(&(*execution, ended.token)));
            }
            (Event::TaskStarted { execution, .. }, Some(lent)) => {
                let Some(own) = attempts.get(&(*execution, lent.token)) else { continue };
                let later =
                    reported.iter().filter(|it| it.node == own.node && it.started > own.started).count();
                found.require(later <= OVERTAKING_RESULTS_MAX, "lent-reported", || {
                    format!(
                        "the start of {execution} is recorded after the results of {later} later attempts"
                    )
                });
            }
            _ => {}
        }
    }
}

/// The coverage minimums that the run missed.
pub(crate) fn shortfalls(evidence: &Evidence) -> Vec<String> {
    let events = || evidence.records.iter().map(|record| &record.event);
    let lent: BTreeSet<(ExecutionId, u64)> =
        events().filter_map(|event| event.execution().zip(event.lent().map(|lent| lent.token))).collect();
    let starts = || evidence.attempts.iter().filter(|it| lent.contains(&(it.execution, it.token)));
    let is_cut_off = |attempt: &&Attempt| {
        let mut partitions = evidence.host_outages.iter().filter(|it| it.is_partition);
        partitions.any(|it| it.host == attempt.node && (it.from..it.until).contains(&attempt.started))
    };
    // The final pause ends every loan.
    let under_faults = evidence.records.iter().filter(|it| evidence.committed_at(it) < evidence.quiesced);
    let returns = under_faults.filter(|it| {
        matches!(it.event, Event::Agent(AgentEvent::Loan(LoanEvent { fact: LoanFact::Ended { .. }, .. }), _))
    });
    let floors = [
        ("lent starts", starts().count(), 30),
        ("lent starts in a partition", starts().filter(is_cut_off).count(), 3),
        ("returned loans", returns.count(), 5),
    ];
    let missed = floors.into_iter().filter(|(_, found, floor)| found < floor);
    missed.map(|(what, found, floor)| format!("only {found} {what}, minimum {floor}")).collect()
}

/// Compares a lent occurrence's records with the attempts that the witness saw.
fn check_occurrence(
    evidence: &Evidence,
    task: &TaskLoans<'_>,
    loan: &LoanModel<'_>,
    occurrence: &LentModel<'_>,
    attempts: &[&Attempt],
    found: &mut Findings,
) {
    let LentModel { at, execution, token, outcome } = *occurrence;
    let describe = |problem: &str| format!("task {}: {at}, lent under token {token}, {problem}", loan.task);
    let is_retried = task.reopened.contains(&execution);
    let starts =
        || attempts.iter().filter(|it| it.execution == execution && (it.token == token || !is_retried));
    let start = starts().find(|it| it.token == token);
    found.require(start.is_none() || starts().count() == 1, "lent-once", || {
        describe("started more than once")
    });
    let is_returned = loan.ended.is_some_and(|(_, until)| at > until);
    found.require(outcome.is_some() != is_returned, "lent-outcome", || {
        describe(if is_returned { "has an outcome, but was returned" } else { "has no outcome" })
    });
    let is_recorded = task.started.contains(&(execution, token));
    let is_unknown =
        !is_recorded && outcome.is_some_and(|it| matches!(it.event, Event::TaskScheduled { .. }));
    // Only a write-off, a restore or a damaged ledger explains that, and simulations have only the last.
    let mut damage = evidence
        .host_outages
        .iter()
        .filter(|it| it.is_damage && witnessed_host(it.host).as_ref() == Some(&loan.host));
    if is_unknown && damage.any(|it| evidence.world_time(at) <= it.until.cast_signed() + CLOCK_OFFSET_MAX_MS)
    {
        return;
    }
    found.require(is_recorded == start.is_some(), "lent-outcome", || {
        describe(if is_recorded {
            "is recorded as started, but never was"
        } else {
            "started without a record"
        })
    });
    found.require(!is_unknown, "lent-outcome", || describe("has an unknown outcome"));
    let is_in_time =
        start.zip(loan.ended).is_none_or(|(start, (end, _))| start.started <= evidence.committed_at(end));
    found.require(is_in_time, "lent-returned", || describe("started after its loan had ended"));
}

/// Every instant that was left to the host has an outcome, from the host or after its return.
fn check_nothing_dropped(id: TaskId, task: &TaskLoans<'_>, history: &TaskHistory, found: &mut Findings) {
    // A task that stays paused does not reach the instants that were returned to it.
    let next = history.settled.last().and_then(|group| group.next);
    let has_outcome = |at: Timestamp| {
        let mut own =
            history.settled.iter().filter(|it| matches!(it.fate, Settlement::Fired | Settlement::Skipped));
        task.lent.contains(&at) || own.any(|it| (it.first..=it.last).contains(&at))
    };
    for group in history.settled.iter().filter(|group| group.fate == Settlement::Passed) {
        let Some(timetable) = history.timetable(id, group.segment) else { continue };
        // An update takes effect when the loan of the earlier definition ends.
        let earlier = task.loans.iter().filter(|loan| loan.segment < group.segment);
        let effective = earlier.filter_map(|loan| loan.ended).map(|(_, until)| until).max();
        for at in group.instants(&timetable) {
            let is_exempt = Some(at) <= effective || next.is_some_and(|next| at >= next);
            found.require(is_exempt || has_outcome(at), "lent-returned", || {
                format!("task {id}: {at} was left to its host, and never got an outcome")
            });
        }
    }
}

/// `attempts` are in the order of their start. A manual retry never waits.
fn check_alone(task: &TaskLoans<'_>, history: &TaskHistory, attempts: &[&Attempt], found: &mut Findings) {
    if history
        .segments
        .iter()
        .any(|it| it.definition.overlap != Overlap::Skip || it.definition.offline.is_none())
    {
        return;
    }
    let regular: Vec<_> = attempts.iter().filter(|it| !task.reopened.contains(&it.execution)).collect();
    for (first, second) in regular.iter().zip(regular.iter().skip(1)) {
        found.require(first.node != second.node || first.ended <= second.started, "lent-alone", || {
            format!(
                "executions {} and {} of task {} overlapped at {} ms",
                first.execution, second.execution, first.task, second.started
            )
        });
    }
}
