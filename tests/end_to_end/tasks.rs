//! Task management on the command line.

use serde_json::json;

use crate::harness::api::text;
use crate::harness::definitions::{await_count, every_second, manual, noop};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::{eventually, instant_in, millis, now_ms, until};

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_pause_until_an_instant_ends_by_itself() {
    let development = Development::start();
    let api = development.api();
    let task = api.create_id(&noop("beat", &every_second()));
    let path = format!("/api/scheduled-tasks/{task}");
    let until_then = instant_in(5_000);
    let pause = ["task", "pause", "beat", "--until", &until_then, "--reason", "it moves"];
    run_cli(&api, &pause, None).expect(0);
    let paused = api.get(&path);
    assert_eq!(
        (text(&paused, "state"), text(&paused, "pause_reason"), text(&paused, "paused_until")),
        ("paused".into(), "it moves".into(), until_then.clone())
    );
    let past = run_cli(&api, &["task", "pause", "beat", "--until", "2020-01-01"], None);
    assert!(past.code != 0 && !past.err.is_empty(), "{past:?}");
    until("it fires again", || api.get(&path)["state"] == "active");
    assert!(now_ms() >= millis(&json!(until_then)));
    await_count(&api, &task, "succeeded", 1);
}

#[test]
fn the_command_line_finds_a_task_by_its_name_or_the_end_of_its_id() {
    let development = Development::start();
    let api = development.api();
    let id = api.create_id(&noop("nightly", &manual()));
    for name in ["nightly", &id, &id[24..]] {
        assert!(run_cli(&api, &["task", "show", name], None).expect(0).out.contains(&id), "{name}");
    }
    run_cli(&api, &["task", "run", "nightly"], None).expect(0);
    let listed =
        run_cli(&api, &["-o", "json", "execution", "list", "--task", "nightly"], None).expect(0).json();
    assert_eq!(
        (&listed["items"][0]["task_id"], &listed["items"][0]["task_name"]),
        (&json!(id), &json!("nightly"))
    );
    let unknown = run_cli(&api, &["task", "show", "weekly"], None).expect(1);
    assert!(unknown.err.contains("there is no task `weekly`"), "{}", unknown.err);
}

#[test]
fn the_command_line_makes_and_changes_a_task_without_json() {
    let development = Development::start();
    let target = Target::start();
    let api = development.api();
    let url = target.url("/ok");
    let data = r#"{"z": 1.0, "a": 10000000000000000000000}"#;
    let call = [
        "task",
        "create",
        "call",
        "--url",
        &url,
        "--data",
        data,
        "--header",
        "X-Colour: red",
        "--label",
        "team=qa",
    ];
    run_cli(&api, &call, None).expect(0);
    run_cli(
        &api,
        &["task", "create", "say", "--after", "call", "--retry", "3", "--", "/bin/echo", "--hello"],
        None,
    )
    .expect(0);
    run_cli(
        &api,
        &["task", "update", "call", "--every", "1h", "--timeout", "30s", "--label", "tier=1"],
        None,
    )
    .expect(0);
    let named = |name: &str| api.get(&format!("/api/scheduled-tasks/by-name/{name}"));
    let call = named("call");
    assert_eq!((&call["trigger"]["every"], &call["timeout"]), (&json!("1h"), &json!("30s")));
    assert_eq!(call["labels"], json!({ "team": "qa", "tier": "1" }));
    let say_task = named("say");
    assert_eq!(
        (&say_task["trigger"]["tasks"][0], &say_task["action"]["args"]),
        (&call["id"], &json!(["--hello"]))
    );
    assert_eq!(say_task["retry"]["max_attempts"], 3);
    run_cli(&api, &["task", "run", "call"], None).expect(0);
    let sent = eventually("it is called", || target.calls_to("/ok").into_iter().next());
    assert_eq!((sent.header("X-Colour"), sent.method.as_str()), ("red", "POST"));
    assert_eq!(sent.body.replace(' ', ""), data.replace(' ', ""), "the data is sent as typed");
    let idle = run_cli(&api, &["task", "create", "idle"], None).expect(2).err;
    assert!(idle.contains("an action is required"), "{idle}");
}
