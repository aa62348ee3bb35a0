//! Mutation tests for the invariants: the evidence of a passing run is altered in ways that each invariant
//! must detect.
//!
//! Other invariants' findings for an alteration are ignored. An invariant without an alteration fails the
//! test.

mod edits;
mod loans;
mod profiles;
mod shards;
mod work;

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::{
    CorrectionEvent, Distribution, Event, PauseCause, PlacementEvent, RequeueCause, SkipReason,
};
use escapement_domain::messages::record::{Hash, Record};
use escapement_domain::tasks::sealed::Sealed;

use self::edits::{
    alter, change_definition, create_in_part, drop_all, drop_where, duplicate_where, grant_after, indexes_of,
    is_due, is_pool, is_step, later, mark_not_started, operations, read_events, set_capacity,
};
use super::{CHECKS, judge, task_history, workflows};
use crate::evidence::{ClientRequest, ClientResponse, Ended, Evidence, Missing, OperationOutcome};
use crate::plants::Planted;
use crate::profile::Profile;
use crate::world;

/// Alters the evidence. Returns whether there was anything to alter.
type Tamper = fn(&mut Evidence) -> bool;
/// The invariant that must detect an alteration, its description, and the alteration.
type Alteration = (&'static str, &'static str, Tamper);

/// Alterations of schedules, commands and records. Those of the resulting work are in [`work`].
const ALTERATIONS: [Alteration; 66] = [
    ("verdicts", "no attempt has succeeded", |evidence| {
        evidence.attempts.iter_mut().for_each(|attempt| attempt.how = Ended::Failed);
        true
    }),
    ("corrected", "clocks ran ahead, and logged time was not corrected", |evidence| {
        evidence.settings.profile = Profile::Ahead;
        true
    }),
    ("corrected", "nothing fires after the clock was corrected", |evidence| {
        let to = Timestamp(evidence.epoch);
        let event =
            Event::Corrected(CorrectionEvent::Clock { from: to.plus(Span::hours(6)), to, since: Since });
        let Some(first) = evidence.records.first().cloned() else { return false };
        evidence.records.insert(0, Record { event, ..first });
        drop_all(evidence, is_due)
    }),
    ("lost", "an occurrence is not settled", |evidence| drop_where(evidence, is_due)),
    ("lost", "a skip is not recorded", |evidence| {
        drop_where(evidence, |event| {
            matches!(event, Event::TaskSkipped { occurrence: Occurrence::Scheduled(_), .. })
        })
    }),
    ("lost", "an occurrence before a change is not recorded", |evidence| {
        let paused = indexes_of(evidence, |event| matches!(event, Event::TaskPaused { .. }));
        paused.into_iter().any(|place| {
            let task = evidence.records[place].event.task();
            let mut before = evidence.records[..place].iter();
            let last = before.rposition(|one| one.event.task() == task && is_due(&one.event));
            last.map(|last| evidence.records.remove(last)).is_some()
        })
    }),
    ("lost", "a task is changed a minute later", |evidence| {
        alter(evidence, |record| {
            let ends = matches!(record.event, Event::TaskUpdated { .. } | Event::TaskPaused { .. });
            ends.then(|| record.header.at = record.header.at.plus(Span::minutes(1))).is_some()
        })
    }),
    ("lost", "a series begins later than it should", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskCreated { next: Some(next), .. } => later(next),
            _ => false,
        })
    }),
    ("lost", "an execution does not end", |evidence| {
        drop_where(evidence, |event| matches!(event, Event::TaskCompleted { .. }))
    }),
    ("duplicate", "an occurrence fires twice", |evidence| duplicate_where(evidence, is_due)),
    ("duplicate", "a grant is made twice", |evidence| {
        duplicate_where(evidence, |event| matches!(event, Event::TaskStarted { .. }))
    }),
    ("duplicate", "a token is used twice", |evidence| {
        let again = evidence.attempts.first().cloned();
        evidence.attempts.extend(again.clone());
        again.is_some()
    }),
    ("duplicate", "a cancelled execution is granted", |evidence| {
        grant_after(evidence, |event| matches!(event, Event::TaskCancelled { .. }))
    }),
    ("duplicate", "a failed execution is granted", |evidence| {
        grant_after(evidence, |event| matches!(event, Event::TaskFailed { .. }))
    }),
    ("duplicate", "an execution that waits for a retry is granted", |evidence| {
        grant_after(evidence, |event| matches!(event, Event::TaskRetry { .. }))
    }),
    ("duplicate", "a held execution is granted", |evidence| {
        grant_after(evidence, |event| matches!(event, Event::TaskScheduled { held: true, .. }))
    }),
    ("duplicate", "an attempt that ran is reported as not started", mark_not_started),
    ("early", "the jitter of a task is ignored", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskCreated { definition, .. } => {
                let mut spread = definition.open_definition().expect("a definition");
                spread.jitter = Span::seconds(2);
                *definition = Sealed::definition(&spread);
                true
            }
            _ => false,
        })
    }),
    ("early", "an attempt begins before its instant", |evidence| {
        let attempt = evidence.attempts.first_mut();
        attempt.map(|attempt| attempt.scheduled_at = attempt.scheduled_at.plus(Span::minutes(5))).is_some()
    }),
    ("early", "everything is settled long before it comes", |evidence| {
        evidence.committed.values_mut().for_each(|at| *at = at.saturating_sub(20_000));
        true
    }),
    ("late", "everything is settled long after it came", |evidence| {
        evidence.committed.values_mut().for_each(|at| *at += 20_000);
        true
    }),
    ("late", "everything is settled very late, and a minority is broken", |evidence| {
        evidence.disturbances.push((0, u64::MAX >> 1));
        evidence.committed.values_mut().for_each(|at| *at += 20_000);
        true
    }),
    ("phantom", "an attempt begins without a grant", |evidence| {
        evidence.attempts.first_mut().map(|attempt| attempt.token += 100_000).is_some()
    }),
    ("phantom", "an attempt begins where it was not granted", |evidence| {
        evidence.attempts.first_mut().map(|attempt| attempt.node.0 += 100).is_some()
    }),
    ("phantom", "a task fires while it is paused", |evidence| {
        let fired = indexes_of(evidence, is_due).pop();
        fired
            .map(|place| {
                let mut record = evidence.records[place].clone();
                if let Event::TaskScheduled { slot, task, .. } = record.event {
                    record.event = Event::TaskPaused {
                        slot,
                        task,
                        cause: PauseCause::Requested,
                        terms: escapement_domain::tasks::state::PauseTerms::NONE,
                    };
                }
                evidence.records.insert(place, record);
            })
            .is_some()
    }),
    ("phantom", "a manual start has no request", |evidence| {
        operations(
            evidence,
            |wish| matches!(wish, ClientRequest::Run(_)),
            |operation| {
                operation.wish = ClientRequest::Read(TaskId(0));
            },
        )
    }),
    ("phantom", "a task fires after it was deleted", |evidence| {
        let fired = indexes_of(evidence, is_due).pop();
        fired
            .map(|place| {
                let mut record = evidence.records[place].clone();
                let at = evidence.committed_at(&record);
                if let Event::TaskScheduled { slot, task, .. } = record.event {
                    record.event = Event::TaskDeleted { slot, task };
                }
                record.header.log_index = 0;
                evidence.records.insert(0, record);
                evidence.committed.insert(0, at - 1);
            })
            .is_some()
    }),
    ("delivered", "an event does not trigger a listener", |evidence| {
        drop_where(evidence, |event| {
            matches!(event, Event::TaskScheduled { occurrence: Occurrence::Event(_), .. })
        })
    }),
    ("delivered", "an event triggers a listener twice", |evidence| {
        duplicate_where(evidence, |event| {
            matches!(event, Event::TaskScheduled { occurrence: Occurrence::Event(_), .. })
        })
    }),
    ("delivered", "an event fails although its filter has a value", |evidence| {
        let mut started = std::collections::BTreeSet::new();
        evidence.records.iter_mut().any(|record| match &mut record.event {
            Event::TaskScheduled { execution, occurrence: Occurrence::Event(_), .. } => {
                !started.insert(*execution)
            }
            Event::TaskCompleted { task, execution, ended, .. } if started.contains(execution) => {
                let cause = escapement_domain::messages::event::GiveUpCause::FilterFailed {
                    since: escapement_base::codec::Since,
                };
                record.event = Event::TaskFailed {
                    task: *task,
                    execution: *execution,
                    ended: ended.clone(),
                    result: None,
                    cause,
                };
                true
            }
            _ => false,
        })
    }),
    ("delivered", "an event is not fully delivered", |evidence| {
        drop_where(evidence, |event| matches!(event, Event::EventHandedOut(Distribution { up_to: None, .. })))
    }),
    ("followed", "a step does not run", |evidence| drop_all(evidence, is_step)),
    ("followed", "a step runs twice", |evidence| duplicate_where(evidence, is_step)),
    ("acknowledged", "a created task is not in the log", |evidence| {
        drop_where(evidence, |event| matches!(event, Event::TaskCreated { .. }))
    }),
    ("acknowledged", "a task's definition differs from the request", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskCreated { definition, .. } => change_definition(definition),
            _ => false,
        })
    }),
    ("acknowledged", "an update's definition differs from the request", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskUpdated { definition, .. } => change_definition(definition),
            _ => false,
        })
    }),
    ("acknowledged", "a pause is not in the log", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::TaskPaused { .. }))
    }),
    ("acknowledged", "a resumption is not in the log", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::TaskResumed { .. }))
    }),
    ("acknowledged", "a cancellation is not in the log", |evidence| {
        drop_all(evidence, |event| {
            matches!(event, Event::TaskCancelRequested { .. } | Event::TaskCancelled { .. })
        })
    }),
    ("acknowledged", "a calendar was not put", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::CalendarPut { .. }))
    }),
    ("acknowledged", "a pool was not put", |evidence| drop_all(evidence, is_pool)),
    ("acknowledged", "a pool has another capacity", |evidence| {
        alter(evidence, |record| set_capacity(record, 99))
    }),
    ("acknowledged", "a rejected operation with an idempotency key was applied", |evidence| {
        operations(
            evidence,
            |wish| matches!(wish, ClientRequest::Run(_)),
            |operation| {
                operation.key = Some(7);
                operation.knowledge = OperationOutcome::Refused("no".into());
            },
        )
    }),
    ("acknowledged", "an existing task is reported as not found", |evidence| {
        operations(
            evidence,
            |wish| matches!(wish, ClientRequest::Pause(_) | ClientRequest::Update(..)),
            |operation| {
                operation.knowledge = OperationOutcome::Missing(Missing::Task);
            },
        )
    }),
    ("acknowledged", "an operation is applied twice", |evidence| {
        // Pauses also end by themselves. The correlation id of a client's record is the number of its operation.
        let resumed = evidence.records.iter().rposition(|record| {
            matches!(record.event, Event::TaskResumed { .. })
                && record.header.correlation_id.parse::<u64>().is_ok()
        });
        resumed
            .map(|place| {
                let mut again = evidence.records[place].clone();
                again.header.log_index += 1;
                evidence.records.insert(place, again);
            })
            .is_some()
    }),
    ("acknowledged", "a bulk is created in part", create_in_part),
    ("acknowledged", "a priority is not changed", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::TaskPriorityChanged { .. }))
    }),
    ("acknowledged", "a queue is not paused", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::Placement(PlacementEvent::QueuePaused { .. })))
    }),
    ("acknowledged", "a manual breaker opening is not in the log", |evidence| {
        drop_all(evidence, |event| {
            matches!(event, Event::Placement(PlacementEvent::BreakerOpened { execution: None, .. }))
        })
    }),
    ("acknowledged", "a limit is not deleted", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::Placement(PlacementEvent::GateDeleted { .. })))
    }),
    ("linearizable", "a read returns a version that never existed", |evidence| {
        operations(
            evidence,
            |wish| matches!(wish, ClientRequest::Read(_)),
            |operation| {
                if let OperationOutcome::Done(ClientResponse::Task(read)) = &mut operation.knowledge {
                    read.version += 7;
                }
            },
        )
    }),
    ("linearizable", "a write is committed after its response", |evidence| {
        operations(
            evidence,
            |wish| matches!(wish, ClientRequest::Update(..)),
            |operation| {
                operation.answered = operation.issued;
            },
        )
    }),
    ("linearizable", "a write with an idempotency key is committed after its response", |evidence| {
        operations(
            evidence,
            |wish| matches!(wish, ClientRequest::Create(_)),
            |operation| {
                if operation.key.is_some() {
                    operation.answered = operation.issued;
                }
            },
        )
    }),
    ("linearizable", "a bulk is committed after its response", |evidence| {
        operations(
            evidence,
            |wish| matches!(wish, ClientRequest::CreateAll(_)),
            |operation| {
                operation.answered = operation.issued;
            },
        )
    }),
    ("chain", "a hash is wrong", |evidence| {
        alter(evidence, |record| {
            record.hash = Hash::of(b"another");
            true
        })
    }),
    ("chain", "a record is gone", |evidence| drop_where(evidence, |_| true)),
    ("fold", "the records lead to another state", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::TaskPaused { .. }))
    }),
    ("matching", "tasks run more often than they were due", |evidence| {
        let again: Vec<_> =
            evidence.attempts.iter().filter(|attempt| attempt.how == Ended::Succeeded).cloned().collect();
        evidence.attempts.extend(again.clone());
        !again.is_empty()
    }),
    ("matching", "attempts are revoked without a fault and run twice", |evidence| {
        let again: Vec<_> =
            evidence.attempts.iter().filter(|attempt| attempt.how == Ended::Succeeded).cloned().collect();
        let tokens: BTreeSet<u64> = again.iter().map(|attempt| attempt.token).collect();
        let with_its_end = |record: Record| {
            let revoked = match record.event {
                Event::TaskStarted { task, execution, .. } if tokens.contains(&record.header.sequence) => {
                    let cause = RequeueCause::WorkerLost { token: record.header.sequence };
                    Some(Record { event: Event::TaskRequeued { task, execution, cause }, ..record.clone() })
                }
                _ => None,
            };
            [Some(record), revoked].into_iter().flatten()
        };
        evidence.records = std::mem::take(&mut evidence.records).into_iter().flat_map(with_its_end).collect();
        evidence.attempts.extend(again);
        !tokens.is_empty()
    }),
    ("matching", "nothing ran", |evidence| {
        evidence.attempts.clear();
        true
    }),
    ("matching", "half of the attempts are missing, and no majority was ever healthy", |evidence| {
        evidence.without_quorum.push((0, u64::MAX >> 1));
        let half = evidence.attempts.len() / 2;
        evidence.attempts.truncate(half);
        half > 0
    }),
    ("served", "a read returns wrong records", |evidence| {
        read_events(evidence, |served| served.first_mut().map(|(_, hash)| hash.0[0] ^= 1).is_some())
    }),
    ("served", "a read omits the last record", |evidence| {
        evidence.committed.values_mut().for_each(|at| *at = 0);
        read_events(evidence, |served| served.len() > 1 && served.pop().is_some())
    }),
    ("justified", "an execution is held without a reason", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskScheduled { held, .. } => {
                *held = !*held;
                true
            }
            _ => false,
        })
    }),
    ("justified", "a skip has another reason", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskSkipped { reason, .. } if *reason != SkipReason::ByHand => {
                *reason = SkipReason::ByHand;
                true
            }
            _ => false,
        })
    }),
    ("justified", "a run is missed in its grace", |evidence| {
        alter(evidence, |record| match record.event {
            Event::TaskScheduled { slot, task, occurrence: Occurrence::Scheduled(at), next, .. } => {
                record.event = Event::TaskMissed { slot, task, first: at, last: at, count: 1, next };
                true
            }
            _ => false,
        })
    }),
];

/// Passing runs that together contain everything that is altered. Later ones run only for alterations that
/// are still undetected.
const GOOD_RUNS: RangeInclusive<u64> = 1..=24;

#[test]
#[ignore = "long"]
fn every_invariant_detects_its_alterations_and_passes_a_good_run() {
    let alterations = [&ALTERATIONS[..], &work::ALTERATIONS].concat();
    let others = || profiles::ALTERATIONS.into_iter().flat_map(|(_, alterations)| alterations);
    let altered = |name: &str| alterations.iter().chain(others()).any(|(of, ..)| *of == name);
    let blind: Vec<_> = CHECKS.iter().map(|(name, _)| *name).filter(|name| !altered(name)).collect();
    assert!(blind.is_empty(), "nothing is altered for {blind:?}");

    assert_detected(Profile::Calm, 30_000, alterations);
}

fn is_violated(invariant: &str, evidence: &Evidence) -> bool {
    match CHECKS.into_iter().find(|(name, _)| *name == invariant) {
        Some((_, check)) => !check(evidence, &task_history::task_histories(evidence)).is_empty(),
        None => workflows::violations(evidence).iter().any(|violation| violation.invariant == invariant),
    }
}

/// Alters passing runs of the profile until each alteration has been detected by its invariant.
fn assert_detected(profile: Profile, duration_ms: u64, alterations: Vec<Alteration>) {
    let mut undetected = alterations;
    for seed in GOOD_RUNS {
        if undetected.is_empty() {
            break;
        }
        let played = world::run(seed, profile, Some(duration_ms), Planted::NOTHING, false);
        let (evidence, _) = played.expect("a runtime");
        assert_eq!(judge(&evidence).violations.first().map(ToString::to_string), None);
        undetected.retain(|(invariant, _, tamper)| {
            let mut evidence = evidence.clone();
            !tamper(&mut evidence) || !is_violated(invariant, &evidence)
        });
    }
    let undetected: Vec<_> =
        undetected.iter().map(|(invariant, what, _)| format!("{invariant}: {what}")).collect();
    assert!(undetected.is_empty(), "undetected alterations: {undetected:#?}");
}
