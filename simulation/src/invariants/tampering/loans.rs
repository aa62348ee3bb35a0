//! Alterations of a run with loans: the invariants of loans must detect them, and so must those that allow for loans.

use std::collections::BTreeSet;

use escapement_base::timestamp::Timestamp;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::hosts::loan::{LoanEvent, LoanFact};
use escapement_domain::messages::event::{Event, SkipReason};

use super::edits::{alter, drop_all, drop_where, duplicate_where};
use super::{Alteration, GOOD_RUNS};
use crate::evidence::{Attempt, Evidence};
use crate::invariants::{CHECKS, judge, loans, task_history};
use crate::plants::Planted;
use crate::profile::Profile;
use crate::world;

fn fact(event: &Event) -> Option<&LoanFact> {
    let Event::Agent(AgentEvent::Loan(LoanEvent { fact, .. }), _) = event else { return None };
    Some(fact)
}

fn is_lent_start(event: &Event) -> bool {
    matches!(event, Event::TaskStarted { .. }) && event.lent().is_some()
}

/// Alters every witnessed attempt of a lent occurrence.
fn lent_attempts(evidence: &mut Evidence, how: fn(&mut Attempt)) -> bool {
    let starts = evidence.records.iter().filter(|record| is_lent_start(&record.event));
    let lent: BTreeSet<_> = starts.filter_map(|record| record.event.execution()).collect();
    evidence.attempts.iter_mut().filter(|attempt| lent.contains(&attempt.execution)).for_each(how);
    !lent.is_empty()
}

/// Alters every fact about a loan that it can.
fn facts(evidence: &mut Evidence, how: fn(&mut LoanFact) -> bool) -> bool {
    alter(evidence, |record| match &mut record.event {
        Event::Agent(AgentEvent::Loan(LoanEvent { fact, .. }), _) => how(fact),
        _ => false,
    })
}

const ALTERATIONS: [Alteration; 16] = [
    ("lent-once", "the cluster runs what the host ran", |evidence| {
        let again: Vec<_> = evidence.attempts.iter().map(|it| Attempt { token: 0, ..it.clone() }).collect();
        evidence.attempts.extend(again);
        true
    }),
    ("lent-once", "the cluster records lent occurrences as missed", |evidence| {
        alter(evidence, |record| match record.event {
            Event::Agent(
                AgentEvent::Loan(LoanEvent {
                    slot,
                    task,
                    fact: LoanFact::Passed { first, last, count, next },
                }),
                _,
            ) => {
                record.event = Event::TaskMissed { slot, task, first, last, count, next };
                true
            }
            _ => false,
        })
    }),
    ("lent-outcome", "an outcome is not recorded", |evidence| {
        drop_where(evidence, |event| event.lent().is_some() && !is_lent_start(event))
    }),
    ("lent-outcome", "a start is not recorded", |evidence| drop_where(evidence, is_lent_start)),
    ("lent-outcome", "a recorded start did not happen", |evidence| {
        lent_attempts(evidence, |it| it.token = 0)
    }),
    ("lent-returned", "a host starts occurrences after their loan", |evidence| {
        lent_attempts(evidence, |it| it.started += 1_000_000)
    }),
    ("lent-returned", "instants are left to a host that was not lent them", |evidence| {
        facts(evidence, |fact| {
            let LoanFact::Lent { instants, .. } = fact else { return false };
            instants.clear();
            true
        })
    }),
    ("lent-alone", "lent attempts never end", |evidence| lent_attempts(evidence, |it| it.ended += 1_000_000)),
    ("lent-decision", "a host starts occurrences early", |evidence| {
        lent_attempts(evidence, |it| it.started = it.started.saturating_sub(1_000))
    }),
    ("lent-decision", "a host ignores the misfire policy", |evidence| {
        lent_attempts(evidence, |it| it.started += 20_000)
    }),
    ("lent-decision", "a host reports an overlap as a miss", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskSkipped { reason: reason @ SkipReason::Overlap, .. } => {
                *reason = SkipReason::Missed;
                true
            }
            _ => false,
        })
    }),
    ("lost", "an instant is neither settled nor left to the host", |evidence| {
        drop_where(evidence, |event| matches!(fact(event), Some(LoanFact::Passed { .. })))
    }),
    ("lost", "returned instants do not become due again", |evidence| {
        facts(evidence, |fact| {
            let LoanFact::Ended { until, .. } = fact else { return false };
            *until = Timestamp(0);
            true
        })
    }),
    ("phantom", "a host starts occurrences without a loan", |evidence| {
        drop_all(evidence, |event| matches!(fact(event), Some(LoanFact::Lent { .. })))
    }),
    ("duplicate", "a lent start is recorded twice", |evidence| duplicate_where(evidence, is_lent_start)),
    ("fencing", "a lent attempt has another token than its loan", |evidence| {
        lent_attempts(evidence, |it| it.token += 1)
    }),
];

fn detects(invariant: &str, evidence: &Evidence) -> bool {
    let histories = task_history::task_histories(evidence);
    match CHECKS.into_iter().find(|(name, _)| *name == invariant) {
        Some((_, check)) => !check(evidence, &histories).is_empty(),
        None => loans::violations(evidence, &histories).iter().any(|it| it.invariant == invariant),
    }
}

#[test]
#[ignore = "long"]
fn every_alteration_of_a_loan_is_detected() {
    let mut undetected = ALTERATIONS.to_vec();
    for seed in GOOD_RUNS {
        if undetected.is_empty() {
            break;
        }
        let played = world::run(seed, Profile::Offline, Some(30_000), Planted::NOTHING, false);
        let (evidence, _) = played.expect("a runtime");
        assert_eq!(judge(&evidence).violations.first().map(ToString::to_string), None, "seed {seed}");
        undetected.retain(|(invariant, _, tamper)| {
            let mut evidence = evidence.clone();
            !tamper(&mut evidence) || !detects(invariant, &evidence)
        });
    }
    let undetected: Vec<_> =
        undetected.iter().map(|(invariant, what, _)| format!("{invariant}: {what}")).collect();
    assert!(undetected.is_empty(), "undetected alterations: {undetected:#?}");
}
