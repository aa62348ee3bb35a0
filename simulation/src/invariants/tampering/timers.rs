//! Alterations for the invariants whose workload is only in the profile `timers`.

use escapement_domain::event::{Event, RequeueCause};
use escapement_domain::execution::state::Holder;
use escapement_domain::record::Record;

use super::Alteration;
use super::edits::{alter, drop_all};
use crate::invariants::{CHECKS, judge, task_history};
use crate::plants::Planted;
use crate::profile::Profile;
use crate::world;

pub(super) const ALTERATIONS: [Alteration; 5] = [
    ("rate", "all attempts start at once", |evidence| {
        alter(evidence, |record| {
            record.header.at.0 = 0;
            true
        })
    }),
    ("per-key", "no execution succeeds before the next one starts", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::TaskCompleted { .. }))
    }),
    ("expired", "no task is deleted", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::TaskDeleted { .. }))
    }),
    ("expired", "a task is deleted before it has finished", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::TaskCompleted { .. }))
    }),
    ("leased", "jobs that were lost twice share their worker", |evidence| {
        for record in std::mem::take(&mut evidence.records) {
            if let Event::TaskStarted { task, execution, holder: Holder::Outside { .. }, .. } = record.event {
                let cause = RequeueCause::WorkerLost { token: record.header.sequence };
                let lost = Record { event: Event::TaskRequeued { task, execution, cause }, ..record.clone() };
                evidence.records.extend([record.clone(), lost.clone(), record.clone(), lost]);
            }
            evidence.records.push(record);
        }
        drop_all(evidence, |event| matches!(event, Event::TaskCompleted { .. }))
    }),
];

#[test]
#[ignore = "long"]
fn the_invariants_of_rates_and_expiry_detect_their_alterations() {
    let (good, _) = world::run(1, Profile::Timers, Some(60_000), Planted::NOTHING, false).expect("a runtime");
    assert_eq!(judge(&good).violations.first().map(ToString::to_string), None);
    let histories = task_history::task_histories(&good);
    for (invariant, what, tamper) in ALTERATIONS {
        let (_, check) = CHECKS.into_iter().find(|(name, _)| *name == invariant).expect("an invariant");
        let mut altered = good.clone();
        assert!(tamper(&mut altered) && !check(&altered, &histories).is_empty(), "{invariant}: {what}");
    }
}
