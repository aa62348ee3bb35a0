//! Atomic changes to several tasks, and tasks referenced by name.

use actix_web::http::Method;
use escapement_security::Role;
use serde_json::{Value, json};

use super::{Api, ApiRequest, FORMAT_WITH_SHARED_NAMES, Reply, interval, items, manual, text, with};

const APPLY: &str = "/api/scheduled-tasks/apply";
const DRY: &str = "/api/scheduled-tasks/apply?dry_run=true";

fn after(name: &str, tasks: &[&str]) -> Value {
    with(manual(name), json!({ "trigger": { "type": "after", "tasks": tasks }, "overlap": "queue_all" }))
}

async fn apply(api: &Api, tasks: Value) -> Reply {
    api.post(APPLY, &json!({ "tasks": tasks })).await
}

async fn put(api: &Api, path: &str, body: &Value) -> Reply {
    api.send_as_admin(ApiRequest::of(Method::PUT, path).json(body)).await
}

async fn named(api: &Api, name: &str) -> Value {
    api.get(&format!("/api/scheduled-tasks/by-name/{name}")).await.expect(200)
}

async fn names(api: &Api) -> Vec<String> {
    let list = api.get("/api/scheduled-tasks").await.expect(200);
    items(&list).iter().map(|task| text(task, "name")).collect()
}

#[actix_web::test]
async fn changes_are_applied_in_dependency_order() {
    let api = Api::start();
    apply(&api, json!([after("c", &["b"]), after("b", &["a"]), manual("a")])).await.expect(200);
    let [a, b, c] = [named(&api, "a").await, named(&api, "b").await, named(&api, "c").await];
    assert_eq!(c["trigger"]["tasks"], json!([b["id"]]));
    // Until `b` is changed, the first would close a cycle through `c`.
    let turned = apply(&api, json!([after("a", &["c"]), manual("b")])).await.expect(200);
    assert_eq!(turned["changed"], json!([b["id"], a["id"]]));
    let awaited = api.post(APPLY, &json!({ "tasks": [manual("d")], "delete": [b["id"]] })).await;
    assert_eq!(awaited.problem(409, "task_awaited"), ["/delete/0"]);
    let all = json!({ "delete": [b["id"], c["id"], a["id"]] });
    assert_eq!(api.post(APPLY, &all).await.expect(200)["deleted"], json!([a["id"], c["id"], b["id"]]));
    assert_eq!(api.post(APPLY, &all).await.expect(200)["deleted"], json!([]));
    assert!(names(&api).await.is_empty());
}

#[actix_web::test]
async fn split_changes_are_checked_together_and_made_in_dependency_order() {
    let api = Api::start();
    let mut tasks = vec![after("last", &["t599"])];
    tasks.extend((0..600).map(|number| manual(&format!("t{number}"))));
    apply(&api, json!(tasks)).await.problem(422, "limit_reached");

    let invalid = json!({ "tasks": ([&tasks[..], &[after("orphan", &["none"])]].concat()), "split": true });
    assert_eq!(api.post(APPLY, &invalid).await.problem(422, "invalid"), ["/tasks/601/trigger/tasks/0"]);
    assert!(names(&api).await.is_empty());

    let split = json!({ "tasks": tasks, "split": true });
    assert_eq!(api.post(DRY, &split).await.expect(200)["created"].as_array().map(Vec::len), Some(601));
    assert!(names(&api).await.is_empty());
    let created = api.post(APPLY, &split).await.expect(200)["created"].take();
    assert_eq!(created.as_array().map(Vec::len), Some(601));
    assert_eq!(api.post(APPLY, &split).await.expect(200)["created"], json!([]));

    api.post(APPLY, &json!({ "delete": created, "split": true })).await.expect(200);
    assert!(names(&api).await.is_empty());
}

#[actix_web::test]
async fn a_split_request_changes_nothing_if_a_later_step_would_be_refused() {
    let api = Api::start();
    let mut tasks = Vec::from_iter((0..512).map(|number| manual(&format!("t{number}"))));
    tasks.push(with(interval("late", "1h"), json!({ "calendars": ["none"] })));
    for path in [DRY, APPLY] {
        let refused = api.post(path, &json!({ "tasks": tasks, "split": true })).await;
        assert_eq!(refused.problem(422, "invalid"), ["/tasks/512/calendars/0"]);
    }
    assert!(names(&api).await.is_empty());

    tasks[512] = manual("awaited");
    let created =
        api.post(APPLY, &json!({ "tasks": tasks, "split": true })).await.expect(200)["created"].take();
    apply(&api, json!([after("successor", &["awaited"])])).await.expect(200);
    api.post(APPLY, &json!({ "delete": created, "split": true })).await.expect(409);
    for name in ["t0", "t511", "awaited"] {
        named(&api, name).await;
    }
}

#[actix_web::test]
async fn each_of_several_tasks_gets_its_own_plan_or_problem() {
    let api = Api::start();
    apply(&api, json!([manual("same"), manual("other")])).await.expect(200);
    let other = with(manual("other"), json!({ "description": "new" }));
    let tasks = json!([manual("new"), after("orphan", &["none"]), manual("same"), other]);
    let plans =
        api.post("/api/scheduled-tasks/plan", &json!({ "tasks": tasks })).await.expect(200)["plans"].take();

    assert_eq!(
        [&plans[0]["change"], &plans[2]["change"], &plans[3]["change"]],
        ["create", "none", "replace"]
    );
    assert_eq!(plans[1]["problem"]["errors"][0]["pointer"], "/trigger/tasks/0");
    assert_eq!(plans[2]["id"], named(&api, "same").await["id"]);
    assert_eq!(plans[3]["fields"], json!([{ "field": "description", "before": "", "after": "new" }]));
    assert_eq!(names(&api).await, ["same", "other"]);
}

#[actix_web::test]
async fn a_relative_time_can_be_created_but_not_applied() {
    let api = Api::start();
    let task = with(manual("migrate"), json!({ "trigger": { "type": "once", "at": "in 5m" } }));
    assert_eq!(apply(&api, json!([task])).await.problem(422, "invalid"), ["/tasks/0/trigger/at"]);
    api.create(task).await;
}

#[actix_web::test]
async fn a_refusal_names_the_task_and_the_field_and_nothing_is_changed() {
    let api = Api::start();
    apply(&api, json!([manual("y1"), after("y2", &["y1"])])).await.expect(200);
    let by_calendar = with(interval("n2", "1h"), json!({ "calendars": ["none"] }));
    for (second, pointer, detail) in [
        (after("y1", &["n1", "y2"]), "/tasks/1/trigger/tasks/1", "`y1` after `y2` after `y1`"),
        (after("n2", &["n2"]), "/tasks/1/trigger/tasks/0", "`n2` after `n2`"),
        (after("n2", &["n3"]), "/tasks/1/trigger/tasks/0", "no task named `n3`"),
        (by_calendar, "/tasks/1/calendars/0", "none"),
        (manual("n1"), "/tasks/1/name", "earlier task"),
        (json!(7), "/tasks/1", "an object"),
    ] {
        for path in [DRY, APPLY] {
            let refused = api.post(path, &json!({ "tasks": [manual("n1"), second] })).await;
            assert_eq!(refused.problem(422, "invalid"), [pointer]);
            assert!(refused.text.contains(detail), "{}", refused.text);
        }
    }
    let both = json!({ "tasks": [manual("y2")], "delete": [named(&api, "y2").await["id"]] });
    assert_eq!(api.post(APPLY, &both).await.problem(422, "invalid"), ["/tasks/0/name"]);
    assert_eq!(api.post(APPLY, &json!({ "delete": ["y2"] })).await.problem(422, "invalid"), ["/delete/0"]);
    api.post(DRY, &json!({ "tasks": [manual("n1")] })).await.expect(200);
    assert_eq!(names(&api).await, ["y1", "y2"]);
}

#[actix_web::test]
async fn overdue_occurrences_are_settled_and_the_state_changes_with_the_definition() {
    let api = Api::start();
    let task = |name, every, state| with(interval(name, every), json!({ "state": state }));
    apply(&api, json!([task("a", "1m", "active"), task("b", "1m", "paused")])).await.expect(200);
    api.node.advance(61_000);
    let changes = json!({ "tasks": [task("a", "1h", "paused"), task("b", "1h", "active")] });
    for (path, executions) in [(DRY, 0), (APPLY, 1)] {
        assert_eq!(api.post(path, &changes).await.expect(200)["changed"].as_array().map(Vec::len), Some(2));
        assert_eq!(items(&api.get("/api/executions").await.expect(200)).len(), executions);
    }
    assert_eq!([&named(&api, "a").await["state"], &named(&api, "b").await["state"]], ["paused", "active"]);
}

#[actix_web::test]
async fn a_repeated_idempotency_key_returns_the_original_response() {
    let api = Api::in_format(FORMAT_WITH_SHARED_NAMES);
    api.create(manual("first")).await;
    let keyed = |path, body: Value| {
        api.send_as_admin(ApiRequest::of(Method::POST, path).header("Idempotency-Key", path).json(&body))
    };
    let changes = json!({ "tasks": [after("a", &["first"]), manual("b")] });
    let first = keyed(APPLY, changes.clone()).await.expect(200);
    let created = keyed("/api/scheduled-tasks", after("c", &["first"])).await.expect(201);
    assert_eq!(keyed(APPLY, changes.clone()).await.expect(200), first);
    api.create(manual("first")).await;
    assert_eq!(keyed(APPLY, changes).await.expect(200), first, "though the name is ambiguous now");
    assert_eq!(keyed("/api/scheduled-tasks", after("c", &["first"])).await.expect(201), created);
    keyed(APPLY, json!({ "tasks": [manual("d")] })).await.problem(422, "idempotency_key_reused");
}

#[actix_web::test]
async fn an_editor_changes_only_its_own_and_hidden_values_stay() {
    let api = Api::start();
    let call = |key: &str| {
        let action =
            json!({ "type": "http", "url": "https://runner.example/", "headers": { "X-Api-Key": key } });
        with(manual("call"), json!({ "action": action }))
    };
    let id = api.create(call("k")).await["id"].clone();
    assert_eq!(apply(&api, json!([call("***")])).await.expect(200)["changed"], json!([]));
    let editor = api.token("edd", "acme", &[Role::Editor]);
    for (changes, pointer) in [
        (json!({ "tasks": [manual("own"), call("k")] }), "/tasks/1"),
        (json!({ "tasks": [manual("own")], "delete": [id] }), "/delete/0"),
    ] {
        let refused = api.send(ApiRequest::of(Method::POST, APPLY).token(&editor).json(&changes)).await;
        assert_eq!(refused.problem(403, "forbidden"), [pointer]);
    }
    assert_eq!(names(&api).await, ["call"]);
}

#[actix_web::test]
async fn an_oversized_change_set_is_rejected_as_a_whole() {
    let api = Api::start();
    let many = |count: usize, bytes: usize| -> Value {
        let task = |number| with(manual(&format!("t{number}")), json!({ "description": "x".repeat(bytes) }));
        (0..count).map(task).collect()
    };
    for tasks in [many(513, 0), many(64, 4_000)] {
        assert!(apply(&api, tasks).await.problem(422, "limit_reached").is_empty());
    }
    apply(&api, many(512, 200)).await.expect(200);
    apply(&api, many(1_000, 200)).await.expect(200);
}

#[actix_web::test]
async fn predecessors_are_accepted_by_name_and_returned_by_id() {
    // The last format in which two tasks can get one name.
    let api = Api::in_format(25);
    let nightly = json!([api.create(manual("nightly")).await["id"]]);
    assert_eq!(api.create(after("a", &["nightly"])).await["trigger"]["tasks"], nightly);
    let path = format!("/api/scheduled-tasks/{}", text(&api.create(manual("b")).await, "id"));
    assert_eq!(put(&api, &path, &after("b", &["nightly"])).await.expect(200)["trigger"]["tasks"], nightly);
    let bulk = api.post("/api/scheduled-tasks/bulk", &json!([after("c", &["nightly"])])).await;
    assert_eq!(bulk.expect(200)["created"], 1);
    let namesake = text(&api.create(manual("nightly")).await, "id");
    let refused = api.post("/api/scheduled-tasks", &after("d", &["a", "nightly"])).await;
    assert_eq!(refused.problem(422, "invalid"), ["/trigger/tasks/1"]);
    assert!(refused.text.contains(&namesake), "{}", refused.text);
    let ambiguous = put(&api, "/api/scheduled-tasks/by-name/nightly", &manual("nightly")).await.expect(409);
    assert!(text(&ambiguous, "detail").contains(&namesake), "{ambiguous}");
}

#[actix_web::test]
async fn a_task_put_by_name_may_omit_the_name_from_the_body() {
    for api in [Api::start(), Api::start()] {
        api.create(manual("nightly")).await;
        let mut task = after("", &["nightly"]);
        task.as_object_mut().expect("an object").remove("name");
        let path = "/api/scheduled-tasks/by-name/a%2Fb";
        assert_eq!(api.post(&format!("{path}/plan"), &task).await.expect(200)["task"]["name"], "a/b");
        assert_eq!(put(&api, path, &task).await.expect(201)["name"], "a/b");
        assert_eq!(put(&api, path, &task).await.expect(200)["version"], 1);
        let blank = put(&api, "/api/scheduled-tasks/by-name/%20", &task).await;
        assert_eq!(blank.problem(422, "invalid"), ["/name"]);
    }
}

#[actix_web::test]
async fn many_names_find_the_existing_tasks_of_the_tenant_alone() {
    let api = Api::in_format(FORMAT_WITH_SHARED_NAMES);
    let other = api.token("bob", "other", &[escapement_security::Role::Admin]);
    api.send(ApiRequest::of(Method::POST, "/api/scheduled-tasks").json(&manual("t7")).token(&other))
        .await
        .expect(201);
    let mut tasks: Vec<Value> = (0..80).map(|number| manual(&format!("t{number}"))).collect();
    apply(&api, json!(tasks)).await.expect(200);
    tasks[7] = interval("t7", "1h");
    let again = apply(&api, json!(tasks)).await.expect(200);
    assert_eq!(again["changed"], json!([named(&api, "t7").await["id"]]));
    assert_eq!(names(&api).await.len(), 80);
    api.create(manual("t9")).await;
    assert_eq!(apply(&api, json!(tasks)).await.problem(422, "invalid"), ["/tasks/9/name"]);
}

#[actix_web::test]
async fn a_dry_run_refuses_what_the_format_cannot_store() {
    let api = Api::in_format(25);
    let tasks = json!({ "tasks": [manual("a"), with(manual("b"), json!({ "keep_artifacts": "7d" }))] });
    for path in [DRY, APPLY] {
        let pointers = api.post(path, &tasks).await.problem(422, "invalid");
        assert!(pointers.iter().any(|pointer| pointer == "/tasks/1/keep_artifacts"), "{pointers:?}");
    }

    let settings = json!({ "settings": [{ "kind": "pool", "name": "a", "labels": { "team": "maps" } }] });
    let plan = api.post("/api/scheduled-tasks/plan", &settings).await;
    assert_eq!(plan.problem(422, "invalid"), ["/settings/0/labels"]);
}

#[actix_web::test]
async fn the_order_of_keys_in_a_schema_changes_no_task() {
    let api = Api::start();
    let task = with(manual("a"), json!({ "parameters": { "rows": "SCHEMA" } })).to_string();
    for schema in [r#"{"type":"array","items":{}}"#, r#"{"items":{},"type":"array"}"#] {
        let request = ApiRequest::of(Method::PUT, "/api/scheduled-tasks/by-name/a");
        let body = task.replace(r#""SCHEMA""#, schema).into_bytes();
        let reply = api.send_as_admin(request.header("Content-Type", "application/json").bytes(body)).await;
        assert!(reply.status < 300, "{}", reply.text);
        assert_eq!(named(&api, "a").await["version"], 1);
    }
}
