//! A published event triggers each matching task exactly once, and no other task. Publishers rely on that.
//!
//! The matching tasks are computed from the recorded definitions at the time of publication, by a filter
//! implementation that is independent of the one under test.

use std::collections::{BTreeMap, BTreeSet};

use escapement_domain::event::{Distribution, Event};
use escapement_domain::execution::state::Occurrence;
use escapement_domain::identifier::{CommandId, TaskId, TenantId};
use escapement_domain::record::Record;
use escapement_domain::start::StartEvent;
use escapement_domain::task::definition::Definition;
use escapement_domain::task::sealed::Sealed;
use escapement_domain::task::trigger::Trigger;

use super::task_history::TaskHistories;
use crate::definitions::{FILTER_EXPRESSIONS, FILTER_FIELD};
use crate::evidence::{ClientRequest, Evidence};

/// A task's recorded state at one moment.
struct Listener {
    definition: Definition,
    /// Whether it is paused without a hold.
    paused: bool,
    runs: u32,
}

/// An event's delivery: the tasks that it must trigger, and those that it has triggered.
#[derive(Default)]
struct EventDelivery {
    expected: BTreeSet<TaskId>,
    triggered: BTreeSet<TaskId>,
    is_complete: bool,
}

pub(super) fn check(evidence: &Evidence, _: &TaskHistories) -> Vec<String> {
    let publishers: BTreeMap<String, u64> = evidence
        .operations
        .iter()
        .filter_map(|operation| match operation.wish {
            ClientRequest::Publish(side) => Some((operation.number.to_string(), side)),
            _ => None,
        })
        .collect();
    let mut tasks: BTreeMap<(TenantId, TaskId), Listener> = BTreeMap::new();
    let mut events: BTreeMap<CommandId, EventDelivery> = BTreeMap::new();
    let mut found = Vec::new();
    for record in &evidence.records {
        match &record.event {
            Event::EventPublished { event, name, .. } => match publishers.get(&*record.header.correlation_id)
            {
                Some(side) => {
                    let expected = expected(&tasks, record, name, *side);
                    events.insert(*event, EventDelivery { expected, ..EventDelivery::default() });
                }
                None => found.push(format!("event {event} is in the log, but no client published it")),
            },
            Event::TaskScheduled { task, occurrence: Occurrence::Event(event), .. }
            | Event::TaskSkipped { task, occurrence: Occurrence::Event(event), .. } => {
                let delivery = events.entry(*event).or_default();
                if delivery.is_complete || !delivery.triggered.insert(*task) {
                    found.push(format!(
                        "event {event} triggered task {task} twice, or after its delivery ended"
                    ));
                }
            }
            Event::EventHandedOut(Distribution { event, up_to: None, .. }) => {
                let delivery = events.entry(*event).or_default();
                delivery.is_complete = true;
                if delivery.triggered != delivery.expected {
                    let triggered = &delivery.triggered;
                    let expected = &delivery.expected;
                    found.push(format!("event {event} triggered {triggered:?}, expected {expected:?}"));
                }
            }
            _ => {}
        }
        follow(&mut tasks, record);
    }
    let left = events.iter().filter(|(_, delivery)| !delivery.is_complete);
    found.extend(left.map(|(event, _)| format!("event {event} was never fully delivered")));
    found
}

/// The first part of a trigger that an event matches.
fn first_match(definition: &Definition, name: &str, side: u64) -> Option<usize> {
    definition.triggers().position(|(part, extension)| {
        let Trigger::Event { name: wanted, filter } = part else { return false };
        let is_satisfied = extension.filter.as_ref().is_none_or(|expression| {
            FILTER_EXPRESSIONS.iter().any(|(text, sides)| *text == expression.text() && sides.contains(&side))
        });
        let side = side.to_string();
        wanted == name
            && is_satisfied
            && filter.iter().all(|(place, value)| place[1..] == *FILTER_FIELD.0 && *value == side)
    })
}

/// The tasks of the publisher's tenant that the event must trigger.
fn expected(
    tasks: &BTreeMap<(TenantId, TaskId), Listener>,
    record: &Record,
    name: &str,
    side: u64,
) -> BTreeSet<TaskId> {
    let at = record.header.at;
    let listens = |listener: &Listener| {
        let definition = &listener.definition;
        first_match(definition, name, side).is_some()
            && !listener.paused
            && definition.start_at.is_none_or(|start| start <= at)
            && definition.end_at.is_none_or(|end| at <= end)
            && definition.max_runs.is_none_or(|most| listener.runs < most)
    };
    let of_tenant = tasks.iter().filter(|((tenant, _), _)| *tenant == record.header.tenant);
    of_tenant.filter(|(_, listener)| listens(listener)).map(|((_, task), _)| *task).collect()
}

fn follow(tasks: &mut BTreeMap<(TenantId, TaskId), Listener>, record: &Record) {
    let Some(task) = record.event.task() else { return };
    let key = (record.header.tenant, task);
    let read = |definition: &Sealed| definition.open_definition().ok();
    match &record.event {
        Event::TaskCreated { definition, paused, .. } => {
            let listener =
                read(definition).map(|definition| Listener { definition, paused: *paused, runs: 0 });
            tasks.extend(listener.map(|listener| (key, listener)));
        }
        Event::TaskDeleted { .. } => drop(tasks.remove(&key)),
        event => {
            let Some(listener) = tasks.get_mut(&key) else { return };
            match event {
                Event::TaskUpdated { definition, .. } => {
                    listener.definition = read(definition).unwrap_or(listener.definition.clone());
                }
                Event::TaskPaused { .. } => listener.paused = true,
                _ if matches!(event.start_event(), Some(StartEvent::Held(_))) => listener.paused = false,
                Event::TaskResumed { .. } => listener.paused = false,
                Event::TaskScheduled { occurrence, .. }
                    if !matches!(
                        occurrence,
                        Occurrence::Manual(_)
                            | Occurrence::Backfill { .. }
                            | Occurrence::Step { .. }
                            | Occurrence::Called { .. }
                    ) =>
                {
                    listener.runs += 1;
                }
                _ => {}
            }
        }
    }
}
