//! Alterations of the work itself: grants, admission control, attempts and their outcomes.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_domain::messages::event::{Event, GiveUpCause, PlacementEvent, ReleaseCause, RequeueCause};
use escapement_domain::messages::record::Record;

use super::Alteration;
use super::edits::{alter, drop_all, duplicate_where, is_limit, later, set_capacity, stopped};
use crate::evidence::Ended;
use crate::profile::{LEASE_MS, STOPPED_WITHIN_MS};

fn is_overdue(event: &Event) -> bool {
    event.overdue().is_some_and(|(_, predicted)| !predicted)
}

/// The alterations, each with the invariant that must detect it.
pub(super) const ALTERATIONS: [Alteration; 25] = [
    ("overdue", "a missed deadline is not recorded", |evidence| drop_all(evidence, is_overdue)),
    ("overdue", "a missed deadline is recorded twice", |evidence| duplicate_where(evidence, is_overdue)),
    ("overdue", "a deadline is recorded as missed too early", |evidence| {
        alter(evidence, |record| is_overdue(&record.event).then(|| record.header.at.0 -= 60_000).is_some())
    }),
    ("losses", "an execution ends as lost without a lost attempt", |evidence| {
        alter(evidence, |record| match record.event {
            Event::TaskCompleted { task, execution, .. } => {
                let cause = RequeueCause::TooManyLosses { token: 0, losses: 0, since: Since };
                record.event = Event::TaskLost { task, execution, cause };
                true
            }
            _ => false,
        })
    }),
    ("overlap", "two attempts of an execution overlap", |evidence| {
        let again = evidence.attempts.iter().find(|attempt| attempt.ended > attempt.started + 1).cloned();
        evidence.attempts.extend(again.clone().map(|mut again| {
            again.token += 1;
            again
        }));
        again.is_some()
    }),
    ("fencing", "an unwitnessed result is accepted", |evidence| {
        evidence.attempts.iter_mut().filter(|attempt| attempt.how == Ended::Succeeded).for_each(|attempt| {
            attempt.how = Ended::Failed;
        });
        true
    }),
    ("fencing", "a result is accepted under an older token", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskCompleted { ended, .. } => {
                ended.token -= 1;
                true
            }
            _ => false,
        })
    }),
    ("capacity", "a pool is too small for what was granted", |evidence| {
        alter(evidence, |record| set_capacity(record, 0))
    }),
    ("capacity", "a task may not run at all", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskCreated { rules, .. } => match &mut rules.claims {
                Some(claims) if claims.max_concurrent.is_some() => {
                    Arc::make_mut(claims).max_concurrent = Some(0);
                    true
                }
                _ => false,
            },
            _ => false,
        })
    }),
    ("capacity", "a target is called while its breaker is open", |evidence| {
        drop_all(evidence, |event| {
            matches!(
                event,
                Event::Placement(
                    PlacementEvent::BreakerHalfOpened { .. } | PlacementEvent::BreakerClosed { .. }
                )
            )
        })
    }),
    ("capacity", "a breaker does not open", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::Placement(PlacementEvent::BreakerOpened { .. })))
    }),
    ("capacity", "a breaker half-opens too early", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::Placement(PlacementEvent::BreakerOpened { until: Some(until), .. }) => later(until),
            _ => false,
        })
    }),
    ("capacity", "a limit on a label is too small for what was granted", |evidence| {
        alter(evidence, |record| is_limit(&record.event, "label") && set_capacity(record, 0))
    }),
    ("capacity", "a limit on a queue is too small for what was granted", |evidence| {
        alter(evidence, |record| is_limit(&record.event, "queue") && set_capacity(record, 0))
    }),
    ("capacity", "a limit on a tenant is too small for what was granted", |evidence| {
        alter(evidence, |record| is_limit(&record.event, "tenant") && set_capacity(record, 0))
    }),
    ("capacity", "a paused queue grants an execution", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::Placement(PlacementEvent::QueueResumed { .. })))
    }),
    ("alone", "executions of a task overlap against its policy", |evidence| {
        evidence.attempts.iter_mut().for_each(|attempt| attempt.ended += 60_000);
        true
    }),
    ("alone", "an execution is released too early", |evidence| {
        // Release a second execution together with the first, with the same cause. Few runs have two that are
        // held, so it is the one that has just ended.
        let beside =
            evidence.records.iter().enumerate().rev().find_map(|(place, record)| match record.event {
                Event::TaskReleased { task, cause: cause @ ReleaseCause::Ended { earlier }, .. } => {
                    Some((place, Event::TaskReleased { task, execution: earlier, cause }))
                }
                _ => None,
            });
        let Some((place, event)) = beside else { return false };
        let record = Record { event, ..evidence.records[place].clone() };
        evidence.records.insert(place + 1, record);
        true
    }),
    ("alone", "a release names the wrong earlier execution", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskReleased { execution, cause, .. } => {
                *cause = ReleaseCause::Ended { earlier: *execution };
                true
            }
            _ => false,
        })
    }),
    ("alone", "a release cites a task change that did not happen", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskReleased { cause: cause @ ReleaseCause::Ended { .. }, .. } => {
                *cause = ReleaseCause::OverlapAllowed;
                true
            }
            _ => false,
        })
    }),
    ("retried", "a retry starts too early", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskRetry { until, .. } => later(until),
            _ => false,
        })
    }),
    ("retried", "a retry has no backoff", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskRetry { until, .. } => {
                *until = record.header.at;
                true
            }
            _ => false,
        })
    }),
    ("retried", "an execution gives up too early", |evidence| {
        alter(evidence, |record| match &mut record.event {
            Event::TaskRetry { task, execution, ended, .. } => {
                record.event = Event::TaskFailed {
                    task: *task,
                    execution: *execution,
                    ended: ended.clone(),
                    result: None,
                    cause: GiveUpCause::AttemptsUsedUp,
                };
                true
            }
            _ => false,
        })
    }),
    ("cancelled", "an attempt keeps running after it was cancelled", |evidence| {
        stopped(evidence, |attempt| attempt.ended += STOPPED_WITHIN_MS + 1)
    }),
    ("cancelled", "an attempt starts long after it was cancelled", |evidence| {
        stopped(evidence, |attempt| attempt.started = attempt.ended + LEASE_MS + 1)
    }),
];
