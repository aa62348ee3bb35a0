//! Cycles and missing tasks in chains.

use super::*;

fn after(tasks: &[&str], condition: &str) -> Value {
    json!({ "type": "after", "tasks": tasks, "condition": condition })
}

/// The status of each step of a run, by task name.
fn steps(run: &Value) -> Vec<(String, String)> {
    let steps = run["steps"].as_array().expect("a list").iter();
    let status_of = |step: &Value| step["status"].as_str().unwrap_or("not reached").to_owned();
    let mut steps: Vec<_> = steps.map(|step| (text(step, "task_name"), status_of(step))).collect();
    steps.sort();
    steps
}

fn expected(steps: &[(&str, &str)]) -> Vec<(String, String)> {
    steps.iter().map(|(name, status)| ((*name).to_owned(), (*status).to_owned())).collect()
}

/// Starts a task, lets every step succeed, and returns the run.
fn run_to_end(api: &Client, task: &str) -> Value {
    let id = run(api, task);
    api.succeed_running();

    let ended = api.get(&format!("/api/runs/{id}"));
    assert_eq!(ended["status"], "succeeded");
    ended
}

/// Cycles of one, two and three tasks, closed by each of the conditions.
#[test]
fn a_cycle_is_rejected_with_its_path_and_nothing_is_written() {
    let api = Client::start();
    let first = api.create_id(&noop("first", &manual()));
    let second = api.create_id(&noop("second", &after(&[&first], "any_failed")));
    let third = api.create_id(&noop("third", &after(&[&second], "all_done")));
    let place = |task: &str| format!("/api/scheduled-tasks/{task}");
    let tasks = || [&first, &second, &third].map(|task| api.get(&place(task)));
    let known = tasks();
    let before = changes_in_log(&api);
    for condition in ["all_succeeded", "all_done", "any_failed"] {
        for (task, awaited, cycle_path) in [
            (&first, vec![&*first], vec![&*first, &first]),
            (&first, vec![&*second], vec![&*first, &second, &first]),
            (&first, vec![&*third], vec![&*first, &second, &third, &first]),
            (&second, vec![&*first, &third], vec![&*second, &third, &second]),
            (&third, vec![&*first, &second, &third], vec![&*third, &third]),
        ] {
            let body = noop("ring", &after(&awaited, condition)).to_string();
            let refused = api.send("PUT", &place(task), Some(&body)).expect(422);
            let detail = text(&refused, "detail");
            assert!(detail.ends_with(&format!(": {}", cycle_path.join(" → "))), "{cycle_path:?}: {refused}");
        }
        // The cluster assigns task ids, so an id in the request refers to no existing task.
        let own = "0195a0c0-0000-7000-8000-000000000001";
        let itself = with(noop("itself", &after(&[own], condition)), json!({ "id": own }));
        let refused = api.post("/api/scheduled-tasks/", &itself).expect(422);
        assert!(text(&refused, "detail").contains(own), "{refused}");
    }
    assert_eq!((tasks(), changes_in_log(&api)), (known, before), "nothing was written");
    let ended = run_to_end(&api, &first);
    let all = [("first", "succeeded"), ("second", "skipped"), ("third", "succeeded")];
    assert_eq!(steps(&ended), expected(&all), "the chain is unchanged");
}

/// A diamond with a shortcut is not a cycle, but an edge from its end to its start is.
#[test]
fn a_step_with_several_incoming_paths_runs_once_and_is_not_a_cycle() {
    let api = Client::start();
    let first = api.create_id(&noop("first", &manual()));
    let left = api.create_id(&noop("left", &after(&[&first], "all_succeeded")));
    let right = api.create_id(&noop("right", &after(&[&first], "all_done")));
    let last = api.create_id(&noop("last", &after(&[&left, &right], "all_succeeded")));
    let place = |task: &str| format!("/api/scheduled-tasks/{task}");
    let shorter = noop("last", &after(&[&right, &first, &left], "all_done")).to_string();
    assert_eq!(api.send("PUT", &place(&last), Some(&shorter)).expect(200)["version"], 2);
    let ring = noop("first", &after(&[&last], "any_failed")).to_string();
    let refused = text(&api.send("PUT", &place(&first), Some(&ring)).expect(422), "detail");
    assert!(refused.contains(&format!(": {first} → ")), "{refused}");
    assert!(refused.ends_with(&format!(" → {last} → {first}")), "{refused}");
    let ended = run_to_end(&api, &first);
    let all = ["first", "last", "left", "right"].map(|name| (name, "succeeded"));
    assert_eq!(steps(&ended), expected(&all));
    let task_executions = executions(&api, &last);
    assert_eq!(
        (task_executions.len(), &task_executions[0]["trigger"]),
        (1, &json!("after")),
        "{task_executions:?}"
    );
}

#[test]
fn an_invalid_chain_is_rejected_at_the_field_that_names_the_task() {
    let api = Client::start();
    let first = api.create_id(&noop("first", &manual()));
    let second = api.create_id(&noop("second", &after(&[&first], "all_done")));
    let pointers = |refused: &Value| -> Vec<String> {
        let errors = refused["errors"].as_array().cloned().unwrap_or_default();
        errors.iter().map(|error| text(error, "pointer")).collect()
    };
    let gone = "0195a0c0-0000-7000-8000-000000000001";
    let lost = noop("lost", &after(&[&first, gone], "all_done"));
    let refused = api.post("/api/scheduled-tasks/", &lost).expect(422);
    assert_eq!(pointers(&refused), ["/trigger/tasks/1"], "{refused}");
    let ring = noop("first", &after(&[&second], "all_done")).to_string();
    let refused = api.send("PUT", &format!("/api/scheduled-tasks/{first}"), Some(&ring)).expect(422);
    assert_eq!(pointers(&refused), ["/trigger/tasks/0"], "{refused}");
}
