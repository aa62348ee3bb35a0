//! The invariants of joins, waits and reruns by date. Dates are derived from scheduled times, never from the state's answers.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{CommandId, ExecutionId, TaskId};
use escapement_base::json::Json;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::dependencies::by_date::DateEvent;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{Record, RecordHeader};
use escapement_domain::monitoring::ledger::Day;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tasks::sealed::Sealed;
use escapement_domain::workflows::Wait;

use crate::evidence::{Evidence, Violation};

/// What a run of a batch has covered.
#[derive(Clone, Copy, Debug, Default)]
pub struct Coverage {
    /// The runs of joins.
    pub joins: usize,
    /// The waits that have passed.
    pub waits: usize,
    /// The tasks that reruns have started after others.
    pub reruns: usize,
}

struct Run {
    task: TaskId,
    date: Day,
    /// The sequence of the event that started it, or else of the record that created or reopened it.
    began: u64,
}

#[derive(Default)]
struct Witness {
    definitions: BTreeMap<TaskId, Definition>,
    runs: BTreeMap<ExecutionId, Run>,
    /// The run of each step that waits.
    waits: BTreeMap<ExecutionId, ExecutionId>,
    /// The executions that have succeeded for a task and a date, since a rerun last included them.
    successes: BTreeMap<(TaskId, Day), BTreeSet<ExecutionId>>,
    /// The dates for which a join has run, since a rerun last included it.
    joined: BTreeSet<(TaskId, Day)>,
    /// The dates for which a predecessor of a join has succeeded while the join existed.
    opened: BTreeSet<(TaskId, Day)>,
    /// The tasks that a rerun has yet to start, with its command and the tasks that they need.
    pending: BTreeMap<(TaskId, Day), (CommandId, BTreeSet<TaskId>)>,
    /// The sequence, the time and the date of each published event that has a date.
    events: Vec<(u64, Timestamp, String)>,
    /// The sequence of each published event.
    publications: BTreeMap<CommandId, u64>,
    format: u8,
    /// The runs that were created in a format in which they may miss events.
    lossy_runs: BTreeSet<ExecutionId>,
    /// The record that opened each step that waits.
    wait_headers: BTreeMap<ExecutionId, RecordHeader>,
    coverage: Coverage,
    violations: Vec<Violation>,
}

fn text_at(value: Option<&Sealed>, pointer: &str) -> Option<String> {
    let document = Json::parse(value?.text()?)?;
    if let Json::Text(text) = document.at(pointer)? { Some(text.clone()) } else { None }
}

/// Checks a run of a batch.
#[must_use]
pub fn judge(evidence: &Evidence) -> (Vec<Violation>, Coverage) {
    let mut witness = Witness { violations: evidence.seen.clone(), ..Witness::default() };
    evidence.records.iter().for_each(|record| witness.read(record));
    witness.check_end();
    (witness.violations, witness.coverage)
}

impl Witness {
    fn require(&mut self, invariant: &'static str, holds: bool, detail: impl FnOnce() -> String) {
        if !holds {
            self.violations.push(Violation { invariant, detail: detail() });
        }
    }

    fn has_succeeded(&self, task: TaskId, date: Day) -> bool {
        self.successes.contains_key(&(task, date))
    }

    fn joined_tasks(&self, task: TaskId) -> Vec<TaskId> {
        let join = self.definitions.get(&task).filter(|it| it.joins_by_date());
        join.into_iter().flat_map(Definition::tasks_by_date).collect()
    }

    fn read(&mut self, record: &Record) {
        match &record.event {
            Event::TaskCreated { task, definition, .. } => {
                self.definitions.extend(definition.open_definition().ok().map(|it| (*task, it)));
            }
            Event::FormatAdopted(version, _) => self.format = *version,
            Event::EventPublished { event, payload, .. } => {
                let RecordHeader { sequence, at, .. } = record.header;
                self.events.extend(text_at(Some(payload), "/date").map(|date| (sequence, at, date)));
                self.publications.insert(*event, sequence);
            }
            Event::TaskScheduled { execution, occurrence: Occurrence::Step { run, step: 0, .. }, .. } => {
                self.waits.insert(*execution, *run);
                self.wait_headers.insert(*execution, record.header.clone());
            }
            Event::TaskScheduled { execution, .. } if execution.is_step() => {}
            Event::TaskScheduled { task, execution, occurrence, scheduled_at, binding, .. } => {
                let start = self.definitions.get(task).map_or(0, Definition::day_starts_at);
                let date =
                    occurrence.date().unwrap_or(Day::in_utc(scheduled_at.minus(Span::seconds(start.into()))));
                let began = match occurrence {
                    Occurrence::Event(event) if let Some(sequence) = self.publications.get(event) => {
                        *sequence
                    }
                    _ => record.header.sequence,
                };
                self.runs.insert(*execution, Run { task: *task, date, began });
                if !Capability::QueuedWaits.is_in(self.format) {
                    self.lossy_runs.insert(*execution);
                }
                self.check_start(*task, date, *occurrence);
                if occurrence.date().is_some() {
                    self.check_join(*task, date, binding.as_ref().and_then(|it| it.parameters.as_ref()));
                }
            }
            Event::TaskSkipped { task, occurrence, reason, .. } if let Some(date) = occurrence.date() => {
                self.require("date-once", false, || format!("{task} was skipped for {date}: {reason:?}"));
            }
            Event::TaskReopened { execution, .. } if let Some(run) = self.runs.get_mut(execution) => {
                run.began = record.header.sequence;
            }
            Event::TaskCompleted { execution, result, .. } => self.read_success(*execution, result.as_ref()),
            Event::TaskFailed { execution, .. } => self.check_timeout(*execution, &record.header),
            event if let Some(DateEvent::RerunStarted { command, rerun, entries }) = event.date_event() => {
                for entry in entries {
                    self.successes.remove(&(entry.task, rerun.date));
                    self.joined.remove(&(entry.task, rerun.date));
                    self.pending.insert((entry.task, rerun.date), (*command, entry.needs.clone()));
                }
            }
            _ => {}
        }
    }

    fn check_start(&mut self, task: TaskId, date: Day, occurrence: Occurrence) {
        let is_own = |(command, _): &(CommandId, _)| match occurrence {
            Occurrence::Backfill { backfill, .. } => backfill == *command,
            _ => occurrence.date().is_some(),
        };
        if self.pending.get(&(task, date)).is_some_and(is_own) {
            let (_, needs) = self.pending.remove(&(task, date)).unwrap_or((CommandId(0), BTreeSet::new()));
            self.coverage.reruns += usize::from(!needs.is_empty());
            let is_ready = needs.iter().all(|need| self.has_succeeded(*need, date));
            self.require("rerun-order", is_ready, || {
                format!("{task} ran again for {date} before {needs:?} had")
            });
        }
    }

    fn check_join(&mut self, task: TaskId, date: Day, consumed: Option<&Sealed>) {
        self.coverage.joins += 1;
        let is_first = self.joined.insert((task, date));
        self.require("date-once", is_first, || format!("{task} ran twice for {date}"));

        for predecessor in self.joined_tasks(task) {
            let execution =
                text_at(consumed, &format!("/of{}", predecessor.0)).and_then(|id| id.parse().ok());
            let successes = self.successes.get(&(predecessor, date));
            let is_own = execution.zip(successes).is_some_and(|(id, all)| all.contains(&id));
            self.require("same-date", is_own, || {
                format!("{task} consumed {execution:?}, which is no success for {date}")
            });
        }
    }

    fn read_success(&mut self, execution: ExecutionId, result: Option<&Sealed>) {
        if let Some(&Run { task, date, .. }) = self.runs.get(&execution) {
            self.successes.entry((task, date)).or_default().insert(execution);
            let joins = Vec::from_iter(
                self.definitions.keys().filter(|it| self.joined_tasks(**it).contains(&task)).copied(),
            );
            return self.opened.extend(joins.into_iter().map(|join| (join, date)));
        }

        let Some(&Run { task, date, began }) = self.waits.get(&execution).and_then(|run| self.runs.get(run))
        else {
            return;
        };
        let is_own = match self.definitions[&task].action.steps()[0].wait() {
            Some(Wait::Task { task: awaited, .. }) => self.has_succeeded(*awaited, date),
            Some(Wait::Event { .. }) => {
                let text = date.to_string();
                text_at(result, "/payload/date").as_ref() == Some(&text)
                    && self.events.iter().any(|(sequence, _, own)| *sequence > began && *own == text)
            }
            _ => return,
        };
        self.coverage.waits += 1;
        self.require("same-date", is_own, || {
            format!("the wait {execution} passed without an outcome for {date}")
        });
    }

    /// A wait for an event fails only if none came for its date in time.
    fn check_timeout(&mut self, step: ExecutionId, failed: &RecordHeader) {
        let Some((run, opened)) = self.waits.get(&step).zip(self.wait_headers.get(&step)) else { return };
        // Times cannot be compared across a correction of the clock.
        if self.lossy_runs.contains(run) || opened.corrections != failed.corrections {
            return;
        }
        let Some(&Run { task, date, began }) = self.runs.get(run) else { return };
        let Some(Wait::Event { within, .. }) = self.definitions[&task].action.steps()[0].wait() else {
            return;
        };

        let until = opened.at.plus(*within);
        let text = date.to_string();
        let has_come =
            self.events.iter().any(|(sequence, at, own)| *sequence > began && *at <= until && *own == text);
        self.require("event-received", !has_come, || format!("the wait {step} missed an event for {date}"));
    }

    fn check_end(&mut self) {
        for (task, date) in self.opened.clone().difference(&self.joined.clone()) {
            let is_due = self.joined_tasks(*task).iter().all(|it| self.has_succeeded(*it, *date));
            self.require("date-once", !is_due, || format!("{task} never ran for {date}"));
        }
        for ((task, date), (_, needs)) in self.pending.clone() {
            let is_due =
                needs.into_iter().chain(self.joined_tasks(task)).all(|it| self.has_succeeded(it, date));
            self.require("rerun-order", !is_due, || format!("{task} never ran again for {date}"));
        }
    }
}
