//! *job-key*: a job has the requested options. Of those with one key, one runs, and a start joins the one that waits with its values.
//!
//! *job-delay*: no job begins before its delay has passed, and the delay ends on time.
//!
//! *queue-timeout*: it counts from the end of a delay or hold, or from a lost attempt, and keeps running while workers hand the job back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::{Event, GiveUpCause, RequeueCause, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::WorkflowEvent;

use crate::evidence::{ClientRequest, Evidence};
use crate::invariants::effects::settles_job;
use crate::invariants::task_model::{TaskModel, TaskModels};
use crate::invariants::workflows::{Checked, ensure};
use crate::starts::{RequestedJob, StartCall};

/// The wait of an execution whose task has a queue timeout, and no retries.
struct QueueWait {
    tenant: TenantId,
    task: TaskId,
    since: Timestamp,
    /// When it last entered the queue, in simulated ms. It cannot time out while a worker has it.
    queued: i64,
}

#[derive(Default)]
pub(super) struct JobChecker {
    /// How many jobs of each request are settled, by its correlation id.
    settled: BTreeMap<Arc<str>, usize>,
    requested: BTreeMap<ExecutionId, RequestedJob>,
    delayed_until: BTreeMap<ExecutionId, Timestamp>,
    waits: BTreeMap<ExecutionId, QueueWait>,
    /// The open retries that repeat only what failed. No start joins them.
    partial: BTreeSet<ExecutionId>,
}

impl JobChecker {
    pub(super) fn read(&mut self, evidence: &Evidence, models: &TaskModels, record: &Record) -> Checked {
        self.suspend_waits(models, record);
        self.follow_retries(&record.event);
        let Some((task, id)) = models.of(record).zip(record.event.execution()) else { return Ok(()) };
        self.read_request(evidence, task, id, record)
            .and(self.read_progress(evidence, task, id, record))
            .and(self.read_wait(evidence, task, id, record))
    }

    fn follow_retries(&mut self, event: &Event) {
        match event {
            Event::TaskReopened { execution, retry_items: Some(_), .. }
            | Event::Workflow(WorkflowEvent::WorkflowResumed { run: execution, .. }, ..) => {
                self.partial.insert(*execution);
            }
            Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => {
                self.partial.remove(execution);
            }
            _ => {}
        }
    }

    fn read_request(
        &mut self,
        evidence: &Evidence,
        task: &TaskModel,
        id: ExecutionId,
        record: &Record,
    ) -> Checked {
        let request = evidence.request_of(record).filter(|_| settles_job(&record.event));
        let Some(ClientRequest::Start(_, StartCall::Run { jobs, .. })) = request else { return Ok(()) };
        let position = self.settled.entry(record.header.correlation_id.clone()).or_default();
        let job = jobs.get(*position).ok_or_else(|| ("job-key", format!("{id} was not requested")))?;
        *position += 1;

        let is_skipped = matches!(
            record.event,
            Event::TaskSkipped { reason: SkipReason::Overlap | SkipReason::OverlapQueueFull, .. }
        );
        ensure(job.key.is_none() || !is_skipped, "job-key", || format!("{id} is skipped despite its key"))?;

        let mut waiting = task
            .open
            .iter()
            .filter(|(_, open)| job.key.is_some() && open.options.key == job.key && !open.has_begun())
            .filter(|(other, _)| !self.partial.contains(*other));
        let (Event::TaskScheduled { binding, .. } | Event::TaskSkipped { binding, .. }) = &record.event
        else {
            let has_values = self.requested.get(&id).is_some_and(|first| first.parameters == job.parameters);
            return ensure(has_values && waiting.any(|(other, _)| *other == id), "job-key", || {
                format!("{job:?} may not join {id}")
            });
        };

        self.requested.insert(id, job.clone());
        self.delayed_until.extend(job.delay.map(|delay| (id, record.header.at.plus(delay))));
        let is_as_requested = binding.as_ref().is_some_and(|binding| {
            let options = &binding.options;
            (&options.key, options.delay, options.priority) == (&job.key, job.delay, job.priority)
                && binding.parameters.as_ref().and_then(Sealed::text) == Some(job.parameters)
        });
        ensure(is_as_requested, "job-key", || format!("{id} has {binding:?} instead of {job:?}"))?;
        ensure(waiting.next().is_none(), "job-key", || {
            format!("{id} does not join the job that waits with its key")
        })
    }

    fn read_progress(
        &mut self,
        evidence: &Evidence,
        task: &TaskModel,
        id: ExecutionId,
        record: &Record,
    ) -> Checked {
        let until = self.delayed_until.get(&id).copied();
        match &record.event {
            Event::TaskReopened { .. } => drop(self.delayed_until.remove(&id)),
            Event::ExecutionRedefined { binding, .. } => {
                let values = binding.as_ref().and_then(|binding| binding.parameters.as_ref()?.text());
                let is_kept = self.requested.get(&id).is_none_or(|job| values == Some(job.parameters));
                let is_waiting = task.open.get(&id).is_some_and(|open| !open.is_running);
                ensure(is_kept && is_waiting, "job-key", || {
                    format!("{id} is redefined while it runs, or with {values:?}")
                })?;
            }
            Event::TaskStarted { .. } => {
                ensure(until <= Some(record.header.at), "job-delay", || {
                    format!("{id} begins before {until:?}")
                })?;
                // The requests have the keys, so that a retry cannot lose one unnoticed.
                let key_of = |id| self.requested.get(&id).and_then(|job| job.key.as_ref());
                let mut others = task.open.iter().filter(|(other, open)| **other != id && !open.held);
                let is_shared = key_of(id).is_some() && others.any(|(other, _)| key_of(*other) == key_of(id));
                ensure(!is_shared, "job-key", || format!("{id} runs while another job has its key"))?;
            }
            event if matches!(event.start_event(), Some(StartEvent::DelayEnded { .. })) => {
                let is_on_time =
                    until.is_some_and(|until| !evidence.is_late(record, evidence.world_time(until)));
                ensure(is_on_time, "job-delay", || format!("{id} was due at {until:?}"))?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Restarts the waits that were intended until this record, and forgets those that have ended.
    fn suspend_waits(&mut self, models: &TaskModels, record: &Record) {
        self.waits.retain(|id, wait| {
            let Some(task) = models.get(wait.tenant, wait.task) else { return false };
            let Some(open) = task.open.get(id) else { return false };
            if open.options.delay.is_some()
                || task.is_held && !open.is_running
                || open.obeys_calendars() && models.is_frozen(wait.tenant, task)
            {
                wait.since = record.header.at;
            }
            true
        });
    }

    fn read_wait(
        &mut self,
        evidence: &Evidence,
        task: &TaskModel,
        id: ExecutionId,
        record: &Record,
    ) -> Checked {
        let Some((timeout, task)) = task.rules.queue_timeout.zip(record.event.task()) else { return Ok(()) };
        let at = record.header.at;
        let committed = evidence.committed_at(record).cast_signed();
        let wait = self.waits.entry(id).or_insert(QueueWait {
            tenant: record.header.tenant,
            task,
            since: at,
            queued: committed,
        });

        let due = wait.since.plus(timeout);
        let is_late = evidence.is_late(record, evidence.world_time(due).max(wait.queued));
        let is_right = match record.event {
            Event::TaskRequeued { cause: RequeueCause::RetryDue, .. } | Event::TaskStarted { .. } => !is_late,
            Event::TaskRequeued { cause, .. } => {
                wait.queued = committed;
                if !matches!(cause, RequeueCause::NotStarted { .. }) {
                    wait.since = at;
                }
                true
            }
            Event::TaskTimedOut { cause: GiveUpCause::QueueTimeout, .. } => due <= at && !is_late,
            _ => true,
        };
        ensure(is_right, "queue-timeout", || format!("{id} times out at {due}, and it is {at}"))
    }
}
