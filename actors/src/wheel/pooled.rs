//! Plans the tasks whose schedules are not [quick](Timetable::is_quick), in the [pool](crate::pool) and without a lock on the state.
//!
//! A piece works on copies of its tasks. Its result may be outdated when it is proposed, like any proposal, and the state then
//! ignores it.
//!
//! Invariants: a tenant has at most one piece under way; every task that is taken from the timers comes back as a [`Fire`].

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use escapement_base::identifier::TenantId;
use escapement_domain::messages::command::{Due, Replanned};
use escapement_domain::state::ClusterState;
use escapement_domain::tasks::plan::Timetable;
use escapement_domain::tasks::state::Task;
use escapement_schedule::calendar::Calendar;

use super::planning::{OCCURRENCES_PER_TASK_MAX, due_items, guarded};
use super::timetables::Timetables;
use crate::ports::Clock;

/// The tasks that are copied for one piece.
const PIECE_TASKS_MAX: usize = 256;
/// After this time, a piece begins no further task.
const PIECE_TIME_MAX: Duration = Duration::from_millis(20);

/// The tasks that wait for the pool, by tenant.
#[derive(Default)]
pub(super) struct PooledPlanning {
    tenants: BTreeMap<TenantId, WaitingTasks>,
    /// The tenants that have waiting tasks, and no piece under way.
    ready: BTreeSet<TenantId>,
}

#[derive(Default)]
struct WaitingTasks {
    /// The slots that were taken from the timers.
    due: VecDeque<u32>,
    /// The slots whose business days may have changed.
    unchecked: VecDeque<u32>,
    /// The same slots, so that none waits twice.
    listed: BTreeSet<u32>,
    has_piece: bool,
}

/// Some tasks of one tenant.
pub(super) struct Piece {
    tenant: TenantId,
    pub(super) tenant_name: Arc<str>,
    waiting: VecDeque<TaskCopy>,
    compiled: Vec<(u32, u64, Timetable)>,
    pub(super) fires: Vec<Fire>,
    pub(super) corrections: Vec<Replanned>,
}

struct TaskCopy {
    task: Task,
    revision: u64,
    calendars: Vec<Arc<Calendar>>,
    cached: Option<Timetable>,
    is_due: bool,
}

/// The plan of a task that was taken from the timers.
pub(super) struct Fire {
    pub(super) slot: u32,
    /// `None` if it cannot be planned.
    pub(super) items: Option<Vec<Due>>,
}

impl PooledPlanning {
    /// Adds a task that was taken from the timers.
    pub(super) fn add_due(&mut self, task: &Task) {
        self.waiting(task.tenant).due.push_back(task.slot);
    }

    /// Adds a task whose next instant may need a correction.
    pub(super) fn add_unchecked(&mut self, task: &Task) {
        let waiting = self.waiting(task.tenant);
        if waiting.listed.insert(task.slot) {
            waiting.unchecked.push_back(task.slot);
        }
    }

    fn waiting(&mut self, tenant: TenantId) -> &mut WaitingTasks {
        let waiting = self.tenants.entry(tenant).or_default();
        if !waiting.has_piece {
            self.ready.insert(tenant);
        }
        waiting
    }

    /// Whether [`Self::next_piece`] has one.
    pub(super) fn is_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    /// Takes the next tasks of a tenant without a piece, the due ones first.
    pub(super) fn next_piece(&mut self, state: &ClusterState, timetables: &Timetables) -> Option<Piece> {
        let tenant = self.ready.pop_first()?;
        let waiting = self.tenants.entry(tenant).or_default();
        waiting.has_piece = true;
        let mut piece = Piece {
            tenant,
            tenant_name: state.tenant_name(tenant).cloned().unwrap_or_default(),
            waiting: VecDeque::new(),
            compiled: Vec::new(),
            fires: Vec::new(),
            corrections: Vec::new(),
        };

        for _ in 0..PIECE_TASKS_MAX {
            let is_due = !waiting.due.is_empty();
            let Some(slot) = waiting.due.pop_front().or_else(|| waiting.unchecked.pop_front()) else { break };
            if !is_due {
                waiting.listed.remove(&slot);
            }
            // It may have been deleted, and its slot reused.
            match state.tasks().get(slot).filter(|task| task.tenant == tenant) {
                Some(task) => {
                    let revision = state.revision(task);
                    let calendars = state.calendars().named_by(task);
                    let cached = timetables.get(slot, revision).cloned();
                    piece.waiting.push_back(TaskCopy {
                        task: task.clone(),
                        revision,
                        calendars,
                        cached,
                        is_due,
                    });
                }
                None if is_due => piece.fires.push(Fire { slot, items: Some(Vec::new()) }),
                None => {}
            }
        }
        Some(piece)
    }

    /// Takes back the tasks for which a piece had no time, and caches the timetables that it has compiled.
    pub(super) fn finish(&mut self, piece: &mut Piece, timetables: &mut Timetables) {
        for (slot, revision, timetable) in piece.compiled.drain(..) {
            timetables.insert(slot, revision, timetable);
        }

        let mut waiting = self.tenants.remove(&piece.tenant).unwrap_or_default();
        for TaskCopy { task, is_due, .. } in piece.waiting.drain(..).rev() {
            if is_due {
                waiting.due.push_front(task.slot);
            } else if waiting.listed.insert(task.slot) {
                waiting.unchecked.push_front(task.slot);
            }
        }
        if !waiting.due.is_empty() || !waiting.unchecked.is_empty() {
            self.tenants.insert(piece.tenant, WaitingTasks { has_piece: false, ..waiting });
            self.ready.insert(piece.tenant);
        }
    }
}

impl Piece {
    /// Plans its tasks until its time is over.
    pub(super) fn plan(mut self, clock: &dyn Clock) -> Self {
        let end = clock.monotonic() + PIECE_TIME_MAX;
        while let Some(TaskCopy { task, revision, calendars, cached, is_due }) = self.waiting.pop_front() {
            let items = guarded(&task, || {
                let is_new = cached.is_none();
                let timetable = cached.map_or_else(|| Timetable::of(&task, calendars), Ok)?;
                // A due task does not fire before its correction, so that cannot wait for the other checks.
                self.corrections.extend(timetable.correction(&task, revision));
                if !is_due {
                    return Ok(Vec::new());
                }

                let items = due_items(&task, revision, &timetable, clock.now(), OCCURRENCES_PER_TASK_MAX);
                if is_new {
                    self.compiled.push((task.slot, revision, timetable));
                }
                Ok(items)
            });
            if is_due {
                self.fires.push(Fire { slot: task.slot, items });
            }
            if clock.monotonic() >= end {
                break;
            }
        }
        self
    }
}

#[cfg(test)]
mod tests;
