//! Dkron jobs and the tasks and notes that they become.

use super::*;

/// The definitions and the printed notes of a conversion.
#[derive(Debug, PartialEq)]
struct Imported {
    tasks: Vec<Value>,
    notes: Vec<String>,
}

fn convert(files: &[(&str, &str)]) -> Imported {
    let files = files.iter().map(|&(path, text)| SourceFile { path: path.into(), text: text.into() });
    let found = convert_dkron(&Vec::from_iter(files), "UTC");
    Imported {
        tasks: found.tasks.into_iter().map(|task| task.definition).collect(),
        notes: found.notes.iter().map(ToString::to_string).collect(),
    }
}

/// Imports a shell job named `sweep`, with `fields` replacing its own.
fn import(fields: &Value) -> Imported {
    let mut job =
        json!({ "name": "sweep", "executor": "shell", "executor_config": { "command": "/bin/true" } });
    job.as_object_mut().expect("an object").extend(fields.as_object().expect("an object").clone());
    convert(&[("input", &job.to_string())])
}

#[test]
fn a_shell_job_becomes_a_task() {
    let found = import(&json!({
        "displayname": "Sweep", "schedule": "0 30 2 * * *", "retries": 2, "concurrency": "forbid", "disabled": true,
        "metadata": { "team": "ops" }, "owner": "ada", "tags": null, "success_count": 7, "ephemeral": false,
        "starts_at": "2020-01-01T00:00:00Z", "expires_at": "2041-01-01T00:00:00Z",
        "executor_config": { "shell": "true", "command": "a | b", "cwd": "/srv", "env": "A=1,B=2", "timeout": "1.5m",
                             "su": "nobody", "payload": "aGk=", "mem_limit": "64MB" },
    }));
    let expected = json!({
        "name": "sweep", "description": "Sweep", "labels": { "team": "ops", "owner": "ada" }, "state": "paused",
        "trigger": { "type": "cron", "expression": "0 30 2 * * *", "timezone": "UTC" },
        "start_at": "2020-01-01T00:00:00Z", "end_at": "2041-01-01T00:00:00Z",
        "action": { "type": "process", "shell": "a | b", "directory": "/srv", "user": "nobody", "stdin": "hi",
                    "env": { "A": "1", "B": "2", "ENV_JOB_NAME": "sweep" }, "limits": { "memory": 64 << 20 } },
        "timeout": "1m30s", "overlap": "skip", "misfire": { "policy": "skip" }, "retry": { "max_attempts": 3 },
    });
    assert_eq!(found, Imported { tasks: vec![expected], notes: Vec::new() });
}

#[test]
fn a_command_without_a_shell_is_not_expanded() {
    let run = |command: &str| import(&json!({ "executor_config": { "command": command } }));
    let found = run(r#"/bin/echo $HOME "a b" c\ d '' $(date -u) *"#);
    assert_eq!(found.tasks[0]["action"]["args"], json!(["$HOME", "a b", "c d", "", "$(date -u)", "*"]));
    let found = run(r#"echo "it's" $A 2>/dev/null"#);
    assert_eq!(found.tasks[0]["action"]["shell"], r"exec echo 'it'\''s' '$A'");
    assert!(found.notes[0].contains("is cut"), "{:?}", found.notes);
    assert!(run("echo 'open").tasks.is_empty());
}

#[test]
fn schedules_keep_their_times() {
    // The code points of `sweep` add up to 548.
    for (schedule, expression, zone) in [
        ("~ ~/15 ~ ~ ~ ~", "8 8-59/15 20 17 9 2", "Asia/Tokyo"),
        ("TZ=Europe/Paris 0 ~ 3 */2 * 1", "0 8 3 1-31/2 * 1", "Europe/Paris"),
        ("@daily", "@daily", "UTC"),
        ("@minutely", "0 * * * * *", "UTC"),
    ] {
        let found = import(&json!({ "schedule": schedule, "timezone": "Asia/Tokyo" }));
        let trigger = &found.tasks[0]["trigger"];
        assert_eq!(json!([trigger["expression"], trigger["timezone"]]), json!([expression, zone]));
        assert_eq!(found.notes.is_empty(), zone == "Asia/Tokyo", "{:?}", found.notes);
    }
}

#[test]
fn an_http_body_is_sent_as_dkron_sends_it() {
    let long = r#"{"id":12345678901234567890123}"#;
    for (headers, body, expected_headers, expected_body) in [
        (r#"["X-A: b", "x-a: c"]"#, r#"{"n":1}"#, json!({ "x-a": "c" }), json!({ "n": 1 })),
        (r#"["Content-Type: text/csv"]"#, "1", json!({ "Content-Type": "text/csv" }), json!("1")),
        ("[]", long, Value::Null, json!(long)),
        (
            r#"["Content-Type: application/json"]"#,
            long,
            json!({ "Content-Type": "application/json" }),
            json!(long),
        ),
        ("[]", r#"["12345678901234567890123"]"#, Value::Null, json!(["12345678901234567890123"])),
        (r#"["Host: a"]"#, "a=b", json!({ "Content-Type": "text/plain" }), json!("a=b")),
    ] {
        let settings =
            json!({ "url": "http://a.example/", "method": "POST", "headers": headers, "body": body });
        let task = import(&json!({ "executor": "http", "executor_config": settings })).tasks.remove(0);
        assert_eq!(task["action"]["headers"], expected_headers);
        assert_eq!(task["action"]["body"], expected_body);
        assert_eq!(task["timeout"], "30s");
    }
}

#[test]
fn everything_that_is_left_out_is_listed_with_its_line() {
    let text = r#"[
{"name": "c", "parent_job": "b", "executor": "shell", "executor_config": {"command": "c"}},
{"name": "b", "parent_job": "a", "executor": "shell", "executor_config": {"command": "b"}},
{"name": "a", "executor": "nats"},
{"name": "d", "parent_job": "x", "displayname": "\ud83d\ude00", "executor": "shell",
	"executor_config": {"command": "d", "future": "1"}}
]"#;
    let found = convert(&[("broken.json", "[{"), ("jobs.json", text)]);
    assert!(found.notes[0].starts_with("broken.json:"), "{:?}", found.notes);
    let expected = [
        "jobs.json:4: `a` is not imported: executor `nats` is not supported; only `shell` and `http` are",
        "jobs.json:6: d: `executor_config.future` is not imported",
        "jobs.json:3: `b` is not imported: its parent job was left out",
        "jobs.json:2: `c` is not imported: its parent job was left out",
        "jobs.json:5: d: the parent job `x` is not in the input, and must exist as a task",
    ];
    assert_eq!(found.notes[1..], expected);
    assert_eq!(found.tasks.len(), 1);
    assert_eq!(found.tasks[0]["description"], "😀");
}

#[test]
fn the_largest_number_of_retries_is_reduced() {
    let found = import(&json!({ "retries": u64::MAX }));
    assert_eq!(found.tasks[0]["retry"]["max_attempts"], 1_000);
    assert_eq!(found.notes, ["input:1: sweep: `retries` is reduced to 1000 attempts, the maximum"]);
}

#[test]
fn a_job_without_a_schedule_is_imported_without_its_expiry() {
    let found = import(&json!({ "schedule": "@manually", "expires_at": "2041-01-01T00:00:00Z" }));
    assert_eq!(found.tasks[0].get("end_at"), None);
    assert!(found.notes[0].contains("`expires_at` is not imported"), "{:?}", found.notes);
}
