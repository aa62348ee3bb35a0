//! Connects to a target, directly or through a proxy.
//!
//! Invariant: every connection is made to an address that the egress rule has checked. A proxy is also given
//! that address, so it cannot resolve the name differently, unless the configuration leaves name resolution
//! to the proxy.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::task::{Context, Poll};
use std::time::Duration;

use escapement_telemetry::keepalive::enable_keepalive;
use futures::future::BoxFuture;
use hyper::Uri;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tower_service::Service;

use super::super::ExecutorError;
use super::super::egress::{CheckedResolver, EgressRule, resolved};
use super::proxy::{Proxies, Route, tunnel};

/// Timeout for establishing a connection, including TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type Error = Box<dyn std::error::Error + Send + Sync>;
type TcpIo = TokioIo<TcpStream>;
/// A new, unused connection.
pub(super) type Stream = MaybeHttpsStream<TcpIo>;

/// Establishes connections, including TLS, with a timeout.
#[derive(Debug)]
pub(super) struct Connector(HttpsConnector<EgressConnector>);

impl Connector {
    /// # Errors
    /// [`ExecutorError::Authorities`] when the certificates in the file cannot be used.
    pub(super) fn new(rule: EgressRule, route: &Route) -> Result<Self, ExecutorError> {
        let mut direct = HttpConnector::new_with_resolver(CheckedResolver::new(rule.clone()));
        let mut to_proxy = HttpConnector::new();
        direct.enforce_http(false);
        direct.set_nodelay(true);
        to_proxy.set_nodelay(true);
        enable_keepalive(&mut direct);
        enable_keepalive(&mut to_proxy);
        let https = HttpsConnectorBuilder::new()
            .with_tls_config(tls(route.ca_file.as_deref())?)
            .https_or_http()
            .enable_all_versions()
            .wrap_connector(EgressConnector { rule, proxies: Proxies::new(route), direct, to_proxy });
        Ok(Self(https))
    }

    /// Connects to the server of a URL.
    pub(super) async fn connect(&self, to: Uri) -> Result<Stream, Error> {
        tokio::time::timeout(CONNECT_TIMEOUT, self.0.clone().call(to)).await?
    }
}

/// Trusts the system's CA certificates and those in the file.
fn tls(authorities: Option<&Path>) -> Result<ClientConfig, ExecutorError> {
    let mut roots = RootCertStore::empty();
    let found = rustls_native_certs::load_native_certs();
    roots.add_parsable_certificates(found.certs);
    if let Some(path) = authorities {
        let refuse = |problem: String| ExecutorError::Authorities { path: path.to_path_buf(), problem };
        let own = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let own = own.map_err(|error| refuse(error.to_string()))?;
        if own.is_empty() {
            return Err(refuse("the file contains no PEM certificate".into()));
        }
        for certificate in own {
            roots.add(certificate).map_err(|error| refuse(error.to_string()))?;
        }
    }
    if roots.is_empty() {
        // A machine without certificates can still call `http`; `https` then fails with the reason.
        tracing::warn!(errors = ?found.errors, "no usable system CA certificates: HTTPS requests will fail");
    }
    let builder = ClientConfig::builder_with_provider(escapement_security::tls_provider());
    let builder = builder.with_safe_default_protocol_versions().expect("the provider supports them");
    Ok(builder.with_root_certificates(roots).with_no_client_auth())
}

/// A TCP connector that enforces the egress rule.
#[derive(Clone, Debug)]
struct EgressConnector {
    rule: EgressRule,
    proxies: Proxies,
    direct: HttpConnector<CheckedResolver>,
    to_proxy: HttpConnector,
}

impl EgressConnector {
    async fn connect(mut self, to: Uri) -> Result<TcpIo, Error> {
        let host = to.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        // A name is checked when it is resolved; an address is never resolved.
        let address = host.parse::<IpAddr>().ok();
        address.map_or(Ok(()), |address| self.rule.check(address))?;
        let Some(proxy) = self.proxies.for_target(&to)? else { return Ok(self.direct.call(to).await?) };
        let port = to.port_u16().unwrap_or(if to.scheme_str() == Some("https") { 443 } else { 80 });
        let target = match address {
            Some(address) => SocketAddr::new(address, port).to_string(),
            None if self.proxies.resolve() => format!("{host}:{port}"),
            None => SocketAddr::new(resolved(&self.rule, &host).await?[0].ip(), port).to_string(),
        };
        let line = self.to_proxy.call(proxy.uri().clone()).await?;
        Ok(TokioIo::new(tunnel(line.into_inner(), &target, proxy.basic_auth()).await?))
    }
}

impl Service<Uri> for EgressConnector {
    type Response = TcpIo;
    type Error = Error;
    type Future = BoxFuture<'static, Result<TcpIo, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        Box::pin(self.clone().connect(to))
    }
}
