//! History requests sent to a node that does not have the history yet.

use std::time::Duration;

use actix_web::HttpMessage as _;
use actix_web::http::Method;
use actix_web::test::{TestRequest, call_service, read_body};
use escapement_domain::messages::command::Programs;
use escapement_security::Keys;
use escapement_telemetry::Metrics;
use serde_json::{Value, json};

use super::{Api, ApiRequest, SECRET, items, manual, text};
use crate::{ServeOptions, ServerHandle, listen, serve};

/// A node with history on a real socket, and a node with the same state but no history.
struct Pair {
    whole: Api,
    server: ServerHandle,
    returned: Api,
}

impl Pair {
    async fn with_a_run() -> (Self, Value) {
        let whole = Api::start();
        whole.node.worker(Programs::Any);
        let task = whole.create(manual("one")).await;
        let run = whole
            .post(&format!("/api/scheduled-tasks/{}/run", text(&task, "id")), &json!({}))
            .await
            .expect(202);
        whole.node.succeed(text(&run, "id").parse().expect("a UUID"));
        let keys = Keys::from_bytes(SECRET).expect("a key");
        let listener = listen(([127, 0, 0, 1], 0).into()).expect("a free port");
        let server =
            serve(listener, whole.node.service.clone(), keys, Metrics::new(1), ServeOptions::default())
                .expect("it serves");
        let returned = Api::start();
        let (index, snapshot) = whole.node.replica.freeze();
        let mut bytes = Vec::new();
        snapshot.write_to(&mut bytes).expect("written");
        returned.node.replica.restore(index, &mut bytes.as_slice()).expect("restored");
        (Self { whole, server, returned }, run)
    }

    fn introduce(&self) {
        *self.returned.node.cluster.others.lock() =
            self.server.addresses().iter().map(ToString::to_string).collect();
    }
}

#[actix_web::test]
async fn a_node_without_history_relays_the_response_of_another_node() {
    let (pair, run) = Pair::with_a_run().await;
    pair.introduce();
    let path = format!("/api/executions/{}", text(&run, "id"));
    let here = pair.returned.get(&path).await.expect(200);
    assert_eq!(here, pair.whole.get(&path).await.expect(200));
    assert_eq!(here["status"], "succeeded");
    for path in ["/api/executions/?consistency=local", "/api/executions/status", "/api/audit/events?limit=2"]
    {
        assert_eq!(
            pair.returned.get(path).await.expect(200),
            pair.whole.get(path).await.expect(200),
            "{path}"
        );
    }
    let page = pair.returned.get("/api/executions/?limit=1").await.expect(200);
    assert_eq!(items(&page).len(), 1);
    pair.server.stop().await;
}

#[actix_web::test]
async fn a_forwarded_request_names_its_client_to_the_other_node() {
    let api = Api::start();
    api.shared.admission.trust_proxies(vec!["10.0.0.1".parse().expect("an address")]);
    let from = |peer: &str| TestRequest::default().peer_addr(peer.parse().expect("an address"));
    let received = from("10.0.0.1:1").insert_header(("X-Forwarded-For", "198.51.100.9, 192.0.2.1"));
    let received = received.app_data(api.shared.clone()).to_http_request();
    received.extensions_mut().insert(&crate::application::RESOURCES[0]);
    let sent = api.shared.forwarder.build_request("node.example:7070", &received).expect("a request");
    let sent = sent.build().expect("valid");
    let headers = sent.headers().iter().map(|(name, value)| (name.as_str(), value.as_bytes()));
    let arrived = headers.fold(from("10.0.0.2:1"), TestRequest::insert_header).to_http_request();
    assert_eq!(api.shared.admission.client_address(&arrived).to_string(), "192.0.2.1");
    tokio::task::yield_now().await;
}

#[actix_web::test]
async fn a_rejection_by_another_node_is_relayed() {
    let (pair, run) = Pair::with_a_run().await;
    pair.introduce();
    let unknown = pair.returned.get("/api/executions/01890000-0000-7000-8000-000000000000").await;
    unknown.problem(404, "not_found");
    let retry = format!("/api/executions/{}/retry", text(&run, "id"));
    pair.returned
        .send_as_admin(ApiRequest::of(Method::POST, &retry))
        .await
        .problem(503, "history_incomplete");
    let refused = pair
        .returned
        .send_as_admin(ApiRequest::of(Method::POST, &retry).header("Idempotency-Key", "k"))
        .await;
    refused.problem(409, "wrong_status");
    let stranger = pair.returned.token("bob", "globex", &[escapement_security::Role::Admin]);
    let path = format!("/api/executions/{}", text(&run, "id"));
    pair.returned.send(ApiRequest::of(Method::GET, &path).token(&stranger)).await.problem(404, "not_found");
    pair.server.stop().await;
}

#[actix_web::test]
async fn without_another_node_the_problem_gives_advice_and_state_is_still_served() {
    let (pair, run) = Pair::with_a_run().await;
    let path = format!("/api/executions/{}", text(&run, "id"));
    let missing = pair.returned.get(&path).await;
    missing.problem(503, "history_incomplete");
    pair.introduce();
    let sent_on = ApiRequest::of(Method::GET, &path).header("Escapement-Sent-On", "1");
    pair.returned.send_as_admin(sent_on).await.problem(503, "history_incomplete");
    assert_eq!(items(&pair.returned.get("/api/scheduled-tasks/").await.expect(200)).len(), 1);
    pair.server.stop().await;
}

#[actix_web::test]
async fn a_request_is_forwarded_to_its_route_however_its_target_was_spelt() {
    let (pair, run) = Pair::with_a_run().await;
    pair.introduce();
    let id = text(&run, "id");
    // HTTP/2 requests have an absolute target.
    for target in [format!("http://node.example/api/executions/{id}"), format!("/api/v1/%65xecutions/{id}/")]
    {
        assert_eq!(pair.returned.get(&target).await.expect(200)["id"], json!(id), "{target}");
    }
    pair.server.stop().await;
}

#[actix_web::test]
async fn a_forwarded_stream_closes_although_the_other_node_keeps_it_open() {
    let (pair, _) = Pair::with_a_run().await;
    pair.introduce();
    let token = pair.returned.token("vera", "acme", &[escapement_security::Role::Viewer]);
    let request = TestRequest::with_uri("/api/events/stream?after=0");
    let request = request.insert_header(("Authorization", format!("Bearer {token}"))).to_request();
    let response = call_service(&pair.returned.app().await, request).await;
    assert_eq!(response.status(), 200);
    pair.returned.node.advance(3_600_000);
    let events =
        tokio::time::timeout(Duration::from_secs(5), read_body(response)).await.expect("closed in time");
    assert!(events.starts_with(b"id: "), "{events:?}");
    // A graceful stop would wait for the other node's stream, which only notices the close at its next write.
    pair.whole.node.advance(3_600_000);
    pair.server.stop().await;
}
