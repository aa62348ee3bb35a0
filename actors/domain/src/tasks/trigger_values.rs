//! The values that the schedules and events of a trigger give to their task's parameters.
//!
//! The schedule of an instant depends on time zone data. So the proposer finds it, and the command has its position.

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::trigger::Trigger;
use escapement_schedule::{DateRules, Schedule};

use super::definition::Definition;
use super::plan::Timetable;
use super::sealed::Sealed;
use super::state::Task;
use super::trigger_options::TriggerOptions;
use crate::encoding::capability::Capability;
use crate::messages::command::{Due, Origin, Request};
use crate::starts::{BackfillValues, FireKind, StartRequest};
use crate::state::ClusterState;

/// The position for an instant that gets no values.
const NO_SCHEDULE: u8 = u8::MAX;

impl Definition {
    /// The parts of its trigger, each with its options.
    pub fn triggers(&self) -> impl Iterator<Item = (&Trigger, &TriggerOptions)> {
        const NONE: &TriggerOptions =
            &TriggerOptions { filter: None, parameters: None, dates: DateRules::NONE };
        let parts = self.trigger.parts().iter().enumerate();
        parts.map(|(position, part)| (part, self.trigger_options.get(position).unwrap_or(NONE)))
    }

    /// The values of a part of its trigger.
    #[must_use]
    pub fn values_of_trigger(&self, position: u8) -> Option<Sealed> {
        self.trigger_options.get(usize::from(position))?.parameters.clone()
    }

    /// The values of an event, by its position among the events.
    pub(crate) fn values_of_event(&self, position: usize) -> Option<Sealed> {
        self.triggers().filter(|(part, _)| part.event().is_some()).nth(position)?.1.parameters.clone()
    }

    /// Whether one of its schedules gives values.
    #[must_use]
    pub fn has_schedule_values(&self) -> bool {
        self.triggers().any(|(part, options)| part.has_schedule() && options.parameters.is_some())
    }

    /// For each instant, the position of the first schedule that has it, or one beyond the list. Schedules that all
    /// have the same values give them to any instant.
    #[must_use]
    pub fn schedules_at(&self, task: TaskId, created_at: Timestamp, instants: &[Timestamp]) -> Vec<u8> {
        let parts = self.trigger.parts();
        let mut positions = vec![NO_SCHEDULE; instants.len()];
        for (part, position) in parts.iter().zip(0..NO_SCHEDULE).filter(|(part, _)| part.has_schedule()) {
            let values = self.values_of_trigger(position);
            if self.triggers().all(|(other, options)| !other.has_schedule() || options.parameters == values) {
                return vec![position; instants.len()];
            }

            let Ok(schedule) = Schedule::compile(part, task, created_at) else { continue };
            for (found, at) in positions.iter_mut().zip(instants) {
                if *found == NO_SCHEDULE && schedule.next_after(Timestamp(at.0 - 1)) == Some(*at) {
                    *found = position;
                }
            }
        }
        positions
    }
}

impl Task {
    /// The task's definition, if a trigger may give values. Most tasks are ruled out without decoding it.
    pub(crate) fn definition_for_values(&self) -> Option<Definition> {
        let may_have = self.rules.has_parameters && self.definition.may_use(Capability::TriggerValues);
        may_have.then(|| self.definition.open_definition().ok())?
    }

    /// The task's definition, if a schedule gives values.
    pub(crate) fn definition_with_schedule_values(&self) -> Option<Definition> {
        self.definition_for_values().filter(Definition::has_schedule_values)
    }
}

/// The timetable that gives a task's occurrences their dates, if the format records those.
fn dating_timetable(replica: &ClusterState, task: &Task) -> Option<Timetable> {
    let is_recorded = replica.supports(Capability::RunRoles);
    is_recorded.then(|| Timetable::of(task, replica.calendars().named_by(task)).ok())?
}

/// Completes a fire or a backfill with the dates of its instants, and with their schedules if these give values. Every
/// proposer calls it.
#[must_use]
pub fn with_schedules(replica: &ClusterState, origin: &Origin, mut request: Request) -> Request {
    let add_values = |task: TaskId, instants: &[Timestamp], values: &mut BackfillValues| {
        let Origin::Client(client) = origin else { return None };
        let task = replica.task(replica.tenant_number(&client.tenant)?, task)?;
        if values.dates.is_empty()
            && let Some(timetable) = dating_timetable(replica, task)
        {
            values.dates = instants.iter().map(|at| timetable.dates_of(*at)).collect();
        }
        if let Some(definition) = task.definition_with_schedule_values() {
            values.positions = definition.schedules_at(task.id, task.created_at, instants);
            values.of_schedules.extend(definition.triggers().map(|(_, it)| it.parameters.clone()));
        }
        (*values != BackfillValues::default()).then_some(())
    };

    match &mut request {
        Request::Fire(items) => {
            if !replica.supports(Capability::RunRoles) {
                items.iter_mut().for_each(|item| item.dates = None);
            }
            fire(replica, items, FireKind::Due).unwrap_or(request)
        }
        Request::FireMoved(moved) | Request::MissMoved(moved) => {
            let mut items = Vec::new();
            for &(slot, due) in &*moved {
                let task = replica.tasks().get(slot);
                let revision = task.map_or(0, |task| replica.revision(task));
                let dates = task.and_then(|task| dating_timetable(replica, task)).map(|it| it.dates_of(due));
                items.push(Due { slot, revision, due, passed: None, next: None, next_allowed: None, dates });
            }
            let kind =
                if matches!(request, Request::FireMoved(_)) { FireKind::Moved } else { FireKind::Missed };
            fire(replica, &items, kind).unwrap_or(request)
        }
        &mut Request::Backfill { task, ref mut instants, concurrency } => {
            let mut values = BackfillValues::default();
            if add_values(task, instants, &mut values).is_none() {
                return request;
            }
            StartRequest::Backfill { task, instants: std::mem::take(instants), concurrency, values }.into()
        }
        Request::Start(start, _) => {
            if let StartRequest::Backfill { task, instants, values, .. }
            | StartRequest::MakeUp { task, instants, values, .. }
            | StartRequest::CatchUp { task, instants, values, .. } = &mut **start
            {
                add_values(*task, instants, values);
            }
            request
        }
        _ => request,
    }
}

/// `None` if the plain request says the same: no schedule gives values, and no moved occurrence has dates.
fn fire(replica: &ClusterState, items: &[Due], kind: FireKind) -> Option<Request> {
    let mut positions = Vec::new();
    let mut done = 0;
    for of_task in items.chunk_by(|one, next| one.slot == next.slot) {
        if let Some(task) = replica.tasks().get(of_task[0].slot)
            && let Some(definition) = task.definition_with_schedule_values()
        {
            let instants = Vec::from_iter(of_task.iter().map(|item| item.due));
            positions.resize(done, NO_SCHEDULE);
            positions.extend(definition.schedules_at(task.id, task.created_at, &instants));
        }
        done += of_task.len();
    }
    let has_moved_dates = kind != FireKind::Due && items.iter().any(|item| item.dates.is_some());
    (has_moved_dates || !positions.is_empty())
        .then(|| StartRequest::Fire { items: items.to_vec(), positions, kind }.into())
}
