//! When an incident is reported, reminded of, escalated and resolved.

use escapement_base::limits::{NOTIFICATIONS_DUE_PER_COMMAND_MAX, PROBLEMS_MAX};

use super::*;
use crate::tenants::deletion::TenantDeletion;

#[test]
fn an_incident_is_reported_once_at_its_threshold() {
    let mut fixture = Fixture::new(Policy { after_failures: 3, ..policy(&[CHAT, SECOND_PAGER]) });
    fixture.fail([1, 1]);
    assert_eq!(fixture.tracker().next_deadline(), None, "nothing escalates below the threshold");
    fixture.recover([1]);
    fixture.fail([1, 1]);
    assert_eq!(fixture.deliver(CHAT), NOTHING, "a success restarts the count, and is not reported");
    fixture.fail([1]);
    assert_eq!(fixture.deliver(CHAT), ["opened t1#2"]);
    fixture.fail([1]);
    assert_eq!(fixture.deliver(CHAT), NOTHING);
    assert_eq!(fixture.tracker().incidents()[&subject(1)].count, 4);
}

#[test]
fn the_end_of_an_alert_leaves_the_failure_of_its_task_open() {
    let mut fixture = Fixture::new(Policy { after_failures: 2, ..policy(&[PAGER]) });
    let alert = Subject { name: "slow".into(), ..Subject::of_task(TaskId(1), IncidentKind::Alert) };
    let detail = fixture.detail("AlertRaised", 1, "");
    fixture.observe(&[Signal::Problem { subject: alert.clone(), detail, announce: true, is_worse: false }]);
    assert_eq!(fixture.deliver(PAGER), ["opened t1#1"], "the threshold applies to failures only");
    fixture.fail([1, 1]);
    let detail = fixture.detail("AlertSettled", 1, "");
    fixture.observe(&[Signal::Clear { subject: alert, detail, announce: true }]);
    assert_eq!(fixture.deliver(PAGER), ["opened t1#2", "resolved t1#1"]);
    assert_eq!(fixture.tracker().incidents().keys().collect::<Vec<_>>(), [&subject(1)]);
}

#[test]
fn a_reminder_needs_no_further_failure_and_pages_nobody() {
    let mut fixture = Fixture::new(Policy { remind_every: Span::hours(1), ..policy(&[CHAT, PAGER]) });
    fixture.fail([1]);
    assert_eq!(fixture.deliver(CHAT), ["opened t1#1"]);
    fixture.wait(Span::minutes(59));
    assert_eq!(fixture.deliver(CHAT), NOTHING);
    fixture.wait(Span::minutes(1));
    assert_eq!(fixture.deliver(CHAT), ["reminder t1#1"]);
    assert_eq!(fixture.deliver(PAGER), ["opened t1#1"]);
}

#[test]
fn a_missed_occurrence_is_reminded_of_only_when_it_happens_again() {
    let mut fixture = Fixture::new(Policy { remind_every: Span::hours(1), ..policy(&[CHAT]) });
    let subject = Subject::of_task(TaskId(1), IncidentKind::Missed);
    let detail = fixture.detail("TaskMissed", 1, "");
    let missed = [Signal::Problem { subject, detail, announce: true, is_worse: false }];
    fixture.observe(&missed);
    fixture.wait(Span::hours(3));
    assert_eq!(fixture.deliver(CHAT), ["opened t1#1"]);
    fixture.observe(&missed);
    assert_eq!(fixture.deliver(CHAT), ["reminder t1#1"]);
    fixture.observe(&missed);
    assert_eq!(fixture.deliver(CHAT), NOTHING);
}

#[test]
fn a_zero_reminder_interval_reports_each_failure_and_sets_no_timer() {
    let mut fixture = Fixture::new(Policy { remind_every: Span::ZERO, ..policy(&[CHAT]) });
    for expected in ["opened t1#1", "reminder t1#1", "reminder t1#1"] {
        fixture.fail([1]);
        assert_eq!(fixture.deliver(CHAT), [expected]);
        assert_eq!(fixture.tracker().next_deadline(), None);
    }
}

#[test]
fn a_problem_that_gets_worse_is_reported_again() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    fixture.fail([1]);
    assert_eq!(fixture.deliver(CHAT), ["opened t1#1"]);
    let detail = fixture.detail("TaskFailed", 1, "");
    fixture.observe(&[Signal::Problem { subject: subject(1), detail, announce: true, is_worse: true }]);
    assert_eq!(fixture.deliver(CHAT), ["reminder t1#1"]);
}

#[test]
fn escalation_is_on_time_despite_frequent_reminders_and_a_dead_first_channel() {
    let destinations = [CHAT, SECOND_PAGER, THIRD_PAGER];
    let mut fixture = Fixture::new(Policy { remind_every: Span::minutes(1), ..policy(&destinations) });
    fixture.fail([1]);
    for pager in [SECOND_PAGER, THIRD_PAGER] {
        fixture.wait(Span(ESCALATION_DELAY.0 - 1));
        fixture.fail([1]);
        assert_eq!(fixture.outbox(pager).waiting(), 0, "{pager}");
        fixture.wait(Span(1));
        assert!(fixture.outbox(pager).next_message().is_some(), "{pager}");
    }
    fixture.recover([1]);
    for pager in [SECOND_PAGER, THIRD_PAGER] {
        assert_eq!(fixture.deliver(pager), ["escalated t1#1", "resolved t1#1"]);
    }
    assert_eq!(fixture.deliver(CHAT), ["opened t1#1", "resolved t1#1"], "outdated reminders are removed");
}

#[test]
fn a_step_that_was_not_reached_receives_no_recovery() {
    let mut fixture = Fixture::new(policy(&[CHAT, SECOND_CHAT]));
    fixture.fail([1]);
    fixture.wait(Span::minutes(14));
    fixture.recover([1]);
    fixture.wait(Span::hours(1));
    assert_eq!(fixture.deliver(SECOND_CHAT), NOTHING);
}

#[test]
fn an_escalation_that_fell_into_quiet_hours_happens_when_they_end() {
    let mut fixture = Fixture::new(policy(&[CHAT, SECOND_PAGER, THIRD_PAGER]));
    fixture.fail([1, 2]);
    fixture.wait_quietly(Span::hours(4));
    fixture.recover([2]);
    fixture.wait_quietly(Span::hours(4));
    assert_eq!(fixture.deliver(CHAT), ["opened t1#1 t2#2", "resolved t2#2"]);
    for pager in [SECOND_PAGER, THIRD_PAGER] {
        assert_eq!(fixture.deliver(pager), ["escalated t1#1"]);
    }
}

#[test]
fn an_acknowledgement_silences_an_incident_but_not_its_end_or_the_next_one() {
    let mut fixture = Fixture::new(policy(&[CHAT, SECOND_PAGER]));
    assert_eq!(fixture.acknowledge(1, None), Err(Rejection::NoSuchProblem { since: Since }));
    fixture.fail([1]);
    assert_eq!(fixture.deliver(CHAT), ["opened t1#1"]);
    let by_number =
        |number| IncidentRequest::Acknowledge { selection: Selection::Number(number), until: None };
    assert_eq!(fixture.request(by_number(2)), Err(Rejection::NoSuchIncident { number: 2, since: Since }));
    fixture.submit(by_number(1));
    let acknowledged = fixture.tracker().incidents()[&subject(1)].acknowledged.clone();
    assert_eq!(&*acknowledged.expect("acknowledged").by, "ann");
    fixture.wait(Span::hours(48));
    fixture.fail([1]);
    assert_eq!(fixture.deliver(CHAT), NOTHING);
    fixture.recover([1]);
    fixture.fail([1]);
    assert_eq!(fixture.deliver(CHAT), ["resolved t1#1", "opened t1#2"]);
    fixture.wait(ESCALATION_DELAY);
    assert_eq!(fixture.deliver(SECOND_PAGER), ["escalated t1#2"]);
}

#[test]
fn the_end_of_a_snooze_reminds_and_resumes_escalation() {
    let mut fixture = Fixture::new(policy(&[CHAT, SECOND_PAGER]));
    fixture.fail([1]);
    assert_eq!(fixture.deliver(CHAT), ["opened t1#1"]);
    assert_eq!(fixture.acknowledge(1, Some(Span::hours(1))), Ok(Accepted::Done));
    fixture.wait(Span::minutes(59));
    assert_eq!(fixture.deliver(SECOND_PAGER), NOTHING);
    fixture.wait(Span::minutes(1));
    assert_eq!(fixture.deliver(CHAT), ["reminder t1#1"]);
    assert_eq!(fixture.deliver(SECOND_PAGER), ["escalated t1#1"]);
}

#[test]
fn an_incident_that_reaches_its_threshold_during_a_snooze_is_reported_afterwards() {
    let mut fixture = Fixture::new(Policy { after_failures: 2, ..policy(&[PAGER]) });
    fixture.fail([1, 2, 3]);
    for task in 1..=3 {
        assert_eq!(fixture.acknowledge(task, Some(Span::hours(1))), Ok(Accepted::Done));
    }
    fixture.fail([1, 3]);
    fixture.recover([3]);
    assert_eq!(fixture.deliver(PAGER), NOTHING);
    fixture.wait(Span::hours(1));
    assert_eq!(fixture.deliver(PAGER), ["opened t1#1"]);
}

#[test]
fn an_end_that_the_rule_does_not_select_still_reaches_the_pager() {
    let mut fixture = Fixture::new(policy(&[CHAT, PAGER]));
    fixture.fail([1]);
    fixture.observe(&[fixture.recovery(1, false)]);
    assert_eq!(fixture.deliver(CHAT), ["opened t1#1"]);
    assert_eq!(fixture.deliver(PAGER), ["opened t1#1", "resolved t1#1"]);
}

#[test]
fn a_failing_destination_is_reported_to_the_others_and_never_escalated() {
    let mut fixture = Fixture::new(policy(&["0-email-a", "0-email-b", SECOND_PAGER]));
    let subject =
        Subject { part: "0-email-a".into(), ..Subject::named(IncidentKind::Destination, NAME.into()) };
    let detail = Detail { task: None, name: NAME.into(), ..fixture.detail("DestinationFailing", 0, "") };
    fixture.observe(&[Signal::Problem { subject, detail, announce: true, is_worse: false }]);
    fixture.wait(Span::hours(1));
    assert_eq!(fixture.deliver("0-email-b"), ["opened on-call#1"]);
    assert_eq!(fixture.deliver("0-email-a"), NOTHING);
    assert_eq!(fixture.deliver(SECOND_PAGER), NOTHING);
}

#[test]
fn repeated_and_outdated_requests_of_a_former_leader_change_nothing() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    let observation = fixture.observation(&[fixture.failure(1, "exit code 1")]);
    fixture.submit(observation.clone());
    fixture.wait(MESSAGE_GATHER_PERIOD);
    let first = fixture.outbox(CHAT).next_message().expect("a message").number;
    fixture.report(CHAT, first, MessageOutcome::Accepted);
    fixture.recover([1]);
    fixture.wait(MESSAGE_GATHER_PERIOD);

    let before = fixture.tracker().clone();
    fixture.submit(observation);
    for outcome in [MessageOutcome::Accepted, MessageOutcome::Retrying("timeout".into()), refusal()] {
        fixture.report(CHAT, first, outcome.clone());
        fixture.report("0-removed", first, outcome);
    }
    fixture.submit(IncidentRequest::Configure(Policy { version: 1, ..policy(&[PAGER]) }));
    fixture.propose_deadlines();
    let position = fixture.position();
    let begin = NotificationRequest::Begin { name: NAME.into(), version: 1, up_to: u64::MAX, since: Since };
    assert_eq!(fixture.send(begin), Ok(Accepted::Done));
    assert_eq!(fixture.world.names(), NOTHING);
    assert_eq!((fixture.tracker(), fixture.position()), (&before, position));
    assert_eq!(fixture.deliver(CHAT), ["resolved t1#1"]);
}

#[test]
fn signals_of_a_replaced_rule_are_ignored() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    let outdated = fixture.observation(&[fixture.failure(1, "exit code 1")]);
    let position = fixture.position();
    let version = fixture.put();
    fixture.submit(outdated.clone());
    fixture.submit(IncidentRequest::Configure(Policy { version, ..policy(&[CHAT]) }));
    fixture.submit(outdated);
    assert!(fixture.tracker().incidents().is_empty());
    assert_eq!(fixture.position(), position, "the new rule reads the event");
}

#[test]
fn a_replay_is_sent_once_and_pages_nobody() {
    let mut fixture = Fixture::new(policy(&[CHAT, PAGER]));
    let position = fixture.position();
    let replay = NotificationRequest::Replay { name: NAME.into(), after: 0, since: Since };
    assert_eq!(fixture.send(replay), Ok(Accepted::Done));
    fixture.submit(IncidentRequest::Configure(Policy { version: 2, ..policy(&[CHAT, PAGER]) }));
    let signals =
        vec![Signal::Notice { detail: fixture.detail("TaskFailed", 1, ""), count: 1, is_replay: true }];
    let request =
        IncidentRequest::Observe { version: 2, log: Log::Replay, after: 0, up_to: position, signals };
    fixture.submit(request.clone());
    fixture.submit(request);
    assert_eq!(fixture.deliver(CHAT), ["notice t1"]);
    assert_eq!(fixture.deliver(PAGER), NOTHING);
    assert_eq!((fixture.position(), fixture.tracker().incidents().len()), (position, 0));
}

#[test]
fn failures_beyond_the_incident_limit_are_sent_as_notices() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    let last = PROBLEMS_MAX as u128;
    fixture.fail(1..=last);
    assert_eq!(fixture.deliver(CHAT).len(), 1);
    fixture.fail([last + 1]);
    assert_eq!(fixture.deliver(CHAT), [format!("notice t{}", last + 1)]);
    assert_eq!(fixture.tracker().incidents().len(), PROBLEMS_MAX);
}

#[test]
fn a_storm_of_failures_leaves_room_for_an_alert() {
    let mut fixture = Fixture::new(Policy { after_failures: 2, ..policy(&[PAGER]) });
    fixture.fail(1..=PROBLEMS_MAX as u128);
    let subject = Subject::named(IncidentKind::Alert, "disk".into());
    let detail = Detail { task: None, name: "disk".into(), ..fixture.detail("AlertRaised", 0, "") };
    fixture.observe(&[Signal::Problem { subject, detail, announce: true, is_worse: false }]);
    assert_eq!(fixture.deliver(PAGER), [format!("opened disk#{}", PROBLEMS_MAX + 1)]);
}

#[test]
fn oversized_commands_are_rejected_whole() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    let signals = vec![fixture.failure(1, ""); SIGNALS_PER_COMMAND_MAX + 1];
    assert!(fixture.request(fixture.observation(&signals)).is_err());
    assert!(fixture.tracker().incidents().is_empty());
    let notifications = vec![(fixture.world.tenant(), NAME.into()); NOTIFICATIONS_DUE_PER_COMMAND_MAX + 1];
    let due = NotificationRequest::Due { notifications, since: Since };
    assert!(fixture.world.scheduler(Request::Notification(due)).is_err());
}

#[test]
fn deadlines_keep_their_durations_after_a_clock_correction() {
    let mut fixture = Fixture::new(Policy { remind_every: Span::hours(1), ..policy(&[CHAT, SECOND_PAGER]) });
    let correct = Timestamp(fixture.world.now + 1);
    fixture.world.now = correct.plus(Span::hours(24)).0;
    fixture.fail([1]);
    fixture.world.now = correct.0;
    let stamp = Stamp::from(fixture.world.replica.logged());
    let request = Request::CorrectClock { to: correct, since: Since };
    fixture.world.apply(&Command { stamp, origin: Origin::Scheduler, request });
    assert_eq!(fixture.world.replica.logged(), correct);

    assert_eq!(fixture.deliver(CHAT), ["opened t1#1"]);
    assert_eq!(fixture.tracker().next_deadline(), Some(correct.plus(ESCALATION_DELAY)));
    fixture.wait(ESCALATION_DELAY);
    assert_eq!(fixture.tracker().next_deadline(), Some(correct.plus(Span::hours(1))));
    fixture.assert_reproducible();
}

#[test]
fn a_notification_that_is_created_again_starts_empty() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    fixture.fail([1]);
    let delete = NotificationRequest::Delete { name: NAME.into(), since: Since };
    assert_eq!(fixture.send(delete), Ok(Accepted::Done));
    fixture.propose_deadlines();
    let missing = Rejection::NoSuchNotification { name: NAME.into(), since: Since };
    assert_eq!(fixture.request(IncidentRequest::Resend { message: None }), Err(missing));
    fixture.replace(policy(&[CHAT]));
    assert!(fixture.tracker().incidents().is_empty());
    assert_eq!(fixture.deliver(CHAT), NOTHING);
}

#[test]
fn a_deleted_tenant_leaves_no_incident_or_message() {
    const MARKER: &str = "hippopotamus";
    let has_marker = |fixture: &Fixture| {
        let mut bytes = Vec::new();
        fixture.world.replica.freeze().write_to(&mut bytes).expect("memory");
        bytes.windows(MARKER.len()).any(|window| window == MARKER.as_bytes())
    };
    let mut fixture = Fixture::new(policy(&[CHAT]));
    fixture.observe(&[fixture.failure(1, MARKER)]);
    fixture.refuse(CHAT);
    assert!(has_marker(&fixture));
    let tenant = fixture.world.tenant();
    let deletion = Request::DeleteTenant(TenantDeletion { tenant: "acme".into(), since: Since });
    let command = fixture.world.client_command("operations", deletion);
    fixture.world.apply(&command).outcome.expect("deleted");
    let due = NotificationRequest::Due { notifications: vec![(tenant, NAME.into())], since: Since };
    assert_eq!(fixture.world.scheduler(Request::Notification(due)), Ok(Accepted::Done));
    assert_eq!(fixture.world.replica.notifications().tracker(tenant, NAME), None);
    assert!(!has_marker(&fixture));
    fixture.assert_reproducible();
}
