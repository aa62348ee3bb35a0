//! Titles, texts and JSON documents of messages, and the messages that other tests send.

use serde_json::{Value, json};

use super::*;

/// The last line that the tasks of [`wordy`] write.
pub(in crate::monitoring::notifications) const FINAL_LINE: &str = "no such table";

/// A notice. Subjects with the same name have the same task.
pub(in crate::monitoring::notifications) fn message(event: &str, names: &[&str], count: u64) -> Message {
    let subject = |name: &&str| Subject {
        task: Some(TaskId(7 + names.iter().position(|other| other == name).unwrap_or(0) as u128)),
        name: (*name).to_owned(),
        reason: "exit code 3".into(),
        output: vec!["no space left".into()],
        failures: 4,
        since: Some(Timestamp(0)),
        url: "https://scheduler.example/executions/7".into(),
        ..Subject::default()
    };
    Message {
        id: "acme/on-call/42/0".into(),
        tenant: "acme".into(),
        notification: "on-call".into(),
        event: event.into(),
        at: Timestamp(0),
        count,
        subjects: names.iter().map(subject).collect(),
        report: None,
        phase: Phase::Notice,
        more_subjects: Vec::new(),
        notes: Vec::new(),
    }
}

/// A message about the incidents of the tasks `t0`, `t1` and so on, of which 20 have details.
pub(in crate::monitoring::notifications) fn incidents(phase: Phase, event: &str, count: usize) -> Message {
    let names: Vec<String> = (0..count).map(|number| format!("t{number}")).collect();
    let mut message = message(event, &names.iter().map(String::as_str).collect::<Vec<_>>(), count as u64);
    for (number, subject) in (0..).zip(&mut message.subjects) {
        subject.incident =
            Some(IncidentReference { number, kind: "failure", key: format!("incident-{number}") });
    }
    let more_subjects = message.subjects.split_off(count.min(20));
    Message { phase, more_subjects, ..message }
}

/// Failures with the longest names and reasons, and with long output, all made of `filler`.
pub(in crate::monitoring::notifications) fn wordy(filler: &str, count: usize) -> Message {
    let text = |bytes: usize| filler.repeat(bytes / filler.len());
    let mut message = incidents(Phase::Opened, "TaskFailed", count);
    for subject in &mut message.subjects {
        subject.name = if filler == "<" { text(64) } else { text(256) };
        subject.reason = format!("exit code 3 {}", text(4_000));
        subject.output = vec![text(16_000); 6];
        subject.output.extend([FINAL_LINE.to_owned(), String::new()]);
    }
    message
}

pub(in crate::monitoring::notifications) fn report(text: &str) -> Message {
    let report = RenderedReport { title: "Weekly report".into(), text: text.into(), page: "<p>".into() };
    Message { report: Some(Box::new(report)), ..message("Report", &[], 1) }
}

pub(in crate::monitoring::notifications) fn test_message() -> Message {
    let subjects = vec![Subject { name: TEST_TITLE.into(), ..Subject::default() }];
    Message { id: "acme/on-call/test/1".into(), subjects, ..message("TaskFailed", &[], 1) }
}

#[test]
fn a_title_names_the_subject_and_the_event() {
    for (event, names, count, expected) in [
        ("TaskFailed", &["nightly"][..], 1, "nightly failed"),
        ("TaskFailed", &["nightly", "weekly"], 2, "nightly and another task failed"),
        ("TaskLost", &["a", "b", "c"], 3, "a and 2 other tasks were lost"),
        ("TaskSkipped", &["a", "a", "a"], 3, "a was skipped (3 times)"),
        ("TaskSkipped", &["a", "b", "a"], 3, "a and another task were skipped (3 times)"),
        ("TaskSkipped", &["a", "b"], 500, "a was skipped, and 499 more events"),
        ("TaskRecovered", &["nightly"], 1, "nightly recovered"),
        ("TaskOverdue", &["nightly"], 1, "nightly is overdue"),
        ("QueueUnattended", &["gpu", "a", "b"], 3, "queue gpu and 2 other queues have no worker"),
        ("BreakerOpened", &["db:80"], 1, "target db:80 is blocked by its circuit breaker"),
        ("DestinationFailing", &["qa"], 1, "notification qa has a failing destination"),
        ("UserDisabled", &["", ""], 2, "A user was disabled (2 times)"),
        ("TaskFailed", &[TEST_TITLE], 1, "Test notification from Escapement failed"),
        ("CalendarPut", &[""], 1, "CalendarPut"),
    ] {
        assert_eq!(message(event, names, count).title(), expected);
    }
    assert_eq!(test_message().title(), TEST_TITLE);
}

#[test]
fn a_title_names_the_phase_and_counts_all_incidents() {
    assert_eq!(incidents(Phase::Reminder, "TaskFailed", 1).title(), "Reminder: t0 failed");
    let storm = incidents(Phase::Escalated, "TaskFailed", 30);
    assert_eq!(storm.title(), "Escalated: t0 and 29 other tasks failed");
    assert_eq!(
        Message { count: 500, ..storm }.title(),
        "Escalated: t0 and 29 other tasks failed (500 times)"
    );
}

#[test]
fn a_text_has_the_notes_the_reason_the_failure_streak_and_a_link() {
    let expected = "\
Not acknowledged for 15m.

nightly failed: exit code 3
  failed 4 times in a row, since 1970-01-01T00:00:00.000Z
  | no space left
  https://scheduler.example/executions/7

and 2 more
";
    let notes = vec!["Not acknowledged for 15m.".into()];
    assert_eq!(Message { notes, ..message("TaskFailed", &["nightly"], 3) }.text(), expected);
}

#[test]
fn only_failures_have_a_failure_streak() {
    let overdue = Message { phase: Phase::Reminder, ..message("TaskOverdue", &["nightly"], 1) };
    assert!(overdue.text().contains("open since 1970") && !overdue.text().contains("in a row"));
    assert!(incidents(Phase::Resolved, "TaskDeleted", 1).text().contains("had failed 4 times in a row"));
}

#[test]
fn a_security_event_is_described_by_its_reason() {
    let subjects = vec![Subject { reason: "ann, by root".into(), ..Subject::default() }];
    let disabled = Message { subjects, ..message("UserDisabled", &[], 1) };
    assert_eq!(disabled.text(), "A user was disabled: ann, by root\n");
}

#[test]
fn a_resolved_incident_has_no_acknowledgement_link() {
    let has_link = |phase, event| {
        let linked = incidents(phase, event, 1).with_links("https://h", Some(&[1; 32]));
        linked.text().contains("Acknowledge: https://h/acknowledge/")
    };
    assert!(has_link(Phase::Opened, "TaskFailed"));
    assert!(!has_link(Phase::Resolved, "TaskDeleted"));
}

#[test]
fn a_document_has_the_phase_and_every_incident() {
    let message = Message { notes: vec!["why".into()], ..incidents(Phase::Escalated, "TaskFailed", 21) };
    let document = message.document(&Detail::FULL);
    assert_eq!((&document["phase"], &document["notes"]), (&json!("escalated"), &json!(["why"])));
    assert_eq!(document["subjects"][1]["incident"], json!({ "number": 1, "kind": "failure" }));
    let task = TaskId(27).to_string();
    let more = json!([{ "task_id": task, "task_name": "t20", "error": "exit code 3", "incident": { "number": 20 } }]);
    assert_eq!((&document["more_subjects"], &document["truncated"]), (&more, &json!(false)));
}

#[test]
fn a_document_loses_details_before_it_loses_subjects() {
    let mut storm = incidents(Phase::Opened, "TaskFailed", 100);
    storm.subjects.iter_mut().for_each(|subject| subject.output = vec!["x".repeat(900), FINAL_LINE.into()]);
    let within = |max_bytes: usize| {
        let text = storm.document_within(max_bytes);
        assert!(text.len() <= max_bytes, "{} of {max_bytes}", text.len());
        let document: Value = serde_json::from_str(&text).expect("JSON");
        assert_eq!((&document["title"], &document["truncated"]), (&json!(storm.title()), &json!(true)));
        assert_eq!(document["subjects"][0]["output"], json!([FINAL_LINE]));
        ["subjects", "more_subjects"].map(|field| document[field].as_array().expect("a list").len())
    };
    assert_eq!(within(16 * 1024).iter().sum::<usize>(), 100);
    assert!(matches!(within(4 * 1024), [3, 1..97]));
    assert_eq!(within(800), [1, 0]);
}

#[test]
fn a_long_line_keeps_both_ends() {
    let mut long = message("TaskFailed", &["a"], 1);
    long.subjects[0].output = vec![format!("ERROR {} at the end", "語".repeat(5_000))];
    let document = long.document(&Detail::FULL);
    let line = document["subjects"][0]["output"][0].as_str().expect("a line");
    assert!(line.len() <= 1_000 && line.starts_with("ERROR") && line.ends_with("at the end"), "{line}");
}

#[test]
fn a_webhook_id_is_changed_only_if_it_is_invalid() {
    let id = |id: &str| Message { id: id.into(), ..test_message() }.webhook_id();
    assert_eq!(id("my team/on-call/42/TaskFailed"), "my team/on-call/42/TaskFailed");
    let changed = ["müller/a/1", "möller/a/1", "acme/a.b/1", " acme/a/1"].map(id);
    assert!(changed.iter().all(|id| id.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')));
    assert_eq!(changed.iter().collect::<std::collections::BTreeSet<_>>().len(), changed.len());
}

#[test]
fn an_alert_title_names_the_rule_and_its_task() {
    let title = |event, names: &[&str], change: fn(&mut Subject)| {
        let mut alert = message(event, names, names.len() as u64);
        alert.subjects.iter_mut().for_each(change);
        alert.title()
    };
    let without_task = |subject: &mut Subject| subject.task = None;
    assert_eq!(title("AlertRaised", &["slow", "disk"], without_task), "slow and another alert are firing");
    assert_eq!(title("AlertDeleted", &["slow"], without_task), "alert slow was deleted");
    let with_rule = |subject: &mut Subject| subject.alert_rule = Some("slow".into());
    assert_eq!(title("AlertRaised", &["nightly"], with_rule), "alert slow for nightly is firing");
    assert_eq!(title("AlertSettled", &["nightly"], with_rule), "alert slow for nightly is no longer firing");
    assert_eq!(title("AlertSettled", &["nightly"], |_| ()), "an alert for nightly is no longer firing");
}

#[test]
fn a_resolved_incident_has_a_title_in_words() {
    let title = |count| incidents(Phase::Resolved, "IncidentResolved", count).title();
    assert_eq!(title(1), "t0 no longer has this problem");
    assert_eq!(title(3), "t0 and 2 other tasks no longer have this problem");
}

#[test]
fn a_task_that_was_only_late_does_not_recover() {
    let first_is_late = |count| {
        let mut ended = incidents(Phase::Resolved, "TaskRecovered", count);
        ended.subjects[0].incident.as_mut().expect("an incident").kind = "late";
        ended.subjects[0].failures = 0;
        ended
    };
    assert_eq!(first_is_late(1).title(), "t0 succeeded after a late start");
    assert_eq!(first_is_late(2).title(), "t0 and another task succeeded");
    let text = first_is_late(2).text();
    assert!(text.contains("the problem began at 1970") && text.contains("t1 recovered"), "{text}");
}

#[test]
fn an_escalation_gives_the_reason_of_the_problem() {
    let mut escalated = incidents(Phase::Escalated, "TaskFailed", 1);
    escalated.subjects[0].escalation = Some("not acknowledged for 15m".into());
    assert!(escalated.text().starts_with("t0 failed: exit code 3; not acknowledged for 15m\n"));
    let subject = &escalated.document(&Detail::FULL)["subjects"][0];
    assert_eq!([&subject["error"], &subject["cause"]], ["not acknowledged for 15m", "exit code 3"]);
}
