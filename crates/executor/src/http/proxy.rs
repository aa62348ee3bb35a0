//! HTTP proxies between this node and its targets.
//!
//! Every proxied target is reached by CONNECT, whatever its scheme. The proxy is given the destination and
//! only relays the bytes of the call.

use std::path::PathBuf;
use std::sync::Arc;

use hyper::Uri;
use hyper::header::HeaderValue;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use reqwest::Url;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::connector::Error;

/// Maximum size of a proxy's response to CONNECT.
const HEAD_BYTES_MAX: usize = 16 * 1024;

/// Proxy and CA settings for outbound calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// The proxy URL for `http` targets.
    pub http_proxy: Option<String>,
    /// The proxy URL for `https` targets.
    pub https_proxy: Option<String>,
    /// Targets that bypass the proxy, in curl's `NO_PROXY` syntax.
    pub no_proxy: String,
    /// Whether the proxy is given host names instead of addresses.
    pub proxy_resolves: bool,
    /// A PEM file of CA certificates to trust in addition to the system's.
    pub ca_file: Option<PathBuf>,
}

impl Route {
    /// Whether this is a valid proxy URL.
    #[must_use]
    pub fn is_proxy(text: &str) -> bool {
        Url::parse(text).is_ok_and(|url| {
            let is_bare = url.path() == "/" && url.query().is_none() && url.fragment().is_none();
            url.scheme() == "http" && url.has_host() && is_bare
        })
    }

    /// Applies curl's proxy environment variables: the bypass list, and the proxies if none is configured.
    pub fn apply_proxy_variables(&mut self, variables: &[(String, String)]) {
        let first = |names: [&str; 4]| {
            let value = |name| variables.iter().find(|(found, value)| found == name && !value.is_empty());
            names.into_iter().find_map(value).map(|(_, value)| value.clone())
        };
        self.no_proxy = first(["NO_PROXY", "no_proxy", "", ""]).unwrap_or_default();
        if self.http_proxy.is_none() && self.https_proxy.is_none() {
            self.http_proxy = first(["HTTP_PROXY", "http_proxy", "ALL_PROXY", "all_proxy"]);
            self.https_proxy = first(["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy"]);
        }
    }
}

/// Selects the proxy for each call. Cloning is cheap.
#[derive(Clone, Debug)]
pub(super) struct Proxies {
    matcher: Arc<Matcher>,
    resolve: bool,
}

impl Proxies {
    pub(super) fn new(route: &Route) -> Self {
        let url = |proxy: &Option<String>| proxy.clone().unwrap_or_default();
        let matcher = Matcher::builder().http(url(&route.http_proxy)).https(url(&route.https_proxy));
        Self {
            matcher: Arc::new(matcher.no(route.no_proxy.clone()).build_lossy()),
            resolve: route.proxy_resolves,
        }
    }

    /// Whether the proxies resolve host names.
    pub(super) fn resolve(&self) -> bool {
        self.resolve
    }

    /// The proxy for a target, if any.
    pub(super) fn for_target(&self, target: &Uri) -> Result<Option<Intercept>, Error> {
        match self.matcher.intercept(target) {
            Some(proxy) if proxy.uri().scheme_str() != Some("http") => {
                let scheme = proxy.uri().scheme_str().unwrap_or_default();
                Err(format!("a proxy's URL must begin with http://, not {scheme}://").into())
            }
            proxy => Ok(proxy),
        }
    }
}

/// Opens a CONNECT tunnel to `target` and returns the connection.
pub(super) async fn tunnel(
    mut stream: TcpStream,
    target: &str,
    authorization: Option<&HeaderValue>,
) -> Result<TcpStream, Error> {
    let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n").into_bytes();
    if let Some(value) = authorization {
        request.extend([&b"Proxy-Authorization: "[..], value.as_bytes(), b"\r\n"].concat());
    }
    request.extend(b"\r\n");
    stream.write_all(&request).await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        if head.len() == HEAD_BYTES_MAX {
            return Err("the proxy's response headers are too large".into());
        }
        // Bytes after the head belong to the target, so do not read ahead.
        head.push(
            stream.read_u8().await.map_err(|error| format!("cannot read the proxy's response: {error}"))?,
        );
    }
    let head = String::from_utf8_lossy(&head);
    let status_line = head.lines().next().unwrap_or_default();
    match status_line.split_once(' ') {
        Some((_, status)) if status.starts_with('2') => Ok(stream),
        _ => Err(format!("the proxy rejected CONNECT to {target} with `{status_line}`").into()),
    }
}
