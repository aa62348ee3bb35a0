//! What a first channel learns about the causes of a problem, and about the failures that outlast it.

use std::collections::BTreeSet;

use escapement_domain::monitoring::incident::ERROR_CHANGED;

use super::describe;
use super::model::Model;
use crate::notifications::{Destination, Medium, RECOVERED};
use crate::world::task_names::kind_of;

/// The shortest pause between two reports of an open incident, in ms.
const PAUSE_MS: u64 = 60_000;
/// The unsent reports that an outbox keeps for a task.
const UNSENT_MAX: usize = 8;

/// Each new cause is named once: the first without a pause, and the others at the latest when the problem ends.
pub(super) fn reported(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let mut found = Vec::new();
    if destination.after_ms > 0 || destination.medium == Medium::Pager {
        return found;
    }
    let mut receipts = model.accepted(destination);
    let mut ids = BTreeSet::new();
    receipts.retain(|receipt| receipt.message.event == ERROR_CHANGED && ids.insert(&*receipt.message.id));

    // The failures of a task that is already deleted when they are read do not add up.
    for task in model.evidence.last.tasks().iter() {
        let mut later_reports = 0;
        for problem in model.problems.get(&task.id).into_iter().flatten().rev() {
            let subjects = receipts.iter().flat_map(|receipt| receipt.subjects());
            let own = subjects.filter(|it| model.problem_of(it).is_some_and(|of| std::ptr::eq(of, problem)));
            let reports: Vec<&str> = own.map(|it| &*it.reason).collect();
            later_reports += reports.len();
            for (position, cause) in problem.causes.iter().enumerate().filter(|(_, cause)| !cause.is_empty())
            {
                let times: usize = reports.iter().map(|reason| reason.matches(cause).count()).sum();
                let is_due = position == 1 || position > 1 && problem.ended.is_some();
                if times > position.min(1) || times == 0 && is_due && later_reports < UNSENT_MAX {
                    found.push(format!("`{cause}`, cause {position} of {problem}, was new {times} times"));
                }
            }

            let lasted = problem.ended.unwrap_or(model.evidence.counts.world_ms) - problem.failures[0].1;
            if reports.len() as u64 > 2 + lasted / PAUSE_MS {
                found.push(format!("{problem} had {} reports of new causes in {lasted} ms", reports.len()));
            }
        }
    }
    found
}

/// A run in which another test case fails is reported although its error is known. One that only fixes a case is not.
pub(super) fn new_cases(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let mut found = Vec::new();
    if destination.after_ms > 0 || destination.medium == Medium::Pager {
        return found;
    }
    let mut receipts = model.accepted(destination);
    receipts.retain(|receipt| receipt.message.event == ERROR_CHANGED);

    for problem in model.all_problems() {
        for pair in problem.failed_cases.windows(2) {
            let &[(_, before), (run, cases)] = pair else { continue };
            let is_reported = receipts.iter().any(|receipt| receipt.subjects().any(|it| it.execution == run));
            if is_reported != (cases > before) {
                found.push(format!("{problem} went from {before} to {cases} cases; reported: {is_reported}"));
            }
        }
    }
    found
}

/// The recovery in the drill counts the failures of its task, none of which is retried.
pub(super) fn remaining(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let mut found = Vec::new();
    for receipt in model.accepted(destination).into_iter().filter(|it| it.message.event == "TaskRecovered") {
        let subject = receipt.subjects().next().filter(|subject| kind_of(&subject.name) == RECOVERED);
        let Some(subject) = subject else { continue };
        let Some(problem) = model.problem_of(subject) else { continue };
        let expected = format!("{} executions of {} remain failed.", problem.failures.len(), subject.name);
        if !receipt.message.notes.contains(&expected) {
            found.push(format!(
                "{} says {:?} instead of `{expected}`",
                describe(receipt),
                receipt.message.notes
            ));
        }
    }
    found
}
