//! Dashboard sessions: a token in an `HttpOnly`, `SameSite=Strict` cookie.

use actix_web::error::InternalError;
use actix_web::http::StatusCode;
use actix_web::http::header::{HeaderValue, SET_COOKIE};
use actix_web::web::{Data, Form, Query};
use actix_web::{FromRequest as _, HttpRequest, HttpResponse, ResponseError as _};
use askama::Template;
use escapement_api::middleware::entry::Shared;
use escapement_api::pages::COOKIE;
use escapement_api::problem::Problem;
use escapement_api::site;
use escapement_domain::activity::SignIn;
use serde::Deserialize;

use super::frame::{Visitor, see_other, show, show_problem};
use super::now;

#[derive(Template)]
#[template(path = "sign_in.html")]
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
pub(crate) struct SignInForm {
    token: String,
}

#[derive(Deserialize)]
struct OneTimeLinkQuery {
    once: Option<String>,
}

/// Builds the session cookie. An empty token deletes it.
pub(crate) fn token_cookie(shared: &Shared, request: &HttpRequest, token: &str) -> Option<HeaderValue> {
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
pub(crate) fn sign_in_page(shared: &Shared, problem: &str) -> HttpResponse {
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
        // The overview sums up the whole tenant.
        Ok(visitor) if visitor.caller.has_only_grants() => super::frame::see_other("/tasks"),
        Ok(visitor) => now::show(visitor).await.unwrap_or_else(|error| error.error_response()),
        Err(_) => sign_in_page(&shared, ""),
    }
}

pub(crate) async fn sign_in(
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

pub(crate) async fn sign_out(request: HttpRequest, shared: Data<Shared>) -> HttpResponse {
    with_token(&shared, &request, "")
}
