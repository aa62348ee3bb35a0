//! Decides the events of a run's next move: start, skip or cancel a step, or end the run.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::ExecutionId;
use escapement_base::json::Json;
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;

use super::absent_hosts::failed_for_absence;
use super::reach::Reach;
use super::run::{Move, WorkflowRun};
use crate::executions::decide as execution_rules;
use crate::executions::failure::FailureClass;
use crate::executions::inputs::{ExecutionInputs, StartOptions};
use crate::executions::state::{CancelCause, Execution, Holder, Occurrence, Stage, Status};
use crate::hosts::{Hosts, IfOffline};
use crate::messages::event::{AttemptEnded, Event, GiveUpCause, SkipReason};
use crate::state::ClusterState;
use crate::state::apply::ApplyContext;
use crate::state::assertions::Asserted as _;
use crate::state::budget::{JSON_BYTE_COST, RECORD_COST, VISIT_COST, Work};
use crate::tasks::definition::Overlap;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;
use crate::workflows::{Axis, Matrix, MatrixError, Plan, PlannedStep, WorkflowEvent};

impl ApplyContext<'_> {
    /// Starts the workflows whose resources are free, up to the bound.
    pub(crate) fn start_workflows(&mut self) {
        if !self.replica.is_metered() {
            return self.old_start_workflows();
        }
        self.take_turns(Work::Runs, self.replica.queue.tenants_with_workflows(), |step, tenant| {
            step.replica.queue.next_workflow_of(tenant).is_some_and(|run| step.start_workflow(run))
        });
    }

    /// Returns whether the run has left the queue.
    pub(crate) fn start_workflow(&mut self, execution: ExecutionId) -> bool {
        if self.dequeue_if_disallowed(execution) {
            return true;
        }
        if self.fail_without_own_member(execution) {
            return true;
        }
        let Some(open) = self.replica.executions.get(&execution).asserted("a queued execution is open")
        else {
            return false;
        };
        let (attempt, holder) = (open.attempts.saturating_add(1), Holder::Cluster { since: Since });
        self.record_attempt(open.tenant, open.task, execution, attempt, holder);
        let run = self.replica.workflow_run(execution);
        self.charge(run.map_or(0, |run| run.definition.size() + planning_cost(&run.plan)));
        true
    }

    /// Makes the moves that are due, up to the bound.
    pub(crate) fn follow_workflows(&mut self) {
        if !self.replica.is_metered() {
            return self.old_follow_workflows();
        }
        let tenants = self.replica.workflows.due.keys().copied().collect();
        self.take_turns(Work::Steps, tenants, |step, tenant| {
            step.replica.next_run_of(tenant).is_some_and(|run| step.make_move(run))
        });
    }

    /// Makes the next move of a run. Returns whether it has one.
    pub(crate) fn make_move(&mut self, id: ExecutionId) -> bool {
        let Some(whole) = self.replica.executions.get(&id).cloned() else { return false };
        let Some(run) = self.replica.workflow_run(id) else { return false };
        let Some(next) = run.next_move() else { return false };
        // Every record of a run searches its steps for the next move.
        self.charge(run.plan.steps.iter().map(|step| VISIT_COST + step.needs.len()).sum());
        // A narrowed run chooses the hosts again for each of its executions.
        self.charge_if_bounded(VISIT_COST * whole.options().hosts.as_ref().map_or(0, |names| names.len()));
        if let Move::Call(step) = next {
            let Some(call) = run.calls.get(&step).cloned().asserted("the move was just found") else {
                return false;
            };
            self.continue_call(step, call);
            return true;
        }
        if let Some((step, event)) = run.satisfied_wait().filter(|_| next == Move::EndWait) {
            return self.end_wait(step, Some(event.clone()));
        }
        let wait = match next {
            Move::Decide(step) => run.plan.steps[step].step.wait().map(|_| step),
            _ => None,
        };
        let stopped =
            if let Move::Stop(step) = next { self.replica.executions.get(&step).cloned() } else { None };
        let events =
            Decider { context: self, replica: self.replica, whole: &whole, run, now: self.at }.events(next);
        if let Some(held) = self.replica.hold_instead(&whole, next, &events) {
            self.record(whole.tenant, held);
            return true;
        }
        for event in events {
            if matches!(event, Event::TaskCompleted { .. }) {
                self.record_passed_deadlines(whole.tenant, whole.task);
            }
            let call = match &event {
                Event::TaskScheduled { execution, binding: Some(binding), .. } => {
                    binding.callee.as_ref().map(|_| *execution)
                }
                _ => None,
            };
            self.record(whole.tenant, event);
            call.into_iter().for_each(|step| self.start_call(&whole, step));
        }
        if let Some(step) = wait.and_then(|step| self.replica.workflow_run(id)?.open_step(step)) {
            self.end_wait_if_over(step);
        }
        stopped.iter().for_each(|step| self.continue_after(step));
        self.continue_after(&whole);
        true
    }
}

/// The units of work to make a plan, whether or not another run already has it.
pub(super) fn planning_cost(plan: &Plan) -> usize {
    let cost = |step: &PlannedStep| {
        RECORD_COST + JSON_BYTE_COST * step.definition.size() + step.needs.len() * step.ancestors.len()
    };
    plan.steps.iter().map(cost).sum()
}

/// A run together with its own execution, `whole`.
struct Decider<'a, 'c> {
    context: &'a ApplyContext<'c>,
    replica: &'a ClusterState,
    whole: &'a Execution,
    run: &'a WorkflowRun,
    now: Timestamp,
}

impl Decider<'_, '_> {
    fn events(&self, next: Move) -> Vec<Event> {
        match next {
            Move::Stop(step) => {
                // Only the run has timed out; its steps are cancelled.
                let cause = match self.run.stopped {
                    Some(CancelCause::OutOfTime) => CancelCause::RunTimedOut { since: Since },
                    Some(cause) => cause,
                    None => CancelCause::FailureLimit { since: Since },
                };
                let open = self.replica.executions.get(&step);
                open.and_then(|open| execution_rules::stop(open, cause)).into_iter().collect()
            }
            Move::Decide(step) if self.run.plan.steps[step].is_by_host() => self.expand_rollout(step),
            Move::StartItem { step, item } if self.run.hosts.is_some() => self.decide_for_host(step, item),
            Move::Decide(step) => self.decide(step),
            Move::StartItem { step, item } => match self.reason_to_skip_host(step, item) {
                Some(reason) => vec![self.skipped(step, Some(item), reason)],
                None => self.start_item(step, item),
            },
            Move::Finish => vec![self.finished()],
            Move::Call(_) | Move::EndWait => Vec::new(),
        }
    }

    /// Starts an item, under the overlap policy if it is a host's.
    fn start_item(&self, step: usize, item: u32) -> Vec<Event> {
        let rivals =
            self.host(step, item).map(|host| self.context.rivals_on_host(self.whole, &self.run.plan, &host));
        let rivals = rivals.unwrap_or_default();
        let skipped = |reason| vec![self.skipped(step, Some(item), reason)];
        // A retry, a backfill or a catch-up waits for its turn, whatever the policy is.
        let always_waits = self.whole.attempts > 1
            || self.whole.options().is_catch_up
            || matches!(self.whole.occurrence, Occurrence::Backfill { .. });
        match if always_waits { Overlap::QueueAll } else { self.whole.rules.overlap } {
            Overlap::Skip if !rivals.is_empty() => skipped(SkipReason::Overlap),
            Overlap::QueueOne if rivals.iter().any(|rival| rival.stage == Stage::Held) => {
                skipped(SkipReason::OverlapQueueFull)
            }
            Overlap::CancelRunning => {
                let stops =
                    rivals.iter().filter_map(|rival| execution_rules::stop(rival, CancelCause::Superseded));
                let is_held = rivals.iter().any(|rival| rival.grant().is_some());
                stops.chain([self.scheduled(step, Some(item), is_held)]).collect()
            }
            _ => vec![self.scheduled(step, Some(item), !rivals.is_empty())],
        }
    }

    fn decide(&self, step: usize) -> Vec<Event> {
        let planned = &self.run.plan.steps[step];
        let values = match self.context.values_for_decision(self.whole, self.run, planned) {
            Ok(values) => values,
            Err(error) => return self.failed(step, None, error),
        };
        match self.run.reason_to_skip(step, &values, self.context.replica) {
            Ok(None) => {}
            Ok(Some(reason)) => return vec![self.skipped(step, None, reason)],
            Err(error) => return self.failed(step, None, error),
        }
        if let Err(error) = self.run.check_skips_in_work(planned) {
            return self.failed(step, None, error);
        }
        if self.whole.options().hosts.is_some() && !self.run.plan.can_be_narrowed() {
            let error = "the run was narrowed with `on`, but no step uses the task's `hosts` any more; start a new run";
            return self.failed(step, None, error.into());
        }

        let (task, run, name) = (self.whole.task, self.whole.id, planned.name.clone());
        let execution = self.identify(step, None).0;
        if planned.step.approval().is_some() {
            let requested = WorkflowEvent::ApprovalRequested { task, run, execution, name };
            return vec![self.scheduled(step, None, true), Event::Workflow(requested, Since)];
        }
        if planned.step.wait().is_some() {
            return vec![self.scheduled(step, None, true)];
        }
        if let Err(error) = self.context.check_axes(planned, &values) {
            return self.failed(step, None, error);
        }
        let matrix = match &planned.each_host {
            Some(hosts) => self.matrix_of_hosts(step, hosts),
            None if !planned.step.has_items() => {
                return vec![if self.lacks_host(&self.run.rules_of(self.whole, planned)) {
                    self.skipped(step, None, SkipReason::HostUnavailable { since: Since })
                } else {
                    self.scheduled(step, None, false)
                }];
            }
            None => {
                let written = |axis: &Axis| if let Axis::Values(text) = axis { text.len() } else { 0 };
                self.context
                    .charge(2 * JSON_BYTE_COST * planned.step.matrix.values().map(written).sum::<usize>());
                let split = planned.step.options.split;
                Matrix::of(&planned.step.matrix, &values).and_then(|matrix| matrix.split(split)).map(
                    |matrix| {
                        let exclusions = &planned.step.options.exclude;
                        if !exclusions.is_empty() {
                            let bytes: usize = matrix.all_values().map(Sealed::size).sum();
                            let visits = planned.step.axes().count() * matrix.combinations() as usize;
                            self.context.charge((JSON_BYTE_COST + exclusions.len()) * bytes + visits);
                            let excluded: usize =
                                exclusions.iter().flat_map(|it| it.values()).map(String::len).sum();
                            self.context.charge_if_bounded(2 * JSON_BYTE_COST * excluded);
                        }
                        matrix.without(exclusions)
                    },
                )
            }
        };
        self.expanded(step, matrix)
    }

    fn matrix_of_hosts(&self, step: usize, hosts: &Hosts) -> Result<Matrix, MatrixError> {
        let kept = &self.run.steps[step].rollout.kept_hosts;
        if !kept.is_empty() {
            return Matrix::of_hosts(kept);
        }

        let known = self.replica.agents.of(self.whole.tenant).count() + hosts.selector.names.len();
        self.context.charge(VISIT_COST * known * (1 + hosts.selector.labels.len()));
        let mut names = self.replica.hosts_matching(self.whole.tenant, &hosts.selector);

        let planned = &self.run.plan.steps[step];
        if let Some(only) = &self.whole.options().hosts
            && (planned.is_by_host() || self.run.plan.has_task_hosts(planned))
        {
            names.retain(|name| only.contains(name));
        }
        Matrix::of_hosts(&names)
    }

    /// Gives a step of a rollout the hosts that its first step has chosen.
    fn expand_rollout(&self, step: usize) -> Vec<Event> {
        let Some((first, hosts)) = self.run.plan.rollout() else { return Vec::new() };
        if let Some(matrix) = &self.run.steps[first].matrix {
            self.context.charge(VISIT_COST * matrix.items() as usize);
            return self.expanded(step, Ok(Matrix::clone(matrix)));
        }
        match self.run.reason_to_skip_rollout() {
            Some(reason) => vec![self.skipped(step, None, reason)],
            None => self.expanded(step, self.matrix_of_hosts(step, hosts)),
        }
    }

    /// Starts, skips or fails a step for one host of a rollout.
    fn decide_for_host(&self, step: usize, item: u32) -> Vec<Event> {
        let host = self.rollout_host(step, item).unwrap_or_default();
        let absence = self.replica.absence(self.run, item, &host);
        if let Some(reason) = self.run.reason_to_exclude(item, matches!(absence, Some((IfOffline::Skip, _))))
        {
            return vec![self.skipped(step, Some(item), reason)];
        }

        let run = &self.run.for_host(item);
        let mut values = match self.context.values_for_decision(self.whole, run, &run.plan.steps[step]) {
            Ok(values) => values,
            Err(error) => return self.failed(step, Some(item), error),
        };
        if let Json::Object(fields) = &mut values {
            fields.insert(
                "matrix".into(),
                Json::Object([("host".into(), Json::Text(host.to_string()))].into()),
            );
        }
        match run.reason_to_skip(step, &values, self.context.replica) {
            // A call is never queued, so it cannot wait.
            Ok(None) if absence.is_some() && run.plan.steps[step].step.call().is_some() => {
                let execution = self.identify(step, Some(item)).0;
                vec![
                    self.scheduled(step, Some(item), true),
                    failed_for_absence(self.whole.task, execution, &host, self.now),
                ]
            }
            Ok(None) => vec![self.scheduled(step, Some(item), false)],
            Ok(Some(reason)) => vec![self.skipped(step, Some(item), reason)],
            Err(error) => self.failed(step, Some(item), error),
        }
    }

    fn rollout_host(&self, step: usize, item: u32) -> Option<Arc<str>> {
        self.run.hosts.as_ref().and(self.run.steps[step].matrix.as_ref())?.host(item)
    }

    fn expanded(&self, step: usize, matrix: Result<Matrix, MatrixError>) -> Vec<Event> {
        let Execution { task, id: run, .. } = *self.whole;
        let name = self.run.plan.steps[step].name.clone();
        match matrix {
            Ok(matrix) => {
                let (step, matrix) = (position(step), Arc::new(matrix));
                vec![Event::Workflow(WorkflowEvent::MatrixExpanded { task, run, step, name, matrix }, Since)]
            }
            Err(error) => self.failed(step, None, error.to_string()),
        }
    }

    /// The events of a step that fails before it has an attempt.
    fn failed(&self, step: usize, item: Option<u32>, error: String) -> Vec<Event> {
        let failed = Event::TaskFailed {
            task: self.whole.task,
            execution: self.identify(step, item).0,
            ended: ended_without_worker(self.now, self.now, Some((FailureClass::Inputs, error))),
            result: None,
            cause: GiveUpCause::NotRetried,
        };
        vec![self.scheduled(step, item, true), failed]
    }

    fn lacks_host(&self, rules: &SchedulingRules) -> bool {
        rules.requirement.host().is_some_and(|needs| self.replica.skips_for_host(self.whole.tenant, needs))
    }

    fn host(&self, step: usize, item: u32) -> Option<Arc<str>> {
        self.run.plan.steps[step].each_host.as_ref()?;
        self.run.steps[step].matrix.as_ref()?.host(item)
    }

    fn reason_to_skip_host(&self, step: usize, item: u32) -> Option<SkipReason> {
        let (planned, host) = (&self.run.plan.steps[step], self.host(step, item)?);
        if self.run.stops(planned) {
            Some(SkipReason::RunStopped { since: Since })
        } else if self.run.has_reached_failure_limit(step) {
            Some(SkipReason::FailureLimit { since: Since })
        } else {
            self.lacks_host(&planned.rules.bound_to(&host))
                .then_some(SkipReason::HostUnavailable { since: Since })
        }
    }

    fn identify(&self, step: usize, item: Option<u32>) -> (ExecutionId, Occurrence) {
        let (run, round) = (self.whole.id, self.run.round);
        let occurrence = Occurrence::Step { run, round, step: position(step), item, since: Since };
        (occurrence.execution_id(self.whole.task, self.whole.scheduled_at), occurrence)
    }

    fn binding(&self, step: usize, item: Option<u32>) -> Arc<ExecutionInputs> {
        let state = &self.run.steps[step];
        let matrix = state.matrix.as_ref().zip(item);
        // A large item refers to the record of its matrix, instead of repeating values that many items have.
        let abbreviated =
            state.matrix_record.and(matrix).and_then(|(matrix, item)| matrix.abbreviated_item(item));
        let matrix_record = abbreviated.as_ref().and(state.matrix_record);
        let matrix = abbreviated.or_else(|| matrix.map(|(matrix, item)| matrix.item(item)));
        let matrix = matrix.map(|text| Sealed::in_clear(text.into_bytes()));
        let host = item.and_then(|item| self.host(step, item));
        Arc::new(ExecutionInputs {
            step: Some(self.run.plan.steps[step].name.clone()),
            matrix,
            host,
            matrix_record,
            retry_items: state.retry_items.get(&item.unwrap_or(0)).cloned(),
            options: StartOptions {
                is_whole_task: self.run.plan.steps[step].step.options.is_whole_task,
                rollout_host: item.and_then(|item| self.rollout_host(step, item)),
                shard: item.and_then(|item| self.run.shard(step, item)),
                delay: self.run.end_of_wait(step, self.now).map(|end| end.since(self.now)),
                ..StartOptions::default()
            }
            .into(),
            ..ExecutionInputs::default()
        })
    }

    /// The task's next occurrence, which a step leaves unchanged.
    fn next(&self) -> Option<Timestamp> {
        self.replica.task(self.whole.tenant, self.whole.task)?.next
    }

    fn scheduled(&self, step: usize, item: Option<u32>, held: bool) -> Event {
        let (execution, occurrence) = self.identify(step, item);
        let mut binding = self.binding(step, item);
        let callee = self.run.plan.steps[step].step.call().map(|call| {
            let resumed =
                self.context.resumable_call(self.whole, step, item).map(|resumed| resumed.execution);
            let called = Occurrence::Called { step: execution, since: Since };
            Box::new(
                resumed
                    .unwrap_or_else(|| called.execution_id(call.task, self.context.time_of_call(self.whole))),
            )
        });
        // A call never waits in the queue. One whose matrix is invalid is held too, and calls nothing.
        let callee = callee.filter(|_| !held);
        let held = held || callee.is_some();
        Arc::make_mut(&mut binding).callee = callee;
        Event::TaskScheduled {
            slot: self.whole.slot,
            task: self.whole.task,
            execution,
            occurrence,
            scheduled_at: self.whole.scheduled_at,
            task_version: self.whole.task_version,
            next: self.next(),
            held,
            binding: Some(binding),
            number: 0,
        }
    }

    fn skipped(&self, step: usize, item: Option<u32>, reason: SkipReason) -> Event {
        let (execution, occurrence) = self.identify(step, item);
        Event::TaskSkipped {
            slot: self.whole.slot,
            task: self.whole.task,
            execution,
            occurrence,
            scheduled_at: self.whole.scheduled_at,
            task_version: self.whole.task_version,
            next: self.next(),
            reason,
            binding: Some(self.binding(step, item)),
        }
    }

    fn finished(&self) -> Event {
        let (task, execution) = (self.whole.task, self.whole.id);
        let named = |is: fn(Status) -> bool| -> Vec<String> {
            let outcome = |step: usize| match Bug::CountedAllowedFailure.is_planted() {
                true => self.run.steps[step].status,
                false => self.run.outcome(step),
            };
            let found =
                self.run.plan.steps.iter().enumerate().filter(|(step, _)| outcome(*step).is_some_and(is));
            found.map(|(_, planned)| format!("`{}`", planned.name)).collect()
        };
        let ended = |failure| ended_without_worker(self.whole.queued_at, self.now, failure);
        if let Some(cause) = self.whole.cancelling {
            let failure = (FailureClass::TimedOut, "the run timed out".to_owned());
            let failure = (cause == CancelCause::OutOfTime).then_some(failure);
            return execution_rules::stopped(self.whole, cause, Some(ended(failure)));
        }
        let failed = named(Status::is_failure);
        let result = self.run.result();
        let cause = self.run.first_failure.as_ref();
        let first = cause.and_then(|(step, _)| self.run.plan.steps.get(usize::from(*step)));
        if let Some(first) = first.map(|planned| format!("`{}`", planned.name)).or(failed.first().cloned()) {
            let hosts =
                self.run.steps.iter().map(|state| &state.rollout).find(|rollout| rollout.failures > 0);
            let error = match failed.len() {
                1 if let Some(hosts) = hosts.filter(|_| self.run.steps.len() == 1) => match hosts.total {
                    0 => "no host could be chosen".to_owned(),
                    total => format!("it failed on {} of {total} hosts", hosts.failures),
                },
                1 => format!("step {first} failed"),
                count => format!("step {first} and {} more failed", count.saturating_sub(1)),
            };
            let error = cause.map_or(error.clone(), |(_, cause)| format!("{error}: {cause}"));
            let mut ended = ended(Some((FailureClass::Other, error)));
            ended.error_line = self.run.error_line;
            let cause = GiveUpCause::StepFailed { since: Since };
            return Event::TaskFailed { task, execution, ended, result, cause };
        }

        let cause = if !named(|status| status == Status::Cancelled).is_empty() {
            CancelCause::StepCancelled { since: Since }
        } else if self.run.lacks_workspace()
            || self.run.has_skipped_all_hosts()
            || self.run.reach == Reach::NoHost
        {
            // `if_offline: skip` has skipped all work.
            CancelCause::HostUnavailable { since: Since }
        } else {
            let unfinished = self.run.unfinished_step().map(|step| &self.run.plan.steps[step].name);
            // A retry decides such a step again, so only a bug leaves one.
            debug_assert!(
                unfinished.is_none() || Bug::EarlyStep.is_planted(),
                "the run would succeed without step {unfinished:?}"
            );
            let Some(name) = unfinished else {
                return Event::TaskCompleted { task, execution, ended: ended(None), result };
            };
            let error = format!("step `{name}` has not run; retry the run with `--from {name}`");
            let ended = ended(Some((FailureClass::Other, error)));
            let cause = GiveUpCause::StepFailed { since: Since };
            return Event::TaskFailed { task, execution, ended, result, cause };
        };
        Event::TaskCancelled { task, execution, cause, ended: Some(ended(None)) }
    }
}

/// The end of an execution that no worker ran, and that therefore has no fencing token.
pub(crate) fn ended_without_worker(
    started_at: Timestamp,
    finished_at: Timestamp,
    failure: Option<(FailureClass, String)>,
) -> AttemptEnded {
    let (failure, error) = failure.map(|(class, error)| (class, error.into())).unzip();
    AttemptEnded {
        token: 0,
        started_at,
        finished_at,
        failure,
        error,
        failed_items: None,
        usage: None,
        artifacts: Vec::new(),
        error_line: None,
    }
}

/// A step's position as it is stored. A definition is too short to have more steps.
pub(crate) fn position(step: usize) -> u16 {
    u16::try_from(step).unwrap_or(u16::MAX)
}
