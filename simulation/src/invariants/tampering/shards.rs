//! Alterations for the invariants of moves, and for those that must see the second cluster through the stitching.

use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::{Hash, Record};
use escapement_domain::tenants::shard::ShardFact;

use super::Alteration;
use super::edits::{alter, drop_all, is_due};
use crate::evidence::Evidence;
use crate::invariants::shards::judge;
use crate::plants::Planted;
use crate::profile::Profile;
use crate::run::RunOptions;
use crate::world;

/// Each alters the evidence of the second cluster.
const ALTERATIONS: [Alteration; 9] = [
    ("one-home", "the target takes over without a handover", |west| {
        drop_all(west, |event| event.name() == "TenantHandedOver")
    }),
    ("handed-over", "the source records a result after the handover", |west| {
        let is_handover = |record: &Record| record.event.name() == "TenantHandedOver";
        let Some(place) = west.records.iter().rposition(is_handover) else { return false };
        let event = west
            .records
            .iter()
            .map(|record| &record.event)
            .find(|event| matches!(event, Event::TaskCompleted { .. }));
        let Some(event) = event.cloned() else { return false };
        west.records.push(Record { event, ..west.records[place].clone() });
        true
    }),
    ("continued", "a copied record differs", change_copies),
    ("chain", "a copied record differs", change_copies),
    ("continued", "the target takes over another state", |west| {
        alter(west, |record| {
            let Event::Shard(event, _) = &mut record.event else { return false };
            let ShardFact::TakenOver { digest, .. } = &mut event.fact else { return false };
            *digest = Hash::of(b"another");
            true
        })
    }),
    ("move-ends", "a source never completes", |west| {
        drop_all(west, |event| event.name() == "TenantMoveEnded")
    }),
    ("lost", "the second cluster skips an occurrence", |west| {
        alter(west, |record| {
            let is_fire = is_due(&record.event);
            if let Event::TaskScheduled { next: Some(next), .. } = &mut record.event {
                next.0 += 60_000;
            }
            is_fire
        })
    }),
    ("duplicate", "the second cluster runs its attempts twice", |west| {
        west.attempts.extend(west.attempts.clone());
        !west.attempts.is_empty()
    }),
    ("fencing", "the second cluster's attempts have other tokens", |west| {
        west.attempts.iter_mut().for_each(|attempt| attempt.token = 1);
        !west.attempts.is_empty()
    }),
];

fn change_copies(west: &mut Evidence) -> bool {
    alter(west, |record| {
        let is_first = record.header.origin.as_ref().is_some_and(|origin| origin.is_first);
        record.hash.0[0] ^= u8::from(is_first);
        is_first
    })
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn the_invariants_of_moves_detect_their_alterations() {
    let options = RunOptions {
        seed: 1,
        profile: Profile::Shards,
        active_ms: Some(10_000),
        planted: Planted::NOTHING,
        spoken: false,
    };
    let (good, _) = world::shards::run(options).expect("a runtime");
    assert_eq!(judge(&good).1.violations.first().map(ToString::to_string), None);
    for (invariant, what, tamper) in ALTERATIONS {
        let mut altered = good.clone();
        assert!(tamper(&mut altered.clusters[1]), "nothing to alter: {what}");
        let found = judge(&altered).1.violations;
        assert!(found.iter().any(|violation| violation.invariant == invariant), "{invariant}: {what}");
    }
}
