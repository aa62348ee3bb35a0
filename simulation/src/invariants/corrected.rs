//! After a clock that ran ahead is corrected, no occurrence is lost. Users would notice a day without
//! executions.
//!
//! *duplicate* checks that nothing runs twice. Here, every occurrence after logged time went back must have
//! fired earlier under the wrong clock, or be settled since. An earlier skip does not count.

use std::collections::BTreeSet;

use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::{CorrectionEvent, Event};
use escapement_domain::tasks::scheduling_rules::{SchedulingRules, Timing};
use escapement_schedule::jitter_of;

use super::task_history::{Settlement, TaskHistories, TaskHistory};
use crate::evidence::Evidence;
use crate::profile::SETTLED_WITHIN_MS;

pub(super) fn check(evidence: &Evidence, histories: &TaskHistories) -> Vec<String> {
    let corrected = evidence.records.iter().rev().find_map(|record| match &record.event {
        Event::Corrected(CorrectionEvent::Clock { to, .. }) => Some((*to, evidence.committed_at(record))),
        _ => None,
    });
    let Some((right, at)) = corrected else {
        let expected = evidence.settings.ahead_ms() > 0;
        return expected
            .then(|| "the clocks ran ahead, but logged time was never corrected".into())
            .into_iter()
            .collect();
    };
    let until =
        Timestamp(evidence.epoch + evidence.quiesced.cast_signed()).0 - SETTLED_WITHIN_MS.cast_signed();
    // Manually skipped or moved occurrences are exempt.
    let overridden: BTreeSet<(TaskId, Timestamp)> = evidence
        .records
        .iter()
        .filter_map(|record| match record.event {
            Event::TaskOccurrenceChanged { task, at, .. } => Some((task, at)),
            _ => None,
        })
        .collect();
    let mut found = Vec::new();
    for ((_, task), history) in histories.iter().filter(|(_, history)| is_unmodified(evidence, history)) {
        let Some(timetable) = history.timetable(*task, 0) else { continue };
        let before = history.settled.iter().filter(|some| some.at <= at && some.fate == Settlement::Fired);
        let ran: BTreeSet<Timestamp> = before.map(|some| some.first).collect();
        let jitter = history.segments[0].definition.jitter;
        // A task created under the wrong clock counts from the time of the correction.
        let begun = if history.segments[0].from > at { history.created_at } else { right };
        let due =
            std::iter::successors(timetable.next_after(begun), |instant| timetable.next_after(*instant))
                .take_while(|instant| instant.plus(jitter_of(*task, *instant, jitter)).0 < until);
        let since = |instant: &Timestamp| {
            history.settled.iter().any(|some| some.at > at && (some.first..=some.last).contains(instant))
        };
        let unsettled: Vec<Timestamp> = due
            .filter(|instant| !ran.contains(instant) && !overridden.contains(&(*task, *instant)))
            .filter(|instant| !since(instant))
            .collect();
        if let Some(first) = unsettled.first() {
            let count = unsettled.len();
            found.push(format!(
                "task {task}: {count} occurrences from {first} on were not settled after the clock was corrected"
            ));
        }
    }
    found
}

/// Whether a task recurs indefinitely and was never changed, paused, deleted or lent.
fn is_unmodified(evidence: &Evidence, history: &TaskHistory) -> bool {
    let [only] = &history.segments[..] else { return false };
    let definition = &only.definition;
    SchedulingRules::of(definition).timing == Timing::Recurring
        && definition.max_runs.is_none()
        && definition.offline.is_none()
        && definition.end_at.is_none()
        && definition.pause_after_failures.is_none()
        && history.deleted.is_none()
        && history.phases.iter().all(|(at, paused)| !paused || *at > evidence.quiesced)
}
