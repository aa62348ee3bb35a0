//! Files for parameters, through the API and the dashboard: their limit, and their tenant's quota.

use std::pin::pin;
use std::time::Duration;

use actix_web::dev::Payload;
use actix_web::error::PayloadError;
use actix_web::http::Method;
use actix_web::test::{TestRequest, call_service};
use actix_web::web::Bytes;
use escapement_domain::messages::command::Programs;
use escapement_domain::messages::record::Hash;
use escapement_security::Role;
use futures::channel::mpsc;
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{Api, ApiRequest, Reply, items, manual, text, with};

const MIB: usize = 1 << 20;

/// A node on which `acme` has a quota, and the id of a task that takes a file.
async fn start(quota: &str) -> (Api, String) {
    let api = Api::start_with(None);
    api.node.worker(Programs::Any);
    api.node.accept_uploads();
    let fields = json!({ "overlap": "allow", "parameters": { "orders": { "type": "file" } } });
    let task = text(&api.create(with(manual("load"), fields)).await, "id");
    put_quota(&api, quota).await.expect(200);
    (api, task)
}

async fn put_quota(api: &Api, size: &str) -> Reply {
    let request = ApiRequest::of(Method::PUT, "/api/quotas/acme");
    api.send_as_admin(request.json(&json!({ "stored_bytes": size }))).await
}

async fn used_mebibytes(api: &Api) -> u64 {
    let quotas = api.get("/api/quotas").await.expect(200);
    items(&quotas)[0]["used"]["stored_bytes"].as_u64().expect("a size") >> 20
}

async fn upload(api: &Api, task: &str, bytes: usize) -> Reply {
    let path = format!("/api/scheduled-tasks/{task}/files");
    let request = ApiRequest::of(Method::POST, &path).header("Content-Length", &bytes.to_string());
    api.send_as_admin(request.bytes(vec![7; bytes])).await
}

/// Sends an upload whose body is a stream, and returns the status and the body of the response.
async fn upload_stream(api: &Api, task: &str, length: Option<usize>, body: Payload) -> (u16, Value) {
    let token = api.token("ada", "acme", &[Role::Admin]);
    let mut request = TestRequest::post()
        .uri(&format!("/api/scheduled-tasks/{task}/files"))
        .insert_header(("Authorization", format!("Bearer {token}")));
    if let Some(length) = length {
        request = request.insert_header(("Content-Length", length));
    }
    let response = call_service(&api.app().await, request.to_request().replace_payload(body).0).await;
    (response.status().as_u16(), actix_web::test::read_body_json(response).await)
}

fn mebibytes(count: usize) -> Payload {
    Payload::from(stream::repeat(Bytes::from(vec![7; MIB])).take(count).map(Ok).boxed_local())
}

/// Submits the form of a task as a browser does. `button` is the last input.
async fn submit(api: &Api, task: &str, key: &str, content: &str, button: &str) -> Reply {
    let part = |name: &str, more: &str, value: &str| {
        format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"{more}\r\n\r\n{value}\r\n")
    };
    let file = part("parameter.orders", "; filename=\"orders.csv\"", content);
    let body = format!("{}{file}{}--b--\r\n", part("form_key", "", key), part(button, "", "true"));
    send_form(api, task, body).await
}

async fn send_form(api: &Api, task: &str, body: String) -> Reply {
    let path = format!("/tasks/{task}/run");
    let request = ApiRequest::of(Method::POST, &path)
        .header("Cookie", &format!("escapement={}", api.token("ada", "acme", &[Role::Admin])))
        .header("Host", "node.example")
        .header("Origin", "http://node.example")
        .header("Content-Type", "multipart/form-data; boundary=b");
    api.send(request.bytes(body.into_bytes())).await
}

#[actix_web::test]
async fn the_quota_takes_a_unit_and_counts_uploads() {
    let (api, task) = start("3MiB").await;
    upload(&api, &task, 2 * MIB).await.expect(201);
    assert_eq!(used_mebibytes(&api).await, 2);
    let refused = upload(&api, &task, 2 * MIB).await;
    assert!(
        refused.status == 422 && refused.text.contains("3145728 bytes (stored_bytes)"),
        "{}",
        refused.text
    );
    assert_eq!(refused.expect(422)["code"], "quota_reached");

    assert_eq!(put_quota(&api, "10GB").await.expect(200)["stored_bytes"], 10_000_000_000_u64);
    assert_eq!(put_quota(&api, "10 parsecs").await.problem(422, "invalid"), ["/stored_bytes"]);
}

#[actix_web::test]
async fn an_upload_holds_its_reservation_until_it_breaks_off_or_is_too_slow() {
    tokio::time::pause();
    for (is_aborted, status) in [(true, 400), (false, 408)] {
        let (api, task) = start("3MiB").await;
        let (sender, chunks) = mpsc::unbounded();
        let mut slow = pin!(upload_stream(&api, &task, Some(2 * MIB), Payload::from(chunks.boxed_local())));
        for _ in 0..2 {
            sender.unbounded_send(Ok(Bytes::from_static(b"x"))).expect("the request is open");
            assert!(timeout(Duration::from_secs(25), slow.as_mut()).await.is_err());
        }
        upload(&api, &task, 2 * MIB).await.problem(422, "quota_reached");

        let last =
            if is_aborted { Err(PayloadError::Incomplete(None)) } else { Ok(Bytes::from_static(b"x")) };
        sender.unbounded_send(last).expect("the request is open");
        assert_eq!(timeout(Duration::from_secs(25), slow).await.expect("in time").0, status);
        upload(&api, &task, 2 * MIB).await.expect(201);
    }
}

#[actix_web::test]
async fn a_body_without_a_length_may_use_what_is_left_of_the_quota() {
    let (api, task) = start("3MiB").await;
    assert_eq!(upload_stream(&api, &task, None, mebibytes(4)).await.0, 422);
    let (status, file) = upload_stream(&api, &task, None, mebibytes(2)).await;
    assert_eq!((status, &file["bytes"]), (201, &json!(2 * MIB)), "{file}");
    assert_eq!(file["sha256"], Hash::of(&vec![7; 2 * MIB]).to_string());
    upload(&api, &task, MIB / 2).await.expect(201);
}

#[actix_web::test]
async fn the_error_for_a_large_file_names_the_limit_of_files() {
    let (api, task) = start("1MiB").await;
    for length in [Some(65 * MIB), None] {
        let (status, problem) = upload_stream(&api, &task, length, mebibytes(65)).await;
        assert!(status == 413 && text(&problem, "detail").contains("at most 64 MiB"), "{problem}");
    }
}

#[actix_web::test]
async fn a_form_stores_its_file_once_and_only_for_a_start() {
    let (api, task) = start("3MiB").await;
    let content = "x".repeat(2 * MIB);
    assert_eq!(submit(&api, &task, "a", &content, "parameter..preview").await.status, 200);
    assert_eq!(used_mebibytes(&api).await, 0);

    // The repetition finds no room, and gets the first response.
    let first = submit(&api, &task, "a", &content, "start").await;
    let second = submit(&api, &task, "a", &content, "start").await;
    assert_eq!([first.status, second.status], [303, 303], "{}", first.text);
    assert_eq!(first.header("location"), second.header("location"));
    assert_eq!(used_mebibytes(&api).await, 2);

    let refused = submit(&api, &task, "b", &content, "start").await;
    assert!(refused.status == 422 && refused.text.contains("stored_bytes"), "{}", refused.text);
}

#[actix_web::test]
async fn a_form_holds_little_besides_its_files_in_memory() {
    let (api, task) = start("3MiB").await;
    let long = "x".repeat(2 * MIB);
    let text = format!("--b\r\nContent-Disposition: form-data; name=\"a\"\r\n\r\n{long}\r\n--b--\r\n");
    for (body, reason) in [(long, "a boundary is missing"), (text, "more than 1 MiB besides its files")] {
        let refused = send_form(&api, &task, body).await;
        assert!(refused.status == 422 && refused.text.contains(reason), "{}", refused.text);
    }
}

#[actix_web::test]
async fn only_its_own_user_can_start_a_run_with_an_upload() {
    let (api, task) = start("100MiB").await;
    let path = format!("/api/scheduled-tasks/{task}/run");
    let own = json!({ "parameters": { "orders": upload(&api, &task, 5).await.expect(201) } });
    let shown = api.post(&path, &own).await.expect(202);

    let copied = json!({ "parameters": shown["parameters"] });
    let runner = api.key("rita", json!({ "roles": ["operator"] })).await;
    let refused = api.send(ApiRequest::of(Method::POST, &path).token(&runner).json(&copied)).await;
    assert_eq!(refused.problem(422, "invalid"), ["/parameters/orders"]);
    api.post(&path, &copied).await.expect(202);
}
