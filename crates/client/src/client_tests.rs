//! Tests of the client against a mock node with canned responses.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::*;

/// Serves one of `responses` per connection, in order, and returns the requests.
async fn node(responses: Vec<&'static str>) -> (Url, tokio::task::JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let address = format!("http://{}/prefix/", listener.local_addr().expect("an address"));
    let served = tokio::spawn(async move {
        let mut requests = Vec::new();
        for response in responses {
            let (mut stream, _) = listener.accept().await.expect("accepted");
            let mut bytes = vec![0; 4_096];
            let count = stream.read(&mut bytes).await.expect("read");
            requests.push(String::from_utf8_lossy(&bytes[..count]).into_owned());
            stream.write_all(response.as_bytes()).await.expect("written");
        }
        requests
    });
    (Url::parse(&address).expect("a URL"), served)
}

fn client(address: Url) -> Client {
    Client::new(&Connection { address, token: Some("secret".into()), ca_file: None, read_only: false })
        .expect("a client")
}

const BUSY: &str = "HTTP/1.1 503 Service Unavailable\r\nretry-after: 0\r\ncontent-length: 16\r\nconnection: close\r\n\r\n{\"title\":\"Busy\"}";
const DONE: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\nconnection: close\r\n\r\n{}";
const MOVED: &str =
    "HTTP/1.1 302 Found\r\nlocation: http://127.0.0.1:1/\r\ncontent-length: 0\r\nconnection: close\r\n\r\n";

#[tokio::test]
async fn an_idempotent_request_is_retried_on_a_busy_node() {
    let (address, served) = node(vec![BUSY, BUSY, DONE]).await;
    let request = Request::post(["api", "scheduled-tasks", ""]).key("k1").expect("a key").body("{}");
    assert_eq!(client(address).execute(&request).await.expect("done").body, "{}");
    let requests = served.await.expect("served");
    assert_eq!(requests.len(), 3);
    for request in requests {
        assert!(request.starts_with("POST /prefix/api/scheduled-tasks/ HTTP/1.1\r\n"), "{request}");
        assert!(
            request.contains("idempotency-key: k1\r\n")
                && request.contains("authorization: Bearer secret\r\n"),
            "{request}"
        );
        assert!(request.contains("content-type: application/json\r\n"), "{request}");
    }
}

#[tokio::test]
async fn a_non_idempotent_request_is_not_retried() {
    let (address, served) = node(vec![BUSY]).await;
    let failure = client(address).execute(&Request::post(["api", "x", "run"])).await.expect_err("refused");
    assert_eq!(failure.to_string(), "Busy");
    assert_eq!(served.await.expect("served").len(), 1);
}

#[tokio::test]
async fn a_redirect_is_not_followed() {
    let (address, served) = node(vec![MOVED]).await;
    let failure = client(address).execute(&Request::get(["api"])).await.expect_err("refused");
    assert_eq!(failure.to_string(), "the node returned status 302");
    served.await.expect("served");
}

#[tokio::test]
async fn a_node_that_is_down_is_unreachable() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let address = format!("http://{}", listener.local_addr().expect("an address"));
    drop(listener);
    let failure = client(Url::parse(&address).expect("a URL"))
        .execute(&Request::get(["healthz"]))
        .await
        .expect_err("down");
    assert_eq!(failure.to_string(), format!("cannot reach {address}: connection refused"));
}

#[test]
fn a_segment_stays_one_segment() {
    let address = Url::parse("http://host").expect("a URL");
    let request =
        Request::get(["api", "a/b?c", ".."]).query("task", Some("1 2")).query("status", None::<&str>);
    assert_eq!(request.url(&address).as_str(), "http://host/api/a%2Fb%3Fc?task=1+2");
}

#[tokio::test]
async fn an_unknown_outcome_survives_a_retry_without_effect() {
    const UNKNOWN: &str =
        "HTTP/1.1 503 X\r\nretry-after: 0\r\nconnection: close\r\n\r\n{\"code\":\"unknown_outcome\"}";
    const NO_LEADER: &str =
        "HTTP/1.1 503 X\r\nretry-after: 0\r\nconnection: close\r\n\r\n{\"code\":\"no_leader\"}";
    let request = Request::post(["api", "x"]).key("k1").expect("a key");
    for (first, is_unknown) in [(UNKNOWN, true), (NO_LEADER, false)] {
        let (address, _) = node(vec![first, NO_LEADER, NO_LEADER, NO_LEADER, NO_LEADER]).await;
        let failure = client(address).execute(&request).await.expect_err("refused");
        assert_eq!(failure.is_outcome_unknown(), is_unknown, "{failure:?}");
    }
}

#[tokio::test]
async fn https_on_a_plain_port_suggests_the_http_address() {
    let (address, _) = node(vec![DONE]).await;
    let secure = Url::parse(&address.as_str().replace("http:", "https:")).expect("a URL");
    let failure = client(secure).execute(&Request::get(["api"])).await.expect_err("no TLS");
    let message = failure.error_text().expect("a text");
    assert!(message.contains("does not speak TLS\n  next: use --address http://127.0.0.1:"), "{message}");
}
