//! Giving a task another owner.

use super::*;

fn give(api: &Client, task: &str, owner: &str) -> Reply {
    let body = json!({ "owner": owner }).to_string();
    api.send("PUT", &format!("/api/scheduled-tasks/{task}/owner"), Some(&body))
}

#[test]
fn the_task_of_a_disabled_owner_runs_again_under_an_owner_who_could_save_it() {
    let admin = Client::start();
    let edd = admin.user("edd", "acme", Role::Editor);
    let task = edd.create_id(&noop("beat", &every_second()));
    admin.create(&noop("other", &manual()));
    admin.work(1_000);
    give(&edd, &task, "edd").expect(403);

    admin.post("/api/disabled-users", &json!({ "subject": "edd" })).expect(204);
    assert_eq!(admin.list("/api/owners/edd/tasks"), [json!({ "id": task, "name": "beat" })]);
    admin.work(1_000);

    admin.key("reader", "auditor", json!({}));
    admin.key("qa", "editor", qa());
    admin.key("deploy", "editor", json!({}));
    for refused in ["grace", "key:absent", "key:reader", "key:qa"] {
        assert_eq!(give(&admin, &task, refused).problem(422, "invalid"), ["/owner"], "{refused}");
    }
    for owner in ["ada", "key:deploy"] {
        assert_eq!(give(&admin, &task, owner).expect(200)["owner"], owner);
    }

    admin.work(1_000);
    let statuses: Vec<String> = executions(&admin, &task).iter().map(|it| text(it, "status")).collect();
    assert_eq!(statuses, ["succeeded", "skipped", "succeeded"]);
    assert!(admin.list("/api/owners/edd/tasks").is_empty());
}

#[test]
fn the_new_owner_becomes_the_author_of_the_calls() {
    let admin = Client::start();
    let edd = admin.user("edd", "acme", Role::Operator);
    let library = admin.create_id(&noop("library", &manual()));
    let task = edd.create_id(&json!({ "name": "flow", "steps": { "a": { "call": { "task": library } } } }));
    admin.post("/api/disabled-users", &json!({ "subject": "edd" })).expect(204);

    admin.key("editor", "editor", json!({}));
    give(&admin, &task, "key:editor").problem(422, "invalid");
    give(&admin, &task, "ada").expect(200);

    let started = run(&admin, &task);
    admin.work(500);
    assert_status(&admin, &started, "succeeded");
}

#[test]
fn a_limited_key_gets_no_task_that_refers_to_a_hidden_one() {
    let admin = Client::start();
    admin.key("qa", "operator", qa());
    let nightly = json!({ "type": "cron", "expression": "0 2 * * *", "timezone": "UTC" });
    for (other, status) in [(noop("hidden", &nightly), 422), (with(noop("visible", &nightly), qa()), 200)] {
        let other = admin.create_id(&other);
        let wait = json!({ "a": { "wait": { "task": other, "within": "1h" } } });
        for task in [
            noop(&unique("follows"), &json!({ "type": "after", "tasks": [other] })),
            json!({ "name": unique("waits"), "trigger": nightly, "steps": wait }),
            json!({ "name": unique("calls"), "steps": { "a": { "call": { "task": other } } } }),
        ] {
            let reply = give(&admin, &admin.create_id(&with(task, qa())), "key:qa").expect(status);
            if status == 422 {
                assert_eq!(reply["errors"].as_array().map(Vec::len), Some(1), "{reply}");
                assert!(text(&reply["errors"][0], "detail").contains("`hidden`"), "{reply}");
            }
        }
    }
}
