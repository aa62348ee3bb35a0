//! Tests of proxies and TLS.

use std::fs;

use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use tempfile::TempDir;
use tokio_rustls::TlsAcceptor;

use super::*;

/// A proxy that reports each request, replies to CONNECT with the given response, and then acts as the
/// target.
async fn proxy(response: &'static str) -> (String, mpsc::UnboundedReceiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
    let url = format!("http://user:p%40ss@{}", listener.local_addr().expect("address"));
    let (sender, requests) = mpsc::unbounded_channel();
    tokio::spawn(async move {
        while let Ok((mut connection, _)) = listener.accept().await {
            for reply in [response.to_owned(), respond("200 OK", "1")] {
                let mut request = Vec::new();
                while !is_whole(&request)
                    && connection.read_buf(&mut request).await.is_ok_and(|read| read > 0)
                {}
                // The test may be over.
                let _ = sender.send(String::from_utf8_lossy(&request).into_owned());
                let _ = connection.write_all(reply.as_bytes()).await;
            }
        }
    });
    (url, requests)
}

async fn call_via(route: &Route, allow: &str, url: &str) -> Result<(), AttemptFailure> {
    let rule = EgressRule::new([allow.parse().expect("a range")]);
    let executor = HttpExecutor::new(rule, route, callbacks(), clock()).expect("a client");
    let order = order(Action::Http(post(url)));
    match executor.run(order, Lines::new(), CancellationToken::new()).await.end {
        AttemptEnd::Succeeded { .. } => Ok(()),
        AttemptEnd::Failed(failure) => Err(failure),
        other => panic!("{other:?}"),
    }
}

const CONNECTED: &str = "HTTP/1.1 200 Connected\r\n\r\n";

#[tokio::test]
async fn a_proxy_receives_the_address_that_was_checked() {
    let (url, mut requests) = proxy(CONNECTED).await;
    let route = Route { http_proxy: Some(url), ..Route::default() };
    assert_eq!(call_via(&route, "127.0.0.1", "http://localhost:81/a?b").await, Ok(()));
    let connect = requests.recv().await.expect("a request");
    assert!(connect.starts_with("CONNECT 127.0.0.1:81 HTTP/1.1\r\nHost: 127.0.0.1:81\r\n"), "{connect}");
    assert!(connect.contains("\r\nProxy-Authorization: Basic dXNlcjpwQHNz\r\n"), "{connect}");
    let call = requests.recv().await.expect("a request");
    assert!(
        call.starts_with("POST /a?b HTTP/1.1\r\n") && call.contains("\r\nhost: localhost:81\r\n"),
        "{call}"
    );
    assert!(!call.to_lowercase().contains("proxy-"), "{call}");
}

#[tokio::test]
async fn a_denied_target_never_reaches_the_proxy() {
    let (url, mut requests) = proxy(CONNECTED).await;
    for proxy_resolves in [false, true] {
        let route = Route { http_proxy: Some(url.clone()), proxy_resolves, ..Route::default() };
        for host in ["127.0.0.2", "2130706434", "[::ffff:127.0.0.2]"] {
            let refused =
                call_via(&route, "127.0.0.1", &format!("http://{host}/")).await.expect_err("refused");
            assert_eq!(refused.class, FailureClass::NotAllowed, "{host}: {}", refused.error);
        }
    }
    let route = Route { http_proxy: Some(url), ..Route::default() };
    let refused = call_via(&route, "127.0.0.2", "http://localhost/").await.expect_err("refused");
    assert!(refused.error.starts_with("localhost resolves to "), "{}", refused.error);
    assert!(requests.try_recv().is_err(), "the proxy received no request");
}

#[tokio::test]
async fn names_are_left_to_a_proxy_that_resolves_them() {
    let (url, mut requests) = proxy(CONNECTED).await;
    let route = Route { http_proxy: Some(url), proxy_resolves: true, ..Route::default() };
    assert_eq!(call_via(&route, "127.0.0.1", "http://runner.test/").await, Ok(()));
    assert!(requests.recv().await.expect("a request").starts_with("CONNECT runner.test:80 HTTP/1.1\r\n"));
}

#[tokio::test]
async fn a_proxy_rejection_is_reported() {
    let (url, _asked) = proxy("HTTP/1.1 403 Forbidden\r\n\r\n").await;
    let route = Route { http_proxy: Some(url), ..Route::default() };
    let refused = call_via(&route, "127.0.0.1", "http://localhost:81/").await.expect_err("refused");
    assert_eq!(refused.class, FailureClass::Unconnected);
    let expected = "cannot connect to the target: the proxy rejected CONNECT to 127.0.0.1:81 with \
                    `HTTP/1.1 403 Forbidden`";
    assert_eq!(refused.error, expected);
    let socks = Route { http_proxy: Some("socks5://127.0.0.1:1".into()), ..Route::default() };
    let refused = call_via(&socks, "127.0.0.1", "http://localhost/").await.expect_err("no such proxy");
    assert!(refused.error.ends_with("must begin with http://, not socks5://"), "{}", refused.error);
}

#[tokio::test]
async fn some_targets_have_no_proxy() {
    let (url, mut requests) = proxy(CONNECTED).await;
    let target = Target::responding(respond("200 OK", "")).await;
    let route =
        Route { http_proxy: Some(url), no_proxy: "runner.test, 127.0.0.0/8".into(), ..Route::default() };
    assert_eq!(call_via(&route, "127.0.0.1", &target.url).await, Ok(()));
    assert!(requests.try_recv().is_err());
}

/// A TLS acceptor for a target, and a route that trusts it through a CA file in the returned directory.
pub(super) fn secured(protocol: &str) -> (TlsAcceptor, Route, TempDir) {
    let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()]).expect("a certificate");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let file = directory.path().join("ca.pem");
    fs::write(&file, generated.cert.pem()).expect("written");
    let key = PrivatePkcs8KeyDer::from(generated.signing_key.serialize_der());
    let provider = escapement_security::tls_provider();
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.expect("versions").with_no_client_auth();
    let mut config = config.with_single_cert(vec![generated.cert.der().clone()], key.into()).expect("a pair");
    config.alpn_protocols = vec![protocol.into()];
    (TlsAcceptor::from(Arc::new(config)), Route { ca_file: Some(file), ..Route::default() }, directory)
}

#[tokio::test]
async fn a_target_is_verified_with_the_configured_certificate_authorities() {
    let (acceptor, trusting, directory) = secured("http/1.1");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
    let url = format!("https://localhost:{}/", listener.local_addr().expect("address").port());
    tokio::spawn(async move {
        while let Ok((connection, _)) = listener.accept().await {
            let Ok(mut connection) = acceptor.accept(connection).await else { continue };
            let mut request = Vec::new();
            while !is_whole(&request) && connection.read_buf(&mut request).await.is_ok_and(|read| read > 0) {}
            let _ = connection.write_all(respond("200 OK", "").as_bytes()).await;
            let _ = connection.shutdown().await;
        }
    });
    assert_eq!(call_via(&trusting, "127.0.0.1", &url).await, Ok(()));
    let refused =
        call_via(&Route::default(), "127.0.0.1", &url).await.expect_err("the certificate is not trusted");
    assert!(refused.error.contains("certificate"), "{}", refused.error);

    fs::write(directory.path().join("ca.pem"), "no certificate").expect("written");
    let error =
        HttpExecutor::new(EgressRule::default(), &trusting, callbacks(), clock()).expect_err("refused");
    assert!(error.to_string().ends_with("ca.pem: the file contains no PEM certificate"), "{error}");
}
