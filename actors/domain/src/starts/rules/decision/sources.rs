//! Turns occurrences, events, steps of chains, instants of backfills, calls and retries into starts.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, ExecutionId};
use escapement_base::json::Json;
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use super::{Decision, Start};
use crate::dependencies::rules::by_date::PendingRerun;
use crate::dependencies::rules::chains::ended_without_worker;
use crate::encoding::capability::Capability;
use crate::executions::failure::FailureClass;
use crate::executions::inputs::ExecutionInputs;
use crate::executions::state::{Execution, Occurrence, Stage};
use crate::messages::command::Reopening;
use crate::messages::event::{Event, GiveUpCause, SkipReason};
use crate::starts::rules::backfills::Backfill;
use crate::starts::rules::backlog::LISTED_JOBS_MAX;
use crate::starts::{StartEvent, StartSource};
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::tasks::decide::{self as task_rules, OpenExecutions};
use crate::tasks::definition::Overlap;
use crate::tasks::plan::was_missed;
use crate::tasks::state::{Phase, Task};

impl ApplyContext<'_> {
    /// Decides an occurrence. `fire` says whether it is due, and `next_after_skip` is the instant that follows it.
    pub(crate) fn decide_scheduled(
        &self,
        task: &Task,
        next_after_skip: Option<Timestamp>,
        fire: impl FnOnce(&Task, &OpenExecutions) -> Vec<Event>,
    ) -> Vec<Event> {
        if !self.replica.has_start_rules() {
            return self.old_decide_scheduled(task, next_after_skip, fire);
        }

        let events = fire(task, &OpenExecutions::new());
        let [Event::TaskScheduled { execution, occurrence, scheduled_at, next: next_after_run, .. }] =
            events[..]
        else {
            return events;
        };
        let source = StartSource::Schedule;
        let mut start = Start {
            source,
            occurrence,
            execution,
            scheduled_at,
            binding: None,
            next_after_run,
            next_after_skip,
        };

        // After an outage, an execution can be open only because its end is not recorded yet. It has not done this one's work.
        if matches!(task.rules.overlap, Overlap::Skip | Overlap::QueueOne)
            && self.replica.supports(Capability::CatchUpTurns)
            && was_missed(task, occurrence, scheduled_at, self.at)
        {
            start.binding_mut().options.change(|options| options.is_catch_up = true);
        }
        self.decide_start(task, start).into_events()
    }

    /// Decides what an event that was published `at` does to a listener.
    pub(crate) fn decide_event(
        &self,
        task: &Task,
        event: CommandId,
        name: &str,
        at: Timestamp,
        payload: &Json,
    ) -> Vec<Event> {
        if !self.replica.has_start_rules() {
            return self.old_decide_event(task, event, at, payload);
        }

        let Some((matched, error)) = self.match_filters(task, name, at, payload) else { return Vec::new() };
        let mut start = Start::new(StartSource::Event, task, Occurrence::Event(event), at);
        if let Some(definition) = task.definition_for_values() {
            self.charge(task.definition.size());
            if let Some(values) = definition.values_of_event(matched) {
                start.binding_mut().parameters = Some(values);
            }
        }
        if task_rules::is_last_run(task) {
            start.next_after_run = None;
        }

        // An execution that fails at once takes no turn, so `overlap` neither skips it nor lets it replace another.
        match error {
            Some(error) if self.replica.obstacle(task, StartSource::Event, 1, false).is_none() => {
                let failed = Event::TaskFailed {
                    task: task.id,
                    execution: start.execution,
                    ended: ended_without_worker(self.at, self.at, Some((FailureClass::Inputs, error))),
                    result: None,
                    cause: GiveUpCause::FilterFailed { since: Since },
                };
                vec![start.scheduled(task, false), failed]
            }
            _ => self.decide_start(task, start).into_events(),
        }
    }

    /// The position of the filter through which an event reaches a listener, and its error if it has no value.
    fn match_filters(
        &self,
        task: &Task,
        name: &str,
        at: Timestamp,
        payload: &Json,
    ) -> Option<(usize, Option<String>)> {
        let is_recorded = self.replica.supports(Capability::RecordedEvents);
        let is_listening = match task.phase() {
            Phase::Active => true,
            Phase::Paused => {
                self.replica.is_held(task) || is_recorded && !Bug::UnrecordedPausedEvent.is_planted()
            }
            Phase::Finished => false,
        };
        let listens = task.rules.listens.as_ref()?;

        if !is_recorded {
            let is_bounded = self.replica.supports(Capability::BoundedDecisions);
            if is_bounded && !listens.can_compare(name, payload) {
                return None;
            }
            let matched = listens.first_match(name, payload, at)?;
            if !is_listening {
                // Formats below 26 have charged for the values, and that decides how far one command gets.
                self.charge(task.definition_for_values().map_or(0, |_| task.definition.size()));
            }
            return is_listening.then_some((matched, None));
        }
        if !is_listening {
            return None;
        }
        match listens.evaluate(name, payload, at) {
            Ok(matched) => Some((matched?, None)),
            Err(_) if Bug::IgnoredFilterError.is_planted() => None,
            Err(error) => Some((error.position, Some(error.message))),
        }
    }

    /// Decides a due step of a chain. `unmet` says why its condition does not hold.
    pub(crate) fn decide_chained(
        &self,
        task: &Task,
        occurrence: Occurrence,
        unmet: Option<SkipReason>,
    ) -> Vec<Event> {
        // A clock correction may have left the run's time in the future.
        let origin = self.replica.chains.origin_of(occurrence);
        let of_date = occurrence
            .date()
            .and_then(|date| self.replica.by_date.scheduled_at((task.tenant, task.id), date));
        let scheduled_at =
            origin.map(|origin| origin.scheduled_at).or(of_date).map_or(self.at, |at| at.min(self.at));

        let start = Start::new(StartSource::Chain, task, occurrence, scheduled_at);
        let is_closed = origin.is_some_and(|origin| origin.counts_for_date() && !origin.role.is_again)
            && self.replica.is_step_closed(task, scheduled_at);
        match unmet {
            _ if is_closed => {
                vec![start.skipped(task, SkipReason::Closed(Since))]
            }
            Some(reason) => vec![start.skipped(task, reason)],
            // Its request has passed the rules of a manual start.
            None if self.replica.by_date.is_rerun((task.tenant, task.id), occurrence) => {
                self.place(task, start).into_events()
            }
            None => self.decide_start(task, start).into_events(),
        }
    }

    /// Decides an instant of a backfill or a catch-up. Returns no events if it is deferred.
    pub(crate) fn decide_backfilled(
        &self,
        task: &Task,
        source: StartSource,
        backfill: CommandId,
        instant: Timestamp,
    ) -> Vec<Event> {
        if !self.replica.has_start_rules() {
            return vec![task.old_backfill_start(backfill, instant)];
        }

        let mut start = Start::new(source, task, Occurrence::Backfill { backfill, instant }, instant);
        let running = self.replica.backfills.get(&backfill);
        if let Some(values) = running.and_then(Backfill::next_values) {
            start.binding_mut().parameters = Some(values);
        }
        running.map(Backfill::next_role).unwrap_or_default().store(&mut start.binding);
        if source == StartSource::CatchUp {
            start.binding_mut().options.change(|options| options.is_catch_up = true);
        }
        // A higher concurrency asks for overlap. A watermark or a rollout cannot have that.
        let is_serial =
            self.replica.supports(Capability::BackfillTurns) && running.is_some_and(|it| it.concurrency == 1);
        if is_serial
            || task.definition.may_use(Capability::Scripts)
                && task.definition.open_definition().is_ok_and(|it| it.is_exclusive())
        {
            start.binding_mut().options.change(|options| options.is_exclusive = true);
        }
        self.decide_start(task, start).into_events()
    }

    /// Decides the start of a task in a rerun. The request has passed the rules of a manual start.
    pub(crate) fn decide_rerun(&self, task: &Task, rerun: &PendingRerun) -> Vec<Event> {
        let instant = rerun.scheduled_at.min(self.at);
        let occurrence = Occurrence::Backfill { backfill: rerun.command, instant };
        let mut start = Start::new(StartSource::CatchUp, task, occurrence, instant);
        rerun.role.store(&mut start.binding);

        let binding = start.binding_mut();
        binding.parameters = rerun.parameters.clone().filter(|_| !Bug::ForgottenValues.is_planted());
        binding.requesters.insert(rerun.by.clone());
        binding.options.change(|options| {
            options.is_catch_up = true;
            options.hosts.clone_from(&rerun.hosts);
        });
        self.place(task, start).into_events()
    }

    /// The scheduled time of the executions that a run calls.
    pub(crate) fn time_of_call(&self, whole: &Execution) -> Timestamp {
        if self.replica.has_start_rules() { whole.scheduled_at.min(self.at) } else { self.at }
    }

    /// Why a run may not call a task. The text is stored in events.
    pub(crate) fn check_call(&self, whole: &Execution, task: &Task) -> Result<(), String> {
        if !self.replica.has_start_rules() {
            return self.old_check_call(task);
        }

        let runs = self.replica.callers_from(whole.caller()).chain([whole]);
        if runs
            .filter_map(|run| self.replica.task(run.tenant, run.task))
            .any(|it| self.replica.has_disabled_owner(it))
        {
            return Err("the owner of the calling task is disabled".into());
        }
        match self.replica.obstacle(task, StartSource::Call, 1, false) {
            Some((_, obstacle)) => Err(format!("the called task cannot start: {}", obstacle.explanation())),
            None => Ok(()),
        }
    }

    /// Decides the call of a step, which [`check_call`](Self::check_call) has accepted.
    pub(crate) fn decide_call(
        &self,
        whole: &Execution,
        step: ExecutionId,
        task: &Task,
        mut binding: ExecutionInputs,
    ) -> Decision {
        if !self.replica.has_start_rules() {
            return Decision::Open(vec![self.old_decide_call(whole, step, task, binding)]);
        }

        binding.requesters.extend(self.replica.author_as_requester(whole, task));
        binding.options.change(|options| options.headers.clone_from(&whole.options().headers));
        let start = Start::new(
            StartSource::Call,
            task,
            Occurrence::Called { step, since: Since },
            self.time_of_call(whole),
        );
        self.place(task, Start { binding: Some(Arc::new(binding)), ..start })
    }

    /// Gives a call that has just opened the override of its run, and its turn if it may overtake.
    pub(crate) fn admit_call(&mut self, whole: &Execution, called: ExecutionId) {
        self.record_override(called, whole.options().override_reason.clone());
        self.offer_turn(called);
    }

    /// The binding of an execution that is reopened. Its delay and its place in the backlog were for its first start.
    pub(crate) fn reopened_binding(
        &self,
        task: &Task,
        reopening: &Reopening,
    ) -> Option<Arc<ExecutionInputs>> {
        let mut binding = reopening.binding.clone();
        let is_requested = matches!(
            reopening.occurrence,
            Occurrence::Manual(_)
                | Occurrence::Event(_)
                | Occurrence::Called { .. }
                | Occurrence::After { .. }
                | Occurrence::Joined { .. }
        );
        if !self.replica.has_start_rules() {
            return binding;
        }

        let is_backlog = is_requested && task.takes_jobs() && task.activity.open.len() >= LISTED_JOBS_MAX;
        // The concurrency of a backfill does not apply to its retries.
        let is_exclusive = self.replica.supports(Capability::BackfillTurns)
            && matches!(reopening.occurrence, Occurrence::Backfill { .. });
        if is_backlog || is_exclusive || binding.is_some() {
            let binding = Arc::make_mut(binding.get_or_insert_default());
            if is_requested {
                binding.is_backlog = is_backlog;
            }
            binding.options.change(|options| {
                options.delay = None;
                options.override_reason = None;
                options.is_exclusive |= is_exclusive;
            });
        }
        binding
    }

    /// Holds an execution that was just reopened if it must wait for its turn or for its key.
    pub(crate) fn admit_reopened(&mut self, id: ExecutionId) {
        let Some(open) = self.replica.executions.get(&id).filter(|_| self.replica.has_start_rules()) else {
            return;
        };
        let Some(task) =
            self.replica.task(open.tenant, open.task).asserted("only an existing task is retried")
        else {
            return;
        };

        let is_ahead = |other: &Execution| other.id != id && other.stage != Stage::Held;
        let follows_key =
            open.options().key.as_ref().is_some_and(|key| self.replica.with_key(task, key).any(is_ahead));
        let waited_at_first = self.replica.supports(Capability::RetryRules)
            && open.takes_turns()
            && !matches!(open.occurrence, Occurrence::Timer { .. })
            && !self.takes_turns_by_host(open)
            && !Bug::OverlappingRetry.is_planted();
        let follows_turn = match task.rules.overlap {
            Overlap::Allow => {
                self.replica.is_serial_load(open) && self.rivals(task).any(|it| it.is_load() && is_ahead(it))
            }
            _ => {
                (waited_at_first || open.caller().is_some() || open.options().is_exclusive)
                    && self.rivals(task).any(is_ahead)
            }
        };
        if follows_key || follows_turn {
            self.record(open.tenant, StartEvent::Yielded { task: open.task, execution: id }.into());
        }
        self.record_override(id, self.override_reason.clone());
    }
}
