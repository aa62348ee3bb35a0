//! Failure streaks that were stored in format 16 become incidents.

use super::*;
use crate::monitoring::notification::{Delivery, FailureStreak, Settlement};

/// A format 16 notification with a streak of two failures for each task: whether it was reported, and the
/// escalation steps that it reached. Tasks 1 to 3 exist.
fn with_streaks(streaks: &[(u128, bool, u8)]) -> Fixture {
    let mut fixture = Fixture::on_format(16);
    for task in 1..=3 {
        fixture.world.create(task, &Definition { name: format!("t{task}").into(), ..definition() }, None);
    }
    let version = fixture.put();
    let since = fixture.now();
    let problems = streaks.iter().map(|&(task, is_reported, escalated)| {
        let told_at = is_reported.then_some(since);
        (TaskId(task), Some(FailureStreak { failures: 2, since, told_at, escalated }))
    });
    let settlement = Settlement {
        up_to: fixture.position() + 1,
        problems: problems.collect(),
        delivery: Delivery::Nothing,
    };
    let settle = NotificationRequest::Settle { name: NAME.into(), version, settlement, since: Since };
    assert_eq!(fixture.send(settle), Ok(Accepted::Done));
    fixture
}

fn upgrade(fixture: &mut Fixture, policy: Policy) {
    fixture.world.adopt(codec::VERSION);
    fixture.submit(IncidentRequest::Configure(Policy { version: 1, ..policy }));
}

#[test]
fn a_streak_keeps_its_acknowledgement_and_escalation_and_is_not_reported_again() {
    let mut fixture = with_streaks(&[(1, true, 0), (2, true, 0), (3, true, 1)]);
    let acknowledge =
        NotificationRequest::Acknowledge { name: NAME.into(), task: TaskId(1), until: None, since: Since };
    assert_eq!(fixture.send(acknowledge), Ok(Accepted::Done));
    fixture.wait_quietly(Span::minutes(10));
    upgrade(&mut fixture, policy(&[CHAT, SECOND_PAGER]));
    fixture.assert_reproducible();
    assert!(fixture.tracker().incidents().values().all(|open| open.is_adopted && open.count == 2));

    fixture.fail([1, 2, 3]);
    fixture.wait(Span::minutes(5));
    assert_eq!(fixture.deliver(CHAT), NOTHING);
    assert_eq!(fixture.deliver(SECOND_PAGER), ["escalated t2#2"]);
    fixture.recover([1, 2, 3]);
    assert_eq!(fixture.deliver(CHAT), ["resolved t1#1 t2#2 t3#3"]);
    assert_eq!(fixture.deliver(SECOND_PAGER), ["resolved t2#2", "resolved t3#3"]);

    fixture.replace(policy(&[CHAT]));
    fixture.fail([1]);
    assert_eq!(fixture.deliver(CHAT), ["opened t1#4"]);
    let open = fixture.tracker().incidents().values().map(|open| open.is_adopted).collect::<Vec<_>>();
    assert_eq!(open, [false], "streaks are adopted once");
}

#[test]
fn a_streak_below_the_threshold_keeps_its_count() {
    let mut fixture = with_streaks(&[(1, false, 0)]);
    upgrade(&mut fixture, Policy { after_failures: 3, ..policy(&[PAGER]) });
    assert_eq!(fixture.deliver(PAGER), NOTHING);
    fixture.fail([1]);
    assert_eq!(fixture.deliver(PAGER), ["opened t1#1"]);
}

/// Format 16 keeps the streak of a deleted task, and no later event would end its incident.
#[test]
fn the_streak_of_a_deleted_task_is_resolved_at_the_pager() {
    let mut fixture = with_streaks(&[(4, true, 0)]);
    upgrade(&mut fixture, policy(&[PAGER]));
    assert!(fixture.tracker().incidents().is_empty());
    let messages = fixture.deliver(PAGER);
    assert!(messages.len() == 1 && messages[0].starts_with("resolved "), "{messages:?}");
}
