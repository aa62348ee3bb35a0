//! Coverage minimums of the profile `notifications`: a run counts only if every case occurred in it.

use std::collections::BTreeSet;

use escapement_domain::monitoring::incident::ERROR_CHANGED;
use escapement_service::monitoring::notifications::Phase;

use super::listed::is_stopped;
use super::model::{Model, Problem};
use crate::evidence::Evidence;
use crate::notifications::{DESTINATIONS, Destination, NotificationEvidence, Receipt, Response};

/// A task flaps if it fails again within this time after it recovered, in ms.
const FLAP_MS: u64 = 1_000;

/// The minimums that the run missed.
pub(crate) fn shortfalls(evidence: &Evidence, received: &NotificationEvidence) -> Vec<String> {
    let model = Model::of(evidence, received);
    let receipts = &received.receipts;
    let attempts = |is: &dyn Fn(&Receipt) -> bool| receipts.iter().filter(|one| is(one)).count();
    let accepted = |is: &dyn Fn(&Receipt) -> bool| attempts(&|one| one.is_accepted() && is(one));
    let responses = |response| attempts(&|one| one.response == response);
    let refused = receipts.iter().filter(|one| one.response == Response::Refused);
    let refused: BTreeSet<&str> = refused.map(|one| &*one.message.id).collect();
    let acknowledgements = |is_snooze: bool| {
        let all = received.acknowledgements.iter();
        all.filter(|one| one.confirmed.is_some() && one.until.is_some() == is_snooze).count()
    };
    let problems = |is: &dyn Fn(&Problem) -> bool| model.all_problems().filter(|one| is(one)).count();
    let is_flap = |pair: &&[Problem]| pair[0].ended.is_some_and(|at| pair[1].failures[0].1 <= at + FLAP_MS);
    let began_in_quiet_hours = |one: &Problem| {
        DESTINATIONS.iter().any(|to| model.was_quiet(to, one.failures[0].1, one.failures[0].1))
    };
    let is_used = |to: &&Destination| {
        let accepted = model.accepted(to);
        accepted.iter().any(|one| one.is_start()) && accepted.iter().any(|one| one.is_end())
    };
    let senders: BTreeSet<_> = receipts.iter().map(|one| one.node).collect();
    let floors = [
        (
            "destinations with a start and an end",
            DESTINATIONS.iter().filter(is_used).count(),
            DESTINATIONS.len(),
        ),
        ("nodes that sent messages", senders.len(), 2),
        ("flaps", model.problems.values().flat_map(|all| all.windows(2)).filter(is_flap).count(), 1),
        ("failing tasks deleted", problems(&|one| one.is_deleted), 1),
        ("partial outages", problems(&|one| one.is_partial), 1),
        ("suites whose failed cases change", problems(&|one| one.failed_cases.len() > 2), 1),
        ("problems that last", problems(&|one| one.ended.is_none()), 1),
        ("failures in quiet hours", problems(&began_in_quiet_hours), 1),
        ("storms in one message", accepted(&|one| !one.message.more_subjects.is_empty()), 1),
        ("escalations", accepted(&|one| one.message.phase == Phase::Escalated), 5),
        (
            "reminders",
            accepted(&|one| one.message.phase == Phase::Reminder && one.message.event != ERROR_CHANGED),
            1,
        ),
        ("new causes", accepted(&|one| one.message.event == ERROR_CHANGED), 1),
        ("reports of a failing destination", accepted(&|one| one.subjects().any(|of| of.task.is_none())), 1),
        ("stranded joins reported", accepted(&|one| one.is_start() && one.subjects().any(is_stopped)), 1),
        ("acknowledgements", acknowledgements(false), 1),
        ("snoozes", acknowledgements(true), 1),
        ("temporary errors", responses(Response::Failed) + responses(Response::Throttled), 1),
        ("hung deliveries", responses(Response::Hung), 1),
        ("lost responses", responses(Response::Lost), 1),
        ("refused messages that were resent", accepted(&|one| refused.contains(&*one.message.id)), 1),
    ];
    let missed = floors.into_iter().filter(|(_, found, floor)| found < floor);
    missed.map(|(case, found, floor)| format!("only {found} {case}, minimum {floor}")).collect()
}
