//! Kubeconfigs and requests, against a mock of the API server.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use escapement_executor::RemoteOutput;
use reqwest::Method;
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::kubernetes::api::ApiError;
use crate::kubernetes::job::ATTEMPT_LABEL;
use crate::kubernetes::logs::LogCopy;
use crate::kubernetes::pod_reader::PodReader;
use crate::kubernetes::status::Status;
use crate::kubernetes::tls::client_config;
use crate::kubernetes::{Api, KubernetesSettings};
use crate::spool::SpoolWriter;

/// From `openssl x509 -req` without extensions.
const VERSION_1_CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----
MIHaMIGNAhQvnpiTpC5Sx6EObipwmwPvpnHRSTAFBgMrZXAwEDEOMAwGA1UEAwwF
YWdlbnQwHhcNMjcwMTAxMDMyNzMxWhcNMjcwMTMxMDMyNzMxWjAQMQ4wDAYDVQQD
DAVhZ2VudDAqMAUGAytlcAMhALtCbqvJ16Y+2WM+HaPUNE+ZMy3BbUuzeVNfuB7I
RdH0MAUGAytlcANBAMWQNMLTR8D6w0UR/+YlXf/tsnpze9mSYBWo8enrd/U5/mDR
vNs/CEvJruvAaRNB5TdKB/81QZFFfY2UV5c4Dwk=
-----END CERTIFICATE-----
";

async fn api_of(cluster: Value) -> Api {
    let config = json!({
        "current-context": "a",
        "contexts": [{ "name": "a", "context": { "cluster": "a", "user": "a" } }],
        "users": [{ "name": "a", "user": {} }],
        "clusters": [{ "name": "a", "cluster": cluster }],
    });
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, config.to_string()).unwrap();
    Api::new(KubernetesSettings { kubeconfig: Some(file.path().into()), ..Default::default() }).await.unwrap()
}

pub(super) async fn plain_server() -> (TcpListener, Api) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let server = format!("http://{}", listener.local_addr().unwrap());
    (listener, api_of(json!({ "server": server })).await)
}

/// Returns the head of the request.
async fn respond(mut stream: impl AsyncRead + AsyncWrite + Unpin, body: &Value) -> String {
    let mut request = String::new();
    while !request.ends_with("\r\n\r\n") {
        request.push(stream.read_u8().await.unwrap().into());
    }
    stream.write_all(format!("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n{body}").as_bytes()).await.unwrap();
    stream.shutdown().await.unwrap();
    request
}

async fn accept_socks(stream: &mut TcpStream) {
    let exchanges: [[&[u8]; 2]; 2] =
        [[b"\x05\x01\0", b"\x05\0"], [b"\x05\x01\0\x03\x0bapi.invalid\x01\xbb", b"\x05\0\0\x01\0\0\0\0\0\0"]];
    for [expected, reply] in exchanges {
        let mut request = vec![0; expected.len()];
        stream.read_exact(&mut request).await.unwrap();
        assert_eq!(request, expected);
        stream.write_all(reply).await.unwrap();
    }
}

#[tokio::test]
async fn a_kubeconfig_may_have_wrapped_base64_a_server_name_and_a_socks_proxy() {
    let issued = rcgen::generate_simple_self_signed(["right.invalid".to_owned()]).unwrap();
    let key = PrivatePkcs8KeyDer::from(issued.signing_key.serialize_der());
    let config = rustls::ServerConfig::builder_with_provider(escapement_security::tls_provider());
    let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let config = config.with_single_cert(vec![issued.cert.der().clone()], key.into()).unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let mut authority = BASE64_STANDARD.encode(issued.cert.pem());
    authority.insert_str(76, "\r\n");

    for name in ["right.invalid", "wrong.invalid"] {
        for has_proxy in [false, true] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let host = if has_proxy { "api.invalid" } else { &address };
            let cluster = json!({
                "server": format!("https://{host}"),
                "certificate-authority-data": authority,
                "tls-server-name": name,
                "proxy-url": has_proxy.then(|| format!("socks5://{address}")),
            });
            let api = api_of(cluster).await;

            let serve = async {
                let mut stream = listener.accept().await.unwrap().0;
                if has_proxy {
                    accept_socks(&mut stream).await;
                }
                let Ok(stream) = acceptor.accept(stream).await else { return };
                assert_eq!(stream.get_ref().1.server_name(), Some(if has_proxy { host } else { name }));
                assert!(respond(stream, &json!({})).await.contains(&format!("host: {host}\r\n")));
            };
            let (response, ()) = tokio::join!(api.call(Method::GET, "version", &[], None), serve);
            assert_eq!(response.is_ok(), name == "right.invalid", "{response:?}");
        }
    }
}

#[test]
fn a_client_certificate_may_have_version_1_and_errors_name_their_key() {
    let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
    let other = rcgen::generate_simple_self_signed([]).unwrap().cert.pem();
    let error = |identity: &[&str]| {
        client_config(VERSION_1_CERTIFICATE.as_bytes(), identity.concat().as_bytes(), None).err()
    };
    assert_eq!(error(&[VERSION_1_CERTIFICATE, &key]), None);
    assert!(error(&[&other, &key]).unwrap().contains("does not belong"));
    assert!(error(&[&other]).unwrap().contains("`client-key`"));
    assert!(error(&[&key]).unwrap().contains("`client-certificate`"));
}

#[test]
fn a_quota_that_is_not_counted_yet_is_no_final_refusal() {
    let is_transient =
        |message: &str| ApiError { status: Some(403), ..ApiError::unanswered(message) }.is_transient();
    assert!(is_transient("jobs.batch \"a\" is forbidden: status unknown for quota: jobs"));
    assert!(!is_transient("admission webhook \"policy\" denied the request"));
}

#[tokio::test]
async fn a_thousand_attempts_read_their_pods_with_ten_lists() {
    let (listener, api) = plain_server().await;
    let reader = Arc::new(PodReader::default());
    let mut reads: Vec<_> = (0..1_000).map(|job| Box::pin(reader.read(job.to_string()))).collect();
    for read in &mut reads {
        assert!(futures::poll!(read).is_pending());
    }

    tokio::spawn(reader.clone().serve(api.into(), "batch".into()));
    let list = json!({ "items": [{ "metadata": { "labels": { ATTEMPT_LABEL: "7" } } }] });
    for _ in 0..10 {
        respond(listener.accept().await.unwrap().0, &list).await;
    }
    drop(listener);
    for (job, read) in reads.into_iter().enumerate() {
        assert_eq!(read.await.unwrap().len(), usize::from(job == 7));
    }
}

#[tokio::test]
async fn the_log_of_a_stopped_pod_is_given_up_if_only_its_node_is_silent() {
    let (listener, api) = plain_server().await;
    let mut status = Status::default();
    status.take_pod(&super::histories::pod("Succeeded main=0@10"), "main");
    let status = tokio::sync::watch::Sender::new(status);
    let file = tempfile::NamedTempFile::new().unwrap();
    let output = RemoteOutput::new(Arc::new(SpoolWriter::create(file.path()).unwrap()), 1_000, &[]);

    let serve = async {
        let mut unanswered = listener.accept().await.unwrap().0;
        unanswered.read_u8().await.unwrap();
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(31)).await;
        tokio::time::resume();
        assert!(respond(listener.accept().await.unwrap().0, &json!({})).await.starts_with("GET /version"));
    };
    let (problem, ()) = tokio::join!(LogCopy::new(&api, status.subscribe(), &output).run("batch"), serve);
    assert!(problem.unwrap().contains("node does not respond"));
}
