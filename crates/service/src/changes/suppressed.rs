//! The occurrences that a change has kept from running: those that the earlier schedule has and the later one lacks.
//!
//! Invariant: an occurrence that has an execution, or waits in a backfill, is not among them. Running them twice is
//! therefore harmless.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_boxed::boxed;
use escapement_domain::change::{Saved, SavedTask, Subject};
use escapement_domain::command::{Idempotency, Request};
use escapement_domain::event::Event;
use escapement_domain::execution::state::Status;
use escapement_domain::identifier::{TaskId, TenantId};
use escapement_domain::limits::BACKFILL_INSTANTS_MAX;
use escapement_domain::monitor::grace_of;
use escapement_domain::replica::Replica;
use escapement_domain::schedule::calendar::Calendar;
use escapement_domain::task::plan::Timetable;
use escapement_domain::task::rules::Rules;
use escapement_domain::timestamp::{Span, Timestamp};

use super::history::undo_prefix;
use super::{Change, ChangePart, ChangeService};
use crate::caller::{Caller, fingerprint};
use crate::error::ServiceError;
use crate::read_models::{ExecutionQuery, Mark};

/// The occurrences of one task that are examined.
const EXAMINED_MAX: usize = 1_000_000;

/// The suppressed occurrences of one task.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SuppressedOccurrences {
    /// The task.
    pub task: TaskId,
    /// Its name.
    pub name: String,
    /// Their times, in order.
    pub instants: Vec<Timestamp>,
    /// Whether there are more than one backfill takes.
    pub has_more: bool,
    /// Whether a backfill of them has started.
    pub is_backfilled: bool,
}

/// A task whose schedule a change may have altered, as the state has it now.
struct Affected {
    id: TaskId,
    current: Option<Saved>,
    /// When it, or one of its calendars, last changed.
    changed_at: Timestamp,
    /// The instants that wait in its backfills.
    pending: BTreeSet<Timestamp>,
}

/// What has happened since a change.
#[derive(Default)]
struct Sequel {
    /// When each of its parts was first undone.
    undone_at: BTreeMap<Subject, Timestamp>,
    /// The tasks that were created, by name. One may have stood in for a deleted task.
    created: BTreeMap<String, Vec<TaskId>>,
}

type Calendars = BTreeMap<Arc<str>, Arc<Calendar>>;

fn affected_tasks(replica: &Replica, tenant: TenantId, change: &Change) -> Vec<Affected> {
    let (mut tasks, mut calendars) = (BTreeSet::new(), BTreeSet::new());
    for part in &change.parts {
        match &part.subject {
            Subject::Task(task) => _ = tasks.insert(*task),
            Subject::Calendar(name) => _ = calendars.insert(name),
            _ => {}
        }
    }
    if !calendars.is_empty() {
        let users = replica
            .tasks_of(tenant, None)
            .filter(|task| task.rules.calendars.iter().any(|name| calendars.contains(name)));
        tasks.extend(users.map(|task| task.id));
    }
    let affected = |id| {
        let task = replica.task(tenant, id);
        let names =
            task.iter().flat_map(|task| &task.rules.calendars).filter(|name| calendars.contains(name));
        let times = names.filter_map(|name| Some(replica.calendars().get(tenant, name)?.updated_at));
        Affected {
            id,
            current: replica.saved(tenant, &Subject::Task(id)),
            changed_at: times.chain(task.map(|task| task.updated_at)).max().unwrap_or(Timestamp::MIN),
            pending: replica
                .backfills_of(id)
                .flat_map(|(_, backfill)| backfill.left.iter().copied())
                .collect(),
        }
    };
    tasks.into_iter().map(affected).collect()
}

/// The name and the timetable of a task that fires.
fn timetable(
    id: TaskId,
    task: &SavedTask,
    created_at: Timestamp,
    calendars: &Calendars,
) -> Option<(String, Timetable)> {
    let definition = task.definition.open_definition().ok()?;
    let rules = Rules::of(&definition);
    // A monitor's job runs elsewhere, and a task with `max_runs` has its missing runs later.
    if grace_of(&rules).is_some() || rules.max_runs.is_some() {
        return None;
    }
    let named = rules.calendars.iter().filter_map(|name| calendars.get(name).cloned()).collect();
    Some((definition.name.clone(), Timetable::compile(&definition, id, created_at, named).ok()?))
}

/// The instants that the task had before the change and not after it, in a range.
fn lacking(
    task: &Affected,
    part: Option<&ChangePart>,
    calendars: &[Calendars; 2],
    (from, to): (Timestamp, Timestamp),
) -> Option<(String, Vec<Timestamp>)> {
    let pause = part.and_then(|part| part.pause);
    let [before, after] = match part.filter(|part| !part.only_pauses()) {
        Some(part) => [&part.before, &part.after],
        None => [&task.current; 2],
    }
    .map(|saved| saved.as_ref().and_then(Saved::task));
    let before = before.filter(|before| !pause.map_or(before.is_paused, |is_paused| !is_paused))?;
    let created_at = before.lineage.created_at;
    let (name, earlier) = timetable(task.id, before, created_at, &calendars[0])?;
    let later = after
        .filter(|_| pause != Some(true))
        .and_then(|after| timetable(task.id, after, created_at, &calendars[1]));
    let mut kept = later.iter().flat_map(|(_, later)| later.allowed(from, to)).peekable();
    let instants = earlier.allowed(from.max(created_at), to).take(EXAMINED_MAX).filter(|instant| {
        while kept.next_if(|other| other < instant).is_some() {}
        kept.peek() != Some(instant) && !task.pending.contains(instant)
    });
    Some((name, instants.collect()))
}

impl<'a> ChangeService<'a> {
    /// They end now, or if the change `is_reverted`, when that happened.
    #[boxed('a)]
    pub(super) async fn suppressed_by(
        self,
        caller: &Caller,
        tenant: TenantId,
        change: Change,
        is_reverted: bool,
    ) -> Result<Vec<SuppressedOccurrences>, ServiceError> {
        let (tasks, calendars) = self.deps.machine.read(|replica| {
            let calendars =
                replica.calendars().of(tenant).map(|(name, it)| (name.clone(), it.calendar.clone()));
            (affected_tasks(replica, tenant, &change), calendars.collect::<Calendars>())
        });
        // An instant that has left its backfill by now has a row after this.
        self.await_applied_history().await?;
        let now = self.now();
        let find = move |service: &crate::Service| {
            let mut calendars = [calendars.clone(), calendars];
            for part in &change.parts {
                for (calendars, saved) in calendars.iter_mut().zip([&part.before, &part.after]) {
                    if let (Subject::Calendar(name), Some(Saved::Calendar(calendar))) = (&part.subject, saved)
                    {
                        calendars.insert(name.clone(), calendar.clone());
                    }
                }
            }
            let mut found = Vec::new();
            let sequel = service.change_service().sequel_of(tenant, change.id)?;
            for mut task in tasks {
                let part = change
                    .parts
                    .binary_search_by(|part| part.subject.cmp(&Subject::Task(task.id)))
                    .ok()
                    .map(|at| &change.parts[at]);
                service.change_service().recall_definition(tenant, change.id, &mut task)?;
                let of_calendars = || {
                    sequel
                        .undone_at
                        .iter()
                        .find(|(it, _)| matches!(it, Subject::Calendar(_)))
                        .map(|(_, at)| at)
                };
                let undone_at = if part.is_some() {
                    sequel.undone_at.get(&Subject::Task(task.id))
                } else {
                    of_calendars()
                };
                let range = (
                    change.at.plus(Span(1)),
                    if is_reverted { undone_at.copied().unwrap_or(task.changed_at) } else { now },
                );
                let Some((name, mut instants)) = lacking(&task, part, &calendars, range) else { continue };
                for namesake in sequel.created.get(&name).into_iter().flatten().chain([&task.id]) {
                    service.change_service().remove_executed(tenant, *namesake, &mut instants)?;
                }
                let has_more = instants.len() > BACKFILL_INSTANTS_MAX;
                instants.truncate(BACKFILL_INSTANTS_MAX);
                found.extend((!instants.is_empty()).then_some(SuppressedOccurrences {
                    task: task.id,
                    name,
                    instants,
                    has_more,
                    is_backfilled: false,
                }));
            }
            Ok(found)
        };
        self.offload(caller.tenant(), find).await
    }

    fn sequel_of(self, tenant: TenantId, change: u64) -> Result<Sequel, ServiceError> {
        let (mut sequel, undo) = (Sequel::default(), format!("{}{change}-", undo_prefix()));
        self.each_marked(tenant, &Mark::Change, change..u64::MAX, false, &mut |record| {
            if let Some(subject) =
                Subject::changed_by(&record).filter(|_| record.header.correlation_id.starts_with(&undo))
            {
                sequel.undone_at.entry(subject).or_insert(record.header.at);
            }
            if let Event::TaskCreated { task, definition, .. } = &record.event {
                sequel.created.entry(definition.header()?.name.to_owned()).or_default().push(*task);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(sequel)
    }

    /// A pause or a calendar has suppressed the occurrences of the schedule that the task had then.
    fn recall_definition(
        self,
        tenant: TenantId,
        change: u64,
        task: &mut Affected,
    ) -> Result<(), ServiceError> {
        let Some(Saved::Task(current)) = &mut task.current else { return Ok(()) };
        let is_definition =
            |event: &Event| matches!(event, Event::TaskCreated { .. } | Event::TaskUpdated { .. });
        let record = self.latest_change_of(tenant, Subject::Task(task.id), change, is_definition)?;
        if let Some((_, Some(Saved::Task(then)))) = record.and_then(|it| Subject::set_by(&it.event)) {
            current.definition = then.definition;
        }
        Ok(())
    }

    fn remove_executed(
        self,
        tenant: TenantId,
        task: TaskId,
        instants: &mut Vec<Timestamp>,
    ) -> Result<(), ServiceError> {
        let Some((first, last)) = instants.first().zip(instants.last()) else { return Ok(()) };
        let mut query = ExecutionQuery {
            task: Some(task),
            from: Some(*first),
            to: Some(last.plus(Span(1))),
            ..ExecutionQuery::newest(1_000)
        };
        let mut executed = BTreeSet::new();
        loop {
            let page = self.deps.read_models.executions(tenant, &query)?;
            executed.extend(
                page.items.iter().filter(|row| row.status != Status::Skipped).map(|row| row.scheduled_at),
            );
            query.before = page.next;
            if query.before.is_none() {
                instants.retain(|instant| !executed.contains(instant));
                return Ok(());
            }
        }
    }

    pub(super) async fn run_suppressed(
        self,
        caller: &Caller,
        change: u64,
        occurrences: &mut SuppressedOccurrences,
    ) -> Result<(), ServiceError> {
        let (task, instants) = (occurrences.task, occurrences.instants.clone());
        // Concurrent requests find the same instants, and must start one backfill.
        let key = format!(
            "undo {change} {task} {} {}",
            instants.first().map_or(0, |first| first.0),
            instants.len()
        );
        let idempotency = Some(Idempotency { digest: fingerprint("", &[&key]), key: key.into() });
        let intent = Intent::OfTask(task, Request::Backfill { task, instants, concurrency: 1 });
        self.task_service().operate(&Caller { idempotency, ..caller.clone() }, task, intent).await?;
        occurrences.is_backfilled = true;
        Ok(())
    }
}
