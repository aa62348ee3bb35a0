//! Commands on tasks: create, update, delete and fire.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{TaskId, TenantId};
use escapement_base::limits::{
    CREATES_PER_COMMAND_MAX, FIRES_PER_COMMAND_MAX, REPLANS_PER_COMMAND_MAX, TASKS_MAX,
};
use escapement_base::timestamp::Timestamp;

use super::names::NameCheck;
use crate::encoding::capability::Capability;
use crate::executions::decide as execution_rules;
use crate::executions::state::CancelCause;
use crate::hosts::AgentEvent;
use crate::hosts::loan::{LoanEvent, LoanFact};
use crate::messages::command::{Cover, Due, NewTask, OccurrenceOverride, Replanned};
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::starts::FireKind;
use crate::state::apply::{ApplyContext, check_limit};
use crate::state::assertions::Asserted as _;
use crate::state::budget::Work;
use crate::tasks::decide as task_rules;
use crate::tasks::decide::OpenExecutions;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;

impl ApplyContext<'_> {
    pub(crate) fn create(&mut self, tasks: &[NewTask]) -> Result<Accepted, Rejection> {
        check_limit("tasks in one command", tasks.len(), CREATES_PER_COMMAND_MAX)?;
        let tenant = self.tenant;
        let owner = self.owner();
        let names = NameCheck::new(self.replica, tenant, tasks.iter().map(|task| &task.definition));
        let create = |task: &NewTask| {
            task_rules::is_ever_due(task, self.at)?;
            names.check(self.replica, task.task, &task.definition)?;
            self.create_one(tenant, &owner, task)
        };
        let results = tasks.iter().map(create).collect();
        Ok(Accepted::Tasks(results))
    }

    pub(crate) fn create_one(
        &mut self,
        tenant: TenantId,
        owner: &Arc<str>,
        new: &NewTask,
    ) -> Result<TaskId, Rejection> {
        self.check_references(tenant, new.task, &new.rules)?;
        self.check_tasks_quota(tenant, 1)?;
        self.create_validated(tenant, owner, new)
    }

    /// Rejects rules that refer to missing or insufficient resources.
    pub(crate) fn check_references(
        &self,
        tenant: TenantId,
        task: TaskId,
        rules: &SchedulingRules,
    ) -> Result<(), Rejection> {
        self.check_calendars(tenant, rules)?;
        self.check_pools(tenant, rules)?;
        self.check_calls(tenant, task, rules)?;
        self.check_dependencies(tenant, task, rules)
    }

    /// As [`ApplyContext::create_one`], for a task that was already validated. Its resources may have changed since,
    /// as they may for an existing task.
    pub(crate) fn create_validated(
        &mut self,
        tenant: TenantId,
        owner: &Arc<str>,
        new: &NewTask,
    ) -> Result<TaskId, Rejection> {
        if self.replica.task(tenant, new.task).is_some() {
            return Err(Rejection::TaskExists);
        }
        if self.replica.tasks.len() >= TASKS_MAX {
            return Err(Rejection::TooMany { what: "tasks".into(), limit: TASKS_MAX as u64 });
        }
        let event = Event::TaskCreated {
            slot: self.replica.tasks.vacant(),
            task: new.task,
            owner: owner.clone(),
            rules: new.rules.clone(),
            definition: new.definition.clone(),
            created_at: new.created_at,
            next: new.next,
            paused: new.paused,
        };
        self.record(tenant, event);
        Ok(new.task)
    }

    pub(crate) fn own_task(&self, task: TaskId) -> Result<&Task, Rejection> {
        self.replica.task(self.tenant, task).ok_or(Rejection::NoSuchTask)
    }

    pub(crate) fn delete(
        &mut self,
        task: TaskId,
        expected_version: Option<u32>,
    ) -> Result<Accepted, Rejection> {
        let current = self.own_task(task)?;
        same_version(current, expected_version)?;
        self.check_no_dependents(task)?;
        task_rules::nothing_overdue(current, self.at)?;
        let (slot, tenant) = (current.slot, self.tenant);
        self.as_scheduler(|step| step.write_off_loan((tenant, task)));
        let current = self.own_task(task)?;
        let open = self.replica.open_before_backlog(current).filter_map(|id| self.replica.executions.get(id));
        let stops: Vec<Event> =
            open.filter_map(|open| execution_rules::stop(open, CancelCause::TaskDeleted)).collect();
        for event in stops {
            self.record(self.tenant, event);
        }
        self.record(self.tenant, Event::TaskDeleted { slot, task });
        Ok(Accepted::Done)
    }

    pub(crate) fn change_occurrence(
        &mut self,
        task: TaskId,
        at: Timestamp,
        change: OccurrenceOverride,
    ) -> Result<Accepted, Rejection> {
        let current = self.own_task(task)?;
        let version = current.version;
        let event = task_rules::change_occurrence(current, at, change, self.at)?;
        self.record(self.tenant, event);
        Ok(Accepted::Task { task, version })
    }

    /// Updates a task, unless it gets a name that is taken. Atomic changes check their names together instead.
    pub(crate) fn update_alone(
        &mut self,
        task: TaskId,
        expected_version: Option<u32>,
        rules: &SchedulingRules,
        definition: &Sealed,
        next: Option<Timestamp>,
    ) -> Result<Accepted, Rejection> {
        // The update itself reports a missing task.
        if self.own_task(task).is_ok() {
            NameCheck::new(self.replica, self.tenant, [definition]).check(self.replica, task, definition)?;
        }
        self.update(task, expected_version, rules, definition, next)
    }

    pub(crate) fn update(
        &mut self,
        task: TaskId,
        expected_version: Option<u32>,
        rules: &SchedulingRules,
        definition: &Sealed,
        next: Option<Timestamp>,
    ) -> Result<Accepted, Rejection> {
        if self.is_outdated {
            // Its first instant was computed from the wrong time, so the proposer must retry.
            return Err(Rejection::Overdue { due: self.at });
        }
        let current = self.own_task(task)?;
        same_version(current, expected_version)?;
        self.check_references(self.tenant, task, rules)?;
        self.check_timers_kept(task, rules)?;
        task_rules::nothing_overdue(current, self.at)?;
        task_rules::check_first_instant_unsettled(current, next, self.stamped)?;
        let version = current.version.saturating_add(1);
        // The ledger does not count runs, so it would expect an instant that `max_runs` forbids.
        let is_exhausted = Capability::Verdicts.is_in(self.replica.format())
            && rules.max_runs.is_some_and(|most| current.runs >= most);
        let event = Event::TaskUpdated {
            slot: current.slot,
            task,
            version,
            rules: Box::new(rules.clone()),
            definition: definition.clone(),
            next: next.filter(|next| *next > current.settled && !is_exhausted),
        };
        self.record(self.tenant, event);
        self.release_all((self.tenant, task));
        Ok(Accepted::Task { task, version })
    }

    /// Keeps a task that was just updated from repeating dates.
    pub(crate) fn cover(&mut self, task: TaskId, covers: &[Cover]) {
        for Cover { at, by } in covers.iter().copied() {
            let Some(current) = self.own_task(task).ok().asserted("the task was just updated") else {
                return;
            };
            if by > self.at || current.activity.overrides.contains_key(&at) {
                continue;
            }

            // A loan ends before a moved occurrence, and continues past a skipped one.
            let change = if current.rules.offline.is_some() || current.lent_at(at).is_some() {
                OccurrenceOverride::Skip
            } else {
                OccurrenceOverride::Covered { by, since: Since }
            };
            if let Ok(event) = task_rules::change_occurrence(current, at, change, self.at) {
                self.record(self.tenant, event);
            }
        }
    }

    /// The arguments are those of [`StartRequest::Fire`](crate::starts::StartRequest::Fire).
    pub(crate) fn fire(
        &mut self,
        items: &[Due],
        positions: &[u8],
        kind: FireKind,
    ) -> Result<Accepted, Rejection> {
        check_limit("fires in one command", items.len(), FIRES_PER_COMMAND_MAX)?;
        let mut settled = Settled::default();
        for (index, item) in items.iter().enumerate() {
            let decided = self.affordable_task(item.slot, &settled).map(|task| {
                let revision = self.replica.revision(task);
                let fire = |task: &Task, open: &OpenExecutions| match kind {
                    FireKind::Due => task_rules::fire(task, revision, open, item, self.at),
                    _ if revision != item.revision => Vec::new(),
                    FireKind::Moved => task_rules::fire_moved(task, open, item.due, self.at),
                    FireKind::Missed => task_rules::miss_moved(task, item.due, self.at),
                };
                let next = if kind == FireKind::Due { item.next } else { task.next };
                let mut events = self.decide_occurrence(task, next, fire);

                self.charge_if_bounded(positions.get(index).map_or(0, |_| task.definition.size()));
                // A skipped occurrence has the values too, because it can be retried.
                if let Some(position) = positions.get(index)
                    && let Some(Event::TaskScheduled { binding, .. } | Event::TaskSkipped { binding, .. }) =
                        events.last_mut()
                    && let Some(values) =
                        task.definition_for_values().and_then(|it| it.values_of_trigger(*position))
                {
                    Arc::make_mut(binding.get_or_insert_default()).parameters = Some(values);
                }
                if let Some((dates, event)) = item.dates.zip(events.last_mut()) {
                    self.replica.date_occurrence(task, dates, event);
                }
                (task.tenant, events)
            });
            self.record_occurrence(item.slot, decided, &mut settled);
        }
        Ok(settled.response())
    }

    pub(crate) fn fire_moved(&mut self, items: &[(u32, Timestamp)]) -> Result<Accepted, Rejection> {
        self.settle_moved(items, |task, open, at, now| {
            // Its schedules got values after this was proposed. The wheel proposes it again.
            if task.definition_with_schedule_values().is_some() {
                return Vec::new();
            }
            task_rules::fire_moved(task, open, at, now)
        })
    }

    pub(crate) fn miss_moved(&mut self, items: &[(u32, Timestamp)]) -> Result<Accepted, Rejection> {
        self.settle_moved(items, |task, _, at, now| task_rules::miss_moved(task, at, now))
    }

    fn settle_moved(
        &mut self,
        items: &[(u32, Timestamp)],
        decide: impl Fn(&Task, &OpenExecutions, Timestamp, Timestamp) -> Vec<Event>,
    ) -> Result<Accepted, Rejection> {
        check_limit("fires in one command", items.len(), FIRES_PER_COMMAND_MAX)?;
        let mut settled = Settled::default();
        for (slot, at) in items {
            let decided = self.affordable_task(*slot, &settled).map(|task| {
                let fire = |task: &Task, open: &OpenExecutions| decide(task, open, *at, self.at);
                (task.tenant, self.decide_occurrence(task, task.next, fire))
            });
            self.record_occurrence(*slot, decided, &mut settled);
        }
        Ok(settled.response())
    }

    /// The task in a slot, unless its occurrence must stay due. The wheel proposes that again.
    fn affordable_task(&self, slot: u32, settled: &Settled) -> Option<&Task> {
        // A command settles at least one small task, so that the wheel can tell a full entry from tasks that are stuck.
        let is_first = settled.fired == 0 && settled.passed_over == 0;
        let task = self.replica.tasks.get(slot)?;
        (is_first && !self.replica.meters_starts_of(task) || self.can_afford_start(task)).then_some(task)
    }

    fn record_occurrence(
        &mut self,
        slot: u32,
        decided: Option<(TenantId, Vec<Event>)>,
        settled: &mut Settled,
    ) {
        let Some((tenant, events)) = decided.filter(|(_, events)| !events.is_empty()) else {
            settled.ignored += 1;
            return;
        };
        events.iter().for_each(|event| settled.count(event));
        let budget = self.replica.tasks.get(slot).map(|task| self.replica.start_budget(task));
        self.record_start(
            tenant,
            budget.asserted("only an existing task fires").unwrap_or(Work::SmallStarts),
            events,
        );
        self.pause_if_failing(slot);
    }

    /// Pauses a task that has reached its limit of consecutive failed executions.
    pub(crate) fn pause_if_failing(&mut self, slot: u32) {
        let Some(task) = self.replica.tasks.get(slot).asserted("the caller has found the task") else {
            return;
        };
        let tenant = task.tenant;
        if let Some(event) = task_rules::pause_if_failing(task, self.at) {
            self.record(tenant, event);
        }
    }

    pub(crate) fn replan(&mut self, items: &[Replanned]) -> Result<Accepted, Rejection> {
        check_limit("tasks planned anew in one command", items.len(), REPLANS_PER_COMMAND_MAX)?;
        for item in items {
            let Some(task) = self.replica.tasks.get(item.slot) else { continue };
            let tenant = task.tenant;
            if let Some(event) = task_rules::replan(task, self.replica.revision(task), item, self.at) {
                self.record(tenant, event);
            }
        }
        Ok(Accepted::Done)
    }
}

/// Counts of settled occurrences, for the response.
#[derive(Default)]
struct Settled {
    fired: u32,
    passed_over: u32,
    ignored: u32,
}

impl Settled {
    fn count(&mut self, event: &Event) {
        match event {
            Event::TaskScheduled { .. } => self.fired += 1,
            Event::TaskSkipped { .. } | Event::TaskMoved { .. } => self.passed_over += 1,
            Event::TaskMissed { count, .. }
            | Event::TaskSuppressed { count, .. }
            | Event::Agent(AgentEvent::Loan(LoanEvent { fact: LoanFact::Passed { count, .. }, .. }), _) => {
                self.passed_over = self.passed_over.saturating_add(*count);
            }
            _ => {}
        }
    }

    fn response(&self) -> Accepted {
        Accepted::Settled { fired: self.fired, passed_over: self.passed_over, ignored: self.ignored }
    }
}

fn same_version(task: &Task, expected: Option<u32>) -> Result<(), Rejection> {
    match expected {
        Some(expected) if expected != task.version => {
            Err(Rejection::VersionMismatch { current: task.version })
        }
        _ => Ok(()),
    }
}
