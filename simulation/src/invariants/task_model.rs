//! A model of each task's state from record to record: its definition, pause, open executions and manual
//! changes.
//!
//! It is derived from the records independently of the state under test.

use std::collections::{BTreeMap, BTreeSet};

use escapement_domain::capability::Capability;
use escapement_domain::command::Change;
use escapement_domain::event::Event;
use escapement_domain::execution::state::{CancelCause, Occurrence};
use escapement_domain::identifier::{ExecutionId, TaskId, TenantId};
use escapement_domain::record::Record;
use escapement_domain::task::definition::{Definition, Overlap};
use escapement_domain::task::rules::Rules;
use escapement_domain::timestamp::Timestamp;

use super::independent::has_independent_hosts;
use super::run_origins::RunOrigins;

/// An execution that has not ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenExecution {
    /// Its position in the order of creation.
    pub(super) turn: usize,
    /// Whether it waits for an earlier one of its task.
    pub(super) held: bool,
    /// Whether it must start only when no other execution of its task is in progress.
    pub(super) alone: bool,
    /// Whether it belongs to a backfill, which has its own concurrency limit.
    pub(super) backfill: bool,
    /// The cause of its cancellation request, if any.
    pub(super) stopping: Option<CancelCause>,
    /// Its trigger.
    pub(super) occurrence: Occurrence,
}

/// A task at one moment.
#[derive(Clone, Debug)]
pub(super) struct TaskModel {
    pub(super) definition: Definition,
    pub(super) rules: Rules,
    pub(super) created_at: Timestamp,
    pub(super) paused: bool,
    /// When it was last resumed, if the format records that. Occurrences due by then were deferred.
    pub(super) resumed_at: Timestamp,
    /// How often it fired, excluding manual starts and backfills.
    pub(super) runs: u32,
    /// Manual changes to its occurrences, by scheduled time.
    pub(super) manual_changes: BTreeMap<Timestamp, Change>,
    /// Moved occurrences that have already run.
    ran: BTreeSet<Timestamp>,
    pub(super) open: BTreeMap<ExecutionId, OpenExecution>,
}

impl TaskModel {
    /// The open executions that count for the overlap policy.
    pub(super) fn competing(&self) -> impl Iterator<Item = &OpenExecution> {
        self.open.values().filter(|open| !open.backfill)
    }

    /// Whether it has reached `max_runs`.
    pub(super) fn is_exhausted(&self) -> bool {
        self.rules.max_runs.is_some_and(|most| self.runs >= most)
    }

    /// Once `max_runs` is reached, pending moves are dropped. A move that already ran is kept, so that its
    /// occurrence cannot run again.
    fn drop_moves_if_exhausted(&mut self) {
        if self.is_exhausted() {
            self.manual_changes.retain(|at, change| matches!(change, Change::Skip) || self.ran.contains(at));
        }
    }
}

/// The models of all tasks.
#[derive(Default)]
pub(super) struct TaskModels {
    tasks: BTreeMap<(TenantId, TaskId), TaskModel>,
    opened: usize,
    /// The adopted format version.
    format: u8,
    /// How the runs of chains began.
    pub(super) origins: RunOrigins,
}

impl TaskModels {
    /// The task of a record, if there is one.
    pub(super) fn of(&self, record: &Record) -> Option<&TaskModel> {
        self.tasks.get(&(record.header.tenant, record.event.task()?))
    }

    /// Reads the next record. The steps of a workflow are part of its execution, and do not change the task.
    pub(super) fn follow(&mut self, record: &Record) {
        if record.event.is_of_step() {
            return;
        }
        self.origins.follow(&record.event);
        if let Event::FormatAdopted(version, _) = &record.event {
            self.format = *version;
        }
        let Some(task) = record.event.task() else { return };
        let key = (record.header.tenant, task);
        match &record.event {
            Event::TaskCreated { definition, paused, created_at, .. } => {
                let Ok(definition) = definition.open_definition() else { return };
                let rules = Rules::of(&definition);
                let runs = 0;
                let manual_changes = BTreeMap::new();
                let open = BTreeMap::new();
                let created_at = *created_at;
                let paused = *paused;
                let ran = BTreeSet::new();
                let resumed_at = Timestamp::MIN;
                let created = TaskModel {
                    definition,
                    rules,
                    created_at,
                    paused,
                    resumed_at,
                    runs,
                    manual_changes,
                    ran,
                    open,
                };
                self.tasks.insert(key, created);
            }
            Event::TaskDeleted { .. } => drop(self.tasks.remove(&key)),
            event => {
                self.opened += 1;
                if let Some(model) = self.tasks.get_mut(&key) {
                    model.change(event, self.opened);
                    if matches!(event, Event::TaskResumed { .. })
                        && Capability::HistoryFields.is_in(self.format)
                    {
                        model.resumed_at = record.header.at;
                    }
                }
            }
        }
    }
}

impl TaskModel {
    fn change(&mut self, event: &Event, turn: usize) {
        match event {
            Event::TaskUpdated { definition, .. } => {
                if let Ok(definition) = definition.open_definition() {
                    self.rules = Rules::of(&definition);
                    self.definition = definition;
                }
                self.drop_moves_if_exhausted();
            }
            Event::TaskPaused { .. } => self.paused = true,
            Event::TaskResumed { .. } => self.paused = false,
            Event::TaskOccurrenceChanged { at, change: Change::Restore, .. } => {
                self.manual_changes.remove(at);
            }
            Event::TaskOccurrenceChanged { at, change, .. } => {
                self.manual_changes.insert(*at, *change);
                self.ran.remove(at);
            }
            Event::TaskScheduled { execution, occurrence, held, .. } => {
                let backfill = matches!(occurrence, Occurrence::Backfill { .. });
                // The cluster learns of a lent start when it can no longer prevent it.
                let alone = !backfill
                    && (*held || !matches!(occurrence, Occurrence::Called { .. }))
                    && event.timer().is_none()
                    && event.lent().is_none()
                    && !has_independent_hosts(&self.definition)
                    && self.rules.overlap != Overlap::Allow;
                self.open.insert(
                    *execution,
                    OpenExecution {
                        turn,
                        held: *held,
                        alone,
                        backfill,
                        stopping: None,
                        occurrence: *occurrence,
                    },
                );
                if let Occurrence::Moved(at) = occurrence {
                    self.ran.insert(*at);
                }
                if !backfill && !matches!(occurrence, Occurrence::Manual(_) | Occurrence::Called { .. }) {
                    self.runs += 1;
                    self.drop_moves_if_exhausted();
                }
            }
            // A manual retry never waits.
            Event::TaskReopened { execution, occurrence, .. } => {
                let backfill = matches!(occurrence, Occurrence::Backfill { .. });
                self.open.insert(
                    *execution,
                    OpenExecution {
                        turn,
                        held: false,
                        alone: false,
                        backfill,
                        stopping: None,
                        occurrence: *occurrence,
                    },
                );
            }
            Event::TaskReleased { execution, .. } => {
                if let Some(open) = self.open.get_mut(execution) {
                    open.held = false;
                    open.alone &= self.rules.overlap != Overlap::Allow;
                }
            }
            Event::TaskCancelRequested { execution, cause, .. } => {
                if let Some(open) = self.open.get_mut(execution) {
                    open.stopping = Some(*cause);
                }
            }
            Event::TaskCompleted { execution, .. }
            | Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => drop(self.open.remove(execution)),
            _ => {}
        }
    }
}
