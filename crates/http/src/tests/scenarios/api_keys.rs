//! Rotating, suspending and revoking API keys, and what becomes of their tasks.

use super::*;

const HOUR_MS: i64 = 3_600_000;

fn holder(admin: &Client, issued: &Value) -> Client {
    let token = text(issued, "token");
    Client { token: Rc::new(move |_| token.clone()), ..admin.clone() }
}

fn status(client: &Client) -> u16 {
    client.send("GET", "/api/scheduled-tasks", None).status
}

fn assert_job_starts(admin: &Client, job: &str) {
    lease(admin, "jobs", &json!({ "worker": "w" }));
    assert_status(admin, job, "running");
}

#[test]
fn a_rotated_key_keeps_its_waiting_run_and_its_old_secret_ends_with_the_overlap() {
    let admin = Client::start();
    let old = admin.key("deploy", "editor", json!({ "expires_in": "10d" }));
    let task = old.create_id(&queued("inbound", "jobs"));
    admin.node().advance(230 * HOUR_MS);
    let job = run(&old, &task);
    let problems = || admin.get("/api/problems").to_string();
    assert!(problems().contains("escapement token rotate deploy"), "{}", problems());

    let rotated = admin.post("/api/api-keys/deploy/rotate", &json!({ "overlap": "1m" })).expect(200);
    assert_eq!(rotated["expires_at"], admin.instant_in(240 * HOUR_MS));
    assert_eq!(rotated["overlap_until"], admin.instant_in(60_000));
    assert!(!problems().contains("deploy"), "{}", problems());

    let new = holder(&admin, &rotated);
    assert_eq!([status(&old), status(&new)], [200, 200]);
    admin.node().advance(60_000);
    assert_eq!([status(&old), status(&new)], [401, 200]);
    assert_job_starts(&admin, &job);
    replace(&new, &task, &queued("renamed", "jobs"));
}

#[test]
fn a_repeated_rotation_never_returns_a_secret_that_does_not_work() {
    let admin = Client::start();
    admin.key("ci", "viewer", json!({}));
    let rotate = || admin.send_with("POST", "/api/api-keys/ci/rotate", &[("Idempotency-Key", "once")], None);
    let first = rotate().expect(200);
    rotate().expect(409);
    assert_eq!(status(&holder(&admin, &first)), 200);
}

#[test]
fn only_somebody_with_the_rights_of_a_key_may_rotate_it() {
    let admin = Client::start();
    let root = Client {
        token: Rc::new(|api| api.token("root", "acme", &[Role::Admin, Role::ClusterAdmin])),
        ..admin.clone()
    };
    root.post("/api/api-keys", &json!({ "name": "cluster", "roles": ["cluster-admin"] })).expect(201);
    let rotate = |caller: &Client| caller.post("/api/api-keys/cluster/rotate", &json!({})).status;
    assert_eq!([rotate(&admin), rotate(&root.of_tenant("globex")), rotate(&root)], [403, 404, 200]);
}

#[test]
fn the_keys_of_a_disabled_user_stop_and_their_tasks_go_on() {
    let admin = Client::start();
    let create = |by: &Client, name: &str| {
        holder(by, &by.post("/api/api-keys", &json!({ "name": name, "roles": ["admin"] })).expect(201))
    };
    let ann = admin.user("ann", "acme", Role::Admin);
    let first = create(&ann, "first");
    let second = create(&first, "second");
    let kept = create(&ann, "kept");
    let job = run(&second, &second.create_id(&queued("inbound", "jobs")));

    let refused = first.post("/api/disabled-users", &json!({ "subject": "ann" }));
    assert_eq!(refused.problem(422, "invalid"), ["/keep_keys"], "it would lock itself out");
    admin.post("/api/disabled-users", &json!({ "subject": "ann", "keep_keys": ["typo"] })).expect(404);
    admin.post("/api/disabled-users", &json!({ "subject": "ann", "keep_keys": ["kept"] })).expect(204);
    assert_eq!([&first, &second, &kept].map(status), [401, 401, 200]);
    first.send("DELETE", "/api/disabled-users/ann", None).expect(401);
    assert_eq!(admin.list("/api/api-keys")[0]["suspended_with"], json!(["ann"]));
    assert_job_starts(&admin, &job);

    admin.post("/api/confirmed-api-keys", &json!({ "names": ["second"] })).expect(204);
    assert_eq!([&first, &second].map(status), [401, 200]);
    admin.send("DELETE", "/api/disabled-users/ann", None).expect(204);
    assert_eq!(status(&first), 200);
}

#[test]
fn a_key_counts_as_everybody_who_has_held_it_since_the_run_was_started() {
    let admin = Client::start();
    let dan = admin.user("dan", "acme", Role::Admin);
    let first =
        holder(&dan, &dan.post("/api/api-keys", &json!({ "name": "dk", "roles": ["admin"] })).expect(201));
    let steps = json!({ "gate": { "approval": { "not_requester": true } } });
    let task = admin.create_id(&json!({ "name": "release", "steps": steps }));
    let approve =
        |by: &Client| by.post(&path(&admin.list("/api/approvals")[0], "approve"), &json!({})).status;
    let bob = admin.user("bob", "acme", Role::Operator);

    // The first run starts before the rotation, and the others during its overlap.
    run(&first, &task);
    let rotated = admin.post("/api/api-keys/dk/rotate", &json!({ "overlap": "1m" })).expect(200);
    assert_eq!([&dan, &admin, &bob].map(approve), [403, 403, 200]);
    run(&dan, &task);
    assert_eq!([&first, &bob].map(approve), [403, 200]);
    run(&first, &task);
    admin.node().advance(61_000);
    assert_eq!([&dan, &bob].map(approve), [403, 200]);

    run(&holder(&admin, &rotated), &task);
    assert_eq!([&admin, &dan].map(approve), [403, 200]);
}

#[test]
fn a_suspended_key_is_a_problem_for_those_who_manage_keys_until_it_is_rotated() {
    let admin = Client::start();
    let dan = admin.user("dan", "acme", Role::Admin);
    dan.post("/api/api-keys", &json!({ "name": "dk", "roles": ["viewer"] })).expect(201);
    admin.post("/api/disabled-users", &json!({ "subject": "dan" })).expect(204);

    let problem = &admin.get("/api/problems")["items"][0];
    assert_eq!([text(problem, "kind"), text(problem, "subject")], ["suspended", "dk"]);
    assert_eq!(problem["remedies"][0]["command"], "escapement token rotate dk");
    assert_eq!(admin.user("eve", "acme", Role::Editor).get("/api/problems")["healthy"], true);

    admin.post("/api/api-keys/dk/rotate", &json!({})).expect(200);
    assert_eq!(admin.get("/api/problems")["healthy"], true);
}

#[test]
fn revoking_a_key_that_owns_tasks_names_them_and_needs_a_choice() {
    let admin = Client::start();
    let key = admin.key("deploy", "editor", json!({}));
    key.create(&queued("inbound", "jobs"));
    let revoke = |caller: &Client| caller.send("DELETE", "/api/api-keys/deploy", None).expect(409);

    let refusal = revoke(&admin);
    assert_eq!(refusal["code"], "key_owns_tasks");
    assert!(text(&refusal, "detail").contains("1 task (inbound)"), "{refusal}");
    assert_eq!(status(&key), 200);

    admin.send("DELETE", "/api/api-keys/deploy?stop_tasks=true", None).expect(204);
    assert_eq!(status(&key), 401);
    admin.send("DELETE", "/api/api-keys/deploy", None).expect(404);
}
