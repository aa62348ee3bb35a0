//! Every acknowledged operation is in the log exactly once, and no rejected one is. Clients rely on both.
//!
//! An operation without a response is applied completely or not at all, and never twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::limits::IDEMPOTENCY_WINDOW;
use escapement_domain::messages::event::{Event, PlacementEvent};
use escapement_domain::messages::record::Record;
use escapement_domain::placement::ConcurrencyLimit;
use escapement_domain::workflows::WorkflowEvent;
use escapement_schedule::calendar::Calendar;
use escapement_service::ServiceError;

use super::effects::{Effects, effects, settles_job, unexpected_effect};
use super::task_history::TaskHistories;
use crate::evidence::{
    AdmissionChange, ClientRequest, ClientResponse, Evidence, Missing, Operation, OperationOutcome,
    WorkflowChange,
};
use crate::profile::SKEW_MS;
use crate::starts::StartCall;

/// The data that operations are checked against.
struct OperationChecker<'a> {
    evidence: &'a Evidence,
    histories: &'a TaskHistories,
    resources: ResourceHistory<'a>,
}

pub(super) fn check(evidence: &Evidence, histories: &TaskHistories) -> Vec<String> {
    let effects = effects(evidence);
    let checker = OperationChecker { evidence, histories, resources: ResourceHistory::of(evidence) };
    let mut found = Vec::new();
    for operation in &evidence.operations {
        let of = effects.get(&operation.number.to_string()).map_or(&[][..], Vec::as_slice);
        checker.check_operation(operation, of, &mut found);
    }
    found.extend(keys(evidence, &effects));
    for ((tenant, task), history) in histories {
        let exists = evidence.last.task(*tenant, *task).is_some();
        if exists == history.deleted.is_some() {
            found.push(format!(
                "task {task} exists at the end: {exists}, and was deleted at {:?} ms",
                history.deleted
            ));
        }
    }
    found
}

impl OperationChecker<'_> {
    fn check_operation(&self, operation: &Operation, of: &[&Record], found: &mut Vec<String>) {
        let number = operation.number;
        let entries: BTreeSet<u64> = of.iter().map(|record| record.header.log_index).collect();
        if operation.wish.entries().is_some_and(|most| entries.len() > most) {
            found.push(format!(
                "operation {number} was applied {} times, in entries {entries:?}",
                entries.len()
            ));
        }
        let created = of.iter().filter_map(|record| created(&record.event)).count();
        if wanted(&operation.wish).is_some_and(|most| created > most) {
            found.push(format!("operation {number} created {created} tasks, more than requested"));
        }
        if let ClientRequest::CreateAll(definitions) = &operation.wish
            && created > 0
            && created < definitions.len()
        {
            found.push(format!("operation {number} created {created} tasks, but had to create all or none"));
        }
        if let ClientRequest::RunMany(_, count) = operation.wish
            && ![0, count].contains(&of.len())
        {
            found.push(format!("operation {number} started {} of {count} jobs", of.len()));
        }
        let of_another = |record: &&&Record| {
            let tenant = self.evidence.last.tenant_name(record.header.tenant);
            tenant.is_none_or(|tenant| **tenant != *operation.tenant)
        };
        let unexpected = unexpected_effect(self.evidence, operation, of);
        if let Some(record) = unexpected.or_else(|| of.iter().find(of_another).copied()) {
            let event = record.event.name();
            let sequence = record.header.sequence;
            found.push(format!(
                "operation {number} caused {event} in record {sequence}, which was not requested"
            ));
        }
        match &operation.knowledge {
            OperationOutcome::Done(done) => found.extend(check_present(self, operation, done, of)),
            OperationOutcome::Refused(reason) if reason.starts_with("unexpected") => {
                found.push(format!("operation {number} got an {reason}"));
            }
            OperationOutcome::Refused(reason) if !of.is_empty() && is_final_rejection(operation, reason) => {
                found.push(format!(
                    "operation {number} was rejected ({reason}) but applied in entries {entries:?}"
                ))
            }
            OperationOutcome::Missing(what) => found.extend(missing(self, operation, *what)),
            _ => {}
        }
    }
}

/// Whether a rejection is final. A "no leader", "busy" or "not a member" response to a retry says nothing
/// about earlier tries.
fn is_final_rejection(operation: &Operation, reason: &str) -> bool {
    let for_now =
        [ServiceError::NoLeader, ServiceError::Busy, ServiceError::NotMember].map(|error| error.to_string());
    operation.key.is_none() || for_now.iter().all(|for_now| for_now != reason)
}

/// The maximum number of tasks that a request may create.
fn wanted(wish: &ClientRequest) -> Option<usize> {
    match wish {
        ClientRequest::Create(definitions) | ClientRequest::CreateAll(definitions) => Some(definitions.len()),
        _ => Some(0),
    }
}

/// The values of something, each with the simulated time from which it applied.
type History<T> = Vec<(u64, T)>;

/// The history of the resources that clients change.
#[derive(Default)]
struct ResourceHistory<'a> {
    calendars: BTreeMap<TenantId, History<Calendar>>,
    /// The capacity of pools and limits, or `None` once deleted.
    limits: BTreeMap<(TenantId, &'a ConcurrencyLimit), History<Option<u32>>>,
    /// Queues that are paused.
    queues: BTreeMap<TenantId, History<bool>>,
    /// Whether a breaker is forced open or is closed, or `None` for any other state.
    breakers: BTreeMap<(TenantId, Arc<str>), History<Option<bool>>>,
    /// Priorities of tasks, and of their executions.
    of_tasks: BTreeMap<TaskId, u8>,
    priorities: BTreeMap<ExecutionId, History<u8>>,
    /// When each execution was first cancelled.
    stopped: BTreeMap<ExecutionId, u64>,
    /// When each execution was created, and its task.
    created_at: BTreeMap<ExecutionId, (u64, TaskId)>,
}

impl<'a> ResourceHistory<'a> {
    fn of(evidence: &'a Evidence) -> Self {
        let mut resources = Self::default();
        for record in &evidence.records {
            let tenant = record.header.tenant;
            let at = evidence.committed_at(record);
            resources.apply_placement(tenant, at, &record.event);
            match &record.event {
                Event::CalendarPut { calendar, .. } => {
                    resources.calendars.entry(tenant).or_default().push((at, calendar.without_edits()));
                }
                Event::TaskCancelRequested { execution, .. } | Event::TaskCancelled { execution, .. } => {
                    resources.stopped.entry(*execution).or_insert(at);
                }
                Event::TaskScheduled { task, execution, .. } | Event::TaskSkipped { task, execution, .. } => {
                    resources.created_at.entry(*execution).or_insert((at, *task));
                }
                _ => {}
            }
        }
        resources
    }

    /// Whether an acknowledged change of admission control is in the log, or had nothing to change.
    fn has_change(
        &self,
        tenant: TenantId,
        operation: &Operation,
        change: &AdmissionChange,
        done: &ClientResponse,
        is_recorded: bool,
    ) -> bool {
        match (change, done) {
            (
                AdmissionChange::PutGate(gate, asked) | AdmissionChange::PutRate(gate, asked, _),
                ClientResponse::Changed,
            ) => is_recorded || held_during(self.limits.get(&(tenant, gate)), operation, &Some(*asked)),
            (AdmissionChange::DeleteLimit(_), ClientResponse::Changed) => is_recorded,
            (AdmissionChange::Prioritise(asked, priority), ClientResponse::Execution(execution)) => {
                asked == execution
                    && (is_recorded || held_during(self.priorities.get(asked), operation, priority))
            }
            // A queue or target without history is already resumed or closed.
            (AdmissionChange::PauseQueue(asked), ClientResponse::Changed) => {
                let history = self.queues.get(&tenant);
                is_recorded || held_during(history, operation, asked) || history.is_none() && !asked
            }
            (AdmissionChange::SetBreaker(target, asked), ClientResponse::Changed) => {
                let history = self.breakers.get(&(tenant, target.clone()));
                is_recorded || held_during(history, operation, &Some(*asked)) || history.is_none() && !asked
            }
            _ => false,
        }
    }

    fn apply_placement(&mut self, tenant: TenantId, at: u64, event: &'a Event) {
        let mut turn = |target: &Arc<str>, forced_open| {
            let history = self.breakers.entry((tenant, target.clone()));
            history.or_insert_with(|| vec![(0, Some(false))]).push((at, forced_open));
        };
        match event {
            Event::Placement(PlacementEvent::GatePut { gate, capacity, .. }) => {
                self.limits.entry((tenant, gate)).or_default().push((at, Some(*capacity)));
            }
            Event::Placement(PlacementEvent::GateDeleted { gate }) => {
                self.limits.entry((tenant, gate)).or_default().push((at, None));
            }
            Event::Placement(
                placement @ (PlacementEvent::QueuePaused { .. } | PlacementEvent::QueueResumed { .. }),
            ) => {
                let paused = matches!(placement, PlacementEvent::QueuePaused { .. });
                self.queues.entry(tenant).or_insert_with(|| vec![(0, false)]).push((at, paused));
            }
            Event::Placement(PlacementEvent::BreakerOpened { target, until, .. }) => {
                turn(target, until.is_none().then_some(true));
            }
            Event::Placement(PlacementEvent::BreakerHalfOpened { target }) => turn(target, None),
            Event::Placement(PlacementEvent::BreakerClosed { target, .. }) => turn(target, Some(false)),
            Event::TaskCreated { task, rules, .. } | Event::TaskUpdated { task, rules, .. } => {
                self.of_tasks.insert(*task, rules.priority);
            }
            Event::TaskScheduled { task, execution, .. } | Event::TaskReopened { task, execution, .. } => {
                let priority = self.of_tasks.get(task).copied().unwrap_or_default();
                self.priorities.entry(*execution).or_default().push((at, priority));
            }
            Event::TaskPriorityChanged { execution, priority, .. } => {
                self.priorities.entry(*execution).or_default().push((at, *priority));
            }
            _ => {}
        }
    }
}

/// Whether a value applied at any time between an operation's call and its response.
fn held_during<T: PartialEq>(history: Option<&History<T>>, operation: &Operation, wanted: &T) -> bool {
    let history = history.map_or(&[][..], Vec::as_slice);
    let ends = history.iter().skip(1).map(|(at, _)| *at).chain([u64::MAX]);
    history
        .iter()
        .zip(ends)
        .any(|((from, held), to)| held == wanted && *from <= operation.answered && operation.issued <= to)
}

fn check_present(
    checker: &OperationChecker<'_>,
    operation: &Operation,
    done: &ClientResponse,
    effects: &[&Record],
) -> Option<String> {
    let has = |matches: &dyn Fn(&Event) -> bool| effects.iter().any(|record| matches(&record.event));
    let tenant = checker.evidence.last.tenant_number(operation.tenant).unwrap_or(TenantId::CLUSTER);
    let phases = |task: &TaskId| checker.histories.get(&(tenant, *task)).map(|history| &history.phases);
    let resources = &checker.resources;
    let is_present = match (&operation.wish, done) {
        (
            ClientRequest::Create(definitions) | ClientRequest::CreateAll(definitions),
            ClientResponse::Tasks(tasks),
        ) => {
            let created: Vec<TaskId> = effects.iter().filter_map(|record| created(&record.event)).collect();
            created == *tasks && created.len() == definitions.len()
        }
        (ClientRequest::Run(_), ClientResponse::Execution(execution)) => {
            has(&|event| event.execution() == Some(*execution))
        }
        (ClientRequest::RunMany(..), ClientResponse::Executions(jobs)) => {
            effects.iter().filter_map(|record| record.event.execution()).eq(jobs.iter().copied())
        }
        (ClientRequest::Start(_, StartCall::Run { jobs, .. }), ClientResponse::Executions(started)) => {
            let outcomes = effects.iter().map(|record| &record.event).filter(|event| settles_job(event));
            jobs.len() == started.len() && outcomes.filter_map(Event::execution).eq(started.iter().copied())
        }
        (ClientRequest::Start(_, StartCall::Override(_) | StartCall::Bulk(_)), ClientResponse::Changed) => {
            !effects.is_empty()
        }
        (ClientRequest::Start(task, StartCall::Undo { .. }), ClientResponse::Changed) => {
            let mut segments =
                checker.histories.get(&(tenant, *task)).into_iter().flat_map(|it| &it.segments);
            segments.nth(1).is_some_and(|restored| restored.from <= operation.answered)
        }
        (ClientRequest::Publish(_), ClientResponse::Published(id)) => {
            has(&|record| matches!(record, Event::EventPublished { event, .. } if event == id))
        }
        (ClientRequest::Delete(_), ClientResponse::Gone) => {
            has(&|event| matches!(event, Event::TaskDeleted { .. }))
        }
        (ClientRequest::CancelRun(_) | ClientRequest::RetryRun(_), ClientResponse::Changed) => {
            has(&|event| matches!(event, Event::Chain(_)))
        }
        // Retrying a step of a workflow reopens its run.
        (ClientRequest::Retry(asked), ClientResponse::Execution(reopened)) => {
            (asked == reopened || asked.is_step())
                && has(
                    &|event| matches!(event, Event::TaskReopened { execution, .. } if execution == reopened),
                )
        }
        (ClientRequest::Workflow(change), ClientResponse::Changed) => {
            !effects.is_empty() || was_decided(checker.evidence, change)
        }
        (ClientRequest::ChangeOccurrence(..), ClientResponse::Changed) => {
            has(&|event| matches!(event, Event::TaskOccurrenceChanged { .. }))
        }
        (ClientRequest::Backfill(..), ClientResponse::Changed) => {
            has(&|event| matches!(event, Event::BackfillStarted { .. }))
        }
        (ClientRequest::Update(..), ClientResponse::Task(_)) => {
            has(&|event| matches!(event, Event::TaskUpdated { .. }))
        }
        // A request that changes nothing writes no record.
        (ClientRequest::Cancel(asked), ClientResponse::Execution(execution)) => {
            asked == execution && resources.stopped.get(asked).is_some_and(|at| *at <= operation.answered)
        }
        (ClientRequest::PutCalendar(asked), ClientResponse::Changed) => {
            !effects.is_empty() || held_during(resources.calendars.get(&tenant), operation, &**asked)
        }
        (ClientRequest::Hold(change), _) => {
            resources.has_change(tenant, operation, change, done, !effects.is_empty())
        }
        (ClientRequest::Pause(task), ClientResponse::Task(_))
        | (ClientRequest::Start(task, StartCall::Hold), ClientResponse::Changed) => {
            !effects.is_empty() || held_during(phases(task), operation, &true)
        }
        (ClientRequest::Resume(task), ClientResponse::Task(_))
        | (ClientRequest::Start(task, StartCall::ResumeWithLatest), ClientResponse::Changed) => {
            !effects.is_empty() || held_during(phases(task), operation, &false)
        }
        // Other invariants check reads and timers against the log.
        (ClientRequest::Read(_), ClientResponse::Task(_) | ClientResponse::Absent)
        | (ClientRequest::Timer(..), ClientResponse::Timer(_))
        | (ClientRequest::ReadEvents(_), ClientResponse::Events(_)) => true,
        _ => false,
    };
    let number = operation.number;
    (!is_present).then(|| format!("operation {number} was acknowledged with {done:?}, but is not in the log"))
}

/// Whether the log has the requested decision. Repeating it is acknowledged, and changes nothing.
fn was_decided(evidence: &Evidence, change: &WorkflowChange) -> bool {
    let WorkflowChange::Decide { execution: asked, is_granted: wanted, .. } = change else { return false };
    evidence.records.iter().any(|record| {
        matches!(&record.event, Event::Workflow(WorkflowEvent::ApprovalDecided { execution, is_granted, .. }, _)
            if (execution, is_granted) == (asked, wanted))
    })
}

fn created(event: &Event) -> Option<TaskId> {
    match event {
        Event::TaskCreated { task, .. } => Some(*task),
        _ => None,
    }
}

/// A not-found response is valid only if the resource did not exist at the time.
fn missing(checker: &OperationChecker<'_>, operation: &Operation, what: Missing) -> Option<String> {
    let tenant = checker.evidence.last.tenant_number(operation.tenant)?;
    let before = |at: u64| at < operation.issued;
    let was_there = |task: &TaskId| {
        checker.histories.get(&(tenant, *task)).is_some_and(|history| {
            let created = history.segments.first().is_some_and(|first| before(first.from));
            created
                && history
                    .deletion_at(operation.issued.saturating_sub(1))
                    .is_none_or(|at| at > operation.answered)
        })
    };
    let check_present = match (&operation.wish, what) {
        (
            ClientRequest::Update(task, _)
            | ClientRequest::Pause(task)
            | ClientRequest::Resume(task)
            | ClientRequest::Delete(task)
            | ClientRequest::Run(task)
            | ClientRequest::RunMany(task, _)
            | ClientRequest::Timer((task, _), _)
            | ClientRequest::Start(task, _)
            | ClientRequest::ChangeOccurrence(task, ..)
            | ClientRequest::Backfill(task, ..),
            Missing::Task,
        ) => was_there(task),
        // The start was accepted, and left no record.
        (ClientRequest::Start(_, StartCall::Run { .. }), Missing::Execution) => true,
        (ClientRequest::Cancel(execution) | ClientRequest::Retry(execution), Missing::Task) => {
            checker.resources.created_at.get(execution).is_some_and(|(_, task)| was_there(task))
        }
        (ClientRequest::Cancel(execution) | ClientRequest::Retry(execution), Missing::Execution) => {
            checker.resources.created_at.get(execution).is_some_and(|(at, _)| before(*at))
        }
        (
            ClientRequest::Create(_) | ClientRequest::CreateAll(_) | ClientRequest::Update(..),
            Missing::Calendar,
        ) => {
            let put = checker.resources.calendars.get(&tenant).and_then(|put| put.first());
            put.is_some_and(|(at, _)| before(*at))
        }
        // A chain's run and its steps come and go with the tasks of all of them.
        _ => false,
    };
    check_present.then(|| {
        format!("operation {} got a not-found response for a {what:?} that existed", operation.number)
    })
}

/// An idempotency key applies at most once within the idempotency window.
fn keys(evidence: &Evidence, effects: &Effects<'_>) -> Vec<String> {
    let mut by_key: BTreeMap<u64, BTreeSet<u64>> = BTreeMap::new();
    for operation in evidence.operations.iter().filter(|operation| operation.wish.entries().is_some()) {
        let (Some(key), Some(records)) = (operation.key, effects.get(&operation.number.to_string())) else {
            continue;
        };
        by_key.entry(key).or_default().extend(records.iter().map(|record| evidence.committed_at(record)));
    }
    let remembered = IDEMPOTENCY_WINDOW.0.saturating_add_signed(-SKEW_MS);
    by_key
        .into_iter()
        .filter(|(_, times)| {
            times.iter().zip(times.iter().skip(1)).any(|(first, second)| second - first < remembered)
        })
        .map(|(key, times)| format!("idempotency key {key} was applied more than once, at {times:?} ms"))
        .collect()
}
