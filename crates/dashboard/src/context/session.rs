//! Dashboard sessions: a sealed token in an `HttpOnly`, `SameSite=Strict` cookie.

use std::ops::ControlFlow::{self, Break, Continue};

use actix_web::error::InternalError;
use actix_web::http::StatusCode;
use actix_web::http::header::{HeaderValue, SET_COOKIE};
use actix_web::web::{Data, Form, Query};
use actix_web::{FromRequest as _, HttpRequest, HttpResponse};
use askama::Template;
use escapement_api::middleware::entry::Shared;
use escapement_api::pages::COOKIE;
use escapement_api::problem::Problem;
use escapement_api::site;
use escapement_domain::tenants::activity::SignIn;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::frame::{Page, Visitor, see_other, show, show_problem};
use super::refusals::requested_page;

/// Bytes of an address to which the user is led back. It travels in headers and cookies.
const ADDRESS_BYTES_MAX: usize = 1_000;
const ESCAPED_IN_ADDRESS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.');

#[derive(Template)]
#[template(path = "sign_in.html")]
struct SignInPage<'a> {
    problem: &'a str,
    /// The name of the identity provider, if any.
    provider: Option<String>,
    /// The site on which a sign-in with the provider begins. The provider returns to the public URL, and the
    /// sign-in's cookie must have been set there.
    provider_url: String,
    /// The page that the user has asked for.
    next: &'a str,
    /// Whether the page loads itself once more. A browser does not send the session cookie with a link from another
    /// site, such as one in a mail.
    looks_again: bool,
}

impl<'a> SignInPage<'a> {
    fn new(shared: &Shared, problem: &'a str, next: &'a str) -> Self {
        let provider_url = format!("{}{}", shared.site.public_origin().unwrap_or_default(), site::base());
        Self { problem, provider: shared.provider_name(), provider_url, next, looks_again: false }
    }
}

#[derive(Deserialize)]
pub(crate) struct SignInForm {
    token: String,
    next: Option<String>,
}

#[derive(Default, Deserialize)]
pub(crate) struct SignInQuery {
    /// The code of a one-time link.
    once: Option<String>,
    next: Option<String>,
    /// Present if the sign-in page has loaded itself.
    again: Option<String>,
}

impl SignInQuery {
    pub(crate) fn of(request: &HttpRequest) -> Self {
        Query::<Self>::from_query(request.query_string()).map(Query::into_inner).unwrap_or_default()
    }

    /// The page to which signing in leads.
    pub(crate) fn next(&self) -> Option<&str> {
        self.next.as_deref().and_then(local_page)
    }
}

/// Accepts a path and query that no browser reads as the address of another site.
pub(crate) fn local_page(address: &str) -> Option<&str> {
    let is_local = address.starts_with('/') && !address[1..].starts_with(['/', '\\']);
    let is_plain = address.len() <= ADDRESS_BYTES_MAX && address.bytes().all(|byte| byte.is_ascii_graphic());
    (is_local && is_plain).then_some(address)
}

/// The query that names the page to which signing in leads. It is empty for the home page.
pub(crate) fn next_query(page: &str) -> String {
    match local_page(page) {
        None | Some("/") => String::new(),
        Some(page) => format!("?next={}", utf8_percent_encode(page, ESCAPED_IN_ADDRESS)),
    }
}

/// The address of the sign-in form that leads to a page.
pub(crate) fn sign_in_path(page: &str) -> String {
    format!("/sign-in{}", next_query(page))
}

/// Builds the session cookie. An empty token deletes it.
pub(crate) fn token_cookie(shared: &Shared, request: &HttpRequest, token: &str) -> Option<HeaderValue> {
    let life = if token.is_empty() { "; Max-Age=0" } else { "" };
    let scope = shared.site.cookie_scope(request, "");
    format!("{COOKIE}={token}; {scope}; HttpOnly; SameSite=Strict{life}").parse().ok()
}

/// Redirects to a page and sets or deletes the session cookie.
fn with_token(shared: &Shared, request: &HttpRequest, token: &str, page: &str) -> HttpResponse {
    let mut response = see_other(page);
    if let Some(cookie) = token_cookie(shared, request, token) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}

/// The sign-in page, with an error message unless `problem` is empty.
pub(crate) fn sign_in_page(shared: &Shared, problem: &str, next: &str) -> HttpResponse {
    show(&SignInPage::new(shared, problem, next))
}

/// The sign-in form, with the status of a problem.
pub(crate) fn sign_in_refusal(shared: &Shared, problem: Problem) -> actix_web::Error {
    let page = show_problem(&problem, &SignInPage::new(shared, problem.detail(), "/"));
    InternalError::from_response(problem, page).into()
}

/// The visitor of the home page. Without one, or if signing in leads elsewhere, it breaks with the response.
pub(crate) async fn admit_to_home(
    request: &HttpRequest,
    shared: &Shared,
) -> ControlFlow<HttpResponse, Visitor> {
    let query = SignInQuery::of(request);
    if let Some(code) = &query.once
        && let Some(token) = shared.admission.take_link_token(code)
        && let Ok(session) = shared.admission.admit_session(&token, SignIn::Link, request)
    {
        return Break(with_token(shared, request, &session, "/"));
    }
    match Visitor::extract(request).await {
        Ok(_) if query.next.is_some() || query.again.is_some() => {
            Break(see_other(query.next().unwrap_or("/")))
        }
        Ok(visitor) => Continue(visitor),
        Err(_) => Break(first_sign_in_page(shared, request, &query)),
    }
}

fn first_sign_in_page(shared: &Shared, request: &HttpRequest, query: &SignInQuery) -> HttpResponse {
    let is_overview = request.path() == "/" && query.once.is_none();
    let next = query.next().or_else(|| local_page(requested_page(request)).filter(|_| is_overview));
    // Over plain HTTP, a browser does not say where a link was.
    let may_be_from_elsewhere = match request.headers().get("sec-fetch-site") {
        Some(relation) => relation == "cross-site",
        None => query.next.is_some(),
    };
    let looks_again = may_be_from_elsewhere && query.again.is_none();
    show(&SignInPage { looks_again, ..SignInPage::new(shared, "", next.unwrap_or("/")) })
}

pub(crate) async fn sign_in(
    request: HttpRequest,
    shared: Data<Shared>,
    form: Form<SignInForm>,
) -> HttpResponse {
    let token = form.token.trim();
    let next = form.next.as_deref().and_then(local_page).unwrap_or("/");
    match shared.admission.admit_session(token, SignIn::Token, &request) {
        Ok(session) => with_token(&shared, &request, &session, next),
        Err(problem) if problem.status == StatusCode::TOO_MANY_REQUESTS => {
            show_problem(&problem, &SignInPage::new(&shared, problem.detail(), next))
        }
        Err(problem) => sign_in_page(&shared, problem.detail(), next),
    }
}

/// Ends the session. If that fails, the browser keeps its cookie, so that the user can try again.
pub(crate) async fn sign_out(request: HttpRequest, shared: Data<Shared>) -> Page {
    if let Ok(Visitor { caller, .. }) = Visitor::extract(&request).await
        && let Some(session) = shared.admission.session_to_end(&caller.principal, &request)?
    {
        shared.service.access_service().sign_out(&caller, session).await?;
    }
    Ok(with_token(&shared, &request, "", "/"))
}
