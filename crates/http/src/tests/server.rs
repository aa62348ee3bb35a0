//! The server on a real socket.

use std::net::SocketAddr;
use std::pin::Pin;
use std::time::Duration;

use actix_service::boxed::rc_service;
use actix_service::fn_service;
use actix_web::FromRequest as _;
use actix_web::dev::Payload;
use actix_web::error::PayloadError;
use actix_web::http::StatusCode;
use actix_web::test::TestRequest;
use actix_web::web::Bytes;
use escapement_api::request::Content;
use escapement_security::{Keys, Role};
use escapement_service::testing::TestNode;
use escapement_telemetry::Metrics;
use futures::stream::{self, Stream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::{Api, SECRET, manual, text};
use crate::connection::Connection;
use crate::{ServeError, ServeOptions, http2, listen, serve};

fn start(node: &TestNode, address: SocketAddr) -> Result<crate::ServerHandle, ServeError> {
    let keys = Keys::from_bytes(SECRET).expect("a key");
    serve(listen(address)?, node.service.clone(), keys, Metrics::new(1), ServeOptions::default())
}

#[actix_web::test]
async fn a_server_responds_until_stopped_and_owns_its_address() {
    let node = TestNode::newest();
    let server = start(&node, ([127, 0, 0, 1], 0).into()).expect("a free port");
    let address = server.addresses()[0];
    let refused = start(&node, address).expect_err("taken");
    assert!(matches!(refused, ServeError::Listener(error) if error.kind() == std::io::ErrorKind::AddrInUse));
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    let request = "GET /healthz HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    stream.write_all(request.as_bytes()).await.expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).await.expect("answered");
    assert!(
        response.starts_with("HTTP/1.1 200 OK\r\n") && response.ends_with("{\"status\":\"ok\"}"),
        "{response}"
    );
    server.stop().await;
    assert!(TcpStream::connect(address).await.is_err(), "nobody listens any more");
}

async fn response_to(address: SocketAddr, request: &str) -> String {
    let mut stream = TcpStream::connect(address).await.expect("it listens");
    stream.write_all(request.as_bytes()).await.expect("sent");
    let mut response = Vec::new();
    // A connection is reset when more was sent than the server wanted to read.
    while matches!(stream.read_buf(&mut response).await, Ok(1..)) {}
    String::from_utf8(response).expect("text").to_ascii_lowercase()
}

#[actix_web::test]
async fn head_is_served_as_get_without_the_body() {
    let node = TestNode::newest();
    let server = start(&node, ([127, 0, 0, 1], 0).into()).expect("a free port");
    for (path, status, length) in
        [("/healthz", "200 ok", "\r\ncontent-length: 15\r\n"), ("/api/executions", "401", "")]
    {
        let request = format!("HEAD {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        let response = response_to(server.addresses()[0], &request).await;
        assert!(
            response.starts_with(&format!("http/1.1 {status}")) && response.contains(length),
            "{response}"
        );
        assert!(response.ends_with("\r\n\r\n"), "{response}");
    }
    server.stop().await;
}

#[actix_web::test]
async fn http2_reaches_the_same_application() {
    let api = Api::start();
    let server = start(&api.node, ([127, 0, 0, 1], 0).into()).expect("a free port");
    let url = |path| format!("http://{}{path}", server.addresses()[0]);
    let token = api.token("ada", "acme", &[Role::Admin]);
    let client = reqwest::Client::builder().http2_prior_knowledge().no_proxy().build().expect("a client");

    // Larger than the initial flow control window, and so sent in several frames.
    let body = format!("{}{}", manual("nightly"), " ".repeat(200_000));
    let create = client.post(url("/api/scheduled-tasks")).bearer_auth(&token).body(body);
    let created = create.header("Content-Type", "application/json").send().await.expect("a response");
    assert_eq!((created.version(), created.status().as_u16()), (reqwest::Version::HTTP_2, 201));
    let task = format!("/api/scheduled-tasks/{}", text(&created.json().await.expect("JSON"), "id"));

    let head = client.head(url("/healthz")).send().await.expect("a response");
    assert_eq!(head.headers()["content-length"], "15");
    assert_eq!(head.text().await.expect("no body"), "");
    let refused = client.get(url(&task)).send().await.expect("a response");
    assert_eq!(refused.headers()["content-type"], "application/problem+json");
    let deleted = client.delete(url(&task)).bearer_auth(&token).send().await.expect("a response");
    assert_eq!((deleted.status().as_u16(), deleted.headers().get("content-length")), (204, None));

    let stopped = tokio::time::timeout(Duration::from_secs(8), server.stop()).await;
    assert!(stopped.is_ok(), "an idle connection does not use up the grace period");
}

#[actix_web::test]
async fn an_http2_request_runs_to_its_end_after_its_client_gives_up() {
    let api = Api::start();
    let server = start(&api.node, ([127, 0, 0, 1], 0).into()).expect("a free port");
    let url = |path| format!("http://{}{path}", server.addresses()[0]);
    let token = api.token("ada", "acme", &[Role::Admin, Role::ClusterAdmin]);
    let client = reqwest::Client::builder().http2_prior_knowledge().no_proxy().build().expect("a client");
    let is_counted = async || {
        let metrics = client.get(url("/metrics")).bearer_auth(&token).send().await.expect("a response");
        metrics.text().await.expect("text").contains("/lease")
    };
    assert!(!is_counted().await);

    let poll = client.post(url("/api/workers/mail/lease")).bearer_auth(&token);
    let poll = poll.json(&serde_json::json!({ "worker": "one", "wait": "2s" }));
    assert!(poll.timeout(Duration::from_secs(1)).send().await.expect_err("no work").is_timeout());
    let counted = async {
        while !is_counted().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), counted).await.expect("the request ends and is counted");
    server.stop().await;
}

#[actix_web::test]
async fn an_http2_stream_with_an_unread_body_is_not_reset_with_its_response() {
    const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    /// The headers of `POST http://x/api/events`, on a stream that stays open for a body.
    const REQUEST: &[u8] = b"\0\0\x12\x01\x04\0\0\0\x01\x83\x86\x04\x0b/api/events\x01\x01x";
    const DATA: u8 = 0;
    const RESET: u8 = 3;
    let node = TestNode::newest();
    let server = start(&node, ([127, 0, 0, 1], 0).into()).expect("a free port");
    let mut client = TcpStream::connect(server.addresses()[0]).await.expect("it listens");
    let lingering = tokio::time::sleep(crate::server::LINGER / 2);
    client.write_all(&[PREFACE_AND_SETTINGS, REQUEST].concat()).await.expect("sent");

    let mut kinds = Vec::new();
    while !kinds.contains(&RESET) {
        let mut head = [0; 9];
        client.read_exact(&mut head).await.expect("a frame");
        let mut payload = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
        client.read_exact(&mut payload).await.expect("its payload");
        kinds.push(head[3]);
    }
    assert!(kinds.contains(&DATA) && futures::FutureExt::now_or_never(lingering).is_some(), "{kinds:?}");
    drop(client);
    server.stop().await;
}

#[actix_web::test]
async fn a_silent_http2_client_is_disconnected() {
    const PART_OF_THE_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n";
    const PREFACE_AND_SETTINGS: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    let keep_alive = Duration::from_millis(100);
    let node = TestNode::newest();
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    for opening in [PART_OF_THE_PREFACE, PREFACE_AND_SETTINGS] {
        let mut client = TcpStream::connect(listener.local_addr().expect("bound")).await.expect("it listens");
        client.write_all(opening).await.expect("sent");
        let (stream, _) = listener.accept().await.expect("a connection");
        let (connection, _) =
            Connection::accept(stream, None, node.service.clone().into()).await.expect("accepted");
        let application = rc_service(fn_service(async |_| Ok(actix_http::Response::ok())));
        let serving = http2::serve(connection, None, application, keep_alive, std::future::pending());
        tokio::time::timeout(Duration::from_secs(20), serving).await.expect("the server disconnects");
    }
}

#[actix_web::test]
async fn a_malformed_request_is_rejected_with_a_problem() {
    let node = TestNode::newest();
    let server = start(&node, ([127, 0, 0, 1], 0).into()).expect("a free port");
    let long = format!("GET /healthz HTTP/1.1\r\nHost: x\r\nX-Long: {}\r\n\r\n", "x".repeat(200 << 10));
    for (request, status, code) in [
        ("GET /healthz\r\n\r\n", "400", "bad_request"),
        ("POST /api/events HTTP/1.1\r\nHost: x\r\nContent-Length: many\r\n\r\n", "400", "bad_request"),
        (&long, "431", "headers_too_large"),
    ] {
        let response = response_to(server.addresses()[0], request).await;
        assert!(response.starts_with(&format!("http/1.1 {status} ")), "{response}");
        assert!(response.contains("\r\ncontent-type: application/problem+json\r\n"), "{response}");
        assert!(response.contains(&format!("\"code\":\"{code}\"")) && response.ends_with('}'), "{response}");
    }
    server.stop().await;
}

#[actix_web::test]
async fn only_pages_of_listed_origins_may_call() {
    let node = TestNode::newest();
    let keys = Keys::from_bytes(SECRET).expect("a key");
    let origins = vec!["https://ui.example".to_owned()];
    let listener = listen(([127, 0, 0, 1], 0).into()).expect("a free port");
    let server = serve(
        listener,
        node.service.clone(),
        keys,
        Metrics::new(1),
        ServeOptions { origins, ..ServeOptions::default() },
    )
    .expect("it serves");
    let asks = |origin: &str, method: &str, more: &str| {
        format!(
            "{method} /api/executions HTTP/1.1\r\nHost: x\r\nConnection: close\r\nOrigin: {origin}\r\n{more}\r\n"
        )
    };
    let preflight =
        "Access-Control-Request-Method: PUT\r\nAccess-Control-Request-Headers: authorization,if-match\r\n";
    let allowed = "access-control-allow-origin: https://ui.example\r\n";
    for (origin, method, more, expected) in [
        ("https://ui.example", "OPTIONS", preflight, true),
        ("https://ui.example", "GET", "", true),
        ("https://other.example", "OPTIONS", preflight, false),
        ("https://other.example", "GET", "", false),
    ] {
        let response = response_to(server.addresses()[0], &asks(origin, method, more)).await;
        assert_eq!(response.contains(allowed), expected, "{response}");
        assert!(!response.contains("allow-origin: *"), "{response}");
    }
    server.stop().await;
}

#[actix_web::test]
async fn a_body_that_never_arrives_times_out() {
    tokio::time::pause();
    let request = TestRequest::post().to_http_request();
    let body: Pin<Box<dyn Stream<Item = Result<Bytes, PayloadError>>>> = Box::pin(stream::pending());
    let taken = Content::from_request(&request, &mut Payload::from(body)).await;
    let status = taken.err().map(|error| error.as_response_error().status_code());
    assert_eq!(status, Some(StatusCode::REQUEST_TIMEOUT));
}

#[actix_web::test]
async fn a_request_is_refused_before_its_body_and_the_client_can_finish_sending() {
    let node = TestNode::newest();
    let server = start(&node, ([127, 0, 0, 1], 0).into()).expect("a free port");
    let body = vec![b' '; 16 << 20];
    let head = format!(
        "POST /api/scheduled-tasks/bulk HTTP/1.1\r\nHost: x\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(server.addresses()[0]).await.expect("it listens");
    stream.write_all(head.as_bytes()).await.expect("sent");
    let mut status = [0; 12];
    stream.read_exact(&mut status).await.expect("a response");
    assert_eq!(&status, b"HTTP/1.1 401");
    stream.write_all(&body).await.expect("the connection is not reset");
    drop(stream);
    server.stop().await;
}
