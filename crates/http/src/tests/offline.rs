//! Saving tasks with `offline`, and what their responses say about loans.

use actix_web::http::Method;
use serde_json::{Value, json};

use super::{Api, ApiRequest, Reply, interval, text, with};

const TASKS: &str = "/api/scheduled-tasks/";

fn offline(name: &str) -> Value {
    let action = json!({ "type": "process", "program": "/bin/true" });
    let fields = json!({ "action": action, "hosts": { "names": ["db-1"] }, "offline": "1d", "labels": { "team": "qa" } });
    with(interval(name, "1h"), fields)
}

async fn put(api: &Api, path: &str, body: &Value) -> Reply {
    api.send_as_admin(ApiRequest::of(Method::PUT, path).json(body)).await
}

#[actix_web::test]
async fn a_task_says_why_nothing_is_lent_and_can_be_sent_back() {
    let api = Api::start();
    let task = api.create(offline("backup")).await;
    assert!(text(&task, "no_loan_reason").contains("has not joined") && task.get("loan").is_none(), "{task}");
    let path = format!("{TASKS}{}", text(&task, "id"));
    assert_eq!(put(&api, &path, &task).await.expect(200)["offline"], "1d");
    let plain = put(&api, &path, &with(task, json!({ "offline": null }))).await.expect(200);
    assert!(plain["offline"].is_null() && plain.get("no_loan_reason").is_none(), "{plain}");
}

#[actix_web::test]
async fn offline_is_refused_with_secrets_and_id_tokens() {
    let api = Api::start();
    for reference in ["{{secrets.password}}", "{{id_token:vault}}"] {
        let mut task = offline("backup");
        task["action"]["env"] = json!({ "KEY": reference });
        let reply = api.post(TASKS, &task).await;
        assert_eq!(reply.problem(422, "invalid"), ["/action/env/KEY"]);
        assert!(reply.text.contains("`offline`"), "{}", reply.text);
    }
}

#[actix_web::test]
async fn a_limit_refuses_offline_unless_the_task_is_unchanged() {
    for limit in ["/api/limits/label/team=qa", "/api/limits/tenant/acme"] {
        let api = Api::start();
        let path = format!("{TASKS}{}", text(&api.create(offline("backup")).await, "id"));
        put(&api, limit, &json!({ "max_concurrent": 2 })).await.expect(201);
        assert_eq!(api.post(TASKS, &offline("other")).await.problem(422, "invalid"), ["/offline"]);
        assert_eq!(put(&api, &path, &offline("renamed")).await.problem(422, "invalid"), ["/offline"]);
        put(&api, &path, &offline("backup")).await.expect(200);
    }
}
