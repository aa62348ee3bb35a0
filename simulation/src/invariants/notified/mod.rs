//! The invariants of notifications. They compare what the receivers saw with the events of the tasks.
//!
//! A newer start of a task's problem may replace an unsent one. A pager keeps one state for each incident key,
//! and any other destination one for each task. A failing destination is an incident without a task.

mod causes;
mod coverage;
mod listed;
mod model;
mod timeliness;

use std::collections::{BTreeMap, BTreeSet};

use escapement_domain::hosts::{is_node_host, node_host};
use escapement_domain::messages::event::Event;
use escapement_service::monitoring::notifications::{Phase, Subject};

pub(crate) use self::coverage::shortfalls;
use self::model::{Model, Problem, key_of};
use crate::evidence::{Evidence, Violation};
use crate::notifications::{DESTINATIONS, Destination, Medium, NotificationEvidence, Receipt, Response};

/// How long a message may still be sent under a calendar that was replaced, in ms.
const CALENDAR_LAG_MS: u64 = 1_000;
/// How long a node is without a lease before it may be reported, in ms.
const NODE_SILENCE_MS: u64 = 60_000;

type Check = fn(&Model<'_>, &Destination) -> Vec<String>;

const CHECKS: [(&str, Check); 11] = [
    ("up-to-date", up_to_date),
    ("closed", closed),
    ("escalated", escalated),
    ("quiet", quiet),
    ("same-id", same_id),
    ("dead-node", dead_node),
    ("new-cause", causes::reported),
    ("new-case", causes::new_cases),
    ("one-incident", one_incident),
    ("remaining", causes::remaining),
    ("from-list", listed::reported),
];

/// Checks every destination.
pub(crate) fn violations(evidence: &Evidence, received: &NotificationEvidence) -> Vec<Violation> {
    let model = Model::of(evidence, received);
    let mut violations = Vec::new();
    for (invariant, check) in CHECKS {
        for destination in &DESTINATIONS {
            let violation =
                |detail| Violation { invariant, detail: format!("{}: {detail}", destination.name) };
            violations.extend(check(&model, destination).into_iter().map(violation));
        }
    }
    violations
}

/// The last message about a task matches the task's state, and no problem goes unreported.
fn up_to_date(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let accepted = model.accepted(destination);
    let mut found = unreported(model, destination, false);
    for problem in model.problems.values().filter_map(|all| all.last()) {
        let is_open = problem.ended.is_none() && problem.reportable(destination).is_some();
        let concerns = |subject: &&Subject| match destination.medium {
            Medium::Pager => problem.is(subject),
            Medium::Chat | Medium::Mail => subject.task == Some(problem.task),
        };
        let last =
            accepted.iter().rev().find_map(|one| Some((*one, one.subjects().filter(concerns).last()?)));
        let shown = last.filter(|(receipt, _)| !receipt.is_end()).map(|(_, subject)| subject);
        // An acknowledgement may have stopped the problem before it reached this step.
        let is_stopped = destination.after_ms > 0
            && model.acknowledgement(problem, destination).is_some_and(|one| one.until.is_none())
            && !accepted.iter().any(|receipt| receipt.subjects().any(|subject| problem.is(subject)));
        let is_right = shown.map_or(!is_open || is_stopped, |subject| is_open && problem.is(subject));
        if !is_right {
            let state = if problem.ended.is_none() { "lasts" } else { "has ended" };
            let last = last.map_or_else(|| "missing".into(), |(receipt, _)| describe(receipt));
            found.push(format!("{problem} {state}, but the last message about it is {last}"));
        }
    }
    found
}

/// The problems that a first channel never received, of those that began in quiet hours or of the others.
fn unreported(model: &Model<'_>, destination: &Destination, in_quiet_hours: bool) -> Vec<String> {
    let accepted = model.accepted(destination);
    let is_lost = |problem: &&Problem| {
        // The failures of a task that is already deleted when they are read do not add up.
        let is_counted = destination.notification.after_failures == 1
            || model.evidence.last.tasks().iter().any(|task| task.id == problem.task);
        let is_due = |(_, at)| is_counted && model.was_quiet(destination, at, at) == in_quiet_hours;
        problem.reportable(destination).is_some_and(is_due)
            && !accepted.iter().any(|receipt| receipt.is_start() && problem.is_covered_by(receipt))
    };
    let lost = model.all_problems().filter(|_| destination.after_ms == 0).filter(is_lost);
    lost.map(|problem| format!("{problem} was never reported")).collect()
}

/// Everything that was opened is closed when its problem ends, and never earlier. All receivers work in the
/// end, so every incident about a failing destination must be closed.
fn closed(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let mut found = Vec::new();
    let mut open: BTreeMap<&str, (&Receipt, &Subject)> = BTreeMap::new();
    for receipt in model.accepted(destination) {
        for subject in receipt.subjects() {
            let problem = model.problem_of(subject);
            if subject.task.is_some() && problem.is_none() && !listed::is_stopped(subject) {
                found.push(format!("{} is about {}, which never failed", describe(receipt), key_of(subject)));
            }
            if !receipt.is_end() {
                open.insert(key_of(subject), (receipt, subject));
                continue;
            }
            if let Some(problem) = problem.filter(|one| one.ended.is_none_or(|ended| ended > receipt.at)) {
                found.push(format!("{} closes {problem}, which has not ended", describe(receipt)));
            }
            open.remove(key_of(subject));
            if destination.medium != Medium::Pager && subject.task.is_some() {
                open.retain(|_, (_, earlier)| earlier.task != subject.task || earlier.since > subject.since);
            }
        }
    }
    for (key, (receipt, subject)) in open {
        let last = subject.task.and_then(|task| model.problems.get(&task)?.last());
        if !last.is_some_and(|last| last.ended.is_none() && last.is(subject)) {
            found.push(format!("{key} has ended, but is still open after {}", describe(receipt)));
        }
    }
    found
}

/// Every message about a partial outage belongs to the incident that its first failure opened.
fn one_incident(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let mut found = Vec::new();
    for problem in model.all_problems().filter(|problem| problem.is_partial) {
        for receipt in model.attempts(destination) {
            if receipt.subjects().any(|it| problem.is(it) && it.since != Some(problem.failures[0].0)) {
                found.push(format!("{} has a second incident for {problem}", describe(receipt)));
            }
        }
    }
    found
}

/// An incident escalates on time, and neither before its delay nor while it is acknowledged.
fn escalated(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    if destination.after_ms == 0 {
        return Vec::new();
    }
    [timeliness::late(model, destination), timeliness::early(model, destination)].concat()
}

/// Nothing is sent during quiet hours, and the messages that they held back are sent when they end.
fn quiet(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    if !destination.notification.has_quiet_hours {
        return Vec::new();
    }
    // A node can only follow its own clock, even while that is wrong.
    let is_forbidden = |receipt: &&Receipt| {
        let versions = [receipt.at.saturating_sub(CALENDAR_LAG_MS), receipt.at];
        !model.follows_thaw(receipt) && versions.iter().all(|at| model.forbids(*at, receipt.sender_clock))
    };
    let sent = model.attempts(destination).into_iter().filter(is_forbidden);
    let mut found: Vec<String> =
        sent.map(|one| format!("{} was sent in quiet hours", describe(one))).collect();
    found.extend(unreported(model, destination, true));
    if destination.after_ms == 0 {
        found.extend(timeliness::late(model, destination));
    }
    found
}

/// An id always has the same content, and the start or end of an incident always has the same id.
fn same_id(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let mut found = Vec::new();
    let mut contents: BTreeMap<&str, (Phase, BTreeSet<&str>)> = BTreeMap::new();
    let mut ids: BTreeMap<(&str, bool), &str> = BTreeMap::new();
    let mut refused: BTreeSet<&str> = BTreeSet::new();
    for receipt in model.attempts(destination) {
        let id = &*receipt.message.id;
        let keys: BTreeSet<&str> = receipt.subjects().map(key_of).collect();
        let content = (receipt.message.phase, keys.clone());
        if *contents.entry(id).or_insert_with(|| content.clone()) != content {
            found.push(format!("{} has the id of a different message", describe(receipt)));
        }
        // A resent message may be outdated, so the end of its incident follows it once more.
        let is_unique = |key: &&&str| receipt.is_start() || receipt.is_end() && !refused.contains(**key);
        let mut first_ids =
            keys.iter().filter(is_unique).map(|key| *ids.entry((*key, receipt.is_end())).or_insert(id));
        if let Some(first) = first_ids.find(|first| *first != id) {
            found.push(format!("{} repeats {first} under another id", describe(receipt)));
        }
        if receipt.response == Response::Refused {
            refused.extend(keys);
        }
    }
    found
}

/// A node is reported only after a minute without a lease. [`closed`] checks that its incident ends.
fn dead_node(model: &Model<'_>, destination: &Destination) -> Vec<String> {
    let mut found = Vec::new();
    for receipt in model.attempts(destination) {
        for Subject { name, .. } in
            receipt.subjects().filter(|it| it.task.is_none() && is_node_host(&it.name))
        {
            let silence = longest_silence(model.evidence, name, receipt.at);
            if silence < NODE_SILENCE_MS {
                found.push(format!("{} reports {name} after {silence} ms", describe(receipt)));
            }
        }
    }
    found
}

/// The longest time that a node was without a lease before an instant, in ms.
fn longest_silence(evidence: &Evidence, name: &str, until: u64) -> u64 {
    let mut lease = None;
    let mut lost_at = 0;
    let mut longest = 0;
    for record in evidence.records.iter().filter(|record| evidence.committed_at(record) <= until) {
        match record.event {
            Event::WorkerJoined { node, incarnation, .. } if *node_host(node) == *name => {
                if lease.is_none() {
                    longest = longest.max(evidence.committed_at(record).saturating_sub(lost_at));
                }
                lease = Some((node, incarnation));
            }
            Event::WorkerLost { node, incarnation } if lease == Some((node, incarnation)) => {
                lease = None;
                lost_at = evidence.committed_at(record);
            }
            _ => {}
        }
    }
    if lease.is_some() { longest } else { longest.max(until - lost_at) }
}

fn describe(receipt: &Receipt) -> String {
    format!("{} ({:?}, at {} ms)", receipt.message.id, receipt.message.phase, receipt.at)
}
