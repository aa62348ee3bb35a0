//! A published event triggers each matching task exactly once, and no other task. Publishers rely on that. A paused task
//! skips it, and exactly the executions whose filter has no value fail without an attempt.
//!
//! The matching tasks are computed from the recorded definitions at the time of publication, by a filter
//! implementation that is independent of the one under test.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{CommandId, ExecutionId, TaskId, TenantId};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::{Distribution, Event, GiveUpCause};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::sealed::Sealed;
use escapement_schedule::trigger::Trigger;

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
    /// Whether the filter of each has no value.
    expected: BTreeMap<TaskId, bool>,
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
    let mut is_recorded = false;
    let mut must_fail: BTreeSet<ExecutionId> = BTreeSet::new();
    for record in &evidence.records {
        match &record.event {
            Event::FormatAdopted(version, _) => is_recorded = Capability::RecordedEvents.is_in(*version),
            Event::EventPublished { event, name, .. } => match publishers.get(&*record.header.correlation_id)
            {
                Some(side) => {
                    let expected = expected(&tasks, record, name, *side, is_recorded);
                    events.insert(*event, EventDelivery { expected, ..EventDelivery::default() });
                }
                None => found.push(format!("event {event} is in the log, but no client published it")),
            },
            Event::TaskScheduled { task, execution, occurrence: Occurrence::Event(event), .. }
            | Event::TaskSkipped { task, execution, occurrence: Occurrence::Event(event), .. } => {
                let delivery = events.entry(*event).or_default();
                if matches!(record.event, Event::TaskScheduled { .. })
                    && delivery.expected.get(task) == Some(&true)
                {
                    must_fail.insert(*execution);
                }
                if delivery.is_complete || !delivery.triggered.insert(*task) {
                    found.push(format!(
                        "event {event} triggered task {task} twice, or after its delivery ended"
                    ));
                }
            }
            Event::TaskFailed { execution, cause: GiveUpCause::FilterFailed { .. }, .. } => {
                let was_expected = must_fail.remove(execution);
                if !was_expected {
                    found.push(format!("execution {execution} failed for a filter that has a value"));
                }
            }
            Event::EventHandedOut(Distribution { event, up_to: None, .. }) => {
                for execution in std::mem::take(&mut must_fail) {
                    found.push(format!(
                        "execution {execution} did not fail, although its filter has no value"
                    ));
                }
                let delivery = events.entry(*event).or_default();
                delivery.is_complete = true;
                if !delivery.triggered.iter().eq(delivery.expected.keys()) {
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

/// Whether an event matches a part of a trigger. `None` if it matches none, and the filter of one has no value.
fn matches(definition: &Definition, name: &str, side: u64) -> Option<bool> {
    let mut result = Some(false);
    for (part, options) in definition.triggers() {
        let Trigger::Event { name: wanted, filter } = part else { continue };
        let is_equal =
            |(place, value): (&String, &String)| place[1..] == *FILTER_FIELD.0 && *value == side.to_string();
        if wanted != name || !filter.iter().all(is_equal) {
            continue;
        }
        let holds = options.filter.as_ref().map_or(Some(true), |expression| {
            let (_, results) = FILTER_EXPRESSIONS.iter().find(|(text, _)| *text == expression.text())?;
            *results.get(usize::try_from(side).ok()?)?
        });
        match holds {
            Some(true) => return holds,
            Some(false) => {}
            None => result = None,
        }
    }
    result
}

/// The tasks of the publisher's tenant that the event must trigger, and whether the filter of each has no value.
fn expected(
    tasks: &BTreeMap<(TenantId, TaskId), Listener>,
    record: &Record,
    name: &str,
    side: u64,
    is_recorded: bool,
) -> BTreeMap<TaskId, bool> {
    let at = record.header.at;
    let mut expected = BTreeMap::new();
    for ((tenant, task), listener) in tasks {
        let definition = &listener.definition;
        let result = matches(definition, name, side);
        let is_reached = *tenant == record.header.tenant
            && result.unwrap_or(is_recorded)
            && (is_recorded || !listener.paused)
            && definition.start_at.is_none_or(|start| start <= at)
            && definition.end_at.is_none_or(|end| at <= end)
            && definition.max_runs.is_none_or(|most| listener.runs < most);
        if is_reached {
            expected.insert(*task, result.is_none());
        }
    }
    expected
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
