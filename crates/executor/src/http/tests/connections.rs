//! Tests of connection reuse and resending.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use futures::future::join_all;
use tokio::io::AsyncRead;
use tokio::net::TcpStream;

use super::routes::secured;
use super::*;

const OK: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}";

/// A manually advanced clock.
#[derive(Default)]
struct ManualClock(AtomicU64);

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        Timestamp(0)
    }

    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.0.load(Ordering::SeqCst))
    }
}

/// An executor, and a listener whose connections the test drives.
struct Pair {
    executor: HttpExecutor,
    clock: Arc<ManualClock>,
    listener: TcpListener,
    url: String,
}

impl Pair {
    async fn new(scheme: &str, route: &Route) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
        let url = format!("{scheme}://localhost:{}/a?b", listener.local_addr().expect("address").port());
        let rule = EgressRule::new(Cidr::LOOPBACK);
        let clock = Arc::<ManualClock>::default();
        let executor = HttpExecutor::new(rule, route, callbacks(), clock.clone()).expect("a client");
        Self { executor, clock, listener, url }
    }

    async fn plain() -> Self {
        Self::new("http", &Route::default()).await
    }

    fn advance(&self, milliseconds: u64) {
        self.clock.0.fetch_add(milliseconds, Ordering::SeqCst);
    }

    fn call(&self) -> JoinHandle<Finished> {
        self.call_with(post(&self.url))
    }

    fn call_with(&self, action: HttpAction) -> JoinHandle<Finished> {
        tokio::spawn(self.executor.run(order(Action::Http(action)), Lines::new(), CancellationToken::new()))
    }

    async fn accept(&self) -> TcpStream {
        soon(self.listener.accept()).await.expect("a connection").0
    }

    /// Makes a call that must succeed, on the given connection or a new one.
    async fn exchange(&self, on: Option<TcpStream>, response: &str) -> TcpStream {
        let call = self.call();
        let mut connection = match on {
            Some(kept) => kept,
            None => self.accept().await,
        };
        read_request(&mut connection).await;
        connection.write_all(response.as_bytes()).await.expect("sent");
        succeeds(call).await;
        connection
    }
}

async fn soon<F: Future>(future: F) -> F::Output {
    tokio::time::timeout(Duration::from_secs(20), future).await.expect("in time")
}

async fn succeeds(call: JoinHandle<Finished>) {
    let end = soon(call).await.expect("no panic").end;
    assert!(matches!(end, AttemptEnd::Succeeded { .. }), "{end:?}");
}

async fn read_request(connection: &mut (impl AsyncRead + Unpin)) -> String {
    let mut request = Vec::new();
    while !is_whole(&request) {
        assert_ne!(soon(connection.read_buf(&mut request)).await.expect("read"), 0, "it was closed");
    }
    String::from_utf8(request).expect("text")
}

async fn is_closed(mut connection: TcpStream) -> bool {
    !soon(connection.read(&mut [0])).await.is_ok_and(|read| read > 0)
}

/// Most servers close an idle connection after a while. A request sent at that moment gets no response.
#[tokio::test]
async fn a_connection_is_reused_until_its_idle_timeout() {
    let pair = Pair::plain().await;
    let first = pair.exchange(None, OK).await;
    pair.advance(499);
    let chunked = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\n{\r\n1\r\n}\r\n0\r\n\r\n";
    let first = pair.exchange(Some(first), chunked).await;
    let first = pair.exchange(Some(first), "HTTP/1.1 204 No Content\r\n\r\n").await;
    let first = pair.exchange(Some(first), OK).await;
    pair.advance(500);
    pair.exchange(None, OK).await;
    assert!(is_closed(first).await);
}

#[tokio::test]
async fn a_connection_is_reused_within_the_advertised_timeout() {
    let pair = Pair::plain().await;
    let named = "HTTP/1.1 200 OK\r\nkeep-alive: timeout=5\r\ncontent-length: 0\r\n\r\n";
    let first = pair.exchange(None, named).await;
    pair.advance(3_999);
    let _first = pair.exchange(Some(first), named).await;
    pair.advance(4_000);
    pair.exchange(None, named).await;
}

#[tokio::test]
async fn an_idle_connection_that_the_server_closed_is_not_reused() {
    for final_bytes in ["", "HTTP/1.1 408 Request Timeout\r\ncontent-length: 0\r\n\r\n"] {
        let pair = Pair::plain().await;
        let mut first = pair.exchange(None, OK).await;
        first.write_all(final_bytes.as_bytes()).await.expect("sent");
        first.shutdown().await.expect("closed");
        // The runtime sees the close before it sees this later connection.
        let _later = TcpStream::connect(pair.listener.local_addr().expect("address")).await;
        pair.accept().await;
        pair.exchange(None, OK).await;
        assert!(is_closed(first).await);
    }
}

#[tokio::test]
async fn expired_connections_are_replaced() {
    let pair = Pair::plain().await;
    let calls: Vec<_> = (0..32).map(|_| pair.call()).collect();
    let mut old = Vec::new();
    for _ in &calls {
        old.push(pair.accept().await);
    }
    join_all(old.iter_mut().map(read_request)).await;
    for connection in &mut old {
        connection.write_all(OK.as_bytes()).await.expect("sent");
    }
    join_all(calls.into_iter().map(succeeds)).await;
    pair.advance(500);
    let new = pair.exchange(None, OK).await;
    pair.exchange(Some(new), OK).await;
}

#[tokio::test]
async fn calls_take_turns_if_the_server_accepts_only_one_connection() {
    let (acceptor, trusting, _directory) = secured("http/1.1");
    let pair = Pair::new("https", &trusting).await;
    let calls: Vec<_> = (0..4).map(|_| pair.call()).collect();
    let mut only = acceptor.accept(pair.accept().await).await.expect("TLS");
    for _ in &calls {
        read_request(&mut only).await;
        only.write_all(OK.as_bytes()).await.expect("sent");
    }
    join_all(calls.into_iter().map(succeeds)).await;
}

#[tokio::test]
async fn a_request_that_the_server_read_is_not_resent() {
    let pair = Pair::plain().await;
    let mut first = pair.exchange(None, OK).await;
    let call = pair.call();
    let request = read_request(&mut first).await;
    assert!(
        request.starts_with("POST /a?b HTTP/1.1\r\n") && request.contains("\r\nhost: localhost:"),
        "{request}"
    );
    drop(first);
    let AttemptEnd::Failed(failure) = soon(call).await.expect("no panic").end else {
        panic!("no response arrived")
    };
    assert_eq!(failure.class, FailureClass::Connection, "{}", failure.error);
}

#[tokio::test]
async fn an_aborted_call_closes_its_connection() {
    let pair = Pair::plain().await;
    let call = pair.call();
    let mut connection = pair.accept().await;
    read_request(&mut connection).await;
    call.abort();
    assert!(is_closed(connection).await);
}

#[tokio::test]
async fn a_request_with_an_early_response_is_still_sent_in_full() {
    let pair = Pair::plain().await;
    // Larger than the socket buffers.
    let body = format!("\"{}\"", "a".repeat(16 << 20));
    let call = pair.call_with(HttpAction { body: Some(body.clone()), ..post(&pair.url) });
    let mut connection = pair.accept().await;
    soon(connection.read_u8()).await.expect("a beginning");
    connection.write_all(OK.as_bytes()).await.expect("sent");
    succeeds(call).await;
    let mut rest = Vec::new();
    soon(connection.read_to_end(&mut rest)).await.expect("read");
    assert!(rest.ends_with(body.as_bytes()), "{} bytes came", rest.len());
}

/// How an HTTP/2 server handles its first request.
#[derive(Clone, Copy)]
enum FirstRequest {
    Answers,
    Refuses,
    AnswersAndGoesAway,
}

/// Makes one call and then five at once; returns how many connections and requests the server saw.
async fn over_http2(first: FirstRequest) -> (usize, usize) {
    let (acceptor, trusting, _directory) = secured("h2");
    let pair = Arc::new(Pair::new("https", &trusting).await);
    let connections = Arc::<AtomicUsize>::default();
    let requests = Arc::<AtomicUsize>::default();
    let server = pair.clone();
    let accepted = connections.clone();
    let seen = requests.clone();
    tokio::spawn(async move {
        while let Ok((connection, _)) = server.listener.accept().await {
            accepted.fetch_add(1, Ordering::SeqCst);
            let secured = acceptor.accept(connection);
            let seen = seen.clone();
            let url = server.url.clone();
            tokio::spawn(async move {
                let Ok(connection) = secured.await else { return };
                let Ok(mut connection) = h2::server::handshake(connection).await else { return };
                while let Some(Ok((request, mut response))) = connection.accept().await {
                    assert_eq!(request.uri().to_string(), url);
                    match (seen.fetch_add(1, Ordering::SeqCst), first) {
                        (0, FirstRequest::Refuses) => {
                            response.send_reset(h2::Reason::REFUSED_STREAM);
                            continue;
                        }
                        (0, FirstRequest::AnswersAndGoesAway) => connection.graceful_shutdown(),
                        _ => {}
                    }
                    response.send_response(hyper::Response::new(()), true).expect("sent");
                }
            });
        }
    });
    succeeds(pair.call()).await;
    join_all((0..5).map(|_| succeeds(pair.call()))).await;
    (connections.load(Ordering::SeqCst), requests.load(Ordering::SeqCst))
}

#[tokio::test]
async fn calls_share_an_http2_connection() {
    assert_eq!(over_http2(FirstRequest::Answers).await, (1, 6));
}

#[tokio::test]
async fn an_unprocessed_request_is_resent() {
    assert_eq!(over_http2(FirstRequest::Refuses).await, (1, 7));
    let (connections, requests) = over_http2(FirstRequest::AnswersAndGoesAway).await;
    assert!(connections > 1 && requests == 6, "{connections} connections, {requests} requests");
}

/// Calls an HTTPS target that sends `response` and then closes its socket without `close_notify`.
async fn call_closed_abruptly(response: &str) -> AttemptEnd {
    let (acceptor, trusting, _directory) = secured("http/1.1");
    let pair = Pair::new("https", &trusting).await;
    let call = pair.call();
    let mut connection = acceptor.accept(pair.accept().await).await.expect("TLS");
    read_request(&mut connection).await;
    connection.write_all(response.as_bytes()).await.expect("sent");
    connection.flush().await.expect("sent");
    drop(connection);
    soon(call).await.expect("no panic").end
}

#[tokio::test]
async fn a_complete_response_needs_no_close_notify() {
    let long = format!("HTTP/1.1 200 OK\r\n\r\n[1{}]", " ".repeat(12_000));
    for (response, body) in [
        ("HTTP/1.0 200 OK\r\n\r\n[1]", serde_json::json!([1])),
        ("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n", serde_json::Value::Null),
        ("HTTP/1.1 200 OK\r\ntransfer-encoding: identity\r\n\r\n[1]", serde_json::json!([1])),
        ("HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\n[1]", serde_json::json!([1])),
        (long.as_str(), serde_json::json!([1])),
    ] {
        let end = call_closed_abruptly(response).await;
        let AttemptEnd::Succeeded { result: Some(result) } = end else { panic!("{response:.60}: {end:?}") };
        assert_eq!(serde_json::from_str::<serde_json::Value>(&result).expect("JSON")["body"], body);
    }
}

#[tokio::test]
async fn a_truncated_response_fails_without_close_notify_too() {
    for response in [
        "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n[1]",
        "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\n[1]\r\n",
        "HTTP/1.1 200 OK\r\ntransfer-encoding: gzip, Chunked\r\n\r\n9\r\n[1]",
        "HTTP/1.1 200 OK\r\ncontent-ty",
    ] {
        let end = call_closed_abruptly(response).await;
        let AttemptEnd::Failed(failure) = end else { panic!("{response}: {end:?}") };
        assert_eq!(failure.class, FailureClass::Connection, "{}", failure.error);
    }
}
