//! Requests that are open when their credential ends, and the limits on session cookies.

use std::num::NonZeroU32;
use std::pin::{Pin, pin};
use std::time::Duration;

use actix_web::body::to_bytes;
use actix_web::dev::{Payload, ServiceResponse};
use actix_web::error::PayloadError;
use actix_web::http::Method;
use actix_web::test::{TestRequest, call_service};
use actix_web::web::Bytes;
use escapement_security::Role;
use escapement_service::ServiceError;
use escapement_service::admin::access::api_keys::ApiKeyInput;
use escapement_service::testing::caller;
use futures::channel::mpsc;
use futures::{Stream, StreamExt as _};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::{Api, ApiRequest, App, items, manual, text, with};

/// How soon an open request must end.
const CLOSES_WITHIN: Duration = Duration::from_secs(5);

fn queued(team: &str) -> Value {
    with(
        manual("suite"),
        json!({ "action": { "type": "queue", "queue": "suites" }, "labels": { "team": team } }),
    )
}

async fn run(api: &Api, task: &str) -> String {
    text(&api.post(&format!("/api/scheduled-tasks/{task}/run"), &json!({})).await.expect(202), "id")
}

fn request(method: Method, path: &str, token: &str) -> TestRequest {
    let request = TestRequest::with_uri(path).method(method);
    match path.starts_with("/api/") {
        true => request.insert_header(("Authorization", format!("Bearer {token}"))),
        false => request.insert_header(("Cookie", format!("escapement={token}"))),
    }
}

async fn open(app: &impl App, path: &str, token: &str) -> ServiceResponse {
    let response = call_service(app, request(Method::GET, path, token).to_request()).await;
    assert_eq!(response.status(), 200, "{path}");
    response
}

/// Asserts that a request stays open across several credential checks.
async fn stays_open(pending: Pin<&mut impl Future>) {
    assert!(timeout(2 * CLOSES_WITHIN, pending).await.is_err(), "it ended while its credential was valid");
}

#[actix_web::test]
async fn every_stream_closes_however_its_credential_ends() {
    tokio::time::pause();
    for ending in ["key revoked", "key expired", "user disabled", "token revoked", "token expired"] {
        let api = Api::start_with(None);
        let execution = run(&api, &text(&api.create(queued("qa")).await, "id")).await;
        let token = match ending.starts_with("key") {
            true => api.key("ci", json!({ "expires_in": "1h" })).await,
            false => api.token("vera", "acme", &[Role::Viewer]),
        };
        let app = api.app().await;
        let mut streams = Vec::new();
        for path in ["/api/events/stream", &format!("/api/executions/{execution}/logs?follow"), "/live"] {
            let mut stream = Box::pin(to_bytes(open(&app, path, &token).await.into_body()));
            stays_open(stream.as_mut()).await;
            streams.push((path.to_owned(), stream));
        }
        match ending {
            "key revoked" => api.revoke_key("ci").await,
            "user disabled" => {
                drop(api.post("/api/disabled-users", &json!({ "subject": "vera" })).await.expect(204))
            }
            "token revoked" => api.revoke_token(&token).await,
            _ => api.node.advance(3_600_000),
        }
        for (path, stream) in streams {
            assert!(matches!(timeout(CLOSES_WITHIN, stream).await, Ok(Ok(_))), "{path}: {ending}");
        }
    }
}

#[actix_web::test]
async fn a_download_that_is_interrupted_does_not_look_complete() {
    tokio::time::pause();
    let api = Api::start_with(None);
    let key = api.key("ci", json!({})).await;
    let app = api.app().await;
    let mut body = open(&app, "/tasks/csv", &key).await.into_body();
    let mut chunks = futures::stream::poll_fn(|context| {
        actix_web::body::MessageBody::poll_next(Pin::new(&mut body), context)
    });
    assert!(matches!(chunks.next().await, Some(Ok(_))));
    api.revoke_key("ci").await;
    sleep(CLOSES_WITHIN).await;
    assert!(matches!(chunks.next().await, Some(Err(_))));
}

#[actix_web::test]
async fn a_waiting_lease_ends_with_its_key_and_the_work_goes_to_the_next_worker() {
    tokio::time::pause();
    let api = Api::start_with(None);
    let task = text(&api.create(queued("qa")).await, "id");
    let app = api.app().await;
    let lease = |key: &str| {
        let request = request(Method::POST, "/api/workers/suites/lease", key);
        Box::pin(call_service(
            &app,
            request.set_json(json!({ "worker": &key[..12], "wait": "60s" })).to_request(),
        ))
    };
    let mut waiting = Vec::new();
    for name in ["idle", "first", "second"] {
        let mut lease = lease(&api.key(name, json!({})).await);
        stays_open(lease.as_mut()).await;
        waiting.push(lease);
    }
    let mut status_of_next =
        async || timeout(CLOSES_WITHIN, waiting.remove(0)).await.expect("in time").status();
    api.revoke_key("idle").await;
    assert_eq!(status_of_next().await, 401);
    api.revoke_key("first").await;
    let path = format!("/api/executions/{}", run(&api, &task).await);
    assert_eq!(status_of_next().await, 401);
    assert_eq!(api.get(&path).await.expect(200)["status"], "queued");
    assert_eq!(status_of_next().await, 200);
    assert_eq!(api.get(&path).await.expect(200)["status"], "running");
}

#[actix_web::test]
async fn a_start_that_waits_does_not_report_what_happens_after_a_revocation() {
    tokio::time::pause();
    for (revoked, ends) in [("/api/grants/ci", true), ("/api/grants/ci", false), ("/api/api-keys/ci", false)]
    {
        let api = Api::start_with(None);
        let task = text(&api.create(queued("qa")).await, "id");
        let key = api.key("ci", json!({ "roles": [] })).await;
        let grant = json!({ "subject": "key:ci", "role": "runner", "labels": { "team": "qa" } });
        api.send_as_admin(ApiRequest::of(Method::PUT, "/api/grants/ci").json(&grant)).await.expect(201);
        let path = format!("/api/scheduled-tasks/{task}/run?wait=60s");
        let mut waiting = pin!(api.send(ApiRequest::of(Method::POST, &path).token(&key)));
        stays_open(waiting.as_mut()).await;

        api.send_as_admin(ApiRequest::of(Method::DELETE, revoked)).await.expect(204);
        if ends {
            let id = text(&items(&api.get("/api/executions").await.expect(200))[0], "id");
            api.post(&format!("/api/executions/{id}/cancel"), &Value::Null).await.expect(202);
        }
        let reply = timeout(CLOSES_WITHIN, waiting).await.expect("in time");
        assert_eq!(reply.expect(202)["status"], "queued", "{revoked}");
    }
}

#[actix_web::test]
async fn a_body_that_is_held_back_until_after_the_revocation_is_not_executed() {
    tokio::time::pause();
    let api = Api::start_with(None);
    let key = api.key("ci", json!({})).await;
    let app = api.app().await;
    let (sender, chunks) = mpsc::unbounded();
    let chunks: Pin<Box<dyn Stream<Item = Result<Bytes, PayloadError>>>> = Box::pin(chunks);
    let create = request(Method::POST, "/api/scheduled-tasks", &key).to_request();
    let mut response = pin!(call_service(&app, create.replace_payload(Payload::from(chunks)).0));
    sender.unbounded_send(Ok(manual("late").to_string().into())).expect("the request is open");
    stays_open(response.as_mut()).await;
    api.revoke_key("ci").await;
    assert_eq!(timeout(CLOSES_WITHIN, response).await.expect("in time").status(), 401);
    assert!(items(&api.get("/api/scheduled-tasks").await.expect(200)).is_empty());
}

#[actix_web::test]
async fn a_write_that_was_proposed_reports_its_outcome() {
    tokio::time::pause();
    let api = Api::start_with(None);
    let key = api.key("ci", json!({})).await;
    let shared = api.shared.clone();
    let credential = escapement_api::middleware::revocation::Credential::new(&api.shared, &key);
    let slow_write = async |request: actix_web::dev::ServiceRequest| {
        api.revoke_key("ci").await;
        sleep(2 * CLOSES_WITHIN).await;
        Ok(request.into_response(actix_web::HttpResponse::Created().finish()))
    };
    let request = TestRequest::post().to_srv_request();
    let response = credential.supervise(request, slow_write, actix_web::error::ErrorUnauthorized).await;
    assert!(shared.admission.check_again(&key).is_err());
    assert_eq!(response.expect("a response").status(), 201);
}

#[actix_web::test]
async fn a_followed_log_closes_when_its_task_loses_the_label_of_the_key() {
    tokio::time::pause();
    let api = Api::start_with(None);
    let task = text(&api.create(queued("qa")).await, "id");
    let path = format!("/api/executions/{}/logs?follow", run(&api, &task).await);
    let key = api.key("qa", json!({ "labels": { "team": "qa" } })).await;
    let app = api.app().await;
    let mut stream = pin!(to_bytes(open(&app, &path, &key).await.into_body()));
    stays_open(stream.as_mut()).await;
    api.send_as_admin(
        ApiRequest::of(Method::PUT, &format!("/api/scheduled-tasks/{task}")).json(&queued("ops")),
    )
    .await
    .expect(200);
    assert!(timeout(CLOSES_WITHIN, stream).await.is_ok());
}

#[actix_web::test]
async fn the_service_itself_creates_no_key_for_a_limited_key() {
    let api = Api::start_with(None);
    let mut caller = caller("key:ci", "acme", &[Role::Admin]);
    let limits = escapement_domain::tenants::security::KeyLimits {
        calls: vec!["create_api_key".into()],
        ..Default::default()
    };
    let wanted = ApiKeyInput {
        name: "new".into(),
        roles: vec![Role::Admin],
        expires_in: None,
        limits: limits.clone(),
    };
    caller.principal.limits = Some(limits.into());
    let refused = api.node.service.access_service().create_api_key(&caller, &wanted).await;
    assert!(matches!(refused, Err(ServiceError::Invalid { .. })));
    caller.principal.limits = None;
    assert!(api.node.service.access_service().create_api_key(&caller, &wanted).await.is_ok());
}

#[actix_web::test]
async fn invalid_cookies_count_as_invalid_tokens_and_the_sign_in_form_stays_open() {
    let api = Api::start_with(None);
    let app = api.app().await;
    let status = async |path: &str, token: &str| {
        call_service(&app, request(Method::GET, path, token).to_request()).await.status().as_u16()
    };
    assert_eq!((status("/", "expired").await, status("/assets/style.css", "expired").await), (200, 200));
    for _ in 1..60 {
        assert_eq!(status("/tasks", "guess").await, 303);
    }
    assert_eq!((status("/tasks", "guess").await, status("/api/executions", "guess").await), (429, 429));
    let form = api.send(ApiRequest::of(Method::GET, "/").header("Cookie", "escapement=expired")).await;
    assert!(form.status == 429 && form.header("retry-after").is_some(), "{}", form.text);
    assert!(form.text.contains("action=\"/sign-in\""), "{}", form.text);
    let guess = request(Method::POST, "/sign-in", "expired").set_form([("token", "guess")]);
    assert_eq!(call_service(&app, guess.to_request()).await.status(), 429);
    let valid = api.token("vera", "acme", &[Role::Viewer]);
    let sign_in = request(Method::POST, "/sign-in", "expired").set_form([("token", &valid)]);
    assert_eq!(call_service(&app, sign_in.to_request()).await.status(), 303);
    assert_eq!(status("/tasks", &valid).await, 200);
}

#[actix_web::test]
async fn pages_share_the_request_rate_of_their_token_and_assets_are_free() {
    let api = Api::start_with(NonZeroU32::new(3));
    let token = api.token("vera", "acme", &[Role::Viewer]);
    let app = api.app().await;
    let status = async |path: &str| {
        call_service(&app, request(Method::GET, path, &token).to_request()).await.status().as_u16()
    };
    // The requests of a browser that loads one page.
    for path in ["/tasks", "/assets/style.css", "/assets/dashboard.js", "/live"] {
        assert_eq!(status(path).await, 200, "{path}");
    }
    assert_eq!((status("/favicon.ico").await, status("/tasks").await), (404, 200));
    assert_eq!((status("/tasks").await, status("/").await, status("/api/executions").await), (429, 429, 429));
    api.node.advance(1_000);
    assert_eq!(status("/tasks").await, 200);
}
