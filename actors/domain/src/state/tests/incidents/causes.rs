//! New causes of failures while an incident is open.

use super::*;

impl Fixture {
    fn fail_with(&mut self, errors: &[&str]) {
        let signals: Vec<Signal> = errors.iter().map(|error| self.failure(1, error)).collect();
        self.observe(&signals);
    }

    /// Delivers the chat's messages, and returns their reasons. That of a recovery is empty.
    fn reasons(&mut self) -> Vec<String> {
        self.wait(MESSAGE_GATHER_PERIOD);
        let mut reasons = Vec::new();
        while let Some(message) = self.outbox(CHAT).next_message().cloned() {
            reasons.extend(self.changes_of(&message).iter().map(|change| change.detail.reason.to_string()));
            self.report(CHAT, message.number, MessageOutcome::Accepted);
            self.wait(Span::ZERO);
        }
        reasons
    }
}

#[test]
fn a_new_cause_is_reported_once_despite_an_acknowledgement() {
    let mut fixture = Fixture::new(policy(&[CHAT, PAGER]));
    fixture.fail_with(&["card 1 declined", "card 2 declined"]);
    assert_eq!(fixture.reasons(), ["card 1 declined"]);

    fixture.acknowledge(1, None).expect("it is open");
    fixture.fail_with(&["no order 1", "no order 2"]);
    fixture.assert_reproducible();
    assert_eq!(fixture.reasons(), ["no order 1"]);

    fixture.fail_with(&["card 3 declined", "no order 3"]);
    assert_eq!(fixture.deliver(PAGER), ["opened t1#1"]);
    assert_eq!(fixture.tracker().next_deadline(), None);
}

#[test]
fn reports_slow_down_and_name_the_most_frequent_cause_first() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    fixture.fail_with(&["routine", "second"]);
    assert_eq!(fixture.reasons(), ["routine", "second"]);

    for (frequent, minutes) in ('A'..).zip([1, 2, 4, 8, 16, 32, 60, 60]) {
        for rare in 'g'..='z' {
            fixture.fail_with(&[&format!("{rare}{frequent}"), &frequent.to_string()]);
        }
        fixture.wait(Span::seconds(minutes * 60 - 3));
        assert_eq!(fixture.reasons(), NOTHING);
        fixture.wait(Span::seconds(1));
        let reasons = fixture.reasons();
        assert!(reasons.len() == 1 && reasons[0].starts_with(&format!("{frequent}; also: ")), "{reasons:?}");
    }
}

#[test]
fn neither_a_recovery_nor_the_next_incident_hides_a_cause() {
    let mut fixture = Fixture::new(policy(&[CHAT]));
    fixture.fail_with(&["routine", "new"]);
    fixture.recover([1]);
    assert_eq!(fixture.reasons(), ["routine", "new", ""]);

    for _ in 0..20 {
        fixture.fail_with(&["routine", "new"]);
        fixture.recover([1]);
    }
    fixture.fail_with(&["routine"]);
    assert_eq!(fixture.reasons(), [["new", ""].repeat(7), vec!["routine"]].concat());
    fixture.assert_reproducible();
}

#[test]
fn the_released_format_reports_no_new_cause() {
    let mut fixture = Fixture::on_format(23);
    fixture.replace(policy(&[CHAT]));
    fixture.fail_with(&["routine", "new"]);
    assert_eq!(fixture.reasons(), ["routine"]);
}

#[test]
fn a_worse_failure_is_reported_although_its_cause_is_known() {
    let mut fixture = Fixture::new(policy(&[CHAT, PAGER]));
    let worsen = |fixture: &mut Fixture, error| {
        let detail = fixture.detail("TaskFailed", 1, error);
        fixture.observe(&[Signal::Problem { subject: subject(1), detail, announce: true, is_worse: true }]);
    };
    fixture.fail_with(&["1 failed"]);
    assert_eq!(fixture.reasons(), ["1 failed"]);
    worsen(&mut fixture, "2 failed");
    assert_eq!(fixture.reasons(), ["2 failed"]);

    fixture.acknowledge(1, None).expect("it is open");
    fixture.fail_with(&["other", "other"]);
    worsen(&mut fixture, "3 failed");
    worsen(&mut fixture, "4 failed");
    fixture.assert_reproducible();
    assert!(fixture.reasons().is_empty());

    fixture.wait(Span::minutes(1));
    assert_eq!(fixture.reasons(), ["4 failed; also: other"]);
    assert_eq!(fixture.deliver(PAGER), ["opened t1#1"]);
}
