//! A limited caller cannot make the name of a hidden task ambiguous.

use super::*;

fn own(name: &str) -> Value {
    with(queued(name, "work"), qa())
}

#[track_caller]
fn assert_taken(reply: &Reply) {
    assert!(reply.text.contains("as a task that you cannot see"), "{}: {}", reply.status, reply.text);
}

#[test]
fn a_limited_key_is_refused_the_name_of_a_hidden_task() {
    let admin = Client::start();
    let key = admin.key("limited", "editor", qa());
    let renamed = key.create_id(&own("deploy"));
    let path = format!("/api/scheduled-tasks/{renamed}");
    replace(&key, &renamed, &own("other"));
    let hidden = admin.create_id(&queued("deploy", "work"));

    let task = own("deploy");
    for (method, path, body) in [
        ("POST", "/api/scheduled-tasks/", task.clone()),
        ("POST", "/api/scheduled-tasks/bulk", json!([task])),
        ("POST", "/api/scheduled-tasks/bulk?atomic=true", json!([task])),
        ("POST", "/api/scheduled-tasks/apply", json!({ "tasks": [task] })),
        ("PUT", "/api/scheduled-tasks/by-name/deploy", task.clone()),
        ("PUT", &path, task.clone()),
        ("POST", &format!("{path}/rollback"), json!({ "version": 1 })),
    ] {
        let reply = key.send(method, path, Some(&body.to_string()));
        assert_taken(&reply);
        assert!(!reply.text.contains(&hidden), "{}", reply.text);
    }
    assert_eq!(text(&admin.get("/api/scheduled-tasks/by-name/deploy"), "id"), hidden);
}

#[test]
fn a_task_keeps_a_name_that_a_hidden_task_has_too() {
    let admin = Client::with_shared_names();
    let key = admin.key("limited", "editor", qa());
    let task = key.create_id(&own("deploy"));
    admin.create_id(&queued("deploy", "work"));
    admin.adopt_newest_format();

    replace(&key, &task, &with(own("deploy"), json!({ "description": "changed" })));
}

#[test]
fn a_limited_key_is_refused_the_slug_of_a_hidden_monitor() {
    let monitor = |name| with(queued(name, "pings"), json!({ "queue_timeout": "1h" }));
    let admin = Client::start();
    let key = admin.key("limited", "editor", qa());
    admin.create_id(&monitor("Nightly backup"));

    assert_taken(&key.post("/api/scheduled-tasks/", &with(monitor("nightly-backup"), qa())));
    key.create_id(&own("nightly-backup"));
}
