//! Opens the execution that a record creates or reopens.

use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};

use crate::encoding::capability::Capability;
use crate::executions::inputs::{ExecutionInputs, StartOptions};
use crate::executions::state::{Execution, Occurrence, Stage};
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::state::ClusterState;
use crate::state::evolve::not_handled;
use crate::tasks::decide::OpenExecutions;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;
use crate::tasks::state::Task;

/// The definition that an execution runs.
struct Source {
    task: TaskId,
    version: u32,
    rules: Arc<SchedulingRules>,
    definition: Sealed,
}

/// Lets an execution share the strings that it has in common with the newest one, as the jobs of a backlog do.
pub(crate) fn share_names(execution: &mut Execution, others: &OpenExecutions) {
    let Some((_, newest)) = others.last_key_value() else { return };
    if execution.requested_by == newest.requested_by {
        execution.requested_by.clone_from(&newest.requested_by);
    }
    if execution.correlation_id == newest.correlation_id {
        execution.correlation_id = newest.correlation_id.clone();
    }
}

impl ClusterState {
    /// Gives the next number to a run that an event creates.
    pub(crate) fn number_run(&self, task: &Task, event: &mut Event) {
        if let Event::TaskScheduled { execution, number, binding, .. } = event
            && self.supports(Capability::RunNumbers)
            && !execution.is_step()
        {
            *number = task.activity.last_number + 1;

            // The state keeps the number only for attempts that can read it, so that jobs stay small.
            let is_read = task.rules.requirement.is_program()
                || task.rules.is_workflow()
                || task.definition.may_use(Capability::Scripts);
            if is_read && self.supports(Capability::Scripts) {
                let binding = Arc::make_mut(binding.get_or_insert_default());
                binding.options.change(|options| options.number = Some(*number));
            }
        }
    }

    /// `requester` replaces the record's actor.
    pub(crate) fn open(&mut self, record: &Record, requester: Option<Arc<str>>) {
        let (Event::TaskScheduled { slot, execution: id, occurrence, scheduled_at, binding, .. }
        | Event::TaskReopened { slot, execution: id, occurrence, scheduled_at, binding, .. }) = &record.event
        else {
            return not_handled(&record.event);
        };
        let (slot, id, occurrence, header) = (*slot, *id, *occurrence, &record.header);
        self.turns += 1;
        let whole = if id.is_step() { self.executions.get(&occurrence.run_of(id)).cloned() } else { None };
        let source = match &whole {
            Some(whole) => self.source_of_step(whole, occurrence, binding.as_deref()),
            None if record.event.lent().is_some() => self.open_lent(slot, id),
            None => {
                let is_backlog = binding.as_ref().is_some_and(|binding| binding.is_backlog);
                self.open_in_task(slot, id, !is_backlog && !matches!(occurrence, Occurrence::Timer { .. }))
            }
        };
        let Some(Source { task, version, rules, definition }) = source else { return };
        if let Event::TaskScheduled { number: number @ 1.., .. } = record.event
            && let Some(task) = self.tasks.get_mut(slot)
        {
            task.activity.change(|activity| activity.last_number = number);
        }
        let rules = self.rules_of_start(rules, binding.as_deref(), whole.as_deref());
        let actor = record.event.timer().map_or(&header.actor, |timer| &timer.set_by);
        let actor = requester.or_else(|| Some(actor.clone()));
        let actor = actor.filter(|actor| self.supports(Capability::Requesters) && !actor.is_empty());
        let priority = StartOptions::of(binding.as_deref()).priority.unwrap_or(rules.priority);
        let mut execution = Execution {
            id,
            task,
            slot,
            tenant: header.tenant,
            task_version: version,
            occurrence,
            scheduled_at: *scheduled_at,
            fired_at: header.at,
            queued_at: header.at,
            log_index: header.log_index,
            correlation_id: header.correlation_id.clone(),
            priority: whole.as_ref().map_or(priority, |whole| whole.priority),
            rules,
            definition,
            turn: self.turns,
            stage: Stage::Queued,
            attempts: 0,
            failures: 0,
            losses: 0,
            cancelling: None,
            retry_items: binding.as_ref().and_then(|binding| binding.retry_items.clone()),
            cause: None,
            requested_by: whole.as_ref().map_or(actor, |whole| whole.requested_by.clone()),
            binding: binding.as_ref().map(ExecutionInputs::without_large_item),
        };
        match &record.event {
            Event::TaskScheduled { held: true, .. } => execution.stage = Stage::Held,
            Event::TaskReopened { attempts, retry_items, cause, .. } => {
                execution.attempts = *attempts;
                execution.retry_items = retry_items.clone();
                execution.cause = cause.clone();
            }
            _ => {}
        }
        share_names(&mut execution, &self.executions);
        self.accounts.sources.opened(&mut execution, &self.tasks, &self.index);
        if execution.stage == Stage::Queued {
            self.queue.push(&execution);
        }
        if whole.is_none() {
            self.backfill_execution_opened(occurrence);
            self.chains.began(&execution);
            self.timers.opened(&execution);
            self.backlogs.opened(&execution, true);
            self.publications.began(occurrence);
        }
        self.quotas.opened(&execution);
        self.accounts.opened(&execution);
        self.accounts.queues.opened(&execution, &self.queue);
        let is_run = !id.is_step() && execution.rules.is_workflow();
        self.executions.insert(id, Arc::new(execution));
        self.update_parking(id);
        if is_run {
            // An event may be dispatched after later ones were published. A retry listens from its own record on.
            let is_retry = matches!(record.event, Event::TaskReopened { .. });
            let published = if is_retry { None } else { self.publications.sequence_of(occurrence) };
            self.begin_listening(id, published.unwrap_or(header.sequence));
        }
    }

    /// The rules of an execution, without what its caller holds and narrowed to its hosts. `whole` is the run of a step.
    pub(crate) fn rules_of_start(
        &self,
        rules: Arc<SchedulingRules>,
        binding: Option<&ExecutionInputs>,
        whole: Option<&Execution>,
    ) -> Arc<SchedulingRules> {
        let caller = match whole {
            Some(whole) => whole.caller(),
            None => binding.and_then(|binding| binding.caller.as_deref()),
        };
        let rules = match caller {
            Some(caller) => self.without_shared_claims(rules, caller, whole),
            None => rules,
        };
        match &StartOptions::of(binding).hosts {
            Some(names) => Arc::new(rules.for_narrowed_start(names)),
            None => rules,
        }
    }

    fn source_of_step(
        &self,
        whole: &Execution,
        occurrence: Occurrence,
        binding: Option<&ExecutionInputs>,
    ) -> Option<Source> {
        let Occurrence::Step { step, .. } = occurrence else { return None };
        let run = self.workflow_run(whole.id)?;
        let planned = run.plan().steps.get(usize::from(step))?;
        let host = binding.and_then(|binding| binding.host.as_ref());
        let rules =
            host.map_or_else(|| run.rules_of(whole, planned), |host| Arc::new(planned.rules.bound_to(host)));
        let definition = planned.definition.clone();
        Some(Source { task: whole.task, version: whole.task_version, rules, definition })
    }

    /// A lent occurrence has the rules under which it was lent. Its host has the action, so no order reads the
    /// definition.
    fn open_lent(&mut self, slot: u32, id: ExecutionId) -> Option<Source> {
        let source = self.open_in_task(slot, id, true)?;
        let (_, loan) = self.loan_of(self.tasks.get(slot)?)?;
        Some(Source { version: loan.task_version, rules: loan.rules.clone(), ..source })
    }

    /// Adds an execution to its task. A resumed workflow keeps the definition that it had.
    fn open_in_task(&mut self, slot: u32, id: ExecutionId, is_listed: bool) -> Option<Source> {
        let resumed = self.workflow_run(id).and_then(|run| {
            Some((
                run.version,
                SchedulingRules::of(&run.definition.open_definition().ok()?),
                run.definition.clone(),
            ))
        });
        let task = self.tasks.get_mut(slot)?;
        if is_listed {
            task.activity.change(|activity| {
                if activity.open.is_empty() {
                    // Most tasks have one at a time.
                    activity.open.reserve_exact(1);
                }
                activity.open.push(id);
            });
        }
        let (version, rules, definition) = match resumed {
            Some((version, rules, definition)) => (version, Arc::new(rules), definition),
            None => (task.version, task.rules.clone(), task.definition.clone()),
        };
        Some(Source { task: task.id, version, rules, definition })
    }
}
