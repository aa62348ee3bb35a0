//! Helpers that alter evidence.

use std::collections::BTreeSet;

use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::{Event, PlacementEvent, RequeueCause};
use escapement_domain::messages::record::{Hash, Record};
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::tasks::sealed::Sealed;

use crate::evidence::{Attempt, ClientRequest, ClientResponse, Ended, Evidence, Operation, OperationOutcome};
use crate::world::external_workers::EXTERNAL_NODE;

/// Whether an event is a fired scheduled occurrence.
pub(super) fn is_due(event: &Event) -> bool {
    matches!(event, Event::TaskScheduled { occurrence: Occurrence::Scheduled(_), .. })
}

pub(super) fn is_step(event: &Event) -> bool {
    matches!(event, Event::TaskScheduled { occurrence: Occurrence::After { .. }, .. })
}

pub(super) fn is_pool(event: &Event) -> bool {
    matches!(event, Event::Placement(PlacementEvent::GatePut { .. }))
}

/// Whether an event sets a limit of this kind, by its API name.
pub(super) fn is_limit(event: &Event, kind: &str) -> bool {
    let Event::Placement(PlacementEvent::GatePut { gate, .. }) = event else { return false };
    match gate {
        ConcurrencyLimit::Pool(_) => false,
        ConcurrencyLimit::Label(_) => kind == "label",
        ConcurrencyLimit::Queue(_) => kind == "queue",
        ConcurrencyLimit::Tenant => kind == "tenant",
    }
}

pub(super) fn set_capacity(record: &mut Record, wanted: u32) -> bool {
    match &mut record.event {
        Event::Placement(PlacementEvent::GatePut { capacity, .. }) => {
            *capacity = wanted;
            true
        }
        _ => false,
    }
}

pub(super) fn later(instant: &mut Timestamp) -> bool {
    *instant = instant.plus(Span::minutes(10));
    true
}

/// Changes the definition in an envelope.
pub(super) fn change_definition(sealed: &mut Sealed) -> bool {
    let mut definition = sealed.open_definition().expect("a definition");
    definition.description = "another".into();
    *sealed = Sealed::definition(&definition);
    true
}

/// The indexes of the matching records.
pub(super) fn indexes_of(evidence: &Evidence, of: impl Fn(&Event) -> bool) -> Vec<usize> {
    let records = evidence.records.iter().enumerate();
    records.filter(|(_, record)| of(&record.event)).map(|(place, _)| place).collect()
}

/// Removes the middle one of the matching records.
pub(super) fn drop_where(evidence: &mut Evidence, of: impl Fn(&Event) -> bool) -> bool {
    let fitting = indexes_of(evidence, of);
    fitting.get(fitting.len() / 2).map(|place| evidence.records.remove(*place)).is_some()
}

/// Inserts a grant right after the last matching record.
pub(super) fn grant_after(evidence: &mut Evidence, of: impl Fn(&Event) -> bool) -> bool {
    let Some(place) = indexes_of(evidence, of).pop() else { return false };
    let record = evidence.records[place].clone();
    let holder = evidence.records.iter().find_map(|other| match &other.event {
        Event::TaskStarted { holder, .. } => Some(holder.clone()),
        _ => None,
    });
    let (Some(task), Some(execution), Some(holder)) = (record.event.task(), record.event.execution(), holder)
    else {
        return false;
    };
    let event = Event::TaskStarted { task, execution, attempt: 9, holder, token_offset: 0 };
    evidence.records.insert(place + 1, Record { event, ..record });
    true
}

/// Reports a witnessed attempt as never started.
pub(super) fn mark_not_started(evidence: &mut Evidence) -> bool {
    let begun: BTreeSet<u64> = evidence.attempts.iter().map(|attempt| attempt.token).collect();
    let granted = indexes_of(evidence, |event| matches!(event, Event::TaskStarted { .. }));
    let place = granted.into_iter().find(|place| begun.contains(&evidence.records[*place].header.sequence));
    let Some(place) = place else { return false };
    let mut record = evidence.records[place].clone();
    if let Event::TaskStarted { task, execution, .. } = record.event {
        let cause = RequeueCause::NotStarted { token: record.header.sequence };
        record.event = Event::TaskRequeued { task, execution, cause };
    }
    evidence.records.insert(place + 1, record);
    true
}

/// Removes one task of an atomic bulk, and marks the bulk's outcome as unknown.
pub(super) fn create_in_part(evidence: &mut Evidence) -> bool {
    let mut bulks = BTreeSet::new();
    for operation in &mut evidence.operations {
        if matches!(&operation.wish, ClientRequest::CreateAll(definitions) if definitions.len() > 1) {
            bulks.insert(operation.number.to_string());
            operation.knowledge = OperationOutcome::Unknown;
        }
    }
    let of_bulk = |record: &Record| {
        matches!(record.event, Event::TaskCreated { .. }) && bulks.contains(&*record.header.correlation_id)
    };
    let place = evidence.records.iter().position(of_bulk);
    place.map(|place| evidence.records.remove(place)).is_some()
}

/// Alters every cancelled attempt, and clears all faults.
pub(super) fn stopped(evidence: &mut Evidence, how: fn(&mut Attempt)) -> bool {
    evidence.disturbances.clear();
    evidence
        .attempts
        .iter_mut()
        .filter(|one| one.how == Ended::Stopped && one.node != EXTERNAL_NODE)
        .map(how)
        .count()
        > 0
}

pub(super) fn drop_all(evidence: &mut Evidence, of: impl Fn(&Event) -> bool) -> bool {
    let before = evidence.records.len();
    evidence.records.retain(|record| !of(&record.event));
    evidence.records.len() < before
}

/// Duplicates one record.
pub(super) fn duplicate_where(evidence: &mut Evidence, of: impl Fn(&Event) -> bool) -> bool {
    let fitting = indexes_of(evidence, of);
    let place = fitting.get(fitting.len() / 2);
    place.map(|place| evidence.records.insert(*place, evidence.records[*place].clone())).is_some()
}

/// Alters every record that it can.
pub(super) fn alter(evidence: &mut Evidence, mut how: impl FnMut(&mut Record) -> bool) -> bool {
    evidence.records.iter_mut().filter_map(|record| how(record).then_some(())).count() > 0
}

/// Alters every successful operation of a kind.
pub(super) fn operations(
    evidence: &mut Evidence,
    of: fn(&ClientRequest) -> bool,
    how: fn(&mut Operation),
) -> bool {
    let done = |one: &&mut Operation| matches!(one.knowledge, OperationOutcome::Done(_)) && of(&one.wish);
    evidence.operations.iter_mut().filter(done).map(how).count() > 0
}

/// Alters the results of event reads.
pub(super) fn read_events(evidence: &mut Evidence, how: fn(&mut Vec<(u64, Hash)>) -> bool) -> bool {
    let results = evidence.operations.iter_mut().filter_map(|one| match &mut one.knowledge {
        OperationOutcome::Done(ClientResponse::Events(served)) => Some(how(served)),
        _ => None,
    });
    results.filter(|altered| *altered).count() > 0
}
