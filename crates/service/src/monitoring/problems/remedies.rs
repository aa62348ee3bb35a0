//! The commands that make up for a task's failed and missing occurrences, or close them.
//!
//! Invariants: no command runs a task before its predecessor, unless an operator has given that predecessor up. No command
//! starts a new run for an occurrence whose failed run is kept, because that would repeat the steps that have succeeded.

use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::monitoring::ledger::{Entry, EntryOutcome, Verdict};
use escapement_domain::tasks::plan::Timetable;

use super::{ProblemService, Remedy};
use crate::context::caller::Caller;
use crate::tasks::ledger::closures::Verdicts;

/// The commands that one problem offers for doing its work. The next ones appear when these have run.
const COMMANDS_MAX: usize = 7;

/// What makes a task's occurrences due, and so how they are made up for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Schedule,
    Chain,
    JoinByDate,
    Pings,
}

/// How the work of one occurrence of a schedule is made up for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Repair {
    Retry(ExecutionId),
    Backfill,
    /// The current schedule does not have the occurrence, but its date identifies it.
    RunForDate,
    /// The current schedule does not have the occurrence, and its date has others.
    Impossible,
}

fn retry(run: ExecutionId) -> Remedy {
    Remedy::of("retry what has failed", &["execution", "retry", &run.to_string()])
}

fn run_for_date(name: &str, entry: &Entry) -> Remedy {
    Remedy::of("run it for that date", &["task", "run", name, "--date", &entry.day.to_string()])
}

/// The backfill of consecutive occurrences. An end of its range is a date, unless that would include another failure.
fn backfill(name: &str, entries: &[Entry], verdicts: &Verdicts) -> Option<Remedy> {
    let first = entries.first()?;
    let last = entries.last()?;
    let is_other_failure =
        |it: &Entry| it.verdict() == Verdict::Failed && !(first.at..=last.at).contains(&it.at);
    let [from, to] = [first, last].map(|end| {
        let is_shared = verdicts.entries.iter().any(|it| it.day == end.day && is_other_failure(it));
        if is_shared { end.at.to_string() } else { end.day.to_string() }
    });
    Some(Remedy::of("run what is not done", &["task", "backfill", name, "--from", &from, "--to", &to]))
}

/// The first and the last date of some occurrences.
fn dates(entries: &[Entry]) -> Option<(String, String)> {
    let days = || entries.iter().map(|entry| entry.day);
    Some((days().min()?.to_string(), days().max()?.to_string()))
}

impl ProblemService<'_> {
    /// The occurrence of a predecessor for which this one is missing, unless it has been resolved or made up for.
    pub(super) fn undone_predecessor(self, caller: &Caller, entry: &Entry) -> Option<(TaskId, Entry)> {
        let task = entry.predecessor()?;
        let found = self.ledger_service().read(caller.tenant(), |reader| {
            // A join has a time of its own.
            match reader.entry(task, entry.at) {
                Some(same) => vec![same],
                None => reader
                    .days(task, entry.day..=entry.day, &|_, _| true)
                    .map_or_else(Vec::new, |it| it.entries),
            }
        });
        let is_undone = |it: &Entry| {
            matches!(it.verdict(), Verdict::Failed | Verdict::Missing) || it.outcome == EntryOutcome::Open
        };
        Some((task, found.ok()??.into_iter().find(is_undone)?))
    }

    pub(super) fn occurrence_remedies(self, caller: &Caller, task: TaskId, open: &[Entry]) -> Vec<Remedy> {
        let Some(((from, to), (name, _))) = dates(open).zip(self.source_of(caller, task)) else {
            return Vec::new();
        };
        let mut remedies = match self.undone_predecessor(caller, &open[0]) {
            Some((predecessor, entry)) => {
                let remedies = self.make_up(caller, predecessor, &[entry]).into_iter();
                remedies.map(|remedy| Remedy { purpose: "run its predecessor first", ..remedy }).collect()
            }
            None => self.make_up(caller, task, open),
        };
        remedies.push(Remedy::of(
            Remedy::CLOSE,
            &["resolve", &name, "--from", &from, "--to", &to, "--reason", "REASON"],
        ));
        remedies
    }

    /// The commands that do the work of the occurrences, oldest first. For a successor, they do that of the oldest one.
    fn make_up(self, caller: &Caller, task: TaskId, open: &[Entry]) -> Vec<Remedy> {
        let Some(((name, source), oldest)) = self.source_of(caller, task).zip(open.first()) else {
            return Vec::new();
        };
        let date = oldest.day.to_string();

        let remedy = match source {
            Source::Pings => None,
            Source::Schedule => return self.make_up_schedule(caller, task, &name, open),
            _ if let Some(run) = self.kept_failure(caller, task, oldest) => Some(retry(run)),
            Source::Chain => Some(run_for_date(&name, oldest)),
            Source::JoinByDate => match oldest.predecessor() {
                Some(predecessor) => self.source_of(caller, predecessor).map(|(other, _)| {
                    let arguments = ["resolve", &other, "--at", &date, "--reason", "REASON", "--continue"];
                    Remedy::of("go on without its predecessor", &arguments)
                }),
                None => Some(Remedy::of("run it for that date", &["task", "rerun", &name, "--date", &date])),
            },
        };
        Vec::from_iter(remedy)
    }

    fn make_up_schedule(self, caller: &Caller, task: TaskId, name: &str, open: &[Entry]) -> Vec<Remedy> {
        let days = || open.iter().map(|entry| entry.day);
        let Some((first, last)) = days().min().zip(days().max()) else { return Vec::new() };
        let verdicts =
            self.ledger_service().verdicts(caller.tenant(), task, first..=last).unwrap_or_default();
        let timetable = self.timetable_of(caller, task);

        let repair_of = |entry: &Entry| {
            if let Some(run) = self.kept_failure(caller, task, entry) {
                return Repair::Retry(run);
            }
            // The schedule may have changed since. A backfill finds an occurrence by its time, or as the only one of its date.
            let is_only = verdicts.only_entry_on(entry.day).is_some();
            let is_scheduled = timetable.as_ref().is_some_and(|timetable| {
                timetable.allowed(entry.at, entry.at).next().is_some()
                    || is_only && timetable.only_instant_on(entry.day).is_some()
            });
            match (is_scheduled, is_only) {
                (true, _) => Repair::Backfill,
                (false, true) => Repair::RunForDate,
                (false, false) => Repair::Impossible,
            }
        };

        let mut remedies = Vec::new();
        let mut rest = open;
        while remedies.len() < COMMANDS_MAX
            && let Some(oldest) = rest.first()
        {
            let mut count = 1;
            remedies.extend(match repair_of(oldest) {
                Repair::Retry(run) => Some(retry(run)),
                Repair::Backfill => {
                    count +=
                        rest[1..].iter().take_while(|entry| repair_of(entry) == Repair::Backfill).count();
                    backfill(name, &rest[..count], &verdicts)
                }
                Repair::RunForDate => Some(run_for_date(name, oldest)),
                Repair::Impossible => None,
            });
            rest = &rest[count..];
        }
        remedies
    }

    /// The run of a failed occurrence, unless it has been pruned.
    fn kept_failure(self, caller: &Caller, task: TaskId, entry: &Entry) -> Option<ExecutionId> {
        let run = entry.execution(task)?;
        (entry.verdict() == Verdict::Failed && self.find_execution(caller, run).is_ok()).then_some(run)
    }

    fn timetable_of(self, caller: &Caller, task: TaskId) -> Option<Timetable> {
        let (task, calendars) = self.task_service().find_task_with_calendars(caller.tenant(), task)?;
        Timetable::of(&task, calendars).ok()
    }

    /// The name and the source of a task, unless it is hidden from the caller.
    fn source_of(self, caller: &Caller, task: TaskId) -> Option<(String, Source)> {
        let task = self.find_task(caller.tenant(), task).filter(|task| caller.reaches(task))?;
        let definition = task.definition.open_definition().ok()?;
        let is_monitor = self.deps.replica.read(|state| state.monitors().get(task.tenant, task.id).is_some());
        let source = match task.rules.chained() {
            _ if is_monitor => Source::Pings,
            Some(_) if definition.joins_by_date() => Source::JoinByDate,
            Some(_) => Source::Chain,
            None => Source::Schedule,
        };
        Some((caller.name_of(&task)?.to_owned(), source))
    }
}
