//! A model of each task's state from record to record: its definition, pause, open executions and manual
//! changes.
//!
//! It is derived from the records independently of the state under test.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{CommandId, ExecutionId, TaskId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::inputs::StartOptions;
use escapement_domain::executions::state::{CancelCause, Occurrence};
use escapement_domain::messages::command::OccurrenceOverride;
use escapement_domain::messages::event::{Event, RequeueCause};
use escapement_domain::messages::record::Record;
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::definition::{Definition, Overlap};
use escapement_domain::tasks::scheduling_rules::SchedulingRules;

use super::independent::has_independent_hosts;
use super::run_origins::RunOrigins;

/// An execution that has not ended.
#[derive(Clone, Debug)]
pub(super) struct OpenExecution {
    /// Its position in the order in which executions were opened or released.
    pub(super) turn: usize,
    /// Its position among those that wait.
    pub(super) arrival: usize,
    /// Whether it waits for an earlier one of its task.
    pub(super) held: bool,
    /// Whether it must start only when no other execution of its task is in progress.
    pub(super) alone: bool,
    /// Whether it belongs to a backfill that may overlap with the other executions of its task.
    pub(super) backfill: bool,
    /// The cause of its cancellation request, if any.
    pub(super) stopping: Option<CancelCause>,
    /// Its trigger.
    pub(super) occurrence: Occurrence,
    /// Its key, priority and override, and its delay until that ends.
    pub(super) options: StartOptions,
    pub(super) is_running: bool,
    /// Whether an attempt has failed or was lost.
    was_tried: bool,
}

impl OpenExecution {
    /// `is_serial` says that it must take turns even in a backfill, whatever its options say.
    fn new(turn: usize, occurrence: Occurrence, options: &StartOptions, is_serial: bool) -> Self {
        let backfill = matches!(occurrence, Occurrence::Backfill { .. })
            && !is_serial
            && !options.is_catch_up
            && !options.is_exclusive;
        Self {
            turn,
            arrival: turn,
            held: false,
            alone: false,
            backfill,
            stopping: None,
            occurrence,
            options: options.clone(),
            is_running: false,
            was_tried: false,
        }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.is_running || self.was_tried
    }

    pub(super) fn is_call(&self) -> bool {
        matches!(self.occurrence, Occurrence::Called { .. })
    }

    /// Whether its manual retry waits for its turn, if the format has that rule. A timer never waits.
    pub(super) fn takes_turns(&self) -> bool {
        !self.backfill && !matches!(self.occurrence, Occurrence::Timer { .. })
    }

    /// Whether it has a watermark.
    pub(super) fn is_load(&self) -> bool {
        self.options.awaits_watermarks || self.options.moves_watermarks
    }

    /// Whether an enforced calendar applies to it.
    pub(super) fn obeys_calendars(&self) -> bool {
        !self.has_begun() && self.options.override_reason.is_none()
    }

    /// `is_exclusive` says whether its task keeps whole executions apart.
    fn change(&mut self, event: &Event, turn: usize, is_exclusive: bool) {
        match event {
            Event::TaskReleased { .. } => {
                self.held = false;
                self.alone = is_exclusive;
                self.turn = turn;
            }
            Event::TaskCancelRequested { cause, .. } => self.stopping = Some(*cause),
            Event::TaskStarted { .. } => self.is_running = true,
            Event::TaskRetry { .. } => {
                self.is_running = false;
                self.was_tried = true;
            }
            Event::TaskRequeued { cause: RequeueCause::RetryDue, .. } => self.arrival = turn,
            Event::TaskRequeued { cause, .. } => {
                self.is_running = false;
                self.was_tried |= cause.lost_token().is_some();
            }
            _ => match event.start_event() {
                Some(StartEvent::Yielded { .. }) => self.held = true,
                Some(StartEvent::DelayEnded { .. }) => self.options.delay = None,
                Some(StartEvent::Overridden { reason, .. }) => {
                    self.options.override_reason = Some(reason.clone())
                }
                _ => {}
            },
        }
    }
}

/// A task at one moment.
#[derive(Clone, Debug)]
pub(super) struct TaskModel {
    pub(super) definition: Definition,
    pub(super) rules: SchedulingRules,
    pub(super) created_at: Timestamp,
    pub(super) paused: bool,
    paused_until: Option<Timestamp>,
    /// Whether its pause is a hold.
    pub(super) is_held: bool,
    /// When it was last resumed, if the format records that. Occurrences due by then were deferred.
    pub(super) resumed_at: Timestamp,
    /// How often it fired, excluding manual starts and backfills.
    pub(super) runs: u32,
    /// Manual changes to its occurrences, by scheduled time.
    pub(super) manual_changes: BTreeMap<Timestamp, OccurrenceOverride>,
    /// Moved occurrences that have already run.
    ran: BTreeSet<Timestamp>,
    pub(super) open: BTreeMap<ExecutionId, OpenExecution>,
    /// Its backfills with a concurrency of 1.
    serial_backfills: BTreeSet<CommandId>,
}

impl TaskModel {
    /// The open executions that count for the overlap policy.
    pub(super) fn competing(&self) -> impl Iterator<Item = &OpenExecution> {
        self.open.values().filter(|open| !open.backfill && open.options.delay.is_none())
    }

    /// Whether an occurrence belongs to a backfill with a concurrency of 1.
    pub(super) fn is_of_serial_backfill(&self, occurrence: Occurrence) -> bool {
        matches!(occurrence, Occurrence::Backfill { backfill, .. } if self.serial_backfills.contains(&backfill))
    }

    /// The open executions that have the key of these options.
    pub(super) fn with_key_of(&self, options: &StartOptions) -> impl Iterator<Item = &OpenExecution> {
        self.open.values().filter(move |open| options.key.is_some() && open.options.key == options.key)
    }

    /// Whether it has reached `max_runs`.
    pub(super) fn is_exhausted(&self) -> bool {
        self.rules.max_runs.is_some_and(|most| self.runs >= most)
    }

    /// Once `max_runs` is reached, pending moves are dropped. A move that already ran is kept, so that its
    /// occurrence cannot run again.
    fn drop_moves_if_exhausted(&mut self) {
        if self.is_exhausted() {
            self.manual_changes
                .retain(|at, change| matches!(change, OccurrenceOverride::Skip) || self.ran.contains(at));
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
    /// The enforced calendars that are not recorded as open.
    closed: BTreeSet<(TenantId, Arc<str>)>,
    /// How the runs of chains began.
    pub(super) origins: RunOrigins,
}

impl TaskModels {
    pub(super) fn has_start_rules(&self) -> bool {
        Capability::StartRules.is_in(self.format)
    }

    pub(super) fn has_retry_rules(&self) -> bool {
        Capability::RetryRules.is_in(self.format)
    }

    pub(super) fn has_catch_up_turns(&self) -> bool {
        Capability::CatchUpTurns.is_in(self.format)
    }

    pub(super) fn has_backfill_turns(&self) -> bool {
        Capability::BackfillTurns.is_in(self.format)
    }

    /// Whether one of a task's enforced calendars is not recorded as open.
    pub(super) fn is_frozen(&self, tenant: TenantId, task: &TaskModel) -> bool {
        task.rules.calendars.iter().any(|name| self.closed.contains(&(tenant, name.clone())))
    }

    pub(super) fn get(&self, tenant: TenantId, task: TaskId) -> Option<&TaskModel> {
        self.tasks.get(&(tenant, task))
    }

    fn follow_calendars(&mut self, record: &Record) {
        let (name, is_closed) = match (&record.event, record.event.start_event()) {
            (Event::CalendarPut { name, calendar, .. }, _) => (name, calendar.is_enforced()),
            (_, Some(StartEvent::Calendar { name, state })) => (name, !state.is_open),
            _ => return,
        };
        let key = (record.header.tenant, name.clone());
        self.closed.remove(&key);
        self.closed.extend(is_closed.then_some(key));
    }

    /// The task of a record, if there is one.
    pub(super) fn of(&self, record: &Record) -> Option<&TaskModel> {
        self.get(record.header.tenant, record.event.task()?)
    }

    /// Reads the next record. The steps of a workflow are part of its execution, and do not change the task.
    pub(super) fn follow(&mut self, record: &Record) {
        if record.event.is_of_step() {
            return;
        }
        self.origins.follow(&record.event);
        self.follow_calendars(record);
        if let Event::FormatAdopted(version, _) = &record.event {
            self.format = *version;
        }
        let Some(task) = record.event.task() else { return };
        let key = (record.header.tenant, task);
        match &record.event {
            Event::TaskCreated { definition, paused, created_at, .. } => {
                let Ok(definition) = definition.open_definition() else { return };
                let rules = SchedulingRules::of(&definition);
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
                    paused_until: None,
                    is_held: false,
                    resumed_at,
                    runs,
                    manual_changes,
                    ran,
                    open,
                    serial_backfills: BTreeSet::new(),
                };
                self.tasks.insert(key, created);
            }
            Event::TaskDeleted { .. } => drop(self.tasks.remove(&key)),
            event => {
                self.opened += 1;
                if let Some(model) = self.tasks.get_mut(&key) {
                    let until = model.paused_until.filter(|_| Capability::PunctualPauses.is_in(self.format));
                    model.change(event, self.opened, self.format);
                    if matches!(event, Event::TaskResumed { .. })
                        && Capability::HistoryFields.is_in(self.format)
                    {
                        model.resumed_at = record.header.at.min(until.unwrap_or(Timestamp::MAX));
                    }
                }
            }
        }
    }
}

impl TaskModel {
    fn change(&mut self, event: &Event, turn: usize, format: u8) {
        let has_start_rules = Capability::StartRules.is_in(format);
        let has_backfill_turns = Capability::BackfillTurns.is_in(format);
        let is_exclusive = self.rules.overlap != Overlap::Allow && !has_independent_hosts(&self.definition);
        if let Some(open) = event.execution().and_then(|id| self.open.get_mut(&id)) {
            open.change(event, turn, is_exclusive);
        }

        match event {
            Event::TaskUpdated { definition, .. } => {
                if let Ok(definition) = definition.open_definition() {
                    self.rules = SchedulingRules::of(&definition);
                    self.definition = definition;
                }
                self.drop_moves_if_exhausted();
            }
            Event::TaskPaused { terms, .. } => {
                self.paused = true;
                self.paused_until = terms.until;
            }
            Event::TaskResumed { .. } => {
                self.paused = false;
                self.paused_until = None;
                self.is_held = false;
            }
            _ if matches!(event.start_event(), Some(StartEvent::Held(_))) => self.is_held = true,
            Event::TaskOccurrenceChanged { at, change: OccurrenceOverride::Restore, .. } => {
                self.manual_changes.remove(at);
            }
            Event::TaskOccurrenceChanged { at, change, .. } => {
                self.manual_changes.insert(*at, *change);
                self.ran.remove(at);
            }
            Event::BackfillStarted { backfill, concurrency: 1, .. } => {
                self.serial_backfills.insert(*backfill);
            }
            Event::TaskScheduled { execution, occurrence, held, binding, .. } => {
                let is_serial = has_backfill_turns && self.is_of_serial_backfill(*occurrence);
                let open =
                    OpenExecution::new(turn, *occurrence, StartOptions::of(binding.as_deref()), is_serial);
                // The cluster learns of a lent start when it can no longer prevent it.
                let alone = is_exclusive
                    && !open.backfill
                    && (has_start_rules || !open.is_call())
                    && event.timer().is_none()
                    && event.lent().is_none();
                self.open.insert(*execution, OpenExecution { held: *held, alone, ..open });
                if let Occurrence::Moved(at) = occurrence {
                    self.ran.insert(*at);
                }
                if !matches!(
                    occurrence,
                    Occurrence::Manual(_) | Occurrence::Called { .. } | Occurrence::Backfill { .. }
                ) {
                    self.runs += 1;
                    self.drop_moves_if_exhausted();
                }
            }
            Event::TaskReopened { execution, occurrence, binding, .. } => {
                let options = StartOptions::of(binding.as_deref());
                let open = OpenExecution::new(turn, *occurrence, options, has_backfill_turns);
                let alone = is_exclusive
                    && (has_start_rules && open.is_call()
                        || Capability::RetryRules.is_in(format) && open.takes_turns());
                self.open.insert(*execution, OpenExecution { alone, ..open });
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
