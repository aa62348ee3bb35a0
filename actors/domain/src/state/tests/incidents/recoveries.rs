//! Partial outages, in which failures and successes alternate.

use escapement_schedule::trigger::Trigger;

use super::*;
use crate::state::tests::leases::queued;

fn with_jobs(destinations: &[&str]) -> Fixture {
    let mut fixture = Fixture::new(policy(destinations));
    fixture.world.create(1, &Definition { trigger: Trigger::Manual, ..queued() }, None);
    fixture
}

fn alternate(fixture: &mut Fixture, rounds: usize, destination: &str) -> Vec<String> {
    let mut messages = Vec::new();
    for _ in 0..rounds {
        fixture.fail([1]);
        fixture.recover([1, 1]);
        messages.extend(fixture.deliver(destination));
        fixture.wait(Span::minutes(1));
    }
    messages
}

#[test]
fn a_partial_outage_stays_open_until_no_job_has_failed_for_five_minutes() {
    for to in [CHAT, PAGER] {
        let mut fixture = with_jobs(&[to]);
        assert_eq!(alternate(&mut fixture, 12, to), ["opened t1#1", "resolved t1#1", "opened t1#2"]);
        fixture.assert_reproducible();

        fixture.wait(Span::minutes(3));
        assert_eq!(fixture.deliver(to), NOTHING);
        fixture.wait(Span::minutes(1));
        assert_eq!(fixture.deliver(to), ["resolved t1#2"]);

        fixture.wait(Span::minutes(5));
        assert_eq!(alternate(&mut fixture, 1, to), ["opened t1#3", "resolved t1#3"]);
    }
}

#[test]
fn a_failure_after_a_held_success_is_reported_and_escalates() {
    let mut fixture = with_jobs(&[CHAT, SECOND_PAGER]);
    alternate(&mut fixture, 20, CHAT);
    assert_eq!(fixture.deliver(SECOND_PAGER), NOTHING);

    fixture.observe(&[fixture.failure(1, "disk full")]);
    fixture.wait(Span::hours(1));
    assert_eq!(fixture.deliver(CHAT), ["reminder t1#2"]);
    assert_eq!(fixture.deliver(SECOND_PAGER), ["escalated t1#2"]);
}

#[test]
fn every_recovery_of_a_scheduled_task_is_reported() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    fixture.world.create(1, &queued(), Some(2_000_000));
    assert_eq!(alternate(&mut fixture, 3, CHAT).len(), 6);
}
