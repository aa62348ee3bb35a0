//! Mail uses TLS when the server offers it, and a password travels in clear text only if the URL turns TLS off.

use std::fs;

use tempfile::NamedTempFile;

use crate::harness::development::Development;
use crate::harness::mail::{MailServer, Tls};
use crate::harness::program::{CliOutput, run_cli};

/// Starts a node that sends mail to `url`, in which `SERVER` stands for the server's address.
fn node(server: &MailServer, url: &str, trusts_server: bool) -> Development {
    let file = |contents: &str| {
        let file = NamedTempFile::new().expect("a temporary file");
        fs::write(&file, contents).expect("written");
        file
    };
    let password = file("s3cret\n");
    let authority = file(server.certificate());
    let development = Development::start_as(|mut command| {
        command.env("ESCAPEMENT__EMAIL__SERVER", url.replace("SERVER", &server.address().to_string()));
        command.env("ESCAPEMENT__EMAIL__FROM", "escapement@example.com");
        if url.contains("ann@") {
            command.env("ESCAPEMENT__EMAIL__PASSWORD_FILE", password.path());
        }
        if trusts_server {
            command.env("ESCAPEMENT__EXECUTION__CA_FILE", authority.path());
        }
        command
    });
    run_cli(&development.api(), &["notification", "put", "ops", "--email", "ops@example.com"], None)
        .expect(0);
    development
}

fn send_test(development: &Development) -> CliOutput {
    run_cli(&development.api(), &["notification", "test", "ops"], None)
}

/// `AUTH PLAIN` for ann and s3cret.
const LOGIN: &str = "AUTH PLAIN AGFubgBzM2NyZXQ=";

fn has(commands: &[String], start: &str) -> bool {
    commands.iter().any(|command| command.starts_with(start))
}

#[test]
fn the_password_is_encrypted_and_the_ca_file_is_trusted() {
    for (tls, url) in [
        (Tls::Offered, "smtp://ann@SERVER"),
        (Tls::Offered, "smtp://ann:s3cret@SERVER?tls=required"),
        (Tls::Implicit, "smtps://ann@SERVER"),
    ] {
        let server = MailServer::start_with(tls);
        let sent = send_test(&node(&server, url, true)).expect(0);
        assert!(!sent.err.contains("warning"), "{url}: {sent:?}");
        assert!(has(&server.encrypted_commands(), LOGIN) && !has(&server.clear_commands(), "AUTH"), "{url}");
        assert_eq!(server.mails().len(), 1, "{url}");
    }
}

#[test]
fn an_untrusted_certificate_stops_the_password_until_the_operator_opts_out() {
    let server = MailServer::start_named(Tls::Offered, "other.example");
    let refused = send_test(&node(&server, "smtp://ann@SERVER", false)).expect(1);
    for advice in ["execution.ca_file", "?tls=unverified", "?tls=off"] {
        assert!(refused.err.contains(advice), "{refused:?}");
    }
    assert!(!has(&server.clear_commands(), "AUTH") && server.encrypted_commands().is_empty());
    assert!(server.mails().is_empty());

    send_test(&node(&server, "smtp://ann@SERVER?tls=unverified", false)).expect(0);
    assert!(has(&server.encrypted_commands(), LOGIN) && !has(&server.clear_commands(), "AUTH"));

    let sent = send_test(&node(&server, "smtp://ann@SERVER?tls=off", false)).expect(0);
    assert!(has(&server.clear_commands(), LOGIN) && !sent.err.contains("warning"), "{sent:?}");
}

#[test]
fn a_trusted_certificate_for_another_name_is_refused() {
    let server = MailServer::start_named(Tls::Implicit, "other.example");
    let refused = send_test(&node(&server, "smtps://ann@SERVER", true)).expect(1);
    assert!(
        refused.err.contains("not valid for name") && refused.err.contains("?tls=unverified"),
        "{refused:?}"
    );
    assert!(server.encrypted_commands().is_empty());
}

#[test]
fn a_relay_without_a_password_may_have_a_self_signed_certificate() {
    let server = MailServer::start_named(Tls::Offered, "other.example");
    send_test(&node(&server, "smtp://SERVER", false)).expect(0);
    assert!(has(&server.encrypted_commands(), "DATA") && !has(&server.clear_commands(), "MAIL"));
}

#[test]
fn a_password_needs_starttls_unless_the_url_turns_tls_off() {
    let server = MailServer::start();
    let refused = send_test(&node(&server, "smtp://ann@SERVER", false)).expect(1);
    assert!(refused.err.contains("?tls=off"), "{refused:?}");
    assert!(!has(&server.clear_commands(), "AUTH") && server.mails().is_empty());

    send_test(&node(&server, "smtp://ann@SERVER?tls=off", false)).expect(0);
    assert!(has(&server.clear_commands(), LOGIN));
}

#[test]
fn required_tls_sends_nothing_to_a_server_without_it() {
    let server = MailServer::start();
    let refused = send_test(&node(&server, "smtp://ann@SERVER?tls=required", false)).expect(1);
    assert!(refused.err.contains("does not offer STARTTLS"), "{refused:?}");
    assert!(!has(&server.clear_commands(), "AUTH") && server.mails().is_empty());
}
