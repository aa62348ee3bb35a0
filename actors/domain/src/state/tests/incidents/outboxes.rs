//! What each destination receives: order, merging, refusals, and the size of an outbox.

use escapement_base::limits::{
    MESSAGE_CAUSES_APART_MAX, MESSAGE_DELAY_MAX, OUTBOX_NOTICES_MAX, OUTBOX_SUBJECTS_MAX, PROBLEMS_MAX,
    UNDELIVERED_ITEMS_MAX,
};

use super::*;

/// The phase of each message, and its number of subjects.
fn sizes(messages: &[String]) -> Vec<(&str, usize)> {
    let parts = messages.iter().filter_map(|message| message.split_once(' '));
    parts.map(|(phase, subjects)| (phase, subjects.split(' ').count())).collect()
}

#[test]
fn flapping_before_the_first_message_is_sent_as_the_last_failure() {
    let mut fixture = Fixture::new(policy(&[CHAT, PAGER]));
    for _ in 0..5 {
        fixture.fail([1]);
        fixture.recover([1]);
    }
    fixture.fail([1]);
    for destination in [CHAT, PAGER] {
        assert_eq!(fixture.deliver(destination), ["opened t1#6"]);
    }
}

#[test]
fn flapping_behind_a_retried_message_ends_the_old_incident_before_the_new_one_starts() {
    let mut fixture = Fixture::new(policy(&[CHAT, PAGER]));
    fixture.fail([1]);
    fixture.wait(MESSAGE_GATHER_PERIOD);
    let retried = fixture.outbox(CHAT).next_message().cloned();
    for _ in 0..5 {
        fixture.recover([1]);
        fixture.fail([1]);
        fixture.wait(Span::minutes(1));
    }
    assert_eq!(fixture.outbox(CHAT).next_message(), retried.as_ref(), "a message never changes");
    for destination in [CHAT, PAGER] {
        assert_eq!(fixture.deliver(destination), ["opened t1#1", "resolved t1#1", "opened t1#6"]);
    }
}

#[test]
fn a_failure_does_not_overtake_its_recovery_to_join_another_message() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    fixture.fail([1]);
    fixture.deliver(CHAT);
    fixture.fail([2]);
    fixture.recover([1]);
    fixture.fail([1, 3]);
    assert_eq!(fixture.deliver(CHAT), ["opened t2#2 t3#4", "resolved t1#1", "opened t1#3"]);
}

#[test]
fn a_storm_is_one_message_in_chat_and_one_event_per_incident_at_a_pager() {
    let mut fixture = Fixture::new(policy(&[CHAT, PAGER, SECOND_CHAT]));
    fixture.fail(1..=100);
    fixture.wait(ESCALATION_DELAY);
    assert_eq!(sizes(&fixture.deliver(SECOND_CHAT)), [("escalated", 100)]);
    fixture.recover(1..=100);
    assert_eq!(sizes(&fixture.deliver(SECOND_CHAT)), [("resolved", 100)]);
    assert_eq!(sizes(&fixture.deliver(CHAT)), [("opened", 100), ("resolved", 100)]);
    let events = |phase: &'static str| (1..=100).map(move |task| format!("{phase} t{task}#{task}"));
    assert_eq!(fixture.deliver(PAGER), events("opened").chain(events("resolved")).collect::<Vec<_>>());
}

#[test]
fn a_few_causes_get_a_message_each_and_many_share_one() {
    let messages = |reasons: &[String]| {
        let mut fixture = Fixture::new(policy(&[CHAT]));
        fixture.fail([0]);
        fixture.deliver(CHAT);
        fixture.recover([0]);
        let failures = (1..).zip(reasons).map(|(task, reason)| fixture.failure(task, reason));
        fixture.observe(&failures.collect::<Vec<_>>());
        let mut messages = fixture.deliver(CHAT);
        assert_eq!(messages.remove(0), "resolved t0#1", "a recovery is never mixed with failures");
        messages
    };
    let codes = |count| (1..=count).map(|code: usize| format!("exit code {code}")).collect::<Vec<_>>();
    assert_eq!(sizes(&messages(&codes(MESSAGE_CAUSES_APART_MAX))), [("opened", 1); MESSAGE_CAUSES_APART_MAX]);
    assert_eq!(sizes(&messages(&codes(25))), [("opened", 25)]);
    let ports = ["port 80 refused", "disk full", "port 8443 refused"].map(String::from);
    assert_eq!(messages(&ports), ["opened t1#2 t3#4", "opened t2#3"], "numbers do not make another cause");
}

#[test]
fn a_steady_stream_of_failures_does_not_postpone_its_message_for_ever() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    let step = Span(MESSAGE_GATHER_PERIOD.0 / 2);
    for task in 0..MESSAGE_DELAY_MAX.0 / step.0 {
        assert_eq!(fixture.outbox(CHAT).next_message(), None);
        fixture.fail([u128::from(task)]);
        fixture.wait(step);
    }
    assert!(fixture.outbox(CHAT).next_message().is_some());
}

#[test]
fn a_refused_message_blocks_nothing_and_marks_its_destination_until_one_is_accepted() {
    let mut fixture = Fixture::new(policy(&[CHAT, PAGER]));
    fixture.fail([1]);
    assert_eq!(fixture.refuse(CHAT), ["opened t1#1"]);
    let since = fixture.now();
    fixture.fail([2]);
    fixture.wait(Span::minutes(1));
    let message = fixture.outbox(CHAT).next_message().expect("the next message").number;
    fixture.report(CHAT, message, MessageOutcome::Retrying("timeout".into()));
    assert_eq!(fixture.outbox(CHAT).failing(), Some(&(since, "timeout".into())));
    fixture.report(CHAT, message, MessageOutcome::Retrying("timeout".into()));
    assert_eq!(fixture.world.names(), NOTHING, "the same error is recorded once");
    assert_eq!(fixture.outbox(PAGER).failing(), None);
    fixture.assert_reproducible();
    assert_eq!(fixture.deliver(CHAT), ["opened t2#2", "opened t1#1"]);
    assert_eq!((fixture.outbox(CHAT).failing(), fixture.outbox(CHAT).undelivered().len()), (None, 0));
    fixture.assert_reproducible();
}

#[test]
fn a_corrected_channel_receives_what_is_still_true() {
    for (format, expected) in [(17, &[][..]), (18, &["opened t2#2", "resolved t1#1"][..])] {
        let mut fixture = Fixture::on_format(format);
        fixture.replace(policy(&[PAGER]));
        fixture.fail([1, 2]);
        fixture.recover([1]);
        fixture.refuse(PAGER);
        let message = Some(fixture.outbox(PAGER).undelivered()[1].envelope.number);
        fixture.replace(policy(&[PAGER]));
        assert_eq!(fixture.deliver(PAGER), expected);
        fixture.submit(IncidentRequest::Resend { message });
    }
}

#[test]
fn a_message_that_is_refused_among_accepted_ones_is_tried_once_more() {
    let mut fixture = Fixture::new(policy(&[PAGER]));
    fixture.fail([1]);
    fixture.refuse(PAGER);
    fixture.fail([2]);
    fixture.wait(Span::ZERO);
    let message = fixture.outbox(PAGER).next_message().expect("the second failure").number;
    fixture.report(PAGER, message, MessageOutcome::Accepted);
    assert_eq!(fixture.refuse(PAGER), ["opened t1#1"]);
    fixture.fail([3]);
    assert_eq!(fixture.deliver(PAGER), ["opened t3#3"]);
    assert_eq!(fixture.outbox(PAGER).undelivered().len(), 1);
}

#[test]
fn a_discarded_message_is_never_sent() {
    let mut fixture = Fixture::new(policy(&[PAGER]));
    fixture.fail([1, 2]);
    fixture.refuse(PAGER);
    let message = fixture.outbox(PAGER).undelivered()[0].envelope.number;
    let discard = IncidentRequest::Discard { message: Some(message), since: Since };
    fixture.submit(discard.clone());
    assert_eq!(fixture.request(discard), Err(Rejection::NoSuchMessage { message, since: Since }));
    fixture.submit(IncidentRequest::Resend { message: None });
    assert_eq!(fixture.deliver(PAGER), ["opened t2#2"]);
    fixture.assert_reproducible();
}

#[test]
fn a_resent_message_keeps_its_number() {
    let mut fixture = Fixture::new(policy(&[PAGER]));
    fixture.fail([1, 2]);
    fixture.refuse(PAGER);
    let message = fixture.outbox(PAGER).undelivered()[1].envelope.number;
    let resend = IncidentRequest::Resend { message: Some(message) };
    fixture.submit(resend.clone());
    assert_eq!(fixture.outbox(PAGER).next_message().map(|next| next.number), Some(message));
    assert_eq!(fixture.request(resend), Err(Rejection::NoSuchMessage { message, since: Since }));
    assert_eq!(fixture.deliver(PAGER), ["opened t2#2", "opened t1#1"]);
}

#[test]
fn a_resent_failure_that_has_ended_is_followed_by_its_end() {
    for destination in [CHAT, PAGER] {
        let mut fixture = Fixture::new(policy(&[destination]));
        fixture.fail([1]);
        fixture.refuse(destination);
        fixture.recover([1]);
        assert_eq!(fixture.deliver(destination), ["resolved t1#1"]);
        fixture.submit(IncidentRequest::Resend { message: None });
        assert_eq!(fixture.deliver(destination), ["opened t1#1", "resolved t1#1"]);
    }
}

#[test]
fn a_resent_recovery_does_not_hide_a_newer_failure() {
    // At a pager, the newer incident has its own key.
    for (destination, expected) in
        [(CHAT, &["resolved t1#1", "reminder t1#2"][..]), (PAGER, &["resolved t1#1"][..])]
    {
        let mut fixture = Fixture::new(policy(&[destination]));
        fixture.fail([1]);
        fixture.deliver(destination);
        fixture.recover([1]);
        fixture.refuse(destination);
        fixture.fail([1]);
        let delivered = [fixture.deliver(destination), fixture.deliver(destination)].concat();
        assert_eq!(delivered, [&["opened t1#2"], expected].concat());
    }
}

#[test]
fn a_channel_that_replaces_a_failing_one_takes_over_its_messages() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    fixture.fail([1]);
    fixture.refuse(CHAT);
    fixture.fail([2]);
    fixture.replace(policy(&["0-teams"]));
    assert_eq!(
        fixture.world.names(),
        ["DestinationRecovered", "NotificationConfigured", "NotificationResent"]
    );
    assert_eq!(fixture.outbox("0-teams").failing(), None);
    assert_eq!(fixture.deliver("0-teams"), ["opened t1#1", "opened t2#2"]);
}

#[test]
fn an_added_destination_receives_the_open_incidents_and_a_kept_one_nothing() {
    let mut fixture = Fixture::new(policy(&["0-email-a"]));
    fixture.fail([1, 2]);
    fixture.recover([2]);
    fixture.deliver("0-email-a");
    fixture.replace(policy(&["0-email-a", "0-email-b", SECOND_PAGER]));
    assert_eq!(fixture.deliver("0-email-a"), NOTHING);
    assert_eq!(fixture.deliver("0-email-b"), ["opened t1#1"]);
    assert_eq!(fixture.deliver(SECOND_PAGER), NOTHING);
    fixture.wait(ESCALATION_DELAY);
    assert_eq!(fixture.deliver(SECOND_PAGER), ["escalated t1#1"]);
}

#[test]
fn a_replaced_pager_is_owed_its_ends_and_its_successor_gets_only_open_incidents() {
    let mut fixture = Fixture::new(policy(&[PAGER]));
    fixture.fail([1, 2]);
    fixture.deliver(PAGER);
    fixture.recover([2]);
    let owed = fixture.tracker().ends_owed_to(fixture.outbox(PAGER).destination());
    let owed = owed.iter().map(|change| (change.phase, &*change.detail.name)).collect::<Vec<_>>();
    assert_eq!(owed, [(Phase::Resolved, "t1"), (Phase::Resolved, "t2")]);
    fixture.replace(policy(&["0-pagerduty-other"]));
    assert_eq!(fixture.deliver("0-pagerduty-other"), ["opened t1#1"]);
}

#[test]
fn merged_failures_of_one_task_are_counted() {
    let mut fixture = Fixture::new(Policy { remind_every: Span::ZERO, ..policy(&[CHAT]) });
    for expected in ["opened t1#1", "reminder t1#1"] {
        fixture.fail([1; 5]);
        fixture.wait(MESSAGE_GATHER_PERIOD);
        assert_eq!(fixture.outbox(CHAT).next_message().expect("a message").items[0].count, 5);
        assert_eq!(fixture.deliver(CHAT), [expected]);
    }
}

#[test]
fn notices_beyond_the_limit_are_counted() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    let notice = Signal::Notice { detail: fixture.detail("TaskPaused", 1, ""), count: 2, is_replay: false };
    fixture.observe(&vec![notice; 3 * OUTBOX_NOTICES_MAX]);
    fixture.wait(MESSAGE_GATHER_PERIOD);
    let items = &fixture.outbox(CHAT).next_message().expect("a message").items;
    assert_eq!(items.len(), OUTBOX_NOTICES_MAX);
    assert_eq!(items.iter().map(|item| item.count).sum::<u64>(), 6 * OUTBOX_NOTICES_MAX as u64);
}

#[test]
fn flapping_and_reminders_do_not_grow_the_state_of_a_dead_destination() {
    const ROUNDS: u64 = 300;
    let mut fixture = Fixture::new(Policy { remind_every: Span::minutes(1), ..policy(&[CHAT, PAGER]) });
    for _ in 0..ROUNDS {
        fixture.fail([1, 2]);
        fixture.wait(Span::minutes(1));
        fixture.recover([1]);
    }
    for destination in [CHAT, PAGER] {
        assert!(fixture.outbox(destination).waiting() <= 6, "{:?}", fixture.outbox(destination));
    }
    let stored = (0..10 * ROUNDS).filter(|number| fixture.tracker().change(*number).is_some()).count();
    assert!(stored < 100, "unused changes are removed: {stored}");
}

#[test]
fn a_full_outbox_drops_only_incidents_that_it_never_started() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    fixture.fail([0]);
    fixture.deliver(CHAT);
    let batch = PROBLEMS_MAX as u128 / 2;
    for first in (1..=OUTBOX_SUBJECTS_MAX as u128 + batch).step_by(PROBLEMS_MAX / 2) {
        fixture.fail(first..first + batch);
        fixture.recover(first..first + batch);
    }
    assert_eq!(fixture.outbox(CHAT).waiting(), 2 * OUTBOX_SUBJECTS_MAX);
    assert_eq!(fixture.outbox(CHAT).dropped(), PROBLEMS_MAX as u64);
    fixture.recover([0]);
    fixture.fail([9_999]);
    let messages = fixture.deliver(CHAT).join(" ");
    assert!(messages.contains(" t0#1") && messages.contains(" t9999#"));
}

#[test]
fn the_oldest_undelivered_messages_are_dropped() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    let tasks = 1..=UNDELIVERED_ITEMS_MAX as u128;
    fixture.fail(tasks.clone());
    fixture.refuse(CHAT);
    fixture.recover(tasks);
    fixture.refuse(CHAT);
    assert_eq!(fixture.outbox(CHAT).dropped(), UNDELIVERED_ITEMS_MAX as u64);
    fixture.submit(IncidentRequest::Resend { message: None });
    assert_eq!(sizes(&fixture.deliver(CHAT)), [("resolved", UNDELIVERED_ITEMS_MAX)]);
}
