//! Payloads of the channels: formats, identifiers and size limits.

use super::super::message::Phase;
use super::super::message::tests::{FINAL_LINE, incidents, message, report, test_message, wordy};
use super::*;

fn body(action: &Action) -> Value {
    let Action::Http(call) = action else { panic!("a call") };
    serde_json::from_str(call.body.as_deref().expect("a body")).expect("JSON")
}

/// The example of the specification (Standard Webhooks, "Verifying webhooks").
#[test]
fn a_signature_matches_the_standard_webhooks_example() {
    let text = r#"msg_p5jXN8AQM9LWM0D4loKWxJek.1614265330.{"test": 2432232314}"#;
    let expected = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
    for secret in ["whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw"] {
        assert_eq!(signature(secret, text), expected);
    }
}

#[test]
fn a_secret_without_padding_signs_as_text_and_as_base64() {
    let as_text = signature(&BASE64.encode("whsec_a2V5cw"), "text");
    assert_eq!(
        signature("whsec_a2V5cw", "text"),
        format!("{as_text} {}", signature("whsec_a2V5cw==", "text"))
    );
}

#[test]
fn a_webhook_is_a_cloud_event_with_a_stable_id() {
    let action =
        webhook("https://h/".into(), Some("whsec_AAAA"), &message("TaskFailed", &["a"], 1), Timestamp(1_500));
    let Action::Http(call) = &action else { panic!("a call") };
    let header = |name: &str| call.headers.get(name).map(String::as_str);
    assert_eq!(header("webhook-id"), Some("acme/on-call/42/0"));
    assert_eq!(header("webhook-timestamp"), Some("1"));
    let event = body(&action);
    assert_eq!((&event["specversion"], &event["type"]), (&json!("1.0"), &json!("TaskFailed")));
    assert_eq!(event["data"]["subjects"][0]["error"], "exit code 3");
}

#[test]
fn user_text_is_not_markup_in_slack_and_teams() {
    let evil = message("TaskFailed", &["<!channel> *x*"], 1);
    let sent = body(&slack("https://h/".into(), &evil));
    assert_eq!(sent["text"], "&lt;!channel&gt; *x* failed");
    assert_eq!(sent["blocks"][0]["text"]["type"], "plain_text");
    let card = &body(&teams("https://h/".into(), &evil))["attachments"][0]["content"];
    assert_eq!(card["body"][0]["inlines"][0]["text"], "<!channel> *x* failed");
}

fn request(action: &Action) -> &HttpAction {
    let Action::Http(call) = action else { panic!("a call") };
    call
}

fn encoded(action: &Action) -> &str {
    request(action).body.as_deref().expect("a body")
}

/// The action and the key of each PagerDuty event.
fn paged(message: &Message) -> Vec<String> {
    let summary = |action: &Action| {
        let event = body(action);
        let field = |name: &str| event[name].as_str().expect("a string").to_owned();
        format!("{} {}", field("event_action"), field("dedup_key"))
    };
    pagerduty(None, "key", message).iter().map(summary).collect()
}

#[test]
fn a_decision_resolves_only_the_page_of_its_own_approval() {
    let of = |event: &str, execution: u128| {
        let mut sent = message(event, &["release"], 1);
        sent.subjects[0].execution = Some(escapement_base::identifier::ExecutionId(execution));
        paged(&sent).concat()
    };
    let requested = of("ApprovalRequested", 1);
    assert_eq!(of("ApprovalRejected", 1), requested.replacen("trigger", "resolve", 1));
    assert_ne!(requested, of("ApprovalRequested", 2));
    assert_ne!(requested, of("TaskSkipped", 1));
}

#[test]
fn a_cloud_event_has_a_valid_source_and_id_and_no_empty_subject() {
    let mut sent = message("TokensRefused", &[""], 1);
    (sent.tenant, sent.notification) = ("müller & co?".into(), "on.call".into());
    sent.id = "müller & co?/on.call/1".into();
    let action = webhook("https://h/".into(), Some("whsec_AAAA"), &sent, Timestamp(0));
    let (event, headers) = (body(&action), &request(&action).headers);
    assert_eq!(event["source"], "/tenants/m%C3%BCller%20&%20co%3F/notifications/on.call");
    assert_eq!(event.get("subject"), None);
    let id = &headers["webhook-id"];
    assert!(id.is_ascii() && !id.contains('.') && event["id"] == **id, "{id}");
    assert_eq!(
        headers["webhook-signature"],
        signature("whsec_AAAA", &format!("{id}.0.{}", encoded(&action)))
    );
}

#[test]
fn long_output_is_cut_to_each_limit_and_keeps_its_end() {
    for filler in ["x", "\"", "\u{1}", "<", "語", "🌙"] {
        for subjects in [1, 3, 20] {
            let long = wordy(filler, subjects);
            let slack = body(&slack(String::new(), &long));
            let block = |place: usize| slack["blocks"][place]["text"]["text"].as_str().expect("a text");
            let teams = teams(String::new(), &long);
            let hook = webhook(String::new(), None, &long, Timestamp(0));
            let pages = pagerduty(None, "key", &long);
            assert!(block(0).encode_utf16().count() <= 150 && block(0).ends_with(" failed"), "{}", block(0));
            assert!(block(1).encode_utf16().count() <= 3_000);
            assert!(encoded(&teams).len().max(2 * encoded(&teams).encode_utf16().count()) <= 28_000);
            assert!(encoded(&hook).len() <= WEBHOOK_BYTES_MAX);
            assert!(encoded(&pages[0]).len() <= 512_000);
            assert!(body(&pages[0])["payload"]["summary"].as_str().expect("a summary").len() <= 1_024);
            for sent in [block(1), encoded(&teams), encoded(&hook), encoded(&pages[0])] {
                for part in [FINAL_LINE, "exit code 3", "https://scheduler.example/executions/7"] {
                    assert!(sent.contains(part), "{filler} {subjects}: {part}");
                }
            }
            assert!(block(1).matches(FINAL_LINE).count() >= subjects.min(3), "{filler} {subjects}");
        }
    }
}

#[test]
fn a_long_report_keeps_its_beginning() {
    let long = report(&format!("Summary\n{}", "a line\n".repeat(100_000)));
    let hook = webhook(String::new(), None, &long, Timestamp(0));
    let cases =
        [(slack(String::new(), &long), 4_000), (teams(String::new(), &long), 14_000), (hook, 262_144)];
    for (action, limit) in cases {
        let sent = encoded(&action);
        assert!((limit / 2..=limit).contains(&sent.len()), "{} of {limit}", sent.len());
        assert!(sent.contains("Summary") && sent.contains("the report is truncated"));
    }
}

#[test]
fn every_incident_is_triggered_and_resolved_under_its_own_key() {
    for (phase, event, action) in [
        (Phase::Opened, "TaskFailed", "trigger"),
        (Phase::Escalated, "TaskFailed", "trigger"),
        (Phase::Resolved, "TaskDeleted", "resolve"),
        (Phase::Resolved, "BreakerClosed", "resolve"),
    ] {
        let expected: Vec<String> = (0..30).map(|number| format!("{action} incident-{number}")).collect();
        assert_eq!(paged(&incidents(phase, event, 30)), expected);
    }
}

#[test]
fn a_long_incident_key_is_hashed() {
    let sent = |key: String| {
        let mut opened = incidents(Phase::Opened, "TaskFailed", 1);
        opened.subjects[0].incident.as_mut().expect("an incident").key = key;
        paged(&opened).remove(0).replace("trigger ", "")
    };
    assert_eq!(sent("k".repeat(255)), "k".repeat(255));
    assert_eq!(sent("k".repeat(256)).len(), 64);
    assert_ne!(sent("k".repeat(256)), sent("k".repeat(257)));
}

#[test]
fn a_notice_of_good_news_never_triggers() {
    let sent = |event| paged(&message(event, &["a"], 1));
    let key = format!("acme/on-call/{}", escapement_base::identifier::TaskId(7));
    assert_eq!(sent("TaskFailed"), [format!("trigger {key}")]);
    assert_eq!(sent("TaskRecovered"), [format!("resolve {key}")]);
    for event in ["BreakerClosed", "QueueAttended", "TaskResumed", "DestinationRecovered"] {
        assert!(sent(event).is_empty(), "{event}");
    }
}

#[test]
fn a_test_resolves_the_incident_that_it_triggers() {
    assert_eq!(paged(&test_message()), ["trigger acme/on-call/test/1", "resolve acme/on-call/test/1"]);
}
