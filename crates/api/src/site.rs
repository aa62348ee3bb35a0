//! The address under which clients reach this server: its public URL, which may have a path.
//!
//! Routes, handlers and redirects use paths without that base path. It is removed from a request before
//! routing and added to `Location` afterwards; templates put [`base`] before every link.
//!
//! Invariant: a form is accepted only if the browser reports that a page of this site sent it.

use std::sync::Arc;

use actix_web::HttpRequest;
use actix_web::http::header::{HOST, HeaderMap, HeaderValue, LOCATION, ORIGIN};
use reqwest::Url;

use crate::router::Resource;

tokio::task_local! {
    /// Error pages are rendered without access to their request, so the base path cannot be an argument.
    static BASE: Arc<str>;
}

/// The base path of the site that is handling the current request: empty, or such as `/scheduler`.
pub fn base() -> Arc<str> {
    BASE.try_with(Arc::clone).unwrap_or_default()
}

/// How clients reach this server.
#[derive(Debug, Default)]
pub struct Site {
    /// The origin of the public URL, if one is configured.
    public_origin: Option<String>,
    base: Arc<str>,
    /// Whether the base path starts like a route, so that a request does not show whether it has one.
    is_base_ambiguous: bool,
    /// Whether this server terminates TLS itself.
    over_tls: bool,
}

impl Site {
    /// Describes a server with these resources.
    pub fn new(public_url: Option<&Url>, over_tls: bool, resources: &[Resource]) -> Self {
        let segments = public_url.map_or("", Url::path).split('/').filter(|segment| !segment.is_empty());
        let base: String = segments.flat_map(|segment| ["/", segment]).collect();
        let first = base.split('/').nth(1);
        let is_base_ambiguous = resources.iter().any(|resource| resource.pattern.split('/').nth(1) == first);
        if is_base_ambiguous {
            tracing::warn!(
                path = base,
                "the path of public_url starts like a route of this server: the proxy must remove it from requests"
            );
        }
        let public_origin = public_url.map(|url| url.origin().ascii_serialization());
        Self { public_origin, base: base.into(), is_base_ambiguous, over_tls }
    }

    /// Runs the handling of a request with this site's [`base`].
    pub fn scope<F: Future>(&self, handling: F) -> impl Future<Output = F::Output> + use<F> {
        BASE.scope(self.base.clone(), handling)
    }

    /// The origin of the configured public URL.
    pub fn public_origin(&self) -> Option<&str> {
        self.public_origin.as_deref()
    }

    /// The URL to hand out, without a trailing slash: the public URL, or else the one that the client used.
    pub fn url(&self, request: &HttpRequest) -> String {
        match &self.public_origin {
            Some(origin) => format!("{origin}{}", self.base),
            None => self.requested_origin(request),
        }
    }

    /// The origin in the request's headers. The client can choose it, so it must not decide on access.
    pub fn requested_origin(&self, request: &HttpRequest) -> String {
        let info = request.connection_info();
        format!("{}://{}", if self.over_tls { "https" } else { info.scheme() }, info.host())
    }

    /// The path to route. A proxy may pass the base path on or remove it.
    pub(crate) fn route_of<'p>(&self, path: &'p str) -> &'p str {
        if self.is_base_ambiguous { path } else { self.without_base(path) }
    }

    /// Removes the base path from a path and query that have it.
    pub fn without_base<'p>(&self, path: &'p str) -> &'p str {
        match path.strip_prefix(&*self.base) {
            Some("") => "/",
            Some(rest) if rest.starts_with(['/', '?']) => rest,
            _ => path,
        }
    }

    /// Adds the base path to a `Location` on this site.
    pub(crate) fn add_base_to_location(&self, headers: &mut HeaderMap) {
        if !self.base.is_empty()
            && let Some(location) = headers.get_mut(LOCATION)
            && location.as_bytes().starts_with(b"/")
            && let Ok(whole) = HeaderValue::from_bytes(&[self.base.as_bytes(), location.as_bytes()].concat())
        {
            *location = whole;
        }
    }

    /// The `Path` and `Secure` attributes of a cookie for the routes below `path`, which is empty for all.
    pub fn cookie_scope(&self, request: &HttpRequest, path: &str) -> String {
        let root = if self.base.is_empty() && path.is_empty() { "/" } else { "" };
        let secure = if self.uses_https(request) { "; Secure" } else { "" };
        format!("Path={}{path}{root}{secure}", self.base)
    }

    fn uses_https(&self, request: &HttpRequest) -> bool {
        let page = header(request, ORIGIN.as_str());
        if self.over_tls || page.is_some_and(|origin| origin.starts_with("https://")) {
            return true;
        }
        let Some(public) = &self.public_origin else { return request.connection_info().scheme() == "https" };
        // A browser that bypasses the proxy, for example through a tunnel, would discard a `Secure` cookie.
        let is_direct = page.is_some_and(|origin| authority(origin) != authority(public));
        public.starts_with("https://") && !is_direct
    }

    /// Whether a form was sent by a page of this site. Pages cannot set either of the headers that say so.
    pub fn is_same_origin(&self, request: &HttpRequest) -> bool {
        let relation = header(request, "sec-fetch-site");
        if relation.is_some_and(|relation| !matches!(relation, "same-origin" | "none")) {
            return false;
        }
        let Some(origin) = header(request, ORIGIN.as_str()) else { return true };
        let Some(page_host) = authority(origin) else { return false };
        // HTTP/2 has the host in the request's target.
        let host = header(request, HOST.as_str()).or_else(|| Some(request.uri().authority()?.as_str()));
        host == Some(page_host)
            || match &self.public_origin {
                Some(public) => origin == public,
                // A proxy has replaced `Host`, so only the browser can compare the two origins.
                None => relation == Some("same-origin"),
            }
    }
}

/// A header's value. One that is not text matches nothing.
fn header<'r>(request: &'r HttpRequest, name: &str) -> Option<&'r str> {
    request.headers().get(name).map(|value| value.to_str().unwrap_or("-"))
}

fn authority(origin: &str) -> Option<&str> {
    origin.split_once("://").map(|(_, authority)| authority)
}

#[cfg(test)]
mod tests {
    use actix_web::test::TestRequest;

    use super::*;

    fn site(public_url: &str) -> Site {
        let resources =
            ["/api/queues", "/tasks"].map(|pattern| Resource { pattern: pattern.into(), routes: Vec::new() });
        Site::new(public_url.parse().ok().as_ref(), false, &resources)
    }

    /// A request as nginx passes it on by default, with the node's own address as its host.
    fn proxied(origin: &str, relation: &str) -> HttpRequest {
        let headers = [("Host", "10.0.0.1:7070"), ("Origin", origin), ("Sec-Fetch-Site", relation)];
        let given = headers.into_iter().filter(|(_, value)| !value.is_empty());
        given.fold(TestRequest::post(), TestRequest::insert_header).to_http_request()
    }

    #[test]
    fn only_forms_of_this_site_are_accepted() {
        let public = "https://Ops.example:443/scheduler";
        for (public_url, origin, relation, expected) in [
            (public, "https://ops.example", "same-origin", true),
            (public, "https://ops.example", "", true),
            (public, "http://10.0.0.1:7070", "", true),
            (public, "https://ops.example", "same-site", false),
            (public, "http://ops.example", "", false),
            (public, "https://ops.example:8443", "", false),
            (public, "https://ops.example.other.example", "", false),
            (public, "https://other.example", "same-origin", false),
            (public, "null", "", false),
            (public, "", "cross-site", false),
            ("", "https://ops.example", "same-origin", true),
            ("", "https://ops.example", "", false),
            ("", "https://ops.example", "none", false),
            ("", "https://other.example", "cross-site", false),
            ("", "null", "same-origin", false),
        ] {
            let accepted = site(public_url).is_same_origin(&proxied(origin, relation));
            assert_eq!(accepted, expected, "{public_url:?} {origin:?} {relation:?}");
        }
        let http2 = TestRequest::with_uri("https://node.example/zone");
        let http2 = http2.insert_header(("Origin", "https://node.example")).to_http_request();
        assert!(site("").is_same_origin(&http2));
    }

    #[test]
    fn a_cookie_is_secure_unless_the_browser_uses_plain_http() {
        for (public_url, origin, expected) in [
            ("https://ops.example/a/b/", "", "Path=/a/b; Secure"),
            ("https://ops.example", "https://ops.example", "Path=/; Secure"),
            ("https://ops.example", "http://ops.example", "Path=/; Secure"),
            ("https://ops.example", "http://10.0.0.1:7070", "Path=/"),
            ("http://ops.example", "", "Path=/"),
            ("", "https://ops.example", "Path=/; Secure"),
            ("", "", "Path=/"),
        ] {
            assert_eq!(
                site(public_url).cookie_scope(&proxied(origin, ""), ""),
                expected,
                "{public_url} {origin}"
            );
        }
    }

    #[test]
    fn the_base_path_is_removed_only_where_it_is_certain() {
        for (public_url, path, expected) in [
            ("https://ops.example/cron", "/cron/tasks", "/tasks"),
            ("https://ops.example/cron", "/cron", "/"),
            ("https://ops.example/cron", "/tasks", "/tasks"),
            ("https://ops.example/task", "/tasks", "/tasks"),
            ("https://ops.example//cron/", "/cron/tasks", "/tasks"),
            ("https://ops.example/api", "/api/queues", "/api/queues"),
            ("", "/tasks", "/tasks"),
        ] {
            assert_eq!(site(public_url).route_of(path), expected, "{public_url} {path}");
        }
    }
}
