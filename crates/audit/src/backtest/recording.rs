//! The inputs of a backtest, gathered from a tenant's events: what came from outside, and how each attempt went.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::failure::{Failure, FailureClass};
use escapement_domain::executions::inputs::{ExecutionInputs, StartOptions};
use escapement_domain::executions::state::{CancelCause, Holder, Occurrence};
use escapement_domain::hosts::AgentEvent;
use escapement_domain::messages::command::{AttemptOutcome, Request};
use escapement_domain::messages::event::{
    AttemptEnded, Event, GiveUpCause, PauseCause, PlacementEvent, RequeueCause,
};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::{NewJob, StartEvent, StartRequest};
use escapement_domain::tasks::change::{ChangeEvent, Saved, Subject};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::WorkflowEvent;
use escapement_history::projection::lent;

use super::SchedulingState;
use super::outcomes::Outcomes;

/// A task, its step, and that step's host or matrix item.
pub(super) type WorkKey = (TaskId, Option<Arc<str>>, Option<Arc<str>>);

pub(super) fn work_key(task: TaskId, binding: Option<&ExecutionInputs>) -> WorkKey {
    let item = binding.and_then(|it| it.host.clone().or_else(|| Some(it.matrix.as_ref()?.text()?.into())));
    (task, binding.and_then(|it| it.step.clone()), item)
}

/// How long an attempt took, and how it ended; `None` if it has not.
pub(super) type Attempt = (Span, Option<Box<AttemptOutcome>>);

/// The recorded work of one execution.
#[derive(Debug, Default)]
pub(super) struct Work {
    pub(super) scheduled_at: Timestamp,
    /// The sequence of its first event.
    order: u64,
    pub(super) attempts: Vec<Attempt>,
    /// How long after it was opened a person cancelled it.
    pub(super) cancelled_after: Option<Span>,
    /// How long its approval took, and whether that was granted.
    pub(super) decision: Option<(Span, bool)>,
    /// The values that its approver gave.
    pub(super) approved_values: Option<Sealed>,
}

/// How often a task or step has run out of time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Timeouts {
    pub(super) attempts: u64,
    pub(super) executions: u64,
}

/// Something that came from outside.
#[derive(Debug)]
pub(super) enum Input {
    Set(Subject, Option<Saved>),
    Request(Option<CommandId>, Box<Request>),
}

impl Input {
    fn request(&self) -> Option<&Request> {
        if let Self::Request(_, request) = self { Some(request) } else { None }
    }
}

#[derive(Debug)]
struct OpenWork {
    /// The position of its manual start among the inputs.
    input: Option<usize>,
    key: WorkKey,
    work: Work,
    opened_at: Timestamp,
    started_at: Option<Timestamp>,
    is_leased: bool,
    /// The token of its loan, if its host started it on its own.
    lent: Option<u64>,
    /// Whether later steps may read its result.
    keeps_result: bool,
}

/// A tenant's history, as far as it bears on scheduling.
#[derive(Debug)]
pub struct Recording {
    pub(super) state: SchedulingState,
    pub(super) from: Timestamp,
    /// The values at the start of those that have changed since. Otherwise it is the current value.
    pub(super) initial: BTreeMap<Subject, Option<Saved>>,
    pub(super) was_paused: BTreeMap<TaskId, bool>,
    pub(super) inputs: Vec<(Timestamp, Input)>,
    /// By scheduled time.
    pub(super) work: BTreeMap<WorkKey, Vec<Work>>,
    /// The keys have no item.
    pub(super) timeouts: BTreeMap<WorkKey, Timeouts>,
    /// The times at which leases of a task began and ended.
    pub(super) leases: BTreeMap<TaskId, Vec<(Timestamp, i32)>>,
    pub(super) outcomes: Outcomes,
    /// What a replay leaves out, with its count.
    pub(super) omitted: BTreeMap<&'static str, u64>,
    open: HashMap<ExecutionId, OpenWork>,
    /// The tasks that have run since the start, with the runs that count towards `max_runs`.
    pub(super) runs: BTreeMap<TaskId, u32>,
    last: u64,
}

fn failure(ended: &AttemptEnded, retry_after: Option<Span>, result: Option<Sealed>) -> AttemptOutcome {
    match ended.failure {
        None => AttemptOutcome::Cancelled,
        Some(FailureClass::TimedOut) => AttemptOutcome::TimedOut,
        Some(class) => AttemptOutcome::Failed(Failure { class, retry_after, result, ..Failure::new("") }),
    }
}

impl Recording {
    /// An empty history from a time until that of the state.
    #[must_use]
    pub fn new(state: SchedulingState, from: Timestamp) -> Self {
        Self {
            last: state.start,
            state,
            from,
            initial: BTreeMap::new(),
            was_paused: BTreeMap::new(),
            inputs: Vec::new(),
            work: BTreeMap::new(),
            timeouts: BTreeMap::new(),
            leases: BTreeMap::new(),
            outcomes: Outcomes::default(),
            omitted: BTreeMap::new(),
            open: HashMap::new(),
            runs: BTreeMap::new(),
        }
    }

    /// Takes the next event. Those outside of the state's range are ignored.
    pub fn take(&mut self, record: &Record) {
        let (sequence, at) = (record.header.sequence, record.header.at);
        if sequence <= self.last || sequence > self.state.head {
            return;
        }
        // Nothing is known of the time before the first event that is left, or before the tenant existed.
        if self.last == self.state.start && (self.state.is_pruned || self.last == 0) {
            self.from = self.from.max(at);
        }
        self.last = sequence;
        if matches!(record.event, Event::Monitor(_)) {
            self.state.monitors.extend(record.event.task());
        }
        self.outcomes.take(record);
        self.take_change(record);
        self.take_arrival(record);
        self.take_attempt(record);
    }

    fn omit(&mut self, what: &'static str) {
        *self.omitted.entry(what).or_default() += 1;
    }

    fn take_change(&mut self, record: &Record) {
        let is_scheduled = |subject: &Subject| {
            matches!(subject, Subject::Task(_) | Subject::Calendar(_) | Subject::Limit(_))
        };
        match &record.event {
            Event::Change(event, _)
                if let ChangeEvent::Replaced { subject, before } = &**event
                    && is_scheduled(subject) =>
            {
                self.initial.entry(subject.clone()).or_insert_with(|| Some(before.clone()));
                if let (Subject::Task(id), Some(task)) = (subject, before.task()) {
                    self.was_paused.entry(*id).or_insert(task.is_paused);
                }
            }
            Event::TaskPaused { task, .. } => _ = self.was_paused.entry(*task).or_insert(false),
            Event::TaskResumed { task, .. } => _ = self.was_paused.entry(*task).or_insert(true),
            event
                if let Some((subject, after)) = Subject::set_by(event).filter(|(it, _)| is_scheduled(it)) =>
            {
                let is_new = matches!(
                    event,
                    Event::TaskCreated { .. }
                        | Event::CalendarPut { version: 1, .. }
                        | Event::Placement(PlacementEvent::GatePut { version: 1, .. })
                );
                if !self.initial.contains_key(&subject) {
                    if !is_new {
                        self.omit("tasks and settings whose earlier value was not recorded");
                    }
                    let known =
                        self.state.values.get(&subject).or(after.as_ref()).filter(|_| !is_new).cloned();
                    self.initial.insert(subject.clone(), known);
                }
                self.inputs.push((record.header.at, Input::Set(subject, after)));
            }
            _ => {}
        }
    }

    fn take_arrival(&mut self, record: &Record) {
        let (command, request) = match &record.event {
            Event::TaskScheduled { task, occurrence, binding, .. }
            | Event::TaskSkipped { task, occurrence, binding, .. } => {
                if !matches!(occurrence, Occurrence::Manual(_) | Occurrence::Timer { .. }) {
                    return;
                }
                let options = StartOptions::of(binding.as_deref());
                let mut job = NewJob::new(binding.as_ref().and_then(|binding| binding.parameters.clone()));
                job.key.clone_from(&options.key);
                job.delay = options.delay;
                job.priority = options.priority;
                job.hosts.clone_from(&options.hosts);
                (None, StartRequest::Run { task: *task, jobs: vec![job], override_reason: None }.into())
            }
            Event::EventPublished { event, name, payload, .. } => {
                (Some(*event), Request::PublishEvent { name: name.clone(), payload: payload.clone() })
            }
            Event::BackfillStarted { task, backfill, instants, concurrency, .. } => (
                Some(*backfill),
                Request::Backfill { task: *task, instants: instants.clone(), concurrency: *concurrency },
            ),
            Event::BackfillEnded { task, backfill, left_out: 1.. } => {
                (None, Request::CancelBackfill { task: *task, backfill: *backfill })
            }
            Event::TaskPaused { task, cause: PauseCause::Requested, terms, .. } => {
                (None, Request::PauseTask { task: *task, terms: terms.clone() })
            }
            Event::TaskResumed { task, .. } if !record.header.actor.is_empty() => {
                (None, Request::ResumeTask { task: *task })
            }
            Event::TaskOccurrenceChanged { task, at, change, .. } => {
                (None, Request::ChangeOccurrence { task: *task, at: *at, change: *change })
            }
            Event::Placement(PlacementEvent::QueuePaused { queue }) => {
                (None, Request::PauseQueue { queue: queue.clone(), paused: true })
            }
            Event::Placement(PlacementEvent::QueueResumed { queue }) => {
                (None, Request::PauseQueue { queue: queue.clone(), paused: false })
            }
            Event::Placement(PlacementEvent::BreakerOpened { target, execution: None, .. }) => {
                (None, Request::SetBreaker { target: target.clone(), open: true })
            }
            Event::Placement(PlacementEvent::BreakerClosed { target, execution: None }) => {
                (None, Request::SetBreaker { target: target.clone(), open: false })
            }
            Event::Start(event, _) => {
                return self.take_start(event, record.header.at);
            }
            Event::TaskReopened { .. } => return self.omit("manual retries"),
            Event::ExecutionRedefined { .. } => {
                return self.omit("new definitions for waiting jobs");
            }
            Event::TaskPriorityChanged { .. } => return self.omit("manual changes of priority"),
            _ => return,
        };
        self.inputs.push((record.header.at, Input::Request(command, Box::new(request))));
    }

    fn take_start(&mut self, event: &StartEvent, at: Timestamp) {
        let request = match event {
            StartEvent::Held(task) => {
                let terms = self.inputs.iter().rev().find_map(|(_, input)| match input.request()? {
                    Request::PauseTask { task: paused, terms } if paused == task => Some(terms.clone()),
                    _ => None,
                });
                StartRequest::Hold { task: *task, terms: terms.unwrap_or_default() }
            }
            StartEvent::BackfillValues { values, .. } if values.given.is_some() => {
                return self.omit("parameters of backfills");
            }
            // Under a proposal, the first job may no longer be waiting.
            StartEvent::Joined { task, execution: id } => {
                let Some((_, jobs)) = self.start_of(*id) else { return };
                StartRequest::Run { task: *task, jobs, override_reason: None }
            }
            StartEvent::Overridden { task, execution: id, reason } => {
                let Some((position, jobs)) = self.start_of(*id).filter(|it| self.inputs[it.0].0 == at) else {
                    // A call inherits the override of its run.
                    if !self.open.get(id).is_some_and(|open| open.keeps_result && open.opened_at == at) {
                        self.omit("overrides of calendars for waiting executions");
                    }
                    return;
                };
                let start = StartRequest::Run { task: *task, jobs, override_reason: Some(reason.clone()) };
                self.inputs[position].1 = Input::Request(None, Box::new(start.into()));
                return;
            }
            _ => return,
        };
        self.inputs.push((at, Input::Request(None, Box::new(request.into()))));
    }

    /// The position and the job of the input that started an open execution.
    fn start_of(&self, id: ExecutionId) -> Option<(usize, Vec<NewJob>)> {
        let position = self.open.get(&id)?.input?;
        let StartRequest::Run { jobs, .. } = self.inputs[position].1.request()?.start_request()? else {
            return None;
        };
        Some((position, jobs.clone()))
    }

    fn take_attempt(&mut self, record: &Record) {
        let (at, Some(id)) = (record.header.at, record.event.execution()) else { return };
        if let Event::TaskScheduled { task, occurrence, scheduled_at, binding, .. } = &record.event {
            let counts = matches!(
                occurrence,
                Occurrence::Scheduled(_)
                    | Occurrence::Moved(_)
                    | Occurrence::Event(_)
                    | Occurrence::After { .. }
                    | Occurrence::Joined { .. }
            );
            *self.runs.entry(*task).or_default() += u32::from(counts);
            // A timer is replayed as a manual start.
            let scheduled_at =
                if matches!(occurrence, Occurrence::Timer { .. }) { at } else { *scheduled_at };
            let (key, work) = (
                work_key(*task, binding.as_deref()),
                Work { scheduled_at, order: record.header.sequence, ..Work::default() },
            );
            let keeps_result = matches!(occurrence, Occurrence::Step { .. } | Occurrence::Called { .. });
            self.open.insert(
                id,
                OpenWork {
                    input: matches!(occurrence, Occurrence::Manual(_)).then(|| self.inputs.len() - 1),
                    key,
                    work,
                    opened_at: at,
                    started_at: None,
                    is_leased: false,
                    lent: record.event.lent().map(|lent| lent.token),
                    keeps_result,
                },
            );
        }
        let Some(open) = self.open.get_mut(&id) else { return };
        let kept = |result: &Option<Sealed>| result.clone().filter(|_| open.keeps_result);
        let (outcome, is_final) = match &record.event {
            Event::TaskStarted { holder, .. } => {
                open.started_at = Some(holder.lent().map_or(at, |lent| lent.handled_at));
                open.is_leased = matches!(holder, Holder::Outside { .. });
                return;
            }
            Event::Agent(AgentEvent::Acceptance { is_overdue: false, .. }, _) => {
                return open.started_at = Some(at);
            }
            Event::TaskRequeued { cause: RequeueCause::NotStarted { .. }, .. } => {
                return open.started_at = None;
            }
            Event::Workflow(WorkflowEvent::ApprovalDecided { is_granted, parameters, .. }, _) => {
                open.work.approved_values.clone_from(parameters);
                open.work.decision = Some((at.since(open.opened_at), *is_granted));
                return;
            }
            Event::TaskCancelRequested { cause: CancelCause::Requested, .. } => {
                open.work.cancelled_after = Some(at.since(open.opened_at));
                return;
            }
            Event::TaskRetry { ended, retry_after, .. } => (failure(ended, *retry_after, None), false),
            Event::TaskRequeued { .. } => (AttemptOutcome::HandedBack, false),
            Event::TaskCompleted { result, .. } => (AttemptOutcome::Succeeded(kept(result)), true),
            Event::TaskFailed { ended, result, .. } => (failure(ended, None, kept(result)), true),
            Event::TaskTimedOut { cause: GiveUpCause::ExecutionTimeout, .. } => {
                self.timeouts.entry((open.key.0, open.key.1.clone(), None)).or_default().executions += 1;
                (AttemptOutcome::Cancelled, true)
            }
            Event::TaskTimedOut { .. } => (AttemptOutcome::TimedOut, true),
            Event::TaskCancelled { cause, .. } => {
                let after = (*cause == CancelCause::Requested).then(|| at.since(open.opened_at));
                open.work.cancelled_after = open.work.cancelled_after.or(after);
                (AttemptOutcome::Cancelled, true)
            }
            Event::TaskLost { .. } => (AttemptOutcome::HandedBack, true),
            _ => return,
        };
        if let Some(start) = open.started_at.take() {
            if outcome == AttemptOutcome::TimedOut {
                self.timeouts.entry((open.key.0, open.key.1.clone(), None)).or_default().attempts += 1;
            }
            let end = lent::end_time(record, open.lent);
            open.work.attempts.reserve_exact(1);
            open.work.attempts.push((end.since(start), Some(Box::new(outcome))));
            if open.is_leased {
                self.leases
                    .entry(open.key.0)
                    .or_default()
                    .extend([(start, 1), (at.max(start.plus(Span(1))), -1)]);
            }
        }
        if is_final && let Some(open) = self.open.remove(&id) {
            self.work.entry(open.key).or_default().push(open.work);
        }
    }

    /// Adds the executions that are still open, and sorts the work.
    pub(super) fn finish(&mut self) {
        let mut open = Vec::from_iter(std::mem::take(&mut self.open));
        open.sort_by_key(|(id, _)| *id);
        for (_, mut open) in open {
            open.work.attempts.extend(open.started_at.map(|start| (self.state.at.since(start), None)));
            self.leases
                .entry(open.key.0)
                .or_default()
                .extend(open.started_at.filter(|_| open.is_leased).map(|start| (start, 1)));
            self.work.entry(open.key).or_default().push(open.work);
        }
        self.work.values_mut().for_each(|work| work.sort_by_key(|it| (it.scheduled_at, it.order)));
        let monitors = &self.state.monitors;
        self.outcomes.tasks.retain(|task, _| !monitors.contains(task));
        self.omitted.extend(
            (!monitors.is_empty()).then_some(("monitors, whose jobs run elsewhere", monitors.len() as u64)),
        );
    }
}
