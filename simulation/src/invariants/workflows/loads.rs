//! The invariants of the [incremental loads](crate::workflows::load).
//!
//! - *trigger-values*: a run has the values of its instant's schedule, or of the first trigger that its event matches.
//! - *watermark*: a run starts with the last value that a successful run returned, and keeps it in retries. Backfills,
//!   extra runs and retries of older runs do not count. No two runs of a load overlap. A value that was cut is passed on as cut.

use std::collections::BTreeMap;

use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::inputs::ExecutionInputs;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::starts::StartEvent;
use escapement_domain::tasks::parameters::by_name;
use escapement_domain::tasks::sealed::Sealed;

use super::{Checked, ensure};
use crate::definitions::FILTER_FIELD;
use crate::workflows::LOAD_PERIOD_MS;

/// The default of both parameters.
const DEFAULT: i64 = -1;
/// Stands for a value that was cut.
const CUT: i64 = -2;

#[derive(Default)]
pub(super) struct LoadChecker {
    loads: BTreeMap<TaskId, Load>,
    /// The position of the trigger that each event matches.
    events: BTreeMap<CommandId, i64>,
    /// The adopted format version.
    format: u8,
}

#[derive(Default)]
struct Load {
    watermark: Option<i64>,
    last_created: Option<ExecutionId>,
    last_started: Option<ExecutionId>,
    running: Option<ExecutionId>,
    runs: BTreeMap<ExecutionId, Run>,
    /// The run of each execution whose result has the watermark: its first step, or itself.
    sources: BTreeMap<ExecutionId, ExecutionId>,
}

#[derive(Default)]
struct Run {
    counts: bool,
    was_skipped: bool,
    recorded: Option<i64>,
    expected: Option<i64>,
    returned: Option<i64>,
}

fn number(object: Option<&Sealed>, name: &str) -> Option<i64> {
    let value = by_name(object).remove(name)?;
    if value.field("$truncated").is_some() {
        return Some(CUT);
    }
    let number = value.field("n").unwrap_or(&value);
    number.to_string().trim_end_matches(".0").parse().ok()
}

fn parameter(binding: Option<&ExecutionInputs>, name: &str) -> Option<i64> {
    number(binding?.parameters.as_ref(), name)
}

/// Whether a run can move the watermark. A manual one is extra, because it has the value of neither schedule.
fn counts(occurrence: Occurrence, format: u8) -> bool {
    match occurrence {
        Occurrence::Backfill { .. } => false,
        Occurrence::Manual(_) => !Capability::RunRoles.is_in(format),
        _ => true,
    }
}

impl LoadChecker {
    pub(super) fn read(&mut self, event: &Event) -> Checked {
        match event {
            Event::TaskCreated { task, definition, .. }
                if definition.open_definition().is_ok_and(|it| it.reads_previous) =>
            {
                self.loads.insert(*task, Load::default());
            }
            Event::FormatAdopted(version, _) => self.format = *version,
            Event::EventPublished { event, payload, .. } => {
                self.events
                    .insert(*event, if number(Some(payload), FILTER_FIELD.0) == Some(0) { 2 } else { 3 });
            }
            _ => {}
        }
        let Some(load) = event.task().and_then(|task| self.loads.get_mut(&task)) else { return Ok(()) };
        let Some(id) = event.execution() else { return Ok(()) };
        load.read(id, event, self.format)?;

        let (Event::TaskScheduled { occurrence, binding, .. }
        | Event::TaskSkipped { occurrence, binding, .. }) = event
        else {
            return Ok(());
        };
        let expected = match occurrence {
            Occurrence::Step { .. } => return Ok(()),
            Occurrence::Scheduled(at) | Occurrence::Moved(at) | Occurrence::Backfill { instant: at, .. } => {
                Some(at.0 / i64::from(LOAD_PERIOD_MS) % 2)
            }
            Occurrence::Event(event) => self.events.get(event).copied(),
            _ => Some(DEFAULT),
        };
        let found = parameter(binding.as_deref(), "source");
        ensure(found == expected, "trigger-values", || format!("{id} has {found:?} instead of {expected:?}"))
    }
}

impl Load {
    fn read(&mut self, id: ExecutionId, event: &Event, format: u8) -> Checked {
        match event {
            Event::TaskScheduled { occurrence: Occurrence::Step { run, step: 0, .. }, .. } => {
                self.sources.remove(run);
                self.sources.insert(id, *run);
            }
            Event::TaskCompleted { result, .. } if let Some(run) = self.sources.get(&id) => {
                self.runs.entry(*run).or_default().returned = number(result.as_ref(), "last");
            }
            _ => {}
        }
        if id.is_step() {
            return Ok(());
        }

        match event {
            Event::TaskStarted { .. } => {
                let other = self.running.replace(id).filter(|other| *other != id);
                ensure(other.is_none(), "watermark", || format!("{id} starts beside {other:?}"))?;
            }
            Event::TaskRetry { .. }
            | Event::TaskRequeued { .. }
            | Event::TaskCompleted { .. }
            | Event::TaskFailed { .. }
            | Event::TaskTimedOut { .. }
            | Event::TaskCancelled { .. }
            | Event::TaskLost { .. } => self.running = self.running.filter(|running| *running != id),
            _ => {}
        }

        let run = self.runs.entry(id).or_default();
        match event {
            Event::TaskScheduled { occurrence, .. } => {
                run.counts = counts(*occurrence, format);
                self.last_created = Some(id);
                self.sources.insert(id, id);
            }
            Event::TaskSkipped { occurrence, .. } => {
                run.counts = counts(*occurrence, format);
                run.was_skipped = true;
                self.sources.insert(id, id);
            }
            Event::TaskReopened { binding, .. } => {
                run.counts &= if run.was_skipped {
                    self.last_started <= Some(id)
                } else {
                    self.last_created == Some(id)
                };
                run.recorded = parameter(binding.as_deref(), "since");
            }
            _ if let Some(StartEvent::PreviousRead { inputs: binding, .. }) = event.start_event() => {
                run.recorded = parameter(Some(binding), "since");
            }
            Event::TaskStarted { .. } => {
                if run.expected.is_none() && run.counts {
                    self.last_started = Some(id);
                }
                let expected = *run.expected.get_or_insert(self.watermark.unwrap_or(DEFAULT));
                return ensure(run.recorded == Some(expected), "watermark", || {
                    format!("{id} starts with {:?} instead of {expected}", run.recorded)
                });
            }
            Event::TaskCompleted { .. } if self.last_started == Some(id) => {
                let counts = |value: &i64| *value != CUT || Capability::AlteredValues.is_in(format);
                self.watermark = run.returned.filter(counts).or(self.watermark);
            }
            _ => {}
        }
        Ok(())
    }
}
