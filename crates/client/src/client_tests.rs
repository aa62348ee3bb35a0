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

/// The connection closes without a response.
const SILENCE: &str = "";

/// A client for a context of mock nodes, each of which goes down after its responses. The first request is a probe.
async fn context(nodes: &[&[&'static str]]) -> Client {
    let mut addresses = Vec::new();
    for responses in nodes {
        addresses.push(node(responses.to_vec()).await.0);
    }
    let first = client(addresses[0].clone());
    Client { nodes: Some(Arc::new(Nodes::new(addresses))), ..first }
}

#[tokio::test]
async fn only_a_change_may_have_taken_effect() {
    let post = || Request::post(["api"]);
    for (request, is_change) in [
        (Request::get(["api"]), false),
        (post().without_effect(), false),
        (post().query("dry_run", Some(true)), false),
        (post(), true),
    ] {
        let failure = client(node(vec![SILENCE]).await.0).execute(&request).await.expect_err("no response");
        assert_eq!(failure.error_text().expect("a text").contains("taken effect"), is_change, "{request:?}");
    }
}

#[tokio::test]
async fn failover_repeats_only_what_is_idempotent_or_had_no_effect() {
    const REMOVED: &str = "HTTP/1.1 503 X\r\nconnection: close\r\n\r\n{\"code\":\"not_member\"}";
    const PROXY_TIMEOUT: &str = "HTTP/1.1 504 X\r\nconnection: close\r\n\r\n";
    let post = || Request::post(["api"]);
    for (request, first, is_repeated) in [
        (Request::get(["api"]), &[DONE, SILENCE][..], true),
        (post().key("k").expect("a key"), &[DONE, SILENCE], true),
        (post(), &[DONE], true),
        (post(), &[DONE, REMOVED], true),
        (post(), &[DONE, SILENCE], false),
        (post(), &[DONE, PROXY_TIMEOUT], false),
    ] {
        let outcome = context(&[first, &[DONE]]).await.execute(&request).await;
        assert_eq!(outcome.is_ok(), is_repeated, "{request:?} after {first:?}");
        let outcome = context(&[first, &[DONE]]).await.begin(&request).await;
        assert_eq!(outcome.is_ok(), is_repeated, "{request:?} after {first:?}");
    }
}

#[tokio::test]
async fn a_context_avoids_a_node_that_is_not_ready_and_any_that_it_does_not_list() {
    let client = context(&[&[BUSY, SILENCE], &[DONE, DONE]]).await;
    client.execute(&Request::post(["api"])).await.expect("done");
    assert!(client.at("other.invalid:1").is_none());
}

#[tokio::test]
async fn failover_does_not_hide_an_unknown_outcome() {
    const NOT_FOUND: &str = "HTTP/1.1 404 X\r\nconnection: close\r\n\r\n";
    for second in [&[][..], &[NOT_FOUND]] {
        let client = context(&[&[DONE, SILENCE], second]).await;
        assert!(client.execute(&Request::delete(["api"])).await.expect_err("failed").is_outcome_unknown());
    }
}

#[tokio::test]
async fn a_stream_leaves_a_node_that_has_stopped_responding() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("bound");
    let silent =
        Url::parse(&format!("http://{}", listener.local_addr().expect("an address"))).expect("a URL");
    let nodes = Nodes::new(vec![silent.clone(), node(vec![DONE]).await.0]);
    let client = Client { nodes: Some(Arc::new(nodes)), ..client(silent) };
    let serve = async move {
        let mut open = Vec::new();
        for response in [DONE, "HTTP/1.1 200 OK\r\n\r\n"] {
            let (mut stream, _) = listener.accept().await.expect("accepted");
            assert!(stream.read(&mut [0; 4_096]).await.expect("read") > 0);
            stream.write_all(response.as_bytes()).await.expect("written");
            open.push(stream);
        }
        open
    };

    let request = Request::get(["api"]);
    let (events, _open) = tokio::join!(client.open(&request), serve);
    assert_eq!(tokio::time::timeout(RESPONSE_TIMEOUT * 3, events.expect("open").next()).await, Ok(None));
    client.execute_once(&request).await.expect("the other node responds");
}

const UNCONFIRMED: &str = "HTTP/1.1 200 OK\r\nx-correlation-id: c\r\nconnection: close\r\n\r\n{}";
const NO_ROUTE: &str = "HTTP/1.1 404 X\r\nx-correlation-id: c\r\nconnection: close\r\n\r\n{}";
const OLDER_DESCRIPTION: &str =
    "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{\"info\":{\"version\":\"0.4.0\"}}";

#[tokio::test]
async fn an_older_node_is_named_with_its_version_and_the_remedy() {
    let expected = "error: the node runs release 0.4.0, but this program needs 0.5.0 or later\n  \
                    next: upgrade the cluster, or use the program of release 0.4.0\n";
    for (request, response) in [(Request::get(["api"]), UNCONFIRMED), (Request::post(["api"]), NO_ROUTE)] {
        let (address, served) = node([response, OLDER_DESCRIPTION].repeat(2)).await;
        let client = client(address);
        let failures = [
            client.execute(&request).await.expect_err("older"),
            client.begin(&request).await.expect_err("older"),
        ];
        assert_eq!(failures.map(|failure| failure.error_text().expect("a text")), [expected; 2]);
        assert!(served.await.expect("served")[1].starts_with("GET /prefix/openapi.json "));
    }
}

#[tokio::test]
async fn a_version_is_requested_only_in_doubt_and_only_once() {
    const CONFIRMED: &str =
        "HTTP/1.1 200 OK\r\nx-correlation-id: c\r\nx-escapement-members: a:1\r\nconnection: close\r\n\r\n{}";
    const DESCRIPTION: &str =
        "HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{\"info\":{\"version\":\"0.10.0\"}}";
    for first in [&[CONFIRMED][..], &[UNCONFIRMED, DESCRIPTION], &[UNCONFIRMED, NO_ROUTE]] {
        let (address, served) = node([first, &[NO_ROUTE, DONE]].concat()).await;
        let client = client(address);
        let request = Request::get(["api"]);
        client.execute(&request).await.expect("done");
        assert!(matches!(client.execute(&request).await, Err(Failure::Refused(_))));
        client.execute(&request).await.expect("done");
        assert!(served.await.expect("served")[0].contains(MEMBERS_HEADER));
    }
}

#[tokio::test]
async fn a_change_that_an_older_node_has_accepted_is_no_failure() {
    let (address, _) = node(vec![UNCONFIRMED, OLDER_DESCRIPTION]).await;
    client(address).execute(&Request::post(["api"])).await.expect("done");
}
