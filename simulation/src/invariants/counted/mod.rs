//! The invariants of [repeated work](crate::world::repeated_work): which run counts, and when work may run again.
//!
//! - *run-role*: a start records the kind and the dates that its request or its origin implies, and they never change.
//! - *only-regular*: an extra run moves no watermark, releases no join or wait, and gives no verdict.
//! - *not-repeated*: without `again`, no occurrence starts while it is done, resolved or under way.
//! - *same-values*: a retry or a rerun has the values and the hosts that its work had.
//! - *requesters*: see [`requesters`].
//!
//! The role in a record is only compared. Every other check uses the role that was derived from the requests.

mod consumers;
mod coverage;
mod repetitions;
mod requesters;
mod roles;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::json::Json;
use escapement_base::timestamp::Timestamp;
use escapement_domain::dependencies::by_date::DateEvent;
use escapement_domain::executions::inputs::{ExecutionInputs, StartOptions};
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::starts::StartEvent;
use escapement_domain::starts::counting::RunDates;
use escapement_domain::tasks::action::Action;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::parameters::by_name;
use escapement_domain::timers::TimerEvent;

pub use self::coverage::{Case, Coverage};
use crate::evidence::{Evidence, Violation};
use crate::world::repeated_work::{Order, Workload};

/// The values of a run, and the hosts to which it was narrowed.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Inputs {
    values: BTreeMap<String, Json>,
    hosts: Option<Arc<BTreeSet<Arc<str>>>>,
}

impl Inputs {
    fn of(binding: Option<&ExecutionInputs>) -> Self {
        let values = by_name(binding.and_then(|it| it.parameters.as_ref()));
        Self { values, hosts: StartOptions::of(binding).hosts.clone() }
    }

    /// The execution that a parameter names.
    fn execution(&self, name: &str) -> Option<ExecutionId> {
        if let Json::Text(id) = self.values.get(name)? { id.parse().ok() } else { None }
    }
}

/// What the requests say about a run.
#[derive(Clone, Copy, Debug)]
struct Role {
    dates: RunDates,
    is_extra: bool,
    /// Whether it is an occurrence, or was started for a date.
    is_dated: bool,
    is_again: bool,
    /// Since when its work was owed. That is before its start if it has waited in a backfill or for a predecessor.
    owed_since: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Open,
    Succeeded,
    /// It has succeeded, and a rerun has taken that back.
    Withdrawn,
    Failed,
}

#[derive(Clone, Debug)]
struct Run {
    task: TaskId,
    scheduled_at: Timestamp,
    /// The time of its occurrence before any move.
    due: Timestamp,
    role: Role,
    inputs: Inputs,
    progress: Progress,
    /// When it last opened.
    opened_at: Timestamp,
    /// The positions in the log at which it first and last opened.
    first_record: usize,
    last_record: usize,
}

impl Run {
    fn counts_for_date(&self) -> bool {
        self.role.is_dated && !self.role.is_extra
    }

    fn has_succeeded(&self) -> bool {
        matches!(self.progress, Progress::Succeeded | Progress::Withdrawn)
    }
}

/// A task that a rerun has yet to start.
struct PendingRerun {
    scheduled_at: Timestamp,
    /// The inputs that it may have. Empty if the date has had no run, or one opened while the request was under way.
    inputs: Vec<Inputs>,
}

struct Witness<'a> {
    workload: &'a Workload,
    /// The position in the log of the record that is being read.
    position: usize,
    definitions: BTreeMap<TaskId, Definition>,
    /// Each `day_starts_at` that a task has had.
    day_starts: BTreeMap<TaskId, BTreeSet<u32>>,
    runs: BTreeMap<ExecutionId, Run>,
    /// The run of each first step.
    first_steps: BTreeMap<ExecutionId, ExecutionId>,
    /// The request of each backfill and rerun, and when it was accepted.
    commands: BTreeMap<CommandId, (Order, Timestamp)>,
    /// The request of each timer, by the sequence of its record.
    timers: BTreeMap<u64, Order>,
    pending: BTreeMap<(TaskId, Day), PendingRerun>,
    /// The resolved occurrences, each with whether it has started again since.
    resolved: BTreeMap<(TaskId, Timestamp), bool>,
    coverage: Coverage,
    violations: Vec<Violation>,
}

/// Checks a run of the workload.
#[must_use]
pub fn judge(evidence: &Evidence, workload: &Workload) -> (Vec<Violation>, Coverage) {
    let mut witness = Witness {
        workload,
        position: 0,
        definitions: BTreeMap::new(),
        day_starts: BTreeMap::new(),
        runs: BTreeMap::new(),
        first_steps: BTreeMap::new(),
        commands: BTreeMap::new(),
        timers: BTreeMap::new(),
        pending: BTreeMap::new(),
        resolved: BTreeMap::new(),
        coverage: Coverage::of_refusals(&workload.orders),
        violations: evidence.seen.clone(),
    };
    for record in &evidence.records {
        witness.read(record);
        witness.position += 1;
    }
    witness.check_verdicts(evidence);
    witness.violations.extend(requesters::violations(&evidence.records));
    (witness.violations, witness.coverage)
}

impl Witness<'_> {
    fn require(&mut self, invariant: &'static str, holds: bool, detail: impl FnOnce() -> String) {
        if !holds {
            let detail = format!("at record {}: {}", self.position, detail());
            self.violations.push(Violation { invariant, detail });
        }
    }

    /// No other task of the workload has a queue.
    fn is_monitor(&self, task: TaskId) -> bool {
        matches!(self.definitions[&task].action, Action::Queue { .. })
    }

    /// The request that has caused a record.
    fn order_of(&self, record: &Record) -> Option<Order> {
        self.workload.orders.get(record.header.correlation_id.parse::<usize>().ok()?).copied()
    }

    fn read(&mut self, record: &Record) {
        let order = self.order_of(record);
        let now = record.header.at;
        match &record.event {
            Event::TaskCreated { task, definition, .. } | Event::TaskUpdated { task, definition, .. } => {
                if let Ok(definition) = definition.open_definition() {
                    self.define(*task, definition);
                }
            }
            Event::BackfillStarted { backfill, .. } => {
                self.commands.extend(order.map(|order| (*backfill, (order, now))));
            }
            Event::Timer(TimerEvent::Set { .. }, _) => {
                self.timers.extend(order.map(|order| (record.header.sequence, order)));
            }
            Event::TaskScheduled { execution, occurrence: Occurrence::Step { run, step: 0, .. }, .. } => {
                self.first_steps.insert(*execution, *run);
            }
            Event::TaskScheduled { execution, .. } if !execution.is_step() => self.read_start(record),
            Event::TaskReopened { execution, binding, .. } if !execution.is_step() => {
                self.read_retry(*execution, binding.as_deref(), order, now);
            }
            Event::TaskCompleted { execution, .. } => {
                self.end(*execution, Progress::Succeeded);
                self.check_wait(*execution);
            }
            Event::TaskFailed { execution, .. }
            | Event::TaskTimedOut { execution, .. }
            | Event::TaskCancelled { execution, .. }
            | Event::TaskLost { execution, .. } => self.end(*execution, Progress::Failed),
            Event::Resolved { task, at, .. } => self.read_resolution(*task, *at),
            event
                if let Some(StartEvent::PreviousRead { execution, inputs: binding, .. }) =
                    event.start_event() =>
            {
                self.check_watermark(*execution, binding);
            }
            event
                if let Some(DateEvent::RerunStarted { command, rerun, entries }) = event.date_event()
                    && let Some(order) = order =>
            {
                self.commands.insert(*command, (order, now));
                self.read_rerun(rerun, rerun.withdraws(entries), order);
            }
            _ => {}
        }
    }

    fn define(&mut self, task: TaskId, definition: Definition) {
        let start = definition.day_starts_at();
        self.day_starts.entry(task).or_default().insert(start);

        let is_changed =
            self.definitions.insert(task, definition).is_some_and(|it| it.day_starts_at() != start);
        if is_changed && self.runs.values().any(|run| run.task == task && run.progress == Progress::Open) {
            self.coverage.add(Case::DayStartChanged);
        }
    }

    fn read_start(&mut self, record: &Record) {
        let &Event::TaskScheduled { task, execution, occurrence, scheduled_at, next, ref binding, .. } =
            &record.event
        else {
            return;
        };
        let binding = binding.as_deref();
        let Some((role, way)) = self.derive_role(record, task, occurrence, scheduled_at, binding) else {
            return self
                .require("run-role", false, || format!("nothing has asked for {execution}: {occurrence:?}"));
        };

        let run = Run {
            task,
            scheduled_at,
            due: if let Occurrence::Moved(original) = occurrence { original } else { scheduled_at },
            role,
            inputs: Inputs::of(binding),
            progress: Progress::Open,
            opened_at: record.header.at,
            first_record: self.position,
            last_record: self.position,
        };
        self.coverage.add_start(way, &role);
        self.check_role(execution, &run, binding);
        self.check_repetition(execution, &run);
        match way {
            Case::Join => self.check_join(&run),
            Case::DatedStart => self.check_coming(execution, &run, next),
            Case::Rerun => self.check_rerun(&run),
            _ => {}
        }
        self.runs.insert(execution, run);
    }

    fn end(&mut self, execution: ExecutionId, progress: Progress) {
        if let Some(run) = self.runs.get_mut(&execution) {
            run.progress = progress;
        }
    }
}
