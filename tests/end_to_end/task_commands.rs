//! `task create --replace`, task commands on a label, and the names of tasks in `inputs`.

use serde_json::{Value, json};

use crate::harness::api::{Api, items, text};
use crate::harness::definitions::{await_status, executions, manual, noop, run, script, with};
use crate::harness::development::Development;
use crate::harness::program::run_cli;
use crate::harness::wait::eventually;

fn all_tasks(api: &Api) -> Vec<Value> {
    items(&api.get("/api/scheduled-tasks/"))
}

#[test]
fn a_task_with_an_existing_name_is_replaced_on_request() {
    let development = Development::start();
    let api = development.api();
    let create = |more: &[&str]| run_cli(&api, &[&["task", "create", "a/b"], more].concat(), None).expect(0);
    assert!(create(&["--replace", "--shell", "true", "--env", "A=1"]).out.starts_with("created"));
    assert!(create(&["--replace", "--shell", "false", "--directory", "/"]).out.starts_with("replaced"));
    let action = &all_tasks(&api)[0]["action"];
    assert_eq!((&action["env"], &action["directory"]), (&json!({}), &json!("/")));

    let refused = run_cli(&api, &["task", "create", "a/b", "--shell", "true"], None).expect(1).err;
    let [task] = &all_tasks(&api)[..] else { panic!("there is one task") };
    assert!(refused.contains(&text(task, "id")) && refused.contains("add --replace"), "{refused}");
}

#[test]
fn task_commands_take_a_label() {
    let development = Development::start();
    let api = development.api();
    let labelled = |task: Value| api.create_id(&with(task, json!({ "labels": { "team": "qa" } })));
    let first = labelled(noop("first", &manual()));
    labelled(noop("second", &json!({ "type": "after", "tasks": [first] })));
    let needed = labelled(noop("needed", &manual()));
    api.create(&noop("other", &json!({ "type": "after", "tasks": [needed] })));
    let on_label = |verb: &str| run_cli(&api, &["task", verb, "--label", "team=qa"], None);
    let fields = |field: &str| all_tasks(&api).iter().map(|task| text(task, field)).collect::<Vec<_>>();

    on_label("pause").expect(0);
    assert_eq!(fields("state"), ["paused", "paused", "paused", "active"]);
    assert!(on_label("pause").expect(0).err.contains("left unchanged: 3 of 3"));
    on_label("resume").expect(0);
    assert_eq!(fields("state"), ["active"; 4]);
    let started = on_label("run").expect(0).out;
    assert!(started.contains("(first) is") && !started.contains("(second)"), "{started}");
    eventually("it ran", || executions(&api, &needed).pop());
    assert!(on_label("delete").expect(1).err.contains("1 of 3 tasks were refused"));
    assert_eq!(fields("name"), ["needed", "other"]);
    assert!(
        run_cli(&api, &["task", "run", "--label", "team=none"], None).expect(1).err.contains("no task has")
    );
    run_cli(&api, &["task", "delete", "--label", ""], None).expect(2);
}

#[test]
fn many_tasks_with_a_label_are_reported_in_their_order() {
    let development = Development::start();
    let api = development.api();
    for number in 0..40 {
        let task = noop(&format!("task-{number}"), &manual());
        api.create_id(&with(task, json!({ "labels": { "team": "qa" } })));
    }
    let ids: Vec<String> = all_tasks(&api).iter().map(|task| text(task, "id")).collect();

    for verb in ["pause", "resume", "delete"] {
        let arguments = ["task", verb, "--label", "team=qa", "--output", "json"];
        let printed = run_cli(&api, &arguments, None).expect(0).out;
        let outcomes: Value = serde_json::from_str(&printed).expect("the output is JSON");
        let items = outcomes["items"].as_array().expect("a list of tasks");
        assert_eq!(items.iter().map(|task| text(task, "id")).collect::<Vec<_>>(), ids, "{verb}");
    }
    assert!(all_tasks(&api).is_empty());
}

#[test]
fn an_input_names_a_predecessor() {
    let development = Development::start();
    let api = development.api();
    let build = api.create_id(&script("ci/build", &manual(), "echo 42 > \"$ESCAPEMENT_RESULT_FILE\""));
    let stranger = api.create_id(&noop("stranger", &manual()));
    let deploy = |source: &str| {
        let task = script(
            "deploy",
            &json!({ "type": "after", "tasks": [build] }),
            "cat > \"$ESCAPEMENT_RESULT_FILE\"",
        );
        with(task, json!({ "inputs": { "/number": format!("/tasks/{source}/result") } }))
    };
    for (source, error) in
        [("stranger", "not a predecessor"), (&*stranger, "not a predecessor"), ("x", "no task named")]
    {
        let problem = api.post("/api/scheduled-tasks/", &deploy(source)).expect(422).to_string();
        assert!(problem.contains(error) && problem.contains("/inputs/~1number"), "{problem}");
    }
    let created = api.create(&deploy("ci~1build"));
    assert_eq!(created["inputs"]["/number"], format!("/tasks/{build}/result"));
    let misspelt = with(deploy("x"), json!({ "inputs": { "/n": "/tasks/ci~1build/reslt" } }));
    assert!(api.post("/api/scheduled-tasks/", &misspelt).expect(422).to_string().contains("is always null"));
    run(&api, &build);
    let execution = eventually("it follows", || executions(&api, &text(&created, "id")).pop());
    assert_eq!(await_status(&api, &text(&execution, "id"), "succeeded")["result"], json!({ "number": 42 }));
}

#[test]
fn a_task_is_rolled_back_to_a_version_from_its_history() {
    let development = Development::start();
    let api = development.api();
    let task = |status, words: &[&str]| run_cli(&api, &[&["task"], words].concat(), None).expect(status);
    task(0, &["create", "dump", "--shell", "true", "--env", "DB_PASSWORD=hunter2"]);
    let first = all_tasks(&api).remove(0);
    let path = format!("/api/scheduled-tasks/{}", text(&first, "id"));
    task(0, &["update", "dump", "--env", "DB_PASSWORD=hunter3"]);
    task(0, &["update", "dump", "--timeout", "7m", "--label", "team=qa"]);
    task(0, &["pause", "dump"]);

    let history = task(0, &["history", "dump"]).out;
    let rows: Vec<&str> = history.lines().skip(1).filter_map(|row| row.rsplit("  ").next()).collect();
    assert_eq!(rows, ["labels, timeout", "action", "(created)"], "{history}");
    let page = api.get(&format!("{path}/versions?limit=2"));
    assert_eq!(page["items"][1]["changed"], json!(["action"]));
    let rest = api.get(&format!("{path}/versions?limit=2&cursor={}", text(&page, "next_cursor")));
    assert_eq!((&rest["items"][0]["version"], &rest["next_cursor"]), (&json!(1), &Value::Null));

    assert!(task(0, &["diff", "dump"]).out.starts_with("version 2 -> 3: labels, timeout\n"));
    let planned = task(0, &["rollback", "dump", "--to", "1", "--dry-run"]).out;
    assert!(planned.contains("(changed)") && !planned.contains("hunter"), "{planned}");
    assert!(task(1, &["rollback", "dump", "--to", "4"]).err.contains("version 4 has been pruned or never"));
    api.post(&format!("{path}/rollback"), &json!({ "version": 4 })).expect(404);
    api.post(&format!("{path}/rollback"), &json!({ "version": 0 })).expect(422);
    assert_eq!(api.get(&path)["version"], 3);

    assert!(task(0, &["rollback", "dump", "--to", "1"]).out.contains("rolled back"));
    let restored = api.get(&path);
    assert_eq!((&restored["version"], &restored["state"]), (&json!(4), &json!("paused")));
    for field in ["action", "timeout", "labels"] {
        assert_eq!(restored[field], first[field]);
    }
}
