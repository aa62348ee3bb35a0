//! The API as jobs that run elsewhere see it.

use actix_web::http::Method;
use serde_json::{Value, json};

use super::{Api, ApiRequest, Reply, items, manual, text, with};

/// Calls a job's ping URL without a token.
async fn ping(api: &Api, address: &str, signal: &str, said: &'static str) -> Reply {
    let path = address.split_once("/ping/").expect("a ping").1;
    api.send(ApiRequest::of(Method::POST, &format!("/ping/{path}{signal}")).bytes(said.into())).await
}

async fn last(api: &Api, task: &Value) -> Value {
    let path = format!("/api/executions?task_id={}", text(task, "id"));
    items(&api.get(&path).await.expect(200))[0].clone()
}

#[actix_web::test]
async fn a_job_that_runs_elsewhere_reports_its_outcome() {
    let api = Api::start();
    let action = json!({ "type": "queue", "queue": "pings" });
    let task = api.create(with(manual("backup"), json!({ "action": action }))).await;
    let path = format!("/api/scheduled-tasks/{}", text(&task, "id"));
    let address = text(&api.get(&format!("{path}/ping")).await.expect(200), "url");
    api.send_as_admin(ApiRequest::of(Method::POST, &format!("{path}/run"))).await.expect(202);
    assert_eq!(ping(&api, &address, "/start", "").await.status, 200);
    assert_eq!(last(&api, &task).await["status"], "running");
    assert_eq!(ping(&api, &address, "/3", "copying\nno space left\n").await.status, 200);
    let failed = last(&api, &task).await;
    assert_eq!(
        (text(&failed, "status"), text(&failed, "error")),
        ("failed".into(), "exit code 3: no space left".into())
    );
    api.node.advance(1_000);
    // No execution was waiting for the ping, so it creates its own.
    assert_eq!(ping(&api, &address, "", "7 files").await.status, 200);
    let done = last(&api, &task).await;
    assert_eq!((text(&done, "status"), text(&done, "result")), ("succeeded".into(), "7 files".into()));
}

#[actix_web::test]
async fn only_the_issued_ping_url_is_accepted() {
    let api = Api::start();
    let action = json!({ "type": "queue", "queue": "pings" });
    let task = api.create(with(manual("backup"), json!({ "action": action }))).await;
    let path = format!("/api/scheduled-tasks/{}/ping", text(&task, "id"));
    let address = text(&api.get(&path).await.expect(200), "url");
    let (known, last) = address.split_at(address.len() - 1);
    let other = if last == "0" { "1" } else { "0" };
    for wrong in [format!("{known}{other}"), known.to_owned(), format!("{address}0"), "/ping/%C3%A9".into()] {
        ping(&api, &wrong, "", "").await.problem(404, "not_found");
    }
    ping(&api, &address, "/nonsense", "").await.problem(404, "not_found");
    let own = api.create(manual("own")).await;
    let path = format!("/api/scheduled-tasks/{}/ping", text(&own, "id"));
    api.get(&path).await.problem(409, "unprepared");
}
