//! The wheel's timers: the next occurrence of every active task, and the end of every execution's wait.
//!
//! Timers are never searched or removed. Each task's slot stores its current deadline, and a timer that
//! expires with another deadline is stale and ignored. Invariants: a taken task is not taken again until it
//! is returned; nothing is taken before its deadline. Does not contain: clocks, the log, or occurrences after
//! the next one.

use std::collections::{BTreeSet, VecDeque};

use escapement_base::identifier::ExecutionId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_base::wheel::Wheel;
use escapement_domain::executions::state::Execution;
use escapement_domain::executions::waits::Wait;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::hosts::loan::LoanEvent;
use escapement_domain::messages::event::{CorrectionEvent, Event};
use escapement_domain::monitoring::monitor::MonitorEvent;
use escapement_domain::starts::StartEvent;
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::state::{Phase, Task};
use escapement_schedule::jitter_of;

/// No timer is armed.
const IDLE: i64 = i64::MIN;
/// Taken and not returned yet.
const TAKEN: i64 = i64::MAX;
/// Number of stale timers tolerated before a sweep.
const STALE_TIMERS_MAX: usize = 65_536;
/// Waits per open execution, including stale ones, tolerated before a sweep.
const WAITS_PER_EXECUTION_MAX: usize = 4;

/// The shortest time after which the timeout of a parked execution is checked again.
const PARKED_POLL_MIN: Span = Span::seconds(1);

/// A wait of an execution.
pub(super) type ExecutionWait = (ExecutionId, Wait);

/// The wheel's timers.
pub(super) struct Timers {
    tasks: Wheel<u32>,
    /// By slot: the current deadline, [`IDLE`], or [`TAKEN`].
    armed: Vec<i64>,
    /// How many of them have a deadline.
    waiting: usize,
    waits: Wheel<ExecutionWait>,
    taken_waits: BTreeSet<ExecutionWait>,
}

/// When a task is due; `None` when it is not to fire.
pub(super) fn deadline_of(task: &Task) -> Option<Timestamp> {
    if task.phase() != Phase::Active {
        return None;
    }
    let next = task.next.map(|next| next.plus(jitter_of(task.id, next, task.rules.jitter)));
    let moved = task.next_moved().map(|(to, _)| to);
    next.into_iter().chain(moved).min()
}

/// Returns the deadline of an execution's wait, if it is still waiting.
fn until(state: &ClusterState, (execution, wait): ExecutionWait) -> Option<Timestamp> {
    state.execution(execution)?.waits().find(|(_, present)| *present == wait).map(|(until, _)| until)
}

/// As [`until`], but a timeout of a parked execution starts again when its hold ends, which is `now` at the earliest.
fn earliest_end(state: &ClusterState, waiting: ExecutionWait, now: Timestamp) -> Option<Timestamp> {
    let until = until(state, waiting)?;
    let open = state.execution(waiting.0)?;
    let timeout = match waiting.1 {
        Wait::Queue { .. } => open.rules.queue_timeout,
        Wait::Whole => open.rules.execution_timeout,
        Wait::Retry { .. } => None,
    };
    let suspended = timeout.filter(|_| state.are_timeouts_suspended(open));
    Some(suspended.map_or(until, |timeout| now.plus(timeout.max(PARKED_POLL_MIN))))
}

impl Timers {
    pub(super) fn new(now: Timestamp) -> Self {
        Self {
            tasks: Wheel::new(now),
            armed: Vec::new(),
            waiting: 0,
            waits: Wheel::new(now),
            taken_waits: BTreeSet::new(),
        }
    }

    /// How many timers there are, stale ones included.
    pub(super) fn len(&self) -> usize {
        self.tasks.len() + self.waits.len()
    }

    /// Arms the timer for a task's next occurrence, unless the task is taken.
    pub(super) fn arm_task(&mut self, task: &Task) {
        self.arm(task.slot, deadline_of(task));
    }

    /// Rearms a slot's timer from the state, unless the task is taken.
    pub(super) fn arm_slot(&mut self, slot: u32, state: &ClusterState) {
        if self.armed.get(slot as usize) != Some(&TAKEN) {
            self.arm(slot, state.tasks().get(slot).and_then(deadline_of));
        }
    }

    fn arm(&mut self, slot: u32, deadline: Option<Timestamp>) {
        let index = slot as usize;
        if index >= self.armed.len() {
            self.armed.resize(index + 1, IDLE);
        }
        let wanted = deadline.map_or(IDLE, |deadline| deadline.0);
        let armed = self.armed[index];
        if armed == wanted || armed == TAKEN {
            return;
        }
        self.armed[index] = wanted;
        self.waiting = self.waiting + usize::from(wanted != IDLE) - usize::from(armed != IDLE);
        if let Some(deadline) = deadline {
            self.tasks.insert(deadline, slot);
            self.drop_stale();
        }
    }

    fn drop_stale(&mut self) {
        if self.tasks.len() > 2 * self.waiting + STALE_TIMERS_MAX {
            let armed = &self.armed;
            self.tasks.retain(|deadline, slot| armed[slot as usize] == deadline.0);
        }
    }

    /// Takes up to `limit` due tasks. Returns whether more may be due.
    pub(super) fn take_tasks(&mut self, now: Timestamp, limit: usize, taken: &mut VecDeque<u32>) -> bool {
        let armed = &mut self.armed;
        let waiting = &mut self.waiting;
        let advance = self.tasks.advance(now, limit, &mut |deadline, slot| {
            if armed[slot as usize] == deadline.0 {
                armed[slot as usize] = TAKEN;
                *waiting -= 1;
                taken.push_back(slot);
            }
        });
        advance.more
    }

    /// Returns a taken task and rearms it from the state, no earlier than `earliest`.
    pub(super) fn release(&mut self, slot: u32, state: &ClusterState, earliest: Timestamp) {
        if let Some(armed) = self.armed.get_mut(slot as usize) {
            *armed = IDLE;
        }
        let deadline = state.tasks().get(slot).and_then(deadline_of);
        self.arm(slot, deadline.map(|deadline| deadline.max(earliest)));
    }

    /// Arms an execution's waits: all of them, or only those that may have started since it was opened.
    pub(super) fn arm_waits(&mut self, execution: &Execution, opened: bool) {
        for (until, wait) in execution.waits().filter(|(_, wait)| opened || *wait != Wait::Whole) {
            let waiting = (execution.id, wait);
            if !self.taken_waits.contains(&waiting) {
                self.waits.insert(until, waiting);
            }
        }
    }

    /// Removes waits that ended early, once there are many.
    pub(super) fn drop_stale_waits(&mut self, state: &ClusterState) {
        if self.waits.len() > WAITS_PER_EXECUTION_MAX * state.executions().len() + STALE_TIMERS_MAX {
            self.waits.retain(|_, waiting| until(state, waiting).is_some());
        }
    }

    /// Takes waits that have ended, at most `limit` of them.
    pub(super) fn take_waits(
        &mut self,
        now: Timestamp,
        limit: usize,
        state: &ClusterState,
    ) -> Vec<ExecutionWait> {
        let mut ended = Vec::new();
        let mut postponed = Vec::new();
        while let remaining @ 1.. = limit.saturating_sub(ended.len() + postponed.len()) {
            let taken = &mut self.taken_waits;
            let advance = self.waits.advance(now, remaining, &mut |_, waiting| match earliest_end(
                state, waiting, now,
            ) {
                Some(until) if until > now => postponed.push((until, waiting)),
                Some(_) if taken.insert(waiting) => ended.push(waiting),
                Some(_) | None => {}
            });
            if !advance.more {
                break;
            }
        }

        for (until, waiting) in postponed {
            self.waits.insert(until, waiting);
        }
        ended
    }

    /// Returns waits whose end was proposed. Those still pending are rearmed, no earlier than `earliest`.
    pub(super) fn release_waits(
        &mut self,
        ended: &[ExecutionWait],
        state: &ClusterState,
        earliest: Timestamp,
    ) {
        for waiting in ended {
            self.taken_waits.remove(waiting);
            if let Some(until) = until(state, *waiting) {
                self.waits.insert(until.max(earliest), *waiting);
            }
        }
    }

    /// Returns a lower bound for the next deadline.
    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        self.tasks.next_deadline().into_iter().chain(self.waits.next_deadline()).min()
    }
}

/// Returns the slot of the task whose next occurrence an event may have changed.
pub(super) fn slot_of(event: &Event) -> Option<u32> {
    match event {
        Event::TaskCreated { slot, .. }
        | Event::TaskUpdated { slot, .. }
        | Event::TaskPaused { slot, .. }
        | Event::TaskResumed { slot, .. }
        | Event::TaskDeleted { slot, .. }
        | Event::TaskScheduled { slot, .. }
        | Event::TaskSkipped { slot, .. }
        | Event::TaskMissed { slot, .. }
        | Event::TaskSuppressed { slot, .. }
        | Event::TaskMoved { slot, .. }
        | Event::TaskOccurrenceChanged { slot, .. }
        | Event::TaskReplanned { slot, .. }
        | Event::Agent(AgentEvent::Loan(LoanEvent { slot, .. }), _)
        | Event::Monitor(MonitorEvent::Due { slot, .. })
        | Event::Corrected(CorrectionEvent::Task { slot, .. }) => Some(*slot),
        _ => None,
    }
}

/// Returns the execution that an event made wait, and whether the event opened it.
pub(super) fn waits_of(event: &Event, state: &ClusterState) -> Option<(ExecutionId, bool)> {
    match event {
        // With a million entries, a task lookup is much faster than an execution lookup.
        Event::TaskScheduled { slot, task, task_version, execution, held: false, .. }
            if !execution.is_step()
                && state.tasks().get(*slot).is_some_and(|now| {
                    let timeout = now.rules.queue_timeout.or(now.rules.execution_timeout);
                    (now.id, now.version, timeout) == (*task, *task_version, None)
                }) =>
        {
            None
        }
        Event::TaskScheduled { execution, .. }
        | Event::TaskReopened { execution, .. }
        | Event::ExecutionRedefined { execution, .. } => Some((*execution, true)),
        Event::Start(event, _) if let StartEvent::DelayEnded { execution, .. } = &**event => {
            Some((*execution, true))
        }
        Event::TaskReleased { execution, .. } if execution.is_step() => Some((*execution, false)),
        Event::TaskRetry { execution, .. }
        | Event::TaskRequeued { execution, .. }
        | Event::Agent(AgentEvent::Deferred { execution, .. }, _) => Some((*execution, false)),
        _ => None,
    }
}
