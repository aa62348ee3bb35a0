//! The cases that a simulation of starts must contain to be conclusive.

use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::{Event, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;

use crate::evidence::Evidence;
use crate::invariants::task_model::TaskModels;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    StartUnderHold,
    StartInWindow,
    OverriddenAttempt,
    SkippedEvent,
    Timer,
    WaitingCall,
    CatchUp,
    Join,
    Delay,
    Yield,
    HeldRun,
    Redefinition,
}

/// Each case, and how often it must occur.
const FLOORS: [(Case, usize); 12] = [
    (Case::StartUnderHold, 5),
    (Case::StartInWindow, 5),
    (Case::OverriddenAttempt, 1),
    (Case::SkippedEvent, 3),
    (Case::Timer, 3),
    (Case::WaitingCall, 3),
    (Case::CatchUp, 3),
    (Case::Join, 5),
    (Case::Delay, 5),
    (Case::Yield, 1),
    (Case::HeldRun, 1),
    (Case::Redefinition, 1),
];

/// The coverage minimums that the simulation missed.
pub(crate) fn shortfalls(evidence: &Evidence) -> Vec<String> {
    let mut models = TaskModels::default();
    let mut cases = Vec::new();
    for record in evidence.records.iter().filter(|record| !record.event.is_of_step()) {
        cases.extend(case_of(&models, record));
        models.follow(record);
    }

    let missed = FLOORS.into_iter().filter_map(|(case, floor)| {
        let found = cases.iter().filter(|other| **other == case).count();
        (found < floor).then(|| format!("only {found} of {case:?}, minimum {floor}"))
    });
    missed.collect()
}

fn case_of(models: &TaskModels, record: &Record) -> Option<Case> {
    let task = models.of(record)?;
    let is_frozen = models.is_frozen(record.header.tenant, task);
    Some(match &record.event {
        Event::TaskScheduled { occurrence: Occurrence::Called { .. }, held: true, .. } => Case::WaitingCall,
        Event::TaskScheduled { occurrence: Occurrence::Timer { .. }, .. } => Case::Timer,
        Event::TaskScheduled { occurrence: Occurrence::Backfill { .. }, binding: Some(binding), .. }
            if binding.options.is_catch_up =>
        {
            Case::CatchUp
        }
        Event::TaskScheduled { .. } if task.is_held => Case::StartUnderHold,
        Event::TaskScheduled { .. } if is_frozen => Case::StartInWindow,
        Event::TaskStarted { execution, .. } if is_frozen && !task.open.get(execution)?.has_begun() => {
            Case::OverriddenAttempt
        }
        Event::TaskSkipped { occurrence: Occurrence::Event(_), reason: SkipReason::Overlap, .. } => {
            Case::SkippedEvent
        }
        Event::RunHeld { .. } => Case::HeldRun,
        Event::ExecutionRedefined { .. } => Case::Redefinition,
        event => match event.start_event()? {
            StartEvent::Joined { .. } => Case::Join,
            StartEvent::DelayEnded { .. } => Case::Delay,
            StartEvent::Yielded { .. } => Case::Yield,
            _ => return None,
        },
    })
}
