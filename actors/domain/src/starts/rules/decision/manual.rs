//! Manual and bulk starts, with their keys, delays, priorities and overrides.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::limits::{PRIORITY_MAX, STARTS_PER_COMMAND_MAX};
use escapement_base::planted::Bug;
use escapement_base::timestamp::{Span, Timestamp};

use super::Start;
use crate::executions::state::{Execution, Occurrence, Status};
use crate::messages::command::OccurrenceOverride;
use crate::messages::event::Event;
use crate::messages::response::{Accepted, Rejection};
use crate::starts::rules::backlog::job_occurrence;
use crate::starts::{
    DELAY_MAX, KEY_BYTES_MAX, NewJob, REASON_BYTES_MAX, REQUESTERS_MAX, StartEvent, StartRejection,
    StartRequest, StartSource, StartedJob,
};
use crate::state::apply::{ApplyContext, check_limit};
use crate::tasks::decide::{change_occurrence, is_last_run};
use crate::tasks::sealed::Sealed;
use crate::tasks::state::{Phase, Task};

type StartResult = Result<Accepted, Rejection>;

impl ApplyContext<'_> {
    pub(crate) fn start_request(&mut self, request: &StartRequest) -> StartResult {
        match request {
            StartRequest::Run { task, jobs, override_reason } => {
                self.overriding(override_reason.as_ref(), &|step| {
                    let source = if jobs.len() == 1 { StartSource::Manual } else { StartSource::Bulk };
                    let started = step.start_jobs(*task, source, jobs)?;
                    Ok(Accepted::Started(started, Since))
                })
            }
            StartRequest::Retry { reopening, reason } => {
                self.overriding(Some(reason), &|step| step.retry(reopening))
            }
            StartRequest::RetryRun { run, reason } => {
                self.overriding(Some(reason), &|step| step.retry_run(run))
            }
            StartRequest::Override { execution: id, reason } => {
                self.overriding(Some(reason), &|step| step.override_open(*id))
            }
            StartRequest::CatchUp { task, instants, concurrency, as_of, values } => {
                self.catch_up(*task, instants, *concurrency, *as_of, values)
            }
            StartRequest::Backfill { task, instants, concurrency, values } => {
                self.backfill(StartSource::Backfill, *task, instants, *concurrency, values)
            }
            StartRequest::MakeUp { task, instants, concurrency, as_of, values, .. } => {
                self.make_up(*task, instants, *concurrency, *as_of, values)
            }
            StartRequest::Fire { items, positions, kind } => self.fire(items, positions, *kind),
            StartRequest::Hold { task, terms } => self.hold_task(*task, terms),
            StartRequest::PlanCalendar { tenant, name, version, state } => {
                self.plan_calendar(*tenant, name, *version, *state);
                Ok(Accepted::Done)
            }
        }
    }

    /// Starts jobs without options. The response names the first.
    pub(crate) fn run(
        &mut self,
        task: TaskId,
        source: StartSource,
        values: &[Option<Sealed>],
    ) -> StartResult {
        if !self.replica.has_start_rules() {
            return self.old_run(task, source, values);
        }
        let jobs: Vec<_> = values.iter().cloned().map(NewJob::new).collect();
        let execution =
            self.start_jobs(task, source, &jobs)?.first().ok_or(Rejection::NoSuchExecution)?.execution;
        let status = self.replica.executions.get(&execution).map_or(Status::Skipped, |open| open.status());
        Ok(Accepted::Execution { execution, status })
    }

    /// Starts all jobs or none.
    fn start_jobs(
        &mut self,
        id: TaskId,
        source: StartSource,
        jobs: &[NewJob],
    ) -> Result<Vec<StartedJob>, Rejection> {
        let task = self.own_task(id)?;
        let command = self.client.map(|client| client.command).ok_or(Rejection::NoSuchTask)?;
        let budget = self.replica.start_budget(task);
        if source == StartSource::Bulk {
            let starts_max = if task.takes_jobs() && !task.is_metered() { STARTS_PER_COMMAND_MAX } else { 0 };
            check_limit("bulk starts of this task in one request", jobs.len().max(1), starts_max)?;
            self.check_defaults(
                "JSON tokens in the defaults of all jobs of one request",
                &[(task, jobs.len())],
            )?;
        }
        if !self.can_afford_start(task) {
            // The proposer repeats it in a later entry.
            return Err(Rejection::Overdue { due: self.at });
        }

        for job in jobs {
            self.check_date(task, job)?;
        }

        let slot = task.slot;
        let joins = self.find_joins(task, command, jobs).and_then(|joins| {
            self.check_start(task, source, jobs.len() - joins.len())?;
            Ok(joins)
        });
        // Comparing the values of keyed jobs costs as much as starting them, even if none starts.
        self.record_start(self.tenant, budget, []);
        let joins = joins?;

        let mut started = Vec::with_capacity(jobs.len());
        for (position, job) in jobs.iter().enumerate() {
            let joined = joins.get(&position).copied();
            let execution = if let Some(execution) = joined {
                self.record(self.tenant, StartEvent::Joined { task: id, execution }.into());
                execution
            } else {
                if let Some(at) = job.replaces {
                    let change = OccurrenceOverride::Move { to: self.at };
                    self.record(self.tenant, Event::TaskOccurrenceChanged { slot, task: id, at, change });
                }
                let task = self.replica.tasks.get(slot).ok_or(Rejection::NoSuchTask)?;
                let start = start_of(job, source, task, job_occurrence(command, position), self.at);
                let execution = start.execution;
                self.record_start(self.tenant, budget, self.place(task, start).into_events());
                execution
            };
            self.record_override(execution, self.override_reason.clone());
            started.push(StartedJob { execution, is_joined: joined.is_some() });
        }
        Ok(started)
    }

    /// Rejects a job for an occurrence that another request has claimed, or that can no longer be replaced.
    fn check_date(&self, task: &Task, job: &NewJob) -> Result<(), Rejection> {
        if let Some((at, as_of)) = job.scheduled_at.zip(job.as_of) {
            self.check_unclaimed(task.id, &[at], as_of)?;
        }
        match job.replaces {
            Some(_) if task.phase() != Phase::Active => Err(Rejection::Overtaken { since: Since }),
            Some(at) => change_occurrence(task, at, OccurrenceOverride::Move { to: Timestamp::MAX }, self.at)
                .map(drop),
            None => Ok(()),
        }
    }

    /// The waiting executions that jobs join, by the position of the job.
    fn find_joins(
        &self,
        task: &Task,
        command: CommandId,
        jobs: &[NewJob],
    ) -> Result<BTreeMap<usize, ExecutionId>, Rejection> {
        let mut joins = BTreeMap::new();
        let mut first_with_key = BTreeMap::new();
        for (position, job) in jobs.iter().enumerate() {
            let Some(key) = job.key.as_ref().filter(|_| !Bug::IgnoredJobKey.is_planted()) else {
                continue;
            };
            check_limit("bytes in a job's key", key.len(), KEY_BYTES_MAX)?;

            // A retry that repeats only what failed would not do the work of a new start.
            let is_partial =
                |open: &Execution| open.retry_items.is_some() || self.replica.workflow_run(open.id).is_some();
            let waiting =
                self.replica.with_key(task, key).filter(|open| !open.has_begun() && !is_partial(open));
            if let Some(waiting) = waiting.max_by_key(|open| open.turn) {
                self.check_join(task, key, job, waiting)?;
                joins.insert(position, waiting.id);
                continue;
            }

            let first = *first_with_key.entry(key).or_insert(position);
            if first != position {
                if self.resolved_values(task, job, self.at)
                    != self.resolved_values(task, &jobs[first], self.at)
                    || job.hosts != jobs[first].hosts
                {
                    return Err(StartRejection::RepeatedKey(key.clone()).into());
                }
                joins.insert(position, job_occurrence(command, first).execution_id(task.id, self.at));
            }
        }
        Ok(joins)
    }

    fn check_join(
        &self,
        task: &Task,
        key: &Arc<str>,
        job: &NewJob,
        waiting: &Execution,
    ) -> Result<(), Rejection> {
        if self.resolved_values(task, job, waiting.scheduled_at) != waiting.parameters().unwrap_or("{}")
            || job.hosts != waiting.options().hosts
        {
            return Err(StartRejection::KeyConflict { key: key.clone(), execution: waiting.id }.into());
        }
        let requesters = waiting.binding.as_ref().map(|binding| &binding.requesters);
        let others = requesters.filter(|all| !all.contains(&self.owner())).map_or(0, |all| all.len());
        check_limit("requesters of one job", others + 1, REQUESTERS_MAX)
    }

    /// The values that a job would have at a scheduled time, with its defaults, as JSON text.
    fn resolved_values(&self, task: &Task, job: &NewJob, scheduled_at: Timestamp) -> String {
        let mut event =
            start_of(job, StartSource::Manual, task, Occurrence::Manual(CommandId(0)), scheduled_at)
                .scheduled(task, false);
        self.charge(self.replica.bind_parameters(task, None, &mut event));
        let Event::TaskScheduled { binding: Some(binding), .. } = event else { return "{}".into() };
        binding.parameters.as_ref().and_then(Sealed::text).unwrap_or("{}").to_owned()
    }

    /// Ends the delay of a job. It was accepted, so it waits for its turn whatever the overlap policy is.
    pub(crate) fn end_delay(&mut self, open: &Execution) {
        self.record(open.tenant, StartEvent::DelayEnded { task: open.task, execution: open.id }.into());
        self.offer_turn(open.id);
    }

    /// Runs `work` so that enforced calendars do not apply to the executions that it opens.
    fn overriding(
        &mut self,
        reason: Option<&Arc<str>>,
        work: &dyn Fn(&mut Self) -> StartResult,
    ) -> StartResult {
        check_limit("bytes of a reason", reason.map_or(0, |reason| reason.len()), REASON_BYTES_MAX)?;
        self.override_reason = reason.cloned();
        let outcome = work(self);
        self.override_reason = None;
        outcome
    }

    fn override_open(&mut self, execution: ExecutionId) -> StartResult {
        let open = self.replica.executions.get(&execution).filter(|open| open.tenant == self.tenant);
        let open = open.ok_or(Rejection::NoSuchExecution)?;
        let status = open.status();
        if open.has_begun() && self.replica.hold_on_run(open).is_none() || execution.is_step() {
            return Err(Rejection::WrongStatus { status });
        }
        self.record_override(execution, self.override_reason.clone());
        Ok(Accepted::Execution { execution, status })
    }

    pub(super) fn record_override(&mut self, id: ExecutionId, reason: Option<Arc<str>>) {
        let Some(reason) = reason else { return };
        let Some(open) = self.replica.executions.get(&id) else { return };
        self.record(open.tenant, StartEvent::Overridden { task: open.task, execution: id, reason }.into());
        self.offer_turn(id);
    }
}

fn start_of(job: &NewJob, source: StartSource, task: &Task, occurrence: Occurrence, at: Timestamp) -> Start {
    let mut start = Start::new(source, task, occurrence, at);
    if let (Some(instant), Occurrence::Manual(backfill)) = (job.scheduled_at.map(|it| it.min(at)), occurrence)
    {
        start = Start::new(source, task, Occurrence::Backfill { backfill, instant }, instant);
        start.binding_mut().options.change(|options| options.is_catch_up = true);
    }
    if let Some(original) = job.replaces {
        // It is the occurrence, moved to the present. It waits for its turn, because a skip would use the occurrence up.
        start = Start::new(StartSource::CatchUp, task, Occurrence::Moved(original), at);
        start.next_after_run = task.next.filter(|_| !is_last_run(task));
    }
    job.role.store(&mut start.binding);
    if job.parameters.is_some() {
        start.binding_mut().parameters.clone_from(&job.parameters);
    }
    if job.key.is_some()
        || job.delay.is_some()
        || job.priority.is_some()
        || job.hosts.is_some()
        || job.headers.is_some()
    {
        start.binding_mut().options.change(|options| {
            options.key.clone_from(&job.key);
            options.hosts.clone_from(&job.hosts);
            options.headers.clone_from(&job.headers);
            options.delay = job.delay.filter(|delay| *delay > Span::ZERO).map(|delay| delay.min(DELAY_MAX));
            options.priority = job.priority.map(|priority| priority.min(PRIORITY_MAX));
        });
    }
    start
}
