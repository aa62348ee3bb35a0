//! Applies records to the dependencies by date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::collecting::CollectTree as _;
use escapement_base::day::Day;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};

use super::{Offer, PendingRerun, Question, TaskDay, TaskKey};
use crate::dependencies::by_date::{Answer, DateEvent, is_forgotten, unstarted_join};
use crate::dependencies::rules::chains::StepOutcome;
use crate::encoding::capability::Capability;
use crate::executions::state::{Execution, Occurrence, Status};
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::monitoring::rules::deadlines::moving_average;
use crate::starts::rules::publications::Publication;
use crate::state::ClusterState;
use crate::state::assertions::Asserted as _;
use crate::tasks::sealed::Sealed;
use crate::workflows::Wait;

impl ClusterState {
    /// Follows the records of tasks and executions. It runs first, while an execution that ends is still open.
    pub(crate) fn follow_dates(&mut self, record: &Record) {
        let tenant = record.header.tenant;
        let sequence = record.header.sequence;
        if let Event::TaskCompleted { task, execution, .. } = record.event
            && self.chains.graph().chained(tenant, task).is_some()
            && let Some(open) = self.executions.get(&execution).filter(|open| open.makes_up())
            && self.supports(Capability::RunRoles)
        {
            self.close_step((tenant, task), open.scheduled_at, record.header.at);
        }

        match &record.event {
            Event::TaskCreated { task, definition, .. } | Event::TaskUpdated { task, definition, .. } => {
                self.link_by_date((tenant, *task), Some(definition));
            }
            Event::TaskCompleted { task, execution, ended, result }
                if self.has_usual_durations((tenant, *task)) || self.is_awaited_by_date((tenant, *task)) =>
            {
                let Some(open) = self.executions.get(execution).cloned() else { return };
                self.note_duration(&open, ended.finished_at.since(ended.started_at));
                self.note_success(&open, result.as_ref(), sequence);
            }
            // Most clusters have no dependency by date.
            _ if self.by_date.tasks.is_empty() => {}
            Event::TaskScheduled { task, occurrence, .. } | Event::TaskSkipped { task, occurrence, .. } => {
                let is_skip = matches!(record.event, Event::TaskSkipped { .. });
                self.note_start((tenant, *task), *occurrence, is_skip, sequence);
            }
            Event::TaskMissed { task, last, .. } => self.note_fire((tenant, *task), *last, sequence),
            _ => {}
        }
    }

    /// Queues an event to be matched against waits, if a step lacks one with its name.
    pub(crate) fn offer_to_waits(&mut self, event: &Publication, sequence: u64) {
        if self.workflows.listens_to(event.tenant, &event.name) {
            let offer =
                Offer { name: event.name.clone(), payload: event.payload.clone(), at: event.at, after: None };
            self.by_date.offers.insert((event.tenant, sequence), offer);
        }
    }

    /// Replaces or removes the tasks that a task joins by date or waits for.
    fn link_by_date(&mut self, key: TaskKey, definition: Option<&Sealed>) {
        let definition = definition.filter(|it| it.may_use(Capability::DateDependencies));
        let definition = definition.and_then(|it| it.open_definition().ok());
        let is_join = definition.as_ref().is_some_and(|it| it.joins_by_date());
        let mut awaited = BTreeSet::from_iter(definition.iter().flat_map(|it| it.tasks_by_date()));
        if definition.as_ref().is_some_and(|it| it.waits_for_itself()) {
            awaited.insert(key.1);
        }
        if awaited.is_empty() && !self.by_date.tasks.contains_key(&key) {
            return;
        }

        let (tenant, task) = key;
        let own = self.by_date.task_mut(key);
        let former = std::mem::replace(&mut own.awaited, awaited.clone());
        if std::mem::replace(&mut own.is_join, is_join) && !is_join {
            own.days.change_all(|day| day.join = None);
        }

        for added in awaited.difference(&former).map(|id| (tenant, *id)) {
            let has_run = self.task(tenant, added.1).is_some_and(|it| it.activity.last_execution.is_some());
            let dependents = &mut self.by_date.task_mut(added).dependents;
            dependents.insert(task);
            if dependents.len() == 1 && has_run {
                self.by_date.unrecalled.insert(added, ());
            }
        }
        for removed in former.difference(&awaited).map(|id| (tenant, *id)) {
            self.by_date.task_mut(removed).dependents.remove(&task);
            self.drop_if_unused(removed);
        }
        self.drop_if_unused(key);
    }

    /// Lets a join that was changed run for the date that it was waiting for, if it lacks nothing any more.
    pub(crate) fn review_join(&mut self, record: &Record) {
        let Event::TaskUpdated { task, .. } = record.event else { return };
        let key = (record.header.tenant, task);
        if let Some(date) = self.by_date.open_date(key) {
            self.advance(record, key, date);
        }
    }

    fn drop_if_unused(&mut self, key: TaskKey) {
        let is_unused = self.by_date.tasks.get(&key).is_some_and(|task| {
            task.awaited.is_empty()
                && !self.is_awaited_by_date(key)
                && task.closed.is_empty()
                && task.days.values().all(|day| day.rerun.is_none() && !day.is_withdrawn)
        });
        if is_unused {
            self.by_date.tasks.remove(&key);
            self.by_date.unrecalled.remove(&key);
        }
    }

    pub(crate) fn forget_dates_of(&mut self, key: TaskKey) {
        self.link_by_date(key, None);
        self.by_date.tasks.remove(&key);
        self.by_date.usual.remove(&key);
        self.by_date.unrecalled.remove(&key);
        self.by_date.due.retain(|(tenant, (task, _)), ()| (*tenant, *task) != key);
    }

    /// An open run may wait for a task that the current definition no longer names.
    pub(crate) fn is_awaited_by_date(&self, key: TaskKey) -> bool {
        self.by_date.dependents(key).next().is_some() || self.workflows.awaits_task(key.0, key.1)
    }

    fn has_usual_durations(&self, key: TaskKey) -> bool {
        let is_needed = self.by_date.tasks.contains_key(&key)
            || self.chains.graph().is_awaited(key.0, key.1)
            || self.deadlines.has_rule(key);
        is_needed && self.supports(Capability::DateDependencies)
    }

    /// Waits and approvals say nothing about the next run, and neither does a whole run that contains them.
    fn note_duration(&mut self, open: &Execution, took: Span) {
        let key = (open.tenant, open.task);
        let step = self.step_of(open).map(|(_, run, planned)| (run.plan().clone(), planned.name.clone()));
        let is_work = if open.id.is_step() { open.attempts > 0 } else { !open.rules.is_workflow() };
        if !is_work || self.task(open.tenant, open.task).is_none() {
            return;
        }

        let all = self.by_date.usual.entry(key).or_default();
        let name = step.as_ref().map(|(_, name)| name.clone()).unwrap_or_default();
        all.insert(name.clone(), moving_average(all.get(&name).copied(), took));
        if all.len() > step.as_ref().map_or(1, |(plan, _)| plan.steps.len()) {
            all.retain(|other, _| {
                step.as_ref().map_or(other.is_empty(), |(it, _)| it.position(other).is_some())
            });
        }
    }

    fn note_success(&mut self, open: &Execution, result: Option<&Sealed>, sequence: u64) {
        if open.id.is_step() {
            return self.note_consumer(open);
        }
        let key = (open.tenant, open.task);
        let origin = self.origin_of_run(open).filter(|origin| origin.counts_for_date());
        let is_dated = self.by_date.tasks.contains_key(&key) || self.is_awaited_by_date(key);
        let Some(origin) = origin.filter(|_| is_dated && self.task(key.0, key.1).is_some()) else { return };

        let mut requesters = BTreeSet::from_iter(self.indirect_requesters(open.task, open.occurrence));
        requesters.extend(open.requested_by.clone());
        requesters.extend(open.binding.iter().flat_map(|binding| &binding.requesters).cloned());
        requesters.extend(self.chains.run(open.run()).into_iter().flat_map(|run| &run.requesters).cloned());

        let result = result.filter(|_| self.is_awaited_by_date(key)).cloned();
        let outcome = StepOutcome { execution: open.id, status: Status::Succeeded, result };
        let question = Question::Success {
            occurrence: origin.occurrence,
            at: origin.scheduled_at,
            outcome,
            requesters,
            dates: origin.role.dates,
        };
        self.by_date.questions.insert((open.tenant, (sequence, open.task)), question);
    }

    fn note_consumer(&mut self, step: &Execution) {
        let Some((awaited, date)) = self.awaited_outcome(step) else { return };
        let Some((whole, _, planned)) = self.step_of(step).asserted("only a step awaits an outcome") else {
            return;
        };
        // A rerun repeats only the work of its own date.
        if planned.step.wait().is_some_and(Wait::is_for_previous_date) {
            return;
        }
        let consumer = self.callers_from(whole.caller()).last().unwrap_or(whole).task;
        self.by_date.day_mut((step.tenant, awaited), date).consumers.insert(consumer);
    }

    /// Raises the question for the date of a run that has begun.
    pub(crate) fn ask_date_of_run(&mut self, key: TaskKey, run: ExecutionId, sequence: u64) {
        self.by_date.questions.insert((key.0, (sequence, key.1)), Question::Run(run));
    }

    fn note_start(&mut self, key: TaskKey, occurrence: Occurrence, is_skip: bool, sequence: u64) {
        match occurrence {
            Occurrence::Scheduled(at) | Occurrence::Moved(at) => self.note_fire(key, at, sequence),
            Occurrence::Backfill { backfill, .. } => {
                let mut days = self.by_date.tasks.get(&key).into_iter().flat_map(|task| task.days.iter());
                let started =
                    days.find(|(_, day)| day.rerun.as_ref().is_some_and(|it| it.command == backfill));
                let Some(date) = started.map(|(date, _)| *date) else { return };
                self.by_date.day_mut(key, date).rerun = None;
                self.update_due(key, date);
                self.drop_if_unused(key);
            }
            // The date has not run, so a later success of a predecessor starts it.
            _ if is_skip && let Some(date) = occurrence.date() => {
                self.by_date.day_mut(key, date).join.get_or_insert_default().has_run = false;
            }
            _ => {}
        }
    }

    /// A join is expected from the first fire among its ancestors on, and its deadline counts from then.
    fn note_fire(&mut self, (tenant, task): TaskKey, at: Timestamp, sequence: u64) {
        for follower in self.chains.graph().followers(tenant, [task]) {
            if self.by_date.is_join((tenant, follower)) {
                self.by_date.questions.insert((tenant, (sequence, follower)), Question::Fire { task, at });
            }
        }
    }

    pub(crate) fn evolve_dates(&mut self, record: &Record, event: &DateEvent) {
        let header = &record.header;
        let tenant = header.tenant;
        match event {
            DateEvent::Planned { task, sequence, answer } => {
                let question = self.by_date.questions.remove(&(tenant, (*sequence, *task)));
                question.into_iter().for_each(|it| self.evolve_answer(record, (tenant, *task), it, answer));
            }
            DateEvent::AtRisk(risk) => self.deadlines.note_warning((tenant, risk.task), risk),
            DateEvent::Recalled { task, successes } => {
                self.by_date.unrecalled.remove(&(tenant, *task));
                for (date, outcome) in successes {
                    // The state keeps no result while nothing depends on it, so the same success is stored again.
                    let is_wanted = |day: &TaskDay| {
                        !day.is_withdrawn
                            && day.outcome.as_ref().is_none_or(|it| it.execution == outcome.execution)
                    };
                    if self.by_date.day((tenant, *task), *date).is_none_or(is_wanted) {
                        self.put_outcome(record, (tenant, *task), *date, outcome.clone(), None);
                    }
                }
            }
            DateEvent::Continued { task, date, at } => {
                if self.supports(Capability::RunRoles) {
                    self.by_date.day_mut((tenant, *task), *date).continued.insert(*at);
                }
                if self.outcome_for_date(tenant, *task, *date).is_some() {
                    return;
                }
                let execution = Occurrence::Scheduled(*at).execution_id(*task, *at);
                let outcome = StepOutcome { execution, status: Status::Skipped, result: None };
                self.put_outcome(
                    record,
                    (tenant, *task),
                    *date,
                    outcome,
                    Some(&[header.actor.clone()].into()),
                );
            }
            DateEvent::RerunStarted { command, rerun, entries } => {
                let withdraws = rerun.withdraws(entries);
                for (start, entry) in rerun.starts.iter().zip(entries) {
                    let day = self.by_date.day_mut((tenant, start.task), rerun.date);
                    day.outcome.take_if(|_| withdraws);
                    day.is_withdrawn |= withdraws;
                    day.rerun = (!entry.is_chained).then(|| {
                        Box::new(PendingRerun {
                            needs: entry.needs.clone(),
                            command: *command,
                            by: header.actor.clone(),
                            scheduled_at: start.scheduled_at,
                            parameters: start.parameters.clone(),
                            hosts: start.hosts.clone(),
                            role: start.role,
                        })
                    });
                }
                for start in &rerun.starts {
                    self.advance(record, (tenant, start.task), rerun.date);
                    self.drop_if_unused((tenant, start.task));
                }
            }
            DateEvent::GivenUp { task, date, at, .. } => self.give_up((tenant, *task), *date, *at, header.at),
            DateEvent::Received { sequence, wait: (run, step), .. } => {
                let Some(offer) = self.by_date.offers.get(&(tenant, *sequence)) else { return };
                self.workflows.receive(*run, *step, offer.document());
            }
            DateEvent::Offered { sequence, after: None } => {
                drop(self.by_date.offers.remove(&(tenant, *sequence)))
            }
            DateEvent::Offered { sequence, after } => {
                let offer = self.by_date.offers.get_mut(&(tenant, *sequence));
                offer.into_iter().for_each(|offer| offer.after = *after);
            }
        }
    }

    fn close_step(&mut self, key: TaskKey, at: Timestamp, now: Timestamp) {
        let closed = &mut self.by_date.task_mut(key).closed;
        while closed.first().is_some_and(|oldest| is_forgotten(Day::in_utc(*oldest), now)) {
            closed.pop_first();
        }
        closed.insert(at);
    }

    fn give_up(&mut self, key: TaskKey, date: Day, at: Timestamp, now: Timestamp) {
        if self.by_date.is_join(key) {
            self.by_date.day_mut(key, date).join.get_or_insert_default().has_run = true;
        } else if self.chains.graph().chained(key.0, key.1).is_some() {
            self.close_step(key, at, now);
        }

        if let Some(day) = self.by_date.task_mut(key).days.get_mut(&date) {
            day.rerun = None;
        }
        self.update_due(key, date);
        self.drop_if_unused(key);
    }

    fn evolve_answer(&mut self, record: &Record, key: TaskKey, question: Question, answer: &Answer) {
        let exists = self.task(key.0, key.1).is_some();
        match (question, answer) {
            (Question::Success { outcome, requesters, dates, .. }, Answer::Success(date)) if exists => {
                self.by_date.day_mut(key, *date).moved_from =
                    dates.map(|it| it.unmoved).filter(|it| it != date);
                self.put_outcome(record, key, *date, outcome, Some(&requesters));
                self.drop_if_unused(key);
            }
            (Question::Fire { .. }, &Answer::Due { date, scheduled_at, deadline })
                if self.by_date.is_join(key) =>
            {
                self.forget_old_dates(key, record.header.at);
                let join = self.by_date.day_mut(key, date).join.get_or_insert_default();
                if join.expected_at.is_none() && join.rounds == 0 && !join.has_run {
                    join.expected_at = Some(scheduled_at);
                    deadline.into_iter().for_each(|due| self.deadlines.expect(key, scheduled_at, due));
                }
            }
            (Question::Run(run), Answer::Run { date, times, awaited }) => {
                self.workflows.set_date(run, *date, times, awaited);
            }
            _ => {}
        }
    }

    fn forget_old_dates(&mut self, key: TaskKey, now: Timestamp) {
        let is_due = |date: &Day| self.by_date.due.contains_key(&(key.0, (key.1, *date)));
        let days = self.by_date.tasks.get(&key).into_iter().flat_map(|task| task.days.iter());
        let old = days.take_while(|(date, _)| is_forgotten(**date, now));
        let old =
            Vec::from_iter(old.filter(|(date, day)| day.rerun.is_none() && !is_due(date)).map(|it| *it.0));
        old.iter().for_each(|date| drop(self.by_date.task_mut(key).days.remove(date)));
    }

    /// Stores an outcome, and passes it on. One from the history has no `requesters`, and opens no date of a join.
    fn put_outcome(
        &mut self,
        record: &Record,
        key: TaskKey,
        date: Day,
        outcome: StepOutcome,
        requesters: Option<&BTreeSet<Arc<str>>>,
    ) {
        let (tenant, task) = key;
        if requesters.is_some() {
            self.forget_old_dates(key, record.header.at);
        }
        let is_join = self.by_date.is_join(key);
        let day = self.by_date.day_mut(key, date);
        day.outcome = Some(outcome);
        day.is_withdrawn = false;
        let mut next = day.consumers.clone();
        if is_join {
            // It may be from the history, or an operator may have continued without it.
            let join = day.join.get_or_insert_default();
            join.has_run = true;
            if let Some(expected_at) = join.expected_at {
                self.deadlines.end_watch(key, unstarted_join(task, expected_at));
            }
        }
        self.update_due(key, date);

        next.extend(self.by_date.dependents(key));
        for other in next.into_iter().map(|id| (tenant, id)) {
            let after = self.chains.graph().after(tenant, other.1).filter(|_| self.by_date.is_join(other));
            let is_joined = after.is_some_and(|after| after.tasks.contains(&task));
            if let Some(requesters) =
                requesters.filter(|_| is_joined && !is_forgotten(date, record.header.at))
            {
                self.forget_old_dates(other, record.header.at);
                let join = self.by_date.day_mut(other, date).join.get_or_insert_default();
                if Bug::RepeatedDate.is_planted() {
                    join.has_run = false;
                }
                if !join.has_run {
                    join.requesters.extend(requesters.iter().cloned());
                }
            }
            self.advance(record, other, date);
        }
    }

    /// Makes a task due for a date, if its rerun or its join lacks nothing any more.
    fn advance(&mut self, record: &Record, key: TaskKey, date: Day) {
        if !self.by_date.is_join(key) {
            return self.update_due(key, date);
        }

        let mut is_forced = false;
        if self.ready_rerun(key, date).is_some() {
            let day = self.by_date.day_mut(key, date);
            let join = day.join.get_or_insert_default();
            let Some(rerun) = day.rerun.take().asserted("the rerun is ready") else { return };
            join.has_run = false;
            join.is_rerun = true;
            join.requesters.insert(rerun.by);
            is_forced = is_forgotten(date, record.header.at);
            if is_forced {
                // The rounds of such a date are forgotten, and the execution needs a new ID.
                join.rounds = u16::try_from(record.header.sequence % u64::from(u16::MAX)).unwrap_or(0);
                join.scheduled_at = Some(rerun.scheduled_at);
            }
        }
        self.update_due(key, date);

        let is_open = self
            .by_date
            .day(key, date)
            .is_some_and(|day| day.rerun.is_none() && day.join.as_ref().is_some_and(|join| !join.has_run));
        let Some(after) = self.chains.graph().after(key.0, key.1).filter(|_| is_open) else { return };
        let outcome = |task: &TaskId| Some((*task, self.consumed_outcome(key.0, *task, date)?.clone()));
        let causes: BTreeMap<_, _> = after.tasks.iter().filter_map(outcome).collect_tree();
        if causes.len() < after.tasks.len() && !is_forced {
            return;
        }

        let join = self.by_date.day_mut(key, date).join.get_or_insert_default();
        let occurrence = Occurrence::for_date(date, join.rounds);
        let requesters = std::mem::take(&mut join.requesters);
        join.has_run = true;
        join.rounds = join.rounds.wrapping_add(1);
        join.scheduled_at = join.scheduled_at.or(causes.values().map(|it| it.execution.scheduled_at()).max());
        self.chains.make_due(key, occurrence, causes, requesters);
    }

    pub(crate) fn consumed_outcome(&self, tenant: TenantId, task: TaskId, date: Day) -> Option<&StepOutcome> {
        if Bug::StaleOutcome.is_planted() {
            return self
                .by_date
                .tasks
                .get(&(tenant, task))?
                .days
                .values()
                .rev()
                .find_map(|day| day.outcome.as_ref());
        }
        self.outcome_for_date(tenant, task, date)
    }

    pub(super) fn ready_rerun(&self, key: TaskKey, date: Day) -> Option<&PendingRerun> {
        let rerun = self.by_date.day(key, date)?.rerun.as_deref()?;
        let is_met = |need: &TaskId| self.outcome_for_date(key.0, *need, date).is_some();
        (rerun.needs.iter().all(is_met) || Bug::UnorderedRerun.is_planted()).then_some(rerun)
    }

    /// Must follow each change of a date's outcome, of its rerun, and of the steps that wait for it.
    pub(crate) fn update_due(&mut self, (tenant, task): TaskKey, date: Day) {
        let has_waits = self.outcome_for_date(tenant, task, date).is_some()
            && self.workflows.first_waiting_for(tenant, task, date).is_some();
        if has_waits || self.ready_rerun((tenant, task), date).is_some() {
            self.by_date.due.insert((tenant, (task, date)), ());
        } else {
            self.by_date.due.remove(&(tenant, (task, date)));
        }
    }
}
