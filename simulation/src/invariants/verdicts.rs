//! The ledger says what really happened. Users would notice a night that is shown as done without its work, or not shown at all.
//!
//! It is compared with what [`occurrences`](super::occurrences) knows. Frequent tasks keep only counts, so those are compared as
//! well as each listed occurrence.

use std::collections::{BTreeMap, BTreeSet};

use escapement_base::identifier::{ExecutionId, TenantId};
use escapement_base::timestamp::Timestamp;
use escapement_domain::monitoring::ledger::{
    Cause, Day, Entry, EntryOutcome, Ledger, NoRows, TaskDays, Verdict,
};

use super::occurrences::{Truth, Truths, WorkAhead};
use super::task_history::TaskHistories;
use crate::evidence::Evidence;

pub(super) fn check(evidence: &Evidence, histories: &TaskHistories) -> Vec<String> {
    let mut ledgers = BTreeMap::<TenantId, Ledger>::new();
    let mut truths = Truths::new(evidence, histories);
    for record in &evidence.records {
        ledgers.entry(record.header.tenant).or_default().fold(record, &NoRows);
        truths.take(record);
    }

    let began: BTreeSet<ExecutionId> = evidence.attempts.iter().map(|attempt| attempt.execution).collect();
    let now = evidence.last.logged();

    let mut found = Vec::new();
    for (tenant, task, truth) in truths.witnessed() {
        let first = truth.due.keys().next().map_or(now, |first| now.min(*first));
        let days = Day(Day::in_utc(first).0 - 1)..=Day(Day::in_utc(now).0 + 1);
        let ledger = ledgers.get(&tenant).and_then(|ledger| ledger.reader(&NoRows, now).recorded(task, days));
        let mut problems = compare(truth, &truths.worked(truth), &began, ledger.as_ref());
        found.extend(problems.drain(..).take(1).map(|problem| format!("task {task}: {problem}")));
    }
    found
}

/// An overlap has the cause `NoHost` if the work ahead was stuck, and not if that was under way.
fn has_right_cause(truth: &Truth, entry: &Entry) -> bool {
    let EntryOutcome::NotRun(cause) = entry.outcome else { return true };
    match truth.overlaps.get(&entry.at) {
        _ if truth.is_uncountable => true,
        Some(WorkAhead::Stuck) => cause == Cause::NoHost,
        Some(WorkAhead::UnderWay) => cause != Cause::NoHost,
        Some(WorkAhead::Mixed) | None => true,
    }
}

fn compare(
    truth: &Truth,
    worked: &BTreeSet<Timestamp>,
    began: &BTreeSet<ExecutionId>,
    ledger: Option<&TaskDays>,
) -> Vec<String> {
    let mut found = Vec::new();
    for (task, entry) in
        ledger.iter().flat_map(|ledger| ledger.entries.iter().map(|entry| (ledger.task, entry)))
    {
        let is_true = match entry.verdict() {
            Verdict::Done | Verdict::Late => worked.contains(&entry.at),
            _ if worked.contains(&entry.at) && !truth.is_uncountable => false,
            Verdict::Resolved => truth.resolved.contains(&entry.at),
            _ if truth.resolved.contains(&entry.at) => false,
            Verdict::Missing => entry.execution(task).is_none_or(|execution| !began.contains(&execution)),
            Verdict::Excused => {
                truth.due.get(&entry.at).is_none_or(|is_excused| *is_excused) || truth.is_uncountable
            }
            Verdict::Failed => truth.executions.values().any(|at| *at == entry.at),
            // The cluster has drained.
            Verdict::Pending => false,
        };
        if !is_true {
            found.push(format!(
                "the occurrence at {} is not {}: {entry:?}",
                entry.at,
                entry.verdict().name()
            ));
        }
        if !has_right_cause(truth, entry) {
            let ahead = truth.overlaps[&entry.at];
            found.push(format!("the work ahead of {} was {ahead:?}, but the ledger has {entry:?}", entry.at));
        }
    }
    if truth.is_uncountable {
        return found;
    }

    let totals = ledger.map(TaskDays::totals).unwrap_or_default();
    let done = totals.of(Verdict::Done) + totals.of(Verdict::Late);
    let undone = totals.of(Verdict::Failed) + totals.of(Verdict::Missing) + totals.of(Verdict::Resolved);
    let really_done = truth.due.keys().filter(|at| worked.contains(at)).count() as u64;
    let really_undone =
        truth.due.iter().filter(|(at, is_excused)| !**is_excused && !worked.contains(at)).count() as u64;

    // An exception that is only counted keeps its verdict when it is made up.
    let counted = ledger.iter().flat_map(|ledger| ledger.counted.values());
    let unlisted: u64 = counted.map(|counts| counts.due() - counts.of(Verdict::Done)).sum();
    let unnoticed = really_done.saturating_sub(done).min(unlisted);
    if done + unnoticed != really_done || !(really_undone..=really_undone + unnoticed).contains(&undone) {
        found.push(format!(
            "{really_done} occurrences were done and {really_undone} were not, but the ledger has {done} and {undone}"
        ));
    }
    if totals.due() < truth.due.len() as u64 {
        found.push(format!("{} occurrences were due, but the ledger has {}", truth.due.len(), totals.due()));
    }
    found
}
