//! `escapement dev`: the first command that a new user runs.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::thread;
use std::time::Duration;

use serde_json::json;

use crate::harness::api::items;
use crate::harness::definitions::{
    await_count, await_status, call, execution, executions, manual, once_in, repeatable_script, run, script,
};
use crate::harness::development::Development;
use crate::harness::external_worker::lease;
use crate::harness::ports::free_port;
use crate::harness::program::{escapement, escapement_in};
use crate::harness::target::Target;
use crate::harness::wait::{eventually, now_ms, until};

#[test]
fn a_development_node_prints_its_address_and_keeps_its_token_private() {
    let development = Development::start();
    let printed = development.node.printed();
    assert!(printed.contains(&format!("http://{}", development.address)), "{printed}");
    assert!(printed.contains("admin.token"), "{printed}");
    let token = fs::metadata(development.data().join("admin.token")).expect("a token");
    assert_eq!(token.permissions().mode() & 0o777, 0o600);
    assert!(!printed.contains(&development.api().token.expect("a token")), "the token itself is not printed");
    development.api().get("/api/cluster/status");
}

/// The request bodies are written as a reader of the README would type them.
#[test]
fn an_http_call_and_a_program_run_and_show_that_they_did() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let body = format!(
        r#"{{"name": "ring", "trigger": {{"type": "interval", "every": "1s"}},
            "action": {{"type": "http", "method": "PUT", "url": "{}", "headers": {{"X-Colour": "red"}},
                        "body": {{"a": [1, 2]}}}}}}"#,
        target.url("/ok")
    );
    let ring = api.send("POST", "/api/scheduled-tasks", &[], Some(&body)).expect(201);
    let body = r#"{"name": "say", "trigger": {"type": "cron", "expression": "* * * * * *", "timezone": "Europe/Berlin"},
                   "action": {"type": "process", "program": "/bin/echo", "args": ["hello", "world"]}}"#;
    let echo_task = api.send("POST", "/api/scheduled-tasks/", &[], Some(body)).expect(201);
    let ring = ring["id"].as_str().expect("an id");
    let rung = await_count(&api, ring, "succeeded", 2);
    let call = target.calls_to("/ok").into_iter().next().expect("a call");
    assert_eq!((call.method.as_str(), call.header("X-Colour")), ("PUT", "red"));
    assert_eq!(call.body.parse::<serde_json::Value>().expect("JSON"), json!({ "a": [1, 2] }));
    assert_eq!(call.header("Escapement-Task-Id"), ring);
    assert_eq!(call.header("Escapement-Execution-Id"), call.key());
    assert_eq!(call.attempt(), 1);
    let trace = call.key().replace('-', "");
    assert!(
        call.header("traceparent").starts_with(&format!("00-{trace}-")),
        "each run has a trace of its own"
    );
    let first = execution(&api, &call.key());
    assert_eq!(first["scheduled_at"], call.header("Escapement-Scheduled-At"));
    assert_eq!(first["trigger"], "schedule");
    assert!(!first["result"].is_null(), "the target's response is stored: {first}");
    assert!(rung.iter().any(|execution| execution["id"] == first["id"]));

    let echoed = await_count(&api, echo_task["id"].as_str().expect("an id"), "succeeded", 1);
    let id = echoed[0]["id"].as_str().expect("an id");
    let lines = items(&api.get(&format!("/api/executions/{id}/logs")));
    let is_greeting = |line: &serde_json::Value| {
        line["stream"] == "stdout" && line["text"].as_str().is_some_and(|text| text.contains("hello world"))
    };
    assert!(lines.iter().any(is_greeting), "{lines:?}");
}

#[test]
fn a_development_node_refuses_to_listen_on_all_interfaces() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let listen = format!("0.0.0.0:{}", free_port());
    let data = directory.path().join("data").display().to_string();
    let output = escapement(&["dev", "--listen", &listen, "--data", &data]).expect(1);
    assert!(output.err.contains("--insecure-listen"), "{}", output.err);
}

#[test]
fn a_second_process_on_the_same_data_is_refused() {
    let development = Development::start();
    let listen = format!("127.0.0.1:{}", free_port());
    let data = development.data().display().to_string();
    let output = escapement(&["dev", "--listen", &listen, "--data", &data]).expect(1);
    assert!(output.err.contains(&data) || output.err.contains("in use"), "{}", output.err);
    assert_eq!(development.api().anonymous().send("GET", "/healthz", &[], None).status, 200);
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_node_shuts_down_within_ten_seconds_and_hands_back_its_work() {
    let mut development = Development::start();
    let api = development.api();
    let mark = development.scratch_dir().join("mark");
    let once_only = format!("if [ -e {0} ]; then exit 0; fi; touch {0}; sleep 300", mark.display());
    let task = api.create_id(&repeatable_script("long", &manual(), &once_only));
    let id = run(&api, &task);
    until("the program runs", || mark.exists());
    let waits = {
        let api = development.api();
        let request = json!({ "worker": "runner-1", "wait": "60s" });
        thread::spawn(move || lease(&api, "suites", &request))
    };
    until("a worker waits", || items(&api.get("/api/workers")).iter().any(|one| one["id"] == "runner-1"));
    let code = development.node.terminate(Duration::from_secs(10));
    assert_eq!(code, Some(0), "{}", development.node.printed());
    assert!(waits.join().expect("the waiting worker gets a response").is_empty());
    development.restart();
    let ended = await_status(&api, &id, "succeeded");
    assert_eq!(ended["attempt"], 2, "{ended}");
}

#[test]
fn a_restart_does_not_repeat_a_script_without_retry() {
    let mut development = Development::start();
    let api = development.api();
    for is_clean in [true, false] {
        let payments = development.scratch_dir().join(format!("payments-{is_clean}"));
        let pay =
            json!({ "name": "pay", "script": format!("echo paid >> {}; sleep 300", payments.display()) });
        let target = Target::start();
        let report = json!({ "name": "report", "when": "failed", "action": { "type": "http", "url": target.url("/ok") } });
        let id =
            run(&api, &api.create_id(&json!({ "name": format!("job-{is_clean}"), "steps": [pay, report] })));
        until("the script runs", || fs::read_to_string(&payments).is_ok_and(|text| !text.is_empty()));

        if is_clean {
            assert_eq!(development.node.terminate(Duration::from_secs(30)), Some(0));
        } else {
            development.node.kill();
        }
        development.restart();

        await_status(&api, &id, "failed");
        let steps = items(&api.get(&format!("/api/executions?run_id={id}")));
        assert!(steps.iter().any(|step| step["step"] == "pay" && step["status"] == "lost"), "{steps:?}");
        assert_eq!(fs::read_to_string(&payments).expect("readable"), "paid\n");
        assert_eq!(target.calls().len(), 1);
    }
}

#[test]
fn a_script_that_was_due_during_a_crash_runs_after_it() {
    let mut development = Development::start();
    let api = development.api();
    await_status(&api, &run(&api, &api.create_id(&script("first", &manual(), "true"))), "succeeded");
    let task = api.create_id(&script("missed", &once_in(3_000), "true"));
    let due_by = now_ms() + 3_000;
    development.node.kill();
    until("it is due", || now_ms() > due_by);

    development.restart();
    assert_eq!(await_count(&api, &task, "succeeded", 1)[0]["attempt"], 1);
}

#[test]
fn a_restart_after_kill_9_finds_all_that_was_acknowledged() {
    let mut development = Development::start();
    let target = Target::start();
    let api = development.api();
    let task = api.create_id(&call("kept", &manual(), &target.url("/ok")));
    let id = run(&api, &task);
    let before = await_status(&api, &id, "succeeded");
    let late = api.create_id(&call("last", &manual(), &target.url("/ok")));
    development.node.kill();
    development.restart();
    assert_eq!(api.get(&format!("/api/scheduled-tasks/{late}"))["name"], "last");
    let after = eventually("the execution exists", || executions(&api, &task).into_iter().next());
    assert_eq!(after, before);
    assert_eq!(target.calls_to("/ok").len(), 1, "it ran once");
}

#[test]
fn a_port_in_use_is_reported_with_the_process_that_holds_it() {
    let occupied = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = occupied.local_addr().expect("bound").to_string();
    let place = tempfile::tempdir().expect("temporary directory");
    let output = escapement_in(place.path(), &["dev", "--listen", &address]).expect(1);
    let holder = format!("error: {address} is already in use by process {} (", std::process::id());
    assert!(output.err.starts_with(&holder) && output.err.lines().count() == 2, "{}", output.err);
    assert!(output.err.contains("next: stop that process, or give this node another port"), "{}", output.err);
}
