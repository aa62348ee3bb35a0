//! Task definitions for tests, and helpers that inspect their executions.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use super::api::{Api, items, text};
use super::wait::{WAIT_TIMEOUT, eventually, instant_in, within};

/// A trigger that fires every second.
pub(crate) fn every_second() -> Value {
    json!({ "type": "interval", "every": "1s" })
}

/// A manual trigger.
pub(crate) fn manual() -> Value {
    json!({ "type": "manual" })
}

/// A trigger that fires once, `ms` milliseconds from now.
pub(crate) fn once_in(ms: i64) -> Value {
    json!({ "type": "once", "at": instant_in(ms) })
}

/// As [`once_in`], but it also fires if a busy machine creates its task after that time.
pub(crate) fn due_in(ms: i64) -> Value {
    with(once_in(ms), json!({ "if_past": "run" }))
}

/// A name with a number that no other call returns, for tasks that are created repeatedly.
pub(crate) fn unique(name: &str) -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(1);
    format!("{name}-{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// A task that does nothing.
pub(crate) fn noop(name: &str, trigger: &Value) -> Value {
    json!({ "name": name, "trigger": trigger, "action": { "type": "builtin", "operation": "noop" } })
}

/// A task that calls a URL.
pub(crate) fn call(name: &str, trigger: &Value, url: &str) -> Value {
    json!({ "name": name, "trigger": trigger,
            "action": { "type": "http", "method": "POST", "url": url, "body": { "from": name } } })
}

/// A task that runs a shell script. With its `$0`, it is a program and not a `shell` line, so its text is not checked.
pub(crate) fn script(name: &str, trigger: &Value, script: &str) -> Value {
    json!({ "name": name, "trigger": trigger,
            "action": { "type": "process", "program": "/bin/sh", "args": ["-c", script, "sh"] } })
}

/// As [`script`], for a task whose interrupted attempts start again.
pub(crate) fn repeatable_script(name: &str, trigger: &Value, line: &str) -> Value {
    with(script(name, trigger, line), json!({ "delivery": "at_least_once" }))
}

/// A task whose first step leaves this many MiB in its workspace, and whose second step fails.
pub(crate) fn failing_in_workspace(name: &str, mib: u32) -> Value {
    let step = |name, line: &str| {
        let action = json!({ "type": "process", "program": "/bin/sh", "args": ["-c", line] });
        json!({ "name": name, "action": action, "retry": { "max_attempts": 1 } })
    };
    let steps = [step("write", &format!("head -c {mib}M /dev/zero > file")), step("fail", "exit 1")];
    json!({ "name": name, "workspace": true, "steps": steps })
}

/// A script that writes its process id and fencing token to a file named after its attempt, and then runs
/// `then`.
pub(crate) fn reporting_script(directory: &Path, then: &str) -> String {
    format!(
        "echo $$ $ESCAPEMENT_FENCING_TOKEN > {0}/$$; mv {0}/$$ {0}/told-$ESCAPEMENT_ATTEMPT; {then}",
        directory.display()
    )
}

/// Waits until a [`reporting_script`] script runs for this attempt, and returns its process id and fencing token.
#[track_caller]
pub(crate) fn await_pid_and_token(directory: &Path, attempt: u32) -> (u32, u64) {
    eventually(&format!("the program of attempt {attempt} runs"), || {
        let contents = fs::read_to_string(directory.join(format!("told-{attempt}"))).ok()?;
        let (pid, token) = contents.trim().split_once(' ')?;
        Some((pid.parse().ok()?, token.parse().ok()?))
    })
}

/// Adds fields to a task.
pub(crate) fn with(mut task: Value, fields: Value) -> Value {
    let (Value::Object(task_fields), Value::Object(fields)) = (&mut task, fields) else {
        panic!("both are objects");
    };
    task_fields.extend(fields);
    task
}

/// A task that runs until it is cancelled, and allows overlap.
pub(crate) fn long(name: &str, fields: Value) -> Value {
    with(with(script(name, &manual(), "sleep 300"), json!({ "overlap": "allow" })), fields)
}

/// Replaces a task's definition.
#[track_caller]
pub(crate) fn replace(api: &Api, task: &str, definition: &Value) {
    let path = format!("/api/scheduled-tasks/{task}");
    api.send("PUT", &path, &[], Some(&definition.to_string())).expect(200);
}

/// Starts a task manually and returns the execution's id.
#[track_caller]
pub(crate) fn run(api: &Api, task: &str) -> String {
    text(&api.post(&format!("/api/scheduled-tasks/{task}/run"), &Value::Null).expect(202), "id")
}

/// Starts a task that skips the start, and returns the execution that records the skip.
#[track_caller]
pub(crate) fn run_skipped(api: &Api, task: &str) -> String {
    text(&api.post(&format!("/api/scheduled-tasks/{task}/run"), &Value::Null).expect(409), "execution_id")
}

/// Executions of a task, newest first.
#[track_caller]
pub(crate) fn executions(api: &Api, task: &str) -> Vec<Value> {
    items(&api.get(&format!("/api/executions/?task_id={task}&limit=1000")))
}

/// All executions, from all pages.
#[track_caller]
pub(crate) fn all_executions(api: &Api) -> Vec<Value> {
    api.all("/api/executions/?limit=1000")
}

/// Waits until the tenant has `count` successful executions.
///
/// The reads are local, because a linearizable one waits for the node's whole backlog, and only for five seconds.
#[track_caller]
pub(crate) fn await_successes(api: &Api, count: usize) {
    within(3 * WAIT_TIMEOUT, "all have succeeded", || {
        (api.get("/api/executions/status?consistency=local")["counts"]["succeeded"] == count).then_some(())
    });
}

/// Event types that record access or a wait, and change nothing. Reading the log here causes one of them.
const ACCESS_EVENTS: [&str; 4] = ["AuditRead", "RequestsRefused", "SignedIn", "WaitNoted"];

/// All events of the tenant's log, except those that only record access or a wait.
#[track_caller]
pub(crate) fn event_log(api: &Api) -> Vec<Value> {
    let mut log = api.all("/api/audit/events?limit=1000");
    log.retain(|event| !ACCESS_EVENTS.iter().any(|kind| event["type"] == *kind));
    log
}

/// The same, also without the responses stored for idempotent retries: only the changes.
#[track_caller]
pub(crate) fn changes_in_log(api: &Api) -> Vec<Value> {
    let mut log = event_log(api);
    log.retain(|event| event["type"] != "CommandAnswered");
    log
}

/// Returns an execution.
#[track_caller]
pub(crate) fn execution(api: &Api, id: &str) -> Value {
    api.get(&format!("/api/executions/{id}"))
}

/// Waits until an execution has a status, and returns it.
#[track_caller]
pub(crate) fn await_status(api: &Api, id: &str, status: &str) -> Value {
    eventually(&format!("execution {id} is {status}"), || {
        let execution = execution(api, id);
        let ended = ["succeeded", "failed", "cancelled", "timed_out", "lost", "skipped"];
        let found = text(&execution, "status");
        assert!(found == status || !ended.contains(&found.as_str()), "not {status}: {execution}");
        (found == status).then_some(execution)
    })
}

/// Waits until at least `count` executions of a task have this status, and returns them.
#[track_caller]
pub(crate) fn await_count(api: &Api, task: &str, status: &str, count: usize) -> Vec<Value> {
    eventually(&format!("{count} executions of {task} are {status}"), || {
        let found: Vec<Value> =
            executions(api, task).into_iter().filter(|execution| execution["status"] == status).collect();
        (found.len() >= count).then_some(found)
    })
}

/// The fencing tokens of an execution's rejected reports, in log order.
#[track_caller]
pub(crate) fn refused_tokens(api: &Api, execution: &str) -> Vec<u64> {
    let events = items(&api.get("/api/audit/events?limit=1000"));
    let refused = events.iter().filter(|event| event["type"] == "TaskResultRefused");
    let of_execution = refused.filter(|event| event["data"]["execution_id"] == execution);
    of_execution.map(|event| event["data"]["fencing_token"].as_u64().expect("a number")).collect()
}

/// The node that holds or held the last attempt of an execution.
pub(crate) fn worker_of(execution: &Value) -> Option<u64> {
    let worker = &execution["attempts"].as_array()?.last()?["worker"];
    worker.as_u64().or_else(|| {
        let digits: String = worker
            .as_str()?
            .chars()
            .skip_while(|c| !c.is_ascii_digit())
            .take_while(char::is_ascii_digit)
            .collect();
        digits.parse().ok()
    })
}

/// Cancels an execution and waits until it is cancelled.
#[track_caller]
pub(crate) fn cancel(api: &Api, id: &str) {
    api.post(&format!("/api/executions/{id}/cancel"), &Value::Null).expect(202);
    await_status(api, id, "cancelled");
}
