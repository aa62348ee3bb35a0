//! One tenant's waiting executions, grouped by the resources they need.
//!
//! A queue class holds all executions with the same priority, requirement and demands: if its head cannot
//! pass the limits, none of them can. Within a class, executions that depend on a per-task limit or on a
//! breaker are in separate sub-queues, so they block no others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{ExecutionId, TaskId};

use super::limits::ConcurrencyLimit;
use crate::state::assertions::Asserted as _;
use crate::tasks::scheduling_rules::Requirement;

/// The properties that all executions of a queue class share.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueClassKey {
    /// How far below the highest priority.
    pub(super) level: u8,
    /// The capability that a worker needs.
    pub(super) requirement: Requirement,
    /// The amount needed from each limit, in order.
    pub(super) demands: Vec<(ConcurrencyLimit, u32)>,
}

/// The additional admission conditions of a sub-queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SubQueue {
    /// The task and its concurrency limit.
    pub(super) task: Option<(TaskId, u32)>,
    /// The target whose breaker must allow the call.
    pub(super) target: Option<Arc<str>>,
}

/// A condition that admits a sub-queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AdmissionCondition {
    Task(TaskId),
    Target(Arc<str>),
}

impl SubQueue {
    pub(super) fn conditions(&self) -> impl Iterator<Item = AdmissionCondition> {
        let task = self.task.map(|(task, _)| AdmissionCondition::Task(task));
        task.into_iter().chain(self.target.clone().map(AdmissionCondition::Target))
    }
}

/// Waiting executions with identical needs.
#[derive(Clone, Debug, Default)]
pub(super) struct QueueClass {
    sub_queues: BTreeMap<SubQueue, Waiting>,
    /// The head of each admitted sub-queue, by turn.
    heads: BTreeSet<(u64, SubQueue)>,
    /// The limit that blocks its head.
    pub(super) blocked: Option<ConcurrencyLimit>,
    /// Whether only limits can block it. Only then does it have a place in their wait lists.
    pub(super) in_wait_lists: bool,
    pub(super) length: usize,
}

#[derive(Clone, Debug, Default)]
struct Waiting {
    turns: BTreeMap<u64, ExecutionId>,
    /// Executions that their [key](super::keys) holds back.
    parked: BTreeMap<u64, ExecutionId>,
    admitted: bool,
}

impl QueueClass {
    /// The turn of its first admitted execution.
    pub(super) fn head(&self) -> Option<u64> {
        self.heads.first().map(|(turn, _)| *turn)
    }

    /// The class's first admitted execution.
    pub(super) fn first(&self) -> Option<ExecutionId> {
        let (turn, sub_queue) = self.heads.first()?;
        self.sub_queues.get(sub_queue)?.turns.get(turn).copied()
    }

    /// Whether its head is runnable.
    pub(super) fn is_runnable(&self) -> bool {
        self.blocked.is_none() && !self.heads.is_empty()
    }

    pub(super) fn has_sub_queue(&self, sub_queue: &SubQueue) -> bool {
        self.sub_queues.contains_key(sub_queue)
    }

    /// Adds a sub-queue.
    pub(super) fn add(&mut self, sub_queue: SubQueue, admitted: bool) {
        self.sub_queues.insert(sub_queue, Waiting { admitted, ..Waiting::default() });
    }

    /// Adds an execution to an existing sub-queue. Returns whether the head of the class changed.
    pub(super) fn push(&mut self, sub_queue: &SubQueue, turn: u64, id: ExecutionId) -> bool {
        let before = self.head();
        let Some(waiting) = self.sub_queues.get_mut(sub_queue).asserted("the sub-queue was added") else {
            return false;
        };
        let first = waiting.turns.first_key_value().map(|(turn, _)| *turn);
        if waiting.turns.insert(turn, id).is_none() {
            self.length += 1;
        }
        if waiting.admitted && first.is_none_or(|first| turn < first) {
            if let Some(first) = first {
                self.heads.remove(&(first, sub_queue.clone())).asserted("an admitted sub-queue has a head");
            }
            self.heads.insert((turn, sub_queue.clone()));
        }
        self.head() != before
    }

    /// Adds a parked execution to an existing sub-queue.
    pub(super) fn push_parked(&mut self, sub_queue: &SubQueue, turn: u64, id: ExecutionId) {
        if let Some(waiting) = self.sub_queues.get_mut(sub_queue).asserted("the sub-queue was added") {
            self.length += usize::from(waiting.parked.insert(turn, id).is_none());
        }
    }

    /// Parks one turn and unparks another. Returns whether the head of the class changed.
    pub(super) fn exchange(&mut self, sub_queue: &SubQueue, park: Option<u64>, unpark: Option<u64>) -> bool {
        let before = self.head();
        let Some(waiting) =
            self.sub_queues.get_mut(sub_queue).asserted("a key lists only existing sub-queues")
        else {
            return false;
        };
        let head = |waiting: &Waiting| {
            waiting.turns.keys().next().filter(|_| waiting.admitted).map(|turn| (*turn, sub_queue.clone()))
        };
        if let Some(head) = head(waiting) {
            self.heads.remove(&head).asserted("an admitted sub-queue has a head");
        }
        waiting.parked.extend(park.and_then(|turn| waiting.turns.remove_entry(&turn)));
        waiting.turns.extend(unpark.and_then(|turn| waiting.parked.remove_entry(&turn)));
        self.heads.extend(head(waiting));
        self.head() != before
    }

    /// Removes an execution. Returns `None` if it was absent, otherwise whether its sub-queue is now empty.
    pub(super) fn remove(&mut self, sub_queue: &SubQueue, turn: u64) -> Option<bool> {
        let waiting = self.sub_queues.get_mut(sub_queue)?;
        let first = waiting.turns.first_key_value().map(|(turn, _)| *turn);
        waiting.turns.remove(&turn).or_else(|| waiting.parked.remove(&turn))?;
        self.length -= 1;
        let next = waiting.turns.first_key_value().map(|(turn, _)| *turn);
        if waiting.admitted && first == Some(turn) {
            self.heads.remove(&(turn, sub_queue.clone()));
            if let Some(next) = next {
                self.heads.insert((next, sub_queue.clone()));
            }
        }
        let nothing_left = waiting.turns.is_empty() && waiting.parked.is_empty();
        if nothing_left {
            self.sub_queues.remove(sub_queue);
        }
        Some(nothing_left)
    }

    /// Sets whether a sub-queue is admitted. Returns whether the head of the class changed.
    pub(super) fn admit(&mut self, sub_queue: &SubQueue, admitted: bool) -> bool {
        let before = self.head();
        let Some(waiting) =
            self.sub_queues.get_mut(sub_queue).asserted("a condition lists only existing sub-queues")
        else {
            return false;
        };
        waiting.admitted = admitted;
        if let Some((turn, _)) = waiting.turns.first_key_value() {
            let head = (*turn, sub_queue.clone());
            if admitted {
                self.heads.insert(head)
            } else {
                self.heads.remove(&head)
            };
        }
        self.head() != before
    }

    /// How many of its executions call a target.
    pub(super) fn waiting_for_target(&self, target: &str) -> usize {
        let sub_queues =
            self.sub_queues.iter().filter(|(sub_queue, _)| sub_queue.target.as_deref() == Some(target));
        sub_queues.map(|(_, waiting)| waiting.turns.len() + waiting.parked.len()).sum()
    }

    /// The first execution of each sub-queue, except those that their key holds back.
    pub(super) fn first_of_each(&self) -> impl Iterator<Item = ExecutionId> {
        self.sub_queues.values().filter_map(|waiting| waiting.turns.values().next().copied())
    }

    /// The admitted sub-queues, each with its first turn and the number of its unparked executions.
    pub(super) fn admitted(&self) -> impl Iterator<Item = (u64, &SubQueue, usize)> {
        let length = |sub_queue| self.sub_queues.get(sub_queue).map_or(0, |waiting| waiting.turns.len());
        self.heads.iter().map(move |(turn, sub_queue)| (*turn, sub_queue, length(sub_queue)))
    }

    pub(super) fn first_turn(&self, sub_queue: &SubQueue) -> Option<u64> {
        self.sub_queues.get(sub_queue)?.turns.first_key_value().map(|(turn, _)| *turn)
    }

    pub(super) fn parked(&self, sub_queue: &SubQueue, turn: u64) -> Option<ExecutionId> {
        self.sub_queues.get(sub_queue)?.parked.get(&turn).copied()
    }

    /// All of its executions, unordered.
    pub(super) fn all(&self) -> impl Iterator<Item = (u64, ExecutionId)> {
        self.sub_queues
            .values()
            .flat_map(|waiting| waiting.turns.iter().chain(&waiting.parked))
            .map(|(turn, id)| (*turn, *id))
    }
}
