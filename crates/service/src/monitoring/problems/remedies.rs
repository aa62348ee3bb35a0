//! The commands that make up for a task's failed and missing occurrences, or close them.
//!
//! Invariant: no command runs a task before its predecessor, unless an operator has given that predecessor up.

use escapement_base::identifier::TaskId;
use escapement_domain::monitoring::ledger::{Entry, EntryOutcome, Verdict};

use super::{ProblemService, Remedy};
use crate::context::caller::Caller;

/// What makes a task's occurrences due, and so how they are made up for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Schedule,
    Chain,
    JoinByDate,
    Pings,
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
        let make_up = match self.undone_predecessor(caller, &open[0]) {
            Some((predecessor, entry)) => self
                .make_up(caller, predecessor, &[entry])
                .map(|remedy| Remedy { purpose: "run its predecessor first", ..remedy }),
            None => self.make_up(caller, task, open),
        };
        let close = Remedy::of(
            Remedy::CLOSE,
            &["resolve", &name, "--from", &from, "--to", &to, "--reason", "REASON"],
        );
        make_up.into_iter().chain([close]).collect()
    }

    /// The command that does the work of the occurrences. For a successor, it does that of the oldest one.
    fn make_up(self, caller: &Caller, task: TaskId, open: &[Entry]) -> Option<Remedy> {
        let (name, source) = self.source_of(caller, task)?;
        let (from, to) = dates(open)?;
        let oldest = open.first()?;
        let failed = oldest.execution(task).filter(|_| oldest.verdict() == Verdict::Failed);

        Some(match source {
            Source::Pings => return None,
            Source::Schedule => {
                Remedy::of("run what is not done", &["task", "backfill", &name, "--from", &from, "--to", &to])
            }
            _ if let Some(id) = failed => {
                Remedy::of("run it again", &["execution", "retry", &id.to_string()])
            }
            Source::Chain => Remedy::of("run it for that date", &["task", "run", &name, "--date", &from]),
            Source::JoinByDate => match oldest.predecessor() {
                Some(predecessor) => {
                    let (other, _) = self.source_of(caller, predecessor)?;
                    let arguments = ["resolve", &other, "--at", &from, "--reason", "REASON", "--continue"];
                    Remedy::of("go on without its predecessor", &arguments)
                }
                None => Remedy::of("run it for that date", &["task", "rerun", &name, "--date", &from]),
            },
        })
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
