//! Plays the nodes, hosts, external workers and approvers of a replay.
//!
//! An execution behaves like the recorded one of its task and step whose scheduled time is nearest.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::limits::LEASES_PER_COMMAND_MAX;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::executions::state::{Execution, Holder};
use escapement_domain::hosts::{AgentEnd, AgentRequest, AttemptUpdate};
use escapement_domain::messages::command::{AttemptOutcome, AttemptResult, Origin, Report, Request};
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{Hash, Record};
use escapement_domain::messages::response::Accepted;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::scheduling_rules::{Requirement, SchedulingRules};
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::{ApprovalDecision, WorkflowRequest};

use super::recording::{Recording, Work, WorkKey, work_key};
use super::replay::{Cluster, NODE, TENANT};

/// How long an external worker waits for work. It then asks again.
const POLL: Span = Span::seconds(30);

#[derive(Debug)]
enum Action {
    End(u64, AttemptOutcome),
    Cancel,
    Decide(bool, Option<Sealed>),
}

#[derive(Debug)]
struct OpenExecution<'a> {
    work: Option<&'a Work>,
    rules: Arc<SchedulingRules>,
    /// Today's timeout, if the proposal changes it.
    old_timeout: Option<Span>,
    started_at: Option<Timestamp>,
}

#[derive(Debug, Default)]
struct ExternalQueue {
    tasks: BTreeSet<TaskId>,
    /// The most leases that its tasks have had at once.
    slots: u32,
    leased: u32,
    queued: u32,
}

#[derive(Debug)]
pub(super) struct Workers<'a> {
    recording: &'a Recording,
    old_timeouts: &'a BTreeMap<WorkKey, Span>,
    assumed: Span,
    open: HashMap<ExecutionId, OpenExecution<'a>>,
    /// How many executions have taken the work that is recorded for one time.
    taken: HashMap<(WorkKey, Timestamp), usize>,
    due: BTreeMap<(Timestamp, u64), (ExecutionId, Action)>,
    actions: u64,
    queues: BTreeMap<Arc<str>, ExternalQueue>,
    may_lease: bool,
    /// The tasks with attempts of which nothing is recorded.
    pub(super) unknown: BTreeSet<TaskId>,
    /// Shares times milliseconds, by pool.
    pub(super) pool_use: BTreeMap<Arc<str>, u64>,
}

impl<'a> Workers<'a> {
    pub(super) fn new(
        recording: &'a Recording,
        old_timeouts: &'a BTreeMap<WorkKey, Span>,
        assumed: Span,
    ) -> Self {
        Self {
            recording,
            old_timeouts,
            assumed,
            open: HashMap::new(),
            taken: HashMap::new(),
            due: BTreeMap::new(),
            actions: 0,
            queues: BTreeMap::new(),
            may_lease: false,
            unknown: BTreeSet::new(),
            pool_use: BTreeMap::new(),
        }
    }

    pub(super) fn next(&self) -> Option<Timestamp> {
        self.due.first_key_value().map(|((at, _), _)| *at)
    }

    fn plan(&mut self, at: Timestamp, execution: ExecutionId, action: Action) {
        self.actions += 1;
        self.due.insert((at, self.actions), (execution, action));
    }

    /// The work of the same time, or else the nearest that says how an attempt or approval went.
    fn work_for(&mut self, open: &Execution) -> (Option<&'a Work>, bool) {
        let (key, at) = (work_key(open.task, open.binding.as_deref()), open.scheduled_at);
        let of_step = || {
            self.recording
                .work
                .range((key.0, key.1.clone(), None)..)
                .next()
                .filter(|(it, _)| (it.0, &it.1) == (key.0, &key.1))
        };
        let Some(all) = self.recording.work.get(&key).or_else(|| Some(of_step()?.1)) else {
            return (None, false);
        };
        let (first, end) =
            (all.partition_point(|it| it.scheduled_at < at), all.partition_point(|it| it.scheduled_at <= at));
        let position = if end - first > 1 {
            *self.taken.entry((key, at)).and_modify(|it| *it += 1).or_default()
        } else {
            0
        };
        let is_known = |work: &&Work| !work.attempts.is_empty() || work.decision.is_some();
        if let Some(same) = all[first..end].get(position).filter(|it| {
            is_known(it)
                || it.cancelled_after.is_some()
                || matches!(open.rules.requirement, Requirement::Approval { .. })
        }) {
            return (Some(same), true);
        }
        let near =
            all[..first].iter().rev().find(is_known).into_iter().chain(all[first..].iter().find(is_known));
        (near.min_by_key(|it| it.scheduled_at.0.abs_diff(at.0)), false)
    }

    fn opened(&mut self, open: &Execution, now: Timestamp) {
        let (work, is_same) = self.work_for(open);
        if let Some(after) = work.filter(|_| is_same).and_then(|work| work.cancelled_after) {
            self.plan(now.plus(after), open.id, Action::Cancel);
        }
        if matches!(open.rules.requirement, Requirement::Approval { .. }) {
            self.unknown.extend(work.is_none().then_some(open.task));
            if let Some((after, is_granted)) = work.map_or(Some((self.assumed, true)), |work| work.decision) {
                let values = work.and_then(|work| work.approved_values.clone());
                self.plan(now.plus(after), open.id, Action::Decide(is_granted, values));
            }
        }
        if let Requirement::Queue(name) = &open.rules.requirement {
            let queue = self.queues.entry(name.clone()).or_default();
            queue.queued += 1;
            if queue.tasks.insert(open.task) {
                let mut changes: Vec<_> =
                    queue.tasks.iter().filter_map(|task| self.recording.leases.get(task)).flatten().collect();
                changes.sort_unstable();
                let levels = changes.into_iter().scan(0_u32, |level, (_, by)| {
                    *level = level.saturating_add_signed(*by);
                    Some(*level)
                });
                queue.slots = levels.max().unwrap_or(1).max(1);
            }
        }
        let step = open.binding.as_ref().and_then(|it| it.step.clone());
        let old_timeout = self.old_timeouts.get(&(open.task, step, None)).copied();
        self.open.insert(
            open.id,
            OpenExecution { work, old_timeout, rules: open.rules.clone(), started_at: None },
        );
    }

    fn started(&mut self, (task, id): (TaskId, ExecutionId), attempt: u32, token: u64, now: Timestamp) {
        let Some(open) = self.open.get(&id) else { return };
        let attempts = open.work.map_or(&[][..], |work| &work.attempts);
        let timeout = open.rules.timeout;
        let old_timeout = open.old_timeout.unwrap_or(timeout);
        let succeeded = AttemptOutcome::Succeeded(None);
        let (took, outcome) = match attempts.get(attempt as usize - 1).or(attempts.last()) {
            None => {
                self.unknown.insert(task);
                (self.assumed, succeeded)
            }
            // It was stopped, or is still running, so only a lower bound is known.
            Some((took, outcome)) if matches!(outcome.as_deref(), None | Some(AttemptOutcome::Cancelled)) => {
                (Span(took.0 + super::TOLERANCE.0), succeeded)
            }
            // Nothing says that it would have used more time than it had.
            Some((took, Some(outcome))) if **outcome == AttemptOutcome::TimedOut => {
                (timeout.min(old_timeout).min(*took), AttemptOutcome::TimedOut)
            }
            Some((took, outcome)) => (*took, outcome.as_deref().cloned().unwrap_or(succeeded)),
        };
        // A recorded duration includes latency, so it may exceed a timeout that the attempt has met.
        let slack = if timeout < old_timeout { Span::ZERO } else { super::TOLERANCE };
        let is_too_long = took.0 > timeout.0 + slack.0;
        let (took, outcome) = if is_too_long { (timeout, AttemptOutcome::TimedOut) } else { (took, outcome) };
        self.plan(now.plus(took), id, Action::End(token, outcome));
    }

    fn released(&mut self, id: ExecutionId, now: Timestamp) {
        let Some(open) = self.open.get_mut(&id) else { return };
        let Some(start) = open.started_at.take() else { return };
        for (pool, share) in open.rules.claims.iter().flat_map(|claims| &claims.resources) {
            *self.pool_use.entry(pool.clone()).or_default() += u64::from(*share) * now.since(start).0;
        }
        if let Some(queue) = open.queue().and_then(|name| self.queues.get_mut(name)) {
            queue.leased -= 1;
        }
    }

    pub(super) fn take(&mut self, record: &Record, state: &ClusterState) {
        let now = record.header.at;
        self.may_lease |= !matches!(record.event, Event::CommandAnswered { .. });
        match &record.event {
            Event::TaskScheduled { execution, .. } => {
                state.execution(*execution).into_iter().for_each(|open| self.opened(open, now))
            }
            Event::TaskStarted { task, execution, attempt, holder, token_offset } => {
                let Some(open) = self.open.get_mut(execution) else { return };
                open.started_at = Some(now);
                open.queue()
                    .and_then(|name| self.queues.get_mut(name))
                    .into_iter()
                    .for_each(|queue| queue.leased += 1);
                if !matches!(holder, Holder::Cluster { .. }) {
                    self.started((*task, *execution), *attempt, record.header.sequence + token_offset, now);
                }
            }
            Event::TaskCancelRequested { execution, .. } => {
                if let Some(grant) = state.execution(*execution).and_then(|open| open.grant()) {
                    self.plan(now, *execution, Action::End(grant.token, AttemptOutcome::Cancelled));
                }
            }
            Event::TaskRetry { execution, .. } | Event::TaskRequeued { execution, .. } => {
                self.released(*execution, now)
            }
            Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => {
                self.released(*execution, now);
                let ended = self.open.remove(execution);
                ended
                    .as_ref()
                    .and_then(|open| self.queues.get_mut(open.queue()?))
                    .into_iter()
                    .for_each(|queue| queue.queued -= 1);
            }
            _ => {}
        }
    }

    /// Lets the external workers with free slots ask for work. Returns whether one got some.
    pub(super) fn lease(&mut self, cluster: &mut Cluster) -> bool {
        let may_lease = std::mem::take(&mut self.may_lease);
        let mut has_leased = false;
        for (name, queue) in
            self.queues.iter().filter(|(_, it)| may_lease && it.leased < it.slots.min(it.queued))
        {
            let most =
                (queue.slots - queue.leased).min(u32::try_from(LEASES_PER_COMMAND_MAX).unwrap_or(u32::MAX));
            let request = Request::Lease {
                queue: name.clone(),
                worker: "worker".into(),
                most,
                lease: POLL,
                wait: POLL,
            };
            has_leased |=
                matches!(cluster.submit(request), Ok(Accepted::Leased(leased)) if !leased.is_empty());
        }
        has_leased
    }

    /// Reports the ends, cancellations and decisions that are due.
    pub(super) fn finish_due(&mut self, cluster: &mut Cluster) {
        let now = cluster.leader.now();
        while let Some((execution, action)) =
            self.due.first_entry().filter(|it| it.key().0 <= now).map(|it| it.remove())
        {
            let Some(open) = cluster.leader.state().execution(execution) else { continue };
            let _ = match action {
                Action::Cancel => cluster.submit(Request::CancelExecution { execution }),
                Action::Decide(is_granted, parameters) => {
                    let decision = ApprovalDecision {
                        execution,
                        is_granted,
                        comment: None,
                        artifacts: Hash::default(),
                        parameters,
                    };
                    cluster.request(
                        None,
                        "approver",
                        Request::Workflow(WorkflowRequest::Decide(decision), Since),
                    )
                }
                Action::End(token, outcome) => {
                    let Some(grant) = open.grant().filter(|grant| grant.token == token) else { continue };
                    if grant.is_leased() {
                        let _ = cluster.submit(Request::CompleteAttempt { execution, token, outcome });
                        continue;
                    }
                    let result = AttemptResult {
                        execution,
                        tenant: TENANT,
                        token,
                        started_at: grant.since,
                        finished_at: now,
                        outcome,
                        usage: None,
                        artifacts: Vec::new(),
                    };
                    self.actions += 1;
                    let request = match open.agent() {
                        Some(agent) => {
                            let end = Some(AgentEnd::Finished(Box::new(result)));
                            Request::Agent(
                                AgentRequest::UpdateAttempts(vec![AttemptUpdate {
                                    agent,
                                    execution,
                                    token,
                                    stored_on: None,
                                    end,
                                }]),
                                Since,
                            )
                        }
                        None => Request::Report(Report {
                            node: NODE.0,
                            incarnation: NODE.1,
                            sequence: self.actions,
                            results: vec![result],
                        }),
                    };
                    cluster.leader.apply(Origin::Scheduler, request)
                }
            };
        }
    }

    /// Counts the shares that are still held.
    pub(super) fn close(&mut self, end: Timestamp) {
        for id in Vec::from_iter(self.open.keys().copied()) {
            self.released(id, end);
        }
    }
}

impl OpenExecution<'_> {
    fn queue(&self) -> Option<&Arc<str>> {
        if let Requirement::Queue(name) = &self.rules.requirement { Some(name) } else { None }
    }
}
