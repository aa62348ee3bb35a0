//! Tests against a minimal raw TCP target on loopback, so that every byte of a request can be inspected.

mod connections;
mod routes;
mod secrets;

use std::collections::BTreeMap;
use std::io::Write as _;

use escapement_actors::ports::{Executor, OutputStream};
use escapement_base::identifier::NodeId;
use escapement_base::limits::RESULT_BYTES_MAX;
use escapement_base::timestamp::Span;
use flate2::Compression;
use flate2::write::GzEncoder;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::super::egress::Cidr;
use super::super::fixtures::{ConstantEntropy, Lines, clock, order};
use super::*;

/// A target that sends the same response on every connection, closes it, and reports each complete request.
struct Target {
    url: String,
    requests: mpsc::UnboundedReceiver<String>,
}

impl Target {
    async fn responding(response: impl Into<Vec<u8>>) -> Self {
        let response = response.into();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
        let url = format!("http://{}/suites/7", listener.local_addr().expect("address"));
        let (sender, requests) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Ok((mut connection, _)) = listener.accept().await {
                let mut request = Vec::new();
                while !is_whole(&request) {
                    if connection.read_buf(&mut request).await.expect("read") == 0 {
                        break;
                    }
                }
                // The client may have hung up, and the test may be over.
                let _ = sender.send(String::from_utf8_lossy(&request).into_owned());
                let _ = connection.write_all(&response).await;
            }
        });
        Self { url, requests }
    }
}

fn is_whole(request: &[u8]) -> bool {
    let text = String::from_utf8_lossy(request);
    let Some((head, body)) = text.split_once("\r\n\r\n") else { return false };
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    body.len() >= length.map_or(0, |length| length.parse().expect("a number"))
}

fn respond(status: &str, body: &str) -> String {
    format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}", body.len())
}

fn post(url: &str) -> HttpAction {
    HttpAction {
        junit: false,
        secrets_in_artifacts: Vec::new(),
        method: "POST".into(),
        url: url.into(),
        headers: BTreeMap::new(),
        body: Some(r#"{"a":1}"#.into()),
        completion: escapement_domain::tasks::action::Completion::Response,
    }
}

fn callbacks() -> Callbacks {
    Callbacks::new(NodeId(3), "http://n3:7070", clock(), Arc::new(ConstantEntropy))
}

/// Runs an action that has no secrets.
impl Executor for HttpExecutor {
    fn run(
        &self,
        order: AttemptOrder,
        output: Arc<dyn OutputSink>,
        cancel: CancellationToken,
    ) -> BoxFuture<'static, Finished> {
        self.run_masked(order, SecretUse::default(), output, cancel)
    }
}

fn executor(allow: impl IntoIterator<Item = Cidr>) -> HttpExecutor {
    HttpExecutor::new(EgressRule::new(allow), &Route::default(), callbacks(), clock()).expect("a client")
}

async fn run(action: HttpAction) -> (AttemptEnd, Vec<String>) {
    let lines = Lines::new();
    let end = executor(Cidr::LOOPBACK)
        .run(order(Action::Http(action)), lines.clone(), CancellationToken::new())
        .await
        .end;
    (end, lines.of(OutputStream::System))
}

/// Checks the outcome of a response: `ok` or the error, and the result.
#[track_caller]
fn check(response: String, expected_error: &str, expected_result: &str) -> impl Future<Output = ()> {
    let expected_error = expected_error.to_owned();
    let expected_result = expected_result.to_owned();
    async move {
        let target = Target::responding(response).await;
        let (error, result) = match run(post(&target.url)).await.0 {
            AttemptEnd::Succeeded { result } => ("ok".to_owned(), result),
            AttemptEnd::Failed(AttemptFailure { error, result, .. }) => (error, result),
            other => panic!("{other:?}"),
        };
        assert_eq!((error, result), (expected_error, Some(expected_result)));
    }
}

#[tokio::test]
async fn the_request_identifies_the_attempt() {
    let mut target = Target::responding(respond("200 OK", "")).await;
    let mut action = post(&format!("{}?key=secret", target.url));
    action.headers = [
        ("X-Mine", "1"),
        ("IDEMPOTENCY-KEY", "forged"),
        ("Escapement-Anything", "forged"),
        ("Host", "other"),
    ]
    .map(|(name, value)| (name.to_owned(), value.to_owned()))
    .into();
    let (end, lines) = run(action).await;
    assert!(matches!(end, AttemptEnd::Succeeded { .. }), "{end:?}");
    let request = target.requests.recv().await.expect("a request");
    for line in [
        "POST /suites/7?key=secret HTTP/1.1",
        "idempotency-key: 00000000-0000-0000-0000-000000000002",
        "escapement-task-id: 00000000-0000-0000-0000-000000000001",
        "escapement-execution-id: 00000000-0000-0000-0000-000000000002",
        "escapement-attempt: 2",
        "escapement-scheduled-at: 2023-11-14T22:13:20.000Z",
        "escapement-fencing-token: 77",
        "content-type: application/json",
        "x-mine: 1",
        r#"{"a":1}"#,
    ] {
        assert!(request.lines().any(|found| found == line), "no `{line}` in\n{request}");
    }
    assert!(request.contains("traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-"), "{request}");
    assert!(!request.contains("forged") && !request.contains("other"), "{request}");
    let call = lines.iter().find(|line| line.starts_with("POST http://127.0.0.1:")).expect("a line");
    assert!(call.ends_with("/suites/7"), "a query may hold a secret: {call}");
    assert_eq!(lines.last().expect("a line"), "200 OK after 0 ms, 0 bytes");
}

#[tokio::test]
async fn the_status_decides_and_the_body_is_the_result() {
    check(respond("200 OK", r#"{"x": 1.50}"#), "ok", r#"{"status":200,"body":{"x": 1.50}}"#).await;
    check(respond("204 No Content", ""), "ok", r#"{"status":204,"body":null}"#).await;
    check(respond("200 OK", "two\n\"lines\""), "ok", r#"{"status":200,"body":"two\n\"lines\""}"#).await;
    let refused = "the target responded with 503 Service Unavailable: busy";
    check(respond("503 Service Unavailable", "busy"), refused, r#"{"status":503,"body":"busy"}"#).await;
}

/// Any client may list the execution, so JSON that some parser would reject is stored as a string.
#[tokio::test]
async fn a_body_that_is_not_strict_json_is_stored_as_a_string() {
    let deep = format!("{}{}", "[".repeat(5_000), "]".repeat(5_000));
    for nasty in [&*deep, r#""\ud800""#, "1e999", r#"{"a":1,"a":2}"#, "[NaN]"] {
        let as_string = format!(r#"{{"status":200,"body":{}}}"#, serde_json::Value::from(nasty));
        check(respond("200 OK", nasty), "ok", &as_string).await;
    }
}

#[tokio::test]
async fn a_redirect_is_reported_and_not_followed() {
    let response =
        "HTTP/1.1 302 Found\r\nlocation: http://127.0.0.1/\r\ncontent-length: 0\r\n\r\n".to_owned();
    let error = "the target responded with 302 Found; redirects are not followed";
    check(response, error, r#"{"status":302,"body":null}"#).await;
}

/// A target that sends more than is stored and keeps working. Its task returns whether the client stayed
/// connected until the last write.
async fn slow_target(last: &'static str) -> (String, JoinHandle<bool>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
    let url = format!("http://{}/", listener.local_addr().expect("address"));
    let work = tokio::spawn(async move {
        let (mut connection, _) = listener.accept().await.expect("a connection");
        let mut request = Vec::new();
        while !is_whole(&request) {
            assert!(connection.read_buf(&mut request).await.expect("read") > 0, "half a request");
        }
        let begun = "imported one booking\n".repeat(RESULT_BYTES_MAX / 10);
        let response = format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{begun}");
        connection.write_all(response.as_bytes()).await.expect("sent");
        // A disconnect ends this wait.
        let hung_up = tokio::time::timeout(Duration::from_millis(300), connection.read_u8()).await.is_ok();
        !hung_up && connection.write_all(last.as_bytes()).await.is_ok()
    });
    (url, work)
}

#[tokio::test]
async fn a_response_is_read_to_its_end_and_its_prefix_is_kept() {
    let (url, work) = slow_target("committed\n").await;
    let (end, lines) = run(post(&url)).await;
    let AttemptEnd::Succeeded { result: Some(result) } = end else { panic!("{end:?}") };
    assert!(work.await.expect("no panic"), "the target could finish its work");
    let bytes = "imported one booking\n".len() * (RESULT_BYTES_MAX / 10) + "committed\n".len();
    assert_eq!(lines.last().expect("a line"), &format!("200 OK after 0 ms, {bytes} bytes"));
    assert!((RESULT_BYTES_MAX - 100..=RESULT_BYTES_MAX).contains(&result.len()), "{} bytes", result.len());
    let result: serde_json::Value = serde_json::from_str(&result).expect("JSON");
    assert_eq!(result["truncated"], true);
    assert!(result["body"]["$truncated"].as_str().is_some_and(|it| it.starts_with("imported one")));
}

#[tokio::test]
async fn an_endless_response_times_out() {
    let (url, _work) = slow_target("").await;
    let short_timeout = AttemptOrder { timeout: Span(100), ..order(Action::Http(post(&url))) };
    let lines = Lines::new();
    let end = executor(Cidr::LOOPBACK).run(short_timeout, lines.clone(), CancellationToken::new()).await.end;
    let message = "received 200 OK, but the response body did not end within 100ms";
    assert_eq!(end, failure(FailureClass::TimedOut, message).into());
    assert_eq!(lines.of(OutputStream::System).pop().expect("a line"), message);
}

/// The `Content-Length` and body that a target receives from a task with this method, `Content-Type` and JSON
/// body.
async fn sent(method: &str, content_type: Option<&str>, body: Option<&str>) -> (Option<String>, String) {
    let mut target = Target::responding(respond("200 OK", "")).await;
    let headers = content_type.map(|value| ("Content-Type".to_owned(), value.to_owned())).into_iter();
    let body = body.map(Into::into);
    let (end, _) =
        run(HttpAction { method: method.into(), headers: headers.collect(), body, ..post(&target.url) })
            .await;
    assert!(matches!(end, AttemptEnd::Succeeded { .. }), "{end:?}");
    let request = target.requests.recv().await.expect("a request");
    let (head, body) = request.split_once("\r\n\r\n").expect("a head");
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    (length.map(Into::into), body.to_owned())
}

/// Some reverse proxies respond with 411 if `Content-Length` is missing.
#[tokio::test]
async fn an_empty_post_has_a_content_length_of_zero() {
    for method in ["POST", "PUT", "PATCH"] {
        let empty = (Some("0".to_owned()), String::new());
        assert_eq!(sent(method, None, None).await, empty, "{method}");
        assert_eq!(sent(method, Some("text/plain"), Some(r#""""#)).await, empty, "{method}");
    }
    for method in ["GET", "HEAD", "DELETE", "OPTIONS"] {
        assert_eq!(sent(method, None, None).await, (None, String::new()), "{method}");
    }
}

#[tokio::test]
async fn a_string_body_is_sent_verbatim_for_other_content_types() {
    for (content_type, expected) in [
        (Some("application/x-www-form-urlencoded"), "a=1&b=\"ä\""),
        (Some("Text/XML; charset=utf-8"), "a=1&b=\"ä\""),
        (Some("application/x-ndjson"), "a=1&b=\"ä\""),
        (Some("application/json; charset=utf-8"), r#""a=1&b=\"ä\"""#),
        (Some("application/vnd.api+JSON"), r#""a=1&b=\"ä\"""#),
        (None, r#""a=1&b=\"ä\"""#),
    ] {
        let (length, body) = sent("POST", content_type, Some(r#""a=1&b=\"ä\"""#)).await;
        assert_eq!((length, &*body), (Some(expected.len().to_string()), expected), "{content_type:?}");
    }
    // A body that is not a string is sent as JSON, whatever the content type.
    assert_eq!(sent("POST", Some("text/plain"), Some(r#"{"a":1}"#)).await.1, r#"{"a":1}"#);
}

#[tokio::test]
async fn private_targets_are_refused_by_address_and_by_name() {
    let target = Target::responding(respond("200 OK", "")).await;
    let port = target.url.rsplit(':').next().expect("a port").to_owned();
    let executor = executor([]);
    for host in ["127.0.0.1", "2130706433", "[::ffff:127.0.0.1]", "localhost", "0x7f.1"] {
        let action = Action::Http(post(&format!("http://{host}:{port}")));
        let AttemptEnd::Failed(AttemptFailure { error, class, .. }) =
            executor.run(order(action), Lines::new(), CancellationToken::new()).await.end
        else {
            panic!("{host} was called")
        };
        assert_eq!(class, FailureClass::NotAllowed, "{host}");
        assert!(
            error.contains("is a loopback address") && error.contains("`execution.egress_allow`"),
            "{host}: {error}"
        );
        assert!(host != "localhost" || error.starts_with("localhost resolves to "), "{error}");
    }
    let mut target = target;
    assert!(target.requests.try_recv().is_err(), "nothing was sent");
}

#[tokio::test]
async fn a_listed_name_is_reached() {
    let target = Target::responding(respond("200 OK", "1")).await;
    let (end, _) = run(post(&target.url.replace("127.0.0.1", "localhost"))).await;
    assert_eq!(end, AttemptEnd::Succeeded { result: Some(r#"{"status":200,"body":1}"#.into()) });
}

/// The failure that a response causes.
async fn failure_of(response: String) -> AttemptFailure {
    let target = Target::responding(response).await;
    match run(post(&target.url)).await.0 {
        AttemptEnd::Failed(failure) => failure,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn failures_are_classified() {
    let busy = failure_of(respond("503 Service Unavailable", "")).await;
    assert_eq!(busy.class, FailureClass::HttpStatus(503));
    assert_eq!(failure_of(respond("302 Found", "")).await.class, FailureClass::HttpStatus(302));
    let half = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nhalf".to_owned();
    assert_eq!(failure_of(half).await.class, FailureClass::Connection);
    let closed = TcpListener::bind("127.0.0.1:0").await.expect("loopback").local_addr().expect("address");
    for (url, class) in [
        (format!("http://{closed}/"), FailureClass::Unconnected),
        ("ftp://127.0.0.1/".into(), FailureClass::Other),
    ] {
        let AttemptEnd::Failed(failure) = run(post(&url)).await.0 else { panic!("{url} was called") };
        assert_eq!(failure.class, class, "{url}");
    }
}

#[tokio::test]
async fn retry_after_is_parsed() {
    let retry_after = |value: &str| {
        let response =
            format!("HTTP/1.1 429 Too Many Requests\r\nretry-after: {value}\r\ncontent-length: 0\r\n\r\n");
        async move { failure_of(response).await.retry_after }
    };
    assert_eq!(retry_after("7").await, Some(Span::seconds(7)));
    assert_eq!(retry_after("Fri, 15 Jan 2027 08:00:30 GMT").await, Some(Span::seconds(30)));
    assert_eq!(retry_after("Fri, 15 Jan 2027 07:00:00 GMT").await, Some(Span::ZERO), "it has passed");
    assert_eq!(retry_after("99999999999").await, Some(RETRY_AFTER_MAX));
    assert_eq!(retry_after("soon").await, None);
    assert_eq!(failure_of(respond("429 Too Many Requests", "")).await.retry_after, None);
}

#[tokio::test]
async fn a_compressed_response_is_stored_decompressed() {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(br#"{"failed_items":["a"]}"#).expect("memory");
    let body = encoder.finish().expect("memory");
    let head = format!(
        "HTTP/1.1 500 Oops\r\ncontent-encoding: gzip\r\ncontent-length: {}\r\nconnection: close\r\n\r\n",
        body.len()
    );
    let target = Target::responding([head.as_bytes(), &body].concat()).await;
    let AttemptEnd::Failed(failure) = run(post(&target.url)).await.0 else { panic!("it failed") };
    assert_eq!(failure.failed_items.as_deref(), Some(r#"["a"]"#));
    assert_eq!(failure.result.as_deref(), Some(r#"{"status":500,"body":{"failed_items":["a"]}}"#));
    // A response to HEAD declares an encoding but has no body to decode.
    let target = Target::responding(head).await;
    let (end, _) = run(HttpAction { method: "HEAD".into(), body: None, ..post(&target.url) }).await;
    let AttemptEnd::Failed(failure) = end else { panic!("it failed") };
    assert_eq!(failure.result.as_deref(), Some(r#"{"status":500,"body":null}"#));
}

#[tokio::test]
async fn failed_items_are_read_from_the_response_and_sent_with_the_retry() {
    let response = respond("422 Unprocessable Content", r#"{"failed_items":["a", 7]}"#);
    assert_eq!(failure_of(response).await.failed_items.as_deref(), Some(r#"["a", 7]"#));
    let retry_request = |action: HttpAction| async move {
        let mut target = Target::responding(respond("200 OK", "")).await;
        let action = Action::Http(HttpAction { url: target.url.clone(), ..action });
        let order = AttemptOrder { retry_items: Some(r#"["a", 7]"#.into()), ..order(action) };
        let lines = Lines::new();
        let end = executor(Cidr::LOOPBACK).run(order, lines.clone(), CancellationToken::new()).await.end;
        assert!(matches!(end, AttemptEnd::Succeeded { .. }), "{end:?}");
        let request = target.requests.recv().await.expect("a request");
        let body = request.split_once("\r\n\r\n").expect("a body").1.to_owned();
        (body, lines.of(OutputStream::System)[0].clone())
    };
    let (body, _) = retry_request(post("")).await;
    assert_eq!(body, r#"{"a":1,"retry_items":["a", 7]}"#);
    let (body, _) = retry_request(HttpAction { body: None, ..post("") }).await;
    assert_eq!(body, r#"{"retry_items":["a", 7]}"#);
    let (body, message) = retry_request(HttpAction { body: Some("[1]".into()), ..post("") }).await;
    assert!(body == "[1]" && message.contains("not a JSON object"), "{message}");
    let (body, message) = retry_request(HttpAction { method: "GET".into(), body: None, ..post("") }).await;
    assert!(body.is_empty() && message.contains("not sent"), "{message}");
}

#[tokio::test]
async fn a_silent_target_times_out_and_a_cancel_ends_the_call() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
    let url = format!("http://{}/", listener.local_addr().expect("address"));
    let silent = AttemptOrder { timeout: Span(50), ..order(Action::Http(post(&url))) };
    let end = executor(Cidr::LOOPBACK).run(silent, Lines::new(), CancellationToken::new()).await.end;
    assert_eq!(end, failure(FailureClass::TimedOut, "no response within 50ms").into());

    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
    let url = format!("http://{}/", listener.local_addr().expect("address"));
    let cancel = CancellationToken::new();
    let call = executor(Cidr::LOOPBACK).run(order(Action::Http(post(&url))), Lines::new(), cancel.clone());
    let call = tokio::spawn(call);
    let _connection = listener.accept().await.expect("a connection");
    cancel.cancel();
    assert_eq!(call.await.expect("no panic").end, AttemptEnd::Cancelled);
}

#[tokio::test]
async fn a_failed_call_reports_the_reason() {
    let closed = TcpListener::bind("127.0.0.1:0").await.expect("loopback").local_addr().expect("address");
    for (url, expected) in [
        (format!("http://{closed}/"), "cannot connect to the target: Connection refused (os error 111)"),
        ("ftp://127.0.0.1/".into(), "a URL must begin with http:// or https://, not ftp:"),
        ("nonsense".into(), "invalid URL: relative URL without a base"),
    ] {
        let AttemptEnd::Failed(AttemptFailure { error, .. }) = run(post(&url)).await.0 else {
            panic!("{url} was called")
        };
        assert_eq!(error, expected);
    }
    let response = "HTTP/1.1 200 OK\r\ncontent-length: 100\r\n\r\nhalf";
    let target = Target::responding(response).await;
    let AttemptEnd::Failed(AttemptFailure { error, .. }) = run(post(&target.url)).await.0 else {
        panic!("a truncated body is a failure")
    };
    assert!(error.starts_with("received 200 OK, but cannot read the response body: "), "{error}");
}
