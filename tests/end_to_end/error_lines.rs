//! The last line on standard error tells apart the failures of a program.

use serde_json::{Value, json};

use crate::agents::fleet;
use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_status, event_log, manual, script, with};
use crate::harness::program::run_cli;

const SECRET: &str = "made-up-password";

/// A task that writes its parameter `line` to standard error, and then more to standard output.
fn mailer(name: &str) -> Value {
    let mut task = script(name, &manual(), r#"echo starting >&2; echo "$LINE $PW" >&2; echo done; exit 1"#);
    task["action"]["env"] = json!({ "LINE": "{{parameters.line}}", "PW": "{{secrets.pw}}" });
    with(task, json!({ "parameters": { "line": { "type": "string" } }, "retry": { "max_attempts": 1 } }))
}

/// Fails a task three times for two reasons, and returns its groups of failures.
#[track_caller]
fn causes(api: &Api, task: &str) -> Vec<Value> {
    for line in ["smtp timeout after 30s", "bad address ann@example.com", "smtp timeout after 45s"] {
        let body = json!({ "parameters": { "line": line } });
        let id = text(&api.post(&format!("/api/scheduled-tasks/{task}/run"), &body).expect(202), "id");
        assert!(text(&await_status(api, &id, "failed"), "error").ends_with("exit code 1"));
    }
    api.get(&format!("/api/scheduled-tasks/{task}/errors"))["groups"].as_array().expect("groups").clone()
}

#[test]
fn the_cause_of_a_failed_program_includes_its_last_line_of_errors() {
    let (_cluster, api, _agents) = fleet(1);
    let secret = json!({ "value": SECRET }).to_string();
    assert!(api.send("PUT", "/api/secrets/pw", &[], Some(&secret)).status < 300);
    let on_node = api.create_id(&mailer("on-node"));
    let on_agent =
        api.create_id(&with(mailer("on-agent"), json!({ "hosts": { "match": { "role": "web" } } })));
    let call = json!({ "task": "on-node", "parameters": { "line": "{{parameters.line}}" } });
    let calling = api.create_id(&json!({
        "name": "calling", "trigger": manual(), "parameters": { "line": { "type": "string" } },
        "steps": { "mail": { "call": call } },
    }));

    for task in [&on_node, &on_agent, &calling] {
        let groups = causes(&api, task);
        let expected =
            [(2, "exit code 1: smtp timeout after <*> ***"), (1, "exit code 1: bad address <*> ***")];
        assert_eq!(groups.len(), expected.len(), "{groups:?}");
        for (group, (count, pattern)) in groups.iter().zip(expected) {
            assert!(group["count"] == count && text(group, "pattern").ends_with(pattern), "{group}");
            let listed = api.get(&format!("/api/executions?task_id={task}&cause={}", text(group, "cause")));
            assert_eq!(items(&listed).len(), count);
        }
    }

    let printed = run_cli(&api, &["execution", "errors", "on-agent"], None).expect(0).out;
    assert!(printed.contains("2 × exit code 1: smtp timeout") && !printed.contains(SECRET), "{printed}");
    let mut ends = event_log(&api).into_iter().filter(|event| event["type"] == "TaskFailed");
    assert!(!ends.any(|event| event.to_string().contains("smtp")), "the line stays in the output");
}
