//! Coverage minimums. A run in which nothing happened proves nothing, so it counts only if enough of
//! everything happened.

use escapement_base::codec::VERSION;
use escapement_domain::executions::state::Occurrence;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Record;

use crate::evidence::{Evidence, OperationOutcome};
use crate::profile::Profile;

/// The minimum duration of a run that counts, in ms.
const LONG_MS: u64 = 120_000;

/// The coverage minimums that the run missed.
#[must_use]
pub fn shortfalls(evidence: &Evidence, matched: u64) -> Vec<String> {
    let counts = &evidence.counts;
    let mut floors = vec![("ms", evidence.settings.active_ms, LONG_MS)];
    // These profiles have little or no scheduled work, and minimums of their own.
    if !matches!(evidence.settings.profile, Profile::Notifications | Profile::Problems) {
        floors.extend([
            ("fires", fires(evidence), 200),
            ("occurrences matched", matched, 50),
            ("successes", count(evidence, |event| matches!(event, Event::TaskCompleted { .. })), 100),
        ]);
    }
    if evidence.settings.profile != Profile::Problems {
        floors.push(("acknowledged writes", acknowledged(evidence), 60));
    }
    floors.push(("elections", counts.elections, 1));
    if evidence.settings.fault_gap_ms > 0 {
        floors.push(("crashes", counts.crashes, 3));
        floors.push(("leader changes", counts.changes, 2));
    }
    if evidence.settings.profile == Profile::Upgrade {
        floors.extend(floors_of_upgrade(&evidence.records));
    }
    floors
        .into_iter()
        .filter(|(_, found, floor)| found < floor)
        .map(|(what, found, floor)| format!("only {found} {what}, minimum {floor}"))
        .collect()
}

/// Every kind of work must start under both formats.
fn floors_of_upgrade(records: &[Record]) -> [(&'static str, u64, u64); 3] {
    let adoption = records.iter().position(|record| matches!(record.event, Event::FormatAdopted(VERSION, _)));
    let (before, after) = records.split_at(adoption.unwrap_or(0));
    let fewest = |is_kind: fn(&Occurrence) -> bool| {
        let starts = |record: &&Record| match &record.event {
            Event::TaskScheduled { occurrence, .. } => is_kind(occurrence),
            _ => false,
        };
        before.iter().filter(starts).count().min(after.iter().filter(starts).count()) as u64
    };

    [
        ("jobs on one side of the adoption", fewest(|it| matches!(it, Occurrence::Manual(_))), 1),
        ("steps on one side of the adoption", fewest(|it| matches!(it, Occurrence::Step { .. })), 1),
        ("timers on one side of the adoption", fewest(|it| matches!(it, Occurrence::Timer { .. })), 1),
    ]
}

/// Occurrences that became executions.
#[must_use]
pub fn fires(evidence: &Evidence) -> u64 {
    count(evidence, |event| matches!(event, Event::TaskScheduled { .. }))
}

fn acknowledged(evidence: &Evidence) -> u64 {
    let writes = evidence.operations.iter().filter(|one| one.wish.writes());
    writes.filter(|one| matches!(one.knowledge, OperationOutcome::Done(_))).count() as u64
}

fn count(evidence: &Evidence, matches: impl Fn(&Event) -> bool) -> u64 {
    evidence.records.iter().filter(|record| matches(&record.event)).count() as u64
}
