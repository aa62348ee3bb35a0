//! Steps that wait: for a time, for an event, or for the work of a task on a date.
//!
//! Such a step is a held execution with at most one timer. Indexes find it when its event or its success arrives, so
//! nothing visits a waiting run in between.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::collecting::CollectTree as _;
use escapement_base::day::Day;
use escapement_base::footprint;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::json::Json;
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;
use escapement_expression::Expression;
use serde::{Deserialize, Serialize};

use super::Workflows;
use super::moves::{ended_without_worker, position};
use super::run::WorkflowRun;
use crate::dependencies::by_date::{AwaitedDate, DateNeed};
use crate::encoding::capability::Capability;
use crate::executions::failure::FailureClass;
use crate::executions::state::{Execution, Occurrence};
use crate::messages::event::{Event, GiveUpCause};
use crate::monitoring::deadline::Deadline;
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::state::budget::{JSON_BYTE_COST, VISIT_COST};
use crate::tasks::listening::has_values;
use crate::tasks::sealed::Sealed;
use crate::workflows::Wait;

/// A run, and the position of a step.
type StepKey = (ExecutionId, u16);

/// What the waits of one round of a run know.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RunWaits {
    /// The sequence of the record after which events count.
    began: u64,
    /// The run's business date, once the leader has planned it.
    date: Option<Day>,
    /// The ends of the steps that wait for a time of day.
    times: BTreeMap<u16, Timestamp>,
    /// The events that have arrived, until their steps end.
    pub(super) received: BTreeMap<u16, Sealed>,
    /// What the steps that wait for a task need, unless that is a success for the run's date.
    #[serde(with = "Since::<26>")]
    awaited: BTreeMap<u16, AwaitedDate>,
    /// Whether the run is in the state only to [receive events](super::queued_waits).
    #[serde(with = "Since::<26>")]
    is_unstarted: bool,
}

footprint! {
    RunWaits, 64 {
        heap: times, received, awaited;
        flat: began, date, is_unstarted;
    }
}

/// Derived from the runs.
#[derive(Clone, Debug, Default)]
pub(super) struct WaitIndex {
    /// The steps that lack their event, whether or not they have begun.
    listeners: BTreeSet<(TenantId, Arc<str>, StepKey)>,
    /// The open steps that wait for a task.
    waiting: BTreeSet<(TenantId, AwaitedDate, ExecutionId)>,
    /// All runs except the unstarted ones, and those whose open steps are all waits. Only these need periodic checks.
    pub(super) active: BTreeSet<ExecutionId>,
}

fn set<T: Ord>(set: &mut BTreeSet<T>, item: T, is_member: bool) {
    if is_member {
        set.insert(item);
    } else {
        set.remove(&item);
    }
}

impl WaitIndex {
    /// Adds the entries of a run, or removes them before it changes.
    pub(super) fn update(&mut self, id: ExecutionId, run: &WorkflowRun, is_added: bool) {
        let Some(waits) = &run.waits else { return set(&mut self.active, id, is_added) };

        let mut is_waiting = waits.is_unstarted;
        let mut is_working = false;
        for (step, (state, planned)) in run.steps.iter().zip(&run.plan.steps).enumerate() {
            let wait = planned.step.wait();
            is_waiting |= !state.open.is_empty() && wait.is_some();
            is_working |= !state.open.is_empty() && wait.is_none();
            match (wait, state.open.first()) {
                (Some(Wait::Event { event, .. }), _)
                    if state.status.is_none() && !waits.received.contains_key(&position(step)) =>
                {
                    set(
                        &mut self.listeners,
                        (run.tenant, event.name.as_str().into(), (id, position(step))),
                        is_added,
                    );
                }
                (Some(_), Some(open)) if let Some(awaited) = run.awaited_date(step) => {
                    set(&mut self.waiting, (run.tenant, awaited, *open), is_added);
                }
                _ => {}
            }
        }
        set(&mut self.active, id, is_added && (is_working || !is_waiting));
    }
}

impl WorkflowRun {
    pub(super) fn is_unstarted(&self) -> bool {
        self.waits.as_ref().is_some_and(|waits| waits.is_unstarted)
    }

    /// The sequence of the record after which events count.
    pub(super) fn listens_after(&self) -> Option<u64> {
        self.waits.as_ref().map(|waits| waits.began)
    }

    /// Whether an event cannot be matched before the leader has planned the run's date.
    pub(super) fn filters_by_date(&self) -> bool {
        let mut waits = self.plan.steps.iter().filter_map(|planned| planned.step.wait());
        waits.any(|wait| matches!(wait, Wait::Event { .. }) && wait.needs_date())
    }

    /// Lets a queued run receive events. `former` is the run with its earlier definition: a wait that has not changed
    /// keeps its event.
    pub(super) fn listen(&mut self, sequence: u64, is_unstarted: bool, former: Option<&Self>) {
        let mut waits = RunWaits { began: sequence, is_unstarted, ..RunWaits::default() };
        if let Some(former) = former
            && let Some(before) = &former.waits
        {
            waits.began = before.began;
            for (step, planned) in self.plan.steps.iter().enumerate() {
                let is_same = |it: &u16| {
                    former.plan.steps[usize::from(*it)].step.awaited_event() == planned.step.awaited_event()
                };
                if let Some((_, event)) = before.received.iter().find(|(it, _)| is_same(it)) {
                    waits.received.insert(position(step), event.clone());
                }
            }
        }
        self.waits = Some(Box::new(waits));
    }

    /// Prepares the waits of a round that begins. Returns whether the leader has yet to be asked for its date.
    pub(super) fn start_waits(&mut self, sequence: u64) -> bool {
        let has_listened = self.round == 0 && self.waits.is_some();
        let was_asked = has_listened && self.filters_by_date();

        let mut needs_date = false;
        for wait in self.plan.steps.iter().filter_map(|planned| planned.step.wait()) {
            let waits = self.waits.get_or_insert_default();
            waits.is_unstarted = false;
            if !has_listened {
                waits.began = sequence;
            }
            needs_date |= wait.needs_date();
        }
        needs_date && !was_asked
    }

    /// Whether an expression reads a parameter that gets its value from the previous run.
    fn reads_watermark(&self, expression: &Expression) -> bool {
        expression.paths().iter().any(|path| {
            let parameter = path.get(1).and_then(|name| self.plan.parameters.get(name));
            path[0] == "parameters" && parameter.is_some_and(|it| it.previous_pointer().is_some())
        })
    }

    /// The run's business date, if one of its waits needs it.
    pub(super) fn date(&self) -> Option<Day> {
        self.waits.as_ref()?.date
    }

    /// What a step waits for, if that is a task and the leader has planned it.
    pub(crate) fn awaited_date(&self, step: usize) -> Option<AwaitedDate> {
        let waits = self.waits.as_ref()?;
        if let Some(planned) = waits.awaited.get(&position(step)) {
            return Some(*planned);
        }
        let Wait::Task { task, .. } = self.plan.steps.get(step)?.step.wait()? else { return None };
        Some(AwaitedDate { task: *task, date: waits.date?, need: DateNeed::Success })
    }

    /// Whether a step cannot be decided before the leader has planned the run's date.
    pub(super) fn lacks_date(&self, step: usize) -> bool {
        let planned = &self.plan.steps[step];
        planned.step.wait().is_some_and(Wait::needs_date) && self.date().is_none() && !self.stops(planned)
    }

    /// An open step whose event has arrived.
    pub(super) fn satisfied_wait(&self) -> Option<(ExecutionId, &Sealed)> {
        let mut received = self.waits.as_ref()?.received.iter();
        received.find_map(|(step, event)| Some((self.open_step(usize::from(*step))?, event)))
    }

    /// When a step that begins `now` ends, if it waits for a time.
    pub(super) fn end_of_wait(&self, step: usize, now: Timestamp) -> Option<Timestamp> {
        match self.plan.steps[step].step.wait()? {
            Wait::Duration(span) => Some(now.plus(*span)),
            Wait::TimeOfDay(_) => self.waits.as_ref()?.times.get(&position(step)).copied(),
            Wait::Event { .. } | Wait::Task { .. } | Wait::Previous { .. } => None,
        }
    }

    pub(crate) fn has_ended(&self, step: usize) -> bool {
        self.steps.get(step).is_some_and(|state| state.status.is_some())
    }

    /// The first open execution of a step.
    pub(crate) fn open_step(&self, step: usize) -> Option<ExecutionId> {
        self.steps.get(step)?.open.first().copied()
    }
}

impl Workflows {
    /// The steps that lack an event with this name, after one of them.
    pub(crate) fn listeners(
        &self,
        tenant: TenantId,
        name: &Arc<str>,
        after: Option<StepKey>,
    ) -> impl Iterator<Item = StepKey> {
        let key = |step| (tenant, name.clone(), step);
        let from =
            after.map_or_else(|| Bound::Included(key((ExecutionId(0), 0))), |it| Bound::Excluded(key(it)));
        let to = Bound::Included(key((ExecutionId(u128::MAX), u16::MAX)));
        self.waits.listeners.range((from, to)).map(|(.., step)| *step)
    }

    pub(crate) fn listens_to(&self, tenant: TenantId, name: &Arc<str>) -> bool {
        self.listeners(tenant, name, None).next().is_some()
    }

    /// The open steps that wait for a task, from a date on.
    fn waiting_from(
        &self,
        tenant: TenantId,
        task: TaskId,
        date: Day,
    ) -> impl Iterator<Item = (Day, ExecutionId)> {
        let first = (tenant, AwaitedDate { task, date, need: DateNeed::Success }, ExecutionId(0));
        let all = self.waits.waiting.range(first..);
        all.take_while(move |(owner, awaited, _)| (*owner, awaited.task) == (tenant, task))
            .map(|(_, awaited, step)| (awaited.date, *step))
    }

    /// The open steps that wait for a date with this need.
    pub(crate) fn steps_awaiting(
        &self,
        tenant: TenantId,
        awaited: AwaitedDate,
    ) -> impl Iterator<Item = ExecutionId> {
        let range = (tenant, awaited, ExecutionId(0))..=(tenant, awaited, ExecutionId(u128::MAX));
        self.waits.waiting.range(range).map(|(.., step)| *step)
    }

    pub(super) fn waiting_for(
        &self,
        tenant: TenantId,
        task: TaskId,
        date: Day,
    ) -> impl Iterator<Item = ExecutionId> {
        self.waiting_from(tenant, task, date).take_while(move |(own, _)| *own == date).map(|(_, step)| step)
    }

    /// The first step that a success for a date lets pass.
    pub(crate) fn first_waiting_for(&self, tenant: TenantId, task: TaskId, date: Day) -> Option<ExecutionId> {
        self.steps_awaiting(tenant, AwaitedDate { task, date, need: DateNeed::Success }).next()
    }

    pub(crate) fn awaits_task(&self, tenant: TenantId, task: TaskId) -> bool {
        !self.waits.waiting.is_empty() && self.waiting_from(tenant, task, Day(i32::MIN)).next().is_some()
    }

    /// Each task and date for which steps wait, without visiting those steps.
    pub(crate) fn awaited_dates(&self) -> impl Iterator<Item = (TenantId, AwaitedDate)> {
        let after = |&(tenant, awaited, _): &(TenantId, AwaitedDate, ExecutionId)| {
            let last = (tenant, awaited, ExecutionId(u128::MAX));
            self.waits.waiting.range((Bound::Excluded(last), Bound::Unbounded)).next().copied()
        };
        let firsts = std::iter::successors(self.waits.waiting.first().copied(), after);
        firsts.map(|(tenant, awaited, _)| (tenant, awaited))
    }

    pub(crate) fn set_date(
        &mut self,
        run: ExecutionId,
        date: Day,
        times: &[(u16, Timestamp)],
        awaited: &[(u16, AwaitedDate)],
    ) {
        self.change(run, |run| {
            let Some(waits) = &mut run.waits else { return };
            waits.date = Some(date);
            waits.times = times.iter().copied().collect_tree();
            waits.awaited = awaited.iter().copied().collect_tree();
        });
    }

    pub(crate) fn receive(&mut self, run: ExecutionId, step: u16, event: Sealed) {
        self.change(run, |run| drop(run.waits.as_mut().map(|waits| waits.received.insert(step, event))));
    }
}

impl ClusterState {
    /// The task and the date that an open step waits for.
    pub(crate) fn awaited_outcome(&self, step: &Execution) -> Option<(TaskId, Day)> {
        self.awaited_date(step).map(|awaited| (awaited.task, awaited.date))
    }

    fn awaited_date(&self, open: &Execution) -> Option<AwaitedDate> {
        let Occurrence::Step { run, step, .. } = open.occurrence else { return None };
        self.workflow_run(run)?.awaited_date(step.into())
    }

    /// The name of a task, or its ID if it is gone, for a text that is stored. [`crate::tasks::name`] must know that text, so
    /// that it can hide the name from a reader.
    pub(crate) fn name_of(&self, tenant: TenantId, task: TaskId) -> String {
        let header = self.task(tenant, task).and_then(|task| task.definition.header().ok());
        header.map_or_else(|| task.to_string(), |header| header.name.to_owned())
    }

    /// What an open `wait` step waits for, as the object of "waiting". The text is stored in events.
    #[must_use]
    pub fn awaited_by(&self, step: &Execution, name_of: &dyn Fn(TaskId) -> String) -> Option<String> {
        let (.., planned) = self.step_of(step)?;
        let until = step.queued_at.plus(step.options().delay.unwrap_or_default());
        Some(match planned.step.wait()? {
            Wait::Duration(span) => format!("for {span}, until {until}"),
            Wait::TimeOfDay(second) => format!("until {} ({until})", Deadline::TimeOfDay(*second)),
            Wait::Task { .. } | Wait::Previous { .. } => {
                let AwaitedDate { task, date, need } = self.awaited_date(step)?;
                let name = name_of(task);
                match need {
                    DateNeed::Success => format!("for `{name}` to succeed for {date}"),
                    DateNeed::AllDue | DateNeed::NoneDue => format!("for all runs of `{name}` for {date}"),
                }
            }
            Wait::Event { event, .. } => match &event.expression {
                Some(expression) => format!("for an event `{}` with {}", event.name, expression.one_line()),
                None if event.filter.is_empty() => format!("for an event `{}`", event.name),
                None => format!("for an event `{}` that matches its filter", event.name),
            },
        })
    }

    /// Whether a wait must not time out yet, because an event that came in time may still end it.
    pub(crate) fn has_event_under_way(&self, open: &Execution) -> bool {
        let Occurrence::Step { step, .. } = open.occurrence else { return false };
        let Some((_, run, planned)) = self.step_of(open) else { return false };
        if planned.step.awaited_event().is_none() || !self.supports(Capability::QueuedWaits) {
            return false;
        }

        let undispatched = self.publications.first_in_line(open.tenant).map(|event| event.at);
        let oldest = self.by_date.oldest_offer(open.tenant).or(undispatched);
        run.waits.as_ref().is_some_and(|waits| waits.received.contains_key(&step))
            || oldest.is_some_and(|at| open.waits().any(|(until, _)| at <= until))
    }

    /// Turns the event of an expired timer into the end of a `wait` or a `poll`.
    pub(crate) fn as_end_of_wait(&self, open: &Execution, event: Event, now: Timestamp) -> Event {
        let Some((_, _, planned)) = self.step_of(open) else { return event };
        let error = match (&event, planned.step.wait(), planned.step.poll()) {
            (Event::TaskRequeued { .. }, Some(_), _) => return passed(open, None, now),
            (Event::TaskTimedOut { .. }, Some(wait), _) => {
                let awaited =
                    self.awaited_by(open, &|task| self.name_of(open.tenant, task)).unwrap_or_default();
                format!("gave up after {} of waiting {awaited}", wait.within().unwrap_or_default())
            }
            (Event::TaskTimedOut { cause: GiveUpCause::ExecutionTimeout, .. }, _, Some(poll)) => {
                format!("gave up after {} of polling (tries: {})", poll.within, open.attempts)
            }
            _ => return event,
        };

        let mut ended = ended_without_worker(open.fired_at, now, Some((FailureClass::TimedOut, error)));
        if let Event::TaskTimedOut { ended: Some(last), .. } = event {
            ended =
                crate::messages::event::AttemptEnded { failure: ended.failure, error: ended.error, ..last };
        }
        Event::TaskFailed {
            task: open.task,
            execution: open.id,
            ended,
            result: None,
            cause: GiveUpCause::ExecutionTimeout,
        }
    }
}

fn passed(step: &Execution, result: Option<Sealed>, now: Timestamp) -> Event {
    let ended = ended_without_worker(step.fired_at, now, None);
    Event::TaskCompleted { task: step.task, execution: step.id, ended, result }
}

impl ApplyContext<'_> {
    /// Lets an open step pass. Returns whether it was open.
    pub(crate) fn end_wait(&mut self, step: ExecutionId, result: Option<Sealed>) -> bool {
        let Some(open) = self.replica.executions.get(&step) else { return false };
        self.record(open.tenant, passed(open, result, self.at));
        true
    }

    /// Lets a step that has just opened pass, if its time or its task's success has come already.
    pub(super) fn end_wait_if_over(&mut self, step: ExecutionId) {
        let Some(open) = self.replica.executions.get(&step).asserted("the step was just opened") else {
            return;
        };
        let awaited = self.replica.awaited_date(open).filter(|awaited| awaited.need == DateNeed::Success);
        let outcome = awaited.and_then(|it| self.replica.consumed_outcome(open.tenant, it.task, it.date));
        if outcome.is_some() || open.options().delay.is_some_and(|delay| delay.0 == 0) {
            self.end_wait(step, outcome.and_then(|outcome| outcome.result.clone()));
        }
    }

    /// The task of a listening step, if the event in `values` is for it. `sequence` is that of the event's record.
    pub(crate) fn receiver(
        &self,
        (id, step): StepKey,
        sequence: u64,
        values: &mut Json,
        event_bytes: usize,
    ) -> Option<TaskId> {
        self.charge(VISIT_COST);
        let (whole, run) = self.replica.executions.get(&id).zip(self.replica.workflows.any_run(id))?;
        let event = run.plan.steps.get(usize::from(step))?.step.awaited_event()?;
        if run.waits.as_ref()?.began >= sequence {
            return None;
        }

        self.charge(
            event.filter.iter().map(|(pointer, value)| JSON_BYTE_COST * (pointer.len() + value.len())).sum(),
        );
        let expected = event.filter.iter().map(|(pointer, value)| (&**pointer, &**value));
        if !has_values(values.at("/event/payload")?, expected) {
            return None;
        }
        let Some(expression) = event.expression.as_ref().filter(|_| !Bug::UnfilteredWait.is_planted()) else {
            return Some(whole.task);
        };

        // Watermarks are read at the start. A comparison with the default could let a wrong event through.
        if run.round == 0 && whole.options().awaits_watermarks && run.reads_watermark(expression) {
            self.charge(JSON_BYTE_COST * expression.cost(0));
            return None;
        }

        let parameters = whole.parameters().unwrap_or("{}");
        let date = run.date().map(|date| ("business_date".to_owned(), Json::Text(date.to_string())));
        if let Json::Object(fields) = values {
            fields.insert("parameters".into(), Json::parse(parameters).unwrap_or_else(Json::null));
            fields.insert("run".into(), Json::Object(date.into_iter().collect_tree()));
        }
        let compared = Expression::compared_bytes(&[expression], values);
        self.charge(
            JSON_BYTE_COST * (parameters.len() + expression.cost(0)) + compared.unwrap_or(event_bytes),
        );
        (compared.is_some() && expression.evaluate(values) == Ok(true)).then_some(whole.task)
    }
}
