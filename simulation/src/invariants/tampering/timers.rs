//! Alterations for the invariants whose workload is only in the profile `timers`.

use escapement_domain::event::Event;

use super::Alteration;
use super::edits::{alter, drop_all};
use crate::invariants::{CHECKS, judge, task_history};
use crate::plants::Planted;
use crate::profile::Profile;
use crate::world;

pub(super) const ALTERATIONS: [Alteration; 4] = [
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
