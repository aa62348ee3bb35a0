//! Timers, `delete_after`, and a task's own `keep_executions`.

use serde_json::{Value, json};

use crate::harness::api::{Api, Reply, text};
use crate::harness::cluster::Cluster;
use crate::harness::definitions::{await_count, await_status, call, executions, manual, noop, run, with};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::target::Target;
use crate::harness::wait::{instant_in, until};

const TIMERS: &str = "/api/scheduled-tasks/by-name/remind/timers";

fn by_timer() -> Value {
    json!({ "type": "timer" })
}

fn with_order(task: Value) -> Value {
    with(task, json!({ "parameters": { "order": { "type": "integer" } } }))
}

fn set(api: &Api, key: &str, body: &Value) -> Reply {
    api.send("PUT", &format!("{TIMERS}/{key}"), &[], Some(&body.to_string()))
}

fn cancel(api: &Api, key: &str) -> Reply {
    api.send("DELETE", &format!("{TIMERS}/{key}"), &[], None)
}

#[test]
fn a_cancellation_says_whether_it_came_in_time_even_after_a_crash() {
    let (mut cluster, target, from) = (Cluster::start(1), Target::start(), instant_in(0));
    let api = cluster.any();
    let task = api.create_id(&with_order(call("remind", &by_timer(), &target.url("/{{parameters.order}}"))));
    let timer = |delay: &str, order: u32| json!({ "in": delay, "parameters": { "order": order } });
    set(&api, "a%2Fb", &timer("1h", 1)).expect(201);
    let execution = text(&set(&api, "a%2Fb", &timer("10ms", 2)).expect(200), "execution_id");
    run_cli(&api, &["timer", "set", "remind", "paid", "--in", "1h", "--param", "order=3"], None).expect(0);
    assert_eq!(await_count(&api, &task, "succeeded", 1)[0]["timer_key"], "a/b");
    assert_eq!(cancel(&api, "a%2Fb").expect(409)["execution_id"], execution);

    cluster.kill(1);
    cluster.restart(1);
    cluster.await_ready();
    assert_eq!(cancel(&api, "a%2Fb").expect(409)["execution_id"], execution);
    assert_eq!(cancel(&api, "a").expect(404)["code"], "no_such_timer");
    assert!(run_cli(&api, &["timer", "list", "remind"], None).out.contains(r#"{"order":3}"#));
    run_cli(&api, &["timer", "cancel", "remind", "paid"], None).expect(0);
    cancel(&api, "paid").expect(404);
    set(&api, "a%2Fb", &timer("0s", 4)).expect(201);
    await_count(&api, &task, "succeeded", 2);
    assert_eq!(Vec::from_iter(target.calls().into_iter().map(|call| call.path)), ["/2", "/4"]);
    let audit = run_cli(&api, &["audit", "fires", "--from", &from, "--to", &instant_in(0)], None);
    assert!(audit.code == 0 && audit.out.contains(&execution), "{audit:?}");
}

#[test]
fn a_finished_task_is_deleted_and_its_execution_stays() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let soon = json!({ "type": "once", "at": "in 1s", "if_past": "run" });
    let task = api.create_id(&with(noop("once", &soon), json!({ "delete_after": "0s" })));
    until("the task is deleted", || {
        api.send("GET", &format!("/api/scheduled-tasks/{task}"), &[], None).status == 404
    });
    assert_eq!(executions(&api, &task)[0]["status"], "succeeded");
}

#[test]
#[cfg_attr(not(feature = "slow"), ignore = "slow")]
fn a_timer_is_forgotten_with_its_execution() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    let kept = run(&api, &api.create_id(&noop("kept", &manual())));
    let task = api.create_id(&with(noop("remind", &by_timer()), json!({ "keep_executions": "1s" })));
    set(&api, "a", &json!({ "in": "0s" })).expect(201);
    until("it has fired", || api.get(TIMERS)["items"] == json!([]));
    until("its execution is pruned", || executions(&api, &task).is_empty());
    cancel(&api, "a").expect(404);
    await_status(&api, &kept, "succeeded");
}

#[test]
fn a_task_keeps_its_executions_longer_than_its_node_even_after_its_deletion() {
    let development = Development::start_as(|mut command| {
        command.env("ESCAPEMENT__EXECUTION__KEEP_EXECUTIONS", "1s");
        command
    });
    let api = development.api();
    let run_to_end = |name: &str, fields: Value| {
        let execution = run(&api, &api.create_id(&with(noop(name, &manual()), fields)));
        await_status(&api, &execution, "succeeded");
        execution
    };
    let kept = ["kept", "deleted"].map(|name| run_to_end(name, json!({ "keep_executions": "1h" })));
    run_cli(&api, &["task", "delete", "deleted"], None).expect(0);

    let other = run(&api, &api.create_id(&noop("other", &manual())));
    run_cli(&api, &["task", "delete", "other"], None).expect(0);
    until("the later execution is pruned", || {
        api.send("GET", &format!("/api/executions/{other}"), &[], None).status == 404
    });
    for execution in &kept {
        await_status(&api, execution, "succeeded");
    }
}

#[test]
fn pending_timers_are_shown_and_changes_that_harm_them_are_warned_of() {
    let cluster = Cluster::start(1);
    let api = cluster.any();
    api.create(&noop("remind", &by_timer()));
    set(&api, "a", &json!({ "in": "1h" })).expect(201);
    assert!(run_cli(&api, &["status"], None).out.contains("pending timers: 1"));
    assert!(run_cli(&api, &["task", "list"], None).out.contains("1 pending"));
    let changed = json!({ "tasks": [with_order(noop("remind", &by_timer()))] });
    let applied = api.post("/api/scheduled-tasks/apply", &changed).expect(200);
    assert!(
        applied["warnings"].to_string().contains("`order` changes while timers are pending"),
        "{applied}"
    );
    assert!(run_cli(&api, &["task", "delete", "remind"], None).err.contains("drops its pending timers"));
}
