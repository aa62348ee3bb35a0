//! Misbehaving HTTP targets: each failure is classified, and never leads to a call to a forbidden address.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::api::{Api, text};
use crate::harness::definitions::{await_status, call, manual, run, unique, with};
use crate::harness::development::Development;
use crate::harness::notice::skip;
use crate::harness::program::prefixed;
use crate::harness::raw_target::RawTarget;

const HEAD: &str = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 1000\r\n\r\n";

/// Runs a task that calls a URL and retries connection errors once. Returns the execution when it has this
/// status.
#[track_caller]
fn ended(api: &Api, url: &str, timeout: &str, status: &str) -> Value {
    let retry = json!({ "max_attempts": 2, "initial_delay": "50ms", "jitter": 0,
                        "retry_on": { "connection": true } });
    let task = with(call(&unique(url), &manual(), url), json!({ "retry": retry, "timeout": timeout }));
    let id = run(api, &api.create_id(&task));
    await_status(api, &id, status)
}

fn class(execution: &Value) -> &str {
    execution["attempts"][0]["failure"]["class"].as_str().unwrap_or_default()
}

fn reset(mut stream: TcpStream) {
    let mut one = [0];
    // Closing a socket with unread data resets the connection.
    let _ = stream.read(&mut one);
    let _ = stream.write_all(format!("{HEAD}{{\"half\":").as_bytes());
    std::thread::sleep(Duration::from_millis(50));
}

#[test]
fn a_truncated_or_invalid_response_is_a_connection_error_and_is_retried() {
    let development = Development::start();
    let api = development.api();
    for target in [
        RawTarget::start(reset),
        RawTarget::responding_with(format!("{HEAD}{{\"half\":")),
        RawTarget::responding_with("HTTP/1.1 200 OK\r\nContent-Le"),
        RawTarget::responding_with("220 mail.example ESMTP\r\n"),
        RawTarget::responding_with([0xff; 64]),
        RawTarget::responding_with(""),
    ] {
        let ended = ended(&api, &target.url(), "20s", "failed");
        assert_eq!((class(&ended), target.connections()), ("connection", 2), "{ended}");
        assert!(!text(&ended, "error").is_empty());
    }
}

/// Starts a development node with an egress allow list, and with `names` mounted as its `/etc/hosts`.
fn with_hosts_file(names: &std::path::Path, allow: &str) -> Option<Development> {
    let mount = format!("mount --bind {} /etc/hosts && exec \"$@\"", names.display());
    let words = ["unshare", "--mount", "sh", "-c", &mount, "sh"];
    let tried = prefixed(&words, &Command::new("true")).stderr(Stdio::null()).status();
    if !tried.is_ok_and(|status| status.success()) {
        skip("this machine does not allow mounting a file over /etc/hosts");
        return None;
    }
    Some(Development::start_as(|mut command| {
        command.env("ESCAPEMENT__EXECUTION__EGRESS_ALLOW", format!("[\"{allow}\"]"));
        prefixed(&words, &command)
    }))
}

/// DNS rebinding: a name is resolved and checked for every connection, even if it was allowed before.
#[test]
fn a_name_rebound_to_a_forbidden_address_is_not_called() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let names = directory.path().join("hosts");
    fs::write(&names, "127.0.0.1 runner.test\n").expect("written");
    let Some(development) = with_hosts_file(&names, "127.0.0.1") else { return };
    let api = development.api();
    let response = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}";
    let target = RawTarget::responding_with(response);
    let url = target.url_by("runner.test");
    ended(&api, &url, "20s", "succeeded");
    // The same target also listens on these addresses.
    for rebound in ["127.0.0.2", "127.9.9.9", "::ffff:127.0.0.2"] {
        fs::write(&names, format!("{rebound} runner.test\n")).expect("written");
        let refused = ended(&api, &url, "20s", "failed");
        let error = text(&refused, "error");
        assert!(error.contains("runner.test resolves to") && error.contains("egress_allow"), "{error}");
        assert_eq!((class(&refused), target.connections()), ("other", 1), "{refused}");
    }
    let refused = ended(&api, &target.url_by("127.0.0.2"), "20s", "failed");
    assert!(text(&refused, "error").contains("127.0.0.2 is a loopback address"), "{refused}");
    fs::write(&names, "127.0.0.1 runner.test\n").expect("written");
    ended(&api, &url, "20s", "succeeded");
    assert_eq!(target.connections(), 2);
}
