//! A destination that refuses or hangs delays no other, and is reported.

use std::net::{Ipv4Addr, TcpListener};

use super::*;
use crate::harness::mail::MailServer;

fn with_mail_server(url: &str) -> Fixture {
    Fixture::start_with(&[
        ("ESCAPEMENT__EMAIL__SERVER", url),
        ("ESCAPEMENT__EMAIL__FROM", "escapement@example.com"),
    ])
}

#[test]
fn a_first_channel_that_is_gone_delays_neither_the_escalation_nor_later_messages() {
    let fixture = Fixture::start();
    let receivers = &fixture.receivers;
    receivers.target.set_status("/chat", 410);
    let escalate = json!([{ "after": "1s", "channel": receivers.pager("/pager") }]);
    fixture.put("chat", &json!({ "channel": receivers.webhook("/chat"), "escalate": escalate }));
    fixture.fail(&fixture.task("first"));
    receivers.await_open("/pager", &["first"]);
    fixture.await_failing_tasks("chat", 1);
    until("the refusal is shown", || !fixture.notification("chat")["delayed"].is_null());
    assert_eq!(receivers.target.calls_to("/chat").len(), 1, "a refused message is not retried");

    receivers.target.set_status("/chat", 200);
    fixture.fail(&fixture.task("second"));
    receivers.await_message("/chat", "TaskFailed", "second");
    until("the recovered channel catches up", || receivers.target.calls_to("/chat").len() == 3);
}

#[test]
fn a_silent_mail_server_does_not_delay_the_escalation() {
    // The kernel completes the handshake, and nobody sends a greeting.
    let silent = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let fixture = with_mail_server(&format!("smtp://{}", silent.local_addr().expect("bound")));
    let escalate = json!([{ "after": "2s", "channel": fixture.receivers.pager("/pager") }]);
    fixture.put(
        "mail",
        &json!({ "channel": { "type": "email", "to": "ops@example.com" }, "escalate": escalate }),
    );
    let task = fixture.task("broken");
    fixture.fail(&task);
    fixture.receivers.await_open("/pager", &["broken"]);
    fixture.await_failing_tasks("mail", 1);
    fixture.succeed(&task);
    fixture.receivers.await_open("/pager", &[]);
}

#[test]
fn a_hanging_escalation_channel_does_not_delay_the_first_channel() {
    let fixture = Fixture::start();
    let receivers = &fixture.receivers;
    let escalate = json!([{ "after": "1s", "channel": receivers.pager("/held/0") }]);
    fixture.put("chat", &json!({ "channel": receivers.webhook("/chat"), "escalate": escalate }));
    let [first, second] = ["first", "second"].map(|name| fixture.task(name));
    fixture.fail(&first);
    until("the escalation hangs", || !receivers.target.calls_to("/held/0").is_empty());
    fixture.fail(&second);
    fixture.succeed(&first);
    receivers.await_message("/chat", "TaskFailed", "second");
    receivers.await_message("/chat", "TaskRecovered", "first");
    receivers.target.release();
    receivers.await_open("/held/0", &["second"]);
}

#[test]
fn a_refused_mail_address_does_not_keep_the_mail_from_the_others() {
    let server = MailServer::start();
    server.refuse("left@example.com");
    let fixture = with_mail_server(&server.url());
    let to = ["ops@example.com", "left@example.com", "qa@example.com"];
    fixture.put("mail", &json!({ "channel": { "type": "email", "to": to } }));
    fixture.fail(&fixture.task("broken"));
    for recipient in ["ops@example.com", "qa@example.com"] {
        // The second mail reports the refusal.
        for content in ["Subject: broken failed", "left@example.com"] {
            until(&format!("{recipient} receives {content}"), || {
                let envelope = format!("RCPT TO:<{recipient}>");
                server.mails().iter().any(|mail| mail.contains(&envelope) && mail.contains(content))
            });
        }
    }
    let attempts = server.clear_commands().into_iter().filter(|command| command.contains("left@example.com"));
    assert_eq!(attempts.count(), 1, "a permanent refusal is not retried");
}

#[test]
fn a_failing_destination_and_its_recovery_are_reported_through_another_notification() {
    let fixture = Fixture::start();
    let receivers = &fixture.receivers;
    receivers.target.set_status("/chat/team", 404);
    fixture.put("team", &json!({ "channel": receivers.webhook("/chat/team") }));
    fixture.put("admins", &json!({ "channel": receivers.webhook("/chat/admins"), "events": ["TaskPaused"] }));
    let task = fixture.task("broken");
    fixture.fail(&task);
    let message = receivers.await_message("/chat/admins", "DestinationFailing", "team");
    let error = text(&message["data"]["subjects"][0], "error");
    assert!(error.contains("the webhook channel") && error.contains("404"), "{error}");

    receivers.target.set_status("/chat/team", 200);
    fixture.succeed(&task);
    receivers.await_message("/chat/admins", "DestinationRecovered", "team");
    assert!(fixture.notification("team")["delayed"].is_null());
    assert_eq!(column(&receivers.accepted("/chat/team"), "type"), ["TaskRecovered"]);
}
