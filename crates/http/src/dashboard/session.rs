//! Dashboard sessions: a token in an `HttpOnly`, `SameSite=Strict` cookie.

use actix_web::error::InternalError;
use actix_web::http::StatusCode;
use actix_web::http::header::{COOKIE as COOKIES, HeaderMap, HeaderValue, SET_COOKIE};
use actix_web::web::{Data, Form, Query};
use actix_web::{FromRequest as _, HttpRequest, HttpResponse, ResponseError as _};
use askama::Template;
use escapement_domain::activity::SignIn;
use serde::Deserialize;

use super::frame::{Visitor, see_other, show, show_problem};
use super::now;
use crate::middleware::entry::Shared;
use crate::problem::Problem;
use crate::site;

/// The cookie's name.
const COOKIE: &str = "escapement";

/// A one-time sign-in link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OnceLink {
    /// The code in the link.
    pub code: String,
    /// The token that the user receives.
    pub token: String,
}

#[derive(Template)]
#[template(path = "sign_in.html", config = "src/dashboard/askama.toml")]
struct SignInPage<'a> {
    problem: &'a str,
    /// The name of the identity provider, if any.
    provider: Option<String>,
    /// The site on which a sign-in with the provider begins. The provider returns to the public URL, and the
    /// sign-in's cookie must have been set there.
    provider_url: String,
}

impl<'a> SignInPage<'a> {
    fn new(shared: &Shared, problem: &'a str) -> Self {
        let provider_url = format!("{}{}", shared.site.public_origin().unwrap_or_default(), site::base());
        Self { problem, provider: shared.provider_name(), provider_url }
    }
}

#[derive(Deserialize)]
pub(super) struct SignInForm {
    token: String,
}

#[derive(Deserialize)]
struct OneTimeLinkQuery {
    once: Option<String>,
}

/// The token that a browser sent.
pub(crate) fn token_in(headers: &HeaderMap) -> Option<&str> {
    cookie(headers, COOKIE)
}

/// Returns the value of a cookie.
pub(super) fn cookie<'h>(headers: &'h HeaderMap, cookie_name: &str) -> Option<&'h str> {
    let cookies = headers.get_all(COOKIES).filter_map(|value| value.to_str().ok());
    let mut pairs =
        cookies.flat_map(|cookies| cookies.split(';')).filter_map(|pair| pair.trim().split_once('='));
    pairs.find(|(name, _)| *name == cookie_name).map(|(_, value)| value)
}

/// Builds the session cookie. An empty token deletes it.
pub(super) fn token_cookie(shared: &Shared, request: &HttpRequest, token: &str) -> Option<HeaderValue> {
    let life = if token.is_empty() { "; Max-Age=0" } else { "" };
    let scope = shared.site.cookie_scope(request, "");
    format!("{COOKIE}={token}; {scope}; HttpOnly; SameSite=Strict{life}").parse().ok()
}

/// Redirects to the home page and sets or deletes the session cookie.
fn with_token(shared: &Shared, request: &HttpRequest, token: &str) -> HttpResponse {
    let mut response = see_other("/");
    if let Some(cookie) = token_cookie(shared, request, token) {
        response.headers_mut().insert(SET_COOKIE, cookie);
    }
    response
}

/// The sign-in page, with an error message unless `problem` is empty.
pub(super) fn sign_in_page(shared: &Shared, problem: &str) -> HttpResponse {
    show(&SignInPage::new(shared, problem))
}

/// The sign-in form, with the status of a problem.
pub(crate) fn sign_in_refusal(shared: &Shared, problem: Problem) -> actix_web::Error {
    let page = show_problem(&problem, &SignInPage::new(shared, problem.detail()));
    InternalError::from_response(problem, page).into()
}

/// The home page: the overview for a signed-in user, otherwise the sign-in form.
pub(crate) async fn home(request: HttpRequest, shared: Data<Shared>) -> HttpResponse {
    let query = Query::<OneTimeLinkQuery>::from_query(request.query_string());
    if let Some(code) = query.ok().and_then(|query| query.into_inner().once)
        && let Some(token) = shared.admission.take_link_token(&code)
        && shared.admission.admit_session(&token, SignIn::Link, &request).is_ok()
    {
        return with_token(&shared, &request, &token);
    }
    match Visitor::extract(&request).await {
        Ok(visitor) => now::show(visitor).await.unwrap_or_else(|error| error.error_response()),
        Err(_) => sign_in_page(&shared, ""),
    }
}

pub(super) async fn sign_in(
    request: HttpRequest,
    shared: Data<Shared>,
    form: Form<SignInForm>,
) -> HttpResponse {
    let token = form.token.trim();
    match shared.admission.admit_session(token, SignIn::Token, &request) {
        Ok(()) => with_token(&shared, &request, token),
        Err(problem) if problem.status == StatusCode::TOO_MANY_REQUESTS => {
            sign_in_refusal(&shared, problem).error_response()
        }
        Err(problem) => sign_in_page(&shared, problem.detail()),
    }
}

pub(super) async fn sign_out(request: HttpRequest, shared: Data<Shared>) -> HttpResponse {
    with_token(&shared, &request, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_token_is_found_among_other_cookies() {
        let mut headers = HeaderMap::new();
        assert_eq!(token_in(&headers), None);
        headers.insert(COOKIES, HeaderValue::from_static("theme=dark; escapement=a.b.c; x"));
        assert_eq!(token_in(&headers), Some("a.b.c"));
    }
}
