//! Limits per key: a task's concurrency and rate for each value of a parameter.
//!
//! An execution with a key is parked in its sub-queue. Only the oldest of each key is unparked, and only while the key
//! admits it. Keys are therefore not sub-queues, and a change of the task's own limit or breaker never visits them.
//!
//! Invariant: a key has state only while it has queued or running executions, or recent starts under a rate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::footprint;
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_base::planted::Bug;
use escapement_base::rate::Rate;
use escapement_base::timestamp::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::classes::{QueueClassKey, SubQueue};
use super::tenant_queue::{TenantQueue, count};
use super::waits::WaitsFor;
use crate::executions::state::Execution;
use crate::messages::record::Hash;
use crate::state::assertions::Asserted as _;
use crate::tasks::claims::PerKey;

/// What a key with queued executions counts for.
const QUEUED_KEY_BYTES: usize = 400;

/// A task and the digest of a parameter's value. Values can be large, and a key can outlive its executions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Key(TaskId, [u8; 16]);

footprint! { flat Key: 32, }

impl Key {
    /// The key of an execution and its limits; `None` if its definition has no `per_key`.
    pub(super) fn of(execution: &Execution) -> Option<(Self, &Arc<PerKey>)> {
        let limits = execution.rules.claims.as_ref()?.per_key.as_ref()?;
        Some((Self::new(execution.task, limits, execution.parameters())?, limits))
    }

    pub(super) fn new(task: TaskId, limits: &PerKey, parameters: Option<&str>) -> Option<Self> {
        let values: BTreeMap<String, &RawValue> =
            parameters.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
        let json = values.get(&limits.parameter).map_or("null", |value| value.get());
        let text: Option<String> = serde_json::from_str(json).ok();
        let digest = Hash::of(text.as_deref().unwrap_or(json).as_bytes());
        Some(Self(task, *digest.0.first_chunk()?))
    }
}

/// The queued and running executions of one tenant's keys.
#[derive(Clone, Debug, Default)]
pub(super) struct Keys {
    /// A key has several queues only if its executions differ in priority or definition.
    queued: BTreeMap<Key, Vec<KeyQueue>>,
    running: BTreeMap<Key, u32>,
}

footprint! {
    Keys, 48 {
        heap: running;
        estimated: queued = queued.len() * QUEUED_KEY_BYTES;
    }
}

/// The queued executions with the same key, sub-queue and limits.
#[derive(Clone, Debug)]
struct KeyQueue {
    place: (QueueClassKey, SubQueue),
    limits: Arc<PerKey>,
    turns: BTreeSet<u64>,
    unparked: Option<u64>,
}

impl Keys {
    /// Whether an execution with this key and rate is queued.
    pub(super) fn is_awaited(&self, key: Key, rate: Rate) -> bool {
        self.queued.get(&key).into_iter().flatten().any(|queue| queue.limits.rate == Some(rate))
    }
}

impl TenantQueue {
    /// Registers an execution that was parked in its sub-queue.
    pub(super) fn push_keyed(&mut self, execution: &Execution, key: Key, limits: &Arc<PerKey>) {
        let place = self.place_of(execution);
        let queues = self.keys.queued.entry(key).or_insert_with(|| Vec::with_capacity(1));
        match queues.iter_mut().find(|queue| queue.place == place && queue.limits == *limits) {
            Some(queue) => drop(queue.turns.insert(execution.turn)),
            None => {
                let turns = [execution.turn].into();
                queues.push(KeyQueue { place, limits: limits.clone(), turns, unparked: None });
            }
        }
        self.recheck_key(key, limits.rate);
    }

    /// Unregisters an execution that was removed from its sub-queue.
    pub(super) fn remove_keyed(&mut self, execution: &Execution) {
        let Some((key, limits)) = Key::of(execution) else { return };
        let Some(queues) =
            self.keys.queued.get_mut(&key).asserted("a queued execution is listed under its key")
        else {
            return;
        };
        queues.retain_mut(|queue| {
            queue.turns.remove(&execution.turn);
            queue.unparked.take_if(|turn| *turn == execution.turn);
            !queue.turns.is_empty()
        });
        if queues.is_empty() {
            self.keys.queued.remove(&key);
        }
        self.recheck_key(key, limits.rate);
    }

    pub(super) fn change_running_of_key(&mut self, execution: &Execution, by: i32) {
        let Some((key, _)) = Key::of(execution) else { return };
        let by = if by < 0 && Bug::FreedKey.is_planted() { i32::MIN } else { by };
        count(&mut self.keys.running, &key, by);
        self.recheck_key(key, None);
    }

    /// The first execution of each key that its limits hold back, among so many keys.
    pub(super) fn first_of_keys(&self, count: usize) -> impl Iterator<Item = ExecutionId> {
        let queues = self.keys.queued.values().take(count).flatten().filter(|queue| queue.unparked.is_none());
        queues.filter_map(|queue| {
            self.classes.get(&queue.place.0)?.parked(&queue.place.1, *queue.turns.first()?)
        })
    }

    /// How many more executions than the unparked ones so many keys would admit at once, by the first turn of their
    /// sub-queue. It can be negative, because a key has one unparked execution for each priority.
    pub(super) fn key_corrections(&self, count: usize, now: Timestamp) -> BTreeMap<u64, i64> {
        let mut corrections = BTreeMap::new();
        for (key, queues) in self.keys.queued.iter().take(count) {
            let running = self.keys.running.get(key).copied().unwrap_or(0);
            let mut taken = 0;
            for KeyQueue { place, limits, turns, .. } in queues.iter().filter(|it| it.unparked.is_some()) {
                let slots = limits.max_concurrent.unwrap_or(u32::MAX).saturating_sub(running);
                let starts = limits.rate.map_or(u64::MAX, |rate| {
                    let window = self.rates.of_keys.get(&(*key, rate));
                    u64::from(rate.count).saturating_sub(window.map_or(0, |window| window.started(now)))
                });
                let admitted = starts.min(slots.into()).saturating_sub(taken).min(turns.len() as u64);
                taken += admitted;

                if admitted != 1
                    && let Some(turn) = self.classes.get(&place.0).and_then(|it| it.first_turn(&place.1))
                {
                    *corrections.entry(turn).or_default() += admitted.cast_signed() - 1;
                }
            }
        }
        corrections
    }

    /// The limit that keeps a key from starting another attempt.
    pub(super) fn key_obstacle(&self, key: Key, limits: &PerKey) -> Option<WaitsFor> {
        let running = self.keys.running.get(&key).copied().unwrap_or(0);
        if let Some(most) = limits.max_concurrent.filter(|most| running >= *most) {
            return Some(WaitsFor::KeySlot(most));
        }
        let window = self.rates.of_keys.get(&(key, limits.rate?))?;
        (!window.has(1)).then_some(WaitsFor::KeyRate(window.rate))
    }

    /// Parks or unparks the oldest executions of a key. `rate` names the window whose renewal may have changed.
    pub(super) fn recheck_key(&mut self, key: Key, rate: Option<Rate>) {
        if let Some(rate) = rate {
            self.schedule_renewal(key, rate);
        }
        let Some(mut queues) = self.keys.queued.get_mut(&key).map(std::mem::take) else { return };
        for queue in &mut queues {
            let first =
                queue.turns.first().copied().filter(|_| self.key_obstacle(key, &queue.limits).is_none());
            let before = std::mem::replace(&mut queue.unparked, first);
            let (class_key, sub_queue) = &queue.place;
            if before != first
                && self
                    .classes
                    .get_mut(class_key)
                    .is_some_and(|class| class.exchange(sub_queue, before, first))
            {
                self.touch(class_key.clone());
            }
        }
        self.keys.queued.insert(key, queues);
    }
}
