//! Hooks: deduplication, rotation, snapshots and tenant deletion.

use escapement_base::codec::Since;

use super::{World, restored};
use crate::messages::command::Request;
use crate::messages::record::Hash;
use crate::messages::response::{Accepted, Rejection};
use crate::starts::hook::{
    DELIVERY_IDS_MAX, Hook, HookCredentials, HookRejection, HookRequest, Receipt, Verification,
};
use crate::tasks::sealed::Sealed;

fn world_with_hook() -> World {
    let mut world = World::new();
    world.client(put("ci", "key", None)).expect("created");
    world
}

fn digest(key: &str) -> Hash {
    Hash::of(key.as_bytes())
}

pub(super) fn put(name: &str, key: &str, replaces: Option<(u32, &str)>) -> Request {
    let hook = Hook {
        verify: Verification::Github,
        event: "push".into(),
        types: Vec::new(),
        sender: None,
        subjects: Default::default(),
    };
    let credentials =
        HookCredentials { key_digest: digest(key), encrypted: Sealed::encrypted(1, 7, vec![1]) };
    let replaces = replaces.map(|(version, key)| (version, digest(key)));
    Request::Hook(HookRequest::Put { name: name.into(), hook, credentials, replaces }, Since)
}

pub(super) fn deliver(key: &str, id: &str, payload: &str) -> Request {
    let receipt = Receipt {
        delivery_id: Some(id.into()),
        sender_type: None,
        body_bytes: 2,
        body_digest: digest(payload),
        is_reduced: false,
        sender: None,
    };
    let payload = Sealed::in_clear(payload.into());
    Request::Hook(
        HookRequest::Deliver { key_digest: digest(key), receipt, event: "push".into(), payload },
        Since,
    )
}

fn rejected(rejection: HookRejection) -> Result<Accepted, Rejection> {
    Err(Rejection::Hook(rejection, Since))
}

#[test]
fn a_delivery_id_is_published_once_per_hook_also_after_a_snapshot() {
    let mut world = world_with_hook();
    world.client(put("other", "other key", None)).expect("created");
    let Ok(Accepted::Event { event, .. }) = world.client(deliver("key", "1", "{}")) else {
        panic!("refused")
    };
    world.replica = restored(&world.replica);
    assert_eq!(world.client(deliver("key", "1", "[]")), rejected(HookRejection::Duplicate { event }));
    world.client(deliver("other key", "1", "{}")).expect("another hook");
}

#[test]
fn a_rejected_delivery_is_not_remembered() {
    let mut world = world_with_hook();
    world.client(deliver("key", "1", "not JSON")).expect_err("rejected");
    world.client(deliver("key", "1", "{}")).expect("published");
}

#[test]
fn only_the_latest_delivery_ids_are_remembered() {
    let mut world = world_with_hook();
    for id in 0..=DELIVERY_IDS_MAX {
        world.client(deliver("key", &id.to_string(), "{}")).expect("published");
    }
    let stored = world.replica.hooks().get(world.tenant(), "ci").expect("the hook");
    assert_eq!((stored.event_of("0").is_some(), stored.event_of("1").is_some()), (false, true));
}

#[test]
fn a_revoked_url_does_not_come_back_and_ids_outlive_it() {
    let mut world = world_with_hook();
    world.client(deliver("key", "1", "{}")).expect("published");
    world.client(put("ci", "new key", Some((1, "key")))).expect("rotated");
    assert_eq!(world.client(put("ci", "key", Some((1, "key")))), rejected(HookRejection::Changed));
    assert_eq!(world.client(deliver("key", "2", "{}")), rejected(HookRejection::NoSuchHook));
    world.client(deliver("new key", "1", "{}")).expect_err("a duplicate");
}

#[test]
fn hooks_are_removed_with_their_tenant() {
    let mut world = world_with_hook();
    assert_eq!(world.replica.encrypted_values().count(), 1);
    world.replica.forget_tenant(world.tenant());
    assert!(world.replica.hooks().with_key(digest("key")).is_none());
    assert_eq!(world.replica.encrypted_values().count(), 0);
}
