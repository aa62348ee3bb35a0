//! The cases that a simulation of workflows must contain to be conclusive.

use escapement_domain::executions::state::{Holder, Occurrence};
use escapement_domain::messages::event::{Event, PlacementEvent, SkipReason};
use escapement_domain::workflows::WorkflowEvent;

use crate::evidence::Evidence;

type Case = (&'static str, usize, fn(&Event) -> bool);

/// Each case, and how often it must occur.
const CASES: [Case; 11] = [
    ("memory limits", 1, |event| matches!(event, Event::Memory(..))),
    ("quotas", 1, |event| matches!(event, Event::Placement(PlacementEvent::QuotaPut { .. }))),
    ("runs", 30, |event| matches!(event, Event::TaskStarted { holder: Holder::Cluster { .. }, .. })),
    ("matrices", 10, |event| matches!(event, Event::Workflow(WorkflowEvent::MatrixExpanded { .. }, _))),
    ("calls", 3, |event| matches!(event, Event::TaskScheduled { occurrence: Occurrence::Called { .. }, .. })),
    ("granted approvals", 1, |event| {
        matches!(event, Event::Workflow(WorkflowEvent::ApprovalDecided { is_granted: true, .. }, _))
    }),
    ("steps without approval", 1, |event| {
        matches!(event, Event::TaskSkipped { reason: SkipReason::NotApproved { .. }, .. })
    }),
    ("steps of stopped runs", 1, |event| {
        matches!(event, Event::TaskSkipped { reason: SkipReason::RunStopped { .. }, .. })
    }),
    ("steps after a failure", 1, |event| {
        matches!(event, Event::TaskSkipped { reason: SkipReason::NeedUnsuccessful { .. }, .. })
    }),
    ("retries of runs", 1, |event| {
        matches!(event, Event::Workflow(WorkflowEvent::WorkflowResumed { from: None, .. }, _))
    }),
    ("retries from a step", 1, |event| {
        matches!(event, Event::Workflow(WorkflowEvent::WorkflowResumed { from: Some(_), .. }, _))
    }),
];

/// The coverage minimums that the simulation missed.
pub(crate) fn shortfalls(evidence: &Evidence) -> Vec<String> {
    let missed = CASES.into_iter().filter_map(|(what, floor, is_case)| {
        let found = evidence.records.iter().filter(|record| is_case(&record.event)).count();
        (found < floor).then(|| format!("only {found} {what}, minimum {floor}"))
    });
    missed.collect()
}
