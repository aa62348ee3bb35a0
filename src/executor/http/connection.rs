//! The way to a target: from this node, or through a proxy.
//!
//! Invariant: whoever connects is given an address, and the rule was asked about this very one. That holds for a proxy as well,
//! so that a name which means something else to it gains nothing, unless the configuration leaves names to the proxy.
//!
//! A request is sent again, on another connection, only if it is certain that no server has looked at it: its connection had been
//! closed before, or the server says so. Connections are therefore kept for the next call no longer than any server keeps them.

use std::error::Error as _;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use h2::Reason;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::http::uri::Scheme;
use hyper::{Request, Response, Uri};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder, MaybeHttpsStream};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tower_service::Service;

use super::super::ExecutorError;
use super::super::egress::{CheckedResolver, EgressRule, resolved};
use super::keep_alive::{KeepAlive, NAMED_MIN};
use super::proxy::{Proxies, Route, tunnel};
use crate::keepalive::be_patient;

/// How long a connection may take to be made, TLS included.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a connection is kept without use. Servers close theirs after a second at the earliest, most after five; a request that
/// meets such an end on its way is lost, and nobody could tell whether it was carried out.
const IDLE_TIMEOUT: Duration = Duration::from_millis(500);
/// The same where the server says how long it keeps its own: a second less than that.
const NAMED_IDLE_TIMEOUT: Duration = NAMED_MIN.saturating_sub(Duration::from_secs(1));
/// How often a request is sent again that a server has not looked at.
const RESENT_MAX: usize = 3;
/// Connections that are kept without use for each host: some servers have a worker wait at each, and the other calls wait for it.
pub(super) const IDLE_PER_HOST_MAX: usize = 32;

pub(super) type Error = Box<dyn std::error::Error + Send + Sync>;
type Line = TokioIo<TcpStream>;

/// What calls targets.
pub(super) struct Caller {
    /// For servers that do not say how long they keep a connection.
    usual: Client<Connector, Full<Bytes>>,
    /// For those that do.
    lasting: Client<Connector, Full<Bytes>>,
    keep_alive: KeepAlive,
}

/// Makes what calls targets.
///
/// # Errors
/// [`ExecutorError::Authorities`] when the certificates in the file cannot be used.
pub(super) fn caller(rule: EgressRule, route: &Route) -> Result<Caller, ExecutorError> {
    let (mut direct, mut to_proxy) =
        (HttpConnector::new_with_resolver(CheckedResolver::new(rule.clone())), HttpConnector::new());
    direct.enforce_http(false);
    direct.set_nodelay(true);
    to_proxy.set_nodelay(true);
    be_patient(&mut direct);
    be_patient(&mut to_proxy);
    let https = HttpsConnectorBuilder::new()
        .with_tls_config(tls(route.ca_file.as_deref())?)
        .https_or_http()
        .enable_all_versions()
        .wrap_connector(Ways { rule, proxies: Proxies::new(route), direct, to_proxy });
    let client = |idle: Duration| {
        Client::builder(TokioExecutor::new())
            .timer(TokioTimer::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(idle)
            .pool_max_idle_per_host(IDLE_PER_HOST_MAX)
            .build(Connector(https.clone()))
    };
    Ok(Caller {
        usual: client(IDLE_TIMEOUT),
        lasting: client(NAMED_IDLE_TIMEOUT),
        keep_alive: KeepAlive::default(),
    })
}

impl Caller {
    /// Sends a request, and sends it again as long as no server has looked at it.
    pub(super) async fn send(
        &self,
        request: Request<Full<Bytes>>,
    ) -> Result<Response<Incoming>, legacy::Error> {
        let uri = request.uri().clone();
        let is_lasting = self.keep_alive.is_named_by(&uri);
        let client = if is_lasting { &self.lasting } else { &self.usual };
        // Only HTTP/2 says so, which is spoken over TLS alone. Where a connection was closed before, the client itself takes another one.
        let mut left = if uri.scheme() == Some(&Scheme::HTTPS) { RESENT_MAX } else { 0 };
        let response = loop {
            if left == 0 {
                break client.request(request).await?;
            }
            match client.request(request.clone()).await {
                Err(error) if was_passed_over(&error) => left -= 1,
                outcome => break outcome?,
            }
        };
        self.keep_alive.note(&uri, response.headers(), is_lasting);
        Ok(response)
    }
}

/// Whether a server says that it has not looked at a request: by refusing its stream, or by an orderly end of the connection before
/// it (RFC 9113, 8.7).
fn was_passed_over(error: &legacy::Error) -> bool {
    let mut cause = error.source();
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<h2::Error>() {
            let refused = error.is_reset() && error.reason() == Some(Reason::REFUSED_STREAM);
            let ended = error.is_go_away() && error.reason() == Some(Reason::NO_ERROR);
            return error.is_remote() && (refused || ended);
        }
        cause = error.source();
    }
    false
}

/// Trusts the authorities of this machine, and those in the file.
fn tls(authorities: Option<&Path>) -> Result<ClientConfig, ExecutorError> {
    let mut roots = RootCertStore::empty();
    let found = rustls_native_certs::load_native_certs();
    roots.add_parsable_certificates(found.certs);
    if let Some(path) = authorities {
        let refuse = |problem: String| ExecutorError::Authorities { path: path.to_path_buf(), problem };
        let own = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let own = own.map_err(|error| refuse(error.to_string()))?;
        if own.is_empty() {
            return Err(refuse("it holds no certificate in PEM".into()));
        }
        for certificate in own {
            roots.add(certificate).map_err(|error| refuse(error.to_string()))?;
        }
    }
    if roots.is_empty() {
        // A machine without certificates can still call `http`; `https` then fails with the reason.
        tracing::warn!(errors = ?found.errors, "no certificates of this machine are usable: https targets will be refused");
    }
    // Whoever installed a provider before us chose one that serves as well.
    let _ = rustls::crypto::ring::default_provider().install_default();
    Ok(ClientConfig::builder().with_root_certificates(roots).with_no_client_auth())
}

/// Makes connections, TLS included, in bounded time.
#[derive(Clone, Debug)]
pub(super) struct Connector(HttpsConnector<Ways>);

impl Service<Uri> for Connector {
    type Response = MaybeHttpsStream<Line>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Self::Response, Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        let connecting = self.0.call(to);
        Box::pin(async move { tokio::time::timeout(CONNECT_TIMEOUT, connecting).await? })
    }
}

/// Connects to what is allowed.
#[derive(Clone, Debug)]
struct Ways {
    rule: EgressRule,
    proxies: Proxies,
    direct: HttpConnector<CheckedResolver>,
    to_proxy: HttpConnector,
}

impl Ways {
    async fn connect(mut self, to: Uri) -> Result<Line, Error> {
        let host = to.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        // A name is checked when it is resolved; an address is never resolved.
        let address = host.parse::<IpAddr>().ok();
        address.map_or(Ok(()), |address| self.rule.check(address))?;
        let Some(proxy) = self.proxies.before(&to)? else { return Ok(self.direct.call(to).await?) };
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

impl Service<Uri> for Ways {
    type Response = Line;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Line, Error>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Error>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, to: Uri) -> Self::Future {
        Box::pin(self.clone().connect(to))
    }
}
