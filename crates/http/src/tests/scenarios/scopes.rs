//! A grant and a key's label limit confine their holders alike.

use escapement_actors::dispatcher::order_of;
use escapement_actors::ports::AttemptOrder;
use escapement_security::CustomRoles;
use escapement_service::tasks::secrets::scopes::secret_guard;

use super::*;
use crate::tests::RESOURCES;
use crate::tests::matrix::path_of;

/// A user with a grant on `team=qa`, and no role.
fn granted_user(admin: &Client, role: &str) -> Client {
    admin.put("/api/grants/rita", &with(qa(), json!({ "subject": "rita", "role": role })));
    let token = |api: &Api| {
        let life = std::time::Duration::from_secs(3_600);
        api.keys.mint_with_groups("rita", "acme", &[], &[], life, api.node.service.now()).expect("minted")
    };
    Client { token: Rc::new(token), ..admin.clone() }
}

fn granted_key(admin: &Client) -> Client {
    admin.put("/api/grants/bare", &with(qa(), json!({ "subject": "key:bare", "role": "editor" })));
    let token = admin.system.block_on(admin.api.key("bare", json!({ "roles": [] })));
    Client { token: Rc::new(move |_| token.clone()), ..admin.clone() }
}

/// Every kind of editor of `team=qa`.
fn editors(admin: &Client) -> [Client; 3] {
    [granted_user(admin, "editor"), granted_key(admin), admin.key("limited", "editor", qa())]
}

fn of_qa(name: &str, fields: Value) -> Value {
    with(with(qa(), json!({ "name": name, "trigger": manual() })), fields)
}

/// Starts a task, inspects its attempt, and lets it succeed.
fn attempt<T>(admin: &Client, task: &str, inspect: impl Fn(&AttemptOrder) -> T) -> T {
    let id = run(admin, task).parse().expect("a UUID");
    let order = admin.node().replica.read(|state| order_of(state, state.execution(id)?, 0).ok());
    let found = inspect(&order.expect("an order"));
    admin.node().succeed(id);
    found
}

fn undo_last_change(admin: &Client) {
    let change = &admin.list("/api/changes")[0]["id"];
    admin.send("POST", &format!("/api/changes/{change}/undo"), None).expect(200);
}

/// Reads a route of the API, or a page.
fn read(client: &Client, path: &str) -> String {
    let cookie = format!("escapement={}", (client.token)(&client.api));
    let reply = client.send_with("GET", path, &[("Cookie", &cookie)], None);
    assert!(reply.status < 500, "{path}: {}", reply.text);
    reply.text
}

fn assert_no_route_shows(client: &Client, task: &str, execution: &str, hidden: &str) {
    for resource in RESOURCES.iter().filter(|it| it.routes.iter().any(|route| route.method == "GET")) {
        let path = path_of(&resource.pattern, task, execution);
        let shown = read(client, &path);
        assert_eq!(shown.lines().find(|line| line.contains(hidden)), None, "{path}");
    }
}

#[test]
fn a_task_that_is_called_or_awaited_stays_hidden() {
    let admin = Client::start();
    let hidden = admin.create_id(&script("payroll", &manual(), "false"));
    let calling =
        admin.create_id(&of_qa("calling", json!({ "steps": { "pay": { "call": { "task": hidden } } } })));
    let following =
        admin.create_id(&with(noop("following", &json!({ "type": "after", "tasks": [hidden] })), qa()));
    let call = run(&admin, &calling);
    let called = text(&executions(&admin, &hidden)[0], "id");
    admin.fail(&called);
    admin.fail(&run(&admin, &hidden));
    let skipped = text(&executions(&admin, &following)[0], "id");

    let causes = format!("/api/executions/{call}/causes");
    assert_eq!(admin.list(&causes)[0]["execution_id"], called);
    for client in [granted_user(&admin, "admin"), admin.key("limited", "admin", qa())] {
        assert_ne!(client.list(&causes)[0]["execution_id"], called);
        assert_no_route_shows(&client, &calling, &call, "payroll");
        assert_no_route_shows(&client, &following, &skipped, "payroll");
        assert!(!read(&client, &format!("/executions?task={hidden}")).contains("payroll"));
    }
}

#[test]
fn a_report_stays_within_its_owners_labels_whoever_edits_it() {
    let admin = Client::start();
    let tasks = admin.node().service.task_service();
    for owner in editors(&admin) {
        let name = unique("weekly");
        let report = of_qa(&name, json!({ "action": { "type": "builtin", "operation": "report" } }));
        let task = owner.create_id(&report);
        let assert_confined = || {
            attempt(&admin, &task, |order| {
                tasks.authorize_builtin(order, &CustomRoles::default()).expect("allowed");
                let principal = tasks.report_principal(order.execution, &Value::Null).expect("allowed");
                assert_eq!(principal.limits.expect("confined").labels, ["team=qa".into()]);
            })
        };
        assert_confined();

        for timeout in ["1m", "2m"] {
            replace(&admin, &task, &with(report.clone(), json!({ "timeout": timeout })));
            assert_confined();
        }
        replace(&admin, &task, &with(noop(&name, &manual()), qa()));
        undo_last_change(&admin);
        assert_confined();
    }
}

#[test]
fn a_task_keeps_its_owners_secrets_when_an_administrator_edits_or_restores_it() {
    let admin = Client::start();
    admin.put("/api/secrets/own", &json!({ "value": "some-value", "allow": qa() }));
    admin.put("/api/secrets/other", &json!({ "value": "some-value" }));
    let guard = secret_guard(admin.node().replica.clone());
    let usable =
        |task: &str| attempt(&admin, task, |order| ["own", "other"].map(|name| guard(order, name).is_ok()));

    let mut tasks = Vec::new();
    for (owner, name) in editors(&admin).iter().zip(["a", "b", "c"]) {
        let action = json!({ "type": "process", "program": "/bin/true", "env": { "A": "{{secrets.own}}" } });
        let definition = of_qa(name, json!({ "action": action }));
        let task = owner.create_id(&definition);
        assert_eq!(usable(&task), [true, false], "{name}");

        replace(&admin, &task, &with(definition, json!({ "timeout": "1m" })));
        replace(owner, &task, &with(noop(name, &manual()), qa()));
        undo_last_change(&admin);
        owner.send("DELETE", &format!("/api/scheduled-tasks/{task}"), None).expect(204);
        undo_last_change(&admin);
        assert_eq!(usable(&task), [true, false], "{name}");
        tasks.push(task);
    }

    admin.send("DELETE", "/api/grants/bare", None).expect(204);
    assert!(!usable(&tasks[1])[0], "a key's task has the key's current rights");
}

#[test]
fn a_runner_cannot_force_a_step_past_a_failed_check() {
    let admin = Client::start();
    let runner = granted_user(&admin, "runner");
    let action = &noop("", &manual())["action"];
    let steps = json!({ "check": { "action": action }, "ship": { "action": action, "needs": ["check"] } });
    let workflow = admin.create_id(&of_qa("workflow", json!({ "steps": steps })));
    let check = admin.create_id(&with(noop("check", &manual()), qa()));
    admin.create(&with(noop("ship", &json!({ "type": "after", "tasks": [check] })), qa()));

    for task in [&check, &workflow] {
        let id = run(&runner, task);
        let with_status = |status: &str| admin.execution_ids(&format!("&run_id={id}&status={status}"));
        let running = with_status("running").into_iter().max_by_key(|id| id.is_step());
        admin.node().fail(running.expect("the check"));

        let skipped = with_status("skipped")[0];
        let force = format!("/executions/{skipped}/retry?force=true");
        assert!(!read(&runner, &format!("/executions/{skipped}")).contains(&force));
        runner.post(&format!("/api{force}"), &Value::Null).problem(403, "forbidden");
        if *task == workflow {
            runner.post(&format!("/api/runs/{id}/retry"), &json!({ "from": "ship" })).expect(202);
            assert_status(&admin, &id, "failed");
        } else {
            admin.post(&format!("/api{force}"), &Value::Null).expect(202);
        }
    }
}

#[test]
fn no_route_shows_a_viewer_the_credentials_in_an_action_and_their_export_keeps_them() {
    let admin = Client::start();
    let viewer = admin.user("vera", "acme", Role::Viewer);
    let steps = json!({
        "a": { "action": { "type": "process", "program": "/bin/echo", "args": ["--token=hunter2", "--password", "hunter2"],
                           "stdin": "SECRET=hunter2", "env": { "DB": "postgres://u:hunter2@db/app" } } },
        "b": { "action": { "type": "process", "shell": "echo 'Authorization: Bearer hunter2'" } },
        "c": { "action": { "type": "http", "url": "https://u:hunter2@h.example/?token=hunter2",
                           "headers": { "X-Ci-Token": "hunter2" }, "body": { "user": "u", "password": "hunter2" } } },
        "d": { "action": { "type": "queue", "queue": "q", "payload": [{ "api_key": "hunter2" }] } },
    });
    let task = admin.create_id(&of_qa("old", json!({ "steps": steps })));
    let path = format!("/api/scheduled-tasks/{task}");
    let written = admin.get(&path);
    replace(&admin, &task, &with(viewer.get(&path), json!({ "timeout": "1m" })));
    assert_eq!(admin.get(&path)["action"], written["action"]);

    assert_no_route_shows(&viewer, &task, &run(&admin, &task), "hunter2");
    let change = format!("/api/changes/{}", admin.list("/api/changes")[0]["id"]);
    for path in [change, format!("{path}/versions")] {
        assert!(read(&admin, &path).contains("hunter2"), "{path}");
        assert!(!viewer.get(&path).to_string().contains("hunter2"), "{path}");
    }
}
