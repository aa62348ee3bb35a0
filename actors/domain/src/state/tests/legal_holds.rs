//! Legal holds: their scope, lifetime and tenant.

use escapement_base::codec::Since;

use super::*;
use crate::tenants::legal_hold::{LegalHold, LegalHoldRequest};

fn place(world: &mut World, tenant: &str, name: &str, task: Option<TaskId>) -> Result<Accepted, Rejection> {
    let hold = LegalHold { task, reason: "case 17".into() };
    let request = LegalHoldRequest::Place { name: name.into(), hold, since: Since };
    let command = world.client_command(tenant, Request::LegalHold(request));
    world.apply(&command).outcome
}

fn release(world: &mut World, tenant: &str, name: &str) -> Result<Accepted, Rejection> {
    let request = LegalHoldRequest::Release { name: name.into(), since: Since };
    let command = world.client_command(tenant, Request::LegalHold(request));
    world.apply(&command).outcome
}

#[test]
fn a_hold_covers_a_task_or_a_tenant_until_it_is_released() {
    let mut world = World::new();
    let held = world.create(1, &definition(), None);
    let other = world.create(2, &definition(), None);
    let tenant = world.tenant();
    let covered =
        |world: &World| [held, other].map(|task| world.replica.legal_holds().covers_task(tenant, task));

    assert_eq!(place(&mut world, "acme", "one", Some(held)), Ok(Accepted::Done));
    assert_eq!(covered(&world), [true, false]);
    assert_eq!(place(&mut world, "other", "all", None), Ok(Accepted::Done));
    assert_eq!(covered(&world), [true, false], "the hold of another tenant");
    assert_eq!(place(&mut world, "acme", "all", None), Ok(Accepted::Done));
    assert_eq!(covered(&world), [true, true]);
    let (_, placed) = world.replica.legal_holds().of(tenant).next().expect("it exists");
    assert_eq!((placed.placed_at, &*placed.placed_by), (Timestamp(world.now), "ann"));

    assert_eq!(restored(&world.replica).legal_holds(), world.replica.legal_holds());
    assert_eq!(release(&mut world, "acme", "all"), Ok(Accepted::Done));
    assert_eq!(covered(&world), [true, false]);
    assert_eq!(release(&mut world, "acme", "one"), Ok(Accepted::Done));
    assert!(!world.replica.legal_holds().has_any(tenant));
    let missing = Rejection::NoSuchLegalHold { name: "one".into(), since: Since };
    assert_eq!(release(&mut world, "acme", "one"), Err(missing));
}
