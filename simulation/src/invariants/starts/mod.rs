//! The invariants of holds, enforced calendars, the options of jobs, and catch-ups.
//!
//! Does not contain: that every accepted start is recorded and ends, which *acknowledged*, *delivered*, *followed*, *timer-once*, *call*
//! and *lost* check for their ways; and turns, which *alone* checks.

mod backfills;
mod bulk;
mod coverage;
mod holds;
mod jobs;

pub(crate) use self::coverage::shortfalls;
use super::task_model::TaskModels;
use crate::evidence::{Evidence, Violation};

/// Checks all starts.
pub(crate) fn violations(evidence: &Evidence) -> Vec<Violation> {
    let mut models = TaskModels::default();
    let mut holds = holds::HoldChecker::default();
    let mut jobs = jobs::JobChecker::default();
    let mut backfills = backfills::BackfillChecker::default();
    let mut bulk = bulk::BulkChecker::default();

    let mut found = Vec::new();
    for record in &evidence.records {
        let checked = match record.event.is_of_step() {
            true => vec![holds.check(evidence, &models, record)],
            false => vec![
                holds.read(evidence, &models, record),
                jobs.read(evidence, &models, record),
                backfills.read(record),
                bulk.read(record),
            ],
        };
        for (invariant, why) in checked.into_iter().filter_map(Result::err) {
            let detail = format!("{} in record {}: {why}", record.event.name(), record.header.sequence);
            found.push(Violation { invariant, detail });
        }
        models.follow(record);
    }
    found.extend(backfills.unfinished());
    found.extend(bulk.unfinished());
    found
}
